//! The runs of jobs: their list, which each node keeps of its own, and the order for one more.

use std::collections::BTreeMap;

use codeco_api::fleet::{ApiError, Applied, Filter};
use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::peers::InspectRequest;
use codeco_placement::home::RunOrderError;
use codeco_protocol::api::{List, RunTrigger, RunView, StopCause, codes};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use super::applying::apply_error;
use super::fleet::{MemberFleet, error};
use super::naming::display_name;
use super::versions::not_found;
use super::views::AppSnapshot;

/// Maximum number of runs in one answer. The newest are kept.
const RUNS_LISTED_MAX: usize = 10_000;
/// Maximum number of members that one warning names.
const MEMBERS_NAMED_MAX: usize = 5;

fn has_job(snapshot: &AppSnapshot) -> bool {
    snapshot.app.spec.services.iter().any(|service| service.spec.is_job())
}

/// Names the restart as the cause of a stop, if its run is the replica's next. A node is not told why it stops a copy.
fn name_restarts(oldest_first: &mut [RunView]) {
    let mut next_triggers = BTreeMap::new();
    for run in oldest_first.iter_mut().rev() {
        let next =
            next_triggers.insert((run.uid, run.service.clone(), run.index), (run.trigger, run.generation));
        let is_restarted = next.is_some_and(|(trigger, generation)| {
            trigger == RunTrigger::Restart && generation > run.generation
        });
        if is_restarted && run.stop_cause == Some(StopCause::Ordered) {
            run.stop_cause = Some(StopCause::Restart);
        }
    }
}

impl MemberFleet {
    /// Collects the runs from the nodes, oldest first. It needs no home, so a site that is cut off lists its own.
    pub(super) async fn list_runs(&self, filter: &Filter) -> Result<List<RunView>, ApiError> {
        let apps = if filter.app.is_some() { self.all_apps(filter).await?.0 } else { Vec::new() };
        // `describe` and `explain` ask about every application.
        if !apps.is_empty() && !apps.iter().any(has_job) {
            return Ok(List::new("Run", Vec::new()));
        }
        let request = InspectRequest::Runs(filter.namespace.clone(), filter.app.clone());
        let (mut runs, mut warnings) = self.ask_nodes::<RunView>(filter, request.clone()).await;
        let own = &self.member.shared_state.own;
        if !own.is_hub() {
            let answer = self.inspect_node(own.id, request).await.map_err(|why| why.to_string());
            match answer.and_then(|bytes| serde_json::from_slice(&bytes).map_err(|why| why.to_string())) {
                Ok(own_runs) => runs.extend(self.local_items::<RunView>(filter, own_runs)),
                Err(why) => warnings.push(format!("node {}: {why}: not included", self.member.full_name())),
            }
        }
        // Nodes also keep the runs of a deleted application that had the same name.
        let is_superseded = |run: &RunView| {
            let mut namesakes =
                apps.iter().filter(|it| it.app.spec.context.namespace == run.namespace).peekable();
            namesakes.peek().is_some() && namesakes.all(|it| it.uid != run.uid)
        };
        runs.retain(|run| filter.includes_app(&run.namespace, &run.app) && !is_superseded(run));
        runs.sort_by_key(|run| run.started_at);
        name_restarts(&mut runs);
        runs.retain(|run| filter.since.is_none_or(|since| run.started_at.0 >= since));
        let limit = filter.limit.map_or(usize::MAX, |limit| limit as usize);
        if runs.len().min(limit) > RUNS_LISTED_MAX {
            warnings
                .push(format!("only the newest {RUNS_LISTED_MAX} runs are included: name one application"));
        }
        runs.drain(..runs.len().saturating_sub(limit.min(RUNS_LISTED_MAX)));
        Ok(List { warnings, ..List::new("Run", runs) })
    }

    /// Has one job of an application, or all its jobs, run once more.
    pub(super) async fn order_runs(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        self.ensure_owned(&namespace, &name).await?;
        let of_service = service.as_ref().map_or_default(|service| format!("service {service} of "));
        let subject = format!("{of_service}app {namespace}/{name}");
        let object = Some(format!("app/{name}"));
        let key = (namespace.clone(), name.clone());
        let answer = ask(&self.home, move |home, now, out| {
            let (uid, _) = home.find(&key.0, &key.1).ok_or(RunOrderError::Unknown)?;
            home.order_runs(now, wall_now(), uid, service.as_ref(), out)
        });
        let ordered = match answer.await {
            Ok(Ok(ordered)) => ordered,
            Ok(Err(RunOrderError::Unknown)) => return Err(not_found(&name, &subject)),
            Ok(Err(RunOrderError::Refused(why))) => return Err(apply_error(&name, &why)),
            Ok(Err(RunOrderError::NoJob)) => {
                let next = "only a service with restartPolicy OnFailure or Never is a job; restart a server with `codeco restart`";
                return Err(error(
                    409,
                    codes::NOT_A_JOB,
                    object,
                    format!("{subject} has no job to run"),
                    next,
                ));
            }
            Err(why) => {
                let message = format!("it is not known whether a run of {name} is ordered: {why}");
                let next = "`codeco get runs` shows whether it begins";
                return Err(error(503, codes::HOME_UNAVAILABLE, object, message, next));
            }
        };
        Ok(Applied {
            namespace,
            name,
            action: "run ordered".into(),
            generation: ordered.generation,
            durable_on: self.wait_for_backup(ordered.uid).await,
            rolled_back: None,
            warnings: Vec::new(),
            shared_objects: Vec::new(),
        })
    }

    /// Counts and names the nodes whose versions start with one of `releases`, if there are any.
    pub(super) fn nodes_of_releases(&self, releases: &[&str]) -> Option<String> {
        let mut names: Vec<String> = self.member.shared_state.with_views(|views| {
            let nodes = views.iter().filter(|view| !view.identity.is_hub());
            let is_earlier = |version: &str| releases.iter().any(|it| version.starts_with(it));
            nodes
                .filter(|view| view.member().is_some_and(|it| is_earlier(&it.version)))
                .map(display_name)
                .collect()
        });
        let count = names.len();
        names.sort();
        names.truncate(MEMBERS_NAMED_MAX);
        let names = names.join(", ");
        (count > 0).then(|| format!("{count}: {names}"))
    }
}
