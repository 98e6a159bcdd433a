{{- if (.Values.keeper).enabled }}
{{- $keeper := .Values.keeper }}
{{- $bridge := include "zoobridge.name" . }}
{{- $name := printf "%s-keeper" $bridge }}
{{- $account := include "zoobridge.account" . }}
{{- $metadata := include "zoobridge.metadata" (dict "root" . "name" $name "component" "keeper") }}
{{- $selector := include "zoobridge.selector" (dict "root" . "app" $name) }}

{{- /* Its file has no rules, so that no change of them restarts it. */}}
{{- $full := include "zoobridge.config" . | fromYaml }}
{{- $config := pick $full "cluster" "zookeeper" "paths" }}
{{- range $full.ensembles }}
{{- $_ := set $config "ensembles" (append ($config.ensembles | default list) (pick . "name" "zookeeper" "paths")) }}
{{- end }}

{{- /* It has the bridge's other volumes, for the credentials. */}}
{{- $ofBridge := (include "zoobridge.bridgePod" (dict "root" . "component" "bridge" "container" dict "spec" dict) | fromYaml).spec }}
{{- $volumes := list }}
{{- range $ofBridge.volumes }}{{ if ne .name "config" }}{{ $volumes = append $volumes . }}{{ end }}{{ end }}
{{- $mounts := list }}
{{- range (first $ofBridge.containers).volumeMounts }}{{ if ne .name "config" }}{{ $mounts = append $mounts . }}{{ end }}{{ end }}

{{- $values := pick .Values.AsMap "podLabels" "podAnnotations" "podSecurityContext" "securityContext" "extraEnv" "hostAliases" "dnsConfig" "tolerations" "priorityClassName" }}
{{- $_ := set $values "resources" (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "64Mi")) }}
{{- range $key, $value := pick $keeper "resources" "nodeSelector" "tolerations" }}{{ if $value }}{{ $_ := set $values $key $value }}{{ end }}{{ end }}
{{- $affinity := $keeper.affinity | default (.Values.podSpec).affinity | default dict | deepCopy }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- /* The other keeper counts too. Otherwise both would share the one node of three that has no bridge. */}}
{{- $terms := $apart.preferredDuringSchedulingIgnoredDuringExecution | default list }}
{{- range $app, $weight := dict $bridge 50 $name 100 }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" $app)) }}
{{- $terms = append $terms (dict "weight" $weight "podAffinityTerm" $term) }}
{{- end }}
{{- $_ := set $apart "preferredDuringSchedulingIgnoredDuringExecution" $terms }}
{{- $_ := set $values "affinity" (set $affinity "podAntiAffinity" $apart) }}
# Renews the bridge's sessions while no replica leads. A keeper that does not work is unready only until the bridge has
# rolled out. So a wrong setting replaces no keeper that works, and a blocked network fails no upgrade.
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata | nindent 2 }}
spec:
  replicas: {{ $keeper.replicaCount | default 2 }}
  # A keeper that ends at once does not replace one that works.
  minReadySeconds: 10
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  {{- include "zoobridge.revisionHistoryLimit" . }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    {{- $container := dict
      "name" "zoobridge"
      "args" (list "keeper" "--config" "/etc/zoobridge/zoobridge.yaml" "--deployment" $bridge "--hold-for" ($keeper.holdFor | default "1h") "--log-format" "json")
      "ports" (list (dict "name" "http" "containerPort" 9464))
      "livenessProbe" (dict "httpGet" (dict "path" "/live" "port" "http") "periodSeconds" 10 "timeoutSeconds" 5)
      "readinessProbe" (dict "httpGet" (dict "path" "/ready?exclude=outages" "port" "http") "periodSeconds" 2 "timeoutSeconds" 5)
      "volumeMounts" $mounts }}
    {{- include "zoobridge.pod" (dict
      "root" . "component" "keeper" "app" $name "values" $values "container" $container
      "spec" (dict "serviceAccountName" $account "volumes" $volumes)
      "files" (dict "/etc/zoobridge/zoobridge.yaml" (toYaml $config))
      "annotations" (dict "chart.zoobridge.io/lease" (include "zoobridge.lease" .))) | nindent 4 }}
{{- if include "zoobridge.hasDisruptionBudgets" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- if semverCompare ">=1.27.0-0" $.Capabilities.KubeVersion.Version }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {{ $selector }}
{{- end }}
{{- if include "zoobridge.createsRbac" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [deployments], resourceNames: [{{ $bridge }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: {{ include "zoobridge.namespace" . | quote }}}]
{{- end }}
{{- if ne (toString (.Values.networkPolicy).enabled) "false" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- $metadata | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}]
{{- end }}
{{- end }}
