//! Service discovery for replicas on plain Linux: one file per application, in the format of /etc/hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use codeco_fabric::clock::boot_now;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_membership::{Liveness, View};
use codeco_protocol::ids::{AppUid, Namespace};
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::services::dns_aliases;

use super::Workloads;
use crate::agent::channels::{loopback_address, own_port_address};
use crate::runtime::containers::network::write_in_place;

/// Refresh interval while a replica with peers is running. Its peers are the services to which it has
/// channels.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// The most recently written lines, by application.
pub(super) type HostsByApp = BTreeMap<AppUid, String>;

/// The Service names of one application.
#[derive(Debug)]
pub(in crate::agent) struct AppNames {
    pub(in crate::agent) namespace: Namespace,
    /// The names that lead to the agent, wherever their backends run.
    pub(in crate::agent) proxied: BTreeSet<String>,
}

impl Workloads {
    /// Returns the actor `hosts-files`, which keeps them up to date as replicas move, if the runtime uses any.
    pub(in crate::agent) fn hosts_child(self: &Arc<Self>) -> Option<ChildSpec> {
        self.runtime.hosts_folder()?;
        let workloads = Arc::clone(self);
        Some(loop_child("hosts-files", move || Arc::clone(&workloads).maintain_hosts()))
    }

    async fn maintain_hosts(self: Arc<Self>) {
        loop {
            while self.write_hosts().await {
                tokio::time::sleep(REFRESH_INTERVAL).await;
            }
            self.peer_copy_started.notified().await;
        }
    }

    /// Updates the files. Returns `false` if no application needs one.
    pub(super) async fn write_hosts(&self) -> bool {
        let Some(folder) = self.runtime.hosts_folder() else { return false };
        let mut written = self.hosts.lock().await;
        let mut apps: BTreeMap<AppUid, BTreeSet<String>> = BTreeMap::new();
        for (replica, run) in self.runs().iter().filter(|(_, run)| !run.peers.is_empty()) {
            apps.entry(replica.app).or_default().extend(run.peers.iter().cloned());
        }
        let lines: HostsByApp = apps.iter().map(|(app, peers)| (*app, self.lines_of(*app, peers))).collect();
        if lines != *written {
            let (before, after) = (written.clone(), lines.clone());
            match tokio::task::spawn_blocking(move || write_all(&folder, &before, &after)).await {
                Ok(Ok(())) => written.clone_from(&lines),
                failure => tracing::debug!(?failure, "the addresses of services were not written"),
            }
        }
        !lines.is_empty()
    }

    fn lines_of(&self, app: AppUid, peers: &BTreeSet<String>) -> String {
        let own = &self.member.shared_state.own;
        let has_entrance = |name: &str| self.redirects.has(own_port_address(own, app, name));
        let mut addresses = self.addresses(app, has_entrance);
        let service_names = self.service_names.lock();
        let services = service_names.get(&app);
        let absent: Vec<_> = peers.iter().filter(|peer| !addresses.contains_key(*peer)).collect();
        let proxied = services.into_iter().flat_map(|services| &services.proxied);
        for name in proxied.chain(absent).filter(|name| has_entrance(name)) {
            addresses.insert(name.clone(), vec![own_port_address(own, app, name).into()]);
        }
        let mut lines = Vec::new();
        for (name, addresses) in addresses {
            for address in addresses {
                // A StatefulSet replica must be able to resolve its own host name.
                if let Some((host_name, _)) = name.split_once('.') {
                    lines.push(format!("{address}\t{host_name}\n"));
                }
                // A guard looks for a line that has only the short name.
                lines.push(format!("{address}\t{name}\n"));
                lines
                    .extend(services.map(|it| format!("{address}\t{}\n", dns_aliases(&name, &it.namespace))));
            }
        }
        lines.extend(
            peers.iter().map(|peer| format!("{}\t{peer}.channel\n", loopback_address(own, app, peer))),
        );
        lines.concat()
    }

    /// Returns the nodes of each service, local copies first. Lists only the ready copies of a service, or all
    /// if none is ready. A container does not listen at its node's address, so it is left to the channel. So is
    /// a copy in another cluster if its name `has_channel`: that node may be behind NAT.
    fn addresses(&self, app: AppUid, has_channel: impl Fn(&str) -> bool) -> BTreeMap<String, Vec<IpAddr>> {
        let shared_state = &self.member.shared_state;
        let own = shared_state.own_view(boot_now());
        // The tuples sort by service, then ready before unready, then local before remote.
        let mut copies = BTreeSet::new();
        shared_state.with_views(|views| {
            let is_alive = |view: &&View| {
                matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
            };
            for view in views.iter().filter(is_alive).chain([&own]).filter(|view| !runs_containers(view)) {
                let Some(address) = view.member().and_then(|member| member.address) else { continue };
                for fact in view
                    .replicas()
                    .filter(|fact| fact.replica.app == app && fact.state.held == HeldPhase::Committed)
                {
                    let is_abroad = view.identity.cluster() != own.identity.cluster();
                    if is_abroad && has_channel(fact.replica.service.as_str()) {
                        continue;
                    }
                    let is_remote = view.identity != own.identity;
                    copies.insert((
                        fact.replica.service.clone(),
                        fact.state.run != RunPhase::Ready,
                        is_remote,
                        address.ip(),
                    ));
                }
            }
        });
        let services_with_ready_copy: BTreeSet<_> =
            copies.iter().filter(|(_, unready, ..)| !unready).map(|(service, ..)| service).collect();
        // A copy is listed if it is ready, or if no copy of its service is.
        let listed = copies
            .iter()
            .filter(|(service, unready, ..)| !unready || !services_with_ready_copy.contains(service));
        let mut addresses = BTreeMap::<_, Vec<_>>::new();
        for (service, .., address) in listed {
            addresses.entry(service.to_string()).or_default().push(*address);
        }
        // The nodes of `codeco dev` have loopback addresses, and a server there may listen on 127.0.0.1 alone.
        let localhost = IpAddr::from(Ipv4Addr::LOCALHOST);
        for nodes in addresses.values_mut() {
            if nodes.iter().all(|node| node.is_loopback() && *node != localhost) {
                nodes.push(localhost);
            }
        }
        addresses
    }
}

fn runs_containers(view: &View) -> bool {
    let mut facts = view.host().into_iter().flat_map(|host| &host.discovered);
    facts.any(|(name, value)| name == "runtime" && value == "containers")
}

/// Writes the files whose lines have changed, and removes obsolete ones. Each file begins with this machine's
/// /etc/hosts.
fn write_all(folder: &Path, before: &HostsByApp, after: &HostsByApp) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let machine_hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    for (app, lines) in after.iter().filter(|(app, lines)| before.get(app) != Some(lines)) {
        write_in_place(&folder.join(app.to_string()), &format!("{machine_hosts}\n{lines}"))?;
    }
    for app in before.keys().filter(|app| !after.contains_key(app)) {
        let _ = fs::remove_file(folder.join(app.to_string()));
    }
    Ok(())
}
