//! Keeps probes and hooks from reaching another program that holds their port.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd as _, AsRawFd as _};

use codeco_fabric::clock::boot_now;
use codeco_protocol::channels::FlowKind;
use parking_lot::Mutex;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::guard::ports::{Holders, ProcessTree, Reach, listeners_on, reached_at};
use crate::guard::sandbox::CopyNetwork;
use crate::guard::shim;

/// The ports of an init's copy. As in a pod, those of its other containers count too.
pub(in crate::guard) struct OwnPorts {
    /// The /proc of the guard's PID namespace, which shows all containers.
    outer_proc: File,
    /// The node's address, if the copy was told it and so may listen only there.
    told_address: Option<IpAddr>,
    /// The copy's own network, in which no other program listens.
    network: Option<CopyNetwork>,
    holders: Mutex<Holders>,
    unchecked_note: std::sync::Once,
}

impl OwnPorts {
    pub(in crate::guard) fn new(
        outer_proc: File,
        told_address: Option<IpAddr>,
        network: Option<CopyNetwork>,
    ) -> Self {
        Self {
            outer_proc,
            told_address,
            network,
            holders: Mutex::default(),
            unchecked_note: std::sync::Once::new(),
        }
    }

    /// Moves the calling thread into the copy's network, if it has one.
    pub(super) fn join_network(&self) -> Result<(), String> {
        let Some(network) = &self.network else { return Ok(()) };
        let join =
            |file: File| Ok(move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?);
        File::open(&network.namespace).and_then(join).map_err(|error| format!("its network is gone: {error}"))
    }

    /// Returns the address at which a check finds the copy's `port`.
    pub(super) fn address_for(&self, port: u16) -> IpAddr {
        // As for a kubelet, a program that listens only on its loopback is not ready.
        if let Some(network) = &self.network {
            return network.addresses.first().copied().unwrap_or(Ipv4Addr::LOCALHOST.into());
        }
        let listens = |address: &IpAddr| {
            matches!(self.reach((*address, port).into()), Ok(Reach::Meant | Reach::Shared))
        };
        self.told_address.filter(listens).unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Fails if a connection to `address` would not end at this copy. Where that cannot be told, the log says
    /// so and the check passes, because a failure would stop a healthy program.
    pub(super) fn check(&self, address: SocketAddr) -> Result<(), String> {
        if self.network.is_some() {
            return Ok(());
        }
        let doubt = match self.reach(address) {
            Ok(Reach::Other) => {
                return Err("the container does not listen on it, but another process does".to_owned());
            }
            // Without a listener, the connection is refused by itself.
            Ok(Reach::Nobody | Reach::Meant | Reach::Shared) => return Ok(()),
            Ok(Reach::Unknown) => "the program's descriptors cannot be read".to_owned(),
            Err(why) => why,
        };
        self.unchecked_note.call_once(|| {
            shim::log_error(format!("port {} is taken for the replica's own: {doubt}", address.port()));
        });
        Ok(())
    }

    fn reach(&self, address: SocketAddr) -> Result<Reach, String> {
        let listeners = listeners_on(FlowKind::Tcp, address.port())
            .map_err(|error| format!("the kernel does not list its sockets (sock_diag: {error})"))?;
        let listeners = reached_at(address.ip(), &listeners);
        let proc = format!("/proc/self/fd/{}", self.outer_proc.as_raw_fd());
        let (tree, label) =
            ProcessTree::around_init(proc.into()).ok_or("/proc does not show its processes")?;
        let now = boot_now();
        let mut holders = self.holders.lock();
        if holders.need_search(now, &listeners) {
            holders.search(now, &listeners, &tree);
        }
        Ok(holders.reach(&listeners, &BTreeSet::from([label])))
    }
}
