//! Forwards lines to journald natively (systemd/docs/JOURNAL_NATIVE_PROTOCOL.md): one datagram for
//! each entry, with a line `KEY=value` for each field. That form takes any value without a newline.
//!
//! A container never waits for journald, which takes lines more slowly than a program can write them. So they queue for
//! a thread of their own. A line that finds the queue full, or that journald does not take, is counted.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

use super::STACK_LEN;

/// The file in the guard's folder with the count of dropped lines: eight bytes, little-endian.
const DROPPED_FILE: &str = "journald-dropped";
/// Length at which a line is split, as by journald's own default for streams (`LineMax` in journald.conf(5)).
const LINE_LEN_MAX: usize = 48 << 10;
/// Maximum memory of one run's queue. It holds journald's default `RateLimitBurst` in lines of 100 bytes.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// Time without progress after which journald counts as hung, and is not waited for until it takes a line again.
const SEND_TIME_MAX: Duration = Duration::from_secs(5);

/// Whole lines, each with its newline, and the socket for which they are meant.
struct Batch {
    lines: Vec<u8>,
    journald: PathBuf,
}

impl Batch {
    fn size(&self) -> usize {
        size_of::<Self>() + self.lines.len() + self.journald.as_os_str().len()
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.lines.split_inclusive(|byte| *byte == b'\n')
    }
}

/// The sender of one run's lines.
pub(super) struct Forwarder {
    /// The beginning of each datagram, up to the text of its message.
    fields: String,
    /// The beginning of a line whose end has yet to come.
    line: Vec<u8>,
    /// The way to the thread, which begins with the first line.
    queue: Option<mpsc::Sender<Batch>>,
    queued_bytes: Arc<AtomicUsize>,
}

impl Forwarder {
    pub(super) fn new(workload: &Workload, container: &str) -> Self {
        let (namespace, app) = (&workload.spec.namespace, &workload.spec.app);
        let (service, index) = (&workload.replica.service, workload.replica.index);
        // Priority 6 is «informational» (systemd.journal-fields(7)).
        Self::with_fields(format!(
            "PRIORITY=6\nSYSLOG_IDENTIFIER={app}/{service}-{index}\nCODECO_NAMESPACE={namespace}\nCODECO_APP={app}\n\
             CODECO_SERVICE={service}\nCODECO_INDEX={index}\nCODECO_CONTAINER={container}\n"
        ))
    }

    pub(super) fn with_fields(fields: String) -> Self {
        Self { fields: fields + "MESSAGE=", line: Vec::new(), queue: None, queued_bytes: Arc::default() }
    }

    /// Queues the lines that `bytes` complete.
    pub(super) fn forward(&mut self, bytes: &[u8], journald: &Path, state_folder: &Path) {
        let mut lines = Vec::with_capacity(bytes.len());
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let whole = piece.strip_suffix(b"\n");
            self.line.extend_from_slice(whole.unwrap_or(piece));
            if whole.is_some() || self.line.len() >= LINE_LEN_MAX {
                lines.append(&mut self.line);
                lines.push(b'\n');
            }
        }
        if lines.is_empty() {
            return;
        }
        if let Err(batch) = self.enqueue(Batch { lines, journald: journald.to_owned() }, state_folder) {
            count_dropped(state_folder, batch.lines().count() as u64);
        }
    }

    /// Sends a last line that has no end.
    pub(super) fn finish(&mut self, journald: &Path, state_folder: &Path) {
        if !self.line.is_empty() {
            self.forward(b"\n", journald, state_folder);
        }
    }

    /// Returns the batch if there is no room or no thread for it.
    fn enqueue(&mut self, batch: Batch, state_folder: &Path) -> Result<(), Batch> {
        if self.queue.is_none() {
            self.queue = self.start_thread(state_folder).ok();
        }
        let has_room = self.queued_bytes.load(Relaxed) + batch.size() <= QUEUE_BYTES_MAX;
        let Some(queue) = self.queue.as_ref().filter(|_| has_room) else { return Err(batch) };
        self.queued_bytes.fetch_add(batch.size(), Relaxed);
        queue.send(batch).map_err(|unsent| unsent.0)
    }

    /// Starts the thread, which ends when this forwarder is gone and its queue is empty.
    fn start_thread(&self, state_folder: &Path) -> io::Result<mpsc::Sender<Batch>> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIME_MAX))?;
        let mut outlet = Outlet { socket, fields: self.fields.clone(), is_hung: false };
        let (state_folder, queued_bytes) = (state_folder.to_owned(), Arc::clone(&self.queued_bytes));
        let (queue, batches) = mpsc::channel::<Batch>();
        let work = move || {
            for batch in batches {
                let refused = batch.lines().filter(|line| outlet.send(line, &batch.journald).is_err());
                count_dropped(&state_folder, refused.count() as u64);
                queued_bytes.fetch_sub(batch.size(), Relaxed);
            }
        };
        std::thread::Builder::new().name("journald".into()).stack_size(STACK_LEN).spawn(work)?;
        Ok(queue)
    }
}

/// The thread's end: the socket from which entries are sent.
struct Outlet {
    socket: UnixDatagram,
    fields: String,
    is_hung: bool,
}

impl Outlet {
    fn send(&mut self, line: &[u8], journald: &Path) -> io::Result<()> {
        // Each entry names the socket, so a journald that was restarted is found again.
        let sent = self.socket.send_to(&[self.fields.as_bytes(), line].concat(), journald).map(drop);
        let is_hung = sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        if std::mem::replace(&mut self.is_hung, is_hung) != is_hung {
            self.socket.set_nonblocking(is_hung)?;
        }
        sent
    }
}

fn count_dropped(state_folder: &Path, dropped: u64) {
    /// The lines that are not in the file yet. Its lock also makes the threads take turns.
    static UNWRITTEN: Mutex<u64> = Mutex::new(0);
    if dropped == 0 {
        return;
    }
    let mut unwritten = UNWRITTEN.lock();
    *unwritten += dropped;
    let total = dropped_lines(state_folder).saturating_add(*unwritten);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(state_folder.join(DROPPED_FILE));
    if file.and_then(|file| file.write_all_at(&total.to_le_bytes(), 0)).is_ok() {
        *unwritten = 0;
    }
}

/// Returns the number of lines that journald has not taken from the guards of a folder.
pub(crate) fn dropped_lines(state_folder: &Path) -> u64 {
    let bytes = fs::read(state_folder.join(DROPPED_FILE)).unwrap_or_default();
    bytes.try_into().map_or(0, u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_one_entry_or_is_counted_and_nothing_waits() {
        let folder = tempfile::tempdir().unwrap();
        let (folder, path) = (folder.path(), folder.path().join("socket"));
        let mut forwarder = Forwarder::with_fields("A=b\n".to_owned());
        forwarder.forward(b"nobody listens\n", &folder.join("none"), folder);

        let journald = UnixDatagram::bind(&path).unwrap();
        journald.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let next_entry = || {
            let mut entry = [0; 100];
            let len = journald.recv(&mut entry).unwrap();
            entry[..len].to_vec()
        };
        forwarder.forward(b"one\nt", &path, folder);
        forwarder.forward(b"w\xff", &path, folder);
        forwarder.finish(&path, folder);
        assert_eq!([next_entry(), next_entry()], [b"A=b\nMESSAGE=one\n", b"A=b\nMESSAGE=tw\xff\n"]);
        assert_eq!(dropped_lines(folder), 1);

        // The first burst is far more than the socket holds, and the second does not fit the queue.
        forwarder.forward(&b"x\n".repeat(20_000), &path, folder);
        forwarder.forward(&b"y\n".repeat(QUEUE_BYTES_MAX / 2), &path, folder);
        assert!((0..20_000).all(|_| next_entry() == b"A=b\nMESSAGE=x\n"));
        assert_eq!(dropped_lines(folder), 1 + QUEUE_BYTES_MAX as u64 / 2);
    }
}
