//! CODECO as a policy: the score with which a lead chooses a node, and its search for better places.

use std::ops::Range;

use codeco_placement::ranking::score::{Site, bid_of, rank_nodes};
use codeco_placement::ranking::score_scale::ClusterTotals;
use codeco_placement::rebalance::{Step, Survey, SurveyNode, SurveyReplica, SurveyService, plan};
use codeco_protocol::ids::{AppUid, MemberId, ReplicaId};
use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, Micros, MilliCpu, MilliWatts};

use super::{Cluster, Curve, NodeId, Place, Pod, Policy, State, tightest_place};
use crate::churn::progress_by_calls;

/// Length of a search, in calls of its progress callback. A lead searches several times as long.
const SEARCH_ROUNDS: u32 = 16;

/// Places each pod as an application of its own.
#[derive(Debug, Clone)]
pub struct Lead {
    profile: Profile,
    /// The idle and full power that each node declares.
    powers: Vec<(MilliWatts, MilliWatts)>,
    rebalances: bool,
}

/// A lead's answer for one pod.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bid {
    /// The best node.
    pub place: Place,
    /// The cluster's bid.
    pub total: f64,
    /// The pod's expected power there.
    pub power: Option<MilliWatts>,
}

/// Converts millicores and MiB.
#[must_use]
pub fn resources(cpu: u32, memory: u32) -> Resources {
    Resources::new(MilliCpu(cpu.into()), Bytes(u64::from(memory) << 20))
}

/// Returns a candidate of which only the resources are known.
#[must_use]
pub fn site(index: usize, capacity: Resources, free: Resources) -> Site {
    Site {
        name: format!("{index:05}"),
        id: MemberId(index as u128),
        capacity,
        free,
        labels: Default::default(),
        power: None,
        copies: 0,
        partners: Vec::new(),
        bid: None,
        age: Micros(0),
        ruled_out: None,
        outlook: Default::default(),
        usage: Default::default(),
        expected_power: None,
        cost: None,
        carbon: None,
    }
}

impl Lead {
    /// Creates the policy with the curve of each node, in id order. A lead knows only their ends.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn new(profile: Profile, curves: &[Curve]) -> Self {
        let milliwatts = |watts: f64| MilliWatts((watts * 1e3) as u64);
        Self {
            profile,
            rebalances: false,
            powers: curves.iter().map(|curve| (milliwatts(curve.idle), milliwatts(curve.full))).collect(),
        }
    }

    /// Also moves pods, as `codeco rebalance --apply` does.
    #[must_use]
    pub fn rebalancing(self) -> Self {
        Self { rebalances: true, ..self }
    }

    /// Describes the cluster as a lead does for its search. A replica's application is its index in `running`.
    fn survey(&self, cluster: &Cluster, running: &[(Pod, Place)]) -> Option<Survey> {
        let (mut survey, nodes) = (Survey::default(), cluster.nodes());
        for (index, state) in nodes.iter().enumerate() {
            survey.nodes.push(SurveyNode {
                id: MemberId(index as u128),
                name: format!("node-{index}").parse().ok()?,
                capacity: resources(state.node.cpu, state.node.memory),
                free: resources(state.cpu, state.memory),
                power: self.powers.get(index).copied(),
                price: None,
                zone: None,
                drained: false,
                forecast: None,
            });
        }
        for (index, (pod, place)) in running.iter().enumerate() {
            survey.services.push(SurveyService {
                app: ("bench".parse().ok()?, format!("app-{index}").parse().ok()?),
                weights: self.profile.into(),
                nodes: nodes.iter().map(|state| state.is_up).collect(),
                per_node: None,
                per_zone: None,
            });
            survey.running.push(SurveyReplica {
                replica: ReplicaId { app: AppUid(index as u128), service: "work".parse().ok()?, index: 0 },
                token: Default::default(),
                service: index,
                node: place.node.index(),
                resources: resources(pod.cpu, pod.memory),
                may_move: true,
            });
        }
        survey.delays = vec![Some(Micros(0)); nodes.len() * nodes.len()];
        Some(survey)
    }

    /// Returns the bid of a cluster that consists of `nodes`.
    #[must_use]
    pub fn bid(&self, cluster: &Cluster, nodes: Range<usize>, pod: &Pod) -> Option<Bid> {
        let capacity_of = |state: &State| resources(state.node.cpu, state.node.memory);
        let (mut totals, mut sites) = (ClusterTotals::default(), Vec::new());
        totals.add_service(1.0, pod.cpu.into());
        for (index, state) in
            nodes.map(|index| (index, &cluster.nodes()[index])).filter(|(_, state)| state.is_up)
        {
            let power = self.powers.get(index).copied();
            totals.add_node(&capacity_of(state), power, None);
            totals.add_service(state.pods.into(), (state.node.cpu - state.cpu).into());
            if state.fits(pod) {
                let share = |(_, full): (_, MilliWatts)| {
                    MilliWatts(full.0 * u64::from(pod.cpu) / u64::from(state.node.cpu.max(1)))
                };
                let bare = site(index, capacity_of(state), resources(state.cpu, state.memory));
                sites.push(Site { power, expected_power: power.map(share), ..bare });
            }
        }
        let ranking =
            rank_nodes(&sites, &resources(pod.cpu, pod.memory), &[], self.profile, &totals.score_scale());
        let best = ranking.best()?;
        let power = sites.iter().find(|site| site.id == best.id)?.expected_power;
        Some(Bid {
            place: tightest_place(cluster, pod, NodeId(u32::try_from(best.id.0).ok()?))?,
            total: bid_of(best),
            power,
        })
    }
}

impl Policy for Lead {
    fn name(&self) -> &'static str {
        match self.profile {
            Profile::Greenness if self.rebalances => "codeco, Greenness, rebalanced",
            Profile::Greenness => "codeco, Greenness",
            Profile::Latency => "codeco, Latency",
            _ => "codeco",
        }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        self.bid(cluster, 0..cluster.nodes().len(), pod).map(|bid| bid.place)
    }

    fn rearrange(
        &mut self,
        cluster: &Cluster,
        running: &[(Pod, Place)],
        budget: usize,
    ) -> Vec<(usize, Place)> {
        let survey = self.rebalances.then(|| self.survey(cluster, running)).flatten();
        // The `1` is the seed of the search.
        let plan = survey.and_then(|survey| plan(&survey, budget, 1, progress_by_calls(SEARCH_ROUNDS)).ok());
        let to_move = |step: Step| {
            let node = NodeId(u32::try_from(step.to.0.0).ok()?);
            Some((usize::try_from(step.replica.app.0).ok()?, Place { node, gpus: 0 }))
        };
        plan.into_iter().flat_map(|plan| plan.steps).filter_map(to_move).collect()
    }
}
