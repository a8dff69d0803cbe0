//! The charts on a real kubelet: images from `deploy/images/pack`, containerd, a pod network,
//! volumes, service accounts and kube-proxy.

use std::process::Command;

use codeco_console::kubernetes::KubernetesComponent;
use codeco_tests::netlab::OwnNetwork;
use codeco_tests::{POD_NETWORKS, RealNode, Story, processes_mentioning, program, story, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::life::{import_access, install, store_join_token};
use super::pods::object;
use super::stage::{Stage, deploy};
use crate::console_server::Page;
use crate::kubernetes_guard::{fenced_app, processes};

pub(crate) const STORIES: &[Story] =
    &[story!(images_run_by_their_charts_and_the_guard_needs_no_runtime, members: 8).needs(&POD_NETWORKS)];

/// The API server finds a kubelet by the name of its node.
const NODE: &str = "localhost";

fn import_image(stage: &Stage, node: &RealNode, name: &str) {
    let (link, archive) = (stage.folder.path().join(name), stage.folder.path().join("image.tar"));
    std::os::unix::fs::symlink(program(), &link).unwrap();
    let tag = format!("{name}:{}", env!("CARGO_PKG_VERSION"));
    let mut pack = Command::new("sh");
    pack.args(["-c", r#"umask 077 && exec "$@""#, "sh"]).arg(deploy("images/pack"));
    assert!(pack.arg(link).arg(tag).arg(&archive).status().unwrap().success());
    node.containers().import(&archive).unwrap();
}

/// Adds a local volume for the hub. Unlike a `hostPath`, the kubelet gives it to the pod's group.
fn add_volume(stage: &Stage) {
    let folder = stage.folder.path().join("volume");
    std::fs::create_dir(&folder).unwrap();
    let volume = format!(
        "
apiVersion: v1
kind: PersistentVolume
metadata: {{name: disk}}
spec:
  capacity: {{storage: 1Gi}}
  accessModes: [ReadWriteOnce]
  local: {{path: {}}}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{{matchExpressions: [{{key: kubernetes.io/hostname, operator: Exists}}]}}]
",
        folder.display()
    );
    stage.cluster.kubectl(&["apply", "-f", "-"], &volume).unwrap();
}

/// The agent's process, as opposed to its guard's, which has arguments.
fn agent_pid(stage: &Stage) -> Pid {
    let pod =
        object(&stage.cluster, &["-n", "codeco", "pods", "-l", "app.kubernetes.io/name=codeco-node-agent"]);
    let id = pod["items"][0]["status"]["containerStatuses"][0]["containerID"].as_str().unwrap();
    let in_container = |(pid, _): &(u32, String)| {
        let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        groups.contains(id.trim_start_matches("containerd://"))
    };
    let found: Vec<_> = processes_mentioning("/codeco-agent").into_iter().filter(in_container).collect();
    assert_eq!(found.len(), 1, "the agent uses the guard of the other pod: {found:?}");
    Pid::from_raw(found[0].0.try_into().unwrap()).unwrap()
}

/// Adds the console to the hub's release, and signs in at it. `access` is what the hub has printed.
fn console_runs_in_its_pod(stage: &Stage, access: &str, hub: &str) {
    let access: Value = serde_json::from_str(access).unwrap();
    // This cluster has no DNS, so the hub is named by its pod's address.
    let values = json!({"console": {
        "enabled": true, "publicUrl": "https://console.example.org/fleet", "ingress": {"enabled": true},
        "ca": access["ca"], "server": format!("https://{hub}:7443"),
    }});
    let file = stage.folder.path().join("console.json");
    std::fs::write(&file, values.to_string()).unwrap();
    install(stage, "hub", "codeco", &["--values", file.to_str().unwrap()]);
    let pods =
        object(&stage.cluster, &["-n", "codeco", "pods", "-l", "app.kubernetes.io/name=codeco-hub-console"]);
    let address = format!("{}:7480", pods["items"][0]["status"]["podIP"].as_str().unwrap());
    let mut page = Page {
        address: address.parse().unwrap(),
        host: "console.example.org".to_owned(),
        key: String::new(),
    };
    let session = page.post("fleet/console/session", &json!({"token": access["token"]})).json();
    page.key = session["key"].as_str().unwrap().to_owned();
    assert_eq!(page.get("fleet/api/v1/whoami").json()["role"], "admin");
}

fn images_run_by_their_charts_and_the_guard_needs_no_runtime() {
    let network = OwnNetwork::enter().unwrap();
    let mut stage = Stage::start(0);
    stage.cluster.kill(KubernetesComponent::Kwok);
    let port = stage.cluster.mount_tokens().unwrap();
    network.route_service("10.96.0.1:443".parse().unwrap(), port).unwrap();
    stage.cluster.start_component(KubernetesComponent::Scheduler).unwrap();
    let mut node = RealNode::start(&stage.tools, &stage.cluster, stage.folder.path(), NODE).unwrap();
    node.containers_mut().add_pod_network(&network).unwrap();
    for name in ["codeco-hub", "codeco-agent", "codeco"] {
        import_image(&stage, &node, name);
    }
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();

    add_volume(&stage);
    install(&stage, "hub", "codeco", &["--create-namespace"]);
    let access =
        kubectl(&["-n", "codeco", "exec", "codeco-hub-0", "--", "/codeco-hub", "--print-access"], "");
    let hub = kubectl(&["-n", "codeco", "get", "pod", "codeco-hub-0", "-o=jsonpath={.status.podIP}"], "");
    import_access(&stage, access.as_bytes(), &hub);
    console_runs_in_its_pod(&stage, &access, &hub);
    store_join_token(&stage, "codeco");
    let values = format!(
        "hubs={{{hub}:7300}},stateFolder={},guard.enabled=true,guard.criSocket={},settings.CODECO_LEASE_MS=5000,\
         settings.CODECO_CLUSTER_LABELS=tier=edge",
        stage.folder.path().join("agent").display(),
        node.containers().socket().display(),
    );
    // This node has no control groups for pods. Kubelet 1.36 then panics in `doPodResizeAction` when a container
    // with resources follows an init container.
    let no_resources = "resources.requests=null,resources.limits=null";
    install(&stage, "node-agent", "codeco", &["--set", &values, "--set", no_resources]);

    // The replica runs as root, so only a guard with capabilities can signal it.
    kubectl(&["apply", "-f", "-"], &fenced_app("imaged", None).replace("      hostNetwork: true\n", ""));
    let wait_ready = || kubectl(&["wait", "--for=condition=Ready", "codecoapp/imaged", "--timeout=120s"], "");
    wait_ready();
    let before = processes("imaged");
    assert!(!before.is_empty());

    // A guard hands the pod over in an update, and when its own pod is deleted.
    let guards = ["-n", "codeco", "daemonset/codeco-guard"];
    kubectl(&[&["rollout", "restart"], &guards[..]].concat(), "");
    kubectl(&[&["rollout", "status", "--timeout=120s"], &guards[..]].concat(), "");
    kubectl(
        &["-n", "codeco", "delete", "pods", "-l", "app.kubernetes.io/name=codeco-guard", "--timeout=120s"],
        "",
    );
    assert_eq!(processes("imaged"), before);
    let checks = stage.codeco(&["doctor", "-o", "json"]).unwrap_or_else(|printed| printed);
    assert!(!checks.contains("takes no fence replicas"), "{checks}");

    let agent = agent_pid(&stage);
    node.containers().freeze(true);
    kill_process(agent, Signal::STOP).unwrap();
    let ended = until("the guard has killed the replica", || {
        let running = processes("imaged");
        if running.is_empty() { Ok(()) } else { Err(format!("{running:?}")) }
    });
    ended.unwrap();
    node.containers().freeze(false);
    kill_process(agent, Signal::KILL).unwrap();
    let restarted = until("the agent's next container runs the replica again", || {
        let running = processes("imaged");
        if running.is_empty() {
            Err(stage.codeco(&["explain", "app/imaged"]).unwrap_or_else(|e| e))
        } else {
            Ok(())
        }
    });
    restarted.unwrap();
    let explained = until("an event says why the guard ended the pod", || {
        let events = stage.codeco(&["get", "events"])?;
        if events.contains("LeaseExpired") { Ok(()) } else { Err(events) }
    });
    explained.unwrap();
    wait_ready();

    super::channels::carry_requests(&stage, &hub, NODE);
}
