//! Job schedules: the five fields of crontab(5), shortcuts such as `@daily`, and `@every SPAN`. These
//! are the forms that a CronJob accepts (kubernetes.io/docs/concepts/workloads/controllers/cron-jobs,
//! «Schedule syntax»). The fields mean what they mean to its parser (github.com/robfig/cron, parser.go and spec.go).
//!
//! The fields are in UTC or in a time zone. When its clocks change, a schedule for some hours of the day runs once
//! for a repeated time, and at the change for all skipped ones. A schedule for every hour keeps its pace.

use std::ops::RangeInclusive;
use std::str::FromStr;

use time::OffsetDateTime;

use crate::api::Quantity as _;
use crate::units::{Micros, WallTime};
use crate::zone::Zone;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MINUTES: u64 = 24 * 60;
/// Number of days searched for the next run: the next 29 February may be eight years away.
const DAYS_MAX: u64 = 9 * 366;
/// Maximum number of repeated minutes that are passed over. No zone has ever repeated more than a day.
const REPEATED_MINUTES_MAX: usize = 24 * 60;
const EVERY_HOUR: u64 = (1 << 24) - 1;
const TEXT_MAX: usize = 256;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The parsed schedule of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Schedule {
    /// At every multiple of this many milliseconds since 1970.
    Every(u64),
    /// At every minute that matches the five cron fields.
    Calendar(Calendar),
    /// At no time: the schedule names a day that its month lacks, or a zone that only a later version knows.
    Never,
}

/// The five cron fields, each as a bit set of its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Calendar {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// True if both day fields are restricted. A day then matches if either does, as in crontab(5).
    either_day: bool,
    /// The zone of the fields; `None` is UTC.
    zone: Option<Zone>,
}

/// A schedule with the text that it was read from, which is the form in which it is stored and sent.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct WrittenSchedule {
    text: String,
    parsed: Schedule,
}

impl WrittenSchedule {
    /// Returns the text, as the manifest has it. Only a span in days is rewritten.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the schedule that the text stands for.
    #[must_use]
    pub fn parsed(&self) -> Schedule {
        self.parsed
    }
}

impl FromStr for WrittenSchedule {
    /// The form that was expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A stored schedule that never fires must stay one, because a job without a schedule runs at once.
        let parsed = Schedule::read(text)?;
        // A member of 0.2.0 knows no days, and would drop the schedule.
        let text = match parsed {
            Schedule::Every(span_ms) if text.contains('d') && span_ms.is_multiple_of(HOUR_MS) => {
                format!("@every {}h", span_ms / HOUR_MS)
            }
            Schedule::Every(span_ms) if text.contains('d') => format!("@every {}s", span_ms / 1_000),
            _ => text.to_owned(),
        };
        Ok(Self { text, parsed })
    }
}

impl FromStr for Schedule {
    /// The form that was expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match Self::read(text)? {
            Self::Never => Err("a day that its month has".to_owned()),
            schedule => Ok(schedule),
        }
    }
}

impl Schedule {
    fn read(text: &str) -> Result<Self, String> {
        let valid_forms =
            || "five fields as in a crontab (\"30 2 * * mon-fri\"), @daily, or @every 10min".to_owned();
        let text = Some(text.trim()).filter(|text| text.len() <= TEXT_MAX).ok_or_else(valid_forms)?;
        if let Some(span) = text.strip_prefix("@every ") {
            let span = Micros::parse_quantity(span.trim()).ok().filter(|span| *span >= Micros::from_secs(1));
            // Parts of a second are cut off (`Every` in constantdelay.go).
            return span
                .map(|span| Self::Every(span.0 / 1_000_000 * 1_000))
                .ok_or_else(|| "@every with a span of 1s or more, such as 90s, 10m or 1d".into());
        }
        if text.starts_with("TZ=") || text.starts_with("CRON_TZ=") {
            return Err("five fields without a zone, which goes to timeZone".to_owned());
        }
        let text = text.to_ascii_lowercase();
        let fields = match text.as_str() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            fields => fields,
        };
        let [minute, hour, day, month, weekday] = fields.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(valid_forms());
        };
        let weekdays = WEEKDAY.parse(weekday)?;
        let schedule = Self::Calendar(Calendar {
            minutes: MINUTE.parse(minute)?,
            hours: HOUR.parse(hour)?,
            days: DAY.parse(day)?,
            months: MONTH.parse(month)?,
            // Sunday is both 0 and 7, so copy bit 7 to bit 0.
            weekdays: weekdays | weekdays >> 7,
            either_day: !is_unrestricted(day) && !is_unrestricted(weekday),
            zone: None,
        });
        Ok(schedule.next_after(WallTime(0)).map_or(Self::Never, |_| schedule))
    }
}

/// Returns `true` if a part of the field is `*`, with no step or a step of one. Kubernetes reads a day field so
/// (github.com/robfig/cron, `getRange` in parser.go).
fn is_unrestricted(field: &str) -> bool {
    field.split(',').any(|part| {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        matches!(range, "*" | "?") && step.parse() == Ok(1_usize)
    })
}

/// One of the five fields.
struct Field {
    label: &'static str,
    min: usize,
    /// The end of `*`, and of a step from a single value such as `45/5`.
    last: usize,
    /// The highest value that may be written. A weekday may be 7 as in crontab(5), which a CronJob refuses.
    max: usize,
    /// Aliases for the values from `min` on.
    names: &'static [&'static str],
}

const MINUTE: Field = Field { label: "minute", min: 0, last: 59, max: 59, names: &[] };
const HOUR: Field = Field { label: "hour", min: 0, last: 23, max: 23, names: &[] };
const DAY: Field = Field { label: "day", min: 1, last: 31, max: 31, names: &[] };
const MONTH: Field = Field { label: "month", min: 1, last: 12, max: 12, names: &MONTHS };
const WEEKDAY: Field = Field { label: "weekday", min: 0, last: 6, max: 7, names: &WEEKDAYS };

impl Field {
    /// Parses a list such as `1,10-20/5` into a bit set.
    fn parse(&self, list: &str) -> Result<u64, String> {
        let Self { label, min, max, .. } = self;
        list.split(',').try_fold(0, |bits, part| match self.range(part) {
            None => Err(format!("{label}s of {min} to {max} in place of {list:?}")),
            Some((range, _)) if range.is_empty() => {
                let advice = if part.contains("-sun") { "; Sunday is 0, or 7 as in mon-7" } else { "" };
                Err(format!("{label}s of {min} to {max}, with the lower end of a range first: {part:?} runs backwards{advice}"))
            }
            Some((range, step)) => Ok(range.step_by(step).fold(bits, |bits, value| bits | 1_u64 << value)),
        })
    }

    /// Returns the range and the step of one part of a list.
    fn range(&self, part: &str) -> Option<(RangeInclusive<usize>, usize)> {
        let (range, step) = part.split_once('/').map_or((part, None), |(range, step)| (range, Some(step)));
        let range = match range.split_once('-') {
            _ if matches!(range, "*" | "?") => self.min..=self.last,
            Some((from, to)) => self.value(from)?..=self.value(to)?,
            None => {
                let from = self.value(range)?;
                let to = if step.is_some() { self.last.max(from) } else { from };
                from..=to
            }
        };
        let step = step.map_or(Some(1), |step| step.parse().ok()).filter(|step| *step > 0)?;
        Some((range, step))
    }

    fn value(&self, word: &str) -> Option<usize> {
        let named = self.names.iter().position(|name| *name == word).map(|index| index + self.min);
        named.or_else(|| word.parse().ok()).filter(|value| (self.min..=self.max).contains(value))
    }
}

impl Schedule {
    /// Returns the schedule with its fields in `zone`. A span is the same in every zone.
    #[must_use]
    pub fn in_zone(self, zone: Zone) -> Self {
        match self {
            Self::Calendar(calendar) => Self::Calendar(Calendar { zone: Some(zone), ..calendar }),
            Self::Every(_) | Self::Never => self,
        }
    }

    /// Returns the first scheduled time after `at`.
    #[must_use]
    pub fn next_after(&self, at: WallTime) -> Option<WallTime> {
        match self {
            Self::Every(span) => (at.0.checked_div(*span)? + 1).checked_mul(*span).map(WallTime),
            Self::Calendar(calendar) => calendar.next_after(at),
            Self::Never => None,
        }
    }
}

fn has_bit(bits: u64, value: impl Into<u64>) -> bool {
    bits >> value.into() & 1 == 1
}

impl Calendar {
    fn next_after(&self, at: WallTime) -> Option<WallTime> {
        let just_after = |time: WallTime| WallTime(time.0.saturating_add(1));
        let Some(zone) = self.zone else { return self.first_match_from(just_after(at)) };
        if self.hours == EVERY_HOUR {
            return zone.first_from(just_after(at), |local| self.first_match_from(local));
        }
        let next_match = |local: &WallTime| self.first_match_from(just_after(*local));
        let matches = std::iter::successors(next_match(&zone.local(at)?), next_match);
        // During the second pass of an hour, its remaining times have been reached before.
        matches.take(REPEATED_MINUTES_MAX).map_while(|local| zone.reaches(local)).find(|due| *due > at)
    }

    /// Returns the first local time that matches the fields and is not before `local`.
    fn first_match_from(&self, local: WallTime) -> Option<WallTime> {
        // Minutes and days count from 1970. Search the remaining minutes of each matching day.
        let first_minute = local.0.div_ceil(MINUTE_MS);
        let days =
            (first_minute / DAY_MINUTES..).take_while(|day| *day < first_minute / DAY_MINUTES + DAYS_MAX);
        let mut minutes = days
            .filter(|day| self.has_day(*day))
            .flat_map(|day| (day * DAY_MINUTES).max(first_minute)..(day + 1) * DAY_MINUTES);
        let is_scheduled =
            |minute: &u64| has_bit(self.minutes, minute % 60) && has_bit(self.hours, minute / 60 % 24);
        minutes.find(is_scheduled).map(|minute| WallTime(minute * MINUTE_MS))
    }

    /// Returns `true` if the schedule includes `day`, counted in days since 1970.
    fn has_day(&self, day: u64) -> bool {
        let seconds = i64::try_from(day * DAY_MINUTES * 60).unwrap_or(i64::MAX);
        let Ok(date) = OffsetDateTime::from_unix_timestamp(seconds) else { return false };
        let (matches_day, matches_weekday) = (
            has_bit(self.days, date.day()),
            has_bit(self.weekdays, date.weekday().number_days_from_sunday()),
        );
        has_bit(self.months, u8::from(date.month()))
            && if self.either_day { matches_day || matches_weekday } else { matches_day && matches_weekday }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::api::{parse_rfc3339, rfc3339};

    #[test]
    fn next_time_matches_cron() {
        let friday = parse_rfc3339("2027-01-01T02:30:00Z").unwrap();
        for (text, next) in [
            ("* * * * *", "2027-01-01T02:31:00"),
            ("30 2 * * MON-fri", "2027-01-04T02:30:00"),
            ("*/20 1,3-5 * * *", "2027-01-01T03:00:00"),
            ("45/5 * * * ?", "2027-01-01T02:45:00"),
            ("0 0 * * 7", "2027-01-03T00:00:00"),
            // Both day fields are restricted, so the next Friday matches although it is not the 13th.
            ("0 0 13 * fri", "2027-01-08T00:00:00"),
            // A step of one restricts nothing, so only the other day field counts. A larger step does.
            ("0 3 */1 * 6", "2027-01-02T03:00:00"),
            ("0 3 15 * */1", "2027-01-15T03:00:00"),
            ("0 3 */2 * 6", "2027-01-01T03:00:00"),
            ("0 0 29 feb *", "2028-02-29T00:00:00"),
            (" @monthly", "2027-02-01T00:00:00"),
            ("@every 20m", "2027-01-01T02:40:00"),
            ("@every 2s", "2027-01-01T02:30:02"),
        ] {
            let found = text.parse::<Schedule>().unwrap().next_after(friday).unwrap();
            assert_eq!(rfc3339(found), format!("{next}.000Z"), "{text}");
        }
    }

    #[test]
    fn day_fields_mean_what_they_mean_in_a_cron_job() {
        // February 2027 begins on a Monday. The days are those up to the 14th.
        let start = parse_rfc3339("2027-01-31T12:00:00Z").unwrap();
        for (day, weekday, expected) in [
            ("*/1", "1", &[1_u64, 8][..]),
            ("?", "MON", &[1, 8]),
            ("3,*", "1", &[1, 8]),
            ("3", "*/1", &[3]),
            ("3", "?/01", &[3]),
            ("3", "1", &[1, 3, 8]),
            ("*/5", "0", &[1, 6, 7, 11, 14]),
            ("3", "*/6", &[3, 6, 7, 13, 14]),
            ("1-31", "1", &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14]),
            ("*", "1/2", &[1, 3, 5, 8, 10, 12]),
            ("*", "fri/1", &[5, 6, 12, 13]),
            ("*", "1-5/3", &[1, 4, 8, 11]),
            ("10/2", "*", &[10, 12, 14]),
            // A CronJob refuses 7. Released versions have stored it.
            ("*", "sat-7", &[6, 7, 13, 14]),
            ("*", "7/2", &[7, 14]),
        ] {
            let schedule: Schedule = format!("0 0 {day} * {weekday}").parse().unwrap();
            let times = std::iter::successors(schedule.next_after(start), |time| schedule.next_after(*time));
            let days =
                times.map(|time| (time.0 - start.0).div_ceil(24 * HOUR_MS)).take_while(|day| *day <= 14);
            assert_eq!(days.collect::<Vec<_>>(), expected, "{day} and {weekday}");
        }
    }

    #[test]
    fn schedule_is_stored_so_that_every_release_keeps_it() {
        for (text, stored, span_ms) in [
            ("@every 1d", "@every 24h", 86_400_000),
            ("@every 1d1s", "@every 86401s", 86_401_000),
            ("@every 1h30m", "@every 1h30m", 5_400_000),
            ("@every 1500ms", "@every 1500ms", 1_000),
        ] {
            let written: WrittenSchedule = text.parse().unwrap();
            assert_eq!((written.as_str(), written.parsed()), (stored, Schedule::Every(span_ms)));
        }
        // 0.2.0 has accepted this one, and run it daily in February.
        assert_eq!("0 0 30 2 */1".parse::<WrittenSchedule>().unwrap().parsed(), Schedule::Never);
    }

    #[test]
    fn schedule_in_a_zone_loses_no_skipped_time_and_runs_once_for_a_repeated_one() {
        // Berlin skips 02:00 to 03:00 on 28 March 2027, and repeats it on 31 October; both at 01:00 UTC.
        let at = |time: &str| parse_rfc3339(&format!("2027-{time}:00Z")).unwrap();
        for (zone, text, from, expected) in [
            ("Europe/Berlin", "30 2 * * *", "03-27T00:00", ["03-27T01:30", "03-28T01:00", "03-29T00:30"]),
            ("Europe/Berlin", "0,30 2-3 * * *", "03-28T00:00", ["03-28T01:00", "03-28T01:30", "03-29T00:00"]),
            ("Europe/Berlin", "30 2 * * *", "10-30T00:00", ["10-30T00:30", "10-31T00:30", "11-01T01:30"]),
            ("Europe/Berlin", "30 2 * * *", "10-31T01:10", ["11-01T01:30", "11-02T01:30", "11-03T01:30"]),
            ("Europe/Berlin", "30 * * * *", "03-28T00:00", ["03-28T00:30", "03-28T01:30", "03-28T02:30"]),
            ("Europe/Berlin", "@hourly", "10-30T23:30", ["10-31T00:00", "10-31T01:00", "10-31T02:00"]),
            ("Asia/Kathmandu", "0 0 * * mon", "01-01T00:00", ["01-03T18:15", "01-10T18:15", "01-17T18:15"]),
            ("Asia/Kathmandu", "@every 1h", "01-01T00:00", ["01-01T01:00", "01-01T02:00", "01-01T03:00"]),
        ] {
            let schedule = text.parse::<Schedule>().unwrap().in_zone(zone.parse().unwrap());
            let times = std::iter::successors(Some(at(from)), |time| schedule.next_after(*time));
            assert_eq!(times.skip(1).take(3).collect::<Vec<_>>(), expected.map(at), "{text} from {from}");
            assert_eq!(schedule.next_after(WallTime(u64::MAX)), None);
        }
    }

    #[test]
    fn invalid_schedule_error_names_the_expected_form() {
        for (text, expected) in [
            ("0 0 * * * *", "five fields"),
            ("60 * * * *", "minutes of 0 to 59"),
            ("*/0 * * * *", "minutes of"),
            ("0 5-3 * * *", "hours of"),
            ("0 0 * * mon-sun", "the lower end of a range first"),
            ("0 0 * * mon-sun", "\"mon-sun\" runs backwards; Sunday is 0, or 7 as in mon-7"),
            ("CRON_TZ=UTC 0 0 * * *", "goes to timeZone"),
            ("0 0 30 2 *", "a day that its month has"),
            ("@every 5ms", "1s or more"),
        ] {
            assert!(text.parse::<Schedule>().unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn random_schedule_is_refused_or_has_a_next_time() {
        let mut rng = fastrand::Rng::with_seed(1);
        let words =
            ["*", "*", "*", "*", "0", "7", "31", "2", "/", "-", ",", "sun", "é", "18446744073709551615"];
        let mut accepted = 0;
        for _ in 0..5_000 {
            let mut field =
                || (0..rng.usize(1..3)).map(|_| words[rng.usize(..words.len())]).collect::<String>();
            let Ok(schedule) = [(); 5].map(|()| field()).join(" ").parse::<Schedule>() else { continue };
            let at = WallTime(rng.u64(..1 << 42));
            assert!(schedule.next_after(at) > Some(at));
            assert_eq!(schedule.next_after(WallTime(u64::MAX)), None);
            accepted += 1;
        }
        assert!(accepted > 0);
    }
}
