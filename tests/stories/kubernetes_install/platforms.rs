//! Presets and the preflight. The platforms do not run here, so the objects are held to their rules. GKE's
//! quota rule and pod security are enforced by real API servers in `guide`.

use serde_json::{Value, json};

use super::documents;
use super::pods::object;
use super::stage::{Stage, deploy};
use codeco_tests::{KUBERNETES, Story, story};

pub(crate) const STORIES: &[Story] = &[
    story!(presets_meet_the_rules_of_their_platforms_by_chart_and_by_command, members: 3).needs(&KUBERNETES),
    story!(second_hub_shares_no_object_with_the_first_and_leases_follow_the_guard, members: 3)
        .needs(&KUBERNETES),
    story!(installation_asks_the_cluster_first, members: 3).needs(&KUBERNETES),
];

fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["kind"] == kind)
}

fn pod_of<'a>(objects: &'a [Value], kind: &'a str) -> &'a Value {
    &of_kind(objects, kind).next().unwrap()["spec"]["template"]["spec"]
}

fn presets_meet_the_rules_of_their_platforms_by_chart_and_by_command() {
    let stage = Stage::start(0);
    let agent = ["install", "agent", "--hub", "hub.example:7300", "--guard", "-o", "yaml", "--preset"];
    let hub = ["install", "hub", "--expose", "load-balancer", "-o", "yaml", "--preset"];
    for (preset, socket) in [
        ("k3s", "/run/k3s/containerd"),
        ("microk8s", "/var/snap/microk8s/common/run"),
        ("gke", "/run/containerd"),
        ("eks", "/run/containerd"),
        ("openshift", "/run/crio"),
    ] {
        let by_chart = [
            stage.render("node-agent", &format!("preset={preset},guard.enabled=true")),
            stage.render("hub", &format!("preset={preset},service.type=LoadBalancer")),
        ];
        let by_command =
            [&agent[..], &hub[..]].map(|start| stage.codeco(&[start, &[preset]].concat()).unwrap());
        for texts in [by_chart, by_command] {
            let objects: Vec<Value> = texts.iter().flat_map(|text| documents(text)).collect();
            let guard = objects.iter().find(|object| object["metadata"]["name"] == "codeco-guard").unwrap();
            assert_eq!(guard["spec"]["template"]["spec"]["volumes"][1]["hostPath"]["path"], socket);
            let agent = pod_of(&objects, "DaemonSet");
            assert!(agent["hostPID"].is_null() && !agent.to_string().contains(socket), "{agent}");
            // A plugin without `endPort` would open only the first port of a range.
            for policy in of_kind(&objects, "NetworkPolicy") {
                let rules = policy["spec"]["egress"].as_array().unwrap();
                assert!(rules.contains(&json!({ "ports": [{ "protocol": "UDP" }] })), "{rules:?}");
            }
            match preset {
                "gke" | "eks" => check_load_balancer(&objects, preset),
                "openshift" => check_constraints(&objects),
                _ => {}
            }
        }
    }
}

fn second_hub_shares_no_object_with_the_first_and_leases_follow_the_guard() {
    let stage = Stage::start(0);
    let values =
        "nameOverride=codeco-hub-2,authoritySecret=codeco-authority,applications.installDefinition=false";
    let [first, second] = ["preset=k3s", values].map(|values| documents(&stage.render("hub", values)));
    for object in &second {
        let name = &object["metadata"]["name"];
        assert!(first.iter().all(|other| other["metadata"]["name"] != *name), "{name}");
    }
    let pod = pod_of(&second, "StatefulSet");
    assert_eq!(pod["volumes"][0]["secret"]["secretName"], "codeco-authority");
    let variable = |pod: &Value, name: &str| {
        let all = pod["containers"][0]["env"].as_array().unwrap();
        all.iter().find(|variable| variable["name"] == name).unwrap()["value"].as_str().unwrap().to_owned()
    };
    let mount = pod["containers"][0]["volumeMounts"][1]["mountPath"].as_str().unwrap();
    assert_eq!(variable(pod, "CODECO_CA_FROM"), format!("{mount}/authority"));

    // The port that agents know can be fixed, also where the load balancer has a Service of its own.
    for values in ["service.type=NodePort", "service.type=LoadBalancer,preset=gke"] {
        let objects = documents(&stage.render("hub", &format!("{values},service.nodePort=30300")));
        let exposed = of_kind(&objects, "Service").map(|service| &service["spec"]["ports"][0]);
        let fixed: Vec<&Value> = exposed.filter(|port| port["nodePort"] == 30300).collect();
        assert!(matches!(fixed[..], [only] if only["name"] == "quic"), "{fixed:?}");
    }
    for (values, expected) in
        [("aggregatedRoles=null", [true, false]), ("aggregatedRoles.editor=true", [true, true])]
    {
        let rendered = stage.render("hub", values);
        assert_eq!(
            ["aggregate-to-view", "aggregate-to-edit"].map(|label| rendered.contains(label)),
            expected
        );
    }

    for (values, lease) in
        [("guard.enabled=false", "5000"), ("preset=k3s", "30000"), ("settings.CODECO_LEASE_MS=2000", "2000")]
    {
        let objects = documents(&stage.render("node-agent", values));
        let found = ["CODECO_LEASE_MS", "CODECO_RESTART_GRACE_MS"]
            .map(|name| variable(pod_of(&objects, "DaemonSet"), name));
        assert_eq!(found, [lease, "30000"]);
    }
    let defaults = documents(&stage.render("node-agent", "preset="));
    assert_eq!(variable(pod_of(&defaults, "DaemonSet"), "CODECO_FAILOVER_MS"), "5000");
}

/// Load balancers of these clouds take one protocol, and a classic one of AWS takes no UDP.
fn check_load_balancer(objects: &[Value], preset: &str) {
    let balanced: Vec<&Value> =
        of_kind(objects, "Service").filter(|service| service["spec"]["type"] == "LoadBalancer").collect();
    let [service] = balanced[..] else { panic!("{balanced:#?}") };
    let ports = service["spec"]["ports"].as_array().unwrap();
    assert_eq!(ports.iter().map(|port| &port["protocol"]).collect::<Vec<_>>(), ["UDP"]);
    let kind = &service["metadata"]["annotations"]["service.beta.kubernetes.io/aws-load-balancer-type"];
    assert_eq!(kind == "nlb", preset == "eks");
}

/// OpenShift's default constraint `restricted-v2` allows no fixed user and no folder of the node.
fn check_constraints(objects: &[Value]) {
    let hub = pod_of(objects, "StatefulSet").to_string();
    for field in ["runAsUser", "runAsGroup", "\"fsGroup\"", "hostPath"] {
        assert!(!hub.contains(field), "{field} in {hub}");
    }
    let agent = pod_of(objects, "DaemonSet");
    for pod in of_kind(objects, "DaemonSet").map(|set| &set["spec"]["template"]["spec"]) {
        assert_eq!(pod["securityContext"]["seLinuxOptions"]["type"], "spc_t");
        assert_eq!(pod["serviceAccountName"], agent["serviceAccountName"]);
    }
    let is_granted = of_kind(objects, "RoleBinding").any(|binding| {
        binding["roleRef"]["name"] == "system:openshift:scc:privileged"
            && binding["subjects"][0]["name"] == agent["serviceAccountName"]
    });
    assert!(is_granted, "agents may not use another constraint");
}

/// An API server at an unusual port, and an admission policy that refuses DaemonSets.
const PECULIAR: &str = "
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: kubernetes, namespace: default}
addressType: IPv4
endpoints: [{addresses: [192.0.2.9]}]
ports: [{name: https, port: 9443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-daemons}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [daemonsets]}]
  validations: [{expression: 'false', message: ask the platform team}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-daemons}
spec: {policyName: no-daemons, validationActions: [Deny]}
";

fn installation_asks_the_cluster_first() {
    let stage = Stage::start(1);
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    kubectl(&["apply", "-f", "-"], PECULIAR);
    kubectl(&["label", "nodes", "--all", "microk8s.io/cluster=true"], "");
    let kubeconfig = stage.cluster.kubeconfig().display().to_string();
    let install = |arguments: &[&str]| {
        stage.codeco(&[&["install"], arguments, &["--kubeconfig", &kubeconfig]].concat())
    };
    let agent = ["agent", "--hub", "hub.example:7300"];
    let dry_run = [&agent[..], &["--dry-run"]].concat();
    crate::stage::until("the policy is in force", || install(&dry_run).err().ok_or_else(String::new));
    let error = install(&agent).unwrap_err();
    assert!(error.contains("nothing was installed") && error.contains("ask the platform team"), "{error}");
    let ours = ["get", "namespaces,clusterroles,crds", "-o", "name"];
    assert!(!kubectl(&ours, "").contains("codeco"));

    let notes = install(&["hub", "--dry-run"]).unwrap();
    assert!(notes.contains("--preset microk8s") && notes.contains("no default StorageClass"), "{notes}");

    kubectl(&["delete", "validatingadmissionpolicybinding", "no-daemons"], "");
    crate::stage::until("the policy is gone", || install(&dry_run));
    install(&agent).unwrap();
    let chart = deploy("helm/hub");
    stage.helm(&["install", "codeco-hub", chart.to_str().unwrap(), "-n", "codeco"]).unwrap();
    for name in ["codeco-node-agent", "codeco-hub"] {
        let policy = object(&stage.cluster, &["-n", "codeco", "networkpolicy", name]);
        let rules = policy["spec"]["egress"].as_array().unwrap().iter().filter(|rule| rule["to"].is_null());
        let mut ports = rules.flat_map(|rule| rule["ports"].as_array().unwrap());
        assert!(ports.any(|port| port["port"] == 9_443 && port["protocol"] == "TCP"), "{name}: {policy}");
    }
}
