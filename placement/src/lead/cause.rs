//! The reason for which a replica is placed. It decides what happens where no node is found, and `explain` prints it.

use std::fmt;

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Cause {
    #[default]
    New,
    /// New, and a node has not answered.
    Silent,
    /// It has its node, and needs no other.
    Placed,
    TookOffice,
    NodeRefused,
    Rejected,
    NodeRestarted,
    CopyLost,
    NodeLost,
    NodeForgotten,
    Outdated,
    Drained,
    GaveWay,
    Planned,
    MakesRoom,
    Scheduled,
}

impl Cause {
    /// No node has ever had it.
    pub(super) fn is_new(self) -> bool {
        matches!(self, Self::New | Self::Silent)
    }

    /// The lead has ended the last copy on purpose: that end is no cause of its own.
    pub(super) fn outlasts_the_end(self) -> bool {
        matches!(self, Self::Outdated | Self::Drained | Self::GaveWay | Self::Scheduled)
    }

    /// The next copy stands in for one that has gone. It runs what that one ran, until the home allows a change.
    pub(super) fn keeps_its_version(self) -> bool {
        match self {
            Self::New | Self::Silent | Self::Outdated | Self::Scheduled | Self::Rejected => false,
            Self::Placed
            | Self::TookOffice
            | Self::NodeRefused
            | Self::NodeRestarted
            | Self::CopyLost
            | Self::NodeLost
            | Self::NodeForgotten
            | Self::Drained
            | Self::GaveWay
            | Self::Planned
            | Self::MakesRoom => true,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::New => "new replica",
            Self::Silent => "node did not answer",
            Self::Placed => "placed",
            Self::TookOffice => "lead took office",
            Self::NodeRefused => "node refused",
            Self::Rejected => "rejected by its node",
            Self::NodeRestarted => "node restarted",
            Self::CopyLost => "node lost its copy",
            Self::NodeLost => "node lost",
            Self::NodeForgotten => "node forgotten",
            Self::Outdated => "specification changed",
            Self::Drained => "node drained",
            Self::GaveWay => "gave way to a higher class",
            Self::Planned => "a better place was planned",
            Self::MakesRoom => "makes room for others",
            Self::Scheduled => "its time has come",
        })
    }
}
