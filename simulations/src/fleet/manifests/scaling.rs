//! Scaling in a fleet: the shell between [`Ranges`](crate::ranges::Ranges) and the cores. A `host` is the index of a
//! machine.

use codeco_placement::election::elector::Elector;

use super::super::world::World;
use crate::engine::invariant::Violation;
use crate::ranges::Moment;

impl World {
    /// Checks the ranges of a lead that has just taken a step.
    pub(crate) fn check_ranges_of(&mut self, host: usize) -> Result<(), Violation> {
        let machine = &self.machines[host];
        let Some((ranges, process)) = self.shared.setup.ranges.as_mut().zip(machine.process.as_ref()) else {
            return Ok(());
        };
        let moment = Moment {
            now: self.now,
            cluster: machine.cluster().unwrap_or_default(),
            is_cut_off: (0..self.scenario.fleet.hubs).all(|hub| !process.links.contains_key(&hub)),
            oracles: &self.shared.oracles,
        };
        let lead = process.elector.as_ref().and_then(Elector::elected_lead);
        ranges.check_lead(&moment, lead, &mut self.shared.drawn).map(drop)
    }
}
