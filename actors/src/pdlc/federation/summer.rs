//! The actor `summer`: begins a round in each interval. A hub does so for every group. A lead does so for its own,
//! among its neighbours, while no hub sums and it is its turn.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_federation::{ROUND_STEPS, SharedModel, is_summer};
use codeco_protocol::api::EventType;
use codeco_protocol::atomic_file::{self, Durability};
use futures::future::join_all;

use super::peers::{Peers, announce};
use super::rounds::Rounds;
use super::state::{Federation, record_event};
use crate::pdlc::store::read_at_most;

/// Maximum number of groups for which a hub sums. It keeps the models of as many.
const GROUPS_MAX: usize = 64;
/// Maximum size of the file with those models.
const FILE_BYTES_MAX: usize = 1 << 20;

/// Sleeps until the next interval begins on the wall clock, and returns its number.
async fn next_interval(step_ms: u32) -> u64 {
    let length_ms = ROUND_STEPS * u64::from(step_ms.max(1));
    let now = wall_now().0;
    tokio::time::sleep(Duration::from_millis(length_ms - now % length_ms)).await;
    now / length_ms + 1
}

pub(super) fn lead_child(group: String, step_ms: u32, member: &Arc<Member>) -> ChildSpec {
    let member = Arc::clone(member);
    loop_child("summer", move || sum_at_lead(group.clone(), step_ms, Arc::clone(&member)))
}

async fn sum_at_lead(group: String, step_ms: u32, member: Arc<Member>) {
    let federation = Federation::of(&member);
    let mut rounds = Rounds::default();
    loop {
        let interval = next_interval(step_ms).await;
        let peers = Peers::of(&member, step_ms);
        let Some(own) = member.shared_state.own.cluster().filter(|_| member.is_lead() && peers.hub.is_none())
        else {
            *federation.last_round.lock() = None;
            continue;
        };
        let leads = peers.neighbourhood(&member, &group);
        if !is_summer(interval, own, &leads.keys().cloned().collect::<Vec<_>>()) {
            continue;
        }
        let Some(shared) = federation.with_seat(|seat| seat.site.shared().cloned()).await else { continue };
        // The lead's own site gets the result like any other.
        rounds.run(&member, (&group, &leads), step_ms, shared.unwrap_or_else(SharedModel::first)).await;
        *federation.last_round.lock() = Some(rounds.last_end.clone());
    }
}

pub(super) fn hub_child(step_ms: u32, member: &Arc<Member>) -> ChildSpec {
    let member = Arc::clone(member);
    loop_child("summer", move || sum_at_hub(step_ms, Arc::clone(&member)))
}

/// The model of each group, by its name.
type Models = BTreeMap<String, SharedModel>;

async fn sum_at_hub(step_ms: u32, member: Arc<Member>) {
    let path = member.state.join("federation");
    let mut models = load(&path, step_ms).unwrap_or_else(|why| {
        let message = format!("the rounds start anew, because {} cannot be used: {why}", path.display());
        record_event(&member, EventType::Warning, "CheckpointRefused", message);
        Models::new()
    });
    let mut rounds: BTreeMap<String, Rounds> = BTreeMap::new();
    let mut left_out = 0;
    loop {
        announce(&member, "", step_ms, 0, activity(&rounds, left_out));
        next_interval(step_ms).await;
        let all = Peers::of(&member, step_ms).groups;
        left_out = all.len().saturating_sub(GROUPS_MAX);
        let groups: BTreeMap<_, _> = all.into_iter().take(GROUPS_MAX).collect();
        rounds =
            groups.keys().map(|group| (group.clone(), rounds.remove(group).unwrap_or_default())).collect();
        let mut running = Vec::new();
        for ((group, leads), rounds) in groups.iter().zip(rounds.values_mut()) {
            let model = models.get(group).cloned().unwrap_or_else(SharedModel::first);
            running.push(rounds.run(&member, (group, leads), step_ms, model));
        }
        let results = join_all(running).await;
        if results.iter().all(Option::is_none) {
            continue;
        }
        models.extend(groups.keys().cloned().zip(results).filter_map(|(group, model)| Some((group, model?))));
        if models.len() > GROUPS_MAX {
            models.retain(|group, _| groups.contains_key(group));
        }
        // Blocking is acceptable: a write to the page cache is short.
        if let Err(error) = save(&path, step_ms, &models) {
            tracing::warn!(%error, "the models of the groups are not saved");
        }
    }
}

fn activity(rounds: &BTreeMap<String, Rounds>, left_out: usize) -> String {
    if rounds.is_empty() {
        return "sums for sites that federate: none is connected".to_owned();
    }
    let beyond = (left_out > 0).then(|| format!("{left_out} groups beyond {GROUPS_MAX} get no rounds"));
    let ends = rounds.iter().map(|(group, rounds)| format!("sums for group {group}: {}", rounds.last_end));
    beyond.into_iter().chain(ends).collect::<Vec<_>>().join("; ")
}

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<FILE_BYTES_MAX>()
}

fn save(path: &Path, step_ms: u32, models: &Models) -> Result<(), String> {
    let bytes = bincode::encode_to_vec((step_ms, models), config()).map_err(|error| error.to_string())?;
    atomic_file::replace(path, &bytes, atomic_file::ORDINARY, Durability::Unsynced)
        .map_err(|error| error.to_string())
}

/// Sites decline invalid weights, so those would stop the rounds of their group for ever.
fn load(path: &Path, step_ms: u32) -> Result<Models, String> {
    let bytes = match read_at_most(path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Models::new()),
        read => read.map_err(|error| error.to_string())?,
    };
    let ((saved_step_ms, models), _): ((u32, Models), _) =
        bincode::decode_from_slice(&bytes, config()).map_err(|error| error.to_string())?;
    if saved_step_ms != step_ms {
        return Err(format!("it has steps of {saved_step_ms} ms"));
    }
    if models.values().any(|model| model.forecaster().is_none()) {
        return Err("it has invalid weights".to_owned());
    }
    Ok(models)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn models_of_groups_are_read_back_unless_invalid_or_of_another_step() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("federation");
        assert_eq!(load(&path, 600), Ok(Models::new()));
        let mut model = SharedModel::first();
        save(&path, 600, &[("fleet".to_owned(), model.clone())].into()).unwrap();
        assert_eq!(load(&path, 600).unwrap()["fleet"], model);
        assert_eq!(load(&path, 1_200).unwrap_err(), "it has steps of 600 ms");
        model.weights[0] = f32::NAN;
        save(&path, 600, &[("fleet".to_owned(), model)].into()).unwrap();
        assert_eq!(load(&path, 600).unwrap_err(), "it has invalid weights");
    }
}
