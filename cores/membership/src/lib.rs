//! Membership: failure detection, signed facts, their spread by gossip, and network delays. No input or
//! output.
//!
//! | module | concept |
//! |---|---|
//! | `ring` | [`Ring`]: failure detection, and the choice of members to stay connected to |
//! | `state` | [`OwnState`] and [`Views`]: each member writes its own facts; others hold views that carry their age |
//! | [`sites`] | the choice of other clusters to stay connected to, and the addresses told to peers |
//! | [`spread`] | the gossip sender of one connection, and its pacing |
//! | [`network`] | link estimates and Vivaldi coordinates |
//!
//! Time and randomness are arguments. The shell is `actors/src/fabric`; the simulator runs the same code.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod network;
mod ring;
pub mod sites;
pub mod spread;
mod state;

pub use ring::{MEMBERS_MAX, Ring, RingConfig, SharedTopology};
pub use state::{
    Head, IsSigned, OwnState, SealError, Sign, Signer, StateError, View, Views, verify, verify_last,
};

use codeco_protocol::gossip::{Probe, Rumor};
use codeco_protocol::ids::{Identity, MemberId};

/// Liveness of a member, according to the local failure detector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// Recently responsive.
    Alive,
    /// Unresponsive for longer than expected.
    Suspect,
    /// Declared failed, until it is reachable again.
    Dead,
    /// Left gracefully.
    Left,
}

/// The reason why a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DisconnectReason {
    /// The connection broke.
    Lost,
    /// One end no longer needs the connection.
    Unneeded,
    /// The member left gracefully.
    Left,
}

/// Input to the membership core.
#[derive(Debug, Clone, PartialEq)]
pub enum MembershipInput {
    /// A member was discovered through another source.
    Discovered(Identity),
    /// A connection to a member is up.
    Connected(Identity),
    /// A connection to a member has ended.
    Disconnected {
        /// The member.
        member: MemberId,
        /// The reason.
        reason: DisconnectReason,
    },
    /// Dialling a member failed.
    DialFailed(MemberId),
    /// A probe arrived over the member's connection.
    Probe {
        /// The member.
        from: MemberId,
        /// The probe.
        probe: Probe,
    },
    /// A rumor arrived over the member's connection.
    Rumor {
        /// The member.
        from: MemberId,
        /// The rumor.
        rumor: Rumor,
    },
    /// A member has left a request unanswered, so it is probed at once.
    Doubt(MemberId),
    /// The leads of all clusters, for a hub; see [`Views::leads`].
    Leads(std::collections::BTreeSet<MemberId>),
    /// Remove a member from the membership list.
    Forget(MemberId),
    /// Time has passed.
    Tick,
}

/// An action requested by the membership core.
#[derive(Debug, Clone, PartialEq)]
pub enum MembershipOutput {
    /// Send a probe over the member's connection, as a datagram.
    Send {
        /// The member.
        to: MemberId,
        /// The probe.
        probe: Probe,
    },
    /// Send a rumor to a member, reliably and in order.
    SendRumor {
        /// The member.
        to: MemberId,
        /// The rumor.
        rumor: Rumor,
    },
    /// Connect to a member, and report the outcome as an input.
    Dial(Identity),
    /// The connection to a member is not needed any more.
    Drop(MemberId),
    /// Close the connection to a member: it leads to an earlier life and gets no answers.
    CloseStale(MemberId),
    /// Close the connection to a member and report it as lost: no probe is answered.
    TimedOut(MemberId),
    /// A member's liveness has changed.
    Changed {
        /// The member.
        member: Identity,
        /// The new liveness.
        liveness: Liveness,
    },
    /// This member has lost contact with all peers (`true`), or has regained contact (`false`).
    CutOff(bool),
}
