//! The wait for the images of a replica's next copy, before the present one is stopped first.
//!
//! Otherwise the time of a pull would be downtime, and an image that cannot be pulled an outage. The lead picks the
//! node of the next copy, asks it until it has the images, and then prefers it. Nothing is journalled or reserved: a
//! new lead asks again, and the rules for single copies do not depend on any of this.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::image_pulls::{FetchImages, ImageStock, ImagesState};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::units::{BootTime, Micros};

use super::constraints::label;
use super::placing::RETRY;
use super::waits::WaitReason;
use super::{Lead, LeadOutput, Mandate, Member, is_available};
use crate::ranking::score;
use crate::rules::attempt::Placement;

/// The label of a node that pulls images itself, and answers for them.
pub(super) const PULLING_NODE: (&str, &str) = ("fact/runtime", "containers");
/// The label of a node that fetches the `programs` of a service, and answers for them in the same way. A node of an
/// earlier release has the runtime `process` too, but would never answer.
pub(super) const FETCHING_NODE: (&str, &str) = ("fact/programs", "fetched");
/// Time for which a node's word that it has the images allows a stop.
const WORD_HOLDS: Micros = Micros::from_secs(5);
/// Maximum number of characters that are kept of a node's answer.
const LACK_CHARS_MAX: usize = 400;

/// A lead's request to one node for the images of one generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fetch {
    node: NodeId,
    generation: u64,
    answer: Answer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Answer {
    None,
    /// The node's words about its progress or failure.
    Lacks(String),
    /// The node had all images at this time.
    Has(BootTime),
}

impl Member {
    pub(super) fn has_label(&self, (key, value): (&str, &str)) -> bool {
        self.facts.as_ref().and_then(|facts| label(facts, key)) == Some(value)
    }
}

impl Mandate {
    fn present_fetch(&self) -> Option<&Fetch> {
        self.change.fetch.as_deref().filter(|fetch| fetch.generation == self.spec.generation)
    }

    /// Returns the node that is asked for the images of the next copy. It may have that copy's pull secrets.
    #[must_use]
    pub fn fetching_node(&self) -> Option<NodeId> {
        self.present_fetch().map(|fetch| fetch.node)
    }

    /// Returns the node that has said that it has the images of the next copy.
    pub(super) fn node_with_images(&self) -> Option<NodeId> {
        self.present_fetch().filter(|fetch| matches!(fetch.answer, Answer::Has(_))).map(|fetch| fetch.node)
    }
}

impl Lead {
    /// Returns the node that must get images before the copy at `p` may stop. The victim of a preemption does not
    /// wait, because a replica of a higher class would wait with it.
    pub(super) fn node_lacking_images(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        p: Placement,
    ) -> Option<NodeId> {
        // An outdated copy that is not ready may only be restarting, or its agent may.
        let may_serve = is_available(m.placed.run) || (m.is_outdated() && m.placed.run != RunPhase::Failed);
        let is_exempt = !may_serve || m.change.preempt_until.is_some();
        let has_programs = !m.spec.programs().is_empty();
        let fetches =
            |node: &Member| node.has_label(PULLING_NODE) || (has_programs && node.has_label(FETCHING_NODE));
        if is_exempt || !self.members.values().any(fetches) {
            return None;
        }
        // No node may fit for a moment, as while a source is stale. That does not end a pull.
        let node = self.node_of_next_copy(now, replica, m, p).or_else(|| m.fetching_node())?;
        let has_them = m.present_fetch().is_some_and(|fetch| {
            fetch.node == node && matches!(fetch.answer, Answer::Has(at) if now.since(at) < WORD_HOLDS)
        });
        (!has_them && fetches(self.members.get(&node)?)).then_some(node)
    }

    /// Picks the copy's own node, which has most layers already. Among the others the first choice stays while it
    /// fits, or each change of the scores would begin another pull. A node that a search has found comes before all.
    fn node_of_next_copy(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        p: Placement,
    ) -> Option<NodeId> {
        let in_place = (m.is_outdated() && self.fits_in_its_place(now, replica, p)).then_some(p.node);
        if in_place.is_some() && m.image_holder().is_none() {
            return in_place;
        }
        let mut refused = m.excluded_nodes(&self.earmarked_nodes(now));
        refused.insert(p.node);
        let sites = self.sites(now, &m.node_request(replica, &refused));
        let ranking = score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile);
        let is_feasible =
            |node: &NodeId| ranking.candidates.iter().any(|it| it.id == *node && it.filter_reason.is_none());
        let holder = m.image_holder().filter(is_feasible);
        let asked = m.fetching_node().filter(is_feasible);
        holder.or(in_place).or(asked).or_else(|| Some(ranking.best()?.id))
    }

    /// Asks `node` for the images, and leaves the copy as it is.
    pub(super) fn ask_for_images(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        node: NodeId,
        out: &mut Vec<LeadOutput>,
    ) {
        let name = self.name_of(node);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if m.fetching_node() != Some(node) {
            m.change.fetch =
                Some(Box::new(Fetch { node, generation: m.spec.generation, answer: Answer::None }));
        }
        let lack = match m.change.fetch.as_ref().map(|fetch| &fetch.answer) {
            Some(Answer::Lacks(words)) => Some(words.clone()),
            _ => None,
        };
        m.change.waits_for = Some(WaitReason::Images { node: name, lack });
        m.search.refused.clear();
        m.search.next_try = now + RETRY;
        let request = Extension::of(&FetchImages::new(replica, &m.spec));
        self.send(node, ControlMessage::Extension(request), out);
    }

    /// Handles a node's answer.
    pub(super) fn handle_images_state(
        &mut self,
        now: BootTime,
        from: MemberId,
        kind: &Extension,
        out: &mut Vec<LeadOutput>,
    ) {
        let Ok(Some(state)) = kind.get::<ImagesState>() else { return };
        let Some(replica) = state.replica() else { return };
        if let Some(stock) = state.stock {
            let stock = ImageStock::try_from(stock).unwrap_or(ImageStock::Missing);
            return self.handle_image_stock(now, from, (&replica, state.generation), stock, out);
        }
        let lack = state.lack.map(|words| words.chars().take(LACK_CHARS_MAX).collect::<String>());
        self.spare_images.handle_answer(now, from, (&replica, state.generation), lack.clone());
        let is_awaited = |m: &Mandate| {
            m.fetching_node() == Some(from)
                && m.spec.generation == state.generation
                && matches!(m.change.waits_for, Some(WaitReason::Images { .. }))
        };
        if !self.mandates.get(&replica).is_some_and(is_awaited) {
            return;
        }
        let node = self.name_of(from);
        let Some(m) = self.mandates.get_mut(&replica) else { return };
        let answer = lack.clone().map_or(Answer::Has(now), Answer::Lacks);
        m.change.fetch = Some(Box::new(Fetch { node: from, generation: state.generation, answer }));
        if lack.is_none() {
            m.search.next_try = m.search.next_try.min(now);
            return;
        }
        let reason = Some(WaitReason::Images { node, lack });
        if m.change.waits_for != reason && !m.recalled {
            m.change.waits_for = reason;
            self.report_to_home(now, &replica, out);
        }
    }
}
