//! Tests of failing rollouts, jobs, pins, manifest history and lost clusters.

use codeco_protocol::api::load_manifests;

use super::*;

/// Returns service `s` with extra placement rules, resolved from a manifest as a hub does.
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
    fn with(spec: AppSpec) -> Self {
        let mut play = Self::new();
        let asked = play.apply(spec);
        play.bids(&asked, EAST);
        for index in play.mandated() {
            play.accepted(play.holder(index), index, 1);
        }
        play
    }

    fn indices(&self, which: impl Fn(&HomeMandate) -> bool) -> Vec<u32> {
        let replicas = self.home.apps().flat_map(|(_, app)| &app.replicas);
        replicas
            .filter(|(_, entry)| entry.mandate.as_ref().is_some_and(&which))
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
        self.accepted_as(self.holder(index), index, generation, run);
    }

    fn loses(&mut self, lead: MemberId) {
        self.terms.remove(&lead);
        self.feed_clusters();
        let mut out = vec![];
        self.home.cluster_lost(self.now, &cluster(lead), &mut out);
        self.write(out);
    }

    /// Returns the home after a restart, asserting that its journal and its snapshot give the same state.
    fn restarted(&self) -> Self {
        let recovered = |records: &[HomeRecord]| Home::recover(HomeConfig::new(HOME, 1), records).snapshot();
        assert_eq!(recovered(&self.journal), recovered(&self.home.snapshot()));
        let home = Home::recover(HomeConfig::new(HOME, 1), &self.home.snapshot());
        let mut play = Self { home, journal: self.home.snapshot(), now: self.now, terms: self.terms.clone() };
        play.feed_clusters();
        play
    }
}

#[test]
fn change_goes_no_further_while_a_new_copy_that_was_ready_is_not() {
    let mut play = Fixture::with(from_manifest("", "replicas: 3"));
    play.apply(from_manifest("hostname: two,", "replicas: 3"));
    play.report_phase(0, 2, RunPhase::Ready);
    play.report_phase(0, 2, RunPhase::Starting);
    play.report_phase(1, 2, RunPhase::Ready);
    assert_eq!(play.picked(), [0; 0]);
    let stalled = |play: &Fixture| play.home.apps().next().unwrap().1.stalled(&replica(0).service);
    assert_eq!(stalled(&play), None);
    play.advance(Micros::from_secs(11));
    assert_eq!(stalled(&play), Some(0));
    play.report_phase(0, 2, RunPhase::Ready);
    assert_eq!((play.picked(), stalled(&play)), (vec![2], None));
}

#[test]
fn copies_that_do_not_serve_get_a_new_version_only_once_that_has_served() {
    let mut play = Fixture::with(from_manifest("", "replicas: 3"));
    play.apply(from_manifest("hostname: two,", "replicas: 3"));
    play.report_phase(0, 2, RunPhase::Starting);
    (1..3).for_each(|index| play.report_phase(index, 1, RunPhase::Starting));
    assert_eq!(play.picked(), [0], "the others may be starting after the loss of their node");
    play.report_phase(0, 2, RunPhase::Ready);
    assert_eq!(play.picked(), [1, 2]);
}

#[test]
fn finished_job_gets_no_mandate_when_its_cluster_is_lost_until_it_is_changed() {
    let mut play = Fixture::with(from_manifest("restartPolicy: Never,", ""));
    play.report_phase(0, 1, RunPhase::Finished);
    play.loses(EAST);
    let mut play = play.restarted();
    let asked = play.advance(Micros::from_secs(100));
    assert_eq!(offers(&play.bids(&asked, WEST)), []);
    let copy = Home::app_of(AppUid(1), &play.home.records_of(AppUid(1)), &[]).unwrap();
    assert!(copy.has_finished(&replica(0).service, 0), "its keepers know too");
    let asked = play.apply(from_manifest("restartPolicy: OnFailure,", ""));
    assert_eq!(offers(&play.bids(&asked, WEST)).len(), 1);
}

#[test]
fn deletion_does_not_wait_for_a_lost_cluster_which_is_told_when_it_returns() {
    for deleted_first in [true, false] {
        let mut play = Fixture::placed(1);
        if deleted_first {
            play.delete();
        }
        play.loses(EAST);
        if !deleted_first {
            play = play.restarted();
            play.delete();
        }
        let mut play = play.restarted();
        assert_eq!(play.home.apps().count(), 0);
        play.terms.insert(EAST, 1);
        let told = |play: &mut Fixture| {
            let sent = play.receive(EAST, M::Watch { nonce: 1, term: term(1, EAST), allowance: Micros(0) });
            sent.iter().any(|(_, message)| matches!(message, M::Watched { lost, .. } if *lost == [(replica(0), MandateId(1))]))
        };
        assert!(told(&mut play));
        play.returned(EAST, 0);
        assert!(!told(&mut play));
    }
}

#[test]
fn replicas_become_one_for_each_cluster_without_a_gap_and_a_silent_one_holds_no_change_up() {
    let mut play = Fixture::with(from_manifest("", "replicas: 1"));
    let asked = play.apply(from_manifest("", "each: cluster"));
    assert_eq!(
        (recalls(&asked), offers(&play.bids(&asked, EAST))),
        (vec![], vec![(WEST, term(1, WEST), MandateId(1))])
    );
    let mut play = play.restarted();
    (0..2).for_each(|index| play.report_phase(index, 2, RunPhase::Ready));
    play.terms.remove(&EAST);
    play.feed_clusters();
    play.apply(from_manifest("hostname: three,", "each: cluster"));
    assert_eq!(
        (play.mandated(), play.indices(|held| held.rolling.is_some_and(|pick| pick.stop_first))),
        (vec![0, 1], vec![1])
    );
    play.loses(EAST);
    let (_, app) = play.home.apps().next().unwrap();
    assert_eq!(app.wanted(&app.spec.services[0]).collect::<Vec<_>>(), [1]);
}

#[test]
fn each_of_three_thousand_clusters_is_asked_only_for_its_own_replica() {
    let mut play = Fixture::new();
    let site = |number: u128| {
        facts(ClusterName::new(format!("site-{number}")).unwrap(), term(1, MemberId(100 + number)), true)
    };
    play.feed(HomeInput::Clusters((0..3_000).map(site).collect()));
    let mut asked = play.apply(from_manifest("", "each: cluster"));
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
        play.home.handle_all(play.now, asked.into_iter().filter_map(bid).collect(), &mut out);
        asked = play.write(out);
    }
    assert_eq!(play.mandated().len(), 3_000);
}

#[test]
fn last_ten_manifests_are_kept_beside_the_present_one() {
    let mut play = Fixture::new();
    (1..=15).for_each(|replicas| drop(play.apply(from_manifest("", &format!("replicas: {replicas}")))));
    let play = play.restarted();
    let has = |(generation, text): (u64, &[u8])| {
        String::from_utf8_lossy(text).contains(&format!("replicas: {generation}}}")).then_some(generation)
    };
    assert_eq!(play.home.versions(AppUid(1)).filter_map(has).collect::<Vec<_>>(), Vec::from_iter(5..=15));
}

#[test]
fn plan_uses_the_room_of_all_clusters_also_beyond_a_sample() {
    let mut play = Fixture::new();
    let site = |number: u128| {
        facts(ClusterName::new(format!("site-{number}")).unwrap(), term(1, MemberId(number)), true)
    };
    play.feed(HomeInput::Clusters((10..20).map(site).collect()));
    let mut out = vec![];
    let request = play.home.begin_plan(play.now, app(31, 100), &mut out).unwrap();
    let plan = loop {
        for (from, message) in play.write(std::mem::take(&mut out)) {
            let M::BidRequest { demands, .. } = message else { continue };
            let mut lines: Vec<BidLine> = demands.iter().map(no_room).collect();
            lines[..3].iter_mut().for_each(|line| line.answer = Ok((1.0, NodeName::new("n").unwrap())));
            let cluster = site(from.0).name;
            play.feed(HomeInput::Message {
                from,
                cluster: cluster.clone(),
                message: M::Bid { request, term: term(1, from), cluster, lines },
            });
        }
        match play.home.finish_plan(play.now, request, &mut out) {
            Some(plan) => break plan,
            None => assert!(!out.is_empty()),
        }
    };
    assert_eq!(plan.replicas.iter().filter(|planned| planned.action == PlanAction::Create).count(), 30);
}
