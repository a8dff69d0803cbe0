//! The reason a replica is being placed. It determines what happens if no node is found, and `explain` prints
//! it.

use std::fmt;

use super::cause_words;

/// The reason a replica is being placed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Cause {
    #[default]
    New,
    /// The replica is new, and a node has not answered its reservation.
    ReserveTimedOut,
    /// The replica has a node and needs no other.
    Placed,
    // A new lead took over, and no node has reported a copy.
    NewLead,
    // The chosen node refused the reservation.
    NodeRefused,
    // The node's runtime rejected the copy.
    Rejected,
    NodeRestarted,
    CopyLost,
    // The node's lease was waited out.
    NodeLost,
    // An operator has removed the node permanently.
    NodeForgotten,
    // The specification has changed since the copy was placed.
    Outdated,
    Drained,
    // A drain of another replica needs the disruption budget that this broken copy holds.
    UpdateAbandoned,
    // A replica of a higher class has taken its place.
    Preempted,
    // A planned move to a better node.
    Planned,
    // A planned move that makes room for other replicas.
    MakesRoom,
    // The copy needs more than its node can give.
    Outgrown,
    // The copy's source is gone, stale, or given to a later copy.
    SourceLost,
    // The copy's node cannot reach the registry, and another has the images.
    ImagesElsewhere,
    // A scheduled job is due.
    Scheduled,
    // The load needs the replica, or has just stopped needing it.
    Scaled,
}

impl Cause {
    /// Returns `true` if the replica has never been on a node.
    pub(super) fn is_new(self) -> bool {
        matches!(self, Self::New | Self::ReserveTimedOut)
    }

    /// Returns `true` if the lead stopped the last copy on purpose, so the end of that copy must not
    /// overwrite this cause.
    pub(super) fn is_deliberate_stop(self) -> bool {
        matches!(
            self,
            Self::Outdated
                | Self::Drained
                | Self::UpdateAbandoned
                | Self::Preempted
                | Self::SourceLost
                | Self::ImagesElsewhere
                | Self::Scheduled
                | Self::Scaled
        )
    }

    /// Returns `true` if the next copy replaces one that is gone. It runs the same version until the home
    /// allows an update.
    pub(super) fn keeps_its_version(self) -> bool {
        match self {
            Self::New | Self::ReserveTimedOut | Self::Outdated | Self::Scheduled | Self::Rejected => false,
            Self::Placed
            | Self::NewLead
            | Self::NodeRefused
            | Self::NodeRestarted
            | Self::CopyLost
            | Self::NodeLost
            | Self::NodeForgotten
            | Self::Drained
            | Self::UpdateAbandoned
            | Self::Preempted
            | Self::Planned
            | Self::MakesRoom
            | Self::Outgrown
            | Self::SourceLost
            | Self::ImagesElsewhere
            | Self::Scaled => true,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::New => cause_words::NEW,
            Self::ReserveTimedOut => cause_words::RESERVE_TIMED_OUT,
            Self::Placed => "placed",
            Self::NewLead => cause_words::NEW_LEAD,
            Self::NodeRefused => "node refused",
            Self::Rejected => cause_words::REJECTED,
            Self::NodeRestarted => cause_words::NODE_RESTARTED,
            Self::CopyLost => cause_words::COPY_LOST,
            Self::NodeLost => cause_words::NODE_LOST,
            Self::NodeForgotten => cause_words::NODE_FORGOTTEN,
            Self::Outdated => "specification changed",
            Self::Drained => cause_words::DRAINED,
            Self::UpdateAbandoned => cause_words::UPDATE_ABANDONED,
            Self::Preempted => cause_words::PREEMPTED,
            Self::Planned => "a better place was planned",
            Self::MakesRoom => cause_words::MAKES_ROOM,
            Self::Outgrown => cause_words::OUTGROWN,
            Self::SourceLost => cause_words::SOURCE_LOST,
            Self::ImagesElsewhere => cause_words::IMAGES_ELSEWHERE,
            Self::Scheduled => "its scheduled run is due",
            Self::Scaled => cause_words::SCALED_UP,
        })
    }
}
