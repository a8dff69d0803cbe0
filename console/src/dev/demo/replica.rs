//! One replica of the demo. It calls its upstream service, and adds itself to the answer.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use codeco_fabric::http::client;
use codeco_protocol::api::{ENV_FENCING_TOKEN, ENV_INDEX, ENV_SERVICE};
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::session::Session;

/// Deadline of a call. A replica whose agent was killed still accepts requests, but its channel hangs.
const CALL_TIMEOUT: Duration = Duration::from_millis(700);
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// A replica that has handled a request.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hop {
    pub(super) replica: String,
    pub(super) node: IpAddr,
    pub(super) answer: String,
}

/// Calls the replica at `HOST:PORT`. Returns it and those behind it.
pub(super) fn call(address: &str) -> io::Result<Vec<Hop>> {
    let agent = client::config(CALL_TIMEOUT).http_status_as_error(true).build().new_agent();
    let mut response = agent.get(format!("http://{address}/")).call().map_err(io::Error::other)?;
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    Ok(serde_json::from_slice(&body.map_err(io::Error::other)?)?)
}

#[derive(Debug, clap::Args)]
pub(in crate::dev) struct ReplicaArgs {
    /// Address to listen on.
    listen: SocketAddr,
    /// Prefix of the channel variables of the service to call, such as ORIGIN.
    #[arg(long)]
    upstream: Option<String>,
    /// Text of each answer.
    #[arg(long, default_value = "video")]
    text: String,
}

fn variable(name: &str) -> Result<String, Failure> {
    std::env::var(name)
        .map_err(|_| Failure::usage(format!("{name} is not set; an agent sets it for its replicas")))
}

fn channel_address(prefix: &str) -> Result<String, Failure> {
    let host = variable(&format!("{prefix}_CHANNEL_HOST"))?;
    let port = variable(&format!("{prefix}_CHANNEL_PORT"))?;
    Ok(format!("{host}:{port}"))
}

impl ReplicaArgs {
    pub(in crate::dev) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self { listen, upstream, text } = self;
        let replica = format!("{}-{}", variable(ENV_SERVICE)?, variable(ENV_INDEX)?);
        let upstream = upstream.as_deref().map(channel_address).transpose()?;
        let listener = TcpListener::bind(listen)?;
        writeln!(
            session.stdout,
            "{replica}: listening on {listen} under token {}",
            variable(ENV_FENCING_TOKEN)?
        )?;
        session.stdout.flush()?;
        let node = variable("POD_IP").ok().and_then(|address| address.parse().ok()).unwrap_or(listen.ip());
        let segments = Arc::new(AtomicU64::new(1));
        Ok(super::serve(listener, move || {
            let mut hops = match upstream.as_deref().map(call).transpose() {
                Ok(hops) => hops.unwrap_or_default(),
                Err(error) => return (StatusCode::BAD_GATEWAY, error.to_string()).into_response(),
            };
            let answer = format!("{text} segment {}", segments.fetch_add(1, Ordering::Relaxed));
            hops.insert(0, Hop { replica: replica.clone(), node, answer });
            Json(hops).into_response()
        })?)
    }
}
