//! Carries a TCP connection over a stream of a trunk, with its half-closes and resets. Nothing is read faster
//! than the other end takes it.

use std::io::{self, IoSlice};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use quinn::{RecvStream, SendStream, WriteError};
use rustix::net::sockopt::set_socket_linger;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

use super::border::unless;
use super::line::{Flow, Volume};

/// Size of the first read. It doubles while reads fill it, so a quiet connection holds no buffer.
const READ_BYTES_MIN: usize = 2 << 10;
/// Maximum number of packets' payloads in one write.
const CHUNKS_MAX: usize = 96;

/// A connection has broken, and the other end must not take that for its end.
struct Broken;

/// Makes a connection end with a reset unless it is finished in order, even if this process is killed
/// (`SO_LINGER` in socket(7)).
pub(super) fn prepare(connection: &TcpStream) {
    // Neither call fails on a TCP socket.
    let _ = connection.set_nodelay(true);
    let _ = set_socket_linger(connection, Some(Duration::ZERO));
}

fn finish(connection: TcpStream) {
    let _ = set_socket_linger(&connection, None);
    drop(connection);
}

/// Copies in both directions until both have ended. Once `cut` is ready, both ends get a reset.
pub(super) async fn carry(
    mut connection: TcpStream,
    flow: Flow,
    mut send: SendStream,
    mut receive: RecvStream,
    cut: impl Future<Output = ()>,
) {
    let (reader, writer) = connection.split();
    let copy =
        async { tokio::try_join!(upload(&reader, &flow, &mut send), download(writer, &flow, &mut receive)) };
    let is_whole = unless(cut, copy).await.is_some_and(|copied| copied.is_ok());
    if is_whole {
        finish(connection);
        // The flow keeps its line until the last byte is acknowledged.
        let _ = send.stopped().await;
    } else {
        let _ = send.reset(0_u32.into());
    }
}

async fn upload(reader: &ReadHalf<'_>, flow: &Flow, send: &mut SendStream) -> Result<(), Broken> {
    let mut size = READ_BYTES_MIN;
    loop {
        reader.readable().await.map_err(|_| Broken)?;
        size = size.min(flow.line.state().pace.turn());
        let mut buffer = Vec::with_capacity(size);
        let len = match reader.try_read_buf(&mut buffer) {
            Ok(0) => return send.finish().or(Ok(())),
            Ok(len) => len,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(_) => return Err(Broken),
        };
        // A chunk is kept until it is acknowledged, so a short one must not hold a long buffer.
        let chunk = if len < size / 2 { Bytes::copy_from_slice(&buffer) } else { Bytes::from(buffer) };
        size = if len == size { 2 * size } else { size };
        flow.admit(len).await;
        match send.write_chunk(chunk).await {
            Ok(()) => {}
            // The receiver has closed, and its last answer may still be on its way.
            Err(WriteError::Stopped(_)) => return Ok(()),
            Err(_) => return Err(Broken),
        }
    }
}

async fn download(mut writer: WriteHalf<'_>, flow: &Flow, receive: &mut RecvStream) -> Result<(), Broken> {
    let mut chunks = vec![Bytes::new(); CHUNKS_MAX];
    while let Some(count) = receive.read_chunks(&mut chunks).await.map_err(|_| Broken)? {
        flow.count_received(chunks[..count].iter().map(Bytes::len).sum());
        match write_all(&mut writer, &chunks[..count]).await {
            Ok(()) => chunks[..count].fill(Bytes::new()),
            // Linux reports a reset after an orderly close so (`tcp_reset` in net/ipv4/tcp_input.c).
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                return receive.stop(0_u32.into()).or(Ok(()));
            }
            Err(_) => return Err(Broken),
        }
    }
    writer.shutdown().await.or(Ok(()))
}

async fn write_all(writer: &mut WriteHalf<'_>, chunks: &[Bytes]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
    let mut left = &mut slices[..];
    while !left.is_empty() {
        let written = writer.write_vectored(left).await?;
        IoSlice::advance_slices(&mut left, written);
    }
    Ok(())
}

/// Joins a sender and a receiver on this node. Their bytes are counted at the end.
pub(super) async fn join(mut sender: TcpStream, mut receiver: TcpStream, volume: &Volume) {
    if let Ok((sent, received)) = tokio::io::copy_bidirectional(&mut sender, &mut receiver).await {
        volume.sent.fetch_add(sent, Relaxed);
        volume.received.fetch_add(received, Relaxed);
        finish(sender);
        finish(receiver);
    }
}
