//! The decisions about an operator's order to every home: who is told, and which drains a member follows.
//!
//! Any member may become a home, so a drain must also reach those that join or return later. Hubs therefore publish
//! their orders. All other orders are sent once. A drain or uncordon that only agents have received is published too,
//! but as a report: nobody follows it, and hubs warn that it differs from their own state.
//!
//! The loss of a cluster is never delivered late, because that would duplicate the replicas of a rebuilt one.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::{View, Views};
use codeco_protocol::gossip::{DRAINS_MAX, DrainOrder, Drains, FactKey};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::units::BootTime;

use crate::home::{Home, HomeOutput};

/// Maximum number of connections with which a member tells all its peers.
const TELL_ALL_MAX: usize = 64;

/// The members to which an order is passed on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients {
    /// The hubs and the known homes. The operator is warned of each that does not confirm.
    pub homes: BTreeSet<MemberId>,
    /// Those members, and in a small fleet all other peers, whose first application may not be gossiped yet.
    pub all: BTreeSet<MemberId>,
}

impl Recipients {
    /// Returns the recipients at the member `own`, which knows `owners` as homes and is connected to `peers`.
    /// Members of the cluster `except` are left out.
    #[must_use]
    pub fn of(
        own: MemberId,
        views: &Views,
        owners: impl Iterator<Item = MemberId>,
        peers: &[MemberId],
        except: Option<&ClusterName>,
    ) -> Self {
        let counts = |id: &MemberId| {
            let cluster = views.get(*id).and_then(|view| view.identity.cluster());
            *id != own && (except.is_none() || cluster != except)
        };
        let hubs = views.iter().filter(|view| view.identity.is_hub()).map(|view| view.identity.id);
        let homes: BTreeSet<MemberId> = owners.chain(hubs).filter(counts).collect();
        let mut all = homes.clone();
        if peers.len() <= TELL_ALL_MAX {
            all.extend(peers.iter().copied().filter(counts));
        }
        Self { homes, all }
    }

    /// Leaves out the members that are forgotten or revoked.
    #[must_use]
    pub fn without(mut self, is_removed: impl Fn(MemberId) -> bool) -> Self {
        self.homes.retain(|id| !is_removed(*id));
        self.all.retain(|id| !is_removed(*id));
        self
    }
}

/// Returns the orders about drains that hubs publish. Nobody takes a node's word for one.
#[must_use]
pub fn published_drains(views: &Views) -> Vec<DrainOrder> {
    views.iter().filter(|view| view.identity.is_hub()).flat_map(drains_of).collect()
}

fn drains_of(member: &View) -> impl Iterator<Item = DrainOrder> {
    let drains = member.extensions(&FactKey::Drains).and_then(|fact| fact.get::<Drains>().ok()?);
    drains.unwrap_or_default().orders.into_iter().take(DRAINS_MAX)
}

/// Returns the orders that would lead from the drains that hubs have published to an agent's `drained` clusters.
#[must_use]
pub fn local_drains(published: &Drains, drained: &BTreeSet<String>) -> Drains {
    let by_hubs: BTreeSet<String> =
        published.orders.iter().filter(|order| order.is_drained).map(|order| order.cluster.clone()).collect();
    let order = |cluster: &String| DrainOrder {
        cluster: cluster.clone(),
        is_drained: drained.contains(cluster),
        at_ms: 0,
    };
    Drains { orders: drained.symmetric_difference(&by_hubs).take(DRAINS_MAX).map(order).collect() }
}

/// Returns the clusters that an agent has drained and this member has not, or the reverse, each with one such agent.
#[must_use]
pub fn disputed_drains<'a>(views: &'a Views, drained: &[ClusterName]) -> BTreeMap<ClusterName, &'a View> {
    let mut disputed = BTreeMap::new();
    for agent in views.iter().filter(|view| !view.identity.is_hub()) {
        for order in drains_of(agent) {
            if let Ok(cluster) = ClusterName::new(order.cluster)
                && drained.contains(&cluster) != order.is_drained
            {
                disputed.entry(cluster).or_insert(agent);
            }
        }
    }
    disputed
}

impl Home {
    /// Begins or ends the drains that `orders` name.
    pub fn follow_drains(&mut self, now: BootTime, orders: &[DrainOrder], out: &mut Vec<HomeOutput>) {
        for order in orders {
            // No cluster has an invalid name, so such an order concerns nothing.
            if let Ok(cluster) = ClusterName::new(order.cluster.as_str()) {
                self.drain_cluster(now, &cluster, order.is_drained, out);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::extension::Extensions;
    use codeco_protocol::gossip::Fact;

    use super::*;
    use crate::clusters::tests::{hub, ids, node, views_of};

    /// Returns the hubs 1 and 2 and three nodes, which each publish the drain of a cluster named after them.
    fn views() -> Views {
        let members = [hub(1), hub(2), node(3, "east"), node(4, "west"), node(5, "west")];
        views_of(members.map(|member| {
            let order = DrainOrder { cluster: format!("c{}", member.id.0), is_drained: true, at_ms: 1 };
            (member, (FactKey::Drains, Fact::Extensions(Extensions::of(&Drains { orders: vec![order] }))))
        }))
    }

    /// Returns the recipients at hub 1, which knows node 4 as a home and is connected to `peers` others.
    fn recipients(peers: usize, except: Option<&str>) -> Recipients {
        let peers: Vec<MemberId> = (2..).take(peers).map(MemberId).collect();
        let except = except.map(|name| ClusterName::new(name).unwrap());
        Recipients::of(MemberId(1), &views(), [MemberId(4)].into_iter(), &peers, except.as_ref())
    }

    #[test]
    fn order_goes_to_hubs_and_homes_and_in_a_small_fleet_to_every_peer() {
        assert_eq!(ids(&recipients(TELL_ALL_MAX, None).homes), [2, 4]);
        assert_eq!(recipients(TELL_ALL_MAX, None).all.len(), TELL_ALL_MAX);
        assert_eq!(ids(&recipients(TELL_ALL_MAX + 1, None).all), [2, 4]);
    }

    #[test]
    fn order_skips_the_excepted_cluster_and_removed_members() {
        let outside = recipients(4, Some("west"));
        assert_eq!((ids(&outside.homes), ids(&outside.all)), (vec![2], vec![2, 3]));
        let remaining = recipients(4, None).without(|member| member == MemberId(2));
        assert_eq!((ids(&remaining.homes), ids(&remaining.all)), (vec![4], vec![3, 4, 5]));
    }

    #[test]
    fn only_hubs_can_publish_a_drain() {
        let drained: Vec<String> =
            published_drains(&views()).into_iter().map(|order| order.cluster).collect();
        assert_eq!(drained, ["c1", "c2"]);
    }

    #[test]
    fn agent_reports_only_where_it_differs_from_the_hubs() {
        let order = |cluster: &str, is_drained| DrainOrder { cluster: cluster.into(), is_drained, at_ms: 0 };
        let published = Drains { orders: vec![order("a", true), order("b", true), order("c", false)] };
        let local = local_drains(&published, &["a".to_owned(), "c".to_owned()].into());
        assert_eq!(local.orders, [order("b", false), order("c", true)]);
    }

    #[test]
    fn drain_at_an_agent_is_disputed_until_this_member_has_it_too() {
        let views = views();
        let disputed = disputed_drains(&views, &[ClusterName::new("c4").unwrap()]);
        let agents = disputed.iter().map(|(cluster, agent)| (cluster.as_str(), agent.identity.id.0));
        assert_eq!(Vec::from_iter(agents), [("c3", 3), ("c5", 5)]);
    }
}
