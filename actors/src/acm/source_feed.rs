//! The home's input about sources, derived from gossip views.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_placement::home::SourcesByCluster;
use codeco_protocol::gossip::FactKey;
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::NodeSources;
use parking_lot::Mutex;

use super::directory::own_node_view;

/// The decoded facts of the last update, each with the hash of its bytes. A home that gets the same allocation again
/// sees at a glance that nothing has changed.
#[derive(Debug, Default)]
struct Decoded(Mutex<BTreeMap<MemberId, (u64, Arc<NodeSources>)>>);

/// Returns the sources of the live nodes in the clusters that this member sees whole: all for a hub, and its own for
/// an agent.
pub(super) fn sources(shared_state: &SharedState) -> SourcesByCluster {
    let own_view = own_node_view(shared_state, boot_now());
    let own_cluster = shared_state.own.cluster();
    let decoded = shared_state.components.get::<Decoded>();
    let earlier = std::mem::take(&mut *decoded.0.lock());
    let mut present = BTreeMap::new();
    let mut sources = SourcesByCluster::new();
    let is_alive = |view: &&View| {
        matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    shared_state.with_views(|views| {
        for view in views.iter().filter(is_alive).chain([&own_view]) {
            let Some(cluster) = view.identity.cluster().filter(|it| own_cluster.is_none_or(|own| own == *it))
            else {
                continue;
            };
            let nodes = sources.entry(cluster.clone()).or_default();
            let Some(bytes) = view.extensions(&FactKey::Sources) else { continue };
            let mut hasher = DefaultHasher::new();
            bytes.hash(&mut hasher);
            let hash = hasher.finish();
            let known = earlier.get(&view.identity.id).filter(|(known, _)| *known == hash);
            let fact = known.map(|(_, fact)| Arc::clone(fact)).or_else(|| view.sources().map(Arc::new));
            if let Some(fact) = fact {
                present.insert(view.identity.id, (hash, Arc::clone(&fact)));
                nodes.insert(view.identity.id, fact);
            }
        }
    });
    *decoded.0.lock() = present;
    sources
}

/// Frees the decoded facts, once no application has needs.
pub(super) fn forget_sources(shared_state: &SharedState) {
    shared_state.components.get::<Decoded>().0.lock().clear();
}
