//! Applications from manifests, and users that move, such as a vehicle that passes one access point after
//! another. An instance is one separately named deployment of a manifest; the file calls instances `copies`.

use std::collections::BTreeMap;

use codeco_protocol::api::{CodecoApp, Placement, load_manifests};
use serde::{Deserialize, Serialize};

use super::super::acts::micros;
use super::{Act, Scenario, TimedAct};

/// Maximum number of instances of one application.
const INSTANCES_MAX: usize = 1_000;

/// An application from a manifest.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AppShape {
    /// File with one `CodecoApp`, next to the scenario or among the built-in examples.
    pub manifest: String,
    /// The manifest's text. Read from the file if not given.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
    /// Number of instances, named NAME-1, NAME-2 …
    #[serde(default = "one")]
    pub copies: usize,
    /// The cluster whose first agent is the home, numbered from 1. If not given, a hub is the home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<usize>,
    /// True if the manifest's `needs` are left out, as if every node had the sources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_needs: bool,
    /// The stops that one of the application's services must follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<Route>,
}

fn one() -> usize {
    1
}

/// The route of a service's user. At each stop the user, or a tool that tracks the user, applies the manifest
/// with that stop's selectors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The service that must run at the user's stop: the part of the application at the access point.
    pub service: String,
    /// Seconds at a stop: minimum and maximum.
    pub every_s: (f64, f64),
    /// The stops, in order and repeating. Instances of the application start at different stops.
    pub stops: Vec<Stop>,
}

/// One stop of a route.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Stop {
    /// Labels of the cluster.
    pub cluster: BTreeMap<String, String>,
    /// Labels of the node.
    pub node: BTreeMap<String, String>,
}

impl AppShape {
    /// Returns the manifest of one instance with its user at `stop`.
    ///
    /// # Errors
    /// Returns the manifest's errors, each with its line.
    pub(crate) fn manifest(&self, instance: usize, stop: usize) -> Result<CodecoApp, String> {
        let join_errors = |list: Vec<codeco_protocol::api::ManifestError>| {
            list.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
        };
        let mut apps = load_manifests(&self.manifest, &self.text).map_err(join_errors)?;
        if apps.len() != 1 {
            return Err(format!("{}: found {} applications, expected one", self.manifest, apps.len()));
        }
        let mut app = apps.remove(0);
        if let Some(placement) = app.spec.placement.as_mut().filter(|_| self.without_needs) {
            placement.all.needs = None;
            placement.services.values_mut().for_each(|rules| rules.needs = None);
        }
        if self.copies > 1 {
            app.metadata.name = format!("{}-{}", app.metadata.name, instance + 1);
            // Channels refer to the application by this name, so clear it in both places.
            app.spec.app_name = None;
            let channels = app.spec.services.iter_mut().flat_map(|service| &mut service.service_channels);
            channels.for_each(|channel| channel.other_service.app_name = None);
        }
        if let Some(route) = &self.route {
            if !app.spec.services.iter().any(|service| service.service_name == route.service) {
                let names: Vec<&str> =
                    app.spec.services.iter().map(|service| service.service_name.as_str()).collect();
                return Err(format!(
                    "apps.route.service: {} has no service {}: expected one of {}",
                    self.manifest,
                    route.service,
                    names.join(", ")
                ));
            }
            let stop = &route.stops[stop % route.stops.len()];
            let placement = app.spec.placement.get_or_insert_with(Placement::default);
            let rules = placement.services.entry(route.service.clone()).or_default();
            rules.cluster_selector = Some(stop.cluster.clone());
            rules.node_selector = Some(stop.node.clone());
        }
        // Resolve it as generation 1, only to validate it.
        app.resolve(1).map_err(join_errors)?;
        Ok(app)
    }

    /// Returns the initial stop of an instance's user. Instances are spread evenly along the route.
    pub(crate) fn first_stop(&self, instance: usize) -> usize {
        let stops = self.route.as_ref().map_or(1, |route| route.stops.len());
        instance * stops / self.copies.max(1)
    }

    pub(super) fn check(&self, clusters: usize) -> Result<(), String> {
        if !(1..=INSTANCES_MAX).contains(&self.copies) {
            return Err(format!("apps.copies: found {}, expected 1 to {INSTANCES_MAX}", self.copies));
        }
        if let Some(home) = self.home.filter(|home| !(1..=clusters).contains(home)) {
            return Err(format!(
                "apps.home: found {home}, expected the number of a cluster, 1 to {clusters}"
            ));
        }
        if let Some(route) = &self.route {
            let (least, most) = route.every_s;
            if route.stops.len() < 2 {
                return Err("apps.route.stops: expected two or more".to_owned());
            }
            if !(0.1..=1e6).contains(&least) || !(least..=1e6).contains(&most) {
                return Err(format!(
                    "apps.route.every_s: [{least}, {most}] is not a valid range: expected 0.1 or more, the smaller first"
                ));
            }
        }
        self.manifest(0, 0).map(|_| ())
    }
}

impl Scenario {
    /// Returns the acts in which users apply their applications and move, until `end_s`.
    pub(crate) fn journeys(&self, seed: u64, end_s: f64) -> Vec<TimedAct> {
        let mut acts = Vec::new();
        for (app, shape) in self.apps.iter().enumerate() {
            for instance in 0..shape.copies {
                // Each instance has its own generator, so that removing one changes no other. The multiplier
                // (the golden ratio in 64 bits) spreads neighbouring keys apart.
                let instance_key = (app as u64) << 32 | instance as u64;
                let mut rng =
                    fastrand::Rng::with_seed(seed ^ instance_key.wrapping_mul(0x9E37_79B9_7F4A_7C15));
                let begin = self.faults.begin_s;
                // Apply between a quarter and a half of the time before faults begin.
                let mut at_s = begin * (0.25 + 0.25 * rng.f64());
                acts.push(TimedAct { at_s, act: Act::Apply { app, copy: instance } });
                let Some(route) = &shape.route else { continue };
                let (least, most) = route.every_s;
                let mut stop = shape.first_stop(instance);
                at_s = begin + most * rng.f64();
                while at_s < end_s {
                    stop = (stop + 1) % route.stops.len();
                    acts.push(TimedAct { at_s, act: Act::Move { app, copy: instance, stop } });
                    at_s += least + (most - least) * rng.f64();
                }
            }
        }
        // Round the times to whole microseconds.
        for act in &mut acts {
            #[allow(clippy::cast_precision_loss)]
            let rounded = micros(act.at_s) as f64 / 1e6;
            act.at_s = rounded;
        }
        acts
    }
}
