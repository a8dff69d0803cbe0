//! I1, I4 and I7: no node or link is overbooked, and every reservation ends. These need no history.

use codeco_placement::lead::Lead;
use codeco_placement::ledger::Ledger;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::Use;

use crate::engine::invariant::{Invariant, Violation, check};

/// Checks after a ledger's step that its promises did not grow beyond `before`, or else still fit. Old
/// promises may stop fitting when foreign use grows. CPU and memory count apart, because a resize changes either.
pub(crate) fn check_promises(
    ledger: &Ledger,
    before: &Resources,
    capacity: &Resources,
    foreign: &Resources,
) -> Result<(), Violation> {
    let after = ledger.allocated();
    let available = capacity.minus(foreign);
    let limit = Use::of(before).max_each(Use::of(&available)).within(&available);
    check(after.fits_in(before) || after.fits_in(&limit), Invariant::Promises, || {
        format!("promised {before}, then {after}, of {capacity} less {foreign}; {ledger:?}")
    })
}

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

/// Checks after a lead's step that the reservations on links and on the uplink fit.
pub(crate) fn check_links(lead: &Lead) -> Result<(), Violation> {
    // Without a channel there is nothing to add up.
    if lead.mandates().all(|(_, mandate)| mandate.context.channels.is_empty()) {
        return Ok(());
    }
    let overbooked = lead.overbooked_links();
    check(overbooked.is_empty(), Invariant::Links, || overbooked.join("; "))
}
