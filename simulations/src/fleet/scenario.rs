//! A scenario: a fleet, its users' requests and its faults. Read from TOML.
//!
//! Each `…Shape` type is one section of the file. An act is a fault, a user request or an operator command,
//! and a KPI is a key performance indicator.
//!
//! | file | purpose |
//! |---|---|
//! | `act` | faults, requests and commands at fixed times |
//! | `declared` | the options and location of each cluster's agents |
//! | `apps` | applications from manifests, and users that move |
//! | `kpi` | the KPIs of a use case |

mod act;
mod apps;
mod declared;
mod kpi;

use std::path::Path;

use codeco_placement::lead::MOVES_PER_SECOND;

use super::builtin::read_referenced_file;
use super::counts::Counts;
use super::topology::Topology;
pub use act::{Act, TimedAct};
pub use apps::{AppShape, Route, Stop};
pub use declared::ClusterShape;
pub(crate) use declared::DeclaredNodeOptions;
pub use kpi::{KpiShape, Measure};
use serde::{Deserialize, Serialize};

/// A scenario. Every field has a default, so a file needs to set only the relevant ones.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    /// The scenario's purpose, in one sentence.
    pub about: String,
    /// The machines.
    pub fleet: FleetShape,
    /// The network.
    pub network: NetShape,
    /// The options of each cluster's agents, in cluster order, repeating after the last entry. If empty,
    /// nodes get a random label and link.
    pub clusters: Vec<ClusterShape>,
    /// Applications from manifests.
    pub apps: Vec<AppShape>,
    /// KPIs that are measured over the run and must be within their bounds at the end.
    pub kpis: Vec<KpiShape>,
    /// Random user requests.
    pub users: UserShape,
    /// Random faults.
    pub faults: FaultShape,
    /// Acts at fixed times, in addition to the random ones.
    pub acts: Vec<TimedAct>,
    /// True if only the listed `acts` happen.
    pub acts_only: bool,
    /// Conditions that must hold at the end.
    pub ends: EndShape,
}

/// The gossip profile of a cluster's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// Fast failure detection.
    Lan,
    /// Low traffic.
    Metered,
}

/// The machines of a fleet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FleetShape {
    /// Number of hubs.
    pub hubs: usize,
    /// Number of clusters.
    pub clusters: usize,
    /// Nodes per cluster.
    pub nodes: usize,
    /// CPU of a node in millicores: minimum and maximum.
    pub cpu: (u64, u64),
    /// The gossip profile.
    pub profile: Profile,
    /// Power of a node in watts: idle, and at full load.
    pub power_w: (u64, u64),
    /// The most copies of lost nodes that a lead may replace in any second.
    pub moves_per_second: u64,
}

impl Default for FleetShape {
    fn default() -> Self {
        Self {
            hubs: 1,
            clusters: 3,
            nodes: 3,
            cpu: (1_000, 3_000),
            profile: Profile::Lan,
            power_w: (8, 25),
            moves_per_second: MOVES_PER_SECOND,
        }
    }
}

/// The network between machines.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetShape {
    /// One-way delay within a cluster, also added to the delay between clusters, in microseconds: minimum and
    /// maximum.
    pub delay_us: (u64, u64),
    /// Without a topology, clusters are placed at random in a square with this side length in kilometres.
    pub span_km: f64,
    /// A topology file (GraphML with `Latitude` and `Longitude`), next to the scenario or built in. Clusters
    /// and hubs are located at its nodes, and traffic takes the shortest path along its edges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology: Option<String>,
    /// The topology itself. Read from the file if not given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<Topology>,
    /// True if members measure the network and publish the results, as in production, so that placement
    /// considers channel delay.
    pub measured: bool,
    /// Base packet loss, per million.
    pub loss_per_million: u32,
}

impl Default for NetShape {
    fn default() -> Self {
        Self {
            delay_us: (200, 1_500),
            span_km: 500.0,
            topology: None,
            map: None,
            measured: false,
            loss_per_million: 0,
        }
    }
}

/// Microseconds per kilometre: 5 for light in fibre, times 1.5 for indirect routes.
const US_PER_KM: f64 = 5.0 * 1.5;

impl NetShape {
    /// Returns the one-way delay in microseconds between two points given in kilometres.
    pub(crate) fn delay_between(&self, a: (f64, f64), b: (f64, f64)) -> f64 {
        (a.0 - b.0).hypot(a.1 - b.1) * US_PER_KM
    }
}

/// The applications and requests that users generate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UserShape {
    /// True if users write drawn manifests, and operators give every order. Of the fields below, only `apps`,
    /// `at_agents_percent` and `requests_per_minute` then apply.
    pub manifests: bool,
    /// Number of applications applied at the start.
    pub apps: usize,
    /// Replicas per service: minimum and maximum.
    pub replicas: (u32, u32),
    /// CPU of a copy in millicores: minimum and maximum.
    pub cpu: (u64, u64),
    /// Percentage of services with the `fence` policy.
    pub fenced_percent: u32,
    /// Percentage of services that may start elsewhere when their cluster is silent for `lost_after_s`.
    pub lost_after_percent: u32,
    /// The `lostAfter` of those services, in seconds.
    pub lost_after_s: u64,
    /// Percentage of applications whose home is an agent instead of a hub.
    pub at_agents_percent: u32,
    /// Percentage of applications without `fence` services that are adopted when their home is silent for
    /// `adopt_after_s`.
    pub adopt_percent: u32,
    /// Seconds of silence after which those applications are adopted.
    pub adopt_after_s: u64,
    /// Requests per minute during the fault phase: new applications, changes, deletions and drains.
    pub requests_per_minute: f64,
}

impl Default for UserShape {
    fn default() -> Self {
        Self {
            manifests: false,
            apps: 4,
            replicas: (1, 3),
            cpu: (100, 500),
            fenced_percent: 60,
            lost_after_percent: 25,
            lost_after_s: 8,
            at_agents_percent: 25,
            adopt_percent: 0,
            adopt_after_s: 10,
            requests_per_minute: 20.0,
        }
    }
}

/// Random faults. Rates are means per minute over the whole fleet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FaultShape {
    /// Seconds without faults at the start.
    pub begin_s: f64,
    /// Duration of the fault phase in seconds: minimum and maximum.
    pub last_s: (f64, f64),
    /// Faults per minute.
    pub per_minute: f64,
    /// Jumps of wall clocks per minute. They need `users.manifests`.
    pub clock_jumps_per_minute: f64,
    /// Weight of each kind.
    pub mix: Vec<(FaultKind, u32)>,
    /// Steps of a core, per million, in which the process crashes partway through the outputs.
    pub crash_amid_per_million: u32,
    /// Maximum packet loss during the fault phase, per million.
    pub loss_per_million: u32,
    /// Maximum rate of repeated messages during the fault phase, per million.
    pub repeat_per_million: u32,
    /// Maximum rate of messages delayed by seconds during the fault phase, per million.
    pub hold_up_per_million: u32,
}

impl Default for FaultShape {
    fn default() -> Self {
        Self {
            begin_s: 4.0,
            last_s: (0.0, 0.0),
            per_minute: 0.0,
            clock_jumps_per_minute: 0.0,
            mix: FaultKind::ALL.iter().map(|kind| (*kind, 1)).collect(),
            crash_amid_per_million: 0,
            loss_per_million: 0,
            repeat_per_million: 0,
            hold_up_per_million: 0,
        }
    }
}

macro_rules! fault_kinds {
    ($(#[doc = $doc:literal] $name:ident,)*) => {
        /// A kind of fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum FaultKind {
            $(#[doc = $doc] $name,)*
        }

        impl FaultKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns a description of the fault.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self {
                    $(Self::$name => $doc.trim_ascii(),)*
                }
            }
        }
    };
}

fault_kinds! {
    /// A process is killed and comes back.
    Crash,
    /// The lead of a cluster is killed and comes back.
    CrashLead,
    /// One core of a process fails and is restarted from its journal.
    CorePanic,
    /// A machine goes down with all that runs on it, and comes back.
    Reboot,
    /// A machine loses its disk.
    DiskLoss,
    /// Writing to a disk fails for a while.
    DiskFull,
    /// A disk syncs slowly for a while.
    DiskSlow,
    /// A process dies during its next write, and the last batch of its journal is torn.
    TornWrite,
    /// A process is paused: it does nothing for a while, then everything at once.
    Pause,
    /// A machine is overloaded for a while.
    Overload,
    /// The link from one machine to another is cut in one direction.
    CutOneWay,
    /// The link between two machines is cut in both directions.
    CutBothWays,
    /// A machine is cut off from all others.
    Isolate,
    /// A cluster is cut off from the rest of the fleet.
    CutCluster,
    /// The fleet is partitioned in two.
    Partition,
    /// A cluster's connection to the rest comes and goes.
    Flap,
    /// For a while, messages to a cluster's nodes are delivered again seconds later, in order.
    Echo,
    /// Many packets are lost for a while.
    Loss,
    /// A hub is killed and comes back later.
    HubCrash,
    /// All agents of a cluster are restarted, one after the other.
    RollingRestart,
    /// Many machines of the fleet fail at once.
    MassFailure,
    /// Foreign pods use more or less of a node.
    ForeignUse,
    /// A node reports more capacity than it has.
    Liar,
}

/// Conditions that must hold at the end of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EndShape {
    /// Seconds within which everything must have converged once faults have stopped.
    pub within_s: f64,
    /// Seconds for which the fleet must then stay converged.
    pub rest_s: f64,
    /// Events that must occur at least once over all runs, by their names in [`Counts`], because runs prove
    /// nothing about an event that never occurs. Every kind of fault in the mix must occur too.
    pub happens: Vec<String>,
    /// Events that must not occur in any run, by their names in [`Counts`].
    pub never: Vec<String>,
}

impl Default for EndShape {
    fn default() -> Self {
        Self { within_s: 60.0, rest_s: 3.0, happens: Vec::new(), never: Vec::new() }
    }
}

/// An error in loading a scenario.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    /// The file cannot be read.
    #[error("scenario {path}: {source}; name a file, or one of those that `codeco simulate --list` names")]
    Read {
        /// The file's path.
        path: String,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The scenario's content is invalid.
    #[error("scenario {name}: {detail}")]
    Parse {
        /// The scenario's name.
        name: String,
        /// The invalid field and the expected value.
        detail: String,
    },
}

/// Maximum number of machines in a scenario.
const MACHINES_MAX: usize = 20_000;

impl Scenario {
    /// Parses a scenario.
    ///
    /// # Errors
    /// [`ScenarioError::Parse`] with the line, the field and the expected value.
    pub fn parse(name: &str, text: &str) -> Result<Self, ScenarioError> {
        Self::parse_in(None, name, text)
    }

    /// Parses a scenario. Files that it refers to are searched in `folder` first.
    fn parse_in(folder: Option<&Path>, name: &str, text: &str) -> Result<Self, ScenarioError> {
        let error = |detail: String| ScenarioError::Parse { name: name.to_owned(), detail };
        let mut scenario: Self = toml::from_str(text).map_err(|e| error(e.to_string().trim().to_owned()))?;
        scenario.read_files(folder).map_err(error)?;
        scenario.check().map_err(error)?;
        Ok(scenario)
    }

    /// Serialises the scenario as TOML that parses back to it.
    ///
    /// # Errors
    /// Fails if a value cannot be represented in TOML.
    pub fn to_toml(&self) -> Result<String, String> {
        toml::to_string(self).map_err(|error| error.to_string())
    }

    /// Reads a scenario from a file.
    ///
    /// # Errors
    /// [`ScenarioError`].
    pub fn read(path: &Path) -> Result<Self, ScenarioError> {
        let name = path.display().to_string();
        let text = super::builtin::read(path)
            .map_err(|source| ScenarioError::Read { path: name.clone(), source })?;
        Self::parse_in(path.parent(), &name, &text)
    }

    fn read_files(&mut self, folder: Option<&Path>) -> Result<(), String> {
        for app in self.apps.iter_mut().filter(|app| app.text.is_empty()) {
            app.text =
                read_referenced_file(folder, &app.manifest).map_err(|why| format!("apps.manifest: {why}"))?;
        }
        if let (Some(file), None) = (&self.network.topology, &self.network.map) {
            let text =
                read_referenced_file(folder, file).map_err(|why| format!("network.topology: {why}"))?;
            self.network.map = Some(Topology::parse(file, &text).map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    /// Validates the applications, KPIs and clusters.
    fn check_parts(&self) -> Result<(), String> {
        self.apps.iter().try_for_each(|app| app.check(self.fleet.clusters))?;
        self.kpis.iter().try_for_each(|kpi| kpi.check(self))?;
        for shape in &self.clusters {
            // Parse the options of the first node, only to validate them.
            shape.node_options(1, 1)?;
            let Some(town) = &shape.town else { continue };
            let Some(map) = &self.network.map else {
                return Err(format!("clusters.town: {town} is on no map: expected network.topology"));
            };
            if map.find(town).is_none() {
                let towns: Vec<&str> = map.towns.iter().map(|town| town.name.as_str()).collect();
                return Err(format!("clusters.town: found {town}, expected one of {}", towns.join(", ")));
            }
        }
        Ok(())
    }

    /// Returns a node's declared options; `None` if the scenario describes no clusters. Both indices start at
    /// 0.
    pub(crate) fn declared(&self, cluster: usize, node: usize) -> Option<DeclaredNodeOptions> {
        self.shape_of(cluster)?.node_options(cluster + 1, node + 1).ok()
    }

    /// Returns a cluster's options. The list repeats after its last entry.
    pub(crate) fn shape_of(&self, cluster: usize) -> Option<&ClusterShape> {
        self.clusters.get(cluster.checked_rem(self.clusters.len())?)
    }

    fn check(&self) -> Result<(), String> {
        let FleetShape { hubs, clusters, nodes, cpu, .. } = self.fleet;
        let machines = clusters.saturating_mul(nodes).saturating_add(hubs);
        let check_range = |name: &str, low: u64, high: u64| {
            if low <= high {
                Ok(())
            } else {
                Err(format!("{name}: [{low}, {high}] is not a range: the first is larger"))
            }
        };
        if clusters == 0 || nodes == 0 || machines > MACHINES_MAX {
            return Err(format!(
                "fleet: {hubs} hubs and {clusters} × {nodes} nodes: expected at least one node and at most {MACHINES_MAX} \
                 machines"
            ));
        }
        check_range("fleet.power_w", self.fleet.power_w.0, self.fleet.power_w.1)?;
        check_range("fleet.cpu", cpu.0, cpu.1)?;
        check_range("network.delay_us", self.network.delay_us.0, self.network.delay_us.1)?;
        check_range("users.cpu", self.users.cpu.0, self.users.cpu.1)?;
        check_range("users.replicas", self.users.replicas.0.into(), self.users.replicas.1.into())?;
        for (field, names) in [("happens", &self.ends.happens), ("never", &self.ends.never)] {
            if let Some(name) = names.iter().find(|name| !Counts::NAMES.contains(&name.as_str())) {
                return Err(format!(
                    "ends.{field}: {name} is not counted: expected some of {}",
                    Counts::NAMES.join(", ")
                ));
            }
        }
        let times = [
            ("faults.begin_s", self.faults.begin_s),
            ("faults.last_s", self.faults.last_s.0),
            // A negative difference means that the minimum exceeds the maximum.
            ("faults.last_s", self.faults.last_s.1 - self.faults.last_s.0),
            ("faults.per_minute", self.faults.per_minute),
            ("faults.clock_jumps_per_minute", self.faults.clock_jumps_per_minute),
            ("users.requests_per_minute", self.users.requests_per_minute),
            ("ends.within_s", self.ends.within_s),
        ];
        if let Some((name, value)) = times.into_iter().find(|(_, value)| !(0.0..=1e6).contains(value)) {
            return Err(format!("{name}: {value} is not a time or a rate: expected 0 to 1,000,000"));
        }
        self.check_drawing()?;
        self.check_parts()
    }

    /// Validates what `users.manifests` needs, and what needs it.
    fn check_drawing(&self) -> Result<(), String> {
        if !self.users.manifests {
            let lists_jumps = self.acts.iter().any(|timed| matches!(timed.act, Act::JumpClocks { .. }));
            if lists_jumps || self.faults.clock_jumps_per_minute > 0.0 {
                return Err(
                    "clocks jump only with drawn manifests: expected users.manifests = true".to_owned()
                );
            }
        } else if self.fleet.hubs == 0 {
            return Err(
                "users.manifests: found no hub, expected one to publish the drains of clusters".to_owned()
            );
        } else if !self.apps.is_empty() || !self.clusters.is_empty() {
            return Err(
                "users.manifests draws them itself: expected no [[apps]] and no [[clusters]]".to_owned()
            );
        }
        Ok(())
    }
}
