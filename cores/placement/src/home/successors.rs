//! Adoptions that cross a change of the specification.
//!
//! A lead follows an adopter by itself only if its own specification allows adoption. It may have an earlier or a
//! later one that does not, and would then obey nobody. So the former home answers its reminder with the successor.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::{ControlMessage, Successor};
use codeco_protocol::token::Epoch;

use super::unknown_mandates::ReportedMandate;
use super::{App, Home, HomeOutput};

fn announcement(to: MemberId, app: AppUid, successor: Epoch) -> HomeOutput {
    let message = ControlMessage::Extension(Extension::of(&Successor::new(app, successor)));
    HomeOutput::Send { to, message }
}

impl Home {
    /// Tells the leaders of an epoch that this home has raised. They accept a higher epoch by themselves
    /// only from another member.
    pub(super) fn announce_epoch(&self, uid: AppUid, epoch: Epoch, out: &mut Vec<HomeOutput>) {
        let leads = self.clusters.values().filter(|facts| facts.reachable).map(|facts| facts.lead);
        out.extend(leads.map(|lead| announcement(lead, uid, epoch)));
    }

    /// Answers the reminder of a mandate that this home gave under an epoch that has ended.
    pub(super) fn name_successor(&self, reported: &ReportedMandate<'_>, out: &mut Vec<HomeOutput>) {
        let &ReportedMandate { cluster, term, epoch, replica, .. } = reported;
        // A leader passes all assignments of an application to the successor, and would then ignore this home's recalls.
        let has_recalls_there = |app: &App| {
            let mut mandates = app.replicas.values().flat_map(|it| it.mandate.iter().chain(&it.lost));
            mandates.any(|held| held.cluster == *cluster)
        };
        let successor = match self.app(replica.app) {
            Some(app) if !app.retired || has_recalls_there(app) => Some(app.epoch),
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
