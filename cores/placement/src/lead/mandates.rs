//! The lead's mandates, split into those that may need work («awake») and those that do not («at rest»).
//!
//! Most replicas serve unchanged for days. Scanning all of them for each message would take time quadratic in
//! the cluster's size. So mandates at rest are skipped, and their totals are cached per application.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppName, AppUid, Namespace, NodeId, ReplicaId};
use codeco_protocol::messages::{AppContext, DrainOutlook, RunPhase};
use codeco_protocol::units::BitsPerSecond;

use super::constraints::copies_of;
use super::links::usage;
use super::node_loads::{NodeLoad, NodeLoads};
use super::score_scale::AppDemand;
use super::{Mandate, is_available};
use crate::rules::attempt::Stage;

/// The mandates of one application. They are large, and a tree moves its values about at each insertion.
type Replicas = BTreeMap<ReplicaId, Box<Mandate>>;

fn entries(replicas: &Replicas) -> impl Iterator<Item = (&ReplicaId, &Mandate)> + Clone {
    replicas.iter().map(|(replica, mandate)| (replica, &**mandate))
}

/// All mandates of a lead. Each one is either awake or at rest.
#[derive(Debug, Clone, Default)]
pub(super) struct Mandates {
    /// Mandates that have changed since the last pass or are waiting for something, by application. An
    /// application's map may be empty.
    awake: BTreeMap<AppUid, Replicas>,
    resting: BTreeMap<AppUid, Replicas>,
    len: usize,
    /// Applications by name, and the number of their mandates.
    names: BTreeMap<(Namespace, AppName, AppUid), usize>,
    /// Cached totals of the applications whose mandates are all at rest.
    totals_at_rest: BTreeMap<AppUid, AppTotals>,
    /// The bandwidth that the applications in `totals_at_rest` reserve on each node's link.
    reserved: BTreeMap<NodeId, u128>,
    /// Cached loads of the copies at rest. A node is missing if they have changed since.
    loads_at_rest: NodeLoads,
}

/// Totals over the replicas of an application.
#[derive(Debug, Clone)]
struct AppTotals {
    demand: AppDemand,
    reserved: BTreeMap<NodeId, BitsPerSecond>,
}

impl PartialEq for Mandates {
    /// Compares the mandates, ignoring which of them are awake.
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Mandate {
    /// Returns `true` if the mandate needs no work until something changes. The state of its node is not
    /// checked here.
    pub(super) fn is_at_rest(&self) -> bool {
        // A mandate with `lost_after` stays awake, because its home is polled. So does one that anything holds: a
        // recall, a silent home, a missing confirmation, a possible copy without a lease, or a pending update.
        let is_held = self.spec.lost_after.is_some()
            || self.recalled
            || self.holds.suspended
            || self.holds.unconfirmed
            || self.holds.unleased
            || self.is_outdated();
        if is_held || self.is_parked() {
            return !is_held && self.is_parked_quietly();
        }
        let Stage::Held(p) = self.stage else { return false };
        let home_is_up_to_date = self.reporting.last_report.as_ref().is_some_and(|report| {
            (report.token, report.run, report.generation, report.leaving)
                == (p.token, self.placed.run, self.placed.generation, DrainOutlook::NotDraining)
        });
        home_is_up_to_date
            && is_available(self.placed.run)
            && !self.has_just_finished()
            // A scheduled job stays awake between its runs.
            && (self.spec.schedule().is_none() || (self.placed.run == RunPhase::Ready && !self.has_ended()))
            && self.change.outgoing.is_none()
            && self.change.preempt_until.is_none()
    }
}

impl Mandates {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, replica: &ReplicaId) -> Option<&Mandate> {
        let maps = [&self.awake, &self.resting].into_iter().filter_map(|apps| apps.get(&replica.app));
        maps.filter_map(|replicas| replicas.get(replica)).next().map(Box::as_ref)
    }

    /// Returns a mandate if it is at rest.
    pub(super) fn resting(&self, replica: &ReplicaId) -> Option<&Mandate> {
        self.resting.get(&replica.app)?.get(replica).map(Box::as_ref)
    }

    pub(super) fn contains_key(&self, replica: &ReplicaId) -> bool {
        self.get(replica).is_some()
    }

    /// Iterates over all mandates, in replica order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&ReplicaId, &Mandate)> {
        merge_sorted(self.awake(), self.resting.values().flat_map(entries))
    }

    /// Iterates over the mandates of one application, in replica order.
    pub(super) fn of_app(&self, app: AppUid) -> impl Iterator<Item = (&ReplicaId, &Mandate)> {
        let [awake, resting] =
            [&self.awake, &self.resting].map(|apps| apps.get(&app).into_iter().flat_map(entries));
        merge_sorted(awake, resting)
    }

    /// Iterates over the mandates of a replica's service, in no particular order.
    pub(super) fn of_service<'a>(
        &'a self,
        of: &ReplicaId,
    ) -> impl Iterator<Item = (&'a ReplicaId, &'a Mandate)> + use<'a> {
        let [first, last] = [0, u32::MAX].map(|index| ReplicaId { index, ..of.clone() });
        let ranges = [&self.awake, &self.resting].map(|apps| Some(apps.get(&of.app)?.range(&first..=&last)));
        ranges.into_iter().flatten().flatten().map(|(replica, mandate)| (replica, &**mandate))
    }

    /// Iterates over the mandates with the same service and index in other applications of the same name.
    pub(super) fn with_same_name(
        &self,
        replica: &ReplicaId,
        context: &AppContext,
    ) -> impl Iterator<Item = &Mandate> {
        self.apps_named(context)
            .filter(|app| *app != replica.app)
            .filter_map(|app| self.get(&ReplicaId { app, ..replica.clone() }))
    }

    /// Returns `true` if some mandate is of an application with the namespace and name of `context`.
    pub(super) fn has_app_named(&self, context: &AppContext) -> bool {
        self.apps_named(context).next().is_some()
    }

    fn apps_named(&self, context: &AppContext) -> impl Iterator<Item = AppUid> {
        let key = |uid| (context.namespace.clone(), context.name.clone(), AppUid(uid));
        // The range covers every uid under this namespace and name.
        self.names.range(key(0)..=key(u128::MAX)).map(|((.., app), _)| *app)
    }

    /// Iterates over the awake mandates, in replica order.
    pub(super) fn awake(&self) -> impl Iterator<Item = (&ReplicaId, &Mandate)> {
        self.awake.values().flat_map(entries)
    }

    /// Calls `act` on each awake mandate.
    pub(super) fn for_each_awake(&mut self, mut act: impl FnMut(&ReplicaId, &mut Mandate)) {
        self.awake.values_mut().flatten().for_each(|(replica, m)| act(replica, m));
    }

    /// Wakes a mandate and returns it for modification.
    pub(super) fn get_mut(&mut self, replica: &ReplicaId) -> Option<&mut Mandate> {
        self.wake(replica);
        self.awake.get_mut(&replica.app)?.get_mut(replica).map(Box::as_mut)
    }

    /// Modifies a mandate, and wakes it only if it is no longer at rest. `change` must not alter its demands
    /// or its node.
    pub(super) fn update_in_place(&mut self, replica: &ReplicaId, change: impl FnOnce(&mut Mandate)) {
        let awake = self.awake.get_mut(&replica.app).and_then(|replicas| replicas.get_mut(replica));
        if let Some(m) = awake {
            change(m);
        } else if let Some(m) =
            self.resting.get_mut(&replica.app).and_then(|replicas| replicas.get_mut(replica))
        {
            let had_spent_copy = m.has_spent_copy();
            change(m);
            if !m.is_at_rest() || m.has_spent_copy() != had_spent_copy {
                self.wake(replica);
            }
        }
    }

    pub(super) fn insert(&mut self, replica: &ReplicaId, mandate: Mandate) {
        self.remove(replica);
        *self.names.entry(name_of(replica, &mandate)).or_default() += 1;
        self.awake_of(replica.app).insert(replica.clone(), Box::new(mandate));
        self.len += 1;
    }

    pub(super) fn remove(&mut self, replica: &ReplicaId) -> Option<Mandate> {
        self.wake(replica);
        let removed = self.awake.get_mut(&replica.app)?.remove(replica)?;
        self.len -= 1;
        let name = name_of(replica, &removed);
        match self.names.get_mut(&name) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.names.remove(&name)),
        }
        Some(*removed)
    }

    /// Returns `true` if the mandate is awake.
    pub(super) fn is_awake(&self, replica: &ReplicaId) -> bool {
        self.awake.get(&replica.app).is_some_and(|awake| awake.contains_key(replica))
    }

    /// Marks a mandate as possibly needing work.
    pub(super) fn wake(&mut self, replica: &ReplicaId) {
        let Some(replicas) = self.resting.get_mut(&replica.app) else { return };
        let Some((replica, m)) = replicas.remove_entry(replica) else { return };
        if replicas.is_empty() {
            self.resting.remove(&replica.app);
        }
        if let Some(p) = m.stage.placement() {
            self.forget_load(p.node);
        }
        self.awake_of(replica.app).insert(replica, m);
    }

    /// Wakes all mandates that match `predicate`.
    pub(super) fn wake_matching(&mut self, predicate: impl Fn(&Mandate) -> bool) {
        let matching: Vec<ReplicaId> =
            self.iter().filter(|(_, m)| predicate(m)).map(|(replica, _)| replica.clone()).collect();
        matching.iter().for_each(|replica| self.wake(replica));
    }

    /// Returns the awake mandates of `app`, and drops its cached totals, which may now change.
    fn awake_of(&mut self, app: AppUid) -> &mut Replicas {
        if let Some(totals) = self.totals_at_rest.remove(&app) {
            for (node, bandwidth) in totals.reserved {
                if let Some(sum) = self.reserved.get_mut(&node) {
                    *sum -= u128::from(bandwidth.0);
                }
            }
        }
        self.awake.entry(app).or_default()
    }

    /// Puts to rest the mandates that need no work. `node_is_stable` must confirm that their nodes need none
    /// either.
    pub(super) fn put_to_rest(&mut self, node_is_stable: impl Fn(&ReplicaId, &Mandate) -> bool) {
        let Self { awake, resting, totals_at_rest: at_rest, reserved, loads_at_rest, .. } = self;
        // An application stays in `awake` only while it has an awake mandate.
        awake.retain(|app, replicas| {
            let at_rest_now =
                replicas.extract_if(.., |replica, m| m.is_at_rest() && node_is_stable(replica, m));
            let at_rest_now: Vec<_> = at_rest_now.collect();
            for p in at_rest_now.iter().filter_map(|(_, m)| m.stage.placement()) {
                loads_at_rest.remove(&p.node);
            }
            if !at_rest_now.is_empty() {
                resting.entry(*app).or_default().extend(at_rest_now);
            }
            if !replicas.is_empty() {
                return true;
            }
            // The whole application is at rest: cache its totals.
            if let Some(mandates) = resting.get(app) {
                let copies: Vec<_> = copies_of(entries(mandates)).collect();
                let totals =
                    AppTotals { demand: AppDemand::of(entries(mandates)), reserved: usage(copies.iter()) };
                for (node, bandwidth) in &totals.reserved {
                    *reserved.entry(*node).or_default() += u128::from(bandwidth.0);
                }
                at_rest.insert(*app, totals);
            }
            false
        });
        #[cfg(debug_assertions)]
        self.check_indexes();
    }

    /// Checks the counts and caches against the mandates, if these are few.
    #[cfg(debug_assertions)]
    fn check_indexes(&self) {
        const SCAN_MAX: usize = 64;
        if self.len > SCAN_MAX {
            return;
        }
        let stored: usize = self.awake.values().chain(self.resting.values()).map(BTreeMap::len).sum();
        let named: usize = self.names.values().sum();
        debug_assert_eq!((stored, named), (self.len, self.len), "each mandate is stored and counted once");
        debug_assert!(
            self.totals_at_rest.keys().eq(self.resting.keys().filter(|app| !self.awake.contains_key(app))),
            "totals are cached for just the applications that are entirely at rest"
        );
    }

    /// Iterates over the applications that may have awake mandates.
    pub(super) fn apps_awake(&self) -> impl Iterator<Item = AppUid> {
        self.awake.keys().copied()
    }

    /// Iterates over the cached demands of the applications that are entirely at rest.
    pub(super) fn demands_at_rest(&self) -> impl Iterator<Item = (AppUid, &AppDemand)> {
        self.totals_at_rest.iter().map(|(app, totals)| (*app, &totals.demand))
    }

    /// Returns the load of a node's copies at rest, if it is cached.
    pub(super) fn load_at_rest(&self, node: NodeId) -> Option<&NodeLoad> {
        self.loads_at_rest.get(&node)
    }

    pub(super) fn keep_loads(&mut self, loads: Vec<(NodeId, NodeLoad)>) {
        self.loads_at_rest.extend(loads);
    }

    /// Drops a node's cached load, because its copies, their promises or their needs may have changed.
    pub(super) fn forget_load(&mut self, node: NodeId) {
        self.loads_at_rest.remove(&node);
    }

    /// Drops all cached loads, because what is expected of some service has changed.
    pub(super) fn forget_loads(&mut self) {
        self.loads_at_rest.clear();
    }

    /// Returns the bandwidth reserved on each node's link by all applications except `app`.
    pub(super) fn reserved_without(&self, app: AppUid) -> BTreeMap<NodeId, BitsPerSecond> {
        let reserved_by_app = self.totals_at_rest.get(&app).map(|totals| &totals.reserved);
        let without_app = |(node, sum): (&NodeId, &u128)| {
            let app_share = reserved_by_app
                .and_then(|app_share| app_share.get(node))
                .map_or(0, |app_share| u128::from(app_share.0));
            (*node, BitsPerSecond(u64::try_from(sum - app_share).unwrap_or(u64::MAX)))
        };
        let mut reserved: BTreeMap<NodeId, BitsPerSecond> = self.reserved.iter().map(without_app).collect();
        for other in self.apps_awake().filter(|other| *other != app) {
            let copies: Vec<_> = copies_of(self.of_app(other)).collect();
            for (node, bandwidth) in usage(copies.iter()) {
                *reserved.entry(node).or_default() += bandwidth;
            }
        }
        reserved
    }
}

fn name_of(replica: &ReplicaId, m: &Mandate) -> (Namespace, AppName, AppUid) {
    (m.spec.namespace.clone(), m.spec.app.clone(), replica.app)
}

/// Merges two iterators that are sorted by replica.
fn merge_sorted<'a>(
    left: impl Iterator<Item = (&'a ReplicaId, &'a Mandate)>,
    right: impl Iterator<Item = (&'a ReplicaId, &'a Mandate)>,
) -> impl Iterator<Item = (&'a ReplicaId, &'a Mandate)> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || match (left.peek(), right.peek()) {
        (Some((one, _)), Some((other, _))) if other < one => right.next(),
        (None, _) => right.next(),
        _ => left.next(),
    })
}
