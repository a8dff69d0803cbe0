//! Checks a starting home's journal against its keepers. A readable journal may still be out of date:
//! restored from a backup or snapshot, or empty on a new disk.
//!
//! A starting home asks each application's keepers for their backups and restores any that is newer. It
//! offers no mandate until then. It also asks for applications that keepers hold in its name but that its
//! journal lacks. The wait for silent keepers is short, because a home must keep working without them; the
//! leads are then the last source of information (`roll_call`).

use std::collections::BTreeSet;

use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::{BackupAnswer, ControlMessage};
use codeco_protocol::token::{Epoch, Term};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire::{self, Opaque};

use super::{APPS_MAX, App, AppRecords, Home, HomeNote, HomeOutput, HomeRecord, HomeReplica, KEEPERS};
use crate::rules::Rule;

/// Maximum wait for keepers, counted from the first time any cluster is reachable.
pub const INQUIRY_MAX: Micros = Micros::from_secs(5);

/// A pending check of one application against its keepers' backups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Inquiry {
    pub(super) awaited: BTreeSet<MemberId>,
    pub(super) until: Option<BootTime>,
}

impl App {
    /// Returns `true` while the application's keepers are being asked; no decisions are made about it
    /// meanwhile.
    #[must_use]
    pub fn is_awaiting_keepers(&self) -> bool {
        self.inquiry.is_some() && !self.retired
    }

    pub(super) fn begin_inquiry(&mut self) {
        let asks = !self.given_to.is_empty() && !self.deleting && Rule::HomeAsksKeepers.is_enabled();
        self.inquiry = asks.then(|| Inquiry { awaited: self.given_to.clone(), until: None });
    }

    /// Treats mandates without a recorded offer as offered: the records may come from a backup made just
    /// before the offer. Only the mandate's cluster can then return it.
    pub(super) fn assume_offers(&mut self) {
        for held in
            self.replicas.values_mut().flat_map(|replica| replica.mandate.iter_mut().chain(&mut replica.lost))
        {
            held.rule.offer(Term::default());
        }
    }

    /// Returns `true` if a keeper's tombstone under `epoch` means that the application was deleted. An
    /// adopter's tombstone does not: an adopter also has backups dropped when it retires.
    fn was_deleted_under(&self, epoch: Epoch) -> bool {
        let by_an_adopter =
            epoch.owner != self.epoch.owner && self.spec.context.demands.adopt_after.is_some();
        epoch >= self.epoch && !by_an_adopter && !self.deleting
    }

    /// Returns `true` if `other` is a later state of the same application. Compares only monotonic values.
    #[must_use]
    pub fn is_behind(&self, other: &App) -> bool {
        let none = HomeReplica::default();
        let replica_is_behind = |(key, theirs): (_, &HomeReplica)| {
            let own = self.replicas.get(key).unwrap_or(&none);
            let wanted =
                |id| theirs.mandate.iter().chain(&theirs.lost).any(|held| held.id == id && !held.recalling);
            let own_wanted = own.mandate.as_ref().filter(|held| !held.recalling);
            own.next_mandate < theirs.next_mandate
                || (own.next_mandate == theirs.next_mandate
                    && own.pin == theirs.pin
                    && own.finished < theirs.finished)
                || own_wanted.is_some_and(|held| held.id.0 < theirs.next_mandate && !wanted(held.id))
        };
        let progress = |app: &App| (app.deleting, app.epoch, app.generation);
        progress(self) < progress(other)
            || (progress(self) == progress(other)
                && !self.deleting
                && other.replicas.iter().any(replica_is_behind))
    }
}

impl Home {
    /// Resends unanswered requests to keepers, and ends inquiries that have timed out.
    pub(super) fn inquire(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        let connected = self.clusters.values().any(|facts| facts.reachable);
        let is_due = now >= self.next_inquiry;
        let mut questions = Vec::new();
        for (uid, app) in &mut self.apps {
            app.roll_call_since = app.roll_call_since.or(connected.then_some(now));
            let Some(inquiry) = &mut app.inquiry else { continue };
            inquiry.until = inquiry.until.or(connected.then_some(now + INQUIRY_MAX));
            if inquiry.until.is_some_and(|until| now >= until) {
                app.inquiry = None;
            } else if is_due {
                questions.extend(inquiry.awaited.iter().map(|member| (*member, *uid)));
            }
        }
        if !is_due {
            return;
        }
        for (uid, holders) in &self.peers.others.holders {
            let missed = holders.iter().filter(|(_, epoch)| self.has_forgotten(*uid, *epoch));
            questions.extend(missed.map(|(member, _)| (*member, *uid)));
        }
        for (to, app) in questions.into_iter().filter(|(to, _)| self.keepers.contains(to)) {
            self.next_inquiry = now + self.config.resend;
            out.push(HomeOutput::Send { to, message: ControlMessage::AskCopy { app } });
        }
    }

    /// Returns `true` if the application belongs to this home under `epoch` but is neither in its journal nor
    /// deleted.
    #[must_use]
    pub fn has_forgotten(&self, app: AppUid, epoch: Epoch) -> bool {
        epoch.owner == self.config.id
            && !self.apps.contains_key(&app)
            && !self.backups.contains_key(&app)
            && self.apps.len() < APPS_MAX
            && self.tombstones.rules_out_deletion(app, epoch)
    }

    /// Answers a home's inquiry as a keeper. A backup is sent only to its own home.
    pub(super) fn answer_inquiry(&self, from: MemberId, app: AppUid, out: &mut Vec<HomeOutput>) {
        let answer = match (self.backups.get(&app), self.tombstones.of(app)) {
            (Some(copy), _) if copy.epoch.owner == from => BackupAnswer::Stored(copy.records.clone()),
            (None, Some(epoch)) if !self.apps.contains_key(&app) => BackupAnswer::Deleted(epoch),
            _ => BackupAnswer::Unknown,
        };
        out.push(HomeOutput::Send { to: from, message: ControlMessage::CopyIs { app, answer } });
    }

    pub(super) fn handle_keeper_answer(
        &mut self,
        from: MemberId,
        uid: AppUid,
        answer: BackupAnswer,
        out: &mut Vec<HomeOutput>,
    ) {
        let own = self.apps.get(&uid);
        let awaits = |app: &App| app.inquiry.as_ref().is_some_and(|inquiry| inquiry.awaited.contains(&from));
        if own.is_some_and(|app| app.retired || !awaits(app)) {
            return;
        }
        match (answer, own) {
            (BackupAnswer::Stored(records), _) => self.catch_up(uid, records, out),
            (BackupAnswer::Deleted(epoch), Some(app)) if app.was_deleted_under(epoch) => {
                let name = app.spec.context.name.clone();
                self.record(HomeRecord::Deleting { app: uid }, out);
                out.push(HomeOutput::Note(HomeNote::CaughtUp(uid, name)));
            }
            _ => {}
        }
        if let Some(app) = self.apps.get_mut(&uid) {
            app.inquiry.take_if(|inquiry| inquiry.awaited.remove(&from) && inquiry.awaited.is_empty());
        }
    }

    fn catch_up(&mut self, uid: AppUid, records: Opaque, out: &mut Vec<HomeOutput>) {
        let Ok(AppRecords(list)) = wire::decode(&records) else { return };
        let Some(theirs) = Home::app_of(uid, &list, &[]).filter(|app| app.epoch.owner == self.config.id)
        else {
            return;
        };
        let own = self.apps.get(&uid);
        if !own.map_or_else(|| self.has_forgotten(uid, theirs.epoch), |own| own.is_behind(&theirs)) {
            return;
        }
        let is_new = own.is_none();
        self.record(HomeRecord::Restored { app: uid, epoch: theirs.epoch, records }, out);
        out.push(HomeOutput::Note(HomeNote::CaughtUp(uid, theirs.spec.context.name)));
        if is_new {
            self.delete_earlier_namesakes(uid, out);
            // This keeper may have missed the application's deletion, so ask the others too.
            self.note_likely_keepers(uid, out);
            self.apps.get_mut(&uid).into_iter().for_each(App::begin_inquiry);
        }
    }

    /// Records as keepers the members that report having a backup, and those that this home would have
    /// chosen.
    pub(super) fn note_likely_keepers(&mut self, app: AppUid, out: &mut Vec<HomeOutput>) {
        let holders = self.peers.others.holders.get(&app).into_iter().flatten().map(|(member, _)| member);
        for member in holders.chain(self.keepers.iter().take(KEEPERS)).copied().collect::<BTreeSet<_>>() {
            self.record(HomeRecord::GivenTo { app, member }, out);
        }
    }

    pub(super) fn replay_restored(&mut self, uid: AppUid, epoch: Epoch, records: &[u8]) {
        let Ok(AppRecords(records)) = wire::decode(records) else { return };
        let Some(mut app) = Home::app_of(uid, &records, &[]) else { return };
        (app.backup.revision, app.backup.spec_revision) =
            (self.config.first_revision, self.config.first_revision);
        if let Some(before) = self.apps.remove(&uid) {
            (app.given_to, app.inquiry, app.taken_over) =
                (before.given_to, before.inquiry, before.taken_over);
        }
        if app.epoch != epoch {
            (app.former, app.taken_over, app.epoch) = (Some(app.epoch.owner), true, epoch);
        }
        self.backups.remove(&uid);
        self.apps.insert(uid, app);
    }
}
