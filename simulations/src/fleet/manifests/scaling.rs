//! Scaling in a fleet: the shell between [`Ranges`](crate::ranges::Ranges) and the cores. A `host` is the index of a
//! machine.

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::HomeRecord;

use super::super::world::World;
use crate::engine::invariant::Violation;
use crate::ranges::{Moment, ScaleOrder};

impl World {
    /// Gives the leads their orders to scale.
    pub(super) fn scale_ranges(&mut self) -> Result<(), Violation> {
        for cluster in 0..self.clusters.len() {
            let Some((host, _)) = self.history.ranges.as_ref().and_then(|_| self.lead_of(cluster)) else {
                continue;
            };
            let elector = self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref());
            let Some((ranges, elector)) = self.history.ranges.as_mut().zip(elector) else { continue };
            for order in ranges.draw_orders(cluster, elector.lead(), self.faults_active) {
                self.give_scale_order(host, cluster, &order)?;
            }
        }
        Ok(())
    }

    fn give_scale_order(&mut self, host: usize, cluster: usize, order: &ScaleOrder) -> Result<(), Violation> {
        if self.idle_lead(host).is_none() {
            return Ok(());
        }
        let now = self.read_clock(host);
        let elector = self.machines[host].process.as_mut().and_then(|process| process.elector.as_mut());
        let Some((ranges, elector)) = self.history.ranges.as_mut().zip(elector) else { return Ok(()) };
        let mut out = Vec::new();
        let Some(answer) = elector.command(now, &mut out, |lead, now, out| order.give(lead, now, out)) else {
            return Ok(());
        };
        self.log.line(self.now, format_args!("c{cluster} gets {order:?}: {:?}", answer.scaled));
        ranges.check_answer(cluster, order, answer, self.faults_active, &mut self.counts.drawn)?;
        ranges.expect(order);
        self.execute_elector_outputs(host, out, false)?;
        self.feed_elector(host, ElectorInput::Tick)
    }

    /// Checks the ranges of a lead that has just taken a step.
    pub(crate) fn check_ranges_of(&mut self, host: usize) -> Result<(), Violation> {
        let machine = &self.machines[host];
        let Some((ranges, process)) = self.history.ranges.as_mut().zip(machine.process.as_ref()) else {
            return Ok(());
        };
        let moment = Moment {
            now: self.now,
            cluster: machine.cluster().unwrap_or_default(),
            is_cut_off: (0..self.scenario.fleet.hubs).all(|hub| !process.links.contains_key(&hub)),
            excused: &self.oracles.excused,
        };
        let lead = process.elector.as_ref().and_then(Elector::elected_lead);
        ranges.check_lead(&moment, lead, &mut self.counts.drawn).map(drop)
    }

    pub(super) fn note_record_for_ranges(&mut self, record: &HomeRecord) -> Result<(), Violation> {
        let ranges = self.history.ranges.as_mut();
        ranges.map_or(Ok(()), |ranges| ranges.note_home_record(record, &self.oracles.excused))
    }
}
