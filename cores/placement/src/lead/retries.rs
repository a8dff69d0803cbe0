//! Retries and timeouts for orders that nodes have not answered.
//!
//! If a node does not answer a reservation in time, the next node is asked. Under load this could continue
//! until every node has reserved room for the same replicas and all appear full. So the timeout grows when
//! answers are late, and a timeout alone does not hand a mandate back at once.

use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::{Cause, Lead, LeadOutput};
use crate::rules::attempt::{Placement, Stage};

impl Lead {
    /// Resends unanswered orders and abandons reservations that have timed out.
    pub(super) fn repeat_orders(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let (resend, timeout) = (self.config.resend, self.reserve_timeout);
        let mut orders = Vec::new();
        self.mandates.for_each_awake(|replica, m| {
            match m.stage {
                // Start the timer only now, so that the lead's own processing time does not count against the
                // node.
                Stage::Reserving(_) if m.search.reserve_sent_at.is_none() => {
                    m.search.reserve_sent_at = Some(now);
                }
                Stage::Reserving(p)
                    if m.search.reserve_sent_at.is_some_and(|sent_at| now.since(sent_at) >= timeout) =>
                {
                    m.search.refused.insert(p.node);
                    m.stage = Stage::Idle;
                    m.search.next_try = now;
                    if m.search.cause == Cause::New {
                        m.search.cause = Cause::ReserveTimedOut;
                    }
                    // Double the timeout for all later reservations, up to the failover time.
                    self.reserve_timeout = Micros(timeout.0 * 2).min(self.config.pace().duration);
                }
                Stage::Committing(p) if m.placed.next_send <= now => {
                    m.placed.next_send = now + resend;
                    let (incarnation, token, spec) = (p.incarnation, p.token, m.spec_for(p.token));
                    let replica = replica.clone();
                    orders.push((p.node, ControlMessage::Commit { incarnation, replica, token, spec }));
                }
                Stage::Closing(p) if m.placed.next_send <= now => {
                    m.placed.next_send = now + resend;
                    let (term, token, replica) = (self.term, p.token, replica.clone());
                    orders.push((p.node, ControlMessage::Close { term, replica, token }));
                }
                _ => {}
            }
        });
        for (node, order) in orders {
            self.send(node, order, out);
        }
    }

    /// Sets the reservation timeout to twice the time that the last answer `took`, but no longer than a
    /// reservation can last.
    pub(super) fn adapt_reserve_timeout(&mut self, took: Micros) {
        self.reserve_timeout =
            Micros(took.0 * 2).max(self.config.reserve_timeout_min).min(self.config.pace().duration);
    }

    /// Adjusts the `free` resources that a node reports when it closes the copy `closed`. They already lack
    /// the copies committed since the node's last list. Every user of the value subtracts such unlisted
    /// copies, so they are added back here to count only once.
    pub(super) fn free_before_unlisted(&self, node: NodeId, free: Resources, closed: Token) -> Resources {
        let Some(member) = self.members.get(&node) else { return free };
        let Some(facts) = &member.facts else { return free };
        let unlisted = self.mandates.awake().filter(|(replica, m)| {
            let listed = member.held.get(*replica).map(|brief| brief.token);
            let is_unlisted = |p: Placement| p.node == node && p.token != closed && Some(p.token) != listed;
            m.stage.may_run() && m.stage.placement().is_some_and(is_unlisted)
        });
        let promises = unlisted.map(|(_, m)| m.promise_and_request().0);
        promises.fold(free, |free, promise| free.plus(&promise.as_replica_of(&facts.capacity)))
    }
}
