//! The warnings for an admin who changes classes or rules. The agents follow such a change at once, but no home
//! restarts or moves anything for it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::sources::residency::{Borders, CopyBound, regions_in_words};

use super::{End, Forbidden, check_passage, wiring_of};
use crate::home::App;

/// All that residency goes by, before or after a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Regime {
    /// The classes and the releases.
    pub borders: Borders,
    /// The region of each cluster. One that is missing leaves it to its nodes, and is not judged here.
    pub regions: BTreeMap<ClusterName, String>,
}

/// A service as it runs.
struct Running<'a> {
    bound: CopyBound,
    clusters: BTreeSet<&'a ClusterName>,
}

impl Regime {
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
            let running = Running { bound: service.spec.copy_bound(), clusters: clusters.collect() };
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
    let (was, is) = (wiring.closure(&before.borders), wiring.closure(&after.borders));
    for (service, running) in &services {
        let due = is.regions_of(service);
        let written =
            (!running.bound.classes.is_empty()).then(|| running.bound.regions.iter().cloned().collect());
        if due == was.regions_of(service) || due == written {
            continue;
        }
        let change = match due.zip(is.paths_to(service).first()) {
            Some((regions, path)) => format!("belongs in {} now ({path})", regions_in_words(&regions)),
            None => "is no longer bound".to_owned(),
        };
        let ServiceKey { namespace, app, .. } = service;
        warnings.push(format!(
            "{service} {change}; it is placed as before until its next apply, or \
             `codeco restart app/{app} -n {namespace}`"
        ));
    }
    warnings
}
