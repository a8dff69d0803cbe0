//! An address at which no hub answers.

use tokio::net::TcpSocket;

use crate::TestError;
use crate::netlab::NamespaceGuard;

/// A port on loopback that refuses connections. It stays bound, so no other program can get a test's requests.
#[derive(Debug)]
pub struct ClosedPort {
    /// `https://ADDRESS:PORT`.
    pub url: String,
    _socket: TcpSocket,
}

impl ClosedPort {
    /// Binds a free port, and does not listen.
    ///
    /// # Panics
    /// If the system has no port to give.
    #[must_use]
    pub fn bind() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        Self { url: format!("https://{}", socket.local_addr().expect("it is bound")), _socket: socket }
    }

    /// Like `bind`, in a network namespace that `ip netns add` has made.
    ///
    /// # Errors
    /// [`TestError`]: the namespace cannot be entered.
    pub fn bind_in(namespace: &str) -> Result<Self, TestError> {
        let _inside = NamespaceGuard::new(namespace)?;
        Ok(Self::bind())
    }
}
