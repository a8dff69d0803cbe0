//! Passes the failure detector's view of a simulated process to its ledger and its elector.

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::ledger::LedgerInput;
use codeco_placement::presence::{Presence, REST_INTERVAL, REST_INTERVAL_METERED};

use super::super::scenario::Profile;
use super::super::world::World;
use crate::engine::invariant::Violation;

impl World {
    /// Feeds both cores the presence if it has changed, or if one of them `has_started` and knows none.
    pub(crate) fn feed_presence(&mut self, host: usize, has_started: bool) -> Result<(), Violation> {
        let interval = match self.scenario.fleet.profile {
            Profile::Lan => REST_INTERVAL,
            Profile::Metered => REST_INTERVAL_METERED,
        };
        let machine = &mut self.machines[host];
        let (Some(process), Some(_)) = (&mut machine.process, &machine.node) else { return Ok(()) };
        let (members, views) = (process.ring.members(), &process.knowledge.views);
        let presence = Presence::observed(interval, &machine.identity, members, views, process.cut_off);
        if !has_started && process.presence == presence {
            return Ok(());
        }
        process.presence = presence.clone();
        self.feed_ledger(host, LedgerInput::Presence(presence.clone()))?;
        self.feed_elector(host, ElectorInput::Presence(presence))
    }
}
