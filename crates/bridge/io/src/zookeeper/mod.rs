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

// Access to an ensemble: its address, the bridge's identity, and ACLs.
mod acls;
mod ensemble;
pub mod expiry;
mod exposure;
mod exposure_reader;
mod identity;
mod protect;
pub mod read_scope;
mod rotation;
mod survey;

// Leadership: which replica has the fence, and how its sessions pass to the next one.
mod cluster_transfer;
mod credentials;
mod election;
mod election_session;
pub mod keeper;
mod secret;
mod take_over;

// The pool: its sessions, their capacity, and the leaves that they write.
mod budget;
mod capacity;
mod config;
mod directory_index;
mod end;
mod error;
mod expired;
mod growth;
mod locked;
mod metrics;
mod pool;
mod reconnect;
mod shares;
mod slots;
mod statics;
mod vacancies;

// Reads and watches, and the detection of a wipe or a restore.
mod data_loss;
mod lister;
mod pace;
pub mod provider_search;
mod read_back;
mod reads;
mod restores;
pub mod search;
pub mod steering;
mod tree;
pub mod watcher;

// The bridge's internal znodes, and other znodes that are not leaves.
mod failures;
mod holds;
pub mod own;
mod plain;
mod state;
mod watch_count;

pub use acls::only_the_bridge;
pub use acls::{AclTemplates, Acls};
pub use budget::{OverBudget, SESSION_CAPACITY};
pub use capacity::CapacityWarning;
pub use cluster_transfer::Ownership;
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
pub use holds::{confirm, read_holds, stored_holds};
pub use identity::{IdentityError, IdentityFiles, TlsFiles};
pub use metrics::SessionMetrics;
pub use own::Own;
pub use own::generation::Generation;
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
pub use zoobridge_model::record::{RecordKey, Records};
pub use zoobridge_publish::{
    DirtyZnode, ForeignZnode, Inherited, InheritedLeaves, LeafLists, Owned, PoolEvent, ReadResult,
};
