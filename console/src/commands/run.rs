//! `codeco run`: runs the jobs of an application once more.

use std::collections::BTreeSet;

use clap::Args;
use codeco_hub::api::RunRequest;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppPhase, AppView, List, RunResult, RunView};
use codeco_protocol::ids::ServiceName;

use super::AppArg;
use super::apply::print;
use super::waiting::{State, WaitArgs, Waiter};
use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render::Row as _;
use crate::render::runs::result_of;
use crate::session::Session;

/// Arguments of `run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    app: AppArg,
    /// Run only this job.
    #[arg(long)]
    service: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl RunArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let request = RunRequest { service: self.service.as_deref().map(parse_arg).transpose()? };
        let client = session.client()?;
        let ordered = client.run(&namespace, &name, &request)?;
        print(session, &ordered)?;
        if !self.wait.wait {
            return Ok(());
        }
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        Waiter::new(&client, &self.wait).poll_until(session, &namespace, &name, |app, _| {
            let Some(app) = app.filter(|app| app.phase != AppPhase::Deleting) else {
                return State::Stuck("was deleted meanwhile".to_owned());
            };
            match client.list::<RunView>(RunView::PATH, &filter) {
                Ok(runs) => progress(app, &runs, request.service.as_ref(), ordered.generation),
                Err(failure) => State::Pending(format!("has no list of runs: {}", failure.body.message)),
            }
        })?;
        Ok(writeln!(session.stdout, "app/{name} succeeded")?)
    }
}

/// Decides whether every replica of the jobs has succeeded in a run for the order of `generation`, or a later one.
fn progress(app: &AppView, runs: &List<RunView>, service: Option<&ServiceName>, generation: u64) -> State {
    let jobs =
        app.services.iter().filter(|it| it.job.is_some() && service.is_none_or(|name| *name == it.name));
    let mut pending = None;
    for job in jobs {
        let is_ordered = |run: &&RunView| run.service == job.name && run.ordered_in >= Some(generation);
        let ordered = || runs.items.iter().filter(is_ordered);
        if let Some(run) = ordered().find(|run| run.result.is_failure()) {
            let result = result_of(run);
            return State::Stuck(format!(
                "has failed: run {} of {}-{}: {result}",
                run.name, job.name, run.index
            ));
        }
        let succeeded = ordered().filter(|run| run.result == RunResult::Succeeded);
        let done = succeeded.map(|run| run.index).collect::<BTreeSet<_>>().len();
        if done < job.replicas_wanted as usize {
            let state = if ordered().next().is_some() { "end" } else { "start" };
            let (name, wanted) = (&job.name, job.replicas_wanted);
            pending
                .get_or_insert(format!("waits for the {state} of {name}: {done} of {wanted} have succeeded"));
        }
    }
    let gap = runs.warnings.first().map_or_default(|warning| format!("; {warning}"));
    pending.map_or(State::Done, |why| State::Pending(why + &gap))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::JobKind;

    use super::*;
    use crate::tests::fleet;

    #[test]
    fn wait_ends_only_with_the_result_of_the_ordered_run() {
        let mut app = fleet::app();
        app.services.truncate(1);
        app.services[0].job = Some(JobKind::Scheduled);
        app.services[0].replicas_wanted = 1;
        let state = |ordered_in, result| {
            let run = RunView { service: app.services[0].name.clone(), ordered_in, result, ..fleet::run() };
            progress(&app, &List::new("Run", vec![run]), None, 5)
        };
        assert!(matches!(state(Some(5), RunResult::Succeeded), State::Done));
        assert!(matches!(state(Some(6), RunResult::DeadlineExceeded), State::Stuck(_)));
        for (ordered_in, result) in
            [(None, RunResult::Succeeded), (Some(4), RunResult::Failed), (Some(5), RunResult::Stopped)]
        {
            assert!(matches!(state(ordered_in, result), State::Pending(_)), "{ordered_in:?} {result:?}");
        }
    }
}
