//! Shows that each rule of `codeco_placement::rules` is needed. Without the rule, one of the first 10,000
//! schedules violates an invariant; with it, the same schedule passes. `--nocapture` prints the failures.
//!
//! A schedule is one seeded run with random faults. Its `Chore` is an operator action that happens amid them,
//! such as cloning a disk or restoring a backup.
#![cfg(debug_assertions)]

use codeco_placement::rules::Rule;
use codeco_simulations::fleet::{self, SimulationOptions};
use codeco_simulations::schedules::{Chore, Draw};
use codeco_simulations::{Focus, Invariant};

/// Asserts that without `rule`, some schedule with `chore` violates `invariant`.
///
/// The search starts at the seed `first` and wraps around. The tests pass a seed that is known to fail, which
/// only saves time.
fn assert_rule_is_needed(rule: Rule, chore: Chore, invariant: Invariant, first: u64) {
    let seeds = (first..10_000).chain(0..first).filter(|seed| Chore::for_seed(*seed) == Some(chore));
    let mut failures = seeds.filter_map(|seed| rule.with_disabled(|| Draw::Workloads.run(seed, false)).err());
    let failure = failures
        .find(|failure| failure.violation.invariant == invariant)
        .expect("a violation without the rule");
    println!("without {rule:?}: {failure}");
    Draw::Workloads
        .run(failure.seed, false)
        .unwrap_or_else(|failure| panic!("also with the rule: {failure}"));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn copied_disk_runs_twice_unless_the_earlier_life_is_waited_out() {
    assert_rule_is_needed(Rule::EarlierLifeIsWaitedOut, Chore::CopiedDisk, Invariant::Single, 160);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn clone_without_a_journal_runs_twice_unless_it_is_waited_out() {
    assert_rule_is_needed(Rule::UnseenEndIsWaitedOut, Chore::CopiedDisk, Invariant::Single, 608);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn lost_site_runs_twice_unless_a_cold_start_asks() {
    assert_rule_is_needed(Rule::ColdStartAsks, Chore::LostSite, Invariant::Single, 227);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn shortened_lease_runs_twice_unless_the_longest_lease_applies() {
    assert_rule_is_needed(Rule::LongestLeaseCounts, Chore::ChangedLease, Invariant::Single, 2_897);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn shortened_lease_makes_two_leads_unless_the_longest_vote_counts() {
    assert_rule_is_needed(Rule::LongestVoteCounts, Chore::ChangedLease, Invariant::OneLead, 465);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn changed_policy_runs_twice_unless_the_copy_keeps_its_own() {
    assert_rule_is_needed(Rule::PolicyOfTheCopyCounts, Chore::ChangedPolicy, Invariant::Single, 2_002);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn second_home_runs_twice_unless_leads_compare_names() {
    assert_rule_is_needed(Rule::NameHasOneCopy, Chore::SecondHome, Invariant::Single, 23);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn second_home_stays_forever_unless_the_later_home_yields() {
    assert_rule_is_needed(Rule::LaterHomeGivesWay, Chore::SecondHome, Invariant::Converges, 23);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn restored_home_revives_deleted_apps_unless_it_asks_its_keepers() {
    assert_rule_is_needed(Rule::HomeAsksKeepers, Chore::HomeBackup, Invariant::Deleted, 165);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn restored_home_without_keepers_runs_twice_unless_it_hears_the_leads() {
    assert_rule_is_needed(Rule::HomeHearsLeads, Chore::HomeBackupAlone, Invariant::Single, 1_286);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn restored_home_with_a_late_site_runs_twice_without_a_roll_call() {
    assert_rule_is_needed(Rule::HomeCallsTheRoll, Chore::HomeBackupAlone, Invariant::Single, 4_230);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn returning_voter_leads_too_unless_it_stays_replaced() {
    assert_rule_is_needed(Rule::ReplacedVotersStayReplaced, Chore::ReturningVoter, Invariant::OneLead, 25);
}

/// Asserts that without `rule`, one of the first 2,000 schedules with drawn manifests violates `invariant`, and
/// passes with it. The search starts at the seed `first`, and keeps to that seed's focus.
fn assert_manifests_need(rule: Rule, invariant: Invariant, first: u64) {
    let seeds =
        (first..2_000).chain(0..first).filter(|seed| Focus::for_seed(*seed) == Focus::for_seed(first));
    let mut failures = seeds.filter_map(|seed| rule.with_disabled(|| Draw::Manifests.search(seed)).err());
    let failure = failures
        .find(|failure| {
            failure.violation.invariant == invariant && Draw::Manifests.search(failure.seed).is_ok()
        })
        .expect("a violation without the rule");
    println!("without {rule:?}: seed {}: {}", failure.seed, failure.violation);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn token_of_a_place_falls_unless_the_place_keeps_its_index() {
    assert_manifests_need(Rule::PlaceKeepsItsIndex, Invariant::Tokens, 216);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn selector_stops_all_places_unless_losing_them_is_a_change() {
    assert_manifests_need(Rule::LosingPlacesIsAChange, Invariant::Budget, 226);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn new_rules_stop_pinned_copies_unless_their_labels_are_spared() {
    assert_manifests_need(Rule::RulesStopNoPinnedCopy, Invariant::Unchanged, 416);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn cordon_blocks_a_rollout_unless_it_takes_no_slot() {
    assert_manifests_need(Rule::CordonTakesNoSlot, Invariant::Converges, 411);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn lead_keeps_a_withdrawn_version_unless_the_rollback_reaches_it() {
    assert_manifests_need(Rule::RollbackReachesLead, Invariant::Agreement, 104);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn settings_replace_copies_unless_the_rollback_is_journalled() {
    assert_manifests_need(Rule::RollbackIsJournalled, Invariant::Unchanged, 144);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn reopened_place_has_two_fence_copies_unless_it_keeps_its_index_or_awaits_its_copy() {
    Rule::PlaceAwaitsItsCopy
        .with_disabled(|| assert_manifests_need(Rule::PlaceKeepsItsIndex, Invariant::Single, 16));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn waiting_change_unguards_a_fence_copy_unless_it_keeps_its_silence_limit() {
    assert_manifests_need(Rule::CopyKeepsItsSilenceLimit, Invariant::LostAfter, 614);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn lease_free_copy_runs_twice_unless_its_end_is_proven() {
    assert_manifests_need(Rule::LeaseFreeCopyIsNotWaitedOut, Invariant::Single, 603);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn bad_version_stays_unless_a_failed_rollout_goes_back() {
    assert_manifests_need(Rule::FailedRolloutGoesBack, Invariant::RolledBack, 19);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn controller_repeats_a_bad_version_unless_the_withdrawn_manifest_stays_out() {
    assert_manifests_need(Rule::WithdrawnManifestStaysOut, Invariant::Repeated, 19);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn scheduled_run_is_skipped_unless_only_its_copy_ends_it() {
    assert_manifests_need(Rule::OnlyItsCopyEndsARun, Invariant::Owed, 457);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn wrong_clock_adds_a_run_unless_a_schedule_never_goes_back() {
    assert_manifests_need(Rule::ScheduleNeverGoesBack, Invariant::Times, 387);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn change_cuts_a_run_off_unless_it_ends_by_itself() {
    assert_manifests_need(Rule::RunEndsByItself, Invariant::RunsToItsEnd, 12);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn runs_overlap_unless_jobs_never_move() {
    assert_manifests_need(Rule::JobsNeverMove, Invariant::Overlap, 262);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn failed_job_runs_again_unless_its_failure_is_kept() {
    assert_manifests_need(Rule::FailedRunIsKept, Invariant::Once, 287);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn run_is_lost_between_clusters_unless_it_travels_with_the_mandate() {
    assert_manifests_need(Rule::RunTravelsWithMandate, Invariant::Owed, 787);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn order_runs_no_scheduled_job_unless_its_run_is_owed() {
    assert_manifests_need(Rule::OrderedRunIsOwed, Invariant::Ordered, 717);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn replica_leaves_its_data_unless_that_holds_its_node() {
    assert_manifests_need(Rule::DataHoldsItsNode, Invariant::Data, 68);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn replica_leaves_its_data_unless_that_holds_its_cluster() {
    assert_manifests_need(Rule::DataHoldsItsCluster, Invariant::Data, 253);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn replica_never_reaches_its_claim_unless_declining_clusters_rank_last() {
    assert_manifests_need(Rule::DecliningClusterRanksLast, Invariant::Converges, 15);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn two_copies_hold_one_port_unless_ports_are_resources() {
    assert_manifests_need(Rule::PortsAreResources, Invariant::Ports, 300);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn node_that_watches_nothing_gets_a_trimmed_copy_unless_only_watchful_nodes_trim() {
    assert_manifests_need(Rule::OnlyWatchfulNodesTrim, Invariant::Watchful, 5);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn bytes_leave_through_a_free_copy_unless_both_ends_share_their_bound() {
    // Every eleventh seed has classes with a residency.
    let first = 759;
    let mut seeds = (first..2_200).step_by(11).chain((0..first).step_by(11));
    let weakened = |seed| Rule::EndsShareTheirBound.with_disabled(|| Draw::Manifests.search(seed)).err();
    let failure = seeds.find_map(weakened).expect("a violation without the rule");
    println!("without the rule: seed {}: {}", failure.seed, failure.violation);
    assert_eq!(failure.violation.invariant, Invariant::Residency);
    Draw::Manifests.search(failure.seed).unwrap_or_else(|failure| panic!("also with the rule: {failure}"));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn two_copies_have_one_exclusive_source_unless_leads_give_it_once() {
    assert_sources_need(Rule::ExclusiveSourceIsGivenOnce, Invariant::Exclusive, 151);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn copy_stays_without_its_source_unless_copies_follow() {
    assert_sources_need(Rule::CopiesFollowSources, Invariant::Follows, 18);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn copy_follows_a_blip_unless_sources_settle() {
    assert_sources_need(Rule::SourcesSettle, Invariant::Follows, 88);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn blip_ends_a_replica_unless_a_source_that_is_gone_keeps_it() {
    assert_sources_need(Rule::GoneSourceKeepsItsReplica, Invariant::Follows, 60);
}

/// Like `assert_manifests_need`, for the schedules with sources: `first` and every seventh from there.
fn assert_sources_need(rule: Rule, invariant: Invariant, first: u64) {
    assert_some_seed_needs(rule, invariant, (first..1_000).step_by(7));
}

fn assert_some_seed_needs(rule: Rule, invariant: Invariant, seeds: impl Iterator<Item = u64>) {
    let mut failures = seeds.filter_map(|seed| rule.with_disabled(|| Draw::Manifests.search(seed)).err());
    let failure = failures
        .find(|failure| {
            failure.violation.invariant == invariant && Draw::Manifests.search(failure.seed).is_ok()
        })
        .expect("a violation without the rule");
    println!("without {rule:?}: seed {}: {}", failure.seed, failure.violation);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn failed_copy_is_parked_unless_its_version_must_have_served() {
    assert_scaling_needs(Rule::UnprovenCopyIsNotParked, Invariant::Proven, 113);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn spare_takes_an_untried_version_unless_it_awaits_proof() {
    assert_scaling_needs(Rule::SparesAwaitProof, Invariant::Proven, 9);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn lead_that_misses_most_nodes_scales_down_unless_its_brake_parks_nothing() {
    assert_scaling_needs(Rule::BrakeParksNothing, Invariant::Brakes, 1_608);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn adoption_undoes_a_change_unless_the_latest_one_prevails() {
    assert_some_seed_needs(Rule::LatestChangePrevails, Invariant::Acknowledged, 21..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn bad_version_spreads_unless_the_last_good_one_stands_in() {
    assert_some_seed_needs(Rule::LastGoodVersionStandsIn, Invariant::Contained, 141..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn scaling_down_keeps_a_broken_copy_unless_a_surplus_one_covers_it() {
    assert_some_seed_needs(Rule::SurplusCoversBrokenReplicas, Invariant::Contained, 453..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn drain_hangs_unless_a_stuck_update_yields_its_slot() {
    assert_some_seed_needs(Rule::StuckUpdateBlocksNoDrain, Invariant::Contained, 1_185..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn crash_loop_is_never_rolled_back_unless_it_fails_its_wave() {
    assert_some_seed_needs(Rule::CrashLoopFailsItsWave, Invariant::RolledBack, 1_557..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn crash_loop_is_called_complete_unless_the_last_wave_soaks() {
    assert_some_seed_needs(Rule::LastWaveSoaks, Invariant::Contained, 97..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn bad_version_stops_a_one_node_site_unless_the_update_overlaps_there() {
    assert_some_seed_needs(Rule::UpdateOverlapsOnItsNode, Invariant::Contained, 1_429..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn added_replica_cancels_a_soak_unless_scaling_keeps_it() {
    assert_some_seed_needs(Rule::ScalingKeepsTheSoak, Invariant::Waves, 250..2_000);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn change_to_each_source_skips_the_waves_unless_it_is_refused() {
    assert_some_seed_needs(Rule::PerSourceChangeKeepsToWaves, Invariant::Waves, (1_838..2_000).step_by(7));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn deleted_application_returns_unless_the_latest_change_prevails() {
    let weakened = |seed| Rule::LatestChangePrevails.with_disabled(|| Draw::Manifests.search(seed)).err();
    let failure = (1_613..2_000)
        .filter_map(weakened)
        .find(|failure| failure.violation.detail.contains("Delete,"))
        .expect("a violation without the rule");
    println!("without the rule: seed {}: {}", failure.seed, failure.violation);
    assert_eq!(failure.violation.invariant, Invariant::Acknowledged);
    Draw::Manifests.search(failure.seed).unwrap_or_else(|failure| panic!("also with the rule: {failure}"));
}

/// A schedule has only two homes, so this needs whole fleets.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn former_standby_keeps_an_old_version_unless_the_newest_backup_prevails() {
    let scenario = fleet::builtin_by_name("manifests").unwrap().unwrap();
    let run = |seed| fleet::run(&scenario, seed, SimulationOptions::default());
    let failure = (0..2_000)
        .filter_map(|seed| Rule::NewestBackupPrevails.with_disabled(|| run(seed)).err())
        .find(|failure| failure.violation.invariant == Invariant::Acknowledged && run(failure.seed).is_ok())
        .expect("a violation without the rule");
    println!("without the rule: seed {}: {}", failure.seed, failure.violation);
}

/// Like `assert_manifests_need`, for the schedules that scale: `first` and every thirteenth from there.
fn assert_scaling_needs(rule: Rule, invariant: Invariant, first: u64) {
    assert_some_seed_needs(rule, invariant, (first..).step_by(13).take(1_000));
}
