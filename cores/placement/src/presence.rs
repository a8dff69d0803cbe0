//! The failure detector's view of a cluster, which stands in for leases while there is nothing to protect.
//!
//! Asking for a lease less often, declaring a node lost later and running for election later are always safe.
//! So presence affects liveness only: it may be late or wrong, and no rule in [`crate::rules`] reads it.
//! Without it nothing rests.

use std::sync::Arc;

use codeco_membership::{Liveness, Views};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::Micros;

/// Default time between two reports of a resting node, and between two renewals of a resting lead.
pub const REST_INTERVAL: Micros = Micros::from_secs(15);
/// The same on metered links.
pub const REST_INTERVAL_METERED: Micros = Micros::from_secs(30);
/// Intervals of silence after which the failure detector is not believed: the process may live while its
/// core or its session is broken.
const SILENT_INTERVALS_MAX: u64 = 2;

/// The state of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Seen {
    /// Alive in the given life of its process, and able to rest.
    Alive(u64),
    /// Suspect or dead: it has been silent for the detector's timeout.
    Silent,
    /// It has announced its departure.
    Left,
}

/// The members of a cluster, this one included. Those that are alive but cannot rest are left out.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Presence {
    interval: Micros,
    /// Sorted by member. It is built and compared after each change of any view, which costs more with a tree.
    members: Arc<[(MemberId, Seen)]>,
    is_crowded: bool,
    /// A digest of the lives of all living members, those outside the cluster too; `None` if they are unknown.
    lives: Option<u64>,
}

impl Presence {
    /// Creates a presence under which resting members report every `interval`.
    #[must_use]
    pub fn new(interval: Micros, members: impl IntoIterator<Item = (MemberId, Seen)>) -> Self {
        let mut members: Vec<_> = members.into_iter().collect();
        // The last entry of a member counts.
        members.reverse();
        members.sort_by_key(|(member, _)| *member);
        members.dedup_by_key(|(member, _)| *member);
        Self { interval, members: members.into(), is_crowded: false, lives: None }
    }

    /// Sets whether many members have just started, so that the lead is likely to answer late.
    #[must_use]
    pub fn crowded(self, is_crowded: bool) -> Self {
        Self { is_crowded, ..self }
    }

    /// Derives the presence of `own`'s cluster from the failure detector and gossip. A member that is cut off
    /// hears no rumors, so all others count as silent.
    #[must_use]
    pub fn observed(
        interval: Micros,
        own: &Identity,
        members: Vec<(Identity, Liveness)>,
        views: &Views,
        is_cut_off: bool,
    ) -> Self {
        let mut lives = 0_u64;
        let mut peers = Vec::with_capacity(members.len() + 1);
        for (member, liveness) in members {
            let is_alive = liveness == Liveness::Alive && !is_cut_off;
            let head = views.head(member.id).filter(|_| is_alive);
            lives = lives.wrapping_add(head.map_or(0, |head| head.version.life));
            let seen = match liveness {
                _ if member.cluster() != own.cluster() => None,
                _ if is_alive => {
                    head.filter(|head| head.is_frugal).map(|head| Seen::Alive(head.version.life))
                }
                Liveness::Left => Some(Seen::Left),
                _ => Some(Seen::Silent),
            };
            peers.extend(seen.map(|seen| (member.id, seen)));
        }
        // A core never outlives its own process, so any life will do.
        peers.push((own.id, Seen::Alive(0)));
        Self { lives: Some(lives), ..Self::new(interval, peers) }
    }

    /// Returns a value that changes when any member comes, goes or restarts.
    pub(crate) fn lives(&self) -> Option<u64> {
        self.lives
    }

    pub(crate) fn is_crowded(&self) -> bool {
        self.is_crowded
    }

    pub(crate) fn interval(&self) -> Micros {
        self.interval
    }

    /// Returns the longest silence of a resting member.
    pub(crate) fn silence_max(&self) -> Micros {
        Micros(self.interval.0.saturating_mul(SILENT_INTERVALS_MAX))
    }

    pub(crate) fn of(&self, member: MemberId) -> Option<Seen> {
        let index = self.members.binary_search_by_key(&member, |(known, _)| *known).ok()?;
        Some(self.members[index].1)
    }

    /// Returns the life of a member that is alive and able to rest.
    pub(crate) fn life_of(&self, member: MemberId) -> Option<u64> {
        match self.of(member)? {
            Seen::Alive(life) => Some(life),
            Seen::Silent | Seen::Left => None,
        }
    }

    pub(crate) fn is_gone(&self, member: MemberId) -> bool {
        matches!(self.of(member), Some(Seen::Silent | Seen::Left))
    }
}

#[cfg(test)]
mod tests;
