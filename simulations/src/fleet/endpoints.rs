//! Users who apply manifests and move between stops. As in production, the manifest is applied at each stop
//! with that stop's selectors, and retried until the home accepts it.

use std::collections::BTreeMap;

use codeco_placement::spec::app_spec;
use codeco_protocol::ids::AppUid;
use codeco_protocol::units::WallTime;

use super::scenario::Act;
use super::world::{Event, World};
use crate::engine::invariant::{Invariant, Violation};

/// Delay before retrying a manifest that was not accepted.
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

/// Returns the uid of one instance (`copy`) of a scenario's application.
pub(crate) fn uid_of(app: usize, copy: usize) -> AppUid {
    let number = u32::try_from(app * 1_000 + copy).unwrap_or(u32::MAX - UID_BASE);
    AppUid(u128::from(UID_BASE + number) << 96)
}

impl World {
    /// Moves a user to a stop and applies the manifest for it.
    pub(crate) fn move_user(&mut self, app: usize, copy: usize, stop: usize) -> Result<(), Violation> {
        self.counts.hand_overs += 1;
        self.endpoints.insert((app, copy), UserLocation { stop, since: Some(self.now) });
        self.log.line(self.now, format_args!("the user of {app}-{copy} is at stop {stop}"));
        self.apply_manifest(app, copy)
    }

    /// Applies a user's manifest with the selectors of the current stop.
    pub(crate) fn apply_manifest(&mut self, app: usize, copy: usize) -> Result<(), Violation> {
        let Some(shape) = self.scenario.apps.get(app) else { return Ok(()) };
        let first = UserLocation { stop: shape.first_stop(copy), since: None };
        let stop = self.endpoints.entry((app, copy)).or_insert(first).stop;
        let at = match shape.home {
            // If shrinking removed that cluster, use the last one.
            Some(cluster) => self.nodes_of(cluster.min(self.clusters.len()) - 1).start,
            None => 0,
        };
        let wrong = |error: String| Violation::of(Invariant::Panic, error);
        let manifest = shape.manifest(copy, stop).map_err(wrong)?;
        let resolved = manifest.resolve(1).map_err(|errors| wrong(format!("{errors:?}")))?;
        let spec = app_spec(resolved, &manifest, uid_of(app, copy));
        self.inform_home(at)?;
        let (now, wall) = (self.read_clock(at), WallTime(self.now / 1_000));
        let mut out = Vec::new();
        let home = self.machines[at].process.as_mut().and_then(|process| process.home.as_mut());
        let applied = home.map(|home| home.apply(now, wall, spec, &mut out));
        self.note(at, format_args!("user applies {}: {applied:?}", manifest.metadata.name));
        if !matches!(applied, Some(Ok(_))) {
            self.after(RETRY_DELAY, Event::Act(Box::new(Act::Apply { app, copy })));
            return Ok(());
        }
        self.execute_home_outputs(at, out)
    }
}
