//! Tests of certificate renewal (also after expiry), revocation, two trusted authorities, and wall clocks
//! that are known to be wrong.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{
    CERTIFICATE_LIFETIME, Ca, Credentials, ExpectedPeer, MemberKey, RenewGrant, RenewHandler, RenewRequest,
    RenewRequester, Revocation, RevocationTarget, SignedTrust, Trust, TrustClock, TrustDomain, TrustList,
    Validity,
};
use codeco_transport::{ConnectError, RefusalReason, RenewError};

use crate::fixtures::{Fleet, connected, must_echo, must_still_serve, node_of, soon};

const HOUR: Duration = Duration::from_secs(3600);

/// A renewal handler that renews every authenticated node.
#[derive(Debug)]
struct MockRenewer {
    ca: Arc<Ca>,
    clock: TrustClock,
}

#[async_trait]
impl RenewHandler for MockRenewer {
    async fn renew(&self, requester: RenewRequester, request: RenewRequest) -> Result<RenewGrant, String> {
        if requester.identity().cluster().is_none() {
            return Err("only nodes".to_owned());
        }
        let validity = Validity::starting(self.clock.now(), CERTIFICATE_LIFETIME);
        let issued = self
            .ca
            .issue(&request.signing_request, requester.identity(), validity)
            .map_err(|e| e.to_string())?;
        Ok(RenewGrant {
            certificate: issued.der,
            issuer: None,
            ca: self.ca.certificate().to_vec(),
            granted_issuer: None,
            // This field is reused to show the test whether the certificate had expired: 1 if so, else 0.
            lifetime_ms: u64::from(requester.expired),
            trust: None,
        })
    }
}

fn mock_renewer(fleet: &Fleet) -> Arc<MockRenewer> {
    Arc::new(MockRenewer { ca: fleet.ca.clone(), clock: fleet.clock.trust_clock() })
}

fn node_with_key(fleet: &Fleet, lifetime: Duration) -> (MemberKey, Credentials) {
    let key = MemberKey::generate().unwrap();
    let identity = Identity { role: node_of("north"), id: MemberId::random() };
    let validity = Validity::starting(fleet.clock.now(), lifetime);
    let issued = fleet.ca.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
    let credentials = Credentials::new(&key, &issued.der, fleet.ca.certificate()).unwrap();
    (key, credentials)
}

fn request(key: &MemberKey) -> RenewRequest {
    RenewRequest { signing_request: key.signing_request().unwrap(), issuer_request: None }
}

/// Returns a list of trusted authorities (`roots`, the last of which is active) and of revocations.
fn trust_list(version: u64, roots: &[&Ca], revoked: &[RevocationTarget]) -> TrustList {
    let at = WallTime(1);
    TrustList {
        trust_domain: "fleet.example".to_owned(),
        version,
        roots: roots.iter().map(|ca| ca.certificate().to_vec()).collect(),
        active: roots.last().unwrap().key_hash(),
        revoked: revoked.iter().map(|target| Revocation { target: *target, at }).collect(),
    }
}

#[tokio::test]
async fn member_with_an_expired_certificate_may_only_renew_it() {
    let fleet = Fleet::new();
    let mut hub = fleet.member_with(&fleet.credentials(Role::Hub), |c| c.renew = Some(mock_renewer(&fleet)));
    let (key, credentials) = node_with_key(&fleet, HOUR);
    let node = fleet.member_with(&credentials, |_| {});
    let (near, far) = connected(&node, &hub).await;
    fleet.clock.advance(2 * HOUR);

    let error = node.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    let expired = RefusalReason::CertificateExpired;
    assert!(matches!(error, ConnectError::Refused { reason, .. } if reason == expired), "{error}");
    let refusal = hub.must_have_refused(expired).await;
    assert!(refusal.detail.contains("only get a fresh one"), "{refusal}");

    let grant = node.transport.renew_at(hub.addr, ExpectedPeer::Hub, &request(&key)).await.unwrap();
    assert_eq!(grant.lifetime_ms, 1, "the hub knew that it had expired");
    let renewed = grant.credentials(&key).unwrap();
    assert_eq!(renewed.identity(), credentials.identity());
    node.transport.renew(renewed);
    must_echo(&near, &far).await;
    let (near, far) = connected(&node, &hub).await;
    must_echo(&near, &far).await;
    assert_eq!(hub.transport.stats().renewed, 1);
}

#[tokio::test]
async fn revoked_member_can_neither_connect_nor_renew() {
    let fleet = Fleet::new();
    let mut hub = fleet.member_with(&fleet.credentials(Role::Hub), |c| c.renew = Some(mock_renewer(&fleet)));
    let (key, credentials) = node_with_key(&fleet, HOUR);
    let node = fleet.member_with(&credentials, |_| {});
    let (_near, far) = connected(&node, &hub).await;
    let target = RevocationTarget::Member(credentials.identity().id);
    // The second argument of `sign` lists the authorities that sign.
    let signed = SignedTrust::sign(&trust_list(1, &[&fleet.ca], &[target]), &[&fleet.ca]).unwrap();
    assert!(hub.transport.trust().adopt(&signed).unwrap());
    assert_eq!(hub.transport.trust().revoked(far.chain()), Some(target));

    let error = node.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(matches!(error, ConnectError::Refused { reason: RefusalReason::Revoked, .. }), "{error}");
    hub.must_have_refused(RefusalReason::Revoked).await;
    let error = node.transport.renew_at(hub.addr, ExpectedPeer::Hub, &request(&key)).await.unwrap_err();
    assert!(
        matches!(error, RenewError::Connect(ConnectError::Refused { reason: RefusalReason::Revoked, .. })),
        "{error}"
    );
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn members_of_two_authorities_connect_only_while_both_are_trusted() {
    let fleet = Fleet::new();
    let successor = Ca::create(&TrustDomain::new("fleet.example").unwrap(), fleet.clock.now()).unwrap();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    let both = SignedTrust::sign(&trust_list(1, &[&fleet.ca, &successor], &[]), &[&fleet.ca]).unwrap();
    for member in [&hub, &node] {
        member.transport.trust().adopt(&both).unwrap();
    }
    let key = MemberKey::generate().unwrap();
    let identity = node.transport.identity();
    let validity = Validity::starting(fleet.clock.now(), HOUR);
    let issued = successor.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
    node.transport.renew(Credentials::new(&key, &issued.der, successor.certificate()).unwrap());
    let (newer, newer_far) = connected(&node, &hub).await;
    must_echo(&newer, &newer_far).await;

    let successor_only =
        SignedTrust::sign(&trust_list(2, &[&successor], &[]), &[&fleet.ca, &successor]).unwrap();
    for member in [&hub, &node] {
        member.transport.trust().adopt(&successor_only).unwrap();
    }
    must_echo(&near, &far).await;
    must_echo(&newer, &newer_far).await;
    // The hub still presents a certificate from the old authority.
    let error = node.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(matches!(error, ConnectError::NotTrusted { reason: RefusalReason::ForeignCa, .. }), "{error}");
}

#[tokio::test]
async fn process_without_a_renew_handler_refuses_renewals() {
    let fleet = Fleet::new();
    let (other, node) = (fleet.member(node_of("north")), fleet.member(node_of("north")));
    let key = MemberKey::generate().unwrap();
    let request = request(&key);
    let asked = node.transport.renew_at(other.addr, ExpectedPeer::Any, &request);
    let error = soon("an answer", asked).await.unwrap_err().to_string();
    assert!(error.contains("cannot issue certificates"), "{error}");
}

#[tokio::test]
async fn member_whose_clock_is_in_1970_connects_and_renews() {
    let fleet = Fleet::new();
    let hub = fleet.member_with(&fleet.credentials(Role::Hub), |c| c.renew = Some(mock_renewer(&fleet)));
    let (key, credentials) = node_with_key(&fleet, HOUR);
    // The wall clock reads 1970. Its floor, the last time that the member persisted, is later, so the clock
    // is known to be behind. Even the floor is long before any of these certificates.
    let clock = TrustClock::with_source(|| WallTime(5_000));
    clock.raise_floor(WallTime(1_700_000_000_000));
    let node = fleet.member_with(&credentials, |config| config.clock = clock.clone());
    assert!(clock.is_behind());
    let (near, far) = connected(&node, &hub).await;
    must_echo(&near, &far).await;
    let grant = node.transport.renew_at(hub.addr, ExpectedPeer::Hub, &request(&key)).await.unwrap();
    let renewed = grant.credentials(&key).unwrap();
    assert!(renewed.validity().not_after > credentials.validity().not_after);
    // A clock may be slow without knowing it.
    let early = TrustClock::with_source(|| WallTime(1_700_000_000_000));
    let slow = fleet.member_with(&credentials, |config| config.clock = early);
    slow.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap();
    // A certificate that ends before a time that is known to have passed has expired, whatever the clock says.
    let late = TrustClock::with_source(|| WallTime(5_000));
    late.raise_floor(WallTime(4_000_000_000_000));
    let strict = fleet.member_with(&credentials, |config| config.clock = late);
    let error = strict.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(matches!(error, ConnectError::NotTrusted { .. }), "{error}");
}

#[tokio::test]
async fn transports_do_not_share_their_trust_lists() {
    let fleet = Fleet::new();
    let credentials = fleet.credentials(Role::Hub);
    let trust = Trust::of(&credentials).unwrap();
    let (one, other) = (
        fleet.member_with(&credentials, |config| config.trust = Some(trust.clone())),
        fleet.member(node_of("north")),
    );
    let signed = SignedTrust::sign(&trust_list(3, &[&fleet.ca], &[]), &[&fleet.ca]).unwrap();
    trust.adopt(&signed).unwrap();
    assert_eq!((one.transport.trust().version(), other.transport.trust().version()), (3, 0));
}
