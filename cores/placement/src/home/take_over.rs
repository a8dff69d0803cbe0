//! Take-over: on an operator's command, a hub becomes the home of an application whose home will not return.
//! As in an adoption, running copies are not affected. Unlike adoption it also covers `fence` services,
//! because the operator guarantees that the former home makes no more decisions.

use codeco_protocol::ids::AppUid;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Micros};

use super::inquiry::Inquiry;
use super::{APPS_MAX, App, AppRecords, Home, HomeNote, HomeOutput, HomeRecord};

/// Time for leads to report mandates missing from the backup, before any new mandate is given.
const LEADS_ANSWER_WITHIN: Micros = Micros::from_secs(1);

/// The reason for rejecting a take-over. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TakeOverError {
    /// The application's home is alive.
    #[error("its home is alive")]
    HomeAlive,
    /// This hub already has an application with that name.
    #[error("this hub has an application of that name already")]
    NameTaken,
    /// This hub has too many applications, or the backup is too large.
    #[error("this hub has {APPS_MAX} applications already, or the backup is too large")]
    Full,
}

impl Home {
    /// Becomes the home of an application, restoring it from a keeper's backup.
    ///
    /// # Errors
    /// [`TakeOverError`].
    pub fn take_over(
        &mut self,
        now: BootTime,
        uid: AppUid,
        backup: &App,
        out: &mut Vec<HomeOutput>,
    ) -> Result<(), TakeOverError> {
        let context = &backup.spec.context;
        if self.peers.overview.alive.contains(&backup.epoch.owner) {
            return Err(TakeOverError::HomeAlive);
        }
        if self.apps.contains_key(&uid) || self.find(&context.namespace, &context.name).is_some() {
            return Err(TakeOverError::NameTaken);
        }
        // A former home that took a `fence` service back could assign a replica that this one has moved.
        let mut log = backup.change_log();
        log.overrule(&backup.change_log());
        let mut records = backup.records(uid);
        records.push(super::ownership::log_record(uid, &log));
        let records = AppRecords(records).into_backup().ok().filter(|_| self.apps.len() < APPS_MAX);
        let records = records.ok_or(TakeOverError::Full)?;
        let epoch = Epoch { number: backup.epoch.number.saturating_add(1), owner: self.config.id };
        self.record(HomeRecord::Restored { app: uid, epoch, records }, out);
        self.note_likely_keepers(uid, out);
        if let Some(app) = self.apps.get_mut(&uid) {
            // An inquiry normally asks keepers for newer backups. This one awaits none, and only blocks
            // decisions until its deadline.
            let deadline = Some(now + LEADS_ANSWER_WITHIN);
            app.inquiry = Some(Box::new(Inquiry { deadline, ..Inquiry::default() }));
        }
        out.push(HomeOutput::Note(HomeNote::TookOver(uid, context.name.clone(), backup.epoch)));
        self.run_full_pass(now, out);
        Ok(())
    }

    /// Announces take-overs: to all leads while decisions are blocked, later only to those that have not
    /// answered an offer or a request to return a mandate.
    pub(super) fn announce_take_overs(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        if now < self.next_announcement {
            return;
        }
        let apps = apps.iter().filter_map(|uid| self.apps.get_key_value(uid));
        for (uid, app) in apps.filter(|(_, app)| app.taken_over && !app.retired) {
            self.next_announcement = now + self.config.resend;
            let mandates =
                app.replicas.values().flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
            let unanswered: Vec<_> = mandates
                .filter(|held| held.recalling || held.accepted.is_none())
                .map(|held| &held.cluster)
                .collect();
            for facts in self.clusters.values().filter(|facts| facts.reachable) {
                if app.is_awaiting_keepers() || unanswered.contains(&&facts.name) {
                    let message = ControlMessage::TakeOver { app: *uid, epoch: app.epoch };
                    out.push(HomeOutput::Send { to: facts.lead, message });
                }
            }
        }
    }
}
