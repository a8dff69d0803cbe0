//! Tests of the warnings about Service names and node ports that two applications want.

use codeco_protocol::api::{API_VERSION, load_manifests};

use super::*;
use crate::spec::app_spec;

/// Returns the application `NAMESPACE/NAME`. Each workload is given by its name and the `nodePort` of its Service.
fn exposing(path: &str, workloads: &[(&str, u16)]) -> AppSpec {
    let (namespace, name) = path.split_once('/').unwrap();
    let workload = |(name, node_port): &(&str, u16)| {
        format!(
            "{{serviceName: {name}, service: {{type: NodePort, ports: [{{port: 80, nodePort: {node_port}}}]}}, \
             podspec: {{containers: [{{name: c, image: i, ports: [{{containerPort: 80}}], \
             resources: {{requests: {{cpu: 10m, memory: '0'}}}}}}]}}}}"
        )
    };
    let text = format!(
        "apiVersion: {API_VERSION}\nkind: CodecoApp\nmetadata: {{name: {name}, namespace: {namespace}}}\n\
         spec: {{codecoapp-msspec: [{}]}}",
        Vec::from_iter(workloads.iter().map(workload)).join(", ")
    );
    let manifest = load_manifests("test.yaml", &text).unwrap().remove(0);
    app_spec(manifest.resolve(0).unwrap(), &manifest, AppUid(path.bytes().map(u128::from).sum()))
}

#[test]
fn taken_node_port_is_a_warning_that_names_its_holder_only_within_the_namespace() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(exposing("default/a", &[("web", 30_080)]));
    fixture.answer_bids(&asked, EAST);
    let warnings =
        |fixture: &Fixture, path, port| fixture.home.node_port_warnings(&exposing(path, &[("api", port)]));
    for (path, holder) in [("default/b", "application a"), ("other/a", "an application of another namespace")]
    {
        let [warning] = warnings(&fixture, path, 30_080).try_into().unwrap();
        assert!(
            warning.starts_with(&format!("service api: {holder} also has the nodePort 30080/")),
            "{warning}"
        );
    }
    assert_eq!(warnings(&fixture, "default/b", 30_081), [""; 0]);
    assert_eq!(warnings(&fixture, "default/a", 30_080), [""; 0], "an update keeps its own port");
    fixture.delete();
    assert_eq!(warnings(&fixture, "default/b", 30_080), [""; 0]);
}

#[test]
fn taken_service_name_is_a_warning_only_for_another_application_of_the_namespace() {
    let mut fixture = Fixture::new();
    fixture.apply(exposing("default/a", &[("web", 30_080)]));
    let warnings = |path, name| fixture.home.service_name_warnings(&exposing(path, &[(name, 30_081)]));
    let [warning] = warnings("default/b", "web").try_into().unwrap();
    assert!(warning.starts_with("application a also has a Service web,"), "{warning}");
    for (path, name) in [("default/b", "api"), ("default/a", "web"), ("other/b", "web")] {
        assert_eq!(warnings(path, name), [""; 0], "{path} {name}");
    }
}
