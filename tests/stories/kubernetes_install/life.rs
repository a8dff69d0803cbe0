//! The life cycle of an installation, following the charts' notes: hub, token and agents; everyday work with
//! an application; an upgrade; uninstalling.

use std::io::Write as _;
use std::process::Stdio;

use codeco_console::kubernetes::KubernetesComponent;
use codeco_protocol::api::{List, NodeView};
use codeco_tests::until;

use super::pods::{Program, object, write_kubeconfig};
use super::rights::{compare, granted, used};
use super::stage::{Stage, deploy};
use codeco_tests::{KUBERNETES, Story, program, story};

pub(crate) const STORIES: &[Story] = &[
    story!(helm_installation_uses_exactly_its_rights_and_never_disturbs_user_pods, members: 8)
        .needs(&KUBERNETES),
    story!(cluster_joins_with_one_command_which_can_be_repeated, members: 8).needs(&KUBERNETES),
];

pub(super) const NODES: u32 = 3;
/// Three autonomous replicas of one core each. The energy limit is that of published manifests; no node of a
/// standard installation knows its power.
pub(super) const WEB: &str = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: web}
spec:
  appEnergyLimit: '20'
  codecoapp-msspec:
  - serviceName: front
    podspec:
      containers:
      - name: nginx
        image: docker.io/library/nginx:1.29-alpine
        ports: [{containerPort: 80}]
        resources: {requests: {cpu: 1, memory: 64Mi}}
  placement: {replicas: 3}
";

/// Foreign pods that name our scheduler: `there` has an existing volume, `made` has one that is provisioned
/// once its node is chosen, and `big` fits on no node.
const FOREIGN_PODS: &str = "
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: there}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: there}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: there
  hostPath: {path: /nowhere}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: made}
provisioner: disks.example.com
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: disks.example.com}
spec: {storageCapacity: true}
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: everywhere}
storageClassName: made
nodeTopology: {}
capacity: 1Ti
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: there}
spec: {accessModes: [ReadWriteOnce], storageClassName: there, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: made}
spec: {accessModes: [ReadWriteOnce], storageClassName: made, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: there, labels: {of: others}}
spec:
  schedulerName: codeco
  containers: [{name: main, image: example.com/none}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: there}}]
---
apiVersion: v1
kind: Pod
metadata: {name: made, labels: {of: others}}
spec:
  schedulerName: codeco
  containers: [{name: main, image: example.com/none}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: made}}]
---
apiVersion: v1
kind: Pod
metadata: {name: big, labels: {of: others}}
spec:
  schedulerName: codeco
  containers: [{name: main, image: example.com/none, resources: {requests: {cpu: 1000}}}]
";

/// One replica with a claim of its own, of the storage class `made` in [`FOREIGN_PODS`]. It is autonomous,
/// because no guard runs here.
const DATABASE: &str = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: database}
spec:
  codecoapp-msspec:
  - serviceName: db
    statefulSet:
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], storageClassName: made, resources: {requests: {storage: 1Gi}}}
    podspec:
      containers:
      - {name: main, image: example.com/none, volumeMounts: [{name: data, mountPath: /data}]}
  placement: {partitionPolicy: autonomous}
";

/// Stands in for qos-scheduler's definition.
const TOPOLOGIES: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: networktopologies.qos-scheduler.siemens.com}
spec:
  group: qos-scheduler.siemens.com
  names: {kind: NetworkTopology, plural: networktopologies}
  scope: Namespaced
  versions:
  - {name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";

/// Uids of the application's pods.
pub(super) fn pods(stage: &Stage) -> Vec<String> {
    let template = "jsonpath={.items[*].metadata.uid}";
    let listed =
        stage.cluster.kubectl(&["get", "pods", "-l", "app.kubernetes.io/name=web", "-o", template], "");
    let mut uids: Vec<String> = listed.unwrap().split_whitespace().map(str::to_owned).collect();
    uids.sort();
    uids
}

pub(super) fn wait_ready(stage: &Stage) {
    let wait = ["wait", "--for=condition=Ready", "codecoapp/web", "--timeout=90s"];
    if let Err(error) = stage.cluster.kubectl(&wait, "") {
        // Add details that the condition lacks.
        let details =
            ["describe", "explain"].map(|verb| stage.codeco(&[verb, "app/web"]).unwrap_or_else(|e| e));
        panic!("{error}\n{}", details.join("\n"));
    }
}

/// Installs or upgrades a chart with Helm and waits for it.
pub(super) fn install(stage: &Stage, chart: &str, namespace: &str, values: &[&str]) {
    let (name, folder) = (format!("codeco-{chart}"), deploy("helm").join(chart));
    let fixed =
        ["upgrade", "--install", &name, folder.to_str().unwrap(), "-n", namespace, "--wait", "--timeout=90s"];
    stage.helm(&[&fixed[..], values].concat()).unwrap();
}

fn nodes(stage: &Stage) -> Vec<String> {
    let listed = stage.codeco(&["get", "nodes", "-o", "json"]).unwrap();
    let listed: List<NodeView> = serde_json::from_str(&listed).unwrap();
    listed.items.into_iter().map(|node| format!("{}/{}", node.cluster, node.name)).collect()
}

pub(super) fn start_hub(stage: &Stage) -> Program {
    let pod = object(&stage.cluster, &["-n", "codeco", "pod", "codeco-hub-0"]);
    let mut hub =
        Program::for_pod(&stage.cluster, pod, "hub", stage.addresses.for_pod(0), stage.folder.path());
    hub.start();
    hub.wait();
    // As in the chart's notes: the pod prints its access data, and the user supplies the server address.
    let mut print_access = std::process::Command::new(program());
    print_access.args(["hub", "--print-access"]).env_clear().envs(hub.environment.iter().cloned());
    let printed = print_access.output().unwrap();
    assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    import_access(stage, &printed.stdout, &hub.address.to_string());
    hub
}

pub(super) fn import_access(stage: &Stage, access: &[u8], host: &str) {
    let server = format!("https://{host}:7443");
    let mut import = stage.command(&["context", "import", "-", "--server", &server]);
    let mut import = import.stdin(Stdio::piped()).spawn().unwrap();
    import.stdin.take().unwrap().write_all(access).unwrap();
    assert!(import.wait().unwrap().success());
}

/// The programs of the agents' pods, not started.
pub(super) fn agent_programs(stage: &Stage, namespace: &str) -> Vec<Program> {
    let selector = "app.kubernetes.io/name=codeco-node-agent";
    let listed = object(&stage.cluster, &["-n", namespace, "pods", "-l", selector]);
    let all = listed["items"].as_array().unwrap();
    assert_eq!(all.len(), NODES as usize, "one on each node");
    // The number in `node-N.edge.internal`, which also selects the pod's address.
    let number = |pod: &serde_json::Value| {
        let name = pod["spec"]["nodeName"].as_str().unwrap();
        name.split(['-', '.']).nth(1).unwrap().parse::<u8>().unwrap()
    };
    let program = |pod: &serde_json::Value| {
        Program::for_pod(
            &stage.cluster,
            pod.clone(),
            "agent",
            stage.addresses.for_pod(number(pod)),
            stage.folder.path(),
        )
    };
    all.iter().map(program).collect()
}

pub(super) fn start_agents(stage: &Stage, namespace: &str) -> Vec<Program> {
    let mut agents = agent_programs(stage, namespace);
    // Start all at once with one token, as a DaemonSet does.
    agents.iter_mut().for_each(Program::start);
    agents.iter_mut().for_each(Program::wait);
    agents
}

/// Installs the hub's chart, starts the hub, and installs the agents' chart with `values` beside it.
pub(super) fn install_both(stage: &Stage, values: &str) -> Program {
    stage.add_disk();
    install(stage, "hub", "codeco", &["--create-namespace"]);
    let hub = start_hub(stage);
    store_join_token(stage, "codeco");
    install(stage, "node-agent", "codeco", &["--set", &format!("hubs={{{}:7300}},{values}", hub.address)]);
    hub
}

pub(super) fn store_join_token(stage: &Stage, namespace: &str) {
    // With `--founds`, the token may found a new cluster.
    let create = ["token", "create", "--cluster", "edge", "--nodes", &NODES.to_string(), "--founds"];
    let secret =
        ["-n", namespace, "create", "secret", "generic", "codeco-join", "--from-file=token=/dev/stdin"];
    stage.cluster.kubectl(&secret, &stage.codeco(&create).unwrap()).unwrap();
}

fn helm_installation_uses_exactly_its_rights_and_never_disturbs_user_pods() {
    let stage = Stage::start(NODES);
    stage.add_disk();
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    kubectl(&["create", "namespace", "codeco"], "");
    kubectl(&["create", "namespace", "agents"], "");
    kubectl(&["create", "-f", "-"], TOPOLOGIES);
    // The hub's pod must pass the `restricted` Pod Security Standard.
    kubectl(&["label", "namespace", "codeco", "pod-security.kubernetes.io/enforce=restricted"], "");
    install(&stage, "hub", "codeco", &[]);
    let mut hub = start_hub(&stage);

    store_join_token(&stage, "agents");
    let hubs = format!("hubs={{{}:7300}}", hub.address);
    install(&stage, "node-agent", "agents", &["--set", &hubs]);
    let mut agents = start_agents(&stage, "agents");
    // Wait until the agents' disruption budget allows two disruptions.
    let budget = [
        "-n",
        "agents",
        "wait",
        "--for=jsonpath={.status.disruptionsAllowed}=2",
        "--timeout=60s",
        "pdb",
        "--all",
    ];
    kubectl(&budget, "");
    let listed: List<NodeView> =
        serde_json::from_str(&stage.codeco(&["get", "nodes", "-o", "json"]).unwrap()).unwrap();
    assert_eq!(listed.items.len(), NODES as usize, "{listed:?}");

    kubectl(&["apply", "-f", "-"], WEB);
    wait_ready(&stage);
    let running = pods(&stage);
    assert_eq!(running.len(), 3);
    let explanation = stage.plugin(&["explain", "app/web"]).unwrap();
    assert!(explanation.contains("node-1.edge.internal"), "{explanation}");

    agent_is_confined_to_its_node(&stage);

    // An upgrade: the new pods reuse the state that the old ones left on their nodes, and need no join token.
    kubectl(&["-n", "agents", "delete", "secret", "codeco-join"], "");
    install(
        &stage,
        "node-agent",
        "agents",
        &["--set", &hubs, "--set", "settings.CODECO_CLUSTER_LABELS=tier=edge", "--set", "pods.place=true"],
    );
    install(&stage, "hub", "codeco", &["--set", "settings.CODECO_CERTIFICATE_HOURS=48"]);
    agents.clear();
    hub.stop();
    let mut hub = start_hub(&stage);
    let mut agents = start_agents(&stage, "agents");
    assert!(agents[0].environment.iter().any(|(name, _)| name == "CODECO_CLUSTER_LABELS"));
    wait_ready(&stage);
    assert_eq!(pods(&stage), running, "the upgrade disturbs no user pod");

    ordinary_work(&stage);
    super::sources::carry_objects_of_the_cluster(&stage);
    super::carried::write_objects_and_placeholders(&stage);
    schedule_foreign_pods(&stage);
    create_claim_from_template(&stage);
    let written = until("the leader has written the links between all nodes", || {
        let spec = &object(&stage.cluster, &["-n", "agents", "networktopology", "codeco"])["spec"];
        let has_latency = |link: &&serde_json::Value| link["capabilities"]["latencyNanos"].is_string();
        let links = spec["links"].as_array().unwrap().iter().filter(has_latency).count();
        if links == 6 { Ok(()) } else { Err(spec.to_string()) }
    });
    written.unwrap();
    super::channels::use_the_rights_for_slices(&stage, &hub.address.to_string());
    // Each chart's service account must be granted exactly the permissions that it has used.
    for (chart, namespace) in [("hub", "codeco"), ("node-agent", "agents")] {
        let account = format!("codeco-{chart}");
        let granted = granted(&stage.cluster, namespace, &account);
        // No rule may use a wildcard.
        assert!(
            !granted
                .iter()
                .any(|(group, resource, verb)| [group, resource, verb].iter().any(|word| word.contains('*')))
        );
        let mut used = used(&stage.cluster, namespace, &account);
        if chart == "node-agent" {
            // These need a real kubelet. The story in `usage.rs` fails without any of them.
            let rights =
                [("nodes/metrics", "get"), ("pods/resize", "patch"), ("serviceaccounts/token", "create")];
            used.extend(rights.map(|(resource, verb)| (String::new(), resource.to_owned(), verb.to_owned())));
        }
        compare(chart, &granted, &used).unwrap_or_else(|difference| panic!("{difference}"));
    }

    let running = pods(&stage);
    assert!(!running.is_empty());
    agents.iter_mut().for_each(Program::stop);
    hub.stop();
    stage.helm(&["uninstall", "codeco-node-agent", "-n", "agents", "--wait"]).unwrap();
    stage.helm(&["uninstall", "codeco-hub", "-n", "codeco", "--wait"]).unwrap();
    assert_eq!(pods(&stage), running, "user pods keep running");
    kubectl(&["get", "codecoapp", "web"], "");
    let volumes = kubectl(&["-n", "codeco", "get", "pvc", "-o", "name"], "");
    assert!(volumes.contains("state-codeco-hub-0"), "the volume with the fleet's CA is kept: {volumes}");
    let left = kubectl(
        &["get", "clusterroles,clusterrolebindings", "-l", "app.kubernetes.io/part-of=codeco", "-o", "name"],
        "",
    );
    assert_eq!(left, "", "no cluster role or binding is left");
}

fn cluster_joins_with_one_command_which_can_be_repeated() {
    let stage = Stage::start(NODES);
    stage.add_disk();
    let kubeconfig = stage.cluster.kubeconfig().display().to_string();
    stage.codeco(&["install", "hub", "--kubeconfig", &kubeconfig]).unwrap();
    let hub = start_hub(&stage);
    let hub_address = format!("{}:7300", hub.address);
    let join = ["join", "edge", "--hub", &hub_address, "--kubeconfig", &kubeconfig];
    let output = stage.codeco(&join).unwrap();
    assert!(output.contains("a token for 3 nodes") && output.contains("edge has joined"), "{output}");
    let agents = start_agents(&stage, "codeco");
    let joined: Vec<String> = (1..=NODES).map(|number| format!("edge/node-{number}.edge.internal")).collect();
    assert_eq!(nodes(&stage), joined);
    // Join again, as for future nodes. The cluster already has its electorate.
    stage.codeco(&join).unwrap();
    super::later_nodes::join_with_the_standing_token(&stage);
    drop(agents);
}

/// Uses the token of an agent's pod as a thief would.
fn agent_is_confined_to_its_node(stage: &Stage) {
    let agents =
        object(&stage.cluster, &["-n", "agents", "pods", "-l", "app.kubernetes.io/name=codeco-node-agent"]);
    let (own, other) = (&agents["items"][0], &agents["items"][1]);
    let kubeconfig = write_kubeconfig(&stage.cluster, own, stage.folder.path());
    let kubectl = |arguments: &[&str]| {
        let mut command = std::process::Command::new(stage.cluster.kubectl_path());
        let output =
            command.arg("--kubeconfig").arg(&kubeconfig).args(arguments).arg("--dry-run=server").output();
        String::from_utf8_lossy(&output.unwrap().stderr).into_owned()
    };
    let create_on = |node: &serde_json::Value| {
        let overrides = serde_json::json!({ "spec": { "nodeName": node } }).to_string();
        kubectl(&["run", "x", "--image=x", "--overrides", &overrides])
    };
    assert_eq!(create_on(&own["spec"]["nodeName"]), "");
    let delete = kubectl(&["delete", "pod", other["metadata"]["name"].as_str().unwrap()]);
    for refusal in [create_on(&other["spec"]["nodeName"]), create_on(&serde_json::Value::Null), delete] {
        assert!(refusal.contains("on its own node only"), "{refusal}");
    }
    let slice_on = |node: &serde_json::Value| {
        let slice = serde_json::json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": { "name": "x" },
            "addressType": "IPv4", "endpoints": [{ "addresses": ["192.0.2.1"], "nodeName": node }],
        });
        let file = stage.folder.path().join("slice.json");
        std::fs::write(&file, slice.to_string()).unwrap();
        kubectl(&["create", "--validate=false", "-f", file.to_str().unwrap()])
    };
    assert_eq!(slice_on(&own["spec"]["nodeName"]), "");
    let refusal = slice_on(&other["spec"]["nodeName"]);
    assert!(refusal.contains("endpoints of its own node only"), "{refusal}");
}

/// Runs the everyday commands on an application.
fn ordinary_work(stage: &Stage) {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    let before = pods(stage);
    let new_version = WEB.replace("1.29", "1.30").replace("containerPort: 80", "containerPort: 8080");
    kubectl(&["apply", "-f", "-"], &new_version);
    let changed = until("every pod has the new version", || {
        let now = pods(stage);
        let is_new = now.len() == 3 && !now.iter().any(|uid| before.contains(uid));
        if is_new { Ok(()) } else { Err(format!("{now:?}")) }
    });
    changed.unwrap();
    wait_ready(stage);
    stage.codeco(&["drain", "edge/node-1.edge.internal", "--timeout", "90"]).unwrap();
    stage.codeco(&["uncordon", "edge/node-1.edge.internal"]).unwrap();
    // The simulated kubelets (kwok) have no containers and no logs, so check only that the request was
    // authorised.
    let refused = stage.codeco(&["logs", "web/front-0"]).unwrap_err();
    assert!(!refused.contains("forbidden"), "{refused}");
    // An application in a namespace that does not exist yet, applied directly at the hub.
    let other = WEB.replace("name: web", "name: shop, namespace: retail").replace("cpu: 1", "cpu: 10m");
    let file = stage.folder.path().join("shop.yaml");
    std::fs::write(&file, other).unwrap();
    // Its pods stay pending while the kubelets are suspended.
    stage.cluster.set_suspended(KubernetesComponent::Kwok, true);
    stage.codeco(&["apply", "-f", file.to_str().unwrap()]).unwrap();
    let asked = until("an agent reads the events of a pending pod", || {
        let right = (String::new(), "events".to_owned(), "list".to_owned());
        used(&stage.cluster, "agents", "codeco-node-agent")
            .contains(&right)
            .then_some(())
            .ok_or_else(String::new)
    });
    stage.cluster.set_suspended(KubernetesComponent::Kwok, false);
    asked.unwrap();
    let wait = |state: &str| {
        for object in ["service/front", "pdb/shop.front"] {
            kubectl(&["-n", "retail", "wait", object, "--timeout=60s", state], "");
        }
    };
    wait("--for=create");
    stage.codeco(&["delete", "app/shop", "-n", "retail"]).unwrap();
    wait("--for=delete");
    wait_ready(stage);
}

/// Exercises each permission that is granted for scheduling foreign pods.
fn schedule_foreign_pods(stage: &Stage) {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    let allow = r#"{"spec":{"authority":"place"}}"#;
    kubectl(&["patch", "edgecluster", "edge", "--type=merge", "-p", allow], "");
    kubectl(&["apply", "-f", "-"], FOREIGN_PODS);
    kubectl(&["wait", "--for=condition=Ready", "pod/there", "--timeout=60s"], "");
    let chosen = r"--for=jsonpath={.metadata.annotations.volume\.kubernetes\.io/selected-node}";
    kubectl(&["wait", chosen, "pvc/made", "--timeout=60s"], "");
    // A repeated message updates the existing event.
    let await_message = |expected: &str| {
        let path = "jsonpath={.status.conditions[0].message}";
        let result = until(expected, || {
            let message = kubectl(&["get", "pod", "big", "-o", path], "");
            if message.contains(expected) { Ok(()) } else { Err(message) }
        });
        result.unwrap();
    };
    await_message("3 Insufficient cpu");
    kubectl(&["cordon", "node-2.edge.internal"], "");
    await_message("1 node(s) were unschedulable");
    kubectl(&["uncordon", "node-2.edge.internal"], "");
    await_message("3 Insufficient cpu");
    kubectl(&["delete", "pods", "-l", "of=others"], "");
}

/// An agent creates the claim of a stateful replica, and the claim outlives its application.
fn create_claim_from_template(stage: &Stage) {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    kubectl(&["apply", "-f", "-"], DATABASE);
    kubectl(&["wait", "--for=create", "pvc/data-db-0", "--timeout=60s"], "");
    kubectl(&["delete", "codecoapp/database", "--timeout=60s"], "");
    let claim = object(&stage.cluster, &["pvc", "data-db-0"]);
    assert_eq!(claim["spec"]["storageClassName"], "made");
    assert!(claim["metadata"]["ownerReferences"].is_null(), "{claim}");
}
