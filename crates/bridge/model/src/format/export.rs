//! What a provider exports, according to its own registration, and the annotations that publish the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::curator_options::{DEFAULT_URI_SPEC, UriSpec, normalized};
use super::dubbo::application as dubbo3;
use super::dubbo::url::{Url, decoded, provider_at};
use super::registered::{Unreadable, json, member_port};
use super::{Format, spring};
use crate::list::is_separator;
use crate::objects::Host;

/// One registration, without its host and without anything else that differs between equal providers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Export {
    /// [`Format::Dubbo`], [`Format::Curator`] or [`Format::Spring`]; [`Format::Dubbo3`] for an interface of an application.
    pub format: Format,
    /// The service; for Dubbo, `interface[:version[:group]]`.
    pub name: Box<str>,
    /// The provider's port.
    pub port: u16,
    /// The provider's port for TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssl_port: Option<u16>,
    /// Whether the provider has taken itself out of service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disabled: bool,
    /// Sorted by name. For Dubbo: `application`, `protocol` and `path` unless they have their defaults, and the
    /// parameters that consumers read. For the others: `payload` or `metadata` as JSON, and `uri-spec`.
    pub settings: Box<[(Box<str>, Box<str>)]>,
}

/// An export, and the port of a Service that leads to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceExport {
    /// What is provided.
    pub export: Arc<Export>,
    /// The Service's port.
    pub port: u16,
}

/// Dubbo parameters that the bridge sets itself, that are part of the key, or that only the provider reads. A name that
/// ends with a dot is a prefix.
const NOT_EXPORTED: [&str; 58] = [
    "REGISTRY_CLUSTER",
    "accepts",
    "accesslog",
    "anyhost",
    "background",
    "bean.name",
    "bind.",
    "category",
    "corethreads",
    "default",
    "delay",
    "disabled",
    "dispatcher",
    "dynamic",
    "enabled",
    "executor-management-mode",
    "export",
    "file-cache",
    "file.cache",
    "group",
    "interface",
    "iothreads",
    "ipv6",
    "logger",
    "mapped-application",
    "mapping-type",
    "metadata-service-port",
    "metadata-service-protocol",
    "metadata-type",
    "monitor",
    "path",
    "pid",
    "port",
    "protocol",
    "providerAddresses",
    "qos.",
    "queues",
    "register",
    "register-consumer",
    "register-mode",
    "registry-type",
    "scope",
    "server",
    "service-name-mapping",
    "service.filter",
    "service.name",
    "side",
    "subscribe",
    "threadname",
    "threadpool",
    "threads",
    "timestamp",
    "unloadClusterRelated",
    "version",
    super::seniority::CREATED,
    super::ramp::READY,
    super::weighting::MARK,
    super::ramp::WARM,
];
/// Dubbo parameters with the values that every published provider has.
const DEFAULTS: [(&str, &str); 3] = [("deprecated", "false"), ("dubbo", "2.0.2"), ("generic", "false")];
/// The characters that would end a parameter or an entry.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'&').add(b'=').add(b'?').add(b';');

impl Export {
    /// Reads a znode below the root of [`Format::Dubbo`], or of [`Format::Curator`] and the formats that share it.
    /// `service` is the result of [`Format::service_of`] for its directory.
    ///
    /// # Errors
    /// The znode is not a registration. An instance of a Dubbo 3 application is none, since it names no interfaces.
    pub fn read(root: Format, service: &str, name: &str, data: &[u8]) -> Result<(Host, Export), Unreadable> {
        let text = (root == Format::Dubbo).then(|| decoded(name)).transpose()?;
        let url = text.as_deref().map(Url::of).transpose()?;
        let registered = match &url {
            Some(url) => provider_at(service, url)?,
            None => root.instance(service, name, data)?,
        };
        let mut export = Export::new(root, registered.service, registered.port);
        export.is_disabled = !registered.ready;
        let settings = match &url {
            Some(url) => export.read_url(service, url),
            None => export.read_instance(data)?,
        };
        Ok((registered.host, export.with(settings)))
    }

    /// The export of a Dubbo provider with this URL.
    pub(super) fn of_url(interface: &str, service: String, port: u16, url: &Url<'_>) -> Export {
        let mut export = Export::new(Format::Dubbo, service, port);
        let settings = export.read_url(interface, url);
        export.with(settings)
    }

    /// The interfaces in the metadata of a Dubbo 3 instance. Those that cannot be read are left out.
    pub fn read_application(application: &str, instance: &[u8], metadata: &[u8]) -> Vec<Export> {
        let metadata: Value = serde_json::from_slice(metadata).unwrap_or_default();
        let ports = Format::Dubbo3.protocols("", instance);
        let read = |service: &Value| {
            let interface = service["name"].as_str()?;
            let protocol = service["protocol"].as_str()?;
            let parameters = service["params"].as_object().into_iter().flatten();
            let parameters = parameters.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
            let key =
                ["version", "group"].into_iter().filter_map(|name| Some((name, service[name].as_str()?)));
            let parameters = parameters.chain(key).chain([("application", application)]).collect();
            let url = Url::new(protocol, service["path"].as_str().unwrap_or_default(), parameters);
            // The metadata of Dubbo 3.0 has no ports.
            let of_instance = ports.iter().find(|(_, its)| *its == protocol).map(|(port, _)| *port);
            let port = member_port(service.get("port")).ok().or(of_instance)?;
            let mut export = Export::new(Format::Dubbo3, url.service(interface).ok()?, port);
            let settings = export.read_url(interface, &url);
            Some(export.with(settings))
        };
        metadata["services"].as_object().into_iter().flat_map(|all| all.values()).filter_map(read).collect()
    }

    /// An export without settings.
    pub fn new(format: Format, name: String, port: u16) -> Self {
        Export {
            format,
            name: name.into(),
            port,
            ssl_port: None,
            is_disabled: false,
            settings: Box::default(),
        }
    }

    /// A Dubbo 3 application without any interface. Its name is empty.
    pub fn of_application(application: &str, port: u16) -> Self {
        let settings = [("application".to_owned(), application.to_owned())];
        Export::new(Format::Dubbo3, String::new(), port).with(settings.into())
    }

    /// This export with these settings in place of its own.
    pub fn with(self, settings: BTreeMap<String, String>) -> Self {
        Export {
            settings: settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            ..self
        }
    }

    fn read_url(&mut self, interface: &str, url: &Url<'_>) -> BTreeMap<String, String> {
        // A weight of 0 is published as it is.
        self.is_disabled =
            url.parameter("enabled") == Some("false") || url.parameter("disabled") == Some("true");
        let is_exported = |&(name, value): &(&str, &str)| {
            let name = name.strip_prefix("default.").unwrap_or(name);
            let is_listed =
                |listed: &&str| name == *listed || listed.ends_with('.') && name.starts_with(listed);
            // Dubbo 3 spells out these defaults for each method that has a setting.
            let is_of_method = value == "true" && (name.ends_with(".return") || name.ends_with(".sent"));
            !NOT_EXPORTED.iter().any(is_listed) && !DEFAULTS.contains(&(name, value)) && !is_of_method
        };
        let protocol = (url.protocol != "dubbo").then_some(("protocol", url.protocol));
        let path = (url.path != interface && !url.path.is_empty()).then_some(("path", url.path));
        // The key has such a version only in an escaped form.
        let version = url.parameter("version").filter(|version| version.contains(':'));
        // Some consumers trim names, so a blank must not hide one from the rules.
        let all = url.parameters().map(|(name, value)| (name.trim_matches(|c| c <= ' '), value));
        let all = all
            // Dubbo 3 can read the value of a parameter without a name as another one, which no rule has granted.
            .filter(|(name, _)| !name.is_empty())
            .filter(is_exported)
            .chain(protocol)
            .chain(path)
            .chain(version.map(|version| ("version", version)));
        all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn read_instance(&mut self, data: &[u8]) -> Result<BTreeMap<String, String>, Unreadable> {
        let mut record = json(data)?;
        let mut settings = BTreeMap::new();
        self.ssl_port = member_port(record.get("sslPort")).ok();
        let payload = record.remove("payload").unwrap_or_default();
        match payload["@class"].as_str() {
            Some(dubbo3::CLASS) => {
                return Err(Unreadable::NotProvider { what: "payload", value: dubbo3::CLASS.to_owned() });
            }
            Some(spring::CLASS) => {
                self.format = Format::Spring;
                let mut metadata = payload["metadata"].as_object().cloned().unwrap_or_default();
                metadata.retain(|name, value| name != spring::STATUS && value.is_string());
                if !metadata.is_empty() {
                    settings.insert("metadata".to_owned(), Value::Object(metadata).to_string());
                }
            }
            _ if payload.is_null() => {}
            _ => {
                let members: BTreeMap<String, &RawValue> = serde_json::from_slice(data).unwrap_or_default();
                let exact = members.get("payload").map(|raw| normalized(raw).to_string());
                settings.insert("payload".to_owned(), exact.unwrap_or_else(|| payload.to_string()));
            }
        }
        let uri_spec =
            record.remove("uriSpec").and_then(|value| serde_json::from_value::<UriSpec>(value).ok());
        let uri_spec = uri_spec
            .map(|uri_spec| uri_spec.text())
            .filter(|text| text != DEFAULT_URI_SPEC && !text.is_empty());
        settings.extend(uri_spec.map(|text| ("uri-spec".to_owned(), text)));
        Ok(settings)
    }

    /// The value of a setting.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|(its, _)| **its == *name).map(|(_, value)| &**value)
    }

    /// The name that a rule must grant: the service or the interface.
    pub fn claim(&self) -> &str {
        let format = if self.format == Format::Dubbo3 { Format::Dubbo } else { self.format };
        format.identity(&self.name)[0]
    }

    /// The settings of a Dubbo provider that are neither its application nor a part of its key or location.
    pub fn dubbo_parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.settings.iter().map(|(name, value)| (&**name, &**value));
        all.filter(|(name, _)| !["application", "path", "protocol", "version"].contains(name))
    }

    /// A provider's newer registration with the same key replaces this one.
    pub fn key(&self) -> (Format, &str, u16, Option<&str>) {
        (self.format, &self.name, self.port, self.setting("protocol"))
    }

    /// About how much memory it takes.
    pub fn bytes(&self) -> usize {
        let settings = self.settings.iter().map(|(name, value)| 32 + name.len() + value.len());
        size_of::<Self>() + self.name.len() + settings.sum::<usize>()
    }

    /// The entry of the annotation `dubbo`.
    fn entry(&self, port: Option<u16>) -> String {
        let escaped = |text| utf8_percent_encode(text, ESCAPED).to_string();
        let settings = self.settings.iter().filter(|(name, _)| &**name != "application");
        let parameters = settings.map(|(name, value)| {
            // A class after a comma would be taken for the next interface.
            let comma = if value.contains('.') { "%2C" } else { "," };
            format!("{}={}", escaped(name), escaped(value).replace(',', comma))
        });
        let query: Vec<_> = parameters.chain(port.map(|port| format!("port={port}"))).collect();
        // A key with '&' is invalid, so that no registration can add another entry.
        let key = self.name.replace(|c| is_separator(c) || "?：\"'“‘".contains(c), "&");
        match query.join("&") {
            query if query.is_empty() => key,
            // A comma at the end would be taken for a separator.
            query if query.ends_with(',') => format!("{key}?{query}&"),
            query => format!("{key}?{query}"),
        }
    }
}

/// The annotations that publish these exports of one provider, without their prefix. All Dubbo interfaces are one set of
/// annotations, and every other export is a set of its own. `service_port` maps a provider's port to the Service's.
/// Exports that are disabled, or have a port without such a mapping, are left out.
pub fn annotations_of<'e>(
    exports: impl IntoIterator<Item = &'e Export>,
    service_port: impl Fn(u16) -> Option<u16>,
) -> Vec<(Format, BTreeMap<String, String>)> {
    let mut sets = Vec::new();
    let mut interfaces = Vec::new();
    for export in exports.into_iter().filter(|export| !export.is_disabled) {
        let format = export.format;
        let (Some(port), ssl_port) = (service_port(export.port), export.ssl_port.map(&service_port)) else {
            continue;
        };
        if format == Format::Dubbo {
            interfaces.push((export, port));
        } else if ssl_port != Some(None) {
            let ports = [("port", Some(port)), ("ssl-port", ssl_port.flatten())].into_iter();
            let ports = ports.filter_map(|(name, port)| Some((name, port?.to_string())));
            let options =
                export.settings.iter().map(|(name, value)| (&**name, value.to_string())).chain(ports);
            let options = options.map(|(name, value)| (format!("{format}-{name}"), value));
            sets.push((format, options.chain([(format.to_string(), export.name.to_string())]).collect()));
        }
    }
    if let Some(&(first, port)) = interfaces.first() {
        let has_one_port = interfaces.iter().all(|(_, other)| *other == port);
        let entries = interfaces.iter().map(|(export, port)| export.entry((!has_one_port).then_some(*port)));
        let entries = Vec::from_iter(entries.collect::<BTreeSet<_>>()).join("\n");
        let application = first.setting("application").map(|name| ("dubbo-application", name.to_owned()));
        let set = [("dubbo", entries), ("dubbo-port", port.to_string())].into_iter().chain(application);
        sets.push((Format::Dubbo, set.map(|(name, value)| (name.to_owned(), value)).collect()));
    }
    sets
}
