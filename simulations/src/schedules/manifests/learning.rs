//! Learning in a schedule: the shell between [`Learning`] and the cores.

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::ledger::{LedgerInput, RuntimeFact};

use super::orders::NAMES;
use crate::engine::invariant::Violation;
use crate::operations::{Environment, Weather};
use crate::oracles::StopCause;
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::event::Event;
use crate::schedules::world::World;
use crate::usage;
use crate::usage::{Agent, Learning, Moment, Reader};

/// Time within which a lead acts on a node's word, unless messages are lost or held up, in microseconds.
const HEARD_WITHIN: u64 = 2_000_000;

impl World {
    /// Draws the use of services, and what the members make of it.
    pub(super) fn draw_learning(&mut self) {
        let mut rng = self.rng.fork();
        for host in &mut self.nodes {
            host.capacity.memory = usage::draw_memory(&mut rng);
        }
        let heard_within = if self.shared.setup.weather == Weather::Storm { u64::MAX } else { HEARD_WITHIN };
        self.shared.learning = Some(Learning::draw(&NAMES, heard_within, rng));
        self.after(usage::PERIOD, Event::Learn);
    }

    /// Lets every node measure its copies, and gives the leads and homes their profiles.
    pub(crate) fn learn(&mut self) -> Result<(), Violation> {
        self.after(usage::PERIOD, Event::Learn);
        for node in 0..self.nodes.len() {
            self.tend_copies(node)?;
            self.tell_weeks(node)?;
        }
        let moment = Moment::on(self.home_machine(), self);
        let Some(learning) = &mut self.shared.learning else { return Ok(()) };
        let first = self.home.home.as_mut().map(|home| (FIRST_HOME, home, self.home.life.number));
        let second = self.peer.as_mut().map(|peer| (SECOND_HOME, &mut peer.home, 0));
        for (seat, home, life) in first.into_iter().chain(second) {
            if let Some(profiles) = learning.profiles_for(Reader::Home(seat), life, moment) {
                home.set_profiles(profiles);
            }
        }
        Ok(())
    }

    fn tend_copies(&mut self, node: usize) -> Result<(), Violation> {
        let moment = Moment::on(node, self);
        let Some(learning) = &mut self.shared.learning else { return Ok(()) };
        let host = &mut self.nodes[node];
        let agent = host.ledger.as_ref().map(|ledger| Agent { ledger, life: host.life.number });
        let inputs = learning.tend(node, agent, &mut host.runtime, moment, &mut self.shared.drawn)?;
        for input in inputs {
            self.log.line(self.now, format_args!("{:?} learns {input:?}", self.nodes[node].config.id));
            if let LedgerInput::Runtime { replica, token, fact: RuntimeFact::Leaving } = &input {
                self.shared.oracles.history.note_cause(replica, *token, StopCause::Preempted);
                self.note_disturbance();
            }
            self.feed_ledger(node, input)?;
        }
        Ok(())
    }

    fn tell_weeks(&mut self, node: usize) -> Result<(), Violation> {
        let moment = Moment::on(node, self);
        let host = &self.electors[node];
        let is_lead = host.elector.as_ref().is_some_and(|elector| elector.elected_lead().is_some());
        let learning = self.shared.learning.as_mut().filter(|_| is_lead);
        let Some(weeks) = learning.and_then(|learning| learning.weeks_for(node, host.life.number, moment))
        else {
            return Ok(());
        };
        self.log.line(self.now, format_args!("lead {:?} expects {weeks:?}", self.nodes[node].config.id));
        self.feed_elector(node, ElectorInput::Weeks(weeks))
    }
}
