//! What the pods of a Service offer to consumers, and what the other providers of their application offer. Those may
//! stop once nothing is left that only they offer.
//!
//! | another provider has | the pods need | the accident that this prevents |
//! |---|---|---|
//! | a URL | one with its interface, version, group, tag and protocol | Pods with another profile pass every step of a share. |
//! | an instance | one of the same kind in its directory | Consumers by application find nobody. |
//! | a Dubbo instance, and no URL | an instance with its revision, or else the answer is unknown | Only the revision stands for its interfaces. |
//! | a route or a tag rule | a person's judgement, so the answer is unknown | A route names the addresses of the VMs. |
//! | a disabled znode, or one of Dubbo's own services | nothing | |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use zoobridge_model::format::description::describe_url;
use zoobridge_model::format::dubbo::routing::{ProviderSettings, revision};
use zoobridge_model::format::dubbo::steering::SteeringRules;
use zoobridge_model::format::{Export, Format, shortened};
use zoobridge_model::{Host, ZnodePath};

use crate::roots::Roots;

/// What a consumer can ask for. Each text may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Offer {
    /// The interface, or the name of an instance.
    pub name: String,
    /// The directory of its providers.
    pub directory: String,
    /// Whether it is an application of Dubbo 3.
    pub is_application: bool,
    /// The version of an interface.
    pub version: String,
    /// Its group.
    pub group: String,
    /// Its static tag.
    pub tag: String,
    /// Its protocol.
    pub protocol: String,
}

/// The znode of an enabled provider.
#[derive(Debug, Clone)]
pub struct OfferingZnode {
    offer: Offer,
    endpoint: (Host, u16),
    /// Empty if its URL names none.
    application: String,
    revision: Option<String>,
    /// Names a rule that may keep some of its calls from other providers.
    router: Option<String>,
}

/// The offers of some providers, each with their addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Offers {
    endpoints: BTreeMap<Offer, BTreeSet<(Host, u16)>>,
    /// That of each host's Dubbo instance, if it has one.
    revisions: BTreeMap<Host, Option<String>>,
    routers: BTreeSet<String>,
}

/// Which providers a search of the registry is for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProviderQuery {
    /// Those of these applications. In other formats than Dubbo's, each name is an application.
    pub(crate) applications: BTreeSet<String>,
    /// Those in these directories that name no application.
    pub(crate) directories: BTreeSet<ZnodePath>,
}

/// The prefix of the interfaces that each Dubbo application may register for itself.
pub const BUILT_IN_INTERFACES: &str = "org.apache.dubbo.metadata.";

impl Offer {
    /// The tag among the parameters that [`describe_url`] returns.
    pub fn tag_in(parameters: &str) -> &str {
        parameters.split(' ').find_map(|parameter| parameter.strip_prefix("dubbo.tag=")).unwrap_or_default()
    }
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = shortened(&self.name);
        if self.is_application {
            return write!(f, "the Dubbo 3 application {name}");
        }
        let Offer { version, group, tag, protocol, .. } = self;
        let parts = [("version", version), ("group", group), ("tag", tag), ("protocol", protocol)];
        let parts = parts.iter().filter(|(_, value)| !value.is_empty());
        let parts = Vec::from_iter(parts.map(|(part, value)| format!("{part} {value}")));
        if parts.is_empty() { f.write_str(&name) } else { write!(f, "{name} ({})", parts.join(", ")) }
    }
}

impl OfferingZnode {
    /// `None` for a znode that offers nothing, and in other formats than those of Dubbo, Curator and Spring Cloud.
    pub fn read(roots: &Roots, path: &ZnodePath, data: &[u8]) -> Option<Self> {
        Self::under_rules(roots, path, data, &SteeringRules::default())
    }

    /// The same, as consumers see it with these rules.
    pub fn under_rules(roots: &Roots, path: &ZnodePath, data: &[u8], rules: &SteeringRules) -> Option<Self> {
        let provider = roots.registered(path, data)?;
        let mut offer = Offer { directory: path.parent_str()?.to_owned(), ..Offer::default() };
        let (application, revision, is_disabled, router) = match roots.format_of(path)?.structure() {
            Format::Dubbo => {
                let url = describe_url(path.name())?;
                let [interface, ..] = Format::Dubbo.identity(&provider.service);
                offer.name = interface.to_owned();
                offer.tag = Offer::tag_in(&url.parameters).to_owned();
                offer.protocol = shortened(path.name().split('%').next()?);
                offer.version = url.version;
                offer.group = url.group;
                (
                    url.application,
                    None,
                    rules.is_disabled(path, &provider),
                    rules.router_of_url(path, &provider),
                )
            }
            Format::Curator => {
                offer.name.clone_from(&provider.service);
                // Only an instance of Dubbo is a provider, and yet has no export.
                offer.is_application = Export::read(Format::Curator, &offer.name, path.name(), data).is_err();
                let revision = revision(data).filter(|_| offer.is_application);
                let is_disabled = match revision {
                    Some(_) => ProviderSettings::of_instance(data).is_disabled,
                    None => !provider.ready,
                };
                let router = rules.router_of_instance(&provider).filter(|_| offer.is_application);
                (provider.service.clone(), revision, is_disabled, router)
            }
            _ => return None,
        };
        let is_offered = !is_disabled && !offer.name.starts_with(BUILT_IN_INTERFACES);
        let endpoint = (provider.host, provider.port);
        is_offered.then_some(OfferingZnode { offer, endpoint, application, revision, router })
    }

    /// The same at another address.
    pub(crate) fn at(&self, endpoint: (Host, u16)) -> Self {
        OfferingZnode { endpoint, ..self.clone() }
    }

    pub(crate) fn application(&self) -> &str {
        &self.application
    }

    pub(crate) fn offer(&self) -> &Offer {
        &self.offer
    }
}

impl FromIterator<OfferingZnode> for Offers {
    fn from_iter<I: IntoIterator<Item = OfferingZnode>>(znodes: I) -> Self {
        let mut offers = Offers::default();
        for OfferingZnode { offer, endpoint, revision, router, .. } in znodes {
            offers.routers.extend(router);
            if offer.is_application {
                offers.revisions.insert(endpoint.0.clone(), revision);
            }
            offers.endpoints.entry(offer).or_default().insert(endpoint);
        }
        offers
    }
}

impl Offers {
    /// Whether there is no provider.
    pub fn is_empty(&self) -> bool {
        self.endpoints.is_empty()
    }

    /// Each offer, with the addresses of its providers.
    pub fn iter(&self) -> impl Iterator<Item = (&Offer, &BTreeSet<(Host, u16)>)> {
        self.endpoints.iter()
    }

    /// The addresses of the providers of one offer.
    pub fn endpoints(&self, offer: &Offer) -> Option<&BTreeSet<(Host, u16)>> {
        self.endpoints.get(offer)
    }

    /// Names a rule that may keep some calls of these providers from others.
    pub fn router(&self) -> Option<&str> {
        self.routers.first().map(String::as_str)
    }

    /// Whether one of these providers may have interfaces that the `pods` lack, although the registry lists none.
    pub fn may_have_more_than(&self, pods: &Offers) -> bool {
        let of_interfaces = self.iter().filter(|(offer, _)| !offer.protocol.is_empty());
        let with_urls: BTreeSet<_> = of_interfaces.flat_map(|(_, all)| all).map(|(host, _)| host).collect();
        let known: BTreeSet<_> = pods.revisions.values().flatten().collect();
        let mut without_urls = self.revisions.iter().filter(|(host, _)| !with_urls.contains(host));
        without_urls.any(|(_, revision)| revision.as_ref().is_none_or(|revision| !known.contains(revision)))
    }
}

impl ProviderQuery {
    /// Also searches for the providers of another query.
    pub fn include(&mut self, other: &ProviderQuery) {
        self.applications.extend(other.applications.iter().cloned());
        self.directories.extend(other.directories.iter().cloned());
    }

    /// The directories to read besides those of all Dubbo interfaces.
    pub fn directories(&self, roots: &Roots) -> BTreeSet<ZnodePath> {
        let of_instances = roots.0.iter().filter(|(format, _)| format.structure() == Format::Curator);
        let named = of_instances
            .flat_map(|(_, root)| self.applications.iter().filter_map(|name| root.child(name).ok()));
        named.chain(self.directories.iter().cloned()).collect()
    }

    /// Whether the Dubbo provider with this znode name may belong to one of the applications. It decodes nothing, and
    /// clients differ in what they encode, so it compares only letters and digits.
    pub fn may_match_url(&self, name: &str) -> bool {
        self.applications.iter().any(|application| {
            application.split(|c: char| !c.is_ascii_alphanumeric()).all(|word| name.contains(word))
        })
    }

    /// Whether the search is for this provider.
    pub fn matches(&self, znode: &OfferingZnode) -> bool {
        if znode.application.is_empty() {
            self.directories.contains(znode.offer.directory.as_str())
        } else {
            self.applications.contains(&znode.application)
        }
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use serde_json::json;

    use super::*;

    fn read(path: &str, data: &str) -> Option<OfferingZnode> {
        let root = |format: Format| (format, ZnodePath::new(format.default_root()).unwrap());
        let roots = Roots(Format::BUILT_IN.map(root).into());
        OfferingZnode::read(&roots, &ZnodePath::new(path).unwrap(), data.as_bytes())
    }

    fn url(protocol: &str, interface: &str, query: &str) -> Option<OfferingZnode> {
        let url = format!("{protocol}://10.0.0.1:1/{interface}?{query}");
        read(&format!("/dubbo/{interface}/providers/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC)), "")
    }

    fn instance(class: &str, revision: &str) -> Option<OfferingZnode> {
        let payload = json!({"@class": class, "metadata": {"dubbo.metadata.revision": revision}});
        let record =
            json!({"name": "orders", "id": "a", "address": "10.0.0.1", "port": 1, "payload": payload});
        read("/services/orders/10.0.0.1:1", &record.to_string())
    }

    const DUBBO: &str = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance";
    const SPRING: &str = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance";

    #[test]
    fn an_offer_is_what_a_consumer_selects_by() {
        for (znode, expected) in [
            (url("dubbo", "a.A", "timeout=5&weight=0"), Some("a.A (protocol dubbo)")),
            (
                url("tri", "a.A", "version=2&group=eu&dubbo.tag=blue"),
                Some("a.A (version 2, group eu, tag blue, protocol tri)"),
            ),
            (url("dubbo", "a.A", "disabled=true"), None),
            (url("dubbo", "org.apache.dubbo.metadata.MetadataService", "group=orders"), None),
            (instance(DUBBO, "1"), Some("the Dubbo 3 application orders")),
            (instance(SPRING, "1"), Some("orders")),
        ] {
            assert_eq!(znode.map(|znode| znode.offer.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn an_instance_without_urls_is_known_only_by_its_revision() {
        let pods = Offers::from_iter(instance(DUBBO, "1"));
        for (revision, has_url, is_unknown) in [("1", false, false), ("2", false, true), ("2", true, false)] {
            let urls = url("dubbo", "a.A", "").filter(|_| has_url);
            let others = Offers::from_iter(instance(DUBBO, revision).into_iter().chain(urls));
            assert_eq!(others.may_have_more_than(&pods), is_unknown, "{revision} {has_url}");
        }
    }

    #[test]
    fn a_query_matches_its_applications_and_nameless_providers_in_its_directories() {
        let query = ProviderQuery {
            applications: ["order-service".to_owned()].into(),
            directories: [ZnodePath::new("/dubbo/a.A/providers").unwrap()].into(),
        };
        for (interface, parameters, expected) in [
            ("a.B", "application=order-service", true),
            ("a.A", "application=order-service-2", false),
            ("a.A", "", true),
            ("a.B", "", false),
        ] {
            assert_eq!(
                query.matches(&url("dubbo", interface, parameters).unwrap()),
                expected,
                "{parameters}"
            );
        }
        assert!(query.may_match_url("application%3Dorder%2Dservice"));
        assert!(!query.may_match_url("application%3Dcarts"));
    }
}
