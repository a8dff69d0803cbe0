//! One scan: lists the container runtime's sandboxes, and opens the processes that the guard does not have yet.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;

use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::allow_list::{ListedSandbox, PodName};
use super::cri::{Container, ContainerState, Cri, Sandbox, SandboxState};
use super::watch::{Process, WatchUpdate};

/// Maximum number of scans that ask for one process. Some runtimes name none, and some guards see none.
const LOOK_UPS_MAX: u8 = 8;

/// The owner of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Sandbox,
    Container,
}

/// The questions that a scan asks of the container runtime.
pub(super) trait PodSource {
    async fn list_sandboxes(&self, label: (&str, &str)) -> Result<Vec<Sandbox>, String>;

    async fn list_containers(&self, sandbox: &str) -> Result<Vec<Container>, String>;

    /// Opens a pidfd for the main process of the sandbox or container `id`.
    async fn open_process(&self, owner: Owner, id: &str) -> Option<OwnedFd>;
}

impl PodSource for Cri {
    async fn list_sandboxes(&self, label: (&str, &str)) -> Result<Vec<Sandbox>, String> {
        self.sandboxes(label).await
    }

    async fn list_containers(&self, sandbox: &str) -> Result<Vec<Container>, String> {
        self.containers(sandbox).await
    }

    /// Returns `None` unless the process's control group contains `id`: if the guard cannot see the node's
    /// processes, the same pid names another one.
    async fn open_process(&self, owner: Owner, id: &str) -> Option<OwnedFd> {
        let pid = match owner {
            Owner::Sandbox => self.pid_of_sandbox(id).await?,
            Owner::Container => self.pid_of_container(id).await?,
        };
        let handle = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        groups.contains(id).then_some(handle)
    }
}

/// Scans the pods, and caches results that need not be requested again.
#[derive(Debug, Default, Clone)]
pub(super) struct PodScanner {
    /// Sandboxes in which nothing runs and nothing can be started.
    finished: BTreeSet<String>,
    /// The look-ups that are left for each sandbox and its containers, by sandbox. A process that the guard
    /// has been given has none left.
    look_ups_left: BTreeMap<String, BTreeMap<String, u8>>,
}

impl PodScanner {
    /// Scans the pods with this label. A scan that fails delivers no process, so it leaves the cache as it was.
    pub(super) async fn scan(
        &mut self,
        source: &impl PodSource,
        label: (&str, &str),
    ) -> Result<WatchUpdate, String> {
        let sandboxes = source.list_sandboxes(label).await?;
        let is_listed = |id: &String| sandboxes.iter().any(|sandbox| sandbox.id == *id);
        let mut next = self.clone();
        next.finished.retain(is_listed);
        next.look_ups_left.retain(|id, _| is_listed(id));
        let mut seen = Vec::new();
        let mut new_processes = Vec::new();
        for sandbox in sandboxes {
            let alive = !next.finished.contains(&sandbox.id)
                && next.is_alive(source, &sandbox, &mut new_processes).await?;
            if !alive {
                next.finished.insert(sandbox.id.clone());
            }
            let metadata = sandbox.metadata.unwrap_or_default();
            seen.push(ListedSandbox {
                sandbox: sandbox.id,
                pod: PodName { namespace: metadata.namespace, name: metadata.name },
                alive,
            });
        }
        *self = next;
        Ok(WatchUpdate::Pods(seen, new_processes))
    }

    /// Returns `true` if a process is running in the sandbox or could be started in it. Adds newly discovered
    /// processes to `new_processes`.
    async fn is_alive(
        &mut self,
        source: &impl PodSource,
        sandbox: &Sandbox,
        new_processes: &mut Vec<(String, Process)>,
    ) -> Result<bool, String> {
        let mut running = Vec::new();
        if sandbox.state != SandboxState::NotReady as i32 {
            running.push((Owner::Sandbox, sandbox.id.clone()));
        }
        for container in source.list_containers(&sandbox.id).await? {
            // A container that is only created has no process, and cannot start once its sandbox has stopped.
            if ![ContainerState::Created as i32, ContainerState::Exited as i32].contains(&container.state) {
                running.push((Owner::Container, container.id));
            }
        }
        let look_ups_left = self.look_ups_left.entry(sandbox.id.clone()).or_default();
        look_ups_left.retain(|known, _| running.iter().any(|(_, id)| id == known));
        for (owner, id) in &running {
            let left = look_ups_left.entry(id.clone()).or_insert(LOOK_UPS_MAX);
            if *left == 0 {
                continue;
            }
            *left -= 1;
            if let Some(handle) = source.open_process(*owner, id).await {
                *left = 0;
                let process = Process { handle, is_container: *owner == Owner::Container };
                new_processes.push((sandbox.id.clone(), process));
            }
        }
        Ok(!running.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;

    use super::*;

    /// A runtime with the sandboxes `a` and `b`, which have no containers.
    #[derive(Default)]
    struct TwoPods {
        /// The sandbox whose containers cannot be listed.
        unlistable: Option<&'static str>,
        /// The sandbox whose process cannot be found.
        without_pid: Option<&'static str>,
        look_ups: Cell<u8>,
    }

    impl PodSource for TwoPods {
        async fn list_sandboxes(&self, _: (&str, &str)) -> Result<Vec<Sandbox>, String> {
            Ok(["a", "b"].map(|id| Sandbox { id: id.to_owned(), ..Sandbox::default() }).into())
        }

        async fn list_containers(&self, sandbox: &str) -> Result<Vec<Container>, String> {
            if self.unlistable == Some(sandbox) { Err("no answer".to_owned()) } else { Ok(Vec::new()) }
        }

        async fn open_process(&self, _: Owner, id: &str) -> Option<OwnedFd> {
            self.look_ups.set(self.look_ups.get() + 1);
            (self.without_pid != Some(id)).then(|| std::io::pipe().unwrap().0.into())
        }
    }

    /// Scans, and returns the sandboxes of the processes that are delivered.
    fn delivered(scanner: &mut PodScanner, source: &TwoPods) -> Vec<String> {
        match scanner.scan(source, ("", "")).now_or_never().unwrap() {
            Ok(WatchUpdate::Pods(_, processes)) => processes.into_iter().map(|(id, _)| id).collect(),
            _ => Vec::new(),
        }
    }

    #[test]
    fn processes_of_a_scan_that_failed_halfway_are_delivered_by_the_next_and_only_once() {
        let mut scanner = PodScanner::default();
        assert!(delivered(&mut scanner, &TwoPods { unlistable: Some("b"), ..TwoPods::default() }).is_empty());
        assert_eq!(delivered(&mut scanner, &TwoPods::default()), ["a", "b"]);
        assert!(delivered(&mut scanner, &TwoPods::default()).is_empty());
    }

    #[test]
    fn failed_look_up_is_repeated_but_not_for_ever() {
        let failing = TwoPods { without_pid: Some("b"), ..TwoPods::default() };
        let mut scanner = PodScanner::default();
        assert_eq!(delivered(&mut scanner, &failing), ["a"]);
        assert_eq!(delivered(&mut scanner.clone(), &TwoPods::default()), ["b"]);
        for _ in 0..2 * LOOK_UPS_MAX {
            delivered(&mut scanner, &failing);
        }
        assert_eq!(failing.look_ups.get(), 1 + LOOK_UPS_MAX);
    }
}
