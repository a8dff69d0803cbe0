//! The events of a simulated fleet. `host`, `peer`, `from` and `to` are indices of machines.

use codeco_membership::DisconnectReason;
use codeco_protocol::gossip::{GossipMessage, Probe};
use codeco_protocol::messages::ControlMessage;

use super::scenario::Act;
use super::world::Core;
use crate::operations::ProcessEvent;

/// An event at one point in true time. The fields `life`, `boot` and `link` name the process, boot or
/// connection that it is for, so that it is ignored if that has ended.
#[derive(Debug)]
pub(crate) enum Event {
    // A tick of the membership core. The next three are ticks of the other cores.
    Ring {
        host: usize,
        life: u64,
    },
    Ledger {
        host: usize,
        life: u64,
    },
    Elector {
        host: usize,
        life: u64,
    },
    Home {
        host: usize,
        life: u64,
    },
    /// A process reconciles with its views of other members.
    Reconcile {
        host: usize,
        life: u64,
    },
    /// A home gets the process's view of the fleet.
    FeedHome {
        host: usize,
        life: u64,
    },
    /// A process tells its peers of changed addresses.
    SendHints {
        host: usize,
        life: u64,
    },
    /// A process flushes its published facts to its peers.
    FlushFacts {
        host: usize,
        life: u64,
    },
    /// A process samples the network statistics of its connections.
    Measure {
        host: usize,
        life: u64,
    },
    SendGossip {
        host: usize,
        peer: usize,
        link: u64,
    },
    Probe {
        to: usize,
        from: usize,
        link: u64,
        probe: Probe,
        is_pulse: bool,
    },
    Gossip {
        to: usize,
        from: usize,
        link: u64,
        /// Position in its stream.
        number: u32,
        message: Box<GossipMessage>,
    },
    Control {
        to: usize,
        from: usize,
        messages: Vec<ControlMessage>,
    },
    Connect {
        from: usize,
        to: usize,
        life: u64,
    },
    /// A new connection begins to carry control messages.
    SessionUp {
        host: usize,
    },
    DialFailed {
        host: usize,
        to: usize,
        life: u64,
    },
    /// The peer has closed or reset a connection.
    Lost {
        host: usize,
        peer: usize,
        link: u64,
        reason: DisconnectReason,
    },
    /// A call over a connection has timed out.
    Doubt {
        host: usize,
        peer: usize,
        link: u64,
    },
    Start {
        host: usize,
        life: u64,
    },
    /// A failed core is restarted.
    RestartCore {
        host: usize,
        life: u64,
        core: Core,
    },
    /// A slow disk finishes syncing a core's records.
    Synced {
        host: usize,
        life: u64,
        core: Core,
    },
    Process {
        host: usize,
        boot: u64,
        event: ProcessEvent,
    },
    // A fault, a user request or an operator command.
    Act(Box<Act>),
    Heal {
        cut: u64,
    },
    /// An operator releases the brake of a lead.
    ReleaseBrake {
        host: usize,
        life: u64,
    },
    /// The periodic tasks of all processes run, with drawn manifests.
    Routines,
    FaultsEnd,
    SampleKpis,
    // Convergence is checked.
    Inspect,
}

impl Event {
    /// Returns the machine whose pause delays this event, if any.
    pub(super) fn target_machine(&self) -> Option<usize> {
        match self {
            Self::Ring { host, .. }
            | Self::Ledger { host, .. }
            | Self::Elector { host, .. }
            | Self::Home { host, .. }
            | Self::Reconcile { host, .. }
            | Self::FeedHome { host, .. }
            | Self::SendHints { host, .. }
            | Self::Doubt { host, .. }
            | Self::FlushFacts { host, .. }
            | Self::Measure { host, .. }
            | Self::SendGossip { host, .. }
            | Self::RestartCore { host, .. }
            | Self::Synced { host, .. }
            | Self::DialFailed { host, .. }
            | Self::Lost { host, .. } => Some(*host),
            Self::Probe { to, .. }
            | Self::Gossip { to, .. }
            | Self::Control { to, .. }
            | Self::Connect { to, .. } => Some(*to),
            _ => None,
        }
    }

    /// Returns the event's category, for profiles.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Ring { .. } => "membership looks at the time",
            Self::Ledger { .. } => "ledgers look at the time",
            Self::Elector { .. } => "electors look at the time",
            Self::Home { .. } => "homes look at the time",
            Self::Reconcile { .. } | Self::FeedHome { .. } => "what is known of others is looked at",
            Self::FlushFacts { .. } | Self::SendHints { .. } | Self::SendGossip { .. } => "gossip is said",
            Self::Probe { .. } => "probes arrive",
            Self::Gossip { .. } => "gossip is heard",
            Self::Control { .. } => "control messages arrive",
            Self::Connect { .. } | Self::DialFailed { .. } | Self::Lost { .. } | Self::Doubt { .. } => {
                "connections"
            }
            _ => "all else",
        }
    }
}
