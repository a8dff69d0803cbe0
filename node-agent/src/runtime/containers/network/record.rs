//! The record of a copy's network, from which a later agent takes it over or removes it.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::channels::FlowKind;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Subnet, namespace};
use crate::guard::ports::{listeners_on, reached_at};
use crate::guard::replica_label;

/// The folder of the namespaces and of the addresses in use. A reboot ends those, and empties it. All agents of a
/// machine share it, so that none gives out an address twice.
pub(super) const SHARED_FOLDER: &str = "/run/codeco-networks";
const FILE: &str = "record.json";

/// Returns the place at which the namespace of the network `id` is mounted.
pub(super) fn namespace_of(id: &str) -> PathBuf {
    Path::new(SHARED_FOLDER).join(id)
}

/// A host port, in the form of CNI's capability `portMappings` (CONVENTIONS.md).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostPort {
    #[serde(rename = "hostPort")]
    at_node: u64,
    #[serde(rename = "containerPort")]
    at_copy: u64,
    protocol: String,
    /// Empty for all addresses of the node.
    #[serde(rename = "hostIP", default, skip_serializing_if = "String::is_empty")]
    address: String,
}

impl HostPort {
    fn all_of(pod: &Value) -> Vec<Self> {
        let containers = pod["containers"].as_array().into_iter().flatten();
        let ports = containers.flat_map(|container| container["ports"].as_array().into_iter().flatten());
        let read = |port: &Value| {
            Some(Self {
                at_node: port["hostPort"].as_u64().filter(|number| *number > 0)?,
                at_copy: port["containerPort"].as_u64()?,
                protocol: port["protocol"].as_str().unwrap_or("TCP").to_ascii_lowercase(),
                address: port["hostIP"].as_str().unwrap_or_default().to_owned(),
            })
        };
        ports.filter_map(read).collect()
    }

    /// Returns its socket at the node, unless it is of SCTP.
    pub(super) fn socket(&self) -> Option<(FlowKind, u16)> {
        let kind = match self.protocol.as_str() {
            "tcp" => FlowKind::Tcp,
            "udp" => FlowKind::Udp,
            _ => return None,
        };
        Some((kind, u16::try_from(self.at_node).ok()?))
    }

    /// Fails if its rule would take the clients of a program that listens at the node, as the agent does. One on
    /// loopback alone does not count, so that a DNS server may run beside a stub resolver.
    pub(super) fn check_free(&self) -> Result<(), String> {
        let Some((kind, port)) = self.socket() else { return Ok(()) };
        let listeners = listeners_on(kind, port).unwrap_or_default();
        let is_held = match self.address.parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => !reached_at(address, &listeners).is_empty(),
            _ => listeners.iter().any(|listener| !listener.ip.is_loopback()),
        };
        if is_held {
            let protocol = self.protocol.to_ascii_uppercase();
            return Err(format!(
                "the agent or another program of the node listens on its hostPort {port}/{protocol}"
            ));
        }
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) replica: ReplicaId,
    pub(super) token: Token,
    /// The name by which the plugins know the network.
    pub(super) id: String,
    pub(super) subnet: String,
    pub(super) host_ports: Vec<HostPort>,
    /// Absent until the network is complete.
    pub(super) address: Option<IpAddr>,
}

impl Record {
    pub(super) fn new(workload: &Workload, pod: &Value, subnet: Subnet) -> Self {
        Self {
            replica: workload.replica.clone(),
            token: workload.token,
            id: uuid::Uuid::new_v4().to_string(),
            subnet: subnet.to_string(),
            host_ports: HostPort::all_of(pod),
            address: None,
        }
    }

    /// Reads the records below `networks`. A loss of power may leave one unreadable; its folder is removed.
    pub(super) fn read_all(networks: &Path) -> Vec<Self> {
        let read = |folder: PathBuf| {
            let record = fs::read(folder.join(FILE))
                .ok()
                .and_then(|bytes| serde_json::from_slice::<Self>(&bytes).ok());
            if record.is_none() {
                let _ = fs::remove_dir_all(folder);
            }
            record
        };
        fs::read_dir(networks)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .filter_map(read)
            .collect()
    }

    pub(super) fn write(&self, networks: &Path) -> io::Result<()> {
        let folder = self.folder(networks);
        fs::create_dir_all(&folder)?;
        let bytes = serde_json::to_vec(self)?;
        Ok(atomic_file::replace(&folder.join(FILE), &bytes, atomic_file::PRIVATE, Durability::Unsynced)?)
    }

    /// Returns the folder of this record and of the copy's files.
    pub(super) fn folder(&self, networks: &Path) -> PathBuf {
        networks.join(format!("{}-{}", replica_label(&self.replica).replace('/', "-"), self.id))
    }

    /// Returns the place of the namespace's mount.
    pub(super) fn namespace(&self) -> PathBuf {
        namespace_of(&self.id)
    }

    pub(super) fn is_of(&self, workload: &Workload) -> bool {
        self.replica == workload.replica && self.token == workload.token
    }

    /// Returns `true` if the network was completed, and no reboot has ended it since.
    pub(super) fn is_intact(&self) -> bool {
        self.address.is_some() && namespace::is_mounted(&self.namespace())
    }

    pub(super) fn shares_a_host_port_with(&self, other: &Self) -> bool {
        let is_same =
            |one: &HostPort, other: &HostPort| one.at_node == other.at_node && one.protocol == other.protocol;
        self.host_ports.iter().any(|port| other.host_ports.iter().any(|theirs| is_same(port, theirs)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_ports_with_a_host_port_are_mapped() {
        let ports = json!([
            { "containerPort": 80 },
            { "containerPort": 81, "hostPort": 0 },
            { "containerPort": 53, "hostPort": 5353, "protocol": "UDP", "hostIP": "192.0.2.1" },
        ]);
        let mapped = json!(HostPort::all_of(&json!({ "containers": [{ "ports": ports }, {}] })));
        let expected =
            json!([{ "hostPort": 5353, "containerPort": 53, "protocol": "udp", "hostIP": "192.0.2.1" }]);
        assert_eq!(mapped, expected);
    }

    #[test]
    fn record_that_a_loss_of_power_has_emptied_is_removed() {
        let networks = tempfile::tempdir().unwrap();
        let folder = networks.path().join("copy");
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join(FILE), "").unwrap();
        assert_eq!(Record::read_all(networks.path()), []);
        assert!(!folder.exists());
    }
}
