//! Unmet demands: replicas that homes keep requesting because they fit nowhere. Other copies may be moved to
//! make room for them.
//!
//! A lead sees bid requests, but not the answers of other clusters. A home stops asking once it finds a
//! place, so repeated requests mean that it has found none. Unmet demands are not journalled, since the home
//! repeats them.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::backoff::Backoff;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{AppContext, Demand};
use codeco_protocol::sources::Need;
use codeco_protocol::units::{BootTime, Micros};

use super::binding::SourceRequest;
use super::constraints::NodeRequest;
use super::ports::Ports;

/// Minimum time for which a home must have been asking.
const REQUESTED_FOR_MIN: Micros = Micros::from_secs(3);
/// A demand that is not repeated for this long has been placed or withdrawn.
const DEMAND_TTL: Micros = Micros::from_secs(5);
/// Delay before the search for room is repeated.
const RETRY_DELAY: Backoff = Backoff::with_doublings(Micros::from_secs(15), 5);
/// A demand may preempt other copies (have them stopped or moved in its favour) only if it was repeated
/// within this time.
const PREEMPTION_DEMAND_TTL: Micros = Micros::from_secs(2);
/// Maximum number of demands that are remembered.
const DEMANDS_MAX: usize = 64;

/// The unmet demands, by replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct UnmetDemands(BTreeMap<ReplicaId, UnmetDemand>);

/// A demand that fits nowhere, with the times of its first and last request.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct UnmetDemand {
    pub(super) context: AppContext,
    pub(super) demand: Demand,
    needs: Vec<Need>,
    ports: Option<Ports>,
    first_requested: BootTime,
    last_requested: BootTime,
    /// The earliest time for the next search for room.
    due: BootTime,
    /// Number of searches for room so far.
    tries: u32,
}

impl UnmetDemand {
    /// Returns the request for a node for this demand.
    pub(super) fn node_request<'a>(&'a self, refused: &'a BTreeSet<NodeId>) -> NodeRequest<'a> {
        let request = NodeRequest::from_demand(&self.context, &self.demand, refused);
        NodeRequest { sources: SourceRequest::of(&self.needs), ports: self.ports.as_ref(), ..request }
    }

    /// Returns `true` if a search for room is due: the home has asked for long enough, still asks, and the
    /// retry delay is over. A dry run asks only once, so it never triggers one.
    fn is_due(&self, now: BootTime) -> bool {
        self.last_requested.since(self.first_requested) >= REQUESTED_FOR_MIN
            && now.since(self.last_requested) < DEMAND_TTL
            && now >= self.due
    }
}

impl UnmetDemands {
    /// Records that no node had room for a replica.
    pub(super) fn record(
        &mut self,
        now: BootTime,
        context: &AppContext,
        demand: &Demand,
        needs: &[Need],
        ports: Option<&Ports>,
    ) {
        self.0.retain(|_, unmet| now.since(unmet.last_requested) < DEMAND_TTL);
        let existing = self.0.get_mut(&demand.replica);
        if let Some(existing) = existing.filter(|existing| {
            existing.demand == *demand && existing.needs == needs && existing.ports.as_ref() == ports
        }) {
            existing.last_requested = now;
        } else if let Some(due) = self.admit(now, &demand.replica) {
            let (context, demand) = (context.clone(), demand.clone());
            let unmet = UnmetDemand {
                context,
                demand,
                needs: needs.to_vec(),
                ports: ports.cloned(),
                first_requested: now,
                last_requested: now,
                due,
                tries: 0,
            };
            self.0.insert(unmet.demand.replica.clone(), unmet);
        }
    }

    /// Makes room for a new demand and returns its due time, or `None` if it cannot be stored. If the table
    /// is full, the demand replaces one that has already been tried, and inherits its due time.
    fn admit(&mut self, now: BootTime, replica: &ReplicaId) -> Option<BootTime> {
        if self.0.len() < DEMANDS_MAX || self.0.contains_key(replica) {
            return Some(now);
        }
        let (tried, _) = self.0.iter().find(|(_, unmet)| unmet.tries > 0)?;
        let tried = tried.clone();
        self.0.remove(&tried).map(|unmet| unmet.due)
    }

    /// Returns the demand if it may preempt lower classes: it is still being requested, and an earlier search
    /// found no moves that make room.
    pub(super) fn eligible_for_preemption(&self, now: BootTime, replica: &ReplicaId) -> Option<&UnmetDemand> {
        // `tries` includes the search that is running now, so more than one means that an earlier search has
        // failed.
        self.0
            .get(replica)
            .filter(|unmet| unmet.tries > 1 && now.since(unmet.last_requested) < PREEMPTION_DEMAND_TTL)
    }

    /// Drops a demand that now fits, or fails for a reason other than room. A demand that was already tried
    /// is kept, so that its retry delay still applies.
    pub(super) fn forget(&mut self, now: BootTime, replica: &ReplicaId) {
        match self.0.get_mut(replica) {
            Some(unmet) if unmet.tries > 0 => unmet.last_requested = now,
            _ => drop(self.0.remove(replica)),
        }
    }

    /// Drops the demand of a replica that has got its room.
    pub(super) fn remove(&mut self, replica: &ReplicaId) {
        self.0.remove(replica);
    }

    /// Returns the demands for which a search for room is due.
    pub(super) fn due(&self, now: BootTime) -> impl Iterator<Item = &UnmetDemand> {
        self.0.values().filter(move |unmet| unmet.is_due(now))
    }

    /// Records a search for all due demands. `offset` is added to the retry delay, so that clusters asked for
    /// the same replica do not retry at the same time.
    pub(super) fn mark_tried(&mut self, now: BootTime, offset: Micros) {
        for unmet in self.0.values_mut().filter(|unmet| unmet.is_due(now)) {
            unmet.due = now + RETRY_DELAY.delay(unmet.tries) + offset;
            unmet.tries += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};

    use super::*;

    fn demand(index: u32) -> Demand {
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index };
        let (resources, rules) = (Default::default(), Default::default());
        Demand { replica, resources, node_selector: vec![], rules, has_fence_policy: false }
    }

    fn context() -> AppContext {
        AppContext {
            uid: AppUid(1),
            namespace: "default".parse().unwrap(),
            name: "a".parse().unwrap(),
            profile: Default::default(),
            channels: vec![],
            demands: Default::default(),
        }
    }

    #[test]
    fn demand_arriving_at_a_full_table_gets_its_turn() {
        let mut unmet = UnmetDemands::default();
        let mut seen = std::collections::BTreeSet::new();
        let max = u32::try_from(DEMANDS_MAX).unwrap();
        for second in 0..40 {
            let now = BootTime(Micros::from_secs(second).0);
            // One demand more than the table holds.
            (0..=max).for_each(|index| unmet.record(now, &context(), &demand(index), &[], None));
            seen.extend(unmet.due(now).map(|entry| entry.demand.replica.index));
            unmet.mark_tried(now, Micros(0));
        }
        assert_eq!(seen.len(), DEMANDS_MAX + 1);
    }

    #[test]
    fn only_repeated_demands_trigger_searches_with_growing_delays() {
        let (demand, context) = (demand(0), context());
        let (mut unmet, second) = (UnmetDemands::default(), |second| BootTime(Micros::from_secs(second).0));
        unmet.record(second(0), &context, &demand, &[], None);
        assert_eq!(unmet.due(second(4)).count(), 0, "asked once, it was only a question");
        let due: Vec<u64> = (1..40)
            .filter(|at| {
                unmet.record(second(*at), &context, &demand, &[], None);
                let is_due = unmet.due(second(*at)).count() > 0;
                unmet.mark_tried(second(*at), Micros(0));
                is_due
            })
            .collect();
        // The first search is due after `REQUESTED_FOR_MIN`, the second `RETRY_DELAY.first` later; the third would
        // come after the 40 seconds.
        assert_eq!(due, [3, 18]);
        assert_eq!(unmet.due(second(100)).count(), 0, "nobody wants it any more");
    }

    /// Repeats each demand in these seconds, and returns the time of the last request.
    fn request(unmet: &mut UnmetDemands, demands: &[Demand], seconds: std::ops::Range<u64>) -> BootTime {
        let mut now = BootTime(0);
        for second in seconds {
            now = BootTime(Micros::from_secs(second).0);
            for demand in demands {
                unmet.record(now, &context(), demand, &[], None);
            }
        }
        now
    }

    #[test]
    fn demand_that_fits_for_a_moment_starts_anew_unless_it_has_a_retry_delay() {
        for was_tried in [false, true] {
            let mut unmet = UnmetDemands::default();
            let now = request(&mut unmet, &[demand(0)], 0..4);
            if was_tried {
                unmet.mark_tried(now, Micros(0));
            }
            unmet.forget(now, &demand(0).replica);
            assert_eq!(unmet.due(now).count(), 0);
            let now = request(&mut unmet, &[demand(0)], 4..8);
            assert_eq!(unmet.due(now).count(), usize::from(!was_tried));
        }
    }

    #[test]
    fn changed_demand_must_be_repeated_before_it_triggers_a_search() {
        let mut unmet = UnmetDemands::default();
        request(&mut unmet, &[demand(0)], 0..4);
        let now = request(&mut unmet, &[Demand { has_fence_policy: true, ..demand(0) }], 4..5);
        assert_eq!(unmet.due(now).count(), 0);
    }

    #[test]
    fn full_table_of_untried_demands_takes_no_more() {
        let mut unmet = UnmetDemands::default();
        let demands: Vec<_> = (0..).take(DEMANDS_MAX + 1).map(demand).collect();
        let now = request(&mut unmet, &demands, 0..4);
        assert_eq!(unmet.due(now).count(), DEMANDS_MAX);
    }
}
