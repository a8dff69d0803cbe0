//! Tests of the choice of a copy's source, and of copies that lose it. A source settles in ten seconds.

use std::sync::Arc;

use codeco_protocol::api::Each;
use codeco_protocol::demands::Priority;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::DrainOutlook;
use codeco_protocol::sources::{
    ClassReport, Need, NeededSources, Needs, Reach, ServedSource, SourceHold, WithoutSource,
};

use super::offers::last_report;
use super::preempt::mark;
use super::sources::{exclusive, needs, place_reader, plug};
use super::workloads::*;
use super::*;
use crate::sources::testing::{need, report};

fn reader(partition: PartitionPolicy) -> Workload {
    Workload::of_app(1).with(|it| {
        it.spec.partition = partition;
        it.spec.extensions.set(&needs()).unwrap();
    })
}

fn plug_shared(harness: &mut Harness, on_n1: &[&str], on_n2: &[&str]) {
    plug(harness, &report(Reach::Node, &[]), on_n1, on_n2);
}

/// Runs a reader of the shared camera `A1` on `N1`.
fn reading(workload: &Workload) -> Harness {
    let mut harness = Harness::with_nodes();
    plug_shared(&mut harness, &["A1"], &[]);
    workload.run(&mut harness).unwrap();
    harness
}

/// Returns the node and the source of each move that an event has announced.
fn moves(harness: &Harness) -> Vec<String> {
    let target = |note: &LeadNote| match note {
        LeadNote::FollowsSource(_, to) => Some(format!("{}/{}", to.to, to.next_id)),
        _ => None,
    };
    harness.notes.iter().filter_map(target).collect()
}

fn hold(harness: &Harness) -> Option<SourceHold> {
    harness.lead.mandates().next()?.1.without_source().map(WithoutSource::hold)
}

pub(super) fn needed_sources() -> NeededSources {
    NeededSources { by_service: [("s".to_owned(), needs())].into(), ..NeededSources::default() }
}

#[test]
fn commit_names_the_source_that_has_settled() {
    let mut harness = Harness::with_nodes();
    plug_shared(&mut harness, &["B2"], &[]);
    pass_time(&mut harness, 11_000, &[]);
    plug_shared(&mut harness, &["A1", "B2"], &[]);
    assert_eq!(place_reader(&mut harness, "").1.spec.bound_sources()[0].id, "B2");
}

#[test]
fn replicas_of_a_service_spread_over_shared_sources() {
    let (mut harness, first) = (Harness::with_nodes(), reader(PartitionPolicy::Autonomous));
    plug_shared(&mut harness, &["A1", "B2"], &[]);
    for (workload, source) in [(first.sibling("s", 0), "A1"), (first.sibling("s", 1), "B2")] {
        workload.run(&mut harness).unwrap();
        assert_eq!(workload.state(&harness).sources()[0].id, source);
    }
}

#[test]
fn next_copy_keeps_its_source_although_another_node_has_more_capacity() {
    let (mut harness, workload) = (cluster_of(&[1_000, 300]), reader(PartitionPolicy::Autonomous));
    plug_shared(&mut harness, &[], &["C3"]);
    let (_, token) = workload.run(&mut harness).unwrap();
    plug_shared(&mut harness, &["A1"], &["B2", "C3"]);
    pass_time(&mut harness, 11_000, &[]);
    assert_eq!(find_reserve(&harness.send_closed(N2, token, ClosedReason::Stopped)).unwrap().0, N2);
    assert_eq!(workload.state(&harness).sources()[0].id, "C3");
}

#[test]
fn preferred_source_attracts_a_copy_and_the_decision_has_its_one_way_delay() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &ClassReport { round_trip_us: Some(2_000), ..report(Reach::Node, &[]) }, &[], &["A1"]);
    let needs = Needs { list: vec![Need { preferred: true, ..need("camera") }] };
    let decision =
        Workload::of_app(1).with(|it| it.spec.extensions.set(&needs).unwrap()).decision(&mut harness);
    assert_eq!(decision.chosen.as_deref(), Some("n2"));
    let part = decision.ranking.candidates[0].parts.last().unwrap();
    assert_eq!(format!("{}: {} {}", part.name, part.raw, part.unit), "source delay: 1 ms");
}

#[test]
fn source_stays_exclusive_if_either_its_class_or_its_holder_is() {
    let classes = [exclusive(Reach::Node), report(Reach::Node, &[])];
    for (before, after) in [(&classes[0], &classes[1]), (&classes[1], &classes[0])] {
        let (mut harness, first) = (Harness::with_nodes(), reader(PartitionPolicy::Autonomous));
        plug(&mut harness, before, &["A1"], &[]);
        first.run(&mut harness).unwrap();
        plug(&mut harness, after, &["A1"], &[]);
        assert_eq!(first.sibling("s", 1).run(&mut harness), None);
    }
}

#[test]
fn leader_tries_to_free_only_a_local_device_and_only_for_a_higher_priority() {
    for (reach, priority, tries) in [
        (Reach::Node, Priority::Gold, true),
        (Reach::Node, Priority::BestEffort, false),
        (Reach::Cluster, Priority::Gold, false),
    ] {
        let mut harness = cluster_of(&[1_000]);
        plug(&mut harness, &exclusive(reach), &["A1"], &[]);
        place_reader(&mut harness, "");
        let rival = Workload::of_app(2).with(|it| it.context.demands.priority = priority);
        keep_asking(&mut harness, &[rival], &Extensions::of(&needed_sources()));
        assert_eq!(harness.lead.needs_room(harness.now), tries, "{reach:?}, {priority:?}");
    }
}

#[test]
fn survey_allows_a_waiting_replica_only_the_node_of_its_pinned_source() {
    let (mut harness, first) = (cluster_of(&[0, 0]), Workload::of_app(1));
    plug_shared(&mut harness, &["A1"], &["B2"]);
    let pins = [("s/0".into(), "A1".into()), ("s/1".into(), "B2".into())].into();
    let fields = Extensions::of(&NeededSources { pins, ..needed_sources() });
    keep_asking(&mut harness, &[first.sibling("s", 1), first], &fields);
    let survey = harness.lead.survey(harness.now);
    let nodes: Vec<_> = survey.waiting.iter().map(|it| survey.services[it.service].nodes.clone()).collect();
    assert_eq!(nodes, [[true, false], [false, true]]);
}

#[test]
fn report_names_the_source_only_of_a_service_with_one_replica_per_source() {
    for (each, served) in [(Some(Each::Source), Some("A1")), (None, None)] {
        let workload =
            reader(PartitionPolicy::Autonomous).with(|it| Arc::make_mut(&mut it.spec.settings).each = each);
        let (_, fields) = workload.offer(&mut reading(&workload)).remove(0).1.into_parts();
        assert_eq!(fields.get::<ServedSource>().unwrap().map(|it| it.id).as_deref(), served);
    }
}

#[test]
fn copy_waits_for_a_new_source_to_settle_only_on_a_node_that_can_take_it() {
    for (is_cordoned, reason, moved) in
        [(false, SourceHold::Settling, vec!["n2/B2"]), (true, SourceHold::NoPlace, vec![])]
    {
        let mut harness = reading(&reader(PartitionPolicy::Fence));
        facts_of(&mut harness, N2).cordoned = is_cordoned;
        plug_shared(&mut harness, &[], &[]);
        pass_time(&mut harness, 11_000, &[]);
        plug_shared(&mut harness, &[], &["B2"]);
        pass_time(&mut harness, 9_000, &[]);
        assert_eq!((hold(&harness), moves(&harness).len()), (Some(reason), 0));
        pass_time(&mut harness, 2_000, &[]);
        assert_eq!(moves(&harness), moved);
    }
}

#[test]
fn only_an_autonomous_copy_serves_on_while_it_follows_a_source() {
    for (partition, overlaps) in [(PartitionPolicy::Autonomous, true), (PartitionPolicy::Fence, false)] {
        let mut harness = reading(&reader(partition));
        plug_shared(&mut harness, &[], &["B2"]);
        let sent = pass_time(&mut harness, 10_500, &[]);
        assert_eq!((find_reserve(&sent).is_some(), orders_close(&sent)), (overlaps, !overlaps));
    }
}

#[test]
fn copy_on_a_full_node_switches_to_another_source_there() {
    let mut harness = reading(&reader(PartitionPolicy::Autonomous));
    facts_of(&mut harness, N1).free = size(0);
    plug_shared(&mut harness, &["B2"], &[]);
    pass_time(&mut harness, 11_000, &[]);
    assert_eq!(moves(&harness), ["n1/B2"]);
}

#[test]
fn copy_that_is_about_to_end_anyway_does_not_follow_its_source() {
    let workload = reader(PartitionPolicy::Fence);
    let follows = |prepare: &dyn Fn(&mut Harness) -> Sent| {
        let mut harness = reading(&workload);
        prepare(&mut harness);
        plug_shared(&mut harness, &[], &["A1"]);
        pass_time(&mut harness, 11_000, &[]);
        !moves(&harness).is_empty()
    };
    assert!(follows(&|harness| workload.report(harness, RunPhase::Failed)));
    assert!(!follows(&|harness| workload.report(harness, RunPhase::Leaving)));
    assert!(!follows(&|harness| workload.next_version(ReplacePolicy::Overlap).offer(harness)));
    assert!(!follows(&|harness| mark(harness, &workload)));
}

#[test]
fn job_does_not_follow_its_source_and_misses_it_only_while_it_runs() {
    let job = reader(PartitionPolicy::Fence).with(|it| it.spec.restart = RestartPolicy::Never);
    for (run, reason) in
        [(RunPhase::Ready, Some(SourceHold::Run)), (RunPhase::Finished, None), (RunPhase::Failed, None)]
    {
        let mut harness = reading(&job);
        job.report(&mut harness, run);
        plug_shared(&mut harness, &[], &["A1"]);
        pass_time(&mut harness, 11_000, &[]);
        assert_eq!((hold(&harness), moves(&harness).len()), (reason, 0), "{run:?}");
    }
}

#[test]
fn source_that_was_lost_during_a_slow_commit_is_noticed_after_it() {
    let mut harness = Harness::with_nodes();
    plug_shared(&mut harness, &["A1"], &[]);
    let (node, token) = find_reserve(&reader(PartitionPolicy::Fence).offer(&mut harness)).unwrap();
    harness.receive(node, M::Reserved { replica: replica(), token });
    plug_shared(&mut harness, &[], &["A1"]);
    pass_time(&mut harness, 11_000, &[]);
    harness.receive(node, M::Committed { replica: replica(), token });
    assert_eq!(moves(&harness), ["n2/A1"]);
}

#[test]
fn earlier_of_two_copies_with_one_exclusive_source_is_stopped() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &exclusive(Reach::Cluster), &["A1"], &["A1"]);
    let (_, earlier) = place_reader(&mut harness, "");
    let mut later = earlier.clone();
    later.brief.replica.index = 1;
    later.brief.token.attempt.0 += 1;
    harness.send_report(N2, 700, vec![later]);
    let stopping = harness.lead.mandates().map(|(_, it)| matches!(it.stage, Stage::Closing(_)));
    assert_eq!(stopping.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn circuit_breaker_of_a_source_class_raises_one_event_at_each_change() {
    let mut harness = reading(&reader(PartitionPolicy::Fence));
    for (sources, released) in [(&["A1", "B2"][..], None), (&[], Some(0)), (&["A1", "B2"], Some(1))] {
        plug_shared(&mut harness, sources, &[]);
        pass_time(&mut harness, 11_000, &[]);
        let engaged = count_notes(&harness, |note| matches!(note, LeadNote::SourceBrakeEngaged(..)));
        assert_eq!(engaged, usize::from(released.is_some()));
        assert_eq!(
            count_notes(&harness, |note| matches!(note, LeadNote::SourceBrakeReleased(_))),
            released.unwrap_or(0)
        );
    }
}

#[test]
fn update_leaves_the_cluster_for_a_source_that_is_gone_but_not_for_an_unknown_one() {
    for (is_known, outlook) in [(true, DrainOutlook::MustLeaveCluster), (false, DrainOutlook::NotDraining)] {
        let workload = reader(PartitionPolicy::Fence);
        let mut harness = reading(&workload);
        plug_shared(&mut harness, &[], &[]);
        if !is_known {
            harness.lead.set_sources(&Arc::default());
        }
        let next = workload.next_version(ReplacePolicy::StopFirst);
        next.offer(&mut harness);
        assert_eq!(last_report(&next.offer(&mut harness)).2, outlook);
    }
}

#[test]
fn copy_whose_successor_was_rejected_is_reported_without_its_source() {
    let workload = reader(PartitionPolicy::Autonomous);
    let mut harness = reading(&workload);
    plug_shared(&mut harness, &[], &["A1"]);
    let (node, token) = find_reserve(&pass_time(&mut harness, 15_000, &[])).unwrap();
    let token = workload.state(&harness).stage.placement().map_or(token, |copy| copy.token);
    harness.receive(node, M::Reserved { replica: workload.replica.clone(), token });
    harness.send_closed(node, token, ClosedReason::Rejected("no such volume claim".into()));
    pass_time(&mut harness, 500, &[]);
    assert_eq!(hold(&harness), Some(SourceHold::BackOff));
}
