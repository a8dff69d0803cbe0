//! Generates pods that come and go, and computes their energy cost under a policy.

use std::f64::consts::TAU;

use super::Fleet;
use crate::policies::{Place, Pod, Policy};

/// Steps per hour and per day.
const STEPS_PER_HOUR: u32 = 12;
const STEPS_PER_DAY: u32 = 24 * STEPS_PER_HOUR;
/// Mean share of the fleet's CPU that pods request.
const REQUESTED_SHARE: f64 = 0.4;
/// Smallest and largest pod, in CPU units.
const CPU_RANGE: (f64, f64) = (50.0, 5000.0);
/// Mean lifetime in hours of a job and of a service, and the share of services among pods.
const MEAN_LIFETIME_HOURS: (f64, f64) = (2.0, 48.0);
const SERVICE_SHARE: f64 = 0.1;
/// Grams of carbon dioxide per kilowatt-hour: Germany's mean in the cloud providers' public tables.
const CARBON_INTENSITY: f64 = 319.0;
/// Relative amplitude of the carbon intensity: lowest at noon, highest at midnight. The public tables have
/// only means; this is the usual shape in grids with much solar power.
const SOLAR_AMPLITUDE: f64 = 0.25;

/// A pod and its lifetime.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TimedPod {
    /// The step at which the pod arrives.
    pub from: u32,
    /// The step at which the pod ends.
    pub to: u32,
    /// The pod's requests.
    pub pod: Pod,
    /// Peak usage as a fraction of the request, up to 1.2.
    pub peak_usage: f64,
}

/// Pods in order of arrival, and the length of the run.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PodSchedule {
    /// The pods.
    pub pods: Vec<TimedPod>,
    /// Number of five-minute steps. The first day is a warm-up and is not counted.
    pub steps: u32,
}

/// Energy cost and service quality of a run.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Totals {
    /// Energy, in kilowatt-hours.
    pub energy: f64,
    /// Carbon dioxide, in kilograms.
    pub carbon: f64,
    /// Share of the requested CPU time that could not be placed.
    pub unplaced: f64,
    /// Share of the used CPU time that exceeded the node's capacity.
    pub overloaded: f64,
    /// Number of pod moves.
    pub moves: u32,
}

impl Totals {
    /// Returns the share of work that was unplaced or exceeded its node's capacity.
    #[must_use]
    pub const fn badly_served(&self) -> f64 {
        self.unplaced + self.overloaded
    }
}

/// The daily cycle: 1 in the afternoon, -1 at night.
fn daily_cycle(step: u32) -> f64 {
    // The offset of nine hours puts the peak at 15:00.
    (TAU * (f64::from(step % STEPS_PER_DAY) / f64::from(STEPS_PER_DAY) - 0.375)).sin()
}

/// Generates pods for a fleet for `days` days, plus one day of warm-up.
#[must_use]
pub fn days(fleet: &Fleet, days: u32, seed: u64) -> PodSchedule {
    let mut random = fastrand::Rng::with_seed(seed);
    let steps = (days + 1) * STEPS_PER_DAY;
    let fleet_cpu: f64 = fleet.servers.iter().map(|server| f64::from(server.node.cpu)).sum();
    // Sizes are log-uniform; this is the mean of that distribution.
    let mean_size = (CPU_RANGE.1 - CPU_RANGE.0) / (CPU_RANGE.1 / CPU_RANGE.0).ln();
    let mean_hours = MEAN_LIFETIME_HOURS.0 * (1.0 - SERVICE_SHARE) + MEAN_LIFETIME_HOURS.1 * SERVICE_SHARE;
    // The arrivals per step that keep `REQUESTED_SHARE` of the fleet requested, by Little's law.
    let rate = REQUESTED_SHARE * fleet_cpu / mean_size / (mean_hours * f64::from(STEPS_PER_HOUR));
    let (mut pods, mut due) = (Vec::new(), 0.0);
    for from in 0..steps {
        // A Poisson process whose rate follows the daily cycle: each step adds its expected arrivals to
        // `due`, and each pod subtracts an exponentially distributed amount.
        // The rate swings by 60 % over the day.
        due += rate * (1.0 + 0.6 * daily_cycle(from));
        while due > 0.0 {
            // The logarithm is negative; the limit keeps it finite.
            due += random.f64().ln().max(-20.0);
            let is_service = random.f64() < SERVICE_SHARE;
            let mean = if is_service { MEAN_LIFETIME_HOURS.1 } else { MEAN_LIFETIME_HOURS.0 };
            let hours = -mean * random.f64().max(1e-9).ln();
            let cpu = CPU_RANGE.0 * (CPU_RANGE.1 / CPU_RANGE.0).powf(random.f64());
            let memory = cpu * (0.5 + random.f64());
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
            let (cpu, memory, lifetime_steps) =
                (cpu as u32, memory as u32, (hours * f64::from(STEPS_PER_HOUR)).ceil() as u32);
            let pod = Pod { cpu, memory, ..Pod::default() };
            pods.push(TimedPod {
                from,
                to: from + lifetime_steps,
                pod,
                peak_usage: 0.3 + 0.9 * random.f64(),
            });
        }
    }
    PodSchedule { pods, steps }
}

/// Runs a policy on the pods. It may move `budget` pods per hour. A pod that finds no room is dropped.
///
/// # Panics
/// Panics if the policy chooses a place without enough room.
#[must_use]
pub fn run_policy(fleet: &Fleet, schedule: &PodSchedule, policy: &mut dyn Policy, budget: usize) -> Totals {
    let mut cluster = fleet.cluster();
    let mut running: Vec<(TimedPod, Place)> = Vec::new();
    let mut arrivals = schedule.pods.iter().peekable();
    let mut utilization = vec![0.0; fleet.servers.len()];
    let (mut totals, mut requested_work, mut unplaced_work, mut used_cpu, mut excess_cpu) =
        (Totals::default(), 0.0, 0.0, 0.0, 0.0);
    for step in 0..schedule.steps {
        // The first day is a warm-up.
        let is_counted = step >= STEPS_PER_DAY;
        policy.measure(&utilization);
        running.retain(|(timed, place)| {
            let ends = timed.to <= step;
            if ends {
                cluster.remove(&timed.pod, *place);
            }
            !ends
        });
        while let Some(timed) = arrivals.next_if(|timed| timed.from <= step) {
            let work = f64::from(timed.pod.cpu) * f64::from(timed.to.min(schedule.steps) - step);
            requested_work += if is_counted { work } else { 0.0 };
            if let Some(place) = policy.choose(&cluster, &timed.pod) {
                assert!(cluster.place(&timed.pod, place).is_ok(), "{}: no room at {place:?}", policy.name());
                running.push((*timed, place));
            } else if is_counted {
                unplaced_work += work;
            }
        }
        let mut loads = vec![0.0; fleet.servers.len()];
        let mut awake = vec![false; fleet.servers.len()];
        // Pods use between half of their peak at night and all of it in the afternoon.
        let activity = 0.75 + 0.25 * daily_cycle(step);
        let load = |timed: &TimedPod| f64::from(timed.pod.cpu) * timed.peak_usage * activity;
        // Once per hour, the policy may move pods. `number` is an index into `running`.
        if step % STEPS_PER_HOUR == 0 {
            let places: Vec<(Pod, Place)> =
                running.iter().map(|(timed, place)| (timed.pod, *place)).collect();
            for (number, place) in policy.rearrange(&cluster, &places, budget).into_iter().take(budget) {
                let (timed, old) = running[number];
                cluster.remove(&timed.pod, old);
                assert!(cluster.place(&timed.pod, place).is_ok(), "{}: no room at {place:?}", policy.name());
                running[number].1 = place;
                totals.moves += u32::from(is_counted);
                // A moved pod runs on both nodes for one step.
                loads[old.node.index()] += load(&timed);
                awake[old.node.index()] = true;
            }
        }
        for (timed, place) in &running {
            loads[place.node.index()] += load(timed);
            awake[place.node.index()] = true;
        }
        let shares = loads.iter().zip(&fleet.servers).map(|(load, server)| load / f64::from(server.node.cpu));
        utilization = shares.collect();
        if !is_counted {
            continue;
        }
        let mut watts = 0.0;
        for (server, (load, is_awake)) in fleet.servers.iter().zip(loads.iter().zip(&awake)) {
            let capacity = f64::from(server.node.cpu);
            used_cpu += load;
            excess_cpu += (load - capacity).max(0.0);
            watts += if *is_awake || fleet.is_always_on { server.curve.power(load / capacity) } else { 0.0 };
        }
        let energy = watts / 1e3 / f64::from(STEPS_PER_HOUR);
        totals.energy += energy;
        // Shifting the cycle by three hours moves its peak, the lowest carbon intensity, to noon.
        totals.carbon +=
            energy * CARBON_INTENSITY * (1.0 - SOLAR_AMPLITUDE * daily_cycle(step + STEPS_PER_DAY / 8)) / 1e3;
    }
    Totals {
        unplaced: unplaced_work / f64::max(requested_work, 1.0),
        overloaded: excess_cpu / f64::max(used_cpu, 1.0),
        ..totals
    }
}
