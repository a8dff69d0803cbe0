//! Member identity: certificates, join tokens, renewal, revocation.
//!
//! Every member holds an Ed25519 key of its own and a certificate that binds it to one SPIFFE id,
//! `spiffe://<trust-domain>/cluster/<c>/node/<uuid>` or `spiffe://<trust-domain>/hub/<uuid>`. Role and
//! cluster are read from that certificate and from nowhere else. A new member proves that it was invited with
//! a [`JoinToken`]: it makes its key locally, sends a signing request and gets a certificate whose names the
//! issuer chose.
//!
//! | file | concept |
//! |---|---|
//! | `spiffe` | the id in a certificate, strictly parsed |
//! | `clock` | the clock used to validate certificates and tokens |
//! | `files` | private files, written atomically |
//! | `key` | a member's key |
//! | `ca` | the certificate authority of a trust domain |
//! | `issuer`, `local` | the issuer of one cluster, which renews that cluster's own nodes |
//! | `chain` | scope checks for intermediate issuers |
//! | `credentials` | a member's key, certificate and authority |
//! | `join_token`, `token_book` | invitations, and the issuer's record of them |
//! | `token_key` | proof of an API token for one member |
//! | `registrar` | the issuer's side of joining |
//! | `renewal` | fresh certificates for members, from a hub or from their cluster's issuer |
//! | `serial` | serial numbers |
//! | `trust` | trusted authorities and revocations |
//! | `expected`, `tls` | constraints on the peer, and TLS configurations that enforce them |

mod ca;
mod chain;
mod clock;
mod credentials;
mod expected;
mod files;
mod issuer;
mod join_token;
mod key;
mod local;
mod registrar;
mod renewal;
mod serial;
mod signed_document;
mod spiffe;
mod tls;
mod token_book;
mod token_key;
mod trust;

pub use ca::{
    CERTIFICATE_LIFETIME, Ca, CaError, IssueError, IssuedCertificate, KeyHash, Validity, certificate_pem,
};
pub use chain::{ChainSummary, IssuedBy};
pub use clock::{ClockFile, TrustClock, Witness};
pub use credentials::{Credentials, CredentialsError};
pub use expected::ExpectedPeer;
pub use files::{FileError, read_private, write_private};
pub use issuer::{ClusterIssuer, IssuerError};
pub use join_token::{JoinToken, JoinTokenError, TokenId, TokenSecret};
pub use key::{KeyError, MemberKey, is_signed_by};
pub use local::{LocalIssuer, LocalIssuerError};
pub use registrar::{
    JoinGrant, JoinHandler, JoinRefusal, JoinRefusalCode, JoinReply, JoinRequest, Registrar,
};
pub use renewal::{RenewGrant, RenewHandler, RenewReply, RenewRequest, RenewRequester};
pub use serial::serial_of;
pub use signed_document::{DocumentKind, SignedDocument};
pub use spiffe::{SpiffeError, SpiffeId, TrustDomain};
pub use tls::{
    ALPN_JOIN, ALPN_MEMBER, ALPN_RENEW, CredentialsSlot, TlsError, join_client_config, member_client_config,
    member_server_config, pinned_client_config, provider,
};
pub use token_book::{
    Invitation, MEMBERS_PER_TOKEN_MAX, RedeemError, StandingError, TokenBook, TokenBookError, TokenBookLimits,
};
pub use token_key::TokenKey;
pub use trust::{
    REVOCATIONS_MAX, Revocation, RevocationTarget, SignedTrust, Trust, TrustError, TrustList, TrustStoreError,
};
