//! A ring of JSON lines on disk: two segments, the older one dropped when the newer one is full.
//!
//! This is not a journal and nothing depends on it: writes are not synced, torn (half-written) lines are
//! skipped if they do not parse, and an error only loses history.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use codeco_protocol::api::JsonLine;
use serde::de::DeserializeOwned;

/// Longest line read back.
const LINE_MAX: u64 = 256 << 10;

/// A bounded file of JSON lines in two segments.
#[derive(Debug)]
pub struct RingFile {
    path: PathBuf,
    file: Option<File>,
    len: u64,
    segment_max: u64,
}

/// Opens a segment that only its owner may read, because events quote what workloads and users write.
fn open_private(path: &Path) -> Option<File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    OpenOptions::new().create(true).append(true).mode(0o600).open(path).ok()
}

impl RingFile {
    /// Opens the ring at `path` and returns it with its stored items. Each segment has at most `segment_max`
    /// bytes.
    #[must_use]
    pub fn open<T: DeserializeOwned>(path: &Path, segment_max: u64) -> (Self, Vec<T>) {
        let mut items = Vec::new();
        read_segment(&older_segment(path), &mut items);
        let is_torn = read_segment(path, &mut items);
        let mut file = open_private(path);
        // A line that a crash has torn is ended here, or it would swallow the next item.
        if is_torn && file.as_mut().is_some_and(|file| file.write_all(b"\n").is_err()) {
            file = None;
        }
        let len = file.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |metadata| metadata.len());
        (Self { path: path.to_owned(), file, len, segment_max }, items)
    }

    /// Appends one item. Errors are logged and only lose history.
    pub fn push(&mut self, item: &impl JsonLine) {
        self.push_lines(item.to_line());
    }

    /// Appends lines, each with its end, in one write for each segment.
    pub fn push_lines(&mut self, lines: impl IntoIterator<Item = Vec<u8>>) {
        let mut unwritten = Vec::new();
        for line in lines {
            if self.len + (unwritten.len() + line.len()) as u64 > self.segment_max {
                self.write(&std::mem::take(&mut unwritten));
                self.rotate();
            }
            unwritten.extend(line);
        }
        self.write(&unwritten);
    }

    fn write(&mut self, lines: &[u8]) {
        let Some(file) = &mut self.file else { return };
        match file.write_all(lines) {
            Ok(()) => self.len += lines.len() as u64,
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "history is not kept on disk any more");
                self.file = None;
            }
        }
    }

    fn rotate(&mut self) {
        if std::fs::rename(&self.path, older_segment(&self.path)).is_ok() {
            self.file = open_private(&self.path);
            self.len = 0;
        }
    }
}

fn older_segment(path: &Path) -> PathBuf {
    path.with_extension("old")
}

/// Appends the readable lines of a segment to `items`. Returns `true` if the last line has no end.
fn read_segment<T: DeserializeOwned>(path: &Path, items: &mut Vec<T>) -> bool {
    let Ok(file) = File::open(path) else { return false };
    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    loop {
        let is_torn = line.last().is_some_and(|last| *last != b'\n');
        line.clear();
        match std::io::Read::take(&mut reader, LINE_MAX).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return is_torn,
            Ok(_) => {}
        }
        if let Ok(item) = serde_json::from_slice(&line) {
            items.push(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Number(u32);

    impl JsonLine for Number {
        fn to_line(&self) -> Option<Vec<u8>> {
            Some(format!("{}\n", self.0).into_bytes())
        }
    }

    #[test]
    fn ring_keeps_the_newest_lines_and_skips_a_torn_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("r.jsonl");
        let (mut ring, old) = RingFile::open::<u32>(&path, 100);
        assert!(old.is_empty());
        for n in 1_000..1_100_u32 {
            ring.push(&Number(n));
        }
        drop(ring);
        // A torn line. It happens to parse as the number 10, so 1,099 is the last item but one.
        OpenOptions::new().append(true).open(&path).unwrap().write_all(b"{\"to").unwrap();
        // Larger segments keep the next item in the file with the torn line.
        RingFile::open::<u32>(&path, 1_000).0.push(&Number(7));
        let (_, kept) = RingFile::open::<u32>(&path, 1_000);
        assert!(kept.ends_with(&[1_098, 1_099, 7]), "{kept:?}");
        assert!(kept.len() <= 42, "two segments of twenty lines: {}", kept.len());
    }

    #[test]
    fn lines_pushed_at_once_rotate_like_single_ones() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("numbers.jsonl");
        RingFile::open::<u32>(&path, 6)
            .0
            .push_lines((1..=8).map(|number| format!("{number}\n").into_bytes()));
        assert_eq!(RingFile::open::<u32>(&path, 6).1, [4, 5, 6, 7, 8]);
    }
}
