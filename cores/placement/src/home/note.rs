//! The events that a home reports.

use codeco_protocol::api::RolledBack;
use codeco_protocol::data::LocalData;
use codeco_protocol::ids::{AppName, AppUid, ClusterName, MemberId, Namespace, NodeName, ReplicaId};
use codeco_protocol::token::Epoch;
use codeco_protocol::units::Micros;

use super::{Claim, RollbackObstacle, SourceLoss, WaveNote};
use crate::rules::brake::Missing;

/// An event for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HomeNote {
    /// An application was created or changed; the number is its generation.
    Applied(AppUid, AppName, u64),
    /// A rollout is waiting for a copy: its replica, its generation, and the time it has not been ready.
    Stalled(ReplicaId, u64, Micros),
    /// A wave has started, or a rollout in waves has stopped or ended.
    Wave(WaveNote),
    /// A rollout has failed, and the home has gone back to the last complete version.
    RolledBack(AppUid, AppName, RolledBack),
    /// The rollout of this generation has failed, and the home cannot go back as the manifest asks.
    NotRolledBack(AppUid, AppName, u64, RollbackObstacle),
    /// The labels of these clusters select other overrides now, so the home has made this generation.
    Relabelled(AppUid, AppName, u64, Vec<ClusterName>),
    /// A job has finished.
    Finished(ReplicaId),
    /// An application was removed after all its mandates were returned.
    Removed(AppUid, Namespace, AppName),
    /// A cluster runs a replica.
    Accepted(ReplicaId, ClusterName, NodeName),
    /// A cluster gave a replica back.
    HandedBack(ReplicaId, ClusterName, String),
    /// No cluster can run a replica for now.
    Unplaceable(ReplicaId, String),
    /// A replica should leave its cluster, but no other cluster can run it for now.
    CannotMigrate(ReplicaId, String),
    /// A replica leaves these volumes behind in the first cluster. It continues in the second, if that is known.
    DataLeft(ReplicaId, LocalData, ClusterName, Option<ClusterName>),
    /// The source with this name has got a replica of a service with `each: source`.
    SourceGotReplica(ReplicaId, String),
    /// The source with this name has lost its replica.
    SourceLostReplica(ReplicaId, String, SourceLoss),
    /// This many sources get no replica, because of the limit.
    SourcesLeftOut(AppUid, AppName, super::SourceLimit, usize),
    /// A replica leaves the first cluster for the second, which has a source for it. The text describes the lost one.
    FollowsSource(ReplicaId, ClusterName, ClusterName, String),
    /// A copy stays without its source, because most copies have lost theirs of this class.
    SourceBrake(ReplicaId, String),
    /// A cluster has been silent too long, so the replica may run elsewhere. The flag is true if the old copy
    /// has surely stopped.
    ClusterLost(ReplicaId, ClusterName, bool),
    /// A replica had two copies: the one in the first cluster stays, and the one in the second is stopped.
    Reconciled(ReplicaId, ClusterName, ClusterName),
    /// Most clusters are silent at once, so none is treated as lost.
    BrakeEngaged(Missing),
    /// Enough clusters are reachable again.
    BrakeReleased,
    /// This home adopted an application whose former home (with the given epoch) was silent too long.
    AdoptedApp(AppUid, AppName, Epoch),
    /// An application was not adopted because one of its services has the `fence` policy.
    NotAdopted(AppUid, AppName),
    /// A deletion waits for these members to acknowledge it; otherwise they could adopt the deleted
    /// application.
    DeletionWaits(AppUid, AppName, Vec<MemberId>),
    /// Another home now owns an application of this one, under the given epoch.
    Superseded(AppUid, AppName, Epoch),
    /// Two homes have accepted different changes, and one is discarded.
    ChangeConflict {
        /// The application.
        app: AppUid,
        /// Its name.
        name: AppName,
        /// The home whose state stays.
        kept: MemberId,
        /// The home whose last apply or delete is discarded.
        discarded: MemberId,
    },
    /// An application is being deleted because another home has an earlier one with the same name.
    LostNameConflict(AppUid, Claim),
    /// An application was updated from a keeper or a lead because the journal was out of date.
    CaughtUp(AppUid, AppName),
    /// This home took over an application on an operator's command; the epoch is the former one.
    TookOver(AppUid, AppName, Epoch),
}
