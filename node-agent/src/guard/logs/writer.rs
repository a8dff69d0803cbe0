//! Copies the output of one run into its container's log.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::units::{Micros, WallTime};
use parking_lot::Mutex;

use super::journald::Forwarder;
use super::marks::{self, MARK_LEN, Mark, Marks, file_id};
use super::settings::LogSettings;

const CHUNK_LEN: usize = 8 * 1024;
/// Time after which the next output has the settings read again.
const SETTINGS_AGE_MAX: Micros = Micros::from_secs(5);

/// The reason why a run begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Beginning {
    NewCopy,
    Restart,
}

/// The current file of a log, and its marks.
#[derive(Debug)]
struct OpenFile {
    file: File,
    len: u64,
    marks: Marks,
    /// The time of the last mark that the latest run has put there.
    marked_at: Option<WallTime>,
}

/// The end of a log. During an update the old and the new copy both write there, and readers rely on ordered marks. So
/// all output counts as that of the run that began last.
#[derive(Debug, Default)]
pub(super) struct LogEnd {
    open: Option<OpenFile>,
    /// The pattern of the marks.
    run: Mark,
}

pub(super) type SharedLog = Arc<Mutex<LogEnd>>;

pub(super) struct Writer {
    state_folder: PathBuf,
    current: PathBuf,
    older: PathBuf,
    forwarder: Forwarder,
    settings: LogSettings,
    log: SharedLog,
    /// The output that could not be written since the last that could.
    lost_bytes: usize,
}

impl Writer {
    /// Touches no file, so the guard's own thread may call it.
    pub(super) fn new(
        state_folder: &Path,
        (current, older): (PathBuf, PathBuf),
        forwarder: Forwarder,
    ) -> Self {
        let state_folder = state_folder.to_owned();
        let settings = LogSettings::default();
        Self { state_folder, current, older, forwarder, settings, log: SharedLog::default(), lost_bytes: 0 }
    }

    pub(super) fn sharing(self, log: SharedLog) -> Self {
        Self { log, ..self }
    }

    /// Copies `from` until all its writers have closed it.
    pub(super) fn copy(mut self, beginning: Beginning, mut from: impl Read) {
        let mut chunk = vec![0; CHUNK_LEN];
        let mut settings_read_at = boot_now();
        // A run without output has an empty log, and a mark. A failure shows again with the first output.
        let _ = self.begin(beginning, wall_now());
        let mut error_reported = false;
        loop {
            let len = match from.read(&mut chunk) {
                Ok(len @ 1..) => len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Ok(0) | Err(_) => break,
            };
            if boot_now().since(settings_read_at) >= SETTINGS_AGE_MAX {
                self.settings = LogSettings::read(&self.state_folder);
                settings_read_at = boot_now();
            }
            if let Err(error) = self.append_or_count(&chunk[..len], wall_now())
                && !std::mem::replace(&mut error_reported, true)
            {
                guard_log!("{} cannot be written: {error}", self.current.display());
            }
            if let Some(socket) = &self.settings.journald {
                self.forwarder.forward(&chunk[..len], socket, &self.state_folder);
            }
        }
        if let Some(socket) = &self.settings.journald {
            self.forwarder.finish(socket, &self.state_folder);
        }
    }

    pub(super) fn begin(&mut self, beginning: Beginning, now: WallTime) -> io::Result<()> {
        self.settings = LogSettings::read(&self.state_folder);
        let mut end = self.log.lock();
        let last_of =
            |log: &PathBuf| Marks::open(&marks::path_of(log), file_id(&fs::metadata(log).ok()?))?.last();
        let last = [&self.current, &self.older].into_iter().find_map(last_of).unwrap_or_default();
        let run = last.run.saturating_add(1);
        let first_run = if beginning == Beginning::Restart { last.first_run } else { run };
        *end = LogEnd { open: None, run: Mark { run, first_run, ..Mark::default() } };
        drop(end);
        self.append(&[], now)
    }

    /// Drops output that cannot be written, because a full disk must not stop the workload. The log later says so.
    fn append_or_count(&mut self, bytes: &[u8], now: WallTime) -> io::Result<()> {
        let mut written = Ok(());
        if self.lost_bytes > 0 {
            let gap =
                format!("\ncodeco: up to {} bytes of output could not be written here\n", self.lost_bytes);
            written = self.append(gap.as_bytes(), now).inspect(|()| self.lost_bytes = 0);
        }
        written.and_then(|()| self.append(bytes, now)).inspect_err(|_| self.lost_bytes += bytes.len())
    }

    /// After a failure, the next call opens the file anew and so learns its length.
    pub(super) fn append(&mut self, bytes: &[u8], now: WallTime) -> io::Result<()> {
        let mut end = self.log.lock();
        let mut open = end.open.take().map_or_else(|| open_file(&self.current), Ok)?;
        let added = bytes.len() as u64;
        if open.len + open.marks.size() + added + MARK_LEN > self.settings.size_bytes / 2 {
            fs::rename(&self.current, &self.older)?;
            fs::rename(marks::path_of(&self.current), marks::path_of(&self.older))?;
            open = open_file(&self.current)?;
        }
        // The mark comes first, so that no reader finds bytes without theirs.
        if open.marked_at != Some(now) {
            open.marks.push(Mark { offset: open.len, at: now, ..end.run })?;
            open.marked_at = Some(now);
        }
        open.file.write_all(bytes)?;
        open.len += added;
        end.open = Some(open);
        Ok(())
    }
}

fn open_file(path: &Path) -> io::Result<OpenFile> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let metadata = file.metadata()?;
    let marks = Marks::create(&marks::path_of(path), file_id(&metadata))?;
    Ok(OpenFile { file, len: metadata.len(), marks, marked_at: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_tells_of_output_that_could_not_be_written() {
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join("logs");
        let files = (folder.join("main.log"), folder.join("main.log.1"));
        let mut writer = Writer::new(state.path(), files.clone(), Forwarder::with_fields(String::new()));
        fs::write(&folder, "a file in the folder's place").unwrap();
        assert!(writer.append_or_count(b"one\n", WallTime(1)).is_err());
        assert!(writer.append_or_count(b"two\n", WallTime(2)).is_err());
        fs::remove_file(&folder).unwrap();
        writer.append_or_count(b"three\n", WallTime(3)).unwrap();
        writer.append_or_count(b"four\n", WallTime(4)).unwrap();
        assert_eq!(
            fs::read_to_string(&files.0).unwrap(),
            "\ncodeco: up to 8 bytes of output could not be written here\nthree\nfour\n"
        );
    }
}
