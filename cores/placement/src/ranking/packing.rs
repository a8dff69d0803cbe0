//! Packing under `Greenness`: where power is known, work fills the efficient nodes, and leaves the others empty so
//! that they can be switched off. The constants come from `codeco-bench energy`.

use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;

use super::advice::total_without_advice;
use super::score::{Candidate, Part, Site};

pub(super) const NAME: &str = "idle";
/// Weight of `load`, which only breaks ties. More would keep nodes awake for the top fifth of the others.
const LOAD_WEIGHT: f64 = 0.002;
const IDLE_WEIGHT: f64 = 6.0;
/// Share of its CPU from which a node no longer counts as one that could be emptied.
const NEARLY_EMPTY: f64 = 0.25;

/// Returns the weight of `load`, `room` or `balance`, which spread work. `usual` is the profile's.
pub(crate) fn load_weight(profile: Profile, knows_power: bool, usual: f64) -> f64 {
    if profile == Profile::Greenness && knows_power { LOAD_WEIGHT } else { usual }
}

/// Returns the bid of a cluster whose best node is `best`. It leaves out:
/// - `advice`, because other clusters bid without forecasts, or with another model's; and
/// - `energy` and `idle` if the cluster packs. They are relative to its other nodes, while the home compares watts.
#[must_use]
pub fn bid_of(best: &Candidate) -> f64 {
    let packs = best.parts.iter().any(|part| part.name == NAME);
    let of_power = best.parts.iter().filter(|part| packs && [NAME, "energy"].contains(&part.name));
    of_power.fold(total_without_advice(best), |bid, part| (bid - part.contribution).max(0.0))
}

/// Adds the part `idle`: the replica's share of a node's idle power, the more the emptier the node is. `typical` is
/// the power of an average replica, in watts. `candidates` must still be in the order of `sites`.
pub(super) fn add(candidates: &mut [Candidate], sites: &[Site], wanted: &Resources, typical: f64) {
    let raw_of = |site: &Site| {
        let capacity = site.capacity.cpu.as_f64().max(1.0);
        let emptiness = (1.0 - (1.0 - site.free.cpu.as_f64() / capacity) / NEARLY_EMPTY).clamp(0.0, 1.0);
        Some(site.power?.0.as_f64() / 1e3 * wanted.cpu.as_f64() / capacity * emptiness)
    };
    let mut feasible: Vec<_> =
        candidates.iter_mut().zip(sites).filter(|(candidate, _)| candidate.filter_reason.is_none()).collect();
    let worst = feasible.iter().filter_map(|(_, site)| raw_of(site)).fold(0.0, f64::max);
    for (candidate, site) in &mut feasible {
        let note = site.power.is_none().then_some("unknown: the worst known value is assumed");
        let raw = raw_of(site).unwrap_or(worst);
        let (normalized, weight) = (raw / typical, IDLE_WEIGHT);
        candidate.total += normalized * weight;
        candidate.parts.push(Part {
            name: NAME,
            raw,
            unit: "W",
            normalized,
            weight,
            contribution: normalized * weight,
            note,
        });
    }
}
