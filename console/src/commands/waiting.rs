//! Waits until applications are ready or deleted.

use std::cell::Cell;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_hub::fleet::{Applied, Filter};
use codeco_protocol::api::{
    AppPhase, AppView, JobKind, Readiness, ReplicaView, RolledBack, ServiceView, StatusReason, codes,
};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::render::clean;
use crate::render::numbers::seconds;
use crate::session::Session;

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The `--wait` and `--timeout` options.
#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    /// Wait until all replicas are up to date and ready, and jobs have ended, or, when deleting, until the application is gone.
    #[arg(long)]
    pub(super) wait: bool,
    /// Maximum time to wait, such as 90s or 10m. The operation continues after a timeout.
    #[arg(long, value_parser = seconds, default_value = "5m", value_name = "TIME")]
    timeout: u64,
}

/// Polls the API. All waits of a command share one deadline.
pub(super) struct Waiter<'a> {
    client: &'a Client,
    began: Instant,
    timeout: Duration,
}

/// The result of one poll. Each text follows the application's name in a message, as in
/// `app/web was deleted meanwhile`.
pub(super) enum State {
    Done,
    Pending(String),
    /// Waiting longer cannot help.
    Stuck(String),
}

impl<'a> Waiter<'a> {
    pub(super) fn new(client: &'a Client, args: &WaitArgs) -> Self {
        Self::for_seconds(client, args.timeout)
    }

    pub(super) fn for_seconds(client: &'a Client, timeout: u64) -> Self {
        Self { client, began: Instant::now(), timeout: Duration::from_secs(timeout) }
    }

    /// Waits until the present change of `app` has completed, or has failed in a way that waiting cannot fix.
    pub(super) fn wait_for_rollout(&self, session: &mut Session<'_>, app: &AppView) -> Result<(), Failure> {
        self.poll_until(session, &app.namespace, &app.name, |present, replicas| match present {
            None => State::Stuck("was deleted meanwhile".to_owned()),
            // A slow copy may still become ready, and the rollout then goes on.
            Some(present)
                if present.stopped_rollout().is_some_and(|it| it.cause != Some(StatusReason::NotReady)) =>
            {
                State::Done
            }
            Some(present) => readiness(present, replicas, app.generation, &[]),
        })
    }

    /// Waits until no application of this name is being deleted.
    pub(super) fn wait_deleted(
        &self,
        session: &mut Session<'_>,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<(), Failure> {
        self.poll_until(session, namespace, name, |app, replicas| match app {
            Some(app) if app.phase == AppPhase::Deleting => {
                State::Pending(format!("is being deleted; replicas left: {}", replicas_left(replicas)))
            }
            _ => State::Done,
        })
    }

    /// Waits until every replica serves under the applied specification or a later one. A job must have finished,
    /// unless it has a schedule.
    pub(super) fn wait_ready(&self, session: &mut Session<'_>, applied: &Applied) -> Result<(), Failure> {
        self.wait_for(session, applied, &[JobKind::Once], None)
    }

    /// Like [`Self::wait_ready`], but also waits for the run that a restart gives a scheduled job. If only one
    /// service was restarted, other jobs do not count.
    pub(super) fn wait_restarted(
        &self,
        session: &mut Session<'_>,
        applied: &Applied,
        only: Option<&ServiceName>,
    ) -> Result<(), Failure> {
        self.wait_for(session, applied, &[JobKind::Once, JobKind::Scheduled], only)
    }

    fn wait_for(
        &self,
        session: &mut Session<'_>,
        applied: &Applied,
        awaited: &[JobKind],
        only: Option<&ServiceName>,
    ) -> Result<(), Failure> {
        let outcome = Cell::new("ready");
        let next_run = Cell::new(None);
        self.poll_until(session, &applied.namespace, &applied.name, |app, replicas| {
            let Some(app) = app.filter(|app| app.phase != AppPhase::Deleting) else {
                return State::Stuck("was deleted meanwhile".to_owned());
            };
            outcome.set(outcome_of(app, awaited, only));
            next_run.set(replicas.iter().filter_map(|replica| replica.next_run_at).min());
            match rollback_of(applied, app) {
                Some(rollback) => State::Stuck(format!("has failed, and {rollback}")),
                None => readiness(app, &without_other_jobs(app, replicas, only), applied.generation, awaited),
            }
        })?;
        if let Some(time) = next_run.get().filter(|_| !awaited.contains(&JobKind::Scheduled)) {
            let time = codeco_protocol::api::rfc3339(time);
            writeln!(
                session.stderr,
                "app/{} has a scheduled job, whose next run is at {time}",
                applied.name
            )?;
        }
        Ok(writeln!(session.stdout, "app/{} {}", applied.name, outcome.get())?)
    }

    /// Polls the application and its replicas until `evaluate` returns `Done` or `Stuck`, or the deadline
    /// passes.
    pub(super) fn poll_until(
        &self,
        session: &mut Session<'_>,
        namespace: &Namespace,
        name: &AppName,
        evaluate: impl Fn(Option<&AppView>, &[ReplicaView]) -> State,
    ) -> Result<(), Failure> {
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        let poll = || {
            let apps = self.client.list::<AppView>("apps", &filter)?;
            let replicas = self.client.list::<ReplicaView>("replicas", &filter)?.items;
            let state = match (apps.items.first(), apps.warnings.first()) {
                // The application is missing from an incomplete list, so it may still exist.
                (None, Some(warning)) => State::Pending(format!("is not known: {warning}")),
                (app, _) => evaluate(app, &replicas),
            };
            let progress =
                apps.items.first().and_then(AppView::progressing).map(|condition| condition.message.clone());
            Ok::<_, Failure>((state, progress))
        };
        let hint = format!("`codeco describe app/{name} -n {namespace}` shows its replicas and events");
        let fail = |class, code, message: String| {
            let failure = Failure::new(class, code, message).next(&hint);
            match self.client.list::<AppView>("apps", &filter).ok().and_then(|mut list| list.items.pop()) {
                Some(app) => super::problems::with_worst_problem(self.client, &app, failure),
                None => failure,
            }
        };
        let mut last_reported = String::new();
        loop {
            let (why, progress) = match poll() {
                Ok((State::Done, _)) => return Ok(()),
                Ok((State::Stuck(why), _)) => {
                    return Err(fail(ExitClass::Error, codes::APP_NOT_READY, format!("app/{name} {why}")));
                }
                Ok((State::Pending(why), progress)) => (why, progress),
                Err(failure) if matches!(failure.class, ExitClass::Unreachable | ExitClass::Timeout) => {
                    (format!("is not known: {}", failure.body.message), None)
                }
                Err(failure) => return Err(failure),
            };
            if self.began.elapsed() >= self.timeout {
                let why = with_progress(&why, progress.as_deref());
                let message = format!("after {} s app/{name} {why}", self.timeout.as_secs());
                return Err(fail(ExitClass::Timeout, codes::TIMEOUT, message));
            }
            if without_ages(&why) != without_ages(&last_reported) {
                writeln!(session.stderr, "app/{name} {}", clean(&why))?;
                last_reported = why;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Counts the replicas that a deletion waits for, and names the first one whose place is unreachable.
fn replicas_left(replicas: &[ReplicaView]) -> String {
    let count = replicas.len();
    let unreachable = replicas.iter().find_map(|replica| {
        let cluster = replica.cluster.as_ref()?;
        let (place, remedy) = match (replica.reason?, &replica.node) {
            (StatusReason::NodeUnreachable, Some(node)) => (
                format!("node {cluster}/{node} and its cluster are"),
                format!(
                    "If only the node is gone for good, run `codeco node forget {cluster}/{node}`; if the whole \
                     cluster is, run `codeco cluster forget {cluster}`"
                ),
            ),
            (StatusReason::ClusterUnreachable, _) => (
                format!("cluster {cluster} is"),
                "If the cluster is gone for good, run `codeco cluster forget`".to_owned(),
            ),
            _ => return None,
        };
        Some(format!(
            "{count}; {}-{} stops once {place} reachable again. {remedy}",
            replica.service, replica.index
        ))
    });
    unreachable.unwrap_or_else(|| count.to_string())
}

/// Adds the parts of the rollout's progress that `why` lacks. They name what each replica waits for.
fn with_progress(why: &str, progress: Option<&str>) -> String {
    let parts = progress.into_iter().flat_map(|text| text.split("; ")).filter(|part| !why.contains(part));
    std::iter::once(why).chain(parts).collect::<Vec<_>>().join("; ")
}

/// Returns the words of a message without its numbers of seconds, which grow while nothing happens.
fn without_ages(message: &str) -> Vec<&str> {
    let words: Vec<&str> = message.split([' ', ';', ':', ',']).collect();
    let is_age = |index: usize| words[index].parse::<u64>().is_ok() && words.get(index + 1) == Some(&"s");
    (0..words.len()).filter(|index| !is_age(*index)).map(|index| words[index]).collect()
}

/// Returns the last word of a wait: that of `codeco run` if it was for nothing but jobs.
fn outcome_of(app: &AppView, awaited: &[JobKind], only: Option<&ServiceName>) -> &'static str {
    let counts = |it: &&ServiceView| it.replicas_wanted > 0 && only.is_none_or(|name| *name == it.name);
    let mut services = app.services.iter().filter(counts).peekable();
    let are_jobs =
        services.peek().is_some() && services.all(|it| it.job.is_some_and(|kind| awaited.contains(&kind)));
    if are_jobs { "succeeded" } else { "ready" }
}

/// Leaves out the replicas of all jobs but `only`, if that is given.
fn without_other_jobs(
    app: &AppView,
    replicas: &[ReplicaView],
    only: Option<&ServiceName>,
) -> Vec<ReplicaView> {
    let counts = |it: &&ReplicaView| {
        only.is_none_or(|name| *name == it.service) || app.job_kind(&it.service).is_none()
    };
    replicas.iter().filter(counts).cloned().collect()
}

/// Returns the automatic rollback that has taken back what was applied, if one has.
fn rollback_of<'a>(applied: &'a Applied, app: &'a AppView) -> Option<&'a RolledBack> {
    let has_undone_it = |rollback: &&RolledBack| {
        rollback.restored_generation < applied.generation && applied.generation <= rollback.failed_generation
    };
    applied.rolled_back.as_ref().or(app.rolled_back.as_ref().filter(has_undone_it))
}

/// Puts the readiness of an application in `generation` into words.
pub(super) fn readiness(
    app: &AppView,
    replicas: &[ReplicaView],
    generation: u64,
    awaited: &[JobKind],
) -> State {
    match app.readiness(replicas, generation, awaited) {
        Readiness::Done => State::Done,
        Readiness::Changing(why) => {
            // Such a wait may last for hours, and no replica that is not ready tells of it.
            let awaited_source = app.progressing().filter(|it| it.reason == "AwaitsSource");
            let why = awaited_source.map_or(why, |it| it.message.clone());
            let (ready, wanted) = app.ready_of_wanted();
            if ready >= wanted.max(1) && app.observed_generation > 0 && app.observed_generation < generation {
                return State::Pending(format!("is still serving, but its update has not finished; {why}"));
            }
            State::Pending(format!("has {ready} of {wanted} replicas ready; {why}"))
        }
        Readiness::JobRuns(job) => State::Pending(format!("waits for the end of {job}")),
        Readiness::Stopped(why) => State::Stuck(why),
        Readiness::CopyFailed(why) => State::Stuck(format!("does not get ready: {why}")),
        Readiness::JobFailed(why) => State::Stuck(format!("has failed: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::ReplicaPhase;

    use super::*;
    use crate::tests::fleet;

    /// Returns the state of an application whose only replica is a job of `kind` in `phase`.
    fn state_of_job(kind: JobKind, phase: ReplicaPhase) -> State {
        let mut app = fleet::app();
        app.services[0].job = Some(kind);
        let ready = phase == ReplicaPhase::Running;
        let replica = ReplicaView { phase, ready, mandate: Some(1), ..fleet::replicas().remove(0) };
        readiness(&app, &[replica], app.generation, &[JobKind::Once])
    }

    #[test]
    fn wait_for_a_job_without_a_schedule_ends_with_its_result() {
        assert!(matches!(state_of_job(JobKind::Once, ReplicaPhase::Running), State::Pending(_)));
        assert!(matches!(state_of_job(JobKind::Once, ReplicaPhase::Finished), State::Done));
        assert!(matches!(state_of_job(JobKind::Once, ReplicaPhase::Failed), State::Stuck(_)));
        assert!(matches!(state_of_job(JobKind::Scheduled, ReplicaPhase::Running), State::Done));
        assert!(matches!(state_of_job(JobKind::Scheduled, ReplicaPhase::Failed), State::Done));
    }

    #[test]
    fn deletion_names_the_unreachable_place_that_it_waits_for() {
        let running = fleet::replicas().remove(0);
        let cluster = running.cluster.clone().unwrap();
        let cut_off = ReplicaView { reason: Some(StatusReason::ClusterUnreachable), ..running.clone() };
        assert_eq!(replicas_left(std::slice::from_ref(&running)), "1");
        let left = replicas_left(&[running, cut_off]);
        assert!(
            left.starts_with("2; ") && left.contains(&format!("cluster {cluster} is reachable")),
            "{left}"
        );
    }

    #[test]
    fn wait_for_nothing_but_jobs_ends_with_succeeded() {
        let mut app = fleet::app();
        for (job, expected) in
            [(None, "ready"), (Some(JobKind::Scheduled), "ready"), (Some(JobKind::Once), "succeeded")]
        {
            app.services[0].job = job;
            assert_eq!(outcome_of(&app, &[JobKind::Once], None), expected);
        }
    }

    #[test]
    fn blocked_move_does_not_hold_up_a_change_that_is_done() {
        let state = |reason: &str| {
            let mut app = fleet::app();
            app.conditions[0].kind = "Progressing".to_owned();
            app.conditions[0].reason = reason.to_owned();
            readiness(&app, &[], app.generation, &[])
        };
        assert!(matches!(state("MoveBlocked"), State::Done));
        assert!(matches!(state("Replacing"), State::Pending(_)));
    }

    #[test]
    fn wait_for_a_source_names_it() {
        let mut app = fleet::app();
        app.conditions[0].kind = "Progressing".to_owned();
        app.conditions[0].reason = "AwaitsSource".to_owned();
        app.conditions[0].message = "web-1 uses press/2".to_owned();
        let state = readiness(&app, &[], app.generation, &[]);
        assert!(matches!(state, State::Pending(why) if why.ends_with("; web-1 uses press/2")));
    }

    #[test]
    fn timeout_names_what_the_rollout_waits_for() {
        let progress = "updating east; web-3 waits until its node is uncordoned";
        assert_eq!(
            with_progress("has 3 ready; updating east", Some(progress)),
            format!("has 3 ready; {progress}")
        );
    }

    #[test]
    fn growing_age_is_no_news() {
        assert_eq!(without_ages("not heard for 9 s; x"), without_ages("not heard for 10 s; x"));
        assert_ne!(without_ages("has 1 of 3 replicas ready"), without_ages("has 2 of 3 replicas ready"));
    }
}
