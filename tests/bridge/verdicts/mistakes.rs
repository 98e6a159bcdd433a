//! Generates every deletion and misspelling in three working setups, and compares the verdict with what a caller finds.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;

use futures::{FutureExt, StreamExt};
use serde_json::Value;
use zoobridge::config::Config;

use super::setup::{Application, annotated, configuration, imported, staging};
use crate::world::within;

/// The parts of a setup in which mistakes are made.
const PARTS: [&str; 7] = [
    "/config",
    "/service/annotations",
    "/service/selector",
    "/pod/labels",
    "/pod/annotations",
    "/pod/gates",
    "/roots",
];
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/concepts/verdict.md");

/// A number stays a number, and a path has another first name.
fn misspelled(text: &str) -> String {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        text.replacen('0', "1", 1)
    } else if let Some(path) = text.strip_prefix('/') {
        format!("/x{path}")
    } else {
        format!("{text}x")
    }
}

/// Each variant of `value` with one mistake, and its description.
fn mistakes(name: &str, value: &Value) -> Vec<(String, Value)> {
    let mut all = Vec::new();
    match value {
        Value::String(text) => {
            all.push((format!("The value of `{name}` is misspelled"), misspelled(text).into()));
            // In a key, this would be the same as its deletion.
            if let Some(rest) = text.strip_prefix("zoobridge.io/") {
                all.push((
                    format!("The prefix in `{name}` is misspelled"),
                    format!("zoobrige.io/{rest}").into(),
                ));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let with = |item: Option<Value>| {
                    [&items[..index], item.as_slice(), &items[index + 1..]].concat().into()
                };
                all.push((format!("The item of `{name}` is deleted"), with(None)));
                all.extend(mistakes(name, item).into_iter().map(|(what, item)| (what, with(Some(item)))));
            }
        }
        Value::Object(map) => {
            for (key, item) in map {
                let with = |entry: Option<(String, Value)>| {
                    map.clone().into_iter().filter(|(other, _)| other != key).chain(entry).collect()
                };
                let name = format!("{name}.{key}");
                all.push((format!("The key `{name}` is deleted"), with(None)));
                all.push((
                    format!("The key `{name}` is misspelled"),
                    with(Some((misspelled(key), item.clone()))),
                ));
                all.extend(
                    mistakes(&name, item)
                        .into_iter()
                        .map(|(what, item)| (what, with(Some((key.clone(), item))))),
                );
            }
        }
        _ => {}
    }
    all
}

/// Makes a mistake, and replaces the provider. Returns whether callers miss it although no verdict says so.
async fn is_unnoticed(working: &Value, mistaken: &Value, what: &str) -> bool {
    let mut application = Application::start(working).await;
    let mut preview = None;
    if mistaken["config"] != working["config"] {
        preview = Some(application.preview(mistaken).await);
        application = application.with_configuration(mistaken).await;
    }
    application.replace_provider(mistaken).await;
    application.settle().await;
    let is_found = application.is_found().await;

    // `status` relies on the leader's search for a pod that may register itself.
    let verdicts = within(async {
        loop {
            let verdicts = application.tool(&["status"]).await.1["verdicts"].take();
            if !verdicts.to_string().contains("not checked yet") {
                break verdicts;
            }
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    })
    .await;
    let fails = verdicts["notServed"]["services"].as_u64().unwrap() > 0;
    let is_not_served = fails || verdicts["refused"]["services"] != 0;
    eprintln!("{what}: found: {is_found}, not served: {is_not_served}, fails: {fails}");
    assert!(!(is_found && is_not_served), "{what}: a false alarm: {verdicts}");
    // The Service in the former namespace follows its providers until it is deleted. The requested one is missing.
    let is_renamed =
        mistaken["config"]["imports"][0]["namespace"] != working["config"]["imports"][0]["namespace"];
    if let Some((code, text)) = preview {
        assert_eq!(code, if is_found && !is_renamed { 0 } else { 3 }, "{what}: preview: {text}");
    }
    if is_found || fails {
        let (code, report) = application.tool(&["verify", "--within", "0s"]).await;
        assert_eq!(code, if fails || is_renamed { 3 } else { 0 }, "{what}: {report}");
    }
    application.stop().await;
    !is_found && !is_not_served
}

/// Invariant (publishing): Callers miss a running provider exactly if its verdict is "not served", apart from the listed mistakes that leave no evidence.
#[tokio::test]
async fn a_provider_is_missing_exactly_if_it_is_not_served() {
    let mut cases = Vec::new();
    for (setup, working) in [("Import", imported()), ("Pod annotations", annotated()), ("Staging", staging())]
    {
        // An imported provider's own settings are no part of the setup.
        for part in PARTS.into_iter().filter(|part| setup != "Import" || *part == "/config") {
            for (what, value) in mistakes(&part[1..].replace('/', "."), working.pointer(part).unwrap()) {
                let mut mistaken = working.clone();
                *mistaken.pointer_mut(part).unwrap() = value;
                cases.push((format!("{setup} | {what}"), working.clone(), mistaken));
            }
        }
    }
    let generated = cases.len();
    cases.retain(|(.., mistaken)| {
        Config::parse(&configuration(mistaken, "zookeeper:2181").to_string()).is_ok()
    });
    eprintln!("{generated} mistakes, of which {} are not refused at startup", cases.len());
    let runs = cases.iter().map(|(what, working, mistaken)| async move {
        let run = AssertUnwindSafe(is_unnoticed(working, mistaken, what)).catch_unwind().await;
        run.map(|is_unnoticed| is_unnoticed.then_some(what.as_str())).map_err(|_| what)
    });
    let results: Vec<_> = futures::stream::iter(runs).buffer_unordered(3).collect().await;

    let page = std::fs::read_to_string(PAGE).unwrap();
    let (_, table) = page.split_once("| Setup | Mistake |").unwrap();
    let listed = table.lines().skip(2).map_while(|row| Some(row.strip_prefix("| ")?.rsplit_once(" | ")?.0));
    assert_eq!(results.into_iter().filter_map(Result::unwrap).collect::<BTreeSet<_>>(), listed.collect());
}
