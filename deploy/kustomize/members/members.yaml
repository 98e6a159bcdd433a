apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
spec:
  replicas: 3
  # All start at once: the first one alone is no quorum, so it would never be ready, and the second would wait for it.
  # An update still goes member by member, but starts even if one is down; see docs/operations/upgrade.md.
  podManagementPolicy: Parallel
  template:
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper}}}
      containers:
        - name: server
          # With so many members the ensemble begins. Never change it later: there could be two leaders.
          env: [{name: MEMBERS, value: "3"}]
