//! The delivery of in-place updates to nodes.

use codeco_protocol::api::{API_VERSION, FleetRules};
use codeco_protocol::extension::{Extension, Extensions};
use codeco_protocol::in_place::{InPlaceVersion, UpdateInPlace, UpdatedInPlace};
use codeco_protocol::objects::{Carried, Digest, Need, ObjectName};

use super::*;

/// Offers `generation` with a listed object of `kind` that has changed in the generation `updated_in`.
fn offer_update(
    harness: &mut Harness,
    generation: u64,
    updated_in: Option<u64>,
    kind: &str,
) -> Vec<UpdateInPlace> {
    let mut offer = harness.offer(1, generation, PartitionPolicy::Fence);
    let M::Offer { spec, .. } = &mut offer else { unreachable!() };
    let object = ObjectName { kind: kind.to_owned(), ..ObjectName::secret("tls") };
    spec.pod_spec_json = "{}".to_owned();
    spec.set_carried(&[Carried { object, digest: Digest::of(b""), need: Need::Listed }]).unwrap();
    spec.set_in_place_version(updated_in.map(|generation| InPlaceVersion { epoch: 1, generation }));
    updates(&harness.receive(HOME, offer))
}

fn updates(sent: &[(MemberId, M)]) -> Vec<UpdateInPlace> {
    let update = |(_, message): &(MemberId, M)| match message {
        M::Extension(kind) => kind.get().unwrap(),
        _ => None,
    };
    sent.iter().filter_map(update).collect()
}

fn running() -> (Harness, [HeldBrief; 1]) {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    harness.request_lease(N1, 900, vec![brief(token)]);
    (harness, [brief(token)])
}

/// Returns the kind of the listed object, as the next leader would read it.
fn journalled_kind(harness: &Harness) -> String {
    let next = Lead::recover(config(), &harness.journal);
    next.mandates().next().unwrap().1.spec.carried().remove(0).object.kind
}

#[test]
fn update_is_repeated_until_the_node_acknowledges_it() {
    let (mut harness, held) = running();
    let update = offer_update(&mut harness, 1, Some(2), "Secret").remove(0);
    assert!(updates(&harness.advance(Micros::from_secs(1), N1, &held)).contains(&update));
    let answer = UpdatedInPlace { copy: update.copy, version: update.parts.version };
    harness.receive(N1, M::Extension(Extension::of(&answer)));
    assert_eq!(offer_update(&mut harness, 1, Some(2), "Secret"), []);
    assert_eq!(updates(&harness.advance(Micros::from_secs(60), N1, &held)), []);
}

#[test]
fn node_that_ignores_updates_is_seldom_asked_until_it_restarts() {
    let (mut harness, held) = running();
    offer_update(&mut harness, 1, Some(2), "Secret");
    harness.advance(Micros::from_secs(600), N1, &held);
    assert_eq!(updates(&harness.advance(Micros::from_secs(600), N1, &held)).len(), 1);
    assert!(!harness.lead.members[&N1].in_place.has_timer());
    let request = M::LeaseRequest {
        nonce: 0,
        term_seen: harness.lead.term(),
        incarnation: Incarnation(N1.0),
        facts: Some(facts(N1, 900)),
        held: held.to_vec(),
        order: ReportOrder { life: 1, number: 1 },
    };
    assert_eq!(updates(&harness.receive(N1, request)).len(), 1);
}

#[test]
fn late_offer_does_not_undo_an_update_but_a_later_generation_without_a_version_does() {
    let (mut harness, _) = running();
    offer_update(&mut harness, 1, Some(4), "Secret");
    for (generation, updated_in, expected) in
        [(1, Some(3), "Secret"), (2, None, "Secret"), (5, None, "ConfigMap")]
    {
        offer_update(&mut harness, generation, updated_in, "ConfigMap");
        assert_eq!(journalled_kind(&harness), expected, "generation {generation}");
    }
}

#[test]
fn update_that_lists_a_forbidden_kind_is_refused() {
    let (mut harness, _) = running();
    let rules = FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n"));
    harness.lead.set_fleet_rules(Some(rules.unwrap().into()));
    offer_update(&mut harness, 1, Some(2), "Secret");
    offer_update(&mut harness, 1, Some(3), "Pod");
    assert_eq!(journalled_kind(&harness), "Secret");
    assert!(harness.notes.iter().any(|note| matches!(note, LeadNote::ChangeRefused(..))));
}

#[test]
fn offer_with_omitted_parts_is_answered_only_by_a_leader_that_has_them() {
    let (mut harness, _) = running();
    let digest = offer_update(&mut harness, 1, Some(2), "Secret").remove(0).parts.digest().unwrap();
    let poll = |harness: &mut Harness| {
        let offer = harness.offer(1, 1, PartitionPolicy::Fence).with_fields(Extensions::of(&digest));
        harness.receive(HOME, offer).iter().any(|(to, _)| *to == HOME)
    };
    assert!(poll(&mut harness));
    assert_eq!(journalled_kind(&harness), "Secret");

    offer_update(&mut harness, 1, Some(3), "ConfigMap");
    assert!(!poll(&mut harness));
    let mut without_assignment = Harness::with_nodes();
    assert!(!poll(&mut without_assignment));
    assert_eq!(without_assignment.lead.mandates().count(), 0);
}
