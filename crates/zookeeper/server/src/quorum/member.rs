//! The state of a member that all roles share.

use std::sync::Arc;
use std::time::Duration;

use zk_wire::ids::Zxid;

use super::adoption::{self, Adoption, Offer};
use super::command::{Command, DiskRequest};
use super::divergence::Repair;
use super::entry::Entry;
use super::history::History;
use super::identity::{self, EnsembleId, Identity, Origin, Restored};
use super::members::{MemberKind, Members, Sid};
use super::progress::Progress;
use super::record::{Record, is_continued_elsewhere};
use super::tally::Tally;
use super::voters::Voters;
use super::{Epochs, Left, MAX_BACKLOG, RESET, Timing};

/// The backoff after the second consecutive failed synchronization. It doubles up to `initLimit`.
const FIRST_BACKOFF: Duration = Duration::from_millis(250);

/// The state that all roles share.
#[derive(Debug)]
pub(super) struct LocalMember {
    pub(super) me: Sid,
    pub(super) tally: Tally,
    pub(super) timing: Timing,
    pub(super) epochs: Epochs,
    /// The lowest epoch that it proposes as a leader.
    pub(super) min_epoch: u32,
    /// The time in milliseconds since 1970.
    pub(super) wall_ms: i64,
    /// Whether no ensemble has served its data, which are from a standalone server or a backup.
    pub(super) is_founder: bool,
    /// Whether it has repeated an election to learn who has data, and has begun no epoch since.
    pub(super) has_suspected_loss: bool,
    pub(super) history: History,
    /// Whether only a snapshot can help, because `TRUNC` failed.
    pub(super) needs_snapshot: bool,
    /// Whether a membership change has not been applied to the connections yet.
    pub(super) has_new_members: bool,
    /// The leader designated by the last reconfiguration. It is followed without an election.
    pub(super) successor: Option<Sid>,
    /// Whether the last comparison of the tree with a transaction's digest has failed.
    pub(super) differs: bool,
    pub(super) repair: Repair,
    /// The leader with which the last synchronizations have failed, and how many in a row.
    pub(super) failures: Option<(Sid, u32)>,
    /// The leader and the epoch with which this process has last synchronized its data.
    pub(super) source: Option<(Sid, u32)>,
    /// The record of the data directory, as it should be.
    pub(super) record: Record,
    /// The record as it was last sent to the disk.
    pub(super) saved: Option<Record>,
    /// The id in the record that is durable.
    pub(super) stored_identity: Identity,
    /// The version of the voters in the record that is durable.
    pub(super) stored_voters: i64,
    /// Where its data are from, if they were restored or forked.
    pub(super) origin: Option<Origin>,
    /// The end of the backup, if a restore has ended its sessions, and the data had not been served at startup.
    pub(super) sessions_ended_after: Option<Zxid>,
    /// Whether `zoo.cfg` has changed addresses of the dynamic configuration, which must be stored.
    is_readdressed: bool,
    /// The id that this member proposes if it leads an ensemble without one, and the nonce of its terms.
    pub(super) unused_id: EnsembleId,
}

impl LocalMember {
    /// A member whose directory has no record.
    pub(super) fn new(me: Sid, tally: Tally, timing: Timing, epochs: Epochs, history: History) -> Self {
        let record = Record::new(me, tally.is_fixed(), Members::clone(tally.active()));
        LocalMember {
            me,
            tally,
            timing,
            epochs,
            min_epoch: 0,
            wall_ms: 0,
            is_founder: false,
            has_suspected_loss: false,
            history,
            needs_snapshot: false,
            has_new_members: false,
            successor: None,
            differs: false,
            repair: Repair::NotOrdered,
            failures: None,
            source: None,
            record,
            saved: None,
            stored_identity: Identity::Unknown,
            stored_voters: 0,
            origin: None,
            sessions_ended_after: None,
            is_readdressed: false,
            unused_id: EnsembleId(me.0.cast_unsigned()),
        }
    }

    /// Takes over the record of its directory. `configured` are the members in `zoo.cfg`.
    pub(super) fn load(&mut self, stored: Option<Record>, configured: Members, unused_id: EnsembleId) {
        self.record.configured = configured;
        self.unused_id = unused_id;
        self.saved.clone_from(&stored);
        let Some(stored) = stored else { return };
        let last = self.history.last();
        self.record.epoch = stored.epoch;
        self.record.recovery_epoch = stored.recovery_epoch;
        self.record.replaces = stored.replaces;
        // Otherwise a server that does not read the record has replaced the data.
        if stored.committed <= last {
            self.record.committed = stored.committed;
            self.record.terms = stored.terms;
        }
        // Such a server has continued in a later epoch. The members may have changed, and have created another id.
        if is_continued_elsewhere(stored.epoch, last) {
            let proposed = stored.ensemble.id().map(|id| Identity::Proposed(stored.epoch, id));
            self.record.ensemble = proposed.unwrap_or_default();
            return;
        }
        self.record.ensemble = stored.ensemble;
        self.record.is_diverged = stored.is_diverged;
        self.record.rescued = stored.rescued;
        self.record.has_mismatch = stored.has_mismatch;
        self.record.is_fuzzy = stored.is_fuzzy;
        self.stored_identity = stored.ensemble;
        if !self.tally.is_fixed() {
            self.is_readdressed = self.tally.readdress(&stored.configured, &self.record.configured);
            self.record.voters = stored.voters;
        } else if let Some(voters) = stored.voters {
            self.tally.set_static_voters(voters);
        } else if stored.is_static {
            self.tally.set_static_voters(Voters::inherited(stored.configured));
        }
    }

    /// Acts on what has changed in `zoo.cfg` since the last start.
    pub(super) fn start(&mut self, commands: &mut Vec<Command>) {
        self.has_new_members = true;
        if self.is_newly_rescued() {
            self.tally.set_contacts(self.record.configured.clone());
        }
        if self.is_readdressed {
            tracing::info!(members = %self.tally.active(), "using the addresses that have changed in zoo.cfg");
            commands.push(Command::Disk(DiskRequest::SaveMembers(Arc::clone(self.tally.active()))));
            self.save(commands);
        }
        self.report_voters();
    }

    /// Replaces the voters of a static ensemble, in memory. Returns whether the quorums have changed.
    pub(super) fn set_voters(&mut self, mut voters: Voters) -> bool {
        let earlier = self.tally.static_voters().filter(|earlier| !earlier.is_provisional());
        let is_first = earlier.is_none();
        if let Some(earlier) = earlier {
            voters.inherit_hosts(earlier);
        }
        let is_joint = voters.lists().len() > 1;
        let has_changed = self.tally.set_static_voters(voters);
        if has_changed {
            self.has_new_members = true;
            let what = if is_joint {
                "the voters are changing"
            } else if is_first {
                "adopting the voters of the ensemble"
            } else {
                "the voters have changed"
            };
            tracing::info!(voters = ?self.tally.voters(), "{what}");
            self.report_voters();
        }
        has_changed
    }

    fn report_voters(&self) {
        let is_pending = |voters: &Voters| !voters.includes(self.tally.active());
        if self.tally.static_voters().is_some_and(is_pending) {
            tracing::warn!(
                in_force = ?self.tally.voters(), configured = ?self.tally.active().voters().collect::<Vec<_>>(),
                "the voters of zoo.cfg are not in force: they take effect when a majority of both lists runs \
                 with them"
            );
        }
    }

    /// Takes over what [`adoption::decide`] accepts of an offer. Returns whether the quorums have changed, or `None` if
    /// it accepts nothing. The caller saves the record.
    pub(super) fn adopt_voters(&mut self, offer: Offer<'_>, commands: &mut Vec<Command>) -> Option<bool> {
        Some(match adoption::decide(self, offer)? {
            Adoption::Voters(voters) => self.set_voters(voters),
            Adoption::Configuration(members) => {
                let has_changed = !members.has_the_quorums_of(self.tally.active());
                self.activate(members, commands);
                has_changed
            }
            Adoption::Stored(voters) => {
                self.record.voters = Some(voters);
                false
            }
        })
    }

    /// The voters from before `reconfigEnabled` was turned on, until this member has a configuration that is as recent.
    pub(super) fn former_static_voters(&self) -> Option<&Voters> {
        let voters = self.record.voters.as_ref()?;
        (voters.is_from_a_leader() && voters.version() > self.tally.active().version).then_some(voters)
    }

    /// Whether it was rescued, has not served since, and has other voters in `zoo.cfg`.
    pub(super) fn is_newly_rescued(&self) -> bool {
        !self.record.replaces.is_empty()
            && self.record.epoch == 0
            && self.record.ensemble.established().is_some()
            && self.record.configured.voters().any(|sid| sid != self.me)
    }

    /// How its data were restored or forked, until they belong to an ensemble.
    pub(super) fn restored(&self) -> Option<Restored> {
        let is_new = self.origin.is_some() && self.record.ensemble.established().is_none();
        is_new.then_some(Restored { sessions_ended_after: self.sessions_ended_after })
    }

    /// The id that it proposes for an ensemble without one.
    pub(super) fn new_ensemble_id(&self) -> EnsembleId {
        self.origin.map_or(self.unused_id, |origin| origin.id(self.unused_id))
    }

    /// Stores the voters and the epoch, before any data of that epoch.
    pub(super) fn begin_epoch(&mut self, epoch: u32, commands: &mut Vec<Command>) {
        self.record.epoch = self.record.epoch.max(epoch);
        self.has_suspected_loss = false;
        self.has_new_members |= self.tally.set_contacts(Members::default());
        self.save(commands);
    }

    /// Whether it has never synchronized and has no transactions.
    pub(super) fn is_empty(&self) -> bool {
        (self.epochs.current, self.history.last()) == (0, Zxid::ZERO)
    }

    /// Whether writes may have been lost, and its log does not have the first transaction after that.
    pub(super) fn is_recovering(&self) -> bool {
        self.history.last().epoch() < self.record.recovery_epoch
    }

    /// Whether this identity belongs to another ensemble.
    pub(super) fn is_foreign_to(&self, other: Identity) -> bool {
        self.record.ensemble.conflicts_with(other) && !identity::is_ignored()
    }

    /// Stores the id of the ensemble.
    pub(super) fn adopt(&mut self, identity: Identity, commands: &mut Vec<Command>) {
        let is_newly_restored = self.origin.is_some() && self.record.ensemble == Identity::Unknown;
        if is_newly_restored && identity.established().is_some() {
            tracing::warn!(
                "this restored or forked member has joined a running ensemble that began with the same data, and now \
                 has that ensemble's later writes"
            );
        }
        if std::mem::replace(&mut self.record.ensemble, identity) == identity {
            return;
        }
        if let Some(id) = identity.established() {
            tracing::info!(%id, "the id of the ensemble is established");
        }
        self.save(commands);
    }

    /// Saves the committed zxid: a serving member has applied only committed transactions. An Apache ZooKeeper snapshot
    /// may end at the start of an epoch, which is not a transaction.
    pub(super) fn save_committed(&mut self, commands: &mut Vec<Command>) {
        if self.history.delivered().counter() > 0 {
            self.record.committed = self.history.delivered();
        }
        self.save(commands);
    }

    /// Writes the record, if it has changed.
    pub(super) fn save(&mut self, commands: &mut Vec<Command>) {
        self.tally.update_static_addresses();
        let voters = self.tally.static_voters().or(self.former_static_voters());
        self.record.voters = voters.filter(|voters| !voters.is_provisional()).cloned();
        if self.saved.as_ref() != Some(&self.record) {
            self.saved = Some(self.record.clone());
            commands.push(Command::Disk(DiskRequest::Record(Box::new(self.record.clone()))));
        }
    }

    /// Stores whether its tree differs from another member's. If a snapshot replaces such a tree, its archive is kept.
    pub(super) fn save_mismatch(&mut self, has_mismatch: bool, commands: &mut Vec<Command>) {
        if std::mem::replace(&mut self.record.has_mismatch, has_mismatch) != has_mismatch {
            self.save(commands);
        }
    }

    /// Whether it neither serves nor votes until an operator intervenes.
    pub(super) fn stays_out(&self) -> bool {
        self.record.is_diverged
    }

    /// Logs why it stays out, and what to do.
    pub(super) fn raise_alarm(&self) {
        if let Some(rescued) = self.record.rescued {
            return tracing::error!(
                %rescued,
                "this server stays out, and keeps its data: another member was rescued, and replaces this ensemble. \
                 To join it, {RESET}"
            );
        }
        tracing::error!(
            committed = %self.record.committed,
            "this server stays out of the ensemble: a leader asked it to truncate committed transactions. If the \
             leader's data are right, {RESET}. If these data are right, stop all members, run `zoobridge \
             server tool rescue` here, and follow its steps"
        );
    }

    /// A member whose log does not keep up must not serve.
    pub(super) fn check_log(&self, now: Duration, progress: &mut Progress<Zxid>) -> Result<(), Left> {
        let durable = self.history.durable();
        let last = self.history.last();
        let waiting_bytes = self.history.unlogged_bytes();
        let is_late =
            progress.is_late(now, durable, last, self.timing.sync_limit) || waiting_bytes > MAX_BACKLOG;
        if !is_late || failpoints::is_active("hung-disk-serves") {
            return Ok(());
        }
        tracing::error!(
            %durable, %last, waiting_bytes,
            "the transaction log does not keep up (syncLimit): this member neither serves nor votes until it has; check the disk"
        );
        Err("the transaction log does not keep up")
    }

    /// Records a failed synchronization with this leader.
    pub(super) fn failed(&mut self, leader: Sid, why: Left) {
        let before = self.failures.filter(|(of, _)| *of == leader).map_or(0, |(_, count)| count);
        let attempts = before.saturating_add(1);
        self.failures = Some((leader, attempts));
        tracing::warn!(%leader, why, attempts, backoff = ?self.backoff(leader), "cannot synchronize with the leader");
    }

    /// The backoff before connecting to this leader. Each attempt may cost the leader a snapshot.
    pub(super) fn backoff(&self, leader: Sid) -> Duration {
        match self.failures {
            Some((of, count @ 2..)) if of == leader => {
                FIRST_BACKOFF.saturating_mul(2u32.saturating_pow(count - 2)).min(self.timing.init_limit)
            }
            _ => Duration::ZERO,
        }
    }

    /// Processes a newly logged transaction. After a reconfiguration, both configurations apply until it is committed.
    pub(super) fn record_logged(&mut self, entry: &Entry) {
        if let Some(members) = entry.members() {
            self.tally.propose(members);
            self.has_new_members = true;
        }
    }

    /// Activates a configuration.
    pub(super) fn activate(&mut self, members: Members, commands: &mut Vec<Command>) {
        if self.tally.activate(members) {
            let members = self.tally.active();
            tracing::info!(me = %self.me, %members, "the ensemble membership has changed");
            commands.push(Command::Disk(DiskRequest::SaveMembers(Arc::clone(members))));
            self.has_new_members = true;
        }
    }

    /// Whether its `server.N` line makes it an observer. A server without a line is a non-voting follower. In a
    /// static ensemble a voter votes until the ensemble has changed its voters.
    pub(super) fn observes(&self) -> bool {
        self.tally.active().get(self.me).is_some_and(|member| member.kind == MemberKind::Observer)
            && !self.tally.is_active_voter(self.me)
    }

    /// The last zxid in the log on disk. A member reports this, not the last zxid of its tree.
    pub(super) fn logged(&self) -> Zxid {
        if failpoints::is_active("zookeeper-2845") {
            return self.history.delivered();
        }
        self.history.last()
    }
}
