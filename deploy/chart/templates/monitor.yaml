{{- $name := include "zoobridge.name" . }}
{{- $server := include "zoobridge.serverName" . }}
{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" $name "component" "monitoring" "labels" .Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    {{- with include "zoobridge.releaseSelector" . | fromJson }}
    matchLabels: {{ toJson . }}
    {{- end }}
    matchExpressions: [{key: app, operator: In, values: [{{ $name }}, {{ $name }}-keeper, {{ $server }}, {{ $server }}-observer{{ if (.Values.dashboard).enabled }}, {{ $name }}-dashboard{{ end }}]}]
  podMetricsEndpoints:
    {{- range list "http" "metrics" }}
    - port: {{ . }}
      {{- with $.Values.podMonitor.interval }}
      interval: {{ . }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" $name "component" "monitoring" "labels" .Values.alerts.labels) | nindent 2 }}
{{- $text := .Files.Get "monitoring/rules.yaml" | replace "docs/runbook.md" (.Values.alerts.runbookUrl | default "docs/runbook.md") }}
{{- $text = regexReplaceAll "(deploy/|app=)zoobridge" $text (print "${1}" $name) }}
{{- $text = regexReplaceAll "(statefulset/|app=|cronjob=\")zookeeper" $text (print "${1}" $server) }}
{{- $text = replace `deployment="zoobridge-keeper"` (printf `namespace="%s",deployment="%s-keeper"` (include "zoobridge.namespace" .) $name) $text }}
{{- $rules := fromYaml $text }}
{{- range $group := $rules.groups }}
{{- range $rule := $group.rules }}
{{- /* With the chart's PodMonitor the labels are known, so the rules of two releases do not overlap. */}}
{{- if $.Values.podMonitor.enabled }}
{{- $selector := printf "${0}{namespace=\"%s\",job=\"%s/%s\"}" (include "zoobridge.namespace" $) (include "zoobridge.namespace" $) $name }}
{{- $_ := set $rule "expr" (regexReplaceAll "zoobridge_[\\w:]+" $rule.expr $selector | replace "}{" ",") }}
{{- end }}
{{- /* Without kube-state-metrics, this alert would never fire. */}}
{{- if and ($.Values.backup).enabled (eq ($rule.alert | default "") "ZoobridgeBackupOld") }}
{{- $_ := set $rule "expr" (printf "%s or absent(kube_cronjob_created{namespace=\"%s\",cronjob=\"%s-backup\"})" $rule.expr (include "zoobridge.namespace" $) $server) }}
{{- end }}
{{- end }}
{{- end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- if .Values.dashboards.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" (printf "%s-dashboards" $name) "component" "monitoring" "labels" .Values.dashboards.labels) | nindent 2 }}
data:
  zoobridge-bridge.json: {{ .Files.Get "monitoring/bridge.json" | toJson }}
  zoobridge-server.json: {{ .Files.Get "monitoring/server.json" | toJson }}
  {{- if (.Values.dashboard).enabled }}
  zoobridge-migration.json: {{ .Files.Get "monitoring/migration.json" | toJson }}
  {{- end }}
{{- end }}
