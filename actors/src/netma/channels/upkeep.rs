//! The periodic work on all lines: pings, shares of the links, and closing. It runs only while there are lines.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use codeco_fabric::clock::boot_now;
use codeco_membership::{Liveness, View};
use codeco_protocol::channels::Datagram;
use codeco_protocol::gossip::{Fact, FactKey, UplinkFact};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};

use super::Channels;
use super::line::{Line, Reservation};
use super::shares::{Claim, allot, unreserved};

/// Interval between the pings of a busy line. A path is given up after four.
const TICK: Micros = Micros::from_millis(120);
/// Interval between the pings of other lines.
const TICK_IDLE: Micros = Micros::from_millis(480);
/// Time for which a line counts as busy after its last byte, besides four round trips.
const BUSY_FOR: Micros = Micros::from_secs(2);
/// Time for which a reservation outlasts its last flow, so that short connections find the link free.
const RESERVED_FOR: Micros = Micros::from_secs(5);
/// Time without a flow after which a line is closed.
const CLOSE_AFTER: Micros = Micros::from_secs(60);
/// Unused rate that a line may catch up on: a burst of video frames with a reservation, else a late timer.
const CREDIT: (Micros, Micros) = (Micros::from_millis(100), Micros::from_millis(3));
/// Bounds of the number of streams that the other end may open.
const STREAMS: (u32, u32) = (64, 8_192);
/// Interval between readings of the other nodes' use of the uplink.
const UPLINK_INTERVAL: Micros = Micros::from_millis(500);

/// A line in one round. Pairs are for sending and for receiving.
struct Entry {
    line: Arc<Line>,
    is_busy: bool,
    is_foreign: bool,
    reserved: BitsPerSecond,
    used: [BitsPerSecond; 2],
    allowed: [Option<BitsPerSecond>; 2],
}

/// The use that nodes make of the uplink.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct UplinkUse {
    reserved: BitsPerSecond,
    busy_nodes: u64,
}

impl Channels {
    /// Tends the lines whenever there are any. Never returns.
    pub(super) async fn keep_up(self: Arc<Self>) {
        loop {
            self.keep_up_open_lines().await;
            self.line_opened.notified().await;
        }
    }

    async fn keep_up_open_lines(&self) {
        let (mut last, mut others, mut others_at) = (boot_now(), UplinkUse::default(), BootTime(0));
        while let Some(lines) = self.lines_or_rest() {
            let now = boot_now();
            if self.capacities.uplink.is_some() && now.since(others_at) >= UPLINK_INTERVAL {
                (others, others_at) = (self.uplink_use_of_others(), now);
            }
            let mut entries = self.survey(lines, now, now.since(std::mem::replace(&mut last, now)));
            self.divide(&mut entries, others);
            entries.iter().for_each(|entry| self.tend(entry, now));
            let tick = if entries.iter().any(|entry| entry.is_busy) { TICK } else { TICK_IDLE };
            drop(entries);
            tokio::time::sleep(tick.to_duration()).await;
        }
        self.publish_uplink_use(UplinkFact::default());
    }

    fn survey(&self, lines: Vec<Arc<Line>>, now: BootTime, elapsed: Micros) -> Vec<Entry> {
        // A channel's reservation is divided among its lines.
        let (mut sharers, mut reservations) = (BTreeMap::<Reservation, u64>::new(), Vec::new());
        let mut entries = Vec::new();
        for line in lines {
            let bytes = [&line.volume.sent, &line.volume.received].map(|bytes| bytes.swap(0, Relaxed));
            let (status, mut state) = (line.trunk.status(), line.state());
            if bytes != [0, 0] || status.current.is_none() {
                state.busy_at = now;
            }
            if state.flows == 0 && now.since(state.used_at) >= RESERVED_FOR {
                state.reserved = None;
            }
            if let Some((channel, _)) = &state.reserved {
                *sharers.entry(channel.clone()).or_default() += 1;
            }
            reservations.push(state.reserved.clone());
            let busy_for = BUSY_FOR + Micros(status.round_trip.unwrap_or_default().0.saturating_mul(4));
            let is_busy = now.since(state.busy_at) < busy_for;
            drop(state);
            entries.push(Entry {
                is_busy,
                is_foreign: line.trunk.peer().cluster() != self.shared_state().own.cluster(),
                reserved: BitsPerSecond::ZERO,
                used: bytes
                    .map(|bytes| BitsPerSecond(bytes.saturating_mul(8_000_000) / elapsed.0.max(TICK.0))),
                allowed: [None; 2],
                line,
            });
        }
        for (entry, reservation) in entries.iter_mut().zip(reservations) {
            let share = reservation.and_then(|(channel, rate)| Some(rate.0 / sharers.get(&channel)?));
            entry.reserved = BitsPerSecond(share.unwrap_or(0));
        }
        entries
    }

    /// Divides the node's link and its part of the uplink, where a reservation is in use.
    fn divide(&self, entries: &mut [Entry], others: UplinkUse) {
        let reserved: BitsPerSecond = entries.iter().map(|entry| entry.reserved).sum();
        if let Some(capacity) = self.capacities.link.filter(|_| reserved.0 > 0) {
            limit(entries.iter_mut().collect(), unreserved(capacity, reserved));
        }
        let Some(capacity) = self.capacities.uplink else { return };
        let foreign: Vec<_> = entries.iter_mut().filter(|entry| entry.is_foreign).collect();
        let own: BitsPerSecond = foreign.iter().map(|entry| entry.reserved).sum();
        let is_contended = (own + others.reserved).0 > 0;
        // A node whose traffic fits its reservations leaves the rest to others.
        let exceeds = |entry: &&mut Entry| entry.used.iter().any(|used| used.0 / 3 > entry.reserved.0 / 2);
        let wants_more = |entry: &&mut Entry| exceeds(entry) || (entry.is_busy && entry.reserved.0 == 0);
        let is_busy = is_contended && foreign.iter().any(wants_more);
        self.publish_uplink_use(UplinkFact { reserved: own, is_busy });
        if is_contended {
            let rest = unreserved(capacity, own + others.reserved);
            limit(foreign, BitsPerSecond(rest.0 / (others.busy_nodes + 1)));
        }
    }

    fn publish_uplink_use(&self, own: UplinkFact) {
        self.shared_state().publish(|state| {
            if own == UplinkFact::default() {
                state.remove(&FactKey::Uplink);
            } else {
                state.set(&FactKey::Uplink, Fact::Uplink(own));
            }
        });
    }

    fn uplink_use_of_others(&self) -> UplinkUse {
        let shared_state = self.shared_state();
        let use_of = |view: &View| {
            let uplink = view.uplink()?;
            let is_alive = shared_state.liveness(view.identity.id) == Some(Liveness::Alive);
            (is_alive && view.identity.cluster() == shared_state.own.cluster()).then_some(uplink)
        };
        shared_state.with_views(|views| {
            views.iter().filter_map(use_of).fold(UplinkUse::default(), |sum, node| UplinkUse {
                reserved: sum.reserved + node.reserved,
                busy_nodes: sum.busy_nodes + u64::from(node.is_busy),
            })
        })
    }

    fn tend(&self, entry: &Entry, now: BootTime) {
        let (trunk, round_trip) = (&entry.line.trunk, entry.line.trunk.status().round_trip);
        let mut state = entry.line.state();
        let rate = entry.allowed[0].into_iter().chain(state.allowed).min();
        (state.pace.rate, state.pace.credit) = (rate, if entry.reserved.0 > 0 { CREDIT.0 } else { CREDIT.1 });
        let is_due = entry.is_busy || now.since(state.probed_at) >= TICK_IDLE;
        if is_due {
            state.probed_at = now;
        }
        let (flows, agent) = (state.flows, state.agent.clone());
        // The dialling side closes first, so that no flow is begun on a trunk that its other end has closed.
        let unused_max =
            if trunk.quic().side().is_client() { CLOSE_AFTER } else { CLOSE_AFTER + CLOSE_AFTER };
        let is_unused = flows == 0 && now.since(state.used_at) >= unused_max;
        drop(state);
        if is_unused || self.shared_state().transport.trust().revoked(trunk.chain()).is_some() {
            return trunk.quic().close(0_u32.into(), b"");
        }
        // Loss does not slow a reservation down, and bytes that have queued up do not leave faster than allowed.
        // The receiver may hold its acknowledgement back for a few milliseconds.
        let in_flight = |rate: BitsPerSecond, span: Micros| rate.0 / 8_000 * (span.0 + 5_000) / 1_000;
        let least = round_trip.map_or(0, |span| in_flight(entry.reserved, span).saturating_mul(2));
        trunk
            .bound_window(least, rate.zip(round_trip).map_or(u64::MAX, |(rate, span)| in_flight(rate, span)));
        trunk
            .quic()
            .set_max_concurrent_bi_streams((flows.saturating_mul(4)).clamp(STREAMS.0, STREAMS.1).into());
        if is_due {
            trunk.offer(&self.paths_to(trunk.peer(), agent.as_ref()));
            trunk.probe();
        }
        if entry.is_busy {
            // The acknowledgement of this datagram also reveals what was lost before it.
            trunk.open_window();
            let _ = trunk.quic().send_datagram(Datagram::Allowance(entry.allowed[1]).write().into());
        }
    }
}

/// Holds lines that share a link to their parts of it, in both directions.
fn limit(mut entries: Vec<&mut Entry>, unreserved: BitsPerSecond) {
    for direction in 0..2 {
        let claim = |entry: &&mut Entry| Claim { reserved: entry.reserved, used: entry.used[direction] };
        let shares = allot(unreserved, &entries.iter().map(claim).collect::<Vec<_>>());
        for (entry, share) in entries.iter_mut().zip(shares) {
            let allowed = &mut entry.allowed[direction];
            *allowed = Some(allowed.map_or(share, |allowed| allowed.min(share)));
        }
    }
}
