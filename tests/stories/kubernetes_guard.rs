//! Fenced pods on real nodes: a kubelet that keeps running without its agent, containerd and runc, and the
//! guard that stops the pods before the lease expires.
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_protocol::api::{ENV_APP, ENV_FENCING_TOKEN};
use codeco_protocol::checkpoint::{ENV_CHECKPOINT, ENV_CHECKPOINT_FRESH};
use codeco_tests::{CONTAINERS, Story, story};
use codeco_tests::{Fleet, FleetShape, IMAGE, Lease, RealNode, kubernetes, never, program};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

pub(crate) const STORIES: &[Story] =
    &[story!(fenced_pods_need_a_guard_and_end_within_their_lease, members: 8).needs(&CONTAINERS)];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Short };
/// Timeout of every wait, sized for a busy machine. It is not an assertion on timing.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// Pause between two process scans, so that guard and kubelet get enough CPU to act in time.
const PAUSE: Duration = Duration::from_millis(10);

/// A manifest with one fenced replica, pinned to `node` if given.
pub(crate) fn fenced_app(app: &str, node: Option<&str>) -> String {
    let selector = node.map(|node| format!("nodeSelector: {{kubernetes.io/hostname: {node}}}"));
    format!(
        "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {app}}}
spec:
  codecoapp-msspec:
  - serviceName: main
    podspec:
      {}
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: {IMAGE}
        command: [/bin/sh, -c, 'sleep 1000000 & wait']
        resources: {{requests: {{cpu: 100m, memory: 16Mi}}}}
  placement: {{replicas: 1, partitionPolicy: fence}}
",
        selector.unwrap_or_default()
    )
}

/// Reads an environment variable of a process.
fn env_variable(pid: i32, name: &str) -> Option<String> {
    let environ = std::fs::read(format!("/proc/{pid}/environ")).ok()?;
    let mut entries = environ.split(|byte| *byte == 0);
    let found = entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
    Some(String::from_utf8_lossy(found).into_owned())
}

/// Fencing token and process id of each process of an application.
pub(crate) fn processes(app: &str) -> BTreeSet<(String, i32)> {
    let token_and_pid = |pid: i32| {
        (env_variable(pid, ENV_APP)? == app).then_some((env_variable(pid, ENV_FENCING_TOKEN)?, pid))
    };
    let pids = std::fs::read_dir("/proc").unwrap().flatten();
    pids.filter_map(|entry| token_and_pid(entry.file_name().to_str()?.parse().ok()?)).collect()
}

fn tokens(app: &str) -> BTreeSet<String> {
    processes(app).into_iter().map(|(token, _)| token).collect()
}

/// The running containers of an application, identified by mount namespace because a restarted container
/// keeps its token. Namespace ids are reused.
fn containers(app: &str) -> BTreeSet<std::path::PathBuf> {
    let mount_namespace = |(_, pid): (String, i32)| std::fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
    processes(app).into_iter().filter_map(mount_namespace).collect()
}

pub(crate) struct GuardStage {
    pub(crate) fleet: Fleet,
    // The real nodes, of agents 1 and 2. Agent `n` runs on `nodes[n - 1]`.
    pub(crate) nodes: [RealNode; 2],
    pub(crate) cluster: Cluster,
    pub(crate) folder: TempDir,
}

impl GuardStage {
    /// Starts a cluster whose first node is simulated and has no guard; the other two are real.
    pub(crate) fn start() -> Self {
        let tools = kubernetes();
        let folder = codeco_tests::folder("codeco-guard-").unwrap();
        let mut cluster = Cluster::start(&tools, &folder.path().join("cluster"), "test").unwrap();
        cluster.install_crds().unwrap();
        let name = "node-1".to_owned();
        cluster
            .add_nodes(&[KwokNode { name, labels: vec![], cpu: "4".into(), memory: "8Gi".into() }])
            .unwrap();
        // Stop kwok, the kubelet simulator, which would otherwise take over the real nodes too.
        cluster.kill(KubernetesComponent::Kwok);
        let real = |name| RealNode::start(&tools, &cluster, folder.path(), name).unwrap();
        let nodes = [real("node-2"), real("node-3")];
        let kubeconfig = cluster.kubeconfig();
        let fleet = Fleet::start_placed(SHAPE, false, |local| {
            local.run_pods("edge-1", &kubeconfig);
            for (index, node) in nodes.iter().enumerate() {
                local.add_agent_args(
                    index + 1,
                    [std::ffi::OsString::from("--cri-socket"), node.containers().socket().into_os_string()],
                );
            }
        })
        .unwrap();
        Self { fleet, nodes, cluster, folder }
    }

    pub(crate) fn apply(&self, app: &str, manifest: &str) {
        let file = self.fleet.write_manifest(app, manifest).unwrap();
        self.fleet.codeco(&["apply", "-f", &file]).unwrap();
    }

    /// Waits for the single copy. Returns its token and the index of its agent.
    pub(crate) fn await_single_copy(&self, app: &str) -> (String, usize) {
        let found = self.fleet.until("one copy runs, and its agent knows", |fleet| {
            let running = tokens(app);
            let replicas = fleet.replicas().map_err(|e| e.to_string())?;
            let known = replicas.iter().find(|replica| {
                replica.app.as_str() == app
                    && replica.token.as_ref().is_some_and(|token| running.contains(token))
            });
            let node = known.and_then(|replica| replica.node.as_ref()).map(ToString::to_string);
            match (running.len(), node) {
                (1, Some(node)) => Ok((running.into_iter().next().unwrap(), node)),
                (_, node) => Err(format!("{running:?} on {node:?}")),
            }
        });
        let (token, node) = found.unwrap();
        let agents = self.fleet.local.agents();
        (token, agents.iter().position(|agent| node.ends_with(&agent.name)).unwrap())
    }

    /// Polls until another copy runs, asserting that two never run at once. Returns the time from `since`
    /// until the old copy ended.
    fn watch_move(&self, app: &str, old_token: &str, since: Instant) -> Duration {
        let mut ended = None;
        loop {
            let running = tokens(app);
            never("two copies of what may run once", (running.len() > 1).then_some(&running));
            if !running.contains(old_token) && ended.is_none() {
                ended = Some(since.elapsed());
            }
            if running.iter().any(|token| token != old_token) {
                return ended.unwrap();
            }
            assert!(since.elapsed() < WAIT_TIMEOUT, "{running:?} runs\n{}", self.fleet.logs());
            std::thread::sleep(PAUSE);
        }
    }

    pub(crate) fn agent_pid(&self, agent: usize) -> Pid {
        Pid::from_raw(i32::try_from(self.fleet.local.agents()[agent].pid().unwrap()).unwrap()).unwrap()
    }

    /// The process id of an agent's active guard, as opposed to a standby guard, which waits to take over.
    fn guard_of(&self, agent: usize) -> Option<Pid> {
        let folder = self.fleet.local.agents()[agent].state.join("guard").display().to_string();
        let active_guard = |(pid, line): (u32, String)| {
            (line.contains("--cri") && !line.contains("--standby")).then_some(pid)
        };
        let pid = codeco_tests::processes_mentioning(&folder).into_iter().find_map(active_guard)?;
        Pid::from_raw(i32::try_from(pid).unwrap())
    }

    /// Starts a standby guard, as a separate container would.
    fn standby(&self, index: usize) -> Standby {
        let agent = &self.fleet.local.agents()[index];
        let mut arguments: Vec<OsString> = ["guard", "--standby", "--state"].map(Into::into).into();
        arguments.extend([agent.state.join("guard").into(), "--node".into(), agent.name.clone().into()]);
        arguments.extend(["--cri".into(), self.nodes[index - 1].containers().socket().into()]);
        Standby(Command::new(program()).args(arguments).stdout(Stdio::null()).spawn().unwrap())
    }
}

struct Standby(Child);

impl Drop for Standby {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn fenced_pods_need_a_guard_and_end_within_their_lease() {
    let mut stage = GuardStage::start();
    let lease = stage.fleet.lease();
    // A node without a guard is rejected with a reason, before any pod is created.
    stage.apply("unguarded", &fenced_app("unguarded", Some("node-1")));
    let explanation = stage.fleet.until("`explain` gives the reason", |fleet| {
        let text = fleet.codeco(&["explain", "app/unguarded"]).map_err(|e| e.to_string())?;
        if text.contains("may run once only") { Ok(text) } else { Err(text) }
    });
    println!("{}", explanation.unwrap());
    assert_eq!(stage.cluster.kubectl(&["get", "pods", "-o", "name"], "").unwrap(), "");

    // A user force-deletes the pod: the API server forgets it at once, while the kubelet still grants the
    // grace period.
    let slow_to_stop = fenced_app("patient", None).replace("PeriodSeconds: 1", "PeriodSeconds: 8");
    stage.apply("patient", &slow_to_stop);
    let (_, agent) = stage.await_single_copy("patient");
    let node = stage.fleet.local.agents()[agent].name.clone();
    stage.cluster.kubectl(&["cordon", &node], "").unwrap();
    // `first` holds the token and id of each process of the old pod.
    let (first, deleted_at) = (processes("patient"), Instant::now());
    let pod = ["-l", "app.kubernetes.io/name=patient"];
    stage
        .cluster
        .kubectl(&[&["delete", "pod", "--force", "--grace-period=0"][..], &pod].concat(), "")
        .unwrap();
    loop {
        let copies = containers("patient");
        never("two copies after a pod was deleted by force", (copies.len() > 1).then_some(&copies));
        let now = processes("patient");
        if now.is_disjoint(&first) && !now.is_empty() {
            break;
        }
        if deleted_at.elapsed() > WAIT_TIMEOUT {
            let pods = stage.cluster.kubectl(&["describe", "pods"], "").unwrap();
            panic!("no pod replaces it\n{pods}\n{}", stage.fleet.logs());
        }
        std::thread::sleep(PAUSE);
    }
    println!("pod deleted by force: the next one ran {:?} later", deleted_at.elapsed());
    stage.cluster.kubectl(&["uncordon", &node], "").unwrap();
    stage.fleet.codeco(&["delete", "app/patient"]).unwrap();

    // The checkpoint that a container writes when it stops is passed to the next copy.
    let checkpoint_script =
        r#"trap "printf seven > $CODECO_CHECKPOINT_FILE; exit 0" TERM; sleep 1000000 & wait"#;
    stage.apply("heir", &fenced_app("heir", None).replace("sleep 1000000 & wait", checkpoint_script));
    let (first, agent) = stage.await_single_copy("heir");
    let node = format!("edge-1/{}", stage.fleet.local.agents()[agent].name);
    stage.fleet.codeco(&["drain", &node]).unwrap();
    let checkpoint = stage.fleet.until("the next copy runs", |_| {
        let next = processes("heir").into_iter().find(|(token, _)| *token != first);
        let (_, pid) = next.ok_or("none")?;
        Ok([ENV_CHECKPOINT, ENV_CHECKPOINT_FRESH].map(|name| env_variable(pid, name)))
    });
    assert_eq!(checkpoint.unwrap(), [Some("seven".to_owned()), Some("true".to_owned())]);
    stage.fleet.codeco(&["uncordon", &node]).unwrap();
    stage.fleet.codeco(&["delete", "app/heir"]).unwrap();

    // The agent is stopped with SIGSTOP, while the kubelet keeps running.
    stage.apply("once", &fenced_app("once", None));
    let (first, agent) = stage.await_single_copy("once");
    let fault_start = Instant::now();
    kill_process(stage.agent_pid(agent), Signal::STOP).unwrap();
    let ended = stage.watch_move("once", &first, fault_start);
    println!("agent stopped: its pod had ended after {ended:?} of {lease:?}");
    assert!(ended < lease);
    kill_process(stage.agent_pid(agent), Signal::CONT).unwrap();

    // The agent is killed while the container runtime hangs.
    let (second, second_agent) = stage.await_single_copy("once");
    assert_ne!(second_agent, agent);
    stage
        .fleet
        .until("the first node's pod is removed", |_| {
            let pods =
                stage.cluster.kubectl(&["get", "pods", "-o", "name"], "").map_err(|e| e.to_string())?;
            if pods.lines().count() == 1 { Ok(()) } else { Err(pods) }
        })
        .unwrap();
    let fault_start = Instant::now();
    stage.nodes[second_agent - 1].containers().freeze(true);
    stage.fleet.local.kill_agent(second_agent);
    let ended = stage.watch_move("once", &second, fault_start);
    println!("agent killed, containerd stopped: its pod had ended after {ended:?} of {lease:?}");
    assert!(ended < lease);
    stage.nodes[second_agent - 1].containers().freeze(false);
    stage.fleet.local.start_agent(second_agent).unwrap();
    stage.fleet.local.wait_agent(second_agent).unwrap();

    // The agent replaces a guard that dies, without disturbing the workload.
    let (third, agent) = stage.await_single_copy("once");
    let before = processes("once");
    let guard = stage.guard_of(agent).unwrap();
    kill_process(guard, Signal::KILL).unwrap();
    stage
        .fleet
        .until("there is another guard", |_| {
            stage.guard_of(agent).filter(|now| *now != guard).map(drop).ok_or_else(|| "none".into())
        })
        .unwrap();

    // Agent and guard die together: the standby guard knows the lease and enforces it.
    let _standby = stage.standby(agent);
    let fault_start = Instant::now();
    kill_process(stage.guard_of(agent).unwrap(), Signal::KILL).unwrap();
    assert_eq!(processes("once"), before);
    stage.fleet.local.kill_agent(agent);
    let ended = stage.watch_move("once", &third, fault_start);
    println!("agent and guard killed: its pod had ended after {ended:?} of {lease:?}");
    assert!(ended < lease && ended > lease / 5, "the pod ends near the lease's expiry");
    stage.fleet.local.start_agent(agent).unwrap();
    stage.fleet.local.wait_agent(agent).unwrap();

    // A container that exits is restarted in a new pod.
    let (fourth, agent) = stage.await_single_copy("once");
    let before = processes("once");
    for (_, pid) in &before {
        // The second process may have exited with the first.
        let _ = kill_process(Pid::from_raw(*pid).unwrap(), Signal::KILL);
    }
    stage
        .fleet
        .until("it is started again", |_| {
            let now = processes("once");
            let is_new = !now.is_empty() && now.is_disjoint(&before);
            if is_new && now.iter().all(|(token, _)| *token == fourth) {
                Ok(())
            } else {
                Err(format!("{now:?}"))
            }
        })
        .unwrap();

    // Agent and runtime fail right after the restart, before the guard can have learned of the new processes.
    let fault_start = Instant::now();
    stage.nodes[agent - 1].containers().freeze(true);
    stage.fleet.local.kill_agent(agent);
    let ended = stage.watch_move("once", &fourth, fault_start);
    println!("the same faults right after a restart: its pod had ended after {ended:?} of {lease:?}");
    assert!(ended < lease);
}
