//! Overrides for some clusters, judged by the copies that the nodes start.

use std::collections::BTreeSet;

use codeco_placement::home::PlanAction;
use codeco_protocol::api::{GROUP_LABEL, RolloutPhase, Usage};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};

use super::sites::Fleet;
use super::{bursts, is_in};

const IN_WAVES: &str = "each: cluster, rollout: {waves: [1, 2], soak: 10s}";

/// Returns `placement` with an override of the image for the clusters with `kind=big`.
fn with_image(placement: &str, image: &str) -> String {
    format!(
        "{placement}, overrides: [{{clusterSelector: {{kind: big}}, containers: [{{name: c, image: {image}}}]}}]"
    )
}

/// Returns sites of one node that run `v1`, or `big1` if they are among the `big` ones.
fn installed(sites: usize, big: &[usize], placement: &str) -> Fleet {
    let mut fleet = Fleet::new(sites, 1);
    big.iter().for_each(|site| fleet.label(*site, "kind", "big"));
    fleet.apply("v1", &with_image(placement, "big1"));
    fleet.run_until(|fleet| fleet.progress().current as usize == sites);
    fleet.run(4);
    assert_eq!(fleet.running("big1"), big.iter().copied().collect());
    fleet
}

/// Lets the fleet come to rest, and returns the site and the image of each start since the first `skipped`.
fn later_starts(fleet: &mut Fleet, skipped: usize) -> Vec<(usize, &str)> {
    fleet.run(80);
    assert!(!fleet.progress().is_under_way(), "{:?}", fleet.progress());
    fleet.starts[skipped..].iter().map(|start| (start.site, start.image.as_str())).collect()
}

#[test]
fn changed_override_replaces_only_the_copies_that_it_changes() {
    for placement in ["each: cluster", "each: node", "replicas: 3, spread: {maxPerCluster: 1}", IN_WAVES] {
        for is_released in [false, true] {
            let mut fleet = installed(3, &[1], placement);
            fleet.sites.iter_mut().for_each(|site| site.is_released = is_released);
            fleet.apply("v1", &with_image(placement, "big2"));
            assert_eq!(later_starts(&mut fleet, 3), [(1, "big2")], "{placement}");
            fleet.compact_and_restart_home();
            fleet.run(10);
            fleet.apply("v2", &with_image(placement, "big2"));
            assert_eq!(later_starts(&mut fleet, 4).len(), 2, "{placement}");
            fleet.apply("v2", placement);
            assert_eq!(later_starts(&mut fleet, 6), [(1, "v2")], "{placement}");
            fleet.apply_renewing("v2", placement, true);
            assert_eq!(later_starts(&mut fleet, 7).len(), 3, "{placement}");
        }
    }
}

#[test]
fn waves_are_made_of_the_clusters_that_change() {
    for placement in [IN_WAVES, "each: cluster, rollout: {waves: [{group: canary}, 1, 2], soak: 10s}"] {
        let mut fleet = installed(8, &[4, 5, 6, 7], "each: cluster");
        fleet.label(0, GROUP_LABEL, "canary");
        fleet.apply("v1", &with_image(placement, "big2"));
        assert_eq!(later_starts(&mut fleet, 8).len(), 4);
        assert_eq!(bursts(&fleet, "big2"), [1, 1, 2], "{placement}");
    }
}

#[test]
fn bad_override_stops_at_one_cluster_and_its_rollback_touches_no_other() {
    for placement in ["each: cluster", IN_WAVES] {
        let mut fleet = installed(5, &[2, 3, 4], placement);
        fleet.apply("v1", &with_image(placement, "bad"));
        fleet.run(40);
        // The generation that this makes must not let the bad version go on.
        fleet.label(0, "kind", "big");
        fleet.run(40);
        fleet.restart_home();
        fleet.run(40);
        assert_eq!(fleet.touched("bad"), BTreeSet::from([2]), "{placement}");
        fleet.apply("v1", &with_image(placement, "big1"));
        let mut starts = later_starts(&mut fleet, 6);
        starts.sort_unstable();
        assert_eq!(starts, [(0, "big1"), (2, "big1")], "{placement}");
    }
}

#[test]
fn bad_override_is_rolled_back_automatically() {
    let placement = "each: cluster, rollout: {waves: [1], soak: 2s, autoRollback: true}";
    let mut fleet = installed(4, &[2, 3], placement);
    fleet.apply("v1", &with_image(placement, "bad"));
    assert_eq!(later_starts(&mut fleet, 4), [(2, "bad"), (2, "big1")]);
}

#[test]
fn failure_in_a_spared_cluster_holds_up_no_change() {
    for placement in ["each: cluster, disruptionBudget: {maxUnavailable: 2}", IN_WAVES] {
        let mut fleet = installed(3, &[2], placement);
        fleet.run_until(|fleet| !fleet.progress().is_under_way());
        fleet.crash_copies(0);
        fleet.run(10);
        fleet.apply("v1", &with_image(placement, "big2"));
        fleet.run_until(|fleet| fleet.running("big2").len() == 1);
    }
}

#[test]
fn cluster_whose_labels_change_gets_its_version() {
    for placement in ["each: cluster", "replicas: 3, spread: {maxPerCluster: 1}"] {
        let mut fleet = installed(3, &[1], placement);
        fleet.label(0, "colour", "red");
        assert_eq!(fleet.app().generation, 1);
        fleet.label(0, "kind", "big");
        assert_eq!(later_starts(&mut fleet, 3), [(0, "big1")], "{placement}");
        fleet.sites[1].labels.clear();
        fleet.compact_and_restart_home();
        assert_eq!(later_starts(&mut fleet, 4), [(1, "v1")], "{placement}");
        fleet.apply("v1", &with_image(placement, "big1"));
        assert_eq!(fleet.app().generation, 3, "the same manifest changes nothing");
    }
}

#[test]
fn labels_start_no_job_again_and_a_cluster_without_a_copy_costs_no_generation() {
    let mut fleet = Fleet::new(2, 1);
    fleet.label(0, "open", "yes");
    fleet.apply("job", &with_image("each: cluster, clusterSelector: {open: 'yes'}", "big1"));
    fleet.run(20);
    fleet.label(0, "kind", "big");
    fleet.label(1, "kind", "big");
    fleet.label(1, "open", "yes");
    assert_eq!(later_starts(&mut fleet, 0), [(0, "job"), (1, "big1")]);
    assert_eq!(fleet.app().generation, 1);
}

#[test]
fn cut_off_site_starts_its_own_version_again() {
    let mut fleet = installed(2, &[1], "each: cluster");
    fleet.sites[1].is_cut_off = true;
    fleet.switch_off(&[1]);
    fleet.switch_on(1);
    fleet.run(60);
    assert_eq!(fleet.images_on(1, 0), ["big1"]);
}

#[test]
fn bids_and_ledgers_go_by_the_requests_of_each_cluster() {
    let requests = |site, cpu| {
        format!(
            "{{clusters: [site-000{site}], containers: [{{name: c, resources: {{requests: {{cpu: {cpu}}}}}}}]}}"
        )
    };
    // A node has four cores. The first entry is for all, and the later ones win.
    let for_all = "{clusterSelector: {}, containers: [{name: c, resources: {requests: {cpu: 9}}}]}";
    let mut fleet = Fleet::new(3, 1);
    fleet
        .apply("v1", &format!("replicas: 4, overrides: [{for_all}, {}, {}]", requests(1, 3), requests(2, 2)));
    fleet.run(30);
    let mut starts = Vec::from_iter(fleet.starts.iter().map(|start| (start.site, start.cpu)));
    starts.sort_unstable();
    assert_eq!(starts, [(1, MilliCpu(3_000)), (2, MilliCpu(2_000)), (2, MilliCpu(2_000))]);
}

#[test]
fn numbers_of_replicas_follow_overrides_and_labels_and_replace_no_copy() {
    let counts = |big| {
        format!(
            "each: cluster, overrides: [{{clusterSelector: {{kind: big}}, replicas: {big}}}, \
             {{clusters: [site-0000], replicas: 0}}]"
        )
    };
    let mut fleet = Fleet::new(3, 1);
    fleet.apply("v1", "each: cluster");
    fleet.run(10);
    fleet.label(2, "kind", "big");
    let first = fleet.starts.iter().find(|start| start.site == 2).unwrap().index;
    for (big, copies, starts) in [(3, [0, 1, 3], 5), (1, [0, 1, 1], 5), (0, [0, 1, 0], 5), (1, [0, 1, 1], 6)]
    {
        fleet.apply("v1", &counts(big));
        fleet.run(10);
        fleet.compact_and_restart_home();
        fleet.run(10);
        assert_eq!((fleet.copies(), fleet.starts.len()), (copies.to_vec(), starts), "{big}");
    }
    assert_eq!(fleet.starts[5].index, first, "the oldest replica is the first to return");
    fleet.apply("v1", &counts(2));
    fleet.label(1, "kind", "big");
    fleet.label(2, "kind", "small");
    fleet.run(20);
    assert_eq!(fleet.copies(), [0, 2, 1]);

    let mut fleet = Fleet::new(2, 2);
    fleet.apply("v1", "each: node, overrides: [{clusters: [site-0000], replicas: 0}]");
    fleet.run(20);
    assert_eq!(fleet.copies(), [0, 2]);
}

#[test]
fn plan_names_the_override_and_keeps_the_other_copies() {
    let mut fleet = installed(2, &[1], IN_WAVES);
    fleet.run_until(is_in(RolloutPhase::Complete));
    let plan = fleet.plan_edit("big1", "big2");
    assert_eq!(Vec::from_iter(plan.iter().map(|it| it.action)), [PlanAction::Keep, PlanAction::Change]);
    assert!(
        plan[1].why.ends_with("the override for clusters with kind=big applies: c has image big2"),
        "{plan:?}"
    );
}

#[test]
fn quota_counts_the_requests_that_the_clusters_get() {
    let larger = "containers: [{name: c, resources: {requests: {cpu: 1}}}]";
    // A replica without an override requests 100m and 64Mi.
    for (placement, replicas) in [
        (format!("each: cluster, overrides: [{{clusters: [site-0001], replicas: 2, {larger}}}]"), [1, 2]),
        (format!("each: node, overrides: [{{clusters: [site-0001], {larger}}}]"), [3, 3]),
        (format!("replicas: 4, overrides: [{{clusters: [site-0001], {larger}}}]"), [0, 4]),
        (format!("replicas: 4, overrides: [{{clusters: [yet-to-join], {larger}}}]"), [0, 4]),
    ] {
        let mut fleet = Fleet::new(2, 1);
        fleet.apply("v1", &placement);
        let mut expected = Usage::default();
        for (cpu, count) in [100, 1_000].into_iter().zip(replicas) {
            expected.add(&Resources::new(MilliCpu(cpu), Bytes(64 << 20)), count);
        }
        let mut usage = Usage::default();
        fleet.app().spec.services[0].add_usage(&mut usage, fleet.home().clusters(), |_| 3);
        assert_eq!(usage, expected, "{placement}");
    }
}
