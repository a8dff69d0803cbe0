//! The health of an application, from the views that `codeco get apps` and `codeco get replicas` show.
//!
//! Every start lacks replicas for a while, so each reason for a lack has a time for which it counts as passing.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_api::feed::AppHealth;
use codeco_placement::home::{App, HomeReplica};
use codeco_protocol::api::{
    AppPhase, AppView, ConditionStatus, ReplicaPhase, ReplicaView, RolloutPhase, SCALING_ACTIVE,
    SOURCES_AVAILABLE, SiteState,
};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::services::SERVICES_REACHABLE;
use codeco_protocol::units::{Micros, WallTime};

use super::states::{AppState, AppTrouble, Dated, Explanation, FailedRun, Impaired, Impairment, Rollback};
use super::wording::counted;
use crate::acm::answers::ASKING_FOR_BIDS;

/// The explanation of an application whose replicas are all ready, but without the sources that they need.
pub(super) const LACKS_A_SOURCE: &str = "it lacks a source";
/// Patience with a replica that has been refused: a cluster that gives one back is followed by the next at once.
pub(in crate::acm) const REFUSED: Micros = Micros::from_secs(2);
/// Patience with a report that is missing, as during an election.
const UNREPORTED: Micros = Micros::from_secs(10);
/// Patience with a round of bids or a reservation, and with a copy whose node names a problem.
const PLACING: Micros = Micros::from_secs(30);
/// Patience with a copy that starts or stops without any problem, which may include pulling an image.
const STARTING: Micros = Micros::from_secs(180);
/// Maximum number of characters of an explanation.
const MESSAGE_CHARS_MAX: usize = 400;
/// Number of earlier generations among which the one that a rollback has restored is sought.
const RESTORED_AMONG: u64 = 32;

/// This member's contact with a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::acm) enum Hearing {
    /// Its lead is heard.
    Led,
    /// Only other nodes are, which is also the first moment of a cut.
    Leaderless,
    Silent,
}

/// The details of an application that its home knows and its view lacks.
#[derive(Debug, Default)]
pub(in crate::acm) struct Lineage {
    keeps_workloads: bool,
    restored: Option<u64>,
    stalled: Option<(ServiceName, u32)>,
    /// The services whose replicas may wait for cleaner electricity.
    may_wait: Vec<ServiceName>,
    /// The jobs whose runs end with a failure.
    pub(super) jobs: Vec<ServiceName>,
    /// The services and generations of the copies that do not run the newest workload.
    pub(super) outdated: BTreeSet<(ServiceName, u64)>,
    /// The replicas that wait for the node with their data.
    pub(super) awaits_data: BTreeSet<(ServiceName, u32)>,
    /// The replicas whose first copy waits for its wave or window.
    pub(super) awaits_wave: BTreeSet<(ServiceName, u32)>,
}

/// Returns `true` if a replica has no copy because its cluster's turn in a rollout has not come.
fn awaits_wave(view: &AppView, service: &ServiceName, replica: &HomeReplica) -> bool {
    let rollout =
        view.rollouts.iter().find(|it| it.service == *service && it.phase != RolloutPhase::Complete);
    let pin = replica.pin.as_ref().filter(|_| replica.mandate.is_none());
    rollout.zip(pin).is_some_and(|(rollout, pin)| {
        let site = rollout.sites.iter().find(|site| site.cluster == pin.cluster);
        site.is_some_and(|site| matches!(site.state, SiteState::Due | SiteState::Closed))
    })
}

fn awaits_data(replica: &HomeReplica) -> bool {
    replica.mandate.as_ref().and_then(|held| held.waits_for.as_ref()).is_some_and(|wait| wait.awaits_data)
}

impl Lineage {
    /// `repeated` is the earlier generation with the same manifest. The application itself names a restored one only
    /// if copies of that still ran.
    pub(in crate::acm) fn of(app: &App, view: &AppView, rows: &[ReplicaView], repeated: Option<u64>) -> Self {
        let replicas = |is_wanted: &dyn Fn(&ServiceName, &HomeReplica) -> bool| {
            let wanted = app.replicas.iter().filter(|((service, _), replica)| is_wanted(service, replica));
            wanted.map(|(key, _)| key.clone()).collect()
        };
        let outdated = |row: &ReplicaView| {
            let service = app.spec.services.iter().find(|service| service.name == row.service)?;
            let generation = row.generation.filter(|generation| match &row.cluster {
                Some(cluster) => !app.is_up_to_date_in(service, cluster, *generation),
                None => !app.is_up_to_date(service, *generation),
            })?;
            Some((row.service.clone(), generation))
        };
        let services = || app.spec.services.iter();
        let changed = || services().filter(|service| service.spec.generation == app.generation);
        let is_restored = |earlier: &u64| changed().all(|service| app.is_up_to_date(service, *earlier));
        let keeps_workloads = changed().next().is_none();
        let mut earlier = (app.generation.saturating_sub(RESTORED_AMONG).max(1)..app.generation).rev();
        Self {
            keeps_workloads,
            restored: if keeps_workloads { None } else { repeated.or_else(|| earlier.find(is_restored)) },
            stalled: services().find_map(|service| Some((service.name.clone(), app.stalled(&service.name)?))),
            may_wait: services()
                .filter(|service| service.spec.start_within().is_some())
                .map(|service| service.name.clone())
                .collect(),
            jobs: services()
                .filter(|service| service.spec.is_job() && service.spec.ends_run_on_failure())
                .map(|service| service.name.clone())
                .collect(),
            outdated: rows.iter().filter_map(outdated).collect(),
            awaits_data: replicas(&|_, replica| awaits_data(replica)),
            awaits_wave: replicas(&|service, replica| awaits_wave(view, service, replica)),
        }
    }

    pub(in crate::acm) fn count_awaiting_wave(&self) -> usize {
        self.awaits_wave.len()
    }

    fn is_outdated(&self, row: &ReplicaView) -> bool {
        row.generation.is_some_and(|generation| self.outdated.contains(&(row.service.clone(), generation)))
    }
}

/// The origin of this member's knowledge of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::acm) enum Source {
    OwnHome,
    /// Another home's answer, which lacks the state of rollouts.
    OtherHome,
    /// A backup, because its home is not heard.
    Backup,
}

/// All that the health depends on besides the views.
pub(in crate::acm) struct Circumstances<'a> {
    pub(in crate::acm) now: WallTime,
    pub(in crate::acm) lineage: &'a Lineage,
    pub(in crate::acm) source: Source,
    pub(in crate::acm) hearing: &'a dyn Fn(&ClusterName) -> Hearing,
    /// The time for which it has lacked replicas without gaining any.
    pub(in crate::acm) waited: Micros,
    pub(in crate::acm) before: Option<&'a AppState>,
}

/// The meaning of a replica that is not ready. The gravest sorts last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    Passing,
    Unheard,
    Unplaced,
    AwaitsData,
    Broken,
}

/// Returns an application's state, and the time after which patience with one of its replicas ends.
pub(in crate::acm) fn judge_app(
    view: &AppView,
    rows: &[ReplicaView],
    circumstances: &Circumstances<'_>,
) -> (AppState, Option<Micros>) {
    let now = circumstances.now;
    let is_deleting = view.phase == AppPhase::Deleting;
    let wanted = view.replicas_wanted.saturating_sub(view.replicas_finished);
    let failed_run = failed_run_of(view, rows, circumstances).filter(|_| !is_deleting);
    let mut lacking =
        if view.replicas_ready < wanted && !is_deleting { lacking_rows(rows) } else { Vec::new() };
    // The failure of a job stands for all that its next runs go through.
    lacking.retain(|row| failed_run.as_ref().is_none_or(|run| run.service != row.service));
    let weighed: Vec<_> = lacking.iter().map(|row| (weigh(view, row, circumstances), *row)).collect();
    let patience = weighed.iter().filter_map(|((_, patience), _)| *patience).min();
    // Of equally grave replicas the first is named.
    let worst = weighed.iter().rev().map(|((lack, _), row)| (*lack, *row)).max_by_key(|(lack, _)| *lack);
    let is_progressing = holds(view, "Progressing");
    let progress = || format!("{} of {} ready", view.replicas_ready, counted(wanted, "replica"));
    let stop = stop_of(view, rows, circumstances.lineage);
    // Only the copies tell of another home's rollout.
    let is_rolling = circumstances.source != Source::OwnHome
        && rows.iter().any(|row| row.ready && circumstances.lineage.is_outdated(row));
    let broken_copy = rows.iter().find(|row| is_rolling && is_broken_new_copy(row, circumstances.lineage));
    // A replica that is not ready has its own reason and patience.
    let sourceless = explain_sources(view).filter(|_| worst.is_none());
    let search = sourceless.as_ref().and_then(|_| search_for_sources(view, circumstances));
    let (health, trouble, explanation) = match worst {
        _ if is_deleting => (AppHealth::Changing, None, Some(plain("it is being deleted".to_owned()))),
        // A stopped rollout is known trouble, whatever a silent site may hide.
        _ if stop.is_some() => (AppHealth::Failed, Some(AppTrouble::Stopped), stop),
        Some((Lack::Broken, row)) => (AppHealth::Short, Some(AppTrouble::Lacking), Some(explain(row))),
        Some((Lack::Unplaced, row)) => (AppHealth::Short, Some(AppTrouble::Waiting), Some(explain(row))),
        Some((Lack::AwaitsData, row)) => {
            (AppHealth::Short, Some(AppTrouble::AwaitsData), Some(explain_data(row)))
        }
        _ if failed_run.is_some() => (
            AppHealth::Failed,
            Some(AppTrouble::RunFailed),
            failed_run.as_deref().map(|run| explain_run(run, rows)),
        ),
        _ if broken_copy.is_some() => {
            (AppHealth::Short, Some(AppTrouble::Lacking), broken_copy.map(explain_new_copy))
        }
        _ if search.is_some() => (AppHealth::Changing, None, Some(plain("it looks for sources".to_owned()))),
        _ if sourceless.is_some() => (AppHealth::Short, Some(AppTrouble::Lacking), sourceless),
        Some((Lack::Unheard, row)) => (AppHealth::Unknown, None, Some(explain_silence(row, circumstances))),
        _ if is_rolling && circumstances.source == Source::Backup => (
            AppHealth::Unknown,
            None,
            Some(plain("its home is not heard, and its rollout has not ended".to_owned())),
        ),
        _ if is_progressing || is_rolling => {
            (AppHealth::Changing, None, Some(plain(format!("it replaces copies, with {}", progress()))))
        }
        _ if view.replicas_ready < wanted => {
            (AppHealth::Changing, None, Some(plain(format!("it starts replicas, with {}", progress()))))
        }
        _ => (AppHealth::Well, None, None),
    };
    let state = AppState {
        health,
        trouble,
        since: now,
        // A backup tells less than the home has told, so an old trouble may look like a new one.
        is_found: circumstances.source == Source::Backup
            && health != AppHealth::Well
            && circumstances.before.is_none_or(|before| before.health != AppHealth::Well),
        generation: view.generation,
        declared: view.replicas_wanted,
        wanted: if is_deleting { 0 } else { wanted },
        ready: if is_deleting { 0 } else { view.replicas_ready.min(wanted) },
        is_deleting,
        keeps_workloads: circumstances.lineage.keeps_workloads,
        is_outcome_awaited: health == AppHealth::Changing,
        all_ready: Dated(holds(view, "Ready"), now),
        all_placed: Dated(holds(view, "Placed"), now),
        progressing: Dated(is_progressing, now),
        explanation: explanation.map(Arc::new),
        rollback: rollback_of(view, circumstances).map(Arc::new),
        failed_run,
        impairment: impairment_of(view, now).filter(|_| !is_deleting).map(Arc::new),
        home: None,
    };
    (state, patience.or(search))
}

fn impairment_of(view: &AppView, now: WallTime) -> Option<Impairment> {
    let failing = |(part, kind): (Impaired, &str)| {
        Some((
            part,
            view.conditions.iter().find(|it| it.kind == kind && it.status == ConditionStatus::False)?,
        ))
    };
    let (part, condition) = [(Impaired::Services, SERVICES_REACHABLE), (Impaired::Scaling, SCALING_ACTIVE)]
        .into_iter()
        .find_map(failing)?;
    let explanation = Explanation { detail: detail(&condition.message), ..plain(condition.reason.clone()) };
    Some(Impairment { part, explanation, since: Some(now) })
}

fn explain_sources(view: &AppView) -> Option<Explanation> {
    let condition = view
        .conditions
        .iter()
        .find(|it| it.kind == SOURCES_AVAILABLE && it.status == ConditionStatus::False)?;
    Some(Explanation { detail: detail(&condition.message), ..plain(LACKS_A_SOURCE.to_owned()) })
}

/// Returns the rest of the time in which a new service with `each: source` may still find its first source.
fn search_for_sources(view: &AppView, circumstances: &Circumstances<'_>) -> Option<Micros> {
    let has_none = view.conditions.iter().any(|it| it.kind == SOURCES_AVAILABLE && it.reason == "NoSource");
    let was_short = circumstances.before.is_some_and(|before| before.health == AppHealth::Short);
    (has_none && !was_short && circumstances.waited < UNREPORTED)
        .then(|| UNREPORTED.saturating_sub(circumstances.waited))
}

fn holds(view: &AppView, kind: &str) -> bool {
    view.conditions
        .iter()
        .any(|condition| condition.kind == kind && condition.status == ConditionStatus::True)
}

fn is_broken_new_copy(row: &ReplicaView, lineage: &Lineage) -> bool {
    let is_broken =
        row.phase == ReplicaPhase::Failed || (row.phase == ReplicaPhase::Starting && row.restarts > 0);
    is_broken && row.generation.is_some() && !lineage.is_outdated(row)
}

/// Returns a job's failed run. It stands until that replica has a run that succeeds, or the application changes.
fn failed_run_of(
    view: &AppView,
    rows: &[ReplicaView],
    circumstances: &Circumstances<'_>,
) -> Option<Arc<FailedRun>> {
    let lineage = circumstances.lineage;
    let before = circumstances.before.filter(|before| before.generation == view.generation);
    let earlier = before.and_then(|before| before.failed_run.as_ref()).filter(|run| {
        let own = || rows.iter().filter(|row| row.service == run.service && row.index == run.index);
        // A scheduled job counts as finished before its first run in a cluster too, but has no node then.
        let has_succeeded = |row: &ReplicaView| {
            row.phase == ReplicaPhase::Finished && row.node.is_some() && Some(row.since) != run.at
        };
        own().next().is_some() && !own().any(has_succeeded)
    });
    let has_failed = |row: &&ReplicaView| {
        row.phase == ReplicaPhase::Failed && lineage.jobs.contains(&row.service) && !lineage.is_outdated(row)
    };
    let failed = || rows.iter().filter(has_failed);
    // A row without a report of its node has the time of the application's creation.
    let Some(row) = failed().filter(|row| row.since != view.created_at).max_by_key(|row| row.since) else {
        let unreported = |row: &ReplicaView| FailedRun {
            service: row.service.clone(),
            index: row.index,
            at: None,
            detail: None,
        };
        return earlier.cloned().or_else(|| failed().next().map(unreported).map(Arc::new));
    };
    // The message of a scheduled job begins with the time of its next run.
    let reason = match row.next_run_at {
        Some(_) => row.message.split_once("; ").map_or("", |(_, reason)| reason),
        None => &row.message,
    };
    let run = FailedRun {
        service: row.service.clone(),
        index: row.index,
        at: Some(row.since),
        detail: detail(reason),
    };
    Some(Arc::new(run))
}

/// Returns the first row of each replica that has neither a ready copy nor finished, and is not just being added.
fn lacking_rows(rows: &[ReplicaView]) -> Vec<&ReplicaView> {
    let is_served = |row: &&ReplicaView| row.ready || row.scaling_up || row.phase == ReplicaPhase::Finished;
    let mut seen: BTreeSet<_> = rows.iter().filter(is_served).map(|row| (&row.service, row.index)).collect();
    rows.iter().filter(|row| seen.insert((&row.service, row.index))).collect()
}

/// Returns the meaning of a replica that is not ready, and the time after which that changes by itself.
fn weigh(view: &AppView, row: &ReplicaView, circumstances: &Circumstances<'_>) -> (Lack, Option<Micros>) {
    use ReplicaPhase as P;
    let hearing = row.cluster.as_ref().map_or(Hearing::Led, circumstances.hearing);
    let lineage = circumstances.lineage;
    let key = (row.service.clone(), row.index);
    let (meanwhile, patience, at_last) = match (hearing, row.phase) {
        (Hearing::Silent, _) => return (Lack::Unheard, None),
        // Only a home chooses a cluster, and a copy that it has set aside may still run.
        (_, P::Pending) if row.cluster.is_none() && circumstances.source == Source::Backup => {
            return (Lack::Unheard, None);
        }
        (Hearing::Leaderless, P::Lost | P::Unknown) => (Lack::Unheard, UNREPORTED, Lack::Broken),
        // The change of a job has ended the failure of its earlier version.
        (_, P::Failed) if lineage.jobs.contains(&row.service) => return (Lack::Passing, None),
        (_, P::Lost | P::Failed) => return (Lack::Broken, None),
        (_, P::Starting) if row.restarts > 0 => return (Lack::Broken, None),
        (_, P::Pending) if lineage.awaits_data.contains(&key) => (Lack::Passing, REFUSED, Lack::AwaitsData),
        (_, P::Pending) if lineage.may_wait.contains(&row.service) || lineage.awaits_wave.contains(&key) => {
            return (Lack::Passing, None);
        }
        (_, P::Pending) if row.message != ASKING_FOR_BIDS => (Lack::Passing, REFUSED, Lack::Unplaced),
        (_, P::Pending | P::Reserving) => (Lack::Passing, PLACING, Lack::Unplaced),
        (_, P::Unknown) => (Lack::Passing, UNREPORTED, Lack::Broken),
        (_, P::Starting) if !row.message.is_empty() => (Lack::Passing, PLACING, Lack::Broken),
        _ => (Lack::Passing, STARTING, Lack::Broken),
    };
    // An application that is short stays so while it recovers, or each retry would be two changes.
    let is_short =
        |before: &AppState| before.health == AppHealth::Short && before.generation == view.generation;
    if circumstances.waited >= patience || circumstances.before.is_some_and(is_short) {
        (at_last, None)
    } else {
        (meanwhile, Some(patience.saturating_sub(circumstances.waited)))
    }
}

fn shortened(text: String) -> String {
    let is_long = text.chars().nth(MESSAGE_CHARS_MAX).is_some();
    if is_long { text.chars().take(MESSAGE_CHARS_MAX).chain(['…']).collect() } else { text }
}

fn plain(message: String) -> Explanation {
    Explanation { message: shortened(message), detail: None, replica: None }
}

fn detail(reason: &str) -> Option<String> {
    // The log keeps the words while nothing changes, but the age of a stale source grows.
    (!reason.is_empty()).then(|| shortened(reason.replace(": last data ", ": last data at least ")))
}

fn name_of(row: &ReplicaView) -> String {
    format!("{}-{}", row.service, row.index)
}

fn explain_data(row: &ReplicaView) -> Explanation {
    Explanation { detail: detail(&row.message), ..plain(format!("{} cannot start elsewhere", name_of(row))) }
}

fn explain_run(run: &FailedRun, rows: &[ReplicaView]) -> Explanation {
    let with_log =
        rows.iter().find(|row| row.service == run.service && row.index == run.index && row.node.is_some());
    Explanation {
        message: "its last run has failed".to_owned(),
        detail: run.detail.clone(),
        replica: with_log.map(name_of),
    }
}

fn explain_new_copy(row: &ReplicaView) -> Explanation {
    let copy = explain(row);
    Explanation { message: format!("the new copy of {}", copy.message), ..copy }
}

fn explain_silence(row: &ReplicaView, circumstances: &Circumstances<'_>) -> Explanation {
    let Some(cluster) = &row.cluster else {
        return plain(format!("{} has no known cluster, and its home is not heard", name_of(row)));
    };
    let silent = match (circumstances.hearing)(cluster) {
        Hearing::Leaderless => "whose lead",
        Hearing::Led | Hearing::Silent => "which",
    };
    plain(format!("{} is in cluster {cluster}, {silent} is not heard", name_of(row)))
}

fn explain(row: &ReplicaView) -> Explanation {
    use ReplicaPhase as P;
    // The messages of other phases have ages, times and numbers of mandates.
    let has_reason = matches!(row.phase, P::Pending | P::Starting | P::Failed) && row.next_run_at.is_none();
    let node = row.cluster.as_ref().zip(row.node.as_ref());
    let node = node.map_or_else(|| "its node".to_owned(), |(cluster, node)| format!("node {cluster}/{node}"));
    let rest = match row.phase {
        P::Lost => format!("is on {node}, which is not heard"),
        P::Failed => "has failed".to_owned(),
        P::Pending | P::Reserving => "has no place".to_owned(),
        P::Unknown => format!("is not reported by {node}"),
        P::Stopping => "is still stopping".to_owned(),
        _ if row.restarts > 0 => "keeps ending".to_owned(),
        _ => "is not ready".to_owned(),
    };
    let has_log = matches!(row.phase, P::Starting | P::Failed) && row.node.is_some();
    Explanation {
        message: format!("{} {rest}", name_of(row)),
        detail: detail(&row.message).filter(|_| has_reason),
        replica: has_log.then(|| name_of(row)),
    }
}

/// Returns the reason why a rollout has stopped, if one has.
fn stop_of(view: &AppView, rows: &[ReplicaView], lineage: &Lineage) -> Option<Explanation> {
    let unready = || rows.iter().filter(|row| !row.ready);
    if let Some(rollout) = view.rollouts.iter().find(|rollout| rollout.phase == RolloutPhase::Stopped) {
        let is_new =
            |row: &&ReplicaView| row.service == rollout.service && row.generation >= Some(rollout.generation);
        return Some(match unready().find(is_new).map(explain) {
            Some(copy) => {
                Explanation { message: shortened(format!("{}; {}", rollout.message, copy.message)), ..copy }
            }
            None => plain(rollout.message.clone()),
        });
    }
    let (service, index) = lineage.stalled.as_ref()?;
    let row = unready().find(|row| row.service == *service && row.index == *index);
    Some(row.map_or_else(|| plain(format!("the new copy of {service}-{index} is not ready")), explain))
}

fn rollback_of(view: &AppView, circumstances: &Circumstances<'_>) -> Option<Rollback> {
    let at = Some(circumstances.now);
    let automatic = view.rolled_back.as_ref().map(|rollback| Rollback {
        restored: rollback.restored_generation,
        failure: Some(shortened(rollback.reason.clone())),
        at,
    });
    automatic.or_else(|| Some(Rollback { restored: circumstances.lineage.restored?, failure: None, at }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_age_of_a_stale_source_is_a_lower_bound() {
        let kept = detail("press/7 on n: last data 10 s ago, 6 s allowed").unwrap();
        assert_eq!(kept, "press/7 on n: last data at least 10 s ago, 6 s allowed");
    }
}
