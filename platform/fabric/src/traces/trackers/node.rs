//! The node's span: `start`, from the lead's commit until the copy is ready.
//!
//! A reservation has no span here, because a node that refuses one cannot know the trace. The lead's span has it.

use std::collections::BTreeMap;

use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord, RuntimeFact};
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use super::{CORE_STOPPED, Tracker, Turn, outcome_of, rejected, stopped_early};
use crate::traces::ids::Party;
use crate::traces::placements::{Finished, Placements};
use crate::traces::span::{Outcome, Value, keys};

/// Follows the starts of a node's copies.
#[derive(Debug)]
pub(in crate::traces) struct NodeTracker {
    placements: Placements<()>,
    /// The ledger's reservations, which it limits and ends. They tell a commit from a repeat of its record.
    reserved: BTreeMap<ReplicaId, Token>,
}

impl NodeTracker {
    pub(in crate::traces) fn new(member: MemberId) -> Self {
        Self { placements: Placements::new(Party::Node, member), reserved: BTreeMap::new() }
    }

    pub(super) fn handle_fact(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        fact: &RuntimeFact,
    ) {
        let outcome = match fact {
            // A copy whose lease has ended starts again with the next one.
            RuntimeFact::Starting | RuntimeFact::Fenced => None,
            RuntimeFact::Ready | RuntimeFact::Finished => Some(Outcome::Done),
            RuntimeFact::Failed => outcome_of(RunPhase::Failed),
            RuntimeFact::Occupied
            | RuntimeFact::Stopped
            | RuntimeFact::Checkpointed(_)
            | RuntimeFact::Leaving => Some(stopped_early()),
            RuntimeFact::Rejected(rejection) => Some(rejected(rejection)),
        };
        if let Some(outcome) = outcome {
            self.end(now, replica, token, outcome);
        }
    }

    fn end(&mut self, now: BootTime, replica: &ReplicaId, token: Token, outcome: Outcome) {
        if self.placements.get(replica).is_some_and(|placement| placement.token() == Some(token)) {
            self.placements.end(replica, now, outcome);
        }
    }

    /// Forgets a reservation. Returns `true` if there was one.
    fn take_reservation(&mut self, replica: &ReplicaId, token: Token) -> bool {
        self.reserved.get(replica) == Some(&token) && self.reserved.remove(replica).is_some()
    }
}

impl Tracker<Ledger> for NodeTracker {
    fn handle_input(&mut self, _: &Ledger, now: BootTime, input: &LedgerInput) {
        if let LedgerInput::Runtime { replica, token, fact } = input {
            self.handle_fact(now, replica, *token, fact);
        }
    }

    fn handle_output(&mut self, turn: Turn, output: &LedgerOutput) {
        let LedgerOutput::Journal(record) = output else { return };
        match record {
            LedgerRecord::Reserved { replica, token, .. } => {
                self.reserved.insert(replica.clone(), *token);
            }
            LedgerRecord::Committed { replica, token, spec } => {
                if self.take_reservation(replica, *token)
                    && let Some(start) =
                        self.placements.get_or_begin(replica, &spec.namespace, &spec.app, turn.began)
                {
                    start.set_token(*token);
                    start.whole.set(keys::GENERATION, Value::Number(spec.generation));
                    start.parent = Some(Party::Lead);
                }
            }
            LedgerRecord::Stopping { replica, token } | LedgerRecord::Closed { replica, token } => {
                self.take_reservation(replica, *token);
                self.end(turn.began, replica, *token, stopped_early());
            }
            _ => {}
        }
    }

    fn expire(&mut self, now: BootTime) {
        self.placements.expire(now);
    }

    fn abandon(&mut self, now: BootTime) {
        self.placements.abandon(now, CORE_STOPPED);
    }

    fn take_finished(&mut self) -> Finished {
        std::mem::take(&mut self.placements.finished)
    }
}
