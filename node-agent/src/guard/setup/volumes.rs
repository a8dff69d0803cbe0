//! Volumes, implemented as folders on the node that are mounted in the container's own mount namespace.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

use codeco_protocol::api::HostPathType;
use rustix::fs::FileType;
use serde_json::Value;

use super::composed::Composed;
use super::key_files::{self, Demands};
use super::mounts::{self, Access};
use super::user::RunAs;
use super::walk::{self, IfMissing};
use super::{CONFIG_MAPS, NodeFiles, SECRETS, claims, file_name, items};
use crate::guard::{namespace, shim};

/// The kind of a volume, with the options that this runtime honours.
#[derive(Debug, Clone, Copy)]
enum Kind {
    HostPath(Option<HostPathType>),
    /// A secret or a config map, with its `defaultMode`.
    Keys(Option<u32>),
    Claim,
    EmptyDir,
}

/// One entry of `volumeMounts`.
#[derive(Debug)]
struct Mount<'a> {
    kind: Kind,
    /// Path of the volume on the node, or the name of a composed one.
    volume: PathBuf,
    composed: Option<Composed>,
    sub_path: Option<&'a Path>,
    target: &'a Path,
    access: Access,
    /// The targets of other mounts that lie in this one, as paths from its own.
    nested: Vec<&'a Path>,
}

/// The part of a volume that a container gets.
#[derive(Debug)]
pub(super) struct OpenVolume<'a> {
    pub(super) source: OwnedFd,
    pub(super) target: &'a Path,
    pub(super) access: Access,
}

/// Mounts the volumes of `container` for this process and its children. `scratch` is the folder for `emptyDir`
/// volumes.
pub(super) fn mount_all(
    pod: &Value,
    container: &Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
    run_as: RunAs,
) -> Result<(), String> {
    let all = read_all(pod, container, files, scratch)?;
    if !all.iter().all(Mount::is_in_place) {
        namespace::isolate_mounts()
            .map_err(|error| format!("volumeMounts need an agent with CAP_SYS_ADMIN: {error}"))?;
    }
    // Open all sources first, because one mount may hide the source of the next.
    let sources = open_sources(&all, files, run_as, None)?;
    for (mount, source) in all.iter().zip(&sources).filter(|(mount, _)| !mount.is_in_place()) {
        mounts::bind(source, mount.target, mount.access, run_as).map_err(|error| {
            format!("volumeMounts: {} at {}: {error}", mount.volume.display(), mount.target.display())
        })?;
    }
    Ok(())
}

/// Opens the volumes of `container` in the order of their mounts, and shares those that it may write to with
/// `fs_group`. This process must have its own mount namespace.
pub(super) fn open_all<'a>(
    pod: &Value,
    container: &'a Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
    run_as: RunAs,
    fs_group: Option<u32>,
) -> Result<Vec<OpenVolume<'a>>, String> {
    let all = read_all(pod, container, files, scratch)?;
    let sources = open_sources(&all, files, run_as, fs_group)?;
    let volumes = all.iter().zip(sources);
    Ok(volumes
        .map(|(mount, source)| OpenVolume { source, target: mount.target, access: mount.access })
        .collect())
}

/// Opens the source of each mount. As a kubelet does, it makes the mount points that lie in secrets and config maps,
/// which are read-only once they are mounted.
fn open_sources(
    all: &[Mount<'_>],
    files: &NodeFiles<'_>,
    run_as: RunAs,
    fs_group: Option<u32>,
) -> Result<Vec<OwnedFd>, String> {
    let sources = all.iter().map(|mount| mount.open_source(files, run_as, fs_group));
    let sources: Vec<OwnedFd> = sources.collect::<Result<_, _>>()?;
    let opened = || all.iter().zip(&sources);
    for (outer, folder) in opened().filter(|(mount, _)| mount.lacks_mount_point()) {
        for (inner, source) in opened() {
            let Ok(path) = inner.target.strip_prefix(outer.target) else { continue };
            let make = || {
                let is_folder = walk::is_folder(&rustix::fs::fstat(source)?);
                let if_missing = if is_folder { IfMissing::MakeFolder } else { IfMissing::MakeFile };
                walk::beneath(folder.try_clone()?, path, if_missing)
            };
            make().map_err(|error| format!("volumeMounts: {}: {error}", inner.target.display()))?;
        }
    }
    Ok(sources)
}

/// Returns the mounts of `container`, parents before the paths below them.
fn read_all<'a>(
    pod: &Value,
    container: &'a Value,
    files: &NodeFiles<'_>,
    scratch: &Path,
) -> Result<Vec<Mount<'a>>, String> {
    let read_one = |(index, mount)| {
        Mount::read(pod, mount, files, scratch)
            .map_err(|why| format!("volumeMounts[{index}]: {why}"))
            .transpose()
    };
    let mut all: Vec<Mount<'a>> =
        items(container, "volumeMounts").filter_map(read_one).collect::<Result<_, _>>()?;
    all.sort_by_key(|mount| mount.target);
    let targets: Vec<&Path> = all.iter().map(|mount| mount.target).collect();
    for mount in &mut all {
        let below = targets.iter().copied().filter_map(|target| target.strip_prefix(mount.target).ok());
        mount.nested = below.filter(|path| !path.as_os_str().is_empty()).collect();
    }
    Ok(all)
}

impl<'a> Mount<'a> {
    /// Returns `None` if an optional volume is missing.
    fn read(
        pod: &Value,
        mount: &'a Value,
        files: &NodeFiles<'_>,
        scratch: &Path,
    ) -> Result<Option<Self>, String> {
        let name = &mount["name"];
        let spec = items(pod, "volumes").find(|(_, volume)| volume["name"] == *name);
        let (_, spec) = spec.ok_or_else(|| format!("the pod spec has no volume {name}"))?;
        let composed = Composed::of(spec, files)?;
        let (kind, volume) = match composed {
            Some(_) => (Kind::Keys(None), PathBuf::from(format!("volume {name}"))),
            None => locate(spec, files, scratch)?,
        };
        // A claim's folder is never created: on a new node, an empty folder would be mistaken for the
        // service's state.
        if matches!(kind, Kind::Keys(_) | Kind::Claim) && composed.is_none() && !volume.exists() {
            let is_optional = spec["secret"]["optional"] == true || spec["configMap"]["optional"] == true;
            return if is_optional {
                Ok(None)
            } else if matches!(kind, Kind::Keys(_)) {
                let secret = spec.get("secret").map(|source| (SECRETS, source));
                let (kind, source) = secret.unwrap_or((CONFIG_MAPS, &spec["configMap"]));
                Err(super::key_files::missing(kind, source, &volume))
            } else {
                Err(format!("this node has no {}", volume.display()))
            };
        }
        let sub_path = mount["subPath"].as_str().filter(|path| !path.is_empty()).map(Path::new);
        if let Some(path) = sub_path
            && !path.components().all(|step| matches!(step, Component::Normal(_)))
        {
            return Err(format!("subPath {} leaves its volume", path.display()));
        }
        let target = mount["mountPath"].as_str().map(Path::new).filter(|path| path.is_absolute());
        let target = target.ok_or("mountPath must begin with /")?;
        let is_read_only = matches!(kind, Kind::Keys(_))
            || mount["readOnly"] == true
            || spec["persistentVolumeClaim"]["readOnly"] == true;
        let access = if is_read_only { Access::ReadOnly } else { Access::ReadWrite };
        Ok(Some(Self { kind, volume, composed, sub_path, target, access, nested: Vec::new() }))
    }

    /// Returns `true` for a writable path at its own place, which needs no mount.
    fn is_in_place(&self) -> bool {
        self.access == Access::ReadWrite
            && self.volume.join(self.sub_path.unwrap_or(Path::new(""))) == self.target
    }

    /// Returns `true` for a secret or config map in which a mount point must be made. Its files are then a copy.
    fn lacks_mount_point(&self) -> bool {
        let mounted = self.volume.join(self.sub_path.unwrap_or(Path::new("")));
        let is_missing = |path: &&Path| self.composed.is_some() || !mounted.join(path).exists();
        matches!(self.kind, Kind::Keys(_)) && self.nested.iter().any(is_missing)
    }

    /// Opens the part of the volume that the container gets.
    fn open_source(
        &self,
        files: &NodeFiles<'_>,
        run_as: RunAs,
        fs_group: Option<u32>,
    ) -> Result<OwnedFd, String> {
        let path = self.volume.display();
        let volume = self.open_volume(files, run_as).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => format!("volumeMounts: this node has no {path}"),
            _ => format!("volumeMounts: {path}: {error}"),
        })?;
        // Not fatal, because earlier releases have run such a container.
        if let Kind::HostPath(Some(wanted)) = self.kind
            && rustix::fs::fstat(&volume)
                .is_ok_and(|found| FileType::from_raw_mode(found.st_mode) != file_type(wanted))
        {
            shim::log_error(format!(
                "hostPath {path} is not of the type {wanted:?}; it is mounted all the same"
            ));
        }
        if let (Some(group), Kind::Claim | Kind::EmptyDir, Access::ReadWrite) =
            (fs_group, self.kind, self.access)
        {
            claims::share(&volume, group)
                .map_err(|error| format!("securityContext.fsGroup: {path}: {error}"))?;
        }
        let Some(sub_path) = self.sub_path else { return Ok(volume) };
        let open = || {
            let if_missing = match self.kind {
                Kind::Keys(_) => IfMissing::Fail,
                // The new folder is no more open than its volume, and the container can write to it.
                _ => IfMissing::MakeFolderFor {
                    owner: run_as.user(),
                    mode: (rustix::fs::fstat(&volume)?.st_mode & 0o2777) | 0o700,
                },
            };
            walk::beneath(volume, sub_path, if_missing)
        };
        run_as
            .set_up(open)
            .map_err(|error| format!("volumeMounts: subPath {} of {path}: {error}", sub_path.display()))
    }

    fn open_volume(&self, files: &NodeFiles<'_>, run_as: RunAs) -> io::Result<OwnedFd> {
        if let Some(composed) = &self.composed {
            return composed.write(run_as.user(), files.folder);
        }
        let path = &self.volume;
        match (self.kind, run_as) {
            // Only an application that is older than the rules has such a volume.
            (Kind::HostPath(wanted), RunAs::Confined(user)) => {
                let if_missing = match wanted {
                    Some(HostPathType::DirectoryOrCreate) => IfMissing::MakeFolder,
                    Some(HostPathType::FileOrCreate) => IfMissing::MakeFile,
                    _ => IfMissing::Fail,
                };
                return user.act(|| walk::on_machine(path, Some(user), if_missing)).map(walk::Place::into_fd);
            }
            (Kind::HostPath(Some(HostPathType::DirectoryOrCreate)), _) => fs::create_dir_all(path)?,
            (Kind::HostPath(Some(HostPathType::FileOrCreate)), _) if !path.exists() => {
                walk::on_machine(path, run_as.user(), IfMissing::MakeFile)?;
            }
            (Kind::EmptyDir, _) => create_empty_dir(path)?,
            _ => {}
        }
        let volume = walk::open_trusted(path)?;
        // The next two steps are not fatal: the container may get along with the files as they are.
        if let Kind::Keys(mode) = self.kind {
            let lacks_mount_point = self.lacks_mount_point();
            let demands = Demands { user: run_as.user(), mode, sub_path: self.sub_path, lacks_mount_point };
            match key_files::copy_if_needed(&volume, demands, files.folder) {
                Ok(Some(copy)) => return Ok(copy),
                Ok(None) => {}
                Err(error) if lacks_mount_point => return Err(error),
                Err(error) => {
                    shim::log_error(format!("{} keeps the node's owners and modes: {error}", path.display()));
                }
            }
        }
        if let (Kind::Claim, RunAs::Confined(user)) = (self.kind, run_as)
            && let Err(error) = claims::hand_over(path, &volume, user, self.access)
        {
            shim::log_error(format!("{} is not handed to user {}: {error}", path.display(), user.uid));
        }
        Ok(volume)
    }
}

/// Returns the kind of the volume that `spec` describes, and its path on the node.
fn locate(spec: &Value, files: &NodeFiles<'_>, scratch: &Path) -> Result<(Kind, PathBuf), String> {
    let keys =
        |source: &Value| Kind::Keys(source["defaultMode"].as_u64().and_then(|mode| mode.try_into().ok()));
    if let Some(path) = spec["hostPath"]["path"].as_str() {
        Ok((Kind::HostPath(HostPathType::of(&spec["hostPath"])), path.into()))
    } else if spec["secret"].is_object() {
        Ok((keys(&spec["secret"]), files.folder_of(SECRETS, &spec["secret"]["secretName"])?))
    } else if spec["configMap"].is_object() {
        Ok((keys(&spec["configMap"]), files.folder_of(CONFIG_MAPS, &spec["configMap"]["name"])?))
    } else if spec["persistentVolumeClaim"].is_object() {
        Ok((Kind::Claim, files.folder_of("claims", &spec["persistentVolumeClaim"]["claimName"])?))
    } else if spec.get("emptyDir").is_some() && scratch.is_absolute() {
        Ok((Kind::EmptyDir, scratch.join(file_name(&spec["name"])?)))
    } else {
        Err(format!("volume {} names no source", spec["name"]))
    }
}

fn file_type(wanted: HostPathType) -> FileType {
    match wanted {
        HostPathType::DirectoryOrCreate | HostPathType::Directory => FileType::Directory,
        HostPathType::FileOrCreate | HostPathType::File => FileType::RegularFile,
        HostPathType::Socket => FileType::Socket,
        HostPathType::CharDevice => FileType::CharacterDevice,
        HostPathType::BlockDevice => FileType::BlockDevice,
    }
}

/// Creates a folder that all users can write to, because a replica's containers may run as different users.
/// The folders above it are closed, so it can be reached only through its mounts.
fn create_empty_dir(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    fs::set_permissions(folder, Permissions::from_mode(0o777))
}
