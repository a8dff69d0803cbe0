//! The last acknowledged apply or delete is in force once the fleet has settled.
//!
//! |Exemption|Reason|
//! |---|---|
//! |A later request got no answer.|Its user cannot know whether it took effect.|
//! |The manifest asked for `autoRollback`, and was rolled back.|The annotation and an event say so.|
//! |Another home's last request is in force, and an event reported the conflict.|Partitioned homes cannot order their requests exactly.|
//! |An operator took the application over from an older backup, and an event reported the conflict.|The operator has declared the home lost, with all that only it knew.|

use std::collections::BTreeMap;

use codeco_protocol::api::RolledBack;
use codeco_protocol::ids::{AppUid, MemberId};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::read_stored;

/// A user's request to change an application.
#[derive(Debug)]
pub(crate) enum Request {
    Apply { manifest_json: String },
    Delete,
}

/// The outcome of a request that was not refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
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
    candidates: Vec<(MemberId, Request, Answer)>,
    is_conflict_reported: bool,
}

/// The requests of one run.
#[derive(Debug, Default)]
pub(crate) struct Acknowledged(BTreeMap<AppUid, AppRequests>);

impl Acknowledged {
    pub(crate) fn note_request(&mut self, app: AppUid, home: MemberId, request: Request, answer: Answer) {
        let candidates = &mut self.0.entry(app).or_default().candidates;
        if answer == Answer::Acknowledged {
            candidates.retain(|(other, ..)| *other != home);
        }
        candidates.push((home, request, answer));
    }

    /// Notes the state that a take-over has started from. It ranks below every request, so it needs a reported conflict.
    pub(crate) fn note_take_over(&mut self, app: AppUid, home: MemberId, state: Request) {
        self.0.entry(app).or_default().candidates.insert(0, (home, state, Answer::Missing));
    }

    pub(crate) fn note_conflict(&mut self, app: AppUid) {
        self.0.entry(app).or_default().is_conflict_reported = true;
    }

    /// Checks the manifests that a settled fleet shows.
    pub(crate) fn check<'a>(&self, manifest_of: impl Fn(AppUid) -> Option<&'a str>) -> Result<(), Violation> {
        for (app, AppRequests { candidates, is_conflict_reported }) in &self.0 {
            let last = candidates.iter().rposition(|(.., answer)| *answer == Answer::Acknowledged);
            let Some(last) = last else { continue };
            let allowed = if *is_conflict_reported { candidates } else { &candidates[last..] };
            let shown = manifest_of(*app);
            check(
                allowed.iter().any(|(_, request, _)| request.is_in_force(shown)),
                Invariant::Acknowledged,
                || format!("{app:?} has {shown:?} after {:?}", candidates[last]),
            )?;
        }
        Ok(())
    }
}
