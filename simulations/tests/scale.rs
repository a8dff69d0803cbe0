//! Fleets with more clusters than a site has neighbours.

use codeco_simulations::fleet::{
    ScaleReport, Scenario, SimulationOptions, builtin_by_name, measure_scale, run, slope,
};

/// Runs `thousand-sites` at each size and prints the figures. Returns them, and the names of a member's costs
/// that grow too fast.
fn measure(sizes: &[usize]) -> (Vec<ScaleReport>, Vec<&'static str>) {
    let scenario = builtin_by_name("thousand-sites").unwrap().unwrap();
    let measure_one = |clusters: &usize| {
        let progress = |recovery: &_| println!("{clusters} clusters: {recovery:?}");
        let report = measure_scale(&scenario, *clusters, 1, &progress);
        report.unwrap_or_else(|failure| panic!("{clusters} clusters, {:.1} s: {failure}", failure.at_s))
    };
    let reports: Vec<_> = sizes.iter().map(measure_one).collect();
    let mut too_steep = Vec::new();
    for (index, cost) in reports[0].costs.iter().enumerate() {
        let values: Vec<f64> = reports.iter().map(|report| report.costs[index].value).collect();
        let slope = slope(&reports, index);
        println!("{}, {}: {values:.1?} {}, slope {slope:.2}", cost.payer, cost.name, cost.unit);
        let passes = cost.slope_max.is_none_or(|most| slope <= most);
        too_steep.extend((!passes && cost.payer == "member").then_some(cost.name));
    }
    (reports, too_steep)
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn member_costs_as_much_among_forty_clusters_as_among_ten() {
    let (reports, too_steep) = measure(&[10, 40]);
    assert!(too_steep.iter().all(|name| *name == "facts held"), "{too_steep:?}");
    // A hub of this size still tells every member all its applications, and there are thirty more.
    let facts = |report: &ScaleReport| {
        report.costs.iter().find(|cost| (cost.payer, cost.name) == ("member", "facts held")).unwrap().value
    };
    assert!(facts(&reports[1]) <= facts(&reports[0]) + 30.0);
}

#[test]
#[ignore = "long tier: .ci/run full"]
fn long_thousand_clusters_recover_in_the_budgets_of_ten() {
    let (_, too_steep) = measure(&[10, 100, 1_000]);
    assert!(too_steep.is_empty(), "{too_steep:?}");
}

/// The hub is lost for good. Its keepers adopt its applications, and then a home on an agent must find the
/// only cluster that fits each instance of a manifest.
const WITHOUT_A_HUB: &str = r#"
    fleet = { clusters = 40, nodes = 3 }
    faults = { begin_s = 20.0 }
    ends = { within_s = 30.0 }
    acts_only = true
    acts = [
        { at_s = 25.0, act = "converged" },
        { at_s = 26.0, act = { lose-hub = { hub = 0 } } },
        { at_s = 60.0, act = "converged" },
        { at_s = 61.0, act = { apply = { app = 0, copy = 0 } } },
        { at_s = 62.0, act = { apply = { app = 0, copy = 1 } } },
        { at_s = 63.0, act = { apply = { app = 0, copy = 2 } } },
    ]
    clusters = [{ labels = { site = "s{cluster}" }, link = "1G", uplink = "1G" }]

    [users]
    apps = 20
    fenced_percent = 0
    lost_after_percent = 0
    at_agents_percent = 0
    adopt_percent = 100
    requests_per_minute = 0.0

    [[apps]]
    manifest = "far.yaml"
    copies = 3
    home = 1
    text = """
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: far}
spec:
  codecoapp-msspec:
    - serviceName: work
      podspec:
        containers: [{name: work, image: work, resources: {requests: {cpu: 10m}}}]
"""

    [apps.route]
    service = "work"
    every_s = [60.0, 60.0]
    stops = [{ cluster = { site = "s9" } }, { cluster = { site = "s21" } }, { cluster = { site = "s33" } }]
"#;

#[test]
#[ignore = "full tier: .ci/run full"]
fn forty_clusters_adopt_and_find_each_other_without_a_hub() {
    use codeco_membership::sites::{NEIGHBOURS_DEFAULT, position};
    let place = |number| position(&codeco_protocol::ids::ClusterName::new(format!("c{number}")).unwrap());
    let rank = |number| (0..40).filter(|other| place(*other) < place(number)).count();
    let distance = |number| rank(0).abs_diff(rank(number)).min(40 - rank(0).abs_diff(rank(number)));
    assert!([8, 20, 32].into_iter().any(|it| distance(it) > NEIGHBOURS_DEFAULT), "one is far from the home");

    let scenario = Scenario::parse("without a hub", WITHOUT_A_HUB).unwrap();
    for seed in 0..2 {
        let outcome = run(&scenario, seed, SimulationOptions::default());
        let counts = outcome.unwrap_or_else(|failure| panic!("{failure}")).counts;
        assert_eq!((counts.adopted, counts.gave_up, counts.moves), (20, 0, 0), "seed {seed}");
    }
}
