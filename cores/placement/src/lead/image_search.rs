//! The search for a node that has a replica's images, while the chosen node cannot reach their registry.
//!
//! A site that is cut off can start only what its nodes hold. So the lead asks a node on which a copy is slow to start,
//! or which pulls for the next copy, how things stand. If the registry is unreachable, it asks the other nodes, and
//! takes the first that has all images. These questions begin no pull, and nothing is journalled.
//!
//! Nodes do not publish their images and scores ignore them, or replicas would crowd on the first node to
//! pull.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::image_pulls::{FetchImages, ImageStock};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::images::PULLING_NODE;
use super::outgoing::OutgoingCopy;
use super::waits::WaitReason;
use super::{Cause, Lead, LeadOutput, Mandate, Member};
use crate::ranking::score;
use crate::rules::attempt::Stage;

/// Time before the first question, and between two.
pub(super) const ASK_EVERY: Micros = Micros::from_secs(3);
/// Maximum number of other nodes that are asked in one round.
const ASKED_MAX: usize = 32;

/// The node whose pull holds a replica up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Puller {
    node: NodeId,
    generation: u64,
    /// The copy that waits there; `None` if the node pulls ahead, while the last copy serves.
    copy: Option<Token>,
}

/// The state of one search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ImageSearch {
    puller: Puller,
    /// `None` once the puller has the images.
    next_question: Option<BootTime>,
    /// The other nodes that have been asked since the puller last said that it cannot reach the registry.
    asked: Vec<NodeId>,
    /// The number of questions to other nodes, so that the rounds reach all of a large cluster.
    questions: usize,
}

/// A node that holds the images of one generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Holder {
    node: NodeId,
    generation: u64,
}

impl Mandate {
    /// Returns the node that a search has found for the next copy.
    pub(super) fn image_holder(&self) -> Option<NodeId> {
        let holder = self.change.image_holder.as_deref()?;
        (holder.generation == self.spec.generation).then_some(holder.node)
    }

    /// Lets the next copy go to `holder`, and gives up a copy that has not started at the puller.
    fn leave_puller(&mut self, now: BootTime, puller: Puller, holder: NodeId) {
        self.change.image_search = None;
        self.change.image_holder = Some(Box::new(Holder { node: holder, generation: puller.generation }));
        self.search.next_try = self.search.next_try.min(now);
        if puller.copy.is_some() && self.stage.close() {
            self.search.cause = Cause::ImagesElsewhere;
            self.placed.next_send = now;
        }
    }
}

impl Lead {
    fn puller_of(&self, m: &Mandate) -> Option<Puller> {
        let generation = m.spec.generation;
        let Stage::Held(p) = m.stage else { return None };
        if m.recalled {
            return None;
        }
        if matches!(m.change.waits_for, Some(WaitReason::Images { .. })) {
            return Some(Puller { node: m.fetching_node()?, generation, copy: None });
        }
        let is_starting = matches!(m.placed.run, RunPhase::Waiting | RunPhase::Starting);
        // A move to a better place gains nothing at another node, so it is given up at its deadline.
        let is_optional = |old: &OutgoingCopy| {
            old.deadline.is_some() && !self.members.get(&old.placement.node).is_some_and(Member::is_draining)
        };
        // A checkpoint is fresh only for the first copy that gets it.
        let may_leave = !m.change.outgoing.as_ref().is_some_and(is_optional) && m.checkpoint.is_none();
        let waits = is_starting && may_leave && !m.is_outdated() && !m.has_ended();
        waits.then_some(Puller { node: p.node, generation, copy: Some(p.token) })
    }

    fn pulls_images(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.has_label(PULLING_NODE))
    }

    /// Asks the nodes that are slow to get a replica's images how things stand.
    pub(super) fn question_pullers(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let pullers = self.mandates.awake().filter_map(|(replica, m)| Some((replica, self.puller_of(m)?)));
        let pullers: Vec<(ReplicaId, Puller)> = pullers
            .filter(|(_, puller)| self.pulls_images(puller.node))
            .map(|(replica, puller)| (replica.clone(), puller))
            .collect();
        for (replica, puller) in pullers {
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            let next_question = Some(now + ASK_EVERY);
            match m.change.image_search.as_deref_mut().filter(|search| search.puller == puller) {
                Some(search) if search.next_question.is_some_and(|due| due <= now) => {
                    search.next_question = next_question;
                    search.asked.clear();
                    self.ask_for_stock(&replica, puller.node, out);
                }
                Some(_) => {}
                None => {
                    let search = ImageSearch { puller, next_question, asked: Vec::new(), questions: 0 };
                    m.change.image_search = Some(Box::new(search));
                }
            }
        }
    }

    fn ask_for_stock(&mut self, replica: &ReplicaId, node: NodeId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        let question = Extension::of(&FetchImages::stock_question(replica, &m.spec));
        self.send(node, ControlMessage::Extension(question), out);
    }

    /// Handles a node's answer about the images of `generation`.
    pub(super) fn handle_image_stock(
        &mut self,
        now: BootTime,
        from: NodeId,
        (replica, generation): (&ReplicaId, u64),
        stock: ImageStock,
        out: &mut Vec<LeadOutput>,
    ) {
        let puller = self.mandates.get(replica).and_then(|m| self.puller_of(m));
        let Some(puller) = puller.filter(|puller| puller.generation == generation) else { return };
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let Some(search) = m.change.image_search.as_deref_mut().filter(|it| it.puller == puller) else {
            return;
        };
        match stock {
            ImageStock::Held if from == puller.node => {
                search.next_question = None;
                search.asked.clear();
            }
            ImageStock::Unreachable if from == puller.node => self.ask_other_nodes(now, replica, puller, out),
            ImageStock::Held if search.asked.contains(&from) => m.leave_puller(now, puller, from),
            _ => {}
        }
    }

    fn ask_other_nodes(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        puller: Puller,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let mut refused = m.excluded_nodes(&self.earmarked_nodes(now));
        refused.insert(puller.node);
        let sites = self.sites(now, &m.node_request(replica, &refused));
        let ranking = score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile);
        let feasible = ranking.candidates.iter().filter(|it| it.filter_reason.is_none());
        let mut nodes: Vec<NodeId> = feasible.map(|it| it.id).filter(|it| self.pulls_images(*it)).collect();
        let Some(search) = self.mandates.get_mut(replica).and_then(|m| m.change.image_search.as_deref_mut())
        else {
            return;
        };
        let first = search.questions.checked_rem(nodes.len()).unwrap_or(0);
        nodes.rotate_left(first);
        nodes.truncate(ASKED_MAX);
        search.questions += nodes.len();
        search.asked.clone_from(&nodes);
        for node in nodes {
            self.ask_for_stock(replica, node, out);
        }
    }
}
