//! Warnings: parts of a configuration that are valid but have no effect, or not the intended one. A bridge
//! starts anyway.

use zoobridge_model::rules::{BindingGrant, NamePattern, Pattern, Rule};

use super::{Config, ConfigError};

/// Finds a character in a pattern that no name can have, so that the pattern never matches.
fn impossible(pattern: &str, is_allowed: fn(char) -> bool) -> Option<char> {
    let mut is_in_class = false;
    pattern.chars().find(|&c| {
        match c {
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            '*' | '?' => {}
            _ => return !is_in_class && !is_allowed(c),
        }
        false
    })
}

/// The characters that Kubernetes allows in a kind of name.
struct Alphabet {
    is_allowed: fn(char) -> bool,
    description: &'static str,
}

const LABEL: Alphabet = Alphabet {
    is_allowed: |c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-',
    description: "lower-case letters, digits and '-'",
};

const LABEL_VALUE: Alphabet = Alphabet {
    is_allowed: |c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'),
    description: "letters, digits, '-', '_' and '.'",
};

impl Config {
    /// Finds the parts that have no effect, or not the intended one.
    pub(super) fn warnings(&self) -> Vec<ConfigError> {
        let mut warnings =
            Vec::from_iter(never_matching("trustedNamespaces", &self.trusted_namespaces, &LABEL));
        for (index, rule) in self.written_rules().iter().enumerate() {
            warnings.extend(patterns(rule, &format!("rules[{index}]")));
            warnings
                .extend(mistyped_names(&format!("rules[{index}]"), rule.names.iter().map(NamePattern::text)));
            warnings.extend(binding_placeholders(rule, &format!("rules[{index}]")));
            warnings.extend(shell_placeholders(rule, &format!("rules[{index}]")));
        }
        for (index, import) in self.imports.iter().enumerate() {
            warnings
                .extend(mistyped_names(&format!("imports[{index}]"), import.names.iter().map(Pattern::text)));
            for (place, range) in import.useless() {
                warnings.push(ConfigError::Value {
                    key: format!("imports[{index}].addresses[{place}]"),
                    value: range.to_string(),
                    reason: "allows nothing: all its addresses are loopback, link-local, multicast, \
                             unspecified or reserved"
                        .to_owned(),
                });
            }
        }
        warnings
    }
}

/// Patterns of a rule that match no name in Kubernetes.
fn patterns(rule: &Rule, of: &str) -> Vec<ConfigError> {
    let mut warnings = never_matching(&format!("{of}.namespaces"), &rule.namespaces, &LABEL);
    warnings.extend(never_matching(&format!("{of}.services"), &rule.services, &LABEL));
    for (name, list) in &rule.labels {
        warnings.extend(never_matching(&format!("{of}.labels.{name}"), list, &LABEL_VALUE));
    }
    warnings
}

fn never_matching(key: &str, list: &[Pattern], alphabet: &Alphabet) -> Vec<ConfigError> {
    let warning = |(index, pattern): (usize, &Pattern)| {
        let impossible = impossible(pattern.text(), alphabet.is_allowed)?;
        Some(ConfigError::Value {
            key: format!("{key}[{index}]"),
            value: pattern.text().to_owned(),
            reason: format!(
                "never matches: Kubernetes allows {} there, not {impossible:?}",
                alphabet.description
            ),
        })
    };
    list.iter().enumerate().filter_map(warning).collect()
}

/// Patterns of names with quotation marks that YAML does not know, or with several names in one text. A name may have
/// almost any character, so only these are reported.
fn mistyped_names<'p>(of: &str, patterns: impl Iterator<Item = &'p str>) -> Vec<ConfigError> {
    let warning = |(index, text): (usize, &str)| {
        let character = impossible(text, |c| !"“”„‘’«»「」,，、;；".contains(c))?;
        Some(ConfigError::Value {
            key: format!("{of}.names[{index}]"),
            value: text.to_owned(),
            reason: format!(
                "matches only names with {character:?}; write each pattern as an item of its own, in straight quotes, \
                 or [{character}] if a name has that character"
            ),
        })
    };
    patterns.enumerate().filter_map(warning).collect()
}

/// Patterns for bindings with placeholders that are not replaced.
fn binding_placeholders(rule: &Rule, of: &str) -> Option<ConfigError> {
    let is_unknown = |text: &String| {
        text.contains("${") || text.replace("{namespace}", "").replace("{name}", "").contains('{')
    };
    let patterns = rule.bindings.iter().flat_map(BindingGrant::patterns);
    let join = |(path, key): (&str, Option<&str>)| key.map_or(path.to_owned(), |key| format!("{path}/{key}"));
    let text = patterns.map(join).find(is_unknown)?;
    Some(ConfigError::Value {
        key: format!("{of}.bindings"),
        value: text,
        reason: "has an unknown placeholder; valid placeholders: {namespace}, {name}".to_owned(),
    })
}

/// Placeholders in the syntax of shells and Helm, which are not replaced here.
fn shell_placeholders(rule: &Rule, of: &str) -> Vec<ConfigError> {
    let annotations =
        rule.annotations.iter().map(|(name, template)| (format!("annotations.{name}"), template.text()));
    let names = rule.names.iter().enumerate().map(|(index, name)| (format!("names[{index}]"), name.text()));
    let shell_placeholders = annotations.chain(names).filter(|(_, text)| text.contains("${"));
    let warning = |(key, text): (String, &str)| ConfigError::Value {
        key: format!("{of}.{key}"),
        value: text.to_owned(),
        reason: format!("has a '$' that stays in the name; write {}", text.replace("${", "{")),
    };
    shell_placeholders.map(warning).collect()
}
