apiVersion: v1
kind: Service
metadata:
  name: zookeeper-observer
spec:
  selector: {app: zookeeper-observer, app.kubernetes.io/part-of: zoobridge}
  ports: [{name: client, port: 2181, targetPort: client}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper-observer
spec:
  # The HorizontalPodAutoscaler below says how many there are.
  podManagementPolicy: Parallel
  serviceName: zookeeper-observer
  selector:
    matchLabels: {app: zookeeper-observer}
  template:
    metadata:
      labels: {app: zookeeper-observer, app.kubernetes.io/part-of: zoobridge}
      # Its data are a copy, so they do not keep a node alive.
      annotations: {cluster-autoscaler.kubernetes.io/safe-to-evict: "true"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper-observer}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper-observer}}}
      # The scheduler ignores both constraints on nodes without a zone label. They stay, since overlays patch them.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 50, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: zookeeper-observer}}}}
      containers:
        - name: server
          image: zoobridge:0.8.0
          terminationMessagePolicy: FallbackToLogsOnError
          # It joins these members. The first pod is server.101, so that no member has the id of another one.
          args:
            - server
            - --config=/etc/zookeeper/zoo.cfg
            - --log-format=json
            - --set=pod=$(POD_NAME).zookeeper-observer.$(NAMESPACE).svc:0:101
            - --set=server.1=zookeeper-0.zookeeper-headless.$(NAMESPACE).svc:2888:3888
            - --set=server.2=zookeeper-1.zookeeper-headless.$(NAMESPACE).svc:2888:3888
            - --set=server.3=zookeeper-2.zookeeper-headless.$(NAMESPACE).svc:2888:3888
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          ports: [{name: client, containerPort: 2181}, {name: metrics, containerPort: 7000}]
          startupProbe: {httpGet: {path: /live, port: metrics}, periodSeconds: 2, failureThreshold: 900}
          livenessProbe: {httpGet: {path: /live, port: metrics}, periodSeconds: 10, timeoutSeconds: 10}
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 2, timeoutSeconds: 5}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: config, mountPath: /etc/zookeeper, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - {name: config, configMap: {name: zookeeper-config}}
        - {name: data, emptyDir: {}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: zookeeper-observer
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: zookeeper-observer}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    # Connections of clients, which the server counts. A Prometheus adapter must serve them.
    - type: Pods
      pods:
        metric: {name: num_alive_connections}
        target: {type: AverageValue, averageValue: "2000"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zookeeper-observer
spec:
  maxUnavailable: 1
  # A pod that is not ready serves nobody: it must not hold up the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: zookeeper-observer, app.kubernetes.io/part-of: zoobridge}
