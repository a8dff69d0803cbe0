//! Finds the copy whose process holds a socket. The kernel names the socket, and /proc its holders and their
//! ancestors. No process can choose those.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use codeco_protocol::channels::FlowKind;
use codeco_protocol::ids::ReplicaId;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use rustix::process::Pid;

use crate::guard::procfs::{has_marks, parent_of, pids};
use crate::guard::replica_mark;

/// The message type `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// Bytes of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_LEN: u32 = 16 + 56;
/// The state `TCP_LISTEN`. The kernel answers with a listener where it finds no connection.
const LISTENING: u8 = 10;
/// Maximum number of ancestors that are followed.
const DEPTH_MAX: usize = 256;
/// Number of processes that are remembered as holders.
const RECENT_MAX: usize = 8;

/// Returns the inode of the socket on this machine that sends from `peer` to `local` (sock_diag(7)).
pub(crate) fn socket_of(kind: FlowKind, peer: SocketAddr, local: SocketAddr) -> Result<u32, String> {
    // For UDP the ends are swapped (`udp_dump_one` in Linux's net/ipv4/udp_diag.c).
    let (protocol, source, destination) =
        if kind == FlowKind::Tcp { (6, peer, local) } else { (17, local, peer) };
    let address = |end: SocketAddr| match end.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let request = [
        &REQUEST_LEN.to_ne_bytes()[..],
        &BY_FAMILY.to_ne_bytes(),
        // The flag `NLM_F_REQUEST`; no sequence number and no port.
        &1_u16.to_ne_bytes(),
        &[0; 8],
        // `AF_INET` or `AF_INET6`; no extensions; all states.
        &[if peer.is_ipv4() { 2 } else { 10 }, protocol, 0, 0],
        &[0xff; 4],
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &address(source),
        &address(destination),
        // Any interface; `INET_DIAG_NOCOOKIE`.
        &[0; 4],
        &[0xff; 8],
    ];
    let mut answer = [0; 256];
    let mut ask = || {
        let family = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
        let socket = rustix::net::socket_with(family.0, SocketType::DGRAM, SocketFlags::CLOEXEC, family.1)?;
        rustix::net::send(&socket, &request.concat(), SendFlags::empty())?;
        // The kernel has answered by the time that `send` returns.
        rustix::net::recv(&socket, &mut answer, RecvFlags::DONTWAIT)
    };
    ask().map_err(|error| format!("the kernel does not tell who has called (sock_diag: {error})"))?;
    // `inet_diag_msg` follows the header: its second byte is the state, and its last four are the inode.
    let inode = u32::from_ne_bytes([answer[84], answer[85], answer[86], answer[87]]);
    let is_found = answer[4..6] == BY_FAMILY.to_ne_bytes() && answer[17] != LISTENING && inode != 0;
    is_found
        .then_some(inode)
        .ok_or_else(|| "its socket was closed before the agent could check it".to_owned())
}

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
        self.passed.clear();
        // All processes are listed only if no recent one holds the socket.
        for pid in self.recent.clone().into_iter().chain(std::iter::once(()).flat_map(|()| pids())) {
            let Some(replica) = copy_of(pid) else { continue };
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
    use std::net::{TcpListener, TcpStream, UdpSocket};

    use super::*;

    fn inode(socket: impl std::os::fd::AsFd) -> u32 {
        rustix::fs::fstat(socket).unwrap().st_ino.try_into().unwrap()
    }

    #[test]
    fn kernel_names_the_calling_socket_while_it_is_open() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let caller = TcpStream::connect(local).unwrap();
        let peer = caller.local_addr().unwrap();
        assert_eq!(socket_of(FlowKind::Tcp, peer, local), Ok(inode(&caller)));
        assert!(sockets_of(rustix::process::getpid()).any(|held| held == inode(&caller)));
        assert!(
            socket_of(FlowKind::Tcp, local, "127.0.0.1:1".parse().unwrap()).is_err(),
            "a listener is no caller"
        );
        let caller = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert_eq!(socket_of(FlowKind::Udp, caller.local_addr().unwrap(), local), Ok(inode(&caller)));
    }
}
