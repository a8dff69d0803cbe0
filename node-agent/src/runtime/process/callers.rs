//! Finds the copy whose process holds a socket. The kernel names the socket, and /proc its holders and their
//! ancestors. No process can choose those.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use codeco_protocol::ids::ReplicaId;
use rustix::process::Pid;

use crate::guard::procfs::{has_marks, parent_of, pids};
use crate::guard::replica_mark;

/// Maximum number of ancestors that are followed.
const DEPTH_MAX: usize = 256;
/// Number of processes that are remembered as holders.
const RECENT_MAX: usize = 8;

/// A copy that may hold a socket.
#[derive(Debug)]
pub(crate) struct Suspect {
    pub(crate) replica: ReplicaId,
    /// The main process of one of its containers.
    pub(crate) program: u32,
}

#[derive(Debug, Default)]
struct Findings {
    /// The sockets that the last search has passed. A burst of connections thus takes one search.
    passed: BTreeMap<u32, ReplicaId>,
    /// The processes that have held a socket, the latest first.
    recent: Vec<Pid>,
}

/// Searches for the holders of sockets, one search at a time.
#[derive(Debug, Default)]
pub(crate) struct Callers(Arc<tokio::sync::Mutex<Findings>>);

impl Callers {
    /// Returns the suspect that holds the socket with this inode.
    pub(crate) async fn owner(&self, socket: u32, suspects: Vec<Suspect>) -> Option<ReplicaId> {
        let mut findings = Arc::clone(&self.0).lock_owned().await;
        if let Some(replica) = findings.passed.remove(&socket) {
            return Some(replica);
        }
        tokio::task::spawn_blocking(move || findings.search(socket, &suspects)).await.ok()?
    }
}

impl Findings {
    fn search(&mut self, socket: u32, suspects: &[Suspect]) -> Option<ReplicaId> {
        let mut parents = BTreeMap::new();
        let mut parent = |pid: Pid| *parents.entry(pid.as_raw_nonzero()).or_insert_with(|| parent_of(pid));
        let mut lineage = |suspect: &Suspect| {
            let init = parent(Pid::from_raw(suspect.program.try_into().ok()?)?)?;
            Some((suspect.replica.clone(), init, parent(init)?))
        };
        let lineages: Vec<_> = suspects.iter().filter_map(&mut lineage).collect();
        let mut copy_of = |mut pid: Pid| {
            for _ in 0..DEPTH_MAX {
                let above = parent(pid)?;
                // The inits of a copy's other containers are children of the same guard, and carry its mark.
                let is_init = |(replica, init, guard): &&(ReplicaId, Pid, Pid)| {
                    pid == *init || (above == *guard && has_marks(pid, &[replica_mark(replica)]))
                };
                if let Some((replica, ..)) = lineages.iter().find(is_init) {
                    return Some(replica);
                }
                pid = above;
            }
            None
        };
        // A command of `codeco exec` descends from the agent, but has entered the container's mount namespace.
        let mut by_mounts = BTreeMap::new();
        for (replica, _, guard) in &lineages {
            let programs = suspects.iter().filter(|suspect| suspect.replica == *replica);
            for mounts in programs.filter_map(|suspect| mount_namespace_of(suspect.program)) {
                if mount_namespace_of(guard).is_some_and(|of_node| of_node != mounts) {
                    by_mounts.insert(mounts, replica);
                }
            }
        }
        let entered_by = |pid: Pid| by_mounts.get(&mount_namespace_of(pid)?).copied();
        self.passed.clear();
        // All processes are listed only if no recent one holds the socket.
        for pid in self.recent.clone().into_iter().chain(std::iter::once(()).flat_map(|()| pids())) {
            let Some(replica) = copy_of(pid).or_else(|| entered_by(pid)) else { continue };
            for held in sockets_of(pid) {
                if held == socket {
                    self.recent.retain(|recent| *recent != pid);
                    self.recent.truncate(RECENT_MAX - 1);
                    self.recent.insert(0, pid);
                    return Some(replica.clone());
                }
                self.passed.insert(held, replica.clone());
            }
        }
        None
    }
}

fn mount_namespace_of(pid: impl std::fmt::Display) -> Option<std::path::PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/mnt")).ok()
}

/// Returns the inodes of a process's sockets, from its highest descriptor down, where new ones tend to be.
fn sockets_of(pid: Pid) -> impl Iterator<Item = u32> {
    let descriptors: Vec<_> =
        fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().collect();
    descriptors.into_iter().rev().filter_map(|descriptor| {
        let target = fs::read_link(descriptor.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_lists_the_socket_that_it_holds() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let inode = rustix::fs::fstat(&socket).unwrap().st_ino;
        assert!(sockets_of(rustix::process::getpid()).any(|held| u64::from(held) == inode));
    }
}
