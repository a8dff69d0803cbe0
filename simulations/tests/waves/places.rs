//! Services with one replica for each place: a place keeps its identity, and loses its replica in a rollout.

use codeco_placement::home::RolloutWait;
use codeco_placement::ledger::Maintenance::{Cordoned, Draining, Open};
use codeco_protocol::api::{RolloutPhase, WINDOW_LABEL};
use codeco_protocol::demands::REGION_LABEL;

use super::sites::Fleet;
use super::{installed, is_in};

/// Returns a fleet of sites with one node, whose label `kind` has the given values, with `v1` at every site.
fn of_kinds(kinds: &[&str], placement: &str) -> Fleet {
    let mut fleet = installed(kinds.len(), 1, placement);
    kinds.iter().enumerate().for_each(|(site, kind)| fleet.label(site, "kind", kind));
    fleet
}

#[test]
fn site_that_is_opened_while_its_fence_copy_stops_gets_the_next_after_that() {
    let mut fleet = installed(1, 2, "each: cluster, partitionPolicy: fence");
    fleet.delay_stops();
    fleet.maintain_site(0, Draining);
    fleet.run(4);
    fleet.compact_and_restart_home();
    fleet.maintain_site(0, Open);
    fleet.run(10);
    assert_eq!(fleet.starts.len(), 1);
    fleet.finish_stops();
    fleet.run_until(|fleet| fleet.starts.len() == 2);
    assert_eq!(fleet.copies(), [1]);
}

#[test]
fn tokens_of_a_node_rise_in_whatever_order_nodes_are_opened() {
    let mut fleet = installed(1, 2, "each: node, partitionPolicy: fence");
    for mode in [Draining, Open, Draining, Open, Draining] {
        fleet.maintain(0, 1, mode);
    }
    fleet.maintain(0, 0, Draining);
    fleet.compact_and_restart_home();
    fleet.maintain(0, 1, Open);
    let mandates = fleet.starts.iter().filter(|start| start.node == 1).map(|start| start.token.mandate.0);
    assert_eq!(Vec::from_iter(mandates), [1, 2, 3, 4]);
}

#[test]
fn finished_job_does_not_run_again_after_a_drain_of_its_node() {
    let mut fleet = Fleet::new(1, 2);
    fleet.apply("job", "each: node");
    fleet.run_until(|fleet| fleet.progress().current == 2);
    fleet.maintain(0, 1, Draining);
    assert_eq!(fleet.progress().wanted, 1);
    fleet.compact_and_restart_home();
    fleet.maintain(0, 1, Open);
    assert_eq!((fleet.starts.len(), fleet.progress().current), (2, 2));
}

#[test]
fn selector_that_matches_no_place_stops_nothing() {
    for rollout in ["", ", rollout: {waves: [1], soak: 2s}"] {
        let placement = |camera| format!("each: node, nodeSelector: {{camera: {camera}}}{rollout}");
        let mut fleet = installed(2, 2, &placement("front"));
        fleet.apply("v1", &placement("Front"));
        fleet.run(30);
        fleet.compact_and_restart_home();
        fleet.run(30);
        assert_eq!((fleet.copies(), fleet.starts.len()), (vec![2, 2], 4));
        assert_eq!(fleet.waits(), [RolloutWait::Proof; 4]);
    }
}

#[test]
fn slip_in_the_regions_stops_nothing() {
    let mut fleet = installed(2, 1, "each: cluster");
    (0..2).for_each(|site| fleet.label(site, REGION_LABEL, "eu"));
    fleet.apply("v1", "each: cluster, residency: [ue]");
    fleet.run(30);
    assert_eq!((fleet.copies(), fleet.waits()), (vec![1, 1], vec![RolloutWait::Proof; 2]));
}

#[test]
fn narrower_selector_takes_places_in_waves_and_a_rollback_gives_them_back() {
    let all = "each: cluster, rollout: {waves: [1, 2, 3], soak: 60s}";
    let mut fleet = of_kinds(&["shop", "shop", "shop", "plant"], all);
    fleet.apply("v1", &format!("{all}, clusterSelector: {{kind: plant}}"));
    fleet.run_until(is_in(RolloutPhase::Soaking));
    assert_eq!(fleet.copies(), [1, 1, 1, 1], "the first wave is a site that keeps its replica");
    fleet.run_until(|fleet| fleet.copies() == [0, 1, 1, 1]);
    fleet.run(20);
    fleet.compact_and_restart_home();
    fleet.run(40);
    assert_eq!((fleet.copies(), fleet.waits()), (vec![0, 1, 1, 1], vec![RolloutWait::Wave; 2]));

    let starts = fleet.starts.len();
    fleet.apply("v1", all);
    fleet.run_until(is_in(RolloutPhase::Complete));
    assert_eq!(fleet.copies(), [1, 1, 1, 1]);
    assert!(fleet.starts[starts..].iter().all(|start| [0, 3].contains(&start.site)));

    fleet.apply("v1", &format!("{all}, clusterSelector: {{kind: plant}}"));
    fleet.run_until(is_in(RolloutPhase::Complete));
    fleet.run(4);
    assert_eq!(fleet.copies(), [0, 0, 0, 1]);
    fleet.apply("bad", all);
    fleet.run_until(is_in(RolloutPhase::Stopped));
    assert_eq!(fleet.touched("bad").len(), 1, "places that return wait for their wave");
}

#[test]
fn places_are_lost_one_at_a_time_and_within_their_windows() {
    let mut fleet = of_kinds(&["plant", "shop", "shop", "shop"], "each: cluster");
    fleet.label(3, WINDOW_LABEL, "never");
    fleet.apply("v1", "each: cluster, clusterSelector: {kind: plant}");
    fleet.run_until(|fleet| fleet.starts.len() == 5);
    fleet.delay_stops();
    fleet.run(20);
    assert_eq!(fleet.waits(), [RolloutWait::Slot, RolloutWait::Window]);
    fleet.finish_stops();
    fleet.run(20);
    assert_eq!(fleet.copies(), [1, 0, 0, 1]);
}

#[test]
fn place_follows_its_own_labels_at_once_but_not_those_of_the_rules() {
    let placement = "each: cluster, clusterSelector: {kind: shop}";
    let mut fleet = Fleet::new(3, 1);
    (0..3).for_each(|site| fleet.label(site, "kind", "shop"));
    fleet.apply("v1", placement);
    fleet.run(20);
    fleet.label(2, "kind", "plant");
    fleet.run(4);
    assert_eq!(fleet.copies(), [1, 1, 0]);

    fleet.set_rules("clusters: [{names: [site-0000], labels: {kind: shop}}]");
    fleet.run(20);
    fleet.compact_and_restart_home();
    fleet.run(20);
    assert_eq!((fleet.copies(), fleet.starts.len()), (vec![1, 1, 0], 3));
    fleet.apply("v2", placement);
    fleet.run(20);
    assert_eq!((fleet.copies(), fleet.touched("v2").len()), (vec![1, 0, 0], 1));
}

#[test]
fn cordoned_node_holds_up_no_other_and_is_updated_when_it_opens() {
    for placement in ["each: node", "each: node, rollout: {waves: [1], soak: 2s}"] {
        let mut fleet = installed(2, 3, placement);
        fleet.maintain(0, 0, Cordoned);
        fleet.apply("v2", placement);
        fleet.run_until(|fleet| fleet.progress().current == 5);
        assert_eq!((fleet.images_on(0, 0), fleet.waits()), (vec!["v1"], vec![RolloutWait::Cordon]));
        fleet.maintain(0, 0, Open);
        assert_eq!(fleet.images_on(0, 0), ["v2"]);
    }
}

#[test]
fn renamed_node_leaves_no_replica_behind() {
    let mut fleet = installed(1, 2, "each: node");
    fleet.rename_node(0, 1, "gate");
    fleet.run(40);
    let progress = fleet.progress();
    assert_eq!((progress.wanted, progress.current, fleet.copies()), (2, 2, vec![2]));
}

#[test]
fn machine_that_is_installed_anew_takes_over_the_place_of_its_name() {
    let mut fleet = Fleet::new(1, 3);
    fleet.switch_node_off(0, 2);
    fleet.run(40);
    fleet.apply("v1", "each: node, partitionPolicy: fence");
    fleet.run(20);
    let before = fleet.starts.iter().find(|start| start.node == 1).unwrap().token;
    fleet.switch_node_off(0, 1);
    fleet.rename_node(0, 2, "n2");
    fleet.run_until(|fleet| fleet.images_on(0, 2) == ["v1"]);
    fleet.run(10);
    assert!(fleet.starts.last().unwrap().token > before);
    assert_eq!((fleet.progress().wanted, fleet.progress().current), (2, 2));
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    use codeco_placement::rules::Rule;
    // Either of these two rules keeps a second copy out of a place.
    Rule::PlaceAwaitsItsCopy.with_disabled(|| {
        let test = site_that_is_opened_while_its_fence_copy_stops_gets_the_next_after_that;
        super::assert_each_fails_without_its_rule(&[(Rule::PlaceKeepsItsIndex, test)]);
    });
    super::assert_each_fails_without_its_rule(&[
        (Rule::PlaceKeepsItsIndex, tokens_of_a_node_rise_in_whatever_order_nodes_are_opened),
        (Rule::PlaceKeepsItsIndex, finished_job_does_not_run_again_after_a_drain_of_its_node),
        (Rule::LosingPlacesIsAChange, selector_that_matches_no_place_stops_nothing),
        (Rule::RulesStopNoPinnedCopy, place_follows_its_own_labels_at_once_but_not_those_of_the_rules),
        (Rule::CordonTakesNoSlot, cordoned_node_holds_up_no_other_and_is_updated_when_it_opens),
        (Rule::PinEndsWithItsName, renamed_node_leaves_no_replica_behind),
    ]);
}
