//! The workload of a Spring Cloud application: it stops registering, and annotations describe its instances.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use zoobridge_model::Host;
use zoobridge_model::format::credentials::may_have_a_credential;
use zoobridge_model::format::{Export, shortened};

use super::address::connect_string;
use super::metadata::{Metadata, common_metadata, names_host};
use super::moved_pod::{Framework, moved_pod, variable_of};
use super::workload::{Service, Variable, Workload};
use super::{ManifestOptions, Note, Obstacle, Registration, RegistrationKind};
use crate::adopt::{claims, prefixed};
use crate::exports::behavior;
use crate::request::{ANNOTATION, Annotations, ExportSource};

/// The default of `server.port`.
const DEFAULT_PORT: u16 = 8080;
/// Below the actuator. Unlike `/health`, it does not fail with the application's dependencies.
const READINESS: &str = "/health/readiness";
/// It stands for a hidden value. Neither the bridge nor the chart accepts it.
const HIDDEN: &str = "VALUE";
/// It stands for a hidden URI template. The bridge refuses the unmatched brace.
const HIDDEN_TEMPLATE: &str = "{VALUE";

pub(super) fn workload(
    application: &str,
    registrations: &[&Registration<'_>],
    options: &ManifestOptions,
    notes: &mut Vec<Note>,
) -> Result<Workload, Obstacle> {
    if options.has_host_ports {
        return Err(Obstacle::HostPorts);
    }
    let instances = instances(registrations)?;
    let metadata = common_metadata(application, &instances, notes)?;
    let export = common_export(application, &instances, options.port)?;
    let Export { port, ssl_port, .. } = export;
    let mut uri_spec = export.setting("uri-spec");
    if !options.shows_metadata && uri_spec.is_some_and(has_own_text) {
        notes.push(Note::HiddenTemplate);
        uri_spec = Some(HIDDEN_TEMPLATE);
    }
    let actuator = Actuator::of(options.shows_metadata.then_some(&metadata), &instances);
    let pod = moved_pod(Framework::SpringCloud(Some(port)), !options.is_old_kubernetes)?;
    let mut workload = Workload {
        service: Service {
            annotations: Annotations::from([(ANNOTATION.to_owned(), ExportSource::Pod.name().to_owned())]),
            ports: vec![("http".to_owned(), port)],
            ..Service::default()
        },
        probe: actuator.probe(&export, uri_spec.unwrap_or_default(), notes),
        drain_seconds: pod.drain_seconds,
        hook: pod.hook,
        chart_values: json!({"formats": ["spring"], "spring": {"name": application, "port": port}}),
        ..Workload::default()
    };
    let second_port = ssl_port.filter(|ssl_port| *ssl_port != port);
    if let Some(second) = second_port {
        workload.service.ports.push(("https".to_owned(), second));
        workload.service.annotations.insert("spring-port".to_owned(), port.to_string());
    }

    let pod_annotations = &mut workload.pod_annotations;
    pod_annotations.extend(ssl_port.map(|port| ("spring-ssl-port".to_owned(), port.to_string())));
    pod_annotations.extend(uri_spec.map(|text| ("spring-uri-spec".to_owned(), text.to_owned())));
    // The chart has values of their own for the other annotations.
    if !pod_annotations.is_empty() {
        workload.chart_values["podAnnotations"] = prefixed(pod_annotations);
    }
    pod_annotations.insert("spring".to_owned(), application.to_owned());
    if !metadata.is_empty() {
        notes.extend((!options.shows_metadata).then_some(Note::HiddenMetadata));
        let (annotation, value) = metadata_texts(&metadata, options.shows_metadata);
        pod_annotations.insert("spring-metadata".to_owned(), annotation);
        workload.chart_values["spring"]["metadata"] = value;
    }

    // On a VM, these often come from a start script. Without a registration, nothing at the start needs ZooKeeper, so
    // a pod with the default `localhost:2181` would be published, and fail only in its own calls.
    let variables = &mut workload.variables;
    let servers = connect_string(options, notes)?;
    variables.extend(servers.map(|servers| Variable::own("SPRING_CLOUD_ZOOKEEPER_CONNECTSTRING", &servers)));
    // With two ports, it is unknown which of them is `server.port`.
    let is_default = port == DEFAULT_PORT && instances.iter().all(|(_, export)| export.port == DEFAULT_PORT);
    if !is_default && second_port.is_none() {
        variables.push(Variable::own("SERVER_PORT", &port.to_string()));
    }
    variables.extend(actuator.port.map(|port| Variable::own("MANAGEMENT_SERVER_PORT", &port.to_string())));

    let mut marked = Vec::from_iter(
        pod.properties.iter().map(|(name, value)| Variable::marked(&variable_of(name), value)),
    );
    // It follows the port, as in the example chart. Another order would restart the pods of a manifest that is printed again.
    marked.insert(1, Variable::marked("SPRING_APPLICATION_NAME", application));
    variables.extend(marked);
    Ok(workload)
}

fn instances<'r>(registrations: &[&Registration<'r>]) -> Result<Vec<(&'r Host, &'r Export)>, Obstacle> {
    let instance = |registration: &&Registration<'r>| match registration.kind {
        RegistrationKind::Spring(Some(export)) => Ok((registration.host, export)),
        _ => Err(Obstacle::Annotations("they are too large".to_owned())),
    };
    registrations.iter().map(instance).collect()
}

/// What all instances register besides their metadata, at the port of the pods if that is known.
fn common_export(
    application: &str,
    instances: &[(&Host, &Export)],
    port_of_pods: Option<u16>,
) -> Result<Export, Obstacle> {
    let mut exports = BTreeSet::new();
    for &(host, export) in instances {
        if export.setting("uri-spec").is_some_and(|template| names_host(template, host, application)) {
            return Err(Obstacle::OfOneInstance("uri-spec".to_owned()));
        }
        let port = port_of_pods.unwrap_or(export.port);
        let ssl_port = export.ssl_port.map(|ssl_port| if ssl_port == export.port { port } else { ssl_port });
        let settings = export.settings.iter().filter(|(name, _)| &**name != "metadata").cloned().collect();
        exports.insert(Export { port, ssl_port, settings, is_disabled: false, ..export.clone() });
    }
    let first = exports.pop_first().ok_or(Obstacle::NotRegistered)?;
    let settings = BTreeSet::from_iter(behavior(&first));
    for other in &exports {
        if other.port != first.port {
            return Err(Obstacle::Ports(format!("{}, {}", first.port, other.port)));
        }
        if let Some((setting, _)) =
            settings.symmetric_difference(&BTreeSet::from_iter(behavior(other))).next()
        {
            return Err(Obstacle::InstancesDiffer(shortened(setting)));
        }
    }
    // Any parameter may be a key.
    if first.setting("uri-spec").is_some_and(|uri| uri.contains('?') || may_have_a_credential(uri)) {
        return Err(Obstacle::CredentialInUri);
    }
    // The pods have no more metadata than any one instance.
    for (_, export) in instances.iter().take(1) {
        let enabled = Export { is_disabled: false, ..(*export).clone() };
        let granted =
            claims(&enabled, ExportSource::Service).map_err(|why| Obstacle::Annotations(shortened(&why)))?;
        // Kubernetes and Spring would expand `$` in the variable with the name.
        if !granted.names.contains(application) || application.contains('$') {
            return Err(Obstacle::Annotations("its name would be read as another one".to_owned()));
        }
    }
    Ok(first)
}

/// Whether a URI template has more than a scheme and Curator's variables. Any other part may be a key.
fn has_own_text(template: &str) -> bool {
    let known = ["", "http", "https", "{scheme}", "{address}", "{port}", "{ssl-port}"];
    !template.split([':', '/']).all(|part| known.contains(&part))
}

/// The metadata as an annotation, and as a value of the chart.
fn metadata_texts(metadata: &Metadata, shows_values: bool) -> (String, Value) {
    if shows_values {
        return (json!(metadata).to_string(), json!(metadata));
    }
    let members = Vec::from_iter(metadata.keys().map(|key| format!("{}:{HIDDEN}", json!(key))));
    (
        format!("{{{}}}", members.join(",")),
        metadata.keys().map(|key| (key.clone(), json!([HIDDEN]))).collect(),
    )
}

/// Where the metadata says that the actuator is, with the keys that Spring Boot Admin reads.
struct Actuator<'m> {
    /// A port of its own.
    port: Option<u16>,
    /// Its whole path.
    path: Option<&'m str>,
}

impl<'m> Actuator<'m> {
    fn of(metadata: Option<&'m Metadata>, instances: &[(&Host, &Export)]) -> Self {
        let value = |key: &str| metadata?.get(key).map(String::as_str);
        let is_separate = |port: &u16| *port != 0 && instances.iter().all(|(_, export)| export.port != *port);
        Actuator {
            port: value("management.port").and_then(|port| port.parse().ok()).filter(is_separate),
            path: value("management.context-path").and_then(plain_path),
        }
    }

    /// At the application's own port, the actuator is below the context path that the URI template shows.
    fn probe(&self, export: &Export, template: &str, notes: &mut Vec<Note>) -> Value {
        let after_port = template.split_once("port}").filter(|_| self.port.is_none());
        let context = after_port.and_then(|(_, rest)| plain_path(rest)).unwrap_or_default();
        let base = self.path.map_or_else(|| format!("{context}/actuator"), str::to_owned);
        let path = format!("{base}{READINESS}");
        notes.push(Note::Probe(shortened(&path)));
        let port = self.port.unwrap_or(export.port);
        let mut probe = json!({"httpGet": {"path": path, "port": port}, "timeoutSeconds": 5});
        // A separate port inherits the server's TLS.
        if export.ssl_port == Some(export.port) {
            probe["httpGet"]["scheme"] = "HTTPS".into();
        }
        probe
    }
}

/// Without its last `/`.
fn plain_path(text: &str) -> Option<&str> {
    (text.starts_with('/') && !text.contains(['{', '?', '#'])).then(|| text.trim_end_matches('/'))
}
