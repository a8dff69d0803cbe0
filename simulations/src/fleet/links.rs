//! Connections between processes, and the membership protocol (the ring) that runs over them.
//!
//! `host`, `peer`, `from` and `to` are indices of machines, and times are in microseconds. A cut is a network
//! fault that drops packets. To reconcile is to derive a process's lead and connections from its views.

use codeco_membership::spread::sender::{GossipSender, Outgoing};
use codeco_membership::{DisconnectReason, Liveness, MembershipInput, MembershipOutput};
use codeco_protocol::backoff::Backoff;
use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::Identity;
use codeco_protocol::units::Micros;

use super::machine::machine_of;
use super::net::CALL_TIMEOUT;
use super::process::Link;
use super::world::{Event, World};
use crate::engine::alarm::Alarm;
use crate::engine::invariant::Violation;
use crate::engine::probes::{ProbeLane, RESET_DELAY};
use crate::places::Scene;

/// Timeout of an unanswered dial.
const DIAL_TIMEOUT: u64 = 5_000_000;
/// Delay before the first handshake packet is resent.
const FIRST_RETRY: u64 = 1_000_000;
/// Back-off between dials of one member.
const DIAL_PAUSE: Backoff = Backoff { first: Micros::from_millis(100), max: Micros::from_secs(5) };
/// Delay before a process reacts to changed views, so that changes are batched.
const RECONCILE_DELAY: u64 = 50_000;
/// Shortest interval between reconciliations for each connection, because one visits them all.
const PAUSE_PER_LINK: u64 = 250;

impl World {
    /// Handles an event of the ring's alarm. Returns `true` if its tick is due.
    pub(crate) fn is_ring_due(&mut self, host: usize, life: u64) -> bool {
        let machine = &mut self.machines[host];
        let Some(process) = machine.process.as_mut().filter(|_| machine.life == life) else { return false };
        let (is_due, next) = process.ticks.ring.on_event(self.now);
        if let Some(when) = next {
            self.queue.push(when, Event::Ring { host, life });
        }
        is_due
    }

    /// Ticks the membership core (the ring).
    pub(crate) fn tick_ring(&mut self, host: usize) -> Result<(), Violation> {
        self.work[host].scanned += self.machines[host].process.as_ref().map_or(0, |it| it.links.len() as u64);
        self.feed_ring(host, MembershipInput::Tick)
    }

    /// Feeds the ring one input, and schedules its next tick.
    pub(crate) fn feed_ring(&mut self, host: usize, input: MembershipInput) -> Result<(), Violation> {
        let now = self.clock(host);
        let machine = &mut self.machines[host];
        let Some(process) = &mut machine.process else { return Ok(()) };
        let mut out = Vec::new();
        if matches!(input, MembershipInput::Probe { probe: Probe::Beat { .. }, .. }) {
            // A beat makes the ring tick.
            self.work[host].scanned += process.links.len() as u64;
        }
        process.ring.handle(now, input, &mut out);
        let next = process.ring.next_tick(now);
        let is_soon = next.since(now).0 <= self.ring.retry.0 / 2;
        let when = machine.clock.true_time_of(next).max(self.now + 1);
        if let Some(when) = process.ticks.ring.follow(when, is_soon) {
            self.queue.push(when, Event::Ring { host, life: machine.life });
        }
        for output in out {
            self.execute_ring_output(host, output)?;
        }
        Ok(())
    }

    fn execute_ring_output(&mut self, host: usize, output: MembershipOutput) -> Result<(), Violation> {
        match output {
            MembershipOutput::Send { to, probe } => self.send_probe(host, machine_of(to), probe),
            MembershipOutput::SendRumor { to, rumor } => {
                let peer = machine_of(to);
                let now = self.clock(host);
                let Some(process) = &mut self.machines[host].process else { return Ok(()) };
                if let Some(link) = process.links.get_mut(&peer) {
                    link.sender.handle(now, Outgoing::Rumor(rumor), &process.knowledge);
                    self.schedule_gossip(host, peer);
                }
            }
            MembershipOutput::Dial(member) => self.dial(host, machine_of(member.id)),
            MembershipOutput::Drop(member) => {
                let peer = machine_of(member);
                if !self.is_pinned(host, peer) {
                    self.close(host, peer, DisconnectReason::Unneeded)?;
                }
            }
            MembershipOutput::CloseStale(member) => {
                self.close(host, machine_of(member), DisconnectReason::Unneeded)?;
            }
            MembershipOutput::TimedOut(member) => {
                self.close(host, machine_of(member), DisconnectReason::Lost)?;
            }
            MembershipOutput::Changed { liveness, .. } => {
                self.counts.deaths += u64::from(liveness == Liveness::Dead);
                self.mark_views_changed(host);
            }
            MembershipOutput::CutOff(cut_off) => {
                self.counts.cut_offs += u64::from(cut_off);
                if let Some(process) = &mut self.machines[host].process {
                    process.cut_off = cut_off;
                    process.fact.cut_off = cut_off;
                }
                self.mark_views_changed(host);
                self.publish_member(host);
            }
        }
        Ok(())
    }

    fn send_probe(&mut self, host: usize, peer: usize, probe: Probe) {
        let process = self.machines[host].process.as_mut();
        let Some(link) = process.and_then(|process| process.links.get_mut(&peer)) else { return };
        let (is_pulse, link) = (link.probes.on_send(probe), link.id);
        self.traffic.probe(&mut self.sent[host], probe, is_pulse);
        if self.net.passes(host, peer) && !self.net.loses(&mut self.rng) {
            let delay = self.net.delay(host, peer, &mut self.rng);
            self.after(delay, Event::Probe { to: peer, from: host, link, probe, is_pulse });
        }
    }

    /// Answers a QUIC packet of a connection that `host` does not have: a running process resets it.
    pub(super) fn reset(&mut self, host: usize, peer: usize, link: u64) {
        if self.machines[host].process.is_some() && self.net.passes(host, peer) {
            let delay = RESET_DELAY + self.net.stream_delay(host, peer, &mut self.rng);
            self.after(delay, Event::Lost { host: peer, peer: host, link, reason: DisconnectReason::Lost });
        }
    }

    /// Schedules the timeout of a call that will get no answer, unless another is pending.
    pub(super) fn time_call_out(&mut self, host: usize, peer: usize) {
        let process = self.machines[host].process.as_mut();
        let Some(link) = process.and_then(|process| process.links.get_mut(&peer)) else { return };
        if link.doubt_at <= self.now {
            link.doubt_at = self.now + CALL_TIMEOUT;
            self.queue.push(link.doubt_at, Event::Doubt { host, peer, link: link.id });
        }
    }

    pub(crate) fn doubt(&mut self, host: usize, peer: usize) -> Result<(), Violation> {
        self.feed_ring(host, MembershipInput::Doubt(self.machines[peer].id()))
    }

    pub(super) fn has_link(&self, host: usize, peer: usize, link: u64) -> bool {
        let process = self.machines[host].process.as_ref();
        process.and_then(|process| process.links.get(&peer)).is_some_and(|current| current.id == link)
    }

    pub(crate) fn receive_probe(
        &mut self,
        to: usize,
        from: usize,
        link: u64,
        probe: Probe,
        is_pulse: bool,
    ) -> Result<(), Violation> {
        let current = self.machines[to].process.as_mut().and_then(|process| process.links.get_mut(&from));
        let Some(current) = current.filter(|current| current.id == link) else {
            if !is_pulse {
                self.reset(to, from, link);
            }
            return Ok(());
        };
        current.probes.on_receive(probe, is_pulse);
        let from = self.machines[from].id();
        self.feed_ring(to, MembershipInput::Probe { from, probe })
    }

    /// Returns `true` if a connection stays open regardless of the membership protocol. That holds if either
    /// end is a hub or the lead, if the ends are in different clusters, or if the peer takes part in the
    /// election.
    pub(crate) fn is_pinned(&self, host: usize, peer: usize) -> bool {
        let machine = &self.machines[host];
        let Some(process) = &machine.process else { return false };
        let other = &self.machines[peer].identity;
        if machine.node.is_none() || other.is_hub() || other.cluster() != machine.identity.cluster() {
            return true;
        }
        let is_lead = process.lead == Some(machine.id());
        let is_election_peer =
            process.elector.as_ref().is_some_and(|elector| elector.peers().any(|id| id == other.id));
        is_lead || is_election_peer || process.lead == Some(other.id)
    }

    pub(crate) fn dial(&mut self, from: usize, to: usize) {
        if from == to {
            return;
        }
        let now = self.now;
        let life = self.machines[from].life;
        let Some(process) = &mut self.machines[from].process else { return };
        if process.links.contains_key(&to) {
            return;
        }
        let dial = process.dials.entry(to).or_default();
        if std::mem::replace(&mut dial.dialling, true) {
            return;
        }
        // While a dial is in progress, `next` holds the time at which it began.
        dial.next = now;
        // The handshake takes three one-way trips.
        let delay = 3 * self.net.delay(from, to, &mut self.rng);
        self.after(delay, Event::Connect { from, to, life });
    }

    /// Completes a dial, or retries or fails it if the peer cannot be reached.
    pub(crate) fn connect(&mut self, from: usize, to: usize, life: u64) -> Result<(), Violation> {
        if !self.is_alive(from, life) {
            return Ok(());
        }
        let is_reachable =
            self.machines[to].process.is_some() && self.net.passes(from, to) && self.net.passes(to, from);
        if !is_reachable {
            let dial = self.machines[from].process.as_ref().and_then(|process| process.dials.get(&to));
            let elapsed = self.now - dial.map_or(self.now, |dial| dial.next);
            if self.machines[to].process.is_none() && self.net.passes(from, to) {
                // No process listens there, so the machine refuses the connection.
                let delay = self.rng.u64(20_000..1_000_000);
                self.after(delay, Event::DialFailed { host: from, to, life });
            } else if 2 * elapsed + FIRST_RETRY < DIAL_TIMEOUT {
                // An unanswered packet is resent after a second, and the delay doubles each time (RFC 9002,
                // 6.2).
                self.after(elapsed + FIRST_RETRY, Event::Connect { from, to, life });
            } else {
                self.after(DIAL_TIMEOUT.saturating_sub(elapsed), Event::DialFailed { host: from, to, life });
            }
            return Ok(());
        }
        self.next_link += 1;
        let link = self.next_link;
        let (delay_out, delay_back) =
            (self.net.delay(from, to, &mut self.rng), self.net.delay(to, from, &mut self.rng));
        self.counts.connections += 1;
        for (host, peer) in [(from, to), (to, from)] {
            self.traffic.handshake(&mut self.sent[host]);
            let identity = self.machines[peer].identity.clone();
            let now = self.clock(host);
            let in_same_cluster =
                |a: &Identity, b: &Identity| a.cluster().is_some() && a.cluster() == b.cluster();
            let same_cluster = in_same_cluster(&identity, &self.machines[host].identity);
            let session_at = self.now + delay_out + delay_back;
            let Some(process) = &mut self.machines[host].process else { continue };
            process.dials.remove(&peer);
            process.released.remove(&peer);
            process.knowledge.direct.remove_reader(identity.id);
            process.links.insert(
                peer,
                Link {
                    id: link,
                    identity: identity.clone(),
                    sender: GossipSender::new(identity.clone(), same_cluster, now),
                    send_alarm: Alarm::default(),
                    session_at,
                    round_trip: Micros(delay_out + delay_back),
                    is_dialled: host == from,
                    last_arrival: 0,
                    sent: 0,
                    received: 0,
                    blocked_until: 0,
                    resend: 0,
                    probes: ProbeLane::default(),
                    may_keep: identity.is_hub() == process.knowledge.own.is_hub(),
                    doubt_at: 0,
                },
            );
            self.schedule_gossip(host, peer);
            self.mark_views_changed(host);
            self.after(delay_out + delay_back, Event::SessionUp { host });
            self.measure_soon(host);
            self.feed_ring(host, MembershipInput::Connected(identity))?;
        }
        // `drop_unlisted` is a deliberate defect. It does nothing unless a test has switched it on.
        self.drop_unlisted(from, to)
    }

    pub(crate) fn dial_failed(&mut self, host: usize, to: usize) -> Result<(), Violation> {
        let now = self.now;
        let id = self.machines[to].id();
        if let Some(process) = &mut self.machines[host].process {
            let dial = process.dials.entry(to).or_default();
            dial.dialling = false;
            dial.failures += 1;
            // Exponential back-off; the second half of the pause is random.
            let pause = DIAL_PAUSE.delay(dial.failures).0;
            dial.next = now + pause / 2 + self.rng.u64(0..pause / 2 + 1);
            let next = dial.next;
            self.schedule_reconcile(host, next);
        }
        self.feed_ring(host, MembershipInput::DialFailed(id))
    }

    /// Closes a connection from one side and notifies the other.
    pub(crate) fn close(
        &mut self,
        host: usize,
        peer: usize,
        reason: DisconnectReason,
    ) -> Result<(), Violation> {
        let Some(process) = &self.machines[host].process else { return Ok(()) };
        let Some(link) = process.links.get(&peer).map(|link| link.id) else { return Ok(()) };
        // The peer learns of the close at once if packets pass, and otherwise by a reset or by silence.
        if self.net.passes(host, peer) {
            let delay = self.net.delay(host, peer, &mut self.rng);
            self.after(delay, Event::Lost { host: peer, peer: host, link, reason });
        }
        self.lose_link(host, peer, link, reason)
    }

    pub(crate) fn lose_link(
        &mut self,
        host: usize,
        peer: usize,
        link: u64,
        reason: DisconnectReason,
    ) -> Result<(), Violation> {
        if !self.has_link(host, peer, link) {
            return Ok(());
        }
        let member = self.machines[peer].id();
        let clusters = self.machines[host].cluster().zip(self.machines[peer].cluster());
        if let Some(process) = &mut self.machines[host].process {
            process.links.remove(&peer);
            process.knowledge.direct.remove_reader(member);
            if reason == DisconnectReason::Unneeded && clusters.is_some_and(|(ours, theirs)| ours != theirs) {
                process.released.insert(peer, self.now);
            }
        }
        self.mark_views_changed(host);
        self.measure_soon(host);
        self.feed_ring(host, MembershipInput::Disconnected { member, reason })
    }

    /// Records that the process's knowledge of other members changed, and schedules a reconciliation.
    pub(crate) fn mark_views_changed(&mut self, host: usize) {
        if let Some(process) = &mut self.machines[host].process {
            process.knowledge.change_count += 1;
        }
        self.follow_changes(host);
    }

    /// Schedules a reconciliation, and an update of the home.
    pub(super) fn follow_changes(&mut self, host: usize) {
        self.reconcile_soon(host);
        self.feed_home_soon(host);
    }

    pub(super) fn reconcile_soon(&mut self, host: usize) {
        let Some(process) = &self.machines[host].process else { return };
        let earliest = process.reconciled_at + PAUSE_PER_LINK * process.links.len() as u64;
        self.schedule_reconcile(host, earliest.max(self.now + RECONCILE_DELAY));
    }

    pub(crate) fn schedule_reconcile(&mut self, host: usize, when: u64) {
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        if process.ticks.reconcile.is_none_or(|scheduled| when < scheduled) {
            process.ticks.reconcile = Some(when);
            self.queue.push(when, Event::Reconcile { host, life });
        }
    }
}
