//! The placement of replicas in the cluster, and its quality.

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
    pub(super) at: Option<usize>,
}

/// The cluster at one point in time.
#[derive(Debug, Clone)]
pub(super) struct State<'a> {
    pub(super) days: &'a Timeline,
    pub(super) replicas: Vec<Replica>,
    lost: BTreeSet<usize>,
    cut: BTreeSet<usize>,
}

impl<'a> State<'a> {
    pub(super) fn new(days: &'a Timeline) -> Self {
        Self { days, replicas: Vec::new(), lost: BTreeSet::new(), cut: BTreeSet::new() }
    }

    pub(super) fn apply_event(&mut self, event: Event) {
        match event {
            Event::AppCreated(app) => {
                for (service, kind) in self.days.apps[app].services.iter().enumerate() {
                    let new =
                        (0..).take(kind.replicas).map(|index| Replica { app, service, index, at: None });
                    self.replicas.extend(new);
                }
            }
            Event::AppDeleted(app) => self.replicas.retain(|replica| replica.app != app),
            Event::NodeFailed(node) => {
                self.lost.insert(node);
                self.replicas.iter_mut().filter(|r| r.at == Some(node)).for_each(|r| r.at = None);
            }
            Event::NodeRecovered(node) => drop(self.lost.remove(&node)),
            Event::SiteCut(site) => drop(self.cut.insert(site)),
            Event::SiteHealed(site) => drop(self.cut.remove(&site)),
            Event::Hour | Event::Evaluate => {}
        }
    }

    /// Returns `true` if replicas can be placed on the node or moved off it.
    pub(super) fn is_open(&self, node: usize) -> bool {
        !(self.lost.contains(&node) || self.cut.contains(&self.days.machines[node].site))
    }

    pub(super) fn size(&self, replica: &Replica) -> &'a Resources {
        &self.days.apps[replica.app].services[replica.service].size
    }

    /// Puts a replica on the node that a placer chose.
    pub(super) fn put(&mut self, replica: usize, node: usize, placer: &str) -> Result<(), ChurnError> {
        if !self.is_open(node) || !self.size(&self.replicas[replica]).fits_in(&self.free()[node]) {
            return Err(format!("{placer} overfills node {node}, or cannot reach it").into());
        }
        self.replicas[replica].at = Some(node);
        Ok(())
    }

    /// Returns the free resources of each node.
    pub(super) fn free(&self) -> Vec<Resources> {
        let mut free: Vec<Resources> = self.days.machines.iter().map(|m| m.capacity.clone()).collect();
        for replica in &self.replicas {
            if let Some(at) = replica.at {
                free[at] = free[at].minus(self.size(replica));
            }
        }
        free
    }

    /// Returns the node of each placed partner of a replica, with the longest delay to it that users do not
    /// notice.
    pub(super) fn partners(&self, of: &Replica) -> impl Iterator<Item = (usize, Micros)> {
        let services = &self.days.apps[of.app].services;
        let of = (of.app, of.service);
        let beside = move |other: &&Replica| other.app == of.0 && other.service.abs_diff(of.1) == 1;
        let others = self.replicas.iter().filter(beside);
        others.filter_map(move |other| Some((other.at?, services[other.service.max(of.1)].limit)))
    }

    /// Counts replicas that do not serve properly: they have no node, a partner is too far away, or their
    /// node's CPU is overloaded at this hour.
    pub(super) fn missed(&self, hour: u32) -> usize {
        let mut used = vec![0.0; self.days.machines.len()];
        for replica in &self.replicas {
            let kind = &self.days.apps[replica.app].services[replica.service];
            // Usage follows a daily cycle between 40 and 120 % of the request.
            let angle = f64::from((24 + hour % 24 - kind.peak) % 24) / 24.0 * std::f64::consts::TAU;
            if let Some(at) = replica.at {
                used[at] += kind.size.cpu.as_f64() * (0.8 + 0.4 * angle.cos());
            }
        }
        let is_slow = |at: usize| used[at] > self.days.machines[at].capacity.cpu.as_f64();
        let is_missed = |replica: &&Replica| {
            replica.at.is_none_or(|at| {
                is_slow(at) || self.partners(replica).any(|(other, limit)| self.days.delay(at, other) > limit)
            })
        };
        self.replicas.iter().filter(is_missed).count()
    }

    /// Returns the state as a lead would report it, and for each replica in the survey its index in
    /// `replicas`. Unreachable replicas cannot be moved.
    pub(super) fn survey(&self) -> Result<(Survey, Vec<usize>), ChurnError> {
        self.survey_of(|node| self.is_open(node))
    }

    /// Returns the average contribution of one replica, over all desired replicas.
    pub(super) fn usual(&self) -> Result<ScoreScale, ChurnError> {
        let mut state = self.clone();
        // Their placement does not matter.
        state.replicas.iter_mut().for_each(|replica| replica.at = Some(0));
        Ok(ClusterTotals::from(&state.clairvoyant_survey()?).score_scale())
    }

    /// Returns the survey for the clairvoyant replay. It knew which sites would be cut off, so only failed
    /// nodes are unavailable.
    pub(super) fn clairvoyant_survey(&self) -> Result<Survey, ChurnError> {
        Ok(self.survey_of(|node| !self.lost.contains(&node))?.0)
    }

    fn survey_of(&self, is_open: impl Fn(usize) -> bool) -> Result<(Survey, Vec<usize>), ChurnError> {
        let mut survey = Survey::default();
        let nodes = self.days.machines.len();
        for (node, (machine, free)) in self.days.machines.iter().zip(self.free()).enumerate() {
            survey.nodes.push(SurveyNode {
                id: MemberId(node as u128),
                name: NodeName::new(name(node))?,
                capacity: machine.capacity.clone(),
                free: if is_open(node) { free } else { Resources::default() },
                power: Some(machine.power),
                price: Some(machine.price),
                zone: None,
                drained: false,
                forecast: None,
            });
        }
        let mut groups = BTreeMap::new();
        let mut numbers = Vec::new();
        for (number, replica) in self.replicas.iter().enumerate() {
            let Some(at) = replica.at else { continue };
            let group = match groups.entry((replica.app, replica.service)) {
                Entry::Occupied(group) => *group.get(),
                Entry::Vacant(entry) => {
                    survey.services.push(SurveyService {
                        app: ("churn".parse()?, format!("app-{}", replica.app).parse()?),
                        weighing: self.days.apps[replica.app].profile.into(),
                        nodes: (0..nodes).map(&is_open).collect(),
                        per_node: None,
                        per_zone: None,
                    });
                    *entry.insert(survey.services.len() - 1)
                }
            };
            survey.running.push(SurveyReplica {
                replica: id(replica)?,
                token: TOKEN,
                service: group,
                at,
                resources: self.size(replica).clone(),
                may_move: is_open(at),
            });
            numbers.push(number);
        }
        for ((app, service), one) in &groups {
            if let Some(other) = groups.get(&(*app, service + 1)) {
                let limit = Some(self.days.apps[*app].services[service + 1].limit);
                survey.channels.push(SurveyChannel { one: *one, other: *other, limit, assured: false });
            }
        }
        let delay = |at: usize| Some(self.days.delay(at / nodes, at % nodes));
        survey.delays = (0..nodes * nodes).map(delay).collect();
        Ok((survey, numbers))
    }
}

/// A placeholder: this simulation never reads tokens.
const TOKEN: Token = Token {
    epoch: Epoch { number: 1, owner: MemberId(1) },
    mandate: MandateId(1),
    term: Term { number: 1, owner: MemberId(1) },
    attempt: Attempt(1),
};

pub(super) fn name(node: usize) -> String {
    format!("node-{node}")
}

fn id(replica: &Replica) -> Result<ReplicaId, ChurnError> {
    let service = ServiceName::new(format!("service-{}", replica.service))?;
    Ok(ReplicaId { app: AppUid(replica.app as u128), service, index: replica.index })
}
