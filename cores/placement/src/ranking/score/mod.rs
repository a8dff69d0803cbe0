//! Scores of candidates: filters first, then a weighted sum of normalised parts. Lower is better.
//!
//! Each part is divided by a typical value, so that parts with different units can be added. For clusters
//! ([`rank`]) that is the mean over the candidates that passed the filters. For nodes ([`rank_nodes`]) it is
//! the contribution of an average replica of the cluster. A node's total then equals the increase in the
//! *objective*, the cost that rebalancing minimises ([`score_scale`](crate::ranking::score_scale)).
//!
//! An unknown input never counts as zero: it takes the worst value known among the candidates, and the part
//! has a note saying so.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::api::PlaceFigures;
use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::{FilterReason, Profile};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Micros, MilliWatts};

use crate::ranking::advice::Outlook;
use crate::ranking::delay::Delay;
use crate::ranking::feasibility::shortages;
pub use crate::ranking::packing::bid_of;
pub use crate::ranking::score_scale::SAFETY_SHARE;
use crate::ranking::score_scale::{ScoreScale, delay_in_limits};
use crate::ranking::usage::{self, SiteUsage};
use crate::ranking::{advice, carbon, packing};

/// The delay limit assumed in the score for a channel that states none.
pub const DELAY_REFERENCE: Micros = Micros::from_millis(100);

/// A node or cluster where a replica could be placed.
#[derive(Debug, Clone, PartialEq)]
pub struct Site {
    /// Name, for display and for breaking ties.
    pub name: String,
    /// The node, or the lead of the cluster.
    pub id: NodeId,
    /// Total resources.
    pub capacity: Resources,
    /// Free resources.
    pub free: Resources,
    /// Labels; at least those that the selector refers to.
    pub labels: BTreeMap<String, String>,
    /// Power when idle and at full load.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// Number of copies of the same service already there.
    pub copies: u32,
    /// The placed other ends of the replica's channels.
    pub partners: Vec<Partner>,
    /// The cluster's bid, which is added as a part of the score.
    pub bid: Option<f64>,
    /// Age of this information.
    pub age: Micros,
    /// A filter reason found before scoring, which rules the site out.
    pub ruled_out: Option<FilterReason>,
    /// The load forecast for the site.
    pub outlook: Outlook,
    /// The inputs from learned use.
    pub usage: SiteUsage,
    /// The replica's expected power there, if known; a cluster reports it for the node it would choose.
    pub expected_power: Option<MilliWatts>,
    /// The replica's hourly cost there, if known, in thousandths of the operator's currency unit.
    pub cost: Option<u64>,
    /// The carbon intensity of a cluster's electricity now, in g/kWh.
    pub carbon: Option<u16>,
}

impl Site {
    /// Returns the sum of the one-way delays to the replica's channel partners, each as a share of its limit.
    /// Delay above a limit weighs more.
    pub(crate) fn distance(&self) -> Option<f64> {
        let delay_of = |partner: &Partner| Some(delay_in_limits(partner.delay?.one_way, partner.limit));
        self.partners.iter().try_fold(0.0, |sum, partner| Some(sum + delay_of(partner)?))
    }

    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn price(&self) -> Option<f64> {
        self.cost.map(|cost| cost as f64)
    }
}

/// The placed other end of a channel, seen from a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partner {
    /// One-way delay to the partner; `None` is unknown.
    pub delay: Option<Delay>,
    /// The channel's delay limit.
    pub limit: Option<Micros>,
    /// True if the limit is a hard constraint. A best-effort channel's limit only affects the score.
    pub assured: bool,
    /// The channel.
    pub channel: Arc<str>,
    /// Name and location of the partner, for messages.
    pub other: Arc<str>,
}

impl Partner {
    /// Returns a filter reason if the delay is unknown or above a hard limit.
    pub(crate) fn delay_filter(&self) -> Option<FilterReason> {
        let limit = self.limit.filter(|_| self.assured)?;
        self.delay.is_none_or(|delay| delay.one_way > limit).then(|| FilterReason::Delay {
            channel: self.channel.to_string(),
            other: self.other.to_string(),
            delay: self.delay.map(|delay| delay.one_way),
            max: limit,
        })
    }
}

/// The weights of a score's parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScoreWeights {
    /// The profile that determines the weights.
    pub profile: Profile,
    /// True if copies are to be kept apart: the `spread` part then weighs [`APART_WEIGHT`] instead of the
    /// profile's weight.
    pub apart: bool,
}

impl From<Profile> for ScoreWeights {
    fn from(profile: Profile) -> Self {
        Self { profile, apart: false }
    }
}

impl ScoreWeights {
    /// Weights of [`PARTS`], in that order.
    pub(crate) fn weights(self) -> [f64; PART_COUNT] {
        let mut weights = weights(self.profile);
        if self.apart {
            // Index 2 is `spread`.
            weights[2] = weights[2].max(APART_WEIGHT);
        }
        weights
    }
}

/// One part of a score.
#[derive(Debug, Clone, PartialEq)]
pub struct Part {
    /// Name.
    pub name: &'static str,
    /// Value in its own unit.
    pub raw: f64,
    /// The unit.
    pub unit: &'static str,
    /// The value divided by the typical one.
    pub normalized: f64,
    /// Weight of the profile.
    pub weight: f64,
    /// Contribution to the total.
    pub contribution: f64,
    /// The assumption made for an unknown or estimated input.
    pub note: Option<&'static str>,
}

/// One candidate, scored or filtered.
#[derive(Debug, Clone, PartialEq)]
pub struct Candidate {
    /// Name.
    pub name: String,
    /// The node, or the lead of the cluster.
    pub id: NodeId,
    /// The reason why the candidate was filtered out.
    pub filter_reason: Option<FilterReason>,
    /// Parts; they add up to the total.
    pub parts: Vec<Part>,
    /// Total; lower is better.
    pub total: f64,
    /// Age of the information used.
    pub age: Micros,
    /// Its state with the replica, if it passed the filters. Only explanations read it.
    pub figures: Option<PlaceFigures>,
}

/// All candidates, best first, the filtered ones last.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Ranking {
    /// Candidates.
    pub candidates: Vec<Candidate>,
}

impl Ranking {
    /// Returns the winner, if any candidate passed the filters.
    #[must_use]
    pub fn best(&self) -> Option<&Candidate> {
        self.candidates.first().filter(|c| c.filter_reason.is_none())
    }

    /// Rules out the candidates that are not preferred, provided that a preferred one has passed the filters.
    pub(crate) fn prefer(&mut self, is_preferred: impl Fn(&Candidate) -> bool, reason: &FilterReason) {
        let has_passed = |candidate: &Candidate| candidate.filter_reason.is_none();
        if !self.candidates.iter().any(|candidate| has_passed(candidate) && is_preferred(candidate)) {
            return;
        }
        for candidate in self.candidates.iter_mut().filter(|it| has_passed(it) && !is_preferred(it)) {
            candidate.filter_reason = Some(reason.clone());
            candidate.parts.clear();
            candidate.figures = None;
            candidate.total = 0.0;
        }
        self.candidates.sort_by_key(|candidate| !has_passed(candidate));
    }

    /// Returns the filter reasons with their counts, for use in a message.
    #[must_use]
    pub fn reasons(&self) -> String {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for reason in self.candidates.iter().filter_map(|candidate| candidate.filter_reason.as_ref()) {
            *counts.entry(reason.to_string()).or_default() += 1;
        }
        if counts.is_empty() {
            return "there is no candidate".into();
        }
        counts.iter().map(|(reason, n)| format!("{n}× {reason}")).collect::<Vec<_>>().join("; ")
    }
}

/// Weight of the `spread` part if `appFailureTolerance` asks for copies to be kept apart; it exceeds the sum
/// of any profile's other weights. It is a weight rather than a filter because two copies on one node are
/// better than one running and one pending. `spec.placement.spread` is the filter.
pub const APART_WEIGHT: f64 = 10.0;

/// Number of parts.
pub(crate) const PART_COUNT: usize = PARTS.len();
/// Names and units of the parts of a cluster's score. The unit `limits` means multiples of a channel's delay
/// limit.
pub(crate) const PARTS: [(&str, &str); 7] = [
    ("load", "share"),
    ("balance", "share"),
    ("spread", "copies"),
    ("channel delay", "limits"),
    ("energy", "W"),
    ("bid", "score"),
    ("cost", "per 1000 h"),
];

/// Names and units of the parts of a node's score. All but `room` are terms of the cluster's objective.
/// `room` corrects `load` for the variation expected while the replica runs. Load costs more above certain
/// thresholds, so `room` is negative for a node just above one, and positive for a node just below.
const NODE_PARTS: [(&str, &str); PART_COUNT] = {
    let mut parts = PARTS;
    // The same as `PARTS`, except that `load` is in cores and `room` replaces `balance`.
    (parts[0].1, parts[1]) = ("cores", ("room", "cores"));
    parts
};

/// Weights of [`PARTS`], in that order: load, balance, spread, channel delay, energy, bid, cost.
pub(crate) fn weights(profile: Profile) -> [f64; PART_COUNT] {
    match profile {
        Profile::Balanced => [1.0, 0.5, 1.0, 1.0, 0.5, 1.0, 0.25],
        Profile::Greenness => [0.5, 0.25, 0.5, 0.5, 3.0, 1.0, 0.25],
        Profile::Resilience => [1.0, 0.5, 3.0, 0.5, 0.25, 1.0, 0.25],
        Profile::Latency => [0.5, 0.25, 0.5, 3.0, 0.25, 1.0, 0.25],
        Profile::Cost => [0.25, 1.0, 0.25, 0.5, 0.5, 1.0, 3.0],
    }
}

/// Filters and scores clusters for one replica. Also used for nodes if no typical values are known.
#[must_use]
pub fn rank(
    sites: &[Site],
    wanted: &Resources,
    selector: &[(String, String)],
    score_weights: impl Into<ScoreWeights>,
) -> Ranking {
    rank_by(sites, Wanted::Same(wanted), selector, score_weights.into(), None)
}

/// Filters and scores clusters for a replica that has the requests `wanted[i]` in `sites[i]`.
#[must_use]
pub fn rank_clusters(sites: &[Site], wanted: &[&Resources], score_weights: ScoreWeights) -> Ranking {
    rank_by(sites, Wanted::BySite(wanted), &[], score_weights, None)
}

/// Filters and scores a cluster's nodes for one replica, normalised by the cluster's typical values.
#[must_use]
pub fn rank_nodes(
    sites: &[Site],
    wanted: &Resources,
    selector: &[(String, String)],
    score_weights: impl Into<ScoreWeights>,
    scale: &ScoreScale,
) -> Ranking {
    rank_by(sites, Wanted::Same(wanted), selector, score_weights.into(), Some(scale))
}

/// The requests of a replica.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    Same(&'a Resources),
    BySite(&'a [&'a Resources]),
}

impl<'a> Wanted<'a> {
    fn at(self, position: usize) -> &'a Resources {
        match self {
            Self::Same(wanted) => wanted,
            Self::BySite(wanted) => wanted[position],
        }
    }
}

fn rank_by(
    sites: &[Site],
    wanted: Wanted<'_>,
    selector: &[(String, String)],
    score_weights: ScoreWeights,
    scale: Option<&ScoreScale>,
) -> Ranking {
    let mut weights = score_weights.weights();
    // Index 4 is `energy`; its typical value is zero if no node knows its power.
    let typical_power = scale.map(|scale| scale.parts[4]).filter(|watts| *watts > 0.0);
    let knows_power = match scale {
        Some(_) => typical_power.is_some(),
        None => sites.iter().any(|site| site.expected_power.is_some()),
    };
    // Among nodes, index 1 is `room`. That is future load, so it has the weight of `load` (index 0).
    let spreading = [weights[0], if scale.is_some() { weights[0] } else { weights[1] }];
    [weights[0], weights[1]] =
        spreading.map(|usual| packing::load_weight(score_weights.profile, knows_power, usual));
    let raw_values_of = |site: &Site, wanted: &Resources| {
        scale.map_or_else(|| raw_parts(site, wanted), |scale| scale.raw_values(site, wanted))
    };
    let mut candidates: Vec<Candidate> = Vec::with_capacity(sites.len());
    let mut raw_values: Vec<[Option<f64>; PART_COUNT]> = Vec::with_capacity(sites.len());
    for (position, site) in sites.iter().enumerate() {
        let wanted = wanted.at(position);
        let reason = filter(site, wanted, selector);
        raw_values.push(if reason.is_none() { raw_values_of(site, wanted) } else { [None; PART_COUNT] });
        candidates.push(Candidate {
            name: site.name.clone(),
            id: site.id,
            parts: Vec::with_capacity(if reason.is_none() { PART_COUNT } else { 0 }),
            figures: reason.is_none().then(|| site.figures(wanted)),
            filter_reason: reason,
            total: 0.0,
            age: site.age,
        });
    }
    #[allow(clippy::cast_precision_loss)]
    let partner_counts: Vec<f64> = sites.iter().map(|site| site.partners.len() as f64).collect();
    score(&mut candidates, &raw_values, &partner_counts, &weights, scale);
    note_estimates(&mut candidates, sites);
    carbon::add(&mut candidates, sites, score_weights.profile);
    // The remaining parts rest on what only nodes know: their power, their weeks and their forecasts.
    if let Wanted::Same(wanted) = wanted {
        if let Some(typical) = typical_power.filter(|_| score_weights.profile == Profile::Greenness) {
            packing::add(&mut candidates, sites, wanted, typical);
        }
        usage::add(&mut candidates, sites, wanted, score_weights.profile);
        advice::add(&mut candidates, sites, wanted, score_weights.profile);
    }
    candidates.sort_by(|a, b| {
        (a.filter_reason.is_some(), a.total, &a.name)
            .partial_cmp(&(b.filter_reason.is_some(), b.total, &b.name))
            .unwrap_or(std::cmp::Ordering::Equal)
    });
    Ranking { candidates }
}

/// Adds a note to parts whose delay is estimated. `candidates` must still be in the order of `sites`.
fn note_estimates(candidates: &mut [Candidate], sites: &[Site]) {
    for (candidate, site) in candidates.iter_mut().zip(sites) {
        let estimated =
            site.partners.iter().any(|partner| partner.delay.is_some_and(|delay| delay.estimated));
        let parts = candidate.parts.iter_mut().filter(|part| part.name == "channel delay" && estimated);
        for part in parts.filter(|part| part.note.is_none()) {
            part.note = Some("estimated by network coordinates, not measured");
        }
    }
}

/// Returns the first reason that rules out a site: its `ruled_out`, a missing label, a shortage, or a delay
/// that is unknown or above a hard limit.
fn filter(site: &Site, wanted: &Resources, selector: &[(String, String)]) -> Option<FilterReason> {
    if let Some(reason) = &site.ruled_out {
        return Some(reason.clone());
    }
    for (key, value) in selector {
        if site.labels.get(key) != Some(value) {
            return Some(FilterReason::Label { key: key.clone(), value: value.clone() });
        }
    }
    let promise = site.usage.promise.map(|promise| promise.within(wanted));
    let short = shortages(promise.as_ref().unwrap_or(wanted), &site.free);
    if !short.is_empty() {
        return Some(FilterReason::Insufficient(short));
    }
    site.partners.iter().find_map(Partner::delay_filter)
}

/// Returns the value of each of `PARTS` in its own unit, or `None` where an input is unknown.
fn raw_parts(site: &Site, wanted: &Resources) -> [Option<f64>; PART_COUNT] {
    let share = |used: f64, total: f64| if total > 0.0 { used / total } else { 1.0 };
    let share_after = |total: f64, free: f64, add: f64| share(total - free + add, total);
    let cpu = share_after(site.capacity.cpu.as_f64(), site.free.cpu.as_f64(), wanted.cpu.as_f64());
    let memory =
        share_after(site.capacity.memory.as_f64(), site.free.memory.as_f64(), wanted.memory.as_f64());
    let fuller = cpu.max(memory);
    // Load above the safe share of the capacity counts five times in all.
    let load = fuller + 4.0 * (fuller - SAFETY_SHARE).max(0.0);
    let energy = site.power.map(|(idle, full)| {
        let dynamic =
            full.saturating_sub(idle).as_f64() * share(wanted.cpu.as_f64(), site.capacity.cpu.as_f64());
        let wake_up_power = if site.free == site.capacity { idle.as_f64() } else { 0.0 };
        (dynamic + wake_up_power) / 1_000.0
    });
    // For a cluster, use the power reported in its bid.
    let energy = energy.or_else(|| site.expected_power.map(|draws| draws.as_f64() / 1_000.0));
    [
        Some(load),
        Some((cpu - memory).abs()),
        Some(f64::from(site.copies)),
        site.distance(),
        energy,
        Some(site.bid.unwrap_or(0.0)),
        site.price(),
    ]
}

/// Adds every part to each candidate that passed the filters.
fn score(
    candidates: &mut [Candidate],
    raw_values: &[[Option<f64>; PART_COUNT]],
    partner_counts: &[f64],
    weights: &[f64; PART_COUNT],
    scale: Option<&ScoreScale>,
) {
    let parts = if scale.is_some() { NODE_PARTS } else { PARTS };
    for (part, ((name, unit), weight)) in parts.into_iter().zip(weights).enumerate() {
        let known: Vec<f64> = raw_values.iter().filter_map(|raw| raw[part]).collect();
        let worst = known.iter().copied().fold(0.0, f64::max);
        // Delays are in multiples of their limit, so an unknown delay counts as at least 1 for each partner.
        let assumed = |candidate: usize| {
            if name == "channel delay" { worst.max(partner_counts[candidate]) } else { worst }
        };
        let mut feasible = 0.0;
        let mut sum = 0.0;
        for (index, (candidate, raw)) in candidates.iter().zip(raw_values).enumerate() {
            if candidate.filter_reason.is_none() {
                feasible += 1.0;
                sum += raw[part].unwrap_or_else(|| assumed(index));
            }
        }
        let mean = if feasible > 0.0 { sum / feasible } else { 0.0 };
        let typical = match scale {
            Some(scale) => scale.parts[part],
            // Bids are already scores: do not magnify slight differences between small ones.
            None if name == "bid" => mean.max(1.0),
            None => mean,
        };
        for (index, (candidate, raw)) in candidates.iter_mut().zip(raw_values).enumerate() {
            if candidate.filter_reason.is_some() {
                continue;
            }
            let value = raw[part].unwrap_or_else(|| assumed(index));
            let note = match (raw[part], value > 0.0) {
                (Some(_), _) => None,
                (None, true) => Some("unknown: the worst known value, or the limit, is assumed"),
                (None, false) => Some("unknown everywhere: does not count"),
            };
            let normalized = if typical > 0.0 { value / typical } else { 0.0 };
            let contribution = normalized * weight;
            candidate.total += contribution;
            candidate.parts.push(Part {
                name,
                raw: value,
                unit,
                normalized,
                weight: *weight,
                contribution,
                note,
            });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
