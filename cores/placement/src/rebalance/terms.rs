//! The terms of the rebalancing objective, and the translation of a survey (a snapshot of a cluster) into the
//! solver's problem.
//!
//! Each term is a sum over the cluster in its own unit. It is normalised by its value for an arbitrary
//! placement ([`ClusterTotals`]) and weighted by the applications' profiles. Neither depends on the current
//! placement, so once a plan is carried out the same objective finds nothing further to improve.

// Costs are far below 2^53.
#![allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_solver::{Channel, Costs, Node, Problem, Replica, Resource, Service};

use super::usage;
use super::{Survey, SurveyService};
use crate::ranking::packing::load_weight;
use crate::ranking::score::{APART_WEIGHT, DELAY_REFERENCE, PARTS, weights};
use crate::ranking::score_scale::{ClusterTotals, EXCESS_DELAY_WEIGHT, LOAD_LEVELS, limit_of};

/// Cost of one move, as a share of the average cost per replica. A move must gain more than this, which
/// prevents pointless moves.
const MOVE_COST: f64 = 0.25;
/// Factors for converting costs to the solver's integers. The first one that causes no overflow is used.
const SCALES: [f64; 7] = [1e12, 1e11, 1e10, 1e9, 1e8, 1e7, 1e6];

/// Indices in [`PARTS`] of the parts used here.
const LOAD: usize = 0;
const SPREAD: usize = 2;
const DELAY: usize = 3;
const ENERGY: usize = 4;
const PRICE: usize = 6;

/// A term of the objective.
#[derive(Debug, Clone, PartialEq)]
pub struct Term {
    /// The term's name, as shown by `codeco explain`.
    pub name: &'static str,
    /// Contribution to the total before the moves.
    pub before: f64,
    /// Contribution to the total after all moves.
    pub after: f64,
}

/// The solver's problem for a survey.
pub(super) struct Model {
    pub(super) problem: Arc<Problem>,
    /// The current node of each replica.
    pub(super) before: Vec<u32>,
    // The factor by which costs were multiplied to make integers.
    scale: f64,
}

/// The normalisation factor and weight of each term.
pub(super) struct Units {
    /// Factor for one millicore above a load level.
    load: f64,
    // The number of millicores that one mebibyte counts as.
    millicores_per_mib: f64,
    spread: f64,
    delay: f64,
    power: f64,
    price: f64,
    move_cost: f64,
    /// Mean weights over all replicas, used for costs of a node as a whole.
    weights: [f64; PARTS.len()],
}

impl Model {
    /// Builds the model with a move cost of `move_factor` times [`MOVE_COST`].
    pub(super) fn new(survey: &Survey, move_factor: f64) -> Self {
        Self::with_units(survey, &Units { move_cost: MOVE_COST * move_factor, ..Units::of(survey) })
    }

    /// Builds the model with the given units, which may come from another survey.
    pub(super) fn with_units(survey: &Survey, units: &Units) -> Self {
        let before: Vec<u32> = survey.running.iter().map(|running| running.node as u32).collect();
        let mut models = SCALES.into_iter().map(|scale| (scale, problem(survey, units, scale)));
        let fits = |(_, problem): &(f64, Problem)| problem.has_bounded_costs() && is_exact(problem);
        let found = models.find(fits).unwrap_or_else(|| (1.0, problem(survey, units, 1.0)));
        Self { problem: Arc::new(found.1), before, scale: found.0 }
    }

    /// Converts a solver cost back to the scale shown to users.
    pub(super) fn value(&self, cost: u64) -> f64 {
        cost as f64 / self.scale
    }

    pub(super) fn terms(&self, before: &Costs, after: &Costs) -> Vec<Term> {
        let by_name = |costs: &Costs| {
            [
                (PARTS[LOAD].0, costs.load),
                (PARTS[SPREAD].0, costs.together),
                (PARTS[DELAY].0, costs.delay),
                (PARTS[ENERGY].0, costs.power),
                (PARTS[PRICE].0, costs.price),
                ("moves", costs.replicas + costs.services + costs.distance),
            ]
        };
        let both = by_name(before).into_iter().zip(by_name(after));
        both.map(|((name, before), (_, after))| Term {
            name,
            before: self.value(before),
            after: self.value(after),
        })
        .collect()
    }
}

impl Units {
    pub(super) fn of(survey: &Survey) -> Self {
        let replicas = survey.running.len().max(1) as f64;
        let totals = ClusterTotals::from(survey);
        let mut mean = [0.0; PARTS.len()];
        for running in &survey.running {
            let service = &survey.services[running.service];
            let (profile, mut weights) = (service.weights.profile, weights(service.weights.profile));
            weights[LOAD] = load_weight(profile, totals.power() > 0.0, weights[LOAD]);
            for (sum, weight) in mean.iter_mut().zip(weights) {
                *sum += weight / replicas;
            }
        }
        let reciprocal = |unit: f64| 1.0 / unit.max(1.0);
        Self {
            load: reciprocal(totals.load()),
            millicores_per_mib: totals.memory() * f64::from(1 << 20),
            spread: 1.0 / totals.spread(),
            delay: 1.0 / totals.delay(),
            // The problem counts power in microwatts.
            power: reciprocal(totals.power() * 1_000.0),
            price: reciprocal(totals.price()),
            move_cost: MOVE_COST,
            weights: mean,
        }
    }
}

impl From<&Survey> for ClusterTotals {
    fn from(survey: &Survey) -> Self {
        let mut totals = Self::default();
        survey.nodes.iter().for_each(|node| totals.add_node(&node.capacity, node.power, node.price));
        // For each service: its number of replicas, and their total CPU requests.
        let mut services = vec![(0.0, 0.0); survey.services.len()];
        for running in &survey.running {
            let (replicas, demand) = &mut services[running.service];
            (*replicas, *demand) = (*replicas + 1.0, *demand + running.resources.cpu.as_f64());
        }
        services.iter().for_each(|(replicas, demand)| totals.add_service(*replicas, *demand));
        if survey.channels.is_empty() {
            return totals;
        }
        let delays = Delays::new(survey).micros;
        let mean = delays.iter().map(|delay| f64::from(*delay)).sum::<f64>() / delays.len().max(1) as f64;
        for channel in &survey.channels {
            totals.add_channel(services[channel.one].0 * services[channel.other].0, channel.limit, mean);
        }
        totals
    }
}

/// Translates a survey into the solver's problem, with all weights multiplied by `scale`.
fn problem(survey: &Survey, units: &Units, scale: f64) -> Problem {
    let mut problem = problem_of_promises(survey, units, scale);
    if !survey.expected.is_empty() {
        let weight = |value: f64| (value * units.weights[LOAD] * units.load * scale).round() as u32;
        survey.price_expected_use(&mut problem, |factor| usage::LevelWeights {
            cpu: weight(factor),
            memory: weight(factor * units.millicores_per_mib),
        });
    }
    problem
}

/// Returns the problem in which load is what the nodes have promised.
fn problem_of_promises(survey: &Survey, units: &Units, scale: f64) -> Problem {
    let weight = |value: f64| (value * scale).round().min(f64::from(u32::MAX)) as u32;
    let load = units.weights[LOAD] * units.load;
    let mut resources = Vec::new();
    // A load level is a share of a node above which load costs extra. Each becomes two solver resources, CPU
    // and memory, whose safe (cost-free) capacity is that share.
    for (_, factor) in LOAD_LEVELS {
        resources.push(Resource { transient: false, weight: weight(load * factor) });
        resources
            .push(Resource { transient: false, weight: weight(load * factor * units.millicores_per_mib) });
    }
    let names = survey.nodes.iter().flat_map(|node| node.capacity.extended.keys());
    let mut extended: BTreeMap<&String, u64> = names.map(|name| (name, 0)).collect();
    for (name, amount) in survey.running.iter().flat_map(|running| &running.resources.extended) {
        if let Some(total) = extended.get_mut(name) {
            *total = total.saturating_add(*amount);
        }
    }
    // Pair each extended resource, such as a device, with the unit in which it is counted. Resources beyond
    // `RESOURCES_MAX` are left for the node itself to check.
    let for_use = if survey.expected.is_empty() { 0 } else { usage::RESOURCES };
    let extended = extended.into_iter().take(RESOURCES_MAX - resources.len() - for_use);
    let extended: Vec<(&String, u64)> =
        extended.map(|(name, total)| (name, total / EXACT_AMOUNT_MAX + 1)).collect();
    resources.extend(extended.iter().map(|_| Resource { transient: false, weight: 0 }));
    let service_nodes = survey.nodes_by_service();
    let services = survey.services.iter().zip(&service_nodes);
    let services =
        services.map(|(surveyed, service_nodes)| service(survey, surveyed, service_nodes, units, scale));
    let delays = Delays::new(survey);
    let channels = survey.channels.iter().map(|channel| {
        let others = &service_nodes[channel.other];
        let pairs =
            service_nodes[channel.one].iter().flat_map(|one| others.iter().map(|other| (*one, *other)));
        let farthest = pairs.map(|(one, other)| delays.between(one, other)).max().unwrap_or(0);
        let profile_weight = weights(survey.services[channel.one].weights.profile)[DELAY];
        let per_microsecond = profile_weight * units.delay / limit_of(channel.limit);
        Channel {
            one: channel.one as u32,
            other: channel.other as u32,
            // Relax the limit to the current delay: a link that has become too slow must not block all
            // rebalancing.
            delay_max: channel
                .limit
                .filter(|_| channel.assured)
                .map(|limit| clamp_amount(limit.0).max(farthest)),
            weight: weight(per_microsecond),
            soft_limit: channel
                .limit
                .map(|limit| (clamp_amount(limit.0), weight(per_microsecond * EXCESS_DELAY_WEIGHT))),
        }
    });
    let mut zones: BTreeMap<Option<&String>, u32> = BTreeMap::new();
    let mut replicas = Vec::new();
    let mut used = vec![vec![0_u32; resources.len()]; survey.nodes.len()];
    for running in &survey.running {
        let demand = amounts_row(
            &running.resources.as_replica_of(&survey.nodes[running.node].capacity),
            &extended,
            u64::div_ceil,
        );
        for (sum, amount) in used[running.node].iter_mut().zip(&demand) {
            *sum = sum.saturating_add(*amount);
        }
        let pinned = !running.may_move;
        replicas.push(Replica { service: running.service as u32, demand, move_cost: 1, pinned });
    }
    let nodes = survey.nodes.iter().zip(used).enumerate().map(|(at, (node, used))| {
        // Named zones are numbered after the nodes, so that they cannot collide with a node's index.
        let new_zone = (survey.nodes.len() + zones.len()) as u32;
        // A node with an unknown zone gets a zone of its own.
        let zone =
            if node.zone.is_some() { *zones.entry(node.zone.as_ref()).or_insert(new_zone) } else { at as u32 };
        let free = amounts_row(&node.free, &extended, |amount, unit| amount / unit);
        // The solver's capacity is what the replicas use now plus what is free; the rest belongs to foreign
        // pods.
        let capacity: Vec<u32> =
            // A node may report more than the solver can count.
            used.iter().zip(&free).map(|(used, free)| clamp_amount(u64::from(*used) + u64::from(*free))).collect();
        let physical = amounts_row(&node.capacity, &extended, |amount, unit| amount / unit);
        let mut safe = capacity.clone();
        let forecast = node.forecast.map_or([0.0; 2], |peak| [peak.cpu, peak.memory]);
        for (level, (share, _)) in LOAD_LEVELS.into_iter().enumerate() {
            // The level's two resources: CPU at the even index, memory at the odd one.
            for kind in [level * 2, level * 2 + 1] {
                // The safe capacity shrinks by the larger of two amounts: the replicas' forecast use beyond
                // their requests, and the use by foreign pods.
                let expected =
                    f64::from(physical[kind]) * forecast[kind % 2].clamp(0.0, 1.0) - f64::from(used[kind]);
                let foreign = f64::from(physical[kind].saturating_sub(capacity[kind])).max(expected);
let foreign = foreign.max(f64::from(physical[kind]) * survey.share_assumed_on(at));
                safe[kind] =
                    (f64::from(physical[kind]) * share - foreign).max(0.0).min(f64::from(capacity[kind])) as u32;
            }
        }
        // Apply the weights here, not through the problem's integer weights: the cost of one millicore is
        // tiny.
        let power = |microwatts| weight(f64::from(microwatts) * units.weights[ENERGY] * units.power);
        let price = weight(f64::from(price_of(node)) * units.weights[PRICE] * units.price);
        let (idle, draw) = power_of(node);
        Node { cluster: 0, zone, capacity, safe, idle: power(idle), draw: power(draw), price }
    });
    let total: f64 = [LOAD, SPREAD, DELAY, ENERGY, PRICE].iter().map(|part| units.weights[*part]).sum();
    Problem {
        nodes: nodes.collect(),
        resources,
        services: services.collect(),
        channels: channels.collect(),
        delays: if survey.channels.is_empty() { Vec::new() } else { delays.micros },
        power_weight: 1,
        price_weight: 1,
        replica_weight: weight(total * units.move_cost / replicas.len().max(1) as f64),
        replicas,
        ..Problem::default()
    }
}

/// Returns `true` if no weight was clamped to `u32::MAX`.
fn is_exact(problem: &Problem) -> bool {
    let nodes = problem.nodes.iter().flat_map(|node| [node.idle, node.draw, node.price]);
    let services = problem.services.iter().map(|service| service.sharing_cost);
    let weights = problem.resources.iter().map(|resource| resource.weight).chain(nodes).chain(services);
    // The weight of the delay above a channel's soft limit.
    let late = |channel: &Channel| channel.soft_limit.map_or(0, |(_, weight)| weight);
    let channels = problem.channels.iter().flat_map(|channel| [channel.weight, late(channel)]);
    weights.chain(channels).chain([problem.replica_weight]).all(|weight| weight < u32::MAX)
}

/// Builds the solver's service. `replica_nodes` are the nodes of its replicas.
fn service(
    survey: &Survey,
    surveyed: &SurveyService,
    replica_nodes: &[usize],
    units: &Units,
    scale: f64,
) -> Service {
    // Raise the limits to the current counts: the placement must be valid even if the limits have changed
    // since it was made.
    let on_node = max_frequency(replica_nodes.iter());
    // A node with an unknown zone gets a zone of its own.
    let in_zone = max_frequency(replica_nodes.iter().map(|at| survey.nodes[*at].zone.as_ref().ok_or(*at)));
    let mut spread = weights(surveyed.weights.profile)[SPREAD];
    if surveyed.weights.apart {
        spread = spread.max(APART_WEIGHT);
    }
    Service {
        siblings_max: surveyed.per_node.unwrap_or(u32::MAX).max(on_node) - 1,
        per_zone: surveyed.per_zone.map(|limit| limit.max(in_zone)),
        sharing_cost: (spread * units.spread * scale).round().min(f64::from(u32::MAX)) as u32,
        nodes: surveyed.nodes.clone(),
        ..Service::default()
    }
}

/// Returns the number of occurrences of the most frequent item.
fn max_frequency<T: Ord>(items: impl Iterator<Item = T>) -> u32 {
    let mut counts = BTreeMap::new();
    items.for_each(|one| *counts.entry(one).or_insert(0) += 1);
    counts.into_values().max().unwrap_or(1)
}

/// Maximum number of resources in a problem.
const RESOURCES_MAX: usize = 20;
/// Extended resources with amounts above this, such as disk bytes, are counted in larger units.
const EXACT_AMOUNT_MAX: u64 = 1 << 30;

/// Clamps an amount to the solver's range.
fn clamp_amount(amount: u64) -> u32 {
    amount.min(i32::MAX as u64) as u32
}

/// Returns amounts in the order of the problem's resources: millicores and mebibytes once per load level,
/// then the extended resources, each in its own unit.
fn amounts_row(
    resources: &codeco_protocol::resources::Resources,
    extended: &[(&String, u64)],
    divide: impl Fn(u64, u64) -> u64,
) -> Vec<u32> {
    let levels = LOAD_LEVELS
        .iter()
        .flat_map(|_| [clamp_amount(resources.cpu.0), clamp_amount(divide(resources.memory.0, 1 << 20))]);
    let amount = |name: &String| resources.extended.get(name).copied().unwrap_or(0);
    levels.chain(extended.iter().map(|(name, unit)| clamp_amount(divide(amount(name), *unit)))).collect()
}

/// Returns a node's idle power and its power per millicore, in microwatts. Unknown power counts as zero:
/// `codeco explain` can show an assumed value for one node, but not within a sum over the cluster.
fn power_of(node: &super::SurveyNode) -> (u32, u32) {
    let Some((idle, full)) = node.power else { return (0, 0) };
    let dynamic = full.saturating_sub(idle).0.saturating_mul(1_000) / node.capacity.cpu.0.max(1);
    let saturate = |amount: u64| u32::try_from(amount).unwrap_or(u32::MAX);
    (saturate(idle.0.saturating_mul(1_000)), saturate(dynamic))
}

fn price_of(node: &super::SurveyNode) -> u32 {
    u32::try_from(node.price.unwrap_or(0)).unwrap_or(u32::MAX)
}

/// Delays between all nodes. An unknown delay is taken as the longest known one, and at least
/// [`DELAY_REFERENCE`].
struct Delays {
    micros: Vec<u32>,
    node_count: usize,
}

impl Delays {
    fn new(survey: &Survey) -> Self {
        let longest = survey.delays.iter().flatten().copied().max().unwrap_or_default().max(DELAY_REFERENCE);
        let node_count = survey.nodes.len();
        let known = |one: usize, other: usize| survey.delays.get(one * node_count + other).copied().flatten();
        let micros = (0..node_count * node_count).map(|at| match (at / node_count, at % node_count) {
            (one, other) if one == other => 0,
            (one, other) => {
                let delay = known(one, other).max(known(other, one)).unwrap_or(longest);
                u32::try_from(delay.0).unwrap_or(u32::MAX)
            }
        });
        Self { micros: micros.collect(), node_count }
    }

    fn between(&self, one: usize, other: usize) -> u32 {
        self.micros[one * self.node_count + other]
    }
}
