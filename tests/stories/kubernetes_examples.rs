//! Applications of a management cluster run as pods in edge clusters. Our examples must be placed as they
//! specify, and manifests published for CODECO's original operator must run unchanged.
//!
//! Each of the four clusters has a real API server. The nodes are simulated. A real containerd runs for the
//! guards, because fenced replicas are refused without one.
use std::collections::BTreeSet;
use std::path::Path;

use codeco_console::kubernetes::{Cluster, KwokNode};
use codeco_tests::{CONTAINERS, Story, story};
use codeco_tests::{Containers, Fleet, FleetShape, Lease, kubernetes};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const STORIES: &[Story] =
    &[story!(examples_and_published_manifests_are_placed_and_reported_correctly, members: 12)
        .needs(&CONTAINERS)];

const SHAPE: FleetShape = FleetShape { clusters: 3, nodes: 3, lease: Lease::Long };

/// Each service, with the allowed prefixes of `CLUSTER/NODE` for its copies.
type Places = &'static [(&'static str, &'static [&'static str])];
const ANYWHERE: &[&str] = &["edge-"];
/// The edge clusters. The third cluster stands in for a cloud in another region.
const EDGE: &[&str] = &["edge-1/", "edge-2/"];
/// Each example's name, its expected READY column, and the places that its manifest allows.
const EXAMPLES: [(&str, &str, Places); 6] = [
    ("agv-control", "2/2", &[("vehicles", &["edge-2/node-2"]), ("controller", ANYWHERE)]),
    ("decentralised-grids", "14/14", &[("meter", EDGE), ("balancer", EDGE)]),
    ("infrastructure-monitoring", "4/4", &[("inference", EDGE), ("archive", &["edge-3/"])]),
    ("media-streaming", "6/6", &[("origin", ANYWHERE), ("transcoder", ANYWHERE), ("edge-cache", ANYWHERE)]),
    ("smart-buildings", "3/3", &[("automation", EDGE), ("dashboard", ANYWHERE)]),
    ("vehicular-digital-twin", "2/2", &[("gateway", &["edge-1/node-1"]), ("twin", ANYWHERE)]),
];

/// Manifests modelled on those that others have published, with their oddities: empty classes, limits without
/// requests, a delay of days, an `appName` shared by several objects, and channels to services that are in
/// another object or do not exist.
const PUBLISHED: &str = r#"
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: acm-both, labels: {run: "1"}}
spec:
  appEnergyLimit: "20"
  appFailureTolerance: ""
  appName: acm-swm-app
  codecoapp-msspec:
  - podspec:
      schedulerName: qos-scheduler
      containers:
      - image: quay.io/example/backend:latest
        name: skupper-backend
        ports: [{containerPort: 8080, name: skupper-backend, protocol: TCP}]
        resources: {limits: {cpu: "2", memory: 4Gi}}
    serviceChannels:
    - advancedChannelSettings: {minBandwidth: "5", frameSize: "100", maxDelay: "1000000", sendInterval: "10"}
      channelName: frontend
      otherService: {appName: acm-swm-app, port: 9090, serviceName: front-end}
    serviceName: backend
  - podspec:
      containers:
      - {image: "quay.io/example/frontend:v0.0.2", name: front-end, ports: [{containerPort: 8080, protocol: TCP}]}
    serviceChannels:
    - advancedChannelSettings: {bandwidth: "5M", maxDelay: "1s"}
      channelName: backend
      serviceClass: BESTEFFORT
      otherService: {appName: acm-swm-app, port: 8080, serviceName: backend}
    serviceName: front-end
  complianceClass: High
  qosClass: Gold
  securityClass: Good
---
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: acm-backend}
spec:
  appEnergyLimit: "20"
  appFailureTolerance: ""
  performanceProfile: Greenness
  appName: acm-swm-app
  codecoapp-msspec:
  - podspec:
      containers:
      - image: quay.io/example/backend:latest
        name: skupper-backend
        ports: [{containerPort: 8080, name: skupper-backend, protocol: TCP}]
        resources: {limits: {cpu: "2", memory: 4Gi}}
    serviceChannels:
    - advancedChannelSettings: {minBandwidth: "5", frameSize: "100", maxDelay: "300000", sendInterval: "10"}
      channelName: frontend
      otherService: {appName: acm-swm-app, port: 9090, serviceName: front-end-shared-1-1}
    serviceName: backend-1-1
  complianceClass: High
  qosClass: Gold
  securityClass: Good
---
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: acm-frontend}
spec:
  appEnergyLimit: "20"
  appFailureTolerance: ""
  performanceProfile: Greenness
  appName: acm-swm-app
  codecoapp-msspec:
  - podspec:
      containers:
      - {image: "quay.io/example/frontend:v0.0.2", name: front-end, ports: [{containerPort: 8080, protocol: TCP}]}
    serviceChannels:
    - advancedChannelSettings: {minBandwidth: "5", frameSize: "100", maxDelay: "1000000", sendInterval: "10"}
      channelName: backend
      otherService: {appName: acm-swm-app, port: 8080, serviceName: backend-1-1}
    serviceName: front-end-1-1-1
  complianceClass: High
  qosClass: Gold
  securityClass: Good
"#;

/// A management cluster, three edge clusters, and a fleet that runs pods in them.
struct KubernetesStage {
    fleet: Fleet,
    management: Cluster,
    edges: Vec<Cluster>,
    _containers: Containers,
    _folder: TempDir,
}

impl KubernetesStage {
    fn start() -> Self {
        let tools = kubernetes();
        let folder = codeco_tests::folder("codeco-examples-").unwrap();
        let start = |name: &str| Cluster::start(&tools, &folder.path().join(name), name).unwrap();
        let management = start("management");
        management.install_crds().unwrap();
        let node = |number: u32| KwokNode {
            name: format!("node-{number}"),
            labels: Vec::new(),
            cpu: "8".into(),
            memory: "16Gi".into(),
        };
        let nodes: Vec<KwokNode> = (1..=SHAPE.nodes).map(node).collect();
        let edges: Vec<Cluster> =
            (1..=SHAPE.clusters).map(|number| start(&format!("edge-{number}"))).collect();
        edges.iter().for_each(|edge| edge.add_nodes(&nodes).unwrap());
        let containers = Containers::start(&folder.path().join("containers")).unwrap();
        // The `false` leaves fault injection off.
        let fleet = Fleet::start_placed(SHAPE, false, |local| {
            edges.iter().for_each(|edge| local.run_pods(edge.name(), &edge.kubeconfig()));
            local.play_sources().unwrap();
            for agent in 0..local.agents().len() {
                local.add_agent_args(agent, ["--cri-socket".into(), containers.socket().into_os_string()]);
            }
            local.add_hub_arg(format!("--kubeconfig={}", management.kubeconfig().display()).into());
        });
        Self { fleet: fleet.unwrap(), management, edges, _containers: containers, _folder: folder }
    }

    fn wait_ready(&self) {
        let wait = ["wait", "--for=condition=Ready", "codecoapp", "--all", "--timeout=180s"];
        if let Err(error) = self.management.kubectl(&wait, "") {
            let described = self.management.kubectl(&["describe", "codecoapps"], "").unwrap();
            panic!("{error}\n{described}\n{}", self.fleet.logs());
        }
    }

    fn object(&self, app: &str) -> Value {
        let text = self.management.kubectl(&["get", "codecoapp", app, "-o", "json"], "").unwrap();
        serde_json::from_str(&text).unwrap()
    }

    /// Service and `CLUSTER/NODE` of each pod of an application, from the edge API servers. Fails unless all
    /// pods are ready.
    fn pods(&self, app: &str) -> Result<Vec<(String, String)>, String> {
        let selector = format!("app.kubernetes.io/name={app}");
        let mut all = Vec::new();
        for edge in &self.edges {
            let text = edge.kubectl(&["get", "pods", "-A", "-l", &selector, "-o", "json"], "").unwrap();
            let list: Value = serde_json::from_str(&text).unwrap();
            for pod in list["items"].as_array().unwrap() {
                let conditions = pod["status"]["conditions"].as_array().unwrap();
                if !conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True") {
                    return Err(format!("not ready: {pod:#}"));
                }
                let service = pod["metadata"]["labels"]["app.kubernetes.io/component"].as_str().unwrap();
                let node = pod["spec"]["nodeName"].as_str().unwrap();
                all.push((service.to_owned(), format!("{}/{node}", edge.name())));
            }
        }
        all.sort();
        Ok(all)
    }

    /// Waits until the placements in the object's status match the pods in the edge clusters, and returns
    /// them.
    fn await_status_matches_pods(&self, app: &str) -> Vec<(String, String)> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let place = |placement: &Value| {
            format!("{}/{}", text(&placement["clusterName"]), text(&placement["nodeName"]))
        };
        let matching = self.fleet.until(&format!("the status of {app} lists its pods"), |_| {
            let object = self.object(app);
            let placements = object["status"]["placements"].as_array().unwrap();
            let mut in_status: Vec<(String, String)> = placements
                .iter()
                .map(|placement| (text(&placement["serviceName"]), place(placement)))
                .collect();
            in_status.sort();
            let pods = self.pods(app)?;
            if in_status == pods { Ok(pods) } else { Err(format!("{pods:#?}, but {object:#}")) }
        });
        matching.unwrap()
    }
}

/// A pod is replaced by one of the same name, and so of the same token. `apply` says that it may not open the device.
fn pod_gets_the_new_path_of_its_camera(stage: &KubernetesStage) {
    let names_by_device = || {
        let variable = "{.spec.containers[0].env[?(@.name=='CODECO_SOURCE_DEVICE')].value}";
        let output = format!("-o=jsonpath={{range .items[*]}}{variable} {{.metadata.name}}{{'\\n'}}{{end}}");
        let pods =
            ["get", "pods", "-l", "serviceName=inference", "--field-selector=spec.nodeName=node-1", &output];
        stage.edges[0].kubectl(&pods, "").unwrap()
    };
    let before = names_by_device();
    let (device, name) = before.trim().split_once(' ').unwrap();
    assert!(device.contains("/dev/video"), "{before}");
    let state = stage.fleet.state().to_str().unwrap();
    let said = stage.fleet.codeco(&["dev", "plug", "street-camera/north", "--state", state]).unwrap();
    let is_replaced = |_: &Fleet| {
        let now = names_by_device();
        let (new_device, new_name) = now.trim().split_once(' ').ok_or("no pod")?;
        if new_device != device && said.contains(new_device) && new_name == name { Ok(()) } else { Err(now) }
    };
    stage.fleet.until("the pod has the new path", is_replaced).unwrap();
    let file = crate::stage::workspace("deploy/examples/infrastructure-monitoring.yaml");
    let warnings = stage.fleet.plan(file.to_str().unwrap()).unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("may not open it")), "{warnings:?}");
}

fn examples_and_published_manifests_are_placed_and_reported_correctly() {
    let stage = KubernetesStage::start();
    stage.fleet.play_examples().unwrap();
    let kubectl = |arguments: &[&str]| stage.management.kubectl(arguments, "").unwrap();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples");
    for (app, ..) in EXAMPLES {
        kubectl(&["apply", "-f", &folder.join(app).with_extension("yaml").display().to_string()]);
    }
    stage.wait_ready();

    let table = kubectl(&["get", "codecoapps"]);
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["NAME", "READY", "STATUS", "CLUSTERS", "AGE"]);
    for (app, ready, places) in EXAMPLES {
        let row = rows.iter().find(|row| row[0] == app).unwrap();
        assert_eq!(row[1..3], [ready, "OK"], "{table}");
        let pods = stage.await_status_matches_pods(app);
        let clusters: BTreeSet<&str> =
            pods.iter().filter_map(|(_, pod_place)| pod_place.split('/').next()).collect();
        // Column 3 is `CLUSTERS`.
        assert_eq!(row[3].split(',').collect::<BTreeSet<_>>(), clusters, "{table}");
        for (service, place) in &pods {
            let (_, wanted) = places.iter().find(|(known, _)| known == service).unwrap();
            assert!(wanted.iter().any(|prefix| place.starts_with(prefix)), "{app}: {service} is on {place}");
        }
        let described = kubectl(&["describe", "codecoapp", app]);
        // `pods[0].1` is the first pod's `CLUSTER/NODE`.
        for word in ["AllReplicasReady", "Accepted", "Scheduled", pods[0].1.split('/').next().unwrap()] {
            assert!(described.contains(word), "{word} is missing:\n{described}");
        }
        let explained = stage.fleet.codeco(&["explain", &format!("app/{app}")]).unwrap();
        let node = pods[0].1.split('/').nth(1).unwrap();
        assert!(explained.contains(node), "{app}, {pods:?}:\n{explained}");
    }
    pod_gets_the_new_path_of_its_camera(&stage);
    kubectl(&["delete", "codecoapp", "--all", "--timeout=90s"]);
    for (app, ..) in EXAMPLES {
        assert_eq!(stage.pods(app).unwrap(), [], "{app} is deleted");
    }

    stage.management.kubectl(&["apply", "-f", "-"], PUBLISHED).unwrap();
    stage.wait_ready();
    for (app, pods) in [("acm-both", 2), ("acm-backend", 1), ("acm-frontend", 1)] {
        assert_eq!(stage.await_status_matches_pods(app).len(), pods, "{app}");
    }
}
