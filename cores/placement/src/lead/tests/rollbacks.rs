//! Tests of a rollback that leaves a running copy alone. Generation 1 runs, 2 is withdrawn, and the rollback is 3.

use codeco_protocol::api::{API_VERSION, FleetRules};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::Rollback;

use super::*;

const ROLLBACK: Rollback = Rollback { restored: 1, newest: 3 };

/// Offers a generation that may replace the copy only beside it, for which a single node has no place.
fn offer_update(harness: &mut Harness, generation: u64, rollback: Option<Rollback>) -> Vec<(MemberId, M)> {
    let mut offer = harness.offer(1, generation, PartitionPolicy::Autonomous);
    let M::Offer { replace, .. } = &mut offer else { unreachable!() };
    *replace = ReplacePolicy::Overlap;
    harness.receive(HOME, offer.with_fields(rollback.as_ref().map_or(Extensions::NONE, Extensions::of)))
}

fn with_waiting_update() -> Harness {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    let (_, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.receive(
        N1,
        M::Status { replica: replica(), token, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    offer_update(&mut harness, 2, None);
    assert_eq!(wanted_generation(&harness.lead), 2);
    harness
}

fn wanted_generation(lead: &Lead) -> u64 {
    lead.mandates().next().unwrap().1.spec.generation
}

fn confirmation(sent: &[(MemberId, M)]) -> Option<Rollback> {
    sent.iter().find_map(|(_, message)| message.clone().into_parts().1.get().unwrap())
}

#[test]
fn rollback_restores_the_generation_of_the_copy_and_is_journaled_and_confirmed() {
    let mut harness = with_waiting_update();
    let stage = harness.stage();
    let sent = offer_update(&mut harness, 3, Some(ROLLBACK));
    assert_eq!((confirmation(&sent), harness.stage()), (Some(ROLLBACK), stage));
    assert_eq!(wanted_generation(&harness.lead), 1);
    assert_eq!(wanted_generation(&Lead::recover(config(), &harness.journal)), 1);
}

#[test]
fn rollback_is_followed_if_newer_rules_forbid_both_versions() {
    let mut harness = with_waiting_update();
    let rules = "kind: FleetRules\nnamespaces: [{names: [default], clusters: [other]}]";
    let rules = FleetRules::parse(&format!("apiVersion: {API_VERSION}\n{rules}"));
    harness.lead.set_fleet_rules(Some(rules.unwrap().into()));
    offer_update(&mut harness, 3, Some(ROLLBACK));
    assert_eq!(wanted_generation(&harness.lead), 1);
}

#[test]
fn late_offer_of_the_withdrawn_generation_is_ignored_but_a_newer_one_is_taken() {
    let mut harness = with_waiting_update();
    offer_update(&mut harness, 3, Some(ROLLBACK));
    offer_update(&mut harness, 2, None);
    assert_eq!(wanted_generation(&harness.lead), 1);
    let sent = offer_update(&mut harness, 3, None);
    assert_eq!((wanted_generation(&harness.lead), confirmation(&sent)), (3, None));
}

#[test]
fn late_offer_of_a_rollback_permits_no_move_of_the_copy_that_it_leaves_alone() {
    let mut harness = with_waiting_update();
    offer_update(&mut harness, 3, Some(ROLLBACK));
    harness.lead.members.get_mut(&N1).unwrap().facts.as_mut().unwrap().draining = true;
    let permission = |harness: &Harness| harness.lead.mandates().next().unwrap().1.change.replace;
    offer_update(&mut harness, 3, Some(ROLLBACK));
    assert_eq!(permission(&harness), ReplacePolicy::Keep);
    offer_update(&mut harness, 1, None);
    assert_eq!(permission(&harness), ReplacePolicy::Overlap);
}

#[test]
fn rollback_to_another_generation_than_the_running_one_is_an_ordinary_update() {
    let mut harness = with_waiting_update();
    let sent = offer_update(&mut harness, 3, Some(Rollback { restored: 2, newest: 3 }));
    assert_eq!((wanted_generation(&harness.lead), confirmation(&sent)), (3, None));
}

#[test]
fn late_rollback_does_not_undo_a_newer_generation() {
    let mut harness = with_waiting_update();
    offer_update(&mut harness, 4, None);
    let sent = offer_update(&mut harness, 3, Some(ROLLBACK));
    assert_eq!((wanted_generation(&harness.lead), confirmation(&sent)), (4, None));
}

#[test]
fn repeated_rollback_is_not_journaled_again_and_a_later_one_is_followed() {
    let mut harness = with_waiting_update();
    offer_update(&mut harness, 3, Some(ROLLBACK));
    let journal = harness.journal.clone();
    offer_update(&mut harness, 3, Some(ROLLBACK));
    assert_eq!(harness.journal, journal);
    offer_update(&mut harness, 4, None);
    let later = Some(Rollback { restored: 1, newest: 5 });
    assert_eq!(confirmation(&offer_update(&mut harness, 5, later)), later);
}

#[test]
fn rollback_is_not_confirmed_once_its_copy_has_ended() {
    let mut harness = with_waiting_update();
    offer_update(&mut harness, 3, Some(ROLLBACK));
    let token = harness.stage().placement().unwrap().token;
    harness.request_lease(N1, 0, vec![brief(token)]);
    let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
    assert!(any_sent(&sent, |m| matches!(m, M::Accepted { .. })), "{sent:?}");
    assert_eq!(confirmation(&sent), None);
}

#[test]
fn specification_catches_up_with_a_newer_copy_without_a_permission() {
    let (mut harness, first) = (Harness::with_nodes(), workloads::Workload::of_app(1));
    first.run(&mut harness);
    // An abandoned update has restored the last good version, and then kept an outgoing copy of a later one.
    let m = harness.lead.mandates.get_mut(&first.replica).unwrap();
    (m.placed.generation, m.reporting.rollback) = (2, Some(Rollback { restored: 1, newest: 3 }));
    let sent = first.next_version(ReplacePolicy::Keep).offer(&mut harness);
    assert_eq!((first.state(&harness).spec.generation, find_reserve(&sent)), (2, None));
}
