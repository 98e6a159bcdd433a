//! A small in-memory Kubernetes API over HTTP, for the demo and for tests.
//!
//! ```text
//!   kubectl, kube-rs ──HTTP──▶ http ──▶ admission ──▶ Store ──changes──▶ watches
//!                                                     ▲  │
//!                                                     └──┴── workloads: Deployment ▶ Pods ▶ EndpointSlices
//! ```
//!
//! It has what the bridge and `kubectl get/apply/delete/scale` need: discovery, paginated lists with selectors, watches
//! with bookmarks and 410 Gone, optimistic concurrency, merge, strategic merge and JSON patches, server-side apply with
//! field ownership, dry runs, status and scale subresources, owner references. It has no authentication and no
//! webhooks, and keeps everything in memory.
//!
//! Invalid JSON always gets a `Status` with a 4xx code. Each object is decoded with the types of the API before it is
//! stored, so the rest of the code can rely on the types of known fields.

mod addresses;
mod admission;
mod api;
mod apply_set;
mod defaults;
mod discovery;
mod error;
mod events;
mod fields;
mod http;
mod in_process;
mod kinds;
mod names;
mod options;
mod patch;
mod selector;
mod server;
mod service;
mod store;
mod table;
mod types;
mod workloads;

pub use api::set_clock;
pub use apply_set::ManifestError;
pub use in_process::{InProcess, Transition, router};
pub use options::Options;
pub use server::{KubeDev, StartError};
