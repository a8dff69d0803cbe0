//! The invariants about sources, judged by where they truly were. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_protocol::sources::{BoundSource, Reach};
use codeco_protocol::workload::Workload;

use super::Sources;
use super::truth::{SETTLE, STALE_AFTER};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::sources::{CLASSES, SOURCE_IDS};

/// The most by which a reader's clock may run ahead within one wait.
const CLOCK_GAIN_MAX: u64 = 100_000;
/// The longest time between a lead's decision and its event, which waits for the voters.
const EVENT_DELAY_MAX: u64 = 15_000_000;

/// The greatest age of what a home knows when it moves a copy.
const VIEW_AGE_MAX: u64 = 4_000_000;

/// The past of one source, as one node could use it.
#[derive(Debug, Clone, Copy, Default)]
struct Past {
    is_fresh: bool,
    since: u64,
    /// The last times at which it had been fresh, or lost, for long enough to move work.
    settled_at: Option<u64>,
    due_at: Option<u64>,
}

/// The past of all sources, by node, class and id.
#[derive(Debug, Clone, Default)]
pub(crate) struct SourceOracle(BTreeMap<(usize, &'static str, &'static str), Past>);

impl Past {
    /// Accounts for the time up to `now`, in which the source has not changed.
    fn until(mut self, now: u64, reach: Reach) -> Self {
        let lasted = now - self.since + CLOCK_GAIN_MAX;
        let patience = if reach == Reach::Node { SETTLE } else { STALE_AFTER / 3 };
        if self.is_fresh && lasted >= SETTLE {
            self.settled_at = Some(now);
        } else if !self.is_fresh && lasted >= patience {
            self.due_at = Some(now);
        }
        self
    }
}

impl SourceOracle {
    /// Notes the sources after a round of changes.
    pub(crate) fn observe(&mut self, now: u64, hosts: usize, sources: &Sources) {
        for (host, class) in (0..hosts).flat_map(|host| CLASSES.map(|class| (host, class))) {
            for id in SOURCE_IDS {
                let is_fresh = sources.is_fresh(host, class.name, id);
                let past = self.0.entry((host, class.name, id)).or_default();
                if past.is_fresh != is_fresh {
                    *past = Past { is_fresh, since: now, ..past.until(now, class.reach) };
                }
            }
        }
    }

    fn past(&self, now: u64, host: usize, class: &str, id: &str) -> Past {
        let known = CLASSES.iter().find(|it| it.name == class).zip(SOURCE_IDS.iter().find(|it| **it == id));
        let past =
            known.and_then(|(class, id)| Some(self.0.get(&(host, class.name, *id))?.until(now, class.reach)));
        past.unwrap_or_default()
    }

    /// Checks a home's move of `copy` from the node `from`, to the cluster with the nodes `to`.
    pub(crate) fn check_move_between_clusters(
        &self,
        now: u64,
        (from, copy): (usize, &Workload),
        to: &[usize],
    ) -> Result<(), Violation> {
        let is_recent = |time: Option<u64>| time.is_some_and(|time| now - time <= VIEW_AGE_MAX);
        let bound = copy.spec.bound_sources();
        let has_lost_one = bound.iter().any(|it| is_recent(self.past(now, from, &it.class, &it.id).due_at));
        check(has_lost_one, Invariant::Follows, || {
            format!(
                "{} leaves its cluster, although none of {bound:?} was lost for long enough",
                copy.replica
            )
        })?;
        let needs = copy.spec.needs();
        let has_settled = |host: &usize| {
            needs.iter().filter(|need| !need.preferred).all(|need| {
                let mut ids = SOURCE_IDS.into_iter().filter(|id| Sources::fits(need, id));
                ids.any(|id| is_recent(self.past(now, *host, &need.class, id).settled_at))
            })
        };
        check(to.iter().any(has_settled), Invariant::Follows, || {
            format!("{} moves to the nodes {to:?}, where no source for it has settled", copy.replica)
        })
    }

    /// Checks a lead's move of a copy from the source `lost` on the node `from`, to `next_id` on the node `to`.
    pub(crate) fn check_move(
        &self,
        now: u64,
        (from, lost): (usize, &BoundSource),
        (to, next_id): (usize, &str),
    ) -> Result<(), Violation> {
        let BoundSource { class, id, .. } = lost;
        let is_recent = |time: Option<u64>| time.is_some_and(|time| now - time <= EVENT_DELAY_MAX);
        check(is_recent(self.past(now, from, class, id).due_at), Invariant::Follows, || {
            format!("a copy leaves {class}/{id} on node {from}, which was not lost for long enough")
        })?;
        check(is_recent(self.past(now, to, class, next_id).settled_at), Invariant::Follows, || {
            format!("a copy moves to {class}/{next_id} on node {to}, which has not settled")
        })
    }
}

/// Checks that a copy which starts has been given a source for each of its needs.
pub(crate) fn check_binding(workload: &Workload) -> Result<(), Violation> {
    let bound = workload.spec.bound_sources();
    let is_met = |need: &codeco_protocol::sources::Need| {
        need.preferred || bound.iter().any(|it| it.class == need.class && Sources::fits(need, &it.id))
    };
    check(workload.spec.needs().iter().all(is_met), Invariant::Follows, || {
        format!("{} needs {:?}, and starts with {bound:?}", workload.replica, workload.spec.needs())
    })
}
