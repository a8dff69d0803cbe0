//! Name conflicts of an *undated* application, one that was created while its home did not know the time. Its
//! epoch may be too low, so that a rival that has run for long would count as the later one and be deleted.
//!
//! Only the undated application's home knows this. It offers the name to the rival's home, and deletes its own
//! application only on the answer, which the other home gives after it has journalled that it keeps the name. So
//! no delay, loss or restart deletes both. If the offer comes too late, or the rival is undated too or has a home
//! of 0.2.0, there is no answer, and the epochs decide as in `name_conflicts.rs`.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::{ControlMessage, NameKept, NameOffered, Namesakes};

use super::{App, Claim, Home, HomeNote, HomeOutput, HomeRecord, Mark};
use crate::rules::Rule;

/// Maximum number of undated rivals that one application outranks.
pub(super) const OUTRANKED_MAX: usize = 16;

/// A home's trust in the wall time that it is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockState {
    /// Nothing speaks against the time.
    Known,
    /// The clock has gone back, so the true time is later by an unknown span.
    Behind,
}

impl App {
    /// Returns the rival to which this application offers its name.
    pub(super) fn rival_to_yield_to(&self) -> Option<&Claim> {
        let may_yield = self.is_undated && !self.deleting && Rule::UndatedAppGivesWay.is_enabled();
        self.rival().filter(|rival| may_yield && !rival.deleting && rival.epoch > self.epoch)
    }

    /// Returns the offer of this application's name, if it has one to make.
    pub(super) fn name_offer(&self, uid: AppUid) -> Option<HomeOutput> {
        let rival = self.rival_to_yield_to()?;
        let offer = NameOffered { apps: Namesakes::new(uid, rival.uid) };
        let message = ControlMessage::Extension(Extension::of(&offer));
        Some(HomeOutput::Send { to: rival.epoch.owner, message })
    }
}

impl Home {
    /// Sets the trust in the wall time that the next applications are created with.
    pub fn set_clock_state(&mut self, state: ClockState) {
        self.clock_state = state;
    }

    pub(super) fn mark_if_undated(&mut self, app: AppUid, out: &mut Vec<HomeOutput>) {
        if self.clock_state == ClockState::Behind {
            self.record(HomeRecord::Marked { app, mark: Mark::Undated }, out);
        }
    }

    /// Handles the offer of a name, or its answer. One that cannot be read is repeated like a lost one.
    pub(super) fn handle_name_message(
        &mut self,
        from: MemberId,
        kind: &Extension,
        out: &mut Vec<HomeOutput>,
    ) {
        if let Ok(Some(NameOffered { apps })) = kind.get::<NameOffered>() {
            self.keep_name(from, apps, out);
        } else if let Ok(Some(NameKept { apps })) = kind.get::<NameKept>() {
            self.yield_name(from, &apps, out);
        }
    }

    fn keep_name(&mut self, from: MemberId, apps: Namesakes, out: &mut Vec<HomeOutput>) {
        let Some((yielding, keeping)) = apps.yielding().zip(apps.keeping()) else { return };
        let Some(app) = self.app(keeping).filter(|app| !app.deleting && !app.is_undated) else { return };
        let is_sender = |rival: &&Claim| rival.uid == yielding && rival.epoch.owner == from;
        let Some(epoch) = app.rival().filter(is_sender).map(|rival| rival.epoch.number) else { return };
        if !app.outranked.contains(&epoch) {
            if app.outranked.len() == OUTRANKED_MAX {
                return;
            }
            self.record(HomeRecord::Marked { app: keeping, mark: Mark::Outranks { epoch } }, out);
        }
        let message = ControlMessage::Extension(Extension::of(&NameKept { apps }));
        out.push(HomeOutput::Send { to: from, message });
    }

    fn yield_name(&mut self, from: MemberId, apps: &Namesakes, out: &mut Vec<HomeOutput>) {
        let Some((yielding, keeping)) = apps.yielding().zip(apps.keeping()) else { return };
        let is_sender = |rival: &&Claim| rival.uid == keeping && rival.epoch.owner == from;
        let rival = self.app(yielding).and_then(App::rival_to_yield_to).filter(is_sender).cloned();
        if let Some(rival) = rival {
            self.record(HomeRecord::Deleting { app: yielding }, out);
            out.push(HomeOutput::Note(HomeNote::LostNameConflict(yielding, rival)));
        }
    }
}
