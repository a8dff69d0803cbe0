//! Reads a copy from /proc: the descendants of its containers' inits. This needs no rights, but misses peaks,
//! throttling and kills. The files are described in proc_pid_stat(5), proc_pid_status(5) and proc_tid_children(5).

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::units::{BootTime, Bytes, Micros};
use codeco_protocol::usage::Reading;

use crate::guard::replica_mark;

/// Length of the ticks in which /proc counts CPU time. `USER_HZ` is 100 on all machines that Rust supports.
const TICK: Micros = Micros::from_millis(10);
/// Maximum number of processes that are read for one container.
const PROCESSES_MAX: usize = 4_096;

/// The children of the guard, by the entries of their environment.
#[derive(Debug)]
pub(super) struct Inits(BTreeMap<Vec<u8>, Vec<u32>>);

/// A container in which a program runs.
#[derive(Debug)]
pub(super) struct Program {
    init: u32,
    /// The children of the init.
    children: Vec<u32>,
}

/// The CPU time of a copy, which outlasts the processes that it was read from.
#[derive(Debug, Default)]
pub(super) struct ProcessMeter {
    ticks: u64,
    /// The ticks of each container at the last reading, by the pid of its init.
    last: BTreeMap<u32, u64>,
}

impl Inits {
    pub(super) fn of_guard(guard: u32) -> Result<Self, String> {
        if !Path::new("/proc/thread-self/children").exists() {
            return Err("its agent may not make cgroups, and its kernel lacks CONFIG_PROC_CHILDREN".into());
        }
        let mut inits: BTreeMap<Vec<u8>, Vec<u32>> = BTreeMap::new();
        for pid in children_of(guard) {
            let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            for entry in environment.split(|byte| *byte == 0) {
                inits.entry(entry.to_vec()).or_default().push(pid);
            }
        }
        Ok(Self(inits))
    }

    pub(super) fn programs_of(
        &self,
        replica: &ReplicaId,
        token: codeco_protocol::token::Token,
    ) -> Vec<Program> {
        let inits = self.0.get(replica_mark(replica).as_bytes()).into_iter().flatten();
        let programs = inits
            .filter(|init| !crate::guard::is_of_other_copy(init, token))
            .map(|init| Program { init: *init, children: children_of(*init) });
        programs.filter(|program| !program.children.is_empty()).collect()
    }
}

impl ProcessMeter {
    pub(super) fn read(&mut self, at: BootTime, programs: &[Program]) -> Reading {
        let earlier = std::mem::take(&mut self.last);
        let mut working_set = Bytes::ZERO;
        for program in programs {
            let (ticks, memory) = program.read();
            self.ticks += ticks.saturating_sub(earlier.get(&program.init).copied().unwrap_or(0));
            self.last.insert(program.init, ticks);
            working_set = working_set.saturating_add(memory);
        }
        Reading { at, cpu_time: Micros(self.ticks.saturating_mul(TICK.0)), working_set, ..Reading::default() }
    }
}

impl Program {
    /// Returns its CPU time in ticks, and its resident memory.
    fn read(&self) -> (u64, Bytes) {
        // A parent is read before its children, so that the time of one that it reaps meanwhile is not counted twice.
        let mut ticks = Times::of(self.init).map_or(0, |times| times.reaped);
        let mut private_kib = 0;
        let mut shared_kib = 0;
        let mut waiting = self.children.clone();
        for _ in 0..PROCESSES_MAX {
            let Some(pid) = waiting.pop() else { break };
            ticks += Times::of(pid).map_or(0, |times| times.own + times.reaped);
            let status = read_text(&format!("/proc/{pid}/status"));
            let kib = |key: &str| -> u64 {
                let value = status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
                // A zombie has no memory, and lacks these lines.
                value.and_then(|value| value.parse().ok()).unwrap_or(0)
            };
            private_kib += kib("RssAnon:");
            // The processes of one program mostly map the same files and shared memory.
            shared_kib = shared_kib.max(kib("RssFile:") + kib("RssShmem:"));
            waiting.extend(children_of(pid));
        }
        (ticks, Bytes((private_kib + shared_kib) * 1_024))
    }
}

/// The CPU time of a process, in ticks.
struct Times {
    own: u64,
    /// The time of the children that it has reaped.
    reaped: u64,
}

impl Times {
    fn of(pid: u32) -> Option<Self> {
        let stat = read_text(&format!("/proc/{pid}/stat"));
        // The name in parentheses may hold any byte. `utime`, `stime`, `cutime` and `cstime` follow eleven fields on.
        let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
        let mut next = || fields.next()?.parse::<u64>().ok();
        Some(Self { own: next()? + next()?, reaped: next()? + next()? })
    }
}

/// Returns the children of all threads of a process.
fn children_of(pid: u32) -> Vec<u32> {
    let mut children = Vec::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let listed = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(listed.split_ascii_whitespace().filter_map(|child| child.parse::<u32>().ok()));
    }
    children
}

/// Returns an empty text for a process that has ended.
fn read_text(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}
