//! The bounds that a pod spec sets to the files of a container on the node's disk.

use std::path::{Path, PathBuf};

use codeco_protocol::api::{DiskVolume, storage_limit};
use serde_json::Value;

use super::super::{file_name, items};
use crate::guard::sandbox::CopyFiles;
use crate::guard::storage::{Bound, Limit};

/// Returns the bounds that the init of `container` watches. `scratch` is the folder of the copy's `emptyDir` volumes.
pub(super) fn of(pod: &Value, container: &Value, copy: &CopyFiles, scratch: &Path) -> Vec<Bound> {
    let root_of = |container: &Value| file_name(&container["name"]).ok().map(|name| copy.root_of(name));
    let mut bounds = Vec::new();
    if let Some(limit) = storage_limit(container) {
        bounds.push(Bound::new(Limit::Container(limit.0), root_of(container).into_iter().collect()));
    }
    let together = running_with(pod, container);
    let mut of_copy: Vec<PathBuf> = together.iter().copied().filter_map(root_of).collect();
    for (_, spec) in items(pod, "volumes").filter(|_| scratch.is_absolute()) {
        let (Some(volume), Ok(name)) = (DiskVolume::of(spec), file_name(&spec["name"])) else { continue };
        let folder = scratch.join(name);
        if let Some(limit) = volume.size_limit {
            bounds.push(Bound::new(Limit::Volume(name.to_owned(), limit.0), vec![folder.clone()]));
        }
        of_copy.push(folder);
    }
    // One container without a limit leaves the copy without one.
    let sum = together.iter().try_fold(0_u64, |sum, it| Some(sum.saturating_add(storage_limit(it)?.0)));
    if let Some(sum) = sum.filter(|_| of_copy.len() > 1) {
        bounds.push(Bound::new(Limit::Copy(sum), of_copy.clone()));
    }
    bounds.push(Bound::new(Limit::Disk, of_copy));
    bounds
}

/// Returns the containers and sidecars of the pod, and `container` if it is another init container.
fn running_with<'a>(pod: &'a Value, container: &Value) -> Vec<&'a Value> {
    let stays = |init: &Value| init["restartPolicy"] == "Always" || init["name"] == container["name"];
    let inits = items(pod, "initContainers").filter(|(_, init)| stays(init));
    items(pod, "containers").chain(inits).map(|(_, container)| container).collect()
}
