//! Tests of nodes that die, restart and are replaced, under a lease of 30 s and a failover time of 5 s.

use codeco_protocol::messages::ReplacePolicy;
use codeco_protocol::taints::{DELETED, Taint, TaintEffect, UNSCHEDULABLE};
use codeco_protocol::workload::PartitionPolicy::{Autonomous, Fence};

use super::*;
use crate::ledger::Maintenance;

const LEASE: LeaseConfig =
    LeaseConfig { duration: Micros::from_secs(30), drift_ppm: 10_000, margin: Micros::from_secs(6) };
const FAILOVER: Option<Micros> = Some(Micros::from_secs(5));
const SECOND: Micros = Micros::from_secs(1);

impl Cluster {
    /// Starts a node for each of these failover times, and runs until they have settled.
    fn of(failovers: &[Option<Micros>]) -> Self {
        let mut cluster = Self::default();
        (1..).zip(failovers).for_each(|(number, failover)| cluster.add(number, LEASE, *failover));
        cluster.tell_presence();
        cluster.run(MINUTE);
        cluster.notes.clear();
        cluster
    }

    fn join(&mut self, number: usize) {
        self.add(number, LEASE, FAILOVER);
        self.tell_presence();
        self.feed_ledger(id(number), LedgerInput::LeadIs(self.lead_id().unwrap()));
    }

    fn lead_id(&self) -> Option<MemberId> {
        self.nodes.iter().find(|(_, node)| node.elector.is_in_charge(self.now)).map(|(member, _)| *member)
    }

    fn elector(&self) -> &Elector {
        &self.nodes[&self.lead_id().unwrap()].elector
    }

    fn voters(&self) -> Vec<u128> {
        self.elector().electorate().unwrap().voters().map(|(voter, _)| voter.member.0).collect()
    }

    fn is_enrolled(&self, number: usize) -> bool {
        self.elector().lead().members().any(|(node, _)| node == id(number))
    }

    /// Has `offers` placed on the node `number`, while no other has room.
    fn fill(&mut self, number: usize, offers: Vec<ControlMessage>) {
        let others: Vec<MemberId> = self.nodes.keys().copied().filter(|other| *other != id(number)).collect();
        let set_foreign = |cluster: &mut Self, used| {
            for other in &others {
                let capacity = Resources::new(MilliCpu(1_000), Bytes(1_000));
                let foreign = Resources::new(MilliCpu(used), Bytes(used));
                cluster.feed_ledger(*other, LedgerInput::Capacity { capacity, foreign });
            }
            cluster.run(Micros::from_secs(20));
        };
        set_foreign(self, 1_000);
        let count = offers.len();
        offers
            .into_iter()
            .for_each(|message| self.feed_elector(id(1), ElectorInput::Message { from: HOME, message }));
        self.run(SECOND);
        set_foreign(self, 0);
        assert_eq!(std::mem::take(&mut self.started), vec![id(number); count]);
    }

    fn place_on(&mut self, number: usize, policies: &[PartitionPolicy]) {
        let offers = (0..).zip(policies).map(|(index, policy)| self.offer_of(index, *policy)).collect();
        self.fill(number, offers);
    }

    fn taint(&mut self, number: usize, key: &str) {
        let taint = Taint { key: key.into(), value: String::new(), effect: TaintEffect::NoSchedule };
        self.feed_ledger(id(number), LedgerInput::Taints(vec![taint]));
    }

    fn report_deleted(&mut self, number: usize) {
        self.feed_elector(self.lead_id().unwrap(), ElectorInput::DeletedNodes([id(number)].into()));
    }

    /// Runs for `seconds`, and asserts that the cluster is never without a lead for more than a few round trips.
    fn run_with_a_lead(&mut self, seconds: u64) {
        let end = self.now + Micros::from_secs(seconds);
        while self.run_until(end.since(self.now), |cluster| cluster.lead_id().is_none()).is_some() {
            let gap = self.run_until(Micros(20 * LATENCY.0), |cluster| cluster.lead_id().is_some());
            assert!(gap.is_some(), "no leader at {:?}", self.now);
        }
    }
}

#[test]
fn work_of_a_killed_node_or_lead_runs_elsewhere_within_eight_seconds_and_fence_copies_wait_for_the_lease() {
    for victim in [1, 2] {
        for policies in [&[Autonomous][..], &[Autonomous, Fence]] {
            let mut cluster = Cluster::of(&[FAILOVER; 3]);
            cluster.place_on(victim, policies);
            let (killed_at, lease_end) = (cluster.now, cluster.nodes[&id(victim)].ledger.lease_until());
            cluster.kill(&[victim]);
            cluster.run_until(MINUTE, |cluster| !cluster.started.is_empty()).unwrap();
            let took = cluster.now.since(killed_at);
            assert!(took < Micros::from_secs(8), "node {victim} with {policies:?}: {took}");
            if policies.contains(&Fence) {
                cluster.run_until(MINUTE, |cluster| cluster.started.len() == 2).unwrap();
                assert!(cluster.now >= lease_end + LEASE.margin);
            }
        }
    }
}

#[test]
fn new_lead_waits_for_the_lease_of_a_fence_copy_whose_replica_has_become_autonomous() {
    let mut cluster = Cluster::of(&[FAILOVER; 3]);
    cluster.place_on(1, &[Fence]);
    let mut message = cluster.offer_of(0, Autonomous);
    if let ControlMessage::Offer { spec, replace, replaces, .. } = &mut message {
        spec.generation = 2;
        *replace = ReplacePolicy::StopFirst;
        *replaces = Some(cluster.nodes[&id(1)].ledger.held_briefs()[0].token);
    }
    cluster.feed_elector(id(1), ElectorInput::Message { from: HOME, message });
    let has_new_version = |cluster: &Cluster| {
        cluster.nodes[&id(2)].elector.lead().mandates().all(|(_, mandate)| mandate.spec.generation == 2)
    };
    cluster.run_until(MINUTE, has_new_version).unwrap();
    assert_eq!(cluster.stopped, []);
    let lease_end = cluster.nodes[&id(1)].ledger.lease_until();
    cluster.kill(&[1]);
    cluster.run_until(MINUTE, |cluster| !cluster.started.is_empty()).unwrap();
    assert!(cluster.now >= lease_end + LEASE.margin);
}

#[test]
fn node_that_is_back_within_its_lease_keeps_its_fence_copy() {
    for victim in [1, 2] {
        let mut cluster = Cluster::of(&[FAILOVER; 3]);
        cluster.place_on(victim, &[Fence]);
        let paused = cluster.nodes.remove(&id(victim)).unwrap();
        cluster.run(Micros::from_secs(20));
        assert!(cluster.notes.iter().any(|note| matches!(note, LeadNote::NodeSilent(_))));
        let lead = cluster.lead_id().unwrap();
        cluster.nodes.insert(id(victim), paused);
        cluster.feed_ledger(id(victim), LedgerInput::LeadIs(lead));
        cluster.run(MINUTE);
        assert_eq!((cluster.started, cluster.stopped, cluster.leases_ended), (Vec::new(), Vec::new(), 0));
    }
}

#[test]
fn agent_that_stops_in_order_has_most_of_its_lease_left_and_nothing_moves() {
    for victim in [1, 2] {
        let mut cluster = Cluster::of(&[FAILOVER; 3]);
        cluster.place_on(victim, &[Autonomous, Fence]);
        let has_little_left = |cluster: &Cluster| {
            cluster.nodes[&id(victim)].ledger.lease_until() < cluster.now + Micros::from_secs(28)
        };
        assert_eq!(cluster.run_until(MINUTE, has_little_left), None);
        let stopped = cluster.nodes.remove(&id(victim)).unwrap();
        cluster.seen.insert(id(victim), Seen::Left);
        cluster.tell_presence();
        cluster.run(Micros::from_secs(27));
        let lead = cluster.lead_id().unwrap();
        cluster.nodes.insert(id(victim), stopped);
        cluster.seen.insert(id(victim), Seen::Alive(2));
        cluster.tell_presence();
        cluster.feed_ledger(id(victim), LedgerInput::LeadIs(lead));
        cluster.run(MINUTE);
        assert_eq!((cluster.started, cluster.stopped, cluster.leases_ended), (Vec::new(), Vec::new(), 0));
    }
}

#[test]
fn all_agents_stop_in_turn_and_there_is_always_a_lead() {
    for size in [3, 5] {
        let mut cluster = Cluster::of(&vec![FAILOVER; size]);
        // The lead stops each time, also one that has handed over a moment ago.
        for life in 2..8 {
            let old = cluster.lead_id().unwrap();
            cluster.feed_elector(old, ElectorInput::Stopping);
            cluster.run_with_a_lead(1);
            assert_ne!(cluster.lead_id(), Some(old), "{size} nodes");
            let mut stopped = cluster.nodes.remove(&old).unwrap();
            cluster.seen.insert(old, Seen::Left);
            cluster.tell_presence();
            cluster.run_with_a_lead(4);
            stopped.elector.forget_stop();
            cluster.nodes.insert(old, stopped);
            cluster.seen.insert(old, Seen::Alive(life));
            cluster.tell_presence();
            cluster.feed_ledger(old, LedgerInput::LeadIs(cluster.lead_id().unwrap()));
            cluster.run_with_a_lead(2);
        }
    }
}

#[test]
fn node_without_the_option_is_not_lost_for_asking_seldom() {
    let mut cluster = Cluster::of(&[FAILOVER, None, None]);
    cluster.place_on(2, &[Autonomous, Fence]);
    cluster.notes.clear();
    cluster.run_with_a_lead(120);
    assert_eq!((cluster.notes, cluster.leases_ended), (Vec::new(), 0));
}

#[test]
fn all_nodes_are_replaced_in_turn_and_there_is_always_a_lead() {
    for (size, adds_first) in [(1, true), (2, true), (3, true), (5, true), (9, true), (2, false), (3, false)]
    {
        let mut cluster = Cluster::of(&vec![FAILOVER; size]);
        for old in 1..=size {
            if adds_first {
                cluster.join(size + old);
                cluster.run_with_a_lead(2);
            }
            cluster.taint(old, UNSCHEDULABLE);
            cluster.run_with_a_lead(3);
            assert_ne!(cluster.lead_id(), Some(id(old)), "{size} nodes");
            cluster.taint(old, DELETED);
            cluster.run_with_a_lead(3);
            assert!(!cluster.voters().contains(&id(old).0), "{size} nodes: {:?}", cluster.voters());
            cluster.nodes.remove(&id(old));
            cluster.suspect(old);
            if !adds_first {
                cluster.join(size + old);
            }
            cluster.run_with_a_lead(2);
        }
        cluster.run_with_a_lead(60);
        assert_eq!(cluster.voters().len(), [1, 3, 5][usize::from(size >= 3) + usize::from(size >= 9)]);
    }
}

#[test]
fn nothing_moves_among_nodes_that_are_all_cordoned_or_back_to_one_that_is_open_again() {
    let mut cluster = Cluster::of(&[FAILOVER; 4]);
    let state = |cluster: &Cluster| (cluster.lead_id(), cluster.elector().electorate().cloned());
    let set_all = |cluster: &mut Cluster, maintenance| {
        (1..=4).for_each(|number| cluster.feed_ledger(id(number), LedgerInput::Maintenance(maintenance)));
        cluster.run_with_a_lead(5);
    };
    for maintenance in [Maintenance::Cordoned, Maintenance::Open] {
        set_all(&mut cluster, maintenance);
        let before = state(&cluster);
        cluster.run_with_a_lead(600);
        assert_eq!(state(&cluster), before);
        assert!(cluster.elector().is_resting());
    }
}

#[test]
fn silent_voter_is_replaced_after_thirty_failover_times_and_a_forgotten_one_at_once() {
    let mut cluster = Cluster::of(&[FAILOVER; 5]);
    cluster.kill(&[2]);
    cluster.run_with_a_lead(170);
    assert_eq!(cluster.voters(), [1, 3, 4]);
    cluster.kill(&[3]);
    cluster.run_with_a_lead(45);
    let mut out = Vec::new();
    let (now, lead) = (cluster.now, &mut cluster.nodes.get_mut(&id(1)).unwrap().elector);
    assert_eq!(
        lead.command(now, &mut out, |lead, now, out| lead.forget(now, id(3), false, out)),
        Some(Ok(()))
    );
    cluster.feed_elector(id(1), ElectorInput::Tick);
    cluster.run_with_a_lead(3);
    assert_eq!(cluster.voters(), [1, 4, 5]);
}

#[test]
fn deleted_node_loses_its_vote_at_once_is_forgotten_after_its_lease_and_may_come_back() {
    let mut cluster = Cluster::of(&[FAILOVER; 4]);
    cluster.place_on(2, &[Fence]);
    cluster.report_deleted(2);
    cluster.run(SECOND);
    assert_eq!(cluster.voters(), [1, 2, 3], "a node that answers speaks for itself");
    let cut_off = cluster.nodes.remove(&id(2)).unwrap();
    cluster.run(Micros::from_secs(8));
    cluster.report_deleted(2);
    cluster.run(Micros::from_secs(2));
    assert_eq!(cluster.voters(), [1, 3, 4]);
    cluster.run_until(MINUTE, |cluster| !cluster.is_enrolled(2) || !cluster.started.is_empty()).unwrap();
    assert!(cluster.now >= cut_off.ledger.lease_until() + LEASE.margin);
    cluster.run(SECOND);
    assert_eq!(cluster.nodes[&id(3)].elector.lead().forgotten_nodes().collect::<Vec<_>>(), [id(2)]);
    cluster.nodes.insert(id(2), cut_off);
    cluster.run(Micros::from_secs(5));
    assert!(cluster.is_enrolled(2));
    assert_eq!(cluster.elector().lead().forgotten_nodes().count(), 0);
    assert_eq!(cluster.nodes[&id(2)].ledger.held_briefs(), []);
}

#[test]
fn deleted_node_is_kept_while_a_replica_has_its_data_there() {
    let mut cluster = Cluster::of(&[FAILOVER; 3]);
    let mut message = cluster.offer_of(0, Autonomous);
    if let ControlMessage::Offer { spec, .. } = &mut message {
        spec.pod_spec_json = r#"{"volumes":[{"name":"v","hostPath":{"path":"/srv"}}],
            "containers":[{"name":"c","volumeMounts":[{"name":"v","mountPath":"/srv"}]}]}"#
            .into();
    }
    cluster.fill(2, vec![message]);
    cluster.kill(&[2]);
    cluster.run(Micros::from_secs(10));
    cluster.report_deleted(2);
    cluster.run_with_a_lead(120);
    assert!(cluster.is_enrolled(2) && cluster.started.is_empty());
    assert_eq!(cluster.notes.iter().filter(|note| matches!(note, LeadNote::DeletedNodeKept(..))).count(), 1);
}
