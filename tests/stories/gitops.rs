//! The files in `deploy` for kustomize and for Argo CD, each run by the program that reads it.

use std::path::{Path, PathBuf};
use std::process::Command;

use codeco_console::kubernetes::Cluster;
use codeco_tests::{LUA, Story, story};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::kubernetes_status::app;

pub(crate) const STORIES: &[Story] =
    &[story!(health_rule_of_argo_cd_follows_the_conditions, members: 1).needs(&LUA)];

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(path)
}

/// Argo CD runs Lua 5.1, with the object in the variable `obj`.
fn health_rule_of_argo_cd_follows_the_conditions() {
    let map: Value =
        serde_yaml_ng::from_str(&std::fs::read_to_string(deploy("argocd/health.yaml")).unwrap()).unwrap();
    let rule = map["data"]["resource.customizations.health.codeco.he-codeco.eu_CodecoApp"].as_str().unwrap();
    let status = |generation: u32, conditions: &[(&str, &str)]| {
        let condition = |(kind, status): &(&str, &str)| {
            format!("{{type='{kind}', status='{status}', message='why', observedGeneration={generation}}}")
        };
        format!("{{conditions={{{}}}}}", conditions.iter().map(condition).collect::<Vec<_>>().join(","))
    };
    let stalled = [("Ready", "False"), ("Stalled", "True")];
    for (status, expected) in [
        ("nil".to_owned(), "Progressing"),
        ("{observedGeneration=-1}".to_owned(), "Progressing"),
        (status(1, &[("Ready", "True")]), "Progressing"),
        (status(1, &stalled), "Progressing"),
        (status(2, &[("Ready", "False"), ("Reconciling", "True")]), "Progressing"),
        (status(2, &[("Ready", "Unknown")]), "Progressing"),
        (status(2, &[("Ready", "True")]), "Healthy"),
        (status(2, &stalled), "Degraded"),
    ] {
        let script = format!(
            "obj = {{metadata={{generation=2}}, status={status}}} io.write((function()\n{rule}\nend)().status)"
        );
        let output = Command::new("lua5.1").args(["-e", &script]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{status}: {output:?}");
    }
}

/// A part of a story in `kubernetes`, which has a kubectl.
pub(crate) fn kustomize_renames_scales_and_merges(cluster: &Cluster, folder: &Path) {
    let base = folder.join("kustomized");
    std::fs::create_dir_all(base.join("codeco")).unwrap();
    for file in std::fs::read_dir(deploy("kustomize")).unwrap().flatten() {
        std::fs::copy(file.path(), base.join("codeco").join(file.file_name())).unwrap();
    }
    let pod = json!({ "containers": [{ "envFrom": [{ "configMapRef": { "name": "settings" } }] }] });
    let mut web: Value = serde_json::from_str(&app("web", pod, &json!({}))).unwrap();
    web["spec"]["objects"] = json!([{ "apiVersion": "v1", "kind": "Secret", "name": "key" }]);
    let deployment = |container: &Value| {
        let spec = json!({ "template": { "spec": { "containers": [container] } } });
        json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "other" }, "spec": spec })
    };
    let change = json!({ "name": "main", "args": ["patched"] });
    let mut patch = web.clone();
    patch["spec"] =
        json!({ "codecoapp-msspec": [{ "serviceName": "web", "podspec": { "containers": [change] } }] });
    let kustomization = json!({
        "resources": ["web.json", "other.json"],
        "components": ["codeco"],
        "openapi": { "path": "codeco/openapi.json" },
        "configMapGenerator": [{ "name": "settings", "literals": ["a=b"] }],
        "secretGenerator": [{ "name": "key", "literals": ["a=b"] }],
        "images": [{ "name": "docker.io/library/busybox", "newTag": "2" }],
        "replicas": [{ "name": "web", "count": 3 }],
        "patches": [{ "patch": patch.to_string() }, { "patch": deployment(&change).to_string() }],
    });
    let other = deployment(&json!({ "name": "main", "image": "kept" }));
    for (name, content) in [("web.json", web), ("other.json", other), ("kustomization.yaml", kustomization)] {
        std::fs::write(base.join(name), content.to_string()).unwrap();
    }
    let built = cluster.kubectl(&["kustomize", base.to_str().unwrap()], "").unwrap();
    let objects: Vec<Value> =
        serde_yaml_ng::Deserializer::from_str(&built).map(|it| Value::deserialize(it).unwrap()).collect();
    let of_kind = |kind: &str| objects.iter().find(|object| object["kind"] == kind).unwrap();
    let spec = &of_kind("CodecoApp")["spec"];
    let container = &spec["codecoapp-msspec"][0]["podspec"]["containers"][0];
    assert_eq!(container["envFrom"][0]["configMapRef"]["name"], of_kind("ConfigMap")["metadata"]["name"]);
    assert_eq!(spec["objects"][0]["name"], of_kind("Secret")["metadata"]["name"]);
    assert_eq!(spec["placement"]["replicas"], 3);
    assert_eq!([&container["image"], &container["args"][0]], ["docker.io/library/busybox:2", "patched"]);
    // The file replaces kustomize's own schema, so it must know the usual workloads too.
    assert_eq!(of_kind("Deployment")["spec"]["template"]["spec"]["containers"][0]["image"], "kept");
}
