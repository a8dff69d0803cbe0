//! The freshness, compliance and portability of an application's services. They are computed on request only.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_membership::{Liveness, View};
use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::sources::{Now, SourceBook, SourcesByNode, Verdict};
use codeco_protocol::api::{
    ComplianceRule, Freshness, List, Portability, ServiceCompliance, SourceFreshness, SourceStatus,
    ValuesView, codes, compliance_level,
};
use codeco_protocol::demands::Level;
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeId, ServiceName};
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::sources::{BoundSource, Need, SourceClasses};
use codeco_protocol::units::Micros;
use futures::future::join_all;

use super::fleet::{MemberFleet, error};
use super::node_views::liveness;
use crate::acm::directory::own_node_view;

/// Maximum number of services for which one request asks the leads.
const SURVEYED_SERVICES_MAX: usize = 16;
/// Maximum number of sources of a service that are named.
const SOURCES_NAMED_MAX: usize = 8;

/// A copy, as its node reports it.
struct ReportedCopy {
    service: ServiceName,
    cluster: ClusterName,
    node: NodeId,
    facts: NodeFacts,
    sources: Vec<BoundSource>,
}

/// The copies of one application, and the sources of the clusters in which any has one.
#[derive(Default)]
struct Reports {
    copies: Vec<ReportedCopy>,
    books: BTreeMap<ClusterName, SourceBook>,
}

impl MemberFleet {
    pub(super) async fn values_of(
        &self,
        namespace: Namespace,
        name: AppName,
    ) -> Result<List<ValuesView>, ApiError> {
        let filter = Filter { namespace: Some(namespace), app: Some(name.clone()), ..Filter::default() };
        let (apps, mut warnings) = self.all_apps(&filter).await?;
        let Some(app) = apps.into_iter().map(|snapshot| snapshot.app).find(|app| !app.retired) else {
            let object = format!("app/{name}");
            let message = format!("{object} is not known");
            let next = "`codeco get apps -A` lists all applications";
            return Err(error(404, codes::APP_NOT_FOUND, Some(object), message, next));
        };
        let services = &app.spec.services;
        if services.len() > SURVEYED_SERVICES_MAX {
            warnings.push(format!("portability is checked for the first {SURVEYED_SERVICES_MAX} services"));
        }
        let surveys = services.iter().take(SURVEYED_SERVICES_MAX).map(|it| self.portability(&app, &it.name));
        let mut surveys = join_all(surveys).await.into_iter();
        let now = Now { boot: boot_now(), wall: wall_now() };
        let reports = self.reports_on(&app, now);
        warnings.extend(unreported(&app, &reports));
        let classes = self.member.classes().get();
        let rules = self.member.rules().get();
        let rules = rules.as_ref().map_or(&[][..], |rules| &rules.compliance);
        let mut items = Vec::new();
        for service in services {
            let (portability, left_out) = surveys.next().unwrap_or_default();
            for warning in left_out {
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
            let nodes = reports.copies_of(service).map(|copy| &copy.facts);
            items.push(ValuesView {
                service: service.name.clone(),
                freshness: reports.freshness(service, &classes, now),
                compliance: compliance(rules, app.spec.context.demands.compliance, nodes),
                portability,
            });
        }
        Ok(List { warnings, ..List::new("Values", items) })
    }

    /// Judges the clusters for the first replica of a service. Also returns what the judgement leaves out.
    async fn portability(&self, app: &App, service: &ServiceName) -> (Option<Portability>, Vec<String>) {
        let replicas = || app.replicas.iter().filter(|((own, _), _)| own == service);
        let Some(((_, index), _)) = replicas().next() else { return (None, Vec::new()) };
        let context = &app.spec.context;
        let replica = (context.namespace.clone(), context.name.clone(), service.clone(), *index);
        let mandates = replicas().filter_map(|(_, replica)| replica.mandate.as_ref());
        let running: BTreeSet<ClusterName> = mandates
            .filter(|held| held.accepted.is_some() && !held.is_parked())
            .map(|held| held.cluster.clone())
            .collect();
        match self.judge_places(replica, None).await {
            Ok(survey) => {
                let portability = survey.portability(&running);
                // Only the names of further nodes and clusters are left out, unless this member is no hub.
                let is_hub = self.member.shared_state.own.is_hub();
                (Some(portability), if is_hub { Vec::new() } else { survey.warnings })
            }
            Err(failure) => (None, vec![format!("portability is unknown: {}", failure.body.message)]),
        }
    }

    fn reports_on(&self, app: &App, now: Now) -> Reports {
        let shared_state = &self.member.shared_state;
        let own = own_node_view(shared_state, now.boot);
        let is_live =
            |view: &View| matches!(liveness(shared_state, view), Some(Liveness::Alive | Liveness::Suspect));
        shared_state.with_views(|views| {
            let all = || views.iter().chain([&own]);
            let copies: Vec<ReportedCopy> = all().flat_map(|view| copies_in(view, app)).collect();
            let with_sources = copies.iter().filter(|copy| !copy.sources.is_empty());
            let mut facts: BTreeMap<ClusterName, SourcesByNode> =
                with_sources.map(|copy| (copy.cluster.clone(), SourcesByNode::new())).collect();
            for view in all() {
                if let Some(nodes) = view.identity.cluster().and_then(|cluster| facts.get_mut(cluster))
                    && is_live(view)
                {
                    nodes.extend(view.sources().map(|sources| (view.identity.id, Arc::new(sources))));
                }
            }
            let mut reports = Reports { copies, ..Reports::default() };
            for (cluster, nodes) in facts {
                reports.books.entry(cluster).or_default().update(now.boot, nodes);
            }
            reports
        })
    }
}

fn copies_in(view: &View, app: &App) -> Vec<ReportedCopy> {
    let copy = |fact: &codeco_protocol::gossip::ReplicaFact| {
        Some(ReportedCopy {
            service: fact.replica.service.clone(),
            cluster: view.identity.cluster()?.clone(),
            node: view.identity.id,
            facts: view.member()?.node.clone()?,
            sources: view.bound_sources(&fact.replica),
        })
    };
    view.replicas().filter(|fact| fact.replica.app == app.spec.context.uid).filter_map(copy).collect()
}

/// Returns a warning if clusters hold replicas whose nodes this member has no report of.
fn unreported(app: &App, reports: &Reports) -> Option<String> {
    let reported: BTreeSet<&ClusterName> = reports.copies.iter().map(|copy| &copy.cluster).collect();
    let mandates = app.replicas.iter().filter_map(|(_, replica)| replica.mandate.as_ref());
    let running =
        mandates.filter(|held| held.accepted.is_some() && !held.is_parked()).map(|held| &held.cluster);
    let missing: BTreeSet<&ClusterName> = running.filter(|cluster| !reported.contains(cluster)).collect();
    let count = missing.len();
    (count > 0).then(|| {
        format!(
            "freshness and compliance leave out {count} clusters, whose copies this member has no report of"
        )
    })
}

impl Reports {
    fn copies_of<'a>(&'a self, service: &'a ServiceSpec) -> impl Iterator<Item = &'a ReportedCopy> {
        self.copies.iter().filter(|copy| copy.service == service.name)
    }

    fn freshness(&self, service: &ServiceSpec, classes: &SourceClasses, now: Now) -> Option<Freshness> {
        if service.spec.needs().is_empty() {
            return None;
        }
        let mut all = Vec::new();
        for copy in self.copies_of(service) {
            let Some(book) = self.books.get(&copy.cluster) else { continue };
            for BoundSource { class, id, .. } in &copy.sources {
                let verdict =
                    book.judge(now, copy.node, &Need { class: class.clone(), ..Need::default() }, id);
                let node = format!("{}/{}", copy.cluster, copy.facts.name);
                let period = classes.get(class).map(|class| class.period);
                all.push(source_freshness(format!("{class}/{id}"), node, verdict, period));
            }
        }
        Some(sum_up(all))
    }
}

fn source_freshness(
    source: String,
    node: String,
    verdict: Verdict,
    period: Option<Micros>,
) -> SourceFreshness {
    let (state, age) = match verdict {
        Verdict::Fresh { .. } => (SourceStatus::Fresh, None),
        Verdict::Stale { age, .. } => (SourceStatus::Stale, Some(age)),
        Verdict::Gone { .. } => (SourceStatus::Gone, None),
        _ => (SourceStatus::Unknown, None),
    };
    SourceFreshness {
        source,
        node,
        state,
        last_data_age_ms: age.map(|age| age.0 / 1_000),
        period_ms: period.map(|period| period.0 / 1_000),
        age_in_periods: age.zip(period).map(|(age, period)| age.as_f64() / period.as_f64()),
    }
}

fn sum_up(mut all: Vec<SourceFreshness>) -> Freshness {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let sources = count(all.len());
    all.retain(|source| source.state != SourceStatus::Fresh);
    let fresh = sources - count(all.len());
    all.sort_by_key(|source| (source.state != SourceStatus::Gone, Reverse(source.last_data_age_ms)));
    all.truncate(SOURCES_NAMED_MAX);
    Freshness { sources, fresh, others: all }
}

fn compliance<'a>(
    rules: &[ComplianceRule],
    demanded: Level,
    nodes: impl Iterator<Item = &'a NodeFacts>,
) -> ServiceCompliance {
    let mut levels = BTreeSet::new();
    let mut failed = BTreeSet::new();
    for node in nodes {
        levels.insert(compliance_level(rules, node).unwrap_or_default());
        let unmet = rules.iter().filter(|rule| !rule.is_met_by(&node.labels));
        failed.extend(unmet.map(|rule| rule.name.clone()));
    }
    let lowest = levels.first();
    ServiceCompliance {
        demanded: demanded.to_string(),
        level: lowest.map(ToString::to_string),
        // The levels up to `Low` demand nothing.
        met: lowest.is_none_or(|level| demanded <= Level::Low.max(*level)),
        failed_rules: failed.into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use codeco_placement::sources::Uncertainty;
    use codeco_protocol::units::BootTime;

    use super::*;

    #[test]
    fn freshness_is_age_against_period_and_unknown_is_not_fresh() {
        let since = BootTime(0);
        let due_at = BootTime(0);
        let period = Micros::from_secs(10);
        let stale =
            |seconds| Verdict::Stale { age: Micros::from_secs(seconds), allowed: period, since, due_at };
        let verdicts = [
            Verdict::Unknown(Uncertainty::Blind),
            stale(40),
            Verdict::Fresh { since, settled_at: since },
            stale(240),
            Verdict::Gone { since, due_at },
        ];
        let all = verdicts.map(|verdict| source_freshness("a/1".into(), "c/n".into(), verdict, Some(period)));
        let Freshness { sources, fresh, others } = sum_up(all.into());
        assert_eq!((sources, fresh), (5, 1));
        let others: Vec<_> = others.iter().map(|it| (it.state, it.age_in_periods)).collect();
        let stale = |periods| (SourceStatus::Stale, Some(periods));
        assert_eq!(
            others,
            [(SourceStatus::Gone, None), stale(24.0), stale(4.0), (SourceStatus::Unknown, None)]
        );
    }
}
