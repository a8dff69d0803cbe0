//! `codeco rollout`: the waves of an application's change, and those of an upgrade of the agents.

mod agents;

use clap::{Args, Subcommand};
use codeco_protocol::api::{
    AppView, CodecoApp, List, Placement, RolledBack, Rollout, RolloutView, codes, rfc3339,
};
use serde::Serialize;

use super::{AppArg, now};
use crate::failure::{ExitClass, Failure};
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
            return Err(away_from_home(&app, home, &apps.warnings));
        }
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&Status::of(app), as_yaml);
        }
        Ok(write!(session.stdout, "{}", status(&app, self.output == Output::Wide))?)
    }
}

/// The output of `rollout status` in JSON or YAML.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    #[serde(flatten)]
    rollouts: List<RolloutView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rolled_back: Option<RolledBack>,
}

impl Status {
    fn of(app: AppView) -> Self {
        Self { rollouts: List::new("Rollout", app.rollouts), rolled_back: app.rolled_back }
    }
}

/// Returns the error for an answer from another member than the home. `gaps` are the warnings of that answer, which
/// has none if the home was heard.
fn away_from_home(app: &AppView, home: &str, gaps: &[String]) -> Failure {
    let namespace = &app.namespace;
    let name = &app.name;
    let silence = if gaps.is_empty() { "" } else { ", which is not heard" };
    let message =
        format!("app {namespace}/{name} has its home at {home}{silence}; only the home knows its rollout");
    Failure::new(ExitClass::Error, codes::APP_ELSEWHERE, message).next(format!(
        "ask that member, with a context that names it: `codeco context import`; if it will not return: \
         `codeco take-over app {name} -n {namespace}`"
    ))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    #[test]
    fn status_in_json_has_the_automatic_rollback_beside_the_list() {
        let rollback = RolledBack {
            failed_generation: 2,
            restored_generation: 1,
            reason: String::new(),
            failed_manifest: String::new(),
        };
        let status = Status::of(AppView { rolled_back: Some(rollback), ..fleet::app() });
        let json = serde_json::to_value(status).unwrap();
        assert_eq!(json["kind"], "RolloutList");
        assert_eq!(json["rolledBack"]["failedGeneration"], 2);
    }

    #[test]
    fn silent_home_is_no_error_of_usage() {
        let failure = away_from_home(&fleet::app(), "hub", &["the home is unreachable".to_owned()]);
        assert_eq!(failure.class, ExitClass::Error);
        assert!(failure.to_text().contains("at hub, which is not heard"), "{failure:?}");
    }
}
