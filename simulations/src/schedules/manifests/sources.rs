//! Sources in a schedule: their changes, and their way to the cores in place of gossip.

use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::sources::SourcesByNode;
use codeco_protocol::sources::SOURCES_LABEL;

use crate::engine::invariant::Violation;
use crate::generator::Sourcing;
use crate::schedules::world::World;
use crate::sources::Sources;

impl World {
    /// Gives the fleet sources, if the seed has them.
    pub(crate) fn draw_sources(&mut self, seed: u64) {
        self.setting.generator.sourcing = Sourcing::for_seed(seed);
        if self.setting.generator.sourcing == Sourcing::None {
            return;
        }
        for host in &mut self.nodes {
            host.config.labels.push((SOURCES_LABEL.to_owned(), "true".to_owned()));
        }
        let clusters = self.nodes.iter().map(|host| host.cluster).collect();
        self.setting.sources =
            Some(Sources::draw(fastrand::Rng::with_seed(!seed), clusters, self.true_wall()));
    }

    /// Returns the facts of a cluster's nodes as the machine `reader` has them: those that are up, and not cut off
    /// from it.
    pub(super) fn sources_seen_by(&self, reader: usize, cluster: usize) -> SourcesByNode {
        let Some(sources) = &self.setting.sources else { return SourcesByNode::new() };
        let mut live = self.nodes_of(cluster);
        live.retain(|node| self.nodes[*node].ledger.is_some());
        let watcher = live.first().copied();
        let heard = live.into_iter().filter(|node| *node == reader || !self.network.is_cut(*node, reader));
        heard
            .map(|node| (self.nodes[node].config.id, Arc::new(sources.fact_of(node, Some(node) == watcher))))
            .collect()
    }

    /// Changes the sources while faults last, and tells each elector those of its cluster.
    pub(super) fn play_sources(&mut self) -> Result<(), Violation> {
        let wall = self.true_wall();
        let Some(sources) = &mut self.setting.sources else { return Ok(()) };
        if !self.faults_active {
            sources.calm_down();
        } else if let Some(line) = sources.disturb(self.now, wall) {
            self.log.line(self.now, format_args!("{line}"));
        }
        for node in 0..self.nodes.len() {
            let seen = self.sources_seen_by(node, self.nodes[node].cluster);
            self.feed_elector(node, ElectorInput::Sources(seen))?;
        }
        Ok(())
    }
}
