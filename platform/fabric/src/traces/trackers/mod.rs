//! The trackers, which make spans of a core's inputs and outputs. They take time as an argument, as cores do.
//!
//! Messages repeat, so a tracker acts on one only if it ends the step in progress. No attribute is taken from a
//! workload's specification or from a runtime's message, which may quote it.
//!
//! A move to another cluster starts a new trace at `place`. A scheduled job has one trace that ends with
//! `offer`, and one per run. If the leader changes before a node commits, a trace may have two roots. A
//! killed process loses its open and unsent spans.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod home;
mod lead;
mod node;
#[cfg(test)]
mod tests;

use codeco_placement::cores::Core;
use codeco_placement::ranking::decision::Decision;
use codeco_protocol::messages::{Rejection, RunPhase};
use codeco_protocol::units::BootTime;

pub(super) use home::HomeTracker;
pub(super) use lead::LeadTracker;
pub(super) use node::NodeTracker;

use super::placements::Finished;
use super::span::{Outcome, Step, keys};
use crate::evidence::decision_view;

/// The time that a core has spent on one message of its mailbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub(super) began: BootTime,
    pub(super) ended: BootTime,
}

/// An observer of one core.
pub(super) trait Tracker<C: Core>: Send {
    /// Sees an input before the core does.
    fn handle_input(&mut self, core: &C, now: BootTime, input: &C::Input);
    /// Sees an output before it is carried out.
    fn handle_output(&mut self, turn: Turn, output: &C::Output);
    /// Ends or forgets all that has passed its deadline.
    fn expire(&mut self, now: BootTime);
    /// Ends all open placements, because the core stops.
    fn abandon(&mut self, now: BootTime);
    /// Ends a turn, and takes the spans that have ended.
    fn take_finished(&mut self) -> Finished;
}

const CORE_STOPPED: &str = "the member has stopped, or has restarted this part of itself";
const RECALLED: &str = "the home has taken the replica back from the cluster";

/// Returns the step of a decision, and its reason. `key` is the attribute for the chosen candidate.
fn choice(name: &'static str, key: &'static str, decision: &Decision, turn: Turn) -> (Step, String) {
    let reason = decision_view(decision).reason;
    let step = Step::begin(name, turn.began)
        .with_text(keys::REASON, &reason)
        .with_number(keys::CANDIDATES, decision.ranking.candidates.len());
    let step = match &decision.chosen {
        Some(chosen) => step.with_text(key, chosen).ended(turn.ended, Outcome::Done),
        None => step.ended(turn.ended, Outcome::failed(&reason)),
    };
    (step, reason)
}

/// Returns the outcome of a placement whose copy is in this phase, or `None` while it is on its way.
fn outcome_of(run: RunPhase) -> Option<Outcome> {
    match run {
        RunPhase::Waiting | RunPhase::Starting => None,
        RunPhase::Ready | RunPhase::Finished => Some(Outcome::Done),
        RunPhase::Failed => Some(Outcome::failed("the copy has failed; the node's events have the cause")),
        RunPhase::Leaving => Some(stopped_early()),
    }
}

fn stopped_early() -> Outcome {
    Outcome::failed("the copy was stopped before it was ready")
}

fn replaced_early() -> Outcome {
    Outcome::failed("the replica was abandoned before it was ready; the next one has a trace of its own")
}

fn rejected(rejection: &Rejection) -> Outcome {
    Outcome::failed(match rejection {
        Rejection::NoVolume(_) => "the node cannot get the replica's volume",
        Rejection::NoObject(_) => "the cluster lacks an object that the replica needs",
        Rejection::Other(_) => "the runtime has refused the copy; the node's events have the cause",
    })
}
