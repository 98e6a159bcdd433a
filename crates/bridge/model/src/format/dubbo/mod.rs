//! Dubbo's interface-level registration: `<root>/<interface>/providers/<encoded URL>`, without data
//! (`ZookeeperRegistry.toUrlPath`).
//!
//! The znode's name is the whole record. It is form-encoded once, as `java.net.URLEncoder` does, with upper-case
//! hexadecimal digits. The parameters are sorted, except that `anyhost` comes first, since dubbo2.js loses the first
//! parameter. `stripping.rs` encodes a letter too where Dubbo 3 would otherwise misread the name.
//!
//! An annotation chooses how a draining endpoint is marked:
//! - With a weight of 0, load balancers that use weights call a provider only if all providers have a weight of 0.
//!   Dubbo 3 ignores all weights unless the first provider has one (`needWeightLoadBalance`), so every provider gets
//!   one.
//! - With `disabled=true`, consumers create no invoker for the provider (`RegistryDirectory.toInvokers`). A consumer
//!   that would have no invoker left keeps its old ones.

pub(in crate::format) mod application;
pub mod consumers;
mod entry;
pub(in crate::format) mod offer;
pub(in crate::format) mod overrides;
pub(in crate::format) mod parameters;
mod provider_url;
mod providers;
pub mod release;
pub mod routes;
pub mod routing;
pub mod rule_item;
pub mod steering;
mod stripping;
pub(in crate::format) mod text;
pub mod traffic_rules;
pub(in crate::format) mod url;
pub mod weight_rule;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use entry::{Location, own_parameters, protocol};
use parameters::Parameters;
use percent_encoding::{percent_decode_str, percent_encode_byte};
use providers::Defaults;
use stripping::protected;
use text::MAX_KEYS;
use url::{Url, decoded, form_decode, key, registered};
use zk_wire::path::PathError;

use self::provider_url::Facts;
pub use self::provider_url::ProviderUrl;
use super::definition::{BadAnnotation, Definition, FormatRequest, NameClaim, NoIpv6, Target};
use super::ramp::{READY, TIMESTAMP, WARM};
use super::registered::{MAX_RECORD_BYTES, Registered, Unreadable};
use super::seniority::CREATED;
use super::weighting::{MARK, UrlShare, WEIGHT, encoded_number, insert_sorted};
use super::{BadValue, Drain, EncodedLeaf, Instance, ServiceExport, shortened};
use crate::objects::{Host, PortChoice, ZnodePath};

/// Dubbo, one directory per interface.
pub(in crate::format) struct Format;

/// One interface that a Service provides.
#[derive(Debug)]
struct Dubbo {
    provider: Arc<Provider>,
    /// Whether IPv6 providers may be written. A consumer before 2.7 fails completely if it finds one.
    ipv6: bool,
}

/// A provider of one interface, without its address.
#[derive(Debug, Clone)]
pub(in crate::format) struct Provider {
    /// The Java interface.
    pub(in crate::format) interface: String,
    /// The parameters that every provider has, and those from the interface's key.
    own: BTreeMap<&'static str, String>,
    /// The parameters from annotations, which override the others.
    pub(in crate::format) shared: Arc<Parameters>,
    pub(in crate::format) location: Location,
    /// The name and the encoded form of each parameter, sorted. All endpoints share them.
    encoded: OnceLock<Vec<(String, String)>>,
    facts: OnceLock<Facts>,
}

/// Why a text cannot be part of a provider's URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum DubboError {
    /// The interface's name has characters that are not allowed in the path of a URL.
    #[error("{0:?} is not the name of a Java interface")]
    Interface(String),
    /// Dubbo uses this name below the root for something other than an interface.
    #[error("{0:?} is reserved by Dubbo")]
    Sibling(String),
    /// Consumers cannot read the version, the group or the application.
    #[error("the {part} {reason}")]
    Key {
        /// Which of the three.
        part: KeyPart,
        /// What is wrong with it.
        reason: TextError,
    },
    /// The parameter at this position has no name or no value.
    #[error("{0} is not a parameter; write name=value, separated by '&'")]
    Malformed(String),
    /// Consumers cannot read the name of a parameter.
    #[error("the name of parameter {name:?} {reason}")]
    Name {
        /// The name as it was written.
        name: String,
        /// What is wrong with it.
        reason: TextError,
    },
    /// Consumers cannot read the value of a parameter.
    #[error("the value of parameter {name:?} {reason}")]
    Value {
        /// The parameter's name.
        name: String,
        /// What is wrong with it.
        reason: TextError,
    },
    /// Dubbo reads a number here, but the value is not one.
    #[error(
        "parameter {name:?} is omitted: its value is not an integer, and calls would fail on it; times are in \
         milliseconds, and '&' separates parameters"
    )]
    Number {
        /// The parameter's name.
        name: String,
        /// The value as it was written.
        value: String,
    },
    /// Dubbo 3 removes the substrings `pid=…` and `timestamp=…` even if they are the end of a longer name.
    #[error(
        "parameter {0:?} ends in 'pid' or 'timestamp', which Dubbo 3 removes together with its neighbour"
    )]
    Stripped(String),
    /// The bridge sets this parameter itself.
    #[error("parameter {0:?} is derived from the Service and cannot be set")]
    Reserved(String),
    /// The encoded URL is longer than 4096 bytes.
    #[error("the provider's encoded URL has {0} bytes; at most {MAX_URL_BYTES} are allowed")]
    TooLong(usize),
    /// The parameters of one interface are invalid, or Dubbo would not accept its version or group.
    #[error("{entry:?}: {reason}")]
    Entry {
        /// The interface's key.
        entry: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// The texts of a provider that are not in the annotation for parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyPart {
    /// The second part of an interface's key.
    Version,
    /// The third part of an interface's key.
    Group,
    /// The provider's application.
    Application,
}

/// Why consumers cannot read a name or a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum TextError {
    /// The text is empty. Java writes no empty values.
    #[error("is empty")]
    Empty,
    /// The text has a character at which some consumers split it, so that the rest becomes another parameter.
    #[error("contains '&', ';' or a control character, at which consumers split it")]
    Cut,
    /// The text contains `pid=` or `timestamp=`.
    #[error("contains 'pid=' or 'timestamp=', which Dubbo 3 removes together with what follows")]
    Stripped,
    /// The version is `0.0.0`.
    #[error("is 0.0.0, which consumers do not treat as an unset version; omit it")]
    NoVersion,
}

/// The annotation that has the error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::format) enum InvalidAnnotation {
    /// The annotation with interface, version and group.
    Key,
    /// The annotation with the application.
    Application,
    /// The annotation with the parameters.
    Parameters,
}

/// The longest encoded URL from an annotation. The topology is not counted, nor the part by which a host name is
/// longer than an address. Java clients read `getChildren` replies of up to 1 MiB, which is enough for 250 URLs of this
/// length.
pub(in crate::format) const MAX_URL_BYTES: usize = 4_096;

/// The maximum encoded length of zone, node and hints together, which come on top of [`MAX_URL_BYTES`].
const MAX_TOPOLOGY_BYTES: usize = 1_024;

/// The weight that Dubbo uses for a provider that has none (`Constants.DEFAULT_WEIGHT`).
const DEFAULT_WEIGHT: &str = "100";
/// Parameters that are derived from the Service or that every ephemeral provider has.
const RESERVED: [&str; 11] = [
    "anyhost",
    "category",
    "dynamic",
    "enabled",
    "interface",
    "side",
    "disabled",
    MARK,
    CREATED,
    READY,
    WARM,
];

/// Parameters that only change load, timeouts and descriptive metadata. Every other parameter may make a consumer load
/// a filter, a router or a stub, or use another serialization.
pub const HARMLESS: [&str; 16] = [
    "actives",
    "application.version",
    "connections",
    "deprecated",
    "executes",
    "methods",
    "module",
    "organization",
    "owner",
    "pid",
    "release",
    "retries",
    "revision",
    "timeout",
    "warmup",
    "weight",
];

/// Names below the root that Dubbo 2.7 and later use for other purposes than interfaces.
const SIBLINGS: [&str; 3] = ["config", METADATA, MAPPING];
const METADATA: &str = "metadata";
const MAPPING: &str = "mapping";

/// The directory of an interface's providers.
pub(in crate::format) const PROVIDERS: &str = "providers";
/// The directory of an interface's overrides.
pub(in crate::format) const CONFIGURATORS: &str = "configurators";

/// The first parameter of a URL, because dubbo2.js loses the first one.
const FIRST: &str = "anyhost";

/// Parameters that Dubbo 3 removes at their first occurrence in a provider's URL (`stripOffVariableKeys`).
const STRIPPED: [&str; 2] = ["pid", TIMESTAMP];

impl std::fmt::Display for KeyPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            KeyPart::Version => "version",
            KeyPart::Group => "group",
            KeyPart::Application => "application",
        })
    }
}

const ANNOTATION: &str = "dubbo";
const APPLICATION: &str = "dubbo-application";
const PARAMETERS: &str = "dubbo-parameters";
const IPV6: &str = "dubbo-ipv6";
const PROTOCOL: &str = "dubbo-protocol";

impl Definition for Format {
    fn root(&self) -> &'static str {
        "/dubbo"
    }

    fn options(&self) -> &'static [&'static str] {
        &[APPLICATION, PARAMETERS, IPV6, PROTOCOL]
    }

    fn has_own_name(&self) -> bool {
        false
    }

    fn drains(&self) -> &'static [Drain] {
        &[Drain::Weight, Drain::Disable]
    }

    fn has_topology(&self) -> bool {
        true
    }

    fn parameters_annotation(&self) -> Option<&'static str> {
        Some(PARAMETERS)
    }

    fn nests(&self) -> bool {
        false
    }

    fn warms_up(&self) -> bool {
        true
    }

    fn first_ready_by_name(&self, name: &str) -> Option<i64> {
        first_ready(name)
    }

    fn has_versions(&self) -> bool {
        true
    }

    fn targets(&self, request: &FormatRequest<'_>) -> Vec<Result<Box<dyn Target>, BadAnnotation>> {
        self.targets_with(request, &[])
    }

    fn targets_with(
        &self,
        request: &FormatRequest<'_>,
        registered: &[ServiceExport],
    ) -> Vec<Result<Box<dyn Target>, BadAnnotation>> {
        let mut targets = Vec::new();
        let ipv6 = match request.option(IPV6) {
            None | Some("false") => false,
            Some("true") => true,
            Some(other) => {
                let reason = BadValue::Bool(shortened(other));
                targets.push(Err(BadAnnotation { annotation: IPV6, reason }));
                false
            }
        };
        let protocol = match protocol(request, PROTOCOL) {
            Ok(protocol) => protocol,
            Err(error) => return vec![Err(error)],
        };
        let parameters = request.option(PARAMETERS).unwrap_or_default();
        let providers = Defaults { application: request.option(APPLICATION), parameters, protocol }
            .providers(request, registered);
        if providers.len() > MAX_KEYS {
            let reason = BadValue::Interfaces(providers.len());
            targets.push(Err(BadAnnotation { annotation: ANNOTATION, reason }));
        }
        targets.extend(providers.take(MAX_KEYS).map(|provided| match provided {
            Ok((_, provider)) => Ok(Box::new(Dubbo { provider: provider.into(), ipv6 }) as Box<dyn Target>),
            Err(reason) => Err(BadAnnotation {
                annotation: InvalidAnnotation::with(&reason).of(ANNOTATION, APPLICATION, PARAMETERS),
                reason,
            }),
        }));
        targets
    }

    fn host(&self, leaf: &str) -> Option<Host> {
        address(leaf).map(|(host, _)| host)
    }

    fn service_of(&self, child: &str) -> Option<String> {
        interface(child)
    }

    fn between(&self) -> Option<&'static str> {
        Some(PROVIDERS)
    }

    fn is_in_the_name(&self) -> bool {
        true
    }

    fn overrides(&self) -> Option<&'static str> {
        Some(CONFIGURATORS)
    }

    fn registered(&self, service: &str, name: &str, _: &[u8]) -> Result<Registered, Unreadable> {
        registered(service, name)
    }

    fn protocols(&self, name: &str, _: &[u8]) -> BTreeMap<u16, String> {
        let Ok(url) = decoded(name) else { return BTreeMap::new() };
        let Ok(url) = Url::of(&url) else { return BTreeMap::new() };
        url.address().1.map(|port| (port, url.protocol.to_owned())).into_iter().collect()
    }
}

impl DubboError {
    /// The parameter with this index has no name or no value.
    pub(in crate::format) fn malformed(index: usize) -> Self {
        DubboError::Malformed(format!("item {}", index + 1))
    }

    /// The annotation that has the error. A URL that is too long is blamed on the parameters, even if there are none.
    pub(in crate::format) fn part(&self) -> InvalidAnnotation {
        match self {
            DubboError::Interface(_)
            | DubboError::Entry { .. }
            | DubboError::Sibling(_)
            | DubboError::Key { part: KeyPart::Version | KeyPart::Group, .. } => InvalidAnnotation::Key,
            DubboError::Key { part: KeyPart::Application, .. } => InvalidAnnotation::Application,
            DubboError::Malformed(_)
            | DubboError::Name { .. }
            | DubboError::Value { .. }
            | DubboError::Number { .. }
            | DubboError::Stripped(_)
            | DubboError::Reserved(_)
            | DubboError::TooLong(_) => InvalidAnnotation::Parameters,
        }
    }
}

impl InvalidAnnotation {
    /// The part that has this error.
    pub(in crate::format) fn with(reason: &BadValue) -> InvalidAnnotation {
        match reason {
            BadValue::Dubbo(error) => error.part(),
            _ => InvalidAnnotation::Key,
        }
    }

    /// Which of these annotations has this part.
    pub(in crate::format) fn of(
        self,
        key: &'static str,
        application: &'static str,
        parameters: &'static str,
    ) -> &'static str {
        match self {
            InvalidAnnotation::Key => key,
            InvalidAnnotation::Application => application,
            InvalidAnnotation::Parameters => parameters,
        }
    }
}

/// The directory with the URLs of an interface's providers.
pub fn providers_directory(root: &ZnodePath, interface: &str) -> Result<ZnodePath, PathError> {
    root.child(&form_encode(interface))?.child(PROVIDERS)
}

/// The directories `mapping` and `metadata` below this root.
pub(in crate::format) fn shared_directories(root: &ZnodePath) -> Result<[ZnodePath; 2], PathError> {
    Ok([root.child(MAPPING)?, root.child(METADATA)?])
}

impl Dubbo {
    fn provider_url(&self, instance: &Instance<'_>) -> Result<ProviderUrl, NoIpv6> {
        if instance.endpoint.host.is_ipv6() && !self.ipv6 {
            return Err(NoIpv6);
        }
        Ok(ProviderUrl::new(Arc::clone(&self.provider), instance))
    }
}

impl Target for Dubbo {
    fn name(&self) -> &str {
        &self.provider.interface
    }

    fn parameters(&self) -> &[String] {
        &self.provider.shared.to_be_granted
    }

    fn claimed_parameters(&self) -> Vec<NameClaim<'_>> {
        self.provider.claimed_parameters().collect()
    }

    fn without(&self, names: &BTreeSet<&str>, parameters: &BTreeSet<&str>) -> Option<Box<dyn Target>> {
        let provider = self.provider.without(parameters).filter(|_| names.is_empty())?;
        Some(Box::new(Dubbo { provider: provider.into(), ipv6: self.ipv6 }))
    }

    fn identity(&self) -> Cow<'_, str> {
        let Location { protocol, port, .. } = &self.provider.location;
        match port {
            Some(port) => format!("{} {protocol} {port}", self.service()).into(),
            None => self.service(),
        }
    }

    fn port(&self) -> Option<&PortChoice> {
        self.provider.location.port.as_ref()
    }

    fn tokens(&self) -> Vec<&str> {
        Vec::from_iter(self.provider.token())
    }

    fn left_out(&self) -> Vec<BadAnnotation> {
        self.provider.left_out(ANNOTATION, PARAMETERS)
    }

    /// Consumers distinguish providers of one interface by version and group.
    fn service(&self) -> Cow<'_, str> {
        let Provider { interface, .. } = &*self.provider;
        let [version, group] = ["version", "group"].map(|name| self.provider.parameter(name));
        key(interface, version, group).into()
    }

    fn directory(&self, root: &ZnodePath) -> Result<ZnodePath, PathError> {
        providers_directory(root, &self.provider.interface)
    }

    fn leaf(&self, instance: &Instance<'_>) -> Result<EncodedLeaf, NoIpv6> {
        Ok(EncodedLeaf { name: self.provider_url(instance)?.encode(), data: Bytes::new() })
    }

    fn url(&self, instance: &Instance<'_>) -> Option<Result<ProviderUrl, NoIpv6>> {
        Some(self.provider_url(instance))
    }
}

impl Provider {
    /// A provider with parameters of its own, like `name=value&…`.
    #[cfg(test)]
    pub(in crate::format) fn new(key: &str, application: &str, parameters: &str) -> Result<Self, DubboError> {
        Provider::with(key, "dubbo", &Parameters::new(application, parameters).map(Arc::new))
    }

    /// Reads an entry: an interface's key in Dubbo's own form `interface[:version[:group]]`, and optionally `?` and
    /// parameters of its own. `protocol` is the default.
    ///
    /// # Errors
    /// See [`DubboError`]. An error in the key is reported before one in the parameters.
    pub(in crate::format) fn with(
        entry: &str,
        protocol: &'static str,
        shared: &Result<Arc<Parameters>, DubboError>,
    ) -> Result<Self, DubboError> {
        let (key, query) = entry.split_once('?').unwrap_or((entry, ""));
        let invalid = |reason: String| DubboError::Entry { entry: shortened(key), reason };
        let mut parts = key.splitn(3, ':');
        let interface = parts.next().unwrap_or_default();
        if !interface.split('.').all(is_java_identifier) {
            return Err(DubboError::Interface(shortened(interface.split('=').next().unwrap_or_default())));
        }
        if SIBLINGS.contains(&interface) {
            return Err(DubboError::Sibling(interface.to_owned()));
        }
        let version = parts.next().unwrap_or_default();
        let group = parts.next().unwrap_or_default();
        for (name, part, value) in [("version", KeyPart::Version, version), ("group", KeyPart::Group, group)]
        {
            if !value.is_empty() {
                check_value(name, value).map_err(|reason| DubboError::Key { part, reason })?;
            }
        }
        if group.contains('/') {
            return Err(invalid("calls fail if a group contains '/'".to_owned()));
        }
        let (location, shared) = own_parameters(query, protocol, shared.clone()?).map_err(invalid)?;
        let provider = Provider::of(interface, version, group, location, shared);
        let Provider { own, shared, location, .. } = &provider;
        let longest = Host::Ip(Ipv6Addr::from([0xff; 16]).into()).with_port(u16::MAX);
        let not_overridden = own.iter().filter(|(name, _)| !shared.values.contains_key(**name));
        let not_overridden = not_overridden.map(|(name, value)| encode_parameter(name, value));
        match encode_url(location, &longest, interface, not_overridden).len() + shared.encoded_bytes {
            bytes if bytes > MAX_URL_BYTES && !query.is_empty() => {
                Err(invalid(DubboError::TooLong(bytes).to_string()))
            }
            bytes if bytes > MAX_URL_BYTES => Err(DubboError::TooLong(bytes)),
            _ => Ok(provider),
        }
    }

    /// A provider with these parts, which are not checked. The version and the group may be empty.
    pub(in crate::format) fn of(
        interface: &str,
        version: &str,
        group: &str,
        location: Location,
        shared: Arc<Parameters>,
    ) -> Self {
        let own = [
            ("anyhost", "true"),
            ("deprecated", "false"),
            ("dubbo", "2.0.2"),
            ("dynamic", "true"),
            ("generic", "false"),
            ("group", group),
            ("interface", interface),
            ("side", "provider"),
            ("version", version),
        ];
        let own = own.into_iter().filter(|(_, value)| !value.is_empty());
        let own = own.map(|(name, value)| (name, value.to_owned())).collect();
        Provider {
            interface: interface.to_owned(),
            own,
            shared,
            location,
            encoded: OnceLock::new(),
            facts: OnceLock::new(),
        }
    }

    /// The provider without these parameters; `None` if it must not be published without one of them.
    pub(in crate::format) fn without(&self, refused: &BTreeSet<&str>) -> Option<Self> {
        if self.location.needs_grant() && refused.contains("protocol") {
            return None;
        }
        Some(Provider {
            shared: Arc::new(self.shared.without(refused)?),
            encoded: OnceLock::new(),
            facts: OnceLock::new(),
            ..self.clone()
        })
    }

    /// The interface's own parameters that a rule must grant. Other protocols than Dubbo's own load other decoders.
    pub(in crate::format) fn claimed_parameters(&self) -> impl Iterator<Item = NameClaim<'_>> {
        let own = self.shared.own_to_be_granted.iter().map(String::as_str);
        own.chain(self.location.needs_grant().then_some("protocol")).map(NameClaim::from)
    }

    /// The token that consumers must present.
    pub(in crate::format) fn token(&self) -> Option<&str> {
        self.parameter("token").or_else(|| self.parameter("default.token"))
    }

    /// All parameters, by name.
    pub(in crate::format) fn parameters(&self) -> BTreeMap<&str, &str> {
        let own = self.own.iter().map(|(name, value)| (*name, value.as_str()));
        own.chain(self.shared.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))).collect()
    }

    /// `[group/]interface[:version]:protocol` (`MetadataInfo.ServiceInfo.getMatchKey`).
    pub(in crate::format) fn key(&self) -> String {
        let protocol = &self.location.protocol;
        let group = self.parameter("group").map(|group| format!("{group}/")).unwrap_or_default();
        let version = self.parameter("version").map(|version| format!(":{version}")).unwrap_or_default();
        format!("{group}{}{version}:{protocol}", self.interface)
    }

    /// The errors of the parameters that were left out, for the annotations with the entries and with the parameters.
    pub(in crate::format) fn left_out(
        &self,
        entries: &'static str,
        parameters: &'static str,
    ) -> Vec<BadAnnotation> {
        let shared = self.shared.left_out.iter().map(|error| (parameters, error));
        let all = shared.chain(self.shared.own_left_out.iter().map(|error| (entries, error)));
        all.map(|(annotation, error)| BadAnnotation { annotation, reason: error.clone().into() }).collect()
    }

    /// The value of a parameter.
    pub(in crate::format) fn parameter(&self, name: &str) -> Option<&str> {
        self.shared.values.get(name).or_else(|| self.own.get(name)).map(String::as_str)
    }

    /// The parameters that annotations or a registration have set.
    fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.shared.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The parameters of a single provider: where it runs, and whether it drains. The topology leaves out what
    /// consumers cannot read and what the Service's annotation sets itself.
    fn of_instance<'a>(&self, instance: &Instance<'a>) -> Vec<(&'static str, &'a str)> {
        let mut bytes = 0;
        let topology = instance.topology.iter().map(|(name, value)| (*name, value.as_str()));
        let mut parameters: Vec<_> = topology
            .filter(|(name, value)| {
                let is_readable = self.parameter(name).is_none() && check_value(name, value).is_ok();
                bytes += if is_readable { form_encode(value).len() } else { 0 };
                is_readable && bytes <= MAX_TOPOLOGY_BYTES
            })
            .collect();
        match (instance.drain, instance.is_draining) {
            (Some(Drain::Weight), true) => parameters.push((WEIGHT, "0")),
            (Some(Drain::Weight), false) if self.parameter(WEIGHT).is_none() => {
                parameters.push((WEIGHT, DEFAULT_WEIGHT));
            }
            (Some(Drain::Disable), true) => parameters.push(("disabled", "true")),
            _ => {}
        }
        parameters
    }

    #[cfg(test)]
    fn url(&self, address: &str, more: &[(&str, &str)]) -> String {
        self.encode(address, more, None)
    }

    /// The encoded URL. The parameters are sorted, except that `anyhost` always comes first.
    fn encode(&self, address: &str, more: &[(&str, &str)], share: Option<UrlShare>) -> String {
        let encode = |(name, value): (&str, &str)| (name.to_owned(), encode_parameter(name, value));
        let shared = self.encoded.get_or_init(|| self.parameters().into_iter().map(encode).collect());
        let own: Vec<_> = more.iter().copied().map(encode).collect();
        let mut all = Vec::with_capacity(shared.len() + own.len());
        all.extend(shared.iter().filter(|(name, _)| more.iter().all(|parameter| parameter.0 != name)));
        for one in &own {
            all.insert(all.partition_point(|(name, _)| *name < one.0), one);
        }
        if let Some(first) = all.iter().position(|(name, _)| name == FIRST) {
            all[..=first].rotate_right(1);
        }
        all.retain(|(name, value)| !share.is_some_and(|share| share.replaces(name, value)));
        let mut all = Vec::from_iter(all.into_iter().map(|(_, encoded)| encoded.as_str()));
        let of_share = share.map(UrlShare::encoded).unwrap_or_default();
        insert_sorted(&mut all, &of_share);
        protected(encode_url(&self.location, address, &self.interface, all.into_iter()))
    }
}

fn encode_parameter(name: &str, value: &str) -> String {
    form_encode_all([name, "=", value])
}

/// `parameters` are encoded already.
fn encode_url(
    location: &Location,
    address: &str,
    interface: &str,
    parameters: impl Iterator<Item = impl AsRef<str>>,
) -> String {
    let path = location.path.as_deref().unwrap_or(interface);
    let mut url = form_encode_all([&location.protocol, "://", address, "/", path]);
    url.reserve(512);
    for (index, parameter) in parameters.enumerate() {
        url.push_str(if index == 0 { "%3F" } else { "%26" });
        url.push_str(parameter.as_ref());
    }
    url
}

fn is_java_identifier(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$');
    !text.is_empty() && !text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(is_part)
}

pub(in crate::format) fn read_parameter<'p>(
    index: usize,
    name: &'p str,
    value: Option<&'p str>,
) -> Result<(&'p str, &'p str), DubboError> {
    let value = match value {
        Some(value) if !name.is_empty() && !value.is_empty() => value,
        _ => return Err(DubboError::malformed(index)),
    };
    if let Some(reason) = cut(name) {
        return Err(DubboError::Name { name: shortened(name), reason });
    }
    if RESERVED.contains(&name) {
        return Err(DubboError::Reserved(name.to_owned()));
    }
    if STRIPPED.iter().any(|&stripped| name.ends_with(stripped) && name != stripped) {
        return Err(DubboError::Stripped(shortened(name)));
    }
    check_value(name, value).map_err(|reason| DubboError::Value { name: shortened(name), reason })?;
    Ok((name, value))
}

pub(in crate::format) fn check_value(name: &str, value: &str) -> Result<(), TextError> {
    if value.is_empty() {
        return Err(TextError::Empty);
    }
    if let Some(reason) = cut(value) {
        return Err(reason);
    }
    if STRIPPED.iter().any(|stripped| value.contains(&format!("{stripped}="))) {
        return Err(TextError::Stripped);
    }
    if name == "version" && value == "0.0.0" {
        return Err(TextError::NoVersion);
    }
    Ok(())
}

fn cut(text: &str) -> Option<TextError> {
    text.contains(|c: char| matches!(c, '&' | ';') || c.is_control()).then_some(TextError::Cut)
}

pub(in crate::format) fn form_encode(text: &str) -> String {
    form_encode_all([text])
}

/// Encodes the concatenation of these texts as `java.net.URLEncoder` does.
fn form_encode_all<const N: usize>(texts: [&str; N]) -> String {
    let mut encoded = String::with_capacity(texts.iter().map(|text| 2 * text.len() + 4).sum());
    for text in texts {
        // The start of the characters that need no escape and have not been copied yet.
        let mut plain = 0;
        for (at, byte) in text.bytes().enumerate() {
            if !matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' | b'*' | b'_') {
                if plain < at {
                    encoded.push_str(&text[plain..at]);
                }
                encoded.push_str(if byte == b' ' { "+" } else { percent_encode_byte(byte) });
                plain = at + 1;
            }
        }
        encoded.push_str(&text[plain..]);
    }
    encoded
}

/// The interface that a child of the root stands for. Consumers only look in the directory that Dubbo itself creates,
/// so a name with another encoding is ignored.
fn interface(child: &str) -> Option<String> {
    if child.len() > MAX_RECORD_BYTES || SIBLINGS.contains(&child) {
        return None;
    }
    form_decode(child).ok().filter(|interface| !interface.is_empty() && form_encode(interface) == child)
}

/// The time when a provider started, from the name of its znode.
fn first_ready(name: &str) -> Option<i64> {
    encoded_number(name, READY).or_else(|| encoded_number(name, TIMESTAMP))
}

/// The host and port in the name of a provider's znode.
pub fn address(name: &str) -> Option<(Host, u16)> {
    // The bridge's own URLs are long, and need not be decoded as a whole.
    let mut slashes =
        name.as_bytes().windows(3).enumerate().filter(|(_, bytes)| matches!(bytes, [b'%', b'2', b'F']));
    let name = slashes.nth(2).map_or(name, |(path, _)| &name[..path]);
    let mut url = Vec::with_capacity(name.len());
    url.extend(percent_decode_str(name));
    let url = str::from_utf8(&url).ok()?;
    let authority = url.split_once(':')?.1.strip_prefix("//")?.split('/').next()?;
    Host::parse_with_port(authority)
}

#[cfg(test)]
mod tests;
