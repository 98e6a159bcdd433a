//! `java.util.Properties.load`: comments, continued lines, escapes, and `=`, `:` or white space between key and value.

use super::ConfigError;
use super::settings::Setting;

/// The settings of a file in order, each with its location. Duplicate keys are kept, and a bare key has an empty value.
///
/// # Errors
/// `\u` is not followed by four hexadecimal digits, on which Java fails, too.
pub(super) fn parse(text: &str, file: &str) -> Result<Vec<Setting>, ConfigError> {
    logical_lines(text).map(|(number, line)| pair(&line, format!("{file}:{number}"))).collect()
}

/// What Java treats as white space here.
const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// Logical lines, each with its first line number. Comments, blank lines and leading white space are removed, and a
/// line that ends in `\` is joined with the next.
fn logical_lines(text: &str) -> impl Iterator<Item = (usize, String)> {
    let mut natural = (1..).zip(text.lines().map(|line| line.trim_start_matches(BLANK)));
    std::iter::from_fn(move || {
        let mut whole = String::new();
        let mut first = 0;
        let mut is_continued = false;
        for (number, line) in natural.by_ref() {
            // After a line with only `\`, parsing restarts as if that line were absent.
            if whole.is_empty() && (line.is_empty() || line.starts_with(['#', '!'])) {
                is_continued = false;
                continue;
            }
            if whole.is_empty() && !is_continued {
                first = number;
            }
            let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
            is_continued = backslashes % 2 == 1;
            whole.push_str(if is_continued { &line[..line.len() - 1] } else { line });
            if !is_continued {
                break;
            }
        }
        (!whole.is_empty()).then_some((first, whole))
    })
}

fn pair(line: &str, place: String) -> Result<Setting, ConfigError> {
    let mut escaped = false;
    let ends = |c: char| {
        let ends = !escaped && (matches!(c, '=' | ':') || BLANK.contains(&c));
        escaped = c == '\\' && !escaped;
        ends
    };
    let (key, rest) = line.split_at(line.find(ends).unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANK);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANK);
    let plain = |text| unescape(text).ok_or_else(|| ConfigError::Escape { place: place.clone() });
    // `QuorumPeerConfig` trims both.
    let key = plain(key)?.trim().to_owned();
    let value = plain(value)?.trim().to_owned();
    Ok(Setting { place, key, value })
}

/// `None` if `\u` is not followed by four digits.
fn unescape(text: &str) -> Option<String> {
    if !text.contains('\\') {
        return Some(text.to_owned());
    }
    // Java counts in units of UTF-16, and so does `\u`.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = match (c, if c == '\\' { chars.next() } else { None }) {
            (c, None) => c,
            (_, Some('t')) => '\t',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('f')) => '\u{c}',
            (_, Some('u')) => {
                let digits = chars.as_str().get(..4)?;
                if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                    return None;
                }
                units.push(u16::from_str_radix(digits, 16).ok()?);
                chars.nth(3);
                continue;
            }
            (_, Some(other)) => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String, String)> {
        let settings = parse(text, "f").unwrap();
        settings.into_iter().map(|setting| (setting.place, setting.key, setting.value)).collect()
    }

    /// Expected values are from `java.util.Properties` of JDK 17 for the same text, trimmed.
    #[test]
    fn properties_are_read_as_java_reads_them() {
        let text = "# comment\n! comment\n\n a=1\nb : 2\nc 3\n  d = \\\n    x,\\\n    y \ne\\ f=\\u0041\\tz\\\\\ng=\n\
                    h=a#b\ni=x\\\\\nj=1\nk\nl\\=m=n\no == p\nq\\\n\nr=\\ud83d\\ude00\n\\\n#s=1\nt=a\\\n#b\nu\u{a0}=1\n=v\n\
                    w=\\x\\=\\";
        let expected = [
            ("f:4", "a", "1"),
            ("f:5", "b", "2"),
            ("f:6", "c", "3"),
            ("f:7", "d", "x,y"),
            ("f:10", "e f", "A\tz\\"),
            ("f:11", "g", ""),
            ("f:12", "h", "a#b"),
            ("f:13", "i", "x\\"),
            ("f:14", "j", "1"),
            ("f:15", "k", ""),
            ("f:16", "l=m", "n"),
            ("f:17", "o", "= p"),
            ("f:18", "q", ""),
            ("f:20", "r", "😀"),
            ("f:23", "t", "a#b"),
            ("f:25", "u", "1"),
            ("f:26", "", "v"),
            ("f:27", "w", "x="),
        ];
        let expected =
            expected.map(|(place, key, value)| (place.to_owned(), key.to_owned(), value.to_owned()));
        assert_eq!(pairs(text), expected);
    }

    #[test]
    fn an_invalid_unicode_escape_is_reported_with_its_location() {
        for text in ["a=\\u12", "a=\\u00g0", "a=\\u+041"] {
            let error = parse(text, "f").unwrap_err().to_string();
            assert!(error.starts_with("f:1: "), "{error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_file_panics(text in "[ -~\\\\=:#\n\tü]{0,200}") {
            let _ = parse(&text, "f");
        }
    }
}
