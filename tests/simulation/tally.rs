//! Counts the checks that applied in a run, and the violations that a known limit excused.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};

use serde::{Deserialize, Serialize};

/// Defines an enum with the list of its variants, each with a text.
macro_rules! listed {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident: $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub(super) enum $name { $($(#[$variant_doc])* $variant,)* }

        impl $name {
            pub(super) const ALL: &[($name, &str)] = &[$(($name::$variant, $text),)*];
        }
    };
}

listed! {
    /// A check, with the event to which it applies.
    Check {
        Fence: "a replica writes a znode that needs the fence",
        Resume: "a replica resumes a session with published znodes",
        Renewal: "the keeper renews a session",
        Expiry: "a session with published znodes expires",
        Publication: "a pod is published",
        Removal: "a pod is removed",
        OrderDuringFaults: "a pod with a new successor is removed before the bridge has recovered",
        Handover: "a pod that has terminated during a handover is removed",
        LastProvider: "a pod of a name with one or two providers is removed",
        PodDeadline: "the change of a pod is due",
        SilentKubelets: "the endpoints of silent kubelets must be held",
        Revocation: "a Service has lost its grant",
        Restore: "endpoints are due after a restore of ZooKeeper",
        Gate: "a readiness gate opens",
        SlowKubelet: "a pod with an open gate is not ready during a fault",
        StagedSuccessor: "a staged pod is removed whose successor has no gate",
        Registration: "the registrations of a pod are due",
        ClosedGate: "a release without a grant or a Service must have stopped",
        LostSession: "a strict pod without a session must be withdrawn",
        LostSessions: "strict pods that have all lost their sessions must be held",
        NotServed: "callers have missed a running provider for longer than the grace period",
        Share: "the weights must give each Service its share",
        ShareCeiling: "a state of the registry must give a Service no more than its old or new share",
        GroupShare: "the weights must give each revision of a release its share",
        GroupCeiling: "a state of the registry must give a revision no more than a recent table",
        MemberRemoval: "a member is removed",
        Succession: "the holder of the Lease changes",
        ImportRemoval: "an imported endpoint is removed",
        ImportDeadline: "the change of a registry is due",
        Loop: "a cluster publishes in an imported directory",
        Overwrite: "a binding overwrites a value",
        OverwriteAfterAccident: "a binding with one direction does so after an accident",
        BindingDeadline: "the edit of a binding is due",
        WholeVersion: "a labelled binding writes",
        SingleWriter: "a labelled binding writes the key that all may ask for",
    }
}

listed! {
    /// A limit of the product, with the section of the manual or specification that states it. Nothing else excuses a violation.
    KnownLimit {
        /// A deadline is missed by the time of the requests that the change needs.
        SlowApiServer: "crates/bridge/io/spec/api-server.md#api-priority-and-fairness",
        /// A session expires within one timeout of a takeover, whose leader failed before it resumed that session.
        SecondFailover: "docs/concepts/high-availability.md#limits",
        /// A session that a restore has brought back expires, before any replica has used it.
        RestoredSession: "crates/bridge/model/spec/deletion-guard.md#wipes-and-restores",
        /// A pod or member that has changed since the backup of etcd is removed, until the replica has caught up.
        RestoredEtcd: "crates/bridge/model/spec/deletion-guard.md#wipes-and-restores",
        /// A hold during which the clock stepped forward ends early, until the replica has caught up with the repair.
        ClockAhead: "crates/bridge/model/spec/deletion-guard.md#holds",
        /// A pod waits for providers that are warm already, because the replica's clock is behind theirs.
        ClockBehind: "crates/bridge/publish/spec/traffic.md#warm-up",
        /// A pod warms up ahead of cold providers, until a start that a wrong clock has put into the future.
        FutureStart: "crates/bridge/publish/spec/traffic.md#warm-up",
        /// A name is empty for a moment, because another client has deleted the leaf that was to stay.
        DeletedLeaf: "crates/bridge/publish/spec/traffic.md#order-of-writes",
        /// A member whose heartbeats a lagging watch has hidden is removed, within its `keepFor`.
        LaggingWatch: "crates/bridge/publish/spec/publishing.md#groups",
        /// An instance whose znode ZooKeeper has lost leaves its Service, until the bridge has recovered.
        LostRegistration: "crates/bridge/import/spec/imports.md#deletion-guard",
        /// A process that has never seen the data from before a wipe does not hold such instances.
        UnseenWipe: "crates/bridge/import/spec/imports.md#deletion-guard",
        /// With both directions, a value is overwritten if ZooKeeper is restored after the ConfigMap was reverted.
        RevertedTwice: "crates/bridge/bindings/spec/bindings.md#restores-and-re-created-objects",
        /// A key that a re-created ConfigMap lacked when it was edited is a conflict, until users resolve it.
        UnconfirmedWrite: "crates/bridge/bindings/spec/bindings.md#restores-and-re-created-objects",
        /// An accident deletes too few keys for the deletion guard, and each deletion is copied once.
        FewKeys: "crates/bridge/bindings/spec/bindings.md#deletion-guard",
    }
}

/// The counts of one run.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally {
    /// Its faults, takeovers and writes, and their hash.
    pub(super) summary: String,
    pub(super) checks: BTreeMap<Check, usize>,
    pub(super) excuses: BTreeMap<KnownLimit, usize>,
}

/// The checks that applied in none of these runs.
pub(super) fn unapplied(runs: &[Tally]) -> Vec<Check> {
    let all = Check::ALL.iter().map(|(check, _)| *check);
    all.filter(|check| runs.iter().all(|run| !run.checks.contains_key(check))).collect()
}

/// Tables with the share of the runs in which each check applied, and each limit excused something.
pub(super) fn report(runs: &[Tally]) -> String {
    table("CHECK", Check::ALL, runs, |run| &run.checks)
        + &table("KNOWN LIMIT", KnownLimit::ALL, runs, |run| &run.excuses)
}

fn table<K: Ord + Debug>(
    title: &str,
    rows: &[(K, &str)],
    runs: &[Tally],
    counts: fn(&Tally) -> &BTreeMap<K, usize>,
) -> String {
    let mut text = format!("\n{title:<24}{:>10}{:>10}\n", format!("{} RUNS", runs.len()), "TIMES");
    for (key, note) in rows {
        let counted: Vec<_> = runs.iter().filter_map(|run| counts(run).get(key).copied()).collect();
        let percent = 100.0 * counted.len() as f64 / runs.len() as f64;
        let times: usize = counted.iter().sum();
        writeln!(text, "{:<24}{percent:>9.1}%{times:>10}  {note}", format!("{key:?}")).unwrap();
    }
    text
}

#[test]
fn each_known_limit_names_a_section_of_the_manual() {
    for (limit, link) in KnownLimit::ALL {
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        let text = std::fs::read_to_string(format!("{}/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        assert!(text.to_lowercase().replace(' ', "-").contains(&format!("#-{anchor}")), "{limit:?}: {link}");
    }
}
