//! A network lab: a fleet of real processes, each in its own network namespace, on a bridge whose links can
//! be impaired like real ones.
//!
//! [`Lab`] creates the machines and links, [`LabFleet`] runs a fleet on them, and [`Fault`] injects faults.
//! Loss, cuts and blocked UDP are nftables (nft) rules on the bridge, and rate limits are the kernel's token
//! bucket queues (tbf). Delay, jitter, reordering and duplication come from our own [`Forwarder`], because
//! few kernels have the network emulator netem.
//!
//! The lab needs root, `/dev/net/tun`, iproute2, nftables and libfaketime. Several runs can share a machine.
//! `CODECO_TEST_SEED` reproduces the faults and the forwarder's choices, but not the packets that nft drops.

mod fault;
mod forwarder;
mod lab_fleet;
mod own;
mod shaper;
mod tools;

use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use std::net::{IpAddr, Ipv4Addr};

use crate::TestError;
pub use fault::{ActiveFault, Fault, Process};
pub use forwarder::Forwarder;
pub use lab_fleet::{LabFleet, LabPlan, faketime, faketime_prefix};
pub use own::OwnNetwork;
pub use shaper::{DelayQueue, Impairment, PacketStats, Shaper};
pub(crate) use tools::NamespaceGuard;
pub use tools::missing;
use tools::{PREFIX, ip, load_nft, run, script};

/// The subnet of a lab. Labs are isolated from each other, so all use the same one.
const NET: &str = "10.99.0.0/24";

/// A machine of a lab.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The machine of the hub and of the `codeco` command.
    Hub,
    /// The machine of an agent, by the agent's index in the fleet.
    Agent(usize),
}

#[derive(Debug)]
struct Machine {
    place: Place,
    namespace: String,
    /// The machine's own address.
    own_address: Ipv4Addr,
    /// The bridge port of its link.
    port: String,
    /// The address that others see: its own, or its router's.
    public_address: Cell<Ipv4Addr>,
    /// The namespace of its router.
    router: Option<String>,
}

/// A bridge and its machines, each in its own network namespace. All are removed on drop.
#[derive(Debug)]
pub struct Lab {
    seed: u64,
    // The start of the names of this lab's namespaces and mounts.
    prefix: String,
    machines: Vec<Machine>,
    // Folders with a mounted tmpfs.
    disks: RefCell<Vec<PathBuf>>,
    /// Counter for unique names.
    counter: Cell<u64>,
}

impl Lab {
    /// A bridge without machines.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn new(seed: u64) -> Result<Self, TestError> {
        static LABS_CREATED: AtomicU32 = AtomicU32::new(0);
        let prefix =
            format!("{PREFIX}{}-{}", std::process::id(), LABS_CREATED.fetch_add(1, Ordering::Relaxed));
        let (machines, disks) = (Vec::new(), RefCell::default());
        let lab = Self { seed, prefix, machines, disks, counter: Cell::new(0) };
        let bridge = lab.bridge_namespace();
        ip(&format!("netns add {bridge}"))?;
        ip(&format!("-n {bridge} link add name lab type bridge"))?;
        ip(&format!("-n {bridge} link set lab up"))?;
        Ok(lab)
    }

    fn bridge_namespace(&self) -> String {
        format!("{}-bridge", self.prefix)
    }

    /// Returns a number that is unique within this lab.
    fn next_number(&self) -> u64 {
        self.counter.set(self.counter.get() + 1);
        self.counter.get()
    }

    /// Returns a seed that is unique within this lab.
    fn next_seed(&self) -> u64 {
        self.seed.wrapping_mul(1_000).wrapping_add(self.next_number())
    }

    /// Adds a machine on the bridge.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn add(&mut self, place: Place) -> Result<(), TestError> {
        let host_byte = last_byte(place);
        let (namespace, port) = (format!("{}-{host_byte}", self.prefix), format!("port{host_byte}"));
        let own_address = Ipv4Addr::new(10, 99, 0, host_byte);
        self.machines.push(Machine {
            place,
            namespace,
            own_address,
            port,
            public_address: Cell::new(own_address),
            router: None,
        });
        let machine = self.machine(place);
        ip(&format!("netns add {}", machine.namespace))?;
        self.plug(&machine.namespace, &machine.port, own_address)
    }

    /// Adds a machine behind its own NAT router. All outgoing connections work. Incoming UDP is limited to
    /// replies, and TCP from the hub's machine is allowed so that tests can inspect the machine. The hub's
    /// machine must already exist.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn add_behind_nat(&mut self, place: Place) -> Result<(), TestError> {
        let host_byte = last_byte(place);
        let (namespace, router) =
            (format!("{}-{host_byte}", self.prefix), format!("{}-{host_byte}-router", self.prefix));
        let (own_address, outside) =
            (Ipv4Addr::new(192, 168, host_byte, 2), Ipv4Addr::new(10, 99, 0, host_byte));
        let port = format!("port{host_byte}");
        let (public_address, router) = (Cell::new(outside), Some(router));
        self.machines.push(Machine { place, namespace, own_address, port, public_address, router });
        let Machine { namespace, router, port, .. } = self.machine(place);
        let router = router.as_deref().unwrap_or_default();
        ip(&format!("netns add {router}"))?;
        ip(&format!("netns add {namespace}"))?;
        self.plug(router, port, outside)?;
        ip(&format!("-n {router} link add inside type veth peer name uplink netns {namespace}"))?;
        ip(&format!("-n {router} addr add 192.168.{host_byte}.1/24 dev inside"))?;
        ip(&format!("-n {router} link set inside up"))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {namespace} addr add {own_address}/24 dev uplink"))?;
        ip(&format!("-n {namespace} link set uplink up"))?;
        ip(&format!("-n {namespace} route add default via 192.168.{host_byte}.1"))?;
        script(router, "echo 1 >/proc/sys/net/ipv4/ip_forward")?;
        // The router masquerades outgoing packets, lets replies in, and drops all other incoming UDP.
        let rules = "table inet router {\nchain leaving {\ntype nat hook postrouting priority srcnat\n\
                     oifname \"uplink\" masquerade\n}\nchain passing {\ntype filter hook forward priority filter\n\
                     ct state established,related accept\niifname \"uplink\" meta l4proto udp drop\n}\n}\n";
        load_nft(router, rules)?;
        let hub = &self.machine(Place::Hub).namespace;
        ip(&format!("-n {hub} route add 192.168.{host_byte}.0/24 via {outside}")).map(drop)
    }

    /// Joins a namespace to the bridge with a veth pair: `port` at the bridge, `uplink` in the namespace.
    fn plug(&self, namespace: &str, port: &str, address: Ipv4Addr) -> Result<(), TestError> {
        let bridge = self.bridge_namespace();
        ip(&format!("-n {bridge} link add {port} type veth peer name uplink netns {namespace}"))?;
        ip(&format!("-n {bridge} link set {port} master lab"))?;
        ip(&format!("-n {bridge} link set {port} up"))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {namespace} addr add {address}/24 dev uplink"))?;
        ip(&format!("-n {namespace} link set uplink up")).map(drop)
    }

    fn machine(&self, place: Place) -> &Machine {
        let mut machines = self.machines.iter();
        machines.find(|machine| machine.place == place).expect("a machine is added before it is used")
    }

    /// All machines.
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.machines.iter().map(|machine| machine.place)
    }

    /// A machine's own address, before any NAT.
    #[must_use]
    pub fn address(&self, place: Place) -> IpAddr {
        IpAddr::V4(self.machine(place).own_address)
    }

    /// Command prefix that runs a program on a machine.
    #[must_use]
    pub fn launcher(&self, place: Place) -> Vec<OsString> {
        ["ip", "netns", "exec", &self.machine(place).namespace].map(OsString::from).to_vec()
    }

    /// Like [`Self::launcher`], whose new /sys hides the control groups, but keeps the mounts.
    fn launcher_with_groups(&self, place: Place) -> Vec<OsString> {
        vec!["nsenter".into(), format!("--net=/run/netns/{}", self.machine(place).namespace).into()]
    }

    /// Mounts a tmpfs of `kib` KiB on a folder.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn mount(&self, folder: &Path, kib: u32) -> Result<(), TestError> {
        std::fs::create_dir_all(folder).map_err(TestError::file(folder))?;
        let (name, path) = (&self.prefix, folder.display());
        run(&format!("mount -t tmpfs -o size={kib}k,mode=0700 {name} {path}"))?;
        self.disks.borrow_mut().push(folder.to_owned());
        Ok(())
    }

    /// Unmounts all disks.
    fn unmount(&self) {
        for folder in self.disks.borrow_mut().drain(..) {
            let _ = run(&format!("umount -l {}", folder.display()));
        }
    }

    fn enter(&self, place: Place) -> Result<NamespaceGuard, TestError> {
        NamespaceGuard::new(&self.machine(place).namespace)
    }
}

impl Drop for Lab {
    /// Deleting the namespaces also removes their links, rules, queues and routes.
    fn drop(&mut self) {
        self.unmount();
        for machine in &self.machines {
            for namespace in std::iter::once(&machine.namespace).chain(&machine.router) {
                let _ = ip(&format!("netns delete {namespace}"));
            }
        }
        let _ = ip(&format!("netns delete {}", self.bridge_namespace()));
    }
}

/// The last byte of a machine's address.
fn last_byte(place: Place) -> u8 {
    match place {
        Place::Hub => 1,
        Place::Agent(agent) => u8::try_from(10 + agent).unwrap_or(u8::MAX),
    }
}
