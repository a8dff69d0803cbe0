//! Membership: failure detection, signed facts, their spread by gossip, and network delays. No input or output.
//!
//! | module | concept |
//! |---|---|
//! | `ring` | [`Ring`]: failure detection, and the choice of members to stay connected to |
//! | `state` | [`OwnState`] and [`Views`]: each member writes its own facts; others hold views that carry their age |
//! | [`spread`] | the gossip sender of one connection, and its pacing |
//! | [`network`] | link estimates and Vivaldi coordinates |
//!
//! Time and randomness are arguments. The shell is `actors/src/fabric`; the simulator runs the same code.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod network;
mod ring;
pub mod spread;
mod state;

pub use ring::{MEMBERS_MAX, Ring, RingConfig, Shared};
pub use state::{OwnState, SealError, Sign, Signer, StateError, View, Views, verify};

use codeco_protocol::gossip::{Probe, Rumor};
use codeco_protocol::ids::{Identity, MemberId};

/// What is believed of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// Heard lately.
    Alive,
    /// Silent for longer than it should be.
    Suspect,
    /// Silent for so long that it counts as gone, until it is heard again.
    Dead,
    /// Said good-bye.
    Left,
}

/// How a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Parting {
    /// It broke.
    Lost,
    /// One of both ends has no use for it any more.
    Unneeded,
    /// The member said good-bye.
    Left,
}

/// What a membership is told.
#[derive(Debug, Clone, PartialEq)]
pub enum MembershipInput {
    /// Somebody has told of a member.
    Known(Identity),
    /// A connection to a member is up.
    Connected(Identity),
    /// It is gone.
    Disconnected {
        /// The member.
        member: MemberId,
        /// How it ended.
        parting: Parting,
    },
    /// A member that was to be dialled could not be reached.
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
    /// A member is to be forgotten.
    Forget(MemberId),
    /// Time has passed.
    Tick,
}

/// What a membership wants done.
#[derive(Debug, Clone, PartialEq)]
pub enum MembershipOutput {
    /// Send a probe over the member's connection, as a datagram.
    Send {
        /// The member.
        to: MemberId,
        /// The probe.
        probe: Probe,
    },
    /// Tell a member something, reliably and in order.
    Tell {
        /// The member.
        to: MemberId,
        /// What.
        rumor: Rumor,
    },
    /// Connect to a member, and say how it ended.
    Dial(Identity),
    /// The connection to a member is not needed any more.
    Drop(MemberId),
    /// The connection to a member is of an earlier life of it: nobody answers there. To be closed.
    Outlived(MemberId),
    /// A member is believed to be otherwise than before.
    Changed {
        /// The member.
        member: Identity,
        /// What is believed now.
        liveness: Liveness,
    },
    /// This member hears nobody (`true`), or somebody again.
    CutOff(bool),
}
