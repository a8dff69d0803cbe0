//! API access on members that issue no tokens: hubs publish the hashes of their tokens, and every member
//! stores them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_api::{ApiTokens, EndpointView};
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, periodic_child, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_protocol::gossip::{ApiTokenFact, Fact, FactKey};
use codeco_protocol::ids::MemberId;
use futures::FutureExt as _;

/// Interval between checks of the tokens.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks on a node whose views do not change.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of agents that a client is told of.
const ENDPOINTS_MAX: usize = 64;

/// Returns agents whose API other machines can reach. Each cluster's first comes before any cluster's second,
/// and its lead is its first.
pub(super) fn endpoints(shared_state: &SharedState) -> Vec<EndpointView> {
    let mut found: Vec<(bool, EndpointView)> = shared_state.with_views(|views| {
        let reachable = views.iter().filter_map(|view| {
            let (cluster, api) = (view.identity.cluster()?.clone(), api_address(view)?);
            let endpoint = EndpointView { cluster, id: view.identity.id, server: format!("https://{api}") };
            (!api.ip().is_loopback()).then_some((view.cluster().is_none(), endpoint))
        });
        reachable.collect()
    });
    found.retain(|(_, endpoint)| !shared_state.transport.trust().is_member_revoked(endpoint.id));
    found.sort_by_key(|(is_follower, _)| *is_follower);
    let mut seen = std::collections::BTreeMap::new();
    let mut ranked: Vec<_> = found
        .into_iter()
        .map(|(_, endpoint)| {
            (*seen.entry(endpoint.cluster.clone()).and_modify(|rank| *rank += 1).or_insert(0), endpoint)
        })
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(ENDPOINTS_MAX).map(|(_, endpoint)| endpoint).collect()
}

/// Returns the address of a member's API. One that listens on all addresses is at that of the member.
pub(super) fn api_address(view: &codeco_membership::View) -> Option<SocketAddr> {
    let api = view.api()?;
    let ip = if api.ip().is_unspecified() { view.member()?.address?.ip() } else { api.ip() };
    (!ip.is_unspecified()).then(|| SocketAddr::new(ip, api.port()))
}

/// Publishes the address of this member's API.
pub fn publish_api_address(member: &Member, address: SocketAddr) {
    member.shared_state.publish_fact(&FactKey::Api, Fact::Api(address));
}

/// Returns the hub's actor that publishes the hashes of its tokens whenever they change.
pub(super) fn tokens_child(member: &Arc<Member>, tokens: &Arc<ApiTokens>, policy: Policy) -> ChildSpec {
    let (member, tokens) = (Arc::clone(member), Arc::clone(tokens));
    periodic_child("tokens", policy, POLL_INTERVAL, move || {
        member.shared_state.publish_fact(&FactKey::ApiTokens, Fact::ApiTokens(tokens.facts()));
        async { Ok(()) }.boxed()
    })
}

/// Returns the node's actor that stores the token hashes that each hub publishes over its own connection.
pub(super) fn token_sync_child(member: &Arc<Member>, tokens: &Arc<ApiTokens>, policy: Policy) -> ChildSpec {
    let intervals = IntervalBounds { min: POLL_INTERVAL, max: IDLE_POLL_INTERVAL };
    let cadence = Cadence::OnChange(intervals, vec![member.shared_state.subscribe_fleet_changes()]);
    let sync = TokenSync { member: Arc::clone(member), tokens: Arc::clone(tokens), stored: Vec::new() };
    routine_child("tokens", policy, cadence, move || sync.clone())
}

#[derive(Clone)]
struct TokenSync {
    member: Arc<Member>,
    tokens: Arc<ApiTokens>,
    /// The hashes that were last written to disk, by hub.
    stored: Vec<(MemberId, Vec<ApiTokenFact>)>,
}

#[async_trait]
impl Routine for TokenSync {
    async fn run(&mut self) -> Result<(), String> {
        let published: Vec<(MemberId, Vec<_>)> = self.member.shared_state.with_views(|views| {
            let hubs = views.iter().filter_map(|view| Some((view.identity.id, view.api_tokens()?.to_vec())));
            hubs.collect()
        });
        if self.stored == published {
            return Ok(());
        }
        let tokens = Arc::clone(&self.tokens);
        let received = published.clone();
        let write = tokio::task::spawn_blocking(move || {
            received.iter().try_for_each(|(hub, facts)| tokens.set_hub_tokens(*hub, facts))
        });
        // The first error is a failure of the task, the second a failure of the write.
        write.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        self.stored = published;
        Ok(())
    }
}
