//! A ConfigMap that asks for a binding by its label and annotations.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};

use super::problem::{Cause, Subject};
use super::spec::{Entry, Spec};
use crate::format::{printable, shortened};
use crate::list::{Items, items};
use crate::model::{ANNOTATION_PREFIX, ZnodePath, is_subdomain, trimmed};
use crate::rules::Pattern;

/// The label of ConfigMaps that ask for a binding.
pub const LABEL: &str = "zoobridge.io/bind";
/// The annotation with the mark of the last revision that the bridge has written, without `zoobridge.io/`.
pub const MARK: &str = "binding";
/// The annotation with which a team confirms held deletions. Release 0.3 would reject it below `zoobridge.io/`.
pub const CONFIRM: &str = "confirm.zoobridge.io/deletions";
const NAME: &str = "binding-name";
const ANNOTATIONS: [&str; 8] = ["path", "direction", "form", "keys", "expand", "wins", "ensemble", NAME];
/// The maximum length of a binding's name. A mark has 128 characters, and includes two numbers.
const MAX_NAME: usize = 96;
/// The maximum length of an annotation, and the maximum number of key patterns.
const MAX_TEXT: usize = 1_024;
const MAX_PATTERNS: usize = 32;

/// The metadata of a labelled ConfigMap that decides its binding. Edits of its data do not change it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The ConfigMap's namespace.
    pub namespace: String,
    /// The ConfigMap's name.
    pub name: String,
    /// The ConfigMap's uid.
    pub uid: String,
    /// When it was created, in seconds since 1970.
    pub created: i64,
    label: String,
    /// Its annotations below `zoobridge.io/`, except for the mark.
    annotations: BTreeMap<String, String>,
}

impl Request {
    /// `None` if the ConfigMap has no label, or the label is `false`.
    pub fn new(
        [namespace, name, uid]: [String; 3],
        created: i64,
        labels: &BTreeMap<String, String>,
        annotations: &BTreeMap<String, String>,
    ) -> Option<Request> {
        let label = labels.get(LABEL).filter(|value| *value != "false")?.clone();
        let ours = annotations.iter().filter_map(|(key, value)| {
            let key = key.strip_prefix(ANNOTATION_PREFIX).filter(|key| *key != MARK)?;
            Some((key.to_owned(), trimmed(value).chars().take(MAX_TEXT + 1).collect()))
        });
        // One more than there are valid ones, so that an unknown one remains.
        let annotations = ours.take(ANNOTATIONS.len() + 1).collect();
        Some(Request { namespace, name, uid, created, label, annotations })
    }

    /// The name of its binding: `NAMESPACE.NAME`. Names in the configuration file have no dot.
    pub fn binding_name(&self) -> String {
        let name = self.annotations.get(NAME).filter(|name| is_subdomain(name)).unwrap_or(&self.name);
        format!("{}.{name}", self.namespace)
    }

    /// The binding that it asks for. An invalid request gives a refused binding.
    pub(super) fn spec(self: &Arc<Self>) -> Spec {
        let mut entry = Entry::labelled(self.binding_name(), &self.namespace, &self.name);
        let read = self.read(&mut entry);
        let mut spec = Spec { request: Some(Arc::clone(self)), ..Spec::from(entry) };
        let check = || spec.binding.check_sync().and_then(|()| spec.check());
        let why = read.and_then(|()| check().map_err(|(key, value, why)| invalid(key, &value, why))).err();
        spec.refusal = why.map(|why| (Subject::caused(Cause::Invalid, None), why));
        spec
    }

    fn read(&self, entry: &mut Entry) -> Result<(), String> {
        // First, since it decides which ensemble reports the other errors.
        if let Some(text) = self.annotations.get("ensemble") {
            entry.ensemble = parse(text).map_err(|why| invalid("ensemble", text, &why))?;
        }
        if self.label != "true" {
            return Err(format!("the label {LABEL} is {:?}; set it to \"true\", or remove it", self.label));
        }
        // The valid ones are applied too, so that the tools show them.
        let apply =
            |(key, text): (&String, &String)| set(entry, key, text).map_err(|why| invalid(key, text, &why));
        self.annotations.iter().map(apply).collect::<Vec<_>>().into_iter().collect::<Result<(), _>>()?;
        if !self.annotations.contains_key("path") {
            return Err(format!(
                "the annotation {ANNOTATION_PREFIX}path is missing; set it to the znode to bind"
            ));
        }
        if entry.name.len() > MAX_NAME {
            return Err(format!(
                "the binding's name has more than {MAX_NAME} characters; set a shorter {ANNOTATION_PREFIX}{NAME}"
            ));
        }
        Ok(())
    }
}

/// Applies one annotation.
fn set(entry: &mut Entry, key: &str, text: &str) -> Result<(), String> {
    match key {
        _ if text.len() > MAX_TEXT => return Err(format!("is longer than {MAX_TEXT} bytes")),
        "path" => entry.path = ZnodePath::new(text).map_err(|error| format!("is invalid: {error}"))?,
        "direction" => entry.direction = parse(text)?,
        "form" => entry.form = parse(text)?,
        "wins" => entry.wins = Some(parse(text)?),
        "expand" => entry.expand = text.parse().map_err(|_| "is neither \"true\" nor \"false\"")?,
        "keys" => {
            let texts: Result<Vec<_>, _> = items(text, Items::Patterns).into_iter().collect();
            let texts = texts.map_err(|error| format!("is invalid: {error}"))?.into_iter();
            let patterns: Result<Vec<_>, _> = texts.map(|text| Pattern::try_from(text.to_owned())).collect();
            match patterns.map_err(|error| format!("is invalid: {}", error.reason))? {
                many if many.len() > MAX_PATTERNS => {
                    return Err(format!("has more than {MAX_PATTERNS} patterns"));
                }
                patterns => entry.keys = Some(patterns),
            }
        }
        NAME if !is_subdomain(text) => {
            return Err(
                "is invalid: use lower-case letters, digits and '-', with at most 63 between dots".into()
            );
        }
        NAME | "ensemble" => {}
        _ => {
            return Err(format!("is unknown; the annotations of a ConfigMap are {}", ANNOTATIONS.join(", ")));
        }
    }
    Ok(())
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    T::deserialize(StrDeserializer::<Error>::new(text)).map_err(|error| format!("is invalid: {error}"))
}

fn invalid(key: &str, value: &str, why: &str) -> String {
    printable(&format!("the annotation {ANNOTATION_PREFIX}{key} (\"{}\") {why}", shortened(value)))
}
