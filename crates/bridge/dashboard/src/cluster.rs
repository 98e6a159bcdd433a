//! The facts about pods, Services, EndpointSlices and Events that the views need.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use jiff::Timestamp;
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde::Serialize;
use serde_json::Value;
use zoobridge_import::IMPORT_ANNOTATION;
use zoobridge_io::kubernetes::decode::{MANAGED_BY, OUR_SLICES, OURSELVES};
use zoobridge_model::format::Format;
use zoobridge_model::managed::{MANAGER, SERVICE_NAME};
use zoobridge_model::{ANNOTATION_PREFIX, GATE};
use zoobridge_publish::manifest::percent_of_annotation;
use zoobridge_publish::{SERVICE_LABEL, split, traffic};

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) pods: Objects<Pod>,
    pub(crate) services: Objects<Service>,
    pub(crate) slices: Objects<Slice>,
    pub(crate) warnings: Objects<Warning>,
    /// Whether Kubernetes is too old for the usual `preStop` hook of a manifest.
    pub(crate) lacks_sleep_action: bool,
}

/// The objects of one kind, by `namespace/name`.
pub(crate) struct Objects<T> {
    pub(crate) all: BTreeMap<String, T>,
    /// The last ones that were deleted. The registration of a killed pod stays until its session expires.
    pub(crate) deleted: VecDeque<(String, T)>,
    pub(crate) is_listed: bool,
    /// Why `all` may be out of date.
    pub(crate) error: Option<String>,
}

pub(crate) struct Pod {
    /// Empty with `hostNetwork`.
    pub(crate) ips: Vec<IpAddr>,
    pub(crate) node: Option<IpAddr>,
    pub(crate) host_ports: Vec<u16>,
    pub(crate) state: PodState,
    /// The applications that its own annotations name.
    pub(crate) applications: Vec<String>,
    /// The Service in the bridge's label, as `namespace/name`.
    pub(crate) service: Option<String>,
    /// The message of the bridge's readiness gate, while that is closed.
    pub(crate) closed_gate: Option<String>,
    /// Whether any of its readiness gates is closed, also a misspelled one.
    pub(crate) has_closed_gate: bool,
    /// Whether it relies on the bridge to be found.
    pub(crate) is_strict: bool,
    /// Since when its containers have been ready, unless it is terminating.
    pub(crate) running_since_ms: Option<i64>,
}

/// Of several pods with one address, the first in this order has it now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum PodState {
    Ready,
    NotReady,
    Terminating,
    Gone,
}

pub(crate) struct Service {
    /// The directory from which it was imported.
    pub(crate) source: Option<String>,
    /// The name of its import.
    pub(crate) import: Option<String>,
    /// Whether it has an annotation of the bridge.
    pub(crate) is_annotated: bool,
    /// The percentage in its `zoobridge.io/traffic`. An invalid one counts as 0.
    pub(crate) share: Option<u8>,
    pub(crate) has_invalid_share: bool,
    /// The value of its `zoobridge.io/split`.
    pub(crate) split: Option<String>,
    /// What each revision gets, or why it does not, from its conditions.
    pub(crate) groups: Option<String>,
    /// Why no bridge publishes it, from its conditions.
    pub(crate) refusal: Option<String>,
    /// What only the other providers offer, from its conditions.
    pub(crate) lacking_offers: Option<String>,
    /// The applications as which its own annotations ask to be published.
    pub(crate) applications: Vec<String>,
    /// The names under which its own annotations ask to be published.
    pub(crate) requests: Vec<String>,
    /// The application and each interface that its annotations list for Dubbo 3 instances.
    pub(crate) instance_interfaces: Vec<(String, String)>,
    /// Empty for a headless Service, whose clients connect to the ports of its endpoints.
    pub(crate) ports: Vec<Port>,
}

/// The number of a port, and its name, which may be empty.
pub(crate) type Port = (u16, String);

/// A Warning Event of a bridge.
#[derive(Debug, Clone, Serialize)]
pub struct Warning {
    /// When it was last reported, in RFC 3339.
    pub time: String,
    /// The same, in milliseconds since 1970.
    #[serde(skip)]
    pub time_ms: i64,
    /// The kind of its object.
    pub kind: String,
    /// `namespace/name`.
    pub object: String,
    /// The Event's reason.
    pub reason: String,
    /// The Event's message.
    pub message: String,
}

pub(crate) struct Slice {
    /// `namespace/name`.
    pub(crate) service: String,
    pub(crate) is_imported: bool,
    /// Each address, and whether it is ready.
    pub(crate) endpoints: Vec<(IpAddr, bool)>,
    pub(crate) ports: Vec<Port>,
}

impl Cluster {
    /// Whether objects that were read may have changed unnoticed.
    pub(crate) fn is_stale(&self) -> bool {
        self.pods.is_stale() || self.services.is_stale() || self.slices.is_stale()
    }
}

impl<T> Default for Objects<T> {
    fn default() -> Self {
        Objects { all: BTreeMap::new(), deleted: VecDeque::new(), is_listed: false, error: None }
    }
}

impl<T> Objects<T> {
    const MAX_DELETED: usize = 1_000;

    pub(crate) fn is_current(&self) -> bool {
        self.is_listed && self.error.is_none()
    }

    fn is_stale(&self) -> bool {
        self.is_listed && self.error.is_some()
    }

    /// Whether the first list has succeeded or failed.
    pub(crate) fn was_tried(&self) -> bool {
        self.is_listed || self.error.is_some()
    }

    /// An object that exists, or that was deleted recently.
    pub(crate) fn last_known(&self, key: &str) -> Option<&T> {
        let deleted = || self.deleted.iter().rfind(|(other, _)| other == key).map(|(_, object)| object);
        self.all.get(key).or_else(deleted)
    }

    pub(crate) fn delete(&mut self, key: &str) {
        self.deleted.extend(self.all.remove_entry(key));
        if self.deleted.len() > Self::MAX_DELETED {
            self.deleted.pop_front();
        }
    }
}

impl Pod {
    pub(crate) fn decode(object: &DynamicObject) -> Pod {
        let spec = &object.data["spec"];
        let status = &object.data["status"];
        let condition = |kind: &str| items(&status["conditions"]).find(|condition| condition["type"] == kind);
        let true_condition = |kind: &str| condition(kind).filter(|condition| condition["status"] == "True");
        let state = if status["phase"] == "Succeeded" || status["phase"] == "Failed" {
            PodState::Gone
        } else if object.metadata.deletion_timestamp.is_some() {
            PodState::Terminating
        } else if true_condition("Ready").is_some() {
            PodState::Ready
        } else {
            PodState::NotReady
        };
        let listed = items(&status["podIPs"]).map(|entry| &entry["ip"]);
        let mut ips = Vec::from_iter([&status["podIP"]].into_iter().chain(listed).filter_map(ip));
        ips.dedup();
        ips.retain(|_| spec["hostNetwork"].as_bool() != Some(true));
        // With `hostNetwork`, the API server sets `hostPort` for each port.
        let ports = items(&spec["containers"]).flat_map(|container| items(&container["ports"]));
        let applications = Format::BUILT_IN.into_iter().filter_map(|format| match format {
            Format::Dubbo | Format::Dubbo3 => annotation(object, &format!("{format}-application")),
            _ => annotation(object, format.name()),
        });
        let gate = condition(GATE).filter(|condition| condition["status"] != "True");
        let gates = || items(&spec["readinessGates"]).filter_map(|gate| gate["conditionType"].as_str());
        let is_strict = match annotation(object, "strict") {
            Some(value) => !matches!(value, "false" | "preview"),
            None => object.labels().contains_key(SERVICE_LABEL) || gates().any(|gate| gate == GATE),
        };
        let running = true_condition("ContainersReady").filter(|_| state <= PodState::NotReady);
        let namespace = object.namespace().unwrap_or_default();
        Pod {
            applications: applications.filter(|name| !name.is_empty()).map(str::to_owned).collect(),
            service: object.labels().get(SERVICE_LABEL).map(|name| format!("{namespace}/{name}")),
            closed_gate: gate.and_then(|gate| gate["message"].as_str()).map(str::to_owned),
            has_closed_gate: gates().any(|gate| true_condition(gate).is_none()),
            is_strict,
            running_since_ms: running
                .and_then(|condition| time_ms(condition["lastTransitionTime"].as_str()?)),
            ips,
            node: ip(&status["hostIP"]),
            host_ports: ports.filter_map(|port| u16::try_from(port["hostPort"].as_u64()?).ok()).collect(),
            state,
        }
    }
}

impl Service {
    pub(crate) fn decode(object: &DynamicObject) -> Service {
        let annotations = object.annotations();
        let annotation = |name: &str| annotation(object, name);
        let or_own_name = |name: &str| if name.is_empty() { object.name_any() } else { name.to_owned() };
        let mut requests = Vec::new();
        let mut applications = Vec::new();
        let has_own_exports = annotation("exports").is_none_or(|source| source == "service");
        for format in Format::BUILT_IN.into_iter().filter(|_| has_own_exports) {
            let Some(value) = annotation(format.name()) else { continue };
            let application = match format {
                Format::Dubbo | Format::Dubbo3 => {
                    annotation(&format!("{format}-application")).unwrap_or_default()
                }
                _ => value,
            };
            match format {
                Format::Dubbo => requests.extend(interfaces(value)),
                _ => requests.push(or_own_name(application)),
            }
            applications.push(or_own_name(application));
        }
        let is_imported = object.labels().get(MANAGER).is_some_and(|manager| manager == OURSELVES);
        let application = or_own_name(annotation("dubbo3-application").unwrap_or_default());
        let listed = interfaces(annotation("dubbo3").unwrap_or_default());
        let spec = &object.data["spec"];
        let share = annotation(traffic::ANNOTATION);
        // Another installation may refuse what this one publishes.
        let is_refusal = |condition: &Value| {
            condition["status"] == "False"
                && condition["reason"] != "NoEndpoints"
                && condition["reason"] != "NotWritten"
        };
        let is_refused = conditions(object, "Published").all(is_refusal);
        let lacking =
            conditions(object, "OthersReplaceable").find(|one| one["reason"] == "OtherProvidersNeeded");
        let message = |condition: &Value| condition["message"].as_str().map(str::to_owned);
        Service {
            ports: if spec["clusterIP"] == "None" { Vec::new() } else { ports(&spec["ports"]) },
            instance_interfaces: listed.map(|interface| (application.clone(), interface)).collect(),
            source: annotation("source").filter(|_| is_imported).map(str::to_owned),
            import: object.labels().get(IMPORT_ANNOTATION).filter(|_| is_imported).cloned(),
            is_annotated: annotations.keys().any(|key| key.starts_with(ANNOTATION_PREFIX)),
            share: share.map(percent_of_annotation),
            has_invalid_share: share
                .is_some_and(|share| percent_of_annotation(share) == 0 && !traffic::is_zero(share)),
            split: annotation(split::ANNOTATION).map(str::to_owned),
            groups: conditions(object, "Split").next().and_then(message),
            refusal: conditions(object, "Published").next().filter(|_| is_refused).and_then(message),
            lacking_offers: lacking.and_then(message),
            applications,
            requests,
        }
    }
}

impl Slice {
    pub(crate) fn decode(object: &DynamicObject) -> Slice {
        let label = |name: &str| object.labels().get(name).map_or("", String::as_str);
        let endpoints = items(&object.data["endpoints"]).filter_map(|endpoint| {
            Some((ip(&endpoint["addresses"][0])?, endpoint["conditions"]["ready"].as_bool() != Some(false)))
        });
        Slice {
            service: format!("{}/{}", object.namespace().unwrap_or_default(), label(SERVICE_NAME)),
            is_imported: label(MANAGED_BY) == OUR_SLICES,
            endpoints: endpoints.collect(),
            ports: ports(&object.data["ports"]),
        }
    }
}

impl Warning {
    pub(crate) fn decode(object: &DynamicObject) -> Warning {
        let event = &object.data;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let subject = &event["involvedObject"];
        let time = text(&event["series"]["lastObservedTime"]).max(text(&event["eventTime"]));
        Warning {
            time_ms: time_ms(&time).unwrap_or(0),
            time,
            kind: text(&subject["kind"]),
            object: format!("{}/{}", text(&subject["namespace"]), text(&subject["name"])),
            reason: text(&event["reason"]),
            message: text(&event["message"]),
        }
    }
}

fn annotation<'o>(object: &'o DynamicObject, name: &str) -> Option<&'o str> {
    object.annotations().get(&format!("{ANNOTATION_PREFIX}{name}")).map(|value| value.trim())
}

/// The conditions of a Service that any bridge writes under this name.
fn conditions<'o>(object: &'o DynamicObject, name: &str) -> impl Iterator<Item = &'o Value> + use<'o> {
    let suffix = format!("{ANNOTATION_PREFIX}{name}");
    items(&object.data["status"]["conditions"])
        .filter(move |condition| condition["type"].as_str().is_some_and(|kind| kind.ends_with(&suffix)))
}

fn time_ms(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}

/// The interfaces in a list of `interface[:version[:group]][?parameters]`. Parameters end only at white space.
fn interfaces(list: &str) -> impl Iterator<Item = String> {
    let keys = list.split_whitespace().filter_map(|entry| entry.split('?').next());
    let names = keys.flat_map(|keys| keys.split([',', ';'])).filter_map(|key| key.split(':').next());
    names.filter(|name| !name.is_empty() && !name.contains('=')).map(str::to_owned)
}

fn ports(list: &Value) -> Vec<Port> {
    let ports = items(list).filter_map(|port| {
        let number = u16::try_from(port["port"].as_u64()?).ok()?;
        Some((number, port["name"].as_str().unwrap_or_default().to_owned()))
    });
    ports.collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn ip(text: &Value) -> Option<IpAddr> {
    text.as_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_an_annotation_are_not_interfaces() {
        let list = "a.One:1.0:blue, a.Two;a.Three?methods=get,put&token=secret\na.Four";
        assert_eq!(Vec::from_iter(interfaces(list)), ["a.One", "a.Two", "a.Three", "a.Four"]);
    }
}
