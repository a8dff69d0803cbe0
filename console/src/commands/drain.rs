//! `codeco drain`, `cordon` and `uncordon`: maintenance of nodes and clusters.

use std::time::{Duration, Instant};

use clap::Args;
use codeco_hub::api::{MaintenanceMode, MaintenanceRequest};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{ClusterView, NodeView, ReplicaView, codes};
use codeco_protocol::ids::{ClusterName, NodeName};
use serde::Serialize;

use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::session::{Output, Session};

/// Interval between polls for the remaining replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The node or cluster that the command acts on.
#[derive(Debug, Clone)]
enum MaintenanceTarget {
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
    /// Seconds to wait for the drain to finish. The drain continues after a timeout.
    #[arg(long, default_value_t = 300)]
    timeout: u64,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Result of the command, for JSON and YAML output.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    object: String,
    upkeep: MaintenanceMode,
    #[serde(skip_serializing_if = "Option::is_none")]
    moved: Option<usize>,
}

impl CordonArgs {
    pub(super) fn run(self, session: &mut Session<'_>, upkeep: MaintenanceMode) -> Result<(), Failure> {
        let client = session.client()?;
        let place = find(&client, &self.place)?;
        request_maintenance(&client, &place, upkeep)?;
        let object = place.to_string();
        match self.output.yaml() {
            Some(yaml) => session.write_value(&Outcome { object, upkeep, moved: None }, yaml),
            None => Ok(writeln!(session.stdout, "{object} {}", state_label(upkeep))?),
        }
    }
}

impl DrainArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let place = find(&client, &self.place)?;
        let upkeep = MaintenanceMode::Draining;
        let table = self.output.yaml().is_none();
        let before = remaining_replicas(&client, &place)?;
        request_maintenance(&client, &place, upkeep)?;
        if table {
            writeln!(session.stdout, "{place} draining, {} replicas to move", before.len())?;
        }
        let (began, mut known) = (Instant::now(), before.len());
        loop {
            let rest = remaining_replicas(&client, &place)?;
            if table && rest.len() != known && !rest.is_empty() {
                writeln!(session.stdout, "{place} {} left: {}", rest.len(), names(&rest))?;
                session.stdout.flush()?;
            }
            known = rest.len();
            if rest.is_empty() {
                break;
            }
            if began.elapsed() > Duration::from_secs(self.timeout) {
                let message = format!(
                    "{place}: {known} of {} replicas are still there after {} s: {}",
                    before.len(),
                    self.timeout,
                    names(&rest)
                );
                return Err(Failure::new(ExitClass::Timeout, codes::TIMEOUT, message)
                    .about(place.to_string())
                    .next("the drain goes on; `codeco explain app/NAME` says what a replica waits for"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let object = place.to_string();
        match self.output.yaml() {
            Some(yaml) => session.write_value(&Outcome { object, upkeep, moved: Some(before.len()) }, yaml),
            None => Ok(writeln!(session.stdout, "{object} drained")?),
        }
    }
}

fn names(rows: &[ReplicaView]) -> String {
    let names: Vec<String> = rows.iter().map(|r| format!("{}/{}-{}", r.app, r.service, r.index)).collect();
    names.join(", ")
}

fn state_label(upkeep: MaintenanceMode) -> &'static str {
    match upkeep {
        MaintenanceMode::Open => "uncordoned",
        MaintenanceMode::Cordoned => "cordoned",
        MaintenanceMode::Draining => "draining",
    }
}

/// Returns the replicas that are still on the node or in the cluster.
fn remaining_replicas(client: &Client, place: &MaintenanceTarget) -> Result<Vec<ReplicaView>, Failure> {
    let mut rows = client.list::<ReplicaView>("replicas", &Filter::default())?.items;
    rows.retain(|row| match place {
        MaintenanceTarget::Node(cluster, node) => {
            row.cluster.as_ref() == Some(cluster) && row.node.as_ref() == Some(node)
        }
        MaintenanceTarget::Cluster(cluster) => row.cluster.as_ref() == Some(cluster),
    });
    Ok(rows)
}

fn request_maintenance(
    client: &Client,
    place: &MaintenanceTarget,
    upkeep: MaintenanceMode,
) -> Result<(), Failure> {
    let request = MaintenanceRequest { upkeep };
    match place {
        MaintenanceTarget::Node(cluster, node) => {
            client.set_maintenance(&format!("nodes/{cluster}/{node}/upkeep"), request)
        }
        MaintenanceTarget::Cluster(cluster) => {
            client.set_maintenance(&format!("clusters/{cluster}/upkeep"), request)
        }
    }
}

/// Resolves a name to exactly one node or cluster.
fn find(client: &Client, name: &str) -> Result<MaintenanceTarget, Failure> {
    if let Some(wanted) = name.strip_prefix("cluster/") {
        let clusters = client.list::<ClusterView>("clusters", &Filter::default())?.items;
        let found = clusters.into_iter().find(|cluster| cluster.name.as_str() == wanted);
        return found
            .map(|cluster| MaintenanceTarget::Cluster(cluster.name))
            .ok_or_else(|| Failure::not_found(format!("cluster/{wanted}")).next("codeco get clusters"));
    }
    let wanted = name.strip_prefix("node/").unwrap_or(name);
    let mut nodes = client.list::<NodeView>("nodes", &Filter::default())?.items;
    nodes.retain(|node| node.name.as_str() == wanted || format!("{}/{}", node.cluster, node.name) == wanted);
    match (nodes.len(), nodes.pop()) {
        (1, Some(node)) => Ok(MaintenanceTarget::Node(node.cluster, node.name)),
        (0, _) | (_, None) => Err(Failure::not_found(format!("node/{wanted}"))
            .next("`codeco get nodes` lists them; a cluster is written cluster/NAME")),
        (count, _) => Err(Failure::usage(format!("{count} clusters have a node called {wanted}"))
            .next("write CLUSTER/NODE")),
    }
}
