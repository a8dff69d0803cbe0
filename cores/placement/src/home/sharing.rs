//! The moves of a service's parked spares between clusters, under limits for the fleet.
//!
//! A host without a spare gets some in advance, so that it can scale while it is cut off. A last spare moves only to a
//! host that *asks*, because its load is above its range. Otherwise two idle hosts would pass it back and forth.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::ClusterName;
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{BootTime, Micros};

/// Minimum time between two moves of a service's parked spares.
const SHARING_PAUSE: Micros = Micros::from_secs(30);
/// Pause before spares move again for the same hosts, which may be unable to take any.
const VAIN_SHARING_PAUSE: Micros = Micros::from_secs(900);

/// The mandates of a service in one cluster.
#[derive(Default)]
pub(super) struct Holding {
    pub(super) mandates: u32,
    /// Number of those that are within the minimum, or awake.
    pub(super) anchors: u32,
    /// Number of those anchors that do not serve the newest version.
    pub(super) unsettled: u32,
    /// True if its lead has shown that it parks spares.
    pub(super) is_scaling: bool,
    /// True if its load was above its range at the last order. Its lead is about to wake any spare that came since.
    pub(super) asks_for_spares: bool,
    /// The parked spares that may go elsewhere.
    pub(super) parked_spares: Vec<(u32, MandateId)>,
}

/// The urgency with which a host without a spare needs one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    InAdvance,
    Now,
}

/// The pace of the moves of a service's parked spares.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Sharing {
    last_at: Option<BootTime>,
    /// The hosts that were without a spare at that time; empty once one of them has got any.
    unserved: BTreeMap<ClusterName, Need>,
    /// The time for which a move waits, if one does.
    pub(super) due_at: Option<BootTime>,
}

impl Holding {
    /// Returns the need of a cluster that could use a spare and has none. One that is on its way, or has not been
    /// reported, counts among the mandates and not among the anchors.
    fn need(&self) -> Option<Need> {
        let is_short = self.is_scaling && self.unsettled == 0 && self.mandates == self.anchors;
        is_short.then_some(if self.asks_for_spares { Need::Now } else { Need::InAdvance })
    }
}

impl Sharing {
    /// Returns the parked spares to recall now, so that other clusters get them: those of a cluster where nothing would
    /// wake them, or else half of the largest stock if a host has none left.
    pub(super) fn next_moves(
        &mut self,
        now: BootTime,
        holdings: &BTreeMap<&ClusterName, Holding>,
        hosts: &BTreeSet<ClusterName>,
    ) -> Vec<(u32, MandateId)> {
        let short: BTreeMap<ClusterName, Need> =
            hosts.iter().filter_map(|host| Some((host.clone(), holdings.get(host)?.need()?))).collect();
        if self.unserved.keys().any(|host| !short.contains_key(host)) {
            self.unserved.clear();
        }
        let stranded = holdings.values().filter(|holding| holding.anchors == 0 && !hosts.is_empty());
        let mut moving: Vec<_> = stranded.flat_map(|holding| holding.parked_spares.iter().copied()).collect();
        let mut pause = SHARING_PAUSE;
        if let Some(need) = short.values().max().filter(|_| moving.is_empty()) {
            moving = half_of_largest_stock(holdings, *need).to_vec();
            if short.iter().all(|(host, need)| self.unserved.get(host) >= Some(need)) {
                pause = VAIN_SHARING_PAUSE;
            }
        }
        self.due_at = self.last_at.map(|last| last + pause).filter(|due| now < *due && !moving.is_empty());
        if self.due_at.is_some() || moving.is_empty() {
            return Vec::new();
        }
        self.last_at = Some(now);
        self.unserved = short;
        moving
    }
}

fn half_of_largest_stock<'a>(
    holdings: &'a BTreeMap<&ClusterName, Holding>,
    need: Need,
) -> &'a [(u32, MandateId)] {
    let givers = holdings.values().filter(|holding| !holding.asks_for_spares);
    let stocks = givers.map(|holding| holding.parked_spares.as_slice());
    let stock = stocks.max_by_key(|stock| stock.len()).unwrap_or_default();
    let kept = match need {
        Need::InAdvance => stock.len().div_ceil(2),
        Need::Now => stock.len() / 2,
    };
    // A lead wakes the lowest indices first, so the highest are the least likely to have started since.
    &stock[kept..]
}
