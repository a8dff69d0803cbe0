//! Compact encodings of the production rules' state, so that the model checker can store millions of states.
//! Each is unpacked before a step and packed after it; no decision is made here.

use codeco_placement::rules::attempt::Stage;
use codeco_placement::rules::mandate::MandateRule;
use codeco_placement::rules::slot::Slot;
use codeco_placement::rules::takeover::Takeover;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::token::Term;

use crate::message::{Order, PackedToken, node_id, term, to_u8};

/// A packed [`Slot`]: the attempt that a node holds for a replica, and the highest one that it has closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct PackedSlot {
    pub(crate) held: Option<(PackedToken, HeldPhase)>,
    pub(crate) closed: Option<PackedToken>,
}

impl PackedSlot {
    /// Runs `step` on the real rule.
    pub(crate) fn with<R>(&mut self, step: impl FnOnce(&mut Slot) -> R) -> R {
        let mut slot = Slot {
            held: self.held.map(|(packed, phase)| (packed.unpack(), phase)),
            closed: self.closed.map(PackedToken::unpack),
        };
        let result = step(&mut slot);
        self.held = slot.held.map(|(token, phase)| (PackedToken::of(token), phase));
        self.closed = slot.closed.map(PackedToken::of);
        result
    }
}

/// A packed [`Stage`]: the progress of a lead's current attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) enum PackedStage {
    #[default]
    Idle,
    Reserving(Order),
    Committing(Order),
    Held(Order),
    Closing(Order),
}

impl PackedStage {
    pub(crate) fn get(self) -> Stage {
        match self {
            Self::Idle => Stage::Idle,
            Self::Reserving(order) => Stage::Reserving(order.placement()),
            Self::Committing(order) => Stage::Committing(order.placement()),
            Self::Held(order) => Stage::Held(order.placement()),
            Self::Closing(order) => Stage::Closing(order.placement()),
        }
    }

    /// Runs `step` on the real rule.
    pub(crate) fn with<R>(&mut self, step: impl FnOnce(&mut Stage) -> R) -> R {
        let mut stage = self.get();
        let result = step(&mut stage);
        *self = match stage {
            Stage::Idle => Self::Idle,
            Stage::Reserving(placement) => Self::Reserving(Order::of(placement)),
            Stage::Committing(placement) => Self::Committing(Order::of(placement)),
            Stage::Held(placement) => Self::Held(Order::of(placement)),
            Stage::Closing(placement) => Self::Closing(Order::of(placement)),
        };
        result
    }

    pub(crate) fn order(self) -> Option<Order> {
        self.get().placement().map(Order::of)
    }
}

/// The status of one node in a [`Takeover`], in which a new lead waits until each node has reported or has
/// been waited out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum TakeoverStatus {
    Silent,
    WaitedOut,
    Reported,
}

/// A packed [`Takeover`] of the two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct PackedTakeover([TakeoverStatus; 2]);

impl PackedTakeover {
    /// Neither node has reported.
    pub(crate) const BEGUN: Self = Self([TakeoverStatus::Silent; 2]);
    /// Both nodes have reported.
    pub(crate) const DONE: Self = Self([TakeoverStatus::Reported; 2]);

    pub(crate) fn get(self) -> Takeover {
        let mut takeover = Takeover::of([node_id(0), node_id(1)]);
        for (node, status) in (0..).zip(self.0) {
            match status {
                TakeoverStatus::Silent => {}
                TakeoverStatus::WaitedOut => takeover.on_waited_out(node_id(node)),
                TakeoverStatus::Reported => takeover.on_reported(node_id(node)),
            }
        }
        takeover
    }

    /// Runs `step` on the real rule.
    pub(crate) fn with(&mut self, step: impl FnOnce(&mut Takeover)) {
        let mut takeover = self.get();
        step(&mut takeover);
        for (node, status) in (0..).zip(&mut self.0) {
            *status = if takeover.silent().any(|silent| silent == node_id(node)) {
                TakeoverStatus::Silent
            } else if takeover.has_reported(node_id(node)) {
                TakeoverStatus::Reported
            } else {
                TakeoverStatus::WaitedOut
            };
        }
    }

    pub(crate) fn is_silent(self, node: u8) -> bool {
        self.get().silent().any(|silent| silent == node_id(node))
    }
}

/// A packed [`MandateRule`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct PackedMandate {
    offered_to: Option<u8>,
    returned: bool,
}

impl PackedMandate {
    pub(crate) fn get(self) -> MandateRule {
        MandateRule { offered_to: self.offered_to.map(term), returned: self.returned }
    }

    /// Runs `step` on the real rule.
    pub(crate) fn with<R>(&mut self, step: impl FnOnce(&mut MandateRule) -> R) -> R {
        let mut rule = self.get();
        let result = step(&mut rule);
        self.offered_to = rule.offered_to.map(|term| to_u8(term.number));
        self.returned = rule.returned;
        result
    }
}

/// Runs a rule that may raise a node's term, whose packed form is `number`.
pub(crate) fn with_term<R>(number: &mut u8, step: impl FnOnce(&mut Term) -> R) -> R {
    let mut raised = term(*number);
    let result = step(&mut raised);
    *number = to_u8(raised.number);
    result
}
