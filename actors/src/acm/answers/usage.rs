//! The live use of copies, and its sums for services and nodes. The nodes answer by themselves, so it needs no home
//! and no lead. The homes only tell which replicas are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Add;

use codeco_api::fleet::Filter;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_protocol::api::{
    List, NodeUsageView, NodeView, ReplicaPhase, ReplicaUsageView, ReplicaView, ServiceUsageView,
    UsageFigures,
};
use codeco_protocol::units::MilliCpu;
use codeco_protocol::usage::{CopyUsage, UsageReport, Use};
use futures::future::{join, join_all};

use super::fleet::MemberFleet;
use super::privacy::private_warning;
use super::silence::failure_warning;

/// Maximum number of replicas that are looked for in the reports.
const REPLICAS_CHECKED_MAX: u32 = 1_000;
/// Maximum number of replicas that a warning names.
const REPLICAS_NAMED_MAX: usize = 5;

/// The reports of the nodes that have answered, and warnings about all that they lack.
struct Reports {
    by_node: Vec<(NodeView, UsageReport)>,
    warnings: Vec<String>,
}

/// The sum of some copies.
struct Total {
    copies: u32,
    copies_measured: u32,
    figures: UsageFigures,
}

impl MemberFleet {
    pub(super) async fn list_replica_usage(&self, filter: &Filter) -> List<ReplicaUsageView> {
        let Reports { by_node, warnings } = self.usage_reports(filter).await;
        let mut views = Vec::new();
        for (node, report) in by_node {
            views.extend(report.copies.into_iter().map(|copy| ReplicaUsageView {
                figures: figures_of(&copy),
                namespace: copy.namespace,
                app: copy.app,
                service: copy.replica.service,
                index: copy.replica.index,
                cluster: node.cluster.clone(),
                node: node.name.clone(),
            }));
        }
        views.sort_by(|a, b| {
            (&a.namespace, &a.app, &a.service, a.index).cmp(&(&b.namespace, &b.app, &b.service, b.index))
        });
        limited(List { warnings, ..List::new("ReplicaUsage", views) }, filter)
    }

    pub(super) async fn list_service_usage(&self, filter: &Filter) -> List<ServiceUsageView> {
        let Reports { by_node, warnings } = self.usage_reports(filter).await;
        let mut by_service: BTreeMap<_, Vec<UsageFigures>> = BTreeMap::new();
        for copy in by_node.into_iter().flat_map(|(_, report)| report.copies) {
            let figures = figures_of(&copy);
            by_service.entry((copy.namespace, copy.app, copy.replica.service)).or_default().push(figures);
        }
        let views = by_service.into_iter().map(|((namespace, app, service), copies)| {
            let Total { copies, copies_measured, figures } = total(&copies);
            ServiceUsageView { namespace, app, service, copies, copies_measured, figures }
        });
        limited(List { warnings, ..List::new("ServiceUsage", views.collect()) }, filter)
    }

    pub(super) async fn list_node_usage(&self, filter: &Filter) -> List<NodeUsageView> {
        let Reports { by_node, warnings } = self.usage_reports(filter).await;
        let views = by_node.into_iter().map(|(node, report)| {
            let of_copies: Vec<UsageFigures> = report.copies.iter().map(figures_of).collect();
            let Total { copies, copies_measured, mut figures } = total(&of_copies);
            if of_copies.is_empty() && report.unmeasured.is_none() {
                let zero = Use::default();
                figures = UsageFigures {
                    used: Some(zero),
                    memory_peak: Some(zero.memory),
                    throttled_share: Some(0.0),
                    memory_kills: Some(0),
                    ..figures
                };
            }
            let capacity = Use::of(&node.capacity);
            NodeUsageView {
                cluster: node.cluster,
                node: node.name,
                capacity,
                copies,
                copies_measured,
                figures,
            }
        });
        limited(List { warnings, ..List::new("NodeUsage", views.collect()) }, filter)
    }

    async fn usage_reports(&self, filter: &Filter) -> Reports {
        let involved = self.clusters_involved(filter).await;
        let (mut nodes, mut warnings) = self.nodes_of_fleet(filter, involved.as_ref()).await;
        NodeView::drop_predecessors(&mut nodes);
        let private = self.drop_private(&mut nodes);
        warnings.extend(private_warning(&private));
        warnings.extend(self.drop_silent(filter, &mut nodes).await);
        let answers = join_all(nodes.iter().map(|node| self.usage_report(node, filter)));
        let first_page = Filter { limit: Some(REPLICAS_CHECKED_MAX), continue_from: None, ..filter.clone() };
        let (answers, replicas) = join(answers, self.list_replicas(&first_page)).await;
        let mut reports = Reports { by_node: Vec::new(), warnings };
        for (node, answer) in nodes.into_iter().zip(answers) {
            let name = format!("node {}/{}", node.cluster, node.name);
            match answer {
                Ok(report) => {
                    reports
                        .warnings
                        .extend(report.unmeasured.iter().map(|why| format!("{name} cannot measure: {why}")));
                    if report.left_out > 0 {
                        let count = report.left_out;
                        reports.warnings.push(format!("{name} has {count} more copies: name an application"));
                    }
                    reports.by_node.push((node, report));
                }
                Err(error) => reports.warnings.push(failure_warning(&node, &error)),
            }
        }
        let missing = match replicas {
            Ok(mut replicas) => {
                replicas
                    .items
                    .retain(|it| it.cluster.as_ref().is_none_or(|cluster| !private.contains(cluster)));
                missing_warning(&unreported(&replicas.items, &reports.by_node))
            }
            Err(error) => Some(format!("replicas may be missing: {}", error.body.message)),
        };
        reports.warnings.extend(missing);
        reports
    }

    async fn usage_report(&self, node: &NodeView, filter: &Filter) -> Result<UsageReport, InspectError> {
        let request = InspectRequest::Usage(filter.namespace.clone(), filter.app.clone());
        let answer = self.inspect_node(node.id, request).await?;
        let mut report: UsageReport = serde_json::from_slice(&answer)
            .map_err(|why| InspectError::Refused(format!("its answer cannot be read ({why})")))?;
        // A confined token's view must not depend on the node's filtering.
        report.copies.retain(|copy| filter.includes_app(&copy.namespace, &copy.app));
        Ok(report)
    }
}

/// Returns the names of the replicas that may run and are in no report. A member that has just started knows its
/// replicas before their nodes, and may not know yet whether their clusters have placed them.
fn unreported(replicas: &[ReplicaView], reports: &[(NodeView, UsageReport)]) -> Vec<String> {
    let copies = reports.iter().flat_map(|(_, report)| &report.copies);
    let reported: BTreeSet<_> =
        copies.map(|it| (&it.namespace, &it.app, &it.replica.service, it.replica.index)).collect();
    let may_run = |it: &&ReplicaView| {
        matches!(
            it.phase,
            ReplicaPhase::Reserving | ReplicaPhase::Running | ReplicaPhase::Lost | ReplicaPhase::Unknown
        )
    };
    let keys = replicas.iter().filter(may_run).map(|it| (&it.namespace, &it.app, &it.service, it.index));
    let expected: BTreeSet<_> = keys.collect();
    expected
        .difference(&reported)
        .map(|(_, app, service, index)| format!("{app}/{service}-{index}"))
        .collect()
}

fn missing_warning(replicas: &[String]) -> Option<String> {
    let named = replicas[..replicas.len().min(REPLICAS_NAMED_MAX)].join(", ");
    let more = match replicas.len().saturating_sub(REPLICAS_NAMED_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!replicas.is_empty()).then(|| format!("no node has reported {named}{more}: not included"))
}

fn limited<T>(mut list: List<T>, filter: &Filter) -> List<T> {
    list.items.truncate(filter.limit.map_or(usize::MAX, |limit| limit as usize));
    list
}

fn figures_of(copy: &CopyUsage) -> UsageFigures {
    let measured = copy.measured.as_ref();
    let denied_share =
        |(used, denied): (MilliCpu, MilliCpu)| denied.as_f64() / (used + denied).as_f64().max(1.0);
    UsageFigures {
        used: measured.and_then(|it| Some(Use { cpu: it.cpu?, memory: it.working_set })),
        promised: copy.promise,
        requested: copy.request,
        cpu_limit: copy.limits.cpu,
        memory_limit: copy.limits.memory,
        memory_peak: measured.map(|it| it.memory_peak),
        throttled_share: measured.and_then(|it| it.cpu.zip(it.throttled)).map(denied_share),
        memory_kills: measured.and_then(|it| it.memory_kills),
    }
}

fn total(copies: &[UsageFigures]) -> Total {
    let plus = |one: Use, other: Use| Use { cpu: one.cpu + other.cpu, memory: one.memory + other.memory };
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let figures = UsageFigures {
        used: copies.iter().filter_map(|copy| copy.used).reduce(plus),
        promised: copies.iter().map(|copy| copy.promised).fold(Use::default(), plus),
        requested: copies.iter().map(|copy| copy.requested).fold(Use::default(), plus),
        cpu_limit: sum_if_all_have(copies.iter().map(|copy| copy.cpu_limit)),
        memory_limit: sum_if_all_have(copies.iter().map(|copy| copy.memory_limit)),
        memory_peak: copies.iter().filter_map(|copy| copy.memory_peak).reduce(Add::add),
        throttled_share: copies.iter().filter_map(|copy| copy.throttled_share).reduce(f64::max),
        memory_kills: copies.iter().filter_map(|copy| copy.memory_kills).reduce(u64::saturating_add),
    };
    let measured = copies.iter().filter(|copy| copy.used.is_some()).count();
    Total { copies: count(copies.len()), copies_measured: count(measured), figures }
}

fn sum_if_all_have<T: Add<Output = T>>(amounts: impl Iterator<Item = Option<T>>) -> Option<T> {
    amounts.reduce(|sum, amount| Some(sum? + amount?))?
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::Bytes;

    use super::*;

    #[test]
    fn warning_names_the_first_missing_replicas_and_counts_the_rest() {
        let names: Vec<String> = (0..7).map(|index| format!("a/b-{index}")).collect();
        assert_eq!(missing_warning(&[]), None);
        assert_eq!(missing_warning(&names[..1]).unwrap(), "no node has reported a/b-0: not included");
        assert!(missing_warning(&names).unwrap().ends_with("a/b-4 and 2 more: not included"));
    }

    #[test]
    fn total_counts_only_measured_use_and_has_a_limit_only_if_all_copies_do() {
        let amount = |number| Use { cpu: MilliCpu(number), memory: Bytes(number) };
        let unmeasured =
            UsageFigures { promised: amount(100), requested: amount(200), ..UsageFigures::default() };
        let measured = UsageFigures { used: Some(amount(30)), cpu_limit: Some(MilliCpu(500)), ..unmeasured };
        let Total { copies, copies_measured, figures } = total(&[measured, unmeasured, measured]);
        assert_eq!((copies, copies_measured), (3, 2));
        let expected = UsageFigures {
            used: Some(amount(60)),
            promised: amount(300),
            requested: amount(600),
            ..unmeasured
        };
        assert_eq!(figures, expected);
        assert_eq!(total(&[measured, measured]).figures.cpu_limit, Some(MilliCpu(1_000)));
        assert_eq!(total(&[unmeasured]).figures.used, None);
    }
}
