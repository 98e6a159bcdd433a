//! What must always be true of an ensemble. The names of the checks are those of `ZkV3_7_0.tla`, the public specification
//! of ZooKeeper in TLA+. Each costs the same however long a run is.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use zab::quorum::entry::Entry;
use zab::quorum::members::Members;
use zab::tree::Tree;
use zk_wire::codes::ErrorCode;
use zk_wire::digest::Digest;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::txn::Txn;

/// Something that must never happen.
pub type Violation = String;

/// A transaction that a leader has proposed, committed or not.
struct Proposal {
    entry: Arc<Entry>,
    /// The one in front of it in the leader's log.
    after: Zxid,
}

/// All proposals, the one sequence of committed transactions, and the tree that has applied them.
pub struct Oracle {
    proposals: HashMap<Zxid, Proposal>,
    sequence: Vec<(Zxid, Digest)>,
    tree: Tree,
    /// The data of each znode after each of its changes; `None` if it was deleted.
    changes: HashMap<Arc<str>, Vec<(Zxid, Option<Bytes>)>>,
    /// The member that has led in each epoch.
    leaders: BTreeMap<u32, usize>,
    /// The last transaction that each epoch has taken over from earlier ones, if its leader has served.
    beginnings: BTreeMap<u32, Zxid>,
    /// The last request of each session that became a transaction.
    requests: HashMap<SessionId, i32>,
    /// The transaction of each request.
    written: HashMap<(SessionId, i32), Zxid>,
    /// The highest zxid that a client has been answered.
    pub answered: Zxid,
    /// The members of the ensemble, the last ones at the end. Their versions are zxids.
    configurations: Vec<Members>,
}

impl Oracle {
    pub fn new(members: Members) -> Self {
        Oracle {
            proposals: HashMap::new(),
            sequence: Vec::new(),
            tree: Tree::new(),
            changes: HashMap::new(),
            leaders: BTreeMap::new(),
            beginnings: BTreeMap::new(),
            requests: HashMap::new(),
            written: HashMap::new(),
            answered: Zxid::ZERO,
            configurations: vec![members],
        }
    }

    /// The configurations of which a transaction needed a quorum: a change of members needed one of both.
    pub fn configurations(&self, zxid: Zxid) -> impl Iterator<Item = &Members> {
        let known = self.configurations.partition_point(|members| members.version <= zxid.0);
        let is_change = self.configurations[known - 1].version == zxid.0 && known > 1;
        self.configurations[known - 1 - usize::from(is_change)..known].iter()
    }

    /// How often the members have changed.
    pub fn changes_of_members(&self) -> u64 {
        self.configurations.len() as u64 - 1
    }

    /// The last committed transaction.
    pub fn last(&self) -> Zxid {
        self.sequence.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// The number of committed transactions.
    pub fn len(&self) -> usize {
        self.sequence.len()
    }

    /// An epoch has one leader.
    pub fn leadership(&mut self, epoch: u32, member: usize) -> Result<(), Violation> {
        let first = *self.leaders.entry(epoch).or_insert(member);
        if first == member {
            return Ok(());
        }
        Err(format!("Leadership: members {first} and {member} have led in epoch {epoch}"))
    }

    /// A member appends a transaction behind `after`. The first who does is its leader; for all others it must be the
    /// same transaction at the same place.
    pub fn integrity(&mut self, member: usize, after: Zxid, entry: &Arc<Entry>) -> Result<(), Violation> {
        let zxid = entry.zxid();
        let Some(known) = self.proposals.get(&zxid) else {
            self.leadership(zxid.epoch(), member)?;
            Self::local_primary_order(after, zxid)?;
            Self::global_primary_order(after, zxid)?;
            self.proposals.insert(zxid, Proposal { entry: Arc::clone(entry), after });
            return Ok(());
        };
        if known.after != after || (!Arc::ptr_eq(&known.entry, entry) && known.entry != *entry) {
            let expected = known.after;
            return Err(format!(
                "Integrity: member {member} has logged {zxid} behind {after}, its leader behind {expected}"
            ));
        }
        Ok(())
    }

    /// The transactions of one leader follow each other without a gap.
    fn local_primary_order(after: Zxid, zxid: Zxid) -> Result<(), Violation> {
        if after.epoch() != zxid.epoch() || after.next() == Some(zxid) {
            return Ok(());
        }
        Err(format!("LocalPrimaryOrder: {zxid} is proposed behind {after}"))
    }

    /// Those of a later leader come later, and begin with 1.
    fn global_primary_order(after: Zxid, zxid: Zxid) -> Result<(), Violation> {
        if after.epoch() == zxid.epoch() || (after.epoch() < zxid.epoch() && zxid.counter() == 1) {
            return Ok(());
        }
        Err(format!("GlobalPrimaryOrder: {zxid} is proposed behind {after}"))
    }

    /// Does a log that ends at `end` have this transaction?
    pub fn has(&self, end: Zxid, zxid: Zxid) -> bool {
        if zxid == Zxid::ZERO {
            return true;
        }
        let mut at = end;
        while at > zxid {
            let Some(proposal) = self.proposals.get(&at) else { return false };
            at = proposal.after;
        }
        at == zxid
    }

    /// A new leader's log has all that earlier epochs have committed. A later epoch may have begun already, if the
    /// acknowledgements were late. Then this leader can commit nothing: [`Oracle::prefix_consistency`] checks that.
    pub fn primary_integrity(&self, member: usize, epoch: u32, end: Zxid) -> Result<(), Violation> {
        match self.sequence.iter().rfind(|(zxid, _)| zxid.epoch() <= epoch) {
            Some(&(last, _)) if !self.has(end, last) => {
                Err(format!("PrimaryIntegrity: member {member} leads with a log up to {end}, without {last}"))
            }
            _ => Ok(()),
        }
    }

    /// The leader of an epoch begins to serve, with all transactions up to `end`.
    pub fn establish(&mut self, epoch: u32, end: Zxid) {
        self.beginnings.insert(epoch, end);
    }

    /// A member that starts in an epoch has the transactions that this epoch began with. Elections compare epochs first,
    /// so otherwise it could win against members that have more.
    pub fn recovery(&self, member: usize, epoch: u32, end: Zxid) -> Result<(), Violation> {
        match self.beginnings.get(&epoch) {
            Some(&beginning) if !self.has(end, beginning) => Err(format!(
                "Recovery: member {member} starts in epoch {epoch} with a log up to {end}, without {beginning}"
            )),
            _ => Ok(()),
        }
    }

    /// A serving member has applied everything up to `end`. What is new extends the sequence. Returns how much that is.
    pub fn total_order(&mut self, member: usize, end: Zxid) -> Result<usize, Violation> {
        let mut new = Vec::new();
        let mut at = end;
        while at > self.last() {
            let Some(proposal) = self.proposals.get(&at) else {
                return Err(format!(
                    "Integrity: member {member} has applied {at}, which nobody has proposed"
                ));
            };
            new.push(Arc::clone(&proposal.entry));
            at = proposal.after;
        }
        if !new.is_empty() && at != self.last() {
            let last = self.last();
            return Err(format!(
                "TotalOrder: member {member} has applied {end} behind {at}, not behind {last}"
            ));
        }
        for entry in new.iter().rev() {
            self.apply(entry)?;
        }
        Ok(new.len())
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Violation> {
        let (header, zxid) = (&entry.header, entry.zxid());
        let owned = self.tree.ephemerals(header.session).count();
        let applied = self.tree.apply(entry);
        for event in applied.events {
            let data = self.tree.get(&event.path).and_then(|node| node.copied_data());
            self.changes.entry(event.path).or_default().push((zxid, data));
        }
        if let (Txn::Reconfig(_), Some(members)) = (&entry.txn, self.tree.members()) {
            let members = members.parse().map_err(|error| format!("{zxid} has no members: {error}"))?;
            self.configurations.push(members);
        }
        self.sequence.push((zxid, self.tree.digest()));
        self.ephemerals(entry, owned)?;
        match entry.txn {
            // It came late from a member that the client has left, and is refused.
            Txn::Error(ErrorCode::SessionMoved) => return Ok(()),
            // A session may be ended from anywhere, as at Apache's server.
            Txn::Error(ErrorCode::SessionExpired) | Txn::CloseSession(_) => {}
            _ => self.client_order(header.session, header.cxid, zxid)?,
        }
        self.written.insert((header.session, header.cxid), zxid);
        Ok(())
    }

    /// An ephemeral znode is there exactly as long as its session.
    fn ephemerals(&self, entry: &Entry, before: usize) -> Result<(), Violation> {
        let (session, zxid) = (entry.header.session, entry.zxid());
        let owned = self.tree.ephemerals(session).count();
        if owned > 0 && !self.tree.sessions().contains_key(&session) {
            return Err(format!("Ephemerals: after {zxid} the session {session} is over and has {owned}"));
        }
        match &entry.txn {
            Txn::CloseSession(Some(paths)) if paths.len() != before => {
                Err(format!("Ephemerals: {session} has {before}, and {zxid} deletes {}", paths.len()))
            }
            _ => Ok(()),
        }
    }

    /// The requests of a session are carried out in the order in which its client has sent them.
    fn client_order(&mut self, session: SessionId, cxid: i32, zxid: Zxid) -> Result<(), Violation> {
        // The server itself asks with 0.
        if cxid == 0 {
            return Ok(());
        }
        match self.requests.insert(session, cxid) {
            Some(before) if before >= cxid => Err(format!(
                "ClientOrder: {zxid} is request {cxid} of {session}, which comes behind its request {before}"
            )),
            _ => Ok(()),
        }
    }

    /// The tree of a serving member is that of the sequence.
    pub fn prefix_consistency(&self, member: usize, tree: &Tree) -> Result<(), Violation> {
        let zxid = tree.last_zxid();
        if zxid == Zxid::ZERO {
            return Ok(());
        }
        let Some(digest) = self.digest(zxid) else {
            return Err(format!("Agreement: member {member} has applied {zxid}, which is not committed"));
        };
        if digest != tree.digest() {
            return Err(format!("PrefixConsistency: the tree of member {member} differs at {zxid}"));
        }
        Ok(())
    }

    fn digest(&self, zxid: Zxid) -> Option<Digest> {
        let at = self.sequence.binary_search_by_key(&zxid, |(zxid, _)| *zxid).ok()?;
        Some(self.sequence[at].1)
    }

    /// The committed transaction that a request of a session became.
    pub fn written(&self, session: SessionId, cxid: i32) -> Option<Zxid> {
        self.written.get(&(session, cxid)).copied()
    }

    /// The data of a znode after this transaction; `None` if there was no such znode.
    pub fn value(&self, path: &str, at: Zxid) -> Option<Bytes> {
        self.last_change(path, at)?.1.clone()
    }

    /// The last change of a znode up to this transaction.
    pub fn last_change(&self, path: &str, at: Zxid) -> Option<&(Zxid, Option<Bytes>)> {
        let changes = self.changes.get(path)?;
        // Nearly always it is one of the last.
        changes.iter().rev().find(|(zxid, _)| *zxid <= at)
    }
}
