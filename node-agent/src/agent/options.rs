//! Options of the agent: one struct for flags, environment, file and `--print-config`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use codeco_actors::monitoring::{Access, RemoteWriteConfig, Server};
use codeco_actors::pdlc::evaluator::Learning;
use codeco_actors::pdlc::sampler::replay_problem;
use codeco_actors::pdlc::{LOAD_STEP_MS, LOAD_STEP_MS_DEFAULT, is_load_step};
use codeco_actors::process::{
    ConfigError, HubAddress, Hubs, LogFormat, MembershipProfile, addresses, fleet_name, in_family_of,
    load_file, parse_address, parse_listen, resolve_options, text_or_number,
};
use codeco_membership::RingConfig;
use codeco_membership::sites::{NEIGHBOURS_DEFAULT, NEIGHBOURS_MAX};
use codeco_placement::lead::MOVES_PER_SECOND;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::api::{Quantity as _, milli_bandwidth_warning};
use codeco_protocol::demands::{Level, NodeTraits};
use codeco_protocol::gossip::HOST_ITEMS_MAX;
use codeco_protocol::ids::{ClusterName, NodeName};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BitsPerSecond, Bytes, Micros, MilliCpu, MilliWatts};
use codeco_transport::identity::JoinToken;
use serde::{Deserialize, Serialize};

use super::carbon::CarbonSource;
use super::energy::EnergyConfig;
use super::host_size::host_size;

/// Default limit on automatic rebalancing moves per cluster and hour.
const MOVES_PER_HOUR: u32 = 8;
/// Default interval between rebalancing checks, in milliseconds.
const REBALANCE_MS: u64 = 60_000;

/// The runtime that runs replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    /// Simulate replicas without starting anything.
    Simulated,
    /// Run each container's command as a process on this machine.
    Process,
    /// Run replicas as Kubernetes pods, on the node that has this agent's name.
    Kubernetes,
}

/// Options of the node agent. Flags override environment variables, which override the configuration file.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct AgentOptions {
    /// Configuration file (TOML). It can set any of these options.
    #[arg(long, env = "CODECO_AGENT_CONFIG")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Print the merged configuration and exit.
    #[arg(long)]
    #[serde(skip)]
    pub print_config: bool,
    /// Directory for the agent's persistent state [default: /var/lib/codeco/agent].
    #[arg(long, env = "CODECO_STATE")]
    pub state: Option<PathBuf>,
    /// Name of this node within its cluster [default: the host name].
    #[arg(long, env = "CODECO_NODE_NAME")]
    pub name: Option<String>,
    /// UDP address for incoming and outgoing connections [default: 0.0.0.0:7400].
    #[arg(long, env = "CODECO_LISTEN", value_parser = parse_listen)]
    pub listen: Option<SocketAddr>,
    /// Address of this agent's pod. If it is an IPv6 address, `0.0.0.0` in --listen, --http and --api stands for
    /// `[::]` [default: none].
    #[arg(long, env = "CODECO_POD_IP", value_name = "IP")]
    pub pod_ip: Option<IpAddr>,
    /// TCP address that serves /healthz, /readyz and /metrics [default: 127.0.0.1:7401].
    #[arg(long, env = "CODECO_HTTP")]
    pub http: Option<SocketAddr>,
    /// TCP address that serves the API over TLS, or `none` to disable the API [default: 127.0.0.1:7402].
    #[arg(long, env = "CODECO_API")]
    pub api: Option<String>,
    /// Address at which clients reach the API, if it is not that of --api, as with a port of a pod's node
    /// [default: that of --api].
    #[arg(long, env = "CODECO_API_ADVERTISE", value_parser = parse_listen, value_name = "ADDRESS")]
    pub api_advertise: Option<SocketAddr>,
    /// Other clusters whose nodes may place applications in this one: `all`, `none`, or their names. Hubs and
    /// this cluster's own nodes always may. Used while this node is the lead [default: all].
    #[arg(long, env = "CODECO_ACCEPT_HOMES", value_delimiter = ',', value_name = "CLUSTERS")]
    pub accept_homes: Vec<String>,
    /// UDP addresses of the hubs, as HOST:PORT. A name is looked up again whenever its hub does not answer.
    #[arg(long = "hub", env = "CODECO_HUBS", value_delimiter = ',')]
    #[serde(alias = "hub")]
    pub hubs: Vec<HubAddress>,
    /// UDP addresses of other agents in this cluster, used when no hub is reachable.
    #[arg(long = "peer", env = "CODECO_PEERS", value_delimiter = ',', value_parser = parse_address)]
    #[serde(alias = "peer", deserialize_with = "addresses")]
    pub peers: Vec<SocketAddr>,
    /// UDP addresses of hubs or leads that relay traffic to members this agent cannot connect to directly.
    /// They are tried before the agent's own hubs and lead.
    #[arg(long = "relay", env = "CODECO_RELAYS", value_delimiter = ',', value_parser = parse_address)]
    #[serde(alias = "relay", deserialize_with = "addresses")]
    pub relays: Vec<SocketAddr>,
    /// Declare that members of other clusters cannot connect to this agent, for example behind a NAT. They
    /// reach it over connections that it has opened, or through a relay.
    #[arg(long, env = "CODECO_DIAL_OUT_ONLY")]
    pub dial_out_only: bool,
    /// Join token. Needed only until the agent has obtained a certificate.
    #[arg(long, env = "CODECO_JOIN", hide_env_values = true)]
    #[serde(skip_serializing)]
    pub join: Option<String>,
    /// Kubeconfig of the hub of Open Cluster Management. Without --join, the join token is fetched from there
    /// [default: none].
    #[arg(long, env = "CODECO_OCM_KUBECONFIG", value_name = "FILE")]
    pub ocm_kubeconfig: Option<String>,
    /// Name of this cluster in Open Cluster Management; needed with --ocm-kubeconfig.
    #[arg(long, env = "CODECO_OCM_CLUSTER", value_name = "NAME")]
    pub ocm_cluster: Option<String>,
    /// Instead of running an agent, wait until the cluster runs no `fence` replica: the add-on's pre-delete hook.
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub pre_delete: bool,
    /// Runtime that runs the replicas [default: process].
    #[arg(long, env = "CODECO_RUNTIME")]
    pub runtime: Option<RuntimeKind>,
    /// Kubeconfig file for the `kubernetes` runtime, or in-cluster to use the credentials of the agent's pod
    /// [default: in-cluster].
    #[arg(long, env = "CODECO_KUBECONFIG", value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// Socket of the node's container runtime, such as /run/containerd/containerd.sock. When this node is
    /// disconnected, the guard uses it to stop pods that must run at most once. Without it, the `kubernetes`
    /// runtime does not accept such replicas [default: none].
    #[arg(long, env = "CODECO_CRI_SOCKET", value_name = "FILE")]
    pub cri_socket: Option<PathBuf>,
    /// CPU available to replicas, such as 4 or 500m [default: all CPUs of the machine].
    #[arg(long, env = "CODECO_CPU")]
    #[serde(deserialize_with = "text_or_number")]
    pub cpu: Option<String>,
    /// Memory available to replicas, such as 8Gi [default: all memory of the machine, or the limit of the agent's control group].
    #[arg(long, env = "CODECO_MEMORY")]
    #[serde(deserialize_with = "text_or_number")]
    pub memory: Option<String>,
    /// Labels of this node, as key=value.
    #[arg(long = "label", env = "CODECO_LABELS", value_delimiter = ',')]
    #[serde(alias = "label")]
    pub labels: Vec<String>,
    /// Data sources available at this node, as name=value, such as camera-1=rtsp://10.0.0.9/1. Find such
    /// nodes with `get nodes -l data-source/camera-1`.
    #[arg(long = "data-source", env = "CODECO_DATA_SOURCES", value_delimiter = ',')]
    #[serde(alias = "data-source")]
    pub data_sources: Vec<String>,
    /// Labels of the cluster, as key=value. Used while this node is the lead.
    #[arg(long = "cluster-label", env = "CODECO_CLUSTER_LABELS", value_delimiter = ',')]
    #[serde(alias = "cluster-label")]
    pub cluster_labels: Vec<String>,
    /// Power draw of this node when idle and at full load, in watts, such as 60,180.
    #[arg(long, env = "CODECO_POWER_WATTS")]
    pub power_watts: Option<String>,
    /// URL of Kepler's metrics on this node, such as http://10.0.0.7:28282/metrics [default: read the CPU's
    /// RAPL energy counters or, if that fails, estimate energy from --power-watts].
    #[arg(long, env = "CODECO_KEPLER", value_name = "URL")]
    pub kepler: Option<String>,
    /// Port of Kepler's metrics, such as 28282, for the `kubernetes` runtime. The agent finds Kepler's pod on
    /// its node, or else asks the node's own address. --kepler takes precedence [default: none].
    #[arg(long, env = "CODECO_KEPLER_PORT", value_name = "PORT")]
    pub kepler_port: Option<u16>,
    /// Directory of the CPU's RAPL energy counters, or `none` to disable them [default: /sys/class/powercap].
    #[arg(long, env = "CODECO_RAPL", value_name = "FOLDER")]
    pub rapl: Option<PathBuf>,
    /// Interval between energy readings, in milliseconds [default: 30000].
    #[arg(long, env = "CODECO_ENERGY_MS")]
    pub energy_ms: Option<u64>,
    /// Carbon intensity of this node's electricity in g/kWh, such as 319 [default: unknown].
    #[arg(long, env = "CODECO_CARBON_INTENSITY", value_name = "GRAMS")]
    pub carbon_intensity: Option<u16>,
    /// Table of carbon intensities by time or zone. It is read again when it changes [default: none].
    #[arg(long, env = "CODECO_CARBON_FILE", value_name = "FILE")]
    pub carbon_file: Option<PathBuf>,
    /// Zone to take from that table [default: the label topology.kubernetes.io/region].
    #[arg(long, env = "CODECO_CARBON_ZONE", value_name = "ZONE")]
    pub carbon_zone: Option<String>,
    /// Query of --prometheus that gives one series: the carbon intensity in g/kWh [default: none].
    #[arg(long, env = "CODECO_CARBON_QUERY", value_name = "QUERY")]
    pub carbon_query: Option<String>,
    /// URL of a Prometheus or Thanos Query, for --carbon-query [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS", value_name = "URL")]
    pub prometheus: Option<String>,
    /// PEM file with the authorities of --prometheus and --remote-write [default: the system's].
    #[arg(long, env = "CODECO_PROMETHEUS_CA", value_name = "FILE")]
    pub prometheus_ca: Option<PathBuf>,
    /// File with a bearer token for --prometheus and --remote-write [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_TOKEN_FILE", value_name = "FILE")]
    pub prometheus_token_file: Option<PathBuf>,
    /// Name of the fleet. With it, all metrics get the labels `fleet` and `cluster` [default: none].
    #[arg(long, env = "CODECO_FLEET", value_name = "NAME")]
    pub fleet: Option<String>,
    /// URL to which the lead sends its cluster's samples, also days late, such as
    /// http://thanos:19291/api/v1/receive [default: none].
    #[arg(long, env = "CODECO_REMOTE_WRITE", value_name = "URL")]
    pub remote_write: Option<String>,
    /// Metrics to send, the most important first; at most 50 series [default: the cluster's nodes, replicas,
    /// free resources, power and carbon intensity].
    #[arg(
        long = "remote-write-metric",
        env = "CODECO_REMOTE_WRITE_METRICS",
        value_delimiter = ',',
        value_name = "NAME"
    )]
    #[serde(alias = "remote-write-metric")]
    pub remote_write_metrics: Vec<String>,
    /// Seconds between two samples [default: 60].
    #[arg(long, env = "CODECO_REMOTE_WRITE_SECONDS", value_name = "SECONDS")]
    pub remote_write_seconds: Option<u64>,
    /// Bytes a second that the whole cluster may send [default: 1000].
    #[arg(long, env = "CODECO_REMOTE_WRITE_RATE", value_name = "BYTES")]
    pub remote_write_rate: Option<u64>,
    /// Milliseconds between two looks at the wall clock, for tests that make it jump.
    #[arg(long, hide = true)]
    pub remote_write_poll_ms: Option<u64>,
    /// Security level of this node: None, Low, Medium, Good or High [default: not declared].
    #[arg(long, env = "CODECO_SECURITY")]
    pub security: Option<String>,
    /// Compliance level of this node: None, Low, Medium, Good or High [default: not declared].
    #[arg(long, env = "CODECO_COMPLIANCE")]
    pub compliance: Option<String>,
    /// Portability level of this node: None, Low, Medium, Good or High [default: not declared].
    #[arg(long, env = "CODECO_PORTABILITY")]
    pub portability: Option<String>,
    /// Price of one CPU core per hour on this node, such as 0.05. Use the same currency across the fleet
    /// [default: unknown].
    #[arg(long, env = "CODECO_COST")]
    #[serde(deserialize_with = "text_or_number")]
    pub cost: Option<String>,
    /// Capacity of this node's link to its cluster's network in bit/s, both directions combined, such as 1G.
    /// A link of unknown capacity carries no ASSURED channels [default: unknown].
    #[arg(long, env = "CODECO_LINK")]
    #[serde(deserialize_with = "text_or_number")]
    pub link: Option<String>,
    /// Capacity of the cluster's uplink in bit/s, both directions combined, such as 100M. Give every
    /// node the same. An uplink of unknown capacity carries no ASSURED channels [default: unknown].
    #[arg(long, env = "CODECO_UPLINK")]
    #[serde(deserialize_with = "text_or_number")]
    pub uplink: Option<String>,
    /// Duration of a node lease, in milliseconds. If a node and its lead differ, the shorter value applies
    /// [default: 2000].
    #[arg(long, env = "CODECO_LEASE_MS")]
    pub lease_ms: Option<u64>,
    /// Time in milliseconds for which a node's replicas stay where they are after its agent has stopped in order,
    /// as for an update. Used while this node is the lead [default: 0, no longer than after a crash].
    #[arg(long, env = "CODECO_RESTART_GRACE_MS")]
    pub restart_grace_ms: Option<u64>,
    /// Maximum number of replicas from lost nodes to reschedule per second. Used while this node is the lead
    /// [default: 1000].
    #[arg(long, env = "CODECO_MOVES_PER_SECOND")]
    pub moves_per_second: Option<u64>,
    /// Maximum number of replicas per hour that the cluster moves automatically, without downtime, to improve
    /// placement. With 0, only `codeco rebalance` makes such moves. Used while this node is the lead
    /// [default: 8].
    #[arg(long, env = "CODECO_MOVES_PER_HOUR")]
    pub moves_per_hour: Option<u32>,
    /// Interval between checks for poorly placed replicas, in milliseconds [default: 60000].
    #[arg(long, env = "CODECO_REBALANCE_MS")]
    pub rebalance_ms: Option<u64>,
    /// Stop all replicas when the agent shuts down gracefully, instead of leaving them running under the
    /// guard.
    #[arg(long, env = "CODECO_STOP_WORKLOADS_ON_EXIT")]
    pub stop_workloads_on_exit: bool,
    /// Failure detection profile: `lan` detects failures quickly, `metered` uses little bandwidth. Must be
    /// the same on all members of a cluster [default: lan].
    #[arg(long, env = "CODECO_PROFILE")]
    pub profile: Option<MembershipProfile>,
    /// Number of other clusters to which this node stays connected while it leads or is a home. It also
    /// connects to those that its applications need [default: 8].
    #[arg(long, env = "CODECO_NEIGHBOURS")]
    pub neighbours: Option<usize>,
    /// Load forecasting mode: `off` disables measuring and forecasting, and `shadow` makes forecasts without
    /// using them [default: on].
    #[arg(long, env = "CODECO_LEARNING")]
    pub learning: Option<Learning>,
    /// Length of one step of the load history, in milliseconds. Must be a multiple of 60 and the same on all
    /// members [default: 300000].
    #[arg(long, env = "CODECO_LOAD_STEP_MS")]
    pub load_step_ms: Option<u32>,
    /// Directory of load traces to replay, for simulated nodes. The file named after this node has one line
    /// per step with its CPU and memory utilization, such as `0.25 0.5` [default: measure the machine's
    /// load].
    #[arg(long, env = "CODECO_LOAD_REPLAY")]
    pub load_replay: Option<PathBuf>,
    /// The value of `--log` in the configuration file.
    #[arg(skip)]
    pub log: Option<String>,
    /// The value of `--log-format` in the configuration file.
    #[arg(skip)]
    pub log_format: Option<LogFormat>,
    /// Allow fault injection.
    #[arg(long, env = "CODECO_FAULTS")]
    pub faults: bool,
    /// Offset of the wall clock in seconds, for testing. Requires --faults.
    #[arg(long, env = "CODECO_WALL_CLOCK_OFF_BY", allow_negative_numbers = true, hide = true)]
    pub wall_clock_off_by: Option<i64>,
}

/// The validated configuration of the agent.
#[derive(Debug, Clone)]
pub struct AgentConfig {
    /// Folder for the agent's persistent state.
    pub state: PathBuf,
    /// Name of this node.
    pub name: NodeName,
    /// UDP address.
    pub listen: SocketAddr,
    /// TCP address of health and metrics.
    pub http: SocketAddr,
    /// TCP address of the API; `None` disables it.
    pub api: Option<SocketAddr>,
    /// Address at which clients reach the API, if it is another.
    pub api_advertise: Option<SocketAddr>,
    /// The other clusters whose nodes may place applications here; `None` for all.
    pub accept_homes: Option<Vec<ClusterName>>,
    /// Time for which the lead awaits a node whose agent has stopped in order.
    pub restart_grace: Micros,
    /// UDP addresses of the hubs.
    pub hubs: Hubs,
    /// UDP addresses of other agents in this cluster.
    pub peers: Vec<SocketAddr>,
    /// Relays to try first.
    pub relays: Vec<SocketAddr>,
    /// True if members of other clusters cannot connect to this agent.
    pub dial_out_only: bool,
    /// Join token.
    pub join: Option<JoinToken>,
    /// The kubeconfig of OCM's hub and the name of this cluster, for fetching a join token.
    pub ocm: Option<(String, String)>,
    /// True if this process is only the add-on's pre-delete hook.
    pub is_pre_delete_hook: bool,
    /// Runtime that runs the replicas.
    pub runtime: RuntimeKind,
    /// Kubeconfig of the `kubernetes` runtime.
    pub kubeconfig: String,
    /// Socket of the node's container runtime, used by the guard.
    pub cri_socket: Option<PathBuf>,
    /// Resources available to replicas.
    pub capacity: Resources,
    /// Labels of the node.
    pub labels: Vec<(String, String)>,
    /// Data sources at this node.
    pub data_sources: Vec<(String, String)>,
    /// Labels of the cluster.
    pub cluster_labels: Vec<(String, String)>,
    /// Power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// Configuration of energy measurement.
    pub energy: EnergyConfig,
    /// Source of the carbon intensity.
    pub carbon: Option<CarbonSource>,
    /// Name of the fleet, for labels of metrics.
    pub fleet: Option<String>,
    /// Configuration of remote write.
    pub remote_write: Option<RemoteWriteConfig>,
    /// Properties that the node declares: security, compliance, portability, cost and link capacity.
    pub traits: NodeTraits,
    /// Address of the agent's pod.
    pub pod_ip: Option<std::net::IpAddr>,
    /// Capacity of the cluster's uplink.
    pub uplink: Option<BitsPerSecond>,
    /// Lease timing.
    pub lease: LeaseConfig,
    /// Maximum number of replicas from lost nodes to reschedule per second.
    pub moves_per_second: u64,
    /// Maximum number of automatic rebalancing moves per hour.
    pub moves_per_hour: u32,
    /// Number of other clusters to stay connected to.
    pub neighbours: usize,
    /// Interval between rebalancing checks.
    pub rebalance_every: Micros,
    /// True if replicas are stopped when the agent stops.
    pub stop_workloads_on_exit: bool,
    /// Failure detection settings.
    pub membership: RingConfig,
    /// Load forecasting mode.
    pub learning: Learning,
    /// Length of one step of the load history, in milliseconds.
    pub load_step_ms: u32,
    /// Load trace to replay instead of measuring.
    pub load_replay: Option<PathBuf>,
    /// True if fault injection is allowed.
    pub faults: bool,
    /// Offset of the wall clock in seconds, for testing.
    pub wall_clock_off_by: i64,
    /// Warnings about values that are probably mistakes. They are not errors, because released versions
    /// accepted them.
    pub warnings: Vec<String>,
}

impl AgentOptions {
    /// Reads the configuration file and merges it with flags and environment variables.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn layered(&self) -> Result<Self, ConfigError> {
        let file = match &self.config {
            Some(path) => Some((path.as_path(), load_file::<Self>(path)?)),
            None => None,
        };
        // `join` is never serialized, so `resolve_options` would drop it. It is merged by hand.
        let join = self.join.clone().or_else(|| file.as_ref().and_then(|(_, options)| options.join.clone()));
        let mut merged = resolve_options(self, file)?;
        merged.join = join;
        merged.pre_delete = self.pre_delete;
        Ok(merged)
    }

    /// Validates every value and fills in the defaults.
    ///
    /// # Errors
    /// [`ConfigError`] with the option's name, the value found and the expected form.
    pub fn resolve(&self) -> Result<AgentConfig, ConfigError> {
        let hostname = || rustix::system::uname().nodename().to_string_lossy().to_lowercase();
        let name_text = self.name.clone().unwrap_or_else(hostname);
        let name = NodeName::new(name_text)
            .map_err(|e| invalid_value("name", &e.found, "an RFC 1123 name with at most 63 characters"))?;
        let load_replay = self.load_replay.as_ref().map(|folder| folder.join(name.as_str()));
        let lease_ms = self.lease_ms.unwrap_or(2_000);
        if !(200..=600_000).contains(&lease_ms) {
            return Err(invalid_value("lease-ms", &lease_ms.to_string(), "200 to 600000"));
        }
        let restart_grace_ms = self.restart_grace_ms.unwrap_or(0);
        if restart_grace_ms > 600_000 {
            return Err(invalid_value("restart-grace-ms", &restart_grace_ms.to_string(), "0 to 600000"));
        }
        let wall_clock_off_by = self.wall_clock_off_by.unwrap_or(0);
        if wall_clock_off_by != 0 && !self.faults {
            let found = wall_clock_off_by.to_string();
            return Err(invalid_value("wall-clock-off-by", &found, "0, unless --faults allows drills"));
        }
        let moves_per_second = self.moves_per_second.unwrap_or(MOVES_PER_SECOND);
        let moves_per_hour = self.moves_per_hour.unwrap_or(MOVES_PER_HOUR);
        if moves_per_hour > 100_000 {
            return Err(invalid_value("moves-per-hour", &moves_per_hour.to_string(), "0 to 100000"));
        }
        let neighbours = self.neighbours.unwrap_or(NEIGHBOURS_DEFAULT);
        if !(2..=NEIGHBOURS_MAX).contains(&neighbours) {
            return Err(invalid_value(
                "neighbours",
                &neighbours.to_string(),
                &format!("2 to {NEIGHBOURS_MAX}"),
            ));
        }
        let rebalance_ms = self.rebalance_ms.unwrap_or(REBALANCE_MS);
        if !(100..=86_400_000).contains(&rebalance_ms) {
            return Err(invalid_value("rebalance-ms", &rebalance_ms.to_string(), "100 to 86400000"));
        }
        if !(2..=1_000_000).contains(&moves_per_second) {
            return Err(invalid_value("moves-per-second", &moves_per_second.to_string(), "2 to 1000000"));
        }
        let duration = Micros::from_millis(lease_ms);
        // The lease's safety margin is a fifth of its duration.
        let margin = Micros(duration.0 / 5);
        Ok(AgentConfig {
            state: self.state.clone().unwrap_or_else(|| "/var/lib/codeco/agent".into()),
            name,
            listen: in_family_of(self.pod_ip, self.listen.unwrap_or_else(|| ([0, 0, 0, 0], 7400).into())),
            http: in_family_of(self.pod_ip, self.http.unwrap_or_else(|| ([127, 0, 0, 1], 7401).into())),
            api: api(self.api.as_deref())?.map(|api| in_family_of(self.pod_ip, api)),
            api_advertise: self.api_advertise,
            restart_grace: Micros::from_millis(restart_grace_ms),
            accept_homes: accept_homes(&self.accept_homes)?,
            hubs: Hubs::new(&self.hubs),
            peers: self.peers.clone(),
            relays: relays(&self.relays)?,
            dial_out_only: self.dial_out_only,
            join: self.join.as_deref().map(parse_join).transpose()?,
            runtime: self.runtime.unwrap_or(RuntimeKind::Process),
            kubeconfig: self.kubeconfig.clone().unwrap_or_else(|| "in-cluster".into()),
            cri_socket: self.cri_socket.clone(),
            capacity: self.capacity()?,
            labels: labels("label", &self.labels)?,
            data_sources: data_sources(&self.data_sources)?,
            cluster_labels: cluster_labels(&self.cluster_labels)?,
            power: self.power_watts.as_deref().map(power).transpose()?,
            energy: self.energy()?,
            carbon: CarbonSource::of(self, self.server("prometheus", self.prometheus.as_deref())?)?,
            fleet: fleet_name(self.fleet.as_deref())?,
            remote_write: self.remote_write()?,
            ocm: self.ocm()?,
            is_pre_delete_hook: self.pre_delete,
            traits: self.traits()?,
            pod_ip: self.pod_ip,
            uplink: self.uplink.as_deref().map(|text| bandwidth("uplink", text)).transpose()?,
            // Clocks may drift by 10,000 parts per million, which is 1%.
            lease: LeaseConfig { duration, drift_ppm: 10_000, margin },
            moves_per_second,
            moves_per_hour,
            neighbours,
            rebalance_every: Micros::from_millis(rebalance_ms),
            stop_workloads_on_exit: self.stop_workloads_on_exit,
            membership: self.profile.unwrap_or_default().config(),
            learning: self.learning.unwrap_or_default(),
            load_step_ms: load_step_ms(self.load_step_ms)?,
            warnings: self.warnings(load_replay.as_deref()),
            load_replay,
            faults: self.faults,
            wall_clock_off_by,
        })
    }

    /// Returns warnings about likely mistakes: `m` (milli) where `M` was meant, and an unusable load trace.
    fn warnings(&self, load_replay: Option<&Path>) -> Vec<String> {
        let rates = [("link", &self.link), ("uplink", &self.uplink)];
        let rates = rates.into_iter().filter_map(|(option, text)| {
            Some(format!("{option}: {}", milli_bandwidth_warning(text.as_deref()?)?))
        });
        let memory = self.memory.as_deref().and_then(|text| text.strip_suffix('m'));
        let memory =
            memory.map(|number| format!("memory: m is a thousandth of a byte; did you mean {number}Mi?"));
        let replay = load_replay
            .and_then(|file| Some(format!("load-replay: {}: {}", file.display(), replay_problem(file)?)));
        rates.chain(memory).chain(replay).collect()
    }

    fn energy(&self) -> Result<EnergyConfig, ConfigError> {
        if let Some(port) = self.kepler_port.filter(|_| self.runtime != Some(RuntimeKind::Kubernetes)) {
            let expected = "none without --runtime kubernetes: use --kepler URL";
            return Err(invalid_value("kepler-port", &port.to_string(), expected));
        }
        let energy = EnergyConfig::new(self.kepler.as_deref(), self.rapl.as_deref(), self.energy_ms)?;
        Ok(EnergyConfig { kepler_port: self.kepler_port, ..energy })
    }

    fn server(&self, field: &'static str, url: Option<&str>) -> Result<Option<Server>, ConfigError> {
        let access = Access { ca: self.prometheus_ca.clone(), token: self.prometheus_token_file.clone() };
        url.map(|url| Server::new(field, url, &access)).transpose()
    }

    fn remote_write(&self) -> Result<Option<RemoteWriteConfig>, ConfigError> {
        let Some(server) = self.server("remote-write", self.remote_write.as_deref())? else {
            return Ok(None);
        };
        let (seconds, rate) = (self.remote_write_seconds, self.remote_write_rate);
        let mut config = RemoteWriteConfig::new(server, &self.remote_write_metrics, seconds, rate)?;
        config.poll = self.remote_write_poll_ms.map_or(config.poll, |ms| Duration::from_millis(ms.max(1)));
        Ok(Some(config))
    }

    fn ocm(&self) -> Result<Option<(String, String)>, ConfigError> {
        let Some(kubeconfig) = &self.ocm_kubeconfig else { return Ok(None) };
        let cluster = self.ocm_cluster.clone().unwrap_or_default();
        ClusterName::new(&cluster)
            .map_err(|_| invalid_value("ocm-cluster", &cluster, "the name of the ManagedCluster"))?;
        Ok(Some((kubeconfig.clone(), cluster)))
    }

    fn traits(&self) -> Result<NodeTraits, ConfigError> {
        Ok(NodeTraits {
            security: self.security.as_deref().map(|text| level("security", text)).transpose()?,
            compliance: self.compliance.as_deref().map(|text| level("compliance", text)).transpose()?,
            portability: self.portability.as_deref().map(|text| level("portability", text)).transpose()?,
            cost: self.cost.as_deref().map(cost).transpose()?,
            link: self.link.as_deref().map(|text| bandwidth("link", text)).transpose()?,
            // A node is unfenced if it cannot stop copies when its lease expires. This is determined when the
            // runtime starts.
            unfenced: false,
        })
    }

    fn capacity(&self) -> Result<Resources, ConfigError> {
        let (host_cpu, host_memory) = host_size();
        let cpu = match &self.cpu {
            Some(text) => MilliCpu::parse_quantity(text)
                .map_err(|e| invalid_value("cpu", &e.found, "a quantity such as 4 or 500m"))?,
            None => host_cpu,
        };
        let memory = match &self.memory {
            Some(text) => Bytes::parse_quantity(text)
                .map_err(|e| invalid_value("memory", &e.found, "a quantity such as 8Gi"))?,
            None => host_memory,
        };
        Ok(Resources::new(cpu, memory))
    }
}

fn invalid_value(field: &'static str, found: &str, expected: &str) -> ConfigError {
    ConfigError::Value { field, found: format!("{found:?}"), expected: expected.to_owned() }
}

/// Maximum number of configured relays.
const RELAYS_MAX: usize = 16;

fn relays(addresses: &[SocketAddr]) -> Result<Vec<SocketAddr>, ConfigError> {
    if addresses.len() > RELAYS_MAX {
        return Err(invalid_value("relay", &addresses.len().to_string(), "at most 16 of them"));
    }
    match addresses.iter().find(|address| address.port() == 0 || address.ip().is_unspecified()) {
        Some(address) => {
            Err(invalid_value("relay", &address.to_string(), "an address and a port that can be dialled"))
        }
        None => Ok(addresses.to_vec()),
    }
}

fn load_step_ms(configured: Option<u32>) -> Result<u32, ConfigError> {
    let step = configured.unwrap_or(LOAD_STEP_MS_DEFAULT);
    if !is_load_step(step) {
        let expected = format!("a multiple of 60 from {} to {}", LOAD_STEP_MS.start(), LOAD_STEP_MS.end());
        return Err(invalid_value("load-step-ms", &step.to_string(), &expected));
    }
    Ok(step)
}

fn api(text: Option<&str>) -> Result<Option<SocketAddr>, ConfigError> {
    match text {
        None => Ok(Some(SocketAddr::from(([127, 0, 0, 1], 7402)))),
        Some("none") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| invalid_value("api", text, "HOST:PORT, or none")),
    }
}

fn accept_homes(texts: &[String]) -> Result<Option<Vec<ClusterName>>, ConfigError> {
    let names: Vec<&str> = texts.iter().flat_map(|text| text.split(',')).map(str::trim).collect();
    let cluster = |name: &&str| {
        let cluster = ClusterName::new(*name).ok().filter(|_| !["all", "none"].contains(name));
        cluster.ok_or_else(|| invalid_value("accept-homes", name, "all, none, or names of clusters"))
    };
    match names[..] {
        [] | ["all"] => Ok(None),
        ["none"] => Ok(Some(Vec::new())),
        _ => names.iter().map(cluster).collect::<Result<_, _>>().map(Some),
    }
}

fn parse_join(text: &str) -> Result<JoinToken, ConfigError> {
    text.trim().parse().map_err(|e| ConfigError::Value {
        field: "join",
        found: format!("{} characters ({e})", text.len()),
        expected: "a token made by `codeco token create`".into(),
    })
}

/// Parses labels. An entry from the file may hold several comma-separated labels, as a flag may.
fn labels(field: &'static str, texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    let mut all = Vec::new();
    for text in texts {
        match text.split(',').map(|part| pair(field, part)).collect::<Result<Vec<_>, _>>() {
            Ok(several) => all.extend(several),
            // Not every part is a pair, so the commas belong to the value of a single label.
            Err(_) => all.push(pair(field, text)?),
        }
    }
    Ok(all)
}

/// Parses the labels of the cluster. A wrong window is refused here, because it would hold back every update.
fn cluster_labels(texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    use codeco_protocol::api::{WINDOW_LABEL, Window};
    let all = labels("cluster-label", texts)?;
    for (_, value) in all.iter().filter(|(key, _)| key == WINDOW_LABEL) {
        value.parse::<Window>().map_err(|expected| invalid_value("cluster-label", value, &expected))?;
    }
    Ok(all)
}

fn pair(field: &'static str, text: &str) -> Result<(String, String), ConfigError> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err(invalid_value(field, text, "key=value")),
    }
}

/// Parses data sources. Their number is limited, and their names follow the syntax of label keys.
fn data_sources(texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    if texts.len() > HOST_ITEMS_MAX {
        return Err(invalid_value("data-source", &texts.len().to_string(), "at most 64 of them"));
    }
    let sources = texts.iter().map(|text| pair("data-source", text)).collect::<Result<Vec<_>, _>>()?;
    for (name, value) in &sources {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if name.len() > 63 || !name.chars().all(is_allowed) || value.len() > 200 {
            let expected =
                "name=value: a name of at most 63 letters, digits, - _ . and a value of at most 200 bytes";
            return Err(invalid_value("data-source", name, expected));
        }
    }
    Ok(sources)
}

fn level(field: &'static str, text: &str) -> Result<Level, ConfigError> {
    text.parse().map_err(|()| invalid_value(field, text, "None, Low, Medium, Good or High"))
}

fn bandwidth(field: &'static str, text: &str) -> Result<BitsPerSecond, ConfigError> {
    BitsPerSecond::parse_quantity(text)
        .map_err(|e| invalid_value(field, &e.found, "bit/s such as 100M or 1G"))
}

/// Parses a price into thousandths, exactly and without floating point.
fn cost(text: &str) -> Result<u64, ConfigError> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_digits = |text: &str| text.chars().all(|c| c.is_ascii_digit());
    let is_valid = !whole.is_empty()
        && whole.len() <= 9
        && fraction.len() <= 3
        && is_digits(whole)
        && is_digits(fraction);
    // Pad the fraction to three digits: `0.05` becomes `0050`.
    is_valid
        .then(|| format!("{whole}{fraction:0<3}").parse().ok())
        .flatten()
        .ok_or_else(|| invalid_value("cost", text, "a price with at most three decimals, such as 0.05"))
}

fn power(text: &str) -> Result<(MilliWatts, MilliWatts), ConfigError> {
    let watts = |part: &str| part.trim().parse::<u32>().ok().map(|w| MilliWatts(u64::from(w) * 1_000));
    text.split_once(',')
        .and_then(|(idle, full)| Some((watts(idle)?, watts(full)?)))
        .filter(|(idle, full)| idle <= full)
        .ok_or_else(|| invalid_value("power-watts", text, "two whole numbers, idle and full, such as 60,180"))
}

/// Total time for which the agent retries joining.
pub(super) const JOIN_DEADLINE: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hand_written_file_is_parsed_and_its_mistakes_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent.toml");
        let read = |text: &str| {
            // With a byte order mark and a CRLF, as Windows editors write them.
            std::fs::write(&path, format!("\u{feff}name = 'n'\r\n{text}")).unwrap();
            AgentOptions { config: Some(path.clone()), ..Default::default() }.layered()
        };
        let text =
            "cpu = 4\ncost = 0.05\nlog = 'debug'\nlink = '100m'\nlabels = ['zone = north', 'rack=2,row=7']";
        let options = read(text).unwrap();
        let config = options.resolve().unwrap();
        // The cost is in thousandths.
        assert_eq!((config.capacity.cpu, config.traits.cost), (MilliCpu(4_000), Some(50)));
        assert_eq!(options.log.as_deref(), Some("debug"));
        let labels = [("zone", "north"), ("rack", "2"), ("row", "7")];
        assert_eq!(config.labels, labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert_eq!(config.warnings, ["link: 100m is 1 bit/s: m is a thousandth; did you mean 100M?"]);
        assert_eq!(read("hub = ['hub.example:7300']").unwrap().hubs[0].to_string(), "hub.example:7300");
        let error = read("peer = ['node.example:7400']").unwrap_err().to_string();
        assert!(error.contains("names of hosts are not looked up"), "{error}");
    }

    #[test]
    fn flags_override_the_file_and_invalid_options_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent.toml");
        std::fs::write(&path, "name = \"from-file\"\ncpu = \"2\"\nlease-ms = 900\n").unwrap();
        let options =
            AgentOptions { config: Some(path.clone()), cpu: Some("500m".into()), ..Default::default() };
        let config = options.layered().unwrap().resolve().unwrap();
        assert_eq!(config.name.as_str(), "from-file");
        assert_eq!(config.capacity.cpu, MilliCpu(500));
        assert_eq!(config.lease.duration, Micros::from_millis(900));

        std::fs::write(&path, "nmae = \"x\"\n").unwrap();
        let error = options.layered().unwrap_err().to_string();
        assert!(error.contains("nmae") && error.contains("agent.toml"), "{error}");

        let declared = AgentOptions {
            security: Some("good".into()),
            cost: Some("0.05".into()),
            link: Some("1G".into()),
            ..Default::default()
        };
        let config = declared.resolve().unwrap();
        assert_eq!(config.traits.security, Some(Level::Good));
        assert_eq!(config.traits.compliance, None, "unknown, not none");
        // The cost is in thousandths.
        assert_eq!((config.traits.cost, config.traits.link), (Some(50), Some(BitsPerSecond(1_000_000_000))));
        for (bad, option) in [
            (AgentOptions { security: Some("best".into()), ..Default::default() }, "security"),
            (AgentOptions { cost: Some("1.2345".into()), ..Default::default() }, "cost"),
            (AgentOptions { uplink: Some("fast".into()), ..Default::default() }, "uplink"),
        ] {
            let error = bad.resolve().unwrap_err().to_string();
            assert!(error.contains(option), "{error}");
        }

        let bad = AgentOptions { cpu: Some("lots".into()), ..Default::default() };
        let error = bad.resolve().unwrap_err().to_string();
        assert!(error.contains("cpu") && error.contains("lots"), "{error}");
    }
}
