//! Brakes hold: while a lead misses most of its nodes, nothing of theirs is moved; and never are more copies moved in a
//! second than the pace allows.

use std::collections::{BTreeMap, VecDeque};

use codeco_placement::attempt::Stage;
use codeco_placement::brake::Missing;
use codeco_placement::lead::{Lead, Mandate};
use codeco_protocol::ids::{MemberId, NodeName, ReplicaId};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use super::i6_stops::Places;
use crate::engine::invariant::{Invariant, Violation, check};

/// What a node has just said: of which replicas, and who it is, if it said all that it holds.
#[derive(Debug, Default)]
pub(crate) struct Said {
    pub(crate) replicas: Vec<ReplicaId>,
    pub(crate) by: Option<MemberId>,
}

/// Copies whose nodes are lost, before a lead takes a step.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    replicas: Vec<ReplicaId>,
    /// Whether most nodes are missing.
    braked: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Brakes {
    /// When copies that lost nodes have left behind were placed anew by each cluster's leads, within the last second.
    moved: BTreeMap<(usize, Term), VecDeque<BootTime>>,
    /// Most within a second, of any cluster.
    pub(crate) most: u64,
    /// The node that each replica was last ordered to run on. The order may never have arrived.
    pub(crate) ordered: BTreeMap<ReplicaId, MemberId>,
}

impl Brakes {
    /// A lead is about to take a step.
    pub(crate) fn before(lead: &Lead) -> Waiting {
        let replicas: Vec<ReplicaId> = lead.waiting_for_nodes().cloned().collect();
        if replicas.is_empty() {
            return Waiting::default();
        }
        let missing = missing(lead);
        let braked = missing.silent > 0 && (missing.is_most() || lead.brake().is_some());
        Waiting { replicas, braked }
    }

    /// It has taken it: no more copies are on their way to other nodes than its pace allows. By its own clock, which is what
    /// it counts with.
    fn count_moves(
        &mut self,
        (now, cluster, most): (BootTime, usize, u64),
        lead: &Lead,
        waiting: &[ReplicaId],
    ) -> Result<(), Violation> {
        let times = self.moved.entry((cluster, lead.term())).or_default();
        let moved = |(replica, mandate): &(&ReplicaId, &Mandate)| {
            matches!(mandate.stage, Stage::Reserving(_)) && waiting.contains(replica)
        };
        times.extend(lead.mandates().filter(moved).map(|_| now));
        while times.front().is_some_and(|at| now.since(*at) >= Micros::from_secs(1)) {
            times.pop_front();
        }
        let many = times.len() as u64;
        self.most = self.most.max(many);
        check(many <= most, Invariant::Brakes, || {
            format!("{many} copies of lost nodes are placed anew within a second, and {most} may be")
        })
    }

    /// Perhaps on a node's word: of what that is not about, nothing is under way to another node now while the brake holds.
    pub(crate) fn stepped(
        &mut self,
        now: (BootTime, usize, u64),
        lead: &Lead,
        waiting: &Waiting,
        places: &Places,
        told: &Said,
    ) -> Result<(), Violation> {
        let Waiting { replicas: waiting, braked } = waiting;
        if !waiting.is_empty() {
            self.count_moves(now, lead, waiting)?;
        }
        let missing = missing(lead);
        if !braked || (lead.brake().is_none() && !missing.is_most()) {
            return Ok(());
        }
        for (replica, mandate) in lead.mandates().filter(|(replica, _)| waiting.contains(replica)) {
            // One whose node has come back without it need not wait any more.
            let missed = |name: &NodeName| {
                lead.members().any(|(node, m)| m.lost && m.name == *name && Some(node) != told.by)
            };
            let is_back = told.by.is_some() && self.ordered.get(replica) == told.by.as_ref();
            let from = !is_back && places.last(replica).is_some_and(|(_, name, _)| missed(name));
            let moves =
                from && !told.replicas.contains(replica) && matches!(mandate.stage, Stage::Reserving(_));
            check(!moves, Invariant::Brakes, || {
                format!("{replica} is placed anew while {missing:?} and its brake is {:?}", lead.brake())
            })?;
        }
        Ok(())
    }
}

fn missing(lead: &Lead) -> Missing {
    let lost = lead.members().filter(|(_, member)| member.lost).count();
    Missing { silent: lost, of: lead.members().count() }
}
