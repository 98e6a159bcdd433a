//! The providers of the application `orders`, as VMs write them and as consumers read them.

use std::collections::BTreeMap;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};

use crate::cluster::Cluster;

pub(crate) const PROVIDERS: &str = "/dubbo/acme.orders/providers";
pub(crate) const RULES: &str = "/dubbo/acme.orders/configurators";
pub(crate) const INSTANCES: &str = "/services/orders";
const OVERRIDDEN_WEIGHT: u32 = 100;

/// A provider as consumers read it.
pub(crate) struct Listed {
    pub(crate) address: String,
    parameters: BTreeMap<String, String>,
}

impl Listed {
    pub(crate) fn read(path: &str, data: &str) -> Listed {
        if let Ok(instance) = serde_json::from_str::<Value>(data) {
            return Listed {
                address: instance["address"].as_str().unwrap().to_owned(),
                parameters: serde_json::from_value(instance["payload"]["metadata"].clone()).unwrap(),
            };
        }
        let url = percent_decode_str(path).decode_utf8().unwrap();
        let (location, query) = url.split_once("://").unwrap().1.split_once('?').unwrap();
        let parameters = query.split('&').filter_map(|parameter| parameter.split_once('='));
        Listed {
            address: location.split(':').next().unwrap().to_owned(),
            parameters: parameters.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    /// Some consumers ignore `disabled`, so such providers count too.
    pub(crate) fn all_in(directory: &str, cluster: &Cluster) -> Vec<Listed> {
        let mut all: Vec<_> =
            cluster.tree.below(directory).map(|(path, znode)| Listed::read(path, &znode.data)).collect();
        // No override applies to an instance.
        for provider in all.iter_mut().filter(|_| directory == PROVIDERS) {
            let rule = override_of(&provider.address);
            if cluster.tree.below(RULES).any(|(path, _)| *path == rule) {
                provider.parameters.insert("weight".to_owned(), OVERRIDDEN_WEIGHT.to_string());
            }
        }
        all
    }

    pub(crate) fn is_marked(&self) -> bool {
        self.parameters.contains_key("zoobridge.traffic")
    }

    /// Whether it has a part of a share, but no weight yet.
    pub(crate) fn is_waiting(&self) -> bool {
        self.weight() == 0.0 && self.number("zoobridge.traffic") > Some(0.0)
    }

    /// Whether it may get a weight once the base is warmer. Its mark is 0 if it has joined pods that kept theirs.
    pub(crate) fn lacks_weight(&self) -> bool {
        self.weight() == 0.0 && self.parameters.contains_key("zoobridge.created")
    }

    pub(crate) fn weight(&self) -> f64 {
        self.number("weight").unwrap_or(100.0)
    }

    /// The part of its weight that it has at this time.
    pub(crate) fn warmth(&self, now_ms: i64) -> f64 {
        let uptime = now_ms as f64 - self.number("timestamp").unwrap_or(0.0);
        (uptime / self.number("warmup").unwrap_or(600_000.0)).clamp(0.0, 1.0)
    }

    pub(crate) fn number(&self, name: &str) -> Option<f64> {
        self.parameters.get(name).map(|value| value.parse().unwrap())
    }
}

/// The directory of this znode, if it is a provider.
pub(crate) fn directory_of(path: &str) -> Option<&'static str> {
    let parent = path.rsplit_once('/')?.0;
    [PROVIDERS, INSTANCES].into_iter().find(|directory| *directory == parent)
}

/// The percentage of the calls that these addresses get.
pub(crate) fn percentage(listed: &[Listed], addresses: &[String]) -> f64 {
    let total: f64 = listed.iter().map(Listed::weight).sum();
    let theirs = listed.iter().filter(|provider| addresses.contains(&provider.address));
    100.0 * theirs.map(Listed::weight).sum::<f64>() / total.max(1.0)
}

/// The znode with which an operator lowers the weight of a VM.
pub(crate) fn override_of(address: &str) -> String {
    let url = format!("override://{address}:8080/acme.orders?weight={OVERRIDDEN_WEIGHT}");
    format!("{RULES}/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC))
}

/// The znodes of a VM with their data. They are persistent, so that they outlast the faults.
pub(crate) fn registrations(address: &str, weight: Option<u32>, started_ms: i64) -> [(String, String); 2] {
    let mut url = format!("dubbo://{address}:8080/acme.orders?application=orders&timestamp={started_ms}");
    let mut metadata = json!({"dubbo.metadata.revision": "1", "timestamp": started_ms.to_string()});
    if let Some(weight) = weight {
        url += &format!("&weight={weight}");
        metadata["weight"] = weight.to_string().into();
    }
    let payload =
        json!({"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "metadata": metadata});
    let instance = json!({"name": "orders", "address": address, "port": 8080, "payload": payload});
    [
        (format!("{PROVIDERS}/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC)), String::new()),
        (format!("{INSTANCES}/{address}:8080"), instance.to_string()),
    ]
}
