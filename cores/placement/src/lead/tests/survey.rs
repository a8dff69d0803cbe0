//! Tests of the leader's summaries of its cluster: the survey for the planner, and the score scale.

use std::sync::Arc;

use codeco_protocol::workload::ChannelSpec;

use super::links::channel;
use super::workloads::*;
use super::*;
use crate::testing::{CLAIM, pod_with};

#[test]
fn cluster_is_stable_only_while_every_replica_is_ready_and_has_one_copy() {
    let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
    let stable_for = |harness: &Harness| harness.lead.survey(harness.now).stable_for;
    let (node, token) = workload.run(&mut harness).unwrap();
    pass_time(&mut harness, 2_000, &[]);
    assert_eq!(stable_for(&harness), Some(Micros::from_secs(2)));
    workload.report(&mut harness, RunPhase::Starting);
    assert_eq!(stable_for(&harness), None);
    workload.report(&mut harness, RunPhase::Ready);
    workload.next_version(ReplacePolicy::Overlap).run(&mut harness).unwrap();
    assert_eq!(stable_for(&harness), None, "the old copy still runs");
    harness.send_closed(node, token, ClosedReason::Stopped);
    assert_eq!(stable_for(&harness), Some(Micros::from_secs(2)));
}

#[test]
fn survey_omits_finished_jobs_and_nodes_that_have_not_reported() {
    let mut harness = cluster_of(&[1_000]);
    harness.lead.set_weeks(Some(Weeks::default()));
    let job = Workload::of_app(1).with(|it| it.spec.restart = RestartPolicy::Never);
    job.run(&mut harness).unwrap();
    job.report(&mut harness, RunPhase::Finished);
    harness.request_lease(N2, 1_000, vec![]);
    let survey = harness.lead.survey(harness.now);
    assert_eq!(survey.nodes.iter().map(|node| node.id).collect::<Vec<_>>(), [N1]);
    assert!(survey.running.is_empty() && survey.failed_nodes.is_empty(), "{survey:?}");
}

#[test]
fn survey_allows_no_node_that_is_cordoned_or_lacks_a_label_or_a_claim() {
    let mut harness = cluster_of(&[1_000; 4]);
    (1..=3).for_each(|node| facts_of(&mut harness, MemberId(node)).labels = label("disk", "ssd"));
    facts_of(&mut harness, N2).cordoned = true;
    harness.lead.set_claims(Arc::new([(MemberId(3), BTreeSet::new())].into()));
    let mut workload = Workload::of_app(1).with(|it| it.node_selector = label("disk", "ssd"));
    workload.spec.pod_spec_json = pod_with(CLAIM);
    workload.run(&mut harness).unwrap();
    assert_eq!(harness.lead.survey(harness.now).services[0].nodes, [true, false, false, false]);
}

fn unassured(from: &str, to: &str) -> ChannelSpec {
    ChannelSpec {
        assured: false,
        bandwidth: None,
        delay_max: Some(Micros::from_millis(100)),
        ..channel(from, to, 0)
    }
}

#[test]
fn survey_has_only_channels_between_two_services_of_the_cluster() {
    let mut harness = Harness::with_nodes();
    let channels = vec![unassured("s", "s"), unassured("s", "t"), unassured("s", "remote")];
    let first = Workload::of_app(1).with(|it| it.context.channels = channels);
    first.run(&mut harness).unwrap();
    first.sibling("t", 0).run(&mut harness).unwrap();
    let channels = harness.lead.survey(harness.now).channels;
    assert_eq!(channels.iter().map(|it| (it.one, it.other)).collect::<Vec<_>>(), [(0, 1)]);
}

#[test]
fn score_scale_has_the_delay_of_an_average_replica_on_a_random_node() {
    let mut harness = cluster_of(&[1_000; 4]);
    let round_trip = |node, millis| (MemberId(node), Micros::from_millis(millis));
    facts_of(&mut harness, N1).round_trips = vec![round_trip(2, 400), round_trip(3, 800), round_trip(4, 200)];
    facts_of(&mut harness, N2).round_trips = vec![round_trip(3, 600)];
    let first = Workload::of_app(1).with(|it| it.context.channels = vec![unassured("s", "t")]);
    for (service, index) in [("s", 0), ("s", 1), ("t", 0), ("t", 1), ("t", 2)] {
        first.sibling(service, index).run(&mut harness).unwrap();
    }
    // Neither a recalled replica nor a node that has not reported counts.
    Workload::of_app(2).run(&mut harness).unwrap();
    Workload::of_app(2).recall(&mut harness);
    harness.request_lease(MemberId(5), 1_000, vec![]);
    // One-way delays are 200, 400, 100 and 300 ms, and the two unknown ones count as 400. The mean over all 16
    // ordered pairs of nodes is 225 ms, or 2.25 times the limit. Five replicas share the cost of six connections.
    let [_, _, _, delay, ..] = harness.lead.score_scale(std::iter::empty()).parts;
    assert!((delay - 2.7).abs() < 1e-9, "{delay}");
}
