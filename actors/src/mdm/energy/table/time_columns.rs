//! Chooses the columns of the date and of the time of day, and reads the time zone from their names.

use codeco_protocol::zone::Zone;

use super::header::{self, Column};
use super::layout::Layout;
use super::numbers::is_number;
use super::records::Record;
use super::stamps::{self, Clock, Stamp};
use super::{TableError, TableOptions, providers};

const TIME_PARTS: [&str; 9] = ["time", "date", "from", "start", "zeit", "datum", "heure", "fecha", "minutes"];
/// Words of times at which a value does not begin to hold.
const OTHER_TIME_WORDS: [&str; 11] = [
    "end",
    "endtime",
    "to",
    "until",
    "bis",
    "fin",
    "updated",
    "created",
    "generated",
    "published",
    "version",
];
const LOCAL_WORDS: [&str; 7] = ["local", "locale", "lokal", "ortszeit", "mez", "mesz", "dk"];

/// The time zone that a header states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatedZone {
    /// A fixed distance from UTC, in minutes.
    Offset(i16),
    Named(Zone),
    /// The header's provider is known to use it.
    OfProvider(Zone),
    /// A name such as `CET`, which people use both with and without summer time.
    Local,
    Open,
}

pub(super) fn is_named(column: &Column) -> bool {
    column.has_part(&TIME_PARTS) || column.has_word(&["utc"])
}

pub(super) fn is_time(cell: &str) -> bool {
    Stamp::parse(cell).is_some() || Clock::parse(cell).is_some()
}

fn stated_zone(column: &Column) -> StatedZone {
    let uppercase = column.name.to_uppercase();
    let parts = || uppercase.split([' ', '(', ')', '[', ']', ',']);
    if let Some(zone) = parts().filter(|part| part.contains('/')).find_map(Zone::named) {
        return StatedZone::Named(zone);
    }
    let is_abbreviation = |word: &String| {
        (3..=4).contains(&word.len())
            && word != "last"
            && ["st", "dt", "et"].iter().any(|end| word.ends_with(end))
    };
    if column.has_word(&LOCAL_WORDS) || column.words.iter().any(is_abbreviation) {
        return StatedZone::Local;
    }
    let Some(at) = uppercase.find("UTC").or_else(|| uppercase.find("GMT")) else { return StatedZone::Open };
    let after = uppercase[at + "UTC".len()..].replace(' ', "");
    if !after.starts_with(['+', '-', '−']) {
        return StatedZone::Offset(0);
    }
    stamps::offset_minutes(after.trim_end_matches([')', ']'])).map_or(StatedZone::Local, StatedZone::Offset)
}

/// The columns from which the times come.
pub(super) struct TimeColumns {
    date: usize,
    /// The time of day, for dates without one.
    clock: Option<usize>,
    pub(super) name: String,
    /// True if the header or an option calls the column a time.
    pub(super) is_named: bool,
    pub(super) zone: StatedZone,
}

impl TimeColumns {
    /// Returns `None` for a table without times. `value` is the column of the intensity.
    pub(super) fn choose(
        layout: &Layout<'_>,
        value: usize,
        options: &TableOptions,
    ) -> Result<Option<Self>, TableError> {
        let others = || layout.columns.iter().filter(|column| column.index != value);
        let sample = |column: &Column| layout.sample.cell(column.index);
        let date = if let Some(wanted) = &options.time_column {
            Some(header::find(&layout.columns, "--carbon-time-column", wanted)?)
        } else {
            let ranked = others().filter_map(|column| Some((drawbacks(column, sample(column))?, column)));
            // A column that is only called a time is taken too, so that the error can quote its cell.
            let best = ranked.min_by_key(|(drawbacks, _)| *drawbacks).map(|(_, column)| column);
            best.or_else(|| others().find(|column| is_named(column)))
        };
        let Some(date) = date else { return Ok(None) };
        let lacks_clock = Stamp::parse(sample(date)).is_some_and(|stamp| stamp.clock.is_none());
        let clock = others()
            .filter(|column| lacks_clock && Clock::parse(sample(column)).is_some())
            .min_by_key(|column| column.has_word(&OTHER_TIME_WORDS));
        let of_zones = others().find(|column| column.has_part(&["time"]) && column.has_part(&["zone"]));
        let in_rows = of_zones.map(sample).filter(|cell| !is_time(cell)).map(|cell| match cell {
            "UTC" => StatedZone::Offset(0),
            _ => StatedZone::Local,
        });
        let in_names =
            clock.into_iter().chain([date]).map(stated_zone).find(|zone| *zone != StatedZone::Open);
        let of_provider = providers::time_zone(&layout.columns).map(StatedZone::OfProvider);
        Ok(Some(Self {
            date: date.index,
            clock: clock.map(|column| column.index),
            name: clock.map_or_else(|| date.name.clone(), |clock| format!("{} + {}", date.name, clock.name)),
            is_named: is_named(date) || clock.is_some() || options.time_column.is_some(),
            zone: in_names.or(in_rows).or(of_provider).unwrap_or(StatedZone::Open),
        }))
    }

    pub(super) fn stamp(&self, record: &Record<'_>) -> Result<Stamp, TableError> {
        let wrong = |index, expected: &str| TableError::cell(record.line, record.cell(index), expected);
        let stamp = Stamp::parse(record.cell(self.date));
        let mut stamp = stamp.ok_or_else(|| wrong(self.date, "a time such as 2026-11-05 08:30"))?;
        if let Some(index) = self.clock.filter(|_| stamp.clock.is_none()) {
            let clock = Clock::parse(record.cell(index))
                .ok_or_else(|| wrong(index, "a time of day such as 08:30"))?;
            stamp.clock = Some(clock);
        }
        Ok(stamp)
    }
}

/// The reasons against a column of dates, the gravest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_other_time: bool,
    is_unnamed: bool,
    lacks_clock: bool,
    lacks_zone: bool,
}

/// Returns `None` if the column holds no dates.
fn drawbacks(column: &Column, sample: &str) -> Option<Drawbacks> {
    let is_unnamed = !is_named(column);
    // Any large number looks like seconds since 1970.
    let stamp = Stamp::parse(sample).filter(|_| !is_unnamed || column.index == 0 || !is_number(sample))?;
    let has_stated_zone = matches!(stated_zone(column), StatedZone::Offset(_) | StatedZone::Named(_));
    Some(Drawbacks {
        is_other_time: column.has_word(&OTHER_TIME_WORDS),
        is_unnamed,
        lacks_clock: stamp.clock.is_none(),
        lacks_zone: stamp.offset_minutes().is_none() && !has_stated_zone,
    })
}
