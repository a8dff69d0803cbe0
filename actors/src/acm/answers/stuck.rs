//! Fleet-level checks of `codeco doctor`, which no member can run on itself: stuck clusters and applications.

use codeco_protocol::api::{
    AppPhase, AppView, CheckView, ClusterStatus, ClusterView, Condition, ConditionStatus, NodeView, Verdict,
};

use super::fleet::MemberFleet;
use crate::acm::fleet::{Filter, Fleet as _};

impl MemberFleet {
    /// Returns a finding for each cluster, node and application that matches the filter and needs an
    /// operator.
    pub(super) async fn stuck_findings(&self, filter: &Filter) -> Vec<CheckView> {
        let nodes = self.nodes_now(filter);
        let mut checks: Vec<CheckView> = nodes.iter().filter_map(of_node).collect();
        if filter.node.is_some() {
            return checks;
        }
        let clusters = self.clusters(filter.clone()).await.map(|list| list.items).unwrap_or_default();
        checks.extend(clusters.iter().filter_map(of_cluster));
        let apps = self.apps(Filter::default()).await.map(|list| list.items).unwrap_or_default();
        let is_asked =
            |app: &&AppView| filter.cluster.as_ref().is_none_or(|cluster| app.clusters.contains(cluster));
        checks.extend(apps.iter().filter(is_asked).filter_map(of_app));
        checks
    }
}

fn finding(object: String, check: &str, verdict: Verdict, found: String, next: String) -> CheckView {
    CheckView { member: object, ..CheckView::new(check, verdict, "looked at its status", found).next(next) }
}

fn maintenance_finding(conditions: &[Condition], place: String) -> Option<CheckView> {
    let order =
        conditions.iter().find(|condition| matches!(condition.kind.as_str(), "Cordoned" | "Draining"))?;
    let next = format!("when it is to take work again: `codeco uncordon {place}`");
    Some(finding(place, "upkeep", Verdict::Warning, order.kind.to_lowercase(), next))
}

fn of_node(node: &NodeView) -> Option<CheckView> {
    maintenance_finding(&node.conditions, format!("{}/{}", node.cluster, node.name))
}

fn of_cluster(cluster: &ClusterView) -> Option<CheckView> {
    let (name, place) = (&cluster.name, format!("cluster/{}", cluster.name));
    let replace =
        format!("if most of its voters are gone for good: `codeco electorate replace {name} --with NODE`");
    let (found, next) = match (cluster.status, cluster.term) {
        (ClusterStatus::Ready | ClusterStatus::Degraded, _) => {
            return maintenance_finding(&cluster.conditions, place);
        }
        (_, 0) => (
            "no lead has been heard: nothing is placed there",
            format!(
                "if it is new, one node must join with `codeco token create --cluster {name} --founds`; {replace}"
            ),
        ),
        _ => (
            "its lead is not heard",
            format!(
                "if it is cut off it decides on by itself; {replace}; if all of it is: `codeco cluster forget {name}`"
            ),
        ),
    };
    Some(finding(place, "lead", Verdict::Failed, found.to_owned(), next))
}

fn of_app(app: &AppView) -> Option<CheckView> {
    let (name, namespace) = (&app.name, &app.namespace);
    let is_open = |condition: &&Condition| match condition.kind.as_str() {
        "Ready" => condition.status != ConditionStatus::True,
        _ => condition.kind == "Progressing",
    };
    let (found, next) = match app.phase {
        AppPhase::Deleting => (
            "it is being deleted".to_owned(),
            format!(
                "`codeco get events --app {name}` says for whom that waits; `codeco cluster lost` and `codeco node forget` end the wait"
            ),
        ),
        _ => (
            app.conditions.iter().find(is_open)?.message.clone(),
            format!("`codeco describe app/{name} -n {namespace}`"),
        ),
    };
    Some(finding(format!("app/{name}"), "replicas", Verdict::Warning, found, next))
}
