//! The history of places, runs and data, as far as the invariants need to know it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::extensions::ExtensionChange;
use codeco_placement::home::{AppSpec, HomeNote, HomeRecord, RollbackObstacle};
use codeco_placement::lead::LeadNote;
use codeco_protocol::api::{ColdStart, Each};
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId, ServiceName};
use codeco_protocol::schedule::Schedule;
use codeco_protocol::token::{MandateId, Term, Token};
use codeco_protocol::units::WallTime;

use super::Seat;
use super::changes::Watch;
use super::pulls::Pulls;
use super::run_lists::RunLists;
use super::runs::{EndedRun, OwedRun};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::Sight;
use crate::oracles::{Acknowledged, BadVersion};
use crate::places::{Place, Room, Spot, has_data};
use crate::ranges::Ranges;
use crate::schedules::world::World;

/// The history of one schedule.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// `None` unless the run scales.
    pub(crate) ranges: Option<Ranges>,
    pub(super) pulls: Pulls,
    pub(super) requests: Acknowledged,
    pub(super) bad_version: Option<BadVersion>,
    /// The true time at which each application was first applied.
    pub(super) created: BTreeMap<AppUid, WallTime>,
    /// The highest token with which a `fence` copy has started.
    pub(super) tokens: BTreeMap<Place, Token>,
    /// The node on which a replica with data was ready last.
    pub(super) data_nodes: BTreeMap<Place, usize>,
    /// The nodes on which a service has ever started a copy with data.
    pub(super) data_hosts: BTreeSet<(AppUid, ServiceName, usize)>,
    /// The applications that have ever had `dataPolicy: leaveBehind`.
    pub(super) leaving_data: BTreeSet<AppUid>,
    /// The replicas that have started away from their data, and those for which an event has said so.
    pub(super) moved_from_data: BTreeSet<ReplicaId>,
    pub(super) said_to_leave_data: BTreeSet<ReplicaId>,
    pub(super) ended: BTreeMap<(ReplicaId, Token), EndedRun>,
    pub(super) owed: BTreeMap<ReplicaId, OwedRun>,
    /// The name of the scheduled run that the present lead of each cluster has begun.
    pub(super) begun: BTreeMap<(usize, ReplicaId), u64>,
    pub(super) lost_mandates: BTreeSet<(ReplicaId, MandateId)>,
    /// Those of them that were not recalled at once.
    pub(super) spared_mandates: BTreeSet<(ReplicaId, MandateId)>,
    /// The number of orders that may each run an application's jobs once more.
    pub(super) runs_ordered: BTreeMap<AppUid, usize>,
    pub(super) sources: crate::sources::SourceOracle,
    pub(super) run_lists: RunLists,
    pub(super) watches: BTreeMap<(AppUid, ServiceName), Watch>,
    /// Every specification, by application and generation.
    pub(super) specs: BTreeMap<(AppUid, u64), AppSpec>,
    /// The generations that must be rolled back if the rollout of this service stops.
    pub(super) owed_rollbacks: BTreeMap<(AppUid, u64), ServiceName>,
    /// The time since which a lead has had another version than its home's, by replica and the home's generation.
    pub(super) disagreeing_since: BTreeMap<(ReplicaId, u64), u64>,
    /// The start of each cluster's latest cut.
    pub(super) cut_off_at: BTreeMap<usize, u64>,
    /// The time of the last order that may move any copy.
    pub(super) disturbed_at: Option<u64>,
    /// The drains that each home has journalled.
    pub(super) drained: BTreeSet<(Seat, ClusterName)>,
    pub(super) ever_drained: BTreeSet<usize>,
    /// The nodes that were told to continue alone, each with the version of the electorate and the term before that.
    pub(super) impositions: BTreeMap<usize, (u64, Term)>,
    /// The nodes that a lead has ever waited out.
    pub(super) ever_lost: BTreeSet<MemberId>,
    /// The applications that have ever had `coldStart: alone`.
    pub(super) starting_alone: BTreeSet<AppUid>,
    /// The services that have ever been a job or had `each`. Their indices do not name one line of copies.
    pub(crate) without_checkpoints: BTreeSet<(AppUid, ServiceName)>,
    /// The newest generation in which a service was no job.
    pub(super) server_generations: BTreeMap<(AppUid, ServiceName), u64>,
    /// The schedules that a service has had, in order. Each change may carry a run over that was owed.
    pub(super) schedules: BTreeMap<(AppUid, ServiceName), Vec<Option<Schedule>>>,
    /// A copy that has started since the last inspection, other than a scheduled run.
    pub(super) last_started: Option<ReplicaId>,
}

impl World {
    /// Notes a home's decision, and checks that it places nothing in a cluster that it drains.
    pub(crate) fn note_home_record(&mut self, seat: Seat, record: &HomeRecord) -> Result<(), Violation> {
        self.note_record_for_ranges(record)?;
        if let HomeRecord::Mandated { replica, .. } = record
            && self.service_of(replica).is_some_and(|service| !has_data(&service.spec))
        {
            // A version without volumes may go anywhere, and a later one with volumes begins there.
            let spot = Spot::Index(replica.index);
            self.history.data_nodes.remove(&Place {
                app: replica.app,
                service: replica.service.clone(),
                spot,
            });
        }
        match record {
            HomeRecord::Applied { app, generation, spec, .. } => {
                self.note_applied(*app, spec);
                self.note_bounds(*app, spec);
                self.check_automatic_rollback(*app, *generation, spec)?;
            }
            HomeRecord::ClusterDrained { cluster, drained: true } => {
                self.history.drained.insert((seat, cluster.clone()));
            }
            HomeRecord::ClusterDrained { cluster, drained: false } => {
                self.history.drained.remove(&(seat, cluster.clone()));
            }
            HomeRecord::Mandated { replica, cluster, .. } if !self.oracle.excused.contains(&replica.app) => {
                check(!self.history.drained.contains(&(seat, cluster.clone())), Invariant::Drained, || {
                    format!("{replica} gets a mandate for {cluster}")
                })?;
            }
            HomeRecord::Restored { .. } if seat == Seat::First => {}
            HomeRecord::Adopted { app, .. } | HomeRecord::Restored { app, .. } => {
                // Both homes may act until they meet.
                self.drawn.count_sight(Sight::HomeReplaced);
                self.oracle.excused.insert(*app);
            }
            HomeRecord::Lost { replica, mandate, recalled } => {
                self.history.spared_mandates.extend((!recalled).then(|| (replica.clone(), *mandate)));
                self.note_lost_runs(replica, *mandate);
            }
            HomeRecord::Reconciled { replica, keep } => self.note_dropped_runs(replica, *keep),
            HomeRecord::Pinned { replica, .. } => {
                self.history.owed.remove(replica);
                self.history.run_lists.unserved.remove(replica);
            }
            HomeRecord::Extended { app: Some(app), change: ExtensionChange::Set { key, .. } } => {
                // A source has got or lost the replica with this key.
                let is_other = |replica: &ReplicaId| {
                    replica.app != *app || *key != format!("{}/{}", replica.service, replica.index)
                };
                self.history.owed.retain(|replica, _| is_other(replica));
                self.history.run_lists.unserved.retain(|replica, _| is_other(replica));
            }
            _ => {}
        }
        Ok(())
    }

    fn note_applied(&mut self, app: AppUid, spec: &AppSpec) {
        let history = &mut self.history;
        if spec.manifest_json.contains("leaveBehind") {
            history.leaving_data.insert(app);
        }
        for service in &spec.services {
            if service.spec.settings.cold_start == ColdStart::Alone {
                history.starting_alone.insert(app);
            }
            let schedules = history.schedules.entry((app, service.name.clone())).or_default();
            if !schedules.is_empty() || service.spec.schedule().is_some() {
                schedules.push(service.spec.schedule());
            }
            schedules.dedup();
            if !service.spec.is_job() {
                history.server_generations.insert((app, service.name.clone()), service.spec.generation);
            }
            if service.spec.is_job() || service.spec.each().is_some() {
                history.without_checkpoints.insert((app, service.name.clone()));
            }
        }
        let service_of = |name: &ServiceName| spec.services.iter().find(|service| service.name == *name);
        // A replica that is taken away and wanted again is a new one.
        let remains = |place: &Place| {
            place.app != app
                || service_of(&place.service).is_some_and(|service| match place.spot {
                    Spot::Index(index) => index < service.replicas_max(),
                    Spot::Cluster(_) | Spot::Share(..) => service.spec.each() == Some(Each::Cluster),
                    Spot::Node(_) => service.spec.each() == Some(Each::Node),
                    Spot::Source(..) => service.spec.each() == Some(Each::Source),
                })
        };
        history.data_nodes.retain(|place, _| remains(place));
        history.tokens.retain(|place, _| remains(place));
        history.ended.values_mut().filter(|run| !remains(&run.place)).for_each(EndedRun::forget);
        history.run_lists.unserved.retain(|replica, _| {
            replica.app != app
                || service_of(&replica.service).is_some_and(|service| {
                    service.spec.schedule().is_some()
                        && (replica.index < service.replicas || service.spec.each().is_some())
                })
        });
        history.owed.retain(|replica, owed| {
            replica.app != app
                || service_of(&replica.service).is_some_and(|service| {
                    service.spec.schedule() == Some(owed.schedule)
                        && (replica.index < service.replicas || service.spec.each().is_some())
                })
        });
    }

    pub(crate) fn note_waited_out(&mut self, node: MemberId) {
        self.history.ever_lost.insert(node);
    }

    /// Notes an event of a lead.
    pub(crate) fn note_lead_event(&mut self, note: &LeadNote) {
        if let (LeadNote::AwaitsHome(replica), Some(ranges)) = (note, &mut self.history.ranges) {
            ranges.unconfirmed.insert(replica.clone());
        }
        if let LeadNote::HomeLost(replica) | LeadNote::AwaitsHome(replica) = note {
            self.oracle.suspended.insert(replica.clone());
        }
        if let LeadNote::NodeSilent(name) = note {
            let silent = self.nodes.iter().filter(|host| host.config.name == *name);
            self.history.ever_lost.extend(silent.map(|host| host.config.id));
        }
        if let LeadNote::DataLeft(replica, ..) = note {
            self.history.said_to_leave_data.insert(replica.clone());
        }
    }

    /// Notes an event of a home, and checks it if it concerns a source.
    pub(crate) fn note_home_event(&mut self, note: &HomeNote) -> Result<(), Violation> {
        if let HomeNote::NotRolledBack(
            ..,
            RollbackObstacle::Invalid(_) | RollbackObstacle::Rules(_) | RollbackObstacle::Residency(_),
        ) = note
        {
            self.history.owed_rollbacks.clear();
        }
        if let (HomeNote::Wave(wave), Some(oracle)) = (note, &self.history.bad_version)
            && wave.phase == codeco_protocol::api::RolloutPhase::Complete
        {
            oracle.check_completion(self)?;
        }
        if let HomeNote::ChangeConflict { app, .. } = note {
            self.history.requests.note_conflict(*app);
        }
        if let HomeNote::DataLeft(replica, ..) = note {
            self.history.said_to_leave_data.insert(replica.clone());
        }
        self.check_sources_at_home(note)
    }

    /// Returns `true` if the fleet may have given a copy up for lost, with its node or with its cluster.
    pub(super) fn may_be_given_up(&self, node: usize, replica: &ReplicaId) -> bool {
        self.history.ever_lost.contains(&self.nodes[node].config.id) || self.oracle.was_ever_lost(replica)
    }
}
