//! The accept path: from an incoming packet to an authenticated connection or a refusal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quinn::crypto::rustls::HandshakeData;
use quinn::{Connecting, Connection, Endpoint, Incoming};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, timeout_at};

use super::close::CloseReason;
use super::connection::{PeerCertificate, PeerConnection};
use super::endpoint::Shared;
use super::refusal::RefusalReason;
use super::trunk::frame::TrunkId;
use super::{hello, join, renew, trunk};
use crate::identity::{ALPN_JOIN, ALPN_RENEW};

/// Accepts connections until the endpoint closes. Each handshake runs in its own task, so a slow one delays
/// no other.
pub(super) async fn run(endpoint: Endpoint, shared: Arc<Shared>, deliver: mpsc::Sender<PeerConnection>) {
    while let Some(incoming) = endpoint.accept().await {
        let Some((incoming, permit)) = screen(incoming, endpoint.open_connections(), &shared) else {
            continue;
        };
        let peer = incoming.remote_address();
        if let Some(id) = TrunkId::at(peer) {
            tokio::spawn(trunk::serve(incoming, id, shared.clone(), permit));
            continue;
        }
        match incoming.accept() {
            Ok(connecting) => drop(tokio::spawn(serve(connecting, permit, shared.clone(), deliver.clone()))),
            Err(e) => shared.meter.refuse(peer, RefusalReason::of_handshake(&e), e.to_string()),
        }
    }
}

/// Screens a first packet before spending resources on it: refuses it, sends a Retry, or admits it
/// to the handshake, which holds one permit of the budget for concurrent handshakes.
fn screen(
    incoming: Incoming,
    open_connections: usize,
    shared: &Shared,
) -> Option<(Incoming, OwnedSemaphorePermit)> {
    let peer = incoming.remote_address();
    let limits = &shared.limits;
    if open_connections >= limits.connections_max {
        incoming.refuse();
        let detail = format!("{open_connections} connections are open, which is the limit");
        shared.meter.refuse(peer, RefusalReason::TooManyConnections, detail);
        return None;
    }
    let under_way = limits.handshakes_max.saturating_sub(shared.handshakes.available_permits());
    // Under load, a sender must first prove its address by answering a Retry.
    if under_way >= limits.retry_from && !incoming.remote_address_validated() && incoming.may_retry() {
        shared.meter.retries.fetch_add(1, Ordering::Relaxed);
        // Fails only if `may_retry` is false, which was just checked.
        let _ = incoming.retry();
        return None;
    }
    let Ok(permit) = shared.handshakes.clone().try_acquire_owned() else {
        incoming.refuse();
        let detail = format!("{under_way} handshakes are under way, which is the limit");
        shared.meter.refuse(peer, RefusalReason::TooManyHandshakes, detail);
        return None;
    };
    Some((incoming, permit))
}

/// Completes the handshake and serves the negotiated protocol within the deadline. Releases `permit` at the
/// end.
async fn serve(
    connecting: Connecting,
    permit: OwnedSemaphorePermit,
    shared: Arc<Shared>,
    deliver: mpsc::Sender<PeerConnection>,
) {
    let peer = connecting.remote_address();
    let deadline = Instant::now() + shared.limits.handshake_deadline;
    let connection = match timeout_at(deadline, connecting).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(e)) => return shared.meter.refuse(peer, RefusalReason::of_handshake(&e), e.to_string()),
        Err(_) => {
            let detail = "the handshake did not end in time";
            return shared.meter.refuse(peer, RefusalReason::HandshakeTimeout, detail);
        }
    };
    let protocol = protocol_of(&connection);
    let is_join = protocol == ALPN_JOIN;
    // A join, the request of a new member without a certificate, uses a separate budget, so that
    // unauthenticated clients cannot lock members out.
    let permit = if is_join {
        drop(permit);
        let Ok(permit) = shared.joins.clone().try_acquire_owned() else {
            let reason = RefusalReason::TooManyHandshakes;
            let detail = "too many want to join at the moment";
            connection.close(CloseReason::Refused(reason).code(), detail.as_bytes());
            return shared.meter.refuse(peer, reason, detail);
        };
        permit
    } else {
        permit
    };
    let served = async {
        if is_join {
            join::serve(&connection, &shared).await
        } else if protocol == ALPN_RENEW {
            renew::serve(&connection, &shared, peer_certificate(&connection, &shared)?).await
        } else {
            serve_member(&connection, &shared, &deliver).await
        }
    };
    let timeout_refusal = || {
        (
            RefusalReason::HandshakeTimeout,
            "the hello and accept, or the join, did not finish in time".to_owned(),
        )
    };
    match timeout_at(deadline, served).await.unwrap_or_else(|_| Err(timeout_refusal())) {
        Ok(()) if is_join => join::linger(&connection, &shared).await,
        Ok(()) => {}
        Err((reason, detail)) => {
            connection.close(CloseReason::Refused(reason).code(), detail.as_bytes());
            shared.meter.refuse(peer, reason, detail);
        }
    }
    drop(permit);
}

fn protocol_of(connection: &Connection) -> Vec<u8> {
    let data = connection.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok());
    data.and_then(|data| data.protocol).unwrap_or_default()
}

fn peer_certificate(
    connection: &Connection,
    shared: &Shared,
) -> Result<PeerCertificate, (RefusalReason, String)> {
    PeerCertificate::of(connection, shared.trust.domain(), &shared.admits)
        .ok_or_else(|| (RefusalReason::NoCertificate, "a member must show a certificate".to_owned()))?
        .map_err(|detail| (RefusalReason::WrongIdentity, detail))
}

/// Returns a member's certificate, unless it has expired.
pub(super) fn valid_certificate(
    connection: &Connection,
    shared: &Shared,
) -> Result<PeerCertificate, (RefusalReason, String)> {
    let certificate = peer_certificate(connection, shared)?;
    if certificate.chain.validity.not_after < shared.clock.passed() {
        let id = &certificate.chain.id.identity;
        let detail = format!("the certificate of {id} has expired: it may only get a fresh one");
        return Err((RefusalReason::CertificateExpired, detail));
    }
    Ok(certificate)
}

/// Answers a member's hello (the first exchange of a connection), and delivers the connection.
async fn serve_member(
    connection: &Connection,
    shared: &Shared,
    deliver: &mpsc::Sender<PeerConnection>,
) -> Result<(), (RefusalReason, String)> {
    let peer = valid_certificate(connection, shared)?.chain.id.identity;
    let negotiated = hello::answer(connection, shared).await.map_err(|e| (e.reason(), e.to_string()))?;
    shared.compare_clocks(&peer, connection, &negotiated);
    // The peer's clock may just have confirmed that its certificate has expired.
    let certificate = valid_certificate(connection, shared)?;
    // `false`: this side did not dial.
    let peer = PeerConnection::new(connection.clone(), certificate, negotiated, false, shared)
        .ok_or_else(|| (RefusalReason::HandshakeFailed, "TLS exports no keys".to_owned()))?;
    // If the application does not take the connection before the deadline, the caller closes it as a
    // handshake timeout.
    if deliver.send(peer).await.is_ok() {
        shared.meter.accepted.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
