//! Opens a [tunnel](codeco_protocol::tunnel) to a replica. ureq cannot hand a connection over, so these requests are
//! made with hyper, at the same endpoints and with the same referrals as all others.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode, Uri, header};
use codeco_api::fleet::ReplicaName;
use codeco_api::{ForwardRequest, PATH_PREFIX, routes};
use codeco_fabric::tunnel::{Reader, Writer, read_record};
use codeco_protocol::api::codes;
use codeco_protocol::tunnel::{ALIVE_INTERVAL, Record, StreamedCommand, UPGRADE_PROTOCOL};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{ApiEndpoint, CALL_MAX, CONNECT_MAX, Client, tls};
use crate::failure::{ExitClass, Failure};

/// Maximum size of a refusal, in bytes.
const REFUSAL_BYTES_MAX: usize = 64 << 10;

/// An open tunnel. Its two halves work only within `runtime`.
pub(crate) struct Tunnel {
    pub(crate) records: Records,
    pub(crate) writer: Writer,
    pub(crate) runtime: Runtime,
}

/// The node's records.
pub(crate) struct Records(Reader);

impl Records {
    /// Returns the next record, or fails if the node is lost.
    pub(crate) async fn next(&mut self) -> Result<Record, Failure> {
        match timeout(4 * ALIVE_INTERVAL, read_record(&mut self.0)).await {
            Ok(Ok(Some(record))) => Ok(record),
            _ => Err(Failure::new(
                ExitClass::Unreachable,
                codes::UNREACHABLE,
                "the connection to the replica was lost",
            )
            .next(
                "its agent or the hub has stopped or is cut off, or the token has ended; repeat the command",
            )),
        }
    }
}

impl Client {
    pub(crate) fn stream_exec(
        &self,
        replica: &ReplicaName,
        command: &StreamedCommand,
    ) -> Result<Tunnel, Failure> {
        let (namespace, app, service, index) = replica;
        self.tunnel(&Method::POST, &routes::STREAM_EXEC.path(&[namespace, app, service, index]), command)
    }

    pub(crate) fn forward_port(
        &self,
        replica: &ReplicaName,
        port: u16,
        request: ForwardRequest,
    ) -> Result<Tunnel, Failure> {
        let (namespace, app, service, index) = replica;
        self.tunnel(
            &Method::POST,
            &routes::FORWARD_PORT.path(&[namespace, app, service, index, &port]),
            &request,
        )
    }

    fn tunnel(&self, method: &Method, path: &str, request: &impl Serialize) -> Result<Tunnel, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let body = super::requests::to_json(request);
        let (reader, writer) = self
            .ask_in_turn(method, &|endpoint| runtime.block_on(self.upgrade(endpoint, method, path, &body)))?;
        Ok(Tunnel { records: Records(reader), writer, runtime })
    }

    async fn upgrade(
        &self,
        endpoint: &ApiEndpoint,
        method: &Method,
        path: &str,
        body: &[u8],
    ) -> Result<(Reader, Writer), Failure> {
        let failed = |error: io::Error| self.transport_failure(endpoint, &ureq::Error::Io(error));
        let late = |_| self.transport_failure(endpoint, &ureq::Error::Timeout(ureq::Timeout::Global));
        let server: Uri = endpoint.server.parse().map_err(io::Error::other).map_err(failed)?;
        let stream = timeout(CONNECT_MAX, connect(endpoint, &server)).await.map_err(late)?.map_err(failed)?;
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{PATH_PREFIX}/{path}", server.path().trim_end_matches('/')))
            .header(header::HOST, server.authority().map_or("", |authority| authority.as_str()))
            .header(header::AUTHORIZATION, endpoint.authorization.clone())
            .header(header::CONNECTION, "upgrade")
            .header(header::UPGRADE, UPGRADE_PROTOCOL)
            .body(Body::from(body.to_vec()));
        let exchange = async {
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
                .await
                .map_err(io::Error::other)?;
            // It ends with the upgrade, or else with the tunnel's runtime.
            tokio::spawn(connection.with_upgrades());
            endpoint.writes.fetch_add(1, Ordering::Relaxed);
            let response =
                sender.send_request(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
            let status = response.status();
            if status != StatusCode::SWITCHING_PROTOCOLS {
                let body = axum::body::to_bytes(Body::new(response.into_body()), REFUSAL_BYTES_MAX).await;
                return Ok(Err(self.refusal(
                    endpoint,
                    status.as_u16(),
                    &body.map_err(io::Error::other)?,
                    None,
                )));
            }
            let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
            let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
            Ok::<_, io::Error>(Ok((Box::new(reader) as Reader, Box::new(writer) as Writer)))
        };
        timeout(CALL_MAX, exchange).await.map_err(late)?.map_err(failed)?
    }
}

async fn connect(endpoint: &ApiEndpoint, server: &Uri) -> io::Result<TlsStream<TcpStream>> {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let stream = TcpStream::connect((host, server.port_u16().unwrap_or(443))).await?;
    // A key that is pressed must not wait for the next.
    stream.set_nodelay(true)?;
    TlsConnector::from(Arc::clone(&endpoint.tls)).connect(tls::no_name(), stream).await
}
