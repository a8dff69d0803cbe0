//! A failure detector for schedules, in place of gossip. It is late, and during faults it errs in both
//! directions. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::ledger::LedgerInput;
use codeco_placement::presence::{Presence, Seen};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::Micros;

use crate::engine::invariant::Violation;
use crate::places::Scene;
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// Time between two looks of a node at its cluster.
const PERIOD: u64 = 400_000;
/// The interval of rest is short, so that a schedule spans many.
const REST_INTERVAL: Micros = Micros::from_secs(4);

/// The failure detectors of all nodes.
#[derive(Debug)]
pub(crate) struct Detector {
    rng: fastrand::Rng,
    /// The probability of a wrong verdict during faults.
    error_rate: f64,
    /// True if a process counts as alive while its elector is down.
    overlooks_electors: bool,
    /// True if no application begins as `fence`, so that elections rest too.
    pub(crate) avoids_fence: bool,
    /// The verdicts of each node.
    seen: BTreeMap<usize, BTreeMap<MemberId, Seen>>,
    /// The presence that each node was told last, with the lives of its ledger and its elector.
    told: BTreeMap<usize, (Presence, [Option<u64>; 2])>,
}

impl Detector {
    /// Returns the detector for a seed. Half of the seeds of each chore have none, so nothing rests in them.
    pub(crate) fn for_seed(seed: u64) -> Option<Self> {
        let mut rng = fastrand::Rng::with_seed(!seed);
        ((seed / 16) % 2 == 1).then(|| Self {
            error_rate: rng.f64() * rng.f64() * 0.1,
            overlooks_electors: rng.bool(),
            avoids_fence: rng.bool(),
            rng,
            seen: BTreeMap::new(),
            told: BTreeMap::new(),
        })
    }
}

impl World {
    /// Revises some verdicts of a node, and tells its cores.
    pub(crate) fn detect(&mut self, node: usize) -> Result<(), Violation> {
        let peers = self.hosts_of(self.nodes[node].cluster);
        let is_stormy = self.is_stormy();
        let Some(detector) = &mut self.detector else { return Ok(()) };
        let seen = detector.seen.entry(node).or_default();
        for peer in peers {
            let (host, elector) = (&self.nodes[peer], &self.electors[peer]);
            let is_alive = host.ledger.is_some()
                && (elector.elector.is_some() || detector.overlooks_electors)
                && !self.network.is_cut(peer, node);
            let errs = is_stormy && detector.rng.f64() < detector.error_rate;
            let verdict =
                if peer == node || is_alive != errs { Seen::Alive(host.life.number) } else { Seen::Silent };
            if detector.rng.u8(..3) == 0 {
                seen.insert(host.config.id, verdict);
            }
        }
        let presence = Presence::new(REST_INTERVAL, seen.clone());
        let (host, elector) = (&self.nodes[node], &self.electors[node]);
        self.counts.leads_at_rest += u64::from(elector.elector.as_ref().is_some_and(Elector::is_resting));
        let lives = [
            host.ledger.as_ref().map(|_| host.life.number),
            elector.elector.as_ref().map(|_| elector.life.number),
        ];
        let told = (presence.clone(), lives);
        let is_news = detector.told.insert(node, told.clone()) != Some(told);
        self.after(PERIOD, Event::Detect { node });
        if is_news {
            self.feed_ledger(node, LedgerInput::Presence(presence.clone()))?;
            self.feed_elector(node, ElectorInput::Presence(presence))?;
        }
        Ok(())
    }
}
