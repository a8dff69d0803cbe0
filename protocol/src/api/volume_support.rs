//! The options of volumes that the runtime `process` honours with some values. Warnings and nodes read them alike.

use serde_json::Value;

use super::quantity::Quantity as _;
use crate::units::Bytes;

/// An `emptyDir` with `medium: Memory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryVolume {
    /// The `sizeLimit`, if it is a quantity above zero.
    pub size_limit: Option<Bytes>,
}

impl MemoryVolume {
    /// Reads the `emptyDir` of a volume. Returns `None` for another medium.
    #[must_use]
    pub fn of(empty_dir: &Value) -> Option<Self> {
        let size_limit = size_in(&empty_dir["sizeLimit"]);
        (empty_dir["medium"] == "Memory").then_some(Self { size_limit })
    }
}

/// Reads a quantity of bytes above zero.
pub(super) fn size_in(quantity: &Value) -> Option<Bytes> {
    let text = quantity.as_str().map_or_else(|| quantity.to_string(), str::to_owned);
    Bytes::parse_quantity(&text).ok().filter(|size| size.0 > 0)
}

/// The `type` of a `hostPath`, as in Kubernetes' core/v1 `HostPathType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostPathType {
    /// A folder, which is made if it is missing.
    DirectoryOrCreate,
    /// A folder.
    Directory,
    /// A file, which is made if it is missing.
    FileOrCreate,
    /// A file.
    File,
    /// A Unix socket.
    Socket,
    /// A character device.
    CharDevice,
    /// A block device.
    BlockDevice,
}

impl HostPathType {
    /// Reads the `hostPath` of a volume. Returns `None` if it has no known type.
    #[must_use]
    pub fn of(host_path: &Value) -> Option<Self> {
        Some(match host_path["type"].as_str()? {
            "DirectoryOrCreate" => Self::DirectoryOrCreate,
            "Directory" => Self::Directory,
            "FileOrCreate" => Self::FileOrCreate,
            "File" => Self::File,
            "Socket" => Self::Socket,
            "CharDevice" => Self::CharDevice,
            "BlockDevice" => Self::BlockDevice,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::api::{ignored_by_processes, needs_kubernetes};

    #[test]
    fn only_projections_of_other_things_than_keys_need_kubernetes() {
        let secret = json!({"secret": {"name": "db", "items": [{"key": "a", "path": "b"}]}});
        let pod = json!({
            "volumes": [
                {"name": "some", "configMap": {"name": "c", "items": [{"key": "a", "path": "b"}]}},
                {"name": "keys", "projected": {"sources": [secret]}},
                {"name": "token", "projected": {"sources": [secret, {"serviceAccountToken": {"path": "t"}}]}},
            ],
            "containers": [{"volumeMounts": [{"name": "some"}, {"name": "keys"}, {"name": "token"}]}],
        });
        assert_eq!(needs_kubernetes(&pod), ["containers[0].volumeMounts[2]"]);
        assert_eq!(ignored_by_processes(&pod, true), [""; 0]);
    }
}
