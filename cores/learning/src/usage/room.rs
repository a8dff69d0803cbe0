//! A node's capacity and copies, as its learner needs them from the ledger.

use std::collections::BTreeMap;

use codeco_placement::ledger::Ledger;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::usage::{Admission, Limits, ServiceKey, Use, Version};
use codeco_protocol::workload::WorkloadSpec;

/// A copy that the node is to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldCopy {
    /// Its token.
    pub token: Token,
    /// Its service.
    pub key: ServiceKey,
    /// The version that it runs.
    pub version: Version,
    /// Its owner's consent.
    pub admission: Admission,
    /// Its owner's request.
    pub request: Use,
    /// The node's promise to it.
    pub promise: Use,
    /// Its limits.
    pub limits: Limits,
    /// True if it is starting or ready. The ledger changes no other copy's promise.
    pub is_running: bool,
    /// True if it was asked to stop. It keeps its memory for its grace period, so it may still have to be evicted.
    pub is_stopping: bool,
}

impl HeldCopy {
    /// Describes a running copy.
    #[must_use]
    pub fn of(replica: &ReplicaId, token: Token, spec: &WorkloadSpec) -> Self {
        Self {
            token,
            key: ServiceKey::of(spec, &replica.service),
            version: Version::of(spec),
            admission: spec.admission(),
            request: Use::of(&spec.requested()),
            promise: Use::of(&spec.resources),
            limits: Limits::of(spec),
            is_running: true,
            is_stopping: false,
        }
    }

    /// Returns `true` if it is promised less than it requests.
    #[must_use]
    pub fn is_trimmed(&self) -> bool {
        self.promise != self.request
    }
}

/// A node's resources and their holders.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Room {
    /// The node's capacity.
    pub capacity: Use,
    /// The part that is set aside for workloads that CODECO does not manage.
    pub foreign: Use,
    /// The part that is promised to nobody.
    pub free: Use,
    /// The committed copies that have not ended.
    pub copies: BTreeMap<ReplicaId, HeldCopy>,
}

impl Room {
    /// Reads the ledger. It decodes only the specifications that it does not know yet.
    pub fn update(&mut self, ledger: &Ledger) {
        self.capacity = Use::of(ledger.capacity());
        self.foreign = Use::of(ledger.foreign());
        self.free = Use::of(&ledger.free());
        let mut known = std::mem::take(&mut self.copies);
        for (replica, entry) in ledger.entries().filter(|(_, entry)| entry.run != RunPhase::Finished) {
            let Some((token, phase @ (HeldPhase::Committed | HeldPhase::Stopping))) = entry.slot.held else {
                continue;
            };
            let Some(spec) = &entry.spec else { continue };
            let is_same = |copy: &HeldCopy| copy.token == token && copy.version.generation == spec.generation;
            let mut copy =
                known.remove(replica).filter(is_same).unwrap_or_else(|| HeldCopy::of(replica, token, spec));
            copy.promise = Use::of(&spec.resources);
            copy.is_stopping = phase == HeldPhase::Stopping;
            copy.is_running = !copy.is_stopping && matches!(entry.run, RunPhase::Starting | RunPhase::Ready);
            self.copies.insert(replica.clone(), copy);
        }
    }

    /// Returns `true` if some copy is promised less than it requests.
    #[must_use]
    pub fn has_trimmed(&self) -> bool {
        self.copies.values().any(HeldCopy::is_trimmed)
    }
}
