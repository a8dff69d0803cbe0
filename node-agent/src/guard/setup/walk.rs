//! Opens the paths that a manifest names, one name at a time.
//!
//! Each step starts at the descriptor of the step before and lets the kernel follow no link, so a workload
//! that renames things meanwhile cannot lead the walk elsewhere. A link is read as text. That also holds for
//! those in /proc, which would otherwise lead to this process's open files (symlink(7), «Magic links»).
//! openat2(2) could do part of this, but creates no folders and needs Linux 5.6.

use std::ffi::{OsStr, OsString};
use std::fs::{self, Permissions};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, Stat, fstat, mkdirat, openat, readlinkat};
use rustix::io::Errno;

use super::namespace_user::is_namespace_user;
use super::user::User;

/// Maximum number of names in a path, with those of its links.
const STEPS_MAX: usize = 255;
/// The mode bits of a folder such as /tmp: sticky, and writable by all.
const SHARED_FOLDER: u32 = 0o1002;

/// The action for a name that does not exist.
#[derive(Debug, Clone, Copy)]
pub(super) enum IfMissing {
    Fail,
    MakeFolder,
    /// Makes an empty file at the end of the path, and folders before it.
    MakeFile,
    /// Makes a folder with exactly this mode, and gives it to `owner`.
    MakeFolderFor {
        owner: Option<User>,
        mode: u32,
    },
}

/// The places that a walk may reach.
#[derive(Debug, Clone, Copy)]
enum Scope {
    /// Only what is beneath the start.
    Volume,
    /// The same, where the start is the root: absolute links and `..` stay beneath it.
    Root,
    /// The whole machine, except what a confined namespace other than this user's could replace.
    Machine(Option<User>),
}

/// The end of a walk.
#[derive(Debug)]
pub(super) struct Place {
    start: OwnedFd,
    /// The names from the start to the place, each with its descriptor. None is a link.
    trail: Vec<(OsString, OwnedFd)>,
}

impl Place {
    pub(super) fn fd(&self) -> &OwnedFd {
        self.trail.last().map_or(&self.start, |(_, fd)| fd)
    }

    pub(super) fn into_fd(mut self) -> OwnedFd {
        self.trail.pop().map_or(self.start, |(_, fd)| fd)
    }

    /// Returns the path of a place from its root, without links.
    pub(super) fn path(&self) -> PathBuf {
        Path::new("/").join(self.trail.iter().map(|(name, _)| name).collect::<PathBuf>())
    }

    /// Opens the last name again, and so reaches what has been mounted there since.
    pub(super) fn reopen(mut self) -> io::Result<OwnedFd> {
        let (name, _) = self.trail.pop().ok_or(Errno::INVAL)?;
        Ok(open_entry(self.fd(), &name)?)
    }

    /// Opens `name` at this place, after making it if it is missing.
    fn open_or_make(&self, name: &OsStr, if_missing: IfMissing) -> io::Result<OwnedFd> {
        let folder = self.fd();
        match open_entry(folder, name) {
            Err(Errno::NOENT) => {}
            opened => return Ok(opened?),
        }
        let made = match if_missing {
            IfMissing::Fail => Err(Errno::NOENT),
            IfMissing::MakeFile => {
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                openat(folder, name, flags, Mode::from_raw_mode(0o644)).map(drop)
            }
            IfMissing::MakeFolder | IfMissing::MakeFolderFor { .. } => {
                mkdirat(folder, name, Mode::from_raw_mode(0o755))
            }
        };
        match made {
            // Another container has been faster.
            Err(Errno::EXIST) => return Ok(open_entry(folder, name)?),
            made => made?,
        }
        let entry = open_entry(folder, name)?;
        if let IfMissing::MakeFolderFor { owner, mode } = if_missing
            && is_folder(&fstat(&entry)?)
        {
            fs::set_permissions(path_of(&entry), Permissions::from_mode(mode))?;
            owner.map_or(Ok(()), |owner| owner.take(&entry))?;
        }
        Ok(entry)
    }
}

/// Opens `path` inside `volume`. A link or `..` that leads out of it is an error.
pub(super) fn beneath(volume: OwnedFd, path: &Path, if_missing: IfMissing) -> io::Result<OwnedFd> {
    walk(volume, path, Scope::Volume, if_missing).map(Place::into_fd)
}

/// Opens `path` as a program would whose root is `root`.
pub(super) fn in_root(root: OwnedFd, path: &Path, if_missing: IfMissing) -> io::Result<Place> {
    walk(root, path, Scope::Root, if_missing)
}

/// Opens `path` from the machine's root, for a workload that runs as `user`.
pub(super) fn on_machine(path: &Path, user: Option<User>, if_missing: IfMissing) -> io::Result<Place> {
    walk(open_trusted(Path::new("/"))?, path, Scope::Machine(user), if_missing)
}

/// Opens a path whose links no confined workload can have made.
pub(super) fn open_trusted(path: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?)
}

/// Opens one name of a folder. A link is opened itself.
pub(super) fn open_entry(folder: &OwnedFd, name: &OsStr) -> rustix::io::Result<OwnedFd> {
    openat(folder, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Returns a path that names exactly the open file, for calls that take no descriptor.
pub(super) fn path_of(fd: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", fd.as_raw_fd()).into()
}

pub(super) fn is_folder(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

fn walk(start: OwnedFd, path: &Path, scope: Scope, if_missing: IfMissing) -> io::Result<Place> {
    let mut place = Place { start, trail: Vec::new() };
    // The names that are still to be walked, the next one last.
    let mut ahead: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
    for _ in 0..=STEPS_MAX {
        let Some(name) = ahead.pop() else { return Ok(place) };
        let leaves_start = name == "/" || (name == ".." && place.trail.is_empty());
        if leaves_start && matches!(scope, Scope::Volume) {
            return Err(io::Error::other("it leaves its volume"));
        }
        match name.as_bytes() {
            b"." => {}
            b"/" => place.trail.clear(),
            b".." => drop(place.trail.pop()),
            _ => {
                let if_missing = match if_missing {
                    IfMissing::MakeFile if !ahead.is_empty() => IfMissing::MakeFolder,
                    other => other,
                };
                let entry = place.open_or_make(&name, if_missing)?;
                let stat = fstat(&entry)?;
                if let Scope::Machine(user) = scope {
                    check_owner(&place, &name, &stat, user)?;
                }
                if is_link(&stat) {
                    let text = readlinkat(&entry, "", Vec::new())?;
                    ahead.extend(
                        Path::new(OsStr::from_bytes(text.as_bytes())).iter().rev().map(OsStr::to_owned),
                    );
                } else {
                    place.trail.push((name, entry));
                }
            }
        }
    }
    Err(Errno::LOOP.into())
}

fn is_link(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Symlink
}

/// Refuses an entry that a stranger could replace: its owner can remove a mount point from outside the
/// container, and put a folder of its own there (mount_namespaces(7), «Restrictions on mount namespaces»).
fn check_owner(place: &Place, name: &OsStr, entry: &Stat, user: Option<User>) -> io::Result<()> {
    let refuse = |what: &str| Err(io::Error::other(format!("{} {what}", place.path().join(name).display())));
    if user.is_some_and(|user| user.uid == entry.st_uid) {
        return Ok(());
    }
    if is_namespace_user(entry.st_uid) {
        return refuse("belongs to another namespace");
    }
    // The kernel has this rule for the links that it follows itself (proc_sys_fs(5), `protected_symlinks`).
    let folder = fstat(place.fd())?;
    let is_planted = folder.st_mode & SHARED_FOLDER == SHARED_FOLDER
        && ![folder.st_uid, rustix::process::geteuid().as_raw()].contains(&entry.st_uid);
    if is_link(entry) && is_planted { refuse("is a link of another user") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_are_followed_only_while_they_stay_in_the_volume() {
        let outside = tempfile::tempdir().unwrap();
        let volume = outside.path().canonicalize().unwrap().join("volume");
        fs::create_dir_all(volume.join("a/b")).unwrap();
        symlink("../a/./b", volume.join("a/inner")).unwrap();
        symlink("../..", volume.join("a/up")).unwrap();
        symlink(outside.path(), volume.join("absolute")).unwrap();
        symlink("circle", volume.join("circle")).unwrap();
        let reached = |path: &str| {
            let fd = beneath(open_trusted(&volume).unwrap(), Path::new(path), IfMissing::MakeFolder);
            fd.map(|fd| fs::read_link(path_of(&fd)).unwrap()).map_err(|error| error.to_string())
        };
        assert_eq!(reached("a/inner/new"), Ok(volume.join("a/b/new")));
        for path in ["a/up/new", "absolute/new", "../new"] {
            assert_eq!(reached(path), Err("it leaves its volume".to_owned()), "{path}");
        }
        assert_eq!(reached("circle"), Err(io::Error::from(Errno::LOOP).to_string()));
        assert!(!outside.path().join("new").exists());
    }

    #[test]
    fn links_of_an_image_lead_to_its_own_root() {
        let outside = tempfile::tempdir().unwrap();
        let root = outside.path().canonicalize().unwrap().join("root");
        fs::create_dir(&root).unwrap();
        symlink("/etc", root.join("absolute")).unwrap();
        symlink("../../etc", root.join("up")).unwrap();
        for path in ["/absolute/new", "up/new", "/../etc/new"] {
            let place =
                in_root(open_trusted(&root).unwrap(), Path::new(path), IfMissing::MakeFolder).unwrap();
            assert_eq!(place.path(), Path::new("/etc/new"));
            assert_eq!(fs::read_link(path_of(place.fd())).unwrap(), root.join("etc/new"));
        }
    }

    #[test]
    fn link_in_proc_does_not_lead_to_an_open_file() {
        let folder = tempfile::tempdir().unwrap();
        let open = open_trusted(folder.path()).unwrap();
        // The folder now has no path, so only the descriptor leads to it.
        folder.close().unwrap();
        assert!(open_trusted(&path_of(&open)).is_ok());
        let error = on_machine(&path_of(&open), None, IfMissing::Fail).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
