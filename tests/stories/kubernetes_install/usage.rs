//! Learned use on real kubelets, in time-lapse. The agents have only the rights of their chart, and the kubelets
//! check them. The hub is dead throughout, and the lead is killed once.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use codeco_console::kubernetes::KubernetesComponent;
use codeco_protocol::api::{List, Quantity as _, ReplicaUsageView};
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::{MIB, Use};
use codeco_tests::{CONTAINERS, Fleet, FleetShape, IMAGE, Lease, RealNode, Story, story};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::pods::object;
use super::rights::used;
use super::stage::{Stage, deploy};
use crate::kubernetes_guard::processes;
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(pods_are_measured_resized_in_place_and_evicted_when_they_grow, members: 8).needs(&CONTAINERS)];

const ACCOUNT: &str = "codeco-node-agent";
/// The founder is the only voter of two nodes, so it always leads.
const LEAD: usize = 0;
const HOME: usize = 1;
const NODE_SIZE: Use = Use { cpu: MilliCpu(1_000), memory: Bytes(640 * MIB) };
/// The time over which `get usage` is compared with the kernel.
const COMPARISON: Duration = Duration::from_secs(6);
/// A kubelet samples a pod ever more seldom while nothing in it changes.
const DOZE: &str = "while :; do sleep 0.4; done";

struct Site {
    fleet: Fleet,
    _nodes: [RealNode; 2],
    stage: Stage,
}

/// Returns a command that holds this much memory: `dd` waits for ever to write its buffer.
fn hold(mebibytes: u32) -> String {
    format!("{{ busybox dd if=/dev/zero bs={mebibytes}M count=1 | sleep 1000000 & }}")
}

/// Grants the rights of the chart, and returns a kubeconfig that has only those.
fn chart_account(stage: &Stage) -> PathBuf {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    let chart = deploy("helm/node-agent");
    let render =
        ["template", ACCOUNT, chart.to_str().unwrap(), "-n", "codeco", "--set", "hubs={192.0.2.1:7300}"];
    kubectl(&["create", "namespace", "codeco"], "");
    kubectl(
        &["apply", "-f", "-"],
        &stage.helm(&[&render[..], &["-s", "templates/rbac.yaml"]].concat()).unwrap(),
    );
    let mut config: Value = serde_json::from_slice(&fs::read(stage.cluster.kubeconfig()).unwrap()).unwrap();
    config["users"][0]["user"] =
        json!({"token": kubectl(&["-n", "codeco", "create", "token", ACCOUNT], "").trim()});
    config["contexts"][0]["context"]["namespace"] = "codeco".into();
    let path = stage.folder.path().join("agent.kubeconfig");
    fs::write(&path, config.to_string()).unwrap();
    path
}

impl Site {
    fn start() -> Self {
        let mut stage = Stage::start(0);
        stage.cluster.install_crds().unwrap();
        stage.cluster.kill(KubernetesComponent::Kwok);
        let kubeconfig = chart_account(&stage);
        let nodes = ["node-1", "node-2"].map(|name| {
            RealNode::start_measured(&stage.tools, &stage.cluster, stage.folder.path(), name, NODE_SIZE)
                .unwrap()
        });
        let shape = FleetShape { clusters: 1, nodes: 2, lease: Lease::Long };
        let fleet = Fleet::start_placed(shape, false, |local| {
            local.run_pods("edge-1", &kubeconfig);
            local.add_hub_arg("--usage-hour-ms=100".into());
            for (agent, node) in nodes.iter().enumerate() {
                local
                    .add_agent_args(agent, ["--usage-hour-ms=100", "--kubelet", &node.kubelet().to_string()]);
            }
        });
        let mut site = Self { fleet: fleet.unwrap(), _nodes: nodes, stage };
        until("the agent to take the token", || {
            // A command through the hub has the agents accept its token.
            site.fleet.codeco(&["get", "nodes"]).unwrap();
            site.codeco(&["get", "nodes"])
        });
        site.fleet.local.kill_hub();
        site
    }

    fn codeco(&self, arguments: &[&str]) -> Result<String, String> {
        self.fleet.codeco_at(HOME, arguments).map_err(|error| error.to_string())
    }

    fn term(&self) -> Result<u64, String> {
        let listed = self.codeco(&["get", "clusters", "-o", "json"])?;
        serde_json::from_str::<Value>(&listed).unwrap()["items"][0]["term"].as_u64().ok_or(listed)
    }

    fn kill_and_restart_lead(&mut self) {
        let before = until("a term", || self.term());
        self.fleet.local.kill_agent(LEAD);
        self.fleet.local.start_agent(LEAD).unwrap();
        until("a new term", || if self.term()? > before { Ok(()) } else { Err(format!("still {before}")) });
    }

    /// Applies an application whose shell ignores the request to stop, and has ten minutes to do so.
    fn apply(&self, name: &str, script: &str, resources: &Value, placement: &Value) {
        let container = json!({"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", script], "resources": resources});
        let pod =
            json!({"hostNetwork": true, "terminationGracePeriodSeconds": 600, "containers": [container]});
        let manifest = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
            "spec": {"codecoapp-msspec": [{"serviceName": name, "podspec": pod}], "placement": placement},
        });
        self.codeco(&["apply", "-f", &self.fleet.write_manifest(name, &manifest.to_string()).unwrap()])
            .unwrap();
    }

    /// Waits until an application has exactly `count` pods, all running and `is_wanted`.
    fn pods(&self, app: &str, count: usize, is_wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        until(&format!("{count} pods of {app}"), || {
            let listed =
                object(&self.stage.cluster, &["pods", "-l", &format!("app.kubernetes.io/name={app}")]);
            let pods = listed["items"].as_array().unwrap().clone();
            if pods.len() == count
                && pods.iter().all(|pod| pod["status"]["phase"] == "Running" && is_wanted(pod))
            {
                return Ok(pods);
            }
            let show = |arguments: &[&str]| self.codeco(arguments).unwrap_or_else(|error| error);
            let statuses: Vec<String> = pods.iter().map(|pod| pod["status"].to_string()).collect();
            Err(format!("{statuses:#?}\n{}", show(&["get", "usage"])))
        })
    }

    /// Compares the mean of `get usage` with the control group of an application's only pod, over the same time.
    fn compare_with_kernel(&self, app: &str) -> Result<(), String> {
        let shell = shell_of(app);
        let began = Instant::now();
        let before = pod_cpu_micros(shell);
        let mut samples = Vec::new();
        while began.elapsed() < COMPARISON {
            let text = self.codeco(&["get", "usage", "--app", app, "-o", "json"])?;
            let listed: List<ReplicaUsageView> = serde_json::from_str(&text).unwrap();
            samples.push(listed.items.first().and_then(|copy| copy.figures.used).ok_or("not measured")?);
        }
        let kernel_cpu =
            (pod_cpu_micros(shell) - before) / u64::try_from(began.elapsed().as_millis()).unwrap();
        let kernel_memory = pod_working_set(shell);
        let cpu = samples.iter().map(|used| used.cpu.0).sum::<u64>() / samples.len() as u64;
        let memory = samples[samples.len() - 1].memory.0;
        let figures =
            format!("{cpu}m against the kernel's {kernel_cpu}m, {memory} B against {kernel_memory} B");
        println!("{figures}");
        let agrees = |shown: u64, kernel: u64| shown.abs_diff(kernel) * 20 <= kernel;
        if agrees(cpu, kernel_cpu) && agrees(memory, kernel_memory) { Ok(()) } else { Err(figures) }
    }
}

/// Returns the first process of one of an application's containers.
fn shell_of(app: &str) -> i32 {
    let is_first = |pid: &i32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        status.lines().any(|line| line.starts_with("NSpid:") && line.ends_with("\t1"))
    };
    processes(app).into_iter().map(|(_, pid)| pid).find(is_first).unwrap()
}

/// Reads a control file of the pod of a process. Returns `None` if this version of control groups lacks it.
fn pod_file(pid: i32, file: &str) -> Option<String> {
    let membership = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let groups = membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let mut files =
        groups.map(|(list, path)| Path::new("/sys/fs/cgroup").join(list).join(path).with_file_name(file));
    files.find_map(|file| fs::read_to_string(file).ok())
}

fn pod_number(pid: i32, file: &str, key: &str) -> Option<u64> {
    pod_file(pid, file)?.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok())
}

fn pod_cpu_micros(pid: i32) -> u64 {
    let of_version_1 = pod_number(pid, "cpuacct.usage", "").map(|nanos| nanos / 1_000);
    of_version_1.or_else(|| pod_number(pid, "cpu.stat", "usage_usec")).unwrap()
}

fn pod_working_set(pid: i32) -> u64 {
    let less_cache =
        |usage, cache| Some(pod_number(pid, usage, "")? - pod_number(pid, "memory.stat", cache)?);
    let of_version_1 = less_cache("memory.usage_in_bytes", "total_inactive_file");
    of_version_1.or_else(|| less_cache("memory.current", "inactive_file")).unwrap()
}

fn pod_weight(pid: i32) -> u64 {
    pod_number(pid, "cpu.shares", "").or_else(|| pod_number(pid, "cpu.weight", "")).unwrap()
}

fn pods_are_measured_resized_in_place_and_evicted_when_they_grow() {
    let mut site = Site::start();
    let growing = format!("{}; trap '{}' USR1; {DOZE}", hold(40), hold(360));
    let large = json!({"requests": {"cpu": "50m", "memory": "500Mi"}});
    site.apply("grower", &growing, &large, &json!({"admitBy": {"memory": "use"}}));
    let node = site.pods("grower", 1, |_| true).remove(0)["spec"]["nodeName"].clone();
    // Without the consent this pod would be Guaranteed, and a resize may not change that.
    let guaranteed = json!({"limits": {"cpu": "700m", "memory": "16Mi"}});
    site.apply("dozer", DOZE, &guaranteed, &json!({"replicas": 3, "admitBy": {"cpu": "use"}}));

    let applied_cpu =
        |pod: &Value| pod["status"]["containerStatuses"][0]["resources"]["requests"]["cpu"].clone();
    let first = site.pods("dozer", 2, |pod| applied_cpu(pod) == "699m");
    let dozer = shell_of("dozer");
    let first_weight = pod_weight(dozer);
    site.kill_and_restart_lead();

    // After the week, the pods that run make room for the others.
    let is_trimmed = |pod: &Value| {
        let millicores =
            applied_cpu(pod).as_str().and_then(|text| text.strip_suffix('m')?.parse::<u64>().ok());
        millicores.is_some_and(|millicores| millicores < 100)
    };
    let all = site.pods("dozer", 3, is_trimmed);
    let instance = |pod: &Value| pod["status"]["containerStatuses"][0]["containerID"].clone();
    assert!(first.iter().all(|pod| all.iter().any(|now| instance(now) == instance(pod))), "resized in place");
    assert!(pod_weight(dozer) * 4 < first_weight, "{} after {first_weight}", pod_weight(dozer));
    let resize = (String::new(), "pods/resize".to_owned(), "patch".to_owned());
    assert!(used(&site.stage.cluster, "codeco", ACCOUNT).contains(&resize));

    // Before this, the lead would move the grower away to make room for the keeper.
    site.pods("grower", 1, |pod| {
        let memory = pod["status"]["containerStatuses"][0]["allocatedResources"]["memory"].as_str();
        memory.and_then(|text| Bytes::parse_quantity(text).ok()).is_some_and(|memory| memory.0 < 64 * MIB)
    });
    // The keeper always wants more than its limit, so its use is steady.
    let busy = format!("{}; while :; do :; done", hold(200));
    let limited = json!({"limits": {"cpu": "200m", "memory": "500Mi"}});
    site.apply("keeper", &busy, &limited, &json!({"nodeSelector": {"kubernetes.io/hostname": node}}));
    let keeper = site.pods("keeper", 1, |_| true).remove(0);
    until("`get usage` to be within 5 % of the pod's cgroup", || site.compare_with_kernel("keeper"));

    // Only an eviction ends the grower before its ten minutes are over.
    let grower = shell_of("grower");
    kill_process(Pid::from_raw(grower).unwrap(), Signal::USR1).unwrap();
    site.pods("grower", 1, |pod| pod["spec"]["nodeName"] != node);
    assert!(processes("grower").iter().all(|(_, pid)| *pid != grower));
    assert_eq!(instance(&site.pods("keeper", 1, |_| true)[0]), instance(&keeper));
    let events = site.codeco(&["get", "events"]).unwrap();
    assert!(!events.contains("NotResized") && !events.contains("UsageUnmeasured"), "{events}");
}
