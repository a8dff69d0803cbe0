//! One complete run of a scenario with a seed: a fault phase, and then a wait for the fleet to converge.
//!
//! An act is a fault, a user request or an operator command. Its field `lot` is its own random seed.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;

use super::acts::{micros, seconds};
use super::counts::Counts;
use super::kpis::KpiResult;
use super::planted::PlantedDefect;
use super::scenario::{Act, Scenario, TimedAct};
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::engine::log::fold;
use crate::engine::tally::Tally;
use crate::places::Scene;

/// The interval between convergence checks, in microseconds: it grows by this much with each machine.
const CHECK_INTERVAL_PER_MACHINE: u64 = 100;
/// The shortest interval between convergence checks, in microseconds.
const CHECK_INTERVAL_MIN: u64 = 100_000;

/// Options of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct SimulationOptions {
    /// True to print every event.
    pub trace: bool,
    /// A deliberately planted defect.
    pub planted: Option<PlantedDefect>,
}

/// The result of a run without violations.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// Digest of the event log and of all disks.
    pub digest: u64,
    /// Event counters.
    pub counts: Counts,
    /// Virtual time from the end of faults until lasting convergence, in seconds.
    pub settled: Convergence<f64>,
    /// Simulated time, in seconds.
    pub simulated_s: f64,
    /// Most copies moved by one cluster within a second.
    pub peak_moves_per_second: u64,
    /// For each kind of message: its name, the bytes sent and the messages sent.
    pub traffic: Vec<(&'static str, u64, u64)>,
    /// The values of the scenario's KPIs.
    pub kpis: Vec<KpiResult>,
}

/// A failed run.
#[derive(Debug, Clone, thiserror::Error)]
#[error("seed {seed}: {violation}\nlast events:\n{}", .tail.join("\n"))]
pub struct Failure {
    /// The run's seed.
    pub seed: u64,
    /// The violated invariant.
    pub violation: Violation,
    /// Virtual time of the violation, in seconds.
    pub at_s: f64,
    /// The last lines of the event log.
    pub tail: Vec<String>,
}

/// Returns all acts of a run and the end of its fault phase: the scenario's explicit acts, plus random ones
/// drawn at its rates.
#[must_use]
pub fn plan(scenario: &Scenario, seed: u64) -> (Vec<TimedAct>, f64) {
    // The constant makes this random stream differ from the world's, which has the same seed.
    let mut rng = fastrand::Rng::with_seed(seed ^ 0x5eed_0fac);
    let (begin, (min_duration, max_duration)) = (scenario.faults.begin_s, scenario.faults.last_s);
    let end = begin + min_duration + (max_duration - min_duration) * rng.f64();
    let mut acts = scenario.acts.clone();
    // `draw` adds acts built by `make` at random times of the fault phase, `per_minute` on average.
    let mut draw =
        |per_minute: f64, make: &mut dyn FnMut(&mut fastrand::Rng) -> Act, rng: &mut fastrand::Rng| {
            if per_minute <= 0.0 {
                return;
            }
            let mut time = begin;
            loop {
                // Poisson arrivals.
                time += -(1.0 - rng.f64()).ln() * 60.0 / per_minute;
                if time >= end {
                    break;
                }
                acts.push(TimedAct { at_s: (time * 1e6).round() / 1e6, act: make(rng) });
            }
        };
    let total: u32 = scenario.faults.mix.iter().map(|(_, weight)| weight).sum();
    if total > 0 {
        let mix = &scenario.faults.mix;
        let mut fault = |rng: &mut fastrand::Rng| {
            // Weighted choice: subtract each weight until the pick falls within one.
            let mut pick = rng.u32(0..total);
            let kind = mix.iter().find(|(_, weight)| {
                let is_picked = pick < *weight;
                pick = pick.saturating_sub(*weight);
                is_picked
            });
            let kind = kind.map_or(mix[0].0, |(kind, _)| *kind);
            Act::Fault { kind, lot: rng.u64(0..1 << 48) }
        };
        draw(scenario.faults.per_minute, &mut fault, &mut rng);
    }
    let mut user = |rng: &mut fastrand::Rng| Act::User { lot: rng.u64(0..1 << 48) };
    draw(scenario.users.requests_per_minute, &mut user, &mut rng);
    let mut jump = |rng: &mut fastrand::Rng| Act::JumpClocks { lot: rng.u64(0..1 << 48) };
    draw(scenario.faults.clock_jumps_per_minute, &mut jump, &mut rng);
    if !scenario.acts_only {
        acts.extend(scenario.journeys(seed, end));
    }
    acts.sort_by(|a, b| a.at_s.total_cmp(&b.at_s));
    let last = acts.last().map_or(0.0, |timed| timed.at_s);
    // The fault phase lasts until just after the last act.
    (acts, end.max(last + 0.1))
}

/// Runs `scenario` with `seed`.
///
/// # Errors
/// [`Failure`] with the violated invariant and the last events.
pub fn run(scenario: &Scenario, seed: u64, options: SimulationOptions) -> Result<Outcome, Box<Failure>> {
    let (acts, end_s) = plan(scenario, seed);
    run_plan(scenario, seed, &acts, end_s, options)
}

/// Runs the given acts, ignoring the scenario's own rates.
///
/// # Errors
/// As [`run`].
pub fn run_plan(
    scenario: &Scenario,
    seed: u64,
    acts: &[TimedAct],
    end_s: f64,
    options: SimulationOptions,
) -> Result<Outcome, Box<Failure>> {
    run_world(&mut World::new(scenario, seed, options.planted, options.trace), seed, acts, end_s)
}

pub(super) fn run_world(
    world: &mut World,
    seed: u64,
    acts: &[TimedAct],
    end_s: f64,
) -> Result<Outcome, Box<Failure>> {
    // A benchmark may have left its checks on this thread.
    Tally::take();
    let result = catch_unwind(AssertUnwindSafe(|| run_to_convergence(world, acts, end_s)));
    world.counts.complete(&world.shared.drawn);
    world.counts.drawn.checks = Tally::take();
    let violation = match result {
        Ok(Ok((settled, kpis))) => {
            return Ok(Outcome {
                digest: digest(world),
                counts: world.counts.clone(),
                settled,
                simulated_s: seconds(world.now),
                peak_moves_per_second: world.oracles.brakes.peak_moves_per_second,
                traffic: world.traffic.kinds().collect(),
                kpis,
            });
        }
        Ok(Err(violation)) => violation,
        Err(panic) => Violation::of_panic(&*panic),
    };
    Err(Box::new(Failure { seed, violation, at_s: seconds(world.now), tail: world.log.tail() }))
}

/// One value for each kind of convergence that is required after faults end.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Convergence<T> {
    /// All members see each other's true liveness.
    pub members: T,
    /// Every replica runs as and where it was decided, and its lead and home know that.
    pub workloads: T,
    /// Both of the above, and every member has the latest facts of the others.
    pub all: T,
}

/// Runs the acts until the fleet converges. Returns the convergence times and the KPI values.
fn run_to_convergence(
    world: &mut World,
    acts: &[TimedAct],
    end_s: f64,
) -> Result<(Convergence<f64>, Vec<KpiResult>), Violation> {
    begin(world, acts, end_s);
    await_convergence(world, end_s)
}

/// Runs a world that has begun until the fleet converges after the end of faults.
pub(super) fn await_convergence(
    world: &mut World,
    end_s: f64,
) -> Result<(Convergence<f64>, Vec<KpiResult>), Violation> {
    let faults_end = micros(end_s);
    let (time_limit, stable_for) = (micros(world.scenario.ends.within_s), micros(world.scenario.ends.rest_s));
    let check_interval = CHECK_INTERVAL_MIN.max(CHECK_INTERVAL_PER_MACHINE * world.machines.len() as u64);
    // For each kind of convergence, the time since which it has held without a break.
    let mut since = Convergence::<Option<u64>>::default();
    while let Some((now, event)) = world.queue.pop(u64::MAX) {
        let is_inspection = matches!(event, Event::Inspect);
        if world.recorder.is_some() {
            world.handle_recorded(now, event)?;
        } else {
            world.now = now;
            world.handle(event)?;
        }
        if !is_inspection {
            continue;
        }
        world.check_queues()?;
        if world.draws_manifests() {
            world.clear_obstacles()?;
        }
        // A difference resets the time; otherwise the earlier time is kept, or it starts now.
        let update_since = |since: Option<u64>, differs: bool| (!differs).then(|| since.unwrap_or(now));
        let unsettled = world.check_converged().err();
        let members = world.members_differ();
        since.members = update_since(since.members, members.is_some());
        since.workloads = update_since(since.workloads, unsettled.is_some());
        let unsettled = unsettled.or_else(|| {
            members
                .or_else(|| world.facts_differ())
                .map(|problem| Violation::of(Invariant::Converges, problem))
        });
        since.all = update_since(since.all, unsettled.is_some());
        match unsettled {
            None => {
                if since.all.is_some_and(|since| now - since >= stable_for) {
                    world.compare_snapshots()?;
                    world.counts.complete(&world.shared.drawn);
                    world.check_never()?;
                    world.compare_views()?;
                    let seconds_after_faults =
                        |since: Option<u64>| seconds(since.unwrap_or(now).saturating_sub(faults_end));
                    let Convergence { members, workloads, all } = since;
                    let settled = Convergence {
                        members: seconds_after_faults(members),
                        workloads: seconds_after_faults(workloads),
                        all: seconds_after_faults(all),
                    };
                    return Ok((settled, world.evaluate_kpis()?));
                }
            }
            Some(problem) if now > faults_end + time_limit => return Err(problem),
            Some(problem) => world.log.remark(now, format_args!("not yet: {}", problem.detail)),
        }
        world.after(check_interval, Event::Inspect);
    }
    Err(Violation::of(Invariant::Converges, "the event queue ran empty"))
}

/// Queues the initial events: process starts, the first applications, all acts, and the end of faults.
pub(super) fn begin(world: &mut World, acts: &[TimedAct], end_s: f64) {
    for host in 0..world.machines.len() {
        let delay = world.rng.u64(0..500_000);
        let life = world.machines[host].life;
        world.after(delay, Event::Start { host, life });
    }
    let faults = world.scenario.faults.clone();
    // The product of two random numbers favours low rates.
    let draw_rate = |rng: &mut fastrand::Rng, most: u32| {
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let drawn = (f64::from(most) * rng.f64() * rng.f64()) as u32;
        drawn
    };
    world.net.loss = world.net.loss.max(draw_rate(&mut world.rng, faults.loss_per_million));
    world.net.repeat = draw_rate(&mut world.rng, faults.repeat_per_million);
    world.net.hold_up = draw_rate(&mut world.rng, faults.hold_up_per_million);
    // The first applications arrive between a quarter and a half of the time before faults begin, when homes
    // are up to accept them.
    let first = micros(faults.begin_s) / 2;
    for _ in 0..world.scenario.users.apps {
        let seed = world.rng.u64(..);
        let delay = world.rng.u64(first / 2..=first.max(1));
        world.after(delay, Event::Act(Box::new(Act::NewApp { lot: seed })));
    }
    for timed in acts {
        world.after(micros(timed.at_s), Event::Act(Box::new(timed.act.clone())));
    }
    world.faults_end = micros(end_s);
    world.after(micros(end_s), Event::FaultsEnd);
    world.start_kpi_sampling();
}

fn digest(world: &World) -> u64 {
    world.machines.iter().fold(world.log.digest(), |digest, machine| {
        let disk = &machine.disk;
        let text = format!("{:?} {:?} {:?}", disk.ledger.records, disk.election.records, disk.home.records);
        fold(digest, text.as_bytes())
    })
}
