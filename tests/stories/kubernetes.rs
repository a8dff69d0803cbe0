//! Applications as custom resources of a real Kubernetes API server: schema validation, how a hub runs the
//! accepted ones, and that the fleet keeps working without the API server.
//!
//! The Kubernetes binaries are built once, which takes about ten minutes (`codeco_console::kubernetes`).
use std::path::Path;
use std::sync::Arc;

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_console::local::Api;
use codeco_protocol::api::UsedEnergy;
use codeco_protocol::gossip::EnergySource;
use codeco_protocol::units::MicroJoules;
use codeco_tests::{FakeKepler, Fleet, FleetShape, Lease, cluster};
use codeco_tests::{KUBERNETES, Story, story};
use serde_json::json;

use crate::kubernetes_status::{self as status, app, await_verdict, plain_pod};
use crate::supervision::panic_at_every_actor;

pub(crate) const STORIES: &[Story] = &[
    story!(api_server_rejects_invalid_manifests_with_precise_errors, members: 3).needs(&KUBERNETES),
    story!(applications_from_kubectl_run_and_survive_an_api_server_outage, members: 10).needs(&KUBERNETES),
    story!(replicas_run_as_pods_beside_foreign_pods_and_survive_agent_restarts, members: 8)
        .needs(&KUBERNETES),
];

const SHAPE: FleetShape = FleetShape { clusters: 3, nodes: 3, lease: Lease::Long };
const EXAMPLES: [&str; 6] = [
    "agv-control",
    "decentralised-grids",
    "infrastructure-monitoring",
    "media-streaming-process",
    "smart-buildings",
    "vehicular-digital-twin",
];

fn example(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/examples").join(name);
    std::fs::read_to_string(path.with_extension("yaml")).unwrap()
}

fn api_server_rejects_invalid_manifests_with_precise_errors() {
    let (folder, cluster) = cluster();
    let valid = example("media-streaming");
    cluster.kubectl(&["apply", "--dry-run=server", "-f", "-"], &valid).unwrap();
    // Each case: a text in the valid manifest, its replacement, and the expected error.
    for (from, to, expected) in [
        (
            "performanceProfile: Latency",
            "performanceProfile: Fast",
            "supported values: \"Greenness\", \"Resilience\"",
        ),
        ("performanceProfile: Latency", "appEnergyLimit: \"150\"", "expected per cent of the most energy"),
        ("performanceProfile: Latency", "profile: Latency", "unknown field \"spec.profile\""),
        ("containers:", "containers: []\n        others:", "should have at least 1 items"),
        ("serviceName:", "name:", "unknown field \"spec.codecoapp-msspec[0].name\""),
    ] {
        assert!(valid.contains(from), "{from} is not in the example any more");
        let invalid = valid.replacen(from, to, 1);
        let refused =
            cluster.kubectl(&["apply", "--dry-run=server", "-f", "-"], &invalid).unwrap_err().to_string();
        assert!(refused.contains(expected), "{to}: {refused}");
    }

    let dry_run = |placement: &serde_json::Value| {
        let arguments = ["create", "--dry-run=server", "-f", "-"];
        cluster.kubectl(&arguments, &app("web", plain_pod(), placement)).map_err(|error| error.to_string())
    };
    for (rules, expected) in [
        (json!({ "replicas": 300 }), "less than or equal to 256"),
        (json!({ "replicas": 2, "each": "node" }), "either replicas or each"),
        (json!({ "schedule": "every day" }), "five fields"),
        (json!({ "schedule": "61 * * * *" }), "five fields"),
    ] {
        for placement in [json!({ "services": { "web": rules } }), rules] {
            let refused = dry_run(&placement).unwrap_err();
            assert!(refused.contains(expected), "{placement}: {refused}");
        }
    }
    let schedules = [
        " 30 02 * * MON-fri ",
        "*/5,+7 0-23/2 ? jan,12 7",
        "59\t23  31 dec sun",
        "45/5\u{a0}* * * *",
        "@Daily",
        "@every 1m",
    ];
    assert!(schedules.iter().all(|text| text.parse::<codeco_protocol::schedule::Schedule>().is_ok()));
    let by_service: serde_json::Map<_, _> = (0..)
        .zip(schedules)
        .map(|(number, text)| (format!("s{number}"), json!({ "schedule": text })))
        .collect();
    dry_run(&json!({ "services": by_service })).unwrap();
    dry_run(
        &json!({ "replicas": 256, "each": "", "schedule": "", "services": { "web": { "each": "node" } } }),
    )
    .unwrap();

    // An object that no hub has seen is behind its generation.
    cluster.kubectl(&["create", "-f", "-"], &app("web", plain_pod(), &json!({}))).unwrap();
    let observed =
        ["get", "all", "-o", "jsonpath={.items[?(@.kind=='CodecoApp')].status.observedGeneration}"];
    assert_eq!(cluster.kubectl(&observed, "").unwrap(), "-1");
    crate::gitops::kustomize_renames_scales_and_merges(&cluster, folder.path());
}

fn applications_from_kubectl_run_and_survive_an_api_server_outage() {
    let (folder, mut cluster) = cluster();
    let of_hub = folder.path().join("kubeconfig-of-hub");
    std::fs::copy(cluster.kubeconfig(), &of_hub).unwrap();
    let kubeconfig = format!("--kubeconfig={}", of_hub.display());
    // The `false` leaves fault injection off.
    let fleet = Fleet::start_placed(SHAPE, false, |local| {
        local.add_hub_arg(kubeconfig.clone().into());
        local.play_sources().unwrap();
    });
    let mut fleet = fleet.unwrap();
    fleet.play_examples().unwrap();
    for name in EXAMPLES {
        cluster.kubectl(&["apply", "-f", "-"], &example(name)).unwrap();
    }
    let wait = ["wait", "--for=condition=Ready", "codecoapp", "--all", "--timeout=90s"];
    cluster.kubectl(&wait, "").unwrap();
    let table = cluster.kubectl(&["get", "codecoapps"], "").unwrap();
    let lines: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0], ["NAME", "READY", "STATUS", "CLUSTERS", "AGE"], "{table}");
    let streaming = lines.iter().find(|line| line[0] == "media-streaming").unwrap();
    assert_eq!((streaming[1], streaming[2]), ("5/5", "OK"), "{table}");
    let described = cluster.kubectl(&["describe", "codecoapp", "media-streaming"], "").unwrap();
    assert!(described.contains("AllReplicasReady") && described.contains("Decision:"), "{described}");

    // If the API server accepts a manifest but the hub's parser rejects it, the error appears in the status.
    let wrong = example("agv-control").replacen("name: agv-control", "name: wrong", 1);
    let wrong = wrong.replacen("serviceName: ", "serviceName: UPPER", 1);
    cluster.kubectl(&["apply", "-f", "-"], &wrong).unwrap();
    cluster
        .kubectl(&["wait", "--for=condition=Accepted=false", "codecoapp/wrong", "--timeout=60s"], "")
        .unwrap();
    let message =
        cluster.kubectl(&["get", "codecoapp", "wrong", "-o=jsonpath={.status.errorMsg}"], "").unwrap();
    assert!(message.contains("serviceName"), "{message}");
    await_verdict(&fleet, &cluster, "wrong", "Ready=False Stalled=True", "serviceName");
    let events = fleet.codeco(&["get", "events"]).unwrap();
    assert!(
        events.lines().any(|line| line.contains("AppRefused") && line.contains("serviceName")),
        "{events}"
    );
    let status = fleet.codeco(&["status"]).unwrap();
    assert!(status.contains("CodecoApp default/wrong was not applied"), "{status}");

    let before = fleet.replicas().unwrap();
    cluster.kill(KubernetesComponent::ApiServer);
    fleet.codeco(&["get", "apps"]).unwrap();
    cluster.start_component(KubernetesComponent::ApiServer).unwrap();
    cluster.wait_ready().unwrap();
    cluster.kubectl(&["delete", "codecoapp", "media-streaming", "wrong", "--timeout=90s"], "").unwrap();
    let after = fleet.replicas().unwrap();
    assert!(!after.iter().any(|replica| replica.app.as_str() == "media-streaming"), "{after:#?}");
    for replica in before.iter().filter(|replica| replica.app.as_str() != "media-streaming") {
        let same = |other: &&codeco_protocol::api::ReplicaView| other.token == replica.token;
        assert!(after.iter().any(|other| same(&other)), "{replica:?} was touched");
    }
    status::object_is_the_only_writer_unless_bypassed(&mut fleet, &cluster, &of_hub);
}

/// Four autonomous replicas of one core each.
const WEB: &str = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: web}
spec:
  codecoapp-msspec:
  - serviceName: front
    podspec:
      containers:
      - name: nginx
        image: docker.io/library/nginx:1.29-alpine
        resources: {requests: {cpu: 1, memory: 64Mi}}
  placement: {replicas: 4}
";
/// A foreign pod (one that CODECO does not manage) that takes most of a four-core node.
const FOREIGN: &str = "
apiVersion: v1
kind: Pod
metadata: {name: foreign}
spec:
  nodeName: node-1
  containers:
  - {name: busy, image: docker.io/library/busybox:1.37, resources: {requests: {cpu: 3500m}}}
";

/// Name, uid and node of each pod of the application.
fn pods(cluster: &Cluster) -> Vec<(String, String, String)> {
    let template =
        "jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} {.spec.nodeName}{\"\\n\"}{end}";
    let selector = ["get", "pods", "-l", "app.kubernetes.io/name=web", "-o", template];
    let text = cluster.kubectl(&selector, "").unwrap();
    let parse_line = |line: &str| {
        let mut words = line.split_whitespace().map(str::to_owned);
        Some((words.next()?, words.next()?, words.next().unwrap_or_default()))
    };
    text.lines().filter_map(parse_line).collect()
}

/// The energy that the fake of Kepler, an exporter of energy counters, reports for each pod.
const POD_MICROJOULES: u64 = 1_234_567;

/// Starts a fake Kepler for a node, which reports the same energy for each of its pods.
fn kepler(cluster: Arc<Cluster>, node: String) -> FakeKepler {
    let metrics = move || {
        let mut text = "kepler_node_cpu_joules_total{path=\"\",zone=\"package\"} 1000\n".to_owned();
        for (name, uid, _) in pods(&cluster).into_iter().filter(|(.., pod_node)| *pod_node == node) {
            text += &format!(
                "kepler_pod_cpu_joules_total{{pod_id=\"{uid}\",pod_name=\"{name}\",pod_namespace=\"default\",state=\"running\",zone=\"package\"}} 1.234567\n"
            );
        }
        text
    };
    FakeKepler::start(metrics).unwrap()
}

/// Gives a node a pod as Kepler's chart makes it, whose address is that of the fake.
fn add_kepler_pod(cluster: &Cluster, node: &str) {
    let labels = format!("{{app.kubernetes.io/name: kepler, node: {node}}}");
    let daemons = format!(
        "{{apiVersion: apps/v1, kind: DaemonSet, metadata: {{name: kepler-{node}}}, spec: {{selector: {{matchLabels: {labels}}}, \
         template: {{metadata: {{labels: {labels}}}, spec: {{nodeName: {node}, containers: [{{name: a, image: a}}]}}}}}}}}"
    );
    cluster.kubectl(&["create", "-f", "-"], &daemons).unwrap();
    cluster
        .kubectl(&["rollout", "status", &format!("daemonset/kepler-{node}"), "--timeout=60s"], "")
        .unwrap();
    let pod = cluster.kubectl(&["get", "pods", "-l", &format!("node={node}"), "-o", "name"], "").unwrap();
    let status = r#"{"status":{"podIP":"127.0.0.1","podIPs":[{"ip":"127.0.0.1"}]}}"#;
    cluster
        .kubectl(&["patch", pod.trim(), "--subresource=status", "--type=merge", "-p", status], "")
        .unwrap();
}

fn alto_has_the_addresses_of_a_node_and_its_pods(fleet: &Fleet, cluster: &Cluster) {
    // The agents run on loopback, and the range of pods counts only if it holds them.
    let expected = ["127.0.0.0/8", "192.0.2.7/32"];
    let range = json!({ "spec": { "podCIDR": expected[0], "podCIDRs": [expected[0]] } });
    let address = json!({ "status": { "addresses": [{ "type": "ExternalIP", "address": "192.0.2.7" }] } });
    cluster.kubectl(&["patch", "node", "node-1", "-p", &range.to_string()], "").unwrap();
    cluster
        .kubectl(&["patch", "node", "node-1", "--subresource=status", "-p", &address.to_string()], "")
        .unwrap();
    let hub = Api::new(&fleet.local.access().unwrap(), Vec::new()).unwrap();
    let listed = fleet.until("the cluster's PID has the node's addresses", |_| {
        let map: serde_json::Value = hub.request("alto/network-map", None)?;
        let listed = map["network-map"]["edge-1"]["ipv4"].as_array().cloned().unwrap_or_default();
        if expected.iter().all(|prefix| listed.contains(&json!(prefix))) {
            Ok(())
        } else {
            Err(map.to_string())
        }
    });
    listed.unwrap();
}

fn replicas_run_as_pods_beside_foreign_pods_and_survive_agent_restarts() {
    let (_folder, cluster) = cluster();
    // The nodes are simulated by the tool kwok.
    let node = |number: u32| KwokNode {
        name: format!("node-{number}"),
        labels: Vec::new(),
        cpu: "4".into(),
        memory: "8Gi".into(),
    };
    cluster.add_nodes(&[node(1), node(2), node(3)]).unwrap();
    cluster.kubectl(&["create", "-f", "-"], FOREIGN).unwrap();
    add_kepler_pod(&cluster, "node-2");
    add_kepler_pod(&cluster, "node-3");
    let kubeconfig = cluster.kubeconfig();
    // The lease outlasts an agent's restart.
    let shape = FleetShape { clusters: 1, ..SHAPE };
    let cluster = Arc::new(cluster);
    let keplers = [1, 2, 3].map(|node| kepler(Arc::clone(&cluster), format!("node-{node}")));
    let mut fleet = Fleet::start_placed(shape, true, |local| {
        local.run_pods("edge-1", &kubeconfig);
        for (agent, kepler) in keplers.iter().enumerate() {
            // The first agent is given Kepler's address. The others must find its pod.
            let (url, port) = (kepler.url(), kepler.port().to_string());
            let source = if agent == 0 { ["--kepler", &url] } else { ["--kepler-port", &port] };
            local.add_agent_args(agent, source.into_iter().chain(["--energy-ms", "1000"]));
        }
        local.add_hub_arg(format!("--kubeconfig={}", kubeconfig.display()).into());
    })
    .unwrap();
    let wait = ["wait", "--for=condition=Ready", "codecoapp/web", "--timeout=90s"];
    cluster.kubectl(&["apply", "-f", "-"], WEB).unwrap();
    cluster.kubectl(&wait, "").unwrap();
    let running = pods(&cluster);
    assert_eq!(running.len(), 4, "{running:?}");
    assert!(
        running.iter().all(|(.., node)| node != "node-1"),
        "node-1 has only half a core free: {running:?}"
    );

    // Kepler reports each pod's energy; the application's energy must be their exact sum.
    let energy = fleet.until("the energy of all pods", |fleet| {
        let apps = fleet.apps().map_err(|e| e.to_string())?;
        let used = &apps[0].energy.used;
        let wanted =
            UsedEnergy { source: EnergySource::Kepler, microjoules: MicroJoules(4 * POD_MICROJOULES) };
        if *used == [wanted] { Ok(()) } else { Err(format!("{used:?}, expected {wanted:?}")) }
    });
    energy.unwrap();
    let status = ["get", "codecoapp", "web", "-o=jsonpath={.status.energy}"];
    let reported = fleet.until("the object's status shows the energy", |_| {
        let energy_text = cluster.kubectl(&status, "").map_err(|e| e.to_string())?;
        // Four pods of about 1.23 J each, as the status rounds it.
        if energy_text == "4.90 J" { Ok(()) } else { Err(energy_text) }
    });
    reported.unwrap();

    alto_has_the_addresses_of_a_node_and_its_pods(&fleet, &cluster);

    // An agent is killed and restarted: no pod is started or stopped.
    fleet.local.kill_agent(1);
    fleet.local.start_agent(1).unwrap();
    fleet.local.wait_agent(1).unwrap();
    cluster.kubectl(&wait, "").unwrap();
    assert_eq!(pods(&cluster), running);

    status::refused_pods_stall_in_the_api_servers_words(&fleet, &cluster);
    status::object_shows_what_its_replicas_do_not(&fleet, &cluster);
    status::jobs_end_as_complete_or_failed(&fleet, &cluster);
    let checks = fleet.output_of(&["doctor"]).unwrap();
    assert_eq!(checks.lines().filter(|line| line.contains(" kubernetes ")).count(), 4, "{checks}");

    // Every actor panics once, on the hub and on a node with pods. The rest of the story needs them to work.
    let node = format!("edge-1/{}", running[0].2);
    for (member, one_of_its_actors) in
        [("hub", "hub/acm/kubernetes/controller"), (&node, "agent/runtime/pods")]
    {
        let paths = panic_at_every_actor(&fleet, member, |_| {});
        assert!(paths.iter().any(|path| path == one_of_its_actors), "{paths:?}");
        assert_eq!(pods(&cluster), running);
    }

    // A pod that a user deletes is replaced.
    // Its successor has its name, and kubectl may take that for the old pod and wait forever.
    cluster.kubectl(&["delete", "pod", "--wait=false", &running[0].0], "").unwrap();
    let replaced = fleet.until("the pod is replaced", |_| {
        let now = pods(&cluster);
        // Field 1 of a pod's tuple is its uid.
        let is_new = now.len() == 4 && !now.iter().any(|(_, uid, _)| *uid == running[0].1);
        if is_new { Ok(now) } else { Err(format!("{now:?}")) }
    });
    replaced.unwrap();
    await_verdict(&fleet, &cluster, "web", "Ready=True", "");
    status::unheard_replicas_are_unknown(&mut fleet, &cluster, "web");

    cluster.kubectl(&["delete", "codecoapp", "web", "--timeout=90s"], "").unwrap();
    assert_eq!(pods(&cluster), [], "none is left");
    cluster.kubectl(&["get", "pod", "foreign"], "").unwrap();
}
