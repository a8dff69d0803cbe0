//! Tests of the lease model. A lease ends before it counts as waited out; each weakened rule gives two
//! copies.

use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::units::Micros;
use stateright::{Checker, HasDiscoveries, Model};

use crate::lease::{CONFIG, LeaseWeakness, Leases, Waiter};

fn search_exhaustively(waiter: Waiter) {
    let checker = Leases { waiter, assumed_config: CONFIG, weakness: None }
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    println!("true count of leases, waited out by {waiter:?}: {} states", checker.unique_state_count());
    if let Some(path) = checker.discovery(Leases::AT_MOST_ONE) {
        panic!("two copies run\n{}", checker.model().describe(path.into_actions()));
    }
    let reached = checker.discoveries();
    for property in checker.model().properties() {
        // The search must find an example of every `sometimes` property, and no counterexample to
        // `AT_MOST_ONE`.
        assert!(
            reached.contains_key(property.name) != (property.name == Leases::AT_MOST_ONE),
            "{}",
            property.name
        );
    }
}

/// Finds two running copies and returns the counterexample as text.
fn find_two_copies(title: &str, model: Leases) -> String {
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let path = checker.discovery(Leases::AT_MOST_ONE);
    let path =
        path.unwrap_or_else(|| panic!("{title}: no double in {} states", checker.unique_state_count()));
    let story = checker.model().describe(path.into_actions());
    println!("{title}: two copies\n{story}");
    story
}

fn weakened(waiter: Waiter, weakness: LeaseWeakness) -> Leases {
    Leases { waiter, assumed_config: CONFIG, weakness: Some(weakness) }
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_lease_ends_before_its_lead_has_waited_it_out() {
    search_exhaustively(Waiter::SameLead);
}

#[test]
fn lease_ends_before_a_successor_has_waited_it_out() {
    search_exhaustively(Waiter::Successor);
}

#[test]
fn lease_waited_out_without_regard_to_drift_gives_two_copies() {
    let assumed_config = LeaseConfig { drift_ppm: 0, ..CONFIG };
    let story = find_two_copies(
        "waiting without drift",
        Leases { waiter: Waiter::SameLead, assumed_config, weakness: None },
    );
    assert!(story.contains("slow clock"));
}

#[test]
fn lease_waited_out_without_margin_gives_two_copies() {
    let assumed_config = LeaseConfig { margin: Micros(0), ..CONFIG };
    find_two_copies(
        "waiting without margin",
        Leases { waiter: Waiter::SameLead, assumed_config, weakness: None },
    );
}

#[test]
fn lease_counted_from_receipt_gives_two_copies() {
    let story = find_two_copies(
        "waiting counted from receipt",
        weakened(Waiter::SameLead, LeaseWeakness::CountedFromReceipt),
    );
    assert!(story.contains("arrives"));
}

#[test]
fn lease_granted_after_a_stale_check_gives_two_copies() {
    let story = find_two_copies(
        "a lead's own lease checked before the reply",
        weakened(Waiter::Successor, LeaseWeakness::CheckedBeforeTheReply),
    );
    assert!(story.contains("paused"));
}

#[test]
fn lease_longer_than_its_lead_waits_gives_two_copies() {
    find_two_copies(
        "a lease longer than agreed",
        weakened(Waiter::SameLead, LeaseWeakness::LongerThanAgreed),
    );
}

#[test]
fn lease_grant_that_is_not_recorded_gives_two_copies() {
    find_two_copies("an answer not noted", weakened(Waiter::SameLead, LeaseWeakness::AnswerNotNoted));
}
