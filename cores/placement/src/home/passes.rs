//! Passes: the order of a home's decision steps, and the applications that they cover.
//!
//! A message leads to a pass over the application that it names. A *full pass* covers all that are awake
//! (`agenda.rs`), and also does the work that only time or a change of the fleet causes.

use std::collections::BTreeSet;

use codeco_protocol::ids::AppUid;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{BootTime, Micros};

use super::index::include;
use super::{App, Bound, Home, HomeInput, HomeOutput};

/// Maximum number of replicas for which each message gets a pass. The messages of a larger application share
/// one, or their cost would grow with the square of its size.
const REPLICAS_PER_MESSAGE_MAX: usize = 256;
/// Maximum time between ticks while a brake, a silent home, a dropped backup or absent keepers need them.
const TICK_BUSY: Micros = Micros::from_secs(1);
/// Maximum time between ticks.
const TICK_MAX: Micros = Micros::from_secs(30);
/// Length of the rest after a long pass, in lengths of that pass.
const RESTS_PER_LONG_PASS: u64 = 3;
/// Maximum rest after a long pass. Its time may include a suspend of the machine.
const LONG_PASS_REST_MAX: Micros = Micros::from_secs(5);
/// Minimum time until the next tick.
const TICK_MIN: Micros = Micros::from_millis(5);

impl Home {
    /// Feeds a batch of inputs.
    pub fn handle_all(&mut self, now: BootTime, inputs: Vec<HomeInput>, out: &mut Vec<HomeOutput>) {
        let (mut named, mut concerns_fleet) = (BTreeSet::new(), false);
        for input in inputs {
            match &input {
                HomeInput::Message { message, .. } | HomeInput::Backup { message, .. } => {
                    named.extend(self.app_named_by(message));
                    concerns_fleet |= matches!(message, ControlMessage::LeadIs { .. });
                }
                _ => concerns_fleet = true,
            }
            self.handle_input(now, input, out);
        }
        named.retain(|uid| self.apps.contains_key(uid));
        self.agenda.wake_all(named.iter().copied());
        if now >= self.next_full_pass || (concerns_fleet && self.agenda.is_pass_cheap()) {
            return self.run_full_pass(now, out);
        }
        let is_large = |app: &App| app.replicas.len() > REPLICAS_PER_MESSAGE_MAX;
        let (later, mut apps): (BTreeSet<_>, BTreeSet<_>) =
            named.into_iter().partition(|uid| self.app(*uid).is_some_and(is_large));
        if concerns_fleet || !later.is_empty() {
            self.pass_soon(now, now);
        }
        apps.extend(self.rounds().filter(|(_, round)| round.is_complete(now)).map(|(uid, _)| uid));
        self.run_pass(now, &Vec::from_iter(apps), false, out);
    }

    /// Returns the application whose state a message may change without a record.
    fn app_named_by(&self, message: &ControlMessage) -> Option<AppUid> {
        use ControlMessage as M;
        match message.plain() {
            M::Accepted { replica, .. }
            | M::Declined { replica, .. }
            | M::Returned { replica, .. }
            | M::HandedBack { replica, .. } => Some(replica.app),
            // A reminder of a known mandate is frequent, and changes nothing.
            M::Holds { replica, mandate, .. } => {
                let entry = self.apps.get(&replica.app)?.replica(&replica.service, replica.index);
                entry.is_none_or(|entry| !entry.is_last(*mandate)).then_some(replica.app)
            }
            M::Bid { request, .. } => self.agenda.rounds.get(request).copied(),
            M::StoreBackup { app, .. } | M::BackupStored { app, .. } | M::BackupReply { app, .. } => {
                Some(*app)
            }
            _ => None,
        }
    }

    /// Brings the next full pass forward to `at`, or as near to it as the cost of a pass allows.
    pub(super) fn pass_soon(&mut self, now: BootTime, at: BootTime) {
        let pause = Micros(self.config.resend.0 / 6).max(self.agenda.pause());
        self.next_full_pass = self.next_full_pass.min(at.max(now + pause));
    }

    pub(super) fn run_full_pass(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        #[cfg(debug_assertions)]
        self.check_sleepers();
        self.adopt_orphans(now, out);
        self.end_wait_for_keepers(now);
        self.shift_copies(now);
        let apps = self.agenda.begin_pass(now);
        self.next_full_pass = now + self.config.resend.max(self.agenda.pause());
        self.plans.retain(|_, plan| !plan.has_expired(now));
        self.inquire(now, &apps, out);
        self.announce_take_overs(now, &apps, out);
        self.assume_contact(now, &apps);
        self.forget_unneeded_sources();
        self.pin_replicas(now, &apps, out);
        self.write_off(&apps, out);
        self.run_pass(now, &apps, true, out);
        self.resend_drops(now, out);
        self.report_waiting_deletions(now, &apps, out);
        self.agenda.rounds = self.rounds().map(|(uid, round)| (round.request, uid)).collect();
        for uid in apps {
            let Some(app) = self.apps.get(&uid) else { continue };
            self.index.update(uid, Some(app));
            if let Some(rest) = self.rest_of(now, uid, app) {
                self.agenda.sleep(uid, rest.until);
            }
        }
    }

    /// Runs the pass that follows a user's change of one application. Its messages are not paced.
    pub(super) fn run_pass_for_user(&mut self, now: BootTime, app: AppUid, out: &mut Vec<HomeOutput>) {
        self.agenda.wake(app);
        self.pacer.exempt = true;
        self.assume_contact(now, &[app]);
        self.pin_replicas(now, &[app], out);
        self.write_off(&[app], out);
        self.run_pass(now, &[app], false, out);
    }

    fn run_pass(&mut self, now: BootTime, apps: &[AppUid], is_full: bool, out: &mut Vec<HomeOutput>) {
        self.agenda.note_visits(apps);
        self.follow_labels(apps, out);
        self.tend_ranges(now, apps, out);
        let scopes = || apps.iter().map(|uid| (Bound::Included(*uid), Bound::Included(*uid)));
        // Done in every pass, not only on apply: the home may have crashed between a change and its recalls.
        scopes().for_each(|scope| self.recall_unwanted(now, scope, out));
        if is_full {
            self.declare_lost(now, apps, out);
        }
        scopes().for_each(|scope| self.reconcile(now, scope, out));
        self.follow_sources(now, apps, out);
        self.decide_bids(now, apps, out);
        self.ask_for_bids(now, apps, out);
        scopes().for_each(|scope| self.advance_rollouts(now, scope, out));
        apps.iter().for_each(|uid| self.review_last_good(now, *uid, out));
        self.repeat_offers(now, apps, out);
        self.send_backups(now, apps, out);
        self.complete_deletions(now, apps, out);
        for uid in apps {
            let is_waiting = self.apps.get(uid).is_some_and(|app| self.needy_replicas(app).next().is_some());
            include(&mut self.agenda.waiting, *uid, is_waiting);
        }
        self.pacer.end_pass();
        // This comes last, because a rollback is a change and has a pass of its own.
        self.judge_trials(now, apps, out);
    }

    /// Returns those of the given applications that exist.
    pub(super) fn among<'a>(&'a self, apps: &'a [AppUid]) -> impl Iterator<Item = (&'a AppUid, &'a App)> {
        apps.iter().filter_map(|uid| Some((uid, self.app(*uid)?)))
    }

    /// Returns `true` if the next input begins a full pass over many applications.
    #[must_use]
    pub fn is_long_pass_due(&self, now: BootTime) -> bool {
        now >= self.next_full_pass && !self.agenda.is_pass_cheap()
    }

    /// Puts off the next pass by the time that a long one has really taken. On a starved processor passes outlast the
    /// usual pause, and would leave none for the reports that let the applications rest.
    pub fn rest_after_long_pass(&mut self, began: BootTime, ended: BootTime) {
        let rest = Micros(ended.since(began).0.saturating_mul(RESTS_PER_LONG_PASS)).min(LONG_PASS_REST_MAX);
        self.next_full_pass = self.next_full_pass.max(ended + rest);
    }

    /// Returns the time at which the next [`HomeInput::Tick`] is due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        let has_chores = self.is_braked()
            || self.peers.has_chores()
            || !self.pending_backup_deletions.is_empty()
            || self.keepers.awaited_until.is_some();
        let due = if has_chores && !self.apps.is_empty() { Some(now) } else { self.agenda.next_due() };
        let latest = now + if has_chores { TICK_BUSY } else { TICK_MAX };
        let pass = due.map_or(latest, |due| due.max(self.next_full_pass).min(latest));
        self.rounds().map(|(_, round)| round.deadline).fold(pass, BootTime::min).max(now + TICK_MIN)
    }
}
