//! Jobs on real nodes: their retries, their deadline, and a sidecar that outlives the work.

use codeco_tests::{CONTAINERS, IMAGE, PodEvent, PodLog, Story, story};
use serde_json::{Value, json};

use crate::kubernetes_guard::GuardStage;
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(job_gets_pods_only_within_its_limit_and_its_deadline, members: 8).needs(&CONTAINERS)];

/// Number of retries that no run with a deadline reaches.
const MANY: usize = 100;

fn container(name: &str, script: &str) -> Value {
    json!({ "name": name, "image": IMAGE, "command": ["/bin/sh", "-c", script] })
}

fn job(app: &str, script: &str, retries: usize, mut pod: Value) -> String {
    pod["restartPolicy"] = "Never".into();
    pod["hostNetwork"] = true.into();
    // The first node has no kubelet.
    pod["nodeSelector"] = json!({ "kubernetes.io/hostname": "node-2" });
    pod["terminationGracePeriodSeconds"] = 1.into();
    pod["containers"] = json!([container("main", script)]);
    let services = json!([{ "serviceName": "main", "podspec": pod }]);
    let spec = json!({ "codecoapp-msspec": services, "placement": { "backoffLimit": retries } });
    json!({ "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": app }, "spec": spec })
        .to_string()
}

fn job_gets_pods_only_within_its_limit_and_its_deadline() {
    let stage = GuardStage::start();
    let mut sidecar = container("proxy", "sleep 1000000 & wait");
    sidecar["restartPolicy"] = "Always".into();
    stage.apply("flaky", &job("flaky", "exit 3", 1, json!({})));
    stage.apply("late", &job("late", "exit 3", MANY, json!({ "activeDeadlineSeconds": 8 })));
    stage.apply("helped", &job("helped", "exit 0", 1, json!({ "initContainers": [sidecar] })));

    for (app, result, pods) in [
        ("flaky", "BackoffLimitExceeded", 2..=2),
        ("late", "DeadlineExceeded", 1..=MANY),
        ("helped", "Succeeded", 1..=1),
    ] {
        until(&format!("the run of {app} is {result}"), || {
            let runs =
                stage.fleet.codeco(&["get", "runs", &format!("app/{app}")]).map_err(|e| e.to_string())?;
            if runs.contains(result) { Ok(()) } else { Err(runs) }
        });
        let log = PodLog::read(&stage.cluster.audit_log()).unwrap();
        let created = log
            .0
            .iter()
            .filter(|(_, pod, event)| pod.contains(app) && matches!(event, PodEvent::Created { .. }));
        let count = created.count();
        assert!(pods.contains(&count), "{app} has had {count} pods");
    }
}
