//! The nodes of the mandate model: the production slot rule, surrounded by terms, incarnations and leases.
//!
//! A slot is a node's state for one replica: the attempt that it holds, and the highest one that it has
//! closed. A node is admitted once a lead has told its incarnation the term. A weakness is a rule that is
//! broken on purpose.

use codeco_placement::rules::slot::{OrderOutcome, Slot};
use codeco_protocol::messages::HeldPhase;

use crate::compact::{PackedSlot, PackedStage, PackedTakeover, with_term};
use crate::mandate::{Bounds, Weakness};
use crate::message::{Message, Order, PackedToken, term};
use crate::parties::{Node, State};

impl State {
    /// Handles `Reserve`, or `Commit` if `is_commit` is set. Returns `None` if the slot rule was not
    /// consulted.
    pub(crate) fn node_gets_order(
        &mut self,
        order: Order,
        is_commit: bool,
        weakness: Option<Weakness>,
    ) -> Option<OrderOutcome> {
        let node = &mut self.nodes[usize::from(order.node)];
        if order.incarnation != node.incarnation && weakness != Some(Weakness::NoIncarnation) {
            self.send(Message::Closed { node: order.node, token: order.token });
            return None;
        }
        if !node.admitted {
            return None;
        }
        let (after, outcome) = apply_order(*node, order.token, is_commit);
        *node = after;
        self.prune_slot(order.node, weakness);
        // A commit gets no answer in this model, and neither does a stale order unless the weakness turns it
        // into `Closed`.
        match outcome {
            OrderOutcome::Done | OrderOutcome::Duplicate if is_commit => {}
            OrderOutcome::Done | OrderOutcome::Duplicate => {
                // A lead that has moved on would ignore the answer, now or later. It is omitted to reduce the
                // state space.
                let lead = &self.leads[usize::from(order.token.term) - 1];
                if lead.stage == PackedStage::Reserving(order) {
                    self.send(Message::Reserved(order.token));
                }
            }
            OrderOutcome::Stale(_) if weakness != Some(Weakness::StaleIsRefused) => {}
            OrderOutcome::Closed(_) | OrderOutcome::Stale(_) => {
                self.send(Message::Closed { node: order.node, token: order.token });
            }
        }
        Some(outcome)
    }

    /// Handles the announcement of the term `number`: the node follows it and reports its promise.
    pub(crate) fn node_gets_fence(&mut self, number: u8, index: u8, weakness: Option<Weakness>) {
        let node = &mut self.nodes[usize::from(index)];
        if !node.admitted || number < node.term {
            return;
        }
        node.slot.with(|slot| slot.fence(term(number)));
        node.term = number;
        let node = *node;
        self.prune_slot(index, weakness);
        // A node with a lease reports only once, because renewals change nothing in this model.
        let is_this_report = |m: &Message| matches!(m, Message::Report { term, node: n, incarnation, .. } if (*term, *n, *incarnation) == (number, index, node.incarnation));
        if !node.leased || !self.sent.iter().any(is_this_report) {
            self.send(Message::Report {
                term: number,
                node: index,
                incarnation: node.incarnation,
                held: node.promised(),
            });
        }
    }

    pub(crate) fn node_gets_grant(&mut self, message: Message, weakness: Option<Weakness>) {
        let Message::Grant { term: number, term_at_request, node: index, incarnation, wait_outs, revoke } =
            message
        else {
            return;
        };
        let node = &mut self.nodes[usize::from(index)];
        // The lead knows the node's promises as of the request, and its own orders since. It would miss a
        // promise made to an older lead in between. That is possible only if the request carried an earlier
        // term.
        let lead_knows_promises =
            term_at_request == node.term || weakness == Some(Weakness::AnswerToAnEarlierTermCounts);
        if incarnation != node.incarnation || number < node.term || !lead_knows_promises {
            return;
        }
        let mut closed = Vec::new();
        for token in revoke.iter() {
            let Node { slot, term: seen, .. } = node;
            let outcome = with_term(seen, |seen| {
                slot.with(|slot| {
                    let outcome = slot.order_close(seen, term(number), token.unpack());
                    // The runtime confirms the stop at once, because a copy whose lease has ended is not
                    // running.
                    slot.on_stopped(token.unpack());
                    outcome
                })
            });
            if !matches!(outcome, OrderOutcome::Stale(_)) {
                closed.push(Message::Closed { node: index, token });
            }
        }
        // A grant made before the node was last waited out gives no lease.
        node.leased |= wait_outs == node.wait_outs;
        node.admitted = true;
        if weakness != Some(Weakness::NewLifeLearnsNoTerm) {
            node.term = number;
        }
        closed.into_iter().for_each(|message| self.send(message));
        self.prune_slot(index, weakness);
    }

    pub(crate) fn reservation_expires(&mut self, index: u8, weakness: Option<Weakness>) {
        let node = &mut self.nodes[usize::from(index)];
        if let Some((token, HeldPhase::Reserved)) = node.slot.held {
            node.slot.with(|slot: &mut Slot| slot.on_stopped(token.unpack()));
        }
        self.prune_slot(index, weakness);
    }

    /// Restarts node n0 with an empty disk: nothing runs on it, and it remembers nothing.
    pub(crate) fn node_loses_disk(&mut self) {
        let node = &mut self.nodes[0];
        *node = Node {
            slot: PackedSlot::default(),
            term: 0,
            incarnation: 1,
            admitted: false,
            leased: false,
            wait_outs: node.wait_outs,
        };
        self.disk_lost = true;
    }

    /// Drops messages and state that can no longer have any effect, so that equivalent states merge. The
    /// production rule decides whether an order is stale.
    pub(crate) fn canonicalise(&mut self, bounds: &Bounds) {
        let nodes = self.nodes;
        // A node keeps its disk from now on if it is n1, if n0 has lost its disk already, or if the search
        // has no disk loss.
        let keeps_disk = |node: u8| node == 1 || self.disk_lost || !bounds.disk_loss;
        self.sent.retain(|message| match *message {
            // Drop a grant for another incarnation, for an earlier term, or with no lease to give and nothing
            // to revoke.
            Message::Grant { term_at_request, node, incarnation, wait_outs, revoke, .. } => {
                let node = &nodes[usize::from(node)];
                let gives_no_lease = wait_outs < node.wait_outs || node.leased;
                let overtaken = node.admitted && term_at_request < node.term;
                node.incarnation == incarnation && !overtaken && !(gives_no_lease && revoke.is_empty())
            }
            // Drop an order that the node will always reject as stale, both as a reserve and as a commit.
            Message::Reserve(order) | Message::Commit(order) => {
                let node = &nodes[usize::from(order.node)];
                let is_outdated = order.token.term < node.term
                    && order.incarnation == node.incarnation
                    && keeps_disk(order.node);
                !(is_outdated
                    && [true, false].iter().all(|commit| {
                        matches!(apply_order(*node, order.token, *commit).1, OrderOutcome::Stale(_))
                    }))
            }
            _ => true,
        });
        // All complete takeovers are equivalent.
        for lead in &mut self.leads {
            if lead.takeover != PackedTakeover::DONE && lead.elected && lead.takeover.get().is_complete() {
                lead.takeover = PackedTakeover::DONE;
            }
        }
    }

    /// Drops the slot state that a node would not keep on disk after a step.
    fn prune_slot(&mut self, index: u8, weakness: Option<Weakness>) {
        let Node { slot, term: current_term, .. } = &mut self.nodes[usize::from(index)];
        if weakness == Some(Weakness::ForgetsClosed) {
            slot.closed = None;
        }
        if !slot.with(|slot| slot.is_worth_keeping(term(*current_term))) {
            *slot = PackedSlot::default();
        }
    }
}

/// Applies the production slot rule to an order.
fn apply_order(mut node: Node, token: PackedToken, is_commit: bool) -> (Node, OrderOutcome) {
    let Node { slot, term, .. } = &mut node;
    let outcome = with_term(term, |term| {
        // The last argument of `reserve` says that the copy fits.
        slot.with(|slot| match is_commit {
            true => slot.commit(term, token.unpack()),
            false => slot.reserve(term, token.unpack(), true),
        })
    });
    (node, outcome)
}
