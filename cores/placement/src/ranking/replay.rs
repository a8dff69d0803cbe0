//! Scores the candidates of a recorded decision again, under other assumptions.

use codeco_protocol::api::{self, Candidate, ScorePart};
use codeco_protocol::messages::Profile;

use super::score::{APART_WEIGHT, PARTS, weights};
use super::{advice, carbon, packing, usage};
use crate::spec::profile_on_wire;

/// Gives the recorded parts the weights of `profile`. The part `idle` exists only in decisions under `Greenness`,
/// and a cluster's bid keeps its value, although its lead might name another node.
pub fn apply_profile(candidates: &mut [Candidate], profile: api::Profile) {
    let profile = profile_on_wire(profile);
    let mut parts = candidates.iter().flat_map(|candidate| &candidate.parts);
    let knows_power = parts.any(|part| part.name == "energy" && part.raw > 0.0);
    let of_profile = |name: &str| Some(weights(profile)[PARTS.iter().position(|(known, _)| *known == name)?]);
    let weight_of = |part: &ScorePart| match part.name.as_str() {
        "load" | "room" => Some(packing::load_weight(profile, knows_power, of_profile("load")?)),
        "balance" => Some(packing::load_weight(profile, knows_power, of_profile("balance")?)),
        "spread" if part.weight >= APART_WEIGHT => None,
        carbon::NAME | packing::NAME if profile != Profile::Greenness => Some(0.0),
        carbon::NAME => Some(carbon::WEIGHT),
        advice::PART | usage::PART => Some(advice::weight(profile)),
        name => of_profile(name),
    };
    for part in candidates.iter_mut().flat_map(|candidate| &mut candidate.parts) {
        part.weight = weight_of(part).unwrap_or(part.weight);
    }
    add_up(candidates);
}

/// Divides each part by its mean over these clusters, as their home would if it knew no others.
pub fn normalize_clusters(candidates: &mut [Candidate]) {
    let recorded: Vec<ScorePart> = candidates.iter().flat_map(|candidate| candidate.parts.clone()).collect();
    for part in candidates.iter_mut().flat_map(|candidate| &mut candidate.parts) {
        let values = recorded.iter().filter(|other| other.name == part.name);
        let (sum, count) = values.fold((0.0, 0.0), |(sum, count), other| (sum + other.raw, count + 1.0));
        let mean: f64 = sum / count;
        let typical = if part.name == "bid" { mean.max(1.0) } else { mean };
        part.normalized = if typical > 0.0 { part.raw / typical } else { 0.0 };
    }
    add_up(candidates);
}

/// Renews contributions and totals, and sorts the best first.
fn add_up(candidates: &mut [Candidate]) {
    for candidate in candidates.iter_mut().filter(|candidate| candidate.total.is_some()) {
        for part in &mut candidate.parts {
            part.contribution = part.normalized * part.weight;
        }
        candidate.total = Some(candidate.parts.iter().map(|part| part.contribution).sum());
    }
    let total = |candidate: &Candidate| candidate.total.unwrap_or(f64::INFINITY);
    candidates.sort_by(|a, b| total(a).total_cmp(&total(b)).then_with(|| a.name.cmp(&b.name)));
}
