//! The choices and surroundings of a run with generated manifests. Wall times are in milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_placement::ledger::LedgerConfig;
use codeco_protocol::api::FleetRules;
use codeco_protocol::demands::{HOSTNAME_LABEL, Level, ZONE_LABEL};
use codeco_protocol::ids::AppUid;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;
use codeco_protocol::units::{Bytes, MilliWatts, WallTime};
use fastrand::Rng;

use crate::engine::ports::host_network_label;
use crate::generator::{Dice, Generator, Order};
use crate::ranges::Ranges;

/// Largest error of a wall clock that is about right.
pub(crate) const CLOCK_ERROR_MAX_MS: i64 = 8_000;
/// The error of a wall clock that was never set: thirty days and five hours behind.
pub(crate) const UNSET_CLOCK_MS: i64 = -(30 * 24 + 5) * 3_600_000;

/// The faults of a run. Some promises hold only without faults, and a storm hides their breach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Weather {
    /// Nothing fails.
    Calm,
    /// Now and then a machine restarts or a cluster is cut off.
    Outages,
    /// Every kind of fault occurs.
    #[default]
    Storm,
}

impl Weather {
    pub(crate) fn allow_outages(&mut self) {
        if *self == Self::Calm {
            *self = Self::Outages;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Setup {
    pub(crate) weather: Weather,
    pub(crate) generator: Generator,
    /// The operations to choose from.
    pub(crate) orders: Vec<Order>,
    /// The next operation, if it follows up the last one, and the application that the last one was about.
    pub(super) sequel: Option<Order>,
    pub(super) last_target: Option<AppUid>,
    /// The nodes that were told to continue alone, each with the version of the voters and the term before that.
    pub(super) impositions: BTreeMap<usize, (u64, Term)>,
    /// `None` unless the run scales.
    pub(crate) ranges: Option<Ranges>,
    /// The applications of which a server has crashed since their last restart by a user.
    pub(super) crashed: BTreeSet<AppUid>,
    /// The nodes that have the volume claim.
    pub(crate) claims: BTreeSet<usize>,
    pub(crate) rules: Option<Arc<FleetRules>>,
    /// The error of each machine's wall clock that has one.
    pub(crate) clock_errors_ms: BTreeMap<usize, i64>,
    pub(crate) started_at: WallTime,
    /// The last time for which a scheduled run is owed. It is set when the faults and operations end.
    pub(crate) ended_at: Option<WallTime>,
}

impl Setup {
    /// Returns `true` while servers of a good version lose their readiness now and then.
    pub(super) fn has_flapping(&self) -> bool {
        self.generator.flaps && self.weather != Weather::Calm && self.ended_at.is_none()
    }
}

/// Gives a node the labels and properties that generated manifests ask for.
pub(crate) fn describe_node(host: usize, config: &mut LedgerConfig, capacity: &mut Resources, rng: &mut Rng) {
    config.labels.push((HOSTNAME_LABEL.to_owned(), config.name.to_string()));
    config.labels.push((ZONE_LABEL.to_owned(), format!("zone-{}", host % 2)));
    config.labels.extend(rng.bool().then(host_network_label));
    config.power = Some((MilliWatts(20_000), MilliWatts(rng.u64(50..200) * 1_000)));
    config.traits.security = rng.chance(80).then_some(Level::High);
    config.traits.compliance = config.traits.security;
    config.traits.cost = Some(rng.u64(10..100));
    capacity.memory = Bytes(8 << 30);
}
