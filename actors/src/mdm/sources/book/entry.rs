//! The sources of one class, and the times of their changes.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::passwords::without_passwords;
use codeco_protocol::sources::{
    ATTRIBUTES_MAX, ClassReport, Connector, NODE_SOURCES_MAX, Reach, SOURCE_TEXT_MAX, Source, SourceClass,
    SourceState, WatchState,
};
use codeco_protocol::text::one_line;
use codeco_protocol::units::{BootTime, Micros};

use super::notes::Notes;
use crate::mdm::sources::choice::Choice;
use crate::mdm::sources::moment::Moment;

/// Time for which a source stays listed after its connector has lost it.
pub(super) const GONE_LISTED: Micros = Micros::from_secs(600);
/// Maximum number of sources of a class that are kept, and of gone ones. No more can be published.
const KNOWN_MAX: usize = NODE_SOURCES_MAX;
/// A `since_ms` that would fall back by at most this follows its predecessor instead. So neither a coarse clock nor
/// a small step repeats a value, and a large step leaves no times in the future.
const SMALL_STEP_MS: u64 = 60_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) source: Source,
    /// The connector's own `since_ms`, or zero.
    claimed_ms: u64,
    /// Its last state other than unknown.
    last_known: SourceState,
    /// The time since which its connector no longer lists it.
    lost_at: Option<BootTime>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) choice: Choice,
    /// Number of its assignment; zero before the first.
    pub(super) assignment: u64,
    /// Number of the run that is believed.
    pub(super) run: Option<u64>,
    /// The last report, without its sources.
    pub(super) head: ClassReport,
    pub(super) sources: BTreeMap<String, Known>,
    pub(super) failures: u64,
    pub(super) notes: Notes,
    /// True once a connector has had a result.
    has_seen: bool,
}

impl Entry {
    pub(super) fn new(choice: Choice) -> Self {
        Self {
            notes: Notes::new(&choice.class.name),
            choice,
            assignment: 0,
            run: None,
            head: ClassReport::default(),
            sources: BTreeMap::new(),
            failures: 0,
            has_seen: false,
        }
    }

    pub(super) fn assign(&mut self, now: Moment, number: u64, choice: Choice) {
        self.choice = choice;
        self.assignment = number;
        self.end(now, None);
        let is_shared = matches!(self.choice.class.connector, Connector::Mqtt(_));
        self.head.set_reach(if is_shared { Reach::Cluster } else { Reach::Node });
        if self.choice.awaits_cluster {
            "the labels of the cluster are not known yet".clone_into(&mut self.head.problem);
        }
    }

    pub(super) fn end(&mut self, now: Moment, failure: Option<String>) {
        self.run = None;
        self.failures += u64::from(failure.is_some());
        self.take(now, ClassReport { problem: failure.unwrap_or_default(), ..ClassReport::default() }, None);
    }

    /// Takes a report. Returns `true` if anything has changed.
    pub(super) fn take(
        &mut self,
        now: Moment,
        mut head: ClassReport,
        in_use: Option<&BTreeSet<String>>,
    ) -> bool {
        let listed = std::mem::take(&mut head.sources);
        let sources = if head.watch() == WatchState::Blind {
            head.reach = self.head.reach;
            self.unknown(now)
        } else {
            self.merged(now, listed, &mut head, in_use)
        };
        let class = &self.choice.class;
        head.exclusive = class.exclusive;
        head.stale_after_us = class.stale_after.0;
        head.settle_us = class.settle.0;
        head.problem = presentable(&head.problem);
        if head == self.head && sources == self.sources {
            return false;
        }
        self.note_changes(now.boot, &head, &sources);
        self.head = head;
        self.sources = sources;
        true
    }

    fn unknown(&self, now: Moment) -> BTreeMap<String, Known> {
        let unknown = |(id, known): (&String, &Known)| {
            let source = Source { state: SourceState::Unknown.into(), since_ms: 0, ..known.source.clone() };
            (id.clone(), stamped(now, source, Some(known)))
        };
        self.sources.iter().filter(|(_, known)| known.lost_at.is_none()).map(unknown).collect()
    }

    /// Returns the listed sources, and those that are gone. Adds those that it cannot keep to `head`.
    fn merged(
        &self,
        now: Moment,
        mut listed: Vec<Source>,
        head: &mut ClassReport,
        in_use: Option<&BTreeSet<String>>,
    ) -> BTreeMap<String, Known> {
        let ids: BTreeSet<String> = listed.iter().map(|source| source.id.clone()).collect();
        listed.sort_by_cached_key(|source| {
            let is_used = in_use.is_some_and(|ids| ids.contains(&source.id));
            (!is_used, source.state() == SourceState::Gone, !self.sources.contains_key(&source.id))
        });
        let mut sources = BTreeMap::new();
        for mut source in listed {
            let is_usable = !source.id.is_empty()
                && [&source.id, &source.address, &source.device].into_iter().all(|text| is_plain(text));
            if !is_usable || sources.len() == KNOWN_MAX {
                head.left_out = head.left_out.saturating_add(1);
                if !is_usable {
                    add_problem(
                        head,
                        "a source is left out: its id, address or device is too long or not a single line",
                    );
                }
                continue;
            }
            if !complete(&mut source, &self.choice.class) {
                add_problem(
                    head,
                    "attributes are left out: there are too many, or they are too long or not single lines",
                );
            }
            let earlier = self.sources.get(&source.id);
            sources.entry(source.id.clone()).or_insert_with(|| stamped(now, source, earlier));
        }
        if head.reach() == Reach::Node {
            sources.extend(self.lost(now, &ids));
        }
        sources
    }

    /// Returns the sources that are no longer listed, as gone. The latest are kept.
    fn lost(&self, now: Moment, listed: &BTreeSet<String>) -> Vec<(String, Known)> {
        let gone = |(id, known): (&String, &Known)| {
            let source = Source { state: SourceState::Gone.into(), since_ms: 0, ..known.source.clone() };
            let lost_at = known.lost_at.or(Some(now.boot));
            (id.clone(), Known { lost_at, ..stamped(now, source, Some(known)) })
        };
        let mut lost: Vec<_> =
            self.sources.iter().filter(|(id, _)| !listed.contains(*id)).map(gone).collect();
        lost.sort_by_key(|(_, known)| std::cmp::Reverse(known.lost_at));
        lost.truncate(KNOWN_MAX);
        lost
    }

    fn note_changes(&mut self, now: BootTime, head: &ClassReport, sources: &BTreeMap<String, Known>) {
        self.notes.observe_connector(now, head);
        if head.watch() == WatchState::Blind {
            return;
        }
        // The first result tells what was there all along.
        if !std::mem::replace(&mut self.has_seen, true) {
            return self.notes.add_first_result(now, sources.len());
        }
        for (id, known) in sources {
            let before = self.sources.get(id).map_or(SourceState::Unknown, |earlier| earlier.last_known);
            if before != known.last_known {
                self.notes.add_change(now, &known.source);
            }
        }
    }

    /// Drops the sources that have been gone for long. Returns `true` if there were any.
    pub(super) fn forget_gone(&mut self, now: BootTime) -> bool {
        let before = self.sources.len();
        self.sources.retain(|_, known| known.lost_at.is_none_or(|at| now < at + GONE_LISTED));
        self.sources.len() < before
    }

    pub(super) fn next_forgetting(&self) -> Option<BootTime> {
        self.sources.values().filter_map(|known| known.lost_at).min().map(|at| at + GONE_LISTED)
    }
}

/// Gives a source its `since_ms`, which differs from the earlier one after each change.
fn stamped(now: Moment, mut source: Source, earlier: Option<&Known>) -> Known {
    let claimed_ms = source.since_ms;
    let wanted_ms = if claimed_ms == 0 { now.wall.0 } else { claimed_ms };
    source.since_ms = earlier.map_or(wanted_ms, |earlier| {
        let earlier_ms = earlier.source.since_ms;
        if earlier.source.state == source.state && earlier.claimed_ms == claimed_ms {
            earlier_ms
        } else if earlier_ms.checked_sub(wanted_ms).is_some_and(|step| step <= small_step_ms(&source)) {
            earlier_ms.wrapping_add(1)
        } else {
            wanted_ms
        }
    });
    let last_known = match source.state() {
        SourceState::Unknown => earlier.map_or(SourceState::Unknown, |earlier| earlier.last_known),
        state => state,
    };
    Known { source, claimed_ms, last_known, lost_at: None }
}

/// The time of a stale source is that of its last data, which rightly lies in the past.
fn small_step_ms(source: &Source) -> u64 {
    if source.state() == SourceState::Stale && source.since_ms != 0 { 0 } else { SMALL_STEP_MS }
}

/// Adds the attributes of the class, and hides passwords. Returns `false` if attributes had to be dropped.
fn complete(source: &mut Source, class: &SourceClass) -> bool {
    // The address of a topic has no password, and its `@` or `=` would be taken for one.
    if !matches!(class.connector, Connector::Mqtt(_)) {
        source.address = without_passwords(&source.address);
    }
    let mut is_whole = true;
    for (name, value) in std::mem::replace(&mut source.attributes, class.attributes.clone()) {
        if source.attributes.contains_key(&name) {
            continue;
        }
        if source.attributes.len() < ATTRIBUTES_MAX && is_plain(&name) && is_plain(&value) {
            source.attributes.insert(name, value);
        } else {
            is_whole = false;
        }
    }
    is_whole
}

fn is_plain(text: &str) -> bool {
    text.len() <= SOURCE_TEXT_MAX && !text.contains(char::is_control)
}

fn add_problem(head: &mut ClassReport, problem: &str) {
    if head.problem.is_empty() {
        problem.clone_into(&mut head.problem);
    }
}

/// Returns a problem as one short line without passwords.
fn presentable(problem: &str) -> String {
    let words: Vec<String> =
        problem.split_whitespace().take(SOURCE_TEXT_MAX).map(without_passwords).collect();
    let mut line = one_line(format_args!("{}", words.join(" ")));
    line.truncate(line.floor_char_boundary(SOURCE_TEXT_MAX));
    line
}
