//! Reads a container's log page by page. A *position* counts the bytes from the beginning of the older file. A cursor
//! names a file and an offset instead, so that it outlasts a rotation.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use codeco_protocol::api::{LogPage, LogSelection, PreviousRun, rfc3339};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::units::WallTime;

use super::marks::{self, Mark, Marks, file_id};
use crate::runtime::{LOG_PAGE_LEN, Presence};

const NOTE_GAP: &str = "output was discarded before it was read; --log-size of the node's agent keeps more";
const NOTE_UNMARKED: &str =
    "a guard of an earlier version has written this output, and noted neither times nor restarts";

/// Returns a page of a container's log, or `None` if it has no log. The caller adds the container's name.
pub(crate) fn page(
    state_folder: &Path,
    replica: &ReplicaId,
    container: &str,
    selection: &LogSelection,
    presence: Presence,
    now: WallTime,
) -> io::Result<Option<LogPage>> {
    let Some(files) = super::files(state_folder, replica, container) else { return Ok(None) };
    Log::open(&files)?.map(|log| log.page(selection, presence, now)).transpose()
}

/// One file of a log, as it was when it was opened.
struct Part {
    file: File,
    id: u64,
    /// The position of its first byte.
    start: u64,
    len: u64,
    marks: Option<Marks>,
}

impl Part {
    fn mark_count(&self) -> u64 {
        self.marks.as_ref().map_or(0, Marks::count)
    }
}

/// The files of a log, the older one first. There is at least one.
struct Log(Vec<Part>);

impl Log {
    fn open((current, older): &(PathBuf, PathBuf)) -> io::Result<Option<Self>> {
        let mut parts: Vec<Part> = Vec::new();
        // In this order, a rotation in between gives the same file twice, and skips none.
        for path in [current, older] {
            let file = match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let metadata = file.metadata()?;
            let id = file_id(&metadata);
            let marks = [current, older].into_iter().find_map(|log| Marks::open(&marks::path_of(log), id));
            if parts.iter().all(|part| part.id != id) {
                parts.iter_mut().for_each(|newer| newer.start = metadata.len());
                parts.insert(0, Part { file, id, start: 0, len: metadata.len(), marks });
            }
        }
        Ok((!parts.is_empty()).then_some(Self(parts)))
    }

    fn len(&self) -> u64 {
        self.0.iter().map(|part| part.len).sum()
    }

    fn part_at(&self, position: u64) -> &Part {
        self.0.iter().rfind(|part| part.start <= position).unwrap_or(&self.0[0])
    }

    fn read(&self, from: u64, to: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for part in &self.0 {
            let (from, to) = (from.max(part.start), to.min(part.start + part.len));
            let filled = bytes.len();
            bytes.resize(filled + usize::try_from(to.saturating_sub(from)).map_err(io::Error::other)?, 0);
            part.file.read_exact_at(&mut bytes[filled..], from - part.start)?;
        }
        Ok(bytes)
    }

    fn mark_count(&self) -> u64 {
        self.0.iter().map(Part::mark_count).sum()
    }

    /// Returns a mark of the whole log, with its position as its offset.
    fn mark(&self, mut index: u64) -> io::Result<Option<Mark>> {
        for part in &self.0 {
            if let Some(marks) = part.marks.as_ref().filter(|marks| index < marks.count()) {
                let mark = marks.get(index)?;
                return Ok(Some(Mark { offset: part.start + mark.offset.min(part.len), ..mark }));
            }
            index -= part.mark_count();
        }
        Ok(None)
    }

    fn mark_before(&self, index: u64) -> io::Result<Option<Mark>> {
        index.checked_sub(1).map_or(Ok(None), |index| self.mark(index))
    }

    /// Returns the index of the first mark that `is_reached`. All later ones must be too.
    fn first_index(&self, is_reached: impl Fn(&Mark) -> bool) -> io::Result<u64> {
        let (mut low, mut high) = (0, self.mark_count());
        while low < high {
            let middle = low.midpoint(high);
            if self.mark(middle)?.is_none_or(|mark| is_reached(&mark)) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    /// Returns the position of that mark, or the end.
    fn first_position(&self, is_reached: impl Fn(&Mark) -> bool) -> io::Result<u64> {
        Ok(self.mark(self.first_index(is_reached)?)?.map_or_else(|| self.len(), |mark| mark.offset))
    }

    fn mark_at(&self, position: u64) -> io::Result<Option<Mark>> {
        let mark = self.mark_before(self.first_index(|mark| mark.offset > position)?)?;
        Ok(mark.filter(|mark| mark.offset >= self.part_at(position).start))
    }

    fn page(&self, selection: &LogSelection, presence: Presence, now: WallTime) -> io::Result<LogPage> {
        let mut page = LogPage { at: now, ..LogPage::default() };
        let (start, mut end) = match &selection.after {
            Some(cursor) => self.continuation(cursor, selection, &mut page.notes)?,
            None if selection.previous => {
                let Some((start, end, run)) = self.previous_run(presence)? else {
                    page.notes.extend((self.mark_count() == 0).then(|| NOTE_UNMARKED.to_owned()));
                    return Ok(page);
                };
                page.previous = Some(run);
                (self.beginning(selection, now, start, end)?, end)
            }
            None => (self.beginning(selection, now, 0, self.len())?, self.len()),
        };
        if let Some(until) = selection.until {
            end = end.min(self.first_position(|mark| mark.at.0 > until)?);
        }
        let end = end.max(start);
        let needs_times = selection.timestamps || selection.since_seconds.is_some();
        if needs_times && start < end && self.mark_at(start)?.is_none() {
            page.notes.push(NOTE_UNMARKED.to_owned());
        }
        let bytes = self.read(start, end.min(start + LOG_PAGE_LEN as u64))?;
        let next = if selection.timestamps {
            let begins_line =
                selection.after.is_none() || start == 0 || self.read(start - 1, start)? == b"\n";
            self.add_times(&bytes, start, begins_line, &mut page.text)?
        } else {
            page.text = bytes;
            start + page.text.len() as u64
        };
        let part = self.part_at(next);
        page.next = format!("{}-{}", part.id, next - part.start);
        page.more = next < end;
        Ok(page)
    }

    /// Returns the bounds of the output after a cursor. An empty one stands for the beginning of the last copy.
    fn continuation(
        &self,
        cursor: &str,
        selection: &LogSelection,
        notes: &mut Vec<String>,
    ) -> io::Result<(u64, u64)> {
        let position_of = |(id, offset): (&str, &str)| {
            let part = self.0.iter().find(|part| id.parse() == Ok(part.id))?;
            Some(part.start + offset.parse::<u64>().ok()?.min(part.len))
        };
        let start = match cursor.split_once('-').map(position_of) {
            Some(Some(position)) => position,
            Some(None) => {
                notes.push(NOTE_GAP.to_owned());
                // The oldest output that is left may be of a later run.
                if selection.previous {
                    return Ok((0, 0));
                }
                0
            }
            None => match self.mark_before(self.mark_count())? {
                Some(last) => self.first_position(|mark| mark.run >= last.first_run)?,
                None => 0,
            },
        };
        if !selection.previous {
            return Ok((start, self.len()));
        }
        let run = self.mark_at(start)?.unwrap_or_default().run;
        Ok((start, self.first_position(|mark| mark.run > run)?))
    }

    /// Returns the bounds of the last run that has been followed by another, on this node or elsewhere.
    fn previous_run(&self, presence: Presence) -> io::Result<Option<(u64, u64, PreviousRun)>> {
        let last = self.mark_before(self.mark_count())?;
        let end_index = match (presence, last) {
            (Presence::Gone, _) => self.mark_count(),
            (Presence::Here, Some(last)) => self.first_index(|mark| mark.run >= last.run)?,
            (Presence::Here, None) => return Ok(None),
        };
        let end = self.mark(end_index)?.map_or_else(|| self.len(), |mark| mark.offset);
        let Some(previous) = self.mark_before(end_index)? else {
            return Ok((end > 0).then_some((0, end, PreviousRun { same_copy: false })));
        };
        let same_copy =
            presence == Presence::Here && last.is_some_and(|last| last.first_run == previous.first_run);
        Ok(Some((self.first_position(|mark| mark.run >= previous.run)?, end, PreviousRun { same_copy })))
    }

    /// Returns the first selected position between `start` and `end`.
    fn beginning(
        &self,
        selection: &LogSelection,
        now: WallTime,
        mut start: u64,
        end: u64,
    ) -> io::Result<u64> {
        if let Some(seconds) = selection.since_seconds {
            let since = now.0.saturating_sub(seconds.saturating_mul(1_000));
            // Output without marks may be of any time.
            if self.first_index(|mark| mark.at.0 >= since)? > 0 {
                let last = self.part_at(self.len());
                let unmarked = if last.marks.is_none() { last.start } else { end };
                start = start.max(self.first_position(|mark| mark.at.0 >= since)?.min(unmarked));
            }
        }
        if let Some(cut) =
            selection.tail_bytes.and_then(|len| end.checked_sub(len.into())).filter(|cut| *cut > start)
        {
            start = cut;
            if selection.whole_lines {
                let bytes = self.read(cut - 1, (end - 1).min(cut + LOG_PAGE_LEN as u64))?;
                start += bytes.iter().position(|byte| *byte == b'\n').unwrap_or(0) as u64;
            }
        }
        if let Some(lines) = selection.tail_lines {
            start = self.start_of_last_lines(lines, start, end)?;
        }
        Ok(start.min(end))
    }

    fn start_of_last_lines(&self, mut lines: u32, start: u64, end: u64) -> io::Result<u64> {
        if lines == 0 {
            return Ok(end);
        }
        // A newline at the very end begins no line.
        let mut to = end.saturating_sub(1);
        while to > start {
            let from = to.saturating_sub(LOG_PAGE_LEN as u64).max(start);
            for (index, _) in
                self.read(from, to)?.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n')
            {
                lines -= 1;
                if lines == 0 {
                    return Ok(from + index as u64 + 1);
                }
            }
            to = from;
        }
        Ok(start)
    }

    /// Writes the lines of `bytes` with their times until the page is full. Returns the position after the last.
    fn add_times(
        &self,
        bytes: &[u8],
        start: u64,
        mut begins_line: bool,
        text: &mut Vec<u8>,
    ) -> io::Result<u64> {
        let mut position = start;
        let mut mark = self.mark_at(start)?;
        let mut index = self.first_index(|mark| mark.offset > start)?;
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            while let Some(next) = self.mark(index)?.filter(|next| next.offset <= position) {
                mark = Some(next);
                index += 1;
            }
            if std::mem::replace(&mut begins_line, true) {
                let known = mark.filter(|mark| mark.offset >= self.part_at(position).start);
                text.extend(known.map_or_else(|| "-".to_owned(), |mark| rfc3339(mark.at)).bytes());
                text.push(b' ');
            }
            text.extend_from_slice(line);
            position += line.len() as u64;
            if text.len() >= LOG_PAGE_LEN {
                break;
            }
        }
        Ok(position)
    }
}

#[cfg(test)]
mod tests {
    use super::super::LogSettings;
    use super::super::journald::Forwarder;
    use super::super::writer::{Beginning, Writer};
    use super::*;

    const NOW: WallTime = WallTime(10_000);

    struct Disk(tempfile::TempDir);

    impl Disk {
        fn new(size_bytes: u64) -> Self {
            let folder = tempfile::tempdir().unwrap();
            LogSettings { size_bytes, journald: None }.write(folder.path()).unwrap();
            Self(folder)
        }

        fn files(&self) -> (PathBuf, PathBuf) {
            (self.0.path().join("main.log"), self.0.path().join("main.log.1"))
        }

        fn run(&self, beginning: Beginning, second: u64, output: &str) -> Writer {
            let mut writer = Writer::new(self.0.path(), self.files(), Forwarder::with_fields(String::new()));
            writer.begin(beginning, WallTime(second * 1_000)).unwrap();
            for chunk in output.as_bytes().chunks(8_000) {
                writer.append(chunk, WallTime(second * 1_000)).unwrap();
            }
            writer
        }

        fn page(&self, selection: &LogSelection, presence: Presence) -> LogPage {
            Log::open(&self.files()).unwrap().unwrap().page(selection, presence, NOW).unwrap()
        }

        fn read(&self, selection: serde_json::Value, presence: Presence) -> String {
            let mut selection: LogSelection = serde_json::from_value(selection).unwrap();
            let mut text = Vec::new();
            loop {
                let page = self.page(&selection, presence);
                text.extend(page.text);
                selection.after = Some(page.next);
                if !page.more {
                    return String::from_utf8(text).unwrap();
                }
            }
        }
    }

    #[test]
    fn selections_give_their_part_also_of_a_log_that_an_earlier_guard_has_begun() {
        use serde_json::json;
        let disk = Disk::new(1 << 20);
        std::fs::write(&disk.files().0, "old\n").unwrap();
        assert_eq!(disk.read(json!({"sinceSeconds": 1, "timestamps": true}), Presence::Here), "- old\n");
        assert_eq!(
            disk.page(&LogSelection { previous: true, ..Default::default() }, Presence::Here).notes,
            [NOTE_UNMARKED]
        );
        disk.run(Beginning::NewCopy, 1, "a\nb\n");
        assert_eq!(disk.read(json!({"previous": true}), Presence::Here), "old\n");
        disk.run(Beginning::NewCopy, 5, "c\nd\n");
        disk.run(Beginning::Restart, 9, "eee\nf");
        for (selection, expected) in [
            (json!({}), "old\na\nb\nc\nd\neee\nf"),
            (json!({"previous": true}), "c\nd\n"),
            (json!({"previous": true, "tailLines": 1}), "d\n"),
            (json!({"sinceSeconds": 5, "until": 8_000}), "c\nd\n"),
            (json!({"tailLines": 3}), "d\neee\nf"),
            (json!({"tailLines": 0}), ""),
            (json!({"tailBytes": 3}), "e\nf"),
            (json!({"tailBytes": 3, "wholeLines": true}), "f"),
            (json!({"tailBytes": 5, "wholeLines": true}), "eee\nf"),
            (json!({"after": ""}), "c\nd\neee\nf"),
            (
                json!({"sinceSeconds": 1, "timestamps": true}),
                "1970-01-01T00:00:09.000Z eee\n1970-01-01T00:00:09.000Z f",
            ),
        ] {
            assert_eq!(disk.read(selection.clone(), Presence::Here), expected, "{selection}");
        }
        assert_eq!(disk.read(json!({"previous": true}), Presence::Gone), "eee\nf");
    }

    #[test]
    fn pages_cover_both_files_and_a_cursor_outlasts_one_rotation_and_tells_of_a_loss() {
        let disk = Disk::new(2 << 20);
        let lines =
            |from: u32, to: u32| (from..to).map(|number| format!("{number:09}\n")).collect::<String>();
        let mut writer = disk.run(Beginning::NewCopy, 1, &lines(0, 150_000));
        assert!(disk.read(serde_json::json!({}), Presence::Here) == lines(0, 150_000));
        let stamped = disk.read(serde_json::json!({"timestamps": true}), Presence::Here);
        assert!(stamped.replace("1970-01-01T00:00:01.000Z ", "") == lines(0, 150_000));
        assert_eq!(stamped.matches("Z ").count(), 150_000);

        let after =
            disk.page(&LogSelection { tail_lines: Some(0), ..Default::default() }, Presence::Here).next;
        let mut write =
            |text: String| text.as_bytes().chunks(8_000).for_each(|it| writer.append(it, NOW).unwrap());
        write(lines(150_000, 250_000));
        assert!(disk.read(serde_json::json!({"after": after}), Presence::Here) == lines(150_000, 250_000));
        write(lines(250_000, 350_000));
        let late = disk.page(&LogSelection { after: Some(after), ..Default::default() }, Presence::Here);
        assert_eq!(late.notes, [NOTE_GAP]);
    }
}
