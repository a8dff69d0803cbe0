//! The sources of copies. A copy starts once its node has found them, and is restarted under its token when one of
//! them has a new path or address. Whether it moves to another source is for its lead to decide.

mod lookup;

use std::collections::BTreeMap;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::mdm::sources::OwnSources;
use codeco_fabric::clock::boot_now;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_membership::{Liveness, View};
use codeco_placement::ledger::RuntimeFact;
use codeco_protocol::api::EventType;
use codeco_protocol::extension::numbers;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::sources::{GivenSources, NodeSources};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{Workload, WorkloadSpec};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{RETRY, Workloads};
use crate::replica::{ReplicaPhase, RuntimeEventKind, StartError, StopError, Unavailable};
use lookup::{Change, DeviceAccess, Known, Lookup, Preferred, is_shared};

/// Interval at which a waiting start looks if its copy is still wanted. A stop does not wait for that.
const RECHECK: Duration = Duration::from_secs(5);
/// Longest wait for a source that is only preferred. It spares the copy a restart after the node's first scan.
const PREFERRED_WAIT_MAX: Micros = Micros::from_secs(3);
/// Pause after a lookup. In a large fleet, changes follow each other without a break.
const LOOKUP_PAUSE: Duration = Duration::from_millis(250);

/// The copies that run with sources.
#[derive(Debug)]
pub(super) struct Followed {
    /// The folder of the node's device files.
    dev_root: PathBuf,
    copies: Mutex<BTreeMap<ReplicaId, FollowedCopy>>,
    /// Notified when a copy has been added.
    added: Notify,
}

#[derive(Debug, Clone)]
struct FollowedCopy {
    token: Token,
    /// Its sources as it was told them; none from the beginning of a restart until the next start.
    given: GivenSources,
    access: DeviceAccess,
    /// The time of its last restart for a source.
    restarted_at: Option<BootTime>,
}

impl Followed {
    pub(super) fn new(dev_root: PathBuf) -> Self {
        Self { dev_root, copies: Mutex::default(), added: Notify::new() }
    }

    pub(super) fn remove(&self, replica: &ReplicaId, token: Token) {
        let mut copies = self.copies.lock();
        if copies.get(replica).is_some_and(|copy| copy.token == token) {
            copies.remove(replica);
        }
    }

    /// Returns `true` if the copy has been stopped for a source. The restart reports that stop by itself.
    pub(super) fn was_restarted(&self, replica: &ReplicaId, token: Token) -> bool {
        self.copies.lock().get(replica).is_some_and(|copy| copy.token == token && copy.restarted_at.is_some())
    }
}

/// Returns the inode of a character or block device under `dev_root`, also if `path` is a link to it.
fn device_inode(dev_root: &Path, path: &str) -> Option<u64> {
    let file = Path::new(path).canonicalize().ok()?;
    let metadata = file.metadata().ok()?;
    let is_device = metadata.file_type().is_char_device() || metadata.file_type().is_block_device();
    (is_device && file.starts_with(dev_root.canonicalize().ok()?)).then(|| metadata.ino())
}

impl Workloads {
    /// Calls `read` with what this node knows of the sources of `classes`.
    fn with_known<T>(&self, classes: &[String], read: impl FnOnce(&Known<'_>) -> T) -> T {
        let own = OwnSources::of(&self.member).get();
        let peers = if self.asks_peers(classes) { self.sources_of_peers() } else { Vec::new() };
        let inode_of = |path: &str| device_inode(&self.followed.dev_root, path);
        read(&Known { classes: &self.member.classes().get(), own: &own, peers: &peers, inode_of: &inode_of })
    }

    fn asks_peers(&self, classes: &[String]) -> bool {
        let own = OwnSources::of(&self.member).get();
        classes.iter().filter_map(|class| own.classes.get(class)).any(is_shared)
    }

    fn sources_of_peers(&self) -> Vec<NodeSources> {
        let state = &self.member.shared_state;
        let is_live_peer = |view: &&View| {
            view.identity.cluster() == state.own.cluster()
                && matches!(state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
        };
        state.with_views(|views| views.iter().filter(is_live_peer).filter_map(View::sources).collect())
    }

    fn look_up(&self, spec: &WorkloadSpec, preferred: Preferred) -> Lookup {
        let classes: Vec<String> = spec.needs().into_iter().map(|need| need.class).collect();
        self.with_known(&classes, |known| known.look_up(spec, preferred))
    }

    /// Waits until this node has found the sources of a copy, or the copy is refused or no longer wanted. It holds
    /// neither the copy's gate nor a permit meanwhile.
    pub(super) async fn await_sources(&self, workload: &Workload) {
        if workload.spec.needs().is_empty() {
            return;
        }
        let mut own = OwnSources::of(&self.member).subscribe();
        let mut fleet = self.member.shared_state.subscribe_fleet_changes();
        let patient_until = boot_now() + PREFERRED_WAIT_MAX;
        let mut shown = None;
        while let Some(gate) = self.wanted.gate_of(&workload.replica, workload.token) {
            let (preferred, recheck) = match patient_until.since(boot_now()) {
                Micros::ZERO => (Preferred::LeftOut, RECHECK),
                left => (Preferred::Awaited, left.to_duration()),
            };
            let message = match self.look_up(&workload.spec, preferred) {
                Lookup::Waits(message) => Some(message),
                Lookup::Found(_) | Lookup::Refused(_) => None,
            };
            if message != shown {
                // The gate keeps a stop from forgetting the copy's status in between.
                let _start_lock = gate.lock().await;
                self.show_wait(workload, message.clone());
                shown = message;
            }
            if shown.is_none() {
                return;
            }
            tokio::time::sleep(LOOKUP_PAUSE).await;
            tokio::select! {
                _ = own.changed() => {}
                _ = fleet.changed() => {}
                () = tokio::time::sleep(recheck) => {}
            }
        }
    }

    /// Starts a copy at the runtime, with its sources. The caller holds the copy's gate.
    pub(super) async fn start_with_sources(&self, mut workload: Workload) -> Result<(), StartError> {
        // Only this node says which files a copy may open.
        workload.spec.extensions.remove(numbers::GIVEN_SOURCES);
        if workload.spec.needs().is_empty() {
            return self.runtime.start(workload).await;
        }
        let (replica, token) = (workload.replica.clone(), workload.token);
        // An order to start may be repeated. A copy that runs keeps what it was told, and must not be reported as
        // refused.
        let listed = self.runtime.list().await?.into_iter();
        let mut same = listed.filter(|run| run.workload.replica == replica && run.workload.token == token);
        if let Some(run) = same.next().filter(|run| run.phase != ReplicaPhase::LeaseExpired) {
            workload.spec = run.workload.spec;
        } else {
            let refused =
                |reason: String| StartError::Rejected { replica: replica.clone(), reason: reason.into() };
            match self.look_up(&workload.spec, Preferred::LeftOut) {
                Lookup::Found(given) => {
                    workload.spec.extensions.set(&given).map_err(|error| refused(error.to_string()))?;
                }
                Lookup::Waits(message) => return Err(Unavailable::new(message).into()),
                Lookup::Refused(reason) => return Err(refused(reason)),
            }
        }
        self.runtime.start(workload.clone()).await?;
        self.follow(&workload);
        Ok(())
    }

    /// Begins to follow the sources of a copy, whose specification is the one that its runtime has.
    pub(super) fn follow(&self, workload: &Workload) {
        let given = workload.spec.given_sources();
        if given.list.is_empty() {
            return;
        }
        let access = if self.runtime.runs_images() {
            DeviceAccess::Number
        } else if self.runtime.mounts_devices(&workload.spec) {
            DeviceAccess::File
        } else {
            DeviceAccess::Path
        };
        let mut copies = self.followed.copies.lock();
        let earlier = copies.get(&workload.replica).filter(|copy| copy.token == workload.token);
        let restarted_at = earlier.and_then(|copy| copy.restarted_at);
        copies.insert(
            workload.replica.clone(),
            FollowedCopy { token: workload.token, given, access, restarted_at },
        );
        self.followed.added.notify_one();
    }

    /// Returns the actor `source-paths`, which restarts a copy whose source has a new path or address.
    pub(in crate::agent) fn source_paths_child(self: &Arc<Self>) -> ChildSpec {
        let workloads = Arc::clone(self);
        loop_child("source-paths", move || Arc::clone(&workloads).follow_sources())
    }

    async fn follow_sources(self: Arc<Self>) {
        let mut own = OwnSources::of(&self.member).subscribe();
        let mut fleet = self.member.shared_state.subscribe_fleet_changes();
        loop {
            let copies = self.followed.copies.lock().clone();
            let sources = copies.values().flat_map(|copy| &copy.given.list);
            let classes: Vec<String> = sources.map(|source| source.class.clone()).collect();
            let due = self.restart_changed(&copies, &classes);
            if !copies.is_empty() {
                tokio::time::sleep(LOOKUP_PAUSE).await;
            }
            let pause = due.map_or(Duration::MAX, |due| due.since(boot_now()).to_duration());
            tokio::select! {
                () = self.followed.added.notified() => {}
                _ = own.changed(), if !copies.is_empty() => {}
                _ = fleet.changed(), if self.asks_peers(&classes) => {}
                () = tokio::time::sleep(pause), if due.is_some() => {}
            }
        }
    }

    /// Begins to restart each copy whose source has changed, but only once within the class's settling time, since
    /// a loose cable gives a device a new path each time. Returns the time at which the next may be restarted.
    fn restart_changed(
        self: &Arc<Self>,
        copies: &BTreeMap<ReplicaId, FollowedCopy>,
        classes: &[String],
    ) -> Option<BootTime> {
        let changes: Vec<Option<Change>> = self.with_known(classes, |known| {
            copies.values().map(|copy| known.change_of(&copy.given, copy.access)).collect()
        });
        let now = boot_now();
        let mut later = Vec::new();
        for ((replica, copy), change) in copies.iter().zip(changes) {
            let Some(Change { message, settle }) = change else { continue };
            if let Some(due) = copy.restarted_at.map(|at| at + settle).filter(|due| *due > now) {
                later.push(due);
                continue;
            }
            let mut present = self.followed.copies.lock();
            // The copy may have been started again since the lookup.
            let is_same = |it: &&mut FollowedCopy| it.token == copy.token && it.given == copy.given;
            let Some(present) = present.get_mut(replica).filter(is_same) else { continue };
            present.restarted_at = Some(now);
            let given = std::mem::take(&mut present.given);
            self.tasks.spawn(Arc::clone(self).restart(replica.clone(), copy.token, given, message));
        }
        later.into_iter().min()
    }

    /// Stops a copy that runs with `given`, and has the ledger start it again.
    async fn restart(
        self: Arc<Self>,
        replica: ReplicaId,
        token: Token,
        given: GivenSources,
        message: String,
    ) {
        // A copy of an earlier life of the agent has no gate.
        let gate = self.wanted.gate_of(&replica, token).unwrap_or_default();
        let _start_lock = gate.lock().await;
        let listed = loop {
            match self.runtime.list().await {
                Ok(listed) => break listed,
                Err(error) => {
                    tracing::warn!(%replica, %error, "not restarted yet; asking until there is an answer");
                }
            }
            tokio::time::sleep(RETRY).await;
        };
        let run = listed.iter().find(|run| run.workload.replica == replica && run.workload.token == token);
        let is_outdated =
            run.is_some_and(|run| !run.phase.is_ended() && run.workload.spec.given_sources() == given);
        if !is_outdated || self.is_stopping(&replica, token) {
            return;
        }
        self.record_event(
            &replica,
            EventType::Normal,
            "SourceChanged",
            format!("restarted, because {message}"),
        );
        loop {
            match self.runtime.stop(&replica, token).await {
                Ok(()) | Err(StopError::Stale { .. }) => break,
                Err(error) => tracing::warn!(%replica, %error, "stop not proven yet; trying again"),
            }
            tokio::time::sleep(RETRY).await;
        }
        self.runs().update(&replica, token, |run| {
            run.probation.on_event(boot_now(), &RuntimeEventKind::Stopped);
            run.pid = None;
            run.restarts += 1;
        });
        // `Fenced` ends no promise, and the ledger starts the copy again if it is still wanted.
        self.report_to_ledger(&replica, token, RuntimeFact::Fenced).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_device_under_the_root_counts_as_one() {
        let folder = tempfile::tempdir().unwrap();
        let (plain, link) = (folder.path().join("plain"), folder.path().join("link"));
        std::fs::write(&plain, "").unwrap();
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        let (plain, link) = (plain.to_str().unwrap(), link.to_str().unwrap());
        assert!(device_inode(Path::new("/dev"), link).is_some());
        for path in [plain, link, "/dev/null", ""] {
            assert_eq!(device_inode(folder.path(), path), None, "{path}");
        }
    }
}
