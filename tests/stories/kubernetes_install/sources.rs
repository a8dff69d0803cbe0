//! The hub takes the objects of an application from its own cluster, and follows their changes.

use std::collections::BTreeMap;

use codeco_tests::until;
use serde_json::Value;

use super::pods::object;
use super::stage::Stage;

/// It has no replicas, because only the hub's part is looked at.
const APP: &str = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: till}
spec:
  codecoapp-msspec:
  - serviceName: till
    podspec:
      serviceAccountName: till
      containers:
      - name: main
        image: example.com/none
        envFrom: [{configMapRef: {name: till}}, {secretRef: {name: till}}]
  objects:
  - {apiVersion: v1, kind: Service, name: door}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, name: door}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, name: door}
  placement: {replicas: 0}
";

const OBJECTS: &str = "
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: till}, data: {CURRENCY: EUR}}
- {apiVersion: v1, kind: Secret, metadata: {name: till}, stringData: {PASSWORD: first-password}}
- {apiVersion: v1, kind: Secret, metadata: {name: registry}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: till}, imagePullSecrets: [{name: registry}]}
- {apiVersion: v1, kind: Service, metadata: {name: door}, spec: {ports: [{port: 80}]}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: door}
  spec: {defaultBackend: {service: {name: door, port: {number: 80}}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: door}, spec: {podSelector: {matchLabels: {a: b}}}}
";

/// The digests of the present revision, by `KIND/NAME`.
type Digests = BTreeMap<String, String>;

fn await_digests(stage: &Stage, what: &str, is_reached: impl Fn(&Digests) -> bool) -> Digests {
    let reached = until(what, || {
        let history: Value =
            serde_json::from_str(&stage.codeco(&["history", "app/till", "-o", "json"])?).unwrap();
        let present = history["items"].as_array().unwrap().last().unwrap();
        let digest = |entry: &Value| {
            let [kind, name, digest] = ["kind", "name", "digest"].map(|key| entry[key].as_str().unwrap());
            (format!("{kind}/{name}"), digest.to_owned())
        };
        let contents = present["manifest"]["spec"]["contents"].as_array();
        let digests: Digests = contents.into_iter().flatten().map(digest).collect();
        if is_reached(&digests) { Ok(digests) } else { Err(format!("{digests:?}")) }
    });
    reached.unwrap()
}

/// Exercises each permission that the hub is granted for travelling objects.
pub(super) fn carry_objects_of_the_cluster(stage: &Stage) {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    // A chart creates its objects in any order.
    kubectl(&["apply", "-f", "-"], APP);
    let waits = until("the application waits for its listed objects", || {
        let status = object(&stage.cluster, &["codecoapp", "till"])["status"].to_string();
        if status.contains("spec.objects lists") { Ok(()) } else { Err(status) }
    });
    waits.unwrap();
    kubectl(&["apply", "-f", "-"], OBJECTS);
    let first = await_digests(stage, "all seven objects travel", |digests| digests.len() == 7);

    kubectl(&["apply", "-f", "-"], &OBJECTS.replace("first-password", "second-password"));
    let mut second = await_digests(stage, "the changed Secret travels", |digests| *digests != first);
    let history = stage.codeco(&["history", "app/till"]).unwrap();
    assert!(history.contains("~ Secret/till: content changed"), "{history}");
    let described = stage.codeco(&["describe", "app/till"]).unwrap();
    assert!(described.contains("Secret/registry: content "), "{described}");
    assert!(!format!("{history}{described}").contains("-password"));
    second.retain(|name, digest| first[name] != *digest);
    assert_eq!(Vec::from_iter(second.keys()), ["Secret/till"]);

    kubectl(&["annotate", "secret", "registry", "codeco.he-codeco.eu/travels=false"], "");
    await_digests(stage, "the annotated Secret stays", |digests| !digests.contains_key("Secret/registry"));
    kubectl(&["delete", "codecoapp", "till"], "");
    kubectl(&["delete", "-f", "-"], OBJECTS);
}
