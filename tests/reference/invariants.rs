//! The page of invariants, from paragraphs that begin with `Invariant (subject):` in the doc comments of tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::{assert_page, code, files, read, table};

#[test]
fn the_invariants_page_is_current() {
    // By subject and statement. Tests with the same statement share a row.
    let mut subjects = BTreeMap::<String, BTreeMap<String, BTreeSet<String>>>::new();
    for path in ["crates", "src", "tests"].into_iter().flat_map(|folder| files(folder, "rs")) {
        let text = read(&path);
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        for (index, line) in lines.iter().enumerate() {
            let Some((prefix @ ("///" | "//!"), marker)) = line.split_once(" Invariant (") else { continue };
            let (subject, start) = marker.split_once("):").unwrap();
            let below = lines[index + 1..].iter();
            let rest =
                below.clone().map_while(|line| line.strip_prefix(prefix).filter(|rest| !rest.is_empty()));
            let test = if prefix == "//!" {
                let mut module = path.iter().rev().map(|part| part.to_str().unwrap().trim_end_matches(".rs"));
                format!("module {}", code(module.find(|name| *name != "mod").unwrap()))
            } else {
                let mut item = below.skip_while(|line| line.starts_with("///")).peekable();
                let attributes: Vec<_> =
                    std::iter::from_fn(|| item.next_if(|line| line.starts_with("#["))).collect();
                assert!(
                    attributes.iter().any(|attribute| attribute.contains("test")),
                    "{}: not a test: {line}",
                    path.display()
                );
                code(item.next().unwrap().split_once("fn ").unwrap().1.split('(').next().unwrap())
            };
            let statement = std::iter::once(start).chain(rest).collect();
            subjects.entry(subject.to_owned()).or_default().entry(statement).or_default().insert(test);
        }
    }
    let tables = subjects.iter().map(|(subject, statements)| {
        let row = |(statement, tests): (&String, &BTreeSet<_>)| {
            [statement.clone(), Vec::from_iter(tests.clone()).join("<br>")]
        };
        let mut rows: Vec<_> = statements.iter().map(row).collect();
        rows.sort_by(|one, other| one[1].cmp(&other[1]));
        (subject.as_str(), table(["Invariant", "Tests"], rows))
    });
    assert_page("internals/invariants", &tables.collect::<Vec<_>>());
}
