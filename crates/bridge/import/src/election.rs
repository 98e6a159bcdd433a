//! Elections: directories in which processes elect a leader. Each participant has an ephemeral whose name ends in a
//! sequence number, and the first one leads.
//!
//! The participants decide by the rules of their library, so these apply here too:
//!
//! | library | a participant's name | order |
//! |---|---|---|
//! | Curator's `LeaderLatch` | `_c_<uuid>-latch-0000000007` | the text after `latch-` |
//! | Curator's `LeaderSelector` | `_c_<uuid>-lock-0000000007` | the text after `lock-` |
//! | kazoo's `Election` | `<uuid>__lock__0000000007` | the text after `__lock__` |
//! | others | `n_0000000007` | the time of creation |
//!
//! The order matters when the parent's counter has passed 2,147,483,647 and wraps to -2147483648, which comes first as
//! text. Without a known marker a sign cannot be distinguished from a part of the name.
//!
//! The Service of an election never has two endpoints, even if two replicas of the bridge believe for a moment that
//! they lead:
//! - It has one EndpointSlice, whose name never changes. Each write names the version that it replaces.
//! - The new leader's address is only written when the old one is gone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use zoobridge_model::{Family, ServiceKey};

use super::change::{ObjectChange, SliceWanted};
use super::instance::{Backends, CandidateLeaf};
use super::pack::SliceMembers;
use super::ports::PortLayout;
use super::slices::deleted;
use super::state::{ObservedEndpoints, ObservedSlice, State};

/// What libraries write in front of the sequence number.
const MARKERS: [&str; 3] = ["latch-", "__lock__", "lock-"];
/// The digits of a sequence number.
const DIGITS: usize = 10;

/// The participant that leads, with the name of its znode. All other znodes are ignored.
pub(super) fn leader(leaves: &BTreeMap<String, CandidateLeaf>) -> Option<(&String, &CandidateLeaf)> {
    let marked = leaves.iter().filter_map(|(name, leaf)| Some((sequence(name)?, (name, leaf))));
    let first = marked.min_by_key(|(sequence, _)| *sequence).map(|(_, leader)| leader);
    let unmarked =
        || leaves.iter().filter(|(name, _)| ends_in_digits(name)).min_by_key(|(_, leaf)| leaf.czxid);
    first.or_else(unmarked)
}

/// Whether a znode with this name can lead.
pub(super) fn is_participant(name: &str) -> bool {
    sequence(name).is_some() || ends_in_digits(name)
}

/// The sequence number after a marker, as text.
fn sequence(name: &str) -> Option<&str> {
    let after_marker = |marker: &&str| name.rfind(marker).map(|at| &name[at + marker.len()..]);
    MARKERS.iter().find_map(after_marker).filter(|text| text.parse::<i32>().is_ok())
}

fn ends_in_digits(name: &str) -> bool {
    name.bytes().rev().take_while(u8::is_ascii_digit).count() >= DIGITS
}

/// Limits the leader's endpoints to one, and to none until the Service has lost the former leader.
pub(super) fn limit(state: &State, leader: &mut Backends) {
    // A leader that is registered by name may have several addresses.
    *leader = std::mem::take(leader).into_iter().take(1).collect();
    if has_another(state, leader) && !failpoints::is_active("swaps-leaders") {
        // This plan removes the former leader. The response causes the next plan, which adds the new one.
        leader.clear();
    }
}

/// Whether the Service has an endpoint that is not the leader.
fn has_another(state: &State, leader: &Backends) -> bool {
    let is_leader = |address: SocketAddr| leader.contains_key(&address);
    let in_slices = state.slices.values().any(|slice| match (&slice.members, slice.port) {
        (Some(members), Some(port)) => !members.keys().all(|ip| is_leader(SocketAddr::new(*ip, port))),
        _ => true,
    });
    in_slices
        || match &state.endpoints {
            Some(ObservedEndpoints::Ours(_, Some(existing))) => {
                !existing.keys().all(|address| is_leader(*address))
            }
            Some(ObservedEndpoints::Ours(_, None)) => true,
            Some(ObservedEndpoints::Foreign) | None => false,
        }
}

/// The name of the only slice of an election's Service.
pub(super) fn slice_name(key: &ServiceKey) -> String {
    format!("{}-leader", key.name)
}

/// Plans the only slice. `leader` has one endpoint at most, and none as long as the Service has another; see [`limit`].
///
/// A slice is deleted only after its successor is written, because only slices tie a released Service to its import.
pub(super) fn slices(
    key: &ServiceKey,
    uid: &Arc<str>,
    layout: &PortLayout,
    leader: &Backends,
    state: &State,
) -> Vec<ObjectChange> {
    let mut name = slice_name(key);
    let existing = state.slices.get(&name);
    // Other slices are from before the import became an election, or are the placeholder below.
    let model = existing.or_else(|| state.slices.values().next());
    let (mut family, port, names, mut members) = match (leader.first_key_value(), model) {
        (Some((address, backend)), _) => {
            let family = if address.is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
            let members = SliceMembers::from([(address.ip(), backend.ready)]);
            (family, address.port(), layout.names(&backend.protocol), members)
        }
        (None, Some(ObservedSlice { family, port: Some(port), names, .. })) => {
            (*family, *port, names.clone(), SliceMembers::new())
        }
        (None, _) => return deleted(state.slices.iter()).collect(),
    };
    // The address family of a slice cannot be changed. An empty placeholder stands in until the next plan creates another.
    if let Some(existing) = existing.filter(|existing| existing.family != family) {
        name += "-placeholder";
        family = state.slices.get(&name).unwrap_or(existing).family;
        members.clear();
    }
    let existing = state.slices.get(&name);
    let others = deleted(state.slices.iter().filter(|(other, _)| **other != name));
    let service_uid = Arc::clone(uid);
    let slice = SliceWanted { name: name.clone(), import: None, family, port, names, members, service_uid };
    let was = existing.map(|existing| existing.version.clone());
    let is_current = existing.is_some_and(|existing| existing.is(&slice));
    (!is_current).then_some(ObjectChange::Slice { was, slice }).into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use zk_wire::ids::{SessionId, Zxid};

    use super::*;

    /// The leader among znodes that were created in this order.
    fn leader_of(names: &[&str]) -> Option<String> {
        let leaf = |czxid| CandidateLeaf { owner: SessionId(1), czxid: Zxid(czxid), instance: None };
        let leaves = (1..).zip(names).map(|(czxid, name)| ((*name).to_owned(), leaf(czxid))).collect();
        leader(&leaves).map(|(name, _)| name.clone())
    }

    #[test]
    fn the_first_participant_leads_by_the_rules_of_its_library() {
        for (names, expected) in [
            (&["_c_f0-latch-0000000007", "_c_a0-latch-0000000009"][..], "_c_f0-latch-0000000007"),
            (&["_c_f0-lock-0000000099", "_c_a0-lock-0000000100"], "_c_f0-lock-0000000099"),
            (&["f0__lock__0000000007", "a0__lock__0000000008"], "f0__lock__0000000007"),
            (&["b-0000000007", "a-0000000008"], "b-0000000007"),
            // Curator and kazoo compare sequence numbers as strings.
            (&["f0-latch-2147483647", "a0-latch--2147483648"], "a0-latch--2147483648"),
            (&["f0__lock__2147483647", "a0__lock__-2147483648"], "a0__lock__-2147483648"),
            (&["n_2147483647", "n_-2147483648"], "n_2147483647"),
            // Znodes that are not participants are ignored.
            (&["config", "0", "0000000001", "x-latch-", "_c_f0-latch-0000000007"], "_c_f0-latch-0000000007"),
            (&["latch-0000000003", "n_0000000001"], "latch-0000000003"),
        ] {
            assert_eq!(leader_of(names).as_deref(), Some(expected), "{names:?}");
        }
        assert_eq!(leader_of(&["config", "leader", "n_1"]), None);
    }
}
