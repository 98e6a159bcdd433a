{{- if .Values.config.bindByLabel }}
{{- $account := include "zoobridge.account" . }}
{{- $prefix := include "zoobridge.clusterName" . }}
{{- $name := printf "%s-configmaps" $prefix }}
{{- $metadata := include "zoobridge.metadata" (dict "root" . "name" $name "component" "bridge" "clusterWide" true) }}
{{- $written := list }}
{{- range .Values.config.bindings }}
{{- if and .configMap (ne .direction "to-zookeeper") }}{{ $written = append $written (printf "%s/%s" .namespace .configMap) }}{{ end }}
{{- end }}
{{- if include "zoobridge.createsRbac" . }}
# RBAC cannot select by label, so this covers all ConfigMaps. The admission policy limits the writes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- $metadata | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, patch]}
  {{- if $written }}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: {{ include "zoobridge.namespace" . | quote }}}]
{{- end }}
{{- if ne (toString .Values.configMapPolicy) "false" }}
{{- if semverCompare "<1.30.0-0" .Capabilities.KubeVersion.Version }}
{{- fail (printf "configMapPolicy: it needs Kubernetes 1.30, not %s; set it to false to let the bridge write every ConfigMap, or remove config.bindByLabel" .Capabilities.KubeVersion.Version) }}
{{- end }}
{{- $text := .Files.Get "admission/configmaps/policy.yaml" | replace "$(BRIDGE_NAMESPACE)" (include "zoobridge.namespace" .) | replace "$(BRIDGE_ACCOUNT)" $account }}
{{- range splitList "\n---\n" $text }}
{{- $object := fromYaml . }}
{{- if $object.spec.policyName }}
{{- $_ := set $object.spec "policyName" $name }}
{{- else }}
{{- $_ := set (first $object.spec.variables) "expression" ($written | sortAlpha | toJson) }}
{{- end }}
---
metadata: {{- $metadata | nindent 2 }}
{{ omit $object "metadata" | toYaml }}
{{- end }}
{{- end }}
{{- end }}
