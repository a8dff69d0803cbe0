//! Tests of the mandate model. The real rules never run two copies; each weakened rule does.

use std::time::Instant;

use stateright::{Checker, HasDiscoveries, Model};

use crate::mandate::{Bounds, Mandates, Weakness};

/// Two leads with two attempts each. Nodes that are silent during a takeover are waited out.
const CALM: Bounds = Bounds { attempts: [2, 2], disk_loss: false, wait_outs: 1, waits_after_commit: false };
/// Leads also wait out nodes that do not answer a Commit, and try elsewhere. Such nodes come back.
const WAITING: Bounds = Bounds { waits_after_commit: true, ..CALM };
/// One node loses its disk.
const DISK_LOSS: Bounds = Bounds { disk_loss: true, ..CALM };
/// One node loses its disk, and the new lead has only one attempt.
const SHORT_DISK_LOSS: Bounds = Bounds { attempts: [2, 1], ..DISK_LOSS };

/// Bounds for everyday test runs: one attempt for each lead.
const FEW_WAITING: Bounds = Bounds { attempts: [1, 1], ..WAITING };
const FEW_DISK_LOSS: Bounds = Bounds { attempts: [1, 1], ..DISK_LOSS };

/// Asserts that two copies never run, and that the search finds an example of every `sometimes` property
/// except the `unreachable` ones.
fn search_exhaustively(title: &str, bounds: Bounds, unreachable: &[&str]) {
    let started = Instant::now();
    let model = Mandates { bounds, weakness: None };
    let checker = model.checker().threads(2).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    if let Some(path) = checker.discovery(Mandates::AT_MOST_ONE) {
        panic!("{title}: two copies run\n{}", checker.model().describe(path.into_actions()));
    }
    println!(
        "true rules, {title}: {} states, {} steps, none of them two copies ({:.1} s)",
        checker.unique_state_count(),
        checker.state_count(),
        started.elapsed().as_secs_f64()
    );
    let reached = checker.discoveries();
    for property in checker.model().properties() {
        let name = property.name;
        let possible = name != Mandates::AT_MOST_ONE && !unreachable.contains(&name);
        assert_eq!(reached.contains_key(name), possible, "{title}: {name}");
        if possible {
            println!("  reached: {name}");
        }
    }
}

/// Finds two running copies. Uses one thread, so that the counterexample is a shortest one and always the
/// same.
fn find_two_copies(weakness: Weakness, bounds: Bounds) -> String {
    let model = Mandates { bounds, weakness: Some(weakness) };
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let states = checker.unique_state_count();
    let path = checker.discovery(Mandates::AT_MOST_ONE);
    let path = path.unwrap_or_else(|| panic!("{weakness:?}: no double placement in {states} states"));
    let story = checker.model().describe(path.into_actions());
    println!("\n{}: two copies, found after {states} states\n{story}", weakness.headline());
    assert!(story.contains("Two copies run"), "the description ends in two copies");
    story
}

#[test]
fn real_rules_with_silent_nodes_never_run_two_copies() {
    search_exhaustively(
        "nodes waited out after a Commit, one attempt each",
        FEW_WAITING,
        &[Mandates::AFTER_DISK_LOSS],
    );
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn real_rules_with_silent_nodes_and_second_attempts_never_run_two_copies() {
    search_exhaustively("nodes waited out after a Commit", WAITING, &[Mandates::AFTER_DISK_LOSS]);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_real_rules_with_a_lost_disk_never_run_two_copies() {
    search_exhaustively("a lost disk, one attempt each", FEW_DISK_LOSS, &[]);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn real_rules_with_a_lost_disk_and_one_retry_never_run_two_copies() {
    search_exhaustively("a lost disk, one attempt of the new lead", SHORT_DISK_LOSS, &[]);
}

#[test]
#[ignore = "long tier: .ci/run full"]
fn long_real_rules_with_a_lost_disk_and_retries_never_run_two_copies() {
    search_exhaustively("a lost disk, two attempts", DISK_LOSS, &[]);
}

#[test]
fn treating_stale_as_closed_gives_two_copies() {
    let story = find_two_copies(Weakness::StaleIsRefused, CALM);
    assert!(story.contains("because its term is old"));
}

#[test]
fn forgetting_closed_attempts_gives_two_copies() {
    let story = find_two_copies(Weakness::ForgetsClosed, CALM);
    assert!(story.contains("is closed"));
}

#[test]
fn lead_that_declines_before_takeover_gives_two_copies() {
    let story = find_two_copies(Weakness::DecidesBeforeTakeover, CALM);
    assert!(story.contains("lead 2 declines"));
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn decline_of_an_older_lead_taken_as_final_gives_two_copies() {
    let story = find_two_copies(Weakness::DeclineOfAnOlderLeadIsFinal, CALM);
    assert!(story.contains("hears that lead 1 declined, and gives"));
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn orders_without_incarnation_give_two_copies_after_a_lost_disk() {
    let story = find_two_copies(Weakness::NoIncarnation, FEW_DISK_LOSS);
    assert!(story.contains("loses its disk"));
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn node_that_forgets_its_term_gives_two_copies() {
    let story = find_two_copies(Weakness::NewLifeLearnsNoTerm, FEW_DISK_LOSS);
    assert!(story.contains("loses its disk"));
}

#[test]
fn retry_elsewhere_after_an_unanswered_commit_gives_two_copies() {
    find_two_copies(Weakness::RetriesElsewhereAfterCommit, CALM);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn declining_before_the_node_has_closed_gives_two_copies() {
    find_two_copies(Weakness::DeclinesWhatIsOnlyWaitedOut, WAITING);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn waiting_out_without_a_lease_of_its_own_gives_two_copies() {
    find_two_copies(Weakness::WaitsOutWithoutOwnLease, WAITING);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn lease_that_revokes_only_what_the_node_lists_gives_two_copies() {
    find_two_copies(Weakness::RevokesOnlyWhatIsListed, FEW_WAITING);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn lease_granted_during_a_takeover_gives_two_copies() {
    find_two_copies(Weakness::GrantsDuringTakeover, WAITING);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn lease_asked_for_under_an_earlier_term_gives_two_copies() {
    find_two_copies(Weakness::AnswerToAnEarlierTermCounts, FEW_DISK_LOSS);
}
