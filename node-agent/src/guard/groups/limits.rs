//! The limits of a container: CPU, memory and open files.

use std::io;

use codeco_protocol::api::Quantity as _;
use codeco_protocol::units::{Bytes, MilliCpu};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;

use super::{ContainerGroup, Group, Version};
use crate::replica::containers::text_of;

/// The kernel's quota period and minimum quota, in microseconds.
const PERIOD: u64 = 100_000;
const QUOTA_MIN: u64 = 1_000;
/// The hard limit may be a billion, and some programs allocate memory for every possible descriptor.
const OPEN_FILES_MAX: u64 = 1 << 20;

/// A resource limit.
#[derive(Debug, Clone, Copy)]
pub(in crate::guard) enum Limit {
    Cpu(MilliCpu),
    Memory(Bytes),
}

impl Limit {
    /// Returns the limits of a container in a pod spec. Zero means no limit, as in Kubernetes.
    pub(in crate::guard) fn all_of(container: &Value) -> Vec<Self> {
        let text = |name: &str| text_of(&container["resources"]["limits"][name]);
        let cpu = text("cpu").and_then(|text| MilliCpu::parse_quantity(&text).ok()).filter(|cpu| cpu.0 > 0);
        let memory =
            text("memory").and_then(|text| Bytes::parse_quantity(&text).ok()).filter(|bytes| bytes.0 > 0);
        cpu.map(Self::Cpu).into_iter().chain(memory.map(Self::Memory)).collect()
    }

    pub(super) fn resource(self) -> &'static str {
        match self {
            Self::Cpu(_) => "cpu",
            Self::Memory(_) => "memory",
        }
    }

    pub(super) fn set_on(self, group: &Group) -> io::Result<()> {
        let quota = |cpu: MilliCpu| cpu.0.saturating_mul(PERIOD / 1_000).max(QUOTA_MIN);
        match (self, group.version) {
            (Self::Cpu(cpu), Version::Two) => group.write("cpu.max", &format!("{} {PERIOD}", quota(cpu))),
            (Self::Cpu(cpu), Version::One) => group.write("cpu.cfs_quota_us", &quota(cpu).to_string()),
            (Self::Memory(bytes), Version::Two) => {
                group.write("memory.max", &bytes.0.to_string())?;
                set_swap(group, "memory.swap.max", "0")
            }
            (Self::Memory(bytes), Version::One) => {
                // The limit of memory plus swap may never be below that of memory alone.
                set_swap(group, "memory.memsw.limit_in_bytes", "-1")?;
                group.write("memory.limit_in_bytes", &bytes.0.to_string())?;
                set_swap(group, "memory.memsw.limit_in_bytes", &bytes.0.to_string())
            }
        }
    }
}

/// Keeps swap from widening a memory limit, as containerd does (`WithResources` in its internal/cri/opts). A kernel
/// without swap accounting lacks the file.
fn set_swap(group: &Group, file: &str, value: &str) -> io::Result<()> {
    match group.write(file, value) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        written => written,
    }
}

/// Raises this process's limit of open files, which its programs inherit. systemd's default of 1,024 would stop a
/// broker at a thousand connections.
pub(in crate::guard) fn raise_open_files() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum.map_or(OPEN_FILES_MAX, |maximum| maximum.min(OPEN_FILES_MAX));
    Ok(setrlimit(Resource::Nofile, Rlimit { current: Some(current), maximum })?)
}

/// Tries both limits on an empty group, and describes those that cannot be set.
pub(crate) fn try_out() -> Vec<String> {
    // Any valid limits will do: 10 millicores and 16 MiB.
    let limits = [Limit::Cpu(MilliCpu(10)), Limit::Memory(Bytes(1 << 24))];
    let (_group, problems) = ContainerGroup::open(&Default::default(), &limits);
    problems
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn limits_are_written_in_the_form_of_each_version() {
        let written = |membership: &str, limit: Limit, file: &str| {
            let root = tempfile::tempdir().unwrap();
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            limit.set_on(&Group::of_membership(root.path(), membership).unwrap()).unwrap();
            fs::read_to_string(file).unwrap()
        };
        assert_eq!(written("0::/", Limit::Cpu(MilliCpu(250)), "cpu.max"), "25000 100000");
        // One millicore is raised to `QUOTA_MIN`.
        assert_eq!(written("1:cpu:/", Limit::Cpu(MilliCpu(1)), "cpu/cpu.cfs_quota_us"), "1000");
    }
}
