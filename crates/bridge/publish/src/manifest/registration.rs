//! What a manifest needs of a registration. It has no parameter of a URL, so it has no token.

use std::collections::BTreeMap;

use serde_json::Value;
use zoobridge_model::format::dubbo::release::Release;
use zoobridge_model::format::dubbo::routing::revision;
use zoobridge_model::format::{Export, Format, MAX_RECORD_BYTES, shortened};
use zoobridge_model::{Host, ZnodePath};

use crate::exports::ANNOUNCEMENT;

/// The znode of a provider.
#[derive(Debug)]
pub struct Registration<'a> {
    /// The root below which consumers find it.
    pub root: ZnodePath,
    /// The directory of its znode.
    pub directory: &'a ZnodePath,
    /// The registered host.
    pub host: &'a Host,
    /// The registered port.
    pub port: u16,
    /// Whether the znode outlives its provider.
    pub is_persistent: bool,
    /// What it registers.
    pub kind: &'a RegistrationKind,
}

/// What a provider registers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum RegistrationKind {
    /// An interface of Dubbo for Java.
    Interface {
        /// Releases before 2.7 name none.
        release: Option<Release>,
        /// The scheme of its URL.
        protocol: String,
        /// Whether the URL says that its provider also registers an instance.
        announces_instance: bool,
    },
    /// An instance of an application of Dubbo for Java.
    Instance {
        /// Only an instance that serves its metadata itself names one.
        release: Option<Release>,
        /// Those of Dubbo 3 always have one.
        has_revision: bool,
        /// The protocol at each port.
        protocols: BTreeMap<u16, String>,
        /// The port and the protocol at which it serves its metadata.
        metadata_service: Option<(u16, String)>,
    },
    /// An instance of Spring Cloud; `None` if it is too large for annotations.
    Spring(Option<Export>),
    /// Anything for which no manifest is written.
    #[default]
    Other,
}

/// The prefix of the releases of dubbo-go.
pub(crate) const GO: &str = "dubbo-golang";
/// Encoded parameters by which dubbo-go 1.3 and Dubbo for Node.js name themselves.
const OTHER_LANGUAGES: [&str; 2] = ["dubbo%3Ddubbo-provider-golang", "language%3Dnodejs"];

impl RegistrationKind {
    /// A provider's URL, by the name of its znode and its parameter `release`.
    pub fn of_url(name: &str, release: Option<&str>) -> Self {
        if release.is_some_and(|release| release.starts_with(GO))
            || OTHER_LANGUAGES.iter().any(|parameter| name.contains(parameter))
        {
            return RegistrationKind::Other;
        }
        RegistrationKind::Interface {
            release: release.and_then(release_of_dubbo),
            protocol: shortened(name.split('%').next().unwrap_or_default()),
            announces_instance: name.contains(ANNOUNCEMENT),
        }
    }

    /// The znode `name` in the directory of `application`, in any format but [`Format::Dubbo`].
    pub fn of_instance(format: Format, application: &str, name: &str, data: &[u8]) -> Self {
        if format == Format::Dubbo3 {
            return Self::of_dubbo_instance(name, data);
        }
        if format.structure() != Format::Curator {
            return RegistrationKind::Other;
        }
        match Export::read(Format::Curator, application, name, data) {
            Ok((_, export)) if export.format == Format::Spring => {
                RegistrationKind::Spring(Some(export).filter(|export| export.bytes() <= MAX_RECORD_BYTES))
            }
            _ => RegistrationKind::Other,
        }
    }

    fn of_dubbo_instance(name: &str, data: &[u8]) -> Self {
        let service = metadata_service_parameters(data).unwrap_or_default();
        // Dubbo 2.7 lists the parameters for each protocol.
        let by_protocol = service.as_object().into_iter().flat_map(|all| all.values());
        let release = std::iter::once(&service).chain(by_protocol).find_map(|one| one["release"].as_str());
        if release.is_some_and(|release| release.starts_with(GO)) {
            return RegistrationKind::Other;
        }
        let port = service["port"].as_str().and_then(|port| port.parse().ok()).filter(|port| *port != 0);
        let protocols = Format::Dubbo3.protocols(name, data).into_iter();
        RegistrationKind::Instance {
            release: release.and_then(release_of_dubbo),
            has_revision: revision(data).is_some(),
            protocols: protocols.map(|(port, protocol)| (port, shortened(&protocol))).collect(),
            metadata_service: port.zip(service["protocol"].as_str().map(shortened)),
        }
    }

    /// The format that publishes the same.
    pub fn format(&self) -> Option<Format> {
        match self {
            RegistrationKind::Interface { .. } => Some(Format::Dubbo),
            RegistrationKind::Instance { .. } => Some(Format::Dubbo3),
            RegistrationKind::Spring(_) => Some(Format::Spring),
            RegistrationKind::Other => None,
        }
    }
}

/// Before 3.2, Dubbo takes its release from its jar, which may be the application's. The releases that name themselves
/// are 2.7 and 3.x.
fn release_of_dubbo(text: &str) -> Option<Release> {
    Release::parse(text).filter(|release| matches!(release.0, [2, 7, _] | [3, ..]))
}

fn metadata_service_parameters(data: &[u8]) -> Option<Value> {
    let record: Value = serde_json::from_slice(data).ok()?;
    serde_json::from_str(record["payload"]["metadata"]["dubbo.metadata-service.url-params"].as_str()?).ok()
}
