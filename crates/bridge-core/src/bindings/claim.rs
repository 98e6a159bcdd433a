//! What each binding writes. The leader stores this, so that a binding keeps its znodes when another one asks for them,
//! also across restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::problem::Cause;
use super::spec::Spec;
use crate::model::ZnodePath;
use crate::rules::{Direction, Pattern};

/// The znodes that one binding writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The binding's name.
    pub name: String,
    /// Its path.
    pub path: String,
    /// The patterns that it asks for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<String>>,
    /// Whether it writes below the path's children.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    deep: bool,
}

impl Claim {
    /// `None` if the binding writes no znode.
    pub(super) fn of(spec: &Spec) -> Option<Claim> {
        let texts = |patterns: &Vec<Pattern>| patterns.iter().map(|it| it.text().to_owned()).collect();
        (spec.refusal.is_none() && spec.binding.direction != Direction::ToKubernetes).then(|| Claim {
            name: spec.binding.name.clone(),
            path: spec.binding.path.to_string(),
            keys: spec.keys.asked.as_ref().map(texts),
            deep: spec.depth().is_none(),
        })
    }

    /// A labelled binding that would write these znodes.
    pub(super) fn spec(&self) -> Option<Spec> {
        let patterns = |texts: &Vec<String>| texts.iter().flat_map(|it| it.clone().try_into()).collect();
        let mut spec = Spec::labelled(&self.name)?;
        spec.binding.path = ZnodePath::new(&self.path).ok()?;
        spec.keys.asked = self.keys.as_ref().map(patterns);
        spec.is_tree = self.deep;
        Some(spec)
    }
}

/// The claims of an ensemble, by the names of their bindings.
#[derive(Debug, Default)]
pub struct Claims {
    pub(super) by_name: BTreeMap<String, Claim>,
    /// When the claims of labelled bindings that have ended expire.
    expiries: BTreeMap<String, Duration>,
}

/// How long an ended binding keeps its claim. `kubectl replace --force` deletes and creates a ConfigMap.
const GRACE: Duration = Duration::from_secs(5);

impl FromIterator<Claim> for Claims {
    fn from_iter<I: IntoIterator<Item = Claim>>(claims: I) -> Claims {
        let by_name = claims.into_iter().map(|claim| (claim.name.clone(), claim)).collect();
        Claims { by_name, expiries: BTreeMap::new() }
    }
}

impl Claims {
    /// The claims in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Claim> {
        self.by_name.values()
    }

    /// Drops the claims that have expired.
    pub fn expire(&mut self, now: Duration) {
        for (name, _) in self.expiries.extract_if(.., |_, expiry| *expiry <= now) {
            self.by_name.remove(&name);
        }
    }

    /// Records the resolved bindings, and returns the next expiry. A labelled binding keeps its claim while it is
    /// invalid, but not if it overlaps another one: two bindings must be able to swap their paths.
    pub fn update(&mut self, specs: &[Spec], now: Duration) -> Option<Duration> {
        let (mut before, expiries) = (std::mem::take(&mut self.by_name), std::mem::take(&mut self.expiries));
        before.retain(|name, _| name.contains('.'));
        for spec in specs {
            let earlier = before.remove(&spec.binding.name);
            let is_invalid = spec.refusal.as_ref().is_some_and(|(it, _)| it.cause != Some(Cause::Overlap));
            let claim = if is_invalid { earlier } else { Claim::of(spec) };
            self.by_name.extend(claim.map(|claim| (claim.name.clone(), claim)));
        }
        let expiry = |name: &String| (name.clone(), expiries.get(name).copied().unwrap_or(now + GRACE));
        self.expiries = before.keys().map(expiry).collect();
        self.by_name.append(&mut before);
        self.expiries.values().min().copied()
    }
}
