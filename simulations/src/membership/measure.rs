//! Measures a cluster of any size: detection and dissemination times, traffic and false deaths (live members
//! that are declared dead).

use codeco_membership::{Liveness, RingConfig};
use codeco_protocol::units::Micros;

use super::scenarios::{POLL_INTERVAL, TIMEOUT, converged_world, join, pause_random, quantile, seconds};
use super::spread::spread;
use super::world::{LivenessChange, World};

/// Extra time after a stress phase, in which suspicions raised during it may still become deaths.
const SETTLE_TIME: Micros = Micros::from_secs(10);

/// The length of each phase of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MeasurementPlan {
    /// Number of kills, one after the other, each followed by a restart.
    pub kills: usize,
    /// Seconds of idle time.
    pub rest: u64,
    /// Seconds with 10 % loss.
    pub loss: u64,
    /// Number of seconds in each of which some processes are paused.
    pub pauses: u64,
    /// Processes paused each second. Each is costly to simulate, because every suspicion of it is gossiped to
    /// all members.
    pub paused_per_second: usize,
    /// Number of changes that members publish, one after the other.
    pub updates: usize,
}

/// Measurements of one cluster. Times are in seconds, sorted.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct MembershipStats {
    /// Number of members.
    pub nodes: usize,
    /// Time from each kill until the last survivor detected it.
    pub kills: Vec<f64>,
    /// Time from each kill until each survivor detected it.
    pub kills_each: Vec<f64>,
    /// Time from each restart until the last other member detected it.
    pub restarts: Vec<f64>,
    /// Kills and restarts that some member had not detected after a minute.
    pub missed: usize,
    /// Time from each change until the last other member received it.
    pub updates: Vec<f64>,
    /// Time from each change until each other member received it.
    pub updates_each: Vec<f64>,
    /// Changes that some member had not received after a minute.
    pub updates_missed: usize,
    /// Bytes sent per member and second while idle.
    pub bytes: f64,
    /// Probes and answers sent per member and second while idle.
    pub probes: f64,
    /// Live members declared dead, counted once per observer, in the phases with no fault but kills.
    pub false_deaths: usize,
    /// False deaths under packet loss.
    pub false_deaths_loss: usize,
    /// False deaths while processes were paused.
    pub false_deaths_pauses: usize,
}

impl MembershipStats {
    /// Returns a quantile of sorted times.
    #[must_use]
    pub fn quantile(times: &[f64], share: f64) -> Option<f64> {
        quantile(times, share)
    }
}

/// Runs all phases on a cluster and returns the measurements.
#[must_use]
pub fn measure(nodes: usize, config: RingConfig, seed: u64, plan: MeasurementPlan) -> MembershipStats {
    let mut stats = MembershipStats { nodes, ..MembershipStats::default() };
    let mut world = converged_world(nodes, config, seed);
    // The constant makes this random stream differ from the world's.
    let mut rng = fastrand::Rng::with_seed(seed ^ 0xf19);
    let before = (world.bytes(), world.probes());
    world.run_for(Micros::from_secs(plan.rest));
    #[allow(clippy::cast_precision_loss)]
    let per_member_second = |count: u64| count as f64 / (plan.rest.max(1) * nodes as u64) as f64;
    (stats.bytes, stats.probes) =
        (per_member_second(world.bytes() - before.0), per_member_second(world.probes() - before.1));
    stats.false_deaths += count_false_deaths(&world.take_liveness_changes(), None);
    for times in spread(&world, plan.updates, seed) {
        // A change has spread completely if every member but its publisher received it.
        if times.len() + 1 == nodes {
            stats.updates.extend(times.last());
        } else {
            stats.updates_missed += 1;
        }
        stats.updates_each.extend(times);
    }
    for _ in 0..plan.kills {
        world.run_for(Micros(rng.u64(0..2_000_000)));
        stats.false_deaths += count_false_deaths(&world.take_liveness_changes(), None);
        let victim = rng.usize(..nodes);
        world.kill(victim);
        let times = run_until_detected(&mut world, victim, Liveness::Dead, &mut stats);
        stats.kills.extend(times.last());
        stats.kills_each.extend(times);
        world.run_for(Micros::from_secs(1));
        world.restart(victim);
        let times = run_until_detected(&mut world, victim, Liveness::Alive, &mut stats);
        stats.restarts.extend(times.last());
        world.run_for(Micros::from_secs(6));
        stats.false_deaths += count_false_deaths(&world.take_liveness_changes(), Some(victim));
    }
    let MembershipStats { kills, kills_each, restarts, updates, updates_each, .. } = &mut stats;
    for times in [kills, kills_each, restarts, updates, updates_each] {
        times.sort_by(f64::total_cmp);
    }
    // 10 % loss, in parts per million.
    world.set_loss(100_000);
    world.run_for(Micros::from_secs(plan.loss));
    world.set_loss(0);
    world.run_for(SETTLE_TIME);
    stats.false_deaths_loss = count_false_deaths(&world.take_liveness_changes(), None);
    for _ in 0..plan.pauses {
        pause_random(&mut world, &mut rng, plan.paused_per_second);
        world.run_for(Micros::from_secs(1));
        stats.false_deaths_pauses += count_false_deaths(&world.take_liveness_changes(), None);
    }
    world.run_for(SETTLE_TIME);
    stats.false_deaths_pauses += count_false_deaths(&world.take_liveness_changes(), None);
    stats
}

/// Returns the seconds until all members know each other after a simultaneous start. Returns `None` if that
/// takes over a minute, or if there are more than a thousand members.
#[must_use]
pub fn join_time(nodes: usize, config: RingConfig, seed: u64) -> Option<f64> {
    join(nodes, config, seed).quantile(1.0)
}

/// Counts the declared deaths of members other than `victim`.
fn count_false_deaths(changes: &[LivenessChange], victim: Option<usize>) -> usize {
    changes
        .iter()
        .filter(|change| change.liveness == Liveness::Dead && Some(change.subject) != victim)
        .count()
}

/// Runs until all other members see `subject` in the given state. Returns the time that each took, in
/// ascending order.
fn run_until_detected(
    world: &mut World,
    subject: usize,
    liveness: Liveness,
    stats: &mut MembershipStats,
) -> Vec<f64> {
    let began = world.now();
    let mut has_detected = vec![false; world.len()];
    let mut times = Vec::new();
    // Every member but the subject must detect it.
    while times.len() + 1 < world.len() {
        if world.now().since(began) > TIMEOUT {
            stats.missed += 1;
            return Vec::new();
        }
        world.run_for(POLL_INTERVAL);
        let changes = world.take_liveness_changes();
        stats.false_deaths += count_false_deaths(&changes, Some(subject));
        for change in
            changes.iter().filter(|b| b.subject == subject && b.observer != subject && b.liveness == liveness)
        {
            if !std::mem::replace(&mut has_detected[change.observer], true) {
                times.push(seconds(change.at.since(began)));
            }
        }
    }
    times
}
