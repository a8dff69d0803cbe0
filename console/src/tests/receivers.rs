//! The warnings of `apply` and `plan` about channels to other applications.

use serde_json::{Value, json};

use super::fixture::Fixture;

fn app(name: &str, channels: &Value) -> Value {
    let container = json!({"name": "c", "image": "i", "ports": [{"containerPort": 80}]});
    let service =
        json!({"serviceName": "sink", "podspec": {"containers": [container]}, "serviceChannels": channels});
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": [service]},
    })
}

fn sender(to_app: &str, service: &str, port: u16) -> Value {
    let receiver = json!({"appName": to_app, "serviceName": service, "port": port});
    app("job", &json!([{"channelName": "data", "otherService": receiver}]))
}

/// Returns the reasons that a command gives for channels that lead nowhere.
fn lacks(fixture: &Fixture, command: &str, text: &str) -> String {
    let stderr = fixture.run_with(&[command, "-f", "-"], text).stderr;
    assert!(!stderr.contains("error") && !stderr.contains("not checked"), "{stderr}");
    let start = "warning: channel data of app/job has no receiver now: ";
    stderr.lines().filter_map(|line| line.strip_prefix(start)).collect()
}

#[test]
fn channel_is_judged_by_the_applications_that_follow_it() {
    let fixture = Fixture::new();
    fixture.fleet.manifests.lock().unwrap().clear();
    for (first, expected) in [
        (sender("store", "sink", 80), ""),
        (sender("stoer", "sink", 80), r#"no app stoer is known in namespace default; did you mean "store"?"#),
        (sender("store", "snk", 80), r#"app store has no service snk; did you mean "sink"?"#),
        (sender("store", "sink", 81), "store/sink does not declare 81 as a containerPort"),
    ] {
        let text = format!("---\n{first}\n---\n{}", app("store", &json!([])));
        for command in ["plan", "apply"] {
            assert_eq!(lacks(&fixture, command, &text), expected, "{command}");
        }
    }
}

#[test]
fn channel_is_judged_by_the_application_that_the_fleet_has() {
    let fixture = Fixture::new();
    *fixture.fleet.manifests.lock().unwrap() = vec![app("store", &json!([]))];
    assert_eq!(lacks(&fixture, "apply", &sender("store", "sink", 80).to_string()), "");
    let lack = lacks(&fixture, "apply", &sender("store", "sink", 81).to_string());
    assert_eq!(lack, "store/sink does not declare 81 as a containerPort");
}
