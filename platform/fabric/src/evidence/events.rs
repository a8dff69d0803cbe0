//! The event log of a member. Repeated events are counted rather than duplicated, as in Kubernetes.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::sync::Arc;

use codeco_protocol::api::{EventObject, EventType, EventView};
use codeco_protocol::ids::Namespace;
use codeco_protocol::units::WallTime;
use parking_lot::Mutex;

use super::event_query::EventQuery;
use super::ring::RingFile;
use crate::clock::wall_now;

/// Maximum number of events in memory.
const EVENTS_MAX: usize = 2_000;
/// Bytes of one segment on disk.
const SEGMENT_BYTES: u64 = 1 << 20;
/// An identical event within this interval is counted as a repeat.
const REPEAT_MS: u64 = 60_000;

/// An event to be recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewEvent {
    /// Normal or warning.
    pub kind: EventType,
    /// One word in camel case, as in Kubernetes.
    pub reason: &'static str,
    /// Kind of the object that the event is about.
    pub object_kind: &'static str,
    /// Name of the object.
    pub object: String,
    /// Description of the event, in one sentence.
    pub message: String,
}

/// The events of one member. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EventLog {
    member: Arc<str>,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    main: Store,
    /// Kept apart, because a restarted home records one for every replica, which must evict no warning.
    routine: Store,
}

/// Events in memory, and the file that restores them after a restart.
#[derive(Debug)]
struct Store {
    events: Events,
    file: RingFile,
}

impl Store {
    fn open(path: &Path) -> Self {
        let (file, old) = RingFile::open::<EventView>(path, SEGMENT_BYTES);
        let mut events = Events::default();
        for event in old {
            let digest = digest(&event.member, &event.reason, &event.object, &event.message);
            // A later line for the same event carries the updated count.
            let same = events.newest(digest);
            match same.filter(|same| same.first_at == event.first_at && has_same_content(same, &event)) {
                Some(same) => *same = event,
                None => events.push(digest, event),
            }
        }
        Self { events, file }
    }
}

/// Events by sequence number, oldest first, each with a digest: a hash of its member, reason, object and message.
#[derive(Debug, Default)]
struct Events {
    by_number: BTreeMap<u64, (u64, EventView)>,
    /// Sequence number of the newest event for each digest, so that finding a repeat needs no scan.
    newest: HashMap<u64, u64>,
    next: u64,
}

impl Events {
    fn push(&mut self, digest: u64, event: EventView) {
        self.by_number.insert(self.next, (digest, event));
        self.newest.insert(digest, self.next);
        self.next += 1;
        // Evict the oldest event, and its index entry unless a newer event has the same digest.
        if self.by_number.len() > EVENTS_MAX
            && let Some((number, (digest, _))) = self.by_number.pop_first()
            && self.newest.get(&digest) == Some(&number)
        {
            self.newest.remove(&digest);
        }
    }

    /// Returns the newest event with this digest.
    fn newest(&mut self, digest: u64) -> Option<&mut EventView> {
        self.by_number.get_mut(self.newest.get(&digest)?).map(|(_, event)| event)
    }

    /// Removes and returns the newest event with this digest.
    fn take(&mut self, digest: u64) -> Option<EventView> {
        self.by_number.remove(&self.newest.remove(&digest)?).map(|(_, event)| event)
    }
}

impl EventLog {
    /// Opens the log of `member`, kept at `path`. Routine events are in a file beside it.
    #[must_use]
    pub fn open(member: &str, path: &Path) -> Self {
        let inner =
            Inner { main: Store::open(path), routine: Store::open(&path.with_extension("routine.jsonl")) };
        Self { member: member.into(), inner: Arc::new(Mutex::new(inner)) }
    }

    /// Records an event about an object that has no namespace.
    pub fn record(&self, event: NewEvent) {
        self.record_in(None, event);
    }

    /// Records an event about an application or a replica. Without its `namespace`, no confined token sees it.
    pub fn record_in(&self, namespace: Option<Namespace>, event: NewEvent) {
        self.record_at(wall_now(), namespace, event, 1);
    }

    /// Records an event that happened `times` times.
    pub fn record_times(&self, event: NewEvent, times: u64) {
        self.record_at(wall_now(), None, event, times);
    }

    /// Stores the copy of another member's event, in place of an earlier copy.
    pub fn keep(&self, event: EventView) {
        let digest = digest(&event.member, &event.reason, &event.object, &event.message);
        let Store { events, file } = &mut self.inner.lock().main;
        file.push(&event);
        match events.newest(digest).filter(|same| same.first_at == event.first_at) {
            Some(same) => *same = event,
            None => events.push(digest, event),
        }
    }

    fn record_at(&self, now: WallTime, namespace: Option<Namespace>, new_event: NewEvent, times: u64) {
        let object =
            EventObject { kind: new_event.object_kind.to_owned(), name: new_event.object, namespace };
        let digest = digest(&self.member, new_event.reason, &object, &new_event.message);
        let is_routine = EventView::ROUTINE_REASONS.contains(&new_event.reason);
        let Inner { main, routine } = &mut *self.inner.lock();
        let Store { events, file } = if is_routine { routine } else { main };
        let is_repeat = events.newest(digest).is_some_and(|event| {
            event.reason == new_event.reason
                && event.object == object
                && event.message == new_event.message
                && now.0.saturating_sub(event.at.0) < REPEAT_MS
        });
        let repeated = if is_repeat { events.take(digest) } else { None };
        let count_before = repeated.as_ref().map_or(0, |event| event.count);
        let event = if let Some(mut event) = repeated {
            event.count += times;
            event.at = now;
            event
        } else {
            // Only the first occurrence goes to the process's log; repeats just increase the count.
            let namespace = object.namespace.as_ref().map(tracing::field::display);
            match new_event.kind {
                EventType::Normal if is_routine => {
                    tracing::debug!(reason = new_event.reason, namespace, object = %object, "{}", new_event.message);
                }
                EventType::Normal => {
                    tracing::info!(reason = new_event.reason, namespace, object = %object, "{}", new_event.message);
                }
                EventType::Warning => {
                    tracing::warn!(reason = new_event.reason, namespace, object = %object, "{}", new_event.message);
                }
            }
            EventView {
                at: now,
                kind: new_event.kind,
                reason: new_event.reason.to_owned(),
                object,
                member: self.member.to_string(),
                message: new_event.message,
                count: times,
                first_at: now,
            }
        };
        // Write only when the count reaches the next power of two, so a flood of repeats causes few disk
        // writes.
        if count_before == 0 || count_before.ilog2() != event.count.ilog2() {
            file.push(&event);
        }
        events.push(digest, event);
    }

    /// Returns this member's own events, oldest first.
    #[must_use]
    pub fn list(&self) -> Vec<EventView> {
        self.filtered(&|event| *event.member == *self.member)
    }

    /// Returns the matching events, also those that it keeps for other members, oldest first.
    #[must_use]
    pub fn select(&self, query: &EventQuery) -> Vec<EventView> {
        let mut events = self.filtered(&|event| query.matches(event));
        query.keep_newest(&mut events);
        events
    }

    fn filtered(&self, is_wanted: &dyn Fn(&EventView) -> bool) -> Vec<EventView> {
        let inner = self.inner.lock();
        let stores = [&inner.main, &inner.routine];
        let all =
            stores.into_iter().flat_map(|store| store.events.by_number.values()).map(|(_, event)| event);
        let mut events: Vec<EventView> = all.filter(|event| is_wanted(event)).cloned().collect();
        events.sort_by_key(|event| event.at);
        events
    }
}

fn digest(member: &str, reason: &str, object: &EventObject, message: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (member, reason, object, message).hash(&mut hasher);
    hasher.finish()
}

fn has_same_content(one: &EventView, other: &EventView) -> bool {
    (&one.reason, &one.object, &one.message) == (&other.reason, &other.object, &other.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_event(message: &str) -> NewEvent {
        NewEvent {
            kind: EventType::Warning,
            reason: "ActorFailed",
            object_kind: "Actor",
            object: "agent/mdm".into(),
            message: message.into(),
        }
    }

    #[test]
    fn routine_events_survive_a_restart_and_evict_no_other_event() {
        let folder = tempfile::tempdir().unwrap();
        let log = EventLog::open("hub", &folder.path().join("events.jsonl"));
        let record = |kind, reason, index: usize| {
            log.record(NewEvent {
                kind,
                reason,
                object_kind: "Replica",
                object: format!("web-{index}"),
                message: String::new(),
            });
        };
        record(EventType::Warning, "Unplaceable", 0);
        (0..=EVENTS_MAX).for_each(|index| record(EventType::Normal, "Accepted", index));
        let listed = log.list();
        assert_eq!((listed[0].reason.as_str(), listed.len()), ("Unplaceable", 1 + EVENTS_MAX));
        assert_eq!(EventLog::open("hub", &folder.path().join("events.jsonl")).list(), listed);
    }

    #[test]
    fn events_that_repeat_are_counted_and_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("events.jsonl");
        let log = EventLog::open("n1", &path);
        log.record_at(WallTime(1_000), None, new_event("a"), 1);
        log.record_at(WallTime(2_000), None, new_event("b"), 1);
        log.record_at(WallTime(3_000), None, new_event("a"), 1);
        // Too long after the last "a" to count as a repeat.
        log.record_at(WallTime(3_000 + REPEAT_MS), None, new_event("a"), 1);
        let seen = |log: &EventLog| -> Vec<(String, u64)> {
            log.list().into_iter().map(|event| (event.message, event.count)).collect()
        };
        let expected = [("b".to_owned(), 1), ("a".to_owned(), 2), ("a".to_owned(), 1)];
        assert_eq!(seen(&log), expected);
        let mut reopened = seen(&EventLog::open("n1", &path));
        reopened.sort();
        let mut expected = expected.to_vec();
        expected.sort();
        assert_eq!(reopened, expected);
    }

    #[test]
    fn same_event_in_two_namespaces_is_no_repeat() {
        let folder = tempfile::tempdir().unwrap();
        let log = EventLog::open("n1", &folder.path().join("events.jsonl"));
        for namespace in ["test", "prod"] {
            log.record_in(Namespace::new(namespace).ok(), new_event("a"));
        }
        assert_eq!(log.list().len(), 2);
    }

    #[test]
    fn kept_event_is_selected_once_after_a_restart_and_is_not_listed_as_an_own_one() {
        let folder = tempfile::tempdir().unwrap();
        let lead = EventLog::open("n1", &folder.path().join("lead.jsonl"));
        let path = folder.path().join("keeper.jsonl");
        let keeper = EventLog::open("n2", &path);
        for _ in 0..2 {
            lead.record(new_event("a"));
            keeper.keep(lead.list().remove(0));
        }
        for log in [keeper, EventLog::open("n2", &path)] {
            assert_eq!(log.select(&EventQuery::default()), lead.list());
            assert!(log.list().is_empty());
        }
    }

    #[test]
    fn evicted_event_starts_a_new_count_when_it_recurs() {
        let folder = tempfile::tempdir().unwrap();
        let log = EventLog::open("n1", &folder.path().join("events.jsonl"));
        for number in 0..=EVENTS_MAX {
            log.record_at(WallTime(1), None, new_event(&number.to_string()), 1);
        }
        // One event too many has evicted "0", while "2" is still there.
        for again in ["0", "2"] {
            log.record_at(WallTime(2), None, new_event(again), 1);
        }
        let list = log.list();
        assert_eq!(list.len(), EVENTS_MAX);
        let newest: Vec<_> = list.iter().rev().take(2).map(|e| (e.message.as_str(), e.count)).collect();
        assert_eq!(newest, [("2", 2), ("0", 1)]);
    }
}
