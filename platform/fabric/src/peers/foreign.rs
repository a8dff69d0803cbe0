//! The shell of the cores for addresses: `Directory`, which says what peers are told, and `Sites`, which chooses
//! the other clusters to connect to. "Foreign" means of another cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use codeco_membership::View;
use codeco_membership::sites::{
    Directory, Listing, Needs, SITES_HINTED, SITES_MAX, SitePeer, SitePlan, Sites,
};
use codeco_protocol::gossip::{Hint, NOWHERE};
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::units::BootTime;
use codeco_transport::is_relayed;
use parking_lot::MutexGuard;

use super::shared_state::{SharedState, raise};
use crate::clock::boot_now;

/// The addresses that this member knows, and its home's need of other clusters.
#[derive(Debug)]
pub(super) struct Addresses {
    directory: Directory,
    /// `None` on a hub, which dials no member.
    sites: Option<Sites>,
    needs: Needs,
    /// The members with which the home needs a session, whatever their role.
    awaited: BTreeSet<MemberId>,
    sites_wanted: usize,
}

impl Default for Addresses {
    fn default() -> Self {
        Self {
            directory: Directory::default(),
            sites: None,
            needs: Needs::default(),
            awaited: BTreeSet::new(),
            sites_wanted: SITES_HINTED,
        }
    }
}

impl SharedState {
    /// Locks the addresses. Views and connections are never locked while this lock is held.
    fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock()
    }

    /// Wakes the gossip senders. The number is offset by one, so that 0 can stand for "nothing was sent".
    fn notify_address_change(&self, addresses: &Addresses) {
        raise(&self.address_changes, addresses.directory.changes() + 1);
    }

    /// Sets the number of other clusters to stay connected to. Only the first call counts.
    pub(super) fn keep_neighbours(&self, neighbours: usize) {
        let Some(cluster) = self.own.cluster() else { return };
        let mut addresses = self.addresses();
        addresses.sites_wanted =
            addresses.sites.get_or_insert_with(|| Sites::new(cluster, neighbours)).wanted_hints(BootTime(0));
    }

    /// Records the clusters and members that this member's home needs.
    pub fn set_needs(&self, needs: Needs) {
        let mut addresses = self.addresses();
        if addresses.sites.is_some() && addresses.needs != needs {
            addresses.needs = needs;
            self.needs_changes.send_modify(|number| *number += 1);
        }
    }

    /// Records the members for whose answer this member's home waits. It opens a session to those that have none.
    pub fn set_awaited(&self, members: BTreeSet<MemberId>) {
        let mut addresses = self.addresses();
        if addresses.awaited != members {
            addresses.awaited = members;
            self.needs_changes.send_modify(|number| *number += 1);
        }
    }

    pub(super) fn awaited(&self) -> BTreeSet<MemberId> {
        self.addresses().awaited.clone()
    }

    /// Updates the addresses at which peers are told to dial a member.
    pub(super) fn update_listing(&self, member: MemberId) {
        let listing = |view: &View| {
            let inside = self.dialable(view, view.identity.cluster())?;
            let is_lead = view.cluster().is_some();
            // Other clusters dial a lead where its connection comes from, which passes its NAT.
            let observed = self.link(member).map(|connection| connection.remote_addr());
            let observed =
                observed.filter(|address| is_lead && !is_relayed(*address) && !view.dials_out_only());
            let outside = observed.or_else(|| self.dialable(view, None))?;
            Some(Listing { identity: view.identity.clone(), inside, outside, is_lead })
        };
        let listing = self.with_views(|views| views.get(member).and_then(listing));
        let mut addresses = self.addresses();
        match listing {
            Some(listing) => drop(addresses.directory.list(listing)),
            None => addresses.directory.remove(member),
        }
        self.notify_address_change(&addresses);
    }

    /// Returns the addresses of the own cluster's members, as their facts give them.
    pub(super) fn cluster_addresses(&self) -> Vec<Hint> {
        let addresses = self.addresses();
        let members =
            self.own.cluster().into_iter().flat_map(|cluster| addresses.directory.members(cluster, 0));
        members.map(|it| Hint { identity: it.identity.clone(), address: it.inside }).collect()
    }

    /// Stores address hints about members of other clusters.
    pub(super) fn add_foreign_hints(&self, now: BootTime, hints: &[Hint]) {
        let mut addresses = self.addresses();
        let Some(sites) = &mut addresses.sites else { return };
        if hints.iter().filter(|hint| sites.learn(now, hint)).count() > 0 {
            addresses.directory.touch();
            self.notify_address_change(&addresses);
        }
    }

    /// Returns the address hints for `peer` that may have changed since the count of changes was `since`.
    pub(super) fn hints_for(&self, peer: &Identity, since: u64, sites: usize) -> Vec<Hint> {
        let addresses = self.addresses();
        let mut hints = addresses.directory.hints_for(&self.own, peer, since.saturating_sub(1), sites);
        if let Some(known) = addresses.sites.as_ref().filter(|_| peer.cluster() == self.own.cluster()) {
            let first_hand: BTreeSet<MemberId> = hints.iter().map(|hint| hint.identity.id).collect();
            let second_hand =
                known.hints(sites).into_iter().filter(|hint| !first_hand.contains(&hint.identity.id));
            // A relayed address is valid only in this process, so the hint names the member without one.
            hints.extend(
                second_hand
                    .map(|it| if is_relayed(it.address) { Hint { address: NOWHERE, ..it } } else { it }),
            );
        }
        hints
    }

    /// Returns the number of other clusters about which this member wants hints.
    pub(super) fn sites_wanted(&self) -> usize {
        self.addresses().sites_wanted
    }

    /// Decides which members of other clusters to dial and to let go. `leads` is true on a lead.
    pub(super) fn plan_sites(&self, now: BootTime, leads: bool) -> SitePlan {
        let Some(cluster) = self.own.cluster() else { return SitePlan::default() };
        let links = self.links();
        let peers: Vec<SitePeer> = self.with_views(|views| {
            let connections = links.values().map(|linked| &linked.connection);
            let foreign =
                connections.filter(|it| it.identity().cluster().is_some_and(|theirs| theirs != cluster));
            let is_lead = |view: &View| {
                view.cluster().is_some()
                    && view.member().is_some_and(|fact| fact.lead == Some(view.identity.id))
            };
            foreign
                .map(|it| SitePeer {
                    identity: it.identity().clone(),
                    is_lead: views.get(it.identity().id).is_some_and(is_lead),
                    is_dialled: it.is_dialled(),
                })
                .collect()
        });
        let mut addresses = self.addresses();
        let Addresses { sites: Some(sites), needs, directory, sites_wanted, .. } = &mut *addresses else {
            return SitePlan::default();
        };
        let plan = sites.plan(now, leads, needs, &peers);
        if std::mem::replace(sites_wanted, sites.wanted_hints(now)) != *sites_wanted {
            directory.touch();
            self.notify_address_change(&addresses);
        }
        plan
    }

    /// Returns the `count` nearest clusters among those of which this member has an address.
    #[must_use]
    pub fn hinted_clusters(&self, count: usize) -> Vec<ClusterName> {
        let hints = self.addresses().sites.as_ref().map_or_default(|sites| sites.hints(count));
        hints.iter().filter_map(|hint| hint.identity.cluster().cloned()).collect()
    }

    /// Returns the members of the nearest clusters that can be dialled directly, to be saved for the next start.
    #[must_use]
    pub fn nearest_site_members(&self) -> Vec<Hint> {
        let members = self.addresses().sites.as_ref().map_or_default(Sites::nearest_members);
        members.into_iter().filter(|hint| !is_relayed(hint.address)).collect()
    }

    /// Stores the addresses that an earlier process has saved, for those clusters about which no peer has told.
    pub fn recall_sites(&self, mut saved: Vec<Hint>) {
        let known: BTreeSet<ClusterName> = self.hinted_clusters(SITES_MAX).into_iter().collect();
        saved.retain(|hint| hint.identity.cluster().is_some_and(|cluster| !known.contains(cluster)));
        self.add_foreign_hints(boot_now(), &self.read_hints(saved));
        self.needs_changes.send_modify(|number| *number += 1);
    }

    /// Returns the hinted address of a member of another cluster.
    pub(super) fn foreign_address(&self, member: &Identity) -> Option<SocketAddr> {
        self.addresses().sites.as_ref()?.address(member)
    }
}
