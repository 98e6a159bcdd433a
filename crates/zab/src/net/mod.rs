//! Sockets, threads and clocks around the [core](crate::server::core).
//!
//! ```text
//!   client ◀─▶ connection task ◀─▶ executor (the core behind a lock) ◀─▶ driver task ◀─▶ log thread, peers
//!                                                                             └─▶ snapshot thread
//! ```

mod batch;
pub mod connection;
pub mod driver;
pub mod executor;
pub mod listener;
pub mod log_thread;
mod outbox;
pub mod outstanding;
pub mod peers;
pub mod ports;
pub mod process;
pub mod report;
pub mod snapshot_pace;
pub mod snapshot_thread;
pub mod tls;
pub mod words;
