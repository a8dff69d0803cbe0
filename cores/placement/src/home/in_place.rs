//! In-place updates at the home; see [`codeco_protocol::in_place`]. Every offer carries the newest in-place parts, so
//! the home only has to give a change its version and repeat its offers.
//!
//! The parts grow with the application, and each replica is polled by an offer of its own. Idle traffic would thus be
//! quadratic, so a poll names parts that the leader already has by their digest.

use codeco_protocol::in_place::{InPlaceDigest, InPlaceParts, InPlaceVersion};
use codeco_protocol::token::Term;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::WorkloadSpec;

use super::validation::NUMBER_MAX;
use super::{App, AppSpec};

/// Number of reports without the update after which it is left to the regular polls. A leader of 0.3.0 never
/// confirms one.
const RETRIES_MAX: u8 = 3;

/// The delivery of in-place updates to the leader of one assignment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Delivery {
    reported: Option<InPlaceVersion>,
    /// Number of reports since the last change, or since the home started.
    reports: u8,
    stored: Option<StoredParts>,
    /// The time of the next regular poll, while the leader lacks the update.
    poll_at: Option<BootTime>,
}

/// A leader's report of the parts that it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredParts {
    term: Term,
    digest: InPlaceDigest,
}

impl StoredParts {
    /// Removes the parts from `spec` and returns their digest, if the leader of `term` has them. The leader of another
    /// term may run a version that knows no digests.
    pub(super) fn omit_from(self, spec: &mut WorkloadSpec, term: Term) -> Option<InPlaceDigest> {
        if self.term != term || spec.in_place_parts().digest().as_ref() != Some(&self.digest) {
            return None;
        }
        spec.set_in_place_parts(InPlaceParts::default());
        Some(self.digest)
    }
}

impl Delivery {
    pub(super) fn handle_digest(&mut self, term: Term, digest: Option<InPlaceDigest>) {
        self.stored = digest.map(|digest| StoredParts { term, digest });
    }

    /// A report serves one offer. A leader that has lost the parts ignores that offer, and so gets them with the next.
    pub(super) fn take_stored(&mut self) -> Option<StoredParts> {
        self.poll_at = None;
        self.stored.take()
    }

    /// Returns the time of the next poll. Each report puts it off to `next`, unless the leader lacks `wanted`: a job
    /// that runs often would then never get the update.
    pub(super) fn poll_time(&mut self, next: BootTime, wanted: Option<InPlaceVersion>) -> BootTime {
        self.poll_at = (self.reported < wanted).then(|| self.poll_at.map_or(next, |at| at.min(next)));
        self.poll_at.unwrap_or(next)
    }

    /// Notes the version in a leader's report. Returns `true` if the offer should be repeated soon.
    pub(super) fn handle_report(
        &mut self,
        reported: Option<InPlaceVersion>,
        wanted: Option<InPlaceVersion>,
    ) -> bool {
        self.reported = reported;
        let should_retry = reported < wanted && self.reports < RETRIES_MAX;
        self.reports = self.reports.saturating_add(1);
        should_retry
    }
}

impl AppSpec {
    pub(super) fn in_place_version(&self) -> Option<InPlaceVersion> {
        self.services.first()?.spec.in_place_version()
    }

    /// Returns `true` if `next` has other in-place parts.
    #[must_use]
    pub fn is_updated_in_place_by(&self, next: &Self) -> bool {
        next.services.iter().any(|after| {
            // Services share the listed objects, so a new service is compared with any earlier one.
            let before = self.services.iter().find(|it| it.name == after.name).or(self.services.first());
            before.is_some_and(|it| !it.spec.in_place_parts().has_content_of(&after.spec.in_place_parts()))
        })
    }
}

impl App {
    /// Returns the highest version that a leader reports and this home can exceed. It is ahead of the specification
    /// if that comes from an old backup or journal.
    pub(super) fn reported_in_place_version(&self) -> Option<InPlaceVersion> {
        let mandates = self.replicas.values().flat_map(|entry| entry.mandate.iter().chain(&entry.lost));
        let versions = mandates.filter_map(|held| held.in_place.reported);
        versions.filter(|it| it.epoch <= self.epoch.number && it.generation < NUMBER_MAX).max()
    }

    /// Returns the version for the in-place parts of `next`, which would become `generation`.
    pub(super) fn in_place_version_for(&self, next: &AppSpec, generation: u64) -> Option<InPlaceVersion> {
        let present = self.spec.in_place_version();
        if self.spec.is_updated_in_place_by(next) || self.reported_in_place_version() > present {
            Some(InPlaceVersion { epoch: self.epoch.number, generation })
        } else {
            present
        }
    }

    /// Makes the offers of all assignments due.
    pub(super) fn begin_in_place_update(&mut self) {
        for held in self.replicas.values_mut().flat_map(|it| it.mandate.iter_mut().chain(&mut it.lost)) {
            held.ask_again = BootTime(0);
            held.in_place.reports = 0;
        }
    }
}
