//! The placement of replicas in the cluster, and its quality. A survey is a snapshot of nodes and replicas,
//! in the form that a lead reports. The partners of a replica are the replicas that it communicates with.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::ranking::score_scale::{ClusterTotals, ScoreScale};
use codeco_placement::rebalance::{Survey, SurveyChannel, SurveyNode, SurveyReplica, SurveyService};
use codeco_protocol::ids::{AppUid, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Attempt, Epoch, MandateId, Term, Token};
use codeco_protocol::units::Micros;

use super::ChurnError;
use super::days::{Event, Timeline};

/// A desired replica.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Replica {
    pub(super) app: usize,
    pub(super) service: usize,
    index: u32,
    /// The replica's node, once placed.
    pub(super) node: Option<usize>,
}

/// The cluster at one point in time.
#[derive(Debug, Clone)]
pub(super) struct State<'a> {
    pub(super) timeline: &'a Timeline,
    pub(super) replicas: Vec<Replica>,
    // Nodes that have failed.
    failed_nodes: BTreeSet<usize>,
    // Sites that are cut off.
    cut_sites: BTreeSet<usize>,
}

impl<'a> State<'a> {
    pub(super) fn new(timeline: &'a Timeline) -> Self {
        Self { timeline, replicas: Vec::new(), failed_nodes: BTreeSet::new(), cut_sites: BTreeSet::new() }
    }

    pub(super) fn apply_event(&mut self, event: Event) {
        match event {
            Event::AppCreated(app) => {
                for (service, spec) in self.timeline.apps[app].services.iter().enumerate() {
                    let new =
                        (0..).take(spec.replicas).map(|index| Replica { app, service, index, node: None });
                    self.replicas.extend(new);
                }
            }
            Event::AppDeleted(app) => self.replicas.retain(|replica| replica.app != app),
            Event::NodeFailed(node) => {
                self.failed_nodes.insert(node);
                self.replicas.iter_mut().filter(|r| r.node == Some(node)).for_each(|r| r.node = None);
            }
            Event::NodeRecovered(node) => drop(self.failed_nodes.remove(&node)),
            Event::SiteCut(site) => drop(self.cut_sites.insert(site)),
            Event::SiteHealed(site) => drop(self.cut_sites.remove(&site)),
            Event::Hour | Event::Evaluate => {}
        }
    }

    /// Returns `true` if replicas can be placed on the node or moved off it.
    pub(super) fn is_reachable(&self, node: usize) -> bool {
        !(self.failed_nodes.contains(&node) || self.cut_sites.contains(&self.timeline.machines[node].site))
    }

    pub(super) fn size(&self, replica: &Replica) -> &'a Resources {
        &self.timeline.apps[replica.app].services[replica.service].size
    }

    /// Puts a replica on the node that a placer chose.
    pub(super) fn put(&mut self, replica: usize, node: usize, placer: &str) -> Result<(), ChurnError> {
        if !self.is_reachable(node) || !self.size(&self.replicas[replica]).fits_in(&self.free()[node]) {
            return Err(format!("{placer} overfills node {node}, or cannot reach it").into());
        }
        self.replicas[replica].node = Some(node);
        Ok(())
    }

    /// Returns the free resources of each node.
    pub(super) fn free(&self) -> Vec<Resources> {
        let mut free: Vec<Resources> = self.timeline.machines.iter().map(|m| m.capacity.clone()).collect();
        for replica in &self.replicas {
            if let Some(node) = replica.node {
                free[node] = free[node].minus(self.size(replica));
            }
        }
        free
    }

    /// Returns the node of each placed partner of a replica, with the longest delay to it that users do not
    /// notice.
    pub(super) fn partners(&self, of: &Replica) -> impl Iterator<Item = (usize, Micros)> {
        let services = &self.timeline.apps[of.app].services;
        // Partners are the replicas of the previous and the next service in the application's chain.
        // The pair is the replica's application and service.
        let of = (of.app, of.service);
        let is_partner = move |other: &&Replica| other.app == of.0 && other.service.abs_diff(of.1) == 1;
        let others = self.replicas.iter().filter(is_partner);
        // The limit between two services is stored with the later one.
        others.filter_map(move |other| Some((other.node?, services[other.service.max(of.1)].limit)))
    }

    /// Counts replicas that do not serve properly: they have no node, a partner is too far away, or their
    /// node's CPU is overloaded at this hour.
    pub(super) fn count_misses(&self, hour: u32) -> usize {
        let mut used = vec![0.0; self.timeline.machines.len()];
        for replica in &self.replicas {
            let spec = &self.timeline.apps[replica.app].services[replica.service];
            // Usage follows a daily cycle between 40 and 120 % of the request.
            let angle = f64::from((24 + hour % 24 - spec.peak) % 24) / 24.0 * std::f64::consts::TAU;
            if let Some(node) = replica.node {
                used[node] += spec.size.cpu.as_f64() * (0.8 + 0.4 * angle.cos());
            }
        }
        let is_overloaded = |node: usize| used[node] > self.timeline.machines[node].capacity.cpu.as_f64();
        let is_missed = |replica: &&Replica| {
            replica.node.is_none_or(|node| {
                is_overloaded(node)
                    || self.partners(replica).any(|(other, limit)| self.timeline.delay(node, other) > limit)
            })
        };
        self.replicas.iter().filter(is_missed).count()
    }

    /// Returns the state as a lead would report it, and for each replica in the survey its index in
    /// `replicas`. Unreachable replicas cannot be moved.
    pub(super) fn survey(&self) -> Result<(Survey, Vec<usize>), ChurnError> {
        self.survey_of(|node| self.is_reachable(node))
    }

    /// Returns the scale for node scores: the average contribution of one desired replica to the objective.
    pub(super) fn score_scale(&self) -> Result<ScoreScale, ChurnError> {
        let mut state = self.clone();
        // The scale does not depend on the placement, but a survey lists only placed replicas, so put all on
        // node 0.
        state.replicas.iter_mut().for_each(|replica| replica.node = Some(0));
        Ok(ClusterTotals::from(&state.survey_ignoring_cuts()?).score_scale())
    }

    /// Returns a survey in which only failed nodes are unavailable, but not sites that are cut off. The
    /// search for the best possible placement uses it.
    pub(super) fn survey_ignoring_cuts(&self) -> Result<Survey, ChurnError> {
        Ok(self.survey_of(|node| !self.failed_nodes.contains(&node))?.0)
    }

    /// Builds a survey in which only the nodes that satisfy `is_available` can gain or lose replicas.
    fn survey_of(&self, is_available: impl Fn(usize) -> bool) -> Result<(Survey, Vec<usize>), ChurnError> {
        let mut survey = Survey::default();
        let nodes = self.timeline.machines.len();
        for (node, (machine, free)) in self.timeline.machines.iter().zip(self.free()).enumerate() {
            survey.nodes.push(SurveyNode {
                id: MemberId(node as u128),
                name: NodeName::new(node_name(node))?,
                capacity: machine.capacity.clone(),
                free: if is_available(node) { free } else { Resources::default() },
                power: Some(machine.power),
                price: Some(machine.price),
                zone: None,
                drained: false,
                forecast: None,
            });
        }
        // The index in `survey.services` of each (application, service).
        let mut service_indices = BTreeMap::new();
        let mut replica_indices = Vec::new();
        for (number, replica) in self.replicas.iter().enumerate() {
            let Some(node) = replica.node else { continue };
            let service_index = match service_indices.entry((replica.app, replica.service)) {
                Entry::Occupied(service_index) => *service_index.get(),
                Entry::Vacant(entry) => {
                    survey.services.push(SurveyService {
                        app: ("churn".parse()?, format!("app-{}", replica.app).parse()?),
                        weights: self.timeline.apps[replica.app].profile.into(),
                        nodes: (0..nodes).map(&is_available).collect(),
                        per_node: None,
                        per_zone: None,
                    });
                    *entry.insert(survey.services.len() - 1)
                }
            };
            survey.running.push(SurveyReplica {
                replica: replica_id(replica)?,
                token: TOKEN,
                service: service_index,
                node,
                resources: self.size(replica).clone(),
                may_move: is_available(node),
            });
            replica_indices.push(number);
        }
        for ((app, service), one) in &service_indices {
            if let Some(other) = service_indices.get(&(*app, service + 1)) {
                let limit = Some(self.timeline.apps[*app].services[service + 1].limit);
                survey.channels.push(SurveyChannel { one: *one, other: *other, limit, assured: false });
            }
        }
        // The delays form a matrix of all node pairs, row by row.
        let delay = |cell: usize| Some(self.timeline.delay(cell / nodes, cell % nodes));
        survey.delays = (0..nodes * nodes).map(delay).collect();
        Ok((survey, replica_indices))
    }
}

/// A placeholder: this simulation never reads tokens.
const TOKEN: Token = Token {
    epoch: Epoch { number: 1, owner: MemberId(1) },
    mandate: MandateId(1),
    term: Term { number: 1, owner: MemberId(1) },
    attempt: Attempt(1),
};

pub(super) fn node_name(node: usize) -> String {
    format!("node-{node}")
}

fn replica_id(replica: &Replica) -> Result<ReplicaId, ChurnError> {
    let service = ServiceName::new(format!("service-{}", replica.service))?;
    Ok(ReplicaId { app: AppUid(replica.app as u128), service, index: replica.index })
}
