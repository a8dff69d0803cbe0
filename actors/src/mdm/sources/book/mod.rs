//! The book of this node's sources: it merges the connectors' reports, and decides when the fact changes.
//!
//! The shell calls `choose`, `begin`, `handle_report`, `handle_end` and `set_in_use` as things happen. After each, and
//! at `next_due`, it calls `poll_fact` and `take_notes`.
//!
//! | file | concept |
//! |---|---|
//! | `entry` | the sources of one class, and the times of their changes |
//! | `fitting` | the sources that fit into the fact |
//! | `notes` | the events, and their limit |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod entry;
mod fitting;
mod notes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::evidence::NewEvent;
use codeco_protocol::sources::{ClassReport, NodeSources, SourceClass};
use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::{BootTime, Micros};

use super::choice::Choice;
use super::moment::Moment;
use entry::Entry;

/// Number of changes of the fact that are published without delay.
const BURST: u64 = 8;
/// Shortest and longest interval between later ones.
const INTERVALS: (Micros, Micros) = (Micros::from_millis(250), Micros::from_secs(3));

/// The ids of the sources that the node's copies are bound to, by class.
pub(super) type InUse = BTreeMap<String, BTreeSet<String>>;

/// The order to run a connector. A changed class has a new number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) number: u64,
    pub(super) class: SourceClass,
}

/// One start of a connector. Only the latest of a class is believed.
#[derive(Debug, Clone)]
pub(super) struct Run {
    class: String,
    number: u64,
}

#[derive(Debug, Default)]
pub(super) struct Book {
    entries: BTreeMap<String, Entry>,
    in_use: InUse,
    published: NodeSources,
    has_news: bool,
    publications: TokenBucket,
    /// The last number of an assignment or a run.
    last_number: u64,
}

impl Book {
    /// Sets the classes that the node looks for. A new or changed one is blind until its connector reports.
    pub(super) fn choose(&mut self, now: Moment, choices: Vec<Choice>) {
        let mut earlier = std::mem::take(&mut self.entries);
        for choice in choices {
            let name = choice.class.name.clone();
            let mut entry = earlier.remove(&name).unwrap_or_else(|| Entry::new(choice.clone()));
            if entry.assignment == 0 || entry.choice != choice {
                self.last_number += 1;
                self.has_news = true;
                entry.assign(now, self.last_number, choice);
            }
            self.entries.insert(name, entry);
        }
        self.has_news |= !earlier.is_empty();
    }

    /// Returns the connectors that are to run.
    pub(super) fn assignments(&self) -> Vec<Assignment> {
        let decided = self.entries.values().filter(|entry| !entry.choice.awaits_cluster);
        decided
            .map(|entry| Assignment { number: entry.assignment, class: entry.choice.class.clone() })
            .collect()
    }

    /// Notes the start of a connector. The reports of an outdated assignment are ignored.
    pub(super) fn begin(&mut self, assignment: &Assignment) -> Run {
        self.last_number += 1;
        let class = assignment.class.name.clone();
        if let Some(entry) =
            self.entries.get_mut(&class).filter(|entry| entry.assignment == assignment.number)
        {
            entry.run = Some(self.last_number);
        }
        Run { class, number: self.last_number }
    }

    /// Takes a connector's report. Returns `true` if it tells anything new.
    pub(super) fn handle_report(&mut self, now: Moment, run: &Run, report: ClassReport) -> bool {
        let Some(entry) = self.entries.get_mut(&run.class).filter(|it| it.run == Some(run.number)) else {
            return false;
        };
        let is_new = entry.take(now, report, self.in_use.get(&run.class));
        self.has_news |= is_new;
        is_new
    }

    /// Notes that a connector has ended: by a `failure`, or because it was stopped.
    pub(super) fn handle_end(&mut self, now: Moment, run: &Run, failure: Option<String>) {
        if let Some(entry) = self.entries.get_mut(&run.class).filter(|it| it.run == Some(run.number)) {
            entry.end(now, failure);
            self.has_news = true;
        }
    }

    /// Sets the sources that are listed before all others. Returns `true` if they have changed.
    pub(super) fn set_in_use(&mut self, in_use: InUse) -> bool {
        let is_new = self.in_use != in_use;
        self.in_use = in_use;
        self.has_news |= is_new;
        is_new
    }

    pub(super) fn has_any_in_use(&self) -> bool {
        !self.in_use.is_empty()
    }

    /// Returns the fact, if it has changed and may be published now.
    pub(super) fn poll_fact(&mut self, now: BootTime) -> Option<NodeSources> {
        for entry in self.entries.values_mut() {
            self.has_news |= entry.forget_gone(now);
        }
        let rate = self.rate();
        if !self.has_news || !self.publications.holds(now, rate, 1) {
            return None;
        }
        self.has_news = false;
        let fact = fitting::fact_of(&self.entries, &self.in_use, &self.published);
        if fact == self.published {
            return None;
        }
        self.publications.take(now, rate, 1);
        self.published = fact.clone();
        Some(fact)
    }

    /// Returns the time of the next `poll_fact`; `None` at rest.
    pub(super) fn next_due(&self, now: BootTime) -> Option<BootTime> {
        let publication = self.has_news.then(|| now + self.publications.wait_for(now, self.rate(), 1));
        self.entries.values().filter_map(Entry::next_forgetting).chain(publication).min()
    }

    /// Returns the events since the last call.
    pub(super) fn take_notes(&mut self) -> Vec<NewEvent> {
        self.entries.values_mut().flat_map(|entry| entry.notes.take()).collect()
    }

    /// Returns the number of failures of each class's connector.
    pub(super) fn failures(&self) -> impl Iterator<Item = (&String, u64)> {
        self.entries.iter().map(|(name, entry)| (name, entry.failures))
    }

    /// A reader must hear of a flapping source well within the settling time, or it takes the source for steady.
    fn rate(&self) -> Rate {
        let settle = self.entries.values().map(|entry| entry.choice.class.settle).min().unwrap_or_default();
        Rate::every(Micros(settle.0 / 3).clamp(INTERVALS.0, INTERVALS.1), BURST)
    }
}
