//! Shifts work to cleaner electricity: a job with `startWithin` waits for it, and a copy with `followCarbon`
//! moves to it.
//!
//! A move is a drain of one copy, so budgets and mandates work as in any drain. Nothing here is journalled:
//! after a restart, a move that has not recalled its mandate simply ends.

use std::collections::BTreeMap;

use codeco_protocol::api::rfc3339;
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::messages::Profile;
use codeco_protocol::units::{BootTime, Micros, MilliCpu};

use super::{App, ClusterFacts, Home, HomeMandate, HomeReplica, ServiceSpec};
use crate::ranking::carbon::{cleaner_start, has_room_to_wait, is_worth_moving, stay_ms};

/// Bounds on the time between two looks at the forecasts, which is otherwise their shortest step.
const LOOK_EVERY: (Micros, Micros) = (Micros::from_millis(100), Micros::from_secs(60));
/// Number of the cleanest clusters that are always asked for a bid.
const CLEANEST_ASKED: usize = 2;

type Key = (ServiceName, u32);

/// The state of a copy's moves to cleaner electricity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Shift {
    /// The copy has not been looked at yet.
    #[default]
    New,
    /// It stays at least until then.
    Stays(BootTime),
    /// It is to move.
    Leaves,
}

/// The latest judgement of a job that may wait for cleaner electricity.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum Wait {
    /// It has no reason to wait.
    #[default]
    No,
    /// It waits for this cluster.
    For(ClusterName),
    /// It would wait, but other jobs have claimed the room.
    Crowded,
}

/// The CPU of the jobs that wait for each cluster.
pub(super) type Claims = BTreeMap<ClusterName, MilliCpu>;

impl HomeReplica {
    /// Returns `true` for a job that waits by choice.
    #[must_use]
    pub fn waits_for_cleaner_electricity(&self) -> bool {
        self.mandate.is_none() && matches!(self.wait, Wait::For(_))
    }
}

impl Home {
    /// Returns a cluster's carbon intensity now.
    pub(super) fn intensity_of(&self, now: BootTime, facts: &ClusterFacts) -> Option<u16> {
        facts.carbon.as_ref()?.at(self.wall.at(now)?)
    }

    /// Iterates over the clusters that could run a service and have a forecast.
    fn forecasts_for<'a>(
        &'a self,
        app: &'a App,
        service: &'a ServiceSpec,
    ) -> impl Iterator<Item = (&'a ClusterFacts, &'a CarbonForecast)> {
        let known = self.open_clusters().filter_map(|facts| Some((facts, facts.carbon.as_deref()?)));
        known.filter(|(facts, _)| {
            let (wanted, free) = (app.requests_in(service, facts.name.as_str()), &facts.free);
            self.is_selected(app, service, facts)
                && facts.suits(service)
                && wanted.cpu <= free.cpu
                && wanted.memory <= free.memory
        })
    }

    /// Returns the clusters that a `Greenness` service asks besides its random sample.
    pub(super) fn cleanest<'a>(&'a self, app: &'a App, service: &'a ServiceSpec) -> Vec<&'a ClusterFacts> {
        let Some(wall) = self.wall.now().filter(|_| app.spec.context.profile == Profile::Greenness) else {
            return Vec::new();
        };
        let known = self
            .forecasts_for(app, service)
            .filter_map(|(facts, forecast)| Some((forecast.at(wall)?, facts)));
        let mut known: Vec<_> = known.collect();
        known.sort_by_key(|(intensity, _)| *intensity);
        known.into_iter().take(CLEANEST_ASKED).map(|(_, facts)| facts).collect()
    }

    /// Returns the claims of the jobs that wait and are not due. Those that are due claim anew.
    pub(super) fn claims(&self, now: BootTime) -> Claims {
        let mut claims = Claims::new();
        for app in self.agenda.waiting.iter().filter_map(|uid| self.apps.get(uid)) {
            for (key, replica) in self.needy_replicas(app).filter(|(_, replica)| now < replica.next_try) {
                if let (Wait::For(cluster), Some(service)) = (&replica.wait, app.service(&key.0)) {
                    *claims.entry(cluster.clone()).or_default() +=
                        app.requests_in(service, cluster.as_str()).cpu;
                }
            }
        }
        claims
    }

    /// Judges a job that is due. If it should not start yet, adds its claim, and also returns the reason and the
    /// time until it is judged again. A job with a schedule is left to its lead.
    pub(super) fn deferral(
        &self,
        now: BootTime,
        app: &App,
        key: &Key,
        claims: &mut Claims,
    ) -> Option<(Wait, Option<(String, Micros)>)> {
        let service = app.service(&key.0)?;
        let within = service.spec.start_within().filter(|_| service.spec.schedule().is_none())?;
        let replica = app.replicas.get(key).filter(|replica| replica.mandate.is_none())?;
        let may_run = |facts: &ClusterFacts| replica.pin.as_ref().is_none_or(|pin| pin.cluster == facts.name);
        let (clusters, forecasts): (Vec<_>, Vec<_>) =
            self.forecasts_for(app, service).filter(|(facts, _)| may_run(facts)).unzip();
        let (wall, limit) = (self.wall.at(now)?, (app.created, within));
        let may_await = |index: usize| {
            has_room_to_wait(
                claims.get(&clusters[index].name).copied().unwrap_or_default(),
                clusters[index].free.cpu,
            )
        };
        let Some(start) = cleaner_start(&forecasts, may_await, wall, limit) else {
            return cleaner_start(&forecasts, |_| true, wall, limit).map(|_| (Wait::Crowded, None));
        };
        let cluster = &clusters[start.index].name;
        *claims.entry(cluster.clone()).or_default() += app.requests_in(service, cluster.as_str()).cpu;
        let reason = format!(
            "waits for cleaner electricity: {} g/kWh now, {} at {}",
            start.now,
            start.then,
            rfc3339(start.at)
        );
        let step_of = |forecast: &&CarbonForecast| forecast.steps().map(|(at, _)| at).find(|at| *at > wall);
        let next_step = forecasts.iter().filter_map(step_of).min().unwrap_or(start.at);
        let pause = Micros::from_millis(next_step.0 - wall.0).min(LOOK_EVERY.1);
        Some((Wait::For(cluster.clone()), Some((reason, pause))))
    }

    /// Returns `true` if a copy seeks cleaner electricity, and `facts` does not offer it.
    pub(super) fn is_not_clean_enough(
        &self,
        now: BootTime,
        held: &HomeMandate,
        facts: &ClusterFacts,
    ) -> bool {
        let is_forced = self.must_leave_cluster(held);
        held.shift == Shift::Leaves && !is_forced && !self.is_cleaner(now, held, facts)
    }

    fn is_cleaner(&self, now: BootTime, held: &HomeMandate, facts: &ClusterFacts) -> bool {
        let here = self.clusters.get(&held.cluster).and_then(|here| here.carbon.as_deref());
        let known = here.zip(facts.carbon.as_deref()).zip(self.wall.at(now));
        known.is_some_and(|((here, there), wall)| is_worth_moving(here, there, wall))
    }

    fn stay(&self, now: BootTime, held: &HomeMandate) -> Shift {
        let here = self.clusters.get(&held.cluster).and_then(|here| here.carbon.as_deref());
        Shift::Stays(now + Micros::from_millis(here.map_or(0, stay_ms)))
    }

    /// Marks the copies that should move, and unmarks those whose reason has passed.
    pub(super) fn shift_copies(&mut self, now: BootTime) {
        if now < self.next_shift {
            return;
        }
        let Some(step_ms) =
            self.clusters.values().filter_map(|facts| Some(facts.carbon.as_ref()?.step_ms)).min()
        else {
            return;
        };
        self.next_shift = now + Micros(step_ms.saturating_mul(1_000)).clamp(LOOK_EVERY.0, LOOK_EVERY.1);
        let mut changes = Vec::new();
        for (uid, app) in self.apps.iter().filter(|(_, app)| app.spec.context.profile == Profile::Greenness) {
            for service in &app.spec.services {
                for (key, held) in app.mandates_of(&service.name) {
                    let shift = self.next_shift_of(now, app, service, held);
                    changes.extend((shift != held.shift).then(|| (*uid, key.clone(), shift)));
                }
            }
        }
        changes.into_iter().for_each(|(uid, key, shift)| self.set_shift(uid, &key, shift));
    }

    fn next_shift_of(&self, now: BootTime, app: &App, service: &ServiceSpec, held: &HomeMandate) -> Shift {
        match held.shift {
            _ if !service.spec.follows_carbon() || service.stays_with_data() => Shift::New,
            Shift::New => self.stay(now, held),
            Shift::Stays(until) if now < until => held.shift,
            _ if self.is_serving(held)
                && self.forecasts_for(app, service).any(|(facts, _)| self.is_cleaner(now, held, facts)) =>
            {
                Shift::Leaves
            }
            Shift::Leaves => Shift::Stays(now),
            Shift::Stays(_) => held.shift,
        }
    }

    /// Ends a move for which no cluster was found. Returns `true` if the copy has no other reason to leave.
    pub(super) fn give_up_shift(&mut self, now: BootTime, uid: AppUid, key: &Key) -> bool {
        let held = self.apps.get(&uid).and_then(|app| app.replicas.get(key)?.mandate.as_ref());
        let Some(held) = held.filter(|held| held.shift == Shift::Leaves) else { return false };
        let (shift, is_forced) = (self.stay(now, held), self.must_leave_cluster(held));
        self.set_shift(uid, key, shift);
        !is_forced
    }

    fn set_shift(&mut self, uid: AppUid, key: &Key, shift: Shift) {
        let replica = self.apps.get_mut(&uid).and_then(|app| app.replicas.get_mut(key));
        if let Some(held) = replica.and_then(|replica| replica.mandate.as_mut()) {
            held.shift = shift;
            self.agenda.wake(uid);
        }
    }
}
