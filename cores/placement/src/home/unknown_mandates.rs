//! Mandates that a lead holds but their home does not know, because the lead's or the home's disk was rolled
//! back. The home either learns such a mandate, or *recalls* it: asks the lead to end the copy and return it.

use codeco_protocol::ids::{ClusterName, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Epoch, MandateId, Term};

use super::validation::NUMBER_MAX;
use super::{App, Home, HomeNote, HomeOutput, HomeRecord};
use crate::rules::Rule;

/// A mandate as reported by the lead that holds it.
pub(super) struct ReportedMandate<'a> {
    pub(super) cluster: &'a ClusterName,
    pub(super) term: Term,
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    pub(super) replica: &'a ReplicaId,
}

/// Returns `true` if leads' reports may be acted on. The keepers that a starting home asks must answer first.
/// An application that has passed to another home is retired here, and its mandates may belong to that home.
fn accepts_lead_reports(app: &App) -> bool {
    !app.retired && app.inquiry.as_ref().is_none_or(|inquiry| inquiry.awaited.is_empty())
}

impl Home {
    /// Records a mandate that is later than any in the journal: it was given after the backup that this home has
    /// restored or adopted.
    pub(super) fn learn_mandate(&mut self, reported: &ReportedMandate<'_>, out: &mut Vec<HomeOutput>) {
        let &ReportedMandate { cluster, term, epoch, mandate, replica } = reported;
        // Only an application that was restored or adopted can lack a mandate.
        let was_adopted = |app: &App| app.possible_adopters.contains_key(&self.config.id);
        let journal_may_lag = |app: &&App| {
            (app.inherited || was_adopted(app)) && app.epoch == epoch && accepts_lead_reports(app)
        };
        let Some(app) = self.app(replica.app).filter(journal_may_lag) else { return };
        let Some(entry) = app.replica(&replica.service, replica.index) else { return };
        // The id must be later than the journal's, and plausible. `Rule` lets simulations switch this step
        // off.
        if !(entry.next_mandate..=NUMBER_MAX).contains(&mandate.0) || !Rule::HomeHearsLeads.is_enabled() {
            return;
        }
        // The user may have scaled up since the backup. A replica that the restored specification lacks would
        // be recalled at once, so leave its mandate alone.
        if !app.deleting && !app.wants(&replica.service, replica.index) {
            return;
        }
        let note = HomeNote::CaughtUp(replica.app, app.spec.context.name.clone());
        // The journal's mandate was superseded by the reported one, so recall it.
        if let Some(earlier) = entry.mandate.as_ref().map(|held| held.id) {
            self.record(HomeRecord::Lost { replica: replica.clone(), mandate: earlier, recalled: true }, out);
        }
        self.record(
            HomeRecord::Mandated { replica: replica.clone(), mandate, cluster: cluster.clone() },
            out,
        );
        self.record(HomeRecord::Offered { replica: replica.clone(), mandate, term }, out);
        out.push(HomeOutput::Note(note));
    }

    /// Recalls an assignment that the journal shows to be void. An unknown one is left alone while a change that
    /// this home has missed may want it.
    pub(super) fn recall_if_void(&self, reported: &ReportedMandate<'_>, out: &mut Vec<HomeOutput>) {
        let &ReportedMandate { cluster, term, epoch, mandate, replica } = reported;
        let is_void = match self.apps.get(&replica.app) {
            // The application is gone: the mandate is void if its home deleted it under this epoch or a later
            // one.
            None => self
                .tombstones
                .of(replica.app)
                .is_some_and(|deleted_epoch| deleted_epoch.owner == epoch.owner && deleted_epoch >= epoch),
            // Its former home cannot recall it, because the take-over has passed it to this one.
            Some(app) if app.has_overruled_former_home() && !app.wants(&replica.service, replica.index) => {
                let entry = app.replica(&replica.service, replica.index);
                accepts_lead_reports(app) && entry.is_none_or(|entry| entry.newest_held().is_none())
            }
            // A deletion forgets a replica whose assignment it has written off.
            Some(app) if app.deleting && app.replica(&replica.service, replica.index).is_none() => {
                accepts_lead_reports(app)
            }
            Some(app) => app.replica(&replica.service, replica.index).is_some_and(|entry| {
                let mut mandates = entry.mandate.iter().chain(&entry.lost);
                let is_held = mandates.any(|held| held.id == mandate && held.cluster == *cluster);
                // This home gave the mandate, and no longer lists it for that cluster: it was returned.
                accepts_lead_reports(app) && !is_held && mandate.0 < entry.next_mandate
            }),
        };
        if is_void && epoch.owner == self.config.id {
            let message = ControlMessage::Recall { epoch, mandate, replica: replica.clone() };
            out.push(HomeOutput::Send { to: term.owner, message });
        }
    }
}
