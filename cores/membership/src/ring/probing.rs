//! Probing of all connections, and detection of isolation and of failed outsiders. An outsider is a hub or a
//! member of another cluster; an edge is the state of one connection.

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::probe_state::ProbeTiming;
use super::{Edge, Ring, counts_as_living};
use crate::{Liveness, MembershipOutput};

/// Time without a reply after which a connection is given up. It lets connections survive short partitions.
const SILENCE_MAX: Micros = Micros::from_secs(10);

impl Ring {
    pub(super) fn probe_timing(&self) -> ProbeTiming {
        ProbeTiming { retry: self.health.scale(self.config.retry), window: self.config.window }
    }

    /// Sends the pings that are due, and gives up connections that stay silent.
    pub(super) fn probe(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let (timing, view) = (self.probe_timing(), self.view_digest());
        let mut sequence = self.fast_path.sequence;
        // The id is passed as a function, because looking it up is likely a cache miss and is needed only for
        // edges that are due.
        let mut ping_if_due = |id: &dyn Fn() -> MemberId, edge: &mut Edge| {
            if !edge.connected {
                return;
            }
            let Some(reverse_path_ok) = edge.probe_state.poll_ping(now, &timing) else { return };
            if edge.probe_state.awaiting.is_some_and(|since| now.since(since) >= SILENCE_MAX) {
                out.push(MembershipOutput::TimedOut(id()));
                return;
            }
            sequence = sequence.wrapping_add(1);
            out.push(MembershipOutput::Send {
                to: id(),
                probe: Probe::Ping { sequence, reverse_path_ok, view },
            });
        };
        for (index, edge) in self.edges.iter_mut() {
            ping_if_due(&|| self.members.id(index), edge);
        }
        for (member, outsider) in &mut self.outsiders {
            ping_if_due(&|| *member, &mut outsider.edge);
        }
        self.fast_path.sequence = sequence;
    }

    /// Probes a connected member at once, unless its reply is outstanding already.
    pub(super) fn on_doubt(&mut self, now: BootTime, member: MemberId, out: &mut Vec<MembershipOutput>) {
        if let Some(edge) = self.edge_mut(member, now).filter(|edge| edge.probe_state.awaiting.is_none()) {
            edge.probe_now(now);
            self.probe(now, out);
        }
    }

    pub(super) fn on_probe(
        &mut self,
        now: BootTime,
        from: MemberId,
        probe: Probe,
        out: &mut Vec<MembershipOutput>,
    ) {
        let view = self.view_digest();
        let (is_sign_of_life, peer_view) = match probe {
            Probe::Ping { sequence, reverse_path_ok, view: peer_view } => {
                out.push(MembershipOutput::Send { to: from, probe: Probe::Pong { sequence, view } });
                let state =
                    self.outsiders.get(&from).filter(|_| reverse_path_ok).map(|it| it.edge.probe_state);
                let request = state.and_then(|state| state.request_to_slow_down(now, &self.probe_timing()));
                out.extend(request.map(|probe| MembershipOutput::Send { to: from, probe }));
                // A ping from a peer that does not receive from us proves only one direction of the link.
                (reverse_path_ok, peer_view)
            }
            Probe::Pong { view: peer_view, .. } => (true, peer_view),
            Probe::Beat { view: peer_view } => {
                if peer_view != view {
                    // The sender may be the one that knows more, and must see the difference to tell it.
                    out.push(MembershipOutput::Send { to: from, probe: Probe::Pong { sequence: 0, view } });
                }
                (true, peer_view)
            }
            // Echoes measure latency and carry no view digest.
            Probe::Echo { .. } | Probe::Echoed { .. } => return,
            Probe::Pace { period_ms } => return self.on_pace(from, period_ms),
        };
        let outsider_liveness = self.outsiders.get(&from).map(|outsider| outsider.liveness);
        if is_sign_of_life && outsider_liveness.is_some_and(|liveness| liveness != Liveness::Alive) {
            self.health.record_late_answer(now);
        }
        // An outsider's digest covers another cluster, so it is not compared.
        let differs = peer_view != view && outsider_liveness.is_none();
        let edge =
            if is_sign_of_life { self.record_contact(now, from, out) } else { self.edge_mut(from, now) };
        let Some(edge) = edge else { return };
        if differs {
            edge.differs_since.get_or_insert(now);
        } else {
            (edge.differs_since, edge.syncs) = (None, 0);
        }
    }

    /// Records a sign of life from a peer and returns its edge.
    pub(super) fn record_contact(
        &mut self,
        now: BootTime,
        from: MemberId,
        out: &mut Vec<MembershipOutput>,
    ) -> Option<&mut Edge> {
        if let Some(outsider) = self.outsiders.get_mut(&from)
            && outsider.liveness != Liveness::Alive
        {
            outsider.liveness = Liveness::Alive;
            let member = outsider.identity.clone();
            out.push(MembershipOutput::Changed { member, liveness: Liveness::Alive });
        }
        // Contact with any known peer, which is one that has an edge, ends the isolation.
        if self.cut_off.is_some() && self.edge_mut(from, now).is_some() {
            self.cut_off = None;
            out.push(MembershipOutput::CutOff(false));
        }
        // Look up the peer first, because the code below borrows more than the edge.
        let index = self.peer_index(from);
        let edge = match index {
            Some(index) => self.edges.get_mut(index, now),
            None => &mut self.outsiders.get_mut(&from)?.edge,
        };
        edge.stale_since = None;
        edge.probe_state.record_contact(now, &mut self.fast_path.rng);
        Some(edge)
    }

    /// Marks this member as cut off if all its edges are silent: that is more likely than all peers failing
    /// at once.
    pub(super) fn detect_isolation(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        if self.cut_off.is_some() {
            return;
        }
        let window = self.window();
        // Yields the edges that are connected or await a reply, each with its member's index. Outsiders have
        // no index, and only living ones are included.
        let all_edges = || {
            let peers = self.edges.iter().map(|(index, edge)| (Some(index), edge));
            let outsiders = self.outsiders.values().filter(|outsider| counts_as_living(outsider.liveness));
            let all = peers.chain(outsiders.map(|outsider| (None, &outsider.edge)));
            all.filter(|(_, edge)| edge.connected || edge.probe_state.awaiting.is_some())
        };
        // Return early in the usual case that no edge is silent.
        if !all_edges().any(|(_, edge)| edge.is_silent(now, window)) {
            return;
        }
        let (mut edges, mut silent) = (0, 0);
        // Count only edges to living members. The cluster's members are filtered here, after the early
        // return.
        for (_, edge) in
            all_edges().filter(|(index, _)| index.is_none_or(|index| self.members.is_living(index)))
        {
            edges += 1;
            silent += u32::from(edge.is_silent(now, window));
        }
        // With a single edge there is no way to know which end is cut off, so the peer is declared dead
        // instead.
        if edges >= 2 && silent == edges {
            self.cut_off = Some(now);
            out.push(MembershipOutput::CutOff(true));
        }
    }

    /// Updates the liveness of outsiders from this member's probes alone; they have no other observers here.
    pub(super) fn update_outsiders(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        if self.cut_off.is_some() {
            return;
        }
        let window = self.window();
        let dead_after = Micros(window.0 + self.config.grace.0);
        let mut new_suspects = 0;
        for outsider in self.outsiders.values_mut() {
            let verdict = match outsider.liveness {
                Liveness::Alive if outsider.edge.is_silent(now, window) => Liveness::Suspect,
                Liveness::Suspect if outsider.edge.is_silent(now, dead_after) => Liveness::Dead,
                _ => continue,
            };
            outsider.liveness = verdict;
            let member = outsider.identity.clone();
            out.push(MembershipOutput::Changed { member, liveness: verdict });
            new_suspects += usize::from(verdict == Liveness::Suspect);
        }
        if new_suspects > 0 {
            self.sample_outsiders(now, new_suspects);
        }
    }
}
