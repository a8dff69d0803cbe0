//! Decides whether an application is *at rest*: no step of a pass would do anything for it before a known
//! time, unless a record, a message or a change of its clusters or keepers wakes it.
//!
//! Each condition here mirrors a step of `passes.rs`. In doubt an application stays awake, which only costs
//! time. New pins have no condition: a pass that journals none has shown that none is due.

use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::units::{BootTime, Micros};

use super::{App, Home, HomeMandate, HomeReplica};

/// Time between passes over a rollout whose remaining copies are all in unreachable clusters.
const STRANDED_ROLLOUT_PAUSE: Micros = Micros::from_secs(5);

/// The rest of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Rest {
    /// Its end; `None` if only an input ends it.
    pub(super) until: Option<BootTime>,
}

impl Rest {
    fn end_by(&mut self, at: BootTime) {
        self.until = Some(self.until.map_or(at, |until| until.min(at)));
    }
}

impl Home {
    /// Returns the application's rest, or `None` if it must stay awake.
    pub(super) fn rest_of(&self, now: BootTime, uid: AppUid, app: &App) -> Option<Rest> {
        let is_busy = app.retired
            || app.bidding.is_some()
            || !app.stalls.is_empty()
            || app.is_in_waves()
            || (app.deleting && !app.is_placed());
        if is_busy {
            return None;
        }
        // The waits for keepers and leads begin with the first reachable cluster, which wakes everything.
        if app.inquiry.is_some() || (app.inherited && app.roll_call_since.is_none()) {
            let is_alone = self.reachable_clusters == 0 && self.keepers.is_empty();
            let has_deadline = app.inquiry.as_ref().is_some_and(|inquiry| inquiry.deadline.is_some());
            return (is_alone && app.is_awaiting_keepers() && !has_deadline).then(Rest::default);
        }
        if !self.outdated_keepers(uid, app).is_empty() {
            return None;
        }
        let mut rest = Rest { until: app.next_sharing() };
        for (key, replica) in self.needy_replicas(app) {
            let stranded = self.stranded_reason(app, key).map(super::Unplaced::other);
            if stranded.is_none() || stranded != replica.waiting {
                rest.end_by(replica.next_try);
            }
        }
        for (key, replica) in &app.replicas {
            self.limit_rest(now, app, key, replica, &mut rest)?;
        }
        rest.until.is_none_or(|until| until > now).then_some(rest)
    }

    /// Shortens `rest` to what a replica's mandates allow. Returns `None` if they allow none.
    fn limit_rest(
        &self,
        now: BootTime,
        app: &App,
        key: &(ServiceName, u32),
        replica: &HomeReplica,
        rest: &mut Rest,
    ) -> Option<()> {
        let awaits_reconciling = |held: &HomeMandate| !held.recalling && held.accepted.is_some();
        let awaits_write_off =
            |held: &HomeMandate| app.deleting && self.written_off.clusters.contains(&held.cluster);
        if replica.lost.iter().any(|held| awaits_reconciling(held) || awaits_write_off(held)) {
            return None;
        }
        // The pass may have ended the mandate that kept the pin of a deselected or cordoned place.
        if !app.deleting && app.service(&key.0).is_some_and(|it| self.loses_pin(app, it, replica)) {
            return None;
        }
        if !app.deleting {
            let of_source = replica.source.as_ref().and_then(|source| source.standing.review_at());
            let of_copy = replica.mandate.as_ref().and_then(HomeMandate::stay_ends_at);
            of_source.into_iter().chain(of_copy).for_each(|at| rest.end_by(at));
        }
        for held in replica.mandate.iter().chain(&replica.lost) {
            let is_reachable = self.is_reachable(&held.cluster);
            let is_unanswered = held.recalling || held.accepted.is_none();
            if held.rolling.is_some()
                || held.offers.may_go_elsewhere()
                || (is_unanswered && is_reachable)
                || (!held.recalling && self.is_unwanted(app, key, replica, held))
            {
                return None;
            }
            if is_reachable {
                rest.end_by(held.ask_again);
            }
        }
        let Some(held) = &replica.mandate else { return Some(()) };
        if held.silence_limit.is_some() && !self.contacts.contains_key(&held.cluster) {
            return None;
        }
        // Contact only ever moves this time further away.
        if let Some((lost_at, _)) = self.lost_at(app, &key.0, replica) {
            rest.end_by(lost_at);
        }
        let running = held.accepted.as_ref().map(|(generation, ..)| *generation);
        let is_outdated = app
            .service(&key.0)
            .zip(running)
            .is_some_and(|(service, it)| !app.is_up_to_date_in(service, &held.cluster, it));
        // No rollout picks an idle spare.
        if (is_outdated || self.is_leaving(held)) && !app.deleting && !replica.is_idle_spare() {
            if self.is_reachable(&held.cluster) {
                return None;
            }
            rest.end_by(now + STRANDED_ROLLOUT_PAUSE);
        }
        Some(())
    }

    /// Checks that no input has ended the rest of an application without waking it.
    #[cfg(debug_assertions)]
    pub(super) fn check_sleepers(&self) {
        /// Number of applications checked, so that the check does not undo the agenda's savings.
        const CHECKED_MAX: usize = 8;
        for (uid, app) in self.apps.iter().take(CHECKED_MAX).filter(|(uid, _)| !self.agenda.is_awake(**uid)) {
            // Time zero leaves out the ends of rests, which the agenda's alarms cover.
            debug_assert!(
                self.rest_of(BootTime(0), *uid, app).is_some(),
                "a sleeping application is at rest: {:?}, {:?}",
                app.spec.context.uid,
                app.replicas
            );
            debug_assert!(
                app.deleting || app.is_awaiting_keepers() || self.pin_changes(app).is_empty(),
                "the pins of a sleeping application are up to date"
            );
        }
    }
}
