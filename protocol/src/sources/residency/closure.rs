//! The services that each class binds, over any number of channels, and the shortest path by which it does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use super::{Borders, Regions, common};
use crate::channels::ServiceKey;
use crate::ids::{AppName, Namespace, ServiceName};
use crate::workload::{ChannelSpec, WorkloadSpec};

/// Services, the classes that they need, and their channels.
#[derive(Debug, Clone, Default)]
pub struct Wiring {
    /// Every service, also one that needs nothing.
    needs: BTreeMap<ServiceKey, BTreeSet<String>>,
    /// The sender and the receiver of each channel.
    channels: BTreeSet<(ServiceKey, ServiceKey)>,
    /// The regions that homes have written for each class. They count for a class that is unknown now.
    written: BTreeMap<String, Regions>,
}

type Neighbours<'a> = BTreeMap<&'a ServiceKey, Vec<&'a ServiceKey>>;

impl Wiring {
    /// Adds an application. A channel without a port counts too, since it declares that data flows.
    pub fn add_app<'a>(
        &mut self,
        namespace: &Namespace,
        app: &AppName,
        services: impl IntoIterator<Item = (&'a ServiceName, &'a WorkloadSpec)>,
        channels: &[ChannelSpec],
    ) {
        let key = |app: &AppName, service: &ServiceName| ServiceKey {
            namespace: namespace.clone(),
            app: app.clone(),
            service: service.clone(),
        };
        for (name, spec) in services {
            self.add_service(key(app, name), spec.needs().into_iter().map(|need| need.class));
            self.remember(spec);
            // An open Service carries data just as a declared channel does.
            for backend in spec.catalog().backends_of(name).into_iter().filter(|backend| *backend != name) {
                self.add_channel(key(app, name), key(app, backend));
            }
        }
        for channel in channels {
            let receiver = key(channel.to_app.as_ref().unwrap_or(app), &channel.to);
            self.add_channel(key(app, &channel.from), receiver);
        }
    }

    /// Adds a service, or more classes that it needs.
    pub fn add_service(&mut self, service: ServiceKey, classes: impl IntoIterator<Item = String>) {
        self.needs.entry(service).or_default().extend(classes);
    }

    /// Adds a channel. It joins nothing while one of its ends is no service.
    pub fn add_channel(&mut self, from: ServiceKey, to: ServiceKey) {
        self.channels.insert((from, to));
    }

    /// Notes the regions in the bound of `spec`, so that deleting a class frees none of its data.
    pub fn remember(&mut self, spec: &WorkloadSpec) {
        let Some(bound) = spec.bound() else { return };
        let regions: Regions = bound.regions.into_iter().collect();
        for class in bound.classes {
            // Each bound is within the regions of all its classes, so the union is too.
            self.written.entry(class).or_default().extend(regions.iter().cloned());
        }
    }

    fn neighbours(&self, borders: &Borders) -> Neighbours<'_> {
        let mut neighbours = Neighbours::new();
        for (from, to) in &self.channels {
            if self.needs.contains_key(from) && self.needs.contains_key(to) && !borders.is_released(from, to)
            {
                neighbours.entry(from).or_default().push(to);
                neighbours.entry(to).or_default().push(from);
            }
        }
        neighbours
    }

    /// Returns the services for which `is_start` holds, and all that channels join to them.
    pub fn joined_to(
        &self,
        borders: &Borders,
        is_start: impl Fn(&ServiceKey) -> bool,
    ) -> BTreeSet<ServiceKey> {
        let starts = self.needs.keys().filter(|service| is_start(service));
        search(&self.neighbours(borders), starts).into_keys().collect()
    }

    /// Returns what binds each service.
    #[must_use]
    pub fn closure(&self, borders: &Borders) -> Closure {
        let neighbours = self.neighbours(borders);
        let needed: BTreeSet<&String> = self.needs.values().flatten().collect();
        let mut closure = Closure::default();
        for class in needed {
            let regions =
                if borders.knows(class) { borders.regions_of(class) } else { self.written.get(class) };
            let Some(regions) = regions else { continue };
            let readers = self.needs.iter().filter(|(_, classes)| classes.contains(class));
            let previous = search(&neighbours, readers.map(|(service, _)| service));
            closure.classes.insert(class.clone(), Extent { regions: regions.clone(), previous });
        }
        closure
    }
}

/// Searches breadth first. Returns each service that is reached, with the one before it on its shortest path.
fn search<'a>(
    neighbours: &Neighbours<'a>,
    starts: impl Iterator<Item = &'a ServiceKey>,
) -> BTreeMap<ServiceKey, Option<ServiceKey>> {
    let mut queue: VecDeque<&ServiceKey> = starts.collect();
    let mut previous: BTreeMap<_, _> = queue.iter().map(|start| ((*start).clone(), None)).collect();
    while let Some(service) = queue.pop_front() {
        for next in neighbours.get(service).into_iter().flatten().copied() {
            if !previous.contains_key(next) {
                previous.insert(next.clone(), Some(service.clone()));
                queue.push_back(next);
            }
        }
    }
    previous
}

/// The services that one class binds.
#[derive(Debug, Clone)]
struct Extent {
    regions: Regions,
    /// For each, the service from which it inherits the class; `None` if it needs the class itself.
    previous: BTreeMap<ServiceKey, Option<ServiceKey>>,
}

/// The classes that bind each service of a [`Wiring`].
#[derive(Debug, Clone, Default)]
pub struct Closure {
    classes: BTreeMap<String, Extent>,
}

impl Closure {
    /// Returns the classes that bind a service, by ascending name, each with its regions.
    #[must_use]
    pub fn classes_of(&self, service: &ServiceKey) -> Vec<(&str, &Regions)> {
        let binding = self.classes.iter().filter(|(_, extent)| extent.previous.contains_key(service));
        binding.map(|(class, extent)| (class.as_str(), &extent.regions)).collect()
    }

    /// Returns the regions that those classes have in common, or `None` if the service is free.
    #[must_use]
    pub fn regions_of(&self, service: &ServiceKey) -> Option<Regions> {
        common(self.classes_of(service).into_iter().map(|(_, regions)| regions))
    }

    /// Returns the shortest path from each of those classes to the service.
    #[must_use]
    pub fn paths_to(&self, service: &ServiceKey) -> Vec<BindingPath> {
        let path = |(class, extent): (&String, &Extent)| {
            extent.previous.get(service)?;
            let backwards = std::iter::successors(Some(service), |at| extent.previous.get(*at)?.as_ref());
            let mut services: Vec<ServiceKey> = backwards.cloned().collect();
            services.reverse();
            Some(BindingPath { class: class.clone(), regions: extent.regions.clone(), services })
        };
        self.classes.iter().filter_map(path).collect()
    }
}

/// The way by which a class binds a service. It prints as `press → cleaner → report`, with the applications if
/// there are several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindingPath {
    /// The class.
    pub class: String,
    /// Its regions.
    pub regions: Regions,
    /// The services, from one that needs the class to the one that is bound.
    pub services: Vec<ServiceKey>,
}

impl fmt::Display for BindingPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_one_app = self.services.windows(2).all(|pair| pair[0].app == pair[1].app);
        f.write_str(&self.class)?;
        for key in &self.services {
            let name: &dyn fmt::Display = if is_one_app { &key.service } else { key };
            write!(f, " → {name}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> ServiceKey {
        let (app, service) = name.split_once('/').unwrap();
        ServiceKey {
            namespace: "plant".parse().unwrap(),
            app: app.parse().unwrap(),
            service: service.parse().unwrap(),
        }
    }

    /// A reader that pushes to a cleaner, from which a report of another application pulls and pushes on.
    fn plant() -> (Wiring, Borders) {
        let mut wiring = Wiring::default();
        wiring.add_service(key("line/reader"), ["press".to_owned(), "clock".to_owned()]);
        for name in ["line/cleaner", "office/report", "office/archive", "office/mail"] {
            wiring.add_service(key(name), []);
        }
        for (from, to) in [
            ("line/reader", "line/cleaner"),
            ("office/report", "line/cleaner"),
            ("office/report", "office/archive"),
            ("office/archive", "gone/sink"),
            ("office/mail", "gone/sink"),
        ] {
            wiring.add_channel(key(from), key(to));
        }
        let mut borders = Borders::default();
        borders.set_class("press", &["eu".to_owned(), "uk".to_owned()]);
        borders.set_class("clock", &[]);
        (wiring, borders)
    }

    fn paths(wiring: &Wiring, borders: &Borders, service: &str) -> Vec<String> {
        wiring.closure(borders).paths_to(&key(service)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn class_binds_along_and_against_channels_and_across_applications() {
        let (wiring, borders) = plant();
        assert_eq!(paths(&wiring, &borders, "line/cleaner"), ["press → reader → cleaner"]);
        assert_eq!(
            paths(&wiring, &borders, "office/archive"),
            ["press → line/reader → line/cleaner → office/report → office/archive"]
        );
        assert_eq!(wiring.closure(&borders).regions_of(&key("office/mail")), None);
    }

    #[test]
    fn release_frees_only_the_channel_that_it_names() {
        let (wiring, mut borders) = plant();
        borders.release(key("line/cleaner"), key("office/report"));
        assert_eq!(paths(&wiring, &borders, "office/archive").len(), 1);
        borders.release(key("office/report"), key("line/cleaner"));
        assert_eq!(paths(&wiring, &borders, "office/archive").len(), 0);
        assert_eq!(paths(&wiring, &borders, "line/cleaner").len(), 1);
    }

    #[test]
    fn two_classes_leave_the_regions_that_they_share() {
        let (mut wiring, mut borders) = plant();
        wiring.add_service(key("office/archive"), ["badge".to_owned()]);
        borders.set_class("badge", &["uk".to_owned(), "us".to_owned()]);
        let regions = wiring.closure(&borders).regions_of(&key("line/reader"));
        assert_eq!(regions, Some(Regions::from(["uk".to_owned()])));
    }
}
