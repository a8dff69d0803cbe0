//! The shell of the log of changes (`acm/changes/`), and the answers from it.
//!
//! | file | concept |
//! |---|---|
//! | `recorder` | the actor that feeds the log |
//! | `places`, `apps` | its judgement of clusters, nodes and hubs; of applications and replicas |
//! | `scaled`, `sourced` | the applications to assess again when a scaler's problem or a source changes |
//! | `other_homes` | a hub's questions to the homes of applications that are not its own |
//! | `look` | an agent's questions to other clusters, while somebody reads its log |
//! | `times` | the true times of conditions |

mod apps;
mod look;
mod other_homes;
mod places;
mod recorder;
mod scaled;
mod sourced;
mod times;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_api::feed::{
    AppRow, AppStates, ChangesQuery, ChangesView, Feed, MemberTraits, NodeRow, NodeStates, ReplicaRow,
    ReplicaStates, RowQuery, SummaryView, UpdateView,
};
use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::List;
use codeco_protocol::ids::{ClusterName, Namespace};
use codeco_protocol::units::WallTime;
use tokio::sync::Semaphore;

use self::look::LOOK_PAUSE;
pub(in crate::acm) use self::look::answer_changes;
pub(in crate::acm) use self::recorder::recorder_child;
use super::fleet::MemberFleet;
use super::listing::page_by_key;
use crate::acm::changes::{Changes, ClusterQuery, ClusterReport, Reading};

/// The answers of other members about a past time.
#[derive(Default)]
struct Past {
    /// `None` is the present.
    at: Option<WallTime>,
    reports: Vec<ClusterReport>,
    warnings: Vec<String>,
}

impl Past {
    fn reading<'a>(&'a self, namespaces: &'a [Namespace]) -> Reading<'a> {
        Reading { namespaces, at: self.at, reports: &self.reports }
    }
}

impl MemberFleet {
    pub(super) fn change_log(&self) -> Arc<Changes> {
        Changes::of(&self.member)
    }

    /// Makes the log ready for a question about a time, or about the present.
    async fn prepare(
        &self,
        namespaces: &[Namespace],
        at: Option<u64>,
        cluster: Option<&ClusterName>,
    ) -> Past {
        let Some(at) = at.map(WallTime).filter(|at| *at < wall_now()) else {
            self.await_look(namespaces).await;
            return Past::default();
        };
        self.begin_look(namespaces).await;
        let (reports, mut warnings) = self.ask_clusters(&ClusterQuery::States(Some(at)), cluster).await;
        warnings.extend(self.unlooked_warning(at));
        Past { at: Some(at), reports, warnings }
    }

    /// Removes a cluster from the log. Returns `false` if it is not there.
    pub(super) fn remove_from_log(&self, cluster: &ClusterName) -> bool {
        let changes = self.change_log();
        let is_known = changes.is_kept() && changes.log().clusters.get(cluster).is_some();
        if is_known {
            changes.log().remove_cluster(wall_now(), cluster);
            changes.commit();
        }
        is_known
    }
}

fn page<T>(
    kind: &str,
    rows: Vec<T>,
    warnings: [Vec<String>; 2],
    query: &RowQuery,
    key: fn(&T) -> String,
) -> List<T> {
    let filter =
        Filter { limit: query.limit, continue_from: query.continue_from.clone(), ..Filter::default() };
    List { warnings: warnings.into_iter().flatten().collect(), ..page_by_key(kind, rows, &filter, key) }
}

/// Returns `true` if nothing is `wanted`, or it is `found`.
fn fits<T: PartialEq>(wanted: Option<&T>, found: Option<&T>) -> bool {
    wanted.is_none() || wanted == found
}

#[async_trait]
impl Feed for MemberFleet {
    fn traits(&self) -> MemberTraits {
        MemberTraits { is_hub: self.member.shared_state.own.is_hub(), takes_faults: self.faults.is_enabled() }
    }

    fn stream_places(&self) -> Arc<Semaphore> {
        Arc::clone(&self.change_log().stream_places)
    }

    async fn summary(&self, namespaces: &[Namespace], at: Option<u64>) -> SummaryView {
        let past = self.prepare(namespaces, at, None).await;
        let mut summary = self.change_log().log().summary(wall_now(), &past.reading(namespaces));
        summary.warnings.extend(past.warnings);
        self.objects.amend_attention(namespaces, &mut summary.attention);
        summary
    }

    async fn changes(&self, namespaces: &[Namespace], query: &ChangesQuery) -> ChangesView {
        self.await_look(namespaces).await;
        let question = ClusterQuery::Changes(query.clone());
        let (reports, warnings) = self.ask_clusters(&question, query.cluster.as_ref()).await;
        let reading = Reading { namespaces, at: None, reports: &reports };
        let mut view = self.change_log().log().changes(&reading, query);
        view.warnings.extend(warnings);
        view
    }

    async fn app_rows(&self, namespaces: &[Namespace], query: &RowQuery) -> Result<List<AppRow>, ApiError> {
        let state = query.state.as_deref().map(AppStates::named).transpose()?;
        let past = self.prepare(namespaces, query.at, query.cluster.as_ref()).await;
        let (mut rows, warnings) =
            self.change_log().log().app_rows(&past.reading(namespaces), query.cluster.as_ref());
        let search = query.search();
        rows.retain(|row| {
            fits(query.namespace.as_ref(), Some(&row.namespace))
                && fits(query.app.as_ref(), Some(&row.name))
                && state.as_ref().is_none_or(|state| state.include_row(row))
                && search.finds(|| format!("{}/{}", row.namespace, row.name))
        });
        Ok(page("AppRow", rows, [warnings, past.warnings], query, |row| {
            format!("{}/{}", row.namespace, row.name)
        }))
    }

    async fn node_rows(&self, namespaces: &[Namespace], query: &RowQuery) -> Result<List<NodeRow>, ApiError> {
        let states = query.state.as_deref().map(NodeStates::named).transpose()?;
        let past = self.prepare(namespaces, query.at, query.cluster.as_ref()).await;
        let (mut rows, warnings) = self.change_log().log().node_rows(&past.reading(namespaces));
        let search = query.search();
        rows.retain(|row| {
            fits(query.cluster.as_ref(), Some(&row.cluster))
                && fits(query.node.as_ref(), Some(&row.name))
                && states.is_none_or(|states| states.include(row.status))
                && search.finds(|| format!("{}/{}", row.cluster, row.name))
        });
        Ok(page("NodeRow", rows, [warnings, past.warnings], query, |row| {
            format!("{}/{}", row.cluster, row.name)
        }))
    }

    async fn replica_rows(
        &self,
        namespaces: &[Namespace],
        query: &RowQuery,
    ) -> Result<List<ReplicaRow>, ApiError> {
        let state = query.state.as_deref().map(ReplicaStates::named).transpose()?;
        let past = self.prepare(namespaces, query.at, query.cluster.as_ref()).await;
        let (mut rows, warnings) = self.change_log().log().replica_rows(&past.reading(namespaces));
        let search = query.search();
        rows.retain(|row| {
            fits(query.namespace.as_ref(), Some(&row.namespace))
                && fits(query.app.as_ref(), Some(&row.app))
                && fits(query.cluster.as_ref(), row.cluster.as_ref())
                && fits(query.node.as_ref(), row.node.as_ref())
                && state.as_ref().is_none_or(|state| state.include_row(row))
                && search.finds(|| format!("{}/{}/{}-{}", row.namespace, row.app, row.service, row.index))
        });
        let key = |row: &ReplicaRow| {
            let cluster = row.cluster.as_ref().map_or("", ClusterName::as_str);
            let node = row.node.as_ref().map_or("", codeco_protocol::ids::NodeName::as_str);
            format!("{}/{}/{}/{:010}/{cluster}/{node}", row.namespace, row.app, row.service, row.index)
        };
        Ok(page("ReplicaRow", rows, [warnings, past.warnings], query, key))
    }

    async fn update(&self, namespaces: &[Namespace], after: Option<&str>, wait: Duration) -> UpdateView {
        let changes = self.change_log();
        let mut versions = changes.subscribe();
        if after.is_none() {
            self.await_look(namespaces).await;
        } else {
            self.begin_look(namespaces).await;
        }
        let is_up_to_date = after == Some(changes.log().cursor().as_str());
        if is_up_to_date {
            // An agent learns of other clusters only when it looks again.
            let wait = if self.member.shared_state.own.is_hub() { wait } else { wait.min(LOOK_PAUSE) };
            let _ = tokio::time::timeout(wait, versions.changed()).await;
        }
        let mut update = self.change_log().log().update(wall_now(), namespaces, after);
        if let Some(summary) = &mut update.summary {
            self.objects.amend_attention(namespaces, &mut summary.attention);
        }
        if let Some(attention) = &mut update.attention {
            self.objects.amend_attention(namespaces, attention);
        }
        update
    }
}
