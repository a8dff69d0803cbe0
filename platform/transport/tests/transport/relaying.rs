//! Tests of relaying between members that cannot dial each other.

use std::net::SocketAddr;
use std::time::Duration;

use codeco_protocol::ids::{MemberId, Role};
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{
    CloseReason, ConnectError, Impairment, Limits, PeerConnection, Peers, RelayDrop, StreamKind, Transport,
    is_relayed,
};
use tokio::io::AsyncWriteExt;

use crate::fixtures::{Fleet, Member, loopback, node_of, soon};

const FAULT_DURATION: Duration = Duration::from_secs(600);

/// A hub and two members connected to it. Direct packets between the two members are dropped.
struct RelayFixture {
    fleet: Fleet,
    hub: Member,
    ends: [Member; 2],
    /// Both ends of each member's connection to the hub, kept open: the member's end, then the hub's, first
    /// for `ends[0]` and then for `ends[1]`.
    kept: Vec<PeerConnection>,
}

async fn connect(from: &Member, to: &Member) -> (PeerConnection, PeerConnection) {
    let dialled = soon("a connection", from.transport.connect(to.addr, ExpectedPeer::Any)).await.unwrap();
    let accepted = soon("the other end", to.transport.accept()).await.unwrap();
    (dialled, accepted)
}

async fn partitioned_pair() -> RelayFixture {
    relay_fixture(true, loopback()).await
}

/// Builds the fixture. With `cut`, direct packets between the two members are dropped. Without it, fault
/// injection is off, so the sockets send and receive packets in batches.
async fn relay_fixture(cut: bool, listen: SocketAddr) -> RelayFixture {
    let fleet = Fleet::new();
    let limits = Limits {
        idle_timeout: Duration::from_secs(7),
        keep_alive: Duration::from_secs(1),
        ..Limits::default()
    };
    let member = |role: Role| {
        fleet.member_with(&fleet.credentials(role), |config| {
            config.listen = listen;
            config.faults = cut;
            config.limits = limits.clone();
        })
    };
    let hub = member(Role::Hub);
    let ends = [member(node_of("west")), member(node_of("east"))];
    hub.transport.relaying().set_serves(true);
    let mut kept = Vec::new();
    for (index, end) in ends.iter().enumerate() {
        let other = ends[1 - index].addr;
        if cut {
            end.transport.impair(Peers::Only(vec![other]), Impairment::CUT, FAULT_DURATION).unwrap();
        }
        let (dialled, accepted) = connect(end, &hub).await;
        // The flag says whether the peer may relay for this side: the hub may for the member, but not the
        // reverse.
        end.transport.relaying().admit(&dialled, true);
        hub.transport.relaying().admit(&accepted, false);
        kept.extend([dialled, accepted]);
    }
    RelayFixture { fleet, hub, ends, kept }
}

fn id(member: &Member) -> MemberId {
    member.transport.identity().id
}

async fn dial_relayed(from: &Transport, to: &Member, relay: &Member) -> Result<PeerConnection, ConnectError> {
    // The address is virtual: packets to it go through the relay.
    let address = from.relaying().open(id(to), id(relay)).unwrap();
    soon("a relayed connection", from.connect(address, ExpectedPeer::Id(to.transport.identity()))).await
}

/// Sends `len` bytes over a stream and checks that they are echoed.
async fn echo(near: &PeerConnection, far: &PeerConnection, len: usize) {
    let sent: Vec<u8> = (0..len).map(|n| u8::try_from(n % 251).unwrap()).collect();
    let client = async {
        let (mut send, mut recv) = near.open_bi(StreamKind::Introspection).await.unwrap();
        let writing = async {
            send.write_all(&sent).await.unwrap();
            send.finish().unwrap();
        };
        let (echoed, ()) = tokio::join!(recv.read_to_end(len + 1), writing);
        echoed.unwrap()
    };
    let server = async {
        let (_, mut send, mut recv) = far.accept_bi().await.unwrap();
        tokio::io::copy(&mut recv, &mut send).await.unwrap();
        send.shutdown().await.unwrap();
    };
    let (echoed, ()) = soon("an echo", async { tokio::join!(client, server) }).await;
    assert!(echoed == sent, "{} of {len} bytes came back, or they differ", echoed.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_members_connect_end_to_end_through_a_relay() {
    let RelayFixture { hub, ends: [a, b], kept, .. } = partitioned_pair().await;
    let dialled = dial_relayed(&a.transport, &b, &hub).await.unwrap();
    let accepted = soon("the other end", b.transport.accept()).await.unwrap();

    assert_eq!(*dialled.identity(), b.transport.identity(), "the certificates are the peers' own");
    assert_eq!(*accepted.identity(), a.transport.identity());
    assert_eq!(dialled.binding(), accepted.binding(), "the secrets of one handshake, with nobody between");
    assert!(dialled.is_relayed() && accepted.is_relayed() && !kept[0].is_relayed());
    assert_eq!(a.transport.relaying().via(dialled.remote_addr()), Some(id(&hub)));
    assert_eq!(b.transport.relaying().via(accepted.remote_addr()), Some(id(&hub)));

    echo(&dialled, &accepted, 1 << 20).await;
    echo(&accepted, &dialled, 10_000).await;
    accepted.send_datagram(bytes::Bytes::from_static(b"ping")).unwrap();
    assert_eq!(soon("a datagram", dialled.read_datagram()).await.unwrap().as_ref(), b"ping");

    let stats = hub.transport.relaying().stats();
    // The 1 MiB crossed the hub twice, there and back.
    assert!(stats.forwarded_bytes > 2 << 20 && stats.forwarded > 1_000, "{stats:?}");
    let sender_stats = a.transport.relaying().stats();
    assert!(
        sender_stats.sent > 500 && sender_stats.delivered > 500 && sender_stats.forwarded == 0,
        "{sender_stats:?}"
    );
    assert_eq!(hub.transport.stats().accepted, 2, "the hub has no part in that connection");
    // From QUIC's minimum to the UDP payload of an Ethernet frame.
    assert!(dialled.path().mtu >= 1_200 && dialled.path().mtu <= 1_472);

    dialled.close(CloseReason::Shutdown);
    let end = soon("the end", accepted.closed()).await;
    assert!(end.to_string().contains("shutdown"), "{end}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn socket_batches_carry_relayed_and_direct_packets_together() {
    let RelayFixture { hub, ends: [a, b], kept, .. } = relay_fixture(false, loopback()).await;
    let dialled = dial_relayed(&a.transport, &b, &hub).await.unwrap();
    let accepted = soon("the other end", b.transport.accept()).await.unwrap();
    let direct = connect(&a, &b).await;
    // Use all connections at once: the relayed one, those to the relay (which share its addresses), and a
    // direct one.
    tokio::join!(
        echo(&dialled, &accepted, 400_000),
        echo(&kept[0], &kept[1], 400_000),
        echo(&kept[3], &kept[2], 400_000),
        echo(&direct.0, &direct.1, 400_000),
    );
    let stats = b.transport.relaying().stats();
    assert_eq!(stats.dropped(RelayDrop::Malformed) + stats.dropped(RelayDrop::QueueFull), 0, "{stats:?}");
    assert!(dialled.is_relayed() && !direct.0.is_relayed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs IPv6: .ci/run"]
async fn relaying_works_over_ipv6() {
    let listen: SocketAddr = "[::1]:0".parse().unwrap();
    let RelayFixture { hub, ends: [a, b], kept: _kept, .. } = relay_fixture(true, listen).await;
    let dialled = dial_relayed(&a.transport, &b, &hub).await.unwrap();
    let accepted = soon("the other end", b.transport.accept()).await.unwrap();
    echo(&dialled, &accepted, 100_000).await;
    assert!(dialled.is_relayed() && accepted.is_relayed() && dialled.remote_addr().is_ipv6());
    assert_eq!(b.transport.relaying().via(accepted.remote_addr()), Some(id(&hub)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relayed_dial_verifies_the_identity_of_the_peer() {
    let RelayFixture { fleet, hub, ends: [a, b], kept: _kept } = partitioned_pair().await;
    // The member behind the relay is not the expected one, although it belongs to the same fleet.
    let stranger = fleet.credentials(node_of("east")).identity().clone();
    let address = a.transport.relaying().open(id(&b), id(&hub)).unwrap();
    let refused =
        soon("a refusal", a.transport.connect(address, ExpectedPeer::Id(stranger))).await.unwrap_err();
    assert!(matches!(refused, ConnectError::NotTrusted { .. }), "{refused}");
    // A direct dial times out.
    let lost = soon("a time-out", a.transport.connect(b.addr, ExpectedPeer::Any)).await.unwrap_err();
    assert!(matches!(lost, ConnectError::Timeout { .. }), "{lost}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relayed_connection_fails_over_and_ends_with_the_last_relay() {
    let RelayFixture { fleet, hub, ends: [a, b], kept } = partitioned_pair().await;
    let second = fleet.member(Role::Hub);
    second.transport.relaying().set_serves(true);
    let mut second_connections = Vec::new();
    for end in [&a, &b] {
        let (dialled, accepted) = connect(end, &second).await;
        end.transport.relaying().admit(&dialled, true);
        second.transport.relaying().admit(&accepted, false);
        second_connections.extend([dialled, accepted]);
    }
    let dialled = dial_relayed(&a.transport, &b, &hub).await.unwrap();
    let accepted = soon("the other end", b.transport.accept()).await.unwrap();
    echo(&dialled, &accepted, 10_000).await;
    let before = second.transport.relaying().stats().forwarded;

    // Both members stop using the first hub as a relay.
    for (end, connection) in [(&a, &kept[0]), (&b, &kept[2])] {
        end.transport.relaying().withdraw(id(&hub), connection.stable_id());
    }
    echo(&dialled, &accepted, 100_000).await;
    assert!(second.transport.relaying().stats().forwarded > before + 100);
    assert_eq!(a.transport.relaying().via(dialled.remote_addr()), Some(id(&second)));

    for (end, connection) in [(&a, &second_connections[0]), (&b, &second_connections[2])] {
        end.transport.relaying().withdraw(id(&second), connection.stable_id());
    }
    let end = soon("the idle time-out", dialled.closed()).await;
    assert_eq!(end, codeco_transport::ConnectionEnd::TimedOut);
    assert!(a.transport.relaying().stats().dropped(RelayDrop::NoRelay) > 0);
}

#[tokio::test]
async fn unauthorised_relay_packets_are_counted_and_dropped() {
    let RelayFixture { hub, ends: [a, b], kept: _kept, .. } = partitioned_pair().await;
    let stranger = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    // A well-formed relay packet for `b`: a header of 10 bytes, the destination's id, then a payload. Its
    // first 20 bytes alone are malformed.
    let mut packet = vec![7, 0x11, 0, 0, 0, 0, 0, 0, 0, 0];
    packet.extend(id(&b).0.to_be_bytes());
    packet.extend([0x40; 60]);
    stranger.send_to(&packet, hub.addr).await.unwrap();
    stranger.send_to(&packet[..20], hub.addr).await.unwrap();
    soon("both counts", async {
        loop {
            let stats = hub.transport.relaying().stats();
            if stats.dropped(RelayDrop::UnknownSender) == 1 && stats.dropped(RelayDrop::Malformed) == 1 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    assert_eq!(hub.transport.relaying().stats().forwarded, 0);
    assert_eq!(b.transport.relaying().stats().delivered, 0);
    // With relaying disabled at the hub, a relayed dial times out.
    hub.transport.relaying().set_serves(false);
    let refused = dial_relayed(&a.transport, &b, &hub).await.unwrap_err();
    assert!(matches!(refused, ConnectError::Timeout { addr, .. } if is_relayed(addr)), "{refused}");
    assert!(hub.transport.relaying().stats().dropped(RelayDrop::NotServing) > 0);
}
