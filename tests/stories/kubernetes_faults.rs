//! Faults while six agents place fifty pods on six simulated nodes, or two hundred in the long tier, one fault
//! after the other on the same cluster. Afterwards every replica has one running pod and no other pods are
//! left. The audit log must show that no ready pod was deleted, and that no node was given more than its known
//! free capacity.
//!
//! The API server is down for a minute. A hanging API server or an etcd outage lasts twelve seconds, which is
//! enough to exceed both the leases and the request timeout.
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_protocol::api::ClusterView;
use codeco_protocol::units::MilliCpu;
use codeco_tests::{Fleet, FleetShape, Lease, PodLog, cluster, until};
use codeco_tests::{KUBERNETES, Story, story};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};

pub(crate) const STORIES: &[Story] = &[
    story!(cluster_and_spec_changes_during_placement_lose_no_pod, members: 8).needs(&KUBERNETES),
    story!(long_process_failures_during_placement_lose_no_pod, members: 8).needs(&KUBERNETES),
    story!(long_cluster_and_spec_changes_among_two_hundred_pods_lose_none, members: 8).needs(&KUBERNETES),
];

const NODES: u32 = 6;
const SMALL: Size = Size { replicas: 50, foreign_pods: 30, node_cpu: MilliCpu(1_500) };
const LARGE: Size = Size { replicas: 200, foreign_pods: 120, node_cpu: MilliCpu(6_000) };
/// CPU request of each replica and each foreign pod.
const POD_CPU: MilliCpu = MilliCpu(100);
/// Upper bound, in microseconds, on the time until a watch event reaches an agent's ledger, even on a test
/// machine.
const WATCH_LAG_MICROS: u64 = 3_000_000;
/// Durations of the API server's outage and of the shorter faults; see the module documentation.
const LONG_OUTAGE: Duration = Duration::from_secs(60);
const SHORT_OUTAGE: Duration = Duration::from_secs(12);
/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(250);
/// Timeout of one API request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The amount of work. Replicas and foreign pods together fill nine tenths of the nodes.
#[derive(Clone, Copy)]
struct Size {
    replicas: usize,
    foreign_pods: usize,
    node_cpu: MilliCpu,
}

/// The test application. Its pods carry `version` in the variable `WORD`, so that a change is visible.
fn crowd(version: &str, replicas: usize) -> String {
    let half = replicas / 2;
    format!(
        "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: crowd}}
spec:
  codecoapp-msspec:
  - serviceName: one
    podspec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: nginx
        image: docker.io/library/nginx:1.29-alpine
        env: [{{name: WORD, value: {version}}}]
        resources: {{requests: {{cpu: 100m, memory: 16Mi}}}}
  placement: {{replicas: {replicas}, disruptionBudget: {{maxUnavailable: {half}}}}}
"
    )
}

/// Foreign pods, which kube-scheduler binds.
fn foreign(pods: usize) -> String {
    format!(
        "
apiVersion: apps/v1
kind: Deployment
metadata: {{name: foreign}}
spec:
  replicas: {pods}
  selector: {{matchLabels: {{app: foreign}}}}
  template:
    metadata: {{labels: {{app: foreign}}}}
    spec:
      containers:
      - {{name: busy, image: docker.io/library/busybox:1.37, resources: {{requests: {{cpu: 100m}}}}}}
"
    )
}

/// A pod of the application.
#[derive(Debug, Clone)]
struct Pod {
    name: String,
    uid: String,
    node: String,
    replica: String,
    version: String,
    is_ready: bool,
    is_terminating: bool,
}

impl Pod {
    fn from_api(pod: &k8s_openapi::api::core::v1::Pod) -> Self {
        let spec = pod.spec.clone().unwrap_or_default();
        let env = spec.containers[0].env.as_deref().unwrap_or_default();
        let value = |name: &str| env.iter().find(|env| env.name == name).and_then(|env| env.value.clone());
        let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
        let is_running = pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running"));
        Self {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            node: spec.node_name.clone().unwrap_or_default(),
            replica: value("CODECO_INDEX").unwrap_or_default(),
            version: value("WORD").unwrap_or_default(),
            // Check the phase too: a rejected pod keeps its conditions.
            is_ready: is_running
                && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True"),
            is_terminating: pod.metadata.deletion_timestamp.is_some(),
        }
    }
}

struct Testbed {
    runtime: tokio::runtime::Runtime,
    api: Api<k8s_openapi::api::core::v1::Pod>,
    cluster: Cluster,
    fleet: Fleet,
    size: Size,
    /// Number of audit log events that belong to earlier cases.
    earlier_events: usize,
}

impl Testbed {
    /// Lists the pods from the API server directly; kubectl would take CPU time that the fleet needs.
    fn pods(&self) -> Result<Vec<Pod>, String> {
        let selector = ListParams::default().labels("app.kubernetes.io/name=crowd");
        let request = async { tokio::time::timeout(REQUEST_TIMEOUT, self.api.list(&selector)).await };
        let list = self.runtime.block_on(request).map_err(|error| error.to_string());
        list?.map_err(|error| error.to_string()).map(|list| list.items.iter().map(Pod::from_api).collect())
    }

    /// Like `pods`, but pauses first, for use in wait loops.
    fn poll_pods(&self) -> Result<Vec<Pod>, String> {
        std::thread::sleep(PAUSE);
        self.pods()
    }

    /// Applies the application in version `first`, and returns its ready pods once an eighth of them are
    /// ready.
    fn start_app(&self) -> Vec<Pod> {
        self.cluster.kubectl(&["apply", "-f", "-"], &crowd("first", self.size.replicas)).unwrap();
        let ready_pods = self.fleet.until("some pods run", |_| {
            let ready: Vec<Pod> = self.poll_pods()?.into_iter().filter(|pod| pod.is_ready).collect();
            if ready.len() >= self.size.replicas / 8 {
                Ok(ready)
            } else {
                Err(format!("{} pods", ready.len()))
            }
        });
        ready_pods.unwrap()
    }

    /// Waits until each replica has exactly one ready pod, of this version, and there are no others.
    fn settle(&self, version: &str) -> Vec<Pod> {
        let poll = |_: &Fleet| {
            let pods = self.poll_pods()?;
            let replicas: BTreeSet<&str> = pods.iter().map(|pod| pod.replica.as_str()).collect();
            let up_to_date = pods
                .iter()
                .filter(|pod| pod.is_ready && !pod.is_terminating && pod.version == version)
                .count();
            if [pods.len(), replicas.len(), up_to_date] == [self.size.replicas; 3] {
                Ok(pods)
            } else {
                let unready: Vec<&Pod> =
                    pods.iter().filter(|pod| !pod.is_ready || pod.is_terminating).take(3).collect();
                Err(format!(
                    "{} pods of {} replicas, {up_to_date} ready: {unready:?}",
                    pods.len(),
                    replicas.len()
                ))
            }
        };
        self.fleet.until("each replica has one pod", poll).unwrap()
    }

    /// Asserts that no pod that was ready has been deleted.
    fn check_kept(&self, before: &[Pod], after: &[Pod]) {
        let remaining: BTreeSet<&str> = after.iter().map(|pod| pod.uid.as_str()).collect();
        let gone: Vec<&Pod> = before.iter().filter(|pod| !remaining.contains(pod.uid.as_str())).collect();
        let events = gone.first().map_or_default(|pod| self.events_of(pod));
        assert!(gone.is_empty(), "{} ready pods are gone: {:?}\n{events}", gone.len(), gone.first());
        let deleted = self.log().delete_requested_since(self.earlier_events);
        let deleted_while_ready: Vec<&Pod> =
            before.iter().filter(|pod| deleted.contains(&format!("default/{}", pod.name))).collect();
        assert!(deleted_while_ready.is_empty(), "agents deleted ready pods: {deleted_while_ready:?}");
    }

    /// The fleet's events about a pod's replica and about nodes.
    fn events_of(&self, pod: &Pod) -> String {
        let events = self.fleet.codeco(&["get", "events"]).unwrap_or_else(|error| error.to_string());
        let replica = format!("one-{} ", pod.replica);
        // Keep the lines about this replica, and those about no replica of the service `one`.
        let is_relevant = |line: &&str| line.contains(&replica) || !line.contains("/one-");
        events.lines().filter(is_relevant).collect::<Vec<_>>().join("\n")
    }

    fn log(&self) -> PodLog {
        PodLog::read(&self.cluster.audit_log()).unwrap()
    }

    /// Deletes the application. Asserts that no pod is left and that no node was overcommitted.
    fn delete_app(&mut self) {
        self.cluster.kubectl(&["delete", "codecoapp", "crowd", "--timeout=120s"], "").unwrap();
        assert_eq!(self.pods().unwrap().len(), 0, "pods are left over");
        let log = self.log();
        let overcommitted = log.overcommitted(self.size.node_cpu, POD_CPU, WATCH_LAG_MICROS);
        assert!(overcommitted.is_empty(), "promised more than was free: {overcommitted:#?}");
        self.earlier_events = log.0.len();
    }

    /// Waits for a lead and returns its agent index.
    fn lead(&self) -> usize {
        let poll = |fleet: &Fleet| {
            let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|error| error.to_string())?;
            let lead = clusters.first().and_then(|cluster| cluster.lead.clone()).map(|lead| lead.to_string());
            let index = fleet.local.agents().iter().position(|agent| Some(&agent.name) == lead.as_ref());
            index.ok_or_else(|| format!("{lead:?}"))
        };
        self.fleet.until("there is a leader", poll).unwrap()
    }

    fn restart_agent(&mut self, agent: usize) {
        self.fleet.local.kill_agent(agent);
        self.fleet.local.start_agent(agent).unwrap();
        self.fleet.local.wait_agent(agent).unwrap();
    }

    /// Kills a Kubernetes component and restarts it after `outage`.
    fn restart_after(&mut self, part: KubernetesComponent, outage: Duration) {
        self.cluster.kill(part);
        std::thread::sleep(outage);
        self.cluster.start_component(part).unwrap();
        self.cluster.wait_ready().unwrap();
        // A real kubelet retries status updates until they succeed, but kwok, which simulates the kubelets,
        // gives up on some pods after an error. Restart it, so that it processes all pods again.
        self.cluster.kill(KubernetesComponent::Kwok);
        self.cluster.start_component(KubernetesComponent::Kwok).unwrap();
    }
}

fn node(number: u32, size: Size) -> KwokNode {
    let name = format!("node-{number}");
    KwokNode { name, labels: Vec::new(), cpu: format!("{}m", size.node_cpu.0), memory: "64Gi".into() }
}

fn start_testbed(size: Size) -> (tempfile::TempDir, Testbed) {
    let (folder, cluster) = cluster();
    cluster.add_nodes(&(1..=NODES).map(|number| node(number, size)).collect::<Vec<_>>()).unwrap();
    let kubeconfig = cluster.kubeconfig();
    let shape = FleetShape { clusters: 1, nodes: NODES, lease: Lease::Long };
    // The `false` leaves fault injection off.
    let fleet = Fleet::start_placed(shape, false, |local| {
        local.run_pods("edge-1", &kubeconfig);
        local.add_hub_arg(format!("--kubeconfig={}", kubeconfig.display()).into());
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(codeco_fabric::kubernetes::client(&kubeconfig.display().to_string()));
    let api = Api::default_namespaced(client.unwrap());
    (folder, Testbed { runtime, api, cluster, fleet: fleet.unwrap(), size, earlier_events: 0 })
}

/// Runs one case and prints its duration.
fn case(bed: &mut Testbed, name: &str, run: impl FnOnce(&mut Testbed)) {
    let began = Instant::now();
    run(bed);
    eprintln!("{name}: {:.0} s", began.elapsed().as_secs_f64());
}

fn cluster_and_spec_changes_during_placement_lose_no_pod() {
    change_cluster_and_spec(SMALL);
}

fn long_cluster_and_spec_changes_among_two_hundred_pods_lose_none() {
    change_cluster_and_spec(LARGE);
}

fn long_process_failures_during_placement_lose_no_pod() {
    let (_folder, mut bed) = start_testbed(LARGE);
    type Fault = fn(&mut Testbed);
    let faults: [(&str, Fault); 6] = [
        ("an agent is killed", |bed| {
            let follower = (bed.lead() + 1) % NODES as usize;
            bed.restart_agent(follower);
        }),
        ("the leader is killed", |bed| {
            let lead = bed.lead();
            bed.restart_agent(lead);
        }),
        ("the hub is killed", |bed| {
            // `None` is the hub.
            bed.fleet.local.kill_hub();
            bed.fleet.local.start_hub().unwrap();
            bed.fleet.local.wait_hub().unwrap();
        }),
        ("the API server is away", |bed| bed.restart_after(KubernetesComponent::ApiServer, LONG_OUTAGE)),
        // Pods get created, but the responses are lost.
        ("the API server hangs", |bed| {
            bed.cluster.set_suspended(KubernetesComponent::ApiServer, true);
            std::thread::sleep(SHORT_OUTAGE);
            bed.cluster.set_suspended(KubernetesComponent::ApiServer, false);
        }),
        ("etcd is away", |bed| bed.restart_after(KubernetesComponent::Etcd, SHORT_OUTAGE)),
    ];
    for (name, fault) in faults {
        case(&mut bed, name, |bed| {
            let before = bed.start_app();
            fault(bed);
            let after = bed.settle("first");
            bed.check_kept(&before, &after);
            bed.delete_app();
        });
    }
}

fn change_cluster_and_spec(size: Size) {
    let (_folder, mut bed) = start_testbed(size);
    case(&mut bed, "a node object is deleted", |bed| {
        bed.start_app();
        bed.cluster.kubectl(&["delete", "node", "node-2"], "").unwrap();
        let served_elsewhere = bed.fleet.until("all replicas are ready on other nodes", |_| {
            let pods = bed.poll_pods()?;
            let elsewhere =
                pods.iter().filter(|pod| pod.is_ready && !pod.is_terminating && pod.node != "node-2");
            let replicas: BTreeSet<&str> = elsewhere.map(|pod| pod.replica.as_str()).collect();
            if replicas.len() == size.replicas { Ok(()) } else { Err(format!("{} replicas", replicas.len())) }
        });
        served_elsewhere.unwrap();
        // Register the node again, as a restarted kubelet would.
        bed.cluster.add_nodes(&[node(2, size)]).unwrap();
        bed.settle("first");
        bed.delete_app();
    });
    case(&mut bed, "a node is drained with kubectl", |bed| {
        bed.start_app();
        let drain = ["drain", "node-3", "--timeout=60s"];
        bed.cluster.kubectl(&drain, "").unwrap();
        let pods = bed.settle("first");
        assert!(pods.iter().all(|pod| pod.node != "node-3"), "some are back on a cordoned node");
        bed.cluster.kubectl(&["uncordon", "node-3"], "").unwrap();
        bed.delete_app();
    });
    case(&mut bed, "kubelet refuses pods", |bed| {
        let refused: Vec<Pod> = bed.start_app().into_iter().take(10).collect();
        let status = r#"{"status":{"phase":"Failed","reason":"OutOfcpu","message":"Node didn't have enough resource: cpu"}}"#;
        for pod in &refused {
            let patch = ["patch", "pod", &pod.name, "--subresource=status", "--type=merge", "-p", status];
            bed.cluster.kubectl(&patch, "").unwrap();
        }
        let after: BTreeMap<String, Pod> =
            bed.settle("first").into_iter().map(|pod| (pod.replica.clone(), pod)).collect();
        for pod in refused {
            let replacement = &after[&pod.replica];
            let events = bed.events_of(replacement);
            assert_ne!(
                replacement.node, pod.node,
                "tried again where it was refused: {pod:?}, {replacement:?}\n{events}"
            );
        }
        bed.delete_app();
    });
    case(&mut bed, "kube-scheduler fills the same nodes", |bed| {
        bed.cluster.start_component(KubernetesComponent::Scheduler).unwrap();
        bed.cluster.kubectl(&["apply", "-f", "-"], &foreign(size.foreign_pods)).unwrap();
        bed.start_app();
        bed.settle("first");
        bed.cluster.kubectl(&["rollout", "status", "deployment/foreign", "--timeout=60s"], "").unwrap();
        bed.delete_app();
        bed.cluster.kubectl(&["delete", "deployment", "foreign", "--cascade=foreground"], "").unwrap();
        bed.cluster.kill(KubernetesComponent::Scheduler);
    });
    case(&mut bed, "the specification changes", |bed| {
        bed.start_app();
        bed.cluster.kubectl(&["apply", "-f", "-"], &crowd("second", size.replicas)).unwrap();
        bed.settle("second");
        bed.delete_app();
    });
    case(&mut bed, "the application is deleted", |bed| {
        bed.start_app();
        bed.delete_app();
        let left = until("nothing comes after it", || {
            let pods = bed.poll_pods()?;
            if pods.is_empty() { Ok(()) } else { Err(format!("{pods:?}")) }
        });
        left.unwrap();
    });
    case(&mut bed, "the leader's machine and Node go while the hub is down", remove_the_leads_node);
}

/// The next lead forgets the node, and the hub learns of that when it is back.
fn remove_the_leads_node(bed: &mut Testbed) {
    let on_each_node =
        crowd("first", 1).replace("replicas: 1, disruptionBudget: {maxUnavailable: 0}", "each: node");
    bed.cluster.kubectl(&["apply", "-f", "-"], &on_each_node).unwrap();
    let await_ready = |bed: &Testbed, count: u32| {
        let poll = |fleet: &Fleet| {
            let apps = fleet.codeco(&["get", "apps"]).map_err(|error| error.to_string())?;
            if apps.contains(&format!(" {count}/{count} ")) { Ok(()) } else { Err(apps) }
        };
        bed.fleet.until("each node has a ready replica", poll).unwrap();
    };
    await_ready(bed, NODES);
    let lead = bed.lead();
    let name = bed.fleet.local.agents()[lead].name.clone();
    bed.fleet.local.kill_hub();
    bed.fleet.local.kill_agent(lead);
    bed.cluster.kubectl(&["delete", "node", &name], "").unwrap();
    let left = NODES - 1;
    let forgotten = until("the cluster counts one node less", || {
        std::thread::sleep(PAUSE);
        let get = ["get", "edgecluster", "edge-1", "-o", "jsonpath={.status.nodes}"];
        let nodes = bed.cluster.kubectl(&get, "").map_err(|error| error.to_string())?;
        if nodes == format!("{left}/{left}") { Ok(()) } else { Err(nodes) }
    });
    forgotten.unwrap();
    bed.fleet.local.start_hub().unwrap();
    bed.fleet.local.wait_hub().unwrap();
    await_ready(bed, left);
    let healthy = bed
        .fleet
        .until("doctor passes", |fleet| fleet.codeco(&["doctor"]).map_err(|error| error.to_string()));
    healthy.unwrap();
    assert!(bed.fleet.nodes().unwrap().iter().all(|node| node.name.as_str() != name));
    let events = bed.fleet.codeco(&["get", "events"]).unwrap();
    assert!(events.contains("its Node is deleted in Kubernetes"), "{events}");
}
