//! The orderly end of an old connection.
//!
//! A server cuts a connection at [`Limits::connection`], and a busy client would lose the request that it has just
//! sent. So the answers of the last fifth of that time say that they are the last (RFC 9112, section 9.6), and the
//! client connects anew.

use axum::Router;
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::middleware::map_response;
use axum::response::Response;
use tokio::time::Instant;

use super::Limits;

/// The time from which an answer is the last of its connection.
#[derive(Debug, Clone, Copy)]
pub struct Retirement(Instant);

impl Retirement {
    /// Returns that of a connection that begins now.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        Self(Instant::now() + limits.connection * 4 / 5)
    }

    /// Marks an answer as the last, if the time has come.
    #[must_use]
    pub fn announce(self, mut response: Response) -> Response {
        if Instant::now() >= self.0 {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// Returns a router that does so with all its answers.
    pub fn announced_by(self, router: Router) -> Router {
        router.layer(map_response(move |response| std::future::ready(self.announce(response))))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyper::server::conn::http1;
    use hyper_util::rt::TokioIo;
    use hyper_util::service::TowerToHyperService;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Sends two requests, of which the second asks for the end. Returns all that the server has sent.
    async fn answers(limits: Limits) -> String {
        let (mut client, server) = tokio::io::duplex(4_096);
        let service = TowerToHyperService::new(Retirement::new(&limits).announced_by(Router::new()));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(server), service));
        client.write_all(b"GET / HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\nconnection: close\r\n\r\n").await.unwrap();
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        text
    }

    #[tokio::test]
    async fn old_connection_announces_its_last_answer_and_a_young_one_goes_on() {
        let young = answers(Limits::default()).await;
        assert_eq!(young.matches("HTTP/1.1").count(), 2, "{young}");
        let old = answers(Limits { connection: Duration::ZERO, ..Limits::default() }).await;
        assert_eq!(old.matches("HTTP/1.1").count(), 1, "{old}");
        assert!(old.contains("connection: close\r\n"), "{old}");
    }

    #[test]
    fn last_fifth_of_a_connection_has_room_for_one_more_request() {
        let limits = Limits::default();
        assert!(limits.headers + limits.request < limits.connection / 5);
    }
}
