//! Tests of connections between members.

use std::time::Duration;

use bytes::Bytes;
use codeco_protocol::ids::Role;
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{
    CloseReason, ConnectError, ConnectionEnd, DatagramError, RefusalReason, StreamKind, Transport,
    TransportConfig,
};

use crate::fixtures::{
    Fleet, PATIENCE, cluster, connected, must_echo, must_still_serve, node_of, short_deadline_limits, soon,
};

#[tokio::test]
async fn members_connected_know_each_other_and_exchange_streams_and_datagrams() {
    let fleet = Fleet::new();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (dialled, accepted) = connected(&node, &hub).await;
    assert_eq!(*dialled.identity(), hub.transport.identity());
    assert_eq!(*accepted.identity(), node.transport.identity());
    assert_eq!(accepted.remote_addr(), node.addr, "dials from the port it listens on");
    assert!(dialled.is_dialled() && !accepted.is_dialled());

    must_echo(&dialled, &accepted).await;
    must_echo(&accepted, &dialled).await;
    dialled.send_datagram(Bytes::from_static(b"probe")).unwrap();
    assert_eq!(soon("a datagram", accepted.read_datagram()).await.unwrap(), "probe");
    let long = Bytes::from(vec![0; 5_000]);
    assert!(matches!(dialled.send_datagram(long), Err(DatagramError::TooLong { len: 5_000, .. })));
    assert_eq!((hub.transport.stats().accepted, node.transport.stats().dialled), (1, 1));
}

#[tokio::test]
async fn binding_is_shared_by_both_ends_and_unique_per_connection() {
    let fleet = Fleet::new();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    let (near_again, far_again) = connected(&node, &hub).await;
    // A binding is a value derived from the TLS secrets of one connection.
    assert_eq!(near.binding(), far.binding());
    assert_eq!(near_again.binding(), far_again.binding());
    assert_ne!(near.binding(), near_again.binding());
    assert_ne!(near.binding(), [0; 16]);
    let (mut a, mut b) = ([0; 32], [0; 32]);
    near.export_keying_material(&mut a, b"label", b"x").unwrap();
    far.export_keying_material(&mut b, b"label", b"x").unwrap();
    assert_eq!(a, b);
}

#[tokio::test]
async fn dialler_refuses_an_unexpected_role_or_identity() {
    let fleet = Fleet::new();
    let (north, hub) = (fleet.member(node_of("north")), fleet.member(Role::Hub));
    let expectations = [
        ExpectedPeer::Hub,
        ExpectedPeer::NodeOf(cluster("south")),
        ExpectedPeer::Id(hub.transport.identity()),
    ];
    for expected in expectations {
        // Use a new dialler each time, so that its counters show only this refusal.
        let mut dialler = fleet.member(node_of("north"));
        let error = dialler.transport.connect(north.addr, expected.clone()).await.unwrap_err();
        assert!(
            matches!(error, ConnectError::NotTrusted { reason: RefusalReason::WrongIdentity, .. }),
            "{expected}: {error}"
        );
        let refusal = dialler.must_have_refused(RefusalReason::WrongIdentity).await;
        assert!(refusal.detail.contains(&expected.to_string()), "{refusal}");
    }
    must_still_serve(&fleet, &north).await;
}

#[tokio::test]
async fn acceptor_refuses_a_role_that_it_does_not_admit() {
    let fleet = Fleet::new();
    let mut picky = fleet.member_with(&fleet.credentials(node_of("north")), |config| {
        config.admits = ExpectedPeer::OneOf(vec![ExpectedPeer::Hub, ExpectedPeer::NodeOf(cluster("good"))]);
    });
    let stranger = fleet.member(node_of("south"));
    let error = stranger.transport.connect(picky.addr, ExpectedPeer::Any).await.unwrap_err();
    assert!(matches!(error, ConnectError::Refused { reason: RefusalReason::WrongIdentity, .. }), "{error}");
    let refusal = picky.must_have_refused(RefusalReason::WrongIdentity).await;
    assert!(refusal.detail.contains("/cluster/south/node/"), "{refusal}");
    must_still_serve(&fleet, &picky).await;
}

#[tokio::test]
async fn stream_of_unknown_kind_is_reset_while_its_connection_lives_on() {
    let fleet = Fleet::new();
    let (mut hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    // Join streams are not allowed on a member's connection.
    let (_send, mut receive) = near.open_bi(StreamKind::Join).await.unwrap();
    let refused = async {
        let error = receive.read_to_end(10).await.unwrap_err();
        assert!(error.to_string().contains("reset"), "{error}");
    };
    // One receiver handles both: it skips the bad stream and accepts the good one.
    soon("both", async { tokio::join!(refused, must_echo(&near, &far)) }).await;
    let refusal = hub.must_have_refused(RefusalReason::UnknownStreamKind).await;
    // 6 is the byte of `StreamKind::Join`.
    assert!(refusal.detail.contains("starts with 6"), "{refusal}");
    must_still_serve(&fleet, &hub).await;
}

#[tokio::test]
async fn connection_to_a_killed_member_ends_as_soon_as_it_restarts() {
    let fleet = Fleet::new();
    let long_idle_timeout = |config: &mut TransportConfig| {
        config.limits.idle_timeout = Duration::from_secs(600);
        config.limits.keep_alive = Duration::from_millis(50);
    };
    let node = fleet.member_with(&fleet.credentials(node_of("north")), long_idle_timeout);
    let credentials = fleet.credentials(Role::Hub);

    // The hub lives in a runtime of its own, which dies without another packet, as under SIGKILL.
    let hub_runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let hub = {
        let _inside = hub_runtime.enter();
        fleet.member_with(&credentials, long_idle_timeout)
    };
    let addr = hub.addr;
    let (near, far) = connected(&node, &hub).await;
    // Wait for the runtime's last task, which would otherwise send a close frame when the hub is dropped
    // below.
    let killed = tokio::task::spawn_blocking(move || hub_runtime.shutdown_timeout(PATIENCE));
    soon("the death", killed).await.unwrap();
    drop((hub, far));
    let restarted = soon("the port", async {
        loop {
            let config = TransportConfig { listen: addr, ..fleet.config() };
            match Transport::bind(config, &credentials) {
                Ok(transport) => break transport,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    })
    .await;
    // `Forgotten`: the restarted hub does not know the connection, and answers with a stateless reset.
    assert_eq!(soon("the end", near.closed()).await, ConnectionEnd::Forgotten);
    let (again, _far) = soon("a connection", async {
        tokio::join!(node.transport.connect(addr, ExpectedPeer::Hub), restarted.accept())
    })
    .await;
    assert_eq!(*again.unwrap().identity(), restarted.identity());
}

#[tokio::test]
async fn accepting_a_stream_is_cancel_safe() {
    let fleet = Fleet::new();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    for _ in 0..50 {
        let waiting = far.accept_bi();
        tokio::select! {
            biased;
            _ = waiting => panic!("nothing was opened yet"),
            () = tokio::task::yield_now() => {}
        }
    }
    must_echo(&near, &far).await;
}

#[tokio::test]
async fn closing_an_ended_connection_keeps_the_peers_reason() {
    let fleet = Fleet::new();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    far.close(CloseReason::Shutdown);
    let end = soon("the end", near.closed()).await;
    near.close(CloseReason::Unneeded);
    assert_eq!(near.end(), Some(end));
}

#[tokio::test]
async fn closing_everything_tells_each_peer_the_reason() {
    // A peer that is paused until the closed connection is forgotten may get a stateless reset instead of the
    // close reason. So one attempt in five must succeed; any outcome other than these two fails at once.
    for _ in 0..5 {
        if all_peers_receive_the_reason().await {
            return;
        }
    }
    panic!("in five tries the reason never reached all peers");
}

/// Closes a hub with two peers. Returns `true` if both learn the reason, and `false` if one gets a stateless
/// reset.
async fn all_peers_receive_the_reason() -> bool {
    let fleet = Fleet::new();
    let hub = fleet.member(Role::Hub);
    let nodes = [fleet.member(node_of("north")), fleet.member(node_of("south"))];
    let mut ends = Vec::new();
    for node in &nodes {
        ends.push(connected(node, &hub).await);
    }
    assert!(soon("the close", hub.transport.close_all(CloseReason::Shutdown)).await, "all was sent");
    assert!(soon("the last accept", hub.transport.accept()).await.is_none());
    let mut notified = 0;
    for (near, _far) in &ends {
        match soon("the end", near.closed()).await {
            ConnectionEnd::ByPeer { reason: CloseReason::Shutdown, .. } => notified += 1,
            ConnectionEnd::Forgotten => {}
            other => panic!("{other}"),
        }
    }
    notified == ends.len()
}

#[tokio::test]
async fn member_beyond_the_connection_limit_is_refused_until_another_leaves() {
    let fleet = Fleet::new();
    let mut hub =
        fleet.member_with(&fleet.credentials(Role::Hub), |config| config.limits.connections_max = 1);
    let first = fleet.member(node_of("north"));
    let (near, far) = connected(&first, &hub).await;
    let second = fleet.member(node_of("south"));
    let error = second.transport.connect(hub.addr, ExpectedPeer::Hub).await.unwrap_err();
    assert!(
        matches!(error, ConnectError::Refused { reason: RefusalReason::TooManyConnections, .. }),
        "{error}"
    );
    hub.must_have_refused(RefusalReason::TooManyConnections).await;
    must_echo(&near, &far).await;
    near.close(CloseReason::Unneeded);
    soon("the end", far.closed()).await;
    drop((near, far));
    soon("room", async { while second.transport.connect(hub.addr, ExpectedPeer::Hub).await.is_err() {} })
        .await;
}

#[tokio::test]
async fn members_connect_after_address_validation_under_load() {
    let fleet = Fleet::new();
    // With a threshold of 0, every dialler must first prove its address by a QUIC retry.
    let hub = fleet.member_with(&fleet.credentials(Role::Hub), |config| config.limits.retry_from = 0);
    must_still_serve(&fleet, &hub).await;
    assert_eq!(hub.transport.stats().retries, 1);
}

#[tokio::test]
async fn renewed_credentials_keep_old_connections_and_serve_new_ones() {
    let fleet = Fleet::new();
    let (hub, node) = (fleet.member(Role::Hub), fleet.member(node_of("north")));
    let (near, far) = connected(&node, &hub).await;
    let renewed = fleet.credentials(Role::Hub);
    hub.transport.renew(renewed.clone());
    must_echo(&near, &far).await;
    let (near, _far) = connected(&node, &hub).await;
    assert_eq!(near.identity(), renewed.identity());
}

#[tokio::test]
async fn dialling_where_nobody_listens_ends_at_the_deadline() {
    let fleet = Fleet::new();
    let node = fleet
        .member_with(&fleet.credentials(node_of("north")), |config| config.limits = short_deadline_limits());
    // Bind the port so that no other process answers there, but never read from it.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let error = node.transport.connect(silent.local_addr().unwrap(), ExpectedPeer::Hub).await.unwrap_err();
    assert!(
        matches!(error, ConnectError::Timeout { deadline, .. } if deadline == Duration::from_millis(300)),
        "{error}"
    );
}
