//! The home's rule for one mandate: decides when the replica may be given to another cluster.

use codeco_protocol::token::Term;

/// The home's state for one mandate. A mandate is exclusive from its first offer until the cluster's lead
/// hands it back, by declining or returning it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MandateRule {
    /// The highest term it was offered to. Leads of older terms can no longer hand it back.
    pub offered_to: Option<Term>,
    /// True once it was handed back: the cluster does not run the replica and never will under this mandate.
    pub returned: bool,
}

impl MandateRule {
    /// Records an offer to the lead of `term`. Returns `false` if the mandate was already handed back.
    pub fn offer(&mut self, term: Term) -> bool {
        if self.returned {
            return false;
        }
        self.offered_to = self.offered_to.max(Some(term));
        debug_assert!(!self.may_go_elsewhere(), "a mandate is exclusive from its first offer");
        true
    }

    /// Handles a decline or return by the lead of `term`. Returns `true` if that is final, because no later
    /// term received an offer.
    pub fn on_handed_back(&mut self, term: Term) -> bool {
        if self.offered_to.is_some_and(|highest| term >= highest) {
            self.returned = true;
        }
        self.returned
    }

    /// Returns `true` if the replica may be given to another cluster.
    #[must_use]
    pub fn may_go_elsewhere(&self) -> bool {
        self.returned || self.offered_to.is_none()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    #[test]
    fn mandate_declined_by_an_older_lead_stays_with_the_cluster() {
        let term = |number| Term { number, owner: MemberId(1) };
        let mut rule = MandateRule::default();
        assert!(rule.may_go_elsewhere(), "never offered");
        rule.offer(term(1));
        rule.offer(term(2));
        assert!(!rule.on_handed_back(term(1)), "the leader of term 2 may have placed it");
        assert!(!rule.may_go_elsewhere());
        assert!(rule.on_handed_back(term(2)));
        assert!(!rule.offer(term(3)), "it is gone");
    }
}
