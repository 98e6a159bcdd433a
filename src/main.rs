//! The `zoobridge` binary: parse, start logging, run.

use clap::Parser;
use clap::error::{ContextKind, ErrorKind};
use zoobridge::cli::Cli;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USE_HELM: &str = "use Helm to install or upgrade the bridge; this program has no command for that.
See docs/getting-started/install.md. To try it without a cluster, run `zoobridge demo`.
";

fn main() -> std::process::ExitCode {
    match Cli::try_parse() {
        Ok(cli) => cli.run(),
        Err(error) if asks_to_install(&error) => {
            clap::Error::raw(ErrorKind::InvalidSubcommand, USE_HELM).exit()
        }
        Err(error) => error.exit(),
    }
}

/// For `install`, clap would suggest `uninstall`.
fn asks_to_install(error: &clap::Error) -> bool {
    let command = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    matches!(command.as_deref(), Some("install" | "instal" | "reinstall" | "upgrade"))
}
