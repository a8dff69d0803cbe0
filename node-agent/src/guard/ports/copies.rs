//! Finds the sockets of a guard's copies in /proc. A process belongs to the copy whose init is its ancestor,
//! and it can change neither its ancestors nor their environment.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::{fs, io};

use super::listeners::{ANY_PORT, listeners_on};
use crate::guard::spawn::{ENV_INIT_FOR, ENV_REPLICA};
use codeco_protocol::channels::FlowKind;

/// The processes below one guard.
#[derive(Debug, Clone)]
pub(crate) struct ProcessTree {
    /// A /proc of the guard's PID namespace.
    proc: PathBuf,
    guard: u32,
}

/// The result of a search for sockets. Copies are named by their [labels](crate::guard::replica_label).
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The copy that holds each socket, by inode.
    pub(super) holders: BTreeMap<u32, String>,
    /// Copies with a process whose descriptors may not be read.
    pub(super) unreadable: BTreeSet<String>,
}

impl ProcessTree {
    /// Returns the tree of the guard with this pid.
    pub(crate) fn below(guard: u32) -> Self {
        Self { proc: "/proc".into(), guard }
    }

    /// Returns the tree that the calling init is part of, and the label of its copy.
    pub(in crate::guard) fn around_init(proc: PathBuf) -> Option<(Self, String)> {
        let init = fs::read_link(proc.join("self")).ok()?.to_str()?.parse().ok()?;
        let mut tree = Self { proc, guard: 0 };
        tree.guard = tree.parent_of(init)?;
        let label = tree.label_of(init)?;
        Some((tree, label))
    }

    /// Returns `false` if the copies with this label surely listen on no port of the node.
    pub(crate) fn may_listen(&self, label: &str) -> bool {
        let (Ok(tcp), Ok(udp)) =
            (listeners_on(FlowKind::Tcp, ANY_PORT), listeners_on(FlowKind::Udp, ANY_PORT))
        else {
            return true;
        };
        let found = self.search(&tcp.iter().chain(&udp).map(|listener| listener.inode).collect());
        found.holders.values().chain(&found.unreadable).any(|holder| holder == label)
    }

    /// Searches the copies for the sockets with these inodes.
    pub(super) fn search(&self, inodes: &BTreeSet<u32>) -> Findings {
        let mut findings = Findings::default();
        let mut children = self.children();
        for init in children.remove(&self.guard).unwrap_or_default() {
            let Some(label) = self.label_of(init) else { continue };
            let mut pending = vec![init];
            while let Some(pid) = pending.pop() {
                pending.extend(children.remove(&pid).unwrap_or_default());
                match self.sockets_of(pid) {
                    Ok(sockets) => {
                        let found = sockets.intersection(inodes);
                        findings.holders.extend(found.map(|inode| (*inode, label.clone())));
                    }
                    // The descriptors of a process that is exiting cannot be read either, but it has no
                    // command line any more.
                    Err(_) if self.read(pid, "cmdline").is_empty() => {}
                    Err(_) => drop(findings.unreadable.insert(label.clone())),
                }
                if findings.holders.len() == inodes.len() {
                    return findings;
                }
            }
        }
        findings
    }

    /// Returns a file of a process, which is empty if the process is gone.
    fn read(&self, pid: u32, file: &str) -> String {
        let bytes = fs::read(self.proc.join(pid.to_string()).join(file)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn parent_of(&self, pid: u32) -> Option<u32> {
        // The name in parentheses may hold any byte; the parent is the second field after it.
        self.read(pid, "stat").rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()
    }

    /// Returns the children of every process.
    fn children(&self) -> BTreeMap<u32, Vec<u32>> {
        let entries = fs::read_dir(&self.proc).into_iter().flatten().flatten();
        let mut children: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for pid in entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
            if let Some(parent) = self.parent_of(pid) {
                children.entry(parent).or_default().push(pid);
            }
        }
        children
    }

    /// Returns the label of a child of the guard. A guard of 0.1.0 has the programs themselves as children.
    fn label_of(&self, pid: u32) -> Option<String> {
        let environment = self.read(pid, "environ");
        let mut variables = environment.split('\0').filter_map(|entry| entry.split_once('='));
        let (_, label) = variables.find(|(name, _)| [ENV_INIT_FOR, ENV_REPLICA].contains(name))?;
        Some(label.to_owned())
    }

    fn sockets_of(&self, pid: u32) -> io::Result<BTreeSet<u32>> {
        let mut sockets = BTreeSet::new();
        for descriptor in fs::read_dir(self.proc.join(pid.to_string()).join("fd"))? {
            let target = match fs::read_link(descriptor?.path()) {
                // The descriptor has just been closed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                target => target?,
            };
            let inode = target.to_str().and_then(|text| text.strip_prefix("socket:[")?.strip_suffix(']'));
            sockets.extend(inode.and_then(|inode| inode.parse::<u32>().ok()));
        }
        Ok(sockets)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::TcpListener;
    use std::os::fd::OwnedFd;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn socket_belongs_to_the_copy_of_its_ancestor_whatever_its_holder_claims() {
        let listen = || OwnedFd::from(TcpListener::bind("127.0.0.1:0").unwrap());
        let inode = |socket: &OwnedFd| u32::try_from(rustix::fs::fstat(socket).unwrap().st_ino).unwrap();
        let held = listen();
        let outside = listen();
        let inodes = [inode(&held), inode(&outside)];
        // This process plays the guard, and the shell an init. The shell's child keeps the socket, which is its
        // standard error, until standard input closes.
        let script = format!("exec 3<&0; {ENV_INIT_FOR}=production sh -c 'echo; read line' <&3 & wait");
        let mut init = Command::new("sh")
            .args(["-c", &script])
            .env(ENV_INIT_FOR, "staging")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(held)
            .spawn()
            .unwrap();
        init.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let findings = ProcessTree::below(std::process::id()).search(&inodes.into());
        init.wait().unwrap();
        assert_eq!(findings.holders, [(inodes[0], "staging".to_owned())].into());
    }
}
