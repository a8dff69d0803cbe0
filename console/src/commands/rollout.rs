//! `codeco rollout`: the progress of an application's change, kubectl's names for other commands, and the waves of an
//! upgrade of the agents.

mod agents;

use clap::{Args, Subcommand};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    AppView, CodecoApp, List, Placement, Problem, RolledBack, Rollout, RolloutPhase, RolloutView,
    StatusReason, codes, rfc3339,
};
use serde::Serialize;

use super::history::{HistoryArgs, RollbackArgs};
use super::problems::{failure_of, section as section_of_problems};
use super::restart::RestartArgs;
use super::waiting::Waiter;
use super::{AppArg, now};
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::object::Kind;
use crate::render::numbers::seconds;
use crate::render::rollout::status;
use crate::session::{Output, Session};

/// Default time for which `rollout status` waits: the progress deadline of a Deployment.
const WAIT_SECONDS_DEFAULT: u64 = 600;

/// Subcommands of `rollout`.
#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Show the progress of a rollout. Exits with code 1 if it has failed or was rolled back automatically.
    Status(StatusArgs),
    /// List the revisions of an application, like `codeco history`.
    History(HistoryArgs),
    /// Roll an application back, like `codeco rollback`.
    Undo(RollbackArgs),
    /// Restart the replicas of an application one at a time, like `codeco restart`.
    Restart(RestartArgs),
    /// List the clusters whose agents are to be upgraded next. It upgrades nothing.
    Agents(agents::AgentsArgs),
}

impl RolloutCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Status(args) => args.run(session),
            Self::History(args) => args.run(session),
            Self::Undo(args) => args.run(session),
            Self::Restart(args) => args.run(session),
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
    /// Wait until the rollout has completed or failed.
    #[arg(short, long, visible_alias = "watch")]
    wait: bool,
    /// Maximum time to wait, such as 90s or 10m. It implies --wait [default: 10m].
    #[arg(long, value_parser = seconds, value_name = "TIME")]
    timeout: Option<u64>,
}

impl StatusArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let client = session.client()?;
        let filter = Filter { namespace: Some(namespace), app: Some(name.clone()), ..Filter::default() };
        let fetch = |session: &mut Session<'_>| {
            let apps = client.list::<AppView>("apps", &filter)?;
            session.warn(&apps.warnings)?;
            let app = super::exactly_one(apps.items, Kind::App, name.as_str())?;
            match &app.home {
                Some(home) => verdict(&client, &app).and(Err(away_from_home(&app, home, &apps.warnings))),
                None => Ok(app),
            }
        };
        let mut app = fetch(session)?;
        if self.wait || self.timeout.is_some() {
            let waiter = Waiter::for_seconds(&client, self.timeout.unwrap_or(WAIT_SECONDS_DEFAULT));
            waiter.wait_for_rollout(session, &app)?;
            app = fetch(session)?;
        }
        let verdict = verdict(&client, &app);
        let (ready, wanted) = app.ready_of_wanted();
        if verdict.is_ok() && (ready < wanted || app.progressing().is_some()) {
            writeln!(
                session.stderr,
                "note: to wait until app/{name} is ready, and fail otherwise, add --wait"
            )?;
        }
        let printed = match self.output.yaml() {
            Some(as_yaml) => session.write_value(&Status::of(app), as_yaml),
            None => {
                // A failure is printed as the error.
                let problems = if verdict.is_ok() {
                    section_of_problems(&client, &app, "rollout status")
                } else {
                    String::new()
                };
                write!(session.stdout, "{}{problems}", status(&app, self.output == Output::Wide))
                    .map_err(Failure::from)
            }
        };
        // A closed output must not hide the failure from a pipeline.
        verdict.and(printed)
    }
}

/// Fails if the application's last change has failed.
fn verdict(client: &Client, app: &AppView) -> Result<(), Failure> {
    let is_failure = |problem: &&Problem| {
        matches!(problem.reason, StatusReason::RolloutStopped | StatusReason::RolledBack)
    };
    match app.problems.iter().find(is_failure).or(app.failed_job()) {
        Some(problem) => Err(failure_of(client, app, problem)),
        // A hub of 0.3.0 reports no problems.
        None if app.rollouts.iter().any(|rollout| rollout.phase == RolloutPhase::Stopped) => {
            Err(Failure::new(
                ExitClass::Error,
                codes::APP_NOT_READY,
                format!("the rollout of app/{} has stopped", app.name),
            ))
        }
        None => Ok(()),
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
    // The name may be followed by that of the member whose backup has answered.
    let home = home.split(' ').next().unwrap_or(home);
    let state = if gaps.is_empty() { "" } else { " and is unreachable" };
    let message = format!(
        "the rollout of app {namespace}/{name} is known only to {home}, which manages the app{state}"
    );
    let next = match home.split_once('/') {
        _ if !gaps.is_empty() => format!(
            "start {home} again or restore its network; meanwhile `codeco get app/{name} -n {namespace}` shows the \
             replicas, which keep running"
        ),
        Some((cluster, _)) => format!("run the command again with `--agent {cluster}`"),
        None => "run the command again with that hub's context, and without --agent".to_owned(),
    };
    Failure::new(ExitClass::Error, codes::APP_ELSEWHERE, message).next(next)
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
        assert!(failure.to_text().contains("start hub again"), "{failure:?}");
    }
}
