# The zoobridge image. A published chart has a default; the chart in a clone has none. It can also be one string, such as
# `registry.example/zoobridge:0.8.0`.
image:
  # The registry. `global.imageRegistry` overrides it.
  registry: ""
  # The repository.
  repository: ""
  # The tag. By default, the chart's `appVersion`.
  tag: ""
  # The digest, as `sha256:…`.
  digest: ""
  # The pull policy of all containers.
  # pullPolicy: Always

# Secrets for pulling images, for all pods, as `[{name: registry}]`.
imagePullSecrets: []

# The bridge's `zoobridge.yaml`; see docs/reference/configuration.md. A change replaces the replicas one by one.
config:
  # The name of this Kubernetes cluster in ZooKeeper. Required with your own ensemble. Uninstall the bridge before
  # you change it.
  # cluster: shop-eu
  # The connection to ZooKeeper. Name your own ensemble in `connect`; without it, the chart starts servers.
  zookeeper: {}
  # What Services may publish. The default grants all formats, under names that begin with the Service's namespace.
  rules:
    - formats: [curator, dubbo, dubbo3, spring, serverset, nerve, hostport]
  # The namespaces whose teams can already write to the registry. They may publish any Dubbo or Spring Cloud name.
  # trustedNamespaces: [shop]

# Whether changed rules and bindings apply without a restart, after about a minute. All replicas then share a ConfigMap, so
# an invalid file that bypasses Helm's hook prevents all of them from restarting.
reloadRules: false

# Passwords for the members and the bridge; see docs/operations/password.md.
passwords:
  # Whether to use them, at all ensembles. A Job generates them into the Secret `zoobridge-passwords`, unless it exists.
  enabled: true
  # The name of your own Secret to use instead, with the key `digest`, and for servers `members.jaas`.
  existingSecret: ""
  # How members use their password; by default, `require`. A running ensemble needs `accept` and then `send` first.
  # members: accept

# The name of a Secret to mount at `/etc/zoobridge/zookeeper`, with the files that `config` names, such as `digest` or
# `ca.crt`.
credentials: ""

# The number of replicas of the bridge. One publishes, and the others are standbys.
replicaCount: 2
# The resources of each replica of the bridge. The limit is enough for 10,000 Services.
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 512Mi}
# Additional labels for the bridge's pods.
podLabels: {}
# Additional annotations for the bridge's pods.
podAnnotations: {}
# Fields that override the default security context of the bridge's pods, such as `runAsUser`.
podSecurityContext: {}
# Fields that override the default security context of the bridge's containers.
securityContext: {}
# Additional environment variables, such as `ZOOBRIDGE_LOG`.
extraEnv: []
# Additional volumes.
extraVolumes: []
# Additional volume mounts.
extraVolumeMounts: []
# Additional containers.
extraContainers: []
# Additional entries for `/etc/hosts`, such as the names of ZooKeeper servers on machines.
hostAliases: []
# Additional name servers, search domains and resolver options.
dnsConfig: {}
# Replaces `podSpec.nodeSelector`.
nodeSelector: {}
# Replaces `podSpec.tolerations`.
tolerations: []
# Replaces `podSpec.affinity`.
affinity: {}
# Replaces `podSpec.priorityClassName`.
priorityClassName: ""
# Replaces the default, which prefers different nodes and, if nodes have zone labels, different zones.
topologySpreadConstraints: []

# Pods that keep the endpoints published while no replica of the bridge leads; see docs/concepts/high-availability.md.
# They get the bridge's account, volumes, environment, labels, annotations, security contexts, DNS settings and
# `priorityClassName`.
keeper:
  # Whether to install them. Without them, all published pods disappear if no replica runs for a session timeout.
  enabled: true
  # Their number.
  replicaCount: 2
  # How long they keep the endpoints after the last leader that published.
  holdFor: 1h
  # Replaces the default: requests of `10m` and `64Mi`, and a limit of `64Mi`.
  resources: {}
  # Replaces `podSpec.nodeSelector`. Choose another node pool than the bridge's, if you have one.
  nodeSelector: {}
  # Replaces the bridge's tolerations.
  tolerations: []
  # Replaces `podSpec.affinity`. A preference for nodes without a bridge or a keeper is added.
  affinity: {}

# A page with the providers and consumers of all namespaces, without a login; see docs/operations/dashboard.md.
dashboard:
  # Whether to install it.
  enabled: false
  # The peers that may open the page, as in `from` of a NetworkPolicy. By default, none.
  viewers: []
  # The peers that may read its metrics, which name applications. By default, none.
  scrapers: []
  # The DNS names at which it is opened: that of your Ingress, or of the API server.
  hosts: []
  # Registries to read besides those of the bridge, such as `dubbo=/prod`.
  roots: []
  # The ensemble to show. By default, the first one.
  ensemble: ""
  # The limit of its requests to ZooKeeper. By default, 5000.
  # readsPerSecond: 1000
  # The name of a Secret with its own credentials for ZooKeeper, to mount at `/etc/secrets/dashboard`.
  credentials: ""
  # Its `digestFile`, `saslFile` and `tls`, as in `config.zookeeper`, and optionally another `connect`.
  zookeeper: {}
  # Replaces the default: requests of `50m` and `64Mi`, and a limit of `512Mi`.
  resources: {}
  # Additional labels for its pod.
  podLabels: {}
  # Additional annotations for its pod.
  podAnnotations: {}
  # Replaces the bridge's `nodeSelector`.
  nodeSelector: {}
  # Replaces the bridge's tolerations.
  tolerations: []

# ZooKeeper-compatible servers, at `zookeeper:2181`; see docs/server/kubernetes.md.
server:
  # Whether to install the servers. By default, they are installed unless `config` names only other servers in `connect`.
  # enabled: true
  # The name of the servers' objects, instead of `zookeeper`. Set it only at installation: new names get new volumes.
  fullnameOverride: ""
  # Fields that override those of `image`: `registry`, `repository`, `tag`, `digest`.
  image: {}
  # The number of voters that a new ensemble starts with. Changing it later adds or removes pods, but no votes.
  members: 3
  # The number of pods, if there are more than `members`. Additional pods do not vote until they are added as members.
  # replicas: 5
  # The pause between the members of a rolling update, for cached DNS answers to expire. By default, 30; with more than
  # three pods, the pauses add up to 60. Kubernetes ignores it before 1.34.
  # minReadySeconds: 60
  # The size of each member's volume. An upgrade cannot change it, or the next three values.
  storage: 10Gi
  # The StorageClass of the volumes. By default, the cluster's default class; `-` is none.
  storageClass: ""
  # The size of a separate volume for the transaction log (`dataLogDir`).
  # logStorage: 10Gi
  # The StorageClass of that volume. By default, `server.storageClass`.
  logStorageClass: ""
  # Whether claims are deleted with the StatefulSet (`whenDeleted`) or their pod (`whenScaled`). By default, they stay.
  persistentVolumeClaimRetentionPolicy: {}
  # The Service for clients.
  service:
    # Its type; by default, `ClusterIP`.
    # type: LoadBalancer
    # The node port for port 2181. By default, Kubernetes chooses one.
    # nodePort: 32181
    # The node port for port 2281.
    # tlsNodePort: 32281
    # Its additional labels.
    labels: {}
    # Its annotations, such as those for an internal load balancer.
    annotations: {}
    # The class of the load balancer.
    loadBalancerClass: ""
    # The networks that may connect to the load balancer. It needs these, or `annotations` that restrict it.
    loadBalancerSourceRanges: []
    # With `Local`, servers see the addresses of their clients, which `maxClientCnxns` and `server.clients` apply to.
    # That is the default for a load balancer.
    # externalTrafficPolicy: Cluster
  # TLS for clients, on port 2281.
  tls:
    # A Secret with `tls.crt`, `tls.key` and `ca.crt`, for `zookeeper.NAMESPACE.svc` and the names that clients use.
    secretName: ""
    # Whether clients need a certificate from `ca.crt`; by default, `none`.
    # clientAuth: need
    # A Secret with the bridge's client certificate, as `tls.crt` and `tls.key`.
    bridgeSecretName: ""
    # Whether to remove port 2181 from the Services for clients, and close it to them in the NetworkPolicy.
    only: false
  # TLS between members.
  quorumTls:
    # A Secret with `tls.crt`, `tls.key` and `ca.crt`, for `*.zookeeper-headless.NAMESPACE.svc`.
    secretName: ""
    # How members use it; by default, `require`. A running ensemble needs `accept` and then `send` first.
    # mode: accept
  # SASL DIGEST-MD5 for clients.
  sasl:
    # A Secret whose `jaas.conf` lists the users in its `Server` section.
    secretName: ""
  # Non-voting servers for clients that mostly read, at `zookeeper-observer:2181`; see docs/server/kubernetes.md.
  observers:
    # Whether to install observers. They need at least 3 members.
    enabled: false
    # The maximum number of observers. The minimum is 2.
    max: 10
    # The autoscaler's target number of connections per observer.
    connections: 2000
  # Additional keys for `zoo.cfg`; see docs/reference/zoo-cfg.md. Quote `"yes"` and `"no"`, which YAML reads as booleans.
  config: {}
  # The clients that may connect, as in `from` of a NetworkPolicy. By default, all.
  clients: []
  # The resources of each server.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}
  # Additional labels for the servers' pods.
  podLabels: {}
  # Additional annotations for the servers' pods.
  podAnnotations: {}
  # Fields that override the default security context of the servers' pods, such as `runAsUser`.
  podSecurityContext: {}
  # Fields that override the default security context of the servers' containers.
  securityContext: {}
  # Additional environment variables, such as `ZOOBRIDGE_LOG`.
  extraEnv: []
  # Additional volumes.
  extraVolumes: []
  # Additional volume mounts.
  extraVolumeMounts: []
  # Additional containers.
  extraContainers: []
  # Additional entries for `/etc/hosts`, such as the names of ZooKeeper servers on machines.
  hostAliases: []
  # Additional name servers, search domains and resolver options.
  dnsConfig: {}
  # Replaces `podSpec.nodeSelector`.
  nodeSelector: {}
  # Replaces `podSpec.tolerations`.
  tolerations: []
  # Replaces `podSpec.affinity`.
  affinity: {}
  # Replaces `podSpec.priorityClassName`.
  priorityClassName: ""
  # Replaces the default, which prefers different nodes and, if nodes have zone labels, different zones.
  topologySpreadConstraints: []

# Additional fields for all pods: `imagePullSecrets`, `nodeSelector`, `tolerations`, `affinity`, `priorityClassName`,
# `securityContext`, `topologySpreadConstraints`.
podSpec: {}

# Whether to leave `runAsUser`, `runAsGroup` and `fsGroup` to the platform, as OpenShift requires. Otherwise they are 65532.
omitUserIds: false

# The pods of the chart's Jobs. They also get the bridge's resources, security contexts, `nodeSelector`, `tolerations`
# and `priorityClassName`.
jobs:
  # Their additional labels.
  podLabels: {}
  # Their additional annotations.
  podAnnotations: {}

# The bridge's ServiceAccount.
serviceAccount:
  # Whether to create it.
  create: true
  # Its name. By default, the name of the bridge's objects.
  name: ""
  # Its annotations.
  annotations: {}

# The roles of the bridge and the tools.
rbac:
  # Whether to create them and their bindings. Otherwise, grant the permissions in docs/reference/permissions.md yourself.
  create: true
  # Whether to create unbound roles for the bridge's administrators, with which the tools work. They allow writing to
  # ZooKeeper as the bridge, so they are not for application teams. See docs/reference/permissions.md.
  administrator: false

# Whether Services, policies and the PodMonitor select pods by the release's labels, and not only by `app`, which the pods
# of another ZooKeeper may have too. Turn it off only to put other pods behind the Services.
strictSelectors: true

# Lets the upgrade to this revision proceed although the chart has refused it. A refusal prints the number.
# forceRevision: 7

# The NetworkPolicies of the bridge and the servers.
networkPolicy:
  # Whether to install them.
  enabled: true

# The label `app.kubernetes.io/name`, and the default of `fullnameOverride`.
nameOverride: ""

# The name of the bridge's objects, including its Lease and Secrets, instead of `zoobridge`. Set it only at installation.
fullnameOverride: ""

# An existing namespace for the objects, instead of the release's. Set it only at installation.
namespaceOverride: ""

# How many old revisions each Deployment and StatefulSet keeps. By default, 10.
# revisionHistoryLimit: 3

# The PodDisruptionBudgets of all workloads.
podDisruptionBudget:
  # Whether to install them. Without them, node drains can stop all replicas, or a majority of the servers.
  enabled: true

# Additional objects, as maps or as text. Both may use template expressions.
extraObjects: []

# Additional labels for all objects and pods.
commonLabels: {}

# Additional annotations for all objects.
commonAnnotations: {}

# For a parent chart's `condition`. The chart itself does not read it.
# enabled: true

# Whether to install a ServiceAccount for the CLI tools, and the template of the uninstall Job.
operator: true

# Whether to install a cluster-wide admission policy that rejects annotations beyond the default grants. It needs
# Kubernetes 1.30.
admission: false

# Whether to install the admission policy that limits the bridge's writes to ConfigMaps, if `config.bindByLabel`
# is set. It needs Kubernetes 1.30.
configMapPolicy: true

# Whether the bridge may write conditions into the status of published Services. An admission policy limits it to
# those, so this has no effect before Kubernetes 1.30.
serviceConditions: true

# Additional namespaces in which the bridge may write imported Services, such as those that the template
# `legacy-{group}` expands to.
importNamespaces: []

# Scheduled backups of the servers; see docs/server/backup.md.
backup:
  # Whether to install the CronJob.
  enabled: false
  # The name of an existing PersistentVolumeClaim for the backups. Required if they are enabled.
  claim: ""
  # When to take a backup, in cron syntax.
  schedule: "0 * * * *"
  # How many backups to keep.
  keep: 24

# Scraping of the bridge and the servers.
podMonitor:
  # Whether to install a PodMonitor for the Prometheus Operator.
  enabled: false
  # The time between scrapes, such as `30s`. By default, that of your Prometheus.
  interval: ""
  # The labels that your Prometheus selects it by, such as `release: prometheus`.
  labels: {}

# Alerts and recording rules.
alerts:
  # Whether to install the alerts as a PrometheusRule; see docs/operations/monitoring.md.
  enabled: false
  # The labels that your Prometheus selects it by.
  labels: {}
  # The address of your copy of docs/runbook.md. Each alert's `runbook_url` is this, and an anchor.
  runbookUrl: ""

# Dashboards for the bridge and the servers.
dashboards:
  # Whether to install the Grafana dashboards as a ConfigMap.
  enabled: false
  # The labels by which Grafana's sidecar finds it.
  labels: {grafana_dashboard: "1"}
