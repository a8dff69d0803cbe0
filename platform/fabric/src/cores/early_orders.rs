//! Orders of a node that is not known as the lead. A new lead's first orders outrun the gossip that announces it, and
//! a former lead's last ones may come after that. All are refused and counted; only some are worth a warning.

use std::collections::BTreeMap;

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

/// Time for which a change of the lead explains a voter's orders.
const PATIENCE: Micros = Micros::from_secs(30);

/// A run of orders without a pause of [`PATIENCE`].
#[derive(Debug, Clone, Copy)]
struct Run {
    first: BootTime,
    last: BootTime,
}

/// The voters of this node's cluster, each with its last run of refused orders.
#[derive(Debug, Default)]
pub(super) struct EarlyOrders {
    voters: BTreeMap<MemberId, Option<Run>>,
    /// The run of all senders, while a new node knows no voter yet.
    of_anyone: Option<Run>,
}

impl EarlyOrders {
    pub(super) fn set_voters(&mut self, voters: impl Iterator<Item = MemberId>) {
        self.voters = voters.map(|voter| (voter, self.voters.get(&voter).copied().flatten())).collect();
    }

    /// Ends all runs at a change of the lead. Otherwise those of several quick changes would add up to a long one.
    pub(super) fn end_runs(&mut self) {
        self.voters.values_mut().for_each(|run| *run = None);
    }

    /// Notes a refused order of a node of this cluster. Returns `true` if a change of the lead explains it.
    pub(super) fn excuse(&mut self, now: BootTime, from: MemberId) -> bool {
        let run = if self.voters.is_empty() { Some(&mut self.of_anyone) } else { self.voters.get_mut(&from) };
        let Some(run) = run else { return false };
        let first = run.filter(|run| now.since(run.last) < PATIENCE).map_or(now, |run| run.first);
        *run = Some(Run { first, last: now });
        now.since(first) < PATIENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_is_excused_and_only_for_the_time_of_an_election() {
        let at = |seconds| BootTime(0) + Micros::from_secs(seconds);
        let (voter, other) = (MemberId(1), MemberId(2));
        let mut orders = EarlyOrders::default();
        assert!(orders.excuse(at(0), other), "a new node knows no voter");
        orders.set_voters([voter].into_iter());
        assert!(!orders.excuse(at(1), other));
        let excused = [10, 30, 50, 70, 200].map(|seconds| {
            orders.set_voters([voter].into_iter());
            orders.excuse(at(seconds), voter)
        });
        assert_eq!(excused, [true, true, false, false, true]);
    }

    #[test]
    fn each_change_of_the_lead_excuses_a_voter_anew() {
        let voter = MemberId(1);
        let mut orders = EarlyOrders::default();
        orders.set_voters([voter].into_iter());
        for seconds in [10, 30, 50, 70] {
            assert!(orders.excuse(BootTime(0) + Micros::from_secs(seconds), voter), "at {seconds} s");
            orders.end_runs();
        }
    }
}
