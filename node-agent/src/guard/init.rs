//! A container's init: the guard's helper process that is the parent of the container's program, and of all
//! orphans that the program leaves. It is a mode of the shim, the guard's helper program.
//!
//! A process cannot escape its ancestors, even by changing its session, user or environment. An init without
//! children therefore proves that nothing of the container is left. The init kills all descendants when the
//! program exits, when the guard closes its socket or dies, and when the lease expires, even if the guard
//! hangs. A request to stop reaches only the program, which ends its children as it sees fit.
//!
//! Standard input is the socket to the guard, standard output holds the [`Launch`] and the [`Setup`], and
//! standard error is the container's log.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::{ExitCode, Stdio};

use bincode::{Decode, Encode};
use codeco_fabric::clock::boot_now;
use codeco_protocol::api::{Lifecycle, StopSignal};
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use codeco_protocol::units::{BootTime, Micros};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, WaitStatus, getpid, kill_process, kill_process_group, pidfd_open,
    set_child_subreaper, set_parent_process_death_signal, wait,
};

use super::failure::FailureSigns;
use super::groups::limits;
use super::image::{Bundle, StartFailure};
use super::init_socket::InitSocket;
use super::orphans::ChildExits;
use super::probes::{Clients, OwnPorts, ProbeVerdict, Probes};
use super::setup::{self, PreparedContainer, Setup};
use super::spawn::ENV_INIT_MAY_EVICT;
use super::stopping::Stopping;
use super::storage::StorageWatch;
use super::timer::Timer;
use super::{decode, namespace, procfs, shim, start_variables};
use crate::replica::{Exit, Lease};

/// The shim argument that selects init mode.
pub(super) const ARGUMENT: &str = "--init";
/// Extra time after the lease expires, because an extension that the guard has just accepted may still be in
/// transit.
const LEASE_SLACK: Micros = Micros::from_millis(20);
/// Longest time for which an exited orphan stays unreaped, and between two looks at the disk of an image.
const REAP_PAUSE: Micros = Micros::from_secs(2);
/// Longest grace period of a container that has written too much. It may go on writing meanwhile.
const EVICTION_GRACE_MAX: Micros = Micros::from_secs(2);
/// Pause between rounds of killing.
const KILL_PAUSE: Backoff = Backoff { first: Micros::from_millis(1), max: Micros::from_millis(200) };
/// `__WNOTHREAD` of wait(2): leaves the children of probes to be reaped by their own threads.
const WAIT_OWN_THREAD_ONLY: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);

/// The program to run. Inits of the next version must be able to decode this, because the binary may be
/// upgraded while a guard is running.
#[derive(Encode, Decode)]
pub(super) struct Launch {
    /// Program and arguments.
    pub(super) command: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    /// Path of the checkpoint file that the program writes for the next copy.
    pub(super) checkpoint: Option<Vec<u8>>,
    /// Expiry of the lease, if the container needs one.
    pub(super) lease: Option<BootTime>,
}

/// Message from guard to init. Closing the socket is the kill order, because that works even when the buffer
/// is full.
#[derive(Debug, Encode, Decode)]
pub(super) enum Order {
    Lease(BootTime),
    Terminate,
}

/// Message from init to guard. New variants must be appended.
#[derive(Debug, Encode, Decode)]
pub(super) enum Report {
    /// The program is ready. Holds its pid in the guard's namespace.
    Running(Option<u32>),
    NotRunnable(String),
    Exited(Exit),
    /// The program is running, but not ready until its probes pass. This and `Unready` are sent only to a
    /// guard that has sent a [`Setup`].
    Started(Option<u32>),
    Unready(String),
    /// The whole copy must leave the node. Sent only to a guard that has set [`ENV_INIT_MAY_EVICT`].
    Evicted(String),
}

/// Runs one container. A successful exit proves that none of its processes is left.
pub(super) fn run(clients: Clients) -> ExitCode {
    match serve(clients) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "codeco: the container cannot be started: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(clients: Clients) -> io::Result<()> {
    // Change the process name, so that `killall codeco` spares the process that cleans up.
    rustix::thread::set_name(c"replica-init")?;
    set_child_subreaper(Some(getpid()))?;
    if let Err(error) = limits::raise_open_files() {
        shim::log_error(format!("its limit of open files cannot be raised: {error}"));
    }
    // Resume a suspended init when the guard dies, so that it notices the closed socket.
    set_parent_process_death_signal(Some(Signal::CONT))?;
    let mut guard = InitSocket::new(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    // Open /proc before a private one is mounted over it. It translates pids to the guard's namespace.
    let ((launch, setup), timer, outer_proc) = (read_launch()?, Timer::new()?, File::open("/proc")?);
    let shared = setup::mount_shared(&launch, &setup);
    // As pid 1, this process is the first of a new PID namespace.
    if getpid().is_init() {
        namespace::set_up()?;
    }
    let mut lease = launch.lease.map(|until| Lease::new(boot_now(), until));
    let prepared = shared.and_then(|()| setup::prepare(launch, &setup));
    if !may_start(&mut guard, &mut lease) {
        guard.send(&Report::Exited(Exit::Signal(Signal::TERM.as_raw())));
        return Ok(());
    }
    let earlier_kills = prepared.as_ref().ok().and_then(|prepared| prepared.group.as_ref()?.memory_kills());
    // Starts the program inside the container's control group. An `Err` holds the reason why it cannot run.
    let started = match prepared {
        Ok(prepared) => {
            let main = match (prepared.environment.bundle(), &prepared.group) {
                (Some(bundle), Some(group)) => {
                    match group.keep_through(|| bundle.start(|| may_start(&mut guard, &mut lease))) {
                        Ok(main) => Ok(main),
                        Err(StartFailure::NotRunnable(why)) => Err(shim::shortened(why)),
                        Err(StartFailure::CalledOff) => {
                            guard.send(&Report::Exited(Exit::Signal(Signal::TERM.as_raw())));
                            return Ok(());
                        }
                    }
                }
                (Some(_), None) => return Err(io::Error::other("its image has no cgroup")),
                (None, Some(group)) => group.inside(|| start(&prepared))?,
                (None, None) => start(&prepared)?,
            };
            main.map(|main| (main, prepared))
        }
        Err(why) => Err(shim::log_error(why)),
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
    let pid = procfs::pid_in_namespace(&outer_proc, &process);
    let _variables = start_variables::keep(prepared.environment.variables(), prepared.checkpoint.as_deref())
        .inspect_err(|error| log_aside(format!("its variables cannot be kept for `codeco exec`: {error}")));
    // Without this sign, `codeco exec` would take the container for a process, and keep the rights of root.
    let _sign = prepared.environment.bundle().map(Bundle::announce).transpose()?;
    let own_ports = OwnPorts::new(outer_proc, prepared.address, prepared.network);
    let probes = Probes::new(
        boot_now(),
        prepared.probes,
        prepared.post_start,
        prepared.environment,
        own_ports,
        clients,
    )?;
    guard.send(&if probes.is_ready() { Report::Running(pid) } else { Report::Started(pid) });
    let container = container_of(&setup);
    let lifecycle = Lifecycle::from_container(&container);
    let failure =
        FailureSigns::new(&container, prepared.group.as_ref(), earlier_kills, prepared.termination_log);
    drop(container);
    let mut init = Init {
        guard,
        main: Some(main),
        lease,
        probes,
        storage: prepared.storage,
        failure,
        grace: setup.grace,
        stopping: Stopping::NotAsked(lifecycle.pre_stop),
        stop_signal: prepared.stop_signal.unwrap_or(signal_of(lifecycle.stop_signal)),
        unhealthy_until: None,
        stop_cause: None,
    };
    init.watch(&process, &timer);
    init.kill_all();
    Ok(())
}

fn container_of(setup: &Setup) -> serde_json::Value {
    let pod = serde_json::from_str(&setup.pod_spec_json).unwrap_or_default();
    setup.container_in(&pod).clone()
}

fn signal_of(signal: StopSignal) -> Signal {
    match signal {
        StopSignal::Abrt => Signal::ABORT,
        StopSignal::Alrm => Signal::ALARM,
        StopSignal::Hup => Signal::HUP,
        StopSignal::Int => Signal::INT,
        StopSignal::Kill => Signal::KILL,
        StopSignal::Pwr => Signal::POWER,
        StopSignal::Quit => Signal::QUIT,
        StopSignal::Term => Signal::TERM,
        StopSignal::Usr1 => Signal::USR1,
        StopSignal::Usr2 => Signal::USR2,
        StopSignal::Winch => Signal::WINCH,
    }
}

/// Returns `true` if the program should still start. Slow file operations may have delayed the setup beyond
/// the lease.
fn may_start(guard: &mut InitSocket, lease: &mut Option<Lease>) -> bool {
    let now = boot_now();
    while let Some(order) = guard.receive() {
        match order {
            Order::Lease(until) => lease.iter_mut().for_each(|lease| lease.extend(now, until)),
            Order::Terminate => return false,
        }
    }
    // The guard's socket must still be open, and the lease, if any, must not have expired.
    guard.fd().is_some() && lease.is_none_or(|lease| now < lease.until + LEASE_SLACK)
}

fn read_launch() -> io::Result<(Launch, Setup)> {
    let mut frames = Vec::new();
    File::from(io::stdout().as_fd().try_clone_to_owned()?).read_to_end(&mut frames)?;
    let launch = decode(&mut frames).map_err(io::Error::other)?.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((launch, decode(&mut frames).map_err(io::Error::other)?.unwrap_or_default()))
}

/// Starts the program. The inner error is the program's fault, the outer error the machine's.
fn start(prepared: &PreparedContainer) -> io::Result<Result<Pid, String>> {
    let mut command_line: Vec<OsString> = Vec::new();
    if !getpid().is_init() {
        // Without a PID namespace, only the shim can make the program die with this process.
        command_line.extend(std::env::args_os().take_while(|word| word != ARGUMENT));
        command_line.extend([getpid().to_string().into(), "--".into()]);
    }
    command_line.extend(prepared.command.iter().map(OsString::from));
    let (program, arguments) = command_line.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    // The shim writes to this pipe, its standard input, why it cannot run the program. End of file without
    // data means success.
    let (mut error_reader, error_writer) = io::pipe()?;
    // Only the shim gets the pipe. In a PID namespace the program starts directly, without input.
    let stdin = (!getpid().is_init()).then_some(error_writer).map_or_else(Stdio::null, Stdio::from);
    let spawned = prepared
        .environment
        .command(program)
        .args(arguments)
        .envs(prepared.checkpoint.iter().map(|file| (ENV_CHECKPOINT_FILE, file)))
        .stdin(stdin)
        .stdout(io::stderr())
        .spawn();
    let mut child = match spawned {
        Ok(child) => child,
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::OutOfMemory) => {
            return Err(error);
        }
        Err(error) => return Ok(Err(shim::log_error(shim::not_runnable(program, &error)))),
    };
    let mut why = String::new();
    if error_reader.read_to_string(&mut why)? == 0 {
        return Ok(Ok(Pid::from_child(&child)));
    }
    child.wait()?;
    Ok(Err(why))
}

struct Init<'a> {
    guard: InitSocket,
    /// Pid and process group of the program. Cleared when it is reaped, because the pid may then be reused.
    main: Option<Pid>,
    lease: Option<Lease>,
    probes: Probes,
    storage: Option<StorageWatch>,
    failure: FailureSigns<'a>,
    // The container's grace period. A probe may name another.
    grace: Micros,
    stopping: Stopping,
    stop_signal: Signal,
    /// End of the grace period of a program that is being stopped for a failed probe or hook, or for its files.
    unhealthy_until: Option<BootTime>,
    /// The reason for that stop.
    stop_cause: Option<String>,
}

impl Init<'_> {
    /// Supervises the program. Returns when the container must be killed.
    fn watch(&mut self, process: &OwnedFd, timer: &Timer) {
        // Without a thread, the timer does its work.
        let exits = ChildExits::watch(REAP_PAUSE).ok();
        loop {
            // Read the time first, so that every extension sent before this moment is applied.
            let now = boot_now();
            while let Some(order) = self.guard.receive() {
                match order {
                    Order::Lease(until) => self.lease.iter_mut().for_each(|lease| lease.extend(now, until)),
                    Order::Terminate => self.begin_stop(now, self.grace),
                }
            }
            exits.iter().for_each(ChildExits::clear);
            self.reap(WAIT_OWN_THREAD_ONLY);
            let kill_at = self.lease.map_or(BootTime(u64::MAX), |lease| lease.until + LEASE_SLACK);
            if self.main.is_some() && now < kill_at {
                self.run_probes(now);
                self.watch_storage(now);
                self.continue_stop(now);
            }
            // A program that is being stopped for a failed probe is killed at the end of its grace period at
            // the latest.
            let kill_at = self.unhealthy_until.map_or(kill_at, |until| until.min(kill_at));
            if self.main.is_some() && self.unhealthy_until.is_some_and(|until| now >= until) {
                self.guard
                    .send(&Report::Unready("it has not stopped in its grace period; it is killed".into()));
            }
            // Stop supervising if the guard has closed its socket, the program has exited, or the deadline
            // has passed.
            let Some(guard) = self.guard.fd().filter(|_| self.main.is_some() && now < kill_at) else {
                return;
            };
            let count = self.storage.as_ref().and_then(|storage| storage.deadline(now));
            let look = (exits.is_none() || self.storage.is_some()).then(|| now + REAP_PAUSE);
            let due = [self.probes.deadline(), count, look, self.stopping.signal_at(self.lease)];
            let next = due.into_iter().flatten().fold(kill_at, BootTime::min);
            if timer.set(Some(next).filter(|next| next.0 < u64::MAX)).is_err() {
                return;
            }
            let fds = [guard, process.as_fd(), timer.as_fd()].into_iter().chain(self.probes.fd());
            let fds = fds.chain(exits.as_ref().map(ChildExits::as_fd));
            let mut fds: Vec<PollFd<'_>> =
                fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
            // A poll error is treated like any wake-up.
            let _ = poll(&mut fds, None);
        }
    }

    fn run_probes(&mut self, now: BootTime) {
        for verdict in self.probes.tick(now) {
            match verdict {
                ProbeVerdict::Ready => self.guard.send(&Report::Running(None)),
                ProbeVerdict::Unready(why) => self.guard.send(&Report::Unready(why)),
                ProbeVerdict::Unhealthy(why, grace) => self.end_for(&why, now, grace.unwrap_or(self.grace)),
            }
        }
    }

    fn watch_storage(&mut self, now: BootTime) {
        let Some(why) = self.storage.as_mut().and_then(|storage| storage.tick(now)) else { return };
        self.storage = None;
        log_aside(format!("{why}; the container is being stopped"));
        // An earlier guard only starts this container again, with a fresh root.
        if std::env::var_os(ENV_INIT_MAY_EVICT).is_some() {
            self.guard.send(&Report::Evicted(why.clone()));
        }
        self.end_for(&why, now, self.grace.min(EVICTION_GRACE_MAX));
    }

    /// Stops the program without an order, and kills it after `grace`.
    fn end_for(&mut self, why: &str, now: BootTime, grace: Micros) {
        self.guard.send(&Report::Unready(format!("{why}; the container is being stopped")));
        self.unhealthy_until = Some(now + grace);
        self.stop_cause = Some(format!("it was stopped because {why}"));
        self.begin_stop(now, grace);
    }

    fn begin_stop(&mut self, now: BootTime, grace: Micros) {
        self.probes.stop();
        if let Some(action) = self.stopping.begin(now, grace) {
            self.probes.start_pre_stop(action, grace.to_duration());
        }
    }

    /// Sends the stop signal once the hook has ended or has had its time.
    fn continue_stop(&mut self, now: BootTime) {
        if self.probes.has_pre_stop_ended() {
            self.stopping.handle_action_ended(now);
        }
        if self.stopping.signal_at(self.lease).is_none_or(|at| now < at) {
            return;
        }
        if let Some(main) = self.main
            && let Err(error) = kill_process(main, self.stop_signal)
        {
            log_aside(format!("process {main} cannot be signalled: {error}"));
        }
        if self.stopping.awaits_action() {
            log_aside("its preStop hook has not ended in time; the stop signal is sent".to_owned());
        }
        self.stopping = Stopping::Signalled;
    }

    /// Kills all descendants and returns only when none is left. An unkillable process delays the
    /// confirmation of the stop.
    fn kill_all(&mut self) {
        if let Some(main) = self.main {
            // The program may have left its own group. The rounds below find any survivor.
            let _ = kill_process_group(main, Signal::KILL);
            let _ = kill_process(main, Signal::KILL);
        }
        let mut rounds = Retries::new(KILL_PAUSE);
        // `|` evaluates both sides, in this order: a probe may spawn a child after the last one was reaped.
        while self.probes.may_spawn() | self.reap(WaitOptions::empty()) {
            procfs::kill_descendants(&[]);
            std::thread::sleep(rounds.next_wait());
        }
    }

    fn report_exit(&mut self, exit: Exit) {
        self.main = None;
        // A program stopped for a failed probe has not finished its work, so its exit code 0 is reported as SIGTERM.
        let is_cut_short = exit.success() && self.unhealthy_until.is_some();
        self.guard.send(&Report::Exited(if is_cut_short {
            Exit::Signal(Signal::TERM.as_raw())
        } else {
            exit
        }));
        // This comes second, so that it replaces the replica's message about the exit.
        if let Some(why) = self.stop_cause.take().or_else(|| self.failure.explain(exit)) {
            self.guard.send(&Report::Unready(why));
        }
    }

    /// Reaps exited children. Returns `true` if any children remain.
    fn reap(&mut self, options: WaitOptions) -> bool {
        loop {
            match wait(WaitOptions::NOHANG | options) {
                Ok(Some((pid, status))) if self.main == Some(pid) => self.report_exit(exit_of(status)),
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(error) => return error != Errno::CHILD,
            }
        }
    }
}

/// Writes to the container's log from another thread. The log's pipe may be full, and the thread that watches
/// the lease must never wait.
pub(super) fn log_aside(message: String) {
    // Without a thread, only this line is lost.
    let _ = std::thread::Builder::new().name("log".into()).spawn(move || shim::log_error(message));
}

/// Converts a wait status. One with neither code nor signal counts as SIGKILL (9).
pub(super) fn exit_of(status: WaitStatus) -> Exit {
    match status.exit_status() {
        Some(code) => Exit::Code(code),
        None => Exit::Signal(status.terminating_signal().unwrap_or(9)),
    }
}
