//! Certificate renewal: both sides of the application protocol `codeco-renew/1`.
//!
//! Renewal has its own protocol because it is the only thing that a member with an expired certificate may
//! do.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use codeco_protocol::wire::WireError;
use quinn::Connection;
use tokio::time::timeout;

use super::close::CloseReason;
use super::connection::PeerCertificate;
use super::endpoint::Shared;
use super::hello::{read_kind, reason_of_wire, write_kind};
use super::refusal::RefusalReason;
use super::stream::StreamKind;
use crate::frames::{read_frame, write_frame};
use crate::identity::{RenewGrant, RenewReply, RenewRequest, RenewRequester};

/// Error from renewing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// Connecting to the issuer failed.
    #[error(transparent)]
    Connect(#[from] super::ConnectError),
    /// The exchange failed.
    #[error("the exchange with {addr} failed: {source}")]
    Exchange {
        /// Address dialled.
        addr: SocketAddr,
        /// The underlying error.
        source: WireError,
    },
    /// The issuer refused the request.
    #[error("{addr} refused to renew the certificate: {why}")]
    Refused {
        /// Address dialled.
        addr: SocketAddr,
        /// Its reason.
        why: String,
    },
}

/// Requests a certificate over a connection whose peer has been verified.
pub(super) async fn request_certificate(
    connection: &Connection,
    addr: SocketAddr,
    shared: &Shared,
    request: &RenewRequest,
) -> Result<RenewGrant, RenewError> {
    let deadline = shared.limits.handshake_deadline;
    let broken = |e: &quinn::ConnectionError| RenewError::Connect(super::ConnectError::classify(addr, e));
    let (mut send, mut receive) = connection.open_bi().await.map_err(|e| broken(&e))?;
    let round_trip = async {
        write_kind(&mut send, StreamKind::Renew).await?;
        write_frame(&mut send, request, deadline).await?;
        // An error here means that the peer has reset the stream; the read below reports the details.
        let _ = send.finish();
        read_frame::<RenewReply>(&mut receive, deadline).await
    };
    let reply = round_trip.await.map_err(|source| match connection.close_reason() {
        Some(closed) => broken(&closed),
        None => RenewError::Exchange { addr, source },
    })?;
    connection.close(CloseReason::Unneeded.code(), b"");
    match reply {
        RenewReply::Granted(grant) => Ok(*grant),
        RenewReply::Refused(why) => Err(RenewError::Refused { addr, why: why.chars().take(500).collect() }),
    }
}

/// Serves one renewal request. On `Err`, the caller closes the connection.
pub(super) async fn serve(
    connection: &Connection,
    shared: &Shared,
    certificate: PeerCertificate,
) -> Result<(), (RefusalReason, String)> {
    let deadline = shared.limits.handshake_deadline;
    let bad_wire = |e: WireError| (reason_of_wire(&e), format!("bad request for a certificate: {e}"));
    let (mut send, mut receive) =
        connection.accept_bi().await.map_err(|e| (RefusalReason::of_handshake(&e), e.to_string()))?;
    if read_kind(&mut receive).await.map_err(bad_wire)? != Some(StreamKind::Renew) {
        let detail = "only requests for a certificate are accepted here".to_owned();
        return Err((RefusalReason::UnknownStreamKind, detail));
    }
    let request: RenewRequest = read_frame(&mut receive, deadline).await.map_err(bad_wire)?;
    let expired = certificate.chain.validity.not_after < shared.clock.passed();
    let decision = match &shared.renew {
        Some(handler) => handler.renew(RenewRequester { chain: certificate.chain, expired }, request).await,
        None => {
            Err("this process cannot issue certificates: ask a hub or the leader of the cluster".to_owned())
        }
    };
    let reply = match decision {
        Ok(grant) => {
            shared.meter.renewed.fetch_add(1, Ordering::Relaxed);
            RenewReply::Granted(Box::new(grant))
        }
        Err(why) => RenewReply::Refused(why),
    };
    write_frame(&mut send, &reply, deadline).await.map_err(bad_wire)?;
    let _ = send.finish();
    // Wait until the peer has read its answer and closed. A timeout here is not a refusal.
    let _ = timeout(shared.limits.close_deadline, connection.closed()).await;
    connection.close(CloseReason::Unneeded.code(), b"");
    Ok(())
}
