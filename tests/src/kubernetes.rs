//! Starts real Kubernetes API servers for tests.

use codeco_console::kubernetes::{Cluster, Tools};
use tempfile::TempDir;

use crate::fleet::folder;

/// Returns the Kubernetes binaries, for a story that [needs](crate::KUBERNETES) them.
///
/// # Panics
/// If they cannot be built.
#[must_use]
pub fn kubernetes() -> Tools {
    Tools::find_or_build(&mut |progress| eprintln!("{progress}")).expect("Kubernetes' programs")
}

/// Starts a cluster with the application CRD installed.
///
/// # Panics
/// If the cluster does not start.
#[must_use]
pub fn cluster() -> (TempDir, Cluster) {
    let folder = folder("codeco-kubernetes-").expect("a folder");
    let cluster = Cluster::start(&kubernetes(), folder.path(), "test").expect("a cluster");
    cluster.install_crds().expect("the CRDs are installed");
    (folder, cluster)
}
