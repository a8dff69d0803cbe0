//! A network namespace for one container of `codeco dev`, whose nodes share a machine. Several replicas of a server
//! can then listen on the same port.
//!
//! The namespace has only a loopback interface, because a link to the machine would need root. Instead a relay, which
//! stays outside, forwards TCP from the node's address to the declared ports, and TCP and UDP from the container to
//! any address. A port of 127.0.0.1 on which the container does not listen leads to the machine.

pub(super) mod relay;
mod udp;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{fs, io};

use codeco_protocol::api::{ENV_PRIVATE_NETWORK, items};
use rustix::process::{getegid, geteuid};
use rustix::thread::UnshareFlags;
use serde_json::Value;

use super::{shim, unshare};
use crate::runtime::containers::network::namespace::{enable_loopback, route_all_to_loopback};
use crate::runtime::entrances::redirect_outgoing;
use relay::Relay;

/// The shim argument that tries to create a private network.
pub(super) const PROBE_ARGUMENT: &str = "--probe-network";
/// The file in an agent's state that allows private networks. A manifest alone must not get one, because the relay opens
/// sockets as the agent's user.
const ALLOWED_FILE: &str = "private-networks";

/// Checks that this user can create a private network. `shim` is the shim's command line.
///
/// # Errors
/// The kernel's refusal.
pub fn probe(shim: &[OsString]) -> io::Result<()> {
    let (program, arguments) = shim.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let output = Command::new(program).args(arguments).arg(PROBE_ARGUMENT).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("codeco: ")))
}

pub(super) fn run_probe() -> ExitCode {
    match create(&[]) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            shim::log_error(error.to_string());
            ExitCode::FAILURE
        }
    }
}

/// Allows private networks on the node with this state folder.
///
/// # Errors
/// The folder cannot be written.
pub fn allow(node_folder: &Path) -> io::Result<()> {
    fs::create_dir_all(node_folder)?;
    fs::write(node_folder.join(ALLOWED_FILE), "")
}

pub(super) fn is_wanted(container: &Value, node_folder: &Path) -> bool {
    items(container, "env").any(|(_, it)| it["name"] == ENV_PRIVATE_NETWORK && it["value"] == "true")
        && node_folder.join(ALLOWED_FILE).exists()
}

/// Moves this process, which must be single-threaded, into a new network. Each address of `published` leads to the same
/// port in it.
pub(super) fn enter(container: &Value, published: &[SocketAddr]) -> io::Result<()> {
    // The relay accepts every connection, so a TCP probe that went through it could not fail.
    let probed = ["startupProbe", "readinessProbe", "livenessProbe"]
        .into_iter()
        .filter_map(|probe| u16::try_from(container[probe]["tcpSocket"]["port"].as_u64()?).ok());
    let own_ports: Vec<_> = published.iter().map(SocketAddr::port).chain(probed).collect();
    let relay = Relay::spawn(published)?;
    relay.attach(&create(&own_ports)?)
}

/// Enters a new network, and returns the listener that gets all its outgoing connections.
fn create(own_ports: &[u16]) -> io::Result<TcpListener> {
    let (uid, gid) = (geteuid(), getegid());
    if uid.is_root() {
        unshare(UnshareFlags::NEWNET)?;
    } else {
        // The user keeps its ids, so the program loses the namespace's capabilities at `exec` (user_namespaces(7)).
        unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNET)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{0} {0} 1", uid.as_raw()))?;
        fs::write("/proc/self/gid_map", format!("{0} {0} 1", gid.as_raw()))?;
    }
    enable_loopback()?;
    route_all_to_loopback()?;
    let outgoing = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    redirect_outgoing(outgoing.local_addr()?.port(), own_ports, relay::OWN_TTL)?;
    Ok(outgoing)
}
