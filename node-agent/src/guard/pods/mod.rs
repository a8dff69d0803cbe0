//! The pod guard: it kills pods that must run at most once when the node's lease expires, regardless of the
//! state of the agent, the kubelet or the connection to the cluster.
//!
//! A kubelet starts and stops containers on its own, and keeps going without the agent, so it is not trusted.
//! The guard regularly lists the container runtime's pods, which is called a scan. Any pod with this node's
//! [`LABEL`] that the agent does not currently allow is killed, even if the kubelet has only just started it.
//! The kubelet never restarts such a pod once its sandbox has ended (`runtime/kubernetes/start_gate.rs`), but a slow
//! kubelet may start one for the first time after it was stopped. The next scan detects that within 200 ms.
//!
//! A pod is stopped in two ways at once. Its processes are killed directly, which depends on no other
//! component. The container runtime is also asked to stop the pod's sandbox, which confirms the stop and
//! prevents further starts in it. The guard opens a pidfd for each process it sees. It finds processes
//! started since the last scan by their marks: the environment variables that name the replica and its
//! fencing token.
//!
//! The guard's supervisor, which decides on starts and stops, sees a pod as a single container (a `Slot`)
//! that has the pod's name and is never restarted.
//!
//! | file | concept |
//! |---|---|
//! | `allow_list` | the pods that may run, and the evaluation of each scan |
//! | `watch` | the thread that talks to the container runtime |
//! | `scan` | one listing of the pods and their processes |
//! | `cri` | the container runtime's interface |
//! | `discovery` | the search for the runtime of the guard's own pod |
//! | `persist` | the state that outlives this process |

mod allow_list;
mod cri;
mod discovery;
mod persist;
mod scan;
mod watch;

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::sync::mpsc::TryRecvError;

use codeco_fabric::clock::boot_now;
use codeco_protocol::api::ENV_FENCING_TOKEN;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::Workload;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::pidfd_send_signal;

use self::allow_list::{PodAllowList, PodName, SCAN_INTERVAL_FAST};
pub(super) use self::discovery::await_runtime;
pub(crate) use self::discovery::why_no_runtime;
use self::persist::{Persister, StateUpdate};
use self::watch::{Order, Process, Watch, WatchUpdate};
use super::engine::{ContainerEvent, Engine, RecoveredState, SpawnProgress};
use super::options::GuardOptions;
use super::procfs;
use super::server::OpenError;
use super::sources::{Source, Sources};
use super::spawn::{ENV_REPLICA, replica_label};
use crate::replica::supervisor::{Signal, Slot, SpawnFailure};
use crate::replica::{Exit, RuntimeEvent, RuntimeEventKind};

/// Label of pods that must run at most once. Its value is the name of their node.
pub(crate) const LABEL: &str = "codeco.he-codeco.eu/fence";

/// Time after a process starts during which more processes of its pod are expected.
const FAST_SCAN_PERIOD: Micros = Micros::from_secs(10);

/// Returns the environment entries that identify the processes of a pod.
fn marks_of(workload: &Workload) -> [String; 2] {
    let label = replica_label(&workload.replica);
    [format!("{ENV_REPLICA}={label}"), format!("{ENV_FENCING_TOKEN}={}", workload.token)]
}

/// The engine that guards pods through the container runtime.
#[derive(Debug)]
pub(crate) struct Pods {
    watch: Watch,
    // The channel to the thread that saves the lease and the allowed workloads.
    persister: Persister,
    allow_list: PodAllowList,
    allowed: BTreeMap<Slot, Workload>,
    /// The pod and the known processes of each live sandbox, by sandbox id.
    processes: BTreeMap<String, (PodName, Vec<Process>)>,
    /// Number of the scan in progress.
    current_scan: Option<u64>,
    next_scan_at: BootTime,
    /// Scan frequently until this time, because a process has started recently and more may follow.
    fast_scan_until: BootTime,
    is_runtime_unreachable: bool,
    is_exit_requested: bool,
}

impl Engine for Pods {
    fn open(options: &GuardOptions) -> Result<(Self, RecoveredState), OpenError> {
        let failed = |what| move |source| OpenError::System { what, source };
        let socket = options.cri.clone().unwrap_or_default();
        let (persister, recovered) =
            persist::open(&options.state_folder).map_err(failed("read what it had kept"))?;
        // Only a guard that has no workloads and is no standby fails if the container runtime is down. Any
        // other waits for it to come back.
        if recovered.workloads.is_empty() && !options.standby {
            std::os::unix::net::UnixStream::connect(&socket)
                .map_err(failed("reach the container runtime at its socket"))?;
        }
        let watch = Watch::start(socket, (LABEL, options.node.clone()))
            .map_err(failed("start the thread that watches pods"))?;
        let engine = Self {
            watch,
            persister,
            allow_list: PodAllowList::default(),
            allowed: BTreeMap::new(),
            processes: BTreeMap::new(),
            current_scan: None,
            next_scan_at: BootTime::default(),
            fast_scan_until: BootTime::default(),
            is_runtime_unreachable: false,
            is_exit_requested: false,
        };
        Ok((engine, recovered))
    }

    /// Allows the pod to run. The agent asks the kubelet to start it.
    fn spawn(&mut self, slot: &Slot, workload: &Workload) -> Result<SpawnProgress, SpawnFailure> {
        let Some(container) = workload.spec.containers.get(slot.container) else {
            return Err(SpawnFailure::Permanent("its specification is gone".into()));
        };
        let pod = PodName { namespace: workload.spec.namespace.to_string(), name: container.name.clone() };
        self.allow_list.allow(slot.clone(), pod);
        self.allowed.insert(slot.clone(), workload.clone());
        self.persist_allowed();
        Ok(SpawnProgress::Done)
    }

    fn signal(&mut self, slot: &Slot, signal: Signal) {
        let kill = signal == Signal::Kill;
        let Some(pod) = self.allow_list.mark_stopping(slot, kill).cloned() else { return };
        let sandboxes = self.processes.iter().filter(|(_, (owner, _))| *owner == pod);
        for (sandbox, (_, processes)) in sandboxes {
            if kill {
                kill_sandbox(sandbox, processes, &self.watch);
            } else {
                let mains = processes.iter().filter(|process| process.is_container);
                mains.for_each(|process| send_signal(process, rustix::process::Signal::TERM));
            }
        }
        // The kubelet may have started or restarted a container since the last scan.
        if kill && let Some(workload) = self.allowed.get(slot) {
            procfs::kill_marked(&marks_of(workload));
        }
        // Scan at once.
        self.next_scan_at = BootTime::default();
    }

    fn observe(&mut self, event: &RuntimeEvent) {
        if event.kind == RuntimeEventKind::LeaseExpired {
            guard_log!("the pod of {} was stopped because its lease expired", event.replica);
        }
        if event.kind.is_terminal() {
            self.allowed.retain(|slot, _| slot.replica != event.replica);
            self.persist_allowed();
        }
        if event.kind == RuntimeEventKind::Stopped {
            self.allow_list.forget(&event.replica);
        }
    }

    fn extend_lease(&mut self, until: BootTime) {
        self.persister.save(StateUpdate::Lease(until));
    }

    fn register_sources<'a>(&'a self, sources: &mut Sources<'a>) {
        // `false`: wait only for input.
        sources.add(Source::Pods, self.watch.wakeup.as_fd(), false);
    }

    fn on_ready(&mut self, source: &Source, now: BootTime) -> Vec<ContainerEvent> {
        if *source != Source::Pods {
            return Vec::new();
        }
        // Drain the wake-up bytes. The updates themselves arrive on the channel.
        let mut wakeups = [0; 64];
        match self.watch.wakeup.read(&mut wakeups) {
            Ok(0) => give_up(),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                guard_log!("the wake-up socket cannot be read: {error}");
            }
            _ => {}
        }
        let mut events = Vec::new();
        loop {
            match self.watch.updates.try_recv() {
                Ok(update) => events.extend(self.handle_update(update, now)),
                Err(TryRecvError::Empty) => return events,
                Err(TryRecvError::Disconnected) => give_up(),
            }
        }
    }

    fn deadline(&self) -> Option<BootTime> {
        self.current_scan.is_none().then_some(self.next_scan_at)
    }

    fn tick(&mut self, now: BootTime) -> Vec<ContainerEvent> {
        if self.current_scan.is_none() && now >= self.next_scan_at {
            self.current_scan = Some(self.allow_list.begin_scan());
            if self.watch.orders.send(Order::Scan).is_err() {
                give_up();
            }
        }
        Vec::new()
    }

    /// Returns `true` as long as a kubelet might still start a pod that was stopped.
    fn is_needed(&self) -> bool {
        !self.allow_list.is_empty()
    }

    fn is_leaving(&self) -> bool {
        self.is_exit_requested
    }

    fn is_saved(&self) -> bool {
        self.persister.is_idle()
    }
}

impl Pods {
    fn persist_allowed(&self) {
        self.persister.save(StateUpdate::Allowed(self.allowed.values().cloned().collect()));
    }

    fn handle_update(&mut self, update: WatchUpdate, now: BootTime) -> Vec<ContainerEvent> {
        match update {
            WatchUpdate::Pods(seen, new_processes) => {
                if std::mem::take(&mut self.is_runtime_unreachable) {
                    guard_log!("the container runtime answers again");
                }
                self.processes.retain(|id, _| seen.iter().any(|found| found.sandbox == *id && found.alive));
                // A container that keeps crashing would otherwise use up the guard's file descriptors.
                self.processes
                    .values_mut()
                    .for_each(|(_, known)| known.retain(|process| !has_exited(process)));
                if !new_processes.is_empty() {
                    self.fast_scan_until = now + FAST_SCAN_PERIOD;
                }
                for (id, process) in new_processes {
                    if let Some(found) = seen.iter().find(|found| found.sandbox == id) {
                        let entry =
                            self.processes.entry(id).or_insert_with(|| (found.pod.clone(), Vec::new()));
                        entry.1.push(process);
                    }
                }
                let outcome =
                    self.allow_list.evaluate_scan(self.current_scan.take().unwrap_or_default(), &seen);
                for sandbox in &outcome.condemned {
                    let processes = self.processes.get(sandbox).map_or(&[][..], |(_, processes)| processes);
                    kill_sandbox(sandbox, processes, &self.watch);
                }
                let interval = self.allow_list.scan_interval();
                // Scans stay frequent for a while after a process has started.
                self.next_scan_at = now
                    + if now < self.fast_scan_until { interval.min(SCAN_INTERVAL_FAST) } else { interval };
                // The real exit status is not known here, so a pod that is gone is reported as killed.
                let ended = |slot: Slot| {
                    [ContainerEvent::Exited(slot.clone(), Exit::Signal(9)), ContainerEvent::Gone(slot)]
                };
                outcome.gone.into_iter().flat_map(ended).collect()
            }
            WatchUpdate::Unreachable(why) => {
                if !std::mem::replace(&mut self.is_runtime_unreachable, true) {
                    guard_log!("the container runtime does not answer: {why}");
                }
                self.current_scan = None;
                self.next_scan_at = now + self.allow_list.scan_interval();
                Vec::new()
            }
            WatchUpdate::Leave => {
                guard_log!(
                    "asked to end: it will exit once another guard has taken over, or nothing needs one"
                );
                self.is_exit_requested = true;
                Vec::new()
            }
        }
    }
}

/// Kills the known processes of a sandbox, and asks the container runtime to stop the rest.
fn kill_sandbox(sandbox: &str, processes: &[Process], watch: &Watch) {
    processes.iter().for_each(|process| send_signal(process, rustix::process::Signal::KILL));
    if watch.orders.send(Order::Stop(sandbox.to_owned())).is_err() {
        give_up();
    }
}

/// A pidfd becomes readable when its process exits (`pidfd_open(2)`).
fn has_exited(process: &Process) -> bool {
    let mut handle = [PollFd::new(&process.handle, PollFlags::IN)];
    poll(&mut handle, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

fn send_signal(process: &Process, signal: rustix::process::Signal) {
    if let Err(error) = pidfd_send_signal(&process.handle, signal)
        && error != rustix::io::Errno::SRCH
    {
        guard_log!("a process of a pod cannot be signalled: {error}");
    }
}

/// Exits the process. Without the watcher thread this guard cannot work, so another guard must take the lock.
fn give_up() -> ! {
    guard_log!("the thread that watches pods has ended, and so does this guard at {}", boot_now().0);
    std::process::exit(1)
}
