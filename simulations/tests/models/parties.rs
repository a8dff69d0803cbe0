//! The state of the mandate model, and the actions of the home and the leads: the production rules,
//! surrounded by the duties that they rely on. Nodes are in [`crate::nodes`].
//!
//! A lead is named by the `number` of its term. In its takeover, it waits until each node has reported or has
//! been waited out. A weakness is a rule that is broken on purpose.

use codeco_placement::rules::attempt::Stage;
use codeco_protocol::messages::HeldPhase;

use crate::compact::{PackedMandate, PackedSlot, PackedStage, PackedTakeover};
use crate::mandate::Weakness;
use crate::message::{Message, Order, PackedToken, PackedTokenSet, node_id, term};

/// Number of successive leads.
const TERMS: usize = 2;

/// A node of cluster A.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub(crate) slot: PackedSlot,
    pub(crate) term: u8,
    /// The journal's incarnation: 1 after the disk was lost.
    pub(crate) incarnation: u8,
    /// True if a lead has sent the term to this incarnation.
    pub(crate) admitted: bool,
    pub(crate) leased: bool,
    /// Number of times that the node's lease has been waited out. Older grants are void.
    pub(crate) wait_outs: u8,
}

impl Node {
    pub(crate) fn runs(&self) -> bool {
        self.leased && matches!(self.slot.held, Some((_, HeldPhase::Committed | HeldPhase::Stopping)))
    }

    /// Returns the attempt that the node has committed. A mere reservation is no promise.
    pub(crate) fn promised(&self) -> Option<PackedToken> {
        self.slot.held.filter(|(_, phase)| *phase != HeldPhase::Reserved).map(|(token, _)| token)
    }
}

/// A lead of cluster A.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Lead {
    pub(crate) elected: bool,
    pub(crate) takeover: PackedTakeover,
    pub(crate) stage: PackedStage,
    /// Number of the last attempt.
    pub(crate) attempts: u8,
    pub(crate) declined: bool,
    /// For each node, an unwanted copy that it may be running. It must be revoked before anything else is
    /// decided.
    pub(crate) to_revoke: [Option<PackedToken>; 2],
    /// For each node, an attempt that was waited out but not confirmed closed. It does not run, but the node
    /// may still try to run it.
    pub(crate) unclosed: [Option<PackedToken>; 2],
}

impl Lead {
    const NOT_ELECTED: Self = Self {
        elected: false,
        takeover: PackedTakeover::BEGUN,
        stage: PackedStage::Idle,
        attempts: 0,
        declined: false,
        to_revoke: [None; 2],
        unclosed: [None; 2],
    };

    /// Returns `true` if the lead may answer offers and open attempts.
    pub(crate) fn may_decide(&self) -> bool {
        self.elected
            && self.takeover.get().is_complete()
            && !self.declined
            && self.to_revoke.iter().all(Option::is_none)
    }
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) home: PackedMandate,
    // True if cluster B runs the replica.
    pub(crate) runs_in_cluster_b: bool,
    pub(crate) nodes: [Node; 2],
    /// The leads, starting with term 1.
    pub(crate) leads: [Lead; TERMS],
    /// All messages ever sent, sorted.
    pub(crate) sent: Vec<Message>,
    pub(crate) disk_lost: bool,
}

impl State {
    pub(crate) fn initial() -> Self {
        let node = Node {
            slot: PackedSlot::default(),
            term: 1,
            incarnation: 0,
            admitted: true,
            leased: true,
            wait_outs: 0,
        };
        let mut leads = [Lead::NOT_ELECTED; TERMS];
        leads[0] = Lead { elected: true, takeover: PackedTakeover::DONE, ..Lead::NOT_ELECTED };
        let mut state = Self {
            home: PackedMandate::default(),
            runs_in_cluster_b: false,
            nodes: [node; 2],
            leads,
            sent: Vec::new(),
            disk_lost: false,
        };
        state.home_offers(1);
        state
    }

    pub(crate) fn copies(&self) -> usize {
        self.nodes.iter().filter(|node| node.runs()).count() + usize::from(self.runs_in_cluster_b)
    }

    pub(crate) fn was_sent(&self, message: &Message) -> bool {
        self.sent.binary_search(message).is_ok()
    }

    pub(crate) fn send(&mut self, message: Message) {
        if let Err(index) = self.sent.binary_search(&message) {
            self.sent.insert(index, message);
        }
    }

    pub(crate) fn lead(&mut self, number: u8) -> &mut Lead {
        &mut self.leads[usize::from(number) - 1]
    }

    /// Returns `true` if this lead still has its own lease, because no later one has been elected.
    pub(crate) fn is_latest(&self, number: u8) -> bool {
        // Terms count from 1, so the index `number` is that of the next lead.
        self.leads[number.into()..].iter().all(|later| !later.elected)
    }

    // The home.

    pub(crate) fn home_offers(&mut self, to: u8) -> bool {
        let offered = self.home.with(|rule| rule.offer(term(to)));
        if offered {
            self.send(Message::Offer { term: to });
        }
        offered
    }

    pub(crate) fn home_handles_declined(&mut self, lead_term: u8, weakness: Option<Weakness>) {
        let declining_term = match weakness {
            Some(Weakness::DeclineOfAnOlderLeadIsFinal) => self.home.get().offered_to.unwrap_or_default(),
            _ => term(lead_term),
        };
        self.home.with(|rule| rule.on_handed_back(declining_term));
        // Cluster B runs the replica at once, which is the worst case.
        self.runs_in_cluster_b = self.home.get().may_go_elsewhere();
    }

    // Leads.

    pub(crate) fn lead_elected(&mut self, number: u8, weakness: Option<Weakness>) {
        let takeover = match weakness {
            Some(Weakness::DecidesBeforeTakeover) => PackedTakeover::DONE,
            _ => PackedTakeover::BEGUN,
        };
        *self.lead(number) = Lead { elected: true, takeover, ..Lead::NOT_ELECTED };
        for node in 0..2 {
            self.send(Message::Fence { term: number, node });
        }
    }

    /// Waits out `node`: no earlier grant gives it a lease any more.
    pub(crate) fn lead_waits_out(&mut self, number: u8, node: u8) {
        let index = usize::from(node);
        if self.is_latest(number) {
            self.nodes[index].leased = false;
            self.nodes[index].wait_outs += 1;
        }
        let lead = self.lead(number);
        lead.takeover.with(|takeover| takeover.on_waited_out(node_id(node)));
        let stage_before = lead.stage;
        // If this ends an attempt that may have run, the node must still confirm that it is closed.
        if lead.stage.with(|stage| stage.on_waited_out(node_id(node))) && stage_before.get().may_run() {
            lead.unclosed[index] = stage_before.order().map(|order| order.token);
        }
        if let Some(unwanted) = lead.to_revoke[index].take() {
            lead.unclosed[index] = Some(unwanted);
        }
        self.drop_obsolete_answers(number);
    }

    pub(crate) fn lead_reserves(
        &mut self,
        number: u8,
        node: u8,
        incarnation: u8,
        weakness: Option<Weakness>,
    ) -> bool {
        let lead = self.lead(number);
        let token = PackedToken { term: number, attempt: lead.attempts + 1 };
        let order = Order { token, node, incarnation };
        if weakness == Some(Weakness::RetriesElsewhereAfterCommit) {
            lead.stage = PackedStage::Idle;
        }
        let opened = lead.stage.with(|stage| stage.reserve(order.placement()));
        if opened {
            lead.attempts += 1;
            self.drop_obsolete_answers(number);
            self.send(Message::Reserve(order));
        }
        opened
    }

    pub(crate) fn lead_handles_reserved(&mut self, number: u8, token: PackedToken) {
        let lead = self.lead(number);
        if lead.stage.with(|stage| stage.on_reserved(token.unpack()))
            && let Some(order) = lead.stage.order()
        {
            self.send(Message::Commit(order));
        }
        self.drop_obsolete_answers(number);
    }

    /// Drops `Reserved` answers for attempts that the lead has moved on from, because they have no effect.
    fn drop_obsolete_answers(&mut self, number: u8) {
        let stage = self.lead(number).stage;
        self.sent.retain(|message| match message {
            Message::Reserved(token) if token.term == number => {
                matches!(stage, PackedStage::Reserving(order) if order.token == *token)
            }
            _ => true,
        });
    }

    pub(crate) fn lead_handles_closed(&mut self, number: u8, node: u8, token: PackedToken) {
        let lead = self.lead(number);
        lead.stage.with(|stage| stage.on_closed(token.unpack()));
        for list in [&mut lead.to_revoke, &mut lead.unclosed] {
            let entry = &mut list[usize::from(node)];
            *entry = entry.filter(|pending| *pending != token);
        }
        self.drop_obsolete_answers(number);
    }

    pub(crate) fn lead_declines(&mut self, number: u8) {
        let lead = self.lead(number);
        lead.stage.with(Stage::close);
        lead.declined = true;
        self.drop_obsolete_answers(number);
        self.send(Message::Declined { term: number });
    }

    /// Handles a node's report of its promises, which is also a lease request.
    pub(crate) fn lead_handles_report(
        &mut self,
        number: u8,
        held: Option<Order>,
        node: u8,
        incarnation: u8,
        weakness: Option<Weakness>,
    ) {
        let index = usize::from(node);
        let lead = self.lead(number);
        lead.takeover.with(|takeover| takeover.on_reported(node_id(node)));
        // The lead keeps the reported copy if it can. Otherwise it must revoke it, unless it has waited it
        // out.
        if let Some(order) = held {
            let adopted = !lead.declined && lead.stage.with(|stage| stage.adopt(order.placement()));
            if adopted {
                lead.unclosed[index] = lead.unclosed[index].filter(|open| *open != order.token);
            } else if lead.unclosed[index] != Some(order.token) {
                lead.to_revoke[index] = Some(order.token);
            }
        }
        self.drop_obsolete_answers(number);
        self.grant(number, held.map(|order| order.token), node, incarnation, weakness);
    }

    /// Grants a lease if that is safe. It revokes every attempt that the lead knows of on the node, except
    /// the wanted one.
    fn grant(
        &mut self,
        number: u8,
        listed: Option<PackedToken>,
        node: u8,
        incarnation: u8,
        weakness: Option<Weakness>,
    ) {
        let lead = *self.lead(number);
        let wanted = lead.stage.order().filter(|order| order.node == node).map(|order| order.token);
        let mut revoke = PackedTokenSet::default();
        let mut revoke_if_unwanted = |token: PackedToken| {
            if Some(token) != wanted {
                revoke.insert(token);
            }
        };
        listed.into_iter().for_each(&mut revoke_if_unwanted);
        if weakness != Some(Weakness::RevokesOnlyWhatIsListed) {
            lead.unclosed[usize::from(node)].into_iter().for_each(&mut revoke_if_unwanted);
            for message in &self.sent {
                if let Message::Commit(order) = message
                    && order.token.term == number
                    && order.node == node
                {
                    revoke_if_unwanted(order.token);
                }
            }
        }
        // This lease starts any copy that waits for it. So the takeover must be complete, and the other node
        // must have no copy that awaits revocation.
        let elsewhere = lead.to_revoke[1 - usize::from(node)];
        let is_safe = (lead.takeover.get().is_complete() && elsewhere.is_none())
            || weakness == Some(Weakness::GrantsDuringTakeover);
        let has_effect = !self.nodes[usize::from(node)].leased || !revoke.is_empty();
        if is_safe && has_effect && self.is_latest(number) {
            let wait_outs = self.nodes[usize::from(node)].wait_outs;
            self.send(Message::Grant {
                term: number,
                term_at_request: number,
                node,
                incarnation,
                wait_outs,
                revoke,
            });
        }
    }

    /// Answers the first lease request of a new incarnation, which knows no term and has promised nothing.
    pub(crate) fn lead_admits(&mut self, number: u8, node: u8) {
        let Node { incarnation, wait_outs, .. } = self.nodes[usize::from(node)];
        self.send(Message::Grant {
            term: number,
            term_at_request: 0,
            node,
            incarnation,
            wait_outs,
            revoke: PackedTokenSet::default(),
        });
    }
}
