//! Tests of rollouts over two clusters: waves, and the repair of broken copies. Replica 0 is in the east, which a
//! first wave takes, and replica 1 in the west.

use codeco_protocol::api::load_manifests;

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
fn repair_takes_a_slot_although_a_pick_awaits_the_budget() {
    let mut spec = app(2, 100);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let mut fixture = Fixture::in_east_and_west(&spec);
    fixture.report_accepted_as(WEST, 1, 1, RunPhase::Starting);
    fixture.lose_contact_with_west();
    fixture.apply_next_version(spec);
    assert_eq!(fixture.updating(), [0]);
    fixture.terms.insert(WEST, 1);
    fixture.feed_clusters();
    assert_eq!(fixture.updating(), [0, 1]);
}
