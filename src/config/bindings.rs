//! `bindings:`, ConfigMaps and Secrets that are kept equal with znodes.

use super::{Config, ConfigError};
use crate::bindings::plan::Binding;
use crate::format::Format;
use crate::model::ZnodePath;
use crate::plan::Direction;

impl Config {
    /// The bindings of one ensemble. Call it on a result of [`Config::each`].
    pub fn bound(&self) -> impl Iterator<Item = &Binding> {
        self.bindings.iter().filter(|binding| binding.ensemble == self.ensemble)
    }

    /// Checks the bindings: their names, that no two write the same, and that none writes where the bridge registers.
    pub(super) fn check_bindings(&self) -> Vec<ConfigError> {
        let mut wrong = Vec::new();
        let mut value = |key: String, value: &str, reason: String| {
            wrong.push(ConfigError::Value { key, value: value.to_owned(), reason });
        };
        for (index, binding) in self.bindings.iter().enumerate() {
            let key = |name: &str| format!("bindings[{index}].{name}");
            if let Err((name, text, reason)) = binding.check() {
                value(key(name), &text, reason.to_owned());
            }
            for other in &self.bindings[..index] {
                if other.name == binding.name {
                    value(key("name"), &binding.name, "is the name of two of them".to_owned());
                } else if binding.is_secret() != other.is_secret() && overlap(binding, other) {
                    let reason = format!(
                        "overlaps the path of binding {}, so a Secret would reach a ConfigMap; take another path",
                        other.name
                    );
                    value(key("path"), binding.path.as_str(), reason);
                } else if let Some((name, text)) = both_write(binding, other) {
                    value(
                        key(name),
                        &text,
                        format!("is what binding {} writes, too; only one may", other.name),
                    );
                }
            }
            let further = self.ensembles.iter().position(|further| further.name == binding.ensemble);
            if further.is_none() && !binding.ensemble.is_default() {
                // `check_ensembles` names it.
                continue;
            }
            let (zookeeper, paths) = match further.map(|index| &self.ensembles[index]) {
                None => (&self.zookeeper, &self.paths),
                Some(further) => (&further.zookeeper, &further.paths),
            };
            let of = |key: &str| Config::key_of(further.map_or(0, |index| index + 1), key);
            if let Some((of, reason)) =
                paths.all().find_map(|(key, root)| Some((of(&key), in_the_way(&key, &root, binding)?)))
            {
                value(key("path"), binding.path.as_str(), format!("overlaps {of}{reason}"));
            }
            if !zookeeper.has_identity() {
                let reason = format!(
                    "needs an identity of the bridge at ZooKeeper, so that nobody else can read what it keeps; set {}",
                    of("zookeeper.digestFile")
                );
                value(key("ensemble"), binding.ensemble.as_str(), reason);
            }
            if let (Some(secret), None) = (&binding.secret, &zookeeper.tls) {
                let reason = format!("would cross the network unencrypted; set {}", of("zookeeper.tls"));
                value(key("secret"), secret, reason);
            }
        }
        wrong
    }

    /// Bindings that no rule grants.
    pub(super) fn idle_bindings(&self) -> impl Iterator<Item = ConfigError> {
        self.bindings.iter().enumerate().filter_map(|(index, binding)| {
            Some(ConfigError::Value {
                reason: format!("is granted by no rule: {}", binding.missing_rule(&self.rules)?),
                key: format!("bindings[{index}].path"),
                value: binding.path.to_string(),
            })
        })
    }
}

fn overlap(one: &Binding, other: &Binding) -> bool {
    one.ensemble == other.ensemble
        && (one.path == other.path || one.path.is_below(&other.path) || other.path.is_below(&one.path))
}

/// What both bindings write.
fn both_write(one: &Binding, other: &Binding) -> Option<(&'static str, String)> {
    let writes = |binding: &Binding, direction| [direction, Direction::Both].contains(&binding.direction);
    let both = |direction| writes(one, direction) && writes(other, direction);
    if both(Direction::ToKubernetes) && one.object() == other.object() {
        Some((if one.is_secret() { "secret" } else { "configMap" }, one.object_name().to_owned()))
    } else if both(Direction::ToZookeeper) && overlap(one, other) {
        Some(("path", one.path.to_string()))
    } else {
        None
    }
}

/// Whether a binding would write among the znodes below this root, and what is allowed there.
fn in_the_way(key: &str, root: &ZnodePath, Binding { path, .. }: &Binding) -> Option<&'static str> {
    let is_at = path == root || path.is_below(root) || root.is_below(path);
    let is_dubbo = key == format!("paths.{}", Format::Dubbo);
    match is_at {
        false => None,
        // Dubbo's config centre is below the root of its registry.
        true if is_dubbo => {
            let config = root.child("config").ok()?;
            let is_config = *path == config || path.is_below(&config);
            (!is_config).then_some("; only its child config has configuration")
        }
        true => Some(""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_bound_only_if_it_stays_secret() {
        let good = "{zookeeper: {connect: zk, digestFile: /d, tls: {caFile: /ca}}, rules: [], bindings: [\
            {name: a, namespace: shop, secret: db, hashKeyFile: /key, acl: ['sasl:shop:r'], path: /a, direction: both},\
            {name: b, namespace: shop, configMap: db, path: /b, direction: to-kubernetes}]}";
        Config::parse(good).unwrap();
        for (right, wrong, expected) in [
            (", tls: {caFile: /ca}", "", "set zookeeper.tls"),
            ("hashKeyFile: /key, ", "", "needs hashKeyFile"),
            ("sasl:shop:r", "world:anyone:r", "opens a Secret to everybody"),
            ("sasl:shop:r", "ip:0.0.0.0/0:r", "opens a Secret to everybody"),
            ("sasl:shop:r", "shop", "write scheme:id:perms"),
            ("secret: db", "secret: db, configMap: db", "a binding for each"),
            ("secret: db, ", "", "set configMap or secret"),
            ("path: /b", "path: /a/b", "a Secret would reach a ConfigMap"),
        ] {
            let error = Config::parse(&good.replace(right, wrong)).unwrap_err().to_string();
            assert!(error.contains(expected), "{wrong}: {error}");
        }
    }
}
