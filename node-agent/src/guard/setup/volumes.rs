//! Volumes, implemented as folders on the node that are mounted in the container's own mount namespace.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::mount::{MountFlags, mount_bind_recursive, mount_remount};
use serde_json::Value;

use super::user::User;
use super::{NodeFiles, file_name, items};
use crate::guard::namespace;

/// Path of the checkpoint file for a container that runs as another user and cannot access the guard's
/// folder.
const CHECKPOINT: &str = "/run/codeco-checkpoint";

#[derive(Debug)]
pub(super) struct Mount {
    source: PathBuf,
    target: PathBuf,
    read_only: bool,
}

/// Returns the mounts of `container`, creating any folders that the pod spec requires. `scratch` is the
/// folder for `emptyDir` volumes.
pub(super) fn resolve(
    pod: &Value,
    container: &Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
) -> Result<Vec<Mount>, String> {
    let resolve_one = |(index, mount)| {
        mount_of(pod, mount, files, scratch)
            .map_err(|why| format!("volumeMounts[{index}]: {why}"))
            .transpose()
    };
    items(container, "volumeMounts").filter_map(resolve_one).collect()
}

/// Resolves one `volumeMounts` entry. Returns `None` if an optional source is missing, or if no mount is
/// needed.
fn mount_of(
    pod: &Value,
    mount: &Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
) -> Result<Option<Mount>, String> {
    let name = &mount["name"];
    let volume = items(pod, "volumes").find(|(_, volume)| volume["name"] == *name);
    let (_, volume) = volume.ok_or_else(|| format!("the pod spec has no volume {name}"))?;
    let (secret, config, claim) = (&volume["secret"], &volume["configMap"], &volume["persistentVolumeClaim"]);
    let mut source = match volume["hostPath"]["path"].as_str() {
        Some(path) if volume["hostPath"]["type"] == "DirectoryOrCreate" => create_folder(path.into())?,
        Some(path) => path.into(),
        None if secret.is_object() => files.folder_of("secrets", &secret["secretName"])?,
        None if config.is_object() => files.folder_of("configmaps", &config["name"])?,
        // Never create a claim's folder: on a new node, an empty folder would be mistaken for the service's
        // state.
        None if claim.is_object() => files.folder_of("claims", &claim["claimName"])?,
        // An `emptyDir` volume.
        None => create_shared_folder(scratch.join(file_name(name)?))?,
    };
    if !source.exists() {
        let is_optional = secret["optional"] == true || config["optional"] == true;
        return if is_optional { Ok(None) } else { Err(format!("this node has no {}", source.display())) };
    }
    let is_secret_or_config = secret.is_object() || config.is_object();
    if let Some(sub_path) = mount["subPath"].as_str().map(Path::new) {
        if !sub_path.components().all(|step| matches!(step, Component::Normal(_))) {
            return Err(format!("subPath {} leaves its volume", sub_path.display()));
        }
        source.push(sub_path);
        if !is_secret_or_config && !source.exists() {
            source = create_shared_folder(source)?;
        }
    }
    let target = mount["mountPath"].as_str().map(Path::new).filter(|path| path.is_absolute());
    let target = target.ok_or("mountPath must begin with /")?.to_owned();
    let read_only = is_secret_or_config || mount["readOnly"] == true || claim["readOnly"] == true;
    // A writable path needs no mount onto itself.
    Ok((read_only || source != target).then_some(Mount { source, target, read_only }))
}

fn create_folder(folder: PathBuf) -> Result<PathBuf, String> {
    fs::create_dir_all(&folder).map_err(|error| format!("{} cannot be made: {error}", folder.display()))?;
    Ok(folder)
}

/// Creates a folder that all users can write to, because a replica's containers may run as different users.
fn create_shared_folder(folder: PathBuf) -> Result<PathBuf, String> {
    let folder = create_folder(folder)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o777))
        .map_err(|error| format!("{}: {error}", folder.display()))?;
    Ok(folder)
}

/// Mounts the volumes for this process and its children.
pub(super) fn mount(mut mounts: Vec<Mount>) -> Result<(), String> {
    if mounts.is_empty() {
        return Ok(());
    }
    namespace::isolate_mounts()
        .map_err(|error| format!("volumeMounts need an agent with CAP_SYS_ADMIN: {error}"))?;
    // Mount parents before the paths below them.
    mounts.sort_by(|a, b| a.target.cmp(&b.target));
    let failed = |mount: &Mount, error| {
        format!("volumeMounts: {} at {}: {error}", mount.source.display(), mount.target.display())
    };
    // Open all sources first, because one mount may hide the source of the next.
    let sources = mounts.iter().map(|mount| open_path(&mount.source).map_err(|error| failed(mount, error)));
    let sources: Vec<OwnedFd> = sources.collect::<Result<_, _>>()?;
    mounts
        .iter()
        .zip(&sources)
        .try_for_each(|(mount, source)| bind(source, mount).map_err(|error| failed(mount, error)))
}

/// Mounts `source` read-only over `target`.
pub(super) fn mount_over(target: &Path, source: PathBuf) -> Result<(), String> {
    mount(vec![Mount { source, target: target.to_owned(), read_only: true }])
}

fn open_path(source: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::open(source, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?)
}

/// Bind-mounts `source`. A missing target is created on the host, where it stays empty.
fn bind(source: &OwnedFd, mount: &Mount) -> io::Result<()> {
    let source = PathBuf::from(format!("/proc/self/fd/{}", source.as_raw_fd()));
    if source.is_dir() {
        fs::create_dir_all(&mount.target)?;
    } else if !mount.target.exists() {
        mount.target.parent().map_or(Ok(()), fs::create_dir_all)?;
        File::options().append(true).create(true).open(&mount.target)?;
    }
    mount_bind_recursive(&source, &mount.target)?;
    if mount.read_only {
        mount_remount(&mount.target, MountFlags::BIND | MountFlags::RDONLY, "")?;
    }
    Ok(())
}

/// Creates `file` owned by `user`, and returns the path at which that user can reach it.
pub(super) fn expose_to_user(user: User, file: &Path) -> io::Result<PathBuf> {
    std::os::unix::fs::fchown(File::create(file)?, Some(user.uid), Some(user.gid))?;
    mount(vec![Mount { source: file.to_owned(), target: CHECKPOINT.into(), read_only: false }])
        .map_err(io::Error::other)?;
    Ok(CHECKPOINT.into())
}
