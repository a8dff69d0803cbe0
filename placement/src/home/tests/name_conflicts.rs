//! Tests of two homes with one name, of which one did not know the time.

use codeco_protocol::token::ORIGIN;

use super::*;
use crate::testing::through_a_file;

const DAY_MS: u64 = 24 * 3_600_000;

/// Returns the home `id`, whose application was created on `day` and serves.
fn home_with_app(id: u128, day: u64, clock: ClockState) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.home = Home::recover(HomeConfig::new(MemberId(id), 1), &[]);
    fixture.feed_clusters();
    fixture.home.set_clock_state(clock);
    let mut spec = app(1, 100);
    spec.context.uid = AppUid(id);
    let mut out = vec![];
    fixture.home.apply(fixture.now, WallTime(ORIGIN.0 + day * DAY_MS), spec, &mut out).unwrap();
    fixture.carry_out(out);
    let held = fixture.home.replica_mut(&ReplicaId { app: AppUid(id), ..replica(0) }).unwrap();
    held.mandate.insert(HomeMandate::new(MandateId(1), cluster(EAST))).phase = Some(RunPhase::Ready);
    fixture
}

fn claim_of(fixture: &Fixture) -> Claim {
    let (uid, app) = fixture.home.apps().next().unwrap();
    let context = app.spec.context.clone();
    Claim { namespace: context.namespace, name: context.name, uid, epoch: app.epoch, deleting: app.deleting }
}

/// Lets two homes hear of each other for ten seconds, each time a second late. Returns which gave way.
fn meet(mut homes: [Fixture; 2]) -> [bool; 2] {
    for _ in 0..10 {
        let claims = [claim_of(&homes[1]), claim_of(&homes[0])];
        for (fixture, claim) in homes.iter_mut().zip(claims) {
            fixture.now = fixture.now + Micros::from_secs(1);
            fixture.feed(HomeInput::Peers(PeerOverview { claims: vec![claim], ..PeerOverview::default() }));
        }
    }
    homes.map(|fixture| claim_of(&fixture).deleting)
}

#[test]
fn undated_application_gives_way_although_its_epoch_is_lower() {
    let mut site = home_with_app(20, 8, ClockState::Behind);
    site.home = Home::recover(HomeConfig::new(MemberId(20), 1), &through_a_file(&site.home.snapshot()));
    assert_eq!(meet([home_with_app(10, 10, ClockState::Known), site]), [false, true]);
}

#[test]
fn of_two_applications_that_are_alike_in_their_clocks_only_the_later_gives_way() {
    for clock in [ClockState::Known, ClockState::Behind] {
        assert_eq!(meet([home_with_app(10, 10, clock), home_with_app(20, 8, clock)]), [true, false]);
    }
}

#[test]
#[cfg(debug_assertions)]
fn original_is_deleted_unless_the_undated_application_gives_way() {
    let homes = [home_with_app(10, 10, ClockState::Known), home_with_app(20, 8, ClockState::Behind)];
    assert_eq!(crate::rules::Rule::UndatedAppGivesWay.with_disabled(|| meet(homes)), [true, false]);
}
