//! Reads YAML as Helm reads a file of values.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail, ensure};
use serde_json::{Map, Value};
use serde_saphyr::options::{DuplicateKeyPolicy, MergeKeyPolicy, NonFiniteFloatPolicy};

use super::{Content, Node, exceeded_limit};

/// The documents of a file. Unlike Helm, this refuses a repeated key. Errors quote no value, which may be a password.
pub(crate) fn helm_documents(yaml: &str) -> anyhow::Result<Vec<Value>> {
    let budget = serde_saphyr::budget! { enforce_alias_anchor_ratio: false };
    let options = serde_saphyr::options! {
        budget: budget,
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        merge_keys: MergeKeyPolicy::AsOrdinary,
        // A commit such as 1234e567 looks like a number.
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
    };
    let documents: Vec<Content> =
        serde_saphyr::from_str_multiple_with_options(yaml, options).map_err(|error| {
            let line = error.location().map(|place| format!("line {}: ", place.line())).unwrap_or_default();
            let invalid = "it is not valid YAML; a text that begins with `!` or `*` needs quotes";
            anyhow!("{line}{}", exceeded_limit(&error).as_deref().unwrap_or(invalid))
        })?;
    documents.into_iter().map(value).collect()
}

fn value(content: Content) -> anyhow::Result<Value> {
    match content {
        Content::Scalar(scalar) => Ok(scalar),
        Content::List(items) => items.into_iter().flatten().map(|item| value(item.content)).collect(),
        Content::Map(entries) => map(entries).map(Value::Object),
    }
}

/// In Helm, but not in the YAML specification, a merge key also replaces the keys that stand before it.
fn map(entries: Vec<(String, Node)>) -> anyhow::Result<Map<String, Value>> {
    let mut map = Map::new();
    let mut own_keys = BTreeSet::new();
    for (key, Node { place, content }) in entries {
        let line = place.line;
        let entry = value(content)?;
        if key != "<<" {
            ensure!(own_keys.insert(key.clone()), "line {line}: the key {key} is repeated; remove one");
            map.insert(key, entry);
            continue;
        }
        let sources = match entry {
            Value::Array(sources) => sources,
            source => vec![source],
        };
        for source in sources.into_iter().rev() {
            let Value::Object(source) = source else {
                bail!("line {line}: `<<` needs a map or a list of maps")
            };
            map.extend(source);
        }
    }
    Ok(map)
}
