//! The simulated fleet in virtual time, and its event dispatch.
//!
//! "True time" is the simulator's global time in microseconds; each machine's own clock differs from it.
//! `host`, `peer`, `from` and `to` are indices of machines, with the hubs first. A cut is a network fault
//! that drops packets.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::RingConfig;
use codeco_placement::election::elector::{ElectorConfig, ElectorInput, founding_journal};
use codeco_placement::election::electorate::Voter;
use codeco_placement::home::HomeInput;
use codeco_placement::lead::LeadConfig;
use codeco_placement::ledger::{LedgerConfig, LedgerInput};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::demands::NodeTraits;
use codeco_protocol::ids::{ClusterName, Incarnation, NodeName};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BitsPerSecond, BootTime, Bytes, Micros, MilliCpu, MilliWatts, WallTime};

use super::counts::Counts;
use super::invariants::FleetOracles;
use super::machine::{Disk, Machine, NodePart, member_id};
use super::manifests::Setting;
use super::net::Net;
use super::planted::PlantedDefect;
use super::process::identity;
use super::profile::Profiler;
use super::recording::Recorder;
use super::scenario::{Profile, Scenario};
use super::topology::site_delays;
use crate::engine::clock::Clock;
use crate::engine::invariant::Violation;
use crate::engine::log::EventLog;
use crate::engine::queue::Queue;
use crate::engine::runtime::Runtime;
use crate::operations::{Shared, processes};
use crate::places::Scene;

pub(crate) use super::event::Event;

/// The time at which a run begins: a day after the origin of epochs. A home restores only applications whose
/// epoch is from a clock.
const WALL_START: WallTime = WallTime(codeco_protocol::token::ORIGIN.0 + 86_400_000);

/// A core of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Core {
    Ledger,
    Elector,
    Home,
}

pub(crate) struct World {
    pub(crate) scenario: Scenario,
    // A deliberate defect, which the invariants should catch.
    pub(crate) planted: Option<PlantedDefect>,
    pub(crate) rng: fastrand::Rng,
    pub(crate) now: u64,
    pub(crate) queue: Queue<Event>,
    pub(crate) log: EventLog,
    pub(crate) net: Net,
    pub(crate) ring: RingConfig,
    pub(crate) machines: Vec<Machine>,
    pub(crate) clusters: Vec<ClusterName>,
    pub(crate) next_link: u64,
    // The invariant checkers.
    pub(crate) oracles: FleetOracles,
    pub(crate) counts: Counts,
    /// `None` unless the run is recorded for a report.
    pub(crate) recorder: Option<Box<Recorder>>,
    /// The locations of users.
    pub(crate) endpoints: super::endpoints::Endpoints,
    pub(crate) kpi_monitor: super::kpis::KpiMonitor,
    /// True during the fault phase.
    pub(crate) faults_active: bool,
    /// End of the fault phase.
    pub(crate) faults_end: u64,
    // Number of random applications created so far.
    pub(crate) apps_created: u32,
    /// Bytes and messages sent by each machine.
    pub(crate) sent: Vec<(u64, u64)>,
    pub(crate) work: Vec<super::scale::Work>,
    /// The clusters that an operator has ever drained.
    pub(crate) drained_clusters: BTreeSet<usize>,
    pub(crate) traffic: super::traffic::TrafficMeter,
    pub(crate) profiler: Profiler,
    pub(crate) setting: Setting,
    pub(crate) shared: Shared,
    /// The random numbers of the latest operation. They come from its act, so that shrinking keeps its meaning.
    pub(crate) operation_rng: fastrand::Rng,
}

impl World {
    pub(crate) fn new(scenario: &Scenario, seed: u64, planted: Option<PlantedDefect>, trace: bool) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let shape = &scenario.fleet;
        let delays = site_delays(scenario, &mut rng);
        let ring = match shape.profile {
            Profile::Lan => RingConfig::lan(),
            Profile::Metered => RingConfig::metered(),
        };
        let (mut machines, mut sites) = (Vec::new(), Vec::new());
        let clusters: Vec<ClusterName> = (0..shape.clusters).map(cluster_name).collect();
        for hub in 0..shape.hubs {
            // The hubs share site 0, and each cluster has the site after its index.
            sites.push(0);
            machines.push(new_machine(hub, format!("hub-{hub}"), None, &mut rng));
        }
        for (cluster, name) in clusters.iter().enumerate() {
            for index in 0..shape.nodes {
                let host = machines.len();
                sites.push(u32::try_from(cluster + 1).unwrap_or(0));
                // The first node of a cluster founds its electorate.
                let mut node = node_part(host, cluster, name, index == 0, scenario, &mut rng);
                // In a quarter of the runs with drawn manifests, two nodes in three fail over ahead of the lease.
                if scenario.users.manifests && seed % 4 == 3 && host % 3 != 0 {
                    set_failover(&mut node, FAILOVER);
                }
                if let Some(declared) = scenario.declared(cluster, index) {
                    node.declare(declared, scenario.shape_of(cluster).and_then(|shape| shape.power_w));
                }
                machines.push(new_machine(host, node.ledger.name.to_string(), Some((name, node)), &mut rng));
            }
        }
        let count = machines.len();
        let mut world = Self {
            net: Net::new(&scenario.network, sites, delays),
            scenario: scenario.clone(),
            planted,
            rng,
            now: 0,
            queue: Queue::new(),
            log: EventLog::new(trace),
            ring,
            machines,
            clusters,
            next_link: 0,
            oracles: FleetOracles::default(),
            counts: Counts::default(),
            recorder: None,
            endpoints: BTreeMap::new(),
            kpi_monitor: super::kpis::KpiMonitor::default(),
            faults_active: true,
            faults_end: u64::MAX,
            apps_created: 0,
            sent: vec![(0, 0); count],
            work: vec![super::scale::Work::default(); count],
            drained_clusters: BTreeSet::new(),
            traffic: super::traffic::TrafficMeter::default(),
            profiler: Profiler::default(),
            setting: Setting::default(),
            shared: Shared::new(WALL_START),
            operation_rng: fastrand::Rng::with_seed(seed),
        };
        if world.draws_manifests() {
            world.draw_setting(seed);
        }
        world
    }

    /// Queues `event` to happen `delay` microseconds from now.
    pub(crate) fn after(&mut self, delay: u64, event: Event) {
        self.queue.push(self.now + delay, event);
    }

    /// Returns the true time at which a machine's clock reads `when`, but no earlier than now.
    pub(crate) fn true_time_of(&self, host: usize, when: BootTime) -> u64 {
        self.machines[host].clock.true_time_of(when).max(self.now)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = (usize, &Machine, &NodePart)> {
        self.machines
            .iter()
            .enumerate()
            .filter_map(|(host, machine)| Some((host, machine, machine.node.as_ref()?)))
    }

    /// Logs a line about a machine.
    pub(crate) fn note(&mut self, host: usize, text: std::fmt::Arguments<'_>) {
        self.log.line(self.now, format_args!("{} {text}", self.machines[host].name));
    }

    /// Like [`Self::handle`], but records the time taken in the profiler.
    pub(crate) fn handle_measured(&mut self, event: Event) -> Result<(), Violation> {
        let begun = self.profiler.before(&event);
        self.handle(event)?;
        self.profiler.after(begun);
        Ok(())
    }

    /// Handles one event.
    pub(crate) fn handle(&mut self, event: Event) -> Result<(), Violation> {
        let target = event.target_machine();
        if let Some(host) = target {
            let paused_until = self.machines[host].paused_until;
            if paused_until > self.now {
                // Pauses end with the fault phase.
                let until = if self.faults_active { paused_until.min(self.faults_end) } else { paused_until };
                self.queue.push(until.max(self.now) + 1, event);
                return Ok(());
            }
            // On an overloaded machine, about one event in ten (24 of 256) is followed by a pause.
            if self.machines[host].slow_until > self.now && self.rng.u8(..) < 24 {
                // Another process gets the CPU for a while.
                self.machines[host].paused_until = self.now + self.rng.u64(5_000..400_000);
            }
        }
        self.counts.events += 1;
        let result = match event {
            Event::Ring { host, life } if self.is_ring_due(host, life) => self.tick_ring(host),
            Event::Ledger { host, life } if self.consume_due_tick(host, life, |ticks| &mut ticks.ledger) => {
                self.feed_ledger(host, LedgerInput::Tick)
            }
            Event::Elector { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.elector) =>
            {
                self.feed_elector(host, ElectorInput::Tick)
            }
            Event::Home { host, life } if self.consume_due_tick(host, life, |ticks| &mut ticks.home) => {
                self.feed_home(host, HomeInput::Tick)
            }
            Event::Reconcile { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.reconcile) =>
            {
                self.reconcile(host)
            }
            Event::FeedHome { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.home_feed) =>
            {
                self.inform_home(host)
            }
            Event::SendHints { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.hints) =>
            {
                self.wake_gossip_for_hints(host);
                Ok(())
            }
            Event::FlushFacts { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.flush) =>
            {
                self.flush_facts(host);
                Ok(())
            }
            Event::Measure { host, life }
                if self.consume_due_tick(host, life, |ticks| &mut ticks.measure) =>
            {
                self.measure(host)
            }
            Event::SendGossip { host, peer, link } => {
                self.send_gossip(host, peer, link);
                Ok(())
            }
            Event::Probe { to, from, link, probe, is_pulse } => {
                self.receive_probe(to, from, link, probe, is_pulse)
            }
            Event::Gossip { to, from, link, number, message } => {
                self.receive_gossip(to, from, (link, number), *message)
            }
            Event::Control { to, from, messages } => self.deliver(to, from, messages),
            Event::Connect { from, to, life } => self.connect(from, to, life),
            Event::SessionUp { host } => {
                self.feed_home_soon(host);
                Ok(())
            }
            Event::DialFailed { host, to, life } if self.is_alive(host, life) => self.dial_failed(host, to),
            Event::Lost { host, peer, link, reason: parting } => self.lose_link(host, peer, link, parting),
            Event::Doubt { host, peer, link } if self.has_link(host, peer, link) => self.doubt(host, peer),
            Event::Start { host, life } if self.machines[host].life == life => self.start(host),
            Event::RestartCore { host, life, core } if self.is_alive(host, life) => {
                self.start_core(host, core)
            }
            Event::Synced { host, life, core } if self.is_alive(host, life) => self.on_synced(host, core),
            Event::Process { host, boot, event } if self.machines[host].boot == boot => {
                processes::handle(self, host, event)
            }
            Event::Act(act) => self.execute_act(&act),
            Event::Heal { cut } => {
                if self.net.heal(cut) {
                    self.log.line(self.now, format_args!("cut {cut} heals"));
                }
                Ok(())
            }
            Event::ReleaseBrake { host, life } if self.is_alive(host, life) => self.release_brake(host),
            Event::Routines => self.run_routines(),
            Event::FaultsEnd => self.end_faults(),
            Event::SampleKpis => {
                self.sample_kpis();
                Ok(())
            }
            Event::Inspect => Ok(()),
            // The event is for a process or machine that no longer exists, or its timer has moved.
            _ => return Ok(()),
        };
        if let Some(host) = target {
            self.work[host].events += 1;
        }
        result
    }

    pub(crate) fn is_alive(&self, host: usize, life: u64) -> bool {
        self.machines[host].life == life && self.machines[host].process.is_some()
    }

    /// Returns `true` and clears the timer that `tick` selects if it is due. A superseded tick event finds it
    /// not due.
    fn consume_due_tick(
        &mut self,
        host: usize,
        life: u64,
        tick: impl Fn(&mut super::process::Ticks) -> &mut Option<u64>,
    ) -> bool {
        let now = self.now;
        if !self.is_alive(host, life) {
            return false;
        }
        let Some(process) = &mut self.machines[host].process else { return false };
        let timer = tick(&mut process.ticks);
        // The tick may be overdue if the process was paused.
        let due = timer.is_some_and(|scheduled| scheduled <= now);
        if due {
            *timer = None;
        }
        due
    }
}

fn cluster_name(number: usize) -> ClusterName {
    ClusterName::new(format!("c{number}")).unwrap_or_else(|_| unreachable!("an RFC 1123 label"))
}

fn new_machine(
    host: usize,
    name: String,
    node: Option<(&ClusterName, NodePart)>,
    rng: &mut fastrand::Rng,
) -> Machine {
    let mut disk = Disk::default();
    let cluster = node.as_ref().map(|(name, _)| (*name).clone());
    let node = node.map(|(_, node)| node);
    // A nonce of 1 marks the founder of the electorate (see `node_part`). It starts with a journal that makes
    // it the only voter.
    if let Some(founder) = node.as_ref().filter(|node| node.elector.first_nonce == 1) {
        let voter = Voter { member: founder.ledger.id, incarnation: Incarnation(1) };
        disk.election.replace(founding_journal(voter, Vec::new()));
    }
    Machine {
        identity: identity(host, cluster.as_ref()),
        name,
        clock: Clock::boot(0, rng),
        boot: 0,
        life: 0,
        disk,
        node,
        process: None,
        paused_until: 0,
        slow_until: 0,
        echo: (0, 0),
        down_until: 0,
    }
}

/// A failover time below the lease, under which nodes still rest.
const FAILOVER: Micros = Micros::from_millis(1_800);

fn set_failover(node: &mut NodePart, failover: Micros) {
    let ElectorConfig { first_nonce, seed, lost_after, .. } = node.elector;
    let lead = LeadConfig { failover: Some(failover), ..node.elector.lead.clone() };
    node.elector = ElectorConfig { lost_after, ..ElectorConfig::new(lead, first_nonce, seed) };
    node.ledger.failover = Some(failover);
}

/// Builds the node-specific part of a machine, with a random size and disk label. `founds` is true for the
/// node that founds its cluster's electorate.
fn node_part(
    host: usize,
    cluster: usize,
    name: &ClusterName,
    founds: bool,
    scenario: &Scenario,
    rng: &mut fastrand::Rng,
) -> NodePart {
    let lease = LeaseConfig::default();
    let (min, max) = scenario.fleet.cpu;
    let cpu = rng.u64(min..=max);
    let disk = if rng.bool() { "ssd" } else { "hdd" };
    let mut lead = LeadConfig::new(member_id(host), name.clone(), lease);
    lead.uplink = Some(BitsPerSecond(1_000));
    lead.moves_per_second = scenario.fleet.moves_per_second;
    // Until the elector starts, a nonce of 1 marks the founder of the cluster's electorate.
    let mut elector = ElectorConfig::new(lead, u64::from(founds), rng.u64(..));
    if rng.bool() {
        // Some clusters replace a silent voter quickly.
        elector.lost_after = Micros::from_secs(6);
    }
    let node = host;
    NodePart {
        cluster,
        ledger: LedgerConfig {
            id: member_id(host),
            name: NodeName::new(format!("n{node}")).unwrap_or_else(|_| unreachable!("an RFC 1123 label")),
            labels: vec![("disk".into(), disk.into())],
            power: Some((
                MilliWatts(scenario.fleet.power_w.0 * 1_000),
                MilliWatts(scenario.fleet.power_w.1 * 1_000),
            )),
            traits: NodeTraits { link: Some(BitsPerSecond(1_000)), ..NodeTraits::default() },
            lease,
            failover: None,
            first_nonce: 0,
        },
        elector,
        capacity: Resources::new(MilliCpu(cpu), Bytes(cpu)),
        foreign: Resources::default(),
        inflates_capacity: false,
        cluster_labels: Vec::new(),
        runtime: Runtime::default(),
    }
}
