//! Shell completions and manual pages: `zoobridge completions` and `zoobridge man`.

use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::Context;
use clap::{Command, CommandFactory};
use clap_complete::Shell;

use super::Cli;

// The command line of `completions`.
#[derive(Debug, clap::Args)]
pub(super) struct Completions {
    /// The shell.
    shell: Shell,
    /// The script passes the command line up to the cursor.
    #[arg(last = true, hide = true)]
    pub(super) words: Vec<String>,
}

// The command line of `man`.
#[derive(Debug, clap::Args)]
pub(super) struct Man {
    /// Write a page for each command into this directory, which must exist.
    #[arg(long, value_name = "FOLDER")]
    into: Option<PathBuf>,
}

pub(super) fn completions(args: &Completions) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut all_commands(), "zoobridge", &mut script);
    let script = super::complete::extend(&String::from_utf8(script)?, args.shell);
    Ok(io::stdout().write_all(script.as_bytes())?)
}

/// All commands, also as topics of `help`. There clap leaves out the subcommands of deferred commands.
fn all_commands() -> Command {
    let mut all = Cli::command().bin_name("zoobridge");
    all.build();
    all.clone().mut_subcommand("help", |help| {
        help.mut_subcommands(|topic| match all.find_subcommand(topic.get_name()) {
            Some(command) if command.get_name() != "help" => with_topics(topic, command),
            _ => topic,
        })
    })
}

fn with_topics(topic: Command, of: &Command) -> Command {
    let words = topic.get_bin_name().unwrap_or_default().to_owned();
    // The topics of a command's own `help` include all nested levels.
    let topics = of.find_subcommand("help").into_iter().flat_map(Command::get_subcommands);
    topic.subcommands(
        topics.filter(|below| below.get_name() != "help").map(|below| named(below.clone(), &words)),
    )
}

/// Sets the full command path as the binary name of a command and of all its subcommands.
fn named(command: Command, before: &str) -> Command {
    let words = format!("{before} {}", command.get_name());
    command.mut_subcommands(|below| named(below, &words)).bin_name(words)
}

pub(super) fn man(args: &Man) -> anyhow::Result<()> {
    match &args.into {
        Some(folder) => clap_mangen::generate_to(Cli::command(), folder)
            .with_context(|| format!("cannot write manual pages into {}", folder.display())),
        None => {
            let mut page = Vec::new();
            clap_mangen::Man::new(Cli::command()).render(&mut page)?;
            Ok(io::stdout().write_all(&page)?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_completed_on_every_level() {
        let all = all_commands();
        let found = ["help", "bench", "zk", "load"].iter().try_fold(&all, Command::find_subcommand);
        assert_eq!(found.and_then(Command::get_bin_name), Some("zoobridge help bench zk load"));
    }

    #[test]
    fn the_options_of_a_command_do_not_replace_its_description() {
        let mut built = Cli::command();
        built.build();
        for listed in Cli::command().get_subcommands() {
            let chosen = built.find_subcommand(listed.get_name()).unwrap();
            assert_eq!(chosen.get_about(), listed.get_about());
            assert_eq!(chosen.get_long_about(), listed.get_long_about());
        }
    }

    #[test]
    fn completions_and_man_pages_cover_every_command() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::Elvish, Shell::PowerShell] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut all_commands(), "zoobridge", &mut script);
            let script = String::from_utf8(script).unwrap();
            for word in ["explain", "doctor", "fan-out", "digest-file"] {
                assert!(script.contains(word), "{shell} completions lack {word}");
            }
        }
        let folder = tempfile::tempdir().unwrap();
        man(&Man { into: Some(folder.path().to_owned()) }).unwrap();
        let page = std::fs::read_to_string(folder.path().join("zoobridge-zk-ls.1")).unwrap();
        assert!(page.contains("children of a znode"), "{page}");
        assert!(!folder.path().join("zoobridge-bench-api.1").exists(), "it is hidden");
    }
}
