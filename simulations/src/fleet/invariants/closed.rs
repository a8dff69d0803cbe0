//! Invariant: `Closed` means «I do not run it and never will». A node that has sent `Closed` for an attempt
//! never reserves or commits that attempt again, however late the orders arrive.

use std::collections::BTreeMap;

use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Token;

use crate::engine::invariant::{Invariant, Violation, check};

/// An attempt that a node has closed.
#[derive(Debug, Clone, Copy)]
struct ClosedAttempt {
    /// Time of closing, on the simulator's global clock.
    at: u64,
    /// True if `Closed` was sent to the lead.
    reported: bool,
}

/// Tracks the closed attempts of all nodes, by machine, replica and token.
#[derive(Debug, Default)]
pub(crate) struct ClosedOracle(BTreeMap<(usize, ReplicaId, Token), ClosedAttempt>);

impl ClosedOracle {
    pub(crate) fn on_ledger_record(&mut self, now: u64, node: usize, record: &LedgerRecord) {
        if let LedgerRecord::Closed { replica, token } = record {
            self.0
                .entry((node, replica.clone(), *token))
                .or_insert(ClosedAttempt { at: now, reported: false });
        }
    }

    /// Returns the time at which a node closed an attempt.
    pub(crate) fn closed_at(&self, node: usize, replica: &ReplicaId, token: Token) -> Option<u64> {
        self.0.get(&(node, replica.clone(), token)).map(|closed| closed.at)
    }

    /// Records and checks a node's answer to its lead.
    pub(crate) fn check_answer(
        &mut self,
        now: u64,
        node: usize,
        answer: &ControlMessage,
    ) -> Result<(), Violation> {
        match answer {
            ControlMessage::Closed { replica, token, .. } => {
                let key = (node, replica.clone(), *token);
                self.0.entry(key).or_insert(ClosedAttempt { at: now, reported: true }).reported = true;
                Ok(())
            }
            ControlMessage::Reserved { replica, token } | ControlMessage::Committed { replica, token } => {
                // Only a `Closed` that was sent binds the node; one that was merely journalled does not.
                let closed = self.0.get(&(node, replica.clone(), *token)).filter(|closed| closed.reported);
                check(closed.is_none(), Invariant::Closed, || {
                    format!("{answer:?}, which it closed at {closed:?}; it is {now} now")
                })
            }
            _ => Ok(()),
        }
    }
}
