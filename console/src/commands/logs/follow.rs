//! Follows logs, until a job has ended for good or the application is deleted.

use std::time::Duration;

use codeco_hub::fleet::{Filter, ReplicaName};
use codeco_protocol::api::{AppView, JobKind, ReplicaPhase, ReplicaView, codes};

use super::reader::Wish;
use super::{Log, Replicas};
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Number of polls after which new replicas are looked for.
const POLLS_PER_LISTING: u64 = 4;

/// Polls the log of one replica and prints new output.
pub(super) fn one(client: &Client, mut log: Log, session: &mut Session<'_>) -> Result<(), Failure> {
    let replica = log.reader.replica.clone();
    let filter = filter_of(&replica);
    let job = app_of(client, &filter).and_then(|app| app.job_kind(&replica.2));
    let runs_once = job == Some(JobKind::Once);
    // A job with a schedule is on no node before its first run.
    let is_awaited =
        |failure: &Failure| job == Some(JobKind::Scheduled) && failure.class == ExitClass::NotFound;
    loop {
        // The end is looked for before the log is read, so that the last lines are not missed.
        let has_ended = runs_once && has_ended(client, &replica);
        match log.print_next(client, session) {
            Ok(progress) if progress.more => continue,
            Ok(progress) if has_ended && progress.is_empty => return Ok(()),
            Ok(_) => {}
            // Before the first answer, even a transient failure is final.
            Err(failure) if !(log.reader.has_read() || is_awaited(&failure)) || !is_transient(&failure) => {
                return Err(failure);
            }
            Err(_) if has_ended || is_deleted(client, &filter) => return Ok(()),
            Err(failure) => log.warn_once(&failure, session)?,
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Polls the logs of all replicas in turn, also of those that are added meanwhile.
pub(super) fn all(
    client: &Client,
    replicas: &Replicas,
    wish: &Wish,
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    let mut logs: Vec<Log> =
        replicas.list(client, session)?.into_iter().map(|it| Log::prefixed(it, wish.clone())).collect();
    let mut polls = 0;
    loop {
        let mut more = false;
        for log in &mut logs {
            match log.print_next(client, session) {
                Ok(progress) => more |= progress.more,
                // One node that fails must not hide the others.
                Err(failure) if is_transient(&failure) => {
                    log.warn_once(&failure, session)?;
                }
                Err(failure) => return Err(failure),
            }
        }
        if more {
            continue;
        }
        std::thread::sleep(POLL_INTERVAL);
        polls += 1;
        if polls % POLLS_PER_LISTING != 0 {
            continue;
        }
        let Ok((listed, warnings)) = replicas.fetch(client) else { continue };
        for log in logs.extract_if(.., |log| warnings.is_empty() && !listed.contains(&log.reader.replica)) {
            log.finish(session)?;
        }
        if listed.is_empty() && is_deleted(client, &replicas.filter) {
            return Ok(());
        }
        for replica in listed {
            if logs.iter().all(|log| log.reader.replica != replica) {
                // An empty cursor stands for the beginning of the copy.
                let mut wish = wish.clone();
                wish.selection.after = Some(String::new());
                logs.push(Log::prefixed(replica, wish));
            }
        }
    }
}

/// Returns `true` for a temporary failure: the replica is moving between nodes, or a member does not respond.
fn is_transient(failure: &Failure) -> bool {
    matches!(failure.class, ExitClass::NotFound | ExitClass::Unreachable | ExitClass::Timeout)
        || failure.body.code == codes::NODE_UNREACHABLE.as_str()
}

/// Returns `true` if the application is surely gone. A list with warnings may be incomplete.
fn is_deleted(client: &Client, filter: &Filter) -> bool {
    client.list::<AppView>("apps", filter).is_ok_and(|apps| apps.items.is_empty() && apps.warnings.is_empty())
}

/// Returns `true` if the replica has surely finished or failed, and no change is about to run it again.
fn has_ended(client: &Client, replica: &ReplicaName) -> bool {
    let (_, _, service, index) = replica;
    let filter = filter_of(replica);
    let is_current = app_of(client, &filter).is_some_and(|app| app.observed_generation >= app.generation);
    let Ok(replicas) = client.list::<ReplicaView>("replicas", &filter) else { return false };
    // A replica's first row shows its current copy.
    let row = replicas.items.iter().find(|row| row.service == *service && row.index == *index);
    is_current && row.is_some_and(|row| matches!(row.phase, ReplicaPhase::Finished | ReplicaPhase::Failed))
}

fn app_of(client: &Client, filter: &Filter) -> Option<AppView> {
    client.list::<AppView>("apps", filter).ok()?.items.into_iter().next()
}

fn filter_of((namespace, app, ..): &ReplicaName) -> Filter {
    Filter { namespace: Some(namespace.clone()), app: Some(app.clone()), ..Filter::default() }
}
