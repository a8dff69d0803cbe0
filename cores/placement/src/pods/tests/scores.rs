//! The parts of a node's score, and the filters that depend on other pods.

use super::*;

fn only_on(host: &str) -> Arc<Demand> {
    Arc::new(Demand { selector: selector(&format!("host={host}")), ..Demand::default() })
}

/// Returns the parts `names` of the score that `pod` gets on `host`, in thousandths.
fn parts_on<const N: usize>(
    scheduler: &mut Scheduler,
    pod: &PodSpec,
    host: &str,
    names: [&str; N],
) -> [f32; N] {
    let demand = Demand { selector: only_on(host).selector.clone(), ..(*pod.demand).clone() };
    let parts = scheduler.choose(&PodSpec { demand: Arc::new(demand), ..pod.clone() }).unwrap().parts;
    names.map(|name| (parts.iter().find(|part| part.0 == name).unwrap().1 * 1_000.0).round())
}

fn spread_by(topology: &str, is_required: bool) -> Spread {
    Spread {
        topology: topology.into(),
        pods: selector("app=web"),
        skew: 1,
        domains_min: 1,
        is_required,
        honors_affinity: false,
        honors_taints: false,
    }
}

fn add_pods(scheduler: &mut Scheduler, app: &str, hosts: &[&str]) {
    for (index, host) in hosts.iter().enumerate() {
        scheduler.set_pod(Arc::new(pod(&format!("{app}-{index}"), 0)), host);
    }
}

#[test]
fn room_is_the_mean_free_share_and_balance_compares_cpu_with_memory() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    scheduler.set_pod(Arc::new(pod("old", 1_000)), "a-0");
    let mut new = pod("new", 2_000);
    new.requests.common[MEMORY] = 2 << 30;
    // The shares are 0.75 of CPU, 0.25 of memory and 0.2 of pods.
    assert_eq!(parts_on(&mut scheduler, &new, "a-0", ["room", "balance"]), [600.0, 500.0]);
    scheduler.packs = true;
    assert_eq!(parts_on(&mut scheduler, &new, "a-0", ["room", "balance"]), [400.0, 0.0]);
}

#[test]
fn preferences_count_matched_weights_and_untolerated_taints() {
    let mut scheduler = Scheduler::default();
    let taint = |key: &str| Taint { key: key.into(), value: String::new(), effect: Effect::PreferNoSchedule };
    scheduler.set_node(NodeSpec { taints: ["x", "y", "z"].map(taint).into(), ..node("a-0", "a") });
    let in_zone = |zone: &str| NodeTerm { labels: selector(&format!("zone={zone}")), ..NodeTerm::default() };
    let named = NodeTerm { fields: selector("metadata.name=a-0"), ..NodeTerm::default() };
    let preferred = vec![(30, in_zone("a")), (40, in_zone("b")), (10, named), (20, NodeTerm::default())];
    let new = PodSpec { demand: Arc::new(Demand { preferred, ..Demand::default() }), ..pod("new", 0) };
    assert_eq!(parts_on(&mut scheduler, &new, "a-0", ["affinity", "taints"]), [400.0, 250.0]);
}

#[test]
fn preferred_spread_is_the_mean_over_its_constraints_and_a_missing_label_counts_as_fullest() {
    let mut scheduler = scheduler_with(&[("a", 2), ("b", 1)]);
    scheduler.set_node(NodeSpec { labels: labels(&[("host", "bare")]), ..node("bare", "") });
    add_pods(&mut scheduler, "web", &["a-0", "a-0", "a-0", "a-1"]);
    let new = PodSpec { spread: vec![spread_by("zone", false), spread_by("host", false)], ..pod("web-9", 0) };
    let scores =
        ["a-0", "a-1", "b-0", "bare"].map(|host| parts_on(&mut scheduler, &new, host, ["spread"])[0]);
    assert_eq!(scores, [225.0, 475.0, 1_000.0, 600.0]);
}

#[test]
fn preferred_pod_affinity_is_the_mean_of_the_weights_that_match() {
    let mut scheduler = scheduler_with(&[("a", 2), ("b", 1)]);
    add_pods(&mut scheduler, "cache", &["a-0"]);
    let preferred = vec![(80, term("app=cache", "zone")), (-20, term("app=cache", "host"))];
    let new = PodSpec { preferred, ..pod("new", 0) };
    let scores = ["a-0", "a-1", "b-0"].map(|host| parts_on(&mut scheduler, &new, host, ["neighbours"])[0]);
    assert_eq!(scores, [300.0, 400.0, 0.0]);
    assert_eq!(scheduler.choose(&new).unwrap().node, "a-1");
}

#[test]
fn skew_counts_an_empty_zone_unless_the_constraint_honors_what_excludes_it() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    let taints = vec![Taint { key: "x".into(), value: String::new(), effect: Effect::NoSchedule }];
    scheduler.set_node(NodeSpec { taints, ..node("b-0", "b") });
    add_pods(&mut scheduler, "web", &["a-0"]);
    let mut fits = |spread: Spread| {
        let new = PodSpec { spread: vec![spread], demand: only_on("a-0"), ..pod("web-9", 0) };
        scheduler.check_node(&new, "a-0").is_empty()
    };
    let spread = || spread_by("zone", true);
    assert!(!fits(spread()));
    assert!(fits(Spread { skew: 2, ..spread() }));
    assert!(fits(Spread { honors_affinity: true, ..spread() }));
    assert!(fits(Spread { honors_taints: true, ..spread() }));
    assert!(!fits(Spread { honors_taints: true, domains_min: 2, ..spread() }));
}

#[test]
fn terminating_pod_counts_for_anti_affinity_but_not_for_spread() {
    let mut scheduler = scheduler_with(&[("a", 1), ("b", 1)]);
    scheduler.set_pod(Arc::new(PodSpec { is_terminating: true, ..pod("web-0", 0) }), "a-0");
    let spread = PodSpec { spread: vec![spread_by("zone", true)], ..pod("web-1", 0) };
    assert_eq!(scheduler.check_node(&spread, "a-0"), []);
    let apart = PodSpec { anti_affinity: vec![term("app=web", "zone")], ..pod("web-1", 0) };
    assert_eq!(scheduler.check_node(&apart, "a-0"), [Reason::PodAntiAffinity]);
}

#[test]
fn toleration_must_match_key_value_and_effect_where_it_names_them() {
    let taint = Taint { key: "gpu".into(), value: "big".into(), effect: Effect::NoExecute };
    let covers = |key: Option<&str>, value: Option<&str>, effect| {
        Toleration { key: key.map(Into::into), value: value.map(Into::into), effect }.covers(&taint)
    };
    assert!(covers(None, None, None));
    assert!(covers(Some("gpu"), Some("big"), Some(Effect::NoExecute)));
    assert!(!covers(Some("disk"), None, None));
    assert!(!covers(None, Some("small"), None));
    assert!(!covers(None, None, Some(Effect::NoSchedule)));
}

#[test]
fn taint_outweighs_headroom_and_balance_together() {
    let mut scheduler = scheduler_with(&[("a", 1)]);
    let taint = Taint { key: "spot".into(), value: String::new(), effect: Effect::PreferNoSchedule };
    scheduler.set_node(NodeSpec { taints: vec![taint], ..node("empty", "a") });
    scheduler.set_pod(Arc::new(pod("old", 3_600)), "a-0");
    assert_eq!(place(&mut scheduler, pod("new", 0)).unwrap(), "a-0");
}
