//! PEM: sections of base64 between lines that name them (RFC 7468), with arbitrary text around them.
//!
//! A section that cannot be parsed is always an error. Skipping it would silently drop a CA or another certificate.
//! The parser of `rustls-pki-types` skips the kinds that it does not know, such as encrypted keys, and names no line.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// The part between `BEGIN` and `END`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Section {
    /// The line of its `BEGIN`, counted from one.
    pub line: usize,
    /// Such as `CERTIFICATE`.
    pub name: String,
    /// The contents.
    pub der: Vec<u8>,
}

/// Why a text is not valid PEM. The message shows none of its contents.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct PemError {
    /// Where the section begins, or where the error is.
    pub line: usize,
    /// What is wrong.
    pub reason: String,
}

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The sections of a file, in order; text between them is ignored.
///
/// # Errors
/// A section has no `END` line, is not base64, or begins after other text on its line.
pub fn sections(bytes: &[u8]) -> Result<Vec<Section>, PemError> {
    let text = crate::unicode(bytes);
    let mut sections = Vec::new();
    let mut open: Option<(usize, &str, String)> = None;
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        let wrong = |line, reason| Err(PemError { line, reason });
        if line.contains("----------BEGIN ") {
            let reason =
                "there is no line break between two PEM sections: begin a new line before -----BEGIN";
            return wrong(number, reason.to_owned());
        }
        match (&mut open, marker(line, "BEGIN "), marker(line, "END ")) {
            (None, Some(name), _) => open = Some((number, name, String::new())),
            (Some((from, name, base64)), _, Some(end)) if *name == end => {
                let Ok(der) = BASE64.decode(&*base64) else {
                    return wrong(*from, format!("the contents of {name} are not base64"));
                };
                sections.push(Section { line: *from, name: (*name).to_owned(), der });
                open = None;
            }
            (Some((from, name, _)), Some(_), _) | (Some((from, name, _)), _, Some(_)) => {
                return wrong(*from, format!("there is no -----END {name}-----"));
            }
            // Headers of the legacy encryption that predates PKCS8.
            (Some((from, name, _)), None, None) if line.contains(':') => {
                let reason = format!("{name} uses legacy PEM encryption; `openssl pkcs8 -topk8` converts it");
                return wrong(*from, reason);
            }
            (Some((_, _, base64)), None, None) => base64.extend(line.split_whitespace()),
            (None, None, Some(end)) => return wrong(number, format!("there is no -----BEGIN {end}-----")),
            (None, None, None) => {}
        }
    }
    match open {
        None => Ok(sections),
        Some((line, name, _)) => Err(PemError { line, reason: format!("there is no -----END {name}-----") }),
    }
}

impl Section {
    /// Whether it is a certificate, under any of the labels that tools use.
    #[must_use]
    pub fn is_certificate(&self) -> bool {
        matches!(self.name.as_str(), "CERTIFICATE" | "X509 CERTIFICATE")
    }
}

fn marker<'a>(line: &'a str, word: &str) -> Option<&'a str> {
    line.strip_prefix("-----")?.strip_suffix("-----")?.strip_prefix(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(line: usize, name: &str, der: &[u8]) -> Section {
        Section { line, name: name.to_owned(), der: der.to_vec() }
    }

    #[test]
    fn sections_are_found_between_other_text() {
        let text = "Bag Attributes\n-----BEGIN A-----\r\nAQ\r\nID\r\n-----END A-----\nx: y\n  -----BEGIN B C-----\n\
                    \x20 AQ==\n  -----END B C-----\n";
        let expected = [section(2, "A", &[1, 2, 3]), section(7, "B C", &[1])];
        assert_eq!(sections(text.as_bytes()).unwrap(), expected);
        assert_eq!(sections(b"").unwrap(), []);
    }

    #[test]
    fn byte_order_marks_and_code_pages_lose_no_section() {
        let one = "-----BEGIN A-----\nAQID\n-----END A-----\n";
        let saved =
            [b"\xef\xbb\xbf", one.as_bytes(), b"# gr\xfc\xdfe\n\xef\xbb\xbf", one.as_bytes()].concat();
        assert_eq!(sections(&saved).unwrap(), [section(1, "A", &[1, 2, 3]), section(5, "A", &[1, 2, 3])]);
    }

    #[test]
    fn pem_errors_report_their_line() {
        for (text, expected) in [
            ("x\n-----BEGIN A-----\nAQID\n", "line 2: there is no -----END A-----"),
            ("-----BEGIN A-----\nAQID\n-----END B-----", "line 1: there is no -----END A-----"),
            ("-----BEGIN A-----\n-----BEGIN A-----", "line 1: there is no -----END A-----"),
            ("AQID\n-----END A-----", "line 2: there is no -----BEGIN A-----"),
            ("-----BEGIN A-----\n!\n-----END A-----", "line 1: the contents of A are not base64"),
            (
                "-----BEGIN A-----\nProc-Type: 4,ENCRYPTED\n",
                "line 1: A uses legacy PEM encryption; `openssl pkcs8 -topk8` converts it",
            ),
            (
                "-----BEGIN A-----\nAQID\n-----END A----------BEGIN A-----\nAQID\n-----END A-----\n",
                "line 3: there is no line break between two PEM sections: begin a new line before -----BEGIN",
            ),
        ] {
            assert_eq!(sections(text.as_bytes()).unwrap_err().to_string(), expected, "{text:?}");
        }
    }
}
