//! Advanced Cluster Management (ACM) on a node: the home for applications submitted to this node, and its
//! API.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::access::{publish_api_address, token_sync_child};
use codeco_actors::acm::answers::MemberFleet;
use codeco_actors::acm::clusters::update_home;
use codeco_actors::acm::home::{HomeRef, home_child};
use codeco_actors::acm::serve::serve_api;
use codeco_api::{ApiTokens, Refusals};
use codeco_fabric::process::{Faults, IntervalBounds, Member, change_driven_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::AgentError;
use super::options::AgentConfig;

/// Name of the file with the hashes of the API tokens that hubs have issued.
const TOKENS_FILE: &str = "hub-tokens.json";

/// Opens the store of API tokens that this node has learned from hubs.
pub(super) fn tokens(state: &Path) -> Result<Arc<ApiTokens>, AgentError> {
    let path = state.join(TOKENS_FILE);
    let opened = ApiTokens::open_cache(&path);
    opened
        .map(Arc::new)
        .map_err(|e| AgentError::State { path: path.display().to_string(), detail: e.to_string() })
}

/// Builds the supervised actors of ACM: the home, the feed of cluster views, and the token synchronization.
pub(super) fn children(
    config: &AgentConfig,
    member: &Arc<Member>,
    tokens: &Arc<ApiTokens>,
    seed: u64,
    policy: Policy,
) -> (Vec<ChildSpec>, HomeRef) {
    let (home, home_ref) = home_child(&config.state, member, seed, policy);
    // This actor sends the home the current views of the clusters, whenever the fleet or a session changes.
    let clusters = {
        let (member, home) = (Arc::clone(member), home_ref.clone());
        let interval = IntervalBounds { min: Duration::from_millis(100), max: Duration::from_secs(1) };
        let triggers = vec![
            member.shared_state.subscribe_fleet_changes(),
            member.shared_state.sessions.subscribe_changes(),
        ];
        change_driven_child("clusters", policy, interval, triggers, move || {
            update_home(&member.shared_state, &home);
            async { Ok(()) }.boxed()
        })
    };
    let token_sync = token_sync_child(member, tokens, policy);
    (vec![home, clusters, token_sync], home_ref)
}

/// Starts the API server, if an API address is configured. Returns its task and its counters of refused
/// requests.
pub(super) async fn serve(
    config: &AgentConfig,
    member: &Arc<Member>,
    home: HomeRef,
    faults: Faults,
    tokens: Arc<ApiTokens>,
    stop: watch::Receiver<bool>,
) -> Result<Option<(JoinHandle<()>, Arc<Refusals>)>, AgentError> {
    let Some(address) = config.api else { return Ok(None) };
    let listener = TcpListener::bind(address)
        .await
        .map_err(|source| AgentError::Api { address, detail: source.to_string() })?;
    publish_api_address(member, config.api_advertise.or(listener.local_addr().ok()).unwrap_or(address));
    // The slot holds the member's current certificate, also after a renewal.
    let slot = member.shared_state.transport.credentials_slot();
    // Only a hub has a registrar, which admits members, and a certificate authority.
    let fleet =
        Arc::new(MemberFleet { member: Arc::clone(member), home, registrar: None, faults, authority: None });
    serve_api(member, listener, slot, fleet, tokens, None, stop)
        .map(Some)
        .map_err(|e| AgentError::Api { address, detail: e.to_string() })
}
