//! The control group of a node, the groups of its containers in it, and their weights.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::units::{BootTime, Bytes, MilliCpu};
use uuid::Uuid;

use super::group_meter::GroupMeter;
use crate::guard::groups::{Group, NODE_PREFIX, OWN_PREFIX, Version};

/// An empty group that is older than this, and that no agent holds, was left by a killed process.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Limits of the guard's group that the node's takes over in version 2, where it stands beside that group.
const INHERITED_LIMITS: [&str; 4] = ["cpu.max", "memory.high", "memory.max", "memory.swap.max"];

/// The parent of all groups of a node. Weights count among siblings, so it keeps the small ones of copies from being
/// compared with those of the machine's other programs.
#[derive(Debug)]
pub(super) struct NodeGroup {
    pub(super) group: Group,
    /// The group of the guard, from which this one's place follows.
    pub(super) guard: Group,
    /// Shared locks on its folders, which tell other agents on this machine that it is in use.
    _locks: Vec<File>,
}

impl NodeGroup {
    /// Makes the group, or opens the one that an earlier agent has made. Returns `None` without the right to do so.
    pub(super) fn open(guard: Group, mark: Uuid) -> Option<Self> {
        let group = guard.of_node(&mark.to_string());
        if group.make().is_err() && !group.exists() {
            return None;
        }
        // Its folder for sockets must exist to be locked.
        group.make_for_sockets();
        let lock = |folder: &Path| File::open(folder).ok().filter(|folder| folder.try_lock_shared().is_ok());
        let locks = group.folders().into_iter().filter_map(lock).collect();
        let home = guard.home();
        home.pass_controllers_on();
        group.pass_controllers_on();
        // The copies together weigh as much as one busy program for each core.
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        // Failures show when the groups are tried out.
        let _ = set_weight(&group, MilliCpu(cores * 1_000));
        if home != guard {
            for file in INHERITED_LIMITS {
                let _ = guard.read(file).and_then(|limit| group.write(file, &limit));
            }
        }
        Some(Self { group, guard, _locks: locks })
    }

    /// Returns `true` if a child can be weighted and read.
    pub(super) fn works(&self) -> bool {
        let mut trial = GroupMeter::new(self.make_child("trial"));
        let works = set_weight(&trial.group, MilliCpu(1_000)).is_ok() && trial.read(BootTime(0)).is_some();
        trial.group.remove();
        works
    }

    pub(super) fn make_child(&self, name: &str) -> Group {
        let child = self.group.child(name);
        // A container without a group starts all the same, and is read from /proc.
        let _ = child.make();
        child
    }

    pub(super) fn remove_children_except<'a>(&self, kept: impl Iterator<Item = &'a Group>) {
        let kept: BTreeSet<&Path> = kept.flat_map(Group::all_folders).collect();
        let children = self.group.all_folders().into_iter().flat_map(children_of);
        for child in children.filter(|child| !kept.contains(child.as_path())) {
            let _ = fs::remove_dir(child);
        }
    }
}

/// Gives a group the weight of `cpu`. A core weighs as much as the kernel's default for a group.
pub(super) fn set_weight(group: &Group, cpu: MilliCpu) -> io::Result<()> {
    match group.version {
        Version::One => {
            let shares = cpu.0.saturating_mul(1_024) / 1_000;
            group.write("cpu.shares", &shares.clamp(2, 262_144).to_string())
        }
        Version::Two => group.write("cpu.weight", &cpu.0.div_ceil(10).clamp(1, 10_000).to_string()),
    }
}

/// Has the kernel reclaim other memory before this much of a group's. `memory.min` would turn a shortage into kills.
/// Version 1 has no such protection.
pub(super) fn protect(group: &Group, memory: Bytes) {
    if group.version == Version::Two {
        // The order of kills holds without it.
        let _ = group.write("memory.low", &memory.0.to_string());
    }
}

/// Removes the groups that killed nodes and inits have left beside that of `guard`. The kernel refuses to remove one
/// that has processes.
pub(super) fn remove_abandoned(guard: &Group) {
    let is_ours = |folder: &PathBuf| {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(NODE_PREFIX) || name.starts_with(OWN_PREFIX)
    };
    for folder in guard.home().all_folders().into_iter().flat_map(children_of).filter(is_ours) {
        let Ok(opened) = File::open(&folder) else { continue };
        let age = opened.metadata().and_then(|data| data.modified()).ok().and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age > ABANDONED_AFTER) && opened.try_lock().is_ok() {
            let children: Vec<PathBuf> = children_of(&folder).collect();
            // A node with a process is alive, and only its agent is away.
            if children.iter().all(|child| fs::read(child.join("cgroup.procs")).is_ok_and(|it| it.is_empty()))
            {
                children.iter().chain([&folder]).for_each(|folder| drop(fs::remove_dir(folder)));
            }
        }
    }
}

fn children_of(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_of_version_2_stands_beside_its_unit_and_takes_over_the_limits() {
        let root = tempfile::tempdir().unwrap();
        let slice = root.path().join("system.slice");
        let node_folder = slice.join(format!("{NODE_PREFIX}{}", Uuid::nil()));
        let put = |folder: &Path, file: &str, text: &str| {
            fs::create_dir_all(folder).unwrap();
            fs::write(folder.join(file), text).unwrap();
        };
        put(&slice, "cgroup.procs", "");
        put(&slice.join("a.service"), "memory.max", "4096\n");
        put(&node_folder, "memory.max", "max\n");
        put(&node_folder.join("web"), "cpu.weight", "100\n");
        put(&node_folder.join("web"), "memory.low", "0\n");

        let guard = Group::of_membership(root.path(), "0::/system.slice/a.service\n").unwrap();
        let node = NodeGroup::open(guard, Uuid::nil()).unwrap();
        assert_eq!(node.group.read("memory.max").unwrap(), "4096\n");
        assert!(!node.works(), "a plain folder has no control files");
        let web = node.make_child("web");
        for (cpu, weight) in [(0, "1"), (250, "25"), (1_000, "100"), (500_000, "10000")] {
            set_weight(&web, MilliCpu(cpu)).unwrap();
            assert_eq!(web.read("cpu.weight").unwrap(), weight);
        }
        protect(&web, Bytes(1 << 20));
        assert_eq!(web.read("memory.low").unwrap(), "1048576");
    }
}
