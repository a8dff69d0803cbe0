//! The sockets at which channels begin, and the rules that give them their receiver's own port.

mod listeners;
mod redirects;

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use codeco_actors::netma::channels::enlarge_buffer;
use tokio::net::UdpSocket;

pub(crate) use listeners::{Listener, Listeners};
pub(crate) use redirects::{
    NodeRedirects, Redirect, SHARED_ENTRANCE, redirect_in_namespace, redirect_outgoing,
};

/// The two sockets of an entrance. They close with their last clone.
#[derive(Debug, Clone)]
pub(crate) struct EntranceSockets {
    pub(crate) tcp: Arc<Listener>,
    pub(crate) udp: Arc<UdpSocket>,
    pub(crate) tcp_at: SocketAddr,
    pub(crate) udp_at: SocketAddr,
}

impl EntranceSockets {
    /// Listens in the network of the calling thread. For port 0, each socket gets a free one.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::beside(Listener::bind(address)?, address)
    }

    /// Does the same with a socket of TCP that outlasts the agent under `name`.
    pub(crate) fn lasting(listeners: &Arc<Listeners>, name: String, address: SocketAddr) -> io::Result<Self> {
        Self::beside(listeners.listen(name, address)?, address)
    }

    fn beside(tcp: Listener, address: SocketAddr) -> io::Result<Self> {
        let udp = std::net::UdpSocket::bind(address)?;
        udp.set_nonblocking(true)?;
        enlarge_buffer(&udp);
        Ok(Self {
            tcp_at: tcp.socket().local_addr()?,
            udp_at: udp.local_addr()?,
            tcp: Arc::new(tcp),
            udp: Arc::new(UdpSocket::from_std(udp)?),
        })
    }

    /// Returns the redirect that leads callers of `dialled` to these sockets.
    pub(crate) fn redirect_from(&self, dialled: SocketAddrV4) -> Redirect {
        Redirect { dialled, tcp_port: self.tcp_at.port(), udp_port: self.udp_at.port() }
    }
}
