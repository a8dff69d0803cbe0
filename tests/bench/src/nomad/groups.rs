//! The control groups of one side: a subtree in each hierarchy, which the side takes for the whole.
//!
//! Nomad makes its groups under fixed names at the root. Inside the subtree they meet no others, and are removed
//! with it. The files are described in cgroups(7) and cgroup_namespaces(7).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::enclosure::output_of;
use crate::testbed::Error;

const ROOT: &str = "/sys/fs/cgroup";
/// Time for the processes of an ended side to leave their groups.
const REMOVAL_MAX: Duration = Duration::from_secs(20);

/// The control groups that both sides get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Groups {
    Without,
    Version1,
    Version2,
}

impl Groups {
    /// Tries to make groups, and says so if the machine refuses.
    pub(super) fn of_this_machine() -> Self {
        match Subtree::make() {
            Ok(subtree) if subtree.folders.is_empty() => Self::Without,
            Ok(_) if is_version_2() => Self::Version2,
            Ok(_) => Self::Version1,
            Err(error) => {
                eprintln!("This machine allows no cgroups: {error}");
                Self::Without
            }
        }
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Without => "without cgroups",
            Self::Version1 => "with cgroups of version 1",
            Self::Version2 => "with cgroups of version 2",
        }
    }

    /// Returns the processor time of the whole enclosure in seconds, if a group counts it. Call it from inside.
    pub(super) fn processor_seconds(self) -> Option<f64> {
        let read = |file: &str| fs::read_to_string(Path::new(ROOT).join(file)).ok();
        match self {
            Self::Without => None,
            Self::Version1 => Some(read("cpuacct/cpuacct.usage")?.trim().parse::<f64>().ok()? / 1e9),
            Self::Version2 => {
                let stat = read("cpu.stat")?;
                let micros = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))?;
                Some(micros.parse::<f64>().ok()? / 1e6)
            }
        }
    }
}

fn is_version_2() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// A mounted hierarchy.
#[derive(Debug, PartialEq, Eq)]
struct Hierarchy {
    mount_point: PathBuf,
    /// `cgroup` or `cgroup2`.
    file_system: String,
    /// The options of the mount, which name the controllers of version 1.
    options: String,
}

impl Hierarchy {
    fn mounted() -> io::Result<Vec<Self>> {
        Ok(fs::read_to_string("/proc/self/mounts")?.lines().filter_map(Self::of_line).collect())
    }

    fn of_line(line: &str) -> Option<Self> {
        let mut columns = line.split(' ').skip(1);
        let mount_point = PathBuf::from(columns.next()?);
        let file_system = columns.next()?.to_owned();
        let options = columns.next()?.to_owned();
        let is_hierarchy = file_system.starts_with("cgroup") && mount_point.starts_with(ROOT);
        is_hierarchy.then_some(Self { mount_point, file_system, options })
    }

    /// Returns the folder of a process's group. `membership` has lines `ID:CONTROLLERS:/PATH`.
    fn folder_of(&self, membership: &str) -> Option<PathBuf> {
        let is_this = |controllers: &str| match controllers.split(',').next() {
            Some("") | None => self.file_system == "cgroup2",
            Some(first) => self.options.split(',').any(|option| option == first),
        };
        let mut lines = membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        lines.find(|(controllers, _)| is_this(controllers)).map(|(_, path)| self.mount_point.join(path))
    }
}

/// A new group in each hierarchy. Dropping it removes them with all groups below.
#[derive(Debug, Default)]
pub(super) struct Subtree {
    folders: Vec<PathBuf>,
}

impl Subtree {
    pub(super) fn make() -> Result<Self, Error> {
        let membership = fs::read_to_string("/proc/self/cgroup")?;
        let mut subtree = Self::default();
        for hierarchy in Hierarchy::mounted()? {
            let mut parent = hierarchy.folder_of(&membership).ok_or("this process is in no group")?;
            // In version 2, only the root can both have processes and pass controllers on.
            if is_version_2() && parent != hierarchy.mount_point {
                parent.pop();
            }
            let folder = parent.join(format!("codeco-bench-{}", std::process::id()));
            fs::create_dir(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
            subtree.folders.push(folder.clone());
            // A new cpuset of version 1 takes no process until it has cores and memory nodes.
            if hierarchy.options.split(',').any(|option| option == "cpuset") {
                for file in ["cpuset.cpus", "cpuset.mems"] {
                    fs::write(folder.join(file), fs::read(parent.join(file))?)?;
                }
            }
        }
        Ok(subtree)
    }

    pub(super) fn folders(&self) -> &[PathBuf] {
        &self.folders
    }
}

impl Drop for Subtree {
    fn drop(&mut self) {
        let began = Instant::now();
        while !self.folders.is_empty() && began.elapsed() < REMOVAL_MAX {
            self.folders.retain(|folder| remove(folder).is_err());
            std::thread::sleep(Duration::from_millis(20));
        }
        for folder in &self.folders {
            eprintln!("codeco-bench: cannot remove the cgroup {}", folder.display());
        }
    }
}

fn remove(group: &Path) -> io::Result<()> {
    // Nomad freezes a task to stop it, and a frozen process cannot die. Other hierarchies have no such file.
    let _ = fs::write(group.join("freezer.state"), "THAWED");
    for entry in fs::read_dir(group)?.flatten().filter(|entry| entry.path().is_dir()) {
        // A child that stays makes the removal of this group fail.
        let _ = remove(&entry.path());
    }
    fs::remove_dir(group)
}

/// Replaces the machine's hierarchies in this mount namespace by the subtree, or by nothing.
pub(super) fn mount_own(groups: Groups) -> Result<(), Error> {
    for Hierarchy { mount_point, file_system, options } in Hierarchy::mounted()? {
        output_of(Command::new("umount").arg(&mount_point))?;
        if groups != Groups::Without {
            output_of(
                Command::new("mount").args(["-t", &file_system, "-o", &options, "cgroup"]).arg(&mount_point),
            )?;
        }
    }
    if groups == Groups::Version2 {
        // The subtree's top must be free of processes to pass controllers on.
        let leaf = Path::new(ROOT).join("members");
        fs::create_dir(&leaf)?;
        fs::write(leaf.join("cgroup.procs"), "0")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_group_is_found_in_each_hierarchy() {
        let membership = "3:cpuset:/a\n2:cpu,cpuacct:/b\n1:name=systemd:/c\n0::/d\n";
        let folder = |line| Hierarchy::of_line(line)?.folder_of(membership);
        for (line, expected) in [
            ("cgroup /sys/fs/cgroup/cpu cgroup rw,cpu,cpuacct 0 0", "cpu/b"),
            ("cgroup /sys/fs/cgroup/systemd cgroup rw,name=systemd 0 0", "systemd/c"),
            ("cgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate 0 0", "d"),
        ] {
            assert_eq!(folder(line), Some(Path::new(ROOT).join(expected)));
        }
        assert_eq!(folder("tmpfs /sys/fs/cgroup tmpfs rw 0 0"), None);
    }
}
