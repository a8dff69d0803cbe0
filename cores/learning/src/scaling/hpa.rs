//! The rule of Kubernetes' Horizontal Pod Autoscaler (HPA), with its defaults.
//!
//! Source: «Horizontal Pod Autoscaling» in the documentation of Kubernetes, sections «Algorithm details» and «Default
//! behavior». The load is a total, so the HPA's allowances for pods without metrics have no part here.

use super::highest::Highest;
use super::replicas;

/// The count stays while use is within this share of the target.
const TOLERANCE: f64 = 0.1;
/// The count falls only to the highest recommendation of this many steps: 300 seconds.
pub(super) const STABILISATION_STEPS: u32 = 5;
/// In each period of 15 seconds the count may double, or rise by this many if that is more.
const RISE_PER_PERIOD: u32 = 4;
const PERIODS_PER_STEP: u32 = 4;

/// The memory of the HPA's rule.
#[derive(Debug, Clone, Default)]
pub struct Hpa {
    recommendations: Highest,
}

impl Hpa {
    /// Returns the count that follows `count` at this load, before any limits.
    pub fn step(&mut self, load: f64, count: u32, target: f64) -> u32 {
        let needed = load / target;
        let is_tolerated = (needed - f64::from(count)).abs() <= TOLERANCE * f64::from(count);
        let recommended = if is_tolerated { count } else { replicas(needed) };
        let highest = replicas(self.recommendations.push(recommended.into(), STABILISATION_STEPS));
        let after_period = |count: u32, _| count.saturating_add(count.max(RISE_PER_PERIOD));
        let reachable = (0..PERIODS_PER_STEP).fold(count, after_period);
        recommended.max(highest.min(count)).min(reachable)
    }
}
