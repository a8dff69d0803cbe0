//! A schedule as the judgements of `places` see it.

use std::collections::BTreeMap;

use codeco_placement::home::{App, Home};
use codeco_placement::lead::Lead;
use codeco_protocol::ids::{AppUid, ClusterName};

use crate::places::{PastRun, Place, Scene, SceneNode};
use crate::ranges::Ranges;
use crate::schedules::world::World;
use crate::sources::Sources;

impl Scene for World {
    fn host_count(&self) -> usize {
        self.nodes.len()
    }

    fn node(&self, host: usize) -> Option<SceneNode<'_>> {
        let node = self.nodes.get(host)?;
        Some(SceneNode {
            cluster: node.cluster,
            config: &node.config,
            runtime: &node.runtime,
            capacity: &node.capacity,
            foreign: &node.foreign,
            ledger: node.ledger.as_ref(),
            has_claim: self.setting.claims.contains(&host),
        })
    }

    fn cluster_count(&self) -> usize {
        self.clusters.len()
    }

    fn cluster_name(&self, cluster: usize) -> &ClusterName {
        &self.clusters[cluster].name
    }

    fn labels_of(&self, cluster: usize) -> BTreeMap<String, String> {
        let mut labels = self.setting.cluster_labels[cluster].clone();
        if let Some(rules) = &self.setting.rules {
            rules.correct_labels(&self.clusters[cluster].name, &mut labels);
        }
        labels
    }

    /// Every drain of a cluster ends with the faults.
    fn stays_drained(&self, _: usize) -> bool {
        false
    }

    fn lead(&self, cluster: usize) -> Option<&Lead> {
        self.lead_of(cluster).map(|(_, lead)| lead)
    }

    fn sources(&self) -> Option<&Sources> {
        self.setting.sources.as_ref()
    }

    fn ranges(&self) -> Option<&Ranges> {
        self.history.ranges.as_ref()
    }

    fn has_held_data(&self, place: &Place, host: usize) -> bool {
        self.history.data_hosts.contains(&(place.app, place.service.clone(), host))
    }

    fn past_runs(&self) -> impl Iterator<Item = PastRun<'_>> {
        self.history.ended.iter().map(|((replica, _), run)| run.as_past(replica.index))
    }

    fn home_of(&self, app: AppUid) -> Option<(&Home, &App)> {
        let (seat, _, app) = self.apps().find(|(_, uid, _)| *uid == app)?;
        Some((self.home_at(seat)?, app))
    }
}
