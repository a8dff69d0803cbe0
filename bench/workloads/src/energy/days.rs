//! Generates pods that come and go, and computes their energy cost under a policy.

use std::f64::consts::TAU;

use super::Fleet;
use crate::policies::{Place, Pod, Policy};

/// Steps per hour and per day.
const HOUR: u32 = 12;
const DAY: u32 = 24 * HOUR;
/// Mean share of the fleet's CPU that pods request.
const FILL: f64 = 0.4;
/// Smallest and largest pod, in CPU units.
const SIZES: (f64, f64) = (50.0, 5000.0);
/// Mean lifetime in hours of a job and of a service, and the share of services among pods.
const HOURS: (f64, f64) = (2.0, 48.0);
const SERVICES: f64 = 0.1;
/// Grams of carbon dioxide per kilowatt-hour: Germany's mean in the cloud providers' public tables.
const CARBON: f64 = 319.0;
/// Relative amplitude of the carbon intensity: lowest at noon, highest at midnight. The public tables have
/// only means; this is the usual shape in grids with much solar power.
const SOLAR: f64 = 0.25;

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
fn wave(step: u32) -> f64 {
    (TAU * (f64::from(step % DAY) / f64::from(DAY) - 0.375)).sin()
}

/// Generates pods for a fleet for `days` days, plus one day of warm-up.
#[must_use]
pub fn days(fleet: &Fleet, days: u32, seed: u64) -> PodSchedule {
    let mut random = fastrand::Rng::with_seed(seed);
    let steps = (days + 1) * DAY;
    let all: f64 = fleet.servers.iter().map(|server| f64::from(server.node.cpu)).sum();
    let mean_size = (SIZES.1 - SIZES.0) / (SIZES.1 / SIZES.0).ln();
    let mean_hours = HOURS.0 * (1.0 - SERVICES) + HOURS.1 * SERVICES;
    let rate = FILL * all / mean_size / (mean_hours * f64::from(HOUR));
    let (mut pods, mut due) = (Vec::new(), 0.0);
    for from in 0..steps {
        due += rate * (1.0 + 0.6 * wave(from));
        while due > 0.0 {
            due += random.f64().ln().max(-20.0);
            let is_service = random.f64() < SERVICES;
            let mean = if is_service { HOURS.1 } else { HOURS.0 };
            let hours = -mean * random.f64().max(1e-9).ln();
            let cpu = SIZES.0 * (SIZES.1 / SIZES.0).powf(random.f64());
            let memory = cpu * (0.5 + random.f64());
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
            let (cpu, memory, lasts) = (cpu as u32, memory as u32, (hours * f64::from(HOUR)).ceil() as u32);
            let pod = Pod { cpu, memory, ..Pod::default() };
            pods.push(TimedPod { from, to: from + lasts, pod, peak_usage: 0.3 + 0.9 * random.f64() });
        }
    }
    PodSchedule { pods, steps }
}

/// Runs a policy on the pods. It may move `budget` pods per hour. A pod that finds no room is dropped.
///
/// # Panics
/// Panics if the policy chooses a place without enough room.
#[must_use]
pub fn run_policy(fleet: &Fleet, days: &PodSchedule, policy: &mut dyn Policy, budget: usize) -> Totals {
    let mut cluster = fleet.cluster();
    let mut running: Vec<(TimedPod, Place)> = Vec::new();
    let mut coming = days.pods.iter().peekable();
    let mut measured = vec![0.0; fleet.servers.len()];
    let (mut totals, mut asked, mut lost, mut used, mut over) = (Totals::default(), 0.0, 0.0, 0.0, 0.0);
    for step in 0..days.steps {
        let counts = step >= DAY;
        policy.measure(&measured);
        running.retain(|(day, place)| {
            let ends = day.to <= step;
            if ends {
                cluster.remove(&day.pod, *place);
            }
            !ends
        });
        while let Some(day) = coming.next_if(|day| day.from <= step) {
            let work = f64::from(day.pod.cpu) * f64::from(day.to.min(days.steps) - step);
            asked += if counts { work } else { 0.0 };
            if let Some(place) = policy.choose(&cluster, &day.pod) {
                assert!(cluster.place(&day.pod, place).is_ok(), "{}: no room at {place:?}", policy.name());
                running.push((*day, place));
            } else if counts {
                lost += work;
            }
        }
        let mut loads = vec![0.0; fleet.servers.len()];
        let mut awake = vec![false; fleet.servers.len()];
        let busy = 0.75 + 0.25 * wave(step);
        let load = |day: &TimedPod| f64::from(day.pod.cpu) * day.peak_usage * busy;
        if step % HOUR == 0 {
            let places: Vec<(Pod, Place)> = running.iter().map(|(day, place)| (day.pod, *place)).collect();
            for (number, place) in policy.rearrange(&cluster, &places, budget).into_iter().take(budget) {
                let (day, old) = running[number];
                cluster.remove(&day.pod, old);
                assert!(cluster.place(&day.pod, place).is_ok(), "{}: no room at {place:?}", policy.name());
                running[number].1 = place;
                totals.moves += u32::from(counts);
                // A moved pod runs on both nodes for one step.
                loads[old.node.index()] += load(&day);
                awake[old.node.index()] = true;
            }
        }
        for (day, place) in &running {
            loads[place.node.index()] += load(day);
            awake[place.node.index()] = true;
        }
        let shares = loads.iter().zip(&fleet.servers).map(|(load, server)| load / f64::from(server.node.cpu));
        measured = shares.collect();
        if !counts {
            continue;
        }
        let mut watts = 0.0;
        for (server, (load, is_awake)) in fleet.servers.iter().zip(loads.iter().zip(&awake)) {
            let has = f64::from(server.node.cpu);
            used += load;
            over += (load - has).max(0.0);
            watts += if *is_awake || fleet.is_always_on { server.curve.power(load / has) } else { 0.0 };
        }
        let energy = watts / 1e3 / f64::from(HOUR);
        totals.energy += energy;
        totals.carbon += energy * CARBON * (1.0 - SOLAR * wave(step + DAY / 8)) / 1e3;
    }
    Totals { unplaced: lost / f64::max(asked, 1.0), overloaded: over / f64::max(used, 1.0), ..totals }
}
