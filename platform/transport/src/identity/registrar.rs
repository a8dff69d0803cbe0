//! The hub's side of joining: exchanges a join token and a signing request for a certificate. In this file
//! the hub is called the issuer, and the holder of a token its bearer.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bincode::{Decode, Encode};
use codeco_protocol::ids::{MemberId, Role};
use codeco_protocol::wire::{WireMessage, kinds};
use parking_lot::{Mutex, RwLock};

use super::ca::{Ca, IssueError, Validity};
use super::clock::TrustClock;
use super::join_token::{JoinToken, TokenId, TokenSecret};
use super::token_book::{Invitation, RedeemError, TokenBook, TokenBookError};

/// A request to become a member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinRequest {
    /// Id of the token.
    pub token: TokenId,
    /// The token's secret.
    pub secret: TokenSecret,
    /// PKCS#10 request, DER. Only its public key is used.
    pub signing_request: Vec<u8>,
}

impl WireMessage for JoinRequest {
    const KIND: u16 = kinds::JOIN_REQUEST;
    const MAX_LEN: usize = 2048;
    codeco_protocol::codec!();
}

/// Answer to a [`JoinRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum JoinReply {
    /// The member is admitted.
    Granted(JoinGrant),
    /// The request is refused.
    Refused(JoinRefusal),
    /// The member is admitted and founds its cluster's electorate, initially as the only voter.
    Founder(JoinGrant),
}

impl WireMessage for JoinReply {
    const KIND: u16 = kinds::JOIN_REPLY;
    const MAX_LEN: usize = 16 << 10;
    codeco_protocol::codec!();
}

/// The certificates that a new member receives.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinGrant {
    /// Name of the trust domain.
    pub trust_domain: String,
    /// The member's certificate, DER.
    pub certificate: Vec<u8>,
    /// The authority's certificate, DER.
    pub ca: Vec<u8>,
}

/// Stable code for the reason of a refused join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum JoinRefusalCode {
    /// The token is unknown to this issuer.
    UnknownToken,
    /// The token was already used.
    UsedToken,
    /// The token has expired.
    ExpiredToken,
    /// The token's secret is wrong.
    WrongSecret,
    /// The signing request is not acceptable.
    BadSigningRequest,
    /// This process does not admit members, or cannot at the moment. Try again or elsewhere.
    Unavailable,
}

/// The reason why a join was refused.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, thiserror::Error)]
#[error("{detail}")]
pub struct JoinRefusal {
    /// Machine-readable reason.
    pub code: JoinRefusalCode,
    /// Human-readable reason.
    pub detail: String,
}

impl From<RedeemError> for JoinRefusal {
    fn from(error: RedeemError) -> Self {
        let code = match error {
            RedeemError::Unknown { .. } => JoinRefusalCode::UnknownToken,
            RedeemError::Used { .. } => JoinRefusalCode::UsedToken,
            RedeemError::Expired { .. } => JoinRefusalCode::ExpiredToken,
            RedeemError::WrongSecret { .. } => JoinRefusalCode::WrongSecret,
            RedeemError::NotRecorded { .. } => JoinRefusalCode::Unavailable,
        };
        Self { code, detail: error.to_string() }
    }
}

impl From<IssueError> for JoinRefusal {
    fn from(error: IssueError) -> Self {
        let code = match error {
            IssueError::BadRequest { .. } => JoinRefusalCode::BadSigningRequest,
            IssueError::BadValidity { .. } | IssueError::Crypto { .. } => JoinRefusalCode::Unavailable,
        };
        Self { code, detail: error.to_string() }
    }
}

/// Handles join requests.
#[async_trait]
pub trait JoinHandler: Send + Sync + fmt::Debug + 'static {
    /// Answers `request` from `peer`. Called once per connection, concurrently. The future may be dropped at
    /// the transport's deadline.
    async fn join(&self, peer: SocketAddr, request: JoinRequest) -> Result<JoinGrant, JoinRefusal>;

    /// Returns `true` if `member`, just admitted with `token`, founds its cluster's electorate.
    fn is_founder(&self, token: TokenId, member: MemberId) -> bool;
}

/// Admits members, using a local authority and a token book, the persistent record of join tokens. Cheap to
/// clone.
#[derive(Debug, Clone)]
pub struct Registrar {
    ca: Arc<RwLock<Arc<Ca>>>,
    book: Arc<Mutex<TokenBook>>,
    clock: TrustClock,
    lifetime: Duration,
}

impl Registrar {
    /// Creates a registrar that issues certificates valid for `lifetime`.
    #[must_use]
    pub fn new(ca: Arc<Ca>, book: TokenBook, clock: TrustClock, lifetime: Duration) -> Self {
        Self { ca: Arc::new(RwLock::new(ca)), book: Arc::new(Mutex::new(book)), clock, lifetime }
    }

    /// The authority.
    #[must_use]
    pub fn ca(&self) -> Arc<Ca> {
        Arc::clone(&self.ca.read())
    }

    /// Switches to another authority. Existing tokens name the old one's key, so their bearers will reject
    /// this issuer.
    pub fn set_ca(&self, ca: Arc<Ca>) {
        *self.ca.write() = ca;
    }

    /// Creates a single-use token that is valid for `lifetime`. Writes to disk.
    ///
    /// # Errors
    /// [`TokenBookError`].
    pub fn create_token(&self, scope: Role, lifetime: Duration) -> Result<JoinToken, TokenBookError> {
        self.invite(scope, Invitation::default(), lifetime)
    }

    /// Creates a token for as many members as `invitation` allows. If `invitation.founds` is set, the caller
    /// must ensure that the cluster has no electorate yet: two electorates would each follow their own lead.
    ///
    /// # Errors
    /// [`TokenBookError`].
    pub fn invite(
        &self,
        scope: Role,
        invitation: Invitation,
        lifetime: Duration,
    ) -> Result<JoinToken, TokenBookError> {
        self.with_book(|book| {
            book.create(scope, invitation, self.ca().key_hash(), (self.clock.now(), lifetime))
        })
    }

    /// Gives access to the book, to list or revoke tokens.
    pub fn with_book<T>(&self, action: impl FnOnce(&mut TokenBook) -> T) -> T {
        action(&mut self.book.lock())
    }

    /// Redeems the token and issues a certificate for a new identity in its scope. A bearer that retries with
    /// the same key, because the answer was lost, gets the same identity. Writes to disk.
    ///
    /// # Errors
    /// [`JoinRefusal`]. A bad signing request is detected before the token is used. Any later failure costs
    /// one use of the token: it stays reserved for that key, or is lost if it could not be persisted.
    pub fn admit(&self, request: &JoinRequest) -> Result<JoinGrant, JoinRefusal> {
        let now = self.clock.now();
        let validity = Validity::starting(now, self.lifetime);
        let key = Ca::check_request(&request.signing_request)?;
        let member = self.with_book(|book| book.redeem(request.token, &request.secret, key, now))?;
        let ca = self.ca();
        let issued = ca.issue(&request.signing_request, &member, validity)?;
        Ok(JoinGrant {
            trust_domain: ca.trust_domain().to_string(),
            certificate: issued.der,
            ca: ca.certificate().to_vec(),
        })
    }
}

#[async_trait]
impl JoinHandler for Registrar {
    async fn join(&self, _: SocketAddr, request: JoinRequest) -> Result<JoinGrant, JoinRefusal> {
        let registrar = self.clone();
        let admitted = tokio::task::spawn_blocking(move || registrar.admit(&request)).await;
        admitted.unwrap_or_else(|e| {
            Err(JoinRefusal { code: JoinRefusalCode::Unavailable, detail: format!("the issuer failed: {e}") })
        })
    }

    fn is_founder(&self, token: TokenId, member: MemberId) -> bool {
        self.with_book(|book| book.is_founder(token, member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{CERTIFICATE_LIFETIME, Credentials, MemberKey, TokenBookLimits, TrustDomain};
    use codeco_protocol::ids::ClusterName;
    use codeco_protocol::units::WallTime;
    use codeco_protocol::wire;

    const NOW: WallTime = WallTime(1_800_000_000_000);

    fn registrar(folder: &std::path::Path) -> Registrar {
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap();
        let book = TokenBook::open(&folder.join("tokens.json"), TokenBookLimits::default()).unwrap();
        let clock = TrustClock::with_source(|| NOW);
        Registrar::new(Arc::new(ca), book, clock, CERTIFICATE_LIFETIME)
    }

    #[test]
    fn join_messages_have_golden_bytes() {
        let request = JoinRequest {
            token: TokenId(0x0102),
            secret: TokenSecret([7; 32]),
            signing_request: vec![0xaa, 0xbb],
        };
        // Each frame starts with eight bytes: kind (2), flags (2) and length (4). Here the token id, the
        // secret and the signing request with its length follow.
        let golden = [&[3, 0, 0, 0, 38, 0, 0, 0, 0xfb, 2, 1][..], &[7; 32], &[2, 0xaa, 0xbb]].concat();
        assert_eq!(wire::encode(&request).unwrap(), golden);

        let refusal = JoinRefusal { code: JoinRefusalCode::Unavailable, detail: "no".to_owned() };
        // After the eight bytes: variant 1 (`Refused`), code 5 (`Unavailable`), and the text with its length.
        let golden = [4, 0, 0, 0, 5, 0, 0, 0, 1, 5, 2, b'n', b'o'];
        assert_eq!(wire::encode(&JoinReply::Refused(refusal)).unwrap(), golden);

        let grant = JoinGrant { trust_domain: "d".to_owned(), certificate: vec![1, 2], ca: vec![3] };
        // After the eight bytes: variant 0 (`Granted`), and the three fields, each with its length.
        let golden = [4, 0, 0, 0, 8, 0, 0, 0, 0, 1, b'd', 2, 1, 2, 1, 3];
        assert_eq!(wire::encode(&JoinReply::Granted(grant)).unwrap(), golden);
    }

    #[test]
    fn bad_or_repeated_requests_do_not_consume_the_token() {
        let folder = tempfile::tempdir().unwrap();
        let registrar = registrar(folder.path());
        let north = Role::Node(ClusterName::new("north").unwrap());
        let token = registrar.create_token(north.clone(), Duration::from_secs(60)).unwrap();
        let key = MemberKey::generate().unwrap();
        let mut request =
            JoinRequest { token: token.id, secret: token.secret, signing_request: b"garbage".to_vec() };
        let refusal = registrar.admit(&request).unwrap_err();
        assert_eq!(refusal.code, JoinRefusalCode::BadSigningRequest);

        request.signing_request = key.signing_request().unwrap();
        let grant = registrar.admit(&request).unwrap();
        let credentials = Credentials::new(&key, &grant.certificate, &grant.ca).unwrap();
        assert_eq!(credentials.identity().role, north);
        // The answer was lost.
        let again = registrar.admit(&request).unwrap();
        let again = Credentials::new(&key, &again.certificate, &again.ca).unwrap();
        assert_eq!(again.identity(), credentials.identity());
        request.signing_request = MemberKey::generate().unwrap().signing_request().unwrap();
        assert_eq!(registrar.admit(&request).unwrap_err().code, JoinRefusalCode::UsedToken);
    }
}
