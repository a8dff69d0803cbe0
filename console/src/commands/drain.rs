//! `codeco drain`, `cordon` and `uncordon`: maintenance of nodes and clusters.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_hub::api::{MaintenanceMode, MaintenanceRequest};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    AppView, ClusterView, DataPolicy, DataView, List, NodeView, ReplicaPhase, ReplicaView, ServiceView,
    StatusReason, codes,
};
use codeco_protocol::ids::{ClusterName, NodeName};
use serde::Serialize;

use super::fates::{Fate, Forecast, tally};
use super::succession::Succession;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::render::numbers::seconds_or_zero;
use crate::session::{Output, Session};

/// Interval between polls for the progress of a drain.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time without progress after which a drain names the sources that may hold it up.
const HELD_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of applications that are fetched one by one. Beyond it, the list of all is quicker.
const SINGLE_APPS_MAX: usize = 32;

/// The node or cluster that the command acts on.
#[derive(Debug, Clone)]
pub(crate) enum MaintenanceTarget {
    Node(ClusterName, NodeName),
    Cluster(ClusterName),
}

impl std::fmt::Display for MaintenanceTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node(cluster, node) => write!(f, "node/{cluster}/{node}"),
            Self::Cluster(cluster) => write!(f, "cluster/{cluster}"),
        }
    }
}

/// Arguments of `cordon` and `uncordon`.
#[derive(Debug, Args)]
pub(crate) struct CordonArgs {
    /// Node as [node/]CLUSTER/NODE. `uncordon` also accepts cluster/CLUSTER.
    #[arg(value_name = "NODE|CLUSTER")]
    place: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Arguments of `drain`.
#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// Node or cluster to drain: [node/]CLUSTER/NODE or cluster/CLUSTER.
    #[arg(value_name = "NODE|CLUSTER")]
    place: String,
    /// Maximum time to wait, such as 90s or 10m. The drain continues after a timeout.
    #[arg(long, value_parser = seconds_or_zero, default_value = "5m", value_name = "TIME")]
    timeout: u64,
    /// Return as soon as the drain has begun.
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    /// kubectl needs these to drain a node. Here they are the default.
    #[arg(long = "ignore-daemonsets", hide = true)]
    _ignore_daemonsets: bool,
    #[arg(long = "delete-emptydir-data", hide = true)]
    _delete_emptydir_data: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Result of the command, for JSON and YAML output. `upkeep` is the API's name for the maintenance mode.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    object: String,
    upkeep: MaintenanceMode,
    // Number of replicas that were there when the drain began. `None` unless the command has waited for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    moved: Option<usize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl CordonArgs {
    pub(super) fn run(self, session: &mut Session<'_>, mode: MaintenanceMode) -> Result<(), Failure> {
        let client = session.client()?;
        let target = find(&client, &self.place)?;
        let warnings = request_maintenance(&client, &target, mode)?;
        session.warn(&warnings)?;
        let object = target.to_string();
        match self.output.yaml() {
            Some(as_yaml) => {
                session.write_value(&Outcome { object, upkeep: mode, moved: None, warnings }, as_yaml)
            }
            None => Ok(writeln!(session.stdout, "{object} {}", state_label(mode))?),
        }
    }
}

impl DrainArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let target = find(&client, &self.place)?;
        let mode = MaintenanceMode::Draining;
        let prints_progress = self.output.yaml().is_none();
        let (of_predecessors, initial): (Vec<_>, Vec<_>) = replicas_in(&client, &target)?
            .items
            .into_iter()
            .partition(|row| is_of_a_predecessor(&target, row));
        let apps = apps_of(&client, &initial)?;
        let forecast = Forecast::of(&client, &initial, &apps, &target);
        let mut warnings = [data_warnings(&target, &initial, &apps), forecast.warnings].concat();
        session.warn(&warnings)?;
        let succession = match &target {
            MaintenanceTarget::Node(cluster, node) => Succession::expected(&client, cluster, node)?,
            MaintenanceTarget::Cluster(_) => None,
        };
        let unreached_homes = request_maintenance(&client, &target, mode)?;
        session.warn(&unreached_homes)?;
        warnings.extend(unreached_homes);
        if prints_progress {
            let fates: Vec<Fate> = forecast.fates.iter().map(|(fate, _)| *fate).collect();
            writeln!(session.stdout, "{target} draining, {}", tally(&fates))?;
        }
        if self.no_wait {
            let outcome = Outcome { object: target.to_string(), upkeep: mode, moved: None, warnings };
            return self.output.yaml().map_or(Ok(()), |as_yaml| session.write_value(&outcome, as_yaml));
        }
        let (began, mut last_count) = (Instant::now(), initial.len());
        let mut changed_at = Some(began);
        loop {
            let mut remaining = replicas_in(&client, &target)?.items;
            remaining.retain(|row| !of_predecessors.iter().any(|old| is_same_copy(old, row)));
            if prints_progress && remaining.len() != last_count && !remaining.is_empty() {
                writeln!(session.stdout, "{target} {} left: {}", remaining.len(), names(&remaining))?;
                session.stdout.flush()?;
            }
            if remaining.len() != last_count {
                changed_at = Some(Instant::now());
            } else if changed_at.take_if(|at| at.elapsed() > HELD_AFTER).is_some() {
                session.warn(&source_warnings(&remaining, &apps, &target))?;
            }
            last_count = remaining.len();
            if remaining.is_empty() {
                break;
            }
            if began.elapsed() > Duration::from_secs(self.timeout) {
                let message = format!(
                    "{target}: {last_count} of {} replicas are still there after {} s: {}",
                    initial.len().max(last_count),
                    self.timeout,
                    names(&remaining)
                );
                let failure =
                    Failure::new(ExitClass::Timeout, codes::TIMEOUT, message).about(target.to_string());
                return Err(with_first_blocker(&client, &remaining, failure));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        if let Some(succession) = succession {
            if prints_progress {
                writeln!(session.stdout, "{target} hands over leadership")?;
                session.stdout.flush()?;
            }
            let time_left = Duration::from_secs(self.timeout).saturating_sub(began.elapsed());
            let warning = succession.wait(&client, time_left)?;
            session.warn(warning.as_slice())?;
            warnings.extend(warning);
        }
        let object = target.to_string();
        match self.output.yaml() {
            Some(as_yaml) => session.write_value(
                &Outcome { object, upkeep: mode, moved: Some(initial.len()), warnings },
                as_yaml,
            ),
            None => Ok(writeln!(session.stdout, "{object} drained")?),
        }
    }
}

/// Returns `true` for a copy that an earlier installation of the machine has reported, and that was replaced since.
/// Only a node that answers can begin a drain, so a lost copy is not its own.
pub(crate) fn is_of_a_predecessor(target: &MaintenanceTarget, row: &ReplicaView) -> bool {
    matches!(target, MaintenanceTarget::Node(..)) && row.phase == ReplicaPhase::Lost && row.mandate.is_none()
}

fn is_same_copy(a: &ReplicaView, b: &ReplicaView) -> bool {
    (&a.namespace, &a.app, &a.service, a.index, &a.token)
        == (&b.namespace, &b.app, &b.service, b.index, &b.token)
}

/// Returns the applications of `replicas`, and perhaps others.
pub(crate) fn apps_of(client: &Client, replicas: &[ReplicaView]) -> Result<Vec<AppView>, Failure> {
    let names: BTreeSet<_> = replicas.iter().map(|row| (&row.namespace, &row.app)).collect();
    if names.len() > SINGLE_APPS_MAX {
        return Ok(client.list_in_pages("apps", &Filter::default())?.items);
    }
    let mut apps = Vec::new();
    for (namespace, app) in names {
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(app.clone()), ..Filter::default() };
        apps.extend(client.list::<AppView>("apps", &filter)?.items);
    }
    Ok(apps)
}

pub(crate) fn service_of<'a>(row: &ReplicaView, apps: &'a [AppView]) -> Option<&'a ServiceView> {
    let app = apps.iter().find(|app| (&app.namespace, &app.name) == (&row.namespace, &row.app))?;
    app.services.iter().find(|service| service.name == row.service)
}

/// Returns a warning for each of `replicas` that has data in the drained place.
pub(crate) fn data_warnings(
    target: &MaintenanceTarget,
    replicas: &[ReplicaView],
    apps: &[AppView],
) -> Vec<String> {
    let warning = |row: &ReplicaView| {
        let DataView { volumes, policy, pinned } = service_of(row, apps)?.data.as_ref()?;
        let fate = match (policy, target) {
            (_, MaintenanceTarget::Cluster(_)) if *pinned => "it stops until `codeco uncordon`",
            (DataPolicy::LeaveBehind, _) => "it starts elsewhere, and the data stays behind",
            (DataPolicy::Stay, MaintenanceTarget::Node(..)) => {
                "it stops until `codeco uncordon`, unless it leaves a checkpoint or Kubernetes can move its claims"
            }
            (DataPolicy::Stay, MaintenanceTarget::Cluster(_)) => {
                "it keeps running, and the drain does not end without `dataPolicy: leaveBehind`"
            }
        };
        Some(format!("{}/{}-{} has data in {target} ({volumes}): {fate}", row.app, row.service, row.index))
    };
    replicas.iter().filter_map(warning).collect()
}

/// Returns a warning for each of `replicas` that should move, and has sources.
fn source_warnings(replicas: &[ReplicaView], apps: &[AppView], target: &MaintenanceTarget) -> Vec<String> {
    let is_held = |row: &&ReplicaView| {
        !row.sources.is_empty()
            && row.phase == ReplicaPhase::Running
            && matches!(Fate::of(row, apps, target), Some(Fate::Moves | Fate::StopsAndMoves))
    };
    let warning = |row: &ReplicaView| {
        let name = names(std::slice::from_ref(row));
        let sources = row.sources.join(", ");
        format!(
            "{name} uses {sources}, and runs on until another place has the sources that it needs; \
             plug them in elsewhere, or scale it to 0"
        )
    };
    replicas.iter().filter(is_held).map(warning).collect()
}

/// Adds the reason why the first of the `remaining` replicas stays, and its application's worst problem.
fn with_first_blocker(client: &Client, remaining: &[ReplicaView], mut failure: Failure) -> Failure {
    let first = &remaining[..remaining.len().min(1)];
    let mut next = "`codeco status` shows what holds it up".to_owned();
    for row in first.iter().filter(|row| !row.message.is_empty()) {
        failure.body.message += &format!(". {}: {}", names(first), row.message);
    }
    let apps = apps_of(client, first).unwrap_or_default();
    if let Some(problem) = apps.iter().find_map(|app| app.problems.first()) {
        if problem.reason != StatusReason::DrainBlocked {
            failure.body.message += &format!("; {problem}");
        }
        next = problem.next.clone().unwrap_or(next);
    }
    failure.next(format!("the drain continues; {next}"))
}

fn names(rows: &[ReplicaView]) -> String {
    let name = |row: &ReplicaView| {
        let copy = if row.extra_copy { " (second copy)" } else { "" };
        format!("{}/{}-{}{copy}", row.app, row.service, row.index)
    };
    let names: Vec<String> = rows.iter().map(name).collect();
    names.join(", ")
}

fn state_label(mode: MaintenanceMode) -> &'static str {
    match mode {
        MaintenanceMode::Open => "uncordoned",
        MaintenanceMode::Cordoned => "cordoned",
        MaintenanceMode::Draining => "draining",
    }
}

/// Returns the replicas that are still on the node or in the cluster.
pub(crate) fn replicas_in(client: &Client, target: &MaintenanceTarget) -> Result<List<ReplicaView>, Failure> {
    let (MaintenanceTarget::Node(cluster, _) | MaintenanceTarget::Cluster(cluster)) = target;
    let filter = Filter { cluster: Some(cluster.clone()), ..Filter::default() };
    let mut rows = client.list::<ReplicaView>("replicas", &filter)?;
    rows.items.retain(|row| match target {
        MaintenanceTarget::Node(cluster, node) => {
            row.cluster.as_ref() == Some(cluster) && row.node.as_ref() == Some(node)
        }
        MaintenanceTarget::Cluster(cluster) => row.cluster.as_ref() == Some(cluster),
    });
    Ok(rows)
}

/// Returns a warning for each home that has not heard the order.
fn request_maintenance(
    client: &Client,
    target: &MaintenanceTarget,
    mode: MaintenanceMode,
) -> Result<Vec<String>, Failure> {
    let request = MaintenanceRequest { upkeep: mode };
    match target {
        MaintenanceTarget::Node(cluster, node) => {
            client.maintain_node(cluster, node, request).map(|()| Vec::new())
        }
        MaintenanceTarget::Cluster(cluster) => Ok(client.maintain_cluster(cluster, request)?.warnings),
    }
}

/// Resolves a name to exactly one node or cluster.
pub(crate) fn find(client: &Client, name: &str) -> Result<MaintenanceTarget, Failure> {
    if let Some(wanted) = name.strip_prefix("cluster/") {
        let clusters = client.list::<ClusterView>("clusters", &Filter::default())?.items;
        let found = clusters.into_iter().find(|cluster| cluster.name.as_str() == wanted);
        return found
            .map(|cluster| MaintenanceTarget::Cluster(cluster.name))
            .ok_or_else(|| Failure::not_found(format!("cluster/{wanted}")).next("codeco get clusters"));
    }
    let wanted = name.strip_prefix("node/").unwrap_or(name);
    let cluster = wanted.split_once('/').and_then(|(cluster, _)| cluster.parse().ok());
    let mut nodes = client.list::<NodeView>("nodes", &Filter { cluster, ..Filter::default() })?.items;
    nodes.retain(|node| node.name.as_str() == wanted || format!("{}/{}", node.cluster, node.name) == wanted);
    NodeView::drop_predecessors(&mut nodes);
    // The length is read before `pop`, so it counts all matches.
    match (nodes.len(), nodes.pop()) {
        (1, Some(node)) => Ok(MaintenanceTarget::Node(node.cluster, node.name)),
        (0, _) | (_, None) => Err(Failure::not_found(format!("node/{wanted}"))
            .next("`codeco get nodes` lists them; a cluster is written cluster/NAME")),
        (count, _) => {
            Err(Failure::usage(format!("{count} clusters have a node named {wanted}"))
                .next("write CLUSTER/NODE"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet::{app, replicas};

    #[test]
    fn replica_that_stays_for_its_source_is_named_with_it() {
        let node = MaintenanceTarget::Node("edge-1".parse().unwrap(), "a".parse().unwrap());
        let warnings = |sources: Vec<String>| {
            let row = ReplicaView { phase: ReplicaPhase::Running, sources, ..replicas().remove(0) };
            source_warnings(&[row], &[app()], &node).concat()
        };
        assert_eq!(warnings(Vec::new()), "");
        assert!(warnings(vec!["scale/S1".to_owned()]).starts_with("media/origin-0 uses scale/S1, and"));
    }

    #[test]
    fn warning_gives_the_fate_of_each_replica_with_data() {
        let cluster = MaintenanceTarget::Cluster("edge-1".parse().unwrap());
        let node = MaintenanceTarget::Node("edge-1".parse().unwrap(), "a".parse().unwrap());
        assert_eq!(data_warnings(&node, &replicas(), &[app()]), [""; 0]);
        for (target, policy, pinned, fate) in [
            (&node, DataPolicy::Stay, false, "it stops until `codeco uncordon`, unless"),
            (&node, DataPolicy::LeaveBehind, true, "it starts elsewhere"),
            (&cluster, DataPolicy::Stay, false, "it keeps running"),
            (&cluster, DataPolicy::Stay, true, "it stops until `codeco uncordon`"),
        ] {
            let mut app = app();
            app.services[0].data = Some(DataView { volumes: "claim books".into(), policy, pinned });
            let warnings = data_warnings(target, &replicas(), &[app]);
            let expected = format!("media/origin-0 has data in {target} (claim books): {fate}");
            assert!(matches!(&warnings[..], [only] if only.starts_with(&expected)), "{warnings:?}");
        }
    }
}
