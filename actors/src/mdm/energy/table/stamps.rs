//! Dates and times of single cells, in the forms of RFC 3339 and of spreadsheets.

use std::str::FromStr;

use codeco_protocol::api::parse_rfc3339;

const MINUTE_MS: u32 = 60_000;
const DAY_MS: u32 = 86_400_000;
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// The order of day and month in a date that ends with its year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    /// `05/11/2026` is in November.
    DayFirst,
    /// `05/11/2026` is in May.
    MonthFirst,
}

impl FromStr for DateOrder {
    /// The form that was expected.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "day-first" => Ok(Self::DayFirst),
            "month-first" => Ok(Self::MonthFirst),
            _ => Err("day-first or month-first"),
        }
    }
}

/// A date, in days since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Date {
    YearFirst(u32),
    /// It ends with the year, and has the day of each order in which it exists.
    YearLast {
        day_first: Option<u32>,
        month_first: Option<u32>,
    },
}

/// A time of day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Clock {
    pub(super) since_midnight_ms: u32,
    /// The distance from UTC, if the cell names it.
    pub(super) offset_minutes: Option<i16>,
}

/// A date and maybe a time of day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) date: Date,
    pub(super) clock: Option<Clock>,
}

impl Date {
    pub(super) fn days(self, order: DateOrder) -> Option<u32> {
        match (self, order) {
            (Self::YearFirst(days), _) => Some(days),
            (Self::YearLast { day_first, .. }, DateOrder::DayFirst) => day_first,
            (Self::YearLast { month_first, .. }, DateOrder::MonthFirst) => month_first,
        }
    }

    /// Parses the date at the start of a text, and returns the rest.
    fn parse(text: &str) -> Option<(Self, &str)> {
        let (first, rest) = digits(text);
        let mark = rest.chars().next().filter(|mark| "-/. ".contains(*mark))?;
        let (second, rest) = rest[1..].split_once(mark)?;
        let (third, rest) = digits(rest);
        let named_month = month_named(second);
        let second =
            named_month.or_else(|| second.parse().ok().filter(|_| second.len() <= 2 && mark != ' '))?;
        let first_number: u32 = first.parse().ok()?;
        let third_number: u32 = third.parse().ok()?;
        let year = match (first.len(), third.len()) {
            (4, 1..=2) => return Some((Self::YearFirst(days_of(first_number, second, third_number)?), rest)),
            (1..=2, 4) => third_number,
            // `26-11-05` may also begin with its year.
            (1..=2, 2) if mark != '-' || named_month.is_some() => 2_000 + third_number,
            _ => return None,
        };
        let day_first = days_of(year, second, first_number);
        // No country puts the month first in a date with points.
        let is_fixed = mark == '.' || named_month.is_some();
        let month_first = if is_fixed { day_first } else { days_of(year, first_number, second) };
        day_first.or(month_first).map(|_| (Self::YearLast { day_first, month_first }, rest))
    }
}

impl Clock {
    /// Parses `8:30`, with optional seconds, `AM` or `PM`, and offset. Of a span, it takes the start.
    pub(super) fn parse(cell: &str) -> Option<Self> {
        let text = start_of_span(cell).to_ascii_uppercase();
        let (hours, rest) = digits(&text);
        let (minutes, rest) = digits(rest.strip_prefix(':')?);
        let (seconds, rest) = rest.strip_prefix(':').map_or(("0", rest), digits);
        let (fraction, rest) = rest.strip_prefix(['.', ',']).map_or(("", rest), digits);
        let below = |digits: &str, limit: u32| digits.parse::<u32>().ok().filter(|number| *number < limit);
        let rest = rest.trim_start();
        let (hours, rest) = match rest.split_at_checked(2) {
            Some(("AM", rest)) => (below(hours, 13)? % 12, rest),
            Some(("PM", rest)) => (below(hours, 13)? % 12 + 12, rest),
            _ => (below(hours, 25)?, rest),
        };
        let millis: u32 = format!("{fraction:0<3.3}").parse().ok()?;
        let since_midnight_ms =
            (hours * 60 + below(minutes, 60)?) * MINUTE_MS + below(seconds, 61)? * 1_000 + millis;
        let offset_minutes = if rest.is_empty() { None } else { Some(offset_minutes(rest.trim_start())?) };
        (since_midnight_ms <= DAY_MS).then_some(Self { since_midnight_ms, offset_minutes })
    }
}

impl Stamp {
    /// Parses a date with an optional time of day, or seconds or milliseconds since 1970.
    pub(super) fn parse(cell: &str) -> Option<Self> {
        if let Some(stamp) = Self::since_1970(cell) {
            return Some(stamp);
        }
        let (date, rest) = Date::parse(start_of_span(cell))?;
        let rest = rest.trim_start_matches([' ', ',', 'T', 't']);
        let clock = if rest.is_empty() { None } else { Some(Clock::parse(rest)?) };
        Some(Self { date, clock })
    }

    fn since_1970(cell: &str) -> Option<Self> {
        let (whole, fraction) = cell.split_once('.').unwrap_or((cell, ""));
        let unit_ms = match whole.len() {
            9..=10 => 1_000,
            13 => 1,
            _ => return None,
        };
        let at_ms = whole.parse::<u64>().ok().filter(|_| digits(fraction).1.is_empty())? * unit_ms;
        let since_midnight_ms = u32::try_from(at_ms % u64::from(DAY_MS)).ok()?;
        Some(Self {
            date: Date::YearFirst(u32::try_from(at_ms / u64::from(DAY_MS)).ok()?),
            clock: Some(Clock { since_midnight_ms, offset_minutes: Some(0) }),
        })
    }

    pub(super) fn offset_minutes(self) -> Option<i16> {
        self.clock?.offset_minutes
    }

    /// Returns the milliseconds since 1970 on the table's clock; `None` if the date does not exist in this order.
    pub(super) fn local_ms(self, order: DateOrder) -> Option<u64> {
        let since_midnight_ms = self.clock.map_or(0, |clock| clock.since_midnight_ms);
        Some(u64::from(self.date.days(order)?) * u64::from(DAY_MS) + u64::from(since_midnight_ms))
    }
}

/// Parses `Z`, `UTC`, `+01`, `+0100`, `+01:00` or `UTC+1`, in upper case.
pub(super) fn offset_minutes(text: &str) -> Option<i16> {
    let distance = ["UTC", "GMT", "Z"].into_iter().find_map(|name| text.strip_prefix(name)).unwrap_or(text);
    if distance.is_empty() {
        return Some(0);
    }
    let (sign, distance) = distance.split_at_checked(1)?;
    let (hours, minutes) = match distance.split_once(':') {
        Some(parts) => parts,
        None if distance.len() == 4 => distance.split_at_checked(2)?,
        None => (distance, "0"),
    };
    let below =
        |digits: &str, limit: u8| digits.parse::<u8>().ok().filter(|number| *number < limit).map(i16::from);
    let minutes = below(hours, 24)? * 60 + below(minutes, 60)?;
    match sign {
        "+" => Some(minutes),
        "-" => Some(-minutes),
        _ => None,
    }
}

fn start_of_span(cell: &str) -> &str {
    cell.split_once(" - ").map_or(cell, |(start, _)| start)
}

/// Splits a text after its leading digits.
fn digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn month_named(name: &str) -> Option<u32> {
    let is_named = |month: &str| {
        name.len() >= 3 && month.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name))
    };
    (1..).zip(MONTHS).find(|(_, month)| is_named(month)).map(|(number, _)| number)
}

fn days_of(year: u32, month: u32, day: u32) -> Option<u32> {
    let midnight = parse_rfc3339(&format!("{year:04}-{month:02}-{day:02}T00:00:00Z"))?;
    u32::try_from(midnight.0 / u64::from(DAY_MS)).ok()
}
