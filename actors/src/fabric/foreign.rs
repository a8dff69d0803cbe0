//! Connections to other clusters, so that homes and leads reach each other without a hub.
//!
//! A lead, and any member that is the home of an application, keeps a connection to the lead of each known
//! cluster. "Foreign" here means of another cluster.
//!
//! The addresses come from hubs, from members of the own cluster, and from members of the other cluster that
//! may no longer lead it. They are only hints, that is, unverified pairs of member and address. A peer's
//! certificate proves its identity, and only its own facts, sent over its own connection, show that it leads.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::PoisonError;

use codeco_protocol::gossip::{Hint, NOWHERE};
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_transport::is_relayed;

use super::shared_state::SharedState;

/// Maximum number of clusters whose addresses are stored.
const CLUSTERS_MAX: usize = 256;
/// Maximum number of members stored for each cluster; the newest comes last.
const MEMBERS_MAX: usize = 4;
/// Maximum number of clusters to which connections are kept.
pub(super) const CONNECTED_CLUSTERS_MAX: usize = 64;

/// Addresses of members of other clusters.
#[derive(Debug, Default)]
pub(super) struct ForeignAddresses {
    clusters: BTreeMap<ClusterName, Vec<(MemberId, SocketAddr)>>,
}

impl ForeignAddresses {
    /// Stores a hint. Returns `true` if it is new.
    fn insert(&mut self, cluster: &ClusterName, member: MemberId, address: SocketAddr) -> bool {
        if self.clusters.len() >= CLUSTERS_MAX && !self.clusters.contains_key(cluster) {
            return false;
        }
        let members = self.clusters.entry(cluster.clone()).or_default();
        if members.contains(&(member, address)) {
            return false;
        }
        // The hint replaces any older one for the same member or the same address.
        members.retain(|(other, other_address)| *other != member && *other_address != address);
        members.push((member, address));
        if members.len() > MEMBERS_MAX {
            members.remove(0);
        }
        true
    }
}

impl SharedState {
    /// Stores address hints about members of other clusters.
    pub(super) fn add_foreign_hints(&self, hints: &[Hint]) {
        let mut has_new = false;
        let mut foreign = self.foreign.lock().unwrap_or_else(PoisonError::into_inner);
        for Hint { identity, address } in hints {
            let Some(cluster) = identity.cluster() else { continue };
            if Some(cluster) != self.own.cluster() {
                has_new |= foreign.insert(cluster, identity.id, *address);
            }
        }
        drop(foreign);
        if has_new {
            self.notify_address_change();
        }
    }

    /// Returns the addresses of the leads of clusters other than `peer`'s.
    pub(super) fn foreign_hints(&self, peer: &Identity) -> Vec<Hint> {
        let links = self.links();
        let is_in_other_cluster =
            |identity: &Identity| identity.cluster().is_some() && identity.cluster() != peer.cluster();
        let mut hints: BTreeMap<MemberId, Hint> = self.with_views(|views| {
            // Only a lead publishes the fact that `view.cluster()` returns.
            let leads =
                views.iter().filter(|view| view.cluster().is_some() && is_in_other_cluster(&view.identity));
            leads
                .filter_map(|view| {
                    let id = view.identity.id;
                    let observed = links.get(&id).map(|linked| linked.connection.remote_addr());
                    // Prefer the address that the lead's connection comes from, unless it is relayed or the
                    // lead declares that it cannot be dialled. Otherwise use the address that the lead
                    // publishes.
                    let usable = observed.filter(|observed| !is_relayed(*observed) && !view.dials_out_only());
                    let address = usable.or_else(|| self.dialable(view, peer.cluster()))?;
                    Some((id, Hint { identity: view.identity.clone(), address }))
                })
                .take(CLUSTERS_MAX)
                .collect()
        });
        // Second-hand hints are forwarded only within the own cluster, so that a hint cannot circulate.
        if peer.cluster() == self.own.cluster() {
            let foreign = self.foreign.lock().unwrap_or_else(PoisonError::into_inner);
            for (cluster, members) in &foreign.clusters {
                if let Some((id, address)) = members.last() {
                    let role = codeco_protocol::ids::Role::Node(cluster.clone());
                    let identity = Identity { role, id: *id };
                    // A relayed address is valid only in this process, so the hint names the member without
                    // an address.
                    let address = if is_relayed(*address) { NOWHERE } else { *address };
                    hints.entry(*id).or_insert(Hint { identity, address });
                }
            }
        }
        hints.into_values().collect()
    }

    /// Returns the addresses to dial in clusters whose lead is not connected.
    pub(super) fn foreign_to_dial(&self) -> Vec<(ClusterName, MemberId, SocketAddr)> {
        let links = self.links();
        let with_connected_lead: Vec<ClusterName> = self.with_views(|views| {
            let is_connected_lead = |view: &&codeco_membership::View| {
                let id = view.identity.id;
                links.contains_key(&id) && view.member().is_some_and(|fact| fact.lead == Some(id))
            };
            let leads = views.iter().filter(is_connected_lead);
            leads.filter_map(|view| view.cluster().map(|fact| fact.cluster.clone())).collect()
        });
        let foreign = self.foreign.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = foreign
            .clusters
            .iter()
            .filter(|(cluster, _)| !with_connected_lead.contains(cluster))
            .take(CONNECTED_CLUSTERS_MAX);
        missing
            .flat_map(|(cluster, members)| {
                let absent = members.iter().filter(|(id, _)| !links.contains_key(id));
                absent.map(|(id, address)| (cluster.clone(), *id, *address))
            })
            .collect()
    }

    /// Returns the hinted address of a member of another cluster.
    pub(super) fn foreign_address(&self, member: MemberId) -> Option<SocketAddr> {
        let foreign = self.foreign.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all = foreign.clusters.values().flatten();
        all.find(|(id, _)| *id == member).map(|(_, address)| *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_addresses_are_bounded_and_the_newest_hint_wins() {
        let mut foreign = ForeignAddresses::default();
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let cluster = ClusterName::new("west").unwrap();
        assert!(foreign.insert(&cluster, MemberId(1), at(1)));
        assert!(!foreign.insert(&cluster, MemberId(1), at(1)), "already known");
        assert!(foreign.insert(&cluster, MemberId(1), at(2)), "it has moved");
        assert!(foreign.insert(&cluster, MemberId(2), at(2)), "another one is there now");
        assert_eq!(foreign.clusters[&cluster], [(MemberId(2), at(2))]);
        for member in 3..20 {
            foreign.insert(&cluster, MemberId(member), at(u16::try_from(member).unwrap()));
        }
        assert_eq!(foreign.clusters[&cluster].len(), MEMBERS_MAX);
        for number in 0..2 * CLUSTERS_MAX {
            foreign.insert(&ClusterName::new(format!("c{number}")).unwrap(), MemberId(1), at(1));
        }
        assert_eq!(foreign.clusters.len(), CLUSTERS_MAX);
    }
}
