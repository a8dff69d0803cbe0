//! The sockets at which channels begin, and the rules that give them their receiver's own port.

mod redirects;

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use codeco_actors::netma::channels::enlarge_buffer;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

pub(crate) use redirects::{NodeRedirects, Redirect, redirect_in_namespace};

/// Number of connections that the kernel keeps until they are accepted.
const BACKLOG: u32 = 4_096;

/// The two sockets of an entrance. They close with their last clone.
#[derive(Debug, Clone)]
pub(crate) struct EntranceSockets {
    pub(crate) tcp: Arc<TcpListener>,
    pub(crate) udp: Arc<UdpSocket>,
    pub(crate) tcp_at: SocketAddr,
    pub(crate) udp_at: SocketAddr,
}

impl EntranceSockets {
    /// Listens in the network of the calling thread. For port 0, each socket gets a free one.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        let tcp = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        tcp.set_reuseaddr(true)?;
        tcp.bind(address)?;
        let tcp = tcp.listen(BACKLOG)?;
        let udp = std::net::UdpSocket::bind(address)?;
        udp.set_nonblocking(true)?;
        enlarge_buffer(&udp);
        Ok(Self {
            tcp_at: tcp.local_addr()?,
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
