//! The judgement of applications and their replicas, by the code that answers `get apps` and `get replicas`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::feed::AppHealth;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_placement::home::Home;
use codeco_protocol::api::{ReplicaPhase, ReplicaView, StatusReason};
use codeco_protocol::ids::{AppName, AppUid, ClusterName, MemberId};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::super::copies::Copies;
use super::super::fleet::MemberFleet;
use super::super::reachability::ReportedApps;
use super::super::replica_views::replica_views;
use super::super::views::{AppSnapshot, app_view, snapshot_of};
use super::look::{AppsSeen, Lookout};
use super::other_homes::{HomeAnswer, OtherHomes};
use super::places::UNHEARD_FOR_MS;
use super::recorder::RETRY;
use super::scaled::ScaledApps;
use super::sourced::SourcedApps;
use crate::acm::changes::{
    AppKey, AppState, ChangeLog, Changes, Circumstances, Dated, Hearing, HomeNews, HomeWatch, Lineage,
    Outcome, REFUSED, ReplicaKey, ReplicaState, Voice, assess_app,
};
use crate::acm::directory::Directory;

/// Number of applications that are copied out of the home at once. It answers no other request meanwhile.
const BATCH: usize = 64;
/// Pause between two looks at a changing application of another home, whose waits no fact announces.
const FOREIGN_PAUSE: Micros = Micros::from_secs(3);
/// Time for which those looks go on without any progress.
const FOREIGN_FOR: Micros = Micros::from_secs(60);

/// An application that is not well.
#[derive(Debug)]
struct Unsettled {
    name: AppName,
    health: AppHealth,
    progress: Progress,
    /// The time at which `progress` last changed.
    progressed_at: BootTime,
    /// The time at which it must be judged again although nothing happens.
    due: Option<BootTime>,
    /// The clusters of its replicas that are not ready.
    clusters: Vec<ClusterName>,
}

/// The counts whose change shows that an application is not stuck.
#[derive(Debug, PartialEq, Eq)]
struct Progress {
    generation: u64,
    serving: u32,
    outdated: usize,
    draining: usize,
    awaiting_wave: usize,
}

/// The sources of one round of judgements.
struct Round<'a> {
    changes: &'a Changes,
    copies: &'a Copies,
    /// The other clusters that an agent's home reaches. They count as heard while nobody looks.
    reachable: &'a BTreeSet<ClusterName>,
    /// The voice for the applications of other homes.
    foreign_voice: Voice,
}

/// A part of the home's state.
#[derive(Default)]
struct Excerpt {
    snapshots: Vec<AppSnapshot>,
    gone: Vec<AppKey>,
    reachable: BTreeSet<ClusterName>,
}

/// The applications that wait to be judged.
pub(super) struct Apps {
    fleet: MemberFleet,
    watch: Arc<HomeWatch>,
    queue: BTreeSet<AppUid>,
    /// This home's applications that have changed while looks judge them. They are queued when the looks end.
    deferred: BTreeSet<AppUid>,
    /// The names that the home may no longer have.
    maybe_gone: BTreeSet<AppKey>,
    unsettled: BTreeMap<AppUid, Unsettled>,
    scaled: ScaledApps,
    reported: ReportedApps,
    sourced: SourcedApps,
    /// The time before which the home is not asked again, after it has not answered.
    paused_until: BootTime,
}

fn key_of(snapshot: &AppSnapshot) -> AppKey {
    let context = &snapshot.app.spec.context;
    AppKey { namespace: context.namespace.clone(), name: context.name.clone() }
}

/// Copies applications out of a home. Of namesakes only the one that `get apps` would find first counts.
fn excerpt(home: &Home, uids: &[AppUid], names: Vec<AppKey>) -> Excerpt {
    let mut excerpt = Excerpt::default();
    let mut wanted = BTreeSet::new();
    for context in uids.iter().filter_map(|uid| home.app(*uid)).map(|app| &app.spec.context) {
        wanted.extend(home.find(&context.namespace, &context.name).map(|(uid, _)| uid));
    }
    for key in names {
        match home.find(&key.namespace, &key.name) {
            Some((uid, _)) => drop(wanted.insert(uid)),
            None => excerpt.gone.push(key),
        }
    }
    excerpt.snapshots =
        wanted.into_iter().filter_map(|uid| Some(snapshot_of(home, uid, home.app(uid)?))).collect();
    excerpt
}

impl Apps {
    pub(super) fn new(fleet: &MemberFleet) -> Self {
        Self {
            fleet: fleet.clone(),
            watch: fleet.member.components.get(),
            queue: BTreeSet::new(),
            deferred: BTreeSet::new(),
            maybe_gone: BTreeSet::new(),
            unsettled: BTreeMap::new(),
            scaled: ScaledApps::default(),
            reported: ReportedApps::default(),
            sourced: SourcedApps::default(),
            paused_until: BootTime(0),
        }
    }

    fn is_hub(&self) -> bool {
        self.fleet.member.shared_state.own.is_hub()
    }

    fn foreign_rows(&self) -> Rows {
        if self.is_hub() { Rows::All } else { Rows::WithoutNode }
    }

    pub(super) fn take_news(&mut self, news: HomeNews) {
        self.queue.extend(news.changed);
        self.maybe_gone.extend(news.gone);
        if !news.in_waves.is_empty() {
            self.queue_unsettled(|app| news.in_waves.contains(&app.name));
        }
    }

    pub(super) fn touch(&mut self, apps: BTreeSet<AppUid>) {
        self.queue.extend(apps);
    }

    /// Queues the applications whose scalers, callers or sources report another problem.
    pub(super) fn touch_impaired(&mut self) {
        self.queue.extend(self.scaled.changed(&self.fleet));
        self.queue.extend(self.reported.changed(&self.fleet.member.shared_state));
        self.queue.extend(self.sourced.changed(&self.fleet.member.shared_state));
    }

    /// Queues the applications that lack replicas in clusters whose contact has changed. Their patience begins anew.
    pub(super) fn touch_clusters(&mut self, clusters: &BTreeSet<ClusterName>) {
        if clusters.is_empty() {
            return;
        }
        for (uid, app) in &mut self.unsettled {
            if app.clusters.iter().any(|cluster| clusters.contains(cluster)) {
                app.progressed_at = boot_now();
                self.queue.insert(*uid);
            }
        }
    }

    fn queue_unsettled(&mut self, is_wanted: impl Fn(&Unsettled) -> bool) {
        self.queue.extend(self.unsettled.iter().filter(|(_, app)| is_wanted(app)).map(|(uid, _)| *uid));
    }

    /// Queues this home's changing applications, and drops those of homes that have been unheard for very long.
    pub(super) fn review(&mut self, log: &mut ChangeLog) {
        let now = wall_now();
        // An agent is not told when its home reaches another cluster again.
        let is_hub = self.is_hub();
        let is_changing = |(uid, app): &(&AppUid, &Unsettled)| {
            (app.health == AppHealth::Changing || !is_hub) && self.watch.owns(**uid)
        };
        self.queue.extend(self.unsettled.iter().filter(is_changing).map(|(uid, _)| *uid));
        let is_old = |state: &AppState| {
            state.home.is_some()
                && state.health == AppHealth::Unknown
                && now.0.saturating_sub(state.since.0) > UNHEARD_FOR_MS
        };
        let old: Vec<_> =
            log.apps.iter().filter(|row| is_old(row.state)).map(|row| row.key.clone()).collect();
        for key in old {
            self.scaled.forget(&key);
            self.reported.forget(&key);
            self.sourced.forget(&key);
            log.set_app(now, &key, None, Voice::Quiet, None);
            self.set_replicas(log, &key, self.foreign_rows(), &[], Voice::Quiet);
        }
    }

    /// Deals with the objects that nothing has confirmed since a gap.
    pub(super) fn sweep(&mut self, log: &mut ChangeLog, other_homes: &OtherHomes) {
        let now = wall_now();
        let unconfirmed = log.apps.iter().filter(|row| !row.is_confirmed);
        for (key, home) in
            unconfirmed.map(|row| (row.key.clone(), row.state.home.clone())).collect::<Vec<_>>()
        {
            match home {
                None => drop(self.maybe_gone.insert(key)),
                Some(home) if other_homes.is_known(*home) => {}
                Some(_) => self.put_out_of_reach(log, &key, Voice::Told),
            }
        }
        let is_awaited = |app: &AppKey| log.apps.get(app).is_some() && log.apps.confirmed(app).is_none();
        let left = log.replicas.iter().filter(|row| !row.is_confirmed && !is_awaited(&row.key.app));
        let left: Vec<_> = left.map(|row| row.key.clone()).collect();
        log.replace_replicas(now, &left, &BTreeMap::new(), Voice::Quiet);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.maybe_gone.is_empty()
    }

    /// Queues the applications whose time has come. Returns `true` if any can be judged now.
    pub(super) fn has_work(&mut self, now: BootTime) -> bool {
        for (uid, app) in &mut self.unsettled {
            if app.due.take_if(|due| *due <= now).is_some() {
                self.queue.insert(*uid);
            }
        }
        if !self.deferred.is_empty() && !Lookout::of(&self.fleet.member).is_looking() {
            self.queue.append(&mut self.deferred);
        }
        !self.is_idle() && now >= self.paused_until
    }

    pub(super) fn next_due(&self) -> Option<BootTime> {
        let queued = (!self.is_idle()).then_some(self.paused_until);
        let deferred = (!self.deferred.is_empty()).then(|| boot_now() + RETRY);
        self.unsettled.values().filter_map(|app| app.due).chain(queued).chain(deferred).min()
    }

    /// Judges one batch of this home's applications. Returns those of the batch that are not its own.
    pub(super) async fn judge_some(&mut self, changes: &Changes) -> Vec<AppUid> {
        let batch: Vec<AppUid> = std::iter::from_fn(|| self.queue.pop_first()).take(BATCH).collect();
        let (mut own, foreign): (Vec<_>, Vec<_>) = batch.into_iter().partition(|uid| self.watch.owns(*uid));
        let names: Vec<AppKey> = std::iter::from_fn(|| self.maybe_gone.pop_first()).take(BATCH).collect();
        // While somebody looks at an agent, each look judges its own applications too, and knows more.
        if Lookout::of(&self.fleet.member).is_looking() {
            self.deferred.extend(own.drain(..));
        }
        if own.is_empty() && names.is_empty() {
            return foreign;
        }
        let is_hub = self.is_hub();
        let question = (own.clone(), names.clone());
        let answer = self.fleet.read_home(move |home| {
            let reachable = home.clusters().take_while(|_| !is_hub).filter(|facts| facts.reachable);
            let reachable = reachable.map(|facts| facts.name.clone()).collect();
            Excerpt { reachable, ..excerpt(home, &question.0, question.1) }
        });
        let Ok(Excerpt { snapshots, gone, reachable }) = answer.await else {
            // The home's supervisor reports its failures.
            self.queue.extend(own);
            self.maybe_gone.extend(names);
            self.paused_until = boot_now() + RETRY;
            return foreign;
        };
        let copies = self.gossiped_copies(&snapshots);
        let successors: Vec<_> = gone.iter().map(|key| self.other_home_of(key)).collect();
        let log = &mut changes.log();
        let round = Round { changes, copies: &copies, reachable: &reachable, foreign_voice: Voice::Told };
        for snapshot in &snapshots {
            self.judge(log, &round, snapshot);
        }
        for (key, successor) in gone.iter().zip(successors) {
            let own = log.apps.get(key).filter(|state| state.home.is_none()).cloned();
            match (own, successor) {
                (Some(state), Some(home)) => {
                    let mut state = state.out_of_reach(key, wall_now());
                    state.home = Some(Box::new(home));
                    log.set_app(wall_now(), key, Some(state), Voice::Quiet, None);
                }
                (Some(_), None) => self.remove(changes, log, key, Rows::All, Voice::Told),
                (None, _) => {}
            }
        }
        foreign
    }

    fn gossiped_copies(&self, snapshots: &[AppSnapshot]) -> Copies {
        Copies::with_sources(&self.fleet.member.shared_state, boot_now(), snapshots)
    }

    /// Returns the member that has become the home of a name that this one no longer has.
    fn other_home_of(&self, key: &AppKey) -> Option<MemberId> {
        let shared_state = &self.fleet.member.shared_state;
        Directory::read(shared_state, |entries, _| {
            let facts = entries.named(Some(&key.namespace), &key.name).filter(|(_, fact)| !fact.deleting);
            facts.map(|(_, fact)| fact.epoch.owner).find(|home| *home != shared_state.own.id)
        })
    }

    /// Enters what a hub has learned of another home's applications.
    pub(super) fn take_answer(&mut self, changes: &Changes, log: &mut ChangeLog, answer: &HomeAnswer) {
        let snapshots = answer.snapshots.as_deref().unwrap_or_default();
        let copies = self.gossiped_copies(snapshots);
        let round =
            Round { changes, copies: &copies, reachable: &BTreeSet::new(), foreign_voice: Voice::Told };
        for snapshot in snapshots {
            if !self.watch.owns(snapshot.uid) {
                self.judge(log, &round, snapshot);
            }
        }
        for (key, _) in missing(log, snapshots, |_, home| home == answer.home) {
            if answer.is_complete {
                self.remove(changes, log, &key, Rows::All, Voice::Told);
            } else {
                self.put_out_of_reach(log, &key, Voice::Told);
            }
        }
    }

    /// Enters what an agent has seen of all applications.
    pub(super) fn take_look(&mut self, changes: &Changes, log: &mut ChangeLog, seen: &AppsSeen) {
        let voice = Lookout::of(&self.fleet.member).voice_for(&seen.namespaces);
        let round =
            Round { changes, copies: &seen.copies, reachable: &BTreeSet::new(), foreign_voice: voice };
        let is_seen = |key: &AppKey| seen.namespaces.is_empty() || seen.namespaces.contains(&key.namespace);
        for snapshot in &seen.snapshots {
            // The home may have removed one of its own since the look.
            if snapshot
                .home
                .as_ref()
                .map_or_else(|| self.watch.owns(snapshot.uid), |_| is_seen(&key_of(snapshot)))
            {
                self.judge(log, &round, snapshot);
            }
        }
        for (key, home) in missing(log, &seen.snapshots, |key, _| is_seen(key)) {
            let was_deleting = log.apps.get(&key).is_some_and(|state| state.is_deleting);
            if was_deleting || seen.has_answer_of(home) {
                self.remove(changes, log, &key, Rows::WithoutNode, voice);
            } else {
                self.put_out_of_reach(log, &key, voice);
            }
        }
    }

    fn remove(&mut self, changes: &Changes, log: &mut ChangeLog, key: &AppKey, rows: Rows, voice: Voice) {
        let was_deleting = log.apps.get(key).is_some_and(|state| state.is_deleting);
        let order = if was_deleting { None } else { changes.take_order(key) };
        if log.apps.confirmed(key).is_some() || !log.is_catching_up() {
            self.set_replicas(log, key, rows, &[], voice);
            log.set_app(wall_now(), key, None, voice, order);
        }
        self.scaled.forget(key);
        self.reported.forget(key);
        self.sourced.forget(key);
        // Namesakes of other namespaces only begin their patience anew.
        let namesakes = self.unsettled.extract_if(.., |_, app| app.name == key.name);
        self.queue.extend(namesakes.map(|(uid, _)| uid));
    }

    fn put_out_of_reach(&self, log: &mut ChangeLog, key: &AppKey, voice: Voice) {
        let now = wall_now();
        let state = log.apps.get(key).map(|state| state.out_of_reach(key, now));
        if log.set_app(now, key, state, voice, None) != Outcome::Held && self.is_hub() {
            for replica in log.replicas_of(key) {
                let state = ReplicaState::unknown(now);
                log.set_replica(now, &replica, Some(state), Voice::Quiet);
            }
        }
    }

    fn judge(&mut self, log: &mut ChangeLog, round: &Round<'_>, snapshot: &AppSnapshot) {
        let now = boot_now();
        let wall = wall_now();
        let key = key_of(snapshot);
        let rows = replica_views(snapshot, round.copies);
        let mut view = app_view(snapshot, &rows, round.copies);
        view.conditions.extend(self.scaled.enter(&self.fleet, &key, snapshot));
        self.reported.enter(&self.fleet.member.shared_state, &key, &mut view);
        if self.is_hub() {
            self.sourced.enter(&self.fleet.member.shared_state, &key, snapshot);
        }
        let repeated = self.watch.repeated_by(snapshot.uid, view.generation);
        let name_of = |id| self.fleet.member.shared_state.name_of(id);
        let lineage = Lineage::of(&snapshot.app, &snapshot.changes, &rows, repeated, name_of);
        let progress = Progress {
            generation: view.generation,
            serving: view.replicas_ready + view.replicas_finished,
            outdated: rows.iter().filter(|row| lineage.is_outdated(row)).count(),
            draining: rows.iter().filter(|row| log.is_draining(row)).count(),
            awaiting_wave: rows.iter().filter(|row| row.reason == Some(StatusReason::WaitingForWave)).count(),
        };
        let earlier = self.unsettled.remove(&snapshot.uid).filter(|earlier| earlier.progress == progress);
        let is_foreign = snapshot.home.is_some();
        // A replica that an agent finds refused at its first look has not begun to wait just now.
        let is_found = is_foreign && round.foreign_voice == Voice::Quiet;
        let began = if is_found { BootTime(now.0.saturating_sub(REFUSED.0)) } else { now };
        let progressed_at = earlier.map_or(began, |earlier| earlier.progressed_at);
        let own_cluster = self.fleet.member.shared_state.own.cluster();
        let hearing = |cluster: &ClusterName| {
            let is_reached = own_cluster != Some(cluster) && round.reachable.contains(cluster);
            if is_reached { Hearing::Led } else { log.hearing(cluster) }
        };
        let before = log.apps.get(&key);
        let waited = now.since(progressed_at);
        let circumstances = Circumstances {
            now: wall,
            lineage: &lineage,
            origin: snapshot.origin,
            hearing: &hearing,
            is_draining: &|row| log.is_draining(row),
            waited,
            before,
        };
        let (mut state, patience) = assess_app(&view, &rows, &circumstances);
        state.home = is_foreign.then(|| Box::new(snapshot.app.epoch.owner));
        let health = state.health;
        if health != AppHealth::Well {
            let is_followed = is_foreign && health == AppHealth::Changing && waited < FOREIGN_FOR;
            let pause = patience.into_iter().chain(is_followed.then_some(FOREIGN_PAUSE)).min();
            let clusters: BTreeSet<_> =
                rows.iter().filter(|row| !row.ready).filter_map(|row| row.cluster.clone()).collect();
            let unsettled = Unsettled {
                name: key.name.clone(),
                health,
                progress,
                progressed_at,
                due: pause.map(|pause| now + pause),
                clusters: clusters.into_iter().collect(),
            };
            self.unsettled.insert(snapshot.uid, unsettled);
        }

        let is_first_sight = before.is_none() && snapshot.app.created < log.begun();
        let voice = match (is_first_sight, is_foreign) {
            (true, _) => Voice::Quiet,
            (false, true) => round.foreign_voice,
            (false, false) => Voice::Told,
        };
        if voice == Voice::Quiet {
            state.mark_found();
            if health == AppHealth::Well {
                date_by_replicas(&mut state, &rows, wall);
            }
        }
        let is_ordered = before.is_none_or(|before| {
            (before.generation, before.is_deleting) != (state.generation, state.is_deleting)
        });
        let order = if is_ordered { round.changes.take_order(&key) } else { None };
        // An apply that has changed nothing is not the author of the automatic rollback after it.
        let has_gone_back =
            view.rolled_back.is_some() && before.is_some_and(|before| before.rollback.is_none());
        let order = order.filter(|_| !has_gone_back);
        let was_unknown = log.apps.confirmed(&key).is_none() && before.is_some();
        if log.set_app(wall, &key, Some(state), voice, order) == Outcome::Held {
            return;
        }
        // After a gap, a home knows no nodes in a silent cluster. That is no news about the copies there.
        let voice = if was_unknown && health == AppHealth::Unknown { Voice::Quiet } else { voice };
        let kept = if is_foreign { self.foreign_rows() } else { Rows::All };
        self.set_replicas(log, &key, kept, &rows, voice);
    }

    fn set_replicas(
        &self,
        log: &mut ChangeLog,
        app: &AppKey,
        kept: Rows,
        rows: &[ReplicaView],
        voice: Voice,
    ) {
        let now = wall_now();
        let is_kept = |key: &ReplicaKey| kept == Rows::All || key.node.is_none();
        let mut old = log.replicas_of(app);
        old.retain(is_kept);
        let mut new = BTreeMap::new();
        for row in rows {
            let key = ReplicaKey {
                app: app.clone(),
                service: row.service.clone(),
                index: row.index,
                cluster: row.cluster.clone(),
                node: row.node.clone(),
            };
            // A row that stands for a copy in an unknown cluster would repeat the copy's own.
            if is_kept(&key) && (kept == Rows::All || row.phase != ReplicaPhase::Unknown) {
                new.entry(key).or_insert_with(|| ReplicaState::new(row.phase, row.restarts, row.since, now));
            }
        }
        log.replace_replicas(now, &old, &new, voice);
    }
}

/// The rows of an application's replicas that come from its home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rows {
    All,
    /// An agent has the copies of other homes from their nodes, which it hears also while their home is silent.
    WithoutNode,
}

/// Returns the log's applications of other homes that `is_wanted` and that are not among `snapshots`.
fn missing(
    log: &ChangeLog,
    snapshots: &[AppSnapshot],
    is_wanted: impl Fn(&AppKey, MemberId) -> bool,
) -> Vec<(AppKey, MemberId)> {
    let present: BTreeSet<AppKey> = snapshots.iter().map(key_of).collect();
    let foreign = log.apps.iter().filter_map(|row| Some((row.key, *row.state.home.as_deref()?)));
    let missing = foreign.filter(|(key, home)| is_wanted(key, *home) && !present.contains(key));
    missing.map(|(key, home)| (key.clone(), home)).collect()
}

/// Dates an application that is found well by the last change of its replicas, as their nodes report it.
fn date_by_replicas(state: &mut AppState, rows: &[ReplicaView], now: WallTime) {
    let since = rows.iter().map(|row| row.since).max().map_or(now, |since| since.min(now));
    state.since = since;
    for Dated(_, at) in [&mut state.all_ready, &mut state.all_placed, &mut state.progressing] {
        *at = since;
    }
}
