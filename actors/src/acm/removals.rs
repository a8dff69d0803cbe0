//! Forgets the nodes that their clusters have removed.
//!
//! A lead removes a node by itself once its Node is deleted, also while no hub is there. So it publishes the
//! removed nodes, and every member follows. A lead is believed only about nodes of its own cluster that this member
//! does not hear.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_membership::{Liveness, View};
use codeco_placement::facts::leaders;
use codeco_protocol::gossip::FactKey;
use codeco_protocol::ids::{ClusterName, MemberId};

use super::home::HomeRef;
use super::home_orders::forget;

/// Bounds on the time between two looks at the leads' lists.
const INTERVALS: IntervalBounds =
    IntervalBounds { min: Duration::from_secs(1), max: Duration::from_secs(10) };

/// The removed nodes of each cluster that has any.
type Removed = BTreeMap<ClusterName, Vec<MemberId>>;

/// Returns the actor that follows the leads' lists.
pub(super) fn removals_child(member: &Arc<Member>, home: &HomeRef, policy: Policy) -> ChildSpec {
    let cadence = Cadence::OnChange(INTERVALS, vec![member.shared_state.subscribe_fleet_changes()]);
    let follower = Follower { member: Arc::clone(member), home: home.clone(), followed: Removed::new() };
    routine_child("removals", policy, cadence, move || follower.clone())
}

/// Returns the lists of the present leaders. That of an earlier one may name a node that is back.
fn published<'a>(views: impl Iterator<Item = &'a View>) -> Removed {
    let lists = leaders(views)
        .into_iter()
        .filter_map(|(name, (view, _))| Some((name.clone(), view.forgotten_nodes()?.read())));
    lists.collect()
}

#[derive(Clone)]
struct Follower {
    member: Arc<Member>,
    home: HomeRef,
    /// The lists with which the home's pins were last compared.
    followed: Removed,
}

#[async_trait]
impl Routine for Follower {
    async fn run(&mut self) -> Result<(), String> {
        let state = &self.member.shared_state;
        let own = state.own_fact(&FactKey::Forgotten).map(|_| state.own_view(boot_now()));
        let removed = state.with_views(|views| published(views.cluster_publishers().chain(&own)));
        let all =
            || removed.iter().flat_map(|(cluster, nodes)| nodes.iter().map(move |node| (cluster, *node)));
        let mut due: Vec<MemberId> = state.with_views(|views| {
            let known = all().filter(|(cluster, node)| {
                views.get(*node).is_some_and(|view| view.identity.cluster() == Some(*cluster))
            });
            known.map(|(_, node)| node).collect()
        });
        // A home that has restarted knows a node only from its pins.
        let is_news = removed != self.followed;
        if is_news {
            let Ok(pinned) = ask(&self.home, |home, _, _| home.pinned_nodes()).await else { return Ok(()) };
            let is_removed =
                |cluster: &ClusterName, node| removed.get(cluster).is_some_and(|it| it.contains(&node));
            due.extend(
                pinned.iter().filter(|(cluster, node)| is_removed(cluster, *node)).map(|(_, node)| *node),
            );
        }
        due.retain(|node| {
            *node != state.own.id
                && !matches!(state.liveness(*node), Some(Liveness::Alive | Liveness::Suspect))
        });
        match forget(&self.member, due).await {
            Ok(()) => self.followed = removed,
            Err(why) => tracing::debug!(why, "removed nodes are not forgotten yet"),
        }
        Ok(())
    }
}
