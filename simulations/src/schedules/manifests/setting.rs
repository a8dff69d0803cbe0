//! The surroundings of the cores: labels, claims, wall clocks and outages. Times are in microseconds, and wall
//! times in milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::ClusterFacts;
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;

use crate::engine::invariant::Violation;
use crate::generator::{Dice, Focus, Generator, Habit, Order, Requests, Sight, Sourcing, sites};
use crate::operations::{CLOCK_ERROR_MAX_MS, Environment, UNSET_CLOCK_MS, Weather, describe_node, leaders};
use crate::oracles::Observation;
use crate::places::Scene;
use crate::ranges::Ranges;
use crate::schedules::event::Event;
use crate::schedules::world::World;
use crate::sources::Sources;

/// Time between two readings of the wall clock that an agent gives to its elector.
const CLOCK_PERIOD: u64 = 5_000_000;
/// Time between two rounds of gossip about nodes and homes.
const GOSSIP_PERIOD: u64 = 500_000;

/// Further time for a bad version that is left in place, so that deadlines pass and drains can end.
const BAD_VERSION_STAYS_FOR: u64 = 30_000_000;

/// The surroundings of one schedule.
#[derive(Debug, Default)]
pub(crate) struct Setting {
    /// The habit that takes the place of `orders`, if the run has one.
    pub(super) habit: Option<Habit>,
    pub(super) steps_taken: usize,
    /// The time by which the habit prolongs the orders.
    pub(crate) extra_time: u64,
    pub(crate) apps_created: u32,
    /// The labels of each cluster, before the rules correct them.
    pub(crate) cluster_labels: Vec<BTreeMap<String, String>>,
    /// The devices and streams, if the fleet has classes of them.
    pub(crate) sources: Option<Sources>,
    /// The time of the last change to the rules, in microseconds.
    pub(super) rules_set_at: u64,
    /// The nodes that an operator has forgotten, and that have not come back.
    pub(crate) forgotten: BTreeSet<MemberId>,
    pub(super) residency: Option<super::residency::Residency>,
    pub(crate) splits_homes: bool,
    /// The latest partition between the homes.
    pub(super) split: Option<super::split_homes::Split>,
    pub(super) do_clocks_jump: bool,
}

impl World {
    /// Draws the surroundings, and queues their first events.
    pub(crate) fn draw_setting(&mut self, seed: u64) {
        let generator = Generator::for_seed(
            seed,
            self.clusters[0].name.to_string(),
            self.nodes[0].config.name.to_string(),
        );
        let Generator { focus, requests, variety, .. } = generator;
        let rng = &mut self.rng;

        let habit = Habit::draw(focus, variety, rng);
        let weathers: &[Weather] = match habit {
            None | Some(Habit::Reopening) => &[Weather::Calm, Weather::Outages, Weather::Storm],
            Some(Habit::Stranding) => &[Weather::Outages],
            // Most of what these habits are about is checked only in calm weather.
            Some(_) => &[Weather::Calm, Weather::Calm, Weather::Calm, Weather::Outages],
        };
        let setup = &mut self.shared.setup;
        setup.weather = rng.pick(weathers);
        setup.generator = generator;
        setup.orders = Order::draw_mix(focus, rng);
        setup.ranges = Ranges::for_seed(seed);
        self.setting.habit = habit;
        self.setting.cluster_labels =
            (0..self.clusters.len()).map(|index| sites::cluster_labels(index, rng)).collect();
        self.setting.do_clocks_jump = rng.chance(30);
        self.shared.setup.started_at = WallTime(sites::EVENING.0 - rng.u64(8_000..24_000));
        let claim_percent = rng.pick(&[25, 60, 100]);
        for (node, host) in self.nodes.iter_mut().enumerate() {
            describe_node(node, &mut host.config, &mut host.capacity, rng);
            if rng.chance(claim_percent) {
                self.shared.setup.claims.insert(node);
            }
        }
        if self.rng.chance(35) {
            self.start_peer();
        }
        if self.shared.setup.weather != Weather::Storm {
            self.network.end_faults();
        }
        if self.shared.setup.weather != Weather::Calm {
            self.after(5_000_000, Event::Outage);
        }
        if self.setting.do_clocks_jump {
            self.after(3_000_000, Event::ClockJumps);
        }
        self.after(GOSSIP_PERIOD, Event::Gossip);
        if requests == Requests::Generous {
            self.draw_learning();
        }
    }

    /// Decides whether this schedule is about one troubled rollout, independently of its other features.
    pub(crate) fn draw_troubled_rollout(&mut self, seed: u64) {
        let rng = &mut fastrand::Rng::with_seed(!seed.rotate_left(32));
        self.setting.habit = Some(if rng.chance(10) {
            self.setting.extra_time = BAD_VERSION_STAYS_FOR;
            let order = rng.pick(&[Order::Scale, Order::DrainNode, Order::DrainCluster, Order::ClusterLost]);
            if rng.chance(25) { Habit::Crashing } else { Habit::Neglecting(order) }
        } else if rng.chance(2) {
            Habit::Growing
        } else if Sourcing::for_seed(seed) == Sourcing::Needed && rng.chance(15) {
            Habit::Regrouping
        } else {
            return;
        });
        self.shared.setup.generator.focus = rng.pick(&[Focus::Anything, Focus::Waves]);
        if rng.chance(75) {
            self.shared.setup.weather = Weather::Calm;
            self.network.end_faults();
            self.queue.retain(|event| !matches!(**event, Event::Outage));
        }
    }

    /// Gives an elector that is about to start the time of its machine's boot, as its agent would.
    pub(crate) fn set_boot_time(&mut self, node: usize) {
        self.electors[node].config.lead.booted = WallTime(self.wall_of(node).0 - self.clock(node).0 / 1_000);
    }

    /// Gives an elector that has just started the fleet's rules and classes.
    pub(crate) fn tell_rules(&mut self, node: usize) -> Result<(), Violation> {
        self.tell_borders(node)?;
        self.feed_elector(node, ElectorInput::Rules(self.shared.setup.rules.clone()))
    }

    /// Adds the labels and the carbon intensity to the summaries of clusters.
    pub(crate) fn describe_clusters(&self, list: &mut [ClusterFacts]) {
        for facts in list {
            let Some(cluster) = self.clusters.iter().position(|host| host.name == facts.name) else {
                continue;
            };
            facts.labels = self.labels_of(cluster);
            facts.carbon = Some(Arc::new(CarbonForecast::constant([600, 300, 50][cluster % 3])));
        }
    }

    /// Tells the cores what gossip and their own machines would, and notes what the homes know.
    pub(crate) fn gossip(&mut self) -> Result<(), Violation> {
        self.after(GOSSIP_PERIOD, Event::Gossip);
        if self.now.is_multiple_of(CLOCK_PERIOD) {
            for node in 0..self.nodes.len() {
                self.feed_elector(node, ElectorInput::Clock(self.wall_of(node)))?;
            }
        }
        self.play_sources()?;
        self.play_residency()?;
        self.inform_homes()?;
        leaders::scale_ranges(self)?;
        self.observe(Observation::Poll)?;
        self.check_soak()?;
        self.check_owed_rollbacks()?;
        self.check_specs_of_leads()?;
        self.check_silence_limits()
    }

    /// Sets the wall clocks of a random cluster, or that of the homes.
    pub(crate) fn jump_clocks(&mut self) {
        if !self.faults_active {
            return;
        }
        let delay = self.rng.u64(1_000_000..6_000_000);
        self.after(delay, Event::ClockJumps);
        self.shared.drawn.count_sight(Sight::ClockJumped);
        self.shared.oracles.runs.note_clock_jump();
        let small = self.rng.i64(-CLOCK_ERROR_MAX_MS..=CLOCK_ERROR_MAX_MS);
        let cluster = self.rng.usize(..=self.clusters.len());
        let mut machines = Vec::from_iter(self.hosts_of(cluster));
        let mut error = self.rng.pick(&[0, small, UNSET_CLOCK_MS]);
        if machines.is_empty() {
            machines.push(self.home_machine());
            error = small;
        }
        self.log.line(self.now, format_args!("the clocks of machines {machines:?} are off by {error} ms"));
        self.shared.setup.clock_errors_ms.extend(machines.into_iter().map(|machine| (machine, error)));
    }

    /// Restarts a machine or a process, or cuts a cluster off from the homes.
    pub(crate) fn cause_outage(&mut self) -> Result<(), Violation> {
        if !self.faults_active {
            return Ok(());
        }
        let delay = self.rng.u64(2_000_000..9_000_000);
        self.after(delay, Event::Outage);
        let node = self.rng.usize(..self.nodes.len());
        match self.rng.u8(..8) {
            0..=2 => self.reboot(node),
            3 => self.crash_agent(node),
            4 => self.crash_home(),
            _ => {
                let span = self.rng.u64(3_000_000..25_000_000);
                self.cut_off(self.nodes[node].cluster, span);
                Ok(())
            }
        }
    }

    /// Cuts a cluster off from the homes for `span`.
    pub(super) fn cut_off(&mut self, cluster: usize, span: u64) {
        self.log.line(self.now, format_args!("cluster {cluster} is cut off for {span} µs"));
        let nodes = Vec::from_iter(self.hosts_of(cluster));
        if !nodes.iter().all(|node| self.network.is_cut(*node, self.home_machine())) {
            self.history.cut_off_at.insert(cluster, self.now);
        }
        for node in nodes {
            self.cut_both_ways(node, self.home_machine(), span);
        }
    }
}
