//! Leaders knowingly stop no more serving replicas of a counted service than its disruption budget allows.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::Elector;
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::{Lead, LeadNote, Mandate};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;

use crate::engine::invariant::{Invariant, Violation, check_unless};
use crate::oracles::stops::stopped_by;
use crate::oracles::{Evidence, Fate, Observation, StopCause};
use crate::places::{Scene, mandate_of};

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// The largest budget of each service. A leader may still use a permission that it got under it.
    budgets: BTreeMap<(AppUid, ServiceName), u32>,
    /// The copy that each leader has decided to stop, with `true` if it knew it to be serving. The order is sent later.
    closing: BTreeMap<ReplicaId, BTreeMap<Token, bool>>,
    /// The replicas that were stopped on purpose while they served, and do not serve again yet.
    missed: BTreeSet<ReplicaId>,
    /// The replicas that may stop under the budget of their cluster, which their service has while it has `each`.
    permitted_in_place: BTreeSet<ReplicaId>,
    interruptions: u64,
}

impl Budget {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, .. } = *evidence;
        let held = |replica: &ReplicaId| {
            let replica = replica.clone();
            (0..scene.cluster_count()).filter_map(move |cluster| mandate_of(scene.lead(cluster)?, &replica))
        };
        match seen {
            Observation::HomeRecord { record: HomeRecord::Applied { app, spec, .. }, .. } => {
                for service in &spec.services {
                    let budget = self.budgets.entry((*app, service.name.clone())).or_default();
                    *budget = service.max_unavailable.max(*budget);
                    // A replica that has become a job or a spare need not serve.
                    let needed = if service.spec.is_job() { 0 } else { service.replicas };
                    self.missed
                        .retain(|id| id.app != *app || id.service != service.name || id.index < needed);
                }
                // A replica that was scaled away counts as a new one if it is wanted again.
                self.missed.retain(|replica| history.is_counted(replica));
            }
            Observation::HomeRecord { record: HomeRecord::Rolling { replica, pick, .. }, .. } => match pick {
                Some(pick) if pick.stop_first && !history.is_counted(replica) => {
                    self.permitted_in_place.insert(replica.clone());
                }
                Some(_) => {}
                None => _ = self.permitted_in_place.remove(replica),
            },
            // A scaled service that has lost its cluster may start again at its minimum.
            Observation::HomeRecord { record: HomeRecord::Lost { replica, .. }, .. } => {
                let scaling = history.versions(replica).last().and_then(WorkloadSpec::scaling);
                if scaling.is_some_and(|scaling| replica.index >= scaling.base()) {
                    self.note_not_missed(replica);
                }
            }
            Observation::LeadStep { host } => self.note_closing(scene, host),
            Observation::LeadMessage { host, message } => {
                for (replica, token) in stopped_by(message) {
                    self.check_order(evidence, host, &replica, token)?;
                }
            }
            // The leader keeps a copy that it has found running, so no order to stop it has arrived.
            Observation::LeadNote { note: LeadNote::Adopted(replica, _, token), .. }
                if history
                    .processes(scene, replica)
                    .any(|(_, it)| it.serves(replica) && it.workload.token == *token) =>
            {
                self.note_not_missed(replica);
            }
            // Another leader has reported the replica's original as ready.
            Observation::HomeRecord { record: HomeRecord::Reconciled { replica, keep }, .. }
                if held(replica).any(|it| it.mandate == *keep && it.placed.run == RunPhase::Ready) =>
            {
                self.note_not_missed(replica);
            }
            Observation::Ready(replica) => {
                // A spare that wakes takes the place of a replica that no cluster has.
                let was_parked =
                    |it: &Mandate| scene.ranges().is_some_and(|all| all.was_ever_parked(replica, it.mandate));
                if !self.missed.remove(replica) && held(replica).any(was_parked) {
                    self.missed.retain(|it| it.app != replica.app || held(it).next().is_some());
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn note_not_missed(&mut self, replica: &ReplicaId) {
        self.missed.remove(replica);
    }

    /// Returns the number of orders to stop the only serving copy of a replica.
    pub(crate) fn interruptions(&self) -> u64 {
        self.interruptions
    }

    fn note_closing(&mut self, scene: &impl Scene, host: usize) {
        for (replica, mandate) in
            scene.elector(host).and_then(Elector::elected_lead).into_iter().flat_map(Lead::mandates)
        {
            if let Stage::Closing(copy) = mandate.stage {
                // A server that becomes a job has no successor to wait for.
                let is_missed = mandate.placed.run == RunPhase::Ready && !mandate.spec.is_job();
                self.closing.entry(replica.clone()).or_default().entry(copy.token).or_insert(is_missed);
            } else if let Stage::Held(copy) = mandate.stage
                && let Some(closing) = self.closing.get_mut(replica)
            {
                closing.remove(&copy.token);
            }
        }
    }

    fn check_order(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        leader: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, ownership } = *evidence;
        let Some(mandate) = scene.mandate_on(leader, replica) else { return Ok(()) };
        let serving = history
            .processes(scene, replica)
            .filter(|(_, it)| it.serves(replica) && !it.workload.spec.is_job());
        let is_interruption = matches!(mandate.stage, Stage::Closing(copy) if copy.token == token)
            && self.closing.get(replica).and_then(|closing| closing.get(&token)) == Some(&true)
            && serving.map(|(_, it)| it.workload.token).eq([token]);
        let is_wanted = history.is_counted(replica)
            && !history.is(Fate::Unwanted, replica, token.mandate)
            && !scene.is_parked_copy(replica, token)
            && !mandate.spec.is_job()
            && !history.versions(replica).last().is_some_and(WorkloadSpec::is_job);
        let is_forced = history.has_cause(replica, token, StopCause::SourceLost)
            || history.is(Fate::LeftBySource, replica, token.mandate)
            || history.has_cause(replica, token, StopCause::HomeUnreachable);
        if !is_interruption || !is_wanted || is_forced || self.permitted_in_place.contains(replica) {
            return Ok(());
        }
        self.interruptions += 1;
        self.missed.insert(replica.clone());
        let is_sibling = |other: &&ReplicaId| (other.app, &other.service) == (replica.app, &replica.service);
        let missed: Vec<_> = self.missed.iter().filter(is_sibling).collect();
        let budget = self.budgets.get(&(replica.app, replica.service.clone())).copied().unwrap_or(0);
        let exemption = missed.iter().find_map(|it| ownership.exemption(it));
        check_unless(exemption, missed.len() <= budget as usize, Invariant::Budget, || {
            format!(
                "the leader on node {leader} stops {replica} {token}; stopped on purpose: {missed:?}, budget {budget}"
            )
        })
    }
}
