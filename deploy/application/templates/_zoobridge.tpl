{{- /* The name of the Service. Each workload needs its own. */}}
{{- define "zoobridge.application.service" -}}
{{ .Release.Name }}-zk
{{- end }}

{{- /* Adds what the bridge needs to a pod template, whose first container is the application. Takes `root`, and `pod` as YAML. */}}
{{- define "zoobridge.application.pod" }}
  {{- $values := .root.Values.zoobridge }}
  {{- $pod := fromYaml .pod }}
  {{- with $pod.Error }}{{ fail (printf "the pod template is invalid: %s" .) }}{{ end }}
  {{- $container := first $pod.spec.containers }}
  {{- $isSpring := has "spring" $values.formats }}
  {{- if $values.formats }}
    {{- include (ternary "zoobridge.application.spring" "zoobridge.application.dubbo" $isSpring) (dict "values" $values "pod" $pod "container" $container) }}
  {{- else if $values.enabled }}
    {{- fail "zoobridge.formats: list what the application registers today: [dubbo], [dubbo, dubbo3], [dubbo3] or [spring]" }}
  {{- end }}
  {{- if $values.enabled }}
    {{- $labels := dict "zoobridge.io/service" (include "zoobridge.application.service" .root) }}
    {{- $_ := merge $pod.metadata (dict "labels" $labels "annotations" (dict "zoobridge.io/strict" "true")) }}
    {{- $_ := set $pod.spec "readinessGates" (append ($pod.spec.readinessGates | default list) (dict "conditionType" "zoobridge.io/registered") | uniq) }}
    {{- include "zoobridge.application.drain" (dict "spec" $pod.spec "container" $container "seconds" (ternary 40 10 $isSpring)) }}
  {{- end }}
  {{- toYaml $pod }}
{{- end }}

{{- /* Lets a terminating pod serve for `seconds`. A hook that does more than sleep stays as it is. */}}
{{- define "zoobridge.application.drain" }}
  {{- $hook := (.container.lifecycle).preStop | default dict }}
  {{- $sleep := ($hook.exec).command | default list | join " " | regexFind `^(\S+ -c )?(/bin/)?sleep \d+$` }}
  {{- $missing := sub .seconds (($hook.sleep).seconds | default (regexFind `\d+$` $sleep) | int) }}
  {{- if and (or (not $hook) $hook.sleep $sleep) (gt $missing 0) }}
    {{- $longer := dict "exec" (dict "command" (list "sleep" (toString .seconds))) }}
    {{- if $hook.sleep }}{{ $longer = dict "sleep" (dict "seconds" .seconds) }}{{ end }}
    {{- $_ := set .container "lifecycle" (set (.container.lifecycle | default dict) "preStop" $longer) }}
    {{- $_ := set .spec "terminationGracePeriodSeconds" (add (.spec.terminationGracePeriodSeconds | default 30) $missing) }}
  {{- end }}
{{- end }}

{{- define "zoobridge.application.spring" }}
  {{- if or (gt (len .values.formats) 1) .values.dubbo.hostPort }}
    {{- fail "zoobridge.formats: spring cannot be combined with another format, or with a host port" }}
  {{- end }}
  {{- if not .values.spring.port }}{{ fail "zoobridge.spring.port: set the port that consumers call" }}{{ end }}
  {{- $name := required "zoobridge.spring.name: set the name under which consumers find the application" .values.spring.name }}
  {{- include "zoobridge.application.setVariable" (list .container (dict "name" "SPRING_APPLICATION_NAME" "value" $name)) }}
  {{- if .values.enabled }}
    {{- $probe := .container.readinessProbe | default dict }}
    {{- if not (or $probe.httpGet $probe.grpc $probe.exec) }}
      {{- fail "readinessProbe: a JVM that hangs would stay published; use a probe that the application answers, with httpGet, grpc or exec" }}
    {{- end }}
    {{- $annotations := dict "zoobridge.io/spring" $name }}
    {{- with .values.spring.metadata }}
      {{- $_ := set $annotations "zoobridge.io/spring-metadata" (toJson .) }}
    {{- end }}
    {{- $_ := mergeOverwrite .pod.metadata (dict "annotations" $annotations) }}
    {{- include "zoobridge.application.setVariable" (list .container (dict "name" "SPRING_CLOUD_ZOOKEEPER_DISCOVERY_REGISTER" "value" "false")) }}
  {{- end }}
{{- end }}

{{- define "zoobridge.application.dubbo" }}
  {{- $dubbo := .values.dubbo }}
  {{- if regexMatch "_OPT(ION)?S$" $dubbo.addressVariable }}
    {{- fail "zoobridge.dubbo.addressVariable: the address would replace these JVM options; name a variable that has only the address" }}
  {{- end }}
  {{- /* Pods that register themselves need the host port too. */}}
  {{- with int $dubbo.hostPort }}
    {{- $port := dict "containerPort" . "hostPort" . }}
    {{- $others := list }}
    {{- range $.container.ports }}
      {{- if eq (int .containerPort) $port.containerPort }}{{ $_ := merge $port . }}{{ else }}{{ $others = append $others . }}{{ end }}
    {{- end }}
    {{- $_ := set $.container "ports" (append $others $port) }}
    {{- include "zoobridge.application.setVariable" (list $.container (dict "name" "DUBBO_IP_TO_REGISTRY" "valueFrom" (dict "fieldRef" (dict "fieldPath" "status.hostIP")))) }}
  {{- end }}
  {{- if .values.enabled }}
    {{- $value := include "zoobridge.application.address" .values }}
    {{- if not $dubbo.addressVariable }}
      {{- if regexMatch "@|password=" $value }}
        {{- fail "zoobridge.dubbo.address: the JVM would log its credentials; set zoobridge.dubbo.addressVariable" }}
      {{- end }}
      {{- $value = printf "-D%s=%s" $dubbo.property $value }}
      {{- range .container.env }}
        {{- if and (.valueFrom).secretKeyRef (contains (printf "$(%s)" .name) $dubbo.address) }}
          {{- fail (printf "zoobridge.dubbo.address: the JVM would log the secret %s; set zoobridge.dubbo.addressVariable" .name) }}
        {{- else if and (eq .name "DUBBO_REGISTRY_ADDRESS") (ne (toString .value) $dubbo.address) }}
          {{- fail "zoobridge.dubbo.address: it would override another address in DUBBO_REGISTRY_ADDRESS; copy that one, with its credentials" }}
        {{- else if eq .name "_JAVA_OPTIONS" }}
          {{- $_ := set . "name" "OWN_JAVA_OPTIONS" }}
          {{- $value = printf "$(OWN_JAVA_OPTIONS) %s" $value }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- include "zoobridge.application.setVariable" (list .container (dict "name" ($dubbo.addressVariable | default "_JAVA_OPTIONS") "value" $value)) }}
  {{- else if and $dubbo.addressVariable $dubbo.address }}
    {{- include "zoobridge.application.setVariable" (list .container (dict "name" $dubbo.addressVariable "value" $dubbo.address)) }}
  {{- end }}
{{- end }}

{{- /* Two registries in place of the application's: it discovers through the first, and registers through the second. */}}
{{- define "zoobridge.application.address" }}
  {{- if or (not (regexMatch `^zookeeper://[^|;\s"']+$` .dubbo.address)) (contains "register=false" .dubbo.address) }}
    {{- fail "zoobridge.dubbo.address: set the one registry in which the application registers today, as zookeeper://HOST:PORT" }}
  {{- end }}
  {{- $url := splitn "?" 2 .dubbo.address }}
  {{- $group := "" }}
  {{- $subscribe := "subscribe=true" }}
  {{- $kept := "" }}
  {{- range splitList "&" ($url._1 | default "") | compact }}
    {{- if regexMatch (ternary "^register-mode=interface$" "^(register-mode=(all|instance)|registry-type=service)$" (has "dubbo3" $.formats)) . }}
      {{- fail (printf "zoobridge.formats: it contradicts %s in the address; list dubbo3 if, and only if, the application registers instances" .) }}
    {{- end }}
    {{- if hasPrefix "group=" . }}{{ $group = printf "%s&" . }}
    {{- else if hasPrefix "subscribe=" . }}{{ $subscribe = . }}
    {{- else if not (regexMatch "^(register|register-mode|registry-type)=" .) }}{{ $kept = printf "%s%s&" $kept . }}
    {{- end }}
  {{- end }}
  {{- $mode := "interface" }}
  {{- if has "dubbo3" .formats }}
    {{- $version := regexFind `^3\.\d+` (toString .dubbo.version) }}
    {{- if not $version }}
      {{- fail "zoobridge.dubbo.version: the format dubbo3 is only for Dubbo 3; set the application's release, such as \"3.3\", or remove that format" }}
    {{- end }}
    {{- /* Earlier releases cannot register an instance below the staging root, so the bridge builds one. */}}
    {{- if semverCompare ">=3.2" $version }}{{ $mode = "all" }}{{ end }}
  {{- end }}
  {{- printf "%s?%s%sregister=false&%s|" $url._0 $group $kept $subscribe }}
  {{- printf "%s?group=%s/dubbo&%sregister=true&subscribe=false&register-mode=%s&registry-type=interface" $url._0 (trimAll "/" .dubbo.stagingRoot) $kept $mode }}
{{- end }}

{{- /* Takes a container and a variable. One that exists keeps its place, since later ones may refer to it. */}}
{{- define "zoobridge.application.setVariable" }}
  {{- $all := list }}
  {{- range (first .).env }}
    {{- $all = append $all (ternary (last $) . (eq .name (last $).name)) }}
  {{- end }}
  {{- $_ := set (first .) "env" (append $all (last .) | uniq) }}
{{- end }}
