//! Local Kubernetes clusters without containers, for manual trials, tests and benchmarks.
//!
//! Each cluster consists of etcd, an API server, a controller manager, and kwok, which simulates the kubelets
//! of any number of nodes. The API is not mocked: the programs are the real ones, either ready or built once
//! from their Go modules (`tests/kubernetes/go.mod`) into the user's cache folder.

mod cluster;
mod fake_kubelet;
mod tools;

pub use cluster::{Cluster, KubernetesComponent, KwokNode, merged_kubeconfig};
pub use tools::Tools;

use crate::local::LocalError;

/// An error from starting or using a local Kubernetes cluster.
#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    /// A program that Kubernetes needs is not installed.
    #[error("{program} is not on the PATH: {remedy}")]
    Missing {
        /// Name of the program.
        program: &'static str,
        /// Installation hint.
        remedy: &'static str,
    },
    /// A program could not be built.
    #[error("go cannot build {program}:\n{said}")]
    Build {
        /// Name of the program.
        program: &'static str,
        /// Last lines of go's error output.
        said: String,
    },
    /// An error with a file, port or process.
    #[error(transparent)]
    Local(#[from] LocalError),
    /// An API server was not ready in time.
    #[error("the API server of {cluster} does not answer: {said}; its log is {log}")]
    NotReady {
        /// Name of the cluster.
        cluster: String,
        /// Last error output of kubectl.
        said: String,
        /// The log of the server.
        log: std::path::PathBuf,
    },
    /// kubectl failed.
    #[error("kubectl {arguments}: {said}")]
    Refused {
        /// Arguments of kubectl.
        arguments: String,
        /// Error output of kubectl.
        said: String,
    },
}
