//! Control groups: their places and names, on which the agent and the containers' inits agree.
//!
//! The agent makes a group for each container of a copy, below one group for the node, and keeps it while the copy
//! lives. The init finds it by its name, so a guard of any release may stand between them. The init itself stays
//! outside, so that the OOM killer hits the program and not the process that confirms its exit.
//!
//! The files are described in the kernel's admin-guide/cgroup-v2.rst, and for version 1 in cgroup-v1/memory.rst,
//! cgroup-v1/cpuacct.rst and scheduler/sched-bwc.rst.

mod entering;
pub(crate) mod limits;

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use codeco_protocol::api::AdmitBy;

pub(super) use entering::{ContainerGroup, join_group_of};

const ROOT: &str = "/sys/fs/cgroup";
/// Start of the name of a node's group.
pub(crate) const NODE_PREFIX: &str = "codeco-node-";
/// Start of the name of a group that an init makes for its limits, if the agent has made none.
pub(crate) const OWN_PREFIX: &str = "codeco-replica-";
/// The hierarchy of version 2 that systemd mounts beside those of version 1. It has no controllers, but sockets
/// carry its groups.
const UNIFIED: &str = "unified";
/// Room for the longest control file that is read, `memory.stat`.
const FILE_LEN: usize = 4_096;

/// The version of the kernel's interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    /// Each controller may have a hierarchy of its own.
    One,
    Two,
}

/// One control group, which need not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) version: Version,
    /// The folder for each controller that the machine has. Version 2 has the same one for all.
    folders: Vec<(&'static str, PathBuf)>,
    /// Its folders in the other hierarchies of version 1. Only runc makes them.
    others: Vec<PathBuf>,
}

/// A group of version 2, which every socket that is made in it carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SocketGroup {
    /// The kernel's id of it, which is the inode of its folder.
    pub(crate) id: u64,
    /// Its depth below the root.
    pub(crate) level: u32,
}

/// The parts of the name of a container's group. An init has each of them in its program's environment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContainerName<'a> {
    /// The [`replica_label`](super::replica_label).
    pub(crate) replica: &'a str,
    pub(crate) token: &'a str,
    pub(crate) container: &'a str,
}

impl ContainerName<'_> {
    /// Returns the name. Its first word is the admission of the copy's memory, and decides the order of kills.
    pub(crate) fn admitted_by(self, memory: AdmitBy) -> String {
        let class = if memory == AdmitBy::Use { "use" } else { "request" };
        format!("{class}_{}_{}_{}", self.replica, self.token, self.container).replace('/', "_")
    }
}

impl Group {
    /// Returns the group of a process. `process` is its name in /proc.
    pub(crate) fn of_process(process: &str) -> io::Result<Self> {
        let membership = fs::read_to_string(format!("/proc/{process}/cgroup"))?;
        Ok(Self::of_membership(Path::new(ROOT), &membership).ok_or(io::ErrorKind::Unsupported)?)
    }

    /// Returns the group that `membership` names. Its lines are `ID:CONTROLLERS:/PATH`, without controllers for
    /// version 2 (cgroups(7)).
    pub(crate) fn of_membership(root: &Path, membership: &str) -> Option<Self> {
        let lines = || membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        let in_own_hierarchy = |controller: &'static str| {
            let (list, path) = lines().find(|(list, _)| list.split(',').any(|known| known == controller))?;
            Some((controller, root.join(list).join(path)))
        };
        let mut folders: Vec<_> =
            ["cpu", "cpuacct", "memory"].into_iter().filter_map(in_own_hierarchy).collect();
        let path = lines().find(|(list, _)| list.is_empty()).map(|(_, path)| path);
        if !folders.is_empty() {
            let unified = path.map(|path| root.join(UNIFIED).join(path)).filter(|folder| folder.is_dir());
            folders.extend(unified.map(|folder| (UNIFIED, folder)));
            let others = lines().filter(|(list, _)| !list.is_empty());
            let others = others.map(|(list, path)| root.join(list.trim_start_matches("name=")).join(path));
            let others = others.filter(|other| folders.iter().all(|(_, folder)| folder != other)).collect();
            return Some(Self { version: Version::One, folders, others });
        }
        Some(Self { version: Version::Two, folders: vec![("", root.join(path?))], others: Vec::new() })
    }

    /// Returns the group in which a process of this one makes others. In version 2 a group with processes cannot
    /// pass controllers on, unless it is the root, so that is its parent.
    pub(crate) fn home(&self) -> Self {
        let is_group = |folder: &&Path| self.version == Version::Two && folder.join("cgroup.procs").exists();
        self.map(|folder| folder.parent().filter(is_group).unwrap_or(folder).to_owned())
    }

    /// Returns the group of the node whose guard has `mark`, for a guard in this group.
    pub(crate) fn of_node(&self, mark: &str) -> Self {
        self.home().child(&format!("{NODE_PREFIX}{mark}"))
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        self.map(|folder| folder.join(name))
    }

    fn map(&self, change: impl Fn(&Path) -> PathBuf) -> Self {
        let folders = self.folders.iter().map(|(controller, folder)| (*controller, change(folder))).collect();
        Self {
            version: self.version,
            folders,
            others: self.others.iter().map(|folder| change(folder)).collect(),
        }
    }

    /// Returns its folder in each hierarchy. Controllers may share one, as in `cpu,cpuacct`.
    pub(crate) fn folders(&self) -> Vec<&Path> {
        let mut folders: Vec<&Path> = self.folders.iter().map(|(_, folder)| folder.as_path()).collect();
        folders.sort_unstable();
        folders.dedup();
        folders
    }

    /// Returns its folders together with those that runc may have made.
    pub(crate) fn all_folders(&self) -> Vec<&Path> {
        self.folders().into_iter().chain(self.others.iter().map(PathBuf::as_path)).collect()
    }

    pub(crate) fn exists(&self) -> bool {
        self.folders.iter().any(|(_, folder)| folder.is_dir())
    }

    /// Returns the group without its folder in the hierarchy that has no controllers.
    fn with_controllers(&self) -> Self {
        let folders = self.folders.iter().filter(|(controller, _)| *controller != UNIFIED).cloned().collect();
        Self { version: self.version, folders, others: Vec::new() }
    }

    fn folder_of_version_2(&self) -> Option<&Path> {
        let found = self.folders.iter().find(|(name, _)| self.version == Version::Two || *name == UNIFIED);
        found.map(|(_, folder)| folder.as_path())
    }

    /// Returns the group as sockets carry it. Beside version 1 that takes one more folder, which is made here. Only
    /// containers that need it get one, because entering it slows their start.
    pub(crate) fn make_for_sockets(&self) -> Option<SocketGroup> {
        let folder = self.folder_of_version_2()?;
        fs::create_dir_all(folder).ok()?;
        let depth = folder.ancestors().take_while(|folder| folder.join("cgroup.procs").exists()).count();
        Some(SocketGroup {
            id: fs::metadata(folder).ok()?.ino(),
            level: depth.checked_sub(1)?.try_into().ok()?,
        })
    }

    /// Creates the group in each hierarchy of controllers that allows it. The error is that of one that does not.
    pub(crate) fn make(&self) -> io::Result<()> {
        let mut result = Ok(());
        for folder in self.with_controllers().folders() {
            match fs::create_dir(folder) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => result = Err(error),
                _ => {}
            }
        }
        result
    }

    /// Gives the children of this group the controllers of CPU and memory.
    pub(crate) fn pass_controllers_on(&self) {
        if self.version == Version::Two {
            // A machine may lack one of them, or a more privileged process may have turned it on already.
            for change in ["+memory", "+cpu"] {
                let _ = self.write("cgroup.subtree_control", change);
            }
        }
    }

    /// Removes the group. The kernel refuses that while it has processes or children.
    pub(crate) fn remove(&self) {
        for folder in self.all_folders() {
            let _ = fs::remove_dir(folder);
        }
    }

    pub(crate) fn read(&self, file: &str) -> io::Result<String> {
        let mut text = String::with_capacity(FILE_LEN);
        // `take` hides the file's type, for which the standard library would first ask for a size that is wrong.
        File::open(self.path_of(file)?)?.take(4 * FILE_LEN as u64).read_to_string(&mut text)?;
        Ok(text)
    }

    pub(crate) fn write(&self, file: &str, text: &str) -> io::Result<()> {
        write_existing(&self.path_of(file)?, text)
    }

    /// Returns the path of a control file, whose name begins with its controller.
    fn path_of(&self, file: &str) -> io::Result<PathBuf> {
        let is_owner =
            |controller: &str| self.version == Version::Two || file.split('.').next() == Some(controller);
        let found = self.folders.iter().find(|(controller, _)| is_owner(controller));
        Ok(found.ok_or(io::ErrorKind::Unsupported)?.1.join(file))
    }
}

/// Writes to a file of the kernel. Never creates a file.
fn write_existing(file: &Path, text: &str) -> io::Result<()> {
    File::options().write(true).truncate(true).open(file)?.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_a_child_in_version_1_and_a_sibling_in_version_2() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("system.slice")).unwrap();
        fs::write(root.path().join("system.slice/cgroup.procs"), "").unwrap();
        let folders = |membership| {
            let node = Group::of_membership(root.path(), membership)?.of_node("x");
            let below_root = |folder: &Path| folder.strip_prefix(root.path()).unwrap().display().to_string();
            Some(node.folders().into_iter().map(below_root).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(
            folders("4:memory:/m\n3:cpuset:/\n2:cpu,cpuacct:/a\n0::/b\n").unwrap(),
            "cpu,cpuacct/a/codeco-node-x memory/m/codeco-node-x"
        );
        assert_eq!(folders("0::/system.slice/a.service\n").unwrap(), "system.slice/codeco-node-x");
        assert_eq!(folders("0::/\n").unwrap(), "codeco-node-x");
        assert_eq!(folders("1:name=systemd:/\n"), None);
    }
}
