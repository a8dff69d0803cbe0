//! The surroundings of the cores: labels, claims, rules and wall clocks. A `host` is the index of a machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::api::FleetRules;
use codeco_protocol::demands::{HOSTNAME_LABEL, Level, ZONE_LABEL};
use codeco_protocol::ids::AppUid;
use codeco_protocol::units::{Bytes, MilliWatts, WallTime};

use super::super::acts::micros;
use super::super::world::{Event, World};
use crate::engine::ports::host_network_label;
use crate::generator::{Dice, Focus, Generator, Order, Requests, Sizing, Sourcing, Variety, sites};
use crate::ranges::Ranges;
use crate::schedules::manifests::{CLOCK_ERROR_MAX_MS, UNSET_CLOCK_MS};

/// The surroundings of one run. Without `users.manifests` they are empty.
#[derive(Debug, Default)]
pub(crate) struct Setting {
    /// The focus of the manifests; `None` if none are drawn.
    focus: Option<Focus>,
    variety: Variety,
    /// The orders to draw from.
    pub(super) orders: Vec<Order>,
    /// The next order, if it follows up the last one, and the application that the last one was about.
    pub(super) sequel: Option<Order>,
    pub(super) last_target: Option<AppUid>,
    /// The nodes that have the volume claim.
    pub(super) claims: BTreeSet<usize>,
    /// The nodes that publish their claims. The others stand for nodes of Kubernetes and of 0.2.0.
    pub(super) claim_reporters: BTreeSet<usize>,
    pub(crate) rules: Option<Arc<FleetRules>>,
    /// True if a cluster is drained after the faults. That drain and the earlier ones must come to their end.
    pub(super) keeps_drains: bool,
    /// The error of each machine's wall clock that has one.
    pub(crate) clock_errors_ms: BTreeMap<usize, i64>,
    /// The time at which the faults and orders ended.
    pub(super) ended_at: Option<WallTime>,
}

impl World {
    /// Returns `true` if the users write drawn manifests.
    pub(crate) fn draws_manifests(&self) -> bool {
        self.scenario.users.manifests
    }

    /// Draws the surroundings, before any process starts.
    pub(crate) fn draw_setting(&mut self, seed: u64) {
        let focus = Focus::for_seed(seed);
        let mut rng = self.rng.fork();
        self.setting = Setting {
            focus: Some(focus),
            orders: Order::draw_mix(focus, &mut rng),
            keeps_drains: rng.chance(25),
            ..Setting::default()
        };
        // The evening, at which schedules are due and windows change, comes amid the faults.
        let begin_ms = micros(self.scenario.faults.begin_s) / 1_000;
        self.started_at = WallTime(sites::EVENING.0 - begin_ms - rng.u64(2_000..18_000));
        for cluster in 0..self.clusters.len() {
            self.set_cluster_labels(cluster, &sites::cluster_labels(cluster, &mut rng));
        }
        let claim_percent = rng.pick(&[25, 60, 100]);
        for (host, machine) in self.machines.iter_mut().enumerate() {
            let Some(node) = &mut machine.node else { continue };
            let config = &mut node.ledger;
            config.labels.push((HOSTNAME_LABEL.to_owned(), config.name.to_string()));
            config.labels.push((ZONE_LABEL.to_owned(), format!("zone-{}", host % 2)));
            config.labels.extend(rng.bool().then(host_network_label));
            config.power = Some((MilliWatts(20_000), MilliWatts(rng.u64(50..200) * 1_000)));
            config.traits.security = rng.chance(80).then_some(Level::High);
            config.traits.compliance = config.traits.security;
            config.traits.cost = Some(rng.u64(10..100));
            node.capacity.memory = Bytes(8 << 30);
            self.setting.claims.extend(rng.chance(claim_percent).then_some(host));
            self.setting.claim_reporters.extend(rng.chance(80).then_some(host));
        }
        self.after(0, Event::Routines);
        self.setting.variety = Variety::for_seed(seed);
        self.history.ranges = Ranges::for_seed(seed);
        if Requests::for_seed(seed) == Requests::Generous {
            self.draw_learning(rng);
        }
    }

    pub(super) fn generator(&self) -> Generator {
        Generator {
            focus: self.setting.focus.unwrap_or(Focus::Anything),
            requests: if self.learning.is_some() { Requests::Generous } else { Requests::Modest },
            variety: self.setting.variety,
            sourcing: Sourcing::None,
            sizing: if self.history.ranges.is_some() { Sizing::Scaled } else { Sizing::Fixed },
            cluster: self.clusters[0].to_string(),
            node: self.machines[self.nodes_of(0).start].name.clone(),
        }
    }

    /// Returns the labels that a cluster's agents declare, before the rules correct them.
    pub(super) fn cluster_labels(&self, cluster: usize) -> BTreeMap<String, String> {
        let node = self.machines[self.nodes_of(cluster).start].node.iter();
        node.flat_map(|node| node.cluster_labels.iter().cloned()).collect()
    }

    pub(super) fn set_cluster_labels(&mut self, cluster: usize, labels: &BTreeMap<String, String>) {
        for host in self.nodes_of(cluster) {
            if let Some(node) = &mut self.machines[host].node {
                node.cluster_labels = labels.clone().into_iter().collect();
            }
        }
    }

    /// Returns the time that a machine's wall clock shows.
    pub(crate) fn wall_of(&self, host: usize) -> WallTime {
        let error = self.setting.clock_errors_ms.get(&host).copied().unwrap_or(0);
        WallTime(self.wall().0.saturating_add_signed(error))
    }

    /// Sets the wall clock of one machine, or those of its whole cluster. A hub's stays about right.
    pub(crate) fn jump_clocks(&mut self, rng: &mut fastrand::Rng) {
        let host = rng.usize(..self.machines.len());
        let small = rng.i64(-CLOCK_ERROR_MAX_MS..=CLOCK_ERROR_MAX_MS);
        let cluster = self.machines[host].cluster();
        let error = if cluster.is_some() { rng.pick(&[0, small, small, UNSET_CLOCK_MS]) } else { small };
        let hosts =
            cluster.filter(|_| rng.chance(70)).map_or(host..host + 1, |cluster| self.nodes_of(cluster));
        self.counts.clock_jumps += 1;
        self.log.line(self.now, format_args!("the clocks of machines {hosts:?} are off by {error} ms"));
        self.setting.clock_errors_ms.extend(hosts.map(|host| (host, error)));
        self.history.owed.clear();
    }
}
