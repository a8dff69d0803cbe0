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
use futures::future::join_all;

use super::memory::Memory;
use super::scalers::Scalers;

/// Name of the folder in the state folder.
const FOLDER: &str = "scaling";
/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: u64 = HISTORY_BYTES_MAX as u64 + (64 << 10);
/// Maximum number of files. The oldest make room.
const FILES_MAX: usize = 2_048;
/// Age at which a file is removed, when a new one is made. Its service is gone by then, or has another signal.
const FILE_AGE_MAX: Duration = Duration::from_secs(14 * 86_400);

pub(super) fn child(member: &Arc<Member>) -> ChildSpec {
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
            stop.run_until_cancelled(keep).await;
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
            remove_old(&folder)?;
        }
        Ok(atomic_file::replace(&path, &memory.to_bytes(), atomic_file::PRIVATE, Durability::Synced)?)
    };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
        warn(member, format!("the history of a scaler was not written: {error}"));
    }
}

fn remove_old(folder: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        files.push((entry.metadata()?.modified()?.elapsed().unwrap_or_default(), entry.path()));
    }
    files.sort();
    let kept = files.partition_point(|(age, _)| *age < FILE_AGE_MAX).min(FILES_MAX - 1);
    files[kept..].iter().try_for_each(|(_, path)| std::fs::remove_file(path))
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
