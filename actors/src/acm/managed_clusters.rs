//! The labels and taints that clusters have in Open Cluster Management. Only a hub with the add-on knows any.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::ClusterName;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

/// One cluster, as Open Cluster Management describes it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ManagedCluster {
    /// Its claims, its labels, and a label for each `Placement` that selects it.
    pub labels: BTreeMap<String, String>,
    /// A taint that keeps new replicas out.
    pub taint: Option<String>,
}

/// Clusters by name.
pub type ByName = BTreeMap<ClusterName, ManagedCluster>;

/// The clusters that this member knows from Open Cluster Management.
#[derive(Debug, Default)]
pub struct ManagedClusters(RwLock<Arc<ByName>>);

impl ManagedClusters {
    /// Replaces all.
    pub fn set(&self, clusters: ByName) {
        *self.0.write() = Arc::new(clusters);
    }

    /// Returns all.
    #[must_use]
    pub fn get(&self) -> Arc<ByName> {
        Arc::clone(&self.0.read())
    }

    /// Adds a cluster's labels to those that its lead publishes, and returns its taint. A lead cannot select
    /// itself by claiming the label of a `Placement`.
    pub fn add_labels(&self, cluster: &ClusterName, labels: &mut BTreeMap<String, String>) -> Option<String> {
        labels.retain(|label, _| !codeco_protocol::ocm::is_placement_label(label));
        let all = self.get();
        let managed = all.get(cluster)?;
        labels.extend(managed.labels.clone());
        managed.taint.clone()
    }
}
