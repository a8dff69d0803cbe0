//! Runs the commands of `docs/install/kubernetes.md` in order, on three real API servers. The test stands in
//! for the kubelet and the cloud: it starts and stops the pods' programs, and gives the load balancer its
//! address.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codeco_console::kubernetes::{Cluster, KubernetesComponent, merged_kubeconfig};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_tests::kubernetes;
use serde_json::{Value, json};

use super::pods::{Program, object};
use super::stage::{Addresses, deploy, node};
use codeco_tests::{KUBERNETES, Story, program, story};

pub(crate) const STORIES: &[Story] =
    &[story!(install_guide_commands_work_in_order, members: 8).needs(&KUBERNETES)];

/// Name and node count of each cluster.
const CLUSTERS: [(&str, u8); 3] = [("management", 1), ("edge-1", 2), ("edge-2", 2)];
/// The address at which the guide reaches the hub through `kubectl port-forward`.
const FORWARDED: &str = "127.0.0.1:7443";
/// A kubectl wrapper that fakes `port-forward` and `exec`, because there are no containers. For `exec` it
/// runs the script `in-hub`, which `Kubelets` writes once the hub has started.
const KUBECTL: &str = r#"#!/bin/sh
case " $* " in
*" port-forward "*) exit 0 ;;
*" exec "*)
  while [ "$1" != -- ]; do shift; done
  shift 2
  until [ -x "$FOLDER/in-hub" ]; do sleep 0.1; done
  exec "$FOLDER/in-hub" "$@" ;;
esac
exec "$KUBECTL" "$@"
"#;

/// The strictest admission that platforms have by default: restricted pod security, and GKE's rule that
/// critical pods need a quota. The example application's namespace is exempt.
const ADMISSION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: restricted}
    exemptions: {namespaces: [default]}
- name: ResourceQuota
  configuration:
    apiVersion: apiserver.config.k8s.io/v1
    kind: ResourceQuotaConfiguration
    limitedResources:
    - resource: pods
      matchScopes: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]
";

/// Extracts the `sh` code blocks of a guide.
fn commands(text: &str) -> String {
    let blocks = text.split("```sh\n").skip(1).filter_map(|rest| rest.split_once("\n```"));
    blocks.map(|(block, _)| format!("{block}\n")).collect()
}

/// Writes an executable file atomically.
fn write_program(path: &Path, text: &str) {
    atomic_file::replace(path, text.as_bytes(), 0o700, Durability::Unsynced).unwrap();
}

/// Stands in for the kubelets: runs the program of each CODECO pod for as long as the pod exists.
struct Kubelets<'a> {
    clusters: &'a [Cluster],
    addresses: Addresses,
    folder: &'a Path,
    programs: BTreeMap<String, Program>,
}

impl Kubelets<'_> {
    fn run(mut self, should_stop: &AtomicBool) {
        while !should_stop.load(Ordering::Relaxed) {
            self.sync_programs();
            std::thread::sleep(Duration::from_millis(300));
        }
    }

    fn sync_programs(&mut self) {
        // By pod uid: the index of its cluster, and the pod.
        let mut found: BTreeMap<String, (usize, Value)> = BTreeMap::new();
        for (cluster_index, cluster) in self.clusters.iter().enumerate() {
            let ours = [
                "-n",
                "codeco",
                "pods",
                "-l",
                "app.kubernetes.io/part-of=codeco,app.kubernetes.io/name!=codeco-guard",
            ];
            for pod in object(cluster, &ours)["items"].as_array().unwrap() {
                let is_leaving = !pod["metadata"]["deletionTimestamp"].is_null();
                if pod["status"]["phase"] == "Running" && !is_leaving {
                    found.insert(
                        pod["metadata"]["uid"].as_str().unwrap().to_owned(),
                        (cluster_index, pod.clone()),
                    );
                }
            }
        }
        // Stop the programs of deleted pods first, because their successors use the same folders.
        self.programs.retain(|uid, _| found.contains_key(uid));
        for (uid, (cluster_index, pod)) in found {
            if self.programs.contains_key(&uid) {
                continue;
            }
            let node = pod["spec"]["nodeName"].as_str().unwrap().to_owned();
            // The number in `node-N.edge.internal`. Addresses count the nodes through all clusters.
            let node: u8 = node.split(['-', '.']).nth(1).unwrap().parse().unwrap();
            let earlier_nodes: u8 = CLUSTERS[..cluster_index].iter().map(|(_, nodes)| nodes).sum();
            let (cluster, address) =
                (&self.clusters[cluster_index], self.addresses.for_pod(earlier_nodes + node - 1));
            // The first cluster is the management cluster, which runs the hub.
            let subcommand = if cluster_index == 0 { "hub" } else { "agent" };
            let mut program =
                Program::for_pod(cluster, pod, subcommand, address, &self.folder.join(cluster.name()));
            program.start();
            if cluster_index == 0 {
                program.wait();
                // The fake `kubectl exec` runs this script, which has the hub's environment.
                let mut script = "#!/bin/sh\nexec env -i".to_owned();
                for (name, value) in &program.environment {
                    write!(script, " '{name}={value}'").unwrap();
                }
                write_program(
                    &self.folder.join("in-hub"),
                    &format!("{script} {} hub \"$@\"\n", codeco_tests::program()),
                );
                // Act as the cloud: give the hub's load balancer its address.
                let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": address }] } } });
                let patch = ["-n", "codeco", "patch", "service", "codeco-hub", "--subresource=status"];
                cluster.kubectl(&[&patch[..], &["-p", &status.to_string()]].concat(), "").unwrap();
            }
            self.programs.insert(uid, program);
        }
    }
}

fn install_guide_commands_work_in_order() {
    let tools = kubernetes();
    let folder = codeco_tests::folder("codeco-guide-").unwrap();
    let admission = folder.path().join("admission.yaml");
    std::fs::write(&admission, ADMISSION).unwrap();
    let start = |(name, nodes): (&str, u8)| {
        let files = folder.path().join("clusters").join(name);
        let mut cluster = Cluster::start_with_admission(&tools, &files, name, Some(&admission)).unwrap();
        cluster.start_component(KubernetesComponent::Scheduler).unwrap();
        cluster.add_nodes(&(1..=nodes.into()).map(node).collect::<Vec<_>>()).unwrap();
        cluster
    };
    let clusters: Vec<Cluster> = CLUSTERS.into_iter().map(start).collect();
    clusters[0].kubectl(&["apply", "-f", "-"], super::stage::DISK).unwrap();
    let kubeconfig = folder.path().join("kubeconfig");
    merged_kubeconfig(&clusters, &kubeconfig).unwrap();
    let programs = folder.path().join("bin");
    std::fs::create_dir(&programs).unwrap();
    symlink(program(), programs.join("codeco")).unwrap();
    symlink(tools.program("helm"), programs.join("helm")).unwrap();
    write_program(&programs.join("kubectl"), KUBECTL);

    let addresses = Addresses::default();
    let guide = std::fs::read_to_string(deploy("../docs/install/kubernetes.md")).unwrap();
    // The hub's pod has address number 0.
    let guide = commands(&guide).replace(FORWARDED, &format!("{}:7443", addresses.for_pod(0)));
    let guide = guide.replace("--timeout=5m", "--timeout=90s");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("bash");
    shell.args(["-euxo", "pipefail", "-c", &guide]).current_dir(deploy(".."));
    shell.env("PATH", path).env("HOME", folder.path()).env("KUBECONFIG", kubeconfig);
    shell.env("FOLDER", folder.path()).env("KUBECTL", tools.program("kubectl"));
    for variable in ["CODECO_CONFIG", "CODECO_CONTEXT", "XDG_CONFIG_HOME"] {
        shell.env_remove(variable);
    }
    let should_stop = AtomicBool::new(false);
    let kubelets =
        Kubelets { clusters: &clusters, addresses, folder: folder.path(), programs: BTreeMap::new() };
    let output = std::thread::scope(|scope| {
        scope.spawn(|| kubelets.run(&should_stop));
        let output = shell.stdin(Stdio::null()).output();
        should_stop.store(true, Ordering::Relaxed);
        output.unwrap()
    });
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}\n{}", logs(folder.path()));
    for cluster in &clusters {
        let left = cluster
            .kubectl(&["get", "clusterroles,pods,ds,sts", "-A", "-l", PART_OF_CODECO, "-o", "name"], "");
        assert_eq!(left.unwrap(), "", "in {}", cluster.name());
    }
    // The CRD and the hub's volume outlast the uninstallation.
    clusters[0].kubectl(&["get", "crd", "codecoapps.codeco.he-codeco.eu"], "").unwrap();
    clusters[0].kubectl(&["-n", "codeco", "get", "pvc", "state-codeco-hub-0"], "").unwrap();
}

/// The tail of each program's log.
fn logs(folder: &Path) -> String {
    let mut tails = String::new();
    let find = Command::new("find").arg(folder).args(["-path", "*node*/log"]).output().unwrap();
    for path in String::from_utf8_lossy(&find.stdout).lines() {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        write!(tails, "\n{path}\n{}", lines[lines.len().saturating_sub(15)..].join("\n")).unwrap();
    }
    tails
}

/// Label selector for all CODECO objects.
const PART_OF_CODECO: &str = "app.kubernetes.io/part-of=codeco";
