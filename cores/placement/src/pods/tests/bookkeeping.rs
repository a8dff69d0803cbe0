//! The state behind decisions: nodes and pods that come and go, the queue, and the counts of shadow mode.

use codeco_protocol::units::Micros;

use super::*;

fn with_gpus(mut amounts: Amounts, count: u64) -> Amounts {
    amounts.others.insert("gpu".into(), count);
    amounts
}

#[test]
fn devices_are_given_out_up_to_their_number_and_return_with_their_pod() {
    let mut scheduler = Scheduler::default();
    let plain = node("a-0", "a");
    scheduler.set_node(NodeSpec { allocatable: with_gpus(plain.allocatable.clone(), 3), ..plain });
    let wanting = |name, count| PodSpec { requests: with_gpus(pod(name, 0).requests, count), ..pod(name, 0) };
    place(&mut scheduler, wanting("two", 2)).unwrap();
    place(&mut scheduler, wanting("one", 1)).unwrap();
    assert_eq!(scheduler.check_node(&wanting("more", 1), "a-0"), [Reason::Other("gpu".into())]);
    assert!(scheduler.choose(&wanting("more", 1)).is_err());
    scheduler.remove_pod("one");
    place(&mut scheduler, wanting("more", 1)).unwrap();

    // The node has lost its devices, but a request for none still fits.
    scheduler.set_node(node("a-0", "a"));
    place(&mut scheduler, wanting("none", 0)).unwrap();
}

#[test]
fn amounts_are_added_and_raised_for_each_resource() {
    let amounts =
        |cpu, memory, gpus| with_gpus(Amounts { common: [cpu, memory, 0, 1], ..Amounts::default() }, gpus);
    let mut total = amounts(100, 7, 1);
    total.raise_to(&amounts(50, 9, 2));
    assert_eq!(total, amounts(100, 9, 2));
    total.add(&with_gpus(Amounts { common: [1, 1, 0, 0], ..Amounts::default() }, 3));
    assert_eq!(total, amounts(101, 10, 5));
}

#[test]
fn pod_counts_once_with_its_latest_requests_on_its_latest_node() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    let mut free_nodes_after = |millicores, host| {
        scheduler.set_pod(Arc::new(pod("x", millicores)), host);
        ["a-0", "a-1"].map(|host| scheduler.check_node(&pod("new", 3_000), host).is_empty())
    };
    assert_eq!(free_nodes_after(1_000, "a-0"), [true, true]);
    assert_eq!(free_nodes_after(1_001, "a-0"), [false, true]);
    assert_eq!(free_nodes_after(1_001, "a-1"), [true, false]);
}

#[test]
fn removed_node_takes_no_pod_and_remembers_its_pods_if_it_returns() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    scheduler.set_pod(Arc::new(pod("x", 4_000)), "a-0");
    scheduler.remove_node("a-0");
    assert_eq!((scheduler.nodes(), scheduler.choose(&pod("new", 0)).unwrap().fitting), (1, 1));
    scheduler.set_node(node("a-0", "a"));
    assert_eq!(scheduler.check_node(&pod("new", 1), "a-0"), [Reason::Common(CPU)]);
    assert_eq!(scheduler.choose(&pod("new", 0)).unwrap().fitting, 2);

    // A new node takes the slot of one that is gone, and inherits nothing.
    scheduler.remove_node("a-0");
    scheduler.remove_pod("x");
    scheduler.set_node(node("b-0", "b"));
    assert_eq!((scheduler.nodes.len(), scheduler.choose(&pod("new", 4_000)).unwrap().fitting), (2, 2));
}

#[test]
fn cordon_and_taint_take_effect_on_a_template_that_was_matched_before() {
    let taints = vec![Taint { key: "x".into(), value: String::new(), effect: Effect::NoSchedule }];
    for (changed, reason) in [
        (NodeSpec { unschedulable: true, ..node("a-0", "a") }, Reason::Unschedulable),
        (NodeSpec { taints, ..node("a-0", "a") }, Reason::Taint),
    ] {
        let mut scheduler = scheduler_with(&[("a", 1)]);
        place(&mut scheduler, pod("x", 0)).unwrap();
        scheduler.set_node(changed);
        assert_eq!(scheduler.check_node(&pod("y", 0), "a-0"), [reason]);
    }
}

#[test]
fn equal_nodes_are_chosen_in_turn() {
    let mut scheduler = scheduler_with(&[("a", 3)]);
    assert_eq!([(); 4].map(|()| scheduler.choose(&pod("x", 0)).unwrap().node), ["a-0", "a-1", "a-2", "a-0"]);
}

#[test]
fn postponed_pod_waits_longer_each_time_until_it_changes() {
    let (mut queue, mut now) = (Queue::default(), BootTime(0));
    assert!(queue.is_empty());
    queue.push(Arc::new(pod("x", 1)));
    for seconds in [1, 2, 4, 8, 10] {
        queue.postpone("x", now);
        queue.push(Arc::new(pod("x", 1)));
        assert_eq!((queue.next(now), queue.len(), queue.is_empty()), (None, 1, false));
        now = now + Micros::from_secs(seconds);
        assert_eq!(queue.next_retry(), Some(now));
        assert!(queue.next(now).is_some());
    }
    queue.push(Arc::new(pod("a", 1)));
    queue.postpone("x", now);
    queue.push(Arc::new(pod("x", 2)));
    assert_eq!((queue.next(now).unwrap().name.as_str(), queue.next_retry(), queue.len()), ("x", None, 2));
}

#[test]
fn shadow_counts_each_refused_pod_once_by_the_kind_of_disagreement() {
    let (mut actual, mut shadow) = (scheduler_with(&[("a", 1)]), Shadow::default());
    let same_reasons = format!("{} preemption: none", actual.choose(&pod("huge", 9_000)).unwrap_err());
    for _ in 0..2 {
        shadow.on_unschedulable(&mut actual, &pod("huge", 9_000), &same_reasons);
        shadow.on_unschedulable(&mut actual, &pod("large", 5_000), "other reasons");
        for index in 0..16 {
            shadow.on_unschedulable(&mut actual, &pod(&format!("small-{index}"), 1), "no reason");
        }
    }
    let report = shadow.report(&actual);
    assert_eq!((report.refused_by_both, report.other_reasons, report.refused_by_them), (2, 1, 16));
    assert_eq!(
        (report.nodes, report.dissents.len(), report.dissents[0].pod.as_str()),
        (1, 16, "default/small-0")
    );

    shadow.remove_pod("huge");
    shadow.on_unschedulable(&mut actual, &pod("huge", 9_000), &same_reasons);
    assert_eq!(shadow.report(&actual).refused_by_both, 3);
}

#[test]
fn shadow_counts_a_placed_pod_once_however_often_it_is_reported() {
    let (mut actual, mut shadow) = (scheduler_with(&[("a", 1)]), Shadow::default());
    let placed = Arc::new(pod("x", 1));
    for _ in 0..2 {
        shadow.on_placed(&mut actual, &placed, "a-0", true);
    }
    assert_eq!(shadow.report(&actual).same_node, 1);
}

#[test]
fn node_that_appears_after_its_pod_has_ended_replaces_no_other_node() {
    let mut scheduler = Scheduler::default();
    scheduler.set_pod(Arc::new(pod("early", 0)), "late");
    scheduler.remove_pod("early");
    scheduler.set_node(node("other", "a"));
    scheduler.set_node(node("late", "a"));
    assert_eq!(scheduler.nodes(), 2);
}

#[test]
fn cordon_takes_effect_right_after_the_removal_of_another_node() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    scheduler.choose(&pod("x", 0)).unwrap();
    scheduler.remove_node("a-0");
    scheduler.set_node(NodeSpec { unschedulable: true, ..node("a-1", "a") });
    assert!(scheduler.choose(&pod("x", 0)).is_err());
}

#[test]
fn anti_affinity_follows_a_node_into_its_new_zone() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    scheduler.set_pod(Arc::new(pod("db-0", 0)), "a-0");
    let apart = PodSpec { anti_affinity: vec![term("app=db", "zone")], ..pod("db-1", 0) };
    assert!(scheduler.choose(&apart).is_err());
    scheduler.set_node(node("a-1", "b"));
    assert_eq!(place(&mut scheduler, apart).unwrap(), "a-1");
}

#[test]
fn overcommitted_resource_does_not_block_a_pod_that_requests_none_of_it() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(pod("huge", 5_000)), "a-0");
    assert_eq!(place(&mut scheduler, pod("x", 0)).unwrap(), "a-0");
}

#[test]
fn shadow_counts_a_different_feasible_node_without_a_dissent() {
    let (mut actual, mut shadow) = (scheduler_with(&[("a", 2)]), Shadow::default());
    actual.set_pod(Arc::new(pod("old", 2_000)), "a-0");
    shadow.on_placed(&mut actual, &Arc::new(pod("x", 1)), "a-0", true);
    let report = shadow.report(&actual);
    assert_eq!((report.same_node, report.other_node, report.dissents.len()), (0, 1, 0));
}
