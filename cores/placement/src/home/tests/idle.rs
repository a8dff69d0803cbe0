//! Tests of the time for which a home lets its shell sleep.

use codeco_protocol::api::OnReconnect;

use super::adoption::{KEEPER, OLD};
use super::inquiry::{EPOCH, created, stored};
use super::*;

/// The longest time between ticks.
const IDLE: Micros = Micros::from_secs(30);

/// Returns the time until the next tick, after the passes that let applications fall asleep.
fn sleep_of(fixture: &mut Fixture) -> Micros {
    fixture.advance(Micros(0));
    fixture.advance(Micros(0));
    fixture.home.next_tick(fixture.now).since(fixture.now)
}

fn partitioned(mut fixture: Fixture) -> Fixture {
    let clusters = [EAST, WEST].map(|lead| facts(cluster(lead), term(1, lead), false));
    fixture.feed(HomeInput::Clusters(clusters.into()));
    fixture
}

#[test]
fn application_in_an_unreachable_cluster_wakes_only_for_a_rollout_or_a_failover() {
    let mut fixture = partitioned(Fixture::placed(1));
    assert_eq!(sleep_of(&mut fixture), IDLE);
    fixture.apply(app(1, 200));
    assert_eq!(sleep_of(&mut fixture), Micros::from_secs(5));
    fixture.delete();
    assert_eq!(sleep_of(&mut fixture), IDLE);

    let mut fixture =
        partitioned(contact::in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal));
    assert_eq!(sleep_of(&mut fixture), Micros::from_secs(20), "`lostAfter` ends then");
}

#[test]
fn application_with_a_lost_assignment_in_an_unreachable_cluster_sleeps() {
    for policy in [PartitionPolicy::Autonomous, PartitionPolicy::Fence] {
        let mut fixture = contact::in_the_east(policy, OnReconnect::KeepOriginal);
        fixture.terms.remove(&EAST);
        fixture.feed_clusters();
        fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut vec![]);
        let asked = fixture.until_asked(Micros::from_secs(5));
        fixture.answer_bids(&asked, WEST);
        fixture.report_ready(WEST, 2, 1);
        assert_eq!(sleep_of(&mut fixture), Micros::from_secs(10), "{policy:?}");
    }
}

#[test]
fn restarted_home_sleeps_while_it_is_alone_and_wakes_for_the_first_standby_or_cluster() {
    let journal = [created(), HomeRecord::GivenTo { app: AppUid(1), member: KEEPER }];
    let alone = || {
        let mut fixture =
            Fixture { home: Home::recover(HomeConfig::new(HOME, 1), &journal), ..Fixture::new() };
        assert_eq!(sleep_of(&mut fixture), IDLE);
        fixture
    };
    let mut fixture = alone();
    assert_eq!(fixture.feed_keepers(&[KEEPER]), [(KEEPER, M::RequestBackup { app: AppUid(1) })]);
    assert!(sleep_of(&mut fixture) < IDLE, "the request may be lost");

    let mut fixture = alone();
    fixture.advance(IDLE);
    fixture.feed_clusters();
    let mut fixture = partitioned(fixture);
    assert!(sleep_of(&mut fixture) <= INQUIRY_MAX, "the wait for the standby has begun");
}

#[test]
fn home_without_applications_ticks_every_second_while_it_may_adopt_restore_or_drop_a_backup() {
    let busy = Micros::from_secs(1);
    let mut standby = Fixture::from_journal(vec![stored(1, Epoch { owner: OLD, ..EPOCH })]);
    for (alive, expected) in [(OLD, IDLE), (KEEPER, busy), (OLD, IDLE)] {
        standby.feed_peers(&[alive], &[]);
        assert_eq!(sleep_of(&mut standby), expected);
    }

    let mut emptied = Fixture::new();
    emptied.feed_peers(&[KEEPER], &[(KEEPER, EPOCH)]);
    assert_eq!(sleep_of(&mut emptied), busy);

    let mut deleting = Fixture::new();
    deleting.feed_keepers(&[KEEPER]);
    deleting.apply(app(0, 100));
    deleting.delete();
    assert_eq!(sleep_of(&mut deleting), busy);
}
