//! Derives the bridge's configuration from Helm values, as `zoobridge.config` in the chart does.

use std::path::PathBuf;

use anyhow::{Context, anyhow, ensure};
use serde_json::{Value, json};

use crate::config::{Config, ConfigError, read_file};

/// The chart's default rule is in this file.
const DEFAULTS: &str = include_str!("../../../../deploy/chart/values.yaml");
const SCHEMA: &str = include_str!("../../../../deploy/chart/values.schema.json");

/// The chart's values after all files are applied.
pub(super) fn read(files: &[PathBuf], subchart: Option<&str>) -> anyhow::Result<Value> {
    let mut merged = json!({});
    for file in files {
        let values = parse(&read_file(file)?).with_context(|| format!("cannot read {}", file.display()))?;
        merge(&mut merged, values);
    }
    with_defaults(merged, subchart)
}

fn parse(yaml: &str) -> anyhow::Result<Value> {
    // The parser's error quotes the file, which may have passwords.
    let values: Value = serde_saphyr::from_str(yaml).map_err(|error| {
        let line = error.location().map(|place| format!("line {}: ", place.line())).unwrap_or_default();
        anyhow!("{line}it is not valid YAML, or repeats a key")
    })?;
    ensure!(values.is_object() || values.is_null(), "it is not a map of Helm values");
    Ok(if values.is_null() { json!({}) } else { values })
}

fn with_defaults(mut values: Value, subchart: Option<&str>) -> anyhow::Result<Value> {
    for key in subchart.into_iter().flat_map(|keys| keys.split('.')) {
        values = values[key].take();
        ensure!(values.is_object(), "the values have no map {key}; check --subchart");
    }
    ensure!(
        values.get("rules").is_none(),
        "Helm values have `rules` below `config`; for a zoobridge.yaml, run `zoobridge config check --live FILE`"
    );
    let schema: Value = serde_json::from_str(SCHEMA)?;
    for key in values.as_object().into_iter().flat_map(|map| map.keys()) {
        ensure!(
            schema["properties"].get(key.as_str()).is_some(),
            "the chart has no value {key}; correct it, or for a parent chart add its key, as in --subchart zoobridge"
        );
    }
    let mut defaults = parse(DEFAULTS)?;
    merge(&mut defaults, values);
    Ok(defaults)
}

/// As in Helm, maps are merged, and everything else is replaced.
fn merge(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            for (key, value) in later {
                merge(earlier.entry(key).or_insert(Value::Null), value);
            }
        }
        (earlier, later) => *earlier = later,
    }
}

/// The configuration in the values, with the connections of the running one: new credentials are not mounted yet.
pub(super) fn candidate(values: &Value, running: &Config) -> anyhow::Result<Config> {
    let servers = values["server"]["fullnameOverride"].as_str().filter(|name| !name.is_empty());
    let connect = format!("{}:2181", servers.unwrap_or("zookeeper"));
    let mut config = json!({"zookeeper": {"connect": connect}});
    // ACLs and bindings of Secrets are valid only with an identity.
    if values["passwords"]["enabled"] == true || running.zookeeper.has_identity() {
        config["zookeeper"]["digestFile"] = json!("/etc/secrets/passwords/digest");
    }
    merge(&mut config, without_nulls(values["config"].clone()));
    // The chart completes these settings, and they are not used here.
    if let Some(zookeeper) = config.get_mut("zookeeper").and_then(Value::as_object_mut) {
        zookeeper.remove("tls");
    }
    let mut candidate = Config::parse_checked(&format!("{config:#}")).map_err(name_values)?;
    ensure!(
        candidate.own()?.root == running.own()?.root,
        "config.cluster or config.paths.own would move the bridge's own znodes from {} to {}. Pass all your values \
         files; to change these settings, uninstall the bridge first",
        running.own()?.root,
        candidate.own()?.root
    );
    candidate.leader_election = running.leader_election.clone();
    let first = (&candidate.ensemble, &mut candidate.zookeeper, &mut candidate.sessions);
    let further = candidate.ensembles.iter_mut();
    let further = further.map(|ensemble| (&ensemble.name, &mut ensemble.zookeeper, &mut ensemble.sessions));
    let each = running.each();
    for (name, zookeeper, sessions) in std::iter::once(first).chain(further) {
        let Some(before) = each.iter().find(|before| before.ensemble == *name) else { continue };
        let old = &before.zookeeper.connect;
        let new = &zookeeper.connect;
        // With `server.tls`, the chart changes the port.
        let has_same_servers =
            new.shares_a_server_with(old) || new.to_string().replace(":2181", ":2281") == old.to_string();
        ensure!(
            has_same_servers && new.chroot() == old.chroot(),
            "the values change `connect` from {old} to {new}, which cannot be previewed. If that is another registry, \
             all names in the old one lose their providers"
        );
        *zookeeper = before.zookeeper.clone();
        *sessions = before.sessions.clone();
    }
    Ok(candidate)
}

/// In Helm values, `null` removes a key.
fn without_nulls(value: Value) -> Value {
    let Value::Object(map) = value else { return value };
    let kept = map.into_iter().filter(|(_, value)| !value.is_null());
    Value::Object(kept.map(|(key, value)| (key, without_nulls(value))).collect())
}

/// Names the keys instead of their positions, which are not those in the user's files.
fn name_values(error: ConfigError) -> anyhow::Error {
    let ConfigError::Mistakes { mistakes, .. } = &error else { return error.into() };
    let lines = mistakes.iter().map(|mistake| {
        let key = format!("config.{}", mistake.key);
        format!("{}: {}", key.trim_end_matches('.'), mistake.reason)
    });
    anyhow!("{}", Vec::from_iter(lines).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING: &str = "{zookeeper: {connect: 'zookeeper:2281', tls: {caFile: /ca}}, rules: [], \
                           sessions: {secret: second-sessions}, leaderElection: {lease: second}}";

    fn derived(files: &[&str], subchart: Option<&str>) -> anyhow::Result<Config> {
        let mut merged = json!({});
        for yaml in files {
            merge(&mut merged, parse(yaml)?);
        }
        candidate(&with_defaults(merged, subchart)?, &Config::parse(RUNNING)?)
    }

    #[test]
    fn later_files_replace_the_rules_and_the_connection_stays() {
        let two = "config: {rules: [{formats: [dubbo]}, {formats: [spring]}]}";
        for (files, subchart, rules) in [
            (&["# nothing"][..], None, 1),
            (&[two, "config: {zookeeper: {connect: 'zookeeper:2181'}, policy: null}"][..], None, 2),
            (&[two, "config: {rules: [{formats: [nerve]}]}"][..], None, 1),
            (&["a: {b: {config: {rules: [{formats: [dubbo]}, {formats: [nerve]}]}}}"][..], Some("a.b"), 2),
        ] {
            let config = derived(files, subchart).unwrap();
            assert_eq!(config.rules.list.len(), rules, "{files:?}");
            assert!(config.zookeeper.tls.is_some());
            assert_eq!(config.sessions.secret(), "second-sessions");
            assert_eq!(config.leader_election.lease, "second");
        }
    }

    #[test]
    fn values_that_cannot_be_previewed_are_refused() {
        for (yaml, part) in [
            ("config: {rules: [{formats: [curator], names: ['{x}']}]}", "config.rules[0]"),
            ("config: {cluster: other}", "uninstall the bridge first"),
            ("config: {zookeeper: {connect: 'other:2181'}}", "cannot be previewed"),
            ("config: {zookeeper: {connect: 'zookeeper:2281/a'}}", "cannot be previewed"),
            ("server: {fullnameOverride: other}", "cannot be previewed"),
            ("confg: {}", "no value confg"),
            ("config: 5", "config"),
            ("rules: []", "config check --live"),
            ("zoobridge: {}", "--subchart zoobridge"),
            ("[a]", "not a map"),
            ("a: b\npassword: [hush", "not valid YAML"),
        ] {
            let error = derived(&[yaml], None).unwrap_err().to_string();
            assert!(error.contains(part) && !error.contains("hush"), "{yaml}: {error}");
        }
    }
}
