//! The troubles that need an operator, grouped by their cause, each with the next step.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;

use codeco_api::feed::{Attention, AttentionCause, ClusterHealth};
use codeco_placement::lead::SERVICE_NAME_TAKEN;
use codeco_protocol::api::{NAMESPACE_DEFAULT, NodeStatus};
use codeco_protocol::units::WallTime;

use super::health::LACKS_A_SOURCE;
use super::reading::Scene;
use super::states::{AppKey, AppState, AppTrouble, ClusterState, ClusterTrouble, Impaired, NodeState, Tense};
use super::table::{Row, State};
use super::wording::{app_name, failed_run, hub_name, node_trouble};

/// Maximum number of subjects that one entry names.
const SUBJECTS_MAX: usize = 8;
/// Maximum number of stopped rollouts, and of failed jobs, with an entry of their own. The others share one.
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
        message: words.message,
        // An unknown time sorts first: it may be the earliest.
        since: rows.iter().map(|row| since(row.state)).min().flatten(),
        count: u32::try_from(rows.len()).unwrap_or(u32::MAX),
        subjects: rows.iter().take(SUBJECTS_MAX).map(|row| S::subject(row.key)).collect(),
        next: words.next,
        command: words.command,
    }
}

/// Returns the troubles of a scene, the most urgent first.
pub(super) fn attention(scene: &Scene<'_>) -> Vec<Attention> {
    let apps_with =
        |trouble| -> Vec<_> { scene.apps.iter().filter(|row| row.state.trouble == Some(trouble)).collect() };
    let tense = scene.tense;
    // A silent hub comes first, because it qualifies all the others.
    let mut all = Vec::from_iter(silent_hubs(scene));
    all.extend(singly(&apps_with(AppTrouble::Stopped)).filter_map(|rows| stopped_rollouts(rows, tense)));
    all.extend(singly(&apps_with(AppTrouble::RunFailed)).filter_map(|rows| failed_runs(rows, tense)));
    all.extend(rolled_back(scene));
    let (sourceless, lacking): (Vec<_>, Vec<_>) = apps_with(AppTrouble::Lacking)
        .into_iter()
        .partition(|row| row.state.explanation.as_ref().is_some_and(|it| it.message == LACKS_A_SOURCE));
    all.extend(lacking_apps(&lacking, tense));
    all.extend(apps_without_sources(&sourceless, tense));
    let (nameless, waiting): (Vec<_>, Vec<_>) = apps_with(AppTrouble::Waiting)
        .into_iter()
        .partition(|row| why(row, tense).contains(SERVICE_NAME_TAKEN));
    all.extend(waiting_apps(&waiting, tense));
    all.extend(apps_with_taken_names(&nameless, tense));
    all.extend(apps_without_data(&apps_with(AppTrouble::AwaitsData), tense));
    all.extend(impaired_apps(scene, Impaired::Services));
    all.extend(impaired_apps(scene, Impaired::Scaling));
    all.extend(silent_clusters(scene));
    all.extend(unknown_clusters(scene));
    all.extend(leaderless_clusters(scene));
    all.extend(braked_clusters(scene));
    all.extend(nodes(scene));
    all
}

/// Returns the first rows one by one, and then all others together.
fn singly<T>(rows: &[T]) -> impl Iterator<Item = &[T]> {
    let (single, others) = rows.split_at(rows.len().min(SINGLE_MAX));
    single.chunks(1).chain([others])
}

/// Returns a command about an application or one of its replicas, with the option for its namespace.
fn command(verb: &str, object: &str, key: &AppKey) -> String {
    let is_default = key.namespace.as_str() == NAMESPACE_DEFAULT;
    let option = if is_default { String::new() } else { format!(" -n {}", key.namespace) };
    format!("codeco {verb} {object}{option}")
}

fn app_command(verb: &str, key: &AppKey) -> String {
    command(verb, &format!("app/{}", key.name), key)
}

/// Returns the command that shows the log of the replica at fault, or else the application's details.
fn look_command(row: &Row<'_, AppState>) -> String {
    match row.state.explanation.as_ref().and_then(|it| it.replica.as_ref()) {
        Some(replica) => command("logs", &format!("replica/{}/{replica}", row.key.name), row.key),
        None => app_command("describe", row.key),
    }
}

fn why(row: &Row<'_, AppState>, tense: Tense) -> String {
    row.state.explanation.as_ref().map(|it| format!(": {}", it.text(tense))).unwrap_or_default()
}

fn app_entry(cause: AttentionCause, rows: &[&Row<'_, AppState>], words: Words) -> Attention {
    entry(cause, rows, AppState::known_since, words)
}

fn stopped_rollouts(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("the rollout of app {} has stopped{}", app_name(first.key), why(first, tense)),
        count => format!("the rollouts of {count} more apps have stopped"),
    };
    // After a rollback, the last version is the one that has failed.
    let cure = if first.state.rollback.is_some() {
        format!("it is a rollback, so choose another version from `{}`", app_command("history", first.key))
    } else {
        format!("then go back to the last version with `{}`", app_command("rollback", first.key))
    };
    let next = format!("look at the logs of the new copy to see why it fails; {cure}, or apply a mended one");
    Some(app_entry(AttentionCause::RolloutStopped, rows, Words::new(message, &next, look_command(first))))
}

fn failed_runs(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => failed_run(&app_name(first.key), first.state, tense),
        count => format!("the last runs of {count} more apps have failed"),
    };
    let next = format!(
        "look at the log of the run to see why it has failed; then apply a mended version, or try again with `{}`",
        app_command("run", first.key)
    );
    Some(app_entry(AttentionCause::RunFailed, rows, Words::new(message, &next, look_command(first))))
}

fn rolled_back(scene: &Scene<'_>) -> Option<Attention> {
    let failure = |row: &Row<'_, AppState>| row.state.rollback.as_ref()?.failure.clone();
    let rows: Vec<_> =
        scene.apps.iter().filter(|row| !row.state.is_deleting && failure(row).is_some()).collect();
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("app {} has gone back to its last version: {}", app_name(first.key), failure(first)?),
        count => {
            format!("{count} apps have gone back to their last versions, because the new ones have failed")
        }
    };
    let next = "the last version runs again; compare it with the failed one, and apply a mended version";
    let words = Words::new(message, next, app_command("history", first.key));
    Some(entry(AttentionCause::RolledBack, &rows, |state| state.rollback.as_ref()?.at, words))
}

fn lacking_apps(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("app {} is short of replicas{}", app_name(first.key), why(first, tense)),
        count => format!("{count} apps are short of replicas"),
    };
    let next = "look at the replica that is not ready: its log says why it ends; one whose node is gone is \
                replaced if there is room, but with data there or `each: node` it waits until the node is back, or is \
                removed with `codeco node forget`";
    Some(app_entry(AttentionCause::AppsShort, rows, Words::new(message, next, look_command(first))))
}

fn apps_without_sources(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let detail = first.state.explanation.as_ref().and_then(|it| it.detail.as_ref());
    let message = match (rows.len(), detail.filter(|_| tense == Tense::Present)) {
        (1, Some(detail)) => format!("app {} is short of sources: {detail}", app_name(first.key)),
        (1, None) => format!("app {} is short of sources", app_name(first.key)),
        (count, _) => format!("{count} apps are short of sources"),
    };
    let next = "look at the device or the stream; `codeco get sources` shows its state, and the problems of the nodes \
                that look for it";
    let words = Words::new(message, next, app_command("explain", first.key));
    Some(app_entry(AttentionCause::AppsShort, rows, words))
}

fn waiting_apps(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("app {} waits for a place{}", app_name(first.key), why(first, tense)),
        count => format!("{count} apps have replicas that find no place"),
    };
    // The refusals of leads reach the home only as words.
    let names_a_source = |row: &&Row<'_, AppState>| {
        let why = why(row, tense);
        why.contains(" source") || why.contains(" is held by ") || why.contains(": last data ")
    };
    let next = if rows.iter().all(names_a_source) {
        "see why each place refuses the replica; `codeco get sources` shows which sources are fresh, and who uses them"
    } else {
        "see why each place refuses the replica; then lower its requests, relax its selectors, or add a node"
    };
    Some(app_entry(
        AttentionCause::AppsWaiting,
        rows,
        Words::new(message, next, app_command("explain", first.key)),
    ))
}

fn apps_with_taken_names(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("app {} waits for a place{}", app_name(first.key), why(first, tense)),
        count => format!("{count} apps need Services whose names other apps have"),
    };
    let next =
        "a namespace has one Service of each name: give this one another name, or delete the app that has it";
    let words = Words::new(message, next, app_command("describe", first.key));
    Some(app_entry(AttentionCause::AppsWaiting, rows, words))
}

fn apps_without_data(rows: &[&Row<'_, AppState>], tense: Tense) -> Option<Attention> {
    let first = rows.first()?;
    let message = match rows.len() {
        1 => format!("app {} waits for a node{}", app_name(first.key), why(first, tense)),
        count => format!("{count} apps wait for the nodes that have their data"),
    };
    let next = "the replica starts only where its data is: let that node take replicas again with `codeco uncordon`, \
                bring it back if it is down, or make room on it; if it is gone for good, `codeco node forget` lets the \
                replica start elsewhere without its data";
    let words = Words::new(message, next, app_command("describe", first.key));
    Some(app_entry(AttentionCause::AppsAwaitData, rows, words))
}

fn impaired_apps(scene: &Scene<'_>, part: Impaired) -> Option<Attention> {
    let rows: Vec<_> = scene
        .apps
        .iter()
        .filter(|row| row.state.impairment.as_ref().is_some_and(|it| it.part == part))
        .collect();
    let first = rows.first()?;
    let why = first.state.impairment.as_ref()?.explanation.text(scene.tense);
    let app = app_name(first.key);
    let message = match (part, rows.len()) {
        (Impaired::Scaling, 1) => format!("app {app} cannot follow its load: {why}"),
        (Impaired::Scaling, count) => format!("{count} apps cannot follow their load"),
        (Impaired::Services, 1) => format!("calls fail in app {app}: {why}"),
        (Impaired::Services, count) => format!("calls to Services fail in {count} apps"),
    };
    let (cause, next) = match part {
        Impaired::Scaling => (
            AttentionCause::ScalingImpaired,
            "see the problem of each scaler; then fix its signal, or make room for its replicas",
        ),
        Impaired::Services => (
            AttentionCause::ServicesUnreachable,
            "check the Service's backends and target port; `codeco get channels -o wide` lists the failed calls",
        ),
    };
    let words = Words::new(message, next, app_command("explain", first.key));
    Some(entry(cause, &rows, |state| state.impairment.as_ref()?.since, words))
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
    let next = "check the site's power and network; a site that is only cut off keeps running by itself, and one that \
                is gone for good is removed with `codeco cluster forget`";
    let is_silent = |state: &ClusterState| state.health == ClusterHealth::Silent;
    cluster_entry(scene, AttentionCause::ClustersSilent, is_silent, ["is not heard", "are not heard"], next)
}

/// Returns the entry for the clusters that an agent has asked in vain.
fn unknown_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "ask a hub or an agent of that site, and else check its power and network; a site that is only cut off \
                keeps running by itself";
    let is_unknown = |state: &ClusterState| state.health == ClusterHealth::Unknown;
    let words = ["gives no answer to this member", "give no answer to this member"];
    cluster_entry(scene, AttentionCause::ClustersSilent, is_unknown, words, next)
}

fn leaderless_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next = "an election takes seconds; if none ends, bring most of the voters back, or name a new one with \
                `codeco electorate replace`";
    let has_no_lead = |state: &ClusterState| state.trouble == Some(ClusterTrouble::NoLead);
    cluster_entry(scene, AttentionCause::NoLead, has_no_lead, ["has no lead", "have no lead"], next)
}

fn braked_clusters(scene: &Scene<'_>) -> Option<Attention> {
    let next =
        "bring the missing nodes back; if they are gone, `codeco brake release` lets their replicas move";
    let is_braked = |state: &ClusterState| state.trouble == Some(ClusterTrouble::Braked);
    let words = ["misses most of its nodes, and moves nothing", "miss most of their nodes, and move nothing"];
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
        "are not heard",
        "check the machine, its network and its agent; if it is gone for good, remove it with `codeco node forget`",
    );
    let not_ready = group(
        AttentionCause::NodesNotReady,
        |state| !state.is_starting && !matches!(state.status, NodeStatus::Ready | NodeStatus::Unknown),
        node_trouble,
        "are not ready",
        "read the node's conditions, and run `codeco doctor`, which names the cause and its cure",
    );
    let expiring = group(
        AttentionCause::CertificatesExpiring,
        |state| state.is_certificate_due,
        |_, _| "has a certificate that ends within four hours".to_owned(),
        "have certificates that end within four hours",
        "a node renews its certificate at a hub or at its lead: `codeco doctor` says why it cannot",
    );
    [down, not_ready, expiring].into_iter().flatten().collect()
}

fn silent_hubs(scene: &Scene<'_>) -> Option<Attention> {
    let rows: Vec<_> = scene.hubs.iter().filter(|row| !row.state.is_heard).collect();
    let name = rows.first()?.key;
    let message = if rows.len() == 1 {
        format!("{} is not heard", hub_name(name))
    } else {
        format!("{} hubs are not heard", rows.len())
    };
    let next = "start the hub again, or check the network to it; meanwhile the clusters keep running and deciding, but \
                its applications cannot be changed";
    let words = Words { message, next: next.to_owned(), command: None };
    Some(entry(AttentionCause::HubSilent, &rows, |state| Some(state.since), words))
}
