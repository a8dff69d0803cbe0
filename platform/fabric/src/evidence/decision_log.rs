//! The bounded log of a member's placement decisions.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bincode::{Decode, Encode};
use codeco_placement::ranking::decision::Decision;
use codeco_protocol::api::{Candidate, DecisionLevel, DecisionView, ReplicaView};
use codeco_protocol::ids::{AppName, ClusterName, DecisionId, Namespace};
use codeco_protocol::wire::{self, WireMessage};
use parking_lot::Mutex;

use super::decisions::decision_view;
use super::ring::RingFile;
use crate::traces::TraceId;

/// Number of decisions that stay in memory.
const DECISIONS_MAX: usize = 2_000;
/// Age up to which further ones stay, so that the nodes can fetch all of a burst, and the bound for that.
const FRESH_MS: u64 = 15_000;
const FRESH_DECISIONS_MAX: usize = 20_000;
/// Bytes of one segment on disk.
const SEGMENT_BYTES: u64 = 4 << 20;

/// The candidates of a decision. They are most of its memory, and take a third when encoded.
#[derive(Encode, Decode)]
struct Candidates(Vec<Candidate>);

impl WireMessage for Candidates {
    // The encoded form never leaves the process.
    const KIND: u16 = 37;
    const MAX_LEN: usize = wire::MESSAGE_LEN_MAX;
    codeco_protocol::codec!();
}

/// A decision in memory.
#[derive(Debug)]
struct Entry {
    /// The decision; without its candidates if those are encoded.
    view: DecisionView,
    candidates: Option<Box<[u8]>>,
}

impl Entry {
    fn pack(mut view: DecisionView) -> Self {
        let all = Candidates(std::mem::take(&mut view.candidates));
        let candidates = wire::encode(&all).ok().map(|bytes| bytes[..].into());
        if candidates.is_none() {
            view.candidates = all.0;
        }
        Self { view, candidates }
    }

    fn unpack(&self) -> DecisionView {
        match self.candidates.as_deref().map(wire::decode) {
            Some(Ok(Candidates(candidates))) => DecisionView { candidates, ..self.view.clone() },
            _ => self.view.clone(),
        }
    }
}

/// Drops the oldest decisions beyond the bounds.
fn trim(entries: &mut VecDeque<Entry>) {
    while let Some((oldest, newest)) = entries.front().zip(entries.back()) {
        let is_fresh = newest.view.at.0.abs_diff(oldest.view.at.0) < FRESH_MS;
        if entries.len() <= if is_fresh { FRESH_DECISIONS_MAX } else { DECISIONS_MAX } {
            return;
        }
        entries.pop_front();
    }
}

/// The decisions of one member. Cheap to clone.
#[derive(Debug, Clone)]
pub struct DecisionLog {
    // The decisions in memory, oldest first, and their file.
    inner: Arc<Mutex<(VecDeque<Entry>, RingFile)>>,
    /// True if the member exports traces, so that their ids lead somewhere.
    names_traces: Arc<AtomicBool>,
}

impl DecisionLog {
    /// Opens the log kept at `path`.
    #[must_use]
    pub fn open(path: &Path) -> Self {
        let (file, old) = RingFile::open::<DecisionView>(path, SEGMENT_BYTES);
        let skip = old.len().saturating_sub(DECISIONS_MAX);
        Self {
            inner: Arc::new(Mutex::new((old.into_iter().skip(skip).map(Entry::pack).collect(), file))),
            names_traces: Arc::default(),
        }
    }

    /// Gives later decisions the ids of their traces.
    pub(crate) fn name_traces(&self) {
        self.names_traces.store(true, Ordering::Relaxed);
    }

    /// Appends a decision to the log and returns its id.
    pub fn append(&self, decision: &Decision) -> DecisionId {
        let mut view = decision_view(decision);
        if self.names_traces.load(Ordering::Relaxed) {
            view.trace = decision.token.map(|token| TraceId::of_copy(&decision.replica, token).to_string());
        }
        let id = view.id;
        let mut inner = self.inner.lock();
        inner.1.push(&view);
        inner.0.push_back(Entry::pack(view));
        trim(&mut inner.0);
        id
    }

    /// Gives each row the id of the latest decision about its replica.
    pub fn name_latest(&self, rows: &mut [ReplicaView]) {
        let inner = self.inner.lock();
        // Of equal keys the last one stays, which is the newest.
        let latest: BTreeMap<_, _> = inner
            .0
            .iter()
            .map(|Entry { view, .. }| ((&view.app, &view.namespace, &view.service, view.index), view.id))
            .collect();
        for row in rows {
            row.decision = latest.get(&(&row.app, &row.namespace, &row.service, row.index)).copied();
        }
    }

    /// Returns the clusters that were chosen for applications of this name.
    #[must_use]
    pub fn chosen_clusters(&self, app: &AppName) -> Vec<ClusterName> {
        let inner = self.inner.lock();
        let about = inner
            .0
            .iter()
            .map(|entry| &entry.view)
            .filter(|view| view.app == *app && view.level == DecisionLevel::Cluster);
        about.filter_map(|view| ClusterName::new(view.chosen.clone()?).ok()).collect()
    }

    /// Returns the newest decision that `is_wanted` accepts. That function may not see its candidates.
    #[must_use]
    pub fn latest(&self, is_wanted: &dyn Fn(&DecisionView) -> bool) -> Option<DecisionView> {
        self.inner.lock().0.iter().rev().find(|entry| is_wanted(&entry.view)).map(Entry::unpack)
    }

    /// Decisions, newest first: of one application, or of all.
    #[must_use]
    pub fn list(&self, app: Option<&(Namespace, AppName)>) -> Vec<DecisionView> {
        let inner = self.inner.lock();
        let wanted = |Entry { view, .. }: &&Entry| {
            app.is_none_or(|(ns, name)| view.namespace == *ns && view.app == *name)
        };
        inner.0.iter().rev().filter(wanted).take(DECISIONS_MAX).map(Entry::unpack).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_decision_is_listed_with_all_its_candidates() {
        let part =
            r#"{"name":"load","raw":0.5,"unit":"%","normalized":0.25,"weight":2.0,"contribution":0.5}"#;
        let line = format!(
            r#"{{"id":"{}","at":1,"level":"Cluster","app":"web","namespace":"default",
            "service":"api","index":0,"action":"place","chosen":"a","reason":"new","policy":"p","profile":"Cost",
            "inputs":[],"filters":[],"candidates":[{{"name":"b","filteredBy":"full"}},
            {{"name":"a","total":0.5,"parts":[{part}],"bid":{{"answer":"Yes","total":1.5}}}}]}}"#,
            DecisionId::random()
        );
        let (folder, line) = (tempfile::tempdir().unwrap(), line.replace('\n', ""));
        let path = folder.path().join("decisions.jsonl");
        std::fs::write(&path, &line).unwrap();
        let view: DecisionView = serde_json::from_str(&line).unwrap();
        assert!(Entry::pack(view.clone()).view.candidates.is_empty());
        assert_eq!(DecisionLog::open(&path).list(None), [view]);
    }

    #[test]
    fn burst_stays_up_to_its_own_bound_until_it_is_old() {
        let view = |at: u64| -> DecisionView {
            let view = serde_json::json!({
                "id": DecisionId::random(), "at": at, "level": "Node", "app": "web", "namespace": "default",
                "service": "api", "index": 0, "action": "place", "reason": "new", "policy": "p", "profile": "Cost",
                "inputs": [], "candidates": [],
            });
            serde_json::from_value(view).unwrap()
        };
        let mut entries = std::iter::repeat_n(view(0), FRESH_DECISIONS_MAX + 5).map(Entry::pack).collect();
        trim(&mut entries);
        assert_eq!(entries.len(), FRESH_DECISIONS_MAX);
        entries.push_back(Entry::pack(view(FRESH_MS)));
        trim(&mut entries);
        assert_eq!(entries.len(), DECISIONS_MAX);
    }
}
