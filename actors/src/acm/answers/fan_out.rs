//! Queries other members and merges their answers. Warnings name the members that could not be asked.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_placement::home::App;
use codeco_placement::home::Unplaced;
use codeco_protocol::api::NodeView;
use codeco_protocol::api::StatusReason;
use codeco_protocol::gossip::AppFact;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId};
use futures::future::{BoxFuture, join_all};
use serde::de::DeserializeOwned;

use super::fleet::MemberFleet;
use super::listing::ASK_ALL_MAX;
use super::naming::{QualifyNames, display_name};
use super::silence::failure_warning;
use super::survey::{Survey, clusters_are};
use super::views::AppSnapshot;
use crate::acm::apps::{Window, ask_apps, owned_by};
use crate::acm::changes::Origin;
use crate::acm::directory::Directory;
use crate::acm::passing::{ask_along, passes_within_cluster};

/// Maximum number of applications that the warnings of one list name.
const WARNED_APPS_MAX: usize = 100;

/// A member, its name, and the applications that it listed or the reason why it did not.
pub(super) type Answer = (MemberId, String, Result<Vec<(AppUid, App)>, String>);

/// Returns `true` if an application matches the filter, and its home is not among those that `answered`.
fn is_missing(filter: &Filter, answered: &BTreeSet<MemberId>, app: &App) -> bool {
    !answered.contains(&app.epoch.owner)
        && filter.includes_app(&app.spec.context.namespace, &app.spec.context.name)
}

/// Returns one warning for all applications that are shown from backups, each with the name of its standby.
fn backup_warning(shown: &[(&App, &str)]) -> Option<String> {
    let (app, standby) = shown.first()?;
    let name = format!("{}/{}", app.spec.context.namespace, app.spec.context.name);
    Some(match shown.len() {
        1 => format!(
            "the hub or agent that manages {name} is unreachable, so its state is from a backup on {standby} and may \
             be outdated; see `codeco status`"
        ),
        count => format!(
            "the hub or agent that manages {count} apps, such as {name}, is unreachable, so their state is from \
             backups and may be outdated; see `codeco status`"
        ),
    })
}

impl MemberFleet {
    /// Returns the matching applications of this home and of every reachable one, with warnings for those
    /// that are missing.
    pub(super) async fn all_apps(
        &self,
        filter: &Filter,
    ) -> Result<(Vec<AppSnapshot>, Vec<String>), ApiError> {
        self.apps_in(filter, Window::ALL).await
    }

    /// Asks the homes of the matching applications, and then the keepers of those that did not answer.
    /// Returns their answers, this member's backups among them, and the members that answered.
    async fn ask_holders(
        &self,
        filter: &Filter,
        window: Window,
        survey: &Survey,
    ) -> (Vec<Answer>, BTreeSet<MemberId>) {
        let shared_state = &self.member.shared_state;
        let mut holdings = Directory::read(shared_state, |entries, views| {
            // In a small fleet every home is asked, because its latest application may not be gossiped yet.
            let is_large = views.iter().nth(ASK_ALL_MAX).is_some();
            if is_large { entries.holdings(filter) } else { entries.holdings(&Filter::default()) }
        });
        for node in survey.nodes() {
            holdings.extend(node.homes.iter().map(|home| (*home, node.view.id)));
        }
        let (mut answers, mut answered) = (Vec::<Answer>::new(), BTreeSet::from([shared_state.own.id]));
        let homes: BTreeSet<_> =
            holdings.iter().filter(|(home, holder)| home == holder).map(|(home, _)| *home).collect();
        let is_own =
            |home: MemberId, app: &App| app.epoch.owner == home && is_missing(filter, &BTreeSet::new(), app);
        let requests = homes.iter().map(|home| self.ask_holder(*home, window, move |app| is_own(*home, app)));
        answers.extend(join_all(requests).await);
        answered.extend(answers.iter().filter(|(.., answer)| answer.is_ok()).map(|(home, ..)| *home));
        let has_failed = |member: &MemberId| homes.contains(member) && !answered.contains(member);
        let orphaned =
            holdings.iter().filter(|(home, holder)| !answered.contains(home) && !has_failed(holder));
        let keepers: BTreeSet<_> = orphaned.map(|(_, holder)| *holder).collect();
        let requests =
            keepers.iter().map(|id| self.ask_holder(*id, window, |app| is_missing(filter, &answered, app)));
        let kept = join_all(requests).await;
        answered.extend(kept.iter().filter(|(.., answer)| answer.is_ok()).map(|(keeper, ..)| *keeper));
        // A home's silence was noted above. A keeper's matters only if gossip has not told of that home.
        let is_unheard = |home: MemberId| {
            !homes.contains(&home)
                && !holdings.iter().any(|(of, holder)| *of == home && answered.contains(holder))
        };
        let keeps_unheard = |keeper: MemberId| {
            survey.node(keeper).is_some_and(|node| node.homes.iter().any(|home| is_unheard(*home)))
        };
        answers
            .extend(kept.into_iter().filter(|(keeper, _, answer)| answer.is_ok() || keeps_unheard(*keeper)));
        let (filter, covered) = (filter.clone(), answered.clone());
        let local = self.read_home(move |home| {
            let backups = home
                .backups()
                .filter(|(uid, backup)| Some(*uid) > window.after && !covered.contains(&backup.epoch.owner));
            let apps = backups.filter_map(|(uid, backup)| Some((uid, backup.app(uid)?)));
            apps.filter(|(_, app)| is_missing(&filter, &covered, app)).take(window.count).collect()
        });
        answers.push((shared_state.own.id, self.member.full_name(), Ok(local.await.unwrap_or_default())));
        (answers, answered)
    }

    pub(super) async fn ask_holder(
        &self,
        id: MemberId,
        window: Window,
        is_wanted: impl Fn(&App) -> bool,
    ) -> Answer {
        let shared_state = &self.member.shared_state;
        let known = shared_state
            .with_views(|views| views.get(id).map(|view| (display_name(view), view.age(boot_now()))));
        let route = self.route_to(id, &InspectRequest::Apps(None)).await;
        let is_connected = route.first().is_some_and(|first| shared_state.link(*first).is_some());
        let answer = match &known {
            _ if is_connected => ask_apps(shared_state, &route, window, is_wanted).await,
            Some((_, age)) => Err(format!("is not connected, and was last seen {} s ago", age.0 / 1_000_000)),
            None => Err("is not connected".to_owned()),
        };
        let name = match known {
            Some((name, _)) => name,
            None => self
                .survey()
                .await
                .node(id)
                .map_or_else(|| id.to_string(), |node| format!("{}/{}", node.view.cluster, node.view.name)),
        };
        (id, name, answer)
    }

    /// Like `all_apps`, but only for the applications in `window`, in the order of their uids.
    pub(super) async fn apps_in(
        &self,
        filter: &Filter,
        window: Window,
    ) -> Result<(Vec<AppSnapshot>, Vec<String>), ApiError> {
        let mut apps = self.apps_now(filter, window).await?;
        let survey = self.survey().await;
        let (answers, answered) = self.ask_holders(filter, window, &survey).await;
        // The newest backup of each application, with the name of its keeper.
        let mut backups: BTreeMap<AppUid, (AppSnapshot, String)> = BTreeMap::new();
        // The members that did not answer: id, name and the reason.
        let mut unanswered = Vec::new();
        for (id, name, answer) in answers {
            match answer {
                Ok(list) => {
                    for (uid, app) in list {
                        let snapshot = AppSnapshot::foreign(uid, app, name.clone(), Origin::OtherHome);
                        // A member lists the applications that it owns and its backups. Keep the newest
                        // backup of each.
                        if snapshot.app.epoch.owner == id {
                            apps.push(snapshot);
                        } else if backups
                            .get(&uid)
                            .is_none_or(|(other, _)| other.app.is_behind(&snapshot.app))
                        {
                            backups.insert(uid, (snapshot, name.clone()));
                        }
                    }
                }
                Err(why) => unanswered.push((id, name, why)),
            }
        }
        // A home may not know yet that another one adopted its application: the higher epoch wins.
        apps.sort_by_key(|other| (other.uid, std::cmp::Reverse(other.app.epoch)));
        apps.dedup_by_key(|other| other.uid);
        // Each application, with the keeper if its backup is shown.
        let mut found: BTreeMap<_, _> =
            apps.into_iter().map(|snapshot| (snapshot.uid, (snapshot, None))).collect();
        // A backup is shown only if its home did not answer and no other home has the application.
        for (uid, (mut snapshot, keeper)) in backups {
            let owner = snapshot.app.epoch.owner;
            if !answered.contains(&owner) {
                let home = self.member.shared_state.name_of(owner);
                snapshot.home = Some(format!("{home} (copy at {keeper})"));
                snapshot.origin = Origin::Backup;
                // A backup lacks the reason of a wait, and nobody asks for bids now.
                for replica in snapshot.app.replicas.values_mut().filter(|replica| replica.mandate.is_none())
                {
                    let message =
                        "it has no cluster yet, and the hub or agent that chooses one is unreachable";
                    replica.waiting = Some(Unplaced::new(StatusReason::HomeUnreachable, message));
                }
                found.entry(uid).or_insert((snapshot, Some(keeper)));
            }
        }
        // A full window ends with its last application; the next one covers the rest.
        let last = found.keys().nth(window.count.saturating_sub(1)).copied().unwrap_or(AppUid(u128::MAX));
        found.retain(|uid, _| *uid <= last);
        let backups = found.iter_mut().filter(|(_, (_, keeper))| keeper.is_some());
        self.add_schedule_reports(backups.map(|(uid, (snapshot, _))| (*uid, &mut snapshot.app)).collect())
            .await;
        let shown = found.values().filter_map(|(snapshot, keeper)| Some((&snapshot.app, keeper.as_deref()?)));
        let mut warnings = Vec::from_iter(backup_warning(&shown.collect::<Vec<_>>()));
        for (id, name, why) in unanswered {
            let facts: Vec<AppFact> = self.member.shared_state.with_views(|views| {
                views.get(id).into_iter().flat_map(|view| view.apps().cloned()).collect()
            });
            let not_included = owned_by(filter, id, &facts).filter(|app| {
                Some(app.uid) > window.after && app.uid <= last && !found.contains_key(&app.uid)
            });
            let mut names: Vec<String> =
                not_included.map(|app| format!("{}/{}", app.namespace, app.name)).collect();
            if names.len() > WARNED_APPS_MAX {
                let more = names.split_off(WARNED_APPS_MAX).len();
                names.push(format!("and {more} more"));
            }
            if !names.is_empty() {
                warnings.push(format!("home {name} of {}: {why}: not included", names.join(", ")));
            } else if facts.is_empty() && survey.node(id).is_some() {
                warnings.push(format!("node {name}: {why}: the applications that it holds may be missing"));
            }
        }
        let is_unlisted = |uid: AppUid| Some(uid) > window.after && uid <= last && !found.contains_key(&uid);
        warnings.extend(self.warn_of_unlisted(filter, &answered, is_unlisted));
        // An unknown cluster may be the home of others, but not of one that was found by its name.
        if found.is_empty() || filter.app.is_none() || filter.namespace.is_none() {
            warnings.extend(survey.warnings(None));
        }
        Ok((found.into_values().map(|(snapshot, _)| snapshot).collect(), warnings))
    }

    /// Returns a warning if this node runs replicas of applications that nobody has listed, as after a boot without its
    /// neighbours and its uplink.
    fn warn_of_unlisted(
        &self,
        filter: &Filter,
        answered: &BTreeSet<MemberId>,
        is_unlisted: impl Fn(AppUid) -> bool,
    ) -> Option<String> {
        let own_view = self.member.shared_state.own_view(boot_now());
        let unlisted = own_view.replicas().filter(|copy| {
            is_unlisted(copy.replica.app)
                && !answered.contains(&copy.token.epoch.owner)
                && filter.includes_app(&copy.namespace, &copy.app)
        });
        let names: Vec<String> = unlisted
            .map(|copy| {
                format!("{}/{}/{}-{}", copy.namespace, copy.app, copy.replica.service, copy.replica.index)
            })
            .take(WARNED_APPS_MAX)
            .collect();
        (!names.is_empty()).then(|| {
            format!(
                "this node also runs {}, not shown because no hub or agent that knows the app is reachable; `codeco logs` \
                 and `codeco exec` accept such a name",
                names.join(", ")
            )
        })
    }

    /// Returns the matching nodes other than this member that may be asked for `request`. The warnings name the
    /// clusters that are left out.
    pub(super) async fn other_nodes(
        &self,
        filter: &Filter,
        request: &InspectRequest,
    ) -> (Vec<NodeView>, Vec<String>) {
        let involved = self.clusters_involved(filter).await;
        let (mut nodes, mut warnings) = self.nodes_of_fleet(filter, involved.as_ref()).await;
        NodeView::drop_predecessors(&mut nodes);
        nodes.retain(|node| node.id != self.member.shared_state.own.id);
        warnings.extend(self.drop_walled_off(&mut nodes, request));
        (nodes, warnings)
    }

    /// Drops the nodes of other clusters if they would refuse `request` from this member, and returns a warning then.
    fn drop_walled_off(&self, nodes: &mut Vec<NodeView>, request: &InspectRequest) -> Option<String> {
        let own = self.member.shared_state.own.cluster().filter(|_| !request.crosses_clusters())?;
        let others: Vec<NodeView> = nodes.extract_if(.., |node| node.cluster != *own).collect();
        let mut names: Vec<&str> = others.iter().map(|node| node.cluster.as_str()).collect();
        names.dedup();
        (!names.is_empty()).then(|| {
            format!("{} not shown, because no hub is reachable and an agent sees only its own cluster; ask for one with --cluster", clusters_are(&names))
        })
    }

    /// Queries all other matching nodes concurrently. Returns their items, and warnings that name the nodes and
    /// clusters that cannot be reached or do not answer.
    pub(super) async fn ask_nodes<T: DeserializeOwned + QualifyNames>(
        &self,
        filter: &Filter,
        request: InspectRequest,
    ) -> (Vec<T>, Vec<String>) {
        let (mut nodes, mut warnings) = self.other_nodes(filter, &request).await;
        warnings.extend(self.drop_silent(filter, &mut nodes).await);
        let answers = join_all(nodes.iter().map(|node| self.inspect_node(node.id, request.clone()))).await;
        let mut items = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            match items_of(node, answer) {
                Ok(list) => items.extend::<Vec<T>>(list),
                Err(warning) => warnings.push(warning),
            }
        }
        (items, warnings)
    }

    /// Queries the leads of all matching clusters concurrently. Warnings name the clusters without an answer.
    pub(super) async fn ask_leads<T: DeserializeOwned>(
        &self,
        filter: &Filter,
        request: &InspectRequest,
    ) -> (Vec<T>, Vec<String>) {
        let (mut nodes, mut warnings) = self.nodes_of_fleet(filter, None).await;
        warnings.extend(self.drop_walled_off(&mut nodes, request));
        let clusters: BTreeSet<ClusterName> = nodes.into_iter().map(|node| node.cluster).collect();
        let requests = clusters.into_iter().map(|cluster| async move {
            let Some(lead) = self.find_lead(&cluster).await else {
                return Err(format!("cluster {cluster} is not included, because it has no reachable leader"));
            };
            let answer = self.inspect_node(lead, request.clone()).await;
            let answer = answer.map_err(|error| format!("the leader of cluster {cluster}: {error}"))?;
            serde_json::from_slice(&answer)
                .map_err(|error| format!("the leader of cluster {cluster}: {error}"))
        });
        let mut items = Vec::new();
        for answer in join_all(requests).await {
            match answer {
                Ok(item) => items.push(item),
                Err(warning) => warnings.push(warning),
            }
        }
        (items, warnings)
    }

    /// Like `lead_of`, but an agent also finds the leads that gossip does not tell it of.
    pub(super) async fn find_lead(&self, cluster: &ClusterName) -> Option<MemberId> {
        match self.survey_of(Some(cluster)).await.sites.get(cluster) {
            Some(site) => site.report.nodes.iter().find(|node| node.view.lead).map(|node| node.view.id),
            None => self.lead_of(cluster),
        }
    }

    /// Returns the members through which `request` reaches another member, and that member last. Without such a
    /// route it is the member alone.
    async fn route_to(&self, id: MemberId, request: &InspectRequest) -> Vec<MemberId> {
        let shared_state = &self.member.shared_state;
        if shared_state.own.is_hub() || shared_state.link(id).is_some() {
            return vec![id];
        }
        // With rules a home shows its applications only for a person, whose proof is never passed on.
        let needs_person = matches!(request, InspectRequest::Apps(_)) && self.member.rules().get().is_some();
        let is_in_own_cluster = shared_state.with_views(|views| {
            views.get(id).is_some_and(|view| view.identity.role == shared_state.own.role)
        });
        let route = if needs_person {
            None
        } else if is_in_own_cluster {
            let lead = self.member.fact().lead.filter(|lead| ![id, shared_state.own.id].contains(lead));
            lead.filter(|_| passes_within_cluster(request)).map(|lead| vec![lead, id])
        } else if request.crosses_clusters() {
            self.survey().await.route_to(id)
        } else {
            None
        };
        route.unwrap_or_else(|| vec![id])
    }

    /// Queries a node, which may be this member. An agent reaches a node that it has no connection to through leads,
    /// if the request [may be passed on](InspectRequest::crosses_clusters).
    pub(super) fn inspect_node(
        &self,
        id: MemberId,
        request: InspectRequest,
    ) -> BoxFuture<'_, Result<Vec<u8>, InspectError>> {
        Box::pin(async move {
            let shared_state = &self.member.shared_state;
            if id == shared_state.own.id {
                let inspector = shared_state
                    .inspector
                    .get()
                    .ok_or_else(|| InspectError::Unreachable("is still starting".into()))?;
                return inspector.answer(&shared_state.own, request).await.map_err(InspectError::Refused);
            }
            let route = self.route_to(id, &request).await;
            ask_along(shared_state, &route, request).await
        })
    }

    /// Returns this member's own `items` with fleet-wide names, or nothing if the filter excludes this
    /// member.
    pub(super) fn local_items<T: QualifyNames>(&self, filter: &Filter, mut items: Vec<T>) -> Vec<T> {
        match self.member.shared_state.own.cluster() {
            // A hub has no cluster: any filter by cluster or node excludes it.
            None if filter.cluster.is_none() && filter.node.is_none() => items,
            None => Vec::new(),
            Some(cluster) => {
                let cluster_matches = filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster);
                let node_matches = filter.node.as_ref().is_none_or(|node| node.as_str() == self.member.name);
                if !cluster_matches || !node_matches {
                    return Vec::new();
                }
                items.iter_mut().for_each(|item| item.qualify_names(cluster, &self.member.name));
                items
            }
        }
    }
}

/// Reads the list that a node has answered with, and makes its names fleet-wide. The error is a warning.
pub(super) fn items_of<T: DeserializeOwned + QualifyNames>(
    node: &NodeView,
    answer: Result<Vec<u8>, InspectError>,
) -> Result<Vec<T>, String> {
    let name = format!("{}/{}", node.cluster, node.name);
    let bytes = answer.map_err(|error| failure_warning(node, &error))?;
    let mut items: Vec<T> = serde_json::from_slice(&bytes)
        .map_err(|e| format!("node {name} is not included: its answer cannot be read ({e})"))?;
    items.iter_mut().for_each(|item| item.qualify_names(&node.cluster, node.name.as_str()));
    Ok(items)
}
