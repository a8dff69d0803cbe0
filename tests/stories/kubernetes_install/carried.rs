//! Agents write each default kind of travelling object, and placeholders, under the chart's roles and policies.

use codeco_tests::until;
use serde_json::{Value, json};

use super::pods::{object, write_kubeconfig};
use super::stage::Stage;

/// The default kinds that Kubernetes lacks, by group. Their definitions here accept anything.
const CUSTOM_KINDS: [(&str, &str); 4] = [
    ("gateway.networking.k8s.io", "HTTPRoute"),
    ("gateway.networking.k8s.io", "GRPCRoute"),
    ("monitoring.coreos.com", "ServiceMonitor"),
    ("monitoring.coreos.com", "PodMonitor"),
];

fn definition(group: &str, kind: &str) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let schema =
        json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}"), "annotations": { "api-approved.kubernetes.io": "unapproved, a test" } },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        },
    })
}

fn await_count(stage: &Stage, namespace: &str, kinds: &str, label: &str, count: usize) {
    let counted = until(&format!("{namespace} has {count} of {kinds}"), || {
        let listed = stage.cluster.kubectl(&["-n", namespace, "get", kinds, "-l", label, "-o=name"], "");
        let listed = listed.map_err(|error| error.to_string())?;
        if listed.lines().count() == count {
            Ok(())
        } else {
            Err(stage.codeco(&["describe", "app/kiosk"]).unwrap_or_default() + &listed)
        }
    });
    counted.unwrap();
}

/// Exercises each permission that agents are granted for travelling objects and placeholders.
pub(super) fn write_objects_and_placeholders(stage: &Stage) {
    let backend = json!({ "defaultBackend": { "service": { "name": "stall", "port": { "number": 80 } } } });
    let mut kinds = vec![
        ("v1".to_owned(), "ConfigMap", Value::Null),
        ("v1".to_owned(), "Secret", Value::Null),
        ("v1".to_owned(), "ServiceAccount", Value::Null),
        ("v1".to_owned(), "Service", json!({ "ports": [{ "port": 80 }] })),
        ("networking.k8s.io/v1".to_owned(), "Ingress", backend),
        (
            "networking.k8s.io/v1".to_owned(),
            "NetworkPolicy",
            json!({ "podSelector": { "matchLabels": { "a": "b" } } }),
        ),
    ];
    for (group, kind) in CUSTOM_KINDS {
        stage.cluster.kubectl(&["create", "-f", "-"], &definition(group, kind).to_string()).unwrap();
        kinds.push((format!("{group}/v1"), kind, json!({})));
    }
    let (mut documents, mut listed) = (Vec::new(), Vec::new());
    for (version, kind, spec) in &kinds {
        let mut document = json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "stall" } });
        if !spec.is_null() {
            document["spec"] = spec.clone();
        }
        documents.push(document);
        listed.push(json!({ "apiVersion": version, "kind": kind, "name": "stall" }));
    }
    let service = |name: &str, cpu: &str| {
        let container = json!({ "name": "main", "image": "example.com/none", "resources": { "requests": { "cpu": cpu } } });
        json!({ "serviceName": name, "podspec": { "containers": [container] } })
    };
    documents.push(json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": "kiosk" },
        "spec": { "codecoapp-msspec": [service("small", "10m"), service("huge", "64")], "objects": listed },
    }));
    let file = stage.folder.path().join("kiosk.yaml");
    std::fs::write(&file, documents.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n"))
        .unwrap();
    stage.codeco(&["apply", "-f", file.to_str().unwrap()]).unwrap();

    let all = kinds.iter().map(|(_, kind, _)| *kind).collect::<Vec<_>>().join(",");
    let (carried, placeholder) = ("codeco.he-codeco.eu/carried", "codeco.he-codeco.eu/placeholder");
    await_count(stage, "default", &all, carried, kinds.len());
    await_count(stage, "agents", "pods", placeholder, 1);
    stage.cluster.kubectl(&["delete", &all, "-l", carried], "").unwrap();
    await_count(stage, "default", &all, carried, kinds.len());
    agent_is_confined_to_labelled_objects(stage);
    stage.codeco(&["delete", "app/kiosk"]).unwrap();
    await_count(stage, "default", "secrets,services,controllerrevisions", carried, 0);
    await_count(stage, "agents", "pods", placeholder, 0);
}

fn agent_is_confined_to_labelled_objects(stage: &Stage) {
    let agents =
        object(&stage.cluster, &["-n", "agents", "pods", "-l", "app.kubernetes.io/name=codeco-node-agent"]);
    let kubeconfig = write_kubeconfig(&stage.cluster, &agents["items"][0], stage.folder.path());
    let refusal = |arguments: &[&str]| {
        let mut command = std::process::Command::new(stage.cluster.kubectl_path());
        let output = command.arg("--kubeconfig").arg(&kubeconfig).args(arguments).output();
        String::from_utf8_lossy(&output.unwrap().stderr).into_owned()
    };
    let created =
        refusal(&["-n", "default", "create", "secret", "generic", "unlabelled", "--dry-run=server"]);
    let deleted = refusal(&["delete", "--raw", "/api/v1/namespaces/default/services/kubernetes?dryRun=All"]);
    for refusal in [created, deleted] {
        assert!(refusal.contains("only objects with the label of CODECO"), "{refusal}");
    }
    let overrides =
        r#"{"spec":{"priorityClassName":"codeco-placeholder","automountServiceAccountToken":false}}"#;
    let runs =
        refusal(&["-n", "agents", "run", "x", "--image=x", "--overrides", overrides, "--dry-run=server"]);
    assert!(runs.contains("on its own node only"), "a pod that could run is no placeholder: {runs}");
}
