//! Tells the lead which of its lost members have no Node in Kubernetes any more.
//!
//! The Nodes are watched only while a member is lost, so a healthy cluster pays nothing. Each watch begins with a
//! list that is newer than the loss, which also finds the deletions from a time without a lead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::swm::ElectorRef;
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::lead::Lead;
use codeco_protocol::ids::{NodeId, NodeName};
use codeco_protocol::token::Term;
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Node;
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Client, ResourceExt as _};
use tokio::sync::watch;

/// Pause before the Nodes are listed again after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

type NodeMeta = PartialObjectMeta<Node>;

#[derive(Debug, Clone, PartialEq, Eq)]
struct LostNode {
    id: NodeId,
    name: NodeName,
    /// True if a living member has the same name, and so owns the Node.
    is_replaced: bool,
}

/// The lost members of the lead in this process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct LostNodes {
    /// The lead drops what it was told when its term ends.
    term: Term,
    nodes: Vec<LostNode>,
}

impl LostNodes {
    pub(super) fn of(lead: &Lead) -> Self {
        let lost = lead.members().filter(|(_, member)| member.lost).map(|(id, member)| {
            let mut living = lead.members().filter(|(_, other)| !other.lost && other.reported.is_some());
            let is_replaced = living.any(|(_, other)| other.name == member.name);
            LostNode { id, name: member.name.clone(), is_replaced }
        });
        Self { term: lead.term(), nodes: lost.collect() }
    }
}

/// One watch's knowledge of the Nodes of the lost members.
struct Search<'a> {
    lost: &'a [LostNode],
    found: BTreeSet<String>,
    is_listed: bool,
}

impl Search<'_> {
    /// Handles an event of the watch, and returns the members without a Node. Half a list shows none.
    fn handle(&mut self, event: Event<NodeMeta>) -> BTreeSet<NodeId> {
        match event {
            Event::Init => {
                self.found.clear();
                self.is_listed = false;
            }
            Event::InitDone => self.is_listed = true,
            Event::InitApply(node) | Event::Apply(node) => {
                self.found.insert(node.name_any());
            }
            Event::Delete(node) => {
                self.found.remove(&node.name_any());
            }
        }
        let is_deleted = |node: &&LostNode| node.is_replaced || !self.found.contains(node.name.as_str());
        self.lost.iter().filter(|_| self.is_listed).filter(is_deleted).map(|node| node.id).collect()
    }
}

/// Returns the actor `deleted-nodes`, which is idle unless this agent leads and has lost a member.
pub(super) fn child(
    client: Client,
    member: &Arc<Member>,
    lost: watch::Receiver<LostNodes>,
    elector: &ElectorRef,
) -> ChildSpec {
    let (member, elector) = (Arc::clone(member), elector.clone());
    loop_child("deleted-nodes", move || {
        follow(Api::all(client.clone()), Arc::clone(&member), lost.clone(), elector.clone())
    })
}

async fn follow(
    api: Api<NodeMeta>,
    member: Arc<Member>,
    mut lost: watch::Receiver<LostNodes>,
    elector: ElectorRef,
) {
    loop {
        let mut nodes = lost.borrow_and_update().nodes.clone();
        nodes.retain(|node| !has_other_runtime(&member, node.id));
        tokio::select! {
            () = search(&api, &nodes, &elector), if !nodes.is_empty() => {}
            changed = lost.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns `true` for a member that is known to run without Kubernetes, and so never had a Node.
fn has_other_runtime(member: &Member, node: NodeId) -> bool {
    member.shared_state.with_views(|views| {
        let host = views.get(node).and_then(|view| view.host());
        host.is_some_and(|host| {
            host.discovered.iter().any(|(key, value)| key == "runtime" && value != "kubernetes")
        })
    })
}

/// Keeps the lead informed until the watch fails, and then pauses.
async fn search(api: &Api<NodeMeta>, lost: &[LostNode], elector: &ElectorRef) {
    let tell = |nodes| elector.try_send(CoreMessage::Input(ElectorInput::DeletedNodes(nodes))).is_ok();
    let mut search = Search { lost, found: BTreeSet::new(), is_listed: false };
    let mut told = None;
    let mut events = std::pin::pin!(watcher(api.clone(), watcher::Config::default()));
    while let Some(event) = events.next().await {
        let deleted = match event {
            Ok(event) => search.handle(event),
            Err(error) => {
                tracing::debug!(%error, "it is unknown whether the Nodes of lost members exist");
                break;
            }
        };
        if search.is_listed && told.as_ref() != Some(&deleted) {
            if !tell(deleted.clone()) {
                break;
            }
            told = Some(deleted);
        }
    }
    // A Node may register again while nobody looks.
    if told.is_some() {
        tell(BTreeSet::new());
    }
    tokio::time::sleep(RETRY_PAUSE).await;
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    fn node(name: &str) -> NodeMeta {
        let mut node = NodeMeta::default();
        node.metadata.name = Some(name.to_owned());
        node
    }

    #[test]
    fn node_counts_as_deleted_only_by_a_whole_list_and_until_it_registers_again() {
        let lost = [(1, "a", false), (2, "b", false), (3, "c", true)].map(|(id, name, is_replaced)| {
            LostNode { id: MemberId(id), name: NodeName::new(name).unwrap(), is_replaced }
        });
        let mut search = Search { lost: &lost, found: BTreeSet::new(), is_listed: false };
        let mut after = |event| search.handle(event).into_iter().map(|id| id.0).collect::<Vec<_>>();
        assert!(after(Event::InitApply(node("a"))).is_empty());
        assert!(after(Event::InitApply(node("c"))).is_empty());
        assert_eq!(after(Event::InitDone), [2, 3]);
        assert_eq!(after(Event::Delete(node("a"))), [1, 2, 3]);
        assert_eq!(after(Event::Apply(node("b"))), [1, 3]);
        assert!(after(Event::Init).is_empty());
    }
}
