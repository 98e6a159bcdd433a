# RBAC cannot select by label, so this covers all ConfigMaps. The component's admission policy limits the writes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: zoobridge-configmaps
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: zoobridge-configmaps
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: zoobridge-configmaps}
subjects: [{kind: ServiceAccount, name: zoobridge}]
