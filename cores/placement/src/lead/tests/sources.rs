//! Tests of needs in bids, questions, preemption and plans. `presence/tests/sources.rs` has those of following.

use std::sync::Arc;

use codeco_protocol::demands::{Priority, REGION_LABEL};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{BidLine, Demand};
use codeco_protocol::sources::residency::Borders;
use codeco_protocol::sources::{
    BoundSource, BoundSources, ClassReport, NeededSources, Needs, Reach, SourceHold, SourceState,
    WithoutSource,
};

use super::*;
use crate::sources::SourceBook;
use crate::sources::testing::{self, need, report};

pub(super) fn needs() -> Needs {
    Needs { list: vec![need("camera")] }
}

pub(super) fn plug(harness: &mut Harness, class: &ClassReport, on_n1: &[&str], on_n2: &[&str]) {
    let listing = |ids: &[&str]| {
        let fresh: Vec<_> = ids.iter().map(|id| (*id, SourceState::Fresh)).collect();
        ClassReport { sources: report(Reach::Node, &fresh).sources, ..class.clone() }
    };
    let mut book = SourceBook::clone(&harness.lead.sources);
    book.update(harness.now, testing::facts("camera", [(N1, listing(on_n1)), (N2, listing(on_n2))]));
    harness.lead.set_sources(&Arc::new(book));
}

pub(super) fn exclusive(reach: Reach) -> ClassReport {
    ClassReport { exclusive: true, ..report(reach, &[]) }
}

/// Places a ready copy that needs a camera. Returns its node and its entry there, with the specification it was sent.
pub(super) fn place_reader(harness: &mut Harness, pod: &str) -> (NodeId, HeldReplica) {
    let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    let M::Offer { spec, .. } = &mut offer else { unreachable!() };
    spec.extensions.set(&needs()).unwrap();
    spec.pod_spec_json = pod.to_owned();
    let (node, token) = find_reserve(&harness.receive(HOME, offer)).unwrap();
    let sent = harness.receive(node, M::Reserved { replica: replica(), token });
    let [(_, M::Commit { spec, .. })] = &sent[..] else { panic!("{sent:?}") };
    harness.receive(node, M::Committed { replica: replica(), token });
    harness.request_lease(node, 700, vec![brief(token)]);
    (node, HeldReplica { brief: brief(token), spec: spec.clone() })
}

fn newcomer(index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(2), index, ..replica() }
}

pub(super) fn bid(harness: &mut Harness, namespace: &str, class: Priority, count: u32) -> Vec<BidLine> {
    let M::Offer { context, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
    let (namespace, name) = (Namespace::new(namespace).unwrap(), AppName::new("b").unwrap());
    let mut context = AppContext { uid: AppUid(2), namespace, name, ..context };
    context.demands.priority = class;
    let demand = |index| Demand {
        replica: newcomer(index),
        resources: size(10),
        node_selector: vec![],
        rules: Default::default(),
        has_fence_policy: false,
    };
    let needed = NeededSources { by_service: [("s".to_owned(), needs())].into(), ..NeededSources::default() };
    let request = M::BidRequest { request: 1, context, demands: (0..count).map(demand).collect() };
    let sent = harness.receive(HOME, request.with_fields(Extensions::of(&needed)));
    let lines = sent.into_iter().find_map(|(_, message)| match message {
        M::Bid { lines, .. } => Some(lines),
        _ => None,
    });
    lines.unwrap()
}

fn reasons(line: &BidLine) -> Vec<String> {
    line.filter_reasons.iter().map(|(_, reason)| reason.to_string()).collect()
}

#[test]
fn bid_promises_each_exclusive_device_once() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &exclusive(Reach::Node), &["A1"], &["B2"]);
    let lines = bid(&mut harness, "default", Priority::BestEffort, 3);
    assert_eq!(lines.iter().map(|line| line.answer.is_ok()).collect::<Vec<_>>(), [true, true, false]);
    assert!(reasons(&lines[2]).iter().all(|reason| reason.contains(" is held by b/s-")), "{lines:?}");
}

#[test]
fn reason_names_a_holder_only_to_its_own_namespace() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &exclusive(Reach::Node), &["A1"], &[]);
    place_reader(&mut harness, "");
    let mut reason = |namespace| reasons(&bid(&mut harness, namespace, Priority::BestEffort, 1)[0]).remove(0);
    assert_eq!(reason("default"), "camera/A1 is held by a/s-0");
    assert_eq!(reason("other"), "camera/A1 is held by a replica of another namespace");
}

#[test]
fn only_a_higher_class_preempts_the_holder_of_a_device() {
    for (class, victims) in [(Priority::BestEffort, 0), (Priority::Gold, 1)] {
        let mut harness = Harness::with_nodes();
        plug(&mut harness, &exclusive(Reach::Node), &["A1"], &[]);
        let (node, copy) = place_reader(&mut harness, "");
        for _ in 0..40 {
            harness.advance(Micros::from_secs(1), node, std::slice::from_ref(&copy.brief));
            assert!(bid(&mut harness, "default", class, 1)[0].answer.is_err());
            harness.lead.on_room_search(harness.now);
        }
        assert_eq!(harness.lead.preemptions(harness.now, &[newcomer(0)]).len(), victims);
    }
}

#[test]
fn new_lead_learns_the_binding_from_the_node_and_changes_no_specification() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &exclusive(Reach::Node), &["A1", "B2"], &[]);
    let (node, mut copy) = place_reader(&mut harness, "");
    let bound = vec![BoundSource { class: "camera".into(), id: "B2".into(), exclusive: true }];
    copy.spec.extensions.set(&BoundSources { list: bound.clone() }).unwrap();
    for journal in [harness.journal, Vec::new()] {
        let mut successor = Harness::from_journal(journal);
        successor.send_report(node, 700, vec![copy.clone()]);
        let (_, mandate) = successor.lead.mandates().next().unwrap();
        assert_eq!((mandate.sources(), mandate.spec.bound_sources()), (bound.as_slice(), Vec::new()));
        assert!(!mandate.is_outdated());
    }
}

#[test]
fn planner_moves_only_a_copy_that_keeps_its_source_wherever_it_goes() {
    for (class, may_move) in [
        (report(Reach::Cluster, &[]), true),
        (report(Reach::Node, &[]), false),
        (exclusive(Reach::Cluster), false),
    ] {
        let mut harness = Harness::with_nodes();
        plug(&mut harness, &class, &["A1"], &["B2"]);
        place_reader(&mut harness, "");
        assert_eq!(harness.lead.survey(harness.now).running[0].may_move, may_move, "{class:?}");
    }
}

#[test]
fn copy_with_data_stays_when_its_device_moves_and_its_home_is_told() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &exclusive(Reach::Node), &["A1"], &[]);
    let (_, copy) = place_reader(&mut harness, &crate::testing::pod_with(crate::testing::HOST_PATH));
    plug(&mut harness, &exclusive(Reach::Node), &[], &["A1"]);
    let mut sent = Vec::new();
    for _ in 0..40 {
        sent.extend(harness.advance(Micros::from_millis(500), N1, std::slice::from_ref(&copy.brief)));
        sent.extend(harness.request_lease(N2, 800, vec![]));
    }
    assert!(!any_sent(&sent, |message| matches!(message, M::Close { .. } | M::Reserve { .. })));
    let told = sent.into_iter().filter_map(|(_, message)| WithoutSource::find(&message.into_parts().1));
    assert_eq!(told.map(|it| it.hold()).collect::<Vec<_>>(), [SourceHold::Data]);
}

/// Puts both nodes in `eu`, and gives the class of cameras this residency.
fn bind_cameras_to(harness: &mut Harness, region: &str) {
    for facts in harness.lead.members.values_mut().filter_map(|member| member.facts.as_mut()) {
        facts.labels.push((REGION_LABEL.to_owned(), "eu".to_owned()));
    }
    // The next request for a lease replaces a node's labels.
    if let Some(mandate) = harness.lead.mandates.get_mut(&replica()) {
        mandate.rules.cluster_region = Some("eu".to_owned());
    }
    let mut borders = Borders::default();
    borders.set_class("camera", &[region.to_owned()]);
    harness.lead.set_borders(Arc::new(borders));
}

#[test]
fn new_reader_gets_no_node_outside_the_present_regions_of_its_class() {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, &report(Reach::Node, &[]), &["A1"], &["B2"]);
    bind_cameras_to(&mut harness, "eu");
    assert!(bid(&mut harness, "default", Priority::BestEffort, 1)[0].answer.is_ok());
    bind_cameras_to(&mut harness, "us");
    let lines = bid(&mut harness, "default", Priority::BestEffort, 1);
    let reason =
        "residency: the data of class camera must stay in us now; apply app b again to place it there";
    assert_eq!(reasons(&lines[0]), [reason; 2]);
}

#[test]
fn leader_goes_by_its_own_region_and_not_by_the_one_that_the_home_last_knew() {
    for (own, is_allowed) in [(None, true), (Some("eu"), true), (Some("us"), false)] {
        let mut lead = Harness::new().lead;
        lead.config.region = own.map(str::to_owned);
        let mut borders = Borders::default();
        borders.set_class("camera", &["eu".to_owned()]);
        lead.set_borders(Arc::new(borders));
        let mut harness = Harness::with_nodes();
        plug(&mut harness, &report(Reach::Node, &[]), &["A1"], &[]);
        place_reader(&mut harness, "");
        let (replica, mandate) = harness.lead.mandates().next().unwrap();
        let mut mandate = mandate.clone();
        mandate.rules.cluster_region = Some("eu".to_owned());

        let refused = std::collections::BTreeSet::new();
        let reason = lead.class_region_filter(&mandate.node_request(replica, &refused), &facts(N1, 1_000));
        assert_eq!(reason.is_none(), is_allowed, "{own:?}: {reason:?}");
    }
}

#[test]
fn reader_outside_the_present_regions_runs_on_and_is_not_replaced_there() {
    for (region, is_replaced) in [("eu", true), ("us", false)] {
        let mut harness = Harness::with_nodes();
        plug(&mut harness, &report(Reach::Node, &[]), &["A1"], &["B2"]);
        let (node, held) = place_reader(&mut harness, "");
        bind_cameras_to(&mut harness, region);
        let sent = harness.advance(Micros::from_secs(2), node, &[held.brief]);
        assert!(!any_sent(&sent, |message| matches!(message, M::Close { .. })), "{sent:?}");

        let mut harness = Harness::with_nodes();
        plug(&mut harness, &report(Reach::Node, &[]), &["A1"], &["B2"]);
        let (node, _) = place_reader(&mut harness, "");
        bind_cameras_to(&mut harness, region);
        let other = if node == N1 { N2 } else { N1 };
        let sent = harness.advance(Micros::from_secs(6), other, &[]);
        assert_eq!(find_reserve(&sent).is_some(), is_replaced, "{region}: {sent:?}");
    }
}
