//! A tracker in a core's shell: it gives the tracker the time, and the exporter the spans.

use std::sync::Arc;

use codeco_placement::cores::Core;
use codeco_placement::election::elector::Elector;
use codeco_placement::home::Home;
use codeco_placement::ledger::Ledger;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::export::Exporter;
use super::trackers::{HomeTracker, LeadTracker, NodeTracker, Tracker, Turn};
use crate::clock::boot_now;
use crate::cores::router::ControlRouter;
use crate::process::Member;

/// Minimum time between two searches for placements that have passed their deadline. The core's own turns
/// trigger them, so traces need no timer.
const EXPIRY_INTERVAL: Micros = Micros::from_secs(5);

/// Records the spans of one core. Each constructor returns `None` unless the member exports traces.
pub struct Recorder<C: Core> {
    tracker: Box<dyn Tracker<C>>,
    exporter: Arc<Exporter>,
    router: Arc<ControlRouter>,
    next_expiry: BootTime,
}

impl Recorder<Home> {
    /// Returns the recorder for a member's home.
    #[must_use]
    pub fn of_home(member: &Member) -> Option<Self> {
        Self::new(member, |id| Box::new(HomeTracker::new(id)))
    }
}

impl Recorder<Elector> {
    /// Returns the recorder for the lead in a member's elector.
    #[must_use]
    pub fn of_lead(member: &Member) -> Option<Self> {
        Self::new(member, |id| Box::new(LeadTracker::new(id)))
    }
}

impl Recorder<Ledger> {
    /// Returns the recorder for a member's ledger.
    #[must_use]
    pub fn of_node(member: &Member) -> Option<Self> {
        Self::new(member, |id| Box::new(NodeTracker::new(id)))
    }
}

impl<C: Core> Recorder<C> {
    fn new(member: &Member, tracker: fn(MemberId) -> Box<dyn Tracker<C>>) -> Option<Self> {
        let exporter = Arc::clone(member.traces.get()?);
        let router = Arc::clone(&member.shared_state.router);
        Some(Self {
            tracker: tracker(member.shared_state.own.id),
            exporter,
            router,
            next_expiry: BootTime(0),
        })
    }

    fn queue_finished(&mut self) {
        let mut finished = self.tracker.take_finished();
        if self.router.privacy.is_closed() {
            finished.spans.iter_mut().for_each(|span| span.step.hide_figures());
        }
        self.exporter.queue(finished);
    }

    /// Sees an input before the core handles it.
    pub(crate) fn handle_input(&mut self, core: &C, now: BootTime, input: &C::Input) {
        self.tracker.handle_input(core, now, input);
    }

    /// Sees the outputs of the turn that began at `began`, and queues the spans that have ended.
    pub(crate) fn handle_outputs(&mut self, began: BootTime, outputs: &[C::Output]) {
        let turn = Turn { began, ended: boot_now() };
        for output in outputs {
            self.tracker.handle_output(turn, output);
        }
        if turn.ended >= self.next_expiry {
            self.next_expiry = turn.ended + EXPIRY_INTERVAL;
            self.tracker.expire(turn.ended);
        }
        self.queue_finished();
    }
}

impl<C: Core> Drop for Recorder<C> {
    /// Ends the open spans, because those of other members name them as parents.
    fn drop(&mut self) {
        // The tracker may be the cause of the panic, and a second one would end the process.
        if !std::thread::panicking() {
            self.tracker.abandon(boot_now());
            self.queue_finished();
        }
    }
}
