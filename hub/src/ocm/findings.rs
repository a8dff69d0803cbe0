//! The results of the add-on's last round, for `codeco doctor`, metrics and events.

use std::sync::Arc;

use codeco_actors::acm::doctor::set_addon_checks;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Member, Metric};
use codeco_protocol::api::{CheckView, EventType, Verdict};
use parking_lot::Mutex;

/// The checks and metrics of a hub's add-on. A hub without it has none.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    checks: Mutex<Vec<CheckView>>,
    metrics: Mutex<Vec<Metric>>,
    /// The events of the last round.
    announced: Mutex<Vec<(&'static str, String)>>,
}

impl Findings {
    pub(crate) fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    pub(crate) fn metrics(&self) -> Vec<Metric> {
        self.metrics.lock().clone()
    }

    /// Makes the checks a part of `codeco doctor`.
    pub(super) fn offer_checks(member: &Member) {
        let findings = Self::of(member);
        set_addon_checks(member, move || findings.checks.lock().clone());
    }

    /// Replaces the findings, and records the events of those that are new.
    pub(super) fn publish(member: &Member, findings: Vec<Finding>, metrics: Vec<Metric>) {
        let own = Self::of(member);
        let before = std::mem::take(&mut *own.announced.lock());
        let events: Vec<_> = findings.iter().filter_map(|finding| finding.event.clone()).collect();
        for (reason, message) in events.iter().filter(|event| !before.contains(event)).cloned() {
            let object = member.name.clone();
            member.events.record(NewEvent {
                kind: EventType::Warning,
                reason,
                object_kind: "Member",
                object,
                message,
            });
        }
        *own.announced.lock() = events;
        *own.checks.lock() = findings.into_iter().map(|finding| finding.check).collect();
        *own.metrics.lock() = metrics;
    }
}

/// A check, and the event that its result calls for.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) check: CheckView,
    /// Reason and message of a warning. It is recorded when it first appears.
    pub(super) event: Option<(&'static str, String)>,
}

impl Finding {
    /// Returns a finding whose event has the check's own words.
    pub(super) fn announced(reason: &'static str, check: CheckView) -> Self {
        let next = check.next.as_ref().map_or_default(|next| format!("; {next}"));
        Self { event: Some((reason, format!("{}{next}", check.found))), check }
    }

    /// Returns the finding of a part of the add-on's work that has failed.
    pub(super) fn failure(problem: String) -> Self {
        let check = CheckView::new("add-on", Verdict::Warning, "looked at its last round", problem.clone())
            .with_fix("fix the cause; the hub keeps trying");
        Self { check, event: Some(("AddonFailed", problem)) }
    }
}
