//! The home writes into each specification the classes that bind its service, and narrows the service's regions to
//! theirs. So every filter of places obeys them, also at a lead that is cut off.
//!
//! A change of one application may change the bound of others that channels join to it. The home gives those a new
//! generation too, if that moves nothing and repeats no job. Otherwise it refuses the change.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::{AppName, AppUid, ServiceName};
use codeco_protocol::sources::residency::{
    BOUND_CLASSES_MAX, Borders, Bound, Closure, Regions, regions_in_words,
};
use codeco_protocol::units::BootTime;

use super::apply::Trigger;
use super::regions::{BindError, Hindrance};
use super::{App, AppSpec, Home, HomeOutput, ServiceSpec};
use crate::residency::wiring_of;

/// A home's knowledge of the applications of other homes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Knowledge {
    /// Every home has answered.
    Complete,
    /// Some may be missing, so a bound that no known application explains stays.
    #[default]
    Partial,
}

/// The applications that other homes have in a namespace.
#[derive(Debug, Clone, Default)]
pub struct Elsewhere {
    /// Each with the name of its home.
    pub apps: Vec<(AppSpec, String)>,
    /// The completeness of that list.
    pub knowledge: Knowledge,
}

/// A new bound for a service of another application of this home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebinding {
    /// The application.
    pub app: AppUid,
    service: ServiceName,
    bound: Option<Bound>,
}

/// A specification with its bounds, and what storing it means for other applications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Binding {
    /// The specification to store.
    pub spec: AppSpec,
    /// For [`Home::rebind`], once it is stored.
    pub others: Vec<Rebinding>,
    /// Sentences for the user.
    pub warnings: Vec<String>,
}

/// Another application of the namespace.
enum Neighbour<'a> {
    Own(&'a App),
    /// It has the home with this name.
    Foreign(&'a AppSpec, &'a str),
}

impl<'a> Neighbour<'a> {
    fn spec(&self) -> &'a AppSpec {
        match *self {
            Self::Own(app) => &app.spec,
            Self::Foreign(spec, _) => spec,
        }
    }
}

/// The closures without and with a change.
struct Outlook {
    before: Closure,
    after: Closure,
    /// The services that channels join to the changed application, in either.
    joined: BTreeSet<ServiceKey>,
    /// The services that keep a class for want of knowledge.
    kept: BTreeSet<ServiceKey>,
}

impl ServiceSpec {
    /// Returns the `residency` of its manifest.
    pub(super) fn declared_regions(&self) -> Vec<String> {
        self.spec.bound().map_or_else(|| self.regions.clone(), |bound| bound.declared)
    }

    /// Returns the service with this bound, or `None` if that leaves it no region.
    fn bound_to(&self, bound: Option<&Bound>) -> Option<Self> {
        let mut service = Self { regions: self.declared_regions(), ..self.clone() };
        if let Some(Bound { regions, declared, .. }) = bound {
            let is_declared = |region: &&String| declared.is_empty() || declared.contains(region);
            service.regions = regions.iter().filter(is_declared).cloned().collect();
        }
        service.spec.set_bound(bound).ok()?;
        // An empty list would mean anywhere.
        (bound.is_none() || !service.regions.is_empty()).then_some(service)
    }
}

/// Returns the bound that a service is due.
fn due_bound(closure: &Closure, key: &ServiceKey, service: &ServiceSpec) -> Option<Bound> {
    Some(Bound {
        regions: closure.regions_of(key)?.into_iter().collect(),
        classes: closure.classes_of(key).into_iter().map(|(class, _)| class.to_owned()).collect(),
        declared: service.declared_regions(),
    })
}

/// Returns `true` if going from `before` to `after` takes a region away. `None` is anywhere.
fn narrows(before: Option<&Regions>, after: Option<&Regions>) -> bool {
    after.is_some_and(|after| before.is_none_or(|before| !before.is_subset(after)))
}

impl Home {
    /// Sets the regions of the classes and the released channels. Bounds follow at the next change of an application.
    pub fn set_borders(&mut self, borders: Arc<Borders>) {
        self.borders = borders;
    }

    /// Returns `true` if a class may bind `spec` or a neighbour, so that [`Home::bind`] needs the other homes.
    #[must_use]
    pub fn may_bind(&self, spec: &AppSpec) -> bool {
        // The class of an existing bound may have been deleted.
        let receivers = spec.context.channels.iter().filter_map(|channel| channel.to_app.as_ref());
        let is_bound = |name: &AppName| {
            self.find(&spec.context.namespace, name).is_some_and(|(_, app)| app.spec.is_bound())
        };
        self.borders.binds_anything() || receivers.chain([&spec.context.name]).any(is_bound)
    }

    /// Gives the services of `spec` their bounds. It changes nothing at the home.
    ///
    /// # Errors
    /// A service could not stay in the regions of its data.
    pub fn bind(&self, spec: AppSpec, elsewhere: &Elsewhere) -> Result<Binding, Box<BindError>> {
        // The bounds must be those of the manifest that will run.
        let spec = if self.may_bind(&spec) { self.respect_rollback(spec) } else { spec };
        self.bind_as_it_is(spec, elsewhere)
    }

    /// Like [`Home::bind`], for a specification that the home has made itself.
    pub(super) fn bind_as_it_is(
        &self,
        spec: AppSpec,
        elsewhere: &Elsewhere,
    ) -> Result<Binding, Box<BindError>> {
        let mut binding = Binding { spec, others: Vec::new(), warnings: Vec::new() };
        if self.may_bind(&binding.spec) {
            self.add_bounds(&mut binding, elsewhere)?;
        }
        binding.warnings.extend(self.leak_warnings(&binding.spec));
        Ok(binding)
    }

    fn add_bounds(&self, binding: &mut Binding, elsewhere: &Elsewhere) -> Result<(), Box<BindError>> {
        let present = self.find(&binding.spec.context.namespace, &binding.spec.context.name);
        let present = present.map(|(_, app)| app).filter(|app| !app.deleting);
        let neighbours = self.neighbours_of(&binding.spec, present, elsewhere);
        let outlook = self.outlook(&binding.spec, present, &neighbours, elsewhere.knowledge);
        for position in 0..binding.spec.services.len() {
            let service = &binding.spec.services[position];
            let key = binding.spec.key_of(&service.name);
            let bound = self.bound_service(&outlook.after, &key, service, present)?;
            if outlook.kept.contains(&key) {
                binding.warnings.push(format!(
                    "service {} stays bound to {}, because the application that binds it may have a home that does \
                     not answer",
                    key.service,
                    regions_in_words(&bound.regions)
                ));
            }
            binding.spec.services[position] = bound;
        }
        for neighbour in &neighbours {
            for service in &neighbour.spec().services {
                self.bind_neighbour(binding, &outlook, neighbour, service)?;
            }
        }
        Ok(())
    }

    /// Returns the other applications of the namespace that have a channel to or from any other.
    fn neighbours_of<'a>(
        &'a self,
        spec: &AppSpec,
        present: Option<&App>,
        elsewhere: &'a Elsewhere,
    ) -> Vec<Neighbour<'a>> {
        let own = self.apps().filter(|(_, app)| !app.deleting).map(|(_, app)| Neighbour::Own(app));
        let foreign = elsewhere.apps.iter().map(|(spec, home)| Neighbour::Foreign(spec, home));
        let mut neighbours: Vec<Neighbour<'a>> = own.chain(foreign).collect();
        neighbours.retain(|it| {
            let context = &it.spec().context;
            context.namespace == spec.context.namespace && context.name != spec.context.name
        });
        let mut linked: BTreeSet<AppName> = BTreeSet::new();
        let mut note = |app: &AppSpec| {
            for receiver in app.context.channels.iter().filter_map(|channel| channel.to_app.as_ref()) {
                linked.extend([app.context.name.clone(), receiver.clone()]);
            }
        };
        note(spec);
        if let Some(app) = present {
            note(&app.spec);
        }
        for neighbour in &neighbours {
            note(neighbour.spec());
        }
        neighbours.retain(|it| linked.contains(&it.spec().context.name));
        neighbours
    }

    fn outlook(
        &self,
        spec: &AppSpec,
        present: Option<&App>,
        neighbours: &[Neighbour<'_>],
        knowledge: Knowledge,
    ) -> Outlook {
        let others: Vec<&AppSpec> = neighbours.iter().map(Neighbour::spec).collect();
        let stored: Vec<&AppSpec> = others.iter().copied().chain(present.map(|app| &app.spec)).collect();
        let mut before = wiring_of(stored.iter().copied());
        let mut after = wiring_of(others.iter().copied().chain([spec]));
        for service in present.iter().flat_map(|app| &app.spec.services) {
            after.remember(&service.spec);
        }
        let mut kept = BTreeSet::new();
        if knowledge == Knowledge::Partial {
            let explained = before.closure(&self.borders);
            let services = stored.iter().flat_map(|app| app.services.iter().map(move |it| (*app, it)));
            for (app, service) in services {
                let key = app.key_of(&service.name);
                let mut classes = service.spec.bound().unwrap_or_default().classes;
                classes.retain(|class| {
                    let binds = !self.borders.knows(class) || self.borders.regions_of(class).is_some();
                    binds && explained.classes_of(&key).iter().all(|(known, _)| known != class)
                });
                let remains =
                    key.app != spec.context.name || spec.services.iter().any(|it| it.name == key.service);
                if remains && !classes.is_empty() {
                    before.add_service(key.clone(), classes.clone());
                    after.add_service(key.clone(), classes);
                    kept.insert(key);
                }
            }
        }
        let is_changed = |service: &ServiceKey| service.app == spec.context.name;
        let mut joined = before.joined_to(&self.borders, is_changed);
        joined.extend(after.joined_to(&self.borders, is_changed));
        Outlook { joined, before: before.closure(&self.borders), after: after.closure(&self.borders), kept }
    }

    /// Returns a service with the bound that it is due. `present` is its application as it runs.
    fn bound_service(
        &self,
        closure: &Closure,
        key: &ServiceKey,
        service: &ServiceSpec,
        present: Option<&App>,
    ) -> Result<ServiceSpec, Box<BindError>> {
        let due = due_bound(closure, key, service);
        let error = |hindrance| BindError::of(closure, key, hindrance);
        if due.as_ref().is_some_and(|due| due.classes.len() > BOUND_CLASSES_MAX) {
            return Err(error(Hindrance::TooManyClasses));
        }
        if due.as_ref().is_some_and(|due| due.regions.is_empty()) {
            return Err(error(Hindrance::NoCommonRegion));
        }
        let bound = service.bound_to(due.as_ref());
        let bound = bound.ok_or_else(|| error(Hindrance::Selects(service.declared_regions())))?;
        match due.and_then(|_| self.hindrance_to(&bound, present)) {
            Some(hindrance) => Err(error(hindrance)),
            None => Ok(bound),
        }
    }

    /// Decides about a service of another application.
    fn bind_neighbour(
        &self,
        binding: &mut Binding,
        outlook: &Outlook,
        neighbour: &Neighbour<'_>,
        service: &ServiceSpec,
    ) -> Result<(), Box<BindError>> {
        let key = neighbour.spec().key_of(&service.name);
        let due = due_bound(&outlook.after, &key, service);
        if !outlook.joined.contains(&key) || due == service.spec.bound() {
            return Ok(());
        }
        let regions = outlook.after.regions_of(&key);
        let Err(error) = self.check_rebinding(&outlook.after, &key, neighbour, service) else {
            let change = match regions.zip(outlook.after.paths_to(&key).first()) {
                Some((regions, path)) => format!("bound to {} ({path})", regions_in_words(&regions)),
                None => "no longer bound".to_owned(),
            };
            binding.warnings.push(format!("{key} restarts, because it is {change}"));
            let app = neighbour.spec().context.uid;
            binding.others.push(Rebinding { app, service: service.name.clone(), bound: due });
            return Ok(());
        };
        // The agents compare regions, so other classes with the same ones cut nothing.
        if regions == service.spec.copy_bound().regions_under(&self.borders) {
            return Ok(());
        }
        // Two homes could never catch up with a changed class if each refused for the other's outdated bound.
        if narrows(outlook.before.regions_of(&key).as_ref(), regions.as_ref()) {
            return Err(error);
        }
        binding.warnings.push(format!(
            "{key} has an outdated bound, so the agents refuse its channels until app {} is applied again",
            key.app
        ));
        Ok(())
    }

    /// Checks that a new bound would only restart the service of another application where it is.
    fn check_rebinding(
        &self,
        closure: &Closure,
        key: &ServiceKey,
        neighbour: &Neighbour<'_>,
        service: &ServiceSpec,
    ) -> Result<(), Box<BindError>> {
        let error = |hindrance| Err(BindError::of(closure, key, hindrance));
        let app = match *neighbour {
            Neighbour::Own(app) => app,
            Neighbour::Foreign(_, home) => {
                self.bound_service(closure, key, service, None)?;
                return error(Hindrance::OtherHome(home.to_owned()));
            }
        };
        let bound = self.bound_service(closure, key, service, Some(app))?;
        let mut clusters = app.mandates_of(&service.name).map(|(_, held)| &held.cluster);
        match clusters.find_map(|cluster| self.region_against_bound(&bound, cluster)) {
            Some(region) => error(Hindrance::Runs(region)),
            None if service.spec.is_job() && service.spec.schedule().is_none() => error(Hindrance::Job),
            None if app.is_awaiting_keepers() => error(Hindrance::InDoubt),
            None => Ok(()),
        }
    }

    /// Gives other applications the bounds that [`Home::bind`] has found for them.
    pub fn rebind(&mut self, now: BootTime, others: &[Rebinding], out: &mut Vec<HomeOutput>) {
        for changes in others.chunk_by(|a, b| a.app == b.app) {
            let Some(app) = changes.first().and_then(|change| self.app(change.app)) else { continue };
            // Only the creation of an application and a restart read the wall time.
            let wall = app.created;
            let mut spec = app.spec.clone();
            for service in &mut spec.services {
                let change = changes.iter().find(|change| change.service == service.name);
                if let Some(bound) = change.and_then(|change| service.bound_to(change.bound.as_ref())) {
                    *service = bound;
                }
            }
            // `bind` has ruled out every refusal, and the agents would cut the channels of one that slipped through.
            let _ = self.store_spec(now, wall, spec, &[], Trigger::Automatic, out);
        }
    }
}
