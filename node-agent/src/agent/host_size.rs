//! The CPU and memory that this process and its children may use.

use std::path::Path;

use codeco_protocol::units::{Bytes, MilliCpu};

/// Returns the CPU and memory of this machine, or the limits of this process's control group where they are
/// lower.
pub(super) fn host_size() -> (MilliCpu, Bytes) {
    // This count already respects the control group.
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
    let info = rustix::system::sysinfo();
    let memory = info.totalram.saturating_mul(u64::from(info.mem_unit.max(1)));
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = memory_limit(&groups, Path::new("/sys/fs/cgroup")).unwrap_or(memory);
    (MilliCpu(u64::try_from(cores).unwrap_or(1) * 1_000), Bytes(memory.min(limit)))
}

/// Returns the lowest memory limit of a process's control group and its ancestors. `groups` has lines
/// `ID:CONTROLLERS:PATH`, without controllers for version 2 (cgroups(7)).
fn memory_limit(groups: &str, root: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read =
            |group: &Path| std::fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse().ok();
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(read).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_of_a_group_and_its_ancestors_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("edge.slice/agent.service/memory.max", "max\n"),
            ("edge.slice/memory.max", "536870912\n"),
            ("memory/memory.limit_in_bytes", "1024\n"),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        assert_eq!(memory_limit("0::/edge.slice/agent.service\n", root.path()), Some(512 << 20));
        assert_eq!(memory_limit("0::/other\n", root.path()), None);
        // A container of version 1 sees its own group at the root of the mount.
        assert_eq!(memory_limit("5:cpu:/x\n4:memory:/docker/abc\n", root.path()), Some(1_024));
    }
}
