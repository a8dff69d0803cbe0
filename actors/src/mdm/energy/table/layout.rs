//! Finds a table's separator, its header and its first row.

use super::TableError;
use super::header::Column;
use super::numbers::{is_gap, is_number};
use super::records::{COLUMNS_MAX, Record, Records};
use super::stamps::Stamp;

/// The comma is last, because tables with the other separators may have decimal commas.
const SEPARATORS: [char; 4] = [';', '\t', '|', ','];
/// Number of rows at the top from which the separator and the width are judged.
const SAMPLE_ROWS: usize = 200;

/// The shape of a table.
pub(super) struct Layout<'a> {
    pub(super) columns: Vec<Column>,
    /// The first row with a number or a date.
    pub(super) sample: Record<'a>,
    header: Option<Record<'a>>,
    body: Records<'a>,
}

fn is_data(record: &Record<'_>) -> bool {
    record.cells.iter().any(|cell| is_number(cell) || Stamp::parse(cell).is_some())
}

fn separator_of(text: &str) -> char {
    // Excel's way to name the separator.
    let named = text.strip_prefix("sep=").and_then(|rest| rest.chars().next());
    if let Some(separator) = named.filter(|named| SEPARATORS.contains(named)) {
        return separator;
    }
    let split_rows = SEPARATORS.map(|separator| {
        let sample = Records::new(text, separator).take(SAMPLE_ROWS);
        sample.filter(|record| record.cells.len() > 1 && is_data(record)).count()
    });
    // A title or a remark may contain another separator, but most rows do not.
    let most = split_rows.into_iter().max().unwrap_or(0);
    let fitting = SEPARATORS.into_iter().zip(split_rows).find(|(_, rows)| 2 * rows > most);
    fitting.map_or(',', |(separator, _)| separator)
}

impl<'a> Layout<'a> {
    pub(super) fn find(text: &'a str) -> Result<Self, TableError> {
        let mut records = Records::new(text, separator_of(text));
        let mut body = records.clone();
        let mut above = None;
        let sample = loop {
            let record = records.next().ok_or(TableError::NoNumber)?;
            if is_data(&record) {
                break record;
            }
            // Titles may stand above the header, and rows without a value below it.
            if above.is_none() || !record.cells.iter().any(|cell| !cell.is_empty() && is_gap(cell)) {
                above = Some(record);
                body = records.clone();
            }
        };
        let is_title = |record: &Record<'_>| {
            record.cells.len() == 1
                && sample.cells.len() > 1
                && !Column::named(0, record.cell(0)).has_energy()
        };
        let header = above.filter(|record| !is_title(record));
        let columns: Vec<Column> = if let Some(header) = &header {
            header.cells.iter().enumerate().map(|(index, name)| Column::named(index, name)).collect()
        } else {
            let widths = body.clone().take(SAMPLE_ROWS).map(|record| record.cells.len());
            Column::unnamed(widths.max().unwrap_or(0))
        };
        if columns.len() > COLUMNS_MAX {
            return Err(TableError::TooManyColumns(COLUMNS_MAX));
        }
        Ok(Self { columns, sample, header, body })
    }

    /// Iterates over the rows below the header. Files that were joined repeat their header.
    pub(super) fn rows(&self) -> impl Iterator<Item = Record<'a>> {
        let header = self.header.as_ref().map(|header| header.cells.clone());
        self.body.clone().filter(move |record| header.as_ref() != Some(&record.cells))
    }

    /// Returns `true` if the separator has cut the number in the cell `index` in two.
    pub(super) fn splits_number(&self, record: &Record<'_>, index: usize) -> bool {
        self.body.separator == ','
            && record.cells.len() > self.columns.len()
            && record.cells.iter().skip(index + 1).any(|cell| is_number(cell))
    }
}
