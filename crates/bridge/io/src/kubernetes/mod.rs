//! Watches Kubernetes and keeps the relevant facts in a compact store.
//!
//! ```text
//!   kube watcher ──raw events of partial objects──▶ decode ──▶ Store ──▶ keys of Services that changed
//! ```
//!
//! A reflector would keep whole objects: 6 to 13 kB for each slice, and twice that during a relist. The store keeps
//! about 90 bytes for each endpoint. During a relist it also keeps the differences until the list is complete.

pub mod api_error;
pub mod api_object;
mod backoff;
pub mod connection;
pub mod decode;
pub mod deployment;
pub mod field;
pub mod lease;
mod leases;
mod metrics;
mod nodes;
pub mod objects;
mod pod_annotations;
mod pods;
pub mod service_conditions;
mod sources;
pub mod store;
mod store_view;
pub mod version;
pub mod watch;

pub use metrics::{WatchMetrics, Watched};
pub use objects::{LeaseObject, NodeObject, PodObject, ServiceObject, SliceObject};
pub use pod_annotations::PodMetadata;
pub use sources::{ChangedSources, SourceEvent, SourceObject};
pub use store::{Extra, Observation, Optional, Relisting, Store};
