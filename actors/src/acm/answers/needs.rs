//! The needs of applications in answers: their check against the classes, their warnings, and their condition.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::ApiError;
use codeco_fabric::clock::wall_now;
use codeco_placement::home::{App, AppSpec, ServiceSpec, SourcesByCluster};
use codeco_placement::sources::listings;
use codeco_protocol::api::{
    Condition, ConditionStatus, Each, NeedError, ReplicaView, ResolvedApp, SOURCES_AVAILABLE, StatusReason,
    codes,
};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::sources::{Need, SourceState};
use codeco_protocol::workload::WorkloadSpec;

use super::fleet::{MemberFleet, error};
use crate::acm::source_feed::{describe_for, sources};

/// Counts the sources that would get a replica of a service with `each: source`. One that several clusters reach
/// counts in the first of `clusters`.
pub(super) fn count_sources<'a>(
    known: &SourcesByCluster,
    spec: &WorkloadSpec,
    clusters: impl Iterator<Item = &'a ClusterName>,
) -> BTreeMap<ClusterName, u64> {
    let Some(need) = spec.needs().into_iter().next() else { return BTreeMap::new() };
    let mut seen = BTreeSet::new();
    let mut counts = BTreeMap::new();
    for (cluster, id) in sources_meeting(known, &need, clusters) {
        if seen.insert(id) {
            *counts.entry(cluster.clone()).or_default() += 1;
        }
    }
    counts
}

/// Returns the cluster and the id of each source in `clusters` that meets a need, and is not gone.
pub(super) fn sources_meeting<'k, 'c>(
    known: &'k SourcesByCluster,
    need: &Need,
    clusters: impl Iterator<Item = &'c ClusterName>,
) -> Vec<(&'k ClusterName, &'k str)> {
    let mut found = Vec::new();
    for (cluster, nodes) in clusters.filter_map(|cluster| known.get_key_value(cluster)) {
        for listing in listings(nodes) {
            let source = listing.source;
            let fits = listing.class == need.class
                && listing.state() != SourceState::Gone
                && need.id.as_ref().is_none_or(|id| *id == source.id)
                && need.attributes.iter().all(|(name, value)| source.attributes.get(name) == Some(value));
            if fits {
                found.push((cluster, source.id.as_str()));
            }
        }
    }
    found
}

/// Returns the value and the effect of a need, for the list of intents.
pub(super) fn need_in_words(need: &Need) -> (String, &'static str) {
    let mut parts =
        vec![need.id.as_ref().map_or_else(|| need.class.clone(), |id| format!("{}/{id}", need.class))];
    parts.extend(need.attributes.iter().map(|(name, value)| format!("{name}={value}")));
    parts.extend(need.max_age_us.map(|age| format!("maxAge {}", codeco_protocol::units::Micros(age))));
    let effect = if need.preferred {
        "places near such a source are preferred"
    } else {
        "only nodes that reach such a source; a copy moves if it loses its own"
    };
    (parts.join(", "), effect)
}

/// Returns the condition `SourcesAvailable`, if a service cannot run without a source.
pub(super) fn sources_condition(app: &App, rows: &[ReplicaView]) -> Option<Condition> {
    let required = |service: &ServiceSpec| service.spec.needs().into_iter().find(|need| !need.preferred);
    app.spec.services.iter().find_map(required)?;
    let lacking: Vec<_> = rows.iter().filter_map(|row| Some((row, row.without_source.as_ref()?))).collect();
    let without_replica = app.spec.services.iter().filter(|service| {
        service.spec.each() == Some(Each::Source) && app.count_wanted(service) == 0 && !app.deleting
    });
    let without_replica = without_replica.filter_map(|service| Some((service, required(service)?))).next();
    let (status, reason, message) = if let Some((row, why)) = lacking.first() {
        let subject = match lacking.len() {
            1 => format!("{}-{} has no source", row.service, row.index),
            count => format!("{count} replicas have no source, such as {}-{}", row.service, row.index),
        };
        (ConditionStatus::False, "SourceMissing", format!("{subject}: {why}"))
    } else if let Some(left_out) = app.left_out() {
        let message = format!("{} sources have no replica, because {}", left_out.count, left_out.limit);
        (ConditionStatus::False, "TooManySources", message)
    } else if let Some((service, need)) = without_replica {
        let message = format!(
            "{} has no replica, because no node that may run it has a fresh source of {}",
            service.name,
            need_in_words(&need).0
        );
        (ConditionStatus::False, "NoSource", message)
    } else if let Some(row) = rows.iter().find(|row| row.cluster.is_none() && needs_a_source(app, row)) {
        let message =
            format!("{}-{} has no place, and so no source yet: {}", row.service, row.index, row.message);
        (ConditionStatus::Unknown, "NotPlaced", message)
    } else if let Some(row) = rows.iter().find(|row| row.reason == Some(StatusReason::SourceUnknown)) {
        let message = format!("the state of the source of {}-{} is not known", row.service, row.index);
        (ConditionStatus::Unknown, "SourceUnknown", message)
    } else {
        (ConditionStatus::True, "NoneMissing", "no replica is known to lack its source".to_owned())
    };
    Some(Condition {
        kind: SOURCES_AVAILABLE.into(),
        status,
        reason: reason.into(),
        message,
        last_transition_time: rows.iter().map(|row| row.since).max().unwrap_or_else(wall_now),
    })
}

fn needs_a_source(app: &App, row: &ReplicaView) -> bool {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    service.is_some_and(|service| service.spec.needs().iter().any(|need| !need.preferred))
        && !app.has_finished(&row.service, row.index)
}

impl MemberFleet {
    /// Refuses an application that needs a class which is unknown, or not for its namespace.
    pub(super) fn ensure_needs_allowed(&self, spec: &AppSpec) -> Result<(), ApiError> {
        let classes = self.member.classes().get();
        for service in &spec.services {
            let Err(why) = service.spec.check_needs(&classes) else { continue };
            let (status, code, next) = match why {
                NeedError::UnknownClass { .. } => (
                    422,
                    codes::SOURCE_CLASS_MISSING,
                    "`codeco get sourceclasses` lists the classes; nothing was changed",
                ),
                NeedError::Forbidden { .. } => (
                    403,
                    codes::RULES_REFUSED,
                    "an admin can add it to the class's namespaces; nothing was changed",
                ),
            };
            let object = Some(format!("app/{}", spec.context.name));
            return Err(error(status, code, object, format!("service {}: {why}", service.name), next));
        }
        Ok(())
    }

    /// Returns the sources if a service has needs: the home may not have tracked them so far.
    pub(super) fn sources_for(&self, spec: &AppSpec) -> Option<SourcesByCluster> {
        describe_for(&self.member.shared_state, spec.services.iter().map(|service| &service.spec));
        spec.services.iter().any(ServiceSpec::has_needs).then(|| sources(&self.member.shared_state))
    }

    /// Returns warnings about needs that will not do what they seem to.
    pub(super) fn need_warnings(&self, resolved: &ResolvedApp) -> Vec<String> {
        let classes = self.member.classes().get();
        let mut warnings = Vec::new();
        for service in &resolved.services {
            let mut own = service.workload.need_warnings(&classes);
            if service.workload.each() == Some(Each::Source) {
                describe_for(&self.member.shared_state, [&service.workload]);
                let known = sources(&self.member.shared_state);
                if count_sources(&known, &service.workload, known.keys()).is_empty() {
                    own.push(
                        "no source meets its first need now, so it has no replica until one appears"
                            .to_owned(),
                    );
                }
                own.extend(self.member.shared_state.own.cluster().map(|cluster| {
                    format!("an agent gives replicas only to the sources of its own cluster, {cluster}; apply it to a hub")
                }));
            }
            warnings.extend(own.into_iter().map(|warning| format!("service {}: {warning}", service.name)));
        }
        warnings
    }
}
