//! The members that may have a parcel from this one, and those that this one asks for it.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{ClusterName, Identity, MemberId};

use super::needs::{Claim, Needs};

/// Number of failed tries after which a member that does not lead asks the home itself. Until then its lead is
/// probably still fetching, and a site's uplink should carry a parcel once.
pub(super) const TRIES_IN_CLUSTER: u32 = 5;
/// Maximum number of nodes that a lead asks in one try.
const NODES_ASKED_MAX: usize = 8;

/// The members that one member's cores connect with one claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Ties {
    /// At the application's home: the clusters that hold a mandate of it, each with its lead.
    pub(super) clusters: BTreeMap<ClusterName, Option<MemberId>>,
    /// At a voter: the homes of the mandates.
    homes: BTreeSet<MemberId>,
    /// At a node: the homes under which its copies were placed. Another may have taken over since.
    placing_homes: BTreeSet<MemberId>,
    /// At a voter, or a node with such a copy: the lead.
    lead: Option<MemberId>,
    /// At a voter: all voters.
    voters: BTreeSet<MemberId>,
    /// At the lead: the nodes that it has given such a copy. Placements are not journalled, so voters know none.
    pub(super) nodes: BTreeSet<MemberId>,
}

impl Ties {
    /// Returns the ties that follow from the needs. The caller adds `clusters` and `nodes`.
    pub(super) fn of(needs: &Needs, claim: &Claim, lead: Option<MemberId>) -> Self {
        let homes = needs.homes_of_mandates(claim);
        let placing_homes = needs.homes_of_copies(claim);
        Self {
            homes: homes.cloned().unwrap_or_default(),
            placing_homes: placing_homes.cloned().unwrap_or_default(),
            lead: lead.filter(|_| homes.is_some() || placing_homes.is_some()),
            voters: homes.map_or_default(|_| needs.voters().clone()),
            ..Self::default()
        }
    }

    /// Returns `true` if the member `own` leads, and needs the parcel in its cluster.
    pub(super) fn is_led_by(&self, own: MemberId) -> bool {
        self.lead == Some(own)
    }

    /// Returns `true` if the member `own` may give the parcel to `asker`.
    pub(super) fn allow(&self, own: &Identity, asker: &Identity) -> bool {
        let holds_mandate = asker.cluster().is_some_and(|cluster| self.clusters.contains_key(cluster));
        let is_neighbour = asker.cluster().is_some() && asker.cluster() == own.cluster();
        let has_part =
            self.lead == Some(asker.id) || self.voters.contains(&asker.id) || self.nodes.contains(&asker.id);
        holds_mandate || self.homes.contains(&asker.id) || (is_neighbour && has_part)
    }

    /// Returns the members that `own` asks after `failures` failed tries, in order.
    pub(super) fn sources(&self, own: MemberId, failures: u32) -> Vec<MemberId> {
        let homes = self.homes.iter().chain(&self.placing_homes);
        let mut sources: Vec<MemberId> = Vec::new();
        if self.is_led_by(own) {
            sources.extend(homes.chain(&self.voters));
            // Each try asks other nodes.
            let asked_before = (failures as usize).saturating_mul(NODES_ASKED_MAX) % self.nodes.len().max(1);
            sources.extend(self.nodes.iter().cycle().skip(asked_before).take(NODES_ASKED_MAX));
        } else {
            sources.extend(self.lead.iter().chain(&self.voters));
            sources.extend(homes.filter(|_| failures >= TRIES_IN_CLUSTER));
        }
        sources.extend(self.clusters.values().flatten());
        let mut seen = BTreeSet::from([own]);
        sources.retain(|source| seen.insert(*source));
        sources
    }
}
