//! Tests of placement by learned use, with a lead and real ledgers. Nodes have 4,000 millicores and 8 GiB.

use std::collections::VecDeque;
use std::sync::Arc;

use codeco_protocol::api::AdmitBy;
use codeco_protocol::demands::Priority;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::Demand;
use codeco_protocol::units::WallTime;
use codeco_protocol::usage::{
    Admission, BidUsage, HOUR_MS_DEFAULT, Hour, MIB, ServiceKey, ServiceUsage, UsageProfile, Use, Version,
};

use super::*;
use crate::ledger::{CopyNeed, Ledger, LedgerConfig, LedgerInput, LedgerOutput, LedgerRecord, RuntimeFact};
use crate::ranking::decision::Decision;

const BY_USE: Admission = Admission { cpu: AdmitBy::Use, memory: AdmitBy::Use };
const BY_REQUEST: Admission = Admission { cpu: AdmitBy::Request, memory: AdmitBy::Request };
const NOW: WallTime = WallTime(1_000 * 168 * 3_600_000);

fn amount(millicores: u64, mebibytes: u64) -> Use {
    Use { cpu: MilliCpu(millicores), memory: Bytes(mebibytes * MIB) }
}

fn id(service: &str, index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new(service).unwrap(), index }
}

fn asking(millicores: u64, admission: Admission) -> WorkloadSpec {
    let resources = amount(millicores, 1_024).within(&Resources::default());
    let mut spec = WorkloadSpec { resources, ..spec(1, PartitionPolicy::Autonomous) };
    spec.set_admission(admission).unwrap();
    spec
}

/// Returns the profile of the last `hours`, with 100 MiB and `cpu` for each hour of the day.
fn profile(hours: u64, cpu: impl Fn(usize) -> u64) -> UsageProfile {
    let version = Version::of(&asking(1, BY_USE));
    let time = |age: u64| WallTime(NOW.0 - age * 3_600_000);
    let used = |age| amount(cpu(Hour::at(time(age), HOUR_MS_DEFAULT).of_week().0 % 24), 100);
    let mut profile = UsageProfile::new(HOUR_MS_DEFAULT, NOW, version, used(0));
    (1..hours).for_each(|age| profile.record(time(age), version, used(age)));
    profile
}

fn at_hour(busy: usize, millicores: u64) -> impl Fn(usize) -> u64 {
    move |hour| if hour == busy { millicores } else { 0 }
}

struct Cluster {
    lead: Lead,
    ledgers: BTreeMap<NodeId, Ledger>,
    journals: BTreeMap<NodeId, Vec<LedgerRecord>>,
    weeks: BTreeMap<ServiceKey, Arc<codeco_protocol::usage::Week>>,
    priority: Priority,
    silent: BTreeSet<NodeId>,
    in_flight: VecDeque<(MemberId, MemberId, M)>,
    to_home: Vec<M>,
    decisions: Vec<Decision>,
    now: BootTime,
}

fn ledger_config(node: NodeId) -> LedgerConfig {
    let NodeFacts { name, labels, power, traits, .. } = facts(node, 0);
    LedgerConfig {
        id: node,
        name,
        labels,
        power,
        traits,
        lease: LeaseConfig::default(),
        failover: None,
        first_nonce: 1,
    }
}

impl Cluster {
    fn new(nodes: &[NodeId]) -> Self {
        let ledger =
            |node: &NodeId| (*node, Ledger::recover(ledger_config(*node), &[], Incarnation(node.0)).0);
        let mut cluster = Self {
            lead: Lead::recover(config(), &[]),
            ledgers: nodes.iter().map(ledger).collect(),
            journals: BTreeMap::new(),
            weeks: BTreeMap::new(),
            priority: Priority::BestEffort,
            silent: BTreeSet::new(),
            in_flight: VecDeque::new(),
            to_home: Vec::new(),
            decisions: Vec::new(),
            now: BootTime(1_000_000),
        };
        for node in nodes {
            let capacity = amount(4_000, 8_192).within(&Resources::default());
            cluster.feed_node(*node, LedgerInput::Capacity { capacity, foreign: Resources::default() });
            cluster.feed_node(*node, LedgerInput::MayTrim(true));
            cluster.feed_node(*node, LedgerInput::LeadIs(LEAD));
        }
        cluster.elect();
        cluster
    }

    /// Starts a lead that has lost its journal, and so knows only what the nodes report.
    fn elect(&mut self) {
        let term = self.lead.term().next_for(LEAD);
        self.lead = Lead::recover(LeadConfig { booted: NOW, ..config() }, &[]);
        self.lead.set_weeks(Some(Arc::new(self.weeks.clone())));
        self.feed_lead(LeadInput::OwnLease(BootTime(u64::MAX)));
        self.feed_lead(LeadInput::StartTerm(term));
        self.run(3);
    }

    fn learn(&mut self, service: &str, profile: &UsageProfile) {
        let key = ServiceKey::of(&asking(1, BY_USE), &id(service, 0).service);
        self.weeks.insert(key, Arc::new(profile.week(NOW).unwrap()));
        self.lead.set_weeks(Some(Arc::new(self.weeks.clone())));
    }

    fn feed_lead(&mut self, input: LeadInput) {
        let mut out = Vec::new();
        self.lead.handle(self.now, input, &mut out);
        for output in out {
            match output {
                LeadOutput::Send { to, message } => self.in_flight.push_back((LEAD, to, message)),
                LeadOutput::Decided(decision) => self.decisions.push(*decision),
                _ => {}
            }
        }
    }

    fn feed_node(&mut self, node: NodeId, input: LedgerInput) {
        let mut out = Vec::new();
        self.ledgers.get_mut(&node).unwrap().handle(self.now, input, &mut out);
        for output in out {
            match output {
                LedgerOutput::Journal(record) => self.journals.entry(node).or_default().push(record),
                LedgerOutput::Send { to, message } => self.in_flight.push_back((node, to, message)),
                LedgerOutput::Start(copy) => {
                    let fact = RuntimeFact::Ready;
                    self.feed_node(
                        node,
                        LedgerInput::Runtime { replica: copy.replica, token: copy.token, fact },
                    );
                }
                LedgerOutput::Stop { replica, token } => {
                    self.feed_node(node, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Stopped });
                }
                _ => {}
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 5 {
            self.now = self.now + Micros::from_millis(200);
            self.feed_lead(LeadInput::Tick);
            let nodes: Vec<NodeId> = self.ledgers.keys().copied().collect();
            nodes.into_iter().for_each(|node| self.feed_node(node, LedgerInput::Tick));
            while let Some((from, to, message)) = self.in_flight.pop_front() {
                match to {
                    _ if self.silent.contains(&from) || self.silent.contains(&to) => {}
                    LEAD => self.feed_lead(LeadInput::Message { from, message }),
                    HOME => self.to_home.push(message),
                    node => self.feed_node(node, LedgerInput::Message { from, message }),
                }
            }
        }
    }

    fn offer(&self, id: &ReplicaId, workload: WorkloadSpec) -> M {
        let mut offer = Harness::new().offer(self.to_home.len() as u64 + 1, 1, PartitionPolicy::Autonomous);
        let M::Offer { term, replica, spec, context, .. } = &mut offer else { unreachable!() };
        *term = self.lead.term();
        replica.clone_from(id);
        *spec = workload;
        context.demands.priority = self.priority;
        offer
    }

    /// Requests a bid for eight replicas of `s` with the home's profile, and returns the number that fit.
    fn bid(&mut self, spec: &WorkloadSpec, profile: &UsageProfile) -> usize {
        let M::Offer { context, .. } = self.offer(&id("s", 0), spec.clone()) else { unreachable!() };
        let demand = |index| Demand {
            replica: id("s", index),
            resources: spec.resources.clone(),
            node_selector: Vec::new(),
            rules: PlaceRules::default(),
            has_fence_policy: false,
        };
        let by_service = [("s".to_owned(), ServiceUsage::new(spec, Some(profile)))].into();
        let request = M::BidRequest { request: 1, context, demands: (0..8).map(demand).collect() };
        let message = request.with_fields(Extensions::of(&BidUsage { by_service }));
        self.feed_lead(LeadInput::Message { from: HOME, message });
        self.run(1);
        let Some(M::Bid { lines, .. }) = self.to_home.last() else { panic!("no bid") };
        lines.iter().filter(|line| line.answer.is_ok()).count()
    }

    /// Offers a replica, and returns the node that takes it.
    fn place(&mut self, id: &ReplicaId, spec: WorkloadSpec) -> Option<NodeId> {
        let message = self.offer(id, spec);
        self.feed_lead(LeadInput::Message { from: HOME, message });
        self.run(2);
        self.copy(id).map(|(node, ..)| node)
    }

    /// Returns the node, token and promise of a replica's copy.
    fn copy(&self, id: &ReplicaId) -> Option<(NodeId, Token, Use)> {
        self.ledgers.iter().find_map(|(node, ledger)| {
            let (_, entry) = ledger.entries().find(|(replica, _)| *replica == id)?;
            Some((*node, entry.slot.held?.0, Use::of(&entry.resources)))
        })
    }

    fn promise(&self, id: &ReplicaId) -> Use {
        self.copy(id).unwrap().2
    }

    fn tell_node(&mut self, id: &ReplicaId, amount: Use, input: impl Fn(CopyNeed) -> LedgerInput) {
        let (node, token, _) = self.copy(id).unwrap();
        self.feed_node(node, input(CopyNeed { replica: id.clone(), token, amount }));
        self.run(2);
    }

    fn explanation(&self) -> String {
        let decision = self.decisions.last().unwrap();
        format!("{}\n{}", decision.usage.join("\n"), decision.ranking.reasons())
    }
}

#[test]
fn sleeping_replicas_share_a_node_only_with_consent_a_whole_week_and_a_watchful_node() {
    let placed = |admission, hours, may_trim| {
        let mut cluster = Cluster::new(&[N1]);
        cluster.feed_node(N1, LedgerInput::MayTrim(may_trim));
        cluster.run(1);
        cluster.learn("s", &profile(hours, |_| 5));
        (0..8).filter_map(|index| cluster.place(&id("s", index), asking(1_500, admission))).count()
    };
    assert_eq!(placed(BY_USE, 168, true), 8);
    assert_eq!(placed(BY_REQUEST, 168, true), 2);
    assert_eq!(placed(BY_USE, 160, true), 2);
    assert_eq!(placed(BY_USE, 168, false), 2);
}

#[test]
fn replica_avoids_the_node_where_its_peak_would_meet_another_and_says_so() {
    let mut cluster = Cluster::new(&[N1, N2]);
    cluster.learn("db", &profile(48, at_hour(14, 3_000)));
    cluster.learn("backup", &profile(48, at_hour(2, 3_100)));
    cluster.learn("web", &profile(48, at_hour(14, 2_000)));
    assert_eq!(cluster.place(&id("db", 0), asking(100, BY_REQUEST)), Some(N1));
    assert_eq!(cluster.place(&id("idle", 0), asking(2_500, BY_REQUEST)), Some(N2));
    assert_eq!(cluster.place(&id("backup", 0), asking(2_000, BY_REQUEST)), Some(N1));
    cluster.learn("idle", &profile(48, |_| 1));
    // By requests `N1` is the emptier node.
    assert_eq!(cluster.place(&id("web", 0), asking(100, BY_REQUEST)), Some(N2));
    let explanation = cluster.explanation();
    assert!(explanation.contains("fits: it uses 2 at its peak on Mondays at 14:00 UTC"), "{explanation}");
    assert!(
        explanation.contains("not on n1: its peak meets that of db on Mondays at 14:00"),
        "{explanation}"
    );
    assert_eq!(cluster.promise(&id("web", 0)), amount(100, 1_024));
}

#[test]
fn idle_replica_leaves_the_last_promises_of_a_cool_node_to_a_busy_one() {
    let mut cluster = Cluster::new(&[N1, N2]);
    for (service, millicores) in [("idle", 1), ("steady", 1_000), ("busy", 3_000)] {
        cluster.learn(service, &profile(48, |_| millicores));
    }
    assert_eq!(cluster.place(&id("idle", 0), asking(3_000, BY_REQUEST)), Some(N1));
    assert_eq!(cluster.place(&id("steady", 0), asking(1_000, BY_REQUEST)), Some(N2));
    cluster.learn("asleep", &profile(48, |_| 1));
    assert_eq!(cluster.place(&id("asleep", 0), asking(900, BY_REQUEST)), Some(N2));
    assert_eq!(cluster.place(&id("busy", 0), asking(500, BY_REQUEST)), Some(N1));
}

#[test]
fn new_week_of_a_copy_at_rest_counts_for_the_next_replica() {
    let mut cluster = Cluster::new(&[N1, N2]);
    cluster.learn("db", &profile(48, |_| 2_000));
    assert_eq!(cluster.place(&id("db", 0), asking(100, BY_REQUEST)), Some(N1));
    assert_eq!(cluster.place(&id("first", 0), asking(1_000, BY_REQUEST)), Some(N2));
    cluster.learn("db", &profile(48, |_| 10));
    assert_eq!(cluster.place(&id("second", 0), asking(1_000, BY_REQUEST)), Some(N1));
}

#[test]
fn reason_names_a_neighbour_only_of_its_own_namespace() {
    for (namespace, neighbour) in [("default", "a/db"), ("other", "the other work there")] {
        let mut cluster = Cluster::new(&[N1, N2]);
        cluster.learn("db", &profile(48, at_hour(14, 3_000)));
        assert_eq!(cluster.place(&id("db", 0), asking(100, BY_REQUEST)), Some(N1));
        let web = ReplicaId { app: AppUid(2), ..id("web", 0) };
        let mut message = cluster.offer(&web, asking(2_000, BY_REQUEST));
        let M::Offer { context, spec, .. } = &mut message else { unreachable!() };
        context.uid = web.app;
        context.name = AppName::new("b").unwrap();
        context.namespace = Namespace::new(namespace).unwrap();
        spec.app = context.name.clone();
        spec.namespace = context.namespace.clone();
        cluster.feed_lead(LeadInput::Message { from: HOME, message });
        let explanation = cluster.explanation();
        assert!(explanation.contains(&format!("its peak meets that of {neighbour} on")), "{explanation}");
    }
}

#[test]
fn peaks_that_meet_keep_out_only_a_trimmed_replica_that_would_not_fit_by_requests() {
    let second = |request, admission, priority, busy| {
        let mut cluster = Cluster::new(&[N1]);
        cluster.learn("db", &profile(168, at_hour(14, 3_000)));
        cluster.learn("web", &profile(168, at_hour(busy, 3_000)));
        cluster.place(&id("db", 0), asking(3_000, BY_USE));
        cluster.priority = priority;
        let node = cluster.place(&id("web", 0), asking(request, admission));
        node.map(|_| cluster.promise(&id("web", 0)).cpu.0).ok_or_else(|| cluster.explanation())
    };
    assert_eq!(second(3_000, BY_USE, Priority::BestEffort, 2), Ok(126));
    assert!(
        second(3_000, BY_USE, Priority::BestEffort, 14).unwrap_err().contains("its peak meets that of db")
    );
    assert_eq!(second(1_000, BY_USE, Priority::BestEffort, 14), Ok(126));
    assert_eq!(second(3_000, BY_REQUEST, Priority::BestEffort, 14), Ok(3_000));
    assert_eq!(second(3_000, BY_USE, Priority::Gold, 14), Ok(3_000));
}

#[test]
fn node_lowers_and_raises_a_promise_within_consent_request_and_room_and_journals_it() {
    let mut cluster = Cluster::new(&[N1]);
    let [sleeper, keeper, late] = ["sleeper", "keeper", "late"].map(|name| id(name, 0));
    cluster.place(&sleeper, asking(2_000, Admission { cpu: AdmitBy::Use, ..BY_REQUEST }));
    cluster.place(&keeper, asking(1_500, BY_REQUEST));
    assert_eq!(cluster.place(&late, asking(2_000, BY_REQUEST)), None);
    cluster.tell_node(&sleeper, amount(10, 16), LedgerInput::Resize);
    cluster.tell_node(&keeper, amount(10, 16), LedgerInput::Resize);
    assert_eq!(
        [cluster.promise(&sleeper), cluster.promise(&keeper)],
        [amount(10, 1_024), amount(1_500, 1_024)]
    );
    cluster.tell_node(&sleeper, amount(9_000, 9_000), LedgerInput::Resize);
    assert_eq!(cluster.promise(&sleeper), amount(2_000, 1_024));
    cluster.tell_node(&sleeper, amount(10, 16), LedgerInput::Resize);
    assert_eq!(cluster.place(&late, asking(2_000, BY_REQUEST)), Some(N1));
    cluster.tell_node(&sleeper, amount(2_000, 16), LedgerInput::Resize);
    assert_eq!(cluster.promise(&sleeper).cpu, MilliCpu(500));
    assert_eq!(cluster.lead.mandates.get(&sleeper).unwrap().placed.resources.cpu, MilliCpu(500));
    let (recovered, _) = Ledger::recover(ledger_config(N1), &cluster.journals[&N1], Incarnation(1));
    assert_eq!(recovered.allocated(), cluster.ledgers[&N1].allocated());
}

#[test]
fn lead_that_knows_a_trimmed_copy_only_from_its_node_keeps_its_request() {
    let mut cluster = Cluster::new(&[N1]);
    cluster.learn("s", &profile(168, |_| 50));
    cluster.place(&id("s", 0), asking(1_500, BY_USE));
    cluster.elect();
    let mandate = cluster.lead.mandates.get(&id("s", 0)).unwrap();
    assert_eq!(mandate.spec, asking(1_500, BY_USE));
    assert_eq!(Use::of(&mandate.placed.resources), amount(50, 115));
}

#[test]
fn outgrown_copy_moves_without_its_home_to_a_node_that_promises_what_it_needs() {
    let mut cluster = Cluster::new(&[N1, N2]);
    cluster.learn("s", &profile(168, |_| 50));
    assert_eq!(cluster.place(&id("s", 0), asking(1_500, BY_USE)), Some(N1));
    cluster.silent.insert(HOME);
    cluster.tell_node(&id("s", 0), amount(500, 900), |need| LedgerInput::Outgrown(vec![need]));
    let (node, token, promise) = cluster.copy(&id("s", 0)).unwrap();
    assert_eq!((node, promise), (N2, amount(500, 900)));
    assert_eq!(cluster.decisions.last().unwrap().cause, "it needs more than its node can give");
    cluster.run(60);
    assert_eq!(cluster.copy(&id("s", 0)).unwrap().1, token);
}

#[test]
fn changed_program_gets_a_margin_only_where_there_is_room() {
    let promise = |neighbour| {
        let mut cluster = Cluster::new(&[N1]);
        cluster.learn("s", &profile(168, |_| 1_000));
        cluster.place(&id("other", 0), asking(neighbour, BY_REQUEST));
        let containers =
            vec![codeco_protocol::workload::ContainerSpec { image: "v2".into(), ..Default::default() }];
        cluster.place(&id("s", 0), WorkloadSpec { containers, ..asking(3_000, BY_USE) });
        cluster.promise(&id("s", 0)).cpu.0
    };
    assert_eq!([promise(100), promise(2_900)], [1_500, 1_100]);
}

#[test]
fn site_that_never_ran_a_service_bids_and_places_by_the_profile_of_its_home() {
    let mut cluster = Cluster::new(&[N1]);
    let spec = asking(1_500, BY_USE);
    assert_eq!(cluster.bid(&spec, &profile(168, at_hour(3, 700))), 5);
    assert_eq!((0..8).filter_map(|index| cluster.place(&id("s", index), spec.clone())).count(), 5);
}

#[test]
fn private_lead_tells_the_same_room_and_scores_whatever_it_has_learned() {
    let told = |is_private, millicores| {
        let mut cluster = Cluster::new(&[N1]);
        cluster.lead.set_private(is_private);
        cluster.learn("s", &profile(168, |_| millicores));
        let spec = asking(1_000, BY_USE);
        cluster.place(&id("s", 0), spec.clone()).unwrap();
        assert!(cluster.promise(&id("s", 0)).cpu < spec.resources.cpu, "it still admits by use");
        let M::Offer { context, .. } = cluster.offer(&id("s", 1), spec.clone()) else { unreachable!() };
        let demand = |index| Demand {
            replica: id("s", index),
            resources: spec.resources.clone(),
            node_selector: Vec::new(),
            rules: PlaceRules::default(),
            has_fence_policy: false,
        };
        let by_service = [("s".to_owned(), ServiceUsage::new(&spec, None))].into();
        let request = M::BidRequest { request: 1, context, demands: (1..6).map(demand).collect() };
        let message = request.with_fields(Extensions::of(&BidUsage { by_service }));
        cluster.feed_lead(LeadInput::Message { from: HOME, message });
        cluster.run(1);
        let Some(M::Bid { lines, .. }) = cluster.to_home.last() else { panic!("no bid") };
        let scores: Vec<f64> = lines.iter().map(|line| line.answer.as_ref().unwrap().0).collect();
        let (_, member) = cluster.lead.members().next().unwrap();
        assert_eq!(Use::of(&cluster.ledgers[&N1].free_by_requests()), amount(3_000, 7_168));
        (scores, Use::of(&cluster.lead.public_free(member).unwrap()))
    };
    let (quiet, busy) = (told(false, 50), told(false, 600));
    assert!(quiet.0 != busy.0 && quiet.1 != busy.1, "an open lead tells both");
    assert_eq!(told(true, 50), told(true, 600));
    assert_eq!(told(true, 50).1, amount(3_000, 7_168));
}

#[test]
fn node_that_has_just_failed_does_not_win_by_being_empty_unless_learning_is_off() {
    let chosen = |weeks: Option<Weeks>| {
        let mut cluster = Cluster::new(&[N1, N2]);
        cluster.lead.set_weeks(weeks);
        cluster.silent.insert(N1);
        cluster.run(10);
        cluster.place(&id("first", 0), asking(1_000, BY_REQUEST));
        cluster.silent.clear();
        cluster.run(3);
        cluster.place(&id("second", 0), asking(500, BY_REQUEST))
    };
    assert_eq!([chosen(Some(Weeks::default())), chosen(None)], [Some(N2), Some(N1)]);
}

#[test]
fn plan_parts_replicas_whose_peaks_meet_and_leaves_those_that_take_turns() {
    let moves = |busy| {
        let mut cluster = Cluster::new(&[N1, N2]);
        cluster.feed_node(N2, LedgerInput::Maintenance(crate::ledger::Maintenance::Cordoned));
        cluster.run(1);
        for service in ["db", "web"] {
            cluster.place(&id(service, 0), asking(200, BY_REQUEST));
        }
        cluster.feed_node(N2, LedgerInput::Maintenance(crate::ledger::Maintenance::Open));
        cluster.run(1);
        cluster.learn("db", &profile(48, at_hour(14, 2_500)));
        cluster.learn("web", &profile(48, at_hour(busy, 2_500)));
        crate::rebalance::plan(&cluster.lead.survey(cluster.now), 4, 1, || 1.0).unwrap().steps.len()
    };
    assert_eq!([moves(14), moves(2)], [1, 0]);
}

#[test]
fn profile_from_a_home_replaces_the_previous_one_only_if_it_covers_a_day() {
    // Eight replicas fit by a whole week's usage, and two by their requests.
    for (hours, fitting) in [(23, 8), (24, 2)] {
        let mut cluster = Cluster::new(&[N1]);
        let spec = asking(1_500, BY_USE);
        cluster.bid(&spec, &profile(168, |_| 5));
        assert_eq!(cluster.bid(&spec, &profile(hours, |_| 5)), fitting, "{hours} hours");
    }
}

#[test]
fn explanation_of_admission_by_usage_names_the_measured_hours_until_a_week_is_complete() {
    for (hours, expected) in [(5, "(5 of 168 hours"), (48, "(48 of 168 hours"), (168, "n1 reserves")] {
        let mut cluster = Cluster::new(&[N1]);
        cluster.learn("s", &profile(hours, |_| 5));
        cluster.place(&id("s", 0), asking(1_500, BY_USE));
        let explanation = cluster.explanation();
        assert!(explanation.contains(expected), "{hours} hours: {explanation}");
    }
}

#[test]
fn profile_from_a_home_counts_only_until_the_cluster_has_a_whole_week() {
    for (own_hours, fitting) in [(48, 8), (168, 2)] {
        let mut cluster = Cluster::new(&[N1]);
        cluster.learn("s", &profile(own_hours, |_| 1_500));
        assert_eq!(cluster.bid(&asking(1_500, BY_USE), &profile(168, |_| 5)), fitting);
    }
}

#[test]
fn profile_from_a_home_applies_to_running_replicas_and_expires_after_two_hours() {
    let (mut cluster, spec) = (Cluster::new(&[N1]), asking(500, BY_USE));
    cluster.learn("other", &profile(48, |_| 5));
    cluster.place(&id("s", 0), spec.clone());
    // The first bid leaves the node's load cached, which each change of the profile must invalidate.
    cluster.bid(&spec, &profile(1, |_| 50));
    cluster.bid(&spec, &profile(168, |_| 50));
    for (index, minutes, promised) in [(1, 119, 50), (2, 121, 500)] {
        cluster.bid(&spec, &profile(1, |_| 50));
        cluster.lead.expire_weeks(cluster.now + Micros::from_secs(minutes * 60));
        cluster.place(&id("s", index), spec.clone());
        assert_eq!(cluster.promise(&id("s", index)).cpu, MilliCpu(promised));
    }
}

#[test]
fn private_leader_adds_up_the_peaks_of_the_replicas_in_a_bid() {
    let mut cluster = Cluster::new(&[N1]);
    cluster.lead.set_private(true);
    assert_eq!(cluster.bid(&asking(1_500, BY_USE), &profile(168, at_hour(3, 700))), 5);
}

#[test]
fn reported_need_outlasts_an_assignment_by_ten_minutes() {
    for (minutes, promised) in [(9, 500), (11, 50)] {
        let (mut cluster, replica) = (Cluster::new(&[N1]), id("s", 0));
        cluster.learn("s", &profile(168, |_| 50));
        cluster.place(&replica, asking(1_500, BY_USE));
        cluster.tell_node(&replica, amount(500, 900), |need| LedgerInput::Outgrown(vec![need]));
        cluster.tell_node(&replica, amount(0, 0), |_| LedgerInput::Outgrown(vec![]));
        let message = M::Recall { epoch: EPOCH, mandate: MandateId(1), replica: replica.clone() };
        cluster.feed_lead(LeadInput::Message { from: HOME, message });
        cluster.run(2);
        cluster.lead.move_outgrown(cluster.now + Micros::from_secs(minutes * 60), &mut vec![]);
        cluster.place(&replica, asking(1_500, BY_USE));
        assert_eq!(cluster.promise(&replica).cpu, MilliCpu(promised));
    }
}

#[test]
fn explanation_of_a_planned_move_names_the_old_node_only_if_peaks_meet_there() {
    for (busy, is_named) in [(14, true), (2, false)] {
        let (mut cluster, replica) = (Cluster::new(&[N1, N2]), id("web", 0));
        cluster.place(&id("db", 0), asking(200, BY_REQUEST));
        cluster.place(&id("idle", 0), asking(2_500, BY_REQUEST));
        assert_eq!(cluster.place(&replica, asking(200, BY_REQUEST)), Some(N1));
        cluster.learn("db", &profile(48, at_hour(14, 2_500)));
        cluster.learn("web", &profile(48, at_hour(busy, 2_500)));
        let token = cluster.copy(&replica).unwrap().1;
        cluster
            .lead
            .transfer(cluster.now, vec![Transfer { replica, token, to: N2, gain: Some(1.0) }])
            .unwrap();
        cluster.run(1);
        let explanation = cluster.explanation();
        assert_eq!(explanation.contains("n1: its peak meets"), is_named, "{explanation}");
        assert_eq!(explanation.contains("when the node needs 125 % of its CPU"), is_named, "{explanation}");
    }
}

#[test]
fn explanation_names_the_reduced_reservation_and_no_node_whose_load_stays_low() {
    let mut cluster = Cluster::new(&[N1, N2]);
    cluster.learn("s", &profile(168, |_| 50));
    cluster.place(&id("s", 0), asking(1_500, BY_USE));
    let explanation = cluster.explanation();
    assert!(explanation.contains("n1 reserves 50m and") && !explanation.contains("not on"), "{explanation}");
}

#[test]
fn explanation_of_an_unplaceable_replica_states_its_usage_from_a_days_history_on() {
    for (hours, is_stated) in [(5, false), (48, true)] {
        let mut cluster = Cluster::new(&[N1]);
        cluster.learn("s", &profile(hours, |_| 50));
        assert_eq!(cluster.place(&id("s", 0), asking(5_000, BY_REQUEST)), None);
        assert_eq!(cluster.explanation().contains("it uses 50m at its peak"), is_stated);
    }
}
