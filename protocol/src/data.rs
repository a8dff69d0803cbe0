//! The data that a workload keeps on its node, and the node that has it.
//!
//! The fleet never carries data. So a replica that writes to a claim or a host path finds its files again only
//! where it left them.

use std::fmt;
use std::path::{Component, Path};

use serde_json::Value;

use crate::api::{DataPolicy, Each, items};
use crate::extension::{Content, ExtensionError, numbers};
use crate::ids::{MemberId, NodeId, NodeName};
use crate::workload::WorkloadSpec;

/// Types of `hostPath` that name no file with contents (kubernetes.io/docs/concepts/storage/volumes, «hostPath
/// volume types»).
const SPECIAL_FILES: [&str; 3] = ["CharDevice", "BlockDevice", "Socket"];
/// Endings by which a socket is known if its `hostPath` has no type.
const SOCKET_EXTENSIONS: [&str; 2] = ["sock", "socket"];
/// Folders whose contents do not outlast a boot.
const VOLATILE_FOLDERS: [&str; 5] = ["/dev", "/proc", "/sys", "/run", "/var/run"];
/// Maximum number of volumes named in one sentence.
const NAMED_MAX: usize = 4;

/// A volume to which a container may write, and which outlasts the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum DataVolume {
    Claim(String),
    HostPath(String),
}

/// The volumes in which a workload keeps data: at least one. `Display` names them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalData {
    volumes: Vec<DataVolume>,
    /// The owner's word on whether the replica may start without them.
    pub policy: DataPolicy,
}

/// The node on which a replica has written to its volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataNode {
    /// The node.
    pub id: NodeId,
    /// Its name, which events need after the node was forgotten.
    pub name: NodeName,
    /// True if Kubernetes runs its copies. A claim may then be a network volume, and each node itself refuses a
    /// replica whose volume it cannot reach.
    pub is_kubernetes: bool,
    /// True once a copy was ready there. Until then the node may turn out to lack a volume or the program.
    pub has_served: bool,
}

/// A [`DataPolicy`] other than the default.
#[derive(Clone, PartialEq, prost::Message)]
struct PolicyField {
    #[prost(bool, tag = "1")]
    leaves_behind: bool,
}

impl Content for PolicyField {
    const NUMBER: u16 = numbers::DATA_POLICY;
}

/// A [`DataNode`].
#[derive(Clone, PartialEq, prost::Message)]
struct NodeField {
    /// Sixteen bytes, the most significant first.
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(bool, tag = "3")]
    is_kubernetes: bool,
    #[prost(bool, tag = "4")]
    has_served: bool,
}

impl Content for NodeField {
    const NUMBER: u16 = numbers::DATA_NODE;
}

impl LocalData {
    /// Returns `true` if all the volumes are claims.
    #[must_use]
    pub fn is_in_claims(&self) -> bool {
        self.volumes.iter().all(|volume| matches!(volume, DataVolume::Claim(_)))
    }
}

impl fmt::Display for LocalData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, volume) in self.volumes.iter().take(NAMED_MAX).enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            match volume {
                DataVolume::Claim(name) => write!(f, "{separator}claim {name:.253}")?,
                DataVolume::HostPath(path) => write!(f, "{separator}host path {path:.253}")?,
            }
        }
        match self.volumes.len().saturating_sub(NAMED_MAX) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

impl WorkloadSpec {
    /// Returns the data that the workload would leave behind on another node. A workload with `each: node` never
    /// gets another node, and has none in this sense.
    #[must_use]
    pub fn local_data(&self) -> Option<LocalData> {
        // The search for the words avoids parsing the pod spec in the common case.
        let has_word = |word: &str| self.pod_spec_json.contains(word);
        if self.each() == Some(Each::Node) || !(has_word("\"hostPath\"") || has_word("\"claimName\"")) {
            return None;
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let written = items(&pod, "volumes").filter(|(_, volume)| is_written(&pod, &volume["name"]));
        let volumes: Vec<DataVolume> = written.filter_map(|(_, volume)| data_volume(volume)).collect();
        (!volumes.is_empty()).then(|| LocalData { volumes, policy: self.data_policy() })
    }

    /// Returns the policy. One that cannot be decoded is no permission to leave data behind.
    fn data_policy(&self) -> DataPolicy {
        match self.extensions.get() {
            Ok(Some(PolicyField { leaves_behind: true })) => DataPolicy::LeaveBehind,
            _ => DataPolicy::Stay,
        }
    }

    /// Sets the policy. The default leaves no trace, so that it changes no specification of an earlier release.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_data_policy(&mut self, policy: DataPolicy) -> Result<(), ExtensionError> {
        match policy {
            DataPolicy::Stay => {
                self.extensions.remove(numbers::DATA_POLICY);
                Ok(())
            }
            DataPolicy::LeaveBehind => self.extensions.set(&PolicyField { leaves_behind: true }),
        }
    }

    /// Adds the node with the replica's data, for a lead's journal.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_data_node(&mut self, node: &DataNode) -> Result<(), ExtensionError> {
        self.extensions.set(&NodeField {
            id: node.id.0.to_be_bytes().to_vec(),
            name: node.name.to_string(),
            is_kubernetes: node.is_kubernetes,
            has_served: node.has_served,
        })
    }

    /// Takes the node with the replica's data out of the specification. Returns `None` if it names no valid one.
    pub fn take_data_node(&mut self) -> Option<DataNode> {
        let field: NodeField = self.extensions.remove(numbers::DATA_NODE)?.get().ok()??;
        Some(DataNode {
            id: MemberId(u128::from_be_bytes(field.id.try_into().ok()?)),
            name: NodeName::new(field.name).ok()?,
            is_kubernetes: field.is_kubernetes,
            has_served: field.has_served,
        })
    }
}

fn mounts_of<'a>(pod: &'a Value, name: &'a Value) -> impl Iterator<Item = &'a Value> {
    let containers = items(pod, "containers").chain(items(pod, "initContainers"));
    let mounts = containers
        .flat_map(|(_, container)| items(container, "volumeMounts").chain(items(container, "volumeDevices")));
    mounts.map(|(_, mount)| mount).filter(move |mount| mount["name"] == *name)
}

/// Returns `true` if some container may write to the volume `name`.
fn is_written(pod: &Value, name: &Value) -> bool {
    mounts_of(pod, name).any(|mount| mount["readOnly"] != true)
}

/// Returns `true` if a volume's source, or each of its mounts, is marked as read-only.
pub(crate) fn is_read_only(pod: &Value, volume: &Value) -> bool {
    let mut sources = volume.as_object().into_iter().flat_map(serde_json::Map::values);
    let name = &volume["name"];
    sources.any(|source| source["readOnly"] == true)
        || (mounts_of(pod, name).next().is_some() && !is_written(pod, name))
}

/// Returns the first claim to which a container of `pod` may write.
pub(crate) fn written_claim(pod: &Value) -> Option<String> {
    let written = items(pod, "volumes").filter(|(_, volume)| is_written(pod, &volume["name"]));
    written.filter_map(|(_, volume)| data_volume(volume)).find_map(|volume| match volume {
        DataVolume::Claim(name) => Some(name),
        DataVolume::HostPath(_) => None,
    })
}

fn data_volume(volume: &Value) -> Option<DataVolume> {
    let claim = &volume["persistentVolumeClaim"];
    if let Some(name) = claim["claimName"].as_str() {
        return (claim["readOnly"] != true).then(|| DataVolume::Claim(name.to_owned()));
    }
    let host_path = &volume["hostPath"];
    let path = host_path["path"].as_str()?;
    let is_special = match host_path["type"].as_str().unwrap_or_default() {
        "" => Path::new(path).extension().is_some_and(|end| SOCKET_EXTENSIONS.iter().any(|it| end == *it)),
        kind => SPECIAL_FILES.contains(&kind),
    };
    (!is_special && !is_volatile(Path::new(path))).then(|| DataVolume::HostPath(path.to_owned()))
}

fn is_volatile(path: &Path) -> bool {
    let may_lead_out = path.components().any(|step| step == Component::ParentDir);
    !may_lead_out && VOLATILE_FOLDERS.iter().any(|folder| path.starts_with(folder))
}

/// The recall of a replica that has written data in its cluster. Its key in the journal is `SERVICE/INDEX`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecalledWithData {
    /// The highest number of an assignment that was given or skipped by then. A later assignment ends the recall.
    #[prost(uint64, tag = "1")]
    pub mandate: u64,
}

impl Content for RecalledWithData {
    const NUMBER: u16 = numbers::RECALLED_WITH_DATA;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load_manifests;

    const CLAIM: &str = "persistentVolumeClaim: {claimName: books}";

    fn workload(volume: &str, mount: &str, placement: &str) -> WorkloadSpec {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: db
      podspec:
        volumes: [{{name: v, {volume}}}]
        containers: [{{name: db, image: i, volumeMounts: [{{mountPath: /data, {mount}}}]}}]
  placement: {{{placement}}}
"
        );
        let manifest = load_manifests("shop.yaml", &text).unwrap().remove(0);
        manifest.resolve(1).unwrap().services.remove(0).workload
    }

    #[test]
    fn only_lasting_volumes_that_a_container_may_write_hold_data() {
        for (volume, mount, expected) in [
            (CLAIM, "name: v", Some("claim books")),
            ("hostPath: {path: /srv/db, type: DirectoryOrCreate}", "name: v", Some("host path /srv/db")),
            ("hostPath: {path: /devel}", "name: v", Some("host path /devel")),
            (CLAIM, "name: v, readOnly: true", None),
            (CLAIM, "name: other", None),
            ("persistentVolumeClaim: {claimName: books, readOnly: true}", "name: v", None),
            ("hostPath: {path: /srv/db}", "name: v, readOnly: true", None),
            ("hostPath: {path: /dev/video0}", "name: v", None),
            ("hostPath: {path: /var/run/docker.sock}", "name: v", None),
            ("hostPath: {path: /opt/camera, type: CharDevice}", "name: v", None),
            ("hostPath: {path: /var/lib/broker/api.sock}", "name: v", None),
            ("hostPath: {path: /srv/a.sock, type: Directory}", "name: v", Some("host path /srv/a.sock")),
            ("hostPath: {path: /run/../srv}", "name: v", Some("host path /run/../srv")),
            ("emptyDir: {}", "name: v", None),
        ] {
            let named = workload(volume, mount, "").local_data().map(|data| data.to_string());
            assert_eq!(named.as_deref(), expected, "{volume}, {mount}");
        }
        assert_eq!(workload(CLAIM, "name: v", "each: node").local_data(), None);
    }

    #[test]
    fn only_the_policy_that_is_not_the_default_changes_the_workload() {
        let unset = workload(CLAIM, "name: v", "");
        assert!(unset.extensions.is_empty());
        assert_eq!(unset.local_data().unwrap().policy, DataPolicy::Stay);
        assert_eq!(workload(CLAIM, "name: v", "dataPolicy: stay"), unset);
        let leaving = workload(CLAIM, "name: v", "dataPolicy: leaveBehind");
        assert_eq!(leaving.local_data().unwrap().policy, DataPolicy::LeaveBehind);
    }

    #[test]
    fn replicas_that_may_write_one_claim_on_one_node_get_a_warning() {
        let warns = |placement: &str, is_read_only: bool| {
            let manifest = format!(
                "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: \
                 {{placement: {placement}, codecoapp-msspec: [{{serviceName: db, podspec: {{containers: [{{name: c, \
                 image: db, volumeMounts: [{{name: v, mountPath: /v, readOnly: {is_read_only}}}]}}], \
                 volumes: [{{name: v, persistentVolumeClaim: {{claimName: store}}}}]}}}}]}}}}"
            );
            let warnings = load_manifests("a.yaml", &manifest).unwrap().remove(0).warnings();
            warnings.iter().any(|warning| warning.contains("the same claim store"))
        };
        assert!(warns("{replicas: 2}", false));
        assert!(warns("{replicas: 1, services: {db: {replicas: 3}}}", false));
        assert!(!warns("{replicas: 2}", true));
        assert!(!warns("{replicas: 1}", false));
        assert!(!warns("{replicas: 2, spread: {maxPerNode: 1}}", false));
        assert!(!warns("{replicas: 2, dataPolicy: leaveBehind}", false));
    }
}
