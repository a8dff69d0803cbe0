//! I6: a leader stops a running copy only for a newer decision, and a node only on its leader's order.

use std::collections::BTreeSet;

use codeco_placement::lead::Mandate;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::engine::runtime::Process;
use crate::generator::{is_broken, is_crashing};
use crate::oracles::{Evidence, Fate, Observation, StopCause};
use crate::places::Scene;

#[derive(Debug, Default)]
pub(super) struct Stops {
    /// The copies that a leader has ordered to stop, for a valid reason.
    ordered: BTreeSet<(ReplicaId, Token)>,
}

/// Returns the copies that a leader's message orders to stop.
pub(super) fn stopped_by(message: &ControlMessage) -> Vec<(ReplicaId, Token)> {
    match message.plain() {
        ControlMessage::Close { replica, token, .. } => vec![(replica.clone(), *token)],
        ControlMessage::LeaseGrant { revoke, .. } => revoke.clone(),
        _ => Vec::new(),
    }
}

impl Stops {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        match seen {
            Observation::LeadMessage { host, message } => {
                for (replica, token) in stopped_by(message) {
                    if self.ordered.insert((replica.clone(), token)) {
                        check_order(evidence, host, &replica, token)?;
                    }
                }
                Ok(())
            }
            Observation::Stopping { host, process } if process.exit.is_none() => {
                let Workload { replica, token, .. } = &process.workload;
                check(self.ordered.contains(&(replica.clone(), *token)), Invariant::Stops, || {
                    format!("node {host} stops {replica} {token}, which no leader ordered")
                })
            }
            _ => Ok(()),
        }
    }
}

fn check_order(
    evidence: &Evidence<'_, impl Scene>,
    leader: usize,
    replica: &ReplicaId,
    token: Token,
) -> Result<(), Violation> {
    let Evidence { scene, history, ownership } = *evidence;
    let processes = || history.processes(scene, replica);
    let Some((host, process)) = processes().find(|(_, it)| it.runs() && it.workload.token == token) else {
        return Ok(());
    };
    let copy = &process.workload;
    let mandate = scene.mandate_on(leader, replica);
    let placed = mandate.and_then(|it| it.stage.placement());
    // A leader goes back to an older copy if it has lost the newer one's node, or waited its lease out.
    let may_go_back = process.is_fence() || history.is_given_up(host, copy);
    // A successor that must move on serves meanwhile, without being the leader's placement.
    let is_successor = |it: &Process| {
        let later = it.workload.token;
        later > token && (later.epoch, later.mandate) == (token.epoch, token.mandate) && it.serves(replica)
    };
    let is_replaced = placed.is_some_and(|it| it.token > token || (may_go_back && it.token != token))
        || processes().any(|(_, it)| is_successor(it));
    let is_decided_by_home = history.is(Fate::Recalled, replica, token.mandate)
        || history.is(Fate::Returned, replica, token.mandate)
        || history.may_update(copy)
        // A leader that had no copy has taken the newest version, or a rollback, without a permission.
        || (history.is_given_up(host, copy)
            && mandate.is_some_and(|it| it.spec.generation != copy.spec.generation));
    // An update that is not ready is abandoned if its predecessor is drained.
    let holds_up_drain = processes()
        .any(|(host, it)| it.workload.token < token && history.was_node_drained(host, &it.workload));
    // A copy of a bad version may also give way to an earlier version, for a failover or to free the budget.
    let is_bad = is_broken(&copy.spec) || is_crashing(&copy.spec);
    let goes_back = mandate.is_some_and(|it| it.spec.generation < copy.spec.generation);
    let is_abandoned = !process.serves(replica) && (holds_up_drain || (is_bad && goes_back));
    let causes =
        [StopCause::Preempted, StopCause::SourceLost, StopCause::HomeUnreachable, StopCause::Returned];
    let has_reason = is_replaced
        || is_decided_by_home
        || is_abandoned
        || history.was_node_drained(host, copy)
        || history.is_disowned_without_lease(copy)
        || causes.into_iter().any(|cause| history.has_cause(replica, token, cause))
        || history.lacks_home(scene, leader, replica)
        || scene.is_parked_copy(replica, token)
        || mandate.is_some_and(Mandate::is_parked);
    let exemption = Exemption::TwoHomes.when(scene.draws_manifests()).and(ownership.exemption(replica));
    check_unless(exemption, has_reason, Invariant::Stops, || {
        format!("the leader on node {leader} stops {replica} {token}; its own placement is {placed:?}")
    })
}
