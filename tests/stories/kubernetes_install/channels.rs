//! Channels between the pods of an installed cluster and the processes of a plain Linux site, `far`.

use std::fs::File;
use std::process::{Child, Command};

use codeco_tests::{IMAGE, program};
use serde_json::{Value, json};

use super::pods::object;
use super::rights::used;
use super::stage::Stage;
use crate::stage::until;

/// A process that is asked to end on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = rustix::process::kill_process(
            rustix::process::Pid::from_child(&self.0),
            rustix::process::Signal::TERM,
        );
        let _ = self.0.wait();
    }
}

fn spawn(stage: &Stage, name: &str, command: &mut Command) -> Running {
    let log = File::create(stage.folder.path().join(format!("{name}.log"))).unwrap();
    Running(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
}

fn start_far_site(stage: &Stage, hub: &str, address: &str) -> Running {
    let token = stage.codeco(&["token", "create", "--cluster", "far", "--founds"]).unwrap();
    let options = format!(
        "agent --name far --runtime process --cluster-label tier=far --hub {hub}:7300 --listen {address}:7400 \
         --http {address}:7401 --api none --stop-workloads-on-exit --state"
    );
    let mut agent = Command::new(program());
    agent.args(options.split(' ')).arg(stage.folder.path().join("far")).env("CODECO_JOIN", token.trim());
    spawn(stage, "far", &mut agent)
}

/// Applies `gate` in the cluster and `back` at `tier`. Each serves its name, and has a channel to the other.
fn apply(stage: &Stage, tier: &str) {
    let service = |name: &str, port: u16, other: &str, other_port: u16| {
        let script = format!(
            "cd /dev/shm && busybox mkdir -p {name}$$ && echo {name} in {tier} >{name}$$/index.html && busybox httpd -p {port} -h {name}$$
             trap 'busybox rm -r {name}$$; exit' TERM
             while :; do busybox timeout 5 busybox wget -qO- $GATE_CHANNEL_HOST:$GATE_CHANNEL_PORT 2>&1; sleep 1; done"
        );
        let container = json!({
            "name": name, "image": IMAGE, "command": ["sh", "-c", script.replace("$$", "$$$$")], "ports": [{ "containerPort": port }],
        });
        json!({
            "serviceName": name, "podspec": { "containers": [container], "terminationGracePeriodSeconds": 2 },
            "serviceChannels": [{ "channelName": other, "otherService": { "serviceName": other, "port": other_port } }],
        })
    };
    let place = |tier: &str| json!({ "partitionPolicy": "autonomous", "clusterSelector": { "tier": tier } });
    let app = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": "across" },
        "spec": {
            "codecoapp-msspec": [service("gate", 9101, "back", 9102), service("back", 9102, "gate", 9101)],
            "placement": { "services": { "gate": place("edge"), "back": place(tier) } },
        },
    });
    let file = stage.folder.path().join("across.json");
    std::fs::write(&file, app.to_string()).unwrap();
    stage.codeco(&["apply", "--wait", "-f", file.to_str().unwrap()]).unwrap();
}

/// Makes the agents of a cluster with simulated nodes write and delete an `EndpointSlice`.
pub(super) fn use_the_rights_for_slices(stage: &Stage, hub: &str) {
    let _far = start_far_site(stage, hub, &stage.addresses.for_pod(7).to_string());
    let await_use = |verb: &str| {
        let right = ("discovery.k8s.io".to_owned(), "endpointslices".to_owned(), verb.to_owned());
        until(verb, || {
            used(&stage.cluster, "agents", "codeco-node-agent")
                .contains(&right)
                .then_some(())
                .ok_or_else(String::new)
        });
    };
    apply(stage, "far");
    await_use("create");
    await_use("list");
    stage.codeco(&["delete", "app/across", "--wait"]).unwrap();
    await_use("delete");
}

/// Sends requests both ways through a real kube-proxy, from a forged pod, and after the receiver has moved in.
pub(super) fn carry_requests(stage: &Stage, hub: &str, node: &str) {
    let mut proxy = Command::new(stage.tools.program("kube-proxy"));
    // The zeros leave the machine's settings for connection tracking alone.
    proxy.args([
        "--proxy-mode=nftables",
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
    ]);
    proxy.args([
        "--conntrack-tcp-timeout-close-wait=0",
        "--oom-score-adj=0",
        "--hostname-override",
        node,
        "--kubeconfig",
    ]);
    let _proxy = spawn(stage, "kube-proxy", proxy.arg(stage.cluster.kubeconfig()));
    let _far = start_far_site(stage, hub, "10.97.0.2");
    apply(stage, "far");
    let kubectl =
        |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).map_err(|e| e.to_string());
    let gate =
        || -> Value { object(&stage.cluster, &["pods", "-l", "serviceName=gate"])["items"][0].clone() };
    // The test bed has no DNS, so the Service is called at its address.
    let call = |pod: &str| {
        let address = kubectl(&["get", "service", "back", "-o=jsonpath={.spec.clusterIP}"], "")?;
        kubectl(
            &[
                "exec",
                pod,
                "--",
                "busybox",
                "timeout",
                "20",
                "busybox",
                "wget",
                "-qO-",
                &format!("{address}:9102"),
            ],
            "",
        )
    };
    let await_answer = |expected: &str| {
        until(expected, || {
            let answer = call(gate()["metadata"]["name"].as_str().unwrap())?;
            if answer.trim() == expected { Ok(()) } else { Err(answer) }
        });
    };
    await_answer("back in far");
    let created = |kind: &str, label: &str| {
        let time = &object(&stage.cluster, &[kind, "-l", label])["items"][0]["metadata"]["creationTimestamp"];
        time.as_str().unwrap().to_owned()
    };
    assert!(
        created("endpointslices", "kubernetes.io/service-name=back") < created("pods", "serviceName=gate"),
        "a sender's pod is made after the way to its agent"
    );
    until("the process has an answer of the pod", || {
        let log = stage.codeco(&["logs", "across/back-0"])?;
        if log.contains("gate in far") { Ok(()) } else { Err(log) }
    });

    let forged = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "forged", "labels": gate()["metadata"]["labels"] },
        "spec": { "nodeName": node, "containers": [{ "name": "main", "image": IMAGE }], "terminationGracePeriodSeconds": 0 },
    });
    kubectl(&["create", "-f", "-"], &forged.to_string()).unwrap();
    kubectl(&["wait", "--for=condition=Ready", "pod/forged", "--timeout=90s"], "").unwrap();
    let refusal = call("forged").unwrap_err();
    assert!(refusal.contains("reset"), "{refusal}");
    kubectl(&["delete", "pod", "forged"], "").unwrap();

    apply(stage, "edge");
    await_answer("back in edge");
    assert!(object(&stage.cluster, &["service", "back"])["spec"]["selector"].is_object());
    apply(stage, "far");
    await_answer("back in far");
    stage.codeco(&["delete", "app/across", "--wait"]).unwrap();
}
