//! Units as types: a number without its unit never crosses a function boundary.

use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

// Defines a `u64` newtype for one unit, with saturating arithmetic.
macro_rules! amount {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode, Serialize,
            Deserialize, JsonSchema,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl $name {
            /// The zero amount.
            pub const ZERO: Self = Self(0);

            /// The difference, or `None` if `other` is larger.
            #[must_use]
            pub fn checked_sub(self, other: Self) -> Option<Self> {
                self.0.checked_sub(other.0).map(Self)
            }

            /// The difference, or zero if `other` is larger.
            #[must_use]
            pub fn saturating_sub(self, other: Self) -> Self {
                Self(self.0.saturating_sub(other.0))
            }

            /// The sum, saturating at the maximum instead of wrapping.
            #[must_use]
            pub fn saturating_add(self, other: Self) -> Self {
                Self(self.0.saturating_add(other.0))
            }

            /// As a float, for scores.
            #[must_use]
            #[allow(clippy::cast_precision_loss)]
            pub fn as_f64(self) -> f64 {
                self.0 as f64
            }
        }

        impl Add for $name {
            type Output = Self;
            fn add(self, other: Self) -> Self {
                self.saturating_add(other)
            }
        }

        impl AddAssign for $name {
            fn add_assign(&mut self, other: Self) {
                *self = *self + other;
            }
        }

        impl Sub for $name {
            type Output = Self;
            fn sub(self, other: Self) -> Self {
                debug_assert!(self.0 >= other.0, "an amount never goes below zero");
                self.saturating_sub(other)
            }
        }

        impl Sum for $name {
            fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
                all.fold(Self::ZERO, Add::add)
            }
        }
    };
}

amount! {
    /// CPU, in millicores.
    MilliCpu
}
amount! {
    /// Memory or storage, in bytes.
    Bytes
}
amount! {
    /// Bandwidth, in bits per second.
    BitsPerSecond
}
amount! {
    /// Power, in thousandths of a watt.
    MilliWatts
}
amount! {
    /// Energy, in millionths of a joule.
    MicroJoules
}
amount! {
    /// A span of time, in microseconds.
    Micros
}

impl MilliWatts {
    /// Returns the energy used at this power during `span`.
    #[must_use]
    pub fn during(self, span: Micros) -> MicroJoules {
        let nanojoules = u128::from(self.0) * u128::from(span.0);
        MicroJoules(u64::try_from(nanojoules / 1_000).unwrap_or(u64::MAX))
    }
}

impl MicroJoules {
    /// Returns the average power of this energy over `span`, or `None` if `span` is zero.
    #[must_use]
    pub fn over(self, span: Micros) -> Option<MilliWatts> {
        let nanojoules = u128::from(self.0) * 1_000;
        Some(MilliWatts(u64::try_from(nanojoules.checked_div(u128::from(span.0))?).unwrap_or(u64::MAX)))
    }

    /// In joules, for metrics.
    #[must_use]
    pub fn joules(self) -> f64 {
        self.as_f64() / 1e6
    }
}

impl Micros {
    /// From milliseconds.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// From seconds.
    #[must_use]
    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000))
    }

    /// As the standard library's duration.
    #[must_use]
    pub const fn to_duration(self) -> Duration {
        Duration::from_micros(self.0)
    }
}

impl From<Duration> for Micros {
    fn from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }
}

/// A point on the machine's boot clock (`CLOCK_BOOTTIME`: monotonic, also counts while suspended), in
/// microseconds.
///
/// Comparable only with other points read on the same machine since the same boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct BootTime(pub u64);

impl BootTime {
    /// Time since `earlier`; zero if that is later.
    #[must_use]
    pub fn since(self, earlier: BootTime) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Micros> for BootTime {
    type Output = BootTime;
    fn add(self, span: Micros) -> BootTime {
        BootTime(self.0.saturating_add(span.0))
    }
}

/// A wall-clock time for display, in milliseconds since 1970 (UTC). Not used for leases or timeouts.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Encode,
    Decode,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(transparent)]
pub struct WallTime(pub u64);

impl fmt::Display for MilliCpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_multiple_of(1_000) { write!(f, "{}", self.0 / 1_000) } else { write!(f, "{}m", self.0) }
    }
}

impl fmt::Display for Bytes {
    /// Formats in the largest binary unit that fits, with one decimal unless it is whole: `512Mi`, `1.5Gi`,
    /// `17`.
    #[allow(clippy::cast_precision_loss)]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (unit, size) in [("Ti", 1_u64 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10)] {
            if self.0 >= size {
                return if self.0.is_multiple_of(size) {
                    write!(f, "{}{unit}", self.0 / size)
                } else {
                    write!(f, "{:.1}{unit}", self.0 as f64 / size as f64)
                };
            }
        }
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for BitsPerSecond {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (unit, size) in [("Gbit/s", 1_000_000_000), ("Mbit/s", 1_000_000), ("kbit/s", 1_000)] {
            if self.0 >= size && self.0.is_multiple_of(size) {
                return write!(f, "{} {unit}", self.0 / size);
            }
        }
        write!(f, "{} bit/s", self.0)
    }
}

impl fmt::Display for MicroJoules {
    /// Three digits and the unit that fits: `840 mJ`, `12.3 kJ`, `1.50 MJ`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_amount(f, self.joules(), ["mJ", "J", "kJ", "MJ", "GJ"])
    }
}

amount!(
    /// Carbon dioxide equivalents, in micrograms.
    MicroGrams
);

impl MicroGrams {
    /// The amount in grams.
    #[must_use]
    pub fn grams(self) -> f64 {
        self.as_f64() / 1e6
    }
}

impl fmt::Display for MicroGrams {
    /// Three digits and the unit that fits: `840 mg`, `12.3 g`, `1.50 kg`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_amount(f, self.grams(), ["mg", "g", "kg", "t", "kt"])
    }
}

/// Writes three digits. `units` are those for a thousandth, one, a thousand, a million and a billion.
fn write_amount(f: &mut fmt::Formatter<'_>, amount: f64, units: [&str; 5]) -> fmt::Result {
    let (value, unit) = match amount {
        amount if amount < 1.0 => (amount * 1e3, units[0]),
        amount if amount < 1e3 => (amount, units[1]),
        amount if amount < 1e6 => (amount / 1e3, units[2]),
        amount if amount < 1e9 => (amount / 1e6, units[3]),
        _ => (amount / 1e9, units[4]),
    };
    let decimals = match value {
        value if value <= 0.0 || value >= 100.0 => 0,
        value if value >= 10.0 => 1,
        _ => 2,
    };
    write!(f, "{value:.decimals$} {unit}")
}

impl fmt::Display for Micros {
    #[allow(clippy::cast_precision_loss)]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0..1_000 => write!(f, "{} µs", self.0),
            1_000..1_000_000 => write!(f, "{:.1} ms", self.0 as f64 / 1e3),
            _ => write!(f, "{:.1} s", self.0 as f64 / 1e6),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn energy_converts_from_power_and_formats_with_a_fitting_unit() {
        let hour = Micros::from_secs(3_600);
        let energy = MilliWatts(60_000).during(hour);
        assert_eq!((energy, energy.over(hour)), (MicroJoules(216_000_000_000), Some(MilliWatts(60_000))));
        assert_eq!(energy.over(Micros(0)), None, "no time, no power");
        let format = |microjoules| MicroJoules(microjoules).to_string();
        assert_eq!(
            [format(0), format(840_000), format(12_340_000_000), format(216_000_000_000)],
            ["0 mJ", "840 mJ", "12.3 kJ", "216 kJ"]
        );
    }
}
