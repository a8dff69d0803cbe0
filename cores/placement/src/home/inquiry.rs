//! The *inquiry*: a starting home checks its journal against its keepers. A readable journal may still be out
//! of date: restored from a disk backup or snapshot, or empty on a new disk.
//!
//! A starting home asks each application's keepers for their backups and restores any that is newer. It
//! offers no mandate until then. It also asks for applications that keepers hold in its name but that its
//! journal lacks. The wait for silent keepers is short, because a home must keep working without them. The
//! leads are then the last source of information: `roll_call` asks each for the mandates that it holds.

use std::collections::BTreeSet;

use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::{BackupAnswer, ControlMessage};
use codeco_protocol::token::{Epoch, Term};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire::Opaque;

use super::{APPS_MAX, App, AppRecords, Home, HomeNote, HomeOutput, HomeRecord, HomeReplica};
use crate::rules::Rule;

/// Maximum wait for keepers, counted from the first time any cluster is reachable.
pub const INQUIRY_MAX: Micros = Micros::from_secs(5);

/// Time before a question is repeated in a large fleet, where answers queue up.
const ASK_AGAIN_IF_LARGE: Micros = Micros::from_secs(2);

/// A pending check of one application against its keepers' backups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Inquiry {
    // The keepers that have not answered yet.
    pub(super) awaited: BTreeSet<MemberId>,
    // End of the wait; `None` until a cluster is reachable.
    pub(super) deadline: Option<BootTime>,
    /// The keepers that were asked, each with the time from which the question may be repeated.
    pub(super) asked: Vec<(MemberId, BootTime)>,
}

impl App {
    /// Returns `true` while the application's keepers are being asked; no decisions are made about it
    /// meanwhile.
    #[must_use]
    pub fn is_awaiting_keepers(&self) -> bool {
        self.inquiry.is_some() && !self.retired
    }

    pub(super) fn begin_inquiry(&mut self) {
        let must_ask =
            !self.backup_recipients.is_empty() && !self.deleting && Rule::HomeAsksKeepers.is_enabled();
        let awaited = self.backup_recipients.iter().copied();
        self.inquiry =
            must_ask.then(|| Box::new(Inquiry { awaited: awaited.collect(), ..Inquiry::default() }));
    }

    /// Treats mandates without a recorded offer as offered: the records may come from a backup made just
    /// before the offer. Only the mandate's cluster can then return it.
    pub(super) fn assume_offers(&mut self) {
        for held in
            self.replicas.values_mut().flat_map(|replica| replica.mandate.iter_mut().chain(&mut replica.lost))
        {
            // The default term is below every real one: the mandate counts as offered, and any lead may
            // return it.
            held.offers.offer(Term::default());
        }
    }

    /// Returns `true` if a keeper's tombstone, its record of a backup dropped under `epoch`, means that the
    /// application was deleted. A tombstone under an adopter's epoch proves nothing: an adopter that yields
    /// to another home also tells its keepers to drop their backups. It keeps no tombstone itself, though.
    fn was_deleted_under(&self, epoch: Epoch, keeper: MemberId) -> bool {
        let may_be_from_adopter = ![self.epoch.owner, keeper].contains(&epoch.owner)
            && self.spec.context.demands.adopt_after.is_some();
        epoch >= self.epoch && !may_be_from_adopter && !self.deleting
    }

    /// Returns `true` if a keeper's backup is the current state, and so need not be sent again. A keeper that
    /// may adopt or must retire acts on the message itself, so it gets one anyway.
    fn is_backed_up_by(&self, uid: AppUid, records: &[u8]) -> bool {
        self.possible_adopters.is_empty()
            && self.former_home.is_none()
            && AppRecords(self.records(uid)).into_backup().is_ok_and(|own| *own == *records)
    }

    /// Returns `true` if `other` is a later state of the same application. Compares only monotonic values.
    #[must_use]
    pub fn is_behind(&self, other: &App) -> bool {
        let empty_entry = HomeReplica::default();
        let replica_is_behind = |key, theirs: &HomeReplica| {
            let ours = self.replicas.get(key).map_or(&empty_entry, Box::as_ref);
            let is_active_in_theirs =
                |id| theirs.mandate.iter().chain(&theirs.lost).any(|held| held.id == id && !held.recalling);
            let our_active = ours.mandate.as_ref().filter(|held| !held.recalling);
            // The other state is later in three cases:
            // 1. It has given a later mandate.
            // 2. It has the same mandates and pin (tie to a node or cluster), and the job has finished since.
            // 3. It knows our active mandate, and has since recalled or dropped it.
            ours.next_mandate < theirs.next_mandate
                || (ours.next_mandate == theirs.next_mandate
                    && ours.pin == theirs.pin
                    && ours.finished < theirs.finished)
                || our_active
                    .is_some_and(|held| held.id.0 < theirs.next_mandate && !is_active_in_theirs(held.id))
        };
        // Replicas are compared only if deletion, epoch and generation are the same.
        let progress = |app: &App| (app.deleting, app.epoch, app.generation);
        progress(self) < progress(other)
            || (progress(self) == progress(other)
                && !self.deleting
                && other.replicas.iter().any(|(key, theirs)| replica_is_behind(key, theirs)))
    }
}

impl Home {
    /// Resends unanswered requests to keepers, and ends inquiries that have timed out.
    pub(super) fn inquire(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let is_connected = self.reachable_clusters > 0;
        let again_at = now + if self.is_fleet_large() { ASK_AGAIN_IF_LARGE } else { self.resend_interval() };
        let mut questions = Vec::new();
        for uid in apps {
            let Some(app) = self.apps.get_mut(uid) else { continue };
            // The waits for leads (the roll call) and for keepers both start only when the first cluster is
            // reachable.
            app.roll_call_since = app.roll_call_since.or(is_connected.then_some(now));
            let Some(inquiry) = &mut app.inquiry else { continue };
            inquiry.deadline = inquiry.deadline.or(is_connected.then_some(now + INQUIRY_MAX));
            if inquiry.deadline.is_some_and(|until| now >= until) {
                app.inquiry = None;
                continue;
            }
            inquiry.asked.retain(|(_, again_at)| now < *again_at);
            let is_due = |to: &&MemberId| inquiry.asked.iter().all(|(asked, _)| asked != *to);
            questions.extend(inquiry.awaited.iter().filter(is_due).map(|member| (*member, *uid)));
        }
        if now >= self.next_inquiry {
            for (uid, holders) in self.peers.stray_holders() {
                let forgotten = holders.iter().filter(|(_, epoch)| self.has_forgotten(*uid, *epoch));
                questions.extend(forgotten.map(|(member, _)| (*member, *uid)));
            }
        }
        for (to, app) in questions {
            if !self.keepers.contains(&to) || !self.may_repeat_to(now, to) {
                continue;
            }
            match self.apps.get_mut(&app).and_then(|app| app.inquiry.as_mut()) {
                Some(inquiry) => inquiry.asked.push((to, again_at)),
                None => self.next_inquiry = now + self.config.resend,
            }
            out.push(HomeOutput::Send { to, message: ControlMessage::RequestBackup { app } });
        }
    }

    /// Returns `true` if the application belongs to this home under `epoch` but is neither in its journal nor
    /// deleted, and the home has room to restore it.
    #[must_use]
    pub fn has_forgotten(&self, app: AppUid, epoch: Epoch) -> bool {
        epoch.owner == self.config.id
            && !self.apps.contains_key(&app)
            && !self.backups.contains_key(&app)
            && self.apps.len() < APPS_MAX
            // No tombstone exists, and none can have been evicted.
            && self.tombstones.rules_out_deletion(app, epoch)
    }

    /// Answers a home's inquiry as a keeper. A backup is sent only to its own home.
    pub(super) fn answer_inquiry(&self, from: MemberId, app: AppUid, out: &mut Vec<HomeOutput>) {
        let answer = match (self.backups.get(&app), self.tombstones.of(app)) {
            (Some(backup), _) if backup.epoch.owner == from => BackupAnswer::Stored(backup.records.clone()),
            (None, Some(epoch)) if !self.apps.contains_key(&app) => BackupAnswer::Deleted(epoch),
            _ => BackupAnswer::Unknown,
        };
        out.push(HomeOutput::Send { to: from, message: ControlMessage::BackupReply { app, answer } });
    }

    pub(super) fn handle_keeper_answer(
        &mut self,
        from: MemberId,
        uid: AppUid,
        answer: BackupAnswer,
        out: &mut Vec<HomeOutput>,
    ) {
        // Another home's backup is no answer to an inquiry.
        if let BackupAnswer::Stored(records) = &answer
            && let Some(other) = App::from_backup(uid, records).filter(|it| it.epoch.owner != self.config.id)
        {
            out.extend(self.discarded_deletion(uid, records));
            return self.meet_through(from, &other, out);
        }
        let local = self.apps.get(&uid);
        let awaits_sender =
            |app: &App| app.inquiry.as_ref().is_some_and(|inquiry| inquiry.awaited.contains(&from));
        if local.is_some_and(|app| app.retired || !awaits_sender(app)) {
            return;
        }
        match (answer, local) {
            (BackupAnswer::Stored(records), Some(app)) if app.is_backed_up_by(uid, &records) => {
                if let Some(app) = self.apps.get_mut(&uid) {
                    app.backup.acked.insert(from, (app.backup.revision, app.generation));
                }
            }
            (BackupAnswer::Stored(records), _) => self.catch_up(uid, records, out),
            (BackupAnswer::Deleted(epoch), Some(app)) if app.was_deleted_under(epoch, from) => {
                let name = app.spec.context.name.clone();
                self.record(HomeRecord::Deleting { app: uid }, out);
                out.push(HomeOutput::Note(HomeNote::CaughtUp(uid, name)));
            }
            _ => {}
        }
        if let Some(app) = self.apps.get_mut(&uid) {
            // Cross off this keeper, and end the inquiry if it was the last one.
            app.inquiry.take_if(|inquiry| inquiry.awaited.remove(&from) && inquiry.awaited.is_empty());
        }
    }

    /// Replaces the application's state with a keeper's backup, if that is later.
    fn catch_up(&mut self, uid: AppUid, records: Opaque, out: &mut Vec<HomeOutput>) {
        let Some(theirs) = App::from_backup(uid, &records).filter(|app| app.epoch.owner == self.config.id)
        else {
            return;
        };
        let local = self.apps.get(&uid);
        // Restore an unknown application only if it was forgotten, and a known one only if the backup is
        // later.
        if !local.map_or_else(|| self.has_forgotten(uid, theirs.epoch), |local| local.is_behind(&theirs)) {
            return;
        }
        let is_new = local.is_none();
        self.record(HomeRecord::Restored { app: uid, epoch: theirs.epoch, records }, out);
        out.push(HomeOutput::Note(HomeNote::CaughtUp(uid, theirs.spec.context.name)));
        if is_new {
            self.delete_earlier_namesakes(uid, out);
            // This keeper may have missed the application's deletion, so ask the others too.
            self.note_likely_keepers(uid, out);
            self.apps.get_mut(&uid).into_iter().for_each(|app| app.begin_inquiry());
        }
    }

    /// Asks the members that turn out to keep one of `apps` although the journal does not list them. The first
    /// backup to reach an emptied home may be that of a former keeper. Once the home has changed an
    /// application, its own state counts.
    pub(super) fn ask_late_keepers(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        for uid in apps {
            let Some(app) = self.apps.get(uid) else { continue };
            let is_unchanged =
                app.backup.spec_revision == self.config.first_revision && app.awaits_roll_call(now);
            if !is_unchanged || app.retired || app.deleting || !Rule::HomeAsksKeepers.is_enabled() {
                continue;
            }
            let holders = self.peers.overview.holders.get(uid).into_iter().flatten();
            let late = holders
                .filter(|(member, epoch)| *epoch == app.epoch && !app.backup_recipients.contains(member));
            for member in late.map(|(member, _)| *member).collect::<Vec<_>>() {
                self.record(HomeRecord::GivenTo { app: *uid, member }, out);
                let Some(app) = self.apps.get_mut(uid) else { continue };
                let inquiry = app.inquiry.get_or_insert_default();
                inquiry.awaited.insert(member);
                (inquiry.deadline, app.bidding) = (None, None);
            }
        }
    }

    /// Records as keepers the members that report having a backup, and those that this home would have
    /// chosen.
    pub(super) fn note_likely_keepers(&mut self, app: AppUid, out: &mut Vec<HomeOutput>) {
        let mut chosen = Vec::new();
        self.apps.get(&app).inspect(|local| self.add_fresh_keepers(app, local, &mut chosen));
        for member in self.holders_of(app).chain(chosen).collect::<BTreeSet<_>>() {
            self.record(HomeRecord::GivenTo { app, member }, out);
        }
    }

    pub(super) fn replay_restored(&mut self, uid: AppUid, epoch: Epoch, records: &[u8]) {
        let Some(mut app) = App::from_backup(uid, records) else { return };
        (app.backup.revision, app.backup.spec_revision) =
            (self.config.first_revision, self.config.first_revision);
        // Backups do not contain these fields, so keep their values.
        if let Some(before) = self.apps.remove(&uid) {
            // The journal's own version is an earlier one now, and the one that a rollback expects.
            if before.generation < app.generation && before.spec.manifest_json != app.spec.manifest_json {
                self.history.add(uid, before.generation, Opaque(before.spec.manifest_json.into_bytes()));
            }
            (app.backup_recipients, app.inquiry, app.taken_over) =
                (before.backup_recipients, before.inquiry, before.taken_over);
        }
        // The epochs differ only if an operator has moved the application to this home. The backup's owner is
        // then the former home.
        if app.epoch != epoch {
            (app.former_home, app.taken_over, app.epoch) = (Some(app.epoch.owner), true, epoch);
        }
        self.written_off.forget_app(uid);
        self.set_backup(uid, None);
        self.apps.insert(uid, Box::new(app));
    }
}
