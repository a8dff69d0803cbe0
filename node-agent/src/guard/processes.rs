//! The engine that runs containers as child processes of the guard. Each container, identified by a `Slot`,
//! has an init: a helper process that is the parent of its program. The mark is a uuid in the environment of
//! all these processes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::thread;
use std::time::{Duration, Instant};

use codeco_fabric::process::make_private;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;
use rustix::process::{Pid, set_child_subreaper};
use uuid::Uuid;

use super::container::Container;
use super::engine::{ContainerEvent, Engine, RecoveredState, SpawnProgress};
use super::init_program::InitProgram;
use super::options::GuardOptions;
use super::scratch::Scratch;
use super::server::OpenError;
use super::sources::{Source, Sources};
use super::{image, lock, logs, namespace, procfs, spawn};
use crate::replica::supervisor::{Signal, Slot, SpawnFailure};
use crate::replica::{RuntimeEvent, containers};

/// Time for which a new guard tries to kill the processes of an earlier guard before it gives up.
const SWEEP_TIME_MAX: Duration = Duration::from_secs(10);

/// The engine for child processes.
#[derive(Debug)]
pub(super) struct Processes {
    /// The state folder and the shim in these are renewed before each start.
    options: GuardOptions,
    /// The state folder, kept open so that it can be found after a move.
    folder: File,
    settings: spawn::SpawnSettings,
    init_program: InitProgram,
    containers: BTreeMap<Slot, Container>,
    /// The output of each container. It is kept across restarts.
    outputs: BTreeMap<Slot, logs::Output>,
    // The folders of `emptyDir` volumes.
    scratch: Scratch,
}

impl Engine for Processes {
    /// Returns once no process of an earlier guard is left.
    fn open(options: &GuardOptions) -> Result<(Self, RecoveredState), OpenError> {
        let mark = lock::mark(&options.state_folder)?;
        // The folder holds the logs, checkpoints and `emptyDir` volumes of all namespaces.
        make_private(&options.state_folder)
            .map_err(|source| OpenError::System { what: "close its folder to other users", source })?;
        set_child_subreaper(Some(rustix::process::getpid()))
            .map_err(|error| OpenError::System { what: "adopt orphans", source: error.into() })?;
        sweep(mark)?;
        let folder = File::open(&options.state_folder)
            .map_err(|source| OpenError::System { what: "open its folder", source })?;
        let engine = Self {
            options: options.clone(),
            folder,
            settings: spawn::SpawnSettings {
                mark,
                lease: BootTime::default(),
                namespaces: namespace::probe().is_ok(),
            },
            init_program: InitProgram::new(options.shim_command.clone()),
            containers: BTreeMap::new(),
            outputs: BTreeMap::new(),
            scratch: Scratch::open(&options.state_folder),
        };
        Ok((engine, RecoveredState::default()))
    }

    fn spawn(&mut self, slot: &Slot, workload: &Workload) -> Result<SpawnProgress, SpawnFailure> {
        let Some((_, mut spec)) = containers::all(&workload.spec).into_iter().nth(slot.container) else {
            return Err(SpawnFailure::Permanent("its specification is gone".into()));
        };
        // The agent marks only the containers, and the init containers are of the same kind.
        if workload.spec.containers.iter().any(|main| image::is_marked(&main.command)) {
            image::mark(&mut spec);
        }
        let spec = &spec;
        spawn::check(spec)?;
        self.refresh_folder_path();
        let transient = |what: &'static str| {
            let name = &spec.name;
            move |error: io::Error| SpawnFailure::Transient(format!("container {name:?}: {what}: {error}"))
        };
        let is_restart = self.outputs.contains_key(slot);
        let running =
            self.outputs.keys().chain([slot]).map(|slot| logs::folder_name(&slot.replica)).collect();
        let siblings = self.outputs.iter().filter(|(other, _)| other.replica == slot.replica);
        let fresh = logs::Output::beside(siblings.map(|(_, output)| output), &spec.name);
        let output = self.outputs.entry(slot.clone()).or_insert(fresh);
        let output = &output
            .begin_run(&self.options.state_folder, workload, &spec.name, running)
            .map_err(transient("no log"))?;
        let scratch = self.scratch.folder_for(&self.options.state_folder, workload);
        self.options.shim_command = self.init_program.command(&workload.spec.pod_spec_json);
        let spawned = spawn::spawn(
            &self.options,
            self.settings,
            workload,
            spec,
            output,
            is_restart,
            scratch.as_deref(),
        )?;
        let container = Container::new(spawned).map_err(transient("its process cannot be watched"))?;
        self.containers.insert(slot.clone(), container);
        Ok(SpawnProgress::Pending)
    }

    fn signal(&mut self, slot: &Slot, signal: Signal) {
        if let Some(container) = self.containers.get_mut(slot) {
            container.signal(signal);
        }
    }

    fn observe(&mut self, event: &RuntimeEvent) {
        if event.kind.is_terminal() {
            self.outputs.retain(|slot, _| (&slot.replica, slot.token) != (&event.replica, event.token));
            self.scratch.remove(&self.options.state_folder, &(event.replica.clone(), event.token));
        }
    }

    fn extend_lease(&mut self, until: BootTime) {
        self.settings.lease = self.settings.lease.max(until);
        self.containers.values_mut().for_each(|container| container.extend_lease(until));
    }

    fn register_sources<'a>(&'a self, sources: &mut Sources<'a>) {
        for (slot, container) in &self.containers {
            if let Some(fd) = container.report_fd() {
                // `false`: wait only for input.
                sources.add(Source::Report(slot.clone()), fd, false);
            }
            if let Some(fd) = container.end_fd() {
                sources.add(Source::Exit(slot.clone()), fd, false);
            }
        }
    }

    fn on_ready(&mut self, source: &Source, now: BootTime) -> Vec<ContainerEvent> {
        let mut events = Vec::new();
        if let Source::Report(slot) | Source::Exit(slot) = source
            && let Some(container) = self.containers.get_mut(slot)
        {
            // Read an init's reports before handling its exit.
            container.read_reports(slot, &mut events);
            if matches!(source, Source::Exit(_)) {
                container.reap(now, slot, &mut events);
            }
        }
        events
    }

    fn deadline(&self) -> Option<BootTime> {
        self.containers.values().filter_map(Container::next_check).min()
    }

    fn tick(&mut self, now: BootTime) -> Vec<ContainerEvent> {
        let inits: Vec<Pid> = self.containers.values().filter_map(Container::init).collect();
        let gone = self.containers.extract_if(.., |_, container| container.is_gone(now, &inits));
        gone.map(|(slot, _)| ContainerEvent::Gone(slot)).collect()
    }

    fn is_needed(&self) -> bool {
        false
    }

    fn is_leaving(&self) -> bool {
        false
    }
}

impl Processes {
    /// Updates the path of the state folder after a move. The next agent expects logs and checkpoints at the
    /// new location.
    fn refresh_folder_path(&mut self) {
        let current_path = fs::read_link(format!("/proc/self/fd/{}", self.folder.as_raw_fd()));
        if let Some(folder) = current_path.ok().filter(|folder| folder.is_dir()) {
            self.options.state_folder = folder;
        }
    }
}

/// Kills all workload processes with this folder's mark, and waits for the inits of an earlier guard, which
/// kill their descendants and then exit. Succeeds after `CLEAN_SCANS` scans in a row have found neither.
fn sweep(mark: Uuid) -> Result<(), OpenError> {
    let started = Instant::now();
    let mut clean_scans = 0;
    loop {
        let count =
            procfs::kill_marked(&[spawn::guard_mark(mark)]) + procfs::marked(&[spawn::init_mark(mark)]).len();
        clean_scans = if count == 0 { clean_scans + 1 } else { 0 };
        if clean_scans == procfs::CLEAN_SCANS {
            return Ok(());
        }
        if started.elapsed() > SWEEP_TIME_MAX {
            return Err(OpenError::Leftovers { count });
        }
        thread::sleep(Duration::from_millis(2));
    }
}
