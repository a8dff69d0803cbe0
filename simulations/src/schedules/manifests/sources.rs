//! Sources in a schedule: their changes, their way to the cores in place of gossip, and the checks of copies.

use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::{HomeNote, SourceLoss, SourcesByCluster};
use codeco_placement::lead::{LeadNote, SourceMove};
use codeco_placement::sources::SourcesByNode;
use codeco_protocol::ids::NodeName;
use codeco_protocol::sources::SOURCES_LABEL;
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::generator::{Sight, Sourcing};
use crate::places::{Room, Scene};
use crate::schedules::world::World;
use crate::sources::{Sources, check_binding};

/// The time for which a source that is gone keeps its replica, in microseconds.
const GONE_KEPT_FOR: u64 = 600_000_000;

impl World {
    /// Gives the fleet sources, if the seed has them.
    pub(crate) fn draw_sources(&mut self, seed: u64) {
        self.shared.setup.generator.sourcing = Sourcing::for_seed(seed);
        if self.shared.setup.generator.sourcing == Sourcing::None {
            return;
        }
        for host in &mut self.nodes {
            host.config.labels.push((SOURCES_LABEL.to_owned(), "true".to_owned()));
        }
        let clusters = self.nodes.iter().map(|host| host.cluster).collect();
        self.setting.sources = Some(Sources::draw(fastrand::Rng::with_seed(!seed), clusters, self.wall()));
    }

    /// Returns the facts of a cluster's nodes as the machine `reader` has them: those that are up, and not cut off
    /// from it.
    pub(super) fn sources_seen_by(&self, reader: usize, cluster: usize) -> SourcesByNode {
        let Some(sources) = &self.setting.sources else { return SourcesByNode::new() };
        let mut live = Vec::from_iter(self.hosts_of(cluster));
        live.retain(|node| self.nodes[*node].ledger.is_some());
        let watcher = live.first().copied();
        let heard = live.into_iter().filter(|node| *node == reader || !self.network.is_cut(*node, reader));
        heard
            .map(|node| (self.nodes[node].config.id, Arc::new(sources.fact_of(node, Some(node) == watcher))))
            .collect()
    }

    /// Returns the sources of each cluster of which the homes hear a node.
    pub(super) fn sources_seen_by_homes(&self) -> SourcesByCluster {
        let of_cluster = |cluster: usize| {
            let nodes = self.sources_seen_by(self.home_machine(), cluster);
            (!nodes.is_empty()).then(|| (self.clusters[cluster].name.clone(), nodes))
        };
        (0..self.clusters.len()).filter_map(of_cluster).collect()
    }

    /// Checks a home's move of a copy for its source, and its reason for taking a replica from one.
    pub(super) fn check_sources_at_home(&mut self, note: &HomeNote) -> Result<(), Violation> {
        match note {
            HomeNote::SourceGotReplica(..) => self.shared.drawn.count_sight(Sight::SourceGotReplica),
            HomeNote::SourceLostReplica(replica, source, loss) => {
                check(*loss != SourceLoss::Gone || self.now >= GONE_KEPT_FOR, Invariant::Follows, || {
                    format!("{source} loses {replica}, although it cannot have been gone for long")
                })?;
            }
            HomeNote::FollowsSource(replica, from, to, _) => {
                self.shared.drawn.count_sight(Sight::SourceFollowedToCluster);
                let is_in = |host: usize, name| self.cluster_name(self.nodes[host].cluster) == name;
                let own = self.copies().filter(|(_, process)| process.workload.replica == *replica);
                let own: Vec<_> = own.filter(|(host, _)| is_in(*host, from)).collect();
                // The copy may have ended with its node, and the specification may have changed since it started.
                let ([(host, process)], Some(service)) = (&own[..], self.service_of(replica)) else {
                    return Ok(());
                };
                let is_newest = process.workload.spec.generation == service.spec.generation;
                let targets: Vec<usize> = (0..self.nodes.len()).filter(|host| is_in(*host, to)).collect();
                if is_newest {
                    self.history.sources.check_move_between_clusters(
                        self.now,
                        (*host, &process.workload),
                        &targets,
                    )?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Changes the sources while faults last, and tells each elector those of its cluster.
    pub(super) fn play_sources(&mut self) -> Result<(), Violation> {
        if self.setting.sources.is_none() {
            return Ok(());
        }
        let wall = self.wall();
        let in_use = self.copies().flat_map(|(node, process)| {
            process.workload.spec.bound_sources().into_iter().map(move |source| (node, source))
        });
        let in_use: Vec<_> = in_use.collect();
        let Some(sources) = &mut self.setting.sources else { return Ok(()) };
        if !self.faults_active {
            sources.calm_down();
        } else if let Some(line) = sources.disturb(self.now, wall, &in_use) {
            self.log.line(self.now, format_args!("{line}"));
        }
        self.history.sources.observe(self.now, self.nodes.len(), sources);
        for node in 0..self.nodes.len() {
            let seen = self.sources_seen_by(node, self.nodes[node].cluster);
            self.feed_elector(node, ElectorInput::Sources(seen))?;
        }
        Ok(())
    }

    /// Checks the sources of a copy that has just started.
    pub(crate) fn check_sources_of_copy(
        &mut self,
        node: usize,
        workload: &Workload,
    ) -> Result<(), Violation> {
        check_binding(workload)?;
        let own = workload.spec.bound_sources();
        if !own.iter().any(|source| source.exclusive) {
            return Ok(());
        }
        self.shared.drawn.count_sight(Sight::ExclusiveCopyStarted);
        // An `autonomous` copy runs on while its node is silent, and starts again when that boots.
        let is_given_up = |host: usize, copy: &Workload| {
            copy.spec.partition == PartitionPolicy::Autonomous
                && self.shared.oracles.history.is_given_up(host, copy)
        };
        let rivals = self.copies().filter(|(host, process)| {
            let other = &process.workload;
            process.runs()
                && (*host, &other.replica, other.token) != (node, &workload.replica, workload.token)
                && self.nodes[*host].cluster == self.nodes[node].cluster
                && other
                    .spec
                    .bound_sources()
                    .iter()
                    .any(|held| own.iter().any(|source| source.excludes(held)))
        });
        let is_exempt =
            |host, other| host != node && (is_given_up(host, other) || is_given_up(node, workload));
        let rival = rivals
            .map(|(host, it)| (is_exempt(host, &it.workload), host, it.workload.replica.to_string()))
            .min();
        let exemption = Exemption::GivenUp.when(rival.as_ref().is_some_and(|(is_exempt, ..)| *is_exempt));
        check_unless(exemption, rival.is_none(), Invariant::Exclusive, || {
            format!("{} starts on node {node} with {own:?}, which {rival:?} has", workload.replica)
        })
    }

    /// Checks a lead's move of a copy for its source.
    pub(crate) fn check_following(&mut self, cluster: usize, note: &LeadNote) -> Result<(), Violation> {
        let LeadNote::FollowsSource(_, SourceMove { from, lost, to, next_id, .. }) = note else {
            return Ok(());
        };
        self.shared.drawn.count_sight(Sight::SourceFollowed);

        let host_of = |name: &NodeName| {
            self.hosts_of(cluster).into_iter().find(|node| self.nodes[*node].config.name == *name)
        };
        let Some((from, to)) = host_of(from).zip(host_of(to)) else { return Ok(()) };
        self.history.sources.check_move(self.now, (from, lost), (to, next_id))
    }
}
