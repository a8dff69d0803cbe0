//! The topics that a node knows of one class, and their states.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};

use codeco_protocol::sources::{NODE_SOURCES_MAX, SOURCE_TEXT_MAX, Source, SourceState};
use codeco_protocol::units::{BootTime, Micros};

use super::broker::Broker;
use super::packets::{Delivery, Message};
use super::sparkplug::{Event, Kind, session_number};
use super::topics::Filter;
use crate::mdm::sources::freshness::Freshness;
use crate::mdm::sources::moment::Moment;

/// Silence after which a source that is not fresh is forgotten. A machine may rest over a long weekend.
const FORGOTTEN_AFTER: Micros = Micros::from_secs(7 * 86_400);
/// The same while the book is full, and for the topics that were left out.
const CROWDED_OUT_AFTER: Micros = Micros::from_secs(3_600);
/// Maximum number of topics that are counted as left out. A flood of topics stops changing the fact there.
const LEFT_OUT_MAX: usize = 1_000;

#[derive(Debug)]
struct Entry {
    id: String,
    freshness: Freshness,
    /// Time of its last message, or of its entry.
    heard: BootTime,
}

/// The sources of one class at one broker.
#[derive(Debug)]
pub(super) struct Book {
    filter: Filter,
    broker: Broker,
    stale_after: Micros,
    /// The sources by their topics.
    entries: BTreeMap<String, Entry>,
    /// The time of the last message by the hash of each topic that is not listed.
    left_out: BTreeMap<u64, BootTime>,
    /// The number of the session of each edge node whose birth was seen.
    sessions: BTreeMap<String, u64>,
    is_changed: bool,
}

impl Book {
    pub(super) fn new(filter: Filter, broker: Broker, stale_after: Micros) -> Self {
        Self {
            filter,
            broker,
            stale_after,
            entries: BTreeMap::new(),
            left_out: BTreeMap::new(),
            sessions: BTreeMap::new(),
            is_changed: false,
        }
    }

    pub(super) fn filter(&self) -> &Filter {
        &self.filter
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    /// Returns whether the sources have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    pub(super) fn left_out(&self) -> u32 {
        u32::try_from(self.left_out.len()).unwrap_or(u32::MAX)
    }

    /// Returns the sources by ascending id.
    pub(super) fn sources(&self) -> Vec<Source> {
        let source = |(topic, entry): (&String, &Entry)| Source {
            id: entry.id.clone(),
            attributes: BTreeMap::from([
                ("broker".to_owned(), self.broker.authority()),
                ("topic".to_owned(), topic.clone()),
            ]),
            address: self.broker.address(topic),
            ..entry.freshness.source()
        };
        let mut sources: Vec<Source> = self.entries.iter().map(source).collect();
        sources.sort_by(|a, b| a.id.cmp(&b.id));
        sources
    }

    /// Enters a topic as unknown, unless it is entered or none of the class.
    pub(super) fn learn(&mut self, now: Moment, topic: &str) {
        if self.entries.contains_key(topic) {
            return;
        }
        let Some(id) = self.filter.id(topic) else { return };
        let can_be_listed = self.entries.len() < NODE_SOURCES_MAX
            && self.broker.address(topic).len() <= SOURCE_TEXT_MAX
            && !id.is_empty()
            && !topic.contains(char::is_control)
            && self.entries.values().all(|entry| entry.id != id);
        if !can_be_listed {
            return self.leave_out(now, topic.as_bytes());
        }
        self.left_out.remove(&hash(topic.as_bytes()));
        self.entries
            .insert(topic.to_owned(), Entry { id, freshness: Freshness::unknown(now), heard: now.boot });
        self.is_changed = true;
    }

    fn leave_out(&mut self, now: Moment, topic: &[u8]) {
        let hash = hash(topic);
        if self.left_out.len() < LEFT_OUT_MAX || self.left_out.contains_key(&hash) {
            self.is_changed |= self.left_out.insert(hash, now.boot).is_none();
        }
    }

    /// Forgets all topics.
    pub(super) fn clear(&mut self) {
        self.is_changed |= !self.entries.is_empty() || !self.left_out.is_empty();
        self.entries.clear();
        self.left_out.clear();
    }

    /// Makes every source unknown, and counts its silence from `now`.
    pub(super) fn start_anew(&mut self, now: Moment) {
        if let Some(topic) = self.filter.only_topic().map(str::to_owned) {
            self.learn(now, &topic);
        }
        self.sessions.clear();
        for entry in self.entries.values_mut() {
            self.is_changed |= entry.freshness.start_anew(now);
        }
    }

    /// Takes note of a message. A retained one may be of any age, so it only names its source.
    pub(super) fn handle_message(&mut self, now: Moment, message: Message<'_>) {
        let topic = std::str::from_utf8(message.topic).ok().filter(|topic| topic.len() <= SOURCE_TEXT_MAX);
        let Some(topic) = topic else { return self.leave_out(now, message.topic) };
        match (&self.filter, message.delivery) {
            // An empty message deletes the retained one, and subscribers get it like any other (MQTT-3.3.1-10).
            (Filter::Plain(_), _) if message.payload.is_empty() => {}
            (Filter::Plain(_), Delivery::Retained) => self.learn(now, topic),
            (Filter::Plain(_), Delivery::Live) => self.hear(now, topic, SourceState::Fresh),
            (Filter::Sparkplug(_), delivery) => match (Event::of(topic), delivery) {
                (Some(event), Delivery::Live) => self.handle_event(now, event, message.payload),
                (Some(event), Delivery::Retained) => self.learn(now, &event.device.unwrap_or(event.node)),
                (None, _) => {}
            },
        }
    }

    fn hear(&mut self, now: Moment, topic: &str, state: SourceState) {
        self.learn(now, topic);
        if let Some(entry) = self.entries.get_mut(topic) {
            entry.heard = now.boot;
            self.is_changed |= entry.freshness.observe(now, state);
        }
    }

    /// Applies a message of Sparkplug. Data count like a birth: a watcher that came later has missed that, and a
    /// command to repeat it would disturb the plant's own hosts.
    fn handle_event(&mut self, now: Moment, event: Event, payload: &[u8]) {
        let Event { kind, node, device } = event;
        if let Some(device) = device {
            let state = if kind == Kind::Death { SourceState::Gone } else { SourceState::Fresh };
            self.hear(now, &device, state);
            if kind != Kind::Death {
                self.hear(now, &node, SourceState::Fresh);
            }
            return;
        }
        let known = self.sessions.get(&node).copied();
        match kind {
            Kind::Data => self.hear(now, &node, SourceState::Fresh),
            Kind::Birth => {
                let session = session_number(payload);
                if session.is_none() || session != known {
                    // Each device that is still there follows with a birth of its own.
                    self.set_devices(now, &node, SourceState::Unknown);
                }
                self.hear(now, &node, SourceState::Fresh);
                self.sessions.remove(&node);
                if let Some(session) = session.filter(|_| self.sessions.len() < NODE_SOURCES_MAX) {
                    self.sessions.insert(node, session);
                }
            }
            // The broker may send the will of an old session after the birth of the next.
            Kind::Death if known.zip(session_number(payload)).is_some_and(|(born, dead)| born != dead) => {}
            Kind::Death => {
                // tck-id-operational-behavior-edge-node-termination-host-action-ndeath-devices-offline
                self.set_devices(now, &node, SourceState::Gone);
                self.hear(now, &node, SourceState::Gone);
                self.sessions.remove(&node);
            }
        }
    }

    /// Sets the state of the devices of an edge node that are not gone.
    fn set_devices(&mut self, now: Moment, node: &str, state: SourceState) {
        let prefix = format!("{node}/");
        let devices =
            self.entries.range_mut(prefix.clone()..).take_while(|(topic, _)| topic.starts_with(&prefix));
        for (_, entry) in devices.filter(|(_, entry)| entry.freshness.state() != SourceState::Gone) {
            entry.heard = now.boot;
            self.is_changed |= entry.freshness.observe(now, state);
        }
    }

    /// Returns the time at which the next source has been silent for too long. Sparkplug reports only changes, so its
    /// silence means nothing.
    pub(super) fn next_overdue(&self) -> Option<BootTime> {
        let Filter::Plain(_) = self.filter else { return None };
        self.entries.values().filter_map(|entry| entry.freshness.overdue_at(self.stale_after)).min()
    }

    /// Judges the sources, given that every message up to `complete` has arrived.
    pub(super) fn handle_complete(&mut self, complete: BootTime) {
        if let Filter::Plain(_) = self.filter {
            for entry in self.entries.values_mut() {
                self.is_changed |= entry.freshness.judge(complete, self.stale_after);
            }
        }
        let counts = (self.entries.len(), self.left_out.len());
        let kept_for =
            if self.entries.len() < NODE_SOURCES_MAX { FORGOTTEN_AFTER } else { CROWDED_OUT_AFTER };
        let only_topic = self.filter.only_topic();
        self.entries.retain(|topic, entry| {
            entry.freshness.state() == SourceState::Fresh
                || complete.since(entry.heard) < kept_for
                || only_topic == Some(topic.as_str())
        });
        self.left_out.retain(|_, heard| complete.since(*heard) < CROWDED_OUT_AFTER);
        self.is_changed |= counts != (self.entries.len(), self.left_out.len());
    }

    /// Makes the overdue sources unknown, because the broker may have dropped their messages.
    pub(super) fn handle_gaps(&mut self, now: Moment) {
        let Filter::Plain(_) = self.filter else { return };
        for entry in self.entries.values_mut() {
            if entry.freshness.overdue_at(self.stale_after).is_some_and(|at| at <= now.boot) {
                self.is_changed |= entry.freshness.start_anew(now);
            }
        }
    }
}

fn hash(topic: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(topic);
    hasher.finish()
}
