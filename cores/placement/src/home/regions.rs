//! The regions in which a service is or would be, against those that its data or its manifest allow.

use std::collections::BTreeSet;
use std::fmt;

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::sources::residency::{
    BOUND_CLASSES_MAX, BindingPath, Closure, Regions, regions_in_words,
};

use super::{App, AppSpec, Home, ServiceSpec};
use crate::residency::Regime;

/// Maximum number of paths in a message.
const PATHS_NAMED_MAX: usize = 4;
/// The region of a cluster that the fleet's rules put in none, although they do for others.
pub const NO_REGION: &str = "no region";

/// The reason why a service cannot take its bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hindrance {
    /// Its classes share no region.
    NoCommonRegion,
    /// More than [`BOUND_CLASSES_MAX`] classes bind it.
    TooManyClasses,
    /// Its `residency` or its selectors allow only these regions.
    Selects(Vec<String>),
    /// Its volumes keep it in this region.
    Data(String),
    /// It belongs to another application, and runs in this region.
    Runs(String),
    /// It belongs to another application, and is a job that would run again.
    Job,
    /// It belongs to an application of the home with this name.
    OtherHome(String),
    /// It belongs to an application whose journal the home is still checking.
    InDoubt,
}

/// The refusal of a specification that would take data out of its regions. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindError {
    /// The service that cannot take its bound.
    pub service: ServiceKey,
    /// The paths by which classes bind it.
    pub paths: Vec<BindingPath>,
    /// The cause.
    pub hindrance: Hindrance,
}

impl BindError {
    pub(crate) fn of(closure: &Closure, service: &ServiceKey, hindrance: Hindrance) -> Box<Self> {
        let mut paths = closure.paths_to(service);
        let places = match &hindrance {
            Hindrance::Selects(regions) => regions.as_slice(),
            Hindrance::Data(region) | Hindrance::Runs(region) => std::slice::from_ref(region),
            _ => &[],
        };
        // The classes that forbid the place come first.
        paths.sort_by_key(|path| places.iter().all(|region| path.regions.contains(region)));
        paths.truncate(PATHS_NAMED_MAX);
        Box::new(Self { service: service.clone(), paths, hindrance })
    }

    /// Returns what the user can do about it.
    #[must_use]
    pub fn remedy(&self) -> String {
        let release =
            "or ask an admin to list a channel of the path in releasedChannels of the fleet's rules";
        let ServiceKey { app, service, .. } = &self.service;
        let class = self.paths.first().map_or("", |path| path.class.as_str());
        match &self.hindrance {
            Hindrance::NoCommonRegion | Hindrance::TooManyClasses => {
                format!("remove a need or a channel, {release}")
            }
            Hindrance::Selects(_) => {
                format!("change the residency or the selectors of {app}/{service}, {release}")
            }
            Hindrance::Data(_) => format!("move {app}/{service} with dataPolicy: leaveBehind, {release}"),
            Hindrance::InDoubt => "apply again in some seconds".to_owned(),
            Hindrance::Runs(_) | Hindrance::Job | Hindrance::OtherHome(_) => format!(
                "first give service {service} of app {app} `needs: [{{source: {class}, preferred: true}}]` and apply \
                 that, {release}"
            ),
        }
    }
}

impl fmt::Display for BindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(path) = self.paths.first() else {
            return write!(f, "the bound of {} cannot be changed now", self.service);
        };
        let rule =
            format!("the data of class {} must stay in {}", path.class, regions_in_words(&path.regions));
        match &self.hindrance {
            Hindrance::NoCommonRegion => {
                let words =
                    |path: &BindingPath| format!("{path} must stay in {}", regions_in_words(&path.regions));
                let paths: Vec<String> = self.paths.iter().map(words).collect();
                write!(f, "no region is left for {}: {}", self.service, paths.join("; "))
            }
            Hindrance::TooManyClasses => {
                write!(f, "more than {BOUND_CLASSES_MAX} classes would bind {}", self.service)
            }
            Hindrance::Selects(regions) => write!(f, "{path}, in {}: {rule}", regions_in_words(regions)),
            Hindrance::Data(region) => write!(f, "{path}, whose volumes are in {region}: {rule}"),
            Hindrance::Runs(region) => write!(f, "{path}, in {region}: {rule}"),
            Hindrance::Job => write!(f, "{path}, a job that would run again if it were bound: {rule}"),
            Hindrance::OtherHome(home) => write!(f, "{path}, which only its home {home} can bind: {rule}"),
            Hindrance::InDoubt => write!(f, "{path}, whose journal the home is still checking: {rule}"),
        }
    }
}

impl std::error::Error for BindError {}

impl ServiceSpec {
    /// Returns the region that one of its selectors names.
    fn selected_region(&self) -> Option<&String> {
        let mut labels = self.node_selector.iter().chain(&self.cluster_selector);
        labels.find(|(key, _)| key == REGION_LABEL).map(|(_, region)| region)
    }

    /// Returns what would keep it from the regions `due`, as far as can be told without its home. `running` has the
    /// clusters of its copies.
    pub(crate) fn hindrance_under(
        &self,
        regime: &Regime,
        due: &Regions,
        running: &BTreeSet<&ClusterName>,
    ) -> Option<Hindrance> {
        if due.is_empty() {
            return Some(Hindrance::NoCommonRegion);
        }
        let declared = self.declared_regions();
        if !declared.is_empty() && !declared.iter().any(|region| due.contains(region)) {
            return Some(Hindrance::Selects(declared));
        }
        if let Some(region) = self.selected_region().filter(|region| !due.contains(*region)) {
            return Some(Hindrance::Selects(vec![region.clone()]));
        }
        let region_outside =
            |cluster: &ClusterName| regime.regions.get(cluster).filter(|it| !due.contains(*it)).cloned();
        let selected = regime.labels.iter().filter(|(_, labels)| {
            !self.cluster_selector.is_empty()
                && self.cluster_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
        });
        let outside: Option<BTreeSet<String>> =
            selected.map(|(cluster, _)| region_outside(cluster)).collect();
        if let Some(regions) = outside.filter(|regions| !regions.is_empty()) {
            return Some(Hindrance::Selects(regions.into_iter().collect()));
        }
        let region = running.iter().copied().find_map(region_outside)?;
        self.stays_with_data().then_some(Hindrance::Data(region))
    }
}

impl Home {
    /// Returns the region of a cluster, or `None` if each of its nodes declares its own.
    fn region_of(&self, cluster: &ClusterName) -> Option<&str> {
        match self.fleet_rules.as_ref().filter(|rules| rules.sets_label(REGION_LABEL)) {
            Some(rules) => Some(rules.region_of(cluster).unwrap_or(NO_REGION)),
            None => self.clusters.get(cluster)?.labels.get(REGION_LABEL).map(String::as_str),
        }
    }

    /// Returns the region of a cluster, if a class binds the service and it may not run there.
    pub(super) fn region_against_bound(
        &self,
        service: &ServiceSpec,
        cluster: &ClusterName,
    ) -> Option<String> {
        service.spec.bound()?;
        let region = self.region_of(cluster)?;
        service.regions.iter().all(|allowed| allowed != region).then(|| region.to_owned())
    }

    /// Returns what keeps a bound service out of its regions. `present` is its application as it runs.
    pub(super) fn hindrance_to(&self, service: &ServiceSpec, present: Option<&App>) -> Option<Hindrance> {
        if let Some(region) = service.selected_region().filter(|region| !service.regions.contains(region)) {
            return Some(Hindrance::Selects(vec![region.clone()]));
        }
        // The clusters that it was accepted for may be out of sight just now.
        let stored =
            present.and_then(|app| app.service(&service.name)).filter(|it| it.spec.bound().is_some());
        if stored.is_some_and(|it| {
            it.regions == service.regions && it.cluster_selector == service.cluster_selector
        }) {
            return None;
        }
        // Without a selector it waits for a cluster, as any service does that fits nowhere.
        let selected = self.clusters.values().filter(|facts| {
            !service.cluster_selector.is_empty()
                && service.cluster_selector.iter().all(|(key, value)| facts.labels.get(key) == Some(value))
        });
        let outside: Option<BTreeSet<String>> =
            selected.map(|facts| self.region_against_bound(service, &facts.name)).collect();
        if let Some(regions) = outside.filter(|regions| !regions.is_empty()) {
            return Some(Hindrance::Selects(regions.into_iter().collect()));
        }
        let app = present.filter(|_| service.stays_with_data())?;
        let mut tied = app.mandates_of(&service.name).filter_map(|(key, _)| self.tied_cluster(app, key));
        tied.find_map(|cluster| self.region_against_bound(service, cluster)).map(Hindrance::Data)
    }

    /// Returns a warning for each channel that leads out of the plain `residency` of one of its ends. That field
    /// holds for the place only, as it always has.
    pub(super) fn leak_warnings(&self, spec: &AppSpec) -> Vec<String> {
        let service_at = |key: &ServiceKey| {
            let is_own = key.app == spec.context.name;
            let app = if is_own { spec } else { &self.find(&key.namespace, &key.app)?.1.spec };
            app.services.iter().find(|service| service.name == key.service)
        };
        let mut warnings = Vec::new();
        for channel in &spec.context.channels {
            let (from, to) = spec.ends_of(channel);
            let Some((sender, receiver)) = service_at(&from).zip(service_at(&to)) else { continue };
            let ways = [(&from, sender, &to, receiver), (&to, receiver, &from, sender)];
            let leak = ways.into_iter().find_map(|(inner_key, inner, outer_key, outer)| {
                let declared = inner.declared_regions();
                (!declared.is_empty() && self.may_run_outside(outer, &declared)).then(|| {
                    format!(
                        "channel {} leads out of the residency of {inner_key}: {outer_key} may run outside {}; only \
                         the residency of a source class holds for channels",
                        channel.name,
                        regions_in_words(&declared)
                    )
                })
            });
            warnings.extend(leak.filter(|_| !self.borders.is_released(&from, &to)));
        }
        warnings
    }

    fn may_run_outside(&self, service: &ServiceSpec, regions: &[String]) -> bool {
        let is_inside = |region: &str| regions.iter().any(|it| it == region);
        let is_held = service.selected_region().is_some_and(|region| is_inside(region))
            || (!service.regions.is_empty() && service.regions.iter().all(|region| is_inside(region)));
        let mut suitable = self.clusters.values().filter(|facts| facts.suits(service));
        !is_held && suitable.any(|facts| !self.region_of(&facts.name).is_some_and(is_inside))
    }
}
