//! Sorts the datagrams at an exposed port by the address that has sent them.
//!
//! On a wildcard address the kernel chooses the source address of replies. A node with several addresses in
//! one network should therefore list them in `--node-port-addresses`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::netma::channels::{
    Backlog, Loss, Offered, PAYLOAD_LEN_MAX, SenderEnd, Witness, buffer_cost, find_socket,
};
use codeco_protocol::api::LossReason;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep_until};

use super::gate::Gate;

/// Maximum number of clients at one socket.
const CLIENTS_MAX: usize = 1_024;
/// Silence after which a client makes room for a new one: the default timeout of resolv.conf(5).
const ANSWER_DUE: Duration = Duration::from_secs(5);
/// Maximum number of datagrams that are read before other tasks get their turn.
const BATCH_MAX: usize = 64;
/// Bytes in a batch from which the socket may have overflowed before it. No socket holds less.
const CROWDED_BYTES: usize = 32 << 10;
/// Pause before a client that has found no receiver gets another try.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

struct Client {
    backlog: Arc<Backlog>,
    heard_at: Instant,
}

impl Drop for Client {
    /// Its flow ends once it has sent what is waiting.
    fn drop(&mut self) {
        self.backlog.close();
    }
}

struct Clients {
    gate: Gate,
    socket: Arc<UdpSocket>,
    local: SocketAddr,
    known: BTreeMap<SocketAddr, Client>,
    /// No client makes room before this time, which spares a flood a search for each datagram.
    full_until: Instant,
    /// The kernel's count of the datagrams that it has dropped at the socket.
    drops: u32,
}

/// Reads the UDP socket of an exposed port. Never returns.
pub(super) async fn receive(gate: Gate, socket: Arc<UdpSocket>, local: SocketAddr) {
    let mut clients =
        Clients { gate, socket, local, known: BTreeMap::new(), full_until: Instant::now(), drops: 0 };
    let mut buffer = vec![0; PAYLOAD_LEN_MAX];
    while clients.socket.readable().await.is_ok() {
        let mut cost = 0;
        for _ in 0..BATCH_MAX {
            let Ok((len, peer)) = clients.socket.try_recv_from(&mut buffer) else { break };
            cost += buffer_cost(len);
            clients.sort(peer, &buffer[..len]);
        }
        if cost >= CROWDED_BYTES {
            clients.count_overflow();
        }
        tokio::task::yield_now().await;
    }
}

impl Clients {
    fn sort(&mut self, peer: SocketAddr, payload: &[u8]) {
        let now = Instant::now();
        let mut offered = self.known.get_mut(&peer).map_or(Offered::Closed, |client| {
            client.heard_at = now;
            client.backlog.offer(payload)
        });
        if offered == Offered::Closed {
            self.known.remove(&peer);
            if !self.make_room(now) {
                let detail = format!("more than {CLIENTS_MAX} clients send at once");
                return self.gate.count(Loss::datagrams(LossReason::TooManyFlows, 1, detail));
            }
            let backlog = self.gate.channels.backlog();
            offered = backlog.offer(payload);
            self.carry(peer, Arc::clone(&backlog));
            self.known.insert(peer, Client { backlog, heard_at: now });
        }
        if offered == Offered::Full {
            self.count_overload(1);
        }
    }

    /// Ends the flow of the client that has been silent longest, if one must go. Returns `false` if none may.
    fn make_room(&mut self, now: Instant) -> bool {
        if self.known.len() >= CLIENTS_MAX && now >= self.full_until {
            let idlest = self.known.iter().map(|(peer, client)| (client.heard_at + ANSWER_DUE, *peer)).min();
            match idlest {
                Some((due, _)) if due > now => self.full_until = due,
                Some((_, peer)) => drop(self.known.remove(&peer)),
                None => {}
            }
        }
        self.known.len() < CLIENTS_MAX
    }

    /// Carries a client's datagrams over one flow after the other.
    fn carry(&self, peer: SocketAddr, backlog: Arc<Backlog>) {
        let entrance = Arc::downgrade(&self.socket);
        let end = SenderEnd { entrance, local: self.local, peer, witness: Witness::Outside, backlog };
        let (channels, route) = (Arc::clone(&self.gate.channels), Arc::clone(&self.gate.route));
        self.gate.tasks.spawn(async move {
            while !end.backlog.close_if_empty() {
                let next_try = Instant::now() + RETRY_PAUSE;
                if !channels.carry_udp(&route, &end).await {
                    sleep_until(next_try).await;
                }
            }
        });
    }

    fn count_overflow(&mut self) {
        let Some(socket) = find_socket(self.local, self.local) else { return };
        let dropped = socket.buffer.drops.wrapping_sub(self.drops);
        self.drops = socket.buffer.drops;
        if dropped > 0 {
            self.count_overload(dropped.into());
        }
    }

    fn count_overload(&self, count: u64) {
        self.gate.count(Loss::datagrams(
            LossReason::Overload,
            count,
            "clients send more than the agent carries",
        ));
    }
}
