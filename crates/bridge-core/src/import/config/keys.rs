//! The keys of an import in the configuration file, with their documentation and defaults.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;

use super::{Import, PortRange, PortText};
use crate::format::Format;
use crate::import::annotations::{APP_PROTOCOL, AppProtocols, HEADLESS};
use crate::import::naming::NameTemplate;
use crate::import::ports::ServicePorts;
use crate::model::{Cidr, EnsembleName, ZnodePath};
use crate::rules::{Pattern, anything};

/// Imports services from one root of a registry. Clients that may write below that root can only register
/// what this import admits.
#[derive(Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[schemars(rename = "Import")]
pub(super) struct ImportKeys {
    /// The import's name. Its Services have it in the label `zoobridge.io/import`.
    name: String,
    /// The ensemble to import from.
    #[serde(default)]
    ensemble: EnsembleName,
    /// The format of the instances.
    format: Format,
    /// Whether the children of the root are elections. Each becomes a Service whose only endpoint is the leader.
    #[serde(default)]
    election: bool,
    /// The parent znode of the services or interfaces.
    #[schemars(with = "String")]
    #[serde(deserialize_with = "crate::model::value::path")]
    root: ZnodePath,
    /// The namespace where its Services are created. It may contain `{name}`, `{version}` and `{group}` after a fixed
    /// prefix.
    namespace: NameTemplate,
    /// The names of its Services, which may contain `{name}`, `{version}` and `{group}`. By default they derive from
    /// the registered names.
    #[serde(default)]
    service: Option<NameTemplate>,
    /// Labels to add to its Services.
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// Annotations to add to its Services.
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    /// Whether to merge endpoints with other imports that have a Service of the same name and also set `join`.
    /// Otherwise the first import owns the Service while it has instances.
    #[serde(default)]
    join: bool,
    /// Shell patterns for the services or Dubbo interfaces to import, by their path below the root.
    #[serde(default = "anything")]
    names: Vec<Pattern>,
    /// The CIDR ranges that endpoint addresses must be in. There is no default, since any client that can write to the
    /// registry could otherwise direct traffic anywhere. Loopback, link-local, multicast and reserved addresses are
    /// always refused.
    #[schemars(with = "Vec<String>")]
    addresses: Vec<Cidr>,
    /// The allowed ports and port ranges, such as `8080` or `20880-20890`. By default, all ports.
    #[serde(default = "all_ports")]
    #[schemars(with = "Vec<PortText>")]
    ports: Vec<PortRange>,
    /// The port of its Services, or one for each protocol: `{dubbo: 20880, rest: 80}`. By default a Service gets the
    /// lowest port of its instances when it is created, and keeps it.
    #[serde(default)]
    service_port: Option<ServicePorts>,
    /// Whether its Services have no cluster IP, so that DNS returns the addresses of the ready instances. It applies
    /// when a Service is created.
    #[serde(default)]
    headless: bool,
    /// The `appProtocol` of the ports of its Services, or one for each protocol: `{tri: grpc, rest: http}`. By default,
    /// new ports for `tri` and `grpc` get `kubernetes.io/h2c`.
    #[serde(default)]
    app_protocol: Option<AppProtocols>,
    /// Whether to also write `Endpoints`, for clients that do not read EndpointSlices. Disabling this leaves existing
    /// ones in place.
    #[serde(default)]
    endpoints: bool,
    /// Whether to import instances that are not ephemeral. Their znodes outlive their process.
    #[serde(default)]
    static_instances: bool,
    /// Whether to resolve instances that are registered by host name. Otherwise they are refused.
    #[serde(default)]
    resolve_names: bool,
    /// How long to keep a Service without instances after its directory has disappeared, or has only other versions. `0s`
    /// also disables the import's holds.
    #[serde(default = "keep_for", deserialize_with = "crate::model::value::duration")]
    #[schemars(with = "String")]
    keep_for: Duration,
    /// The maximum number of API server writes per second, with a burst of ten seconds' worth.
    #[serde(default = "writes_per_second")]
    writes_per_second: NonZeroU32,
    /// The maximum number of Services.
    #[serde(default = "max_services")]
    max_services: usize,
    /// The maximum number of endpoints per Service.
    #[serde(default = "max_endpoints")]
    max_endpoints: usize,
}

impl From<ImportKeys> for Import {
    fn from(mut keys: ImportKeys) -> Self {
        keys.annotations.extend(keys.headless.then(|| (HEADLESS.to_owned(), "true".to_owned())));
        keys.annotations.extend(keys.app_protocol.map(|names| (APP_PROTOCOL.to_owned(), names.annotation())));
        Import {
            name: keys.name,
            ensemble: keys.ensemble,
            format: keys.format,
            election: keys.election,
            root: keys.root,
            namespace: keys.namespace,
            service: keys.service,
            labels: keys.labels,
            annotations: keys.annotations,
            join: keys.join,
            names: keys.names,
            addresses: keys.addresses,
            ports: keys.ports,
            service_port: keys.service_port,
            endpoints: keys.endpoints,
            static_instances: keys.static_instances,
            resolve_names: keys.resolve_names,
            keep_for: keys.keep_for,
            writes_per_second: keys.writes_per_second,
            max_services: keys.max_services,
            max_endpoints: keys.max_endpoints,
        }
    }
}

impl JsonSchema for Import {
    fn schema_name() -> Cow<'static, str> {
        ImportKeys::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        ImportKeys::json_schema(generator)
    }
}

fn all_ports() -> Vec<PortRange> {
    vec![PortRange::ALL]
}

fn keep_for() -> Duration {
    Duration::from_secs(24 * 60 * 60)
}

fn writes_per_second() -> NonZeroU32 {
    NonZeroU32::MIN.saturating_add(199)
}

fn max_services() -> usize {
    1_000
}

fn max_endpoints() -> usize {
    1_000
}
