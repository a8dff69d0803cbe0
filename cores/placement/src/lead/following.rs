//! Copies follow their sources, without their homes.
//!
//! A copy leaves a source that has been gone or stale for long enough, and only for one that has settled. An unknown
//! source moves nothing. The copy no longer does its work, so it needs no permission to stop. It serves on until its
//! successor is ready only if two may run: not as `fence`, not with an exclusive source, and not on the same node.
//!
//! A copy that stays is at rest. The lead looks at all copies again when the sources change, or at the next time that
//! it has worked out; one that lacks only room is looked at in every pass.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::sources::{BoundSource, SourceHold, WithoutSource};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::binding::{Choice, settled_at};
use super::constraints::NodeRequest;
use super::move_history::{MoveHistory, MoveKind};
use super::placing::weighing;
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate, is_available};
use crate::ranking::score;
use crate::rules::Rule;
use crate::rules::attempt::{Placement, Stage};
use crate::sources::Verdict;

/// The least time between two events about one copy without its source, which may come and go each second.
const ANNOUNCEMENT_PAUSE: Micros = Micros::from_secs(60);

/// The lead's state of following.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Following {
    /// The time of the next look at all copies.
    next_look: Option<BootTime>,
    /// The replicas that wait for something other than a source or a time, such as room.
    obstructed: BTreeSet<ReplicaId>,
    history: MoveHistory,
    /// The classes whose brake an event has reported.
    braked: BTreeSet<String>,
}

impl Following {
    pub(super) fn look_soon(&mut self) {
        self.next_look = Some(BootTime(0));
    }

    fn look_at(&mut self, time: Option<BootTime>) {
        self.next_look = self.next_look.into_iter().chain(time).min();
    }
}

/// The node and the sources that a replica is about to get. No other replica takes them meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SourcePlan {
    pub(super) node: NodeId,
    pub(super) sources: Vec<BoundSource>,
}

/// A copy that leaves its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceMove {
    /// The token of the copy.
    pub token: Token,
    /// The node of the copy.
    pub from: NodeName,
    /// The source that it leaves.
    pub lost: BoundSource,
    /// The state of that source, as a sentence.
    pub reason: String,
    /// The node of the next copy.
    pub to: NodeName,
    /// The id of the source of that class there.
    pub next_id: String,
}

/// The source of a copy that is due to be left first.
struct Loss {
    source: BoundSource,
    verdict: Verdict,
    due_at: BootTime,
}

enum Step {
    Move(SourcePlan, MoveKind),
    /// The copy is a successor that will not get ready. Its predecessor still serves.
    DropSuccessor,
    /// The copy stays for this reason, at most until the given time or a change of the sources.
    Hold(SourceHold, Option<BootTime>),
    /// As `Hold`, but any change of the cluster may clear the way. Without a reason, another step comes first.
    Obstructed(Option<SourceHold>, Option<BootTime>),
}

impl Mandate {
    /// Returns the reason why its copy stays without its source, if it does.
    #[must_use]
    pub fn without_source(&self) -> Option<&WithoutSource> {
        self.placed.without_source.as_ref().filter(|_| self.stage.may_run())
    }
}

impl Lead {
    /// Returns the time at which the sources must be looked at again, although nothing changes.
    pub(crate) fn next_source_look(&self) -> Option<BootTime> {
        self.following.next_look.filter(|_| self.ready)
    }

    /// Returns the classes whose brake holds.
    pub fn braked_classes(&self) -> impl Iterator<Item = &str> {
        self.following.braked.iter().map(String::as_str)
    }

    /// Moves the copies that are due, and tells the homes of those that stay.
    pub(super) fn follow_sources(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mut replicas = std::mem::take(&mut self.following.obstructed);
        if self.following.next_look.take_if(|at| *at <= now).is_some() {
            let bound = self.mandates.iter().filter(|(_, m)| !m.placed.sources.is_empty());
            replicas.extend(bound.map(|(replica, _)| replica.clone()));
            let mandates = &self.mandates;
            self.following.history.retain(|replica| mandates.contains_key(replica));
            self.stop_displaced_holders(now, out);
            self.announce_source_brakes(now, out);
        }
        for replica in replicas {
            self.follow(now, &replica, out);
        }
    }

    fn stop_displaced_holders(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        if !Rule::ExclusiveSourceIsGivenOnce.is_enabled() {
            return;
        }
        for replica in self.displaced_holders() {
            let reason = "its exclusive source was given to another copy while its node was unreachable";
            self.drop_copy(now, &replica, reason.to_owned(), out);
        }
    }

    /// Stops a copy for which no next one is planned.
    fn drop_copy(&mut self, now: BootTime, replica: &ReplicaId, reason: String, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let (Stage::Held(p) | Stage::Committing(p)) = m.stage else { return };
        m.release_sources();
        let note = LeadNote::StoppedForSource(replica.clone(), self.name_of(p.node), p.token, reason);
        out.push(LeadOutput::Note(note));
        self.stop_for_source(now, replica);
    }

    fn announce_source_brakes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let is_used = |class: &str| {
            self.mandates.iter().any(|(_, m)| m.placed.sources.iter().any(|source| source.class == class))
        };
        let engaged = self.sources.brakes(now).filter(|(class, _)| is_used(class));
        let engaged: BTreeMap<String, _> = engaged.map(|(class, brake)| (class.to_owned(), brake)).collect();
        for class in self.following.braked.extract_if(.., |class| !engaged.contains_key(class)) {
            out.push(LeadOutput::Note(LeadNote::SourceBrakeReleased(class)));
        }
        for (class, brake) in engaged {
            self.following.look_at(Some(brake.until));
            if self.following.braked.insert(class.clone()) {
                out.push(LeadOutput::Note(LeadNote::SourceBrakeEngaged(class, brake)));
            }
        }
    }

    fn follow(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        let Stage::Held(p) = m.stage else { return };
        let loss = self.first_loss(now, replica, m, p.node);
        let Some(loss) = loss else { return self.set_without_source(now, replica, None, out) };
        if now < loss.due_at {
            self.following.look_at(Some(loss.due_at));
            return self.set_without_source(now, replica, None, out);
        }
        let (hold, until) = match self.next_following_step(now, replica, m, p, &loss) {
            Step::Move(plan, kind) => {
                self.following.history.record(now, replica, kind);
                return self.begin_following(now, replica, p, plan, loss, out);
            }
            Step::DropSuccessor => {
                let reason = loss.verdict.about(&loss.source.class, &loss.source.id, self.name_of(p.node));
                return self.drop_copy(now, replica, reason, out);
            }
            Step::Hold(hold, until) => (Some(hold), until),
            Step::Obstructed(hold, until) => {
                self.following.obstructed.insert(replica.clone());
                (hold, until)
            }
        };
        self.following.look_at(until);
        if let Some(hold) = hold {
            let without = self.describe_hold(now, p.node, &loss, hold);
            self.set_without_source(now, replica, Some(without), out);
        }
    }

    fn first_loss(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, node: NodeId) -> Option<Loss> {
        if m.needs_no_copy() || m.has_spent_copy() || !Rule::CopiesFollowSources.is_enabled() {
            return None;
        }
        let patience = self.following.history.patience(now, replica);
        let losses = m.source_request().required().filter_map(|need| {
            let source = m.placed.sources.iter().find(|source| source.class == need.class)?;
            let verdict = self.sources.judge(self.clocks(now), node, need, &source.id);
            let due_at = match verdict {
                Verdict::Unknown(_) if !Rule::UnknownSourceMovesNothing.is_enabled() => now,
                _ if !Rule::SourcesSettle.is_enabled() => verdict.due_at().and(verdict.since())?,
                _ => verdict.due_at()?.max(verdict.since()? + patience),
            };
            Some(Loss { source: source.clone(), verdict, due_at })
        });
        losses.min_by_key(|loss| loss.due_at)
    }

    fn next_following_step(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        p: Placement,
        loss: &Loss,
    ) -> Step {
        let is_node_lost = self.members.get(&p.node).is_none_or(|member| member.lost);
        let is_ending = m.placed.run == RunPhase::Leaving || m.change.preempt_until.is_some() || m.recalled;
        let is_held = m.holds.suspended || m.holds.unconfirmed || m.holds.unleased;
        if is_node_lost || is_ending || is_held || m.is_outdated() {
            return Step::Obstructed(None, None);
        }
        if m.change.outgoing.is_some() {
            return if is_available(m.placed.run) {
                Step::Obstructed(None, None)
            } else {
                Step::DropSuccessor
            };
        }
        // A move that has failed is not tried again at once.
        if now < m.search.next_try {
            let hold = if m.search.rejections > 0 { Some(SourceHold::BackOff) } else { None };
            return Step::Obstructed(hold, Some(m.search.next_try));
        }
        if m.lets_run_end(now) || (m.placed.job.is_some() && m.placed.run == RunPhase::Failed) {
            return Step::Obstructed(Some(SourceHold::Run), None);
        }
        let brake = self.sources.brake_on(now, &loss.source.class, &loss.source.id);
        if let Some(brake) = brake.filter(|_| Rule::SourceBrakeHolds.is_enabled()) {
            return Step::Hold(SourceHold::Brake, Some(brake.until));
        }
        let no_place = if self.tie(m).is_some() { SourceHold::Data } else { SourceHold::NoPlace };
        let patience = self.following.history.patience(now, replica);
        let Some(settling_times) = self.settling_times(now, m, patience) else {
            return Step::Hold(no_place, None);
        };
        let Some(plan) = self.find_sources(now, replica, m, Choice::Settled { by: now, patience }) else {
            let next = settling_times.into_iter().find(|at| now < *at);
            let in_the_end = Choice::Settled { by: BootTime(u64::MAX), patience };
            let is_settling = next.is_some() && self.find_sources(now, replica, m, in_the_end).is_some();
            return Step::Obstructed(Some(if is_settling { SourceHold::Settling } else { no_place }), next);
        };
        let is_same = |next: &BoundSource| (&next.class, &next.id) == (&loss.source.class, &loss.source.id);
        let has_moved = matches!(loss.verdict, Verdict::Gone { .. }) && plan.sources.iter().any(is_same);
        let kind = if has_moved { MoveKind::WithDevice } else { MoveKind::Switch };
        match self.following.history.pause(now, replica, kind) {
            Some(until) => {
                // Its own device may settle elsewhere before the pause ends.
                let next = settling_times.into_iter().find(|at| now < *at);
                Step::Hold(SourceHold::BackOff, Some(next.map_or(until, |next| next.min(until))))
            }
            None => Step::Move(plan, kind),
        }
    }

    /// Returns the times at which the fresh sources that the replica could use settle; `None` if a need has none.
    fn settling_times(&self, now: BootTime, m: &Mandate, patience: Micros) -> Option<BTreeSet<BootTime>> {
        let clocks = self.clocks(now);
        let mut times = BTreeSet::new();
        for need in m.source_request().required() {
            let sightings = self.members.keys().flat_map(|node| self.sources.sightings(clocks, *node, need));
            let mut of_need =
                sightings.filter_map(|sighting| settled_at(sighting.verdict, patience)).peekable();
            of_need.peek()?;
            times.extend(of_need);
        }
        Some(times)
    }

    /// Returns the best node for the next copy, once the present one has ended, with its sources there.
    fn find_sources(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        choice: Choice,
    ) -> Option<SourcePlan> {
        let own_node = m.stage.placement()?.node;
        let earmarked = self.earmarked_nodes(now);
        let refused = earmarked.closed_to(m.class()).filter(|node| *node != own_node).collect();
        let request = m.node_request(replica, &refused).choosing(choice);
        let holders = self.holders(&request);
        let binder = self.binder(now, &request, &holders);
        // Most searches end here, and are spared the cost of a ranking.
        self.members.keys().find(|node| binder.admits(**node))?;
        let mut sites = self.sites(now, &request);
        sites.retain(|site| site.id != own_node);
        sites.extend(self.site(now, &NodeRequest { freed: Some(&m.placed.resources), ..request }, own_node));
        let scale = self.score_scale(std::iter::empty());
        let mut ranking =
            score::rank_nodes(&sites, &m.spec.resources, &m.node_selector, weighing(&m.context), &scale);
        binder.score_preferences(&mut ranking);
        m.prefer_data_node(&mut ranking);
        binder.prefer_kept(&mut ranking);
        let node = ranking.best()?.id;
        Some(SourcePlan { node, sources: binder.bind(node) })
    }

    fn begin_following(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        p: Placement,
        plan: SourcePlan,
        loss: Loss,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let overlaps = plan.node != p.node
            && m.may_overlap()
            && is_available(m.placed.run)
            && self.fits_beside_its_copy(now, replica, m, plan.node);
        let from = self.name_of(p.node);
        let next = plan.sources.iter().find(|next| next.class == loss.source.class);
        let moved = SourceMove {
            token: p.token,
            reason: loss.verdict.about(&loss.source.class, &loss.source.id, &from),
            from,
            to: self.name_of(plan.node),
            next_id: next.map_or_default(|next| next.id.clone()),
            lost: loss.source,
        };
        out.push(LeadOutput::Note(LeadNote::FollowsSource(replica.clone(), moved)));
        if overlaps {
            self.overlap(now, replica, p, Cause::SourceLost, out);
        } else {
            self.stop_for_source(now, replica);
        }
        if let Some(m) = self.mandates.get_mut(replica) {
            m.search.refused.clear();
            m.search.source_plan = Some(plan);
            m.placed.without_source = None;
        }
    }

    /// Returns `true` if `node` takes the next copy while the present one still has its links and sources.
    fn fits_beside_its_copy(&self, now: BootTime, replica: &ReplicaId, m: &Mandate, node: NodeId) -> bool {
        let refused = BTreeSet::new();
        let request = NodeRequest { overlaps: true, ..m.node_request(replica, &refused) };
        let sites = Vec::from_iter(self.site(now, &request, node));
        score::rank(&sites, &m.spec.resources, &m.node_selector, m.context.profile).best().is_some()
    }

    fn stop_for_source(&mut self, now: BootTime, replica: &ReplicaId) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.search.cause = Cause::SourceLost;
        if m.stage.close() {
            m.placed.next_send = now;
        }
    }

    fn describe_hold(&self, now: BootTime, node: NodeId, loss: &Loss, hold: SourceHold) -> WithoutSource {
        let BoundSource { class, id, .. } = &loss.source;
        let why = match (hold, self.sources.brake_on(now, class, id)) {
            (SourceHold::Brake, Some(brake)) => format!("{brake}, so it waits for its own"),
            (SourceHold::Settling, _) => "another source is fresh, but has not settled yet".to_owned(),
            (SourceHold::BackOff, _) => {
                "it recently changed its source, or tried to, and is backing off".to_owned()
            }
            (SourceHold::Data, _) => "no node that reaches its data has a fresh source for it".to_owned(),
            (SourceHold::Run, _) => "its run is left to end".to_owned(),
            (SourceHold::NoPlace | SourceHold::Brake | SourceHold::Other, _) => {
                "no node of its cluster has both a fresh source and capacity for it".to_owned()
            }
        };
        let reason = format!("{}; {why}", loss.verdict.about(class, id, self.name_of(node)));
        WithoutSource { class: class.clone(), id: id.clone(), hold: hold.into(), reason }
    }

    /// Stores the reason why a copy stays without its source, and reports a change of it. A new age is none.
    fn set_without_source(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        without: Option<WithoutSource>,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get(replica) else { return };
        let gist = |it: &WithoutSource| (it.class.clone(), it.id.clone(), it.hold);
        if m.placed.without_source.as_ref().map(gist) == without.as_ref().map(gist) {
            return;
        }
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.placed.without_source.clone_from(&without);
        let is_announced = m.placed.loss_announced_at.is_some_and(|at| now.since(at) < ANNOUNCEMENT_PAUSE);
        // After `Settling` a move is about to follow, and has its own event.
        if let Some(without) = without.filter(|it| !is_announced && it.hold() != SourceHold::Settling) {
            m.placed.loss_announced_at = Some(now);
            out.push(LeadOutput::Note(LeadNote::WithoutSource(replica.clone(), without)));
        }
        self.report_to_home(now, replica, out);
    }

    /// Returns `true` if nothing is known of a source that the replica's copy needs.
    pub(super) fn has_unknown_source(&self, now: BootTime, m: &Mandate, node: NodeId) -> bool {
        m.source_request().required().any(|need| {
            let bound = m.placed.sources.iter().find(|source| source.class == need.class);
            bound.is_some_and(|source| {
                matches!(self.sources.judge(self.clocks(now), node, need, &source.id), Verdict::Unknown(_))
            })
        })
    }
}
