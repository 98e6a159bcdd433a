//! The sessions that hold our ephemerals.
//!
//! ```text
//!   ElectionSession ──the fence is ours──▶ Pool ──one reconnect task per session──▶ zk-client ──▶ ensemble
//!      └──────────────and still there: a Permit per attach──┘  │
//!   writer ─write(session, ops)────────────────────────────────┘  every write begins with check(fence)
//! ```
//!
//! - An ephemeral stays with the session that created it. A budget limits how much one session holds, since
//!   closing it is one transaction. Persistent leaves have no session, and no limit.
//! - Detaching the pool drops the connections but closes no session, so the next leader can resume them.
//! - The fence rejects writes of a former leader, even if that process believes that it is still the leader.

mod acls;
mod budget;
mod capacity;
mod config;
mod credentials;
mod data_loss;
mod directory_index;
mod election;
mod election_session;
mod end;
mod ensemble;
mod error;
mod expired;
pub mod expiry;
mod exposure;
mod exposure_reader;
mod failures;
mod handover;
mod holds;
mod identity;
pub mod keeper;
mod lister;
mod locked;
mod metrics;
pub mod own;
mod pace;
mod plain;
mod pool;
mod protect;
mod read_back;
mod reads;
mod reconnect;
mod restores;
mod rotation;
pub mod search;
mod secret;
mod shares;
mod slots;
mod state;
mod statics;
mod survey;
mod take_over;
mod tree;
mod vacancies;
mod watch_count;
pub mod watcher;

pub use acls::only_the_bridge;
pub use acls::{AclTemplates, Acls};
pub use budget::{OverBudget, SESSION_CAPACITY};
pub use capacity::CapacityWarning;
pub use config::PoolConfig;
pub use credentials::{CredentialError, CredentialStore};
pub use directory_index::created_directories;
pub use election::LEADER;
pub use election_session::Stage;
pub use end::PoolEnd;
pub use ensemble::AttemptError;
pub use ensemble::{Ensemble, MAX_TIMER_BASE};
pub use error::{PlaceError, PoolError, WriteError};
pub use expired::read_last_expiry;
pub use failures::{FailedWrite, ServerErrors, read_failures, stored_failures};
pub use handover::Ownership;
pub use holds::{confirm, read_holds, stored_holds};
pub use identity::{IdentityError, IdentityFiles, TlsFiles};
pub use metrics::SessionMetrics;
pub use own::Own;
pub use own::history::{Note, ServiceHash};
pub use pace::Pace;
pub use plain::create;
pub use pool::{Ensured, Pool, PoolStart, SessionLoad, Sessions, Started, confirm_fence};
pub use reads::stat;
pub use rotation::WrittenTree;
pub use state::{read_state, record_key_at};
pub use survey::Access;
pub use tree::{Tree, Znode};
pub use watch_count::stored_watch_count;
pub use zoobridge_core::publisher::{
    DirtyZnode, ForeignZnode, Inherited, InheritedLeaves, LeafLists, Owned, PoolEvent, ReadResult,
};
pub use zoobridge_core::record::{RecordKey, Records};
