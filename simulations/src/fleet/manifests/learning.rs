//! Learning in a fleet: the shell between [`Learning`] and the cores. A `host` is the index of a machine.

use codeco_placement::election::elector::ElectorInput;

use super::super::world::World;
use super::orders::NAMES;
use crate::engine::invariant::Violation;
use crate::usage;
use crate::usage::{Agent, Learning, Moment, Reader};

impl World {
    /// Draws the use of services, and what the members make of it.
    pub(super) fn draw_learning(&mut self, mut rng: fastrand::Rng) {
        for node in self.machines.iter_mut().filter_map(|machine| machine.node.as_mut()) {
            node.capacity.memory = usage::draw_memory(&mut rng);
        }
        // Amid faults, a lead may miss a node's word for any time.
        self.shared.learning = Some(Learning::draw(&NAMES, u64::MAX, rng));
    }

    /// Lets a node measure its copies, and gives the lead and the home of a machine their profiles.
    pub(super) fn learn(&mut self, host: usize) -> Result<(), Violation> {
        if self.shared.learning.is_none() {
            return Ok(());
        }
        let moment = Moment::on(host, self);
        self.tend_copies(host, moment)?;
        let machine = &mut self.machines[host];
        let process = machine.process.as_mut().filter(|_| machine.paused_until <= self.now);
        let (Some(learning), Some(process)) = (&mut self.shared.learning, process) else { return Ok(()) };
        if let Some(home) = process.home.as_mut().filter(|home| home.apps().next().is_some())
            && let Some(profiles) = learning.profiles_for(Reader::Home(host), machine.life, moment)
        {
            home.set_profiles(profiles);
        }
        match process.leader_rank().and_then(|_| learning.weeks_for(host, machine.life, moment)) {
            Some(weeks) => self.feed_elector(host, ElectorInput::Weeks(weeks)),
            None => Ok(()),
        }
    }

    fn tend_copies(&mut self, host: usize, moment: Moment) -> Result<(), Violation> {
        let machine = &mut self.machines[host];
        let node = machine.node.as_mut().filter(|_| machine.paused_until <= self.now);
        let (Some(learning), Some(node)) = (&mut self.shared.learning, node) else { return Ok(()) };
        let ledger = machine.process.as_ref().and_then(|process| process.ledger.as_ref());
        let agent = ledger.map(|ledger| Agent { ledger, life: machine.life });
        for input in learning.tend(host, agent, &mut node.runtime, moment, &mut self.shared.drawn)? {
            self.note(host, format_args!("learns {input:?}"));
            self.feed_ledger(host, input)?;
        }
        Ok(())
    }
}
