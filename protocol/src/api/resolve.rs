//! Converts a manifest to the form that members exchange: typed units, defaults filled in, one workload per
//! service.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bincode::{Decode, Encode};

use super::classes::{
    ColdStart, ComplianceClass, Each, FailureTolerance, OnReconnect, Profile, QosClass, Restart,
    SecurityClass, ServiceClass,
};
use super::error::ManifestError;
use super::manifest::{Channel, ChannelSettings, CodecoApp, ServiceSpec};
use super::needs::SourceNeed;
use super::placement::{MAX_UNAVAILABLE_DEFAULT, PlacementRules, REPLICAS_DEFAULT, Spread};
use super::pod::{CPU_REQUEST_DEFAULT, Container, GRACE_SECONDS_DEFAULT, MEMORY_REQUEST_DEFAULT};
use super::quantity::{Quantity, parse_count};
use super::read::app::read_app;
use super::read::{Node, Report};
use crate::checkpoint::{ENV_CHECKPOINT, ENV_CHECKPOINT_FILE, ENV_CHECKPOINT_FRESH};
use crate::compat;
use crate::extension::Extensions;
use crate::ids::{AppName, Namespace, ServiceName};
use crate::resources::Resources;
use crate::scaling::Scaling;
use crate::settings::Settings;
use crate::sources::{Needs, SOURCES_LABEL};
use crate::units::{BitsPerSecond, Bytes, Micros, MilliCpu};
use crate::usage::Admission;
use crate::workload::{ChannelSpec, ContainerSpec, PartitionPolicy, WorkloadSpec};
use crate::zone::Zone;

/// Variable with the application's name.
pub const ENV_APP: &str = "CODECO_APP";
/// Variable with the service's name.
pub const ENV_SERVICE: &str = "CODECO_SERVICE";
/// Variable with the namespace.
pub const ENV_NAMESPACE: &str = "CODECO_NAMESPACE";
/// Variable with the replica index; set by the runtime.
pub const ENV_INDEX: &str = "CODECO_INDEX";
/// Variable with the fencing token; set by the runtime.
pub const ENV_FENCING_TOKEN: &str = "CODECO_FENCING_TOKEN";
/// The variable by which a container on `codeco dev` gets a network namespace (`true`) or declines one (`false`).
pub const ENV_PRIVATE_NETWORK: &str = "CODECO_PRIVATE_NETWORK";
/// Variables a manifest may not set.
pub const RESERVED_ENV: [&str; 8] = [
    ENV_APP,
    ENV_SERVICE,
    ENV_NAMESPACE,
    ENV_INDEX,
    ENV_FENCING_TOKEN,
    ENV_CHECKPOINT,
    ENV_CHECKPOINT_FRESH,
    ENV_CHECKPOINT_FILE,
];

/// An application in typed units, every default filled in.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ResolvedApp {
    /// Namespace.
    pub namespace: Namespace,
    /// Name, from `metadata.name`.
    pub name: AppName,
    /// Quality of service; best effort by default.
    pub qos: QosClass,
    /// Required security level; none by default.
    pub security: SecurityClass,
    /// Required compliance level; the lowest by default.
    pub compliance: ComplianceClass,
    /// Failures to survive; no specific ones by default.
    pub failure_tolerance: FailureTolerance,
    /// Main optimisation goal of placement; balanced by default.
    pub profile: Profile,
    /// Energy limit as a percentage of the infrastructure's maximum; `None` is no limit.
    pub energy_limit_percent: Option<u8>,
    /// Time for which the home may be unreachable before adoption; `None` disables adoption.
    pub adopt_after: Option<Micros>,
    /// Services in the order of the manifest.
    pub services: Vec<ResolvedService>,
    /// Channels of all services.
    pub channels: Vec<ChannelSpec>,
}

/// One service in typed units.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ResolvedService {
    /// Name.
    pub name: ServiceName,
    /// Desired number of replicas; zero if `each` is set. With `autoscale`, the number that starts whatever the load is.
    pub replicas: u32,
    /// The workload of each replica.
    pub workload: WorkloadSpec,
    /// Labels a cluster must have.
    pub cluster_selector: BTreeMap<String, String>,
    /// Labels a node must have, from both the pod spec and the placement rules.
    pub node_selector: BTreeMap<String, String>,
    /// Allowed regions; empty means any.
    pub regions: Vec<String>,
    /// Limits on the number of copies per node, zone and cluster.
    pub spread: Spread,
    /// Time for which an unreachable cluster keeps its mandate; `None` is no limit.
    pub lost_after: Option<Micros>,
    /// Selects the copy to keep if two exist; the original by default.
    pub on_reconnect: OnReconnect,
    /// Number of copies that an update or a drain may make unavailable at a time; one by default.
    pub max_unavailable: u32,
}

impl ResolvedApp {
    /// Returns the total desired number of replicas.
    #[must_use]
    pub fn replicas(&self) -> u32 {
        self.services.iter().map(|service| service.replicas).sum()
    }
}

/// Boxed because the error is large and rarely constructed here.
type ResolveError = Box<ManifestError>;

impl CodecoApp {
    /// Returns all validation errors. Always empty for results of [`super::load_manifests`]; use it for
    /// applications built in code.
    #[must_use]
    pub fn check(&self) -> Vec<ManifestError> {
        let value = match serde_json::to_value(self) {
            Ok(value) => value,
            Err(error) => return vec![*self.field_error("", "an application", &error)],
        };
        let report = Report::default();
        read_app(&Node::root(&value, &report));
        let to_error = |p: super::read::Problem| ManifestError {
            hint: p.hint,
            // The empty `found` argument is replaced by the problem's own.
            found: p.found,
            ..*self.field_error(&p.path.to_string(), &p.expected, &"")
        };
        report.into_problems().into_iter().map(to_error).collect()
    }

    /// Converts this application to typed units. `generation` is the generation of this specification.
    ///
    /// # Errors
    /// Returns the errors from [`CodecoApp::check`].
    pub fn resolve(&self, generation: u64) -> Result<ResolvedApp, Vec<ManifestError>> {
        let errors = self.check();
        if errors.is_empty() { self.resolve_checked(generation).map_err(|e| vec![*e]) } else { Err(errors) }
    }

    fn field_error(&self, field: &str, expected: &str, found: &dyn Display) -> ResolveError {
        Box::new(ManifestError {
            file: format!("{}/{}", self.metadata.namespace, self.metadata.name),
            document: 0,
            line: None,
            field: field.to_owned(),
            found: found.to_string(),
            expected: expected.to_owned(),
            hint: None,
        })
    }

    fn resolve_checked(&self, generation: u64) -> Result<ResolvedApp, ResolveError> {
        let spec = &self.spec;
        let name = |field: &str, text: &str| {
            AppName::new(text)
                .map_err(|_| self.field_error(field, "a name (RFC 1123)", &format_args!("{text:?}")))
        };
        let namespace = Namespace::new(self.metadata.namespace.as_str())
            .map_err(|error| self.field_error("metadata.namespace", "a name (RFC 1123)", &error.found))?;
        let app = name("metadata.name", &self.metadata.name)?;
        let energy = spec.app_energy_limit.as_deref().map(str::parse::<u8>).transpose();
        let mut services = Vec::new();
        let mut channels = Vec::new();
        let mut names = BTreeSet::new();
        for service in &spec.services {
            let resolved = self.resolve_service(service, &namespace, &app, generation)?;
            for channel in &service.service_channels {
                let mut channel = self.resolve_channel(channel, &resolved.name)?;
                unique_name(&mut channel, &mut names);
                channels.push(channel);
            }
            services.push(resolved);
        }
        self.add_catalog(&mut services, &channels)?;
        Ok(ResolvedApp {
            namespace,
            name: app,
            qos: spec.qos_class.unwrap_or_default(),
            security: spec.security_class.unwrap_or_default(),
            compliance: spec.compliance_class.unwrap_or_default(),
            failure_tolerance: spec.app_failure_tolerance.unwrap_or_default(),
            profile: spec.performance_profile.unwrap_or_default(),
            energy_limit_percent: energy
                .map_err(|e| self.field_error("spec.appEnergyLimit", "0 to 100", &e))?,
            adopt_after: self.quantity(
                "spec.placement.adoptAfter",
                spec.placement.as_ref().and_then(|placement| placement.adopt_after.as_deref()),
            )?,
            services,
            channels,
        })
    }

    fn add_catalog(
        &self,
        services: &mut [ResolvedService],
        channels: &[ChannelSpec],
    ) -> Result<(), ResolveError> {
        let field = "spec.openServices";
        let compiled = crate::services::compile(self, services, channels);
        let Some(catalog) = compiled.map_err(|error| self.field_error(field, &error.expected(), &error))?
        else {
            return Ok(());
        };
        for service in services {
            let added = service.workload.extensions.set(&catalog);
            added.map_err(|error| self.field_error(field, "room for it in the workload", &error))?;
        }
        Ok(())
    }

    fn service_name(&self, field: &str, text: &str) -> Result<ServiceName, ResolveError> {
        ServiceName::new(text)
            .map_err(|_| self.field_error(field, "a name (RFC 1123)", &format_args!("{text:?}")))
    }

    fn quantity<Q: Quantity>(&self, field: &str, text: Option<&str>) -> Result<Option<Q>, ResolveError> {
        let error = |e: super::quantity::QuantityError| {
            self.field_error(field, &e.expected, &format_args!("{:?}", e.found))
        };
        text.map(Q::parse_quantity).transpose().map_err(error)
    }

    fn resolve_service(
        &self,
        service: &ServiceSpec,
        namespace: &Namespace,
        app: &AppName,
        generation: u64,
    ) -> Result<ResolvedService, ResolveError> {
        let name = self.service_name("serviceName", &service.service_name)?;
        let mut rules = self
            .spec
            .placement
            .as_ref()
            .map_or_else(PlacementRules::default, |placement| placement.rules_for(&service.service_name));
        let mut pod = service.pod_spec.clone();
        self.pin_images(&mut pod, &mut rules.overrides);
        let pod = &pod;
        let mut containers = Vec::new();
        for container in &pod.containers {
            containers.push(self.resolve_container(container, namespace, app, &name)?);
        }
        let partition = rules.partition_policy.unwrap_or_else(|| service.partition_default()).into();
        let settings = self.resolve_settings(&rules, partition)?.shared();
        let mut node_selector = pod.node_selector.clone();
        node_selector.extend(rules.node_selector.unwrap_or_default());
        node_selector.extend(pod.required_node_labels());
        let mut workload = WorkloadSpec {
            namespace: namespace.clone(),
            app: app.clone(),
            generation,
            resources: pod.effective_requests(containers.iter().map(|container| container.requests.clone())),
            containers,
            restart: pod.restart_policy.unwrap_or(Restart::Always).into(),
            stop_grace: Micros::from_secs(
                pod.termination_grace_period_seconds.unwrap_or(GRACE_SECONDS_DEFAULT),
            ),
            partition,
            pod_spec_json: serde_json::to_string(pod)
                .map_err(|e| self.field_error("podspec", "a pod spec", &e))?,
            lost_after: self.quantity("lostAfter", rules.lost_after.as_deref())?,
            settings,
            checkpoint: None,
            extensions: Extensions::NONE,
        };
        workload
            .set_data_policy(rules.data_policy.unwrap_or_default())
            .map_err(|error| self.field_error("dataPolicy", "room for it in the workload", &error))?;
        workload
            .set_pod_metadata(service.pod_metadata.as_ref())
            .map_err(|error| self.field_error("podMetadata", "room for it in the workload", &error))?;
        workload
            .set_service_settings(service.service.as_ref())
            .map_err(|error| self.field_error("service", "room for it in the workload", &error))?;
        workload
            .set_stateful_set(service, pod)
            .map_err(|error| self.field_error("statefulSet", "room for it in the workload", &error))?;
        workload
            .set_programs(&service.programs)
            .map_err(|error| self.field_error("programs", "room for them in the workload", &error))?;
        let admit_by = rules.admit_by.unwrap_or_default();
        let admission =
            Admission { cpu: admit_by.cpu.unwrap_or_default(), memory: admit_by.memory.unwrap_or_default() };
        workload
            .set_admission(admission)
            .map_err(|error| self.field_error("admitBy", "room for it in the workload", &error))?;
        let zone = rules.time_zone.as_deref().filter(|_| rules.schedule.is_some()).and_then(Zone::named);
        zone.map_or(Ok(()), |zone| workload.set_time_zone(zone))
            .map_err(|error| self.field_error("timeZone", "room for it in the workload", &error))?;
        let backoff_limit = rules.backoff_limit.filter(|_| workload.is_job());
        workload
            .set_backoff_limit(backoff_limit)
            .map_err(|error| self.field_error("backoffLimit", "room for it in the workload", &error))?;
        workload
            .set_carried(&self.carried_by(service))
            .map_err(|error| self.field_error("spec.contents", "room for it in the workload", &error))?;
        workload
            .set_overrides(&rules.overrides, pod)
            .map_err(|error| self.field_error("overrides", "room for them in the workload", &error))?;
        let scaling = rules.autoscale.as_ref().map(Scaling::of).transpose();
        let scaling =
            scaling.map_err(|error| self.field_error("perReplica", &error.expected, &error.found))?;
        scaling
            .as_ref()
            .map_or(Ok(()), |scaling| workload.extensions.set(scaling))
            .map_err(|error| self.field_error("autoscale", "room for it in the workload", &error))?;
        let replicas = scaling.map(|scaling| scaling.base()).or(rules.replicas).unwrap_or(REPLICAS_DEFAULT);
        let needs = self.resolve_needs(&service.service_name)?;
        if !needs.list.is_empty() {
            node_selector.insert(SOURCES_LABEL.to_owned(), "true".to_owned());
            workload
                .extensions
                .set(&needs)
                .map_err(|error| self.field_error("needs", "room for them in the workload", &error))?;
        }
        let mut cluster_selector = rules.cluster_selector.unwrap_or_default();
        let placement =
            rules.ocm_placement.map(|name| crate::ocm::placement_label(namespace.as_str(), &name));
        cluster_selector.extend(placement.map(|label| (label, crate::ocm::SELECTED.to_owned())));
        let mut spread =
            pod.spread_with_anti_affinity([name.as_str(), app.as_str()], rules.spread.unwrap_or_default());
        // Two copies on one node would conflict over a host port.
        if rules.each == Some(Each::Node) || !workload.host_ports().is_empty() {
            spread.max_per_node = Some(1);
        }
        Ok(ResolvedService {
            name,
            replicas: if rules.each.is_some() { 0 } else { replicas },
            workload,
            cluster_selector,
            node_selector,
            regions: rules.residency.unwrap_or_default(),
            spread,
            lost_after: self.quantity("lostAfter", rules.lost_after.as_deref())?,
            on_reconnect: rules.on_reconnect.unwrap_or_default(),
            max_unavailable: rules
                .disruption_budget
                .and_then(|budget| budget.max_unavailable)
                .unwrap_or(MAX_UNAVAILABLE_DEFAULT),
        })
    }

    fn resolve_needs(&self, service: &str) -> Result<Needs, ResolveError> {
        let list: Result<_, _> = self.needs_of(service).iter().map(SourceNeed::resolve).collect();
        let list = list.map_err(|error| self.field_error("needs.maxAge", &error.expected, &error.found))?;
        Ok(Needs { list })
    }

    fn resolve_settings(
        &self,
        rules: &PlacementRules,
        partition: PartitionPolicy,
    ) -> Result<Settings, ResolveError> {
        let parse_schedule = |text: &str| {
            text.parse().map_err(|expected: String| {
                self.field_error("schedule", &expected, &format_args!("{text:?}"))
            })
        };
        Ok(Settings {
            cold_start: match partition {
                PartitionPolicy::Fence => rules.cold_start.unwrap_or_default(),
                // An `autonomous` copy never waits for its home, so this setting must not replace it.
                PartitionPolicy::Autonomous => ColdStart::default(),
            },
            min_ready: self.quantity("minReady", rules.min_ready.as_deref())?,
            each: rules.each,
            schedule: rules.schedule.as_deref().map(parse_schedule).transpose()?,
            start_within: self.quantity("startWithin", rules.start_within.as_deref())?,
            follows_carbon: rules.follow_carbon.unwrap_or_default(),
            values: rules.values.clone(),
            ..Settings::default()
        })
    }

    fn resolve_container(
        &self,
        container: &Container,
        namespace: &Namespace,
        app: &AppName,
        service: &ServiceName,
    ) -> Result<ContainerSpec, ResolveError> {
        let request_or = |name: &str, default: &'static str| {
            container.resources.request(name).map_or_else(|| default.to_owned(), str::to_owned)
        };
        let cpu: Option<MilliCpu> = self.quantity("cpu", Some(&request_or("cpu", CPU_REQUEST_DEFAULT)))?;
        let memory: Option<Bytes> =
            self.quantity("memory", Some(&request_or("memory", MEMORY_REQUEST_DEFAULT)))?;
        let mut requests = Resources::new(cpu.unwrap_or_default(), memory.unwrap_or_default());
        // Limits first, so that a request of the same name wins.
        for (name, amount) in container.resources.limits.iter().chain(&container.resources.requests) {
            // A name with a slash is an extended resource.
            if name.contains('/') {
                let count = parse_count(amount).map_err(|e| self.field_error(name, &e.expected, &e.found))?;
                requests.extended.insert(name.clone(), count);
            }
        }
        let declared = container.env.iter().filter(|env| env.value_from.is_none());
        let declared = declared.filter(|env| !compat::workload::is_taken(&env.name));
        let declared = declared.map(|env| (env.name.clone(), env.value.clone().unwrap_or_default()));
        let built_in =
            [(ENV_APP, app.as_str()), (ENV_SERVICE, service.as_str()), (ENV_NAMESPACE, namespace.as_str())];
        let built_in = built_in.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(ContainerSpec {
            name: container.name.clone(),
            image: container.image.clone().unwrap_or_default(),
            command: container.command.clone(),
            args: container.args.clone(),
            env: declared.chain(built_in).collect(),
            working_dir: container.working_dir.clone(),
            requests,
        })
    }

    fn resolve_channel(&self, channel: &Channel, from: &ServiceName) -> Result<ChannelSpec, ResolveError> {
        let other = &channel.other_service;
        let to = self.service_name("otherService.serviceName", &other.service_name)?;
        let is_own_service =
            self.spec.services.iter().any(|service| service.service_name == other.service_name);
        // The receiver is in this application if `app` is its `metadata.name`, or is its `appName` and the
        // service is listed here. Several objects can share one `appName`.
        let is_own_app = |app: &&str| {
            *app == self.metadata.name || (is_own_service && Some(*app) == self.spec.app_name.as_deref())
        };
        let to_app = other.app_name.as_deref().filter(|app| !is_own_app(app)).map(AppName::new).transpose();
        let no_settings = ChannelSettings::default();
        let settings = channel.advanced_channel_settings.as_ref().unwrap_or(&no_settings);
        let bandwidth = settings.min_bandwidth.as_deref().or(settings.bandwidth.as_deref());
        let bandwidth: Option<BitsPerSecond> = self.quantity("bandwidth", bandwidth)?;
        let frame: Option<Bytes> = self.quantity("frameSize", settings.frame_size.as_deref())?;
        let interval: Option<Micros> = self.quantity("sendInterval", settings.send_interval.as_deref())?;
        Ok(ChannelSpec {
            name: channel.channel_name.clone().unwrap_or_else(|| format!("{from}-{to}")),
            from: from.clone(),
            to_app: to_app
                .map_err(|e| self.field_error("otherService.appName", "a name (RFC 1123)", &e.found))?,
            to,
            port: other.port,
            assured: channel.service_class == Some(ServiceClass::Assured),
            bandwidth: bandwidth.or_else(|| bandwidth_of(frame?, interval?)),
            delay_max: self.quantity("maxDelay", settings.max_delay.as_deref())?,
        })
    }
}

/// Returns the bandwidth needed to send one frame per interval, rounded up.
fn bandwidth_of(frame: Bytes, interval: Micros) -> Option<BitsPerSecond> {
    // The interval is in µs, so the bits are multiplied by a million.
    let bits_per_million_seconds = u128::from(frame.0).checked_mul(8 * 1_000_000)?;
    let interval = u128::from(interval.0);
    (interval > 0)
        .then(|| bits_per_million_seconds.div_ceil(interval))
        .and_then(|bits| u64::try_from(bits).ok())
        .map(BitsPerSecond)
}

/// Makes a channel name unique among `names`, and adds it there. Two services may each have a channel
/// `uplink`, so a taken name gets its sender as a prefix, and then a number as well.
fn unique_name(channel: &mut ChannelSpec, names: &mut BTreeSet<String>) {
    let base_name = channel.name.clone();
    let mut number = 1_u32;
    while !names.insert(channel.name.clone()) {
        number += 1;
        channel.name = if number == 2 {
            format!("{}-{base_name}", channel.from)
        } else {
            format!("{}-{base_name}-{number}", channel.from)
        };
    }
}
