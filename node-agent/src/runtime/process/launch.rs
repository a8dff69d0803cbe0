//! Finds the node's guard, or starts one.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bincode::Encode;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::{GuardOrigin, ProcessOptions};
use crate::guard::messages::{Answer, FromGuard, HELLO_KNOWS_KILLED, Request, RequestBody, VERSION};
use crate::guard::pods::why_no_runtime;
use crate::guard::{EXIT_LOCKED, FRAME_LEN_MAX, GuardOptions, READY_LINE, decode, encode, socket};

/// Timeout for finding or starting a guard. A new guard first kills the processes of an earlier one.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);
/// Timeout for a connected guard's answer to the hello, the first request on a connection.
const HELLO_TIME_MAX: Duration = Duration::from_secs(5);
/// Timeout for writing one message.
const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
/// Retry delay while one guard is exiting and the next cannot start yet.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Retry delay while another party starts the guard.
const EXTERNAL_PAUSE: Duration = Duration::from_millis(100);
/// Size at which the guard's own log is truncated.
const LOG_LEN_MAX: u64 = 256 * 1024;
const LOG_FILE: &str = "guard.log";
const CHUNK_LEN: usize = 16 * 1024;

/// The reason why no guard could be reached. Nothing was changed on the node.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The state folder cannot be used.
    #[error("the state folder {} cannot be used: {source}", folder.display())]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The guard's program cannot be run.
    #[error("the guard {command:?} cannot be started: {source}; check `guard_command`")]
    Spawn {
        /// Program and arguments.
        command: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The guard exited right after starting.
    #[error("the guard ended at once with {status}; its reason is at the end of {}", log.display())]
    Ended {
        /// Exit status.
        status: String,
        /// Path of the guard's log.
        log: PathBuf,
    },
    /// The guard's answer to the hello was unexpected, for example because of a different protocol version.
    #[error(
        "the guard gave a wrong answer to hello: {found}; stop its replicas and end it, then start again"
    )]
    Hello {
        /// The answer received.
        found: String,
    },
    /// Another party was to start the guard, and none is at work. Holds the reason.
    #[error("{0}")]
    Absent(String),
    /// The guard exists and does not answer.
    #[error("no guard answered in {}: {reason}", folder.display())]
    Timeout {
        /// The folder.
        folder: PathBuf,
        /// The last failure observed.
        reason: String,
    },
}

/// A connection to a guard that has answered the hello.
#[derive(Debug)]
pub(super) struct GuardConnection {
    stream: UnixStream,
    buffer: Vec<u8>,
    /// Id of the guard process. A new id means that all processes of the previous guard are dead.
    pub(super) instance: u128,
    pub(super) pid: u32,
}

impl GuardConnection {
    /// Writes one message.
    pub(super) async fn send<T: Encode>(&mut self, message: &T) -> io::Result<()> {
        let frame = encode(message).map_err(io::Error::other)?;
        timeout(WRITE_TIME_MAX, self.stream.write_all(&frame))
            .await
            .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "the guard does not read")))
    }

    /// Reads one message. Cancel safe.
    pub(super) async fn receive(&mut self) -> io::Result<FromGuard> {
        loop {
            if let Some(message) = decode(&mut self.buffer).map_err(io::Error::other)? {
                return Ok(message);
            }
            debug_assert!(
                self.buffer.len() <= FRAME_LEN_MAX + CHUNK_LEN,
                "a buffer this long would hold a complete frame"
            );
            self.buffer.reserve(CHUNK_LEN);
            let mut chunk = (&mut self.stream).take(CHUNK_LEN as u64);
            if chunk.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Connects to the guard of the folder; starts one if there is none, or waits for an external one.
pub(super) async fn connect(options: &ProcessOptions) -> Result<GuardConnection, ConnectError> {
    let started = Instant::now();
    loop {
        if let Some(guard) = find(&options.state_folder).await? {
            return Ok(guard);
        }
        if options.origin == GuardOrigin::External {
            let is_late = started.elapsed() > CONNECT_TIME_MAX;
            let late = is_late.then(|| "no guard runs on this node".to_owned());
            if let Some(why) = why_no_runtime(&options.state_folder).or(late) {
                return Err(ConnectError::Absent(why));
            }
            sleep(EXTERNAL_PAUSE).await;
            continue;
        }
        start(options).await?;
        if started.elapsed() > CONNECT_TIME_MAX {
            let reason = "it was started and is gone again".into();
            return Err(ConnectError::Timeout { folder: options.state_folder.clone(), reason });
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns `true` if a guard answers in the folder. It takes the guard from any agent that is connected.
pub(crate) async fn is_guard_present(folder: &Path) -> bool {
    matches!(find(folder).await, Ok(Some(_)))
}

/// Connects to the guard of the folder; `None` if there is none.
pub(super) async fn find(folder: &Path) -> Result<Option<GuardConnection>, ConnectError> {
    let started = Instant::now();
    loop {
        let reason = match try_connect(folder).await {
            Ok(stream) => match timeout(HELLO_TIME_MAX, handshake(stream)).await {
                Ok(Ok(guard)) => return Ok(Some(guard)),
                Ok(Err(HelloError::Wrong(found))) => return Err(ConnectError::Hello { found }),
                // The guard has just exited, or a newer agent's connection has replaced this one.
                Ok(Err(HelloError::Closed(error))) => format!("it closed the connection: {error}"),
                Err(_) => "it does not say welcome; is its process stopped?".into(),
            },
            Err(error) if is_absent(&error) => return Ok(None),
            Err(error) => format!("its socket cannot be connected to: {error}"),
        };
        if started.elapsed() > CONNECT_TIME_MAX {
            return Err(ConnectError::Timeout { folder: folder.to_owned(), reason });
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}

async fn try_connect(folder: &Path) -> io::Result<UnixStream> {
    let (_folder_fd, path) = socket::short_path(folder)?;
    UnixStream::connect(path).await
}

enum HelloError {
    Wrong(String),
    Closed(io::Error),
}

async fn handshake(stream: UnixStream) -> Result<GuardConnection, HelloError> {
    let mut guard = GuardConnection { stream, buffer: Vec::new(), instance: 0, pid: 0 };
    // The request id doubles as a flag: this agent understands `Unready` and `Killed` events.
    let hello = Request { id: HELLO_KNOWS_KILLED, body: RequestBody::Hello { version: VERSION } };
    guard.send(&hello).await.map_err(HelloError::Closed)?;
    match guard.receive().await.map_err(HelloError::Closed)? {
        FromGuard::Answer { body: Answer::Welcome { instance, pid, .. }, .. } => {
            Ok(GuardConnection { instance, pid, ..guard })
        }
        other => Err(HelloError::Wrong(format!("{other:?}").chars().take(200).collect())),
    }
}

/// Starts a guard and waits until it accepts connections. It is not an error if another guard holds the
/// folder.
async fn start(options: &ProcessOptions) -> Result<(), ConnectError> {
    let log_file = options.state_folder.join(LOG_FILE);
    let log = open_log(&options.state_folder, &log_file)
        .map_err(|source| ConnectError::Folder { folder: options.state_folder.clone(), source })?;
    let arguments = GuardOptions {
        cri: options.cri.clone(),
        idle_after: options.idle_after,
        ..GuardOptions::new(
            options.state_folder.clone(),
            options.node.to_string(),
            options.shim_command.clone(),
        )
    };
    let spawn_error =
        |source| ConnectError::Spawn { command: format!("{:?}", options.guard_command), source };
    let (program, leading_args) = options
        .guard_command
        .split_first()
        .ok_or_else(|| spawn_error(io::Error::new(io::ErrorKind::InvalidInput, "the command is empty")))?;
    // Do not create a process group: the guard calls `setsid`, which fails for a group leader.
    let mut child = Command::new(program)
        .args(leading_args)
        .args(arguments.to_args())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::from(log))
        .spawn()
        .map_err(spawn_error)?;
    let mut line = String::new();
    if let Some(stdout) = child.stdout.take() {
        let mut stdout = BufReader::new(stdout.take(READY_LINE.len() as u64));
        // A timeout here is caught by the checks that follow.
        let _ = timeout(CONNECT_TIME_MAX, stdout.read_line(&mut line)).await;
    }
    if line == READY_LINE {
        // Tokio reaps the child when it exits. It is never killed from here.
        return Ok(());
    }
    let ended = |status: String| ConnectError::Ended { status, log: log_file.clone() };
    match timeout(HELLO_TIME_MAX, child.wait()).await {
        // Another guard holds the folder, and the caller connects to that one.
        Ok(Ok(status)) if status.code() == Some(i32::from(EXIT_LOCKED)) => Ok(()),
        Ok(Ok(status)) => Err(ended(status.to_string())),
        Ok(Err(error)) => Err(ended(error.to_string())),
        Err(_) => Err(ended("no sign of life".into())),
    }
}

fn open_log(folder: &Path, file: &Path) -> io::Result<std::fs::File> {
    use std::os::unix::fs::DirBuilderExt as _;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let log = OpenOptions::new().append(true).create(true).mode(0o600).open(file)?;
    if log.metadata()?.len() > LOG_LEN_MAX {
        log.set_len(0)?;
    }
    Ok(log)
}
