//! Tests of rollouts over two clusters: waves, and the repair of broken copies. Replica 0 is in the east, which a
//! first wave takes, and replica 1 in the west.

use codeco_protocol::api::{RolloutPhase, RolloutView, SOAK_DEFAULT, load_manifests};

use super::*;

/// Returns a `fence` service of two replicas that changes one cluster first.
fn in_waves() -> AppSpec {
    let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                {placement: {rollout: {waves: [1]}}, \
                codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}}";
    let manifest = load_manifests("a.yaml", text).unwrap().remove(0);
    AppSpec { manifest_json: serde_json::to_string(&manifest).unwrap(), ..app(2, 100) }
}

impl Fixture {
    fn in_east_and_west(spec: &AppSpec) -> Self {
        let mut fixture = Self::new();
        for (index, lead) in [(0, EAST), (1, WEST)] {
            let mut grown = spec.clone();
            grown.services[0].replicas = index + 1;
            let asked = fixture.apply(grown);
            fixture.answer_bids(&asked, lead);
            assert_eq!(fixture.holder(index), lead);
            fixture.report_accepted(lead, index, 1);
        }
        fixture
    }

    fn apply_next_version(&mut self, mut spec: AppSpec) {
        spec.services[0].spec.resources = Resources::new(MilliCpu(200), Bytes(0));
        self.apply(spec);
    }

    /// Returns the indices of the replicas that are picked for the newest version.
    fn updating(&self) -> Vec<u32> {
        let app = self.home.app(AppUid(1)).unwrap();
        let service = &app.spec.services[0];
        let is_newest = |pick: Pick| pick.generation == service.spec.generation;
        let picked = app.mandates_of(&service.name).filter(|(_, held)| held.rolling.is_some_and(is_newest));
        picked.map(|((_, index), _)| *index).collect()
    }

    fn rollout(&self) -> RolloutView {
        let app = self.home.app(AppUid(1)).unwrap();
        self.home.rollout_view(app, &app.spec.services[0]).unwrap()
    }

    fn lose_contact_with_west(&mut self) {
        self.terms.remove(&WEST);
        self.feed_clusters();
    }
}

#[test]
fn wave_waits_for_a_replica_that_changes_its_cluster_unless_that_is_off() {
    let mut spec = in_waves();
    spec.services[0].max_unavailable = 2;
    let mut fixture = Fixture::in_east_and_west(&spec);
    let mut out = vec![];
    fixture.home.drain_cluster(fixture.now, &cluster(WEST), true, &mut out);
    let asked = [fixture.carry_out(out), fixture.advance(Micros::from_secs(2))].concat();
    assert_eq!(recalls(&fixture.answer_bids(&asked, EAST)), [1]);
    fixture.apply_next_version(spec);
    assert!(fixture.updating().is_empty(), "the replica gets the version wherever it arrives");
    fixture.lose_contact_with_west();
    assert_eq!(fixture.updating(), [0]);
}

#[test]
fn broken_copy_that_uses_up_the_budget_is_repaired_ahead_of_its_wave() {
    let mut fixture = Fixture::in_east_and_west(&in_waves());
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Starting);
    fixture.apply_next_version(in_waves());
    assert!(fixture.updating().is_empty(), "the copy may just be starting");
    fixture.advance(Micros::from_secs(10));
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Starting);
    assert_eq!(fixture.updating(), [1]);
}

#[test]
fn failed_copy_that_uses_up_the_budget_is_repaired_ahead_of_its_wave() {
    let mut fixture = Fixture::in_east_and_west(&in_waves());
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Failed);
    fixture.apply_next_version(in_waves());
    assert_eq!(fixture.updating(), [1]);
}

#[test]
fn broken_copy_takes_no_second_slot_if_no_copy_may_ever_stop_first() {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    spec.services[0].max_unavailable = 0;
    let mut fixture = Fixture::in_east_and_west(&spec);
    fixture.apply_next_version(spec);
    break_copy(&mut fixture, 1);
    assert_eq!(fixture.updating(), [0]);
}

#[test]
fn only_a_broken_copy_takes_a_slot_while_a_pick_awaits_the_budget() {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let mut fixture = Fixture::in_east_and_west(&spec);
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Starting);
    fixture.lose_contact_with_west();
    fixture.apply_next_version(spec);
    assert_eq!(fixture.updating(), [0]);
    fixture.terms.insert(WEST, 1);
    fixture.feed_clusters();
    assert_eq!(fixture.updating(), [0], "the copy may just be starting");
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Waiting);
    assert_eq!(fixture.updating(), [0], "the copy may just be changing its node");
    break_copy(&mut fixture, 1);
    assert_eq!(fixture.updating(), [0, 1]);
}

/// Lets the copy of a replica be starting for so long that it counts as broken.
fn break_copy(fixture: &mut Fixture, index: u32) -> Vec<(MemberId, M)> {
    fixture.report_accepted_as(fixture.holder(index), index, 1, RunPhase::Starting);
    fixture.advance(Micros::from_secs(10));
    fixture.report_accepted_as(fixture.holder(index), index, 1, RunPhase::Starting)
}

/// Returns the specification with a selector that no present cluster matches.
fn sent_elsewhere(mut spec: AppSpec) -> AppSpec {
    spec.services[0].cluster_selector = vec![("tier".into(), "core".into())];
    spec
}

#[test]
fn broken_copy_leaves_a_deselected_cluster_although_the_budget_is_used_up() {
    let mut fixture = Fixture::in_east_and_west(&app(2, 100));
    break_copy(&mut fixture, 0);
    break_copy(&mut fixture, 1);
    let asked = fixture.apply(sent_elsewhere(app(2, 100)));
    let asked = [asked, fixture.advance(Micros::from_secs(1))].concat();
    assert!(asked.iter().any(|(_, message)| matches!(message.plain(), M::BidRequest { .. })), "{asked:?}");
}

#[test]
fn broken_copy_is_repaired_ahead_of_a_wave_whose_replica_must_change_its_cluster() {
    let mut spec = in_waves();
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let mut fixture = Fixture::in_east_and_west(&spec);
    break_copy(&mut fixture, 1);
    fixture.apply(sent_elsewhere(spec));
    fixture.advance(Micros::from_secs(1));
    assert_eq!(fixture.updating(), [0, 1]);
}

#[test]
fn copy_that_may_have_stopped_while_its_site_was_off_counts_against_the_budget_until_it_is_reported() {
    let mut fixture = Fixture::in_east_and_west(&in_waves());
    fixture.apply_next_version(in_waves());
    assert_eq!(fixture.updating(), [0]);
    fixture.terms.remove(&EAST);
    fixture.feed_clusters();
    fixture.advance(Micros::from_secs(1));
    fixture.terms.insert(EAST, 1);
    fixture.feed_clusters();
    assert!(!fixture.updating().contains(&1));
}

#[test]
fn failed_job_that_becomes_a_server_leaves_a_deselected_cluster_without_a_budget() {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    spec.services[0].max_unavailable = 0;
    let mut fixture = Fixture::in_east_and_west(&spec);
    fixture.report_accepted_as(EAST, 0, 1, RunPhase::Failed);
    let asked = [fixture.apply(sent_elsewhere(spec)), fixture.advance(Micros::from_secs(1))].concat();
    assert!(asked.iter().any(|(_, message)| matches!(message.plain(), M::BidRequest { .. })), "{asked:?}");
}

#[test]
fn ended_job_is_updated_although_a_pick_awaits_the_budget() {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    spec.services[0].max_unavailable = 0;
    let mut fixture = Fixture::in_east_and_west(&spec);
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Finished);
    fixture.apply_next_version(spec);
    fixture.advance(Micros::from_secs(1));
    assert_eq!(fixture.updating(), [0, 1]);
}

#[test]
fn rollout_shows_the_last_complete_generation_as_its_fallback_only_with_auto_rollback() {
    for (auto_rollback, expected) in [(true, Some(2)), (false, None)] {
        let mut spec = in_waves();
        // Adding the second replica makes generation 2.
        let mut fixture = Fixture::in_east_and_west(&spec);
        let mut manifest: serde_json::Value = serde_json::from_str(&spec.manifest_json).unwrap();
        manifest["spec"]["placement"]["rollout"]["autoRollback"] = auto_rollback.into();
        spec.manifest_json = manifest.to_string();
        fixture.apply_next_version(spec);
        assert_eq!(fixture.rollout().falls_back_to, expected, "autoRollback: {auto_rollback}");
    }
}

/// Returns a home whose first wave has just become ready in the east.
fn after_first_wave() -> Fixture {
    let mut fixture = Fixture::in_east_and_west(&in_waves());
    fixture.apply_next_version(in_waves());
    fixture.report_accepted(EAST, 0, fixture.rollout().generation);
    fixture
}

#[test]
fn second_wave_starts_once_the_first_has_been_ready_for_the_soak_time() {
    let mut fixture = after_first_wave();
    for (span, wave) in [(SOAK_DEFAULT - Micros::from_secs(1), 1), (Micros::from_secs(1), 2)] {
        fixture.advance(span);
        fixture.report_accepted(EAST, 0, fixture.rollout().generation);
        fixture.report_accepted(WEST, 1, 1);
        assert_eq!(fixture.rollout().wave, wave, "{:?}", fixture.rollout());
    }
    assert_eq!(fixture.updating(), [1]);
}

#[test]
fn rollout_that_loses_more_clusters_than_its_wave_holds_stops_and_names_them() {
    let mut fixture = after_first_wave();
    fixture.terms.remove(&EAST);
    fixture.feed_clusters();
    fixture.advance(Micros::from_secs(30));
    assert_eq!(fixture.rollout().phase, RolloutPhase::Updating, "the west takes the place of the east");
    fixture.lose_contact_with_west();
    let RolloutView { phase, message, .. } = fixture.rollout();
    assert_eq!(phase, RolloutPhase::Stopped);
    assert!(message.contains("east") && message.contains("west"), "{message}");
}

#[test]
fn new_copy_that_is_still_starting_takes_only_its_own_slot() {
    let mut spec = app(4, 100);
    spec.services[0].max_unavailable = 2;
    let mut fixture = Fixture::placed(4);
    fixture.apply_next_version(spec);
    assert_eq!(fixture.updating(), [0, 1]);
    fixture.report_accepted_as(fixture.holder(1), 1, 2, RunPhase::Starting);
    fixture.report_accepted(fixture.holder(0), 0, 2);
    assert_eq!(fixture.updating(), [1, 2]);
}

#[test]
fn new_copy_that_has_never_served_keeps_its_slot_while_it_leaves_its_node() {
    let mut fixture = Fixture::in_east_and_west(&app(2, 100));
    fixture.apply_next_version(app(2, 100));
    let mut asked = fixture.return_mandate(EAST, 0);
    for _ in 0..3 {
        fixture.answer_bids(&asked, WEST);
        asked = fixture.advance(Micros::from_secs(1));
    }
    for phase in [RunPhase::Starting, RunPhase::Leaving] {
        fixture.report_copy(fixture.holder(0), 2, 1, 3, phase);
        let waits = fixture.home.progress(AppUid(1), &replica(0).service).waits;
        assert_eq!(waits.get(&1), Some(&RolloutWait::Relapse), "{phase:?}");
    }
}
