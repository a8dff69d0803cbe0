//! Tests of a leader's answers to bid requests.

use codeco_protocol::api::REPLICAS_PER_APP_MAX;
use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, PLACEHOLDERS_MAX, WaitingReplica};
use codeco_protocol::messages::{FILTER_REASONS_MAX, Refusal};
use codeco_protocol::scaling::Spares;
use codeco_protocol::units::MilliWatts;

use super::workloads::*;
use super::*;

fn replicas(app: u128, count: u32) -> Vec<Workload> {
    let first = Workload::of_app(app);
    (0..count).map(|index| first.sibling("s", index)).collect()
}

#[test]
fn bid_states_the_replicas_share_of_power_and_cost() {
    let mut harness = cluster_of(&[1_000]);
    facts_of(&mut harness, N1).power = Some((MilliWatts(2_000), MilliWatts(8_000)));
    facts_of(&mut harness, N1).traits.cost = Some(50);
    let line = bid_for(&mut harness, &replicas(1, 1), Extensions::NONE).remove(0);
    assert_eq!((line.power, line.cost), (Some(MilliWatts(800)), Some(5)));
}

#[test]
fn bid_is_limited_in_its_replicas_and_its_filter_reasons() {
    let mut harness = cluster_of(&[0]);
    let too_many = replicas(1, REPLICAS_PER_APP_MAX + 1);
    assert_eq!(bid_for(&mut harness, &too_many, Extensions::NONE), []);
    let lines = bid_for(&mut harness, &too_many[1..], Extensions::NONE);
    assert_eq!(lines.iter().map(|line| line.filter_reasons.len()).sum::<usize>(), FILTER_REASONS_MAX);
}

#[test]
fn spare_needs_no_capacity_in_a_bid() {
    let replicas = replicas(1, 3);
    let spares = Extensions::of(&Spares::of([&replicas[0].replica]));
    let lines = bid_for(&mut cluster_of(&[100]), &replicas, spares);
    assert_eq!(lines.iter().map(|line| line.answer.is_ok()).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn running_replica_counts_once_in_a_bid() {
    let (mut harness, replicas) = (cluster_of(&[200]), replicas(1, 3));
    replicas[0].run(&mut harness).unwrap();
    assert_eq!(fit_in_bid(&mut harness, &replicas), [true, true, false]);
}

#[test]
fn bid_marks_a_running_replica_only_for_its_own_home() {
    let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
    workload.run(&mut harness).unwrap();
    for (home, is_marked) in [(HOME, true), (MemberId(8), false)] {
        let lines = bid_for(&mut harness, &[workload.with(|it| it.epoch.owner = home)], Extensions::NONE);
        assert_eq!(lines.iter().any(|line| line.answer == Err(Refusal::HeldHere)), is_marked);
    }
}

#[test]
fn only_a_lack_of_resources_makes_the_leader_search_for_capacity() {
    for (node_selector, searches) in [(vec![], true), (label("gpu", "yes"), false)] {
        let mut harness = cluster_of(&[0]);
        let workload = Workload::of_app(1).with(|it| it.node_selector = node_selector);
        keep_asking(&mut harness, &[workload], &Extensions::NONE);
        assert_eq!(harness.lead.needs_room(harness.now), searches);
    }
}

#[test]
fn replica_beyond_the_placeholder_limit_gets_its_turn_when_others_expire() {
    let mut harness = cluster_of(&[0]);
    harness.lead.config.may_grow = true;
    let count = u32::try_from(PLACEHOLDERS_MAX).unwrap();
    let waiting = (0..count).map(|index| WaitingReplica { service: "s".into(), index }).collect();
    let grow_for = Extensions::of(&GrowFor { replicas: waiting, valid_for_us: 2_000_000 });
    bid_for(&mut harness, &replicas(1, count), grow_for.clone());
    for (millis, awaited) in [(1_000, vec![AppUid(1); PLACEHOLDERS_MAX]), (1_000, vec![AppUid(2)])] {
        pass_time(&mut harness, millis, &[]);
        bid_for(&mut harness, &replicas(2, 1), grow_for.clone());
        let apps = harness.lead.awaited_room(harness.now).map(|room| room.demand.replica.app);
        assert_eq!(apps.collect::<Vec<_>>(), awaited);
    }
}
