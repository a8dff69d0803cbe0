//! What a node tells of its energy.

use std::fmt;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::AppUid;
use crate::units::{MicroJoules, MilliWatts};

/// Most applications a node keeps account of.
pub const APPS_METERED_MAX: usize = 256;

/// Where a figure of energy is from; the most exact first.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Encode,
    Decode,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum EnergySource {
    /// Kepler's counters: of a node its processors and memory, of an application its own pods.
    Kepler,
    /// The energy registers of the node's processors; an application's part follows from the processor it requests.
    Rapl,
    /// The node's declared power at its measured load; an application's part follows from the processor it requests.
    Curve,
}

impl EnergySource {
    /// The word in metrics and views.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Kepler => "kepler",
            Self::Rapl => "rapl",
            Self::Curve => "curve",
        }
    }
}

impl fmt::Display for EnergySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// What an application has used on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub struct AppEnergy {
    /// Which.
    pub app: AppUid,
    /// Where the figure is from.
    pub source: EnergySource,
    /// How much, since the node has counted it.
    pub energy: MicroJoules,
}

/// A node's energy, in its own words. Spread when it has changed by enough to matter, so figures lag behind by a tenth.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct EnergyFact {
    /// Where the figures are from; `None`: nothing is known.
    pub source: Option<EnergySource>,
    /// Why nothing, or nothing new, is known; empty if all is well.
    pub trouble: String,
    /// Power of late.
    pub power: Option<MilliWatts>,
    /// Power at full load, and when idle unless that is declared, as measured. `None`: nothing but what is declared is known.
    pub range: Option<(Option<MilliWatts>, MilliWatts)>,
    /// What the node has used since it has counted.
    pub node: MicroJoules,
    /// What applications have used on it; at most [`APPS_METERED_MAX`].
    pub apps: Vec<AppEnergy>,
}
