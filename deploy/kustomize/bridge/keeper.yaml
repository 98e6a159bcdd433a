# Renews the bridge's sessions while no replica leads; see docs/concepts/high-availability.md. It needs the bridge's credentials.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: zoobridge-keeper
spec:
  replicas: 2
  # A keeper that ends at once does not replace one that works.
  minReadySeconds: 10
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {app: zoobridge-keeper}
  template:
    metadata:
      labels: {app: zoobridge-keeper, app.kubernetes.io/component: keeper, app.kubernetes.io/part-of: zoobridge}
      # The tools find the keepers of a bridge by the name of its Lease.
      annotations: {chart.zoobridge.io/lease: zoobridge}
    spec:
      serviceAccountName: zoobridge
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
          labelSelector: {matchLabels: {app: zoobridge-keeper}}
          matchLabelKeys: [pod-template-hash]
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zoobridge-keeper}}}
      # The other keeper counts too. Otherwise both would share the one node of three that has no bridge.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 50, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: zoobridge}}}}
            - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: zoobridge-keeper}}}}
      containers:
        - name: zoobridge
          image: zoobridge:0.8.0
          terminationMessagePolicy: FallbackToLogsOnError
          args: [keeper, --config, /etc/zoobridge/zoobridge.yaml, --deployment, zoobridge, --hold-for, 1h, --log-format, json]
          ports: [{name: http, containerPort: 9464}]
          livenessProbe: {httpGet: {path: /live, port: http}, periodSeconds: 10, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: "/ready?exclude=outages", port: http}, periodSeconds: 2, timeoutSeconds: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/zoobridge, readOnly: true}
      volumes:
        - {name: config, configMap: {name: zoobridge-config}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zoobridge-keeper
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: zoobridge-keeper, app.kubernetes.io/part-of: zoobridge}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: zoobridge-keeper
rules:
  # Nothing is renewed while the bridge is scaled to zero.
  - {apiGroups: [apps], resources: [deployments], resourceNames: [zoobridge], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: zoobridge-keeper
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: zoobridge-keeper}
subjects: [{kind: ServiceAccount, name: zoobridge}]
