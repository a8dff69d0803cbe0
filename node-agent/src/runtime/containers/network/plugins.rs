//! Calls the standard CNI plugins (github.com/containernetworking/cni, SPEC.md of 0.4.0, and cni.dev/plugins).
//!
//! `ptp` gives each copy a routed link of its own to the node. On a bridge, one copy could answer ARP for another.
//! `host-local` hands out the addresses, and `portmap` opens host ports.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::record::{Record, SHARED_FOLDER, namespace_of};
use super::{namespace, programs};

/// The folders of Debian's package, of Fedora's, and of the plugins' own releases.
const FOLDERS: [&str; 3] = ["/usr/lib/cni", "/usr/libexec/cni", "/opt/cni/bin"];
const NEEDED: [&str; 3] = ["ptp", "host-local", "portmap"];
/// Every release of the plugins since 0.8 speaks this version.
const VERSION: &str = "0.4.0";
const NETWORK_NAME: &str = "codeco";

/// The link that `ptp` has made.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: IpAddr,
    /// The name of its end at the node.
    pub(super) interface: String,
    /// The plugin's whole answer, for the next one.
    result: Value,
}

impl Link {
    fn read(result: Value) -> Option<Self> {
        let address = result["ips"][0]["address"].as_str()?.split_once('/')?.0.parse().ok()?;
        let is_at_node = |interface: &&Value| interface["sandbox"].as_str().unwrap_or_default().is_empty();
        let interface =
            result["interfaces"].as_array()?.iter().find(is_at_node)?["name"].as_str()?.to_owned();
        Some(Self { address, interface, result })
    }
}

#[derive(Debug)]
pub(super) struct Plugins {
    folders: Vec<PathBuf>,
    /// Two runs of `portmap` would both make the chains that they share.
    portmap_turn: tokio::sync::Mutex<()>,
}

impl Plugins {
    /// Without a `folder`, the usual ones are searched.
    pub(super) fn new(folder: Option<PathBuf>) -> Self {
        let folders = folder.map_or_else(|| FOLDERS.map(PathBuf::from).into(), |folder| vec![folder]);
        Self { folders, portmap_turn: tokio::sync::Mutex::new(()) }
    }

    /// Returns the first folder with all plugins. It is searched each time, so that an installation needs no restart.
    pub(super) fn folder(&self) -> Result<&Path, String> {
        let has_all = |folder: &&PathBuf| NEEDED.iter().all(|plugin| folder.join(plugin).is_file());
        self.folders.iter().find(has_all).map(PathBuf::as_path).ok_or_else(|| {
            let folders: Vec<_> = self.folders.iter().map(|folder| folder.display().to_string()).collect();
            format!("the CNI plugins {} are not in {}", NEEDED.join(", "), folders.join(" or "))
        })
    }

    pub(super) async fn connect(&self, id: &str, subnet: &str) -> Result<Link, String> {
        let answer = self.call("ADD", "ptp", link_settings(subnet), id).await?;
        Link::read(answer).ok_or_else(|| "the CNI plugin ptp has named no address or no interface".to_owned())
    }

    pub(super) async fn disconnect(&self, id: &str, subnet: &str) -> Result<(), String> {
        self.call("DEL", "ptp", link_settings(subnet), id).await.map(drop)
    }

    pub(super) async fn open_host_ports(&self, record: &Record, link: &Link) -> Result<(), String> {
        self.map_ports("ADD", json!({ "prevResult": link.result }), record).await
    }

    /// Adds the rules of a complete network again. `portmap` reads only the copy's address from the link.
    pub(super) async fn reopen_host_ports(&self, record: &Record) -> Result<(), String> {
        let Some(address) = record.address else { return Ok(()) };
        let ips = json!([{ "version": "4", "address": format!("{address}/32") }]);
        self.map_ports("ADD", json!({ "prevResult": { "cniVersion": VERSION, "ips": ips } }), record).await
    }

    pub(super) async fn close_host_ports(&self, record: &Record) -> Result<(), String> {
        self.map_ports("DEL", json!({}), record).await
    }

    async fn map_ports(&self, operation: &str, mut settings: Value, record: &Record) -> Result<(), String> {
        if record.host_ports.is_empty() {
            return Ok(());
        }
        settings["runtimeConfig"] = json!({ "portMappings": record.host_ports });
        let _turn = self.portmap_turn.lock().await;
        self.call(operation, "portmap", settings, &record.id).await.map(drop)
    }

    async fn call(
        &self,
        operation: &str,
        plugin: &str,
        mut settings: Value,
        id: &str,
    ) -> Result<Value, String> {
        let folder = self.folder()?;
        settings["cniVersion"] = VERSION.into();
        settings["name"] = NETWORK_NAME.into();
        settings["type"] = plugin.into();
        // Without a namespace, `DEL` still frees the address. It fails for a path that is none.
        let path = Some(namespace_of(id)).filter(|path| namespace::is_mounted(path)).unwrap_or_default();
        let mut command = programs::command(folder.join(plugin));
        command.env("CNI_COMMAND", operation).env("CNI_CONTAINERID", id).env("CNI_NETNS", path);
        command.env("CNI_IFNAME", "eth0").env("CNI_PATH", folder);
        let output = programs::run(&mut command, settings.to_string().as_bytes()).await;
        let output = output.map_err(|error| format!("the CNI plugin {plugin} does not run: {error}"))?;
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if output.status.success() {
            return Ok(answer);
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let why = answer["msg"].as_str().unwrap_or(&stderr).trim();
        Err(format!("the CNI plugin {plugin} has ended with {}: {why}", output.status))
    }
}

fn link_settings(subnet: &str) -> Value {
    json!({
        "ipam": {
            "type": "host-local",
            "dataDir": Path::new(SHARED_FOLDER).join("addresses"),
            "ranges": [[{ "subnet": subnet }]],
            "routes": [{ "dst": "0.0.0.0/0" }],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_has_the_copys_address_and_the_interface_of_the_node() {
        let link = Link::read(json!({
            "interfaces": [{ "name": "eth0", "sandbox": "/run/a" }, { "name": "veth97a7e05e" }],
            "ips": [{ "version": "4", "interface": 0, "address": "10.227.128.2/20", "gateway": "10.227.128.1" }],
        }));
        let link = link.unwrap();
        assert_eq!((link.address, link.interface.as_str()), ([10, 227, 128, 2].into(), "veth97a7e05e"));
        assert!(Link::read(json!({ "ips": [] })).is_none());
    }

    #[test]
    fn missing_plugins_are_named_with_their_folder() {
        let why = Plugins::new(Some("/no/such".into())).folder().unwrap_err();
        assert_eq!(why, "the CNI plugins ptp, host-local, portmap are not in /no/such");
    }
}
