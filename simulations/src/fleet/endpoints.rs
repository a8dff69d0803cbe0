//! Simulated users, each with its own instance of an application, who move along a route of stops. A stop is
//! a set of cluster and node labels.
//!
//! As in production, the manifest is applied again at each stop with those labels as selectors, and retried
//! until the home accepts it.

use std::collections::BTreeMap;

use codeco_placement::spec::app_spec;
use codeco_protocol::ids::AppUid;

use super::scenario::Act;
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};
use crate::places::Scene;

/// Delay before retrying a manifest that was not accepted, in microseconds.
const RETRY_DELAY: u64 = 1_000_000;
/// Base of the uids of applications from manifests, which distinguishes them from generated ones.
const UID_BASE: u32 = 0xb000_0000;

/// The location of an application's user.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UserLocation {
    pub(crate) stop: usize,
    /// Time of arrival; `None` at the initial stop.
    pub(crate) since: Option<u64>,
}

/// User locations, by application and instance.
pub(crate) type Endpoints = BTreeMap<(usize, usize), UserLocation>;

/// Returns the uid of one instance of a scenario's application.
pub(crate) fn uid_of(app: usize, instance: usize) -> AppUid {
    // An application has at most 1,000 instances. The number goes into the uid's top 32 bits.
    let number = u32::try_from(app * 1_000 + instance).unwrap_or(u32::MAX - UID_BASE);
    AppUid(u128::from(UID_BASE + number) << 96)
}

impl World {
    /// Moves a user to a stop and applies the manifest for it.
    pub(crate) fn move_user(&mut self, app: usize, instance: usize, stop: usize) -> Result<(), Violation> {
        self.counts.hand_overs += 1;
        self.endpoints.insert((app, instance), UserLocation { stop, since: Some(self.now) });
        self.log.line(self.now, format_args!("the user of {app}-{instance} is at stop {stop}"));
        self.apply_manifest(app, instance)
    }

    /// Applies a user's manifest with the selectors of the current stop.
    pub(crate) fn apply_manifest(&mut self, app: usize, instance: usize) -> Result<(), Violation> {
        let Some(template) = self.scenario.apps.get(app) else { return Ok(()) };
        let first = UserLocation { stop: template.first_stop(instance), since: None };
        let stop = self.endpoints.entry((app, instance)).or_insert(first).stop;
        // The home is the first node of the named cluster (numbered from 1), or else the first machine.
        let host = match template.home {
            // If shrinking a failed scenario removed that cluster, use the last one.
            Some(cluster) => self.hosts_of(cluster.min(self.clusters.len()) - 1).start,
            None => 0,
        };
        let to_violation = |error: String| Violation::of(Invariant::Panic, error);
        let manifest = template.manifest(instance, stop).map_err(to_violation)?;
        // The argument of `resolve` is the generation.
        let resolved = manifest.resolve(1).map_err(|errors| to_violation(format!("{errors:?}")))?;
        let spec = app_spec(resolved, &manifest, uid_of(app, instance));
        self.put_home_to_use(host)?;
        let (now, wall) = (self.clock(host), self.wall());
        let mut out = Vec::new();
        let home = self.machines[host].process.as_mut().and_then(|process| process.home.as_mut());
        let applied = home.map(|home| home.apply(now, wall, spec, &mut out));
        self.note(host, format_args!("user applies {}: {applied:?}", manifest.metadata.name));
        if !matches!(applied, Some(Ok(_))) {
            self.after(RETRY_DELAY, Event::Act(Box::new(Act::Apply { app, copy: instance })));
            return Ok(());
        }
        self.execute_home_outputs(host, out)
    }
}
