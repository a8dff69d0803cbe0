//! The fields by which a home and a lead agree on the *range*: the mandates of a scaled service that the lead holds.

use std::collections::BTreeMap;

use super::Scaling;
use crate::extension::{Content, numbers};
use crate::ids::ReplicaId;
use crate::workload::WorkloadSpec;

/// The part that a replica has in the range of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Role {
    /// It is within the minimum, and is never parked.
    Floor = 0,
    /// The minimum is zero. This replica is parked last, and runs each new version first.
    First = 1,
    /// It runs only while the load needs it.
    Spare = 2,
}

/// Field of an offer: the terms under which the lead may park the replica. A lead that skips it runs the replica.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeTerms {
    /// The generation of the application that has these terms. Offers may overtake each other.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The limits and the signal.
    #[prost(message, required, tag = "2")]
    pub scaling: Scaling,
    /// The [`Role`]. That of a later version counts as `Floor`.
    #[prost(enumeration = "Role", tag = "3")]
    pub role: i32,
    /// True if a lead that does not have the mandate yet is to take it as parked.
    #[prost(bool, tag = "4")]
    pub arrives_parked: bool,
    /// True if the offered workload has served in the lead's cluster, so that a parked spare may take it.
    #[prost(bool, tag = "5")]
    pub is_workload_proven: bool,
    /// True while a staged rollout watches this cluster's new copies. The last one is then not parked, because a
    /// version cannot crash while it does not run.
    #[prost(bool, tag = "6")]
    pub is_soaking: bool,
}

impl Content for RangeTerms {
    const NUMBER: u16 = numbers::RANGE_TERMS;
}

/// Field of a specification in the lead's record `Mandated`, which voters of 0.2.0 can store.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeState {
    /// The latest terms.
    #[prost(message, required, tag = "1")]
    pub terms: RangeTerms,
    /// True if the replica is to have no copy.
    #[prost(bool, tag = "2")]
    pub is_parked: bool,
    /// The generation with which the replica was last parked or woken, or zero. That one is known to have served.
    #[prost(uint64, tag = "3")]
    pub proven_generation: u64,
}

impl Content for RangeState {
    const NUMBER: u16 = numbers::RANGE_STATE;
}

/// Field of `Accepted`, for a mandate that has terms.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RangeReport {
    /// The version of the lead's terms.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// True if the replica is parked. The report's phase is then `Finished`: the copy has ended, and needs no successor.
    #[prost(bool, tag = "2")]
    pub is_parked: bool,
    /// True if a copy with data has served. The home may have missed its whole life.
    #[prost(bool, tag = "3")]
    pub has_data: bool,
    /// True if the cluster's load needs more replicas than its range has. One mandate of the range says so.
    #[prost(bool, tag = "4")]
    pub asks_for_spares: bool,
}

impl Content for RangeReport {
    const NUMBER: u16 = numbers::RANGE_REPORT;
}

/// Field of `BidRequest`: the replicas that would arrive parked. They need no room, so none is made for them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Spares {
    #[prost(btree_map = "string, message", tag = "1")]
    by_service: BTreeMap<String, Indices>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Indices {
    #[prost(uint32, repeated, tag = "1")]
    list: Vec<u32>,
}

impl Content for Spares {
    const NUMBER: u16 = numbers::SPARES;
}

impl Spares {
    /// Lists these replicas.
    pub fn of<'a>(replicas: impl IntoIterator<Item = &'a ReplicaId>) -> Self {
        let mut spares = Self::default();
        for replica in replicas {
            spares.by_service.entry(replica.service.to_string()).or_default().list.push(replica.index);
        }
        spares
    }

    /// Returns `true` if no replica is listed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_service.is_empty()
    }

    /// Returns `true` if a replica of the request's application is listed.
    #[must_use]
    pub fn names(&self, replica: &ReplicaId) -> bool {
        self.by_service
            .get(replica.service.as_str())
            .is_some_and(|indices| indices.list.contains(&replica.index))
    }
}

impl WorkloadSpec {
    /// Puts a mandate's part in its range into the specification of its record.
    pub fn set_range_state(&mut self, state: Option<&RangeState>) {
        self.extensions.remove(numbers::RANGE_STATE);
        if let Some(state) = state {
            // No version gives a specification so many extensions that there is no room for this one.
            let _ = self.extensions.set(state);
        }
    }

    /// Takes that part out again.
    pub fn take_range_state(&mut self) -> Option<RangeState> {
        let state = self.extensions.get().ok().flatten();
        self.extensions.remove(numbers::RANGE_STATE);
        state
    }
}
