//! A network lab: a fleet of real processes, each in its own network namespace, on a bridge whose links can
//! be impaired like real ones.
//!
//! [`Lab`] creates the machines and links, [`LabFleet`] runs a fleet on them, and [`Fault`] injects faults.
//! Loss, cuts and blocked UDP are nft rules on the bridge, and rate limits are kernel queues (tbf). Delay,
//! jitter, reordering and duplication come from our own [`Forwarder`], because few kernels have netem.

mod fault;
mod forwarder;
mod lab_fleet;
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
pub use lab_fleet::{LabFleet, LabPlan, faketime};
pub use shaper::{DelayQueue, Impairment, PacketStats, Shaper};
pub use tools::missing;
use tools::{NamespaceGuard, PREFIX, ip, load, run, script};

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
    space: String,
    /// The machine's own address.
    own: Ipv4Addr,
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
    prefix: String,
    machines: Vec<Machine>,
    disks: RefCell<Vec<PathBuf>>,
    /// Counter for unique names.
    next: Cell<u64>,
}

impl Lab {
    /// A bridge without machines.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn new(seed: u64) -> Result<Self, TestError> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let prefix = format!("{PREFIX}{}-{}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        let (machines, disks) = (Vec::new(), RefCell::default());
        let lab = Self { seed, prefix, machines, disks, next: Cell::new(0) };
        let bridge = lab.bridge();
        ip(&format!("netns add {bridge}"))?;
        ip(&format!("-n {bridge} link add name lab type bridge"))?;
        ip(&format!("-n {bridge} link set lab up"))?;
        Ok(lab)
    }

    fn bridge(&self) -> String {
        format!("{}-bridge", self.prefix)
    }

    /// Returns a number that is unique within this lab.
    fn number(&self) -> u64 {
        self.next.set(self.next.get() + 1);
        self.next.get()
    }

    /// Returns a seed that is unique within this lab.
    fn seed(&self) -> u64 {
        self.seed.wrapping_mul(1_000).wrapping_add(self.number())
    }

    /// Adds a machine on the bridge.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn add(&mut self, place: Place) -> Result<(), TestError> {
        let last = last_byte(place);
        let (space, port) = (format!("{}-{last}", self.prefix), format!("port{last}"));
        let own = Ipv4Addr::new(10, 99, 0, last);
        self.machines.push(Machine { place, space, own, port, public_address: Cell::new(own), router: None });
        let machine = self.machine(place);
        ip(&format!("netns add {}", machine.space))?;
        self.plug(&machine.space, &machine.port, own)
    }

    /// Adds a machine behind its own NAT router. All outgoing connections work. Incoming UDP is limited to
    /// replies, and TCP from the hub's machine is allowed so that tests can inspect the machine. The hub's
    /// machine must already exist.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn add_behind_nat(&mut self, place: Place) -> Result<(), TestError> {
        let last = last_byte(place);
        let (space, router) = (format!("{}-{last}", self.prefix), format!("{}-{last}-router", self.prefix));
        let (own, outside) = (Ipv4Addr::new(192, 168, last, 2), Ipv4Addr::new(10, 99, 0, last));
        let port = format!("port{last}");
        let (seen, router) = (Cell::new(outside), Some(router));
        self.machines.push(Machine { place, space, own, port, public_address: seen, router });
        let Machine { space, router, port, .. } = self.machine(place);
        let router = router.as_deref().unwrap_or_default();
        ip(&format!("netns add {router}"))?;
        ip(&format!("netns add {space}"))?;
        self.plug(router, port, outside)?;
        ip(&format!("-n {router} link add inside type veth peer name uplink netns {space}"))?;
        ip(&format!("-n {router} addr add 192.168.{last}.1/24 dev inside"))?;
        ip(&format!("-n {router} link set inside up"))?;
        ip(&format!("-n {space} link set lo up"))?;
        ip(&format!("-n {space} addr add {own}/24 dev uplink"))?;
        ip(&format!("-n {space} link set uplink up"))?;
        ip(&format!("-n {space} route add default via 192.168.{last}.1"))?;
        script(router, "echo 1 >/proc/sys/net/ipv4/ip_forward")?;
        let rules = "table inet router {\nchain leaving {\ntype nat hook postrouting priority srcnat\n\
                     oifname \"uplink\" masquerade\n}\nchain passing {\ntype filter hook forward priority filter\n\
                     ct state established,related accept\niifname \"uplink\" meta l4proto udp drop\n}\n}\n";
        load(router, rules)?;
        let hub = &self.machine(Place::Hub).space;
        ip(&format!("-n {hub} route add 192.168.{last}.0/24 via {outside}")).map(drop)
    }

    /// Joins a namespace to the bridge.
    fn plug(&self, space: &str, port: &str, address: Ipv4Addr) -> Result<(), TestError> {
        let bridge = self.bridge();
        ip(&format!("-n {bridge} link add {port} type veth peer name uplink netns {space}"))?;
        ip(&format!("-n {bridge} link set {port} master lab"))?;
        ip(&format!("-n {bridge} link set {port} up"))?;
        ip(&format!("-n {space} link set lo up"))?;
        ip(&format!("-n {space} addr add {address}/24 dev uplink"))?;
        ip(&format!("-n {space} link set uplink up")).map(drop)
    }

    fn machine(&self, place: Place) -> &Machine {
        let mut machines = self.machines.iter();
        machines.find(|machine| machine.place == place).expect("a machine is added before it is spoken of")
    }

    /// All machines.
    pub fn places(&self) -> impl Iterator<Item = Place> {
        self.machines.iter().map(|machine| machine.place)
    }

    /// A machine's own address, before any NAT.
    #[must_use]
    pub fn address(&self, place: Place) -> IpAddr {
        IpAddr::V4(self.machine(place).own)
    }

    /// Command prefix that runs a program on a machine.
    #[must_use]
    pub fn launcher(&self, place: Place) -> Vec<OsString> {
        ["ip", "netns", "exec", &self.machine(place).space].map(OsString::from).to_vec()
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
        NamespaceGuard::new(&self.machine(place).space)
    }
}

impl Drop for Lab {
    /// Deleting the namespaces also removes their links, rules, queues and routes.
    fn drop(&mut self) {
        self.unmount();
        for machine in &self.machines {
            for space in std::iter::once(&machine.space).chain(&machine.router) {
                let _ = ip(&format!("netns delete {space}"));
            }
        }
        let _ = ip(&format!("netns delete {}", self.bridge()));
    }
}

/// The last byte of a machine's address.
fn last_byte(place: Place) -> u8 {
    match place {
        Place::Hub => 1,
        Place::Agent(at) => u8::try_from(10 + at).unwrap_or(u8::MAX),
    }
}
