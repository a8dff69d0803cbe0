//! Tests of the home, and their shared fixtures.
//!
//! `EAST` and `WEST` are the leads of two clusters. The home *recalls* a mandate to get it back. Frequent
//! calls, with their arguments: `app(replicas, cpu)`, `placed(replicas)`,
//! `report_accepted(lead, index, generation)` and `return_mandate(lead, index)`.

use codeco_protocol::ids::{AppName, Namespace, NodeId};
use codeco_protocol::messages::{
    AppContext, BidLine, ControlMessage as M, Demand, DrainOutlook, Profile, Refusal, ReplacePolicy, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Attempt;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;

const HOME: MemberId = MemberId(9);
const EAST: MemberId = MemberId(1);
const WEST: MemberId = MemberId(2);
/// The lead of a third cluster, which only some tests have. It bids highest.
const NORTH: MemberId = MemberId(3);

fn cluster(lead: MemberId) -> ClusterName {
    let name = match lead {
        EAST => "east",
        NORTH => "north",
        _ => "west",
    };
    ClusterName::new(name).unwrap()
}

/// Returns the facts of an empty cluster.
fn facts(name: ClusterName, term: Term, reachable: bool) -> ClusterFacts {
    ClusterFacts {
        carbon: None,
        taint: None,
        name,
        lead: term.owner,
        term,
        capacity: Resources::new(MilliCpu(1_000), Bytes(0)),
        free: Resources::new(MilliCpu(1_000), Bytes(0)),
        labels: BTreeMap::new(),
        round_trip: None,
        coordinate: None,
        age: Micros(0),
        reachable,
        traits: Default::default(),
    }
}

/// Leaders number their reports, and a home ignores a number that it has seen.
fn next_report_number() -> u64 {
    static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

fn term(number: u64, lead: NodeId) -> Term {
    Term { number, owner: lead }
}

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index }
}

/// Returns an application with one `fence` service, whose replicas each request `cpu` millicores.
fn app(replicas: u32, cpu: u64) -> AppSpec {
    let (namespace, name) = (Namespace::new("default").unwrap(), AppName::new("a").unwrap());
    let spec = WorkloadSpec {
        namespace: namespace.clone(),
        app: name.clone(),
        generation: 0,
        containers: vec![],
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources: Resources::new(MilliCpu(cpu), Bytes(0)),
        partition: PartitionPolicy::Fence,
        pod_spec_json: String::new(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    };
    AppSpec {
        context: AppContext {
            uid: AppUid(1),
            namespace,
            name,
            profile: Profile::Balanced,
            channels: vec![],
            demands: Default::default(),
        },
        services: vec![ServiceSpec {
            name: ServiceName::new("s").unwrap(),
            replicas,
            spec,
            node_selector: vec![],
            cluster_selector: vec![],
            max_unavailable: 1,
            on_reconnect: Default::default(),
            spread: Default::default(),
            regions: vec![],
        }],
        manifest_json: String::new(),
    }
}

/// A home under test, and the journal that a shell would have written.
struct Fixture {
    home: Home,
    journal: Vec<HomeRecord>,
    notes: Vec<HomeNote>,
    now: BootTime,
    // The current term number of each reachable lead.
    terms: BTreeMap<MemberId, u64>,
}

impl Fixture {
    fn new() -> Self {
        Self::from_journal(vec![])
    }

    fn from_journal(journal: Vec<HomeRecord>) -> Self {
        // The 1 is the random seed.
        let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
        let terms = BTreeMap::from([(EAST, 1), (WEST, 1)]);
        let mut fixture = Self { home, journal, notes: vec![], now: BootTime(1_000_000), terms };
        fixture.feed_clusters();
        fixture
    }

    /// Appends the journal records in `out` to the journal, and returns the messages sent.
    fn carry_out(&mut self, out: Vec<HomeOutput>) -> Vec<(MemberId, M)> {
        let mut sent = vec![];
        for output in out {
            match output {
                HomeOutput::Journal(record) => self.journal.push(record),
                HomeOutput::Send { to, message } => sent.push((to, message)),
                HomeOutput::Note(note) => self.notes.push(note),
                HomeOutput::Decided(_) => {}
            }
        }
        sent
    }

    fn feed(&mut self, input: HomeInput) -> Vec<(MemberId, M)> {
        let mut out = vec![];
        self.home.handle(self.now, input, &mut out);
        self.carry_out(out)
    }

    fn feed_clusters(&mut self) -> Vec<(MemberId, M)> {
        let list = self.terms.iter().map(|(lead, number)| facts(cluster(*lead), term(*number, *lead), true));
        let list = list.collect();
        self.feed(HomeInput::Clusters(list))
    }

    fn receive(&mut self, from: MemberId, message: M) -> Vec<(MemberId, M)> {
        self.feed(HomeInput::Message { from, cluster: cluster(from), message })
    }

    fn apply(&mut self, spec: AppSpec) -> Vec<(MemberId, M)> {
        let mut out = vec![];
        self.home.apply(self.now, WallTime(0), spec, &mut out).unwrap();
        self.carry_out(out)
    }

    fn delete(&mut self) -> Vec<(MemberId, M)> {
        let (namespace, name) = (Namespace::new("default").unwrap(), AppName::new("a").unwrap());
        let mut out = vec![];
        self.home.delete(self.now, &namespace, &name, &mut out).unwrap();
        self.carry_out(out)
    }

    /// Answers the bid requests in `asked`; the lead `cheaper` bids lower.
    fn answer_bids(&mut self, asked: &[(MemberId, M)], cheaper: MemberId) -> Vec<(MemberId, M)> {
        let mut sent = vec![];
        for (lead, message) in asked {
            let M::BidRequest { request, demands, .. } = message.plain() else { continue };
            let price = match *lead {
                lead if lead == cheaper => 1.0,
                NORTH => 3.0,
                _ => 2.0,
            };
            let lines = demands.iter().map(|demand| BidLine {
                replica: demand.replica.clone(),
                answer: Ok((price, NodeName::new("n").unwrap())),
                filter_reasons: vec![],
                power: None,
                cost: None,
            });
            let (lines, term) = (lines.collect(), term(self.terms[lead], *lead));
            sent.extend(
                self.receive(*lead, M::Bid { request: *request, term, cluster: cluster(*lead), lines }),
            );
        }
        sent
    }

    fn advance(&mut self, span: Micros) -> Vec<(MemberId, M)> {
        self.now = self.now + span;
        self.feed(HomeInput::Tick)
    }

    /// Delivers the lead's report that a replica's copy is ready under `generation`.
    fn report_accepted(&mut self, lead: MemberId, index: u32, generation: u64) -> Vec<(MemberId, M)> {
        self.report_accepted_as(lead, index, generation, RunPhase::Ready)
    }

    fn report_accepted_as(
        &mut self,
        lead: MemberId,
        index: u32,
        generation: u64,
        run: RunPhase,
    ) -> Vec<(MemberId, M)> {
        let (term, mandate) = (term(self.terms[&lead], lead), MandateId(1));
        let token = Token { term, mandate, attempt: Attempt(1), ..Token::default() };
        let node = NodeName::new("n").unwrap();
        self.receive(
            lead,
            M::Accepted {
                term,
                mandate,
                replica: replica(index),
                generation,
                node,
                token,
                run,
                leaving: DrainOutlook::NotDraining,
                number: next_report_number(),
                uplink: Default::default(),
            },
        )
    }

    /// Delivers the lead's return of a replica's first mandate.
    fn return_mandate(&mut self, lead: MemberId, index: u32) -> Vec<(MemberId, M)> {
        let term = term(self.terms[&lead], lead);
        let epoch = Epoch { number: 1, owner: HOME };
        self.receive(lead, M::Returned { term, epoch, mandate: MandateId(1), replica: replica(index) })
    }

    /// Returns the lead whose cluster has the replica's mandate.
    fn holder(&self, index: u32) -> MemberId {
        let (_, app) = self.home.apps().next().unwrap();
        let mandate = app.replicas[&(replica(index).service, index)].mandate.as_ref().unwrap();
        if mandate.cluster == cluster(EAST) { EAST } else { WEST }
    }

    /// Returns a home whose replicas are all placed and accepted, the first one in the east.
    fn placed(replicas: u32) -> Self {
        let mut fixture = Self::new();
        let asked = fixture.apply(app(replicas, 100));
        let offered = fixture.answer_bids(&asked, EAST);
        assert_eq!(offers(&offered).len(), replicas as usize, "{offered:?}");
        for index in 0..replicas {
            fixture.report_accepted(fixture.holder(index), index, 1);
        }
        fixture
    }
}

/// Returns the answer of a cluster that is full.
fn no_room(demand: &Demand) -> BidLine {
    BidLine {
        replica: demand.replica.clone(),
        answer: Err("full".into()),
        filter_reasons: vec![],
        power: None,
        cost: None,
    }
}

/// Returns the recipient, term and mandate of each offer.
fn offers(sent: &[(MemberId, M)]) -> Vec<(MemberId, Term, MandateId)> {
    let offer = |(to, message): &(MemberId, M)| match message {
        M::Offer { term, mandate, .. } => Some((*to, *term, *mandate)),
        _ => None,
    };
    sent.iter().filter_map(offer).collect()
}

/// Returns the indices of the recalled replicas.
fn recalls(sent: &[(MemberId, M)]) -> Vec<u32> {
    let recall = |(_, message): &(MemberId, M)| match message.plain() {
        M::Recall { replica, .. } => Some(replica.index),
        _ => None,
    };
    sent.iter().filter_map(recall).collect()
}

#[test]
fn home_asks_for_bids_offers_to_the_best_and_is_quiet_once_accepted() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    assert_eq!(asked.len(), 2, "both clusters are asked: {asked:?}");
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(1))]);
    let repeated = fixture.advance(Micros::from_secs(1));
    assert_eq!(offers(&repeated), [(WEST, term(1, WEST), MandateId(1))], "an unanswered offer is repeated");
    fixture.report_accepted(WEST, 0, 1);
    assert!(fixture.advance(Micros::from_secs(1)).is_empty());
}

#[test]
fn home_repeats_an_accepted_offer_periodically() {
    let mut fixture = Fixture::placed(1);
    assert_eq!(offers(&fixture.advance(Micros::from_secs(11))).len(), 1);
}

#[test]
fn home_without_a_bid_in_time_tries_again() {
    let mut fixture = Fixture::new();
    fixture.apply(app(1, 100));
    assert!(offers(&fixture.advance(Micros::from_millis(300))).is_empty());
    let asked = fixture.advance(Micros::from_secs(2));
    assert!(asked.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })), "{asked:?}");
}

#[test]
fn home_retries_an_unplaceable_replica_with_back_off_up_to_a_second() {
    let mut fixture = Fixture::new();
    let mut asked = fixture.apply(app(1, 100));
    let mut pauses = vec![];
    for _ in 0..7 {
        for (lead, message) in asked {
            let M::BidRequest { request, demands, .. } = message else { continue };
            let (lines, term) = (demands.iter().map(no_room).collect(), term(fixture.terms[&lead], lead));
            fixture.receive(lead, M::Bid { request, term, cluster: cluster(lead), lines });
        }
        let mut pause = 0;
        asked = loop {
            let sent = fixture.advance(Micros::from_millis(10));
            pause += 10;
            if sent.iter().any(|(_, message)| matches!(message, M::BidRequest { .. })) {
                break sent;
            }
            assert!(pause < 2_000, "no retry came");
        };
        pauses.push(pause);
    }
    // The pauses are in milliseconds.
    assert_eq!(pauses, [50, 100, 200, 400, 800, 1_000, 1_000]);
}

#[test]
fn home_offers_again_to_a_new_lead_and_ignores_the_decline_of_the_old() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    fixture.terms.insert(EAST, 2);
    fixture.feed_clusters();
    assert_eq!(offers(&fixture.advance(Micros::from_secs(1))), [(EAST, term(2, EAST), MandateId(1))]);
    // A decline from the east's lead of the term `number`.
    let declined = |number| M::Declined {
        term: term(number, EAST),
        epoch: Epoch { number: 1, owner: HOME },
        mandate: MandateId(1),
        replica: replica(0),
        reason: "full".into(),
    };
    let mut after_crash = Fixture::from_journal(fixture.journal.clone());
    for fixture in [&mut fixture, &mut after_crash] {
        assert!(fixture.receive(EAST, declined(1)).iter().all(|(_, m)| !matches!(m, M::BidRequest { .. })));
        assert!(fixture.home.apps().all(|(_, app)| app.replicas.values().all(|r| r.mandate.is_some())));
    }
    let asked = fixture.receive(EAST, declined(2));
    assert!(
        asked.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })),
        "now it may go elsewhere: {asked:?}"
    );
    let offered = fixture.answer_bids(&asked, EAST);
    assert_eq!(
        offers(&offered),
        [(WEST, term(1, WEST), MandateId(2))],
        "the cluster that just declined is skipped"
    );
}

#[test]
fn home_deletes_an_application_only_when_every_mandate_is_back() {
    let mut fixture = Fixture::placed(2);
    fixture.now = fixture.now + Micros::from_secs(1);
    assert_eq!(recalls(&fixture.delete()), [0, 1]);
    fixture.return_mandate(fixture.holder(0), 0);
    assert_eq!(fixture.home.apps().count(), 1, "one mandate is not returned yet");
    let mut fixture = Fixture::from_journal(fixture.journal);
    assert_eq!(recalls(&fixture.advance(Micros::from_secs(1))), [1], "a crash forgets nothing");
    fixture.return_mandate(fixture.holder(1), 1);
    assert_eq!(fixture.home.apps().count(), 0);
    assert_eq!(Fixture::from_journal(fixture.journal).home.apps().count(), 0);
}

#[test]
fn home_refuses_to_apply_an_application_that_is_being_deleted() {
    let mut fixture = Fixture::placed(1);
    fixture.delete();
    let again = fixture.home.apply(fixture.now, WallTime(0), app(1, 100), &mut vec![]);
    assert!(matches!(again, Err(ApplyError::Deleting { .. })), "{again:?}");
}

#[test]
fn home_scaling_down_recalls_the_highest_and_keeps_the_rest() {
    let mut fixture = Fixture::placed(3);
    fixture.now = fixture.now + Micros::from_secs(1);
    let sent = fixture.apply(app(1, 100));
    assert_eq!(recalls(&sent), [1, 2]);
    assert!(offers(&sent).is_empty(), "the copy that stays has not changed: {sent:?}");
}

#[test]
fn home_gives_no_permission_to_replace_a_rollouts_new_copy() {
    let mut fixture = Fixture::placed(2);
    // A changed CPU request starts the rollout of generation 2.
    fixture.apply(app(2, 200));
    let lead = fixture.holder(0);
    fixture.report_accepted_as(lead, 0, 2, RunPhase::Starting);
    // Replica 0 now has its new copy. A permission to replace it might arrive only after the next replica's,
    // and both would be replaced at once.
    let sent = fixture.advance(Micros::from_secs(2));
    let permissions = sent.iter().filter_map(|(_, message)| match message {
        M::Offer { replica, replace, .. } if replica.index == 0 => Some(*replace),
        _ => None,
    });
    assert_eq!(permissions.collect::<Vec<_>>(), [ReplacePolicy::Keep]);
}

#[test]
fn cluster_drain_gives_the_lead_no_permission_to_replace() {
    let mut fixture = Fixture::placed(1);
    let mut out = vec![];
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), true, &mut out);
    let sent = [fixture.carry_out(out), fixture.advance(Micros::from_secs(2))].concat();
    let mut permissions = sent.iter().filter_map(|(_, message)| match message {
        M::Offer { replace, .. } => Some(*replace),
        _ => None,
    });
    assert_eq!(permissions.next_back(), Some(ReplacePolicy::Keep));
    assert!(permissions.all(|replace| replace == ReplacePolicy::Keep));
    assert_eq!(recalls(&fixture.answer_bids(&sent, WEST)), [0], "the copy still leaves");
}

#[test]
fn home_rolls_out_a_new_specification_one_copy_at_a_time() {
    let mut fixture = Fixture::placed(3);
    fixture.now = fixture.now + Micros::from_secs(1);
    let permissions = |sent: &[(MemberId, M)]| -> Vec<(u32, ReplacePolicy)> {
        let permission = |(_, message): &(MemberId, M)| match message {
            M::Offer { replica, replace, .. } if *replace != ReplacePolicy::Keep => {
                Some((replica.index, *replace))
            }
            _ => None,
        };
        sent.iter().filter_map(permission).collect()
    };
    let sent = fixture.apply(app(3, 200));
    assert_eq!(permissions(&sent), [(0, ReplacePolicy::StopFirst)]);
    let waiting = fixture.advance(Micros::from_secs(30));
    assert_eq!(
        permissions(&waiting),
        [(0, ReplacePolicy::StopFirst)],
        "not ready, so nothing more is touched"
    );
    // After a crash it is still replica 0's turn, and the other replicas still wait.
    let journal = fixture.journal.clone();
    let recovered = Home::recover(HomeConfig::new(HOME, 1), &journal);
    assert_eq!(recovered.snapshot(), fixture.home.snapshot());
    let sent = fixture.report_accepted(fixture.holder(0), 0, 2);
    assert_eq!(permissions(&sent), [(1, ReplacePolicy::StopFirst)]);
    fixture.report_accepted(fixture.holder(1), 1, 2);
    fixture.report_accepted(fixture.holder(2), 2, 2);
    assert!(permissions(&fixture.advance(Micros::from_secs(30))).is_empty(), "all is changed");
}

#[test]
fn home_that_crashed_before_its_recalls_sends_them_after_restart() {
    let mut fixture = Fixture::placed(2);
    fixture.apply(app(1, 100));
    let crashed = fixture.journal.iter().take_while(|r| !matches!(r, HomeRecord::Recalling { .. }));
    let mut fixture = Fixture::from_journal(crashed.cloned().collect());
    assert_eq!(recalls(&fixture.advance(Micros::from_secs(1))), [1]);
}

#[test]
fn home_given_a_new_specification_offers_the_same_mandate_with_a_newer_generation() {
    let mut fixture = Fixture::placed(1);
    fixture.now = fixture.now + Micros::from_secs(1);
    let sent = fixture.apply(app(1, 200));
    assert!(
        matches!(&sent[..], [(EAST, M::Offer { mandate: MandateId(1), spec, .. })] if spec.generation == 2),
        "{sent:?}"
    );
    fixture.report_accepted(EAST, 0, 1);
    assert_eq!(
        offers(&fixture.advance(Micros::from_secs(1))).len(),
        1,
        "a report of the old generation ends nothing"
    );
    // The lead is notified that the rollout is over, and the offer is repeated until it answers.
    assert_eq!(offers(&fixture.report_accepted(EAST, 0, 2)).len(), 1);
    assert_eq!(offers(&fixture.advance(Micros::from_secs(1))).len(), 1);
    fixture.report_accepted(EAST, 0, 2);
    assert!(fixture.advance(Micros::from_secs(1)).is_empty());
}

#[test]
fn name_refusal_for_one_replica_blocks_the_whole_new_application() {
    let mut fixture = Fixture::new();
    let mut asked = fixture.apply(app(2, 100));
    let (lead, M::BidRequest { request, demands, .. }) = asked.remove(0) else { panic!("{asked:?}") };
    let lines = vec![BidLine {
        answer: Err(codeco_protocol::messages::Refusal::NameTaken("by another".into())),
        ..no_room(&demands[0])
    }];
    fixture.receive(lead, M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines });
    assert_eq!(offers(&fixture.answer_bids(&asked, EAST)), []);
    // The refusal still blocks after one second; ten seconds later both replicas are offered.
    for (seconds, offered) in [(1, 0), (10, 2)] {
        let asked = fixture.advance(Micros::from_secs(seconds));
        assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), offered);
    }
}

#[test]
fn restored_home_stops_no_replica_that_was_added_since_its_backup() {
    let mut fixture = Fixture::placed(2);
    let lead = fixture.holder(1);
    fixture.apply(app(1, 100));
    fixture.return_mandate(lead, 1);
    let mut restored = Fixture::from_journal(fixture.journal.clone());
    let epoch = restored.home.apps().next().unwrap().1.epoch;
    let holds =
        |mandate| M::Holds { term: term(1, lead), epoch, mandate: MandateId(mandate), replica: replica(1) };
    // Mandate 2 is unknown to the journal, so it may have been given since. Mandate 1 is known to be
    // returned.
    assert!(recalls(&restored.receive(lead, holds(2))).is_empty());
    assert_eq!(recalls(&restored.receive(lead, holds(1))), [1], "that one was given back");
}

#[test]
fn deletion_recalls_a_reported_assignment_of_a_replica_that_the_home_does_not_know() {
    let mut fixture = Fixture::placed(1);
    fixture.delete();
    let epoch = fixture.home.apps().next().unwrap().1.epoch;
    let holds = M::Holds { term: term(1, WEST), epoch, mandate: MandateId(1), replica: replica(1) };
    assert_eq!(recalls(&fixture.receive(WEST, holds)), [1]);
}

#[test]
fn home_never_gives_a_mandate_number_twice() {
    let mut fixture = Fixture::placed(1);
    fixture.return_mandate(EAST, 0);
    let mut fixture = Fixture::from_journal(fixture.home.snapshot());
    let asked = fixture.advance(Micros::from_secs(1));
    let asked = if asked.is_empty() { fixture.advance(Micros::from_secs(1)) } else { asked };
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(2))]);
}

#[test]
fn home_ignores_a_report_that_arrives_out_of_order_or_twice() {
    let mut fixture = Fixture::placed(1);
    let lead = fixture.holder(0);
    let report = |number, run, generation| M::Accepted {
        term: term(1, lead),
        mandate: MandateId(1),
        replica: replica(0),
        generation,
        node: NodeName::new("n").unwrap(),
        token: Token { term: term(1, lead), mandate: MandateId(1), attempt: Attempt(1), ..Token::default() },
        run,
        leaving: DrainOutlook::NotDraining,
        number,
        uplink: Default::default(),
    };
    // The first argument is the report's sequence number.
    let first = next_report_number();
    fixture.receive(lead, report(first + 1, RunPhase::Ready, 1));
    fixture.receive(lead, report(first, RunPhase::Waiting, 1));
    fixture.receive(lead, report(first + 1, RunPhase::Waiting, 1));
    let phase_of = |fixture: &Fixture| {
        let (_, app) = fixture.home.apps().next().unwrap();
        app.replicas[&(replica(0).service, 0)].mandate.as_ref().unwrap().phase
    };
    assert_eq!(phase_of(&fixture), Some(RunPhase::Ready), "the other was overtaken");
    fixture.receive(lead, report(first + 2, RunPhase::Failed, 1));
    assert_eq!(phase_of(&fixture), Some(RunPhase::Failed));
}

mod adoption;
mod apply;
mod assured_channels;
mod backups;
mod bid_requests;
mod bid_rounds;
mod bidding;
mod brake;
mod colocation;
mod contact;
mod data;
mod data_messages;
mod explanations;
mod facts;
mod following;
mod growth;
mod handover;
mod idle;
mod in_place;
mod index;
mod inquiry;
#[cfg(debug_assertions)]
mod invariants;
mod jobs;
mod journal;
mod last_good;
mod lifecycle;
mod mandates;
mod moving_out;
mod name_conflicts;
mod overrides;
mod ownership;
mod places;
mod plan;
mod ranges;
mod residency;
mod roll_call;
mod rollbacks;
mod rolling_updates;
mod rollouts;
mod sampling;
mod scale;
mod service_conflicts;
mod shifting;
mod simulated_fleet;
mod source_supply;
mod source_ties;
mod sourced_sites;
mod standbys;
mod take_over;
mod waves;
mod windows;
mod withdrawn;

#[test]
fn home_asks_a_new_lead_until_it_answers() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    let offers = |sent: Vec<(MemberId, M)>| sent.iter().filter(|(_, m)| matches!(m, M::Offer { .. })).count();
    assert_eq!(offers(fixture.advance(Micros::from_secs(3))), 0, "a report is trusted for a while");
    fixture.terms.insert(EAST, 2);
    assert_eq!(offers(fixture.feed_clusters()), 1, "the former leader's report may be stale");
    assert_eq!(offers(fixture.advance(Micros::from_millis(1_100))), 1, "and the answer may be lost");
    fixture.report_accepted(EAST, 0, 1);
    assert_eq!(offers(fixture.advance(Micros::from_secs(3))), 0);
}
