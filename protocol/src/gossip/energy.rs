//! Energy facts that a node publishes.

use std::fmt;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::carbon::Consumption;
use crate::ids::AppUid;
use crate::units::{MicroJoules, MilliWatts};

/// Maximum number of applications that a node meters.
pub const APPS_METERED_MAX: usize = 256;
/// Maximum number of services in a node's published accounts.
pub const SERVICES_ACCOUNTED_MAX: usize = 512;

/// Source of an energy figure, most accurate first.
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
    /// Kepler's counters: CPU and memory for a node, the application's own pods for an application.
    Kepler,
    /// The RAPL registers of the node's CPUs. An application's share is derived from its CPU request.
    Rapl,
    /// The node's declared power curve at its measured load. An application's share is derived from its CPU
    /// request.
    Curve,
}

impl EnergySource {
    /// Returns the name used in metrics and views.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kepler => "kepler",
            Self::Rapl => "rapl",
            Self::Curve => "curve",
        }
    }
}

impl fmt::Display for EnergySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Energy used by an application on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub struct AppEnergy {
    /// The application.
    pub app: AppUid,
    /// Source of the figure.
    pub source: EnergySource,
    /// Energy used since the node began metering.
    pub energy: MicroJoules,
}

/// A node's energy report. Published only after a significant change, so each figure may be off by up to a
/// tenth of its value.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct EnergyFact {
    /// Source of the figures; `None` if there are none.
    pub source: Option<EnergySource>,
    /// Reason for missing or outdated figures; empty if there is no problem.
    pub problem: String,
    /// Recent power draw.
    pub power: Option<MilliWatts>,
    /// Measured power as `(idle, full load)`; `None` if nothing was measured. The idle power alone is `None`
    /// if it was declared instead of measured.
    pub range: Option<(Option<MilliWatts>, MilliWatts)>,
    /// Energy used by the node since it began metering.
    pub node: MicroJoules,
    /// Energy used per application; at most [`APPS_METERED_MAX`] entries.
    pub apps: Vec<AppEnergy>,
}

/// A node's accounts of energy and carbon, all of one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AccountsFact {
    /// The whole node.
    pub node: Consumption,
    /// All applications that it has run.
    pub applications: Consumption,
    /// The rest: idle power, and work that is not CODECO's.
    pub idle: Consumption,
    /// Each application with one of its services; at most [`SERVICES_ACCOUNTED_MAX`].
    pub services: Vec<(AppUid, String, Consumption)>,
}
