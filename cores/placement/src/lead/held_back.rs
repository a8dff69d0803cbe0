//! Revalidation of orders, the lead's messages to nodes. The elector, which runs the lead, holds each one
//! back until a majority of the voters has stored the records before it.
//!
//! The lead keeps deciding while an order is held back, and an order that has become obsolete must not be
//! sent. For example, a copy that was to stop because another one served may now be the last one, or an
//! attempt may have been abandoned. Dropping an order is safe: a node that waits for one asks again, and the
//! lead resends the orders it still wants.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use super::Lead;
use super::contact::RunPermission;
use crate::rules::attempt::Stage;

impl Lead {
    /// Returns `true` if this lead would still give `order` now.
    #[must_use]
    pub fn is_order_current(&self, now: BootTime, order: &ControlMessage) -> bool {
        let stage = |replica: &ReplicaId| self.mandates.get(replica).map_or_default(|m| m.stage);
        match order {
            ControlMessage::Reserve { replica, token, .. } => {
                matches!(stage(replica), Stage::Reserving(p) if p.token == *token)
            }
            ControlMessage::Commit { replica, token, .. } => {
                matches!(stage(replica), Stage::Committing(p) | Stage::Held(p) if p.token == *token)
            }
            ControlMessage::Close { replica, token, .. } => self.still_wants_stopped(now, replica, *token),
            ControlMessage::LeaseGrant { revoke, .. } => {
                revoke.iter().all(|(replica, token)| self.still_wants_stopped(now, replica, *token))
            }
            _ => true,
        }
    }

    /// Returns `true` if an order to stop the copy with `token` is still right.
    fn still_wants_stopped(&self, now: BootTime, replica: &ReplicaId, token: Token) -> bool {
        let Some(m) = self.mandates.get(replica) else { return true };
        // The home has been silent for too long, or has not confirmed the mandate.
        if self.run_permission(now, m) == RunPermission::Expired {
            return true;
        }
        // The current copy is to stop only if it is being closed. `should_stop` decides for any other copy.
        match m.stage {
            Stage::Closing(p) if p.token == token => true,
            Stage::Reserving(p) | Stage::Committing(p) | Stage::Held(p) if p.token == token => false,
            _ => self.should_stop(replica, token),
        }
    }
}
