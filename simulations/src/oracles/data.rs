//! A replica with data starts on the node on which it was ready last, unless its owner or an operator says otherwise.
//! A node that is merely unreachable is no reason to leave.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{HomeNote, HomeRecord};
use codeco_placement::lead::LeadNote;
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::oracles::{Evidence, Fate, Observation};
use crate::places::{Place, Room, Scene, Spot, has_data};

#[derive(Debug, Default)]
pub(crate) struct Data {
    /// The last copy with data that its home has known to be ready, and its node.
    last_ready: BTreeMap<Place, (usize, Workload)>,
    /// The nodes on which a service has ever started a copy with data.
    hosts: BTreeSet<(AppUid, ServiceName, usize)>,
    /// The replicas that have started away from their data, and those for which an event has said so.
    moved: BTreeSet<ReplicaId>,
    reported: BTreeSet<ReplicaId>,
}

impl Data {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        let scene = evidence.scene;
        match seen {
            Observation::HomeRecord { record: HomeRecord::Applied { spec, .. }, .. } => {
                self.last_ready.retain(|place, _| place.outlasts(spec));
            }
            Observation::HomeRecord { record: HomeRecord::Deleting { app }, .. } => {
                self.last_ready.retain(|place, _| place.app != *app);
            }
            Observation::HomeRecord { record: HomeRecord::Reconciled { replica, keep }, .. } => {
                self.last_ready
                    .retain(|_, (_, copy)| copy.replica != *replica || copy.token.mandate == *keep);
            }
            // Each of two homes has started a copy with data of its own. The one that stays is now the replica.
            Observation::HomeRecord { record: HomeRecord::Retired { app, .. }, .. } => {
                let has_rival = |place: &Place, last: &Workload| {
                    let mut copies = scene.copies_at(place).map(|(_, it)| &it.workload);
                    copies.any(|it| it.token.epoch != last.token.epoch && has_data(&it.spec))
                };
                self.last_ready.retain(|place, (_, last)| place.app != *app || !has_rival(place, last));
            }
            // A version without volumes may go anywhere, and a later one with volumes begins there.
            Observation::HomeRecord { record: HomeRecord::Mandated { replica, .. }, .. }
                if scene.service_of(replica).is_some_and(|service| !has_data(&service.spec)) =>
            {
                let spot = Spot::Index(replica.index);
                self.last_ready.remove(&Place { app: replica.app, service: replica.service.clone(), spot });
            }
            Observation::HomeNote(HomeNote::DataLeft(replica, ..))
            | Observation::LeadNote { note: LeadNote::DataLeft(replica, ..), .. } => {
                self.reported.insert(replica.clone());
            }
            Observation::Started { host, copy } if has_data(&copy.spec) => {
                self.check_start(evidence, host, copy)?;
            }
            Observation::Started { host, copy } => _ = self.last_ready.remove(&scene.place_of(host, copy)),
            Observation::Poll => self.note_ready_copies(scene),
            _ => {}
        }
        Ok(())
    }

    /// Notes that an operator has declared these nodes' cluster lost, also with the data of replicas that do not run.
    pub(crate) fn note_lost(&mut self, hosts: std::ops::Range<usize>) {
        self.last_ready.retain(|_, (host, _)| !hosts.contains(host));
    }

    fn note_ready_copies(&mut self, scene: &impl Scene) {
        for (host, process) in scene.copies().filter(|(_, it)| !it.stopping && has_data(&it.workload.spec)) {
            let copy = &process.workload;
            let is_reported = scene.assignment(&copy.replica).is_some_and(|held| {
                held.phase == Some(RunPhase::Ready)
                    && !held.recalling
                    && held.accepted.as_ref().is_some_and(|(.., token)| *token == copy.token)
            });
            // After a change of `each` the place of an outdated copy is gone, and would be a new one if it came back.
            // A version without volumes may go anywhere.
            if is_reported
                && scene
                    .home_of(copy.replica.app)
                    .is_some_and(|(_, app)| app.wants(&copy.replica.service, copy.replica.index))
                && scene
                    .service_of(&copy.replica)
                    .is_some_and(|it| it.spec.each() == copy.spec.each() && has_data(&it.spec))
            {
                self.last_ready.insert(scene.place_of(host, copy), (host, copy.clone()));
            }
        }
    }

    fn check_start<S: Scene>(
        &mut self,
        evidence: &Evidence<'_, S>,
        host: usize,
        copy: &Workload,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, ownership } = *evidence;
        let replica = &copy.replica;
        self.hosts.insert((replica.app, replica.service.clone(), host));
        let place = scene.place_of(host, copy);
        let Some((last_host, last)) = self.last_ready.get(&place).cloned() else { return Ok(()) };
        // The place of a copy was checked at its first start. An older one may have been reported since.
        if copy.token > last.token && history.has_started_again(replica, copy.token) {
            return Ok(());
        }
        // A node that was given up starts its old copy again when it boots, until its leader says otherwise.
        let is_stray = history.is_given_up(host, copy) && last.token > copy.token;
        let exemption = Exemption::GivenUp.when(is_stray).or(ownership.exemption(replica));
        let is_lost = history.is_declared_gone(last_host, &last)
            || history.is_any_since(Fate::Lost, &last.replica, last.token.mandate);
        if last_host != host && !is_stray {
            self.last_ready.remove(&place);
            if exemption.is_none() && !is_lost && !history.is_given_up(last_host, &last) {
                self.moved.insert(replica.clone());
            }
        }
        let mut since = history.specs(replica.app).iter().filter(|(it, _)| *it >= last.spec.generation);
        let has_checkpoint = S::HAS_CHECKPOINTS
            && (last.spec.partition == PartitionPolicy::Fence || copy.spec.checkpoint.is_some());
        let has_source_left = matches!(place.spot, Spot::Source(class, id)
            if scene.sources().is_some_and(|sources| !sources.is_fresh(last_host, class, id)));
        let had_other_needs = history
            .versions(replica)
            .any(|it| it.generation > last.spec.generation && it.needs() != last.spec.needs());
        let may_leave = is_lost
            // A drain or a change of `needs` removes a source's replica. The next starts wherever the source is then.
            || (has_source_left && (history.was_drained(scene, last_host, &last) || had_other_needs))
            // A selector that excludes the node is its owner's word.
            || scene.service_of(replica).is_none_or(|service| !scene.is_selected(last_host, service))
            || since.any(|(_, spec)| spec.manifest_json.contains("leaveBehind"))
            || (has_checkpoint && history.was_node_drained(last_host, &last));
        check_unless(exemption, last_host == host || may_leave, Invariant::Data, || {
            format!("{replica} {} starts on node {host}, and its data is on node {last_host}", copy.token)
        })
    }

    /// Checks that an event has reported each move. It may follow the start, so this is left to the end.
    pub(super) fn check_moves_are_reported(&self) -> Result<(), Violation> {
        self.moved.iter().try_for_each(|replica| {
            check(self.reported.contains(replica), Invariant::Data, || {
                format!("{replica} has left its data without an event")
            })
        })
    }

    /// Returns `true` if the place's service has ever started a copy with data on `host`.
    pub(crate) fn has_been_on(&self, place: &Place, host: usize) -> bool {
        self.hosts.contains(&(place.app, place.service.clone(), host))
    }
}
