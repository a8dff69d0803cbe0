//! The list of a cluster's exposed ports. The lead makes it from its mandates and publishes it. Each node keeps the
//! last one on its disk, so its ports stay open without a lead, and open at once after a reboot.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use codeco_actors::swm::AgentWatcher;
use codeco_fabric::peers::LinksObserver as _;
use codeco_fabric::process::Member;
use codeco_placement::lead::{Lead, Mandate};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::extension::{Content as _, Extension, Extensions};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::node_ports::{NODE_PORTS_MAX, NodePort, NodePortsFact};

use super::{Carrier, NOT_OPENED, WayIn};

/// The file in the agent's state folder. It has the bytes of the lead's fact.
const FILE: &str = "node-ports";

/// Returns the ports that the cluster's services want, those of older applications first.
fn wishes(lead: &Lead) -> Vec<NodePort> {
    let mut newest: BTreeMap<_, &Mandate> = BTreeMap::new();
    for (replica, mandate) in lead.mandates() {
        let known = newest.entry((replica.app, &replica.service)).or_insert(mandate);
        if mandate.spec.generation > known.spec.generation {
            *known = mandate;
        }
    }
    let mut wishes = Vec::new();
    for ((_, service), mandate) in newest {
        for port in mandate.spec.exposed_ports(service) {
            let (namespace, app) = (mandate.context.namespace.clone(), mandate.context.name.clone());
            let service = ServiceKey { namespace, app, service: service.clone() };
            // Epochs start at the time at which an application was created.
            wishes.push((mandate.epoch.number, NodePort { service, port, is_taken: false }));
        }
    }
    wishes.sort();
    wishes.into_iter().map(|(_, wish)| wish).collect()
}

/// Adds the ports of the services that a new lead has not heard of yet. It learns of them as their nodes report.
fn add_unreported(wishes: &mut Vec<NodePort>, before: &[NodePort]) {
    let reported: BTreeSet<_> = wishes.iter().map(|wish| wish.service.clone()).collect();
    wishes.extend(before.iter().filter(|port| !reported.contains(&port.service)).cloned());
}

/// Gives each number to the service that had it `before`, or else to the first that wants it. Returns the list, and
/// the ports for which it has no room.
fn assign(mut wishes: Vec<NodePort>, before: &[NodePort]) -> (Vec<NodePort>, Vec<NodePort>) {
    wishes.sort_by_cached_key(|wish| {
        let is_held = before
            .iter()
            .any(|it| !it.is_taken && it.service == wish.service && it.port.collides_with(&wish.port));
        (!is_held, wish.port.node_port.is_none())
    });
    let unlisted = wishes.split_off(wishes.len().min(NODE_PORTS_MAX));
    let mut table: Vec<NodePort> = Vec::new();
    for wish in wishes {
        let is_taken = table.iter().any(|it| it.port.collides_with(&wish.port));
        table.push(NodePort { is_taken, ..wish });
    }
    table.sort();
    table.dedup();
    (table, unlisted)
}

/// Returns the list that the agent's last run has stored.
pub(super) fn load(state: &Path) -> Vec<NodePort> {
    let Ok(bytes) = std::fs::read(state.join(FILE)) else { return Vec::new() };
    let stored = Extension { number: NodePortsFact::NUMBER, bytes: bytes.into() }.get::<NodePortsFact>();
    let stored =
        stored.inspect_err(|error| tracing::warn!(%error, "exposed ports wait for the leader's list"));
    stored.ok().flatten().unwrap_or_default().ports()
}

impl Carrier {
    /// Publishes the list of the lead on this node. Call it before the fact about the cluster is published: a node
    /// that has that fact takes a missing list for an empty one.
    pub(in crate::agent) fn list_node_ports(&self, member: &Member, lead: &Lead) {
        let way_in = &self.way_in;
        if way_in.settings.get().is_none() {
            return;
        }
        let before = way_in.table.borrow().clone();
        let mut wishes = wishes(lead);
        if !lead.is_ready() {
            add_unreported(&mut wishes, &before);
        }
        let (table, unlisted) = assign(wishes, &before);
        if std::mem::replace(&mut *way_in.unlisted.lock(), unlisted.len()) != unlisted.len() {
            for NodePort { service, .. } in &unlisted {
                let message =
                    format!("a port stays closed, because the cluster exposes {NODE_PORTS_MAX} already");
                self.channels.report(NOT_OPENED, service, &message);
            }
        }
        let fact = (!table.is_empty()).then(|| Fact::Extensions(Extensions::of(&NodePortsFact::of(&table))));
        way_in.set_table(table);
        member.shared_state.replace_fact(&FactKey::NodePorts, fact);
    }
}

impl WayIn {
    fn set_table(&self, table: Vec<NodePort>) {
        self.table.send_if_modified(|known| std::mem::replace(known, table) != *known);
    }

    /// Takes over the list of a lead on another node. Never returns.
    pub(super) async fn follow_lead(&self, member: &Member, watcher: &AgentWatcher) {
        let shared_state = &member.shared_state;
        let mut changes = shared_state.subscribe_fleet_changes();
        loop {
            let lead = watcher.lead().filter(|lead| *lead != shared_state.own.id);
            let listed = shared_state.with_views(|views| {
                let view = views.get(lead?).filter(|view| view.cluster().is_some())?;
                Some(view.node_ports().unwrap_or_default())
            });
            if let Some(fact) = listed {
                self.set_table(fact.ports());
            }
            // The sender lives as long as the shared state, so `changed` never fails.
            let _ = changes.changed().await;
        }
    }

    /// Stores each new list. Never returns.
    pub(super) async fn keep_stored(&self) {
        let Some(settings) = self.settings.get() else { return };
        let mut changes = self.table.subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let (state, table) = (settings.state.clone(), changes.borrow_and_update().clone());
            let stored = tokio::task::spawn_blocking(move || {
                if load(&state) == table {
                    return Ok(());
                }
                let bytes = Extension::of(&NodePortsFact::of(&table)).bytes;
                atomic_file::replace(&state.join(FILE), &bytes[..], atomic_file::PRIVATE, Durability::Synced)
            });
            if let Ok(Err(error)) = stored.await {
                tracing::warn!(%error, "after a restart, exposed ports will wait for the leader's list");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::PortProtocol;
    use codeco_protocol::node_ports::ExposedPort;

    use super::*;

    fn wish(app: &str, number: u16, protocol: PortProtocol) -> NodePort {
        let service = ServiceKey {
            namespace: "default".parse().unwrap(),
            app: app.parse().unwrap(),
            service: "web".parse().unwrap(),
        };
        NodePort {
            service,
            port: ExposedPort { node_port: Some(number), protocol, target: 80, name: None },
            is_taken: false,
        }
    }

    fn holders(table: &[NodePort]) -> Vec<&str> {
        table.iter().filter(|it| !it.is_taken).map(|it| it.service.app.as_str()).collect()
    }

    #[test]
    fn port_stays_with_its_holder_and_then_passes_to_the_oldest() {
        let [old, young] = ["old", "young"].map(|app| wish(app, 30_080, PortProtocol::Tcp));
        let both = || vec![old.clone(), young.clone(), wish("dns", 30_080, PortProtocol::Udp)];
        assert_eq!(holders(&assign(both(), &[]).0), ["dns", "old"]);
        let (table, _) = assign(both(), std::slice::from_ref(&young));
        assert_eq!(holders(&table), ["dns", "young"]);
        assert_eq!(assign(both(), &table).0, table);
        assert_eq!(holders(&assign(vec![old], &table).0), ["old"]);
    }

    #[test]
    fn port_stays_with_a_holder_whose_node_has_not_reported_yet() {
        let [holder, rival] = ["holder", "rival"].map(|app| wish(app, 30_080, PortProtocol::Tcp));
        let (before, _) = assign(vec![holder, rival.clone()], &[]);
        for mut reported in [Vec::new(), vec![rival]] {
            add_unreported(&mut reported, &before);
            assert_eq!(assign(reported, &before).0, before);
        }
    }

    #[test]
    fn full_list_keeps_the_ports_that_are_open() {
        let open = wish("young", 1, PortProtocol::Tcp);
        let many = (2..).take(NODE_PORTS_MAX).map(|number| wish("old", number, PortProtocol::Tcp));
        let (table, unlisted) = assign(many.chain([open.clone()]).collect(), std::slice::from_ref(&open));
        assert!(table.contains(&open));
        assert_eq!((table.len(), unlisted.len()), (NODE_PORTS_MAX, 1));
    }
}
