//! The command line. Each command has its own file.

mod chart;
mod complete;
mod config;
mod help;
mod keeper;
mod manual;
mod run;
mod server;
mod version;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use zoobridge_config::Config;
use zoobridge_io::kubernetes::api_error::with_causes;
use zoobridge_tools as tools;
use zoobridge_tools::{ConfigFile, ToolAccess, examples, kubernetes, remote};

use crate::dev::{bench, demo};
use crate::release::{RELEASE, REVISION, VERSION};
use crate::telemetry::{self, LogFormat, WarnOnce};

/// A two-way service-discovery bridge between Kubernetes and ZooKeeper.
#[derive(Debug, Parser)]
#[command(name = "zoobridge", version = RELEASE, about, help_template = help::template())]
pub struct Cli {
    /// The log filter, as `level` or `target=level,…`. Default: `info` for `run`, `keeper` and `server`, otherwise `warn`.
    #[arg(long, env = "ZOOBRIDGE_LOG", global = true, help_heading = "Log options")]
    log: Option<String>,
    /// The log format.
    #[arg(
        long,
        env = "ZOOBRIDGE_LOG_FORMAT",
        value_enum,
        default_value = "human",
        global = true,
        help_heading = "Log options"
    )]
    log_format: LogFormat,
    #[command(flatten)]
    target: kubernetes::Target,
    #[command(subcommand)]
    command: Command,
}

// Only the options of the chosen command are built. A doc comment on their type would replace the command's
// description, so those types have plain comments.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum Command {
    /// Prints the Services, annotations and rules that publish what pods register themselves. Read-only.
    ///
    /// It matches the Dubbo, Spring Cloud and Curator instances in ZooKeeper to pods. The output is for `kubectl apply`;
    /// its comments have the rules, and everything that cannot be reproduced. It needs `list` on pods, Services and
    /// Deployments.
    ///
    /// An application with a Helm chart can move without this command; see docs/guides/application-chart.md.
    #[command(after_help = examples(&["adopt shop > services.yaml"]))]
    Adopt(tools::AdoptArgs),
    /// Measures the performance of the bridge and of ZooKeeper servers.
    #[command(after_help = examples(&["bench bridge"]))]
    Bench(bench::Args),
    /// Prints a shell completion script.
    ///
    /// In bash, zsh and fish, it also completes the names of Services.
    #[command(after_help = examples(&["completions bash > /etc/bash_completion.d/zoobridge"]))]
    Completions(manual::Completions),
    /// Validates a configuration file, or shows and rolls back the revisions of bindings.
    #[command(after_help = examples(&["config check zoobridge.yaml", "config log orders"]))]
    Config(config::Args),
    /// Lists the holds of the deletion guard, or confirms one so that its deletions proceed.
    ///
    /// With the name of a hold, it waits until the hold has ended. A confirmation applies to that hold only.
    #[command(after_help = examples(&["confirm", "confirm rules"]))]
    Confirm(tools::ConfirmArgs),
    /// Opens a page that shows who provides each name, who calls it, and how much runs outside the cluster. Read-only.
    ///
    /// It reads the registry on its own session, and by default serves the page on 127.0.0.1. With --server it needs no
    /// installation. To tell pods from other hosts, it lists and watches pods, Services and EndpointSlices.
    #[command(after_help = examples(&["dashboard", "dashboard --server zk1.example:2181", "dashboard -o human"]))]
    Dashboard(tools::DashboardArgs),
    /// Runs a self-contained demo in one process, without a cluster or ZooKeeper.
    #[command(after_help = examples(&["demo", "demo --for 30s"]))]
    Demo(demo::Args),
    /// Shows the writes that the bridge would make now. Exit code 3 if there are any.
    ///
    /// It uses the bridge's own planner, so it can show a change that the bridge is still writing. It does not check
    /// whether the sessions have capacity. For imports it shows Services and EndpointSlices, but not `Endpoints`.
    #[command(after_help = examples(&["diff -A", "diff shop/orders"]))]
    Diff(tools::SomeArgs),
    /// Checks the prerequisites of a bridge and suggests fixes. Exit code 3 if there is a problem.
    ///
    /// It checks the configuration, the API server, clock skew, RBAC, the ZooKeeper servers and their voters, the
    /// session timeout, the leader, expired sessions, ACLs, `maxClientCnxns`, unwritten endpoints, holds, failing writes,
    /// keepers, certificates, imports and refusals. It writes nothing. With a configuration file, it checks the RBAC
    /// permissions of its own account instead of the bridge's.
    #[command(after_help = examples(&["doctor", "doctor -o json"]))]
    Doctor(tools::SummaryArgs),
    /// Explains for each endpoint of a Service whether and why it is published, and which rule grants it.
    ///
    /// It also lists the Service's unready pods. For an imported Service it explains each instance, and for a binding
    /// each key. If ZooKeeper is unavailable, it prints what Kubernetes and the rules say.
    ///
    /// For an interface, an application or an address, it reads the whole registry, and prints the providers and callers
    /// that `dashboard` shows.
    #[command(after_help = examples(&[
        "explain shop/orders",
        "explain com.acme.OrderService",
        "explain 10.0.0.7 --server zk1.example:2181",
        "explain -n shop svc/orders",
        "explain -n shop deploy/orders",
        "explain -n shop configmap/orders",
    ]))]
    Explain(tools::ExplainArgs),
    /// Removes the leftover znodes of a stopped bridge. Without --yes it is a dry run.
    ///
    /// Use it for a bridge whose cluster no longer exists. It needs that bridge's ZooKeeper identity and `paths.own`,
    /// refuses to run while one of its sessions is alive, and changes nothing in Kubernetes.
    #[command(after_help = examples(&["gc --owner retired", "gc --owner retired --yes"]))]
    Gc(tools::GcArgs),
    /// Shows which znodes of a Service were written, when, by which process and why.
    #[command(after_help = examples(&["history shop/orders --since 1h"]))]
    History(tools::HistoryArgs),
    /// Renews the bridge's sessions while no replica leads, so that its endpoints remain.
    ///
    /// Run it in the bridge's cluster, on other nodes. Of the configuration it reads only `cluster`, and `zookeeper` and
    /// `paths` of each ensemble. It needs `get` on the bridge's Deployment, and `list` on the Services in `default`.
    #[command(after_help = examples(&["keeper --hold-for 30m"]))]
    Keeper(keeper::Args),
    /// Prints the manual page, or writes one for each command.
    #[command(after_help = examples(&["man --into /usr/local/share/man/man1"]))]
    Man(manual::Man),
    /// Prints the manifest that moves a Dubbo or Spring Cloud application, from what it registers today. Read-only.
    ///
    /// The providers can run on VMs, or in pods that register themselves. It reads the registry of --server, and
    /// needs no right in the cluster. If it can read the Service there, it keeps its share. Comments say what it assumes. If the move cannot work, it says why, and fails.
    #[command(after_help = examples(&[
        "manifest orders --server zk1.example:2181 -n shop > orders.yaml",
        "manifest orders --server zk1.example:2181 --values",
    ]))]
    Manifest(tools::ManifestArgs),
    /// Shows the desired state of ZooKeeper.
    ///
    /// It lists directories, znodes with their data, imported Services, the keys of bindings, and refusals. It does not
    /// read the last known good records.
    #[command(after_help = examples(&["plan -n shop", "plan --config new.yaml shop/orders"]))]
    Plan(tools::SomeArgs),
    /// Shows which names would gain or lose providers with other Helm values. Exit code 3 if one would lose any.
    ///
    /// Use it as `helm template … | zoobridge preview`, or name files of values. It compares the bridge's configuration with what is
    /// published now, and writes nothing. It shows the result after all holds of the deletion guard, and can
    /// include a change that the bridge is still writing.
    #[command(after_help = examples(&["preview -f values.yaml", "preview -f platform.yaml --subchart zoobridge"]))]
    Preview(tools::PreviewArgs),
    /// Serves a tool on another machine, which starts it through `pods/exec`.
    #[command(hide = true)]
    Relay(ConfigFile),
    /// Runs the bridge between Kubernetes and ZooKeeper.
    #[command(after_help = examples(&["run --config zoobridge.yaml", "run --dry-run"]))]
    Run(run::Args),
    /// Runs a ZooKeeper server.
    #[command(after_help = examples(&[
        "server --config zoo.cfg",
        "server --set dataDir=data --set clientPort=2181",
    ]))]
    Server(server::Args),
    /// Shows the leader replica, its sessions, and its progress.
    ///
    /// If Kubernetes or ZooKeeper is unavailable, it prints what the other one knows.
    #[command(after_help = examples(&["status", "status -o json"]))]
    Status(tools::SummaryArgs),
    /// Hands the registry of a lost cluster to this cluster. Without --yes it is a dry run.
    ///
    /// With the old bridge's ZooKeeper identity, its state and history stay. With another one, as after the loss of its
    /// password, the bridge starts with new state. It waits for the old bridge's sessions to expire, and fails if they
    /// are still alive after two session timeouts.
    #[command(after_help = examples(&["take-over", "take-over --yes"]))]
    TakeOver(tools::TakeOverArgs),
    /// Closes the sessions of a stopped bridge and removes its leftovers from Kubernetes and ZooKeeper. Without --yes
    /// it is a dry run.
    ///
    /// Scale the bridge to 0 first. It removes the znodes and directories that the bridge created, imported Services,
    /// the session Secret and the Lease. It keeps what others created or still use, and lists that with the reason.
    /// After an error, run it again.
    #[command(after_help = examples(&["uninstall", "uninstall --yes"]))]
    Uninstall(tools::UninstallArgs),
    /// Compares the endpoints that a consumer sees with those that are ready. Exit code 3 if they differ.
    ///
    /// It reads with an independent ZooKeeper client. `missing` is ready but not visible, and `stale` is visible but
    /// not ready. `foreign` was registered by another client, or refused by an import, and is not a difference. It does
    /// not read groups, or Dubbo 3's mapping and metadata. It is also a difference if pods register something else than
    /// the bridge would publish for them (`registrationDiffers`). How pods differ from the other providers of their
    /// names is only a note.
    #[command(after_help = examples(&["verify -A", "verify shop/orders --within 30s"]))]
    Verify(tools::VerifyArgs),
    /// Prints the version of this program.
    ///
    /// It contacts no cluster. Commands that use the installation print a warning with its version, if that differs.
    #[command(after_help = examples(&["version -o json"]))]
    Version(version::Args),
    /// Prints the znodes of any ZooKeeper in human-readable form, or changes them.
    ///
    /// It works with ZooKeeper 3.4 and later. Without --server it uses the ensemble, chroot, identity and TLS settings
    /// of the configuration file; in a server's pod, it uses that server. On a terminal, control characters are escaped,
    /// even with --raw.
    #[command(after_help = examples(&["zk tree /dubbo --server zk1.example:2181"]))]
    Zk(tools::ZkArgs),
}

impl Command {
    /// What the command reads in Kubernetes. `None` if it is no tool for an installed bridge.
    fn access(&self) -> Option<ToolAccess> {
        use Command::{
            Adopt, Confirm, Dashboard, Diff, Doctor, Explain, Gc, History, Plan, Preview, Status, TakeOver,
            Uninstall, Verify, Zk,
        };
        match self {
            Adopt(args) => Some(ToolAccess::Workloads(args.namespaces.clone(), args.ignore_grants)),
            Confirm(_) | Gc(_) | History(_) | Zk(_) => Some(ToolAccess::Nothing),
            Command::Config(config::Args { command: config::ConfigCommand::OfBinding(_) })
            | Dashboard(_)
            | Diff(_)
            | Doctor(_)
            | Explain(_)
            | Plan(_)
            | Preview(_)
            | Status(_)
            | TakeOver(_)
            | Verify(_) => Some(ToolAccess::Plan),
            Uninstall(_) => Some(ToolAccess::Installation),
            _ => None,
        }
    }

    /// Applies the Kubernetes options. `-n` is the namespace of the command's Services, or else of the bridge.
    async fn aim_at(&mut self, mut target: kubernetes::Target) -> anyhow::Result<()> {
        use Command::{Adopt, Diff, Explain, History, Manifest, Plan, Verify};
        let has_services =
            matches!(self, Adopt(_) | Diff(_) | Explain(_) | History(_) | Manifest(_) | Plan(_) | Verify(_));
        let namespace = target.namespace.take_if(|_| has_services).filter(|_| !target.all_namespaces);
        if target.all_namespaces && matches!(self, Explain(_) | History(_)) {
            anyhow::bail!(
                "a Service cannot be found by name in all namespaces; instead of -A, write NAMESPACE/NAME"
            );
        }
        target.select();
        match self {
            Adopt(args) => args.namespaces.extend(namespace),
            Diff(args) | Plan(args) => args.qualify(namespace).await?,
            Explain(args) => args.qualify(namespace.as_deref()).await?,
            History(args) => args.of.qualify(namespace.as_deref()).await?,
            Manifest(args) => args.namespace = namespace,
            Verify(args) => args.some.qualify(namespace).await?,
            _ => {}
        }
        Ok(())
    }
}

impl Cli {
    /// Runs the command to its end. Exit codes:
    /// - 0: success
    /// - 1: failure
    /// - 2: an invalid command line, or a configuration to check that cannot be read
    /// - 3: differences, for commands that look for them
    pub fn run(self) -> ExitCode {
        let mut candidate = None;
        if let Command::Config(config::Args { command: config::ConfigCommand::OfFile(command) }) =
            &self.command
        {
            match config::run(command) {
                Ok(config::CommandResult::Good) => {}
                Ok(config::CommandResult::Compare(config)) => candidate = Some(config),
                Ok(config::CommandResult::Unreadable) => return ExitCode::from(2),
                Ok(config::CommandResult::Bad) | Err(_) => return ExitCode::FAILURE,
            }
        }
        match self.try_run(candidate) {
            Ok(code) => code,
            // The reader of the output has exited, as `head` does.
            Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
            Err(error) => {
                // Return the exit code even if the error cannot be printed.
                let message = format!("zoobridge: {}", with_causes(error.as_ref()));
                let _ = message.lines().try_for_each(tools::error_line);
                ExitCode::FAILURE
            }
        }
    }

    /// `candidate` is the file of `config check --live`.
    fn try_run(mut self, candidate: Option<Box<Config>>) -> anyhow::Result<ExitCode> {
        if let Command::Relay(file) = &self.command {
            remote::relay::run(file)?;
            return Ok(ExitCode::SUCCESS);
        }
        // Commands report errors of their clients themselves, so the log shows only warnings.
        let default = match self.command {
            Command::Keeper(_) | Command::Run(_) | Command::Server(_) => "info",
            _ => "warn",
        };
        let quiet = match self.command {
            // The demo's server is open to all local users, but nothing depends on it.
            Command::Demo(_) => ",zoobridge_io::zookeeper::exposure=off",
            _ => "",
        };
        let default =
            format!("{default},tokio_zookeeper=off,kube_runtime::watcher=off,kube_client::client=off{quiet}");
        let rereads = matches!(
            self.command,
            Command::Adopt(_)
                | Command::Preview(_)
                | Command::Diff(_)
                | Command::Doctor(_)
                | Command::Explain(_)
                | Command::Status(_)
                | Command::Verify(_)
        );
        let once = rereads.then(WarnOnce::default);
        let _log = telemetry::start_with(self.log.as_deref().unwrap_or(&default), self.log_format, once)?;
        let keeps_running = match &self.command {
            Command::Keeper(_) | Command::Run(_) => true,
            Command::Server(args) => args.serves(),
            _ => false,
        };
        if keeps_running {
            tracing::info!(version = VERSION, revision = REVISION, "zoobridge is starting");
        }
        zab::net::process::raise_file_limit();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let mut access = None;
        let result: anyhow::Result<ExitCode> = runtime.block_on(async {
            // The command line that is being completed has its own Kubernetes options.
            if let Command::Completions(args) = &self.command
                && let Some((current, before)) = args.words.split_last()
            {
                return complete::run(before, current).await;
            }
            self.command.aim_at(self.target).await?;
            access = self.command.access();
            match self.command {
                Command::Adopt(args) => return tools::adopt(args).await,
                Command::Bench(args) => bench::run(args).await?,
                Command::Completions(args) => manual::completions(&args)?,
                Command::Config(args) => return config::run_online(args, candidate).await,
                Command::Confirm(args) => return tools::confirm(args).await,
                Command::Dashboard(args) => return tools::dashboard(args).await,
                Command::Demo(args) => demo::run(args).await?,
                Command::Diff(args) => return tools::diff(args).await,
                Command::Doctor(args) => return tools::doctor(args).await,
                Command::Explain(args) => return tools::explain(args).await,
                Command::Gc(args) => return tools::gc(args).await,
                Command::History(args) => return tools::history(args).await,
                Command::Keeper(args) => keeper::run(args).await?,
                Command::Man(args) => manual::man(&args)?,
                Command::Manifest(args) => return tools::manifest(args).await,
                Command::Plan(args) => return tools::plan(args).await,
                Command::Preview(args) => return tools::preview(args).await,
                // It has its own runtime.
                Command::Relay(_) => {}
                Command::Run(args) => run::run(args).await?,
                Command::Server(args) => server::run(args).await?,
                Command::Status(args) => return tools::status(args).await,
                Command::TakeOver(args) => return tools::take_over(args).await,
                Command::Uninstall(args) => return tools::uninstall(args).await,
                Command::Verify(args) => return tools::verify(args).await,
                Command::Version(args) => version::run(&args)?,
                Command::Zk(args) => return tools::zk(args).await,
            }
            Ok(ExitCode::SUCCESS)
        });
        result.map_err(|error| match access {
            Some(access) => runtime.block_on(access.explain_denial(error)),
            None => error,
        })
    }
}

/// Whether standard output was closed. A broken network connection differs in that its error has a context.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let direct = error.downcast_ref::<std::io::Error>();
    error.chain().len() == 1 && direct.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}
