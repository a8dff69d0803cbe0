//! The state of the mandate model, and the actions of the home and the leads: the production rules,
//! surrounded by the duties that they rely on. Nodes are in [`crate::nodes`].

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
    pub(crate) life: u8,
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

    pub(crate) fn promised(&self) -> Option<PackedToken> {
        self.slot.held.filter(|(_, phase)| *phase != HeldPhase::Reserved).map(|(what, _)| what)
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
    pub(crate) other_runs: bool,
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
            life: 0,
            admitted: true,
            leased: true,
            wait_outs: 0,
        };
        let mut leads = [Lead::NOT_ELECTED; TERMS];
        leads[0] = Lead { elected: true, takeover: PackedTakeover::DONE, ..Lead::NOT_ELECTED };
        let mut state = Self {
            home: PackedMandate::default(),
            other_runs: false,
            nodes: [node; 2],
            leads,
            sent: Vec::new(),
            disk_lost: false,
        };
        state.home_offers(1);
        state
    }

    pub(crate) fn copies(&self) -> usize {
        self.nodes.iter().filter(|node| node.runs()).count() + usize::from(self.other_runs)
    }

    pub(crate) fn was_sent(&self, message: &Message) -> bool {
        self.sent.binary_search(message).is_ok()
    }

    pub(crate) fn send(&mut self, message: Message) {
        if let Err(at) = self.sent.binary_search(&message) {
            self.sent.insert(at, message);
        }
    }

    pub(crate) fn lead(&mut self, number: u8) -> &mut Lead {
        &mut self.leads[usize::from(number) - 1]
    }

    /// Returns `true` if this lead still has its own lease, because no later one has been elected.
    pub(crate) fn is_latest(&self, number: u8) -> bool {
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

    pub(crate) fn home_handles_declined(&mut self, by: u8, weakness: Option<Weakness>) {
        let speaks = match weakness {
            Some(Weakness::DeclineOfAnOlderLeadIsFinal) => self.home.get().offered_to.unwrap_or_default(),
            _ => term(by),
        };
        self.home.with(|rule| rule.on_handed_back(speaks));
        // Cluster B runs the replica at once, which is the worst case.
        self.other_runs = self.home.get().may_go_elsewhere();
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
        let at = usize::from(node);
        if self.is_latest(number) {
            self.nodes[at].leased = false;
            self.nodes[at].wait_outs += 1;
        }
        let lead = self.lead(number);
        lead.takeover.with(|takeover| takeover.on_waited_out(node_id(node)));
        let open = lead.stage;
        if lead.stage.with(|stage| stage.on_waited_out(node_id(node))) && open.get().may_run() {
            lead.unclosed[at] = open.order().map(|order| order.what);
        }
        if let Some(doomed) = lead.to_revoke[at].take() {
            lead.unclosed[at] = Some(doomed);
        }
        self.drop_overtaken(number);
    }

    pub(crate) fn lead_reserves(
        &mut self,
        number: u8,
        node: u8,
        life: u8,
        weakness: Option<Weakness>,
    ) -> bool {
        let lead = self.lead(number);
        let what = PackedToken { term: number, attempt: lead.attempts + 1 };
        let order = Order { what, node, life };
        if weakness == Some(Weakness::RetriesElsewhereAfterCommit) {
            lead.stage = PackedStage::Idle;
        }
        let opened = lead.stage.with(|stage| stage.reserve(order.placement()));
        if opened {
            lead.attempts += 1;
            self.drop_overtaken(number);
            self.send(Message::Reserve(order));
        }
        opened
    }

    pub(crate) fn lead_handles_reserved(&mut self, number: u8, what: PackedToken) {
        let lead = self.lead(number);
        if lead.stage.with(|stage| stage.on_reserved(what.token()))
            && let Some(order) = lead.stage.order()
        {
            self.send(Message::Commit(order));
        }
        self.drop_overtaken(number);
    }

    /// Drops `Reserved` answers for attempts that the lead has moved on from, because they have no effect.
    fn drop_overtaken(&mut self, number: u8) {
        let stage = self.lead(number).stage;
        self.sent.retain(|message| match message {
            Message::Reserved(what) if what.term == number => {
                matches!(stage, PackedStage::Reserving(order) if order.what == *what)
            }
            _ => true,
        });
    }

    pub(crate) fn lead_handles_closed(&mut self, number: u8, node: u8, what: PackedToken) {
        let lead = self.lead(number);
        lead.stage.with(|stage| stage.on_closed(what.token()));
        for list in [&mut lead.to_revoke, &mut lead.unclosed] {
            let entry = &mut list[usize::from(node)];
            *entry = entry.filter(|open| *open != what);
        }
        self.drop_overtaken(number);
    }

    pub(crate) fn lead_declines(&mut self, number: u8) {
        let lead = self.lead(number);
        lead.stage.with(Stage::close);
        lead.declined = true;
        self.drop_overtaken(number);
        self.send(Message::Declined { term: number });
    }

    /// Handles a node's report of its promises, which is also a lease request.
    pub(crate) fn lead_handles_report(
        &mut self,
        number: u8,
        held: Option<Order>,
        node: u8,
        life: u8,
        weak: Option<Weakness>,
    ) {
        let at = usize::from(node);
        let lead = self.lead(number);
        lead.takeover.with(|takeover| takeover.on_reported(node_id(node)));
        if let Some(order) = held {
            let taken = !lead.declined && lead.stage.with(|stage| stage.adopt(order.placement()));
            if taken {
                lead.unclosed[at] = lead.unclosed[at].filter(|open| *open != order.what);
            } else if lead.unclosed[at] != Some(order.what) {
                lead.to_revoke[at] = Some(order.what);
            }
        }
        self.drop_overtaken(number);
        self.grant(number, held.map(|order| order.what), node, life, weak);
    }

    fn grant(
        &mut self,
        number: u8,
        listed: Option<PackedToken>,
        node: u8,
        life: u8,
        weakness: Option<Weakness>,
    ) {
        let lead = *self.lead(number);
        let wanted = lead.stage.order().filter(|order| order.node == node).map(|order| order.what);
        let mut revoke = PackedTokenSet::default();
        let mut know = |what: PackedToken| {
            if Some(what) != wanted {
                revoke.insert(what);
            }
        };
        listed.into_iter().for_each(&mut know);
        if weakness != Some(Weakness::RevokesOnlyWhatIsListed) {
            lead.unclosed[usize::from(node)].into_iter().for_each(&mut know);
            for message in &self.sent {
                if let Message::Commit(order) = message
                    && order.what.term == number
                    && order.node == node
                {
                    know(order.what);
                }
            }
        }
        // This lease starts any copy that waits for it, so no other copy may be unreported or awaiting
        // revocation.
        let elsewhere = lead.to_revoke[1 - usize::from(node)];
        let settled = (lead.takeover.get().is_complete() && elsewhere.is_none())
            || weakness == Some(Weakness::GrantsDuringTakeover);
        let of_use = !self.nodes[usize::from(node)].leased || !revoke.is_empty();
        if settled && of_use && self.is_latest(number) {
            let wait_outs = self.nodes[usize::from(node)].wait_outs;
            self.send(Message::Grant { term: number, asked: number, node, life, wait_outs, revoke });
        }
    }

    /// Answers the first lease request of a new incarnation, which knows no term and has promised nothing.
    pub(crate) fn lead_admits(&mut self, number: u8, node: u8) {
        let Node { life, wait_outs, .. } = self.nodes[usize::from(node)];
        self.send(Message::Grant {
            term: number,
            asked: 0,
            node,
            life,
            wait_outs,
            revoke: PackedTokenSet::default(),
        });
    }
}
