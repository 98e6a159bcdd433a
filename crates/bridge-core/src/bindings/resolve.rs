//! Decides which bindings run: those of the configuration file, and those that ConfigMaps ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::binding::Binding;
use super::claim::{Claim, Claims};
use super::problem::Cause;
use super::request::Request;
use super::spec::Spec;
use crate::model::ZnodePath;
use crate::rules::{Direction, Rules};

/// What an ensemble does with the binding that a ConfigMap asks for, before rules apply.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Placement {
    /// It may run here.
    Here,
    /// Another ensemble is responsible.
    Elsewhere,
    /// It is refused for this reason.
    Invalid(String),
}

/// Returns the bindings of one ensemble, each with its granted keys or its refusal. `requests` come with the
/// resourceVersions of their ConfigMaps.
///
/// Of ConfigMaps with one binding name, the newest is bound. Of bindings that overlap, those of the file come first,
/// then those that already write the path, and then the one with the oldest ConfigMap.
pub fn resolve<'r>(
    configured: Vec<Spec>,
    requests: impl IntoIterator<Item = (&'r Arc<Request>, u64)>,
    claims: &Claims,
    rules: &Rules,
    place: impl Fn(&Binding) -> Placement,
) -> Vec<Spec> {
    let in_file: BTreeSet<_> = configured.iter().map(|spec| spec.binding.object()).collect();
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for (request, version) in requests {
        by_name.entry(request.binding_name()).or_default().push((request, version));
    }
    let mut successions: Vec<_> = by_name.into_values().collect();
    successions.iter_mut().for_each(|all| all.sort_by_key(|(request, version)| (request.created, *version)));
    successions.sort_by_key(|all| all[0].0.created);
    let mut requested = Vec::new();
    for succession in successions {
        let newest = &succession[succession.len() - 1].0.name;
        for (request, _) in &succession {
            let mut spec = request.spec();
            match place(&spec.binding) {
                Placement::Elsewhere => continue,
                _ if request.name != *newest => {
                    let why = format!(
                        "a newer ConfigMap with the same binding name ({newest}) has taken over; to return to this \
                         one, delete it and create it again"
                    );
                    spec.refuse(Cause::Superseded, why);
                }
                _ if spec.refusal.is_some() => {}
                Placement::Invalid(why) => spec.refuse(Cause::Invalid, why),
                Placement::Here if in_file.contains(&spec.binding.object()) => {
                    let why = "the bridge's configuration already binds this ConfigMap; remove its label, or that entry";
                    spec.refuse(Cause::Overlap, why.to_owned());
                }
                Placement::Here => spec = spec.granted_by(rules),
            }
            requested.push(spec);
        }
    }
    let configured: Vec<_> = configured.into_iter().map(|spec| spec.granted_by(rules)).collect();
    refuse_overlaps(&configured, &mut requested, claims, rules);
    [configured, requested].concat()
}

/// `requested` has the oldest first.
fn refuse_overlaps(configured: &[Spec], requested: &mut [Spec], claims: &Claims, rules: &Rules) {
    let mut valid: Vec<_> = requested.iter_mut().filter(|spec| spec.refusal.is_none()).collect();
    let names: BTreeSet<_> = valid.iter().map(|spec| &spec.binding.name).collect();
    let absent = claims.iter().filter(|claim| !names.contains(&claim.name)).filter_map(Claim::spec);
    let ensemble = valid.first().map(|spec| spec.binding.ensemble.clone()).unwrap_or_default();
    let absent = absent.map(|mut spec| {
        spec.binding.ensemble = ensemble.clone();
        spec.granted_by(rules)
    });
    let absent: Vec<_> = absent.filter(|it| it.refusal.is_none()).collect();
    valid.sort_by_cached_key(|spec| {
        let claim = claims.by_name.get(&spec.binding.name).filter(|it| it.path == spec.binding.path.as_str());
        (claim.is_none(), claim.is_some_and(|claim| Claim::of(spec).as_ref() != Some(claim)))
    });
    let mut accepted = Accepted::default();
    // A binding of the file occupies its path even without a grant: the znodes of a Secret stay.
    configured.iter().chain(&absent).for_each(|spec| accepted.add(spec));
    for spec in valid {
        match accepted.conflict(spec).filter(|_| !failpoints::is_active("overlaps-run")) {
            Some(why) => spec.refuse(Cause::Overlap, why),
            None => accepted.add(spec),
        }
    }
}

/// The bindings that occupy each path.
#[derive(Default)]
struct Accepted<'s> {
    by_path: BTreeMap<String, Vec<&'s Spec>>,
}

impl<'s> Accepted<'s> {
    fn add(&mut self, spec: &'s Spec) {
        self.by_path.entry(spec.binding.path.to_string()).or_default().push(spec);
    }

    /// Why a requested binding cannot run beside these.
    fn conflict(&self, spec: &Spec) -> Option<String> {
        let path = &spec.binding.path;
        let above = std::iter::successors(Some(path.clone()), ZnodePath::parent);
        let above = above.filter_map(|path| self.by_path.get(path.as_str()));
        // '0' follows '/'.
        let below = self.by_path.range(format!("{path}/")..format!("{path}0")).map(|(_, all)| all);
        let writes = |spec: &Spec| spec.binding.direction != Direction::ToKubernetes;
        above.chain(below).flatten().find_map(|other| {
            let name = &other.binding.name;
            if other.binding.is_secret() {
                return Some(format!("{path} overlaps the path of a Secret's binding; use another path"));
            }
            (writes(spec) && writes(other) && spec.shares_znodes(other)).then(|| {
                format!(
                    "binding {name} may write the same znodes in {path} (its keys: {}); use another path, or other \
                     patterns in zoobridge.io/keys; if this ConfigMap succeeds it, set zoobridge.io/binding-name on both",
                    other.keys
                )
            })
        })
    }
}
