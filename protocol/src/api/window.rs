//! Maintenance windows: the hours of the week in which a cluster's copies may be updated.

use std::str::FromStr;

use crate::units::WallTime;
use crate::zone::Zone;

/// Label of a cluster with its [`Window`].
pub const WINDOW_LABEL: &str = "codeco.he-codeco.eu/window";

const TEXT_MAX: usize = 256;
const MINUTE_MS: u64 = 60_000;
const DAY: u64 = 24 * 60;
const WEEK: u64 = 7 * DAY;
/// The week starts on Thursday, as 1970 did.
const WEEKDAYS: [&str; 7] = ["thu", "fri", "sat", "sun", "mon", "tue", "wed"];

/// A weekly window, written as `[DAY[-DAY]] HH:MM-HH:MM [+HH:MM | ZONE]`, several of these separated by `;`, or
/// `never`. The days are those on which it opens. It has no commas, because they separate labels.
///
/// A window in a zone is open while the clocks there show one of its times. It thus loses the hour that they skip,
/// and has the one that they repeat twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    openings: Vec<Opening>,
}

/// The hours of one day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Opening {
    /// Its first minute of the week, in its zone.
    start: u64,
    minutes: u64,
    /// `None` is UTC.
    zone: Option<Zone>,
}

impl Window {
    /// Returns `true` if the window is open at `at`.
    #[must_use]
    pub fn is_open(&self, at: WallTime) -> bool {
        self.openings.iter().any(|opening| opening.is_open(at))
    }

    /// Returns the first opening after `at`; `None` for `never`.
    #[must_use]
    pub fn next_opening(&self, at: WallTime) -> Option<WallTime> {
        self.openings.iter().filter_map(|opening| opening.next_after(at)).min()
    }
}

impl Opening {
    fn is_open(&self, at: WallTime) -> bool {
        self.zone.map_or(Some(at), |zone| zone.local(at)).is_some_and(|local| self.includes(local))
    }

    fn next_after(&self, at: WallTime) -> Option<WallTime> {
        let Some(zone) = self.zone else { return Some(self.next_start(at)) };
        if self.is_open(at) {
            return zone.reaches(self.next_start(zone.local(at)?));
        }
        // A change of the clocks may lead into the middle of the hours.
        zone.first_from(at, |local| Some(if self.includes(local) { local } else { self.next_start(local) }))
    }

    fn minutes_since_start(&self, local: WallTime) -> u64 {
        (local.0 / MINUTE_MS + WEEK - self.start) % WEEK
    }

    fn includes(&self, local: WallTime) -> bool {
        self.minutes_since_start(local) < self.minutes
    }

    fn next_start(&self, local: WallTime) -> WallTime {
        WallTime((local.0 / MINUTE_MS + WEEK - self.minutes_since_start(local)).saturating_mul(MINUTE_MS))
    }
}

impl FromStr for Window {
    /// The form that was expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_MAX {
            return Err(format!("at most {TEXT_MAX} characters"));
        }
        let (text, mut openings) = (text.trim().to_ascii_lowercase(), Vec::new());
        if text != "never" {
            for part in text.split(';') {
                openings.extend(parse_openings(part)?);
            }
        }
        Ok(Self { openings })
    }
}

fn parse_openings(text: &str) -> Result<Vec<Opening>, String> {
    let mut words = text.split_whitespace().peekable();
    let (first_day, days) = match words.next_if(|word| word.starts_with(char::is_alphabetic)) {
        Some(word) => parse_days(word).ok_or_else(|| format!("days such as mon-fri in place of {word:?}"))?,
        None => (0, 7),
    };
    let word = words.next().unwrap_or_default();
    let hours = word.split_once('-').and_then(|(from, to)| parse_time(from).zip(parse_time(to)));
    let (from, to) = hours
        .filter(|(from, to)| from != to && *from < DAY)
        .ok_or_else(|| format!("hours such as 22:00-04:00 in place of {word:?}"))?;
    let offset = words.collect::<Vec<_>>().join(" ");
    let to_utc = parse_offset(&offset);
    let zone = to_utc.is_none().then(|| offset.parse::<Zone>()).transpose().map_err(|expected| {
        format!("an offset from UTC such as +01:00, or {expected}, in place of {offset:?}")
    })?;
    let minutes = if to > from { to - from } else { to + DAY - from };
    let opening = |day| Opening { start: (day * DAY + from + to_utc.unwrap_or(0)) % WEEK, minutes, zone };
    Ok((first_day..first_day + days).map(opening).collect())
}

/// Returns the first day and the number of days.
fn parse_days(word: &str) -> Option<(u64, u64)> {
    let number = |name| (0..).zip(WEEKDAYS).find(|(_, day)| *day == name).map(|(number, _)| number);
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let (first, last): (u64, u64) = (number(first)?, number(last)?);
    Some((first, (last + 7 - first) % 7 + 1))
}

/// Returns the minutes of `HH:MM`, up to 24:00.
fn parse_time(text: &str) -> Option<u64> {
    let (hours, minutes) = text.split_once(':').filter(|(_, minutes)| minutes.len() == 2)?;
    let (hours, minutes) = (u64::from(hours.parse::<u8>().ok()?), u64::from(minutes.parse::<u8>().ok()?));
    Some(hours * 60 + minutes).filter(|total| minutes < 60 && *total <= DAY)
}

/// Returns the minutes that turn local time into UTC, modulo a week.
fn parse_offset(text: &str) -> Option<u64> {
    let minutes = |text| parse_time(text).filter(|minutes| *minutes <= 14 * 60);
    match text.split_at_checked(1) {
        _ if matches!(text, "" | "utc") => Some(0),
        Some(("+", rest)) => Some(WEEK - minutes(rest)?),
        Some(("-", rest)) => minutes(rest),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::parse_rfc3339;

    #[test]
    fn window_is_open_at_its_local_hours_and_names_its_next_opening() {
        // 1 January 2027 is a Friday.
        let at = |time: &str| parse_rfc3339(&format!("2027-01-{time}:00Z")).unwrap();
        for (text, now, is_open, next) in [
            ("02:00-04:00", "01T02:00", true, Some("02T02:00")),
            ("02:00-04:00 UTC", "01T04:00", false, Some("02T02:00")),
            ("Mon-Fri 22:00-04:00", "02T03:59", true, Some("04T22:00")),
            ("mon-fri 22:00-04:00", "04T03:00", false, Some("04T22:00")),
            ("sat 00:00-24:00 +05:30", "01T18:30", true, Some("08T18:30")),
            ("wed 20:00-23:00 -08:00", "07T03:59", false, Some("07T04:00")),
            ("mon 01:00-02:00; sat-sun 10:00-11:00", "02T12:00", false, Some("03T10:00")),
            ("never", "01T00:00", false, None),
        ] {
            let window: Window = text.parse().unwrap();
            let found = (window.is_open(at(now)), window.next_opening(at(now)));
            assert_eq!(found, (is_open, next.map(at)), "{text} at {now}");
        }
    }

    #[test]
    fn window_in_a_zone_is_open_while_its_clocks_show_the_hours() {
        // Berlin skips 02:00 to 03:00 on 28 March 2027, and repeats it on 31 October; both at 01:00 UTC.
        let at = |time: &str| parse_rfc3339(&format!("2027-{time}:00Z")).unwrap();
        for (hours, now, is_open, next) in [
            ("22:00-04:00", "01-10T20:59", false, "01-10T21:00"),
            ("22:00-04:00", "07-10T20:00", true, "07-11T20:00"),
            ("02:00-03:00", "03-28T00:00", false, "03-29T00:00"),
            ("02:30-04:00", "03-28T00:00", false, "03-28T01:00"),
            ("01:00-02:30", "10-31T00:45", false, "10-31T01:00"),
            ("02:00-03:00", "10-31T01:59", true, "11-01T01:00"),
        ] {
            let window: Window = format!("{hours} Europe/Berlin").parse().unwrap();
            let found = (window.is_open(at(now)), window.next_opening(at(now)));
            assert_eq!(found, (is_open, Some(at(next))), "{hours} at {now}");
        }
    }

    #[test]
    fn wrong_window_is_refused_with_the_wrong_word() {
        for (text, cause) in [
            ("", "hours such as"),
            ("always", "\"always\""),
            ("sat,sun 02:00-04:00", "\"sat,sun\""),
            ("mon", "hours such as"),
            ("2-4", "\"2-4\""),
            ("02:00-02:00", "\"02:00-02:00\""),
            ("02:00-24:01", "\"02:00-24:01\""),
            ("02:00-04:00 Europe/Lisbn", "Europe/Lisbon"),
            ("02:00-04:00 +01:00 x", "offset"),
            ("02:00-04:00;", "hours such as"),
        ] {
            let expected = text.parse::<Window>().unwrap_err();
            assert!(expected.contains(cause), "{text}: {expected}");
        }
    }
}
