//! The way of a [tunnel](codeco_protocol::tunnel) from an API to a node.
//!
//! A hub dials a trunk for each tunnel, along the path of the connection that the node has opened. So a tunnel
//! passes NAT, and neither its bytes nor a reader that stalls take room on the connection that carries decisions.
//! A node's own API reaches it in memory.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::tunnel::{CHUNK_LEN, HEADER_LEN, Opening, Record};
use codeco_protocol::units::Micros;
use codeco_transport::{Path, PeerConnection, Trunk};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::peers::SharedState;

/// Deadline for a tunnel's trunk, its request and the node's answer. It is below the API's own.
pub const OPEN_DEADLINE: Duration = Duration::from_secs(20);
/// Interval between the pings of a tunnel's trunk.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Number of pings without an answer after which a tunnel is given up.
const UNANSWERED_MAX: u64 = 30;

/// The bytes from the other end.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;
/// The bytes to the other end.
pub type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// Reads the next record. Returns `None` if the stream has ended between two. Not cancel safe.
///
/// # Errors
/// The stream has failed, or the record is malformed.
pub async fn read_record(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Record>> {
    let mut header = [0; HEADER_LEN];
    if reader.read(&mut header[..1]).await? == 0 {
        return Ok(None);
    }
    reader.read_exact(&mut header[1..]).await?;
    let mut body = vec![0; Record::body_len(header).map_err(io::Error::other)?];
    reader.read_exact(&mut body).await?;
    Record::decode(header, body).map(Some).map_err(io::Error::other)
}

/// Sends a record, and waits while the other end does not read.
///
/// # Errors
/// The stream has failed.
pub async fn write_record(writer: &mut (impl AsyncWrite + Unpin), record: &Record) -> io::Result<()> {
    writer.write_all(&record.encode()).await?;
    writer.flush().await
}

/// Reads the bytes for one record. Returns `None` at the end of `source`. Cancel safe.
///
/// # Errors
/// Those of `source`.
pub async fn read_chunk(source: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut chunk = Vec::with_capacity(CHUNK_LEN);
    Ok((source.read_buf(&mut chunk).await? > 0).then_some(chunk))
}

/// The API's end of an open tunnel.
pub struct Tunnel {
    /// The node's records.
    pub reader: Reader,
    /// The client's records.
    pub writer: Writer,
    /// Keeps the tunnel working while it is polled, and completes when the node is lost.
    pub upkeep: BoxFuture<'static, ()>,
}

/// The reason why no tunnel was opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// The node has not answered.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// The node's own words.
    #[error("{0}")]
    Refused(String),
}

type Serve = Box<dyn Fn(Identity, Reader, Writer) -> BoxFuture<'static, ()> + Send + Sync>;

/// A node's way to serve a tunnel.
#[derive(Default)]
struct Server(OnceLock<Serve>);

/// Names the function that serves the tunnels to this node. It is told the sender, which is a hub or the node itself.
pub fn set_server(
    shared_state: &SharedState,
    serve: impl Fn(Identity, Reader, Writer) -> BoxFuture<'static, ()> + Send + Sync + 'static,
) {
    shared_state.components.get::<Server>().0.get_or_init(|| Box::new(serve));
}

/// Opens a tunnel to `node`. Only a hub or the node itself is answered.
///
/// # Errors
/// [`OpenError`].
pub async fn open(
    shared_state: &Arc<SharedState>,
    node: MemberId,
    opening: Opening,
) -> Result<Tunnel, OpenError> {
    let open = async {
        let mut tunnel = if node == shared_state.own.id {
            in_memory(shared_state)?
        } else {
            dial(shared_state, node).await?
        };
        let Tunnel { reader, writer, upkeep } = &mut tunnel;
        let exchange = async {
            write_record(writer, &Record::Open(Box::new(opening))).await?;
            loop {
                match read_record(reader).await? {
                    Some(Record::Alive) => {}
                    answer => return Ok::<_, io::Error>(answer),
                }
            }
        };
        let answer = tokio::select! {
            answer = exchange => answer.ok().flatten(),
            () = upkeep => None,
        };
        match answer {
            Some(Record::Opened) => Ok(tunnel),
            Some(Record::Failure(why)) => Err(OpenError::Refused(why)),
            _ => Err(OpenError::Unreachable("the connection was lost before it answered".to_owned())),
        }
    };
    let late = || OpenError::Unreachable(format!("no answer within {} s", OPEN_DEADLINE.as_secs()));
    timeout(OPEN_DEADLINE, open).await.unwrap_or_else(|_| Err(late()))
}

fn in_memory(shared_state: &SharedState) -> Result<Tunnel, OpenError> {
    let server = shared_state.components.get::<Server>();
    let serve = server.0.get().ok_or_else(|| OpenError::Unreachable("is still starting".to_owned()))?;
    let (near, far) = tokio::io::duplex(2 * CHUNK_LEN);
    let (reader, writer) = tokio::io::split(near);
    let (far_reader, far_writer) = tokio::io::split(far);
    // The records of a server that has returned are still to be read.
    let served = serve(shared_state.own.clone(), Box::new(far_reader), Box::new(far_writer));
    let upkeep = served.then(|()| std::future::pending());
    Ok(Tunnel { reader: Box::new(reader), writer: Box::new(writer), upkeep: upkeep.boxed() })
}

async fn dial(shared_state: &Arc<SharedState>, node: MemberId) -> Result<Tunnel, OpenError> {
    let link =
        shared_state.link(node).ok_or_else(|| OpenError::Unreachable("is not connected".to_owned()))?;
    let paths = paths_along(shared_state, &link);
    let dialled = shared_state.transport.dial_trunk(link.identity().clone(), &paths).await;
    let trunk = dialled.map_err(|error| {
        // The error names an address that means nothing outside this process.
        tracing::debug!(%error, "a tunnel got no trunk");
        OpenError::Unreachable("it has not accepted a connection for the tunnel".to_owned())
    })?;
    let (writer, reader) =
        trunk.quic().open_bi().await.map_err(|error| OpenError::Unreachable(error.to_string()))?;
    let upkeep = keep_up(Arc::clone(shared_state), trunk).boxed();
    Ok(Tunnel { reader: Box::new(reader), writer: Box::new(writer), upkeep })
}

/// Returns the paths on which the packets of a connection travel.
fn paths_along(shared_state: &SharedState, link: &PeerConnection) -> Vec<Path> {
    let to = link.identity().id;
    if link.is_relayed() {
        let relays = shared_state.relays().into_iter().filter(|relay| *relay != to);
        relays.map(|relay| Path::Relayed { relay, to }).collect()
    } else {
        vec![Path::Direct { to: link.remote_addr(), source: link.local_ip() }]
    }
}

/// Pings the other end until it is silent or revoked. Dropping this closes the trunk.
async fn keep_up(shared_state: Arc<SharedState>, trunk: Trunk) {
    let trunk = scopeguard::guard(trunk, |trunk| trunk.quic().close(0_u32.into(), b""));
    let interval = Micros::from(PING_INTERVAL);
    for pings in 0_u64.. {
        let unanswered = trunk.status().silent_for.map_or(pings, |silence| silence.0 / interval.0);
        if unanswered >= UNANSWERED_MAX || shared_state.transport.trust().revoked(trunk.chain()).is_some() {
            return;
        }
        // A NAT may have given the node another address.
        if let Some(link) = shared_state.link(trunk.peer().id) {
            trunk.offer(&paths_along(&shared_state, &link));
        }
        trunk.probe();
        tokio::time::sleep(PING_INTERVAL).await;
    }
}

/// Serves the tunnel on a trunk. A trunk of any member but a hub is closed.
pub async fn serve_trunk(shared_state: Arc<SharedState>, trunk: Trunk) {
    let server = shared_state.components.get::<Server>();
    let Some(serve) = server.0.get().filter(|_| trunk.peer().is_hub()) else { return };
    let (quic, hub) = (trunk.quic().clone(), trunk.peer().clone());
    let served = async {
        if let Ok(Ok((writer, reader))) = timeout(OPEN_DEADLINE, quic.accept_bi()).await {
            serve(hub, Box::new(reader), Box::new(writer)).await;
        }
    };
    tokio::select! {
        () = served => {}
        // A server that waits for its program does not read, and would miss the end.
        _ = quic.closed() => {}
        () = keep_up(shared_state, trunk) => {}
    }
}
