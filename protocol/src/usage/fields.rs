//! The fields of control messages that carry promises and profiles.

use std::collections::BTreeMap;

use super::{Admission, Program, UsageProfile, Use};
use crate::api::AdmitBy;
use crate::extension::{Content, numbers};
use crate::units::{Bytes, MilliCpu};
use crate::workload::WorkloadSpec;

/// A [`Use`] in an extension.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Amount {
    #[prost(uint64, tag = "1")]
    millicores: u64,
    #[prost(uint64, tag = "2")]
    bytes: u64,
}

impl From<Use> for Amount {
    fn from(amount: Use) -> Self {
        Self { millicores: amount.cpu.0, bytes: amount.memory.0 }
    }
}

impl From<Amount> for Use {
    fn from(amount: Amount) -> Self {
        Self { cpu: MilliCpu(amount.millicores), memory: Bytes(amount.bytes) }
    }
}

/// The field of a lease request with the promises that a node may change by itself. It travels with the node's
/// facts, whose free resources it explains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Promises {
    /// True if the node measures its copies and protects their neighbours, so that it may get trimmed ones.
    #[prost(bool, tag = "1")]
    pub may_trim: bool,
    /// The copies that are admitted by use.
    #[prost(message, repeated, tag = "2")]
    pub copies: Vec<CopyPromise>,
}

impl Content for Promises {
    const NUMBER: u16 = numbers::PROMISES;
}

/// A node's promise to one copy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CopyPromise {
    /// Position of the copy in the request's list of held replicas.
    #[prost(uint32, tag = "1")]
    pub position: u32,
    /// The promise.
    #[prost(message, required, tag = "2")]
    pub promised: Amount,
    /// The copy's need, if it has outgrown the node and should move.
    #[prost(message, optional, tag = "3")]
    pub needs: Option<Amount>,
}

/// The field of a bid request with the consent and the profiles of its services.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BidUsage {
    /// By the name of the service; those with neither are left out.
    #[prost(btree_map = "string, message", tag = "1")]
    pub by_service: BTreeMap<String, ServiceUsage>,
}

impl BidUsage {
    /// Returns only the consent and the programs.
    #[must_use]
    pub fn without_profiles(mut self) -> Self {
        self.by_service.values_mut().for_each(|usage| usage.profile = None);
        self
    }
}

impl Content for BidUsage {
    const NUMBER: u16 = numbers::BID_USAGE;
}

/// The consent and the profile by which a lead bids for a service.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ServiceUsage {
    #[prost(bool, tag = "1")]
    cpu_by_use: bool,
    #[prost(bool, tag = "2")]
    memory_by_use: bool,
    #[prost(fixed64, tag = "3")]
    program: u64,
    #[prost(bytes = "vec", optional, tag = "4")]
    profile: Option<Vec<u8>>,
}

impl ServiceUsage {
    /// Describes the service of `spec`. `profile` is what its home knows from all sites.
    #[must_use]
    pub fn new(spec: &WorkloadSpec, profile: Option<&UsageProfile>) -> Self {
        let admission = spec.admission();
        Self {
            cpu_by_use: admission.cpu == AdmitBy::Use,
            memory_by_use: admission.memory == AdmitBy::Use,
            program: spec.program().0,
            profile: profile.map(UsageProfile::to_bytes),
        }
    }

    /// The owner's consent.
    #[must_use]
    pub fn admission(&self) -> Admission {
        Admission { cpu: AdmitBy::use_if(self.cpu_by_use), memory: AdmitBy::use_if(self.memory_by_use) }
    }

    /// The program that the replicas are to run.
    #[must_use]
    pub fn program(&self) -> Program {
        Program(self.program)
    }

    /// The profile, if there is one that can be decoded.
    #[must_use]
    pub fn joined_profile(&self) -> Option<UsageProfile> {
        UsageProfile::from_bytes(self.profile.as_ref()?).ok()
    }
}
