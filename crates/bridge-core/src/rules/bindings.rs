//! The paths, directions and keys that rules grant to configuration bindings.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::pattern::{Pattern, matches};
use crate::model::{EnsembleName, ZnodePath};
use crate::rules::rule::Rules;

/// Which side of a binding the bridge writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// From the ConfigMap or Secret to the znodes.
    ToZookeeper,
    /// From the znodes to the ConfigMap or Secret.
    ToKubernetes,
    /// In both directions.
    Both,
}

/// What bindings may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(try_from = "Entry", into = "Entry")]
#[schemars(with = "Entry", inline)]
pub struct BindingGrant {
    /// Shell patterns for the granted paths. This struct cannot gain a field, so `PATH//KEY`, which matches no path,
    /// stands for a pattern of keys in a path.
    pub paths: Vec<Pattern>,
    /// The granted directions.
    pub directions: Vec<Direction>,
    /// The names of the Secrets that may be bound.
    pub secrets: Vec<String>,
}

/// What bindings may do.
#[derive(Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[schemars(rename = "BindingGrant")]
struct Entry {
    /// Shell patterns for the granted paths, including their descendants. `{namespace}` and `{name}` are substituted;
    /// the name is the object's, or its `zoobridge.io/binding-name`.
    paths: Vec<Pattern>,
    /// Shell patterns, with the same placeholders, that limit the grant to these children of exactly these paths.
    /// Bindings may share a path if their keys do not overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<Pattern>>,
    /// The granted directions. `both` includes the other two.
    #[serde(default = "both")]
    directions: Vec<Direction>,
    /// The exact names of the Secrets that may be bound. By default, only ConfigMaps may be bound.
    #[serde(default)]
    secrets: Vec<String>,
}

fn both() -> Vec<Direction> {
    vec![Direction::Both]
}

const KEY: &str = "//";

impl TryFrom<Entry> for BindingGrant {
    type Error = String;

    fn try_from(Entry { mut paths, keys, directions, secrets }: Entry) -> Result<Self, String> {
        if let Some(keys) = keys {
            if let Some(key) = keys.iter().find(|key| key.text().contains('/')) {
                return Err(format!(
                    "the key {:?} contains '/'; keys name the children of a path",
                    key.text()
                ));
            }
            let with_keys = |path: &Pattern| {
                let join = |key: &Pattern| Pattern::try_from(format!("{}{KEY}{}", path.text(), key.text()));
                keys.iter().map(join).collect::<Vec<_>>()
            };
            paths = paths
                .iter()
                .flat_map(with_keys)
                .collect::<Result<_, _>>()
                .map_err(|value| value.to_string())?;
        }
        Ok(BindingGrant { paths, directions, secrets })
    }
}

impl From<BindingGrant> for Entry {
    fn from(BindingGrant { paths, directions, secrets }: BindingGrant) -> Entry {
        let pairs: Option<Vec<_>> = paths.iter().map(|pattern| pattern.text().rsplit_once(KEY)).collect();
        let Some(pairs) = pairs.filter(|pairs| !pairs.is_empty()) else {
            return Entry { paths, keys: None, directions, secrets };
        };
        let (paths, keys): (BTreeSet<_>, BTreeSet<_>) = pairs.into_iter().unzip();
        let patterns =
            |texts: BTreeSet<&str>| texts.into_iter().flat_map(|text| text.to_owned().try_into()).collect();
        Entry { paths: patterns(paths), keys: Some(patterns(keys)), directions, secrets }
    }
}

impl Rules {
    /// Whether a ConfigMap of this namespace, or this Secret, may be bound to all znodes below this path, whatever its
    /// name is.
    #[must_use]
    pub fn grant_binding(
        &self,
        namespace: &str,
        secret: Option<&str>,
        path: &ZnodePath,
        direction: Direction,
    ) -> bool {
        self.granted_keys(self.ensemble(), namespace, "{name}", secret, path, direction).is_none()
    }

    /// The patterns of the keys that an object may bind in this path; `None` if it may bind all.
    pub(crate) fn granted_keys(
        &self,
        ensemble: &EnsembleName,
        namespace: &str,
        name: &str,
        secret: Option<&str>,
        path: &ZnodePath,
        direction: Direction,
    ) -> Option<Vec<Pattern>> {
        let rules = self
            .list
            .iter()
            .filter(|rule| rule.ensembles.contains(ensemble) && matches(&rule.namespaces, namespace));
        let grants = rules.filter_map(|rule| rule.bindings.as_ref()).filter(|grant| {
            grant.directions.iter().any(|candidate| [Direction::Both, direction].contains(candidate))
                && secret.is_none_or(|name| grant.secrets.iter().any(|secret| secret == name))
        });
        // Names in Kubernetes have no character that is special in a pattern.
        let fill =
            |text: &str| Pattern::try_from(text.replace("{namespace}", namespace).replace("{name}", name));
        let grants_path =
            |text, path: &ZnodePath| fill(text).is_ok_and(|pattern| matches(&[pattern], path.as_str()));
        let mut keys = Vec::new();
        for text in grants.flat_map(|grant| &grant.paths).map(Pattern::text) {
            let mut above = std::iter::successors(Some(path.clone()), ZnodePath::parent);
            match text.rsplit_once(KEY) {
                Some((of, key)) if grants_path(of, path) => keys.extend(fill(key)),
                None if above.any(|path| grants_path(text, &path)) => return None,
                _ => {}
            }
        }
        Some(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binding_may_do_what_a_rule_says() {
        let rules: Rules = serde_saphyr::from_str(
            "- {namespaces: [shop], formats: [], bindings: {paths: [/config/orders, '/dubbo/config/shop-*']}}\n\
             - {namespaces: [ops], formats: [], bindings: {paths: [/], directions: [to-kubernetes], secrets: [db]}}\n\
             - {namespaces: [shop], ensembles: [legacy], formats: [], bindings: {paths: [/old]}}\n\
             - {formats: [curator]}",
        )
        .unwrap();
        let may = |namespace, path, direction| {
            rules.grant_binding(namespace, None, &ZnodePath::new(path).unwrap(), direction)
        };
        assert!(may("shop", "/config/orders", Direction::Both));
        assert!(may("shop", "/config/orders/x", Direction::ToZookeeper));
        assert!(may("shop", "/dubbo/config/shop-a/b", Direction::ToKubernetes));
        assert!(may("ops", "/anything", Direction::ToKubernetes));
        let path = ZnodePath::new("/config/orders").unwrap();
        let may_bind =
            |namespace, secret| rules.grant_binding(namespace, Some(secret), &path, Direction::ToKubernetes);
        assert!(may_bind("ops", "db") && !may_bind("ops", "other") && !may_bind("shop", "db"));
        for (namespace, path) in [
            ("shop", "/config"),
            ("shop", "/config/orders2"),
            ("shop", "/old"),
            ("ops", "/x"),
            ("other", "/config/orders"),
        ] {
            assert!(!may(namespace, path, Direction::ToZookeeper), "{namespace} {path}");
        }
    }
}
