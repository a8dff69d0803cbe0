//! The list of sources.
//!
//! A member keeps each node's fact as the bytes that it received. A page decodes only the clusters that it covers, and
//! keeps nothing, so many sources cost a hub little memory.

mod page;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::scan::Scan;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_protocol::api::{NodeStatus, SilentSite, SourceUser, SourceView};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::{ClusterName, MemberId, Namespace, NodeName};
use codeco_protocol::sources::{BoundSource, BoundSources, NodeSources, PackedSources, outline};

use self::page::{Facts, Page, Reporter};
use super::fleet::MemberFleet;
use super::node_views::liveness;
use super::referrals::unreported;
use super::survey::clusters_are;
use crate::acm::directory::own_node_view;

fn is_heard(shared_state: &SharedState, view: &View) -> bool {
    matches!(liveness(shared_state, view), Some(Liveness::Alive | Liveness::Suspect))
}

fn names_bound_sources(fact: &Fact) -> bool {
    matches!(fact, Fact::Extensions(fields) if matches!(fields.get::<BoundSources>(), Ok(Some(_))))
}

/// The views that a member holds. Each reading takes the lock anew, so that gossip never waits for a page.
struct Gossip<'a> {
    shared_state: &'a SharedState,
    own: View,
}

impl Gossip<'_> {
    fn read<T>(&self, node: MemberId, read: impl FnOnce(&View) -> Option<T>) -> Option<T> {
        if node == self.own.identity.id {
            return read(&self.own);
        }
        self.shared_state.with_views(|views| read(views.get(node)?))
    }

    /// Returns the nodes of the wanted clusters, by cluster.
    fn nodes(&self, is_wanted: impl Fn(&ClusterName) -> bool) -> Vec<(ClusterName, MemberId)> {
        let placed = |view: &View| {
            let cluster = view.identity.cluster().filter(|cluster| is_wanted(cluster))?;
            Some((cluster.clone(), view.identity.id))
        };
        let mut nodes: Vec<_> = self
            .shared_state
            .with_views(|views| views.iter().chain([&self.own]).filter_map(placed).collect());
        nodes.sort_unstable();
        nodes
    }

    fn reporter(&self, id: MemberId) -> Option<Reporter> {
        self.read(id, |view| {
            Some(Reporter {
                id,
                name: NodeName::new(view.member()?.name.clone()).ok()?,
                is_heard: is_heard(self.shared_state, view),
                age_ms: view.age(boot_now()).0 / 1_000,
                has_classes: view.classes_version() > 0,
            })
        })
    }
}

impl Facts for Gossip<'_> {
    fn sources(&self, node: &Reporter) -> Option<(NodeSources, PackedSources)> {
        self.read(node.id, |view| outline(view.extensions(&FactKey::Sources)?))
    }

    fn users(&self, node: &Reporter) -> Vec<(BoundSource, SourceUser)> {
        let mut users = Vec::new();
        self.read(node.id, |view| {
            // Most nodes have no such copy, and a lookup for each of theirs would format its key.
            view.facts_of_copies().find(|fact| names_bound_sources(fact))?;
            for copy in view.replicas() {
                let user = || SourceUser {
                    namespace: copy.namespace.clone(),
                    app: copy.app.clone(),
                    service: copy.replica.service.clone(),
                    index: copy.replica.index,
                    node: node.name.clone(),
                };
                users.extend(view.bound_sources(&copy.replica).into_iter().map(|source| (source, user())));
            }
            Some(())
        });
        users
    }
}

impl MemberFleet {
    pub(super) async fn scan_sources(
        &self,
        filter: Filter,
        confined_to: Vec<Namespace>,
    ) -> Result<Scan<SourceView>, ApiError> {
        self.refer_to_cluster(&filter).await?;
        if let Some(wanted) = &filter.cluster
            && self.is_unreported(&*self.survey_of(Some(wanted)).await, wanted)
        {
            let message = format!("cluster {wanted} is unknown without a hub: no agent knows it");
            return Err(unreported(wanted, message));
        }
        let warning = self.warn_of_other_clusters(&filter).await;
        let shared_state = Arc::clone(&self.member.shared_state);
        let classes = self.member.classes().get();
        let own = own_node_view(&shared_state, boot_now());
        let is_first = filter.continue_from.as_ref().is_none_or(String::is_empty);
        let unseen = if is_first { self.unseen_nodes(&own) } else { BTreeMap::new() };
        Ok(Box::new(move |visit| {
            let mut page = Page::new(&filter, &classes, &confined_to, wall_now())?;
            let gossip = Gossip { shared_state: &shared_state, own };
            // An agent hears only a few nodes of other clusters, and a part would pass for the whole.
            let is_known =
                |cluster: &ClusterName| shared_state.own.cluster().is_none_or(|own| own == cluster);
            for (cluster, nodes) in unseen.iter().filter(|(cluster, _)| is_known(cluster)) {
                page.add_unseen(cluster, nodes);
            }
            let nodes = gossip.nodes(|cluster| is_known(cluster) && page.covers(cluster));
            let end = nodes.chunk_by(|(one, _), (other, _)| one == other).try_for_each(|of_cluster| {
                let reporters = of_cluster.iter().filter_map(|(_, id)| gossip.reporter(*id)).collect();
                page.visit_cluster(&of_cluster[0].0, reporters, &gossip, visit)
            });
            let mut list = page.finish(end.break_value().as_ref());
            list.warnings.extend(warning);
            Ok(list)
        }))
    }

    /// Returns the nodes that fell silent before this member started, so that it has no facts of them. Their leads
    /// name them, and the log of changes has those of a site that is silent as a whole.
    fn unseen_nodes(&self, own: &View) -> BTreeMap<ClusterName, BTreeSet<NodeName>> {
        let mut unseen: BTreeMap<ClusterName, BTreeSet<NodeName>> = BTreeMap::new();
        let changes = self.change_log();
        for row in changes.log().nodes.iter().filter(|row| row.state.status == NodeStatus::Unknown) {
            unseen.entry(row.key.cluster.clone()).or_default().insert(row.key.name.clone());
        }
        let shared_state = &*self.member.shared_state;
        shared_state.with_views(|views| {
            let leads = views.cluster_publishers().filter(|view| is_heard(shared_state, view)).chain([own]);
            for (cluster, fact) in leads.filter_map(|view| view.identity.cluster().zip(view.cluster())) {
                unseen.entry(cluster.clone()).or_default().extend(fact.nodes_lost.iter().cloned());
            }
            for view in views.iter().chain([own]) {
                let Some((cluster, member)) = view.identity.cluster().zip(view.member()) else { continue };
                if let Some(nodes) = unseen.get_mut(cluster) {
                    nodes.retain(|name| name.as_str() != member.name);
                }
            }
        });
        unseen
    }

    /// Returns the warning about the wanted clusters whose sources this member lacks, because it is an agent.
    async fn warn_of_other_clusters(&self, filter: &Filter) -> Option<String> {
        let own = self.member.shared_state.own.cluster()?;
        if let Some(wanted) = &filter.cluster {
            return (wanted != own).then(|| {
                format!("cluster {wanted} is unknown without a hub: no agent there serves the API")
            });
        }
        let survey = self.survey().await;
        let others: Vec<&str> =
            survey.sites.keys().chain(survey.unknown.keys()).map(ClusterName::as_str).collect();
        (!others.is_empty()).then(|| {
            format!(
                "{} unknown without a hub: an agent has the sources of its own cluster; name another with --cluster",
                clusters_are(&others)
            )
        })
    }

    /// Returns the clusters of which a hub hears no node. An agent's lists warn of those that it lacks.
    pub(super) fn list_silent_sites(&self) -> Vec<SilentSite> {
        let shared_state = &*self.member.shared_state;
        if !shared_state.own.is_hub() {
            return Vec::new();
        }
        let now = boot_now();
        shared_state.with_views(|views| {
            // `None`, which is the least, stands for a node that is heard.
            let mut silences: BTreeMap<&ClusterName, Option<u64>> = BTreeMap::new();
            for view in views.iter() {
                let Some(cluster) = view.identity.cluster() else { continue };
                let silence = (!is_heard(shared_state, view)).then(|| view.age(now).0 / 1_000);
                let shortest = silences.entry(cluster).or_insert(silence);
                *shortest = silence.min(*shortest);
            }
            let silent =
                silences.into_iter().filter_map(|(cluster, age_ms)| Some((cluster.clone(), age_ms?)));
            silent.map(|(cluster, age_ms)| SilentSite { cluster, age_ms }).collect()
        })
    }
}
