//! Options of the hub: one struct for flags, environment, file and `--print-config`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use codeco_actors::acm::shared_network::NodeNetwork;
use codeco_actors::pdlc::usage::PastUsage;
use codeco_api::ApiNames;
use codeco_fabric::monitoring::{Access, Server};
use codeco_fabric::process::{
    ConfigError, LogFormat, MembershipProfile, fleet_name, in_family_of, load_file, path_warnings,
    resolve_options, usage_hour_ms,
};
use codeco_fabric::registry::{PinImages, Registries};
use codeco_fabric::traces::{Receiver, ReceiverFiles};
use codeco_learning::evaluator::Learning;
use codeco_learning::{LOAD_STEP_MS, LOAD_STEP_MS_DEFAULT, is_load_step};
use codeco_membership::RingConfig;
use codeco_protocol::api::Quantity as _;
use codeco_protocol::ids::{HubName, Namespace};
use codeco_protocol::span;
use codeco_protocol::units::BitsPerSecond;
use codeco_transport::identity::TrustDomain;
use serde::{Deserialize, Serialize};

/// Options of the hub. Flags override environment variables, which override the file.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct HubOptions {
    /// TOML file with any of these options.
    #[arg(long, env = "CODECO_HUB_CONFIG")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Print the effective configuration and exit.
    #[arg(long)]
    #[serde(skip)]
    pub print_config: bool,
    /// Print the first administrator's API credentials and exit. The output is secret; pipe it to
    /// `codeco context import -`.
    #[arg(long)]
    #[serde(skip)]
    pub print_access: bool,
    /// Print the certificate authority with its private key and exit, for --ca-from of a second hub.
    #[arg(long)]
    #[serde(skip)]
    pub print_authority: bool,
    /// Folder for the hub's persistent state [default: /var/lib/codeco/hub].
    #[arg(long, env = "CODECO_STATE")]
    pub state: Option<PathBuf>,
    /// Folder of the certificate authority, which can be kept separate from the hub's state [default:
    /// STATE/ca].
    #[arg(long, env = "CODECO_CA")]
    pub ca: Option<PathBuf>,
    /// File with the output of another hub's --print-authority. Read at the first start, instead of founding a fleet
    /// [default: none].
    #[arg(long, env = "CODECO_CA_FROM", value_name = "FILE")]
    pub ca_from: Option<PathBuf>,
    /// Name of this hub [default: the host's name].
    #[arg(long, env = "CODECO_HUB_NAME")]
    pub name: Option<String>,
    /// UDP address to listen on [default: 0.0.0.0:7300].
    #[arg(long, env = "CODECO_LISTEN")]
    pub listen: Option<SocketAddr>,
    /// TCP address of the API, always TLS [default: 127.0.0.1:7443].
    #[arg(long, env = "CODECO_API")]
    pub api: Option<SocketAddr>,
    /// Host names and addresses at which curl and other ordinary clients reach the API. They get a certificate for
    /// these, whose authority `codeco ca api` prints [default: none].
    #[arg(long = "api-name", env = "CODECO_API_NAMES", value_delimiter = ',', value_name = "NAME")]
    #[serde(alias = "api-name")]
    pub api_names: Vec<String>,
    /// TCP address of /healthz, /readyz and /metrics [default: 127.0.0.1:7301].
    #[arg(long, env = "CODECO_HTTP")]
    pub http: Option<SocketAddr>,
    /// Address of this hub's pod. If it is an IPv6 address, `0.0.0.0` in the three addresses above stands for
    /// `[::]` [default: none].
    #[arg(long, env = "CODECO_POD_IP", value_name = "IP")]
    pub pod_ip: Option<std::net::IpAddr>,
    /// File with the secret of the client that `signIn` in the fleet's rules names, if it has one. The hub then
    /// runs the device flow for those who sign in, and the secret stays here [default: none].
    #[arg(long, env = "CODECO_SIGN_IN_SECRET_FILE", value_name = "FILE")]
    pub sign_in_secret_file: Option<PathBuf>,
    /// Name of the trust domain; only used when the authority is created [default: codeco.local].
    #[arg(long, env = "CODECO_TRUST_DOMAIN")]
    pub trust_domain: Option<String>,
    /// Lifetime of certificates, in hours [default: 24].
    #[arg(long, env = "CODECO_CERTIFICATE_HOURS", value_parser = span::hours::<u64>)]
    #[serde(deserialize_with = "span::hours_in_file")]
    pub certificate_hours: Option<u64>,
    /// Lifetime of the standing join tokens that leaders get for their clusters, in hours; 0 refuses them
    /// [default: 24].
    #[arg(long, env = "CODECO_STANDING_TOKEN_HOURS", value_parser = span::hours::<u64>)]
    #[serde(deserialize_with = "span::hours_in_file")]
    pub standing_token_hours: Option<u64>,
    /// Lifetime of certificates in seconds, for drills; overrides --certificate-hours.
    #[arg(long, env = "CODECO_CERTIFICATE_SECONDS", value_parser = span::seconds::<u64>)]
    #[serde(deserialize_with = "span::seconds_in_file")]
    pub certificate_seconds: Option<u64>,
    /// Number of days for which the leader of a cluster may certify its own nodes without contact to a hub
    /// [default: 365].
    #[arg(long, env = "CODECO_ISSUER_DAYS", value_parser = span::days::<u64>)]
    #[serde(deserialize_with = "span::days_in_file")]
    pub issuer_days: Option<u64>,
    /// Failure detection profile: `lan` detects failures quickly, `metered` uses little traffic. Must be the
    /// same on all members of a cluster [default: lan].
    #[arg(long, env = "CODECO_PROFILE")]
    pub profile: Option<MembershipProfile>,
    /// Rate in bit/s at which the channels of one member are relayed, such as 1G. All members together get four
    /// times as much [default: 100M].
    #[arg(long, env = "CODECO_RELAY_RATE", value_name = "RATE")]
    pub relay_rate: Option<String>,
    /// Learning on this hub: `off` disables training and keeps no usage profiles, any other mode enables both
    /// [default: on].
    #[arg(long, env = "CODECO_LEARNING")]
    pub learning: Option<Learning>,
    /// Aggregate the masked updates of the sites that federate. Without it, their leaders do that among themselves.
    #[arg(long, env = "CODECO_FEDERATE")]
    pub federate: bool,
    /// Length of a load step in milliseconds. Must be a multiple of 60 and the same on all members [default:
    /// 300000].
    #[arg(long, env = "CODECO_LOAD_STEP_MS", value_parser = span::millis::<u32>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub load_step_ms: Option<u32>,
    /// Length of an hour in usage profiles, in milliseconds. A shorter one runs the fleet in time-lapse. Must be
    /// the same on all members [default: 3600000].
    #[arg(long, env = "CODECO_USAGE_HOUR_MS", value_parser = span::millis::<u32>)]
    #[serde(deserialize_with = "span::millis_in_file")]
    pub usage_hour_ms: Option<u32>,
    /// Serve the applications (`CodecoApp`) of the Kubernetes cluster in this kubeconfig file; `in-cluster`
    /// selects the cluster of the hub's own pod [default: none].
    #[arg(long, env = "CODECO_KUBECONFIG", value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// Read no ConfigMaps, Secrets, service accounts or listed objects from the cluster of --kubeconfig, so that none
    /// of them is propagated.
    #[arg(long, env = "CODECO_SKIP_OBJECTS")]
    pub skip_objects: bool,
    /// Serve the `CodecoApp`s of these namespaces only, and read no objects of others [default: all namespaces].
    #[arg(long, env = "CODECO_NAMESPACES", value_delimiter = ',', value_name = "NAME")]
    pub namespaces: Vec<Namespace>,
    /// Pin the tags of images to digests when an application is applied: `auto` does so if a node has the runtime
    /// `containers` [default: auto].
    #[arg(long, env = "CODECO_PIN_IMAGES")]
    pub pin_images: Option<PinImages>,
    /// Place at which the hub asks a registry for digests: `NAME=URL` for a mirror, or `http://NAME` for plain HTTP.
    /// Can be repeated [default: each registry itself, with TLS].
    #[arg(long = "registry", env = "CODECO_REGISTRIES", value_delimiter = ',', value_name = "[NAME=]URL")]
    #[serde(alias = "registry")]
    pub registries: Vec<String>,
    /// PEM file with authorities of registries, besides the system's [default: none].
    #[arg(long, env = "CODECO_REGISTRY_CA", value_name = "FILE")]
    pub registry_ca: Option<PathBuf>,
    /// File with `SourceClass` documents, which are applied at each start. Other classes stay [default: none].
    #[arg(long, env = "CODECO_SOURCE_CLASSES", value_name = "FILE")]
    pub source_classes: Option<PathBuf>,
    /// Act as the add-on of Open Cluster Management, whose hub is the cluster of --kubeconfig.
    #[arg(long, env = "CODECO_OCM_ADDON")]
    pub ocm_addon: bool,
    /// Name of the fleet. With it, all metrics get the label `fleet`, and --prometheus is asked only for those
    /// [default: none].
    #[arg(long, env = "CODECO_FLEET", value_name = "NAME")]
    pub fleet: Option<String>,
    /// URL of a Prometheus or Thanos Query with the agents' metrics. It gives the learner past load and the past
    /// use of services, and applications their energy of the last day [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS", value_name = "URL")]
    pub prometheus: Option<String>,
    /// PEM file with the authorities of --prometheus [default: the system's].
    #[arg(long, env = "CODECO_PROMETHEUS_CA", value_name = "FILE")]
    pub prometheus_ca: Option<PathBuf>,
    /// File with a bearer token for --prometheus [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_TOKEN_FILE", value_name = "FILE")]
    pub prometheus_token_file: Option<PathBuf>,
    /// File with `USER:PASSWORD` for --prometheus, in place of a token [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_BASIC_AUTH_FILE", value_name = "FILE")]
    pub prometheus_basic_auth_file: Option<PathBuf>,
    /// File with headers for --prometheus, one `NAME: VALUE` a line, such as that of a
    /// tenant [default: none].
    #[arg(long, env = "CODECO_PROMETHEUS_HEADERS_FILE", value_name = "FILE")]
    pub prometheus_headers_file: Option<PathBuf>,
    /// Query for the cores that a service's busiest replica used at most in the last `$hour`. It may also name
    /// `$namespace`, `$app`, `$service` and `$step` [default: from cAdvisor's metrics].
    #[arg(long, env = "CODECO_PROMETHEUS_CPU_QUERY", value_name = "PROMQL")]
    pub prometheus_cpu_query: Option<String>,
    /// The same for its working set, in bytes [default: from cAdvisor's metrics].
    #[arg(long, env = "CODECO_PROMETHEUS_MEMORY_QUERY", value_name = "PROMQL")]
    pub prometheus_memory_query: Option<String>,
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
    /// Declare that all nodes run processes on one machine, as in `codeco dev`. A service with a fixed port is then
    /// `fence` by default, so its old copy stops before the new one starts.
    #[arg(long, env = "CODECO_SHARED_NETWORK")]
    pub shared_network: bool,
    /// With `--shared-network`, give each replica of a replicated server a network namespace. `codeco dev` sets this
    /// where the machine allows it.
    #[arg(long, env = "CODECO_PRIVATE_NETWORKS")]
    pub private_networks: bool,
    /// Allow faults to be injected.
    #[arg(long, env = "CODECO_FAULTS")]
    pub faults: bool,
}

/// The validated configuration of the hub.
#[derive(Debug, Clone)]
pub struct HubConfig {
    /// Folder for the hub's persistent state.
    pub state: PathBuf,
    /// Folder of the authority.
    pub ca: PathBuf,
    /// File with the authority of another hub, for the first start.
    pub ca_from: Option<PathBuf>,
    /// Name of this hub.
    pub name: HubName,
    /// UDP address on which members reach the hub.
    pub listen: SocketAddr,
    /// TCP address of the API.
    pub api: SocketAddr,
    /// The names at which ordinary clients reach the API.
    pub api_names: ApiNames,
    /// File with the secret of the client at the identity provider.
    pub sign_in_secret_file: Option<PathBuf>,
    /// TCP address of health and metrics.
    pub http: SocketAddr,
    /// Trust domain of a new authority.
    pub trust_domain: TrustDomain,
    /// Lifetime of certificates.
    pub certificate_life: Duration,
    /// Lifetime of standing join tokens, or `None` if this hub makes none.
    pub standing_token_life: Option<Duration>,
    /// Lifetime of the certificates with which leads certify their clusters' nodes.
    pub issuer_life: Duration,
    /// Configuration of failure detection.
    pub membership: RingConfig,
    /// Rate at which the channels of one member are relayed.
    pub relay_rate: Option<BitsPerSecond>,
    /// The learning mode; the hub trains models unless it is off.
    pub learning: Learning,
    /// True if the hub sums for the sites that federate.
    pub federate: bool,
    /// Interval that one value of a node's load history covers, in milliseconds.
    pub load_step_ms: u32,
    /// Length of an hour in usage profiles, in milliseconds.
    pub usage_hour_ms: u32,
    /// Kubeconfig of the cluster whose `CodecoApp`s are served.
    pub kubeconfig: Option<String>,
    /// True if no objects travel from that cluster.
    pub skip_objects: bool,
    /// The only namespaces of that cluster that are served, unless it is empty.
    pub namespaces: Vec<Namespace>,
    /// The settings for pinning tags.
    pub registries: Registries,
    /// File with classes of sources that are applied at the start.
    pub source_classes: Option<PathBuf>,
    /// True if this hub is the add-on of Open Cluster Management.
    pub ocm_addon: bool,
    /// Name of the fleet, for labels of metrics.
    pub fleet: Option<String>,
    /// The server with the history of the agents' metrics.
    pub prometheus: Option<Server>,
    /// The same server, with the queries for the past use of services.
    pub past_usage: Option<PastUsage>,
    /// The receiver of traces.
    pub traces: Option<Receiver>,
    /// The network of the fleet's nodes.
    pub node_network: NodeNetwork,
    /// True if faults may be injected.
    pub faults: bool,
    /// Likely mistakes in the options, which are logged at the start.
    pub warnings: Vec<String>,
}

fn standing_token_life(hours: u64) -> Result<Option<Duration>, ConfigError> {
    if hours > 720 {
        return Err(invalid_value("standing-token-hours", &hours.to_string(), "0 to 720"));
    }
    Ok((hours > 0).then(|| Duration::from_secs(hours * 3_600)))
}

impl HubOptions {
    /// Returns these options, which come from flags and environment, merged with those of the configuration
    /// file.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn layered(&self) -> Result<Self, ConfigError> {
        let file = match &self.config {
            Some(path) => Some((path.as_path(), load_file::<Self>(path)?)),
            None => None,
        };
        let mut merged = resolve_options(self, file)?;
        merged.path_warnings = path_warnings(&merged, self.config.as_deref());
        Ok(merged)
    }

    /// Checks every value and fills in the defaults.
    ///
    /// # Errors
    /// [`ConfigError`] names the option, the value found and the values expected.
    pub fn resolve(&self) -> Result<HubConfig, ConfigError> {
        let hostname = || system_hostname().unwrap_or_else(|| "hub".into());
        let name = self.name.clone().unwrap_or_else(hostname);
        let name = HubName::new(name).map_err(|e| invalid_value("name", &e.found, "an RFC 1123 label"))?;
        let domain = self.trust_domain.as_deref().unwrap_or("codeco.local");
        let trust_domain =
            TrustDomain::new(domain).map_err(|e| invalid_value("trust-domain", domain, &e.to_string()))?;
        let hours = self.certificate_hours.unwrap_or(24);
        if !(1..=24 * 366).contains(&hours) {
            return Err(invalid_value("certificate-hours", &hours.to_string(), "1 to 8784"));
        }
        let seconds = self.certificate_seconds.unwrap_or(hours * 3_600);
        if !(20..=24 * 366 * 3_600).contains(&seconds) {
            return Err(invalid_value("certificate-seconds", &seconds.to_string(), "20 to 31622400"));
        }
        let days = self.issuer_days.unwrap_or(365);
        if !(1..=3_650).contains(&days) {
            return Err(invalid_value("issuer-days", &days.to_string(), "1 to 3650"));
        }
        let load_step = self.load_step_ms.unwrap_or(LOAD_STEP_MS_DEFAULT);
        if !is_load_step(load_step) {
            let expected =
                format!("a multiple of 60 from {} to {}", LOAD_STEP_MS.start(), LOAD_STEP_MS.end());
            return Err(invalid_value("load-step-ms", &load_step.to_string(), &expected));
        }
        let rate = |text: &str| {
            let rate = BitsPerSecond::parse_quantity(text).ok().filter(|rate| rate.0 >= 100_000);
            rate.ok_or_else(|| invalid_value("relay-rate", text, "bit/s from 100k up, such as 100M"))
        };
        if self.ocm_addon && self.kubeconfig.is_none() {
            return Err(invalid_value(
                "kubeconfig",
                "",
                "that of the hub of Open Cluster Management, for --ocm-addon",
            ));
        }
        let access = Access {
            ca: self.prometheus_ca.clone(),
            token: self.prometheus_token_file.clone(),
            basic: self.prometheus_basic_auth_file.clone(),
            headers: self.prometheus_headers_file.clone(),
        };
        let prometheus =
            self.prometheus.as_deref().map(|url| Server::new("prometheus", url, &access)).transpose()?;
        let past_usage = |server| {
            PastUsage::new(
                server,
                self.prometheus_cpu_query.as_deref(),
                self.prometheus_memory_query.as_deref(),
            )
        };
        let otlp_files = ReceiverFiles { ca: self.otlp_ca.clone(), headers: self.otlp_headers_file.clone() };
        let state = self.state.clone().unwrap_or_else(|| "/var/lib/codeco/hub".into());
        Ok(HubConfig {
            ca: self.ca.clone().unwrap_or_else(|| state.join("ca")),
            ca_from: self.ca_from.clone(),
            state,
            name,
            listen: in_family_of(
                self.pod_ip,
                self.listen.unwrap_or_else(|| SocketAddr::from(([0, 0, 0, 0], 7300))),
            ),
            api: in_family_of(
                self.pod_ip,
                self.api.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 7443))),
            ),
            http: in_family_of(
                self.pod_ip,
                self.http.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 7301))),
            ),
            api_names: ApiNames::parse(&self.api_names)?,
            sign_in_secret_file: self.sign_in_secret_file.clone(),
            trust_domain,
            certificate_life: Duration::from_secs(seconds),
            standing_token_life: standing_token_life(self.standing_token_hours.unwrap_or(24))?,
            issuer_life: Duration::from_secs(days * 24 * 3_600),
            membership: self.profile.unwrap_or_default().config(),
            relay_rate: self.relay_rate.as_deref().map(rate).transpose()?,
            learning: self.learning.unwrap_or_default(),
            federate: self.federate,
            load_step_ms: load_step,
            usage_hour_ms: usage_hour_ms(self.usage_hour_ms)?,
            kubeconfig: self.kubeconfig.clone(),
            skip_objects: self.skip_objects,
            namespaces: self.namespaces.clone(),
            registries: Registries::new(
                self.pin_images.unwrap_or_default(),
                &self.registries,
                self.registry_ca.clone(),
            )?,
            source_classes: self.source_classes.clone(),
            ocm_addon: self.ocm_addon,
            fleet: fleet_name(self.fleet.as_deref())?,
            past_usage: prometheus.clone().map(past_usage).transpose()?,
            prometheus,
            traces: Receiver::new(self.otlp_endpoint.as_deref(), otlp_files)?,
            node_network: match (self.shared_network, self.private_networks) {
                (false, _) => NodeNetwork::Separate,
                (true, false) => NodeNetwork::Shared,
                (true, true) => NodeNetwork::SharedWithNamespaces,
            },
            faults: self.faults,
            warnings: self.path_warnings.clone(),
        })
    }
}

fn invalid_value(field: &'static str, found: &str, expected: &str) -> ConfigError {
    ConfigError::Value { field, found: format!("{found:?}"), expected: expected.to_owned() }
}

fn system_hostname() -> Option<String> {
    let text = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(text.trim().to_lowercase())
}
