//! Services with one replica for each source. The home *ties* a replica's index to the source's id. Unlike a pin, a
//! tie names no place: the replica is placed and moved like a counted one, with its first need narrowed to that id.
//!
//! A source that loses its replica keeps the index with an *idle* tie, as a place does (`pins.rs`).
//! `source_census.rs` decides who gets and loses a replica.

use codeco_protocol::api::Each;
use codeco_protocol::extension::{Extension, Extensions, numbers};
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::sources::{ServedSource, SourcePin, SourceTie};
use codeco_protocol::token::MandateId;
use codeco_protocol::workload::WorkloadSpec;

use super::data::DataCluster;
use super::source_census::Standing;
use super::{App, Home, HomeOutput, HomeRecord, HomeReplica, ServiceSpec};
use crate::extensions::ExtensionChange;

type Key = (ServiceName, u32);

/// A replica's tie, and what this life of the home has seen of its source.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TiedSource {
    pub(super) tie: SourceTie,
    pub(super) standing: Standing,
}

/// Returns the change that sets a replica's tie, or removes it.
pub(super) fn tie_change((service, index): &Key, tie: Option<&SourceTie>) -> ExtensionChange {
    let key = format!("{service}/{index}");
    match tie {
        Some(tie) => ExtensionChange::Set { key, extension: Extension::of(tie) },
        None => ExtensionChange::Remove { key, number: numbers::SOURCE_TIE },
    }
}

/// Returns the record that takes a replica from its source, which keeps the index.
pub(super) fn idle_record(app: AppUid, key: &Key, tie: &SourceTie) -> HomeRecord {
    let idle = SourceTie { is_idle: true, ..tie.clone() };
    HomeRecord::Extended { app: Some(app), change: tie_change(key, Some(&idle)) }
}

fn parse_key(text: &str) -> Option<Key> {
    let (service, index) = text.split_once('/')?;
    Some((ServiceName::new(service).ok()?, index.parse().ok()?))
}

impl ServiceSpec {
    /// Returns `true` if the service has `each: source`.
    pub(super) fn is_per_source(&self) -> bool {
        self.spec.each() == Some(Each::Source)
    }
}

impl HomeReplica {
    /// Returns the tie of the source that owns this index, whether or not it is idle.
    pub(super) fn tie(&self) -> Option<&SourceTie> {
        self.source.as_ref().map(|source| &source.tie)
    }

    /// Returns the tie of the source for which this replica is wanted.
    pub(super) fn active_tie(&self) -> Option<&SourceTie> {
        self.tie().filter(|tie| !tie.is_idle)
    }

    fn set_tie(&mut self, tie: SourceTie) {
        let is_same =
            self.tie().is_some_and(|earlier| (&earlier.class, &earlier.id) == (&tie.class, &tie.id));
        if !is_same && self.next_mandate > 0 {
            // The index gets another source, so drop what is left from the previous one.
            self.finished = None;
            self.failed = None;
            self.checkpoint = None;
            self.schedule_reached = None;
            self.run_progress = None;
            self.data = DataCluster::Nowhere;
            self.declined.clear();
        }
        self.waiting = None;
        self.reported_waiting = None;
        self.source = Some(Box::new(TiedSource { tie, standing: Standing::default() }));
    }
}

impl App {
    /// Applies a change of the application's extensions, and acts on it if it concerns a tie or a last good version.
    pub(super) fn replay_extension(&mut self, change: &ExtensionChange) {
        self.extensions.apply(change);
        match change {
            ExtensionChange::Set { key, extension } => {
                if let (Some(key), Ok(Some(tie))) = (parse_key(key), extension.get()) {
                    self.replicas.get_or_default(key).set_tie(tie);
                } else if let Some(good) = super::last_good::LastGood::decode(extension) {
                    self.last_good.insert(key.clone(), good);
                }
            }
            ExtensionChange::Remove { key, number: numbers::SOURCE_TIE } => {
                if let Some(entry) = parse_key(key).and_then(|key| self.replicas.get_mut(&key)) {
                    entry.source = None;
                }
            }
            ExtensionChange::Remove { key, number: numbers::LAST_GOOD_VERSION } => {
                self.last_good.remove(key);
            }
            ExtensionChange::Remove { .. } => {}
        }
    }

    /// Returns the id of a replica's next assignment. A source that lost its index in a change of `each` starts above
    /// all such indices, so that its fencing token does not fall. A new pinned replica starts at the service's highest
    /// id, which is enough because the tokens of one cluster's leaders rise within an id.
    pub(super) fn next_mandate_id(&self, key: &Key) -> MandateId {
        let next = match self.replicas.get(key) {
            Some(entry) if entry.next_mandate == 0 && entry.source.is_some() => {
                let untied = self.entries(&key.0).filter(|(_, other)| other.source.is_none());
                untied.map(|(_, other)| other.next_mandate).max()
            }
            // The first generation has had no other `each`, so a large first rollout skips this scan.
            Some(entry) if entry.next_mandate == 0 && entry.pin.is_some() && self.generation > 1 => {
                self.entries(&key.0).map(|(_, other)| other.next_mandate.saturating_sub(1)).max()
            }
            entry => entry.map(|entry| entry.next_mandate),
        };
        MandateId(next.unwrap_or(0).max(1))
    }

    pub(super) fn has_source_ties(&self) -> bool {
        self.replicas.values().any(|entry| entry.source.is_some())
    }

    /// Returns the source of a replica of a service with `each: source`. A job may end its run after its source has
    /// lost the replica, so an idle tie counts.
    #[must_use]
    pub fn source_of(&self, key: &(ServiceName, u32)) -> Option<&SourceTie> {
        let tie = self.replicas.get(key)?.tie()?;
        self.service(&key.0)?.is_per_source().then_some(tie)
    }

    /// Narrows the specification of an offer to the replica's own source, if it has one.
    pub(super) fn pin_to_source(&self, key: &Key, spec: &mut WorkloadSpec) {
        if let Some(tie) = self.source_of(key) {
            // A specification has far fewer fields than a list can hold.
            let _ = spec.extensions.set(&SourcePin { id: tie.id.clone() });
        }
    }

    /// Returns the reason why a replica waits, if one of the `leaving` copies may read its source. Only a copy from
    /// before the service had `each: source` can.
    pub(super) fn taken_source_reason<'a>(
        &self,
        key: &Key,
        mut leaving: impl Iterator<Item = &'a Key>,
    ) -> Option<String> {
        self.source_of(key)?;
        let (service, index) = leaving.find(|other| other.0 == key.0 && self.source_of(other).is_none())?;
        Some(format!(
            "waits until {service}-{index}, an earlier replica that may have its source, has stopped"
        ))
    }
}

impl Home {
    /// Recalls a copy that its lead reports with another source than its replica's. An offer of the same generation
    /// would not replace it. That happens after a restore or an adoption from a backup that lacked the tie.
    pub(super) fn recall_if_serving_another(
        &mut self,
        cluster: &ClusterName,
        mandate: MandateId,
        replica: &ReplicaId,
        fields: &Extensions,
        out: &mut Vec<HomeOutput>,
    ) {
        let Ok(Some(ServedSource { id })) = fields.get() else { return };
        let Some(app) = self.app(replica.app).filter(|app| !app.is_awaiting_keepers()) else { return };
        let key = (replica.service.clone(), replica.index);
        let held = app.replicas.get(&key).and_then(|entry| entry.mandate.as_ref());
        let is_current =
            held.is_some_and(|held| held.id == mandate && held.cluster == *cluster && !held.recalling);
        if is_current && app.source_of(&key).is_some_and(|tie| tie.id != id) {
            self.record(HomeRecord::Recalling { replica: replica.clone(), mandate }, out);
        }
    }
}
