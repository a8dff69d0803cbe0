//! Dialling: the targets that the `links` actor connects to, and the route to each.
//!
//! A hint is a member's address as reported by another member. A pinned target is dialled regardless of other
//! connections; the rest are addresses saved from an earlier run. A foreign target is in another cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::gossip::Hint;
use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{CloseReason, ConnectError, is_relayed};

use super::super::relays::DialAttempt;
use super::super::routes::{RouteKind, Routes};
use super::{LinksActor, LinksMessage, LinksState};

/// Once there are this many connections within the cluster, saved addresses are no longer dialled.
const CONTACTS: usize = 4;
/// Interval between checks of the back-off after a refusal.
const REFUSED_POLL: Micros = Micros::from_millis(500);

/// An address to dial, with its back-off state.
#[derive(Debug)]
pub(super) struct Target {
    // The kind of peer that must answer here: a hub, a node of some cluster, one identity, or any.
    pub(super) expected: ExpectedPeer,
    /// The member that a hint places at this address, if `expected` names none; needed to ask a relay.
    pub(super) hinted_member: Option<MemberId>,
    /// The member that last answered at this address.
    pub(super) last_member: Option<MemberId>,
    pub(super) backoff: Retries,
    pub(super) next_dial: BootTime,
    pub(super) dialling: bool,
    /// True if the target is dialled regardless of other connections.
    pub(super) pinned: bool,
}

/// Reports each change in the addresses of the hubs to the actor.
pub(super) async fn follow_hubs(
    mut changes: tokio::sync::watch::Receiver<()>,
    links: crate::supervision::ChildRef<LinksMessage>,
) {
    while changes.changed().await.is_ok() {
        if let Some(running) = links.running().await {
            // A restarted actor reads the addresses itself.
            let _ = running.send(LinksMessage::HubsMoved);
        }
    }
}

impl LinksActor {
    /// Makes the current addresses of the hubs targets, in place of their former ones.
    pub(super) fn update_hub_targets(&self, now: BootTime, state: &mut LinksState) {
        let hubs = self.config.hubs.addresses();
        state
            .targets
            .retain(|address, target| target.expected != ExpectedPeer::Hub || hubs.contains(address));
        for hub in hubs {
            state.targets.entry(hub).or_insert_with(|| Target::new(ExpectedPeer::Hub, now));
        }
    }

    pub(super) fn dial_failed(
        &self,
        now: BootTime,
        address: SocketAddr,
        way: RouteKind,
        error: &ConnectError,
        state: &mut LinksState,
    ) {
        let Some(target) = state.targets.get_mut(&address) else { return };
        target.dialling = false;
        self.config.hubs.on_dial_failed(address);
        if let (ConnectError::Refused { reason, .. }, ExpectedPeer::Hub) = (error, &target.expected) {
            // The hub's refusal arrived before its greeting.
            self.on_refused(&Role::Hub, *reason);
        }
        if let Some(member) = target.expected_member() {
            state.routes.failed(member, way);
        }
        let wait = target.backoff.next_random_wait(&mut state.rng);
        target.next_dial = now + Micros::from(wait);
        // Of two nodes that dial each other at once, one may fail. No hub dials.
        let failures_to_warn = if target.expected == ExpectedPeer::Hub { 1 } else { 3 };
        if target.backoff.failures() == failures_to_warn {
            let member = target.expected_member();
            tracing::warn!(%address, ?member, ?way, %error, "cannot connect; trying again");
        }
    }

    /// Updates the relays from the current connections, and tries to upgrade relayed connections to direct
    /// ones.
    pub(super) fn update_relays(&self, now: BootTime, state: &mut LinksState) {
        let relay_targets = state.targets.iter().filter(|(address, _)| self.config.relays.contains(address));
        let configured: BTreeSet<MemberId> =
            relay_targets.filter_map(|(_, target)| target.last_member).collect();
        self.shared_state.update_relays(self.config.observer.lead(), &configured);
        for linked in self.shared_state.links().values().filter(|linked| linked.connection.is_relayed()) {
            let identity = linked.connection.identity();
            let member = identity.id;
            let known = state.addresses.get(&member).map(|(_, address)| *address);
            let address = known.or_else(|| self.shared_state.foreign_address(identity));
            if let Some(address) = address.filter(|address| !is_relayed(*address))
                && state.routes.upgrade_due(now, member)
            {
                let expected = ExpectedPeer::Id(identity.clone());
                self.dial_or_report_unreached(
                    member,
                    Some(DialAttempt { way: RouteKind::Direct, address, through: None, expected }),
                );
            }
        }
    }

    /// Updates the targets in other clusters, and closes the connections to them that are not needed. Returns
    /// `true` if this should soon be done again.
    pub(super) fn update_foreign_targets(&self, now: BootTime, state: &mut LinksState) -> bool {
        let cluster = self.shared_state.own.cluster();
        let is_foreign = |expected: &ExpectedPeer| matches!(expected, ExpectedPeer::NodeOf(target_cluster) if Some(target_cluster) != cluster);
        let is_lead = self.config.observer.lead() == Some(self.shared_state.own.id);
        let plan = self.shared_state.plan_sites(now, is_lead);
        for connection in plan.release.into_iter().filter_map(|member| self.shared_state.link(member)) {
            connection.close(CloseReason::Unneeded);
        }
        let to_target = |Hint { identity, address }| {
            Some((address, (ExpectedPeer::NodeOf(identity.cluster()?.clone()), identity.id)))
        };
        let wanted: BTreeMap<SocketAddr, (ExpectedPeer, MemberId)> =
            plan.dial.into_iter().filter_map(to_target).collect();
        let is_being_dialled = |target: &Target| target.dialling;
        // A target stays if it is not foreign, is being dialled, or is still wanted for the same cluster.
        state.targets.retain(|address, target| {
            let wanted_peer = wanted.get(address).map(|(expected, _)| expected);
            !is_foreign(&target.expected) || is_being_dialled(target) || wanted_peer == Some(&target.expected)
        });
        for (address, (expected, member)) in wanted {
            let target = state.targets.entry(address).or_insert_with(|| Target::new(expected, now));
            (target.pinned, target.hinted_member) = (true, Some(member));
        }
        plan.is_busy
    }

    /// Makes the pinned members of this cluster targets, at their current addresses.
    pub(super) fn update_pinned_targets(&self, now: BootTime, state: &mut LinksState) {
        let pinned = self.config.observer.pinned_members();
        let own_id = self.shared_state.own.id;
        let wanted: BTreeMap<SocketAddr, ExpectedPeer> = pinned
            .iter()
            .filter(|member| **member != own_id)
            .filter_map(|member| state.addresses.get(member))
            .map(|(identity, address)| (*address, ExpectedPeer::Id(identity.clone())))
            .collect();
        // Only pinned members stay targets by identity. A former lead, or one that has moved, is left to the
        // membership core.
        state.targets.retain(|address, target| {
            !matches!(target.expected, ExpectedPeer::Id(_))
                || target.dialling
                || wanted.get(address) == Some(&target.expected)
        });
        for (address, expected) in wanted {
            state.targets.entry(address).or_insert_with(|| Target::new(expected, now)).pinned = true;
        }
    }

    /// Dials every target that is not connected and whose back-off has ended. Returns the time at which the
    /// next one may be due.
    pub(super) fn dial_due(&self, now: BootTime, state: &mut LinksState) -> Option<BootTime> {
        let mut next_dial: Option<BootTime> = None;
        let links = self.shared_state.links();
        let cluster = self.shared_state.own.cluster();
        // Dials in progress count too, so that one tick does not dial all saved addresses.
        let mut contacts = links.values().filter(|l| l.connection.identity().cluster() == cluster).count()
            + state.targets.values().filter(|t| t.dialling && !t.is_pinned()).count();
        let LinksState { targets, routes, .. } = state;
        // Each member begins at another saved address, or all that start together would dial the same few.
        let mut targets: Vec<_> = targets.iter_mut().collect();
        let first = self.config.seed.checked_rem(targets.len() as u64).unwrap_or(0);
        targets.rotate_left(usize::try_from(first).unwrap_or(0));
        for (address, target) in targets {
            let connected = target.last_member.is_some_and(|member| links.contains_key(&member))
                || matches!(&target.expected, ExpectedPeer::Id(id) if links.contains_key(&id.id));
            // Saved addresses may be outdated, and are needed only until the membership core has enough
            // contacts.
            let is_unneeded = !target.is_pinned() && contacts >= CONTACTS;
            // Besides `next_dial`, which follows failed dials, `routes` has a back-off for a member that
            // answered here and then refused this one.
            let is_backing_off = target.last_member.is_some_and(|member| routes.is_backing_off(now, member));
            if connected || target.dialling || is_unneeded {
                continue;
            }
            if target.next_dial > now || is_backing_off {
                let due =
                    if is_backing_off { target.next_dial.max(now + REFUSED_POLL) } else { target.next_dial };
                next_dial = Some(next_dial.map_or(due, |next| next.min(due)));
                continue;
            }
            let attempt = self.attempt(routes, target.expected_member(), *address, target.expected.clone());
            let Some(attempt) = attempt else { continue };
            target.dialling = true;
            contacts += usize::from(!target.is_pinned());
            let (shared_state, myself) = (Arc::clone(&self.shared_state), self.myself.clone());
            let (target_address, way) = (*address, attempt.way);
            self.connections.spawn(async move {
                let message = match shared_state.dial(attempt).await {
                    Ok(connection) => LinksMessage::Dialled(target_address, Box::new(connection)),
                    Err(error) => LinksMessage::DialFailed { target: target_address, way, error },
                };
                if let Some(running) = myself.running().await {
                    // The send fails only if the process is stopping; dropping the connection closes it.
                    let _ = running.send(message);
                }
            });
        }
        next_dial
    }

    /// Chooses the next attempt to reach the member expected at `address`.
    fn attempt(
        &self,
        routes: &Routes,
        member: Option<MemberId>,
        address: SocketAddr,
        expected: ExpectedPeer,
    ) -> Option<DialAttempt> {
        let relays = member.map_or_default(|member| self.shared_state.relays_to(member));
        let has_address = !is_relayed(address);
        let way = match member {
            Some(member) => routes.choose(member, has_address, relays.len())?,
            None if has_address => RouteKind::Direct,
            None => return None,
        };
        let through = match (way, member) {
            (RouteKind::Relayed, Some(member)) => Some((member, routes.pick(member, &relays))),
            _ => None,
        };
        Some(DialAttempt { way, address, through, expected })
    }

    /// Dials a member for the membership core, and notifies the core of a failure.
    pub(super) fn dial(&self, now: BootTime, identity: &Identity, state: &LinksState) {
        let member = identity.id;
        if state.routes.is_backing_off(now, member) {
            // No attempt during the back-off after a refusal: the member is reported as unreached.
            return self.dial_or_report_unreached(member, None);
        }
        // Without a known address, the member can be reached only through a relay until a hint arrives.
        let address = state.addresses.get(&member).map(|(_, address)| *address);
        let address = address.unwrap_or_else(|| self.shared_state.transport.relaying().address_of(member));
        let expected = ExpectedPeer::Id(identity.clone());
        self.dial_or_report_unreached(member, self.attempt(&state.routes, Some(member), address, expected));
    }

    /// Runs the attempt in the background and reports its outcome to the actor. Without an attempt, the
    /// member is reported as unreached.
    fn dial_or_report_unreached(&self, member: MemberId, attempt: Option<DialAttempt>) {
        let (shared_state, myself) = (Arc::clone(&self.shared_state), self.myself.clone());
        self.connections.spawn(async move {
            let way = attempt.as_ref().map(|attempt| attempt.way);
            let connected = match attempt {
                Some(attempt) => shared_state.dial(attempt).await.ok(),
                None => None,
            };
            let message = match connected {
                Some(connection) => LinksMessage::Up(Box::new(connection)),
                None => LinksMessage::Unreached { member, way },
            };
            if let Some(running) = myself.running().await {
                let _ = running.send(message);
            }
        });
    }
}

impl Target {
    /// Returns `true` for targets that are always dialled: hubs, the lead and other pinned targets.
    pub(super) fn is_pinned(&self) -> bool {
        self.pinned || self.expected == ExpectedPeer::Hub
    }

    pub(super) fn new(expected: ExpectedPeer, now: BootTime) -> Self {
        let backoff = Retries::new(Backoff { first: Micros::from_millis(100), max: Micros::from_secs(5) });
        Self {
            expected,
            hinted_member: None,
            last_member: None,
            backoff,
            next_dial: now,
            dialling: false,
            pinned: false,
        }
    }

    /// Returns the member expected at this address: the one that `expected` names, or else the hinted one.
    pub(super) fn expected_member(&self) -> Option<MemberId> {
        match &self.expected {
            ExpectedPeer::Id(identity) => Some(identity.id),
            _ => self.hinted_member,
        }
    }

    pub(super) fn reached(&mut self, member: MemberId) {
        self.dialling = false;
        self.last_member = Some(member);
        self.backoff.reset();
    }
}
