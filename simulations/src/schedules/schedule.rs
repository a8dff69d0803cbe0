//! Runs one schedule (a seeded run with faults) from start to end. Times are in microseconds.
//!
//! A chore is the special operator action that a schedule tests, such as restoring the home from a backup.

use std::panic::{AssertUnwindSafe, catch_unwind};

use codeco_protocol::messages::ControlMessage;

use crate::engine::invariant::{Invariant, Violation};
use crate::engine::log::{EventLog, fold};
use crate::engine::tally::Tally;
use crate::generator::Drawn;
use crate::schedules::chores::Chore;
use crate::schedules::counts::Counts;
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// The time within which everything must converge after faults stop. It exceeds the sum of message delays,
/// restarts, waiting out and back-off after a refusal.
const CONVERGES_WITHIN: u64 = 60_000_000;
/// The time for which a run is watched for duplicate copies if its home was restored without a keeper. Such a
/// home has lost part of its journal for good, and need not converge.
const ALONE_FOR: u64 = 25_000_000;
/// Interval between convergence checks.
const CHECK_INTERVAL: u64 = 500_000;
/// Number of consecutive checks that must pass.
const CHECKS_REQUIRED: u32 = 6;

/// The further duration of the orders with [`Draw::Manifests`], so that changes follow each other.
const MORE_ORDERS_FOR: u64 = 8_000_000;

/// A family of schedules, named after what its users apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Draw {
    /// Plain servers, amid all faults and an operator's work on disks and backups.
    #[default]
    Workloads,
    /// Manifests with every field of the application model, and every order.
    Manifests,
}

impl Draw {
    /// Runs this family's schedule of `seed`. With `trace`, every event is printed.
    ///
    /// # Errors
    /// [`Failure`] with the violated invariant and the last events.
    pub fn run(self, seed: u64, trace: bool) -> Result<Outcome, Box<Failure>> {
        run_in(World::new(self, seed, EventLog::new(trace)), seed)
    }

    /// Like [`Draw::run`], but faster because it formats no log text. A failure thus has no last events.
    ///
    /// # Errors
    /// [`Failure`] with the violated invariant.
    pub fn search(self, seed: u64) -> Result<Outcome, Box<Failure>> {
        self.search_rewriting(seed, std::convert::identity)
    }

    /// Like [`Draw::search`], on a network that passes every message through `rewrite`.
    ///
    /// # Errors
    /// [`Failure`] with the violated invariant.
    pub fn search_rewriting(
        self,
        seed: u64,
        rewrite: fn(ControlMessage) -> ControlMessage,
    ) -> Result<Outcome, Box<Failure>> {
        let mut world = World::new(self, seed, EventLog::without_text());
        world.network.rewrite = rewrite;
        run_in(world, seed)
    }

    /// Returns the command that replays this family's schedule of `seed`.
    #[must_use]
    pub fn replay_command(self, seed: u64) -> String {
        let option = match self {
            Self::Workloads => "",
            Self::Manifests => " --draw manifests",
        };
        format!("codeco simulate schedules{option} --seed {seed} --trace")
    }
}

/// The result of a run without violations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Digest of the event log and of all disks.
    pub digest: u64,
    /// Event counters.
    pub counts: Counts,
    /// The fields and orders that were drawn; none with [`Draw::Workloads`].
    pub drawn: Drawn,
    /// Virtual time from the end of faults until everything had converged, in microseconds.
    pub converged_after_us: u64,
}

/// A failed run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}: {violation}\nlast events:\n{}\nreplay: {}", .tail.join("\n"), .draw.replay_command(*.seed))]
pub struct Failure {
    /// The run's family.
    pub draw: Draw,
    /// The run's seed.
    pub seed: u64,
    /// The violated invariant.
    pub violation: Violation,
    /// The last lines of the event log.
    pub tail: Vec<String>,
}

fn run_in(mut world: World, seed: u64) -> Result<Outcome, Box<Failure>> {
    let draw = world.draw;
    world.draw_failovers(seed);
    match draw {
        Draw::Workloads => world.prepare_chore(Chore::for_seed(seed)),
        Draw::Manifests => {
            world.draw_setting(seed);
            world.draw_troubled_rollout(seed);
            world.draw_sources(seed);
            world.draw_residency(seed);

            world.draw_pulls(seed);
            world.draw_split_homes(seed);
        }
    }
    let result = catch_unwind(AssertUnwindSafe(|| run_to_convergence(&mut world)));
    world.shared.drawn.checks = Tally::take();
    world.counts.stopped_before_replacement = world.shared.oracles.budget.interruptions();
    let violation = match result {
        Ok(Ok(converged_after_us)) => {
            let digest = digest(&world);
            return Ok(Outcome {
                digest,
                counts: world.counts,
                drawn: world.shared.drawn,
                converged_after_us,
            });
        }
        Ok(Err(violation)) => violation,
        Err(panic) => Violation::of_panic(&*panic),
    };
    Err(Box::new(Failure { draw, seed, violation, tail: world.log.tail() }))
}

/// Runs until the fleet has converged. Returns the microseconds from the end of faults until then.
fn run_to_convergence(world: &mut World) -> Result<u64, Violation> {
    let mut faults_end = world.rng.u64(8_000_000..30_000_000) + world.chores.extra_fault_time();
    if world.draw == Draw::Manifests {
        faults_end += MORE_ORDERS_FOR + world.setting.extra_time;
    }
    world.begin(faults_end);
    let mut passed_checks = 0;
    while let Some((now, event)) = world.queue.pop(u64::MAX) {
        world.now = now;
        let is_inspection = matches!(*event, Event::Inspect);
        world.handle(*event)?;
        if !is_inspection {
            continue;
        }
        if world.chores.home_is_alone && now > faults_end + ALONE_FOR {
            return Ok(0);
        }
        match inspect(world)? {
            None => passed_checks += 1,
            Some(problem) if now > faults_end + CONVERGES_WITHIN => return Err(problem),
            Some(problem) => {
                world.log.line(now, format_args!("not at rest: {:.200}", problem.detail));
                passed_checks = 0;
            }
        }
        if passed_checks == CHECKS_REQUIRED {
            world.compare_snapshots()?;
            if !world.chore_at_rest()? {
                return Ok(now - faults_end);
            }
            // A chore that waited for convergence has now disturbed the fleet, which must converge again.
            (faults_end, passed_checks) = (now, 0);
        }
        world.after(CHECK_INTERVAL, Event::Inspect);
    }
    Err(Violation::of(Invariant::Converges, "the event queue ran empty"))
}

/// Returns the first thing that has not converged yet, if there is one.
fn inspect(world: &mut World) -> Result<Option<Violation>, Violation> {
    match world.draw {
        Draw::Workloads => world.delete_lost_nodes(0)?,
        Draw::Manifests => world.clear_obstacles()?,
    }
    Ok(world.check_converged(CHECK_INTERVAL).err())
}

fn digest(world: &World) -> u64 {
    let disks = format!(
        "{:?} {:?} {:?}",
        world.nodes.iter().map(|host| &host.disk).collect::<Vec<_>>(),
        world.electors.iter().map(|host| &host.disk).collect::<Vec<_>>(),
        world.home.disk
    );
    fold(world.log.digest(), disks.as_bytes())
}
