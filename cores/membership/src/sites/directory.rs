//! The addresses that a member knows first hand, and the hints that it gives each peer. A peer's hints cost
//! the same in a fleet of any size.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use codeco_protocol::gossip::Hint;
use codeco_protocol::ids::{ClusterName, Identity, MemberId};

use super::ring::{Place, nearest, place};

/// Maximum number of members of a peer's own cluster in its hints.
const MEMBERS_HINTED_MAX: usize = 512;
/// Number of members of the own cluster that are named to another cluster, which asks them for a new lead.
const DEPUTIES: usize = 3;

/// The addresses of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    /// The node.
    pub identity: Identity,
    /// Its address for its own cluster.
    pub inside: SocketAddr,
    /// Its address for other clusters.
    pub outside: SocketAddr,
    /// True if it publishes its cluster's summary.
    pub is_lead: bool,
}

/// The nodes whose facts are known, indexed for hints.
#[derive(Debug, Default)]
pub struct Directory {
    /// Each listing with the number of its last change.
    listings: BTreeMap<MemberId, (u64, Listing)>,
    /// The members of each cluster, by the number of their last change.
    by_cluster: BTreeMap<ClusterName, BTreeMap<u64, MemberId>>,
    leads: BTreeMap<Place, BTreeSet<MemberId>>,
    changes: u64,
}

impl Directory {
    /// Returns the number of the last change.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Counts a change of hints that are kept elsewhere.
    pub fn touch(&mut self) {
        self.changes += 1;
    }

    /// Adds or updates a node. Returns `true` if anything changed.
    pub fn list(&mut self, listing: Listing) -> bool {
        let id = listing.identity.id;
        let Some(cluster) = listing.identity.cluster() else { return false };
        if self.listings.get(&id).is_some_and(|(_, known)| *known == listing) {
            return false;
        }
        self.remove(id);
        self.changes += 1;
        self.by_cluster.entry(cluster.clone()).or_default().insert(self.changes, id);
        if listing.is_lead {
            self.leads.entry(place(cluster)).or_default().insert(id);
        }
        self.listings.insert(id, (self.changes, listing));
        true
    }

    /// Removes a node.
    pub fn remove(&mut self, member: MemberId) {
        let Some((change, listing)) = self.listings.remove(&member) else { return };
        let Some(cluster) = listing.identity.cluster() else { return };
        if let Some(members) = self.by_cluster.get_mut(cluster)
            && members.remove(&change).is_some()
            && members.is_empty()
        {
            self.by_cluster.remove(cluster);
        }
        let place = place(cluster);
        if self.leads.get_mut(&place).is_some_and(|leads| leads.remove(&member) && leads.is_empty()) {
            self.leads.remove(&place);
        }
    }

    /// Iterates over the members of a cluster that changed after the change numbered `since`.
    pub fn members(&self, cluster: &ClusterName, since: u64) -> impl Iterator<Item = &Listing> {
        let members = self.by_cluster.get(cluster).into_iter();
        members.flat_map(move |members| members.range(since + 1..)).filter_map(|(_, id)| self.listing(*id))
    }

    fn listing(&self, member: MemberId) -> Option<&Listing> {
        self.listings.get(&member).map(|(_, listing)| listing)
    }

    /// Returns the hints of `own` for `peer`: the members of its cluster that changed after `since`, its lead first; the leads
    /// of the `sites` clusters nearest to it, and deputies of the own cluster.
    #[must_use]
    pub fn hints_for(&self, own: &Identity, peer: &Identity, since: u64, sites: usize) -> Vec<Hint> {
        let Some(cluster) = peer.cluster() else { return Vec::new() };
        let deputies = own.cluster().filter(|ours| *ours != cluster).into_iter();
        let deputies = deputies.flat_map(|ours| self.members(ours, 0).take(DEPUTIES));
        let leads = nearest(&self.leads, &place(cluster), sites).into_iter().flat_map(|(_, leads)| leads);
        let foreign = deputies.chain(leads.filter_map(|id| self.listing(*id)));
        let mut members: Vec<&Listing> =
            self.members(cluster, since).filter(|it| it.identity.id != peer.id).collect();
        // A starting node dials the first at once.
        members.sort_by_key(|it| !it.is_lead);
        let members = members.into_iter();
        let addresses = foreign
            .map(|it| (it, it.outside))
            .chain(members.take(MEMBERS_HINTED_MAX).map(|it| (it, it.inside)));
        addresses.map(|(it, address)| Hint { identity: it.identity.clone(), address }).collect()
    }
}
