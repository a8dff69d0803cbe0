//! Dialling: the targets that the `links` actor connects to, and the route to each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::identity::Expected;
use codeco_transport::{Backoff, BackoffBounds, ConnectError, is_relayed};

use super::super::relays::Try;
use super::super::routes::{Routes, Way};
use super::{LinksActor, LinksMessage, LinksState};

/// Once there are this many connections within the cluster, saved addresses are no longer dialled.
const CONTACTS: usize = 4;

/// An address to dial, with its back-off state.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) expected: Expected,
    /// The member that hints expect at this address; needed to ask a relay.
    pub(super) said: Option<MemberId>,
    /// The member that last answered at this address.
    pub(super) who: Option<MemberId>,
    pub(super) backoff: Backoff,
    pub(super) next: BootTime,
    pub(super) dialling: bool,
    /// True if the target is dialled regardless of other connections.
    pub(super) kept: bool,
}

impl LinksActor {
    pub(super) fn dial_failed(
        &self,
        now: BootTime,
        address: SocketAddr,
        way: Way,
        error: &ConnectError,
        state: &mut LinksState,
    ) {
        let Some(target) = state.targets.get_mut(&address) else { return };
        target.dialling = false;
        if let (ConnectError::Refused { reason, .. }, Expected::Hub) = (error, &target.expected) {
            // The hub's refusal arrived before its greeting.
            self.refused_by(&Role::Hub, *reason);
        }
        if let Some(member) = target.member() {
            state.routes.failed(member, way);
        }
        let wait = target.backoff.next_wait(&mut state.rng);
        target.next = now + Micros::from(wait);
        if target.backoff.failures() == 1 {
            let member = target.member();
            tracing::warn!(%address, ?member, ?way, %error, "cannot connect; trying again");
        }
    }

    /// Updates the relays from the current connections, and tries to upgrade relayed connections to direct
    /// ones.
    pub(super) fn tend_relays(&self, now: BootTime, state: &mut LinksState) {
        let asked = state.targets.iter().filter(|(address, _)| self.config.relays.contains(address));
        let configured: BTreeSet<MemberId> = asked.filter_map(|(_, target)| target.who).collect();
        self.commons.tend_relays(self.config.watcher.lead(), &configured);
        for linked in self.commons.links().values().filter(|linked| linked.connection.is_relayed()) {
            let identity = linked.connection.identity();
            let member = identity.id;
            let known = state.addresses.get(&member).map(|(_, address)| *address);
            let address = known.or_else(|| self.commons.foreign_address(member));
            if let Some(address) = address.filter(|address| !is_relayed(*address))
                && state.routes.upgrade_due(now, member)
            {
                let expected = Expected::Id(identity.clone());
                self.try_member(member, Some(Try { way: Way::Direct, address, through: None, expected }));
            }
        }
    }

    /// Updates the targets in other clusters. Leads and homes of applications connect to the leads of other
    /// clusters.
    pub(super) fn reach_clusters(&self, now: BootTime, state: &mut LinksState) {
        let cluster = self.commons.own.cluster();
        let of_other = |expected: &Expected| matches!(expected, Expected::NodeOf(of) if Some(of) != cluster);
        let leads = self.config.watcher.lead() == Some(self.commons.own.id);
        let reaches = cluster.is_some() && (leads || self.commons.is_home());
        let list = if reaches { self.commons.foreign_to_dial() } else { Vec::new() };
        let of_cluster = |(cluster, member, address)| (address, (Expected::NodeOf(cluster), member));
        let wanted: BTreeMap<SocketAddr, (Expected, MemberId)> = list.into_iter().map(of_cluster).collect();
        let dialling = |target: &Target| target.dialling;
        state.targets.retain(|at, target| {
            let wanted = wanted.get(at).map(|(expected, _)| expected);
            !of_other(&target.expected) || dialling(target) || wanted == Some(&target.expected)
        });
        for (address, (expected, member)) in wanted {
            let target = state.targets.entry(address).or_insert_with(|| Target::new(expected, now));
            (target.kept, target.said) = (true, Some(member));
        }
    }

    pub(super) fn keep_lead(&self, now: BootTime, state: &mut LinksState) {
        let kept = self.config.watcher.kept();
        let own = self.commons.own.id;
        let wanted: BTreeMap<SocketAddr, Expected> = kept
            .iter()
            .filter(|member| **member != own)
            .filter_map(|member| state.addresses.get(member))
            .map(|(identity, address)| (*address, Expected::Id(identity.clone())))
            .collect();
        // Only pinned members stay targets by identity. A former lead, or one that has moved, is left to the
        // membership core.
        state.targets.retain(|at, target| {
            !matches!(target.expected, Expected::Id(_)) || wanted.get(at) == Some(&target.expected)
        });
        for (address, expected) in wanted {
            state.targets.entry(address).or_insert_with(|| Target::new(expected, now)).kept = true;
        }
    }

    pub(super) fn dial_due(&self, now: BootTime, state: &mut LinksState) {
        let links = self.commons.links();
        let cluster = self.commons.own.cluster();
        let mut contacts = links.values().filter(|l| l.connection.identity().cluster() == cluster).count()
            + state.targets.values().filter(|t| t.dialling && !t.is_kept()).count();
        let LinksState { targets, routes, .. } = state;
        for (address, target) in targets {
            let connected = target.who.is_some_and(|who| links.contains_key(&who))
                || matches!(&target.expected, Expected::Id(id) if links.contains_key(&id.id));
            // Saved addresses may be outdated, and are needed only until the membership core has enough
            // contacts.
            let spare = !target.is_kept() && contacts >= CONTACTS;
            let refuses = target.who.is_some_and(|who| routes.refuses(now, who));
            if connected || target.dialling || target.next > now || spare || refuses {
                continue;
            }
            let attempt = self.attempt(routes, target.member(), *address, target.expected.clone());
            let Some(attempt) = attempt else { continue };
            target.dialling = true;
            contacts += usize::from(!target.is_kept());
            let (commons, myself) = (Arc::clone(&self.commons), self.myself.clone());
            let (target, way) = (*address, attempt.way);
            tokio::spawn(async move {
                let message = match commons.reach(attempt).await {
                    Ok(connection) => LinksMessage::Dialled(target, Box::new(connection)),
                    Err(error) => LinksMessage::DialFailed { target, way, error },
                };
                if let Some(running) = myself.running().await {
                    // The send fails only if the process is stopping; dropping the connection closes it.
                    let _ = running.send(message);
                }
            });
        }
    }

    /// Chooses the next attempt to reach the member expected at `address`.
    fn attempt(
        &self,
        routes: &Routes,
        member: Option<MemberId>,
        address: SocketAddr,
        expected: Expected,
    ) -> Option<Try> {
        let relays = member.map(|member| self.commons.relays_to(member)).unwrap_or_default();
        let addressed = !is_relayed(address);
        let way = match member {
            Some(member) => routes.choose(member, addressed, relays.len())?,
            None if addressed => Way::Direct,
            None => return None,
        };
        let through = match (way, member) {
            (Way::Relayed, Some(member)) => Some((member, routes.pick(member, &relays))),
            _ => None,
        };
        Some(Try { way, address, through, expected })
    }

    /// Dials a member for the membership core, and notifies the core of a failure.
    pub(super) fn dial(&self, now: BootTime, identity: &Identity, state: &LinksState) {
        let member = identity.id;
        if state.routes.refuses(now, member) {
            return self.try_member(member, None);
        }
        // Without a known address, the member can be reached only through a relay until a hint arrives.
        let address = state.addresses.get(&member).map(|(_, address)| *address);
        let address = address.unwrap_or_else(|| self.commons.transport.relaying().address_of(member));
        let expected = Expected::Id(identity.clone());
        self.try_member(member, self.attempt(&state.routes, Some(member), address, expected));
    }

    fn try_member(&self, member: MemberId, attempt: Option<Try>) {
        let (commons, myself) = (Arc::clone(&self.commons), self.myself.clone());
        tokio::spawn(async move {
            let way = attempt.as_ref().map(|attempt| attempt.way);
            let connected = match attempt {
                Some(attempt) => commons.reach(attempt).await.ok(),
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
    pub(super) fn is_kept(&self) -> bool {
        self.kept || self.expected == Expected::Hub
    }

    pub(super) fn new(expected: Expected, now: BootTime) -> Self {
        let bounds = BackoffBounds { first: Duration::from_millis(100), max: Duration::from_secs(5) };
        let backoff = Backoff::new(bounds);
        Self { expected, said: None, who: None, backoff, next: now, dialling: false, kept: false }
    }

    /// Returns the member expected at this address.
    pub(super) fn member(&self) -> Option<MemberId> {
        match &self.expected {
            Expected::Id(identity) => Some(identity.id),
            _ => self.said,
        }
    }

    pub(super) fn reached(&mut self, who: MemberId) {
        self.dialling = false;
        self.who = Some(who);
        self.backoff.reset();
    }
}
