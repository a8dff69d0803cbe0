//! Samples on disk that are not sent yet.
//!
//! A *row* holds the values of all series at one time. Rows are appended to numbered *segments*, files of JSON
//! lines in which a list of series precedes its rows. The file `sent` says how far the receiver has confirmed.
//! Each process begins a segment of its own, so a torn line is always the last one of its file.
//!
//! JSON cannot hold the NaN that marks the end of a series. So the list before a row also names the series that end
//! with that row, in a field that 0.2.0 skips.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_protocol::text;
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

/// Maximum number of rows in a segment, and so in a request.
const ROWS_PER_SEGMENT: usize = 60;
/// Maximum size of a segment when it is read, in bytes.
const SEGMENT_BYTES_MAX: usize = 4 << 20;
/// Maximum number of segments; only an agent that restarts all the time reaches it.
const SEGMENTS_MAX: usize = 4_096;

/// The labels of a series, with its name as `__name__`.
pub(super) type Labels = BTreeMap<String, String>;

/// The values of some series at one time.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    pub(super) at: WallTime,
    pub(super) series: Arc<Vec<Labels>>,
    pub(super) values: Vec<f64>,
    /// The series that the row before had, and this one lacks.
    pub(super) ended: Vec<Labels>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Line {
    Values(WallTime, Vec<f64>),
    Series {
        series: Vec<Labels>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        ended: Vec<Labels>,
    },
}

/// The segment that is being written, and its latest list of series.
#[derive(Debug)]
struct Writer(File, Arc<Vec<Labels>>);

/// The rows that wait, oldest first.
#[derive(Debug)]
pub(super) struct Backlog {
    folder: PathBuf,
    rows_max: usize,
    /// The number of each segment, and its number of rows.
    segments: VecDeque<(u64, usize)>,
    /// Number of confirmed rows in the first segment.
    sent: usize,
    writer: Option<Writer>,
    newest: Option<Row>,
}

/// Reads a segment up to its first line that cannot be read, which may have been a new list of series.
fn read_rows(path: &Path) -> Vec<Row> {
    let text = text::read_file(path, SEGMENT_BYTES_MAX).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "samples for remote write are lost: their file cannot be read");
        String::new()
    });
    let (mut rows, mut current) = (Vec::new(), Arc::default());
    let mut ending = Vec::new();
    let mut lines = text.lines();
    for line in lines.by_ref().map_while(|line| serde_json::from_str(line).ok()) {
        match line {
            Line::Series { series, ended } => {
                current = Arc::new(series);
                ending = ended;
            }
            Line::Values(at, values) => {
                rows.push(Row {
                    at,
                    series: Arc::clone(&current),
                    values,
                    ended: std::mem::take(&mut ending),
                });
            }
        }
    }
    if lines.next().is_some() {
        tracing::warn!(path = %path.display(), "samples for remote write are lost: a line before them is damaged");
    }
    rows
}

impl Backlog {
    /// Opens the backlog in `folder`. It keeps about `rows_max` rows.
    pub(super) fn open(folder: &Path, rows_max: usize) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let names = std::fs::read_dir(folder)?.filter_map(Result::ok).map(|entry| entry.file_name());
        let mut numbers: Vec<u64> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
        numbers.sort_unstable();
        let (folder, segments) = (folder.to_owned(), VecDeque::new());
        let mut backlog = Self { folder, rows_max, segments, sent: 0, writer: None, newest: None };
        for number in numbers {
            let rows = read_rows(&backlog.path_of(number));
            backlog.newest = rows.last().cloned().or(backlog.newest.take());
            backlog.segments.push_back((number, rows.len()));
        }
        // Without this file some rows are sent again, which receivers ignore.
        let confirmed = text::read_file(&backlog.folder.join("sent"), 64).ok();
        let confirmed = confirmed.and_then(|text| serde_json::from_str::<(u64, usize)>(&text).ok());
        if let Some(((first, rows), (number, sent))) = backlog.segments.front().zip(confirmed) {
            backlog.sent = if *first == number { sent.min(*rows) } else { 0 };
        }
        Ok(backlog)
    }

    fn path_of(&self, segment: u64) -> PathBuf {
        self.folder.join(format!("{segment:010}"))
    }

    /// Returns the newest row, sent or not.
    pub(super) fn newest(&self) -> Option<&Row> {
        self.newest.as_ref()
    }

    /// Returns the number of rows that wait.
    pub(super) fn len(&self) -> usize {
        self.segments.iter().map(|(_, rows)| rows).sum::<usize>() - self.sent
    }

    /// Appends and syncs a row. Returns the number of old samples that were dropped for it.
    pub(super) fn push(&mut self, row: &Row) -> io::Result<usize> {
        let has_room = self.segments.back().is_some_and(|(_, rows)| *rows < ROWS_PER_SEGMENT);
        // After a failed write there is no writer, so nothing follows a torn line.
        let Writer(mut file, series) = match self.writer.take().filter(|_| has_room) {
            Some(writer) => writer,
            None => self.begin_segment()?,
        };
        let needs_header = series != row.series || !row.ended.is_empty();
        let header =
            needs_header.then(|| Line::Series { series: row.series.to_vec(), ended: row.ended.clone() });
        let mut bytes = Vec::new();
        for line in header.into_iter().chain([Line::Values(row.at, row.values.clone())]) {
            serde_json::to_writer(&mut bytes, &line)?;
            bytes.push(b'\n');
        }
        file.write_all(&bytes)?;
        file.sync_data()?;
        self.writer = Some(Writer(file, Arc::clone(&row.series)));
        self.newest = Some(row.clone());
        self.segments.back_mut().into_iter().for_each(|(_, rows)| *rows += 1);
        let mut dropped = 0;
        while self.len() > self.rows_max + ROWS_PER_SEGMENT || self.segments.len() > SEGMENTS_MAX {
            dropped += self.unsent_of_first().iter().map(|row| row.values.len()).sum::<usize>();
            self.remove_first()?;
        }
        Ok(dropped)
    }

    fn begin_segment(&mut self) -> io::Result<Writer> {
        // An empty segment is reused, or a full disk would collect them.
        let number = self.segments.back().map_or(0, |(last, rows)| last + u64::from(*rows > 0));
        let file = File::create(self.path_of(number))?;
        if self.segments.back().is_none_or(|(last, _)| *last != number) {
            self.segments.push_back((number, 0));
        }
        File::open(&self.folder)?.sync_all()?;
        Ok(Writer(file, Arc::default()))
    }

    fn unsent_of_first(&self) -> Vec<Row> {
        let Some((number, count)) = self.segments.front() else { return Vec::new() };
        read_rows(&self.path_of(*number)).into_iter().take(*count).skip(self.sent).collect()
    }

    fn remove_first(&mut self) -> io::Result<()> {
        self.sent = 0;
        let removed = self.segments.pop_front().map(|(number, _)| std::fs::remove_file(self.path_of(number)));
        removed
            .filter(|result| !result.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::NotFound))
            .unwrap_or(Ok(()))
    }

    /// Returns the oldest rows that wait, all from one segment. The last segment stays, for its newest row.
    pub(super) fn next_rows(&mut self) -> io::Result<Vec<Row>> {
        while self.len() > 0 || self.segments.len() > 1 {
            let rows = self.unsent_of_first();
            if !rows.is_empty() || self.segments.len() == 1 {
                return Ok(rows);
            }
            self.remove_first()?;
        }
        Ok(Vec::new())
    }

    /// Notes that the first `count` of [`Self::next_rows`] need not be sent again.
    pub(super) fn confirm(&mut self, count: usize) -> io::Result<()> {
        let Some((number, rows)) = self.segments.front() else { return Ok(()) };
        self.sent = (self.sent + count).min(*rows);
        std::fs::write(self.folder.join("sent"), format!("[{number},{}]", self.sent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a row whose series change every hundred rows.
    fn row(at: u64) -> Row {
        let labels = |at: u64| Labels::from([("__name__".to_owned(), format!("m{}", at / 100))]);
        let before = labels(at.saturating_sub(1));
        let ended = if before == labels(at) { Vec::new() } else { vec![before] };
        Row { at: WallTime(at), series: Arc::new(vec![labels(at)]), values: vec![0.5], ended }
    }

    fn drain(backlog: &mut Backlog) -> Vec<Row> {
        let mut all = Vec::new();
        while backlog.len() > 0 {
            let rows = backlog.next_rows().unwrap();
            backlog.confirm(rows.len()).unwrap();
            all.extend(rows);
        }
        all
    }

    #[test]
    fn every_row_is_sent_once_and_in_order_across_restarts_and_torn_writes() {
        let (folder, mut random) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(1));
        let open = || Backlog::open(folder.path(), 1_000).unwrap();
        let (mut backlog, mut sent) = (open(), Vec::new());
        for at in 0..400 {
            assert_eq!(backlog.push(&row(at)).unwrap(), 0);
            if random.u8(..70) == 0 {
                backlog.writer.take().unwrap().0.write_all(b"[99,[0.").unwrap();
                backlog = open();
                assert_eq!(backlog.newest(), Some(&row(at)));
            }
            if random.u8(..20) == 0 {
                let rows = backlog.next_rows().unwrap();
                let count = random.usize(..=rows.len());
                backlog.confirm(count).unwrap();
                sent.extend(rows.into_iter().take(count));
            }
        }
        sent.extend(drain(&mut open()));
        assert_eq!(sent, (0..400).map(row).collect::<Vec<_>>());
        assert_eq!((open().len(), std::fs::read_dir(folder.path()).unwrap().count()), (0, 2));
    }

    /// A line as 0.2.0 reads and writes it.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum ReleasedLine {
        Values(WallTime, Vec<f64>),
        Series { series: Vec<Labels> },
    }

    #[test]
    fn segments_of_0_2_0_open_and_it_reads_those_with_ended_series() {
        let released = |row: Row| {
            [ReleasedLine::Series { series: row.series.to_vec() }, ReleasedLine::Values(row.at, row.values)]
        };
        let folder = tempfile::tempdir().unwrap();
        let lines = released(row(99)).map(|line| serde_json::to_string(&line).unwrap() + "\n");
        std::fs::write(folder.path().join("0000000000"), lines.concat()).unwrap();
        let mut backlog = Backlog::open(folder.path(), 100).unwrap();
        backlog.push(&row(100)).unwrap();
        let written = std::fs::read_to_string(backlog.path_of(1)).unwrap();
        let read: Vec<ReleasedLine> =
            written.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(read, released(row(100)));
        assert_eq!(drain(&mut backlog), [row(99), row(100)]);
    }

    #[test]
    fn full_backlog_drops_and_counts_its_oldest_rows() {
        let folder = tempfile::tempdir().unwrap();
        let mut backlog = Backlog::open(folder.path(), 100).unwrap();
        let dropped: usize = (0..300).map(|at| backlog.push(&row(at)).unwrap()).sum();
        assert_eq!((dropped, drain(&mut backlog)), (180, (180..300).map(row).collect()));
    }
}
