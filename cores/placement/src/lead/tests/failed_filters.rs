//! Every filter that a node fails, in the record of a decision and on request.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{Demand, FilterReason};

use super::*;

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
