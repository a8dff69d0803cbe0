//! A container's control group as its init uses it: sets the limits, and starts the program inside.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::api::{AdmitBy, ENV_FENCING_TOKEN};
use rustix::process::Pid;

use super::limits::Limit;
use super::{ContainerName, Group, OWN_PREFIX, Version, write_existing};
use crate::guard::shim;
use crate::guard::spawn::{ENV_CONTAINER, ENV_GUARD, ENV_REPLICA};

const OOM_SCORE: &str = "/proc/self/oom_score_adj";
/// Counts a process as if it had all memory, so it is killed before any with the default of 0
/// (proc_pid_oom_score_adj(5)). Raising the score needs no privilege.
const OOM_SCORE_FIRST: i32 = 1_000;
/// The settings that the agent gives a group, in either version.
const WEIGHTS: [&str; 3] = ["cpu.shares", "cpu.weight", "memory.low"];

/// The control group of this init's container.
#[derive(Debug)]
pub(in crate::guard) struct ContainerGroup {
    group: Group,
    /// The group of the init.
    outside: Group,
    origin: Origin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The agent has made it, for a copy whose memory is admitted in this way.
    Agent(AdmitBy),
    /// The init has made it for the limits, and removes it. The agent may be of an earlier release.
    Init,
}

impl ContainerGroup {
    /// Finds or makes the group of the container with this environment. Sets each limit that can be set, and
    /// describes the others. A machine may lack only one controller: systemd turns off that of the CPU while no unit
    /// asks for it.
    pub(in crate::guard) fn open(
        environment: &BTreeMap<String, String>,
        limits: &[Limit],
    ) -> (Option<Self>, Vec<String>) {
        let outside = match Group::of_process("self") {
            Ok(outside) => outside,
            Err(cause) => return (None, limits.iter().map(|limit| no_effect(*limit, &cause)).collect()),
        };
        let of_agent = made_by_agent(&outside, environment);
        if of_agent.is_none() && limits.is_empty() {
            return (None, Vec::new());
        }
        let (group, problems) = Self::set_up(outside, of_agent, limits);
        (Some(group), problems)
    }

    /// As [`Self::open`], for a container that needs a group even without limits.
    pub(in crate::guard) fn open_for_runc(
        environment: &BTreeMap<String, String>,
        limits: &[Limit],
    ) -> io::Result<(Self, Vec<String>)> {
        let outside = Group::of_process("self")?;
        let of_agent = made_by_agent(&outside, environment);
        let (own, problems) = Self::set_up(outside, of_agent, limits);
        if own.version() == Version::Two {
            // As under a kubelet, an OOM kill ends the whole container, which would otherwise live on without its
            // worker. The file is missing without the memory controller.
            let _ = own.group.write("memory.oom.group", "1");
        }
        Ok((own, problems))
    }

    fn set_up(outside: Group, of_agent: Option<(Group, AdmitBy)>, limits: &[Limit]) -> (Self, Vec<String>) {
        let (group, origin) = match of_agent {
            Some((group, memory)) => (group, Origin::Agent(memory)),
            None => {
                let home = outside.home();
                home.pass_controllers_on();
                (home.child(&format!("{OWN_PREFIX}{}", uuid::Uuid::new_v4())), Origin::Init)
            }
        };
        let problems = set_limits(&group, limits);
        let enters_version_2 = group.folder_of_version_2().is_some_and(Path::is_dir);
        let outside = if enters_version_2 { outside } else { outside.with_controllers() };
        (Self { group, outside, origin }, problems)
    }

    /// Returns the group's path from [`Group::home`]. runc resolves a relative `cgroupsPath` from there in both
    /// versions (`subsysPath` in its cgroups/fs/paths.go, `defaultDirPath` in cgroups/fs2/defaultpath.go).
    pub(in crate::guard) fn path_for_runc(&self) -> PathBuf {
        let home = self.outside.home();
        let first = self.group.folders.iter().zip(&home.folders).next();
        first.and_then(|((_, own), (_, home))| own.strip_prefix(home).ok()).map_or_default(Path::to_owned)
    }

    pub(in crate::guard) fn version(&self) -> Version {
        self.group.version
    }

    /// Returns the number of its processes that the kernel has killed for lack of memory, in all its starts.
    pub(in crate::guard) fn memory_kills(&self) -> Option<u64> {
        let file = if self.version() == Version::Two { "memory.events" } else { "memory.oom_control" };
        self.group.read(file).ok()?.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
    }

    /// Returns the `oom_score_adj` of a program that is to be killed before others.
    pub(in crate::guard) fn oom_score(&self) -> Option<i32> {
        (self.origin == Origin::Agent(AdmitBy::Use)).then_some(OOM_SCORE_FIRST)
    }

    /// Calls `start`, and makes the group again if that fails: runc then removes it, and the next start looks for it.
    pub(in crate::guard) fn keep_through<T, E>(&self, start: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let weights = WEIGHTS.map(|file| self.group.read(file).map(|weight| (file, weight)));
        start().inspect_err(|_| {
            // Without it, the next init makes a group of its own.
            let _ = self.group.make();
            for (file, weight) in weights.iter().flatten() {
                let _ = self.group.write(file, weight);
            }
        })
    }

    /// Calls `spawn` while this process is inside the group, so that its children start there. The process must be
    /// single-threaded. A group that cannot be entered fails no start.
    pub(in crate::guard) fn inside<T>(&self, spawn: impl FnOnce() -> T) -> T {
        let score = self.oom_score().and_then(|_| raise_oom_score());
        for error in move_into(&self.group) {
            shim::log_error(format!("its cgroup cannot be entered, so limits may have no effect: {error}"));
        }
        let spawned = spawn();
        // An init that cannot leave merely shares the group, and the order of kills.
        move_into(&self.outside);
        if let Some(score) = score {
            let _ = write_existing(Path::new(OOM_SCORE), &score);
        }
        spawned
    }
}

impl Drop for ContainerGroup {
    fn drop(&mut self) {
        if self.origin == Origin::Init {
            self.group.remove();
        }
    }
}

/// Gives this process the limits of a container's program, and its place in the order of kills. The process must be
/// single-threaded. A group that cannot be entered is reported, and stops no command.
pub(in crate::guard) fn join_group_of(program: Pid) {
    // An agent's own score would have the kernel kill the program in place of a command that takes all memory.
    if let Ok(score) = fs::read_to_string(format!("/proc/{program}/oom_score_adj")) {
        // Only a lower score is refused, and the present one then spares the program too.
        let _ = write_existing(Path::new(OOM_SCORE), score.trim());
    }
    let Ok(group) = Group::of_process(&program.to_string()) else { return };
    if Group::of_process("self").is_ok_and(|own| own == group) {
        return;
    }
    if let Some(error) = move_into(&group).first() {
        shim::log_error(format!("the container's limits may not hold for this command: {error}"));
    }
}

fn made_by_agent(outside: &Group, environment: &BTreeMap<String, String>) -> Option<(Group, AdmitBy)> {
    let node = outside.of_node(environment.get(ENV_GUARD)?);
    let name = ContainerName {
        replica: environment.get(ENV_REPLICA)?,
        token: environment.get(ENV_FENCING_TOKEN)?,
        container: environment.get(ENV_CONTAINER)?,
    };
    let candidates =
        [AdmitBy::Request, AdmitBy::Use].map(|memory| (node.child(&name.admitted_by(memory)), memory));
    candidates.into_iter().find(|(group, _)| group.exists())
}

/// Makes the group if it is missing, and describes each limit that cannot be set on it.
fn set_limits(group: &Group, limits: &[Limit]) -> Vec<String> {
    let not_made = group.make().err();
    let problem = |limit: &Limit| {
        let error = limit.set_on(group).err()?;
        Some(no_effect(*limit, not_made.as_ref().unwrap_or(&error)))
    };
    limits.iter().filter_map(problem).collect()
}

fn no_effect(limit: Limit, cause: &io::Error) -> String {
    let resource = limit.resource();
    format!("resources.limits.{resource} has no effect: its cgroup cannot be set up: {cause}")
}

/// Returns the earlier score.
fn raise_oom_score() -> Option<String> {
    let raised = fs::read_to_string(OOM_SCORE).and_then(|earlier| {
        write_existing(Path::new(OOM_SCORE), &OOM_SCORE_FIRST.to_string()).map(|()| earlier)
    });
    raised.map_err(|error| shim::log_error(format!("its oom_score_adj cannot be raised: {error}"))).ok()
}

/// Moves the caller into each folder of `group` that exists, and returns the failures.
fn move_into(group: &Group) -> Vec<io::Error> {
    // Moving a process takes a global lock, and waits for an RCU grace period. A thread that moves itself does not
    // (`cgroup_procs_write_start` in Linux's kernel/cgroup/cgroup.c), but only version 1 lets it go alone.
    let file =
        |folder: &Path| if Some(folder) == group.folder_of_version_2() { "cgroup.procs" } else { "tasks" };
    let folders = group.folders().into_iter().filter(|folder| folder.is_dir());
    // Writing 0 moves the caller.
    folders.filter_map(|folder| write_existing(&folder.join(file(folder)), "0").err()).collect()
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::{Bytes, MilliCpu};

    use super::*;

    #[test]
    fn memory_is_limited_where_the_cpu_cannot_be() {
        let root = tempfile::tempdir().unwrap();
        // The kernel gives a group only the files of the controllers that are on.
        fs::write(root.path().join("memory.max"), "").unwrap();
        let group = Group::of_membership(root.path(), "0::/\n").unwrap();

        let problems = set_limits(&group, &[Limit::Cpu(MilliCpu(250)), Limit::Memory(Bytes(4_096))]);
        assert_eq!(group.read("memory.max").unwrap(), "4096");
        assert!(
            matches!(&problems[..], [only] if only.starts_with("resources.limits.cpu has no")),
            "{problems:?}"
        );
    }
}
