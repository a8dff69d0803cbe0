//! A thread that continuously scans the process table and detects fenced replicas (those with the policy
//! `fence`) that run twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use crate::manifest::FENCED;
use crate::process_table::{ProcessScanner, WorkloadProcess, is_alive, is_stopped};
use crate::story::record_violation;

/// Pause between two scans.
const PAUSE: Duration = Duration::from_millis(10);
/// Scans between two checks for new guards.
const SCANS_PER_LISTING: u64 = 16;

/// The findings of a watch.
#[derive(Debug, Clone, Default)]
pub struct WatchReport {
    /// Number of scans.
    pub scans: u64,
    /// Processes of fenced replicas found, summed over all scans.
    pub seen: u64,
    /// Descriptions of the replicas that ran twice at the same moment.
    pub doubles: BTreeSet<String>,
}

/// Handle of the watching thread, which stops on drop.
#[derive(Debug)]
pub struct Watch {
    stop: Arc<AtomicBool>,
    report: Arc<Mutex<WatchReport>>,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    /// Watches the fleet in `state`.
    #[must_use]
    pub fn start(state: &Path) -> Self {
        let (stop, report) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::default()));
        let (stop_flag, thread_report, state) = (Arc::clone(&stop), Arc::clone(&report), state.to_owned());
        let thread = std::thread::spawn(move || watch(&state, &stop_flag, &thread_report));
        Self { stop, report, thread: Some(thread) }
    }

    /// Returns the findings so far.
    #[must_use]
    pub fn so_far(&self) -> WatchReport {
        self.report.lock().clone()
    }

    /// Ends the watch.
    #[must_use]
    pub fn end(mut self) -> WatchReport {
        self.stop.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, its earlier findings are still returned.
            let _ = thread.join();
        }
        self.so_far()
    }
}

impl Drop for Watch {
    /// Records any double run as a violation if the story panics before it has checked its watch. The story
    /// runner may excuse a failure on an overloaded machine (see `story/judge.rs`), but never a violation.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        let doubles = self.so_far().doubles;
        if std::thread::panicking() && !doubles.is_empty() {
            record_violation(format!("two copies of what may run once: {doubles:#?}"));
        }
    }
}

fn watch(state: &Path, stop: &AtomicBool, report: &Mutex<WatchReport>) {
    let (mut guard_ids, mut scanner) = (BTreeSet::new(), ProcessScanner::default());
    let mut scan: u64 = 0;
    while !stop.load(Ordering::Acquire) {
        if scan.is_multiple_of(SCANS_PER_LISTING) {
            guard_ids = read_guard_ids(state);
        }
        scan += 1;
        let mut by_replica: BTreeMap<String, Vec<WorkloadProcess>> = BTreeMap::new();
        let mut seen = 0;
        for process in scanner.workloads(|guard_id| guard_ids.contains(guard_id)) {
            if is_fenced(&process.replica) {
                seen += 1;
                by_replica.entry(process.replica.clone()).or_default().push(process);
            }
        }
        let doubles: Vec<String> =
            by_replica.values().filter_map(|processes| find_double_run(processes)).collect();
        {
            let mut report = report.lock();
            report.scans = scan;
            report.seen += seen;
            report.doubles.extend(doubles);
        }
        std::thread::sleep(PAUSE);
    }
}

/// Finds two processes with different tokens or guards that are both still alive after both were found. That
/// proves that they ran at the same moment.
fn find_double_run(processes: &[WorkloadProcess]) -> Option<String> {
    // A stopped process does not count: it executes nothing, and a paused machine cannot end it.
    let runs = |process| !is_stopped(process) && is_alive(process);
    // The filter keeps each pair of different copies once. `other` is checked before and after `one`, so both
    // were alive at the same time.
    let (one, other) = processes
        .iter()
        .flat_map(|one| processes.iter().map(move |other| (one, other)))
        .filter(|(one, other)| (&one.token, &one.guard) < (&other.token, &other.guard))
        .find(|(one, other)| runs(*other) && runs(*one) && is_alive(other))?;
    Some(format!("{} ran under {} and under {} at the same time", one.replica, one.token, other.token))
}

/// Returns `true` if a replica, given as `APP-UID/SERVICE-INDEX`, must not run twice. The policy is inferred
/// from the name: test manifests give `fence` to the service named by `FENCED`.
fn is_fenced(replica: &str) -> bool {
    let service = replica.rsplit_once('/').and_then(|(_, name)| name.rsplit_once('-'));
    service.is_some_and(|(service, _)| service == FENCED)
}

fn read_guard_ids(state: &Path) -> BTreeSet<String> {
    let folders = fs::read_dir(state.join("agents")).into_iter().flatten().flatten();
    let read_id = |folder: PathBuf| fs::read_to_string(folder.join("guard").join("guard.id")).ok();
    folders.filter_map(|entry| read_id(entry.path())).map(|mark| mark.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;
    use std::process::Command;

    use super::*;
    use crate::story::panic_on_violation;

    /// Set when the test runs in its own process. It needs one because `record_violation` sets a static
    /// variable, after which every other test in the process would panic at its next poll.
    const OWN_PROCESS_VARIABLE: &str = "TEST_APART";

    #[test]
    fn double_seen_before_a_story_panics_is_a_violation() {
        if std::env::var_os(OWN_PROCESS_VARIABLE).is_none() {
            let mut command = Command::new(std::env::current_exe().unwrap());
            let output =
                command.arg("double_seen_before_a_story").env(OWN_PROCESS_VARIABLE, "1").output().unwrap();
            let stdout = String::from_utf8_lossy(&output.stdout);
            return assert!(stdout.contains("ok. 1 passed"), "{stdout}");
        }
        // Returns `true` if a watch with these findings records a violation when a panic drops it.
        let records_violation = |doubles: BTreeSet<String>| {
            let report = Arc::new(Mutex::new(WatchReport { doubles, ..WatchReport::default() }));
            let story = || {
                let _watch = Watch { stop: Arc::default(), report, thread: None };
                panic!("waited in vain");
            };
            catch_unwind(std::panic::AssertUnwindSafe(story)).is_err()
                && catch_unwind(panic_on_violation).is_err()
        };
        assert!(!records_violation([].into()));
        assert!(records_violation(["db-0 ran twice".to_owned()].into()));
    }
}
