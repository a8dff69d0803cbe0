//! The troubles that need an operator, grouped by their cause, each with the next step.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::feed::{AppHealth, Attention, AttentionCause, ClusterHealth};
use codeco_protocol::api::{NodeStatus, Problem, StatusReason};
use codeco_protocol::units::WallTime;

use super::advice::advise;
use super::reading::Scene;
use super::states::{AppState, ClusterState, ClusterTrouble, NodeState, Tense};
use super::table::{Row, State};
use super::wording::{hub_name, node_trouble};

/// Maximum number of subjects that one entry names.
const SUBJECTS_MAX: usize = 8;
/// Maximum number of problems of one reason that have an entry of their own. The others share one.
const SINGLE_MAX: usize = 5;

/// The words of an entry.
struct Words {
    message: String,
    next: String,
    command: Option<String>,
}

impl Words {
    fn new(message: String, next: &str, command: String) -> Self {
        Self { message, next: next.to_owned(), command: Some(command) }
    }
}

fn entry<S: State>(
    cause: AttentionCause,
    rows: &[&Row<'_, S>],
    since: fn(&S) -> Option<WallTime>,
    words: Words,
) -> Attention {
    Attention {
        cause,
        reason: None,
        message: words.message,
        // An unknown time sorts first: it may be the earliest.
        since: rows.iter().map(|row| since(row.state)).min().flatten(),
        count: u32::try_from(rows.len()).unwrap_or(u32::MAX),
        subjects: rows.iter().take(SUBJECTS_MAX).map(|row| S::subject(row.key)).collect(),
        next: words.next,
        command: words.command,
    }
}

/// Returns the problems of a scene, the most urgent first.
pub(super) fn attention(scene: &Scene<'_>) -> Vec<Attention> {
    // An unreachable hub or site comes first, because it qualifies all that follows.
    let mut all = Vec::from_iter(silent_hubs(scene));
    all.extend(silent_clusters(scene));
    all.extend(unknown_clusters(scene));
    all.extend(apps(scene));
    all.extend(leaderless_clusters(scene));
    all.extend(braked_clusters(scene));
    all.extend(nodes(scene));
    all
}

fn in_tense(mut problem: Problem, tense: Tense) -> Problem {
    // The evidence changes without a record.
    if tense == Tense::Past {
        problem.detail = None;
    }
    problem
}

/// Returns the problems of an application with their next steps.
pub(super) fn problems_of(row: &Row<'_, AppState>, tense: Tense) -> Vec<Problem> {
    row.state.advised_problems(row.key, None).into_iter().map(|problem| in_tense(problem, tense)).collect()
}

/// Returns the released cause that covers a reason, or `None` if the entry of a hub or a cluster stands for it.
fn cause_of(reason: StatusReason) -> Option<AttentionCause> {
    use StatusReason as R;
    Some(match reason {
        R::RolloutStopped => AttentionCause::RolloutStopped,
        R::JobFailed => AttentionCause::RunFailed,
        R::RolledBack => AttentionCause::RolledBack,
        R::WaitingForData => AttentionCause::AppsAwaitData,
        R::ScalingImpaired => AttentionCause::ScalingImpaired,
        R::ServiceUnreachable | R::PortNotOpened => AttentionCause::ServicesUnreachable,
        R::ServiceNameTaken
        | R::SourceUnavailable
        | R::InsufficientCapacity
        | R::LinkFull
        | R::NodeCordoned
        | R::NoMatchingNode
        | R::Unschedulable
        | R::DrainBlocked
        | R::ReplacementBlocked => AttentionCause::AppsWaiting,
        _ if reason.health() == Some(AppHealth::Unknown) => return None,
        _ => AttentionCause::AppsShort,
    })
}

/// Returns the entries for the problems of applications, by reason.
fn apps(scene: &Scene<'_>) -> Vec<Attention> {
    let mut by_reason: BTreeMap<StatusReason, Vec<(&Row<'_, AppState>, &Problem)>> = BTreeMap::new();
    for row in &scene.apps {
        for problem in row.state.problems.iter() {
            by_reason.entry(problem.reason).or_default().push((row, problem));
        }
    }
    let groups = by_reason.values().flat_map(|all| {
        let (single, others) = all.split_at(all.len().min(SINGLE_MAX));
        single.chunks(1).chain([others])
    });
    groups.filter_map(|group| app_entry(group, scene.tense)).collect()
}

fn app_entry(group: &[(&Row<'_, AppState>, &Problem)], tense: Tense) -> Option<Attention> {
    let (first, problem) = group.first()?;
    let problem = in_tense(advise(problem, first.key, first.state, None), tense);
    let mut rows: Vec<_> = group.iter().map(|(row, _)| *row).collect();
    rows.dedup_by_key(|row| row.key);
    let message = match rows.len() {
        1 => problem.to_string(),
        count => format!("{count} more apps have the problem {}; for example, {problem}", problem.reason),
    };
    let words = Words { message, next: problem.next.unwrap_or_default(), command: problem.command };
    Some(Attention {
        reason: Some(problem.reason),
        // An unknown time sorts first: it may be the earliest.
        since: group.iter().map(|(_, problem)| problem.since).min().flatten(),
        ..entry(cause_of(problem.reason)?, &rows, |_| None, words)
    })
}

/// Returns the entry for the clusters that `is_concerned`. `one` and `many` continue their name or number.
fn cluster_entry(
    scene: &Scene<'_>,
    cause: AttentionCause,
    is_concerned: fn(&ClusterState) -> bool,
    [one, many]: [&str; 2],
    next: &str,
) -> Option<Attention> {
    let rows: Vec<_> = scene.clusters.iter().filter(|row| is_concerned(row.state)).collect();
    let name = rows.first()?.key;
    let message = if rows.len() == 1 {
        format!("cluster {name} {one}")
    } else {
        format!("{} clusters {many}", rows.len())
    };
    let words = Words::new(message, next, format!("codeco describe cluster/{name}"));
    Some(entry(cause, &rows, |state| state.since, words))
}

fn silent_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "check the site's power and network; a site that has only lost its uplink keeps running, and one that \
                is gone for good is removed with `codeco cluster forget`";
    let is_silent = |state: &ClusterState| state.health == ClusterHealth::Silent;
    cluster_entry(
        scene,
        AttentionCause::ClustersSilent,
        is_silent,
        ["is unreachable", "are unreachable"],
        next,
    )
}

/// Returns the entry for the clusters that an agent has asked in vain.
fn unknown_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "try it directly with `codeco status --agent CLUSTER`, or check its power and network; a site that has only lost its \
                uplink keeps running";
    let is_unknown = |state: &ClusterState| state.health == ClusterHealth::Unknown;
    let words = ["is unreachable from here", "are unreachable from here"];
    cluster_entry(scene, AttentionCause::ClustersSilent, is_unknown, words, next)
}

fn leaderless_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "start the cluster's nodes that are down, or restore the network to them; a leader is then elected \
                within seconds. If they are gone for good, let a remaining node lead alone with `codeco electorate replace \
                CLUSTER --with NODE`";
    let has_no_lead = |state: &ClusterState| state.trouble == Some(ClusterTrouble::NoLead);
    let words = ["has no reachable leader", "have no reachable leader"];
    cluster_entry(scene, AttentionCause::NoLead, has_no_lead, words, next)
}

fn braked_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "bring the missing nodes back; if they are switched off or gone, `codeco brake release` lets their replicas move";
    let is_braked = |state: &ClusterState| state.trouble == Some(ClusterTrouble::Braked);
    let words = [
        "has paused failover, because most of its nodes are unreachable",
        "have paused failover, because most of their nodes are unreachable",
    ];
    cluster_entry(scene, AttentionCause::Braked, is_braked, words, next)
}

/// Returns the entries for nodes. Those of a cluster that is not heard add nothing to its own.
fn nodes(scene: &Scene<'_>) -> Vec<Attention> {
    let is_heard =
        |state: &ClusterState| matches!(state.health, ClusterHealth::Well | ClusterHealth::Degraded);
    let heard: BTreeSet<_> =
        scene.clusters.iter().filter(|row| is_heard(row.state)).map(|row| row.key).collect();
    let group =
        |cause, is_concerned: fn(&NodeState) -> bool, one: fn(&NodeState, Tense) -> String, many, next| {
            let rows: Vec<_> = scene
                .nodes
                .iter()
                .filter(|row| is_concerned(row.state) && heard.contains(&row.key.cluster))
                .collect();
            let first = rows.first()?;
            let name = format!("{}/{}", first.key.cluster, first.key.name);
            let message = match rows.len() {
                1 => format!("node {name} {}", one(first.state, scene.tense)),
                count => format!("{count} nodes {many}"),
            };
            let words = Words::new(message, next, format!("codeco describe node/{name}"));
            let entry = entry(cause, &rows, |state| state.since, words);
            // A node's time is that of its status, which says nothing about its certificate.
            Some(Attention {
                since: entry.since.filter(|_| cause != AttentionCause::CertificatesExpiring),
                ..entry
            })
        };
    let down = group(
        AttentionCause::NodesDown,
        |state| state.status == NodeStatus::Unknown,
        node_trouble,
        "are unreachable",
        "check the machine, its network and its agent; if it is gone for good, remove it with `codeco node forget`",
    );
    let not_ready = group(
        AttentionCause::NodesNotReady,
        |state| !state.is_starting && !matches!(state.status, NodeStatus::Ready | NodeStatus::Unknown),
        node_trouble,
        "are not ready",
        "start any nodes of its cluster that are down; otherwise read this node's conditions, and run `codeco doctor`",
    );
    let expiring = group(
        AttentionCause::CertificatesExpiring,
        |state| state.is_certificate_due,
        |_, _| "has a certificate that ends within four hours".to_owned(),
        "have certificates that end within four hours",
        "a node renews its certificate at a hub or at its leader: `codeco doctor` says why it cannot",
    );
    let impaired = group(
        AttentionCause::NodesNotReady,
        |state| state.status == NodeStatus::Ready && state.condition.is_some(),
        |state, _| format!("runs with a problem: {}", state.condition.as_deref().unwrap_or_default()),
        "run with a problem, such as a full disk or a wrong clock",
        "read the node's conditions, which name the remedy",
    );
    let impaired = impaired.map(|entry| Attention { since: None, ..entry });
    [down, not_ready, impaired, expiring].into_iter().flatten().collect()
}

fn silent_hubs(scene: &Scene<'_>) -> Option<Attention> {
    let rows: Vec<_> = scene.hubs.iter().filter(|row| !row.state.is_heard).collect();
    let name = rows.first()?.key;
    let message = if rows.len() == 1 {
        format!("{} is unreachable", hub_name(name))
    } else {
        format!("{} hubs are unreachable", rows.len())
    };
    let next = "start the hub again, or check the network to it; meanwhile replicas keep running and fail over \
                within their clusters, but apps that were applied through the hub cannot be changed";
    let words = Words { message, next: next.to_owned(), command: None };
    Some(entry(AttentionCause::HubSilent, &rows, |state| Some(state.since), words))
}
