//! Reads a YAML file as Spring Boot's `OriginTrackedYamlLoader` does, and flattens each document into properties.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_saphyr::granit_parser::{self, ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use super::{Document, Error, ExpansionBudget, Property, scalar};

/// A node. Aliases share it.
struct YamlNode {
    line: usize,
    /// The number of levels below it, including those of aliases.
    height: usize,
    value: Value,
}

enum Value {
    /// Its text, and whether it is a string.
    Scalar(String, bool),
    /// The key `<<`.
    Merge,
    Sequence(Vec<Rc<YamlNode>>),
    Mapping(Vec<(Rc<str>, Rc<YamlNode>)>),
}

struct YamlReader<'t> {
    parser: Parser<'t, StrInput<'t>>,
    anchors: BTreeMap<usize, Rc<YamlNode>>,
    budget: ExpansionBudget,
}

/// The documents of a file.
pub(super) fn read(bytes: &[u8], budget: ExpansionBudget) -> Result<Vec<Document>, Error> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        (
            bytes[..error.valid_up_to()].split(|&byte| byte == b'\n').count(),
            "the file is not in UTF-8".to_owned(),
        )
    })?;
    // The parser would take a NUL for the end of the file.
    let is_forbidden = |c: char| c.is_control() && !matches!(c, '\t' | '\r' | '\u{85}');
    if let Some(index) = text.lines().position(|line| line.contains(is_forbidden)) {
        return Err((index + 1, "YAML does not allow control characters".to_owned()));
    }
    let options = granit_parser::options! { emit_comments: false, block_scalar_eof_without_line_feed: true };
    let parser = Parser::new_from_str_with_options(text, options);
    let mut reader = YamlReader { parser, anchors: BTreeMap::new(), budget };
    let mut documents = Vec::new();
    while let Some(root) = reader.node(0)? {
        let mut document = Document::new();
        match &root.value {
            Value::Scalar(text, _) if text.is_empty() => {}
            Value::Mapping(_) => flatten("", &root, &mut document, &mut reader.budget)?,
            // Spring would read one property named `document`, in place of all others.
            _ => return Err((root.line, "the document is not a mapping; write `name: value`".to_owned())),
        }
        documents.push(document);
    }
    Ok(documents)
}

impl YamlReader<'_> {
    /// The next node; `None` at the end of its collection or of the file.
    fn node(&mut self, depth: usize) -> Result<Option<Rc<YamlNode>>, Error> {
        while let Some((event, span)) = self.parser.next().transpose().map_err(|error| syntax(&error))? {
            let line = span.start.line();
            let too_deep = || (line, format!("more than {MAX_DEPTH} levels are nested"));
            let unsupported = || (line, "the tag is unsupported or does not fit its value".to_owned());
            let fits = |tag: Option<&Tag>, name| tag.is_none_or(|tag| tag.core_suffix() == Some(name));
            let (value, height) = match &event {
                Event::Alias { anchor_id, .. } => {
                    self.budget.charge_item(0, line)?;
                    let node = self.anchors.get(anchor_id).cloned();
                    return node.map(Some).ok_or_else(|| (line, "an alias is inside its anchor".to_owned()));
                }
                Event::Scalar { value, style, tag, .. } => {
                    (read_scalar(value, *style, tag.as_deref()).ok_or_else(unsupported)?, 0)
                }
                Event::SequenceStart { .. } | Event::MappingStart { .. } if depth > MAX_DEPTH => {
                    return Err(too_deep());
                }
                Event::SequenceStart { .. } if fits(event.tag(), "seq") => {
                    let (nodes, height) = self.children(depth)?;
                    (Value::Sequence(nodes), height)
                }
                Event::MappingStart { .. } if fits(event.tag(), "map") => {
                    let (nodes, height) = self.children(depth)?;
                    (self.mapping(&nodes)?, height)
                }
                Event::SequenceStart { .. } | Event::MappingStart { .. } => return Err(unsupported()),
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => break,
                _ => continue,
            };
            if height > MAX_DEPTH + 1 {
                return Err(too_deep());
            }
            self.budget.charge_item(0, line)?;
            let node = Rc::new(YamlNode { line, height, value });
            self.anchors.extend(event.anchor_id().map(|id| (id, Rc::clone(&node))));
            return Ok(Some(node));
        }
        Ok(None)
    }

    /// The nodes of a collection, and its height.
    fn children(&mut self, depth: usize) -> Result<(Vec<Rc<YamlNode>>, usize), Error> {
        let nodes: Vec<_> =
            std::iter::from_fn(|| self.node(depth + 1).transpose()).collect::<Result<_, _>>()?;
        let height = nodes.iter().map(|node| node.height + 1).max().unwrap_or(0);
        Ok((nodes, height))
    }

    /// Builds a mapping from alternating keys and values. Its own keys take precedence over merged ones, and an earlier
    /// merge over a later one.
    fn mapping(&mut self, nodes: &[Rc<YamlNode>]) -> Result<Value, Error> {
        let mut entries = Vec::new();
        let mut positions = BTreeMap::new();
        let mut own = BTreeSet::new();
        for [key, value] in nodes.as_chunks().0 {
            let mut add = |name: &Rc<str>, value: &Rc<YamlNode>, replaces: bool| {
                let position = *positions.entry(Rc::clone(name)).or_insert(entries.len());
                match entries.get_mut(position) {
                    None => entries.push((Rc::clone(name), Rc::clone(value))),
                    Some(entry) if replaces => entry.1 = Rc::clone(value),
                    Some(_) => {}
                }
                self.budget.charge_item(name.len(), key.line)
            };
            let name = match (&key.value, &value.value) {
                (Value::Merge, merged) => {
                    let merged =
                        if let Value::Sequence(all) = merged { all } else { std::slice::from_ref(value) };
                    for node in merged {
                        let Value::Mapping(entries) = &node.value else {
                            return Err((key.line, "`<<` needs a mapping or a list of mappings".to_owned()));
                        };
                        entries.iter().try_for_each(|(name, value)| add(name, value, false))?;
                    }
                    // Merging empty mappings takes time too.
                    self.budget.charge_item(merged.len(), key.line)?;
                    continue;
                }
                (Value::Scalar(text, true), _) => Rc::from(text.as_str()),
                (Value::Scalar(text, false), _) if !text.is_empty() => Rc::from(format!("[{text}]")),
                _ => return Err((key.line, "a key is null or a collection; put it in quotes".to_owned())),
            };
            add(&name, value, true)?;
            if !own.insert(name) {
                return Err((key.line, "the mapping already has this key".to_owned()));
            }
        }
        Ok(Value::Mapping(entries))
    }
}

fn read_scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Option<Value> {
    // SnakeYAML resolves a scalar with the tag `!` like a plain one.
    let is_plain = tag.map_or(matches!(style, ScalarStyle::Plain { .. }), |tag| tag.original() == "!");
    Some(match tag.filter(|_| !is_plain) {
        Some(tag) => Value::Scalar(scalar::tagged(tag.core_suffix()?, text)?, tag.core_suffix()? == "str"),
        None if is_plain && text == "<<" => Value::Merge,
        None => match is_plain.then(|| scalar::resolve(text)).flatten() {
            Some(resolved) => Value::Scalar(resolved, false),
            None => Value::Scalar(text.to_owned(), true),
        },
    })
}

fn flatten(
    name: &str,
    node: &YamlNode,
    document: &mut Document,
    budget: &mut ExpansionBudget,
) -> Result<(), Error> {
    let YamlNode { line, .. } = *node;
    budget.charge_item(name.len(), line)?;
    let value = match &node.value {
        Value::Scalar(text, _) => text,
        Value::Merge => return Err((line, "`<<` is not a value; put it in quotes".to_owned())),
        Value::Sequence(nodes) if nodes.is_empty() => "",
        Value::Sequence(nodes) => {
            let mut elements = nodes.iter().enumerate();
            return elements
                .try_for_each(|(at, node)| flatten(&format!("{name}[{at}]"), node, document, budget));
        }
        Value::Mapping(entries) => {
            return entries.iter().try_for_each(|(key, node)| {
                let dot = if name.is_empty() || key.starts_with('[') { "" } else { "." };
                flatten(&format!("{name}{dot}{key}"), node, document, budget)
            });
        }
    };
    document.push(Property { name: name.to_owned(), value: value.to_owned(), line });
    budget.charge_item(value.len(), line)
}

fn syntax(error: &ScanError) -> Error {
    let reason = match error.kind() {
        // The parser's message quotes the character.
        ErrorKind::UnexpectedCharacter { .. } => "unexpected character; put the value in quotes".to_owned(),
        kind => kind.to_string(),
    };
    (error.marker().line(), reason)
}

/// SnakeYAML's limit.
const MAX_DEPTH: usize = 50;
