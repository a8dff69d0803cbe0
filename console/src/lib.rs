//! The `codeco` command as a library. The binary is a thin wrapper, and the benchmarks and end-to-end tests
//! embed the command in the same way.
#![cfg_attr(test, allow(clippy::unwrap_used))]
// A `Failure` is large because it holds the full error report, but at most one is created per command.
#![allow(clippy::result_large_err)]

mod client;
mod commands;
mod completion;
mod contexts;
mod convert;
mod daemons;
mod dev;
mod device_flow;
mod failure;
mod help;
#[doc(hidden)]
pub mod hostile;
mod install;
mod jsonpath;
mod kubectl;
pub mod kubernetes;
pub mod local;
mod manual;
mod object;
mod render;
mod server;
mod session;
mod setup;
mod shell_word;
#[cfg(test)]
mod tests;
mod top;
mod yaml;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::OnceLock;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use failure::{ExitClass, Failure};
use kubectl::CommandLine;
use session::Session;

/// Place applications on many edge clusters, and explain each placement.
///
/// Exit codes: 0 success, 1 error, 2 invalid usage, 3 not found, 4 access denied, 5 hub unreachable, 6
/// invalid manifest, 7 timeout.
#[derive(Debug, Parser)]
#[command(name = "codeco", version, arg_required_else_help = true)]
struct Arguments<C: Subcommand> {
    /// Context to use instead of the current one.
    #[arg(long, global = true, env = "CODECO_CONTEXT", value_name = "NAME")]
    context: Option<String>,
    /// Ask an agent in place of the hub, such as for the figures of a private cluster.
    #[arg(long, global = true, env = "CODECO_AGENT", value_name = "CLUSTER|https://HOST:PORT")]
    agent: Option<String>,
    /// Path of the contexts file [default: ~/.config/codeco/contexts.yaml].
    #[arg(long, global = true, env = "CODECO_CONFIG", value_name = "FILE")]
    // Not a `PathBuf`: clap rejects an empty path, but an empty variable should mean unset.
    contexts: Option<OsString>,
    #[command(subcommand)]
    command: C,
}

type Cli = Arguments<Command>;

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a complete fleet on this machine, with a hub and agents as separate processes.
    Dev(dev::DevCommand),
    /// Run a hub.
    Hub(Box<daemons::HubCommand>),
    /// Run a node agent.
    Agent(Box<daemons::AgentCommand>),
    /// Schedule pods in a Kubernetes cluster, or report what would change, alongside the existing scheduler.
    Scheduler(Box<daemons::SchedulerCommand>),
    /// Set up a Linux machine as a hub or a node, with its systemd unit.
    #[command(subcommand)]
    Setup(setup::SetupCommand),
    #[command(flatten)]
    Backup(codeco_hub::backup::BackupCommand),
    /// Install a hub or agents on a Kubernetes cluster, without Helm.
    #[command(subcommand)]
    Install(install::InstallCommand),
    /// Add a Kubernetes cluster to the fleet: create a join token and install an agent on each node.
    Join(install::JoinArgs),
    /// Remove CODECO from a Kubernetes cluster, except what holds data. Namespaces, claims, volumes, CodecoApps and the
    /// hub's state stay.
    Uninstall(install::UninstallArgs),
    /// Serve the web console: for you on this machine, or with --team for people who sign in.
    Console(Box<server::ConsoleCommand>),
    /// Show a live dashboard of clusters, actors, applications and decisions. Press `?` for the keys.
    Top(top::TopArgs),
    #[command(flatten)]
    Ask(commands::Command),
    /// Print a shell completion script.
    Completion {
        /// Shell to generate the script for.
        shell: Shell,
    },
    /// Print the kinds or names that complete a command line. The completion scripts call this.
    #[command(hide = true)]
    CompleteName {
        /// The words after `codeco`, up to the one that is being typed.
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Write the manual pages, one for each command.
    Manual {
        /// Folder for the pages, such as ~/.local/share/man/man1.
        folder: PathBuf,
    },
}

/// Leading arguments that make this executable act as `codeco` when it re-invokes itself. Empty unless
/// another binary embeds the command as its subcommand.
static PREFIX: OnceLock<Vec<OsString>> = OnceLock::new();

/// Returns the command line that runs this executable as `codeco`.
pub(crate) fn own_command() -> io::Result<Vec<OsString>> {
    let mut command = vec![std::env::current_exe()?.into_os_string()];
    command.extend(PREFIX.get().into_iter().flatten().cloned());
    Ok(command)
}

/// Entry point of the `codeco` binary. If invoked as `codeco-agent` or `codeco-hub`, as in the images, it
/// runs that program instead.
pub fn program() -> ExitCode {
    let invoked_as = std::env::args_os().next().map_or_default(PathBuf::from);
    match invoked_as.file_name().and_then(|name| name.to_str()) {
        Some("codeco-agent") if std::env::args_os().nth(1).is_some_and(|first| first == "trainer") => {
            codeco_training::trainer()
        }
        Some("codeco-agent") => {
            codeco_node_agent::program::main(codeco_node_agent::program::Trainer::Subcommand)
        }
        Some("codeco-hub") => codeco_hub::program::main(),
        _ => main_after(&[]),
    }
}

/// Runs `codeco` with the process's arguments that follow `prefix`. A binary that embeds `codeco` passes the
/// subcommand under which it does so.
pub fn main_after(prefix: &[&str]) -> ExitCode {
    let set = PREFIX.set(prefix.iter().map(OsString::from).collect());
    debug_assert!(set.is_ok(), "main_after must be called only once");
    let arguments: Vec<OsString> = std::env::args_os().skip(1 + prefix.len()).collect();
    if let Some(code) = daemons::run_helper(&arguments) {
        return code;
    }
    // The streams are not locked, because a command's threads may write to them too.
    let (mut stdin, mut stdout, mut stderr) = (io::stdin(), io::stdout(), io::stderr());
    let is_terminal = stdout.is_terminal();
    let paint = is_terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let session = Session {
        contexts: contexts::default_path(),
        context: None,
        agent: None,
        gateway: None,
        stdin: &mut stdin,
        stdout: &mut stdout,
        stderr: &mut stderr,
        paint,
        is_terminal,
    };
    let arguments = std::iter::once(OsString::from(invoked_name())).chain(arguments);
    ExitCode::from(run(arguments, session).code())
}

/// Returns the command name to show in the help.
fn invoked_name() -> &'static str {
    let path = std::env::args_os().next().map(PathBuf::from);
    // kubectl runs an executable of this name for `kubectl codeco`.
    let is_plugin = path.is_some_and(|path| path.file_stem().is_some_and(|name| name == "kubectl-codeco"));
    if is_plugin { "kubectl codeco" } else { "codeco" }
}

/// Tries the frequent commands first. Help and errors always come from the parser of all.
fn parse(arguments: Vec<OsString>) -> Result<Cli, clap::Error> {
    use codeco_fabric::process::parse_arguments;
    match parse_arguments::<Arguments<commands::Frequent>>(arguments.clone()) {
        Ok(Arguments { context, agent, contexts, command }) => {
            Ok(Cli { context, agent, contexts, command: Command::Ask(command.into()) })
        }
        Err(_) => parse_arguments(arguments),
    }
}

/// Parses `arguments`, runs the command and prints any error.
fn run(arguments: impl IntoIterator<Item = OsString>, mut session: Session<'_>) -> ExitClass {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let cli = match parse(arguments.clone()) {
        Ok(cli) => cli,
        Err(error) => match recover(error, &arguments, &mut session) {
            Ok(cli) => cli,
            Err(class) => return class,
        },
    };
    session.context = cli.context.filter(|name| !name.is_empty());
    if let Some(path) = cli.contexts.filter(|path| !path.is_empty()) {
        session.contexts = path.into();
    }
    let agent = cli.agent.filter(|text| !text.is_empty());
    let result = agent.as_deref().map(str::parse).transpose().and_then(|agent| {
        session.agent = agent;
        dispatch(cli.command, &mut session)
    });
    result.map_or_else(|failure| report(&failure, &mut session), |()| ExitClass::Done)
}

fn report(failure: &Failure, session: &mut Session<'_>) -> ExitClass {
    if !failure.class.is_silent() {
        // If standard error is closed too, only the exit code reports the failure.
        let _ = session.stderr.write_all(failure.to_text().as_bytes());
    }
    failure.class
}

/// Handles a command line that the parser has refused: it may be one of kubectl, or ask for help. Otherwise prints the
/// error, and returns the exit code.
fn recover(
    mut error: clap::Error,
    arguments: &[OsString],
    session: &mut Session<'_>,
) -> Result<Cli, ExitClass> {
    let Some((program, rest)) = arguments.split_first() else {
        return Err(print_clap_error(&error, session));
    };
    let mut line = CommandLine::new(rest.iter().map(|argument| argument.to_string_lossy().into_owned()));
    let is_help =
        matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand);
    if is_help && line.words().iter().all(|word| word == "help") {
        let help = help::overview(&Cli::command().bin_name(program.to_string_lossy()));
        let (stream, class): (&mut dyn io::Write, _) = if error.use_stderr() {
            (session.stderr, ExitClass::Usage)
        } else {
            (session.stdout, ExitClass::Done)
        };
        let _ = stream.write_all(help.as_bytes());
        return Err(class);
    }
    if let Some(rewritten) = line.rewrite() {
        match parse(
            std::iter::once(program.clone()).chain(rewritten.into_iter().map(OsString::from)).collect(),
        ) {
            Ok(cli) => return Ok(cli),
            Err(next) => error = next,
        }
    }
    Err(match line.refusal().filter(|_| error.use_stderr()) {
        Some(failure) => report(&failure, session),
        None => print_clap_error(&error, session),
    })
}

fn dispatch(command: Command, session: &mut Session<'_>) -> Result<(), Failure> {
    match command {
        Command::Dev(command) => command.run(session),
        Command::Hub(command) => command.run(session),
        Command::Agent(command) => command.run(session),
        Command::Scheduler(command) => command.run(session),
        Command::Setup(command) => command.run(session),
        Command::Backup(command) => daemons::back_up_or_restore(&command, session),
        Command::Install(command) => command.run(session),
        Command::Join(command) => command.run(session),
        Command::Uninstall(command) => command.run(session),
        Command::Console(command) => command.run(session),
        Command::Top(command) => command.run(session),
        Command::Ask(command) => command.run(session),
        Command::Completion { shell } => {
            Ok(session.stdout.write_all(completion::script(shell, Cli::command()).as_bytes())?)
        }
        Command::CompleteName { words } => completion::complete_name(&words, session),
        Command::Manual { folder } => manual::write_pages(Cli::command(), &folder),
    }
}

/// Prints a clap error. Help and version output count as success; anything else is a usage error.
fn print_clap_error(error: &clap::Error, session: &mut Session<'_>) -> ExitClass {
    let text = if session.paint { error.render().ansi().to_string() } else { error.render().to_string() };
    if error.use_stderr() {
        let _ = session.stderr.write_all(text.as_bytes());
        return ExitClass::Usage;
    }
    let _ = session.stdout.write_all(text.as_bytes());
    ExitClass::Done
}
