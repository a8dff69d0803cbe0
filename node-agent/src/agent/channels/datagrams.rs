//! Sorts the datagrams at an entrance by the socket that has sent them. A port may pass to another program at any
//! time, so a process's socket is looked up whenever datagrams come from it.
//!
//! Without the kernel's call log, a closed socket's datagrams are accepted until the next sweep. A program
//! that takes the port, sends and closes within that time passes for the sender.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use codeco_actors::netma::channels::{
    Backlog, Loss, Offered, PAYLOAD_LEN_MAX, SenderEnd, Witness, buffer_cost, find_socket,
};
use codeco_protocol::api::LossReason;
use codeco_protocol::channels::FlowKind;
use rustix::net::RecvFlags;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep_until};

use super::ground::{sender_among, stranger, unchecked};
use super::{Carrier, Door, Ground, Sender};
use crate::agent::options::ClosedSenders;
use crate::runtime::process::call_log::{Caller as Noted, CopyId};

/// Maximum number of sockets that send to one entrance. It is above the number of an agent's flows, so only a
/// flood of sockets that are still being checked reaches it.
const CALLERS_MAX: usize = 16_384;
/// Number of callers from which those that have ended are forgotten.
const CALLERS_KEPT_MIN: usize = 64;
/// Maximum number of datagrams that are read at once, and that one look at their socket serves.
const BATCH_MAX: usize = 64;
/// Number of batches that empty a full entrance.
const BATCHES_MAX: usize = 256;
/// Bytes in a batch from which the entrance may have overflowed before it. No socket holds less.
const CROWDED_BYTES: usize = 32 << 10;
/// Least interval between looks at all sockets, and the time that each socket adds to it.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SWEEP_INTERVAL_PER_SOCKET: Duration = Duration::from_micros(200);
/// Pause before a socket that was refused, or has found no receiver, gets another try.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A socket that has sent to the entrance.
struct Caller {
    /// Absent for a pod, and for a socket that was never seen.
    inode: Option<u32>,
    /// The party that the kernel had noted at its port when it began.
    noted: Option<Noted>,
    backlog: Arc<Backlog>,
}

impl Drop for Caller {
    /// Its flow ends once it has sent what is waiting, also if the entrance closes.
    fn drop(&mut self) {
        self.backlog.close();
    }
}

struct Sorter {
    carrier: Arc<Carrier>,
    door: Door,
    socket: Arc<UdpSocket>,
    /// The socket's own address.
    bound: SocketAddr,
    /// The address that callers dial.
    local: SocketAddr,
    callers: BTreeMap<SocketAddr, Caller>,
    /// The number of callers at which the ended ones are forgotten next.
    forget_at: usize,
    /// The kernel's count of the datagrams that it has dropped at the entrance.
    drops: u32,
}

/// Reads the UDP socket of an entrance. Never returns.
pub(super) async fn receive(carrier: Arc<Carrier>, door: Door, socket: Arc<UdpSocket>, bound: SocketAddr) {
    let local = door.dialled().unwrap_or(bound);
    let drops = carrier.ground.find_entrance(&door, bound).map_or(0, |entrance| entrance.buffer.drops);
    let mut sorter = Sorter {
        carrier,
        door,
        socket,
        bound,
        local,
        callers: BTreeMap::new(),
        forget_at: CALLERS_KEPT_MIN,
        drops,
    };
    let mut next_sweep = Instant::now();
    loop {
        let has_sockets = sorter.sees_sockets() && !sorter.callers.is_empty();
        tokio::select! {
            _ = sorter.socket.peek_sender() => {}
            () = sleep_until(next_sweep), if has_sockets => {}
        }
        sorter.take_batch();
        if sorter.sees_sockets() && Instant::now() >= next_sweep {
            sorter.sweep();
            let sockets = u32::try_from(sorter.callers.len()).unwrap_or(u32::MAX);
            next_sweep = Instant::now() + SWEEP_INTERVAL_MIN.max(SWEEP_INTERVAL_PER_SOCKET * sockets);
        }
    }
}

impl Sorter {
    /// Returns `false` for pods and containers, whose sockets are in networks of their own.
    fn sees_sockets(&self) -> bool {
        self.door.is_in_node_network()
    }

    fn inode_at(&self, peer: SocketAddr) -> Option<u32> {
        if self.sees_sockets() { find_socket(self.local, peer).map(|socket| socket.inode) } else { None }
    }

    fn noted_at(&self, peer: SocketAddr) -> Option<Noted> {
        let Ground::Processes { calls, .. } = &*self.carrier.ground else { return None };
        Some(calls.caller(FlowKind::Udp, peer, self.local))
            .filter(|noted| !matches!(noted, Noted::Unknown(_)))
    }

    /// Returns `true` if the kernel has noted another program at this port. That may have closed its socket again, so
    /// its datagrams would pass for the last ones of the sender's.
    fn is_outsider(&self, peer: SocketAddr) -> bool {
        let Ground::Processes { calls, .. } = &*self.carrier.ground else { return false };
        calls.caller(FlowKind::Udp, peer, self.local) == Noted::Outsider
    }

    /// Sorts the datagrams that are waiting. Returns `true` if there may be more.
    fn take_batch(&mut self) -> bool {
        let mut batch = Vec::new();
        let mut buffer = Vec::with_capacity(PAYLOAD_LEN_MAX);
        // The kernel is asked itself, because the runtime may not have heard yet that the socket is readable.
        while batch.len() < BATCH_MAX {
            buffer.clear();
            let spare = rustix::buffer::spare_capacity(&mut buffer);
            let Ok((_, _, from)) = rustix::net::recvfrom(&*self.socket, spare, RecvFlags::DONTWAIT) else {
                break;
            };
            let Some(peer) = from.and_then(|from| SocketAddr::try_from(from).ok()) else { break };
            batch.push((peer, buffer.clone()));
        }
        // The look follows the read, so it finds any program that has taken a port, sent from it and kept it.
        let mut inodes = BTreeMap::new();
        for (peer, payload) in &batch {
            let inode = *inodes.entry(*peer).or_insert_with(|| self.inode_at(*peer));
            if inode.is_none() && self.is_outsider(*peer) {
                let (reason, why) = stranger();
                let detail = format!("refused {}: {why}", peer.ip());
                self.carrier.count_at(&self.door, FlowKind::Udp, Loss::datagrams(reason, 1, detail));
            } else {
                self.sort(*peer, inode, payload);
            }
        }
        if batch.iter().map(|(_, payload)| buffer_cost(payload.len())).sum::<usize>() >= CROWDED_BYTES {
            self.count_overflow();
        }
        batch.len() == BATCH_MAX
    }

    fn sort(&mut self, peer: SocketAddr, inode: Option<u32>, payload: &[u8]) {
        // The last datagrams of a socket may be read after its close, unless another party has used its port since.
        let known = self.callers.get(&peer).filter(|caller| match inode {
            Some(_) => caller.inode == inode,
            None => self.noted_at(peer).is_none_or(|noted| caller.noted.as_ref() == Some(&noted)),
        });
        let mut offered = known.map_or(Offered::Closed, |caller| caller.backlog.offer(payload));
        if offered == Offered::Closed {
            if !self.has_room() {
                let detail = format!("more than {CALLERS_MAX} sockets send at once");
                return self.carrier.count_at(
                    &self.door,
                    FlowKind::Udp,
                    Loss::datagrams(LossReason::TooManyFlows, 1, detail),
                );
            }
            let backlog = self.carrier.channels.backlog();
            offered = backlog.offer(payload);
            let call = Call {
                carrier: Arc::clone(&self.carrier),
                door: self.door.clone(),
                entrance: Arc::downgrade(&self.socket),
                local: self.local,
                peer,
                inode,
                backlog: Arc::clone(&backlog),
            };
            let noted = self.noted_at(peer);
            self.callers.insert(peer, Caller { inode, noted, backlog });
            self.carrier.tasks.spawn(call.run());
        }
        if offered == Offered::Full {
            self.count_overload(1);
        }
    }

    fn has_room(&mut self) -> bool {
        if self.callers.len() >= self.forget_at {
            self.callers.retain(|_, caller| !caller.backlog.is_closed());
            self.forget_at = (2 * self.callers.len()).clamp(CALLERS_KEPT_MIN, CALLERS_MAX);
        }
        self.callers.len() < CALLERS_MAX
    }

    fn count_overflow(&mut self) {
        let Some(entrance) = self.carrier.ground.find_entrance(&self.door, self.bound) else { return };
        let dropped = entrance.buffer.drops.wrapping_sub(self.drops);
        self.drops = entrance.buffer.drops;
        if dropped > 0 {
            self.count_overload(dropped.into());
        }
    }

    fn count_overload(&self, count: u64) {
        let detail = "more are sent to the receiver than the channel carries";
        self.carrier.count_at(
            &self.door,
            FlowKind::Udp,
            Loss::datagrams(LossReason::Overload, count, detail),
        );
    }

    /// Ends the flows of closed sockets, behind all that those have sent.
    fn sweep(&mut self) {
        self.callers.retain(|_, caller| !caller.backlog.is_closed());
        let is_over =
            |peer: SocketAddr, caller: &Caller| caller.inode.is_none() || self.inode_at(peer) != caller.inode;
        let over = self.callers.iter().filter(|(peer, caller)| is_over(**peer, caller));
        let over: Vec<_> = over.map(|(peer, caller)| (*peer, caller.inode)).collect();
        if over.is_empty() {
            return;
        }
        for _ in 0..BATCHES_MAX {
            if !self.take_batch() {
                break;
            }
        }
        for (peer, inode) in over {
            if self.callers.get(&peer).is_some_and(|caller| caller.inode == inode) {
                self.callers.remove(&peer);
            }
        }
    }
}

/// The work for one caller: its check, and one flow after the other.
struct Call {
    carrier: Arc<Carrier>,
    door: Door,
    entrance: Weak<UdpSocket>,
    local: SocketAddr,
    peer: SocketAddr,
    inode: Option<u32>,
    backlog: Arc<Backlog>,
}

impl Call {
    async fn run(self) {
        let (sender, witness) = match self.identify().await {
            Ok(identified) => identified,
            Err((reason, why)) => return self.refuse(reason, &why).await,
        };
        let Self { carrier, entrance, local, peer, backlog, .. } = self;
        let end = SenderEnd { entrance, local, peer, witness, backlog };
        let route = sender.route(&carrier.channels);
        while !end.backlog.close_if_empty() {
            let next_try = Instant::now() + RETRY_PAUSE;
            if !carrier.channels.carry_udp(&route, &end).await {
                sleep_until(next_try).await;
            }
        }
    }

    async fn identify(&self) -> Result<(Sender, Witness), (LossReason, String)> {
        let ground = &self.carrier.ground;
        let senders = || self.carrier.senders_at(&self.door, FlowKind::Udp);
        if self.inode.is_none() && self.door.is_in_node_network() {
            return self.take_closed();
        }
        match (ground.identify(&self.door, senders, FlowKind::Udp, (self.peer, self.local)).await, self.inode)
        {
            (Ok(sender), Some(inode)) => Ok((sender, Witness::Socket(inode))),
            (Ok(sender), None) => {
                let check = ground.sender_check(&sender, self.peer.ip());
                Ok((sender, check.map_or(Witness::Closed, Witness::Pod)))
            }
            (Err(_), Some(inode))
                if find_socket(self.local, self.peer).is_none_or(|it| it.inode != inode) =>
            {
                self.take_closed()
            }
            (Err(refusal), _) => Err(refusal),
        }
    }

    /// Takes the datagrams of a closed socket.
    fn take_closed(&self) -> Result<(Sender, Witness), (LossReason, String)> {
        let Ground::Processes { calls, closed_senders, .. } = &*self.carrier.ground else {
            return Err(stranger());
        };
        let mut senders = self.carrier.senders_at(&self.door, FlowKind::Udp);
        let noted = calls.caller(FlowKind::Udp, self.peer, self.local);
        if let Some(copy) = owner_of_closed(noted, *closed_senders)? {
            return Ok((sender_among(senders, &copy)?, Witness::Closed));
        }
        let sender = senders.pop().ok_or_else(stranger)?;
        let channels = &self.carrier.channels;
        if senders.iter().any(|other| other.route(channels).bound != sender.route(channels).bound) {
            let why =
                "its socket was closed, and the copies that may have sent it are bound to different regions";
            return Err((LossReason::Unchecked, why.to_owned()));
        }
        Ok((sender, Witness::Closed))
    }

    async fn refuse(&self, reason: LossReason, why: &str) {
        let count = || {
            let dropped = self.backlog.clear();
            if dropped > 0 {
                let detail = format!("refused {}: {why}", self.peer.ip());
                self.carrier.count_at(&self.door, FlowKind::Udp, Loss::datagrams(reason, dropped, detail));
            }
        };
        count();
        // The pause spares a flood from one socket a check for each datagram.
        tokio::time::sleep(RETRY_PAUSE).await;
        self.backlog.close();
        count();
    }
}

/// Returns the copy that has had a closed socket, or `None` if the node's operator vouches for it.
fn owner_of_closed(
    noted: Noted,
    closed_senders: ClosedSenders,
) -> Result<Option<CopyId>, (LossReason, String)> {
    match (noted, closed_senders) {
        (Noted::Copy(copy), _) => Ok(Some(copy)),
        (Noted::Outsider, _) => Err(stranger()),
        (Noted::Unknown(_), ClosedSenders::Deliver) => Ok(None),
        (Noted::Unknown(why), ClosedSenders::Refuse) => {
            let (reason, why) = unchecked(&why);
            Err((reason, format!("{why}; the agent's option --closed-senders lets such datagrams pass")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_vouches_only_for_closed_sockets_of_which_the_kernel_has_no_note() {
        let judge = |noted, option| owner_of_closed(noted, option).map_err(|(reason, _)| reason);
        let unknown = || Noted::Unknown("it has no table".to_owned());
        assert_eq!(judge(unknown(), ClosedSenders::Refuse), Err(LossReason::Unchecked));
        assert_eq!(judge(unknown(), ClosedSenders::Deliver), Ok(None));
        assert_eq!(judge(Noted::Outsider, ClosedSenders::Deliver), Err(LossReason::Stranger));
    }
}
