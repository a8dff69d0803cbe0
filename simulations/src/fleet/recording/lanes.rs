//! The leads of each cluster over time, and the choice of the clusters that get a lane.

use std::collections::BTreeMap;

use serde::Serialize;

use super::incidents::Incident;
use crate::fleet::acts::seconds;
use crate::fleet::world::World;
use crate::places::Scene;

const LANES_MAX: usize = 12;

/// A cluster on the time line.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Lane {
    /// The index of the cluster.
    cluster: usize,
    name: String,
    tenures: Vec<Tenure>,
}

/// A time with the same lead, or with none. It lasts until the next begins.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tenure {
    from_s: f64,
    lead: Option<Office>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Office {
    node: String,
    term: u64,
    is_braked: bool,
}

/// Adds a tenure if the cluster's lead has changed. Returns the present lead.
pub(super) fn follow<'a>(tenures: &'a mut Vec<Tenure>, world: &World, cluster: usize) -> Option<&'a Office> {
    let lead = world.lead_of(cluster).map(|(host, lead)| Office {
        node: world.machines[host].name.clone(),
        term: lead.term().number,
        is_braked: lead.brake().is_some(),
    });
    if tenures.last().is_none_or(|last| last.lead != lead) {
        tenures.push(Tenure { from_s: seconds(world.now), lead });
    }
    tenures.last()?.lead.as_ref()
}

/// Returns at most [`LANES_MAX`] lanes, and takes all other clusters out of the `incidents`.
///
/// Clusters with the same incidents share a fate. Each fate gets a lane before any gets a second, the eventful first.
pub(super) fn choose(world: &World, tenures: Vec<Vec<Tenure>>, incidents: &mut [Incident]) -> Vec<Lane> {
    let mut fates = vec![Vec::new(); tenures.len()];
    for (number, incident) in incidents.iter().enumerate() {
        for cluster in &incident.clusters {
            fates[*cluster].push(number);
        }
    }
    let mut met = BTreeMap::<&[usize], usize>::new();
    let mut ranked = Vec::new();
    for (cluster, fate) in fates.iter().enumerate() {
        let alike = met.entry(fate.as_slice()).or_default();
        ranked.push((*alike, std::cmp::Reverse(fate.len()), cluster));
        *alike += 1;
    }
    ranked.sort_unstable();
    let chosen: Vec<usize> = ranked.into_iter().take(LANES_MAX).map(|(_, _, cluster)| cluster).collect();
    for incident in incidents {
        incident.clusters.retain(|cluster| chosen.contains(cluster));
    }
    let lanes = tenures.into_iter().enumerate().filter(|(cluster, _)| chosen.contains(cluster));
    lanes
        .map(|(cluster, tenures)| Lane { cluster, name: world.clusters[cluster].to_string(), tenures })
        .collect()
}
