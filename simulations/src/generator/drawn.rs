//! Counts of the fields, changes and orders that were drawn.

use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Debug;

use codeco_protocol::api::{CodecoApp, manifest_fields};

use super::{Change, Order, listed};
use crate::engine::tally::{Tally, add_all};

listed! {
    /// A situation without which some invariant is never put to the test.
    pub(crate) Sight {
        RunCompleted,
        RunFailed,
        ScheduledRunStarted,
        CopyWithDataStarted,
        ClaimRefused,
        ChangeWatched,
        WaveWatched,
        BadVersionLeftInPlace,
        ServerCrashed,
        RolledBackAutomatically,
        ClockJumped,
        HomeReplaced,
        PlacedTrimmed,
        /// A trimmed copy is placed on a node whose copies together request more than it has.
        PlacedBeyondRequests,
        PromiseLowered,
        PromiseRaised,
        OutgrownCopyMoved,
        EvictedBySteward,
        BoundBytesPushed,
        BoundBytesPulled,
        BoundBytesCrossedThreeChannels,
        BoundBytesCrossedApps,
        BoundBytesReachedMovedReplica,
        ChannelForbidden,
        ChannelReleased,
        RefusedForResidency,
        OtherAppRebound,
        ExclusiveCopyStarted,
        SourceFollowed,
        SourceFollowedToCluster,
        SourceGotReplica,
        ReplicaParked,
        ScaledToZero,
        /// A replica that was woken in a cluster without a way to its home has got a node.
        ScaledUpWhileCutOff,
        ScalingHeldByRollout,
        SpareTookNewVersion,
        SpareMoved,
        /// A copy that must stop first goes on, because a node still pulls the images of the next.
        CopyOutlastedPull,
    }
}

/// The number of draws of each field of a manifest, each kind of change and each order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Drawn {
    fields: BTreeMap<&'static str, u64>,
    changes: BTreeMap<Change, u64>,
    orders: BTreeMap<Order, u64>,
    sights: BTreeMap<Sight, u64>,
    /// The checks of the invariants.
    pub checks: Tally,
}

fn lines_of<K: Ord + fmt::Debug>(kind: &str, all: &[K], counts: &BTreeMap<K, u64>) -> Vec<(String, u64)> {
    all.iter().map(|key| (format!("{kind} {key:?}"), counts.get(key).copied().unwrap_or(0))).collect()
}

impl Drawn {
    pub(crate) fn count_fields(&mut self, manifest: &CodecoApp) {
        for field in manifest.fields() {
            *self.fields.entry(field).or_default() += 1;
        }
    }

    pub(crate) fn count_change(&mut self, change: Change) {
        *self.changes.entry(change).or_default() += 1;
    }

    pub(crate) fn count_order(&mut self, order: Order) {
        *self.orders.entry(order).or_default() += 1;
    }

    pub(crate) fn count_sight(&mut self, sight: Sight) {
        *self.sights.entry(sight).or_default() += 1;
    }

    pub(crate) fn sightings(&self, sight: Sight) -> u64 {
        self.sights.get(&sight).copied().unwrap_or(0)
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        add_all(&mut self.fields, &other.fields);
        add_all(&mut self.changes, &other.changes);
        add_all(&mut self.orders, &other.orders);
        add_all(&mut self.sights, &other.sights);
        self.checks.add(&other.checks);
    }

    /// Returns each count with its label, also those that are zero.
    #[must_use]
    pub fn lines(&self) -> Vec<(String, u64)> {
        self.choices().into_iter().chain(lines_of("seen", Sight::ALL, &self.sights)).collect()
    }

    /// Like [`Self::lines`], but only the fields, changes and orders.
    pub(crate) fn choices(&self) -> Vec<(String, u64)> {
        let count_of = |field: &str| self.fields.get(field).copied().unwrap_or(0);
        let fields = manifest_fields().iter().map(|field| (format!("field {field}"), count_of(field)));
        fields
            .chain(lines_of("change", Change::ALL, &self.changes))
            .chain(lines_of("order", Order::ALL, &self.orders))
            .collect()
    }

    pub(crate) fn has_manifests(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Returns the labels of the counts that are zero.
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        self.lines().into_iter().filter(|(_, count)| *count == 0).map(|(label, _)| label).collect()
    }
}

impl fmt::Display for Drawn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines()
            .iter()
            .chain(&self.checks.lines())
            .try_for_each(|(label, count)| writeln!(f, "{count:>12}  {label}"))
    }
}
