//! The listening sockets that outlast the agent, on the guard's [shelf](crate::guard::shelf).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::Micros;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::{TcpListener, TcpSocket, UnixStream};
use tokio::time::{sleep, timeout};

use crate::guard::shelf::{SOCKET_FILE, Shelf};
use crate::guard::socket::short_path;

/// Number of connections that the kernel keeps until they are accepted.
const BACKLOG: u32 = 4_096;
/// Time after which an earlier agent's listener is closed if this agent has no use for it.
const CLAIMED_WITHIN: Duration = Duration::from_secs(15);
/// Timeout for the guard to hand out its shelf.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// Pause between looks for the guard that replaces a dead one.
const RETRY_PAUSE: Backoff = Backoff { first: Micros::from_millis(100), max: Micros::from_secs(10) };

/// A listening socket. Dropping it closes it, unless the agent has [left](Listeners::leave).
#[derive(Debug)]
pub(crate) struct Listener {
    socket: Arc<TcpListener>,
    /// Absent for one that ends with the agent.
    owner: Option<Arc<Listeners>>,
}

impl Listener {
    /// Listens in the network of the calling thread, for no longer than the agent runs.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        Ok(Self { socket: Arc::new(bind(address)?), owner: None })
    }

    pub(crate) fn socket(&self) -> &TcpListener {
        &self.socket
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let Some(owner) = &self.owner else { return };
        let mut sockets = owner.sockets.lock();
        sockets.open.retain(|_, socket| !Arc::ptr_eq(socket, &self.socket));
        sockets.shelve();
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[derive(Debug, Default)]
struct Sockets {
    /// Absent with a guard of an earlier version, and once the agent has left.
    shelf: Option<Shelf>,
    open: BTreeMap<String, Arc<TcpListener>>,
    /// Those of an earlier agent that this one has not asked for yet.
    inherited: BTreeMap<String, std::net::TcpListener>,
}

impl Sockets {
    fn shelve(&self) {
        let Some(shelf) = &self.shelf else { return };
        let open = self.open.iter().map(|(name, socket)| (name.as_str(), socket.as_fd()));
        let inherited = self.inherited.iter().map(|(name, socket)| (name.as_str(), socket.as_fd()));
        if let Err(error) = shelf.replace(&open.chain(inherited).collect::<Vec<_>>()) {
            tracing::warn!(%error, "some ports will refuse connections while the agent restarts");
        }
    }

    /// An inherited listener at another address may stand in the way, as one at 0.0.0.0 does.
    fn bind(&mut self, address: SocketAddr) -> io::Result<TcpListener> {
        match bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && !self.inherited.is_empty() => {
                self.inherited.retain(|_, it| it.local_addr().is_ok_and(|at| at.port() != address.port()));
                self.shelve();
                bind(address)
            }
            bound => bound,
        }
    }
}

/// The connection by which the guard knows that this agent runs.
#[derive(Debug)]
struct Loan {
    guard_folder: PathBuf,
    connection: UnixStream,
}

/// The listeners of a node that outlast its agent.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    sockets: Mutex<Sockets>,
    loan: tokio::sync::Mutex<Option<Loan>>,
}

impl Listeners {
    /// Takes over the listeners that an earlier agent has left with the guard.
    pub(crate) async fn take_over(&self, guard_folder: &Path) {
        match self.borrow_shelf(guard_folder).await {
            Ok(connection) => {
                *self.loan.lock().await = Some(Loan { guard_folder: guard_folder.to_owned(), connection });
            }
            Err(error) => tracing::info!(%error, "this guard keeps no port open while the agent restarts"),
        }
    }

    /// Returns the earlier agent's listener of this name, or a new one in the network of the calling thread.
    pub(crate) fn listen(self: &Arc<Self>, name: String, address: SocketAddr) -> io::Result<Listener> {
        let mut sockets = self.sockets.lock();
        let socket = Arc::new(match sockets.inherited.remove(&name) {
            Some(inherited) => TcpListener::from_std(inherited)?,
            None => sockets.bind(address)?,
        });
        sockets.open.insert(name, Arc::clone(&socket));
        sockets.shelve();
        Ok(Listener { socket, owner: Some(Arc::clone(self)) })
    }

    /// Leaves all listeners to the next agent. Call it before this one begins to close them.
    pub(crate) fn leave(&self) {
        self.sockets.lock().shelf = None;
    }

    /// Closes the inherited listeners that stay unused, and hands the others to each new guard. Never returns.
    pub(crate) async fn maintain(&self) {
        tokio::join!(self.close_unclaimed(), self.follow_guards());
        std::future::pending::<()>().await;
    }

    async fn close_unclaimed(&self) {
        if self.sockets.lock().inherited.is_empty() {
            return;
        }
        sleep(CLAIMED_WITHIN).await;
        let mut sockets = self.sockets.lock();
        sockets.inherited.clear();
        sockets.shelve();
    }

    async fn follow_guards(&self) {
        let mut loan = self.loan.lock().await;
        let Some(Loan { guard_folder, connection }) = loan.as_mut() else { return };
        loop {
            // The guard sends nothing more, so this waits for its end.
            let _ = connection.read_u8().await;
            let mut retries = Retries::new(RETRY_PAUSE);
            *connection = loop {
                sleep(retries.next_wait()).await;
                if let Ok(connection) = self.borrow_shelf(guard_folder).await {
                    break connection;
                }
            };
        }
    }

    async fn borrow_shelf(&self, guard_folder: &Path) -> io::Result<UnixStream> {
        let (_folder_fd, path) = short_path(guard_folder)?;
        let connection = UnixStream::connect(path.with_file_name(SOCKET_FILE)).await?;
        let receiving = connection.async_io(Interest::READABLE, || Shelf::receive(connection.as_fd()));
        let shelf = timeout(ANSWER_TIME_MAX, receiving).await??;
        let mut sockets = self.sockets.lock();
        sockets.inherited.extend(shelf.take_all().into_iter().map(|(name, socket)| (name, socket.into())));
        sockets.shelf = Some(shelf);
        sockets.shelve();
        Ok(connection)
    }
}
