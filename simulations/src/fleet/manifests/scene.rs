//! A fleet as the judgements of `places` see it.

use std::collections::BTreeMap;

use codeco_placement::home::{App, Home};
use codeco_placement::lead::Lead;
use codeco_protocol::ids::{AppUid, ClusterName};

use super::super::world::World;

use crate::places::{PastRun, Place, Scene, SceneNode};
use crate::ranges::Ranges;

impl Scene for World {
    fn host_count(&self) -> usize {
        self.machines.len()
    }

    fn node(&self, host: usize) -> Option<SceneNode<'_>> {
        let machine = self.machines.get(host)?;
        let node = machine.node.as_ref()?;
        Some(SceneNode {
            cluster: node.cluster,
            config: &node.ledger,
            runtime: &node.runtime,
            capacity: &node.capacity,
            foreign: &node.foreign,
            ledger: machine.process.as_ref().and_then(|process| process.ledger.as_ref()),
            has_claim: self.setting.claims.contains(&host),
        })
    }

    fn cluster_count(&self) -> usize {
        self.clusters.len()
    }

    fn cluster_name(&self, cluster: usize) -> &ClusterName {
        &self.clusters[cluster]
    }

    fn labels_of(&self, cluster: usize) -> BTreeMap<String, String> {
        let mut labels = self.cluster_labels(cluster);
        if let Some(rules) = &self.setting.rules {
            rules.correct_labels(&self.clusters[cluster], &mut labels);
        }
        labels
    }

    fn stays_drained(&self, cluster: usize) -> bool {
        self.is_drained(cluster)
    }

    fn lead(&self, cluster: usize) -> Option<&Lead> {
        self.lead_of(cluster).map(|(_, lead)| lead)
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
        let (host, app) = *self.apps().get(&app)?;
        Some((self.home_at(host)?, app))
    }
}
