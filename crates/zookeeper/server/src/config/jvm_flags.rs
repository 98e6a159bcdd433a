//! Finds the settings that Apache ZooKeeper would get as `-D` flags, and that this server lacks.
//!
//! They are never applied, which would change running installations, and scripts are read but never executed. Only the
//! names of known keys are reported, because any other text may be part of a password.

use std::collections::BTreeSet;
use std::path::Path;

use super::registry::treatment;
use super::restrictions::restricts_access;
use super::settings::{Setting, parse_option};
use super::{ServerConfig, Treatment};

/// `zkServer.sh` passes the first two to the server, and Debian's init script the third. The JVM reads the rest.
const VARIABLES: [&str; 6] =
    ["SERVER_JVMFLAGS", "JVMFLAGS", "JAVA_OPTS", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];
/// The scripts in the directory of `zoo.cfg` that `zkEnv.sh` and Debian's init script source.
const SCRIPTS: [&str; 3] = ["java.env", "zookeeper-env.sh", "environment"];

/// The flags of one variable or script that are not in force.
#[derive(Debug)]
pub struct MissingFlags {
    /// The variable or the file.
    pub place: String,
    /// Their keys.
    pub keys: BTreeSet<String>,
    /// Those of the keys without which the server would admit more clients or servers.
    pub restrictions: BTreeSet<String>,
}

/// The flags in the environment, and in the scripts next to `file`, that are not in force.
#[must_use]
pub fn missing_jvm_flags(config: &ServerConfig, file: Option<&Path>) -> Vec<MissingFlags> {
    let variables = VARIABLES.iter().filter_map(|name| Some((format!("${name}"), std::env::var(name).ok()?)));
    let scripts = SCRIPTS.iter().filter_map(|name| {
        let path = file?.with_file_name(name);
        Some((path.display().to_string(), text::unicode(&text::read(&path).ok()?)))
    });
    let key = |flag: &Setting| flag.name().to_owned();
    let missing = variables.chain(scripts).map(|(place, text)| {
        let flags = not_in_force(&text, &config.initial);
        let restrictions = flags.iter().filter(|flag| restricts_access(flag, config)).map(key).collect();
        MissingFlags { place, keys: flags.iter().map(key).collect(), restrictions }
    });
    missing.filter(|flags| !flags.keys.is_empty()).collect()
}

/// `configured` has the keys and values in force, with secrets masked.
fn not_in_force(script: &str, configured: &[(String, String)]) -> Vec<Setting> {
    let script = script.replace("\\\n", "");
    let lines = without_client_flags(&script);
    let words = lines.flat_map(|line| line.split_whitespace().take_while(|word| !word.starts_with('#')));
    let is_missing = |flag: &Setting| has_effect(flag) && !is_configured(flag, configured);
    words.filter_map(parse_flag).filter(is_missing).collect()
}

/// The lines outside of assignments to `CLIENT_JVMFLAGS`, whose quoted value may span several lines.
fn without_client_flags(script: &str) -> impl Iterator<Item = &str> {
    let mut open_quote: Option<char> = None;
    script.lines().filter(move |line| {
        let has_odd_count = |text: &str, quote: char| text.matches(quote).count() % 2 == 1;
        if let Some(quote) = open_quote {
            open_quote = (!has_odd_count(line, quote)).then_some(quote);
            return false;
        }
        let Some((before, value)) = line.split_once("CLIENT_JVMFLAGS=") else { return true };
        open_quote = ['"', '\'']
            .into_iter()
            .find(|quote| !before.contains('#') && value.starts_with(*quote) && has_odd_count(value, *quote));
        false
    })
}

fn parse_flag(word: &str) -> Option<Setting> {
    let word = word.replace(['"', '\''], "");
    let word = word.trim_end_matches(';');
    // The default of a variable, as in `${JVMFLAGS:--Dkey=value}`.
    let word = word.find(":--D").map_or(word, |at| &word[at + 2..]);
    let word = if word.contains('{') { word } else { word.trim_end_matches('}') };
    // The first flag of an assignment follows the variable's name.
    let flag = word.strip_prefix("-D").or_else(|| word.split_once('=')?.1.strip_prefix("-D"))?;
    parse_option(flag).ok()
}

fn has_effect(flag: &Setting) -> bool {
    match treatment(flag.name()) {
        Some(Treatment::Honoured) => true,
        Some(Treatment::Refused { harmless, .. }) => {
            !harmless.contains(&flag.value.to_ascii_lowercase().as_str())
        }
        Some(Treatment::Warned(_)) | None => false,
    }
}

/// A value that the shell computes cannot be compared, so its key suffices.
fn is_configured(flag: &Setting, configured: &[(String, String)]) -> bool {
    configured.iter().any(|(key, value)| {
        key.strip_prefix("zookeeper.").unwrap_or(key) == flag.name()
            && (*value == flag.shown().1 || flag.value.contains(['$', '`']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_flags_that_differ_from_the_configuration_are_reported() {
        let configured = [("snapCount".to_owned(), "5".to_owned())];
        for (script, expected) in [
            (
                "-Xmx1g -Djute.maxbuffer=9 -Dzookeeper.log.dir=/log -Dunknown=1 -D -D=",
                &["jute.maxbuffer"][..],
            ),
            ("export JVMFLAGS=\"-Dzookeeper.skipACL=yes \\\n  -Dzookeeper.snapCount=5\"", &["skipACL"]),
            ("A=-Djava.security.auth.login.config=$DIR/jaas", &["java.security.auth.login.config"]),
            ("'-Dzookeeper.snapCount=6'", &["snapCount"]),
            ("A=\"${A:--Dzookeeper.skipACL=yes -Dzookeeper.snapCount=5}\"; export A", &["skipACL"]),
            ("-Dzookeeper.snapCount=${COUNT}", &[]),
            ("#JVMFLAGS=-Djute.maxbuffer=9\nA=1 # -Djute.maxbuffer=9", &[]),
            ("CLIENT_JVMFLAGS=\"-Xmx1g \\\n -Djute.maxbuffer=9\"", &[]),
            ("CLIENT_JVMFLAGS=\"\n-Djute.maxbuffer=9\"\nA=-Dzookeeper.skipACL=yes", &["skipACL"]),
            ("#CLIENT_JVMFLAGS=\"\nA=-Dzookeeper.skipACL=yes", &["skipACL"]),
        ] {
            let flags = not_in_force(script, &configured);
            assert_eq!(Vec::from_iter(flags.iter().map(Setting::name)), expected, "{script}");
        }
    }
}
