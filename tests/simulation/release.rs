//! The requests that releases of Apache ZooKeeper lack.

use serde::Deserialize;
use zk_wire::codes::{ErrorCode, OpCode};
use zk_wire::ids::Zxid;
use zk_wire::jute::{Jute, Reader};
use zk_wire::reply::ReplyHeader;
use zk_wire::request::RequestHeader;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Release {
    Current,
    /// 3.4: it refuses a newer request before it answers earlier ones, and closes the connection.
    Old,
    /// The same, but the refusal is lost.
    OldAndSilent,
    /// An upgrade: each connection is to a current or an old member.
    Mixed,
}

impl Release {
    /// The release of the member that accepts a connection.
    pub(super) fn of_member(self, random: &mut fastrand::Rng) -> Release {
        match self {
            Release::Mixed if random.bool() => Release::Current,
            Release::Mixed => Release::Old,
            release => release,
        }
    }

    /// If the member does not know this request, the bytes that it sends before it closes the connection.
    pub(super) fn refusal(self, frame: &[u8]) -> Option<Vec<u8>> {
        let RequestHeader { xid, op } = Reader::new(frame).read().ok()?;
        assert_ne!(op, OpCode::Create2, "a leader of 3.4 drops the follower that forwards this request");
        // `Request.isValid` of 3.4.6, and the requests that authenticate.
        if self == Release::Current || matches!(op.0, -11 | 1..=14 | 100..=102) {
            return None;
        }
        let header = ReplyHeader { xid, zxid: Zxid(-1), err: ErrorCode::Unimplemented }.to_bytes();
        let length = u32::try_from(header.len()).unwrap().to_be_bytes();
        Some(if self == Release::Old { [&length[..], &header[..]].concat() } else { Vec::new() })
    }
}
