//! I7: the reservations of guaranteed-bandwidth (`ASSURED`) channels never exceed the capacity of a link or
//! shared medium.

use codeco_placement::lead::Lead;

use crate::engine::invariant::{Invariant, Violation, check};

/// Checks after a lead's step that the reservations on links and on the uplink fit.
pub(crate) fn check_links(lead: &Lead) -> Result<(), Violation> {
    // Without a channel there is nothing to add up.
    if lead.mandates().all(|(_, mandate)| mandate.context.channels.is_empty()) {
        return Ok(());
    }
    let overbooked = lead.overbooked_links();
    check(overbooked.is_empty(), Invariant::Links, || overbooked.join("; "))
}
