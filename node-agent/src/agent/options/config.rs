//! The agent's configuration: its options, validated and with their defaults.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_actors::mdm::features::ConfiguredLabels;
use codeco_actors::mdm::sources::SourceFolders;
use codeco_actors::pdlc::sampler::replay_problem;
use codeco_api::ApiNames;
use codeco_fabric::monitoring::{Access, RemoteWriteConfig, Server};
use codeco_fabric::process::{ConfigError, Hubs, fleet_name, in_family_of};
use codeco_fabric::traces::{Receiver, ReceiverFiles};
use codeco_learning::evaluator::Learning;
use codeco_membership::RingConfig;
use codeco_membership::sites::{NEIGHBOURS_DEFAULT, NEIGHBOURS_MAX};
use codeco_placement::lead::MOVES_PER_SECOND;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::api::{Quantity as _, milli_bandwidth_warning};
use codeco_protocol::demands::NodeTraits;
use codeco_protocol::ids::{ClusterName, NodeName};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BitsPerSecond, Bytes, Micros, MilliCpu, MilliWatts};
use codeco_transport::identity::JoinToken;

use super::values::{
    accept_homes, api, bandwidth, cluster_labels, cost, data_sources, invalid_value, labels, level,
    load_step_ms, node_port_addresses, node_ports, parse_join, power, relays, resources,
};
use super::{AgentOptions, ClosedSenders, RuntimeKind};
use crate::agent::carbon::CarbonSource;
use crate::agent::energy::EnergyConfig;
use crate::agent::host_size::host_size;
use crate::agent::ocm::OcmHub;
use crate::runtime::GuardOrigin;

/// Default limit on automatic rebalancing moves per cluster and hour.
const MOVES_PER_HOUR: u32 = 8;
/// Default interval between rebalancing checks, in milliseconds.
const REBALANCE_MS: u64 = 60_000;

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
    /// The names at which ordinary clients reach the API.
    pub api_names: ApiNames,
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
    /// The UDP address for other clusters, if it differs from `listen`.
    pub advertise: Option<SocketAddr>,
    /// True if members of other clusters cannot connect to this agent.
    pub dial_out_only: bool,
    /// The treatment of containers' output.
    pub logs: crate::guard::logs::LogSettings,
    /// Join token.
    pub join: Option<JoinToken>,
    /// Name of the Secret with the cluster's standing join token.
    pub standing_token_secret: Option<String>,
    /// Access to OCM's hub, for fetching a join token.
    pub ocm: Option<OcmHub>,
    /// True if this process is only the add-on's pre-delete hook.
    pub is_pre_delete_hook: bool,
    /// Runtime that runs the replicas.
    pub runtime: RuntimeKind,
    /// Kubeconfig of the `kubernetes` runtime.
    pub kubeconfig: String,
    /// Socket of the node's container runtime, used by the guard.
    pub cri_socket: Option<PathBuf>,
    /// The images of the runtime `containers`.
    pub images: crate::runtime::ImageSettings,
    /// The party that starts the guard of pods.
    pub guard_origin: GuardOrigin,
    /// The way to the kubelet, which measures pods.
    pub kubelet: crate::runtime::KubeletSettings,
    /// The pods by which a lead asks an autoscaler for nodes, if it does.
    pub placeholders: Option<crate::runtime::PlaceholderSettings>,
    /// Resources available to replicas.
    pub capacity: Resources,
    /// Labels of the node at the start, from which its power and its zone of the grid are taken.
    pub labels: Vec<(String, String)>,
    /// The labels in the options, and the file in which they may change.
    pub configured_labels: ConfiguredLabels,
    /// Data sources at this node.
    pub data_sources: Vec<(String, String)>,
    /// The folders in which the node finds its sources.
    pub source_folders: SourceFolders,
    /// Labels of the cluster.
    pub cluster_labels: Vec<(String, String)>,
    /// Power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// Configuration of energy measurement.
    pub energy: EnergyConfig,
    /// The server for the queries of scaled services.
    pub prometheus: Option<Server>,
    /// Source of the carbon intensity.
    pub carbon: Option<CarbonSource>,
    /// Name of the fleet, for labels of metrics.
    pub fleet: Option<String>,
    /// Configuration of remote write.
    pub remote_write: Option<RemoteWriteConfig>,
    /// The receiver of traces.
    pub traces: Option<Receiver>,
    /// Properties that the node declares: security, compliance, portability, cost and link capacity.
    pub traits: NodeTraits,
    /// Address of the agent's pod.
    pub pod_ip: Option<std::net::IpAddr>,
    /// Capacity of the cluster's uplink.
    pub uplink: Option<BitsPerSecond>,
    /// Treatment of datagrams from closed sockets.
    pub closed_senders: ClosedSenders,
    /// The ports that the node may open for exposed services.
    pub node_ports: Option<std::ops::RangeInclusive<u16>>,
    /// The addresses at which it opens them.
    pub node_port_addresses: Vec<std::net::IpAddr>,
    /// Addresses of the copies that have a network of their own.
    pub container_subnet: crate::runtime::Subnet,
    /// Folder of the CNI plugins, if it is none of the usual ones.
    pub cni_plugins: Option<PathBuf>,
    /// True if containers without a seccomp profile get the runtime's.
    pub seccomp_default: bool,
    /// PEM file with the authorities of the environment's proxy.
    pub proxy_ca: Option<PathBuf>,
    /// Lease timing.
    pub lease: LeaseConfig,
    /// The base of the timers that no `fence` copy relies on, if it is shorter than the lease.
    pub failover: Option<Micros>,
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
    /// The site's own setting of privacy.
    pub privacy: Option<codeco_fabric::privacy::Setting>,
    /// The group with which the cluster federates, if it does.
    pub federation_group: Option<String>,
    /// Length of one step of the load history, in milliseconds.
    pub load_step_ms: u32,
    /// Length of an hour in usage profiles, in milliseconds.
    pub usage_hour_ms: u32,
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

impl AgentConfig {
    /// Returns the folder that agent and guard share.
    pub(in crate::agent) fn guard_folder(&self) -> PathBuf {
        self.state.join("guard")
    }
}

impl AgentOptions {
    fn resolve_federation(&self) -> Result<Option<String>, ConfigError> {
        let group =
            self.federation_group.as_deref().unwrap_or(codeco_actors::pdlc::federation::GROUP_DEFAULT);
        if codeco_protocol::ids::ClusterName::new(group).is_err() {
            return Err(invalid_value("federation-group", group, "a name like that of a cluster"));
        }
        if self.federation_group.is_some() && !self.federate {
            return Err(invalid_value("federation-group", group, "none, unless --federate is given"));
        }
        if self.federate && self.learning == Some(Learning::Off) {
            return Err(invalid_value("learning", "off", "on or shadow, because --federate is given"));
        }
        Ok(self.federate.then(|| group.to_owned()))
    }

    fn api_names(&self) -> Result<ApiNames, ConfigError> {
        if !self.api_names.is_empty() && api(self.api.as_deref())?.is_none() {
            return Err(invalid_value("api", "none", "an address, because api-names is set"));
        }
        ApiNames::parse(&self.api_names)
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
        let failover_ms = self.failover_ms.unwrap_or(lease_ms);
        if !(200..=600_000).contains(&failover_ms) {
            return Err(invalid_value("failover-ms", &failover_ms.to_string(), "200 to 600000"));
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
        let state = self.state.clone().unwrap_or_else(|| super::STATE_DEFAULT.into());
        Ok(AgentConfig {
            source_folders: self.source_folders(&state)?,
            state,
            name,
            listen: in_family_of(self.pod_ip, self.listen.unwrap_or_else(|| ([0, 0, 0, 0], 7400).into())),
            http: in_family_of(self.pod_ip, self.http.unwrap_or_else(|| ([127, 0, 0, 1], 7401).into())),
            api: api(self.api.as_deref())?.map(|api| in_family_of(self.pod_ip, api)),
            api_advertise: self.api_advertise,
            api_names: self.api_names()?,
            restart_grace: Micros::from_millis(restart_grace_ms),
            accept_homes: accept_homes(self.accept_homes.as_deref())?,
            hubs: Hubs::new(&self.hubs),
            peers: self.peers.clone(),
            relays: relays(&self.relays)?,
            advertise: self.advertise.map(check_advertised).transpose()?,
            dial_out_only: self.dial_out_only,
            logs: super::logs::settings(self)?,
            // An emptied Secret or variable must not stop an agent that has already joined.
            join: self.join.as_deref().filter(|it| !it.trim().is_empty()).map(parse_join).transpose()?,
            runtime: self.runtime.unwrap_or(RuntimeKind::Process),
            kubeconfig: self.kubeconfig.clone().unwrap_or_else(|| "in-cluster".into()),
            cri_socket: self.cri_socket.clone(),
            images: super::images::settings(self)?,
            guard_origin: if self.external_guard { GuardOrigin::External } else { GuardOrigin::Agent },
            standing_token_secret: self.standing_token_secret.clone().filter(|name| !name.is_empty()),
            kubelet: crate::runtime::KubeletSettings { address: self.kubelet, ca: self.kubelet_ca.clone() },
            placeholders: self.placeholders()?,
            capacity: self.capacity()?,
            labels: labels("label", &self.labels)?,
            configured_labels: super::labels::configured(self)?,
            data_sources: data_sources(&self.data_sources)?,
            cluster_labels: cluster_labels(&self.cluster_labels)?,
            power: self.power_watts.as_deref().map(power).transpose()?,
            energy: self.energy()?,
            prometheus: self.server("prometheus", self.prometheus.as_deref())?,
            carbon: CarbonSource::of(self, self.server("prometheus", self.prometheus.as_deref())?)?,
            fleet: fleet_name(self.fleet.as_deref())?,
            remote_write: self.remote_write()?,
            traces: self.traces()?,
            ocm: self.ocm()?,
            is_pre_delete_hook: self.pre_delete,
            traits: self.traits()?,
            pod_ip: self.pod_ip,
            uplink: self.uplink.as_deref().map(|text| bandwidth("uplink", text)).transpose()?,
            // Clocks may drift by 10,000 parts per million, which is 1%.
            lease: LeaseConfig { duration, drift_ppm: 10_000, margin },
            failover: (failover_ms < lease_ms).then(|| Micros::from_millis(failover_ms)),
            moves_per_second,
            moves_per_hour,
            neighbours,
            rebalance_every: Micros::from_millis(rebalance_ms),
            closed_senders: self.closed_senders.unwrap_or_default(),
            node_ports: node_ports(self.node_ports.as_deref())?,
            node_port_addresses: node_port_addresses(&self.node_port_addresses, self.listen)?,
            container_subnet: super::values::container_subnet(self.container_subnet.as_deref())?,
            cni_plugins: self.cni_plugins.clone(),
            seccomp_default: self.seccomp_default,
            proxy_ca: self.proxy_ca.clone(),
            stop_workloads_on_exit: self.stop_workloads_on_exit,
            membership: self.profile.unwrap_or_default().config(),
            learning: self.learning.unwrap_or_default(),
            privacy: self.privacy,
            federation_group: self.resolve_federation()?,
            load_step_ms: load_step_ms(self.load_step_ms)?,
            usage_hour_ms: codeco_fabric::process::usage_hour_ms(self.usage_hour_ms)?,
            warnings: self.warnings(load_replay.as_deref()),
            load_replay,
            faults: self.faults,
            wall_clock_off_by,
        })
    }

    /// Returns warnings about likely mistakes: `m` (milli) where `M` was meant, an unusable load trace, and an
    /// empty list of homes.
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
        // Up to 0.2.0 an empty list meant all, and `--print-config` wrote one.
        let homes = self.accept_homes.as_ref().filter(|clusters| clusters.is_empty());
        let homes = homes.map(|_| "accept-homes: an empty list means none; write none or all".to_owned());
        let portability = self.portability.as_ref().map(|_| {
            "portability: the level decides nothing; `codeco describe app/NAME` computes that of each service".to_owned()
        });
        let of_values = rates.chain(memory).chain(replay).chain(homes).chain(portability);
        of_values.chain(super::labels::slips(self)).chain(self.path_warnings.clone()).collect()
    }

    /// Returns the folders of sources. They are absolute, because copies get paths under them.
    fn source_folders(&self, state: &Path) -> Result<SourceFolders, ConfigError> {
        let folder = |option, configured: &Option<PathBuf>, default: PathBuf| {
            let path = configured.clone().unwrap_or(default);
            std::path::absolute(&path)
                .map_err(|_| invalid_value(option, &path.to_string_lossy(), "a directory"))
        };
        Ok(SourceFolders {
            sysfs: folder("sysfs-root", &self.sysfs_root, "/sys".into())?,
            dev: folder("dev-root", &self.dev_root, "/dev".into())?,
            features: folder("features-dir", &self.features_dir, state.join("features.d"))?,
            credentials: folder(
                "source-credentials",
                &self.source_credentials,
                state.join("source-credentials"),
            )?,
        })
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
        let access = Access {
            ca: self.prometheus_ca.clone(),
            token: self.prometheus_token_file.clone(),
            basic: self.prometheus_basic_auth_file.clone(),
            headers: self.prometheus_headers_file.clone(),
        };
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

    fn traces(&self) -> Result<Option<Receiver>, ConfigError> {
        let files = ReceiverFiles { ca: self.otlp_ca.clone(), headers: self.otlp_headers_file.clone() };
        Receiver::new(self.otlp_endpoint.as_deref(), files)
    }

    fn ocm(&self) -> Result<Option<OcmHub>, ConfigError> {
        let Some(kubeconfig) = &self.ocm_kubeconfig else { return Ok(None) };
        let cluster = self.ocm_cluster.clone().unwrap_or_default();
        ClusterName::new(&cluster)
            .map_err(|_| invalid_value("ocm-cluster", &cluster, "the name of the ManagedCluster"))?;
        Ok(Some(OcmHub { kubeconfig: kubeconfig.clone(), cluster, proxy_ca: self.proxy_ca.clone() }))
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

    fn placeholders(&self) -> Result<Option<crate::runtime::PlaceholderSettings>, ConfigError> {
        let node_labels = labels("placeholder-nodes", &self.placeholder_nodes)?;
        let Some(class) = &self.placeholder_class else { return Ok(None) };
        if !class.split('.').all(|part| codeco_protocol::ids::ServiceName::new(part).is_ok()) {
            return Err(invalid_value("placeholder-class", class, "the name of a PriorityClass"));
        }
        Ok(Some(crate::runtime::PlaceholderSettings { class: class.clone(), node_labels }))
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
        if let Some(first) = self.resources.first().filter(|_| self.runtime == Some(RuntimeKind::Kubernetes))
        {
            let expected = "none with --runtime kubernetes: a device plugin gives them to the Node";
            return Err(invalid_value("resource", first, expected));
        }
        Ok(Resources { cpu, memory, extended: resources(&self.resources)? })
    }
}

fn check_advertised(address: SocketAddr) -> Result<SocketAddr, ConfigError> {
    if address.ip().is_unspecified() || address.port() == 0 {
        return Err(invalid_value(
            "advertise",
            &address.to_string(),
            "an address and port that other clusters can dial",
        ));
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use codeco_protocol::demands::Level;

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
        assert!(read("placeholder-class = 'Low class'").unwrap().resolve().is_err());
        assert_eq!(read("hub = ['hub.example:7300']").unwrap().hubs[0].to_string(), "hub.example:7300");
        let error = read("peer = ['node.example:7400']").unwrap_err().to_string();
        assert!(error.contains("names of hosts are not looked up"), "{error}");
    }

    #[test]
    fn exposed_ports_keep_to_a_range_and_to_addresses_that_do_not_overlap() {
        assert_eq!(node_ports(None).unwrap(), Some(30_000..=32_767));
        assert_eq!(node_ports(Some("none")).unwrap(), None);
        for wrong in ["", "80", "0-80", "90-80", "1-65536"] {
            assert!(node_ports(Some(wrong)).is_err(), "{wrong}");
        }
        let read = |texts: &[&str]| {
            let given: Vec<_> = texts.iter().map(|text| text.parse().unwrap()).collect();
            node_port_addresses(&given, "192.0.2.1:7400".parse().ok()).ok().map(|all| format!("{all:?}"))
        };
        assert_eq!(read(&[]).unwrap(), "[192.0.2.1]");
        assert_eq!([read(&["::", "192.0.2.1"]), read(&["::1", "::1"])], [None, None]);
    }

    #[test]
    fn empty_list_of_accepted_homes_accepts_none() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            let options = AgentOptions { config: Some(file.path().to_owned()), ..Default::default() };
            options.layered().unwrap().resolve().unwrap()
        };
        assert_eq!(read("").accept_homes, None);
        assert_eq!(read("accept-homes = ['all']").accept_homes, None);
        let empty = read("accept-homes = []");
        assert_eq!(empty.accept_homes, Some(Vec::new()));
        assert!(empty.warnings[0].starts_with("accept-homes"), "{:?}", empty.warnings);
    }

    #[test]
    fn extended_resources_join_the_capacity_except_on_kubernetes() {
        let resolve = |text: &str, runtime| {
            AgentOptions { resources: vec![text.to_owned()], runtime, ..Default::default() }.resolve()
        };
        let capacity = resolve("nvidia.com/gpu = 2,a.io/tpu=0", None).unwrap().capacity;
        assert_eq!(capacity.extended.into_iter().collect::<Vec<_>>(), [("nvidia.com/gpu".to_owned(), 2)]);
        for (text, runtime) in
            [("pods=2", None), ("a.io/b=many", None), ("a.io/b=1", Some(RuntimeKind::Kubernetes))]
        {
            assert!(resolve(text, runtime).unwrap_err().to_string().contains("resource"), "{text}");
        }
    }

    #[test]
    fn failover_time_counts_only_below_the_lease() {
        let resolve = |failover_ms| {
            AgentOptions { lease_ms: Some(30_000), failover_ms, ..Default::default() }.resolve()
        };
        assert_eq!(resolve(Some(5_000)).unwrap().failover, Some(Micros::from_secs(5)));
        for failover_ms in [None, Some(30_000), Some(40_000)] {
            assert_eq!(resolve(failover_ms).unwrap().failover, None);
        }
        assert!(resolve(Some(1)).unwrap_err().to_string().contains("failover-ms"));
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
            (AgentOptions { api_names: vec!["node:7402".into()], ..Default::default() }, "api-names"),
            (
                AgentOptions { container_subnet: Some("10.0.0.1/8".into()), ..Default::default() },
                "container-subnet",
            ),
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
