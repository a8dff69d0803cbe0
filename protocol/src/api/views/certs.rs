//! API views of member certificates and the certificate authority.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::MemberId;
use crate::units::WallTime;

/// State of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum CertState {
    /// Valid.
    Valid,
    /// Valid, and due for renewal.
    Due,
    /// Expired. The member can only use it to renew.
    Expired,
    /// It was revoked.
    Revoked,
    /// Issued by this hub, but the member has not reported since.
    Unknown,
}

/// A member's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CertView {
    /// Display name of the member: `CLUSTER/NODE`, or the name of a hub.
    pub member: String,
    /// Identity of the member.
    pub id: MemberId,
    /// Serial number, 32 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// Signer: `authority`, or the member that issues certificates for its cluster.
    pub issuer: String,
    /// Hash of the root authority's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<String>,
    /// Expiry time.
    pub not_after: WallTime,
    /// Current state.
    pub state: CertState,
    /// Number of renewals since the member's process started.
    pub renewals: u32,
    /// Time of the last renewal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed: Option<WallTime>,
    /// End of the member's right to issue certificates for its cluster, if it has that right.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issues_until: Option<WallTime>,
    /// True if the member's wall clock is known to be wrong.
    pub clock_unknown: bool,
    /// Version of the trust list (authorities and revocations) that the member uses.
    pub trust: u64,
}

/// Result of a revocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevokedView {
    /// Description of the revoked member or certificate.
    pub what: String,
    /// True if it was already revoked.
    pub before: bool,
    /// Version of the trust list that contains the revocation. It is in effect on every member for which
    /// `codeco get certs` shows this version.
    pub trust: u64,
}

/// The certificate authority, and the progress of a hand-over to its successor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CaView {
    /// Hash of the issuing authority's key.
    pub authority: String,
    /// Hashes of the keys of all authorities trusted.
    pub trusted: Vec<String>,
    /// Certificates of the trusted authorities, in PEM.
    pub certificates: String,
    /// Hand-over stage: `none`, `madeKnown` (the successor is being announced) or `reissuing` (all members
    /// get new certificates).
    pub handover: String,
    /// Members that the next step waits for.
    pub awaited: Vec<String>,
    /// Version of the list of authorities and revocations.
    pub trust: u64,
    /// Number of revocations in the list.
    pub revocations: u32,
}
