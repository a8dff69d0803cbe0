//! The parts of the stories in `kubernetes` that act as a delivery tool does: they read an object's status, and rely
//! on the object as the only writer.

use std::path::Path;

use codeco_console::kubernetes::Cluster;
use codeco_tests::Fleet;
use serde_json::{Value, json};

pub(crate) fn app(name: &str, mut pod: Value, placement: &Value) -> String {
    pod["containers"][0]["name"] = "main".into();
    pod["containers"][0]["image"] = "docker.io/library/busybox:1.37".into();
    pod["containers"][0]["command"] = json!(["sleep", "1000000"]);
    pod["containers"][0]["resources"] = json!({ "requests": { "cpu": "10m", "memory": "16Mi" } });
    let spec =
        json!({ "codecoapp-msspec": [{ "serviceName": name, "podspec": pod }], "placement": placement });
    json!({ "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name }, "spec": spec })
        .to_string()
}

pub(crate) fn plain_pod() -> Value {
    json!({ "containers": [{}] })
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>(), "").unwrap()
}

fn apply(cluster: &Cluster, manifest: &str) {
    cluster.kubectl(&["apply", "-f", "-"], manifest).unwrap();
}

/// Returns the conditions of an object's present generation that delivery tools read, and then its message.
fn verdict(cluster: &Cluster, name: &str) -> String {
    let object: Value =
        serde_json::from_str(&kubectl(cluster, &format!("get codecoapp {name} -o json"))).unwrap();
    let status = &object["status"];
    if status["observedGeneration"] != object["metadata"]["generation"] {
        return "not observed".to_owned();
    }
    let conditions =
        status["conditions"].as_array().unwrap().iter().skip(1).filter(|it| it["type"] != "Healthy");
    let words: Vec<String> = conditions.map(|it| format!("{}={}", it["type"], it["status"])).collect();
    format!("{}: {}", words.join(" ").replace('"', ""), status["errorMsg"].as_str().unwrap_or_default())
}

/// Waits for exactly these conditions, with `words` in the message.
pub(crate) fn await_verdict(fleet: &Fleet, cluster: &Cluster, name: &str, conditions: &str, words: &str) {
    let awaited = fleet.until(&format!("{name} is {conditions}: {words}"), |_| {
        let found = verdict(cluster, name);
        assert!(
            !(conditions.contains("Stalled") && found.starts_with("Ready=True")),
            "{name} must not count as ready on its way to {conditions}"
        );
        if found.starts_with(&format!("{conditions}:")) && found.contains(words) {
            Ok(())
        } else {
            Err(found)
        }
    });
    awaited.unwrap();
    await_same_health(fleet, cluster, name);
}

/// Waits until the condition `Healthy` shows the health of `codeco get apps`, if the object has been accepted.
fn await_same_health(fleet: &Fleet, cluster: &Cluster, name: &str) {
    let path = r#"jsonpath={.status.conditions[?(@.type=="Healthy")].reason}"#;
    let awaited = fleet.until(&format!("the object {name} has its application's health"), |fleet| {
        let shown = kubectl(cluster, &format!("get codecoapp {name} -o {path}"));
        let apps = fleet.apps().unwrap_or_default();
        match apps
            .iter()
            .find(|app| app.name.as_str() == name && app.object.is_some())
            .and_then(|app| app.health)
        {
            Some(health) if health.label() != shown => Err(format!("{shown:?} instead of {health:?}")),
            _ => Ok(()),
        }
    });
    awaited.unwrap();
}

fn await_event(fleet: &Fleet, cluster: &Cluster, name: &str, reason: &str, words: &str) {
    let awaited = fleet.until(&format!("{name} has the event {reason}"), |_| {
        let events = kubectl(
            cluster,
            &format!("get events --field-selector involvedObject.name={name},reason={reason}"),
        );
        if events.contains(words) { Ok(()) } else { Err(events) }
    });
    awaited.unwrap();
}

/// The API server refuses the pods of a change, and then those of a first version.
pub(crate) fn refused_pods_stall_in_the_api_servers_words(fleet: &Fleet, cluster: &Cluster) {
    let impatient = json!({ "rollout": { "waves": ["100%"], "progressDeadline": "2s" } });
    apply(cluster, &app("shop", plain_pod(), &json!({})));
    await_verdict(fleet, cluster, "shop", "Ready=True", "");
    let long_port = json!({ "containers": [{ "ports": [{ "containerPort": 80, "name": "this-name-is-far-too-long" }] }] });
    apply(cluster, &app("shop", long_port, &impatient));

    kubectl(cluster, "create quota none --hard=pods=0 --scopes=Terminating");
    // Only pods with a deadline count for this quota.
    let limited = json!({ "containers": [{}], "restartPolicy": "Never", "activeDeadlineSeconds": 3600 });
    apply(cluster, &app("limited", limited, &impatient));
    // The API server also refuses the port's name as the target of the Service.
    for (name, further, words) in
        [("shop", " ObjectsSynced=False", "no more than 15 characters"), ("limited", "", "quota")]
    {
        await_verdict(fleet, cluster, name, &format!("Ready=False Stalled=True{further}"), words);
        await_event(fleet, cluster, name, "Rejected", words);
    }
    apply(cluster, &app("shop", plain_pod(), &json!({})));
    await_verdict(fleet, cluster, "shop", "Ready=True", "");
    kubectl(cluster, "delete codecoapp shop limited --timeout=90s");
}

/// A taken Service name, a changed Secret and a deletion each show on the object, and its scale is always there.
pub(crate) fn object_shows_what_its_replicas_do_not(fleet: &Fleet, cluster: &Cluster) {
    kubectl(cluster, "create service clusterip till --tcp=80");
    kubectl(cluster, "create secret generic till --from-literal=KEY=1");
    let container = json!({ "ports": [{ "containerPort": 80 }], "envFrom": [{ "secretRef": { "name": "till", "optional": true } }] });
    let mut manifest: Value =
        serde_json::from_str(&app("till", json!({ "containers": [container] }), &json!({}))).unwrap();
    manifest["spec"].as_object_mut().unwrap().remove("placement");
    apply(cluster, &manifest.to_string());
    let taken = "the cluster has its own Service till";
    await_verdict(fleet, cluster, "till", "Ready=False Reconciling=True ObjectsSynced=False", taken);
    kubectl(cluster, "delete service till");
    await_verdict(fleet, cluster, "till", "Ready=True", "");

    let scale = || kubectl(cluster, "get codecoapp till --subresource=scale -o=jsonpath={.spec.replicas}");
    assert_eq!(scale(), "1");
    manifest["spec"]["placement"] = json!({ "each": "cluster" });
    cluster.kubectl(&["apply", "--dry-run=server", "-f", "-"], &manifest.to_string()).unwrap();

    kubectl(cluster, r#"patch secret till -p {"stringData":{"KEY":"2"}}"#);
    await_verdict(
        fleet,
        cluster,
        "till",
        "Ready=False Reconciling=True",
        "an object that it uses has changed",
    );
    await_verdict(fleet, cluster, "till", "Ready=True", "");

    let hold = |finalizers: Value| {
        for pod in kubectl(cluster, "get pods -l app.kubernetes.io/name=till -o name").lines() {
            kubectl(
                cluster,
                &format!(
                    "patch {pod} --type=merge -p {}",
                    json!({ "metadata": { "finalizers": finalizers } })
                ),
            );
        }
    };
    hold(json!(["example.com/hold"]));
    kubectl(cluster, "delete codecoapp till --wait=false");
    await_verdict(
        fleet,
        cluster,
        "till",
        "Ready=False Reconciling=True",
        "once its replicas have stopped in: edge-1",
    );
    hold(Value::Null);
    kubectl(cluster, "wait --for=delete codecoapp/till --timeout=90s");
}

/// The story plays the kubelet that ends the pods of two jobs.
pub(crate) fn jobs_end_as_complete_or_failed(fleet: &Fleet, cluster: &Cluster) {
    let jobs = [
        ("good", "Succeeded", 0, "Ready=True Complete=True"),
        ("bad", "Failed", 3, "Ready=False Stalled=True Failed=True"),
    ];
    for (name, ..) in jobs {
        apply(cluster, &app(name, json!({ "containers": [{}], "restartPolicy": "Never" }), &json!({})));
    }
    for (name, phase, code, conditions) in jobs {
        await_verdict(fleet, cluster, name, "Ready=False Reconciling=True", "has not ended");
        let pod = kubectl(cluster, &format!("get pods -l app.kubernetes.io/name={name} -o name"));
        let container = json!({
            "name": "main", "image": "a", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "terminated": { "exitCode": code } },
        });
        let status = json!({ "status": { "phase": phase, "containerStatuses": [container] } });
        kubectl(cluster, &format!("patch {} --subresource=status --type=merge -p {status}", pod.trim()));
        await_verdict(fleet, cluster, name, conditions, "");
    }
    kubectl(cluster, "wait --for=condition=Complete codecoapp/good --timeout=60s");
    kubectl(cluster, "delete codecoapp good bad --timeout=90s");
}

/// The hub restarts while no agent runs. `name` is a ready application.
pub(crate) fn unheard_replicas_are_unknown(fleet: &mut Fleet, cluster: &Cluster, name: &str) {
    let agents = 0..fleet.local.agents().len();
    fleet.local.kill_hub();
    agents.clone().for_each(|agent| fleet.local.kill_agent(agent));
    fleet.local.start_hub().unwrap();
    await_verdict(fleet, cluster, name, "Ready=Unknown", "");
    agents.clone().for_each(|agent| fleet.local.start_agent(agent).unwrap());
    agents.for_each(|agent| fleet.local.wait_agent(agent).unwrap());
    await_verdict(fleet, cluster, name, "Ready=True", "");
}

fn restart_hub(fleet: &mut Fleet, kubeconfig: &Path, content: &Value) {
    fleet.local.kill_hub();
    std::fs::write(kubeconfig, content.to_string()).unwrap();
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
}

fn wanted_of(fleet: &Fleet, name: &str) -> Option<u32> {
    fleet.apps().unwrap().iter().find(|app| app.name.as_str() == name).map(|app| app.replicas_wanted)
}

/// The hub restarts with a `kubeconfig` by which the API server's certificate is wrong, and then with a good one.
pub(crate) fn object_is_the_only_writer_unless_bypassed(
    fleet: &mut Fleet,
    cluster: &Cluster,
    kubeconfig: &Path,
) {
    let manifest = app("owned", plain_pod(), &json!({ "replicas": 1 }));
    apply(cluster, &app("owned", json!({ "containers": [{ "args": ["1"] }] }), &json!({})));
    apply(cluster, &app("gone", plain_pod(), &json!({})));
    await_verdict(fleet, cluster, "owned", "Ready=True", "");
    apply(cluster, &manifest);
    await_verdict(fleet, cluster, "owned", "Ready=True", "");
    await_verdict(fleet, cluster, "gone", "Ready=True", "");
    let file = fleet.write_manifest("owned", &manifest).unwrap();
    let scale = ["scale", "app/owned", "--replicas", "2"];
    let assert_refusals = |fleet: &Fleet| {
        for command in
            [&["apply", "-f", &file][..], &scale, &["rollback", "app/owned"], &["delete", "app/owned"]]
        {
            let refusal = fleet.codeco_at_hub(command).unwrap_err().to_string();
            assert!(refusal.contains("kubectl -n default edit codecoapp owned"), "{refusal}");
        }
        let described = fleet.codeco_at_hub(&["describe", "app/owned"]).unwrap();
        assert!(described.contains("the CodecoApp object default/owned"), "{described}");
    };
    assert_refusals(fleet);
    let repinned = fleet.codeco_at_hub(&["repin", "app/owned"]).unwrap();
    assert!(repinned.contains("unchanged"), "pins are no part of the object: {repinned}");

    let good: Value = serde_yaml_ng::from_str(&std::fs::read_to_string(kubeconfig).unwrap()).unwrap();
    let mut bad = good.clone();
    bad["clusters"][0]["cluster"]["tls-server-name"] = "wrong.example".into();
    restart_hub(fleet, kubeconfig, &bad);
    assert_refusals(fleet);
    let diagnosed = fleet.until("the check and the log name the certificate", |fleet| {
        let checks = fleet.output_of(&["doctor"]).map_err(|error| error.to_string())?.to_lowercase();
        let log = std::fs::read_to_string(fleet.local.log_path("hub")).unwrap();
        let has = |text: &str, start: &str| {
            text.lines().any(|it| it.contains(start) && it.contains("wrong.example"))
        };
        if has(&checks, "failed") && has(&log, "cannot watch") { Ok(()) } else { Err(checks) }
    });
    diagnosed.unwrap();

    let bypass = ["--bypass-object", "the cluster is down"];
    for command in [&scale[..], &["delete", "app/gone"]] {
        let command = [command, &bypass].concat();
        // A home that has just started may still be asking its keepers.
        fleet
            .until("the bypass", |fleet| fleet.codeco_at_hub(&command).map_err(|it| it.to_string()))
            .unwrap();
    }
    restart_hub(fleet, kubeconfig, &good);
    let bypassed = "Ready=False Stalled=True Bypassed=True";
    // The objects still have the status from before the outage.
    kubectl(cluster, "wait --for=condition=Bypassed codecoapp/owned codecoapp/gone --timeout=90s");
    await_verdict(fleet, cluster, "owned", bypassed, "the cluster is down");
    await_verdict(fleet, cluster, "gone", bypassed, "was deleted");
    assert_eq!([wanted_of(fleet, "owned"), wanted_of(fleet, "gone")], [Some(2), None]);

    apply(cluster, &app("owned", plain_pod(), &json!({ "replicas": 3 })));
    kubectl(cluster, "annotate codecoapp gone codeco.he-codeco.eu/reapply=1");
    for (name, wanted) in [("owned", 3), ("gone", 1)] {
        await_verdict(fleet, cluster, name, "Ready=True", "");
        assert_eq!(wanted_of(fleet, name), Some(wanted));
    }
}
