//! Reader for tables of carbon intensities, as grid operators publish them and spreadsheets save them.
//!
//! A table that two readings fit is refused with the option that decides. A table that leaves its unit, zone or time
//! zone open is read as earlier versions did, with a [`Doubt`].
//!
//! | file | job |
//! |---|---|
//! | `columns` | chooses the column of the intensity, and its unit |
//! | `encoding` | turns bytes into text |
//! | `findings` | errors and doubts |
//! | `header` | the columns' names as words |
//! | `layout` | finds the separator, the header and the first row |
//! | `numbers` | numbers with decimal and thousands marks |
//! | `providers` | conventions that a provider's header does not state |
//! | `records` | splits text into rows and cells |
//! | `stamps` | dates and times of single cells |
//! | `time_columns` | chooses the columns of the time, and their time zone |
//! | `timeline` | turns a column of local times into moments |
//! | `units` | units of intensity |
//! | `zones` | chooses the rows of one zone |

mod columns;
mod encoding;
mod findings;
mod header;
mod layout;
mod numbers;
mod providers;
mod records;
mod stamps;
mod time_columns;
mod timeline;
mod units;
mod zones;

use codeco_protocol::carbon::CarbonTable;
use codeco_protocol::zone::Zone;

use super::intensity::Intensity;
use columns::ValueColumns;
pub use findings::{Doubt, TableError};
use layout::Layout;
use numbers::Amount;
pub use stamps::DateOrder;
use stamps::Stamp;
use time_columns::TimeColumns;
pub use units::Unit;
use zones::ZoneFilter;

/// Maximum size of a table, in bytes: some years of one zone in steps of five minutes.
pub const TABLE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of rows with a value in the chosen zone.
const ROWS_MAX: usize = 500_000;

/// The operator's answers to the questions that a table leaves open.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableOptions {
    /// The zone to take. A table that has only others is refused.
    pub zone: Option<String>,
    /// The node's region. It picks among several zones if `zone` is not given.
    pub region: Option<String>,
    /// The column of the intensity: its name, a part of its name, or its number from 1.
    pub column: Option<String>,
    /// The column of the time, named in the same way.
    pub time_column: Option<String>,
    /// The unit of the intensity.
    pub unit: Option<Unit>,
    /// The time zone of times for which the table names none.
    pub time_zone: Option<Zone>,
    /// The order of day and month in dates such as `05/11/2026`.
    pub date_order: Option<DateOrder>,
}

/// A table as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// Its values.
    pub intensity: Intensity,
    /// The reading that was taken.
    pub reading: CarbonTable,
    /// The parts of that reading which the table does not confirm.
    pub doubts: Vec<Doubt>,
}

/// The rows of the chosen zone that have a value. The lists run in parallel.
#[derive(Default)]
struct Rows {
    lines: Vec<usize>,
    amounts: Vec<Amount>,
    /// Empty if the table has no times.
    stamps: Vec<Stamp>,
    without_value: u64,
}

impl Rows {
    fn read(
        layout: &Layout<'_>,
        values: &ValueColumns,
        times: Option<&TimeColumns>,
        zone: &ZoneFilter,
    ) -> Result<Self, TableError> {
        let mut rows = Self::default();
        for record in layout.rows().filter(|record| zone.admits(record)) {
            let Some(amount) = values.amount(layout, &record)? else {
                rows.without_value += 1;
                continue;
            };
            if rows.lines.len() == ROWS_MAX {
                return Err(TableError::TooManyRows(ROWS_MAX));
            }
            rows.lines.push(record.line);
            rows.amounts.push(amount);
            rows.stamps.extend(times.map(|times| times.stamp(&record)).transpose()?);
        }
        if rows.lines.is_empty() {
            return Err(TableError::NoValue(values.name.clone()));
        }
        Ok(rows)
    }
}

/// Reads a table. Time and memory grow linearly with its size.
///
/// # Errors
/// [`TableError`]. No part of a refused table is used.
pub fn read_table(bytes: &[u8], options: &TableOptions) -> Result<Table, TableError> {
    let text = encoding::decode(bytes)?;
    let layout = Layout::find(&text)?;
    let mut doubts = Vec::new();
    let values = ValueColumns::choose(&layout, options, &mut doubts)?;
    let times = TimeColumns::choose(&layout, values.index, options)?;
    let zone = ZoneFilter::choose(&layout, &values, options, &mut doubts)?;
    let rows = Rows::read(&layout, &values, times.as_ref(), &zone)?;
    let grams = numbers::settle(&rows.amounts, &rows.lines)?;
    values.check_assumed_unit(&rows.amounts)?;
    let mut reading = CarbonTable {
        column: values.name.clone(),
        forecast_column: values.forecast_name(),
        unit: values.unit.to_string(),
        zone: zone.name,
        rows_skipped: rows.without_value,
        ..CarbonTable::default()
    };
    // A lone row's date is more likely that of its publication, unless the header calls it a time.
    let intensity = match (times.filter(|times| times.is_named || grams.len() > 1), grams.as_slice()) {
        (None, [constant]) => Intensity::Constant(*constant),
        (None, _) => return Err(TableError::NoTimeColumn(grams.len())),
        (Some(times), _) => {
            let timeline = timeline::build(&rows, &grams, &times, options, &mut doubts)?;
            reading.time_column = Some(times.name);
            reading.time_zone = Some(timeline.time_zone);
            reading.rows_skipped += timeline.rows_skipped;
            Intensity::timed(timeline.points).ok_or(TableError::NoValue(values.name))?
        }
    };
    if let Intensity::Timed { step_ms, .. } = &intensity {
        reading.step_ms = Some(*step_ms);
    }
    Ok(Table { intensity, reading, doubts })
}

#[cfg(test)]
mod tests;
