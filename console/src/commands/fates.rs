//! The fate of each replica in a drain. The command and the console's preview count by it, so they agree.

use std::collections::BTreeMap;

use codeco_api::reasons::Place;
use codeco_protocol::api::{
    AppView, DataPolicy, Each, Partition, ReplicaPhase, ReplicaView, ServiceView, Standing,
};

use super::drain::{MaintenanceTarget, service_of};
use crate::client::Client;
use crate::render::numbers::counted;
use crate::render::replicas::replica_name;

/// Maximum number of services for which the leaders are asked.
const SERVICES_ASKED_MAX: usize = 32;

/// The fate of a replica in a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It should move, but no other node can take it.
    Blocked,
    /// Its data is in the drained place, and it may not run there.
    StopsForData,
    /// Its service has one replica for each place.
    Stops,
    /// Its service has one replica for each source.
    FollowsItsSource,
    /// It has `partitionPolicy: fence`.
    StopsAndMoves,
    Moves,
    /// It should move, and the leaders have not told whether it can.
    MayMove,
    EndsItsRun,
    /// Its data is in the drained cluster, where it runs on.
    HeldByData,
    /// Its application is not known.
    Unknown,
}

impl Fate {
    /// All fates, the gravest first.
    pub(crate) const ALL: [Self; 10] = [
        Self::Blocked,
        Self::StopsForData,
        Self::Stops,
        Self::FollowsItsSource,
        Self::StopsAndMoves,
        Self::Moves,
        Self::MayMove,
        Self::EndsItsRun,
        Self::HeldByData,
        Self::Unknown,
    ];

    /// Returns `None` for a job that is not at work.
    pub(super) fn of(replica: &ReplicaView, apps: &[AppView], target: &MaintenanceTarget) -> Option<Self> {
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
            Self::MayMove => "can move only if another node fits, which is not known",
            Self::Blocked => "will keep running there and block the drain, because no other node fits",
            Self::EndsItsRun => "will stay until the job's run ends",
            Self::HeldByData => "will keep running there and hold up the drain, because of data",
            Self::Unknown => "cannot be predicted without the application's home",
        }
    }
}

/// The fates of the replicas in a place, checked against the leaders' present filters.
pub(crate) struct Forecast<'a> {
    pub(crate) fates: Vec<(Fate, &'a ReplicaView)>,
    /// The reasons of each service that has no other place.
    pub(crate) warnings: Vec<String>,
}

impl<'a> Forecast<'a> {
    pub(crate) fn of(
        client: &Client,
        replicas: &'a [ReplicaView],
        apps: &[AppView],
        target: &MaintenanceTarget,
    ) -> Self {
        let leaving = match target {
            MaintenanceTarget::Node(cluster, node) => {
                Place { cluster: cluster.clone(), node: Some(node.clone()) }
            }
            MaintenanceTarget::Cluster(cluster) => Place { cluster: cluster.clone(), node: None },
        };
        let mut forecast = Self { fates: Vec::new(), warnings: Vec::new() };
        let mut standings = BTreeMap::new();
        for replica in replicas {
            let Some(mut fate) = Fate::of(replica, apps, target) else { continue };
            if matches!(fate, Fate::Moves | Fate::StopsAndMoves) {
                let may_ask = standings.len() < SERVICES_ASKED_MAX;
                let service = (&replica.namespace, &replica.app, &replica.service);
                let ask =
                    || if may_ask { forecast.ask(client, replica, &leaving) } else { Standing::NotAsked };
                match *standings.entry(service).or_insert_with(ask) {
                    Standing::Fits => {}
                    Standing::Refused => fate = Fate::Blocked,
                    _ => fate = Fate::MayMove,
                }
            }
            forecast.fates.push((fate, replica));
        }
        forecast
    }

    fn ask(&mut self, client: &Client, replica: &ReplicaView, leaving: &Place) -> Standing {
        let Ok(answer) = client.elsewhere(replica, leaving) else { return Standing::Silent };
        if answer.standing == Standing::Refused {
            let name = replica_name(replica);
            let reasons = if answer.reasons.is_empty() {
                "there is none".to_owned()
            } else {
                answer.reasons.join("; ")
            };
            self.warnings.push(format!(
                "{name} will block the drain until another node can take it; none can now ({reasons})"
            ));
        }
        answer.standing
    }
}

/// Counts the fates: `2 replicas to move, 1 to stop`.
pub(super) fn tally(fates: &[Fate]) -> String {
    let count = |kinds: &[Fate]| fates.iter().filter(|fate| kinds.contains(fate)).count();
    let mut clauses = vec![format!(
        "{} to move",
        counted(count(&[Fate::Moves, Fate::StopsAndMoves, Fate::MayMove]), "replica")
    )];
    let others = [
        (count(&[Fate::Blocked]), "with no other place"),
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
