//! The last acknowledged apply or delete is in force once the fleet has settled.
//!
//! A request that got no answer may be in force too, and a manifest with `autoRollback` may have been rolled back.

use std::collections::BTreeMap;

use codeco_placement::home::HomeNote;
use codeco_protocol::api::RolledBack;
use codeco_protocol::ids::AppUid;

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check_unless};
use crate::generator::read_stored;
use crate::oracles::Observation;

/// A user's request to change an application.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum Request {
    Apply { manifest_json: String },
    Delete,
}

/// The outcome of a request that was not refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The home has confirmed it.
    Acknowledged,
    /// The home crashed before it answered.
    Missing,
}

impl Request {
    /// `shown` is the manifest that the fleet shows, if it still has the application.
    fn is_in_force(&self, shown: Option<&str>) -> bool {
        match (self, shown) {
            (Self::Delete, None) => true,
            (Self::Apply { manifest_json }, Some(shown)) if manifest_json == shown => true,
            (Self::Apply { manifest_json }, Some(shown)) => {
                let applied = read_stored(manifest_json.as_bytes());
                let rollout = applied.spec.placement.as_ref().and_then(|it| it.rollout.as_ref());
                let may_roll_back = rollout.is_some_and(|it| it.auto_rollback == Some(true));
                applied.spec == read_stored(shown.as_bytes()).spec
                    || (may_roll_back && RolledBack::noted_in(shown).is_some())
            }
            (Self::Delete, Some(_)) | (Self::Apply { .. }, None) => false,
        }
    }
}

#[derive(Debug, Default)]
struct AppRequests {
    /// For each home, its last acknowledged request and those that it has left unanswered since. Oldest first.
    candidates: Vec<(usize, Request, Answer)>,
    is_conflict_reported: bool,
    /// The reason why none of them need be in force.
    loss: Option<Exemption>,
}

/// The requests of one run.
#[derive(Debug, Default)]
pub struct Acknowledged(BTreeMap<AppUid, AppRequests>);

impl Acknowledged {
    /// Notes a request that was sent to the member `home`.
    pub fn note_request(&mut self, app: AppUid, home: usize, request: Request, answer: Answer) {
        let AppRequests { candidates, loss, .. } = self.0.entry(app).or_default();
        if answer == Answer::Acknowledged {
            loss.take_if(|loss| *loss == Exemption::LostDisk);
            candidates.retain(|(other, ..)| *other != home);
        }
        candidates.push((home, request, answer));
    }

    /// Notes the state that a take-over has started from. It ranks below every request, so it needs a reported conflict.
    pub(crate) fn note_take_over(&mut self, app: AppUid, home: usize, state: Request) {
        self.0.entry(app).or_default().candidates.insert(0, (home, state, Answer::Missing));
    }

    pub(crate) fn note_lost_disk(&mut self, home: usize) {
        for requests in
            self.0.values_mut().filter(|it| it.candidates.iter().any(|(other, ..)| *other == home))
        {
            requests.loss.get_or_insert(Exemption::LostDisk);
        }
    }

    /// Notes an event that has reported a discarded change.
    pub fn note_conflict(&mut self, app: AppUid) {
        self.0.entry(app).or_default().is_conflict_reported = true;
    }

    pub(super) fn observe(&mut self, seen: Observation<'_>) {
        match seen {
            Observation::HomeNote(HomeNote::ChangeConflict { app, .. }) => self.note_conflict(*app),
            Observation::HomeNote(HomeNote::LostNameConflict(app, ..)) => {
                self.0.entry(*app).or_default().loss = Some(Exemption::Namesake);
            }
            _ => {}
        }
    }

    /// Checks the manifests that a settled fleet shows.
    ///
    /// # Errors
    /// The first application whose last acknowledged request is not in force.
    pub fn check<'a>(&self, manifest_of: impl Fn(AppUid) -> Option<&'a str>) -> Result<(), Violation> {
        for (app, AppRequests { candidates, is_conflict_reported, loss }) in &self.0 {
            let last = candidates.iter().rposition(|(.., answer)| *answer == Answer::Acknowledged);
            let Some(last) = last else { continue };
            let shown = manifest_of(*app);
            let is_in_force = |(_, request, _): &(_, Request, _)| request.is_in_force(shown);
            let is_conflict = *is_conflict_reported && candidates.iter().any(is_in_force);
            check_unless(
                loss.or(Exemption::ReportedConflict.when(is_conflict)),
                candidates[last..].iter().any(is_in_force),
                Invariant::Acknowledged,
                || format!("{app:?} has {shown:?} after {:?}", candidates[last]),
            )?;
        }
        Ok(())
    }
}
