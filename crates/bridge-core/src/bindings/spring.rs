//! Expands the configuration files of Spring Boot into one key for each property.
//!
//! Spring reads each document of each file as a source of its own, whereas the znodes are a single source. They get
//! the values that Spring would have bound.

mod properties;
mod scalar;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::MAX_KEYS;
use super::form::new_znode;
use super::key::{key_of, name_of};
use crate::format::printable;

/// The values of a ConfigMap, with its files replaced by their properties.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expanded {
    /// The value of each key.
    pub values: BTreeMap<String, Bytes>,
    /// What was left out and why, by the key of its file.
    pub left_out: BTreeMap<String, String>,
}

/// A file that cannot be expanded. The message contains none of its values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("key {key}, line {line}: {reason}")]
#[non_exhaustive]
pub struct Invalid {
    /// The key of the file.
    pub key: String,
    line: usize,
    reason: String,
}

/// A property of a file.
struct Property {
    name: String,
    value: String,
    line: usize,
}

/// The properties of one document. A later one replaces an earlier one with the same name.
type Document = Vec<Property>;

/// An error in a file: its line and its reason.
type Error = (usize, String);

/// Whether this key is a file that [`expand`] replaces.
#[must_use]
pub fn is_file(key: &str) -> bool {
    FILES.contains(&key)
}

/// Replaces the files by their properties. Other keys take precedence over the files, and a later document over an
/// earlier one.
///
/// # Errors
/// A file is malformed or too large. Nothing may then be written, or a typo would delete properties.
pub fn expand(values: &BTreeMap<String, Bytes>) -> Result<Expanded, Invalid> {
    let (mut plain, mut left_out) = (BTreeMap::new(), BTreeMap::new());
    for (key, value) in values.iter().filter(|(key, _)| !is_file(key)) {
        if is_profile_file(key) {
            let why = "it is the file of a profile; bind it to PATH,PROFILE under its plain name";
            left_out.insert(key.clone(), why.to_owned());
        } else {
            plain.insert(key.clone(), value.clone());
        }
    }
    let mut sources = Sources::default();
    sources.add(plain);
    for (key, bytes) in FILES.into_iter().filter_map(|key| Some((key, values.get(key)?))) {
        let invalid = |(line, reason)| Invalid { key: key.to_owned(), line, reason };
        let documents = if key == FILES[0] { properties::read(bytes) } else { yaml::read(bytes) };
        let (mut conditional, mut nameless) = (Vec::new(), Vec::new());
        for document in documents.map_err(invalid)?.iter().rev() {
            if let Some(condition) = document.iter().find(|property| is_condition(property)) {
                conditional.push(condition.line);
                continue;
            }
            let mut source = BTreeMap::new();
            for Property { name, value, line } in document {
                match key_of(name).filter(|key| new_znode(key).as_ref() == Some(name)) {
                    Some(key) => drop(source.insert(key, Bytes::from(value.clone()))),
                    None => nameless.push((*line, printable(&format!("{name:.80}")))),
                }
            }
            sources.add(source);
            if let Some(last) = document.last().filter(|_| sources.values.len() > MAX_KEYS) {
                return Err(invalid((last.line, format!("a binding has at most {MAX_KEYS} properties"))));
            }
        }
        if let Some(why) = describe(&conditional, &nameless) {
            left_out.insert(key.to_owned(), why);
        }
    }
    Ok(Expanded { values: sources.values, left_out })
}

/// Merges sources, from the highest precedence to the lowest.
#[derive(Default)]
struct Sources {
    values: BTreeMap<String, Bytes>,
    /// The value of each canonical name.
    winners: BTreeMap<String, Bytes>,
    /// The canonical names of the lists.
    lists: BTreeSet<String>,
}

impl Sources {
    /// Adds what no earlier source overrides. Spring takes a list from one source only, whether that has its elements
    /// or a comma-separated value.
    fn add(&mut self, source: BTreeMap<String, Bytes>) {
        let name = |key: &String| canonical(&name_of(key).unwrap_or_else(|| key.clone()));
        let source: Vec<_> = source.into_iter().map(|(key, value)| (name(&key), key, value)).collect();
        let lists: BTreeSet<&str> = source.iter().flat_map(|(name, ..)| prefixes(name, "[0]")).collect();
        let is_replaced = |list: &str| {
            self.lists.contains(list) || (lists.contains(list) && self.winners.contains_key(list))
        };
        let kept: Vec<_> = source
            .iter()
            .filter(|(name, ..)| !self.lists.contains(name) && !prefixes(name, "[").any(is_replaced))
            .collect();
        // A placeholder may use either spelling of a name, so both stay, with the value that takes precedence.
        for (name, key, value) in &kept {
            self.values.entry(key.clone()).or_insert_with(|| self.winners.get(name).unwrap_or(value).clone());
        }
        for (name, _, value) in kept {
            self.winners.entry(name.clone()).or_insert_with(|| value.clone());
            self.lists.extend(prefixes(name, "[0]").map(str::to_owned));
        }
    }
}

/// What precedes each occurrence of `pattern`.
fn prefixes<'n>(name: &'n str, pattern: &'static str) -> impl Iterator<Item = &'n str> {
    name.match_indices(pattern).map(|(at, _)| &name[..at])
}

/// The form in which relaxed binding compares names: case, `-` and `_` count only in brackets.
fn canonical(name: &str) -> String {
    let mut is_bracketed = false;
    let character = |c: char| {
        is_bracketed = c == '[' || (is_bracketed && c != ']');
        (is_bracketed || !matches!(c, '-' | '_')).then_some(if is_bracketed {
            c
        } else {
            c.to_ascii_lowercase()
        })
    };
    name.chars().filter_map(character).collect()
}

/// Whether this property limits its document to a profile or a platform. `spring.profiles` did so before Boot 2.4.
fn is_condition(Property { name, value, .. }: &Property) -> bool {
    let conditions =
        ["spring.config.activate.onprofile", "spring.config.activate.oncloudplatform", "spring.profiles"];
    !value.is_empty() && conditions.contains(&canonical(name).trim_end_matches("[0]"))
}

fn is_profile_file(key: &str) -> bool {
    let extension = key.strip_prefix("application-").and_then(|rest| rest.rsplit_once('.'));
    matches!(extension, Some((_, "yml" | "yaml" | "properties")))
}

/// Describes the conditional documents and the properties without a valid name, given their lines.
fn describe(conditional: &[usize], nameless: &[(usize, String)]) -> Option<String> {
    let more = |count: usize| if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
    let documents = conditional.iter().min().map(|line| {
        let more = more(conditional.len());
        format!("the document with the condition in line {line}{more}: a profile needs its own binding to PATH,PROFILE")
    });
    let properties = nameless.iter().min().map(|(line, name)| {
        let more = more(nameless.len());
        format!("the property {name} in line {line}{more}: the name is too long for a znode, or has a character such as '/'")
    });
    documents.into_iter().chain(properties).reduce(|first, second| format!("{first}; {second}"))
}

/// The work that one file may still cause, in bytes. Aliases and long names multiply the size of a file.
struct Budget(usize);

impl Budget {
    /// Enough for [`MAX_KEYS`] properties with the longest names and 4 MB of values.
    const FULL: Budget = Budget(8 << 20);

    /// Accounts for one item with this much text.
    fn spend(&mut self, bytes: usize, line: usize) -> Result<(), Error> {
        let left = self.0.checked_sub(64 + bytes);
        self.0 = left.ok_or_else(|| (line, "the file expands to too many properties or bytes".to_owned()))?;
        Ok(())
    }
}

/// The files, from the highest precedence to the lowest.
const FILES: [&str; 3] = ["application.properties", "application.yml", "application.yaml"];
