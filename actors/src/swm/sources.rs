//! Passes the sources of the cluster's live nodes to the elector, and exports what its lead does about them.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_membership::Liveness;
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::lead::Lead;
use codeco_placement::sources::SourcesByNode;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::NodeId;
use codeco_protocol::sources::NodeSources;
use codeco_protocol::sources::residency::Borders;
use parking_lot::Mutex;

use super::ElectorRef;

/// Returns the regions of the member's classes. A lead has no use for the released channels.
pub(super) fn borders_input(member: &Member) -> ElectorInput {
    ElectorInput::Borders(Arc::new(Borders::new(&member.classes().get(), None)))
}

/// The source of the elector's knowledge of sources.
#[derive(Clone)]
pub(super) struct SourceFeed {
    member: Arc<Member>,
    /// The facts as they were last read, each with its decoded form, so that only a change is decoded.
    read: BTreeMap<NodeId, (Extensions, Arc<NodeSources>)>,
    /// The facts that the elector has received.
    sent: Option<SourcesByNode>,
}

impl SourceFeed {
    pub(super) fn new(member: &Arc<Member>) -> Self {
        Self { member: Arc::clone(member), read: BTreeMap::new(), sent: None }
    }

    /// Returns the facts of this node and of those that the failure detector sees alive. A core that starts takes
    /// them from here.
    pub(super) fn current(&mut self) -> SourcesByNode {
        let state = &self.member.shared_state;
        let mut earlier = std::mem::take(&mut self.read);
        let mut read = |node: NodeId, fact: &Extensions| {
            let known = earlier.remove(&node).filter(|(bytes, _)| bytes == fact);
            let decode = || Some((fact.clone(), Arc::new(fact.get::<NodeSources>().ok()??)));
            self.read.extend(known.or_else(decode).map(|entry| (node, entry)));
        };
        let mut peers = if self.member.fact().cut_off { Vec::new() } else { state.members() };
        peers
            .retain(|(peer, liveness)| *liveness == Liveness::Alive && peer.cluster() == state.own.cluster());
        state.with_views(|views| {
            for (peer, _) in &peers {
                if let Some(fact) = views.get(peer.id).and_then(|view| view.extensions(&FactKey::Sources)) {
                    read(peer.id, fact);
                }
            }
        });
        if let Some(Fact::Extensions(fact)) = state.own_fact(&FactKey::Sources) {
            read(state.own.id, &fact);
        }
        self.read.iter().map(|(node, (_, sources))| (*node, Arc::clone(sources))).collect()
    }

    /// Sends the facts if they have changed. A failed send is repeated in the next call. Only a voter can become the
    /// lead, so the other nodes are spared the memory.
    pub(super) fn update(&mut self, elector: &ElectorRef, is_voter: bool) {
        let current = if is_voter {
            self.current()
        } else {
            self.read.clear();
            SourcesByNode::new()
        };
        if self.sent.as_ref() != Some(&current) {
            let is_sent =
                elector.try_send(CoreMessage::Input(ElectorInput::Sources(current.clone()))).is_ok();
            self.sent = is_sent.then_some(current);
        }
    }
}

/// The figures of a lead about the copies that follow sources.
#[derive(Debug, Default)]
pub struct FollowingFigures(Mutex<Figures>);

#[derive(Debug, Default)]
struct Figures {
    moves: u32,
    /// `None` unless this node leads.
    of_lead: Option<LeadFigures>,
}

#[derive(Debug)]
struct LeadFigures {
    without_source: u32,
    braked_classes: Vec<String>,
}

impl FollowingFigures {
    /// Returns those of a member.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get_or_insert_with(Self::default)
    }

    pub(super) fn count_move(&self) {
        let mut figures = self.0.lock();
        figures.moves = figures.moves.saturating_add(1);
    }

    pub(super) fn observe(&self, lead: Option<&Lead>) {
        self.0.lock().of_lead = lead.map(|lead| LeadFigures {
            without_source: lead.mandates().map(|(_, m)| u32::from(m.without_source().is_some())).sum(),
            braked_classes: lead.braked_classes().map(str::to_owned).collect(),
        });
    }

    /// Returns the metrics of the agent `member`.
    #[must_use]
    pub fn metrics(&self, member: &Member) -> Vec<Metric> {
        let figures = self.0.lock();
        let mut metrics = vec![catalog::REPLICA_SOURCE_MOVES.value(figures.moves.into())];
        if let Some((lead, cluster)) = figures.of_lead.as_ref().zip(member.shared_state.own.cluster()) {
            let of_cluster = || ("cluster", cluster.to_string());
            let without = vec![(vec![of_cluster()], f64::from(lead.without_source))];
            metrics.push(catalog::CLUSTER_REPLICAS_WITHOUT_SOURCE.with(without));
            let braked = |class: &String| (vec![of_cluster(), ("class", class.clone())], 1.0);
            let braked = lead.braked_classes.iter().map(braked).collect();
            metrics.push(catalog::CLUSTER_SOURCE_BRAKE_ENGAGED.with(braked));
        }
        metrics
    }
}
