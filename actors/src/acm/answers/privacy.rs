//! The privacy of clusters in answers: its condition, its check, and the view of `codeco privacy`.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Filter;
use codeco_membership::View;
use codeco_protocol::api::{
    CheckView, ClusterPrivacy, Condition, ConditionStatus, NodeView, PRIVATE, PrivacyView, Verdict,
};
use codeco_protocol::ids::{ClusterName, NodeName};
use codeco_protocol::privacy::{Grounds, Topic};

use super::fleet::MemberFleet;
use super::survey::clusters_are;
use crate::acm::privacy::way_to_ask;

// The reasons of the condition.
const BY_SITE: &str = "SetBySite";
const BY_RULES: &str = "SetByRules";

/// Returns the condition of a private node, or of the cluster that it leads.
pub(super) fn private_condition(view: &View) -> Option<Condition> {
    let (reason, author) = match view.privacy()? {
        Grounds::Site | Grounds::Neighbour => (BY_SITE, "its own setting"),
        Grounds::Rules => (BY_RULES, "the fleet's rules"),
    };
    let way = way_to_ask(view.identity.cluster()?.as_str());
    Some(Condition {
        kind: PRIVATE.to_owned(),
        status: ConditionStatus::True,
        reason: reason.to_owned(),
        message: format!(
            "by {author}, load, energy and use stay in the cluster; {way} to see them; `codeco privacy` lists what leaves"
        ),
        last_transition_time: view.private_since().unwrap_or(view.member()?.started),
    })
}

/// Returns the warning about clusters that an answer lacks because they are private.
pub(super) fn private_warning<'a>(clusters: impl IntoIterator<Item = &'a ClusterName>) -> Option<String> {
    let names: BTreeSet<&str> = clusters.into_iter().map(ClusterName::as_str).collect();
    let names = Vec::from_iter(names);
    let way = way_to_ask(names.first()?);
    Some(format!("{} private, so only an agent there shows this: {way}", clusters_are(&names)))
}

impl MemberFleet {
    /// Returns `true` if `node` keeps its measurements from this member.
    pub(super) fn is_kept_out_by(&self, node: &NodeView) -> bool {
        node.is_private() && self.member.shared_state.own.cluster() != Some(&node.cluster)
    }

    /// Drops the nodes that keep their measurements from this member, and returns their clusters.
    pub(super) fn drop_private(&self, nodes: &mut Vec<NodeView>) -> BTreeSet<ClusterName> {
        nodes.extract_if(.., |node| self.is_kept_out_by(node)).map(|node| node.cluster).collect()
    }

    /// Returns the clusters that keep their measurements from this member, as far as gossip tells.
    pub(super) fn closed_clusters(&self) -> BTreeSet<ClusterName> {
        let shared_state = &self.member.shared_state;
        shared_state.with_views(|views| {
            let closed = views.cluster_publishers().filter(|view| shared_state.is_kept_out_by(view));
            closed.filter_map(|view| view.identity.cluster().cloned()).collect()
        })
    }

    pub(super) async fn privacy_now(&self, filter: &Filter) -> PrivacyView {
        let (mut nodes, warnings) = self.nodes_of_fleet(filter, None).await;
        NodeView::drop_predecessors(&mut nodes);
        let mut by_cluster: BTreeMap<ClusterName, Vec<NodeView>> = BTreeMap::new();
        for node in nodes {
            by_cluster.entry(node.cluster.clone()).or_default().push(node);
        }
        let rules = self.member.rules().get();
        let describe = |(cluster, nodes): (ClusterName, Vec<NodeView>)| {
            let by_rules = rules.as_ref().is_some_and(|rules| rules.makes_private(&cluster));
            let by_site = nodes.iter().flat_map(|node| &node.conditions).any(|it| it.reason == BY_SITE);
            let open = nodes.into_iter().filter(|node| (by_rules || by_site) && !node.is_private());
            ClusterPrivacy { cluster, by_rules, by_site, open_nodes: open.map(|node| node.name).collect() }
        };
        PrivacyView {
            clusters: by_cluster.into_iter().map(describe).collect(),
            topics: Topic::ALL.iter().map(|topic| (*topic).into()).collect(),
            warnings,
        }
    }

    /// Returns a check for each private cluster.
    pub(super) async fn privacy_checks(&self, filter: &Filter) -> Vec<CheckView> {
        let check = |privacy: &ClusterPrivacy| {
            let open: Vec<&str> = privacy.open_nodes.iter().map(NodeName::as_str).collect();
            let (verdict, found) = match open[..] {
                [] => (Verdict::Ok, "private: load, energy and use stay in the cluster".to_owned()),
                _ => (Verdict::Failed, format!("private, but not on {}", open.join(", "))),
            };
            let check = CheckView::new("privacy", verdict, "looked at what its nodes publish", found)
                .with_fix("upgrade those agents, or have them reach their cluster: they may send their load");
            CheckView { member: format!("cluster/{}", privacy.cluster), ..check }
        };
        let clusters = self.privacy_now(filter).await.clusters;
        clusters.iter().filter(|it| it.by_rules || it.by_site).map(check).collect()
    }
}
