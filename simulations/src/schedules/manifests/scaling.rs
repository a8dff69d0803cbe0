//! Scaling in a schedule: the shell between `Ranges` and the cores.

use codeco_placement::election::elector::Elector;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::MandateId;

use crate::engine::invariant::Violation;
use crate::oracles::Fate;
use crate::places::Scene;
use crate::ranges::Moment;
use crate::schedules::world::World;

impl World {
    /// Checks the ranges of a lead that has just taken a step. A replica that it has parked is not missed.
    pub(crate) fn check_ranges_of(&mut self, node: usize) -> Result<(), Violation> {
        let is_cut_off = self.shared.setup.ranges.is_some() && self.network.is_cut(node, self.home_machine());
        let Some(ranges) = &mut self.shared.setup.ranges else { return Ok(()) };
        let lead = self.electors[node].elector.as_ref().and_then(Elector::elected_lead);
        let cluster = self.nodes[node].cluster;
        let moment = Moment { now: self.now, cluster, is_cut_off, oracles: &self.shared.oracles };
        for replica in ranges.check_lead(&moment, lead, &mut self.shared.drawn)? {
            self.shared.oracles.budget.note_not_missed(&replica);
            self.end_watch_of(cluster, &replica);
        }
        Ok(())
    }

    /// A leader may wake a spare while its recall is on the way. That copy is not missed.
    pub(super) fn note_recall_of_spare(&mut self, replica: &ReplicaId, mandate: MandateId) {
        let entry =
            self.app(replica.app).and_then(|app| app.replicas.get(&(replica.service.clone(), replica.index)));
        if self.ranges().is_some_and(|it| it.was_ever_parked(replica, mandate))
            && entry.is_some_and(|it| it.is_idle_spare())
        {
            self.shared.oracles.history.note_fates(replica, mandate, &[Fate::Unwanted]);
            (0..self.clusters.len()).for_each(|cluster| self.end_watch_of(cluster, replica));
        }
    }
}
