//! A line: a trunk with the flows that use it and the rate that it may send at.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use codeco_fabric::clock::boot_now;
use codeco_protocol::channels::{Agent, Datagram, Part, ServiceKey};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};
use codeco_transport::Trunk;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use super::shares::Pace;

/// Silence after which the node at the other end counts as down.
const DOWN_AFTER: Micros = Micros::from_millis(2_000);
/// Maximum number of parts of datagrams that wait for one UDP flow.
const PARTS_QUEUED_MAX: usize = 256;

/// The identity of a channel with a reservation: sender, receiver and port.
pub(super) type Reservation = (ServiceKey, ServiceKey, u16);

/// Bytes in both directions.
#[derive(Debug, Default)]
pub(super) struct Volume {
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
}

/// One direction of a flow within this node, in the counts of its channel and of its receiver.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalCount<'a>([&'a AtomicU64; 2]);

impl<'a> LocalCount<'a> {
    /// Returns the counts of the way to the receiver, and of the way back.
    pub(super) fn both_ways(volumes: [&'a Volume; 2]) -> (Self, Self) {
        (Self(volumes.map(|volume| &volume.sent)), Self(volumes.map(|volume| &volume.received)))
    }

    pub(super) fn add(self, bytes: usize) {
        for count in self.0 {
            count.fetch_add(bytes as u64, Relaxed);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct LineState {
    pub(super) flows: u32,
    /// The channel that the open flows belong to, and its rate, if it has a reservation.
    pub(super) reserved: Option<(Reservation, BitsPerSecond)>,
    /// The agent at the other end, if its address is known.
    pub(super) agent: Option<Agent>,
    /// The rate that the other end allows.
    pub(super) allowed: Option<BitsPerSecond>,
    pub(super) pace: Pace,
    /// The last time at which it had a flow.
    pub(super) used_at: BootTime,
    /// The last time at which bytes moved, or no path answered.
    pub(super) busy_at: BootTime,
    pub(super) probed_at: BootTime,
    udp: BTreeMap<u32, mpsc::Sender<(Part, Bytes)>>,
}

#[derive(Debug)]
pub(super) struct Line {
    pub(super) trunk: Trunk,
    /// The bytes since the last tick.
    pub(super) volume: Volume,
    began: BootTime,
    state: Mutex<LineState>,
}

/// Returns the time from which a new line's silence counts. The other end answers pings only once it has the last
/// packet of the handshake. If that is lost, QUIC repeats it after three round trips (RFC 9002 §6.2.1).
fn first_answer_due(began: BootTime, round_trip: Micros) -> BootTime {
    began + Micros(round_trip.0.saturating_mul(5))
}

impl Line {
    pub(super) fn new(trunk: Trunk, agent: Option<Agent>) -> Arc<Self> {
        let now = boot_now();
        let state = Mutex::new(LineState { agent, used_at: now, busy_at: now, ..LineState::default() });
        Arc::new(Self { trunk, volume: Volume::default(), began: now, state })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LineState> {
        self.state.lock()
    }

    /// Returns the time since the other end last answered, or since the handshake.
    pub(super) fn silence(&self) -> Micros {
        let first_due = || first_answer_due(self.began, self.trunk.quic().rtt().into());
        self.trunk.status().silent_for.unwrap_or_else(|| boot_now().since(first_due()))
    }

    pub(super) fn is_down(&self) -> bool {
        self.silence() >= DOWN_AFTER || self.trunk.quic().close_reason().is_some()
    }

    /// Returns `true` if a path answers, or none could have yet.
    pub(super) fn is_usable(&self) -> bool {
        let status = self.trunk.status();
        !self.is_down() && (status.current.is_some() || status.silent_for.is_none())
    }

    /// Counts a flow for as long as the result lives. `counted` gets its bytes too.
    pub(super) fn enter(self: &Arc<Self>, counted: Option<Arc<Volume>>) -> Flow {
        let mut state = self.state();
        (state.flows, state.busy_at) = (state.flows + 1, boot_now());
        Flow { line: Arc::clone(self), counted, udp: None, parts: None }
    }

    /// Passes the trunk's datagrams on until it closes.
    pub(super) async fn read_datagrams(&self) {
        while let Ok(bytes) = self.trunk.quic().read_datagram().await {
            match Datagram::read(&bytes) {
                Some(Datagram::Allowance(rate)) => self.state().allowed = rate,
                Some(Datagram::Part(part, payload)) => {
                    if let Some(flow) = self.state().udp.get(&part.flow) {
                        // The copy frees the buffer of a whole batch. A full queue drops, as a socket's does.
                        let _ = flow.try_send((part, Bytes::copy_from_slice(payload)));
                    }
                }
                None => {}
            }
        }
    }
}

/// One flow's use of a line.
#[derive(Debug)]
pub(super) struct Flow {
    pub(super) line: Arc<Line>,
    /// The counts that get its bytes besides those of the line.
    pub(super) counted: Option<Arc<Volume>>,
    udp: Option<u32>,
    /// The parts of datagrams that arrive after an `Opening::Flow`.
    pub(super) parts: Option<mpsc::Receiver<(Part, Bytes)>>,
}

impl Flow {
    /// Makes this a UDP flow whose datagrams travel beside the stream with this index.
    pub(super) fn expect_parts(&mut self, index: u32) {
        let (sender, receiver) = mpsc::channel(PARTS_QUEUED_MAX);
        self.line.state().udp.insert(index, sender);
        self.udp = Some(index);
        self.parts = Some(receiver);
    }

    fn count(&self, bytes: usize, direction: fn(&Volume) -> &AtomicU64) {
        for volume in self.counted.as_deref().into_iter().chain([&self.line.volume]) {
            direction(volume).fetch_add(bytes as u64, Relaxed);
        }
    }

    pub(super) fn count_received(&self, bytes: usize) {
        self.count(bytes, |volume| &volume.received);
    }

    /// Waits until the line's rate allows these bytes, and counts them.
    pub(super) async fn admit(&self, bytes: usize) {
        let wait = self.line.state().pace.admit(boot_now(), bytes);
        if wait > Micros::ZERO {
            tokio::time::sleep(wait.to_duration()).await;
        }
        self.count(bytes, |volume| &volume.sent);
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        let mut state = self.line.state();
        (state.flows, state.used_at) = (state.flows - 1, boot_now());
        if let Some(index) = self.udp {
            state.udp.remove(&index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_line_outlasts_the_loss_of_its_last_handshake_packet() {
        // At a round trip of 2 s the packet is repeated after 6 s, and the first ping is answered after 8 s.
        let answered = BootTime(0) + Micros::from_secs(8);
        assert_eq!(answered.since(first_answer_due(BootTime(0), Micros::from_secs(2))), Micros::ZERO);
    }
}
