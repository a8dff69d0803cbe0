//! Entry point of the standalone node agent, for images that contain nothing else. The same binary serves as
//! the guard and as its shim, the helper that starts a container's program.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser;
use codeco_fabric::process::{DaemonOptions, parse_arguments, run_daemon};

use crate::agent::{AgentOptions, Helpers, run};
use crate::guard::{self, GuardOptions};

/// Run a CODECO node agent.
#[derive(Debug, Parser)]
#[command(name = "codeco-agent", version)]
struct Program {
    #[command(flatten)]
    options: AgentOptions,
    #[command(flatten)]
    daemon: DaemonOptions,
}

/// The place of the trainer. The standalone agent does not link it, because every agent would pay for its pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trainer {
    /// It is the program `codeco-trainer` in the same folder.
    Beside,
    /// It is a subcommand of this program.
    Subcommand,
}

/// Runs the agent with the arguments of this process.
pub fn main(trainer: Trainer) -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    // Guard and shim take raw arguments, and must start before any thread does.
    match arguments.split_first() {
        Some((subcommand, rest)) if subcommand == "shim" => return guard::shim(rest.to_vec()),
        Some((subcommand, rest)) if subcommand == "give" => return crate::give::run(rest),
        Some((subcommand, rest)) if subcommand == "once" => return crate::once::run(rest),
        Some((subcommand, rest)) if subcommand == "guard" => {
            return match GuardOptions::parse(rest.to_vec()) {
                Ok(options) => guard::run(options),
                Err(error) => fail(&error.to_string()),
            };
        }
        _ => {}
    }
    let Program { options, daemon } =
        parse_arguments(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let result = start(&options, &daemon, trainer);
    result.map_or_else(|error| fail(&error), |()| ExitCode::SUCCESS)
}

fn start(options: &AgentOptions, daemon: &DaemonOptions, trainer: Trainer) -> Result<(), String> {
    // `layered` merges the configuration file with flags and environment variables.
    let layered = options.layered().map_err(|e| e.to_string())?;
    let config = layered.resolve().map_err(|e| e.to_string())?;
    if options.print_config {
        print!("{}", toml::to_string_pretty(&layered).map_err(|e| e.to_string())?);
        return Ok(());
    }
    let executable = std::env::current_exe().map_err(|e| format!("cannot locate this executable: {e}"))?;
    let helper = |subcommand: &str| vec![executable.clone().into_os_string(), subcommand.into()];
    let trainer = match trainer {
        Trainer::Beside => vec![executable.with_file_name("codeco-trainer").into_os_string()],
        Trainer::Subcommand => helper("trainer"),
    };
    let helpers = Helpers { guard: helper("guard"), shim: helper("shim"), trainer };
    // The file's log settings apply where no flag sets them.
    run_daemon(&daemon.or(layered.log.as_deref(), layered.log_format), |stop| async move {
        run(config, helpers, stop).await.map_err(|e| e.to_string())
    })
}

fn fail(error: &str) -> ExitCode {
    eprintln!("codeco-agent: {error}");
    ExitCode::FAILURE
}
