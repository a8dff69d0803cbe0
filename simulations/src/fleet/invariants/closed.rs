//! `Closed` means: I do not run it and never will. A node that has said it of an attempt neither sets resources aside for
//! that attempt again nor promises it, however late its orders come.

use std::collections::BTreeMap;

use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Token;

use crate::engine::invariant::{Invariant, Violation, check};

/// An attempt that a node has closed.
#[derive(Debug, Clone, Copy)]
struct End {
    /// When, in true time.
    at: u64,
    /// Whether its lead was told.
    said: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Closed(BTreeMap<(usize, ReplicaId, Token), End>);

impl Closed {
    pub(crate) fn ledger_wrote(&mut self, now: u64, node: usize, record: &LedgerRecord) {
        if let LedgerRecord::Closed { replica, token } = record {
            self.0.entry((node, replica.clone(), *token)).or_insert(End { at: now, said: false });
        }
    }

    /// When a node has closed an attempt.
    pub(crate) fn since(&self, node: usize, replica: &ReplicaId, token: Token) -> Option<u64> {
        self.0.get(&(node, replica.clone(), token)).map(|end| end.at)
    }

    /// A node answers its lead.
    pub(crate) fn says(&mut self, now: u64, node: usize, answer: &ControlMessage) -> Result<(), Violation> {
        match answer {
            ControlMessage::Closed { replica, token, .. } => {
                let key = (node, replica.clone(), *token);
                self.0.entry(key).or_insert(End { at: now, said: true }).said = true;
                Ok(())
            }
            ControlMessage::Reserved { replica, token } | ControlMessage::Committed { replica, token } => {
                let end = self.0.get(&(node, replica.clone(), *token)).filter(|end| end.said);
                check(end.is_none(), Invariant::Closed, || {
                    format!("{answer:?}, which it closed at {end:?}; it is {now} now")
                })
            }
            _ => Ok(()),
        }
    }
}
