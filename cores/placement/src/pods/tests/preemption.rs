//! The choice of victims, and the capacity that is reserved for the pod that evicts them.

use super::*;

fn ranked(name: &str, millicores: u64, priority: i32) -> PodSpec {
    PodSpec { priority, ..pod(name, millicores) }
}

/// Fills two nodes with `pods`. Returns the victims of a pod of priority 100 that needs a whole node.
fn victims(pods: [Vec<PodSpec>; 2], budgets: &[Budget]) -> Vec<String> {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    scheduler.set_budgets(budgets.to_vec());
    for (host, pods) in ["a-0", "a-1"].into_iter().zip(pods) {
        pods.into_iter().for_each(|pod| scheduler.set_pod(Arc::new(pod), host));
    }
    let evicted = scheduler.make_room(&ranked("new", 4_000, 100)).into_iter().flat_map(|it| it.victims);
    evicted.map(|victim| victim.name.clone()).collect()
}

#[test]
fn node_is_chosen_by_highest_priority_then_the_sum_of_priorities_then_the_latest_start() {
    let one = |priority| vec![ranked("x", 100, priority)];
    let two = |first, second| vec![ranked("y-0", 100, first), ranked("y-1", 100, second)];
    assert_eq!(victims([one(9), two(8, 7)], &[]), ["y-0", "y-1"]);
    assert_eq!(victims([two(9, -5), one(9)], &[]), ["x"]);
    assert_eq!(victims([two(9, 5), vec![ranked("z-0", 100, 9), ranked("z-1", 100, 4)]], &[]), ["z-0", "z-1"]);
    assert_eq!(victims([one(9), vec![PodSpec { started_at: 1, ..ranked("young", 100, 9) }]], &[]), ["young"]);
}

#[test]
fn pod_of_equal_priority_or_one_that_is_not_preemptible_is_no_victim() {
    let protected = PodSpec { is_preemptible: false, ..ranked("protected", 100, 0) };
    assert_eq!(victims([vec![ranked("equal", 100, 100)], vec![protected]], &[]), [""; 0]);
}

#[test]
fn budget_protects_only_its_own_pods_once_it_is_spent() {
    let pods = || [vec![ranked("db-0", 100, 1), ranked("db-1", 100, 0)], vec![ranked("web", 100, 9)]];
    let budget =
        |namespace: &str, pods, left| [Budget { namespace: namespace.into(), pods: selector(pods), left }];
    assert_eq!(victims(pods(), &budget("default", "app=db", 1)), ["web"]);
    for harmless in
        [budget("default", "app=db", 2), budget("other", "app=db", 0), budget("default", "app=x", 0)]
    {
        assert_eq!(victims(pods(), &harmless), ["db-0", "db-1"], "{harmless:?}");
    }
}

#[test]
fn reserved_capacity_is_open_only_to_its_pod_and_to_higher_priorities() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(ranked("victim", 4_000, 0)), "a-0");
    let nominated = ranked("nominated", 3_000, 5);
    assert_eq!(scheduler.make_room(&PodSpec { preempts: false, ..nominated.clone() }), None);
    scheduler.make_room(&nominated).unwrap();
    scheduler.remove_pod("victim");
    let mut fits = |pod: PodSpec| {
        let is_chosen = scheduler.choose(&pod).is_ok();
        assert_eq!(scheduler.check_node(&pod, "a-0").is_empty(), is_chosen, "{pod:?}");
        is_chosen
    };
    assert!(fits(nominated));
    assert!(fits(ranked("small", 1_000, 5)));
    assert!(!fits(ranked("large", 1_001, 5)));
    assert!(fits(ranked("urgent", 4_000, 6)));
}

#[test]
fn removed_node_offers_no_victims() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(ranked("victim", 4_000, 0)), "a-0");
    scheduler.remove_node("a-0");
    assert_eq!(scheduler.make_room(&ranked("new", 3_000, 5)), None);
}

#[test]
fn reservation_ends_with_its_node_and_does_not_pass_to_the_next_one() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(ranked("victim", 4_000, 0)), "a-0");
    scheduler.make_room(&ranked("nominated", 3_000, 5)).unwrap();
    scheduler.remove_pod("victim");
    scheduler.remove_node("a-0");
    scheduler.set_node(node("b-0", "b"));
    assert_eq!(place(&mut scheduler, ranked("other", 4_000, 0)).unwrap(), "b-0");
}
