//! Tests of moving a replica out of a drained cluster.

use codeco_protocol::api::OnReconnect::KeepOriginal;

use super::contact::{in_the_east, offered_generations, spec};
use super::*;

/// Drains the east, lets the west win the bids, and returns the messages that follow.
fn drain_to_the_west(fixture: &mut Fixture) -> Vec<(MemberId, M)> {
    let asked = [fixture.begin_to_drain_east(), fixture.advance(Micros(0))].concat();
    fixture.answer_bids(&asked, WEST)
}

#[test]
fn autonomous_replica_leaves_a_drained_cluster_only_once_its_successor_serves() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, KeepOriginal);
    assert!(offers(&drain_to_the_west(&mut fixture)).contains(&(WEST, term(1, WEST), MandateId(2))));
    fixture.report_ready(EAST, 1, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), []);
    fixture.report_ready(WEST, 2, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
}

#[test]
fn change_to_fence_waits_for_a_move_instead_of_stopping_the_successor() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, KeepOriginal);
    drain_to_the_west(&mut fixture);
    let mut sent = fixture.apply(spec(PartitionPolicy::Fence, KeepOriginal));
    sent.extend(fixture.advance(Micros::from_secs(1)));
    assert!(offered_generations(&sent).contains(&(WEST, KEEP_VERSION)), "{sent:?}");
    assert!(offered_generations(&sent).iter().all(|(_, generation)| *generation == KEEP_VERSION));
    fixture.report_ready(WEST, 2, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), []);

    fixture.report_ready(EAST, 1, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
    let sent = [fixture.hand_back(EAST, 1), fixture.advance(Micros::from_secs(2))].concat();
    assert!(offered_generations(&sent).contains(&(WEST, 2)), "{sent:?}");
}

#[test]
fn old_copy_that_serves_during_an_update_outlasts_the_start_of_the_successor() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, KeepOriginal);
    let mut update = spec(PartitionPolicy::Autonomous, KeepOriginal);
    update.services[0].spec.resources = app(1, 200).services[0].spec.resources.clone();
    fixture.apply(update);
    fixture.report_copy(EAST, 1, 2, 2, RunPhase::Starting);
    assert!(offers(&drain_to_the_west(&mut fixture)).contains(&(WEST, term(1, WEST), MandateId(2))));
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), []);
}

#[test]
fn copy_that_a_rollback_has_left_alone_moves_without_a_gap_once_its_leader_confirms() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, KeepOriginal);
    let mut update = spec(PartitionPolicy::Autonomous, KeepOriginal);
    update.services[0].spec.resources = app(1, 200).services[0].spec.resources.clone();
    fixture.apply(update);
    fixture.apply(spec(PartitionPolicy::Autonomous, KeepOriginal));
    fixture.home.apps.get_mut(&replica(0).app).unwrap().add_restored(&replica(0).service, 1..=1);
    let asked = [fixture.begin_to_drain_east(), fixture.advance(Micros(0))].concat();
    assert!(!asked.iter().any(|(_, message)| matches!(message, M::BidRequest { .. })), "{asked:?}");

    let held = fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
    held.confirmed_rollback = Some(Rollback { restored: 1, newest: 3 });
    let asked = [fixture.report_ready(EAST, 1, 1), fixture.advance(Micros(0))].concat();
    assert!(offers(&fixture.answer_bids(&asked, WEST)).contains(&(WEST, term(1, WEST), MandateId(2))));
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), []);
}

#[test]
fn second_drain_waits_for_the_copy_that_the_first_is_stopping() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, KeepOriginal);
    drain_to_the_west(&mut fixture);
    fixture.report_ready(EAST, 1, 1);
    fixture.recalls_after(Micros::from_secs(1));
    fixture.report_ready(WEST, 2, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
    fixture.terms.insert(NORTH, 1);
    fixture.feed_clusters();
    let mut out = vec![];
    fixture.home.drain_cluster(fixture.now, &cluster(WEST), true, &mut out);
    let asked = [fixture.carry_out(out), fixture.advance(Micros::from_millis(100))].concat();
    fixture.answer_bids(&asked, NORTH);
    assert!(!fixture.recalls_after(Micros::from_secs(1)).contains(&(WEST, MandateId(2))));

    let asked = [fixture.return_mandate(EAST, 0), fixture.advance(Micros(0))].concat();
    assert!(offers(&fixture.answer_bids(&asked, NORTH)).contains(&(NORTH, term(1, NORTH), MandateId(3))));
}
