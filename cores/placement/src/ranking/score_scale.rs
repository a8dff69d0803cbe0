//! The scale of scores. The *objective* is the cost of a cluster's whole placement: a sum of *terms* for
//! load, spread, delay, power and price. This file computes a replica's contribution to each term, and the
//! values for an average replica.
//!
//! The planner, which optimizes all replicas of a cluster (`rebalance/terms.rs`), and the choice of a node
//! for one replica use the same scale. Each part of a node's score is the increase of the term of the same
//! name, in units of an average replica.
//!
//! Scaling by the replica's own size gains nothing in our benchmarks.

use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Micros, MilliWatts};
use codeco_protocol::usage::Use;

use crate::ranking::score::{DELAY_REFERENCE, PART_COUNT, Site};
use crate::ranking::usage::FAILED_NODE_SHARE;

/// Share of a resource that is safe to use; load above it has an extra weight of four.
pub const SAFETY_SHARE: f64 = 0.8;
/// Load thresholds, as shares of a node, each with the weight of the load above it.
pub(crate) const LOAD_LEVELS: [(f64, f64); 2] = [(0.5, 1.0), (SAFETY_SHARE, 4.0)];
/// Extra weight of the delay above a channel's limit.
pub(crate) const EXCESS_DELAY_WEIGHT: f64 = 4.0;
/// Sets the unit of the load term: the term is 1 if the weighted load above [`LOAD_LEVELS`] is this share of
/// all CPU requests.
const LOAD_UNIT_SHARE: f64 = 0.25;
/// Lower bound on a term's divisor, as a share of the number of replicas or channels.
const DIVISOR_FLOOR: f64 = 0.1;
/// A node's load is assumed to vary by up to this share of its capacity while a replica is there. So an
/// emptier node always scores a little better.
const LOAD_SWING: f64 = 0.5;

/// Minimum CPU use assumed for a replica, in millicores. A replica that requests nothing still uses some.
const CPU_REQUEST_MIN: f64 = 10.0;

/// Totals over a cluster that do not depend on the placement of its replicas.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ClusterTotals {
    nodes: f64,
    /// Total capacity: CPU in millicores, and memory in bytes.
    millicores: f64,
    memory: f64,
    /// Power of idle nodes, in mW.
    idle_power: f64,
    /// Power per millicore in mW, summed over nodes: without idle power, and with it.
    dynamic_power: f64,
    full_power: f64,
    /// Number of nodes whose power is known.
    nodes_with_power: f64,
    /// The price of a core summed over nodes, and the number of nodes that have a price.
    price: f64,
    nodes_with_price: f64,
    replicas: f64,
    /// Total CPU requests of all replicas, in millicores.
    demand: f64,
    /// Number of replica pairs within the same service.
    sibling_pairs: f64,
    /// Number of communicating replica pairs.
    channel_pairs: f64,
    // The cluster's mean delay divided by the pair's limit, summed over those pairs.
    delay_in_limits: f64,
}

#[allow(clippy::cast_precision_loss)]
impl ClusterTotals {
    /// Adds a node.
    pub fn add_node(
        &mut self,
        capacity: &Resources,
        power: Option<(MilliWatts, MilliWatts)>,
        price: Option<u64>,
    ) {
        self.nodes += 1.0;
        self.millicores += capacity.cpu.as_f64();
        self.memory += capacity.memory.as_f64();
        if let Some((idle, full)) = power {
            let millicores = capacity.cpu.as_f64().max(1.0);
            self.idle_power += idle.as_f64();
            self.dynamic_power += full.saturating_sub(idle).as_f64() / millicores;
            self.full_power += full.as_f64() / millicores;
            self.nodes_with_power += 1.0;
        }
        if let Some(price) = price {
            self.price += price as f64;
            self.nodes_with_price += 1.0;
        }
    }

    /// Adds a service with `replicas` replicas that request `demand` millicores in total.
    pub fn add_service(&mut self, replicas: f64, demand: f64) {
        self.replicas += replicas;
        self.demand += demand;
        self.sibling_pairs += replicas * (replicas - 1.0) / 2.0;
    }

    /// Adds a channel between `pairs` replica pairs, in a cluster whose mean delay is `mean`.
    pub fn add_channel(&mut self, pairs: f64, limit: Option<Micros>, mean: f64) {
        self.channel_pairs += pairs;
        self.delay_in_limits += pairs * mean / limit_of(limit);
    }

    /// The unit of the load term, in millicores above [`LOAD_LEVELS`].
    pub(crate) fn load(&self) -> f64 {
        self.demand * LOAD_UNIT_SHARE
    }

    /// The conversion factor from bytes of memory to millicores.
    pub(crate) fn memory(&self) -> f64 {
        self.millicores / self.memory.max(1.0)
    }

    /// The unit of the spread term, in pairs of copies on the same node.
    pub(crate) fn spread(&self) -> f64 {
        (self.sibling_pairs / self.nodes.max(1.0)).max(self.replicas.max(1.0) * DIVISOR_FLOOR)
    }

    /// The unit of the delay term, in multiples of the delay limits.
    pub(crate) fn delay(&self) -> f64 {
        self.delay_in_limits.max(self.channel_pairs.max(1.0) * DIVISOR_FLOOR)
    }

    /// The unit of the power term, in mW.
    pub(crate) fn power(&self) -> f64 {
        self.idle_power + self.demand * self.dynamic_power / self.nodes.max(1.0)
    }

    /// The unit of the price term, in millicores times the price of a core.
    pub(crate) fn price(&self) -> f64 {
        self.demand * self.price / self.nodes.max(1.0)
    }

    /// Returns the units of the terms for an average replica.
    #[must_use]
    pub fn score_scale(&self) -> ScoreScale {
        let replicas = self.replicas.max(1.0);
        let mean_request = self.demand / replicas;
        // Dividing by 1,000 turns millicores into cores here, and mW into W below.
        let load = (self.load() / replicas).max(CPU_REQUEST_MIN * LOAD_UNIT_SHARE) / 1_000.0;
        ScoreScale {
            memory: self.memory(),
            // In the order of the parts: load, room, spread, channel delay, energy, bid, cost.
            parts: [
                load,
                load,
                self.spread() / replicas,
                self.delay() / replicas,
                // This differs from the cluster's power term, which includes the idle power of unused nodes.
                mean_request * self.full_power / self.nodes_with_power.max(1.0) / 1_000.0,
                1.0,
                mean_request * self.price / self.nodes_with_price.max(1.0) / 1_000.0,
            ],
        }
    }
}

/// The value of each score part for an average replica of the cluster. Node scores are normalized by these
/// values.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ScoreScale {
    /// The conversion factor from bytes of memory to millicores.
    memory: f64,
    /// The values, in the order and units of the score parts.
    pub(crate) parts: [f64; PART_COUNT],
}

impl ScoreScale {
    /// Returns the increase of each term if a replica were placed on `site`, in the order of the parts. A
    /// value is `None` if its input is unknown.
    pub(crate) fn raw_values(&self, site: &Site, wanted: &Resources) -> [Option<f64>; PART_COUNT] {
        let promised = Use::of(&site.capacity).beyond(Use::of(&site.free));
        let (used, added) = match site.usage.expected {
            Some(expected) => (expected.peak.beyond(expected.own), expected.own),
            None => (promised, Use::of(wanted)),
        };
        let share_min = if site.usage.has_failed { FAILED_NODE_SHARE } else { 0.0 };
        // A resource as (capacity, used, to be added).
        let usage =
            |capacity: f64, used: f64, add: f64| (capacity.max(1.0), used.max(capacity * share_min), add);
        let cpu =
            usage(site.capacity.cpu.as_f64(), used.cpu.as_f64(), added.cpu.as_f64().max(CPU_REQUEST_MIN));
        let memory = usage(site.capacity.memory.as_f64(), used.memory.as_f64(), added.memory.as_f64());
        let load_increase = |swing: f64| {
            let rise = |(capacity, used, add): (f64, f64, f64)| {
                capacity
                    * (weighted_load((used + add) / capacity, swing) - weighted_load(used / capacity, swing))
            };
            (rise(cpu) + rise(memory) * self.memory) / 1_000.0
        };
        // `steady` is the part `load`; the difference that variation makes is the part `room`.
        let (steady, varying) = (load_increase(0.0), load_increase(LOAD_SWING));
        // Unused promises are no load, but they take the room of later replicas.
        let [millicores, bytes] = site.excess_promise(wanted);
        let unused = (millicores + bytes * self.memory) / 1_000.0;
        [
            Some(steady),
            Some(varying - steady + unused),
            Some(f64::from(site.copies)),
            site.distance(),
            site.expected_power.map(|draws| draws.as_f64() / 1_000.0),
            Some(0.0),
            site.price(),
        ]
    }
}

/// Returns the expected weighted load of a node whose usage is uniformly distributed within `swing` of
/// `share`.
fn weighted_load(share: f64, swing: f64) -> f64 {
    // The expected excess over a level, if the range lies wholly above it, wholly below it, or across it.
    let expected_excess = |level: f64| match share - level {
        margin if margin >= swing => margin,
        margin if margin <= -swing => 0.0,
        margin => (margin + swing).powi(2) / (4.0 * swing),
    };
    LOAD_LEVELS.iter().map(|(level, factor)| factor * expected_excess(*level)).sum()
}

/// Returns the weighted delay of a channel, in multiples of its limit.
pub(crate) fn delay_in_limits(delay: Micros, limit: Option<Micros>) -> f64 {
    let ratio = delay.as_f64() / limit_of(limit);
    if limit.is_some() { ratio + EXCESS_DELAY_WEIGHT * (ratio - 1.0).max(0.0) } else { ratio }
}

/// Returns a channel's delay limit in microseconds, or the reference delay if it has none.
pub(crate) fn limit_of(limit: Option<Micros>) -> f64 {
    limit.unwrap_or(DELAY_REFERENCE).as_f64().max(1.0)
}
