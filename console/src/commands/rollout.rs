//! `codeco rollout`: the waves of an application's change, and those of an upgrade of the agents.

mod agents;

use clap::{Args, Subcommand};
use codeco_protocol::api::{AppView, CodecoApp, List, Placement, Rollout, rfc3339};

use super::{AppArg, now};
use crate::failure::Failure;
use crate::object::Kind;
use crate::render::rollout::status;
use crate::session::{Output, Session};

/// Subcommands of `rollout`.
#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Show the wave of each service, and the clusters that have failed, wait for a window or are off.
    Status(StatusArgs),
    /// List the clusters whose agents are to be upgraded next. It upgrades nothing.
    Agents(agents::AgentsArgs),
}

impl RolloutCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Status(args) => args.run(session),
            Self::Agents(args) => args.run(session),
        }
    }
}

/// Arguments of `rollout status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    app: AppArg,
    /// Output format. wide, json and yaml list every cluster that is not up to date.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl StatusArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (_, name) = self.app.names()?;
        let filter = self.app.namespace.filter(Some(name.as_str()))?;
        let apps = session.client()?.list::<AppView>("apps", &filter)?;
        session.warn(&apps.warnings)?;
        let app = super::exactly_one(apps.items, Kind::App, name.as_str())?;
        if let Some(home) = &app.home {
            return Err(Failure::usage(format!("only the home of app/{name} knows its rollout"))
                .next(format!("use a context for {home}")));
        }
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&List::new("Rollout", app.rollouts), as_yaml);
        }
        Ok(write!(session.stdout, "{}", status(&app, self.output == Output::Wide))?)
    }
}

/// The `--emergency` option.
#[derive(Debug, Args)]
pub(crate) struct EmergencyArg {
    /// Ignore the clusters' maintenance windows for this change, and for no later one. Waves still apply.
    #[arg(long, value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    emergency: Option<String>,
}

impl EmergencyArg {
    /// Writes the emergency into a manifest. Only a new text counts, so the time is added.
    pub(super) fn declare_in(&self, app: &mut CodecoApp) {
        if let Some(reason) = &self.emergency {
            let rollout = section(app).get_or_insert_with(Rollout::default);
            rollout.emergency = Some(format!("{reason} ({})", rfc3339(now())));
        }
    }
}

fn section(app: &mut CodecoApp) -> &mut Option<Rollout> {
    &mut app.spec.placement.get_or_insert_with(Placement::default).rollout
}
