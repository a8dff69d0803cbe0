//! The fleet's rules against a home that has not checked them, and the grace for an agent's restart.

use codeco_protocol::api::{API_VERSION, FleetRules};
use codeco_protocol::demands::Level;

use super::*;
use crate::presence::{Presence, REST_INTERVAL, Seen};

fn set_rules(harness: &mut Harness, body: &str) {
    let rules = FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}"));
    harness.lead.set_fleet_rules(Some(rules.unwrap().into()));
}

fn offer_with(harness: &Harness, generation: u64, namespace: &str, pod: &str) -> M {
    let mut offer = harness.offer(1, generation, PartitionPolicy::Fence);
    let M::Offer { spec, .. } = &mut offer else { unreachable!() };
    (spec.namespace, spec.pod_spec_json) = (Namespace::new(namespace).unwrap(), pod.to_owned());
    offer
}

#[test]
fn lead_declines_an_offer_that_breaks_a_rule() {
    for (body, namespace, pod, expected) in [
        ("", "default", r#"{"hostPID":true}"#, "forbids hostPID"),
        ("", "default", "{", "cannot be read"),
        ("", "kube-system", "{}", "another namespace"),
        ("namespaces: [{names: [default], clusters: [other]}]", "default", "{}", "out of this cluster"),
    ] {
        let mut harness = Harness::with_nodes();
        set_rules(&mut harness, body);
        let offer = offer_with(&harness, 1, namespace, pod);
        let sent = harness.receive(HOME, offer);
        assert!(
            matches!(&sent[..], [(HOME, M::Declined { reason, .. })] if reason.to_string().contains(expected)),
            "{sent:?}"
        );
    }
}

#[test]
fn replica_runs_on_under_new_rules_and_takes_only_a_change_that_keeps_them() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    set_rules(&mut harness, "");
    for (generation, pod, is_replaced) in [(1, "", false), (2, r#"{"hostPID":true}"#, false), (3, "{}", true)]
    {
        let offer = offer_with(&harness, generation, "default", pod);
        let sent = harness.receive(HOME, offer);
        assert_eq!(any_sent(&sent, |message| matches!(message, M::Close { .. })), is_replaced, "{sent:?}");
    }
}

#[test]
fn late_offer_replaces_no_copy_after_a_newer_version_was_refused() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    set_rules(&mut harness, "");
    for (generation, pod) in [(3, r#"{"hostPID":true}"#), (2, "{}")] {
        let offer = offer_with(&harness, generation, "default", pod);
        let sent = harness.receive(HOME, offer);
        assert!(!any_sent(&sent, |message| matches!(message, M::Close { .. })), "{sent:?}");
    }
}

#[test]
fn node_that_fails_a_rule_of_compliance_gets_only_what_its_lowered_level_allows() {
    let body = "clusters: [{names: ['*'], compliance: High}]\n\
                compliance: [{name: patched, require: 'fact/os!=old', level: Medium}]";
    for (os, demanded, is_placed) in [
        (Some("new"), Level::High, true),
        (Some("old"), Level::High, false),
        (None, Level::High, false),
        (Some("old"), Level::Medium, true),
    ] {
        let mut harness = Harness::with_nodes();
        set_rules(&mut harness, body);
        for facts in harness.lead.members.values_mut().filter_map(|member| member.facts.as_mut()) {
            facts.traits.compliance = Some(Level::High);
            facts.labels.extend(os.map(|os| ("fact/os".to_owned(), os.to_owned())));
        }
        let mut offer = offer_with(&harness, 1, "default", "{}");
        let M::Offer { context, .. } = &mut offer else { unreachable!() };
        context.demands.compliance = demanded;
        let sent = harness.receive(HOME, offer);
        assert_eq!(find_reserve(&sent).is_some(), is_placed, "{os:?} {demanded}: {sent:?}");
    }
}

#[test]
fn request_that_arrives_behind_the_departure_does_not_end_the_restart_grace() {
    let mut harness = Harness::with_nodes();
    harness.lead.config.restart_grace = Micros::from_secs(30);
    let (_, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.lead.set_presence(Presence::new(REST_INTERVAL, [(N1, Seen::Left)]));
    harness.advance(Micros::from_secs(1), N2, &[]);
    harness.request_lease(N1, 800, vec![brief(token)]);
    assert_eq!(find_reserve(&harness.advance(Micros::from_secs(29), N2, &[])), None);
    assert!(find_reserve(&harness.advance(Micros::from_secs(2), N2, &[])).is_some());
}

#[test]
fn only_a_node_that_has_left_in_order_gets_the_restart_grace() {
    // The lease is waited out within four seconds.
    for (seen, lost_within) in [(Seen::Silent, 4), (Seen::Left, 31)] {
        let mut harness = Harness::with_nodes();
        harness.lead.config.restart_grace = Micros::from_secs(30);
        harness.place_replica(PartitionPolicy::Autonomous);
        harness.lead.set_presence(Presence::new(REST_INTERVAL, [(N1, seen)]));
        assert_eq!(find_reserve(&harness.advance(Micros::from_secs(lost_within - 1), N2, &[])), None);
        assert!(find_reserve(&harness.advance(Micros::from_secs(1), N2, &[])).is_some(), "{seen:?}");
    }
}

#[test]
fn refused_offer_still_withdraws_the_permission_to_stop_first() {
    let (mut harness, _) = steps::serving(steps::fence(1));
    let too_large = WorkloadSpec { resources: size(64_000), ..steps::fence(2) };
    steps::offer_spec(&mut harness, too_large, ReplacePolicy::StopFirst);
    set_rules(&mut harness, "namespaces: [{names: [default], clusters: [other]}]");
    for (offered, kept) in
        [(ReplacePolicy::Overlap, ReplacePolicy::Overlap), (ReplacePolicy::StopFirst, ReplacePolicy::Overlap)]
    {
        steps::offer_spec(&mut harness, steps::fence(3), offered);
        assert_eq!(steps::mandate(&harness).change.replace, kept);
    }
}
