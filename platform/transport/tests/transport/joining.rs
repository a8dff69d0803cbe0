//! Tests of joining a fleet. A registrar is the part of a hub that issues and checks join tokens; a token's
//! scope is the role that it grants.

use std::time::Duration;

use codeco_protocol::ids::Role;
use codeco_transport::identity::{ALPN_JOIN, ExpectedPeer, JoinRefusalCode, JoinToken, MemberKey};
use codeco_transport::{ConnectError, JoinConfig, JoinError, RefusalReason, StreamKind, join_fleet};

use crate::fixtures::{Fleet, Member, loopback, must_still_serve, node_of, soon};
use crate::refusals::stranger;

const HOUR: Duration = Duration::from_secs(3600);

fn join_config(fleet: &Fleet, issuer: &Member, token: JoinToken) -> JoinConfig {
    JoinConfig {
        bind: loopback(),
        issuer: issuer.addr,
        token,
        clock: fleet.clock.trust_clock(),
        deadline: Duration::from_secs(10),
    }
}

#[tokio::test]
async fn agent_with_a_token_becomes_a_member_and_connects() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    // Round-trip through text, as when an operator copies the token.
    let token: JoinToken = token.to_text().parse().unwrap();

    let key = MemberKey::generate().unwrap();
    let joined = join_fleet(&join_config(&fleet, &hub, token), &key).await;
    let credentials = soon("the join", async { joined }).await.unwrap();
    assert_eq!(credentials.identity().role, node_of("north"));
    assert_eq!(credentials.trust_domain(), fleet.ca.trust_domain());

    let node = fleet.member_with(&credentials, |_| {});
    let (near, far) = soon("a connection", async {
        tokio::join!(node.transport.connect(hub.addr, ExpectedPeer::Hub), hub.transport.accept())
    })
    .await;
    assert!(near.unwrap().identity().is_hub());
    assert_eq!(*far.unwrap().identity(), node.transport.identity());
    let stats = hub.transport.stats();
    assert_eq!((stats.joined, stats.accepted), (1, 1));
    assert!(stats.refusals().all(|(_, count)| count == 0));
}

#[tokio::test]
async fn token_scope_decides_the_role_of_the_new_member() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (hub, registrar) = fleet.hub_with_registrar(folder.path());
    for scope in [Role::Hub, node_of("north")] {
        let token = registrar.create_token(scope.clone(), HOUR).unwrap();
        let key = MemberKey::generate().unwrap();
        let credentials = join_fleet(&join_config(&fleet, &hub, token), &key).await.unwrap();
        assert_eq!(credentials.identity().role, scope);
    }
}

/// Checks that joining with `token` is refused with `code`, that the hub reports this, and that it still
/// serves others.
async fn must_be_refused(fleet: &Fleet, hub: &mut Member, token: JoinToken, code: JoinRefusalCode) {
    let key = MemberKey::generate().unwrap();
    let id = token.id;
    let error = join_fleet(&join_config(fleet, hub, token), &key).await.unwrap_err();
    let JoinError::Refused { refusal, .. } = error else { panic!("{error}") };
    assert_eq!(refusal.code, code);
    let report = hub.must_have_refused(code.into()).await;
    assert!(report.detail.contains(&id.to_string()), "{report}");
    must_still_serve(fleet, hub).await;
}

#[tokio::test]
async fn token_used_before_is_refused() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    let key = MemberKey::generate().unwrap();
    join_fleet(&join_config(&fleet, &hub, token.clone()), &key).await.unwrap();
    must_be_refused(&fleet, &mut hub, token, JoinRefusalCode::UsedToken).await;
}

#[tokio::test]
async fn token_expired_is_refused() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    fleet.clock.advance(2 * HOUR);
    must_be_refused(&fleet, &mut hub, token, JoinRefusalCode::ExpiredToken).await;
}

#[tokio::test]
async fn token_with_a_wrong_secret_is_refused_and_the_right_one_still_works() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    let other = registrar.create_token(node_of("north"), HOUR).unwrap();
    let mixed = JoinToken { secret: other.secret, ..token.clone() };
    must_be_refused(&fleet, &mut hub, mixed, JoinRefusalCode::WrongSecret).await;
    let key = MemberKey::generate().unwrap();
    join_fleet(&join_config(&fleet, &hub, token), &key).await.unwrap();
}

#[tokio::test]
async fn token_of_another_registrar_is_refused() {
    let (fleet, folder) = (Fleet::new(), tempfile::tempdir().unwrap());
    let elsewhere = tempfile::tempdir().unwrap();
    let (mut hub, _) = fleet.hub_with_registrar(folder.path());
    let (_, other) = fleet.hub_with_registrar(elsewhere.path());
    let token = other.create_token(node_of("north"), HOUR).unwrap();
    must_be_refused(&fleet, &mut hub, token, JoinRefusalCode::UnknownToken).await;
}

#[tokio::test]
async fn process_without_a_registrar_refuses_joins() {
    let fleet = Fleet::new();
    let folder = tempfile::tempdir().unwrap();
    let (_hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    let mut other_hub = fleet.member(Role::Hub);
    let key = MemberKey::generate().unwrap();
    let error = join_fleet(&join_config(&fleet, &other_hub, token), &key).await.unwrap_err();
    assert!(error.to_string().contains("ask a hub"), "{error}");
    other_hub.must_have_refused(RefusalReason::JoinUnavailable).await;
    must_still_serve(&fleet, &other_hub).await;
}

#[tokio::test]
async fn secret_is_not_sent_to_a_foreign_or_false_hub() {
    let (fleet, foreign) = (Fleet::new(), Fleet::new());
    let folder = tempfile::tempdir().unwrap();
    let (hub, registrar) = fleet.hub_with_registrar(folder.path());
    let token = registrar.create_token(node_of("north"), HOUR).unwrap();
    let key = MemberKey::generate().unwrap();
    for (false_hub, reason) in [
        (foreign.member(Role::Hub), RefusalReason::ForeignCa),
        (fleet.member(node_of("north")), RefusalReason::WrongIdentity),
    ] {
        let error = join_fleet(&join_config(&fleet, &false_hub, token.clone()), &key).await.unwrap_err();
        let JoinError::Connect(ConnectError::NotTrusted { reason: found, .. }) = error else {
            panic!("{error}")
        };
        assert_eq!(found, reason);
    }
    join_fleet(&join_config(&fleet, &hub, token), &key).await.expect("the token was not spent");
}

#[tokio::test]
async fn full_join_slots_do_not_keep_members_out() {
    let fleet = Fleet::new();
    let mut hub = fleet.member_with(&fleet.credentials(Role::Hub), |config| config.limits.joins_max = 1);
    // A stranger is a raw QUIC client without a certificate.
    let (endpoint, config) = stranger(&fleet, ALPN_JOIN);
    let dial = || async { endpoint.connect_with(config.clone(), hub.addr, "codeco").unwrap().await };
    // Two clients connect and send nothing: the first occupies the only join slot, so the second is refused.
    let first = soon("the first", dial()).await.unwrap();
    let second = soon("the second", dial()).await.unwrap();
    let one_too_many = soon("one to be refused", async {
        tokio::select! { end = first.closed() => end, end = second.closed() => end }
    })
    .await;
    assert!(one_too_many.to_string().contains("too many want to join"), "{one_too_many}");
    hub.must_have_refused(RefusalReason::TooManyHandshakes).await;
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn oversized_or_garbled_join_request_is_refused() {
    let fleet = Fleet::new();
    let join = StreamKind::Join.byte();
    // The bytes are: the stream kind (1 byte); the message's kind, 3 for a join request, and its flags (4);
    // the length of its body (4); the body.
    let oversized = [&[join, 3, 0, 0, 0][..], &(1_u32 << 30).to_le_bytes()].concat();
    let garbled = [&[join, 3, 0, 0, 0][..], &3_u32.to_le_bytes(), &[0xff; 3]].concat();
    let other_stream = vec![StreamKind::Gossip.byte()];
    for (bytes, reason) in [
        (oversized, RefusalReason::Oversized),
        (garbled, RefusalReason::Malformed),
        (other_stream, RefusalReason::UnknownStreamKind),
    ] {
        let mut hub = fleet.member(Role::Hub);
        let (endpoint, config) = stranger(&fleet, ALPN_JOIN);
        let connection = endpoint.connect_with(config, hub.addr, "codeco").unwrap().await.unwrap();
        let (mut send, _receive) = connection.open_bi().await.unwrap();
        send.write_all(&bytes).await.unwrap();
        soon("the end", connection.closed()).await;
        hub.must_have_refused(reason).await;
        must_still_serve(&fleet, &hub).await;
    }
}
