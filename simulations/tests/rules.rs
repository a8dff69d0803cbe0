//! Shows that each rule of `codeco_placement::rules` is needed. Without the rule, one of the first 10,000
//! schedules violates an invariant; with it, the same schedule passes. `--nocapture` prints the failures.
//!
//! A schedule is one seeded run with random faults. Its `Chore` is an operator action that happens amid them,
//! such as cloning a disk or restoring a backup.
#![cfg(debug_assertions)]

use codeco_placement::rules::Rule;
use codeco_simulations::Invariant;
use codeco_simulations::schedules::{Chore, run};

/// Asserts that without `rule`, some schedule with `chore` violates `invariant`.
///
/// The search starts at the seed `first` and wraps around. The tests pass a seed that is known to fail, which
/// only saves time.
fn assert_rule_is_needed(rule: Rule, chore: Chore, invariant: Invariant, first: u64) {
    let seeds = (first..10_000).chain(0..first).filter(|seed| Chore::for_seed(*seed) == Some(chore));
    let mut failures = seeds.filter_map(|seed| rule.with_disabled(|| run(seed, false)).err());
    let failure = failures
        .find(|failure| failure.violation.invariant == invariant)
        .expect("a violation without the rule");
    println!("without {rule:?}: {failure}");
    run(failure.seed, false).unwrap_or_else(|failure| panic!("also with the rule: {failure}"));
}

#[test]
fn copied_disk_runs_twice_unless_the_earlier_life_is_waited_out() {
    assert_rule_is_needed(Rule::EarlierLifeIsWaitedOut, Chore::CopiedDisk, Invariant::Single, 32);
}

#[test]
fn clone_without_a_journal_runs_twice_unless_it_is_waited_out() {
    assert_rule_is_needed(Rule::UnseenEndIsWaitedOut, Chore::CopiedDisk, Invariant::Single, 352);
}

#[test]
fn lost_site_runs_twice_unless_a_cold_start_asks() {
    assert_rule_is_needed(Rule::ColdStartAsks, Chore::LostSite, Invariant::Single, 195);
}

#[test]
fn shortened_lease_runs_twice_unless_the_longest_lease_applies() {
    assert_rule_is_needed(Rule::LongestLeaseCounts, Chore::ChangedLease, Invariant::Single, 2_641);
}

#[test]
fn shortened_lease_makes_two_leads_unless_the_longest_vote_counts() {
    assert_rule_is_needed(Rule::LongestVoteCounts, Chore::ChangedLease, Invariant::OneLead, 193);
}

#[test]
fn changed_policy_runs_twice_unless_the_copy_keeps_its_own() {
    assert_rule_is_needed(Rule::PolicyOfTheCopyCounts, Chore::ChangedPolicy, Invariant::Single, 1_330);
}

#[test]
fn second_home_runs_twice_unless_leads_compare_names() {
    assert_rule_is_needed(Rule::NameHasOneCopy, Chore::SecondHome, Invariant::Single, 23);
}

#[test]
fn second_home_stays_forever_unless_the_later_home_yields() {
    assert_rule_is_needed(Rule::LaterHomeGivesWay, Chore::SecondHome, Invariant::Converges, 7);
}

#[test]
fn restored_home_revives_deleted_apps_unless_it_asks_its_keepers() {
    assert_rule_is_needed(Rule::HomeAsksKeepers, Chore::HomeBackup, Invariant::Deleted, 149);
}

#[test]
fn restored_home_without_keepers_runs_twice_unless_it_hears_the_leads() {
    assert_rule_is_needed(Rule::HomeHearsLeads, Chore::HomeBackupAlone, Invariant::Single, 662);
}

#[test]
fn restored_home_with_a_late_site_runs_twice_without_a_roll_call() {
    assert_rule_is_needed(Rule::HomeCallsTheRoll, Chore::HomeBackupAlone, Invariant::Single, 1_286);
}
