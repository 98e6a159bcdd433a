apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zookeeper
spec:
  replicas: 3
  # All start at once: the first one alone is no quorum, so it would never be ready, and the second would wait for it.
  # An update still goes member by member, but starts even if one is down; see docs/operations/upgrade.md.
  podManagementPolicy: Parallel
  # Name servers cache a member's old address for 30 s. The others must know its new one before the next member stops.
  minReadySeconds: 30
  template:
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: zookeeper}}}
      # The scheduler ignores both constraints on nodes without a zone label. They stay, since overlays patch them.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 50, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: zookeeper}}}}
      containers:
        - name: server
          # With so many members the ensemble begins. Never change it later: there could be two leaders.
          env: [{name: MEMBERS, value: "3"}]
