//! Exclusive sources as resources of a node: each has at most one copy here, whatever a lead orders (I1).
//!
//! They are counted by the specifications of the committed copies, not as extended resources. So their number is not
//! limited, no record or message changes its form, and no runtime is asked for a resource that it does not know.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::workload::WorkloadSpec;

use super::Ledger;
use crate::rules::Rule;

impl Ledger {
    /// Returns the reason why a copy with this specification may not be committed, if its sources give one.
    pub(super) fn source_shortage(&self, replica: &ReplicaId, spec: &WorkloadSpec) -> Option<String> {
        let wanted = spec.bound_sources();
        if wanted.is_empty() || !Rule::NodeKeepsSourceExclusive.is_enabled() {
            return None;
        }
        let others = self.entries.iter().filter(|(other, entry)| *other != replica && entry.is_occupying());
        let mut held =
            others.filter_map(|(_, entry)| entry.spec.as_ref()).flat_map(WorkloadSpec::bound_sources);
        let taken = held.find(|held| wanted.iter().any(|source| source.excludes(held)))?;
        Some(format!("{}/{} is held by another copy", taken.class, taken.id))
    }
}
