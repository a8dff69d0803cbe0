//! Results of the health checks that members and `codeco doctor` run.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::units::WallTime;

/// Outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Verdict {
    /// The check passed.
    Ok,
    /// Working, but degraded or about to fail.
    Warning,
    /// The check failed.
    Failed,
}

/// One check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CheckView {
    /// Origin of the check: `CLUSTER/NODE`, a hub, or `here` for the machine that runs the command.
    pub member: String,
    /// Name of the check, such as `udp hub 10.0.0.1:7400`.
    pub check: String,
    /// Outcome of the check.
    pub verdict: Verdict,
    /// Description of the test performed.
    pub did: String,
    /// Observed result.
    pub found: String,
    /// Suggested fix, if one is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl CheckView {
    /// Creates a check result; `did` describes the test, and `found` its outcome. The member name is filled
    /// in later.
    #[must_use]
    pub fn new(check: impl Into<String>, verdict: Verdict, did: impl Into<String>, found: String) -> Self {
        Self { member: String::new(), check: check.into(), verdict, did: did.into(), found, next: None }
    }

    /// Adds a suggested fix, unless the check passed.
    #[must_use]
    pub fn with_fix(mut self, next: impl Into<String>) -> Self {
        self.next = (self.verdict != Verdict::Ok).then(|| next.into());
        self
    }
}

/// Check results of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CheckUp {
    /// The member's wall clock.
    pub now: WallTime,
    /// The member's checks.
    pub checks: Vec<CheckView>,
}

/// Check results of the whole fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DoctorView {
    /// Wall clock of the member that answers.
    pub now: WallTime,
    /// UDP addresses of the hubs known to that member.
    pub hubs: Vec<String>,
    /// All checks.
    pub checks: Vec<CheckView>,
    /// Members that did not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
