//! `codeco port-forward`: opens local ports that lead to the ports of a replica. Each connection is a tunnel of its
//! own, so one that stalls holds up no other, and a new one finds the replica after a move.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use clap::Args;
use codeco_api::ForwardRequest;
use codeco_fabric::tunnel::{read_chunk, write_record};
use codeco_hub::fleet::ReplicaName;
use codeco_protocol::api::codes;
use codeco_protocol::tunnel::Record;
use rustix::net::sockopt::set_socket_linger;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;

use super::NamespaceArg;
use super::replica::ReplicaArg;
use crate::client::{Client, Tunnel};
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Maximum number of connections at once. An API takes 64 from one address, and other commands need some.
const CONNECTIONS_MAX: usize = 48;
/// Pause after a failed accept, whose usual cause is a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Arguments of `port-forward`.
#[derive(Debug, Args)]
pub(crate) struct PortForwardArgs {
    /// The replica, as for `codeco exec`, and then its TCP ports, each as PORT or LOCAL:PORT. With :PORT, a free local
    /// port is chosen.
    #[arg(num_args = 2.., required = true, value_names = ["REPLICA", "[LOCAL:]PORT"])]
    words: Vec<String>,
    /// Local addresses to listen on. Anybody who reaches them reaches the replica [default: 127.0.0.1 and ::1].
    #[arg(long, value_delimiter = ',', value_name = "IP")]
    address: Vec<IpAddr>,
    #[command(flatten)]
    namespace: NamespaceArg,
}

/// A local port, and the replica's port to which it leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ports {
    local: u16,
    remote: u16,
}

impl Ports {
    fn parse(word: &str) -> Result<Self, Failure> {
        let (local, remote) = word.split_once(':').unwrap_or((word, word));
        let local = if local.is_empty() { Some(0) } else { local.parse().ok() };
        let ports = local.zip(remote.parse().ok().filter(|port| *port > 0));
        ports.map(|(local, remote)| Self { local, remote }).ok_or_else(|| {
            Failure::usage(format!("{word:?} is no port"))
                .next("write PORT or LOCAL:PORT, each from 1 to 65535")
        })
    }
}

/// Splits the arguments into the words of the replica and the ports.
fn split_words(mut words: Vec<String>) -> Result<(Vec<String>, Vec<Ports>), Failure> {
    let is_port = |word: &String| word.contains(':') || word.bytes().all(|byte| byte.is_ascii_digit());
    let first_port = words.iter().skip(1).position(is_port).ok_or_else(|| {
        Failure::usage("no port was named").next("add one, as in `codeco port-forward shop/db 5432`")
    })?;
    let ports =
        words.split_off(first_port + 1).iter().map(|word| Ports::parse(word)).collect::<Result<_, _>>()?;
    Ok((words, ports))
}

/// The state that all connections share.
struct Forwarder {
    client: Client,
    replica: ReplicaName,
    permits: Arc<Semaphore>,
    failures: mpsc::SyncSender<Failure>,
}

impl PortForwardArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (words, all_ports) = split_words(self.words)?;
        let client = session.client()?;
        let replica = ReplicaArg::new(words, self.namespace).find(&client)?;
        let mut listeners = Vec::new();
        for ports in all_ports {
            client.forward_port(&replica, ports.remote, ForwardRequest { check: true })?;
            listeners.extend(listen(&self.address, ports.local)?.into_iter().map(|it| (it, ports.remote)));
        }
        let (failures, failed) = mpsc::sync_channel(CONNECTIONS_MAX);
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let forwarder = Arc::new(Forwarder { client, replica, permits, failures });
        for (listener, port) in listeners {
            writeln!(session.stdout, "Forwarding from {} -> {port}", listener.local_addr()?)?;
            let forwarder = Arc::clone(&forwarder);
            std::thread::Builder::new().spawn(move || forwarder.accept(&listener, port))?;
        }
        session.stdout.flush()?;
        for failure in failed {
            // No later connection would be admitted.
            if failure.class == ExitClass::Refused {
                return Err(failure);
            }
            session.warn(&[failure.body.message])?;
        }
        Ok(())
    }
}

/// Opens one port at all addresses.
fn listen(addresses: &[IpAddr], mut port: u16) -> Result<Vec<TcpListener>, Failure> {
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let mut listeners = Vec::new();
    for ip in if addresses.is_empty() { &loopback[..] } else { addresses } {
        let address = SocketAddr::new(*ip, port);
        match TcpListener::bind(address) {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(listener);
            }
            // A machine may have no IPv6. Another program at that port would get the connections to `localhost`.
            Err(error)
                if addresses.is_empty() && ip.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse => {}
            Err(error) => {
                return Err(broken(format!("{address} cannot be opened: {error}"))
                    .next("choose another local port with LOCAL:PORT, or a free one with :PORT"));
            }
        }
    }
    Ok(listeners)
}

fn broken(message: String) -> Failure {
    Failure::new(ExitClass::Error, codes::PORT_FORWARD_FAILED, message)
}

impl Forwarder {
    fn accept(self: Arc<Self>, listener: &TcpListener, port: u16) {
        loop {
            let started = listener.accept().and_then(|(socket, _)| {
                let permit = Arc::clone(&self.permits).try_acquire_owned().or_else(|_| {
                    self.report(broken(format!(
                        "{CONNECTIONS_MAX} connections are open; the next waits for one to end"
                    )));
                    futures::executor::block_on(Arc::clone(&self.permits).acquire_owned())
                        .map_err(io::Error::other)
                })?;
                let forwarder = Arc::clone(&self);
                std::thread::Builder::new().spawn(move || {
                    let _permit = permit;
                    if let Err(failure) = forwarder.forward(socket, port) {
                        forwarder.report(failure);
                    }
                })
            });
            if let Err(error) = started {
                self.report(broken(format!("a connection cannot be accepted: {error}")));
                std::thread::sleep(ACCEPT_PAUSE);
            }
        }
    }

    fn report(&self, failure: Failure) {
        // The receiver goes only when the command ends.
        let _ = self.failures.send(failure);
    }

    /// Carries one connection. Unless both sides end it, it is reset, so that no part passes for the whole.
    fn forward(&self, socket: TcpStream, port: u16) -> Result<(), Failure> {
        let local =
            |error: io::Error| broken(format!("a local connection to port {port} has ended: {error}"));
        set_socket_linger(&socket, Some(Duration::ZERO)).map_err(|error| local(error.into()))?;
        socket.set_nodelay(true).and_then(|()| socket.set_nonblocking(true)).map_err(local)?;
        let Tunnel { mut records, mut writer, runtime } =
            self.client.forward_port(&self.replica, port, ForwardRequest::default())?;
        runtime.block_on(async move {
            let mut socket = tokio::net::TcpStream::from_std(socket).map_err(local)?;
            let (mut from_local, mut to_local) = socket.split();
            // A tunnel that takes no more is broken, and the other direction tells why.
            let up = async {
                while let Some(bytes) = read_chunk(&mut from_local).await? {
                    if write_record(&mut writer, &Record::Data(bytes)).await.is_err() {
                        return Ok(());
                    }
                }
                let _ = write_record(&mut writer, &Record::End).await;
                Ok::<(), io::Error>(())
            };
            let down = async {
                loop {
                    let written = match records.next().await? {
                        Record::Data(bytes) => to_local.write_all(&bytes).await,
                        Record::End => to_local.shutdown().await,
                        Record::Exit(_) => return Ok(Ok(())),
                        Record::Failure(why) => return Err(broken(format!("port {port}: {why}"))),
                        _ => Ok(()),
                    };
                    if written.is_err() {
                        return Ok(written);
                    }
                }
            };
            let ended = tokio::select! {
                ended = down => ended?,
                Err(error) = up => Err(error),
            };
            // A local program that leaves early knows so itself.
            if ended.is_ok() {
                set_socket_linger(&socket, None).map_err(|error| local(error.into()))?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_follow_any_spelling_of_the_replica() {
        let split = |line: &str| split_words(line.split(' ').map(str::to_owned).collect());
        let ports = |local, remote| Ports { local, remote };
        let (words, all) = split("app/shop db-1 80 8080:81 :82").unwrap();
        assert_eq!(words, ["app/shop", "db-1"]);
        assert_eq!(all, [ports(80, 80), ports(8_080, 81), ports(0, 82)]);
        assert_eq!(split("7 7").unwrap(), (vec!["7".to_owned()], vec![ports(7, 7)]));
        for wrong in ["shop db", "shop 0", "shop 65536", "shop 1:", "shop 1:2:3", "shop 80 db"] {
            assert_eq!(split(wrong).unwrap_err().class, ExitClass::Usage, "{wrong}");
        }
    }
}
