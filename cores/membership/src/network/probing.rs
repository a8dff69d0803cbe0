//! Schedules the probes that supplement QUIC's free measurements: frequent on a new link, less frequent while
//! the own coordinate is uncertain, and rare once it is accurate.
//!
//! All intervals are multiples of the pace, the period of the membership's probes, so a low-bandwidth profile
//! probes less here too. One probe, its reply and their acknowledgements take about 220 bytes. Regardless of
//! the number of links, a member with an accurate coordinate sends at most three probes a minute in the
//! profile `lan`, and one in `metered`.

use std::collections::BTreeMap;

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::{CHANGE_MIN, Link, LinkState};

/// Number of initial probes on a new link, one per pace.
const PROBES_FIRST: u32 = 10;
/// The same on a *near* link, whose round trip is so short that no further probe could change a report.
const PROBES_FIRST_NEAR: u32 = 3;
/// Maximum number of probes per update.
const PROBES_PER_UPDATE_MAX: usize = 16;
/// Paces between probes of established links, those past their initial probes, while the own coordinate is
/// uncertain.
const PACES_UNSURE: u64 = 5;
/// Paces between probes of established links once the own coordinate is accurate.
const PACES_SURE: u64 = 20;
/// The same after a probe of a near link. The failure detector's probes notice if it slows down.
const PACES_NEAR: u64 = 60;
/// Budget of probes at the rate of `PACES_UNSURE`; a new link renews it. If so many have not made the
/// coordinate accurate, more will not either.
const PROBES_UNSURE: u32 = 60;
/// A coordinate with at most this relative error counts as accurate.
pub(super) const ERROR_SURE_PERMILLE: u16 = 250;

/// Chooses the links to probe next.
#[derive(Debug, Clone)]
pub(super) struct Prober {
    next_established_probe: BootTime,
    unsure_probes: u32,
}

impl Prober {
    pub(super) fn new(now: BootTime) -> Self {
        Self { next_established_probe: now, unsure_probes: 0 }
    }

    /// Returns the members to probe now, and records the probes.
    pub(super) fn due(
        &mut self,
        now: BootTime,
        pace: Micros,
        error_permille: u16,
        links: &mut BTreeMap<MemberId, Link>,
    ) -> Vec<MemberId> {
        for link in links.values_mut().filter(|link| link.probes() >= PROBES_FIRST_NEAR && is_near(link)) {
            link.count_probes_as(PROBES_FIRST);
        }
        let up = links.iter_mut().filter(|(_, link)| link.state() == LinkState::Up);
        let mut candidates: Vec<(u32, Option<BootTime>, MemberId, &mut Link)> = up
            .map(|(member, link)| (link.probes().min(PROBES_FIRST), link.last_probe(), *member, link))
            .collect();
        // Links with the fewest initial probes come first, then those that have waited longest.
        candidates.sort_by_key(|(probes, last, member, _)| (*probes, *last, *member));
        let mut due = Vec::new();
        for (probes, last, member, link) in candidates {
            if due.len() >= PROBES_PER_UPDATE_MAX {
                break;
            }
            // Each new link has its own timer, and renews the budget of faster probes. Established links
            // share one timer.
            if probes < PROBES_FIRST {
                if last.is_some_and(|last| now.since(last) < pace) {
                    continue;
                }
                self.unsure_probes = 0;
            } else if now < self.next_established_probe {
                break;
            } else {
                let is_unsure = error_permille > ERROR_SURE_PERMILLE
                    && self.unsure_probes < PROBES_UNSURE
                    && !is_near(link);
                self.unsure_probes = if is_unsure { self.unsure_probes + 1 } else { self.unsure_probes };
                let paces = match (is_unsure, is_near(link)) {
                    (true, _) => PACES_UNSURE,
                    (false, false) => PACES_SURE,
                    (false, true) => PACES_NEAR,
                };
                self.next_established_probe = now + Micros(pace.0.saturating_mul(paces));
            }
            link.record_probe(now);
            due.push(member);
        }
        due
    }
}

fn is_near(link: &Link) -> bool {
    link.min_round_trip().is_some_and(|least| least < CHANGE_MIN)
}

/// Returns `true` if the link is up and still needs initial probes.
pub(super) fn is_new(link: &Link) -> bool {
    link.state() == LinkState::Up && link.probes() < PROBES_FIRST
}
