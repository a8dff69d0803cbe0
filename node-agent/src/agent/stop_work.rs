//! The orderly stop of a node's work before its machine goes down.
//!
//! The request goes to the agent and not to the guard, because a `fence` copy has its grace period only while the agent
//! renews the lease. The ledger keeps its promises as after a power cut, so the copies come back with the machine.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::guard::socket::short_path;
use crate::runtime::ConnectError;
use crate::runtime::process::stop_guard;

/// The socket in the guard's folder. A connection is the request, one byte accepts it, and its end is the agent's.
const SOCKET_FILE: &str = "agent.sock";
/// Time after which an agent that has not accepted counts as hung.
const ACCEPT_TIME_MAX: Duration = Duration::from_secs(10);
/// Time for the grace periods. systemd forces a reboot after 30 minutes (`JobTimeoutSec` of reboot.target).
const STOP_TIME_MAX: Duration = Duration::from_secs(25 * 60);

/// The agent's end of the socket.
pub(super) struct StopRequests {
    listener: UnixListener,
    file: PathBuf,
}

impl StopRequests {
    /// Listens in the guard's folder. The caller must hold the lock of the state.
    pub(super) fn listen(folder: &Path) -> io::Result<Self> {
        let (_folder_fd, path) = short_path(folder)?;
        let file = folder.join(SOCKET_FILE);
        // A killed agent has left its socket. Any other failure shows in `bind`.
        let _ = std::fs::remove_file(&file);
        Ok(Self { listener: UnixListener::bind(path.with_file_name(SOCKET_FILE))?, file })
    }

    /// Waits for a request of root or of the agent's user. Its sender waits until the result is dropped.
    pub(super) async fn next(&self) -> UnixStream {
        loop {
            let Ok((mut stream, _)) = self.listener.accept().await else {
                // The usual cause is a lack of file descriptors.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let trusted = [0, rustix::process::geteuid().as_raw()];
            let is_trusted = stream.peer_cred().is_ok_and(|peer| trusted.contains(&peer.uid()));
            if is_trusted && stream.write_u8(0).await.is_ok() {
                return stream;
            }
        }
    }
}

impl Drop for StopRequests {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
    }
}

/// Stops all copies of the node with this state folder, each with its signal and grace period, and with them agent and
/// guard. The next agent starts them again.
///
/// # Errors
/// [`ConnectError`]: some copies may still run.
pub async fn stop_work(state: &Path) -> Result<(), ConnectError> {
    let folder = state.join("guard");
    if let Err(error) = ask_agent(&folder).await {
        tracing::info!(%error, "no agent stops the work; the guard is asked");
    }
    stop_guard(&folder, STOP_TIME_MAX).await.map(drop)
}

async fn ask_agent(folder: &Path) -> io::Result<()> {
    let (_folder_fd, path) = short_path(folder)?;
    let mut stream = UnixStream::connect(path.with_file_name(SOCKET_FILE)).await?;
    timeout(ACCEPT_TIME_MAX, stream.read_u8()).await??;
    timeout(STOP_TIME_MAX, stream.read(&mut [0])).await?.map(drop)
}
