//! The list of all actors of a process.

use std::collections::BTreeMap;
use std::sync::Arc;
#[cfg(test)]
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use codeco_protocol::units::{BootTime, Micros, WallTime};
use parking_lot::Mutex;

use super::entry::{ActorEntry, ActorReport, ActorState, PastFailure};
use crate::clock::{boot_now, wall_now};

/// The clocks of a list of actors. A test can put them forward.
#[derive(Debug, Clone, Default)]
pub(super) struct Clock {
    #[cfg(test)]
    skipped_us: Arc<AtomicU64>,
}

impl Clock {
    #[cfg(test)]
    fn skipped(&self) -> Micros {
        Micros(self.skipped_us.load(Relaxed))
    }

    #[cfg(not(test))]
    fn skipped(&self) -> Micros {
        Micros::ZERO
    }

    pub(super) fn now(&self) -> BootTime {
        boot_now() + self.skipped()
    }

    pub(super) fn wall_now(&self) -> WallTime {
        WallTime(wall_now().0 + self.skipped().0 / 1_000)
    }

    /// Returns the wall time at which the boot clock began.
    pub(super) fn booted(&self) -> WallTime {
        WallTime(self.wall_now().0.saturating_sub(self.now().0 / 1_000))
    }
}

/// Handle on the list of actors of this process. Clones share the list; it is passed in, never global.
///
/// Only registering and reading lock the list; sending messages does not.
#[derive(Debug, Clone, Default)]
pub struct Introspection {
    actors: Arc<Mutex<BTreeMap<String, Arc<ActorEntry>>>>,
    /// The failures in earlier processes of actors that have not registered yet, by path.
    earlier_failures: Arc<Mutex<BTreeMap<String, Vec<PastFailure>>>>,
    clock: Clock,
}

impl Introspection {
    /// Returns the entry of this actor, creating it if needed. A restarted actor keeps its counters.
    #[must_use]
    pub fn register(&self, name: &str, parent: Option<&str>) -> Arc<ActorEntry> {
        let path = parent.map_or_else(|| name.to_owned(), |parent| format!("{parent}/{name}"));
        let new = || {
            let entry = ActorEntry::new(path.clone(), parent.map(str::to_owned), self.clock.clone());
            let earlier = self.earlier_failures.lock().remove(&path).unwrap_or_default();
            earlier.iter().for_each(|failure| entry.recall_failure(failure));
            Arc::new(entry)
        };
        Arc::clone(self.actors.lock().entry(path.clone()).or_insert_with(new))
    }

    /// Notes a failure in an earlier process, for an actor that has yet to register. The oldest comes first.
    pub(crate) fn recall_failure(&self, path: &str, failure: PastFailure) {
        self.earlier_failures.lock().entry(path.to_owned()).or_default().push(failure);
    }

    /// The entries of all actors, each supervisor directly before the actors below it.
    #[must_use]
    pub fn entries(&self) -> Vec<Arc<ActorEntry>> {
        let mut entries: Vec<_> = self.actors.lock().values().cloned().collect();
        entries.sort_by(|one, other| one.name().split('/').cmp(other.name().split('/')));
        entries
    }

    /// The reports of all actors, in the order of [`Self::entries`].
    #[must_use]
    pub fn list(&self) -> Vec<ActorReport> {
        self.entries().iter().map(|entry| entry.report()).collect()
    }

    /// The entry at this path.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<Arc<ActorEntry>> {
        self.actors.lock().get(path).cloned()
    }

    /// Finds an actor as [`find_path`] does.
    ///
    /// # Errors
    /// Those of [`find_path`].
    pub fn find(&self, wanted: &str) -> Result<Arc<ActorEntry>, String> {
        let entries = self.entries();
        let paths: Vec<&str> = entries.iter().map(|entry| entry.name()).collect();
        Ok(Arc::clone(&entries[find_path(&paths, wanted)?]))
    }

    /// Returns the paths of the actors whose supervisor has given up restarting them. While there are any,
    /// the process is not ready.
    #[must_use]
    pub fn given_up(&self) -> Vec<String> {
        let actors = self.actors.lock();
        let given_up = actors.values().filter(|entry| entry.state() == ActorState::GivenUp);
        given_up.map(|entry| entry.name().to_owned()).collect()
    }

    /// Lets `time` pass at once for the figures of these actors.
    #[cfg(test)]
    pub(crate) fn skip(&self, time: Micros) {
        self.clock.skipped_us.fetch_add(time.0, Relaxed);
    }
}

/// Returns the index of the path that is `wanted`, such as `agent/swm/node/ledger`, or of the only one that ends
/// with those parts.
///
/// # Errors
/// A message for the user that names the choices.
pub fn find_path(paths: &[&str], wanted: &str) -> Result<usize, String> {
    if let Some(index) = paths.iter().position(|path| *path == wanted) {
        return Ok(index);
    }
    let end = format!("/{wanted}");
    let namesakes: Vec<usize> = (0..paths.len()).filter(|index| paths[*index].ends_with(&end)).collect();
    match namesakes[..] {
        [] => Err(format!("actor {wanted:?} is not known here; expected one of {}", paths.join(", "))),
        [index] => Ok(index),
        _ => {
            let choices: Vec<&str> = namesakes.iter().map(|index| paths[*index]).collect();
            Err(format!("several actors are called {wanted:?}; name one of {}", choices.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actor_registered_again_keeps_its_counters() {
        let list = Introspection::default();
        list.register("ledger", Some("agent")).record_failure("the disk is full");
        let again = list.register("ledger", Some("agent"));
        again.counters().record_restart();
        let report = &list.list()[0];
        assert_eq!((report.name.as_str(), report.parent.as_deref()), ("agent/ledger", Some("agent")));
        assert_eq!((report.counters.failures, report.counters.restarts), (1, 1));
    }

    #[test]
    fn given_up_lists_only_actors_in_that_state() {
        let list = Introspection::default();
        list.register("a", None).set_state(ActorState::Running);
        list.register("b", None).set_state(ActorState::GivenUp);
        assert_eq!(list.given_up(), ["b"]);
    }

    #[test]
    fn failures_are_bounded_in_number_and_length() {
        let entry = Introspection::default().register("a", None);
        for number in 0..1_000 {
            entry.record_failure(&format!("{number} {}", "ä".repeat(10_000)));
        }
        assert_eq!(entry.report().last_error.map(|error| error.chars().count()), Some(1_000));
        let failures = entry.history().failures;
        assert_eq!((failures.len(), failures[15].cause.chars().count()), (16, 300));
        assert!(failures[15].cause.starts_with("999 "), "the latest are kept");
    }

    #[test]
    fn failure_of_an_earlier_process_is_shown_but_is_no_trouble() {
        let list = Introspection::default();
        let failure = PastFailure { at: wall_now(), cause: "the disk is full".to_owned() };
        list.recall_failure("agent/ledger", failure.clone());
        let entry = list.register("ledger", Some("agent"));
        let report = entry.report();
        assert_eq!(
            (report.last_failure_at, report.counters.failures, report.finding),
            (Some(failure.at), 0, None)
        );
        assert_eq!(entry.history().failures, [failure]);
    }

    #[test]
    fn path_is_found_only_by_whole_parts_at_its_end() {
        let paths = ["agent", "agent/acm/home", "agent/swm/node/events", "agent/acm/events"];
        assert_eq!(
            ["agent", "home", "node/events"].map(|wanted| find_path(&paths, wanted)),
            [Ok(0), Ok(1), Ok(2)]
        );
        for wrong in ["hub/acm/home", "ome", "events", ""] {
            assert!(find_path(&paths, wrong).is_err(), "{wrong}");
        }
    }
}
