//! Measures how costs and times to converge grow with the number of clusters. All costs are counted, not
//! timed, so a seed gives the same figures on every machine.
//!
//! Each cost is fitted against the fleet's size on logarithmic scales: slope 0 is constant and 1 is linear.
//! The hub's connections, facts and scans have no target, because every agent connects to it.

use std::time::Instant;

use super::acts::{micros, seconds};
use super::process::Process;
use super::run::{Failure, await_convergence, begin, plan};
use super::scenario::{Act, Scenario, TimedAct};
use super::speed::{Span, run_until};
use super::world::World;
use crate::engine::invariant::Violation;
use crate::engine::log::EventLog;

/// Largest slope of a member's cost against the size of the fleet, both on logarithmic scales.
pub const MEMBER_SLOPE_MAX: f64 = 0.1;
/// The same for the hub.
pub const HUB_SLOPE_MAX: f64 = 0.8;
/// Time before the first fault over which the costs at rest are counted: the longest probe period.
const REST: u64 = 20_000_000;
/// Interval between checks of convergence. It is the same at every size, so that times compare.
const CHECK_INTERVAL: u64 = 1_000_000;

/// The work of one machine.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Work {
    /// Messages and timers handled.
    pub(crate) events: u64,
    /// Connections and views visited by the steps that go through all: ticks of the failure detector, upkeep,
    /// and updates of the home.
    pub(crate) scanned: u64,
}

/// One cost in a fleet of one size.
#[derive(Debug, Clone, PartialEq)]
pub struct Cost {
    /// The member that pays it: the mean of all agents, the agent with the highest cost, or the hub.
    pub payer: &'static str,
    /// The name of the cost.
    pub name: &'static str,
    /// Its unit.
    pub unit: &'static str,
    /// Its value.
    pub value: f64,
    /// The largest slope that passes; `None` for a cost that is only reported.
    pub slope_max: Option<f64>,
}

/// The recovery from one fault.
#[derive(Debug, Clone, PartialEq)]
pub struct Recovery {
    /// The fault.
    pub after: &'static str,
    /// Virtual seconds from its end until lasting convergence.
    pub took_s: f64,
    /// Virtual seconds that the scenario allows.
    pub budget_s: f64,
}

/// The figures of one size.
#[derive(Debug, Clone, PartialEq)]
pub struct ScaleReport {
    /// Number of clusters.
    pub clusters: usize,
    /// The costs, in the same order at every size.
    pub costs: Vec<Cost>,
    /// The recoveries, in the order of the faults.
    pub recoveries: Vec<Recovery>,
    /// The duration of the run.
    pub span: Span,
}

/// Returns the slope of the cost at `index` against the number of clusters, by least squares on logarithms.
#[must_use]
pub fn slope(reports: &[ScaleReport], index: usize) -> f64 {
    let point = |report: &ScaleReport| ((report.clusters as f64).ln(), report.costs[index].value.ln());
    let points: Vec<(f64, f64)> = reports.iter().map(point).collect();
    let mean = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let spread: f64 = points.iter().map(|(x, _)| (x - mean).powi(2)).sum();
    points.iter().map(|(x, y)| (x - mean) * y).sum::<f64>() / spread
}

/// Runs `scenario` with this many clusters and as many applications for each, with all invariants checked.
/// Each fault must be followed by an [`Act::Converged`]. `progress` is told of each recovery.
///
/// # Errors
/// As [`super::run`].
pub fn measure_scale(
    scenario: &Scenario,
    clusters: usize,
    seed: u64,
    progress: &dyn Fn(&Recovery),
) -> Result<ScaleReport, Box<Failure>> {
    let mut scenario = scenario.clone();
    scenario.users.apps = (scenario.users.apps * clusters).div_ceil(scenario.fleet.clusters);
    scenario.fleet.clusters = clusters;
    let began = Instant::now();
    let mut world = World::new(&scenario, seed, None, false);
    world.log = EventLog::without_text();
    let result = play(&mut world, &plan(&scenario, seed), progress);
    let at_s = seconds(world.now);
    match result {
        Ok((costs, recoveries)) => {
            let span = Span { simulated_s: at_s, took_s: began.elapsed().as_secs_f64() };
            Ok(ScaleReport { clusters, costs, recoveries, span })
        }
        Err(violation) => Err(Box::new(Failure { seed, violation, at_s, tail: world.log.tail() })),
    }
}

fn play(
    world: &mut World,
    (acts, end_s): &(Vec<TimedAct>, f64),
    progress: &dyn Fn(&Recovery),
) -> Result<(Vec<Cost>, Vec<Recovery>), Violation> {
    begin(world, acts, *end_s);
    let first_fault = acts.iter().find(|timed| timed.act != Act::Converged);
    let rest_end = micros(first_fault.map_or(*end_s, |timed| timed.at_s)).saturating_sub(1);
    run_until(world, rest_end.saturating_sub(REST))?;
    let before = Totals::of(world);
    run_until(world, rest_end)?;
    let rested = Totals::of(world);
    let mut costs = costs_at_rest(world, &before, &rested);
    let mut recoveries = Vec::new();
    for (fault, check) in acts.iter().zip(acts.iter().skip(1)) {
        let (after, lasts_s) = match fault.act {
            Act::CutShare { for_s, .. } => ("a cut", for_s),
            Act::LoseClusters { declared_after_s, .. } => ("the loss of clusters", declared_after_s),
            Act::EmptyHub { .. } => ("an emptied hub", 0.0),
            _ => continue,
        };
        let ends_s = fault.at_s + lasts_s;
        let took_s = time_to_converge(world, micros(ends_s), micros(check.at_s))?;
        let recovery = Recovery { after, took_s, budget_s: check.at_s - ends_s };
        progress(&recovery);
        recoveries.push(recovery);
    }
    costs.extend(costs_under_faults(world, &rested, &Totals::of(world)));
    await_convergence(world, *end_s)?;
    Ok((costs, recoveries))
}

/// Runs until `end`, and returns the seconds from `start` until the fleet has converged for good.
fn time_to_converge(world: &mut World, start: u64, end: u64) -> Result<f64, Violation> {
    let (mut now, mut converged_at) = (start, start + CHECK_INTERVAL);
    while now < end {
        now = (now + CHECK_INTERVAL).min(end);
        run_until(world, now)?;
        world.check_queues()?;
        if world.check_converged().is_err() || world.views_differ().is_some() {
            converged_at = now + CHECK_INTERVAL;
        }
    }
    Ok(seconds(converged_at - start))
}

/// The counters of all machines at one time.
struct Totals {
    at: u64,
    sent: Vec<(u64, u64)>,
    work: Vec<Work>,
}

impl Totals {
    fn of(world: &World) -> Self {
        Self { at: world.now, sent: world.sent.clone(), work: world.work.clone() }
    }

    /// Returns a machine's bytes, messages, events and scanned entries in a second, since `before`.
    fn rates(&self, before: &Self, host: usize) -> [f64; 4] {
        let counters =
            |it: &Self| [it.sent[host].0, it.sent[host].1, it.work[host].events, it.work[host].scanned];
        let (new, old) = (counters(self), counters(before));
        std::array::from_fn(|index| (new[index] - old[index]) as f64 / seconds(self.at - before.at))
    }
}

fn costs_at_rest(world: &World, before: &Totals, after: &Totals) -> Vec<Cost> {
    let rate = |index: usize| move |host: usize| after.rates(before, host)[index];
    let held = |count: fn(&Process) -> usize| {
        move |host: usize| world.machines[host].process.as_deref().map_or(0, count) as f64
    };
    let connections = held(|process| process.links.len());
    let facts = held(|process| process.knowledge.views.iter().map(|view| view.facts().count()).sum());
    // Every agent connects to the hub and tells it its facts. So the hub's connections and facts are linear
    // by nature, and so is every step that goes through them all.
    [
        cost_of_each(world, ("bytes sent at rest", "B/s"), &rate(0), Some(HUB_SLOPE_MAX)),
        cost_of_each(world, ("messages sent at rest", "in 1 s"), &rate(1), Some(HUB_SLOPE_MAX)),
        cost_of_each(world, ("events handled at rest", "in 1 s"), &rate(2), Some(HUB_SLOPE_MAX)),
        cost_of_each(world, ("entries scanned at rest", "in 1 s"), &rate(3), None),
        cost_of_each(world, ("connections", "open"), &connections, None),
        cost_of_each(world, ("facts held", "facts"), &facts, None),
    ]
    .concat()
}

/// A fault hits a share of the fleet, so the hub's work for it is linear by nature.
fn costs_under_faults(world: &World, before: &Totals, after: &Totals) -> Vec<Cost> {
    let rate = |index: usize| move |host: usize| after.rates(before, host)[index];
    [
        cost_of_each(world, ("bytes sent under faults", "B/s"), &rate(0), None),
        cost_of_each(world, ("events handled under faults", "in 1 s"), &rate(2), None),
    ]
    .concat()
}

/// Returns one cost of the mean agent, of the busiest, and of the first hub.
fn cost_of_each(
    world: &World,
    (name, unit): (&'static str, &'static str),
    value_of: &dyn Fn(usize) -> f64,
    hub_slope_max: Option<f64>,
) -> [Cost; 3] {
    let agents = world.nodes().filter(|(_, machine, _)| !machine.is_gone());
    let values: Vec<f64> = agents.map(|(host, ..)| value_of(host)).collect();
    let cost = |payer, value, slope_max| Cost { payer, name, unit, value, slope_max };
    [
        cost("member", values.iter().sum::<f64>() / values.len() as f64, Some(MEMBER_SLOPE_MAX)),
        cost("busiest member", values.iter().copied().fold(0.0, f64::max), None),
        cost("hub", value_of(0), hub_slope_max),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slope_is_the_exponent_of_growth() {
        let report = |clusters: usize| {
            let cost = |value| Cost { payer: "hub", name: "", unit: "", value, slope_max: None };
            let costs = vec![cost(7.0), cost(3.0 * (clusters as f64).sqrt())];
            ScaleReport { clusters, costs, recoveries: Vec::new(), span: Span::default() }
        };
        let reports = [10, 40, 1_000].map(report);
        assert!(slope(&reports, 0).abs() < 1e-9 && (slope(&reports, 1) - 0.5).abs() < 1e-9);
    }
}
