//! Rules that a schedule can leave out, to show that each is needed. Only builds with debug assertions can: in a release
//! build every rule holds, at no cost.

/// A rule against two copies that lies outside the files which the models search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// `ledger/doubts.rs`: copies that have vanished may run on the original of a copied disk.
    EarlierLifeIsWaitedOut,
    /// `lead/twins.rs`: a node that does not know a copy may be an older clone of the one that runs it.
    UnseenEndIsWaitedOut,
    /// `lead/cold.rs`: a site that was off asks the home first.
    ColdStartAsks,
    /// `lead/in_force.rs`: a lead waits for the longest lease that may be out.
    LongestLeaseCounts,
    /// `election/elector/mod.rs`: a vote binds for as long as its lead counts on it.
    LongestVoteCounts,
    /// `lead/in_force.rs`: a copy that was started without a lease is not waited out.
    PolicyOfTheCopyCounts,
    /// `lead/names.rs`: a cluster has one replica of a name.
    NameHasOneCopy,
    /// `home/names.rs`: of two applications of one name the later one goes.
    LaterHomeGivesWay,
    /// `home/inquiry.rs`: a home that starts asks its keepers first.
    HomeAsksKeepers,
    /// `home/strays.rs`: a home learns from leads of mandates that its journal lacks.
    HomeHearsLeads,
    /// `home/roll_call.rs`: a home that starts hears every cluster before it gives a mandate.
    HomeCallsTheRoll,
}

#[cfg(debug_assertions)]
thread_local! {
    static LEFT_OUT: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    pub(crate) fn holds(self) -> bool {
        #[cfg(debug_assertions)]
        if LEFT_OUT.get() == Some(self) {
            return false;
        }
        true
    }

    /// Plays something on this thread without the rule.
    #[cfg(debug_assertions)]
    pub fn left_out<T>(self, play: impl FnOnce() -> T) -> T {
        LEFT_OUT.set(Some(self));
        let outcome = play();
        LEFT_OUT.set(None);
        outcome
    }
}
