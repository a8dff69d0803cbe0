//! Reads series of demand, and brings them to one value a minute.

use std::ops::Range;
use std::path::Path;

use codeco_protocol::text;

use crate::public_data::files;

pub(super) const MINUTES_PER_DAY: usize = 1_440;
const FILE_BYTES_MAX: usize = 256 << 20;
/// Folders in which series are looked for, below the one that is named. The first that has any is taken.
const FOLDERS: [&str; 3] = ["learning/demand", "demand", ""];
/// The first half must have a day with a day before it.
const DAYS_MIN: usize = 4;
const DAYS_MAX: usize = 400;
/// The public series of this name is cut to the days of the tournament and the week before it.
const WORLD_CUP: &str = "worldcup98";
const WORLD_CUP_DAYS: Range<usize> = 35..67;
/// Times from these values up are seconds and milliseconds since the Unix epoch. Lower ones are minutes.
const SECONDS_FROM: f64 = 1e8;
const MILLISECONDS_FROM: f64 = 1e11;

/// The demand of one service.
#[derive(Debug, Clone)]
pub(super) struct Series {
    pub(super) name: String,
    /// The minute of the first value, since the Unix epoch.
    pub(super) first: u64,
    /// A value for each minute, as a share of the series' P99.
    pub(super) shares: Vec<f64>,
    /// Minutes for which the file has no value, and which repeat the one before.
    pub(super) filled: usize,
}

/// Reads one file, or all files `*.csv` of a folder.
pub(super) fn read_all(data: &Path) -> Result<Vec<Series>, String> {
    let kind = std::fs::metadata(data).map_err(|error| format!("{}: {error}", data.display()))?;
    if !kind.is_dir() {
        return Ok(vec![read(data)?]);
    }
    let found =
        FOLDERS.iter().map(|folder| files(&data.join(folder), ".csv")).find(|paths| !paths.is_empty());
    let paths =
        found.ok_or_else(|| format!("{}: found no file NAME.csv, here or in `demand`", data.display()))?;
    paths.iter().map(|path| read(path)).collect()
}

fn read(path: &Path) -> Result<Series, String> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let table = text::read_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
    table.and_then(|table| parse(&name, &table)).map_err(|why| format!("{}: {why}", path.display()))
}

#[allow(clippy::cast_possible_truncation)]
pub(super) fn parse(name: &str, table: &str) -> Result<Series, String> {
    let mut samples = samples(table)?;
    samples.sort_by_key(|sample| sample.minute);
    if name == WORLD_CUP {
        samples.retain(|sample| WORLD_CUP_DAYS.contains(&(sample.minute as usize / MINUTES_PER_DAY)));
    }
    let (Some(first), Some(last)) = (samples.first(), samples.last()) else {
        return Err("found no values; expected rows of a time and a value".to_owned());
    };
    let days = (last.minute - first.minute + 1) as f64 / MINUTES_PER_DAY as f64;
    if days < DAYS_MIN as f64 || days > DAYS_MAX as f64 {
        return Err(format!("the values span {days:.2} days, expected {DAYS_MIN} to {DAYS_MAX}"));
    }
    let mut values = Vec::new();
    let mut measured = 0;
    for minute in samples.chunk_by(|a, b| a.minute == b.minute) {
        values.resize((minute[0].minute - first.minute) as usize, values.last().copied().unwrap_or(0.0));
        values.push(minute.iter().map(|sample| sample.value).sum::<f64>() / minute.len() as f64);
        measured += 1;
    }
    let peak = percentile_99(&values);
    if peak == 0.0 {
        return Err("the value is 0 in 99 % of the minutes, so the series has no size".to_owned());
    }
    let shares = values.iter().map(|value| value / peak).collect();
    Ok(Series { name: name.to_owned(), first: first.minute, shares, filled: values.len() - measured })
}

/// `values` must not be empty.
pub(super) fn percentile_99(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    let rank = (values.len() * 99).div_ceil(100) - 1;
    *values.select_nth_unstable_by(rank, f64::total_cmp).1
}

struct Sample {
    minute: u64,
    value: f64,
}

/// Parses rows of a time and a value. The first row may be a header, and spreadsheets may put `sep=,` before it.
fn samples(table: &str) -> Result<Vec<Sample>, String> {
    let is_row = |line: &str| !line.trim().is_empty() && !line.starts_with('#') && !line.starts_with("sep=");
    let mut samples = Vec::new();
    for (index, (line, row)) in (1..).zip(table.lines()).filter(|(_, row)| is_row(row)).enumerate() {
        let cells = text::cells(row);
        let [time, value] = cells[..] else {
            return Err(format!(
                "line {line}: expected two cells, a time and a value, and found {}",
                cells.len()
            ));
        };
        let minute = match minute_of(time) {
            Some(minute) => minute,
            None if index == 0 => continue,
            None => {
                return Err(format!(
                    "line {line}: found {time:.40?}, expected a minute, a Unix time, or a date such as \
                     2026-03-01 14:30:00"
                ));
            }
        };
        if ["", "nan", "null"].iter().any(|gap| value.eq_ignore_ascii_case(gap)) {
            continue;
        }
        let number = text::decimal(value).filter(|number| (0.0..1e18).contains(number));
        let value =
            number.ok_or_else(|| format!("line {line}: found {value:.40?}, expected a number from 0 up"))?;
        samples.push(Sample { minute, value });
    }
    Ok(samples)
}

/// A date without an offset counts as UTC.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn minute_of(cell: &str) -> Option<u64> {
    let minutes = match text::decimal(cell) {
        Some(number) if number >= MILLISECONDS_FROM => number / 60_000.0,
        Some(number) if number >= SECONDS_FROM => number / 60.0,
        Some(number) => number,
        None => {
            let time = cell.parse::<jiff::Timestamp>().or_else(|_| format!("{cell}Z").parse());
            time.ok()?.as_second() as f64 / 60.0
        }
    };
    (0.0..1e12).contains(&minutes).then_some(minutes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_programs_save_them() {
        let minutes = "minute,value\n0,1\n1,\n2,2\n5759,2\n";
        let dates = "sep=;\r\n\"Time\";\"req/s\"\r\n1970-01-01 00:00:00;1,0\r\n1970-01-01T01:02:00+01:00;2\r\n\
                     1970-01-04T23:59:00Z;2\r\n";
        let newest_first = "1800345540000\t2\n1800000150000\t3\n1800000120000\t1\n1800000000000\t1\n";
        for table in [minutes, dates, newest_first] {
            let series = parse("web", table).unwrap();
            assert_eq!(series.shares[..4], [0.5, 0.5, 1.0, 1.0], "{table}");
            assert_eq!((series.shares.len(), series.filled), (5_760, 5_757));
        }
    }

    #[test]
    fn errors_name_the_line_and_the_expectation() {
        for (table, error) in [
            ("", "found no values"),
            ("t,v\n0,1,2", "line 2: expected two cells, a time and a value, and found 3"),
            ("t,v\nnoon,1", "line 2: found \"noon\", expected a minute"),
            ("0,-1", "line 1: found \"-1\", expected a number from 0 up"),
            ("0,1\n1439,1", "the values span 1.00 days, expected 4 to 400"),
            ("0,1\n1800000000,1", "expected 4 to 400"),
            ("0,0\n9000,1", "has no size"),
        ] {
            let found = parse("web", table).unwrap_err();
            assert!(found.contains(error), "{found}");
        }
    }
}
