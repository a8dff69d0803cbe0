//! A hostile network peer for stories, using any certificate that the test gives it.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::peers::inspect;
use codeco_protocol::gossip::{GossipMessage, Probe, SealedDelta};
use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};
use codeco_protocol::messages::{ControlBatch, ControlMessage};
use codeco_protocol::wire;
use codeco_session::{Binding, Limits, Sessions};
use codeco_tests::WAIT_TIMEOUT;
use codeco_transport::identity::{
    ALPN_JOIN, CERTIFICATE_LIFETIME, Ca, Credentials, CredentialsSlot, ExpectedPeer, JoinReply, JoinRequest,
    JoinToken, MemberKey, SpiffeId, TrustClock, TrustDomain, Validity, join_client_config,
};
use codeco_transport::{PeerConnection, StreamKind, Transport, TransportConfig};
use quinn::crypto::rustls::QuicClientConfig;
use tokio::time::timeout;

/// A loopback address with any free port.
pub(crate) fn loopback() -> SocketAddr {
    "127.0.0.1:0".parse().unwrap()
}

pub(crate) fn node_role(cluster: &str) -> Role {
    Role::Node(ClusterName::new(cluster).unwrap())
}

/// Loads the CA of the fleet from its hub's state folder.
pub(crate) fn authority(hub_state: &Path) -> Ca {
    Ca::load(&hub_state.join("ca").join("ca.pem")).unwrap()
}

/// Creates another CA with the same trust domain as `ca`.
pub(crate) fn foreign_ca(ca: &Ca) -> Ca {
    let domain = TrustDomain::new(ca.trust_domain().as_str()).unwrap();
    Ca::create(&domain, TrustClock::system().now()).unwrap()
}

/// Issues credentials for a new member with this role.
pub(crate) fn credentials(ca: &Ca, role: Role) -> Credentials {
    let key = MemberKey::generate().unwrap();
    let identity = Identity { role, id: MemberId::random() };
    let validity = Validity::starting(TrustClock::system().now(), CERTIFICATE_LIFETIME);
    let issued = ca.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
    Credentials::new(&key, &issued.der, ca.certificate()).unwrap()
}

/// Listens at `address` with the given credentials, until dropped.
pub(crate) async fn listen(address: SocketAddr, credentials: &Credentials) -> Transport {
    Transport::bind(TransportConfig::new(address), credentials).unwrap()
}

/// A client that trusts any member of the fleet of `ca`, and presents `presented` as its certificate.
fn client(ca: &Ca, alpn: &[u8], presented: Option<&Credentials>) -> (quinn::Endpoint, quinn::ClientConfig) {
    let mut tls = join_client_config(ca.key_hash(), TrustClock::system(), ExpectedPeer::Any).unwrap();
    tls.alpn_protocols = vec![alpn.to_vec()];
    if let Some(presented) = presented {
        tls.client_auth_cert_resolver = CredentialsSlot::new(presented.clone());
    }
    let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
    (quinn::Endpoint::client(loopback()).unwrap(), config)
}

/// Dials as a member and returns the reason why the peer closed the connection, which it must do.
pub(crate) async fn dial_until_closed(
    ca: &Ca,
    to: SocketAddr,
    alpn: &[u8],
    presented: Option<&Credentials>,
) -> String {
    let (endpoint, config) = client(ca, alpn, presented);
    let close_reason = async {
        match endpoint.connect_with(config, to, "codeco").unwrap().await {
            Ok(connection) => connection.closed().await,
            Err(error) => error,
        }
    };
    timeout(WAIT_TIMEOUT, close_reason).await.expect("the peer closes the connection").to_string()
}

/// Opens a connection with valid member credentials.
pub(crate) async fn connected(credentials: &Credentials, to: SocketAddr) -> (Transport, PeerConnection) {
    let transport = Transport::bind(TransportConfig::new(loopback()), credentials).unwrap();
    let connection = transport.connect(to, ExpectedPeer::Any).await.unwrap();
    (transport, connection)
}

/// Announces a 4 GiB message on a stream of this kind, and waits until the peer closes the connection or the
/// stream.
pub(crate) async fn send_oversized(
    credentials: &Credentials,
    to: SocketAddr,
    kind: StreamKind,
    message_kind: u16,
) {
    let (_transport, connection) = connected(credentials, to).await;
    let (mut send, mut receive) = connection.open_bi(kind).await.unwrap();
    let kind = message_kind.to_le_bytes();
    // A frame header: the message kind, two zero bytes, and a length of `u32::MAX`.
    let header = [kind[0], kind[1], 0, 0, 0xff, 0xff, 0xff, 0xff];
    // The peer may refuse before the whole header is sent.
    let _ = send.write_all(&header).await;
    let mut buffer = [0; 16];
    let answer = timeout(WAIT_TIMEOUT, receive.read(&mut buffer)).await.expect("the peer ends the stream");
    assert!(!matches!(answer, Ok(Some(_))), "an answer to an oversized message");
}

/// A connection that is closed when dropped.
///
/// An acknowledgement only says that data has arrived, and a member discards what it has not read when a
/// connection ends. So a test keeps this until it has seen the effect of what it sent.
#[must_use]
pub(crate) struct OpenConnection {
    connection: PeerConnection,
    _transport: Transport,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.connection.close(codeco_transport::CloseReason::Unneeded);
    }
}

/// Sends the messages to `to` on a new gossip stream, and waits until they have arrived.
pub(crate) async fn gossip(
    credentials: &Credentials,
    to: SocketAddr,
    messages: &[GossipMessage],
) -> OpenConnection {
    let (_transport, connection) = connected(credentials, to).await;
    let (mut send, _receive) = connection.open_bi(StreamKind::Gossip).await.unwrap();
    for message in messages {
        // The peer may have closed the stream.
        if codeco_transport::write_frame(&mut send, message, WAIT_TIMEOUT).await.is_err() {
            break;
        }
    }
    let _ = send.finish();
    // Wait until the data is acknowledged or the connection is refused.
    let _ = timeout(WAIT_TIMEOUT, send.stopped()).await.expect("the peer takes the messages");
    OpenConnection { connection, _transport }
}

/// Obtains from `to` the relayed facts of another member of its cluster, from version zero and with the
/// owner's signatures.
pub(crate) async fn fetch_relayed_facts(credentials: &Credentials, to: SocketAddr) -> SealedDelta {
    let (_transport, connection) = connected(credentials, to).await;
    let (mut send, _receive) = connection.open_bi(StreamKind::Gossip).await.unwrap();
    // An empty offer opens the exchange. An offer lists the members («owners») whose facts the sender has,
    // with their versions.
    codeco_transport::write_frame(&mut send, &GossipMessage::Offer(Vec::new()), WAIT_TIMEOUT).await.unwrap();
    let relayed = async {
        loop {
            let (kind, _send, mut receive) = connection.accept_bi().await.unwrap();
            if kind != StreamKind::Gossip {
                continue;
            }
            loop {
                match codeco_transport::read_frame::<GossipMessage>(&mut receive, WAIT_TIMEOUT).await.unwrap()
                {
                    GossipMessage::Sealed(sealed) if sealed.owner != *connection.identity() => return sealed,
                    // Claim to have nothing of the offered owners, so that the peer sends all their facts.
                    GossipMessage::Offer(versions) => {
                        let zero_versions =
                            versions.into_iter().map(|(owner, _)| (owner, Default::default()));
                        let ask = GossipMessage::Have(zero_versions.collect());
                        codeco_transport::write_frame(&mut send, &ask, WAIT_TIMEOUT).await.unwrap();
                    }
                    _ => {}
                }
            }
        }
    };
    let sealed = timeout(WAIT_TIMEOUT, relayed).await.expect("facts are passed on within a cluster");
    connection.close(codeco_transport::CloseReason::Unneeded);
    sealed
}

/// Sends `count` probes as fast as possible.
pub(crate) async fn flood_of_probes(credentials: &Credentials, to: SocketAddr, count: u32) -> OpenConnection {
    let (_transport, connection) = connected(credentials, to).await;
    for sequence in 0..count {
        let probe = wire::encode(&Probe::Ping { sequence, reverse_path_ok: true, view: 0 }).unwrap();
        if connection.send_datagram_wait(probe.into()).await.is_err() {
            break;
        }
    }
    // A round trip on a stream shows that the earlier datagrams have been sent.
    let _ = inspect(&connection, &codeco_fabric::peers::InspectRequest::Events).await;
    OpenConnection { connection, _transport }
}

/// Sends control messages over a new actor session, as a real member does. Returns the number of messages in
/// the reply.
pub(crate) async fn send_control(
    credentials: &Credentials,
    to: SocketAddr,
    messages: Vec<ControlMessage>,
) -> usize {
    let (_transport, connection) = connected(credentials, to).await;
    let kind =
        if connection.identity().is_hub() { StreamKind::BareSession } else { StreamKind::ActorSession };
    let (send, receive) = connection.open_bi(kind).await.unwrap();
    // The handler answers every incoming call with an empty body.
    let handler =
        |_, _| -> std::pin::Pin<Box<dyn Future<Output = Vec<u8>> + Send>> { Box::pin(async { Vec::new() }) };
    let (sessions, _events) =
        Sessions::start(credentials.identity(), Limits::default(), handler).await.unwrap();
    let peer = connection.identity().clone();
    let binding = Binding(connection.binding());
    if peer.is_hub() {
        sessions.attach_without_handshake(peer.clone(), binding, send, receive).await.unwrap();
    } else {
        // The `false` marks this end as the one that dialled.
        sessions.attach(peer.clone(), binding, send, receive, false).await.unwrap();
    }
    let batch = wire::encode(&ControlBatch { messages }).unwrap();
    let answer = sessions.call(&peer, &batch, Duration::from_secs(10)).await.unwrap();
    sessions.stop().await;
    wire::decode::<ControlBatch>(&answer).unwrap().messages.len()
}

/// Requests to join with `token` and a signing request that asks for the given name. Returns the identity in
/// the issued certificate, or the reason for the refusal.
pub(crate) async fn join(
    ca: &Ca,
    to: SocketAddr,
    token: &JoinToken,
    requested_name: &str,
) -> Result<Identity, String> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.subject_alt_names = vec![rcgen::SanType::URI(requested_name.try_into().unwrap())];
    let request = params.serialize_request(&key).unwrap();
    let (endpoint, config) = client(ca, ALPN_JOIN, None);
    let connection = endpoint.connect_with(config, to, "codeco").unwrap().await.unwrap();
    let (mut send, mut receive) = connection.open_bi().await.unwrap();
    send.write_all(&[StreamKind::Join.byte()]).await.unwrap();
    let (id, secret) = (token.id, token.secret.clone());
    let request = JoinRequest { token: id, secret, signing_request: request.der().to_vec() };
    codeco_transport::write_frame(&mut send, &request, WAIT_TIMEOUT).await.unwrap();
    match codeco_transport::read_frame::<JoinReply>(&mut receive, WAIT_TIMEOUT).await.unwrap() {
        JoinReply::Granted(grant) | JoinReply::Founder(grant) => {
            let id = SpiffeId::of_certificate(&grant.certificate).unwrap();
            Ok(id.within(ca.trust_domain()).unwrap())
        }
        JoinReply::Refused(refusal) => Err(refusal.to_string()),
    }
}

/// Sends one API request over TLS, with any token or none. `method_and_path` begins the request line. Returns
/// the status and the body.
pub(crate) fn ask_api(
    ca: &Ca,
    api: SocketAddr,
    method_and_path: &str,
    token: Option<&str>,
    body: &str,
) -> (u16, String) {
    let mut tls = join_client_config(ca.key_hash(), TrustClock::system(), ExpectedPeer::Hub).unwrap();
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let name = rustls::pki_types::ServerName::try_from("hub").unwrap();
    let connection = rustls::ClientConnection::new(Arc::new(tls), name).unwrap();
    let socket = TcpStream::connect(api).unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut stream = rustls::StreamOwned::new(connection, socket);
    let token = token.map_or_default(|token| format!("authorization: Bearer {token}\r\n"));
    let length = body.len();
    write!(
        stream,
        "{method_and_path} HTTP/1.1\r\nhost: hub\r\n{token}content-length: {length}\r\nconnection: close\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = Vec::new();
    // rustls reports an error if the server closes without a TLS alert; the data read before that is still
    // valid.
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    let body = answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned());
    (status.unwrap_or_else(|| panic!("no HTTP: {answer:?}")), body.unwrap_or_default())
}
