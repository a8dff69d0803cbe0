//! The process that forwards connections into and out of a private network. It is a child of the container's init, so
//! its sockets count as the container's, and it ends with the container.
//!
//! A socket stays in the network in which it was created. The init therefore creates the inner ones, and passes them
//! over the relay's standard input: first those that get outgoing TCP and UDP, then a new socket for each request.

use std::convert::Infallible;
use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::sockopt::{ip_original_dst, set_ip_ttl, set_socket_linger};
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use rustix::process::{Pid, Signal, set_parent_process_death_signal};

use super::udp;
use crate::guard::{init, procfs, shelf, shim};

/// The shim argument that selects the relay. The addresses to listen on follow.
pub(in crate::guard) const ARGUMENT: &str = "--relay";
const ENV_RELAY: &str = "CODECO_RELAY";
/// Maximum number of open connections of one listener. Each takes two threads and two descriptors.
const CONNECTIONS_MAX: usize = 256;
const CONNECT_DEADLINE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Marks the relay's own connections within the network, which must not be redirected to it again.
pub(super) const OWN_TTL: u8 = 1;
/// The requests for a socket.
const TCP_REQUEST: u8 = 0;
const UDP_REQUEST: u8 = 1;

/// The init's connection to its relay.
pub(super) struct Relay(UnixStream);

impl Relay {
    pub(super) fn spawn(published: &[SocketAddr]) -> io::Result<Self> {
        let (own_end, relay_end) = UnixStream::pair()?;
        // A volume may hide the binary's path by now.
        Command::new("/proc/self/exe")
            .args(std::env::args_os().skip(1).take_while(|word| word != init::ARGUMENT))
            .arg(ARGUMENT)
            .args(published.iter().map(SocketAddr::to_string))
            .env_clear()
            .env(ENV_RELAY, "true")
            .stdin(OwnedFd::from(relay_end))
            .stdout(Stdio::null())
            .spawn()?;
        Ok(Self(own_end))
    }

    /// Connects the relay to the network of the calling thread.
    pub(super) fn attach(mut self, outgoing: &TcpListener) -> io::Result<()> {
        shelf::send(self.0.as_fd(), "listener", &[outgoing.as_fd()])?;
        let raw =
            socket_with(AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC, Some(ipproto::UDP))?;
        shelf::send(self.0.as_fd(), "raw", &[raw.as_fd()])?;
        let serve = move || -> io::Result<Infallible> {
            loop {
                let mut request = [0];
                self.0.read_exact(&mut request)?;
                let kind = if request == [UDP_REQUEST] { SocketType::DGRAM } else { SocketType::STREAM };
                let socket = socket_with(AddressFamily::INET, kind, SocketFlags::CLOEXEC, None)?;
                shelf::send(self.0.as_fd(), "socket", &[socket.as_fd()])?;
            }
        };
        thread::Builder::new().name("sockets".into()).spawn(serve).map(drop)
    }
}

pub(in crate::guard) fn is_relay(process: Pid) -> bool {
    procfs::has_marks(process, &[format!("{ENV_RELAY}=true")])
}

pub(in crate::guard) fn run(args: impl Iterator<Item = OsString>) -> ExitCode {
    let Err(error) = serve(args.filter_map(|address| address.to_str()?.parse().ok()).collect());
    shim::log_error(format!("cannot forward the replica's connections: {error}"));
    ExitCode::FAILURE
}

fn serve(published: Vec<SocketAddr>) -> io::Result<Infallible> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let init = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let outgoing = TcpListener::from(receive_socket(&init)?);
    let raw = receive_socket(&init)?;
    let init = Arc::new(Mutex::new(init));
    for address in published {
        let init = Arc::clone(&init);
        let connect = move |_: &TcpStream| connect_inside(&init, address.port());
        thread::Builder::new().spawn(move || forward_all(&bind_when_free(address), connect))?;
    }
    let connect = {
        let init = Arc::clone(&init);
        move |client: &TcpStream| connect_outgoing(&init, client)
    };
    thread::Builder::new().spawn(move || forward_all(&outgoing, connect))?;
    udp::forward_all(&raw, || request_socket(&init, UDP_REQUEST))
}

fn connect_outgoing(init: &Mutex<UnixStream>, client: &TcpStream) -> io::Result<TcpStream> {
    let destination = SocketAddr::from(ip_original_dst(client)?);
    if destination.ip() == Ipv4Addr::LOCALHOST
        && destination != client.local_addr()?
        && let Ok(server) = connect_inside(init, destination.port())
    {
        return Ok(server);
    }
    TcpStream::connect_timeout(&destination, CONNECT_DEADLINE)
}

fn request_socket(init: &Mutex<UnixStream>, request: u8) -> io::Result<OwnedFd> {
    let mut init = init.lock();
    init.write_all(&[request])?;
    receive_socket(&init)
}

fn receive_socket(init: &UnixStream) -> io::Result<OwnedFd> {
    poll(&mut [PollFd::new(init, PollFlags::IN)], None)?;
    let (_, mut sockets) = shelf::receive(init.as_fd())?;
    sockets.pop().ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn connect_inside(init: &Mutex<UnixStream>, port: u16) -> io::Result<TcpStream> {
    let socket = request_socket(init, TCP_REQUEST)?;
    set_ip_ttl(&socket, OWN_TTL.into())?;
    rustix::net::connect(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, port)))?;
    Ok(socket.into())
}

/// Waits for the port instead of failing. When a service is scaled up, its first replica holds the port on all addresses,
/// and is replaced only once the new ones are ready.
fn bind_when_free(address: SocketAddr) -> TcpListener {
    match TcpListener::bind(address) {
        Ok(listener) => return listener,
        Err(error) => shim::log_error(format!("waiting to listen on {address}: {error}")),
    };
    loop {
        thread::sleep(RETRY_PAUSE);
        if let Ok(listener) = TcpListener::bind(address) {
            return listener;
        }
    }
}

fn forward_all(
    listener: &TcpListener,
    connect: impl Fn(&TcpStream) -> io::Result<TcpStream> + Send + Sync + 'static,
) -> ! {
    // Each open connection holds one reference.
    let connect = Arc::new(connect);
    loop {
        let Ok((client, _)) = listener.accept() else {
            thread::sleep(RETRY_PAUSE);
            continue;
        };
        if Arc::strong_count(&connect) > CONNECTIONS_MAX {
            abort(&client);
            continue;
        }
        let connect = Arc::clone(&connect);
        // Without a thread, only this connection is lost.
        let _ = thread::Builder::new().spawn(move || match connect(&client) {
            Ok(server) => thread::scope(|scope| {
                scope.spawn(|| copy(&client, &server));
                copy(&server, &client);
            }),
            Err(_) => abort(&client),
        });
    }
}

fn copy(mut from: &TcpStream, mut to: &TcpStream) {
    if to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to)).is_ok() {
        let _ = to.shutdown(Shutdown::Write);
    } else {
        abort(from);
        abort(to);
    }
}

/// Wakes the stream's reader, and makes its close a reset, which no client takes for an empty answer.
fn abort(stream: &TcpStream) {
    let _ = set_socket_linger(stream, Some(Duration::ZERO));
    let _ = stream.shutdown(Shutdown::Read);
}
