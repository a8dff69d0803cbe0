//! Suspicion and refutation: observers' votes, and the rules for declaring a member dead.
//!
//! A vote does not time out. It stays active until its observer withdraws it or its target refutes it with a
//! later life. One observer's own link may be at fault, so a majority of the target's observers must vote
//! before it is declared dead.

use std::collections::BTreeSet;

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
/// An observer whose vote was refuted does not vote on that member for this long. Doubles each time, up to
/// `AGAIN_MAX`.
const AGAIN_AFTER: Micros = Micros::from_secs(10);
const AGAIN_MAX: Micros = Micros::from_secs(300);
/// All edges are probed at once if there are this many suspects, or `SILENT_ALARM` of our own edges are
/// silent.
const SUSPECTS_ALARM: usize = 3;
const SILENT_ALARM: usize = 2;
/// A partition with fewer members than this (or than a tenth of the cluster) searches for peers for
/// `SMALL_PART_DELAY` before it declares unreachable members dead.
const PART_MIN: usize = 3;
const PART_SHARE: usize = 10;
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
        let condemned = self.votes.dead_targets().iter().filter(|_| self.unsettled.is_some());
        let targets = condemned.chain(self.votes.living_targets());
        // Counting beyond the threshold is unnecessary.
        let suspects = targets.filter(|target| self.has_active_votes(**target)).take(SUSPECTS_ALARM).count();
        if suspects >= SUSPECTS_ALARM || silent >= SILENT_ALARM {
            self.probe_all_edges(now);
        }
    }

    /// Casts and withdraws our own votes. Returns the number of silent neighbours.
    fn update_own_votes(&mut self, now: BootTime, window: Micros, out: &mut Vec<MembershipOutput>) -> usize {
        let (me, own) = (self.me, self.own.id);
        let mut wrong = false;
        let mut rumors = Vec::new();
        let mut silent = 0;
        let concerned: BTreeSet<u32> =
            self.graph.neighbours(me).iter().chain(&self.accusing).copied().collect();
        for at in concerned {
            let edge = self.edges.get(at);
            let heard = edge.is_none_or(|edge| edge.probe_state.awaiting.is_none());
            let is_silent = self.is_neighbour(at) && edge.is_some_and(|edge| edge.is_silent(now, window));
            silent += usize::from(is_silent);
            let (lives, life) = (self.members.is_living(at), self.members.life(at));
            let vote = self.own_votes.get(&at).copied().unwrap_or_default();
            if is_silent && lives && !vote.active && vote.next <= now {
                self.own_votes.insert(at, OwnVote { active: true, withdraw: None, ..vote });
                self.accusing.insert(at);
                rumors.push((at, life, true));
            } else if vote.active && heard {
                let due = vote.withdraw.unwrap_or(now + WITHDRAW_AFTER);
                if due <= now {
                    self.own_votes.insert(at, OwnVote { active: false, withdraw: None, ..vote });
                    self.accusing.remove(&at);
                    self.edges.get_mut(at, now).record_false_alarm(now);
                    wrong = true;
                    rumors.push((at, life, false));
                } else {
                    self.own_votes.insert(at, OwnVote { withdraw: Some(due), ..vote });
                }
            } else if vote.withdraw.is_some() {
                self.own_votes.insert(at, OwnVote { withdraw: None, ..vote });
            }
        }
        if wrong {
            self.health.record_slowness(now);
        }
        for (at, life, stands) in rumors {
            let vote = self.own_votes.entry(at).or_default();
            vote.number += 1;
            let number = vote.number;
            self.put_vote(at, Vote { observer: me, life, active: stands, number, since: now });
            let target = self.members.id(at);
            self.spread(&Rumor::Vote { observer: own, target, life, active: stands, number }, None, out);
            self.update_suspicion(now, at, out);
        }
        silent
    }

    fn put_vote(&mut self, target: u32, vote: Vote) {
        self.votes.put(target, vote, self.members.life(target), self.members.is_living(target));
        self.reachability = None;
    }

    fn probe_all_edges(&mut self, now: BootTime) {
        if now < self.next_check {
            return;
        }
        self.next_check = now + self.window();
        let fresh = self.config.retry;
        for (_, edge) in
            self.edges.iter_mut().filter(|(_, edge)| now.since(edge.probe_state.last_contact) > fresh)
        {
            edge.probe_now(now);
        }
    }

    /// Returns the active votes against the current life of `target`, from observers that are not dead.
    fn active_votes(&self, target: u32) -> impl Iterator<Item = &Vote> {
        let life = self.members.life(target);
        self.votes.against(target).iter().filter(move |vote| {
            let lives = || vote.observer == self.me || self.members.liveness(vote.observer) != Liveness::Dead;
            vote.active && vote.life == life && lives()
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
            let of_this_life = active && life == self.life;
            if of_this_life {
                self.health.record_slowness(now);
                self.refute(out);
            }
            return of_this_life;
        }
        let Some(observer) = self.members.find(observer) else { return false };
        let Some(target) = self.members.find(target) else { return false };
        let votes = self.votes.against(target);
        let known = votes.binary_search_by_key(&observer, |vote| vote.observer).ok().map(|at| votes[at]);
        if known.is_some_and(|vote| (vote.life, vote.number) >= (life, number)) {
            return false;
        }
        // If the vote was already active, its suspicion timer keeps running.
        let since = known.filter(|vote| vote.active && vote.life == life).map_or(now, |vote| vote.since);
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
        at: u32,
        life: Life,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        let before = self.members.life(at);
        if life <= before {
            return false;
        }
        self.members.set_life(at, life);
        self.accused.remove(&at);
        self.unreachable.remove(&at);
        let accusing = self.accusing.remove(&at);
        if life.started > before.started {
            self.refuted.remove(&at);
            if let Some(vote) = self.own_votes.get_mut(&at) {
                *vote = OwnVote { number: vote.number, ..OwnVote::default() };
            }
        } else {
            self.refuted.insert(at, now);
            if let Some(vote) = self.own_votes.get_mut(&at).filter(|_| accusing) {
                // The member is alive, so our link to it is at fault: back off further votes.
                let pause = Micros((vote.pause.0 * 2).clamp(AGAIN_AFTER.0, AGAIN_MAX.0));
                *vote =
                    OwnVote { active: false, number: vote.number, next: now + pause, pause, withdraw: None };
                self.edges.get_mut(at, now).record_false_alarm(now);
                self.health.record_slowness(now);
            }
        }
        if self.edges.get(at).is_some_and(|edge| !edge.connected) {
            let edge = self.edges.get_mut(at, now);
            // The probe timeout restarts with the next dial.
            edge.probe_state.awaiting = None;
            edge.next_dial = now;
        }
        self.votes.clear(at);
        self.reachability = None;
        self.set_liveness(now, at, Liveness::Alive, out);
        true
    }

    /// Removes refutations that are too old to matter.
    pub(super) fn forget_refutations(&mut self, now: BootTime) {
        self.refuted.retain(|_, at| now.since(*at) < REFUTED_FOR);
    }

    /// Declares members dead: by votes, by unrefuted accusations, or because they are unreachable in the
    /// graph.
    pub(super) fn declare_deaths(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let mut dead = self.voted_dead(now);
        let patience = Micros(2 * self.config.grace.0);
        dead.extend(self.accused.iter().filter_map(|(at, since)| {
            let heard =
                self.edges.get(*at).is_some_and(|edge| edge.connected && edge.probe_state.awaiting.is_none());
            (now.since(*since) >= patience && !heard).then_some(*at)
        }));
        for at in dead {
            self.set_liveness(now, at, Liveness::Dead, out);
        }
        for at in self.unreachable_past_timeout(now) {
            self.set_liveness(now, at, Liveness::Dead, out);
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

    fn voted_dead(&self, now: BootTime) -> BTreeSet<u32> {
        let is_dead = |target: &u32| {
            let votes = self.active_votes(*target).count();
            let Some(first) = self.active_votes(*target).map(|vote| vote.since).min() else { return false };
            let doubted = self.refuted.get(target).is_some_and(|at| now.since(*at) < REFUTED_FOR);
            let grace = if doubted { Micros(2 * self.config.grace.0) } else { self.suspicion_timeout() };
            if now.since(first) < grace {
                return false;
            }
            let observers =
                self.graph.neighbours(*target).iter().filter(|at| self.members.is_living(**at)).count();
            votes >= (observers * VOTES_PERCENT).div_ceil(100).max(2).min(observers.max(1))
        };
        self.members.suspects().iter().copied().filter(is_dead).collect()
    }

    /// Returns the members that have been unreachable over unbroken edges for the whole suspicion timeout.
    fn unreachable_past_timeout(&mut self, now: BootTime) -> Vec<u32> {
        let targets = || self.votes.dead_targets().iter().chain(self.votes.living_targets());
        // Dead and departed members also break paths.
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
        let small = reach.reached < PART_MIN.max(self.members.living_count() / PART_SHARE);
        let patience = Micros(self.suspicion_timeout().0 + if small { SMALL_PART_DELAY.0 } else { 0 });
        // A member that is not in the graph yet is judged once it is.
        self.unreachable.retain(|at, _| reach.unreached.binary_search(at).is_ok());
        let mut dead = Vec::new();
        for at in &reach.unreached {
            let since = *self.unreachable.entry(*at).or_insert(now);
            if now.since(since) >= patience {
                dead.push(*at);
            }
        }
        self.reachability = Some(reach);
        dead
    }
}
