use super::*;
use crate::api::{CodecoApp, ManifestError, load_manifests};

const POD: &str = "{initContainers: [{name: prepare, image: 'tool:1'}], \
                   containers: [{name: main, image: 'app:1', resources: {requests: {cpu: 200m}, limits: {cpu: 1}}}]}";

fn load(pod: &str, placement: &str) -> Result<Vec<CodecoApp>, Vec<ManifestError>> {
    let text = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, \
         spec: {{placement: {{{placement}}}, codecoapp-msspec: [{{serviceName: s, podspec: {pod}}}]}}}}"
    );
    load_manifests("a.yaml", &text)
}

fn workload(pod: &str, placement: &str) -> WorkloadSpec {
    load(pod, placement).unwrap()[0].resolve(1).unwrap().services.remove(0).workload
}

fn labelled(key: &str, value: &str) -> Labels {
    Labels::from([(key.to_owned(), value.to_owned())])
}

#[test]
fn cluster_gets_the_workload_that_a_manifest_written_for_it_would_give() {
    let spec = workload(
        POD,
        "overrides: [{clusterSelector: {gpu: 'yes'}, containers: [\
           {name: main, image: 'app:gpu', resources: {requests: {cpu: 500m}, limits: {nvidia.com/gpu: 1}}}, \
           {name: prepare, image: 'tool:2', resources: {requests: {memory: 1Gi}}}]}], \
         services: {s: {overrides: [{clusters: [east], containers: [{name: main, image: 'app:east'}]}]}}",
    );
    let with_gpu = "{initContainers: [{name: prepare, image: 'tool:2', resources: {requests: {memory: 1Gi}}}], \
                    containers: [{name: main, image: 'app:gpu', \
                    resources: {requests: {cpu: 500m}, limits: {cpu: 1, nvidia.com/gpu: 1}}}]}";
    for (cluster, labels, pod) in [
        ("west", Labels::new(), POD.to_owned()),
        ("east", labelled("gpu", "no"), POD.replace("app:1", "app:east")),
        ("west", labelled("gpu", "yes"), with_gpu.to_owned()),
        ("east", labelled("gpu", "yes"), with_gpu.replace("app:gpu", "app:east")),
    ] {
        assert_eq!(spec.in_cluster(cluster, &labels), workload(&pod, ""), "{cluster} {labels:?}");
    }
    assert_eq!(spec.in_cluster("west", &labelled("gpu", "yes")).resources.memory, Bytes(1 << 30));
}

#[test]
fn last_matching_count_wins_and_is_no_other_version() {
    let placement = "each: cluster, overrides: [{clusterSelector: {size: big}, replicas: 3}, {clusters: [east], replicas: 0}]";
    let spec = workload(POD, placement);
    let count = |cluster, size| count_in(&spec.count_overrides(), cluster, &labelled("size", size));
    assert_eq!([count("west", "small"), count("west", "big"), count("east", "big")], [1, 3, 0]);
    assert!(spec.has_same_template(&workload(POD, "each: cluster")));
}

#[test]
fn mistaken_override_is_refused_at_its_field() {
    let limit = "{clusters: [a], containers: [{name: main, resources: {limits: {cpu: 300m}}}]}";
    let request = |cluster| {
        format!(
            "{{clusters: [{cluster}], containers: [{{name: main, resources: {{requests: {{cpu: 500m}}}}}}]}}"
        )
    };
    for (entries, field, words) in [
        ("{clusters: [a], containers: [{name: mian, image: i}]}", "[0].containers[0].name", "mean \"main\""),
        ("{clusters: [a], containers: [{name: main}]}", "[0].containers[0]", "image or resources"),
        ("{clusters: [a], replicas: 2}", "[0].replicas", "each: cluster"),
        ("{clusters: [a]}", "[0]", "containers or replicas"),
        ("{containers: [{name: main, image: i}]}", "[0]", "clusters or clusterSelector"),
        ("{clusters: [a], clusterSelector: {}, replicas: 1}", "[0].clusterSelector", "either"),
        ("{clusters: ['a*'], replicas: 1}", "[0].clusters[0]", "name of a cluster"),
        (&request("a").replace("500m", "2"), "[0].containers[0].resources", "a limit of 1"),
        (&format!("{limit}, {}", request("a")), "[1].containers[0].resources", "a limit of 300m"),
    ] {
        let errors = load(POD, &format!("overrides: [{entries}]")).unwrap_err();
        let field = format!("spec.placement.overrides{field}");
        let is_meant = |error: &ManifestError| error.field == field && error.to_string().contains(words);
        assert!(errors.iter().any(is_meant), "{entries}: {errors:?}");
    }
    assert!(load(POD, &format!("overrides: [{limit}, {}]", request("b"))).is_ok());
    assert!(load(POD, "each: node, overrides: [{clusters: [a], replicas: 0}]").is_ok());
    assert!(load(POD, "each: node, overrides: [{clusters: [a], replicas: 2}]").is_err());
}
