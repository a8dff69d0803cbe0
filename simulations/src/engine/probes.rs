//! The way and the size of a connection's probes, as in `codeco_fabric::peers`. A first ping and its reply
//! are pulses. A repeated ping goes over QUIC, so a peer that has forgotten the connection resets it.

use codeco_protocol::gossip::Probe;

/// Overhead of a QUIC packet in bytes, including lower-layer headers. Also the size of an acknowledgement.
pub(crate) const PACKET: u64 = 58;
/// Size of a pulse in bytes, including lower-layer headers. It is not acknowledged.
const PULSE: u64 = 57;
/// Size of a probe inside a QUIC packet, in bytes.
const PROBE: u64 = 16;
/// Delay of a reset beyond that of the network, in microseconds. A closing endpoint repeats its close for a
/// while, so a reset does not overtake it (RFC 9000 §10.2).
pub(crate) const RESET_DELAY: u64 = 20_000;

/// One end of a connection's probes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProbeLane {
    is_unanswered: bool,
    /// True if the peer's last ping was a pulse. The reply goes the same way.
    was_pulse: bool,
}

impl ProbeLane {
    /// Notes a probe that leaves. Returns `true` if it is a pulse.
    pub(crate) fn on_send(&mut self, probe: Probe) -> bool {
        match probe {
            Probe::Ping { .. } => !std::mem::replace(&mut self.is_unanswered, true),
            Probe::Beat { .. } => true,
            _ => self.was_pulse,
        }
    }

    pub(crate) fn on_receive(&mut self, probe: Probe, is_pulse: bool) {
        match probe {
            Probe::Ping { .. } => self.was_pulse = is_pulse,
            Probe::Pong { .. } => self.is_unanswered = false,
            _ => {}
        }
    }
}

/// Returns the bytes that a probe costs.
pub(crate) fn probe_bytes(probe: Probe, is_pulse: bool) -> u64 {
    match probe {
        _ if is_pulse => PULSE,
        // A ping's acknowledgement travels with the pong.
        Probe::Ping { .. } => PACKET + PROBE,
        _ => 2 * PACKET + PROBE,
    }
}
