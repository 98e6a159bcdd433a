//! Whether a new leader may lack committed transactions ([`crate::quorum::census`]).

use zk_wire::ids::Zxid;

use super::{Leading, Left, LocalMember};
use crate::quorum::Sid;

impl Leading {
    /// Whether a transaction may have been committed only by voters that have lost their data since.
    pub(super) fn may_lack_writes(&self, member: &LocalMember) -> bool {
        let has_had_an_ensemble = !member.is_founder && member.history.last() > Zxid::ZERO;
        has_had_an_ensemble
            && member.tally.is_quorum_of_any_list(|sid| sid != member.me && !self.has_data(member, sid))
            && !failpoints::is_active("sessions-outlive-a-lost-majority")
    }

    /// Repeats the election once, before all sessions end because of a voter of which nothing is known. That voter may
    /// have stopped just after it voted. In the next election, a member without data waits for it.
    pub(super) fn confirm_loss(&self, member: &mut LocalMember) -> Result<(), Left> {
        let is_certain = member.is_recovering()
            || member.tally.is_quorum_of_any_list(|sid| self.census.get(&sid) == Some(&false));
        if is_certain || member.has_suspected_loss || !self.may_lack_writes(member) {
            return Ok(());
        }
        member.has_suspected_loss = true;
        Err("the votes do not show whether a majority has lost its data")
    }

    /// A voter of which nothing is known counts as empty.
    fn has_data(&self, member: &LocalMember, voter: Sid) -> bool {
        self.census.get(&voter).copied().unwrap_or_else(|| self.has_accepted_an_epoch(member, voter))
    }

    /// The only evidence for a voter whose vote shows nothing, or for any after a reconfiguration, which needs no
    /// election. It is weak: an empty member accepts an epoch before it copies the data. So it does not count for a
    /// zoobridge server once a voter is known to be empty, since an empty zoobridge server passes on who has data.
    fn has_accepted_an_epoch(&self, member: &LocalMember, voter: Sid) -> bool {
        let is_any_empty = self.census.iter().any(|(sid, has_data)| !has_data && member.tally.is_voter(*sid));
        self.learners.values().any(|learner| {
            learner.sid == Some(voter) && learner.accepted > 0 && !(learner.exchanges_ids && is_any_empty)
        })
    }
}
