//! A YAML document as a tree that knows the position of each part. With it, all validation errors in a configuration
//! are reported at once, each with its position.

pub(super) mod helm;
mod syntax;

use std::collections::HashMap;
use std::fmt;

use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use serde_path_to_error::Segment;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::options::DuplicateKeyPolicy;
use serde_saphyr::{Budget, Error, Spanned};

use super::validation_error::{Place, ValidationError};
use super::wording::{self, Unknown, unknown};

/// A YAML document.
#[derive(Debug, Clone)]
pub(super) struct Document {
    root: Node,
    /// Duplicate keys, which are removed from the tree, and text that cannot be read.
    errors: Vec<ValidationError>,
}

#[derive(Debug, Clone)]
struct Node {
    place: Place,
    content: Content,
}

#[derive(Debug, Clone)]
enum Content {
    Scalar(Value),
    /// Invalid items are replaced with `None`, so that the others keep their positions.
    List(Vec<Option<Node>>),
    Map(Vec<(String, Node)>),
}

/// Reading stops after this many errors.
pub(super) const MAX_ERRORS: usize = 100;
/// No valid file is half as deep. The parser needs much stack for each level.
const MAX_LEVELS: usize = 20;
/// Each error takes another pass over the document. All passes together visit about this many nodes.
const MAX_VISITS: usize = 500_000;

impl Document {
    /// Parses YAML.
    pub(super) fn parse(text: &str) -> Result<Document, ValidationError> {
        // Any number of rules may share one list. Alias expansion has a separate limit.
        let budget = serde_saphyr::budget! { enforce_alias_anchor_ratio: false, max_depth: MAX_LEVELS };
        let options =
            serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::PassThrough, budget: budget };
        match serde_saphyr::from_str_with_options::<Spanned<Content>>(text, options) {
            Ok(Spanned { value: Content::Scalar(Value::Null), .. }) => Err(ValidationError::of_all(
                "the file is empty or has only comments; it needs `zookeeper` and `rules`",
            )),
            // UTF-16 without a byte order mark is one long value, which a type error would print.
            Ok(Spanned { value: Content::Scalar(Value::String(all)), .. })
                if all.contains(text::UNREADABLE) =>
            {
                Err(ValidationError::of_all("the file contains invalid UTF-8; save it as UTF-8"))
            }
            Ok(root) => {
                let mut root = Node::from(root);
                let mut errors = Vec::new();
                root.remove_duplicates("", &mut errors);
                root.find_unreadable("", &mut errors);
                errors.truncate(MAX_ERRORS);
                Ok(Document { root, errors })
            }
            Err(error) => {
                let place = error.location().map(place);
                if let Some(reason) = exceeded_limit(&error) {
                    return Err(ValidationError { place, key: String::new(), reason });
                }
                if let Some((place, advice)) = syntax::misplaced_character(&error, text) {
                    let reason = advice.to_owned();
                    return Err(ValidationError { place: Some(place), key: String::new(), reason });
                }
                let reason = error.without_snippet().to_string();
                Err(ValidationError {
                    place,
                    key: String::new(),
                    reason: reason.lines().next().unwrap_or_default().to_owned(),
                })
            }
        }
    }

    /// Reads the document as a `T`. Each invalid part is reported and removed, until the rest can be read. A misspelt
    /// key is reported and corrected in the tree. So the values below it are checked too, and the key is not reported
    /// as missing.
    pub(super) fn read<T: DeserializeOwned>(&self) -> (Option<T>, Vec<ValidationError>) {
        let mut rest = self.clone();
        let mut errors = self.errors.clone();
        let max_errors = (MAX_VISITS / self.root.size()).clamp(1, MAX_ERRORS);
        while errors.len() < max_errors {
            let error = match serde_path_to_error::deserialize(rest.value()) {
                Ok(read) => return (Some(read), errors),
                Err(error) => error,
            };
            let path: Vec<_> = error.path().iter().cloned().collect();
            let reason = error.inner().to_string();
            let (key, place, node) = rest.find(&path);
            let unknown = unknown(&reason).filter(|unknown| unknown.is_key);
            let value = match &node.content {
                Content::Scalar(value) if unknown.is_none() => Some(value),
                _ => None,
            };
            let message = wording::reason(&reason, value, may_be_secret(&key));
            if value == Some(&Value::Null) && may_be_empty(&key) && rest.remove_at(&path) {
                continue;
            }
            let missing = reason.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
            let absent = missing.map(|field| join(&key, field));
            // Do not report a removed key as missing.
            if !absent.is_some_and(|absent| errors.iter().any(|invalid| is_in(&invalid.key, &absent))) {
                let place = (!key.is_empty()).then_some(place);
                errors.push(ValidationError { place, key: key.clone(), reason: message }.without_secret());
            }
            let is_corrected = match unknown {
                Some(Unknown { near: Some(near), .. }) => rest.rename(&path, near),
                _ => false,
            };
            if !is_corrected && !rest.remove_at(&path) {
                break;
            }
        }
        (None, errors)
    }

    /// The position of a key, or of the innermost existing key above it.
    pub(super) fn place(&self, key: &str) -> Option<Place> {
        let mut node = &self.root;
        let mut place = None;
        let mut rest = key;
        while let Some((next, remainder)) = node.step(rest) {
            node = next;
            place = Some(next.place);
            rest = remainder.trim_start_matches('.');
        }
        place
    }

    /// The keys whose values differ. Only maps are compared key by key.
    pub(super) fn differences(&self, other: &Document) -> Vec<String> {
        let mut keys = Vec::new();
        differences("", &self.value(), &other.value(), &mut keys);
        keys
    }

    fn value(&self) -> Value {
        self.root.value()
    }

    /// Follows a path. Returns its key, its position and its node.
    fn find(&self, path: &[Segment]) -> (String, Place, &Node) {
        let mut node = &self.root;
        let mut key = String::new();
        for segment in path {
            let Some((name, next)) = node.child(segment) else { break };
            key = if name.starts_with('[') { key + &name } else { join(&key, &name) };
            node = next;
        }
        (key, node.place, node)
    }

    /// Removes the node at a path, or the innermost existing one above it. Never removes the whole document.
    fn remove_at(&mut self, path: &[Segment]) -> bool {
        let mut depth = 0;
        let mut node = &self.root;
        for segment in path {
            let Some((_, next)) = node.child(segment) else { break };
            node = next;
            depth += 1;
        }
        let Some((last, above)) = path[..depth].split_last() else { return false };
        let Some(node) = self.at_mut(above) else { return false };
        match (&mut node.content, last) {
            (Content::Map(map), Segment::Map { key }) => map.retain(|(name, _)| name != key),
            (Content::List(list), Segment::Seq { index }) => {
                if let Some(place) = list.iter_mut().filter(|item| item.is_some()).nth(*index) {
                    *place = None;
                }
            }
            _ => return false,
        }
        true
    }

    /// Renames a key, unless its map already has a key of the new name.
    fn rename(&mut self, path: &[Segment], name: &str) -> bool {
        let Some((Segment::Map { key: old }, above)) = path.split_last() else { return false };
        let Some(Node { content: Content::Map(map), .. }) = self.at_mut(above) else { return false };
        if map.iter().any(|(key, _)| key == name) {
            return false;
        }
        let found = map.iter_mut().find(|(key, _)| key == old);
        found.map(|(key, _)| name.clone_into(key)).is_some()
    }

    fn at_mut(&mut self, path: &[Segment]) -> Option<&mut Node> {
        path.iter().try_fold(&mut self.root, |node, segment| node.child_mut(segment))
    }
}

/// Describes which limit of the parser a file exceeds, if that is the error.
fn exceeded_limit(error: &Error) -> Option<String> {
    let budget = Budget::default();
    let more =
        |limit: usize, what: &str| Some(format!("the file has more than {limit} {what}, which is the limit"));
    let expansion = || Some("alias expansion exceeds the limit; use fewer aliases within anchors".to_owned());
    match error.without_snippet() {
        Error::AliasError { error, .. } => exceeded_limit(error),
        Error::AliasReplayLimitExceeded { .. } | Error::AliasReplayStackDepthExceeded { .. } => expansion(),
        Error::Budget { breach, .. } => match breach {
            BudgetBreach::Nodes { .. } | BudgetBreach::Events { .. } => {
                more(budget.max_nodes, "keys and values, counting those that aliases repeat")
            }
            BudgetBreach::Depth { .. } => more(MAX_LEVELS, "levels of nesting"),
            BudgetBreach::Aliases { .. } => more(budget.max_aliases, "aliases"),
            BudgetBreach::Anchors { .. } => more(budget.max_anchors, "anchors"),
            BudgetBreach::MergeKeys { .. } => more(budget.max_merge_keys, "merge keys (<<)"),
            BudgetBreach::Documents { .. } => more(1, "document"),
            BudgetBreach::ScalarBytes { .. } => {
                more(budget.max_total_scalar_bytes, "bytes in keys and values")
            }
            BudgetBreach::RecordedAnchorEvents { .. } | BudgetBreach::RecordedAnchorBytes { .. } => {
                expansion()
            }
            _ => Some("the file is too large to be read".to_owned()),
        },
        _ => None,
    }
}

/// Whether a key may be without a value. It then counts as missing, as in Kubernetes: often all lines below
/// it are comments. That is not allowed in rules and imports, where a list that has lost its items would
/// match everything.
fn may_be_empty(key: &str) -> bool {
    !key.is_empty()
        && key != "rules"
        && !key.starts_with("rules[")
        && !key.starts_with("imports[")
        && !key.starts_with("bindings[")
}

/// Whether this key names a file with secrets. A user may have written the secret itself there.
fn may_be_secret(key: &str) -> bool {
    ["digestFile", "saslFile", "tls"].iter().any(|file| key.split('.').any(|part| part == *file))
}

/// Whether this is the same key, or one below it.
pub(super) fn is_in(key: &str, above: &str) -> bool {
    key.strip_prefix(above).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

impl Node {
    /// The number of nodes in this tree.
    fn size(&self) -> usize {
        1 + match &self.content {
            Content::Scalar(_) => 0,
            Content::List(list) => list.iter().flatten().map(Node::size).sum(),
            Content::Map(map) => map.iter().map(|(_, node)| node.size()).sum(),
        }
    }

    /// Removes duplicate keys and keeps the first one.
    fn remove_duplicates(&mut self, key: &str, duplicates: &mut Vec<ValidationError>) {
        match &mut self.content {
            Content::Scalar(_) => {}
            Content::List(list) => {
                for (index, node) in list.iter_mut().enumerate() {
                    node.iter_mut()
                        .for_each(|node| node.remove_duplicates(&format!("{key}[{index}]"), duplicates));
                }
            }
            Content::Map(map) => {
                let mut left: Vec<(String, Node)> = Vec::new();
                let mut lines = HashMap::new();
                for (name, mut node) in std::mem::take(map) {
                    let key = join(key, &name);
                    if let Some(first) = lines.get(&name) {
                        let reason = format!("duplicate key, first set on line {first}; remove one");
                        duplicates.push(ValidationError { place: Some(node.place), key, reason });
                        continue;
                    }
                    node.remove_duplicates(&key, duplicates);
                    lines.insert(name.clone(), node.place.line);
                    left.push((name, node));
                }
                *map = left;
            }
        }
    }

    /// Finds text that is not UTF-8. Comments may have any encoding, but names must be read correctly.
    fn find_unreadable(&self, key: &str, errors: &mut Vec<ValidationError>) {
        let is_unreadable = |text: &str| text.contains(text::UNREADABLE);
        match &self.content {
            Content::Scalar(Value::String(text)) if is_unreadable(text) => {
                errors.push(ValidationError::unreadable(self.place, key.to_owned()));
            }
            Content::Scalar(_) => {}
            Content::List(list) => {
                let items = list.iter().enumerate().filter_map(|(index, item)| Some((index, item.as_ref()?)));
                items.for_each(|(index, item)| item.find_unreadable(&format!("{key}[{index}]"), errors));
            }
            Content::Map(map) => {
                for (name, node) in map {
                    let key = join(key, name);
                    if is_unreadable(name) {
                        errors.push(ValidationError::unreadable(node.place, key))
                    } else {
                        node.find_unreadable(&key, errors)
                    }
                }
            }
        }
    }

    fn value(&self) -> Value {
        match &self.content {
            Content::Scalar(value) => value.clone(),
            Content::List(list) => list.iter().flatten().map(Node::value).collect(),
            Content::Map(map) => Value::Object(
                map.iter().map(|(key, node)| (key.clone(), node.value())).collect::<Map<_, _>>(),
            ),
        }
    }

    /// Takes one step along a key. Returns the child and the rest of the key. Names of annotations may have
    /// dots in them.
    fn step<'k>(&self, key: &'k str) -> Option<(&Node, &'k str)> {
        match &self.content {
            Content::Scalar(_) => None,
            Content::List(list) => {
                let (index, rest) = key.strip_prefix('[')?.split_once(']')?;
                Some((list.get(index.parse::<usize>().ok()?)?.as_ref()?, rest))
            }
            Content::Map(map) => {
                let of_key = map.iter().filter(|(name, _)| is_in(key, name));
                of_key.max_by_key(|(name, _)| name.len()).map(|(name, node)| (node, &key[name.len()..]))
            }
        }
    }

    /// The child at a segment, with its name. Segments count only the items that remain; the returned name
    /// has the item's position in the file.
    fn child(&self, segment: &Segment) -> Option<(String, &Node)> {
        match (&self.content, segment) {
            (Content::List(list), Segment::Seq { index }) => {
                let mut left =
                    list.iter().enumerate().filter_map(|(place, item)| Some((place, item.as_ref()?)));
                left.nth(*index).map(|(place, node)| (format!("[{place}]"), node))
            }
            (Content::Map(map), Segment::Map { key }) => {
                map.iter().find(|(name, _)| name == key).map(|(name, node)| (name.clone(), node))
            }
            _ => None,
        }
    }

    fn child_mut(&mut self, segment: &Segment) -> Option<&mut Node> {
        match (&mut self.content, segment) {
            (Content::List(list), Segment::Seq { index }) => list.iter_mut().flatten().nth(*index),
            (Content::Map(map), Segment::Map { key }) => {
                map.iter_mut().find(|(name, _)| name == key).map(|(_, node)| node)
            }
            _ => None,
        }
    }
}

impl From<Spanned<Content>> for Node {
    fn from(spanned: Spanned<Content>) -> Self {
        Node { place: place(spanned.referenced), content: spanned.value }
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;

        impl<'de> Visitor<'de> for Any {
            type Value = Content;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a value")
            }

            fn visit_bool<E>(self, value: bool) -> Result<Content, E> {
                Ok(Content::Scalar(value.into()))
            }

            fn visit_i64<E>(self, value: i64) -> Result<Content, E> {
                Ok(Content::Scalar(value.into()))
            }

            fn visit_u64<E>(self, value: u64) -> Result<Content, E> {
                Ok(Content::Scalar(value.into()))
            }

            fn visit_f64<E>(self, value: f64) -> Result<Content, E> {
                Ok(Content::Scalar(value.into()))
            }

            fn visit_str<E>(self, value: &str) -> Result<Content, E> {
                // Editors leave a byte-order mark where two files were joined. It is invisible.
                Ok(Content::Scalar(value.trim_matches('\u{feff}').into()))
            }

            fn visit_unit<E>(self) -> Result<Content, E> {
                Ok(Content::Scalar(Value::Null))
            }

            fn visit_none<E>(self) -> Result<Content, E> {
                Ok(Content::Scalar(Value::Null))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Content, A::Error> {
                let mut list = Vec::new();
                while let Some(item) = items.next_element::<Spanned<Content>>()? {
                    list.push(Some(Node::from(item)));
                }
                Ok(Content::List(list))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Content, A::Error> {
                let mut map = Vec::new();
                while let Some(key) = entries.next_key::<Spanned<String>>()? {
                    let value = entries.next_value::<Spanned<Content>>()?;
                    // Use the key's position for values that span several lines.
                    let place = place(key.referenced);
                    map.push((key.value, Node { place, ..Node::from(value) }));
                }
                Ok(Content::Map(map))
            }
        }

        deserializer.deserialize_any(Any)
    }
}

fn place(location: serde_saphyr::Location) -> Place {
    Place { line: location.line(), column: location.column() }
}

fn join(key: &str, name: &str) -> String {
    if key.is_empty() { name.to_owned() } else { format!("{key}.{name}") }
}

fn differences(key: &str, one: &Value, other: &Value, keys: &mut Vec<String>) {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let names: std::collections::BTreeSet<_> = one.keys().chain(other.keys()).collect();
            for name in names {
                let value = |map: &Map<_, _>| map.get(name).cloned().unwrap_or_default();
                differences(&join(key, name), &value(one), &value(other), keys);
            }
        }
        (one, other) if one != other => keys.push(key.to_owned()),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields)]
    struct Read {
        number: u8,
        #[serde(default)]
        list: Vec<Item>,
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields)]
    struct Item {
        name: String,
        #[serde(default)]
        flag: bool,
    }

    fn errors(text: &str) -> Vec<String> {
        let (_, mut errors) = Document::parse(text).unwrap().read::<Read>();
        errors.sort_by_key(|invalid| invalid.place);
        errors.iter().map(ValidationError::to_string).collect()
    }

    #[test]
    fn every_validation_error_is_reported_with_its_position() {
        let text = "number: 300\nlist:\n  - name: a\n    flog: true\n  - flag: maybe\n  - name: c\n  - name: [d]\nmore: 1\n";
        let message = errors(text);
        let begin: Vec<_> =
            message.iter().map(|one| one.splitn(3, ": ").take(2).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            begin,
            [
                "1:1 number",
                "4:5 list[0].flog",
                "5:5 list[1].flag",
                "5:5 list[1]",
                "7:5 list[3].name",
                "8:1 more",
            ],
            "{message:?}"
        );
    }

    #[test]
    fn a_valid_document_is_read() {
        let (read, errors) = Document::parse("number: 3\nlist: [{name: a}]").unwrap().read::<Read>();
        assert_eq!(read, Some(Read { number: 3, list: vec![Item { name: "a".to_owned(), flag: false }] }));
        assert!(errors.is_empty());
    }

    #[test]
    fn invalid_yaml_is_reported_with_its_line() {
        for text in ["a: [", "a: 1\n b: 2", "\"", "{a: 1}}"] {
            let invalid = Document::parse(text).unwrap_err();
            assert!(invalid.place.is_some() && invalid.reason.len() < 300, "{text:?}: {invalid}");
        }
    }

    #[test]
    fn a_duplicate_key_is_reported_with_the_line_of_the_first() {
        assert_eq!(
            errors("number: 1\nlist: []\nnumber: 2"),
            ["3:1: number: duplicate key, first set on line 1; remove one"]
        );
        // A merged key may be overridden; that is not a duplicate.
        let (read, errors) =
            Document::parse("number: 1\nlist: [&a {name: a}, {<<: *a, name: b}]").unwrap().read::<Read>();
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(read.unwrap().list.iter().map(|item| &*item.name).collect::<Vec<_>>(), ["a", "b"]);
    }

    #[test]
    fn many_items_may_share_an_anchor() {
        let text = format!("number: 1\nlist:\n  - &a {{name: a}}\n{}", "  - *a\n".repeat(1_500));
        let (read, errors) = Document::parse(&text).unwrap().read::<Read>();
        assert_eq!((read.map(|read| read.list.len()), errors.len()), (Some(1_501), 0));
    }

    #[test]
    fn the_number_of_validation_errors_is_limited() {
        assert_eq!(errors(&"number: 1\n".repeat(1_000)).len(), MAX_ERRORS);
        let different = |count| (0..count).map(|number| format!("k{number}: 1\n")).collect::<String>();
        assert_eq!(errors(&different(200)).len(), MAX_ERRORS);
        // Each takes a pass over the whole document.
        assert_eq!(errors(&different(20_000)).len(), 24);
    }

    #[test]
    fn limits_of_the_parser_are_named_with_their_values() {
        let level = |n: usize| format!("a{}: &a{} [{}]\n", n + 1, n + 1, format!("*a{n}, ").repeat(10));
        let multiplied = format!("a0: &a0 1\n{}", (0..7).map(level).collect::<String>());
        for (text, part) in [
            (format!("a: {}{}", "[".repeat(65), "]".repeat(65)), "more than 20 levels of nesting"),
            (multiplied, "aliases"),
        ] {
            let reason = Document::parse(&text).unwrap_err().reason;
            assert!(reason.contains(part) && !reason.contains('{'), "{reason}");
        }
    }

    #[test]
    fn a_full_width_colon_is_reported_with_its_position() {
        let message =
            Document::parse("# 名：\nlist:\n  - name： a\n    flag: true\n").unwrap_err().to_string();
        assert_eq!(message, "3:9: '：' is not a YAML colon; write ': '");
    }

    #[test]
    fn a_no_break_space_is_reported_with_its_position() {
        let message = Document::parse("list:\u{a0}a\n\n# more\nflag: true\n").unwrap_err().to_string();
        assert_eq!(message, "1:6: replace no-break and full-width spaces with ordinary ones");
    }

    #[test]
    fn text_that_is_not_utf8_is_reported_outside_comments() {
        let saved = b"# gr\xfc\xdfe\nnumber: 1\nlist: [{name: K\xf6ln}]\n";
        assert_eq!(
            errors(&text::unicode(saved)),
            ["3:9: list[0].name: contains invalid UTF-8; save the file as UTF-8"]
        );
    }

    #[test]
    fn a_key_with_only_comments_below_it_counts_as_missing() {
        assert!(errors("number: 1\nlist:\n#  - name: a\n").is_empty());
        assert_eq!(errors("number:\n"), ["missing field `number`"]);
    }

    #[test]
    fn differences_are_listed_by_their_keys() {
        let read = |text| Document::parse(text).unwrap();
        let one = read("{a: {b: 1, c: [1]}, d: x}");
        let other = read("{a: {b: 2, c: [1]}, e: x}");
        assert_eq!(one.differences(&other), ["a.b", "d", "e"]);
        assert!(one.differences(&one).is_empty());
        assert_eq!(one.place("a.c[0]"), Some(Place { line: 1, column: 16 }));
        assert_eq!(one.place("a.nosuch"), Some(Place { line: 1, column: 2 }));
        let dotted = read("a:\n  b: 1\n  b.c: 2\n");
        assert_eq!(dotted.place("a.b.c"), Some(Place { line: 3, column: 3 }));
    }
}
