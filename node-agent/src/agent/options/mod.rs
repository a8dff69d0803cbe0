//! Options of the agent: one struct for flags, environment, file and `--print-config`. `config` validates them, with
//! the parsers in `values`; `labels` reads those of the file again.

mod config;
mod images;
mod labels;
mod logs;
mod values;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use codeco_fabric::process::{
    ConfigError, HubAddress, LogFormat, MembershipProfile, addresses, load_file, parse_address, parse_listen,
    path_warnings, resolve_options, text_or_number,
};
use codeco_learning::evaluator::Learning;
use codeco_protocol::span;
use serde::{Deserialize, Serialize};

pub use config::AgentConfig;

/// The state folder without `--state`.
pub const STATE_DEFAULT: &str = "/var/lib/codeco/agent";
/// Total time for which the agent retries joining.
pub(super) const JOIN_DEADLINE: Duration = Duration::from_secs(30);

/// The runtime that runs replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    /// Simulate replicas without starting anything.
    Simulated,
    /// Run each container's command as a process on this machine.
    Process,
    /// Run each container's image on this machine, with containerd and runc.
    Containers,
    /// Run replicas as Kubernetes pods, on the node that has this agent's name.
    Kubernetes,
}

/// The fate of a datagram whose socket was closed before the agent could find its owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum ClosedSenders {
    /// Drop and count it.
    #[default]
    Refuse,
    /// Take it for one of the channel's sender.
    Deliver,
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
    /// UDP address at which other clusters reach this agent, such as a host port or a forwarded port. It overrides
    /// --dial-out-only. The agent's own cluster keeps using --listen [default: that of --listen].
    #[arg(long, env = "CODECO_ADVERTISE", value_parser = parse_listen, value_name = "ADDRESS")]
    pub advertise: Option<SocketAddr>,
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
    /// Host names and addresses at which curl and other ordinary clients reach the API. They get a certificate for
    /// these, whose authority `codeco ca api` prints [default: none].
    #[arg(long = "api-name", env = "CODECO_API_NAMES", value_delimiter = ',', value_name = "NAME")]
    #[serde(alias = "api-name")]
    pub api_names: Vec<String>,
    /// Other clusters whose nodes may place applications in this one: `all`, `none`, or their names. Hubs and
    /// this cluster's own nodes always may. An empty list is `none`. Used while this node is the leader
    /// [default: all].
    #[arg(long, env = "CODECO_ACCEPT_HOMES", value_delimiter = ',', value_name = "CLUSTERS")]
    pub accept_homes: Option<Vec<String>>,
    /// UDP addresses of the hubs, as HOST:PORT. A name is looked up again whenever its hub does not answer.
    #[arg(long = "hub", env = "CODECO_HUBS", value_delimiter = ',')]
    #[serde(alias = "hub")]
    pub hubs: Vec<HubAddress>,
    /// UDP addresses of other agents in this cluster, used when no hub is reachable.
    #[arg(long = "peer", env = "CODECO_PEERS", value_delimiter = ',', value_parser = parse_address)]
    #[serde(alias = "peer", deserialize_with = "addresses")]
    pub peers: Vec<SocketAddr>,
    /// UDP addresses of hubs or leaders that relay traffic to members this agent cannot connect to directly.
    /// They are tried before the agent's own hubs and leader.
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
    /// Secret in the agent's namespace in which the leader keeps a fresh join token, and from which a new node takes
    /// it. For the `kubernetes` runtime [default: none].
    #[arg(long, env = "CODECO_STANDING_TOKEN_SECRET", value_name = "NAME")]
    pub standing_token_secret: Option<String>,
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
    /// Socket of the containerd that keeps the images of the runtime `containers`
    /// [default: /run/containerd/containerd.sock].
    #[arg(long, env = "CODECO_CONTAINERD_SOCKET", value_name = "FILE")]
    pub containerd_socket: Option<PathBuf>,
    /// Unused images are removed once their disk is fuller than this, in per cent [default: 85].
    #[arg(long, env = "CODECO_IMAGE_DISK_HIGH", value_name = "PERCENT")]
    pub image_disk_high: Option<u8>,
    /// Unused images are removed until their disk is no fuller than this, in per cent. Spare images for failovers are
    /// pulled only below it [default: 5 less than --image-disk-high].
    #[arg(long, env = "CODECO_IMAGE_DISK_LOW", value_name = "PERCENT")]
    pub image_disk_low: Option<u8>,
    /// Time for which an image stays after its last use, however full its disk is, such as 90s or 1h [default: 2m].
    #[arg(long, env = "CODECO_IMAGE_KEEP", value_name = "TIME", value_parser = span::seconds::<u64>)]
    #[serde(deserialize_with = "span::seconds_in_file")]
    pub image_keep: Option<u64>,
    /// Declare that another party runs the guard of pods, as the chart does. The agent then starts none, and needs
    /// no --cri-socket.
    #[arg(long, env = "CODECO_EXTERNAL_GUARD")]
    pub external_guard: bool,
    /// Address of this node's kubelet, such as 127.0.0.1:10250. The `kubernetes` runtime reads the use of pods
    /// there [default: in a pod, the address that its Node reports; otherwise none].
    #[arg(long, env = "CODECO_KUBELET", value_name = "ADDRESS")]
    pub kubelet: Option<SocketAddr>,
    /// PEM file with the authorities of the kubelet's certificate. Without it, the kubelet gets only a token of the
    /// service account codeco-node-agent-metrics; without that, it needs a certificate from the cluster's authority
    /// before it sees the agent's token.
    #[arg(long, env = "CODECO_KUBELET_CA", value_name = "FILE")]
    pub kubelet_ca: Option<PathBuf>,
    /// Priority class of placeholder pods. With it, a leader keeps such a pod in its own namespace for each replica
    /// that waits for capacity, so that the cluster's autoscaler adds a node [default: none, and no placeholders].
    #[arg(long, env = "CODECO_PLACEHOLDER_CLASS", value_name = "NAME")]
    pub placeholder_class: Option<String>,
    /// Labels of the nodes that get agents, as key=value. Placeholder pods ask for such nodes.
    #[arg(long, env = "CODECO_PLACEHOLDER_NODES", value_delimiter = ',')]
    pub placeholder_nodes: Vec<String>,
    /// CPU available to replicas, such as 4 or 500m [default: all CPUs of the machine].
    #[arg(long, env = "CODECO_CPU")]
    #[serde(deserialize_with = "text_or_number")]
    pub cpu: Option<String>,
    /// Memory available to replicas, such as 8Gi [default: all memory of the machine, or the limit of the agent's
    /// cgroup].
    #[arg(long, env = "CODECO_MEMORY")]
    #[serde(deserialize_with = "text_or_number")]
    pub memory: Option<String>,
    /// Extended resources available to replicas, as name=count, such as nvidia.com/gpu=2. They are only counted.
    /// Not for the `kubernetes` runtime, which reads them from its Node.
    #[arg(long = "resource", env = "CODECO_RESOURCES", value_delimiter = ',', value_name = "RESOURCES")]
    #[serde(alias = "resource")]
    pub resources: Vec<String>,
    /// Labels of this node, as key=value. Those in the configuration file are read again when it changes.
    #[arg(long = "label", env = "CODECO_LABELS", value_delimiter = ',')]
    #[serde(alias = "label")]
    pub labels: Vec<String>,
    /// The configuration file, if it decides on the labels.
    #[arg(skip)]
    #[serde(skip)]
    pub label_file: Option<PathBuf>,
    /// Data sources available at this node, as name=value, such as camera-1=rtsp://10.0.0.9/1. The node gets
    /// the label `data-source/camera-1`.
    #[arg(long = "data-source", env = "CODECO_DATA_SOURCES", value_delimiter = ',')]
    #[serde(alias = "data-source")]
    pub data_sources: Vec<String>,
    /// Root of sysfs, in which source classes find devices [default: /sys].
    #[arg(long, env = "CODECO_SYSFS_ROOT", value_name = "FOLDER")]
    pub sysfs_root: Option<PathBuf>,
    /// Directory of the device files. A copy gets no device outside it [default: /dev].
    #[arg(long, env = "CODECO_DEV_ROOT", value_name = "FOLDER")]
    pub dev_root: Option<PathBuf>,
    /// Directory in which other programs describe this node: `*.json` files list sources, and all others are
    /// feature files of Node Feature Discovery, which give labels [default: features.d in --state].
    #[arg(long, env = "CODECO_FEATURES_DIR", value_name = "FOLDER")]
    pub features_dir: Option<PathBuf>,
    /// Directory with a directory for each `credentials` that a source class names [default:
    /// source-credentials in --state].
    #[arg(long, env = "CODECO_SOURCE_CREDENTIALS", value_name = "FOLDER")]
    pub source_credentials: Option<PathBuf>,
    /// Labels of the cluster, as key=value. Used while this node is the leader.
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
    #[arg(long, env = "CODECO_ENERGY_MS", value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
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
    /// Column of that table with the intensity: its name, a part of it, or its number [default: by the header].
    #[arg(long, env = "CODECO_CARBON_COLUMN", value_name = "COLUMN")]
    pub carbon_column: Option<String>,
    /// Column of that table with the time, named in the same way [default: by the header].
    #[arg(long, env = "CODECO_CARBON_TIME_COLUMN", value_name = "COLUMN")]
    pub carbon_time_column: Option<String>,
    /// Unit of that table, such as g/kWh or lb/MWh [default: by the header, else g/kWh with a warning].
    #[arg(long, env = "CODECO_CARBON_UNIT", value_name = "UNIT")]
    pub carbon_unit: Option<String>,
    /// Time zone of that table if it names none, such as Europe/Berlin [default: UTC with a warning].
    #[arg(long, env = "CODECO_CARBON_TIME_ZONE", value_name = "ZONE")]
    pub carbon_time_zone: Option<String>,
    /// Order of that table's dates such as 05/11/2026: day-first or month-first [default: the one that fits].
    #[arg(long, env = "CODECO_CARBON_DATE_ORDER", value_name = "ORDER")]
    pub carbon_date_order: Option<String>,
    /// Query of --prometheus that gives one series: the carbon intensity in g/kWh [default: none].
    #[arg(long, env = "CODECO_CARBON_QUERY", value_name = "QUERY")]
    pub carbon_query: Option<String>,
    /// URL of a Prometheus or Thanos Query, for --carbon-query and the queries of scaled services [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS", value_name = "URL")]
    pub prometheus: Option<String>,
    /// PEM file with the authorities of --prometheus and --remote-write [default: the system's].
    #[arg(long, env = "CODECO_PROMETHEUS_CA", value_name = "FILE")]
    pub prometheus_ca: Option<PathBuf>,
    /// File with a bearer token for --prometheus and --remote-write [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_TOKEN_FILE", value_name = "FILE")]
    pub prometheus_token_file: Option<PathBuf>,
    /// File with `USER:PASSWORD` for --prometheus and --remote-write, in place of a token [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_BASIC_AUTH_FILE", value_name = "FILE")]
    pub prometheus_basic_auth_file: Option<PathBuf>,
    /// File with headers for --prometheus and --remote-write, one `NAME: VALUE` a line, such as that of a
    /// tenant [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_HEADERS_FILE", value_name = "FILE")]
    pub prometheus_headers_file: Option<PathBuf>,
    /// PEM file with the authorities of the proxy in `HTTPS_PROXY`, for all calls through it [default: none].
    // The variable is the one that OCM sets for a `caBundle` (pkg/addon/templateagent/decorator.go).
    #[arg(long, env = "CA_BUNDLE_FILE_PATH", value_name = "FILE")]
    pub proxy_ca: Option<PathBuf>,
    /// Name of the fleet. With it, all metrics get the labels `fleet` and `cluster` [default: none].
    #[arg(long, env = "CODECO_FLEET", value_name = "NAME")]
    pub fleet: Option<String>,
    /// URL to which the leader sends its cluster's samples, also days late, such as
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
    /// Seconds between two samples, 10 to 3600. Above 300, graphs have holes unless their queries look back
    /// further [default: 60].
    #[arg(long, env = "CODECO_REMOTE_WRITE_SECONDS", value_name = "SECONDS", value_parser = span::seconds::<u64>)]
    #[serde(deserialize_with = "span::seconds_in_file")]
    pub remote_write_seconds: Option<u64>,
    /// Bytes a second that the whole cluster may send [default: 1000].
    #[arg(long, env = "CODECO_REMOTE_WRITE_RATE", value_name = "BYTES")]
    pub remote_write_rate: Option<u64>,
    /// Milliseconds between two looks at the wall clock, for tests that make it jump.
    #[arg(long, hide = true, value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub remote_write_poll_ms: Option<u64>,
    /// URL of a receiver of OTLP/HTTP, such as http://collector:4318, to which this member sends its part of each
    /// placement's trace [default: none].
    #[arg(long, env = "CODECO_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// File with headers for --otlp-endpoint, one `NAME: VALUE` a line [default: none].
    #[arg(long, env = "CODECO_OTLP_HEADERS_FILE", value_name = "FILE")]
    pub otlp_headers_file: Option<PathBuf>,
    /// PEM file with the authorities of --otlp-endpoint [default: the system's].
    #[arg(long, env = "CODECO_OTLP_CA", value_name = "FILE")]
    pub otlp_ca: Option<PathBuf>,
    /// Security level of this node: None, Low, Medium, Good or High [default: not declared].
    #[arg(long, env = "CODECO_SECURITY")]
    pub security: Option<String>,
    /// Compliance level of this node: None, Low, Medium, Good or High [default: not declared].
    #[arg(long, env = "CODECO_COMPLIANCE")]
    pub compliance: Option<String>,
    /// A level that is only shown as a fact of this node: None, Low, Medium, Good or High. `codeco describe`
    /// computes the portability of services [default: not declared].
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
    /// Maximum size of each container's log on the disk, from 64Ki to 256Mi. At least the newer half is always kept.
    /// The logs of pods are the kubelet's [default: 4Mi].
    #[arg(long, env = "CODECO_LOG_SIZE", value_name = "BYTES")]
    #[serde(deserialize_with = "text_or_number")]
    pub log_size: Option<String>,
    /// Send each line of the containers' output to journald too. Not for the `kubernetes` runtime.
    #[arg(long, env = "CODECO_LOG_TO_JOURNALD")]
    pub log_to_journald: bool,
    /// Socket of journald [default: /run/systemd/journal/socket].
    #[arg(long, env = "CODECO_JOURNALD_SOCKET", value_name = "FILE")]
    pub journald_socket: Option<PathBuf>,
    /// Treatment of a datagram for a channel whose socket is closed before the agent has seen its owner, where
    /// nftables does not note callers. With `deliver`, any program of this machine can then send such datagrams,
    /// but gets no answer. For the `process` runtime [default: refuse].
    #[arg(long, env = "CODECO_CLOSED_SENDERS")]
    pub closed_senders: Option<ClosedSenders>,
    /// Ports that this node may open for exposed services, as FIRST-LAST, or `none`. For the runtimes `process` and
    /// `containers` [default: 30000-32767].
    #[arg(long, env = "CODECO_NODE_PORTS", value_name = "RANGE")]
    pub node_ports: Option<String>,
    /// IP addresses at which it opens them [default: that of --listen].
    #[arg(long, env = "CODECO_NODE_PORT_ADDRESSES", value_delimiter = ',', value_name = "ADDRESSES")]
    pub node_port_addresses: Vec<IpAddr>,
    /// Addresses for the copies of the `containers` runtime. They are used only inside this node, so all nodes may
    /// have the same. Containers cannot reach other machines in this range [default: 10.227.128.0/20].
    #[arg(long, env = "CODECO_CONTAINER_SUBNET")]
    pub container_subnet: Option<String>,
    /// Folder of the CNI plugins ptp, host-local and portmap, for the `containers` runtime [default: /usr/lib/cni,
    /// /usr/libexec/cni or /opt/cni/bin].
    #[arg(long, env = "CODECO_CNI_PLUGINS")]
    pub cni_plugins: Option<PathBuf>,
    /// Give containers without a `seccompProfile` the profile `RuntimeDefault`. For the `containers` runtime; `codeco
    /// setup` turns it on for new nodes.
    #[arg(long, env = "CODECO_SECCOMP_DEFAULT")]
    pub seccomp_default: bool,
    /// Duration of a node lease, in milliseconds. If a node and its leader differ, the shorter value applies
    /// [default: 2000].
    #[arg(long, env = "CODECO_LEASE_MS", value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub lease_ms: Option<u64>,
    /// Time in milliseconds in place of the lease for all that needs no lease: the failover of `autonomous`
    /// replicas, and elections. A value above the lease counts as the lease [default: the lease].
    #[arg(long, env = "CODECO_FAILOVER_MS", value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub failover_ms: Option<u64>,
    /// Time in milliseconds for which a node's replicas stay where they are after its agent has shut down cleanly,
    /// as for an update. Used while this node is the leader [default: 0, no longer than after a crash].
    #[arg(long, env = "CODECO_RESTART_GRACE_MS", value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub restart_grace_ms: Option<u64>,
    /// Maximum number of replicas from lost nodes to reschedule per second. Used while this node is the leader
    /// [default: 1000].
    #[arg(long, env = "CODECO_MOVES_PER_SECOND")]
    pub moves_per_second: Option<u64>,
    /// Maximum number of replicas per hour that the cluster moves automatically, without downtime, to improve
    /// placement. With 0, only `codeco rebalance` makes such moves. Used while this node is the leader
    /// [default: 8].
    #[arg(long, env = "CODECO_MOVES_PER_HOUR")]
    pub moves_per_hour: Option<u32>,
    /// Interval between checks for poorly placed replicas, in milliseconds [default: 60000].
    #[arg(long, env = "CODECO_REBALANCE_MS", value_parser = span::millis::<u64>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub rebalance_ms: Option<u64>,
    /// Stop all replicas when the agent shuts down gracefully, instead of leaving them running under the
    /// guard.
    #[arg(long, env = "CODECO_STOP_WORKLOADS_ON_EXIT")]
    pub stop_workloads_on_exit: bool,
    /// Failure detection profile: `lan` detects failures quickly, `metered` uses little bandwidth. Must be
    /// the same on all members of a cluster [default: lan].
    #[arg(long, env = "CODECO_PROFILE")]
    pub profile: Option<MembershipProfile>,
    /// Number of other clusters to which this node stays connected while it is the leader or a home. It also
    /// connects to those that its applications need [default: 8].
    #[arg(long, env = "CODECO_NEIGHBOURS")]
    pub neighbours: Option<usize>,
    /// Learning mode: `off` measures and learns nothing, and `shadow` makes usage profiles and forecasts without
    /// deciding by them [default: on].
    #[arg(long, env = "CODECO_LEARNING")]
    pub learning: Option<Learning>,
    /// `private` keeps the cluster's load, energy and use inside it, whatever the fleet's rules say. One agent with it
    /// is enough: the others take it over, until all have `open` [default: as the cluster's other agents].
    #[arg(long, env = "CODECO_PRIVACY")]
    pub privacy: Option<codeco_fabric::privacy::Setting>,
    /// While this node is the leader, train the load model together with other sites, whose updates are masked. Use
    /// the same on all nodes of a cluster.
    #[arg(long, env = "CODECO_FEDERATE")]
    pub federate: bool,
    /// The group of clusters with which this one federates. Each group has a model of its own [default: fleet].
    #[arg(long, env = "CODECO_FEDERATION_GROUP", value_name = "NAME")]
    pub federation_group: Option<String>,
    /// Length of one step of the load history, in milliseconds. Must be a multiple of 60 and the same on all
    /// members [default: 300000].
    #[arg(long, env = "CODECO_LOAD_STEP_MS", value_parser = span::millis::<u32>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub load_step_ms: Option<u32>,
    /// Length of an hour in usage profiles and for scalers, in milliseconds. A shorter one runs the fleet in time-lapse. Must be
    /// the same on all members [default: 3600000].
    #[arg(long, env = "CODECO_USAGE_HOUR_MS", value_parser = span::millis::<u32>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub usage_hour_ms: Option<u32>,
    /// Directory of load traces to replay, for simulated nodes. The file named after this node has one line
    /// per step with its CPU and memory utilization, such as `0.25 0.5` [default: measure the machine's
    /// load].
    #[arg(long, env = "CODECO_LOAD_REPLAY")]
    pub load_replay: Option<PathBuf>,
    /// Warnings about the paths in the configuration file.
    #[arg(skip)]
    #[serde(skip)]
    pub path_warnings: Vec<String>,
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
        merged.path_warnings = path_warnings(&merged, self.config.as_deref());
        merged.pre_delete = self.pre_delete;
        merged.label_file = self.config.clone().filter(|_| self.labels.is_empty());
        Ok(merged)
    }
}
