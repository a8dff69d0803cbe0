//! The subtree of ACM, on a hub or a node.

use std::sync::Arc;
use std::time::Duration;

use codeco_api::{ApiTokens, Refusals};
use codeco_fabric::process::{IntervalBounds, Member, change_driven_child};
use codeco_fabric::supervision::{ChildSpec, Policy, subtree};
use futures::FutureExt as _;

use super::access::{token_sync_child, tokens_child};
use super::answers::recorder_child;
use super::clusters::update_home;
use super::drains::drains_child;
use super::home::{HomeRef, home_child};
use super::parcels::courier_child;
use super::removals::removals_child;
use super::serve::{ApiParts, api_children};

/// The subtree `acm` while it is being built. Its children stop in the reverse order of their adding.
pub struct Acm {
    /// The home of this member.
    pub home: HomeRef,
    member: Arc<Member>,
    tokens: Arc<ApiTokens>,
    children: Vec<ChildSpec>,
}

impl Acm {
    /// Begins with the actors of every member: `home`, `clusters`, `drains`, `removals`, `tokens`, `changes` and `parcels`.
    #[must_use]
    pub fn new(member: &Arc<Member>, tokens: &Arc<ApiTokens>) -> Self {
        let policy = Policy::default();
        let (home_actor, home) = home_child(&member.state, member, member.seed(), policy);
        let token_actor = if member.shared_state.own.is_hub() {
            tokens_child(member, tokens, policy)
        } else {
            token_sync_child(member, tokens, policy)
        };
        let drains = drains_child(member, &home, policy);
        let changes = recorder_child(member, &home, policy);
        let parcels = courier_child(member, policy);
        let removals = removals_child(member, &home, policy);
        let children = vec![
            home_actor,
            clusters_child(member, home.clone()),
            drains,
            removals,
            token_actor,
            changes,
            parcels,
        ];
        Self { home, member: Arc::clone(member), tokens: Arc::clone(tokens), children }
    }

    /// Adds an actor that brings applications to the home, such as the controller for Kubernetes.
    pub fn add(&mut self, child: ChildSpec) {
        self.children.push(child);
    }

    /// Adds the API, and returns its counts of refusals. Call this last, so that requests in flight finish
    /// before the actors that serve them stop.
    ///
    /// # Errors
    /// If the certificate with host names cannot be read or stored.
    pub fn add_api(&mut self, parts: ApiParts) -> Result<Arc<Refusals>, String> {
        let (children, refusals) = api_children(&self.member, &self.tokens, parts)?;
        self.children.extend(children);
        Ok(refusals)
    }

    /// Returns the subtree.
    #[must_use]
    pub fn into_child(self) -> ChildSpec {
        subtree("acm", self.children)
    }
}

/// Returns the actor that sends the home the views of the clusters, whenever the fleet or a session changes.
fn clusters_child(member: &Arc<Member>, home: HomeRef) -> ChildSpec {
    let (shared_state, member) = (&member.shared_state, Arc::clone(member));
    // Most applications wait on a hub's views, and a node saves its processor.
    let min = Duration::from_millis(if shared_state.own.is_hub() { 50 } else { 100 });
    let intervals = IntervalBounds { min, max: Duration::from_secs(1) };
    let triggers = vec![shared_state.subscribe_fleet_changes(), shared_state.sessions.subscribe_changes()];
    change_driven_child("clusters", Policy::default(), intervals, triggers, move || {
        update_home(&member, &home);
        async { Ok(()) }.boxed()
    })
}
