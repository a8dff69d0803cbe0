//! The placements that one party follows. It keeps their steps until a token names the trace.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppName, MemberId, Namespace, ReplicaId};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::ids::{Party, TraceId};
use super::span::{Outcome, Span, Step, keys};

/// Maximum number of placements that a party follows at once. Further ones get no spans.
pub(super) const OPEN_MAX: usize = 4_096;
/// Number of steps after which a placement that keeps trying goes on in a new trace.
const STEPS_MAX: usize = 64;
/// Time after which a placement counts as failed. It is the default of a `Deployment`'s progress deadline.
pub(super) const DEADLINE: Micros = Micros::from_secs(600);

/// One party's share of a placement.
#[derive(Debug)]
pub(super) struct Placement<S> {
    /// The span that contains the steps.
    pub(super) whole: Step,
    /// The party whose span contains this one's. Without one, this party's span is the root.
    pub(super) parent: Option<Party>,
    /// The step in progress.
    pub(super) current: Option<Step>,
    /// The tracker's own state.
    pub(super) state: S,
    /// The token that names the trace.
    token: Option<Token>,
    /// Steps that have ended and wait for the token, each with the steps inside it.
    steps: Vec<(Step, Vec<Step>)>,
    /// Number of the steps that have become spans.
    released: u64,
}

impl<S> Placement<S> {
    pub(super) fn token(&self) -> Option<Token> {
        self.token
    }

    pub(super) fn set_token(&mut self, token: Token) {
        self.token = Some(token);
        self.whole.set_text(keys::TOKEN, token);
    }

    pub(super) fn add(&mut self, step: Step, inner: Vec<Step>) {
        self.steps.push((step, inner));
    }

    /// Ends the step in progress, if there is one.
    pub(super) fn end_step(&mut self, now: BootTime, outcome: Outcome) {
        if let Some(step) = self.current.take() {
            self.add(step.ended(now, outcome), Vec::new());
        }
    }

    /// Returns the end of the latest step that waits for the token.
    pub(super) fn last_end(&self) -> Option<BootTime> {
        self.steps.last().map(|(step, _)| step.end)
    }

    fn release(&mut self, trace: TraceId, party: Party, spans: &mut Vec<Span>) {
        let mut push = |step, parent| {
            self.released += 1;
            let id = trace.step_of(party, self.released);
            spans.push(Span { trace, id, parent: Some(parent), step });
            id
        };
        for (step, inner) in self.steps.drain(..) {
            let outer = push(step, trace.span_of(party));
            for step in inner {
                push(step, outer);
            }
        }
    }
}

/// The results of a tracker since its shell last took them.
#[derive(Debug, Default)]
pub(super) struct Finished {
    pub(super) spans: Vec<Span>,
    /// Number of placements that were not followed, because too many were open.
    pub(super) skipped: u64,
}

/// The open placements of one party, at most one for each replica.
#[derive(Debug)]
pub(super) struct Placements<S> {
    party: Party,
    member: MemberId,
    open: BTreeMap<ReplicaId, Placement<S>>,
    pub(super) finished: Finished,
}

impl<S: Default> Placements<S> {
    pub(super) fn new(party: Party, member: MemberId) -> Self {
        Self { party, member, open: BTreeMap::new(), finished: Finished::default() }
    }

    pub(super) fn get(&mut self, replica: &ReplicaId) -> Option<&mut Placement<S>> {
        self.open.get_mut(replica)
    }

    /// Returns the open placement of a replica, or else begins one at `start`.
    pub(super) fn get_or_begin(
        &mut self,
        replica: &ReplicaId,
        namespace: &Namespace,
        app: &AppName,
        start: BootTime,
    ) -> Option<&mut Placement<S>> {
        if self.open.get(replica).is_some_and(|open| open.steps.len() >= STEPS_MAX) {
            self.end(replica, start, Outcome::failed("many tries have failed; a new trace has the next"));
        }
        if self.open.len() >= OPEN_MAX && !self.open.contains_key(replica) {
            self.finished.skipped += 1;
            return None;
        }
        let name = match self.party {
            Party::Home => "place",
            Party::Lead => "schedule",
            Party::Node => "start",
        };
        Some(self.open.entry(replica.clone()).or_insert_with(|| {
            Placement {
                whole: Step::begin(name, start)
                    .with_text(keys::NAMESPACE, namespace)
                    .with_text(keys::APP, app)
                    .with_text(keys::REPLICA, format_args!("{app}/{}-{}", replica.service, replica.index)),
                parent: None,
                current: None,
                state: S::default(),
                token: None,
                steps: Vec::new(),
                released: 0,
            }
        }))
    }

    /// Turns the steps that have ended into spans, if the trace is known. A copy that is slow to start can so be
    /// looked at before it is ready.
    pub(super) fn release(&mut self, replica: &ReplicaId) {
        if let Some(placement) = self.open.get_mut(replica)
            && let Some(token) = placement.token
        {
            placement.release(TraceId::of_copy(replica, token), self.party, &mut self.finished.spans);
        }
    }

    /// Ends a replica's placement, and its step in progress, if it has one.
    pub(super) fn end(&mut self, replica: &ReplicaId, now: BootTime, outcome: Outcome) {
        let Some(mut placement) = self.open.remove(replica) else { return };
        let trace = match placement.token {
            Some(token) => TraceId::of_copy(replica, token),
            None => TraceId::without_copy(replica, self.member, self.party, now),
        };
        placement.end_step(now, outcome.clone());
        placement.release(trace, self.party, &mut self.finished.spans);
        self.finished.spans.push(Span {
            trace,
            id: trace.span_of(self.party),
            parent: placement.parent.map(|party| trace.span_of(party)),
            step: placement.whole.ended(now, outcome),
        });
    }

    /// Ends the placements for which `is_over` holds. It gets each one's replica and start.
    pub(super) fn end_if(
        &mut self,
        now: BootTime,
        outcome: &Outcome,
        is_over: &dyn Fn(&ReplicaId, BootTime) -> bool,
    ) {
        let over = self.open.iter().filter(|(replica, open)| is_over(replica, open.whole.start));
        let over: Vec<ReplicaId> = over.map(|(replica, _)| replica.clone()).collect();
        for replica in over {
            self.end(&replica, now, outcome.clone());
        }
    }

    /// Ends the placements that have passed their deadline.
    pub(super) fn expire(&mut self, now: BootTime) {
        if !self.open.is_empty() {
            let outcome = Outcome::failed("no copy has become ready within ten minutes");
            self.end_if(now, &outcome, &|_, start| now.since(start) >= DEADLINE);
        }
    }

    /// Ends all placements, because the party no longer follows them.
    pub(super) fn abandon(&mut self, now: BootTime, reason: &'static str) {
        self.end_if(now, &Outcome::Unknown(reason), &|_, _| true);
    }
}
