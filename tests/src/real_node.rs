//! A real Kubernetes node: the distribution's containerd and runc, and a real kubelet, as processes on this
//! machine. Its pods use the host network, unless a story gives them one.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use codeco_console::kubernetes::{Cluster, Tools};
use codeco_console::local::free_address;
use codeco_protocol::usage::Use;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::netlab::OwnNetwork;
use crate::{TestError, until};

/// The only available image: a shell and `sleep`. No registry is contacted.
pub const IMAGE: &str = "codeco.test/box:1";
/// Required programs and their packages.
const PROGRAMS: [(&str, &str); 4] =
    [("containerd", "containerd"), ("runc", "runc"), ("ctr", "containerd"), ("busybox", "busybox-static")];

/// Longest time for which a service stays down.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// Folder of the CNI plugins in Debian's package.
pub(crate) const CNI_PLUGINS: &str = "/usr/lib/cni";

/// Shell script that builds an archive of [`IMAGE`]. Its arguments are the folder and the image's name.
const PACK_SCRIPT: &str = r#"set -e
cd "$1"
mkdir -p image/bin
cp "$(command -v busybox)" image/bin/busybox
for name in sh sleep; do ln -sf busybox "image/bin/$name"; done
tar --owner=0 --group=0 -C image -cf layer.tar .
sum=$(sha256sum layer.tar | cut -d' ' -f1)
case $(uname -m) in aarch64) machine=arm64 ;; *) machine=amd64 ;; esac
cat > config.json <<END
{"architecture":"$machine","os":"linux","config":{"Entrypoint":["/bin/sleep","1000000"]},
 "rootfs":{"type":"layers","diff_ids":["sha256:$sum"]}}
END
echo "[{\"Config\":\"config.json\",\"RepoTags\":[\"$2\"],\"Layers\":[\"layer.tar\"]}]" > manifest.json
tar -cf image.tar manifest.json config.json layer.tar
"#;

/// containerd and runc, with [`IMAGE`] imported. All containers end on drop.
#[derive(Debug)]
pub struct Containers {
    folder: PathBuf,
    process: Child,
}

/// A kubelet and its container runtime. Both end on drop.
#[derive(Debug)]
pub struct RealNode {
    /// Declared first, so that the kubelet ends before the runtime.
    _kubelet: Service,
    containers: Containers,
    kubelet_address: SocketAddr,
    /// Declared last, so that its containers have ended.
    _groups: Option<GroupRoot>,
}

/// A control group in each hierarchy, below which one kubelet makes those of its pods. Two kubelets with one root
/// would end each other's pods. It is removed on drop.
#[derive(Debug)]
pub(crate) struct GroupRoot(Vec<PathBuf>);

impl GroupRoot {
    pub(crate) fn make(name: &str) -> Result<Self, TestError> {
        let root = Path::new("/sys/fs/cgroup");
        let hierarchies =
            if root.join("cgroup.procs").exists() { vec![root.to_owned()] } else { folders_in(root) };
        let this = Self(hierarchies.iter().map(|hierarchy| hierarchy.join(name)).collect());
        for folder in &this.0 {
            fs::create_dir_all(folder).map_err(TestError::file(folder))?;
        }
        Ok(this)
    }
}

impl Drop for GroupRoot {
    fn drop(&mut self) {
        for folder in &self.0 {
            drop(Self(folders_in(folder)));
            let _ = fs::remove_dir(folder);
        }
    }
}

fn folders_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

/// A program that is started again when it ends, as a node's init system does. It is killed on drop.
///
/// The kubelet needs that: without control groups for pods it can panic while a pod is deleted
/// (kubernetes/kubernetes#137993).
#[derive(Debug)]
struct Service {
    stop: mpsc::Sender<()>,
    keeper: Option<JoinHandle<()>>,
}

impl Service {
    fn start(program: PathBuf, arguments: Vec<String>, folder: PathBuf) -> Result<Self, TestError> {
        let mut process = spawn(&program, &arguments, &folder)?;
        let (stop, stopped) = mpsc::channel();
        let keeper = std::thread::spawn(move || {
            while stopped.recv_timeout(RESTART_PAUSE) == Err(mpsc::RecvTimeoutError::Timeout) {
                let Ok(Some(status)) = process.try_wait() else { continue };
                println!("{} ended ({status}) and starts again", program.display());
                match spawn(&program, &arguments, &folder) {
                    Ok(next) => process = next,
                    Err(error) => println!("{error}"),
                }
            }
            let _ = process.kill();
            let _ = process.wait();
        });
        Ok(Self { stop, keeper: Some(keeper) })
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.keeper.take().map(JoinHandle::join);
    }
}

/// Describes a missing prerequisite of containers, if any.
#[must_use]
pub(crate) fn missing_for_containers() -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed =
        |program: &str| std::env::split_paths(&path).any(|folder| folder.join(program).is_file());
    if !rustix::process::geteuid().is_root() {
        return Some("containers need root".into());
    }
    let missing: Vec<&str> =
        PROGRAMS.iter().filter(|(program, _)| !is_installed(program)).map(|(_, package)| *package).collect();
    (!missing.is_empty()).then(|| format!("on Debian: apt-get install {}", missing.join(" ")))
}

/// Describes a missing prerequisite of [`Containers::add_pod_network`], if any.
pub(crate) fn missing_for_pod_networks() -> Option<String> {
    let is_installed = Path::new(CNI_PLUGINS).join("ptp").exists();
    (!is_installed).then(|| "on Debian: apt-get install containernetworking-plugins".to_owned())
}

impl Containers {
    /// Starts containerd with all its files in `folder`.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(folder: &Path) -> Result<Self, TestError> {
        fs::create_dir_all(folder).map_err(TestError::file(folder))?;
        let root = folder.display();
        // A node without a network configuration never becomes ready. The plugin is never called.
        let network = r#"{"cniVersion": "0.4.0", "name": "none", "plugins": [{"type": "loopback"}]}"#;
        let networks = folder.join("net");
        fs::create_dir_all(&networks).map_err(TestError::file(&networks))?;
        write(&networks, "none.conflist", network)?;
        // On some machines even root cannot lower a process's OOM score.
        let config = write(
            folder,
            "containerd.toml",
            &format!(
                "version = 2\nroot = \"{root}/root\"\nstate = \"{root}/run\"\n[grpc]\naddress = \"{root}/cri.sock\"\n\
                 [plugins.\"io.containerd.grpc.v1.cri\"]\nsandbox_image = \"{IMAGE}\"\n\
                 restrict_oom_score_adj = true\nnetns_mounts_under_state_dir = true\n\
                 [plugins.\"io.containerd.grpc.v1.cri\".containerd]\nsnapshotter = \"native\"\n\
                 [plugins.\"io.containerd.grpc.v1.cri\".cni]\nconf_dir = \"{root}/net\"\n\
                 bin_dir = \"{CNI_PLUGINS}\"\n"
            ),
        )?;
        let process = spawn(Path::new("containerd"), &[format!("--config={}", config.display())], folder)?;
        let this = Self { folder: folder.to_owned(), process };
        until("containerd answers", || this.ctr(&["version"]).map(drop))?;
        this.import(&pack_image(folder)?)?;
        Ok(this)
    }

    /// Imports an image from its archive.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn import(&self, archive: &Path) -> Result<(), TestError> {
        let imported = self.ctr(&["images", "import", &archive.display().to_string()]);
        imported.map(drop).map_err(|stderr| tool_error("ctr images import", stderr))
    }

    /// Gives pods addresses of their own. The plugins change routes, so the runtime must have been started in
    /// a story's own network.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn add_pod_network(&mut self, _: &OwnNetwork) -> Result<(), TestError> {
        let addresses = json!({
            "type": "host-local",
            "subnet": "10.244.0.0/24",
            "routes": [{ "dst": "0.0.0.0/0" }],
            "dataDir": self.folder.join("addresses"),
        });
        let network = json!({
            "cniVersion": "0.4.0", "name": "pods", "plugins": [{ "type": "ptp", "ipam": addresses }],
        });
        write(&self.folder.join("net"), "none.conflist", &network.to_string())?;
        self.restart()
    }

    /// Path of containerd's socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.folder.join("cri.sock")
    }

    /// Pauses or resumes containerd with SIGSTOP and SIGCONT. Containers keep running.
    pub fn freeze(&self, frozen: bool) {
        signal(&self.process, if frozen { Signal::STOP } else { Signal::CONT });
    }

    /// Ends containerd and starts it again, as a package update does. Containers keep running.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn restart(&mut self) -> Result<(), TestError> {
        signal(&self.process, Signal::TERM);
        let _ = self.process.wait();
        let config = format!("--config={}", self.folder.join("containerd.toml").display());
        self.process = spawn(Path::new("containerd"), &[config], &self.folder)?;
        until("containerd answers", || self.ctr(&["version"]).map(drop))
    }

    /// The log of containerd since its last start.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("containerd.log")).unwrap_or_default()
    }

    fn ctr(&self, arguments: &[&str]) -> Result<String, String> {
        run(Command::new("ctr").arg("-a").arg(self.socket()).args(["-n", "k8s.io"]).args(arguments))
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        self.freeze(false);
        for task in self.ctr(&["tasks", "ls", "-q"]).unwrap_or_default().split_whitespace() {
            // The task may be exiting by itself.
            let _ = self.ctr(&["tasks", "delete", "--force", task]);
        }
        signal(&self.process, Signal::TERM);
        let _ = self.process.wait();
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let mount_points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        for mount in mount_points.filter(|mount| Path::new(mount).starts_with(&self.folder)) {
            let _ = run(Command::new("umount").arg(mount));
        }
    }
}

impl RealNode {
    /// Adds a node to a cluster, and waits until its kubelet has reported it ready to the API server.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(tools: &Tools, cluster: &Cluster, folder: &Path, name: &str) -> Result<Self, TestError> {
        Self::start_with(tools, cluster, folder, name, false)
    }

    /// Does the same. With `has_pod_groups`, the kubelet makes the usual control groups below `kubepods`, which
    /// stay on this machine.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_with(
        tools: &Tools,
        cluster: &Cluster,
        folder: &Path,
        name: &str,
        has_pod_groups: bool,
    ) -> Result<Self, TestError> {
        Self::launch(tools, cluster, folder, name, &json!({ "cgroupsPerQOS": has_pod_groups }), &[])
    }

    /// Adds a node of `size`, whose kubelet makes control groups for pods, samples them at least once a second, and
    /// checks the rights of its callers.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_measured(
        tools: &Tools,
        cluster: &Cluster,
        folder: &Path,
        name: &str,
        size: Use,
    ) -> Result<Self, TestError> {
        let group = format!("codeco-story-{}-{name}", std::process::id());
        let groups = GroupRoot::make(&group)?;
        let read = |path: &str| fs::read_to_string(path).map_err(TestError::file(Path::new(path)));
        let cores =
            read("/proc/cpuinfo")?.lines().filter(|line| line.starts_with("processor")).count() as u64;
        // The first line is `MemTotal`, in kibibytes.
        let memory_kib: u64 =
            read("/proc/meminfo")?.split_whitespace().find_map(|word| word.parse().ok()).unwrap_or(0);
        let changes = json!({
            "cgroupsPerQOS": true,
            "cgroupRoot": format!("/{group}"),
            "systemReserved": {
                "cpu": format!("{}m", (cores * 1_000).saturating_sub(size.cpu.0)),
                "memory": (memory_kib * 1_024).saturating_sub(size.memory.0).to_string(),
            },
            "authentication": { "anonymous": { "enabled": false }, "webhook": { "enabled": true } },
            "authorization": { "mode": "Webhook" },
        });
        let node = Self::launch(tools, cluster, folder, name, &changes, &["--housekeeping-interval=500ms"])?;
        Ok(Self { _groups: Some(groups), ..node })
    }

    /// Starts the node with `changes` to the kubelet's settings, and further `flags`.
    fn launch(
        tools: &Tools,
        cluster: &Cluster,
        folder: &Path,
        name: &str,
        changes: &Value,
        flags: &[&str],
    ) -> Result<Self, TestError> {
        let folder = folder.join(name);
        let containers = Containers::start(&folder)?;
        let root = folder.display();
        let port = free_address()?.port();
        let mut settings = json!({
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": format!("unix://{root}/cri.sock"),
            "cgroupDriver": "cgroupfs",
            "enforceNodeAllocatable": [],
            "failCgroupV1": false,
            "failSwapOn": false,
            "authentication": { "anonymous": { "enabled": true }, "webhook": { "enabled": false } },
            "authorization": { "mode": "AlwaysAllow" },
            "address": "127.0.0.1",
            "port": port,
            "healthzPort": 0,
            "resolvConf": "",
            "podLogsDir": format!("{root}/logs"),
            "volumePluginDir": format!("{root}/plugins"),
            "localStorageCapacityIsolation": false,
            "evictionHard": { "memory.available": "1Mi" },
        });
        for (key, value) in changes.as_object().into_iter().flatten() {
            settings[key] = value.clone();
        }
        let settings = write(&folder, "kubelet.json", &settings.to_string())?;
        let mut arguments = vec![
            format!("--config={}", settings.display()),
            format!("--kubeconfig={}", cluster.kubeconfig().display()),
            format!("--root-dir={root}/kubelet"),
            format!("--cert-dir={root}/kubelet/pki"),
            format!("--hostname-override={name}"),
        ];
        arguments.extend(flags.iter().map(ToString::to_string));
        let kubelet = Service::start(tools.program("kubelet"), arguments, folder.clone())?;
        until("the kubelet says that its node is ready", || {
            // The output equals the ready message only if the node also has no taints.
            let path = "-o=jsonpath={.status.conditions[?(@.type==\"Ready\")].message}{.spec.taints}";
            let status =
                cluster.kubectl(&["get", "node", name, path], "").map_err(|error| error.to_string())?;
            if status == "kubelet is posting ready status" {
                Ok(())
            } else {
                Err(format!("{status}; see {root}/kubelet.log"))
            }
        })?;
        Ok(Self {
            _kubelet: kubelet,
            containers,
            kubelet_address: ([127, 0, 0, 1], port).into(),
            _groups: None,
        })
    }

    /// The address at which the kubelet listens.
    #[must_use]
    pub fn kubelet(&self) -> SocketAddr {
        self.kubelet_address
    }

    /// The node's container runtime.
    #[must_use]
    pub fn containers(&self) -> &Containers {
        &self.containers
    }

    /// The node's container runtime, to restart it.
    pub fn containers_mut(&mut self) -> &mut Containers {
        &mut self.containers
    }
}

/// Makes an archive of [`IMAGE`] in `folder`, and returns its path.
pub(crate) fn pack_image(folder: &Path) -> Result<PathBuf, TestError> {
    let pack = ["-c", PACK_SCRIPT, "pack", &folder.display().to_string(), IMAGE];
    run(Command::new("sh").args(pack)).map_err(|stderr| tool_error("pack an image", stderr))?;
    Ok(folder.join("image.tar"))
}

pub(crate) fn write(folder: &Path, name: &str, text: &str) -> Result<PathBuf, TestError> {
    let path = folder.join(name);
    fs::write(&path, text).map_err(TestError::file(&path)).map(|()| path)
}

/// Starts a program that logs into `folder`. The kernel kills it when this process dies.
pub(crate) fn spawn(program: &Path, arguments: &[String], folder: &Path) -> Result<Child, TestError> {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let path = folder.join(format!("{name}.log"));
    let log = fs::File::options().create(true).append(true).open(&path).map_err(TestError::file(&path))?;
    let errors = log.try_clone().map_err(TestError::file(&path))?;
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(program).args(arguments);
    command.stdin(Stdio::null()).stdout(log).stderr(errors).spawn().map_err(TestError::file(program))
}

fn signal(child: &Child, signal: Signal) {
    let _ = kill_process(Pid::from_child(child), signal);
}

fn run(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output().map_err(|error: io::Error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn tool_error(command: &str, said: String) -> TestError {
    TestError::Tool { command: command.to_owned(), said }
}
