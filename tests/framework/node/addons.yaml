apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns}
data:
  # The TTL and the cache are those of Kubernetes' DNS add-on.
  Corefile: |
    cluster.local {
      ready
      kubernetes {
        ttl 30
      }
      cache 30
    }
    . {
      hosts /hosts {
        reload 1s
      }
    }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: coredns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, namespace: kube-system, name: default}]
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns}
spec: {clusterIP: 10.96.0.10, selector: {app: coredns}, ports: [{port: 53, protocol: UDP}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns}
spec:
  replicas: 2
  selector: {matchLabels: {app: coredns}}
  template:
    metadata: {labels: {app: coredns}}
    spec:
      dnsPolicy: Default
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: coredns}}}
      containers:
        - name: coredns
          image: registry.example/coredns:test
          args: [-conf, /config/Corefile]
          readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 2, timeoutSeconds: 20}
          volumeMounts: [{name: config, mountPath: /config}, {name: hosts, mountPath: /hosts, readOnly: true}]
      volumes: [{name: config, configMap: {name: coredns}}, {name: hosts, hostPath: {path: /etc/hosts}}]
