//! Installation on Kubernetes, with real Helm, kubectl and API server. Checks the values that the charts
//! reject, the objects that they create, that their permissions are exactly those that hub and agents need,
//! and that upgrading or uninstalling disturbs no user pod.
//!
//! kwok simulates the kubelets, except in `images` and `usage`. If a pod's program is needed, the test starts it as
//! the pod specifies (`pods.rs`), with the token of its service account.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | charts and commands |
//! | `stage` | a cluster, and Helm |
//! | `pods` | runs a pod's program as the pod specifies |
//! | `rights` | a service account's granted and used permissions |
//! | `life` | the life cycle of an installation |
//! | `later_nodes` | nodes that join when the first token is gone |
//! | `images` | the charts' pods on a real kubelet |
//! | `usage` | measuring, resizing and evicting pods on real kubelets |
//! | `outage` | the command while the hub is stopped |
//! | `versions` | from the released agent to today's, and back |
//! | `platforms` | presets, and the rules of the platforms |
//! | `guide` | the commands of `docs/install/kubernetes.md` |
//! | `ocm` | the add-on of Open Cluster Management |
mod carried;
mod channels;
pub(crate) mod guide;
pub(crate) mod images;
mod later_nodes;
pub(crate) mod life;
pub(crate) mod ocm;
pub(crate) mod outage;
pub(crate) mod platforms;
mod pods;
pub(crate) mod rights;
mod sources;
mod stage;
pub(crate) mod usage;
pub(crate) mod versions;

use codeco_tests::{KUBERNETES, Story, story};
use serde::Deserialize as _;
use serde_json::Value;
use stage::{Stage, deploy};

pub(crate) const STORIES: &[Story] = &[
    story!(charts_pass_lint_and_render_valid_objects, members: 3).needs(&KUBERNETES),
    story!(charts_reject_invalid_values_and_name_them, members: 3).needs(&KUBERNETES),
    story!(manifests_of_codeco_install_match_the_rendered_charts, members: 3).needs(&KUBERNETES),
    story!(kubectl_plugin_shows_its_plugin_name_in_help, members: 3).needs(&KUBERNETES),
    story!(install_command_reports_progress_and_is_idempotent, members: 3).needs(&KUBERNETES),
];

const CHARTS: [&str; 2] = ["hub", "node-agent"];

/// Parses the non-empty documents of a YAML text.
pub(crate) fn documents(text: &str) -> Vec<Value> {
    let all =
        serde_yaml_ng::Deserializer::from_str(text).map(|document| Value::deserialize(document).unwrap());
    all.filter(|document| !document.is_null()).collect()
}

fn charts_pass_lint_and_render_valid_objects() {
    // A cluster of one node.
    let stage = Stage::start(1);
    for chart in CHARTS {
        let folder = deploy("helm").join(chart);
        // Each chart has three sample value files in its folder `ci`.
        let mut sets: Vec<_> =
            std::fs::read_dir(folder.join("ci")).unwrap().map(|f| f.unwrap().path()).collect();
        sets.sort();
        assert_eq!(sets.len(), 3);
        for values in sets {
            let (folder, values) = (folder.to_str().unwrap(), values.to_str().unwrap());
            stage.helm(&["lint", "--strict", folder, "--values", values]).unwrap();
            let rendered = stage.helm(&["template", "x", folder, "--values", values]).unwrap();
            stage
                .cluster
                .kubectl(&["apply", "--dry-run=server", "--server-side", "-f", "-"], &rendered)
                .unwrap();
        }
    }
    let hub = stage.render("hub", "applications.serve=false,networkPolicy.signInPorts={8543},apiNames={a,b}");
    assert!(hub.contains("- port: 8543\n") && hub.contains("value: \"a,b\""), "{hub}");
    assert!(stage.render("hub", "applications.serve=false").contains("- port: 443\n"));
    assert!(stage.render("node-agent", "exposeApi=true,apiNames={a}").contains("CODECO_API_NAMES"));
}

fn charts_reject_invalid_values_and_name_them() {
    let stage = Stage::start(0);
    let hub = "hubs={203.0.113.7:7300}";
    // Each case: the chart, the values to set, and the expected error.
    for (chart, values, expected) in [
        ("node-agent", vec![], "hubs: no hub is named"),
        ("node-agent", vec!["hubs={:7300}"], "expected a host and a UDP port"),
        ("node-agent", vec![hub, "preset=aks"], "'k3s', 'microk8s'"),
        ("node-agent", vec![hub, "apiNames={node.example.org}"], "apiNames needs exposeApi"),
        ("node-agent", vec![hub, "imgae.tag=3"], "additional properties 'imgae' not allowed"),
        ("node-agent", vec![hub, "podDisruptionBudget.minAvailable=-1"], "minimum"),
        ("node-agent", vec![hub, "settings.LABELS=a"], "additional properties 'LABELS' not allowed"),
        (
            "node-agent",
            vec![hub, "settings.CODECO_HTTP=a"],
            "settings.CODECO_HTTP: the chart sets this itself",
        ),
        ("hub", vec!["service.type=Public"], "'ClusterIP', 'NodePort', 'LoadBalancer'"),
        ("hub", vec!["service.nodePort=30300"], "need service.type NodePort or LoadBalancer"),
        ("hub", vec!["persistence.size=10"], "/persistence/size"),
        ("hub", vec!["console.enabled=true"], "console.publicUrl: name the address"),
        ("hub", vec!["console.enabled=true,console.publicUrl=https://a,console.ca=b"], "plain HTTP"),
    ] {
        let folder = deploy("helm").join(chart);
        let mut arguments = vec!["template", "x", folder.to_str().unwrap()];
        values.iter().for_each(|value| arguments.extend(["--set", value]));
        let refused = stage.helm(&arguments).unwrap_err();
        assert!(refused.contains(expected), "{chart} {values:?}: {refused}");
    }
}

/// To regenerate the files:
/// `CODECO_RENEW_MANIFESTS=1 cargo test -p codeco-tests --test stories manifests -- --include-ignored`.
fn manifests_of_codeco_install_match_the_rendered_charts() {
    let stage = Stage::start(0);
    let definition = std::fs::read_to_string(deploy("crds/codecoapps.yaml")).unwrap();
    let definition = documents(&definition).remove(0);
    let check = |file: &str, wanted: &str| {
        let path = deploy("manifests").join(file);
        if std::env::var_os("CODECO_RENEW_MANIFESTS").is_some() {
            std::fs::write(&path, wanted).unwrap();
        }
        let found = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(found == wanted, "{} differs: see above this test how it is renewed", path.display());
    };
    let (mut variants, mut objects) = (Vec::new(), Vec::<Value>::new());
    for chart in CHARTS {
        let rendered = without_gaps(&stage.render(chart, "preset="));
        let head = "# Made from the chart in deploy/helm: CODECO_RENEW_MANIFESTS=1 cargo test -p codeco-tests --test \
                    stories manifests -- --include-ignored\n";
        check(&format!("{chart}.yaml"), &(head.to_owned() + &rendered));
        let defaults = documents(&rendered);
        if chart == "hub" {
            let rendered = defaults.iter().find(|object| object["kind"] == "CustomResourceDefinition");
            assert_eq!(
                rendered.unwrap()["spec"],
                definition["spec"],
                "the chart's CRD equals the one in deploy/crds"
            );
        }
        for values in variants_of(chart) {
            let changed = documents(&stage.render(chart, &values))
                .into_iter()
                .filter(|object| !defaults.contains(object));
            let index_of = |object| {
                objects.iter().position(|known| *known == object).unwrap_or_else(|| {
                    objects.push(object);
                    objects.len() - 1
                })
            };
            variants.push(format!("{values:?}: {:?}", changed.map(index_of).collect::<Vec<_>>()));
        }
    }
    let objects: Vec<String> = objects.iter().map(Value::to_string).collect();
    let (variants, objects) = (variants.join(",\n"), objects.join(",\n"));
    check("variants.json", &format!("{{\"values\": {{\n{variants}\n}},\n\"objects\": [\n{objects}\n]}}\n"));
}

/// Drops the empty lines at the end of each document, in which Helm 4.2.0 and 4.2.4 differ.
fn without_gaps(rendered: &str) -> String {
    let documents: Vec<&str> = rendered.split("\n---\n").map(|text| text.trim_end_matches('\n')).collect();
    documents.join("\n---\n") + "\n"
}

/// All values of a chart that the options of `codeco install` can stand for.
fn variants_of(chart: &str) -> Vec<String> {
    let others = if chart == "hub" {
        ["ClusterIP", "NodePort", "LoadBalancer"].map(|kind| format!("service.type={kind}")).to_vec()
    } else {
        // Each bit of a number is one feature.
        let features = (0..8).map(|bits| [4, 2, 1].map(|bit| bits & bit != 0));
        features
            .map(|[guard, place, api]| format!("guard.enabled={guard},pods.place={place},exposeApi={api}"))
            .flat_map(|values| [values.clone(), values + ",pods.exec=true"])
            .collect()
    };
    let presets = ["", "k3s", "microk8s", "gke", "eks", "openshift"].into_iter();
    presets.flat_map(|preset| others.iter().map(move |other| format!("preset={preset},{other}"))).collect()
}

fn kubectl_plugin_shows_its_plugin_name_in_help() {
    let stage = Stage::start(0);
    let help = stage.plugin(&["explain", "--help"]).unwrap();
    assert!(help.contains("Usage: kubectl codeco explain"), "{help}");
    let error = stage.plugin(&["explain", "app/web"]).unwrap_err();
    assert!(error.contains("no context is in use"), "{error}");
}

fn install_command_reports_progress_and_is_idempotent() {
    let stage = Stage::start(3);
    let kubeconfig = stage.cluster.kubeconfig().display().to_string();
    let install = |arguments: &[&str]| {
        stage.codeco(&[&["install"], arguments, &["--kubeconfig", &kubeconfig]].concat())
    };
    let agent = ["agent", "--hub", "203.0.113.7:7300"];
    let dry_run = install(&[&agent[..], &["--dry-run"]].concat()).unwrap();
    assert!(
        dry_run.contains("daemonset/codeco-node-agent is new") && dry_run.contains("nothing was changed"),
        "{dry_run}"
    );
    stage.cluster.kubectl(&["get", "namespace", "codeco"], "").unwrap_err();

    let output = install(&agent).unwrap();
    assert!(output.contains("3 of 3 pods ready") && output.contains("codeco get nodes"), "{output}");
    let pods = || {
        stage.cluster.kubectl(&["-n", "codeco", "get", "pods", "-o", "jsonpath={.items[*].metadata.uid}"], "")
    };
    let before = pods().unwrap();
    let again = install(&agent).unwrap();
    assert!(!again.contains("is new") && !again.contains("is changed"), "{again}");
    assert_eq!(pods().unwrap(), before);
    assert!(output.contains("guards: 3 of 3 pods ready"), "{output}");
    let unguarded = install(&[&agent[..], &["--no-guard"]].concat()).unwrap();
    assert!(unguarded.contains("daemonset/codeco-guard is removed"), "{unguarded}");

    stage.add_disk();
    let output = install(&["hub", "--expose", "node-port"]).unwrap();
    assert!(output.contains("1 of 1 pods ready") && output.contains("--print-access"), "{output}");
    let kind = ["-n", "codeco", "get", "service", "codeco-hub", "-o", "jsonpath={.spec.type}"];
    assert_eq!(stage.cluster.kubectl(&kind, "").unwrap(), "NodePort");

    let may_exec = |flags: &[&str]| {
        install(&[&agent[..], &["-o", "yaml"], flags].concat()).unwrap().contains("pods/exec")
    };
    assert!(may_exec(&["--allow-exec"]) && !may_exec(&[]));

    let agent_container = |rendered: &str| {
        let mut daemon_sets = documents(rendered).into_iter().filter(|object| object["kind"] == "DaemonSet");
        let agents = daemon_sets.find(|object| object["metadata"]["name"] == "codeco-node-agent").unwrap();
        let mut container = agents["spec"]["template"]["spec"]["containers"][0].clone();
        let text = container["env"].to_string();
        let (before_use, _) = text.split_once("$(CODECO_HOST_IP):7500").unwrap();
        assert!(before_use.contains("status.hostIP"), "Kubernetes expands only earlier variables: {text}");
        container["env"].as_array_mut().unwrap().sort_by_key(|variable| variable["name"].to_string());
        container
    };
    let of_chart = agent_container(&stage.render("node-agent", "hostPort=7500"));
    assert_eq!(of_chart["ports"][0]["hostPort"], 7500);
    let of_cli = install(&["agent", "--hub=192.0.2.1:7300", "--host-port=7500", "-o=yaml"]).unwrap();
    assert_eq!(agent_container(&of_cli), of_chart);

    let printed = documents(&install(&[&agent[..], &["-o", "yaml", "-n", "fleet"]].concat()).unwrap());
    assert!(
        printed
            .iter()
            .any(|object| object["kind"] == "DaemonSet" && object["metadata"]["namespace"] == "fleet")
    );
    let error = install(&["hub", "--context", "edge-9"]).unwrap_err();
    assert!(error.contains("--kube-context edge-9"), "{error}");
    let error = install(&["hub", "--kube-context", "edge-9"]).unwrap_err();
    assert!(error.contains("edge-9") && error.contains("--kubeconfig FILE"), "{error}");
}
