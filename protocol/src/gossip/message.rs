//! Wire messages of the gossip protocol.

use std::net::SocketAddr;

use bincode::{Decode, Encode};

use super::{Delta, DirectDelta, MapVersion, SealedDelta};
use crate::coordinate::Coordinate;
use crate::ids::{Identity, MemberId};
use crate::wire::WireMessage;

/// Identifies a life of a member, and counts the suspicions that the member has refuted in it by announcing
/// that it is alive. A higher value overrides all rumors about a lower one, like SWIM's incarnation number
/// (Das et al. 2002).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Life {
    /// Start time of the process; increases with each life.
    pub started: u64,
    /// Number of suspicions refuted in this life.
    pub refutations: u32,
}

/// A liveness or latency probe, or its reply. Sent as a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Probe {
    /// Requests a `Pong`.
    Ping {
        /// Distinguishes probes.
        sequence: u32,
        /// True if the sender has recently received a probe or reply from the receiver. Only then does the
        /// ping prove that the link works both ways.
        reverse_path_ok: bool,
        /// Digest of the sender's list of alive and dead members.
        view: u32,
    },
    /// The reply to a ping (SWIM's ack).
    Pong {
        /// Sequence number of the ping.
        sequence: u32,
        /// Digest of the sender's list of alive and dead members.
        view: u32,
    },
    /// Measures the round-trip time. Not used for failure detection.
    Echo {
        /// Distinguishes echoes; a peer cannot reply without having received it.
        nonce: u32,
    },
    /// The reply to an echo.
    Echoed {
        /// Nonce of the echo.
        nonce: u32,
    },
    /// Asks a peer outside the sender's cluster to ping no more often than this.
    Pace {
        /// The shortest interval between pings that the sender wishes, in milliseconds.
        period_ms: u32,
    },
    /// A sign of life that asks for no reply.
    Beat {
        /// Digest of the sender's list of alive and dead members.
        view: u32,
    },
}

impl WireMessage for Probe {
    const KIND: u16 = 48;
    const MAX_LEN: usize = 64;
    crate::codec!();
}

/// An address at which a member may be dialled. Only a hint: the certificate proves the peer's identity.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Hint {
    /// The member.
    pub identity: Identity,
    /// The address, or [`NOWHERE`] if the member is only reachable through a relay.
    pub address: SocketAddr,
}

/// Placeholder address of a member that cannot be dialled. A member without relay support fails to dial it
/// and retries later.
pub const NOWHERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 0);

impl Hint {
    /// Returns `true` if the address can be dialled.
    #[must_use]
    pub fn has_address(&self) -> bool {
        !self.address.ip().is_unspecified() && self.address.port() != 0
    }
}

/// Maximum number of entries in one member list; further entries go in another list.
pub const LIST_MAX: usize = 4_096;

/// A membership update. Each member forwards it once over every kept connection.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Rumor {
    /// An observer, one of the neighbours that probe a member, reports it as unresponsive or withdraws that
    /// report.
    Vote {
        /// The observer.
        observer: MemberId,
        /// The observed member.
        target: MemberId,
        /// The target's life that the vote refers to.
        life: Life,
        /// True if the target is unresponsive; false withdraws the vote.
        active: bool,
        /// Sequence number per observer and target; the highest wins.
        number: u64,
    },
    /// A member is alive.
    Alive {
        /// The member.
        member: Identity,
        /// Its current life.
        life: Life,
    },
    /// A member is reported dead. If it is alive, it refutes this.
    Accused {
        /// The member.
        member: MemberId,
        /// The life that the report refers to.
        life: Life,
    },
    /// A member left gracefully.
    Left {
        /// The member.
        member: MemberId,
        /// The life in which it left.
        life: Life,
    },
    /// All members that the sender considers dead. Not forwarded.
    Dead(Vec<(MemberId, Life)>),
    /// All members that the sender considers alive. Not forwarded.
    Living(Vec<(Identity, Life)>),
}

/// One message on a gossip stream.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum GossipMessage {
    /// Unsigned facts of the sender. Never sent and always refused; it keeps the later variants' numbers on
    /// the wire.
    State(Delta),
    /// Addresses of other members.
    Hints(Vec<Hint>),
    /// Membership updates.
    Rumors(Vec<Rumor>),
    /// Requests facts: names the sender's version of each member's map of facts, from which the receiver is
    /// to send.
    Have(Vec<(MemberId, MapVersion)>),
    /// Unsigned facts of another member. Never sent and always refused, like `State`.
    Relay {
        /// The member that owns the facts.
        owner: Identity,
        /// The changes.
        delta: Delta,
    },
    /// The sender's network coordinate. Not forwarded: members that probe the sender receive it directly.
    Point(Coordinate),
    /// Facts signed by their owner: the sender's own, or of another member of the cluster.
    Sealed(SealedDelta),
    /// The sender's versions of these cluster members' maps. A receiver that is behind may request the newer
    /// entries.
    Offer(Vec<(MemberId, MapVersion)>),
    /// Facts of the sender that only this receiver needs.
    Direct(DirectDelta),
    /// The number of other clusters about which the sender wants hints.
    WantSites(u32),
}

impl WireMessage for GossipMessage {
    const KIND: u16 = 49;
    const MAX_LEN: usize = 1 << 20;
    crate::codec!();
}
