//! Copies that belong in different clusters.

use super::sites::Fleet;

#[test]
fn small_cluster_gets_a_copy_although_it_has_bid_for_another() {
    for seed in 0..24 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut nodes: Vec<usize> = (0..rng.usize(1..=3)).map(|_| rng.usize(1..=4)).collect();
        nodes.insert(rng.usize(..=nodes.len()), 1);
        let mut fleet = Fleet::with_nodes(&nodes, seed);
        // A small cluster has room for one copy, by the limit or by its resources.
        let (spread, cpu) = if rng.bool() { ("spread: {maxPerNode: 1}", "10m") } else { ("", "3") };
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: shop}}, spec: \
             {{appFailureTolerance: High, placement: {{replicas: {}, {spread}}}, codecoapp-msspec: [{{serviceName: web, \
             podspec: {{containers: [{{name: c, image: v1, resources: {{requests: {{cpu: {cpu}}}}}}}]}}}}]}}}}",
            nodes.len()
        );
        fleet.apply_text(&text, false);
        fleet.run_until(|fleet| fleet.starts.len() >= nodes.len());
        assert_eq!(fleet.copies(), vec![1; nodes.len()], "seed {seed}, nodes {nodes:?}");
    }
}

#[test]
fn replicas_beyond_the_limit_of_a_cluster_take_no_capacity_from_another_service() {
    let containers =
        |cpu| format!("containers: [{{name: c, image: v1, resources: {{requests: {{cpu: {cpu}}}}}}}]");
    let mut fleet = Fleet::new(1, 1);
    let text = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: shop}}, spec: \
         {{placement: {{services: {{backup: {{schedule: '@yearly', replicas: 4, spread: {{maxPerCluster: 1}}}}}}}}, \
         codecoapp-msspec: [{{serviceName: backup, podspec: {{restartPolicy: OnFailure, {}}}}}, \
         {{serviceName: web, podspec: {{{}}}}}]}}}}",
        containers(3),
        containers(2)
    );
    fleet.apply_text(&text, false);
    fleet.run_until(|fleet| fleet.progress().available == 1);
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    let rule = codeco_placement::rules::Rule::UnusedBidFreesItsRoom;
    super::assert_each_fails_without_its_rule(&[(
        rule,
        small_cluster_gets_a_copy_although_it_has_bid_for_another,
    )]);
}
