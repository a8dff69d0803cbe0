//! The events of a schedule, which is one simulated run with faults.

use codeco_placement::election::electorate::Electorate;
use codeco_placement::home::ClusterFacts;
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Term;

use crate::operations::ProcessEvent;
use crate::schedules::hosts::Core;

/// An event at one point in simulated time. `life` and `boot` name the process or the machine boot that it is
/// for, so that it is ignored if that has ended.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    Deliver {
        from: MemberId,
        to: MemberId,
        message: ControlMessage,
    },
    Tick {
        core: Core,
        life: u64,
    },
    Start {
        core: Core,
        life: u64,
    },
    Process {
        node: usize,
        boot: u64,
        event: ProcessEvent,
    },
    // A lead announces its term and electorate, in place of gossip.
    Announce {
        node: usize,
    },
    LeadAnnounced {
        node: usize,
        term: Term,
        electorate: Electorate,
    },
    // A lead sends its cluster's facts to the home, in place of gossip.
    Summarize {
        node: usize,
    },
    // A cluster's facts arrive at the home, with their sequence number and the time of sending.
    Summary {
        number: u64,
        sent: u64,
        facts: ClusterFacts,
    },
    // The home is given the latest facts of all clusters.
    RefreshClusters,
    // A node's failure detector looks at its cluster.
    Detect {
        node: usize,
    },
    // A random user request.
    User,
    /// An operator releases a lead's brake, confirming that the missing nodes are gone.
    ReleaseBrake {
        node: usize,
    },
    Fault,
    // A restart or a cut, in a schedule that draws manifests.
    Outage,
    SplitHomes,
    ClockJumps,
    // The cores are told the time, and the homes the state of the nodes and of each other.
    Gossip,
    // Nodes measure their copies, and leads and homes are given profiles.
    Learn,
    // The next step of the schedule's operator action.
    Chore,
    Heal {
        from: usize,
        to: usize,
    },
    FaultsEnd,
    // Convergence is checked.
    Inspect,
}
