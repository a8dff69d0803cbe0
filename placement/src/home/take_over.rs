//! A hub becomes the home of an application whose home will not return, by an operator's word. As in an adoption nothing that
//! runs is touched; unlike there fenced services come along, because a person vouches that the former home decides no more.

use codeco_protocol::ids::AppUid;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire::{self, Opaque};

use super::inquiry::Inquiry;
use super::{APPS_MAX, App, AppRecords, Home, HomeNote, HomeOutput, HomeRecord};

/// Time for leads to name mandates that the copy lacks, before any is given.
const LEADS_ANSWER_WITHIN: Micros = Micros::from_secs(1);

/// Why an application was not taken over. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TakeOverError {
    /// Its home can speak for itself.
    #[error("its home is alive")]
    HomeLives,
    /// The name is in use here.
    #[error("this hub has an application of that name already")]
    NameTaken,
    /// No room.
    #[error("this hub has {APPS_MAX} applications already, or the copy is too large")]
    Full,
}

impl Home {
    /// Speaks for an application from now on, as a keeper's copy shows it.
    ///
    /// # Errors
    /// [`TakeOverError`].
    pub fn take_over(
        &mut self,
        now: BootTime,
        uid: AppUid,
        copy: &App,
        out: &mut Vec<HomeOutput>,
    ) -> Result<(), TakeOverError> {
        let context = &copy.spec.context;
        if self.watching.others.alive.contains(&copy.epoch.owner) {
            return Err(TakeOverError::HomeLives);
        }
        if self.apps.contains_key(&uid) || self.find(&context.namespace, &context.name).is_some() {
            return Err(TakeOverError::NameTaken);
        }
        let records =
            wire::encode(&AppRecords(copy.records(uid))).ok().filter(|_| self.apps.len() < APPS_MAX);
        let records = Opaque(records.ok_or(TakeOverError::Full)?);
        let epoch = Epoch { number: copy.epoch.number.saturating_add(1), owner: self.config.id };
        self.record(HomeRecord::Restored { app: uid, epoch, records }, out);
        self.note_likely_keepers(uid, out);
        if let Some(app) = self.apps.get_mut(&uid) {
            app.inquiry = Some(Inquiry { until: Some(now + LEADS_ANSWER_WITHIN), ..Inquiry::default() });
        }
        out.push(HomeOutput::Note(HomeNote::TookOver(uid, context.name.clone(), copy.epoch)));
        self.work(now, out);
        Ok(())
    }

    /// Tells all leads at first, later those that do not answer for a mandate.
    pub(super) fn announce_take_overs(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        if now < self.announces_at {
            return;
        }
        for (uid, app) in self.apps.iter().filter(|(_, app)| app.taken_over && !app.retired) {
            self.announces_at = now + self.config.resend;
            let held = app.replicas.values().flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
            let silent: Vec<_> = held
                .filter(|held| held.recalling || held.accepted.is_none())
                .map(|held| &held.cluster)
                .collect();
            for facts in self.clusters.values().filter(|facts| facts.reachable) {
                if app.is_in_doubt() || silent.contains(&&facts.name) {
                    let message = ControlMessage::TakeOver { app: *uid, epoch: app.epoch };
                    out.push(HomeOutput::Send { to: facts.lead, message });
                }
            }
        }
    }
}
