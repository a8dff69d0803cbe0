//! The replica states and events that a runtime reports.

use std::fmt;

use bincode::{Decode, Encode};
use codeco_protocol::ids::{AppName, ReplicaId};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::Workload;

/// The exit status of a container's main process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Exit {
    /// Exited with this code.
    Code(i32),
    /// Killed by this signal.
    Signal(i32),
}

impl Exit {
    /// Returns `true` for exit code 0.
    #[must_use]
    pub fn success(self) -> bool {
        self == Self::Code(0)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exit status {code}"),
            Self::Signal(signal) => write!(f, "signal {signal}"),
        }
    }
}

/// The reason why a container was killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum KillCause {
    /// Its grace period, of this length, was over.
    GraceOver(Micros),
    /// The node's lease ended.
    LeaseEnded,
    /// The guard of its pod was told to stop, and no other took over.
    GuardLeft,
    /// A new guard did not know its pod.
    UnknownToGuard,
}

/// The lifecycle phase of a replica on this node.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum ReplicaPhase {
    /// Accepted, but not every container is running yet.
    Starting,
    /// Every container that has not finished is running.
    Running,
    /// A container has exited and is waiting to be restarted.
    BackingOff,
    /// Being stopped. Some of its processes may still be running.
    Stopping,
    /// Every container has exited successfully and is not restarted. Nothing runs.
    Finished,
    /// The replica cannot run, or a container has failed and is not restarted. Nothing runs.
    Failed {
        /// The cause and a suggested remedy.
        message: String,
    },
    /// Ended because the node's lease was not renewed in time. Nothing runs.
    LeaseExpired,
}

impl ReplicaPhase {
    /// Returns `true` if nothing is running and nothing will be started.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        matches!(self, Self::Finished | Self::Failed { .. } | Self::LeaseExpired)
    }
}

impl fmt::Display for ReplicaPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::Running => f.write_str("running"),
            Self::BackingOff => f.write_str("backing off"),
            Self::Stopping => f.write_str("stopping"),
            Self::Finished => f.write_str("finished"),
            Self::Failed { message } => write!(f, "failed: {message}"),
            Self::LeaseExpired => f.write_str("lease expired"),
        }
    }
}

/// A replica that a runtime has accepted.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RunningReplica {
    /// Replica, token and specification, as handed to `start`.
    pub workload: Workload,
    /// The lifecycle phase.
    pub phase: ReplicaPhase,
    /// Main process (and process group) of the first running container, or `None` if none is running.
    pub pid: Option<u32>,
    /// Time at which the runtime accepted the replica.
    pub started_at: BootTime,
    /// Total number of container restarts.
    pub restarts: u32,
}

/// An event of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RuntimeEvent {
    /// The replica.
    pub replica: ReplicaId,
    /// The token under which the replica was started.
    pub token: Token,
    /// The kind of event.
    pub kind: RuntimeEventKind,
}

/// The kind of a runtime event. New variants must be appended, because guard and agent may have different
/// versions.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum RuntimeEventKind {
    /// A container's process was created.
    Started {
        /// Name of the container.
        container: String,
        /// Pid of the main process, or `None` if the runtime has none.
        pid: Option<u32>,
    },
    /// Every container is running its program, and all probes pass.
    Ready,
    /// A container's main process has exited.
    Exited {
        /// Name of the container.
        container: String,
        /// The exit status.
        exit: Exit,
    },
    /// A container will be restarted after a delay.
    Restarting {
        /// Name of the container.
        container: String,
        /// The delay before the restart.
        delay: Micros,
    },
    /// Every container has exited successfully. Nothing runs.
    Finished,
    /// The replica cannot run, or has failed permanently. Nothing runs.
    Failed {
        /// The cause and a suggested remedy.
        message: String,
    },
    /// The replica was ended because the node's lease was not renewed in time. Nothing runs.
    LeaseExpired,
    /// The replica was stopped on request. Nothing runs.
    Stopped,
    /// The replica ended through no fault of its own, for example with its guard or pod. The caller restarts
    /// it if it is still wanted. Nothing runs.
    Lost {
        /// The cause.
        message: String,
    },
    /// Another party is evicting the replica, and it will not restart here. The next copy should start
    /// elsewhere soon.
    Leaving {
        /// The reason.
        message: String,
    },
    /// This node's container runtime rejects the replica, so it should be placed elsewhere. Nothing runs.
    Rejected {
        /// The reason.
        message: String,
    },
    /// A probe of a container fails, or the container cannot be started for now.
    Unready {
        /// The container and the reason.
        message: String,
    },
    /// A container was asked to stop, did not exit in time, and was killed.
    Killed {
        /// The application. The event may reach a later agent, which no longer knows the replica.
        app: AppName,
        /// Name of the container.
        container: String,
        /// The reason.
        cause: KillCause,
    },
}

impl RuntimeEventKind {
    /// Returns `true` if the event implies that nothing of the replica is running any more.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        match self {
            Self::Finished
            | Self::Failed { .. }
            | Self::LeaseExpired
            | Self::Stopped
            | Self::Lost { .. }
            | Self::Rejected { .. } => true,
            Self::Started { .. }
            | Self::Ready
            | Self::Exited { .. }
            | Self::Restarting { .. }
            | Self::Unready { .. }
            | Self::Killed { .. }
            | Self::Leaving { .. } => false,
        }
    }
}
