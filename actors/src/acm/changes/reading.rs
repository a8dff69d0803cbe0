//! The answers of the log: summaries, rows, changes, and the updates of streams.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_api::feed::{
    AppHealth, AppRow, Attention, ChangeView, ChangesQuery, ChangesView, ClusterCell, ClusterHealth,
    FleetCounts, Gap, NodeRow, ReplicaRow, Subject, SubjectKind, SummaryView, UpdateView,
};
use codeco_protocol::api::{NodeStatus, ReplicaPhase};
use codeco_protocol::ids::{ClusterName, Namespace};
use codeco_protocol::units::WallTime;

use super::attention::{attention, problems_of};
use super::log::ChangeLog;
use super::report::ClusterReport;
use super::states::{AppState, ClusterState, Figures, HubState, NodeState, ReplicaState, Tense};
use super::table::{History, Row, Selection, State};
use super::wording::{activity, cluster_trouble};

/// Number of changes in a summary.
const LATEST: usize = 20;
/// Maximum number of changes in an update.
const UPDATE_CHANGES_MAX: usize = if cfg!(test) { 24 } else { 500 };
/// Maximum number of overviews that are kept for one version.
const OVERVIEWS_MAX: usize = 64;
const NOT_HEARD_YET: &str = "has not reported since this member started";

/// The subject of a question to the log.
#[derive(Clone, Copy)]
pub(in crate::acm) struct Reading<'a> {
    /// The namespaces that the reader may see; empty for all.
    pub(in crate::acm) namespaces: &'a [Namespace],
    /// The time; `None` is the present.
    pub(in crate::acm) at: Option<WallTime>,
    /// The answers of leads about that time. They take the place of the log's own rows of their clusters.
    pub(in crate::acm) reports: &'a [ClusterReport],
}

impl<'a> Reading<'a> {
    pub(in crate::acm) fn present(namespaces: &'a [Namespace]) -> Self {
        Self { namespaces, at: None, reports: &[] }
    }

    pub(super) fn sees(&self, namespace: Option<&Namespace>) -> bool {
        self.namespaces.is_empty() || namespace.is_none_or(|namespace| self.namespaces.contains(namespace))
    }

    fn tense(&self) -> Tense {
        if self.at.is_some() { Tense::Past } else { Tense::Present }
    }

    fn is_reported(&self, cluster: Option<&ClusterName>) -> bool {
        self.reports.iter().any(|report| Some(&report.cluster) == cluster)
    }
}

/// The objects that a summary sums up.
pub(super) struct Scene<'a> {
    pub(super) tense: Tense,
    pub(super) clusters: Vec<Row<'a, ClusterState>>,
    pub(super) nodes: Vec<Row<'a, NodeState>>,
    pub(super) hubs: Vec<Row<'a, HubState>>,
    pub(super) apps: Vec<Row<'a, AppState>>,
}

/// The parts of a summary that take a pass over the fleet. All readers of one version share them.
#[derive(Debug, Clone)]
pub(super) struct Overview {
    counts: FleetCounts,
    attention: Vec<Attention>,
    /// The latest changes, with their versions.
    latest: Vec<(u64, ChangeView)>,
}

/// Returns `true` if a row was well before a gap, and so may be anything now.
fn is_in_doubt<S: State>(row: &Row<'_, S>) -> bool {
    !row.is_confirmed && row.state.is_well()
}

fn cluster_health(row: &Row<'_, ClusterState>) -> ClusterHealth {
    if is_in_doubt(row) { ClusterHealth::Unknown } else { row.state.health }
}

pub(super) fn app_health(row: &Row<'_, AppState>) -> AppHealth {
    if is_in_doubt(row) { AppHealth::Unknown } else { row.state.health }
}

/// Replaces the rows of reported clusters.
fn overlay<'a, S: State>(
    mut rows: Vec<Row<'a, S>>,
    reading: &Reading<'_>,
    cluster_of: fn(&S::Key) -> Option<&ClusterName>,
    reported: Vec<(&'a S::Key, &'a S)>,
) -> Vec<Row<'a, S>> {
    if reading.reports.is_empty() {
        return rows;
    }
    rows.retain(|row| !reading.is_reported(cluster_of(row.key)));
    let reported = reported.into_iter().map(|(key, state)| Row { key, state, is_confirmed: true });
    let by_key: BTreeMap<_, _> = rows.into_iter().chain(reported).map(|row| (row.key, row)).collect();
    by_key.into_values().collect()
}

impl ChangeLog {
    fn clusters_in<'a>(&'a self, reading: &Reading<'a>) -> Vec<Row<'a, ClusterState>> {
        let reported =
            reading.reports.iter().filter_map(|report| Some((&report.cluster, report.state.as_ref()?)));
        overlay(self.clusters.rows_at(reading.at), reading, |name| Some(name), reported.collect())
    }

    fn nodes_in<'a>(&'a self, reading: &Reading<'a>) -> Vec<Row<'a, NodeState>> {
        let reported =
            reading.reports.iter().flat_map(|report| &report.nodes).map(|(key, state)| (key, state));
        overlay(self.nodes.rows_at(reading.at), reading, |key| Some(&key.cluster), reported.collect())
    }

    fn replicas_in<'a>(&'a self, reading: &Reading<'a>) -> Vec<Row<'a, ReplicaState>> {
        let reported =
            reading.reports.iter().flat_map(|report| &report.replicas).map(|(key, state)| (key, state));
        overlay(self.replicas.rows_at(reading.at), reading, |key| key.cluster.as_ref(), reported.collect())
    }

    fn apps_in(&self, reading: &Reading<'_>) -> Vec<Row<'_, AppState>> {
        let mut apps = self.apps.rows_at(reading.at);
        apps.retain(|row| reading.sees(Some(&row.key.namespace)));
        apps
    }

    /// Returns the earliest time of which the clusters and nodes are known.
    pub(super) fn history_since(&self) -> Option<WallTime> {
        self.span.begun.max(self.clusters.horizon()).max(self.nodes.horizon())
    }

    pub(super) fn gap_at(&self, at: WallTime) -> Option<Gap> {
        self.span.gaps.iter().find(|gap| gap.from < at && at < gap.to).copied()
    }

    /// Returns `true` if the log was kept at a time, and still has it.
    pub(in crate::acm) fn covers(&self, at: WallTime) -> bool {
        self.history_since().is_some_and(|since| since <= at) && self.gap_at(at).is_none()
    }

    /// Returns the reasons why an answer from these tables is incomplete.
    fn warnings_about(&self, at: Option<WallTime>, histories: &[&dyn History]) -> Vec<String> {
        let name = &self.keeper.name;
        let Some(at) = at else {
            let started = format!("{name} has just started, and may not know every member yet");
            let is_incomplete = self.is_catching_up && self.awaited() > 0;
            return is_incomplete.then_some(started).into_iter().chain(self.warnings.clone()).collect();
        };
        if self.span.begun.is_none_or(|begun| at < begun) {
            return vec![format!("the log of {name} begins after that time")];
        }
        let gap = self.gap_at(at).map(|_| format!("{name} kept no log then: this is the last state before"));
        let dropped = histories.iter().filter_map(|history| {
            let kind = history.kind();
            if history.horizon() > Some(at) {
                Some(format!(
                    "the log of {kind} no longer reaches back to that time: they are as at its beginning"
                ))
            } else {
                let message =
                    format!("the passing states and counts of {kind} at that time are no longer kept");
                (history.quiet_horizon() > Some(at)).then_some(message)
            }
        });
        gap.into_iter().chain(dropped).collect()
    }

    /// Returns the reasons why a summary is incomplete.
    fn summary_warnings(&self, at: Option<WallTime>) -> Vec<String> {
        let mut warnings = self.warnings_about(at, &[&self.clusters, &self.nodes, &self.apps]);
        if !self.keeper.is_hub && self.hubs.rows_at(at).iter().all(|row| !row.state.is_heard) {
            warnings.push(format!(
                "no hub is reachable, so \"Last changes\" shows only what node {} has seen; `codeco get changes` covers \
                 all reachable clusters",
                self.keeper.name
            ));
        }
        warnings
    }

    /// Returns changes of some tables with their versions, newest first.
    fn told(histories: &[&dyn History], selection: &Selection<'_>) -> Vec<(u64, ChangeView)> {
        let all: BTreeMap<_, _> = histories.iter().flat_map(|history| history.changes(selection)).collect();
        all.into_iter().rev().take(selection.limit).collect()
    }

    fn survey(&self, reading: &Reading<'_>) -> Overview {
        let scene = Scene {
            tense: reading.tense(),
            clusters: self.clusters_in(reading),
            nodes: self.nodes_in(reading),
            hubs: self.hubs.rows_at(reading.at),
            apps: self.apps_in(reading),
        };
        let selection = Selection {
            after: 0,
            limit: LATEST,
            wants_subject: &|subject| reading.sees(subject.namespace.as_ref()),
            wants_change: &|change| reading.at.is_none_or(|at| change.at <= at),
        };
        let latest = Self::told(&[&self.clusters, &self.nodes, &self.hubs, &self.apps], &selection);
        Overview { counts: counts(&scene), attention: attention(&scene), latest }
    }

    fn overview(&mut self, reading: &Reading<'_>) -> Overview {
        if reading.at.is_some() {
            return self.survey(reading);
        }
        if let Some(shared) = self.overviews.get(reading.namespaces) {
            return shared.clone();
        }
        let overview = self.survey(reading);
        if self.overviews.len() < OVERVIEWS_MAX {
            self.overviews.insert(reading.namespaces.to_vec(), overview.clone());
        }
        overview
    }

    fn cells(&self, reading: &Reading<'_>) -> Vec<ClusterCell> {
        let figures = |name| self.figures.get::<ClusterName>(name).filter(|_| reading.at.is_none());
        self.clusters_in(reading).iter().map(|row| cell(row, figures(row.key))).collect()
    }

    pub(in crate::acm) fn cursor(&self) -> String {
        format!("{:x}-{}", self.keeper.life, self.version)
    }

    /// Returns the version of a cursor, if it can be continued.
    fn version_of(&self, cursor: &str) -> Option<u64> {
        let version = cursor.strip_prefix(&format!("{:x}-", self.keeper.life))?.parse().ok()?;
        (self.floor..=self.version).contains(&version).then_some(version)
    }

    pub(in crate::acm) fn summary(&mut self, now: WallTime, reading: &Reading<'_>) -> SummaryView {
        let Overview { counts, attention, latest } = self.overview(reading);
        SummaryView {
            at: reading.at.unwrap_or(now),
            member: self.keeper.name.clone(),
            is_hub: self.keeper.is_hub,
            cursor: if reading.at.is_some() { String::new() } else { self.cursor() },
            history_since: self.history_since(),
            gap: reading.at.and_then(|at| self.gap_at(at)),
            counts,
            clusters: self.cells(reading),
            attention,
            changes: latest.into_iter().map(|(_, change)| change).collect(),
            warnings: self.summary_warnings(reading.at),
        }
    }

    /// Returns the update that takes a reader from the cursor `after` to the present.
    pub(in crate::acm) fn update(
        &mut self,
        now: WallTime,
        namespaces: &[Namespace],
        after: Option<&str>,
    ) -> UpdateView {
        let reading = Reading::present(namespaces);
        let update = UpdateView { cursor: self.cursor(), at: now, ..UpdateView::default() };
        match after.and_then(|after| self.difference(&reading, self.version_of(after)?)) {
            Some(difference) => {
                UpdateView { from: after.map(str::to_owned), cursor: update.cursor, at: now, ..difference }
            }
            None => UpdateView { summary: Some(self.summary(now, &reading)), ..update },
        }
    }

    fn difference(&mut self, reading: &Reading<'_>, after: u64) -> Option<UpdateView> {
        let selection = Selection {
            after,
            limit: UPDATE_CHANGES_MAX + 1,
            wants_subject: &|subject| reading.sees(subject.namespace.as_ref()),
            wants_change: &|_| true,
        };
        let changes = Self::told(&self.histories(), &selection);
        let Overview { counts, attention, latest } = self.overview(reading);
        // A reader cannot know that a change among its latest has been pushed out of the log.
        let oldest = latest.get(LATEST - 1).map_or(0, |(version, _)| *version);
        let mut losses = self.losses.iter().filter(|(namespace, _)| reading.sees(namespace.as_ref()));
        let has_lost = losses.any(|(_, loss)| loss.at_version > after && loss.of_version > oldest);
        if changes.len() > UPDATE_CHANGES_MAX || has_lost {
            return None;
        }
        let mut update = UpdateView {
            counts: Some(counts),
            attention: Some(attention),
            warnings: Some(self.summary_warnings(None)),
            history_since: self.history_since(),
            changes: changes.into_iter().map(|(_, change)| change).collect(),
            ..UpdateView::default()
        };
        for (name, _) in self.cell_versions.iter().filter(|(_, version)| **version > after) {
            match self.clusters.iter_from(name.clone()).next().filter(|row| row.key == name) {
                Some(row) => update.clusters.push(cell(&row, self.figures.get(name))),
                None => update.clusters_gone.push(name.clone()),
            }
        }
        Some(update)
    }

    /// Lists changes. Those of `reading`'s reports take the place of the log's own about their clusters.
    pub(in crate::acm) fn changes(&self, reading: &Reading<'_>, query: &ChangesQuery) -> ChangesView {
        let is_visible =
            |subject: &Subject| reading.sees(subject.namespace.as_ref()) && query.selects(subject);
        let selection = Selection {
            after: 0,
            limit: query.limit(),
            wants_subject: &|subject| is_visible(subject) && !reading.is_reported(subject.cluster.as_ref()),
            wants_change: &|change| query.includes(change),
        };
        let mut items: Vec<_> =
            Self::told(&self.histories(), &selection).into_iter().map(|(_, it)| it).collect();
        if !reading.reports.is_empty() {
            let reported = reading.reports.iter().flat_map(|report| &report.changes);
            items.extend(reported.filter(|change| is_visible(&change.subject)).cloned());
            items.sort_by_key(|change| std::cmp::Reverse(change.at));
            items.truncate(query.limit());
        }
        let since = WallTime(query.since.unwrap_or(0));
        let until = WallTime(query.until.unwrap_or(u64::MAX));
        // A full list ends before the dropped changes would matter.
        let earliest = items.get(query.limit() - 1).map_or(since, |last| last.at);
        let is_cut = |history: &&dyn History| history.horizon() > Some(earliest);
        let dropped =
            |history: &dyn History| format!("older changes of {} are no longer kept", history.kind());
        ChangesView {
            items,
            gaps: self.span.gaps.iter().filter(|gap| gap.to >= since && gap.from <= until).copied().collect(),
            history_since: self.history_since(),
            warnings: self.histories().into_iter().filter(is_cut).map(dropped).collect(),
        }
    }

    /// Returns the applications, only those with a replica in `cluster` if there is one, and warnings.
    pub(in crate::acm) fn app_rows(
        &self,
        reading: &Reading<'_>,
        cluster: Option<&ClusterName>,
    ) -> (Vec<AppRow>, Vec<String>) {
        let mut apps = self.apps_in(reading);
        if cluster.is_some() {
            let replicas = self.replicas_in(reading);
            let there = replicas.iter().filter(|row| row.key.cluster.as_ref() == cluster);
            let there: std::collections::BTreeSet<_> = there.map(|row| &row.key.app).collect();
            apps.retain(|row| there.contains(row.key));
        }
        (
            apps.iter().map(|row| app_row(row, reading.tense())).collect(),
            self.warnings_about(reading.at, &[&self.apps]),
        )
    }

    pub(in crate::acm) fn node_rows(&self, reading: &Reading<'_>) -> (Vec<NodeRow>, Vec<String>) {
        let row = |row: &Row<'_, NodeState>| NodeRow {
            cluster: row.key.cluster.clone(),
            name: row.key.name.clone(),
            status: if is_in_doubt(row) { NodeStatus::Unknown } else { row.state.status },
            lead: row.state.is_lead && !is_in_doubt(row),
            since: if is_in_doubt(row) { self.last_gap_from() } else { row.state.since },
        };
        (self.nodes_in(reading).iter().map(row).collect(), self.warnings_about(reading.at, &[&self.nodes]))
    }

    pub(in crate::acm) fn replica_rows(&self, reading: &Reading<'_>) -> (Vec<ReplicaRow>, Vec<String>) {
        let row = |row: &Row<'_, ReplicaState>| ReplicaRow {
            namespace: row.key.app.namespace.clone(),
            app: row.key.app.name.clone(),
            service: row.key.service.clone(),
            index: row.key.index,
            cluster: row.key.cluster.clone(),
            node: row.key.node.clone(),
            phase: if is_in_doubt(row) { ReplicaPhase::Unknown } else { row.state.phase },
            restarting: row.state.is_restarting,
            since: (!is_in_doubt(row)).then_some(row.state.since),
        };
        let replicas = self.replicas_in(reading);
        let visible = replicas.iter().filter(|row| reading.sees(Some(&row.key.app.namespace)));
        (visible.map(row).collect(), self.warnings_about(reading.at, &[&self.replicas]))
    }

    /// Returns the changes of one cluster, its nodes and the replicas in it.
    pub(super) fn changes_in(&self, cluster: &ClusterName, query: &ChangesQuery) -> Vec<ChangeView> {
        let query = ChangesQuery { cluster: Some(cluster.clone()), ..query.clone() };
        let mut changes = self.changes(&Reading::present(&[]), &query).items;
        changes.retain(|change| change.subject.kind != SubjectKind::App);
        changes
    }
}

fn cell(row: &Row<'_, ClusterState>, figures: Option<&Figures>) -> ClusterCell {
    let state = row.state;
    let trouble = if is_in_doubt(row) { Some(NOT_HEARD_YET.to_owned()) } else { cluster_trouble(state) };
    ClusterCell {
        name: row.key.clone(),
        health: cluster_health(row),
        since: state.since.filter(|_| !is_in_doubt(row)),
        message: trouble.map(|rest| format!("it {rest}")),
        nodes: state.nodes,
        nodes_ready: state.nodes_ready,
        nodes_cordoned: Some(state.nodes_cordoned).filter(|count| *count > 0),
        replicas: state.replicas,
        draining: state.drained_since.map(|_| true),
        load: figures.and_then(|figures| figures.load_percent),
        version: state.version.as_deref().map(str::to_owned),
        carbon: figures.and_then(|figures| figures.carbon),
        labels: figures.iter().flat_map(|figures| figures.labels.iter().cloned()).collect(),
    }
}

fn app_row(row: &Row<'_, AppState>, tense: Tense) -> AppRow {
    let state = row.state;
    let problems = if is_in_doubt(row) { Vec::new() } else { problems_of(row, tense) };
    let explanation = problems.first().map(ToString::to_string).or_else(|| activity(state));
    AppRow {
        namespace: row.key.namespace.clone(),
        name: row.key.name.clone(),
        health: app_health(row),
        generation: state.generation,
        replicas_wanted: state.wanted,
        replicas_ready: if is_in_doubt(row) { 0 } else { state.ready },
        since: state.known_since().filter(|_| !is_in_doubt(row)),
        message: if is_in_doubt(row) { Some(format!("it {NOT_HEARD_YET}")) } else { explanation },
        problems,
    }
}

fn counts(scene: &Scene<'_>) -> FleetCounts {
    let mut counts = FleetCounts::default();
    for row in &scene.clusters {
        let health = cluster_health(row);
        counts.clusters += 1;
        *match health {
            ClusterHealth::Well => &mut counts.clusters_well,
            ClusterHealth::Degraded => &mut counts.clusters_degraded,
            ClusterHealth::Silent => &mut counts.clusters_silent,
            ClusterHealth::Unknown => &mut counts.clusters_unknown,
        } += 1;
        counts.nodes = counts.nodes.saturating_add(row.state.nodes);
        if matches!(health, ClusterHealth::Well | ClusterHealth::Degraded) {
            counts.nodes_ready = counts.nodes_ready.saturating_add(row.state.nodes_ready);
        }
    }
    for row in &scene.apps {
        counts.apps += 1;
        *match app_health(row) {
            AppHealth::Well => &mut counts.apps_well,
            AppHealth::Changing => &mut counts.apps_changing,
            AppHealth::Short => &mut counts.apps_short,
            AppHealth::Failed => &mut counts.apps_failed,
            AppHealth::Unknown => &mut counts.apps_unknown,
        } += 1;
        counts.replicas_wanted = counts.replicas_wanted.saturating_add(row.state.wanted);
        if !is_in_doubt(row) {
            counts.replicas_ready = counts.replicas_ready.saturating_add(row.state.ready);
        }
    }
    counts
}
