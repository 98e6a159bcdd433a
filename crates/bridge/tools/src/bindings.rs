//! Bindings for `plan`, `diff`, `explain`, `status` and dry runs: the bridge's own plan for each key. Values are left
//! out; `zoobridge config diff` shows those of ConfigMaps.

use std::collections::BTreeSet;
use std::io::{self, Write as _};

use anyhow::Context;
use kube::Client;
use serde::Serialize;
use zk_client::Session;
use zoobridge_bindings::{
    Binding, BindingResolver, KeyOutcome, ProblemCause, Side, Spec, Succession, znode_for_key,
};
use zoobridge_config::Config;
use zoobridge_controllers::bindings::{History, Requests, Sides, add_candidates, inherit, stored_refusals};
use zoobridge_io::kubernetes::api_error::with_causes;
use zoobridge_io::zookeeper::{FailedWrite, ServerErrors, read_failures};
use zoobridge_model::format::printable;
use zoobridge_model::rules::Rules;
use zoobridge_publish::Refused;

use super::ToolResult;
use super::observed::session;
use super::selection::BoundObject;
use super::table::table;

/// The state of one binding.
#[derive(Serialize)]
pub(super) struct Bound {
    pub(super) name: String,
    /// As on the command line: `configmap/shop/orders`.
    pub(super) object: String,
    path: String,
    /// The last revision.
    pub(super) revision: Option<u64>,
    pub(super) keys: Vec<Key>,
    pub(super) refusals: Vec<Refused>,
}

#[derive(Serialize)]
pub(super) struct Key {
    pub(super) key: String,
    /// `null` if ZooKeeper has no name for it.
    pub(super) znode: Option<String>,
    /// `null` if the binding does not manage the key.
    pub(super) equal: Option<bool>,
    because: &'static str,
    pub(super) write: Option<Write>,
}

/// The pending write for one key.
#[derive(Serialize, Clone)]
pub(super) struct Write {
    pub(super) op: &'static str,
    side: Side,
    /// The znode, or `data[KEY]` of the object.
    pub(super) path: String,
}

/// The bindings of an ensemble under these rules: those of the file, and those that ConfigMaps ask for now.
pub(super) async fn specs(config: &Config, rules: &Rules, client: &Client) -> anyhow::Result<Vec<Spec>> {
    let configured: Vec<_> = rules.of(&config.ensemble).file_bindings().cloned().collect();
    let order: Vec<_> = configured.iter().map(|spec| spec.binding.name.clone()).collect();
    let mut resolver = BindingResolver::default();
    resolver.configure(configured, &rules.of(&config.ensemble));
    if config.rules.binds_by_label() {
        let mut requests = Requests::list(client).await.context("cannot list the labelled ConfigMaps")?;
        let candidates = requests.take_changed();
        // Each caller reads ZooKeeper too, and reports if it is unavailable.
        if let Ok(session) = session(config).await {
            let _ = add_candidates(&mut resolver, &session, &config.own()?, candidates.clone(), true).await;
            let _ = session.close().await;
        }
        for (name, requests) in candidates {
            resolver.set_candidates(name, requests, Succession::default());
        }
    }
    let mut specs = resolver.into_specs(|binding| config.place(binding));
    specs.sort_by_cached_key(|spec| {
        order.iter().position(|name| *name == spec.binding.name).unwrap_or(usize::MAX)
    });
    Ok(specs)
}

/// Whether another ConfigMap has taken over. That is no problem unless the user asks about this one.
pub(super) fn is_superseded(spec: &Spec) -> bool {
    spec.is_refused_for(ProblemCause::Superseded)
}

/// Reads the selected bindings of an ensemble. An unreadable binding is reported as a problem and does not affect
/// others.
pub(super) async fn read(
    config: &Config,
    client: &Client,
    is_about: impl Fn(&BoundObject) -> bool,
) -> ToolResult<Vec<Bound>> {
    let mut result = ToolResult::from(Vec::new());
    let mut selected = specs(config, &config.rules, client).await.unwrap_or_else(|error| {
        result.problems.push(with_causes(error.as_ref()));
        Vec::new()
    });
    selected.retain(|spec| is_about(&BoundObject::of(&spec.binding)));
    if selected.len() > 1 {
        selected.retain(|spec| !is_superseded(spec));
    }
    if selected.is_empty() {
        return result;
    }
    let session = match session(config).await {
        Ok(session) => session,
        Err(error) => return ToolResult { problems: vec![with_causes(error.as_ref())], ..result },
    };
    let failures = async { anyhow::Ok(read_failures(&session, &config.own()?).await?) };
    let failures = failures.await.unwrap_or_else(|error| {
        result.problems.push(format!("cannot read the writes that keep failing: {error:#}"));
        ServerErrors::new()
    });
    for spec in &selected {
        match Bound::read(config, client, &session, spec).await {
            Ok(mut bound) => {
                bound.add_failures(&failures);
                result.what.push(bound);
            }
            Err(error) => result.problems.push(format!("binding {}: {error:#}", spec.binding.name)),
        }
    }
    let _ = session.close().await;
    result
}

/// Reads the agreed states of a binding.
pub(super) async fn history(
    config: &Config,
    session: &Session,
    binding: &Binding,
) -> anyhow::Result<History> {
    session.sync("/").await.context("cannot read ZooKeeper")?;
    let history = History::read(session, &config.own()?, &binding.name).await;
    history.context("cannot read the history; it can only be read with the bridge's identity")
}

impl Bound {
    /// Reads both sides, unless the binding is refused.
    pub(super) async fn read(
        config: &Config,
        client: &Client,
        session: &Session,
        spec: &Spec,
    ) -> anyhow::Result<Bound> {
        let mut history = history(config, session, &spec.binding).await?;
        if let Some((subject, message)) = spec.refusal.clone() {
            let refusals = vec![Refused { reason: subject.name(), message }];
            return Ok(Bound { refusals, ..Bound::empty(&spec.binding, &history) });
        }
        let sides =
            Sides::read_as(&config.zookeeper.ensemble()?, client, session, spec, config.policy).await?;
        inherit(&mut history, &sides, session, &config.own()?, |_| None, true).await?;
        Ok(Bound::new(spec, &history, &sides))
    }

    /// Adds failures that only the leader knows, such as the error responses to its writes.
    fn add_failures(&mut self, failures: &ServerErrors) {
        let stored = failures.get(&(FailedWrite::Binding, self.name.clone()));
        self.refusals.extend(stored.into_iter().flat_map(|summary| stored_refusals(summary)));
    }

    fn empty(binding: &Binding, history: &History) -> Bound {
        Bound {
            name: binding.name.clone(),
            object: BoundObject::of(binding).to_string(),
            path: binding.path.to_string(),
            revision: history.last.as_ref().map(|last| last.number),
            keys: Vec::new(),
            refusals: Vec::new(),
        }
    }

    pub(super) fn new(spec: &Spec, history: &History, sides: &Sides) -> Bound {
        let binding = &spec.binding;
        let plan = sides.preview(history);
        let values = sides.kubernetes();
        let znodes = sides.zookeeper();
        let describe = |key: &String| {
            let below = znodes.get(key).map(|(path, _)| path.clone()).or_else(|| znode_for_key(spec, key));
            let znode = below.map(|below| format!("{}/{below}", binding.path));
            let has_value = values.contains_key(key);
            let has_znode = znodes.contains_key(key);
            let fate = plan.fates.get(key).copied();
            let write =
                match fate {
                    Some(KeyOutcome::Copied { from: Side::Kubernetes, .. }) => znode
                        .clone()
                        .map(|path| Write { op: op(has_value, has_znode), side: Side::Zookeeper, path }),
                    Some(KeyOutcome::Copied { from: Side::Zookeeper, .. }) => Some(Write {
                        op: op(has_znode, has_value),
                        side: Side::Kubernetes,
                        path: format!("data[{key}]"),
                    }),
                    _ => None,
                };
            let equal = (fate != Some(KeyOutcome::Foreign)).then_some(fate == Some(KeyOutcome::Equal));
            Key { key: key.clone(), znode, equal, because: because(fate), write }
        };
        let keys: BTreeSet<_> = values.keys().chain(znodes.keys()).collect();
        let keys = keys.into_iter().map(describe).collect();
        let refusals =
            plan.problems.into_iter().map(|(subject, message)| Refused { reason: subject.name(), message });
        Bound { keys, refusals: refusals.collect(), ..Bound::empty(binding, history) }
    }

    /// The writes that the bridge would make now.
    pub(super) fn writes(&self) -> impl Iterator<Item = &Write> {
        self.keys.iter().filter_map(|key| key.write.as_ref())
    }

    /// The keys that should be equal on both sides, and are not.
    pub(super) fn different(&self) -> impl Iterator<Item = &String> {
        self.keys.iter().filter(|key| key.equal == Some(false)).map(|key| &key.key)
    }

    /// Prints it for `explain`.
    pub(super) fn explain(&self) -> io::Result<()> {
        let Bound { name, object, path, keys, refusals, .. } = self;
        let mut out = io::stdout();
        writeln!(out, "binding {name}: {object} and {path}")?;
        let row = |key: &Key| {
            let equal = if key.equal == Some(true) { "yes" } else { "no" };
            [format!("  {}", key.key), equal.to_owned(), key.because.to_owned()]
        };
        table(["  KEY", "EQUAL", "BECAUSE"], &keys.iter().map(row).collect::<Vec<_>>())?;
        refusals.iter().try_for_each(|Refused { reason, message }| {
            super::terminal::line(&format!("refused ({reason}): {}", printable(message)))
        })
    }
}

fn op(is_in_source: bool, is_in_target: bool) -> &'static str {
    match (is_in_source, is_in_target) {
        (true, true) => "set",
        (true, false) => "create",
        (false, _) => "delete",
    }
}

fn because(fate: Option<KeyOutcome>) -> &'static str {
    match fate {
        None => "it is refused or held",
        Some(KeyOutcome::Equal) => "both sides have the same value",
        Some(KeyOutcome::Foreign) => "it exists only on the target side, so it is left unchanged",
        Some(KeyOutcome::Copied { from, replaces }) => match (from, replaces) {
            (Side::Kubernetes, false) => "it has changed in Kubernetes, and ZooKeeper is not written yet",
            (Side::Zookeeper, false) => "it has changed in ZooKeeper, and Kubernetes is not written yet",
            (Side::Kubernetes, true) => "Kubernetes wins, and will overwrite a change in ZooKeeper",
            (Side::Zookeeper, true) => "ZooKeeper wins, and will overwrite a change in Kubernetes",
        },
    }
}
