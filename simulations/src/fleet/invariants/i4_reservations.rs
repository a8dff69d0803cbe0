//! I4: every reservation ends in commit, release or expiry.

use codeco_placement::ledger::Ledger;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::units::{BootTime, Micros};

use crate::engine::invariant::{Invariant, Violation, check};

/// Time by which the tick that removes an expired reservation may be late.
const TICK_SLACK: Micros = Micros::from_millis(100);

/// Checks after a ledger's step that no expired reservation remains.
pub(crate) fn check_reservations(ledger: &Ledger, now: BootTime) -> Result<(), Violation> {
    for (replica, entry) in ledger.entries() {
        let overdue =
            matches!(entry.slot.held, Some((_, HeldPhase::Reserved))) && entry.expires + TICK_SLACK < now;
        check(!overdue, Invariant::Reservations, || format!("{replica}: {entry:?} at {now:?}"))?;
    }
    Ok(())
}
