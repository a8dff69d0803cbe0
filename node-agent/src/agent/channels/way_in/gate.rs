//! The sockets of one exposed port. Connections outlive them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::netma::channels::{Channels, Loss, Route, enlarge_buffer};
use codeco_fabric::supervision::{ScopedTask, TaskGroup};
use codeco_protocol::api::LossReason;
use codeco_protocol::channels::FlowKind;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rustix::net::sockopt;
use tokio::net::{TcpStream, UdpSocket};

use super::clients::receive;
use super::places::Places;
use crate::runtime::entrances::{Listener, Listeners};

/// Pause after a failed accept, whose usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Silence after which the kernel asks whether a client is still there, and the interval of its questions. A client
/// that has vanished would otherwise keep its place for ever.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// All that the sockets of a port need.
#[derive(Clone)]
pub(super) struct Gate {
    pub(super) channels: Arc<Channels>,
    pub(super) route: Arc<Route>,
    pub(super) tasks: TaskGroup,
    pub(super) listeners: Arc<Listeners>,
    pub(super) places: Places,
}

impl Gate {
    /// Listens at all `addresses`, or at none. The sockets close with the tasks.
    pub(super) fn open(
        &self,
        kind: FlowKind,
        addresses: &[IpAddr],
        port: u16,
    ) -> Result<Vec<ScopedTask>, String> {
        let listen = |ip: &IpAddr| {
            self.listen(kind, SocketAddr::new(*ip, port)).map_err(|error| match error.kind() {
                io::ErrorKind::AddrInUse => "another program of the node holds it".to_owned(),
                _ => format!("the agent cannot listen at {ip}: {error}"),
            })
        };
        let work = addresses.iter().map(listen).collect::<Result<Vec<_>, _>>()?;
        Ok(work.into_iter().map(|work| self.tasks.spawn_scoped(work)).collect())
    }

    fn listen(&self, kind: FlowKind, address: SocketAddr) -> io::Result<BoxFuture<'static, ()>> {
        match kind {
            FlowKind::Tcp => {
                let listener = self.listeners.listen(address.to_string(), address)?;
                // Accepted sockets inherit these.
                sockopt::set_socket_keepalive(listener.socket(), true)?;
                sockopt::set_tcp_keepidle(listener.socket(), KEEPALIVE_AFTER)?;
                sockopt::set_tcp_keepintvl(listener.socket(), KEEPALIVE_INTERVAL)?;
                Ok(self.clone().accept(listener).boxed())
            }
            FlowKind::Udp => {
                let socket = std::net::UdpSocket::bind(address)?;
                socket.set_nonblocking(true)?;
                enlarge_buffer(&socket);
                Ok(receive(self.clone(), Arc::new(UdpSocket::from_std(socket)?), address).boxed())
            }
        }
    }

    async fn accept(self, listener: Listener) {
        loop {
            match listener.socket().accept().await {
                Ok((connection, _)) => self.admit(connection),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    fn admit(&self, connection: TcpStream) {
        // A refusal is a reset, which no client takes for an empty answer.
        let _ = sockopt::set_socket_linger(&connection, Some(Duration::ZERO));
        match self.places.take().and_then(|place| Ok((place, self.channels.permit()?))) {
            Ok(permits) => {
                let (channels, route) = (Arc::clone(&self.channels), Arc::clone(&self.route));
                self.tasks.spawn(async move {
                    channels.carry_tcp(&route, connection).await;
                    drop(permits);
                });
            }
            Err(why) => self.count(Loss::connection(LossReason::TooManyFlows, why)),
        }
    }

    pub(super) fn count(&self, loss: Loss) {
        self.channels.count_loss(&self.route, loss);
    }
}
