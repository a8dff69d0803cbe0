//! Lists of applications and replicas, and lists in pages.
//!
//! As in Kubernetes, a page has at most `limit` items and, if more may follow, a token that the next request
//! passes as `continue`. The token is a position in the list's order, so the member keeps no state, and an
//! item that exists throughout is listed exactly once.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_protocol::api::{AppView, List, ReplicaView};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName};

use super::copies::Copies;
use super::fleet::MemberFleet;
use super::intents::effective_intents;
use super::reachability::Reachability;
use super::replica_views::replica_views;
use super::residency::residency_intents;
use super::views::{AppSnapshot, add_labels, app_view};
use crate::acm::apps::Window;
use crate::acm::clusters::borders_of;
use crate::acm::directory::Directory;
use crate::acm::duplicates::DuplicateReplicas;
use crate::acm::history::LastDay;

/// Maximum number of members in a fleet in which a question about one application goes to all.
pub(super) const ASK_ALL_MAX: usize = 64;
/// Minimum number of applications read at once for a page of replicas, whose filter may drop most of them.
const APPS_PER_READ_MIN: usize = 256;

pub(super) fn limit_of(filter: &Filter) -> usize {
    filter.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Returns the filter's token. An empty one asks for the first page.
fn token_of(filter: &Filter) -> Option<&str> {
    filter.continue_from.as_deref().filter(|token| !token.is_empty())
}

/// Parses a position among applications: the uid of the first to list, and the number of its rows to skip.
pub(super) fn position_of(filter: &Filter) -> Result<(AppUid, usize), ApiError> {
    let parse = |token: &str| {
        let (uid, rows) = token.split_once('.')?;
        Some((AppUid(u128::from_str_radix(uid, 16).ok()?), rows.parse().ok()?))
    };
    token_of(filter).map_or(Some((AppUid(0), 0)), parse).ok_or_else(|| {
        let message = "continue is not a token from an earlier page of this list; begin without one";
        ApiError::invalid(message.to_owned())
    })
}

pub(super) fn token(uid: AppUid, rows: usize) -> String {
    format!("{:x}.{rows}", uid.0)
}

/// Returns one page of a complete list. It is ordered by `key`, a path of the form `A/B/…`.
pub(super) fn page_by_key<T>(
    kind: &str,
    items: Vec<T>,
    filter: &Filter,
    key: impl Fn(&T) -> String,
) -> List<T> {
    if filter.limit.is_none() && token_of(filter).is_none() {
        return List::new(kind, items);
    }
    let order = |a: &str, b: &str| a.split('/').cmp(b.split('/'));
    let mut keyed: Vec<(String, T)> = items.into_iter().map(|item| (key(&item), item)).collect();
    keyed.retain(|(key, _)| token_of(filter).is_none_or(|first| order(key, first).is_ge()));
    keyed.sort_by(|(a, _), (b, _)| order(a, b));
    let continue_from = keyed.get(limit_of(filter)).map(|(key, _)| key.clone());
    let items = keyed.into_iter().take(limit_of(filter)).map(|(_, item)| item).collect();
    List { continue_from, ..List::new(kind, items) }
}

/// Returns the clusters that one page of nodes or clusters needs. `sizes` has each cluster's number of items.
fn page_window(sizes: BTreeMap<&ClusterName, usize>, filter: &Filter) -> BTreeSet<ClusterName> {
    let first = token_of(filter).and_then(|token| token.split('/').next()).unwrap_or_default();
    let (mut window, mut items) = (BTreeSet::new(), 0);
    for (cluster, size) in sizes.into_iter().filter(|(cluster, _)| cluster.as_str() >= first) {
        // The first cluster may have been listed in part, and one more item tells that a page follows.
        items += if window.is_empty() { 0 } else { size };
        window.insert(cluster.clone());
        if items > limit_of(filter) {
            break;
        }
    }
    window
}

impl MemberFleet {
    /// Returns the clusters that one page needs, so that a page costs less than the whole list; `None` means
    /// all. A cluster has one item for each node, up to `items_max`.
    pub(super) fn clusters_of_page(
        &self,
        filter: &Filter,
        items_max: usize,
    ) -> Option<BTreeSet<ClusterName>> {
        if let Some(cluster) = &filter.cluster {
            return Some([cluster.clone()].into());
        }
        let shared_state = &self.member.shared_state;
        // An agent's views lack most nodes of other clusters.
        if filter.limit.is_none()
            || filter.node.is_some()
            || filter.selector.is_some()
            || !shared_state.own.is_hub()
        {
            return None;
        }
        shared_state.with_views(|views| {
            let mut sizes: BTreeMap<_, usize> = BTreeMap::new();
            for (cluster, view) in views.iter().filter_map(|view| Some((view.identity.cluster()?, view))) {
                let is_listed =
                    view.member().is_some_and(|member| NodeName::new(member.name.clone()).is_ok());
                let size = sizes.entry(cluster).or_default();
                *size = (*size + usize::from(is_listed)).min(items_max);
            }
            Some(page_window(sizes, filter))
        })
    }

    /// Returns up to `count` matching applications from `first` on, the uid of the next one, and warnings.
    pub(super) async fn apps_from(
        &self,
        filter: &Filter,
        first: AppUid,
        count: usize,
    ) -> Result<(Vec<AppSnapshot>, Option<AppUid>, Vec<String>), ApiError> {
        let window = Window { after: first.0.checked_sub(1).map(AppUid), count: count.saturating_add(1) };
        let (mut apps, warnings) = self.apps_in(filter, window).await?;
        let next = apps.get(count).map(|snapshot| snapshot.uid);
        apps.truncate(count);
        Ok((apps, next, warnings))
    }

    /// Returns the copies of these applications, as gossip and the survey report them.
    pub(super) async fn copies_of(&self, apps: &[AppSnapshot]) -> Copies {
        let survey = self.survey().await;
        let uids = apps.iter().map(|snapshot| snapshot.uid).collect();
        let mut copies = Copies::with_sources(&self.member.shared_state, boot_now(), apps);
        copies.add_survey(&survey, &uids);
        let replicas = apps.iter().flat_map(|snapshot| snapshot.app.replicas.values());
        let clusters = replicas.filter_map(|replica| Some(&replica.mandate.as_ref()?.cluster));
        copies.unknown_clusters =
            clusters.filter(|cluster| self.is_unreported(&survey, cluster)).cloned().collect();
        copies
    }

    pub(super) async fn list_apps(&self, filter: &Filter) -> Result<List<AppView>, ApiError> {
        let (apps, next, warnings) = self.apps_from(filter, position_of(filter)?.0, limit_of(filter)).await?;
        let copies = self.copies_of(&apps).await;
        let closure = self.closure_around(filter, &apps).await;
        let borders = borders_of(&self.member);
        let scaler_news = self.scaler_news();
        let reachability = Reachability::read(&self.member.shared_state);
        let views = apps.iter().map(|snapshot| {
            let rows = replica_views(snapshot, &copies);
            let mut view = app_view(snapshot, &rows, &copies);
            add_labels(&snapshot.app, &mut view);
            view.intents = effective_intents(&snapshot.app.spec.manifest_json);
            view.object = self.objects.of(view.namespace.as_str(), view.name.as_str());
            view.intents.extend(self.override_intents(&snapshot.app.spec));
            view.intents.extend(residency_intents(&snapshot.app.spec, &closure));
            for (shown, channel) in view.channels.iter_mut().zip(&snapshot.app.spec.context.channels) {
                let (from, to) = snapshot.app.spec.ends_of(channel);
                shown.released = borders.is_released(&from, &to);
            }
            view.conditions.extend(
                self.member.components.get::<DuplicateReplicas>().condition(&view.namespace, &view.name),
            );
            view.conditions.extend(scaler_news.condition(&snapshot.app));
            reachability.apply_to(&mut view);
            self.add_health(snapshot, &rows, &mut view);
            view.energy.last_day =
                self.member.components.get::<LastDay>().of(view.namespace.as_str(), view.name.as_str());
            view
        });
        Ok(List {
            warnings,
            continue_from: next.map(|uid| token(uid, 0)),
            ..List::new("App", views.collect())
        })
    }

    pub(super) async fn list_manifests(&self, filter: &Filter) -> Result<List<serde_json::Value>, ApiError> {
        let (apps, next, warnings) = self.apps_from(filter, position_of(filter)?.0, limit_of(filter)).await?;
        let wanted = apps.iter().filter(|snapshot| !snapshot.app.deleting);
        let manifests =
            wanted.filter_map(|snapshot| serde_json::from_str(&snapshot.app.spec.manifest_json).ok());
        let continue_from = next.map(|uid| token(uid, 0));
        Ok(List { warnings, continue_from, ..List::new("Manifest", manifests.collect()) })
    }

    pub(super) async fn list_replicas(&self, filter: &Filter) -> Result<List<ReplicaView>, ApiError> {
        let ((first, skipped), limit) = (position_of(filter)?, limit_of(filter));
        let (mut list, mut next) = (List::new("Replica", Vec::new()), Some(first));
        let is_selected = |row: &ReplicaView| {
            (filter.cluster.is_none() || row.cluster == filter.cluster)
                && (filter.node.is_none() || row.node == filter.node)
        };
        'pages: while let Some(from) = next {
            let (apps, after, warnings) = self.apps_from(filter, from, limit.max(APPS_PER_READ_MIN)).await?;
            let new: Vec<_> = warnings.into_iter().filter(|text| !list.warnings.contains(text)).collect();
            list.warnings.extend(new);
            let copies = self.copies_of(&apps).await;
            for snapshot in &apps {
                let rows = replica_views(snapshot, &copies).into_iter().filter(is_selected).enumerate();
                for (number, row) in rows.skip(if snapshot.uid == first { skipped } else { 0 }) {
                    if list.items.len() == limit {
                        list.continue_from = Some(token(snapshot.uid, number));
                        break 'pages;
                    }
                    list.items.push(row);
                }
            }
            next = after;
        }
        self.member.decisions.name_latest(&mut list.items);
        Ok(list)
    }

    /// Returns the clusters whose members may know something about the filter's application: those of its
    /// mandates, copies and home, and those that this member chose for it. `None` means all clusters.
    pub(super) async fn clusters_involved(&self, filter: &Filter) -> Option<BTreeSet<ClusterName>> {
        let shared_state = &self.member.shared_state;
        let is_large = shared_state.with_views(|views| views.iter().nth(ASK_ALL_MAX).is_some());
        let name =
            filter.app.as_ref().filter(|_| is_large && filter.cluster.is_none() && filter.node.is_none())?;
        let (apps, _) = self.all_apps(filter).await.ok()?;
        let replicas = apps.iter().flat_map(|snapshot| snapshot.app.replicas.values());
        let mandates = replicas.flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
        let mut clusters: BTreeSet<_> = mandates.map(|held| held.cluster.clone()).collect();
        clusters.extend(self.member.decisions.chosen_clusters(name));
        clusters.extend(shared_state.own.cluster().cloned());
        Directory::read(shared_state, |entries, views| {
            let members =
                apps.iter().flat_map(|found| entries.reporters(found.uid).chain([found.app.epoch.owner]));
            clusters.extend(members.filter_map(|member| views.get(member)?.identity.cluster().cloned()));
        });
        Some(clusters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_nodes_read_few_clusters_and_add_up_to_the_whole_list() {
        let clusters: Vec<_> =
            (0..40).map(|number| ClusterName::new(format!("c-{number}")).unwrap()).collect();
        let sizes: BTreeMap<_, _> = clusters.iter().zip([0, 1, 7, 2].into_iter().cycle()).collect();
        let nodes_of = |cluster: &ClusterName| -> Vec<String> {
            (0..sizes[cluster]).map(|node| format!("{cluster}/{node}")).collect()
        };
        let (mut filter, mut listed) = (Filter { limit: Some(3), ..Filter::default() }, Vec::new());
        loop {
            let window = page_window(sizes.clone(), &filter);
            assert!(window.len() <= 5, "{window:?}");
            let page =
                page_by_key("Node", window.iter().flat_map(nodes_of).collect(), &filter, String::clone);
            listed.extend(page.items);
            filter.continue_from = page.continue_from;
            if filter.continue_from.is_none() {
                break;
            }
        }
        assert_eq!(listed, sizes.keys().copied().flat_map(nodes_of).collect::<Vec<_>>());
    }

    #[test]
    fn pages_list_each_item_once_although_earlier_ones_vanish() {
        let mut items = vec!["a/2", "a-1/1", "a/1", "b/1", "c/1"];
        let (mut filter, mut listed) = (Filter { limit: Some(2), ..Filter::default() }, Vec::new());
        loop {
            let page = page_by_key("Node", items.clone(), &filter, ToString::to_string);
            items.retain(|item| Some(item) != page.items.first());
            listed.extend(page.items);
            filter.continue_from = page.continue_from;
            if filter.continue_from.is_none() {
                break;
            }
        }
        assert_eq!(listed, ["a/1", "a/2", "a-1/1", "b/1", "c/1"]);
    }

    #[test]
    fn token_is_read_back_and_any_other_text_is_refused() {
        let position = |text: String| position_of(&Filter { continue_from: Some(text), ..Filter::default() });
        assert_eq!(position(token(AppUid(u128::MAX), 3)).unwrap(), (AppUid(u128::MAX), 3));
        assert_eq!(position(String::new()).unwrap(), (AppUid(0), 0));
        assert!(position("web".into()).is_err());
    }
}
