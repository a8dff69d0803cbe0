//! Invariant I8 for drawn manifests: what must hold some time after the faults and orders have ended.

use codeco_placement::home::{App, ServiceSpec};
use codeco_protocol::ids::AppUid;

use super::{Seat, Weather};
use crate::engine::invariant::{Invariant, Violation, check};
use crate::places::{Judged, Room, Scene, Spot};
use crate::schedules::world::World;

fn unconverged(detail: String) -> Violation {
    Violation::of(Invariant::Converges, detail)
}

impl World {
    /// Checks that the fleet has come to rest, with everything running that can.
    pub(crate) fn check_rest(&mut self) -> Result<(), Violation> {
        let last_started = self.history.last_started.take();
        if let Some(problem) = self.unconverged_members() {
            return Err(unconverged(problem));
        }
        for (seat, uid, app) in self.apps() {
            check(!app.deleting, Invariant::Converges, || format!("{uid:?} is still being deleted"))?;
            let homes = self.apps().filter(|(_, other, _)| *other == uid).count();
            check(homes == 1, Invariant::Converges, || format!("{uid:?} has two homes"))?;
            for service in &app.spec.services {
                let Some(home) = self.home_at(seat) else { continue };
                let has_changed_home = self.oracle.excused.contains(&uid);
                let judged = Judged {
                    scene: &*self,
                    home,
                    home_cluster: None,
                    app,
                    service,
                    has_changed_home,
                    has_unheard_rival: false,
                    has_home_restarted: seat == Seat::First && self.home.life > 0,
                };
                judged.check(|| self.check_owed_runs(uid, app, service))?;
            }
        }
        if let Some((node, process)) =
            self.copies().find(|(_, process)| self.service_of(&process.workload.replica).is_none())
        {
            return Err(unconverged(format!(
                "{} is not wanted and runs on node {node}",
                process.workload.replica
            )));
        }
        self.history.requests.check(|uid| Some(&self.app(uid)?.spec.manifest_json))?;
        self.check_run_lists()?;
        if let Some(learning) = &self.learning {
            learning.oracle.check_known_promises(self.now, &*self)?;
        }
        if let Some(problem) = self.leftovers() {
            return Err(unconverged(problem));
        }
        // A crash amid the outputs of a step may swallow an event.
        let silent = self.history.moved_from_data.difference(&self.history.said_to_leave_data).next();
        check(silent.is_none() || self.setting.weather == Weather::Storm, Invariant::Data, || {
            format!("{silent:?} has left its data without an event")
        })?;
        check(last_started.is_none(), Invariant::Rest, || {
            format!("{last_started:?} is started again and again")
        })
    }

    /// Checks that each replica has run at or after the last time that was due before the faults ended.
    fn check_owed_runs(&self, uid: AppUid, app: &App, service: &ServiceSpec) -> Result<(), Violation> {
        // An order waits behind a change that its replica has yet to get.
        let is_behind = |index: u32| {
            let held =
                app.replicas.get(&(service.name.clone(), index)).and_then(|entry| entry.mandate.as_ref());
            held.and_then(|held| held.accepted.as_ref()).is_some_and(|(it, ..)| *it < service.spec.generation)
        };
        // A source that is lost keeps its replica, which no node can run.
        let spots = self.wanted_spots(uid, service);
        let lacks_its_source = |index: u32| {
            let tie = app.source_of(&(service.name.clone(), index));
            tie.is_some_and(|tie| {
                !spots.iter().any(
                    |spot| matches!(spot, Spot::Source(class, id) if *class == tie.class && *id == tie.id),
                )
            })
        };
        let is_change_stopped =
            self.has_failed_run(uid, service) || self.wanted_spots(uid, service).is_empty();
        if !(is_change_stopped && app.wanted(service).any(is_behind)) {
            self.check_ordered_runs(uid, &service.name, lacks_its_source)?;
        }
        let missed = self.history.owed.iter().find(|(replica, owed)| {
            replica.app == uid
                && replica.service == service.name
                && app.wants(&replica.service, replica.index)
                && !lacks_its_source(replica.index)
                && Some(owed.due) <= self.setting.ended_at
                // The demands of a version that has no place hold for the copies of earlier ones too.
                && !(is_behind(replica.index) && self.wanted_spots(uid, service).is_empty())
        });
        check(missed.is_none() || self.oracle.excused.contains(&uid), Invariant::Owed, || {
            format!("{:?} has not run", missed.map(|(replica, owed)| (replica.to_string(), owed.due)))
        })
    }
}
