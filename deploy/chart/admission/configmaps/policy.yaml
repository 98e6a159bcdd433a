# With bindByLabel, RBAC lets the bridge patch every ConfigMap, because it cannot select by label. This policy limits those
# writes, and applies to no other user. The chart or kustomize fills in the bridge's ServiceAccount.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: zoobridge-configmaps
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}
  matchConditions:
    - name: is-bridge
      expression: request.userInfo.username == 'system:serviceaccount:$(BRIDGE_NAMESPACE):$(BRIDGE_ACCOUNT)'
  variables:
    # The ConfigMaps that bindings in zoobridge.yaml write, as in ['shop/orders'].
    - name: named
      expression: "[]"
    - name: id
      expression: request.namespace + '/' + object.metadata.name
    # The old object decides, so that the bridge cannot label a ConfigMap itself.
    - name: isRequested
      expression: >-
        oldObject != null && oldObject.metadata.?labels[?'zoobridge.io/bind'].orValue('') == 'true' &&
        oldObject.metadata.?annotations[?'zoobridge.io/direction'].orValue('').trim() in ['to-kubernetes', 'both']
  validations:
    - expression: variables.isRequested || variables.id in variables.named
      message: >-
        zoobridge: the bridge may write only ConfigMaps that this policy names, or update those with the label
        zoobridge.io/bind=true and the direction to-kubernetes or both
      reason: Forbidden
    - expression: >-
        oldObject == null || (
        object.?immutable == oldObject.?immutable &&
        object.metadata.?labels == oldObject.metadata.?labels &&
        object.metadata.?finalizers == oldObject.metadata.?finalizers &&
        object.metadata.?generateName == oldObject.metadata.?generateName &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        [object, oldObject].all(one, one.metadata.?annotations.orValue({}).all(key,
        key == 'zoobridge.io/binding' || object.metadata.?annotations[?key] == oldObject.metadata.?annotations[?key])))
      message: "zoobridge: the bridge may change only data, binaryData and the annotation zoobridge.io/binding"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: zoobridge-configmaps
spec:
  policyName: zoobridge-configmaps
  validationActions: [Deny]
