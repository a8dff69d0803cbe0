//! The limits on the replicas of a service with `each: source`. Sources come without an apply, so the home holds them
//! to the quota of their namespace. It counts its own applications only, because it cannot ask other homes here.

use std::fmt;

use codeco_protocol::api::{Quota, Usage};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::SOURCE_REPLICAS_MAX;
use codeco_protocol::usage::Use;

use super::overrides::Overrides;
use super::source_census::SourceClaim;
use super::{App, Home, HomeRecord, ServiceSpec};

/// The reason why a source gets no replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceLimit {
    /// Its service has [`SOURCE_REPLICAS_MAX`] replicas.
    Service,
    /// One more replica would exceed the quota of its namespace.
    Quota,
}

impl SourceLimit {
    /// Returns what the user can do about it.
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Service => "divide them among applications by attributes or clusterSelector",
            Self::Quota => "lower the namespace's requests, or ask an admin to raise its quota",
        }
    }
}

impl fmt::Display for SourceLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service => write!(f, "a service has at most {SOURCE_REPLICAS_MAX} replicas"),
            Self::Quota => f.write_str("the namespace would exceed its quota in the fleet's rules"),
        }
    }
}

/// The sources of an application that could have a replica and get none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeftOut {
    /// Their number.
    pub count: usize,
    /// The limit. If both are reached, it is the quota.
    pub limit: SourceLimit,
}

/// The quota of a namespace, and the amount that is used.
pub(super) struct Allowance<'a> {
    quota: &'a Quota,
    used: Usage,
}

impl Allowance<'_> {
    /// Takes the requests of up to `wanted` new replicas of a service from the quota. Returns the number that fit.
    pub(super) fn take(&mut self, app: &App, service: &ServiceSpec, wanted: usize) -> usize {
        let requests = app.largest_requests(service);
        for taken in 0..wanted {
            let mut after = self.used;
            after.add(&requests, 1);
            if self.quota.check_change(self.used, after).is_err() {
                return taken;
            }
            self.used = after;
        }
        wanted
    }
}

impl App {
    /// Returns the sources that get no replica because of a limit, if there are any.
    #[must_use]
    pub fn left_out(&self) -> Option<LeftOut> {
        self.left_out
    }

    /// Returns the number of sources that get no replica because of a limit.
    #[must_use]
    pub fn sources_left_out(&self) -> usize {
        self.left_out.map_or(0, |left_out| left_out.count)
    }

    /// Returns the largest requests that a replica can get, for one whose cluster is not known yet.
    fn largest_requests(&self, service: &ServiceSpec) -> Resources {
        let amounts =
            self.overrides.get(&service.name).into_iter().flat_map(Overrides::requests).map(Use::of);
        let base = &service.spec.resources;
        amounts.reduce(Use::max_each).unwrap_or_else(|| Use::of(base)).within(base)
    }

    /// Adds the requests of the replicas that a service with `each` has now.
    fn add_present_usage(&self, usage: &mut Usage, service: &ServiceSpec) {
        let largest = self.largest_requests(service);
        for (index, entry) in self.entries(&service.name).filter(|(_, entry)| entry.has_place_in(service)) {
            // A deselected source loses its replica only once a new one serves, so it must not stand in that one's way.
            if entry.source.as_ref().is_some_and(|it| matches!(it.standing.claim, SourceClaim::Deselected(_)))
            {
                continue;
            }
            let has_cluster = entry.pin.is_some() || entry.mandate.is_some();
            usage.add(if has_cluster { self.requests_of(service, index) } else { &largest }, 1);
        }
    }
}

impl Home {
    /// Returns the allowance of an application's namespace, if that has a quota. `app` counts in place of the stored
    /// application of its name, which differs in a dry run.
    pub(super) fn allowance_of(&self, app: &App) -> Option<Allowance<'_>> {
        let context = &app.spec.context;
        let quota = self.fleet_rules.as_ref()?.quota_of(&context.namespace)?;
        let others = self.apps().map(|(_, other)| other).filter(|other| {
            let theirs = &other.spec.context;
            !other.deleting && theirs.namespace == context.namespace && theirs.name != context.name
        });
        let mut used = Usage::default();
        for counted in others.chain([app]) {
            for service in &counted.spec.services {
                if service.spec.each().is_some() {
                    counted.add_present_usage(&mut used, service);
                } else if service.has_overrides() {
                    let clusters = self.clusters().filter(|facts| self.is_selected(counted, service, facts));
                    service.add_usage(&mut used, clusters, |_| 0);
                } else {
                    used.add(&service.spec.resources, service.replicas_max().into());
                }
            }
        }
        Some(Allowance { quota, used })
    }

    /// Wakes the applications that wait for their quota, if a record may have freed some of it.
    pub(super) fn wake_short_of_quota(&mut self, record: &HomeRecord) {
        use HomeRecord as R;
        if matches!(
            record,
            R::Applied { .. }
                | R::Deleting { .. }
                | R::Removed { .. }
                | R::Pinned { .. }
                | R::Extended { .. }
        ) {
            let waiting = std::mem::take(&mut self.agenda.short_of_quota);
            self.agenda.wake_all(waiting.into_iter().filter(|uid| self.apps.contains_key(uid)));
        }
    }
}
