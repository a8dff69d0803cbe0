//! A WebSocket client (RFC 6455) for the streams of an API server. It knows binary messages and no extensions.

use std::io;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::http::{Request, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The text that a server hashes with the client's key (§1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Maximum length of a message. Kubernetes sends at most 32 KiB in one.
const MESSAGE_LEN_MAX: u64 = 1 << 20;
/// Maximum length of a refusal that is read.
const REFUSAL_LEN_MAX: usize = 16 << 10;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;

/// The reason why a server has opened no WebSocket.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Its status and its message.
    #[error("{1}")]
    Refused(u16, String),
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}

/// Opens a WebSocket of `protocol` at `path`. The client must speak HTTP/1.1. The caller sets the deadline.
///
/// # Errors
/// [`ConnectError`].
pub async fn connect(client: &Client, path: &str, protocol: &str) -> Result<TokioIo<Upgraded>, ConnectError> {
    let key = STANDARD.encode(random::<16>());
    let request = Request::get(path)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_VERSION, "13")
        .header(header::SEC_WEBSOCKET_KEY, &key)
        .header(header::SEC_WEBSOCKET_PROTOCOL, protocol)
        .body(Body::empty())
        .map_err(|error| ConnectError::Failed(error.to_string()))?;
    let response =
        client.send(request).await.map_err(|error| ConnectError::Failed(super::with_causes(&error)))?;
    let status = response.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let body = axum::body::Body::new(response.into_body());
        let body = axum::body::to_bytes(body, REFUSAL_LEN_MAX).await.unwrap_or_default();
        let object: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let text = String::from_utf8_lossy(&body);
        let message = object["message"].as_str().unwrap_or(text.trim());
        return Err(ConnectError::Refused(status.as_u16(), message.to_owned()));
    }
    let headers = response.headers().clone();
    let has = |name: header::HeaderName, value: &str| headers.get(name).is_some_and(|it| it == value);
    if !has(header::SEC_WEBSOCKET_ACCEPT, &accept_value(&key))
        || !has(header::SEC_WEBSOCKET_PROTOCOL, protocol)
    {
        return Err(ConnectError::Failed(format!("the server does not speak {protocol}")));
    }
    let upgraded = hyper::upgrade::on(response).await;
    upgraded.map(TokioIo::new).map_err(|error| ConnectError::Failed(error.to_string()))
}

fn accept_value(key: &str) -> String {
    STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{KEY_SUFFIX}").as_bytes()))
}

fn random<const LEN: usize>() -> [u8; LEN] {
    let mut bytes = [0; LEN];
    // Keys and masks only protect caches on the way (§10.3), and none reads inside TLS.
    fastrand::fill(&mut bytes);
    bytes
}

/// Returns the frame of a binary message.
#[must_use]
pub fn message(payload: &[u8]) -> Vec<u8> {
    frame(BINARY, payload, random())
}

/// Returns the frame that answers a ping.
#[must_use]
pub fn pong(payload: &[u8]) -> Vec<u8> {
    frame(PONG, payload, random())
}

/// Returns a client's frame (§5.2).
fn frame(opcode: u8, payload: &[u8], mask: [u8; 4]) -> Vec<u8> {
    let mut frame = vec![FINAL | opcode];
    match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
        (Ok(len @ ..126), _) => frame.push(MASKED | len),
        (_, Ok(len)) => frame.extend([MASKED | 126].into_iter().chain(len.to_be_bytes())),
        _ => frame.extend([MASKED | 127].into_iter().chain((payload.len() as u64).to_be_bytes())),
    }
    frame.extend(mask);
    frame.extend(payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
    frame
}

/// A server's message.
#[derive(Debug, PartialEq, Eq)]
pub enum Incoming {
    /// Its data.
    Message(Vec<u8>),
    /// A request for a [`pong`].
    Ping(Vec<u8>),
    /// The server sends no more.
    Close,
}

/// Joins a server's frames into messages.
#[derive(Debug, Default)]
pub struct Messages {
    /// The fragments so far. A ping may come between two (§5.4).
    fragments: Vec<u8>,
}

impl Messages {
    /// Reads the next message. Not cancel safe.
    ///
    /// # Errors
    /// The stream has ended or failed, or a frame is malformed.
    pub async fn next(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Incoming> {
        let malformed = |what: &str| io::Error::new(io::ErrorKind::InvalidData, format!("a frame {what}"));
        loop {
            let [first, second] = stream.read_u16().await?.to_be_bytes();
            let len = match second {
                ..126 => u64::from(second),
                126 => u64::from(stream.read_u16().await?),
                127 => stream.read_u64().await?,
                _ => return Err(malformed("of the server is masked")),
            };
            if len.saturating_add(self.fragments.len() as u64) > MESSAGE_LEN_MAX {
                return Err(malformed("is too long"));
            }
            let mut payload = vec![0; usize::try_from(len).map_err(io::Error::other)?];
            stream.read_exact(&mut payload).await?;
            match first & !FINAL {
                CONTINUATION | TEXT | BINARY => {
                    self.fragments.append(&mut payload);
                    if first & FINAL != 0 {
                        return Ok(Incoming::Message(std::mem::take(&mut self.fragments)));
                    }
                }
                CLOSE => return Ok(Incoming::Close),
                PING => return Ok(Incoming::Ping(payload)),
                PONG => {}
                _ => return Err(malformed("is of an unknown kind")),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples are those of §1.3 and §5.7.
    #[tokio::test]
    async fn examples_of_the_standard_are_written_and_read() {
        assert_eq!(accept_value("dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        let masked = [0x81, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58];
        assert_eq!(frame(TEXT, b"Hello", [0x37, 0xfa, 0x21, 0x3d]), masked);
        assert_eq!(frame(BINARY, &[0; 256], [0; 4])[..4], [0x82, 0xfe, 1, 0]);
        let mut stream = &b"\x01\x03Hel\x89\x01!\x80\x02lo\x88\x00"[..];
        let mut messages = Messages::default();
        for expected in [Incoming::Ping(b"!".into()), Incoming::Message(b"Hello".into()), Incoming::Close] {
            assert_eq!(messages.next(&mut stream).await.unwrap(), expected);
        }
        assert!(messages.next(&mut &masked[..]).await.is_err());
    }
}
