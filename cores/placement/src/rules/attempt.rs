//! The lead's rule for one replica: decides when it is safe to start another attempt, or to hand the mandate
//! back to its home.
//!
//! An attempt can be abandoned until its Commit is sent, because only this lead could commit it. After that,
//! no other node may be asked until the node answers `Closed` or its lease has been waited out: a silent node
//! may still run the copy.

use codeco_protocol::ids::{Incarnation, NodeId};
use codeco_protocol::token::Token;

/// One placement attempt: a token on one incarnation of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Placement {
    /// The attempt's fencing token.
    pub token: Token,
    /// The target node.
    pub node: NodeId,
    /// The incarnation of that node's journal.
    pub incarnation: Incarnation,
}

/// The state of a lead's attempt to place one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Stage {
    /// No attempt is open.
    #[default]
    Idle,
    /// Reserve was sent. A reservation alone cannot start a copy.
    Reserving(Placement),
    /// Commit was sent and is not answered yet. The copy may be running.
    Committing(Placement),
    /// The node has committed to run the copy.
    Held(Placement),
    /// Close was sent. The copy may still be running.
    Closing(Placement),
}

impl Stage {
    /// Returns the open attempt, if any.
    #[must_use]
    pub fn placement(&self) -> Option<Placement> {
        match self {
            Stage::Idle => None,
            Stage::Reserving(p) | Stage::Committing(p) | Stage::Held(p) | Stage::Closing(p) => Some(*p),
        }
    }

    /// Returns `true` if this lead's attempt may have started a copy. If so, no other node may be asked and
    /// the mandate may not be declined.
    #[must_use]
    pub fn may_run(&self) -> bool {
        matches!(self, Stage::Committing(_) | Stage::Held(_) | Stage::Closing(_))
    }

    /// Opens an attempt, abandoning any open reservation. Returns `false` and does nothing while a copy may
    /// be running.
    pub fn reserve(&mut self, placement: Placement) -> bool {
        if self.may_run() {
            return false;
        }
        debug_assert!(
            self.placement().is_none_or(|open| open.token < placement.token),
            "a new attempt has a higher token than the one it abandons"
        );
        *self = Stage::Reserving(placement);
        true
    }

    /// Handles the node's reservation for `token`. Returns `true` if the Commit should be sent or resent.
    pub fn on_reserved(&mut self, token: Token) -> bool {
        match *self {
            Stage::Reserving(p) if p.token == token => {
                *self = Stage::Committing(p);
                true
            }
            Stage::Committing(p) => p.token == token,
            _ => false,
        }
    }

    /// Handles the node's confirmation that `token` is committed. Returns `true` if the stage changed.
    pub fn on_committed(&mut self, token: Token) -> bool {
        match *self {
            Stage::Committing(p) if p.token == token => {
                *self = Stage::Held(p);
                true
            }
            _ => false,
        }
    }

    /// Starts closing the attempt. Returns `true` if a Close must be sent.
    pub fn close(&mut self) -> bool {
        match *self {
            Stage::Committing(p) | Stage::Held(p) | Stage::Closing(p) => {
                *self = Stage::Closing(p);
                true
            }
            Stage::Idle | Stage::Reserving(_) => {
                *self = Stage::Idle;
                false
            }
        }
    }

    /// Handles the node's answer that it will never run `token`. Returns `true` if this ends the open
    /// attempt.
    pub fn on_closed(&mut self, token: Token) -> bool {
        let ends = self.placement().is_some_and(|p| p.token == token);
        if ends {
            *self = Stage::Idle;
        }
        ends
    }

    /// Handles a node whose lease has been waited out. Returns `true` if this ends an attempt on that node.
    /// Only a copy that needs a lease has then surely stopped.
    pub fn on_waited_out(&mut self, node: NodeId) -> bool {
        let ends = self.placement().is_some_and(|p| p.node == node);
        if ends {
            *self = Stage::Idle;
        }
        ends
    }

    /// Adopts a `placement` that a node reports and this lead did not know of. Returns `true` if it conflicts
    /// with no other copy, even if the stage stays unchanged. Returns `false` if another copy may already be
    /// running; one of the two must then be stopped.
    pub fn adopt(&mut self, placement: Placement) -> bool {
        match self {
            Stage::Idle | Stage::Reserving(_) => {
                *self = Stage::Held(placement);
                true
            }
            Stage::Committing(p) | Stage::Held(p) if p.token == placement.token => {
                *self = Stage::Held(placement);
                true
            }
            // A closing copy stays closing. Only a different copy is a conflict.
            Stage::Closing(p) => p.token == placement.token,
            Stage::Committing(_) | Stage::Held(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;
    use codeco_protocol::token::Attempt;

    use super::*;

    fn placement(attempt: u64, node: u128) -> Placement {
        Placement {
            token: Token { attempt: Attempt(attempt), ..Token::default() },
            node: MemberId(node),
            incarnation: Incarnation(1),
        }
    }

    #[test]
    fn attempt_after_commit_goes_nowhere_else_until_closed_or_waited_out() {
        let mut stage = Stage::default();
        // Attempt 1 on node 1, and attempt 2 on node 2.
        let (first, second) = (placement(1, 1), placement(2, 2));
        assert!(stage.reserve(first));
        assert!(stage.reserve(second), "a mere reservation may be abandoned");
        assert!(!stage.on_reserved(first.token), "and is never committed then");
        assert!(stage.on_reserved(second.token));
        assert!(!stage.reserve(placement(3, 1)), "the commit was sent");
        assert!(!stage.on_closed(first.token), "an older attempt proves nothing about this one");
        assert!(stage.on_waited_out(second.node));
        assert!(stage.reserve(placement(3, 1)));
    }

    #[test]
    fn commit_is_repeated_and_confirmed_only_for_its_own_token() {
        let (own, other) = (placement(2, 1), placement(1, 1));
        let mut stage = Stage::Committing(own);
        assert!(!stage.on_reserved(other.token) && !stage.on_committed(other.token));
        assert!(stage.on_reserved(own.token) && stage.on_committed(own.token));
    }

    #[test]
    fn reported_copy_conflicts_only_with_another_copy_that_may_run() {
        let (own, other) = (placement(2, 1), placement(1, 2));
        for (before, reported, is_adopted, after) in [
            (Stage::Reserving(own), other, true, Stage::Held(other)),
            (Stage::Committing(own), own, true, Stage::Held(own)),
            (Stage::Held(own), other, false, Stage::Held(own)),
            (Stage::Closing(own), own, true, Stage::Closing(own)),
            (Stage::Closing(own), other, false, Stage::Closing(own)),
        ] {
            let mut stage = before;
            assert_eq!((stage.adopt(reported), stage), (is_adopted, after), "{before:?}");
        }
    }
}
