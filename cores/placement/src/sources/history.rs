//! The time since which a reader has seen each source of one class in its present state.

use std::collections::BTreeMap;

use codeco_protocol::ids::NodeId;
use codeco_protocol::sources::{ClassReport, NODE_SOURCES_MAX, Reach, Source, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros};

use super::listing::{Listing, Scope, SourcesByNode};

/// The time beyond `settle` for which a source is remembered once nobody lists it.
const UNLISTED_KEPT_FOR: Micros = Micros::from_secs(600);

/// One source within one scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    /// The node that lists it, and its position in that node's report; `None` if it is only remembered.
    listed_at: Option<(NodeId, usize)>,
    pub(super) state: SourceState,
    since_ms: u64,
    pub(super) seen_since: BootTime,
    /// The time since which it has had its present attributes.
    pub(super) described_since: BootTime,
    /// True if the last state that was known is `Fresh`.
    was_fresh: bool,
    /// The time at which it became stale or gone, if the reader had seen it fresh.
    pub(super) lost_at: Option<BootTime>,
}

impl Entry {
    fn first(now: BootTime) -> Self {
        Self {
            listed_at: None,
            state: SourceState::Unknown,
            since_ms: 0,
            seen_since: now,
            described_since: now,
            was_fresh: false,
            lost_at: None,
        }
    }

    fn observe(&mut self, now: BootTime, state: SourceState, since_ms: u64) {
        if (self.state, self.since_ms) == (state, since_ms) {
            return;
        }
        self.state = state;
        self.since_ms = since_ms;
        self.seen_since = now;
        match state {
            SourceState::Unknown => {}
            SourceState::Fresh => {
                self.was_fresh = true;
                self.lost_at = None;
            }
            SourceState::Stale | SourceState::Gone => {
                if std::mem::take(&mut self.was_fresh) {
                    self.lost_at = Some(now);
                }
            }
        }
    }

    /// Returns the source in the facts from which this entry was made.
    pub(super) fn source<'a>(&self, nodes: &'a SourcesByNode, class: &str) -> Option<&'a Source> {
        let (watcher, index) = self.listed_at?;
        nodes.get(&watcher)?.classes.get(class)?.sources.get(index)
    }
}

/// The sources of one class within one scope.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct History {
    pub(super) entries: BTreeMap<String, Entry>,
    /// The time since which the node's list has been whole, so that a source without an entry is gone from there.
    pub(super) whole_since: Option<BootTime>,
}

/// The histories of one class.
pub(super) type Histories = BTreeMap<Scope, History>;

impl History {
    /// Begins the history that follows this one. No source counts as listed yet.
    pub(super) fn next(&self, now: BootTime, report: &ClassReport) -> Self {
        let is_whole =
            report.reach() == Reach::Node && report.watch() == WatchState::Watching && report.left_out == 0;
        let whole_since = is_whole.then(|| self.whole_since.unwrap_or(now));
        Self { entries: BTreeMap::new(), whole_since }
    }

    /// Adds a listed source. `earlier` is its entry so far, and `earlier_source` what was listed then.
    pub(super) fn list(
        &mut self,
        now: BootTime,
        listing: &Listing<'_>,
        earlier: Option<&Entry>,
        earlier_source: Option<&Source>,
    ) {
        let mut entry = earlier.copied().unwrap_or_else(|| Entry::first(now));
        entry.listed_at = Some((listing.watcher, listing.index));
        entry.observe(now, listing.state(), listing.source.since_ms);
        if earlier_source.is_none_or(|source| source.attributes != listing.source.attributes) {
            entry.described_since = now;
        }
        self.entries.insert(listing.source.id.clone(), entry);
    }

    /// Keeps the sources of `earlier` that are no longer listed, for as long as their times matter.
    pub(super) fn remember(&mut self, now: BootTime, earlier: &Self, settle: Micros) {
        let state = if self.whole_since.is_some() { SourceState::Gone } else { SourceState::Unknown };
        let mut room = NODE_SOURCES_MAX;
        for (id, entry) in &earlier.entries {
            if self.entries.contains_key(id) {
                continue;
            }
            let mut entry = Entry { listed_at: None, ..*entry };
            // A source that was listed as gone has been so since then.
            if entry.state != state {
                entry.observe(now, state, 0);
            }
            if now.since(entry.seen_since) > settle.saturating_add(UNLISTED_KEPT_FOR) {
                continue;
            }
            if room == 0 {
                // Without its entry it would count as gone for longer than it is.
                self.whole_since = self.whole_since.map(|since| since.max(entry.seen_since));
                continue;
            }
            room -= 1;
            self.entries.insert(id.clone(), entry);
        }
    }
}
