//! Runs a fleet on the machines of a network lab: network namespaces that are joined by a bridge.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};

use super::tools::NamespaceGuard;
use super::{Lab, Place, Process};
use crate::fleet::kill;
use crate::{Fleet, FleetShape, TestError, processes_mentioning};

/// Size of a small disk in KiB: enough for a run without faults.
const SMALL_DISK_KIB: u32 = 16 << 10;
/// Path of libfaketime below a library folder on Debian. Its variant without `MT` now and then shows the real time
/// to a program with threads.
const FAKETIME: &str = "faketime/libfaketimeMT.so.1";

/// The fleet to run, and the agents (by index) that need a special setup.
#[derive(Debug, Clone)]
pub struct LabPlan {
    /// Seed of all random choices.
    pub seed: u64,
    /// Size of the fleet.
    pub shape: FleetShape,
    /// Agents behind a router of their own.
    pub behind_nat: Vec<usize>,
    /// Agents with a wall clock of their own.
    pub own_clock: Vec<usize>,
    /// Agents with a small disk of their own.
    pub small_disk: Vec<usize>,
}

/// A fleet with one lab machine per member. The creating thread moves into the hub's network namespace, and
/// must also be the one that drops this.
#[derive(Debug)]
pub struct LabFleet {
    /// The fleet.
    pub fleet: Fleet,
    clock_folder: PathBuf,
    // Keeps this thread in the hub's namespace until dropped.
    _entered: NamespaceGuard,
    /// The machines.
    pub lab: Lab,
}

impl LabFleet {
    /// Creates the machines, starts a fleet on them, and waits until all members are ready.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(plan: &LabPlan) -> Result<Self, TestError> {
        Self::start_with(plan, &[])
    }

    /// Like `start`, with further arguments for every agent.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_with(plan: &LabPlan, agent_args: &[&str]) -> Result<Self, TestError> {
        Self::start_placed(plan, |local| {
            (0..local.agents().len()).for_each(|agent| local.add_agent_args(agent, agent_args));
        })
    }

    /// Like `start`, but `configure` may give the members further arguments before they start.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_placed(
        plan: &LabPlan,
        configure: impl FnOnce(&mut codeco_console::local::LocalFleet),
    ) -> Result<Self, TestError> {
        Self::start_launched(plan, Lab::launcher, configure)
    }

    /// Like `start_placed`, but the agents see the machine's control groups.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_with_groups(
        plan: &LabPlan,
        configure: impl FnOnce(&mut codeco_console::local::LocalFleet),
    ) -> Result<Self, TestError> {
        Self::start_launched(plan, Lab::launcher_with_groups, configure)
    }

    fn start_launched(
        plan: &LabPlan,
        launcher_of: fn(&Lab, Place) -> Vec<OsString>,
        configure: impl FnOnce(&mut codeco_console::local::LocalFleet),
    ) -> Result<Self, TestError> {
        let mut lab = Lab::new(plan.seed)?;
        lab.add(Place::Hub)?;
        let agents = plan.shape.clusters * plan.shape.nodes;
        for agent in 0..usize::try_from(agents).unwrap_or_default() {
            if plan.behind_nat.contains(&agent) {
                lab.add_behind_nat(Place::Agent(agent))?;
            } else {
                lab.add(Place::Agent(agent))?;
            }
        }
        let entered = lab.enter(Place::Hub)?;
        // The closure cannot return anything, so it reports through these variables.
        let (mut clock_folder, mut prepared) = (PathBuf::new(), Ok(()));
        // The `false` leaves the product's own fault injection off.
        let fleet = Fleet::start_placed(plan.shape, false, |local| {
            clock_folder = local.hub_state().with_file_name("clocks");
            configure(local);
            prepared = prepare(&lab, plan, launcher_of, &clock_folder, local);
        });
        prepared?;
        Ok(Self { fleet: fleet?, clock_folder, _entered: entered, lab })
    }

    /// Process id, if it runs.
    #[must_use]
    pub fn pid(&self, process: Process) -> Option<u32> {
        let local = &self.fleet.local;
        match process {
            Process::Hub => local.hub_pid(),
            Process::Agent(agent) => local.agents()[agent].pid(),
            Process::Guard(agent) => {
                let folder = local.agents()[agent].state.display().to_string();
                let is_guard = |line: &str| line.contains("/guard ");
                processes_mentioning(&folder).into_iter().find(|(_, line)| is_guard(line)).map(|(pid, _)| pid)
            }
        }
    }

    /// Restarts members that have exited by themselves, and returns their names.
    ///
    /// # Errors
    /// [`TestError::Fleet`].
    pub fn restart_exited(&mut self) -> Result<Vec<String>, TestError> {
        let died = self.fleet.local.reap();
        for member in &died {
            match member.agent {
                Some(agent) => self.fleet.local.start_agent(agent)?,
                None => self.fleet.local.start_hub()?,
            }
        }
        Ok(died.into_iter().map(|member| member.name).collect())
    }

    /// Waits until every member reports ready.
    ///
    /// # Errors
    /// [`TestError::Fleet`].
    pub fn wait_ready(&mut self) -> Result<(), TestError> {
        self.fleet.local.wait_hub()?;
        for agent in 0..self.fleet.local.agents().len() {
            self.fleet.local.wait_agent(agent)?;
        }
        Ok(())
    }

    /// The log of an agent.
    #[must_use]
    pub fn log_of(&self, index: usize) -> String {
        let agent = &self.fleet.local.agents()[index];
        let path = self.fleet.local.log_path(&format!("{}-{}", agent.cluster, agent.name));
        String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
    }

    /// Sets the wall clock offset of an agent that has its own clock.
    ///
    /// # Errors
    /// [`TestError::File`].
    pub fn set_clock(&self, agent: usize, by_seconds: i64) -> Result<(), TestError> {
        write_clock(&self.clock_folder, agent, by_seconds)
    }
}

impl Drop for LabFleet {
    /// Unmounts the disks after their processes have ended, and before the fleet's folder is removed.
    fn drop(&mut self) {
        self.fleet.local.stop();
        self.fleet.guards().into_iter().for_each(kill);
        self.lab.unmount();
    }
}

/// Gives each member its lab address, and each agent its launch command, clock and disk according to `plan`.
fn prepare(
    lab: &Lab,
    plan: &LabPlan,
    launcher_of: fn(&Lab, Place) -> Vec<OsString>,
    clock_folder: &Path,
    local: &mut codeco_console::local::LocalFleet,
) -> Result<(), TestError> {
    fs::create_dir_all(clock_folder).map_err(TestError::file(clock_folder))?;
    local.set_host(lab.address(Place::Hub));
    for agent in 0..local.agents().len() {
        let place = Place::Agent(agent);
        let mut launcher = launcher_of(lab, place);
        if plan.own_clock.contains(&agent) {
            write_clock(clock_folder, agent, 0)?;
            launcher.extend(faketime_prefix(&clock_folder.join(agent.to_string())));
        }
        if plan.behind_nat.contains(&agent) {
            // A launcher is only a prefix, so a shell appends the flag after the agent's arguments.
            launcher.extend(["sh", "-c", "exec \"$@\" --dial-out-only", "sh"].map(OsString::from));
        }
        if plan.small_disk.contains(&agent) {
            lab.mount(&local.agents()[agent].state, SMALL_DISK_KIB)?;
        }
        local.set_agent_launcher(agent, launcher, lab.address(place));
    }
    Ok(())
}

/// Replaces the clock offset atomically, so that readers never see a partial value.
fn write_clock(clock_folder: &Path, agent: usize, by_seconds: i64) -> Result<(), TestError> {
    let path = clock_folder.join(agent.to_string());
    let offset = format!("{by_seconds:+}\n");
    atomic_file::replace(&path, offset.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced)
        .map_err(|error| TestError::file(&path)(error.source))
}

/// Path of libfaketime, which gives a process its own wall clock, if it is installed.
#[must_use]
pub fn faketime() -> Option<PathBuf> {
    let folders = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib"];
    folders.iter().map(|folder| Path::new(folder).join(FAKETIME)).find(|path| path.exists())
}

/// Command prefix that offsets a program's wall clock by the value in `file`. Monotonic clocks, which leases
/// use, are not affected.
#[must_use]
pub fn faketime_prefix(file: &Path) -> Vec<OsString> {
    let mut arguments = vec![OsString::from("env")];
    let mut set = |name: &str, value: &Path| {
        let mut assignment = OsString::from(format!("{name}="));
        assignment.push(value);
        arguments.push(assignment);
    };
    set("LD_PRELOAD", &faketime().unwrap_or_default());
    set("FAKETIME_TIMESTAMP_FILE", file);
    for name in ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"] {
        set(name, Path::new("1"));
    }
    arguments
}
