//! Forwards lines to journald, in its native protocol (docs/JOURNAL_NATIVE_PROTOCOL.md of systemd): one datagram for
//! each entry, with a line `KEY=value` for each field. That form takes any value without a newline.
//!
//! The socket never blocks, because a container would then wait for journald. A line that it does not take is counted.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

/// The file in the guard's folder with the count of dropped lines: eight bytes, little-endian.
const DROPPED_FILE: &str = "journald-dropped";
/// Length at which a line is split, as by journald's own default for streams (`LineMax` in journald.conf(5)).
const LINE_LEN_MAX: usize = 48 << 10;

/// The sender of one run's lines.
pub(super) struct Forwarder {
    /// The beginning of each datagram, up to the text of its message.
    fields: String,
    /// The beginning of a line whose end has yet to come.
    line: Vec<u8>,
    socket: Option<UnixDatagram>,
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
        Self { fields: fields + "MESSAGE=", line: Vec::new(), socket: None }
    }

    /// Sends the lines that `bytes` complete.
    pub(super) fn forward(&mut self, bytes: &[u8], journald: &Path, state_folder: &Path) {
        let mut dropped = 0;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let whole = piece.strip_suffix(b"\n");
            self.line.extend_from_slice(whole.unwrap_or(piece));
            if whole.is_some() || self.line.len() >= LINE_LEN_MAX {
                dropped += u64::from(self.send_line(journald).is_err());
            }
        }
        count_dropped(state_folder, dropped);
    }

    /// Sends a last line that has no end.
    pub(super) fn finish(&mut self, journald: &Path, state_folder: &Path) {
        if !self.line.is_empty() {
            self.forward(b"\n", journald, state_folder);
        }
    }

    fn send_line(&mut self, journald: &Path) -> io::Result<()> {
        let entry = [self.fields.as_bytes(), &self.line, b"\n"].concat();
        self.line.clear();
        let socket = match &mut self.socket {
            Some(socket) => socket,
            none => {
                let socket = UnixDatagram::unbound()?;
                socket.set_nonblocking(true)?;
                // Unread entries count against the sender's buffer. The default one only drops sooner.
                let _ = rustix::net::sockopt::set_socket_send_buffer_size(&socket, 1 << 20);
                none.insert(socket)
            }
        };
        // Each entry names the socket, so a journald that was restarted is found again.
        socket.send_to(&entry, journald).map(drop)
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
        forwarder.forward(b"nobody listens\n", &path, folder);
        assert_eq!(dropped_lines(folder), 1);

        let journald = UnixDatagram::bind(&path).unwrap();
        journald.set_nonblocking(true).unwrap();
        let entries = || {
            let mut entry = [0; 100];
            let next = || journald.recv(&mut entry).ok().map(|len| entry[..len].to_vec());
            std::iter::from_fn(next).collect::<Vec<_>>()
        };
        forwarder.forward(b"one\nt", &path, folder);
        forwarder.forward(b"w\xff", &path, folder);
        forwarder.finish(&path, folder);
        assert_eq!(entries(), [b"A=b\nMESSAGE=one\n", b"A=b\nMESSAGE=tw\xff\n"]);

        forwarder.forward(&b"x\n".repeat(20_000), &path, folder);
        let taken = entries().len() as u64;
        assert!(taken < 20_000);
        assert_eq!(dropped_lines(folder), 1 + 20_000 - taken);
    }
}
