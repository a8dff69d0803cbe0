//! Queries other members and merges their answers. Warnings name the members that could not be asked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::api::NodeView;
use codeco_protocol::gossip::AppFact;
use codeco_protocol::ids::{AppUid, ClusterName, Identity, MemberId};
use codeco_transport::PeerConnection;
use futures::future::join_all;
use serde::de::DeserializeOwned;

use super::fleet::{MemberFleet, matches};
use super::naming::{QualifyNames, display_name};
use super::views::AppSnapshot;
use crate::acm::apps::{ask_apps, owned_by};
use crate::acm::fleet::{ApiError, Filter};
use crate::clock::boot_now;
use crate::fabric::{InspectError, InspectRequest, inspect};
use crate::swm::actor::ask;

impl MemberFleet {
    /// Returns the applications of this home and of every reachable one, with warnings for matching
    /// applications that are missing.
    pub(super) async fn all_apps(
        &self,
        filter: &Filter,
    ) -> Result<(Vec<AppSnapshot>, Vec<String>), ApiError> {
        let mut apps = self.apps_now().await?;
        let (shared_state, now) = (&self.member.shared_state, boot_now());
        let homes: Vec<(Identity, String, Vec<AppFact>)> = shared_state.with_views(|views| {
            let with_apps = views.iter().filter(|view| view.apps().next().is_some());
            with_apps
                .map(|view| (view.identity.clone(), display_name(view), view.apps().cloned().collect()))
                .collect()
        });
        let requests = homes.into_iter().map(|(identity, name, facts)| async move {
            let age = shared_state.view(identity.id).map_or(0, |view| view.age(now).0 / 1_000_000);
            let answer = match shared_state.link(identity.id) {
                Some(link) => ask_apps(&link).await,
                None => Err(format!("is not connected, and was last heard {age} s ago")),
            };
            (identity, name, facts, answer)
        });
        let mut warnings = Vec::new();
        // The newest backup of each application, with the name of its keeper.
        let mut backups: BTreeMap<AppUid, (AppSnapshot, String)> = BTreeMap::new();
        // The members that did not answer: identity, name, published application facts and the reason.
        let mut unanswered = Vec::new();
        let mut answered: BTreeSet<MemberId> = BTreeSet::from([shared_state.own.id]);
        let local_backups = ask(&self.home, |home, _, _| {
            home.backups().filter_map(|(uid, backup)| Some((uid, backup.app(uid)?))).collect::<Vec<_>>()
        });
        // This member's own backups are merged like one more answer.
        let local_answer = (
            shared_state.own.clone(),
            self.member.name.clone(),
            Vec::new(),
            Ok(local_backups.await.unwrap_or_default()),
        );
        for (identity, name, facts, answer) in join_all(requests).await.into_iter().chain([local_answer]) {
            match answer {
                Ok(list) => {
                    answered.insert(identity.id);
                    for (uid, app) in list {
                        let snapshot =
                            AppSnapshot { uid, app, changes: Vec::new(), home: Some(name.clone()) };
                        // A member lists the applications that it owns and its backups. Keep the newest
                        // backup of each.
                        if snapshot.app.epoch.owner == identity.id {
                            apps.push(snapshot);
                        } else if backups
                            .get(&uid)
                            .is_none_or(|(other, _)| other.app.is_behind(&snapshot.app))
                        {
                            backups.insert(uid, (snapshot, name.clone()));
                        }
                    }
                }
                Err(why) => unanswered.push((identity, name, facts, why)),
            }
        }
        // A home may not know yet that another one adopted its application: the higher epoch wins.
        apps.sort_by_key(|other| (other.uid, std::cmp::Reverse(other.app.epoch)));
        apps.dedup_by_key(|other| other.uid);
        // A backup is shown only if its home did not answer and no other home has the application.
        for (uid, (mut snapshot, keeper)) in backups {
            let owner = snapshot.app.epoch.owner;
            let is_covered = answered.contains(&owner) || apps.iter().any(|other| other.uid == uid);
            if is_covered || !matches(filter, &snapshot) {
                continue;
            }
            let context = &snapshot.app.spec.context;
            warnings.push(format!(
                "the home of {}/{} is unreachable: showing the backup that {keeper} keeps",
                context.namespace, context.name
            ));
            snapshot.home = Some(format!("{owner} (copy at {keeper})"));
            apps.push(snapshot);
        }
        for (identity, name, facts, why) in unanswered {
            let not_included = owned_by(filter, identity.id, &facts)
                .filter(|app| apps.iter().all(|other| other.uid != app.uid));
            let names: Vec<String> =
                not_included.map(|app| format!("{}/{}", app.namespace, app.name)).collect();
            if !names.is_empty() {
                warnings.push(format!("home {name} of {}: {why}: not included", names.join(", ")));
            }
        }
        Ok((apps, warnings))
    }

    /// Queries all other matching nodes concurrently. Returns their items, and warnings that name the nodes
    /// that are not connected or do not answer.
    pub(super) async fn ask_nodes<T: DeserializeOwned + QualifyNames>(
        &self,
        filter: &Filter,
        request: InspectRequest,
    ) -> (Vec<T>, Vec<String>) {
        let mut warnings = Vec::new();
        let mut requests = Vec::new();
        for node in self.nodes_now(filter) {
            if node.id == self.member.shared_state.own.id {
                continue;
            }
            match self.member.shared_state.link(node.id) {
                Some(link) => requests.push(ask_one(link, node, &request)),
                None => warnings
                    .push(format!("node {}/{} is not connected: not included", node.cluster, node.name)),
            }
        }
        let mut items = Vec::new();
        for answer in join_all(requests).await {
            match answer {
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
        let clusters: BTreeSet<ClusterName> =
            self.nodes_now(filter).into_iter().map(|node| node.cluster).collect();
        let requests = clusters.into_iter().map(|cluster| async move {
            let Some(lead) = self.lead_of(&cluster) else {
                return Err(format!("cluster {cluster} has no lead: not included"));
            };
            let answer = self.inspect_node(lead, request.clone()).await;
            let answer = answer.map_err(|error| format!("the lead of cluster {cluster}: {error}"))?;
            serde_json::from_slice(&answer).map_err(|error| format!("the lead of cluster {cluster}: {error}"))
        });
        let (mut items, mut warnings) = (Vec::new(), Vec::new());
        for answer in join_all(requests).await {
            match answer {
                Ok(item) => items.push(item),
                Err(warning) => warnings.push(warning),
            }
        }
        (items, warnings)
    }

    /// Queries a node, which may be this member.
    pub(super) async fn inspect_node(
        &self,
        id: MemberId,
        request: InspectRequest,
    ) -> Result<Vec<u8>, InspectError> {
        let shared_state = &self.member.shared_state;
        if id == shared_state.own.id {
            let inspector = shared_state
                .inspector
                .get()
                .ok_or_else(|| InspectError::Unreachable("is still starting".into()))?;
            return inspector.answer(&shared_state.own, request).await.map_err(InspectError::Refused);
        }
        let link =
            shared_state.link(id).ok_or_else(|| InspectError::Unreachable("is not connected".into()))?;
        inspect(&link, &request).await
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

async fn ask_one<T: DeserializeOwned + QualifyNames>(
    link: Arc<PeerConnection>,
    node: NodeView,
    request: &InspectRequest,
) -> Result<Vec<T>, String> {
    let name = format!("{}/{}", node.cluster, node.name);
    let bytes = inspect(&link, request).await.map_err(|e| format!("node {name}: {e}: not included"))?;
    let mut items: Vec<T> = serde_json::from_slice(&bytes)
        .map_err(|e| format!("node {name}: its answer cannot be read ({e}): not included"))?;
    items.iter_mut().for_each(|item| item.qualify_names(&node.cluster, node.name.as_str()));
    Ok(items)
}
