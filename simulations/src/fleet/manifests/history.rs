//! The history of places, runs and data, as far as the invariants need to know it. A `host` is the index of a
//! machine.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{AppSpec, HomeRecord};
use codeco_placement::lead::LeadNote;
use codeco_protocol::api::{ColdStart, Each};
use codeco_protocol::ids::{AppUid, MemberId, ReplicaId, ServiceName};
use codeco_protocol::schedule::Schedule;
use codeco_protocol::token::{MandateId, Term, Token};

use super::super::world::World;
use super::every_home::Word;
use super::runs::{EndedRun, OwedRun};
use crate::engine::invariant::Violation;
use crate::places::{Place, Room, Spot, has_data};
use crate::ranges::Ranges;

/// The history of one run. Without `users.manifests` it is empty.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// `None` unless the run scales.
    pub(crate) ranges: Option<Ranges>,
    /// The highest token with which a `fence` copy has started.
    pub(super) tokens: BTreeMap<Place, Token>,
    /// The node on which a replica with data was ready last.
    pub(super) data_nodes: BTreeMap<Place, usize>,
    /// The nodes on which a service has ever started a copy with data.
    pub(super) data_hosts: BTreeSet<(AppUid, ServiceName, usize)>,
    /// The applications that have ever had `dataPolicy: leaveBehind`, and those with `coldStart: alone`.
    pub(super) leaving_data: BTreeSet<AppUid>,
    pub(super) starting_alone: BTreeSet<AppUid>,
    pub(super) restarted: BTreeSet<AppUid>,
    /// The applications for which `codeco run` was given.
    pub(super) asked_to_run: BTreeSet<AppUid>,
    /// The newest generation in which a service was no job.
    pub(super) server_generations: BTreeMap<(AppUid, ServiceName), u64>,
    /// The schedules that a service has had. A change carries over a run that was owed under an earlier one.
    pub(super) schedules: BTreeMap<(AppUid, ServiceName), Vec<Schedule>>,
    pub(super) ended: BTreeMap<(ReplicaId, Token), EndedRun>,
    pub(super) owed: BTreeMap<ReplicaId, OwedRun>,
    /// The operator's last word about the drain of each cluster.
    pub(super) words: BTreeMap<usize, Word>,
    pub(super) ever_drained: BTreeSet<usize>,
    /// The nodes that were told to continue alone, each with the version of the electorate and the term before that.
    pub(super) impositions: BTreeMap<usize, (u64, Term)>,
    /// The nodes that a lead has ever waited out, and those that an operator has declared gone.
    waited_out: BTreeSet<usize>,
    pub(super) written_off: BTreeSet<usize>,
    /// The replicas that a home has ever given up with their cluster.
    pub(super) lost: BTreeSet<ReplicaId>,
    /// The mandates that a home has recalled because it wanted their replica no longer.
    pub(super) unwanted: BTreeSet<(ReplicaId, MandateId)>,
    /// The copies that a plan has chosen for preemption.
    pub(super) preempted: BTreeSet<(ReplicaId, Token)>,
    /// The replicas that a lead has ever stopped because their home was silent.
    suspended: BTreeSet<ReplicaId>,
    /// The last copy that has started, other than a scheduled run, and the time of that.
    pub(super) last_started: Option<(ReplicaId, u64)>,
}

impl World {
    /// Notes a home's decision, and checks that it places nothing in a drained cluster.
    pub(crate) fn note_home_record(&mut self, host: usize, record: &HomeRecord) -> Result<(), Violation> {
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
            HomeRecord::Applied { app, spec, .. } => self.note_applied(*app, spec),
            HomeRecord::Mandated { replica, cluster, .. } if !self.oracles.excused.contains(&replica.app) => {
                self.check_mandate(host, replica, cluster)?;
            }
            // Both homes may act until they meet, and the changes of the first are lost.
            HomeRecord::Adopted { app, .. } | HomeRecord::Restored { app, .. } => {
                self.oracles.excused.insert(*app);
            }
            HomeRecord::Recalling { replica, mandate } => {
                let app = self.home_at(host).and_then(|home| home.app(replica.app));
                if !app.is_some_and(|app| app.wants(&replica.service, replica.index)) {
                    self.history.unwanted.insert((replica.clone(), *mandate));
                }
            }
            HomeRecord::Lost { replica, mandate, .. } => {
                self.history.lost.insert(replica.clone());
                self.note_lost_runs(replica, *mandate);
            }
            // The cluster that stays does not know the other's scheduled runs.
            HomeRecord::Reconciled { replica, .. } | HomeRecord::Pinned { replica, .. } => {
                self.history.owed.remove(replica);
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
        if spec.services.iter().any(|service| service.spec.settings.cold_start == ColdStart::Alone) {
            history.starting_alone.insert(app);
        }
        for server in spec.services.iter().filter(|service| !service.spec.is_job()) {
            history.server_generations.insert((app, server.name.clone()), server.spec.generation);
        }
        for service in &spec.services {
            history.schedules.entry((app, service.name.clone())).or_default().extend(service.spec.schedule());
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
        history.owed.retain(|replica, owed| {
            replica.app != app
                || service_of(&replica.service).is_some_and(|service| {
                    service.spec.schedule() == Some(owed.schedule)
                        && (replica.index < service.replicas || service.spec.each().is_some())
                })
        });
    }

    /// Notes an event of a lead.
    pub(crate) fn note_lead_event(&mut self, note: &LeadNote) {
        if let (LeadNote::AwaitsHome(replica), Some(ranges)) = (note, &mut self.history.ranges) {
            ranges.unconfirmed.insert(replica.clone());
        }
        if let LeadNote::HomeLost(replica) | LeadNote::AwaitsHome(replica) = note {
            self.history.suspended.insert(replica.clone());
        }
    }

    /// Notes a lead's record that it has waited a node out. The event about it may be lost in a crash.
    pub(crate) fn note_waited_out(&mut self, node: MemberId) {
        let host = self.machines.iter().position(|machine| machine.id() == node);
        self.history.waited_out.extend(host);
    }

    /// Returns `true` if the fleet may have given a copy up for lost, with its node or with its cluster.
    pub(super) fn may_be_given_up(&self, host: usize, replica: &ReplicaId) -> bool {
        let history = &self.history;
        history.waited_out.contains(&host)
            || history.written_off.contains(&host)
            || history.lost.contains(replica)
    }

    /// Returns `true` if a lead may stop a copy for a reason that only drawn manifests and orders give.
    pub(crate) fn may_stop_unasked(&self, replica: &ReplicaId, token: Token) -> bool {
        self.oracles.excused.contains(&replica.app)
            || self.history.suspended.contains(replica)
            || self.holds_up_drain(replica, token, |host| {
                self.machines[host].node.as_ref().is_some_and(|it| it.drained)
            })
            || self.history.preempted.contains(&(replica.clone(), token))
            || self.history.ranges.as_ref().is_some_and(|ranges| ranges.is_parked_copy(replica, token))
    }
}
