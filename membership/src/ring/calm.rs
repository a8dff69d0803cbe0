//! A member at rest: pings and their answers, and nothing else.
//!
//! Most of the time nothing happens to most members. What they look at then is kept together and apart from all that they
//! know, because reaching for memory is most of what rest costs: an agent's, and that of thousands in a simulation. What
//! happens here is what the rest of the ring would do.

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::pulse::{Pace, Pulse};
use crate::MembershipOutput;

/// See the module. Some of it is needed at other times, too.
#[derive(Debug, Clone)]
pub(super) struct Calm {
    /// `None` while there is more to do than to ping.
    terms: Option<Terms>,
    /// Connections in the order in which they are looked at, members of our cluster first.
    contacts: Vec<(MemberId, Pulse)>,
    /// How many of them are members of our cluster.
    peers: usize,
    pub(super) last_tick: BootTime,
    pub(super) sequence: u32,
    pub(super) rng: fastrand::Rng,
}

/// What does not change while a member is at rest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Terms {
    /// Then there is more to do.
    pub(super) until: BootTime,
    pub(super) own: MemberId,
    /// Digest of what it believes of everybody.
    pub(super) view: u32,
    pub(super) pace: Pace,
    /// How long an answer may be missing.
    pub(super) window: Micros,
    /// See [`super::RingConfig::late`].
    pub(super) late: Micros,
}

impl Terms {
    /// When to tick, if these are looked at next. Not at once again.
    pub(super) fn next_tick(&self, now: BootTime, looks: impl Iterator<Item = BootTime>) -> BootTime {
        looks.fold(now + Micros(self.late.0 / 2), BootTime::min).max(now + Micros(self.pace.retry.0 / 2))
    }
}

impl Calm {
    pub(super) fn new(rng: fastrand::Rng, now: BootTime) -> Self {
        Self { terms: None, contacts: Vec::new(), peers: 0, last_tick: now, sequence: 0, rng }
    }

    /// Begins to rest.
    pub(super) fn settle(
        &mut self,
        terms: Terms,
        peers: impl Iterator<Item = (MemberId, Pulse)>,
        outsiders: impl Iterator<Item = (MemberId, Pulse)>,
    ) {
        self.terms = Some(terms);
        self.contacts.clear();
        self.contacts.extend(peers);
        self.peers = self.contacts.len();
        self.contacts.extend(outsiders);
    }

    /// Ends it, and tells what has come of each connection, in the order given.
    pub(super) fn rouse(&mut self) -> impl Iterator<Item = Pulse> {
        self.terms = None;
        self.contacts.drain(..).map(|(_, pulse)| pulse)
    }

    /// `None`: it does not rest.
    pub(super) fn next_tick(&self, now: BootTime) -> Option<BootTime> {
        let terms = self.terms.as_ref()?;
        let looks = self.contacts.iter().map(|(_, pulse)| pulse.next_look(now, terms.window));
        Some(terms.next_tick(now, looks))
    }

    /// Whether this was all there was to do.
    pub(super) fn tick(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) -> bool {
        let Some(Terms { own, view, pace, late, until, .. }) = self.terms else { return false };
        if now >= until
            || now.since(self.last_tick) > late
            || self.contacts.iter().any(|(_, pulse)| pulse.awaiting.is_some())
        {
            return false;
        }
        self.last_tick = now;
        for (id, pulse) in &mut self.contacts {
            if let Some(heard_you) = pulse.asks(now, own < *id, &pace) {
                self.sequence = self.sequence.wrapping_add(1);
                let probe = Probe::Ping { sequence: self.sequence, heard_you, view };
                out.push(MembershipOutput::Send { to: *id, probe });
            }
        }
        true
    }

    /// The same of a probe.
    pub(super) fn probed(
        &mut self,
        now: BootTime,
        from: MemberId,
        probe: Probe,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        let Some(Terms { own, view, pace, .. }) = self.terms else { return false };
        let Some(at) = self.contacts.iter().position(|(id, _)| *id == from) else { return false };
        // Outsiders believe something of others.
        let agrees = |theirs| theirs == view || at >= self.peers;
        match probe {
            Probe::Ping { sequence, heard_you: true, view: theirs } if agrees(theirs) => {
                out.push(MembershipOutput::Send { to: from, probe: Probe::Pong { sequence, view } });
            }
            Probe::Pong { view: theirs, .. } if agrees(theirs) => {}
            _ => return false,
        }
        self.contacts[at].1.beats(now, own < from, &pace, &mut self.rng);
        true
    }
}
