//! Probes of a container, with the fields, defaults and bounds of Kubernetes' core/v1 `Probe`.

use std::time::Duration;

use serde_json::Value;

use super::read::probe::read_probe;
use super::read::{Node, Report};

/// The purpose of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeKind {
    /// Other probes wait until this one passes. Failure terminates the container.
    Startup,
    /// Determines if the container is ready.
    Readiness,
    /// Failure terminates the container.
    Liveness,
}

impl ProbeKind {
    /// All probe kinds.
    pub const ALL: [Self; 3] = [Self::Startup, Self::Readiness, Self::Liveness];

    /// Returns the name of the probe's field in a container.
    #[must_use]
    pub fn field(self) -> &'static str {
        match self {
            Self::Startup => "startupProbe",
            Self::Readiness => "readinessProbe",
            Self::Liveness => "livenessProbe",
        }
    }
}

/// The action of a probe. A host of `None` means the replica's own address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeAction {
    /// Runs a command, which must exit with 0.
    Exec(Vec<String>),
    /// Sends an HTTP request; the status must be from 200 to 399.
    Http {
        /// True for HTTPS. The certificate is not verified.
        tls: bool,
        /// Target host.
        host: Option<String>,
        /// Target port.
        port: u16,
        /// Path and query.
        path: String,
        /// Additional headers.
        headers: Vec<(String, String)>,
    },
    /// Opens a connection.
    Tcp {
        /// Target host.
        host: Option<String>,
        /// Target port.
        port: u16,
    },
    /// Uses the gRPC health checking protocol.
    Grpc {
        /// Port of the replica.
        port: u16,
        /// Service to check; empty means the whole server.
        service: String,
    },
}

/// One probe, defaults filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The action to perform.
    pub check: ProbeAction,
    /// Delay between the container's start and the first check.
    pub initial_delay: Duration,
    /// Interval between checks.
    pub period: Duration,
    /// Timeout of one check.
    pub timeout: Duration,
    /// Success threshold: consecutive checks that must pass.
    pub successes: u64,
    /// Failure threshold: consecutive checks that must fail.
    pub failures: u64,
    /// Overrides the pod's termination grace period if this probe terminates the container.
    pub grace: Option<Duration>,
}

impl Probe {
    /// Parses the probe of the given kind from a container in a pod spec.
    ///
    /// # Errors
    /// Describes the first invalid field. A stored manifest can have one, if a release that did not parse
    /// probes accepted it.
    pub fn from_container(container: &Value, kind: ProbeKind) -> Result<Option<Self>, String> {
        let report = Report::default();
        let probe = Node::root(container, &report).object().and_then(|fields| read_probe(&fields, kind));
        match report.into_problems().first() {
            Some(problem) => {
                Err(format!("{}: found {}, expected {}", problem.path, problem.found, problem.expected))
            }
            None => Ok(probe),
        }
    }
}
