//! Brake invariant: while most of a lead's nodes are missing, none of their replicas is moved. Also, the
//! moves per second never exceed the rate limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::rules::attempt::Stage;
use codeco_placement::rules::brake::Missing;
use codeco_protocol::ids::{MemberId, NodeName, ReplicaId};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::placements::LastPlacements;

/// The replicas that a node has just reported on, and the node's id if it reported all its copies.
#[derive(Debug, Default)]
pub(crate) struct NodeReportSummary {
    pub(crate) replicas: Vec<ReplicaId>,
    /// The nodes that have reported all their copies.
    pub(crate) full_reports_from: Vec<MemberId>,
}

/// The replicas whose nodes are lost, captured before a lead takes a step.
#[derive(Debug, Default)]
pub(crate) struct StrandedReplicas {
    replicas: Vec<ReplicaId>,
    /// True if the brake applies: some node is lost, and either most nodes are or the lead's brake is
    /// engaged.
    braked: bool,
}

/// Checks the brake invariant.
#[derive(Debug, Default)]
pub(crate) struct BrakeOracle {
    /// For each cluster and term, the times within the last second at which replicas of lost nodes were
    /// replaced.
    moved: BTreeMap<(usize, Term), VecDeque<BootTime>>,
    /// Most moves within a second in any cluster.
    pub(crate) peak_moves_per_second: u64,
    /// The node that each replica was last ordered to run on. The order may never have arrived.
    pub(crate) ordered: BTreeMap<ReplicaId, MemberId>,
    /// The clusters in which an operator has given missing nodes up, which ends a brake.
    pub(crate) overruled: BTreeSet<usize>,
}

impl BrakeOracle {
    /// Captures the lead's state before a step.
    pub(crate) fn before_step(lead: &Lead) -> StrandedReplicas {
        let replicas: Vec<ReplicaId> = lead.waiting_for_nodes().cloned().collect();
        if replicas.is_empty() {
            return StrandedReplicas::default();
        }
        let missing = missing_nodes(lead);
        let braked = missing.silent > 0 && (missing.is_majority() || lead.brake().is_some());
        StrandedReplicas { replicas, braked }
    }

    /// Counts the `waiting` replicas that the lead is now moving, and checks that its moves within the last
    /// second do not exceed `limit`. `now` is read from the lead's own clock.
    fn count_moves(
        &mut self,
        (now, cluster, limit): (BootTime, usize, u64),
        lead: &Lead,
        waiting: &[ReplicaId],
    ) -> Result<(), Violation> {
        let times = self.moved.entry((cluster, lead.term())).or_default();
        let is_moving = |(replica, mandate): &(&ReplicaId, &Mandate)| {
            matches!(mandate.stage, Stage::Reserving(_)) && waiting.contains(replica)
        };
        times.extend(lead.mandates().filter(is_moving).map(|_| now));
        while times.front().is_some_and(|time| now.since(*time) >= Micros::from_secs(1)) {
            times.pop_front();
        }
        let count = times.len() as u64;
        self.peak_moves_per_second = self.peak_moves_per_second.max(count);
        check(count <= limit, Invariant::Brakes, || {
            format!("{count} copies of lost nodes are placed anew within a second, and {limit} may be")
        })
    }

    /// Checks a lead after a step: it keeps its rate limit, and moves no stranded replica while the brake
    /// holds.
    ///
    /// `pace` holds the lead's time, its cluster and the limit of moves per second. `waiting` is the state
    /// before the step, and `report` holds what nodes reported in it.
    pub(crate) fn check_step(
        &mut self,
        pace: (BootTime, usize, u64),
        lead: &Lead,
        waiting: &StrandedReplicas,
        places: &LastPlacements,
        report: &NodeReportSummary,
    ) -> Result<(), Violation> {
        let StrandedReplicas { replicas: waiting, braked } = waiting;
        if !waiting.is_empty() {
            self.count_moves(pace, lead, waiting)?;
        }
        let missing = missing_nodes(lead);
        // The rule applies only if the brake held before the step (`braked`) and still holds after it: it is
        // engaged, or most nodes are missing.
        let (_, cluster, _) = pace;
        if !braked || self.overruled.contains(&cluster) || (lead.brake().is_none() && !missing.is_majority())
        {
            return Ok(());
        }
        for (replica, mandate) in lead.mandates().filter(|(replica, _)| waiting.contains(replica)) {
            // A move (`Reserving`) is allowed in three cases:
            // - The node that the replica was last ordered to has just reported in full (`node_is_back`).
            // - The node that it was last placed on is no longer lost, or has just reported in full.
            // - A node has just reported on this replica.
            let is_still_lost = |name: &NodeName| {
                lead.members()
                    .any(|(node, m)| m.lost && m.name == *name && !report.full_reports_from.contains(&node))
            };
            let node_is_back =
                self.ordered.get(replica).is_some_and(|node| report.full_reports_from.contains(node));
            let was_on_lost_node =
                !node_is_back && places.last(replica).is_some_and(|(_, name, _)| is_still_lost(name));
            let is_moved = was_on_lost_node
                && !report.replicas.contains(replica)
                && matches!(mandate.stage, Stage::Reserving(_));
            check(!is_moved, Invariant::Brakes, || {
                format!("{replica} is placed anew while {missing:?} and its brake is {:?}", lead.brake())
            })?;
        }
        Ok(())
    }
}

fn missing_nodes(lead: &Lead) -> Missing {
    let lost = lead.members().filter(|(_, member)| member.lost).count();
    Missing { silent: lost, total: lead.members().count() }
}
