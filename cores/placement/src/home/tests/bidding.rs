//! Tests of the order of bid requests, and of the events for unplaceable replicas.
//!
//! `EAST` and `WEST` are the leads of two clusters. `app(1, 100)` is one replica of 100 millicores.

use codeco_protocol::demands::{Priority, SpreadPreference};
use codeco_protocol::workload::PartitionPolicy;

use super::bid_rounds::{bid_where, bid_with, describe_clusters, next_round, waiting_reason};
use super::scale::Fleet;
use super::sourced_sites::{Sites, reader};
use super::*;

impl Fixture {
    /// The east refuses every demand for lack of room; the west does not answer.
    fn refuse_in_the_east(&mut self, asked: &[(MemberId, M)]) -> Vec<HomeOutput> {
        let mut out = vec![];
        for (_, message) in asked.iter().filter(|(lead, _)| *lead == EAST) {
            let M::BidRequest { request, demands, .. } = message else { continue };
            let (term, lines) = (term(1, EAST), demands.iter().map(no_room).collect());
            let message = M::Bid { request: *request, term, cluster: cluster(EAST), lines };
            let input = HomeInput::Message { from: EAST, cluster: cluster(EAST), message };
            self.home.handle(self.now, input, &mut out);
        }
        out
    }
}

fn named(uid: u128, priority: Priority) -> AppSpec {
    let mut spec = app(1, 100);
    spec.context.uid = AppUid(uid);
    spec.context.name = AppName::new(format!("a{uid}")).unwrap();
    spec.context.demands.priority = priority;
    spec
}

#[test]
fn low_priority_replica_is_not_starved_by_unplaceable_ones() {
    let mut fixture = Fixture::new();
    let asks_for_the_low_one = |sent: &[(MemberId, M)]| {
        sent.iter().any(|(_, m)| matches!(m, M::BidRequest { context, .. } if context.uid == AppUid(9)))
    };
    // Four high-priority applications find no room. They are staggered, so that one always has a round of
    // bids open.
    for uid in 1..5 {
        let asked = fixture.apply(named(uid, Priority::Gold));
        fixture.refuse_in_the_east(&asked);
        fixture.advance(Micros::from_millis(125));
    }
    let mut asked = fixture.apply(named(9, Priority::BestEffort));
    let began = fixture.now;
    while !asks_for_the_low_one(&asked) {
        assert!(fixture.now.since(began) < Micros::from_secs(10), "never");
        let out = fixture.refuse_in_the_east(&asked);
        asked = fixture.carry_out(out);
        asked.extend(fixture.advance(Micros::from_millis(5)));
    }
    assert!(fixture.now > began, "the others come first");
}

#[test]
fn replica_that_cannot_migrate_is_not_reported_as_unplaceable() {
    let mut fixture = Fixture::new();
    let mut spec = app(1, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let asked = fixture.apply(spec);
    fixture.answer_bids(&asked, WEST);
    // Replica 0 is ready under generation 1.
    fixture.report_accepted(WEST, 0, 1);
    let mut out = vec![];
    fixture.home.drain_cluster(fixture.now, &cluster(WEST), true, &mut out);
    fixture.carry_out(out);
    let asked = fixture.advance(Micros::from_secs(1));
    let out = fixture.refuse_in_the_east(&asked);
    assert!(out.iter().any(|o| matches!(o, HomeOutput::Note(HomeNote::CannotMigrate(..)))), "{out:?}");
    assert!(!out.iter().any(|o| matches!(o, HomeOutput::Note(HomeNote::Unplaceable(..)))), "{out:?}");
}

#[test]
fn restored_mandate_without_an_offer_record_counts_as_offered() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    fixture.answer_bids(&asked, EAST);
    // The journal is cut after `Mandated`, before the offer's record. The east may be running the replica,
    // and is silent.
    let upto =
        fixture.journal.iter().position(|record| matches!(record, HomeRecord::Mandated { .. })).unwrap();
    let journal = fixture.journal[..=upto].to_vec();
    let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
    let mut fixture = Fixture { home, journal, terms: BTreeMap::from([(WEST, 1)]), ..fixture };
    fixture.feed_clusters();
    let asked = fixture.advance(Micros::from_secs(1));
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), []);
    let mut out = vec![];
    // An operator declares the east lost, which frees its one mandate.
    assert_eq!(fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut out), 1);
    let asked = fixture.carry_out(out);
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(2))]);
}

#[test]
fn bids_for_an_earlier_life_of_the_home_are_ignored() {
    let mut fixture = Fixture::new();
    let earlier = fixture.apply(app(1, 100));
    // A higher `first_revision` marks a later life, whose request ids start above it.
    fixture.home =
        Home::recover(HomeConfig { first_revision: 1 << 16, ..HomeConfig::new(HOME, 1) }, &fixture.journal);
    let asked = [fixture.feed_clusters(), fixture.advance(Micros(1))].concat();
    assert_eq!(offers(&fixture.answer_bids(&earlier, EAST)), []);
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(1))]);
}

#[test]
fn replica_that_was_given_back_is_asked_for_after_one_that_has_had_no_try() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(Vec::new()));
    fixture.apply(app(2, 100));
    let declined = &mut fixture.home.replica_mut(&replica(0)).unwrap().declined;
    let decline = sites::Decline { paused_until: BootTime(0), reason: "no claim".into(), generation: None };
    declined.insert(cluster(EAST), decline);
    let asked = [fixture.feed_clusters(), fixture.advance(Micros::from_secs(1))].concat();
    let Some((_, M::BidRequest { demands, .. })) = asked.first() else { panic!("{asked:?}") };
    assert_eq!(Vec::from_iter(demands.iter().map(|demand| demand.replica.index)), [1, 0]);
}

#[test]
fn bid_for_many_replicas_counts_after_a_second_and_one_for_a_few_does_not() {
    for (replicas, is_offered) in [(1_000, true), (3, false)] {
        let mut fixture = Fixture::new();
        let asked = fixture.apply(app(replicas, 1));
        fixture.advance(Micros::from_secs(1));
        assert_eq!(!offers(&fixture.answer_bids(&asked, EAST)).is_empty(), is_offered, "{replicas}");
    }
}

#[test]
fn silence_of_all_bidders_is_an_event_only_when_it_lasts() {
    let mut fixture = Fixture::new();
    fixture.apply(app(1, 100));
    let mut events_within = |seconds: u64| {
        let mut out = vec![];
        for _ in 0..seconds * 20 {
            fixture.now = fixture.now + Micros::from_millis(50);
            fixture.home.handle(fixture.now, HomeInput::Tick, &mut out);
        }
        out.iter().filter(|output| matches!(output, HomeOutput::Note(HomeNote::Unplaceable(..)))).count()
    };
    assert_eq!(events_within(2), 0);
    assert_eq!(events_within(8), 1);
}

/// Returns the uids of the applications for which bids are requested.
fn bidding_apps(sent: &[(MemberId, M)]) -> Vec<u128> {
    let uids = sent.iter().filter_map(|(_, message)| match message.plain() {
        M::BidRequest { context, .. } => Some(context.uid.0),
        _ => None,
    });
    Vec::from_iter(uids.collect::<BTreeSet<_>>())
}

#[test]
fn open_round_holds_back_only_applications_of_lower_priority() {
    let mut fixture = Fixture::new();
    let first = fixture.apply(named(1, Priority::Gold));
    let second = fixture.apply(named(2, Priority::Gold));
    assert_eq!(bidding_apps(&second), [2]);
    assert_eq!(bidding_apps(&fixture.apply(named(3, Priority::Silver))), []);
    let sent = fixture.answer_bids(&first, EAST);
    assert_eq!((offers(&sent).len(), bidding_apps(&sent)), (1, vec![]));
    let sent = fixture.answer_bids(&second, EAST);
    assert_eq!((offers(&sent).len(), bidding_apps(&sent)), (1, vec![3]));
}

#[test]
fn waiting_replica_of_higher_priority_retries_before_a_new_one_unless_it_has_just_asked() {
    use Priority::{Gold, Silver};
    for (waiting, pause_ms, new, first) in
        [(Gold, 300, Silver, 1), (Gold, 100, Silver, 2), (Gold, 300, Gold, 2), (Silver, 300, Gold, 2)]
    {
        let mut fixture = Fixture::new();
        fixture.apply(named(1, waiting));
        // These refusals take the back-off to its maximum of a second.
        for _ in 0..6 {
            let asked = next_round(&mut fixture);
            bid_where(&mut fixture, &asked, |_, _| false);
        }
        fixture.advance(Micros::from_millis(pause_ms));
        assert_eq!(bidding_apps(&fixture.apply(named(2, new))), [first], "{waiting:?} {pause_ms} {new:?}");
    }
}

#[test]
fn replica_without_a_source_does_not_hold_back_lower_priorities() {
    let (mut sites, mut gold) = (Sites::with(&[]), reader(1));
    gold.context.demands.priority = Priority::Gold;
    sites.apply(gold);
    sites.run(2);
    assert_eq!(bidding_apps(&sites.fixture.apply(named(2, Priority::Silver))), [2]);
}

#[test]
fn restarted_home_of_a_large_fleet_asks_all_clusters_about_one_application_at_a_time() {
    for (clusters, expected) in [(32, vec![1, 2]), (33, vec![1])] {
        let mut fixture = Fixture::new();
        for uid in [1, 2] {
            fixture.apply(named(uid, Priority::Silver));
        }
        fixture.home = Home::recover(HomeConfig::new(HOME, 1), &fixture.journal);
        assert_eq!(bidding_apps(&fixture.feed(HomeInput::Clusters(Fleet::new(clusters).clusters))), expected);
        assert_eq!(bidding_apps(&fixture.apply(named(3, Priority::Silver))), [3], "a new one does not wait");
    }
}

#[test]
fn replica_without_a_reachable_cluster_says_why_it_waits() {
    for (leads, reason) in [
        (&[][..], "no cluster has joined or reconnected yet"),
        (&[EAST], "the only cluster cannot be reached"),
        (&[EAST, WEST], "none of 2 clusters can be reached"),
    ] {
        let mut fixture = Fixture::new();
        fixture.terms.retain(|lead, _| leads.contains(lead));
        describe_clusters(&mut fixture, |facts| facts.reachable = false);
        fixture.apply(app(1, 100));
        assert_eq!(waiting_reason(&fixture), reason);
    }
}

#[test]
fn bids_that_arrive_after_a_drain_was_cancelled_move_nothing() {
    let mut fixture = Fixture::placed(1);
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), true, &mut vec![]);
    let asked = next_round(&mut fixture);
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), false, &mut vec![]);
    assert_eq!(recalls(&fixture.answer_bids(&asked, WEST)), [0; 0]);
}

#[test]
fn added_replica_avoids_the_cluster_that_has_one() {
    let mut fixture = Fixture::placed(1);
    let asked = fixture.apply(app(2, 100));
    fixture.answer_bids(&asked, EAST);
    assert_eq!([fixture.holder(0), fixture.holder(1)], [EAST, WEST]);
}

#[test]
fn unused_bid_of_a_small_cluster_goes_to_the_next_replica_only_if_replicas_belong_apart() {
    for (apart, second) in [(SpreadPreference::Clusters, WEST), (SpreadPreference::Profile, EAST)] {
        let (mut fixture, mut spec) = (Fixture::new(), app(2, 100));
        spec.context.demands.apart = apart;
        let asked = fixture.apply(spec);
        bid_where(&mut fixture, &asked, |lead, replica| lead == EAST || replica.index == 0);
        assert_eq!([fixture.holder(0), fixture.holder(1)], [EAST, second]);
    }
}

#[test]
fn changed_refusal_is_a_new_event_but_a_changed_age_is_not() {
    let mut fixture = Fixture::new();
    fixture.apply(reader(1));
    for (refusal, events) in [("silent for 31 s", 1), ("silent for 32 s", 1), ("gone", 2), ("taken", 3)] {
        let asked = next_round(&mut fixture);
        bid_with(&mut fixture, &asked, |_, demand| BidLine {
            answer: Err(refusal.into()),
            ..no_room(demand)
        });
        let unplaceable = fixture.notes.iter().filter(|note| matches!(note, HomeNote::Unplaceable(..)));
        assert_eq!(unplaceable.count(), events, "{refusal}");
    }
}
