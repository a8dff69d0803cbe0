//! One complete run of a scenario with a seed.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::acts::micros;
use super::counts::Counts;
use super::kpis::KpiResult;
use super::planted::PlantedDefect;
use super::scenario::{Act, Scenario, TimedAct};
use super::series::{Sample, seconds};
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::engine::log::fold;

/// Interval between convergence checks after faults end: the time per machine, and the minimum.
const CHECK_INTERVAL_PER_MACHINE: u64 = 100;
const CHECK_INTERVAL_MIN: u64 = 100_000;

/// Options of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct SimulationOptions {
    /// True to print every event.
    pub trace: bool,
    /// Time between samples, in seconds; 0 disables sampling.
    pub sample_s: f64,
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
    pub played_s: f64,
    /// Most copies moved by one cluster within a second.
    pub moves_most: u64,
    /// Bytes and messages sent, by kind.
    pub traffic: Vec<(&'static str, u64, u64)>,
    /// The values of the scenario's KPIs.
    pub kpis: Vec<KpiResult>,
    /// The fleet over time.
    pub samples: Vec<Sample>,
    /// The acts of the run, each with its time in seconds.
    pub timeline: Vec<(f64, String)>,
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
    let mut rng = fastrand::Rng::with_seed(seed ^ 0x5eed_0fac);
    let (begin, (least, most)) = (scenario.faults.begin_s, scenario.faults.last_s);
    let end = begin + least + (most - least) * rng.f64();
    let mut acts = scenario.acts.clone();
    let mut draw =
        |per_minute: f64, make: &mut dyn FnMut(&mut fastrand::Rng) -> Act, rng: &mut fastrand::Rng| {
            if per_minute <= 0.0 {
                return;
            }
            let mut at = begin;
            loop {
                // Poisson arrivals.
                at += -(1.0 - rng.f64()).ln() * 60.0 / per_minute;
                if at >= end {
                    break;
                }
                acts.push(TimedAct { at_s: (at * 1e6).round() / 1e6, act: make(rng) });
            }
        };
    let total: u32 = scenario.faults.mix.iter().map(|(_, weight)| weight).sum();
    if total > 0 {
        let mix = &scenario.faults.mix;
        let mut fault = |rng: &mut fastrand::Rng| {
            let mut pick = rng.u32(0..total);
            let kind = mix.iter().find(|(_, weight)| {
                let here = pick < *weight;
                pick = pick.saturating_sub(*weight);
                here
            });
            let kind = kind.map_or(mix[0].0, |(kind, _)| *kind);
            Act::Fault { kind, lot: rng.u64(0..1 << 48) }
        };
        draw(scenario.faults.per_minute, &mut fault, &mut rng);
    }
    let mut user = |rng: &mut fastrand::Rng| Act::User { lot: rng.u64(0..1 << 48) };
    draw(scenario.users.requests_per_minute, &mut user, &mut rng);
    if !scenario.acts_only {
        acts.extend(scenario.journeys(seed, end));
    }
    acts.sort_by(|a, b| a.at_s.total_cmp(&b.at_s));
    let last = acts.last().map_or(0.0, |at| at.at_s);
    (acts, end.max(last + 0.1))
}

/// Runs `scenario` with `seed`.
///
/// # Errors
/// [`Failure`] with the violated invariant and the last events.
pub fn run(scenario: &Scenario, seed: u64, playing: SimulationOptions) -> Result<Outcome, Box<Failure>> {
    let (acts, end_s) = plan(scenario, seed);
    run_plan(scenario, seed, &acts, end_s, playing)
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
    playing: SimulationOptions,
) -> Result<Outcome, Box<Failure>> {
    let mut world = World::new(scenario, seed, playing.planted, playing.trace);
    world.series.every = micros(playing.sample_s);
    let played = catch_unwind(AssertUnwindSafe(|| run_to_convergence(&mut world, acts, end_s)));
    let violation = match played {
        Ok(Ok((settled, kpis))) => {
            let digest = digest(&world);
            return Ok(Outcome {
                digest,
                counts: world.counts,
                settled,
                played_s: seconds(world.now),
                moves_most: world.oracles.brakes.most,
                traffic: world.traffic.kinds().collect(),
                kpis,
                samples: world.series.samples,
                timeline: world.series.timeline,
            });
        }
        Ok(Err(violation)) => violation,
        Err(panic) => Violation::of_panic(&*panic),
    };
    Err(Box::new(Failure { seed, violation, at_s: seconds(world.now), tail: world.log.into_tail() }))
}

/// One value for each kind of convergence that is required after faults end.
#[derive(Debug, Clone, Default, PartialEq)]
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
    let ends = micros(end_s);
    let (within, rest) = (micros(world.scenario.ends.within_s), micros(world.scenario.ends.rest_s));
    let look = CHECK_INTERVAL_MIN.max(CHECK_INTERVAL_PER_MACHINE * world.machines.len() as u64);
    let mut since = Convergence::<Option<u64>>::default();
    while let Some((at, event)) = world.queue.pop(u64::MAX) {
        world.now = at;
        let inspect = matches!(event, Event::Inspect);
        world.handle(event)?;
        if !inspect {
            continue;
        }
        world.check_queues()?;
        let holds = |since: Option<u64>, differs: bool| (!differs).then(|| since.unwrap_or(at));
        let unsettled = world.find_unconverged();
        since.members = holds(since.members, world.members_differ().is_some());
        since.workloads = holds(since.workloads, unsettled.is_some());
        let unsettled = unsettled.or_else(|| world.views_differ());
        since.all = holds(since.all, unsettled.is_some());
        match unsettled {
            None => {
                if since.all.is_some_and(|since| at - since >= rest) {
                    world.compare_snapshots()?;
                    world.check_never()?;
                    world.compare_views()?;
                    let after = |since: Option<u64>| seconds(since.unwrap_or(at).saturating_sub(ends));
                    let Convergence { members, workloads, all } = since;
                    let settled =
                        Convergence { members: after(members), workloads: after(workloads), all: after(all) };
                    return Ok((settled, world.evaluate_kpis()?));
                }
            }
            Some(what) if at > ends + within => return Err(Violation::of(Invariant::Converges, what)),
            Some(what) => world.log.remark(at, format_args!("not yet: {what}")),
        }
        world.after(look, Event::Inspect);
    }
    Err(Violation::of(Invariant::Converges, "nothing happens any more"))
}

pub(super) fn begin(world: &mut World, acts: &[TimedAct], end_s: f64) {
    for at in 0..world.machines.len() {
        let span = world.rng.u64(0..500_000);
        let life = world.machines[at].life;
        world.after(span, Event::Start { at, life });
    }
    let faults = world.scenario.faults.clone();
    let most = |rng: &mut fastrand::Rng, most: u32| {
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let drawn = (f64::from(most) * rng.f64() * rng.f64()) as u32;
        drawn
    };
    world.net.loss = world.net.loss.max(most(&mut world.rng, faults.loss_per_million));
    world.net.repeat = most(&mut world.rng, faults.repeat_per_million);
    world.net.hold_up = most(&mut world.rng, faults.hold_up_per_million);
    // Delay the first applications until homes are up to accept them.
    let first = micros(faults.begin_s) / 2;
    for _ in 0..world.scenario.users.apps {
        let lot = world.rng.u64(..);
        let span = world.rng.u64(first / 2..=first.max(1));
        world.after(span, Event::Act(Box::new(Act::NewApp { lot })));
    }
    for at in acts {
        world.after(micros(at.at_s), Event::Act(Box::new(at.act.clone())));
    }
    world.faults_end = micros(end_s);
    world.after(micros(end_s), Event::FaultsEnd);
    if world.series.every > 0 {
        world.after(0, Event::Sample);
    }
    world.start_kpi_sampling();
}

fn digest(world: &World) -> u64 {
    world.machines.iter().fold(world.log.digest(), |digest, machine| {
        let disk = &machine.disk;
        let text = format!("{:?} {:?} {:?}", disk.ledger.records, disk.election.records, disk.home.records);
        fold(digest, text.as_bytes())
    })
}
