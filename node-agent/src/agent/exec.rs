//! Commands that operators run in replicas. Requests to a node have a short deadline, so each command is a
//! session whose output is fetched in chunks.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use codeco_fabric::supervision::TaskGroup;
use codeco_protocol::api::ExecView;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Maximum number of concurrent commands on a node.
const SESSIONS_MAX: usize = 8;
/// Maximum bytes of each output stream per response. A command that writes more blocks until the next
/// request.
const CHUNK_LEN: usize = 64 << 10;
/// Maximum time that a request waits for output.
const OUTPUT_WAIT: Duration = Duration::from_millis(500);
/// A command whose output is not fetched for this long is stopped.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

/// The channel to a command's task. Each request is the sender for its response.
type OutputRequests = mpsc::Sender<oneshot::Sender<ExecView>>;

/// The running commands, by session id.
#[derive(Default)]
pub(super) struct Sessions(Mutex<BTreeMap<u32, OutputRequests>>);

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, OutputRequests>> {
        self.0.lock()
    }

    /// Starts the command line `words`, and returns a view that holds only the new session id. The program
    /// must exit when its standard input closes.
    pub(super) fn start(&self, words: &[OsString], tasks: &TaskGroup) -> Result<ExecView, String> {
        let mut sessions = self.lock();
        sessions.retain(|_, requests| !requests.is_closed());
        let (program, arguments) = words.split_first().ok_or("there is no command")?;
        if sessions.len() >= SESSIONS_MAX {
            return Err(format!("{SESSIONS_MAX} commands are already running on the replica's node"));
        }
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.spawn().map_err(|error| format!("the command cannot be started: {error}"))?;
        let (session, (requests, request_receiver)) = (fastrand::u32(..), mpsc::channel(1));
        sessions.insert(session, requests);
        tasks.spawn(serve(session, child, request_receiver));
        Ok(ExecView { session, ..ExecView::default() })
    }

    /// Returns the output since the last request.
    pub(super) async fn fetch(&self, session: u32) -> Result<ExecView, String> {
        let gone = || "the command is not known on the replica's node any more".to_owned();
        let (reply_sender, reply) = oneshot::channel();
        self.lock()
            .get(&session)
            .and_then(|requests| requests.try_send(reply_sender).ok())
            .ok_or_else(gone)?;
        reply.await.map_err(|_| gone())
    }
}

/// Responds to output requests until the command exits or is abandoned. Returning closes the command's
/// standard input, which stops it.
async fn serve(session: u32, mut child: Child, mut requests: mpsc::Receiver<oneshot::Sender<ExecView>>) {
    // Take stdin out of the child, because `wait` would close it.
    let (_stdin, Some(mut stdout), Some(mut stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return;
    };
    let (mut out_open, mut err_open) = (true, true);
    while let Ok(Some(reply)) = timeout(ABANDONED_AFTER, requests.recv()).await {
        let (mut out, mut err, mut exit_code) =
            (Vec::with_capacity(CHUNK_LEN), Vec::with_capacity(CHUNK_LEN), None);
        // Reads until there is output or an exit code. The exit is awaited only after both streams have
        // closed.
        let read_chunk = async {
            while out.is_empty() && err.is_empty() && exit_code.is_none() {
                tokio::select! {
                    biased;
                    read = stderr.read_buf(&mut err), if err_open => err_open = read.is_ok_and(|len| len > 0),
                    read = stdout.read_buf(&mut out), if out_open => out_open = read.is_ok_and(|len| len > 0),
                    status = child.wait(), if !out_open && !err_open => {
                        // A command without an exit code, such as one killed by a signal, reports 1.
                        exit_code = Some(status.ok().and_then(|status| status.code()?.try_into().ok()).unwrap_or(1));
                    }
                }
            }
        };
        // On timeout, respond with empty output.
        let _ = timeout(OUTPUT_WAIT, read_chunk).await;
        if reply.send(ExecView { session, stdout: out, stderr: err, exit_code }).is_err()
            || exit_code.is_some()
        {
            return;
        }
    }
}
