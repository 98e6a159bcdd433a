{{- /*
A Job. Takes `root`, `component`, `pod`, `backoffLimit` and optionally `hook`.

The template of a Job is immutable, and `helm template | kubectl apply` applies hooks like any other object. The name
therefore ends in a hash of the template.
*/}}
{{- define "zoobridge.job" -}}
{{- $name := printf "%s-%s-%s" (include "zoobridge.name" .root) .component (sha256sum .pod | trunc 8) }}
{{- $hook := dict
  "helm.sh/hook" .hook
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
  "helm.sh/hook-output-log-policy" "hook-failed,hook-succeeded" -}}
apiVersion: batch/v1
kind: Job
metadata: {{- include "zoobridge.metadata" (dict "root" .root "name" $name "component" .component "annotations" (and .hook $hook)) | nindent 2 }}
spec:
  backoffLimit: {{ .backoffLimit }}
  template: {{- .pod | nindent 4 }}
{{- end }}

{{- $name := include "zoobridge.name" . }}
{{- $server := .Values.server }}
# Fails an upgrade, before anything changes, if a configuration is invalid or a voter would lose its pod.
{{- $files := dict "/etc/zoobridge/zoobridge.yaml" (include "zoobridge.config" .) }}
{{- $container := dict "args" (list "config" "check" "/etc/zoobridge/zoobridge.yaml") }}
{{- if $server.enabled }}
{{- $servers := include "zoobridge.serverName" . }}
{{- $headless := printf "%s-headless.%s.svc" $servers .Release.Namespace }}
{{- $zooCfg := include "zoobridge.zooCfg" (dict "root" . "secure" false) }}
{{- $_ := set $files "/etc/zoobridge/zoo.cfg" (printf "%s\npod=%s-0.%s:%v" $zooCfg $servers $headless $server.members) }}
{{- /* Variables instead of options, which the image of 0.2 would reject. */}}
{{- $_ := set $container "env" (list
  (dict "name" "ZOOBRIDGE_ZOO_CFG" "value" "/etc/zoobridge/zoo.cfg")
  (dict "name" "ZOOBRIDGE_HEADLESS_SERVICE" "value" $headless)
  (dict "name" "ZOOBRIDGE_REPLICAS" "value" ($server.replicas | default $server.members | toString))) }}
{{- end }}
{{- $pod := include "zoobridge.jobPod" (dict "root" . "component" "check" "container" $container "files" $files) }}
{{ include "zoobridge.job" (dict "root" . "component" "check" "pod" $pod "backoffLimit" 0 "hook" "pre-upgrade") }}
---
# For `helm test`. Its option --logs needs a Pod, not a Job, and one that still exists.
{{- $pod = include "zoobridge.bridgePod" (dict "root" . "component" "test" "container" (dict "args" (list "doctor")) "spec" (dict "serviceAccountName" $name)) }}
{{- $test := fromYaml $pod }}
{{- $annotations := merge (dict "helm.sh/hook" "test") ($test.metadata.annotations | default dict) }}
apiVersion: v1
kind: Pod
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" (printf "%s-test-%s" $name (sha256sum $pod | trunc 8)) "component" "test" "labels" $test.metadata.labels "annotations" $annotations) | nindent 2 }}
spec: {{- toYaml $test.spec | nindent 2 }}
{{- if and (.Values.passwords).enabled (not .Values.passwords.existingSecret) }}
---
# Creates the Secret with the passwords, unless it exists. Pods that mount it wait for that.
{{- $container = dict "args" (list "config" "passwords" (include "zoobridge.passwords" .)) }}
{{- $pod = include "zoobridge.jobPod" (dict "root" . "component" "passwords" "container" $container "spec" (dict "serviceAccountName" $name)) }}
{{ include "zoobridge.job" (dict "root" . "component" "passwords" "pod" $pod "backoffLimit" 6) }}
{{- end }}
