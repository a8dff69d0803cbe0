//! Probes of a container, with the fields, defaults and bounds of Kubernetes' core/v1 `Probe`.

use std::time::Duration;

use serde_json::Value;

use super::read::probe::read_probe;
use super::read::{Node, Report};

/// What a probe's result decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeKind {
    /// Until it passes no other probe is asked; if it fails the container is ended.
    Startup,
    /// Whether the container is ready.
    Readiness,
    /// If it fails the container is ended.
    Liveness,
}

impl ProbeKind {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Startup, Self::Readiness, Self::Liveness];

    /// Its field in a container.
    #[must_use]
    pub fn field(self) -> &'static str {
        match self {
            Self::Startup => "startupProbe",
            Self::Readiness => "readinessProbe",
            Self::Liveness => "livenessProbe",
        }
    }
}

/// What a probe does. A host that is `None` is the replica's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    /// Runs a command, which must end with 0.
    Exec(Vec<String>),
    /// Asks for a page, whose status must be from 200 to 399.
    Http {
        /// With TLS; the certificate is not checked.
        tls: bool,
        /// Host to ask.
        host: Option<String>,
        /// Its port.
        port: u16,
        /// Path and query.
        path: String,
        /// Further headers.
        headers: Vec<(String, String)>,
    },
    /// Opens a connection.
    Tcp {
        /// Host to ask.
        host: Option<String>,
        /// Its port.
        port: u16,
    },
    /// Asks by gRPC's health protocol.
    Grpc {
        /// Port of the replica.
        port: u16,
        /// Service to ask about; empty is the server as a whole.
        service: String,
    },
}

/// One probe, defaults filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// What it does.
    pub check: Check,
    /// From the container's start to the first check.
    pub initial_delay: Duration,
    /// Between two checks.
    pub period: Duration,
    /// Longest check.
    pub timeout: Duration,
    /// Checks in a row that must pass.
    pub successes: u64,
    /// Checks in a row that must fail.
    pub failures: u64,
    /// Grace of a container that is ended for it, instead of the pod's.
    pub grace: Option<Duration>,
}

impl Probe {
    /// The probe of a container, given as in a pod spec.
    ///
    /// # Errors
    /// Its first wrong field. Versions that did not read probes may have taken such a manifest.
    pub fn of(container: &Value, kind: ProbeKind) -> Result<Option<Self>, String> {
        let report = Report::default();
        let probe = Node::root(container, &report).object().and_then(|fields| read_probe(&fields, kind));
        match report.into_problems().first() {
            Some(wrong) => Err(format!("{}: found {}, expected {}", wrong.path, wrong.found, wrong.expected)),
            None => Ok(probe),
        }
    }
}
