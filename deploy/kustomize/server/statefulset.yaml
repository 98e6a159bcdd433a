# One server; the bridge and consumers connect to zookeeper:2181.
apiVersion: v1
kind: Service
metadata:
  name: zookeeper
spec:
  # The pods of another ZooKeeper in the namespace may have the label `app` too.
  selector: {app: zookeeper, app.kubernetes.io/part-of: zoobridge}
  ports: [{name: client, port: 2181, targetPort: client}]
---
apiVersion: v1
kind: Service
metadata:
  name: zookeeper-headless
spec:
  clusterIP: None
  # Members must find each other before one is ready.
  publishNotReadyAddresses: true
  selector: {app: zookeeper, app.kubernetes.io/part-of: zoobridge}
  # A service mesh routes only the ports that are listed.
  ports:
    - {name: client, port: 2181, targetPort: client}
    - {name: quorum, port: 2888, appProtocol: tcp}
    - {name: election, port: 3888, appProtocol: tcp}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
spec:
  replicas: 1
  serviceName: zookeeper-headless
  selector:
    matchLabels: {app: zookeeper}
  template:
    metadata:
      labels: {app: zookeeper, app.kubernetes.io/part-of: zoobridge}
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
      containers:
        - name: server
          image: zoobridge:0.8.0
          terminationMessagePolicy: FallbackToLogsOnError
          # The pod's name says which member it is. With one member, a further pod never becomes ready.
          args: [server, --config, /etc/zookeeper/zoo.cfg, --log-format, json, --set, pod=$(ZOOBRIDGE_POD)]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: MEMBERS, value: "1"}
            # Commands in the pod read these two as well.
            - {name: ZOOBRIDGE_POD, value: "$(POD_NAME).zookeeper-headless.$(NAMESPACE).svc:$(MEMBERS)"}
            - {name: ZOOBRIDGE_DIGEST_FILE, value: /data/superuser}
          ports: [{name: client, containerPort: 2181}, {name: metrics, containerPort: 7000}]
          # Reading the data may take minutes; do not restart the server meanwhile.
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
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
---
# This allows the eviction of the one server, so that a node can be drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zookeeper
spec:
  maxUnavailable: 1
  # A pod that is not ready serves nobody: it must not hold up the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: zookeeper, app.kubernetes.io/part-of: zoobridge}
