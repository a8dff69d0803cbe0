//! Model of a `fence` copy without a lease: one node that may stay silent for any time, successive leaders, and a
//! network that delays, repeats and reorders. The replica may start elsewhere once its leader has settled the copy.

use std::collections::BTreeSet;

use codeco_placement::rules::attempt::{Placement, Stage};
use codeco_placement::rules::lease_free::{Evidence, has_ended};
use codeco_placement::rules::slot::{OrderOutcome, Slot};
use codeco_protocol::lease_free::LeaseFreeCopy;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::token::Term;
use stateright::{Checker as _, Model, Property};

use crate::message::{Order, PackedToken, term};

const TERMS: u8 = 3;
const AT_MOST_ONE: &str = "at most one copy runs";
const MOVES: &str = "the replica moves after its copy was given up";

/// A deliberately weakened rule. Each must lead to two running copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Weakness {
    /// Only the leader that has placed the copy knows of it.
    NotJournalled,
    /// A node that was waited out counts as forgotten.
    WaitedOut,
    /// A list without the copy counts although its Commit is in flight.
    ListOvertakesCommit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Message {
    Commit,
    Fence { term: u8 },
    Close { term: u8 },
    Report { term: u8, has_copy: bool },
    Closed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Deliver(Message),
    SendClose,
    WaitOut,
    Elect,
    CopyStops,
    Settle,
    PlaceElsewhere,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct State {
    network: BTreeSet<Message>,
    slot: Slot,
    node_term: Term,
    term: u8,
    stage: Stage,
    /// The node's last report in this term: `true` if it has the copy.
    report: Option<bool>,
    is_journalled: bool,
    is_owed: bool,
    was_waited_out: bool,
    is_placed_elsewhere: bool,
}

struct LeaseFree(Option<Weakness>);

fn attempt() -> Placement {
    Order { token: PackedToken { term: 1, attempt: 1 }, node: 1, incarnation: 1 }.placement()
}

impl State {
    fn runs(&self) -> bool {
        self.slot.held.is_some_and(|(_, phase)| phase != HeldPhase::Reserved)
    }

    fn deliver(&mut self, message: Message) {
        let token = attempt().token;
        match message {
            Message::Commit => drop(self.slot.commit(&mut self.node_term, token)),
            Message::Fence { term: number } if term(number) >= self.node_term => {
                self.node_term = term(number);
                self.slot.fence(self.node_term);
                self.network.insert(Message::Report { term: number, has_copy: self.runs() });
            }
            Message::Close { term: number } => {
                if matches!(
                    self.slot.order_close(&mut self.node_term, term(number), token),
                    OrderOutcome::Closed(_)
                ) {
                    self.network.insert(Message::Closed);
                }
            }
            Message::Report { term, has_copy } if term == self.term => {
                self.report = Some(has_copy);
                if has_copy && self.is_journalled && self.stage.adopt(attempt()) {
                    self.is_owed = false;
                }
            }
            Message::Closed => {
                self.stage.on_closed(token);
                (self.is_owed, self.report) = (false, self.report.map(|_| false));
            }
            Message::Fence { .. } | Message::Report { .. } => {}
        }
    }
}

impl LeaseFree {
    fn evidence(&self, state: &State) -> Evidence {
        match state.report {
            _ if state.was_waited_out && self.0 == Some(Weakness::WaitedOut) => Evidence::Forgotten,
            None => Evidence::Unreported,
            Some(true) => Evidence::Listed,
            Some(false) if state.is_owed && self.0 != Some(Weakness::ListOvertakesCommit) => Evidence::Owed,
            Some(false) => Evidence::Absent,
        }
    }
}

impl Model for LeaseFree {
    type State = State;
    type Action = Action;

    /// Starts when the first leader has journalled the copy and sent its Commit.
    fn init_states(&self) -> Vec<State> {
        let (mut slot, mut node_term) = (Slot::default(), term(1));
        slot.reserve(&mut node_term, attempt().token, true);
        vec![State {
            network: [Message::Commit, Message::Fence { term: 1 }].into(),
            slot,
            node_term,
            term: 1,
            stage: Stage::Committing(attempt()),
            report: Some(false),
            is_journalled: true,
            is_owed: false,
            was_waited_out: false,
            is_placed_elsewhere: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(state.network.iter().copied().map(Action::Deliver));
        actions.extend([
            Action::SendClose,
            Action::WaitOut,
            Action::Elect,
            Action::CopyStops,
            Action::Settle,
            Action::PlaceElsewhere,
        ]);
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (mut state, Placement { token, node, .. }) = (before.clone(), attempt());
        match action {
            Action::Deliver(message) => state.deliver(message),
            Action::SendClose => {
                state.stage.close();
                state.network.insert(Message::Close { term: state.term });
            }
            Action::WaitOut => {
                state.is_owed |= state.stage.on_waited_out(node);
                state.was_waited_out = true;
            }
            Action::Elect if state.term < TERMS => {
                state.term += 1;
                (state.stage, state.report) = (Stage::Idle, None);
                state.is_journalled &= self.0 != Some(Weakness::NotJournalled);
                state.network.insert(Message::Fence { term: state.term });
            }
            Action::CopyStops if state.slot.held == Some((token, HeldPhase::Stopping)) => {
                state.slot.on_stopped(token);
                state.network.insert(Message::Closed);
            }
            Action::Settle
                if has_ended(LeaseFreeCopy { node, token }, state.stage, self.evidence(before)) =>
            {
                state.is_journalled = false;
            }
            Action::PlaceElsewhere if !state.is_journalled && !state.stage.may_run() => {
                state.is_placed_elsewhere = true;
            }
            _ => {}
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AT_MOST_ONE, |_, state: &State| !(state.is_placed_elsewhere && state.runs())),
            Property::sometimes(MOVES, |_, state: &State| state.is_placed_elsewhere && state.was_waited_out),
        ]
    }
}

#[test]
fn lease_free_copy_has_no_successor_until_its_end_is_proven() {
    LeaseFree(None).checker().spawn_bfs().join().assert_properties();
}

#[test]
fn each_weakened_rule_for_lease_free_copies_gives_two_copies() {
    for weakness in [Weakness::NotJournalled, Weakness::WaitedOut, Weakness::ListOvertakesCommit] {
        let checker = LeaseFree(Some(weakness)).checker().spawn_bfs().join();
        assert!(checker.discovery(AT_MOST_ONE).is_some(), "{weakness:?}");
    }
}
