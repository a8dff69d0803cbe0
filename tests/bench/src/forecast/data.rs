//! Reads the load series of `forecast`, which have five-minute steps.

use std::path::{Path, PathBuf};

use codeco_learning::history::thousandths;
use codeco_learning::loss::quantile;
use codeco_protocol::gossip::FULL_LOAD;
use codeco_protocol::text;

use crate::public_data::files;

const FILE_BYTES_MAX: usize = 256 << 20;
/// Folders in which traces are looked for, below the one that is named.
const TRACE_FOLDERS: [&str; 3] = ["", "usage", "learning/usage"];
const TRACE_SUFFIX: &str = "-cpu.csv";
const STEP_MINUTES: f64 = 5.0;
/// Number of services whose use adds up to the load of a node.
const SERVICES_PER_NODE: usize = 4;
/// A node is as large as to be this full at [`PEAK_QUANTILE`] of its load.
const PEAK_SHARE: f32 = 0.9;
const PEAK_QUANTILE: f32 = 0.999;
/// Minimum length of a series: four days, so that its first half has a day with a day before it.
const STEPS_MIN: usize = 4 * 288;

/// The origin of a set of series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Nodes made of the services of a trace. The bars judge these.
    Trace,
    /// The files of the folder `series`, not all of which are loads of nodes.
    Series,
}

/// Series that share one model.
#[derive(Debug)]
pub(crate) struct Set {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// Loads in shares of a node's capacity.
    pub(crate) series: Vec<Vec<f32>>,
}

/// Reads the traces, and the folder `series` if there is one. `seed` decides which services share a node.
pub(crate) fn read_sets(data: &Path, seed: u64) -> Result<Vec<Set>, String> {
    let mut sets = Vec::new();
    for path in TRACE_FOLDERS.iter().flat_map(|folder| files(&data.join(folder), TRACE_SUFFIX)) {
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = file_name.trim_end_matches(TRACE_SUFFIX).to_owned();
        let series = read(&path, |table| nodes(services_of(table)?, seed))?;
        sets.push(Set { name, kind: Kind::Trace, series });
    }
    let read_series = |path: &PathBuf| read(path, |table| as_load(&values_of(table)?));
    let series: Vec<_> =
        files(&data.join("series"), ".csv").iter().map(read_series).collect::<Result<_, _>>()?;
    if !series.is_empty() {
        sets.push(Set { name: "series".into(), kind: Kind::Series, series });
    }
    if sets.is_empty() {
        return Err(format!(
            "{}: found no file NAME{TRACE_SUFFIX} and no folder `series`; name the folder of public data with \
             CODECO_DATA or --data",
            data.display()
        ));
    }
    Ok(sets)
}

/// Reads a file with `parse`, whose errors begin with a line number.
fn read<T>(path: &Path, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, String> {
    let table =
        text::read_file(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))?;
    parse(&table).map_err(|why| format!("{}:{why}", path.display()))
}

/// Parses a column `minute` and one column for each service. A gap repeats the value before it, or the first.
#[allow(clippy::cast_possible_truncation)]
fn services_of(table: &str) -> Result<Vec<Vec<f32>>, String> {
    let mut rows = (1..).zip(table.lines()).filter(|(_, line)| !line.trim().is_empty());
    let width = rows.next().map_or(0, |(_, header)| text::cells(header).len());
    let mut columns: Vec<Vec<Option<f32>>> = vec![Vec::new(); width.saturating_sub(1)];
    let mut next_minute = None;
    for (line, row) in rows {
        let cells = text::cells(row);
        if cells.len() != width {
            return Err(format!("{line}: found {} cells, expected {width}", cells.len()));
        }
        let number = |cell: &str| {
            let number = text::decimal(cell).filter(|number| (0.0..1e12).contains(number));
            number.ok_or_else(|| format!("{line}: found {cell:.40?}, expected a number from 0 up"))
        };
        let minute = number(cells[0])?;
        if let Some(expected) = next_minute.filter(|expected| *expected != minute) {
            return Err(format!("{line}: found minute {minute}, expected {expected}"));
        }
        next_minute = Some(minute + STEP_MINUTES);
        for (column, cell) in columns.iter_mut().zip(&cells[1..]) {
            column.push(if cell.is_empty() { None } else { Some(number(cell)? as f32) });
        }
    }
    let fill = |column: &Vec<Option<f32>>| {
        let mut last = column.iter().find_map(|value| *value).ok_or("1: a column has no value")?;
        let filled = column.iter().map(|value| {
            last = value.unwrap_or(last);
            last
        });
        Ok(filled.collect())
    };
    columns.iter().map(fill).collect()
}

/// Puts the services on nodes at random, and returns the loads of these. Services that fill no node are left.
fn nodes(mut services: Vec<Vec<f32>>, seed: u64) -> Result<Vec<Vec<f32>>, String> {
    if services.len() < SERVICES_PER_NODE {
        return Err(format!("1: found {} services, expected at least {SERVICES_PER_NODE}", services.len()));
    }
    fastrand::Rng::with_seed(seed).shuffle(&mut services);
    let load = |together: &[Vec<f32>]| {
        let sum_at = |step: usize| together.iter().map(|service| service[step]).sum::<f32>();
        as_load(&(0..together[0].len()).map(sum_at).collect::<Vec<_>>())
    };
    services
        .chunks(SERVICES_PER_NODE)
        .filter(|together| together.len() == SERVICES_PER_NODE)
        .map(load)
        .collect()
}

/// Scales values to shares of a node that fits them, rounded as in a summary.
fn as_load(values: &[f32]) -> Result<Vec<f32>, String> {
    if values.len() < STEPS_MIN {
        return Err(format!("1: found {} steps, expected at least {STEPS_MIN}", values.len()));
    }
    let capacity = (quantile(values, PEAK_QUANTILE) / PEAK_SHARE).max(f32::MIN_POSITIVE);
    let share = |value: &f32| {
        let published = thousandths(f64::from(*value) / f64::from(capacity)).unwrap_or(FULL_LOAD);
        f32::from(published) / f32::from(FULL_LOAD)
    };
    Ok(values.iter().map(share).collect())
}

/// Parses the column named `value`, or the second of two columns. Lines above the header are skipped as
/// titles.
#[allow(clippy::cast_possible_truncation)]
fn values_of(table: &str) -> Result<Vec<f32>, String> {
    // The non-empty rows, each with its line number.
    let rows = (1..)
        .zip(table.lines().map(text::cells))
        .filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()));
    let rows: Vec<(usize, Vec<&str>)> = rows.collect();
    // Both closures return the index of the header row and of the value column.
    let named_column = |(row_index, (_, cells)): (usize, &(usize, Vec<&str>))| {
        Some((row_index, cells.iter().position(|cell| cell.eq_ignore_ascii_case("value"))?))
    };
    let second_of_two = || rows.first().filter(|(_, cells)| cells.len() == 2).map(|_| (0, 1));
    let (header, column) = rows
        .iter()
        .enumerate()
        .find_map(named_column)
        .or_else(second_of_two)
        .ok_or("1: expected a column called value")?;
    let width = rows[header].1.len();
    let value = |(line, cells): &(usize, Vec<&str>)| {
        let value = cells.get(column).filter(|_| cells.len() == width).and_then(|cell| text::decimal(cell));
        value
            .map(|value| value as f32)
            .ok_or_else(|| format!("{line}: found {cells:?}, expected {width} cells with a number as value"))
    };
    rows[header + 1..].iter().map(value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_data_error_names_the_files_and_variable() {
        let folder = tempfile::tempdir().unwrap();
        let message = read_sets(folder.path(), 1).unwrap_err();
        assert!(["-cpu.csv", "series", "CODECO_DATA"].iter().all(|word| message.contains(word)), "{message}");
    }

    #[test]
    fn four_services_make_a_node_and_a_gap_repeats_the_value_before_it() {
        let folder = tempfile::tempdir().unwrap();
        let row = |step: usize| match step {
            0 => "0,,10,10,10,10\n".to_owned(),
            1 => "5,10,10,10,10,10\n".to_owned(),
            2 => "10,,,,,\n".to_owned(),
            _ => format!("{},20,20,20,20,20\n", step * 5),
        };
        let rows: String = (0..STEPS_MIN).map(row).collect();
        std::fs::write(folder.path().join("shop-cpu.csv"), format!("minute,a,b,c,d,e\n{rows}")).unwrap();
        let sets = read_sets(folder.path(), 1).unwrap();
        assert_eq!((sets[0].name.as_str(), sets[0].series.len()), ("shop", 1));
        assert_eq!(sets[0].series[0][..4], [0.45, 0.45, 0.45, 0.9]);
    }

    #[test]
    fn wrong_trace_is_refused_with_its_line() {
        for (table, cause) in [
            ("minute,a\n0,1\n5,much\n", "3: found \"much\""),
            ("minute,a\n0,1\n1,1\n", "3: found minute 1, expected 5"),
            ("minute,a\n0,1,2\n", "2: found 3 cells"),
            ("minute,a\n0,\n", "1: a column has no value"),
            ("minute,a\n0,1\n", "1: found 1 services"),
            ("minute,a,b,c,d\n0,1,1,1,1\n", "1: found 1 steps"),
            ("", "1: found 0 services"),
        ] {
            let error = services_of(table).and_then(|services| nodes(services, 1)).unwrap_err();
            assert!(error.starts_with(cause), "{error}");
        }
    }

    #[test]
    fn spreadsheet_dialects_parse_alike_and_errors_name_the_line() {
        for table in ["t,v\n1,51.5\n", "Load\n\ntime;Value\r\n1;51,5\r\n;\r\n", "t,value,workday\n1,51.5,1\n"]
        {
            assert_eq!(values_of(table), Ok(vec![51.5]), "{table}");
        }
        // The comma splits `51,5` into two cells, so line 2 has one too many.
        assert!(values_of("t,value\n1,51,5\n").is_err_and(|why| why.starts_with("2: found")));
        // Three columns, none of which is named `value`.
        assert!(values_of("t,a,b\n1,2,3\n").is_err());
    }
}
