//! Upkeep: the work of the `links` actor besides probing. It brings connections, sessions and relays in line
//! with the current lead and needs. It runs soon after a change, and otherwise rarely.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_membership::{MembershipInput, Views};
use codeco_protocol::backoff::Backoff;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::{PeerConnection, is_relayed};

use super::{LinksActor, LinksState, TICK};
use crate::clock::wall_now;
use crate::peers::link::{self, SessionRole};

/// Longest interval between upkeeps. One is done early if the actor is awake in the second half of it.
const INTERVAL_MAX: Micros = Micros::from_secs(8);
/// Number of connections up to which an early upkeep costs less than the wake-up that it saves.
const EARLY_LINKS_MAX: usize = 64;
/// Interval between upkeeps while something waits for a timer.
const INTERVAL_BUSY: Micros = Micros::from_millis(500);
/// Shortest interval between upkeeps while many members start.
const INTERVAL_CROWDED: Micros = Micros::from_millis(300);
/// Shortest interval between upkeeps for each connection, because an upkeep visits them all.
const PAUSE_PER_LINK: Micros = Micros(250);
/// Time after which a member of another cluster that was let go is forgotten. One that still needs the
/// connection dials again before that.
const FORGET_AFTER: Micros = Micros::from_secs(2);
/// Time for which a session may be missing before the member with the lower id opens it.
const SESSION_MISSING: Micros = Micros::from_millis(300);
/// Time for which a session may be missing before the member with the higher id opens it.
const SESSION_MISSING_LONG: Micros = Micros::from_millis(1_500);
/// Both delays double with each attempt, up to this many times.
const SESSION_TRIES_MAX: u32 = 4;

/// A session that is needed but not open.
#[derive(Debug, Clone, Copy)]
pub(super) struct MissingSession {
    /// Time since which no attempt to open the session has been in progress.
    since: BootTime,
    /// Number of attempts so far.
    tries: u32,
}

impl LinksActor {
    /// Returns the earliest time of the next upkeep.
    pub(super) fn earliest_upkeep(&self, state: &LinksState) -> BootTime {
        let pause = Micros(PAUSE_PER_LINK.0 * self.shared_state.links().len() as u64);
        state.last_upkeep
            + pause.max(if self.shared_state.is_crowded() { INTERVAL_CROWDED } else { TICK.into() })
    }

    /// Does the upkeep if it is due, and schedules the next.
    pub(super) fn keep_up(&self, now: BootTime, state: &mut LinksState) {
        let may_be_early = now.since(state.last_upkeep).0 >= INTERVAL_MAX.0 / 2
            && self.shared_state.links().len() <= EARLY_LINKS_MAX;
        if now < state.next_upkeep && !may_be_early {
            return;
        }
        state.last_upkeep = now;
        // Each change of liveness causes an upkeep, so the views stay fresh until the next is overdue.
        let alive = if state.membership.is_cut_off() { Vec::new() } else { state.membership.living_since() };
        let is_crowded = self.observe_crowd(now, &alive, state);
        self.shared_state.refresh(now, now + INTERVAL_MAX + INTERVAL_BUSY, alive);
        self.shared_state.review_privacy();
        self.shared_state.update_readers(self.config.observer.lead());
        if self.shared_state.own.is_hub() {
            let leads = self.shared_state.with_views(Views::leads);
            self.drive_membership(now, MembershipInput::Leads(leads), state);
        }
        self.update_pinned_targets(now, state);
        let is_busy = self.update_foreign_targets(now, state);
        self.update_relays(now, state);
        let next_dial = self.dial_due(now, state);
        self.follow_lead(state);
        self.find_missing_sessions(now, state);
        self.forget_released(now, state);
        if !is_crowded && std::mem::take(&mut state.has_new_addresses) {
            let peers = state.addresses.values().map(|(_, address)| *address);
            self.config.observer.on_peer_addresses(peers.filter(|address| !is_relayed(*address)).collect());
        }
        let timers = [
            next_dial,
            state.routes.next_upgrade(now),
            (is_busy || is_crowded || !state.released.is_empty()).then_some(now + INTERVAL_BUSY),
            (!state.missing.is_empty()).then_some(now),
        ];
        let next = timers.into_iter().flatten().fold(now + INTERVAL_MAX, BootTime::min);
        state.next_upkeep = next.max(self.earliest_upkeep(state));
    }

    /// Returns `true` if there is a crowd, or may be one, and tells the membership core. `alive` lists the
    /// members with the starts of their lives.
    pub(super) fn observe_crowd(
        &self,
        now: BootTime,
        alive: &[(MemberId, u64)],
        state: &mut LinksState,
    ) -> bool {
        let (alive_peers, suspects, dead) = state.membership.counts();
        let unheard =
            state.addresses.len().max(self.config.peers.len()).saturating_sub(alive_peers + suspects + dead);
        let starts = alive.iter().map(|(_, started)| *started);
        let is_crowded = self.shared_state.crowd().observe((now, wall_now()), starts, unheard);
        state.membership.set_crowded(now, is_crowded);
        is_crowded
    }

    /// Forgets the members of other clusters that were let go, so that they count neither as alive nor as
    /// silent.
    fn forget_released(&self, now: BootTime, state: &mut LinksState) {
        let due: Vec<_> =
            state.released.extract_if(.., |_, since| now.since(*since) >= FORGET_AFTER).collect();
        for (member, _) in due {
            self.drive_membership(now, MembershipInput::Forget(member), state);
            self.shared_state.drop_view(member);
        }
    }

    /// Opens the sessions that are needed when the lead becomes known, or changes, after connections were
    /// made.
    fn follow_lead(&self, state: &mut LinksState) {
        let lead = self.config.observer.lead();
        if lead.is_none() || lead == state.followed_lead {
            return;
        }
        state.followed_lead = lead;
        for linked in self.shared_state.links().values() {
            let identity = linked.connection.identity().clone();
            let dialled = linked.connection.is_dialled();
            if self.session_role(&identity, dialled) == SessionRole::Open
                && !self.shared_state.sessions.is_up(&identity)
            {
                let task = link::run_session(Arc::clone(&self.shared_state), Arc::clone(&linked.connection));
                self.connections.spawn(task);
            }
        }
    }

    /// Opens missing sessions: those between voters, and those that were lost while their connection stayed
    /// up. The lead, or the member with the lower id, opens a session; the other waits longer before it does.
    fn find_missing_sessions(&self, now: BootTime, state: &mut LinksState) {
        let lead = self.config.observer.lead();
        let is_lead = lead == Some(self.shared_state.own.id);
        let pinned = self.config.observer.pinned_members();
        let links = self.shared_state.links();
        let awaited = self.shared_state.awaited();
        // A session is missing if it is not up, and the peer is a pinned member of this cluster, a hub of
        // this lead, or awaited by the home.
        let wanted = links.iter().filter(|(member, linked)| {
            let peer = linked.connection.identity();
            let in_own_cluster = peer.cluster() == self.shared_state.own.cluster();
            ((in_own_cluster && pinned.contains(member))
                || (is_lead && peer.is_hub())
                || awaited.contains(member))
                && !self.shared_state.sessions.is_up(peer)
        });
        let sessionless: BTreeMap<MemberId, Arc<PeerConnection>> =
            wanted.map(|(member, linked)| (*member, Arc::clone(&linked.connection))).collect();
        state.missing.retain(|member, _| sessionless.contains_key(member));
        for (member, connection) in sessionless {
            let missing = state.missing.entry(member).or_insert(MissingSession { since: now, tries: 0 });
            if self.shared_state.sessions.is_opening(connection.identity()) {
                // A new attempt would abort the one in progress, and be aborted by the next in turn.
                missing.since = now;
                continue;
            }
            // Two attempts at once end each other. So a lead that has failed once leaves the next to a node with a
            // lower id, which has the short delay too.
            let goes_first_as_lead = is_lead && (missing.tries == 0 || connection.identity().is_hub());
            let delay = if self.shared_state.own.id < member || goes_first_as_lead {
                SESSION_MISSING
            } else {
                SESSION_MISSING_LONG
            };
            if now.since(missing.since)
                >= Backoff::with_doublings(delay, SESSION_TRIES_MAX).delay(missing.tries)
            {
                *missing = MissingSession { since: now, tries: missing.tries + 1 };
                self.connections.spawn(link::run_session(Arc::clone(&self.shared_state), connection));
            }
        }
    }
}
