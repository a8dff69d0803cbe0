//! `codeco exec`: runs a command in a replica.

use std::io::{self, IsTerminal as _, Read as _};

use clap::Args;
use codeco_fabric::tunnel::{Writer, write_record};
use codeco_protocol::api::codes;
use codeco_protocol::tunnel::{CHUNK_LEN, Record, StreamedCommand, TerminalSize};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::replica::ReplicaArg;
use crate::client::{Records, Tunnel};
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// The size of a command's terminal if `codeco` has none.
const SIZE_DEFAULT: TerminalSize = TerminalSize { columns: 80, rows: 24 };
/// Exit code after a `SIGTERM`, as in shells.
const EXIT_TERMINATED: u8 = 143;

/// Arguments of `exec`.
#[derive(Debug, Args)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    replica: ReplicaArg,
    /// Name of the container [default: the first container].
    #[arg(short, long)]
    container: Option<String>,
    /// Pass standard input to the command.
    #[arg(short = 'i', long)]
    stdin: bool,
    /// Give the command a terminal. With --stdin it gets every key, also Ctrl-C.
    #[arg(short, long)]
    tty: bool,
    /// Command and its arguments. `codeco` exits with the command's exit code.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl ExecArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let replica = self.replica.find(&client)?;
        let command = StreamedCommand {
            command: self.command,
            container: self.container,
            stdin: self.stdin,
            terminal: self.tty.then(|| own_size().unwrap_or(SIZE_DEFAULT)),
        };
        let tunnel = client.stream_exec(&replica, &command)?;
        let code = converse(tunnel, &command, session)?;
        // `ExitClass::Status` passes the command's exit code on, even if it is 0.
        Err(Failure::new(ExitClass::Status(code), codes::CLOSED, "the command has ended"))
    }
}

/// Joins this process's streams to the command's, and returns its exit code.
fn converse(tunnel: Tunnel, command: &StreamedCommand, session: &mut Session<'_>) -> Result<u8, Failure> {
    let Tunnel { mut records, writer, runtime } = tunnel;
    let has_terminal = command.terminal.is_some();
    runtime.block_on(async move {
        // A terminal must not stay raw, so this signal is handled.
        let mut terminated = signal(SignalKind::terminate())?;
        let _raw =
            (has_terminal && command.stdin && io::stdin().is_terminal()).then(RawMode::enter).transpose()?;
        tokio::select! {
            code = receive(&mut records, has_terminal, session) => code,
            // The reason for a failure to send is among the records.
            Ok(never) = send(writer, command) => match never {},
            _ = terminated.recv() => Ok(EXIT_TERMINATED),
        }
    })
}

async fn receive(
    records: &mut Records,
    has_terminal: bool,
    session: &mut Session<'_>,
) -> Result<u8, Failure> {
    loop {
        match records.next().await? {
            // A program with a terminal is meant to steer it.
            Record::Data(bytes) if has_terminal => session.stdout.write_all(&bytes)?,
            Record::Data(bytes) => print(session, &bytes, &[])?,
            Record::Errors(bytes) => print(session, &[], &bytes)?,
            Record::Exit(code) => return Ok(code),
            Record::Failure(why) => return Err(Failure::new(ExitClass::Error, codes::EXEC_FAILED, why)),
            _ => {}
        }
        session.stdout.flush()?;
    }
}

fn print(session: &mut Session<'_>, stdout: &[u8], stderr: &[u8]) -> io::Result<()> {
    let (stdout, stderr) = (session.workload_output(stdout), session.workload_output(stderr));
    session.stderr.write_all(&stderr)?;
    session.stdout.write_all(&stdout)?;
    session.stdout.flush()
}

/// Sends the input, and each new size of the terminal.
async fn send(mut writer: Writer, command: &StreamedCommand) -> io::Result<std::convert::Infallible> {
    let mut resized = signal(SignalKind::window_change())?;
    let (input, mut inputs) = mpsc::channel(1);
    if command.stdin {
        // A read of standard input cannot be cancelled, so the thread ends with the process.
        std::thread::Builder::new().name("input".to_owned()).spawn(move || read_input(&input))?;
    }
    let mut size = command.terminal;
    loop {
        // The size may have changed while the tunnel was opened.
        if let Some(new) = own_size().filter(|new| size.is_some_and(|old| old != *new)) {
            size = Some(new);
            write_record(&mut writer, &Record::Resize(new)).await?;
        }
        tokio::select! {
            Some(record) = inputs.recv() => write_record(&mut writer, &record).await?,
            _ = resized.recv() => {}
        }
    }
}

fn read_input(records: &mpsc::Sender<Record>) {
    let mut chunk = vec![0; CHUNK_LEN];
    loop {
        let record = match io::stdin().read(&mut chunk) {
            Ok(len @ 1..) => Record::Data(chunk[..len].to_vec()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => Record::End,
        };
        let is_last = record == Record::End;
        if records.blocking_send(record).is_err() || is_last {
            return;
        }
    }
}

fn own_size() -> Option<TerminalSize> {
    let size = tcgetwinsize(io::stdout()).or_else(|_| tcgetwinsize(io::stdin())).ok()?;
    (size.ws_col > 0).then_some(TerminalSize { columns: size.ws_col, rows: size.ws_row })
}

/// Keeps the terminal of standard input raw. It holds the settings to restore.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // A terminal that refuses is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
