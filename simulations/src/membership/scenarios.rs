//! Membership scenarios: faults in a cluster, and how quickly and accurately its members detect them.
//!
//! A false death is a live member that is declared dead. `at`, `a` and `b` are indices of members. Loss is
//! given per million, so `100_000` is 10 %.

use codeco_membership::{Liveness, RingConfig};
use codeco_protocol::units::Micros;

use super::world::{LivenessChange, World};

/// Timeout after which an awaited condition counts as never reached.
pub(super) const TIMEOUT: Micros = Micros::from_secs(60);
pub(super) const POLL_INTERVAL: Micros = Micros::from_millis(10);
/// Larger clusters do not start from scratch; their members start as if they had already met.
const START_MAX: usize = 1_000;
const KILL: &str = "kill";
const KILL_LOSS: &str = "kill, 10 % loss";
/// The churn scenario kills this many times more members than the kill scenario.
pub const CHURN: usize = 8;

/// The result of one scenario: a line of the printed table.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// The scenario's name.
    pub scenario: &'static str,
    /// Times until all members concerned had detected the event, in seconds, sorted.
    pub seconds: Vec<f64>,
    /// Live members declared dead.
    pub false_deaths: usize,
    /// Bytes sent per member and second, in the idle scenario.
    pub bytes: Option<f64>,
}

impl Row {
    fn new(scenario: &'static str) -> Self {
        Self { scenario, seconds: Vec::new(), false_deaths: 0, bytes: None }
    }

    /// Returns a quantile of the times.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Option<f64> {
        quantile(&self.seconds, share)
    }
}

/// Returns a quantile of sorted values.
pub(super) fn quantile(sorted: &[f64], share: f64) -> Option<f64> {
    let last = sorted.len().checked_sub(1)?;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
    let index = (last as f64 * share).round() as usize;
    sorted.get(index).copied()
}

/// The length of each scenario.
#[derive(Debug, Clone, Copy)]
pub struct Effort {
    /// Number of kills, one after the other.
    pub kills: usize,
    /// Length in minutes of the scenarios in which no member may be declared dead.
    pub minutes: u64,
}

/// Runs every scenario at one cluster size.
#[must_use]
pub fn run(nodes: usize, config: RingConfig, seed: u64, effort: Effort) -> Vec<Row> {
    let mut rows = Vec::new();
    run_each(nodes, config, seed, effort, None, &mut |row| rows.push(row));
    rows
}

/// Runs every scenario, or those whose name begins with `only`, and passes each row to the callback as soon
/// as it is ready.
pub fn run_each(
    nodes: usize,
    config: RingConfig,
    seed: u64,
    effort: Effort,
    only: Option<&str>,
    on_row: &mut dyn FnMut(Row),
) {
    let all: [(&str, &dyn Fn() -> Vec<Row>); 9] = [
        ("join", &|| vec![join(nodes, config, seed)]),
        ("idle", &|| vec![idle(nodes, config, seed)]),
        (KILL, &|| vec![kills(nodes, config, seed, effort, 0)]),
        (KILL_LOSS, &|| vec![kills(nodes, config, seed, effort, 100_000)]),
        ("churn", &|| vec![churn(nodes, config, seed, effort)]),
        ("10 % loss", &|| vec![lossy(nodes, config, seed, effort)]),
        ("pauses up to 2 s", &|| vec![paused(nodes, config, seed, effort)]),
        ("one-way cut of a pair", &|| vec![one_way(nodes, config, seed, effort)]),
        ("halves", &|| halves(nodes, config, seed).to_vec()),
    ];
    for (name, run_scenario) in all {
        if only.is_none_or(|only| name.starts_with(only)) {
            run_scenario().into_iter().for_each(&mut *on_row);
        }
    }
}

pub(super) fn seconds(time: Micros) -> f64 {
    #[allow(clippy::cast_precision_loss)]
    let micros = time.0 as f64;
    micros / 1e6
}

/// Returns `true` if every running member sees all other running members as alive.
fn all_see_all(world: &World) -> bool {
    let (up, down): (Vec<usize>, Vec<usize>) = (0..world.len()).partition(|at| world.is_up(*at));
    up.iter().all(|a| {
        let stale_alive = down.iter().filter(|b| world.liveness(*a, **b) == Some(Liveness::Alive)).count();
        // `.0` is the number of members that `a` sees as alive. Without the stale ones, that must be all
        // other running members.
        world.counts(*a).0 - stale_alive == up.len() - 1
    })
}

/// Runs until `done` holds. Returns the time taken, or `None` on timeout.
fn run_until(world: &mut World, done: impl Fn(&World) -> bool) -> Option<Micros> {
    let began = world.now();
    while !done(world) {
        if world.now().since(began) > TIMEOUT {
            return None;
        }
        world.run_for(POLL_INTERVAL);
    }
    Some(world.now().since(began))
}

/// Returns a converged cluster.
pub(super) fn converged_world(nodes: usize, config: RingConfig, seed: u64) -> World {
    let mut world = if nodes > START_MAX {
        World::already_joined(nodes, config, seed)
    } else {
        World::new(nodes, config, seed)
    };
    world.run_for(Micros::from_secs(15));
    world.take_liveness_changes();
    world
}

/// Counts the deaths declared since the last call for members that are running.
fn false_deaths(world: &mut World) -> usize {
    let changes = world.take_liveness_changes();
    changes.iter().filter(|b| b.liveness == Liveness::Dead && world.is_up(b.subject)).count()
}

pub(super) fn join(nodes: usize, config: RingConfig, seed: u64) -> Row {
    let mut row = Row::new("join");
    if nodes > START_MAX {
        return row;
    }
    let mut world = World::new(nodes, config, seed);
    row.seconds.extend(run_until(&mut world, all_see_all).map(seconds));
    row
}

fn idle(nodes: usize, config: RingConfig, seed: u64) -> Row {
    let mut row = Row::new("idle");
    let mut world = converged_world(nodes, config, seed);
    let before = world.bytes();
    world.run_for(Micros::from_secs(60));
    #[allow(clippy::cast_precision_loss)]
    let per_member_second = (world.bytes() - before) as f64 / 60.0 / nodes as f64;
    row.bytes = Some(per_member_second);
    row.false_deaths = false_deaths(&mut world);
    row
}

/// Kills a member, and returns the seconds until all others know.
fn kill_and_detect(world: &mut World, nodes: usize, victim: usize) -> Option<f64> {
    world.kill(victim);
    let knows = |world: &World, at| at == victim || world.liveness(at, victim) == Some(Liveness::Dead);
    run_until(world, |world| (0..nodes).all(|at| knows(world, at))).map(seconds)
}

/// Kills and restarts random members, with `loss` packets per million lost.
fn kills(nodes: usize, config: RingConfig, seed: u64, effort: Effort, loss: u32) -> Row {
    let mut row = Row::new(if loss == 0 { KILL } else { KILL_LOSS });
    let mut world = converged_world(nodes, config, seed);
    world.set_loss(loss);
    let mut rng = fastrand::Rng::with_seed(seed ^ 0xdead);
    for _ in 0..effort.kills {
        world.run_for(Micros(rng.u64(0..2_000_000)));
        let victim = rng.usize(..nodes);
        row.seconds.extend(kill_and_detect(&mut world, nodes, victim));
        world.restart(victim);
        run_until(&mut world, all_see_all);
        world.run_for(Micros::from_secs(6));
        // Deaths declared for the victim were correct, even though it is up again now.
        let changes = world.take_liveness_changes();
        row.false_deaths +=
            changes.iter().filter(|b| b.liveness == Liveness::Dead && b.subject != victim).count();
    }
    row.seconds.sort_by(f64::total_cmp);
    row
}

/// Kills and restarts one member after another, without time for the cluster to settle. This is the worst
/// case of a rolling update.
fn churn(nodes: usize, config: RingConfig, seed: u64, effort: Effort) -> Row {
    let mut row = Row::new("churn");
    let mut world = converged_world(nodes, config, seed);
    for victim in (0..nodes).cycle().take(effort.kills * CHURN) {
        row.seconds.extend(kill_and_detect(&mut world, nodes, victim));
        let changes = world.take_liveness_changes();
        row.false_deaths +=
            changes.iter().filter(|b| b.liveness == Liveness::Dead && b.subject != victim).count();
        world.restart(victim);
        if run_until(&mut world, all_see_all).is_none() {
            // The victim is back, but some member never sees it as alive.
            row.false_deaths += 1;
        }
        row.false_deaths += false_deaths(&mut world);
    }
    row.seconds.sort_by(f64::total_cmp);
    row
}

fn lossy(nodes: usize, config: RingConfig, seed: u64, effort: Effort) -> Row {
    let mut row = Row::new("10 % loss");
    let mut world = converged_world(nodes, config, seed);
    world.set_loss(100_000);
    world.run_for(Micros::from_secs(60 * effort.minutes));
    row.false_deaths = false_deaths(&mut world);
    row
}

/// Pauses every process now and then, as on a machine with twice the load it can handle.
fn paused(nodes: usize, config: RingConfig, seed: u64, effort: Effort) -> Row {
    let mut row = Row::new("pauses up to 2 s");
    let mut world = converged_world(nodes, config, seed);
    let mut rng = fastrand::Rng::with_seed(seed ^ 0xbeef);
    for _ in 0..60 * effort.minutes {
        pause_random(&mut world, &mut rng, nodes.div_ceil(20));
        world.run_for(Micros::from_secs(1));
    }
    row.false_deaths = false_deaths(&mut world);
    row
}

/// Pauses up to `count` random processes, each for up to two seconds.
pub(super) fn pause_random(world: &mut World, rng: &mut fastrand::Rng, count: usize) {
    for _ in 0..count {
        let at = rng.usize(..world.len());
        // Skip a recently paused process, because two pauses in a row would act as a longer one.
        if !world.is_recently_paused(at) {
            world.pause(at, Micros(rng.u64(500_000..2_000_000)));
        }
    }
}

fn one_way(nodes: usize, config: RingConfig, seed: u64, effort: Effort) -> Row {
    let mut row = Row::new("one-way cut of a pair");
    let mut world = converged_world(nodes, config, seed);
    world.cut_one_way(0, 1);
    world.run_for(Micros::from_secs(60 * effort.minutes));
    row.false_deaths = false_deaths(&mut world);
    row
}

/// Partitions the cluster in halves. Measures the time until each half has declared the other dead, and the
/// time to reconverge after healing.
fn halves(nodes: usize, config: RingConfig, seed: u64) -> [Row; 2] {
    let mut row = Row::new("halves: both know");
    let mut heal = Row::new("halves: heal, all see all");
    let mut world = converged_world(nodes, config, seed);
    let half = nodes / 2;
    world.partition(|at| u8::from(at >= half));
    let is_split = |world: &World| {
        // Cheap check first: each member must count at least as many dead (`.2`) as the other half has
        // members.
        let has_enough_dead = |a| world.counts(a).2 >= if a < half { nodes - half } else { half };
        let other_half = |a: usize| if a < half { half..nodes } else { 0..half };
        (0..nodes).all(has_enough_dead)
            && (0..nodes).all(|a| other_half(a).all(|b| world.liveness(a, b) == Some(Liveness::Dead)))
    };
    // A death is false if it is declared within a half. Count the changes as they come, because there are as
    // many as pairs of members.
    let mut false_deaths = 0;
    let mut count_false_deaths = |world: &mut World| {
        let changes = world.take_liveness_changes();
        let same_half = |b: &&LivenessChange| (b.observer < half) == (b.subject < half);
        false_deaths += changes.iter().filter(same_half).filter(|b| b.liveness == Liveness::Dead).count();
    };
    let began = world.now();
    while world.now().since(began) <= TIMEOUT {
        if is_split(&world) {
            row.seconds.push(seconds(world.now().since(began)));
            break;
        }
        world.run_for(POLL_INTERVAL);
        count_false_deaths(&mut world);
    }
    world.run_for(Micros::from_secs(20));
    count_false_deaths(&mut world);
    row.false_deaths = false_deaths;
    world.heal();
    heal.seconds.extend(run_until(&mut world, all_see_all).map(seconds));
    [row, heal]
}
