//! Suspicion and refutation: observers' votes, and the rules for declaring a member dead.
//!
//! A member's observers are its neighbours in the monitoring graph. A vote is an observer's claim that the
//! member, its target, is silent; an accusation is a peer's report that it is dead.
//!
//! A vote does not time out. It stays active until its observer withdraws it, or its target refutes it by
//! announcing a higher `Life`. One observer's own link may be at fault, so a majority of the target's
//! observers must vote before it is declared dead.

use std::collections::BTreeSet;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::gossip::{Life, Rumor};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::members::member_hash;
use super::votes::Vote;
use super::{Edge, OwnVote, Ring};
use crate::{Liveness, MembershipOutput};

/// Percentage of a member's alive observers that must have voted against it.
const VOTES_PERCENT: usize = 60;
/// Delay before a vote is withdrawn, which damps a flapping edge.
const WITHDRAW_AFTER: Micros = Micros::from_millis(150);
/// A member that has refuted a suspicion gets twice the suspicion timeout for this long.
const REFUTED_FOR: Micros = Micros::from_secs(60);
/// An observer whose vote was refuted does not vote on that member for this long.
const VOTE_BACKOFF: Backoff = Backoff { first: Micros::from_secs(10), max: Micros::from_secs(300) };
/// All edges are probed at once if there are this many suspects, or `SILENT_ALARM` of our own edges are
/// silent.
const SUSPECTS_ALARM: usize = 3;
const SILENT_ALARM: usize = 2;
/// A partition is small if it has fewer members than `PART_MIN`, or than the cluster's size divided by
/// `PART_DIVISOR`. It then waits `SMALL_PART_DELAY` longer before it declares unreachable members dead.
const PART_MIN: usize = 3;
const PART_DIVISOR: usize = 10;
const SMALL_PART_DELAY: Micros = Micros::from_secs(1);

impl Ring {
    /// Votes against silent neighbours, and withdraws votes against those that answer again.
    ///
    /// Only graph neighbours are judged. Other connected members, such as the lead, have their own observers;
    /// otherwise every member would accuse a slow lead at once.
    pub(super) fn cast_votes(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let window = self.window();
        let is_silent = |edge: &Edge| edge.is_silent(now, window);
        let mut silent = 0;
        if !self.accusing.is_empty() || self.edges.iter().any(|(_, edge)| is_silent(edge)) {
            silent = self.update_own_votes(now, window, out);
        }
        // Dead members count until the view has settled without them, because failures are often correlated.
        let dead_targets = self.votes.dead_targets().iter().filter(|_| self.unsettled.is_some());
        let targets = dead_targets.chain(self.votes.living_targets());
        // Counting beyond the threshold is unnecessary.
        let suspects = targets.filter(|target| self.has_active_votes(**target)).take(SUSPECTS_ALARM).count();
        if suspects >= SUSPECTS_ALARM || silent >= SILENT_ALARM {
            self.probe_all_edges(now);
        }
    }

    /// Casts and withdraws our own votes. Returns the number of silent neighbours.
    fn update_own_votes(&mut self, now: BootTime, window: Micros, out: &mut Vec<MembershipOutput>) -> usize {
        let (me, own_id) = (self.me, self.own.id);
        let mut had_false_alarm = false;
        // Each entry is (target, its life, `true` if cast and `false` if withdrawn).
        let mut changed_votes = Vec::new();
        let mut silent = 0;
        let concerned: BTreeSet<u32> =
            self.graph.neighbours(me).iter().chain(&self.accusing).copied().collect();
        for index in concerned {
            let edge = self.edges.get(index);
            let has_answered = edge.is_none_or(|edge| edge.probe_state.awaiting.is_none());
            let is_silent = self.is_neighbour(index) && edge.is_some_and(|edge| edge.is_silent(now, window));
            silent += usize::from(is_silent);
            let (is_living, life) = (self.members.is_living(index), self.members.life(index));
            let vote = self.own_votes.get(&index).copied().unwrap_or_default();
            // Three cases: cast a vote; withdraw it `WITHDRAW_AFTER` after the member answers; or cancel that
            // withdrawal, because a reply is outstanding again.
            if is_silent && is_living && !vote.active && vote.not_before <= now {
                self.own_votes.insert(index, OwnVote { active: true, withdraw_at: None, ..vote });
                self.accusing.insert(index);
                changed_votes.push((index, life, true));
            } else if vote.active && has_answered {
                let due = vote.withdraw_at.unwrap_or(now + WITHDRAW_AFTER);
                if due <= now {
                    self.own_votes.insert(index, OwnVote { active: false, withdraw_at: None, ..vote });
                    self.accusing.remove(&index);
                    self.edges.get_mut(index, now).record_false_alarm(now);
                    had_false_alarm = true;
                    changed_votes.push((index, life, false));
                } else {
                    self.own_votes.insert(index, OwnVote { withdraw_at: Some(due), ..vote });
                }
            } else if vote.withdraw_at.is_some() {
                self.own_votes.insert(index, OwnVote { withdraw_at: None, ..vote });
            }
        }
        if had_false_alarm {
            self.health.record_slowness(now);
        }
        if changed_votes.iter().any(|(.., active)| *active) {
            // This member may be the one that is cut off, and must know before it declares a death.
            self.probe_all_edges(now);
        }
        for (index, life, active) in changed_votes {
            let vote = self.own_votes.entry(index).or_default();
            vote.number += 1;
            let number = vote.number;
            self.put_vote(index, Vote { observer: me, life, active, number, since: now });
            let target = self.members.id(index);
            self.spread(&Rumor::Vote { observer: own_id, target, life, active, number }, None, out);
            self.update_suspicion(now, index, out);
        }
        silent
    }

    fn put_vote(&mut self, target: u32, vote: Vote) {
        self.votes.put(target, vote, self.members.life(target), self.members.is_living(target));
        self.reachability = None;
    }

    /// Probes every edge without recent contact, at most once per probe timeout.
    fn probe_all_edges(&mut self, now: BootTime) {
        if now < self.next_probe_all {
            return;
        }
        self.next_probe_all = now + self.window();
        self.sample_outsiders(now, 1);
        let recent = self.config.retry;
        for (_, edge) in
            self.edges.iter_mut().filter(|(_, edge)| now.since(edge.probe_state.last_contact) > recent)
        {
            edge.probe_now(now);
        }
    }

    /// Returns the active votes against the current life of `target`, from observers that are not dead.
    fn active_votes(&self, target: u32) -> impl Iterator<Item = &Vote> {
        let life = self.members.life(target);
        self.votes.against(target).iter().filter(move |vote| {
            let observer_counts =
                || vote.observer == self.me || self.members.liveness(vote.observer) != Liveness::Dead;
            vote.active && vote.life == life && observer_counts()
        })
    }

    fn has_active_votes(&self, target: u32) -> bool {
        self.active_votes(target).next().is_some()
    }

    fn update_suspicion(&mut self, now: BootTime, target: u32, out: &mut Vec<MembershipOutput>) {
        let suspected = self.has_active_votes(target);
        match self.members.liveness(target) {
            Liveness::Alive if suspected => self.set_liveness(now, target, Liveness::Suspect, out),
            Liveness::Suspect if !suspected => self.set_liveness(now, target, Liveness::Alive, out),
            _ => {}
        }
    }

    /// Handles a vote received from a peer, which may be our own. Returns `true` if it is new information.
    pub(super) fn on_vote(
        &mut self,
        now: BootTime,
        (observer, target): (MemberId, MemberId),
        life: Life,
        active: bool,
        number: u64,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        if target == self.own.id {
            let must_refute = active && life == self.life;
            if must_refute {
                self.health.record_slowness(now);
                self.refute(out);
            }
            return must_refute;
        }
        let Some(observer) = self.members.find(observer) else { return false };
        let Some(target) = self.members.find(target) else { return false };
        let votes = self.votes.against(target);
        let previous =
            votes.binary_search_by_key(&observer, |vote| vote.observer).ok().map(|position| votes[position]);
        if previous.is_some_and(|vote| (vote.life, vote.number) >= (life, number)) {
            return false;
        }
        // If the vote was already active, its suspicion timer keeps running.
        let since = previous.filter(|vote| vote.active && vote.life == life).map_or(now, |vote| vote.since);
        self.put_vote(target, Vote { observer, life, active, number, since });
        if active && life == self.members.life(target) && self.edges.is_connected(target) {
            // Probe the target at once to confirm the suspicion independently.
            self.edges.get_mut(target, now).probe_now(now);
            self.probe(now, out);
        }
        self.update_suspicion(now, target, out);
        true
    }

    /// Refutes a suspicion by announcing a later life, which overrides all rumors about the current one.
    pub(super) fn refute(&mut self, out: &mut Vec<MembershipOutput>) {
        self.life.refutations = self.life.refutations.saturating_add(1);
        self.own_hash = member_hash(self.own.id, self.life, false);
        self.spread(&Rumor::Alive { member: self.own.clone(), life: self.life }, None, out);
    }

    /// Marks a member as alive after a refutation or a restart. Returns `true` if it is new information.
    pub(super) fn mark_alive(
        &mut self,
        now: BootTime,
        index: u32,
        life: Life,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        let before = self.members.life(index);
        if life <= before {
            return false;
        }
        self.members.set_life(index, life);
        self.accused.remove(&index);
        self.unreachable.remove(&index);
        let was_accusing = self.accusing.remove(&index);
        // A restart clears what we hold against the member. A refutation, which keeps `started`, is
        // remembered.
        if life.started > before.started {
            self.refuted.remove(&index);
            if let Some(vote) = self.own_votes.get_mut(&index) {
                *vote = OwnVote { number: vote.number, ..OwnVote::default() };
            }
        } else {
            self.refuted.insert(index, now);
            if let Some(vote) = self.own_votes.get_mut(&index).filter(|_| was_accusing) {
                // The member is alive, so our link to it is at fault: back off further votes.
                let back_off = VOTE_BACKOFF.after(vote.back_off);
                *vote = OwnVote {
                    active: false,
                    number: vote.number,
                    not_before: now + back_off,
                    back_off,
                    withdraw_at: None,
                };
                self.edges.get_mut(index, now).record_false_alarm(now);
                self.health.record_slowness(now);
            }
        }
        if self.edges.get(index).is_some_and(|edge| !edge.connected) {
            let edge = self.edges.get_mut(index, now);
            // The probe timeout restarts with the next dial.
            edge.probe_state.awaiting = None;
            edge.next_dial = now;
        }
        self.votes.clear(index);
        self.reachability = None;
        self.set_liveness(now, index, Liveness::Alive, out);
        true
    }

    /// Removes refutations that are too old to matter.
    pub(super) fn forget_refutations(&mut self, now: BootTime) {
        self.refuted.retain(|_, at| now.since(*at) < REFUTED_FOR);
    }

    /// Returns `true` if a verdict must wait for the next tick, late or not. This one comes `gap` after the
    /// last, and a refutation may be queued behind a late one.
    pub(super) fn defer_verdicts(&mut self, now: BootTime, gap: Micros) -> bool {
        self.has_deferred = gap > self.config.retry
            && !self.has_deferred
            && !(self.voted_dead(now).is_empty()
                && self.accused.is_empty()
                && self.unreachable_past_timeout(now).is_empty());
        self.has_deferred
    }

    /// Declares members dead: by votes, by unrefuted accusations, or because they are unreachable in the
    /// graph.
    pub(super) fn declare_deaths(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let mut dead = self.voted_dead(now);
        let accusation_timeout = Micros(2 * self.config.grace.0);
        // A member that still answers our own probes is not declared dead on another member's report.
        dead.extend(self.accused.iter().filter_map(|(index, since)| {
            let answers_probes = self
                .edges
                .get(*index)
                .is_some_and(|edge| edge.connected && edge.probe_state.awaiting.is_none());
            (now.since(*since) >= accusation_timeout && !answers_probes).then_some(*index)
        }));
        for index in dead {
            self.set_liveness(now, index, Liveness::Dead, out);
        }
        for index in self.unreachable_past_timeout(now) {
            self.set_liveness(now, index, Liveness::Dead, out);
        }
        let targets = self.votes.living_targets().union(self.members.suspects());
        for target in targets.copied().collect::<Vec<u32>>() {
            self.update_suspicion(now, target, out);
        }
    }

    /// Returns the suspicion timeout. It is doubled on an overloaded member, where a refutation may still be
    /// queued.
    fn suspicion_timeout(&self) -> Micros {
        Micros(self.config.grace.0 * if self.health.is_degraded() { 2 } else { 1 })
    }

    /// Returns the suspects whose suspicion timeout has passed and against which enough observers have voted.
    fn voted_dead(&self, now: BootTime) -> BTreeSet<u32> {
        let is_dead = |target: &u32| {
            let votes = self.active_votes(*target).count();
            let Some(first_vote_at) = self.active_votes(*target).map(|vote| vote.since).min() else {
                return false;
            };
            let refuted_recently = self.refuted.get(target).is_some_and(|at| now.since(*at) < REFUTED_FOR);
            let grace =
                if refuted_recently { Micros(2 * self.config.grace.0) } else { self.suspicion_timeout() };
            if now.since(first_vote_at) < grace {
                return false;
            }
            let observers =
                self.graph.neighbours(*target).iter().filter(|at| self.members.is_living(**at)).count();
            // A majority and at least two votes, unless the member has only one observer or none.
            votes >= (observers * VOTES_PERCENT).div_ceil(100).max(2).min(observers.max(1))
        };
        self.members.suspects().iter().copied().filter(is_dead).collect()
    }

    /// Returns the members that have been unreachable for the whole suspicion timeout. An active vote breaks
    /// the edge between its observer and its target.
    fn unreachable_past_timeout(&mut self, now: BootTime) -> Vec<u32> {
        let targets = || self.votes.dead_targets().iter().chain(self.votes.living_targets());
        // Skip the search if no member is unreachable and nothing breaks a path: no dead or departed member,
        // and no active vote.
        if self.unreachable.is_empty()
            && self.absent.is_empty()
            && !targets().any(|target| self.has_active_votes(*target))
        {
            return Vec::new();
        }
        let reach = self.reachability.take().unwrap_or_else(|| {
            let broken =
                targets().flat_map(|target| self.active_votes(*target).map(|vote| (vote.observer, *target)));
            self.graph.reachability(self.me, &self.absent, broken)
        });
        let is_small_partition = reach.reached < PART_MIN.max(self.members.living_count() / PART_DIVISOR);
        let timeout =
            Micros(self.suspicion_timeout().0 + if is_small_partition { SMALL_PART_DELAY.0 } else { 0 });
        // A member that is not in the graph yet is judged once it is.
        self.unreachable.retain(|index, _| reach.unreached.binary_search(index).is_ok());
        let mut dead = Vec::new();
        for index in &reach.unreached {
            let since = *self.unreachable.entry(*index).or_insert(now);
            if now.since(since) >= timeout {
                dead.push(*index);
            }
        }
        self.reachability = Some(reach);
        dead
    }
}
