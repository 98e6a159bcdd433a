{{- /* This Service does not depend on the switch: during a rollback, the old pods are published only through it. */}}
{{- $values := .Values.zoobridge }}
{{- if $values.formats }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zoobridge.application.service" . }}
  annotations:
    {{- if has "spring" $values.formats }}
    zoobridge.io/exports: pod
    {{- else }}
    zoobridge.io/exports: registration
    {{- range $values.formats }}
    zoobridge.io/{{ . }}: ""
    {{- end }}
    {{- end }}
    {{- if $values.dubbo.hostPort }}
    zoobridge.io/registered-address: node
    {{- end }}
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  clusterIP: None
  selector:
    zoobridge.io/service: {{ include "zoobridge.application.service" . }}
  {{- if has "spring" $values.formats }}
  ports: [{port: {{ $values.spring.port }}}]
  {{- else if $values.dubbo.hostPort }}
  ports: [{port: {{ $values.dubbo.hostPort }}}]
  {{- end }}
{{- end }}
