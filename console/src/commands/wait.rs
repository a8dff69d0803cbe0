//! `codeco wait`: waits for a condition of applications or replicas, like `kubectl wait`.

use clap::Args;
use codeco_protocol::api::{AppHealth, AppView, ConditionStatus, JobKind, ReplicaView};
use codeco_protocol::ids::ServiceName;
use codeco_protocol::services::{OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE};

use super::replica::ReplicaArg;
use super::waiting::{State, Waiter, readiness};
use super::{AppArg, NamespaceArg};
use crate::client::Client;
use crate::failure::Failure;
use crate::object::{self, Kind};
use crate::render::numbers::seconds_or_zero;
use crate::session::Session;

/// Arguments of `wait`.
#[derive(Debug, Args)]
pub(crate) struct WaitForArgs {
    /// Applications or replicas: app/NAME or replica/APP/SERVICE-INDEX.
    #[arg(num_args = 1.., required = true, value_name = "KIND/NAME")]
    object: Vec<String>,
    /// State to wait for: delete, or condition=NAME with Ready, Available, Healthy, Complete, Failed, or a condition that
    /// `codeco describe` lists.
    #[arg(long = "for", value_parser = parse_goal, value_name = "STATE")]
    goal: Goal,
    /// Maximum time to wait, such as 90s or 10m. With 0, it checks once.
    #[arg(long, value_parser = seconds_or_zero, default_value = "30s", value_name = "TIME")]
    timeout: u64,
    #[command(flatten)]
    namespace: NamespaceArg,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Goal {
    Deleted,
    /// Every replica is up to date and ready.
    Ready,
    /// Also, every job without a schedule has succeeded.
    Complete,
    /// Every replica has a ready copy, of any version.
    Available,
    Healthy,
    Failed,
    Condition(String, ConditionStatus),
}

fn parse_goal(text: &str) -> Result<Goal, String> {
    let lower = text.to_ascii_lowercase();
    let (name, status) = match lower.split('=').collect::<Vec<_>>()[..] {
        ["delete"] => return Ok(Goal::Deleted),
        ["condition", name] | ["condition", name, "true"] => (name, ConditionStatus::True),
        ["condition", name, "false"] => (name, ConditionStatus::False),
        ["condition", name, "unknown"] => (name, ConditionStatus::Unknown),
        _ => return Err("expected delete or condition=NAME, such as condition=Ready".to_owned()),
    };
    Ok(match (name, status) {
        ("ready", ConditionStatus::True) => Goal::Ready,
        ("available", ConditionStatus::True) => Goal::Available,
        ("failed", ConditionStatus::True) => Goal::Failed,
        ("complete", ConditionStatus::True) => Goal::Complete,
        ("healthy", ConditionStatus::True) => Goal::Healthy,
        _ => Goal::Condition(name.to_owned(), status),
    })
}

fn is_listed_only_if_false(condition: &str) -> bool {
    [OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE].iter().any(|it| it.eq_ignore_ascii_case(condition))
}

impl Goal {
    fn state_of(&self, app: &AppView, replicas: &[ReplicaView]) -> State {
        match self {
            Self::Ready | Self::Available if app.failed_job().is_some() => {
                State::Stuck("has a failed job".to_owned())
            }
            Self::Ready => readiness(app, replicas, app.generation, &[]),
            Self::Available => match app.ready_of_wanted() {
                (ready, wanted) if ready >= wanted && app.observed_generation > 0 => State::Done,
                _ => Self::Ready.state_of(app, replicas),
            },
            Self::Failed if app.health == Some(AppHealth::Failed) => State::Done,
            Self::Complete if app.services.iter().all(|service| service.job.is_none()) => State::Stuck(
                "has no job, so it never completes; a job needs restartPolicy Never or OnFailure".to_owned(),
            ),
            Self::Complete => readiness(app, replicas, app.generation, &[JobKind::Once]),
            Self::Healthy if app.health == Some(AppHealth::Well) => State::Done,
            Self::Healthy | Self::Failed | Self::Deleted => State::Pending(format!("is {}", app.status())),
            Self::Condition(name, status) => {
                match app.conditions.iter().find(|it| it.kind.eq_ignore_ascii_case(name)) {
                    Some(found) if found.status == *status => State::Done,
                    Some(found) => State::Pending(format!("has {}={:?}", found.kind, found.status)),
                    None if *status == ConditionStatus::True && is_listed_only_if_false(name) => State::Done,
                    None => {
                        let present: Vec<_> = app.conditions.iter().map(|it| it.kind.as_str()).collect();
                        State::Pending(format!("has no condition {name}, only {}", present.join(", ")))
                    }
                }
            }
        }
    }
}

fn state_of_replica(service: &ServiceName, index: u32, replicas: &[ReplicaView]) -> State {
    let copies = || replicas.iter().filter(|row| row.service == *service && row.index == index);
    if copies().any(|row| row.ready) {
        return State::Done;
    }
    let state =
        copies().next().map_or_else(|| format!("{service}-{index} does not exist"), ReplicaView::clause);
    State::Pending(format!("is not ready: {state}"))
}

impl WaitForArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let waiter = Waiter::for_seconds(&client, self.timeout);
        let objects: Vec<Vec<String>> = match &self.object[..] {
            [kind, names @ ..] if !kind.contains('/') && !names.is_empty() => {
                names.iter().map(|name| vec![kind.clone(), name.clone()]).collect()
            }
            words => words.iter().map(|word| vec![word.clone()]).collect(),
        };
        objects.into_iter().try_for_each(|words| self.wait_for(words, &client, &waiter, session))
    }

    fn wait_for(
        &self,
        words: Vec<String>,
        client: &Client,
        waiter: &Waiter<'_>,
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        let kind = object::parse(&words).ok().and_then(|(kind, name)| name.map(|_| kind));
        if kind == Some(Kind::Node) {
            return Err(Failure::usage("only applications and replicas can be awaited")
                .next("follow nodes with `codeco get nodes --watch`"));
        }
        if kind == Some(Kind::Replica) {
            if self.goal != Goal::Ready {
                return Err(Failure::usage("a replica can only be awaited with --for=condition=Ready")
                    .next("wait for its application: `codeco wait app/NAME`"));
            }
            let (namespace, app, service, index) =
                ReplicaArg::new(words, self.namespace.clone()).find(client)?;
            waiter.poll_until(session, &namespace, &app, |_, replicas| {
                state_of_replica(&service, index, replicas)
            })?;
            return Ok(writeln!(session.stdout, "replica/{app}/{service}-{index} condition met")?);
        }
        let (namespace, name) = AppArg { object: words, namespace: self.namespace.clone() }.names()?;
        waiter.poll_until(session, &namespace, &name, |app, replicas| match app {
            Some(app) => self.goal.state_of(app, replicas),
            None if self.goal == Goal::Deleted => State::Done,
            None => State::Stuck("does not exist".to_owned()),
        })?;
        Ok(writeln!(session.stdout, "app/{name} condition met")?)
    }
}
