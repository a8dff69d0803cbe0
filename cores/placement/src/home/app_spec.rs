//! The specification of an application, as a home stores it.

use bincode::{Decode, Encode};
use codeco_protocol::api::OnReconnect;
use codeco_protocol::demands::SpreadLimits;
use codeco_protocol::ids::ServiceName;
use codeco_protocol::messages::AppContext;
use codeco_protocol::workload::WorkloadSpec;

/// One service of an application, ready to be placed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ServiceSpec {
    /// Name.
    pub name: ServiceName,
    /// Desired number of replicas.
    pub replicas: u32,
    /// The workload of each copy. The home sets its generation.
    pub spec: WorkloadSpec,
    /// Labels that a copy's node must have.
    pub node_selector: Vec<(String, String)>,
    /// Labels that a copy's cluster must have.
    pub cluster_selector: Vec<(String, String)>,
    /// Maximum number of copies unavailable during a rollout. With 0, a copy stops only after its replacement
    /// is ready.
    pub max_unavailable: u32,
    /// The rule for choosing between two copies when a lost cluster reconnects.
    pub on_reconnect: OnReconnect,
    /// Limits on the number of copies in one location.
    pub spread: SpreadLimits,
    /// Allowed regions; empty allows all.
    pub regions: Vec<String>,
}

impl ServiceSpec {
    pub(super) fn has_selectors_of(&self, other: &Self) -> bool {
        self.node_selector == other.node_selector && self.cluster_selector == other.cluster_selector
    }
}

/// An application, ready to be placed. `Debug` leaves out the manifest, which may hold a password.
/// `compat/home.rs` encodes and decodes it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct AppSpec {
    /// Names, profile and channels. The uid is used only if the application is new.
    pub context: AppContext,
    /// Services.
    pub services: Vec<ServiceSpec>,
    /// The manifest as the user wrote it, in JSON.
    pub manifest_json: String,
}

impl std::fmt::Debug for AppSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { context, services, manifest_json: _ } = self;
        f.debug_struct("AppSpec")
            .field("context", context)
            .field("services", services)
            .finish_non_exhaustive()
    }
}
