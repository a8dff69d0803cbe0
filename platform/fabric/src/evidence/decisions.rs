//! Human-readable views of placement decisions.
//!
//! A decision ranks candidates, which are clusters or nodes. Filters exclude some; the others are feasible,
//! and get a score that is a weighted sum of parts.

use std::collections::BTreeMap;

use codeco_placement::ranking::decision::{Absence, Decision, Level};
use codeco_placement::ranking::{carbon, score};
use codeco_protocol::api;
use codeco_protocol::api::{
    Bid, BidAnswer, Candidate, CandidateCounts, DecisionLevel, DecisionView, FilterCount, InputAge,
    ScorePart, Standing,
};
use codeco_protocol::ids::DecisionId;
use codeco_protocol::messages::{FilterReason, Profile};
use codeco_protocol::units::WallTime;

use super::words;
use crate::clock::{boot_now, wall_now};

/// Name and version of the placement policy; changes whenever the decision logic does.
pub const POLICY: &str = "weighted-parts/3";

/// Converts a decision to its API view.
#[must_use]
pub fn decision_view(decision: &Decision) -> DecisionView {
    let ranking = &decision.ranking;
    let feasible: Vec<&score::Candidate> =
        ranking.candidates.iter().filter(|candidate| candidate.filter_reason.is_none()).collect();
    // The runner-up is the best feasible candidate besides the chosen one; there is none if nothing was
    // chosen.
    let others = decision.chosen.iter().flat_map(|chosen| feasible.iter().filter(move |c| c.name != *chosen));
    let runner_up = others.map(|candidate| candidate.name.clone()).next();
    let chosen = feasible.iter().find(|candidate| Some(&candidate.name) == decision.chosen.as_ref());
    let is_green = chosen.is_some() && decision.profile == Profile::Greenness;
    let at = wall_now();
    let counts = counts(decision, feasible.len());
    let mut view = DecisionView {
        id: DecisionId::random(),
        trace: None,
        at,
        level: match decision.level {
            Level::Cluster => DecisionLevel::Cluster,
            Level::Node => DecisionLevel::Node,
        },
        app: decision.app.clone(),
        namespace: decision.namespace.clone(),
        service: decision.replica.service.clone(),
        index: decision.replica.index,
        action: if decision.chosen.is_some() { "place".into() } else { "wait".into() },
        chosen: decision.chosen.clone(),
        reason: String::new(),
        runner_up,
        policy: POLICY.into(),
        profile: profile_of(decision.profile),
        token: decision.token.map(|token| token.to_string()),
        model: decision.model.clone(),
        inputs: ranking
            .candidates
            .iter()
            .map(|candidate| InputAge {
                name: format!("facts of {}", candidate.name),
                age_ms: match candidate.age.0 {
                    // An unknown age stays `u64::MAX`.
                    u64::MAX => u64::MAX,
                    micros => micros / 1_000,
                },
            })
            .collect(),
        intents: decision.intents.clone(),
        usage: decision.usage.clone(),
        footprint: chosen.and_then(|candidate| carbon::footprint(candidate)),
        footprint_of_latency: is_green
            .then(|| carbon::footprint(carbon::choice_of_latency(ranking)?))
            .flatten(),
        filters: filters(&ranking.candidates),
        candidates: (0..ranking.candidates.len())
            .map(|position| candidate_view(decision, position))
            .collect(),
        member: None,
        counts: Some(counts),
        left_out: 0,
        private: false,
        asked_at: decision
            .round
            .as_ref()
            .map(|round| WallTime(at.0.saturating_sub(boot_now().since(round.began).0 / 1_000))),
        committed_at: None,
        ready_at: None,
    };
    view.reason = reason(decision, &view);
    view
}

fn counts(decision: &Decision, fit: usize) -> CandidateCounts {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let known = count(decision.ranking.candidates.len());
    let of_nodes = CandidateCounts { known, allowed: known, asked: known, fit: count(fit) };
    decision.round.as_ref().map_or(of_nodes, |round| round.counts)
}

fn candidate_view(decision: &Decision, position: usize) -> Candidate {
    let candidate = &decision.ranking.candidates[position];
    let offered = decision.round.as_ref().and_then(|round| round.offered.get(&position));
    // Only clusters bid, so the part `bid` is hidden in a choice of nodes.
    let parts: Vec<ScorePart> = candidate
        .parts
        .iter()
        .filter(|part| decision.level == Level::Cluster || part.name != "bid")
        .map(|part| ScorePart {
            name: part.name.into(),
            raw: part.raw,
            unit: part.unit.into(),
            normalized: part.normalized,
            weight: part.weight,
            contribution: part.contribution,
            note: match offered.filter(|_| part.name == "bid") {
                Some(node) => format!("offers {node}"),
                None => part.note.unwrap_or_default().into(),
            },
            label: None,
            text: None,
        })
        .collect();
    let first = candidate.filter_reason.as_ref();
    let absence = decision.round.as_ref().and_then(|round| round.absences.get(&position).copied());
    let further = decision.failed_filters.get(&position);
    Candidate {
        name: candidate.name.clone(),
        total: first.is_none().then_some(candidate.total),
        parts,
        filtered_by: first.map(ToString::to_string),
        bid: (decision.level == Level::Cluster).then(|| bid_of(candidate, absence)).flatten(),
        failed_filters: further.map_or_default(|all| filter_texts(first.into_iter().chain(all))),
        standing: first.map(|first| match absence {
            Some(Absence::NotAsked) => Standing::NotAsked,
            Some(Absence::Unreachable | Absence::Late) => Standing::Silent,
            None => standing_after(first),
        }),
        figures: candidate.figures,
    }
}

/// Returns the standing of a candidate whose first failed filter is `reason`.
#[must_use]
pub fn standing_after(reason: &FilterReason) -> Standing {
    match reason {
        FilterReason::Silent(_) | FilterReason::NotReported => Standing::Silent,
        _ => Standing::Refused,
    }
}

/// Puts filter reasons into words, each once. A replica with many partners may fail as many, so the rest is counted.
#[must_use]
pub fn filter_texts<'a>(reasons: impl Iterator<Item = &'a FilterReason>) -> Vec<String> {
    const TEXTS_MAX: usize = 12;
    let mut texts = Vec::new();
    let mut more = 0;
    for reason in reasons {
        if texts.len() == TEXTS_MAX {
            more += 1;
            continue;
        }
        let text = reason.to_string();
        if !texts.contains(&text) {
            texts.push(text);
        }
    }
    texts.extend((more > 0).then(|| format!("and {more} more")));
    texts
}

/// Returns a cluster's bid, or `None` if it was not asked, or its lead is unreachable.
fn bid_of(candidate: &score::Candidate, absence: Option<Absence>) -> Option<Bid> {
    let without_score = |answer| Some(Bid { answer, age_ms: None, total: None });
    match (absence, &candidate.filter_reason) {
        (Some(Absence::Late), _) => without_score(BidAnswer::Silent),
        (Some(Absence::NotAsked | Absence::Unreachable), _) => None,
        (None, Some(_)) => without_score(BidAnswer::No),
        (None, None) => {
            let total = candidate.parts.iter().find(|part| part.name == "bid").map(|part| part.raw);
            Some(Bid { answer: BidAnswer::Yes, age_ms: None, total })
        }
    }
}

/// Groups the excluded candidates by filter reason.
fn filters(candidates: &[score::Candidate]) -> Vec<FilterCount> {
    let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for candidate in candidates {
        if let Some(filter_reason) = &candidate.filter_reason {
            by_reason.entry(filter_reason.to_string()).or_default().push(candidate.name.clone());
        }
    }
    by_reason
        .into_iter()
        .map(|(reason, candidates)| FilterCount {
            reason,
            count: u32::try_from(candidates.len()).unwrap_or(u32::MAX),
            candidates,
        })
        .collect()
}

/// Describes the cause of the decision and, in one clause, why the chosen candidate won. A verb parts the two, or
/// `node lost: node-1` would name the wrong node.
fn reason(decision: &Decision, view: &DecisionView) -> String {
    let cause = &decision.cause;
    match (&view.chosen, &view.runner_up) {
        (None, _) if view.filters.is_empty() => format!("{cause}: {}", words::refusals(view)),
        (None, _) => format!("{cause}: ruled out {}", words::refusals(view)),
        (Some(winner), None) => format!("{cause}: chose {winner}, the only candidate left"),
        (Some(winner), Some(_)) => format!("{cause}: chose {winner}, {}", words::grounds(view)),
    }
}

/// Converts a wire profile to its API form.
#[must_use]
pub fn profile_of(profile: Profile) -> api::Profile {
    match profile {
        Profile::Greenness => api::Profile::Greenness,
        Profile::Resilience => api::Profile::Resilience,
        Profile::Latency => api::Profile::Latency,
        Profile::Cost => api::Profile::Cost,
        Profile::Balanced => api::Profile::Balanced,
    }
}
