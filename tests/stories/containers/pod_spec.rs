//! The fields of a pod spec in a container, and the walls of `baseline` around it.

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::{BUSYBOX, STEADY, manifest, nodes_of};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_fields_of_a_pod_spec_work_in_containers, members: 4).needs(&MACHINES),
    story!(long_containers_of_a_copy_share_memory_and_get_their_filters, members: 4).needs(&MACHINES),
    story!(long_hooks_and_the_stop_signal_of_an_image_work, members: 4).needs(&MACHINES),
    story!(long_copy_that_writes_too_much_is_evicted, members: 4).needs(&MACHINES),
    story!(long_habits_of_charts_work_and_failures_have_causes, members: 4).needs(&MACHINES),
    story!(long_baseline_keeps_a_container_from_its_node, members: 4).needs(&MACHINES),
];

const STATE: &str = "/var/lib/codeco/agent";

pub(super) fn one_machine() -> Machines {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", STEADY).unwrap();
    machines
}

/// A small container that runs `script`, with further fields.
pub(super) fn shell(name: &str, script: &str, mut fields: Value) -> Value {
    fields["name"] = name.into();
    fields["command"] = json!(["sh", "-c", script]);
    fields["resources"]["requests"] = json!({"cpu": "10m", "memory": "16Mi"});
    if fields["image"].is_null() {
        fields["image"] = BUSYBOX.into();
    }
    fields
}

/// A container that waits until it is asked to stop.
pub(super) fn waiting(fields: Value) -> Value {
    shell("main", "trap 'exit 0' TERM; sleep 1000 & wait", fields)
}

pub(super) fn apply(machines: &Machines, name: &str, pods: &[(&str, Value)], more: &[&str]) {
    let services = pods.iter().map(|(name, pod)| json!({"serviceName": name, "podspec": pod})).collect();
    let file = manifest(machines, name, &services, &json!({}));
    machines.codeco(&[&["apply", "-f", &file], more].concat()).unwrap();
}

pub(super) fn exec(machines: &Machines, replica: &str, line: &str) -> Result<String, String> {
    machines.codeco(&["exec", replica, "--", "sh", "-c", line]).map_err(|error| error.to_string())
}

/// Waits until the events of the fleet have `words`.
pub(super) fn await_event(machines: &Machines, words: &str) {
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

    let in_sidecar = ["exec", "fields/narrow", "-c", "second", "--", "sh", "-c", "echo $CODECO_CONTAINER"];
    assert_eq!(machines.codeco(&in_sidecar).unwrap().trim(), "second");
    let no_bash = crate::stage::codeco(&machines.contexts(), &["exec", "fields/usual", "--", "no-bash"], "");
    let no_bash = no_bash.failed_with_exit_code(127);
    assert!(no_bash.contains("not found") && !no_bash.contains("level="), "{no_bash}");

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

/// Deletes an application, and waits until the node keeps nothing of any copy.
fn delete_and_await_no_trace(machines: &Machines, app: &str) {
    machines.codeco(&["delete", &format!("app/{app}"), "--wait"]).unwrap();
    let traces = format!(
        "cd {STATE}; find . -path './roots/*' -o -path './sandboxes/*' -o -path './guard/scratch/*'; grep -e /scratch/ -e /run/codeco-networks/ /proc/mounts || :"
    );
    until("the copies' files and mounts to be removed", || {
        let left = machines.run("box", &traces).unwrap();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

fn long_containers_of_a_copy_share_memory_and_get_their_filters() {
    let machines = one_machine();
    let no_folders = json!({
        "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}],
    });
    machines
        .run("box", &format!("mkdir {STATE}/seccomp; echo '{no_folders}' > {STATE}/seccomp/own.json"))
        .unwrap();
    let container = |name: &str, profile: Value| {
        let mut container = waiting(json!({
            "securityContext": {"seccompProfile": profile},
            "volumeMounts": [{"name": "frames", "mountPath": "/frames"}],
        }));
        container["name"] = name.into();
        container
    };
    let sysctls =
        [("kernel.shm_rmid_forced", "1"), ("net.ipv4.tcp_fin_timeout", "17"), ("kernel.msgmax", "17")];
    let shared = json!({
        "securityContext": {
            "seccompProfile": {"type": "RuntimeDefault"},
            "sysctls": sysctls.map(|(name, value)| json!({"name": name, "value": value})),
        },
        "volumes": [{"name": "frames", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}],
        "initContainers": [shell("early", "echo early > /dev/shm/note", json!({}))],
        "containers": [
            container("usual", Value::Null),
            container("free", json!({"type": "Unconfined"})),
            container("own", json!({"type": "Localhost", "localhostProfile": "own.json"})),
        ],
    });
    let alone = json!({"containers": [waiting(json!({}))]});
    apply(&machines, "walls", &[("shared", shared), ("alone", alone)], &["--wait"]);
    let seen = |container: &str, line: &str| {
        machines.codeco(&["exec", "walls/shared", "-c", container, "--", "sh", "-c", line]).unwrap()
    };

    let identity = "readlink /proc/1/ns/ipc; hostname";
    assert_eq!(seen("usual", identity), seen("free", identity));
    let ipc = "readlink /proc/1/ns/ipc";
    assert_ne!(seen("usual", ipc), machines.run("box", ipc).unwrap());
    assert_ne!(seen("usual", ipc), exec(&machines, "walls/alone", ipc).unwrap());
    assert_eq!(exec(&machines, "walls/alone", "ls /dev/shm").unwrap(), "");
    seen("usual", "echo frame > /frames/one");
    assert_eq!(seen("free", "cat /dev/shm/note /frames/one; stat -f -c %T /frames"), "early\nframe\ntmpfs\n");
    assert_eq!(seen("free", "echo $(( $(stat -f -c '%b * %S' /frames) ))"), "1048576\n");

    let settings = "cd /proc/sys; cat kernel/shm_rmid_forced net/ipv4/tcp_fin_timeout kernel/msgmax";
    assert_eq!(seen("free", settings), "1\n17\n8192\n");
    assert_eq!(machines.run("box", settings).unwrap(), "0\n60\n8192\n");

    let calls = "exec 2>/dev/null; unshare -U true && echo users; mkdir /new && echo folder; :";
    assert_eq!(
        ["usual", "free", "own"].map(|name| seen(name, calls)),
        ["folder\n", "users\nfolder\n", "users\n"]
    );
    assert_eq!(seen("usual", "grep Seccomp: /proc/1/status"), "Seccomp:\t2\n");

    // runc names a container's keyring after the container.
    let keyrings = machines.run("box", "grep -o '_ses[.][^:]*' /proc/keys | sort -u | wc -l").unwrap();
    assert!(keyrings.trim().parse::<u32>().unwrap() >= 4, "{keyrings}");

    delete_and_await_no_trace(&machines, "walls");
}

fn long_hooks_and_the_stop_signal_of_an_image_work() {
    let machines = one_machine();
    let after_start = |hook: Value| json!({"lifecycle": {"postStart": hook}});
    let command = |script: &str| after_start(json!({"exec": {"command": ["sh", "-c", script]}}));
    let mut held = command("touch /begun; until [ -e /go ]; do sleep 0.1; done; touch /done");
    held["livenessProbe"] =
        json!({"exec": {"command": ["test", "-e", "/done"]}, "failureThreshold": 1, "timeoutSeconds": 10});
    // The server opens its port late, and has no such page.
    let asked = shell(
        "main",
        "sleep 1; exec httpd -f -vv -p 80",
        after_start(json!({"httpGet": {"port": 80, "path": "/warm"}})),
    );
    let trap = "trap 'echo asked by USR1 > /out/signal; exit' USR1; sleep 1000 & wait";
    let polite = shell(
        "main",
        trap,
        json!({"image": "team/polite:1", "volumeMounts": [{"name": "out", "mountPath": "/out"}]}),
    );
    let out = json!({"name": "out", "hostPath": {"path": "/var/lib/out", "type": "DirectoryOrCreate"}});
    let pods = [
        ("held", json!({"containers": [waiting(held)]})),
        ("asked", json!({"terminationGracePeriodSeconds": 1, "containers": [asked]})),
        ("rested", json!({"containers": [waiting(after_start(json!({"sleep": {"seconds": 1}})))]})),
        ("broken", json!({"containers": [waiting(command("echo no database; exit 3"))]})),
        ("polite", json!({"volumes": [out], "containers": [polite]})),
    ];
    apply(&machines, "hooks", &pods, &[]);
    let is_ready = |service: &str| !nodes_of(&machines, &format!("hooks/{service}")).is_empty();
    let await_ready = |service: &str| until(service, || is_ready(service).then_some(()).ok_or(String::new()));

    until("the hook to begin", || exec(&machines, "hooks/held", "test -e /begun"));
    for service in ["asked", "rested", "polite"] {
        await_ready(service);
    }
    assert!(machines.codeco(&["logs", "hooks/asked"]).unwrap().contains("url:/warm"));
    await_event(&machines, "its postStart hook has failed: sh ended with exit status: 3: no database");
    assert!(!is_ready("held") && !is_ready("broken"));
    exec(&machines, "hooks/held", "touch /go").unwrap();
    await_ready("held");
    assert!(!Value::from(machines.listed("events").unwrap()).to_string().contains("livenessProbe"));

    delete_and_await_no_trace(&machines, "hooks");
    assert_eq!(machines.run("box", "cat /var/lib/out/signal").unwrap(), "asked by USR1\n");
}

fn long_copy_that_writes_too_much_is_evicted() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    machines
        .run("box", &format!("mkdir -p {STATE}; mount -t tmpfs -o size=100m,mode=700 disk {STATE}"))
        .unwrap();
    machines.start_agent("box", "edge-1", STEADY).unwrap();
    let pod = |limits: Value, empty_dir: Value| {
        let fields = json!({"resources": {"limits": limits}, "volumeMounts": [{"name": "cache", "mountPath": "/cache"}]});
        json!({"volumes": [{"name": "cache", "emptyDir": empty_dir}], "containers": [waiting(fields)]})
    };
    let limit = || json!({"ephemeral-storage": "2Mi"});
    let pods = [
        ("root", pod(limit(), json!({}))),
        ("sum", pod(limit(), json!({}))),
        ("volume", pod(json!({}), json!({"sizeLimit": "1Mi"}))),
        ("greedy", pod(json!({}), json!({}))),
        ("modest", pod(limit(), json!({}))),
    ];
    apply(&machines, "files", &pods, &["--wait"]);
    exec(&machines, "files/modest", "head -c 1000000 /dev/zero > /kept").unwrap();
    let nearly_all = "head -c $(( $(stat -f -c '%a * %S' /cache) - 4000000 )) /dev/zero > /cache/big";
    for (service, line, reason) in [
        ("root", "head -c 3000000 /dev/zero > /big", "above its ephemeral-storage limit of 2.0 MiB"),
        ("sum", "head -c 1500000 /dev/zero | tee /big > /cache/big", "above the 2.0 MiB of its containers'"),
        ("volume", "head -c 2000000 /dev/zero > /cache/big", "above its sizeLimit of 1.0 MiB"),
        ("greedy", nearly_all, "and the node's disk has only"),
    ] {
        let replica = format!("files/{service}");
        // The container may end before the command has answered.
        let _ = exec(&machines, &replica, line);
        await_event(&machines, reason);
        until("a fresh copy", || exec(&machines, &replica, "test ! -e /big -a ! -e /cache/big"));
    }
    exec(&machines, "files/modest", "test -e /kept").unwrap();
    assert_eq!(machines.run("box", &format!("stat -c %a {STATE}/roots/*modest*")).unwrap(), "700\n");
    delete_and_await_no_trace(&machines, "files");

    let mut writer = shell("main", "head -c 3000000 /dev/zero > /big; exec sleep 1000", json!({}));
    writer["resources"]["limits"] = json!({"ephemeral-storage": "1Mi"});
    apply(&machines, "job", &[("once", json!({"restartPolicy": "Never", "containers": [writer]}))], &[]);
    await_event(&machines, "limit of 1.0 MiB");
    until("the files of the failed job to be removed", || {
        let left = machines.run("box", &format!("ls {STATE}/roots")).unwrap();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    delete_and_await_no_trace(&machines, "job");
}

fn long_habits_of_charts_work_and_failures_have_causes() {
    let machines = one_machine();
    let files =
        "for it in configmaps secrets; do echo $it | install -D -m 644 /dev/stdin $it/default/web/key; done";
    machines.run("box", &format!("cd {STATE}; {files}")).unwrap();
    let from = |name: &str, source: Value| json!({"name": name, "valueFrom": source});
    let chart = json!({
        "volumes": [
            {"name": "config", "configMap": {"name": "web"}},
            {"name": "some", "configMap": {"name": "web", "items": [{"key": "key", "path": "one"}]}},
            {"name": "certs", "secret": {"secretName": "web"}},
            {"name": "host", "hostPath": {"path": "/var/lib/new"}},
        ],
        "containers": [waiting(json!({
            "resources": {"limits": {"memory": "64Mi"}},
            "env": [
                from("MEMORY", json!({"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}})),
                from("COPY", json!({"fieldRef": {"fieldPath": "metadata.uid"}})),
            ],
            "volumeMounts": [
                {"name": "config", "mountPath": "/etc/app"},
                {"name": "certs", "mountPath": "/etc/app/certs"},
                {"name": "some", "mountPath": "/etc/some"},
                {"name": "certs", "mountPath": "/etc/some/two", "subPath": "key"},
                {"name": "host", "mountPath": "/host"},
            ],
        }))],
    });
    apply(&machines, "chart", &[("web", chart)], &["--wait"]);
    let seen = |line: &str| exec(&machines, "chart/web", line).unwrap();
    assert_eq!(
        seen("cd /etc; cat app/key app/certs/key some/one some/two"),
        "configmaps\nsecrets\n".repeat(2)
    );
    assert_eq!(
        machines
            .run("box", &format!("ls {STATE}/configmaps/default/web /var/lib/new | grep -v :"))
            .unwrap()
            .trim(),
        "key"
    );
    assert_eq!(seen("echo $MEMORY ${#COPY}"), "64 36\n");

    let hungry = shell("main", "exec tail /dev/zero", json!({"resources": {"limits": {"memory": "32Mi"}}}));
    let frank =
        shell("main", "echo no licence > /dev/termination-log; exit 4", json!({"image": "team/box:1"}));
    let lacking = waiting(json!({"envFrom": [{"secretRef": {"name": "missing"}}]}));
    let pods = [("hungry", hungry), ("frank", frank), ("lacking", lacking)]
        .map(|(name, it)| (name, json!({"containers": [it]})));
    apply(&machines, "failing", &pods, &[]);
    await_event(&machines, "out of memory; its limit is 32Mi");
    await_event(&machines, "ended with exit status 4; its termination message is: no licence");
    // The node gives `lacking` back, and must not keep its network.
    await_event(&machines, "Rejected");
    machines.codeco(&["delete", "app/chart", "--wait"]).unwrap();
    delete_and_await_no_trace(&machines, "failing");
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
