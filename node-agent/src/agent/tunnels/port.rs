//! A tunnel's connection to a port of a copy.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use codeco_actors::pdlc::scaling::ScaledNode as _;
use codeco_fabric::supervision::spawn_bounded_thread;
use codeco_fabric::tunnel::read_chunk;
use codeco_protocol::tunnel::Record;
use rustix::net::sockopt::set_socket_linger;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::agent::channels::Carrier;
use crate::replica::RunningReplica;
use crate::runtime::TunnelEnds;

/// Deadline for connecting to one address.
const CONNECT_DEADLINE: Duration = Duration::from_secs(3);
const STACK_LEN: usize = 64 << 10;

/// Connects to a port of the copy, and never to another program that has taken it.
pub(super) async fn connect(
    carrier: &Carrier,
    copy: &RunningReplica,
    port: u16,
) -> Result<TcpStream, String> {
    let mut sockets = Vec::new();
    if let Some(network) = copy.pid.and_then(own_network) {
        let inside = match sockets_inside(network).await {
            // An agent without root reaches a private network only through its declared ports.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Vec::new(),
            inside => inside.map_err(|error| format!("its network cannot be entered: {error}"))?,
        };
        sockets.extend(inside.into_iter().map(|(socket, ip)| (socket, SocketAddr::new(ip, port))));
    }
    let mut problem = None;
    if let Some(stream) = first_to_accept(sockets, &mut problem).await {
        return Ok(stream);
    }
    let addresses = carrier.addresses(&copy.workload.replica, copy.workload.token, port).await?;
    let sockets = addresses.into_iter().filter_map(|address| Some((socket_for(address.ip()).ok()?, address)));
    first_to_accept(sockets.collect(), &mut problem).await.ok_or_else(|| match problem {
        Some(error) => format!("its port {port} takes no connection: {error}"),
        None => format!("nothing of it listens on port {port}"),
    })
}

async fn first_to_accept(
    sockets: Vec<(TcpSocket, SocketAddr)>,
    problem: &mut Option<io::Error>,
) -> Option<TcpStream> {
    for (socket, address) in sockets {
        let connected = timeout(CONNECT_DEADLINE, socket.connect(address)).await;
        match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => return Some(stream),
            Err(error) => {
                problem.get_or_insert(error);
            }
        }
    }
    None
}

/// Opens the network namespace of a program, if it is not the agent's.
fn own_network(pid: u32) -> Option<File> {
    let network = File::open(format!("/proc/{pid}/ns/net")).ok()?;
    (network.metadata().ok()?.ino() != fs::metadata("/proc/self/ns/net").ok()?.ino()).then_some(network)
}

/// Returns sockets for the loopback addresses of a network namespace. A socket stays in the namespace of its birth.
async fn sockets_inside(network: File) -> io::Result<Vec<(TcpSocket, IpAddr)>> {
    let make = move || -> io::Result<Vec<(TcpSocket, IpAddr)>> {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        Ok(loopback.into_iter().filter_map(|ip| Some((socket_for(ip).ok()?, ip))).collect())
    };
    // A thread of the runtime's pool would stay in that namespace.
    spawn_bounded_thread("port-forward", STACK_LEN, make)?.await.map_err(io::Error::other)?
}

fn socket_for(ip: IpAddr) -> io::Result<TcpSocket> {
    if ip.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

/// Carries both directions until each has ended. A connection that is given up earlier is reset, so that the program
/// cannot take a part of the input for the whole.
pub(super) async fn carry(mut socket: TcpStream, ends: TunnelEnds) -> Result<(), String> {
    let TunnelEnds { mut inbound, outbound } = ends;
    let broken = |error: io::Error| format!("the connection to the port has ended: {error}");
    socket.set_nodelay(true).map_err(broken)?;
    set_socket_linger(&socket, Some(Duration::ZERO)).map_err(|error| broken(error.into()))?;
    let (mut from_copy, mut to_copy) = socket.split();
    let up = async {
        while let Some(Record::Data(bytes)) = inbound.recv().await {
            to_copy.write_all(&bytes).await?;
        }
        to_copy.shutdown().await
    };
    let down = async {
        while let Some(bytes) = read_chunk(&mut from_copy).await? {
            outbound.send(Record::Data(bytes)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        outbound.send(Record::End).await.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
    };
    // A program that refuses more input may have answered before, so only a failure to read ends both at once.
    let (written, ()) = futures::future::try_join(async { Ok(up.await) }, down).await.map_err(broken)?;
    written.map_err(broken)?;
    set_socket_linger(&socket, None).map_err(|error| broken(error.into()))
}
