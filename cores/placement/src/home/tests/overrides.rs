//! Tests of per-cluster overrides.

use codeco_protocol::api::{Usage, load_manifests};

use super::simulated_fleet::{Fleet, manifest, per_cluster};
use super::*;

#[test]
fn relabelled_cluster_gets_its_override_only_once_it_is_reachable() {
    let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: plain}]}}], \
                placement: {overrides: \
                [{clusterSelector: {gpu: a100}, containers: [{name: c, image: cuda}]}]}}}";
    let manifest = load_manifests("a.yaml", text).unwrap().remove(0);
    let capacity = Resources::new(MilliCpu(1_000), Bytes(1 << 30));
    let mut east =
        ClusterFacts { free: capacity.clone(), capacity, ..facts(cluster(EAST), term(1, EAST), true) };
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(vec![east.clone()]));
    let asked = fixture.apply(crate::spec::app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1)));
    assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), 1, "{:?}", fixture.notes);
    fixture.report_accepted(EAST, 0, 1);

    east.reachable = false;
    east.labels.insert("gpu".into(), "a100".into());
    fixture.feed(HomeInput::Clusters(vec![east.clone()]));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().generation, 1, "no rollout starts");

    fixture.advance(Micros::from_secs(1));
    east.reachable = true;
    let sent = fixture.feed(HomeInput::Clusters(vec![east]));
    let offered = sent.iter().find_map(|(_, message)| match message.plain() {
        M::Offer { spec, .. } => Some((spec.generation, spec.containers[0].image.as_str())),
        _ => None,
    });
    assert_eq!(offered, Some((2, "cuda")), "{sent:?}");
}

fn with_overrides(each: &str, overrides: &str) -> AppSpec {
    manifest(1, &format!("{each}, overrides: [{overrides}]"))
}

fn for_gpus(version: u32) -> AppSpec {
    with_overrides(
        "each: cluster",
        &format!("{{clusterSelector: {{gpu: a100}}, containers: [{{name: c, image: v{version}}}]}}"),
    )
}

#[test]
fn change_or_removal_of_an_override_replaces_only_its_replicas_and_a_restart_all() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.set_label(1, "gpu", "a100");
    for (spec, versions, generations) in
        [(for_gpus(2), [1, 2], [1, 2]), (for_gpus(3), [1, 3], [1, 3]), (per_cluster(1), [1, 1], [1, 4])]
    {
        let actions = Vec::from_iter(fleet.plan(spec.clone()).replicas.iter().map(|it| it.action));
        assert_eq!(actions, [PlanAction::Keep, PlanAction::Change]);
        fleet.apply(spec);
        assert_eq!((fleet.versions(), fleet.generations()), (versions.to_vec(), generations.to_vec()));
    }
    fleet.apply(for_gpus(2));
    assert!(fleet.plan(for_gpus(2)).replicas[1].why.contains("gpu=a100"));
    fleet.restart_replicas();
    assert_eq!(fleet.generations(), [6, 6]);
}

#[test]
fn new_label_makes_a_generation_only_if_it_changes_a_running_replica() {
    // The first override has the image that all clusters run anyway.
    for (version, has_replica, generation) in [(1, true, 1), (2, false, 1), (2, true, 2)] {
        let mut fleet = Fleet::running(1, manifest(1, "replicas: 0"));
        fleet.full = if has_replica { vec![] } else { vec![0] };
        fleet.apply(for_gpus(version));
        fleet.set_label(0, "gpu", "a100");
        fleet.full.clear();
        fleet.run(3);
        assert_eq!((fleet.versions(), fleet.generations()), (vec![version], vec![generation + 1]));
        let events = fleet.notes.iter().filter(|note| matches!(note, HomeNote::Relabelled(..)));
        assert_eq!(events.count() as u64, generation - 1);
    }
}

#[test]
fn job_runs_again_everywhere_after_a_changed_override_but_not_after_a_new_label() {
    let job = |version| {
        let mut spec = for_gpus(version);
        spec.services[0].spec.restart = RestartPolicy::Never;
        spec
    };
    let mut fleet = Fleet::running(2, job(2));
    for cluster in 0..2 {
        fleet.set_phase(cluster, 1, RunPhase::Finished);
    }
    fleet.set_label(1, "gpu", "a100");
    assert_eq!(fleet.app().generation, 1);
    let Progress { wanted, current, available, .. } = fleet.progress();
    assert_eq!([wanted, current, available], [2; 3]);
    fleet.apply(job(3));
    fleet.run(2);
    assert_eq!(fleet.generations(), [2, 2]);
}

#[test]
fn quota_counts_the_replicas_and_requests_that_overrides_give_each_cluster() {
    let larger = |cluster| {
        format!(
            "{{clusters: [{cluster}], containers: [{{name: c, resources: {{requests: {{cpu: 300m}}}}}}]}}"
        )
    };
    let fleet = Fleet::running(2, per_cluster(1));
    assert!(!fleet.app().spec.services[0].has_overrides());
    // Each cluster has three nodes. The pairs are millicores and replicas.
    for (placement, overrides, expected) in [
        ("each: cluster", "{clusters: [edge-0], replicas: 3}".to_owned(), vec![(100, 4)]),
        ("each: cluster, autoscale: {max: 5}", larger("edge-0"), vec![(300, 5), (100, 5)]),
        ("each: node", larger("edge-0"), vec![(300, 3), (100, 3)]),
        ("replicas: 2", larger("edge-7"), vec![(300, 2)]),
    ] {
        let service = with_overrides(placement, &overrides).services.remove(0);
        assert!(service.has_overrides());
        let (mut usage, mut sum) = (Usage::default(), Usage::default());
        service.add_usage(&mut usage, fleet.clusters.iter(), |_| 3);
        for (cpu, replicas) in expected {
            sum.add(&Resources::new(MilliCpu(cpu), service.spec.resources.memory), replicas);
        }
        assert_eq!(usage, sum, "{placement}");
    }
}

#[test]
fn cluster_that_scales_down_and_up_keeps_its_oldest_replicas() {
    let counted =
        |count| with_overrides("each: cluster", &format!("{{clusters: [edge-0], replicas: {count}}}"));
    let mut fleet = Fleet::running(2, counted(3));
    for (count, indices) in [(0, vec![3]), (1, vec![0, 3]), (2, vec![0, 1, 3])] {
        fleet.apply(counted(count));
        assert_eq!(Vec::from_iter(fleet.app().wanted(&fleet.app().spec.services[0])), indices);
    }
}

#[test]
fn cluster_learns_at_once_that_an_override_is_taken_back() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 2"));
    fleet.full = vec![0];
    fleet.apply(with_overrides("replicas: 2", "{clusters: [edge-0], containers: [{name: c, image: v2}]}"));
    fleet.call(|home, now, out| home.apply(now, WallTime(0), manifest(1, "replicas: 2"), out)).unwrap();
    fleet.now = fleet.now + Micros::from_millis(500);
    fleet.feed(HomeInput::Tick);
    assert_eq!(fleet.each(|held| held.rollback), [Some(Rollback { restored: 1, newest: 3 }); 2]);
}

#[test]
fn update_that_has_begun_goes_on_in_a_stopped_wave_after_a_change_for_other_clusters() {
    let spec = |elsewhere| {
        let overrides =
            format!("overrides: [{{clusters: [other], containers: [{{name: c, image: {elsewhere}}}]}}]");
        format!("replicas: 1, rollout: {{waves: [1, 100%], progressDeadline: 5s}}, {overrides}")
    };
    let mut fleet = Fleet::running(1, manifest(1, &spec("v7")));
    fleet.full = vec![0];
    fleet.apply(manifest(2, &spec("v7")));
    fleet.mute = vec![0];
    fleet.restart_home();
    fleet.apply(manifest(2, &spec("v8")));
    fleet.run(10);
    fleet.mute.clear();
    fleet.run(20);
    assert_eq!(fleet.each(|held| held.offered), [(3, ReplacePolicy::StopFirst)]);
}
