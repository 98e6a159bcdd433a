# Beside the bridge, for bindByLabel: true: components: [zoobridge/deploy/kustomize/bind-by-label]. List it after the
# component operator. Its admission policy needs Kubernetes 1.30.
#
# If bindings in zoobridge.yaml write ConfigMaps, name them in the policy, and let the bridge create them:
#
#   patches:
#     - target: {kind: ValidatingAdmissionPolicy, name: zoobridge-configmaps}
#       patch: |
#         - {op: replace, path: /spec/variables/0/expression, value: '["shop/orders"]'}
#     - target: {kind: ClusterRole, name: zoobridge-configmaps}
#       patch: |
#         - {op: add, path: /rules/-, value: {apiGroups: [""], resources: [configmaps], verbs: [create]}}
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [rbac.yaml, ../../chart/admission/configmaps]
patches:
  - target: {kind: ClusterRole, name: zoobridge-operator}
    patch: |
      - {op: add, path: /rules/-, value: {apiGroups: [""], resources: [configmaps], verbs: [get, list]}}
# Replacements would run before the overlay sets the namespace, and the policy would then match no request.
configurations: [references.yaml]
vars:
  - {name: BRIDGE_ACCOUNT, objref: {apiVersion: v1, kind: ServiceAccount, name: zoobridge}}
  - {name: BRIDGE_NAMESPACE, objref: {apiVersion: v1, kind: ServiceAccount, name: zoobridge}, fieldref: {fieldPath: metadata.namespace}}
