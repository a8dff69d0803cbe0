//! Tests of failing rollouts, jobs, services with one replica per cluster, manifest history and lost
//! clusters.
//!
//! A rollout *picks* the replicas whose copies may be replaced now. `report_phase(index, generation, phase)`
//! delivers a lead's report on a copy; generation 1 is the first specification.

use codeco_protocol::api::load_manifests;

use super::*;

/// Returns an application with one service, resolved from a manifest as a hub does. `pod` and `placement` are
/// YAML fields to add to its pod spec and its placement.
fn from_manifest(pod: &str, placement: &str) -> AppSpec {
    let text = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: {{placement: {{{placement}}}, \
         codecoapp-msspec: [{{serviceName: s, podspec: {{{pod} containers: [{{name: c, image: i}}]}}}}]}}}}"
    );
    let service = load_manifests("a.yaml", &text).unwrap()[0].resolve(1).unwrap().services.remove(0);
    let mut spec = app(service.replicas, 100);
    let resources = spec.services[0].spec.resources.clone();
    (spec.services[0].spec, spec.manifest_json) = (WorkloadSpec { resources, ..service.workload }, text);
    spec
}

impl Fixture {
    /// Returns a home on which `spec` is applied, placed and ready.
    fn running(spec: AppSpec) -> Self {
        let mut fixture = Self::new();
        let asked = fixture.apply(spec);
        fixture.answer_bids(&asked, EAST);
        for index in fixture.mandated() {
            fixture.report_accepted(fixture.holder(index), index, 1);
        }
        fixture
    }

    /// Returns the indices of the replicas whose mandate satisfies `is_match`.
    fn indices(&self, is_match: impl Fn(&HomeMandate) -> bool) -> Vec<u32> {
        let replicas = self.home.apps().flat_map(|(_, app)| &app.replicas);
        replicas
            .filter(|(_, entry)| entry.mandate.as_ref().is_some_and(&is_match))
            .map(|((_, index), _)| *index)
            .collect()
    }

    fn mandated(&self) -> Vec<u32> {
        self.indices(|held| !held.recalling)
    }

    fn picked(&self) -> Vec<u32> {
        self.indices(|held| held.rolling.is_some())
    }

    fn report_phase(&mut self, index: u32, generation: u64, run: RunPhase) {
        self.report_accepted_as(self.holder(index), index, generation, run);
    }

    /// Makes the lead's cluster unreachable, and declares it lost as an operator would.
    fn lose_cluster(&mut self, lead: MemberId) {
        self.terms.remove(&lead);
        self.feed_clusters();
        let mut out = vec![];
        self.home.cluster_lost(self.now, &cluster(lead), &mut out);
        self.carry_out(out);
    }

    /// Returns the home after a restart, asserting that its journal and its snapshot give the same state.
    fn restarted(&self) -> Self {
        let recovered = |records: &[HomeRecord]| Home::recover(HomeConfig::new(HOME, 1), records).snapshot();
        assert_eq!(recovered(&self.journal), recovered(&self.home.snapshot()));
        let home = Home::recover(HomeConfig::new(HOME, 1), &self.home.snapshot());
        let mut fixture = Self {
            home,
            journal: self.home.snapshot(),
            notes: vec![],
            now: self.now,
            terms: self.terms.clone(),
        };
        fixture.feed_clusters();
        fixture
    }
}

#[test]
fn rollout_pauses_while_a_new_copy_has_relapsed() {
    let mut fixture = Fixture::running(from_manifest("", "replicas: 3"));
    fixture.apply(from_manifest("hostname: two,", "replicas: 3"));
    // Replica 0's new copy becomes ready and then relapses, so no further replica is picked.
    fixture.report_phase(0, 2, RunPhase::Ready);
    fixture.report_phase(0, 2, RunPhase::Starting);
    fixture.report_phase(1, 2, RunPhase::Ready);
    assert_eq!(fixture.picked(), [0; 0]);
    let stalled = |fixture: &Fixture| fixture.home.apps().next().unwrap().1.stalled(&replica(0).service);
    assert_eq!(stalled(&fixture), None);
    fixture.advance(Micros::from_secs(11));
    assert_eq!(stalled(&fixture), Some(0));
    fixture.report_phase(0, 2, RunPhase::Ready);
    assert_eq!((fixture.picked(), stalled(&fixture)), (vec![2], None));
}

#[test]
fn copies_that_do_not_serve_get_a_new_version_only_once_that_has_served() {
    let mut fixture = Fixture::running(from_manifest("", "replicas: 3"));
    fixture.apply(from_manifest("hostname: two,", "replicas: 3"));
    fixture.report_phase(0, 2, RunPhase::Starting);
    (1..3).for_each(|index| fixture.report_phase(index, 1, RunPhase::Starting));
    assert_eq!(fixture.picked(), [0], "the others may be starting after the loss of their node");
    fixture.report_phase(0, 2, RunPhase::Ready);
    assert_eq!(fixture.picked(), [1, 2]);
}

#[test]
fn finished_job_gets_no_mandate_when_its_cluster_is_lost_until_it_is_changed() {
    let mut fixture = Fixture::running(from_manifest("restartPolicy: Never,", ""));
    fixture.report_phase(0, 1, RunPhase::Finished);
    fixture.lose_cluster(EAST);
    let mut fixture = fixture.restarted();
    let asked = fixture.advance(Micros::from_secs(100));
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), []);
    let backup = Home::app_of(AppUid(1), &fixture.home.records_of(AppUid(1)), &[]).unwrap();
    assert!(backup.has_finished(&replica(0).service, 0), "its keepers know too");
    let asked = fixture.apply(from_manifest("restartPolicy: OnFailure,", ""));
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)).len(), 1);
}

#[test]
fn deletion_skips_a_lost_cluster_and_notifies_it_on_return() {
    for deleted_first in [true, false] {
        let mut fixture = Fixture::placed(1);
        if deleted_first {
            fixture.delete();
        }
        fixture.lose_cluster(EAST);
        if !deleted_first {
            fixture = fixture.restarted();
            fixture.delete();
        }
        let mut fixture = fixture.restarted();
        assert_eq!(fixture.home.apps().count(), 0);
        fixture.terms.insert(EAST, 1);
        let is_notified = |fixture: &mut Fixture| {
            let sent =
                fixture.receive(EAST, M::Watch { nonce: 1, term: term(1, EAST), allowance: Micros(0) });
            sent.iter().any(|(_, message)| matches!(message, M::Watched { lost, .. } if *lost == [(replica(0), MandateId(1))]))
        };
        assert!(is_notified(&mut fixture));
        fixture.return_mandate(EAST, 0);
        assert!(!is_notified(&mut fixture));
    }
}

#[test]
fn switch_to_each_cluster_keeps_copies_and_a_silent_cluster_blocks_no_rollout() {
    let mut fixture = Fixture::running(from_manifest("", "replicas: 1"));
    let asked = fixture.apply(from_manifest("", "each: cluster"));
    // The east keeps its copy: no mandate is recalled, and only the west gets an offer.
    assert_eq!(
        (recalls(&asked), offers(&fixture.answer_bids(&asked, EAST))),
        (vec![], vec![(WEST, term(1, WEST), MandateId(1))])
    );
    let mut fixture = fixture.restarted();
    (0..2).for_each(|index| fixture.report_phase(index, 2, RunPhase::Ready));
    fixture.terms.remove(&EAST);
    fixture.feed_clusters();
    fixture.apply(from_manifest("hostname: three,", "each: cluster"));
    // Both replicas keep their mandates. Only replica 1, in the reachable west, may be stopped for the
    // rollout.
    assert_eq!(
        (fixture.mandated(), fixture.indices(|held| held.rolling.is_some_and(|pick| pick.stop_first))),
        (vec![0, 1], vec![1])
    );
    fixture.lose_cluster(EAST);
    let (_, app) = fixture.home.apps().next().unwrap();
    assert_eq!(app.wanted(&app.spec.services[0]).collect::<Vec<_>>(), [1]);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_each_of_three_thousand_clusters_is_asked_only_for_its_own_replica() {
    let mut fixture = Fixture::new();
    let site = |number: u128| {
        facts(ClusterName::new(format!("site-{number}")).unwrap(), term(1, MemberId(100 + number)), true)
    };
    fixture.feed(HomeInput::Clusters((0..3_000).map(site).collect()));
    let mut asked = fixture.apply(from_manifest("", "each: cluster"));
    // One round of bids covers only part of the replicas, so answer three.
    for _ in 0..3 {
        let bid = |(from, message): (MemberId, M)| {
            let M::BidRequest { request, demands, .. } = message else { return None };
            assert_eq!(demands.len(), 1);
            let lines =
                vec![BidLine { answer: Ok((1.0, NodeName::new("n").unwrap())), ..no_room(&demands[0]) }];
            let cluster = site(from.0 - 100).name;
            Some(HomeInput::Message {
                from,
                cluster: cluster.clone(),
                message: M::Bid { request, term: term(1, from), cluster, lines },
            })
        };
        let mut out = vec![];
        fixture.home.handle_all(fixture.now, asked.into_iter().filter_map(bid).collect(), &mut out);
        asked = fixture.carry_out(out);
    }
    assert_eq!(fixture.mandated().len(), 3_000);
}

#[test]
fn last_ten_manifests_are_kept_beside_the_present_one() {
    let mut fixture = Fixture::new();
    // Generation `n` has `n` replicas.
    (1..=15).for_each(|replicas| drop(fixture.apply(from_manifest("", &format!("replicas: {replicas}")))));
    let fixture = fixture.restarted();
    let matching_generation = |(generation, text): (u64, &[u8])| {
        String::from_utf8_lossy(text).contains(&format!("replicas: {generation}}}")).then_some(generation)
    };
    assert_eq!(
        fixture.home.versions(AppUid(1)).filter_map(matching_generation).collect::<Vec<_>>(),
        Vec::from_iter(5..=15)
    );
}

#[test]
fn restored_home_keeps_the_manifest_of_its_journal_in_the_history() {
    let uid = AppUid(1);
    let mut fixture = Fixture::new();
    fixture.apply(from_manifest("", "replicas: 1"));
    fixture.apply(from_manifest("", "replicas: 2"));
    let mut journal = fixture.journal.clone();
    fixture.apply(from_manifest("", "replicas: 3"));
    let backup = codeco_protocol::wire::encode(&AppRecords(fixture.home.records_of(uid))).unwrap();
    let epoch = fixture.home.app(uid).unwrap().epoch;
    journal.push(HomeRecord::Restored { app: uid, epoch, records: backup.into() });
    let restored = Fixture::from_journal(journal);
    assert_eq!(Vec::from_iter(restored.home.versions(uid)), Vec::from_iter(fixture.home.versions(uid)));
}

#[test]
fn plan_uses_the_room_of_all_clusters_also_beyond_a_sample() {
    let mut fixture = Fixture::new();
    let site = |number: u128| {
        facts(ClusterName::new(format!("site-{number}")).unwrap(), term(1, MemberId(number)), true)
    };
    // Ten clusters have room for three replicas each, so 30 of the 31 fit.
    fixture.feed(HomeInput::Clusters((10..20).map(site).collect()));
    let mut out = vec![];
    let request = fixture.home.begin_plan(fixture.now, app(31, 100), &mut out).unwrap();
    let plan = loop {
        for (from, message) in fixture.carry_out(std::mem::take(&mut out)) {
            let M::BidRequest { demands, .. } = message else { continue };
            let mut lines: Vec<BidLine> = demands.iter().map(no_room).collect();
            lines[..3].iter_mut().for_each(|line| line.answer = Ok((1.0, NodeName::new("n").unwrap())));
            let cluster = site(from.0).name;
            fixture.feed(HomeInput::Message {
                from,
                cluster: cluster.clone(),
                message: M::Bid { request, term: term(1, from), cluster, lines },
            });
        }
        match fixture.home.finish_plan(fixture.now, request, &mut out) {
            Some(plan) => break plan,
            None => assert!(!out.is_empty()),
        }
    };
    assert_eq!(plan.replicas.iter().filter(|planned| planned.action == PlanAction::Create).count(), 30);
}
