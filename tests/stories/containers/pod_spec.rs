//! The fields of a pod spec in a container, and the walls of `baseline` around it.

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::{BUSYBOX, STEADY, manifest};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_fields_of_a_pod_spec_work_in_containers, members: 4).needs(&MACHINES),
    story!(long_baseline_keeps_a_container_from_its_node, members: 4).needs(&MACHINES),
];

const STATE: &str = "/var/lib/codeco/agent";

fn one_machine() -> Machines {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", STEADY).unwrap();
    machines
}

/// A small container that runs `script`, with further fields.
fn shell(name: &str, script: &str, mut fields: Value) -> Value {
    fields["name"] = name.into();
    fields["command"] = json!(["sh", "-c", script]);
    fields["resources"]["requests"] = json!({"cpu": "10m", "memory": "16Mi"});
    if fields["image"].is_null() {
        fields["image"] = BUSYBOX.into();
    }
    fields
}

/// A container that waits until it is asked to stop.
fn waiting(fields: Value) -> Value {
    shell("main", "trap 'exit 0' TERM; sleep 1000 & wait", fields)
}

fn apply(machines: &Machines, name: &str, pods: &[(&str, Value)], more: &[&str]) {
    let services = pods.iter().map(|(name, pod)| json!({"serviceName": name, "podspec": pod})).collect();
    let file = manifest(machines, name, &services, &json!({}));
    machines.codeco(&[&["apply", "-f", &file], more].concat()).unwrap();
}

fn exec(machines: &Machines, replica: &str, line: &str) -> Result<String, String> {
    machines.codeco(&["exec", replica, "--", "sh", "-c", line]).map_err(|error| error.to_string())
}

/// Waits until the events of the fleet have `words`.
fn await_event(machines: &Machines, words: &str) {
    until(words, || {
        let events = Value::from(machines.listed("events").map_err(|error| error.to_string())?).to_string();
        if events.contains(words) { Ok(()) } else { Err(events) }
    });
}

fn long_fields_of_a_pod_spec_work_in_containers() {
    let machines = one_machine();
    let files = "mkdir -p claims/default/data; install -D -m 600 /dev/stdin secrets/default/db/key";
    machines.run("box", &format!("cd {STATE}; echo private | (set -e; {files})")).unwrap();
    let shared = json!({"volumeMounts": [{"name": "shared", "mountPath": "/new/shared"}]});
    let mut sidecar = shared.clone();
    sidecar["restartPolicy"] = "Always".into();
    sidecar["startupProbe"] =
        json!({"exec": {"command": ["grep", "second", "/new/shared/order"]}, "timeoutSeconds": 10});
    let narrow = json!({
        "hostname": "narrow",
        "terminationGracePeriodSeconds": 1,
        "securityContext": {"fsGroup": 77, "supplementalGroups": [78]},
        "volumes": [
            {"name": "shared", "emptyDir": {}},
            {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "db", "secret": {"secretName": "db"}},
        ],
        "initContainers": [
            shell("first", "echo first >> /new/shared/order", shared.clone()),
            shell("second", "echo second >> /new/shared/order; exec sleep 1000", sidecar),
            shell("third", "echo third >> /new/shared/order", shared),
        ],
        "containers": [waiting(json!({
            "image": "team/box:1",
            "env": [{"name": "OWN", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            "resources": {"limits": {"memory": "64Mi"}},
            "securityContext": {
                "readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false,
                "capabilities": {"drop": ["ALL"], "add": ["KILL"]},
            },
            "volumeMounts": [
                {"name": "shared", "mountPath": "/new/shared"},
                {"name": "data", "mountPath": "/data", "subPath": "own"},
                {"name": "db", "mountPath": "/etc/db-key", "subPath": "key"},
            ],
        }))],
    });
    let alive = json!({"exec": {"command": ["test", "!", "-e", "/ill"]}, "periodSeconds": 1, "failureThreshold": 1, "timeoutSeconds": 10});
    let usual = json!({"containers": [waiting(json!({"livenessProbe": alive}))]});
    let wide = json!({
        "hostNetwork": true, "hostPID": true, "hostIPC": true,
        "containers": [waiting(json!({"securityContext": {"privileged": true}}))],
    });
    apply(&machines, "fields", &[("narrow", narrow), ("usual", usual), ("wide", wide)], &["--wait"]);
    let seen = |service: &str, line: &str| exec(&machines, &format!("fields/{service}"), line).unwrap();

    assert_eq!(seen("narrow", "cat /new/shared/order /etc/db-key"), "first\nsecond\nthird\nprivate\n");
    assert_eq!(seen("narrow", "id -u; id -G; hostname; echo $HOME"), "1000\n1000 77 78\nnarrow\n/srv\n");
    assert_eq!(seen("narrow", "touch /data/new /dev/shm/new; stat -c %g /data/new"), "77\n");
    assert!(seen("narrow", "touch /srv/new 2>&1; :").contains("Read-only"));
    assert_eq!(seen("narrow", "ip -o address | grep -c \" $OWN/\""), "1\n");
    let rights = "grep -E 'CapBnd|NoNewPrivs' /proc/1/status";
    assert_eq!(seen("narrow", rights), "CapBnd:\t0000000000000020\nNoNewPrivs:\t1\n");
    let limit = "cd /sys/fs/cgroup; cat memory.max 2>/dev/null || cat memory/memory.limit_in_bytes";
    assert_eq!(seen("narrow", limit), "67108864\n");

    let namespaces = "for kind in net ipc pid; do readlink /proc/self/ns/$kind; done";
    assert_eq!(seen("wide", namespaces), machines.run("box", namespaces).unwrap());
    assert_eq!(seen("usual", rights), "CapBnd:\t00000000a80425fb\nNoNewPrivs:\t0\n");
    // The container may end before the command has answered.
    let _ = exec(&machines, "fields/usual", "touch /ill");
    await_event(&machines, "test ended with");
    until("a fresh root", || exec(&machines, "fields/usual", "test ! -e /ill"));

    let missing = json!({"containers": [{"name": "main", "image": BUSYBOX, "command": ["apt-get"]}]});
    apply(&machines, "missing", &[("tool", missing)], &[]);
    await_event(&machines, "executable file not found");

    for app in ["app/fields", "app/missing"] {
        machines.codeco(&["delete", app, "--wait"]).unwrap();
    }
    until("the containers' files to be removed", || {
        let left = machines.run("box", &format!("find {STATE}/roots {STATE}/sandboxes -mindepth 1")).unwrap();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

fn long_baseline_keeps_a_container_from_its_node() {
    let machines = one_machine();
    let rules = json!({"apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "FleetRules", "namespaces": [{"names": ["*"]}]});
    let file = machines.folder().join("rules.json");
    std::fs::write(&file, rules.to_string()).unwrap();
    machines.codeco(&["rules", "apply", "-f", file.to_str().unwrap()]).unwrap();
    machines.run("box", "mkdir /etc/of-node; echo private > /etc/of-node/key").unwrap();

    // An init container, which is root, plants links at which the node then mounts.
    let plant =
        "ln -s /etc/of-node /v/out; ln -s ../../../../../../../../etc/of-node /v/up; ln -s /dev /v/dev";
    let pod = |mount: Value| {
        let volume = json!({"name": "v", "mountPath": "/v"});
        json!({
            "volumes": [{"name": "v", "emptyDir": {}}, {"name": "w", "emptyDir": {}}],
            "initContainers": [shell("plant", plant, json!({"volumeMounts": [volume]}))],
            "containers": [waiting(json!({"volumeMounts": [volume, mount], "workingDir": "/v/up/work"}))],
        })
    };
    apply(
        &machines,
        "inside",
        &[("main", pod(json!({"name": "w", "mountPath": "/v/out/mount"})))],
        &["--wait"],
    );
    let seen = |line: &str| exec(&machines, "inside/main", line).unwrap();
    assert_eq!(seen("id -u; ls /etc/of-node"), "0\nmount\nwork\n");
    // These are the usual capabilities without NET_RAW.
    assert_eq!(seen("grep CapEff /proc/self/status"), "CapEff:\t00000000a80405fb\n");
    // The numbers are those of /dev/full, which every container has, and of /dev/loop-control.
    let opens = "mknod /v/a c 1 7; mknod /v/b c 10 237; for it in a b; do true 2>/dev/null < /v/$it && echo $it; done; :";
    assert_eq!(seen(opens), "a\n");

    let pods = [
        ("source", pod(json!({"name": "v", "mountPath": "/w", "subPath": "out"}))),
        ("target", pod(json!({"name": "w", "mountPath": "/v/dev"}))),
    ];
    apply(&machines, "outside", &pods, &[]);
    await_event(&machines, "it leaves its volume");
    await_event(&machines, "allows no volume over or in /dev");
    assert_eq!(machines.run("box", "ls /etc/of-node").unwrap(), "key\n");
}
