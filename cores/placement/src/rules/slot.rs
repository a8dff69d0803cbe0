//! A slot is one replica on one node. Its rule decides whether an order of the lead (Reserve, Commit or
//! Close) is obeyed.
//!
//! This is all of a node's authority. It is kept free of resources, leases and runtimes so that the model
//! checker can search it exhaustively (`simulations/tests/`). [`crate::ledger`] adds the rest.
//!
//! An order has three possible answers: *done*; `Closed` («I do not run it and never will», persisted); and
//! `Stale` («your term is old, step down», which proves nothing about the replica). Keeping the last two
//! apart prevents duplicate copies.

use codeco_protocol::messages::HeldPhase;
use codeco_protocol::token::{Term, Token};

/// A node's state for one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Slot {
    /// The held token and its phase.
    pub held: Option<(Token, HeldPhase)>,
    /// The highest closed token. Neither it nor any lower token will ever run, except the held one.
    pub closed: Option<Token>,
}

/// The outcome of an order about one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OrderOutcome {
    /// Obeyed now: the slot has changed and the change must be on disk before the answer leaves.
    Done,
    /// Already obeyed earlier: the answer is repeated.
    Duplicate,
    /// Refused permanently. `true` if the slot changed and must be on disk before the answer is sent.
    Closed(bool),
    /// The order's term is older than the node's term, given here.
    Stale(Term),
}

impl Slot {
    /// Returns `true` if `token` was closed and is not held.
    #[must_use]
    pub fn is_closed(&self, token: Token) -> bool {
        self.closed.is_some_and(|closed| token <= closed) && self.held.is_none_or(|(held, _)| held != token)
    }

    /// Closes `token` and every lower token that is not held. Returns `Closed(true)` if the slot changed.
    fn close(&mut self, token: Token) -> OrderOutcome {
        let changed = self.closed.is_none_or(|closed| closed < token);
        if changed {
            self.closed = Some(token);
        }
        OrderOutcome::Closed(changed)
    }

    /// Reserves resources for `token` if the node `has_room`. Raises `node_term` if the token's term is
    /// newer.
    pub fn reserve(&mut self, node_term: &mut Term, token: Token, has_room: bool) -> OrderOutcome {
        if let Some(verdict) = self.precheck(node_term, token) {
            return verdict;
        }
        match self.held {
            Some((held, HeldPhase::Reserved)) if held < token => {
                // The newer attempt takes the older one's place; the older can never be committed any more.
                self.close(held);
            }
            // The slot is taken by a committed copy or by a newer reservation, so this order is refused.
            Some(_) => return self.close(token),
            None => {}
        }
        debug_assert!(!self.is_closed(token), "a closed token is never reserved");
        debug_assert!(
            self.held.is_none_or(|(_, phase)| phase == HeldPhase::Reserved),
            "a reservation never displaces a copy"
        );
        if has_room {
            self.held = Some((token, HeldPhase::Reserved));
            OrderOutcome::Done
        } else {
            self.held = None;
            self.close(token)
        }
    }

    /// Commits the reservation of `token`.
    pub fn commit(&mut self, node_term: &mut Term, token: Token) -> OrderOutcome {
        if let Some((held, phase)) = self.held
            && held == token
        {
            // Only a reservation can be stale. A committed copy is confirmed to a lead of any term.
            if token.term < *node_term && phase == HeldPhase::Reserved {
                return OrderOutcome::Stale(*node_term);
            }
            if phase == HeldPhase::Reserved {
                debug_assert!(token.term >= *node_term, "a reservation of an older term is never committed");
                self.held = Some((token, HeldPhase::Committed));
                return OrderOutcome::Done;
            }
            return OrderOutcome::Duplicate;
        }
        if let Some(verdict) = self.precheck(node_term, token) {
            return verdict;
        }
        // There is no reservation for this token, so it must never run here.
        self.close(token)
    }

    /// Runs the checks common to Reserve and Commit. If they do not decide the outcome, raises `node_term` to
    /// the token's term and returns `None`.
    fn precheck(&self, node_term: &mut Term, token: Token) -> Option<OrderOutcome> {
        if token.term < *node_term {
            return Some(OrderOutcome::Stale(*node_term));
        }
        if self.held.is_some_and(|(held, _)| held == token) {
            return Some(OrderOutcome::Duplicate);
        }
        if self.is_closed(token) {
            return Some(OrderOutcome::Closed(false));
        }
        *node_term = token.term;
        None
    }

    /// Handles a Close for `token` from the lead of `order_term`. `Done` means that the copy must first be
    /// proven stopped; [`Slot::on_stopped`] then closes it.
    pub fn order_close(&mut self, node_term: &mut Term, order_term: Term, token: Token) -> OrderOutcome {
        if order_term < *node_term {
            return OrderOutcome::Stale(*node_term);
        }
        *node_term = order_term;
        match self.held {
            Some((held, HeldPhase::Committed)) if held == token => {
                self.held = Some((held, HeldPhase::Stopping));
                OrderOutcome::Done
            }
            Some((held, HeldPhase::Stopping)) if held == token => OrderOutcome::Duplicate,
            Some((held, HeldPhase::Reserved)) if held == token => {
                self.held = None;
                self.close(token)
            }
            _ => self.close(token),
        }
    }

    /// Closes `token` after the runtime has proven its stop or its reservation has expired. Returns `true` if
    /// the slot held it.
    pub fn on_stopped(&mut self, token: Token) -> bool {
        if self.held.is_some_and(|(held, _)| held == token) {
            self.held = None;
            self.close(token);
            return true;
        }
        false
    }

    /// Handles the order `Fence`, which starts a new term. A reservation of an older term can no longer be
    /// committed, so it is closed and its token is returned.
    pub fn fence(&mut self, term: Term) -> Option<Token> {
        match self.held {
            Some((token, HeldPhase::Reserved)) if token.term < term => {
                self.held = None;
                self.close(token);
                Some(token)
            }
            _ => None,
        }
    }

    /// Returns `true` if the slot has information that `node_term` does not imply. A closed token of an older
    /// term is refused as stale anyway, so it need not be kept.
    #[must_use]
    pub fn is_worth_keeping(&self, node_term: Term) -> bool {
        self.held.is_some() || self.closed.is_some_and(|closed| closed.term >= node_term)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;
    use codeco_protocol::token::{Attempt, Epoch, MandateId};

    use super::*;

    fn term(number: u64) -> Term {
        Term { number, owner: MemberId(u128::from(number)) }
    }

    fn token(term_number: u64, attempt: u64) -> Token {
        Token {
            epoch: Epoch { number: 1, owner: MemberId(1) },
            mandate: MandateId(1),
            term: term(term_number),
            attempt: Attempt(attempt),
        }
    }

    #[test]
    fn slot_reserved_then_committed_repeats_its_answers() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        // The last argument is `has_room`.
        assert_eq!(slot.reserve(&mut node_term, token(1, 1), true), OrderOutcome::Done);
        assert_eq!(slot.reserve(&mut node_term, token(1, 1), true), OrderOutcome::Duplicate);
        assert_eq!(slot.commit(&mut node_term, token(1, 1)), OrderOutcome::Done);
        assert_eq!(slot.commit(&mut node_term, token(1, 1)), OrderOutcome::Duplicate);
        assert_eq!(node_term, term(1));
    }

    #[test]
    fn slot_closed_once_stays_closed_for_late_orders() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        assert_eq!(
            slot.commit(&mut node_term, token(1, 1)),
            OrderOutcome::Closed(true),
            "a commit without reservation"
        );
        assert_eq!(
            slot.reserve(&mut node_term, token(1, 1), true),
            OrderOutcome::Closed(false),
            "the reserve comes late"
        );
        assert_eq!(
            slot.reserve(&mut node_term, token(1, 2), true),
            OrderOutcome::Done,
            "a newer attempt is another matter"
        );
    }

    #[test]
    fn slot_reserved_anew_closes_the_older_attempt_and_keeps_the_newer_one() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        slot.reserve(&mut node_term, token(1, 1), true);
        assert_eq!(
            slot.reserve(&mut node_term, token(1, 2), true),
            OrderOutcome::Done,
            "it takes the older one's place"
        );
        assert!(slot.is_closed(token(1, 1)));
        assert_eq!(slot.commit(&mut node_term, token(1, 1)), OrderOutcome::Closed(false));
        assert_eq!(slot.commit(&mut node_term, token(1, 2)), OrderOutcome::Done);
    }

    #[test]
    fn slot_never_reports_its_committed_copy_as_closed() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        slot.reserve(&mut node_term, token(1, 1), true);
        slot.commit(&mut node_term, token(1, 1));
        assert_eq!(slot.reserve(&mut node_term, token(1, 2), true), OrderOutcome::Closed(true));
        assert_eq!(
            slot.commit(&mut node_term, token(1, 1)),
            OrderOutcome::Duplicate,
            "still promised, and says so"
        );
        assert!(!slot.is_closed(token(1, 1)));
    }

    #[test]
    fn newer_term_makes_older_orders_stale_and_closes_reservations() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        slot.reserve(&mut node_term, token(1, 1), true);
        assert_eq!(slot.fence(term(2)), Some(token(1, 1)));
        node_term = term(2);
        assert_eq!(slot.commit(&mut node_term, token(1, 1)), OrderOutcome::Stale(term(2)));
        assert_eq!(slot.reserve(&mut node_term, token(1, 9), true), OrderOutcome::Stale(term(2)));
        assert!(!slot.is_worth_keeping(node_term), "the term alone refuses what was closed");
    }

    #[test]
    fn slot_ordered_to_close_waits_for_proof_of_the_stop() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        slot.reserve(&mut node_term, token(1, 1), true);
        slot.commit(&mut node_term, token(1, 1));
        assert_eq!(slot.order_close(&mut node_term, term(1), token(1, 1)), OrderOutcome::Done);
        assert!(!slot.is_closed(token(1, 1)), "not before the runtime has proven it");
        assert!(slot.on_stopped(token(1, 1)));
        assert!(slot.is_closed(token(1, 1)));
        assert_eq!(slot.order_close(&mut node_term, term(1), token(1, 1)), OrderOutcome::Closed(false));
    }

    #[test]
    fn reservation_is_not_displaced_by_requests_about_other_attempts() {
        let (mut slot, mut node_term) = (Slot::default(), Term::default());
        slot.reserve(&mut node_term, token(1, 3), true);
        assert_eq!(slot.reserve(&mut node_term, token(1, 1), true), OrderOutcome::Closed(true));
        assert_eq!(slot.order_close(&mut node_term, term(1), token(1, 2)), OrderOutcome::Closed(true));
        assert_eq!(slot.commit(&mut node_term, token(1, 3)), OrderOutcome::Done);
    }

    #[test]
    fn commit_of_an_older_term_is_stale_for_a_reservation_but_confirmed_for_a_copy() {
        for (phase, expected) in [
            (HeldPhase::Reserved, OrderOutcome::Stale(term(2))),
            (HeldPhase::Committed, OrderOutcome::Duplicate),
        ] {
            let mut slot = Slot { held: Some((token(1, 1), phase)), closed: None };
            assert_eq!(slot.commit(&mut term(2), token(1, 1)), expected);
        }
    }
}
