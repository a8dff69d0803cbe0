//! Tests that applications published by third parties are placed unchanged: a plan (a dry run) gives each of
//! their copies a node. A sample is an application's `spec`, generated from a schema of the published fields.

use codeco_placement::home::PlanAction;
use codeco_protocol::demands::Level;
use serde_json::Value;

use crate::harness::{Harness, Node};
use crate::samples::{fields, manifest, published_crd, samples};

/// Returns two clusters of two nodes that meet every security and compliance class.
fn fleet() -> Harness {
    let node = Node::default().with(|node| {
        (node.traits.security, node.traits.compliance) = (Some(Level::High), Some(Level::High));
    });
    let mut harness = Harness::new();
    for _ in 0..2 {
        harness.add(&[node.clone(), node.clone()], |_| {});
    }
    harness
}

/// Plans every sample. Returns the numbers of placed and unplaced samples.
fn plan_all(samples: &[Value]) -> (usize, usize) {
    let mut harness = fleet();
    let (mut placed, mut unplaced) = (0, 0);
    for spec in samples {
        let text = manifest(spec, None).to_string();
        let plan = harness.plan(&text);
        assert_eq!(plan.replicas.len(), 1, "{text}");
        let replica = &plan.replicas[0];
        // An energy limit of 0 % fits no node, and the plan explains that.
        if spec["appEnergyLimit"] == "0" {
            assert_eq!(replica.action, PlanAction::Wait, "{text}");
            assert!(replica.why.contains("an appEnergyLimit that gives it"), "{}", replica.why);
            unplaced += 1;
        } else {
            assert_eq!(replica.action, PlanAction::Create, "{text}\n{}", replica.why);
            placed += 1;
        }
    }
    (placed, unplaced)
}

#[test]
fn applications_with_every_published_field_are_placed_whatever_their_values() {
    let (placed, unplaced) = plan_all(&samples("spec", &fields()));
    assert!(placed >= 4 && unplaced >= 1, "{placed} placed, {unplaced} not");
}

#[test]
#[ignore = "needs the published CRDs in the folder CODECO_DATA"]
fn applications_of_the_published_crd_are_placed() {
    let crd = published_crd();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let (placed, _) = plan_all(&samples("spec", schema));
    assert!(placed >= 4, "{placed} placed");
}
