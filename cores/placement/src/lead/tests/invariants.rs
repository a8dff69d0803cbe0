//! Tests that a leader's debug assertions fire. The simulator relies on them to find unsafe decisions.

use super::steps::*;
use super::*;

#[test]
#[should_panic(expected = "no node is asked while another copy may run")]
fn reservation_beside_a_running_copy_is_detected() {
    let (harness, token) = serving(fence(1));
    let (incarnation, resources, ttl) = (Incarnation(2), size(100), Micros::from_secs(1));
    harness.lead.send(N2, M::Reserve { incarnation, replica: replica(), token, resources, ttl }, &mut vec![]);
}

#[test]
#[should_panic(expected = "a Commit goes only to the node of the open attempt")]
fn commit_to_another_node_is_detected() {
    let (harness, token) = serving(fence(1));
    let commit = M::Commit { incarnation: Incarnation(2), replica: replica(), token, spec: fence(1) };
    harness.lead.send(N2, commit, &mut vec![]);
}

#[test]
#[should_panic(expected = "a lease goes only to a node that has reported")]
fn lease_for_a_node_that_has_not_reported_is_detected() {
    let lead = elect(config(), &Harness::with_nodes().journal).lead;
    let grant = M::LeaseGrant { nonce: 1, term: lead.term(), duration: Micros::from_secs(3), revoke: vec![] };
    lead.send(N1, grant, &mut vec![]);
}

#[test]
#[should_panic(expected = "changes only with a higher generation")]
fn changed_specification_of_the_same_generation_is_detected() {
    let record = mandate(&serving(autonomous(1)).0).record(&replica());
    serving(fence(1)).0.lead.record(record, &mut vec![]);
}

#[test]
#[should_panic(expected = "ready only after its takeover")]
fn readiness_before_all_reports_is_detected() {
    let mut harness = elect(config(), &Harness::with_nodes().journal);
    harness.lead.ready = true;
    harness.feed(LeadInput::Tick);
}
