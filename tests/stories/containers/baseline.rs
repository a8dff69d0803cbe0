//! A team that is held to `baseline` tries each field of a pod spec that the runtime reads. The test `walls::fields`
//! of the agent keeps this list complete.

use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::manifest;
use super::pod_spec::{apply, await_event, exec, one_machine, shell, waiting};

pub(crate) const STORIES: &[Story] =
    &[story!(long_baseline_refuses_for_containers_what_it_refuses_for_pods, members: 4).needs(&MACHINES)];

/// Prints the parts of a machine or a container that an allowed field changes.
const SETTINGS: &str = "hostname; cat /etc/hosts /etc/resolv.conf /proc/sys/net/ipv4/tcp_fin_timeout";

fn pod(mut fields: Value, container: Value) -> Value {
    fields["containers"] = Value::from(vec![waiting(container)]);
    fields
}

/// Returns a pod spec for each control of the standard, with the field that its refusal names.
fn forbidden() -> Vec<(Value, &'static str)> {
    let of_pod = |fields| pod(fields, json!({}));
    let of_container = |fields| pod(json!({}), fields);
    let of_context = |context: Value| of_container(json!({"securityContext": context}));
    let first = shell("first", "true", json!({"securityContext": {"privileged": true}}));
    let target = json!({"host": "127.0.0.1", "port": 1});
    vec![
        (of_pod(json!({"hostNetwork": true})), "hostNetwork"),
        (of_pod(json!({"hostPID": true})), "hostPID"),
        (of_pod(json!({"hostIPC": true})), "hostIPC"),
        (of_pod(json!({"volumes": [{"name": "v", "hostPath": {"path": "/run"}}]})), "hostPath"),
        (
            of_pod(json!({"securityContext": {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}})),
            "sysctls[0]",
        ),
        (of_pod(json!({"initContainers": [first]})), "initContainers[0].securityContext.privileged"),
        (
            of_container(json!({"ports": [{"containerPort": 80, "hostPort": 80, "hostIP": "127.0.0.1"}]})),
            "hostPort",
        ),
        (of_container(json!({"livenessProbe": {"tcpSocket": target}})), "tcpSocket.host"),
        (of_container(json!({"lifecycle": {"postStart": {"httpGet": target}}})), "httpGet.host"),
        (of_context(json!({"privileged": true})), "privileged"),
        (of_context(json!({"capabilities": {"add": ["SYS_ADMIN"]}})), "capabilities.add[0]"),
        (of_context(json!({"capabilities": {"add": ["NET_RAW"]}})), "capabilities.add[0]"),
        (of_context(json!({"procMount": "Unmasked"})), "procMount"),
        (of_context(json!({"seccompProfile": {"type": "Unconfined"}})), "seccompProfile"),
        (of_context(json!({"appArmorProfile": {"type": "Unconfined"}})), "appArmorProfile"),
        (of_context(json!({"seLinuxOptions": {"type": "spc_t"}})), "seLinuxOptions"),
    ]
}

/// Returns a pod spec with the fields that the standard allows, at their widest.
fn allowed() -> Value {
    let kinds = ["secret", "config", "projected", "empty"];
    let mounts = kinds.map(|name| json!({"name": name, "mountPath": format!("/in/{name}")}));
    let key = json!({"secretKeyRef": {"name": "own", "key": "key"}});
    let container = json!({
        "env": [{"name": "KEY", "valueFrom": key}], "volumeMounts": mounts,
        "readinessProbe": {"exec": {"command": ["test", "-e", "/etc/version"]}, "timeoutSeconds": 10},
        "securityContext": {
            "runAsUser": 0, "runAsGroup": 0, "runAsNonRoot": false, "allowPrivilegeEscalation": true,
            "readOnlyRootFilesystem": false, "capabilities": {"drop": ["ALL"], "add": ["CHOWN"]},
        },
    });
    json!({
        "containers": [waiting(container)],
        "hostname": "team",
        "hostAliases": [{"ip": "192.0.2.9", "hostnames": ["alias"]}],
        "dnsPolicy": "None",
        "dnsConfig": {"nameservers": ["192.0.2.254"], "searches": ["team.test"], "options": [{"name": "rotate"}]},
        "securityContext": {
            "fsGroup": 0, "supplementalGroups": [0],
            "sysctls": [{"name": "net.ipv4.tcp_fin_timeout", "value": "17"}],
        },
        "volumes": [
            {"name": "secret", "secret": {"secretName": "own", "defaultMode": 0o777}},
            {"name": "config", "configMap": {"name": "own"}},
            {"name": "projected", "projected": {"sources": [{"secret": {"name": "own"}}]}},
            {"name": "empty", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
        ],
    })
}

fn long_baseline_refuses_for_containers_what_it_refuses_for_pods() {
    let machines = one_machine();
    apply(&machines, "older", &[("main", pod(json!({"hostPID": true}), json!({})))], &["--wait"]);
    let rules = json!({"apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "FleetRules", "namespaces": [{"names": ["*"]}]});
    let file = machines.folder().join("rules.json");
    std::fs::write(&file, rules.to_string()).unwrap();
    machines.codeco(&["rules", "apply", "-f", file.to_str().unwrap()]).unwrap();

    for (pod, field) in forbidden() {
        let file =
            manifest(&machines, "refused", &json!([{"serviceName": "main", "podspec": pod}]), &json!({}));
        let refusal = machines.codeco(&["apply", "-f", &file]).unwrap_err().to_string();
        assert!(refusal.contains("baseline, which forbids") && refusal.contains(field), "{refusal}");
    }

    let files =
        "for kind in secrets configmaps; do echo own | install -D /dev/stdin $kind/default/own/key; done";
    machines.run("box", &format!("cd /var/lib/codeco/agent; {files}")).unwrap();
    let of_node = machines.run("box", SETTINGS).unwrap();
    apply(&machines, "allowed", &[("main", allowed())], &["--wait"]);
    let seen = |line: &str| exec(&machines, "allowed/main", line).unwrap();
    let settings = seen(SETTINGS);
    assert!(["team\n", "alias", "team.test", "\n17\n"].iter().all(|it| settings.contains(it)), "{settings}");
    assert_eq!(
        seen("cat /in/*/key; grep CapBnd /proc/self/status"),
        "own\nown\nown\nCapBnd:\t0000000000000001\n"
    );
    assert_eq!(machines.run("box", SETTINGS).unwrap(), of_node);

    machines.say("an application that is older than the rules does not start again");
    machines.bed(&["off", "box"]).unwrap();
    machines.bed(&["on", "box"]).unwrap();
    await_event(&machines, "forbids hostPID");
}
