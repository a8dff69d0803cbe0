//! Reads the health and metrics endpoints of members.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use codeco_fabric::http::client;

const CONNECT_MAX: Duration = Duration::from_millis(500);
/// Timeout of the wait for the head of an answer.
const HEAD_MAX: Duration = Duration::from_secs(3);
const CALL_MAX: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: u64 = 4 << 20;

/// Sends one HTTP GET. Returns status and body.
///
/// # Errors
/// An I/O error, or a response that is not HTTP or too long.
pub fn get(address: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let config =
        client::config(CALL_MAX).timeout_connect(Some(CONNECT_MAX)).timeout_recv_response(Some(HEAD_MAX));
    let request = config.build().new_agent().get(format!("http://{address}{path}"));
    let mut response = request.header("connection", "close").call().map_err(io::Error::other)?;
    let body =
        response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_vec().map_err(io::Error::other)?;
    Ok((response.status().as_u16(), String::from_utf8_lossy(&body).into_owned()))
}
