//! The TLS tunnel of `channel`: a client and a server of stunnel, so the same two hops as a channel has.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use codeco_console::local::free_address;

use crate::testbed::{Error, Testbed};

const PROGRAM: &str = "stunnel4";

/// Checks that stunnel is installed.
pub(super) fn check_prerequisite() -> Result<(), Error> {
    Command::new(PROGRAM)
        .arg("-version")
        .output()
        .map_err(|error| format!("cannot run {PROGRAM} ({error}): apt-get install stunnel4"))?;
    Ok(())
}

/// Both processes of a tunnel. They end with this value.
pub(super) struct Tunnel {
    /// The address that takes plain connections.
    pub(super) entrance: SocketAddr,
    processes: Vec<Child>,
}

impl Tunnel {
    /// Starts a tunnel that leads to `server`, with its files in `folder`.
    pub(super) fn start(testbed: &Testbed, folder: &Path, server: SocketAddr) -> Result<Self, Error> {
        let made = rcgen::generate_simple_self_signed(["tunnel".to_owned()])?;
        let identity = folder.join("tunnel.pem");
        std::fs::write(&identity, [made.cert.pem(), made.signing_key.serialize_pem()].concat())?;
        let entrance = free_address()?;
        let middle = free_address()?;
        let mut tunnel = Self { entrance, processes: Vec::new() };
        for (is_client, accept, connect) in [("no", middle, server), ("yes", entrance, middle)] {
            let file = folder.join(format!("tunnel-{}.conf", accept.port()));
            // Both sides prove who they are, as agents do. The level `crit` keeps the probe below out of the log.
            let settings = format!(
                "foreground = yes\nsyslog = no\ndebug = crit\n\
                 [tunnel]\nclient = {is_client}\naccept = {accept}\nconnect = {connect}\n\
                 cert = {identity}\nCAfile = {identity}\nverifyPeer = yes\nsslVersionMin = TLSv1.3\n\
                 socket = l:TCP_NODELAY=1\nsocket = r:TCP_NODELAY=1\n",
                identity = identity.display()
            );
            std::fs::write(&file, settings)?;
            let process =
                Command::new(PROGRAM).arg(&file).stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
            tunnel.processes.push(process);
            testbed.until("stunnel listens", || Ok(TcpStream::connect(accept).ok()))?;
        }
        Ok(tunnel)
    }

    pub(super) fn pids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().map(Child::id)
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        for process in &mut self.processes {
            if let Err(error) = process.kill().and_then(|()| process.wait()) {
                eprintln!("codeco-bench: cannot end {PROGRAM}: {error}");
            }
        }
    }
}
