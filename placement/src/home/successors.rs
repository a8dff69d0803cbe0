//! Mandates that a lead still holds for a home that has given their application up.
//!
//! A lead follows an adopter by itself only if its own specification allows adoption. It may have an earlier or a
//! later one that does not, and would then obey nobody. So the former home answers its reminder with the successor.

use codeco_protocol::extension::Extension;
use codeco_protocol::messages::{ControlMessage, Successor};

use super::unknown_mandates::ReportedMandate;
use super::{Home, HomeOutput};

impl Home {
    /// Names the application's new home to the lead that reminds of a mandate, if this home has passed that on.
    pub(super) fn name_successor(&self, reported: &ReportedMandate<'_>, out: &mut Vec<HomeOutput>) {
        let &ReportedMandate { term, epoch, replica, .. } = reported;
        let is_passed_on = match self.app(replica.app) {
            None => !self.has_deleted(replica.app),
            // A retired home recalls the mandates that it still lists.
            Some(app) => {
                let entry = app.replica(&replica.service, replica.index);
                app.retired && entry.is_none_or(|entry| entry.newest_held().is_none())
            }
        };
        if !is_passed_on || epoch.owner != self.config.id {
            return;
        }
        let claims = self.peers.overview.claims.iter().filter(|claim| claim.uid == replica.app);
        let kept = self.backups.get(&replica.app).map(|backup| backup.epoch);
        let newest = claims.map(|claim| claim.epoch).chain(kept).max();
        if let Some(successor) = newest.filter(|it| *it > epoch && it.owner != epoch.owner) {
            let message = ControlMessage::Extension(Extension::of(&Successor::new(replica.app, successor)));
            out.push(HomeOutput::Send { to: term.owner, message });
        }
    }
}
