//! The sentences for changes. A change without one is recorded, but not told.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fmt::Debug;

use codeco_api::feed::{AppHealth, ClusterHealth};
use codeco_protocol::api::EventType::{self, Normal, Warning};
use codeco_protocol::api::{NAMESPACE_DEFAULT, NodeStatus, Problem, ReplicaPhase};
use codeco_protocol::ids::ClusterName;

use super::states::{
    AppKey, AppState, ClusterState, ClusterTrouble, HubState, NodeKey, NodeState, ReplicaKey, ReplicaState,
    Tense, Upkeep,
};
use super::table::{Step, Verb};

/// A change in words.
pub(in crate::acm) struct Telling {
    pub(super) kind: EventType,
    pub(super) from: Option<String>,
    pub(super) to: String,
    pub(super) message: String,
}

impl Telling {
    fn new(kind: EventType, from: Option<String>, to: &str, message: String) -> Self {
        Self { kind, from, to: to.to_owned(), message }
    }

    fn gone(from: Option<String>, message: String) -> Self {
        Self::new(Normal, from, "Gone", message)
    }
}

/// Joins the aspects of one change. The first names its states.
fn join<const N: usize>(aspects: [Option<Telling>; N]) -> Option<Telling> {
    aspects.into_iter().flatten().reduce(|first, next| Telling {
        kind: first.kind.max(next.kind),
        message: format!("{}; {}", first.message, next.message),
        ..first
    })
}

fn word(state: impl Debug) -> String {
    format!("{state:?}")
}

/// Returns a number with its noun, such as `1 node` or `2 nodes`.
pub(super) fn counted(count: u32, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns an application's name, with its namespace unless that is the default.
pub(super) fn app_name(key: &AppKey) -> String {
    if key.namespace.as_str() == NAMESPACE_DEFAULT {
        key.name.to_string()
    } else {
        format!("{}/{}", key.namespace, key.name)
    }
}

/// Returns a hub's name as the subject of a sentence. Most fleets have one, with the default name.
pub(super) fn hub_name(name: &str) -> String {
    if name == "hub" { "the hub".to_owned() } else { format!("hub {name}") }
}

/// Returns the reason why a cluster is not well, as the rest of a sentence that begins with its name.
pub(super) fn cluster_trouble(state: &ClusterState) -> Option<String> {
    Some(match (state.health, state.trouble) {
        (ClusterHealth::Well, _) => return None,
        (ClusterHealth::Silent, _) => "is unreachable".to_owned(),
        (ClusterHealth::Unknown, _) => "is unreachable from here".to_owned(),
        (_, Some(ClusterTrouble::Starting)) => "is starting".to_owned(),
        (_, Some(ClusterTrouble::NoLead)) => "has no reachable leader".to_owned(),
        (_, Some(ClusterTrouble::Braked)) => {
            "has opened its circuit breaker, because most nodes are unreachable".to_owned()
        }
        _ if state.nodes_ready < state.nodes => {
            format!("has {} of {} ready", state.nodes_ready, counted(state.nodes, "node"))
        }
        _ => "has a leader that still waits for reports of its nodes".to_owned(),
    })
}

pub(super) fn of_cluster(name: &ClusterName, step: &Step<'_, ClusterState>) -> Option<Telling> {
    let from = step.before.map(|before| word(before.health));
    let Some(after) = step.after else {
        return Some(Telling::gone(from, format!("cluster {name} is removed")));
    };
    let tell = |kind, rest: &str| {
        Telling::new(kind, from.clone(), &word(after.health), format!("cluster {name} {rest}"))
    };
    let is_starting = |state: &ClusterState| state.trouble == Some(ClusterTrouble::Starting);
    let trouble = cluster_trouble(after).filter(|_| !is_starting(after));
    let Some(before) = step.before else {
        return Some(trouble.map_or_else(|| tell(Normal, "has joined"), |rest| tell(Warning, &rest)));
    };
    let was_unheard = matches!(before.health, ClusterHealth::Silent | ClusterHealth::Unknown);
    let health = match trouble {
        _ if (before.health, before.trouble) == (after.health, after.trouble) => None,
        // A new leader counts only the nodes that have reported to it, and no later record corrects that number.
        Some(_) if after.trouble == Some(ClusterTrouble::Nodes) && before.lead != after.lead => {
            Some(tell(Warning, "has nodes that are unreachable or have yet to report"))
        }
        Some(rest) => Some(tell(Warning, &rest)),
        None if was_unheard => Some(tell(Normal, "is reachable again")),
        None if is_starting(after) => None,
        None if is_starting(before) => Some(tell(Normal, "is ready")),
        None => Some(tell(Normal, "is healthy again")),
    };
    let is_released = before.trouble == Some(ClusterTrouble::Braked)
        && matches!(after.trouble, None | Some(ClusterTrouble::Nodes))
        && matches!(after.health, ClusterHealth::Well | ClusterHealth::Degraded);
    let brake = is_released.then(|| tell(Normal, "has closed its circuit breaker"));
    let lead =
        before.lead.as_ref().zip(after.lead.as_ref()).filter(|(old, new)| old != new).map(|(old, new)| {
            let message = format!("{new} is the new leader of cluster {name}");
            Telling::new(Normal, Some(old.to_string()), new.as_str(), message)
        });
    let drain = match (before.drained_since, after.drained_since) {
        (None, Some(_)) => Some(("Open", "Draining", "is being drained")),
        (Some(_), None) => Some(("Draining", "Open", "takes replicas again")),
        _ => None,
    };
    let drain = drain.map(|(old, new, rest)| {
        Telling::new(Normal, Some(old.to_owned()), new, format!("cluster {name} {rest}"))
    });
    let versions = before.version.as_ref().zip(after.version.as_ref()).filter(|(old, new)| old != new);
    let version = versions.map(|(old, new)| {
        Telling::new(
            Normal,
            Some(old.to_string()),
            new,
            format!("the leader of cluster {name} runs version {new}"),
        )
    });
    join([health, brake, lead, drain, version])
}

/// Returns the reason why a node takes no work, as the rest of a sentence that begins with its name.
pub(super) fn node_trouble(state: &NodeState, tense: Tense) -> String {
    // The reason changes without a record.
    match (state.status, state.reason.as_ref().filter(|_| tense == Tense::Present)) {
        (NodeStatus::Unknown, _) => "is unreachable".to_owned(),
        (NodeStatus::CutOff, _) => "cannot reach any other node of its cluster".to_owned(),
        (_, Some(reason)) => format!("is not ready: {reason}"),
        (_, None) => "is not ready".to_owned(),
    }
}

pub(super) fn of_node(key: &NodeKey, step: &Step<'_, NodeState>) -> Option<Telling> {
    let sentence = |rest: &str| format!("node {}/{} {rest}", key.cluster, key.name);
    let from = step.before.map(|before| word(before.status));
    let Some(after) = step.after else { return Some(Telling::gone(from, sentence("is removed"))) };
    let tell = |kind, rest: &str| Telling::new(kind, from.clone(), &word(after.status), sentence(rest));
    let phase = |state: &NodeState| (state.status, state.is_starting);
    let status = match after.status {
        _ if after.is_starting || step.before.map(phase) == Some(phase(after)) => None,
        NodeStatus::Ready if step.before.is_none_or(|before| before.is_starting) => {
            Some(tell(Normal, "is ready"))
        }
        NodeStatus::Ready => Some(tell(Normal, "is ready again")),
        _ => Some(tell(Warning, &node_trouble(after, Tense::Present))),
    };
    let upkeep = step.before.filter(|before| before.upkeep != after.upkeep).map(|before| {
        let rest = match after.upkeep {
            Upkeep::Open => "takes replicas again",
            Upkeep::Cordoned => "is cordoned",
            Upkeep::Draining => "is being drained",
        };
        Telling::new(Normal, Some(word(before.upkeep)), &word(after.upkeep), sentence(rest))
    });
    let is_newly_due =
        after.is_certificate_due && step.before.is_some_and(|before| !before.is_certificate_due);
    let certificate = is_newly_due.then(|| tell(Warning, "has not renewed its certificate in time"));
    join([status, upkeep, certificate])
}

pub(super) fn of_hub(name: &str, step: &Step<'_, HubState>) -> Option<Telling> {
    let name = hub_name(name);
    let state = |state: &HubState| if state.is_heard { "Heard" } else { "Silent" };
    let from = step.before.map(|before| state(before).to_owned());
    let Some(after) = step.after else { return Some(Telling::gone(from, format!("{name} is removed"))) };
    let (kind, rest) = match (step.before.map(|before| before.is_heard), after.is_heard) {
        (None | Some(true), false) => (Warning, "is unreachable"),
        (Some(false), true) => (Normal, "is reachable again"),
        _ => return None,
    };
    Some(Telling::new(kind, from, state(after), format!("{name} {rest}")))
}

pub(super) fn of_app(key: &AppKey, step: &Step<'_, AppState>) -> Option<Telling> {
    let name = app_name(key);
    let from = step.before.map(|before| word(before.health));
    let Some(after) = step.after else { return Some(Telling::gone(from, format!("app {name} is deleted"))) };
    let tell = |(kind, message)| Telling::new(kind, from.clone(), &word(after.health), message);
    join([order_of(&name, step, after).map(tell), health_of(&name, step.before, after).map(tell)])
}

fn order_of(name: &str, step: &Step<'_, AppState>, after: &AppState) -> Option<(EventType, String)> {
    let generation = after.generation;
    let Some(before) = step.before else {
        let rest =
            if generation == 1 { "is created" } else { &format!("is applied as generation {generation}") };
        return Some((Normal, format!("app {name} {rest}")));
    };
    if after.is_deleting && !before.is_deleting {
        return Some((Normal, format!("app {name} is being deleted")));
    }
    if generation == before.generation {
        return None;
    }
    let rollback = after.rollback.as_ref().filter(|_| after.rollback != before.rollback);
    if let Some((rollback, failure)) = rollback.and_then(|it| Some((it, it.failure.as_ref()?))) {
        let restored = rollback.restored;
        return Some((
            Warning,
            format!("app {name} has gone back to generation {restored} by itself: {failure}"),
        ));
    }
    let rest = match (step.order.map(|order| order.verb), rollback) {
        (Some(Verb::Restart), _) => "is restarted".to_owned(),
        (Some(Verb::Run), _) => "is ordered to run its jobs".to_owned(),
        (_, Some(rollback)) => format!("returns to the version of generation {}", rollback.restored),
        _ if after.keeps_workloads && after.declared != before.declared => {
            format!("is scaled from {} to {}", before.declared, counted(after.declared, "replica"))
        }
        _ => "is applied".to_owned(),
    };
    Some((Normal, format!("app {name} {rest}, as generation {generation}")))
}

/// Returns the work of an application that is progressing.
pub(super) fn activity(state: &AppState) -> Option<String> {
    let ready = format!("{} of {} ready", state.ready, counted(state.wanted, "replica"));
    match state.health {
        AppHealth::Changing if state.is_deleting => Some("being deleted".to_owned()),
        AppHealth::Changing if state.progressing.0 => Some(format!("replacing replicas, {ready}")),
        AppHealth::Changing => Some(format!("starting, {ready}")),
        _ => None,
    }
}

fn health_of(name: &str, before: Option<&AppState>, after: &AppState) -> Option<(EventType, String)> {
    let has_same_health = before.is_some_and(|before| before.health == after.health);
    // The reason of a replica that keeps failing changes with each try, and only its first is news.
    let is_news = |problem: &&Problem| match problem.reason.health() {
        None => false,
        Some(health @ (AppHealth::Short | AppHealth::Unknown)) => health == after.health && !has_same_health,
        Some(_) => before.is_none_or(|before| before.problems.find_same(problem).is_none()),
    };
    if let Some(problem) = after.problems.iter().find(is_news) {
        let kind = if problem.reason.health() == Some(AppHealth::Unknown) { Normal } else { Warning };
        return Some((kind, problem.to_string()));
    }
    let is_awaited = |before: &AppState| {
        before.health != AppHealth::Changing || before.is_outcome_awaited || before.worst_problem().is_some()
    };
    if after.health != AppHealth::Well || has_same_health || !before.is_some_and(is_awaited) {
        return None;
    }
    let message = match after.wanted {
        0 => format!("app {name} is healthy, and has nothing to run now"),
        wanted => {
            format!("app {name} is healthy, with {} of {} ready", after.ready, counted(wanted, "replica"))
        }
    };
    Some((Normal, message))
}

pub(super) fn of_replica(key: &ReplicaKey, step: &Step<'_, ReplicaState>) -> Option<Telling> {
    use ReplicaPhase as P;
    let place = format!("{}/{}", key.cluster.as_ref()?, key.node.as_ref()?);
    let sentence = |rest: &str| {
        format!("replica {}-{} of {} {rest} {place}", key.service, key.index, app_name(&key.app))
    };
    let before = step.before.map(|before| before.phase);
    let Some(after) = step.after else {
        let has_run = !matches!(before, Some(P::Pending | P::Reserving | P::Unknown));
        return has_run.then(|| Telling::gone(before.map(word), sentence("is gone from")));
    };
    let (kind, rest) = match (before, after.phase) {
        (Some(P::Lost), P::Running) => (Normal, "is reachable again on"),
        (_, P::Running) => (Normal, "runs on"),
        (_, P::Finished) => (Normal, "has finished on"),
        (_, P::Failed) => (Warning, "has failed on"),
        (Some(_), P::Lost) => (Warning, "is no longer reachable on"),
        (Some(P::Running), P::Starting) => (Warning, "is no longer ready on"),
        _ => return None,
    };
    Some(Telling::new(kind, before.map(word), &word(after.phase), sentence(rest)))
}
