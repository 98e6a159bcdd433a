# Two replicas: one publishes, the other is a standby.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: zoobridge
  # The tools find the installation by this label.
  labels: {app.kubernetes.io/component: bridge}
spec:
  replicas: 2
  # A bridge that ends at once, as with a mistake in its configuration, does not replace one that works.
  minReadySeconds: 10
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {app: zoobridge}
  template:
    metadata:
      labels: {app: zoobridge, app.kubernetes.io/component: bridge, app.kubernetes.io/part-of: zoobridge}
    spec:
      serviceAccountName: zoobridge
      # Services of this namespace, imported ones too, must not become environment variables of the bridge.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: zoobridge}}
          # Old pods must not count, or an update can leave all new ones on one node.
          matchLabelKeys: [pod-template-hash]
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zoobridge}}}
      # The scheduler ignores both constraints on nodes without a zone label. They stay, since overlays patch them.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 50, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: zoobridge}}}}
      containers:
        - name: zoobridge
          image: zoobridge:0.8.0
          terminationMessagePolicy: FallbackToLogsOnError
          args: [run, --config, /etc/zoobridge/zoobridge.yaml, --log-format, json]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # A replica with the wrong password keeps running, so that `doctor` and `take-over` can be run through it.
            - {name: ZOOBRIDGE_RETRY_IF_REFUSED, value: "true"}
          ports: [{name: http, containerPort: 9464}]
          livenessProbe: {httpGet: {path: /live, port: http}, periodSeconds: 10, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: "/ready?exclude=outages", port: http}, periodSeconds: 2, timeoutSeconds: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/zoobridge, readOnly: true}
      volumes:
        - {name: config, configMap: {name: zoobridge-config}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zoobridge
spec:
  maxUnavailable: 1
  # A pod that is not ready serves nobody: it must not hold up the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: zoobridge, app.kubernetes.io/part-of: zoobridge}
