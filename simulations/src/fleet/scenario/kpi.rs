//! Key performance indicators (KPIs) of a use case: a value measured over a whole run, and its bounds.

use serde::{Deserialize, Serialize};

use super::Scenario;

/// A KPI and its bounds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KpiShape {
    /// Description of the KPI.
    pub about: String,
    /// The quantity to measure.
    pub measure: Measure,
    /// Upper bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<f64>,
    /// Lower bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<f64>,
    /// Number of the application in the scenario, from 1.
    #[serde(default = "first")]
    pub app: usize,
}

fn first() -> usize {
    1
}

/// A quantity measured for an application, from the first time it is fully running until the end of the run.
/// With several instances the worst one counts; percentiles are taken over all instances together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Measure {
    /// Percentage of the time in which enough replicas of a service were ready.
    Serving {
        /// The service's name.
        service: String,
        /// Replicas required. Defaults to the number in the manifest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        replicas: Option<usize>,
    },
    /// The longest time, in seconds, in which too few replicas of a service were ready.
    Interruption {
        /// The service's name.
        service: String,
        /// Replicas required. Defaults to the number in the manifest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        replicas: Option<usize>,
    },
    /// A percentile of the one-way delay from each replica of a channel's sender to the nearest replica of
    /// its receiver, in milliseconds. The delay is infinite while an end is missing or cut off.
    Delay {
        /// The channel's name.
        channel: String,
        /// The percentile, over time.
        percent: f64,
    },
    /// A percentile of the seconds that a service takes to follow its moving user. It has followed once it
    /// runs at the user's new stop, with each of its channels within its delay limit.
    Following {
        /// The percentile, over all moves.
        percent: f64,
    },
    /// The largest number of replicas that were outside the given regions at any time.
    Outside {
        /// The regions.
        regions: Vec<String>,
        /// The service to count. Defaults to all services.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        service: Option<String>,
    },
    /// Peak power of all replicas, in per cent of the fleet's power at full load.
    Power,
}

impl Measure {
    /// Returns the percentile, if the measure has one.
    pub(crate) fn percent(&self) -> Option<f64> {
        match self {
            Self::Delay { percent, .. } | Self::Following { percent } => Some(*percent),
            _ => None,
        }
    }

    /// Returns the unit of the measure.
    #[must_use]
    pub fn unit(&self) -> &'static str {
        match self {
            Self::Serving { .. } | Self::Power => "%",
            Self::Interruption { .. } | Self::Following { .. } => "s",
            Self::Delay { .. } => "ms",
            Self::Outside { .. } => "replicas",
        }
    }
}

impl KpiShape {
    /// Returns `true` if a value is within the bounds.
    #[must_use]
    pub fn holds(&self, value: f64) -> bool {
        self.at_most.is_none_or(|most| value <= most) && self.at_least.is_none_or(|least| value >= least)
    }

    /// Returns the bounds as text.
    #[must_use]
    pub fn bound(&self) -> String {
        let unit = self.measure.unit();
        let most = self.at_most.map(|most| format!("at most {most} {unit}"));
        let least = self.at_least.map(|least| format!("at least {least} {unit}"));
        most.into_iter().chain(least).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), String> {
        let invalid = |problem: String| Err(format!("kpis: {:?}: {problem}", self.about));
        let Some(shape) = self.app.checked_sub(1).and_then(|app| scenario.apps.get(app)) else {
            let apps = scenario.apps.len();
            return invalid(format!("app: found {}, expected the number of one of {apps} apps", self.app));
        };
        if self.at_most.is_none() && self.at_least.is_none() {
            return invalid("expected at_most or at_least".to_owned());
        }
        // The first instance at its first stop, resolved as generation 1.
        let app = shape.manifest(0, 0)?.resolve(1).map_err(|_| "the manifest is invalid".to_owned())?;
        let services = || app.services.iter().map(|service| service.name.to_string()).collect();
        let check_one_of = |kind: &str, name: &str, valid_names: Vec<String>| {
            if valid_names.iter().any(|valid| valid == name) {
                return Ok(());
            }
            invalid(format!("{kind}: found {name}, expected one of {}", valid_names.join(", ")))
        };
        match &self.measure {
            Measure::Serving { service, .. } | Measure::Interruption { service, .. } => {
                check_one_of("service", service, services())
            }
            Measure::Delay { channel, percent } => {
                check_one_of("channel", channel, app.channels.iter().map(|c| c.name.clone()).collect())?;
                check_percent(*percent).or_else(invalid)
            }
            Measure::Following { .. } if shape.route.is_none() => {
                invalid("no user moves: expected apps.route".to_owned())
            }
            Measure::Following { percent } => check_percent(*percent).or_else(invalid),
            Measure::Outside { service: Some(service), .. } => check_one_of("service", service, services()),
            Measure::Outside { .. } | Measure::Power => Ok(()),
        }
    }
}

fn check_percent(percent: f64) -> Result<(), String> {
    if (0.0..=100.0).contains(&percent) {
        Ok(())
    } else {
        Err(format!("percent: found {percent}, expected 0 to 100"))
    }
}
