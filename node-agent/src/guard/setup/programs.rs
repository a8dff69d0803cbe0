//! The programs that the agent has fetched for a copy. Their folders come first in the `PATH` of its containers.
//!
//! The agent adds their checksums to the pod spec, which a guard of any release passes on unread. A manifest can write
//! that field too, and reaches only the programs of its own namespace with it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use codeco_protocol::api::{ProgramFile, items};
use codeco_protocol::objects::Digest;
use codeco_protocol::workload::WorkloadSpec;
use serde_json::Value;

use super::NodeFiles;
use super::mounts::{self, Access};
use super::user::User;

/// The folder in the agent's state. It has each program at `NAMESPACE/CHECKSUM/NAME`.
pub(crate) const PROGRAMS_FOLDER: &str = "programs";
const FIELD: &str = "codecoPrograms";
/// The place of a namespace's programs for a user who cannot enter the agent's state.
const MOUNT_POINT: &str = "/run/codeco-programs";

/// Adds the checksums of `files` to the pod spec.
pub(crate) fn name_programs(spec: &mut WorkloadSpec, files: &[ProgramFile]) {
    if files.is_empty() {
        return;
    }
    if let Ok(mut pod @ Value::Object(_)) = serde_json::from_str::<Value>(&spec.pod_spec_json) {
        pod[FIELD] = files.iter().map(|file| file.checksum.to_string()).collect();
        spec.pod_spec_json = pod.to_string();
    }
}

/// Lets the container find its programs. Must precede the volumes, which could redirect the paths.
pub(super) fn expose(
    pod: &Value,
    files: &NodeFiles<'_>,
    user: Option<User>,
    environment: &mut BTreeMap<String, String>,
) -> Result<(), String> {
    let checksums: Vec<Digest> = items(pod, FIELD).filter_map(|(_, it)| it.as_str()?.parse().ok()).collect();
    if checksums.is_empty() {
        return Ok(());
    }
    let mut folder = files.folder.join(PROGRAMS_FOLDER).join(files.namespace);
    if let Some(user) = user {
        mounts::bind_agents_file(&folder, Path::new(MOUNT_POINT), Access::ReadOnly)
            .map_err(|error| format!("its programs cannot be shown to user {}: {error}", user.uid))?;
        folder = PathBuf::from(MOUNT_POINT);
    }
    let folders = checksums.iter().map(|checksum| format!("{}/{checksum}", folder.display()));
    let path: Vec<String> = folders.chain(environment.remove("PATH")).collect();
    environment.insert("PATH".to_owned(), path.join(":"));
    Ok(())
}
