//! Entry point of the standalone hub, for images that contain nothing else.

use std::process::ExitCode;

use clap::Parser;
use codeco_fabric::process::{DaemonOptions, parse_arguments, run_daemon};

use crate::backup::BackupCommand;
use crate::process::{HubOptions, read_access, read_authority, run};

/// Run a CODECO hub.
#[derive(Debug, Parser)]
#[command(name = "codeco-hub", version)]
struct Program {
    #[command(flatten)]
    options: HubOptions,
    #[command(flatten)]
    daemon: DaemonOptions,
    #[command(subcommand)]
    backup: Option<BackupCommand>,
}

/// Runs the hub with the arguments of this process.
pub fn main() -> ExitCode {
    let Program { options, daemon, backup } =
        parse_arguments(std::env::args_os()).unwrap_or_else(|error| error.exit());
    if let Some(command) = backup {
        return exit_with(command.run().map(|done| eprintln!("{done}")).map_err(|error| error.to_string()));
    }
    // `layered` holds the options merged from flags, environment and file; resolving them gives the
    // configuration.
    let loaded = options.layered().and_then(|layered| Ok((layered.resolve()?, layered)));
    let result = match loaded {
        Ok((_, layered)) if options.print_config => match toml::to_string_pretty(&layered) {
            Ok(text) => {
                print!("{text}");
                Ok(())
            }
            Err(error) => Err(error.to_string()),
        },
        Ok((config, _)) if options.print_access || options.print_authority => {
            let secret = if options.print_access { read_access(&config) } else { read_authority(&config) };
            secret.map(|text| println!("{text}")).map_err(|error| error.to_string())
        }
        Ok((config, layered)) => {
            // Logging options from flags and environment take precedence over those of the file.
            run_daemon(&daemon.or(layered.log.as_deref(), layered.log_format), |stop| async move {
                run(config, stop).await.map_err(|e| e.to_string())
            })
        }
        Err(error) => Err(error.to_string()),
    };
    exit_with(result)
}

fn exit_with(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("codeco-hub: {error}");
            ExitCode::FAILURE
        }
    }
}
