//! Spare images: a second node pulls the images of each movable service in advance, so that the service can fail over
//! while its registry is unreachable. `image_search.rs` finds that node then.
//!
//! Nothing is journalled. A new leader asks again, and a node that has the images pulls nothing.

use std::collections::BTreeMap;

use codeco_protocol::api::Each;
use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppUid, NodeId, ReplicaId, ServiceName};
use codeco_protocol::image_pulls::FetchImages;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{BootTime, Micros};

use super::images::PULLING_NODE;
use super::{Lead, LeadOutput, Mandate, is_available};
use crate::ranking::score;
use crate::rules::attempt::Stage;

/// Interval at which a node is asked while it pulls. It gives up after 30 s without a request.
pub(super) const ROUND: Micros = Micros::from_secs(10);
/// Interval at which the choice of a node, and its images, are confirmed.
const CONFIRM_EVERY: Micros = Micros::from_secs(300);
/// Maximum number of services for which one round ranks the nodes.
const RANKINGS_MAX: usize = 64;

type Service = (AppUid, ServiceName);

/// A node's last answer about the images of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpareState {
    /// It has not answered.
    Asked,
    /// Its words about its progress or failure.
    Lacks(String),
    /// It has all images.
    Held,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Spare {
    generation: u64,
    /// The node of the service's first running replica when the spare was chosen.
    primary: NodeId,
    /// `None` if no other node fits.
    node: Option<NodeId>,
    state: SpareState,
    due: BootTime,
}

/// The spare node of each service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SpareImages {
    next_round: BootTime,
    spares: BTreeMap<Service, Spare>,
}

fn service_of(replica: &ReplicaId) -> Service {
    (replica.app, replica.service.clone())
}

impl SpareImages {
    pub(super) fn handle_answer(
        &mut self,
        now: BootTime,
        from: NodeId,
        (replica, generation): (&ReplicaId, u64),
        lack: Option<String>,
    ) {
        let Some(spare) = self.spares.get_mut(&service_of(replica)) else { return };
        if spare.node == Some(from) && spare.generation == generation {
            if lack.is_none() {
                spare.due = now + CONFIRM_EVERY;
            }
            spare.state = lack.map_or(SpareState::Held, SpareState::Lacks);
        }
    }
}

/// Returns the node on which a replica runs, if another node could take it over.
fn movable_from(m: &Mandate) -> Option<NodeId> {
    let Stage::Held(copy) = m.stage else { return None };
    let is_settled = is_available(m.placed.run) && !m.is_outdated() && !m.recalled;
    let is_bound = m.is_bound_to(copy.node) || m.spec.each() == Some(Each::Node);
    (is_settled && !is_bound).then_some(copy.node)
}

impl Lead {
    /// Returns the node that is asked to keep the images of a replica's service, and its answer. That node may have the
    /// pull secrets.
    #[must_use]
    pub fn spare_of(&self, replica: &ReplicaId) -> Option<(NodeId, &SpareState)> {
        let spare = self.spare_images.spares.get(&service_of(replica))?;
        Some((spare.node?, &spare.state))
    }

    /// Returns `true` if a replica could move, and no node has yet been chosen for its present images.
    #[must_use]
    pub fn awaits_spare(&self, replica: &ReplicaId) -> bool {
        let Some(m) = self.mandates.get(replica) else { return false };
        let spare = self.spare_images.spares.get(&service_of(replica));
        movable_from(m).is_some_and(|node| self.can_pull(node))
            && spare.is_none_or(|spare| spare.generation < m.spec.generation)
            && self.has_two_pulling_nodes()
    }

    /// Chooses and asks the spare nodes that are due.
    pub(super) fn ask_for_spare_images(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        if now < self.spare_images.next_round {
            return;
        }
        self.spare_images.next_round = now + ROUND;
        let mut earlier = std::mem::take(&mut self.spare_images.spares);
        let mut due = Vec::new();
        for (service, running) in self.movable_services() {
            let (replica, primary) = running[0].clone();
            let Some(generation) = self.mandates.get(&replica).map(|m| m.spec.generation) else { continue };
            let mut spare = match earlier.remove(&service) {
                Some(spare) if (spare.generation, spare.primary) == (generation, primary) => spare,
                other => {
                    let node = other.and_then(|spare| spare.node);
                    Spare { generation, primary, node, state: SpareState::Asked, due: BootTime::default() }
                }
            };
            if spare.node.is_some_and(|node| !self.can_pull(node)) {
                spare.due = spare.due.min(now);
            }
            if spare.due <= now {
                due.push((spare.due, service.clone(), running));
            }
            self.spare_images.spares.insert(service, spare);
        }
        due.sort_by_key(|(since, ..)| *since);
        for (_, service, running) in due.into_iter().take(RANKINGS_MAX) {
            let present = self.spare_images.spares[&service].node;
            let node = self.choose_spare(now, &running, present);
            let Some(spare) = self.spare_images.spares.get_mut(&service) else { continue };
            if node != present {
                spare.node = node;
                spare.state = SpareState::Asked;
            }
            spare.due = now + ROUND;
            let replica = &running[0].0;
            if let (Some(node), Some(m)) = (node, self.mandates.get(replica)) {
                let request = FetchImages::spare(replica, &m.spec);
                self.send(node, ControlMessage::Extension(Extension::of(&request)), out);
            }
        }
    }

    fn can_pull(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| !member.lost && member.has_label(PULLING_NODE))
    }

    fn has_two_pulling_nodes(&self) -> bool {
        self.members.keys().filter(|node| self.can_pull(**node)).nth(1).is_some()
    }

    /// Returns the running replicas of each movable service, with their nodes.
    fn movable_services(&self) -> BTreeMap<Service, Vec<(ReplicaId, NodeId)>> {
        let mut services = BTreeMap::<_, Vec<_>>::new();
        if !self.has_two_pulling_nodes() {
            return services;
        }
        for (replica, m) in self.mandates() {
            if let Some(node) = movable_from(m).filter(|node| self.can_pull(*node)) {
                services.entry(service_of(replica)).or_default().push((replica.clone(), node));
            }
        }
        services
    }

    /// Picks a node that could take the first replica. One that has the images, or is getting them, saves a pull.
    fn choose_spare(
        &self,
        now: BootTime,
        running: &[(ReplicaId, NodeId)],
        present: Option<NodeId>,
    ) -> Option<NodeId> {
        let (replica, primary) = running.first()?;
        let m = self.mandates.get(replica)?;
        let mut refused = m.excluded_nodes(&self.earmarked_nodes(now));
        refused.insert(*primary);
        refused.extend(self.members.keys().filter(|node| !self.can_pull(**node)));
        let sites = self.sites(now, &m.node_request(replica, &refused));
        let ranking = score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile);
        let is_feasible =
            |node: &NodeId| ranking.candidates.iter().any(|it| it.id == *node && it.filter_reason.is_none());
        let mut with_images = present.into_iter().chain(running.iter().map(|(_, node)| *node));
        with_images.find(is_feasible).or_else(|| Some(ranking.best()?.id))
    }
}
