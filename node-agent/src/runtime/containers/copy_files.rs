//! The files that the copies of a node have in the agent's state, from their start until they have ended for good.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use codeco_fabric::clock::boot_now;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use tokio::sync::Mutex;

use crate::guard::sandbox::{CopyFiles, Sandbox};
use crate::replica::{ReplicaPhase, RunningReplica};

/// Time in which a copy that has got its files reaches the guard.
const START_TIME_MAX: Micros = Micros::from_secs(30);

#[derive(Debug)]
pub(super) struct AllCopyFiles {
    state: PathBuf,
    /// The time at which this agent has last written those of each copy.
    written_at: Mutex<BTreeMap<CopyFiles, Option<BootTime>>>,
}

impl AllCopyFiles {
    /// Finds the files that earlier agents have left.
    pub(super) fn open(state: &Path) -> Self {
        let found = CopyFiles::all(state).into_iter().map(|files| (files, None));
        Self { state: state.to_owned(), written_at: Mutex::new(found.collect()) }
    }

    pub(super) async fn write(&self, replica: &ReplicaId, token: Token, sandbox: Sandbox) -> io::Result<()> {
        let files = CopyFiles::of(&self.state, replica, token);
        let mut written_at = self.written_at.lock().await;
        written_at.insert(files.clone(), Some(boot_now()));
        tokio::task::spawn_blocking(move || files.write(&sandbox)).await?
    }

    /// Removes the files of a copy of which no process is left.
    pub(super) async fn remove(&self, replica: &ReplicaId, token: Token) {
        let stopped = CopyFiles::of(&self.state, replica, token);
        self.remove_if(|files, _| *files == stopped).await;
    }

    /// Removes the files of the copies that are missing in a listing that was asked for at `asked_at`, or that
    /// have finished or failed.
    pub(super) async fn keep_only(&self, listed: &[RunningReplica], asked_at: BootTime) {
        let of_copy =
            |copy: &RunningReplica| CopyFiles::of(&self.state, &copy.workload.replica, copy.workload.token);
        let may_run = |copy: &&RunningReplica| {
            !matches!(copy.phase, ReplicaPhase::Finished | ReplicaPhase::Failed { .. })
        };
        let kept: BTreeSet<CopyFiles> = listed.iter().filter(may_run).map(of_copy).collect();
        self.remove_if(|files, at| {
            !kept.contains(files) && at.is_none_or(|at| at + START_TIME_MAX < asked_at)
        })
        .await;
    }

    async fn remove_if(&self, is_over: impl Fn(&CopyFiles, Option<BootTime>) -> bool) {
        let mut written_at = self.written_at.lock().await;
        let over: Vec<CopyFiles> =
            written_at.extract_if(.., |files, at| is_over(files, *at)).map(|(files, _)| files).collect();
        if over.is_empty() {
            return;
        }
        let set_aside =
            tokio::task::spawn_blocking(move || over.iter().filter_map(CopyFiles::set_aside).collect());
        let folders: Vec<PathBuf> = set_aside.await.unwrap_or_default();
        // A container may have written many files, and nothing waits for their removal. The next agent finds the
        // folders that stay.
        drop(tokio::task::spawn_blocking(move || {
            for folder in folders {
                if let Err(error) = std::fs::remove_dir_all(&folder) {
                    tracing::warn!(folder = %folder.display(), %error, "a container's files cannot be removed");
                }
            }
        }));
    }
}
