//! Tests of the home, and their shared fixtures.

use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::{
    BidLine, ControlMessage as M, Demand, DrainOutlook, Profile, ReplacePolicy, RunPhase,
};
use codeco_protocol::token::Attempt;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy};

use super::*;

const HOME: MemberId = MemberId(9);
const EAST: MemberId = MemberId(1);
const WEST: MemberId = MemberId(2);

fn cluster(lead: MemberId) -> ClusterName {
    ClusterName::new(if lead == EAST { "east" } else { "west" }).unwrap()
}

/// An empty cluster, as its lead describes it.
fn facts(name: ClusterName, term: Term, reachable: bool) -> ClusterFacts {
    ClusterFacts {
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

fn term(number: u64, lead: NodeId) -> Term {
    Term { number, owner: lead }
}

fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index }
}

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
    now: BootTime,
    terms: BTreeMap<MemberId, u64>,
}

impl Fixture {
    fn new() -> Self {
        Self::from_journal(vec![])
    }

    fn from_journal(journal: Vec<HomeRecord>) -> Self {
        let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
        let terms = BTreeMap::from([(EAST, 1), (WEST, 1)]);
        let mut play = Self { home, journal, now: BootTime(1_000_000), terms };
        play.feed_clusters();
        play
    }

    fn write(&mut self, out: Vec<HomeOutput>) -> Vec<(MemberId, M)> {
        let mut sent = vec![];
        for output in out {
            match output {
                HomeOutput::Journal(record) => self.journal.push(record),
                HomeOutput::Send { to, message } => sent.push((to, message)),
                HomeOutput::Decided(_) | HomeOutput::Note(_) => {}
            }
        }
        sent
    }

    fn feed(&mut self, input: HomeInput) -> Vec<(MemberId, M)> {
        let mut out = vec![];
        self.home.handle(self.now, input, &mut out);
        self.write(out)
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
        self.write(out)
    }

    fn delete(&mut self) -> Vec<(MemberId, M)> {
        let (namespace, name) = (Namespace::new("default").unwrap(), AppName::new("a").unwrap());
        let mut out = vec![];
        self.home.delete(self.now, &namespace, &name, &mut out).unwrap();
        self.write(out)
    }

    /// Answers the bid requests in `asked`; the lead `cheaper` bids lower.
    fn bids(&mut self, asked: &[(MemberId, M)], cheaper: MemberId) -> Vec<(MemberId, M)> {
        let mut sent = vec![];
        for (lead, message) in asked {
            let M::BidRequest { request, demands, .. } = message else { continue };
            let price = if *lead == cheaper { 1.0 } else { 2.0 };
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

    fn accepted(&mut self, lead: MemberId, index: u32, generation: u64) -> Vec<(MemberId, M)> {
        self.accepted_as(lead, index, generation, RunPhase::Ready)
    }

    fn accepted_as(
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
                number: 0,
                uplink: Default::default(),
            },
        )
    }

    fn returned(&mut self, lead: MemberId, index: u32) -> Vec<(MemberId, M)> {
        let term = term(self.terms[&lead], lead);
        let epoch = Epoch { number: 1, owner: HOME };
        self.receive(lead, M::Returned { term, epoch, mandate: MandateId(1), replica: replica(index) })
    }

    /// The lead whose cluster has the mandate.
    fn holder(&self, index: u32) -> MemberId {
        let (_, app) = self.home.apps().next().unwrap();
        let mandate = app.replicas[&(replica(index).service, index)].mandate.as_ref().unwrap();
        if mandate.cluster == cluster(EAST) { EAST } else { WEST }
    }

    /// Returns a home whose replicas are all placed and accepted, the first one in the east.
    fn placed(replicas: u32) -> Self {
        let mut play = Self::new();
        let asked = play.apply(app(replicas, 100));
        let offered = play.bids(&asked, EAST);
        assert_eq!(offers(&offered).len(), replicas as usize, "{offered:?}");
        for index in 0..replicas {
            play.accepted(play.holder(index), index, 1);
        }
        play
    }
}

/// The answer of a cluster that is full.
fn no_room(demand: &Demand) -> BidLine {
    BidLine {
        replica: demand.replica.clone(),
        answer: Err("full".into()),
        filter_reasons: vec![],
        power: None,
        cost: None,
    }
}

fn offers(sent: &[(MemberId, M)]) -> Vec<(MemberId, Term, MandateId)> {
    let offer = |(to, message): &(MemberId, M)| match message {
        M::Offer { term, mandate, .. } => Some((*to, *term, *mandate)),
        _ => None,
    };
    sent.iter().filter_map(offer).collect()
}

fn recalls(sent: &[(MemberId, M)]) -> Vec<u32> {
    let recall = |(_, message): &(MemberId, M)| match message {
        M::Recall { replica, .. } => Some(replica.index),
        _ => None,
    };
    sent.iter().filter_map(recall).collect()
}

#[test]
fn home_asks_for_bids_offers_to_the_best_and_is_quiet_once_accepted() {
    let mut play = Fixture::new();
    let asked = play.apply(app(1, 100));
    assert_eq!(asked.len(), 2, "both clusters are asked: {asked:?}");
    assert_eq!(offers(&play.bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(1))]);
    let repeated = play.advance(Micros::from_secs(1));
    assert_eq!(offers(&repeated), [(WEST, term(1, WEST), MandateId(1))], "unanswered, so again");
    play.accepted(WEST, 0, 1);
    assert!(play.advance(Micros::from_secs(1)).is_empty());
}

#[test]
fn home_asks_again_after_a_while_because_a_move_may_have_gone_unheard() {
    let mut play = Fixture::placed(1);
    assert_eq!(offers(&play.advance(Micros::from_secs(11))).len(), 1);
}

#[test]
fn home_without_a_bid_in_time_tries_again() {
    let mut play = Fixture::new();
    play.apply(app(1, 100));
    assert!(offers(&play.advance(Micros::from_millis(300))).is_empty());
    let asked = play.advance(Micros::from_secs(2));
    assert!(asked.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })), "{asked:?}");
}

#[test]
fn home_tries_again_soon_at_first_what_no_cluster_can_take_and_then_once_a_second() {
    let mut play = Fixture::new();
    let mut asked = play.apply(app(1, 100));
    let mut pauses = vec![];
    for _ in 0..7 {
        for (lead, message) in asked {
            let M::BidRequest { request, demands, .. } = message else { continue };
            let (lines, term) = (demands.iter().map(no_room).collect(), term(play.terms[&lead], lead));
            play.receive(lead, M::Bid { request, term, cluster: cluster(lead), lines });
        }
        let mut pause = 0;
        asked = loop {
            let sent = play.advance(Micros::from_millis(10));
            pause += 10;
            if sent.iter().any(|(_, message)| matches!(message, M::BidRequest { .. })) {
                break sent;
            }
            assert!(pause < 2_000, "never again");
        };
        pauses.push(pause);
    }
    assert_eq!(pauses, [50, 100, 200, 400, 800, 1_000, 1_000]);
}

#[test]
fn home_offers_again_to_a_new_lead_and_ignores_the_decline_of_the_old() {
    let mut play = Fixture::new();
    let asked = play.apply(app(1, 100));
    play.bids(&asked, EAST);
    play.terms.insert(EAST, 2);
    play.feed_clusters();
    assert_eq!(offers(&play.advance(Micros::from_secs(1))), [(EAST, term(2, EAST), MandateId(1))]);
    let declined = |number| M::Declined {
        term: term(number, EAST),
        epoch: Epoch { number: 1, owner: HOME },
        mandate: MandateId(1),
        replica: replica(0),
        reason: "full".into(),
    };
    let mut after_crash = Fixture::from_journal(play.journal.clone());
    for play in [&mut play, &mut after_crash] {
        assert!(play.receive(EAST, declined(1)).iter().all(|(_, m)| !matches!(m, M::BidRequest { .. })));
        assert!(play.home.apps().all(|(_, app)| app.replicas.values().all(|r| r.mandate.is_some())));
    }
    let asked = play.receive(EAST, declined(2));
    assert!(
        asked.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })),
        "now it may go elsewhere: {asked:?}"
    );
    let offered = play.bids(&asked, EAST);
    assert_eq!(offers(&offered), [(WEST, term(1, WEST), MandateId(2))], "not where it was declined just now");
}

#[test]
fn home_deletes_an_application_only_when_every_mandate_is_back() {
    let mut play = Fixture::placed(2);
    play.now = play.now + Micros::from_secs(1);
    assert_eq!(recalls(&play.delete()), [0, 1]);
    play.returned(play.holder(0), 0);
    assert_eq!(play.home.apps().count(), 1, "one is still out");
    let mut play = Fixture::from_journal(play.journal);
    assert_eq!(recalls(&play.advance(Micros::from_secs(1))), [1], "a crash forgets nothing");
    play.returned(play.holder(1), 1);
    assert_eq!(play.home.apps().count(), 0);
    assert_eq!(Fixture::from_journal(play.journal).home.apps().count(), 0);
}

#[test]
fn home_deleting_an_application_does_not_take_it_again() {
    let mut play = Fixture::placed(1);
    play.delete();
    let again = play.home.apply(play.now, WallTime(0), app(1, 100), &mut vec![]);
    assert!(matches!(again, Err(ApplyError::Deleting { .. })), "{again:?}");
}

#[test]
fn home_scaling_down_recalls_the_highest_and_keeps_the_rest() {
    let mut play = Fixture::placed(3);
    play.now = play.now + Micros::from_secs(1);
    let sent = play.apply(app(1, 100));
    assert_eq!(recalls(&sent), [1, 2]);
    assert!(offers(&sent).is_empty(), "the copy that stays has not changed: {sent:?}");
}

#[test]
fn home_allows_no_stop_of_the_copy_that_a_change_has_brought() {
    let mut play = Fixture::placed(2);
    play.apply(app(2, 200));
    let lead = play.holder(0);
    play.accepted_as(lead, 0, 2, RunPhase::Starting);
    // A permission still in flight when the copy becomes ready would be used together with the next
    // replica's.
    let sent = play.advance(Micros::from_secs(2));
    let permissions = sent.iter().filter_map(|(_, message)| match message {
        M::Offer { replica, replace, .. } if replica.index == 0 => Some(*replace),
        _ => None,
    });
    assert_eq!(permissions.collect::<Vec<_>>(), [ReplacePolicy::Keep]);
}

#[test]
fn home_draining_a_cluster_allows_its_lead_no_stop_that_would_outlast_the_drain() {
    let mut play = Fixture::placed(1);
    let mut out = vec![];
    play.home.drain_cluster(play.now, &cluster(EAST), true, &mut out);
    let sent = [play.write(out), play.advance(Micros::from_secs(2))].concat();
    let mut permissions = sent.iter().filter_map(|(_, message)| match message {
        M::Offer { replace, .. } => Some(*replace),
        _ => None,
    });
    assert_eq!(permissions.next_back(), Some(ReplacePolicy::Keep));
    assert!(permissions.all(|replace| replace == ReplacePolicy::Keep));
    assert_eq!(recalls(&play.bids(&sent, WEST)), [0], "the copy still leaves");
}

#[test]
fn home_given_a_new_specification_changes_one_copy_after_the_other() {
    let mut play = Fixture::placed(3);
    play.now = play.now + Micros::from_secs(1);
    let allowed = |sent: &[(MemberId, M)]| -> Vec<(u32, ReplacePolicy)> {
        let told = |(_, message): &(MemberId, M)| match message {
            M::Offer { replica, replace, .. } if *replace != ReplacePolicy::Keep => {
                Some((replica.index, *replace))
            }
            _ => None,
        };
        sent.iter().filter_map(told).collect()
    };
    let sent = play.apply(app(3, 200));
    assert_eq!(allowed(&sent), [(0, ReplacePolicy::StopFirst)]);
    let waiting = play.advance(Micros::from_secs(30));
    assert_eq!(allowed(&waiting), [(0, ReplacePolicy::StopFirst)], "not ready, so nothing more is touched");
    // After a crash the pick remains, and the other replicas still wait.
    let journal = play.journal.clone();
    let again = Home::recover(HomeConfig::new(HOME, 1), &journal);
    assert_eq!(again.snapshot(), play.home.snapshot());
    let sent = play.accepted(play.holder(0), 0, 2);
    assert_eq!(allowed(&sent), [(1, ReplacePolicy::StopFirst)]);
    play.accepted(play.holder(1), 1, 2);
    play.accepted(play.holder(2), 2, 2);
    assert!(allowed(&play.advance(Micros::from_secs(30))).is_empty(), "all is changed");
}

#[test]
fn home_that_crashed_before_its_recalls_makes_up_for_them() {
    let mut play = Fixture::placed(2);
    play.apply(app(1, 100));
    let crashed = play.journal.iter().take_while(|r| !matches!(r, HomeRecord::Recalling { .. }));
    let mut play = Fixture::from_journal(crashed.cloned().collect());
    assert_eq!(recalls(&play.advance(Micros::from_secs(1))), [1]);
}

#[test]
fn home_given_a_new_specification_offers_the_same_mandate_with_a_newer_generation() {
    let mut play = Fixture::placed(1);
    play.now = play.now + Micros::from_secs(1);
    let sent = play.apply(app(1, 200));
    assert!(
        matches!(&sent[..], [(EAST, M::Offer { mandate: MandateId(1), spec, .. })] if spec.generation == 2),
        "{sent:?}"
    );
    play.accepted(EAST, 0, 1);
    assert_eq!(offers(&play.advance(Micros::from_secs(1))).len(), 1, "the old generation is no answer");
    // The lead is notified that the rollout is over, and the offer is repeated until it answers.
    assert_eq!(offers(&play.accepted(EAST, 0, 2)).len(), 1);
    assert_eq!(offers(&play.advance(Micros::from_secs(1))).len(), 1);
    play.accepted(EAST, 0, 2);
    assert!(play.advance(Micros::from_secs(1)).is_empty());
}

#[test]
fn home_refused_the_name_of_one_replica_offers_none_of_a_new_application() {
    let mut play = Fixture::new();
    let mut asked = play.apply(app(2, 100));
    let (lead, M::BidRequest { request, demands, .. }) = asked.remove(0) else { panic!("{asked:?}") };
    let lines =
        vec![BidLine { answer: Err(codeco_protocol::messages::NAME_TAKEN.into()), ..no_room(&demands[0]) }];
    play.receive(lead, M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines });
    assert_eq!(offers(&play.bids(&asked, EAST)), []);
    for (seconds, offered) in [(1, 0), (10, 2)] {
        let asked = play.advance(Micros::from_secs(seconds));
        assert_eq!(offers(&play.bids(&asked, EAST)).len(), offered);
    }
}

#[test]
fn restored_home_stops_no_replica_that_was_added_since_its_backup() {
    let mut play = Fixture::placed(2);
    let lead = play.holder(1);
    play.apply(app(1, 100));
    play.returned(lead, 1);
    let mut restored = Fixture::from_journal(play.journal.clone());
    let epoch = restored.home.apps().next().unwrap().1.epoch;
    let holds =
        |mandate| M::Holds { term: term(1, lead), epoch, mandate: MandateId(mandate), replica: replica(1) };
    assert!(recalls(&restored.receive(lead, holds(2))).is_empty());
    assert_eq!(recalls(&restored.receive(lead, holds(1))), [1], "that one was given back");
}

#[test]
fn home_never_gives_a_mandate_number_twice() {
    let mut play = Fixture::placed(1);
    play.returned(EAST, 0);
    let mut play = Fixture::from_journal(play.home.snapshot());
    let asked = play.advance(Micros::from_secs(1));
    let asked = if asked.is_empty() { play.advance(Micros::from_secs(1)) } else { asked };
    assert_eq!(offers(&play.bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(2))]);
}

#[test]
fn home_hears_of_a_copy_in_the_order_in_which_its_lead_spoke() {
    let mut play = Fixture::placed(1);
    let lead = play.holder(0);
    let answer = |number, run, generation| M::Accepted {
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
    play.receive(lead, answer(9, RunPhase::Ready, 1));
    play.receive(lead, answer(8, RunPhase::Waiting, 1));
    let run = |play: &Fixture| {
        let (_, app) = play.home.apps().next().unwrap();
        app.replicas[&(replica(0).service, 0)].mandate.as_ref().unwrap().run
    };
    assert_eq!(run(&play), Some(RunPhase::Ready), "the other was overtaken");
    play.receive(lead, answer(10, RunPhase::Failed, 1));
    assert_eq!(run(&play), Some(RunPhase::Failed));
}

mod adoption;
mod assured_channels;
mod backups;
mod bidding;
mod brake;
mod contact;
mod handover;
mod lifecycle;
mod plan;
mod roll_call;

#[test]
fn home_whose_cluster_has_another_lead_asks_it_until_it_answers() {
    let mut play = Fixture::new();
    let asked = play.apply(app(1, 100));
    play.bids(&asked, EAST);
    play.accepted(EAST, 0, 1);
    let offers = |sent: Vec<(MemberId, M)>| sent.iter().filter(|(_, m)| matches!(m, M::Offer { .. })).count();
    assert_eq!(offers(play.advance(Micros::from_secs(3))), 0, "what it was told is believed for a while");
    play.terms.insert(EAST, 2);
    assert_eq!(offers(play.feed_clusters()), 1, "what the last lead said may be old");
    assert_eq!(offers(play.advance(Micros::from_millis(1_100))), 1, "and the answer may be lost");
    play.accepted(EAST, 0, 1);
    assert_eq!(offers(play.advance(Micros::from_secs(3))), 0);
}
