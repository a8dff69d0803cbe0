//! Rebalancing by learned use.
//!
//! The solver adds one number for each resource, so each part of the day is a resource of its own, with the copy's
//! highest use in that part. The finished plan is checked against the whole week.

use codeco_protocol::usage::{DAY_HOURS, MIB, Use, WEEK_HOURS};
use codeco_solver::{Problem, Resource};

use super::{Step, Survey, SurveyReplica};
use crate::ranking::score_scale::{LOAD_LEVELS, SAFETY_SHARE};
use crate::ranking::usage::{Expected, Load};

/// Number of parts of the day in which the solver adds up CPU.
const DAY_PARTS: usize = 4;
/// Number of the solver's resources for expected use: the parts of the day and memory, for each level of load.
pub(super) const RESOURCES: usize = (DAY_PARTS + 1) * LOAD_LEVELS.len();

/// The solver's weights for one millicore and one mebibyte above a level of load.
pub(super) struct LevelWeights {
    pub(super) cpu: u32,
    pub(super) memory: u32,
}

fn clamped(amount: u64) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX).min(i32::MAX.unsigned_abs())
}

/// Returns CPU for each part of the day, then memory.
fn amounts_of(expected: &Expected) -> [u64; DAY_PARTS + 1] {
    std::array::from_fn(|part| match part {
        DAY_PARTS => expected.peak_in(0..WEEK_HOURS).memory.0.div_ceil(MIB),
        _ => {
            expected
                .peak_in((0..WEEK_HOURS).filter(|hour| hour % DAY_HOURS * DAY_PARTS / DAY_HOURS == part))
                .cpu
                .0
        }
    })
}

impl Survey {
    fn expected_of(&self, running: &SurveyReplica) -> Expected {
        let known = self.expected.get(&running.replica).cloned();
        known.unwrap_or_else(|| Expected::flat(Use::of(&running.resources)))
    }

    /// Returns what is set aside on each node for others than the surveyed replicas.
    fn foreign_use(&self) -> Vec<Expected> {
        let mut foreign: Vec<_> = self.nodes.iter().map(|node| node.capacity.minus(&node.free)).collect();
        for running in &self.running {
            foreign[running.node] = foreign[running.node].minus(&running.resources);
        }
        foreign.iter().map(|resources| Expected::flat(Use::of(resources))).collect()
    }

    /// Returns the highest share of CPU or memory that each node is expected to use once `steps` are made.
    fn peak_shares(&self, steps: &[Step]) -> impl Iterator<Item = f64> {
        let mut loads = vec![Load::default(); self.nodes.len()];
        loads.iter_mut().zip(self.foreign_use()).for_each(|(load, foreign)| load.add(&foreign));
        for running in &self.running {
            let last_step = steps.iter().rfind(|step| step.replica == running.replica);
            let moved_to = last_step.and_then(|step| self.nodes.iter().position(|node| node.id == step.to.0));
            loads[moved_to.unwrap_or(running.node)].add(&self.expected_of(running));
        }
        self.nodes.iter().zip(loads).map(|(node, load)| {
            let peak = load.peak();
            let cpu = peak.cpu.as_f64() / node.capacity.cpu.as_f64().max(1.0);
            cpu.max(peak.memory.as_f64() / node.capacity.memory.as_f64().max(1.0))
        })
    }

    /// Returns `true` if some node is expected to use more than is safe.
    pub(super) fn expects_crowding(&self) -> bool {
        !self.expected.is_empty() && self.peak_shares(&[]).any(|share| share > SAFETY_SHARE)
    }

    /// Returns `true` if `steps` would take the nodes further beyond their capacity in some hour of the week.
    pub(super) fn adds_overload(&self, steps: &[Step]) -> bool {
        let overload = |steps| self.peak_shares(steps).map(|share| (share - 1.0).max(0.0)).sum::<f64>();
        !self.expected.is_empty() && overload(steps) > overload(&[])
    }

    /// Moves the cost of load from the promises, which still have to fit, to the expected use. `weights_of` gives
    /// the weights for a level's factor.
    // The casts of amounts saturate at zero.
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub(super) fn price_expected_use(&self, problem: &mut Problem, weights_of: impl Fn(f64) -> LevelWeights) {
        for promised in &mut problem.resources[..2 * LOAD_LEVELS.len()] {
            promised.weight = 0;
        }
        // The sum of all demands must fit the solver's numbers, however absurd a profile or a reported need is.
        let demand_max = u64::from(clamped(u64::MAX)) / self.running.len().max(1) as u64;
        let demand_of = |running| amounts_of(&self.expected_of(running)).map(|amount| amount.min(demand_max));
        let demands: Vec<_> = self.running.iter().map(demand_of).collect();
        let foreign: Vec<_> = self.foreign_use().iter().map(amounts_of).collect();
        for (share, factor) in LOAD_LEVELS {
            for part in 0..=DAY_PARTS {
                let is_memory = part == DAY_PARTS;
                let weight = if is_memory {
                    weights_of(factor).memory
                } else {
                    weights_of(factor / DAY_PARTS as f64).cpu
                };
                problem.resources.push(Resource { transient: false, weight });
                for (replica, demand) in problem.replicas.iter_mut().zip(&demands) {
                    replica.demand.push(clamped(demand[part]));
                }
                // Use is no promise, so any node can hold all of it.
                let total = clamped(demands.iter().map(|demand| demand[part]).sum());
                for (at, (node, surveyed)) in problem.nodes.iter_mut().zip(&self.nodes).enumerate() {
                    let size =
                        if is_memory { surveyed.capacity.memory.0 / MIB } else { surveyed.capacity.cpu.0 };
                    let taken = (foreign[at][part] as f64).max(size as f64 * self.share_assumed_on(at));
                    node.capacity.push(total);
                    node.safe.push(((size as f64 * share - taken) as u32).min(total));
                }
            }
        }
    }

    /// Returns the share of a node that counts as taken whatever runs there. On one that has just failed all load
    /// has a cost, so that no plan fills it merely because it is empty.
    pub(super) fn share_assumed_on(&self, node: usize) -> f64 {
        if self.failed_nodes.contains(&node) { LOAD_LEVELS[0].0 } else { 0.0 }
    }
}
