//! Human-readable formats for durations and numbers.

use codeco_protocol::api::AGE_UNKNOWN;
use codeco_protocol::units::WallTime;

/// Formats a count with its noun in singular or plural.
pub(crate) fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Formats the time since `then`: `12s`, `3m`, `5h`, `2d`.
pub(crate) fn since(then: WallTime, now: WallTime) -> String {
    format_seconds(now.0.saturating_sub(then.0) / 1_000)
}

/// Formats an age that may be less than a second: `120ms`, `12s`.
pub(crate) fn age(ms: u64) -> String {
    match ms {
        AGE_UNKNOWN => "unknown".to_owned(),
        0..1_000 => format!("{ms}ms"),
        _ => format_seconds(ms / 1_000),
    }
}

fn format_seconds(seconds: u64) -> String {
    // Each unit is used from two of it on: 2 minutes, 2 hours, 2 days.
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats a round-trip time in milliseconds: `0.35 ms`, `12.4 ms`.
pub(crate) fn millis(us: u64) -> String {
    #[allow(clippy::cast_precision_loss)]
    let ms = us as f64 / 1_000.0;
    match us {
        0..10_000 => format!("{ms:.2} ms"),
        10_000..1_000_000 => format!("{ms:.1} ms"),
        _ => format!("{ms:.0} ms"),
    }
}

/// Formats a fraction as a percentage: `0%`, `0.4%`, `12%`.
pub(crate) fn percent(share: f64) -> String {
    let percent = share * 100.0;
    // From 9.95 on, one decimal would round to `10.0%`.
    if percent > 0.0 && percent < 9.95 { format!("{percent:.1}%") } else { format!("{percent:.0}%") }
}

/// Formats a number with at most three decimals; larger numbers get fewer.
pub(crate) fn number(value: f64) -> String {
    let text = match value.abs() {
        size if size >= 1_000.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 0.001 || size == 0.0 => format!("{value:.3}"),
        _ => return format!("{value:.1e}"),
    };
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

/// Formats a number with its unit.
pub(crate) fn measure(value: f64, unit: &str) -> String {
    if unit.is_empty() { number(value) } else { format!("{} {unit}", number(value)) }
}

/// Formats a score with a fixed number of decimals, so that columns line up.
pub(crate) fn score(value: f64) -> String {
    format!("{value:.4}")
}

/// Parses a duration above zero into seconds: `90s`, `1h30m`, `2d`, or a bare number of seconds.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    match seconds_or_zero(text)? {
        0 => Err(format!("{text:?} is no span of time above zero")),
        seconds => Ok(seconds),
    }
}

/// Like [`seconds`], for a wait that may be left out: `0` or `0s`.
pub(crate) fn seconds_or_zero(text: &str) -> Result<u64, String> {
    codeco_protocol::span::seconds(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_uses_a_readable_unit() {
        let all: Vec<String> =
            [0, 12, 119, 120, 7_199, 7_200, 172_800].into_iter().map(format_seconds).collect();
        assert_eq!(all, ["0s", "12s", "119s", "2m", "119m", "2h", "2d"]);
        assert_eq!(age(250), "250ms");
        assert_eq!(age(AGE_UNKNOWN), "unknown");
        assert_eq!(since(WallTime(10), WallTime(5)), "0s", "a clock that runs ahead");
    }

    #[test]
    fn larger_round_trips_and_percentages_get_fewer_decimals() {
        let all: Vec<String> = [0, 354, 12_432, 2_000_000].into_iter().map(millis).collect();
        assert_eq!(all, ["0.00 ms", "0.35 ms", "12.4 ms", "2000 ms"]);
        let all: Vec<String> = [0.0, 0.0042, 0.12, 1.0].into_iter().map(percent).collect();
        assert_eq!(all, ["0%", "0.4%", "12%", "100%"]);
    }

    #[test]
    fn number_is_short_but_never_rounds_to_zero() {
        let all: Vec<String> =
            [0.0, 0.5, 12.34, 1234.5, -0.25, 0.0001, f64::NAN].into_iter().map(number).collect();
        assert_eq!(all, ["0", "0.5", "12.3", "1234", "-0.25", "1.0e-4", "NaN"]);
    }

    #[test]
    fn duration_must_be_positive_with_a_known_unit() {
        assert_eq!(seconds("90"), Ok(90));
        assert_eq!(seconds("1h"), Ok(3_600));
        assert_eq!(seconds("2d"), Ok(172_800));
        for invalid in ["", "h", "0s", "1w", "-1h", "99999999999999999999d", "1.5s"] {
            assert!(seconds(invalid).is_err(), "{invalid}");
        }
    }
}
