//! The load balancer in front of the demo. It runs in `codeco dev` itself, so its URL outlasts every node and the hub.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Response};
use parking_lot::Mutex;

use super::Ports;
use super::replica::{Hop, call};
use crate::dev::node_address;
use crate::local::LocalFleet;

const PAGE: &str = include_str!("page.html");
/// Time after which a request is no longer retried. It covers a failover of the origin.
const RETRY_FOR: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

struct Node {
    name: String,
    agent_pid: Option<u32>,
}

pub(in crate::dev) struct Balancer {
    address: SocketAddr,
    backend_port: u16,
    nodes: Mutex<BTreeMap<IpAddr, Node>>,
    last_tried: Mutex<Option<IpAddr>>,
}

impl Balancer {
    pub(super) fn start(ports: Ports) -> io::Result<Arc<Self>> {
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = bind(ports.page).or_else(|_| bind(0))?;
        let balancer = Arc::new(Self {
            address: listener.local_addr()?,
            backend_port: ports.cache,
            nodes: Mutex::default(),
            last_tried: Mutex::default(),
        });
        let serving = Arc::clone(&balancer);
        std::thread::spawn(move || super::serve(listener, move || serving.page()));
        Ok(balancer)
    }

    pub(in crate::dev) fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    pub(in crate::dev) fn set_nodes(&self, fleet: &LocalFleet) {
        let nodes = fleet.agents().iter().enumerate().map(|(index, agent)| {
            (node_address(index), Node { name: agent.full_name(), agent_pid: agent.pid() })
        });
        *self.nodes.lock() = nodes.collect();
    }

    /// Tries the nodes round-robin. One without a replica refuses the connection at once.
    fn forward(&self) -> Option<Vec<Hop>> {
        let deadline = Instant::now() + RETRY_FOR;
        while Instant::now() < deadline {
            let mut nodes: Vec<IpAddr> = self.nodes.lock().keys().copied().collect();
            let last_tried = *self.last_tried.lock();
            nodes.sort_by_key(|node| Some(*node) <= last_tried);
            for node in nodes.into_iter().take_while(|_| Instant::now() < deadline) {
                *self.last_tried.lock() = Some(node);
                if let Ok(hops) = call(&SocketAddr::new(node, self.backend_port).to_string()) {
                    return Some(hops);
                }
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        None
    }

    fn page(&self) -> Response {
        let (status, rows) = match self.forward() {
            Some(hops) => (StatusCode::OK, hops.iter().map(|hop| self.row(hop)).collect()),
            None => {
                let row = "<tr><td colspan=4>A service is unavailable. See <code>codeco get replicas</code>.";
                (StatusCode::SERVICE_UNAVAILABLE, row.to_owned())
            }
        };
        (status, Html(PAGE.replace("{{rows}}", &rows))).into_response()
    }

    fn row(&self, hop: &Hop) -> String {
        let escape = |text: &str| text.replace('&', "&amp;").replace('<', "&lt;");
        let nodes = self.nodes.lock();
        let node = nodes.get(&hop.node);
        let name = node.map_or("unknown", |node| &node.name);
        let kill = node.and_then(|node| node.agent_pid).map(|pid| format!("<code>kill -9 {pid}</code>"));
        format!(
            "<tr><td>{}<td>{name}<td>{}<td>{}\n",
            escape(&hop.replica),
            escape(&hop.answer),
            kill.unwrap_or_default()
        )
    }
}
