//! The processes of a side. Its PID namespace holds no others, so none is missed, whatever its name or parent.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use crate::testbed::Error;
use crate::usage::usage;

/// The program that each workload ends up as.
pub(super) const WORKLOAD: &str = "sleep";

#[derive(Debug, Clone, PartialEq, Eq)]
struct Process {
    pid: u32,
    parent: u32,
    is_workload: bool,
}

impl Process {
    /// Reads `PID (NAME) STATE PARENT …` (proc_pid_stat(5)). Returns `None` for a process that has ended.
    fn of_stat(stat: &str) -> Option<Self> {
        let (pid, rest) = stat.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let mut columns = rest.split(' ');
        columns.next().filter(|state| *state != "Z")?;
        Some(Self {
            pid: pid.parse().ok()?,
            parent: columns.next()?.parse().ok()?,
            is_workload: name == WORKLOAD,
        })
    }
}

/// Some processes, at one moment.
#[derive(Debug)]
pub(super) struct Processes(Vec<Process>);

impl Processes {
    /// Lists all processes of the namespace, except its first one and this one.
    pub(super) fn of_side() -> Result<Self, Error> {
        let entries = fs::read_dir("/proc")?.flatten();
        let stats = entries.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
        let all = stats.filter_map(|stat| Process::of_stat(&stat));
        Ok(Self(all.filter(|process| process.pid != 1 && process.pid != std::process::id()).collect()))
    }

    /// Returns a process and its descendants, parents first.
    pub(super) fn tree(&self, root: u32) -> Self {
        let mut tree: Vec<Process> = self.0.iter().filter(|process| process.pid == root).cloned().collect();
        let mut visited = 0;
        while let Some(parent) = tree.get(visited).map(|process| process.pid) {
            tree.extend(self.0.iter().filter(|process| process.parent == parent).cloned());
            visited += 1;
        }
        Self(tree)
    }

    pub(super) fn workloads(&self) -> u32 {
        self.0.iter().map(|process| u32::from(process.is_workload)).sum()
    }

    /// Returns the processes of the orchestrator itself.
    pub(super) fn own(&self) -> impl Iterator<Item = u32> {
        self.0.iter().filter(|process| !process.is_workload).map(|process| process.pid)
    }

    /// Returns the proportional set size of the orchestrator, in which a shared page counts once.
    pub(super) fn memory_mib(&self) -> Result<f64, Error> {
        let mut kibibytes = 0.0;
        for pid in self.own() {
            let path = format!("/proc/{pid}/smaps_rollup");
            let rollup = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
            let size = rollup.lines().find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next());
            kibibytes += size.ok_or_else(|| format!("{path} has no Pss"))?.parse::<f64>()?;
        }
        Ok(kibibytes / 1_024.0)
    }

    /// Returns the processor time of the orchestrator so far, in steps of a clock tick for each process.
    pub(super) fn processor_seconds(&self) -> Result<f64, Error> {
        self.own().map(|pid| usage(pid).map(|usage| usage.seconds)).sum()
    }

    /// Kills them as a power cut does. All are stopped first, so that none reports the end of another.
    pub(super) fn kill(&self) {
        for signal in [Signal::STOP, Signal::KILL] {
            for pid in self.0.iter().filter_map(|process| Pid::from_raw(i32::try_from(process.pid).ok()?)) {
                // A process may have ended with its parent.
                let _ = kill_process(pid, signal);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_has_all_living_descendants_whatever_their_names() {
        let stats =
            ["9 (sleep) S 7 0", "7 (a) (b) S 5 0", "5 (agent) S 2 0", "8 (sleep) Z 7 0", "6 (sleep) S 2 0"];
        let tree = Processes(stats.into_iter().filter_map(Process::of_stat).collect()).tree(5);
        assert_eq!(tree.own().collect::<Vec<_>>(), [5, 7]);
        assert_eq!(tree.workloads(), 1);
    }
}
