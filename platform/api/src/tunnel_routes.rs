//! The routes that turn their connection into a [tunnel](codeco_protocol::tunnel) to a replica.
//!
//! The API copies the records without parsing them. A hub opens a separate QUIC connection for each tunnel,
//! because stalled readers would otherwise fill the window that control messages need. Nodes accept tunnels
//! only from a hub or through their own API. Port forwarding needs only the operator role, since an operator
//! could also apply a manifest that reaches the port.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use codeco_fabric::tunnel::{Tunnel, write_record};
use codeco_protocol::api::codes;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::tunnel::{Record, StreamedCommand, Target, UPGRADE_PROTOCOL};
use futures::future::BoxFuture;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::app_routes::admit_command;
use crate::call::Call;
use crate::fleet::{ApiError, ReplicaName};
use crate::guard::bearer_token;
use crate::reply::{Answer, Reply};
use crate::route::Effect;

/// Maximum number of tunnels through one API: half of its connections.
const TUNNELS_MAX: usize = 128;
/// Interval at which a tunnel's token is checked again.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time that a client has to close after the node's last record. Closing first could discard what it has not read.
const LINGER_MAX: Duration = Duration::from_secs(60);

/// Returns the permits for the tunnels of one server.
pub(crate) fn permits() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(TUNNELS_MAX))
}

/// The work with which a connection continues after its last request; set once for each connection.
#[derive(Clone, Default)]
pub(crate) struct Sequel(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl Sequel {
    pub(crate) fn take(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().take()
    }
}

/// The answer after which a connection carries a tunnel.
#[derive(Debug)]
pub struct Switched;

impl Answer for Switched {
    const STATUS: StatusCode = StatusCode::SWITCHING_PROTOCOLS;

    fn body(self) -> Response {
        ([(header::CONNECTION, "upgrade"), (header::UPGRADE, UPGRADE_PROTOCOL)], ()).into_response()
    }
}

/// The request for a connection to a port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ForwardRequest {
    /// True to make no connection, and only to learn that the copy runs and its node can be reached.
    pub check: bool,
}

pub(crate) async fn exec(call: &Call, replica: ReplicaName, command: StreamedCommand) -> Reply<Switched> {
    admit_command(call, &command.command)?;
    if let Some(container) = &command.container {
        ServiceName::new(container.as_str())
            .map_err(|_| ApiError::invalid("the container's name is not an RFC 1123 label"))?;
        call.concerns(&format!("container {container}"));
    }
    switch(call, replica, Target::Command(command)).await
}

pub(crate) async fn forward(
    call: &Call,
    (namespace, app, service, index, port): (Namespace, AppName, ServiceName, u32, u16),
    request: ForwardRequest,
) -> Reply<Switched> {
    if port == 0 {
        return Err(ApiError::invalid("the port is 0, expected 1 to 65535"));
    }
    let target = if request.check { Target::Check } else { Target::Port(port) };
    let answer = switch(call, (namespace, app, service, index), target).await;
    // A client may connect many times a second, and would push all else out of the trail.
    if call.note_poll(&answer) {
        call.caller()?.set_effect(Effect::Reads);
    }
    answer
}

async fn switch(call: &Call, replica: ReplicaName, target: Target) -> Reply<Switched> {
    let is_asked = call.head.headers.get(header::UPGRADE).is_some_and(|name| name == UPGRADE_PROTOCOL);
    let upgrade = call.head.extensions.get::<OnUpgrade>().filter(|_| is_asked).cloned();
    let (Some(upgrade), Some(sequel)) = (upgrade, call.head.extensions.get::<Sequel>()) else {
        let message = format!("this route needs the header `Upgrade: {UPGRADE_PROTOCOL}`");
        return Err(ApiError::invalid(message).next("a proxy in between must pass upgrades on"));
    };
    let permit = Arc::clone(&call.shared.tunnels).try_acquire_owned().map_err(|_| {
        let message = format!("{TUNNELS_MAX} commands and forwarded connections are open at this member");
        ApiError::new(StatusCode::CONFLICT, codes::TUNNELS_FULL, message).next("try again when one has ended")
    })?;
    let tunnel = call.fleet().tunnel(replica, target).await?;
    let shared = Arc::clone(&call.shared);
    let credential = bearer_token(&call.head.headers).unwrap_or_default();
    *sequel.0.lock() = Some(Box::pin(async move {
        let _permit = permit;
        let Ok(Ok(client)) = timeout(shared.limits.headers, upgrade).await else { return };
        let revoked = async {
            while shared.access.still_admits(&credential) {
                sleep(TOKEN_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = bridge(TokioIo::new(client), tunnel) => {}
            () = revoked => {}
        }
    }));
    Ok(Switched)
}

/// Copies the bytes of both directions until the client closes or the node is lost.
async fn bridge(client: impl AsyncRead + AsyncWrite, tunnel: Tunnel) {
    let Tunnel { mut reader, mut writer, upkeep } = tunnel;
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let down = async {
        let is_whole = write_record(&mut to_client, &Record::Opened).await.is_ok()
            && copy(&mut reader, &mut to_client).await.is_ok()
            && to_client.shutdown().await.is_ok();
        if is_whole {
            sleep(LINGER_MAX).await;
        }
    };
    tokio::select! {
        _ = copy(&mut from_client, &mut writer) => {}
        () = down => {}
        () = upkeep => {}
    }
}
