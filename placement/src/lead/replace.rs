//! Replacing a copy that is older than its specification, or whose node is being drained.
//!
//! A copy that serves and needs no lease is replaced by overlap: it is left running as a debt of its node, another one
//! is placed elsewhere, and the old one is closed once the new one is ready. One that needs a lease must stop first,
//! because two must never run; so must one where no other node has room. A stop first costs availability, and only the
//! home knows all copies of a service, so it is done only while the home allows it ([`Replace::StopFirst`]).

use std::collections::BTreeSet;

use codeco_protocol::ids::{NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{self, ControlMessage, Leaving, Replace, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::ChannelSpec;

use super::constraints::Wanted;
use super::placing::RETRY;
use super::transfer::PATIENCE;
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, Mandate, Member};
use crate::attempt::{Placement, Stage};
use crate::score;

/// Most copies of one service that a lead moves by overlap at the same time because their nodes are being drained.
const MOVES_PER_SERVICE_MAX: usize = 1;
/// How long a copy that served is taken to do so, while its agent, started again, has yet to hear of its runtime.
const DOUBT: Micros = Micros::from_secs(5);

/// A copy that serves until the one that replaces it is ready.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Outgoing {
    pub(super) placement: Placement,
    /// Generation it runs.
    pub(super) generation: u64,
    /// What it takes.
    resources: Resources,
    /// The channels it was placed with.
    channels: Vec<ChannelSpec>,
    /// When its node is told (again) to close it.
    next_close: BootTime,
    /// Since when another one is to replace it.
    since: BootTime,
    /// By when the next copy must serve, or this one stays, if somebody has planned the move.
    pub(super) until: Option<BootTime>,
    /// What that move gains.
    pub(super) gain: Option<f64>,
    /// Until then it is to give way, whether its next copy serves elsewhere or not.
    pub(super) gives_way: Option<BootTime>,
}

/// What a home was told of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Told {
    pub(super) token: Token,
    pub(super) node: NodeName,
    pub(super) generation: u64,
    pub(super) run: RunPhase,
    pub(super) leaving: Leaving,
}

/// What is to be done with the copy of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Nothing now.
    Wait,
    /// Stop it; the next is placed after its end.
    StopFirst,
    /// Leave it running, and place another one.
    Overlap(Placement),
}

impl Lead {
    /// Takes the next step with every copy that is to be replaced and may be now.
    pub(super) fn replace_what_is_due(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let draining = self.draining();
        let due: Vec<ReplicaId> = self
            .mandates
            .awake()
            .filter(|(_, m)| {
                !m.recalled
                    && m.search.next_try <= now
                    && matches!(m.stage, Stage::Held(_) | Stage::Committing(_))
            })
            .filter(|(_, m)| m.is_outdated() || m.leaves(&draining))
            .map(|(replica, _)| replica.clone())
            .collect();
        let planned: BTreeSet<Token> = self.transfers.copies().collect();
        for replica in due {
            let Some(m) = self.mandates.get(&replica) else { continue };
            let awaits = |p: Placement| planned.contains(&p.token) || self.awaits_plan(now, p.node);
            let awaits_plan = m.stage.placement().is_some_and(awaits);
            let leaves = m.placed.run == RunPhase::Leaving || (self.leaving(&replica) && !awaits_plan);
            if m.is_outdated() || leaves {
                self.replace(now, &replica, out);
            }
        }
    }

    fn replace(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let step = self.step(now, replica);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let outdated = m.is_outdated();
        let cause = match m.change.gives_way {
            _ if outdated => Cause::Outdated,
            Some(_) => Cause::GaveWay,
            None => Cause::Drained,
        };
        match step {
            Step::Wait => {
                m.search.refused.clear();
                m.search.next_try = now + RETRY;
            }
            Step::StopFirst => {
                m.search.cause = cause;
                if m.stage.close() {
                    m.placed.next_send = now;
                }
            }
            Step::Overlap(p) => self.overlap(now, replica, p, cause, out),
        }
    }

    /// Leaves a copy running, and has another one placed that will replace it.
    pub(super) fn overlap(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        p: Placement,
        cause: Cause,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let generation = m.placed.generation;
        m.search.cause = cause;
        m.stage = Stage::Idle;
        m.placed.run = RunPhase::Waiting;
        m.search.next_try = now;
        m.search.destination = None;
        m.change.outgoing = Some(Outgoing {
            placement: p,
            generation,
            resources: m.placed.resources.clone(),
            channels: m.placed.channels.clone(),
            next_close: now,
            since: now,
            until: None,
            gain: None,
            gives_way: m.change.gives_way.take(),
        });
        let (node, replica, token) = (p.node, replica.clone(), p.token);
        out.push(LeadOutput::Note(LeadNote::Overlaps(replica.clone(), self.name_of(node), token)));
        self.record(LeadRecord::Owed { node, replica, token }, out);
    }

    fn step(&self, now: BootTime, replica: &ReplicaId) -> Step {
        let Some(m) = self.mandates.get(replica) else { return Step::Wait };
        let Some(p) = m.stage.placement() else { return Step::Wait };
        if m.holds.finished.is_some() || (m.spec.is_job() && m.placed.run == RunPhase::Finished) {
            // Nothing is lost with it, and no other copy is to run beside it.
            return Step::StopFirst;
        }
        if m.placed.run == RunPhase::Leaving {
            // Its end is not ours to put off: the next one starts beside it, where it may and fits.
            let may = m.may_overlap() && m.change.outgoing.is_none() && matches!(m.stage, Stage::Held(_));
            let goes = may && self.fits_elsewhere(now, replica, p.node, true);
            return if goes { Step::Overlap(p) } else { Step::Wait };
        }
        let serves = is_available(m.placed.run);
        let outdated = m.is_outdated();
        if serves && matches!(m.stage, Stage::Committing(_)) {
            // It served when last heard of; whether it is still there is being asked.
            return Step::Wait;
        }
        if serves && m.holds.unleased && !self.may_have_a_copy(replica).is_empty() {
            // The next copy would have to wait for those nodes.
            return Step::Wait;
        }
        if m.change.outgoing.is_some() {
            // The copy in `stage` is itself a replacement. Until it is ready the older one serves, so this one may go;
            // once it is, the older one goes first.
            return if serves || !outdated { Step::Wait } else { Step::StopFirst };
        }
        if outdated && !serves {
            // An agent that has just started again does not know yet whether what it runs serves: unknown is not absent.
            let unknown = now < m.placed.doubt_until && m.change.replace != Replace::StopFirst;
            return if unknown { Step::Wait } else { Step::StopFirst };
        }
        let elsewhere = self.fits_elsewhere(now, replica, p.node, false);
        // Two at once take more of links than one after the other.
        let overlaps = m.may_overlap() && serves;
        if overlaps && self.fits_elsewhere(now, replica, p.node, true) {
            let leaving = !outdated;
            return if leaving && self.moves_of(now, replica) >= MOVES_PER_SERVICE_MAX {
                Step::Wait
            } else {
                Step::Overlap(p)
            };
        }
        // What serves stops only where there will be room for the next one, or for somebody of a higher class.
        let here = outdated && self.fits_in_its_place(now, replica, p);
        let may_end =
            here || if m.change.gives_way.is_some() { self.all_may_give_way(now, p.node) } else { elsewhere };
        if m.change.replace == Replace::StopFirst && may_end { Step::StopFirst } else { Step::Wait }
    }

    /// How many other copies of its service are being replaced by overlap. One whose next copy has not served for long
    /// may never do so: the others do not wait for it.
    fn moves_of(&self, now: BootTime, replica: &ReplicaId) -> usize {
        let moves = |m: &Mandate| m.change.outgoing.as_ref().is_some_and(|o| now.since(o.since) < PATIENCE);
        let of_app = self.mandates.of_app(replica.app);
        of_app.filter(|(id, m)| id.service == replica.service && moves(m)).count()
    }

    fn fits_elsewhere(&self, now: BootTime, replica: &ReplicaId, node: NodeId, beside: bool) -> bool {
        let Some(m) = self.mandates.get(replica) else { return false };
        let mut refused = m.avoids(&self.kept(now));
        refused.insert(node);
        let sites = self.sites(now, &Wanted { beside, ..m.wanted(replica, &refused) });
        score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
    }

    /// Whether the node of a copy has room for the next one once this one is gone.
    fn fits_in_its_place(&self, now: BootTime, replica: &ReplicaId, p: Placement) -> bool {
        let Some(m) = self.mandates.get(replica) else { return false };
        let mut sites = self.sites(now, &m.wanted(replica, &Default::default()));
        sites.retain(|site| site.id == p.node);
        for site in &mut sites {
            site.free = site.free.plus(&m.placed.resources);
        }
        score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
    }

    fn draining(&self) -> BTreeSet<NodeId> {
        self.members.iter().filter(|(_, member)| member.is_draining()).map(|(node, _)| *node).collect()
    }

    /// Whether the node of a replica's copy is being drained, or the copy alone is ended there, or is to give way.
    pub(super) fn leaving(&self, replica: &ReplicaId) -> bool {
        if self
            .mandates
            .get(replica)
            .is_some_and(|m| m.placed.run == RunPhase::Leaving || m.change.gives_way.is_some())
        {
            return true;
        }
        let node = self.mandates.get(replica).and_then(|m| m.stage.placement()).map(|p| p.node);
        node.and_then(|node| self.members.get(&node)).is_some_and(Member::is_draining)
    }

    /// The same, as the home is told: a copy that serves under an older specification, where the newer one fits nowhere
    /// in this cluster, is to leave it too.
    pub(super) fn leaving_of(&self, now: BootTime, replica: &ReplicaId) -> Leaving {
        let Some(m) = self.mandates.get(replica) else { return Leaving::No };
        let Some(p) = m.stage.placement() else { return Leaving::No };
        let (drained, outdated) = (self.leaving(replica), m.is_outdated());
        if (!drained && !outdated) || (m.spec.is_job() && m.placed.run == RunPhase::Finished) {
            return Leaving::No;
        }
        let here = !drained && self.fits_in_its_place(now, replica, p);
        match here || self.fits_elsewhere(now, replica, p.node, false) {
            true if drained => Leaving::Inside,
            true => Leaving::No,
            false => Leaving::Away,
        }
    }

    /// Nowhere else was room after all: the copy that was to be replaced stays. `true` if there was one.
    pub(super) fn keep_outgoing(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) -> bool {
        let Some(m) = self.mandates.get_mut(replica) else { return false };
        let Some(outgoing) = m.change.outgoing.clone().filter(|_| !m.stage.may_run()) else { return false };
        if !m.stage.adopt(outgoing.placement) {
            return false;
        }
        m.change.outgoing = None;
        m.change.gives_way = outgoing.gives_way.filter(|until| now < *until);
        m.search.last = Some(outgoing.placement);
        m.search.cause = Cause::Placed;
        m.search.destination = None;
        m.holds.adrift = false;
        m.placed.generation = outgoing.generation;
        m.placed.fenced = false;
        m.placed.resources = outgoing.resources;
        m.placed.channels = outgoing.channels;
        m.search.idle_since = None;
        m.search.refused.clear();
        m.search.next_try = now + RETRY;
        let Placement { node, token, .. } = outgoing.placement;
        m.placed.run = self
            .members
            .get(&node)
            .and_then(|member| member.held.get(replica))
            .filter(|brief| brief.token == token)
            .map_or(RunPhase::Waiting, |brief| brief.run);
        self.record(LeadRecord::Settled { node, replica: replica.clone() }, out);
        true
    }

    /// Copies whose replacements are ready are closed.
    pub(super) fn close_outgoing(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let resend = self.config.resend;
        let mut orders = Vec::new();
        self.mandates.each_awake(|replica, m| {
            let Some(outgoing) = &mut m.change.outgoing else { return };
            let replaced = matches!(m.stage, Stage::Held(_)) && is_available(m.placed.run);
            if (replaced || m.recalled) && outgoing.next_close <= now {
                outgoing.next_close = now + resend;
                orders.push((replica.clone(), outgoing.placement));
            }
        });
        for (replica, p) in orders {
            let name = self.name_of(p.node);
            out.push(LeadOutput::Note(LeadNote::Revoked(replica.clone(), name, p.token)));
            let order = ControlMessage::Close { term: self.term, replica, token: p.token };
            self.send(p.node, order, out);
        }
    }

    /// Tells homes what has changed about copies since they were last told.
    pub(super) fn tell_news(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let draining = self.draining();
        let news: Vec<ReplicaId> = self
            .mandates
            .awake()
            .filter(|(_, m)| !m.recalled && m.is_news(&draining))
            .map(|(replica, _)| replica.clone())
            .collect();
        for replica in news {
            self.tell_home(now, &replica, out);
        }
    }

    /// The home said what may be done with the present copy. It counts only while there is a reason to do something.
    pub(super) fn allow(&mut self, now: BootTime, replica: &ReplicaId, replace: Replace) {
        let leaving = self.leaving(replica);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let waits = m.stage == Stage::Idle && m.change.outgoing.is_some();
        let replace = if leaving || waits || m.is_outdated() { replace } else { Replace::Keep };
        if std::mem::replace(&mut m.change.replace, replace) != replace {
            m.search.next_try = m.search.next_try.min(now);
        }
    }

    /// The node that runs the copy which a replica's next one is to replace.
    pub(super) fn to_be_replaced(&self, replica: &ReplicaId) -> Option<NodeId> {
        self.mandates.get(replica)?.change.outgoing.as_ref().map(|outgoing| outgoing.placement.node)
    }
}

impl Member {
    pub(super) fn is_draining(&self) -> bool {
        self.facts.as_ref().is_some_and(|facts| facts.draining)
    }
}

impl Outgoing {
    pub(super) fn resources(&self) -> &Resources {
        &self.resources
    }

    pub(super) fn channels(&self) -> &[ChannelSpec] {
        &self.channels
    }
}

impl Mandate {
    /// Its node says how the copy there fares. `false` if it has said something else since.
    pub(super) fn hear_run(&mut self, now: BootTime, run: RunPhase, told: messages::Told) -> bool {
        if told.is_before(self.placed.run_told) {
            return false;
        }
        if is_available(self.placed.run) && !is_available(run) && run != RunPhase::Failed {
            self.placed.doubt_until = now + DOUBT;
        }
        (self.placed.run, self.placed.run_told) = (run, told);
        true
    }

    /// Where its next copy is to go by a plan. That holds only while the copy there was then serves: without it any node will do.
    pub(super) fn planned_for(&self) -> Option<NodeId> {
        self.search.destination.filter(|_| self.change.outgoing.is_some())
    }

    /// The copy there is, or is being placed; where neither is, the one that waits for another to replace it.
    pub(super) fn present(&self) -> Option<Placement> {
        self.stage.placement().or_else(|| self.change.outgoing.as_ref().map(|outgoing| outgoing.placement))
    }

    /// Whether its node is among those that are being drained, or the copy alone is ended there, or is to give way.
    fn leaves(&self, draining: &BTreeSet<NodeId>) -> bool {
        let node = self.stage.placement().map(|p| p.node);
        let alone = self.placed.run == RunPhase::Leaving || self.change.gives_way.is_some();
        alone || node.is_some_and(|node| draining.contains(&node))
    }

    fn is_news(&self, draining: &BTreeSet<NodeId>) -> bool {
        if let Some(at_rest) = self.told_at_rest() {
            return self.talk.told.as_ref() != Some(&at_rest);
        }
        match (self.stage, &self.talk.told) {
            (Stage::Closing(_), _) if self.holds.finished.is_some() => false,
            (Stage::Held(p), Some(told)) => {
                (told.token, told.run, told.generation) != (p.token, self.placed.run, self.placed.generation)
                    || (told.leaving == Leaving::No && self.leaves(draining) && self.holds.finished.is_none())
                    || (told.leaving != Leaving::No && !self.leaves(draining) && !self.is_outdated())
            }
            (Stage::Held(_), None) => true,
            // Whether it is still there is being asked.
            (Stage::Committing(p), Some(told)) if told.token == p.token => false,
            (_, Some(told)) => told.run != RunPhase::Waiting,
            (_, None) => false,
        }
    }

    /// Whether the copy there is, or is being placed, is of an older specification.
    pub(super) fn is_outdated(&self) -> bool {
        self.stage.placement().is_some() && self.placed.generation < self.spec.generation
    }
}

/// Whether a copy in this state counts as there: it serves, or has done what it was to do.
pub(crate) fn is_available(run: RunPhase) -> bool {
    matches!(run, RunPhase::Ready | RunPhase::Finished)
}
