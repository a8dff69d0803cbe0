//! The ring of sites: clusters in the order of a hash of their names. Every member derives the same order
//! without a message, and clusters that are near on the ring are unlikely to fail together.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use codeco_protocol::ids::ClusterName;
use codeco_protocol::splitmix::mix;

/// A cluster's place on the ring; the name breaks ties.
pub(super) type Place = (u64, ClusterName);

/// Returns a cluster's position on the ring. Members of all versions must agree on it.
#[must_use]
pub fn position(cluster: &ClusterName) -> u64 {
    cluster.as_str().bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)))
}

pub(super) fn place(cluster: &ClusterName) -> Place {
    (position(cluster), cluster.clone())
}

/// Iterates over the entries other than `from`, once round the ring. `rev` goes the other way.
pub(super) fn after<'a, T>(
    ring: &'a BTreeMap<Place, T>,
    from: &Place,
) -> impl DoubleEndedIterator<Item = (&'a Place, &'a T)> + use<'a, T> {
    ring.range((Excluded(from), Unbounded)).chain(ring.range((Unbounded, Excluded(from))))
}

/// Returns the `count` entries nearest to `from`, from both sides in turn.
pub(super) fn nearest<'a, T>(
    ring: &'a BTreeMap<Place, T>,
    from: &Place,
    count: usize,
) -> Vec<(&'a Place, &'a T)> {
    let mut others = after(ring, from);
    (0..count).map_while(|index| if index % 2 == 0 { others.next() } else { others.next_back() }).collect()
}
