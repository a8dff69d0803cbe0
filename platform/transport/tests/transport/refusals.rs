//! Tests that unauthenticated clients, impostors and garbage datagrams are refused.
//!
//! On the wire, a stream begins with one byte for its kind: 1 is the control stream, and 2 is gossip. Each
//! message then has its kind and flags (4 bytes), the length of its body (4 bytes, little-endian) and the
//! body.

use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_transport::identity::{
    ALPN_MEMBER, Credentials, CredentialsSlot, ExpectedPeer, MemberKey, Validity, join_client_config,
};
use codeco_transport::{ConnectError, RefusalReason, StreamKind};
use quinn::crypto::rustls::QuicClientConfig;

use crate::fixtures::{
    Fleet, Member, connected, loopback, must_echo, must_still_serve, node_of, short_deadline_limits, soon,
};

/// Returns a client without a certificate that uses the protocol `alpn`.
pub(crate) fn stranger(fleet: &Fleet, alpn: &[u8]) -> (quinn::Endpoint, quinn::ClientConfig) {
    (quinn::Endpoint::client(loopback()).unwrap(), quic_config(stranger_tls(fleet, alpn)))
}

fn stranger_tls(fleet: &Fleet, alpn: &[u8]) -> rustls::ClientConfig {
    let mut tls =
        join_client_config(fleet.ca.key_hash(), fleet.clock.trust_clock(), ExpectedPeer::Any).unwrap();
    tls.alpn_protocols = vec![alpn.to_vec()];
    tls
}

fn quic_config(tls: rustls::ClientConfig) -> quinn::ClientConfig {
    quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()))
}

/// Returns `true` if the close message contains `text`. A client that was paused for long may get a stateless
/// reset instead, so each test also checks the refusal that the peer recorded.
fn close_message_contains(end: &str, text: &str) -> bool {
    end.contains(text) || end == "reset by peer"
}

/// Dials and returns the reason why the connection ended. The handshake itself may succeed.
async fn dial_until_closed(
    to: &Member,
    (endpoint, config): (quinn::Endpoint, quinn::ClientConfig),
) -> String {
    let connecting = endpoint.connect_with(config, to.addr, "codeco").unwrap();
    let end = soon("the end", async {
        match connecting.await {
            Ok(connection) => connection.closed().await,
            Err(e) => e,
        }
    })
    .await;
    end.to_string()
}

#[tokio::test]
async fn stranger_without_a_certificate_is_refused_as_a_member() {
    let fleet = Fleet::new();
    let mut hub = fleet.member(Role::Hub);
    let end = dial_until_closed(&hub, stranger(&fleet, ALPN_MEMBER)).await;
    assert!(close_message_contains(&end, "must show a certificate"), "{end}");
    hub.must_have_refused(RefusalReason::NoCertificate).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn stranger_speaking_another_protocol_is_refused() {
    let fleet = Fleet::new();
    let mut hub = fleet.member(Role::Hub);
    dial_until_closed(&hub, stranger(&fleet, b"h3")).await;
    hub.must_have_refused(RefusalReason::NoCommonProtocol).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn member_of_a_foreign_authority_of_the_same_name_is_refused_by_both_sides() {
    let (fleet, foreign) = (Fleet::new(), Fleet::new());
    let mut hub = fleet.member(Role::Hub);

    // The foreign member does not trust us either.
    let mut honest_foreigner = foreign.member(node_of("north"));
    let error = honest_foreigner.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(matches!(error, ConnectError::NotTrusted { reason: RefusalReason::ForeignCa, .. }), "{error}");
    honest_foreigner.must_have_refused(RefusalReason::ForeignCa).await;
    let noticed = soon("the hub to notice", hub.refusals.recv()).await.unwrap();
    assert_eq!(noticed.reason, RefusalReason::EndedByPeer);

    // This client trusts our fleet, but presents a certificate from another authority.
    let mut hub = fleet.member(Role::Hub);
    let foreign_credentials = foreign.credentials(Role::Hub);
    let (endpoint, config) = raw_client(&fleet, &foreign_credentials);
    let end = dial_until_closed(&hub, (endpoint, config)).await;
    // 48 is the TLS alert `unknown_ca`.
    assert!(end.contains("unknown CA") || end.contains("48"), "{end}");
    hub.must_have_refused(RefusalReason::ForeignCa).await;
    must_still_serve(&fleet, &hub).await;
}

/// Returns a raw QUIC client that trusts this fleet and presents `credentials`, which may be of another
/// fleet.
fn raw_client(fleet: &Fleet, credentials: &Credentials) -> (quinn::Endpoint, quinn::ClientConfig) {
    let mut tls = stranger_tls(fleet, ALPN_MEMBER);
    tls.client_auth_cert_resolver = CredentialsSlot::new(credentials.clone());
    (quinn::Endpoint::client(loopback()).unwrap(), quic_config(tls))
}

#[tokio::test]
async fn agent_that_claims_to_be_the_hub_is_refused_and_its_caller_finds_the_real_hub() {
    let fleet = Fleet::new();
    let (false_hub, hub) = (fleet.member(node_of("north")), fleet.member(Role::Hub));
    let mut node = fleet.member(node_of("north"));
    let error = node.transport.connect(false_hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(error.to_string().contains("a hub was expected"), "{error}");
    node.must_have_refused(RefusalReason::WrongIdentity).await;
    let real = soon("the hub", node.transport.connect(hub.addr, ExpectedPeer::Hub)).await.unwrap();
    assert!(real.identity().is_hub());
}

#[tokio::test]
async fn agent_that_issues_a_hub_certificate_with_its_own_key_is_refused() {
    let fleet = Fleet::new();
    let mut hub = fleet.member(Role::Hub);

    // The agent's key signs a certificate for a hub, in the agent's own name.
    let agent_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let request = rcgen::CertificateParams::default().serialize_request(&agent_key).unwrap();
    let agent = Identity { role: node_of("north"), id: MemberId::random() };
    let validity = Validity::starting(fleet.clock.now(), Duration::from_secs(3600));
    let agent_certificate = fleet.ca.issue(request.der(), &agent, validity).unwrap();
    let signer = rcgen::Issuer::from_ca_cert_der(&agent_certificate.der.clone().into(), agent_key).unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    let name = format!("spiffe://fleet.example/hub/{}", MemberId::random());
    parameters.subject_alt_names = vec![rcgen::SanType::URI(name.as_str().try_into().unwrap())];
    parameters.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    let forged = parameters.signed_by(&key, &signer).unwrap();

    let mut tls = stranger_tls(&fleet, ALPN_MEMBER);
    let chain = vec![forged.der().clone(), agent_certificate.der.into(), fleet.ca.certificate().clone()];
    let provider = codeco_transport::identity::provider();
    let certified = rustls::sign::CertifiedKey::from_der(chain, key.into(), &provider).unwrap();
    tls.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(certified));
    dial_until_closed(&hub, (quinn::Endpoint::client(loopback()).unwrap(), quic_config(tls))).await;
    hub.must_have_refused(RefusalReason::ForeignCa).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn member_whose_certificate_has_expired_is_refused_by_both_sides() {
    let fleet = Fleet::new();
    let hour = Duration::from_secs(3600);
    let mut hub = fleet.member(Role::Hub);
    let short_lived = fleet.credentials_for(node_of("north"), hour);
    let mut node = fleet.member_with(&short_lived, |_| {});
    let (near, far) = connected(&node, &hub).await;

    fleet.clock.advance(2 * hour);
    let error = node.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(
        matches!(error, ConnectError::Refused { reason: RefusalReason::CertificateExpired, .. }),
        "{error}"
    );
    hub.must_have_refused(RefusalReason::CertificateExpired).await;

    let error = hub.transport.connect(node.addr, ExpectedPeer::Any).await.unwrap_err();
    assert!(
        matches!(error, ConnectError::NotTrusted { reason: RefusalReason::CertificateExpired, .. }),
        "{error}"
    );
    let seen_by_node = soon("the node to notice", node.refusals.recv()).await.unwrap();
    assert_eq!(seen_by_node.reason, RefusalReason::EndedByPeer);

    must_echo(&near, &far).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn wall_clock_set_back_does_not_revive_an_expired_certificate() {
    let fleet = Fleet::new();
    let hour = Duration::from_secs(3600);
    // A clock's floor is the latest time that it knows to have passed; it never reads earlier. The hub's
    // floor is two hours ahead of its wall clock, so the node's one-hour certificate has expired.
    let node = fleet.member_with(&fleet.credentials_for(node_of("north"), hour), |_| {});
    let clock = fleet.clock.trust_clock();
    clock.raise_floor(codeco_protocol::units::WallTime(fleet.clock.now().0 + 2 * 3_600_000));
    assert!(clock.is_behind());
    let mut hub = fleet.member_with(&fleet.credentials(Role::Hub), |config| config.clock = clock);
    assert!(node.transport.connect(hub.addr, ExpectedPeer::Hub).await.is_err());
    hub.must_have_refused(RefusalReason::CertificateExpired).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn garbage_on_the_port_is_counted_while_a_good_connection_keeps_working() {
    let fleet = Fleet::new();
    let (mut hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;

    let noise = std::net::UdpSocket::bind(loopback()).unwrap();
    let mut random = fastrand::Rng::with_seed(11);
    let mut sent = 0;
    for round in 0..20 {
        for _ in 0..50 {
            let mut datagram = vec![0; random.usize(1..1_400)];
            random.fill(&mut datagram);
            sent += u64::from(noise.send_to(&datagram, hub.addr).is_ok());
        }
        if round % 5 == 0 {
            must_echo(&near, &far).await;
        }
    }
    // The first report comes at once; the echo afterwards shows that what was queued before it has been read.
    let refusal = soon("a report", hub.refusals.recv()).await.unwrap();
    assert_eq!(refusal.reason, RefusalReason::UnknownDatagram);
    must_echo(&near, &far).await;
    let counted = hub.transport.stats().refused(RefusalReason::UnknownDatagram);
    assert!(counted > 0 && counted <= sent, "{counted} of {sent}");
    assert!(hub.transport.stats().refusals().all(|(r, n)| n == 0 || r == RefusalReason::UnknownDatagram));
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn member_that_is_silent_after_the_handshake_is_refused_at_the_deadline() {
    let fleet = Fleet::new();
    let mut hub =
        fleet.member_with(&fleet.credentials(Role::Hub), |config| config.limits = short_deadline_limits());
    let silent = raw_client(&fleet, &fleet.credentials(node_of("north")));
    let end = dial_until_closed(&hub, silent).await;
    assert!(close_message_contains(&end, "did not finish in time"), "{end}");
    hub.must_have_refused(RefusalReason::HandshakeTimeout).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn member_of_a_later_version_connects_and_loses_only_its_unknown_stream() {
    let fleet = Fleet::new();
    let credentials = fleet.credentials(Role::Hub);
    let mut hub = fleet.member_with(&credentials, |config| config.life = 5);
    let (endpoint, config) = raw_client(&fleet, &fleet.credentials(node_of("north")));
    let connection = endpoint.connect_with(config, hub.addr, "codeco").unwrap().await.unwrap();
    let (mut send, mut receive) = connection.open_bi().await.unwrap();
    // The control stream (1), then a hello (kind 1) whose body of 2 bytes offers the versions 1 to 10.
    send.write_all(&[1, 1, 0, 0, 0, 2, 0, 0, 0, 1, 10]).await.unwrap();
    // A life announcement (kind 10) whose body of 1 byte is the start time 7.
    send.write_all(&[10, 0, 0, 0, 1, 0, 0, 0, 7]).await.unwrap();
    // Every release ends the stream after its announcements, of which the clock is optional.
    send.finish().unwrap();
    let welcome = soon("the welcome", receive.read_to_end(100)).await.unwrap();
    // The hub's welcome (kind 2) chooses version 9, and its life announcement has the start time 5. Its clock (kind 13) follows.
    assert_eq!(
        welcome[..19],
        [2, 0, 0, 0, 1, 0, 0, 0, 9, 10, 0, 0, 0, 1, 0, 0, 0, 5, 13],
        "version 9, life 5"
    );

    let far = soon("the connection", hub.transport.accept()).await.unwrap();
    assert_eq!((far.protocol(), far.life()), (9, 7));
    let (mut unknown_stream, mut answer) = connection.open_bi().await.unwrap();
    // 0xee (238) is no stream kind.
    unknown_stream.write_all(&[0xee]).await.unwrap();
    let (mut good, _) = connection.open_bi().await.unwrap();
    good.write_all(&[2]).await.unwrap();
    let (kind, _send, _receive) = soon("the good stream", far.accept_bi()).await.unwrap();
    assert_eq!(kind, StreamKind::Gossip);
    assert!(soon("the reset", answer.read_to_end(10)).await.is_err());
    let refusal = hub.must_have_refused(RefusalReason::UnknownStreamKind).await;
    assert!(refusal.detail.contains("starts with 238"), "{refusal}");
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn member_that_speaks_only_earlier_or_later_versions_is_refused() {
    let fleet = Fleet::new();
    // Release 0.2.0 speaks 2 to 4.
    for (oldest, newest) in [(1, 1), (2, 4), (2, 8), (10, 11)] {
        let mut hub = fleet.member(Role::Hub);
        let (endpoint, config) = raw_client(&fleet, &fleet.credentials(node_of("north")));
        let connection = endpoint.connect_with(config, hub.addr, "codeco").unwrap().await.unwrap();
        let (mut send, _receive) = connection.open_bi().await.unwrap();
        // The control stream, then a hello for the versions from `oldest` to `newest`.
        send.write_all(&[1, 1, 0, 0, 0, 2, 0, 0, 0, oldest, newest]).await.unwrap();
        let end = soon("the end", connection.closed()).await.to_string();
        assert!(close_message_contains(&end, &format!("speaks protocol {oldest} to {newest}")), "{end}");
        assert!(close_message_contains(&end, "upgraded to 0.3.0 first"), "{end}");
        let refusal = hub.must_have_refused(RefusalReason::NoCommonProtocol).await;
        assert!(refusal.detail.contains("upgraded to 0.3.0 first"), "{refusal}");
        must_still_serve(&fleet, &hub).await;
    }
}

#[tokio::test]
async fn member_whose_first_message_is_oversized_or_garbled_is_refused() {
    let fleet = Fleet::new();
    // The first two open the control stream with a hello that is too long or unreadable; the third opens a
    // gossip stream instead.
    let oversized = [&[1, 1, 0, 0, 0][..], &u32::MAX.to_le_bytes()].concat();
    let garbled = [&[1, 1, 0, 0, 0][..], &2_u32.to_le_bytes(), &[0xff, 0xff]].concat();
    let not_control = vec![2, 0, 0];
    for (bytes, reason) in [
        (oversized, RefusalReason::Oversized),
        (garbled, RefusalReason::Malformed),
        (not_control, RefusalReason::Malformed),
    ] {
        let mut hub = fleet.member(Role::Hub);
        let (endpoint, config) = raw_client(&fleet, &fleet.credentials(node_of("north")));
        let connection = endpoint.connect_with(config, hub.addr, "codeco").unwrap().await.unwrap();
        let (mut send, _receive) = connection.open_bi().await.unwrap();
        send.write_all(&bytes).await.unwrap();
        send.finish().unwrap();
        soon("the end", connection.closed()).await;
        hub.must_have_refused(reason).await;
        must_still_serve(&fleet, &hub).await;
    }
}

#[tokio::test]
async fn credentials_with_a_garbage_certificate_are_rejected() {
    let fleet = Fleet::new();
    let hub = fleet.credentials(Role::Hub);
    let error = Credentials::new(&MemberKey::generate().unwrap(), &[0; 10], hub.ca()).unwrap_err();
    assert!(error.to_string().contains("not a member's certificate"), "{error}");
}
