//! Carries a TCP connection, with its half-closes and resets. Nothing is read faster than the other end takes it.
//!
//! Each direction keeps the order of bytes, end and reset. A reset may also follow an end, because a close looks
//! like a half-close until the program is written to. Closing a socket with a reset discards its send queue, so that
//! waits until the queue is empty.
//!
//! Urgent data (`MSG_OOB`) is not carried. Connections opened within one round trip of each other may reach
//! the receiver in a different order.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the two directions, between nodes and within one |
//! | `socket` | the connection to a program |
//! | `stream` | the stream to the other agent |

mod socket;
mod stream;

use std::future::pending;

use bytes::Bytes;
use tokio::sync::SetOnce;

use super::border::unless;
use super::line::{Flow, LocalCount, Volume};
use socket::Read;
pub(super) use socket::Socket;
use stream::{Arrival, Incoming, Outgoing};
pub(super) use stream::{Form, Stream};

/// Size of the first read. It doubles while reads fill it.
const READ_BYTES_MIN: usize = 2 << 10;
/// Size of the longest read within one node.
const LOCAL_READ_BYTES_MAX: usize = 64 << 10;

/// The way in which a connection ends for the program on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ending {
    /// Both directions have ended in order.
    Closed,
    Reset,
    /// The line is gone, for this reason.
    Lost(String),
}

/// Copies in both directions until the connection is over. Once `cut` is ready, both ends get a reset at once.
pub(super) async fn carry(
    socket: Socket,
    flow: &Flow,
    stream: Stream,
    cut: impl Future<Output = ()>,
) -> Ending {
    let (mut outgoing, mut incoming) = stream.split();
    let gone = outgoing.until_gone();
    let other_end = SetOnce::new();
    let copy = async {
        let stalled = async {
            gone.await;
            socket.until_stalled().await;
        };
        tokio::select! {
            biased;
            ending = upload(&socket, flow, &mut outgoing, &other_end) => ending,
            ending = download(&socket, flow, &mut incoming, &other_end) => ending,
            () = stalled => Ending::Reset,
        }
    };
    let Some(ending) = unless(cut, copy).await else {
        outgoing.abort();
        incoming.refuse();
        return Ending::Reset;
    };
    if ending == Ending::Closed {
        socket.close();
    } else {
        drop(socket);
        incoming.refuse();
    }
    // The flow keeps its line until the other agent has all.
    outgoing.finish().await;
    ending
}

/// Passes on what the program does. `other_end` is set once the other program's end has been passed to it.
async fn upload(socket: &Socket, flow: &Flow, outgoing: &mut Outgoing, other_end: &SetOnce<()>) -> Ending {
    let mut size = READ_BYTES_MIN;
    let is_wanted = loop {
        socket.until_readable().await;
        size = size.min(flow.line.state().pace.turn());
        let mut buffer = Outgoing::buffer(size);
        match socket.read(&mut buffer) {
            Read::Data(len) => {
                size = if len == size { 2 * size } else { size };
                flow.admit(len).await;
                if !outgoing.write(buffer).await {
                    break false;
                }
            }
            Read::End => break outgoing.end().await,
            Read::Reset => {
                outgoing.reset(flow.line.trunk.quic().rtt()).await;
                return Ending::Reset;
            }
            Read::Nothing => {}
        }
    };
    tokio::select! {
        biased;
        _ = other_end.wait() => {
            if is_wanted {
                return Ending::Closed;
            }
            socket.until_delivered().await;
        }
        () = socket.until_reset() => outgoing.reset(flow.line.trunk.quic().rtt()).await,
    }
    Ending::Reset
}

/// Passes on what the other program does. Returns only if that is a reset: the other endings are [`upload`]'s.
async fn download(socket: &Socket, flow: &Flow, incoming: &mut Incoming, other_end: &SetOnce<()>) -> Ending {
    let copy = async {
        let ending = loop {
            match incoming.next().await {
                Arrival::Data(chunks) => {
                    flow.count_received(chunks.iter().map(Bytes::len).sum());
                    socket.write(&chunks).await.ok()?;
                }
                Arrival::End => {
                    socket.half_close();
                    let _ = other_end.set(());
                }
                Arrival::Finished if other_end.initialized() => pending::<()>().await,
                Arrival::Finished | Arrival::Reset => break Ending::Reset,
                Arrival::Lost(why) => break Ending::Lost(why),
            }
        };
        socket.until_delivered().await;
        Some(ending)
    };
    if let Some(ending) = unless(socket.until_reset(), copy).await.flatten() {
        return ending;
    }
    // The program's last bytes may still be unread, and its reset follows them.
    incoming.refuse();
    pending().await
}

/// Joins a sender and a receiver on this node.
pub(super) async fn join(sender: Socket, receiver: Socket, volumes: [&Volume; 2]) {
    let (sent, received) = LocalCount::both_ways(volumes);
    let ends = [SetOnce::new(), SetOnce::new()];
    let ending = tokio::select! {
        ending = pass(&sender, &receiver, sent, &ends[0], &ends[1]) => ending,
        ending = pass(&receiver, &sender, received, &ends[1], &ends[0]) => ending,
    };
    if ending == Ending::Closed {
        sender.close();
        receiver.close();
    }
}

/// Passes on what the program at `from` does. Each direction sets its `end` once it has passed one on.
async fn pass(
    from: &Socket,
    to: &Socket,
    count: LocalCount<'_>,
    end: &SetOnce<()>,
    other_end: &SetOnce<()>,
) -> Ending {
    let copy = async {
        let mut size = READ_BYTES_MIN;
        loop {
            from.until_readable().await;
            let mut buffer = Vec::with_capacity(size);
            match from.read(&mut buffer) {
                Read::Data(len) => {
                    size = if len == size { LOCAL_READ_BYTES_MAX.min(2 * size) } else { size };
                    count.add(len);
                    if to.write(&[buffer.into()]).await.is_err() {
                        // The other direction passes that reset on, behind the program's last bytes.
                        pending::<()>().await;
                    }
                }
                Read::End => {
                    to.half_close();
                    let _ = end.set(());
                    tokio::select! {
                        biased;
                        _ = other_end.wait() => return Ending::Closed,
                        () = from.until_reset() => break,
                    }
                }
                Read::Reset => break,
                Read::Nothing => {}
            }
        }
        to.until_delivered().await;
        Ending::Reset
    };
    let stalled = async {
        from.until_reset().await;
        to.until_stalled().await;
    };
    tokio::select! {
        ending = copy => ending,
        () = stalled => Ending::Reset,
    }
}
