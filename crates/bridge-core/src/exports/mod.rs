//! The sources of exports: what each endpoint of a Service provides.
//!
//! Exports come from the annotations of the Service or of each pod, or from each pod's own registration. Endpoints with
//! equal exports form a *cohort*, which is planned like a Service of its own.
//!
//! ```text
//!   staging root ──▶ Registrations ──▶ Tracker ──┐
//!   pod annotations ─────────────────────────────┴─▶ Partition ──Resolver──▶ Resolution ──▶ Desired
//! ```

mod comparison;
mod grants;
mod interner;
mod overlay;
mod partition;
mod registrations;
mod resolution;
#[cfg(test)]
mod tests;
mod tracker;
mod within_budget;

use std::collections::BTreeMap;

pub use comparison::Comparison;
pub(crate) use comparison::behavior;
pub use grants::Grants;
pub use interner::Interner;
pub use overlay::Overlay;
pub use partition::{Partition, PodSlice};
pub use registrations::{Registration, RegistrationRoots, Registrations};
pub use resolution::{PodExports, Resolution};
pub use tracker::{IgnoredRegistration, RecordChange, Tracker};

use crate::format::{BadValue, Format, shortened};
use crate::model::{Service, Texts, ZnodePath, nearest};
use crate::publish::{LastGood, Reason, Refusal};
use crate::rules::{PublicationKey, Rules};

/// The annotation that selects the source.
pub const ANNOTATION: &str = "exports";

/// The annotation that lets pods register the address of their node.
pub const ADDRESS_ANNOTATION: &str = "registered-address";

/// Annotations by name, without their prefix.
pub type Annotations = BTreeMap<String, String>;

/// The sources that the configuration enables, besides the annotations of Services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportSources {
    /// Whether the metadata of pods is watched.
    pub pod_annotations: bool,
    /// The root below which pods register.
    pub staging: Option<ZnodePath>,
}

/// Where the exports of a Service's endpoints come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The Service's annotations.
    Service,
    /// Each pod's annotations, which override the Service's.
    Pod,
    /// Each pod's registration below the staging root.
    Registration,
}

/// A problem with the exports of a Service's pods.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum ExportProblem {
    /// The configuration does not enable the source.
    #[error(
        "zoobridge.io/exports: {source_name} requires {key} in zoobridge.yaml; until then existing znodes stay, and no \
         new pod is published"
    )]
    Disabled {
        /// The annotation's value.
        source_name: &'static str,
        /// The missing configuration key.
        key: &'static str,
    },
    /// Endpoints refer to pods that the bridge has not seen.
    #[error("the pods of the endpoints {0} are unknown, so they get no new znodes; check their targetRef")]
    UnknownPods(String),
    /// Ready pods have not registered.
    #[error(
        "the ready pods at {addresses} have no usable registration, so they get no new znodes; it must be an ephemeral \
         znode below {staging}/dubbo or {staging}/services, with the pod's IP address (not a host name) and a targetPort \
         of the Service, under a granted name and in a requested format; for a host port, set \
         zoobridge.io/registered-address: node and grant addresses: [pod, node]"
    )]
    Unregistered {
        /// Some of their addresses.
        addresses: String,
        /// The staging root.
        staging: ZnodePath,
    },
    /// Ready pods have registered only where consumers read.
    #[error(
        "the ready pods at {0} still register themselves where consumers read, and not below the staging root, so they do \
         not follow readiness; `zoobridge adopt` prints the setting that moves them"
    )]
    SelfRegistered(String),
    /// A registration at a pod's address has a name without a grant.
    #[error(
        "the {format} registration {name:?} at a pod's address is ignored, since no rule grants this name to the Service; \
         only if it is the pod's own, add it to the rule's names in zoobridge.yaml"
    )]
    NotGranted {
        /// The format of the registration.
        format: Format,
        /// The service or interface.
        name: String,
    },
    /// Pods have registered a port that the Service does not have.
    #[error(
        "a pod has registered {name:?} at port {port}, which is not published; add a port with this targetPort"
    )]
    Port {
        /// One service at this port.
        name: String,
        /// The pod's port.
        port: u16,
    },
    /// Pods behind one address expect different tokens.
    #[error(
        "{0}: pods behind the same address have different tokens, so calls fail at all but one; use a fixed token"
    )]
    Tokens(PublicationKey),
    /// Pods register themselves, and the bridge would publish something else for them.
    #[error(
        "pods register themselves, and consumers will see a difference when they stop: {0}; `zoobridge adopt \
         --annotations` prints matching annotations"
    )]
    Differs(String),
    /// A refusal that is caused by pods, and not by the Service.
    #[error("in {place}: {refusal}")]
    OfPod {
        /// Where the refused value is.
        place: &'static str,
        /// The refusal.
        refusal: Box<Refusal>,
    },
}

/// Reads [`ADDRESS_ANNOTATION`].
pub(crate) fn registers_at_nodes(annotations: &Texts) -> Result<bool, BadValue> {
    match annotations.get(ADDRESS_ANNOTATION).map(String::as_str) {
        None | Some("pod") => Ok(false),
        Some("node") => Ok(true),
        Some(other) => Err(BadValue::NoneOf { value: shortened(other), allowed: "pod, node".to_owned() }),
    }
}

impl ExportSources {
    /// These sources.
    pub fn new(pod_annotations: bool, staging: Option<ZnodePath>) -> Self {
        ExportSources { pod_annotations, staging }
    }
}

impl Source {
    const ALL: [Source; 3] = [Source::Service, Source::Pod, Source::Registration];

    /// The annotation's value.
    pub fn name(self) -> &'static str {
        match self {
            Source::Service => "service",
            Source::Pod => "pod",
            Source::Registration => "registration",
        }
    }

    pub(crate) fn parse(value: &str) -> Result<Source, BadValue> {
        Source::ALL.into_iter().find(|source| source.name() == value).ok_or_else(|| BadValue::NoneOf {
            value: shortened(value),
            allowed: Source::ALL.map(Source::name).join(", "),
        })
    }

    /// The source that a Service selects. After a typo in the annotation, it is the last known good one.
    pub fn of(service: &Service, rules: &Rules, last_good: &LastGood) -> Source {
        let is_misspelled = || service.annotations.keys().any(|name| nearest(name, [ANNOTATION]).is_some());
        let recorded = last_good.source();
        let source = match rules.complete(service).annotations.get(ANNOTATION) {
            Some(value) => Source::parse(value).unwrap_or(recorded),
            None if recorded != Source::Service && is_misspelled() => recorded,
            None => return Source::Service,
        };
        if rules.are_about(service) && !service.is_imported { source } else { Source::Service }
    }
}

impl ExportProblem {
    /// See [`Refusal::is_warning`].
    pub(crate) fn is_warning(&self) -> bool {
        matches!(self, ExportProblem::SelfRegistered(_) | ExportProblem::NotGranted { .. })
    }

    pub(crate) fn reason(&self) -> Reason {
        match self {
            ExportProblem::Disabled { .. }
            | ExportProblem::UnknownPods(_)
            | ExportProblem::SelfRegistered(_)
            | ExportProblem::Unregistered { .. } => Reason::ExportsUnknown,
            ExportProblem::NotGranted { .. } => Reason::NotGranted,
            ExportProblem::Port { .. } => Reason::PortNotFound,
            ExportProblem::Tokens(_) => Reason::Conflict,
            ExportProblem::Differs(_) => Reason::RegistrationDiffers,
            ExportProblem::OfPod { refusal, .. } => refusal.reason(),
        }
    }
}
