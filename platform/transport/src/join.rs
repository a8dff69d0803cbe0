//! Joining: both sides of the application protocol `codeco-join/1`. A new member presents a join token to a
//! hub, here called the issuer, and is granted its first certificate.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codeco_protocol::wire::WireError;
use quinn::{Connection, ConnectionError, Endpoint};
use tokio::time::timeout;

use super::close::CloseReason;
use super::config::Limits;
use super::endpoint::{ConnectError, SERVER_NAME, Shared, client_config};
use super::hello::{read_kind, reason_of_wire, write_kind};
use super::refusal::RefusalReason;
use super::stream::StreamKind;
use crate::frames::{read_frame, write_frame};
use crate::identity::{
    Credentials, CredentialsError, ExpectedPeer, JoinRefusal, JoinRefusalCode, JoinReply, JoinRequest,
    JoinToken, KeyError, KeyHash, MemberKey, SpiffeId, TlsError, TrustClock, join_client_config,
};

/// Parameters for joining a fleet.
#[derive(Debug, Clone)]
pub struct JoinConfig {
    /// UDP address to dial from; port 0 takes any free one.
    pub bind: SocketAddr,
    /// Address of the issuer that admits members.
    pub issuer: SocketAddr,
    /// The join token.
    pub token: JoinToken,
    /// Clock used to validate the issuer's certificate.
    pub clock: TrustClock,
    /// Deadline for the whole join.
    pub deadline: Duration,
}

/// Error from joining a fleet.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// Binding the local socket failed.
    #[error("cannot use UDP {addr}: {source}")]
    Socket {
        /// The requested address.
        addr: SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Using the local key failed.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The TLS configuration failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The issuer was not reached, or is not the one the token names.
    #[error("cannot join: {0}")]
    Connect(#[from] ConnectError),
    /// The exchange failed. The token may have been used up.
    #[error("cannot join at {issuer}: {source}; if the token is refused now, create another")]
    Exchange {
        /// The issuer.
        issuer: SocketAddr,
        /// The underlying error.
        source: WireError,
    },
    /// The issuer refused the request.
    #[error("{issuer} refused to admit us: {refusal}")]
    Refused {
        /// The issuer.
        issuer: SocketAddr,
        /// Its reason.
        refusal: JoinRefusal,
    },
    /// The issuer's certificate grant is unusable.
    #[error("{issuer} admitted us with a certificate that cannot be used: {detail}")]
    BadGrant {
        /// The issuer.
        issuer: SocketAddr,
        /// Description of the problem.
        detail: String,
    },
    /// The join timed out. The token may have been redeemed for this key; it can be retried with the same key
    /// for 15 minutes.
    #[error("{issuer} did not admit us within {} ms; try again with the same state soon, or create another token", deadline.as_millis())]
    Timeout {
        /// The issuer.
        issuer: SocketAddr,
        /// The time allowed.
        deadline: Duration,
    },
}

/// Joins a fleet: presents the token to the issuer and gets a certificate for `key`.
///
/// The token's secret is only sent to a hub whose certificate comes from the authority that the token names
/// by its key hash.
///
/// # Errors
/// [`JoinError`].
pub async fn join_fleet(config: &JoinConfig, key: &MemberKey) -> Result<Credentials, JoinError> {
    join_or_found(config, key).await.map(|(credentials, _)| credentials)
}

/// Like `join_fleet`, but also returns `true` if this member founds its cluster's electorate.
///
/// # Errors
/// [`JoinError`].
pub async fn join_or_found(config: &JoinConfig, key: &MemberKey) -> Result<(Credentials, bool), JoinError> {
    let endpoint =
        Endpoint::client(config.bind).map_err(|source| JoinError::Socket { addr: config.bind, source })?;
    let JoinConfig { issuer, deadline, .. } = *config;
    let result = timeout(deadline, exchange(&endpoint, config, key)).await;
    let done = CloseReason::JoinDone;
    endpoint.close(done.code(), done.to_string().as_bytes());
    let reply = result.map_err(|_| JoinError::Timeout { issuer, deadline })??;
    // Best effort: let the issuer know that its answer arrived.
    let _ = timeout(Limits::default().close_deadline.min(deadline), endpoint.wait_idle()).await;
    let founds = matches!(reply, JoinReply::Founder(_));
    match reply {
        JoinReply::Refused(refusal) => Err(JoinError::Refused { issuer, refusal }),
        JoinReply::Granted(grant) | JoinReply::Founder(grant) => {
            let bad = |detail: String| JoinError::BadGrant { issuer, detail };
            if KeyHash::of_certificate(&grant.ca) != Ok(config.token.ca) {
                return Err(bad("it comes from another authority than the token names".to_owned()));
            }
            let credentials = Credentials::new(key, &grant.certificate, &grant.ca)
                .map_err(|e: CredentialsError| bad(e.to_string()))?;
            // The token's scope is the role that it grants.
            if credentials.identity().role != config.token.scope {
                return Err(bad(format!(
                    "it names {}, which is outside the token's scope",
                    credentials.identity()
                )));
            }
            Ok((credentials, founds))
        }
    }
}

async fn exchange(endpoint: &Endpoint, config: &JoinConfig, key: &MemberKey) -> Result<JoinReply, JoinError> {
    let JoinConfig { issuer, deadline, .. } = *config;
    let broken = |e: &ConnectionError| JoinError::Connect(ConnectError::classify(issuer, e));
    let tls = join_client_config(config.token.ca, config.clock.clone(), ExpectedPeer::Hub)?;
    let limits = Limits::default();
    let quic = limits.quic().map_err(|name| TlsError { detail: format!("limit {name}") })?;
    let connection = endpoint
        .connect_with(client_config(tls, quic)?, issuer, SERVER_NAME)
        .map_err(|e| ConnectError::Local { addr: issuer, detail: e.to_string() })?
        .await
        .map_err(|e| broken(&e))?;
    let request = JoinRequest {
        token: config.token.id,
        secret: config.token.secret.clone(),
        signing_request: key.signing_request()?,
    };
    let (mut send, mut receive) = connection.open_bi().await.map_err(|e| broken(&e))?;
    let round_trip = async {
        write_kind(&mut send, StreamKind::Join).await?;
        write_frame(&mut send, &request, deadline).await?;
        let _ = send.finish();
        read_frame::<JoinReply>(&mut receive, deadline).await
    };
    round_trip.await.map_err(|source| match connection.close_reason() {
        Some(closed) => broken(&closed),
        None => JoinError::Exchange { issuer, source },
    })
}

/// Serves one join request on the issuer's side. On `Err`, the caller closes the connection.
pub(super) async fn serve(connection: &Connection, shared: &Shared) -> Result<(), (RefusalReason, String)> {
    let peer = connection.remote_address();
    let deadline = shared.limits.handshake_deadline;
    let bad_wire = |e: WireError| (reason_of_wire(&e), format!("bad request to join: {e}"));
    let (mut send, mut receive) =
        connection.accept_bi().await.map_err(|e| (RefusalReason::of_handshake(&e), e.to_string()))?;
    if read_kind(&mut receive).await.map_err(bad_wire)? != Some(StreamKind::Join) {
        let detail = "only requests to join are accepted without a certificate".to_owned();
        return Err((RefusalReason::UnknownStreamKind, detail));
    }
    let request: JoinRequest = read_frame(&mut receive, deadline).await.map_err(bad_wire)?;
    let token = request.token;
    let decision = match &shared.join {
        Some(handler) => handler.join(peer, request).await.map(|grant| {
            let new_member = SpiffeId::of_certificate(&grant.certificate);
            let founds = new_member.is_ok_and(|new_member| handler.is_founder(token, new_member.identity.id));
            (grant, founds)
        }),
        None => Err(JoinRefusal {
            code: JoinRefusalCode::Unavailable,
            detail: "this process does not admit members: ask a hub".to_owned(),
        }),
    };
    let reply = match decision {
        Ok((grant, founds)) => {
            shared.meter.joined.fetch_add(1, Ordering::Relaxed);
            if founds { JoinReply::Founder(grant) } else { JoinReply::Granted(grant) }
        }
        Err(refusal) => {
            shared.meter.refuse(peer, refusal.code.into(), refusal.detail.as_str());
            JoinReply::Refused(refusal)
        }
    };
    write_frame(&mut send, &reply, deadline).await.map_err(bad_wire)?;
    let _ = send.finish();
    Ok(())
}

/// Keeps the connection open until the joining side has read its answer and closed, or until the deadline.
pub(super) async fn linger(connection: &Connection, shared: &Shared) {
    // A timeout here is not a refusal: the exchange is complete.
    let _ = timeout(shared.limits.close_deadline, connection.closed()).await;
    connection.close(CloseReason::JoinDone.code(), b"");
}
