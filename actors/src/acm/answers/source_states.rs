//! The states of the sources that copies use, by the nodes' own facts. Only an application's home gets its leaders'
//! reports of lost sources, so every other member assesses the application by these.

use std::collections::BTreeMap;

use codeco_fabric::peers::SharedState;
use codeco_placement::sources::listings;
use codeco_protocol::api::SourceStatus;
use codeco_protocol::ids::ClusterName;

use crate::acm::source_feed::sources;

/// The sources of the clusters that this member sees completely, by `CLASS/ID`.
#[derive(Debug)]
pub(super) struct SourceStates(BTreeMap<ClusterName, BTreeMap<String, SourceStatus>>);

impl SourceStates {
    pub(super) fn read(shared_state: &SharedState) -> Self {
        let mut clusters = BTreeMap::new();
        for (cluster, nodes) in sources(shared_state) {
            let states: &mut BTreeMap<_, _> = clusters.entry(cluster).or_default();
            for listing in listings(&nodes) {
                let state = SourceStatus::from(listing.state());
                // A device that has moved is gone from one node and fresh on another.
                let best = states.entry(format!("{}/{}", listing.class, listing.source.id)).or_insert(state);
                *best = state.min(*best);
            }
        }
        Self(clusters)
    }

    /// Returns the state of each named source. One that no node lists is unknown.
    pub(super) fn of_all<'a>(
        &self,
        cluster: &ClusterName,
        names: impl IntoIterator<Item = &'a String>,
    ) -> BTreeMap<String, SourceStatus> {
        let state = |name| self.0.get(cluster)?.get(name).copied();
        names.into_iter().map(|name| (name.clone(), state(name).unwrap_or(SourceStatus::Unknown))).collect()
    }
}
