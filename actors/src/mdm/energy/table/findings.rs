//! The reasons for which a table is refused or doubted. Each names its remedy.

use codeco_protocol::text::EncodingError;

use super::units::Unit;

/// Maximum number of characters that a message quotes from one cell.
const QUOTED_CHARS_MAX: usize = 100;
/// Maximum number of columns or zones that a message lists.
pub(super) const LISTED_MAX: usize = 6;

/// The reason for refusing a table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)] // The messages describe the variants.
pub enum TableError {
    #[error("it is larger than {0} MiB: keep only the last weeks")]
    TooLarge(usize),
    #[error("it has more than {0} rows of one zone: keep only the last weeks")]
    TooManyRows(usize),
    #[error("it has more than {0} columns")]
    TooManyColumns(usize),
    #[error(transparent)]
    Encoding(EncodingError),
    #[error("it is {0}, not a table in text: save it as CSV")]
    OtherFormat(&'static str),
    #[error("it has no row with a number")]
    NoNumber,
    #[error("it has no row with an intensity in the column {0:?}")]
    NoValue(String),
    #[error(
        "no header names the column with the intensity, such as `gCO2/kWh`: name one of {0} with --carbon-column"
    )]
    NoValueColumn(String),
    #[error("several columns may hold the intensity: name one of {0} with --carbon-column")]
    SeveralValueColumns(String),
    #[error("{option} {wanted:?} does not name exactly one of the columns {columns}")]
    NoSuchColumn { option: &'static str, wanted: String, columns: String },
    #[error("the column {0:?} has no known unit: name it with --carbon-unit, such as g/kWh or lb/MWh")]
    UnknownUnit(String),
    #[error(
        "the column {0:?} names no unit, and its values are too small for g/kWh: name it with --carbon-unit"
    )]
    TooSmallForGrams(String),
    #[error("the column {column:?} is in {stated}, but --carbon-unit is {given}")]
    OtherUnit { column: String, stated: Unit, given: Unit },
    #[error("no zone is chosen: name one with --carbon-zone, such as {0}")]
    NoZoneChosen(String),
    #[error("it has no zone {wanted:?}: name one with --carbon-zone, such as {zones}")]
    NoSuchZone { wanted: String, zones: String },
    #[error("line {line}: found {found:?}, expected {expected}")]
    Cell { line: usize, found: String, expected: String },
    #[error("line {0} has more cells than the header: put numbers with a comma in quotes")]
    SplitNumber(usize),
    #[error(
        "line {0}: the number may have a decimal mark or a thousands mark: save it without thousands marks, and with \
         two decimals"
    )]
    AmbiguousNumber(usize),
    #[error("it has {0} rows but no column `time`")]
    NoTimeColumn(usize),
    #[error(
        "the times of the column {0:?} may be local: name their time zone with --carbon-time-zone, such as \
         Europe/Berlin or UTC"
    )]
    LocalTimes(String),
    #[error(
        "line {0}: the date may begin with the day or with the month: set --carbon-date-order to day-first or \
         month-first"
    )]
    AmbiguousDate(usize),
    #[error(
        "line {0}: the date has another order of day and month than other rows, or than --carbon-date-order"
    )]
    OtherDateOrder(usize),
    #[error(
        "lines {0} and {1} give different values for the same time, as many do: the table needs times of day such as \
         08:30, and a column `zone` if it has several zones"
    )]
    EqualTimes(usize, usize),
}

/// A part of a reading that the table does not confirm. The table is used all the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)] // The messages describe the variants.
pub enum Doubt {
    #[error("the table names no unit, so g/kWh is assumed: name it in the header or with --carbon-unit")]
    UnitAssumed,
    #[error(
        "the table names no time zone, so UTC is assumed: name it in the header or with --carbon-time-zone"
    )]
    UtcAssumed,
    #[error("the table names no zone, so it is assumed to be of {0:?}: if it is, leave --carbon-zone out")]
    ZoneAssumed(String),
    #[error(
        "the table's only zone is {zone}, and the node's region is {region:?}: confirm it with --carbon-zone"
    )]
    OtherRegion { zone: String, region: String },
    #[error("the forecasts in {0} are not used: keep only one such column")]
    UnusedForecasts(String),
    #[error("lines {0} and {1} give different values for the same time; of such rows the first counts")]
    EqualTimes(usize, usize),
}

impl TableError {
    pub(super) fn cell(line: usize, found: &str, expected: impl Into<String>) -> Self {
        Self::Cell { line, found: clipped(found), expected: expected.into() }
    }
}

/// Returns as much of a cell as a message may quote.
pub(super) fn clipped(cell: &str) -> String {
    cell.chars().take(QUOTED_CHARS_MAX).collect()
}
