//! What a member reports about itself.

use zk_wire::ids::Zxid;

use super::history::History;
use super::identity::EnsembleId;
use super::links::LinkId;
use super::tally::Tally;
use super::{Epochs, Learners, Quorum, Role, Sid};

impl Quorum {
    /// The id of the ensemble, once it is established.
    #[must_use]
    pub fn ensemble_id(&self) -> Option<EnsembleId> {
        self.member.record.ensemble.established()
    }

    /// Whether this member leads and may propose.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.is_serving())
    }

    pub(crate) fn is_looking(&self) -> bool {
        matches!(self.role, Role::Looking(_))
    }

    /// The leader, if this member serves clients.
    #[must_use]
    pub fn leader(&self) -> Option<Sid> {
        match &self.role {
            Role::Leading(leading) => leading.is_serving().then_some(self.member.me),
            Role::Learning(learning) => learning.is_serving().then_some(learning.leader()),
            Role::Looking(_) => None,
        }
    }

    /// The learner counts, if this member leads an ensemble.
    #[must_use]
    pub fn learners(&self) -> Option<Learners> {
        match &self.role {
            Role::Leading(leading) if leading.is_serving() => leading.learners(&self.member),
            _ => None,
        }
    }

    /// The observers, or else the followers, that are in sync with this member, if it leads.
    pub(crate) fn synced(&self, observes: bool) -> Vec<Sid> {
        match &self.role {
            Role::Leading(leading) => leading.synced(observes),
            _ => Vec::new(),
        }
    }

    /// The last transaction, if later ones may have been lost, and no leader has begun to end all sessions since.
    pub(crate) fn recovers_from(&self) -> Option<Zxid> {
        self.member.is_recovering().then(|| self.last())
    }

    /// The epochs on disk.
    #[must_use]
    pub fn epochs(&self) -> Epochs {
        self.member.epochs
    }

    /// The active and pending configurations.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.member.tally
    }

    /// The recent transactions.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.member.history
    }

    /// The last transaction that is proposed or received.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.member.history.last()
    }

    /// The last transaction that is on disk.
    pub(crate) fn durable(&self) -> Zxid {
        self.member.history.durable()
    }

    /// Transactions not delivered yet.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.member.history.outstanding()
    }

    /// The zxid of a leader's next proposal. A standalone server begins the next epoch by itself when the counter is
    /// exhausted; in an ensemble the term ends before that.
    #[must_use]
    pub fn next_zxid(&self) -> Zxid {
        let last = self.member.history.last();
        match &self.role {
            Role::Leading(leading) if leading.epoch() > last.epoch() => Zxid::new(leading.epoch(), 1),
            _ => last.next().unwrap_or_else(|| Zxid::new(last.epoch() + 1, 1)),
        }
    }

    /// The maximum size of a proposal, or of a request that the leader accepts, in bytes. zoobridge servers exchange
    /// their limits.
    #[must_use]
    pub fn longest(&self) -> usize {
        let others = match &self.role {
            Role::Leading(leading) => leading.longest(&self.member),
            Role::Learning(learning) => learning.longest(),
            Role::Looking(_) => usize::MAX,
        };
        others.min(self.member.timing.max_entry)
    }

    /// Whether the last comparison of digests has failed.
    pub(crate) fn differs(&self) -> bool {
        self.member.differs
    }

    /// Whether the requests of this learner's sessions may overtake each other. An Apache ZooKeeper follower before 3.6
    /// hangs unless all its requests commit in order (`CommitProcessor`).
    pub(crate) fn may_reorder_requests_of(&self, link: LinkId) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.is_zoobridge(link))
    }

    /// Whether this member stays out of the ensemble until an operator intervenes: it has refused to drop committed
    /// transactions, or its data belong to another ensemble.
    #[must_use]
    pub fn is_out(&self) -> bool {
        self.member.stays_out()
            || matches!(self.role, Role::Looking(_)) && self.vote_filter.is_foreign_here(&self.member)
    }

    pub(crate) fn why_leaderless(&self) -> Option<String> {
        self.election.explanation(&self.member.tally)
    }
}
