//! A cluster has one acting leader, which knows every assignment that its predecessors have accepted. The tokens that
//! it gives to a replica never fall, because a node refuses all below one that it has closed.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::lead::{LeadNote, LeadRecord};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{MandateId, Term, Token};

use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::oracles::{Evidence, Observation};
use crate::places::Scene;

#[derive(Debug, Default)]
pub(crate) struct Leaders {
    /// The assignments that each cluster has accepted and not returned.
    accepted: BTreeMap<usize, BTreeSet<(ReplicaId, MandateId)>>,
    last_leaders: BTreeMap<usize, usize>,
    last_tokens: BTreeMap<(ReplicaId, Term), Token>,
}

impl Leaders {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        let Evidence { scene, ownership, .. } = *evidence;
        match seen {
            Observation::LeadMessage { host, message } => {
                if let ControlMessage::Reserve { replica, token, .. } = message.plain()
                    && let Some(last) = self.last_tokens.insert((replica.clone(), token.term), *token)
                {
                    let may_be_deposed = scene
                        .mandate_on(host, replica)
                        .is_some_and(|it| it.context.demands.adopt_after.is_none());
                    let exemption = ownership.exemption(replica).filter(|_| may_be_deposed);
                    check_unless(exemption, last <= *token, Invariant::Tokens, || {
                        format!("{replica} gets {token} after {last}")
                    })?;
                }
                // The answer may be about an assignment that has been returned since.
                if let ControlMessage::Accepted { replica, mandate, .. } = message.plain()
                    && scene.mandate_on(host, replica).is_some()
                {
                    self.accepted
                        .entry(scene.cluster_of(host))
                        .or_default()
                        .insert((replica.clone(), *mandate));
                }
            }
            Observation::LeadRecord { host, record: LeadRecord::HandedBack { replica, mandate, .. } } => {
                self.accepted.entry(scene.cluster_of(host)).or_default().remove(&(replica.clone(), *mandate));
            }
            Observation::LeadNote { host, note: LeadNote::TermStarted(_) }
                if scene.elector(host).is_some() =>
            {
                for (replica, mandate) in self.accepted.get(&scene.cluster_of(host)).into_iter().flatten() {
                    let known = scene.mandate_on(host, replica).map(|it| it.mandate);
                    check(known >= Some(*mandate), Invariant::Durable, || {
                        format!(
                            "a leader accepted {replica} mandate {}; the next one has {known:?}",
                            mandate.0
                        )
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes the start of a term. Returns `true` if another node led before.
    pub(crate) fn note_leader(&mut self, cluster: usize, host: usize) -> bool {
        self.last_leaders.insert(cluster, host).is_some_and(|before| before != host)
    }

    /// Notes that an operator has replaced a cluster's journals.
    pub(crate) fn forget(&mut self, cluster: usize) {
        self.accepted.remove(&cluster);
    }
}

pub(crate) fn check_one_lead(scene: &impl Scene, host: usize) -> Result<(), Violation> {
    let is_acting = |host: &usize| scene.elector(*host).is_some_and(|it| it.is_leading(scene.clock(*host)));
    let acting: Vec<_> = scene.hosts_of(scene.cluster_of(host)).filter(is_acting).collect();
    check(acting.len() <= 1, Invariant::OneLead, || format!("the nodes {acting:?} lead"))
}
