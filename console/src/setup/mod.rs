//! `codeco setup`: makes this Linux machine a hub or a node, under systemd.
//!
//! Each command first makes a plan, which checks and changes nothing, and then carries it out. Progress goes to
//! standard error, and the commands for the next machine to standard output.

mod address;
mod config_file;
mod hub;
mod invite;
pub(crate) mod node;
mod registries;
mod runtime;
mod unit;

use clap::{Args, Subcommand};
use codeco_protocol::api::codes;

use crate::failure::{ExitClass, Failure};
use crate::render::numbers::seconds;
use crate::session::Session;

/// Maximum length of an answer to a question, in bytes.
const ANSWER_LEN_MAX: usize = 4_096;

/// Subcommands of `setup`.
#[derive(Debug, Subcommand)]
pub(crate) enum SetupCommand {
    /// Make this machine a hub, and with --cluster also a node. Run it as root; it can be repeated.
    ///
    /// It writes /etc/codeco/hub.toml, starts the unit codeco-hub, saves an administrator's context, and prints the
    /// command for the next machine.
    Hub(hub::HubArgs),
    /// Join this machine to a fleet, as a node. Run it as root; it can be repeated.
    ///
    /// It writes /etc/codeco/agent.toml, starts the unit codeco-agent, and waits until the node is ready. It takes the
    /// join token from the variable `CODECO_JOIN`, or else from standard input.
    Node(node::NodeArgs),
    /// Print the command with which further machines join a cluster, or found a new one.
    Invite(invite::InviteArgs),
}

/// Options that hub and node share.
#[derive(Debug, Args)]
struct MachineArgs {
    /// Address of this machine, at which the others reach it [default: for a hub, the one that its routes suggest;
    /// for a node, all that it has].
    #[arg(long, env = "CODECO_ADDRESS", value_name = "IP")]
    address: Option<std::net::IpAddr>,
    /// Name of this machine in the fleet [default: the host's name].
    #[arg(long)]
    name: Option<String>,
    /// Add a key to the configuration file, such as profile=metered. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    #[command(flatten)]
    registries: registries::RegistryArgs,
    /// Change values that the configuration file has already. A copy of the old file is kept beside it.
    #[arg(long)]
    overwrite: bool,
    /// Time to wait until the member is ready, such as 90s or 5m.
    #[arg(long, default_value = "2m", value_parser = seconds)]
    timeout: u64,
}

impl SetupCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Hub(args) => args.run(session),
            Self::Node(args) => args.run(session),
            Self::Invite(args) => args.run(session),
        }
    }
}

fn failed(message: impl Into<String>) -> Failure {
    Failure::new(ExitClass::Error, codes::SETUP_FAILED, message)
}

/// Builds the failure of a check, which comes before any change.
fn refused(message: impl Into<String>, remedy: &str) -> Failure {
    failed(message).next(format!("{remedy}; nothing was changed"))
}

/// Reads one line of standard input, and asks for it if that is a terminal.
pub(crate) fn ask(question: &str, session: &mut Session<'_>) -> Result<String, Failure> {
    if can_ask() {
        write!(session.stderr, "{question}: ")?;
        session.stderr.flush()?;
    }
    let unreadable = |error| failed(format!("cannot read standard input: {error}"));
    let mut line = Vec::new();
    let mut byte = [0];
    // A buffer would take the answer to the next question too.
    while line.len() < ANSWER_LEN_MAX
        && session.stdin.read(&mut byte).map_err(unreadable)? == 1
        && byte != *b"\n"
    {
        line.extend(byte);
    }
    Ok(String::from_utf8_lossy(&line).trim().to_owned())
}

pub(crate) fn can_ask() -> bool {
    std::io::IsTerminal::is_terminal(&std::io::stdin())
}
