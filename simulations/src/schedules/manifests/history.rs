//! The history of the invariants that only schedules check.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{HomeNote, HomeRecord, RollbackObstacle};
use codeco_placement::run_list::RunList;
use codeco_protocol::api::RolloutView;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};

use super::changes::Watch;
use super::pulls::Pulls;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::Sight;
use crate::operations::Environment;
use crate::oracles::Observation;
use crate::places::{Scene, mandate_of};
use crate::schedules::environment::FIRST_HOME;
use crate::schedules::world::World;

/// The history of one schedule.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(super) pulls: Pulls,
    pub(super) sources: crate::sources::SourceOracle,
    pub(super) run_lists: BTreeMap<usize, RunList>,
    pub(super) watches: BTreeMap<(AppUid, ServiceName), Watch>,
    /// The rollout that users were last shown, in a schedule with only one.
    pub(super) rollout: Option<RolloutView>,
    /// The generations that must be rolled back if the rollout of this service stops.
    pub(super) owed_rollbacks: BTreeMap<(AppUid, u64), ServiceName>,
    /// The time since which a lead has had another version than its home's, by replica and the home's generation.
    pub(super) disagreeing_since: BTreeMap<(ReplicaId, u64), u64>,
    /// The start of each cluster's latest cut.
    pub(super) cut_off_at: BTreeMap<usize, u64>,
    /// The time of the last order that may move any copy.
    pub(super) disturbed_at: Option<u64>,
    /// The drains that each home has journalled.
    pub(super) drained: BTreeSet<(usize, ClusterName)>,
}

impl World {
    /// Notes a home's decision, and checks that it places nothing in a cluster that it drains.
    pub(crate) fn note_home_record(&mut self, seat: usize, record: &HomeRecord) -> Result<(), Violation> {
        self.observe(Observation::HomeRecord { home: seat, record })?;
        if !self.draws_manifests() {
            return Ok(());
        }
        match record {
            HomeRecord::Applied { app, generation, spec, .. } => {
                self.note_bounds(*app, spec);
                self.check_automatic_rollback(*app, *generation, spec)?;
            }
            HomeRecord::ClusterDrained { cluster, drained: true } => {
                self.history.drained.insert((seat, cluster.clone()));
            }
            HomeRecord::ClusterDrained { cluster, drained: false } => {
                self.history.drained.remove(&(seat, cluster.clone()));
            }
            // An adopter also journals the earlier assignments that it learns of from leaders.
            HomeRecord::Mandated { replica, mandate, cluster }
                if !self.shared.oracles.history.was_placed(replica, *mandate) =>
            {
                let index = self.clusters.iter().position(|it| it.name == *cluster);
                let held = index.and_then(|index| mandate_of(self.lead(index)?, replica));
                let is_new = held.is_none_or(|held| held.mandate != *mandate);
                let is_drained = self.history.drained.contains(&(seat, cluster.clone()));
                check(!(is_new && is_drained), Invariant::Drained, || {
                    format!("{replica} gets a mandate for {cluster}")
                })?;
            }
            HomeRecord::Restored { .. } if seat == FIRST_HOME => {}
            HomeRecord::Adopted { .. } | HomeRecord::Restored { .. } => {
                self.shared.drawn.count_sight(Sight::HomeReplaced);
            }
            HomeRecord::Deleting { app } => self.history.watches.retain(|(watched, _), _| watched != app),
            HomeRecord::Recalling { replica, mandate } => self.note_recall_of_spare(replica, *mandate),
            _ => {}
        }
        Ok(())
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
        self.observe(Observation::HomeNote(note))?;
        self.check_sources_at_home(note)
    }
}
