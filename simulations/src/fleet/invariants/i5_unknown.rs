//! I5: an unknown value is never treated as free, absent or zero. A lead reserves only on nodes that have
//! reported their resources to it, and a home offers only to clusters whose leads have reported theirs.

use std::collections::BTreeSet;

use codeco_protocol::ids::Incarnation;
use codeco_protocol::messages::ControlMessage;

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};

/// Pairs of a lead's machine and the incarnation of a node that has reported its resources to that machine.
#[derive(Debug, Default)]
pub(crate) struct ReportedNodes(BTreeSet<(usize, Incarnation)>);

impl ReportedNodes {
    pub(crate) fn record_report(&mut self, host: usize, incarnation: Incarnation) {
        self.0.insert((host, incarnation));
    }
}

impl World {
    /// Checks that a lead sends `Reserve` only to a node that has reported its resources.
    pub(crate) fn check_known(&self, host: usize, message: &ControlMessage) -> Result<(), Violation> {
        let ControlMessage::Reserve { replica, incarnation, .. } = message else { return Ok(()) };
        check(self.oracles.reported.0.contains(&(host, *incarnation)), Invariant::Unknown, || {
            format!(
                "{} reserves {replica} at a node that has not reported its resources",
                self.machines[host].name
            )
        })
    }
}
