//! Spans of time in options and settings that count in one unit, such as `--lease-ms`.
//!
//! The syntax is that of manifests. A bare number is in the option's own unit.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::api::Quantity as _;
use crate::units::Micros;

/// The unit in which an option counts.
#[derive(Clone, Copy)]
struct Unit {
    symbol: &'static str,
    name: &'static str,
    length: Micros,
}

impl Unit {
    fn count<T: TryFrom<u64>>(self, text: &str) -> Result<T, String> {
        let count = text.parse().or_else(|_| self.count_with_unit(text))?;
        T::try_from(count).map_err(|_| format!("{text:?} is too long a span of time"))
    }

    fn count_with_unit(self, text: &str) -> Result<u64, String> {
        let Self { symbol, name, length } = self;
        let own_unit = if text.parse::<f64>().is_ok() { symbol } else { "" };
        let span = Micros::parse_quantity(&format!("{text}{own_unit}")).map_err(|_| {
            format!("{text:?} is no span of time: expected a value such as 90s, 30m, 1h or 2d, or a number of {name}")
        })?;
        if !span.0.is_multiple_of(length.0) {
            return Err(format!("{text:?} is no whole number of {name}"));
        }
        Ok(span.0 / length.0)
    }

    fn count_in_file<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
        self,
        deserializer: D,
    ) -> Result<Option<T>, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::Null => return Ok(None),
            Value::String(text) => text,
            other => other.to_string(),
        };
        self.count(&text).map(Some).map_err(D::Error::custom)
    }
}

/// Defines the readers of one unit: for an argument, and for an optional field of a file.
macro_rules! readers {
    ($argument:ident, $field:ident, $symbol:literal, $name:literal, $length:expr) => {
        #[doc = concat!("Reads a span of time as a number of ", $name, ".")]
        ///
        /// # Errors
        /// The text is no span of time, no multiple of the unit, or too large for `T`.
        pub fn $argument<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
            Unit { symbol: $symbol, name: $name, length: $length }.count(text)
        }

        #[doc = concat!("Like [`", stringify!($argument), "`], for a text or a number in a file.")]
        ///
        /// # Errors
        /// The same.
        pub fn $field<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
            deserializer: D,
        ) -> Result<Option<T>, D::Error> {
            Unit { symbol: $symbol, name: $name, length: $length }.count_in_file(deserializer)
        }
    };
}

readers!(millis, millis_in_file, "ms", "milliseconds", Micros::from_millis(1));
readers!(seconds, seconds_in_file, "s", "seconds", Micros::from_secs(1));
readers!(hours, hours_in_file, "h", "hours", Micros::from_secs(3_600));
readers!(days, days_in_file, "d", "days", Micros::from_secs(86_400));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_number_is_in_the_unit_of_the_option_and_any_other_unit_is_converted() {
        assert_eq!(["2000", "2s", "2e3", "0.5m"].map(millis::<u64>), [2_000, 2_000, 2_000, 30_000].map(Ok));
        assert_eq!(["90", "1m30s", "1.5 min", "0d"].map(seconds::<u64>), [90, 90, 90, 0].map(Ok));
        assert_eq!(["36", "1d12h", "1.5d"].map(hours::<u32>), [36; 3].map(Ok));
        assert_eq!(["2", "48h"].map(days::<u64>), [2; 2].map(Ok));
    }

    #[test]
    fn span_is_never_rounded_or_cut() {
        for (text, expected) in [
            ("90m", "no whole number of hours"),
            ("1.5", "no whole number of hours"),
            ("1h30", "no span of time"),
            ("-1", "no span of time"),
            ("inf", "no span of time"),
            ("", "no span of time"),
            ("4294967296", "too long"),
        ] {
            assert!(hours::<u32>(text).is_err_and(|error| error.contains(expected)), "{text}");
        }
    }
}
