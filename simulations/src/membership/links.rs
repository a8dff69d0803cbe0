//! The connections of one host. There are few, so they are kept in a sorted vector.

use crate::engine::probes::ProbeLane;

/// The peer, the id and the probes of each connection, sorted by peer.
#[derive(Debug, Default)]
pub(super) struct Links(Vec<(u32, u64, ProbeLane)>);

impl Links {
    /// Returns the position of the peer `other`, or else the position at which to insert it.
    fn find(&self, other: u32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&other, |(peer, ..)| *peer)
    }

    pub(super) fn get(&self, other: u32) -> Option<u64> {
        self.find(other).ok().map(|index| self.0[index].1)
    }

    pub(super) fn probes(&mut self, other: u32) -> Option<(u64, &mut ProbeLane)> {
        let index = self.find(other).ok()?;
        self.0.get_mut(index).map(|(_, link, lane)| (*link, lane))
    }

    pub(super) fn put(&mut self, other: u32, link: u64) {
        let entry = (other, link, ProbeLane::default());
        match self.find(other) {
            Ok(index) => self.0[index] = entry,
            Err(index) => self.0.insert(index, entry),
        }
    }

    pub(super) fn remove(&mut self, other: u32) {
        if let Ok(index) = self.find(other) {
            self.0.remove(index);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.iter().map(|(other, link, _)| (*other, *link))
    }
}
