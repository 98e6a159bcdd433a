{{- /* The application's own pod template, which knows nothing of the bridge. */}}
{{- define "application.pod" }}
metadata:
  labels:
    app: {{ .Release.Name }}
spec:
  containers:
    - name: {{ .Release.Name }}
      image: {{ required "image: name the application's image" .Values.image }}
      env: {{ toJson .Values.env }}
      {{- with .Values.readinessProbe }}
      readinessProbe: {{ toJson . }}
      {{- end }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  # In a rollback, a new pod has no readiness gate. It must register before the old one is withdrawn.
  minReadySeconds: 10
  selector:
    matchLabels:
      app: {{ .Release.Name }}
  template: {{- include "zoobridge.application.pod" (dict "root" . "pod" (include "application.pod" .)) | nindent 4 }}
