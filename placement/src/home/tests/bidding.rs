//! Tests of the order of bid requests, and of the events for unplaceable replicas.

use codeco_protocol::demands::Priority;
use codeco_protocol::workload::PartitionPolicy;

use super::*;

impl Fixture {
    /// The east refuses every demand for lack of room; the west does not answer.
    fn refuses(&mut self, asked: &[(MemberId, M)]) -> Vec<HomeOutput> {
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
fn replica_of_a_low_class_is_asked_for_although_some_of_a_higher_one_find_no_room_for_ever() {
    let mut play = Fixture::new();
    let asks_for_the_low_one = |sent: &[(MemberId, M)]| {
        sent.iter().any(|(_, m)| matches!(m, M::BidRequest { context, .. } if context.uid == AppUid(9)))
    };
    // At any time, one of them has a round of bids open.
    for uid in 1..5 {
        let asked = play.apply(named(uid, Priority::Gold));
        play.refuses(&asked);
        play.advance(Micros::from_millis(125));
    }
    let mut asked = play.apply(named(9, Priority::BestEffort));
    let began = play.now;
    while !asks_for_the_low_one(&asked) {
        assert!(play.now.since(began) < Micros::from_secs(10), "never");
        let out = play.refuses(&asked);
        asked = play.write(out);
        asked.extend(play.advance(Micros::from_millis(5)));
    }
    assert!(play.now > began, "the others come first");
}

#[test]
fn replica_that_finds_no_other_cluster_is_not_said_to_run_nowhere() {
    let mut play = Fixture::new();
    let mut spec = app(1, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let asked = play.apply(spec);
    play.bids(&asked, WEST);
    play.accepted(WEST, 0, 1);
    let mut out = vec![];
    play.home.drain_cluster(play.now, &cluster(WEST), true, &mut out);
    play.write(out);
    let asked = play.advance(Micros::from_secs(1));
    let out = play.refuses(&asked);
    assert!(out.iter().any(|o| matches!(o, HomeOutput::Note(HomeNote::CannotMigrate(..)))), "{out:?}");
    assert!(!out.iter().any(|o| matches!(o, HomeOutput::Note(HomeNote::Unplaceable(..)))), "{out:?}");
}

#[test]
fn mandate_whose_records_end_before_its_offer_waits_for_its_cluster_or_an_operator() {
    let mut play = Fixture::new();
    let asked = play.apply(app(1, 100));
    play.bids(&asked, EAST);
    // The backup has only the first records of that step. The east may be running the replica, and is silent.
    let upto = play.journal.iter().position(|record| matches!(record, HomeRecord::Mandated { .. })).unwrap();
    let journal = play.journal[..=upto].to_vec();
    let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
    let mut play = Fixture { home, journal, terms: BTreeMap::from([(WEST, 1)]), ..play };
    play.feed_clusters();
    let asked = play.advance(Micros::from_secs(1));
    assert_eq!(offers(&play.bids(&asked, WEST)), []);
    let mut out = vec![];
    assert_eq!(play.home.cluster_lost(play.now, &cluster(EAST), &mut out), 1);
    let asked = play.write(out);
    assert_eq!(offers(&play.bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(2))]);
}

#[test]
fn bids_for_an_earlier_process_of_the_home_are_no_answers() {
    let mut play = Fixture::new();
    let earlier = play.apply(app(1, 100));
    play.home =
        Home::recover(HomeConfig { first_revision: 1 << 16, ..HomeConfig::new(HOME, 1) }, &play.journal);
    let asked = [play.feed_clusters(), play.advance(Micros(1))].concat();
    assert_eq!(offers(&play.bids(&earlier, EAST)), []);
    assert_eq!(offers(&play.bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(1))]);
}
