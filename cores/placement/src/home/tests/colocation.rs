//! Tests of applications whose workloads may all call each other.

use codeco_protocol::api::load_manifests;

use super::*;

/// Returns the number of clusters over which two workloads of two replicas each are spread.
fn clusters_used(is_open: bool, per_cluster: Option<u32>) -> usize {
    let workload = |name| {
        format!(
            "{{serviceName: {name}, podspec: {{containers: [{{name: c, image: i, ports: [{{containerPort: 80}}]}}]}}}}"
        )
    };
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
         spec: {{openServices: {is_open}, codecoapp-msspec: [{}, {}]}}",
        workload("db"),
        workload("web")
    );
    let mut spec = app(2, 100);
    let template = spec.services.remove(0);
    for resolved in load_manifests("shop.yaml", &text).unwrap()[0].resolve(1).unwrap().services {
        let mut service = ServiceSpec { name: resolved.name, ..template.clone() };
        service.spec.extensions = resolved.workload.extensions;
        service.spread.per_cluster = per_cluster;
        spec.services.push(service);
    }
    let mut fixture = Fixture::new();
    let asked = fixture.apply(spec);
    let offered = offers(&fixture.answer_bids(&asked, EAST));
    assert_eq!(offered.len(), 4);
    offered.iter().map(|(lead, ..)| *lead).collect::<std::collections::BTreeSet<_>>().len()
}

#[test]
fn open_services_keep_an_application_together_unless_it_asks_for_spread() {
    assert_eq!(clusters_used(false, None), 2);
    assert_eq!(clusters_used(true, None), 1);
    assert_eq!(clusters_used(true, Some(1)), 2);
}
