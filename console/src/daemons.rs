//! The daemons (`codeco hub`, `agent` and `scheduler`) and the agent's helper programs: the guard, the shim
//! (which starts a workload so that it dies with its parent) and `give` (which changes a folder's owner).

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Args;
use codeco_fabric::process::{DaemonOptions, run_daemon};
use codeco_hub::backup::BackupCommand;
use codeco_hub::process::HubOptions;
use codeco_node_agent::agent::{AgentOptions, Helpers, STATE_DEFAULT};
use codeco_node_agent::guard::{self, GuardOptions};
use codeco_node_agent::scheduler::{self, SCHEDULER_NAMES, SchedulerOptions};
use codeco_protocol::api::{ErrorCode, ShadowReport, codes};
use codeco_protocol::authority::Authority;

use crate::failure::{ExitClass, Failure};
use crate::render;
use crate::session::Session;

/// Options of `codeco hub`.
#[derive(Debug, Args)]
pub(crate) struct HubCommand {
    #[command(flatten)]
    options: HubOptions,
    #[command(flatten)]
    daemon: DaemonOptions,
}

/// Options of `codeco agent`.
#[derive(Debug, Args)]
pub(crate) struct AgentCommand {
    #[command(flatten)]
    options: AgentOptions,
    /// Stop this node's replicas, each with its grace period, and then its agent, and exit. The replicas start again
    /// with the agent. The unit codeco-work does this at a shutdown.
    #[arg(long, conflicts_with = "print_config")]
    stop_work: bool,
    #[command(flatten)]
    daemon: DaemonOptions,
}

/// Options of `codeco scheduler`.
#[derive(Debug, Args)]
pub(crate) struct SchedulerCommand {
    /// Path of the cluster's kubeconfig file, or in-cluster to use the pod's own credentials.
    #[arg(long, env = "KUBECONFIG", default_value = "in-cluster", value_name = "FILE")]
    kubeconfig: String,
    /// Permitted actions: observe (only report the placements it would make), place (bind pods that request
    /// this scheduler) or move (also preempt pods in favour of more important ones).
    #[arg(long, env = "CODECO_AUTHORITY", default_value_t)]
    authority: Authority,
    /// Schedule the pods whose `schedulerName` is this name.
    #[arg(long = "scheduler-name", value_name = "NAME", default_values = SCHEDULER_NAMES)]
    names: Vec<String>,
    #[command(flatten)]
    daemon: DaemonOptions,
}

/// Builds a general failure. `next` is the suggested next step.
fn failed(code: ErrorCode, message: String, next: &'static str) -> Failure {
    Failure::new(ExitClass::Error, code, message).next(next)
}

impl HubCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let hint = "correct the option named and start again; `codeco hub --help` lists them";
        // `layered` merges the flags, the environment and the configuration file.
        let layered =
            self.options.layered().map_err(|e| failed(codes::INVALID_CONFIG, e.to_string(), hint))?;
        let config = layered.resolve().map_err(|e| failed(codes::INVALID_CONFIG, e.to_string(), hint))?;
        if self.options.print_config {
            return print_config(&layered, session);
        }
        if self.options.print_access || self.options.print_authority {
            use codeco_hub::process::{read_access, read_authority};
            let text = if self.options.print_access { read_access(&config) } else { read_authority(&config) };
            let text = text.map_err(|e| failed(codes::HUB_FAILED, e.to_string(), "start the hub first"))?;
            return Ok(writeln!(session.stdout, "{text}")?);
        }
        run_daemon(&self.daemon.or(layered.log.as_deref(), layered.log_format), |stop| async move {
            codeco_hub::process::run(config, stop).await.map_err(|e| e.to_string())
        })
        .map_err(|e| failed(codes::HUB_FAILED, e, "nothing runs; correct the cause and start the hub again"))
    }
}

pub(crate) fn back_up_or_restore(command: &BackupCommand, session: &mut Session<'_>) -> Result<(), Failure> {
    let done = command
        .run()
        .map_err(|error| Failure::new(ExitClass::Error, codes::BACKUP_FAILED, error.to_string()))?;
    Ok(writeln!(session.stderr, "{done}")?)
}

impl AgentCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.stop_work {
            return self.stop_work(session);
        }
        let hint = "correct the option named and start again; `codeco agent --help` lists them";
        let layered =
            self.options.layered().map_err(|e| failed(codes::INVALID_CONFIG, e.to_string(), hint))?;
        let config = layered.resolve().map_err(|e| failed(codes::INVALID_CONFIG, e.to_string(), hint))?;
        if self.options.print_config {
            return print_config(&layered, session);
        }
        let helpers =
            helpers().map_err(|e| failed(codes::AGENT_FAILED, e, "start codeco by its full path"))?;
        run_daemon(&self.daemon.or(layered.log.as_deref(), layered.log_format), |stop| async move {
            codeco_node_agent::agent::run(config, helpers, stop).await.map_err(|e| e.to_string())
        })
        .map_err(|e| {
            failed(
                codes::AGENT_FAILED,
                e,
                "no new replica was started; correct the cause and start the agent again",
            )
        })
    }

    fn stop_work(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        // A mistake in the file, made since the agent's start, must not cost the replicas their grace periods.
        let state = match self.options.layered() {
            Ok(layered) => layered.state,
            Err(error) => {
                session.warn(&[format!("the file is ignored: {error}")])?;
                self.options.state.clone()
            }
        };
        let state = state.unwrap_or_else(|| STATE_DEFAULT.into());
        let stopped = run_daemon(&self.daemon, |stop| async move {
            tokio::select! {
                stopped = codeco_node_agent::agent::stop_work(&state) => stopped.map_err(|e| e.to_string()),
                () = stop => Err("interrupted".to_owned()),
            }
        });
        stopped.map_err(|e| failed(codes::AGENT_FAILED, e, "some replicas may still run; repeat the command"))
    }
}

impl SchedulerCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self { kubeconfig, authority, names, daemon } = self;
        // The report compares this scheduler's choices with the cluster's. The latest one is printed at exit.
        let (report, latest_report) = tokio::sync::watch::channel(ShadowReport::default());
        run_daemon(&daemon, |stop| async move {
            let client = codeco_fabric::kubernetes::client(&kubeconfig).await;
            let client = client.map_err(|error| format!("kubeconfig {kubeconfig}: {error}"))?;
            let options = SchedulerOptions { names, authority };
            // `holds` would carry capacity that an agent has reserved. No agent runs here, so it stays empty.
            let (_, mut holds) = tokio::sync::mpsc::channel(1);
            scheduler::run(client, options, report, &mut holds, stop).await;
            Ok(())
        })
        .map_err(|e| failed(codes::AGENT_FAILED, e, "name a cluster with --kubeconfig FILE"))?;
        let text = render::shadow(&latest_report.borrow());
        Ok(session.stdout.write_all(text.as_bytes())?)
    }
}

fn print_config<T: serde::Serialize>(options: &T, session: &mut Session<'_>) -> Result<(), Failure> {
    let text = toml::to_string_pretty(options)
        .map_err(|e| failed(codes::INVALID_CONFIG, e.to_string(), "this is a bug; please report it"))?;
    Ok(session.stdout.write_all(text.as_bytes())?)
}

/// Builds the command lines that run this executable as guard, as shim and as trainer.
fn helpers() -> Result<Helpers, String> {
    let mut base_command =
        crate::own_command().map_err(|e| format!("cannot find the path of this program: {e}"))?;
    let subcommand = |name: &str| {
        let mut command = base_command.clone();
        command.push(name.into());
        command
    };
    let (guard, shim) = (subcommand("guard"), subcommand("shim"));
    let trainer = subcommand("trainer");
    base_command.clear();
    Ok(Helpers { guard, shim, trainer })
}

/// Runs one of the agent's helper programs: `codeco guard`, `shim`, `give`, `once` or `trainer`. They take raw arguments
/// and must start before any thread does. Returns `None` for any other command.
pub(crate) fn run_helper(arguments: &[OsString]) -> Option<ExitCode> {
    let (name, rest) = arguments.split_first()?;
    match name.to_str()? {
        "shim" => Some(guard::shim(rest.to_vec())),
        "trainer" => Some(codeco_training::trainer()),
        "give" => Some(codeco_node_agent::give::run(rest)),
        "once" => Some(codeco_node_agent::once::run(rest)),
        "guard" => Some(match GuardOptions::parse(rest.to_vec()) {
            Ok(options) => guard::run(options),
            Err(error) => {
                eprintln!("codeco guard: {error}");
                ExitCode::from(2)
            }
        }),
        _ => None,
    }
}
