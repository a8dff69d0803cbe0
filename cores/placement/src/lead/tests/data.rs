//! Tests of replicas with data. Each begins with a copy that has served on `N1`, which has since become the worse
//! of two nodes. A number after a node is its free millicores.

use codeco_protocol::api::{API_VERSION, DataPolicy, Each, load_manifests};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::claims::{Claims, NeededClaims};
use codeco_protocol::demands::{PlaceRules, SpreadLimits};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{Demand, DrainOutlook, Rejection};
use codeco_protocol::resources::PODS;

use super::*;
#[cfg(debug_assertions)]
use crate::rules::Rule;
use crate::testing::{CLAIM, HOST_PATH, pod_with, through_a_file};

mod lease_free;
mod returning;

type Sent = Vec<(MemberId, M)>;

fn with_volume(source: &str) -> WorkloadSpec {
    WorkloadSpec { pod_spec_json: pod_with(source), ..spec(1, PartitionPolicy::Fence) }
}

/// Unlike a `fence` copy with data, an `autonomous` one need not be proven to have ended.
fn autonomous(spec: WorkloadSpec) -> WorkloadSpec {
    WorkloadSpec { partition: PartitionPolicy::Autonomous, ..spec }
}

/// Returns the copies that lease grants order to stop.
fn revoked(sent: &Sent) -> Vec<(NodeId, Token)> {
    let of_grant = |(node, message): &(MemberId, M)| match message.plain() {
        M::LeaseGrant { revoke, .. } => revoke.iter().map(|(_, token)| (*node, *token)).collect(),
        _ => Vec::new(),
    };
    sent.iter().flat_map(of_grant).collect()
}

/// A lead, with the home and the two nodes of one replica.
struct Site {
    harness: Harness,
    /// The specification that the home offers.
    spec: WorkloadSpec,
    mandate: u64,
    /// The facts of the nodes that are on.
    nodes: BTreeMap<NodeId, NodeFacts>,
    /// The node and the token of the running copy.
    copy: Option<(NodeId, Token)>,
    /// The specification with which that copy was started.
    copy_spec: WorkloadSpec,
}

impl Site {
    /// Returns a site whose replica has a copy on `N1` that is not ready yet.
    fn starting(spec: WorkloadSpec, adjust: impl Fn(&mut NodeFacts)) -> Self {
        let mut nodes = BTreeMap::from([(N1, facts(N1, 1_000)), (N2, facts(N2, 800))]);
        nodes.values_mut().for_each(adjust);
        let copy_spec = spec.clone();
        let mut site =
            Self { harness: Harness::with_nodes(), spec, mandate: 1, nodes, copy: None, copy_spec };
        assert_eq!(site.start_next(), Some(N1));
        site.facts_of(N1).free = size(300);
        site
    }

    fn serving(spec: WorkloadSpec) -> Self {
        let mut site = Self::starting(spec, |_| {});
        site.step();
        site
    }

    fn facts_of(&mut self, node: NodeId) -> &mut NodeFacts {
        self.nodes.get_mut(&node).unwrap()
    }

    fn drain(&mut self, node: NodeId) {
        let facts = self.facts_of(node);
        facts.cordoned = true;
        facts.draining = true;
    }

    /// Lets half a second pass, in which the nodes report, their copy is ready, and the home repeats its offer.
    fn step(&mut self) -> Sent {
        self.harness.now = self.harness.now + Micros::from_millis(500);
        let mut sent = Sent::new();
        let term = self.harness.lead.term();
        let order = ReportOrder::default();
        for (node, facts) in self.nodes.clone() {
            let held: Vec<_> =
                self.copy.iter().filter(|(on, _)| *on == node).map(|(_, it)| brief(*it)).collect();
            let request = M::LeaseRequest {
                nonce: 0,
                term_seen: term,
                incarnation: facts.incarnation,
                facts: Some(facts.clone()),
                held: held.clone(),
                order,
            };
            sent.extend(self.harness.receive(node, request));
            if sent.iter().any(|(to, message)| *to == node && matches!(message, M::Fence { .. })) {
                let held = held
                    .into_iter()
                    .map(|brief| HeldReplica { brief, spec: self.copy_spec.clone() })
                    .collect();
                sent.extend(self.harness.receive(node, M::Report { term, facts, held, order }));
            }
        }
        let mut offer = self.harness.offer(self.mandate, 0, PartitionPolicy::Fence);
        if let M::Offer { spec, .. } = &mut offer {
            *spec = self.spec.clone();
        }
        sent.extend(self.harness.receive(HOME, offer));
        self.confirm_ends(&sent);
        sent
    }

    /// Has the nodes that are on answer the orders to close copies that they no longer have.
    fn confirm_ends(&mut self, sent: &Sent) {
        for (node, token) in revoked(sent) {
            if let Some(facts) = self.nodes.get(&node).filter(|_| self.copy != Some((node, token))) {
                let (reason, free) = (ClosedReason::AlreadyClosed, facts.free.clone());
                self.harness.receive(node, M::Closed { replica: replica(), token, reason, free });
            }
        }
    }

    /// Ends the copy.
    fn close(&mut self, reason: ClosedReason) -> Sent {
        let (node, token) = self.copy.take().unwrap();
        let free = self.facts_of(node).free.plus(&size(100));
        self.harness.receive(node, M::Closed { replica: replica(), token, reason, free })
    }

    /// Obeys the lead for up to half a minute, until it has started a copy. Returns that copy's node.
    fn start_next(&mut self) -> Option<NodeId> {
        for _ in 0..60 {
            if matches!(self.harness.stage(), Stage::Closing(_)) {
                self.close(ClosedReason::Stopped);
            }
            if let Stage::Reserving(p) = self.harness.stage() {
                self.harness.receive(p.node, M::Reserved { replica: replica(), token: p.token });
                self.harness.receive(p.node, M::Committed { replica: replica(), token: p.token });
                self.copy = Some((p.node, p.token));
                self.copy_spec = self.spec.clone();
                return Some(p.node);
            }
            self.step();
        }
        None
    }

    /// Switches a node off, which ends its copy. Returns its facts.
    fn switch_off(&mut self, node: NodeId) -> NodeFacts {
        self.copy.take_if(|(on, _)| *on == node);
        self.nodes.remove(&node).unwrap()
    }

    /// Replaces the lead by one that has only read the compacted journal.
    fn elect_another(&mut self) {
        let snapshot = self.harness.lead.snapshot();
        assert_eq!(Lead::recover(config(), &self.harness.journal).snapshot(), snapshot);
        assert!(
            !snapshot.iter().any(|record| matches!(record, LeadRecord::Extended { .. })),
            "0.2.0 reads it"
        );
        self.harness = Harness::from_journal(through_a_file(&snapshot));
    }

    /// Replaces the lead by one whose predecessor has journalled no node of any data.
    fn elect_after_0_2_0(&mut self) {
        let mut journal = self.harness.lead.snapshot();
        for record in &mut journal {
            if let LeadRecord::Mandated { spec, .. } = record {
                assert!(spec.take_data_node().is_some());
            }
        }
        self.harness = Harness::from_journal(journal);
    }

    fn has_mandate(&self) -> bool {
        self.harness.lead.mandates().next().is_some()
    }

    /// Returns the events about data.
    fn events(&self) -> Vec<String> {
        let text = |note: &LeadNote| match note {
            LeadNote::AwaitsData(_, data) => Some(format!("awaits {} on {}", data.volumes, data.node)),
            LeadNote::DataLeft(_, data, to) => {
                let to = to.as_ref().map_or("another cluster", NodeName::as_str);
                Some(format!("leaves {} on {} for {to}", data.volumes, data.node))
            }
            _ => None,
        };
        self.harness.notes.iter().filter_map(text).collect()
    }
}

#[test]
fn change_or_restart_keeps_a_replica_with_its_data() {
    for source in [CLAIM, HOST_PATH] {
        for partition in [PartitionPolicy::Fence, PartitionPolicy::Autonomous] {
            let next_node = || {
                let mut site = Site::serving(WorkloadSpec { partition, ..with_volume(source) });
                site.spec.generation += 1;
                (site.start_next(), site.events())
            };
            assert_eq!(next_node(), (Some(N1), vec![]), "{source}, {partition:?}");
            #[cfg(debug_assertions)]
            assert_eq!(Rule::DataHoldsItsNode.with_disabled(next_node), (Some(N2), vec![]));
        }
    }
}

#[test]
fn successor_gets_the_room_of_the_stopped_copy_without_a_wait() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.facts_of(N1).free = size(0);
    site.spec.generation += 1;
    site.step();
    assert_eq!(find_reserve(&site.close(ClosedReason::Stopped)).map(|(node, _)| node), Some(N1));
}

#[test]
fn version_that_is_too_large_for_the_node_of_the_data_stops_nothing() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.spec = WorkloadSpec { generation: 2, resources: size(700), ..site.spec };
    assert_eq!(site.start_next(), None);
    assert!(site.copy.is_some());
    let stays = |m: &M| matches!(m, M::Accepted { leaving: DrainOutlook::NotDraining, .. });
    assert!(any_sent(&site.step(), stays), "its home is not told to find another cluster");
    assert_eq!(
        reported_wait(&site.step()).unwrap(),
        "its replacement waits: its data is on node n1, which cannot take the next copy: \
         not enough cpu: wants 700m, 400m free"
    );
    site.facts_of(N1).free = size(600);
    assert_eq!(site.start_next(), Some(N1));
}

#[test]
fn bad_version_and_its_rollback_stay_with_the_data() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.spec.generation += 1;
    for _ in 0..4 {
        assert_eq!(site.start_next(), Some(N1));
        site.close(ClosedReason::Rejected("no such program".into()));
    }
    site.spec.generation += 1;
    assert_eq!(site.start_next(), Some(N1));
    assert_eq!(site.harness.lead.mandates().next().unwrap().1.placed.generation, 3);
}

#[test]
fn rollback_of_a_version_without_volumes_returns_to_the_data() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.spec = spec(2, PartitionPolicy::Fence);
    assert_eq!(site.start_next(), Some(N2));
    site.step();
    site.spec = WorkloadSpec { generation: 3, ..with_volume(CLAIM) };
    assert_eq!(site.start_next(), Some(N1));
}

#[test]
fn replica_waits_for_its_rebooting_node_under_the_same_lead_or_a_new_one() {
    for has_new_lead in [false, true] {
        let mut site = Site::serving(with_volume(HOST_PATH));
        let facts = site.switch_off(N1);
        if has_new_lead {
            site.elect_another();
        }
        assert_eq!(site.start_next(), None);
        assert_eq!(site.events(), ["awaits host path /srv/db on n1"]);
        let has_no_copy = |m: &M| matches!(m, M::Accepted { run: RunPhase::Waiting, token, .. } if token.term == Term::default());
        assert!(any_sent(&site.step(), has_no_copy), "the mandate stays, and its home knows that it waits");
        site.nodes.insert(N1, NodeFacts { free: size(0), ..facts });
        assert_eq!(site.start_next(), None, "it waits for room, too");
        site.facts_of(N1).free = size(100);
        assert_eq!(site.start_next(), Some(N1));
    }
}

#[test]
fn new_lead_between_the_stop_and_the_start_knows_the_node() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.spec.generation += 1;
    site.step();
    site.close(ClosedReason::Stopped);
    site.elect_another();
    assert_eq!(site.start_next(), Some(N1));
}

#[test]
fn upgraded_lead_learns_the_node_from_the_running_copy_and_leaves_it_alone() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.elect_after_0_2_0();
    assert_eq!(site.start_next(), None);
    assert!(site.copy.is_some());
    site.switch_off(N1);
    assert_eq!(site.start_next(), None);
    assert_eq!(site.events(), ["awaits claim books on n1"]);
}

#[test]
fn change_that_is_under_way_at_an_upgrade_stays_with_the_data() {
    for partition in [PartitionPolicy::Fence, PartitionPolicy::Autonomous] {
        let mut site = Site::serving(WorkloadSpec { partition, ..with_volume(CLAIM) });
        site.spec = WorkloadSpec { generation: 2, resources: size(700), ..site.spec };
        site.step();
        site.elect_after_0_2_0();
        assert_eq!(site.start_next(), None, "{partition:?}: only the other node has room");
        site.facts_of(N1).free = size(600);
        assert_eq!(site.start_next(), Some(N1));
    }
}

#[test]
fn replica_of_a_forgotten_node_prefers_the_machine_that_has_its_name() {
    const N3: NodeId = MemberId(3);
    let mut site = Site::serving(with_volume(CLAIM));
    let NodeFacts { name, .. } = site.switch_off(N1);
    site.nodes.insert(N3, NodeFacts { name, ..facts(N3, 300) });
    assert_eq!(site.start_next(), None, "its disk may be new");
    forget_node(&mut site.harness, N1, false).unwrap();
    assert_eq!(site.start_next(), Some(N3));
}

#[test]
fn drain_stops_the_copy_and_the_replica_returns_after_it() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    site.drain(N1);
    assert_eq!(site.start_next(), None);
    assert!(site.copy.is_none() && site.has_mandate());
    assert_eq!(site.events(), ["awaits host path /srv/db on n1"]);
    assert_eq!(reported_wait(&site.step()).unwrap(), "it waits for its data (host path /srv/db) on node n1");
    site.nodes.insert(N1, facts(N1, 300));
    assert_eq!(site.start_next(), Some(N1));
    assert_eq!(reported_wait(&site.step()), None);
}

#[test]
fn drain_moves_a_replica_that_hands_over_a_checkpoint() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    for (from, to) in [(N1, N2), (N2, N1)] {
        site.drain(from);
        site.step();
        let (_, token) = site.copy.unwrap();
        let reference = Reference::read(b"7").unwrap();
        site.harness.receive(from, M::Left { replica: replica(), token, reference });
        assert_eq!(site.start_next(), Some(to));
        site.nodes.insert(from, facts(from, 900));
        site.step();
    }
    assert_eq!(
        site.events(),
        ["leaves host path /srv/db on n1 for n2", "leaves host path /srv/db on n2 for n1"]
    );
}

#[test]
fn drain_does_not_move_a_replica_that_has_run_since_its_checkpoint() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    site.drain(N1);
    site.step();
    let (_, token) = site.copy.unwrap();
    let reference = Reference::read(b"7").unwrap();
    site.harness.receive(N1, M::Left { replica: replica(), token, reference });
    assert_eq!(site.start_next(), Some(N2));
    site.nodes.insert(N1, facts(N1, 900));
    site.step();

    // This copy writes newer data, and stops without a checkpoint of its own.
    site.drain(N2);
    assert_eq!(site.start_next(), None);
    site.nodes.insert(N2, facts(N2, 300));
    assert_eq!(site.start_next(), Some(N2));
}

#[test]
fn owners_word_lets_a_waiting_replica_start_elsewhere_with_an_event() {
    let words: [fn(&mut Site); 2] = [
        |site| forget_node(&mut site.harness, N1, false).unwrap(),
        |site| {
            site.spec.generation += 1;
            site.spec.set_data_policy(DataPolicy::LeaveBehind).unwrap();
        },
    ];
    for word in words {
        let mut site = Site::serving(autonomous(with_volume(CLAIM)));
        site.switch_off(N1);
        assert_eq!(site.start_next(), None);
        word(&mut site);
        assert_eq!(site.start_next(), Some(N2));
        assert_eq!(site.events(), ["awaits claim books on n1", "leaves claim books on n1 for n2"]);
    }
}

#[test]
fn replica_that_may_leave_its_data_does_so_only_if_it_must() {
    let mut spec = with_volume(CLAIM);
    spec.set_data_policy(DataPolicy::LeaveBehind).unwrap();
    let mut site = Site::serving(spec);
    site.spec.generation += 1;
    assert_eq!(site.start_next(), Some(N1));
    site.switch_off(N1);
    site.facts_of(N2).free = size(0);
    assert_eq!(site.start_next(), None);
    assert!(!site.has_mandate());
    assert_eq!(site.events(), ["leaves claim books on n1 for another cluster"]);
}

#[test]
fn node_on_which_no_copy_has_served_does_not_hold_the_replica() {
    let mut site = Site::starting(autonomous(with_volume(CLAIM)), |_| {});
    site.close(ClosedReason::Rejected("this node has no such claim".into()));
    assert_eq!(site.start_next(), Some(N2));
    assert_eq!(site.events(), [""; 0]);
    // This copy has started, and may have written something.
    site.switch_off(N2);
    site.elect_another();
    assert_eq!(site.start_next(), Some(N1));
    assert_eq!(site.events(), ["leaves claim books on n2 for n1"]);
}

#[test]
fn copy_without_volumes_ties_its_replica_to_no_node() {
    let mut site = Site::starting(with_volume(CLAIM), |_| {});
    site.facts_of(N2).cordoned = true;
    site.spec = spec(2, PartitionPolicy::Fence);
    site.copy = None;
    site.step();
    site.copy = site.harness.stage().placement().map(|copy| (copy.node, copy.token));
    assert_eq!(site.start_next(), Some(N1));
    site.step();
    site.facts_of(N2).cordoned = false;
    site.facts_of(N1).cordoned = true;
    site.spec = WorkloadSpec { generation: 3, ..with_volume(CLAIM) };
    assert_eq!(site.start_next(), Some(N2));
}

#[test]
fn claim_on_kubernetes_may_follow_its_pod_but_not_out_of_the_cluster() {
    let serving_on_kubernetes = |source| {
        let mut site = Site::starting(with_volume(source), |facts| {
            facts.capacity.extended.insert(PODS.into(), 110);
        });
        site.step();
        site.switch_off(N1);
        site
    };
    assert_eq!(serving_on_kubernetes(HOST_PATH).start_next(), None);
    let mut site = serving_on_kubernetes(CLAIM);
    assert_eq!(site.start_next(), Some(N2));
    assert_eq!(site.events(), [""; 0], "a node starts it only with its volume");
    for _ in 0..4 {
        site.close(ClosedReason::Rejected(Rejection::NoVolume("it is elsewhere".into())));
        assert_eq!(site.start_next(), Some(N2), "the mandate is not handed back");
    }
}

#[test]
fn replica_that_was_scaled_away_returns_to_its_data() {
    let mut site = Site::serving(with_volume(CLAIM));
    site.harness.send_recall(1);
    site.close(ClosedReason::Stopped);
    assert!(!site.has_mandate());
    site.elect_another();
    assert_eq!(pod_specs(&site.harness.journal), [""], "the journal does not keep the workload");
    site.mandate = 2;
    assert_eq!(site.start_next(), Some(N1));
    site.elect_another();
}

#[test]
fn adopter_that_repeats_a_returned_assignment_is_refused_only_if_no_data_is_here() {
    for has_served in [true, false] {
        let mut spec = with_volume(HOST_PATH);
        spec.partition = PartitionPolicy::Autonomous;
        let mut site =
            if has_served { Site::serving(spec.clone()) } else { Site::starting(spec.clone(), |_| {}) };
        site.harness.send_recall(1);
        site.close(ClosedReason::Stopped);
        let adopter = Epoch { number: EPOCH.number + 1, owner: MemberId(8) };
        let mut offer = site.harness.offer(1, 1, PartitionPolicy::Autonomous);
        if let M::Offer { epoch, spec: offered, context, .. } = &mut offer {
            (*epoch, *offered) = (adopter, spec);
            context.demands.adopt_after = Some(Micros::from_secs(2));
        }
        // The first answer may be lost.
        for _ in 0..2 {
            let sent = site.harness.receive(adopter.owner, offer.clone());
            match sent[..] {
                [(_, M::Returned { .. })] => assert!(has_served),
                [(_, M::Declined { .. })] => assert!(!has_served),
                _ => panic!("{sent:?}"),
            }
        }
    }
}

#[test]
fn adopter_that_gives_the_cluster_another_index_finds_its_data() {
    let mut per_cluster = with_volume(HOST_PATH);
    per_cluster.settings_mut().each = Some(Each::Cluster);
    let mut site = Site::serving(per_cluster.clone());
    site.harness.send_recall(1);
    site.close(ClosedReason::Stopped);
    let adopter = Epoch { number: EPOCH.number + 1, owner: MemberId(8) };
    let mut data_node_of = |index| {
        let id = ReplicaId { index, ..replica() };
        let mut offer = site.harness.offer(1, 1, PartitionPolicy::Fence);
        if let M::Offer { epoch, replica, spec, .. } = &mut offer {
            (*epoch, *replica, *spec) = (adopter, id.clone(), per_cluster.clone());
        }
        site.harness.receive(adopter.owner, offer);
        site.harness.lead.tied_node(&id).map(|node| node.id)
    };
    assert_eq!(data_node_of(1), Some(N1));
    assert_eq!(data_node_of(2), None, "the data has one successor");
}

/// Returns the pod specs that a journal holds.
fn pod_specs(journal: &[LeadRecord]) -> Vec<&str> {
    let pod_specs = journal.iter().filter_map(|record| match record {
        LeadRecord::Mandated { spec, .. } => Some(spec.pod_spec_json.as_str()),
        _ => None,
    });
    pod_specs.collect()
}

#[test]
fn rebalancing_does_not_move_a_replica_with_data() {
    let mut site =
        Site::serving(WorkloadSpec { partition: PartitionPolicy::Autonomous, ..with_volume(CLAIM) });
    let now = site.harness.now;
    let survey = site.harness.lead.survey(now);
    assert!(!survey.running[0].may_move);
    assert_eq!(survey.with_data[&replica()].to_string(), "claim books");
    let (_, token) = site.copy.unwrap();
    site.harness
        .lead
        .transfer(now, vec![Transfer { replica: replica(), token, to: N2, gain: None }])
        .unwrap();
    assert_eq!(site.start_next(), None);
}

#[test]
fn preempted_replica_waits_for_room_beside_its_data() {
    let mut site =
        Site::serving(WorkloadSpec { partition: PartitionPolicy::Autonomous, ..with_volume(CLAIM) });
    let (_, token) = site.copy.unwrap();
    let class = codeco_protocol::demands::Priority::Gold;
    let victim = Preemption { replica: replica(), token, in_favour_of: String::new(), class };
    site.harness.lead.preempt(site.harness.now, &[victim], &mut vec![]);
    site.facts_of(N1).free = size(0);
    assert_eq!(site.start_next(), None);
    assert!(site.copy.is_none() && site.has_mandate());
    site.facts_of(N1).free = size(100);
    assert_eq!(site.start_next(), Some(N1));
}

#[test]
fn replica_that_waits_for_its_data_keeps_its_share_of_that_node() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    site.facts_of(N2).cordoned = true;
    let (token, class) = (site.copy.unwrap().1, codeco_protocol::demands::Priority::Gold);
    let victim = Preemption { replica: replica(), token, in_favour_of: String::new(), class };
    site.harness.lead.preempt(site.harness.now, &[victim], &mut vec![]);
    site.facts_of(N1).free = size(0);
    assert_eq!(site.start_next(), None);
    let M::Offer { context, .. } = site.harness.offer(1, 1, PartitionPolicy::Fence) else { unreachable!() };
    for (per_node, gets_bid) in [(2, true), (1, false)] {
        let spread = SpreadLimits { per_node: Some(per_node), ..SpreadLimits::default() };
        let sibling = Demand {
            replica: ReplicaId { index: 1, ..replica() },
            resources: size(0),
            node_selector: vec![],
            rules: PlaceRules { spread, ..PlaceRules::default() },
            has_fence_policy: true,
        };
        let request = M::BidRequest { request: 1, context: context.clone(), demands: vec![sibling] };
        let sent = site.harness.receive(HOME, request);
        let [(_, M::Bid { lines, .. })] = &sent[..] else { panic!("{sent:?}") };
        assert_eq!(lines[0].answer.is_ok(), gets_bid, "{lines:?}");
    }
}

/// Returns the nodes on which the planner may make room for a replica whose copy has ended in a full cluster.
fn nodes_to_clear(adjust: impl Fn(&mut NodeFacts)) -> Option<Vec<bool>> {
    let mut site = Site::starting(with_volume(CLAIM), adjust);
    site.step();
    site.spec = WorkloadSpec { generation: 2, resources: size(400), ..site.spec };
    site.step();
    site.nodes.values_mut().for_each(|facts| facts.free = size(0));
    site.step();
    assert_eq!(site.start_next(), None);
    assert!(site.copy.is_none() && site.has_mandate());
    let survey = site.harness.lead.survey(site.harness.now);
    let allowed = survey.waiting.first().map(|waiting| survey.services[waiting.service].nodes.clone());
    assert_eq!(site.harness.lead.needs_room(site.harness.now), allowed.is_some());
    site.facts_of(N1).free = size(400);
    assert_eq!(site.start_next(), Some(N1));
    assert!(!site.harness.lead.needs_room(site.harness.now));
    allowed
}

#[test]
fn room_is_made_for_a_waiting_replica_where_it_reaches_its_data() {
    assert_eq!(nodes_to_clear(|_| {}), Some(vec![true, false]));
    let on_kubernetes = nodes_to_clear(|facts| {
        facts.capacity.extended.insert(PODS.into(), 110);
    });
    assert_eq!(on_kubernetes, Some(vec![true, true]));
    #[cfg(debug_assertions)]
    assert_eq!(Rule::TiedReplicaGetsRoom.with_disabled(|| nodes_to_clear(|_| {})), None);
}

#[test]
fn node_that_is_known_to_lack_the_claim_gets_neither_bid_nor_copy() {
    let books = || "default/books".to_owned();
    for (reported, expected) in [
        (vec![], Some(N1)),
        (vec![(N1, vec![]), (N2, vec![books()])], Some(N2)),
        (vec![(N1, vec!["other/books".to_owned()])], Some(N2)),
        (vec![(N1, vec![]), (N2, vec![])], None),
    ] {
        let mut harness = Harness::with_nodes();
        let by_node = reported.into_iter().map(|(node, names)| (node, names.into_iter().collect()));
        harness.lead.set_claims(std::sync::Arc::new(by_node.collect()));
        let mut offer = harness.offer(1, 1, PartitionPolicy::Fence);
        let M::Offer { spec, context, .. } = &mut offer else { unreachable!() };
        *spec = with_volume(CLAIM);

        let demand = Demand {
            replica: replica(),
            resources: size(100),
            node_selector: vec![],
            rules: Default::default(),
            has_fence_policy: true,
        };
        let needed = NeededClaims { by_service: [("s".to_owned(), Claims { names: vec![books()] })].into() };
        let request = M::BidRequest { request: 1, context: context.clone(), demands: vec![demand] };
        let sent = harness.receive(HOME, request.with_fields(Extensions::of(&needed)));
        let [(_, M::Bid { lines, .. })] = &sent[..] else { panic!("{sent:?}") };
        let bid_node = lines[0].answer.clone().ok().map(|(_, name)| name);
        assert_eq!(bid_node, expected.map(|node| facts(node, 0).name));
        assert_eq!(find_reserve(&harness.receive(HOME, offer)).map(|(node, _)| node), expected);
    }
}

#[test]
fn new_stateful_replica_goes_to_the_node_that_has_its_claim() {
    let text = format!(
        "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: a}}, spec: {{codecoapp-msspec: [{{\
         serviceName: s, statefulSet: {{volumeClaimTemplates: [{{metadata: {{name: v}}, spec: {{}}}}]}}, \
         podspec: {{containers: [{{name: c, image: i, volumeMounts: [{{name: v}}]}}]}}}}]}}}}"
    );
    let service = load_manifests("a.yaml", &text).unwrap()[0].resolve(1).unwrap().services.remove(0);
    for (existing, expected) in [("default/v-s-0", N2), ("default/v-s-1", N1)] {
        let mut harness = Harness::with_nodes();
        let claims = [(N1, [].into()), (N2, [existing.to_owned()].into())];
        harness.lead.set_claims(std::sync::Arc::new(claims.into()));
        let mut offer = harness.offer(1, 1, PartitionPolicy::Fence);
        let M::Offer { spec, .. } = &mut offer else { unreachable!() };
        *spec = WorkloadSpec { resources: size(100), ..service.workload.clone().for_replica(0) };
        assert_eq!(find_reserve(&harness.receive(HOME, offer)).map(|(node, _)| node), Some(expected));
    }
}

#[test]
fn each_wait_for_data_raises_an_event_and_is_reported_under_the_assignment() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    for waits in 1..=2 {
        let facts = site.switch_off(N1);
        let sent: Sent = (0..12).flat_map(|_| site.step()).collect();
        assert_eq!(site.events().len(), waits);
        let Some(M::Accepted { token, run, .. }) = sent.last().map(|(_, it)| it.plain()) else {
            panic!("{sent:?}")
        };
        assert_eq!((token.epoch, token.mandate, *run), (EPOCH, MandateId(1), RunPhase::Waiting));
        site.nodes.insert(N1, facts);
        assert_eq!(site.start_next(), Some(N1));
        site.step();
    }
}

#[test]
fn node_of_the_data_is_journalled_again_only_if_it_is_renamed() {
    let mut site = Site::serving(with_volume(HOST_PATH));
    let records = site.harness.journal.len();
    site.step();
    assert_eq!(site.harness.journal.len(), records);
    site.facts_of(N1).name = NodeName::new("renamed").unwrap();
    site.step();
    site.elect_another();
    assert_eq!(site.harness.lead.mandates().next().unwrap().1.data_node().unwrap().name.as_str(), "renamed");
}

#[test]
fn new_node_is_requested_only_for_a_replica_whose_volume_can_follow_it() {
    for (volume, requests) in [(CLAIM, 1), (HOST_PATH, 0)] {
        let mut site = Site::starting(with_volume(volume), |facts| {
            facts.capacity.extended.insert(PODS.into(), 110);
        });
        site.harness.lead.config.may_grow = true;
        site.nodes.values_mut().for_each(|facts| facts.free = size(0));
        site.step();
        site.harness.send_closed(N1, site.copy.unwrap().1, ClosedReason::Stopped);
        let awaited: Vec<_> = site.harness.lead.awaited_room(site.harness.now).collect();
        assert_eq!(awaited.len(), requests);
        assert!(awaited.iter().all(|room| room.demand.has_fence_policy && !room.needs_source));
    }
}
