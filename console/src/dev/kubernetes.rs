//! `codeco dev --kubernetes`: runs real API servers beside the fleet, with fake nodes on which the agents run
//! pods.

use std::path::{Path, PathBuf};
use std::time::Instant;

use codeco_protocol::api::codes;

use crate::failure::{ExitClass, Failure};
use crate::kubernetes::{Cluster, KubernetesError, KwokNode, Tools, merged_kubeconfig};
use crate::local::LocalFleet;
use crate::session::Session;

/// Name of the cluster that stores the `CodecoApp` objects.
const MANAGEMENT: &str = "management";

/// The Kubernetes clusters: the management cluster first, then the fleet's. Dropping this value stops them.
pub(super) struct Kubernetes {
    clusters: Vec<Cluster>,
    kubeconfig: PathBuf,
}

fn failed(error: &KubernetesError) -> Failure {
    Failure::new(ExitClass::Error, codes::DEV_FAILED, error.to_string())
        .next("correct the cause and start again, or leave out --kubernetes")
}

impl Kubernetes {
    /// Starts one Kubernetes cluster per edge cluster plus the management cluster, and configures the hub and
    /// agents to use them.
    pub(super) fn start(
        state: &Path,
        fleet: &mut LocalFleet,
        (clusters, nodes): (u32, u32),
        session: &mut Session<'_>,
    ) -> Result<Self, Failure> {
        // A failure to print progress is not a reason to stop.
        let tools = Tools::for_control_plane(&mut |progress| drop(writeln!(session.stdout, "{progress}")));
        let tools = tools.map_err(|e| failed(&e))?;
        let began = Instant::now();
        let folder = state.join("kubernetes");
        let start = |name: &str| Cluster::start_without_kwok(&tools, &folder.join(name), name);
        let start_all = || {
            let management = start(MANAGEMENT)?;
            management.install_crds()?;
            let mut started = vec![management];
            for number in 1..=clusters {
                let cluster = start(&format!("edge-{number}"))?;
                cluster.install_crds()?;
                cluster.add_nodes(&(1..=nodes).map(fake_node).collect::<Vec<_>>())?;
                started.push(cluster);
            }
            let kubeconfig = folder.join("kubeconfig");
            merged_kubeconfig(&started, &kubeconfig)?;
            Ok(Self { clusters: started, kubeconfig })
        };
        let kubernetes = start_all().map_err(|e| failed(&e))?;
        for cluster in &kubernetes.clusters {
            if cluster.name() == MANAGEMENT {
                fleet.add_hub_arg(format!("--kubeconfig={}", cluster.kubeconfig().display()).into());
            } else {
                fleet.run_pods(cluster.name(), &cluster.kubeconfig());
            }
        }
        let (count, took) = (kubernetes.clusters.len(), began.elapsed().as_secs_f64());
        writeln!(session.stdout, "{count} Kubernetes clusters ready in {took:.2} s")?;
        Ok(kubernetes)
    }

    /// Applies a manifest to the management cluster as a Kubernetes object.
    pub(super) fn apply(&self, text: &str) -> Result<String, Failure> {
        // The first cluster is the management cluster.
        let applied = self.clusters[0].kubectl(&["apply", "-f", "-"], text).map_err(|e| failed(&e))?;
        Ok(applied.trim().to_owned())
    }

    /// Prints example `kubectl` commands for these clusters.
    pub(super) fn print_hints(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let kubectl = self.clusters[0].kubectl_path();
        writeln!(session.stdout, "  export KUBECONFIG={}", self.kubeconfig.display())?;
        writeln!(
            session.stdout,
            "  {} get codecoapps               # and apply, describe, delete …",
            kubectl.display()
        )?;
        writeln!(session.stdout, "  {} --context edge-1 get pods -o wide", kubectl.display())?;
        Ok(())
    }
}

fn fake_node(number: u32) -> KwokNode {
    KwokNode { name: format!("node-{number}"), labels: Vec::new(), cpu: "4".into(), memory: "4Gi".into() }
}
