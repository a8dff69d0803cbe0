//! The surroundings of the cores: labels, claims, rules and wall clocks. A `host` is the index of a machine.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::units::WallTime;

use super::super::acts::micros;
use super::super::world::{Event, World};
use super::every_home::Word;
use crate::generator::{Dice, Generator, Order, Requests, sites};
use crate::operations::{CLOCK_ERROR_MAX_MS, UNSET_CLOCK_MS, describe_node};
use crate::places::Scene;
use crate::ranges::Ranges;

/// The surroundings of one run. Without `users.manifests` they are empty.
#[derive(Debug, Default)]
pub(crate) struct Setting {
    /// The nodes that publish their claims. The others stand for nodes of Kubernetes and of 0.2.0.
    pub(super) claim_reporters: BTreeSet<usize>,
    /// True if a cluster is drained after the faults. That drain and the earlier ones must come to their end.
    pub(super) keeps_drains: bool,
    /// The operator's last word about the drain of each cluster.
    pub(super) words: BTreeMap<usize, Word>,
}

impl World {
    /// Draws the surroundings, before any process starts.
    pub(crate) fn draw_setting(&mut self, seed: u64) {
        let node = self.machines[self.hosts_of(0).start].name.clone();
        let mut rng = self.rng.fork();
        let setup = &mut self.shared.setup;
        setup.generator = Generator::for_seed(seed, self.clusters[0].to_string(), node);
        setup.orders = Order::draw_mix(setup.generator.focus, &mut rng);
        self.setting.keeps_drains = rng.chance(25);
        // The evening, at which schedules are due and windows change, comes amid the faults.
        let begin_ms = micros(self.scenario.faults.begin_s) / 1_000;
        self.shared.setup.started_at = WallTime(sites::EVENING.0 - begin_ms - rng.u64(2_000..18_000));
        for cluster in 0..self.clusters.len() {
            self.set_cluster_labels(cluster, &sites::cluster_labels(cluster, &mut rng));
        }
        let claim_percent = rng.pick(&[25, 60, 100]);
        for (host, machine) in self.machines.iter_mut().enumerate() {
            let Some(node) = &mut machine.node else { continue };
            describe_node(host, &mut node.ledger, &mut node.capacity, &mut rng);
            self.shared.setup.claims.extend(rng.chance(claim_percent).then_some(host));
            self.setting.claim_reporters.extend(rng.chance(80).then_some(host));
        }
        self.after(0, Event::Routines);

        self.shared.setup.ranges = Ranges::for_seed(seed);
        if Requests::for_seed(seed) == Requests::Generous {
            self.draw_learning(rng);
        }
    }

    pub(super) fn set_cluster_labels(&mut self, cluster: usize, labels: &BTreeMap<String, String>) {
        for host in self.hosts_of(cluster) {
            if let Some(node) = &mut self.machines[host].node {
                node.cluster_labels = labels.clone().into_iter().collect();
            }
        }
    }

    /// Sets the wall clock of one machine, or those of its whole cluster. A hub's stays about right.
    pub(crate) fn jump_clocks(&mut self, rng: &mut fastrand::Rng) {
        let host = rng.usize(..self.machines.len());
        let small = rng.i64(-CLOCK_ERROR_MAX_MS..=CLOCK_ERROR_MAX_MS);
        let cluster = self.machines[host].cluster();
        let error = if cluster.is_some() { rng.pick(&[0, small, small, UNSET_CLOCK_MS]) } else { small };
        let hosts =
            cluster.filter(|_| rng.chance(70)).map_or(host..host + 1, |cluster| self.hosts_of(cluster));
        self.counts.clock_jumps += 1;
        self.log.line(self.now, format_args!("the clocks of machines {hosts:?} are off by {error} ms"));
        self.shared.setup.clock_errors_ms.extend(hosts.map(|host| (host, error)));
        self.shared.oracles.runs.note_clock_jump();
    }
}
