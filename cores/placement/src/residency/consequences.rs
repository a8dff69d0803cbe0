//! The warnings for an admin who changes classes or rules. The agents follow such a change at once, but no home
//! restarts or moves anything for it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::sources::residency::{Borders, Closure, CopyBound, Regions, regions_in_words};

use super::{End, Forbidden, check_passage, wiring_of};
use crate::home::{App, AppSpec, BindError, ServiceSpec};

/// All that residency goes by, before or after a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Regime {
    /// The classes and the releases.
    pub borders: Borders,
    /// The region of each cluster. One that is missing leaves it to its nodes, and is not judged here.
    pub regions: BTreeMap<ClusterName, String>,
    /// The labels of each cluster.
    pub labels: BTreeMap<ClusterName, BTreeMap<String, String>>,
}

/// A service as it runs.
struct Running<'a> {
    service: &'a ServiceSpec,
    bound: CopyBound,
    clusters: BTreeSet<&'a ClusterName>,
}

impl Regime {
    /// Returns the first of the services of `applied` that could not stay in its regions, once all those
    /// applications stand beside `others`.
    #[must_use]
    pub fn conflict_among(&self, applied: &[&AppSpec], others: &[&AppSpec]) -> Option<Box<BindError>> {
        let closure = wiring_of(applied.iter().chain(others).copied()).closure(&self.borders);
        let conflict_in = |spec: &&AppSpec| {
            spec.services.iter().find_map(|service| {
                self.conflict(&closure, &spec.key_of(&service.name), service, &BTreeSet::new())
            })
        };
        applied.iter().find_map(conflict_in)
    }

    fn conflict(
        &self,
        closure: &Closure,
        key: &ServiceKey,
        service: &ServiceSpec,
        running: &BTreeSet<&ClusterName>,
    ) -> Option<Box<BindError>> {
        let hindrance = service.hindrance_under(self, &closure.regions_of(key)?, running)?;
        Some(BindError::of(closure, key, hindrance))
    }

    fn ends<'a>(&'a self, service: &'a ServiceKey, running: &'a Running<'_>) -> Vec<End<'a>> {
        let regions = running.clusters.iter().map(|cluster| self.regions.get(*cluster).map(String::as_str));
        let regions: BTreeSet<Option<&str>> = regions.collect();
        regions.into_iter().map(|region| End { service, bound: &running.bound, region }).collect()
    }

    /// Returns a reason why some copies of two services cannot reach each other.
    fn cut(
        &self,
        services: &BTreeMap<ServiceKey, Running<'_>>,
        from: &ServiceKey,
        to: &ServiceKey,
    ) -> Option<Forbidden> {
        let senders = self.ends(from, services.get(from)?);
        let receivers = self.ends(to, services.get(to)?);
        let pairs =
            senders.iter().flat_map(|sender| receivers.iter().map(move |receiver| (*sender, *receiver)));
        let refusals =
            pairs.filter_map(|(sender, receiver)| check_passage(&self.borders, sender, receiver).err());
        refusals.map(|why| *why).find(|why| !matches!(why, Forbidden::Outside { region: None, .. }))
    }
}

/// Returns a warning for each channel that the change cuts, and for each service whose bound it outdates.
#[must_use]
pub fn consequences(apps: &[&App], before: &Regime, after: &Regime) -> Vec<String> {
    let mut services = BTreeMap::new();
    for app in apps {
        for service in &app.spec.services {
            let replicas = app.replicas.iter().filter(|((name, _), _)| *name == service.name);
            let clusters = replicas.filter_map(|(_, replica)| Some(&replica.mandate.as_ref()?.cluster));
            let running = Running { service, bound: service.spec.copy_bound(), clusters: clusters.collect() };
            services.insert(app.spec.key_of(&service.name), running);
        }
    }
    let mut warnings = Vec::new();
    for spec in apps.iter().map(|app| &app.spec) {
        for channel in spec.context.channels.iter().filter(|channel| channel.port.is_some()) {
            let (from, to) = spec.ends_of(channel);
            let cut =
                after.cut(&services, &from, &to).filter(|_| before.cut(&services, &from, &to).is_none());
            warnings.extend(cut.map(|why| {
                format!("this cuts channel {} of app {}/{}: {why}", channel.name, from.namespace, from.app)
            }));
        }
    }
    let wiring = wiring_of(apps.iter().map(|app| &app.spec));
    let was = wiring.closure(&before.borders);
    let is = wiring.closure(&after.borders);
    let conflict_of = |(key, running): (&ServiceKey, &Running<'_>)| {
        after.conflict(&is, key, running.service, &running.clusters)
    };
    let conflicts: Vec<BindError> = services.iter().filter_map(conflict_of).map(|it| *it).collect();
    for (service, running) in &services {
        let due = is.regions_of(service);
        let written: Option<Regions> =
            (!running.bound.classes.is_empty()).then(|| running.bound.regions.iter().cloned().collect());
        if due == was.regions_of(service) || due == written {
            continue;
        }
        let is_narrower = due.as_ref().is_some_and(|due| written.is_none_or(|it| !it.is_subset(due)));
        let change = match due.zip(is.paths_to(service).first()) {
            Some((regions, path)) => format!("belongs in {} now ({path})", regions_in_words(&regions)),
            None => "is no longer bound".to_owned(),
        };
        let is_reader = running.bound.needed.iter().any(|class| after.borders.regions_of(class).is_some());
        let effect = if is_reader && is_narrower {
            "its copies stay, and no new one starts outside the regions of the classes that it needs"
        } else {
            "it is placed as before"
        };
        warnings.push(format!("{service} {change}; {effect}; {}", advice(service, &conflicts)));
    }
    warnings
}

/// Returns the way to bring a service's bound up to date. One conflict keeps all bounds of its application outdated.
fn advice(service: &ServiceKey, conflicts: &[BindError]) -> String {
    let ServiceKey { namespace, app, .. } = service;
    let mut of_app =
        conflicts.iter().filter(|it| it.service.namespace == *namespace && it.service.app == *app);
    match of_app.next() {
        Some(conflict) => format!("app {app} cannot follow as it is ({conflict}): {}", conflict.remedy()),
        None => format!("its next apply, or `codeco restart app/{app} -n {namespace}`, updates its bound"),
    }
}
