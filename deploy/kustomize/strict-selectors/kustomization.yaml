# Keeps other pods with the label app: zookeeper or app: zoobridge out of the selectors. List it after `members` and
# `observers`. Pods of releases before 0.4 lack the label below, so add it only after the upgrade has replaced them all.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: Service, name: zookeeper|zookeeper-headless|zookeeper-observer}
    patch: |
      - {op: add, path: /spec/selector/app.kubernetes.io~1part-of, value: zoobridge}
  - target: {kind: PodDisruptionBudget, name: zoobridge|zookeeper|zookeeper-observer}
    patch: |
      - {op: add, path: /spec/selector/matchLabels/app.kubernetes.io~1part-of, value: zoobridge}
  - target: {kind: NetworkPolicy, name: zookeeper}
    patch: |
      - {op: add, path: /spec/podSelector/matchLabels, value: {app.kubernetes.io/part-of: zoobridge}}
      - {op: add, path: /spec/ingress/0/from/0/podSelector/matchLabels, value: {app.kubernetes.io/part-of: zoobridge}}
