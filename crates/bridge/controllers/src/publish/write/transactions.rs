//! Splits the ops of a step into multis, and orders those.
//!
//! The ops of a weighted directory share a multi if they can. Otherwise they follow in the order of their [`Stage`], so that
//! no consumer sees the pods with more weight than before and after the change.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::ids::SessionId;
use zoobridge_io::zookeeper::Owned;
use zoobridge_model::ZnodePath;
use zoobridge_publish::{Op, Stage};

use super::Placed;

/// The size limit for one multi, in bytes: a quarter of what servers accept.
const MULTI_BYTES: usize = 256 * 1024;
/// The maximum number of ops in one multi. A failure names only one op, and all others are sent again.
const MULTI_OPS: usize = 500;

/// The directory of an op, if it is one of these.
pub(super) fn weighted_directory<'w>(op: &Op, weighted: &'w BTreeSet<ZnodePath>) -> Option<&'w ZnodePath> {
    weighted.get(op.paths().next()?.parent_str()?)
}

/// The multis in their order, each with its session.
pub(super) fn transactions(
    placed: BTreeMap<SessionId, Vec<Placed>>,
    weighted: &BTreeSet<ZnodePath>,
    held: &BTreeMap<ZnodePath, Owned>,
) -> Vec<(SessionId, Vec<Placed>)> {
    let stage = |op: &Op| op.stage(op.needs().and_then(|path| held.get(path)?.portion));
    let mut sessions = BTreeMap::<_, BTreeSet<_>>::new();
    for (session, ops) in &placed {
        for directory in ops.iter().filter_map(|placed| weighted_directory(&placed.op, weighted)) {
            sessions.entry(directory).or_default().insert(*session);
        }
    }
    let mut rounds = BTreeMap::<(Stage, SessionId), Vec<Placed>>::new();
    for (session, ops) in placed {
        for placed in ops {
            let is_split =
                weighted_directory(&placed.op, weighted).is_some_and(|path| sessions[path].len() > 1);
            let round = if is_split { stage(&placed.op) } else { Stage::Remove };
            rounds.entry((round, session)).or_default().push(placed);
        }
    }
    let mut all = Vec::new();
    for ((_, session), mut ops) in rounds {
        // A size limit may still split a directory. All other ops keep their order.
        ops.sort_by_cached_key(|placed| {
            weighted_directory(&placed.op, weighted).map(|path| (path, stage(&placed.op)))
        });
        all.extend(batches(ops).into_iter().map(|batch| (session, batch)));
    }
    all
}

/// Splits ops by the limits of a multi.
pub(super) fn batches(ops: Vec<Placed>) -> Vec<Vec<Placed>> {
    let mut batches = vec![Vec::new()];
    let mut bytes = 0;
    for placed in ops {
        let more = placed.op.bytes();
        let last = batches.last().map_or(0, Vec::len);
        if last > 0 && (bytes + more > MULTI_BYTES || last == MULTI_OPS) {
            batches.push(Vec::new());
            bytes = 0;
        }
        bytes += more;
        if let Some(batch) = batches.last_mut() {
            batch.push(placed);
        }
    }
    batches
}
