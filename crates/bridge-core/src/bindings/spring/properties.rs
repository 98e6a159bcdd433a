//! Reads a properties file as Spring Boot's `OriginTrackedPropertiesLoader` does: the syntax of `java.util.Properties`
//! in ISO 8859-1, with `#---` between documents and `name[]=a,b` for lists.
//!
//! Only a comment never continues on the next line. In Spring, one that consists of a backslash does.

use super::{Document, Error, ExpansionBudget, Property};

/// A UTF-16 code unit, and whether it was escaped.
type Unit = (u16, bool);

/// The documents of a file.
pub(super) fn read(bytes: &[u8], mut budget: ExpansionBudget) -> Result<Vec<Document>, Error> {
    let text: String = bytes.iter().map(|&byte| char::from(byte)).collect();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = (1..).zip(text.split('\n'));
    let mut documents = Vec::new();
    let mut document = Document::new();
    let mut last_comment = None;
    while let Some((line, text)) = lines.next() {
        let trimmed = text.trim_start_matches(BLANKS);
        let comment =
            trimmed.strip_prefix('\\').unwrap_or(trimmed).chars().next().filter(|c| "#!".contains(*c));
        if comment.is_none() {
            last_comment = None;
            let units = logical_line(trimmed, &mut lines).ok_or_else(|| {
                (line, "\\u needs four hexadecimal digits; write \\\\ for a backslash".to_owned())
            })?;
            add(&units, line, &mut document, &mut budget)?;
        } else if comment != last_comment && matches!(text.trim_end_matches(BLANKS), "#---" | "!---") {
            if !document.is_empty() {
                documents.push(std::mem::take(&mut document));
            }
        } else {
            // A separator beside a comment is only a comment.
            if document.is_empty() {
                document = documents.pop().unwrap_or_default();
            }
            last_comment = comment;
        }
    }
    documents.push(document);
    Ok(documents)
}

/// The first line with a property that is UTF-8, and so is garbled by ISO 8859-1.
pub(super) fn garbled_line(bytes: &[u8]) -> Option<usize> {
    let is_garbled =
        |line: &str| !line.is_ascii() && !line.trim_start_matches(BLANKS).starts_with(['#', '!']);
    Some(std::str::from_utf8(bytes).ok()?.replace("\r\n", "\n").split(['\r', '\n']).position(is_garbled)? + 1)
}

/// Resolves the escapes of a line and its continuations; `None` if one is malformed.
fn logical_line<'t>(first: &'t str, lines: &mut impl Iterator<Item = (usize, &'t str)>) -> Option<Vec<Unit>> {
    let mut chars = first.chars();
    let mut units = Vec::new();
    while let Some(c) = chars.next() {
        let is_escaped = c == '\\';
        let unit = match if is_escaped { chars.next() } else { Some(c) } {
            None => {
                chars = lines.next().map_or("", |(_, next)| next).trim_start_matches(BLANKS).chars();
                continue;
            }
            Some('u') if is_escaped => {
                (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?))?
            }
            Some('t') if is_escaped => 0x09,
            Some('n') if is_escaped => 0x0A,
            Some('f') if is_escaped => 0x0C,
            Some('r') if is_escaped => 0x0D,
            Some(c) => u32::from(c),
        };
        units.push((u16::try_from(unit).ok()?, is_escaped));
    }
    Some(units)
}

/// Adds the properties of a logical line.
fn add(
    units: &[Unit],
    line: usize,
    document: &mut Document,
    budget: &mut ExpansionBudget,
) -> Result<(), Error> {
    let end = units.iter().position(|unit| is(unit, &['=', ':']) || is(unit, &BLANKS)).unwrap_or(units.len());
    let name = text(&units[..end]);
    let rest = skip_blanks(&units[end..]);
    let name = name.trim_matches(|c| c <= ' ');
    let rest = &rest[usize::from(rest.first().is_some_and(|unit| is(unit, &['=', ':'])))..];
    let mut push = |name: String, value: &[Unit]| {
        document.push(Property { value: text(skip_blanks(value)), line, name });
        budget.charge_item(end + value.len(), line)
    };
    match name.strip_suffix("[]") {
        Some(list) => {
            let rest = &rest[..rest.len() - usize::from(rest.last().is_some_and(|unit| is(unit, &[','])))];
            let mut elements = rest.split(|unit| is(unit, &[','])).enumerate();
            elements.try_for_each(|(index, element)| push(format!("{list}[{index}]"), element))
        }
        None if name.is_empty() => Ok(()),
        None => push(name.to_owned(), rest),
    }
}

/// Whether this is one of the characters, and not escaped.
fn is(&(unit, is_escaped): &Unit, characters: &[char]) -> bool {
    !is_escaped && characters.iter().any(|&c| u32::from(c) == u32::from(unit))
}

fn skip_blanks(units: &[Unit]) -> &[Unit] {
    &units[units.iter().take_while(|unit| is(unit, &BLANKS)).count()..]
}

fn text(units: &[Unit]) -> String {
    char::decode_utf16(units.iter().map(|(unit, _)| *unit)).map(|c| c.unwrap_or('?')).collect()
}

const BLANKS: [char; 3] = [' ', '\t', '\x0C'];
