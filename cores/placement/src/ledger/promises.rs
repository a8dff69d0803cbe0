//! Promises that follow a copy's use. The node changes them by itself, so they stay right without a lead.
//!
//! Only a copy that is admitted by use has such a promise. It never exceeds the request, and grows only into free
//! resources, so I1 holds whatever the node's learner asks for.

use std::collections::BTreeMap;

use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldBrief, HeldPhase, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::{CopyPromise, Promises, Use};
use codeco_protocol::workload::Workload;

use super::{Ledger, LedgerOutput, LedgerRecord};

/// The amount that one copy needs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CopyNeed {
    /// The replica.
    pub replica: ReplicaId,
    /// The copy's token.
    pub token: Token,
    /// The amount.
    pub amount: Use,
}

/// The reports of the node's learner. They are not journalled, because the learner repeats them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Trimming {
    may_trim: bool,
    outgrown: BTreeMap<ReplicaId, (Token, Use)>,
}

impl Ledger {
    pub(super) fn set_may_trim(&mut self, now: BootTime, may_trim: bool) {
        if std::mem::replace(&mut self.trimming.may_trim, may_trim) != may_trim {
            self.report_promises(now);
        }
    }

    pub(super) fn set_outgrown(&mut self, now: BootTime, copies: Vec<CopyNeed>, out: &mut Vec<LedgerOutput>) {
        let held = copies.into_iter().filter(|copy| self.entries.contains_key(&copy.replica));
        let outgrown = held.map(|copy| (copy.replica, (copy.token, copy.amount))).collect();
        if self.trimming.outgrown != outgrown {
            self.trimming.outgrown = outgrown;
            self.report_promises(now);
            // An eviction may follow within milliseconds, and the need of a copy that has ended is not reported.
            self.request_lease(now, out);
        }
    }

    /// Brings the promise of a running copy as near to `need` as its consent and the free resources allow.
    pub(super) fn resize(&mut self, now: BootTime, need: &CopyNeed, out: &mut Vec<LedgerOutput>) {
        let free = self.free();
        let Some(entry) = self.entries.of_copy_mut(&need.replica, need.token) else { return };
        // The record below would undo the end of a job.
        let is_running = entry.slot.held == Some((need.token, HeldPhase::Committed))
            && matches!(entry.run, RunPhase::Starting | RunPhase::Ready);
        let Some(spec) = entry.spec.as_mut().filter(|_| is_running) else { return };
        let mut resized = spec.clone();
        resized.set_promise(need.amount.min_each(Use::of(&entry.resources.plus(&free))));
        if resized.resources == spec.resources || !resized.resources.fits_in(&entry.resources.plus(&free)) {
            return;
        }
        spec.clone_from(&resized);
        entry.resources = resized.resources.clone();
        // Every release reads a repeated `Committed` as the copy's present specification.
        let replica = need.replica.clone();
        let record =
            LedgerRecord::Committed { replica: replica.clone(), token: need.token, spec: resized.clone() };
        out.push(LedgerOutput::Journal(record));
        out.push(LedgerOutput::Resize(Workload { replica, token: need.token, spec: resized }));
        self.report_promises(now);
    }

    /// Repeats the change of a promise that a crash has kept from the runtime, which lists the copy as `running`.
    pub(super) fn missed_resize(&self, running: &Workload) -> Option<LedgerOutput> {
        let spec = self.entries.of_copy(&running.replica, running.token)?.spec.as_ref()?;
        let is_missed = spec.admission().allows_trimming() && spec.resources != running.spec.resources;
        is_missed.then(|| LedgerOutput::Resize(Workload { spec: spec.clone(), ..running.clone() }))
    }

    /// Returns the resources that would be free if each copy kept its request.
    #[must_use]
    pub fn free_by_requests(&self) -> Resources {
        let free = self.free();
        let occupying = self.entries().map(|(_, entry)| entry).filter(|entry| entry.is_occupying());
        let trimmed = occupying.filter_map(|entry| {
            let spec = entry.spec.as_ref().filter(|spec| spec.is_trimmed())?;
            Some(Use::of(&spec.requested()).beyond(Use::of(&spec.resources)))
        });
        trimmed.fold(Use::of(&free), Use::beyond).within(&free)
    }

    /// Sends the facts soon, whether or not they have changed: promises travel only with them.
    fn report_promises(&mut self, now: BootTime) {
        self.facts_acked = None;
        self.facts_in_flight = None;
        self.rest.note_news();
        self.report_freed_room(now);
    }

    /// Returns the fields of a lease request that lists `held`, and has the node's facts.
    pub(super) fn promise_fields(&self, held: &[HeldBrief]) -> Extensions {
        let promise_of = |(position, brief): (u32, &HeldBrief)| {
            let spec = self.entries.of_copy(&brief.replica, brief.token)?.spec.as_ref()?;
            let outgrown =
                self.trimming.outgrown.get(&brief.replica).filter(|(token, _)| *token == brief.token);
            spec.admission().allows_trimming().then(|| CopyPromise {
                position,
                promised: Use::of(&spec.resources).into(),
                needs: outgrown.map(|(_, needs)| (*needs).into()),
            })
        };
        let copies = (0..).zip(held).filter_map(promise_of).collect();
        let promises = Promises { may_trim: self.trimming.may_trim, copies };
        if promises == Promises::default() { Extensions::NONE } else { Extensions::of(&promises) }
    }
}
