//! Turns a column of dates and local times into moments, with one value for each.

use std::collections::BTreeSet;

use codeco_protocol::units::WallTime;
use codeco_protocol::zone::Zone;

use super::stamps::{Date, DateOrder, Stamp};
use super::time_columns::{StatedZone, TimeColumns};
use super::{Doubt, Rows, TableError, TableOptions};

const HOUR_MS: u64 = 3_600_000;
/// A table is refused if more than one in this many rows contradict an earlier one. It then lacks a column.
const CONTRADICTING_ONE_IN: usize = 4;

/// The values of a table by time.
pub(super) struct Timeline {
    pub(super) points: Vec<(WallTime, u16)>,
    /// The time zone that was taken, in words.
    pub(super) time_zone: String,
    pub(super) rows_skipped: u64,
}

/// The clock of the times that name no offset.
#[derive(Clone, Copy)]
enum TableClock {
    /// A fixed distance from UTC, in minutes.
    Offset(i16),
    Zone(Zone),
}

impl TableClock {
    /// Returns `None` if every time names its offset.
    fn choose(
        stamps: &[Stamp],
        columns: &TimeColumns,
        options: &TableOptions,
        doubts: &mut Vec<Doubt>,
    ) -> Result<Option<Self>, TableError> {
        let Some(open) = stamps.iter().find(|stamp| stamp.offset_minutes().is_none()) else {
            return Ok(None);
        };
        Ok(Some(match (columns.zone, options.time_zone) {
            (StatedZone::Offset(minutes), _) => Self::Offset(minutes),
            (StatedZone::Named(zone), _) | (_, Some(zone)) | (StatedZone::OfProvider(zone), None) => {
                Self::Zone(zone)
            }
            // Earlier versions read these as UTC. A date in a local form suggests a local time.
            (StatedZone::Open, None) if matches!(open.date, Date::YearFirst(_)) => {
                doubts.push(Doubt::UtcAssumed);
                Self::Offset(0)
            }
            (StatedZone::Open | StatedZone::Local, None) => {
                return Err(TableError::LocalTimes(columns.name.clone()));
            }
        }))
    }

    fn name(self) -> String {
        match self {
            Self::Offset(0) => "UTC".to_owned(),
            Self::Offset(minutes) => {
                let sign = if minutes < 0 { '-' } else { '+' };
                format!("UTC{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60)
            }
            Self::Zone(zone) => zone.name().to_owned(),
        }
    }
}

/// Returns the one order of day and month that fits all dates.
fn date_order(rows: &Rows, given: Option<DateOrder>) -> Result<DateOrder, TableError> {
    let dates = || rows.stamps.iter().map(|stamp| stamp.date);
    let shown = dates().find_map(|date| match date {
        Date::YearLast { month_first: None, .. } => Some(DateOrder::DayFirst),
        Date::YearLast { day_first: None, .. } => Some(DateOrder::MonthFirst),
        Date::YearLast { .. } | Date::YearFirst(_) => None,
    });
    if let Some(order) = given.or(shown) {
        return Ok(order);
    }
    match dates().position(|date| date.days(DateOrder::DayFirst) != date.days(DateOrder::MonthFirst)) {
        Some(row) => Err(TableError::AmbiguousDate(rows.lines[row])),
        None => Ok(DateOrder::DayFirst),
    }
}

/// Tells the two passes of the hour apart that clocks repeat in autumn, by the order of the rows.
struct RepeatedHour {
    is_newest_first: bool,
    seen: BTreeSet<WallTime>,
}

impl RepeatedHour {
    /// Returns `None` for a time that the clocks skip.
    fn moment(&mut self, zone: Zone, local: WallTime) -> Option<WallTime> {
        let first = zone.reaches(local).filter(|first| zone.local(*first) == Some(local))?;
        let second = WallTime(first.0 + HOUR_MS);
        if zone.local(second) != Some(local) {
            return Some(first);
        }
        let is_new = self.seen.insert(local);
        Some(if is_new == self.is_newest_first { second } else { first })
    }
}

/// Builds the timeline of `rows`, whose values are `grams`.
pub(super) fn build(
    rows: &Rows,
    grams: &[u16],
    columns: &TimeColumns,
    options: &TableOptions,
    doubts: &mut Vec<Doubt>,
) -> Result<Timeline, TableError> {
    let order = date_order(rows, options.date_order)?;
    let clock = TableClock::choose(&rows.stamps, columns, options, doubts)?;
    let local_ms = |stamp: &Stamp| stamp.local_ms(order);
    let is_newest_first = rows.stamps.first().and_then(local_ms) > rows.stamps.last().and_then(local_ms);
    let mut repeated = RepeatedHour { is_newest_first, seen: BTreeSet::new() };
    let mut moments = Vec::with_capacity(grams.len());
    for (row, stamp) in rows.stamps.iter().enumerate() {
        let local = local_ms(stamp).ok_or(TableError::OtherDateOrder(rows.lines[row]))?;
        let moment = match stamp.offset_minutes().map(TableClock::Offset).or(clock) {
            Some(TableClock::Offset(minutes)) => {
                local.checked_add_signed(-i64::from(minutes) * 60_000).map(WallTime)
            }
            Some(TableClock::Zone(zone)) => repeated.moment(zone, WallTime(local)),
            None => None,
        };
        moments.extend(moment.map(|moment| (moment, row)));
    }
    moments.sort_unstable();
    let mut contradictions = moments.chunk_by(|one, other| one.0 == other.0).flat_map(|equal| {
        let first = equal[0].1;
        let differing = equal.iter().filter(move |(_, row)| grams[*row] != grams[first]);
        differing.map(move |(_, row)| (rows.lines[first], rows.lines[*row]))
    });
    if let Some((first, second)) = contradictions.next() {
        if (1 + contradictions.count()) * CONTRADICTING_ONE_IN > grams.len() {
            return Err(TableError::EqualTimes(first, second));
        }
        doubts.push(Doubt::EqualTimes(first, second));
    }
    let mut points: Vec<_> = moments.iter().map(|(moment, row)| (*moment, grams[*row])).collect();
    points.dedup_by_key(|(moment, _)| *moment);
    Ok(Timeline {
        time_zone: clock.map_or_else(|| "as each time names it".to_owned(), TableClock::name),
        rows_skipped: (grams.len() - points.len()) as u64,
        points,
    })
}
