//! Connection management, rumor dissemination, and anti-entropy exchange of member lists. The graph assigns
//! each member the neighbours that it keeps connections to; an edge is the state of one connection. An
//! outsider is a connected member that is not of our cluster. A vote is an observer's claim that a neighbour
//! is silent. A member refutes a report of its death by announcing a higher `Life`.

use std::collections::BTreeSet;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::gossip::{LIST_MAX, Life, Rumor};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::{Edge, MEMBERS_MAX, OUTSIDERS_MAX, Outsider, Ring};
use crate::spread::crowd::YOUNG_FOR_MS;
use crate::{DisconnectReason, Liveness, MembershipOutput};

/// The member with the lower id dials first; the other dials too if no connection arrives within this time.
const DIAL_IN_TURN: Micros = Micros::from_secs(2);
// In a crowd: the same time, and the pause between a member's dials. All dials at once would starve the lead.
const CROWDED_DIAL_IN_TURN: Micros = Micros::from_secs(8);
const CROWDED_DIAL_PAUSE: Micros = Micros::from_secs(1);
/// Delay between dials of one member.
const REDIAL: Backoff = Backoff { first: Micros::from_millis(500), max: Micros::from_secs(60) };
/// Number of members that a cut-off member dials every `SEARCH_EVERY`.
const SEARCH: usize = 2;
const SEARCH_EVERY: Micros = Micros::from_millis(250);
/// Number of members that dial a dead one in each round, on average. If all did, a member that returns would
/// be busy with their handshakes.
const REVIVERS: usize = 8;
/// A member with fewer connections than this also dials unmet members: those whose life is still unknown.
const CONTACTS: usize = 2;
/// Time for which members must have stopped arriving before an outgrown graph is rebuilt. A crowd
/// waits until the view has settled.
const ARRIVALS_PAUSE: Micros = Micros::from_millis(1_500);

impl Ring {
    /// Adds a discovered member of our cluster. Its life is not known yet.
    pub(super) fn on_discovered(&mut self, identity: &Identity) {
        if self.is_ours(identity)
            && *identity != self.own
            && self.members.find(identity.id).is_none()
            && self.members.known_count() < MEMBERS_MAX
        {
            self.members.add(identity.id);
        }
    }

    /// Removes all state about a member, on an operator's request or after its certificate was revoked.
    pub(super) fn forget(&mut self, member: MemberId) {
        if let Some(index) = self.members.find(member) {
            self.members.remove(index);
            self.votes.forget(index, |target| self.members.life(target));
            self.own_votes.remove(&index);
            self.accusing.remove(&index);
            self.edges.remove(index);
            for timestamps in [&mut self.refuted, &mut self.accused, &mut self.unreachable] {
                timestamps.remove(&index);
            }
            self.settle_view();
        }
        self.outsiders.remove(&member);
    }

    pub(super) fn on_connected(
        &mut self,
        now: BootTime,
        identity: Identity,
        out: &mut Vec<MembershipOutput>,
    ) {
        let member = identity.id;
        if !self.is_ours(&identity) {
            if !self.outsiders.contains_key(&member) && self.outsiders.len() >= OUTSIDERS_MAX {
                return;
            }
            let pace = self.outsider_pace(&identity, Micros(0));
            let outsider = self.outsiders.entry(member).or_insert_with(|| Outsider {
                identity,
                liveness: Liveness::Dead,
                edge: Edge::new(now),
                wish: Micros(0),
            });
            (outsider.edge, outsider.wish) = (outsider.edge.renewed(now), Micros(0));
            outsider.edge.probe_state.set_pace(pace);
            self.record_contact(now, member, out);
            return;
        }
        self.on_discovered(&identity);
        let dead = self.dead_lists();
        let Some(index) = self.members.find(member) else { return };
        self.edges.connect(index, member, now);
        let pace = self.pace_of(now, index);
        self.edges.get_mut(index, now).probe_state.set_pace(pace);
        self.record_contact(now, member, out);
        // Send our life, the dead members and the active votes; the peer does the same.
        let alive = Rumor::Alive { member: self.own.clone(), life: self.life };
        out.push(MembershipOutput::SendRumor { to: member, rumor: alive });
        out.extend(
            dead.into_iter().map(|list| MembershipOutput::SendRumor { to: member, rumor: Rumor::Dead(list) }),
        );
        let votes: Vec<Rumor> = self.active_vote_rumors();
        out.extend(votes.into_iter().map(|rumor| MembershipOutput::SendRumor { to: member, rumor }));
    }

    /// Sends the full lists of alive and dead members, which a member lacks when it has just started.
    fn send_member_lists(&self, member: MemberId, out: &mut Vec<MembershipOutput>) {
        let living = self.living_lists().into_iter().map(Rumor::Living);
        let mut dead = self.dead_lists();
        // At least one `Dead` list is sent, even if it is empty.
        if dead.is_empty() {
            dead.push(Vec::new());
        }
        for rumor in living.chain(dead.into_iter().map(Rumor::Dead)) {
            out.push(MembershipOutput::SendRumor { to: member, rumor });
        }
    }

    /// Returns the active votes, which a new neighbour may have missed.
    fn active_vote_rumors(&self) -> Vec<Rumor> {
        let active_votes = self.votes.iter().filter(|(_, vote)| vote.active).take(LIST_MAX);
        let rumors = active_votes.map(|(target, vote)| {
            let (observer, target) = (self.members.id(vote.observer), self.members.id(target));
            Rumor::Vote { observer, target, life: vote.life, active: true, number: vote.number }
        });
        rumors.collect()
    }

    pub(super) fn on_disconnected(
        &mut self,
        now: BootTime,
        member: MemberId,
        reason: DisconnectReason,
        out: &mut Vec<MembershipOutput>,
    ) {
        if let Some(outsider) = self.outsiders.get_mut(&member) {
            outsider.edge.connected = false;
            if reason == DisconnectReason::Lost {
                outsider.edge.probe_state.awaiting.get_or_insert(now);
            }
            if reason == DisconnectReason::Left && outsider.liveness != Liveness::Left {
                outsider.liveness = Liveness::Left;
                outsider.edge.probe_state.awaiting = None;
                let member = outsider.identity.clone();
                out.push(MembershipOutput::Changed { member, liveness: Liveness::Left });
            }
            return;
        }
        let Some(index) = self.members.find(member) else { return };
        let is_neighbour = self.is_neighbour(index);
        let edge = self.edges.disconnect(index, now);
        edge.next_dial = now;
        match reason {
            DisconnectReason::Left => {
                let life = self.members.life(index);
                self.mark_left(now, index, life, out);
                self.spread(&Rumor::Left { member, life }, None, out);
            }
            // Start the probe timeout; a successful redial cancels it.
            DisconnectReason::Lost if is_neighbour => drop(edge.probe_state.awaiting.get_or_insert(now)),
            DisconnectReason::Lost => {}
            DisconnectReason::Unneeded => {
                edge.probe_state.awaiting = None;
                // An end that still needs the connection redials, regardless of which id is lower.
                edge.dials = 1;
            }
        }
    }

    pub(super) fn on_dial_failed(&mut self, now: BootTime, member: MemberId) {
        let Some(index) = self.members.find(member) else { return };
        let is_neighbour = self.is_neighbour(index);
        // A failed dial does not matter if a connection has come up meanwhile.
        if self.edges.is_connected(index) {
            return;
        }
        let edge = self.edges.get_mut(index, now);
        let wait = REDIAL.delay(edge.dials);
        (edge.next_dial, edge.dialled_at) = (now + wait, None);
        edge.dials = edge.dials.saturating_add(1);
        if is_neighbour {
            edge.probe_state.awaiting.get_or_insert(now);
        }
    }

    /// Records that a member has left. Returns `true` if this is new information.
    fn mark_left(&mut self, now: BootTime, index: u32, life: Life, out: &mut Vec<MembershipOutput>) -> bool {
        if life < self.members.life(index) || self.members.liveness(index) == Liveness::Left {
            return false;
        }
        self.members.set_life(index, life);
        if self.edges.get(index).is_some_and(|edge| edge.probe_state.awaiting.is_some()) {
            self.edges.get_mut(index, now).probe_state.awaiting = None;
        }
        self.votes.clear(index);
        self.reachability = None;
        self.set_liveness(now, index, Liveness::Left, out);
        true
    }

    /// Handles a rumor. New information is forwarded to every connected peer except the sender.
    pub(super) fn on_rumor(
        &mut self,
        now: BootTime,
        from: MemberId,
        rumor: &Rumor,
        out: &mut Vec<MembershipOutput>,
    ) {
        let Some(sender) = self.peer_index(from) else { return };
        let is_news = match rumor {
            Rumor::Vote { observer, target, life, active, number } => {
                self.on_vote(now, (*observer, *target), *life, *active, *number, out)
            }
            Rumor::Alive { member, life } => {
                if member.id == from {
                    self.edges.get_mut(sender, now).peer_started = Some(life.started);
                }
                let known_start = self.members.life(sender).started;
                let (is_news, _) = self.on_alive(now, from, (member, *life), sender, out);
                // The sender has announced its own life.
                if member.id == from {
                    let known_life = self.members.life(sender);
                    // Only a restarted member needs the lists; one that only refuted already has them.
                    if is_news && known_start != life.started {
                        self.send_member_lists(from, out);
                    } else if known_life > *life {
                        // The peer's clock went backwards: send it its last known life to continue from.
                        let rumor = Rumor::Alive { member: member.clone(), life: known_life };
                        out.push(MembershipOutput::SendRumor { to: from, rumor });
                    }
                }
                is_news
            }
            Rumor::Left { member, life } if *member == self.own.id => {
                if *life >= self.life {
                    self.refute(out);
                }
                false
            }
            Rumor::Left { member, life } => {
                self.members.find(*member).is_some_and(|index| self.mark_left(now, index, *life, out))
            }
            Rumor::Accused { member, life } => self.on_accusation(now, *member, *life, out),
            // Lists are not forwarded whole: each new entry is spread as a rumor of its own.
            Rumor::Living(list) => {
                let mut index = sender;
                for (member, life) in list.iter().take(LIST_MAX) {
                    let is_news;
                    (is_news, index) = self.on_alive(now, from, (member, *life), index, out);
                    if is_news {
                        let alive = Rumor::Alive { member: member.clone(), life: *life };
                        self.spread(&alive, Some(from), out);
                    }
                }
                false
            }
            Rumor::Dead(list) => {
                for (member, life) in list.iter().take(LIST_MAX) {
                    if self.on_accusation(now, *member, *life, out) {
                        let accused = Rumor::Accused { member: *member, life: *life };
                        self.spread(&accused, Some(from), out);
                    }
                }
                false
            }
        };
        if is_news {
            self.spread(rumor, Some(from), out);
        }
    }

    /// Handles a report by `from` that a member is alive. Returns `true` if it is new information, and the
    /// member's index. `previous_index` speeds up the lookup: in a list, the index is usually the next one.
    fn on_alive(
        &mut self,
        now: BootTime,
        from: MemberId,
        (member, life): (&Identity, Life),
        previous_index: u32,
        out: &mut Vec<MembershipOutput>,
    ) -> (bool, u32) {
        if member.id == self.own.id && *member == self.own {
            if life > self.life {
                // A peer knows a later life of ours, perhaps because our clock went backwards: continue from
                // that life.
                self.life = life;
                self.refute(out);
            }
            return (false, previous_index);
        }
        let found = self.members.find_after(previous_index, member.id).or_else(|| {
            self.on_discovered(member);
            self.members.find(member.id)
        });
        let Some(index) = found else { return (false, previous_index) };
        if from != member.id {
            self.check_stale_connection(now, index, life);
        }
        (self.mark_alive(now, index, life, out), index)
    }

    /// Marks the connection as possibly stale when other members report that the peer restarted. A killed
    /// process does not close its connections, and timeouts on them must not count against its new life. The
    /// report may be wrong, so the connection is probed once more before it is closed.
    fn check_stale_connection(&mut self, now: BootTime, index: u32, life: Life) {
        let leads_to_earlier =
            |edge: &Edge| edge.connected && edge.peer_started.is_some_and(|started| started < life.started);
        if self.edges.get(index).is_some_and(|edge| leads_to_earlier(edge) && edge.stale_since.is_none()) {
            let edge = self.edges.get_mut(index, now);
            edge.probe_state.awaiting = Some(now);
            edge.probe_state.next_ping = now;
            edge.stale_since = Some(now);
        }
    }

    /// Closes connections to earlier lives that did not answer the extra probe.
    fn close_stale_connections(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let timeout = Micros(2 * self.config.retry.0);
        for (index, edge) in self.edges.iter_mut() {
            if edge.connected && edge.stale_since.is_some_and(|since| now.since(since) >= timeout) {
                edge.stale_since = None;
                out.push(MembershipOutput::CloseStale(self.members.id(index)));
            }
        }
    }

    /// Handles a report that a member is dead, giving the member time to refute it. Returns `true` if it is
    /// new information.
    fn on_accusation(
        &mut self,
        now: BootTime,
        member: MemberId,
        life: Life,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        if member == self.own.id {
            if life >= self.life {
                self.life.refutations = self.life.refutations.max(life.refutations);
                self.refute(out);
            }
            return false;
        }
        let Some(index) = self.members.find(member) else { return false };
        let known_life = self.members.life(index);
        // The accusation counts if it names the known life or a later one, and the member is living and not
        // yet accused.
        if life >= known_life && self.members.is_living(index) && !self.accused.contains_key(&index) {
            self.accused.insert(index, now);
            return true;
        }
        if life < known_life && self.members.liveness(index) == Liveness::Alive {
            // The member is alive in a later life, which the accuser does not know yet.
            self.spread(&Rumor::Alive { member: self.identity(index), life: known_life }, None, out);
        }
        false
    }

    /// Returns the dead members, split into lists of at most `LIST_MAX`.
    fn dead_lists(&self) -> Vec<Vec<(MemberId, Life)>> {
        let entry = |index: &u32| (self.members.id(*index), self.members.life(*index));
        in_lists(self.members.dead().iter().map(entry))
    }

    /// Returns the alive members, including this one, split in the same way.
    fn living_lists(&self) -> Vec<Vec<(Identity, Life)>> {
        let alive = self.members.living().iter().filter(|index| *index != self.me);
        let own = std::iter::once((self.own.clone(), self.life));
        in_lists(own.chain(alive.map(|index| (self.identity(index), self.members.life(index)))))
    }

    /// Returns a digest of the membership view: the alive and dead members with their lives. Equal views have
    /// equal digests.
    pub(super) fn view_digest(&self) -> u32 {
        let sum = self.members.sum().wrapping_add(self.own_hash);
        let [a, b, c, d, ..] = sum.to_le_bytes();
        u32::from_le_bytes([a, b, c, d])
    }

    /// Dials and drops connections to match the graph. Also redials dead members, or any member while cut
    /// off.
    pub(super) fn maintain_connections(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        self.close_stale_connections(now, out);
        if self.is_view_settled(now) {
            self.settle_view();
            self.drop_unneeded_connections(out);
        } else if self.is_graph_outgrown(now) {
            // Surplus connections are dropped only once the view is stable, because the graph changes with
            // every new member.
            self.rebuild_graph();
        }
        for index in self.due_dials(now) {
            // A member without connections does not wait: it has nothing else to do.
            if now >= self.next_crowded_dial || self.edges.connected() < CONTACTS {
                self.dial(now, index, out);
            }
        }
        if self.cut_off.is_some() {
            if self.next_redial <= now {
                self.next_redial = now + SEARCH_EVERY;
                let all_members = self.members.iter().map(|(index, _)| index);
                let candidates = all_members.filter(|index| !self.edges.is_connected(*index)).collect();
                self.dial_some(now, SEARCH, candidates, out);
            }
        } else if self.next_redial <= now && self.needs_redials() {
            self.next_redial = now + self.config.revive;
            self.forget_refutations(now);
            // The unmet members of a crowd are about to be heard of.
            let unmet = self.members.unmet().iter().filter(|_| !self.is_crowded);
            let dead_or_unmet: BTreeSet<u32> = self.members.dead().iter().chain(unmet).copied().collect();
            let is_our_turn =
                self.fast_path.rng.usize(..self.members.living_count()) < REVIVERS * dead_or_unmet.len();
            let candidates =
                dead_or_unmet.into_iter().filter(|index| self.edges.is_due(*index, now)).collect();
            self.dial_some(now, usize::from(is_our_turn), candidates, out);
        }
        self.sync_member_lists(now, out);
    }

    /// Returns `true` if there are members to redial, or refutations to forget.
    pub(super) fn needs_redials(&self) -> bool {
        !(self.members.dead().is_empty() && self.members.unmet().is_empty() && self.refuted.is_empty())
    }

    /// Returns `true` if only dead members remain to be dialled.
    pub(super) fn has_needed_connections(&self) -> bool {
        let mut neighbours = self.graph.neighbours(self.me).iter();
        neighbours.all(|index| self.edges.is_connected(*index))
            && (self.members.unmet().is_empty() || self.edges.connected() >= CONTACTS)
    }

    /// Returns the members to dial: unconnected neighbours and, if we have few connections, members whose
    /// life is unknown.
    fn due_dials(&self, now: BootTime) -> Vec<u32> {
        let mut due = Vec::new();
        let missing_contacts = CONTACTS.saturating_sub(self.edges.connected());
        let is_due = |index: &u32| self.edges.is_due(*index, now);
        let neighbours = self.graph.neighbours(self.me).iter().copied();
        if missing_contacts == 0 || self.members.unmet().is_empty() {
            return neighbours.filter(is_due).collect();
        }
        // Dials that began a moment ago count as contacts, or a busy member would dial more with every tick.
        let unmet = self.members.unmet().iter().copied();
        let under_way =
            unmet.clone().filter(|index| self.edges.is_dialling(*index, now, self.dial_in_turn())).count();
        due.extend(neighbours.filter(is_due));
        // Each member begins at another place, so that not all dial the same few.
        let (earlier, later): (Vec<u32>, Vec<u32>) =
            unmet.filter(is_due).partition(|index| self.members.id(*index) < self.own.id);
        due.extend(later.into_iter().chain(earlier).take(missing_contacts.saturating_sub(under_way)));
        due.sort_unstable();
        due.dedup();
        due
    }

    /// Returns `true` if the view is stable, or has kept changing for too long, as in a rolling restart.
    fn is_view_settled(&self, now: BootTime) -> bool {
        // A crowd gossips slowly, so a pause says less.
        let (factor, rounds_max) = if self.is_crowded { (2, 5) } else { (1, 3) };
        let settle = Micros(factor * self.config.settle.0);
        self.unsettled.is_some_and(|(first_change, last_change)| {
            now.since(last_change) >= settle || now.since(first_change) >= Micros(rounds_max * settle.0)
        })
    }

    /// Returns `true` if members have stopped arriving although some are known by their address only. Probes
    /// then compare the view with that of every connected member, because there may be no neighbour yet.
    pub(super) fn may_have_missed_arrivals(&self, now: BootTime) -> bool {
        !self.members.unmet().is_empty()
            && self.unsettled.is_some_and(|(_, last_change)| now.since(last_change) >= ARRIVALS_PAUSE)
    }

    /// Returns `true` if this member has just learnt of most of the cluster. Its graph, built from the first
    /// few members, then names the wrong neighbours.
    ///
    /// A large cluster that starts together waits for a pause, because each arrival changes neighbours and each
    /// neighbour costs a handshake. A member that comes to a running cluster must soon observe its neighbours.
    fn is_graph_outgrown(&self, now: BootTime) -> bool {
        let Some((_, last_change)) = self.unsettled else { return false };
        let (living, len) = (self.members.living_count(), self.graph.len());
        let may_rebuild = || {
            now.since(last_change) >= ARRIVALS_PAUSE
                || self.members.known_count() < self.config.mesh_max
                || (len <= self.config.mesh_max && !self.has_started_with_most())
        };
        !self.is_crowded && (len <= 2 || living >= 2 * len) && may_rebuild()
    }

    /// Returns `true` if at least half of the other living members started at about the time of this one.
    fn has_started_with_most(&self) -> bool {
        let others = self.members.living().iter().filter(|index| *index != self.me);
        let is_coeval =
            |index: &u32| self.members.life(*index).started.abs_diff(self.life.started) < YOUNG_FOR_MS;
        2 * others.filter(is_coeval).count() + 1 >= self.members.living_count()
    }

    /// Drops connections that are no longer in the graph. The peer does the same, or redials if its graph
    /// still has the edge.
    fn drop_unneeded_connections(&mut self, out: &mut Vec<MembershipOutput>) {
        let neighbours = self.graph.neighbours(self.me);
        for (index, edge) in self.edges.iter_mut() {
            if neighbours.binary_search(&index).is_err() {
                if edge.connected {
                    out.push(MembershipOutput::Drop(self.members.id(index)));
                } else {
                    edge.probe_state.awaiting = None;
                }
            }
        }
    }

    fn dial_in_turn(&self) -> Micros {
        if self.is_crowded { CROWDED_DIAL_IN_TURN } else { DIAL_IN_TURN }
    }

    fn dial(&mut self, now: BootTime, index: u32, out: &mut Vec<MembershipOutput>) {
        // A member that is no neighbour has no reason to dial us.
        let dials_first = self.own.id < self.members.id(index) || !self.is_neighbour(index);
        let in_turn = self.dial_in_turn();
        let edge = self.edges.get_mut(index, now);
        if !dials_first && edge.dials == 0 {
            // The peer should dial first; wait for it once.
            edge.dials = 1;
            edge.next_dial = now + in_turn;
            return;
        }
        if self.is_crowded {
            self.next_crowded_dial = now + CROWDED_DIAL_PAUSE;
        }
        self.dial_now(now, index, out);
    }

    fn dial_now(&mut self, now: BootTime, index: u32, out: &mut Vec<MembershipOutput>) {
        // Do not dial again until the outcome is reported.
        let edge = self.edges.get_mut(index, now);
        (edge.next_dial, edge.dialled_at) = (now + REDIAL.max, Some(now));
        out.push(MembershipOutput::Dial(self.identity(index)));
    }

    /// Dials up to `count` of the candidates, chosen at random.
    fn dial_some(
        &mut self,
        now: BootTime,
        count: usize,
        mut candidates: Vec<u32>,
        out: &mut Vec<MembershipOutput>,
    ) {
        for _ in 0..count.min(candidates.len()) {
            let index = candidates.swap_remove(self.fast_path.rng.usize(..candidates.len()));
            self.dial_now(now, index, out);
        }
    }

    /// Sends the member lists to each peer whose view has differed from ours for long enough.
    fn sync_member_lists(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let due = self.edges.iter_mut().filter_map(|(index, edge)| edge.poll_sync(now).then_some(index));
        let due: Vec<MemberId> = due.map(|index| self.members.id(index)).collect();
        for member in due {
            self.send_member_lists(member, out);
        }
    }
}

/// Splits the items into lists of at most `LIST_MAX`.
fn in_lists<T>(mut all: impl Iterator<Item = T>) -> Vec<Vec<T>> {
    let list = || all.by_ref().take(LIST_MAX).collect();
    std::iter::repeat_with(list).take_while(|list: &Vec<T>| !list.is_empty()).collect()
}
