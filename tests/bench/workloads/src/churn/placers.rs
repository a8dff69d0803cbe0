//! The placers (placement policies) under comparison: CODECO, placing as a lead does, and the policies of
//! other schedulers.

use codeco_placement::ranking::advice::Outlook;
use codeco_placement::ranking::delay::Delay;
use codeco_placement::ranking::joint_placement::place_jointly;
use codeco_placement::ranking::score::{Partner, Site, rank_nodes};
use codeco_placement::rebalance::plan;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Micros, MilliWatts};

use super::ChurnError;
use super::state::{Replica, State, node_name};
use crate::policies::{
    BestFit, Cluster, DotProduct, KubeScheduler, Node, NodeId, Nomad, Peaks, Place, Pod, Policy, PowerModel,
    Scorer, Sparrow, TwoChoices,
};

/// Chooses nodes for replicas in a cluster.
pub(super) trait Placer {
    fn name(&self) -> &'static str;

    /// Returns the node for a replica, or `None` if no node has room.
    fn place(&mut self, state: &State<'_>, replica: &Replica) -> Result<Option<usize>, ChurnError>;

    /// Returns nodes for the replicas of a new application.
    fn place_app(&mut self, state: &State<'_>, replicas: &[usize]) -> Result<Vec<Option<usize>>, ChurnError> {
        let mut state = state.clone();
        let place = |replica: &usize| {
            state.replicas[*replica].node = self.place(&state, &state.replicas[*replica])?;
            Ok(state.replicas[*replica].node)
        };
        replicas.iter().map(place).collect()
    }

    /// Returns the moves to make, in order, as pairs of replica index and target node. Called once per hour.
    fn moves(&mut self, _state: &State<'_>) -> Result<Vec<(usize, usize)>, ChurnError> {
        Ok(Vec::new())
    }
}

/// CODECO: places new replicas as a lead does, and moves them as `codeco rebalance --apply` does.
pub(super) struct Codeco {
    /// Maximum moves per hour.
    pub(super) moves: usize,
    /// Length of the search for moves, in calls of its progress callback.
    pub(super) search_rounds: u32,
}

impl Placer for Codeco {
    fn name(&self) -> &'static str {
        if self.moves == 0 { "codeco, nothing moved" } else { "codeco" }
    }

    fn place(&mut self, state: &State<'_>, replica: &Replica) -> Result<Option<usize>, ChurnError> {
        // A `Site` is the ranking's description of one candidate node, not a site of this simulation.
        let sites = state.free().into_iter().enumerate().filter(|(node, _)| state.is_reachable(*node));
        let size = state.size(replica);
        let site = |(node, free)| {
            let machine = &state.timeline.machines[node];
            let is_sibling_here = |other: &&Replica| {
                (other.app, other.service, other.node) == (replica.app, replica.service, Some(node))
            };
            // A partner is a placed replica that this one communicates with.
            let partner = |(other, limit)| Partner {
                delay: Some(Delay { one_way: state.timeline.delay(node, other), estimated: false }),
                limit: Some(limit),
                assured: false,
                channel: "".into(),
                other: "".into(),
            };
            Site {
                name: node_name(node),
                id: MemberId(node as u128),
                capacity: machine.capacity.clone(),
                free,
                labels: Default::default(),
                power: Some(machine.power),
                copies: u32::try_from(state.replicas.iter().filter(is_sibling_here).count())
                    .unwrap_or(u32::MAX),
                partners: state.partners(replica).map(partner).collect(),
                bid: None,
                age: Micros(0),
                ruled_out: None,
                outlook: Outlook::Off,
                usage: Default::default(),
                carbon: None,
                // The replica's share of the node's full-load power, in proportion to its CPU request.
                expected_power: Some(MilliWatts(machine.power.1.0 * size.cpu.0 / machine.capacity.cpu.0)),
                cost: Some(machine.price * size.cpu.0 / 1_000),
            }
        };
        let sites: Vec<Site> = sites.map(site).collect();
        let ranking =
            rank_nodes(&sites, size, &[], state.timeline.apps[replica.app].profile, &state.score_scale()?);
        Ok(ranking.best().and_then(|best| usize::try_from(best.id.0).ok()))
    }

    fn place_app(&mut self, state: &State<'_>, replicas: &[usize]) -> Result<Vec<Option<usize>>, ChurnError> {
        let (mut state, mut failure) = (state.clone(), None);
        let services = |replica: &usize| &state.timeline.apps[state.replicas[*replica].app].services;
        // For each replica, `true` if its application has other services to communicate with.
        let has_partners = replicas.iter().map(|replica| services(replica).len() > 1);
        let has_partners: Vec<bool> = has_partners.collect();
        // The second closure chooses a node for one replica, given the tentative nodes of all. It cannot
        // return an error, so it stores the error in `failure`.
        let places = place_jointly(
            replicas.len(),
            |index| has_partners[index],
            |index, places: &[Option<usize>]| {
                replicas
                    .iter()
                    .zip(places)
                    .for_each(|(replica, place)| state.replicas[*replica].node = *place);
                let place = self.place(&state, &state.replicas[replicas[index]]);
                place.unwrap_or_else(|error| {
                    failure = Some(error);
                    None
                })
            },
        );
        failure.map_or(Ok(places), Err)
    }

    fn moves(&mut self, state: &State<'_>) -> Result<Vec<(usize, usize)>, ChurnError> {
        if self.moves == 0 {
            return Ok(Vec::new());
        }
        // The survey is the snapshot of the cluster that a lead plans on.
        let (survey, replica_indices) = state.survey()?;
        // The `1` is the seed of the search.
        let plan = plan(&survey, self.moves, 1, progress_by_calls(self.search_rounds))?;
        let to_move = |step: &codeco_placement::rebalance::Step| {
            let position = survey.running.iter().position(|running| running.replica == step.replica)?;
            Some((replica_indices[position], usize::try_from(step.to.0.0).ok()?))
        };
        Ok(plan.steps.iter().filter_map(to_move).collect())
    }
}

/// Returns a progress callback that ends a search after `calls_max` calls.
pub(crate) fn progress_by_calls(calls_max: u32) -> impl FnMut() -> f64 {
    let mut calls = 0;
    move || {
        calls += 1;
        if calls > calls_max { 1.0 } else { f64::from(calls - 1) / f64::from(calls_max) }
    }
}

/// Converts the free resources of available nodes, and the replica, to the types that policies use.
fn policy_input(state: &State<'_>, replica: &Replica) -> Result<(Cluster, Pod), ChurnError> {
    let amount = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    let pod = |replica: &Replica| {
        let size = state.size(replica);
        // Policies count memory in MiB.
        Pod { cpu: amount(size.cpu.0), memory: amount(size.memory.0 >> 20), ..Pod::default() }
    };
    let machines = state.timeline.machines.iter().map(|machine| Node {
        cpu: amount(machine.capacity.cpu.0),
        memory: amount(machine.capacity.memory.0 >> 20),
        gpus: 0,
    });
    let mut cluster = Cluster::new(machines);
    let nodes = || (0..).map(NodeId).take(state.timeline.machines.len());
    for other in &state.replicas {
        if let Some(node) = other.node.and_then(|index| nodes().nth(index)) {
            cluster.place(&pod(other), Place { node, gpus: 0 })?;
        }
    }
    nodes().filter(|node| !state.is_reachable(node.index())).for_each(|node| cluster.leave(node));
    Ok((cluster, pod(replica)))
}

/// Adapts a policy, which knows only the free resources of nodes, to a placer.
struct PolicyPlacer(Box<dyn Policy>);

impl Placer for PolicyPlacer {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn place(&mut self, state: &State<'_>, replica: &Replica) -> Result<Option<usize>, ChurnError> {
        let (cluster, pod) = policy_input(state, replica)?;
        Ok(self.0.choose(&cluster, &pod).map(|place| place.node.index()))
    }
}

/// kube-scheduler configured with pod affinity: each service prefers the sites of the services it
/// communicates with. Resource scores are the defaults, and the affinity score has weight 2, as upstream
/// (`apis/config/v1/default_plugins.go`, `interpodaffinity/scoring.go`).
struct Affinity {
    least_allocated: KubeScheduler,
    balanced: KubeScheduler,
}

impl Affinity {
    const WEIGHT: u64 = 2;
}

impl Placer for Affinity {
    fn name(&self) -> &'static str {
        "kube-scheduler with affinity"
    }

    fn place(&mut self, state: &State<'_>, replica: &Replica) -> Result<Option<usize>, ChurnError> {
        let (cluster, pod) = policy_input(state, replica)?;
        let site = |node: usize| state.timeline.machines[node].site;
        let partners_at_site = |node: NodeId| {
            state
                .partners(replica)
                .filter(|(partner_node, _)| site(*partner_node) == site(node.index()))
                .count() as u64
        };
        let feasible_counts = || cluster.feasible(&pod).map(|(node, _)| partners_at_site(node));
        let (least, most) = (feasible_counts().min().unwrap_or(0), feasible_counts().max().unwrap_or(0));
        let place = self.least_allocated.choose_with(&cluster, &pod, |node, free| {
            // Scale the partner count to a score from 0 to 100 across the feasible nodes.
            let affinity = (100 * (partners_at_site(node) - least)).checked_div(most - least).unwrap_or(0);
            Self::WEIGHT * affinity + self.balanced.score(free, &pod)
        });
        Ok(place.map(|place| place.node.index()))
    }
}

/// Returns all baselines that are meaningful without GPUs. The energy-saving scheduler Peaks gets power
/// models that are nearly straight lines through each node's idle and full-load power.
pub(super) fn baselines(state: &State<'_>, seed: u64) -> Vec<Box<dyn Placer>> {
    /// The exponent's factor in Peaks' model `k0 + k1 * exp(k2 * percent)`; so small that the curve is almost
    /// a line.
    const BEND: f64 = 0.002;
    /// Mean replicas per application, used as Sparrow's job size.
    const MEAN_REPLICAS: usize = 5;
    let model = |machine: &super::days::Machine| {
        let (idle, full) = (machine.power.0.as_f64() / 1_000.0, machine.power.1.as_f64() / 1_000.0);
        let k1 = (full - idle) / ((BEND * 100.0).exp() - 1.0);
        PowerModel { k0: idle - k1, k1, k2: BEND }
    };
    let policies: Vec<Box<dyn Policy>> = vec![
        Box::new(KubeScheduler::new(Scorer::LeastAllocated, seed)),
        Box::new(KubeScheduler::new(Scorer::BalancedAllocation, seed)),
        Box::new(KubeScheduler::new(Scorer::MostAllocated, seed)),
        Box::new(Nomad::service(seed)),
        Box::new(TwoChoices::new(seed)),
        Box::new(Sparrow::new(MEAN_REPLICAS, seed)),
        Box::new(DotProduct::default()),
        Box::new(BestFit::default()),
        Box::new(Peaks::new(state.timeline.machines.iter().map(model).collect())),
    ];
    let affinity = Affinity {
        least_allocated: KubeScheduler::new(Scorer::LeastAllocated, seed),
        balanced: KubeScheduler::new(Scorer::BalancedAllocation, seed),
    };
    let adapted = policies.into_iter().map(|policy| Box::new(PolicyPlacer(policy)) as Box<dyn Placer>);
    std::iter::once(Box::new(affinity) as Box<dyn Placer>).chain(adapted).collect()
}
