//! Ranking by learned use: a node's expected load is the sum of its copies' weeks, hour by hour.
//!
//! With it, the parts `load` and `room` count what copies use in place of what they request. Without it, scores are
//! bit-identical to those of a fleet that does not learn.

use std::sync::Arc;

use codeco_protocol::api::PlaceFigures;
use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::{HourOfWeek, MIB, Maturity, Use, WEEK_HOURS, Week};

use super::advice;
use super::score::{Candidate, Part, SAFETY_SHARE, Site};

/// Name of the part for use beyond both the safe share and the promises.
pub const PART: &str = "use";
/// A node that has just failed counts as at least this full. A quarter of all outages recur within a day
/// (InfiniteHBD, SIGCOMM 2025), and the node would otherwise be preferred because it is empty.
pub const FAILED_NODE_SHARE: f64 = 0.7;
/// The excess that counts as much as an average replica.
const EXCESS_UNIT: f64 = 0.1;

/// The expected use of one copy in each hour: its week, but no less than a floor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    week: Option<Arc<Week>>,
    floor: Use,
}

impl Expected {
    /// Returns the expectation for a copy with `request`. Without a day of history, that is the floor.
    #[must_use]
    pub fn new(week: Option<&Arc<Week>>, request: Use) -> Self {
        match week {
            Some(week) if week.maturity > Maturity::Short => {
                Self { week: Some(Arc::clone(week)), floor: Use::default() }
            }
            Some(week) => Self::flat(request.max_each(week.peak())),
            None => Self::flat(request),
        }
    }

    /// Returns the expectation of the same use in every hour.
    #[must_use]
    pub fn flat(floor: Use) -> Self {
        Self { week: None, floor }
    }

    /// Raises the floor.
    #[must_use]
    pub fn at_least(self, floor: Use) -> Self {
        Self { floor: self.floor.max_each(floor), ..self }
    }

    /// Returns the week, if it counts.
    #[must_use]
    pub fn week(&self) -> Option<&Week> {
        self.week.as_deref()
    }

    /// Returns the mean of the hourly peaks.
    #[must_use]
    pub fn mean(&self) -> Use {
        self.week().map_or_default(Week::mean).max_each(self.floor)
    }

    /// Returns the highest use in the given hours of the week.
    #[must_use]
    pub fn peak_in(&self, hours: impl Iterator<Item = usize>) -> Use {
        let in_hour = |hour: usize| self.week().map(|week| amounts(week.cpu[hour], week.memory[hour]));
        hours.filter_map(in_hour).fold(self.floor, Use::max_each)
    }
}

fn amounts(millicores: u32, mebibytes: u32) -> Use {
    Use { cpu: MilliCpu(millicores.into()), memory: Bytes(u64::from(mebibytes) * MIB) }
}

fn narrow(amount: u64) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

/// The expected load of a node in each hour of the week, in millicores and mebibytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Load {
    cpu: [u32; WEEK_HOURS],
    memory: [u32; WEEK_HOURS],
}

impl Default for Load {
    fn default() -> Self {
        Self { cpu: [0; WEEK_HOURS], memory: [0; WEEK_HOURS] }
    }
}

impl Load {
    /// Adds one copy.
    pub fn add(&mut self, copy: &Expected) {
        const NONE: &[u32; WEEK_HOURS] = &[0; WEEK_HOURS];
        let add = |sums: &mut [u32; WEEK_HOURS], peaks: &[u32; WEEK_HOURS], floor: u32| {
            for (sum, peak) in sums.iter_mut().zip(peaks) {
                *sum = sum.saturating_add(floor.max(*peak));
            }
        };
        let week = copy.week();
        add(&mut self.cpu, week.map_or(NONE, |week| &week.cpu), narrow(copy.floor.cpu.0));
        let memory_floor = narrow(copy.floor.memory.0.div_ceil(MIB));
        add(&mut self.memory, week.map_or(NONE, |week| &week.memory), memory_floor);
    }

    /// Returns the highest load of each resource.
    #[must_use]
    pub fn peak(&self) -> Use {
        let highest = |hours: &[u32]| hours.iter().copied().max().unwrap_or(0);
        amounts(highest(&self.cpu), highest(&self.memory))
    }

    /// Returns the highest load of this and `other` together, and the first hour with the highest load of CPU.
    #[must_use]
    pub fn peak_with(&self, other: &Self) -> (Use, HourOfWeek) {
        fn sums(one: &[u32], other: &[u32]) -> impl Iterator<Item = u32> {
            one.iter().zip(other).map(|(one, other)| one.saturating_add(*other))
        }
        let cpu = sums(&self.cpu, &other.cpu).fold(0, u32::max);
        let memory = sums(&self.memory, &other.memory).fold(0, u32::max);
        let hour = sums(&self.cpu, &other.cpu).position(|sum| sum == cpu);
        (amounts(cpu, memory), HourOfWeek(hour.unwrap_or(0)))
    }
}

/// The expected load of a node with the replica on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpectedPeak {
    /// The highest load of the week.
    pub peak: Use,
    /// The hour with the highest load of CPU.
    pub hour: HourOfWeek,
    /// The replica's own mean use.
    pub own: Use,
}

/// The inputs that learning adds to a candidate. The default adds nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SiteUsage {
    /// The node's promise to the replica, if that is less than its request.
    pub promise: Option<Use>,
    /// The node's expected load, if profiles are in use.
    pub expected: Option<ExpectedPeak>,
    /// True if the node has come back from an unplanned outage within the last day.
    pub has_failed: bool,
}

impl Site {
    /// Returns what the site would promise a replica that requests `wanted`.
    #[must_use]
    pub fn promise_for(&self, wanted: &Resources) -> Resources {
        self.usage.promise.map_or_else(|| wanted.clone(), |promise| promise.within(wanted))
    }

    /// Returns the shares of CPU and memory that `amount` is of the site.
    pub(crate) fn shares_of(&self, amount: Use) -> [f64; 2] {
        let share = |part: f64, total: f64| if total > 0.0 { part / total } else { 1.0 };
        [
            share(amount.cpu.as_f64(), self.capacity.cpu.as_f64()),
            share(amount.memory.as_f64(), self.capacity.memory.as_f64()),
        ]
    }

    /// Returns the state that the site would have with a replica that requests `wanted`.
    #[allow(clippy::cast_possible_truncation, reason = "a share is shown with three digits")]
    pub(crate) fn figures(&self, wanted: &Resources) -> PlaceFigures {
        let [cpu, memory] = match self.usage.expected {
            Some(expected) => self.shares_of(expected.peak),
            None => self.promised_shares(wanted),
        };
        let mut delays = self.partners.iter().map(|partner| partner.delay);
        let sum_us = delays.try_fold(0_u64, |sum, delay| Some(sum.saturating_add(delay?.one_way.0)));
        PlaceFigures {
            cpu_share: cpu as f32,
            memory_share: memory as f32,
            by_learned_use: self.usage.expected.is_some(),
            has_failed: self.usage.has_failed,
            delay_us: sum_us.and_then(|sum| sum.checked_div(self.partners.len() as u64)),
        }
    }

    /// Returns the shares of CPU and memory that are promised with the replica on the site.
    fn promised_shares(&self, wanted: &Resources) -> [f64; 2] {
        let before = self.shares_of(Use::of(&self.capacity).beyond(Use::of(&self.free)));
        let added = self.shares_of(self.usage.promise.unwrap_or_else(|| Use::of(wanted)));
        [before[0] + added[0], before[1] + added[1]]
    }

    /// Returns the millicores and bytes of the replica's promise that lie beyond both the safe share and the expected
    /// peak. If they cost nothing, idle replicas would take all promises of the coolest nodes, and busy ones that come
    /// later would fit only on hot nodes (`codeco-bench packing`).
    pub(crate) fn excess_promise(&self, wanted: &Resources) -> [f64; 2] {
        let Some(expected) = self.usage.expected else { return [0.0; 2] };
        let promise = self.usage.promise.unwrap_or_else(|| Use::of(wanted));
        let excess = |capacity: f64, free: f64, promise: f64, peak: f64| {
            (capacity - free + promise - peak.max(capacity * SAFETY_SHARE)).clamp(0.0, promise)
        };
        let Self { capacity, free, .. } = self;
        [
            excess(
                capacity.cpu.as_f64(),
                free.cpu.as_f64(),
                promise.cpu.as_f64(),
                expected.peak.cpu.as_f64(),
            ),
            excess(
                capacity.memory.as_f64(),
                free.memory.as_f64(),
                promise.memory.as_f64(),
                expected.peak.memory.as_f64(),
            ),
        ]
    }

    /// Returns the share by which the expected peak exceeds both the safe share and the promises.
    fn excess_use(&self, wanted: &Resources) -> f64 {
        let Some(expected) = self.usage.expected else { return 0.0 };
        let limits = self.promised_shares(wanted).map(|share| share.max(SAFETY_SHARE));
        let peaks = self.shares_of(expected.peak);
        (peaks[0] - limits[0]).max(peaks[1] - limits[1]).max(0.0)
    }
}

/// Notes what `load` has counted, and adds the part `use` if some node would run hot. A profile that packs gives
/// `load` next to no weight, so only this part keeps its peaks apart. `candidates` are in the order of `sites`.
pub(super) fn add(candidates: &mut [Candidate], sites: &[Site], wanted: &Resources, profile: Profile) {
    if sites.iter().all(|site| site.usage == SiteUsage::default()) {
        return;
    }
    let mut feasible: Vec<_> =
        candidates.iter_mut().zip(sites).filter(|(it, _)| it.filter_reason.is_none()).collect();
    let is_any_hot = feasible.iter().any(|(_, site)| site.excess_use(wanted) > 0.0);
    for (candidate, site) in &mut feasible {
        if let Some(load) = candidate.parts.first_mut() {
            load.note = match site.usage {
                SiteUsage { has_failed: true, .. } => {
                    Some("it failed within the last day, so it counts as 70 % full")
                }
                SiteUsage { expected: Some(_), .. } => Some("by learned use"),
                _ => load.note,
            };
        }
        if is_any_hot {
            let raw = site.excess_use(wanted);
            let normalized = raw / EXCESS_UNIT;
            let weight = advice::weight(profile);
            let contribution = normalized * weight;
            let note = Some("learned usage above the safe share and the reservations");
            candidate.total += contribution;
            candidate.parts.push(Part {
                name: PART,
                raw,
                unit: "share",
                normalized,
                weight,
                contribution,
                note,
            });
        }
    }
}
