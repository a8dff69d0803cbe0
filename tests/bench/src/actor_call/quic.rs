//! Our side of the `actor-call` comparison: sessions over QUIC, with all checks on.

use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_session::{Binding, Limits, Sessions};
use futures::FutureExt as _;

use super::Error;

/// Returns the fixed identity of the server or the client.
pub(super) fn identity(is_server: bool) -> Identity {
    Identity { role: Role::Hub, id: MemberId(if is_server { 1 } else { 2 }) }
}

/// Starts this process's session manager and attaches one session over the given stream.
pub(super) async fn attach(
    connection: &quinn::Connection,
    send: quinn::SendStream,
    recv: quinn::RecvStream,
    is_server: bool,
) -> Result<Sessions, Error> {
    let echo = |_, body: Vec<u8>| async move { body }.boxed();
    let (sessions, _events) = Sessions::start(&identity(is_server), Limits::default(), echo).await?;
    // Both ends derive the same bytes from the TLS session, which binds the actor session to this connection.
    let mut binding = [0; Binding::LEN];
    connection
        .export_keying_material(&mut binding, b"codeco-bench", b"")
        .map_err(|_| "cannot export the TLS channel binding")?;
    sessions.attach(identity(!is_server), Binding(binding), send, recv, is_server).await?;
    Ok(sessions)
}
