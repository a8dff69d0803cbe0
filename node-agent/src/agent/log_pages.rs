//! Answers requests for pages of logs. A cursor begins with the id of its node, because a replica may move while
//! its log is followed.

use codeco_protocol::api::LogSelection;
use codeco_protocol::ids::ReplicaId;

use super::workloads::Workloads;
use crate::runtime::Presence;

const NOTE_MOVED: &str =
    "the replica has moved to another node; its last lines on the former one may be missing";

/// Returns the page that `selection` names. Both are in JSON.
pub(super) async fn answer(
    workloads: &Workloads,
    replica: &ReplicaId,
    selection: &str,
) -> Result<Vec<u8>, String> {
    let mut selection: LogSelection = serde_json::from_str(selection).map_err(|error| error.to_string())?;
    let own = format!("{:x}.", workloads.member.shared_state.own.id.0);
    let has_moved =
        selection.after.as_ref().is_some_and(|cursor| !cursor.is_empty() && !cursor.starts_with(&own));
    selection.after = selection.after.map(|cursor| cursor.strip_prefix(&own).unwrap_or_default().to_owned());
    let mut presence = Presence::Here;
    if selection.previous || selection.container.is_none() {
        let list = workloads.runtime.list().await.map_err(|error| error.to_string())?;
        match list.into_iter().find(|copy| copy.workload.replica == *replica) {
            Some(copy) => {
                let first = copy.workload.spec.containers.into_iter().next();
                selection.container = selection.container.or(first.map(|container| container.name));
            }
            None => presence = Presence::Gone,
        }
    }
    let mut page =
        workloads.runtime.log_page(replica, selection, presence).await.map_err(|e| e.to_string())?;
    page.next.insert_str(0, &own);
    page.notes.extend(has_moved.then(|| NOTE_MOVED.to_owned()));
    serde_json::to_vec(&page).map_err(|error| error.to_string())
}
