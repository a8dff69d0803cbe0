//! The root of a container: an overlay of its image's layers, with its volumes in it.
//!
//! All is mounted in the init's own mount namespace, so it ends with the init. The init mounts volumes itself, by
//! descriptors, because another container may change the links in a shared one meanwhile.

use std::ffi::CString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount};

use super::super::mounts::{self, Access};
use super::super::volumes::OpenVolume;
use super::super::walk::{self, IfMissing, Place, open_trusted, path_of};
use super::Trust;
use super::config::{Bind, ROOT, SHARED_MEMORY};
use super::identity::Accounts;
use crate::guard::namespace;
use crate::guard::sandbox::UnpackedImage;

/// The folder in the agent's state on which each init mounts its bundle. It stays empty outside the inits.
const BUNDLE_FOLDER: &str = "bundle";
/// The folders on which runc mounts the kernel's file systems.
const OF_KERNEL: [&str; 3] = ["/dev", "/proc", "/sys"];
/// The default of core/v1 `Container.terminationMessagePath`.
const TERMINATION_LOG: &str = "/dev/termination-log";
/// Maximum size of an image's /etc/passwd and /etc/group.
const ACCOUNTS_LEN_MAX: u64 = 4 << 20;

#[derive(Debug)]
pub(super) struct Root {
    /// A folder in memory, because the configuration in it holds the values of secrets.
    bundle: PathBuf,
    top: OwnedFd,
    /// The volumes that lie in the kernel's file systems, and so must be mounted by runc.
    pub(super) binds: Vec<Bind>,
}

impl Root {
    /// Mounts the image. `changes` is the folder for the files that the container writes; it is emptied first. The
    /// process must be single-threaded.
    pub(super) fn mount(node_folder: &Path, changes: &Path, image: &UnpackedImage) -> io::Result<Self> {
        namespace::isolate_mounts()?;
        match fs::remove_dir_all(changes) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        // No user of the node may reach a set-user-id program that the container writes.
        DirBuilder::new().recursive(true).mode(0o700).create(changes)?;
        let bundle = node_folder.join(BUNDLE_FOLDER);
        fs::create_dir_all(&bundle)?;
        mount("tmpfs", &bundle, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, c"mode=0700")?;
        // The options of a mount must fit into one page, so they name short links in the working directory.
        std::env::set_current_dir(&bundle)?;
        for name in ["upper", "work"] {
            fs::create_dir_all(changes.join(name))?;
            symlink(changes.join(name), name)?;
        }
        let mut layers = Vec::new();
        for (index, layer) in image.layers.iter().enumerate() {
            if !layer.is_dir() {
                return Err(io::Error::other(format!("its layer {} is gone", layer.display())));
            }
            symlink(layer, index.to_string())?;
            layers.push(index.to_string());
        }
        fs::create_dir(ROOT)?;
        mount_overlay(&format!("lowerdir={},upperdir=upper,workdir=work", layers.join(":")))?;
        let root = Self { bundle, top: open_trusted(Path::new(ROOT))?, binds: Vec::new() };
        for folder in OF_KERNEL {
            // A link could lead runc's mounts into a volume, which another container can change.
            let place = root.open(Path::new(folder), IfMissing::MakeFolder)?;
            if place.path() != Path::new(folder) || !walk::is_folder(&fstat(place.fd())?) {
                return Err(io::Error::other(format!("its {folder} is no folder")));
            }
        }
        Ok(root)
    }

    pub(super) fn bundle(&self) -> &Path {
        &self.bundle
    }

    fn open(&self, path: &Path, if_missing: IfMissing) -> io::Result<Place> {
        walk::in_root(self.top.try_clone()?, path, if_missing)
    }

    /// Reads the image's users and groups. Must precede the volumes.
    pub(super) fn accounts(&self) -> io::Result<Accounts> {
        Ok(Accounts { passwd: self.read("/etc/passwd")?, group: self.read("/etc/group")? })
    }

    /// Returns a text of the image, which is empty if the file is missing.
    fn read(&self, path: &str) -> io::Result<String> {
        let place = match self.open(Path::new(path), IfMissing::Fail) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
            place => place?,
        };
        // A pipe or a device must not even be opened.
        let stat = fstat(place.fd())?;
        let is_file = FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile;
        if !is_file || u64::try_from(stat.st_size).is_ok_and(|len| len > ACCOUNTS_LEN_MAX) {
            return Err(io::Error::other(format!("{path} is no file of at most {ACCOUNTS_LEN_MAX} bytes")));
        }
        let mut bytes = Vec::new();
        File::open(path_of(place.fd()))?.take(ACCOUNTS_LEN_MAX).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Mounts the files by which the container finds itself and others. Must precede the volumes.
    pub(super) fn mount_name_files(
        &self,
        host_name: &str,
        hosts: &Path,
        resolv_conf: &Path,
    ) -> Result<(), String> {
        let own = self.bundle.join("hostname");
        fs::write(&own, format!("{host_name}\n")).map_err(|error| format!("/etc/hostname: {error}"))?;
        for (file, target) in
            [(own.as_path(), "/etc/hostname"), (hosts, "/etc/hosts"), (resolv_conf, "/etc/resolv.conf")]
        {
            let bind = || {
                let source = match open_trusted(file) {
                    // A machine may have no resolver.
                    Err(error) if error.kind() == io::ErrorKind::NotFound && file == Path::new(target) => {
                        return Ok(());
                    }
                    source => source?,
                };
                mounts::bind_at(&source, self.open(Path::new(target), IfMissing::MakeFile)?, Access::ReadOnly)
            };
            bind().map_err(|error| format!("{} cannot be mounted at {target}: {error}", file.display()))?;
        }
        Ok(())
    }

    pub(super) fn mount_volume(&mut self, volume: &OpenVolume<'_>, trust: Trust) -> Result<(), String> {
        self.bind(volume, trust)
            .map_err(|error| format!("volumeMounts: {}: {error}", volume.target.display()))
    }

    fn bind(&mut self, volume: &OpenVolume<'_>, trust: Trust) -> io::Result<()> {
        let is_folder = walk::is_folder(&fstat(&volume.source)?);
        let if_missing = if is_folder { IfMissing::MakeFolder } else { IfMissing::MakeFile };
        let place = self.open(volume.target, if_missing)?;
        let target = place.path();
        if target == Path::new("/") {
            return Err(io::Error::other("a volume cannot replace the image"));
        }
        let Some(folder) = OF_KERNEL.into_iter().find(|folder| target.starts_with(folder)) else {
            return mounts::bind_at(&volume.source, place, volume.access);
        };
        if trust == Trust::Baseline && target != Path::new(SHARED_MEMORY) {
            return Err(io::Error::other(format!(
                "pod security baseline allows no volume over or in {folder}"
            )));
        }
        let name = format!("volume-{}", self.binds.len());
        let staged = walk::in_root(open_trusted(&self.bundle)?, Path::new(&name), if_missing)?;
        mounts::bind_at(&volume.source, staged, volume.access)?;
        self.binds.push(Bind { source: self.bundle.join(name), target, access: volume.access });
        Ok(())
    }

    /// Makes the file in which any user of the container may say why it ends, and returns its path for the init.
    /// Must follow the volumes.
    pub(super) fn add_termination_log(&mut self) -> Result<PathBuf, String> {
        let (file, target) = (self.bundle.join("termination-log"), Path::new(TERMINATION_LOG));
        File::create(&file)
            .and_then(|made| made.set_permissions(Permissions::from_mode(0o666)))
            .map_err(|error| format!("{TERMINATION_LOG}: {error}"))?;
        // runc would leave the mount point behind in a volume at /dev.
        if !self.binds.iter().any(|bind| target.starts_with(&bind.target)) {
            self.binds.push(Bind { source: file.clone(), target: target.into(), access: Access::ReadWrite });
        }
        Ok(file)
    }

    /// Makes the working directory if it is missing, and returns its path without links.
    pub(super) fn make_working_dir(&self, folder: &str) -> Result<PathBuf, String> {
        let place = self.open(Path::new(folder), IfMissing::MakeFolder);
        let path = place.map_err(|error| format!("its working directory {folder:?}: {error}"))?.path();
        // The links there lead to the open files of runc (CVE-2024-21626).
        if path.starts_with("/proc") {
            return Err(format!("its working directory {folder:?} is in /proc"));
        }
        Ok(path)
    }
}

fn mount_overlay(options: &str) -> io::Result<()> {
    let with = |more: &str| {
        let options = CString::new(format!("{options}{more}")).map_err(|_| Errno::INVAL)?;
        mount("overlay", ROOT, "overlay", MountFlags::empty(), options.as_c_str())
    };
    // The changes never outlast the container, so its end need not wait for the disk. Linux has this option since
    // 5.10 (filesystems/overlayfs.rst, «Volatile mount»).
    with(",volatile").or_else(|_| with("")).map_err(|error| match error {
        Errno::INVAL => io::Error::other(
            "overlayfs refuses it; the agent's state must be on a local file system, such as ext4 or XFS",
        ),
        error => error.into(),
    })
}
