//! Tests of rest: the ledgers and electors of a cluster in virtual time, ticked only when they ask for it.

mod observed;
mod sources;
mod turnover;

use std::collections::BTreeMap;

use std::collections::{BTreeSet, VecDeque};

use codeco_protocol::ids::{
    AppName, AppUid, ClusterName, Incarnation, Namespace, NodeName, ReplicaId, ServiceName,
};
use codeco_protocol::messages::{Addressee, AppContext, ControlMessage};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;
use crate::election::elector::{Elector, ElectorConfig, ElectorInput, ElectorOutput, founding_journal};
use crate::election::electorate::Voter;
use crate::lead::{LeadConfig, LeadNote, LeadOutput};
use crate::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerNote, LedgerOutput, RuntimeFact};
use crate::rules::lease::LeaseConfig;

const LATENCY: Micros = Micros::from_millis(1);
const DETECTION: Micros = Micros::from_millis(1_700);
const HOME: MemberId = MemberId(10_000);

struct Node {
    ledger: Ledger,
    elector: Elector,
    elector_tick: BootTime,
}

#[derive(Debug, Default, Clone, Copy)]
struct Work {
    /// Batches of messages between two nodes. A remote call is one in each direction.
    batches: usize,
    ticks: usize,
    records: usize,
    leases: usize,
    reminders: usize,
}

#[derive(Default)]
struct Cluster {
    now: BootTime,
    nodes: BTreeMap<MemberId, Node>,
    seen: BTreeMap<MemberId, Seen>,
    is_crowded: bool,
    lives: Option<u64>,
    in_flight: VecDeque<(BootTime, MemberId, MemberId, ControlMessage)>,
    notes: Vec<LeadNote>,
    started: Vec<MemberId>,
    stopped: Vec<MemberId>,
    leases_ended: usize,
    work: Work,
}

fn id(number: usize) -> MemberId {
    MemberId(number as u128)
}

impl Cluster {
    /// Starts `size` nodes, of which the first leads, and runs until they have settled.
    fn settled(size: usize, lease_secs: u64) -> Self {
        let mut cluster = Self::started(size, lease_secs);
        cluster.run(Micros::from_secs(30 + 2 * lease_secs));
        (cluster.work, cluster.notes) = Default::default();
        cluster
    }

    fn started(size: usize, lease_secs: u64) -> Self {
        let duration = Micros::from_secs(lease_secs);
        let lease = LeaseConfig { duration, margin: Micros(duration.0 / 5), ..LeaseConfig::default() };
        let mut cluster = Self::default();
        (1..=size).for_each(|number| cluster.add(number, lease, None));
        cluster.tell_presence();
        cluster
    }

    fn add(&mut self, number: usize, lease: LeaseConfig, failover: Option<Micros>) {
        let (member, incarnation, seed) = (id(number), Incarnation(number as u128), number as u64);
        let config = LedgerConfig {
            id: member,
            name: NodeName::new(format!("n{number}")).unwrap(),
            labels: vec![("number".into(), number.to_string())],
            power: None,
            traits: Default::default(),
            lease,
            failover,
            first_nonce: seed << 32,
        };
        let ledger = Ledger::recover(config, &[], incarnation).0;
        let config =
            LeadConfig { failover, ..LeadConfig::new(member, ClusterName::new("east").unwrap(), lease) };
        let config = LeadConfig { restart_grace: failover.map_or(Micros(0), |_| lease.duration), ..config };
        let founder = Voter { member, incarnation };
        let disk = if number == 1 { founding_journal(founder, Vec::new()) } else { Vec::new() };
        let config = ElectorConfig::new(config, 0, seed);
        let elector = Elector::recover(config, &disk, incarnation, self.now).unwrap().0;
        self.nodes.insert(member, Node { ledger, elector, elector_tick: self.now });
        self.seen.insert(member, Seen::Alive(1));
        let capacity = Resources::new(MilliCpu(1_000), Bytes(1_000));
        self.feed_ledger(member, LedgerInput::Capacity { capacity, foreign: Resources::default() });
    }

    fn tell_presence(&mut self) {
        let presence = Presence::new(REST_INTERVAL, self.seen.clone()).crowded(self.is_crowded);
        let presence = Presence { lives: self.lives, ..presence };
        for member in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.feed_ledger(member, LedgerInput::Presence(presence.clone()));
            self.feed_elector(member, ElectorInput::Presence(presence.clone()));
        }
    }

    fn suspect(&mut self, number: usize) {
        self.seen.insert(id(number), Seen::Silent);
        self.tell_presence();
    }

    /// Kills nodes, and runs until the failure detector reports the first of them.
    fn kill(&mut self, numbers: &[usize]) {
        self.nodes.retain(|member, _| !numbers.iter().any(|number| id(*number) == *member));
        self.run(DETECTION);
        self.suspect(numbers[0]);
    }

    fn send(&mut self, from: MemberId, to: MemberId, message: ControlMessage) {
        let at = self.now + LATENCY;
        let mut just_sent = self.in_flight.iter().rev().take_while(|sent| sent.0 == at);
        let joins_batch = just_sent.any(|sent| (sent.1, sent.2) == (from, to));
        self.work.batches += usize::from(from != to && to != HOME && !joins_batch);
        self.work.reminders += usize::from(matches!(message, ControlMessage::Holds { .. }));
        self.in_flight.push_back((at, from, to, message));
    }

    fn feed_ledger(&mut self, member: MemberId, input: LedgerInput) {
        let (Some(node), mut out) = (self.nodes.get_mut(&member), Vec::new()) else { return };
        node.ledger.handle(self.now, input, &mut out);
        for output in out {
            match output {
                LedgerOutput::Send { to, message } => self.send(member, to, message),
                LedgerOutput::Journal(_) => self.work.records += 1,
                LedgerOutput::LeaseUntil(_) => self.work.leases += 1,
                LedgerOutput::Note(LedgerNote::LeaseEnded) => self.leases_ended += 1,
                LedgerOutput::Stop { replica, token } => {
                    self.stopped.push(member);
                    self.feed_ledger(
                        member,
                        LedgerInput::Runtime { replica, token, fact: RuntimeFact::Stopped },
                    );
                }
                LedgerOutput::Start(workload) => {
                    self.started.push(member);
                    let (replica, token, fact) = (workload.replica, workload.token, RuntimeFact::Ready);
                    self.feed_ledger(member, LedgerInput::Runtime { replica, token, fact });
                }
                _ => {}
            }
        }
    }

    fn feed_elector(&mut self, member: MemberId, input: ElectorInput) {
        let (Some(node), mut out) = (self.nodes.get_mut(&member), Vec::new()) else { return };
        node.elector.handle(self.now, input, &mut out);
        node.elector_tick = node.elector.next_tick(self.now);
        for output in out {
            match output {
                ElectorOutput::Send { to, message } => self.send(member, to, message),
                ElectorOutput::Journal(_) => self.work.records += 1,
                ElectorOutput::Lead(LeadOutput::Note(note)) => {
                    if matches!(note, LeadNote::TermStarted(_)) {
                        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                            self.feed_ledger(node, LedgerInput::LeadIs(member));
                        }
                    }
                    self.notes.push(note);
                }
                _ => {}
            }
        }
    }

    fn run(&mut self, span: Micros) {
        self.run_until(span, |_| false);
    }

    /// Runs for `span` at most, and returns the time after which `is_done` held.
    fn run_until(&mut self, span: Micros, is_done: impl Fn(&Self) -> bool) -> Option<Micros> {
        let start = self.now;
        while !is_done(self) {
            let ticks = self.nodes.values().map(|node| node.ledger.next_tick().min(node.elector_tick));
            let next = ticks.chain(self.in_flight.front().map(|sent| sent.0)).min().unwrap();
            self.now = next.clamp(self.now, start + span);
            if next > self.now {
                return None;
            }
            while let Some((_, from, to, message)) = self.in_flight.pop_front_if(|sent| sent.0 <= self.now) {
                match message.addressee() {
                    Addressee::Ledger => self.feed_ledger(to, LedgerInput::Message { from, message }),
                    _ => self.feed_elector(to, ElectorInput::Message { from, message }),
                }
            }
            for member in self.nodes.keys().copied().collect::<Vec<_>>() {
                if self.nodes[&member].ledger.next_tick() <= self.now {
                    self.work.ticks += 1;
                    self.feed_ledger(member, LedgerInput::Tick);
                }
                if self.nodes[&member].elector_tick <= self.now {
                    self.work.ticks += 1;
                    self.feed_elector(member, ElectorInput::Tick);
                }
            }
            assert!(self.nodes.values().filter(|node| node.elector.is_leading(self.now)).count() <= 1);
        }
        Some(self.now.since(start))
    }

    /// Offers the lead a replica that fits only on the node `number`.
    fn offer(&mut self, number: usize, partition: PartitionPolicy) {
        let mut message = self.offer_of(0, partition);
        if let ControlMessage::Offer { node_selector, .. } = &mut message {
            node_selector.push(("number".into(), number.to_string()));
        }
        self.feed_elector(id(1), ElectorInput::Message { from: HOME, message });
    }

    /// Returns the offer of the replica `index` to the first node.
    fn offer_of(&self, index: u32, partition: PartitionPolicy) -> ControlMessage {
        let (namespace, app) = (Namespace::new("default").unwrap(), AppName::new("a").unwrap());
        let spec = WorkloadSpec {
            namespace: namespace.clone(),
            app: app.clone(),
            generation: 1,
            containers: Vec::new(),
            restart: RestartPolicy::Always,
            stop_grace: Micros::from_secs(1),
            resources: Resources::new(MilliCpu(100), Bytes(100)),
            partition,
            pod_spec_json: String::new(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        };
        let context = AppContext {
            uid: AppUid(1),
            namespace,
            name: app,
            profile: Default::default(),
            channels: Vec::new(),
            demands: Default::default(),
        };
        ControlMessage::Offer {
            term: self.lead().lead().term(),
            epoch: Epoch { number: 1, owner: HOME },
            mandate: Default::default(),
            replica: ReplicaId { app: AppUid(1), service: ServiceName::new("db").unwrap(), index },
            spec,
            node_selector: Vec::new(),
            context,
            replace: Default::default(),
            replaces: None,
            rules: Default::default(),
        }
    }

    fn lead(&self) -> &Elector {
        &self.nodes[&id(1)].elector
    }

    fn has_lost_a_node(&self) -> bool {
        self.notes.iter().any(|note| matches!(note, LeadNote::NodeLost(_)))
    }

    fn has_new_lead(&self) -> bool {
        self.notes.iter().any(|note| matches!(note, LeadNote::TermStarted(_)))
    }
}

const MINUTE: Micros = Micros::from_secs(60);

#[test]
fn resting_minute_takes_a_few_calls_and_ticks_for_each_node_and_writes_nothing() {
    for size in [1, 10, 100] {
        let mut cluster = Cluster::settled(size, 2);
        let is_anyone_unready = |cluster: &Cluster| {
            !cluster.lead().is_in_charge(cluster.now)
                || cluster.nodes.values().any(|node| !node.ledger.is_in_touch(cluster.now))
        };
        assert_eq!(cluster.run_until(MINUTE, is_anyone_unready), None);
        let work = cluster.work;
        println!("{size} nodes: {work:?}");
        // Seven reports of each node, and six renewals with each of four voters.
        assert!(work.batches <= 2 * (7 * (size - 1) + 6 * (size - 1).min(4)), "{size}: {work:?}");
        assert!(work.ticks <= 14 * size, "{size}: {work:?}");
        assert_eq!((work.records, work.leases, cluster.leases_ended), (0, 0, 0));
        assert_eq!(cluster.notes, []);
    }
}

#[test]
fn jitter_wakes_no_node_but_a_new_round_trip_reaches_the_lead_at_once() {
    let mut cluster = Cluster::settled(3, 2);
    let mut known_after = |micros: u64| {
        cluster.feed_ledger(id(2), LedgerInput::RoundTrips(vec![(id(3), Micros(micros))]));
        cluster.run(Micros::from_millis(10));
        let (_, member) = cluster.lead().lead().members().find(|(node, _)| *node == id(2)).unwrap();
        member.facts.as_ref().unwrap().round_trips[0].1.0
    };
    assert_eq!([500, 900, 30_000, 33_000].map(&mut known_after), [500, 500, 30_000, 30_000]);
}

#[test]
fn fence_replica_starts_on_a_resting_node_within_round_trips_and_keeps_only_that_node_awake() {
    let mut cluster = Cluster::settled(10, 2);
    cluster.offer(8, PartitionPolicy::Fence);
    cluster.run(Micros(10 * LATENCY.0));
    assert_eq!(cluster.started, [id(8)]);
    let has_no_lease = |cluster: &Cluster| cluster.nodes[&id(8)].ledger.lease_until() <= cluster.now;
    assert_eq!(cluster.run_until(MINUTE, has_no_lease), None);
    let awake = cluster.lead().lead().members().filter(|(_, member)| !member.is_resting());
    assert_eq!(awake.map(|(node, _)| node).collect::<BTreeSet<_>>(), [id(8)].into());
    // The voters do not wait for the failure detector, so the lease outlasts the lead.
    cluster.nodes.remove(&id(1));
    assert_eq!(cluster.run_until(MINUTE, has_no_lease), None);
}

#[test]
fn resting_node_is_lost_as_long_after_its_death_as_one_with_a_lease() {
    for (lease_secs, expected_ms) in [(2, 2_420..2_700), (30, 36_300..36_700)] {
        let mut cluster = Cluster::settled(10, lease_secs);
        cluster.offer(8, PartitionPolicy::Autonomous);
        cluster.run(Micros::from_secs(25));
        assert!(cluster.started == [id(8)] && cluster.lead().is_resting());
        cluster.kill(&[8]);
        let after = cluster.run_until(MINUTE, Cluster::has_lost_a_node).unwrap();
        assert!(expected_ms.contains(&((DETECTION.0 + after.0) / 1_000)), "{after}");
    }
}

#[test]
fn silent_node_or_lead_is_replaced_even_if_the_failure_detector_sees_it_alive() {
    let mut cluster = Cluster::settled(10, 2);
    cluster.nodes.remove(&id(8));
    assert!(cluster.run_until(Micros::from_secs(33), Cluster::has_lost_a_node).is_some());
    cluster.run(MINUTE);
    assert!(cluster.lead().is_resting(), "a lost node does not keep the leader awake");
    cluster.nodes.remove(&id(1));
    assert!(cluster.run_until(Micros::from_secs(22), Cluster::has_new_lead).is_some());
}

#[test]
fn false_suspicion_loses_no_node_and_deposes_no_lead() {
    let mut cluster = Cluster::settled(10, 2);
    cluster.suspect(8);
    cluster.suspect(2);
    cluster.run(Micros::from_secs(5));
    let mut wrong = cluster.seen.clone();
    wrong.insert(id(1), Seen::Silent);
    cluster.feed_elector(id(3), ElectorInput::Presence(Presence::new(REST_INTERVAL, wrong)));
    cluster.run(MINUTE);
    assert_eq!((cluster.notes, cluster.leases_ended), (Vec::new(), 0));
}

#[test]
fn dead_resting_lead_is_replaced_as_soon_as_it_is_suspected() {
    let mut cluster = Cluster::settled(10, 2);
    cluster.kill(&[1]);
    assert!(cluster.run_until(Micros::from_millis(500), Cluster::has_new_lead).is_some());
    cluster.run(Micros::from_secs(10));
    assert!(cluster.nodes.values().any(|node| node.elector.is_resting()));
}

#[test]
fn resting_lead_without_a_majority_orders_nothing_and_steps_down() {
    let mut cluster = Cluster::settled(3, 2);
    cluster.nodes.retain(|member, _| *member == id(1));
    cluster.offer(1, PartitionPolicy::Fence);
    let has_stepped_down = |cluster: &Cluster| cluster.lead().elected_lead().is_none();
    assert!(cluster.run_until(Micros::from_secs(2), has_stepped_down).is_some());
    assert_eq!(cluster.started, []);
}

#[test]
fn brake_engages_although_only_one_of_many_deaths_is_detected() {
    let mut cluster = Cluster::settled(20, 2);
    let voters: Vec<_> = cluster.lead().electorate().unwrap().voters().map(|(v, _)| v.member).collect();
    let others: Vec<usize> = (1..=20).filter(|number| !voters.contains(&id(*number))).collect();
    cluster.kill(&others);
    cluster.run_until(MINUTE, Cluster::has_lost_a_node).unwrap();
    assert!(cluster.lead().lead().brake().is_some());
}

#[test]
fn voter_that_cannot_rest_keeps_its_leases_and_the_election_awake() {
    let mut cluster = Cluster::settled(3, 2);
    cluster.seen.remove(&id(3));
    cluster.tell_presence();
    cluster.run(Micros::from_secs(1));
    let has_lapsed = |cluster: &Cluster| {
        !cluster.lead().is_leading(cluster.now) || cluster.nodes[&id(3)].ledger.lease_until() <= cluster.now
    };
    assert_eq!(cluster.run_until(MINUTE, has_lapsed), None);
}

#[test]
fn electorate_of_a_large_cluster_grows_only_once_nodes_stop_missing_their_leases() {
    let mut cluster = Cluster::started(12, 2);
    let mut late = cluster.nodes.split_off(&id(3));
    cluster.run(Micros::from_secs(1));
    late.extend(cluster.nodes.remove_entry(&id(2)));
    cluster.run_until(MINUTE, Cluster::has_lost_a_node).unwrap();
    cluster.nodes.extend(late);
    (3..=12).for_each(|number| cluster.feed_ledger(id(number), LedgerInput::LeadIs(id(1))));
    let voters_after = |secs| {
        cluster.run(Micros::from_secs(secs));
        cluster.lead().electorate().unwrap().size()
    };
    assert_eq!([5, 10].map(voters_after), [1, 5]);
}

#[test]
fn lead_that_stalls_in_a_crowd_stays_lead_for_a_bounded_time() {
    let is_deposed = |is_crowded, seconds| {
        let mut cluster = Cluster::settled(5, 2);
        cluster.is_crowded = is_crowded;
        cluster.tell_presence();
        // A `fence` copy keeps the election from resting.
        cluster.offer(2, PartitionPolicy::Fence);
        cluster.run(Micros::from_secs(1));
        let stalled = cluster.nodes.remove(&id(1)).unwrap();
        cluster.run(Micros::from_secs(seconds));
        cluster.nodes.insert(id(1), stalled);
        cluster.run(Micros::from_secs(2));
        cluster.has_new_lead()
    };
    assert_eq!([is_deposed(false, 5), is_deposed(true, 5), is_deposed(true, 12)], [true, false, true]);
}

#[test]
fn lead_reminds_a_home_seldom_until_a_member_restarts() {
    let mut cluster = Cluster::settled(3, 2);
    cluster.lives = Some(1);
    cluster.tell_presence();
    cluster.offer(2, PartitionPolicy::Autonomous);
    cluster.run(Micros::from_secs(3_600));
    assert!((6..20).contains(&cluster.work.reminders), "{:?}", cluster.work);
    for lives in 2..5 {
        (cluster.lives, cluster.work) = (Some(lives), Work::default());
        cluster.tell_presence();
        assert!(cluster.run_until(Micros::from_secs(41), |cluster| cluster.work.reminders > 0).is_some());
        cluster.run(Micros::from_secs(1_000));
    }
}
