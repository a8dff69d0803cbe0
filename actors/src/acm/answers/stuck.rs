//! Fleet-level checks of `codeco doctor`, which no member can run on itself: stuck clusters and applications.

use codeco_api::fleet::{Filter, Fleet as _};
use codeco_protocol::api::{
    AppPhase, AppView, CheckView, ClusterStatus, ClusterView, Condition, NodeView, Verdict,
};

use super::fleet::MemberFleet;
use super::node_views::CORDONED_IN_KUBERNETES;

impl MemberFleet {
    /// Returns a finding for each cluster, node and application that matches the filter and needs an
    /// operator.
    pub(super) async fn stuck_findings(&self, filter: &Filter) -> Vec<CheckView> {
        let (nodes, _) = self.nodes_of_fleet(filter, None).await;
        let mut checks: Vec<CheckView> = nodes.iter().filter_map(node_finding).collect();
        if filter.node.is_some() {
            return checks;
        }
        let clusters = self.clusters(filter.clone()).await.map_or_default(|list| list.items);
        checks.extend(clusters.iter().filter_map(cluster_finding));
        let apps = self.apps(Filter::default()).await.map_or_default(|list| list.items);
        let matches_filter =
            |app: &&AppView| filter.cluster.as_ref().is_none_or(|cluster| app.clusters.contains(cluster));
        checks.extend(apps.iter().filter(matches_filter).flat_map(app_findings));
        checks
    }
}

/// Builds a finding, which is a check that did not pass, about `object`. `found` describes the problem, and
/// `next` suggests a step.
fn finding(object: String, check: &str, verdict: Verdict, found: String, next: String) -> CheckView {
    CheckView { member: object, ..CheckView::new(check, verdict, "checked its status", found).with_fix(next) }
}

/// Returns a warning if the node or cluster `place` is cordoned or draining.
fn maintenance_finding(conditions: &[Condition], place: String) -> Option<CheckView> {
    let maintenance =
        conditions.iter().find(|condition| matches!(condition.kind.as_str(), "Cordoned" | "Draining"))?;
    let next = if maintenance.reason == CORDONED_IN_KUBERNETES {
        "it takes no new replicas; when its maintenance is over, run `kubectl uncordon` in its cluster"
            .to_owned()
    } else {
        format!("it takes no new replicas; when its maintenance is over, run `codeco uncordon {place}`")
    };
    Some(finding(place, "upkeep", Verdict::Warning, maintenance.kind.to_lowercase(), next))
}

fn node_finding(node: &NodeView) -> Option<CheckView> {
    maintenance_finding(&node.conditions, format!("{}/{}", node.cluster, node.name))
}

fn cluster_finding(cluster: &ClusterView) -> Option<CheckView> {
    let (name, place) = (&cluster.name, format!("cluster/{}", cluster.name));
    let replace_hint = format!(
        "if the missing nodes are gone for good, let a remaining node lead alone with `codeco electorate replace {name} --with NODE`"
    );
    let (found, next) = match (cluster.status, cluster.term) {
        (ClusterStatus::Ready | ClusterStatus::Degraded, _) => {
            return maintenance_finding(&cluster.conditions, place);
        }
        (ClusterStatus::Unknown, _) => (
            "all nodes of the cluster are unreachable",
            format!(
                "check the site's power and network; if it is gone for good: `codeco cluster forget {name}`"
            ),
        ),
        // Term 0: no lead of this cluster has ever been seen.
        (_, 0) => (
            "it has no known leader, so nothing is placed there",
            format!(
                "if it is new, one node must join with `codeco token create --cluster {name} --founds`; {replace_hint}"
            ),
        ),
        _ => (
            "too few of its nodes are reachable to elect a leader, or its leader has just failed",
            format!("bring back the nodes that `codeco get nodes` shows as Unknown; {replace_hint}"),
        ),
    };
    Some(finding(place, "lead", Verdict::Failed, found.to_owned(), next))
}

/// Returns a warning for each problem of an application, and for a deletion that has not ended.
fn app_findings(app: &AppView) -> Vec<CheckView> {
    let name = &app.name;
    let warning = |found, next| finding(format!("app/{name}"), "replicas", Verdict::Warning, found, next);
    if app.phase == AppPhase::Deleting {
        let next = format!(
            "`codeco get events --app {name}` shows what the deletion waits for; `codeco cluster lost` and `codeco node forget` end the wait"
        );
        return vec![warning("it is being deleted".to_owned(), next)];
    }
    let problems = app.problems.iter();
    problems.map(|problem| warning(problem.to_string(), problem.next.clone().unwrap_or_default())).collect()
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::super::node_views::{cordon_condition, kubernetes_cordon_condition};
    use super::maintenance_finding;

    #[test]
    fn advice_for_a_cordon_names_the_tool_that_ends_it() {
        for (condition, advice) in [
            (cordon_condition("Cordoned", "edge/a", WallTime(0)), "`codeco uncordon edge/a`"),
            (kubernetes_cordon_condition(WallTime(0)), "`kubectl uncordon`"),
        ] {
            let check = format!("{:?}", maintenance_finding(&[condition], "edge/a".to_owned()).unwrap());
            assert!(check.contains(advice), "{check}");
        }
    }
}
