{{- if .Values.server.enabled }}
{{- $server := .Values.server }}
{{- $name := include "zoobridge.serverName" . }}
{{- $metadata := include "zoobridge.metadata" (dict "root" . "name" $name "component" "server") }}
apiVersion: v1
kind: Service
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" $name "component" "server" "labels" ($server.service).labels "annotations" ($server.service).annotations) | nindent 2 }}
spec:
  selector: {app: {{ $name }}}
  ports: {{ include "zoobridge.clientPorts" . }}
  {{- range $key, $value := omit ($server.service | default dict) "labels" "annotations" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "zoobridge.metadata" (dict "root" . "name" (printf "%s-headless" $name) "component" "server") | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before one is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  # A service mesh routes only the ports that are listed.
  ports:
    - {name: client, port: 2181, targetPort: client}
    - {name: quorum, port: 2888, appProtocol: tcp}
    - {name: election, port: 3888, appProtocol: tcp}
    {{- if ($server.tls).secretName }}
    - {name: client-tls, port: 2281, targetPort: 2281}
    {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- $metadata | nindent 2 }}
spec:
  replicas: {{ $server.replicas | default $server.members }}
  # All start at once: the first one alone is no quorum, so it would never be ready, and the second would wait for it.
  # An update still goes member by member. A member is ready when it follows or leads, so the next one waits for that.
  podManagementPolicy: Parallel
  serviceName: {{ $name }}-headless
  {{- with $server.persistentVolumeClaimRetentionPolicy }}
  persistentVolumeClaimRetentionPolicy: {{ toJson . }}
  {{- end }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    {{- /* The pod's name says which member it is. */}}
    {{- $args := list "server" "--config" "/etc/zookeeper/zoo.cfg" "--log-format" "json" "--set" "pod=$(ZOOBRIDGE_POD)" }}
    {{- $env := list
      (dict "name" "MEMBERS" "value" (toString $server.members))
      (dict "name" "ZOOBRIDGE_POD" "value" (printf "$(POD_NAME).%s-headless.$(NAMESPACE).svc:$(MEMBERS)" $name))
      (dict "name" "ZOOBRIDGE_DIGEST_FILE" "value" "/data/superuser") }}
    {{- include "zoobridge.serverPod" (dict "root" . "component" "server" "app" $name "args" $args "env" $env) | nindent 4 }}
  # Immutable, so they have no labels.
  volumeClaimTemplates:
    {{- $global := include "zoobridge.global" . | fromJson }}
    {{- range $claim, $size := dict "data" $server.storage "log" $server.logStorage }}
    {{- if $size }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: {{ $claim }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $size | quote }}}}
        {{- with coalesce $global.storageClass (and (eq $claim "log") $server.logStorageClass) $server.storageClass $global.defaultStorageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
    {{- end }}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  # While members elect a leader none is ready. They must not all be evicted then. One server must not hold up a drain.
  unhealthyPodEvictionPolicy: {{ eq (int $server.members) 1 | ternary "AlwaysAllow" "IfHealthyBudget" }}
  selector:
    matchLabels: {app: {{ $name }}}
{{- end }}
