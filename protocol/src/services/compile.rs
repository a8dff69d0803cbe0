//! Compiles the catalog of an application.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::policy::{Destination, Labels, Policies, has_labels};
use super::{
    Backend, CATALOG_BYTES_MAX, Catalog, CatalogField, Member, NAMED_REPLICAS_MAX, Origin, Port, Service,
};
use crate::api::{
    CodecoApp, POD_INDEX_LABEL, POD_NAME_LABEL, ResolvedService, ServicePort, ServiceSpec, ServiceType,
    TargetPort, is_reserved_label, items, own_labels,
};
use crate::channels::FlowKind;
use crate::ids::ServiceName;
use crate::node_ports::DeclaredPort;
use crate::objects::{ObjectName, Parcel};
use crate::workload::ChannelSpec;

/// The labels that differ between the replicas of a StatefulSet.
const REPLICA_LABELS: [&str; 2] = [POD_NAME_LABEL, POD_INDEX_LABEL];

/// The reason why an application cannot have `openServices`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CatalogError {
    #[error("the channel {0}, which a NetworkPolicy forbids")]
    ForbiddenChannel(String),
    #[error("a NetworkPolicy that selects by {0}")]
    PolicyForOneReplica(&'static str),
    #[error("{1} replicas of the StatefulSet {0}")]
    TooManyNames(ServiceName, u32),
    #[error("Services whose names and ports take {0} bytes")]
    TooLarge(usize),
}

impl CatalogError {
    pub(crate) fn expected(&self) -> String {
        match self {
            Self::ForbiddenChannel(_) => "policies that allow every declared channel".to_owned(),
            Self::PolicyForOneReplica(_) => "policies that select whole workloads".to_owned(),
            Self::TooManyNames(..) => format!("at most {NAMED_REPLICAS_MAX} with DNS names"),
            Self::TooLarge(_) => format!("at most {CATALOG_BYTES_MAX}; split the application"),
        }
    }
}

/// Returns the spec of a listed object if the catalog of `app` depends on it.
pub(crate) fn network_summary(app: &CodecoApp, parcel: &Parcel) -> Option<String> {
    let name = parcel.name();
    if !name.is_service() && !name.is_network_policy() {
        return None;
    }
    let spec = &parcel.object()["spec"];
    if app.spec.open_services == Some(true) {
        return Some(spec.to_string());
    }
    // Release 0.3.0 cannot read a manifest with this field, so it is written only where it has an effect.
    let channels = || app.spec.services.iter().flat_map(|sender| &sender.service_channels);
    let selects_a_receiver = app.spec.services.iter().any(|workload| {
        is_selected(spec, &labels_of(app, workload))
            && channels().any(|channel| channel.other_service.service_name == workload.service_name)
    });
    selects_a_receiver.then(|| spec.to_string())
}

/// Returns the encoded catalog, or `None` if the application needs none.
pub(crate) fn compile(
    app: &CodecoApp,
    resolved: &[ResolvedService],
    channels: &[ChannelSpec],
) -> Result<Option<CatalogField>, CatalogError> {
    let is_open = app.spec.open_services == Some(true);
    if !is_open && channels.is_empty() {
        return Ok(None);
    }
    let pods = app.spec.services.iter().zip(resolved).map(|(written, resolved)| Pod {
        written,
        resolved,
        labels: labels_of(app, written),
        declared: resolved.workload.declared_ports(),
    });
    let policies = listed(app, ObjectName::is_network_policy).map(|(_, spec)| spec).collect();
    let policies = Policies::new(&app.metadata.namespace, policies);
    let compiler = Compiler { is_open, pods: pods.collect(), channels, policies };

    let mut services: Vec<Service> =
        compiler.pods.iter().filter_map(|pod| compiler.own_service(pod)).collect();
    for (name, spec) in listed(app, ObjectName::is_service) {
        services.extend(compiler.listed_service(name, &spec));
    }
    services.retain(|service| !service.ports.is_empty());
    services.sort_by(|a, b| a.name.cmp(&b.name));
    if !is_open && services.is_empty() {
        return Ok(None);
    }
    let mut catalog = Catalog { is_open, workloads: Vec::new(), services };
    catalog.workloads = compiler.pods.iter().map(|pod| compiler.member(pod, &catalog)).collect();
    // Encoding into a vector cannot fail.
    let bytes = bincode::encode_to_vec(&catalog, bincode::config::standard()).unwrap_or_default();
    if is_open {
        compiler.check(&catalog)?;
        if bytes.len() > CATALOG_BYTES_MAX {
            return Err(CatalogError::TooLarge(bytes.len()));
        }
    }
    Ok(Some(CatalogField { bytes }))
}

/// Returns the names and specs of the listed objects of one kind.
fn listed(app: &CodecoApp, is_of_kind: fn(&ObjectName) -> bool) -> impl Iterator<Item = (&str, Value)> {
    let entries = app.spec.contents.iter().flatten().filter(move |entry| is_of_kind(&entry.object()));
    entries
        .filter_map(|entry| Some((entry.name.as_str(), serde_json::from_str(entry.network.as_ref()?).ok()?)))
}

fn codeco_labels(app: &str, workload: &str) -> Labels {
    own_labels(app, workload).into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn labels_of(app: &CodecoApp, workload: &ServiceSpec) -> Labels {
    let mut labels = workload.pod_metadata.clone().unwrap_or_default().labels;
    labels.retain(|key, _| !is_reserved_label(key));
    labels.extend(codeco_labels(&app.metadata.name, &workload.service_name));
    labels
}

/// A Service without a selector selects nothing.
fn is_selected(service: &Value, pod: &Labels) -> bool {
    let selector = &service["selector"];
    service["type"] != "ExternalName"
        && selector.as_object().is_some_and(|entries| !entries.is_empty())
        && has_labels(selector, pod)
}

/// The pods of one workload.
struct Pod<'a> {
    written: &'a ServiceSpec,
    resolved: &'a ResolvedService,
    labels: Labels,
    declared: Vec<DeclaredPort>,
}

impl Pod<'_> {
    fn at(&self, kind: FlowKind, port: u16) -> Destination<'_> {
        Destination { labels: &self.labels, declared: &self.declared, kind, port }
    }

    /// Returns its labels, with those that one replica of a StatefulSet has in addition.
    fn labels_at(&self, index: Option<u32>) -> Labels {
        let mut labels = self.labels.clone();
        if let Some(index) = index
            && self.written.stateful_set.is_some()
        {
            labels.insert(POD_NAME_LABEL.to_owned(), format!("{}-{index}", self.resolved.name));
            labels.insert(POD_INDEX_LABEL.to_owned(), index.to_string());
        }
        labels
    }

    fn container_ports(&self) -> impl Iterator<Item = ServicePort> {
        self.declared.iter().map(|port| ServicePort {
            name: port.name.clone(),
            port: port.number,
            protocol: Some(port.protocol),
            ..ServicePort::default()
        })
    }

    /// Returns the workload and its highest number of replicas, if they have DNS names below `service`.
    fn named_under(&self, service: &ServiceName) -> Option<(ServiceName, u32)> {
        let governing = self.written.stateful_set.as_ref()?.service_name.as_deref()?;
        let count = self.resolved.workload.scaling().map_or(self.resolved.replicas, |scaling| scaling.max);
        (governing == service.as_str()).then(|| (self.resolved.name.clone(), count))
    }
}

/// A Service as the user has defined it.
struct Definition<'a> {
    name: ServiceName,
    origin: Origin,
    is_headless: bool,
    publishes_unready: bool,
    only_replica: Option<u32>,
    ports: Vec<ServicePort>,
    selected: Vec<&'a Pod<'a>>,
}

impl Definition<'_> {
    /// Callers of a headless Service dial the pods' own ports, which the Service need not list.
    fn headless_ports(&self) -> Vec<ServicePort> {
        let targets = self.ports.iter().filter_map(|port| match port.target() {
            TargetPort::Number(number) => {
                Some(ServicePort { port: number, target_port: None, ..port.clone() })
            }
            TargetPort::Name(_) => None,
        });
        targets.chain(self.selected.iter().flat_map(|pod| pod.container_ports())).collect()
    }
}

struct Compiler<'a> {
    is_open: bool,
    pods: Vec<Pod<'a>>,
    channels: &'a [ChannelSpec],
    policies: Policies,
}

impl Compiler<'_> {
    fn own_service(&self, pod: &Pod<'_>) -> Option<Service> {
        let ResolvedService { name: workload, workload: spec, .. } = pod.resolved;
        let name: ServiceName = spec.network_name(workload)?.parse().ok()?;
        let settings = spec.service_settings();
        let is_headless = settings.service_type == Some(ServiceType::Headless);
        // A channel gives this name an address by itself.
        if is_headless && !self.is_open && name == *workload && pod.named_under(&name).is_none() {
            return None;
        }
        let mut ports = settings.ports;
        let has_all_ports = ports.is_empty();
        let is_called = |port: u16| self.channels_to(pod).any(|channel| channel.port == Some(port));
        ports.extend(pod.container_ports().filter(|port| has_all_ports || is_called(port.port)));
        // These are the names that leaders give the ports in Kubernetes.
        let mut names = BTreeSet::new();
        for port in &mut ports {
            if !port.name.as_ref().is_some_and(|name| names.insert(name.clone())) {
                port.name =
                    Some(format!("{}-{}", port.protocol.unwrap_or_default(), port.port).to_lowercase());
            }
        }
        let (origin, selected) = (Origin::Workload, vec![pod]);
        Some(self.service(Definition {
            name,
            origin,
            is_headless,
            publishes_unready: false,
            only_replica: None,
            ports,
            selected,
        }))
    }

    fn listed_service(&self, name: &str, spec: &Value) -> Option<Service> {
        // The values of both labels end with the index.
        let index_in = |label| spec["selector"][label].as_str()?.rsplit('-').next()?.parse().ok();
        let only_replica = REPLICA_LABELS.into_iter().find_map(index_in);
        let ports = items(spec, "ports").filter_map(|(_, port)| serde_json::from_value(port.clone()).ok());
        Some(self.service(Definition {
            name: name.parse().ok()?,
            origin: Origin::Listed,
            is_headless: spec["clusterIP"] == "None",
            publishes_unready: spec["publishNotReadyAddresses"] == true,
            ports: ports.collect(),
            only_replica,
            selected:
                self.pods.iter().filter(|pod| is_selected(spec, &pod.labels_at(only_replica))).collect(),
        }))
    }

    fn service(&self, mut definition: Definition<'_>) -> Service {
        let mut stateful_sets = Vec::new();
        if definition.is_headless {
            definition.ports = definition.headless_ports();
            stateful_sets
                .extend(definition.selected.iter().filter_map(|pod| pod.named_under(&definition.name)));
        }
        let mut ports = BTreeMap::new();
        for port in definition.ports.iter().filter_map(|port| self.port(port, &definition)) {
            ports.entry((port.number, port.kind)).or_insert(port);
        }
        let mut scalings = definition.selected.iter().filter_map(|pod| pod.resolved.workload.scaling());
        Service {
            wakes: scalings.any(|scaling| scaling.min == 0),
            name: definition.name,
            origin: definition.origin,
            is_headless: definition.is_headless,
            publishes_unready: definition.publishes_unready,
            only_replica: definition.only_replica,
            stateful_sets,
            ports: ports.into_values().collect(),
        }
    }

    /// Returns `None` for a port that leads nowhere.
    fn port(&self, port: &ServicePort, service: &Definition<'_>) -> Option<Port> {
        let kind = FlowKind::of(port.protocol.unwrap_or_default())?;
        let mut backends = Vec::new();
        for pod in &service.selected {
            let Some(target) = port.target().number_among(&pod.declared) else { continue };
            let mut callers = 0;
            for (position, caller) in self.pods.iter().enumerate() {
                let may_call = if self.is_open {
                    self.policies.allow(&caller.labels, &pod.at(kind, target))
                } else {
                    let mut own =
                        self.channels_to(pod).filter(|channel| channel.from == caller.resolved.name);
                    own.any(|channel| channel.port == Some(port.port) || channel.port == Some(target))
                };
                if may_call {
                    callers |= 1 << position;
                }
            }
            if self.is_open || callers != 0 {
                backends.push(Backend { workload: pod.resolved.name.clone(), target, callers });
            }
        }
        if backends.is_empty() {
            return None;
        }
        // Each version of a workload has the node ports of its own Service in its spec.
        let node_port = if self.is_open && service.origin == Origin::Listed { port.node_port } else { None };
        let name = port.name.clone().unwrap_or_default();
        Some(Port { name, kind, number: port.port, target: port.target(), node_port, backends })
    }

    fn channels_to(&self, pod: &Pod<'_>) -> impl Iterator<Item = &ChannelSpec> {
        self.channels.iter().filter(|channel| channel.to_app.is_none() && channel.to == pod.resolved.name)
    }

    fn member(&self, pod: &Pod<'_>, catalog: &Catalog) -> Member {
        let name = pod.resolved.name.clone();
        if !self.policies.restrict_ingress_of(&pod.labels) {
            return Member { name, public_ports: None };
        }
        let declared = pod.declared.iter().filter_map(|it| Some((FlowKind::of(it.protocol)?, it.number)));
        let targets =
            catalog.served_by(&name).filter_map(|it| Some((it.kind, it.target.number_among(&pod.declared)?)));
        let mut ports: BTreeSet<_> = declared.chain(targets).collect();
        ports.retain(|(kind, port)| self.policies.allow_any_client(&pod.at(*kind, *port)));
        Member { name, public_ports: Some(ports) }
    }

    fn check(&self, catalog: &Catalog) -> Result<(), CatalogError> {
        if let Some(label) = REPLICA_LABELS.into_iter().find(|label| self.policies.mention(label)) {
            return Err(CatalogError::PolicyForOneReplica(label));
        }
        let mut sets = catalog.services.iter().flat_map(|service| &service.stateful_sets);
        if let Some((workload, count)) = sets.find(|(_, count)| *count > NAMED_REPLICAS_MAX) {
            return Err(CatalogError::TooManyNames(workload.clone(), *count));
        }
        match self.channels.iter().find(|channel| self.is_forbidden(channel, catalog)) {
            Some(channel) => Err(CatalogError::ForbiddenChannel(channel.name.clone())),
            None => Ok(()),
        }
    }

    /// Agents carry a declared channel without reading policies, so one that they forbid must not be accepted.
    fn is_forbidden(&self, channel: &ChannelSpec, catalog: &Catalog) -> bool {
        let pod = |name: &ServiceName| self.pods.iter().find(|pod| pod.resolved.name == *name);
        let (Some(sender), Some(port)) = (pod(&channel.from), channel.port) else { return false };
        let is_allowed = |kind| match (&channel.to_app, pod(&channel.to)) {
            (Some(app), _) => {
                let labels = &codeco_labels(app.as_str(), channel.to.as_str());
                self.policies.allow_egress(&sender.labels, &Destination { labels, declared: &[], kind, port })
            }
            (None, Some(receiver)) => {
                let target = catalog.channel_target(&channel.to, &receiver.declared, kind, port);
                self.policies.allow(&sender.labels, &receiver.at(kind, target))
            }
            (None, None) => true,
        };
        !is_allowed(FlowKind::Tcp) && !is_allowed(FlowKind::Udp)
    }
}
