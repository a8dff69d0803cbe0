//! Control messages between simulated processes. `from` and `to` are indices of machines.

use std::collections::BTreeMap;

use codeco_placement::cores::Core as _;
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::Home;
use codeco_placement::ledger::LedgerInput;
use codeco_placement::senders::may_send;
use codeco_protocol::messages::{Addressee, ControlMessage};

use super::net::CALL_TIMEOUT;
use super::world::{Event, World};
use crate::engine::invariant::Violation;

/// Delay of a message to a core of the same process, in microseconds.
const LOCAL_DELAY: std::ops::Range<u64> = 10..300;

impl World {
    /// Sends the control messages of one step, as one ordered batch per recipient.
    pub(crate) fn send_control(&mut self, from: usize, messages: Vec<(usize, ControlMessage)>) {
        let mut batches: Vec<(usize, Vec<ControlMessage>)> = Vec::new();
        let mut positions = BTreeMap::new();
        for (to, message) in messages {
            let position = *positions.entry(to).or_insert_with(|| {
                batches.push((to, Vec::new()));
                batches.len() - 1
            });
            batches[position].1.push(message);
        }
        for (to, batch) in batches {
            self.send(from, to, batch);
        }
    }

    fn send(&mut self, from: usize, to: usize, messages: Vec<ControlMessage>) {
        if from == to {
            let delay = self.rng.u64(LOCAL_DELAY);
            self.after(delay, Event::Control { to, from, messages });
            return;
        }
        let count = messages.len() as u64;
        self.counts.sent += count;
        self.traffic.control_batch(&mut self.sent[from], &messages);
        let Some(process) = &self.machines[from].process else { return };
        let now = self.now;
        // A link carries messages from `session_at` on, when its handshake is complete.
        let Some(link) = process.links.get(&to).filter(|link| link.session_at <= now).map(|link| link.id)
        else {
            self.counts.undelivered += count;
            return;
        };
        let (passes, is_known) = (self.net.passes(from, to), self.has_link(to, from, link));
        let is_paused = self.machines[to].paused_until > now + CALL_TIMEOUT;
        if !passes || !is_known || is_paused || !self.net.passes(to, from) {
            self.time_call_out(from, to);
        }
        if passes && !is_known {
            self.reset(to, from, link);
        }
        if !passes || !is_known {
            self.counts.undelivered += count;
            return;
        }
        // During an `Echo` fault, a duplicate arrives `lag` later.
        let (echo_until, lag) = self.machines[to].echo;
        if echo_until > now {
            self.counts.echoes += count;
            let delay = self.net.delay(from, to, &mut self.rng);
            self.after(delay + lag, Event::Control { to, from, messages: messages.clone() });
        }
        if self.net.repeats(&mut self.rng) {
            self.counts.repeated += count;
            self.transmit_batch(from, to, messages.clone());
        }
        self.transmit_batch(from, to, messages);
    }

    /// Sends a batch through the network, which may delay or lose it.
    fn transmit_batch(&mut self, from: usize, to: usize, messages: Vec<ControlMessage>) {
        let count = messages.len() as u64;
        let Some(delay) = self.net.batch_delay(from, to, &mut self.rng) else {
            self.counts.lost += count;
            self.time_call_out(from, to);
            return;
        };
        // A delay of half a second or more counts as "delayed".
        self.counts.delayed += if delay >= 500_000 { count } else { 0 };
        self.after(delay, Event::Control { to, from, messages });
    }

    /// Hands each message of a batch to the core that it addresses.
    pub(crate) fn deliver(
        &mut self,
        to: usize,
        from: usize,
        messages: Vec<ControlMessage>,
    ) -> Result<(), Violation> {
        let sender = self.machines[from].identity.clone();
        let id = sender.id;
        let (mut to_lead, mut to_home) = (Vec::new(), Vec::new());
        for message in messages {
            if !self.accepts(to, from, &message) {
                continue;
            }
            match message.addressee() {
                Addressee::Ledger => {
                    // `lease_from_receipt` and `forget_closed` are deliberate defects. They do nothing unless
                    // a test has switched them on, to show that the invariants catch them.
                    if let ControlMessage::LeaseGrant { duration, .. } = &message {
                        self.lease_from_receipt(to, *duration);
                    }
                    self.forget_closed(to, &message);
                    self.feed_ledger(to, LedgerInput::Message { from: id, message })?;
                }
                Addressee::Lead => to_lead.push(ElectorInput::Message { from: id, message }),
                Addressee::Home => to_home.extend(Home::message(&sender, message)),
                Addressee::Nobody => {}
            }
        }
        self.feed_elector_all(to, to_lead)?;
        self.feed_home_all(to, to_home)
    }

    /// Returns `true` if the recipient is running and accepts this message from this sender.
    fn accepts(&mut self, to: usize, from: usize, message: &ControlMessage) -> bool {
        let (machine, sender) = (&self.machines[to], &self.machines[from]);
        let Some(process) = &machine.process else { return false };
        if !may_send(&machine.identity, process.lead, &sender.identity, message) {
            self.counts.refused += 1;
            return false;
        }
        self.counts.delivered += 1;
        let (name, sender_name) = (&machine.name, &sender.name);
        self.log
            .line(self.now, format_args!("{name} <- {sender_name} {}", crate::engine::log::Brief(message)));
        true
    }
}
