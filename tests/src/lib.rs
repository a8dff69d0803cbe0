//! End-to-end tests of CODECO: real processes on real QUIC.
//!
//! [`Fleet`] runs a hub and agents on loopback and drives them through the `codeco` command, as a user would.
//! Results are checked from outside: [`accounts`] compares the members' journals with the machine's process
//! table, and [`Watch`] continuously checks that no replica runs twice.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod accounts;
mod asyncua;
pub mod bed;
mod closed_port;
#[cfg(test)]
mod docs;
mod error;
#[cfg(test)]
mod event_reasons;
#[cfg(test)]
mod failures;
mod fleet;
pub mod history;
mod journals;
mod kepler;
mod keycloak;
mod kubernetes;
#[cfg(test)]
mod layout;
mod lease_length;
mod manifest;
mod mosquitto;
mod needs;
pub mod netlab;
mod outside;
mod pods;
mod polling;
mod process_table;
mod real_node;
#[cfg(test)]
mod released;
mod released_build;
#[cfg(test)]
mod released_contract;
mod released_json;
pub mod story;
mod watch;

pub use asyncua::with_asyncua;
pub use closed_port::ClosedPort;
pub use error::TestError;
pub use fleet::{Fleet, FleetShape, folder, program};
pub use journals::{FleetJournals, HomeJournals, LedgerJournal, Promise};
pub use kepler::FakeKepler;
pub use keycloak::Keycloak;
pub use kubernetes::{cluster, kubernetes};
pub use lease_length::Lease;
pub use manifest::{FENCED, app};
pub use mosquitto::{Mosquitto, Retain, Sensor};
pub use needs::{
    ASYNCUA, BED, BED_AND_REGISTRY, BED_AND_RELEASE_0_3_0, CHANNELS, CONTAINERS, CURL, DATABASES,
    DNS_CHANNELS, FAKETIME, JOURNALD, KEPLER, KEYCLOAK, KUBERNETES, KUBERNETES_AND_RELEASE_0_3_0,
    KUBERNETES_IN_NETWORKS, LUA, MACHINES, MACHINES_AND_BED, MACHINES_AND_FAKETIME,
    MACHINES_AND_RELEASE_0_3_0, MACHINES_AND_SERVERS, MEASURED_PROCESSES, MOSQUITTO, NETWORKS, NOTED_CALLS,
    OCM, OCM_DEFINITIONS, OTLP_RECEIVER, POD_NETWORKS, PRIVATE_NETWORKS, PROMETHEUS, PROMETHEUS_AND_FAKETIME,
    PYTHON, REGISTRY, RELEASE_0_3_0, ROOT, THANOS, VICTORIA_METRICS, postgresql_programs,
};
pub use outside::{Daemon, kepler, ocm_definitions, ocm_program, otlp_receiver, thanos};
pub use pods::{PodEvent, PodLog};
pub use polling::{WAIT_TIMEOUT, until};
pub use process_table::{WorkloadProcess, children, is_alive, is_stopped, processes_mentioning, workloads};
pub use real_node::{Containers, IMAGE, RealNode};
pub use released_build::{CODECO_OF_0_3_0, ReleasedProgram};
pub use released_json::lost_fields;
pub use story::{Story, host, never};
pub use watch::{Watch, WatchReport};
