//! Tests of overrides that select clusters by their labels.

use codeco_protocol::api::load_manifests;

use super::*;

#[test]
fn relabelled_cluster_gets_its_override_only_once_it_is_reachable() {
    let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: plain}]}}], \
                placement: {overrides: \
                [{clusterSelector: {gpu: a100}, containers: [{name: c, image: cuda}]}]}}}";
    let manifest = load_manifests("a.yaml", text).unwrap().remove(0);
    let capacity = Resources::new(MilliCpu(1_000), Bytes(1 << 30));
    let mut east =
        ClusterFacts { free: capacity.clone(), capacity, ..facts(cluster(EAST), term(1, EAST), true) };
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(vec![east.clone()]));
    let asked = fixture.apply(crate::spec::app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1)));
    assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), 1, "{:?}", fixture.notes);
    fixture.report_accepted(EAST, 0, 1);

    east.reachable = false;
    east.labels.insert("gpu".into(), "a100".into());
    fixture.feed(HomeInput::Clusters(vec![east.clone()]));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().generation, 1, "no rollout starts");

    fixture.advance(Micros::from_secs(1));
    east.reachable = true;
    let sent = fixture.feed(HomeInput::Clusters(vec![east]));
    let offered = sent.iter().find_map(|(_, message)| match message.plain() {
        M::Offer { spec, .. } => Some((spec.generation, spec.containers[0].image.as_str())),
        _ => None,
    });
    assert_eq!(offered, Some((2, "cuda")), "{sent:?}");
}
