//! An agent's report on its own cluster, for an agent of another that answers in place of a hub.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bincode::{Decode, Encode};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectError, InspectRequest, SharedState};
use codeco_membership::{Liveness, View};
use codeco_protocol::api::SourceStatus;
use codeco_protocol::api::{ClusterView, NodeView};
use codeco_protocol::compat::sentences::tracking_failure;
use codeco_protocol::gossip::ReplicaFact;
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::wire::{self, WireMessage};
use codeco_protocol::workload::NextCopy;
use serde::{Deserialize, Serialize};

use super::copies::source_names;
use super::node_views::{cluster_views, node_view};
use super::source_states::SourceStates;
use crate::acm::access::api_address;
use crate::acm::passing::ask_along;

/// Size at which a page ends.
const PAGE_BYTES: usize = 384 << 10;
/// Maximum number of pages of one cluster.
const PAGES_MAX: usize = 64;
/// Allowance for the size of one copy in a page.
const COPY_BYTES: usize = 512;
/// Maximum number of peers, and of names of clusters, that an agent tells of.
const NEIGHBOURS_MAX: usize = 256;

/// A connected member of another cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) cluster: ClusterName,
    pub(super) id: MemberId,
    pub(super) is_lead: bool,
}

/// The other clusters as one agent knows them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Neighbourhood {
    pub(super) peers: Vec<Peer>,
    /// The clusters that it has heard of, connected or not.
    pub(super) names: BTreeSet<ClusterName>,
}

/// A node of the reporting agent's cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SiteNode {
    pub(super) view: NodeView,
    pub(super) api: Option<SocketAddr>,
    /// The homes whose applications it holds: itself, or those for which it keeps backups.
    pub(super) homes: BTreeSet<MemberId>,
    /// Set if the node cannot track the state of its copies: the reason.
    pub(super) tracking_failure: Option<String>,
    /// The sources of the copies that have any, by the name of the replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sources: BTreeMap<String, Vec<String>>,
    /// The state of each of those sources. Agents of 0.3.0 report none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) source_states: BTreeMap<String, SourceStatus>,
    /// The new copies that start beside old ones, by the name of the replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) next_copies: BTreeMap<String, NextCopy>,
    /// These travel in [`SitePage::copies`].
    #[serde(skip)]
    pub(super) copies: Vec<ReplicaFact>,
}

/// A cluster as one of its agents knows it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SiteReport {
    /// Only on the first page.
    pub(super) cluster: Option<ClusterView>,
    /// In the order of their ids.
    pub(super) nodes: Vec<SiteNode>,
    pub(super) neighbourhood: Neighbourhood,
    has_more: bool,
}

/// The answer to [`InspectRequest::Site`].
#[derive(Debug, Encode, Decode)]
struct SitePage {
    /// A [`SiteReport`] as JSON, which can gain fields.
    report: Vec<u8>,
    /// The copies of each node of the report.
    copies: Vec<Vec<ReplicaFact>>,
}

impl WireMessage for SitePage {
    const KIND: u16 = 87;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

impl Neighbourhood {
    pub(super) fn of(shared_state: &SharedState) -> Self {
        let mut found = Self {
            peers: Vec::new(),
            names: shared_state.hinted_clusters(NEIGHBOURS_MAX).into_iter().collect(),
        };
        shared_state.with_views(|views| {
            for view in views.iter() {
                let id = view.identity.id;
                let Some(cluster) = view.identity.cluster() else { continue };
                if Some(cluster) == shared_state.own.cluster() {
                    continue;
                }
                if found.names.len() < NEIGHBOURS_MAX {
                    found.names.insert(cluster.clone());
                }
                let is_heard = matches!(shared_state.liveness(id), Some(Liveness::Alive | Liveness::Suspect));
                if is_heard && shared_state.link(id).is_some() && found.peers.len() < NEIGHBOURS_MAX {
                    found.peers.push(Peer {
                        cluster: cluster.clone(),
                        id,
                        is_lead: view.cluster().is_some(),
                    });
                }
            }
        });
        found
    }
}

/// Returns the page of this agent's report that begins after the node `after`, encoded.
pub(in crate::acm) fn site_page(
    shared_state: &SharedState,
    after: Option<MemberId>,
) -> Result<Vec<u8>, String> {
    let cluster = shared_state.own.cluster().ok_or("a hub belongs to no cluster")?;
    let now = boot_now();
    let own_view = shared_state.own_view(now);
    let site_node = |view: &View| {
        Some(SiteNode {
            view: node_view(shared_state, view, now)?,
            api: api_address(view),
            homes: view.apps().map(|app| app.epoch.owner).collect(),
            tracking_failure: view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?)),
            next_copies: view
                .replicas()
                .filter_map(|fact| Some((fact.replica.to_string(), view.next_copy(&fact.replica)?)))
                .collect(),
            sources: view
                .replicas()
                .map(|fact| (fact.replica.to_string(), source_names(view, &fact.replica)))
                .filter(|(_, names)| !names.is_empty())
                .collect(),
            source_states: BTreeMap::new(),
            copies: view.replicas().cloned().collect(),
        })
    };
    let mut nodes: Vec<SiteNode> = shared_state.with_views(|views| {
        let members = views.iter().chain([&own_view]).filter(|view| view.identity.cluster() == Some(cluster));
        members.filter(|view| Some(view.identity.id) > after).filter_map(site_node).collect()
    });
    nodes.sort_by_key(|node| node.view.id);
    if nodes.iter().any(|node| !node.sources.is_empty()) {
        let states = SourceStates::read(shared_state);
        for node in &mut nodes {
            node.source_states = states.of_all(cluster, node.sources.values().flatten());
        }
    }
    let summary = after.is_none().then(|| {
        let node_views: Vec<NodeView> = nodes.iter().map(|node| node.view.clone()).collect();
        cluster_views(shared_state, &node_views, now).into_iter().find(|row| row.name == *cluster)
    });
    let mut report = SiteReport {
        cluster: summary.flatten(),
        nodes: Vec::new(),
        neighbourhood: Neighbourhood::of(shared_state),
        has_more: false,
    };
    let mut copies = Vec::new();
    let mut size = 0;
    for mut node in nodes {
        size += serde_json::to_vec(&node).map_err(|error| error.to_string())?.len()
            + COPY_BYTES * node.copies.len();
        if size > PAGE_BYTES && !report.nodes.is_empty() {
            report.has_more = true;
            break;
        }
        copies.push(std::mem::take(&mut node.copies));
        report.nodes.push(node);
    }
    let report = serde_json::to_vec(&report).map_err(|error| error.to_string())?;
    wire::encode(&SitePage { report, copies }).map_err(|error| error.to_string())
}

/// Takes the measurements out of an encoded page, for a member outside a private cluster.
pub(in crate::acm) fn reduce_site_page(encoded: &[u8]) -> Result<Vec<u8>, String> {
    let page: SitePage = wire::decode(encoded).map_err(|error| error.to_string())?;
    let mut report: SiteReport = serde_json::from_slice(&page.report).map_err(|error| error.to_string())?;
    report.cluster.iter_mut().for_each(|cluster| cluster.energy = None);
    report.nodes.iter_mut().for_each(|node| crate::mdm::hide_measurements(&mut node.view.facts));
    let report = serde_json::to_vec(&report).map_err(|error| error.to_string())?;
    wire::encode(&SitePage { report, ..page }).map_err(|error| error.to_string())
}

async fn ask_page(
    shared_state: &SharedState,
    route: &[MemberId],
    after: Option<MemberId>,
) -> Result<SiteReport, InspectError> {
    let unreadable = |why: String| InspectError::Refused(format!("its answer cannot be read ({why})"));
    let answer = ask_along(shared_state, route, InspectRequest::Site(after)).await?;
    let page: SitePage = wire::decode(&answer).map_err(|error| unreadable(error.to_string()))?;
    let mut report: SiteReport =
        serde_json::from_slice(&page.report).map_err(|error| unreadable(error.to_string()))?;
    for (node, copies) in report.nodes.iter_mut().zip(page.copies) {
        node.copies = copies;
    }
    report.neighbourhood.peers.truncate(NEIGHBOURS_MAX);
    report.neighbourhood.names = report.neighbourhood.names.into_iter().take(NEIGHBOURS_MAX).collect();
    Ok(report)
}

/// Asks a connected agent for its neighbourhood alone, by way of a page that begins after all nodes.
pub(super) async fn ask_neighbourhood(
    shared_state: &SharedState,
    agent: MemberId,
) -> Result<Neighbourhood, InspectError> {
    Ok(ask_page(shared_state, &[agent], Some(MemberId(u128::MAX))).await?.neighbourhood)
}

/// Asks the agent at the end of `route` for its whole report. It is believed only about `cluster`.
pub(super) async fn ask_site(
    shared_state: &SharedState,
    cluster: &ClusterName,
    route: &[MemberId],
) -> Result<SiteReport, InspectError> {
    let mut report = ask_page(shared_state, route, None).await?;
    for _ in 1..PAGES_MAX {
        if !report.has_more {
            report.nodes.retain(|node| node.view.cluster == *cluster);
            report.cluster = report.cluster.filter(|row| row.name == *cluster);
            return Ok(report);
        }
        let page = ask_page(shared_state, route, report.nodes.last().map(|node| node.view.id)).await?;
        report.nodes.extend(page.nodes);
        report.has_more = page.has_more;
    }
    Err(InspectError::Refused("its report is too long".to_owned()))
}
