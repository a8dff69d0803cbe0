//! The real use of services: the profiles that learners keep, and the consent to be admitted by them.
//!
//! | file | concept |
//! |---|---|
//! | `hour` | the hours in which profiles count |
//! | `reading` | what a runtime measures of one copy |
//! | `profile` | a service's measured peaks, as members store, exchange and join them |
//! | `week` | the use that a profile predicts for each hour of the week |
//! | `admission` | the owner's consent, and promises below the request |
//! | `batch` | profiles as learners exchange and store them |
//! | `report` | a node's answer about the live use of its copies |
//! | `fields` | the fields that carry all this in control messages |

mod admission;
mod batch;
mod fields;
mod hour;
mod peak;
mod profile;
mod reading;
mod report;
#[cfg(test)]
mod tests;
mod week;

use std::fmt;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AppName, Namespace, ServiceName};
use crate::resources::Resources;
use crate::splitmix::mix;
use crate::units::{Bytes, MilliCpu};
use crate::workload::WorkloadSpec;

pub use admission::Admission;
pub use batch::{InvalidBatch, ProfileBatch, Wanted};
pub use fields::{Amount, BidUsage, CopyPromise, Promises, ServiceUsage};
pub use hour::{DAY_HOURS, HOUR_MS, HOUR_MS_DEFAULT, Hour, HourOfWeek, WEEK_HOURS};
pub use profile::{InvalidProfile, JoinError, UsageProfile, Version};
pub use reading::Reading;
pub use report::{CopyUsage, Limits, Measured, UsageReport};
pub use week::{Maturity, Week};

/// Bytes in a mebibyte, the unit in which profiles count memory.
pub const MIB: u64 = 1 << 20;

/// An amount of the two resources that are measured.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Encode, Decode, Serialize, Deserialize, JsonSchema,
)]
pub struct Use {
    /// CPU, in millicores.
    pub cpu: MilliCpu,
    /// Memory, in bytes.
    pub memory: Bytes,
}

impl Use {
    /// Returns the CPU and memory of `resources`.
    #[must_use]
    pub fn of(resources: &Resources) -> Self {
        Self { cpu: resources.cpu, memory: resources.memory }
    }

    /// Returns `resources` with this CPU and memory.
    #[must_use]
    pub fn within(self, resources: &Resources) -> Resources {
        Resources { cpu: self.cpu, memory: self.memory, extended: resources.extended.clone() }
    }

    /// Returns the larger amount of each resource.
    #[must_use]
    pub fn max_each(self, other: Self) -> Self {
        Self { cpu: self.cpu.max(other.cpu), memory: self.memory.max(other.memory) }
    }

    /// Returns the smaller amount of each resource.
    #[must_use]
    pub fn min_each(self, other: Self) -> Self {
        Self { cpu: self.cpu.min(other.cpu), memory: self.memory.min(other.memory) }
    }

    /// Returns the amounts by which this exceeds `other`; zero where it does not.
    #[must_use]
    pub fn beyond(self, other: Self) -> Self {
        Self { cpu: self.cpu.saturating_sub(other.cpu), memory: self.memory.saturating_sub(other.memory) }
    }

    /// Returns this share of each amount, rounded up.
    #[must_use]
    pub fn percent(self, percent: u64) -> Self {
        let scaled = |amount: u64| amount.saturating_mul(percent).div_ceil(100);
        Self { cpu: MilliCpu(scaled(self.cpu.0)), memory: Bytes(scaled(self.memory.0)) }
    }
}

/// The name under which a service's use is learned. It has no uid, so that a profile outlasts the deletion of its
/// application, and can come from a monitoring system.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct ServiceKey {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// Name of the application.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
}

impl ServiceKey {
    /// Returns the key of `service`, whose workload is `spec`.
    #[must_use]
    pub fn of(spec: &WorkloadSpec, service: &ServiceName) -> Self {
        Self { namespace: spec.namespace.clone(), app: spec.app.clone(), service: service.clone() }
    }
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.namespace, self.app, self.service)
    }
}

/// A hash of the images, commands, arguments and fetched programs of a workload. Profiles store it, so it never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Program(pub u64);

impl WorkloadSpec {
    /// Returns the hash of what the workload runs.
    #[must_use]
    pub fn program(&self) -> Program {
        let words = self.containers.iter().flat_map(|container| {
            std::iter::once(&container.image).chain(&container.command).chain(&container.args)
        });
        let programs = self.programs();
        let words = words.chain(programs.iter().map(|program| &program.sha256));
        // UTF-8 has no byte 0xff, so it keeps the words apart.
        let bytes = words.flat_map(|word| word.bytes().chain([0xff]));
        Program(bytes.fold(0, |hash, byte| mix(hash ^ u64::from(byte))))
    }
}
