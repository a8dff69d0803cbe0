//! A client that writes rising numbers to a database all the time, and notes those that were acknowledged.

use std::io::{BufRead as _, BufReader, PipeReader, Write as _};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use super::server::Server;

/// Pause before each write.
const PAUSE: Duration = Duration::from_millis(200);

/// One run of the database's own client. It stays connected, as the pool of an application does.
struct Connection {
    client: Child,
    /// Standard output and error in one, so that each command gets a line whatever its outcome.
    answers: BufReader<PipeReader>,
}

impl Connection {
    fn open(server: Server) -> Self {
        let (answers, output) = std::io::pipe().unwrap();
        let mut client = server.client();
        client.stdin(Stdio::piped()).stdout(output.try_clone().unwrap()).stderr(output);
        Self { client: client.spawn().unwrap(), answers: BufReader::new(answers) }
    }

    /// Sends a command, and returns `true` if the server has acknowledged it.
    fn write(&mut self, command: &str) -> bool {
        let mut answer = String::new();
        writeln!(self.client.stdin.as_mut().unwrap(), "{command}").is_ok()
            && self.answers.read_line(&mut answer).is_ok()
            && answer == "1\n"
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}

/// A thread that writes until this is dropped.
pub(super) struct Writer {
    acknowledged: Arc<Mutex<Vec<u64>>>,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub(super) fn start(server: Server) -> Self {
        let acknowledged = Arc::<Mutex<Vec<u64>>>::default();
        let notes = Arc::clone(&acknowledged);
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut connection = None;
            let mut number = 0;
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                number += 1;
                let open = connection.get_or_insert_with(|| Connection::open(server));
                if open.write(&server.write_command(number)) {
                    notes.lock().push(number);
                } else {
                    connection = None;
                }
            }
        });
        Self { acknowledged, stop, thread: Some(thread) }
    }

    pub(super) fn acknowledged(&self) -> Vec<u64> {
        self.acknowledged.lock().clone()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
