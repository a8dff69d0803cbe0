//! Tests of lookups among a leader's assignments, which are stored apart while they are idle.

use codeco_protocol::units::BitsPerSecond;

use super::steps::*;
use super::*;

#[test]
fn idle_and_active_assignments_are_listed_in_replica_order() {
    let mut harness = Harness::with_nodes();
    let idle = ReplicaId { index: 1, ..replica() };
    let (node, token) = harness.place_ready(&idle);
    harness.request_lease(node, 900, vec![HeldBrief { replica: idle.clone(), ..brief(token) }]);
    for index in [2, 0] {
        harness.offer_replica(&ReplicaId { index, ..replica() }, 100);
    }
    assert!(!harness.lead.mandates.is_awake(&idle));
    assert_eq!(harness.lead.mandates().map(|(replica, _)| replica.index).collect::<Vec<_>>(), [0, 1, 2]);
}

#[test]
fn fence_replica_is_declined_if_another_application_has_its_name() {
    for (name, is_taken) in [("a", true), ("b", false)] {
        let (mut harness, _) = serving(fence(1));
        let mut offer = harness.offer(1, 1, PartitionPolicy::Fence);
        let M::Offer { replica, spec, context, .. } = &mut offer else { unreachable!() };
        replica.app = AppUid(2);
        spec.app = AppName::new(name).unwrap();
        *context = AppContext { uid: replica.app, name: spec.app.clone(), ..context.clone() };
        assert_eq!(harness.lead.mandates.has_app_named(context), is_taken);
        assert_eq!(any_sent(&harness.receive(HOME, offer), |m| matches!(m, M::Declined { .. })), is_taken);
    }
}

#[test]
fn link_reservation_counts_once_for_other_applications_whether_or_not_it_is_idle() {
    let mut harness = Harness::with_nodes();
    harness.lead.config.uplink = Some(BitsPerSecond(1_000));
    let mut linked = facts(N1, 900);
    linked.traits.link = Some(BitsPerSecond(100));
    renew(&mut harness, N1, Some(linked.clone()), vec![]);
    // The replica's channel needs 60 bit/s.
    let sent = harness.receive(HOME, links::offer(&harness, 0, 1, 60));
    let token = commit(&mut harness, &sent);
    for run in [RunPhase::Starting, RunPhase::Ready, RunPhase::Starting, RunPhase::Ready] {
        renew(&mut harness, N1, Some(linked.clone()), vec![HeldBrief { run, ..brief(token) }]);
        let seen_by = |app| harness.lead.mandates.reserved_without(AppUid(app)).get(&N1).map_or(0, |it| it.0);
        assert_eq!([1, 2].map(seen_by), [0, 60], "{run:?}");
    }
}
