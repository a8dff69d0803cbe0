//! Model of mandates: one `fence` replica, its home and two clusters.
//!
//! The home offers mandate 1 to cluster A, whose lead of term 1 may have been replaced without knowing it.
//! Once A has declined, it offers mandate 2 to cluster B, which runs the replica at once.
//!
//! A has two nodes, n0 and n1, and n0 may lose its disk. In its takeover, a new lead waits until each node
//! has reported or has been waited out. The end of a lease is a single event here; its timing is checked in
//! [`crate::lease`].

use codeco_placement::rules::slot::OrderOutcome;
use codeco_protocol::messages::HeldPhase;
use stateright::{Model, Property};

use crate::message::{Message, Order};
use crate::parties::State;

/// The bounds of the search.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// Maximum attempts of each lead.
    pub(crate) attempts: [u8; 2],
    /// True if node n0 may lose its disk.
    pub(crate) disk_loss: bool,
    /// Maximum number of times that a node is waited out.
    pub(crate) wait_outs: u8,
    /// True if a lead also waits out nodes to which it has sent a Commit, not only those that are silent
    /// during its takeover.
    pub(crate) waits_after_commit: bool,
}

/// A deliberately weakened rule or duty. The change is always outside the production rules themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weakness {
    /// `Stale` («your term is old») is sent and read as `Closed` («I do not run it and never will»).
    StaleIsRefused,
    /// Nodes forget their closed attempts.
    ForgetsClosed,
    /// A new lead answers offers before the nodes have reported.
    DecidesBeforeTakeover,
    /// The home accepts a lead's decline although it has made the offer to a later lead.
    DeclineOfAnOlderLeadIsFinal,
    /// Orders do not name the journal incarnation that they are meant for.
    NoIncarnation,
    /// A new incarnation makes promises before it has learnt the term.
    NewLifeLearnsNoTerm,
    /// A lead tries another node although the answer to its Commit is missing.
    RetriesElsewhereAfterCommit,
    /// A lead that waited out a node hands the mandate back before the node has closed the attempt.
    DeclinesWhatIsOnlyWaitedOut,
    /// A lead without a lease of its own treats a silent node's lease as ended.
    WaitsOutWithoutOwnLease,
    /// A grant revokes only the copies that the node listed, not those that the lead has committed there
    /// since.
    RevokesOnlyWhatIsListed,
    /// A node that was waited out gets a lease before all others have reported.
    GrantsDuringTakeover,
    /// A grant is accepted although the node has moved to another term since it asked.
    AnswerToAnEarlierTermCounts,
}

/// The mandate model.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mandates {
    pub(crate) bounds: Bounds,
    pub(crate) weakness: Option<Weakness>,
}

/// A transition of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    HomeOffers { term: u8 },
    HomeReceives { declined: u8 },
    LeadElected { term: u8 },
    LeadWaitsOut { term: u8, node: u8 },
    LeadReserves { term: u8, node: u8, incarnation: u8 },
    LeadReceives { term: u8, message: Message },
    LeadDeclines { term: u8 },
    LeadAdmits { term: u8, node: u8 },
    NodeGets { message: Message },
    ReservationExpires { node: u8 },
    NodeLosesDisk,
}

impl Mandates {
    pub(crate) const AT_MOST_ONE: &'static str = "at most one copy runs";
    pub(crate) const AFTER_DISK_LOSS: &'static str = "runs after the disk was lost";

    /// Returns the state after `action`, and the node's answer if the action delivered an order.
    pub(crate) fn step(&self, before: &State, action: Action) -> (State, Option<OrderOutcome>) {
        let mut state = before.clone();
        let weakness = self.weakness;
        let mut outcome = None;
        match action {
            Action::HomeOffers { term } => {
                state.home_offers(term);
            }
            Action::HomeReceives { declined } => state.home_handles_declined(declined, weakness),
            Action::LeadElected { term } => state.lead_elected(term, weakness),
            Action::LeadWaitsOut { term, node } => state.lead_waits_out(term, node),
            Action::LeadReserves { term, node, incarnation } => {
                state.lead_reserves(term, node, incarnation, weakness);
            }
            Action::LeadReceives { term, message } => match message {
                Message::Reserved(token) => state.lead_handles_reserved(term, token),
                Message::Closed { node, token } => state.lead_handles_closed(term, node, token),
                Message::Report { node, incarnation, held, .. } => {
                    let held = held.map(|token| Order { token, node, incarnation });
                    state.lead_handles_report(term, held, node, incarnation, weakness);
                }
                _ => {}
            },
            Action::LeadDeclines { term } => state.lead_declines(term),
            Action::LeadAdmits { term, node } => state.lead_admits(term, node),
            Action::NodeGets { message } => match message {
                // The flag is true for a commit.
                Message::Reserve(order) => outcome = state.node_gets_order(order, false, weakness),
                Message::Commit(order) => outcome = state.node_gets_order(order, true, weakness),
                Message::Fence { term, node } => state.node_gets_fence(term, node, weakness),
                message => state.node_gets_grant(message, weakness),
            },
            Action::ReservationExpires { node } => state.reservation_expires(node, weakness),
            Action::NodeLosesDisk => state.node_loses_disk(),
        }
        if self.weakness.is_none() {
            state.canonicalise(&self.bounds);
        }
        (state, outcome)
    }

    /// Adds the actions that the lead of `term` can take.
    fn actions_of_lead(&self, state: &State, term: u8, actions: &mut Vec<Action>) {
        // Terms count from 1, so this lead is at `term - 1` and its predecessor at `term - 2`.
        let lead = &state.leads[usize::from(term) - 1];
        if !lead.elected {
            if state.leads[usize::from(term) - 2].elected {
                actions.push(Action::LeadElected { term });
            }
            return;
        }
        let has_lease = state.is_latest(term);
        let offered = state.was_sent(&Message::Offer { term });
        for node in 0..2 {
            let index = usize::from(node);
            let has_open_attempt =
                lead.stage.order().is_some_and(|order| order.node == node) && lead.stage.get().may_run();
            // A lead waits out a node that is silent in its takeover, or that may run a copy which it has not
            // confirmed.
            let has_reason_to_wait = lead.takeover.is_silent(node)
                || (self.bounds.waits_after_commit && (has_open_attempt || lead.to_revoke[index].is_some()));
            // A lead with its own lease may wait a node out, up to the bound. One without may only under the
            // weakness.
            let may_wait = if has_lease {
                state.nodes[index].wait_outs < self.bounds.wait_outs
            } else {
                self.weakness == Some(Weakness::WaitsOutWithoutOwnLease)
            };
            if has_reason_to_wait && may_wait {
                actions.push(Action::LeadWaitsOut { term, node });
            }
            if has_lease && !state.nodes[index].admitted {
                actions.push(Action::LeadAdmits { term, node });
            }
            // The production rule decides whether another attempt is safe.
            if offered && lead.may_decide() && lead.attempts < self.bounds.attempts[usize::from(term) - 1] {
                // The lead may not know the node's newest incarnation.
                for incarnation in 0..=state.nodes[index].incarnation {
                    actions.push(Action::LeadReserves { term, node, incarnation });
                }
            }
        }
        let all_closed = lead.unclosed.iter().all(Option::is_none)
            || self.weakness == Some(Weakness::DeclinesWhatIsOnlyWaitedOut);
        // With that weakness the lead retries and never declines.
        let may_decline = self.weakness != Some(Weakness::RetriesElsewhereAfterCommit);
        // A lead declines only if no copy may run and every attempt is confirmed closed.
        if offered && lead.may_decide() && !lead.stage.get().may_run() && all_closed && may_decline {
            actions.push(Action::LeadDeclines { term });
        }
    }

    /// Adds the delivery of every message that was ever sent.
    fn deliveries(state: &State, actions: &mut Vec<Action>) {
        for &message in &state.sent {
            match message {
                Message::Declined { term } => actions.push(Action::HomeReceives { declined: term }),
                Message::Reserved(token) => actions.push(Action::LeadReceives { term: token.term, message }),
                Message::Report { term, .. } => actions.push(Action::LeadReceives { term, message }),
                Message::Closed { .. } => {
                    let elected = (1..).zip(&state.leads).filter(|(_, lead)| lead.elected);
                    actions.extend(elected.map(|(term, _)| Action::LeadReceives { term, message }));
                }
                Message::Offer { .. } => {}
                Message::Fence { .. } | Message::Reserve(_) | Message::Commit(_) | Message::Grant { .. } => {
                    actions.push(Action::NodeGets { message });
                }
            }
        }
    }
}

impl Model for Mandates {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::initial()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (term, lead) in (1..).zip(&state.leads) {
            if lead.elected && !state.was_sent(&Message::Offer { term }) {
                actions.push(Action::HomeOffers { term });
            }
            self.actions_of_lead(state, term, actions);
        }
        Self::deliveries(state, actions);
        for (index, node) in (0..).zip(&state.nodes) {
            if matches!(node.slot.held, Some((_, HeldPhase::Reserved))) {
                actions.push(Action::ReservationExpires { node: index });
            }
        }
        if self.bounds.disk_loss && !state.disk_lost {
            actions.push(Action::NodeLosesDisk);
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (after, _) = self.step(before, action);
        (after != *before).then_some(after)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(Self::AT_MOST_ONE, |_: &Self, state: &State| state.copies() <= 1),
            Property::sometimes("runs by the lead of term 1", |_, state: &State| runs_of_term(state, 1)),
            Property::sometimes("runs by the lead of term 2", |_, state: &State| runs_of_term(state, 2)),
            Property::sometimes("runs in cluster B", |_, state: &State| state.runs_in_cluster_b),
            Property::sometimes("lead 2 adopts a copy of term 1", |_, state: &State| {
                state.leads[1].stage.order().is_some_and(|order| order.token.term == 1)
            }),
            Property::sometimes("runs in cluster B after a refused Commit", |_, state: &State| {
                let refused =
                    |order: &Order| state.was_sent(&Message::Closed { node: order.node, token: order.token });
                state.runs_in_cluster_b
                    && state.sent.iter().any(|m| matches!(m, Message::Commit(order) if refused(order)))
            }),
            Property::sometimes(Self::AFTER_DISK_LOSS, |_, state: &State| {
                state.disk_lost && state.nodes[0].runs()
            }),
            Property::sometimes("runs again after its lease was waited out", |_, state: &State| {
                state.nodes.iter().any(|node| node.runs() && node.wait_outs > 0)
            }),
        ]
    }
}

fn runs_of_term(state: &State, term: u8) -> bool {
    state.nodes.iter().any(|node| node.runs() && node.slot.held.is_some_and(|(token, _)| token.term == term))
}
