{{- if (.Values.dashboard).enabled }}
{{- $dashboard := .Values.dashboard }}
{{- $name := printf "%s-dashboard" (include "zoobridge.name" .) }}
{{- $metadata := include "zoobridge.metadata" (dict "root" . "name" $name "component" "dashboard") }}
{{- $selector := include "zoobridge.selector" (dict "root" . "app" $name) }}
{{- $hasPolicy := ne (toString (.Values.networkPolicy).enabled) "false" }}
{{- range $key, $peers := pick $dashboard "viewers" "scrapers" }}
{{- if and $peers (not $hasPolicy) }}{{ fail (printf "dashboard.%s: it has no effect without networkPolicy.enabled" $key) }}{{ end }}
{{- end }}

{{- /* Its file says where the registries are. It names none of the bridge's credentials. */}}
{{- $full := include "zoobridge.config" . | fromYaml }}
{{- $config := set (pick $full "cluster" "zookeeper" "paths" "formats" "imports") "rules" list }}
{{- $shown := eq ($dashboard.ensemble | default "default") "default" | ternary $config dict }}
{{- range $full.ensembles }}
{{- $ensemble := pick . "name" "zookeeper" "paths" }}
{{- $_ := set $config "ensembles" (append ($config.ensembles | default list) $ensemble) }}
{{- if eq .name (toString $dashboard.ensemble) }}{{ $shown = $ensemble }}{{ end }}
{{- end }}
{{- if not $shown }}{{ fail "dashboard.ensemble: name one of config.ensembles" }}{{ end }}
{{- range append ($config.ensembles | default list) $config }}
{{- $zookeeper := pick .zookeeper "connect" }}
{{- with .zookeeper.tls }}{{ $_ := set $zookeeper "tls" (pick . "caFile" "serverName") }}{{ end }}
{{- $_ := set . "zookeeper" $zookeeper }}
{{- end }}
{{- $_ := mergeOverwrite $shown.zookeeper (deepCopy ($dashboard.zookeeper | default dict)) }}
{{- /* Of the bridge's CA files, only that of the chart's servers is mounted. */}}
{{- if and $shown.zookeeper.tls (not (($dashboard.zookeeper).tls).caFile) (ne (toString $shown.zookeeper.tls.caFile) "/etc/secrets/tls/ca.crt") }}
{{- fail "dashboard.zookeeper.tls.caFile: name a file of the Secret dashboard.credentials, such as /etc/secrets/dashboard/ca.crt" }}
{{- end }}

{{- $secrets := dict }}
{{- with (.Values.server.tls).secretName }}
{{- $_ := set $secrets "tls" (dict "secretName" . "items" (list (dict "key" "ca.crt" "path" "ca.crt"))) }}
{{- end }}
{{- with $dashboard.credentials }}{{ $_ := set $secrets "dashboard" (dict "secretName" .) }}{{ end }}

{{- $args := list "dashboard" "--config" "/etc/zoobridge/zoobridge.yaml" "--address" "0.0.0.0" "--port" "19465" "--metrics-port" "9464" "--log-format" "json" }}
{{- $inNamespace := printf "%s.%s" $name (include "zoobridge.namespace" .) }}
{{- range concat (list $name (print $inNamespace ".svc") (print $inNamespace ".svc.cluster.local")) ($dashboard.hosts | default list) }}
{{- $args = append $args (print "--allow-host=" .) }}
{{- end }}
{{- range $dashboard.roots }}{{ $args = append $args (print "--root=" .) }}{{ end }}
{{- with $dashboard.ensemble }}{{ $args = append $args (print "--ensemble=" .) }}{{ end }}
{{- with $dashboard.readsPerSecond }}{{ $args = append $args (print "--reads-per-second=" (int .)) }}{{ end }}

{{- $values := pick .Values.AsMap "podSecurityContext" "securityContext" "hostAliases" "dnsConfig" "nodeSelector" "tolerations" }}
{{- $_ := set $values "resources" (dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "512Mi")) }}
{{- range $key, $value := pick $dashboard "resources" "podLabels" "podAnnotations" "nodeSelector" "tolerations" }}
{{- if $value }}{{ $_ := set $values $key $value }}{{ end }}
{{- end }}
# Each replica would read the whole registry, so there is one. It is ready also while ZooKeeper or the bridge is down.
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  {{- include "zoobridge.revisionHistoryLimit" . }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    {{- $container := dict
      "name" "zoobridge"
      "args" $args
      "ports" (list (dict "name" "page" "containerPort" 19465) (dict "name" "metrics" "containerPort" 9464))
      "livenessProbe" (dict "httpGet" (dict "path" "/live" "port" "metrics") "periodSeconds" 10 "timeoutSeconds" 5)
      "readinessProbe" (dict "httpGet" (dict "path" "/ready" "port" "metrics") "periodSeconds" 2 "timeoutSeconds" 5) }}
    {{- include "zoobridge.pod" (dict
      "root" . "component" "dashboard" "app" $name "values" $values "container" $container "secrets" $secrets
      "spec" (dict "serviceAccountName" $name)
      "files" (dict "/etc/zoobridge/zoobridge.yaml" (toYaml $config))) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {{- $metadata | nindent 2 }}
spec:
  type: ClusterIP
  selector: {{ $selector }}
  # The port has no name, so that the URL of the API server's proxy needs none.
  ports: [{port: 80, targetPort: page}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata | nindent 2 }}
{{- if include "zoobridge.createsRbac" . }}
{{- $role := printf "%s-dashboard" (include "zoobridge.clusterName" .) }}
{{- $clusterWide := include "zoobridge.metadata" (dict "root" . "name" $role "component" "dashboard" "clusterWide" true) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- $clusterWide | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods, services, events], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- $clusterWide | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ include "zoobridge.namespace" . | quote }}}]
---
# Opens the page through the API server. The chart binds it to nobody.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" (print $name "-viewer") "component" "dashboard") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [services/proxy], resourceNames: [{{ $name }}, "{{ $name }}:80"], verbs: [get]}
{{- end }}
{{- if $hasPolicy }}
{{- /* A rule without peers would admit everyone. */}}
{{- $rules := list }}
{{- range $port, $peers := dict "page" $dashboard.viewers "metrics" $dashboard.scrapers }}
{{- if $peers }}{{ $rules = append $rules (dict "ports" (list (dict "port" $port)) "from" $peers) }}{{ end }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- $metadata | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  {{- with $rules }}
  ingress: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
