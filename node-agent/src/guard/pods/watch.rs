//! The thread that talks to the container runtime, so that the guard's main thread never blocks on it. A
//! sandbox is the runtime's environment for one pod, and a scan is one listing of the sandboxes.

use std::collections::BTreeSet;
use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;

use rustix::io::ioctl_fionbio;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::allow_list::ListedSandbox;
use super::cri::Cri;
use super::scan::PodScanner;

/// A request from the guard to the watcher thread. At most one scan, and one stop per sandbox, is in progress
/// at a time.
#[derive(Debug)]
pub(super) enum Order {
    /// List the pods.
    Scan,
    /// Stop this sandbox.
    Stop(String),
}

/// A process of a pod.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) handle: OwnedFd,
    /// True if the process belongs to a container, and not to the sandbox itself.
    pub(super) is_container: bool,
}

/// A message from the watcher thread to the guard.
#[derive(Debug)]
pub(super) enum WatchUpdate {
    /// All pods, and the newly discovered processes with their sandbox ids.
    Pods(Vec<ListedSandbox>, Vec<(String, Process)>),
    /// The container runtime does not respond.
    Unreachable(String),
    /// The guard has received SIGTERM.
    Leave,
}

/// The guard's handle to the watcher thread.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) orders: UnboundedSender<Order>,
    pub(super) updates: mpsc::Receiver<WatchUpdate>,
    /// Wake-up pipe. Becomes readable when an update has been sent.
    pub(super) wakeup: PipeReader,
}

struct UpdateSender {
    updates: mpsc::Sender<WatchUpdate>,
    wakeup: PipeWriter,
}

impl UpdateSender {
    fn send(&mut self, update: WatchUpdate) {
        // Errors are harmless: without a receiver the process is exiting, and a full pipe is already
        // readable.
        let _ = self.updates.send(update);
        let _ = self.wakeup.write(&[0]);
    }
}

impl Watch {
    /// Starts the thread. `label` selects the pods to watch.
    pub(super) fn start(socket: PathBuf, label: (&'static str, String)) -> io::Result<Self> {
        let (orders, order_queue) = unbounded_channel();
        let (update_sender, updates) = mpsc::channel();
        let (wakeup_reader, wakeup_writer) = io::pipe()?;
        // Makes both ends of the pipe non-blocking.
        ioctl_fionbio(&wakeup_reader, true)?;
        ioctl_fionbio(&wakeup_writer, true)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // SIGTERM is caught from here on, before the former guard learns that this one is in charge.
        let sigterm = runtime.block_on(async { signal(SignalKind::terminate()) })?;
        let sender = UpdateSender { updates: update_sender, wakeup: wakeup_writer };
        thread::Builder::new().name("pods".into()).spawn(move || {
            if let Err(error) = runtime.block_on(serve(socket, label, order_queue, sender, sigterm)) {
                guard_log!("the container runtime cannot be reached: {error}");
            }
        })?;
        Ok(Self { orders, updates, wakeup: wakeup_reader })
    }
}

async fn serve(
    socket: PathBuf,
    label: (&'static str, String),
    mut orders: UnboundedReceiver<Order>,
    mut sender: UpdateSender,
    mut sigterm: Signal,
) -> Result<(), String> {
    let cri = Cri::new(&socket)?;
    let (mut scans, mut stops) = (JoinSet::new(), JoinSet::new());
    let (mut scanner, mut stopping) = (Some(PodScanner::default()), BTreeSet::new());
    loop {
        tokio::select! {
            order = orders.recv() => match order {
                None => return Ok(()),
                Some(Order::Scan) => {
                    // The scan task takes the scanner with its cache, and returns it with the result.
                    let (cri, label, mut busy_scanner) = (cri.clone(), label.clone(), scanner.take().unwrap_or_default());
                    scans.spawn(async move {
                        let found = busy_scanner.scan(&cri, (label.0, &label.1)).await;
                        (busy_scanner, found)
                    });
                }
                Some(Order::Stop(sandbox)) => if stopping.insert(sandbox.clone()) {
                    let cri = cri.clone();
                    stops.spawn(async move {
                        let result = cri.stop_sandbox(&sandbox).await;
                        (sandbox, result)
                    });
                }
            },
            Some(Ok((returned_scanner, found))) = scans.join_next() => {
                scanner = Some(returned_scanner);
                sender.send(found.unwrap_or_else(WatchUpdate::Unreachable));
            }
            Some(Ok((sandbox, result))) = stops.join_next() => {
                if let Err(error) = result {
                    guard_log!("pod sandbox {sandbox} is not stopped yet: {error}");
                }
                stopping.remove(&sandbox);
            }
            _ = sigterm.recv() => sender.send(WatchUpdate::Leave),
        }
    }
}
