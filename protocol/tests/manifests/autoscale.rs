//! Tests of `placement.autoscale`.

use codeco_protocol::scaling::Signal;

use super::{app_with, errors_of, load_one};

fn server(placement: &str) -> String {
    format!("{}  placement: {{{placement}}}\n", app_with("{containers: [{name: c, image: i}]}"))
}

#[test]
fn limits_and_signal_reach_the_specification() {
    let text = server("autoscale: {min: 0, max: 9, query: 'sum(x)', perReplica: 2.5}");
    let service = load_one(&text).resolve(1).unwrap().services.remove(0);
    let scaling = service.workload.scaling().unwrap();
    assert_eq!((service.replicas, scaling.min, scaling.max, scaling.target_percent), (1, 0, 9, 80));
    assert_eq!(scaling.signal(), Some(Signal::Prometheus { query: "sum(x)" }));
    assert_eq!(scaling.per_replica(&service.workload.resources), Some(2.5));
}

#[test]
fn each_mistake_gets_one_error_that_says_what_is_expected() {
    for (placement, expected) in [
        ("autoscale: 5", "limits, such as {min: 1, max: 10}"),
        ("autoscale: {min: 2}", "the most replicas"),
        ("autoscale: {max: 0}", "autoscale.max"),
        ("autoscale: {max: 257}", "autoscale.max"),
        ("autoscale: {min: 4, max: 3}", "autoscale.min"),
        ("autoscale: {max: 3, minReplicas: 1}", "it is called min here"),
        ("autoscale: {max: 3, target: 5}", "autoscale.target"),
        ("autoscale: {min: 0, max: 3}", "the signal cpu would never rise"),
        ("autoscale: {max: 3, signal: connections}", "the open connections that one replica can serve"),
        ("autoscale: {max: 3, signal: traffic, perReplica: 0}", "the bits per second"),
        ("autoscale: {max: 3, signal: prometheus, perReplica: 1}", "a query for the signal prometheus"),
        ("autoscale: {max: 3, signal: cpu, query: x}", "no query with the signal cpu"),
        ("autoscale: {max: 3, query: ' ', perReplica: 1}", "a query of Prometheus"),
        ("autoscale: {max: 3, metric: {name: 'x{a=b}', port: 80}, perReplica: 1}", "a query can choose some"),
        ("autoscale: {max: 3, metric: {name: x, port: 80, path: m}, perReplica: 1}", "begins with '/'"),
        ("autoscale: {max: 3}, replicas: 2", "either replicas or autoscale"),
        ("autoscale: {max: 3}, each: node", "each: cluster, or no each"),
        ("autoscale: {max: 3}, spread: {maxPerCluster: 2}", "the service could not reach max"),
        ("autoscale: {max: 3}, each: cluster, overrides: [{clusters: [a], replicas: 2}]", "the load decides"),
    ] {
        let errors = errors_of(&server(placement));
        assert!(matches!(&errors[..], [only] if only.contains(expected)), "{placement}: {errors:#?}");
    }
}

#[test]
fn job_is_not_scaled() {
    let job = app_with("{restartPolicy: Never, containers: [{name: c, image: i}]}");
    let errors = errors_of(&format!("{job}  placement: {{autoscale: {{max: 3}}}}\n"));
    assert!(errors[0].contains("give s its own replicas under placement.services"), "{errors:#?}");
}
