//! Gossip between simulated processes over their connections.
//!
//! A `host` or `peer` is the index of a machine, and times are in microseconds. A sealed delta is a signed
//! change to one member's facts. A mark is the life and version up to which those facts are known; its field
//! `incarnation` holds the life.

use codeco_membership::spread::sender::{GossipSource as _, Outgoing};
use codeco_membership::{DisconnectReason, MembershipInput, StateError};
use codeco_protocol::backoff::Backoff;
use codeco_protocol::gossip::{Fact, FactKey, GossipMessage};
use codeco_protocol::units::Micros;

use super::planted::PlantedDefect;
use super::process::Link;
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::places::Scene;

/// Delay before resending data that hit a network cut.
const RESEND: Backoff = Backoff { first: Micros::from_millis(60), max: Micros::from_secs(1) };
/// Delay before changed addresses wake the gossip senders: the least, and that for each connection. A hub
/// takes about this long to wake them all.
const HINTS_DELAY: (u64, u64) = (1_000, 50);

impl World {
    /// Schedules the hints that follow a change of addresses.
    pub(super) fn schedule_hints(&mut self, host: usize) {
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        if process.ticks.hints.is_none() {
            let when = self.now + HINTS_DELAY.0.max(HINTS_DELAY.1 * process.links.len() as u64);
            process.ticks.hints = Some(when);
            self.queue.push(when, Event::SendHints { host, life });
        }
    }

    pub(super) fn wake_gossip_for_hints(&mut self, host: usize) {
        self.wake_gossip_where(host, |link| link.sender.wakes_on_address_change());
    }

    /// Wakes the gossip sender of every connection of a process.
    pub(crate) fn wake_gossip(&mut self, host: usize) {
        self.wake_gossip_where(host, |_| true);
    }

    /// Makes the connections that pass `is_selected` send within 20 ms.
    fn wake_gossip_where(&mut self, host: usize, is_selected: impl Fn(&Link) -> bool) {
        let Some(process) = &self.machines[host].process else { return };
        let when = self.now + 20_000;
        let needs_wake =
            |link: &Link| link.send_alarm.due().is_none_or(|due| due > when) && is_selected(link);
        let peers: Vec<usize> =
            process.links.iter().filter(|(_, link)| needs_wake(link)).map(|(peer, _)| *peer).collect();
        for peer in peers {
            self.schedule_gossip_at(host, peer, when);
        }
    }

    fn schedule_gossip_at(&mut self, host: usize, peer: usize, when: u64) {
        let Some(process) = &mut self.machines[host].process else { return };
        let Some(link) = process.links.get_mut(&peer) else { return };
        if let Some(when) = link.send_alarm.set_no_later_than(when) {
            let link = link.id;
            self.queue.push(when, Event::SendGossip { host, peer, link });
        }
    }

    pub(super) fn schedule_gossip(&mut self, host: usize, peer: usize) {
        let Some(process) = &self.machines[host].process else { return };
        let Some(link) = process.links.get(&peer) else { return };
        let Some(deadline) = link.sender.next_deadline() else { return };
        let when = self.true_time_of(host, deadline).max(self.now);
        self.schedule_gossip_at(host, peer, when);
    }

    /// Handles a connection's send alarm: sends the pending gossip if the alarm is due.
    pub(crate) fn send_gossip(&mut self, host: usize, peer: usize, link_id: u64) {
        let (now, clock) = (self.now, self.clock(host));
        let Some(process) = &mut self.machines[host].process else { return };
        let Some(connection) = process.links.get_mut(&peer).filter(|connection| connection.id == link_id)
        else {
            return;
        };
        // The flag is true if the alarm is due. If it was postponed, its event is queued again.
        match connection.send_alarm.on_event(now) {
            (true, _) => {}
            (false, next_event) => {
                next_event
                    .into_iter()
                    .for_each(|when| self.queue.push(when, Event::SendGossip { host, peer, link: link_id }));
                return;
            }
        }
        let messages = connection.sender.poll_messages(clock, &mut process.knowledge).unwrap_or_default();
        for message in messages {
            self.traffic.gossip(&mut self.sent[host], &message);
            let delay = self.net.stream_delay(host, peer, &mut self.rng);
            let arrives = now + delay;
            let Some(connection) = self.machines[host].process.as_mut().and_then(|p| p.links.get_mut(&peer))
            else {
                return;
            };
            // A stream keeps its order, so no message arrives before the previous one.
            connection.last_arrival = arrives.max(connection.last_arrival + 1);
            let (when, number) = (connection.last_arrival, connection.sent);
            connection.sent += 1;
            self.queue.push(
                when,
                Event::Gossip { to: peer, from: host, link: link_id, number, message: Box::new(message) },
            );
        }
        // Wait at least a millisecond before the next send: everything pending has just been sent.
        let Some(connection) = self.machines[host].process.as_ref().and_then(|p| p.links.get(&peer)) else {
            return;
        };
        let Some(deadline) = connection.sender.next_deadline() else { return };
        let when = self.true_time_of(host, deadline).max(self.now + 1_000);
        self.schedule_gossip_at(host, peer, when);
    }

    pub(crate) fn receive_gossip(
        &mut self,
        to: usize,
        from: usize,
        (link_id, number): (u64, u32),
        message: GossipMessage,
    ) -> Result<(), Violation> {
        let passes = self.net.passes(from, to);
        if !self.has_link(to, from, link_id) {
            if passes {
                self.reset(to, from, link_id);
            }
            return Ok(());
        }
        let now = self.now;
        let Some(connection) = self.machines[to].process.as_mut().and_then(|p| p.links.get_mut(&from)) else {
            return Ok(());
        };
        // The message hits a cut, or an earlier message is still waiting to be resent or for a pause to end.
        if !passes || connection.blocked_until > now || number != connection.received {
            // The message is resent until the connection is given up. Later messages wait behind it.
            if connection.blocked_until <= now && !passes {
                connection.resend = RESEND.after(Micros(connection.resend)).0;
                connection.blocked_until = now + connection.resend;
            }
            let when = if connection.blocked_until > now { connection.blocked_until } else { now + 1_000 };
            self.queue
                .push(when, Event::Gossip { to, from, link: link_id, number, message: Box::new(message) });
            return Ok(());
        }
        connection.resend = 0;
        connection.received += 1;
        let clock = self.clock(to);
        let Some(process) = &mut self.machines[to].process else { return Ok(()) };
        // Remember the change counters, to see afterwards what this message changed: any knowledge, the facts
        // of this cluster's members (`relayed`), or members' addresses (`roster`).
        let (changes_before, relayed_before, roster_before) = (
            process.knowledge.change_count,
            process.knowledge.relayed.last(),
            process.knowledge.directory.changes(),
        );
        let sender = self.machines[from].identity.clone();
        let Some(process) = &mut self.machines[to].process else { return Ok(()) };
        let mut must_reply = false;
        let mut message = message;
        // For the view check: the owner of the facts, the version known before, and the owner's life if it
        // sent them itself.
        let mut view_check = None;
        let mut names_apps = false;
        if let GossipMessage::Sealed(sealed) = &mut message {
            let facts = &sealed.delta.facts;
            names_apps = sealed.delta.from == 0 || facts.iter().any(|(key, ..)| FactKey::is_app(key));
            let (owner, life) = (sealed.owner.id, sealed.delta.life);
            let before = process.knowledge.mark(owner).unwrap_or_default();
            view_check = Some((owner, before, (owner == sender.id).then_some(life)));
            // A deliberate defect that tests switch on.
            if self.planted == Some(PlantedDefect::MergeIgnoresTheIncarnation) {
                process.knowledge.confuse_lives(sealed);
            }
        }
        match message {
            // The sender's own facts. `true` marks them as received directly.
            GossipMessage::Sealed(sealed) if sealed.owner == sender => {
                match process.knowledge.apply_delta(clock, sealed, true) {
                    // `Old` is a delta of an earlier life: a later life of the member is already known
                    // through relays.
                    Ok(()) | Err(StateError::Old { .. }) => {}
                    Err(error) => {
                        self.counts.gossip_refused += 1;
                        self.note(to, format_args!("closes the connection to {}: {error}", sender.id));
                        return self.close(to, from, DisconnectReason::Unneeded);
                    }
                }
            }
            // Facts of another member, relayed by the sender.
            GossipMessage::Sealed(sealed) => {
                if sealed.owner != process.knowledge.own {
                    let answer = process.knowledge.handle_relayed(clock, sealed);
                    if let Some(connection) = process.links.get_mut(&from) {
                        must_reply = matches!(answer, Outgoing::Ask(..));
                        connection.sender.handle(clock, answer, &process.knowledge);
                    }
                }
            }
            GossipMessage::Have(marks) => {
                if let Some(connection) = process.links.get_mut(&from) {
                    connection.sender.handle(clock, Outgoing::PeerAsks(marks), &process.knowledge);
                    must_reply = true;
                }
            }
            GossipMessage::Offer(marks) => {
                if let Some(connection) = process.links.get_mut(&from) {
                    connection.sender.handle(clock, Outgoing::PeerOffers(marks), &process.knowledge);
                    must_reply = true;
                }
            }
            GossipMessage::Rumors(rumors) => {
                let from = sender.id;
                for rumor in rumors {
                    self.feed_ring(to, MembershipInput::Rumor { from, rumor })?;
                }
            }
            // A hint names another member and its address. Hints about this cluster count only if a hub or a
            // member of this cluster sent them.
            GossipMessage::Hints(hints) => {
                process.knowledge.add_foreign_hints(clock, &hints);
                let own = self.machines[to].identity.clone();
                if sender.is_hub() || sender.cluster() == own.cluster() {
                    for hint in hints {
                        if hint.identity.cluster() == own.cluster() && hint.identity != own {
                            self.machines[to].disk.peers.insert(hint.identity.id);
                            self.feed_ring(to, MembershipInput::Discovered(hint.identity))?;
                        }
                    }
                }
            }
            // The sender's network coordinate, from which delays are estimated.
            GossipMessage::Point(point) => {
                if let (Some(monitor), Some(point)) = (&mut process.network_monitor, point.checked()) {
                    monitor.points.insert(sender.id, point);
                }
            }
            GossipMessage::WantSites(count) => {
                if let Some(connection) = process.links.get_mut(&from) {
                    connection.sender.handle(
                        clock,
                        Outgoing::PeerWantsSites(count as usize),
                        &process.knowledge,
                    );
                    must_reply = true;
                }
            }
            GossipMessage::Direct(delta) => {
                if let Err(error) = process.knowledge.views.apply_direct(sender.id, delta) {
                    return Err(Violation::of(Invariant::Views, error.to_string()));
                }
                process.knowledge.change_count += 1;
            }
            GossipMessage::State(_) | GossipMessage::Relay { .. } => {}
        }
        if names_apps {
            self.on_apps_of(to, sender.id);
        }
        if let Some((owner, before, life)) = view_check {
            self.check_received_facts(to, owner, before, life)?;
        }
        if must_reply {
            self.schedule_gossip_at(to, from, self.now + 1_000);
        }
        let Some(process) = &self.machines[to].process else { return Ok(()) };
        let knowledge = &process.knowledge;
        let (facts_changed, roster_changed) =
            (knowledge.relayed.last() != relayed_before, knowledge.directory.changes() != roster_before);
        if facts_changed {
            self.wake_gossip_where(to, |link| link.sender.wakes_on_view_change());
        }
        if roster_changed {
            self.schedule_hints(to);
        }
        if self.machines[to]
            .process
            .as_ref()
            .is_some_and(|process| process.knowledge.change_count != changes_before)
        {
            self.follow_changes(to);
        }
        Ok(())
    }

    /// Releases the process's pending facts to its peers.
    pub(crate) fn flush_facts(&mut self, host: usize) {
        let Some(process) = &mut self.machines[host].process else { return };
        if process.knowledge.flush_facts() {
            self.wake_gossip(host);
        }
    }

    /// Schedules the paced flush of newly published facts.
    pub(crate) fn schedule_flush(&mut self, host: usize) {
        let life = self.machines[host].life;
        let Some(process) = &self.machines[host].process else { return };
        let Some(when) = process.knowledge.flush_at else { return };
        let when = self.true_time_of(host, codeco_protocol::units::BootTime(when));
        let Some(process) = &mut self.machines[host].process else { return };
        if process.ticks.flush.is_none_or(|scheduled| when < scheduled) {
            process.ticks.flush = Some(when);
            self.queue.push(when, Event::FlushFacts { host, life });
        }
    }

    pub(crate) fn publish_member(&mut self, host: usize) {
        let now = self.clock(host);
        let Some(process) = &mut self.machines[host].process else { return };
        let fact = Fact::Member(Box::new(process.fact.clone()));
        if process.knowledge.publish_fact(now, &FactKey::Member, fact) {
            self.schedule_flush(host);
        }
    }

    /// Returns `true` if the process on `host` lacks facts that `owner` has published: it knows another life
    /// of `owner`, or an older version.
    pub(crate) fn lags_behind(&self, host: usize, owner: usize) -> bool {
        let (Some(observer), Some(publisher)) = (&self.machines[host].process, &self.machines[owner].process)
        else {
            return false;
        };
        observer.knowledge.mark(self.machines[owner].id()).unwrap_or_default().life
            != publisher.knowledge.own_mark().life
            || observer.knowledge.mark(self.machines[owner].id()).unwrap_or_default().version
                < publisher.knowledge.flushed_version()
    }
}
