//! Checks of a cluster before anything is installed on it.

use clap::ValueEnum;
use serde_json::Value;

use super::cluster::Cluster;
use super::objects::InstallComponent;
use crate::failure::Failure;

/// Oldest supported minor version of Kubernetes 1.
const MINOR_MIN: u32 = 29;

/// The kind of a cluster, as the charts' value `preset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Preset {
    /// The guard uses the socket of k3s.
    K3s,
    /// The guard uses the socket in the snap.
    Microk8s,
    /// A hub's load balancer carries UDP alone.
    Gke,
    /// A hub's load balancer is a network load balancer that carries UDP alone.
    Eks,
    /// Pods meet the security context constraints, and the guard uses the socket of CRI-O.
    Openshift,
}

impl Preset {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().to_owned())
    }

    /// Recognises a cluster by the version of its API server and the labels of one node.
    fn of(version: &str, node: &Value) -> Option<Self> {
        let has_label = |key: &str| node["metadata"]["labels"].get(key).is_some();
        let signs = [
            (version.contains("+k3s"), Self::K3s),
            (version.contains("-gke."), Self::Gke),
            (version.contains("-eks-"), Self::Eks),
            (has_label("microk8s.io/cluster"), Self::Microk8s),
            (has_label("node.openshift.io/os_id"), Self::Openshift),
        ];
        signs.into_iter().find_map(|(is_present, preset)| is_present.then_some(preset))
    }
}

/// Returns the minor version of a text such as `v1.31.4+k3s1`.
fn minor_of(version: &str) -> Option<u32> {
    version.strip_prefix("v1.")?.split('.').next()?.parse().ok()
}

/// Returns notes about things that may keep the pods from starting. Drops the objects that the cluster is
/// too old for, as the chart does.
///
/// # Errors
/// The cluster cannot be reached, is too old, or refuses objects. All refusals are listed.
pub(super) fn check(
    cluster: &Cluster,
    component: InstallComponent,
    preset: Option<Preset>,
    objects: &mut Vec<Value>,
) -> Result<Vec<String>, Failure> {
    let version = cluster.version()?;
    if minor_of(&version).is_some_and(|minor| minor < MINOR_MIN) {
        let message =
            format!("{} runs Kubernetes {version}, expected 1.{MINOR_MIN} or newer", cluster.name());
        return Err(super::cluster::failed(message).next("upgrade the cluster; nothing was installed"));
    }
    if minor_of(&version) == Some(MINOR_MIN) {
        objects.retain(|object| object["apiVersion"] != "admissionregistration.k8s.io/v1");
    }
    let refused = objects.iter().filter_map(|object| cluster.apply(object, component.manager(), true).err());
    let mut refused: Vec<Failure> = refused.collect();
    if let Some(mut failure) = refused.pop() {
        let mut messages: Vec<String> = refused.into_iter().map(|failure| failure.body.message).collect();
        messages.push(std::mem::take(&mut failure.body.message));
        failure.body.message = format!(
            "nothing was installed, because {} refuses:\n  {}",
            cluster.name(),
            messages.join("\n  ")
        );
        return Err(failure);
    }
    let mut notes = Vec::new();
    let node = cluster.sample("v1", "Node", 1).unwrap_or_default().pop().unwrap_or_default();
    if let Some(found) = Preset::of(&version, &node).filter(|found| Some(*found) != preset) {
        notes.push(format!("this cluster looks like {0}: consider --preset {0}", found.name()));
    }
    if component == InstallComponent::Hub && lacks_storage(cluster) {
        notes.push(
            "the hub needs a volume, but there is no default StorageClass and no PersistentVolume".to_owned(),
        );
    }
    Ok(notes)
}

fn lacks_storage(cluster: &Cluster) -> bool {
    let is_default = |class: &Value| {
        class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true"
    };
    cluster.sample("storage.k8s.io/v1", "StorageClass", 100).is_some_and(|all| !all.iter().any(is_default))
        && cluster.sample("v1", "PersistentVolume", 1).is_some_and(|all| all.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn kind_and_age_of_a_cluster_are_recognised() {
        for (version, minor, preset) in [
            ("v1.31.4+k3s1", 31, Some(Preset::K3s)),
            ("v1.28.15-gke.1020000", 28, Some(Preset::Gke)),
            ("v1.30.8-eks-2d5f260", 30, Some(Preset::Eks)),
            ("v1.36.7", 36, None),
        ] {
            assert_eq!((minor_of(version), Preset::of(version, &Value::Null)), (Some(minor), preset));
        }
        let node = json!({ "metadata": { "labels": { "node.openshift.io/os_id": "rhcos" } } });
        assert_eq!(Preset::of("v1.30.4", &node), Some(Preset::Openshift));
    }
}
