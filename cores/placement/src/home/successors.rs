//! Adoptions that cross a change of the specification.
//!
//! A lead follows an adopter by itself only if its own specification allows adoption. It may have an earlier or a
//! later one that does not, and would then obey nobody. So the former home answers its reminder with the successor.
//!
//! A keeper may also adopt from a backup that lacks the change which forbids adoption. The home does not give way
//! then. It *takes the application back*, as its own successor under a still higher epoch, and the adopter retires.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::{ControlMessage, Successor};
use codeco_protocol::token::Epoch;

use super::unknown_mandates::ReportedMandate;
use super::validation::NUMBER_MAX;
use super::{AdoptionPolicy, App, Home, HomeOutput, HomeRecord};

fn announcement(to: MemberId, app: AppUid, successor: Epoch) -> HomeOutput {
    let message = ControlMessage::Extension(Extension::of(&Successor::new(app, successor)));
    HomeOutput::Send { to, message }
}

impl Home {
    /// Takes an application back from a keeper that has it under `adopted`, if the specification forbids adoption.
    pub(super) fn take_back_from_adopter(&mut self, uid: AppUid, adopted: Epoch, out: &mut Vec<HomeOutput>) {
        let is_adopted = |app: &&App| {
            let policy = AdoptionPolicy::of(app);
            (policy.after.is_none() || policy.fenced)
                && !app.retired
                && app.epoch < adopted
                && app.possible_adopters.contains_key(&adopted.owner)
        };
        let Some(app) = self.app(uid).filter(is_adopted).filter(|_| adopted.number < NUMBER_MAX) else {
            return;
        };
        let epoch = Epoch { number: adopted.number + 1, ..app.epoch };
        let App { generation, created, .. } = *app;
        self.record(
            HomeRecord::Applied { app: uid, epoch, generation, spec: app.spec.clone(), created },
            out,
        );
        let leads = self.clusters.values().filter(|facts| facts.reachable).map(|facts| facts.lead);
        out.extend(leads.map(|lead| announcement(lead, uid, epoch)));
    }

    /// Answers the reminder of a mandate that this home gave under an epoch that has ended.
    pub(super) fn name_successor(&self, reported: &ReportedMandate<'_>, out: &mut Vec<HomeOutput>) {
        let &ReportedMandate { term, epoch, replica, .. } = reported;
        let is_listed = |app: &App| {
            app.replica(&replica.service, replica.index).is_some_and(|it| it.newest_held().is_some())
        };
        let successor = match self.app(replica.app) {
            Some(app) if !app.retired => Some(app.epoch),
            // A retired home recalls the mandates that it still lists.
            Some(app) if is_listed(app) => None,
            None if self.has_deleted(replica.app) => None,
            _ => self.other_home(replica.app),
        };
        let successor = successor.filter(|it| epoch.owner == self.config.id && *it > epoch);
        out.extend(successor.map(|successor| announcement(term.owner, replica.app, successor)));
    }

    /// Returns the highest epoch under which another member is known to have an application.
    fn other_home(&self, app: AppUid) -> Option<Epoch> {
        let claims = self.peers.overview.claims.iter().filter(|claim| claim.uid == app);
        let kept = self.backups.get(&app).map(|backup| backup.epoch);
        // A home that has deleted the application recalls the mandates that it is reminded of.
        let dropped = self.tombstones.of(app);
        claims
            .map(|claim| claim.epoch)
            .chain(kept)
            .chain(dropped)
            .filter(|epoch| epoch.owner != self.config.id)
            .max()
    }
}
