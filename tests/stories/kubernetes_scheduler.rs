//! Scheduling of foreign pods (pods that are not CODECO replicas) on a real API server. Pods that name our
//! scheduler are placed by all of Kubernetes' rules, and kube-scheduler agrees with us on which pods are
//! feasible.
use std::collections::BTreeSet;
use std::time::Duration;

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_node_agent::scheduler::{self, SchedulerOptions};
use codeco_protocol::api::ShadowReport;
use codeco_protocol::authority::Authority;
use codeco_tests::{Fleet, FleetShape, Lease, cluster};
use codeco_tests::{KUBERNETES, Story, story, until};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, PostParams};
use serde_json::{Value, json};
use tokio::sync::{oneshot, watch};

pub(crate) const STORIES: &[Story] = &[
    story!(kube_scheduler_and_ours_agree_on_feasibility_and_reasons, members: 8).needs(&KUBERNETES),
    story!(our_scheduler_runs_standard_workloads_and_reports_unschedulable_pods, members: 8)
        .needs(&KUBERNETES),
    story!(our_scheduler_avoids_full_storage_and_refuses_device_claims, members: 3).needs(&KUBERNETES),
    story!(edge_cluster_authority_limits_the_scheduling_of_foreign_pods, members: 8).needs(&KUBERNETES),
];

/// Number of random pods that both schedulers evaluate.
const RANDOM_PODS: u64 = 200;
const SEED: u64 = 1;

/// Twelve nodes of different sizes in three zones; one has no zone. The story cordons or taints some.
fn nodes() -> Vec<KwokNode> {
    let node = |number: u32| {
        let mut labels =
            vec![("disk".to_owned(), if number.is_multiple_of(2) { "ssd" } else { "hdd" }.to_owned())];
        labels.push(("cores".to_owned(), (2 + number % 4).to_string()));
        if number != 7 {
            let zone = ["a", "b", "c"][number as usize % 3].to_owned();
            labels.push(("topology.kubernetes.io/zone".to_owned(), zone));
        }
        KwokNode {
            name: format!("node-{number}"),
            labels,
            cpu: (2 + number % 4).to_string(),
            memory: "8Gi".into(),
        }
    };
    (0..12).map(node).collect()
}

struct RunningScheduler {
    runtime: tokio::runtime::Runtime,
    client: kube::Client,
    // The comparison of kube-scheduler's decisions with those that ours would have made («in the shadow»).
    report: watch::Receiver<ShadowReport>,
    _stop: oneshot::Sender<()>,
}

/// Starts our scheduler in this process. It stops when the result is dropped.
fn start_scheduler(cluster: &Cluster, authority: Authority) -> RunningScheduler {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let kubeconfig = cluster.kubeconfig().display().to_string();
    let client = runtime.block_on(codeco_fabric::kubernetes::client(&kubeconfig)).unwrap();
    let names = scheduler::SCHEDULER_NAMES.map(str::to_owned).to_vec();
    let (report, reports) = watch::channel(ShadowReport::default());
    let (stop, stopped) = oneshot::channel::<()>();
    let options = SchedulerOptions { names, authority };
    let scheduler_client = client.clone();
    runtime.spawn(async move {
        // A channel for `holds` that stays empty, because its sender is dropped at once.
        let (_, mut holds) = tokio::sync::mpsc::channel(1);
        let stopped = Box::pin(async { drop(stopped.await) });
        scheduler::run(scheduler_client, options, report, &mut holds, stopped).await;
    });
    RunningScheduler { runtime, client, report: reports, _stop: stop }
}

/// A random pod with up to two scheduling constraints.
fn random_pod(number: u64, rng: &mut fastrand::Rng) -> Value {
    let app = ["web", "db", "cache"][rng.usize(..3)];
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": format!("pod-{number}"), "labels": { "app": app } },
        "spec": { "containers": [{ "name": "main", "image": "example.com/none", "resources": {
            "requests": { "cpu": format!("{}m", rng.u32(0..8) * 50), "memory": "32Mi" } } }] },
    });
    for _ in 0..rng.u32(0..3) {
        let other = ["web", "db", "cache"][rng.usize(..3)];
        let topology = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"][rng.usize(..2)];
        let pods = json!({ "labelSelector": { "matchLabels": { "app": other } }, "topologyKey": topology });
        let zone = ["a", "b", "c", "d"][rng.usize(..4)];
        let spec = &mut pod["spec"];
        let required = |term: Value| json!({ "requiredDuringSchedulingIgnoredDuringExecution": term });
        match rng.u32(0..12) {
            0 => spec["nodeSelector"] = json!({ "topology.kubernetes.io/zone": zone }),
            1 => {
                let operator = ["In", "NotIn"][rng.usize(..2)];
                let expressions = json!([{ "key": "disk", "operator": operator, "values": ["ssd"] },
                                         { "key": "cores", "operator": "Gt", "values": ["2"] }]);
                let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": expressions }] });
                spec["affinity"]["nodeAffinity"] = required(terms);
            }
            2 => {
                let name = json!([{ "key": "metadata.name", "operator": "NotIn", "values": ["node-1"] },
                                  { "key": "metadata.name", "operator": "NotIn", "values": ["node-2"] }]);
                let terms = json!({ "nodeSelectorTerms": [{ "matchFields": name }] });
                spec["affinity"]["nodeAffinity"] = required(terms);
            }
            3 => spec["tolerations"] = json!([{ "key": "gpu", "operator": "Exists" }]),
            4 => spec["tolerations"] = json!([{ "key": "gpu", "value": "old", "effect": "NoSchedule" }]),
            5 => spec["affinity"]["podAffinity"] = required(json!([pods])),
            6 => spec["affinity"]["podAntiAffinity"] = required(json!([pods])),
            7 => {
                let taints = ["Honor", "Ignore"][rng.usize(..2)];
                spec["topologySpreadConstraints"] = json!([{
                    "maxSkew": rng.u32(1..3), "topologyKey": topology, "whenUnsatisfiable": "DoNotSchedule",
                    "labelSelector": { "matchLabels": { "app": app } },
                    "nodeTaintsPolicy": taints,
                }]);
            }
            8 => {
                let port = 8_000 + rng.u32(0..2);
                spec["containers"][0]["ports"] = json!([{ "containerPort": port, "hostPort": port }]);
            }
            9 => {
                spec["containers"][0]["resources"] = json!({ "requests": { "example.com/gpu": "1" },
                                                             "limits": { "example.com/gpu": "1" } });
            }
            10 => {
                spec["initContainers"] = json!([{ "name": "first", "image": "example.com/none",
                    "resources": { "requests": { "cpu": rng.u32(1..5).to_string() } } }]);
            }
            _ => spec["containers"][0]["resources"]["requests"]["cpu"] = rng.u32(1..7).to_string().into(),
        }
    }
    pod
}

/// Creates a pod, and waits until its scheduler has decided about it.
async fn create_and_await_decision(pods: &Api<Pod>, pod: &Value) -> Pod {
    let created =
        pods.create(&PostParams::default(), &serde_json::from_value(pod.clone()).unwrap()).await.unwrap();
    let is_decided = |pod: Option<&Pod>| {
        pod.and_then(|pod| pod.status.as_ref())
            .and_then(|status| status.conditions.as_ref())
            .is_some_and(|conditions| conditions.iter().any(|condition| condition.type_ == "PodScheduled"))
    };
    let name = created.metadata.name.unwrap();
    let decided = kube::runtime::wait::await_condition(pods.clone(), &name, is_decided);
    tokio::time::timeout(Duration::from_secs(30), decided).await.expect(&name).unwrap().unwrap()
}

fn kube_scheduler_and_ours_agree_on_feasibility_and_reasons() {
    let (_folder, mut cluster) = cluster();
    cluster.add_nodes(&nodes()).unwrap();
    cluster.kubectl(&["taint", "nodes", "node-0", "node-3", "gpu=new:NoSchedule"], "").unwrap();
    cluster.kubectl(&["taint", "nodes", "node-4", "gpu=old:NoSchedule"], "").unwrap();
    cluster.kubectl(&["cordon", "node-5"], "").unwrap();
    let gpus = r#"{"status":{"capacity":{"example.com/gpu":"4"},"allocatable":{"example.com/gpu":"4"}}}"#;
    for node in ["node-0", "node-8"] {
        cluster.kubectl(&["patch", "node", node, "--subresource=status", "-p", gpus], "").unwrap();
    }
    // With the authority `Observe`, ours binds no pod and only compares.
    let running = start_scheduler(&cluster, Authority::Observe);
    cluster.start_component(KubernetesComponent::Scheduler).unwrap();
    let mut report = running.report.clone();
    let pods: Api<Pod> = Api::default_namespaced(running.client.clone());
    let report = running.runtime.block_on(async {
        report.wait_for(|report| report.nodes == 12).await.unwrap();
        let mut rng = fastrand::Rng::with_seed(SEED);
        for number in 0..RANDOM_PODS {
            create_and_await_decision(&pods, &random_pod(number, &mut rng)).await;
        }
        let has_every_pod = |report: &ShadowReport| {
            let ShadowReport {
                same_node, other_node, refused_by_us, refused_by_them, refused_by_both, ..
            } = report;
            same_node + other_node + refused_by_us + refused_by_them + refused_by_both >= RANDOM_PODS
        };
        let complete = tokio::time::timeout(Duration::from_secs(30), report.wait_for(has_every_pod)).await;
        // On a timeout, take the incomplete report, so that the assertions below show it.
        complete.map_or_else(|_| running.report.borrow().clone(), |report| report.unwrap().clone())
    });
    let placed = report.same_node + report.other_node;
    assert!(
        placed > RANDOM_PODS / 4 && report.refused_by_both > RANDOM_PODS / 8,
        "too easy, or too hard: {report:#?}"
    );
    // The cases: only we refused a pod, only kube-scheduler did, or the reasons differ.
    let disagreements = (report.refused_by_us, report.refused_by_them, report.other_reasons);
    assert_eq!(disagreements, (0, 0, 0), "{report:#?}");
    // Pods that were first rejected and later placed count twice.
    assert!(placed + report.refused_by_both >= RANDOM_PODS, "{report:#?}");
}

/// Ordinary workloads, with `schedulerName` as the only addition.
const WORKLOADS: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      schedulerName: codeco
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {labelSelector: {matchLabels: {app: web}}, topologyKey: kubernetes.io/hostname}
      containers: [{name: main, image: example.com/none, resources: {requests: {cpu: 100m}}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: sum}
spec:
  completions: 3
  parallelism: 3
  template:
    spec:
      schedulerName: qos-scheduler
      restartPolicy: Never
      containers: [{name: main, image: example.com/none, resources: {requests: {cpu: 100m}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 2
  serviceName: store
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      schedulerName: codeco
      containers: [{name: main, image: example.com/none}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: local, resources: {requests: {storage: 1Gi}}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
"#;

/// A local volume on one node.
fn disk(node: &str) -> String {
    format!(
        "
apiVersion: v1
kind: PersistentVolume
metadata: {{name: disk-{node}}}
spec:
  capacity: {{storage: 2Gi}}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {{path: /nowhere}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [{node}]}}]
"
    )
}

/// Applies a pod and its priority class, with retries: the API server rejects the pod until its cache has the
/// class.
fn apply_with_class(cluster: &Cluster, text: &str) {
    until("the class to be known", || {
        cluster.kubectl(&["apply", "-f", "-"], text).map_err(|error| error.to_string())
    })
    .unwrap();
}

/// A high-priority pod and its priority class.
const URGENT: &str = "
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: urgent}
value: 1000
---
apiVersion: v1
kind: Pod
metadata: {name: urgent}
spec:
  schedulerName: codeco
  priorityClassName: urgent
  containers: [{name: main, image: example.com/none, resources: {requests: {cpu: '2'}}}]
";

fn our_scheduler_runs_standard_workloads_and_reports_unschedulable_pods() {
    let (_folder, cluster) = cluster();
    let node = |number: u32| KwokNode {
        name: format!("node-{number}"),
        labels: Vec::new(),
        cpu: "2".into(),
        memory: "4Gi".into(),
    };
    cluster.add_nodes(&(0..4).map(node).collect::<Vec<_>>()).unwrap();
    let _running = start_scheduler(&cluster, Authority::Move);
    for disk in [disk("node-1"), disk("node-3")] {
        cluster.kubectl(&["apply", "-f", "-"], &disk).unwrap();
    }
    cluster.kubectl(&["apply", "-f", "-"], WORKLOADS).unwrap();
    let wait = |arguments: &[&str]| {
        if let Err(error) = cluster.kubectl(&[arguments, &["--timeout=60s"]].concat(), "") {
            let state = cluster.kubectl(&["get", "pods,pvc,pv,events", "-o", "wide"], "").unwrap();
            panic!("{error}\n{state}");
        }
    };
    wait(&["rollout", "status", "deployment/web"]);
    wait(&["wait", "--for=condition=Complete", "job/sum"]);
    wait(&["rollout", "status", "statefulset/store"]);

    // The distinct values of a field among the pods that match `selector`.
    let pod_values = |selector: &str, path: &str| {
        let path = format!("jsonpath={{.items[*].{path}}}");
        let found = cluster.kubectl(&["get", "pods", "-l", selector, "-o", &path], "").unwrap();
        found.split_whitespace().map(ToOwned::to_owned).collect::<BTreeSet<String>>()
    };
    assert_eq!(pod_values("app=web", "spec.nodeName").len(), 4, "each on a node of its own");
    assert_eq!(
        pod_values("app=store", "spec.nodeName"),
        ["node-1", "node-3"].map(String::from).into(),
        "near the disks"
    );
    let events = |reason: &str| {
        let field = format!("reason={reason}");
        cluster
            .kubectl(&["get", "events", "--field-selector", &field, "-o", "jsonpath={.items[*].message}"], "")
    };
    let scheduled = crate::stage::until("each pod has its event", || {
        let printed = events("Scheduled").map_err(|e| e.to_string())?;
        // Four `web` pods, three of the job, and two of `store`.
        if printed.matches("Successfully assigned default/").count() >= 9 {
            Ok(printed)
        } else {
            Err(printed)
        }
    });
    assert!(scheduled.contains("best of "), "the events give our reasons: {scheduled}");

    let big = |name: &str, cpu: &str| {
        format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{schedulerName: codeco, containers: \
             [{{name: main, image: example.com/none, resources: {{requests: {{cpu: '{cpu}'}}}}}}]}}}}"
        )
    };
    cluster.kubectl(&["apply", "-f", "-"], &big("big", "3")).unwrap();
    wait(&["wait", "--for=jsonpath={.status.conditions[0].reason}=Unschedulable", "pod/big"]);
    let printed =
        cluster.kubectl(&["get", "pod", "big", "-o", "jsonpath={.status.conditions[0].message}"], "");
    assert!(printed.unwrap().starts_with("0/4 nodes are available: 4 Insufficient cpu."));

    // No node is empty, so the urgent pod must preempt others.
    apply_with_class(&cluster, URGENT);
    wait(&["wait", "--for=condition=Ready", "pod/urgent"]);
    assert!(events("Preempted").unwrap().contains("Preempted by pod default/urgent"));
    // A finalizer keeps a victim, so that its condition can be read.
    cluster.kubectl(&["delete", "pod", "urgent"], "").unwrap();
    let kept = r#"{"metadata":{"finalizers":["example.com/keep"]}}"#;
    wait(&["rollout", "status", "deployment/web"]);
    for pod in pod_values("app=web", "metadata.name") {
        cluster.kubectl(&["patch", "pod", &pod, "--type=merge", "-p", kept], "").unwrap();
    }
    apply_with_class(&cluster, URGENT);
    crate::stage::until("a victim is marked as preempted", || {
        let reasons = pod_values("app=web", "status.conditions[?(@.type==\"DisruptionTarget\")].reason");
        if reasons.contains("PreemptionByScheduler") { Ok(()) } else { Err(format!("{reasons:?}")) }
    });
}

/// A driver that reports room on the nodes with an SSD alone, a pod with a claim of it, and a pod with a device.
const CLAIMS: &str = "
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: disks.example.com}
spec: {storageCapacity: true}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: made}
provisioner: disks.example.com
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: roomy}
storageClassName: made
nodeTopology: {matchLabels: {disk: ssd}}
capacity: 1Ti
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: full}
storageClassName: made
nodeTopology: {matchLabels: {disk: hdd}}
capacity: 1Gi
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], storageClassName: made, resources: {requests: {storage: 2Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: store}
spec:
  schedulerName: codeco
  containers: [{name: main, image: example.com/none}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
apiVersion: v1
kind: Pod
metadata: {name: device}
spec:
  schedulerName: codeco
  resourceClaims: [{name: gpu, resourceClaimName: gpu}]
  containers: [{name: main, image: example.com/none}]
";

fn our_scheduler_avoids_full_storage_and_refuses_device_claims() {
    let (_folder, cluster) = cluster();
    cluster.add_nodes(&nodes()[..4]).unwrap();
    let _running = start_scheduler(&cluster, Authority::Place);
    cluster.kubectl(&["apply", "-f", "-"], CLAIMS).unwrap();
    let await_text = |object: &str, path: &str, wanted: &str| {
        crate::stage::until(&format!("{path} of {object} has {wanted:?}"), || {
            let found = cluster.kubectl(&["get", object, &format!("-o=jsonpath={{{path}}}")], "").unwrap();
            if found.contains(wanted) { Ok(found) } else { Err(found) }
        })
    };
    await_text("pod/device", ".status.conditions[0].message", "does not allocate resourceClaims");
    // The provisioner turns each node down, by removing the annotation.
    let refuse_node = || {
        let node =
            await_text("pvc/data", r".metadata.annotations.volume\.kubernetes\.io/selected-node", "node-");
        cluster.kubectl(&["annotate", "pvc", "data", "volume.kubernetes.io/selected-node-"], "").unwrap();
        node
    };
    assert_eq!(BTreeSet::from([refuse_node(), refuse_node()]), ["node-0", "node-2"].map(String::from).into());
    await_text("pod/store", ".status.conditions[0].message", "0/4 nodes are available");
}

/// Two Deployments: three replicas for kube-scheduler, and two for our scheduler.
fn crowds() -> String {
    let crowd = |name: &str, scheduler: &str, replicas: u32| {
        format!(
            "
apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  replicas: {replicas}
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec:
      schedulerName: {scheduler}
      containers: [{{name: main, image: example.com/none, resources: {{requests: {{cpu: 100m}}}}}}]
---"
        )
    };
    crowd("theirs", "default-scheduler", 3) + &crowd("ours", "codeco", 2)
}

/// Verb and resource of all write requests by agents and hubs.
fn write_requests(cluster: &Cluster) -> BTreeSet<(String, String)> {
    let log = std::fs::read_to_string(cluster.audit_log()).unwrap();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let our_requests =
        lines.filter(|line| line["userAgent"].as_str().is_some_and(|agent| agent.starts_with("codeco/")));
    let writes = our_requests.filter_map(|line| {
        let verb = line["verb"].as_str()?.to_owned();
        let resource = line["objectRef"]["resource"].as_str()?.to_owned();
        (!["get", "list", "watch"].contains(&verb.as_str())).then_some((verb, resource))
    });
    writes.collect()
}

/// The `EdgeCluster` object grants an authority: `observe` only reports, `place` also binds pods, and `move`
/// also preempts.
fn edge_cluster_authority_limits_the_scheduling_of_foreign_pods() {
    let (_folder, mut cluster) = cluster();
    cluster.start_component(KubernetesComponent::Scheduler).unwrap();
    // These nodes have three and four cores.
    cluster.add_nodes(&nodes()[1..3]).unwrap();
    let kubeconfig = cluster.kubeconfig();
    let shape = FleetShape { clusters: 1, nodes: 2, lease: Lease::Short };
    let fleet = Fleet::start_placed(shape, false, |local| local.run_pods("edge-1", &kubeconfig)).unwrap();
    // Pods placed before the observer starts are not counted, so wait for it.
    fleet
        .until("the observer has started", |fleet| {
            let printed = fleet.codeco(&["report", "shadow"]).map_err(|e| e.to_string())?;
            if printed.starts_with("Cluster edge-1 (observe)") { Ok(()) } else { Err(printed) }
        })
        .unwrap();
    cluster.kubectl(&["apply", "-f", "-"], &crowds()).unwrap();
    let wait = |arguments: &[&str]| cluster.kubectl(&[arguments, &["--timeout=60s"]].concat(), "").unwrap();
    wait(&["rollout", "status", "deployment/theirs"]);

    let printed = fleet.until("the report names what others have placed", |fleet| {
        let report = fleet.codeco(&["report", "shadow"]).map_err(|e| e.to_string())?;
        if report.contains("\n3 pods placed by others") { Ok(report) } else { Err(report) }
    });
    assert!(printed.unwrap().starts_with("Cluster edge-1 (observe)"));
    wait(&["wait", "--for=jsonpath={.status.nodes}=2/2", "edgecluster/edge-1"]);
    let request = |verb: &str, resource: &str| (verb.to_owned(), resource.to_owned());
    let expected_writes =
        [request("create", "edgeclusters"), request("patch", "edgeclusters"), request("create", "leases")];
    let mut others = write_requests(&cluster);
    expected_writes.iter().for_each(|object| assert!(others.remove(object), "{object:?}"));
    others.remove(&request("update", "leases"));
    // The leader also reports its links after ten seconds, whatever its authority over pods.
    others.retain(|(_, resource)| resource != "networktopologies");
    assert_eq!(others, BTreeSet::new(), "an observer writes nothing else");
    let term = "jsonpath={.metadata.annotations.codeco\\.he-codeco\\.eu/term}";
    let term = cluster.kubectl(&["get", "lease", "codeco-lead-edge-1", "-o", term], "").unwrap();
    // The term has the form `NUMBER/…`.
    assert!(term.split_once('/').is_some_and(|(number, _)| number.parse::<u64>().is_ok()), "{term}");
    let pending = || {
        let arguments = ["get", "pods", "-l", "app=ours", "--field-selector=spec.nodeName=", "-o", "name"];
        cluster.kubectl(&arguments, "").unwrap().lines().count()
    };
    assert_eq!(pending(), 2);

    let allow = |authority: &str| {
        let patch = format!("{{\"spec\":{{\"authority\":\"{authority}\"}}}}");
        cluster.kubectl(&["patch", "edgecluster", "edge-1", "--type=merge", "-p", &patch], "")
    };
    assert!(
        allow("all").unwrap_err().to_string().contains("supported values: \"observe\", \"place\", \"move\"")
    );
    allow("place").unwrap();
    wait(&["rollout", "status", "deployment/ours"]);
    assert!(!write_requests(&cluster).contains(&("delete".to_owned(), "pods".to_owned())));
    let urgent = URGENT.replace("cpu: '2'", "cpu: 3950m");
    apply_with_class(&cluster, &urgent);
    wait(&["wait", "--for=jsonpath={.status.conditions[0].reason}=Unschedulable", "pod/urgent"]);

    // Delete kube-scheduler's pods first: it would put them back into the room that our preemption frees.
    cluster.kubectl(&["delete", "deployment/theirs", "--cascade=foreground"], "").unwrap();
    allow("move").unwrap();
    wait(&["wait", "--for=condition=Ready", "pod/urgent"]);
    wait(&["rollout", "status", "deployment/ours"]);

    allow("observe").unwrap();
    wait(&["wait", "--for=jsonpath={.status.authority}=observe", "edgecluster/edge-1"]);
    cluster.kubectl(&["scale", "deployment/ours", "--replicas=3"], "").unwrap();
    wait(&["wait", "--for=jsonpath={.status.updatedReplicas}=3", "deployment/ours"]);
    assert_eq!(pending(), 1, "only the new pod stays pending");
    let row = cluster.kubectl(&["get", "edgeclusters", "--no-headers"], "").unwrap();
    let row: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(row[..3], ["edge-1", "True", "observe"], "{row:?}");
}
