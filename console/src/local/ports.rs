//! Chooses free loopback ports and remembers them across starts.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

use serde::{Deserialize, Serialize};

use super::{LocalError, loopback};

/// The ports of a fleet, saved so that a second start reuses them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Ports {
    pub(super) hub: Option<HubPorts>,
    pub(super) agents: Vec<AgentPorts>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct HubPorts {
    pub(super) udp: u16,
    pub(super) api: u16,
    pub(super) http: u16,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct AgentPorts {
    pub(super) udp: u16,
    pub(super) api: u16,
    pub(super) http: u16,
}

/// Start of the port range. It lies below the ephemeral range (32768 and up on Linux), where an outgoing
/// connection could take a port between its selection and its use.
const FIRST: u32 = 20_000;
/// Number of ports in the range.
const COUNT: u32 = 12_000;
/// Distance between the first ports of two processes with consecutive process ids: enough for two small
/// fleets.
const STRIDE: u32 = 40;
/// Environment variable with the offset in the port range at which this process starts searching.
///
/// A program that runs several fleets at once gives each its own offset. Otherwise one fleet could take the
/// port of another fleet's stopped process.
pub const PORTS_FROM: &str = "CODECO_PORTS_FROM";
/// Number of ports to choose from.
pub const PORTS: u32 = COUNT;

/// Returns the next free port. Each port is tried once per process, and each process starts at a different
/// offset, so that fleets started at the same time do not collide.
fn next_free_port(is_free: fn(u16) -> bool) -> Result<u16, LocalError> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let configured = std::env::var(PORTS_FROM).ok().and_then(|text| text.parse::<u32>().ok());
    let begin = configured.unwrap_or_else(|| std::process::id().wrapping_mul(STRIDE)) % COUNT;
    for _ in 0..COUNT {
        let offset = begin.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed)) % COUNT;
        match u16::try_from(FIRST + offset) {
            Ok(port) if is_free(port) => return Ok(port),
            _ => {}
        }
    }
    Err(LocalError::Port(io::Error::from(io::ErrorKind::AddrInUse)))
}

fn free_udp() -> Result<u16, LocalError> {
    next_free_port(udp_is_free)
}

pub(crate) fn free_tcp() -> Result<u16, LocalError> {
    next_free_port(tcp_is_free)
}

/// Returns a loopback address whose port is free for both TCP and UDP.
///
/// # Errors
/// [`LocalError::Port`] if every port is taken.
pub fn free_address() -> Result<SocketAddr, LocalError> {
    next_free_port(|port| tcp_is_free(port) && udp_is_free(port)).map(loopback)
}

fn udp_is_free(port: u16) -> bool {
    UdpSocket::bind(loopback(port)).is_ok()
}

fn tcp_is_free(port: u16) -> bool {
    TcpListener::bind(loopback(port)).is_ok()
}

impl HubPorts {
    pub(super) fn choose() -> Result<Self, LocalError> {
        Ok(Self { udp: free_udp()?, api: free_tcp()?, http: free_tcp()? })
    }

    pub(super) fn are_free(&self) -> bool {
        udp_is_free(self.udp) && tcp_is_free(self.api) && tcp_is_free(self.http)
    }
}

impl AgentPorts {
    pub(super) fn choose() -> Result<Self, LocalError> {
        Ok(Self { udp: free_udp()?, api: free_tcp()?, http: free_tcp()? })
    }

    pub(super) fn are_free(&self) -> bool {
        udp_is_free(self.udp) && tcp_is_free(self.api) && tcp_is_free(self.http)
    }
}
