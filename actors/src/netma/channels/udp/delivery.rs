//! Hands datagrams to a workload's socket: only to the one that was checked, and no faster than it is read. The way
//! through a channel bunches datagrams up, and they must not overflow a socket that would have kept up with them.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use codeco_protocol::api::LossReason;
use rustix::io::Errno;
use tokio::time::Instant;

use super::super::diagnosis::Buffer;
use super::kernel::{buffer_cost, find_socket};

/// Time for which one look at a socket serves a run of datagrams.
const LOOK_LIFE: Duration = Duration::from_millis(1);
/// Pause between looks at a socket that is nearly full.
const FULL_PAUSE: Duration = Duration::from_millis(1);
/// The longest time that a reader may hold its flow up. After that its socket drops, as without a channel.
const PATIENCE: Duration = Duration::from_secs(2);

/// Tells whether a pod still has the address at which it was checked.
pub type PodCheck = Box<dyn Fn() -> bool + Send + Sync>;

/// The means to tell that an address still belongs to the workload that was checked.
pub enum Witness {
    /// The kernel names the socket with this inode.
    Socket(u32),
    /// The socket is in a pod, where the agent cannot see it.
    Pod(PodCheck),
    /// The socket was closed before it could be checked, so it gets nothing.
    Closed,
    /// The kernel does not show the socket.
    Blind,
    /// The socket is that of a client outside the fleet.
    Outside,
}

/// The state of a workload's socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sight {
    Seen(Buffer),
    /// It is taken to be there.
    Unseen,
    Closed,
    /// Another has its address.
    Replaced,
}

impl Witness {
    /// Looks at the socket that a datagram `from` the agent `to` the workload would reach.
    pub(super) fn look(&self, from: SocketAddr, to: SocketAddr) -> Sight {
        match self {
            Self::Socket(inode) => match find_socket(from, to) {
                Some(socket) if socket.inode == *inode => Sight::Seen(socket.buffer),
                Some(_) => Sight::Replaced,
                None => Sight::Closed,
            },
            Self::Pod(is_there) if is_there() => Sight::Unseen,
            Self::Pod(_) | Self::Closed => Sight::Closed,
            Self::Blind | Self::Outside => Sight::Unseen,
        }
    }
}

/// A workload's socket.
pub(super) trait Target: Sync {
    fn look(&self) -> impl Future<Output = Sight> + Send;
    fn send(&self, payload: &[u8]) -> impl Future<Output = io::Result<()>> + Send;
}

/// Returns the reason for an error of a socket.
pub(super) fn reason_of(error: &io::Error) -> LossReason {
    match Errno::from_io_error(error) {
        Some(Errno::MSGSIZE) => LossReason::TooLong,
        Some(Errno::CONNREFUSED) | None => LossReason::SocketClosed,
        Some(_) => LossReason::Unreachable,
    }
}

/// The state of the deliveries to one socket.
#[derive(Debug)]
pub(super) struct Delivery {
    /// Bytes that may be sent without another look.
    room: usize,
    looked_at: Instant,
    behind_since: Option<Instant>,
}

impl Delivery {
    pub(super) fn new() -> Self {
        Self { room: 0, looked_at: Instant::now(), behind_since: None }
    }

    /// Delivers a datagram, or returns the reason why it is lost.
    pub(super) async fn deliver(&mut self, target: &impl Target, payload: &[u8]) -> Result<(), LossReason> {
        let cost = buffer_cost(payload.len());
        let is_known = cost <= self.room && self.looked_at.elapsed() < LOOK_LIFE;
        let drops_before = if is_known { None } else { self.wait_for_room(target, cost).await? };
        self.room = self.room.saturating_sub(cost);
        target.send(payload).await.map_err(|error| reason_of(&error))?;
        let Some(drops_before) = drops_before else { return Ok(()) };
        match target.look().await {
            Sight::Seen(socket) if socket.drops != drops_before => Err(LossReason::SocketFull),
            _ => Ok(()),
        }
    }

    /// Returns the socket's count of drops if the datagram must be sent although it may not fit.
    async fn wait_for_room(&mut self, target: &impl Target, cost: usize) -> Result<Option<u32>, LossReason> {
        loop {
            let sight = target.look().await;
            self.looked_at = Instant::now();
            self.room = 0;
            let socket = match sight {
                Sight::Seen(socket) => socket,
                Sight::Unseen => {
                    self.room = usize::MAX;
                    return Ok(None);
                }
                Sight::Closed | Sight::Replaced => return Err(LossReason::SocketClosed),
            };
            if socket.used <= socket.size / 4 {
                self.behind_since = None;
            }
            // Other flows may be about to send to the same socket, so each takes a part of the room.
            let free = (socket.size / 4 * 3).saturating_sub(socket.used);
            if cost <= free {
                self.room = free.min(socket.size / 8);
                return Ok(None);
            }
            if socket.used == 0 || self.behind_since.get_or_insert(self.looked_at).elapsed() >= PATIENCE {
                return Ok(Some(socket.drops));
            }
            tokio::time::sleep(FULL_PAUSE).await;
        }
    }
}
