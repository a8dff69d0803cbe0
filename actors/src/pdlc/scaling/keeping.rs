//! The actor `histories`: it keeps the history of each scaler on this node's disk and on those of the voters, one of
//! which is the next lead. A history goes to nobody else.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, server_child};
use codeco_learning::scaling::{HISTORY_BYTES_MAX, STEPS_PER_DAY};
use codeco_protocol::api::EventType;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::MemberId;
use codeco_protocol::scaling::{HistoryName, ScalingRequest};
use futures::future::{join, join_all};

use super::memory::Memory;
use super::scalers::Scalers;
use super::steps::Steps;

/// Name of the folder in the state folder.
const FOLDER: &str = "scaling";
/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: u64 = HISTORY_BYTES_MAX as u64 + (64 << 10);
/// Maximum number of files. The oldest make room.
const FILES_MAX: usize = 2_048;
/// Number of steps without a write after which a file is removed: a history reaches no further back.
const FILE_STEPS_MAX: u64 = 14 * STEPS_PER_DAY;
/// The least such time, so that files in use outlast an election in the fastest time-lapse.
const FILE_AGE_MIN: Duration = Duration::from_secs(60);

pub(super) fn child(member: &Arc<Member>, steps: Steps) -> ChildSpec {
    let age_max = Duration::from_micros(steps.span(FILE_STEPS_MAX).0).max(FILE_AGE_MIN);
    let member = Arc::clone(member);
    server_child("histories", Policy::default(), move |stop| {
        let member = Arc::clone(&member);
        async move {
            let scalers = Scalers::of(&member);
            let keep = async {
                loop {
                    scalers.wants_keeping.notified().await;
                    let names = save_all(&member).await;
                    join_all(voters(&member).await.into_iter().map(|voter| offer(&member, voter, &names)))
                        .await;
                }
            };
            stop.run_until_cancelled(join(keep, expire(&member, age_max))).await;
            save_all(&member).await;
            Ok(())
        }
    })
}

/// Returns the other voters, if this member is one.
async fn voters(member: &Member) -> Vec<MemberId> {
    let Some(elector) = member.shared_state.router.cores().and_then(|cores| cores.elector.clone()) else {
        return Vec::new();
    };
    let mut voters: Vec<MemberId> =
        ask(&elector, |elector, _, _| elector.peers().collect()).await.unwrap_or_default();
    voters.sort_unstable();
    voters.dedup();
    voters
}

pub(super) async fn is_voter(member: &Member, other: MemberId) -> bool {
    voters(member).await.contains(&other)
}

async fn call(member: &Member, to: MemberId, request: ScalingRequest) -> Result<Vec<u8>, String> {
    let link = member.shared_state.link(to).ok_or("it is not connected")?;
    inspect(&link, &InspectRequest::Scaling(request)).await.map_err(|error| error.to_string())
}

/// Has a voter fetch the histories. A request has no room for one, but an answer has.
async fn offer(member: &Member, voter: MemberId, names: &[HistoryName]) {
    for name in names {
        if let Err(why) = call(member, voter, ScalingRequest::Keep(name.clone())).await {
            tracing::debug!(%voter, why, "a voter gets the histories of scalers later");
            return;
        }
        // A peer allows fifty streams a second.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn fetch(member: &Member, from: MemberId, name: HistoryName) -> Option<Memory> {
    Memory::from_bytes(&call(member, from, ScalingRequest::History(name)).await.ok()?)
}

pub(super) async fn fetch_and_keep(
    member: &Arc<Member>,
    lead: MemberId,
    name: HistoryName,
) -> Result<(), String> {
    let offered = fetch(member, lead, name.clone()).await.ok_or("the history was not received")?;
    let own = stored(member, name.clone()).await.and_then(|bytes| Memory::from_bytes(&bytes));
    if own.is_none_or(|own| worth(&offered).0 + 1 >= worth(&own).0) {
        save(member, name, offered).await;
    }
    Ok(())
}

/// Orders histories by their whole days, and then by their ends. So a lead that has begun with none replaces no
/// voter's weeks.
fn worth(memory: &Memory) -> (u64, Option<u64>) {
    (memory.history.steps_known() as u64 / STEPS_PER_DAY, memory.history.last_step())
}

/// Returns the best history that this member or a voter has.
pub(super) async fn recall(member: &Arc<Member>, name: HistoryName) -> Option<Memory> {
    let own = stored(member, name.clone()).await.and_then(|bytes| {
        let memory = Memory::from_bytes(&bytes);
        if memory.is_none() {
            let path = path_of(member, &name);
            warn(member, format!("{} is damaged; the voters or new readings replace it", path.display()));
        }
        memory
    });
    let others =
        join_all(voters(member).await.into_iter().map(|voter| fetch(member, voter, name.clone()))).await;
    let all: Vec<Memory> = others.into_iter().flatten().chain(own).collect();
    let longest = all.iter().map(|memory| worth(memory).0).max()?;
    all.into_iter().filter(|memory| worth(memory).0 + 1 >= longest).max_by_key(|memory| worth(memory).1)
}

fn path_of(member: &Member, name: &HistoryName) -> PathBuf {
    member.state.join(FOLDER).join(format!("{}.{}.{:016x}", name.app, name.service, name.signal))
}

/// Returns the bytes of a history on this node's disk.
pub(super) async fn stored(member: &Member, name: HistoryName) -> Option<Vec<u8>> {
    let path = path_of(member, &name);
    let read = move || {
        let mut bytes = Vec::new();
        std::fs::File::open(path).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    };
    tokio::task::spawn_blocking(read).await.ok()?
}

async fn save_all(member: &Arc<Member>) -> Vec<HistoryName> {
    let scalers = Scalers::of(member);
    let keys: Vec<_> = scalers.tracks.lock().keys().cloned().collect();
    let mut names = Vec::new();
    for key in keys {
        let found = scalers.tracks.lock().get(&key).map(|track| (track.name.clone(), track.memory()));
        let Some((name, memory)) = found else { continue };
        names.push(name.clone());
        save(member, name, memory).await;
    }
    names
}

pub(super) async fn save(member: &Arc<Member>, name: HistoryName, memory: Memory) {
    let path = path_of(member, &name);
    let folder = member.state.join(FOLDER);
    let scalers = Scalers::of(member);
    let write = move || -> io::Result<()> {
        let _only_writer = scalers.files.lock();
        if !path.exists() {
            std::fs::create_dir_all(&folder)?;
            remove_old(&folder, Duration::MAX, FILES_MAX - 1)?;
            scalers.has_new_file.notify_one();
        }
        Ok(atomic_file::replace(&path, &memory.to_bytes(), atomic_file::PRIVATE, Durability::Synced)?)
    };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
        warn(member, format!("the history of a scaler was not written: {error}"));
    }
}

/// Removes each file when it has not been written for `age_max`. It sets no timer while there is none.
///
/// Age decides, because a lead cannot tell a deleted application from one that has left for a drain and will need its
/// history again. It also covers former voters, and those that were off at the time.
async fn expire(member: &Arc<Member>, age_max: Duration) {
    let scalers = Scalers::of(member);
    loop {
        let folder = member.state.join(FOLDER);
        let shared = Arc::clone(&scalers);
        let removal = tokio::task::spawn_blocking(move || {
            let _only_writer = shared.files.lock();
            remove_old(&folder, age_max, FILES_MAX)
        });
        match removal.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(Some(oldest)) => tokio::time::sleep(age_max.saturating_sub(oldest)).await,
            Ok(None) => scalers.has_new_file.notified().await,
            Err(error) => {
                tracing::warn!(%error, "old histories of scalers stay on disk");
                tokio::time::sleep(age_max).await;
            }
        }
    }
}

/// Keeps the newest `count_max` files that are younger than `age_max`. Returns the age of the oldest of those.
fn remove_old(folder: &Path, age_max: Duration, count_max: usize) -> io::Result<Option<Duration>> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        files.push((entry.metadata()?.modified()?.elapsed().unwrap_or_default(), entry.path()));
    }
    files.sort();
    let (kept, old) = files.split_at(files.partition_point(|(age, _)| *age < age_max).min(count_max));
    old.iter().try_for_each(|(_, path)| std::fs::remove_file(path))?;
    Ok(kept.last().map(|(age, _)| *age))
}

fn warn(member: &Member, message: String) {
    let object = member.full_name();
    let reason = "ScalingHistoryLost";
    member.events.record(NewEvent {
        kind: EventType::Warning,
        reason,
        object_kind: "Member",
        object,
        message,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_goes_at_its_age_or_to_make_room_and_the_oldest_that_stays_is_next() {
        const DAY: Duration = Duration::from_secs(86_400);
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join(FOLDER);
        let oldest_days = |count_max| {
            remove_old(&folder, 14 * DAY, count_max).unwrap().map(|age| age.as_secs() / DAY.as_secs())
        };
        assert_eq!(oldest_days(9), None);
        std::fs::create_dir(&folder).unwrap();
        for days in [0, 13, 15] {
            let file = std::fs::File::create(folder.join(days.to_string())).unwrap();
            file.set_modified(file.metadata().unwrap().modified().unwrap() - days * DAY).unwrap();
        }
        let left = || ["0", "13", "15"].map(|name| folder.join(name).exists());
        assert_eq!((oldest_days(9), left()), (Some(13), [true, true, false]));
        assert_eq!((oldest_days(1), left()), (Some(0), [true, false, false]));
    }
}
