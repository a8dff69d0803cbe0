//! The lead's spans: `schedule`, with `choose node`, `reserve` and `commit`.
//!
//! The first attempt that a node reserves names the trace, because the node may start its copy from then on. The
//! attempts that were refused before it are in the same trace. The home's span is the parent only for the first
//! copy of a mandate: a failover, a rollout or a job's run is the lead's own placement.

use std::collections::BTreeMap;

use codeco_placement::election::elector::{Elector, ElectorInput, ElectorNote, ElectorOutput};
use codeco_placement::lead::{LeadNote, LeadOutput};
use codeco_placement::ranking::decision::Decision;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::messages::{ClosedReason, ControlMessage};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::BootTime;

use super::{
    CORE_STOPPED, RECALLED, Tracker, Turn, choice, outcome_of, rejected, replaced_early, stopped_early,
};
use crate::traces::ids::Party;
use crate::traces::placements::{DEADLINE, Finished, OPEN_MAX, Placement, Placements};
use crate::traces::span::{Outcome, Step, keys};

/// A new mandate, whose home waits for the first report.
#[derive(Debug)]
struct Offer {
    mandate: MandateId,
    arrived: BootTime,
    /// True once a decision has followed. Only the first one's time counts from the offer.
    is_decided: bool,
}

/// The latest attempt of a placement.
#[derive(Debug)]
struct Attempt {
    token: Token,
    node: String,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Reserving,
    Committing,
    Starting,
}

/// Follows the placements of a lead.
#[derive(Debug)]
pub(in crate::traces) struct LeadTracker {
    placements: Placements<Option<Attempt>>,
    offers: BTreeMap<ReplicaId, Offer>,
}

fn stage_of(placement: &Placement<Option<Attempt>>, token: Token) -> Option<Stage> {
    placement.state.as_ref().filter(|attempt| attempt.token == token).map(|attempt| attempt.stage)
}

fn refusal(reason: &ClosedReason) -> Outcome {
    match reason {
        ClosedReason::NoRoom(missing) => {
            Outcome::failed(format_args!("the node has insufficient capacity: {missing}"))
        }
        ClosedReason::Occupied => Outcome::failed("the node still has another copy of the replica"),
        ClosedReason::AlreadyClosed => Outcome::failed("the node has already ended this attempt"),
        ClosedReason::OtherIncarnation => {
            Outcome::failed("the node has lost its journal since its last report")
        }
        ClosedReason::Expired => Outcome::failed("the reservation has run out"),
        ClosedReason::Cordoned => Outcome::failed("the node is cordoned"),
        ClosedReason::Stopped => stopped_early(),
        ClosedReason::Rejected(rejection) => rejected(rejection),
    }
}

impl LeadTracker {
    pub(in crate::traces) fn new(member: MemberId) -> Self {
        Self { placements: Placements::new(Party::Lead, member), offers: BTreeMap::new() }
    }

    /// Notes the offer of a mandate that the lead does not hold.
    pub(super) fn handle_new_mandate(&mut self, now: BootTime, replica: &ReplicaId, mandate: MandateId) {
        let is_known = self.offers.get(replica).is_some_and(|offer| offer.mandate >= mandate);
        if !is_known && self.offers.len() < OPEN_MAX {
            self.offers.insert(replica.clone(), Offer { mandate, arrived: now, is_decided: false });
        }
    }

    /// Handles a node's answer.
    pub(super) fn handle_answer(&mut self, now: BootTime, message: &ControlMessage) {
        let (ControlMessage::Reserved { replica, token }
        | ControlMessage::Committed { replica, token }
        | ControlMessage::Closed { replica, token, .. }) = message
        else {
            return;
        };
        let Some(placement) = self.placements.get(replica) else { return };
        let Some(mut attempt) = placement.state.take_if(|attempt| attempt.token == *token) else { return };
        match (message, attempt.stage) {
            (ControlMessage::Closed { reason, .. }, Stage::Reserving) => {
                return placement.end_step(now, refusal(reason));
            }
            (ControlMessage::Closed { reason, .. }, _) => {
                return self.placements.end(replica, now, refusal(reason));
            }
            (ControlMessage::Reserved { .. }, Stage::Reserving) => {
                placement.end_step(now, Outcome::Done);
                placement.set_token(*token);
                placement.whole.set_text(keys::NODE, &attempt.node);
                placement.current = Some(Step::begin("commit", now).with_text(keys::NODE, &attempt.node));
                attempt.stage = Stage::Committing;
            }
            (ControlMessage::Committed { .. }, Stage::Committing) => {
                placement.end_step(now, Outcome::Done);
                // The lead now reports this token to the home, which takes it for its own spans.
                let offer = self.offers.remove(replica).filter(|offer| offer.mandate == token.mandate);
                placement.parent = offer.map(|_| Party::Home);
                attempt.stage = Stage::Starting;
            }
            _ => {}
        }
        placement.state = Some(attempt);
        self.placements.release(replica);
    }

    fn handle_decision(&mut self, turn: Turn, decision: &Decision) {
        let replica = &decision.replica;
        match self.placements.get(replica) {
            Some(earlier) if earlier.token().is_some() => {
                self.placements.end(replica, turn.began, replaced_early());
            }
            Some(earlier) => earlier.end_step(turn.began, Outcome::failed("the node did not answer")),
            None => {}
        }
        // The elector holds a decision back until the voters have the mandate, so its own turn is only its end.
        let offer = self.offers.get_mut(replica).filter(|offer| !offer.is_decided);
        let start = offer.map_or(turn.began, |offer| {
            offer.is_decided = true;
            offer.arrived
        });
        let Some(placement) =
            self.placements.get_or_begin(replica, &decision.namespace, &decision.app, start)
        else {
            return;
        };
        let earlier_end = placement.last_end();
        if earlier_end.is_none() {
            placement.whole.set_text(keys::CAUSE, &decision.cause);
        }
        let turn = Turn { began: earlier_end.unwrap_or(start), ..turn };
        let (step, reason) = choice("choose node", keys::NODE, decision, turn);
        placement.add(step, Vec::new());
        placement.whole.set_text(keys::REASON, &reason);
        let (Some(node), Some(token)) = (&decision.chosen, decision.token) else {
            return self.placements.end(replica, turn.ended, Outcome::failed(reason));
        };
        let reserve = Step::begin("reserve", turn.ended).with_text(keys::NODE, node);
        placement.current = Some(reserve.with_text(keys::TOKEN, token));
        placement.state = Some(Attempt { token, node: node.clone(), stage: Stage::Reserving });
    }

    /// Handles a message that the lead sends.
    fn handle_report(&mut self, now: BootTime, message: &ControlMessage) {
        let ControlMessage::Accepted { mandate, replica, token, run, .. } = message else { return };
        // The home waits no longer, also if this report is of a job without a copy.
        if self.offers.get(replica).is_some_and(|offer| offer.mandate == *mandate) {
            self.offers.remove(replica);
        }
        let stage = self.placements.get(replica).and_then(|placement| stage_of(placement, *token));
        if let Some(outcome) = outcome_of(*run).filter(|_| stage.is_some()) {
            self.placements.end(replica, now, outcome);
        }
    }
}

impl Tracker<Elector> for LeadTracker {
    fn handle_input(&mut self, elector: &Elector, now: BootTime, input: &ElectorInput) {
        let ElectorInput::Message { message, .. } = input else { return };
        match message.plain() {
            ControlMessage::Offer { term, mandate, replica, .. } => {
                let lead = elector.elected_lead().filter(|lead| lead.term() == *term);
                if lead.is_some_and(|lead| lead.mandate_id(replica).is_none_or(|held| held < *mandate)) {
                    self.handle_new_mandate(now, replica, *mandate);
                }
            }
            message => self.handle_answer(now, message),
        }
    }

    fn handle_output(&mut self, turn: Turn, output: &ElectorOutput) {
        match output {
            ElectorOutput::Send { message, .. } => self.handle_report(turn.ended, message.plain()),
            ElectorOutput::Lead(LeadOutput::Decided(decision)) => self.handle_decision(turn, decision),
            ElectorOutput::Lead(LeadOutput::Note(LeadNote::HandedBack(replica, reason))) => {
                self.offers.remove(replica);
                let outcome = Outcome::failed(format_args!("the cluster gives it back: {reason}"));
                self.placements.end(replica, turn.ended, outcome);
            }
            ElectorOutput::Lead(LeadOutput::Note(LeadNote::Recalled(replica))) => {
                self.offers.remove(replica);
                self.placements.end(replica, turn.ended, Outcome::Unknown(RECALLED));
            }
            ElectorOutput::Note(ElectorNote::SteppedDown(..) | ElectorNote::HandedOver(..)) => {
                self.offers.clear();
                self.placements.abandon(turn.ended, "the member is no longer the leader");
            }
            ElectorOutput::Journal(_) | ElectorOutput::Lead(_) | ElectorOutput::Note(_) => {}
        }
    }

    fn expire(&mut self, now: BootTime) {
        self.offers.retain(|_, offer| now.since(offer.arrived) < DEADLINE);
        self.placements.expire(now);
    }

    fn abandon(&mut self, now: BootTime) {
        self.placements.abandon(now, CORE_STOPPED);
    }

    fn take_finished(&mut self) -> Finished {
        std::mem::take(&mut self.placements.finished)
    }
}
