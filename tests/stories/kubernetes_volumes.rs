//! A stateful application on real nodes. The story plays a provisioner of the kind of local-path, which makes
//! a folder on the node that the claim names.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use codeco_protocol::api::ENV_APP;
use codeco_tests::{CONTAINERS, IMAGE, PodEvent, PodLog, Story, kubernetes, story};
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use crate::kubernetes_guard::{GuardStage, fenced_app, processes};
use crate::kubernetes_install::documents;
use crate::stage::{until, workspace};

pub(crate) const STORIES: &[Story] = &[
    story!(stateful_application_stays_with_its_volume_and_under_its_guard, members: 8).needs(&CONTAINERS),
    story!(stateful_set_gets_claims_that_outlive_it, members: 8).needs(&CONTAINERS),
];

const CLAIM: &str = "
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-path}
provisioner: example.com/local-path
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: local-path, resources: {requests: {storage: 1Gi}}}
";

/// A fenced application with `volume` at `/data`, to which each copy adds a line.
fn with_volume(app: &str, volume: &str) -> String {
    fenced_app(app, None)
        .replace("hostNetwork: true", &format!("hostNetwork: true\n      volumes: [{{name: data, {volume}}}]"))
        .replace("command: [/bin/sh, -c, '", "volumeMounts: [{name: data, mountPath: /data}]\n        command: [/bin/sh, -c, 'echo >>/data/starts; ")
}

impl GuardStage {
    fn kubectl(&self, arguments: &[&str]) -> String {
        self.cluster.kubectl(arguments, "").unwrap()
    }

    fn await_description(&self, app: &str, wanted: &str) {
        until(&format!("`describe` says {wanted:?}"), || {
            let text = self.fleet.codeco(&["describe", &format!("app/{app}")]).map_err(|e| e.to_string())?;
            if text.contains(wanted) { Ok(()) } else { Err(text) }
        });
    }

    fn await_selected_node(&self) -> String {
        let path = r"-o=jsonpath={.metadata.annotations.volume\.kubernetes\.io/selected-node}";
        until("the claim names a node", || {
            Some(self.kubectl(&["get", "pvc", "data", path]))
                .filter(|node| !node.is_empty())
                .ok_or_else(String::new)
        })
    }

    fn provision(&self, node: &str, folder: &Path) {
        let on_node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] });
        let uid = self.kubectl(&["get", "pvc", "data", "-o=jsonpath={.metadata.uid}"]);
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "made" },
            "spec": {
                "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"], "storageClassName": "local-path",
                "claimRef": { "namespace": "default", "name": "data", "uid": uid },
                "hostPath": { "path": folder, "type": "DirectoryOrCreate" },
                "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
            },
        });
        self.cluster.kubectl(&["create", "-f", "-"], &volume.to_string()).unwrap();
    }

    /// Starts a pod that mounts the runtime's socket as the chart's guard does. Returns the path by which this
    /// machine reaches the socket that the pod sees.
    fn mount_socket_as_the_chart(&self, node: &str, socket: &Path) -> String {
        let values = format!("hubs={{hub:7300}},guard.enabled=true,guard.criSocket={}", socket.display());
        let mut helm = Command::new(kubernetes().program("helm"));
        let rendered =
            helm.arg("template").arg(workspace("deploy/helm/node-agent")).args(["--set", &values]).output();
        let objects = documents(&String::from_utf8(rendered.unwrap().stdout).unwrap());
        let pod = &objects.iter().find(|object| object["metadata"]["name"] == "codeco-guard").unwrap()["spec"]
            ["template"]["spec"];
        let named = |list: &Value, name: &str| {
            list.as_array().unwrap().iter().find(|item| item["name"] == name).cloned().unwrap()
        };
        let guard = &pod["containers"][0];
        let env = json!([{ "name": ENV_APP, "value": "mounter" }, { "name": "CODECO_FENCING_TOKEN", "value": "none" }]);
        let container = json!({ "name": "a", "image": IMAGE, "env": env, "volumeMounts": [named(&guard["volumeMounts"], "cri")] });
        let mounter = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "mounter" },
            "spec": { "nodeName": node, "hostNetwork": true, "containers": [container], "volumes": [named(&pod["volumes"], "cri")] },
        });
        self.cluster.kubectl(&["create", "-f", "-"], &mounter.to_string()).unwrap();
        let (_, pid) = until("the pod runs", || processes("mounter").pop_first().ok_or_else(String::new));
        format!("/proc/{pid}/root{}", guard["args"].as_array().unwrap().last().unwrap().as_str().unwrap())
    }
}

fn stateful_application_stays_with_its_volume_and_under_its_guard() {
    let mut stage = GuardStage::start();
    let folder = stage.folder.path().join("volume");
    let await_starts = |count: usize| {
        until(&format!("{count} copies have written to the volume"), || {
            let starts = std::fs::read(folder.join("starts")).unwrap_or_default().len();
            if starts == count { Ok(()) } else { Err(starts.to_string()) }
        });
    };
    // Only the events of a pod tell that its Secret lacks a key.
    stage.kubectl(&["create", "secret", "generic", "empty"]);
    stage.apply(
        "sealed",
        &with_volume("sealed", "secret: {secretName: empty, items: [{key: forgotten, path: a}]}"),
    );
    stage.apply("store", &with_volume("store", "persistentVolumeClaim: {claimName: data}"));
    stage.await_description("store", "persistentvolumeclaim \"data\" not found");
    stage.cluster.kubectl(&["create", "-f", "-"], CLAIM).unwrap();

    // The provisioner has no room on the first node, and makes the volume on the second.
    let full = stage.await_selected_node();
    stage.await_description("store", "waits for the volume of claim data");
    stage.kubectl(&["annotate", "pvc", "data", "volume.kubernetes.io/selected-node-"]);
    stage.await_description("store", &format!("cannot make its volume on {full}"));
    let node = stage.await_selected_node();
    stage.provision(&node, &folder);
    await_starts(1);
    stage.await_description("sealed", "non-existent secret key: forgotten");
    stage.fleet.codeco(&["delete", "app/sealed"]).unwrap();

    // The other node cannot reach the volume, so the replica waits for its drained node.
    stage.kubectl(&["drain", &node, "--timeout=90s"]);
    stage.await_description("store", "claim data cannot be reached from");
    stage.kubectl(&["uncordon", &node]);
    await_starts(2);
    let (_, agent) = stage.await_single_copy("store");

    let socket = stage.mount_socket_as_the_chart(&node, &stage.nodes[agent - 1].containers().socket());
    let before = processes("store");
    stage.nodes[agent - 1].containers_mut().restart().unwrap();
    UnixStream::connect(&socket).expect("a pod of the chart reaches the restarted runtime");
    assert_eq!(processes("store"), before);

    // The guard still ends the pod of a node that is cut off, and has its containers killed first.
    kill_process(stage.agent_pid(agent), Signal::STOP).unwrap();
    let ended = codeco_tests::until("the guard has the runtime kill the pod", || {
        let (left, log) = (processes("store"), stage.nodes[agent - 1].containers().log());
        if left.is_empty() && log.contains("with timeout 0 (s)") {
            Ok(())
        } else {
            Err(format!("{left:?}\n{log}"))
        }
    });
    kill_process(stage.agent_pid(agent), Signal::CONT).unwrap();
    ended.unwrap();
    await_starts(3);

    let log = PodLog::read(&stage.cluster.audit_log()).unwrap();
    for (_, pod, event) in log.0.iter().filter(|(_, pod, _)| pod.contains("store")) {
        assert!(
            !matches!(event, PodEvent::Created { node: other, .. } if *other != node),
            "{pod}: {event:?}"
        );
    }
}

fn stateful_set_gets_claims_that_outlive_it() {
    let stage = GuardStage::start();
    let create = |object: Value| stage.cluster.kubectl(&["create", "-f", "-"], &object.to_string()).unwrap();
    create(json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": "local" },
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    }));
    let size = json!({ "storage": "1Gi" });
    let folders = ["a", "b"].map(|name| {
        let folder = stage.folder.path().join(name);
        create(json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
            "spec": {
                "capacity": size, "accessModes": ["ReadWriteOnce"], "storageClassName": "local",
                "hostPath": { "path": folder, "type": "DirectoryOrCreate" },
            },
        }));
        folder
    });
    let container = json!({
        "name": "db", "image": IMAGE, "command": ["/bin/sh", "-c", "echo $POD >/data/name; exec sleep 1000"],
        "env": [{ "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } }],
        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
    });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": "local", "resources": { "requests": size } });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "db", "namespace": "new" },
        "spec": {
            "replicas": 2, "serviceName": "peers", "podManagementPolicy": "Parallel",
            "template": { "spec": { "hostNetwork": true, "terminationGracePeriodSeconds": 1, "containers": [container] } },
            "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }],
        },
    });
    stage.apply("db", &set.to_string());
    until("each replica has written to its own volume", || {
        let mut names =
            folders.each_ref().map(|it| std::fs::read_to_string(it.join("name")).unwrap_or_default());
        names.sort();
        if names == ["db-0\n", "db-1\n"] { Ok(()) } else { Err(format!("{names:?}")) }
    });
    let host = "-o=jsonpath={.items[0].spec.hostname}.{.items[0].spec.subdomain}";
    assert_eq!(
        stage.kubectl(&["get", "pods", "-n=new", "-l=apps.kubernetes.io/pod-index=1", host]),
        "db-1.peers"
    );
    assert_eq!(stage.kubectl(&["get", "services", "-n=new", "-o=name"]), "");

    stage.fleet.codeco(&["delete", "app/db", "-n", "new", "--wait"]).unwrap();
    let fields = "-o=jsonpath={.items[*].metadata.name}{..ownerReferences}{..deletionTimestamp}";
    assert_eq!(stage.kubectl(&["get", "pvc", "-n=new", fields]), "data-db-0 data-db-1");
}
