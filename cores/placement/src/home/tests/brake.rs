//! Tests of the home's brake, and of the rate limit for steps that stop or replace copies.
//!
//! `EAST`, `WEST` and `NORTH` are the leads of three clusters. `app(n, 100)` is `n` replicas of 100
//! millicores.

use codeco_protocol::workload::PartitionPolicy;

use super::*;

const LOST_AFTER: Micros = Micros::from_secs(20);
const ALL: [MemberId; 3] = [EAST, WEST, NORTH];

impl Fixture {
    /// Returns a home with three reachable clusters, and one replica in the east that may start elsewhere
    /// after `LOST_AFTER`.
    fn among_three() -> Self {
        let mut fixture = Self::new();
        fixture.feed_reachable(&ALL);
        let mut spec = app(1, 100);
        spec.services[0].spec.partition = PartitionPolicy::Autonomous;
        spec.services[0].spec.lost_after = Some(LOST_AFTER);
        let asked: Vec<_> = fixture.apply(spec).into_iter().filter(|(lead, _)| *lead == EAST).collect();
        fixture.answer_bids(&asked, EAST);
        assert_eq!(offers(&fixture.advance(Micros::from_secs(1))).len(), 1, "offered to the only bidder");
        fixture.report_accepted(EAST, 0, 1);
        fixture.feed_reachable(&ALL);
        fixture
    }

    /// Marks the given clusters as reachable and delivers from each a `Watch`, a lead's periodic check of its
    /// home. The others are silent.
    fn feed_reachable(&mut self, reachable: &[MemberId]) -> Vec<(MemberId, M)> {
        let list = ALL.map(|lead| facts(cluster(lead), term(1, lead), reachable.contains(&lead)));
        let mut sent = self.feed(HomeInput::Clusters(list.to_vec()));
        for lead in reachable {
            let message = M::Watch { nonce: 7, term: term(1, *lead), allowance: Micros::from_secs(3) };
            sent.extend(self.feed(HomeInput::Message { from: *lead, cluster: cluster(*lead), message }));
        }
        sent
    }

    fn run_for(&mut self, span: Micros, reachable: &[MemberId]) {
        let end = self.now + span;
        while self.now < end {
            self.now = self.now + Micros::from_millis(500);
            self.feed_reachable(reachable);
        }
    }

    /// Returns `true` if the home requests bids to move the replica within `span`, while only the clusters in
    /// `reachable` are heard.
    fn moves_within(&mut self, span: Micros, reachable: &[MemberId]) -> bool {
        let end = self.now + span;
        while self.now < end {
            self.now = self.now + Micros::from_millis(500);
            if self
                .feed_reachable(reachable)
                .iter()
                .any(|(_, message)| matches!(message, M::BidRequest { .. }))
            {
                return true;
            }
        }
        false
    }
}

#[test]
fn home_moves_replicas_when_one_cluster_of_three_is_silent() {
    let mut fixture = Fixture::among_three();
    assert!(fixture.moves_within(Micros::from_secs(30), &[WEST, NORTH]));
}

#[test]
fn home_brakes_until_enough_clusters_are_back_for_a_while() {
    let mut fixture = Fixture::among_three();
    assert!(!fixture.moves_within(Micros::from_secs(900), &[NORTH]), "it may be the one that is cut off");
    assert!(fixture.home.is_braked());
    assert!(!fixture.moves_within(Micros::from_secs(4), &[WEST, NORTH]), "enough are back, but only just");
    assert!(
        fixture.moves_within(Micros::from_secs(3), &[WEST, NORTH]),
        "they have been back for long enough"
    );
    assert!(!fixture.home.is_braked());
}

#[test]
fn cluster_that_returns_under_the_brake_keeps_its_replicas() {
    let mut fixture = Fixture::among_three();
    assert!(!fixture.moves_within(Micros::from_secs(60), &[NORTH]));
    assert!(!fixture.moves_within(Micros::from_secs(60), &ALL));
    assert!(fixture.journal.iter().all(|record| !matches!(record, HomeRecord::Lost { .. })));
}

#[test]
fn releasing_the_brake_for_a_cluster_moves_its_replicas() {
    let mut fixture = Fixture::among_three();
    let mut out = vec![];
    assert!(!fixture.home.release_brake(fixture.now, &cluster(EAST), &mut out), "the brake is not engaged");
    assert!(!fixture.moves_within(Micros::from_secs(60), &[NORTH]));
    assert!(!fixture.home.release_brake(fixture.now, &cluster(NORTH), &mut out), "the north is reachable");
    assert!(fixture.home.release_brake(fixture.now, &cluster(EAST), &mut out));
    let sent = fixture.carry_out(out);
    assert!(sent.iter().any(|(_, message)| matches!(message, M::BidRequest { .. })), "{sent:?}");
}

#[test]
fn home_does_not_brake_for_losses_far_apart_in_time() {
    let mut fixture = Fixture::among_three();
    assert!(fixture.moves_within(Micros::from_secs(30), &[WEST, NORTH]));
    // After 700 s the east counts as long gone, and the brake leaves it out.
    fixture.run_for(Micros::from_secs(700), &[WEST, NORTH]);
    let mut second = app(1, 100);
    second.context.uid = AppUid(2);
    second.context.name = AppName::new("b").unwrap();
    second.services[0].spec.lost_after = Some(LOST_AFTER);
    let asked: Vec<_> = fixture.apply(second).into_iter().filter(|(lead, _)| *lead == WEST).collect();
    fixture.answer_bids(&asked, WEST);
    fixture.advance(Micros::from_secs(1));
    fixture.run_for(Micros::from_secs(60), &[NORTH]);
    assert!(!fixture.home.is_braked(), "only one of the two remaining clusters is silent");
    let lost = fixture.journal.iter().filter(|record| matches!(record, HomeRecord::Lost { .. })).count();
    // One mandate was lost in the east, and one in the west.
    assert_eq!(lost, 2);
}

#[test]
fn home_brake_does_not_count_a_long_gone_cluster() {
    let mut fixture = Fixture::among_three();
    // After 700 s of silence the west counts as long gone. Then the east falls silent too.
    fixture.run_for(Micros::from_secs(700), &[EAST, NORTH]);
    assert!(
        fixture.moves_within(Micros::from_secs(30), &[NORTH]),
        "only one of the two remaining clusters is silent"
    );
}

#[test]
fn scaling_down_is_rate_limited_but_deletion_is_not() {
    // Counts the mandates that the home has begun to take back.
    let recalling = |fixture: &Fixture| {
        fixture.journal.iter().filter(|record| matches!(record, HomeRecord::Recalling { .. })).count()
    };
    let mut fixture = Fixture::placed(60);
    fixture.now = fixture.now + Micros::from_secs(60);
    fixture.apply(app(1, 100));
    // The rate limit allows a burst of 32 steps, and then 8 per second.
    assert_eq!(recalling(&fixture), 32);
    fixture.advance(Micros::from_secs(1));
    assert_eq!(recalling(&fixture), 40);
    // The wrong replica count is corrected in time.
    fixture.apply(app(60, 100));
    fixture.advance(Micros::from_secs(60));
    assert_eq!(recalling(&fixture), 40);
    fixture.delete();
    assert_eq!(recalling(&fixture), 60);
}

/// Lets each phase last its seconds with the given clusters reachable, and returns the circuit breaker's events.
fn events_of(fixture: &mut Fixture, phases: &[(u64, &[MemberId])]) -> Vec<HomeNote> {
    for (seconds, reachable) in phases {
        for _ in 0..2 {
            fixture.feed_reachable(reachable);
        }
        fixture.now = fixture.now + Micros::from_secs(*seconds);
        for lead in *reachable {
            fixture
                .receive(*lead, M::Watch { nonce: 7, term: term(1, *lead), allowance: Micros::from_secs(3) });
        }
        fixture.advance(Micros(0));
    }
    let is_event = |note: &HomeNote| matches!(note, HomeNote::BrakeEngaged(_) | HomeNote::BrakeReleased);
    std::mem::take(&mut fixture.notes).into_iter().filter(is_event).collect()
}

#[test]
fn circuit_breaker_engages_only_for_a_due_failover_and_counts_only_the_present_outage() {
    let engaged = || HomeNote::BrakeEngaged(crate::rules::brake::Missing { silent: 2, total: 3 });
    let events = |phases: &[(u64, &[MemberId])]| events_of(&mut Fixture::among_three(), phases);
    assert_eq!(events(&[(60, &[EAST])]), [], "the unreachable clusters run nothing");
    assert_eq!(events(&[(700, &[EAST, NORTH]), (60, &[NORTH])]), [], "the west is long gone");
    assert_eq!(events(&[(700, &[EAST, NORTH]), (1, &ALL), (60, &[NORTH])]), [engaged()]);
    assert_eq!(events(&[(60, &[NORTH]), (1, &ALL)]), [engaged(), HomeNote::BrakeReleased]);
}

#[test]
fn operator_can_release_only_an_engaged_circuit_breaker_and_for_a_known_cluster() {
    let releases = |fixture: &mut Fixture, name| {
        fixture.home.release_brake(fixture.now, &ClusterName::new(name).unwrap(), &mut vec![])
    };
    let mut fixture = Fixture::among_three();
    fixture.feed_reachable(&[NORTH]);
    assert!(!releases(&mut fixture, "east"));
    events_of(&mut fixture, &[(60, &[NORTH])]);
    assert!(!releases(&mut fixture, "south"));
    fixture.feed(HomeInput::Clusters(vec![facts(cluster(NORTH), term(1, NORTH), true)]));
    assert!(releases(&mut fixture, "east"), "its summary has expired, but it has been in contact");
}
