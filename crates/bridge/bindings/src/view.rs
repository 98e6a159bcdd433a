//! The part of each side that a binding covers. The planner sees nothing else, and what is left out is reported.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zk_wire::path::validate_component;
use zoobridge_model::binding::definition::Form;
use zoobridge_model::binding::key::name_of;
use zoobridge_model::binding::problem::{BindingReason, ProblemCause, Subject};
use zoobridge_model::binding::spec::Spec;
use zoobridge_model::rules::{Direction, Pattern};

use super::form::{Znodes, new_znode};
use super::omission::Omissions;
use super::spring;
use super::state::Object;

/// Problems about what a binding leaves out. One without a key stops the binding.
pub type LeftOut = BTreeMap<Subject, String>;

/// The znode for a new key, relative to the path; `None` if that name is invalid.
pub fn znode_for_key(spec: &Spec, key: &str) -> Option<String> {
    znode_of(key, spec.is_tree)
}

/// Whether a key of an earlier revision is still bound. If not, it is forgotten, and not taken for deleted.
pub fn covers(spec: &Spec, key: &str) -> bool {
    let name = name_of(key).unwrap_or_else(|| key.to_owned());
    (spec.is_tree || !name.contains('/')) && spec.keys.has(&name)
}

/// Reduces an object to the values that are bound, and expands its files.
/// `None` if a file expands to more than `max_bytes`, and a higher limit may allow it.
pub fn project_within(spec: &Spec, object: &mut Object, max_bytes: usize) -> Option<(LeftOut, Omissions)> {
    let mut omissions = Omissions::default();
    let mut left_out = LeftOut::new();
    let mut not_bound = |key: &str, why: &str| {
        left_out.insert(Subject::key(BindingReason::KeyNotBound, key), format!("key {key}: {why}"));
    };
    let is_source = spec.binding.direction != Direction::ToKubernetes;
    if spec.expands || also_expands(spec, object) {
        match spring::expand_at(&object.values, spec.binding.path.as_str(), max_bytes) {
            Ok(expanded) => {
                if spec.expands {
                    let why = "it is copied whole; only application.yml, .yaml and .properties are expanded";
                    let files = expanded.values.iter().filter(|(key, value)| looks_like_file(key, value));
                    files.for_each(|(key, _)| not_bound(key, why));
                    object.values.clear();
                }
                // Somebody may read the znode with the whole file, so the default form keeps each key as it is.
                for (key, value) in expanded.values {
                    object.values.entry(key).or_insert(value);
                }
                omissions = expanded.omissions;
                expanded.left_out.iter().for_each(|(key, why)| not_bound(key, why));
            }
            Err(invalid) if invalid.is_too_large() && max_bytes < spring::MAX_BYTES => return None,
            Err(invalid) => {
                let or = if spec.expands { "" } else { ", or set the form to documents" };
                let why = format!("{invalid}; no znode is changed until you correct it{or}");
                return Some(([(Subject::all(BindingReason::KeyNotBound), why)].into(), omissions));
            }
        }
    } else if spec.binding.form == Form::Properties && is_source {
        let why = "Spring does not read a whole file from a znode; set expand to true, with the direction \
                   to-zookeeper, or use one key for each property";
        for (key, value) in object.values.iter().filter(|(key, _)| spring::is_file(key)) {
            not_bound(key, why);
            omissions.properties.extend(spring::property_names(key, value));
        }
    } else if spec.has_default_form && spec.binding.direction == Direction::Both {
        let why = "Spring does not read a whole file from a znode; use the direction to-zookeeper, or set the form \
                       to documents if the file has another reader";
        object.values.keys().filter(|key| spring::is_file(key)).for_each(|key| not_bound(key, why));
    }
    object.values.retain(|key, _| {
        let name = name_of(key).unwrap_or_else(|| key.clone());
        let is_bound = spec.keys.has(&name);
        if !is_bound && is_source {
            left_out.extend([outside(spec, key, &name)]);
        }
        is_bound
    });
    Some((left_out, omissions))
}

/// Whether the files of an object are expanded although nobody has asked for that.
fn also_expands(spec: &Spec, object: &Object) -> bool {
    spec.has_default_form
        && spec.binding.direction == Direction::ToZookeeper
        && spring::has_file(&object.values, spec.binding.path.as_str())
}

/// Whether the keys of a projected object are Spring's properties, and the source of the znodes.
pub(super) fn writes_properties(spec: &Spec, object: &Object) -> bool {
    spec.binding.form == Form::Properties && spec.binding.direction == Direction::ToZookeeper
        || also_expands(spec, object)
}

/// The properties that the default form adds to these keys and values of a revision.
pub fn added_properties(spec: &Spec, values: &BTreeMap<String, Bytes>) -> Vec<String> {
    let mut files = Object { values: values.clone(), ..Object::default() };
    files.values.retain(|key, _| spring::is_file_of_any_profile(key));
    let expanded = also_expands(spec, &files)
        .then(|| spring::expand_at(&files.values, spec.binding.path.as_str(), spring::MAX_BYTES));
    let properties = expanded.into_iter().flatten().flat_map(|expanded| expanded.values);
    properties.filter(|(key, value)| values.get(key) == Some(value)).map(|(key, _)| key).collect()
}

/// Reports the directories in which Spring may find other values for the properties of a projected object. The
/// default form does not look into them.
pub fn shadowing_znodes(spec: &Spec, object: &Object, znodes: &Znodes) -> LeftOut {
    let root = &spec.binding.path;
    let is_expanded = also_expands(spec, object);
    let directories = znodes.iter().filter(|(_, znode)| is_expanded && znode.has_children);
    let names: LazyCell<BTreeSet<String>, _> = LazyCell::new(|| {
        let properties = object.values.keys().filter(|key| !spring::is_file(key));
        properties.map(|key| name_of(key).unwrap_or_else(|| key.clone())).collect()
    });
    let shadowing = directories.filter(|(path, _)| {
        // Any item of a list replaces or extends the file's list.
        let prefix = path.split_once('[').map_or_else(|| format!("{path}."), |(list, _)| format!("{list}["));
        names.range(prefix.clone()..).next().is_some_and(|name| name.starts_with(&prefix))
    });
    let problem = |(path, _): (&String, _)| {
        let why = format!(
            "Spring also reads the znodes below {root}/{path}, which may override the file; set expand to true"
        );
        (Subject::key(BindingReason::KeyNotBound, &format!("{path}/")), why)
    };
    shadowing.map(problem).collect()
}

/// The problem of an object's key that the binding does not cover.
fn outside(spec: &Spec, key: &str, name: &str) -> (Subject, String) {
    let list = |patterns: &Option<Vec<Pattern>>| {
        patterns.iter().flatten().map(Pattern::text).collect::<Vec<_>>().join(", ")
    };
    if spec.keys.grants(name) {
        let why =
            format!("key {key}: it matches none of the binding's keys ({})", list(&spec.keys.requested));
        return (
            Subject::key(BindingReason::KeyNotBound, key),
            format!("{why}; add a pattern, or delete the key"),
        );
    }
    let path = &spec.binding.path;
    let granted = list(&spec.keys.granted);
    let why =
        format!("key {key}: the rules grant only {granted} in {path}; ask for a grant, or delete the key");
    (Subject::caused(ProblemCause::KeyNotGranted, Some(key)), why)
}

/// Reports the znodes that cannot be copied to the object, unless the binding never does that.
pub fn uncopied_znodes(spec: &Spec, znodes: &Znodes) -> LeftOut {
    let root = &spec.binding.path;
    let read = znodes.iter().filter(|_| spec.binding.direction != Direction::ToZookeeper);
    read.filter_map(|(path, znode)| {
        let why = match spec.depth() {
            _ if znode.is_ephemeral => format!("{root}/{path} is ephemeral, so it is not copied"),
            Some(_) if znode.has_children => {
                format!("the znodes below {root}/{path} are not copied; use the form tree")
            }
            _ => return None,
        };
        // No key ends with a slash, so that of the znode's own data stays bound.
        let subject = Subject::key(BindingReason::KeyNotBound, &format!("{path}/"));
        Some((subject, format!("{why}, or exclude it with the binding's keys")))
    })
    .collect()
}

/// A property's name may end like that of a file, but its value rarely has several lines.
fn looks_like_file(key: &str, value: &[u8]) -> bool {
    matches!(key.rsplit_once('.'), Some((_, "yml" | "yaml" | "properties"))) && value.contains(&b'\n')
}

/// The znode for a new key. In a tree, its name may have several components.
pub(super) fn znode_of(key: &str, is_tree: bool) -> Option<String> {
    if is_tree {
        name_of(key).filter(|name| name.split('/').all(|part| validate_component(part).is_ok()))
    } else {
        new_znode(key)
    }
}
