{{- /*
A pod template. It takes:
  root, component, app   the root context, and the labels app.kubernetes.io/component and app
  values                 the user's settings: the top level for the bridge, `server` for the servers
  container, spec        the fields that are specific to the workload
  files                  optional: the contents of configuration files by path; they must share a directory
  secrets                optional: Secret volume sources by name, mounted at /etc/secrets/NAME
  hasData                optional: whether it mounts a server's volumes
  annotations            optional

Files are annotations of the pod, not a ConfigMap. Each revision thus keeps its own, and nothing can prune them.
*/}}
{{- define "zoobridge.pod" -}}
{{- $all := .root.Values }}
{{- $values := .values }}
{{- $spec := deepCopy (.spec | default dict) }}
{{- $container := deepCopy .container }}
{{- $annotations := mergeOverwrite dict (.annotations | default dict) ($values.podAnnotations | default dict) }}
{{- $volumes := $spec.volumes | default list }}
{{- $mounts := $container.volumeMounts | default list }}

{{- with .files }}
{{- $items := list }}
{{- range $path, $text := . }}
{{- $key := printf "files.zoobridge.io/%s" (base $path) }}
{{- $_ := set $annotations $key (printf "%s\n" $text) }}
{{- $items = append $items (dict "path" (base $path) "fieldRef" (dict "apiVersion" "v1" "fieldPath" (printf "metadata.annotations['%s']" $key))) }}
{{- end }}
{{- $volumes = prepend $volumes (dict "name" "config" "downwardAPI" (dict "items" $items)) }}
{{- $mounts = prepend $mounts (dict "name" "config" "mountPath" (keys . | first | dir) "readOnly" true) }}
{{- end }}
{{- range $name, $source := .secrets }}
{{- $volumes = append $volumes (dict "name" $name "secret" $source) }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (printf "/etc/secrets/%s" $name) "readOnly" true) }}
{{- end }}
{{- with concat $volumes ($values.extraVolumes | default list) }}{{ $_ := set $spec "volumes" . }}{{ end }}
{{- with concat $mounts ($values.extraVolumeMounts | default list) }}{{ $_ := set $container "volumeMounts" . }}{{ end }}
{{- with concat ($container.env | default list) ($values.extraEnv | default list) }}{{ $_ := set $container "env" . }}{{ end }}

{{- /* The defaults meet the restricted Pod Security Standard. */}}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not $all.omitUserIds }}
{{- $_ := merge $security (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- /* Otherwise the kubelet makes each file readable by the group at every start, and a server rejects such a session.key. */}}
{{- if .hasData }}{{ $_ := set $security "fsGroupChangePolicy" "OnRootMismatch" }}{{ end }}
{{- $limits := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- $_ := merge $container (dict
  "image" (include "zoobridge.image" .)
  "resources" ($values.resources | default dict)
  "securityContext" (mergeOverwrite $limits ($values.securityContext | default dict))
  "terminationMessagePolicy" "FallbackToLogsOnError") }}
{{- with (kindIs "map" $all.image | ternary $all.image dict).pullPolicy }}{{ $_ := set $container "imagePullPolicy" . }}{{ end }}

{{- $selector := dict "matchLabels" (dict "app" .app) }}
{{- $placement := pick $values "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" "hostAliases" "dnsConfig" | deepCopy }}
{{- /* A constraint without a selector would count no pods, and so have no effect. */}}
{{- range $placement.topologySpreadConstraints }}{{ $_ := set . "labelSelector" (.labelSelector | default $selector) }}{{ end }}
{{- range list $all.podSpec $placement }}
{{- range $key, $value := . }}{{ if $value }}{{ $_ := set $spec $key $value }}{{ end }}{{ end }}
{{- end }}
{{- if not (or $spec.restartPolicy $spec.topologySpreadConstraints) }}
{{- /* The scheduler ignores all constraints on a node that lacks the label of one, so zones get an anti-affinity instead. */}}
{{- $nodes := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" $selector }}
{{- /* The old pods of a Deployment must not count, or an update can leave all new ones on one node. */}}
{{- if and (not .hasData) (semverCompare ">=1.27.0-0" .root.Capabilities.KubeVersion.Version) }}{{ $_ := set $nodes "matchLabelKeys" (list "pod-template-hash") }}{{ end }}
{{- $_ := set $spec "topologySpreadConstraints" (list $nodes) }}
{{- $zones := dict "weight" 50 "podAffinityTerm" (dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $selector) }}
{{- $affinity := deepCopy ($spec.affinity | default dict) }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $_ := set $apart "preferredDuringSchedulingIgnoredDuringExecution" (append ($apart.preferredDuringSchedulingIgnoredDuringExecution | default list) $zones) }}
{{- $_ := set $spec "affinity" (set $affinity "podAntiAffinity" $apart) }}
{{- end }}
{{- $_ := set $spec "securityContext" (mergeOverwrite $security (deepCopy (($all.podSpec).securityContext | default dict)) ($values.podSecurityContext | default dict)) }}
{{- range concat ($all.imagePullSecrets | default list) (($all.global).imagePullSecrets | default list) }}
{{- $secret := kindIs "map" . | ternary . (dict "name" .) }}
{{- $_ := set $spec "imagePullSecrets" (append ($spec.imagePullSecrets | default list) $secret | uniq) }}
{{- end }}
{{- $_ := set $spec "enableServiceLinks" false }}
{{- if not $spec.serviceAccountName }}{{ $_ := set $spec "automountServiceAccountToken" false }}{{ end }}
{{- $_ := set $spec "containers" (prepend ($values.extraContainers | default list) $container) -}}

metadata:
  labels: {{- mergeOverwrite (include "zoobridge.labels" . | fromYaml) ($values.podLabels | default dict) (dict "app" .app) | toYaml | nindent 4 }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}

{{- /* The image of a pod. Takes `root` and `values`; the fields of `values.image` override those of `image`. */}}
{{- define "zoobridge.image" -}}
{{- $image := dict }}
{{- $text := "" }}
{{- if kindIs "map" .root.Values.image }}{{ $image = deepCopy .root.Values.image }}{{ else }}{{ $text = .root.Values.image }}{{ end }}
{{- /* A packaged chart names its own image. Its digest is valid only for that registry and tag. */}}
{{- with and (not (or $text $image.repository)) (index .root.Chart.Annotations "zoobridge.io/image") }}
{{- $parts := regexReplaceAll "^(?:([^/]+)/)?([^:@]+):?([^@]*)@?(.*)$" . "${1} ${2} ${3} ${4}" | splitList " " }}
{{- $packaged := dict "registry" (index $parts 0) "repository" (index $parts 1) "tag" (index $parts 2) }}
{{- if not (or $image.registry $image.tag ($.root.Values.global).imageRegistry ($.root.Values.server.image).registry) }}
{{- $_ := set $packaged "digest" (index $parts 3) }}
{{- end }}
{{- if and (kindIs "map" $.values.image) $.values.image.repository }}{{ $packaged = dict }}{{ end }}
{{- $image = merge $image $packaged }}
{{- end }}
{{- $own := kindIs "map" .values.image | ternary .values.image dict }}
{{- if or $own.repository $own.tag }}{{ $_ := unset $image "digest" }}{{ end }}
{{- range $key, $value := $own }}{{ if $value }}{{ $_ := set $image $key $value }}{{ end }}{{ end }}
{{- if $image.repository }}
{{- with (.root.Values.global).imageRegistry | default $image.registry }}{{ . }}/{{ end }}
{{- $image.repository }}:{{ $image.tag | default .root.Chart.AppVersion }}
{{- with $image.digest }}@{{ . }}{{ end }}
{{- else if and $text (include "zoobridge.global" .root | fromJson).imageRegistry }}
{{- /* The first part of a name is a registry if it looks like a host. */}}
{{- .root.Values.global.imageRegistry }}/{{ regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $text "" }}
{{- else }}
{{- $text }}
{{- end }}
{{- end }}

{{- /* The pod of a Job. Takes `root`, `component` and `container`, and optionally `spec`, `files`, `secrets`, and `values` that replace the bridge's. */}}
{{- define "zoobridge.jobPod" -}}
{{- $values := pick .root.Values.AsMap "resources" "podSecurityContext" "securityContext" "nodeSelector" "tolerations" "priorityClassName" }}
{{- range $key, $value := .values }}{{ if $value }}{{ $_ := set $values $key $value }}{{ end }}{{ end }}
{{- $pod := dict
  "app" (printf "%s-%s" (include "zoobridge.name" .root) .component)
  "values" (merge $values (.root.Values.jobs | default dict))
  "container" (merge (dict "name" .component) .container)
  "spec" (merge (dict "restartPolicy" "Never") (.spec | default dict)) }}
{{- range $key, $value := omit . "values" "container" "spec" }}{{ $_ := set $pod $key $value }}{{ end }}
{{- include "zoobridge.pod" $pod }}
{{- end }}

{{- /*
A pod with the bridge's configuration and credentials: the bridge itself, or a Job that runs one of its tools. Takes `root`,
`component`, `container` and `spec`.
*/}}
{{- define "zoobridge.bridgePod" -}}
{{- $all := .root.Values }}
{{- $name := include "zoobridge.name" .root }}
{{- $config := include "zoobridge.config" .root }}
{{- $volumes := list }}
{{- $mounts := list }}
{{- if $all.reloadRules }}
{{- $volumes = append $volumes (dict "name" "config" "configMap" (dict "name" (printf "%s-config" $name))) }}
{{- $mounts = append $mounts (dict "name" "config" "mountPath" "/etc/zoobridge" "readOnly" true) }}
{{- /* Other keys, and watching nodes, need a new pod. */}}
{{- $checksum := omit (fromYaml $config) "rules" "bindings" | toJson | print (include "zoobridge.nodes" .root) | sha256sum }}
{{- $_ := set . "annotations" (dict "checksum/config" $checksum) }}
{{- else }}
{{- $_ := set . "files" (dict "/etc/zoobridge/zoobridge.yaml" $config) }}
{{- end }}
{{- with $all.credentials }}
{{- $volumes = append $volumes (dict "name" "credentials" "secret" (dict "secretName" .)) }}
{{- $mounts = append $mounts (dict "name" "credentials" "mountPath" "/etc/zoobridge/zookeeper" "readOnly" true) }}
{{- end }}
{{- $secrets := dict }}
{{- with include "zoobridge.passwords" .root }}
{{- $_ := set $secrets "passwords" (dict "secretName" . "items" (list (dict "key" "digest" "path" "digest"))) }}
{{- end }}
{{- with ($all.server.tls).secretName }}
{{- $_ := set $secrets "tls" (dict "secretName" . "items" (list (dict "key" "ca.crt" "path" "ca.crt"))) }}
{{- end }}
{{- with ($all.server.tls).bridgeSecretName }}{{ $_ := set $secrets "client-tls" (dict "secretName" .) }}{{ end }}
{{- $_ := set . "secrets" $secrets }}
{{- $_ := set .spec "volumes" $volumes }}
{{- $_ := set .container "volumeMounts" $mounts }}
{{- if eq .component "bridge" }}
{{- include "zoobridge.pod" (set (set . "app" $name) "values" $all.AsMap) }}
{{- else }}
{{- include "zoobridge.jobPod" (set . "values" (pick $all.AsMap "extraEnv" "extraVolumes" "extraVolumeMounts" "hostAliases" "dnsConfig")) }}
{{- end }}
{{- end }}

{{- /* The pod of a member or observer. Takes `root`, `component`, `app`, `args` and `env`; optionally `volumes` and `annotations`. */}}
{{- define "zoobridge.serverPod" -}}
{{- $server := .root.Values.server }}
{{- $env := concat (list
  (dict "name" "POD_NAME" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")))
  (dict "name" "NAMESPACE" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.namespace")))) .env }}
{{- $ports := list (dict "name" "client" "containerPort" 2181) (dict "name" "metrics" "containerPort" 7000) }}
{{- $mounts := list (dict "name" "data" "mountPath" "/data") }}
{{- if $server.logStorage }}{{ $mounts = append $mounts (dict "name" "log" "mountPath" "/datalog") }}{{ end }}
{{- $secrets := dict }}
{{- with ($server.tls).secretName }}
{{- $_ := set $secrets "tls" (dict "secretName" .) }}
{{- $ports = append $ports (dict "name" "client-tls" "containerPort" 2281) }}
{{- end }}
{{- with ($server.quorumTls).secretName }}{{ $_ := set $secrets "quorum-tls" (dict "secretName" .) }}{{ end }}
{{- with ($server.sasl).secretName }}{{ $_ := set $secrets "sasl" (dict "secretName" .) }}{{ end }}
{{- with include "zoobridge.passwords" .root }}
{{- $_ := set $secrets "passwords" (dict "secretName" . "items" (list (dict "key" "members.jaas" "path" "members.jaas"))) }}
{{- end }}
{{- /* Reading the data may take minutes, hence the long startup probe. */}}
{{- $live := dict "path" "/live" "port" "metrics" }}
{{- $_ := set . "container" (dict
  "name" "server" "args" .args "env" $env "ports" $ports "volumeMounts" $mounts
  "startupProbe" (dict "httpGet" $live "periodSeconds" 2 "failureThreshold" 900)
  "livenessProbe" (dict "httpGet" $live "periodSeconds" 10 "timeoutSeconds" 10)
  "readinessProbe" (dict "httpGet" (dict "path" "/ready" "port" "metrics") "periodSeconds" 2 "timeoutSeconds" 5)) }}
{{- $_ := set . "spec" (dict "terminationGracePeriodSeconds" 60 "volumes" .volumes) }}
{{- $_ := set . "files" (dict "/etc/zookeeper/zoo.cfg" (include "zoobridge.zooCfg" (dict "root" .root "secure" true))) }}
{{- include "zoobridge.pod" (set (set (set . "secrets" $secrets) "values" $server) "hasData" true) }}
{{- end }}

{{- /* The pod of a member. Its name says which member it is. */}}
{{- define "zoobridge.memberPod" -}}
{{- $server := .Values.server }}
{{- $name := include "zoobridge.serverName" . }}
{{- $args := list "server" "--config" "/etc/zookeeper/zoo.cfg" "--log-format" "json" "--set" "pod=$(ZOOBRIDGE_POD)" }}
{{- $env := list
  (dict "name" "MEMBERS" "value" (toString $server.members))
  (dict "name" "ZOOBRIDGE_POD" "value" (printf "$(POD_NAME).%s-headless.$(NAMESPACE).svc:$(MEMBERS)" $name))
  (dict "name" "ZOOBRIDGE_DIGEST_FILE" "value" "/data/superuser") }}
{{- include "zoobridge.serverPod" (dict "root" . "component" "server" "app" $name "args" $args "env" $env) }}
{{- end }}

{{- /* The client ports, as a Service lists them. */}}
{{- define "zoobridge.clientPorts" -}}
{{- $tls := .Values.server.tls | default dict }}
{{- $ports := $tls.only | default false | ternary list (list (dict "name" "client" "port" 2181 "targetPort" "client")) }}
{{- if $tls.secretName }}{{ $ports = append $ports (dict "name" "client-tls" "port" 2281 "targetPort" "client-tls") }}{{ end }}
{{- toJson $ports }}
{{- end }}
