//! An agent's reports about an application's Kubernetes objects: events, and the objects that it cannot write.

use std::collections::{BTreeMap, BTreeSet};

use codeco_actors::netma::channels::Health;
use codeco_fabric::evidence::NewEvent;
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::workload::Workload;

use super::Shared;

/// Maximum number of remembered warnings.
const WARNINGS_MAX: usize = 1_024;

/// For each application, the first object that is not as its manifest says, with the cause.
pub(super) type Unsynced = BTreeMap<(Namespace, AppName), String>;

/// The leader's loops that find such objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reporter {
    Drift,
    Services,
}

/// The warnings that were given already, so that each round does not repeat them.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    given: BTreeSet<String>,
    /// The objects that the present round could not write.
    unsynced: Unsynced,
}

impl Warnings {
    /// Returns `true` for a warning that was not given before.
    pub(super) fn is_new(&mut self, warning: String) -> bool {
        if self.given.len() >= WARNINGS_MAX {
            self.given.clear();
        }
        self.given.insert(warning)
    }

    /// Records an event about an application, once.
    pub(super) fn record(
        &mut self,
        shared: &Shared,
        about: (&Namespace, &AppName),
        reason: &'static str,
        message: String,
    ) {
        self.record_for_version(shared, about, (0, 0), reason, message);
    }

    /// Records an event once for each version of an application, which is a number of its life and its generation.
    /// A hub copies only the events that are newer than a change.
    pub(super) fn record_for_version(
        &mut self,
        shared: &Shared,
        (namespace, app): (&Namespace, &AppName),
        (life, generation): (u64, u64),
        reason: &'static str,
        message: String,
    ) {
        if self.is_new(format!("{namespace}/{app} {life} {generation}: {message}")) {
            shared.record_warning((namespace, app), reason, message);
        }
    }

    /// Notes that an object of an application is not as its manifest says.
    pub(super) fn note_unsynced(&mut self, (namespace, app): (&Namespace, &AppName), cause: &str) {
        self.unsynced.entry((namespace.clone(), app.clone())).or_insert_with(|| cause.to_owned());
    }

    /// Returns the notes since the last call.
    pub(super) fn take_unsynced(&mut self) -> Unsynced {
        std::mem::take(&mut self.unsynced)
    }
}

impl Shared {
    fn record_warning(
        &self,
        (namespace, app): (&Namespace, &AppName),
        reason: &'static str,
        message: String,
    ) {
        let Some(member) = self.member.get() else { return };
        tracing::warn!(%namespace, %app, "{message}");
        let event = NewEvent {
            kind: EventType::Warning,
            reason,
            object_kind: "App",
            object: app.to_string(),
            message,
        };
        member.events.record_in(Some(namespace.clone()), event);
    }

    /// Records an event once for each version of a workload on this node.
    pub(super) fn warn_once(&self, workload: &Workload, reason: &'static str, message: String) {
        let spec = &workload.spec;
        let version = (workload.token.epoch.number, spec.generation);
        self.warnings.lock().record_for_version(self, (&spec.namespace, &spec.app), version, reason, message);
    }

    pub(super) fn report_restored(&self, about: (&Namespace, &AppName), object: &str) {
        let message =
            format!("{object} was changed in its cluster and is restored; change the manifest instead");
        self.record_warning(about, "ObjectRestored", message);
    }

    /// Replaces one loop's part of the condition `ObjectsSynced`.
    pub(super) fn publish_unsynced(&self, reporter: Reporter, unsynced: Unsynced) {
        let Some(member) = self.member.get() else { return };
        let mut known = self.unsynced.lock();
        known.insert(reporter, unsynced);
        let all = known.values().flatten().map(|(app, why)| (app.clone(), why.clone()));
        Health::of(member).set_unsynced_objects(&all.collect());
    }
}
