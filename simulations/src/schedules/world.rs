//! The world of one schedule (a seeded run with faults), and its event dispatch.
//!
//! It has two or three clusters and one home. An elector is a node's election core and contains the lead. A summary is
//! a lead's report on its cluster to the home. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_placement::election::elector::{ElectorConfig, ElectorInput, founding_journal};
use codeco_placement::election::electorate::{Electorate, Voter};
use codeco_placement::home::{ClusterFacts, HomeConfig, HomeInput};
use codeco_placement::lead::LeadConfig;
use codeco_placement::ledger::{LedgerConfig, LedgerInput};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::api::ColdStart;
use codeco_protocol::demands::NodeTraits;
use codeco_protocol::ids::{ClusterName, Incarnation, MemberId, NodeName};
use codeco_protocol::messages::{Addressee, ControlMessage};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{MandateId, ORIGIN, Term};
use codeco_protocol::units::{BitsPerSecond, Bytes, Micros, MilliCpu, WallTime};
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::clock::Clock;
use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::log::EventLog;
use crate::engine::placements::LastPlacements;
use crate::engine::queue::Queue;
use crate::engine::runtime::Runtime;
use crate::generator::plain;
use crate::operations::{Shared, leaders, processes};
use crate::oracles::Fate;
use crate::places::Scene;
use crate::schedules::checkpoints::Checkpoints;
use crate::schedules::chores::ChoreState;
use crate::schedules::counts::Counts;
use crate::schedules::detector::Detector;
use crate::schedules::event::Event;
use crate::schedules::hosts::{ClusterHost, Core, ElectorHost, HomeHost, Life, NodeHost, member_id};
use crate::schedules::manifests::{History, Setting};
use crate::schedules::network::Network;
use crate::schedules::peer::PeerHome;
use crate::schedules::schedule::Draw;

/// The age at which a summary no longer shows that its lead is reachable.
const SUMMARY_AGE_MAX: u64 = 3_000_000;
/// Maximum number of events in a schedule, far above the usual. A storm of messages would otherwise fill the memory.
const EVENTS_MAX: u64 = 1_000_000;

pub(crate) struct World {
    pub(crate) draw: Draw,
    pub(crate) rng: fastrand::Rng,
    pub(crate) now: u64,
    /// Boxed, because a message is large and the queue moves its entries.
    pub(crate) queue: Queue<Box<Event>>,
    pub(crate) log: EventLog,
    pub(crate) network: Network,
    pub(crate) clocks: Vec<Clock>,
    pub(crate) nodes: Vec<NodeHost>,
    /// One elector for each node, in the same order.
    pub(crate) electors: Vec<ElectorHost>,
    pub(crate) clusters: Vec<ClusterHost>,
    pub(crate) home: HomeHost,
    pub(crate) shared: Shared,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) placements: LastPlacements,
    pub(crate) counts: Counts,
    /// True during the fault phase.
    pub(crate) faults_active: bool,
    pub(crate) disk_losses_left: u32,
    // The special operator action that this schedule tests, if any.
    pub(crate) chores: ChoreState,
    // A second home, which some operator actions need.
    pub(crate) peer: Option<PeerHome>,
    // The failure detectors, if nodes may rest in this schedule.
    pub(crate) detector: Option<Detector>,
    // The machine of each member.
    pub(crate) machines: BTreeMap<MemberId, usize>,
    // The next two fields are in use only with `Draw::Manifests`.
    pub(crate) setting: Setting,
    pub(crate) history: History,
}

impl World {
    pub(crate) fn new(draw: Draw, seed: u64, log: EventLog) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let lease = LeaseConfig::default();
        let (mut nodes, mut electors, mut machines) = (Vec::new(), Vec::new(), BTreeMap::new());
        let mut clusters = Vec::new();
        // Waves and the home's brake need three clusters.
        let (cluster_count, sizes) = match draw {
            Draw::Workloads => (2, 2..=4),
            Draw::Manifests => (3, 1..=3),
        };
        for cluster in 0..cluster_count {
            clusters.push(ClusterHost { name: cluster_name(cluster), summaries: 0 });
            // Some clusters replace a silent voter quickly.
            let lost_after = if rng.bool() { Micros::from_secs(6) } else { Micros::from_secs(90) };
            for index in 0..rng.u32(sizes.clone()) {
                // Node ids start at 0x10 in the first cluster and at 0x20 in the second. The home's id is 1.
                let number = 0x10 * (cluster + 1) + index;
                machines.insert(member_id(number), nodes.len());
                let mut config = LeadConfig::new(member_id(number), cluster_name(cluster), lease);
                config.uplink = Some(BitsPerSecond(60));
                config.plan_within = Micros::from_secs(1);
                let config = ElectorConfig { lost_after, ..ElectorConfig::new(config, 0, rng.u64(..)) };
                // The first node of a cluster founds its electorate.
                electors.push(elector_host(config, index == 0));
                nodes.push(node_host(number, cluster, lease, &mut rng));
            }
        }
        let id = member_id(1);
        machines.insert(id, nodes.len());
        let clocks = (0..=nodes.len()).map(|_| Clock::boot(0, &mut rng)).collect();
        let home = HomeHost {
            config: HomeConfig { remembers_clusters: true, ..HomeConfig::new(id, rng.u64(..)) },
            home: None,
            disk: Vec::new(),
            life: Life::default(),
            view: BTreeMap::new(),
        };
        Self {
            draw,
            network: Network::new(&mut rng),
            rng,
            now: 0,
            queue: Queue::new(),
            log,
            clocks,
            nodes,
            electors,
            clusters,
            home,
            // About a day after the time from which epochs are counted.
            shared: Shared::new(WallTime(ORIGIN.0 + 100_000_000)),
            checkpoints: Checkpoints::default(),
            placements: LastPlacements::default(),
            counts: Counts::default(),
            faults_active: true,
            disk_losses_left: 2,
            machines,
            chores: ChoreState::default(),
            peer: None,
            detector: Detector::for_seed(seed),
            setting: Setting::default(),
            history: History::default(),
        }
    }

    /// Queues the initial events.
    pub(crate) fn begin(&mut self, faults_end: u64) {
        for node in 0..self.nodes.len() {
            let delay = self.rng.u64(0..500_000);
            self.start_after(delay, Core::Ledger(node));
            self.start_after(delay / 2, Core::Elector(node));
            self.after(100_000, Event::Announce { node });
            self.after(100_000, Event::Summarize { node });
            if self.detector.is_some() {
                self.after(delay, Event::Detect { node });
            }
        }
        self.start_after(0, Core::Home);
        self.after(200_000, Event::RefreshClusters);
        self.after(800_000, Event::User);
        self.after(2_000_000, Event::Fault);
        self.after(faults_end, Event::FaultsEnd);
    }

    /// Queues `event` to happen `delay` microseconds from now.
    pub(crate) fn after(&mut self, delay: u64, event: Event) {
        self.queue.push(self.now + delay, Box::new(event));
    }

    /// Returns the home's machine, which is the last one.
    pub(crate) fn home_machine(&self) -> usize {
        self.nodes.len()
    }

    /// Hands a message to the network.
    pub(crate) fn send(&mut self, from: usize, to: MemberId, message: &ControlMessage) {
        self.send_as(self.member_of(from), from, to, message);
    }

    /// Sends a message in the name of `sender`, because the two homes share one machine.
    pub(crate) fn send_as(&mut self, sender: MemberId, from: usize, to: MemberId, message: &ControlMessage) {
        let Some((from, machine)) = self.route(sender, from, to) else { return };
        let plan = self.network.plan_delivery(from, machine, &mut self.rng);
        self.counts.cut += u64::from(plan.cut);
        self.counts.delayed += u64::from(plan.held_up);
        self.counts.lost += u64::from(plan.arrivals.is_empty() && !plan.cut);
        self.counts.repeated += plan.arrivals.len().saturating_sub(1) as u64;
        for delay in plan.arrivals {
            let message = (self.network.rewrite)(message.clone());
            self.after(delay, Event::Deliver { from: sender, to, message });
        }
    }

    /// Drops the messages in flight from and to `member`.
    pub(crate) fn drop_messages_of(&mut self, member: MemberId) {
        self.queue.retain(
            |event| !matches!(**event, Event::Deliver { from, to, .. } if [from, to].contains(&member)),
        );
    }

    fn member_of(&self, machine: usize) -> MemberId {
        self.nodes.get(machine).map_or(self.home.config.id, |node| node.config.id)
    }

    /// Handles one event.
    pub(crate) fn handle(&mut self, event: Event) -> Result<(), Violation> {
        self.counts.events += 1;
        check(self.counts.events < EVENTS_MAX, Invariant::Rest, || {
            "the members answer each other without end".into()
        })?;
        match event {
            Event::Deliver { from, to, message } => self.deliver(from, to, message),
            Event::Tick { core, life } => self.tick(core, life),
            Event::Start { core, life } => self.start(core, life),
            Event::Process { node, boot, event } if self.nodes[node].boot == boot => {
                processes::handle(self, node, event)
            }
            Event::Announce { node } => self.announce(node),
            Event::LeadAnnounced { node, term, electorate } => self.on_lead_announced(node, term, electorate),
            Event::Summarize { node } => self.summarize(node),
            Event::Summary { number, sent, facts } => self.on_summary(number, sent, facts),
            Event::RefreshClusters => {
                self.after(1_000_000, Event::RefreshClusters);
                self.refresh_clusters()
            }
            Event::Detect { node } => self.detect(node),
            Event::User if self.draw == Draw::Manifests => self.give_an_order(),
            Event::User => self.user_request(),
            Event::ReleaseBrake { node } => self.release_brake(node),
            Event::Chore => self.step_chore(),
            Event::Fault => self.inject_fault(),
            Event::Outage => self.cause_outage(),
            Event::SplitHomes => {
                self.split_homes();
                Ok(())
            }
            Event::ClockJumps => {
                self.jump_clocks();
                Ok(())
            }
            Event::Gossip => self.gossip(),
            Event::Learn => self.learn(),
            Event::Heal { from, to } => {
                self.network.heal(from, to);
                Ok(())
            }
            Event::FaultsEnd => self.end_faults(),
            Event::Process { .. } | Event::Inspect => Ok(()),
        }
    }

    fn deliver(&mut self, from: MemberId, to: MemberId, message: ControlMessage) -> Result<(), Violation> {
        let Some(&machine) = self.machines.get(&to) else { return Ok(()) };
        self.counts.delivered += 1;
        self.log.line(self.now, format_args!("{to:?} <- {from:?} {}", crate::engine::log::Brief(&message)));
        match message.addressee() {
            Addressee::Ledger if machine < self.nodes.len() => {
                self.feed_ledger(machine, LedgerInput::Message { from, message })
            }
            Addressee::Lead if machine < self.nodes.len() => {
                self.feed_elector(machine, ElectorInput::Message { from, message })
            }
            Addressee::Home if machine == self.home_machine() => {
                let sender = self.machines.get(&from).and_then(|machine| self.nodes.get(*machine));
                // A sender that is no node is the other home, whose messages concern backups.
                let input = match sender.map(|node| self.clusters[node.cluster].name.clone()) {
                    Some(cluster) => HomeInput::Message { from, cluster, message },
                    None => HomeInput::Backup { from, message },
                };
                if to == self.home.config.id {
                    return self.feed_home(input);
                }
                self.feed_peer(input)
            }
            Addressee::Ledger | Addressee::Lead | Addressee::Home | Addressee::Nobody => Ok(()),
        }
    }

    /// Checks the sources, the extensions and the checkpoint that a copy starts with.
    pub(crate) fn check_start(&mut self, node: usize, copy: &Workload) -> Result<(), Violation> {
        if copy.spec.is_job() {
            self.note_run_start(node, copy);
        }
        if self.draws_manifests() {
            self.check_sources_of_copy(node, copy)?;
        } else {
            check(
                copy.spec.extensions == super::apps::extensions_of(&copy.spec.app),
                Invariant::Extensions,
                || format!("{} starts with {:?}", copy.replica, copy.spec.extensions),
            )?;
        }
        let Workload { replica, token, spec } = copy;
        let oracles = &self.shared.oracles;
        // The indices of a job, or of a service with `each`, do not name one line of copies.
        let is_one_line = oracles.history.versions(replica).all(|it| !it.is_job() && it.each().is_none());
        if spec.partition == PartitionPolicy::Fence && is_one_line {
            let starts_alone = spec.settings.cold_start == ColdStart::Alone
                && oracles.history.is_any_since(Fate::Lost, replica, MandateId(0));
            let exemption = Exemption::RestoredDisk
                .when(self.chores.disk_restored)
                .or(Exemption::StartsAlone.when(starts_alone))
                .or(Exemption::DeclaredGoneAndBack.when(oracles.history.is_disowned_without_lease(copy)))
                .or(oracles.ownership.exemption(replica));
            self.counts.handed_over += u64::from(spec.checkpoint.as_ref().is_some_and(|it| it.fresh));
            self.checkpoints.check_checkpoint(replica, *token, spec.checkpoint.as_ref(), exemption)?;
        }
        Ok(())
    }

    /// Sends a lead's summary of its cluster to the home, in place of gossip.
    fn summarize(&mut self, node: usize) -> Result<(), Violation> {
        self.after(500_000, Event::Summarize { node });
        self.counts.plans += u64::from(leaders::plan_for_drained_nodes(self, node)?);
        let now = self.clock(node);
        let host = &mut self.electors[node];
        let Some(lead) = host.elector.as_ref().filter(|e| e.is_in_charge(now)).and_then(|e| e.elected_lead())
        else {
            return Ok(());
        };
        let cluster = &mut self.clusters[self.nodes[node].cluster];
        cluster.summaries += 1;
        let (mut capacity, mut free) = (Resources::default(), Resources::default());
        for facts in lead.members().filter(|(_, m)| !m.lost).filter_map(|(_, m)| m.facts.as_ref()) {
            capacity = capacity.plus(&facts.capacity);
            free = free.plus(&facts.free);
        }
        let facts = ClusterFacts {
            carbon: None,
            taint: None,
            name: cluster.name.clone(),
            lead: host.config.lead.id,
            term: lead.term(),
            capacity,
            free,
            labels: BTreeMap::new(),
            round_trip: None,
            coordinate: None,
            age: Micros(0),
            reachable: true,
            traits: lead.traits(),
        };
        let (number, sent) = (cluster.summaries, self.now);
        self.note_summary_in_split(self.nodes[node].cluster, &facts);
        for delay in self.network.plan_delivery(node, self.home_machine(), &mut self.rng).arrivals {
            self.after(delay, Event::Summary { number, sent, facts: facts.clone() });
        }
        Ok(())
    }

    fn on_summary(&mut self, number: u64, sent: u64, facts: ClusterFacts) -> Result<(), Violation> {
        let name = facts.name.clone();
        // Summaries may arrive out of order; keep the one with the highest term and number. `stored` holds
        // the number, the time of sending and the facts.
        let is_newer_than =
            |stored: &(u64, u64, ClusterFacts)| (stored.2.term, stored.0) < (facts.term, number);
        if self.home.view.get(&name).is_none_or(is_newer_than) {
            self.home.view.insert(name, (number, sent, facts));
        }
        self.refresh_clusters()
    }

    /// Announces a lead to the nodes of its cluster, in place of gossip.
    fn announce(&mut self, node: usize) -> Result<(), Violation> {
        self.after(200_000, Event::Announce { node });
        let now = self.clock(node);
        let Some(elector) = self.electors[node].elector.as_ref().filter(|e| e.is_in_charge(now)) else {
            return Ok(());
        };
        let Some((lead, electorate)) = elector.elected_lead().zip(elector.electorate()) else {
            return Ok(());
        };
        let (term, electorate) = (lead.term(), electorate.clone());
        let cluster = self.nodes[node].cluster;
        for to in 0..self.nodes.len() {
            if self.nodes[to].cluster != cluster {
                continue;
            }
            for delay in self.network.plan_delivery(node, to, &mut self.rng).arrivals {
                self.after(delay, Event::LeadAnnounced { node: to, term, electorate: electorate.clone() });
            }
        }
        Ok(())
    }

    fn on_lead_announced(
        &mut self,
        node: usize,
        term: Term,
        electorate: Electorate,
    ) -> Result<(), Violation> {
        self.feed_elector(node, ElectorInput::GossipedElectorate { term, electorate })?;
        let host = &mut self.nodes[node];
        if host.ledger.is_some() && host.known_term < term {
            host.known_term = term;
            self.feed_ledger(node, LedgerInput::LeadIs(term.owner))?;
        }
        Ok(())
    }

    /// Feeds the home the latest summary of each cluster, with its current age.
    fn refresh_clusters(&mut self) -> Result<(), Violation> {
        let now = self.now;
        let list = self.home.view.values().map(|(_, sent, facts)| ClusterFacts {
            carbon: None,
            taint: None,
            age: Micros(now - sent),
            reachable: now - sent < SUMMARY_AGE_MAX,
            ..facts.clone()
        });
        let mut list: Vec<_> = list.collect();
        match self.draw {
            Draw::Workloads => self.gossip_with_peer(&list)?,
            Draw::Manifests => {
                self.describe_clusters(&mut list);
                self.feed_peer(HomeInput::Clusters(self.clusters_seen_by_peer(list.clone())))?;
            }
        }
        self.feed_home(HomeInput::Clusters(list))
    }
}

fn cluster_name(cluster: u32) -> ClusterName {
    plain::label(["east", "west", "north"][cluster as usize])
}

fn elector_host(config: ElectorConfig, founds: bool) -> ElectorHost {
    let voter = Voter { member: config.lead.id, incarnation: Incarnation(1) };
    let disk = if founds { founding_journal(voter, Vec::new()) } else { Vec::new() };
    ElectorHost { config, elector: None, disk, life: Life::default() }
}

fn node_host(number: u32, cluster: u32, lease: LeaseConfig, rng: &mut fastrand::Rng) -> NodeHost {
    let name = NodeName::new(format!("n{number:x}")).unwrap_or_else(|_| unreachable!("an RFC 1123 label"));
    let disk = if rng.bool() { "ssd" } else { "hdd" };
    let capacity = Resources::new(MilliCpu(rng.u64(8..=20) * 100), Bytes(rng.u64(8..=20) * 100));
    NodeHost {
        config: LedgerConfig {
            id: member_id(number),
            name,
            labels: vec![("disk".into(), disk.into())],
            power: None,
            traits: NodeTraits { link: Some(BitsPerSecond(100)), ..NodeTraits::default() },
            lease,
            failover: None,
            first_nonce: 0,
        },
        cluster: cluster as usize,
        ledger: None,
        disk: Vec::new(),
        runtime: Runtime::default(),
        capacity,
        foreign: Resources::default(),
        life: Life::default(),
        boot: 0,
        known_term: Term::default(),
    }
}
