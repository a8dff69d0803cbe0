//! Threads that watch a bed from outside while a story changes it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::node::POD_ADDRESSES;
use super::{Bed, Machines, Node};
use crate::netlab::NamespaceGuard;
use crate::story::record_violation;
use crate::{TestError, processes_mentioning};

/// Time limit of each step of a request, sized for a busy machine.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// The same for the connection to an agent. The kernel accepts it, however busy the agent is.
const PROBE_DEADLINE: Duration = Duration::from_millis(200);
/// The port of an agent's metrics in the chart.
const METRICS_PORT: u16 = 7401;

/// A thread that repeats a step on its state, until it is finished or dropped.
#[derive(Debug)]
pub(super) struct Observer<T> {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<T>,
}

impl<T: Send + 'static> Observer<T> {
    pub(super) fn start(
        pause: Duration,
        mut state: T,
        mut step: impl FnMut(&mut T) + Send + 'static,
    ) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            loop {
                let is_last = stopped.recv_timeout(pause) != Err(mpsc::RecvTimeoutError::Timeout);
                step(&mut state);
                if is_last {
                    return state;
                }
            }
        });
        Self { stop, thread }
    }

    pub(super) fn finish(self) -> T {
        drop(self.stop);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Sends an HTTP request on a new connection, and returns the body of an answer with the status 200.
///
/// # Errors
/// The reason why no answer came, or the other answer.
pub fn request(server: SocketAddr, path: &str) -> Result<String, String> {
    request_within(server, path, REQUEST_DEADLINE)
}

fn request_within(server: SocketAddr, path: &str, connected_within: Duration) -> Result<String, String> {
    let exchange = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&server, connected_within)?;
        stream.set_read_timeout(Some(REQUEST_DEADLINE))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {server}\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    };
    let answer = exchange().map_err(|error| format!("{server}{path}: {error}"))?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.trim().to_owned()),
        _ => Err(format!("{server}{path}: {answer:?}")),
    }
}

/// Steady requests to a Service, each on a new connection and none repeated.
#[derive(Debug)]
pub struct Requests {
    /// The network of the node from which they are sent. It is locked during each.
    entry: Arc<Mutex<PathBuf>>,
    observer: Observer<(u32, Vec<String>)>,
}

impl Requests {
    /// Starts to send them from a node.
    ///
    /// # Errors
    /// If the node is off.
    pub fn start(bed: &Bed, node: &str, service: SocketAddr) -> Result<Self, TestError> {
        Ok(Self::from_network(bed.node(node).network()?, bed.began, service))
    }

    /// Starts to send them from the client outside the machines.
    #[must_use]
    pub fn from_outside(machines: &Machines, service: SocketAddr) -> Self {
        Self::from_network("/proc/thread-self/ns/net".into(), machines.began, service)
    }

    fn from_network(network: PathBuf, began: Instant, service: SocketAddr) -> Self {
        let entry = Arc::new(Mutex::new(network));
        let shared = Arc::clone(&entry);
        let step = move |(answered, failed): &mut (u32, Vec<String>)| {
            let entry = shared.lock();
            let inside = NamespaceGuard::at(&entry).map_err(|error| error.to_string());
            match inside.and_then(|_inside| request(service, "/")) {
                Ok(_) => *answered += 1,
                Err(error) => failed.push(format!("at {:.1} s: {error}", began.elapsed().as_secs_f64())),
            }
        };
        Self { entry, observer: Observer::start(Duration::from_millis(100), (0, Vec::new()), step) }
    }

    /// Sends further requests from another node, as a load balancer does before a node goes.
    ///
    /// # Errors
    /// If the node is off.
    pub fn move_to(&self, node: &Node) -> Result<(), TestError> {
        *self.entry.lock() = node.network()?;
        Ok(())
    }

    /// Ends the requests. Returns the number of answers, and the failures.
    #[must_use]
    pub fn finish(self) -> (u32, Vec<String>) {
        self.observer.finish()
    }
}

/// Asks the agents of a cluster themselves for a lead, because the hub remembers one that is gone.
#[derive(Debug)]
pub struct LeadWatch(Observer<LeadSearch>);

#[derive(Debug, Default)]
struct LeadSearch {
    lead: Option<SocketAddr>,
    missing_since: Option<Instant>,
    longest_gap: Duration,
}

impl LeadWatch {
    /// Starts to watch a cluster, with the nodes that it gets later.
    #[must_use]
    pub fn start(bed: &Bed, cluster: &str) -> Self {
        let nodes = bed.cluster(cluster).kubeconfig().with_file_name("nodes");
        let step = move |search: &mut LeadSearch| {
            let leads = |pod: &SocketAddr| {
                let metrics = request_within(*pod, "/metrics", PROBE_DEADLINE);
                metrics.is_ok_and(|metrics| metrics.contains("\ncodeco_cluster_nodes{"))
            };
            let asked = Instant::now();
            search.lead = search.lead.filter(leads).or_else(|| pods(&nodes).find(leads));
            if search.lead.is_none() {
                search.missing_since.get_or_insert(asked);
            }
            if let Some(since) = search.missing_since {
                search.longest_gap = search.longest_gap.max(since.elapsed());
            }
            search.missing_since = search.missing_since.filter(|_| search.lead.is_none());
        };
        Self(Observer::start(Duration::from_millis(500), LeadSearch::default(), step))
    }

    /// Ends the watch, and returns the longest time for which it has found no lead.
    #[must_use]
    pub fn finish(self) -> Duration {
        self.0.finish().longest_gap
    }
}

/// The addresses of all pods of the nodes in a folder, with the port of an agent's metrics.
fn pods(nodes: &Path) -> impl Iterator<Item = SocketAddr> {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().collect::<Vec<_>>();
    let files = entries(nodes).into_iter().flat_map(move |node| entries(&node.path().join(POD_ADDRESSES)));
    let addresses = files.filter_map(|file| file.file_name().to_str()?.parse::<IpAddr>().ok());
    addresses.map(|address| SocketAddr::new(address, METRICS_PORT))
}

/// Returns a process of each container on this machine that has `mark` in its command line.
#[must_use]
pub fn copies(mark: &str) -> Vec<u32> {
    let by_container =
        processes_mentioning(mark).into_iter().filter_map(|(pid, _)| Some((container_of(pid)?, pid)));
    let machine = container_of(std::process::id());
    let mut found: BTreeMap<PathBuf, u32> = BTreeMap::new();
    for (container, pid) in by_container.filter(|(container, _)| Some(container) != machine.as_ref()) {
        found.entry(container).or_insert(pid);
    }
    found.into_values().collect()
}

/// The mount namespace of a process that still runs.
fn container_of(pid: u32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/mnt")).ok()
}

/// Checks in the process table that a replica never runs twice. A second copy ends the story.
#[derive(Debug)]
pub struct OnceWatch(Observer<u32>);

impl OnceWatch {
    /// Starts to watch the containers that have `mark` in their command line.
    #[must_use]
    pub fn start(mark: &str) -> Self {
        let mark = mark.to_owned();
        Self(Observer::start(Duration::from_millis(100), 0, move |sightings| {
            // A scan takes time, so only those count that outlive it.
            let mut running = copies(&mark);
            running.retain(|pid| container_of(*pid).is_some());
            *sightings += u32::from(!running.is_empty());
            if running.len() > 1 {
                record_violation(format!("{mark} runs twice, as the processes {running:?}"));
            }
        }))
    }

    /// Ends the watch, and returns the number of scans that have found the replica.
    #[must_use]
    pub fn finish(self) -> u32 {
        self.0.finish()
    }
}
