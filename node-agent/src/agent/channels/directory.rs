//! Maps the Service addresses that this node's replicas can dial to doors and routes.
//!
//! Every workload of an application may call every Service, so nothing here is kept per pair of both. A route is
//! created by its first call.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::sync::Arc;

use codeco_actors::netma::channels::{Channels, Locations, Route};
use codeco_protocol::channels::{FlowKind, Outlet, ServiceKey, Serving};
use codeco_protocol::ids::{AppUid, Identity, ServiceName};
use codeco_protocol::services::{Address, Catalog, Service};
use codeco_protocol::sources::residency::CopyBound;
use parking_lot::Mutex;

use super::ground::Attachment;
use super::{Door, Sender, Way, own_port_address};
use crate::agent::workloads::AppNames;
use crate::runtime::cluster_service_of;
use crate::runtime::containers::network::AddressPlan;
use crate::runtime::process::call_log::CopyId;

type Routes = BTreeMap<(ServiceName, CopyBound, Address, Outlet), Arc<Route>>;

/// A copy on this node whose application has a catalog.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) copy: CopyId,
    pub(super) key: ServiceKey,
    pub(super) bound: CopyBound,
    pub(super) outlets: Vec<Outlet>,
    pub(super) attachment: Attachment,
    pub(super) catalog: Arc<Catalog>,
}

impl Caller {
    fn is_grouped_with(&self, other: &Self) -> bool {
        self.copy.0.app == other.copy.0.app
            && self.attachment == other.attachment
            && Arc::ptr_eq(&self.catalog, &other.catalog)
    }

    fn address_plan(&self) -> AddressPlan<'_> {
        AddressPlan::new(&self.key.service, &self.outlets, &self.catalog)
    }

    /// Returns `true` if a declared channel has this very address. Agents of 0.3.0 accept its flows too.
    fn has_channel_at(&self, service: &Service, address: &Address) -> bool {
        self.outlets.iter().any(|outlet| outlet.to == service.name && outlet.port == address.port)
            && !service.is_headless
            && service.is_named_after_its_backend()
    }

    /// Returns the declared channel that covers a call, which then gets its name and its bandwidth.
    fn channel_for(&self, address: &Address, backends: &[ServiceName]) -> Option<&Outlet> {
        let (_, port) = self.catalog.resolve(address)?;
        let mut candidates = self.outlets.iter().filter(|it| it.app.is_none() && backends.contains(&it.to));
        candidates.find(|it| it.port == port.number || port.target_at(&it.to) == Some(it.port))
    }
}

/// The copies of one application that have the same catalog, and reach the agent in the same way.
#[derive(Debug)]
pub(super) struct Group {
    /// Never empty.
    callers: Vec<Caller>,
    /// Backends are followed before the first call, which may come when the hub is gone.
    backends: BTreeMap<ServiceName, Locations>,
    routes: Arc<Mutex<Routes>>,
}

impl Group {
    fn first(&self) -> &Caller {
        &self.callers[0]
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.first().catalog
    }

    fn services(&self) -> impl Iterator<Item = &Service> {
        let catalog = self.catalog();
        let services = catalog.services.iter();
        services.filter(|service| self.callers.iter().any(|it| catalog.is_visible(service, &it.key.service)))
    }

    /// Returns the Services that processes reach through the agent. With channels alone, a Service that neither
    /// renames nor translates anything keeps resolving straight to the nodes of its replicas.
    fn proxied_services(&self) -> impl Iterator<Item = &Service> {
        self.services().filter(|service| {
            self.catalog().is_open
                || service.is_headless
                || !service.is_named_after_its_backend()
                || service.ports.iter().any(|port| port.target_at(&service.name) != Some(port.number))
        })
    }

    /// Returns the doors that all its callers share.
    fn shared_doors(&self, own: &Identity) -> Vec<(Door, Address)> {
        let Caller { copy: (replica, _), key, attachment, .. } = self.first();
        let mut doors = Vec::new();
        match attachment {
            Attachment::NodeNetwork => {
                for address in self.proxied_services().flat_map(Service::addresses) {
                    doors.push((Door::OwnPort(process_address(own, replica.app, &address)), address));
                }
            }
            Attachment::Pod => {
                for service in self.services() {
                    for address in service.addresses() {
                        let name = cluster_service_of(service, &address.host);
                        doors.push((Door::Service(key.namespace.clone(), name, address.port), address));
                    }
                }
            }
            Attachment::OwnNetwork => {}
        }
        doors
    }

    /// Returns `true` if a pod's call may have to leave the cluster. Until a backend is ready there is no entrance,
    /// so that a pod which waits for its database is refused as it would be in one cluster.
    pub(super) fn needs_agent(&self, address: &Address) -> bool {
        let Some((service, port)) = self.catalog().resolve(address) else { return false };
        let backends = || port.backends().filter_map(|workload| self.backends.get(workload));
        let may_answer = |it: &Locations| matches!(it.best(), Some(Serving::Ready | Serving::Unheard));
        backends().any(|it| it.best_remote().is_some())
            && (service.publishes_unready || service.wakes || backends().any(may_answer))
    }

    fn sender(self: &Arc<Self>, position: usize, address: &Address) -> Option<Sender> {
        let caller = &self.callers[position];
        let (service, _) = caller.catalog.resolve(address)?;
        // With `openServices` a denied caller is identified too, so that its refusal can name the cause.
        let may_dial =
            caller.catalog.is_open || !caller.catalog.backends_at(address, &caller.key.service).is_empty();
        if !may_dial || caller.has_channel_at(service, address) {
            return None;
        }
        let call = ServiceCall { group: Arc::clone(self), position, address: address.clone() };
        let (replica, token) = caller.copy.clone();
        Some(Sender { replica, token, way: Way::Service(call) })
    }
}

/// Returns the loopback address at which the processes of `app` dial a Service.
pub(super) fn process_address(own: &Identity, app: AppUid, address: &Address) -> SocketAddrV4 {
    SocketAddrV4::new(own_port_address(own, app, &address.host.to_string()), address.port)
}

/// One caller at one address.
#[derive(Debug, Clone)]
pub(super) struct ServiceCall {
    group: Arc<Group>,
    position: usize,
    address: Address,
}

impl ServiceCall {
    pub(super) fn route(&self, channels: &Channels) -> Arc<Route> {
        let (caller, address) = (&self.group.callers[self.position], &self.address);
        let backends = caller.catalog.backends_at(address, &caller.key.service);
        let outlet = caller.channel_for(address, &backends).cloned().unwrap_or_else(|| Outlet {
            name: format!("{}:{}", address.host, address.port),
            app: None,
            to: address.host.service.clone(),
            port: address.port,
            rate: None,
        });
        let key = (caller.key.service.clone(), caller.bound.clone(), address.clone(), outlet.clone());
        let create = || {
            channels.service_route(
                caller.key.clone(),
                outlet,
                caller.bound.clone(),
                address.clone(),
                backends,
            )
        };
        Arc::clone(self.group.routes.lock().entry(key).or_insert_with(|| Arc::new(create())))
    }
}

/// The Services of all applications on this node.
#[derive(Default)]
pub(super) struct Directory {
    groups: Vec<Arc<Group>>,
    /// The addresses behind each door. Those of a container are looked up at each call instead.
    doors: BTreeMap<Door, Vec<(Arc<Group>, Address)>>,
}

impl Directory {
    /// Replaces the callers. Returns the routes that none of them can use any more.
    pub(super) fn set_callers(
        &mut self,
        callers: Vec<Caller>,
        own: &Identity,
        channels: &Channels,
    ) -> Vec<Arc<Route>> {
        let mut ended = self.routes();
        let mut lists: Vec<Vec<Caller>> = Vec::new();
        for caller in callers {
            match lists.iter_mut().find(|list| list[0].is_grouped_with(&caller)) {
                Some(list) => list.push(caller),
                None => lists.push(vec![caller]),
            }
        }
        self.groups = lists.into_iter().map(|list| Arc::new(self.group_of(list, channels))).collect();
        self.doors.clear();
        for group in &self.groups {
            for (door, address) in group.shared_doors(own) {
                self.doors.entry(door).or_default().push((Arc::clone(group), address));
            }
            for caller in group.callers.iter().filter(|it| it.attachment == Attachment::OwnNetwork) {
                for dialled in caller.address_plan().entrances() {
                    self.doors.insert(Door::Inside(caller.copy.clone(), dialled), Vec::new());
                }
            }
        }
        let kept: BTreeSet<_> = self.routes().iter().map(Arc::as_ptr).collect();
        ended.retain(|route| !kept.contains(&Arc::as_ptr(route)));
        ended
    }

    fn group_of(&self, callers: Vec<Caller>, channels: &Channels) -> Group {
        let first = &callers[0];
        let earlier = self.groups.iter().find(|group| group.first().is_grouped_with(first));
        let routes = earlier.map_or_default(|group| Arc::clone(&group.routes));
        routes
            .lock()
            .retain(|_, route| callers.iter().any(|it| it.key == route.from && it.bound == route.bound));
        let mut workloads: BTreeSet<_> =
            callers.iter().flat_map(|it| it.catalog.backends_of(&it.key.service)).collect();
        if first.attachment == Attachment::Pod {
            // A pod that stops needs to know whether its callers can go to another cluster.
            workloads.extend(callers.iter().map(|caller| &caller.key.service));
        }
        let locate = |workload: &ServiceName| {
            (workload.clone(), channels.locate(ServiceKey { service: workload.clone(), ..first.key.clone() }))
        };
        Group { backends: workloads.into_iter().map(locate).collect(), routes, callers }
    }

    pub(super) fn doors(&self) -> impl Iterator<Item = &Door> {
        self.doors.keys()
    }

    /// Returns the addresses behind a door of pods or processes.
    pub(super) fn behind(&self, door: &Door) -> &[(Arc<Group>, Address)] {
        self.doors.get(door).map_or(&[], Vec::as_slice)
    }

    pub(super) fn senders_at(&self, door: &Door, kind: FlowKind) -> Vec<Sender> {
        if let Door::Inside(copy, dialled) = door {
            let sender = self.groups.iter().find_map(|group| {
                let position = group.callers.iter().position(|caller| caller.copy == *copy)?;
                let host = group.callers[position].address_plan().host_at(*dialled.ip())?.clone();
                group.sender(position, &Address { host, kind, port: dialled.port() })
            });
            return Vec::from_iter(sender);
        }
        let mut senders = Vec::new();
        for (group, address) in self.behind(door).iter().filter(|(_, address)| address.kind == kind) {
            senders.extend((0..group.callers.len()).filter_map(|position| group.sender(position, address)));
        }
        senders
    }

    /// Returns the routes that have been used.
    pub(super) fn routes(&self) -> Vec<Arc<Route>> {
        self.groups.iter().flat_map(|group| Vec::from_iter(group.routes.lock().values().cloned())).collect()
    }

    pub(super) fn locations(&self) -> impl Iterator<Item = &Locations> {
        self.groups.iter().flat_map(|group| group.backends.values())
    }

    /// Returns the names that the hosts files of processes need.
    pub(super) fn process_names(&self) -> BTreeMap<AppUid, AppNames> {
        let mut names = BTreeMap::new();
        for group in self.groups.iter().filter(|group| group.first().attachment == Attachment::NodeNetwork) {
            let Caller { copy: (replica, _), key, .. } = group.first();
            let empty = || AppNames { namespace: key.namespace.clone(), proxied: BTreeSet::new() };
            let hosts = group.proxied_services().flat_map(Service::hosts).map(|host| host.to_string());
            names.entry(replica.app).or_insert_with(empty).proxied.extend(hosts);
        }
        names
    }

    /// Returns, for each application with `openServices`, a process and the address of another workload.
    pub(super) fn calls_between_processes(&self) -> impl Iterator<Item = (&Caller, Address)> {
        self.groups.iter().filter_map(|group| {
            if !group.catalog().is_open || group.first().attachment != Attachment::NodeNetwork {
                return None;
            }
            group.callers.iter().find_map(|caller| {
                let is_of_another = |it: &&Service| !it.backends().contains(&caller.key.service);
                Some((caller, group.services().find(is_of_another)?.addresses().next()?))
            })
        })
    }
}
