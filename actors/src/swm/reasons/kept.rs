//! The decisions that a node keeps: one file for each replica, so they take no memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use codeco_fabric::clock::wall_now;
use codeco_fabric::peers::PlacedCopy;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::api::DecisionView;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::{FactKey, ReplicaFact};
use codeco_protocol::ids::{AppName, Namespace, ReplicaId, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::token::Token;
use codeco_protocol::units::WallTime;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Delay of the work for a copy. It lets the placement end first, and gathers a burst into few requests.
pub(super) const GATHER: Duration = Duration::from_millis(500);
/// Longest further delay while more copies arrive, whose placement needs the same lead.
const BURST_DELAY_MAX: Duration = Duration::from_millis(1_500);
/// Delay before a missing decision is asked for again.
const RETRY: Duration = Duration::from_secs(5);
/// Maximum number of requests for the decisions about one copy.
const FETCHES_MAX: u8 = 3;
/// Maximum number of files for replicas that have left. A job's next run or a changed copy takes the choice of
/// cluster from there, which its home may have forgotten.
const DEPARTED_MAX: usize = 32;

/// Bytes from which a page is full. With the record that fills it, it still fits into an answer.
const PAGE_LEN: usize = 512 << 10;

/// The content of one file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    token: Token,
    pub(super) cluster: Option<DecisionView>,
    pub(super) node: Option<DecisionView>,
}

impl Record {
    pub(super) fn is_whole(&self) -> bool {
        self.cluster.is_some() && self.node.is_some()
    }
}

/// A copy on this node.
#[derive(Debug, Clone)]
pub(super) struct Watched {
    pub(super) copy: PlacedCopy,
    /// Absent for a copy that an earlier life of the agent has started.
    committed_at: Option<WallTime>,
    ready_at: Option<WallTime>,
    pub(super) fetches_left: u8,
    due: Option<Instant>,
}

#[derive(Debug, Default)]
struct State {
    copies: BTreeMap<ReplicaId, Watched>,
    departed: VecDeque<ReplicaId>,
    /// The time at which the work for the newest copy is due.
    newest_due: Option<Instant>,
    /// False until the ledger has shown the copies of its journal.
    has_recovered: bool,
    has_stale_files: bool,
}

/// The decisions about the copies on this node.
#[derive(Debug)]
pub struct KeptReasons {
    folder: PathBuf,
    state: Mutex<State>,
    pub(super) changed: Notify,
    missed: AtomicU32,
}

impl KeptReasons {
    /// Returns those of a member.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get_or_insert_with(|| Self::new(member.state.join("reasons")))
    }

    fn new(folder: PathBuf) -> Self {
        Self { folder, state: Mutex::default(), changed: Notify::new(), missed: AtomicU32::new(0) }
    }

    /// Returns the number of copies whose reason could not be kept.
    #[must_use]
    pub fn metric(&self) -> Metric {
        catalog::NODE_REASONS_MISSED.value(self.missed.load(Ordering::Relaxed).into())
    }

    /// Notes the ledger's changes of copies. The first call has those of its journal.
    pub(in crate::swm) fn observe(&self, updates: &[(FactKey, Option<ReplicaFact>)]) {
        let mut state = self.state.lock();
        if updates.is_empty() && state.has_recovered {
            return;
        }
        for update in updates {
            match update {
                (_, Some(fact)) => state.note_copy(fact),
                (FactKey::Replica(replica), None) => state.note_departure(replica),
                _ => {}
            }
        }
        state.has_stale_files |= !state.has_recovered;
        state.has_recovered = true;
        self.changed.notify_one();
    }

    /// Returns the time of the next work.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let state = self.state.lock();
        let first = state.copies.values().filter_map(|watched| watched.due).min()?;
        Some(state.newest_due.map_or(first, |newest| newest.clamp(first, first + BURST_DELAY_MAX)))
    }

    /// Returns the copies whose work is due, or nearly so. They stay due until [`Self::finish`].
    pub(super) fn due(&self, now: Instant) -> Vec<Watched> {
        let state = self.state.lock();
        state
            .copies
            .values()
            .filter(|it| it.due.is_some_and(|due| due <= now + GATHER / 2))
            .cloned()
            .collect()
    }

    /// Stores the record of a copy, and decides whether it needs another turn.
    pub(super) fn finish(&self, worked_on: &Watched, record: &Record) {
        let is_stored = self.store(&worked_on.copy.replica, record);
        let mut state = self.state.lock();
        let watched = state.copies.get_mut(&worked_on.copy.replica);
        let Some(watched) = watched.filter(|watched| watched.copy == worked_on.copy) else { return };
        let is_last_fetch = watched.fetches_left == 1 || (record.is_whole() && watched.fetches_left > 0);
        if is_last_fetch && (record.node.is_none() || !is_stored) {
            self.missed.fetch_add(1, Ordering::Relaxed);
        }
        watched.fetches_left = if record.is_whole() { 0 } else { watched.fetches_left.saturating_sub(1) };
        let pause = match watched.fetches_left {
            _ if watched.ready_at != worked_on.ready_at => Some(GATHER),
            0 => None,
            _ => Some(RETRY),
        };
        watched.due = pause.map(|pause| Instant::now() + pause);
    }

    fn path_of(&self, replica: &ReplicaId) -> PathBuf {
        self.folder.join(format!("{}-{}-{}.json", replica.app, replica.service, replica.index))
    }

    /// Returns what is stored about a copy. The file of its predecessor gives the choice of cluster, if the mandate
    /// is the same.
    pub(super) fn load(&self, watched: &Watched) -> Record {
        let token = watched.copy.token;
        let bytes = std::fs::read(self.path_of(&watched.copy.replica)).unwrap_or_default();
        let mut record = match serde_json::from_slice::<Record>(&bytes) {
            Ok(stored) if stored.token == token => stored,
            Ok(stored) if (stored.token.epoch, stored.token.mandate) == (token.epoch, token.mandate) => {
                Record { token, cluster: stored.cluster, node: None }
            }
            _ => Record { token, cluster: None, node: None },
        };
        watched.stamp(&mut record);
        record
    }

    /// Returns `false` if the record cannot be written.
    fn store(&self, replica: &ReplicaId, record: &Record) -> bool {
        let path = self.path_of(replica);
        let Ok(bytes) = serde_json::to_vec(record) else { return false };
        if std::fs::read(&path).is_ok_and(|stored| stored == bytes) {
            return true;
        }
        let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder);
        made.is_ok() && atomic_file::replace(&path, &bytes, 0o600, Durability::Unsynced).is_ok()
    }

    /// Removes the files of replicas that left long ago.
    pub(super) fn sweep(&self) {
        let wanted: BTreeSet<PathBuf> = {
            let mut state = self.state.lock();
            if !std::mem::take(&mut state.has_stale_files) {
                return;
            }
            state.copies.keys().chain(&state.departed).map(|replica| self.path_of(replica)).collect()
        };
        let files = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        for path in files.map(|file| file.path()).filter(|path| !wanted.contains(path)) {
            // The next sweep tries again.
            let _ = std::fs::remove_file(path);
        }
    }

    /// Returns the decisions about the next copies of an application, by service and index. Only the last page is empty.
    pub(super) fn page(
        &self,
        namespace: &Namespace,
        app: &AppName,
        after: Option<&(ServiceName, u32)>,
    ) -> Vec<DecisionView> {
        let place = |it: &Watched| (it.copy.replica.service.clone(), it.copy.replica.index);
        let is_wanted = |it: &&Watched| {
            it.copy.namespace == *namespace && it.copy.app == *app && Some(&place(it)) > after
        };
        let mut copies: Vec<Watched> = self.state.lock().copies.values().filter(is_wanted).cloned().collect();
        copies.sort_by_key(place);
        let mut page = Vec::new();
        let mut len = 0;
        for record in copies.iter().map(|watched| self.load(watched)) {
            len += serde_json::to_vec(&record).map_or(0, |bytes| bytes.len());
            page.extend(record.cluster.into_iter().chain(record.node));
            if len >= PAGE_LEN && !page.is_empty() {
                break;
            }
        }
        page
    }

    /// Returns the decisions about the present copies of a namespace, or of one of its applications.
    pub(super) fn list(&self, namespace: &Namespace, app: Option<&AppName>) -> Vec<DecisionView> {
        let is_wanted =
            |it: &&Watched| it.copy.namespace == *namespace && app.is_none_or(|app| it.copy.app == *app);
        let copies: Vec<Watched> = self.state.lock().copies.values().filter(is_wanted).cloned().collect();
        copies
            .iter()
            .map(|watched| self.load(watched))
            .flat_map(|it| it.cluster.into_iter().chain(it.node))
            .collect()
    }
}

impl Watched {
    /// Adds the times that only this node knows.
    pub(super) fn stamp(&self, record: &mut Record) {
        if let Some(decision) = &mut record.node {
            decision.committed_at = decision.committed_at.or(self.committed_at);
            decision.ready_at = decision.ready_at.or(self.ready_at);
        }
    }
}

impl State {
    fn note_copy(&mut self, fact: &ReplicaFact) {
        let due = Instant::now() + GATHER;
        if self.copies.get(&fact.replica).is_none_or(|known| known.copy.token != fact.token) {
            let copy = PlacedCopy {
                namespace: fact.namespace.clone(),
                app: fact.app.clone(),
                replica: fact.replica.clone(),
                token: fact.token,
            };
            let committed_at = self.has_recovered.then(wall_now);
            let watched =
                Watched { copy, committed_at, ready_at: None, fetches_left: FETCHES_MAX, due: Some(due) };
            self.copies.insert(fact.replica.clone(), watched);
            self.newest_due = Some(due);
            self.departed.retain(|replica| *replica != fact.replica);
        }
        if let Some(watched) = self.copies.get_mut(&fact.replica)
            && fact.state.run == RunPhase::Ready
            && watched.committed_at.is_some()
            && watched.ready_at.is_none()
        {
            watched.ready_at = Some(wall_now());
            watched.due.get_or_insert(due);
        }
    }

    fn note_departure(&mut self, replica: &ReplicaId) {
        if self.copies.remove(replica).is_some() {
            self.departed.push_back(replica.clone());
        }
        if self.departed.len() > DEPARTED_MAX {
            self.departed.pop_front();
            self.has_stale_files = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::ReplicaState;
    use codeco_protocol::ids::AppUid;
    use codeco_protocol::messages::HeldPhase;
    use codeco_protocol::token::{Attempt, MandateId};

    use super::super::answering::tests::decision;
    use super::*;

    fn copy(mandate: u64, attempt: u64, run: RunPhase) -> [(FactKey, Option<ReplicaFact>); 1] {
        let replica = ReplicaId { app: AppUid(1), service: "web".parse().unwrap(), index: 0 };
        let fact = ReplicaFact {
            replica: replica.clone(),
            namespace: "default".parse().unwrap(),
            app: "shop".parse().unwrap(),
            generation: 1,
            token: Token { mandate: MandateId(mandate), attempt: Attempt(attempt), ..Token::default() },
            state: ReplicaState { held: HeldPhase::Committed, run, restarts: 0, message: None, pid: None },
            since: WallTime(0),
        };
        [(FactKey::Replica(replica), Some(fact))]
    }

    fn only_due(kept: &KeptReasons) -> Watched {
        kept.due(Instant::now() + RETRY).pop().unwrap()
    }

    /// Returns a node that has started a copy, and has both decisions about it.
    fn with_reason(folder: &std::path::Path) -> KeptReasons {
        let kept = KeptReasons::new(folder.to_owned());
        kept.observe(&[]);
        kept.observe(&copy(1, 1, RunPhase::Ready));
        let watched = only_due(&kept);
        let mut record =
            Record { cluster: Some(decision(1)), node: Some(decision(1)), ..kept.load(&watched) };
        watched.stamp(&mut record);
        kept.finish(&watched, &record);
        kept
    }

    fn listed(kept: &KeptReasons) -> Vec<DecisionView> {
        kept.list(&"default".parse().unwrap(), None)
    }

    #[test]
    fn reason_and_its_times_outlast_a_restart_and_need_no_timer() {
        let folder = tempfile::tempdir().unwrap();
        let kept = with_reason(folder.path());
        assert_eq!(kept.next_due(), None);
        assert!(listed(&kept)[1].ready_at.is_some());
        assert!(kept.list(&"other".parse().unwrap(), None).is_empty());
        let restarted = KeptReasons::new(folder.path().to_owned());
        restarted.observe(&copy(1, 1, RunPhase::Ready));
        restarted.sweep();
        assert_eq!(listed(&restarted), listed(&kept));
    }

    #[test]
    fn next_copy_inherits_the_choice_of_cluster_only_under_the_same_mandate() {
        let folder = tempfile::tempdir().unwrap();
        let kept = with_reason(folder.path());
        kept.observe(&copy(1, 2, RunPhase::Starting));
        assert_eq!(listed(&kept).len(), 1);
        kept.observe(&copy(2, 3, RunPhase::Starting));
        assert!(listed(&kept).is_empty());
    }

    #[test]
    fn missing_reason_is_asked_for_a_few_times_and_then_counted() {
        let folder = tempfile::tempdir().unwrap();
        let kept = KeptReasons::new(folder.path().to_owned());
        kept.observe(&copy(1, 1, RunPhase::Ready));
        for _ in 0..FETCHES_MAX {
            let watched = only_due(&kept);
            assert_eq!(watched.committed_at, None, "an earlier life has started it");
            kept.finish(&watched, &kept.load(&watched));
        }
        assert_eq!((kept.next_due(), kept.missed.load(Ordering::Relaxed)), (None, 1));
    }

    #[test]
    fn file_of_a_copy_that_is_gone_is_removed_at_the_next_start() {
        let folder = tempfile::tempdir().unwrap();
        with_reason(folder.path());
        let restarted = KeptReasons::new(folder.path().to_owned());
        restarted.observe(&[]);
        restarted.sweep();
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn work_waits_for_the_end_of_a_burst_but_not_for_ever() {
        let folder = tempfile::tempdir().unwrap();
        let kept = KeptReasons::new(folder.path().to_owned());
        kept.observe(&copy(1, 1, RunPhase::Starting));
        let first = kept.next_due().unwrap();
        for (later_by, waits) in [(GATHER, GATHER), (RETRY, BURST_DELAY_MAX)] {
            kept.state.lock().newest_due = Some(first + later_by);
            assert_eq!(kept.next_due(), Some(first + waits));
        }
    }
}
