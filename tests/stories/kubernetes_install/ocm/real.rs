//! OCM's own controllers run a hub and four managed clusters. Kubelets are played, so the story starts the agents'
//! programs as their pods specify.

mod updates;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_console::kubernetes::{Cluster, KubernetesComponent};
use codeco_console::local::free_address;
use codeco_tests::{Daemon, PodEvent, PodLog, ocm_program, until};
use serde_json::{Value, json};

use super::super::pods::Program;
use super::super::stage::node;
use super::{
    CLUSTERS, OF_A_HUB, Stage, app, apply, await_doctor, await_output, define, get, install_and_start_hub,
    kubectl,
};

/// Each managed cluster: its name, the add-on's way to register, its carbon intensity, and its price.
const MANAGED: [(&str, &str, &str, &str); 4] = [
    ("east", "csr", "600", "0.02"),
    ("north", "csr", "40", "0.09"),
    ("west", "token", "300", "0.06"),
    ("south", "token", "500", "0.08"),
];
const ADDONS: &str = "addon.open-cluster-management.io";
const KLUSTERLET: &str = "open-cluster-management-agent";

fn controller(folder: &Path, command: &str, kubeconfig: &Path, more: &str) -> Daemon {
    let (program, subcommand) = command.split_once(' ').unwrap();
    let arguments = format!(
        "{subcommand} --kubeconfig={} --disable-leader-election --listen={} {more}",
        kubeconfig.display(),
        free_address().unwrap()
    );
    Daemon::start(ocm_program(program), &arguments, &folder.join(format!("{program}.log")))
}

/// Starts or stops the signer of client certificates in the hub's cluster.
fn set_signer(stage: &mut Stage, is_on: bool) {
    let flags = [("cert", "ca.crt"), ("key", "ca.key")].map(|(kind, name)| {
        let file = if is_on { stage.folder.path().join(name) } else { PathBuf::new() };
        format!("--cluster-signing-{kind}-file={}", file.display())
    });
    stage.cluster.restart_with(KubernetesComponent::ControllerManager, &flags).unwrap();
}

/// Gives the hub's cluster a signer of client certificates and OCM's definitions. Returns the conversion webhook.
fn prepare_hub(stage: &mut Stage) -> Daemon {
    let folder = stage.folder.path().to_owned();
    let write = |name: &str, text: &str| {
        std::fs::write(folder.join(name), text).unwrap();
        folder.join(name).display().to_string()
    };
    let (key, mut signer) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    signer.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca = write("ca.crt", &signer.self_signed(&key).unwrap().pem());
    write("ca.key", &key.serialize_pem());
    stage.cluster.restart_with(KubernetesComponent::ApiServer, &[format!("--client-ca-file={ca}")]).unwrap();
    set_signer(stage, true);
    let serving = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    write("tls.crt", &serving.cert.pem());
    write("tls.key", &serving.signing_key.serialize_pem());
    let [port, health, metrics] = [(); 3].map(|()| free_address().unwrap().port());
    let arguments = format!(
        "webhook-server --certdir={} --port={port} --health-probe-port={health} --metrics-port={metrics} --kubeconfig={}",
        folder.display(),
        stage.cluster.kubeconfig().display()
    );
    let client = json!({ "url": format!("https://localhost:{port}/convert"), "caBundle": STANDARD.encode(serving.cert.pem()) });
    define(&stage.cluster, &[&OF_A_HUB[..], &["addon/v1beta1"]].concat(), |definition| {
        if definition["spec"]["names"]["kind"].as_str().unwrap().ends_with("AddOn") {
            let webhook = json!({ "clientConfig": client, "conversionReviewVersions": ["v1"] });
            definition["spec"]["conversion"] = json!({ "strategy": "Webhook", "webhook": webhook });
        }
    });
    kubectl(&stage.cluster, "create namespace open-cluster-management-hub").unwrap();
    Daemon::start(ocm_program("addon"), &arguments, &folder.join("webhook.log"))
}

fn hub_controllers(stage: &Stage) -> [Daemon; 3] {
    let approves = "--feature-gates=ManagedClusterAutoApproval=true --auto-approved-csr-users=admin";
    [("registration controller", approves), ("placement controller", ""), ("addon manager", "")].map(
        |(command, more)| {
            controller(
                stage.folder.path(),
                command,
                &stage.cluster.kubeconfig(),
                &format!("--namespace=open-cluster-management-hub {more}"),
            )
        },
    )
}

struct Managed {
    // Declared first, so that they stop before their cluster.
    agent: Option<Program>,
    klusterlet: Vec<Daemon>,
    cluster: Cluster,
    index: usize,
    folder: PathBuf,
}

impl Managed {
    fn start(stage: &Stage, index: usize) -> Self {
        let folder = stage.folder.path().join(MANAGED[index].0);
        let mut cluster = Cluster::start(&stage.tools, &folder, MANAGED[index].0).unwrap();
        cluster.start_component(KubernetesComponent::Scheduler).unwrap();
        cluster.add_nodes(&[node(1)]).unwrap();
        define(&cluster, &["work/v1", "cluster/v1alpha1"], |_| {});
        kubectl(&cluster, &format!("create namespace {KLUSTERLET}")).unwrap();
        Self { agent: None, klusterlet: Vec::new(), cluster, index, folder }
    }

    fn name(&self) -> &'static str {
        MANAGED[self.index].0
    }

    /// Starts the klusterlet without any credentials, and waits until the hub has the cluster.
    fn attach(&mut self, stage: &Stage) {
        self.klusterlet.clear();
        kubectl(&self.cluster, &format!("-n {KLUSTERLET} delete secret --all")).unwrap();
        // The folder does not exist at first.
        let _ = std::fs::remove_dir_all(self.folder.join("hub-kubeconfig"));
        self.start_klusterlet(stage);
    }

    fn start_klusterlet(&mut self, stage: &Stage) {
        let (name, own) = (self.name(), self.cluster.kubeconfig());
        let common = self.common_options();
        let (bootstrap, driver) = (stage.cluster.kubeconfig(), MANAGED[self.index].1);
        let registers = format!(
            "{common} --bootstrap-kubeconfig={} --addon-kubeclient-registration-auth={driver}",
            bootstrap.display()
        );
        self.klusterlet.push(controller(&self.folder, "registration agent", &own, &registers));
        let available =
            "-o jsonpath={.status.conditions[?(@.type==\"ManagedClusterConditionAvailable\")].status}";
        await_output(&stage.cluster, &format!("get managedcluster {name} {available}"), "True");
        self.start_work_agent();
    }

    fn start_work_agent(&mut self) {
        let source = self.folder.join("hub-kubeconfig/kubeconfig");
        let works = format!("{} --workload-source-config={}", self.common_options(), source.display());
        self.klusterlet.push(controller(&self.folder, "work agent", &self.cluster.kubeconfig(), &works));
    }

    fn common_options(&self) -> String {
        let (name, credentials) = (self.name(), self.folder.join("hub-kubeconfig"));
        format!(
            "--namespace={KLUSTERLET} --spoke-cluster-name={name} --agent-id={name} --hub-kubeconfig-dir={}",
            credentials.display()
        )
    }

    fn agent_pods(&self) -> Vec<Value> {
        get(&self.cluster, "pods --all-namespaces -l app.kubernetes.io/name=codeco-node-agent")["items"]
            .as_array()
            .unwrap()
            .clone()
    }

    /// Starts the agent's program when its pod and the Secret with its access to OCM's hub exist.
    fn start_agent(&mut self, stage: &Stage) {
        let (pod, files) = until("the agent's pod could start", || {
            let pod = self
                .agent_pods()
                .into_iter()
                .find(|pod| pod["spec"]["nodeName"].is_string())
                .ok_or("no pod")?;
            let secret = get(
                &self.cluster,
                &format!(
                    "-n {} secret codeco-hub-kubeconfig",
                    pod["metadata"]["namespace"].as_str().unwrap()
                ),
            );
            let files = secret["data"].as_object().unwrap().clone();
            if files.contains_key("token") || files.contains_key("tls.crt") {
                Ok((pod, files))
            } else {
                Err("no credentials".into())
            }
        })
        .unwrap();
        assert_eq!(files.contains_key("token"), MANAGED[self.index].1 == "token");
        let mounted = self.folder.join("mounted");
        std::fs::create_dir_all(&mounted).unwrap();
        for (name, content) in &files {
            std::fs::write(mounted.join(name), STANDARD.decode(content.as_str().unwrap()).unwrap()).unwrap();
        }
        let address = stage.addresses.for_pod(u8::try_from(self.index).unwrap() + 1);
        let mut agent = Program::for_pod(&self.cluster, pod, "agent", address, &self.folder);
        agent.environment.iter_mut().for_each(|(_, value)| {
            *value = value.replace("/managed/hub-kubeconfig", mounted.to_str().unwrap());
        });
        let (.., intensity, cost) = MANAGED[self.index];
        let of_the_site =
            [("CODECO_CARBON_INTENSITY", intensity), ("CODECO_COST", cost), ("CODECO_POWER_WATTS", "40,160")];
        agent.environment.extend(of_the_site.map(|(name, value)| (name.to_owned(), value.to_owned())));
        agent.start();
        self.agent = Some(agent);
    }

    /// Stops the agent's program when its only pod has this image.
    fn await_image(&mut self, image: &str) {
        until(&format!("the agent's pod in {} has {image}", self.name()), || {
            let pods = self.agent_pods();
            let images: Vec<&Value> = pods.iter().map(|pod| &pod["spec"]["containers"][0]["image"]).collect();
            if images == [&json!(image)] { Ok(()) } else { Err(format!("{images:?}")) }
        })
        .unwrap();
        self.agent = None;
    }

    fn replace_agent(&mut self, stage: &Stage, image: &str) {
        self.await_image(image);
        self.start_agent(stage);
        self.agent.as_mut().unwrap().wait();
    }

    /// Stops the agent's program when its pod is gone.
    fn await_no_agent(&mut self) {
        until("the agent's pod is gone", || {
            if self.agent_pods().is_empty() { Ok(()) } else { Err(String::new()) }
        })
        .unwrap();
        self.agent = None;
    }

    /// Returns the uids of the applications' pods. None may ever have been asked to stop.
    fn workload(&self) -> BTreeSet<String> {
        let log = PodLog::read(&self.cluster.audit_log()).unwrap().0;
        let stopped: Vec<_> = log
            .iter()
            .filter(|(_, pod, event)| {
                pod.starts_with("shop/") && matches!(event, PodEvent::DeleteRequested | PodEvent::Gone)
            })
            .collect();
        assert!(stopped.is_empty(), "{stopped:?}");
        kubectl(&self.cluster, "-n shop get pods -o jsonpath={..metadata.uid}")
            .unwrap()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }
}

fn await_available(stage: &Stage, cluster: &str) {
    let condition = "-o jsonpath={.status.conditions[?(@.type==\"Available\")].status}";
    await_output(&stage.cluster, &format!("-n {cluster} get managedclusteraddon codeco {condition}"), "True");
}

fn bring_up(stage: &Stage, managed: &mut [Managed]) {
    managed.iter_mut().for_each(|cluster| cluster.start_agent(stage));
    for cluster in managed {
        cluster.agent.as_mut().unwrap().wait();
        await_available(stage, cluster.name());
    }
}

fn place(stage: &Stage, name: &str, spec: &Value) {
    let metadata = json!({ "name": name, "namespace": "shop" });
    apply(
        &stage.cluster,
        &json!({ "apiVersion": format!("{CLUSTERS}/v1beta1"), "kind": "Placement", "metadata": metadata, "spec": spec }),
    );
}

fn placement_chooses_as_the_hub_does(stage: &Stage, (score, profile): (&str, &str), expected: &str) {
    let coordinate = json!({ "type": "AddOn", "addOn": { "resourceName": "codeco", "scoreName": score } });
    place(
        stage,
        score,
        &json!({ "numberOfClusters": 1, "prioritizerPolicy": { "mode": "Exact", "configurations": [{ "scoreCoordinate": coordinate }] } }),
    );
    await_output(
        &stage.cluster,
        &format!(
            "-n shop get placementdecisions -l {CLUSTERS}/placement={score} -o jsonpath={{..clusterName}}"
        ),
        expected,
    );
    apply(&stage.cluster, &app(score, profile, &json!({})));
    await_output(&stage.cluster, &format!("-n shop get codecoapp {score}"), "1/1");
    let explained = stage.codeco(&["explain", &format!("app/{score}"), "-n", "shop", "-o", "wide"]).unwrap();
    assert!(explained.lines().any(|line| line.contains("chosen:") && line.contains(expected)), "{explained}");
}

fn deployment_config_is_honoured(stage: &Stage, managed: &Managed) {
    let spec = json!({
        "agentInstallNamespace": "elsewhere",
        "nodePlacement": { "nodeSelector": { "kubernetes.io/os": "linux" } },
        "registries": [{ "source": "codeco-agent", "mirror": "mirror.example/codeco-agent" }],
        "proxyConfig": { "httpsProxy": "http://proxy.example:3128", "noProxy": "127.0.0.1" },
        "resourceRequirements": [{ "containerID": "daemonsets:*:agent", "resources": { "limits": { "memory": "99Mi" } } }],
    });
    let (name, metadata) = (managed.name(), json!({ "name": "site", "namespace": managed.name() }));
    apply(
        &stage.cluster,
        &json!({ "apiVersion": format!("{ADDONS}/v1alpha1"), "kind": "AddOnDeploymentConfig", "metadata": metadata, "spec": spec }),
    );
    let config = json!({ "spec": { "configs": [{ "group": ADDONS, "resource": "addondeploymentconfigs", "name": "site", "namespace": name }] } });
    kubectl(
        &stage.cluster,
        &format!("-n {name} patch managedclusteraddon codeco --type=merge --patch {config}"),
    )
    .unwrap();
    await_output(&managed.cluster, "-n elsewhere get daemonsets", "codeco-node-agent");
    let pod =
        get(&managed.cluster, "-n elsewhere daemonset codeco-node-agent")["spec"]["template"]["spec"].clone();
    assert!(
        pod["containers"]
            .as_array()
            .unwrap()
            .iter()
            .all(|it| it["image"].as_str().unwrap().starts_with("mirror.example/")),
        "{pod}"
    );
    assert!(
        ["proxy.example", "99Mi", "kubernetes.io/os"].iter().all(|part| pod.to_string().contains(part)),
        "{pod}"
    );
    // The patch has dropped the template from the list, and the hub names it again.
    let configs =
        format!("-n {name} get managedclusteraddon codeco -o jsonpath={{.spec.configs[*].resource}}");
    await_output(&stage.cluster, &configs, "addondeploymentconfigs addontemplates");
    let tolerates = json!({ "spec": { "nodePlacement": { "nodeSelector": null, "tolerations": [{ "operator": "Exists" }] } } });
    kubectl(
        &stage.cluster,
        &format!("-n {name} patch addondeploymentconfig site --type=merge --patch {tolerates}"),
    )
    .unwrap();
    await_doctor(stage, "east/site has tolerations, which OCM ignores");
}

/// A cluster without agents gets a service as a `ManifestWork`, keeps it while detached, and loses it with the application.
fn work_travels(stage: &Stage, managed: &mut Managed) {
    let label = "label managedcluster west codeco.he-codeco.eu/delivery=manifestwork kind=walled";
    kubectl(&stage.cluster, label).unwrap();
    managed.await_no_agent();
    place(
        stage,
        "walled",
        &json!({ "predicates": [{ "requiredClusterSelector": { "labelSelector": { "matchLabels": { "kind": "walled" } } } }] }),
    );
    apply(&stage.cluster, &app("sign", "Latency", &json!({ "ocmPlacement": "walled", "each": "cluster" })));
    await_output(
        &stage.cluster,
        "-n shop get codecoapp sign -o jsonpath={.status.ready}|{.status.clusters}|{.status.status}",
        "1/1|west|OK",
    );
    let before = managed.workload();
    kubectl(&stage.cluster, "-n west delete manifestworks -l codeco.he-codeco.eu/hub").unwrap();
    await_output(&stage.cluster, "-n west get manifestworks -o jsonpath={..statusFeedback}", "ready");
    assert_eq!(managed.workload(), before);
    kubectl(&stage.cluster, "-n shop delete codecoapp sign").unwrap();
    let is_gone = || {
        kubectl(&managed.cluster, "-n shop get deployments -o name")
            .and_then(|left| if left.is_empty() { Ok(()) } else { Err(left) })
    };
    until("the deployment is gone", is_gone).unwrap();
    assert_eq!(get(&managed.cluster, "namespace shop")["status"]["phase"], "Active");
}

pub(super) fn ocm_installs_the_fleet_chooses_by_its_scores_and_stops_no_workload() {
    let mut stage = Stage::start(1);
    let _webhook = prepare_hub(&mut stage);
    let mut controllers = Some(hub_controllers(&stage));
    let mut managed = [0, 1, 2].map(|index| Managed::start(&stage, index));
    managed.iter_mut().for_each(|cluster| cluster.attach(&stage));
    // The klusterlets have their certificates. The add-on of `west` needs none, and comes up without a signer.
    set_signer(&mut stage, false);
    let began = Instant::now();
    let mut hub = install_and_start_hub(&stage, &[]);
    bring_up(&stage, &mut managed[2..]);
    let of_the_addon = "get csr -l open-cluster-management.io/addon-name=codeco -o";
    await_output(&stage.cluster, &format!("{of_the_addon} jsonpath={{..type}}"), "Approved");
    assert_eq!(kubectl(&stage.cluster, &format!("{of_the_addon} jsonpath={{..certificate}}")).unwrap(), "");
    set_signer(&mut stage, true);
    bring_up(&stage, &mut managed[..2]);
    println!(
        "three add-ons are available, and their agents ready, {:.0?} after the command began",
        began.elapsed()
    );
    let requests = kubectl(&stage.cluster, &format!("{of_the_addon} name")).unwrap();
    assert!(requests.contains("east") && !requests.contains("west"), "{requests}");

    kubectl(&stage.cluster, "create namespace shop").unwrap();
    let (kind, metadata) = ("ManagedClusterSetBinding", json!({ "name": "global", "namespace": "shop" }));
    apply(
        &stage.cluster,
        &json!({ "apiVersion": format!("{CLUSTERS}/v1beta2"), "kind": kind, "metadata": metadata, "spec": { "clusterSet": "global" } }),
    );
    placement_chooses_as_the_hub_does(&stage, ("greenness", "Greenness"), "north");
    placement_chooses_as_the_hub_does(&stage, ("cost", "Cost"), "east");
    kubectl(&stage.cluster, "label managedcluster north west kind=store").unwrap();
    place(
        &stage,
        "stores",
        &json!({ "predicates": [{ "requiredClusterSelector": { "labelSelector": { "matchLabels": { "kind": "store" } } } }] }),
    );
    apply(&stage.cluster, &app("till", "Latency", &json!({ "ocmPlacement": "stores", "each": "cluster" })));
    let till = "-n shop get codecoapp till -o jsonpath={.status.ready}|{.status.clusters}";
    await_output(&stage.cluster, till, "2/2|north,west");
    let running = managed.each_ref().map(Managed::workload);
    assert_eq!(running.each_ref().map(BTreeSet::len), [1, 2, 1]);

    kubectl(&stage.cluster, "delete managedcluster north --timeout=120s").unwrap();
    managed[1].await_no_agent();
    kubectl(&stage.cluster, "delete clustermanagementaddon codeco").unwrap();
    managed.iter_mut().for_each(Managed::await_no_agent);
    hub.stop();
    drop(controllers.take());
    assert_eq!(managed.each_ref().map(Managed::workload), running);

    hub.start();
    hub.wait();
    let _controllers = hub_controllers(&stage);
    managed[1].attach(&stage);
    updates::install_with_ocms_rollout(&stage);
    bring_up(&stage, &mut managed);
    kubectl(&stage.cluster, "label managedcluster north kind=store").unwrap();
    let settled = until("all replicas are ready again", || {
        let listed = stage.codeco(&["get", "replicas", "-n", "shop", "-o", "json"])?;
        let replicas = serde_json::from_str::<Value>(&listed).unwrap()["items"].as_array().unwrap().clone();
        if replicas.len() == 4 && replicas.iter().all(|it| it["ready"] == true && it["stale"] != true) {
            Ok(())
        } else {
            Err(listed)
        }
    });
    settled.unwrap();
    assert_eq!(managed.each_ref().map(Managed::workload), running, "no pod is lost or doubled");

    updates::no_addon_is_replaced(&stage, &mut hub, &mut managed);
    assert_eq!(managed.each_ref().map(Managed::workload), running);
    kubectl(&stage.cluster, "label managedcluster west kind-").unwrap();
    work_travels(&stage, &mut managed[2]);
    deployment_config_is_honoured(&stage, &managed[0]);
}
