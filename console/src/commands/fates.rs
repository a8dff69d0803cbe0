//! The fate of each replica in a drain. The command and the console's preview count by it, so they agree.

use codeco_protocol::api::{AppView, DataPolicy, Each, Partition, ReplicaPhase, ReplicaView, ServiceView};

use super::drain::{MaintenanceTarget, service_of};
use crate::render::numbers::counted;

/// The fate of a replica in a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// Its data is in the drained place, and it may not run there.
    StopsForData,
    /// Its service has one replica for each place.
    Stops,
    /// Its service has one replica for each source.
    FollowsItsSource,
    /// It has `partitionPolicy: fence`.
    StopsAndMoves,
    Moves,
    EndsItsRun,
    /// Its data is in the drained cluster, where it runs on.
    HeldByData,
    /// Its application is not known.
    Unknown,
}

impl Fate {
    /// All fates, the gravest first.
    pub(crate) const ALL: [Self; 8] = [
        Self::StopsForData,
        Self::Stops,
        Self::FollowsItsSource,
        Self::StopsAndMoves,
        Self::Moves,
        Self::EndsItsRun,
        Self::HeldByData,
        Self::Unknown,
    ];

    /// Returns `None` for a job that is not at work.
    pub(crate) fn of(replica: &ReplicaView, apps: &[AppView], target: &MaintenanceTarget) -> Option<Self> {
        service_of(replica, apps).map_or(Some(Self::Unknown), |it| Self::in_service(replica, it, target))
    }

    fn in_service(replica: &ReplicaView, service: &ServiceView, target: &MaintenanceTarget) -> Option<Self> {
        let is_node = matches!(target, MaintenanceTarget::Node(..));
        let held_data = service.data.as_ref().filter(|data| data.policy == DataPolicy::Stay);
        if service.job.is_some() && matches!(replica.phase, ReplicaPhase::Finished | ReplicaPhase::Failed) {
            None
        } else if service.each == Some(Each::Source) && service.job.is_none() && held_data.is_none() {
            Some(Self::FollowsItsSource)
        } else if service.each.is_some_and(|each| each == Each::Node || (each == Each::Cluster && !is_node)) {
            Some(Self::Stops)
        } else if service.job.is_some() {
            Some(Self::EndsItsRun)
        } else if let Some(data) = held_data {
            Some(if is_node || data.pinned { Self::StopsForData } else { Self::HeldByData })
        } else if service.partition_policy == Partition::Fence {
            Some(Self::StopsAndMoves)
        } else {
            Some(Self::Moves)
        }
    }

    /// Returns the words that follow a number of replicas.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::StopsForData => "will stop and stay down, because of data there",
            Self::Stops => "will stop and not move, because the service has one for each place",
            Self::FollowsItsSource => "will move if another node reaches the same source, and stop otherwise",
            Self::StopsAndMoves => "will stop first, and then start elsewhere",
            Self::Moves => "will move",
            Self::EndsItsRun => "will stay until the job's run ends",
            Self::HeldByData => "will keep running there and hold up the drain, because of data",
            Self::Unknown => "cannot be judged without the application's home",
        }
    }
}

/// Counts the fates: `2 replicas to move, 1 to stop`.
pub(super) fn tally(fates: &[Fate]) -> String {
    let count = |kinds: &[Fate]| fates.iter().filter(|fate| kinds.contains(fate)).count();
    let mut clauses =
        vec![format!("{} to move", counted(count(&[Fate::Moves, Fate::StopsAndMoves]), "replica"))];
    let others = [
        (count(&[Fate::Stops, Fate::StopsForData]), "to stop"),
        (count(&[Fate::FollowsItsSource]), "to follow a source or stop"),
        (count(&[Fate::EndsItsRun]), "to finish a run"),
        (count(&[Fate::HeldByData]), "held by data"),
        (count(&[Fate::Unknown]), "not known"),
    ];
    clauses.extend(
        others.iter().filter(|(count, _)| *count > 0).map(|(count, words)| format!("{count} {words}")),
    );
    clauses.join(", ")
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{DataView, JobKind};

    use super::*;
    use crate::tests::fleet;

    #[test]
    fn fate_in_a_drain_follows_from_the_service_and_the_kind_of_place() {
        let cluster = MaintenanceTarget::Cluster("edge".parse().unwrap());
        let node = MaintenanceTarget::Node("edge".parse().unwrap(), "a".parse().unwrap());
        let replica = ReplicaView { phase: ReplicaPhase::Running, ..fleet::replicas().remove(0) };
        let plain =
            || ServiceView { partition_policy: Partition::Autonomous, ..fleet::app().services.remove(0) };
        let data = |policy| Some(DataView { volumes: "claim books".into(), policy, pinned: false });
        let job = || ServiceView { job: Some(JobKind::Once), ..plain() };
        for (service, place, fate) in [
            (plain(), &node, Fate::Moves),
            (ServiceView { partition_policy: Partition::Fence, ..plain() }, &node, Fate::StopsAndMoves),
            (ServiceView { each: Some(Each::Node), ..plain() }, &node, Fate::Stops),
            (ServiceView { each: Some(Each::Source), ..plain() }, &cluster, Fate::FollowsItsSource),
            (ServiceView { each: Some(Each::Cluster), ..plain() }, &node, Fate::Moves),
            (ServiceView { each: Some(Each::Cluster), ..plain() }, &cluster, Fate::Stops),
            (ServiceView { data: data(DataPolicy::Stay), ..plain() }, &node, Fate::StopsForData),
            (ServiceView { data: data(DataPolicy::Stay), ..plain() }, &cluster, Fate::HeldByData),
            (ServiceView { data: data(DataPolicy::LeaveBehind), ..plain() }, &node, Fate::Moves),
            (job(), &node, Fate::EndsItsRun),
        ] {
            assert_eq!(Fate::in_service(&replica, &service, place), Some(fate), "{service:?}");
        }
        let finished = ReplicaView { phase: ReplicaPhase::Finished, ..replica };
        assert_eq!(Fate::in_service(&finished, &job(), &cluster), None);
    }

    #[test]
    fn tally_counts_as_moves_only_the_replicas_that_move() {
        assert_eq!(tally(&[]), "0 replicas to move");
        assert_eq!(tally(&[Fate::StopsForData, Fate::Moves]), "1 replica to move, 1 to stop");
    }
}
