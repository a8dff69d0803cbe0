//! The reasons of a verdict, and their sentences.

use std::fmt;

use super::Days;

/// The cause of a count. Loads are in replicas. A start is in steps, and absent until one has been measured.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Reason {
    /// The present load needs the count.
    Load {
        /// The load.
        load: f64,
        /// The share of the replicas' capacity that it takes.
        used: f64,
    },
    /// A recent load needed the count, and may return.
    Held {
        /// The highest recent load.
        peak: f64,
        /// The steps for which a peak is held.
        steps: u32,
    },
    /// The load has risen at this time on earlier days.
    UsualRise {
        /// The days on which it does.
        days: Days,
        /// The expected load.
        peak: f64,
        /// The time that a replica needs to start.
        start: Option<f64>,
    },
    /// The neural model expects a higher load.
    Forecast {
        /// A high quantile of the coming load.
        peak: f64,
        /// The time that a replica needs to start.
        start: Option<f64>,
    },
    /// The count does not fall before a few loads have been seen.
    Settling,
    /// There is no load, and the last replica stays for a while.
    Lingering {
        /// The steps until it goes.
        steps_left: u32,
    },
    /// There has been no load for a while.
    Idle,
    /// The load needs fewer replicas than the floor.
    Floor,
    /// The load needs more replicas than the ceiling.
    Ceiling {
        /// The count without a ceiling.
        needed: u32,
    },
    /// The signal is missing or stale, and the count is held.
    Missing,
    /// The signal is no possible load, and the count is held.
    Absurd {
        /// Its value.
        load: f64,
    },
    /// The signal is far above all earlier ones, and the count is held until the next step confirms it.
    Jump {
        /// Its value.
        load: f64,
    },
}

impl Reason {
    /// Returns a word for programs, which stays the same between releases.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Load { .. } => "load",
            Self::Held { .. } => "held",
            Self::UsualRise { .. } => "usual-rise",
            Self::Forecast { .. } => "forecast",
            Self::Settling => "settling",
            Self::Lingering { .. } => "lingering",
            Self::Idle => "idle",
            Self::Floor => "floor",
            Self::Ceiling { .. } => "ceiling",
            Self::Missing => "signal-missing",
            Self::Absurd { .. } => "signal-absurd",
            Self::Jump { .. } => "signal-jump",
        }
    }

    /// Returns `true` if the count is held because the signal cannot be believed.
    #[must_use]
    pub fn is_signal_fault(&self) -> bool {
        matches!(self, Self::Missing | Self::Absurd { .. } | Self::Jump { .. })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Load { load, used } => {
                write!(f, "load is that of {load:.1} full replicas, a use of {:.0} %", used * 100.0)
            }
            Self::Held { peak, steps } => {
                write!(f, "load reached that of {peak:.1} full replicas within the last {steps} min")
            }
            Self::UsualRise { days, start, .. } => {
                write!(f, "load rises at this time {days}{}", Start(start))
            }
            Self::Forecast { peak, start } => {
                write!(f, "the model expects the load of up to {peak:.1} full replicas{}", Start(start))
            }
            Self::Settling => f.write_str("load has been measured too briefly to scale down"),
            Self::Lingering { steps_left } => {
                write!(f, "there is no load, and the last replica stays for another {steps_left} min")
            }
            Self::Idle => f.write_str("there is no load"),
            Self::Floor => f.write_str("load needs less than the minimum"),
            Self::Ceiling { needed } => write!(f, "load needs {needed} replicas, which is above the maximum"),
            Self::Missing => f.write_str("the signal is missing or stale, so the count is held"),
            Self::Absurd { load } if load.abs() < 1e9 => {
                write!(f, "the signal gives an impossible load of {load:.2} replicas, so the count is held")
            }
            Self::Absurd { load } => {
                write!(f, "the signal gives an impossible load of {load:.1e} replicas, so the count is held")
            }
            Self::Jump { load } => {
                write!(f, "load jumped to {load:.0} replicas, so the count is held until that is confirmed")
            }
        }
    }
}

/// The clause about a start of this many steps.
struct Start(Option<f64>);

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => Ok(()),
            Some(steps) if steps < 1.0 => write!(f, ", and a start takes {:.0} s", (steps * 60.0).max(1.0)),
            Some(steps) => write!(f, ", and a start takes {steps:.0} min"),
        }
    }
}
