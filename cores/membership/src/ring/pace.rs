//! The probe period of each connection. It keeps a member's cost at rest independent of the sizes of its
//! cluster and of the fleet.
//!
//! One observer is enough to notice a death, because its vote makes all others look. So at rest only a member's
//! successor on the first ring, its *watcher*, expects frequent signs of life; see `wave.rs`. A vote or any
//! change of the members puts the cluster on *alert*, and all neighbours are probed for a while. That finds
//! members that died together with their watchers.
//!
//! An outsider (a hub or a member of another cluster) is probed less often the more there are. Each end has a
//! wish, and the longer one counts. A hub probes leads more often than other nodes, because work waits until
//! they notice its restart.

use std::collections::BTreeSet;

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::Ring;
use super::probe_state::Pace;
use crate::MembershipOutput;

/// Length of an alert. It outlasts the rebuilding of the graph, so a new member always has a watcher.
const ALERT: Micros = Micros::from_secs(10);
/// Number of neighbours up to which the configured period applies on alert.
const NEIGHBOURS_REFERENCE: u64 = 8;
/// Number of members that a hub probes in one period, until that takes `HUB_PERIODS` periods for all.
const HUB_PROBES_FEW: u64 = 8;
/// The number of periods in which a hub probes up to a thousand members, so that they notice its restart soon.
const HUB_PERIODS: u64 = 6;
/// Number of members that a hub probes in one period if there are more.
const HUB_PROBES_MANY: u64 = 170;
/// Minimum number of periods between a hub's probes of a node that does not lead, once the hub has more than a
/// few members. The node's own cluster acts on its death; the hub only shows it.
const FOLLOWER_PERIODS: u64 = 3;
/// Number of members of other clusters up to which each is probed in every period.
const FOREIGN_FEW: u64 = 2;
/// Maximum number of outsiders that are probed because another member is silent. If they are silent too,
/// each causes as many more.
const SAMPLE_MAX: usize = 32;

impl Ring {
    pub(super) fn raise_alert(&mut self, now: BootTime) {
        self.alert_until = now + ALERT;
    }

    /// Returns the pace of the connection to a member of our cluster.
    pub(super) fn pace_of(&self, now: BootTime, index: u32) -> Pace {
        let (is_previous, is_next) = match *self.graph.watchers(self.me) {
            [previous, next] => (index == previous, index == next),
            _ => (false, false),
        };
        let period = if is_previous {
            self.config.watch
        } else if now < self.alert_until && (self.is_neighbour(index) || self.may_have_missed_arrivals(now)) {
            let neighbours = (self.graph.neighbours(self.me).len() as u64).max(NEIGHBOURS_REFERENCE);
            Micros(self.config.period.0 * neighbours / NEIGHBOURS_REFERENCE)
        } else {
            self.config.rest
        };
        let is_active_end =
            if is_previous == is_next { self.own.id < self.members.id(index) } else { is_next };
        Pace { period, wish: Micros(0), is_active_end }
    }

    /// Returns the pace of the connection to an outsider that has asked for `its_wish`.
    pub(super) fn outsider_pace(&self, peer: &Identity, its_wish: Micros) -> Pace {
        let (count, base) = (self.connected_outsiders, self.config.period.0);
        let wish = if self.own.is_hub() {
            let few = (base * count / HUB_PROBES_FEW).min(base * HUB_PERIODS);
            if self.leads.contains(&peer.id) || count <= HUB_PROBES_FEW {
                few.max(base * self.leads.len() as u64 / HUB_PROBES_MANY)
            } else {
                few.max(base * FOLLOWER_PERIODS).max(base * count / HUB_PROBES_MANY)
            }
        } else if peer.is_hub() || count <= FOREIGN_FEW {
            base
        } else {
            2 * base * (count - 1)
        };
        let wish = Micros(wish.max(base)).min(self.config.rest);
        // A hub sends the pings itself, because it can send many in one wake-up.
        let is_active_end = (!self.own.is_hub(), self.own.id) < (!peer.is_hub(), peer.id);
        Pace { period: wish.max(its_wish).min(self.config.rest), wish, is_active_end }
    }

    /// Updates the pace of all connections.
    pub(super) fn update_paces(&mut self, now: BootTime) {
        let connected = self.edges.iter().filter(|(_, edge)| edge.connected);
        let paces: Vec<(u32, Pace)> = connected.map(|(index, _)| (index, self.pace_of(now, index))).collect();
        for (index, pace) in paces {
            self.edges.get_mut(index, now).probe_state.set_pace(pace);
        }
        // An agent's hubs are not counted: their number does not grow with the fleet.
        let counted = self.outsiders.values().filter(|it| it.edge.connected && !it.identity.is_hub());
        self.connected_outsiders = counted.count() as u64;
        let paces: Vec<Pace> =
            self.outsiders.values().map(|it| self.outsider_pace(&it.identity, it.wish)).collect();
        for (outsider, pace) in self.outsiders.values_mut().zip(paces) {
            outsider.edge.probe_state.set_pace(pace);
        }
    }

    /// Stores the leads, and tells the new ones that are probed more often from now on. One that misses this
    /// only notices a restart as late as other nodes.
    pub(super) fn on_leads(&mut self, leads: BTreeSet<MemberId>, out: &mut Vec<MembershipOutput>) {
        let pace = |ring: &Self, member: &MemberId| {
            let outsider = ring.outsiders.get(member).filter(|outsider| outsider.edge.connected)?;
            Some(ring.outsider_pace(&outsider.identity, outsider.wish))
        };
        let new = leads.difference(&self.leads).filter_map(|lead| Some((*lead, pace(self, lead)?.wish)));
        let new: Vec<(MemberId, Micros)> = new.collect();
        self.leads = leads;
        for (to, wish_before) in new {
            if let Some(pace) = pace(self, &to).filter(|pace| pace.wish < wish_before) {
                out.push(MembershipOutput::Send { to, probe: pace.as_request() });
            }
        }
    }

    /// Stores the period that an outsider asks for.
    pub(super) fn on_pace(&mut self, from: MemberId, period_ms: u32) {
        let Some(peer) = self.outsiders.get(&from).map(|outsider| &outsider.identity) else { return };
        let wish = Micros::from_millis(period_ms.into());
        let pace = self.outsider_pace(peer, wish);
        if let Some(outsider) = self.outsiders.get_mut(&from) {
            outsider.wish = wish;
            outsider.edge.probe_state.set_pace(pace);
        }
    }

    /// Probes the outsiders that were heard longest ago. A silent member may be the first sign of a cut, and
    /// brakes must see its extent before anything counts as lost.
    pub(super) fn sample_outsiders(&mut self, now: BootTime, silent: usize) {
        let recent = self.config.retry;
        let edges = self.outsiders.values_mut().map(|outsider| &mut outsider.edge);
        let mut unasked: Vec<_> = edges
            .filter(|edge| edge.connected && edge.probe_state.awaiting.is_none())
            .filter(|edge| now.since(edge.probe_state.last_contact) > recent)
            .collect();
        unasked.sort_by_key(|edge| edge.probe_state.last_contact);
        unasked.into_iter().take(SAMPLE_MAX * silent).for_each(|edge| edge.probe_now(now));
    }
}
