//! A network for each copy: a namespace with a link to the node, and with the entrances of the copy's channels. It
//! outlasts the agent and the restarts of containers, and ends when the copy is stopped.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | adds, takes over and removes networks |
//! | `record` | all that a later agent must know of one |
//! | `namespace` | the kernel's part |
//! | `plugins`, `firewall`, `programs` | the CNI plugins and iptables |
//! | `addresses` | the loopback addresses of channels and Services |
//! | `names` | /etc/hosts and /etc/resolv.conf |
//! | `subnet` | the range of addresses |
//! | `check`, `trial` | the check of `doctor` |

mod addresses;
mod check;
mod firewall;
mod names;
pub(crate) mod namespace;
mod plugins;
mod programs;
mod record;
mod subnet;
mod trial;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use codeco_protocol::channels::FlowKind;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::services::Catalog;
use codeco_protocol::token::Token;
use codeco_protocol::workload::{Workload, WorkloadSpec};
use futures::StreamExt as _;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use crate::guard::sandbox::CopyNetwork;
use crate::replica::RunningReplica;
use crate::runtime::entrances::{EntranceSockets, Listeners, redirect_in_namespace};
use crate::runtime::process::call_log::CopyId;
pub(crate) use addresses::{AddressPlan, entrance_of};
use firewall::{Firewall, Found, RuleError};
use names::Names;
pub(crate) use names::write_in_place;
use plugins::Plugins;
use record::{HostPort, Record};
pub use subnet::Subnet;

/// The folder in the agent's state with a folder for each network.
const FOLDER: &str = "networks";
const HOSTS_FILE: &str = "hosts";
const RESOLVER_FILE: &str = "resolv.conf";
/// Maximum number of networks that one call takes over or removes at a time.
const CHANGES_MAX: usize = 8;
/// The legacy backend of iptables announces no change, so the rules are polled.
const RULES_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The sockets in a copy's network, by the address that the copy dials.
type Entrances = BTreeMap<SocketAddrV4, EntranceSockets>;

#[derive(Debug, Clone)]
struct Attached {
    record: Record,
    names: Names,
    entrances: Result<Entrances, String>,
}

/// The networks of a node's copies. The starts and stops of one copy must not overlap.
#[derive(Debug)]
pub(crate) struct Network {
    folder: PathBuf,
    subnet: Subnet,
    plugins: Plugins,
    firewall: Firewall,
    listeners: Arc<Listeners>,
    attached: Mutex<BTreeMap<CopyId, Attached>>,
    /// The networks whose removal has failed. It is tried again with each later one.
    stuck: Mutex<Vec<Record>>,
    /// Held while host ports are opened again, so that none returns behind the removal of its network.
    host_ports_turn: tokio::sync::Mutex<()>,
    /// False once all networks were removed. Each start holds it for reading, because starts outlast the actors.
    takes_copies: tokio::sync::RwLock<bool>,
    /// The records of an earlier agent, until a listing tells which copies still run.
    inherited: tokio::sync::Mutex<Vec<Record>>,
    /// Marked when a network has come or gone.
    changed: watch::Sender<()>,
}

/// Returns `true` if the copies of `spec` stay in the node's network.
pub(crate) fn is_in_host_network(spec: &WorkloadSpec) -> bool {
    spec.pod_spec_json.contains("\"hostNetwork\"") && pod_of(spec)["hostNetwork"] == true
}

fn pod_of(spec: &WorkloadSpec) -> Value {
    serde_json::from_str(&spec.pod_spec_json).unwrap_or_default()
}

/// Runs `work` apart from the executor. `failure` says what its error means.
async fn blocking<T: Send + 'static>(
    failure: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let result = tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| format!("{failure}: {error}"))
}

impl Network {
    /// Reads the records in the agent's `state`. It changes nothing on the machine before the first copy.
    pub(crate) fn open(
        state: &Path,
        subnet: Subnet,
        plugins: Option<PathBuf>,
        listeners: Arc<Listeners>,
    ) -> Self {
        let folder = state.join(FOLDER);
        Self {
            subnet,
            plugins: Plugins::new(plugins),
            firewall: Firewall::new(subnet),
            listeners,
            attached: Mutex::default(),
            stuck: Mutex::default(),
            takes_copies: tokio::sync::RwLock::new(true),
            host_ports_turn: tokio::sync::Mutex::default(),
            inherited: tokio::sync::Mutex::new(Record::read_all(&folder)),
            changed: watch::Sender::new(()),
            folder,
        }
    }

    /// Gives a copy its network, unless it has one or stays in the node's.
    ///
    /// # Errors
    /// The reason why it cannot start now. It gets no further network while that of a failed attempt stays.
    pub(crate) async fn add(&self, workload: &Workload) -> Result<Option<CopyNetwork>, String> {
        if is_in_host_network(&workload.spec) {
            return Ok(None);
        }
        let takes_copies = self.takes_copies.read().await;
        if !*takes_copies {
            return Err("the node stops its work".to_owned());
        }
        let copy = (workload.replica.clone(), workload.token);
        let inherited = self.inherited.lock().await.extract_if(.., |record| record.is_of(workload)).next();
        let attached = self.attached.lock().get(&copy).cloned();
        let has_entrances = attached.as_ref().is_some_and(|attached| attached.entrances.is_ok());
        let record = match attached.map(|attached| attached.record).or(inherited) {
            Some(record) if record.is_intact() && has_entrances => return Ok(Some(self.describe(&record))),
            Some(record) if record.is_intact() => record,
            broken => {
                self.attached.lock().remove(&copy);
                if let Some(broken) = broken {
                    self.discard(broken).await;
                }
                self.create(workload).await.map_err(|why| format!("it has no network: {why}"))?
            }
        };
        let network = self.describe(&record);
        self.attach(record, workload).await?;
        Ok(Some(network))
    }

    /// Removes the network of a copy. No process of it may be left.
    pub(crate) async fn remove(&self, replica: &ReplicaId, token: Token) {
        self.remove_if(|record| record.replica == *replica && record.token == token).await;
    }

    /// Removes all networks, and makes no further one. No process of any copy may be left.
    pub(crate) async fn remove_all(&self) {
        *self.takes_copies.write().await = false;
        self.remove_if(|_| true).await;
    }

    async fn remove_if(&self, is_over: impl Fn(&Record) -> bool) {
        let mut over: Vec<_> = self.inherited.lock().await.extract_if(.., |record| is_over(record)).collect();
        over.extend(
            self.attached.lock().extract_if(.., |_, it| is_over(&it.record)).map(|(_, it)| it.record),
        );
        self.changed.send_replace(());
        over.append(&mut self.stuck.lock());
        let removals: Vec<_> = over.into_iter().map(|record| self.discard(record)).collect();
        futures::stream::iter(removals).buffer_unordered(CHANGES_MAX).collect::<()>().await;
    }

    /// Takes over the networks that an earlier agent has made for the `listed` copies, and removes its others. Later
    /// calls find nothing to do.
    pub(crate) async fn keep_only(&self, listed: &[RunningReplica]) {
        let mut inherited = self.inherited.lock().await;
        if inherited.is_empty() {
            return;
        }
        let settlements: Vec<_> =
            inherited.iter().map(|record| self.settle(record.clone(), listed)).collect();
        futures::stream::iter(settlements).buffer_unordered(CHANGES_MAX).collect::<()>().await;
        inherited.clear();
    }

    /// Restores the rules whenever a reload of the machine's firewall has removed them. Never returns.
    pub(crate) async fn maintain_rules(&self) {
        let mut changed = self.subscribe();
        let mut complete = None;
        loop {
            while self.attached.lock().is_empty() {
                let _ = changed.changed().await;
            }
            // The listing is taken first, so a reload during the repair shows in the next one.
            let listed = firewall::listing().await.ok();
            if listed.is_none() || listed != complete {
                self.firewall.distrust().await;
                complete = match self.ensure_rules().await {
                    Ok(()) => listed.filter(|listed| listed.len() >= firewall::RULES),
                    Err(error) => {
                        tracing::warn!(%error, "the firewall rules for containers cannot be restored");
                        None
                    }
                };
            }
            tokio::time::sleep(RULES_CHECK_INTERVAL).await;
        }
    }

    async fn settle(&self, record: Record, listed: &[RunningReplica]) {
        let mut workloads = listed.iter().map(|listed| &listed.workload);
        let workload = workloads.find(|workload| record.is_of(workload));
        let Some(workload) = workload.filter(|_| record.address.is_some()) else {
            return self.discard(record).await;
        };
        if let Err(why) = self.attach(record, workload).await {
            tracing::warn!(replica = %workload.replica, why, "a copy cannot use its channels");
        }
    }

    /// Returns the address of a copy that has a network.
    pub(crate) fn address(&self, replica: &ReplicaId, token: Token) -> Option<IpAddr> {
        self.attached.lock().get(&(replica.clone(), token))?.record.address
    }

    /// Returns `true` if a copy has this address.
    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.attached.lock().values().any(|attached| attached.record.address == Some(address))
    }

    /// Returns `true` if a copy has this port of the node as a host port.
    pub(crate) fn has_host_port(&self, kind: FlowKind, port: u16) -> bool {
        let attached = self.attached.lock();
        let mut host_ports = attached.values().flat_map(|attached| &attached.record.host_ports);
        host_ports.any(|host_port| host_port.socket() == Some((kind, port)))
    }

    /// Returns the sockets that a copy reaches at `dialled`, or the reason why they could not be opened. Returns `None`
    /// while it has no network.
    pub(crate) fn entrance(
        &self,
        copy: &CopyId,
        dialled: SocketAddrV4,
    ) -> Option<Result<EntranceSockets, String>> {
        match &self.attached.lock().get(copy)?.entrances {
            Ok(entrances) => entrances.get(&dialled).cloned().map(Ok),
            Err(why) => Some(Err(why.clone())),
        }
    }

    /// Updates the entrances and the hosts file of a copy, if it has a network. A failure is retried by the next call.
    pub(crate) async fn set_catalog(&self, copy: &CopyId, catalog: Arc<Catalog>) {
        // An equal catalog is written once too, because an earlier agent may have left another one in the file.
        let is_outdated = |attached: &&Attached| {
            let known = &attached.names.catalog;
            !Arc::ptr_eq(known, &catalog) && (!known.services.is_empty() || !catalog.services.is_empty())
        };
        let attached = self.attached.lock().get(copy).filter(is_outdated).cloned();
        let Some(Attached { record, mut names, entrances: Ok(open) }) = attached else { return };
        let Some(address) = record.address else { return };
        names.catalog = catalog;
        let (dialled, hosts) = (names.plan().entrances(), names.hosts(address));
        let (file, namespace) = (record.folder(&self.folder).join(HOSTS_FILE), record.namespace());
        let listeners = Arc::clone(&self.listeners);
        let update = move || {
            let entrances = open_entrances(&record, &dialled, open, &listeners)?;
            write_in_place(&file, &hosts)?;
            Ok(entrances)
        };
        match blocking("its network cannot be updated", update).await {
            Ok(entrances) => {
                if let Some(attached) = self.attached.lock().get_mut(copy)
                    && attached.record.namespace() == namespace
                {
                    attached.names = names;
                    attached.entrances = Ok(entrances);
                }
            }
            Err(why) => {
                tracing::warn!(replica = %copy.0, why, "a replica cannot use its application's new Services");
            }
        }
    }

    /// Returns a receiver that is marked when a network has come or gone.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Runs short `work` on a thread in the network of a copy, and waits for it.
    pub(crate) fn inside<T: Send>(
        &self,
        copy: &CopyId,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        let path = self.attached.lock().get(copy).map(|attached| attached.record.namespace());
        namespace::inside(&path.ok_or(io::ErrorKind::NotFound)?, work)
    }

    fn describe(&self, record: &Record) -> CopyNetwork {
        let folder = record.folder(&self.folder);
        CopyNetwork {
            namespace: record.namespace(),
            addresses: record.address.into_iter().collect(),
            hosts: folder.join(HOSTS_FILE),
            resolv_conf: folder.join(RESOLVER_FILE),
        }
    }

    fn check_subnet(&self) -> Result<(), String> {
        match self.subnet.conflict_in(&fs::read_to_string("/proc/net/route").unwrap_or_default()) {
            Some(route) => {
                Err(format!("the subnet {} of containers overlaps the node's {route}", self.subnet))
            }
            None => Ok(()),
        }
    }

    /// A reload of the machine's firewall removes the rules of host ports together with the agent's own.
    async fn ensure_rules(&self) -> Result<(), RuleError> {
        if self.firewall.ensure().await? == Found::Complete {
            return Ok(());
        }
        let _turn = self.host_ports_turn.lock().await;
        let records: Vec<_> = self.attached.lock().values().map(|attached| attached.record.clone()).collect();
        for record in records {
            if let Err(why) = self.plugins.reopen_host_ports(&record).await {
                tracing::warn!(replica = %record.replica, why, "the host ports of a copy stay closed");
            }
        }
        Ok(())
    }

    async fn create(&self, workload: &Workload) -> Result<Record, String> {
        self.plugins.folder()?;
        self.check_subnet()?;
        self.ensure_rules().await.map_err(|error| format!("{error}; {}", error.remedy()))?;
        let stuck = self.stuck.lock().extract_if(.., |record| record.is_of(workload)).next();
        if let Some(record) = stuck
            && let Err(why) = self.tear_down(&record).await
        {
            self.stuck.lock().push(record);
            return Err(format!("that of its last attempt cannot be removed: {why}"));
        }
        let pod = pod_of(&workload.spec);
        let mut record = Record::new(workload, &pod, self.subnet);
        record.host_ports.iter().try_for_each(HostPort::check_free)?;
        if let Err(why) = self.build(&mut record, workload, &pod).await {
            self.discard(record).await;
            return Err(why);
        }
        Ok(record)
    }

    /// The record is written first, so that a later agent can remove whatever follows.
    async fn build(&self, record: &mut Record, workload: &Workload, pod: &Value) -> Result<(), String> {
        let (begun, networks) = (record.clone(), self.folder.clone());
        let make = move || begun.write(&networks).and_then(|()| namespace::create(&begun.namespace()));
        blocking("its namespace cannot be made", make).await?;
        let link = self.plugins.connect(&record.id, &record.subnet).await?;
        self.free_host_ports(record).await?;
        self.plugins.open_host_ports(record, &link).await?;
        record.address = Some(link.address);
        let hosts = Names::of(workload, pod).hosts(link.address);
        let (complete, networks, pod) = (record.clone(), self.folder.clone(), pod.clone());
        let finish = move || {
            namespace::guard_link(&link.interface, firewall::GROUP)?;
            let folder = complete.folder(&networks);
            write_in_place(&folder.join(HOSTS_FILE), &hosts)?;
            write_in_place(&folder.join(RESOLVER_FILE), &names::Resolver::of_node().text_for(&pod))?;
            complete.write(&networks)
        };
        blocking("its link and its files cannot be set up", finish).await
    }

    /// The lead gives a host port to a second copy only when the first has ended, as a job that is still listed has.
    /// The older rule would go on taking the packets.
    async fn free_host_ports(&self, wanted: &Record) -> Result<(), String> {
        let holders: Vec<_> = {
            let attached = self.attached.lock();
            let records = attached.values().map(|attached| &attached.record);
            records.filter(|record| record.shares_a_host_port_with(wanted)).cloned().collect()
        };
        for mut holder in holders {
            self.plugins.close_host_ports(&holder).await?;
            if let Some(attached) = self.attached.lock().get_mut(&(holder.replica.clone(), holder.token)) {
                attached.record.host_ports.clear();
            }
            holder.host_ports.clear();
            let networks = self.folder.clone();
            blocking("the record of an ended copy cannot be changed", move || holder.write(&networks))
                .await?;
        }
        Ok(())
    }

    /// Opens the entrances of a complete network, and makes it known even if that fails.
    async fn attach(&self, record: Record, workload: &Workload) -> Result<(), String> {
        let names = Names::of(workload, &pod_of(&workload.spec));
        let dialled = names.plan().entrances();
        let (network, listeners) = (record.clone(), Arc::clone(&self.listeners));
        let open = move || open_entrances(&network, &dialled, Entrances::new(), &listeners);
        let entrances =
            blocking("the entrances of its channels, which need nftables, cannot be opened", open).await;
        let outcome = entrances.as_ref().map(drop).map_err(String::clone);
        self.attached
            .lock()
            .insert((record.replica.clone(), record.token), Attached { record, names, entrances });
        self.changed.send_replace(());
        outcome
    }

    /// A network that cannot be removed keeps its record, for a later attempt or the next agent.
    async fn discard(&self, record: Record) {
        if let Err(why) = self.tear_down(&record).await {
            tracing::warn!(replica = %record.replica, why, "the network of a copy was not removed");
            self.stuck.lock().push(record);
        }
    }

    /// The address is freed only after the host ports, which would otherwise lead to its next holder.
    async fn tear_down(&self, record: &Record) -> Result<(), String> {
        let (path, folder) = (record.namespace(), record.folder(&self.folder));
        // The file is made first and removed last, and a reboot removes it with all the rest.
        if path.exists() {
            drop(self.host_ports_turn.lock().await);
            self.plugins.close_host_ports(record).await?;
            self.plugins.disconnect(&record.id, &record.subnet).await?;
            blocking("its namespace stays", move || namespace::remove(&path)).await?;
        }
        // A full disk may have kept the folder from being made.
        let remove = move || if folder.exists() { fs::remove_dir_all(folder) } else { Ok(()) };
        blocking("its folder stays", remove).await
    }
}

/// Opens the entrances inside a namespace, where no other copy can reach them. Those that are `open` are reused.
fn open_entrances(
    network: &Record,
    dialled: &BTreeSet<SocketAddrV4>,
    mut open: Entrances,
    listeners: &Arc<Listeners>,
) -> io::Result<Entrances> {
    if open.keys().eq(dialled) {
        return Ok(open);
    }
    let executor = tokio::runtime::Handle::current();
    namespace::inside(&network.namespace(), || {
        let _context = executor.enter();
        let mut entrances = Entrances::new();
        for address in dialled {
            let name = format!("{address} in {}", network.id);
            let free_port = SocketAddr::from((*address.ip(), 0));
            let sockets = match open.remove(address) {
                Some(sockets) => sockets,
                None => EntranceSockets::lasting(listeners, name, free_port)?,
            };
            entrances.insert(*address, sockets);
        }
        let redirects: Vec<_> =
            entrances.iter().map(|(address, sockets)| sockets.redirect_from(*address)).collect();
        redirect_in_namespace(&redirects)?;
        Ok(entrances)
    })
}
