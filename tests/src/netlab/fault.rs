//! Faults of the network lab: their kinds, and how they are injected and healed. In the lab, each member has
//! its own machine (a network namespace, named by a `Place`), and all are joined by a bridge.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};

use super::tools::{forward_table, ip, load_nft, run, script};
use super::{Forwarder, Impairment, Lab, LabFleet, Machine, NET, PacketStats, Place};
use crate::TestError;

/// A process of the fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    /// The hub.
    Hub,
    /// An agent, by its number.
    Agent(usize),
    /// The guard of an agent.
    Guard(usize),
}

/// A fault that can be injected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// Random packet loss between two groups of machines, in both directions.
    Loss {
        /// One group.
        of: Vec<Place>,
        /// The other group.
        with: Vec<Place>,
        /// Loss rate in per cent.
        percent: u8,
    },
    /// All packets from one group to another are lost; the other direction works.
    OneWayCut {
        /// The senders.
        from: Vec<Place>,
        /// The receivers.
        to: Vec<Place>,
    },
    /// All packets between two groups are lost.
    Cut {
        /// One group.
        of: Vec<Place>,
        /// The other group.
        with: Vec<Place>,
    },
    /// UDP to and from some machines is blocked, as by a firewall; TCP passes.
    NoUdp {
        /// The affected machines.
        of: Vec<Place>,
    },
    /// The links of some machines are rate-limited in each direction.
    Rate {
        /// The affected machines.
        of: Vec<Place>,
        /// The rate in kbit/s.
        kbit: u32,
    },
    /// The interface of a machine is down.
    Down {
        /// The affected machine.
        of: Place,
    },
    /// Outgoing packets of some machines are delayed, reordered and duplicated. The machines must not be
    /// behind a router.
    Slow {
        /// The affected machines.
        of: Vec<Place>,
        /// The delay, jitter and other impairments.
        impairment: Impairment,
    },
    /// A machine's router gets a new address and loses its NAT mappings.
    Renumbered {
        /// The agent on that machine.
        of: usize,
    },
    /// A process is killed, and restarted when the fault is healed.
    Kill(Process),
    /// A process is stopped with SIGSTOP, and continued when the fault is healed.
    Pause(Process),
    /// An agent's disk is full. The agent must be listed in `LabPlan::small_disk`.
    FullDisk {
        /// The agent.
        of: usize,
    },
    /// An agent's wall clock is wrong. The agent must be listed in `LabPlan::own_clock`.
    Clock {
        /// The agent.
        of: usize,
        /// The clock's offset.
        by_seconds: i64,
    },
}

/// The action that heals a fault.
#[derive(Debug)]
enum Undo {
    Nothing,
    // Deletes the nft table of this name.
    DeleteTable(String),
    // Removes the rate-limiting queues.
    RemoveQueues,
    LinkUp,
    DropForwarders(Vec<Forwarder>),
    Restart,
    // Sends SIGCONT to this process.
    Continue(u32),
    /// Removes the file that fills the disk. The number is the length of the agent's log at injection.
    RemoveBallast(PathBuf, usize),
    ResetClock,
}

/// An injected fault that has not been healed yet.
#[derive(Debug)]
pub struct ActiveFault {
    /// The injected fault.
    pub fault: Fault,
    undo: Undo,
}

impl Fault {
    /// The machines that the fault affects. Workloads on all other machines must continue undisturbed.
    #[must_use]
    pub fn affected(&self) -> BTreeSet<Place> {
        match self {
            Self::Loss { of, .. } | Self::Cut { of, .. } | Self::NoUdp { of } => of.iter().copied().collect(),
            Self::Rate { of, .. } | Self::Slow { of, .. } => of.iter().copied().collect(),
            Self::OneWayCut { from, .. } => from.iter().copied().collect(),
            Self::Down { of } => [*of].into(),
            Self::Kill(process) | Self::Pause(process) => match process {
                Process::Hub => [Place::Hub].into(),
                Process::Agent(agent) | Process::Guard(agent) => [Place::Agent(*agent)].into(),
            },
            Self::Renumbered { of } | Self::FullDisk { of } | Self::Clock { of, .. } => {
                [Place::Agent(*of)].into()
            }
        }
    }

    /// Returns `true` if autonomous workloads must keep running even on the affected machines during the
    /// fault. There are two exceptions. A killed guard takes its workloads with it. And under loss, a rate
    /// limit or delay, a node may be declared lost and yet be reached by an order to stop, which a cut would
    /// block.
    #[must_use]
    pub fn spares_autonomous_copies(&self) -> bool {
        !matches!(
            self,
            Self::Kill(Process::Guard(_)) | Self::Loss { .. } | Self::Rate { .. } | Self::Slow { .. }
        )
    }

    /// Injects the fault.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn apply(self, lab_fleet: &mut LabFleet) -> Result<ActiveFault, TestError> {
        let undo = self.inject(lab_fleet)?;
        Ok(ActiveFault { fault: self, undo })
    }

    fn inject(&self, lab_fleet: &mut LabFleet) -> Result<Undo, TestError> {
        let lab = &lab_fleet.lab;
        match self {
            Self::Loss { of, with, percent } => {
                let random_share = format!("numgen random mod 100 < {percent} ");
                lab.load_rules(
                    &[lab.drop_rule(of, with, &random_share), lab.drop_rule(with, of, &random_share)]
                        .concat(),
                )
            }
            Self::OneWayCut { from, to } => lab.load_rules(&lab.drop_rule(from, to, "")),
            Self::Cut { of, with } => {
                lab.load_rules(&[lab.drop_rule(of, with, ""), lab.drop_rule(with, of, "")].concat())
            }
            Self::NoUdp { of } => {
                let all: Vec<Place> = lab.places().collect();
                let udp = "meta l4proto udp ";
                lab.load_rules(&[lab.drop_rule(of, &all, udp), lab.drop_rule(&all, of, udp)].concat())
            }
            Self::Rate { of, kbit } => {
                for place in of {
                    // Each `device` is `NAMESPACE dev NAME`; the `tc` subcommand is inserted before `dev`.
                    for device in lab.devices(*place) {
                        let queue = format!("root tbf rate {kbit}kbit burst 1600b latency 400ms");
                        run(&format!("tc -n {} {queue}", device.replace(" dev ", " qdisc add dev ")))?;
                    }
                }
                Ok(Undo::RemoveQueues)
            }
            Self::Down { of } => {
                ip(&format!("-n {} link set uplink down", lab.machine(*of).namespace))?;
                Ok(Undo::LinkUp)
            }
            Self::Slow { of, impairment } => {
                let forwarders = of.iter().map(|place| lab.slow(*place, *impairment));
                forwarders.collect::<Result<_, _>>().map(Undo::DropForwarders)
            }
            Self::Renumbered { of } => lab.renumber(Place::Agent(*of)).map(|()| Undo::Nothing),
            Self::Kill(process) => lab_fleet.kill(*process),
            Self::Pause(process) => {
                let pid = lab_fleet.pid(*process).ok_or_else(|| not_running(*process))?;
                send_signal(pid, Signal::STOP);
                Ok(Undo::Continue(pid))
            }
            Self::FullDisk { of } => {
                let path = lab_fleet.fleet.local.agents()[*of].state.join("ballast");
                fill_disk(&path).map_err(TestError::file(&path))?;
                Ok(Undo::RemoveBallast(path, lab_fleet.log_of(*of).len()))
            }
            Self::Clock { of, by_seconds } => {
                lab_fleet.set_clock(*of, *by_seconds)?;
                Ok(Undo::ResetClock)
            }
        }
    }
}

fn not_running(process: Process) -> TestError {
    TestError::Tool { command: format!("finding {process:?}"), said: "it does not run".into() }
}

/// Sends a signal to a process, which may already have exited.
fn send_signal(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}

/// Writes until there is no room for another byte.
fn fill_disk(path: &std::path::Path) -> std::io::Result<()> {
    let mut file = File::create(path)?;
    let block = vec![0; 1 << 16];
    let mut size = block.len();
    while size > 0 {
        match file.write(&block[..size]) {
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => size /= 2,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl ActiveFault {
    /// Returns evidence that the fault has had an effect.
    ///
    /// # Errors
    /// A description of the observations, as long as there is no evidence.
    pub fn evidence(&self, lab_fleet: &LabFleet) -> Result<String, String> {
        let lab = &lab_fleet.lab;
        match (&self.undo, &self.fault) {
            (Undo::DeleteTable(table), _) => {
                let lost = lab.dropped_packets(table).map_err(|e| e.to_string())?;
                if lost > 0 { Ok(format!("{lost} packets lost")) } else { Err("no packet was lost".into()) }
            }
            (Undo::RemoveQueues, Fault::Rate { of, .. }) => {
                let delayed: u64 = of
                    .iter()
                    .flat_map(|place| lab.devices(*place))
                    .map(|device| delayed_packets(&device))
                    .sum();
                if delayed > 0 {
                    Ok(format!("{delayed} packets waited"))
                } else {
                    Err("no packet had to wait".into())
                }
            }
            (Undo::DropForwarders(forwarders), _) => {
                let stats: Vec<PacketStats> = forwarders.iter().map(Forwarder::stats).collect();
                let has_every_effect =
                    stats.iter().all(|stats| stats.received > 0 && stats.overtook > 0 && stats.doubled > 0);
                if has_every_effect { Ok(format!("{stats:?}")) } else { Err(format!("{stats:?}")) }
            }
            (Undo::RemoveBallast(_, log_offset), Fault::FullDisk { of }) => {
                let log = lab_fleet.log_of(*of);
                let mut new_lines = log.get(*log_offset..).unwrap_or_default().lines();
                // Error 28 is `ENOSPC`.
                let failed_write =
                    new_lines.find(|line| line.contains("journal") && line.contains("os error 28"));
                failed_write.map(str::to_owned).ok_or_else(|| "no journal found the disk full".into())
            }
            // The other faults take effect as they are injected.
            _ => Ok("at once".into()),
        }
    }

    /// Heals the fault. Restarts processes where needed, without waiting for them.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn heal(self, lab_fleet: &mut LabFleet) -> Result<(), TestError> {
        let lab = &lab_fleet.lab;
        match (self.undo, &self.fault) {
            (Undo::DeleteTable(table), _) => {
                let bridge = lab.bridge_namespace();
                script(&bridge, &format!("nft delete table bridge {table}"))?;
            }
            (Undo::RemoveQueues, Fault::Rate { of, .. }) => {
                // Each `device` is `NAMESPACE dev NAME`; the `tc` subcommand is inserted before `dev`.
                for device in of.iter().flat_map(|place| lab.devices(*place)) {
                    run(&format!("tc -n {} root", device.replace(" dev ", " qdisc delete dev ")))?;
                }
            }
            (Undo::LinkUp, Fault::Down { of }) => {
                ip(&format!("-n {} link set uplink up", lab.machine(*of).namespace))?;
            }
            (Undo::DropForwarders(forwarders), _) => drop(forwarders),
            (Undo::Restart, Fault::Kill(Process::Hub)) => lab_fleet.fleet.local.start_hub()?,
            (Undo::Restart, Fault::Kill(Process::Agent(agent))) => {
                lab_fleet.fleet.local.start_agent(*agent)?;
            }
            (Undo::Continue(pid), _) => send_signal(pid, Signal::CONT),
            (Undo::RemoveBallast(path, _), _) => {
                fs::remove_file(&path).map_err(TestError::file(&path))?;
            }
            (Undo::ResetClock, Fault::Clock { of, .. }) => lab_fleet.set_clock(*of, 0)?,
            _ => {}
        }
        // Restart members that exited because of the fault, as a service manager would.
        lab_fleet.restart_exited().map(drop)
    }
}

impl LabFleet {
    fn kill(&mut self, process: Process) -> Result<Undo, TestError> {
        match process {
            Process::Hub => self.fleet.local.kill_hub(),
            Process::Agent(agent) => self.fleet.local.kill(Some(agent)),
            Process::Guard(_) => {
                send_signal(self.pid(process).ok_or_else(|| not_running(process))?, Signal::KILL);
                // The agent restarts its guard by itself.
                return Ok(Undo::Nothing);
            }
        }
        Ok(Undo::Restart)
    }
}

impl Lab {
    /// Builds an nft rule that drops packets from some machines to others. `condition` is a further nft match
    /// with a trailing space, or empty.
    fn drop_rule(&self, from: &[Place], to: &[Place], condition: &str) -> String {
        let list = |places: &[Place]| {
            let addresses = places.iter().map(|place| self.machine(*place).public_address.get().to_string());
            addresses.collect::<Vec<_>>().join(", ")
        };
        format!("ip saddr {{ {} }} ip daddr {{ {} }} {condition}counter drop\n", list(from), list(to))
    }

    /// Loads rules for the bridge into a new table.
    fn load_rules(&self, rules: &str) -> Result<Undo, TestError> {
        let table = format!("fault{}", self.next_number());
        load_nft(&self.bridge_namespace(), &forward_table(&table, rules))?;
        Ok(Undo::DeleteTable(table))
    }

    /// Number of packets that the rules of a table have dropped.
    fn dropped_packets(&self, table: &str) -> Result<u64, TestError> {
        let text = script(&self.bridge_namespace(), &format!("nft list table bridge {table}"))?;
        let counts = text.split("counter packets ").skip(1);
        Ok(counts.filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok()).sum())
    }

    /// Both ends of a machine's link, as `NAMESPACE dev NAME`.
    fn devices(&self, place: Place) -> [String; 2] {
        let Machine { namespace: space, router, port, .. } = self.machine(place);
        let space = router.as_ref().unwrap_or(space);
        [format!("{space} dev uplink"), format!("{} dev {port}", self.bridge_namespace())]
    }

    /// Starts impairing the packets that a machine sends to all others.
    fn slow(&self, place: Place, impairment: Impairment) -> Result<Forwarder, TestError> {
        let Machine { namespace: space, own_address: own, .. } = self.machine(place);
        let others = self.machines.iter().filter(|other| other.place != place);
        let peers: Vec<String> = others.map(|other| other.public_address.get().to_string()).collect();
        Forwarder::start(space, &own.to_string(), NET, &peers, impairment, self.next_seed())
    }

    /// Gives a machine's router a new public address, and updates the hub's route to the machine.
    fn renumber(&self, place: Place) -> Result<(), TestError> {
        let Machine { own_address: own, router, public_address, .. } = self.machine(place);
        let router = router.as_deref().ok_or_else(|| TestError::Tool {
            command: format!("renumbering {place:?}"),
            said: "it has no router".into(),
        })?;
        let old = public_address.get();
        let [.., last] = old.octets();
        // Flipping the top bit alternates between two addresses.
        let new = Ipv4Addr::new(10, 99, 0, last ^ 0x80);
        ip(&format!("-n {router} addr delete {old}/24 dev uplink"))?;
        ip(&format!("-n {router} addr add {new}/24 dev uplink"))?;
        public_address.set(new);
        let hub = &self.machine(Place::Hub).namespace;
        ip(&format!("-n {hub} route replace {own}/32 via {new}")).map(drop)
    }
}

/// Number of packets that a rate-limiting queue has delayed. `device` is `NAMESPACE dev NAME`.
fn delayed_packets(device: &str) -> u64 {
    let text = run(&format!("tc -s -n {}", device.replace(" dev ", " qdisc show dev "))).unwrap_or_default();
    let count = text.split("overlimits ").nth(1).and_then(|rest| rest.split(' ').next());
    count.and_then(|count| count.parse().ok()).unwrap_or_default()
}
