//! Tests of the election model. The real rules never give two leads or lose a committed record; each weakened
//! rule does one or the other.

use stateright::{Checker, HasDiscoveries, Model};

use crate::election::{ElectionBounds, ElectionWeakness, Elections};

/// The smallest search: three ticks, without renewals, restarts or disk loss.
const SMALL: ElectionBounds =
    ElectionBounds { horizon: 3, renewals: 0, restarts: 0, disk_loss: false, resignation: false };

fn search_exhaustively(bounds: ElectionBounds) {
    let checker = Elections { bounds, weakness: None }
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    println!("{bounds:?}: {} states", checker.unique_state_count());
    let mut reached = checker.discoveries();
    for name in [Elections::ONE_LEAD, Elections::NOTHING_LOST] {
        if let Some(path) = reached.remove(name) {
            panic!("violated property: {name}\n{}", checker.model().format_path(path));
        }
    }
    // The only discovery left is the `sometimes` property.
    assert_eq!(reached.len(), 1, "a second lead acts, so the search has seen what it is for");
}

/// Asserts that the search finds a violation of `property` under `weakness`.
fn assert_violated(property: &'static str, bounds: ElectionBounds, weakness: ElectionWeakness) {
    let checker = Elections { bounds, weakness: Some(weakness) }
        .checker()
        .finish_when(HasDiscoveries::AnyOf([property].into()))
        .spawn_bfs()
        .join();
    let states = checker.unique_state_count();
    let path =
        checker.discovery(property).unwrap_or_else(|| panic!("{weakness:?}: nothing in {states} states"));
    println!("{weakness:?}: violated property: {property}\n{}", checker.model().format_path(path));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_election_with_the_real_rules_has_one_lead_and_loses_nothing() {
    search_exhaustively(SMALL);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn election_with_a_lost_disk_has_one_lead_and_loses_nothing() {
    search_exhaustively(ElectionBounds { disk_loss: true, ..SMALL });
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn election_with_a_restart_has_one_lead_and_loses_nothing() {
    search_exhaustively(ElectionBounds { restarts: 1, ..SMALL });
}

#[test]
fn election_voter_that_votes_at_once_after_a_restart_gives_two_leads() {
    let bounds = ElectionBounds { restarts: 1, ..SMALL };
    assert_violated(Elections::ONE_LEAD, bounds, ElectionWeakness::NoSitOut);
}

#[test]
fn election_lease_counted_from_receipt_gives_two_leads() {
    assert_violated(Elections::ONE_LEAD, SMALL, ElectionWeakness::CountedFromReceipt);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_election_without_comparing_records_loses_a_committed_one() {
    assert_violated(Elections::NOTHING_LOST, SMALL, ElectionWeakness::RecordsNotCompared);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn election_voter_that_lost_its_disk_and_still_votes_loses_a_committed_record() {
    let bounds = ElectionBounds { disk_loss: true, ..SMALL };
    assert_violated(Elections::NOTHING_LOST, bounds, ElectionWeakness::LostDiskStillVotes);
}

/// One tick, in which no vote expires. So a second lead acts only because the first has freed its voters.
const RESIGNING: ElectionBounds = ElectionBounds { horizon: 1, resignation: true, ..SMALL };

#[test]
fn election_after_a_resignation_has_one_lead_and_loses_nothing() {
    search_exhaustively(RESIGNING);
}

#[test]
fn election_lead_that_acts_after_resigning_gives_two_leads() {
    assert_violated(Elections::ONE_LEAD, RESIGNING, ElectionWeakness::ActsAfterResigning);
}
