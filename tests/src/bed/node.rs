//! A node of the bed: containerd, a kubelet and kube-proxy, with a network, mounts, a host name and process ids of
//! their own.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use codeco_console::kubernetes::{Cluster, Tools};
use serde_json::json;

use super::images::Registry;
use super::{failure, observers, run};
use crate::fleet::kill;
use crate::netlab::{NamespaceGuard, OwnNetwork};
use crate::real_node::{CNI_PLUGINS, GroupRoot, spawn, write};
use crate::{IMAGE, TestError, children, until};

/// The folder in which the network plugin keeps a file for each address of a pod, below the node's folder.
pub(super) const POD_ADDRESSES: &str = "disk/lib/cni/networks/pods";

/// A node, on or off. It is powered off on drop.
#[derive(Debug)]
pub struct Node {
    name: String,
    cluster: String,
    /// Its number in the bed, from which its addresses follow.
    number: u8,
    folder: PathBuf,
    archives: Vec<PathBuf>,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    /// `unshare`, which stays outside the node's process ids.
    parent: Child,
    /// The node's first process, by its id on this machine.
    first: u32,
    _groups: GroupRoot,
}

impl Node {
    /// Writes the node's configuration into a folder beside its cluster's kubeconfig.
    pub(super) fn prepare(
        cluster: &Cluster,
        name: &str,
        number: usize,
        archives: Vec<PathBuf>,
    ) -> Result<Self, TestError> {
        let number = u8::try_from(number).map_err(|_| failure(name, &"a bed has at most 255 nodes"))?;
        let kubeconfig = cluster.kubeconfig();
        let folder = kubeconfig.with_file_name("nodes").join(name);
        let (networks, registry) =
            (folder.join("networks"), folder.join("registries").join(Registry::address()));
        for made in [&networks, &registry] {
            fs::create_dir_all(made).map_err(TestError::file(made))?;
        }
        let access = fs::read_to_string(&kubeconfig).map_err(TestError::file(&kubeconfig))?;
        write(
            &folder,
            "kubeconfig",
            &access.replace("//127.0.0.1:", &format!("//{}:", OwnNetwork::ADDRESS)),
        )?;
        write(&registry, "hosts.toml", &format!("[host.\"http://{}\"]\n", Registry::address()))?;
        let subnet = format!("10.244.{number}.0/24");
        let plugins = json!([
            {"type": "ptp", "ipam": {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}]}},
            {"type": "portmap", "capabilities": {"portMappings": true}},
        ]);
        let network = json!({"cniVersion": "0.4.0", "name": "pods", "plugins": plugins});
        write(&networks, "pods.conflist", &network.to_string())?;
        let (name, cluster) = (name.to_owned(), cluster.name().to_owned());
        let node = Self { name, cluster, number, folder, archives, running: None };
        write(&node.folder, "containerd.toml", &node.runtime_settings())?;
        write(&node.folder, "kubelet.json", &node.kubelet_settings())?;
        Ok(node)
    }

    /// The plugin `opt` would write to the machine's `/opt`. On some machines even root cannot lower an OOM score.
    fn runtime_settings(&self) -> String {
        let (folder, cri) = (self.folder.display(), "plugins.\"io.containerd.grpc.v1.cri\"");
        format!(
            "version = 2\ndisabled_plugins = [\"io.containerd.internal.v1.opt\"]\n\
             [{cri}]\nsandbox_image = \"{IMAGE}\"\nrestrict_oom_score_adj = true\n\
             [{cri}.cni]\nconf_dir = \"{folder}/networks\"\nbin_dir = \"{CNI_PLUGINS}\"\n\
             [{cri}.registry]\nconfig_path = \"{folder}/registries\"\n"
        )
    }

    fn kubelet_settings(&self) -> String {
        let settings = json!({
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "cgroupDriver": "cgroupfs",
            "cgroupRoot": format!("/{}", self.group()),
            "enforceNodeAllocatable": [],
            "failCgroupV1": false,
            "failSwapOn": false,
            "authentication": {"anonymous": {"enabled": true}, "webhook": {"enabled": false}},
            "authorization": {"mode": "AlwaysAllow"},
            "resolvConf": "",
            // The node's gateway answers only while a story serves names.
            "clusterDNS": [format!("10.99.{}.1", self.number)],
            "makeIPTablesUtilChains": false,
            "volumePluginDir": "/var/lib/kubelet/volume-plugins",
            // The disk is the machine's. However full it is, no pod and no image may go.
            "localStorageCapacityIsolation": false,
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "1Mi"},
        });
        settings.to_string()
    }

    fn group(&self) -> String {
        format!("codeco-story-{}-{}", std::process::id(), self.name)
    }

    pub(super) fn power_on(&mut self, network: &OwnNetwork, tools: &Tools) -> Result<(), TestError> {
        let groups = GroupRoot::make(&self.group())?;
        let text = |path: &Path| path.display().to_string();
        let script = write(&self.folder, "boot.sh", include_str!("boot.sh"))?;
        let namespaces =
            ["--net", "--mount", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child", "sh"];
        let mut arguments = namespaces.map(str::to_owned).to_vec();
        arguments.extend([text(&script), text(&self.folder), self.name.clone(), self.number.to_string()]);
        arguments.push(network.name().to_owned());
        arguments.extend(["kubelet", "kube-proxy"].map(|program| text(&tools.program(program))));
        arguments.extend(self.archives.iter().map(|archive| text(archive)));
        let parent = spawn(Path::new("unshare"), &arguments, &self.folder)?;
        let first = until("the node has a first process", || {
            children(parent.id()).next().ok_or_else(|| format!("see {}/unshare.log", self.folder.display()))
        })?;
        self.running = Some(Running { parent, first, _groups: groups });
        Ok(())
    }

    pub(super) fn power_off(&mut self) {
        let Some(mut running) = self.running.take() else { return };
        // The link goes first, because a machine without power closes no connection.
        let _ = run(Command::new("ip").args(["link", "delete", &format!("node{}", self.number)]), "");
        kill(running.first);
        // The first process is reaped only after all others of the node have ended (pid_namespaces(7)).
        let _ = running.parent.wait();
        let _ = fs::remove_dir_all(self.folder.join(POD_ADDRESSES));
    }

    /// The node's name in Kubernetes and in the fleet.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The node's folder. In it, `disk/lib` and `disk/log` are the node's `/var/lib` and `/var/log`.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The node's address.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 99, self.number, 2)
    }

    pub(super) fn is_on(&self) -> bool {
        self.running.is_some()
    }

    /// The id of the node's first process on this machine.
    ///
    /// # Errors
    /// If the node is off.
    pub fn first_process(&self) -> Result<u32, TestError> {
        self.running
            .as_ref()
            .map(|running| running.first)
            .ok_or_else(|| failure(&self.name, &"the node is off"))
    }

    /// The file that stands for the node's network namespace.
    pub(super) fn network(&self) -> Result<PathBuf, TestError> {
        Ok(PathBuf::from(format!("/proc/{}/ns/net", self.first_process()?)))
    }

    /// Runs a command on the node, and returns its standard output.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn run(&self, words: &[&str]) -> Result<String, TestError> {
        let target = format!("--target={}", self.first_process()?);
        run(Command::new("nsenter").args([&target, "--net", "--mount", "--uts", "--pid"]).args(words), "")
    }

    /// Sends an HTTP request from the node, where Services have their addresses, and returns the answer's body.
    ///
    /// # Errors
    /// The reason why no answer came, or an answer other than 200.
    pub fn request(&self, server: SocketAddr, path: &str) -> Result<String, String> {
        let inside = self.network().and_then(|network| NamespaceGuard::at(&network));
        let _inside = inside.map_err(|error| error.to_string())?;
        observers::request(server, path)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.power_off();
    }
}
