//! The work that both sides do, and its measurement.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde::{Deserialize, Serialize};

use super::groups::Groups;
use super::processes::{Processes, WORKLOAD};
use crate::testbed::Error;

pub(super) const NODES: u32 = 3;
/// A wait that takes longer aborts the run.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(180);
pub(super) const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Pause before each start, in which a side finishes with the one before.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The size of a run.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct Size {
    /// Starts of one replica.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(super) rounds: u32,
    /// Replicas that start at once.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u32).range(3..=300))]
    pub(super) replicas: u32,
    /// Seconds at rest with these replicas. A side first gets a third of this time to settle.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub(super) rest_seconds: u64,
}

impl Size {
    pub(super) fn arguments(self) -> [String; 3] {
        [
            format!("--rounds={}", self.rounds),
            format!("--replicas={}", self.replicas),
            format!("--rest-seconds={}", self.rest_seconds),
        ]
    }
}

/// Replicas of a script for `/bin/sh`. Each asks for a 400th of its node's processor, and for 16 MiB of its 4 GiB.
pub(super) struct Job<'a> {
    pub(super) name: &'a str,
    pub(super) replicas: u32,
    pub(super) script: &'a str,
}

/// A running side.
pub(super) trait Orchestrator {
    const NAME: &'static str;

    /// Writes the job to a file and submits it with the side's command.
    fn submit(&self, job: &Job<'_>) -> Result<(), Error>;

    fn remove(&self, name: &str) -> Result<(), Error>;

    /// Returns the process ids of the agents that only run work, and do not place it.
    fn workers(&self) -> Result<Vec<u32>, Error>;
}

/// The results of one side.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Figures {
    pub(super) one_ms: Vec<f64>,
    pub(super) all_ms: f64,
    pub(super) empty_mib: f64,
    pub(super) full_mib: f64,
    /// Processor time at rest, in percent of a core.
    pub(super) rest_percent: f64,
    pub(super) failover_ms: f64,
    /// Replicas of the killed node.
    pub(super) moved: u32,
}

pub(super) fn measure<O: Orchestrator>(
    side: &O,
    folder: &Path,
    groups: Groups,
    size: Size,
) -> Result<Figures, Error> {
    let progress = |text: String| eprintln!("{}: {text}", O::NAME);
    let starts = Starts::open(folder)?;
    let rest = Duration::from_secs(size.rest_seconds);
    std::thread::sleep(rest / 3);
    let empty_mib = Processes::of_side()?.memory_mib()?;
    progress(format!("{empty_mib:.1} MiB when empty"));

    let mut one_ms = Vec::new();
    for round in 1..=size.rounds {
        let name = format!("one-{round}");
        let took_ms = starts.time(side, &name, 1)?;
        progress(format!("one replica ran after {took_ms:.1} ms ({round} of {})", size.rounds));
        one_ms.push(took_ms);
        until_workloads(1)?;
        side.remove(&name)?;
        until_workloads(0)?;
    }

    let all_ms = starts.time(side, "all", size.replicas)?;
    progress(format!("{} replicas ran after {all_ms:.0} ms; resting", size.replicas));
    until_workloads(size.replicas)?;
    std::thread::sleep(rest / 3);
    let rest_percent = processor_percent(groups, rest)?;
    let processes = Processes::of_side()?;
    if processes.workloads() != size.replicas || starts.read(Duration::ZERO)? > 0 {
        return Err("replicas ended or started during the rest".into());
    }
    let full_mib = processes.memory_mib()?;
    let count = processes.own().count();
    progress(format!("{full_mib:.1} MiB in {count} processes, {rest_percent:.2} % of a core"));

    let nodes = side.workers()?.into_iter().map(|agent| processes.tree(agent));
    let victim = nodes.max_by_key(Processes::workloads).filter(|node| node.workloads() > 0);
    let victim = victim.ok_or("no node that may be killed has work: more replicas are needed")?;
    let moved = victim.workloads();
    progress(format!("killing a node with {moved} replicas"));
    let killed = Instant::now();
    victim.kill();
    let failover_ms = milliseconds(starts.wait_for(moved)? - killed);
    until_workloads(size.replicas)?;
    progress(format!("they ran elsewhere after {failover_ms:.0} ms"));
    Ok(Figures { one_ms, all_ms, empty_mib, full_mib, rest_percent, failover_ms, moved })
}

/// Measures a rest. A control group counts exactly, and adds nothing for the sleeping workloads.
fn processor_percent(groups: Groups, rest: Duration) -> Result<f64, Error> {
    let seconds = || groups.processor_seconds().map_or_else(|| Processes::of_side()?.processor_seconds(), Ok);
    let before = seconds()?;
    let began = Instant::now();
    std::thread::sleep(rest);
    Ok((seconds()? - before) / began.elapsed().as_secs_f64() * 100.0)
}

fn until_workloads(count: u32) -> Result<(), Error> {
    until(&format!("{count} replicas run"), || Ok(Processes::of_side()?.workloads() == count))
}

pub(super) fn until(description: &str, mut holds: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
    let began = Instant::now();
    while !holds()? {
        if began.elapsed() > WAIT_MAX {
            return Err(format!("waited {} s in vain until {description}", WAIT_MAX.as_secs()).into());
        }
        std::thread::sleep(POLL_PAUSE);
    }
    Ok(())
}

fn milliseconds(span: Duration) -> f64 {
    span.as_secs_f64() * 1_000.0
}

/// A named pipe to which each workload writes one byte as it starts. Waiting on it costs the sides no processor time.
struct Starts {
    pipe: File,
    script: String,
}

impl Starts {
    fn open(folder: &Path) -> Result<Self, Error> {
        let path = folder.join("starts");
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
        // Open for writing too, so that the pipe does not end between two workloads (fifo(7)).
        let pipe = File::options().read(true).write(true).open(&path)?;
        Ok(Self { pipe, script: format!("echo > '{}'; exec {WORKLOAD} 86400", path.display()) })
    }

    /// Returns the milliseconds from the command until all replicas run, which may be before the command ends.
    fn time(&self, side: &impl Orchestrator, name: &str, replicas: u32) -> Result<f64, Error> {
        std::thread::sleep(ROUND_PAUSE);
        let reader = Self { pipe: self.pipe.try_clone()?, script: String::new() };
        // The thread is not scoped, so that a failed command is reported at once.
        let waiter = std::thread::spawn(move || reader.wait_for(replicas));
        let began = Instant::now();
        side.submit(&Job { name, replicas, script: &self.script })?;
        let ran = waiter.join().map_err(|_| "the thread that waits for starts failed")??;
        Ok(milliseconds(ran - began))
    }

    /// Returns the moment of the last of `count` starts.
    fn wait_for(&self, count: u32) -> io::Result<Instant> {
        let deadline = Instant::now() + WAIT_MAX;
        for seen in 0..count {
            if self.read(deadline.saturating_duration_since(Instant::now()))? == 0 {
                let seconds = WAIT_MAX.as_secs();
                return Err(io::Error::other(format!(
                    "only {seen} of {count} replicas started in {seconds} s"
                )));
            }
        }
        Ok(Instant::now())
    }

    /// Takes one start from the pipe. Returns 0 if none comes in time.
    fn read(&self, timeout: Duration) -> io::Result<usize> {
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        let mut waited_for = [PollFd::new(&self.pipe, PollFlags::IN)];
        if rustix::io::retry_on_intr(|| poll(&mut waited_for, Some(&timeout)))? == 0 {
            return Ok(0);
        }
        (&self.pipe).read(&mut [0])
    }
}
