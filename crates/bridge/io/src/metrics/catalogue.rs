//! The operator documentation of each metric of the bridge. The functions that create a metric take its help text from
//! here, and `docs/reference/metrics.md` is generated from it.

use Kind::{Counter, Gauge, Histogram};

/// One metric.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The name, which never changes.
    pub name: &'static str,
    /// The type.
    pub kind: Kind,
    /// The unit: seconds, or the things that are counted.
    pub unit: &'static str,
    /// The labels, without that of the ensemble.
    pub labels: &'static [&'static str],
    /// What the value is.
    pub meaning: &'static str,
    /// When to act on it and how, in Markdown.
    pub remedy: &'static str,
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It only increases, until the process restarts.
    Counter,
    /// It goes up and down.
    Gauge,
    /// Counts of observations in buckets.
    Histogram,
}

/// The row of this metric.
#[must_use]
pub fn row(name: &str) -> Option<&'static Row> {
    CATALOGUE.iter().find(|row| row.name == name)
}

const fn row_of(
    name: &'static str,
    kind: Kind,
    unit: &'static str,
    labels: &'static [&'static str],
    meaning: &'static str,
    remedy: &'static str,
) -> Row {
    Row { name, kind, unit, labels, meaning, remedy }
}

/// All metrics, the most useful ones first.
pub const CATALOGUE: &[Row] = &[
    row_of(
        "zoobridge_missing_znodes",
        Gauge,
        "znodes",
        &[],
        "Znodes of ready endpoints that are missing in ZooKeeper, as seen by the leader. Consumers cannot discover \
         these endpoints. Excludes refused publications.",
        "if it stays above 0, follow [ZoobridgeEndpointsMissing](../runbook.md#zoobridgeendpointsmissing)",
    ),
    row_of(
        "zoobridge_slice_to_znode_seconds",
        Histogram,
        "seconds",
        &[],
        "Latency from an EndpointSlice watch event to ZooKeeper's acknowledgement of all resulting writes.",
        "if the 99th percentile exceeds 1 second, follow \
         [ZoobridgeChangesLate](../runbook.md#zoobridgechangeslate)",
    ),
    row_of(
        "zoobridge_change_to_znode_seconds",
        Histogram,
        "seconds",
        &[],
        "Latency from a pod or Service change to ZooKeeper's acknowledgement. The start is the EndpointSlice's \
         last-change trigger time, in whole seconds.",
        "if it grows and `zoobridge_slice_to_znode_seconds` does not, check the Kubernetes EndpointSlice controller",
    ),
    row_of(
        "zoobridge_leading",
        Gauge,
        "1 or 0",
        &[],
        "1 if this replica is the leader and publishes.",
        "if it is 0 on all replicas, follow [ZoobridgeNobodyLeads](../runbook.md#zoobridgenobodyleads)",
    ),
    row_of(
        "zoobridge_synced",
        Gauge,
        "1 or 0",
        &[],
        "1 once Services and EndpointSlices have been listed.",
        "if it stays 0, see `/ready` and the log for the cause",
    ),
    row_of(
        "zoobridge_services",
        Gauge,
        "Services",
        &[],
        "Services with at least one znode.",
        "if it drops unexpectedly, run `zoobridge history NAMESPACE/NAME`",
    ),
    row_of(
        "zoobridge_znodes",
        Gauge,
        "znodes",
        &[],
        "Endpoint and group member znodes that the bridge has published.",
        "if it drops unexpectedly, run `zoobridge history NAMESPACE/NAME`",
    ),
    row_of(
        "zoobridge_members",
        Gauge,
        "members",
        &[],
        "Members of [groups](../guides/cluster-state.md): nodes, and holders of Leases.",
        "if it drops unexpectedly, run `zoobridge explain nodes`",
    ),
    row_of(
        "zoobridge_refused_services",
        Gauge,
        "Services",
        &[],
        "Services with at least one refusal.",
        "graph it, but do not alert: each has an [Event](events.md#published-services) for the team that \
         owns it",
    ),
    row_of(
        "zoobridge_pending",
        Gauge,
        "Services and znodes",
        &[],
        "Services waiting to be planned or written, and znodes waiting to be read back.",
        "if it stays above 0, follow [ZoobridgeBehind](../runbook.md#zoobridgebehind)",
    ),
    row_of(
        "zoobridge_imported_services",
        Gauge,
        "Services",
        &[],
        "Services that the bridge has imported from ZooKeeper.",
        "if it drops unexpectedly, check whether an import was removed from the configuration",
    ),
    row_of(
        "zoobridge_imported_endpoints",
        Gauge,
        "endpoints",
        &[],
        "Endpoints of imported Services.",
        "if it drops unexpectedly, run `zoobridge history NAMESPACE/NAME`",
    ),
    row_of(
        "zoobridge_refused_imports",
        Gauge,
        "instances and Services",
        &["reason"],
        "Instances and services that are registered in ZooKeeper but currently not imported.",
        "see the [fix for each reason](events.md#imports)",
    ),
    row_of(
        "zoobridge_registration_to_slice_seconds",
        Histogram,
        "seconds",
        &[],
        "Latency from the ZooKeeper watch event of a registration to the API server's response to the last resulting \
         write.",
        "if it grows, the API server is slow, or throttles the bridge's requests",
    ),
    row_of(
        "zoobridge_imports_synced",
        Gauge,
        "1 or 0",
        &[],
        "1 while all imported registries have been read and are being watched.",
        "if it stays 0 on the leader, imported Services are not updated: see the log for the cause",
    ),
    row_of(
        "zoobridge_imports_pending",
        Gauge,
        "Services",
        &[],
        "Imported Services waiting to be planned or written.",
        "if it stays above 0, see the log for the API server's response",
    ),
    row_of(
        "zoobridge_import_writes_total",
        Counter,
        "objects",
        &["kind"],
        "Objects that imports wrote or deleted in Kubernetes.",
        "if it grows while registrations do not change, another writer modifies these objects: `kubectl get \
         --show-managed-fields` shows which",
    ),
    row_of(
        "zoobridge_sessions",
        Gauge,
        "sessions",
        &[],
        "ZooKeeper sessions that hold znodes.",
        "if it approaches `sessions.limit`, raise the limit",
    ),
    row_of(
        "zoobridge_session_used_bytes",
        Gauge,
        "bytes",
        &[],
        "The size of the paths of all ephemeral znodes of the leader.",
        "at 80% of the capacity, follow [ZoobridgeSessionsFilling](../runbook.md#zoobridgesessionsfilling)",
    ),
    row_of(
        "zoobridge_session_capacity_bytes",
        Gauge,
        "bytes",
        &[],
        "The size of the paths that fit in the leader's sessions, including those that it can still open.",
        "see [Session capacity](limits.md#session-capacity)",
    ),
    row_of(
        "zoobridge_sessions_attached",
        Gauge,
        "sessions",
        &[],
        "ZooKeeper sessions that are connected.",
        "if it is below `zoobridge_sessions`, follow [ZoobridgeSessionsAway](../runbook.md#zoobridgesessionsaway)",
    ),
    row_of(
        "zoobridge_session_losses_total",
        Counter,
        "connections",
        &[],
        "Connections to ZooKeeper that were lost.",
        "if it grows often, check the network and the ZooKeeper server logs",
    ),
    row_of(
        "zoobridge_session_resumes_total",
        Counter,
        "sessions",
        &[],
        "Sessions that were resumed after a connection loss.",
        "no action: their znodes were not affected",
    ),
    row_of(
        "zoobridge_session_moves_total",
        Counter,
        "connections",
        &[],
        "Connections that were lost because another process attached to the session.",
        "if it grows without a failover, check whether two bridges have the same `cluster`",
    ),
    row_of(
        "zoobridge_session_expiries_total",
        Counter,
        "sessions",
        &[],
        "Sessions that expired and lost their ephemeral znodes.",
        "follow [ZoobridgeSessionExpired](../runbook.md#zoobridgesessionexpired)",
    ),
    row_of(
        "zoobridge_session_attach_failures_total",
        Counter,
        "attempts",
        &[],
        "Failed attempts to connect a session. Each is retried.",
        "see the log for the cause",
    ),
    row_of(
        "zoobridge_write_duration_seconds",
        Histogram,
        "seconds",
        &[],
        "Latency from planning one Service's change to ZooKeeper's last response.",
        "if it grows, ZooKeeper is slow: check the server's `updatelatency` and `fsynctime`",
    ),
    row_of(
        "zoobridge_plans_total",
        Counter,
        "plans",
        &[],
        "Plans computed, one per Service reconciliation.",
        "if it grows fast and `zoobridge_writes_total` does not, Services that are not published change often",
    ),
    row_of(
        "zoobridge_writes_total",
        Counter,
        "changes",
        &["outcome"],
        "Writes of one Service's change. `again` is replanned and retried; `fenced` was rejected because another \
         leader has taken over.",
        "if `again` grows, the log and `zoobridge diff` show what cannot be written",
    ),
    row_of(
        "zoobridge_multis_total",
        Counter,
        "transactions",
        &["result"],
        "Transactions sent to ZooKeeper.",
        "if `refused` or `culprit` grows, see the log for ZooKeeper's response",
    ),
    row_of(
        "zoobridge_ops_total",
        Counter,
        "operations",
        &["kind"],
        "Write operations on znodes.",
        "if `delete` spikes, run `zoobridge history NAMESPACE/NAME` for the cause",
    ),
    row_of(
        "zoobridge_held_deletions",
        Gauge,
        "endpoints or keys",
        &["kind"],
        "Deletions that the deletion guard holds, except for the endpoints of a single lost node.",
        "follow [ZoobridgeDeletionsHeld](../runbook.md#zoobridgedeletionsheld)",
    ),
    row_of(
        "zoobridge_revoked_services",
        Gauge,
        "Services",
        &[],
        "Services whose ready endpoints a rule change has unpublished without a confirmation. They count for an hour.",
        "follow [ZoobridgeServicesRevoked](../runbook.md#zoobridgeservicesrevoked)",
    ),
    row_of(
        "zoobridge_unserved_services",
        Gauge,
        "Services",
        &[],
        "Published and imported Services whose callers cannot find a running provider, for another cause than a refusal.",
        "follow [ZoobridgeNotServed](../runbook.md#zoobridgenotserved)",
    ),
    row_of(
        "zoobridge_service_not_served",
        Gauge,
        "Services",
        &["service_namespace", "service_name", "cause", "impact"],
        "1 for each Service that `zoobridge_unserved_services` counts. At most 200 are named, outages first; the series \
         without a name count the others.",
        "look up the `cause` in [ZoobridgeNotServed](../runbook.md#zoobridgenotserved)",
    ),
    row_of(
        "zoobridge_split_share_ratio",
        Gauge,
        "ratio",
        &["service_namespace", "service_name", "group"],
        "The part of all calls that the znodes give to each group of pods of a Service with `zoobridge.io/split`, after \
         their warm-up. Of several names, the lowest counts. Only the leader has it.",
        "no action; the [analysis of a release](../guides/rollouts.md) reads it",
    ),
    row_of(
        "zoobridge_unselected_pods",
        Gauge,
        "pods",
        &[],
        "Strict pods with a readiness gate whose containers are ready, and that no published Service selects.",
        "follow [ZoobridgePodsNotSelected](../runbook.md#zoobridgepodsnotselected)",
    ),
    row_of(
        "zoobridge_failing_writes",
        Gauge,
        "objects",
        &["object"],
        "Writes that fail persistently: znodes, counted once for each Service; readiness gates of pods; \
         the session Secret; the bridge's state in ZooKeeper; bindings; imported Services.",
        "an Event, `zoobridge doctor` and `zoobridge explain` show the server's response",
    ),
    row_of(
        "zoobridge_zookeeper_resets_total",
        Counter,
        "times",
        &[],
        "Times that ZooKeeper came back with older data, because it was wiped or restored from a backup.",
        "no action if that was intended: the bridge [republishes everything](../concepts/deletion-guard.md#wipes-and-restores)",
    ),
    row_of(
        "zoobridge_mass_deletions_total",
        Counter,
        "times",
        &[],
        "Times that more than 50 znodes and 20% of all lost their endpoints within 10 seconds.",
        "check whether part of the cluster has failed: `kubectl get nodes`",
    ),
    row_of(
        "zoobridge_refusals_total",
        Counter,
        "refusals",
        &["reason"],
        "Refusals to publish what a Service requests, counted when each first occurs.",
        "see the [fix for each reason](events.md#published-services)",
    ),
    row_of(
        "zoobridge_events_total",
        Counter,
        "Events",
        &["result"],
        "Events about Services. The log has the text of those that are `dropped`.",
        "if `failed` grows, the bridge may lack the [RBAC permission](permissions.md#the-bridge) to \
         create Events",
    ),
    row_of(
        "zoobridge_repairs_total",
        Counter,
        "znodes",
        &[],
        "Znodes of the bridge that another client had changed or deleted, and that the bridge repaired.",
        "the log names each znode; block that client with [ACLs](../guides/tls-sasl-acls.md)",
    ),
    row_of(
        "zoobridge_looks_total",
        Counter,
        "znodes",
        &["result"],
        "Znodes that were read back after a change that the bridge did not make.",
        "if `failed` grows, ZooKeeper is not responding",
    ),
    row_of(
        "zoobridge_audit_finds_total",
        Counter,
        "znodes",
        &["direction"],
        "Changes that the audit found and no watch had reported.",
        "it should stay 0; the log names the znode",
    ),
    row_of(
        "zoobridge_bindings_unequal",
        Gauge,
        "bindings",
        &[],
        "Bindings that remain out of sync between Kubernetes and ZooKeeper.",
        "each has an [Event](events.md#bindings) on its ConfigMap or Secret with the cause",
    ),
    row_of(
        "zoobridge_binding_writes_total",
        Counter,
        "keys",
        &["side"],
        "Keys of ConfigMaps and Secrets, and configuration znodes, that the bridge has written.",
        "if it grows without a configuration change, another writer reverts the bridge's writes; `zoobridge config \
         log` shows the keys",
    ),
    row_of(
        "zoobridge_binding_changes_replaced_total",
        Counter,
        "keys",
        &[],
        "Changes to a key that were overwritten by a change on the other side.",
        "each has an [Event](events.md#bindings) with the command that shows it",
    ),
    row_of(
        "zoobridge_open_directories",
        Gauge,
        "directories",
        &["open_to"],
        "The bridge's directories, by which other clients may delete their children, as of the last audit.",
        "if `anyone` is above 0, give the bridge an [identity](../guides/tls-sasl-acls.md)",
    ),
    row_of(
        "zoobridge_open_znodes",
        Gauge,
        "znodes",
        &["open_to"],
        "The bridge's znodes, by which other clients may modify them, as of the last audit.",
        "if `anyone` is above 0, give the bridge an [identity](../guides/tls-sasl-acls.md)",
    ),
    row_of(
        "zoobridge_certificate_expiry_timestamp_seconds",
        Gauge,
        "seconds since 1970",
        &["certificate"],
        "When the bridge's or a ZooKeeper server's certificate expires, or its CA if that is due first. Read every \
         5 minutes; 0 if there is none.",
        "follow [ZoobridgeCertificateExpiring](../runbook.md#zoobridgecertificateexpiring)",
    ),
    row_of(
        "zoobridge_certificate_lifetime_seconds",
        Gauge,
        "seconds",
        &["certificate"],
        "Length of that certificate's validity.",
        "no action",
    ),
    row_of(
        "zoobridge_restarts_total",
        Counter,
        "starts",
        &[],
        "Restarts of an ensemble's bridge after a failure.",
        "see the log for the cause ([failure isolation](../guides/multiple-ensembles.md#failure-isolation))",
    ),
    row_of(
        "zoobridge_watch_events_total",
        Counter,
        "changes",
        &["kind"],
        "Watch events received from the Kubernetes API.",
        "no action",
    ),
    row_of(
        "zoobridge_watch_lists_total",
        Counter,
        "lists",
        &["kind"],
        "Lists started against the Kubernetes API, including relists.",
        "if it grows often, the API server ends watches early: check its log",
    ),
    row_of(
        "zoobridge_watch_errors_total",
        Counter,
        "lists and watches",
        &["kind"],
        "Failed list and watch requests to the Kubernetes API.",
        "if it keeps growing, follow [ZoobridgeKubernetesAway](../runbook.md#zoobridgekubernetesaway)",
    ),
    row_of(
        "zoobridge_malformed_objects_total",
        Counter,
        "objects",
        &[],
        "Kubernetes objects that could not be decoded and were skipped.",
        "the log names each",
    ),
    row_of(
        "zoobridge_build_info",
        Gauge,
        "1",
        &["version", "revision"],
        "Always 1; the labels have the release and the commit that it was built from.",
        "if two versions persist, a rollout is stuck",
    ),
    row_of(
        "zoobridge_config_reloads_total",
        Counter,
        "changes",
        &["result"],
        "Reloads of zoobridge.yaml after a change.",
        "no action",
    ),
    row_of(
        "zoobridge_config_refused",
        Gauge,
        "1 or 0",
        &[],
        "1 while zoobridge.yaml is invalid and the last valid configuration remains in effect.",
        "follow [ZoobridgeConfigRefused](../runbook.md#zoobridgeconfigrefused)",
    ),
    row_of(
        "zoobridge_config_restart_needed",
        Gauge,
        "1 or 0",
        &[],
        "1 if a change to zoobridge.yaml takes effect only after a restart.",
        "`kubectl -n zoobridge rollout restart deployment/zoobridge`",
    ),
];
