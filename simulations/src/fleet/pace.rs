//! How fast a fleet is played on one core, and where the time goes.

use std::time::Instant;

use super::acts::micros;
use super::profile::Share;
use super::run::{Failure, begin, plan};
use super::scenario::Scenario;
use super::series::seconds;
use super::world::World;
use crate::engine::invariant::Violation;

/// A span of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Span {
    /// Virtual time, in seconds.
    pub played_s: f64,
    /// What it took, in seconds.
    pub took_s: f64,
}

/// See the module.
#[derive(Debug, Clone, PartialEq)]
pub struct Pace {
    /// From nothing until faults begin: all members join, and applications are placed.
    pub start: Span,
    /// While nodes and applications come and go.
    pub churn: Span,
    /// Events of the latter.
    pub events: u64,
    /// Copies placed in all of it.
    pub placements: u64,
    /// What each kind of event took while nodes and applications came and went, the dearest first.
    pub shares: Vec<(&'static str, Share)>,
}

/// Plays `scenario` until its faults end, with every promise checked, on this thread.
///
/// # Errors
/// As [`super::run`].
pub fn pace(scenario: &Scenario, seed: u64) -> Result<Pace, Box<Failure>> {
    let (acts, end_s) = plan(scenario, seed);
    let mut world = World::new(scenario, seed, None, false);
    begin(&mut world, &acts, end_s);
    let begins = micros(scenario.faults.begin_s);
    let spans = play_until(&mut world, begins).and_then(|start| {
        let before = world.counts.events;
        world.profiler.turn_on();
        let churn = play_until(&mut world, micros(end_s).saturating_sub(1))?;
        Ok((start, churn, world.counts.events - before))
    });
    match spans {
        Ok((start, churn, events)) => {
            let placements = world.counts.placements;
            Ok(Pace { start, churn, events, placements, shares: world.profiler.shares() })
        }
        Err(violation) => {
            let at_s = seconds(world.now);
            Err(Box::new(Failure { seed, violation, at_s, tail: world.log.into_tail() }))
        }
    }
}

fn play_until(world: &mut World, end: u64) -> Result<Span, Violation> {
    let (from, began) = (world.now, Instant::now());
    while let Some((at, event)) = world.queue.pop(end) {
        world.now = at;
        world.handle_measured(event)?;
    }
    world.now = end;
    Ok(Span { played_s: seconds(end - from), took_s: began.elapsed().as_secs_f64() })
}
