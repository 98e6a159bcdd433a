//! The reasons in an answer. Each has a name and arguments, by which the page translates it, and its English text.

use std::fmt;

use serde::Serialize;
use serde_json::Value;
use zoobridge_publish::manifest::{Note, Obstacle};

/// A sentence or a clause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Text {
    /// Its key in `chinese.js`, such as `clause.Disabled`.
    pub name: String,
    /// The values in it: strings, numbers and other texts.
    pub arguments: Vec<Value>,
    /// In English.
    pub text: String,
}

/// An enum whose variants are texts, and whose unnamed fields are their arguments.
pub(crate) trait Phrase: Serialize + fmt::Display {
    /// The first part of their names.
    const KIND: &'static str;

    fn text(&self) -> Text {
        // Serde writes a variant as its name, or as an object with its name as the only key.
        let (variant, fields) = match serde_json::to_value(self).unwrap_or_default() {
            Value::Object(object) => object.into_iter().next().unwrap_or_default(),
            name => (name.as_str().unwrap_or_default().to_owned(), Value::Array(Vec::new())),
        };
        let arguments = if let Value::Array(several) = fields { several } else { vec![fields] };
        Text { name: format!("{}.{variant}", Self::KIND), arguments, text: self.to_string() }
    }
}

/// A fact about a provider, or about what cannot be read. It completes a sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, thiserror::Error)]
pub(crate) enum Clause {
    // Who has registered it.
    #[error("the bridge publishes it")]
    Published,
    #[error("it registers itself")]
    SelfRegistered,
    #[error("it is registered")]
    Registered,
    #[error("it is registered, by itself or by a bridge")]
    UnknownOwner,
    #[error("it is registered at a node, where no pod declares this port")]
    AtNode,
    #[error("another host may have this address now")]
    ReusedAddress,

    // Its pod.
    #[error("its pod is not ready")]
    PodNotReady,
    #[error("its pod is terminating")]
    PodTerminating,
    #[error("its pod has stopped")]
    PodStopped,
    #[error("its endpoint is not ready")]
    EndpointNotReady,
    #[error("its pod is ready, but no Service publishes it")]
    NoService,
    #[error("its Service has a share of 0%, so it gets calls only if the other providers leave")]
    ZeroShare,
    #[error("it is not listed, because the pods of its Service would exceed their share")]
    BeyondShare,
    #[error("its Service follows a rollout controller, which may give its revision no weight")]
    NoWeight,

    // Whether consumers are offered it.
    #[error("it has another version or group")]
    OtherKey,
    #[error("the mapping still names its application, but it registers only other interfaces")]
    OtherInterfaces,
    #[error(
        "it is found by the mapping, which does not show whether it still provides this interface, or in which version"
    )]
    ByMapping,
    #[error("its instance has no revision, so consumers may skip it")]
    NoRevision,
    #[error("its znode is persistent, so it stays if the provider stops")]
    Persistent,
    #[error("all providers are disabled, and running consumers may keep calling the last ones")]
    LastDisabled,
    #[error("an override excludes its interface, but consumers of its instance may call it")]
    OnlyInterfaceExcluded,
    #[error("its registration is disabled")]
    Disabled,
    #[error("its registration is disabled, out of service, or has weight 0")]
    OutOfService,
    #[error("a Dubbo override disables it")]
    DisabledByOverride,
    #[error("a Dubbo rule disables it")]
    DisabledByRule,
    #[error("it has a tag, so only calls with that tag reach it")]
    Tagged,
    #[error("it has weight 0, so other providers are called first")]
    ZeroWeight,
    #[error("a Dubbo rule sends calls to other providers first")]
    AvoidedByRule,
    #[error("it registers no instance, and Dubbo 3 consumers prefer providers that do")]
    NoInstance,
    #[error("the registry has not been read completely")]
    NotCurrent,
    #[error("it is registered, but an unreadable override may disable it")]
    HiddenOverrides,
    #[error("a Dubbo rule that is unreadable or not evaluated may exclude it")]
    UnknownRule,
    #[error("a Dubbo route that is unreadable or not evaluated may exclude it")]
    UnknownRoute,

    // Why a consumer finds nobody.
    #[error("no provider is registered")]
    NoProvider,
    #[error("no provider accepts calls")]
    NoReadyProvider,
    #[error("Dubbo 2 does not read instances, and no provider is registered")]
    OnlyInstances,

    // What follows from an ACL.
    #[error("names and providers may be missing")]
    HiddenNames,
    #[error("it is unknown which pods a bridge publishes")]
    HiddenOwners,
    #[error("it is unknown which providers a Dubbo rule disables")]
    HiddenRules,
    #[error("the bridge's history is missing")]
    HiddenHistory,
    #[error("it is unknown whether the bridge runs")]
    HiddenLeader,
    #[error("other registries may exist")]
    HiddenRoots,
    #[error("pods that wait to be published may be missing")]
    HiddenStaged,
}

/// What has happened to a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, thiserror::Error)]
pub(crate) enum Happening {
    // As the dashboard has seen it.
    #[error("registered itself")]
    Registered,
    #[error("left the registry")]
    Left,
    #[error("published by the bridge")]
    Published,
    #[error("withdrawn by the bridge")]
    Withdrawn,

    // As the bridge's history has it.
    #[error("published: it is ready")]
    Ready,
    #[error("published again: another client had changed it")]
    Repaired,
    #[error("published again: its session had expired")]
    SessionExpired,
    #[error("published with other data")]
    Changed,
    #[error("draining: its pod is terminating")]
    Draining,
    #[error("withdrawn: it is not ready")]
    NotReady,
    #[error("withdrawn: its pod is terminating")]
    Terminating,
    #[error("withdrawn: it is in no EndpointSlice")]
    NotListed,
    #[error("withdrawn although it is ready")]
    NotPublished,
    #[error("withdrawn: it registers itself")]
    RegistersItself,
    #[error("withdrawn: the Service was deleted")]
    ServiceGone,
    #[error("withdrawn: no Service requests it")]
    Orphaned,
    #[error("imported")]
    Imported,
    #[error("no longer imported")]
    NoLongerImported,
}

/// Any other text. What a server or the bridge has said is an argument, and stays in English.
#[derive(Debug, Serialize, thiserror::Error)]
pub(crate) enum Message {
    // Joints.
    #[error("{0}")]
    Name(String),
    #[error("{0}, {1}")]
    Comma(Text, Text),
    #[error("{0} and {1}")]
    And(Text, Text),
    #[error("{0} and {1} more")]
    AndMore(Text, usize),
    #[error("{0}; {1}")]
    Clauses(Text, Text),
    #[error("{0} {1}")]
    Sentences(Text, Text),

    // Providers.
    #[error("for {0} of {1} registrations, {2}")]
    SomeRegistrations(usize, usize, Text),
    #[error("the bridge of cluster {0} publishes it")]
    OtherCluster(String),
    #[error("its readiness gate is closed: {0}")]
    ClosedGate(String),
    #[error("its pod is ready; `{0}` says why it is not published")]
    ReadyPod(String),
    #[error("Its endpoint in the imported Service is not ready, even if there is no other.")]
    ImportedAsUnready,
    #[error("By default, imports refuse persistent znodes.")]
    ImportRefusesPersistent,
    #[error("Only an import with the format dubbo3 reads its instance.")]
    ImportNeedsDubbo3,
    #[error("The imported Service reaches it only if all providers have a tag.")]
    ImportAvoidsTag,

    // Problems.
    #[error("Called by {0}, but {1} in {2}.")]
    Unserved(Text, Text, String),
    #[error("For this key, {0}.")]
    ForKey(Text),
    #[error("no provider has version {0:?} and group {1:?}")]
    NoMatch(String, String),
    #[error("No provider accepts calls.")]
    NoneReady,
    #[error("Its last provider has left. Consumers that do not register may still call it.")]
    LastLeft,
    #[error(
        "The last provider of one version, group or root has left. Consumers that do not register may still call it."
    )]
    LastOfScopeLeft,
    #[error("The bridge's last change there was for {0} ({1}).")]
    LastChange(String, Text),
    #[error("The imported Service {0} has no ready endpoint. `{1}` says why.")]
    EmptyImport(String, String),
    #[error("The ready pods of {0} are not in the registry. `{1}` says why.")]
    NotPublished(String, String),
    #[error("No pod of {0} is ready, and no other provider is registered.")]
    NoReadyPod(Text),
    #[error("Consumers cannot find {0}, although the containers are ready.")]
    NotServed(Text),
    #[error("The bridge reports: {0}")]
    Report(String),
    #[error("A readiness gate is closed, and the bridge has not said why. Check `readinessGates`.")]
    UnexplainedGate,
    #[error("Not all znodes in {0} are in the format {1}. `zoobridge zk ls` shows them.")]
    Malformed(String, String),

    // What cannot be read.
    #[error("No permission to read the providers in {0}. {1}")]
    HiddenProviders(String, Text),
    #[error("No permission to read the configurators beside {0}, so readiness is unknown. {1}")]
    HiddenConfigurators(String, Text),
    #[error("No permission to read the consumers of {0}.")]
    HiddenConsumers(Text),
    #[error("No permission to read {0}, so {1}. {2}")]
    Denied(Text, Text, Text),
    #[error("Grant the dashboard's identity READ.")]
    GrantDashboard,
    #[error("Grant the bridge's identity READ.")]
    GrantBridge,
    #[error("Pass credentials with --digest-file.")]
    PassCredentials,
    #[error("Nothing is registered below {0}. Check --root.")]
    EmptyRoot(String),
    #[error(
        "Providers of {0} have persistent znodes ({1} in all). They are counted, although they may have stopped."
    )]
    PersistentProviders(Text, usize),
    #[error(
        "Providers of {0} have persistent znodes ({1} in all). There is no permission to read the bridge's records, so \
         it is unknown whether it publishes them."
    )]
    UnverifiedProviders(Text, usize),
    #[error("Locations are unknown without a cluster: {0}")]
    NoCluster(String),
    #[error("Locations are unknown, because pods cannot be read: {0}")]
    NoPods(String),
    #[error("Services are missing or out of date: {0}")]
    NoServices(String),

    // Calls that cannot be seen.
    #[error("What the published pods of {0} call is unknown, because they are not registered as consumers.")]
    UnknownCallees(Text),
    #[error("The published pods of {0} may also call it. Those pods are not registered as consumers.")]
    UnknownCallers(Text),
    #[error("Only consumers of Dubbo interfaces register, so callers that use another format are unknown.")]
    CallersOfOtherFormats,
    #[error("Dubbo 3 consumers that read only instances do not register.")]
    CallersOfInstances,
    #[error("Pods that call the imported Service are unknown.")]
    CallersOfImport,
    #[error("Some consumers are not shown, because their URLs have no valid host.")]
    MalformedConsumers,
    #[error(
        "The registry does not show whether a host is unused. It may run other software, or be called directly."
    )]
    HostMayBeUsed,

    // Whether the other providers may stop.
    #[error("It cannot be read which providers the bridge publishes.")]
    UnknownPublishers,
    #[error("No ready pod is published. At 0%, only the conditions of their Service compare the pods.")]
    NoPublishedPod,
    #[error("Some names have no ready pod.")]
    NamesWithoutPod,
    #[error("An import lacks published pods. Check its `addresses` and `ports`.")]
    ImportLacksPods,
    #[error("A part of the registry cannot be read, so they may offer more than the pods.")]
    MayOfferMore,
    #[error("Some register only an instance, so the registry does not list their interfaces.")]
    UnlistedInterfaces,
    #[error(
        "The pods offer the same, but a route or a tag rule may send some calls only to the VMs. Check that it admits the pods."
    )]
    MayBeRouted,
    #[error("The pods offer the same, but imports cannot be checked without the cluster's Services.")]
    UncheckedImports,
    #[error("The published pods offer all their names, versions, groups, tags and protocols.")]
    AllOffered,

    // What a manifest lacks.
    #[error("Enter the namespace: lower-case letters, digits and hyphens.")]
    NeedsNamespace,
    #[error("Enter the image, such as `registry.example/orders:1.4`.")]
    NeedsImage,
    #[error("Enter the registry's address as the application has it. Pods cannot reach a loopback address.")]
    NeedsAddress,
}

impl Phrase for Clause {
    const KIND: &'static str = "clause";
}

impl Phrase for Happening {
    const KIND: &'static str = "happening";
}

impl Phrase for Message {
    const KIND: &'static str = "message";
}

impl Phrase for Note {
    const KIND: &'static str = "note";
}

impl Phrase for Obstacle {
    const KIND: &'static str = "obstacle";
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The first few of some names, for a sentence.
pub(crate) fn enumerate<'n>(names: impl IntoIterator<Item = &'n str>) -> Text {
    const NAMED: usize = 3;
    let name = |name: &str| Message::Name(name.to_owned()).text();
    let list = |names: &[&str]| {
        let joined = names.iter().copied().map(name).reduce(|list, next| Message::Comma(list, next).text());
        joined.unwrap_or_else(|| name(""))
    };
    let names = Vec::from_iter(names);
    match names.split_last() {
        Some(_) if names.len() > NAMED => Message::AndMore(list(&names[..NAMED]), names.len() - NAMED).text(),
        Some((last, others)) if !others.is_empty() => Message::And(list(others), name(last)).text(),
        _ => list(&names),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_has_its_name_its_arguments_and_its_english() {
        let clause =
            json!({"name": "clause.Disabled", "arguments": [], "text": "its registration is disabled"});
        let text = Message::SomeRegistrations(1, 2, Clause::Disabled.text()).text();
        assert_eq!(text.name, "message.SomeRegistrations");
        assert_eq!(text.arguments, [json!(1), json!(2), clause.clone()]);
        assert_eq!(text.text, "for 1 of 2 registrations, its registration is disabled");
        assert_eq!(Message::ForKey(Clause::Disabled.text()).text().arguments, [clause]);
        assert_eq!(Note::KeptShare(5).text().arguments, [json!(5)]);
    }

    #[test]
    fn a_list_names_at_most_three() {
        let list = |names: &str| enumerate(names.split(' ')).text;
        assert_eq!(
            ["a", "a b", "a b c", "a b c d e"].map(list),
            ["a", "a and b", "a, b and c", "a, b, c and 2 more"]
        );
    }
}
