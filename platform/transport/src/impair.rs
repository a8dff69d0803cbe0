//! Network fault injection, for tests and for drills in a running fleet: cuts, loss and delay. A rule applies
//! such faults to some peers for a limited time. Injection has no effect and no cost unless the process was
//! started with faults enabled.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bincode::{Decode, Encode};
use codeco_protocol::units::Micros;
use parking_lot::{Mutex, MutexGuard};
use quinn::AsyncUdpSocket;
use quinn::udp::Transmit;

/// Maximum number of active rules.
pub(super) const RULES_MAX: usize = 64;
/// Maximum number of addresses in one rule.
pub(super) const ADDRESSES_MAX: usize = 1_024;
/// Longest delay, jitter included.
pub const DELAY_MAX: Micros = Micros::from_secs(10);
/// Maximum lifetime of a rule, so that a forgotten drill ends by itself.
pub const RULE_LIFE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of delayed packets. Further packets are dropped, as in a router.
const DELAYED_PACKETS_MAX: usize = 16_384;
const MILLION: u32 = 1_000_000;

/// The peers that a rule applies to.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Peers {
    /// All peers.
    All,
    /// Only these addresses.
    Only(Vec<SocketAddr>),
    /// All peers except these addresses.
    AllBut(Vec<SocketAddr>),
}

/// The faults applied to packets between this process and its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct Impairment {
    /// True to drop all incoming packets.
    pub cut_inbound: bool,
    /// True to drop all outgoing packets.
    pub cut_outbound: bool,
    /// Packets lost per million, in each direction.
    pub loss_per_million: u32,
    /// Delay added to outgoing packets.
    pub delay: Micros,
    /// Maximum random extra delay, which reorders packets.
    pub jitter: Micros,
}

/// The reason why a rule was rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ImpairError {
    /// The process was not started with faults enabled.
    #[error("faults are not enabled on this member; start it with --faults")]
    Disabled,
    /// A value out of its range.
    #[error("{field}: found {found}, expected {expected}")]
    Invalid {
        /// Name of the field.
        field: &'static str,
        /// The value found.
        found: String,
        /// Description of a valid value.
        expected: String,
    },
}

impl Impairment {
    /// A cut in both directions.
    pub const CUT: Self = Self {
        cut_inbound: true,
        cut_outbound: true,
        loss_per_million: 0,
        delay: Micros(0),
        jitter: Micros(0),
    };

    /// Validates a rule, regardless of whether faults are enabled.
    ///
    /// # Errors
    /// [`ImpairError::Invalid`].
    pub fn check(&self, peers: &Peers, duration: Duration) -> Result<(), ImpairError> {
        let invalid =
            |field, found: String, expected: String| Err(ImpairError::Invalid { field, found, expected });
        if self.loss_per_million > MILLION {
            return invalid(
                "loss",
                self.loss_per_million.to_string(),
                format!("0 to {MILLION} of a million"),
            );
        }
        let total_delay = self.delay.0.saturating_add(self.jitter.0);
        if total_delay > DELAY_MAX.0 {
            return invalid(
                "delay",
                format!("{total_delay} µs with jitter"),
                format!("at most {} µs", DELAY_MAX.0),
            );
        }
        if duration.is_zero() || duration > RULE_LIFE_MAX {
            return invalid("for", format!("{} s", duration.as_secs()), "above 0 s, at most a day".into());
        }
        match peers {
            Peers::Only(list) | Peers::AllBut(list) if list.len() > ADDRESSES_MAX => {
                invalid("peers", list.len().to_string(), format!("at most {ADDRESSES_MAX}"))
            }
            _ => Ok(()),
        }
    }
}

impl Peers {
    fn contains(&self, peer: SocketAddr) -> bool {
        match self {
            Self::All => true,
            Self::Only(list) => list.contains(&peer),
            Self::AllBut(list) => !list.contains(&peer),
        }
    }
}

#[derive(Debug)]
struct Rule {
    peers: Peers,
    impairment: Impairment,
    until: Instant,
}

/// The action to take on one packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PacketAction {
    Pass,
    Drop,
    Delay(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    In,
    Out,
}

#[derive(Debug)]
struct State {
    rules: Vec<Rule>,
    rng: fastrand::Rng,
}

impl State {
    /// Applies all rules for `peer`: any of them can drop the packet, and their delays add up.
    fn action_for(&mut self, peer: SocketAddr, direction: Direction, now: Instant) -> PacketAction {
        self.rules.retain(|rule| rule.until > now);
        let mut delay = Micros(0);
        for Rule { impairment, .. } in self.rules.iter().filter(|rule| rule.peers.contains(peer)) {
            let cut =
                if direction == Direction::In { impairment.cut_inbound } else { impairment.cut_outbound };
            if cut || self.rng.u32(0..MILLION) < impairment.loss_per_million {
                return PacketAction::Drop;
            }
            if direction == Direction::Out {
                delay = Micros(delay.0 + impairment.delay.0 + self.rng.u64(0..=impairment.jitter.0));
            }
        }
        if delay.0 == 0 {
            PacketAction::Pass
        } else {
            PacketAction::Delay(Duration::from_micros(delay.0.min(DELAY_MAX.0)))
        }
    }
}

/// The rules of one endpoint.
#[derive(Debug)]
pub(super) struct Impairments {
    enabled: bool,
    // Lets packets skip the lock while there are no rules.
    has_rules: AtomicBool,
    delayed_packets: Arc<AtomicUsize>,
    state: Mutex<State>,
}

impl Impairments {
    /// Creates an empty rule set, which accepts rules only if `enabled`. `seed` determines which packets are
    /// lost.
    pub(super) fn new(enabled: bool, seed: u64) -> Arc<Self> {
        Arc::new(Self {
            enabled,
            has_rules: AtomicBool::new(false),
            delayed_packets: Arc::default(),
            state: Mutex::new(State { rules: Vec::new(), rng: fastrand::Rng::with_seed(seed) }),
        })
    }

    pub(super) fn enabled(&self) -> bool {
        self.enabled
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a rule that ends by itself after `duration`.
    pub(super) fn add(
        &self,
        peers: Peers,
        impairment: Impairment,
        duration: Duration,
    ) -> Result<(), ImpairError> {
        if !self.enabled {
            return Err(ImpairError::Disabled);
        }
        impairment.check(&peers, duration)?;
        let mut state = self.state();
        if state.rules.len() >= RULES_MAX {
            return Err(ImpairError::Invalid {
                field: "rules",
                found: format!("{RULES_MAX} already"),
                expected: "fewer: heal first".into(),
            });
        }
        state.rules.push(Rule { peers, impairment, until: Instant::now() + duration });
        self.has_rules.store(true, Ordering::Release);
        Ok(())
    }

    /// Removes all rules and returns their number.
    pub(super) fn heal(&self) -> usize {
        let mut state = self.state();
        self.has_rules.store(false, Ordering::Release);
        let now = Instant::now();
        std::mem::take(&mut state.rules).iter().filter(|rule| rule.until > now).count()
    }

    fn action_for(&self, peer: SocketAddr, direction: Direction) -> PacketAction {
        if !self.has_rules.load(Ordering::Acquire) {
            return PacketAction::Pass;
        }
        let mut state = self.state();
        let action = state.action_for(peer, direction, Instant::now());
        if state.rules.is_empty() {
            self.has_rules.store(false, Ordering::Release);
        }
        action
    }

    /// Returns `true` if a packet from `peer` should be dropped.
    pub(super) fn drops_inbound(&self, peer: SocketAddr) -> bool {
        self.action_for(peer, Direction::In) == PacketAction::Drop
    }

    /// Returns `true` if a packet to `peer` should be dropped.
    pub(super) fn drops_outbound(&self, peer: SocketAddr) -> bool {
        self.action_for(peer, Direction::Out) == PacketAction::Drop
    }

    /// Drops or delays an outgoing packet if a rule requires it, and then returns `true`. Must be called
    /// inside a tokio runtime.
    pub(super) fn intercept(&self, socket: &Arc<dyn AsyncUdpSocket>, transmit: &Transmit<'_>) -> bool {
        let wait = match self.action_for(transmit.destination, Direction::Out) {
            PacketAction::Pass => return false,
            PacketAction::Drop => return true,
            PacketAction::Delay(wait) => wait,
        };
        if self.delayed_packets.fetch_add(1, Ordering::Relaxed) >= DELAYED_PACKETS_MAX {
            self.delayed_packets.fetch_sub(1, Ordering::Relaxed);
            return true;
        }
        let (socket, waiting) = (Arc::clone(socket), Arc::clone(&self.delayed_packets));
        let Transmit { destination, ecn, segment_size, src_ip, contents } = *transmit;
        let contents = contents.to_vec();
        tokio::spawn(async move {
            tokio::time::sleep(wait).await;
            // If the socket is full the packet is lost, and QUIC retransmits as needed.
            let _ =
                socket.try_send(&Transmit { destination, ecn, segment_size, src_ip, contents: &contents });
            waiting.fetch_sub(1, Ordering::Relaxed);
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);
    const B: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 2);
    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn cut_affects_only_its_peers_until_healed() {
        // Faults are enabled, and the seed is 1.
        let net = Impairments::new(true, 1);
        net.add(Peers::AllBut(vec![A]), Impairment::CUT, MINUTE).unwrap();
        assert!(net.drops_inbound(B) && !net.drops_inbound(A));
        assert_eq!(net.action_for(B, Direction::Out), PacketAction::Drop);
        assert_eq!(net.heal(), 1);
        assert!(!net.drops_inbound(B));
    }

    #[test]
    fn cut_of_one_direction_lets_the_other_pass() {
        let net = Impairments::new(true, 1);
        let inbound_only = Impairment { cut_inbound: true, ..Impairment::default() };
        net.add(Peers::Only(vec![B]), inbound_only, MINUTE).unwrap();
        assert!(net.drops_inbound(B));
        assert_eq!(net.action_for(B, Direction::Out), PacketAction::Pass);
    }

    #[test]
    fn loss_is_near_its_rate_and_the_same_for_a_seed() {
        let lost = |seed| {
            let net = Impairments::new(true, seed);
            let lossy = Impairment { loss_per_million: 100_000, ..Impairment::default() };
            net.add(Peers::All, lossy, MINUTE).unwrap();
            (0..10_000).filter(|_| net.drops_inbound(A)).collect::<Vec<_>>()
        };
        assert_eq!(lost(7), lost(7));
        assert_ne!(lost(7), lost(8));
        assert!((900..1_100).contains(&lost(7).len()), "{}", lost(7).len());
    }

    #[test]
    fn rule_ends_by_itself() {
        let net = Impairments::new(true, 1);
        net.add(Peers::All, Impairment::CUT, MINUTE).unwrap();
        let later = Instant::now() + MINUTE;
        assert_eq!(net.state().action_for(A, Direction::In, later), PacketAction::Pass);
        assert!(net.state().rules.is_empty());
    }

    #[test]
    fn rule_out_of_range_or_without_permission_is_refused() {
        let refused = |impairment: Impairment, duration| {
            Impairments::new(true, 1).add(Peers::All, impairment, duration).unwrap_err()
        };
        let loss = Impairment { loss_per_million: MILLION + 1, ..Impairment::default() };
        assert_eq!(
            refused(loss, MINUTE).to_string(),
            "loss: found 1000001, expected 0 to 1000000 of a million"
        );
        let late = Impairment { delay: DELAY_MAX, jitter: Micros(1), ..Impairment::default() };
        assert!(refused(late, MINUTE).to_string().starts_with("delay: found 10000001 µs"));
        assert!(refused(Impairment::CUT, Duration::ZERO).to_string().starts_with("for: found 0 s"));
        let disabled = Impairments::new(false, 1).add(Peers::All, Impairment::CUT, MINUTE);
        assert_eq!(disabled, Err(ImpairError::Disabled));
    }
}
