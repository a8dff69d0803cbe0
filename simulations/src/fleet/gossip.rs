//! Gossip between simulated processes over their connections.

use codeco_membership::spread::sender::{GossipSource as _, Outgoing};
use codeco_membership::{DisconnectReason, MembershipInput, StateError};
use codeco_protocol::gossip::{Fact, FactKey, GossipMessage};
use codeco_protocol::ids::Identity;

use super::links::RECONCILE_DELAY;
use super::planted::PlantedDefect;
use super::process::Link;
use super::world::{Event, World};
use crate::engine::invariant::Violation;

/// Initial and maximum delay before resending data that hit a cut. The delay doubles each time.
const RESEND: (u64, u64) = (60_000, 1_000_000);

impl World {
    /// Wakes the gossip sender of every connection of a process.
    pub(crate) fn wake_gossip(&mut self, at: usize) {
        self.wake_gossip_where(at, |_| true);
    }

    fn wake_gossip_where(&mut self, at: usize, concerns: impl Fn(&Link) -> bool) {
        let Some(process) = &self.machines[at].process else { return };
        let when = self.now + 20_000;
        let late = |link: &Link| link.send_alarm.due().is_none_or(|at| at > when) && concerns(link);
        let peers: Vec<usize> =
            process.links.iter().filter(|(_, link)| late(link)).map(|(peer, _)| *peer).collect();
        for peer in peers {
            self.schedule_gossip_at(at, peer, when);
        }
    }

    fn schedule_gossip_at(&mut self, at: usize, peer: usize, when: u64) {
        let Some(process) = &mut self.machines[at].process else { return };
        let Some(link) = process.links.get_mut(&peer) else { return };
        if let Some(when) = link.send_alarm.set_no_later_than(when) {
            let link = link.id;
            self.queue.push(when, Event::SendGossip { at, peer, link });
        }
    }

    pub(super) fn schedule_gossip(&mut self, at: usize, peer: usize) {
        let Some(process) = &self.machines[at].process else { return };
        let Some(link) = process.links.get(&peer) else { return };
        let when = self.true_time_of(at, link.sender.next_deadline()).max(self.now);
        self.schedule_gossip_at(at, peer, when);
    }

    pub(crate) fn send_gossip(&mut self, at: usize, peer: usize, link: u64) {
        let (now, clock) = (self.now, self.read_clock(at));
        let Some(process) = &mut self.machines[at].process else { return };
        let Some(line) = process.links.get_mut(&peer).filter(|line| line.id == link) else { return };
        match line.send_alarm.on_event(now) {
            (true, _) => {}
            (false, again) => {
                again
                    .into_iter()
                    .for_each(|when| self.queue.push(when, Event::SendGossip { at, peer, link }));
                return;
            }
        }
        let words = line.sender.poll_messages(clock, &mut process.knowledge).unwrap_or_default();
        for word in words {
            self.traffic.gossip(&mut self.sent[at], &word);
            let span = self.net.stream_delay(at, peer, &mut self.rng);
            let arrives = now + span;
            let Some(line) = self.machines[at].process.as_mut().and_then(|p| p.links.get_mut(&peer)) else {
                return;
            };
            line.last_arrival = arrives.max(line.last_arrival + 1);
            let when = line.last_arrival;
            self.queue.push(when, Event::Gossip { to: peer, from: at, link, message: Box::new(word) });
        }
        // Wait at least a millisecond before the next send: everything pending has just been sent.
        let Some(line) = self.machines[at].process.as_ref().and_then(|p| p.links.get(&peer)) else { return };
        let when = self.true_time_of(at, line.sender.next_deadline()).max(self.now + 1_000);
        self.schedule_gossip_at(at, peer, when);
    }

    pub(crate) fn receive_gossip(
        &mut self,
        to: usize,
        from: usize,
        link: u64,
        message: GossipMessage,
    ) -> Result<(), Violation> {
        if !self.has_link(to, from, link) {
            return Ok(());
        }
        let passes = self.net.passes(from, to);
        let now = self.now;
        let Some(line) = self.machines[to].process.as_mut().and_then(|p| p.links.get_mut(&from)) else {
            return Ok(());
        };
        if !passes || line.blocked_until > now {
            // The message is resent until the connection is given up. Later messages wait behind it.
            if line.blocked_until <= now {
                line.resend = (2 * line.resend).clamp(RESEND.0, RESEND.1);
                line.blocked_until = now + line.resend;
            }
            let when = line.blocked_until;
            self.queue.push(when, Event::Gossip { to, from, link, message: Box::new(message) });
            return Ok(());
        }
        line.resend = 0;
        let clock = self.read_clock(to);
        let Some(process) = &mut self.machines[to].process else { return Ok(()) };
        let (known, relayed, roster) = (
            process.knowledge.change_count,
            process.knowledge.relayed.last(),
            process.knowledge.roster.last(),
        );
        let sender = self.machines[from].identity.clone();
        let Some(process) = &mut self.machines[to].process else { return Ok(()) };
        let mut again = false;
        let mut message = message;
        let mut told = None;
        let owner = match &mut message {
            GossipMessage::Sealed(sealed) => {
                let (owner, life) = (sealed.owner.id, sealed.delta.incarnation);
                let before = process.knowledge.mark(owner).unwrap_or_default();
                told = Some((owner, before, (owner == sender.id).then_some(life)));
                if self.planted == Some(PlantedDefect::MergeIgnoresTheIncarnation) {
                    process.knowledge.confuse_lives(sealed);
                }
                Some(sealed.owner.clone())
            }
            _ => None,
        };
        match message {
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
            GossipMessage::Sealed(sealed) => {
                if sealed.owner != process.knowledge.own {
                    let answer = process.knowledge.handle_relayed(clock, sealed);
                    if let Some(line) = process.links.get_mut(&from) {
                        again = matches!(answer, Outgoing::Ask(..));
                        line.sender.handle(clock, answer, &process.knowledge);
                    }
                }
            }
            GossipMessage::Have(marks) => {
                if let Some(line) = process.links.get_mut(&from) {
                    line.sender.handle(clock, Outgoing::PeerAsks(marks), &process.knowledge);
                    again = true;
                }
            }
            GossipMessage::Offer(marks) => {
                if let Some(line) = process.links.get_mut(&from) {
                    line.sender.handle(clock, Outgoing::PeerOffers(marks), &process.knowledge);
                    again = true;
                }
            }
            GossipMessage::Rumors(rumors) => {
                let from = sender.id;
                for rumor in rumors {
                    self.feed_ring(to, MembershipInput::Rumor { from, rumor })?;
                }
            }
            GossipMessage::Hints(hints) => {
                process.knowledge.add_foreign_hints(&hints);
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
            GossipMessage::Point(point) => {
                if let (Some(eye), Some(point)) = (&mut process.network_monitor, point.checked()) {
                    eye.points.insert(sender.id, point);
                }
            }
            GossipMessage::State(_) | GossipMessage::Relay { .. } => {}
        }
        if let Some((owner, before, life)) = told {
            self.check_received_facts(to, owner, before, life)?;
        }
        if again {
            self.schedule_gossip_at(to, from, self.now + 1_000);
        }
        let Some(process) = &self.machines[to].process else { return Ok(()) };
        let knowledge = &process.knowledge;
        let (news, moved) = (knowledge.relayed.last() != relayed, knowledge.roster.last() != roster);
        if news || moved {
            // A member's address concerns only its own cluster; a lead's address concerns every peer.
            let leads =
                |owner: &Identity| knowledge.views.cluster_publishers().any(|view| view.identity == *owner);
            let to_all = owner.as_ref().is_none_or(leads);
            let cluster = owner.as_ref().and_then(Identity::cluster).cloned();
            self.wake_gossip_where(to, |link| {
                (news && link.sender.wakes_on_view_change())
                    || (moved && (to_all || link.identity.cluster() == cluster.as_ref()))
            });
        }
        if self.machines[to].process.as_ref().is_some_and(|process| process.knowledge.change_count != known) {
            self.schedule_reconcile(to, self.now + RECONCILE_DELAY);
        }
        Ok(())
    }

    /// Releases the process's pending facts to its peers.
    pub(crate) fn flush_facts(&mut self, at: usize) {
        let Some(process) = &mut self.machines[at].process else { return };
        if process.knowledge.flush_facts() {
            self.wake_gossip(at);
        }
    }

    /// Schedules the paced flush of newly published facts.
    pub(crate) fn schedule_flush(&mut self, at: usize) {
        let life = self.machines[at].life;
        let Some(process) = &self.machines[at].process else { return };
        let Some(when) = process.knowledge.flush_at else { return };
        let when = self.true_time_of(at, codeco_protocol::units::BootTime(when));
        let Some(process) = &mut self.machines[at].process else { return };
        if process.ticks.flush.is_none_or(|known| when < known) {
            process.ticks.flush = Some(when);
            self.queue.push(when, Event::FlushFacts { at, life });
        }
    }

    pub(crate) fn publish_member(&mut self, at: usize) {
        let now = self.read_clock(at);
        let Some(process) = &mut self.machines[at].process else { return };
        let fact = Fact::Member(Box::new(process.fact.clone()));
        if process.knowledge.publish_fact(now, &FactKey::Member, fact) {
            self.schedule_flush(at);
        }
    }

    /// Returns `true` if the process at `at` lacks facts that `owner` has published.
    pub(crate) fn lags_behind(&self, at: usize, owner: usize) -> bool {
        let (Some(here), Some(there)) = (&self.machines[at].process, &self.machines[owner].process) else {
            return false;
        };
        here.knowledge.mark(self.machines[owner].id()).unwrap_or_default().incarnation
            != there.knowledge.own_mark().incarnation
            || here.knowledge.mark(self.machines[owner].id()).unwrap_or_default().version
                < there.knowledge.flushed_version()
    }
}
