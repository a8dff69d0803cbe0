//! QUIC between members: one UDP port and one endpoint per process, which dials and accepts.
//!
//! Every connection is mutually authenticated before the caller sees it. [`Transport::connect`] and
//! [`Transport::accept`] return [`PeerConnection`]s whose identity comes from a verified certificate.
//!
//! Both return only after the hello, a connection's first exchange. In TLS 1.3 the client finishes first and
//! learns of a rejected certificate only afterwards, so only the peer's answer proves acceptance.
//!
//! The same port also serves clients without a certificate, under a separate application protocol:
//! [`join_fleet`].
//!
//! Each stream starts with one byte that identifies its purpose ([`StreamKind`]). Every refusal is counted by
//! reason ([`TransportStats`]) and reported once ([`Refusal`]), and affects nothing else.
//!
//! | file | concept |
//! |---|---|
//! | `config` | limits, with defaults, reasons and cost |
//! | `endpoint` | bind, dial, close |
//! | `accept` | from an incoming packet to a connection or a refusal |
//! | `hello` | the first exchange of a connection |
//! | `connection` | an authenticated connection to a member |
//! | `join` | both sides of joining |
//! | `renew` | both sides of certificate renewal |
//! | `refusal` | reasons, counters, reports |
//! | `close` | reasons for closing a connection |
//! | `socket` | filters non-QUIC datagrams before quinn sees them |
//! | `impair` | fault injection for drills and tests |
//! | `relay` | relaying for members that cannot dial each other |
//! | `trunk` | connections for the traffic of channels, which outlive their paths |
//! | `lan` | this machine's addresses, and beacons on its network |
//! | `reach` | a UDP reachability check |
#![cfg_attr(test, allow(clippy::unwrap_used))]

// These are dependencies only for their features: see the workspace's Cargo.toml.
use byteorder as _;
use futures_io as _;

mod accept;
mod close;
mod config;
mod connection;
mod endpoint;
mod frames;
mod hello;
#[doc(hidden)]
pub mod hostile;
pub mod identity;
mod impair;
mod join;
mod lan;
mod pulse;
mod reach;
mod refusal;
mod relay;
mod renew;
mod socket;
mod stream;
pub mod tap;
mod trunk;

pub use close::CloseReason;
pub use config::{Limits, TransportConfig};
pub use connection::{ConnectionEnd, DatagramError, PeerConnection, StreamError};
pub use endpoint::{BindError, ConnectError, Transport};
pub use frames::{read_frame, write_frame};
pub use hello::{PROTOCOL_MAX, PROTOCOL_MIN};
pub use impair::{DELAY_MAX, ImpairError, Impairment, Peers, RULE_LIFE_MAX};
pub use join::{JoinConfig, JoinError, join_fleet, join_or_found};
pub use lan::{Beacon, BeaconTag, any_address_like, is_own_address, source_towards};
pub use quinn::{RecvStream, SendStream};
pub use reach::{ReachError, probe_udp};
pub use refusal::{Refusal, RefusalReason, TransportStats};
pub use relay::{RelayDrop, RelayError, RelayStats, Relaying, is_relayed};
pub use renew::RenewError;
pub use stream::StreamKind;
pub use trunk::{Path, PathStatus, Trunk, trunk_settings};
