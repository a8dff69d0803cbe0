//! A container's init: the parent of its program, and of every orphan that this leaves.
//!
//! No process can leave its ancestors, whatever session, user and environment it takes. So an init without children proves
//! that nothing of the container is left. It ends them all when the program ends, when the guard closes its socket or dies,
//! and when the lease is over, also while the guard hangs.
//!
//! Standard input is the socket to the guard, standard output holds the [`Launch`] and the [`Setup`], standard error is the container's log.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use bincode::{Decode, Encode};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use codeco_protocol::units::{BootTime, Micros};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, WaitStatus, getpid, kill_process, kill_process_group, pidfd_open,
    set_child_subreaper, set_parent_process_death_signal, wait,
};

use super::line::Line;
use super::probes::{Probes, Verdict};
use super::setup::{self, Prepared, Setup};
use super::timer::Timer;
use super::{decode, namespace, procfs, shim};
use crate::runtime::{Exit, boot_now};

/// The argument that makes a shim an init.
pub(super) const ARGUMENT: &str = "--init";
/// The guard's head start at the end of a lease: an extension that it has just taken may still be on its way here.
const LEASE_SLACK: Micros = Micros::from_millis(20);
/// Pause between two looks for orphans that have ended.
const REAP_PAUSE: Micros = Micros::from_secs(2);
/// Longest pause between two rounds of killing.
const KILL_PAUSE_MAX: Duration = Duration::from_millis(200);
/// `__WNOTHREAD` of wait(2): the children of probes are left to their threads.
const OWN_THREAD: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);

/// The program to run. Inits of the next version read it too: the program may be replaced on disk under a living guard.
#[derive(Encode, Decode)]
pub(super) struct Launch {
    /// Program and arguments.
    pub(super) command: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    /// Path of the file that it writes for the next copy.
    pub(super) left: Option<Vec<u8>>,
    /// End of the lease, if it needs one.
    pub(super) lease: Option<BootTime>,
}

/// Guard → init. The order to kill is the end of the socket, which needs no room in a buffer.
#[derive(Debug, Encode, Decode)]
pub(super) enum Order {
    Lease(BootTime),
    Terminate,
}

/// Init → guard. Append only.
#[derive(Debug, Encode, Decode)]
pub(super) enum Report {
    /// The program is ready, under this pid as the guard sees it.
    Running(Option<u32>),
    NotRunnable(String),
    Exited(Exit),
    /// The program runs, and is ready when its probes say so. Like the next, only to a guard that has sent a [`Setup`].
    Started(Option<u32>),
    Unready(String),
}

/// Runs one container. Success says that nothing of it is left.
pub(super) fn run() -> ExitCode {
    match serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "codeco: the container cannot be started: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve() -> io::Result<()> {
    // `killall codeco` goes by this name, and must leave the process that cleans up after it.
    rustix::thread::set_name(c"replica-init")?;
    set_child_subreaper(Some(getpid()))?;
    // A stopped init must see the end of its socket too.
    set_parent_process_death_signal(Some(Signal::CONT))?;
    let mut guard = Line::new(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    let ((launch, setup), timer, outer_proc) = (read_launch()?, Timer::new()?, File::open("/proc")?);
    if getpid().is_init() {
        namespace::furnish()?;
    }
    let mut lease = launch.lease;
    let prepared = setup::prepare(launch, &setup);
    if !may_start(&mut guard, &mut lease) {
        guard.send(&Report::Exited(Exit::Signal(Signal::TERM.as_raw())));
        return Ok(());
    }
    let started = match prepared {
        Ok(prepared) => prepared.groups.inside(|| start(&prepared))?.map(|main| (main, prepared)),
        Err(why) => Err(shim::logged(why)),
    };
    let (main, prepared) = match started {
        Ok(started) => started,
        Err(why) => {
            guard.send(&Report::NotRunnable(why));
            guard.send(&Report::Exited(Exit::Code(shim::EXIT_NOT_RUN.into())));
            return Ok(());
        }
    };
    let process = pidfd_open(main, PidfdFlags::empty())?;
    let probes = Probes::new(boot_now(), prepared.probes, prepared.surroundings)?;
    let pid = procfs::pid_seen_in(&outer_proc, &process);
    guard.send(&if probes.is_ready() { Report::Running(pid) } else { Report::Started(pid) });
    let mut init = Init { guard, main: Some(main), lease, probes, grace: setup.grace, unhealthy_until: None };
    init.watch(&process, &timer);
    init.kill_all();
    Ok(())
}

/// Checks that the program is still wanted: files may have kept its preparation waiting beyond the lease.
fn may_start(guard: &mut Line, lease: &mut Option<BootTime>) -> bool {
    let now = boot_now();
    while let Some(order) = guard.receive() {
        match order {
            Order::Lease(until) => *lease = lease.map(|known| known.max(until)),
            Order::Terminate => return false,
        }
    }
    guard.fd().is_some() && lease.is_none_or(|until| now < until + LEASE_SLACK)
}

fn read_launch() -> io::Result<(Launch, Setup)> {
    let mut frames = Vec::new();
    File::from(io::stdout().as_fd().try_clone_to_owned()?).read_to_end(&mut frames)?;
    let launch = decode(&mut frames).map_err(io::Error::other)?.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((launch, decode(&mut frames).map_err(io::Error::other)?.unwrap_or_default()))
}

/// Starts the program. The inner error is one of the program, the outer one of the machine.
fn start(prepared: &Prepared) -> io::Result<Result<Pid, String>> {
    let mut words: Vec<OsString> = Vec::new();
    if !getpid().is_init() {
        // Without a namespace only the shim can tie the program to this process.
        words.extend(std::env::args_os().take_while(|word| word != ARGUMENT));
        words.extend([getpid().to_string().into(), "--".into()]);
    }
    words.extend(prepared.command.iter().map(OsString::from));
    let (program, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let (mut refusal, refuser) = io::pipe()?;
    let stdin = (!getpid().is_init()).then_some(refuser).map_or_else(Stdio::null, Stdio::from);
    let spawned = prepared
        .surroundings
        .command(program)
        .args(arguments)
        .envs(prepared.left.iter().map(|file| (ENV_CHECKPOINT_FILE, file)))
        .stdin(stdin)
        .stdout(io::stderr())
        .spawn();
    let mut child = match spawned {
        Ok(child) => child,
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::OutOfMemory) => {
            return Err(error);
        }
        Err(error) => return Ok(Err(shim::logged(shim::not_runnable(program, &error)))),
    };
    let mut why = String::new();
    if refusal.read_to_string(&mut why)? == 0 {
        return Ok(Ok(Pid::from_child(&child)));
    }
    child.wait()?;
    Ok(Err(why))
}

struct Init {
    guard: Line,
    /// The program and its process group, until it is reaped: then another process may get the number.
    main: Option<Pid>,
    lease: Option<BootTime>,
    probes: Probes,
    grace: Micros,
    /// End of the grace of a program that a probe ends.
    unhealthy_until: Option<BootTime>,
}

impl Init {
    /// Returns when the container is to end.
    fn watch(&mut self, process: &OwnedFd, timer: &Timer) {
        loop {
            // The time is read first, so that every extension sent before it counts.
            let now = boot_now();
            while let Some(order) = self.guard.receive() {
                match order {
                    Order::Lease(until) => self.lease = self.lease.map(|known| known.max(until)),
                    Order::Terminate => {
                        self.probes.stop();
                        self.signal(Signal::TERM);
                    }
                }
            }
            self.reap(OWN_THREAD);
            let end = self.lease.map_or(BootTime(u64::MAX), |until| until + LEASE_SLACK);
            if self.main.is_some() && now < end {
                self.ask_probes(now);
            }
            let end = self.unhealthy_until.map_or(end, |until| until.min(end));
            let Some(guard) = self.guard.fd().filter(|_| self.main.is_some() && now < end) else { return };
            let next = self.probes.deadline().map_or(end, |due| due.min(end));
            if timer.set(Some(next.min(now + REAP_PAUSE))).is_err() {
                return;
            }
            let fds = [guard, process.as_fd(), timer.as_fd()].into_iter().chain(self.probes.fd());
            let mut fds: Vec<PollFd<'_>> =
                fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
            // A failure is a reason to look again, as any event is.
            let _ = poll(&mut fds, None);
        }
    }

    fn ask_probes(&mut self, now: BootTime) {
        for verdict in self.probes.look(now) {
            match verdict {
                Verdict::Ready => self.guard.send(&Report::Running(None)),
                Verdict::Unready(why) => self.guard.send(&Report::Unready(why)),
                Verdict::Unhealthy(why, grace) => {
                    self.guard.send(&Report::Unready(format!("{why}; it is ended")));
                    self.unhealthy_until = Some(now + grace.unwrap_or(self.grace));
                    self.signal(Signal::TERM);
                }
            }
        }
    }

    /// Returns only when nothing is left. A process that cannot be killed keeps the proof waiting.
    fn kill_all(&mut self) {
        self.signal(Signal::KILL);
        let mut pause = Duration::from_millis(1);
        // Both are asked, in this order: a probe may make a child after the last one was reaped.
        while self.probes.may_spawn() | self.reap(WaitOptions::empty()) {
            procfs::kill_descendants(&[]);
            std::thread::sleep(pause);
            pause = (pause * 2).min(KILL_PAUSE_MAX);
        }
    }

    fn signal(&self, signal: Signal) {
        let Some(main) = self.main else { return };
        // The program may have left its own group.
        if let Err(error) = kill_process_group(main, signal).or_else(|_| kill_process(main, signal)) {
            let _ = writeln!(io::stderr(), "codeco: process {main} cannot be signalled: {error}");
        }
    }

    /// Reaps the children that have ended; `true` if others are left.
    fn reap(&mut self, options: WaitOptions) -> bool {
        loop {
            match wait(WaitOptions::NOHANG | options) {
                Ok(Some((pid, status))) if self.main == Some(pid) => {
                    self.main = None;
                    // A program that a probe has ended has not done its work, whatever it returns.
                    let exit = Some(exit_of(status))
                        .filter(|exit| !exit.success() || self.unhealthy_until.is_none());
                    self.guard.send(&Report::Exited(exit.unwrap_or(Exit::Signal(Signal::TERM.as_raw()))));
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(error) => return error != Errno::CHILD,
            }
        }
    }
}

pub(super) fn exit_of(status: WaitStatus) -> Exit {
    match status.exit_status() {
        Some(code) => Exit::Code(code),
        None => Exit::Signal(status.terminating_signal().unwrap_or(9)),
    }
}
