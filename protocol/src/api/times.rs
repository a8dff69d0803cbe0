//! Formatting and parsing of wall-clock times.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::units::WallTime;

/// Formats a time as RFC 3339 in UTC with milliseconds: `2026-11-05T08:30:00.250Z`. Times after the year 9999
/// are printed as a number of milliseconds.
#[must_use]
pub fn rfc3339(at: WallTime) -> String {
    let nanos = i128::from(at.0) * 1_000_000;
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(nanos) else { return format!("{} ms", at.0) };
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z",
        time.year(),
        u8::from(time.month()),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
        time.millisecond()
    )
}

/// Formats a time as HTTP does: `Thu, 05 Nov 2026 08:30:00 GMT` (RFC 9110 §5.6.7).
#[must_use]
pub fn http_date(at: WallTime) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000_000);
    let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (weekday, month, (hour, minute, second)) =
        (time.weekday().to_string(), time.month().to_string(), time.to_hms());
    format!(
        "{weekday:.3}, {:02} {month:.3} {} {hour:02}:{minute:02}:{second:02} GMT",
        time.day(),
        time.year()
    )
}

/// Parses RFC 3339, truncating to milliseconds. Returns `None` for invalid input and for times before 1970.
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<WallTime> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    u64::try_from(time.unix_timestamp_nanos().div_euclid(1_000_000)).ok().map(WallTime)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn time_round_trips_through_rfc3339() {
        assert_eq!(rfc3339(WallTime(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(WallTime(1_793_867_400_250)), "2026-11-05T08:30:00.250Z");
        // The last two are 29 February 2000 and the last millisecond of the year 9999.
        for at in [0, 1, 951_782_400_000, 253_402_300_799_999] {
            assert_eq!(parse_rfc3339(&rfc3339(WallTime(at))), Some(WallTime(at)), "{at}");
        }
    }

    #[test]
    fn time_out_of_range_is_not_approximated() {
        assert_eq!(rfc3339(WallTime(u64::MAX)), "18446744073709551615 ms");
        assert_eq!(parse_rfc3339("yesterday"), None);
        assert_eq!(parse_rfc3339("1960-01-01T00:00:00Z"), None);
    }
}
