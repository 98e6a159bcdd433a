//! The page of the chart's values, from the comments of `values.yaml` and the types of its schema.

use serde_json::Value;

use crate::configuration::{CHART_SCHEMA, literal, resolve, type_name};
use crate::{assert_page, code, read, table, yaml};

/// Each key that follows a comment, with its path. A line like `# key: example` is a key without a default.
fn commented(text: &str) -> Vec<(Vec<&str>, String)> {
    let mut found = Vec::new();
    let mut path = Vec::new();
    let mut comment = Vec::new();
    for line in text.lines() {
        let text = line.trim_start().trim_start_matches("# ");
        let is_key =
            |key: &&str| key.starts_with(char::is_lowercase) && key.chars().all(char::is_alphanumeric);
        if let Some(key) = text.split_once(':').map(|(key, _)| key).filter(is_key) {
            path.truncate((line.len() - line.trim_start().len()) / 2);
            path.push(key);
            if !comment.is_empty() {
                found.push((path.clone(), std::mem::take(&mut comment).join(" ")));
            }
        } else if line.trim_start().starts_with('#') {
            comment.push(text);
        }
    }
    found
}

#[test]
fn the_helm_page_is_current() {
    let text = read("deploy/chart/values.yaml");
    let root = &*CHART_SCHEMA;
    let values: Value = yaml("deploy/chart/values.yaml");
    let keys = commented(&text);
    let schema =
        |path: &[&str]| path.iter().fold(root, |schema, key| resolve(root, &schema["properties"][key]));
    let is_parent =
        |path: &[&str]| keys.iter().any(|(other, _)| other.len() > path.len() && other.starts_with(path));

    // The keys below `config` have their own page, and Helm itself adds `global`.
    let parents =
        keys.iter().map(|(path, _)| &path[..]).filter(|path| is_parent(path) && path[0] != "config");
    for parent in parents.chain([&[][..]]) {
        for key in schema(parent)["properties"].as_object().unwrap().keys().filter(|key| *key != "global") {
            let path = [parent, &[key.as_str()]].concat();
            assert!(keys.iter().any(|(known, _)| *known == path), "values.yaml needs a comment for {path:?}");
        }
    }

    let rows = keys.iter().map(|(path, comment)| {
        let value = path.iter().fold(&values, |value, key| &value[key]);
        let default = if is_parent(path) { String::new() } else { literal(value) };
        [code(path.join(".")), type_name(root, schema(path)), default, linked(comment)]
    });
    assert_page(
        "reference/helm-values",
        &[("values", table(["Value", "Type", "Default", "Description"], rows))],
    );
}

/// Turns each `docs/….md` into a link.
fn linked(comment: &str) -> String {
    let link = |word: &str| {
        let (page, rest) = word.strip_prefix("docs/")?.split_once(".md")?;
        Some(format!("[{}](../{page}.md){rest}", page.rsplit('/').next()?))
    };
    comment.split(' ').map(|word| link(word).unwrap_or_else(|| word.to_owned())).collect::<Vec<_>>().join(" ")
}
