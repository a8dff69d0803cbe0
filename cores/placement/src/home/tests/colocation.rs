//! Tests of applications whose workloads may all call each other.

use codeco_protocol::api::load_manifests;
use codeco_protocol::settings::Settings;

use super::bid_rounds::bid_where;
use super::*;

/// Returns an application with the workloads `db` and `web`, of two replicas each.
fn shop(is_open: bool, per_cluster: Option<u32>) -> AppSpec {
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
    spec
}

/// Returns the number of clusters over which that application is spread.
fn clusters_used(is_open: bool, per_cluster: Option<u32>) -> usize {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(shop(is_open, per_cluster));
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

/// Returns the leaders that get the replicas of `db` and then those of `web`.
fn placement(spec: AppSpec, fits: impl Fn(MemberId, &ReplicaId) -> bool) -> Vec<MemberId> {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(spec);
    offers(&bid_where(&mut fixture, &asked, fits).sent).iter().map(|(lead, ..)| *lead).collect()
}

#[test]
fn open_services_go_to_the_cluster_in_which_all_of_them_fit() {
    let fits = |lead, replica: &ReplicaId| lead == WEST || replica.service.as_str() == "db";
    assert_eq!(placement(shop(true, None), fits), [WEST; 4]);
}

#[test]
fn workload_that_seeks_clean_electricity_chooses_its_own_clusters() {
    for settings in [
        Settings { follows_carbon: true, ..Settings::default() },
        Settings { start_within: Some(Micros::from_secs(60)), ..Settings::default() },
    ] {
        let mut spec = shop(true, None);
        spec.services[1].spec.settings = settings.into();
        assert_eq!(placement(spec, |_, _| true), [EAST, EAST, EAST, WEST]);
    }
}
