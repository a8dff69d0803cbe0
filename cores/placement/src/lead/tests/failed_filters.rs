//! Every filter that a node fails, in the record of a decision and on request.

use std::sync::Arc;

use codeco_protocol::claims::{Claims, NeededClaims};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{Demand, FilterReason};

use super::following::needed_sources;
use super::ports::with_host_port;
use super::workloads::*;
use super::*;
use crate::testing::{HOST_PATH, pod_with};

/// An offer that needs two labels which no node has, and more than `N2` has free.
fn demanding_offer(harness: &Harness) -> M {
    let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    let M::Offer { spec, node_selector, .. } = &mut offer else { unreachable!() };
    spec.resources = size(900);
    *node_selector = ["disk", "gpu"].map(|key| (key.to_owned(), "yes".to_owned())).into();
    offer
}

fn kinds(reasons: &[FilterReason]) -> Vec<&str> {
    reasons
        .iter()
        .map(|reason| match reason {
            FilterReason::Label { key, .. } => key.as_str(),
            FilterReason::Insufficient(short) => short[0].resource.as_str(),
            other => panic!("{other}"),
        })
        .collect()
}

#[test]
fn decision_records_every_filter_of_a_rejected_node() {
    let mut harness = Harness::with_nodes();
    let mut out = vec![];
    let message = demanding_offer(&harness);
    harness.lead.handle(harness.now, LeadInput::Message { from: HOME, message }, &mut out);
    let decision = out.iter().find_map(|output| match output {
        LeadOutput::Decided(decision) => Some(decision),
        _ => None,
    });
    let failed: Vec<_> = decision.unwrap().failed_filters.values().map(|reasons| kinds(reasons)).collect();
    assert_eq!(failed, [vec!["disk", "gpu"], vec!["disk", "gpu", "cpu", "memory"]]);
}

#[test]
fn question_names_every_filter_of_all_nodes_or_of_one() {
    let harness = Harness::with_nodes();
    let M::Offer { replica, spec, node_selector, context, rules, .. } = demanding_offer(&harness) else {
        unreachable!()
    };
    let resources = spec.resources.clone();
    let demand = Demand { replica, resources, node_selector, rules, has_fence_policy: false };
    let mut question = NodeQuestion::new(context, demand, Extensions::NONE, &spec);
    let all = harness.lead.judge_nodes(harness.now, &question).unwrap();
    assert_eq!(kinds(&all[0].1), ["disk", "gpu"]);
    assert_eq!(kinds(&all[1].1), ["disk", "gpu", "cpu", "memory"]);
    question.node = Some(all[1].0.clone());
    assert_eq!(harness.lead.judge_nodes(harness.now, &question).unwrap(), all[1..]);
}

fn ask(harness: &Harness, workload: &Workload, fields: Extensions) -> Vec<Vec<String>> {
    let question = NodeQuestion::new(workload.context.clone(), workload.demand(), fields, &workload.spec);
    let nodes = harness.lead.judge_nodes(harness.now, &question).unwrap();
    nodes.iter().map(|(_, reasons)| reasons.iter().map(ToString::to_string).collect()).collect()
}

#[test]
fn question_names_each_missing_claim_a_missing_source_and_a_taken_port() {
    let mut harness = cluster_of(&[1_000]);
    with_host_port(1).run(&mut harness).unwrap();
    harness.lead.set_claims(Arc::new([(N1, BTreeSet::new())].into()));
    let claims = Claims { names: vec!["default/logs".into(), "default/cache".into()] };
    let mut fields = Extensions::of(&NeededClaims { by_service: [("s".into(), claims)].into() });
    fields.set(&needed_sources()).unwrap();
    let reasons = ask(&harness, &with_host_port(2), fields).remove(0);
    let subjects = ["default/logs", "default/cache", "source", "host port 8000"];
    assert_eq!(reasons.len(), subjects.len(), "{reasons:?}");
    assert!(reasons.iter().zip(subjects).all(|(reason, subject)| reason.contains(subject)), "{reasons:?}");
}

#[test]
fn question_rules_out_the_nodes_without_the_data_and_assumes_no_capacity_of_an_unreported_one() {
    let mut harness = cluster_of(&[1_000]);
    let workload = Workload::of_app(1).with(|it| it.spec.pod_spec_json = pod_with(HOST_PATH));
    workload.run(&mut harness).unwrap();
    harness.request_lease(N2, 0, vec![]);
    let on_n2 = vec![FilterReason::NotReported.to_string(), "its data is on node n1".to_owned()];
    assert_eq!(ask(&harness, &workload, Extensions::NONE), [vec![], on_n2]);
}

#[test]
fn successful_decision_records_the_filters_of_the_other_nodes() {
    let decision = Workload::of_app(1).decision(&mut cluster_of(&[1_000, 0]));
    assert_eq!(
        decision.failed_filters.values().map(|reasons| kinds(reasons)).collect::<Vec<_>>(),
        [["cpu", "memory"]]
    );
    assert_eq!(decision.model, None);
}
