//! An object and the state of its reconciliation.

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::api::Quantity as _;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use kube::api::DynamicObject;
use serde_json::Value;

use super::events::Announced;
use super::judge::{Judge, Terms};
use super::objects::revision;
use super::sources::Watched;
use super::status::AppStatus;

/// Shortest and longest pause between two reads of the fleet's warnings. Between them, it is half of the time waited.
const WARNINGS_PAUSE_MIN: Micros = Micros::from_secs(2);
const WARNINGS_PAUSE_MAX: Micros = Micros::from_secs(300);
/// Time from the end of a wait to its review. A lead may write a Service after the pods have become ready.
const REVIEW_DELAY: Micros = Micros::from_secs(5);

/// The result of applying an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The fleet has the spec as this generation of its own; 0 if another member is the home.
    Taken(u64),
    /// The object's status says that the fleet took the spec before this controller started.
    TakenEarlier,
    Refused(String),
    /// The home gave no answer, for this reason.
    Unanswered(String),
}

/// The last apply of an object.
#[derive(Debug, Clone)]
pub(super) struct Attempt {
    pub(super) revision: String,
    pub(super) outcome: Outcome,
    pub(super) at: BootTime,
    /// Time of the next apply, unless the outcome is final.
    pub(super) retry_at: Option<BootTime>,
}

/// The wait for an application to become ready.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) judge: Judge,
    began: BootTime,
    /// The start by the clock that events have.
    pub(super) since: WallTime,
    warnings_read_at: BootTime,
}

impl Wait {
    pub(super) fn begin() -> Self {
        let now = boot_now();
        Self { judge: Judge::new(now), began: now, since: wall_now(), warnings_read_at: now }
    }

    /// Returns `true` if the fleet's warnings are to be read. That asks nodes, so it grows rare in a long wait.
    pub(super) fn are_warnings_due(&self, now: BootTime) -> bool {
        let pause = Micros(self.warnings_read_at.since(self.began).0 / 2);
        now.since(self.warnings_read_at) >= pause.clamp(WARNINGS_PAUSE_MIN, WARNINGS_PAUSE_MAX)
    }

    pub(super) fn note_warnings_read(&mut self, now: BootTime) {
        self.warnings_read_at = now;
    }
}

/// One more read of the fleet's warnings after a wait, for those about objects.
#[derive(Debug)]
pub(super) struct Review {
    /// The start of the wait.
    pub(super) since: WallTime,
    ended_at: Option<BootTime>,
}

impl Review {
    pub(super) fn of(wait: &Wait) -> Self {
        Self { since: wait.since, ended_at: None }
    }

    /// Returns `true` if the read is due. The first call marks the end of the wait.
    pub(super) fn comes_due(&mut self, now: BootTime) -> bool {
        now.since(*self.ended_at.get_or_insert(now)) >= REVIEW_DELAY
    }
}

pub(super) struct TrackedObject {
    pub(super) object: DynamicObject,
    pub(super) attempt: Option<Attempt>,
    /// The objects that travel with the application, as the last apply has read them.
    pub(super) sources: Watched,
    pub(super) wait: Wait,
    pub(super) review: Option<Review>,
    pub(super) announced: Announced,
    /// The status last written to the object.
    pub(super) written_status: Option<AppStatus>,
    /// Time of the last status write.
    pub(super) written_at: BootTime,
}

fn status_of(object: &DynamicObject) -> Option<AppStatus> {
    serde_json::from_value(object.data.get("status")?.clone()).ok()
}

impl TrackedObject {
    /// A status that another hub, or an earlier life of this one, has written counts as already written.
    pub(super) fn new(object: DynamicObject) -> Self {
        let written_status = status_of(&object);
        Self {
            announced: Announced::after(written_status.as_ref()),
            written_status,
            object,
            attempt: None,
            sources: Watched::default(),
            wait: Wait::begin(),
            review: None,
            written_at: BootTime(0),
        }
    }

    /// Takes a new state of an object that another hub serves.
    pub(super) fn with_foreign(self, object: DynamicObject) -> Self {
        Self { wait: self.wait, written_at: self.written_at, ..Self::new(object) }
    }

    pub(super) fn generation(&self) -> i64 {
        self.object.metadata.generation.unwrap_or_default()
    }

    /// Returns `true` if the object's status says that the fleet has taken its spec.
    pub(super) fn was_accepted(&self) -> bool {
        self.written_status.as_ref().is_some_and(|status| status.accepts(self.generation()))
    }

    /// Returns the last apply, unless the object has changed since.
    pub(super) fn current_attempt(&self) -> Option<&Attempt> {
        self.attempt.as_ref().filter(|attempt| attempt.revision == revision(&self.object))
    }

    /// Returns `true` if the object must be applied to the fleet now.
    pub(super) fn is_due(&self, now: BootTime) -> bool {
        self.current_attempt().is_none_or(|attempt| attempt.retry_at.is_some_and(|at| at <= now))
            || self.sources.is_outdated(now)
    }

    pub(super) fn note_attempt(&mut self, outcome: Outcome, retry_after: Option<Micros>) {
        let at = boot_now();
        let retry_at = retry_after.map(|pause| at + pause);
        self.attempt = Some(Attempt { revision: revision(&self.object), outcome, at, retry_at });
    }

    pub(super) fn begin_wait(&mut self, wait: Wait) {
        self.wait = wait;
        self.announced.begin_change();
    }

    /// Reads the terms from the object's JSON, which costs less than parsing the manifest in every round.
    pub(super) fn terms(&self) -> Terms {
        let placement = &self.object.data["spec"]["placement"];
        let has = |field: &str| {
            let of_services = placement["services"].as_object().into_iter().flat_map(|all| all.values());
            let is_set = |rules: &Value| rules[field].as_str().is_some_and(|text| !text.is_empty());
            of_services.chain([placement]).any(is_set)
        };
        let deadline = placement["rollout"]["progressDeadline"].as_str();
        Terms {
            progress_deadline: deadline.and_then(|text| Micros::parse_quantity(text).ok()),
            may_start_late: has("startWithin"),
            may_be_delivered: has("ocmPlacement"),
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt as _;

    use super::*;
    use crate::kubernetes::objects::{REAPPLY, resource};

    #[test]
    fn only_a_temporary_refusal_is_retried() {
        let pause = Micros::from_secs(5);
        let refused = |retry_after| {
            let mut tracked = TrackedObject::new(DynamicObject::new("web", &resource()));
            tracked.note_attempt(Outcome::Refused("no".to_owned()), retry_after);
            let at = tracked.current_attempt().unwrap().at;
            (tracked, at)
        };
        let (passing, at) = refused(Some(pause));
        assert!(!passing.is_due(at) && passing.is_due(at + pause));

        let (mut changed, at) = refused(None);
        assert!(!changed.is_due(at + pause));
        changed.object.metadata.generation = Some(2);
        assert!(changed.is_due(at));

        let (mut annotated, at) = refused(None);
        annotated.object.annotations_mut().insert(REAPPLY.to_owned(), "now".to_owned());
        assert!(annotated.is_due(at));
    }
}
