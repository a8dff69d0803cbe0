//! An operator's command with streams or a terminal. The helper in [`enter`] runs it, and ends it once nobody reads
//! its output: so also if the tunnel is dropped, or the agent dies.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::time::Duration;

use codeco_fabric::tunnel::{Reader, Writer, read_chunk};
use codeco_protocol::tunnel::{Record, StreamedCommand, TerminalSize};
use rustix::process::{Pid, Signal, kill_process_group};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};

use crate::guard::enter;
use crate::runtime::TunnelEnds;

/// Silence after a command's exit at which its output counts as complete. A process that it has left may hold it open.
const OUTPUT_WAIT: Duration = Duration::from_millis(200);
/// The key that ends the input at a terminal: Ctrl-D (`VEOF` in termios(3)).
const END_KEY: u8 = 4;

/// The way in which a container runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Process,
    Image,
}

/// A helper that runs, with the agent's ends of its streams.
struct Started {
    helper: Child,
    input: Option<Writer>,
    output: Option<Reader>,
    errors: Option<Reader>,
    /// The master of its terminal.
    terminal: Option<OwnedFd>,
}

/// Runs a command beside the program with this pid, and returns its exit code.
pub(super) async fn run(
    shim: &[OsString],
    program: u32,
    kind: Kind,
    command: &StreamedCommand,
    ends: TunnelEnds,
) -> Result<u8, String> {
    let Started { mut helper, input, output, errors, terminal } = start(shim, program, kind, command)
        .map_err(|error| format!("the command cannot be started: {error}"))?;
    ends.opened().await?;
    let TunnelEnds { inbound, outbound } = ends;
    let group = helper.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    let (exited, has_exited) = watch::channel(false);
    let wait = async {
        let status = tokio::select! {
            biased;
            status = helper.wait() => status,
            never = feed(inbound, input, terminal.as_ref().zip(group)) => match never {},
        };
        exited.send_replace(true);
        status
    };
    let (status, (), ()) = tokio::join!(
        wait,
        drain(output, Record::Data, &outbound, has_exited.clone()),
        drain(errors, Record::Errors, &outbound, has_exited),
    );
    let code = status.ok().and_then(|status| status.code()?.try_into().ok());
    code.ok_or_else(|| "the helper that ran the command was killed".to_owned())
}

fn start(shim: &[OsString], program: u32, kind: Kind, command: &StreamedCommand) -> io::Result<Started> {
    let (shim, shim_arguments) = shim.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mode = if command.terminal.is_some() { enter::WITH_TERMINAL } else { enter::WITH_STREAMS };
    let mut helper = Command::new(shim);
    helper.args(shim_arguments).args([enter::ARGUMENT, mode, &program.to_string()]).args(&command.command);
    helper.process_group(0);
    let Some(size) = command.terminal else {
        let input = if command.stdin { Stdio::piped() } else { Stdio::null() };
        let mut helper = helper.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        return Ok(Started {
            input: helper.stdin.take().map(|it| Box::new(it) as Writer),
            output: helper.stdout.take().map(|it| Box::new(it) as Reader),
            errors: helper.stderr.take().map(|it| Box::new(it) as Reader),
            terminal: None,
            helper,
        });
    };
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = openpt(flags)?;
    unlockpt(&master)?;
    resize(&master, size)?;
    let slave = ioctl_tiocgptpeer(&master, flags)?;
    // runc copies to a second terminal inside. Until it makes this one raw, that would echo and use up early keys.
    if kind == Kind::Image {
        let mut raw = tcgetattr(&slave)?;
        raw.make_raw();
        tcsetattr(&slave, OptionalActions::Now, &raw)?;
    }
    rustix::io::ioctl_fionbio(&master, true)?;
    // The types for pipes serve any descriptor that can be polled.
    let input = pipe::Sender::from_owned_fd_unchecked(master.try_clone()?)?;
    let output = pipe::Receiver::from_owned_fd_unchecked(master.try_clone()?)?;
    Ok(Started {
        helper: helper.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave).spawn()?,
        input: command.stdin.then(|| Box::new(input) as Writer),
        output: Some(Box::new(output)),
        errors: None,
        terminal: Some(master),
    })
}

fn resize(master: &OwnedFd, size: TerminalSize) -> io::Result<()> {
    Ok(tcsetwinsize(master, Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 })?)
}

/// Passes the client's input on. `terminal` has the master and the helper's process group.
async fn feed(
    mut inbound: mpsc::Receiver<Record>,
    mut input: Option<Writer>,
    terminal: Option<(&OwnedFd, Pid)>,
) -> std::convert::Infallible {
    while let Some(record) = inbound.recv().await {
        // A command may close its input, and its exit tells the rest. So no failure here is reported.
        match (record, &mut input, terminal) {
            (Record::Data(bytes), Some(input), _) => drop(input.write_all(&bytes).await),
            (Record::End, Some(input), Some(_)) => drop(input.write_all(&[END_KEY]).await),
            (Record::End, input, None) => *input = None,
            (Record::Resize(size), _, Some((master, group))) => {
                let _ = resize(master, size);
                // The kernel tells only the terminal's own session, and runc is not in it.
                let _ = kill_process_group(group, Signal::WINCH);
            }
            _ => {}
        }
    }
    std::future::pending().await
}

/// Sends one output of the command until it ends. A terminal ends with an error (`EIO`).
async fn drain(
    output: Option<Reader>,
    record: fn(Vec<u8>) -> Record,
    outbound: &mpsc::Sender<Record>,
    mut has_exited: watch::Receiver<bool>,
) {
    let Some(mut output) = output else { return };
    loop {
        let silence = async {
            drop(has_exited.wait_for(|has_exited| *has_exited).await);
            tokio::time::sleep(OUTPUT_WAIT).await;
        };
        let chunk = tokio::select! {
            biased;
            chunk = read_chunk(&mut output) => chunk.ok().flatten(),
            () = silence => None,
        };
        let Some(bytes) = chunk else { return };
        if outbound.send(record(bytes)).await.is_err() {
            return;
        }
    }
}
