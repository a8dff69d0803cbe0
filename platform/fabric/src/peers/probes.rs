//! The probes of one connection. Beats, a first ping and its reply are pulses, which cost least. A repeated
//! ping goes over QUIC, which follows a changed address and learns of a peer's restart.
//!
//! QUIC takes no round-trip samples from pulses. So a pulse that is much slower or faster than QUIC's estimate
//! starts a series of echoes, which ends when the estimate has caught up.

use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire;
use codeco_transport::{PeerConnection, RefusalReason};
use parking_lot::{Mutex, MutexGuard};

use super::budget::Budget;
use super::links::LinksMessage;
use super::shared_state::SharedState;
use crate::clock::boot_now;
use crate::supervision::ChildRef;

/// Probes accepted from one peer per second; a well-behaved peer sends only a few.
const PROBES_PER_SECOND: u64 = 200;
/// A round trip deviates if it differs from the estimate by more than this, and by more than a quarter.
const DEVIATION_MIN: Duration = Duration::from_millis(3);
/// Largest deviation that is put down to noise, once an echo has refuted one.
const NOISE_MAX: Duration = Duration::from_millis(20);
/// Maximum number of echoes in a series. Each moves the estimate by an eighth (RFC 9002 §5.3).
const SERIES_MAX: u32 = 24;
/// Pause between series. It doubles while they recur, as on a busy machine.
const SERIES_PAUSE: Backoff = Backoff { first: Micros::from_secs(2), max: Micros::from_secs(64) };
/// Marks the nonces of a series, whose other bits count its echoes.
const SERIES_NONCE: u32 = 0xffff_ff00;

/// The state that the sender and the receiver of a connection's probes share.
#[derive(Debug, Default)]
pub(super) struct ProbeLane(Mutex<Lane>);

#[derive(Debug, Default)]
struct Lane {
    /// The sequence number and send time of a ping that is not answered yet.
    unanswered: Option<(u32, BootTime)>,
    /// True if the peer's last ping was a pulse. The reply goes the same way.
    was_pulse: bool,
    /// The send time of the last echo of a series.
    echo_sent: Option<BootTime>,
    /// True if the round trip that started the series was above the estimate.
    is_rising: bool,
    /// The deviation that started the last series.
    deviation: Duration,
    /// A pulse that deviates by less starts no series. A hub's pulses leave in bursts and so queue in the hub.
    noise: Duration,
    /// The start of the last series, and the pause before the next.
    last_series: Option<(BootTime, Micros)>,
}

impl ProbeLane {
    fn lock(&self) -> MutexGuard<'_, Lane> {
        self.0.lock()
    }

    /// Notes a probe that arrived, and returns the echo to send if QUIC's `estimate` seems outdated.
    fn on_probe(&self, now: BootTime, probe: Probe, is_pulse: bool, estimate: Duration) -> Option<Probe> {
        let mut lane = self.lock();
        let (sent, count) = match probe {
            Probe::Ping { .. } => {
                lane.was_pulse = is_pulse;
                return None;
            }
            Probe::Pong { sequence, .. } => {
                (lane.unanswered.take().filter(|(sent, _)| is_pulse && *sent == sequence)?.1, 0)
            }
            Probe::Echoed { nonce } if nonce >= SERIES_NONCE => {
                (lane.echo_sent.take()?, nonce - SERIES_NONCE + 1)
            }
            _ => return None,
        };
        let round_trip = Duration::from_micros(now.since(sent).0);
        let deviation = round_trip.abs_diff(estimate);
        // A series goes on to a closer match than starts one, or the next pulse would start another.
        let tolerance = if count == 0 { lane.noise.max(estimate / 4) } else { estimate / 8 };
        let is_close = deviation <= DEVIATION_MIN.max(tolerance);
        if count == 1 {
            lane.noise = if is_close { (3 * lane.deviation).min(NOISE_MAX) } else { Duration::ZERO };
        }
        if is_close || count >= SERIES_MAX {
            return None;
        }
        if count == 0 {
            let pause = match lane.last_series {
                Some((at, pause)) if now.since(at) < pause => return None,
                Some((at, pause)) if now.since(at).0 < 2 * pause.0 => SERIES_PAUSE.after(pause),
                _ => SERIES_PAUSE.first,
            };
            (lane.last_series, lane.is_rising) = (Some((now, pause)), round_trip > estimate);
            lane.deviation = deviation;
        } else if lane.is_rising != (round_trip > estimate) {
            // Round trips on both sides of the estimate are jitter.
            return None;
        }
        lane.echo_sent = Some(now);
        Some(Probe::Echo { nonce: SERIES_NONCE + count })
    }
}

/// Receives this peer's probes, within a rate limit.
pub(super) async fn receive(
    shared_state: Arc<SharedState>,
    connection: Arc<PeerConnection>,
    lane: Arc<ProbeLane>,
    links: ChildRef<LinksMessage>,
) {
    let from = connection.identity().id;
    // A budget is a token bucket; its arguments are the rate and the largest burst.
    let mut budget = Budget::new(PROBES_PER_SECOND, 2 * PROBES_PER_SECOND);
    loop {
        let (decoded, is_pulse) = tokio::select! {
            pulse = connection.read_pulse() => (wire::decode::<Probe>(&pulse), true),
            datagram = connection.read_datagram() => match datagram {
                Ok(datagram) => (wire::decode::<Probe>(&datagram), false),
                Err(_) => return,
            },
        };
        let now = boot_now();
        if !budget.try_consume(now, 1) {
            if budget.should_report() {
                connection
                    .record_refusal(RefusalReason::Flood, "more probes than a member sends are dropped");
            }
            continue;
        }
        let probe = match decoded {
            Ok(probe) => probe,
            Err(error) => {
                tracing::debug!(peer = %connection.identity(), %error, "datagram cannot be read");
                continue;
            }
        };
        if let Some(echo) = lane.on_probe(now, probe, is_pulse, connection.rtt())
            && !shared_state.is_crowded()
        {
            send_on(&connection, echo);
        }
        match probe {
            // Reply directly, so that the peer's measurement includes no queueing in this process.
            Probe::Echo { nonce } => send_on(&connection, Probe::Echoed { nonce }),
            Probe::Echoed { nonce } => shared_state.on_echo_reply(from, nonce, now),
            // Dropping a probe on a full mailbox is equivalent to packet loss.
            probe => drop(links.try_send(LinksMessage::Probe { from, probe })),
        }
    }
}

/// Sends a probe of the failure detector. A failure to send is treated like packet loss.
pub(super) fn send(shared_state: &SharedState, to: MemberId, probe: Probe) {
    let links = shared_state.links();
    let Some(linked) = links.get(&to) else { return };
    let as_pulse = match probe {
        Probe::Ping { sequence, .. } => {
            linked.probes.lock().unanswered.replace((sequence, boot_now())).is_none()
        }
        Probe::Beat { .. } => true,
        _ => linked.probes.lock().was_pulse,
    };
    shared_state.sent.count_probe();
    if !(as_pulse && wire::encode(&probe).is_ok_and(|bytes| linked.connection.send_pulse(&bytes))) {
        send_on(&linked.connection, probe);
    }
}

/// Sends a probe as a QUIC datagram.
pub(super) fn send_on(connection: &PeerConnection, probe: Probe) {
    if let Ok(bytes) = wire::encode(&probe)
        && let Err(error) = connection.send_datagram(bytes.into())
    {
        tracing::debug!(peer = %connection.identity(), %error, "probe not sent");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers a pulse and all echoes after `round_trip` ms. Returns their number and QUIC's last estimate.
    fn series(mut estimate: Duration, round_trip: u64) -> (u32, Duration) {
        let (lane, mut now) = (ProbeLane::default(), BootTime(0));
        lane.lock().unanswered = Some((1, now));
        let (mut reply, mut echoes) = (Probe::Pong { sequence: 1, view: 0 }, 0);
        loop {
            now = now + Micros::from_millis(round_trip);
            let Some(Probe::Echo { nonce }) = lane.on_probe(now, reply, echoes == 0, estimate) else {
                return (echoes, estimate);
            };
            estimate = (estimate * 7 + Duration::from_millis(round_trip)) / 8;
            (reply, echoes) = (Probe::Echoed { nonce }, echoes + 1);
        }
    }

    #[test]
    fn changed_delay_is_measured_by_a_bounded_series_and_a_steady_one_by_none() {
        assert_eq!(series(Duration::from_millis(40), 44).0, 0);
        let (echoes, estimate) = series(Duration::from_millis(1), 80);
        assert!(echoes <= SERIES_MAX && estimate.as_millis() > 70, "{echoes} echoes, {estimate:?}");
        assert_eq!(series(Duration::from_secs(2), 1).0, SERIES_MAX);
    }

    #[test]
    fn deviation_that_an_echo_has_refuted_starts_no_further_series_but_a_large_one_does() {
        let (lane, estimate) = (ProbeLane::default(), Duration::from_millis(1));
        let pulse = |second: u64, round_trip: u64| {
            let sent = BootTime(0) + Micros::from_secs(second);
            lane.lock().unanswered = Some((1, sent));
            let now = sent + Micros::from_millis(round_trip);
            let echo = lane.on_probe(now, Probe::Pong { sequence: 1, view: 0 }, true, estimate);
            lane.on_probe(
                now + Micros::from_millis(1),
                Probe::Echoed { nonce: SERIES_NONCE },
                false,
                estimate,
            );
            echo.is_some()
        };
        assert_eq!([pulse(0, 6), pulse(6, 9), pulse(12, 6), pulse(18, 30)], [true, false, false, true]);
    }
}
