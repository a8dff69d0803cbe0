//! Faults while six agents place two hundred pods on six simulated nodes, one fault after the other on the
//! same cluster. Afterwards every replica has one running pod and no other pods are left. The audit log must
//! show that no ready pod was deleted, and that no node was given more than its known free capacity.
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
    story!(processes_that_die_while_pods_are_placed_cost_none_of_them, 8).needs(&KUBERNETES),
    story!(nodes_pods_and_wishes_that_change_while_pods_are_placed_lose_none_of_them, 8).needs(&KUBERNETES),
];

const NODES: u32 = 6;
const REPLICAS: usize = 200;
/// CPU capacity of each node, and CPU request of each replica and each foreign pod.
const CPU: MilliCpu = MilliCpu(6_000);
const WANTED: MilliCpu = MilliCpu(100);
/// Upper bound, in microseconds, on the time until a watch event reaches an agent's ledger, even on a test
/// machine.
const KNOWN_AFTER: u64 = 3_000_000;
/// Durations of the API server's outage and of the shorter faults; see the module documentation.
const AWAY: Duration = Duration::from_secs(60);
const SILENT: Duration = Duration::from_secs(12);
/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(250);
/// Timeout of one API request.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The test application. Its pods carry `word` in their environment, so that a change is visible.
fn crowd(word: &str) -> String {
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
        env: [{{name: WORD, value: {word}}}]
        resources: {{requests: {{cpu: 100m, memory: 16Mi}}}}
  placement: {{replicas: {REPLICAS}, disruptionBudget: {{maxUnavailable: 100}}}}
"
    )
}

/// Foreign pods, which kube-scheduler binds.
const FOREIGN: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: foreign}
spec:
  replicas: 120
  selector: {matchLabels: {app: foreign}}
  template:
    metadata: {labels: {app: foreign}}
    spec:
      containers:
      - {name: busy, image: docker.io/library/busybox:1.37, resources: {requests: {cpu: 100m}}}
";

/// A pod of the application.
#[derive(Debug, Clone)]
struct Pod {
    name: String,
    uid: String,
    node: String,
    replica: String,
    word: String,
    is_ready: bool,
    is_ending: bool,
}

impl Pod {
    fn of(pod: &k8s_openapi::api::core::v1::Pod) -> Self {
        let spec = pod.spec.clone().unwrap_or_default();
        let env = spec.containers[0].env.as_deref().unwrap_or_default();
        let value = |name: &str| env.iter().find(|env| env.name == name).and_then(|env| env.value.clone());
        let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
        let runs = pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running"));
        Self {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            node: spec.node_name.clone().unwrap_or_default(),
            replica: value("CODECO_INDEX").unwrap_or_default(),
            word: value("WORD").unwrap_or_default(),
            // Check the phase too: a rejected pod keeps its conditions.
            is_ready: runs && conditions.any(|one| one.type_ == "Ready" && one.status == "True"),
            is_ending: pod.metadata.deletion_timestamp.is_some(),
        }
    }
}

struct Testbed {
    runtime: tokio::runtime::Runtime,
    api: Api<k8s_openapi::api::core::v1::Pod>,
    cluster: Cluster,
    fleet: Fleet,
    /// Number of audit log events that belong to earlier cases.
    read: usize,
}

impl Testbed {
    /// Lists the pods from the API server directly; kubectl would take CPU time that the fleet needs.
    fn pods(&self) -> Result<Vec<Pod>, String> {
        let selector = ListParams::default().labels("app.kubernetes.io/name=crowd");
        let asked = async { tokio::time::timeout(ANSWER_MAX, self.api.list(&selector)).await };
        let list = self.runtime.block_on(asked).map_err(|error| error.to_string());
        list?.map_err(|error| error.to_string()).map(|list| list.items.iter().map(Pod::of).collect())
    }

    /// Like `pods`, but pauses first, for use in wait loops.
    fn poll_pods(&self) -> Result<Vec<Pod>, String> {
        std::thread::sleep(PAUSE);
        self.pods()
    }

    /// Applies the application and waits until some of its pods are ready.
    fn begin(&self) -> Vec<Pod> {
        self.cluster.kubectl(&["apply", "-f", "-"], &crowd("first")).unwrap();
        let some = self.fleet.until("some pods run", |_| {
            let ready: Vec<Pod> = self.poll_pods()?.into_iter().filter(|pod| pod.is_ready).collect();
            if ready.len() >= REPLICAS / 8 { Ok(ready) } else { Err(format!("{} pods", ready.len())) }
        });
        some.unwrap()
    }

    /// Waits until each replica has exactly one ready pod, and there are no others.
    fn settle(&self, word: &str) -> Vec<Pod> {
        let poll = |_: &Fleet| {
            let pods = self.poll_pods()?;
            let replicas: BTreeSet<&str> = pods.iter().map(|pod| pod.replica.as_str()).collect();
            let right = pods.iter().filter(|pod| pod.is_ready && !pod.is_ending && pod.word == word).count();
            if (pods.len(), replicas.len(), right) == (REPLICAS, REPLICAS, REPLICAS) {
                Ok(pods)
            } else {
                let odd: Vec<&Pod> =
                    pods.iter().filter(|pod| !pod.is_ready || pod.is_ending).take(3).collect();
                Err(format!("{} pods of {} replicas, {right} ready: {odd:?}", pods.len(), replicas.len()))
            }
        };
        self.fleet.until("each replica has one pod", poll).unwrap()
    }

    /// Asserts that no pod that was ready has been deleted.
    fn check_kept(&self, before: &[Pod], after: &[Pod]) {
        let there: BTreeSet<&str> = after.iter().map(|pod| pod.uid.as_str()).collect();
        let gone: Vec<&Pod> = before.iter().filter(|pod| !there.contains(pod.uid.as_str())).collect();
        let events = gone.first().map(|pod| self.events_of(pod)).unwrap_or_default();
        assert!(gone.is_empty(), "{} that served are gone: {:?}\n{events}", gone.len(), gone.first());
        let ended = self.log().ended_since(self.read);
        let served: Vec<&Pod> =
            before.iter().filter(|pod| ended.contains(&format!("default/{}", pod.name))).collect();
        assert!(served.is_empty(), "agents ended what served: {served:?}");
    }

    /// The fleet's events about a pod's replica and about nodes.
    fn events_of(&self, pod: &Pod) -> String {
        let events = self.fleet.codeco(&["get", "events"]).unwrap_or_else(|error| error.to_string());
        let replica = format!("one-{} ", pod.replica);
        let is_relevant = |line: &&str| line.contains(&replica) || !line.contains("/one-");
        events.lines().filter(is_relevant).collect::<Vec<_>>().join("\n")
    }

    fn log(&self) -> PodLog {
        PodLog::read(&self.cluster.audit_log()).unwrap()
    }

    /// Deletes the application. Asserts that no pod is left and that no node was overcommitted.
    fn end(&mut self) {
        self.cluster.kubectl(&["delete", "codecoapp", "crowd", "--timeout=120s"], "").unwrap();
        assert_eq!(self.pods().unwrap().len(), 0, "pods are left over");
        let log = self.log();
        let overdrawn = log.overcommitted(CPU, WANTED, KNOWN_AFTER);
        assert!(overdrawn.is_empty(), "promised more than was free: {overdrawn:#?}");
        self.read = log.0.len();
    }

    fn lead(&self) -> usize {
        let poll = |fleet: &Fleet| {
            let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|error| error.to_string())?;
            let lead = clusters.first().and_then(|cluster| cluster.lead.clone()).map(|lead| lead.to_string());
            let at = fleet.local.agents().iter().position(|agent| Some(&agent.name) == lead.as_ref());
            at.ok_or_else(|| format!("{lead:?}"))
        };
        self.fleet.until("there is a lead", poll).unwrap()
    }

    fn restart_agent(&mut self, at: usize) {
        self.fleet.local.kill(Some(at));
        self.fleet.local.start_agent(at).unwrap();
        self.fleet.local.wait_agent(at).unwrap();
    }

    fn restart_after(&mut self, part: KubernetesComponent, away: Duration) {
        self.cluster.kill(part);
        std::thread::sleep(away);
        self.cluster.start_part(part).unwrap();
        self.cluster.wait_ready().unwrap();
        // A real kubelet retries status updates until they succeed, but kwok gives up on some pods after an
        // error. Restart it, so that it processes all pods again.
        self.cluster.kill(KubernetesComponent::Kwok);
        self.cluster.start_part(KubernetesComponent::Kwok).unwrap();
    }
}

fn node(number: u32) -> KwokNode {
    let name = format!("node-{number}");
    KwokNode { name, labels: Vec::new(), cpu: format!("{}m", CPU.0), memory: "64Gi".into() }
}

fn bed() -> (tempfile::TempDir, Testbed) {
    let (folder, cluster) = cluster();
    cluster.add_nodes(&(1..=NODES).map(node).collect::<Vec<_>>()).unwrap();
    let kubeconfig = cluster.kubeconfig();
    let shape = FleetShape { clusters: 1, nodes: NODES, lease: Lease::Long };
    let fleet = Fleet::start_placed(shape, false, |local| {
        local.run_pods("edge-1", &kubeconfig);
        local.add_hub_arg(format!("--kubeconfig={}", kubeconfig.display()).into());
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(codeco_actors::kubernetes::client(&kubeconfig.display().to_string()));
    let api = Api::default_namespaced(client.unwrap());
    (folder, Testbed { runtime, api, cluster, fleet: fleet.unwrap(), read: 0 })
}

/// Runs one case and prints its duration.
fn case(bed: &mut Testbed, name: &str, run: impl FnOnce(&mut Testbed)) {
    let began = Instant::now();
    run(bed);
    eprintln!("{name}: {:.0} s", began.elapsed().as_secs_f64());
}

fn processes_that_die_while_pods_are_placed_cost_none_of_them() {
    let (_folder, mut bed) = bed();
    type Fault = fn(&mut Testbed);
    let faults: [(&str, Fault); 6] = [
        ("an agent is killed", |bed| {
            let at = (bed.lead() + 1) % NODES as usize;
            bed.restart_agent(at);
        }),
        ("the lead is killed", |bed| {
            let lead = bed.lead();
            bed.restart_agent(lead);
        }),
        ("the hub is killed", |bed| {
            bed.fleet.local.kill(None);
            bed.fleet.local.start_hub().unwrap();
            bed.fleet.local.wait_hub().unwrap();
        }),
        ("the API server is away", |bed| bed.restart_after(KubernetesComponent::ApiServer, AWAY)),
        // Pods get created, but the responses are lost.
        ("the API server hangs", |bed| {
            bed.cluster.set_suspended(KubernetesComponent::ApiServer, true);
            std::thread::sleep(SILENT);
            bed.cluster.set_suspended(KubernetesComponent::ApiServer, false);
        }),
        ("etcd is away", |bed| bed.restart_after(KubernetesComponent::Etcd, SILENT)),
    ];
    for (name, fault) in faults {
        case(&mut bed, name, |bed| {
            let before = bed.begin();
            fault(bed);
            let after = bed.settle("first");
            bed.check_kept(&before, &after);
            bed.end();
        });
    }
}

fn nodes_pods_and_wishes_that_change_while_pods_are_placed_lose_none_of_them() {
    let (_folder, mut bed) = bed();
    case(&mut bed, "a node object is deleted", |bed| {
        bed.begin();
        bed.cluster.kubectl(&["delete", "node", "node-2"], "").unwrap();
        let served_elsewhere = bed.fleet.until("all serve elsewhere", |_| {
            let pods = bed.poll_pods()?;
            let elsewhere = pods.iter().filter(|pod| pod.is_ready && !pod.is_ending && pod.node != "node-2");
            let replicas: BTreeSet<&str> = elsewhere.map(|pod| pod.replica.as_str()).collect();
            if replicas.len() == REPLICAS { Ok(()) } else { Err(format!("{} replicas", replicas.len())) }
        });
        served_elsewhere.unwrap();
        // Register the node again, as a restarted kubelet would.
        bed.cluster.add_nodes(&[node(2)]).unwrap();
        bed.settle("first");
        bed.end();
    });
    case(&mut bed, "a node is drained with kubectl", |bed| {
        bed.begin();
        let drain = ["drain", "node-3", "--force", "--delete-emptydir-data", "--timeout=60s"];
        bed.cluster.kubectl(&drain, "").unwrap();
        let pods = bed.settle("first");
        assert!(pods.iter().all(|pod| pod.node != "node-3"), "some are back on a cordoned node");
        bed.cluster.kubectl(&["uncordon", "node-3"], "").unwrap();
        bed.end();
    });
    case(&mut bed, "kubelet refuses pods", |bed| {
        let refused: Vec<Pod> = bed.begin().into_iter().take(10).collect();
        let status = r#"{"status":{"phase":"Failed","reason":"OutOfcpu","message":"Node didn't have enough resource: cpu"}}"#;
        for pod in &refused {
            let patch = ["patch", "pod", &pod.name, "--subresource=status", "--type=merge", "-p", status];
            bed.cluster.kubectl(&patch, "").unwrap();
        }
        let after: BTreeMap<String, Pod> =
            bed.settle("first").into_iter().map(|pod| (pod.replica.clone(), pod)).collect();
        for pod in refused {
            let now = &after[&pod.replica];
            let events = bed.events_of(now);
            assert_ne!(now.node, pod.node, "tried again where it was refused: {pod:?}, {now:?}\n{events}");
        }
        bed.end();
    });
    case(&mut bed, "kube-scheduler fills the same nodes", |bed| {
        bed.cluster.start_part(KubernetesComponent::Scheduler).unwrap();
        bed.cluster.kubectl(&["apply", "-f", "-"], FOREIGN).unwrap();
        bed.begin();
        bed.settle("first");
        bed.cluster.kubectl(&["rollout", "status", "deployment/foreign", "--timeout=60s"], "").unwrap();
        bed.end();
        bed.cluster.kubectl(&["delete", "deployment", "foreign", "--cascade=foreground"], "").unwrap();
        bed.cluster.kill(KubernetesComponent::Scheduler);
    });
    case(&mut bed, "the specification changes", |bed| {
        bed.begin();
        bed.cluster.kubectl(&["apply", "-f", "-"], &crowd("second")).unwrap();
        bed.settle("second");
        bed.end();
    });
    case(&mut bed, "the application is deleted", |bed| {
        bed.begin();
        bed.end();
        let left = until("nothing comes after it", || {
            let pods = bed.poll_pods()?;
            if pods.is_empty() { Ok(()) } else { Err(format!("{pods:?}")) }
        });
        left.unwrap();
    });
}
