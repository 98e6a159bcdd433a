# Beside the bridge, for a namespace into which it imports: components: [zoobridge/deploy/kustomize/imports].
# By default that is the bridge's own namespace. For another one, apply rbac.yaml there.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [rbac.yaml]
# For adopting the Services of a bridge with another Lease. It is a patch, so that rbac.yaml stays namespaced, and a
# second bridge has no further cluster-wide object to rename.
patches:
  - target: {kind: ClusterRole, name: zoobridge}
    patch: |
      - {op: add, path: /rules/-, value: {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get]}}
