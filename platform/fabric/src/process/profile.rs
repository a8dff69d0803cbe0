//! The failure detection profiles that users can choose from.

use codeco_membership::RingConfig;
use serde::{Deserialize, Serialize};

/// Trade-off between detection speed and traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MembershipProfile {
    /// Detect failures quickly.
    #[default]
    Lan,
    /// Use little traffic, for links that are billed by volume.
    Metered,
}

impl MembershipProfile {
    /// Returns the timings and sizes of this profile.
    #[must_use]
    pub fn config(self) -> RingConfig {
        match self {
            Self::Lan => RingConfig::lan(),
            Self::Metered => RingConfig::metered(),
        }
    }
}
