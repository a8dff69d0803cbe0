//! Tests of the choice of nodes for foreign pods.

mod bookkeeping;
mod preemption;
mod scores;

use std::sync::Arc;

use codeco_protocol::api::Selector;
use codeco_protocol::units::BootTime;

use super::*;

fn labels(list: &[(&str, &str)]) -> Labels {
    list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Returns a scheduler with the given number of nodes in each zone, named like `a-0`. Each has four cores and
/// room for ten pods.
fn scheduler_with(zones: &[(&str, usize)]) -> Scheduler {
    let mut scheduler = Scheduler::default();
    for (zone, count) in zones {
        for index in 0..*count {
            scheduler.set_node(node(&format!("{zone}-{index}"), zone));
        }
    }
    scheduler
}

fn node(name: &str, zone: &str) -> NodeSpec {
    let labels = labels(&[("zone", zone), ("host", name)]);
    // Millicores, memory, ephemeral storage and pods.
    let allocatable = Amounts { common: [4_000, 8 << 30, 1 << 40, 10], ..Amounts::default() };
    NodeSpec { name: name.to_owned(), labels, allocatable, ..NodeSpec::default() }
}

/// Returns a pod whose `app` label is its name up to the first hyphen.
fn pod(name: &str, millicores: u64) -> PodSpec {
    PodSpec {
        uid: name.to_owned(),
        namespace: "default".to_owned(),
        name: name.to_owned(),
        labels: labels(&[("app", name.split('-').next().unwrap())]),
        priority: 0,
        preempts: true,
        is_preemptible: true,
        is_pinned: false,
        is_terminating: false,
        started_at: 0,
        // Millicores, no memory, no storage, and one pod.
        requests: Amounts { common: [millicores, 0, 0, 1], ..Amounts::default() },
        demand: Arc::default(),
        ports: Vec::new(),
        claims: Vec::new(),
        exclusive_claims: Vec::new(),
        affinity: Vec::new(),
        anti_affinity: Vec::new(),
        preferred: Vec::new(),
        spread: Vec::new(),
    }
}

fn selector(text: &str) -> Selector {
    text.parse().unwrap()
}

/// Returns an affinity term for the pods that the selector `pods` matches, with the node label `topology` as
/// its key.
fn term(pods: &str, topology: &str) -> AffinityTerm {
    let pods =
        PodSelector { namespaces: vec!["default".into()], namespace_selector: None, labels: selector(pods) };
    AffinityTerm { pods, topology: topology.to_owned() }
}

/// Chooses a node and adds the pod to it.
fn place(scheduler: &mut Scheduler, pod: PodSpec) -> Result<String, String> {
    let choice = scheduler.choose(&pod).map_err(|error| error.to_string())?;
    assert_eq!(scheduler.check_node(&pod, &choice.node), [], "{pod:?}");
    scheduler.set_pod(Arc::new(pod), &choice.node);
    Ok(choice.node)
}

#[test]
fn pods_without_requests_are_spread_as_well_and_a_full_node_takes_none() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    let nodes: Vec<String> =
        (0..20).map(|index| place(&mut scheduler, pod(&format!("x-{index}"), 0)).unwrap()).collect();
    assert_eq!(nodes.iter().filter(|node| *node == "a-0").count(), 10);
    assert_eq!(place(&mut scheduler, pod("y", 0)).unwrap_err(), "0/2 nodes are available: 2 Too many pods.");
    scheduler.remove_pod("x-3");
    assert_eq!(place(&mut scheduler, pod("y", 0)).as_ref(), Ok(&nodes[3]));
}

#[test]
fn each_node_reports_all_its_shortages_or_its_first_other_reason() {
    let mut scheduler = scheduler_with(&[("a", 1), ("b", 2)]);
    let mut tainted = node("a-0", "a");
    let effect = Effect::NoSchedule;
    tainted.taints = vec![Taint { key: "gpu".into(), value: String::new(), effect }];
    scheduler.set_node(tainted);
    let mut big = pod("big", 5_000);
    big.requests.others.insert("example.com/gpu".into(), 1);
    assert_eq!(
        place(&mut scheduler, big.clone()).unwrap_err(),
        "0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 Insufficient cpu, 2 Insufficient \
         example.com/gpu."
    );
    let toleration = Toleration { key: Some("gpu".into()), value: None, effect: None };
    let demand = Demand {
        selector: selector("zone=a"),
        tolerations: vec![toleration],
        volumes: vec![vec![NodeTerm { labels: selector("zone=b"), ..NodeTerm::default() }]],
        ..Demand::default()
    };
    let picky = PodSpec { demand: Arc::new(demand), ..pod("picky", 1) };
    assert_eq!(
        place(&mut scheduler, picky).unwrap_err(),
        "0/3 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity, 2 node(s) didn't match \
         Pod's node affinity/selector."
    );
}

#[test]
fn changed_node_is_matched_again() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    let pod_for_zone = |zone: &str| {
        let term = NodeTerm { labels: selector(&format!("zone={zone}")), ..NodeTerm::default() };
        let demand = Demand { any_of: Some(vec![term]), ..Demand::default() };
        PodSpec { demand: Arc::new(demand), ..pod("x", 1) }
    };
    assert!(scheduler.choose(&pod_for_zone("b")).is_err());
    scheduler.set_node(node("a-0", "b"));
    assert!(scheduler.choose(&pod_for_zone("b")).is_ok());
    scheduler.set_node(NodeSpec { unschedulable: true, ..node("a-0", "b") });
    let error = scheduler.choose(&pod_for_zone("b")).unwrap_err();
    assert_eq!(error.to_string(), "0/1 nodes are available: 1 node(s) were unschedulable.");
    scheduler.remove_node("a-0");
    assert_eq!(scheduler.choose(&pod_for_zone("b")).unwrap_err().to_string(), "0/0 nodes are available.");
}

#[test]
fn ports_of_a_node_are_given_out_once_per_address() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    let pod_on_address = |name: &str, address: &str| {
        let port = HostPort { protocol: "TCP".into(), port: 80, address: address.into() };
        PodSpec { ports: vec![port], ..pod(name, 1) }
    };
    place(&mut scheduler, pod_on_address("x", "10.0.0.1")).unwrap();
    place(&mut scheduler, pod_on_address("y", "10.0.0.2")).unwrap();
    let refused = place(&mut scheduler, pod_on_address("z", "0.0.0.0")).unwrap_err();
    assert!(refused.contains("1 node(s) didn't have free ports"), "{refused}");
}

#[test]
fn pods_that_must_be_near_each_other_follow_the_first() {
    let mut scheduler = scheduler_with(&[("a", 2), ("b", 2)]);
    let near = |name: &str| PodSpec { affinity: vec![term("app=web", "zone")], ..pod(name, 1) };
    let refused = place(&mut scheduler, near("db")).unwrap_err();
    assert_eq!(refused, "0/4 nodes are available: 4 node(s) didn't match pod affinity rules.");
    let first = place(&mut scheduler, near("web-0")).unwrap();
    for name in ["web-1", "web-2", "db"] {
        // The first letter of a node's name is its zone.
        assert_eq!(place(&mut scheduler, near(name)).unwrap()[..1], first[..1]);
    }
}

#[test]
fn pods_that_must_be_apart_keep_others_away_too() {
    let mut scheduler = scheduler_with(&[("a", 2), ("b", 1)]);
    let apart = |name: &str| PodSpec { anti_affinity: vec![term("app in (web,db)", "zone")], ..pod(name, 1) };
    let first = place(&mut scheduler, apart("web-0")).unwrap();
    let second = place(&mut scheduler, apart("web-1")).unwrap();
    // The first letter of a node's name is its zone.
    assert_ne!(first[..1], second[..1]);
    let refused = place(&mut scheduler, apart("web-2")).unwrap_err();
    assert_eq!(refused, "0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules.");
    // This pod has no anti-affinity itself, but the existing pods' anti-affinity rejects it.
    let refused = place(&mut scheduler, pod("db", 1)).unwrap_err();
    assert_eq!(
        refused,
        "0/3 nodes are available: 3 node(s) didn't satisfy existing pods anti-affinity rules."
    );
    scheduler.remove_pod("web-1");
    assert_eq!(place(&mut scheduler, pod("db", 1)).unwrap()[..1], second[..1]);
}

#[test]
fn namespaces_are_selected_by_their_labels_as_they_are_now() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(PodSpec { namespace: "other".into(), ..pod("web", 1) }), "a-0");
    let mut apart = term("app=web", "zone");
    apart.pods.namespaces = Vec::new();
    apart.pods.namespace_selector = Some(selector("team=blue"));
    let avoiding = PodSpec { anti_affinity: vec![apart], ..pod("db", 1) };
    assert!(scheduler.choose(&avoiding).is_ok());
    scheduler.set_namespace("other", labels(&[("team", "blue")]));
    assert!(scheduler.choose(&avoiding).is_err());
}

#[test]
fn pods_respect_the_spread_constraints_skew() {
    let mut scheduler = scheduler_with(&[("a", 3), ("b", 1)]);
    // This node has no zone label.
    scheduler.set_node(NodeSpec { labels: labels(&[("host", "c-0")]), ..node("c-0", "") });
    let spread = Spread {
        topology: "zone".into(),
        pods: selector("app=web"),
        skew: 1,
        domains_min: 0,
        is_required: true,
        honors_affinity: true,
        honors_taints: false,
    };
    let web = |name: &str| PodSpec { spread: vec![spread.clone()], ..pod(name, 500) };
    let nodes: Vec<String> =
        (0..17).map(|index| place(&mut scheduler, web(&format!("web-{index}"))).unwrap()).collect();
    for (index, node) in nodes.iter().enumerate() {
        let count_in = |zone: &str| nodes[..=index].iter().filter(|node| node.starts_with(zone)).count();
        assert!(count_in("a").abs_diff(count_in("b")) <= 1, "{index}: {node}");
    }
    // Zone b is full with eight pods and zone a has nine, so the skew keeps further pods out of zone a too.
    assert_eq!(
        place(&mut scheduler, web("web-17")).unwrap_err(),
        "0/5 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match pod topology spread constraints \
         (missing required label), 3 node(s) didn't match pod topology spread constraints."
    );
    // With fewer than three zones the emptiest counts as zero, so all four nodes with a zone exceed the skew.
    let wide = Spread { domains_min: 3, ..spread.clone() };
    let refused = scheduler.choose(&PodSpec { spread: vec![wide], ..pod("web-18", 0) }).unwrap_err();
    assert_eq!(refused.reasons[&Reason::Spread], 4);
}

#[test]
fn exclusive_volume_is_used_by_one_pod_only() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    let claims = vec!["data".to_owned()];
    let pod_with_claim =
        |name: &str| PodSpec { claims: claims.clone(), exclusive_claims: claims.clone(), ..pod(name, 1) };
    place(&mut scheduler, pod_with_claim("x")).unwrap();
    assert!(place(&mut scheduler, pod_with_claim("y")).unwrap_err().contains("ReadWriteOncePod"));
}

#[test]
fn preemption_evicts_the_lowest_priority_and_reserves_the_room() {
    let mut scheduler = scheduler_with(&[("a", 2)]);
    let prioritized = |name: &str, priority: i32, cpu: u64| PodSpec { priority, ..pod(name, cpu) };
    for (name, priority, node) in
        [("m", 5, "a-0"), ("n", 1, "a-0"), ("o", 3, "a-1"), ("p", 3, "a-1"), ("q", 0, "a-1")]
    {
        scheduler.set_pod(Arc::new(prioritized(name, priority, 1_500)), node);
    }
    let urgent = prioritized("urgent", 4, 2_000);
    assert!(scheduler.choose(&urgent).is_err());
    let eviction = scheduler.make_room(&urgent).unwrap();
    let names = |eviction: &Eviction| eviction.victims.iter().map(|pod| pod.name.clone()).collect::<Vec<_>>();
    assert_eq!((eviction.node.as_str(), names(&eviction)), ("a-0", vec!["n".to_owned()]));
    scheduler.remove_pod("n");
    assert!(scheduler.choose(&prioritized("late", 3, 2_000)).is_err(), "the room is kept");
    assert_eq!(place(&mut scheduler, urgent).unwrap(), "a-0");
    assert_eq!(scheduler.make_room(&prioritized("same", 0, 1_000)), None, "no pod has a lower priority");

    let budget = Budget { namespace: "default".into(), pods: selector("app in (p,q)"), left: 0 };
    scheduler.set_budgets(vec![budget]);
    let eviction = scheduler.make_room(&prioritized("more", 4, 1_000)).unwrap();
    assert_eq!(names(&eviction), ["o"], "the budget of p and q is used up");
}

#[test]
fn uids_do_not_decide_which_pod_a_budget_spares() {
    for uids in [["1", "2"], ["2", "1"]] {
        let mut scheduler = scheduler_with(&[("a", 1)]);
        for (uid, (name, priority)) in uids.into_iter().zip([("web-low", 1), ("web-high", 2)]) {
            scheduler.set_pod(Arc::new(PodSpec { uid: uid.to_owned(), priority, ..pod(name, 2_000) }), "a-0");
        }
        let budget = Budget { namespace: "default".into(), pods: selector("app=web"), left: 1 };
        scheduler.set_budgets(vec![budget]);
        let eviction = scheduler.make_room(&PodSpec { priority: 3, ..pod("urgent", 2_000) }).unwrap();
        // The more important pod spends the budget, so the other would violate it and is spared.
        let victims: Vec<&str> = eviction.victims.iter().map(|pod| pod.name.as_str()).collect();
        assert_eq!(victims, ["web-high"], "{uids:?}");
    }
}

#[test]
fn pods_of_one_template_are_spread_evenly_over_equal_nodes() {
    let mut scheduler = scheduler_with(&[("a", 50), ("b", 50)]);
    for at in 0..300 {
        place(&mut scheduler, pod(&format!("x-{at}"), 100)).unwrap();
    }
    let most = scheduler.nodes.iter().map(|node| node.pods.len()).max();
    assert_eq!(most, Some(3));
}

#[test]
fn queue_orders_by_priority_and_backs_off_refused_pods() {
    // Times are in microseconds.
    let (mut queue, at) = (Queue::default(), BootTime);
    for (name, priority) in [("a", 0), ("b", 0), ("c", 5)] {
        queue.push(Arc::new(PodSpec { priority, ..pod(name, 1) }));
    }
    let next = |queue: &mut Queue, now| queue.next(at(now)).map(|pod| pod.name.clone());
    assert_eq!(next(&mut queue, 0).as_deref(), Some("c"));
    queue.refuse("c", at(0));
    assert_eq!(next(&mut queue, 0).as_deref(), Some("a"));
    queue.remove("a");
    queue.postpone("b", at(0));
    assert_eq!(next(&mut queue, 999_999), None);
    assert_eq!(next(&mut queue, 1_000_000).as_deref(), Some("b"), "a postponed pod is always retried");
    queue.remove("b");
    assert_eq!(next(&mut queue, 299_000_000), None, "nothing has changed for c");
    queue.on_cluster_change();
    assert_eq!(next(&mut queue, 299_000_000).as_deref(), Some("c"));
    queue.refuse("c", at(300_000_000));
    queue.on_cluster_change();
    assert_eq!(queue.next_retry(), Some(at(302_000_000)), "the back-off doubles");
    queue.remove("c");
    assert_eq!((queue.next_retry(), queue.len()), (None, 0));
}

#[test]
fn shadow_reports_disagreements_and_the_nodes_it_would_save() {
    let (mut actual, mut shadow) = (Scheduler::default(), Shadow::default());
    for index in 0..4 {
        let node = node(&format!("a-{index}"), "a");
        actual.set_node(node.clone());
        shadow.set_node(node);
    }
    // Records the other scheduler's choice of a node.
    let mut place = |pod: PodSpec, node: &str| {
        let pod = Arc::new(pod);
        shadow.on_placed(&mut actual, &pod, node, true);
        actual.set_pod(pod, node);
    };
    for index in 0..4 {
        place(pod(&format!("x-{index}"), 1_000), &format!("a-{index}"));
    }
    place(PodSpec { is_pinned: true, ..pod("daemon", 0) }, "a-3");
    // CODECO would refuse this: `a-0` has only three cores free.
    place(pod("big", 3_500), "a-0");
    // The other scheduler refuses `y`, which would fit, and `z`, which is too large for any node.
    shadow.on_unschedulable(&mut actual, &pod("y", 3_000), "no room");
    shadow.on_unschedulable(
        &mut actual,
        &pod("z", 4_001),
        "0/4 nodes are available: 4 Insufficient cpu. preemption: …",
    );
    let report = shadow.report(&actual);
    assert_eq!(report.same_node + report.other_node, 4);
    assert_eq!((report.refused_by_us, report.refused_by_them, report.refused_by_both), (1, 1, 1));
    assert!(report.dissents[0].theirs.contains("Insufficient cpu"), "{report:?}");
    assert_eq!(report.other_reasons, 0, "{report:?}");
    assert_eq!((report.nodes, report.nodes_in_use, report.nodes_in_use_by_ours), (4, 4, 2));
}

#[test]
fn pod_with_preferred_node_affinity_goes_to_the_zone_with_the_higher_weight() {
    let in_zone = |zone| NodeTerm { labels: selector(&format!("zone={zone}")), ..NodeTerm::default() };
    for (weight_of_b, expected) in [(10, "a-0"), (90, "b-0")] {
        let mut scheduler = scheduler_with(&[("a", 1), ("b", 1), ("c", 1)]);
        let preferred = vec![(50, in_zone("a")), (weight_of_b, in_zone("b"))];
        let demand = Arc::new(Demand { preferred, ..Demand::default() });
        assert_eq!(place(&mut scheduler, PodSpec { demand, ..pod("x", 1) }).unwrap(), expected);
    }
}

#[test]
fn pod_avoids_a_prefer_no_schedule_taint_unless_it_tolerates_it_or_fits_nowhere_else() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    place(&mut scheduler, pod("busy", 500)).unwrap();
    let taint = Taint { key: "spot".into(), value: String::new(), effect: Effect::PreferNoSchedule };
    scheduler.set_node(NodeSpec { taints: vec![taint], ..node("tainted", "a") });
    assert_eq!(scheduler.choose(&pod("small", 1)).unwrap().node, "a-0");
    assert_eq!(scheduler.choose(&pod("large", 4_000)).unwrap().node, "tainted");
    let tolerations = vec![Toleration { key: Some("spot".into()), value: None, effect: None }];
    let demand = Arc::new(Demand { tolerations, ..Demand::default() });
    assert_eq!(scheduler.choose(&PodSpec { demand, ..pod("tolerant", 1) }).unwrap().node, "tainted");
}
