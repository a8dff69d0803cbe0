//! Scaling in a schedule: the shell between [`Ranges`] and the cores.

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::HomeRecord;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;

use crate::engine::invariant::Violation;
use crate::generator::Sizing;
use crate::ranges::{Moment, Ranges, ScaleOrder};
use crate::schedules::world::World;

impl World {
    /// Lets the services scale, if the seed does.
    pub(crate) fn draw_scaling(&mut self, seed: u64) {
        self.setting.generator.sizing = Sizing::for_seed(seed);
        self.history.ranges = Ranges::for_seed(seed);
    }

    /// Gives the leads their orders to scale.
    pub(super) fn scale_ranges(&mut self) -> Result<(), Violation> {
        for cluster in 0..self.clusters.len() {
            let Some((node, _)) = self.lead_of(cluster) else { continue };
            let lead = self.electors[node].elector.as_ref().map(Elector::lead);
            let Some((ranges, lead)) = self.history.ranges.as_mut().zip(lead) else { continue };
            for order in ranges.draw_orders(cluster, lead, self.faults_active) {
                self.give_scale_order(node, &order)?;
            }
        }
        Ok(())
    }

    fn give_scale_order(&mut self, node: usize, order: &ScaleOrder) -> Result<(), Violation> {
        let now = self.read_clock(node);
        let cluster = self.nodes[node].cluster;
        let elector = self.electors[node].elector.as_mut();
        let Some((ranges, elector)) = self.history.ranges.as_mut().zip(elector) else { return Ok(()) };
        let mut out = Vec::new();
        let Some(answer) = elector.command(now, &mut out, |lead, now, out| order.give(lead, now, out)) else {
            return Ok(());
        };
        self.log.line(self.now, format_args!("cluster {cluster} gets {order:?}: {:?}", answer.scaled));
        ranges.check_answer(cluster, order, answer, self.faults_active, &mut self.drawn)?;
        ranges.expect(order);
        self.execute_elector_outputs(node, out)?;
        self.feed_elector(node, ElectorInput::Tick)
    }

    /// Checks the ranges of a lead that has just taken a step. A replica that it has parked is not missed.
    pub(crate) fn check_ranges_of(&mut self, node: usize) -> Result<(), Violation> {
        let is_cut_off = self.history.ranges.is_some() && self.network.is_cut(node, self.home_machine());
        let Some(ranges) = &mut self.history.ranges else { return Ok(()) };
        let lead = self.electors[node].elector.as_ref().and_then(Elector::elected_lead);
        let cluster = self.nodes[node].cluster;
        let moment = Moment { now: self.now, cluster, is_cut_off, excused: &self.oracle.excused };
        for replica in ranges.check_lead(&moment, lead, &mut self.drawn)? {
            self.oracle.on_serving(&replica);
            self.end_watch_of(cluster, &replica);
        }
        Ok(())
    }

    pub(super) fn note_record_for_ranges(&mut self, record: &HomeRecord) -> Result<(), Violation> {
        let Some(ranges) = &self.history.ranges else { return Ok(()) };
        if let HomeRecord::Recalling { replica, mandate } = record
            && ranges.was_ever_parked(replica, *mandate)
        {
            let entry = self
                .app(replica.app)
                .and_then(|app| app.replicas.get(&(replica.service.clone(), replica.index)));
            // The lead may wake a spare while its recall is on the way.
            if entry.is_some_and(|entry| entry.is_idle_spare()) {
                self.oracle.on_spare_recalled(replica, *mandate);
                (0..self.clusters.len()).for_each(|cluster| self.end_watch_of(cluster, replica));
            }
        }
        let ranges = self.history.ranges.as_mut();
        ranges.map_or(Ok(()), |ranges| ranges.note_home_record(record, &self.oracle.excused))
    }

    /// Returns `true` for a copy that a lead has closed in order to park its replica.
    pub(crate) fn is_parked_copy(&self, replica: &ReplicaId, token: Token) -> bool {
        self.history.ranges.as_ref().is_some_and(|ranges| ranges.is_parked_copy(replica, token))
    }
}
