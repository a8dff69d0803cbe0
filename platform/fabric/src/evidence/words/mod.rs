//! Decisions in plain words. Scores decide, but they have no unit, so a sentence quotes the values behind them.

mod causes;
mod readings;
#[cfg(test)]
mod tests;

use codeco_protocol::api::{Candidate, DecisionLevel, DecisionView, FilterCount, ScorePart};

pub use causes::{cause, departure, follows_offer};
use readings::{Reading, advantage_in, label, reading};

/// Gives each part of the scores its `label` and `text`. Records leave them out, since they follow from the rest.
pub fn describe_parts(candidates: &mut [Candidate]) {
    for candidate in candidates {
        for part in &mut candidate.parts {
            part.label = Some(label(&part.name).to_owned());
            part.text = Some(reading(part, candidate.figures.as_ref(), None).to_string());
        }
    }
}

/// Returns the candidate of this name.
#[must_use]
pub fn candidate<'a>(decision: &'a DecisionView, name: &str) -> Option<&'a Candidate> {
    decision.candidates.iter().find(|candidate| candidate.name == name)
}

/// Returns the best candidate besides the chosen one.
#[must_use]
pub fn runner_up(decision: &DecisionView) -> Option<&Candidate> {
    let others = decision.candidates.iter().filter(|it| Some(&it.name) != decision.chosen.as_ref());
    let scored = others.filter_map(|candidate| Some((candidate.total?, candidate)));
    scored.min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, candidate)| candidate)
}

/// Returns the name of a cluster, or that of a node without its cluster.
#[must_use]
pub fn short_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns `cluster` or `node`.
#[must_use]
pub fn noun(level: DecisionLevel) -> &'static str {
    match level {
        DecisionLevel::Cluster => "cluster",
        DecisionLevel::Node => "node",
    }
}

/// Returns the grounds of a decision, to follow the name of the chosen place: `lower load (20 %; node-2: 50 %)`.
#[must_use]
pub fn grounds(decision: &DecisionView) -> String {
    let noun = noun(decision.level);
    let Some(chosen) = &decision.chosen else {
        return match (decision.candidates.is_empty(), runner_up(decision)) {
            (true, _) => format!("there was no {noun}"),
            (false, None) => format!("no {noun} passed the filters"),
            (false, Some(_)) => format!("no {noun} was chosen, though some passed the filters"),
        };
    };
    if decision.private {
        return "its scores are private".to_owned();
    }
    let Some(second) = runner_up(decision) else {
        let others = match &decision.filters[..] {
            [only] if decision.left_out == 0 => format!("; the others: {}", only.reason),
            _ => String::new(),
        };
        return format!("the only {noun} that passed the filters{others}");
    };
    let Some(winner) = candidate(decision, chosen).filter(|winner| winner.total.is_some()) else {
        return "its score is not on record".to_owned();
    };
    if second.total < winner.total {
        let lead = advantage(second, winner, decision.level);
        return format!(
            "chosen together with other replicas; by itself {} has {lead}",
            short_name(&second.name)
        );
    }
    advantage(winner, second, decision.level)
}

/// Returns the grounds of a decision, after the cause of the move if it is about one.
#[must_use]
pub fn cause_and_grounds(decision: &DecisionView) -> String {
    let grounds = grounds(decision);
    match departure(decision) {
        Some(departure) => format!("{departure}; why this {}: {grounds}", noun(decision.level)),
        None => grounds,
    }
}

/// Returns the main advantage of `better` over `worse`.
#[must_use]
pub fn advantage(better: &Candidate, worse: &Candidate, level: DecisionLevel) -> String {
    let other = short_name(&worse.name);
    let place = if level == DecisionLevel::Node { format!("on {other}") } else { format!("in {other}") };
    let differences = differences(better, worse);
    let Some(main) = differences.first() else {
        return format!("the same score as {other}, and the earlier name");
    };
    let offer = (main.part == "bid").then_some("a better node on offer");
    let quoted = differences.iter().find_map(|difference| {
        let (own, theirs) = difference.readings.as_ref()?;
        Some(format!("{} ({own}; {other}: {})", advantage_in(difference.part), theirs.after(own)))
    });
    match (offer, quoted) {
        (None, Some(quoted)) => quoted,
        (Some(offer), Some(quoted)) => format!("{offer}, and {quoted}"),
        (Some(offer), None) => format!("{offer} than {place}"),
        (None, None) => format!("a slightly better score than {other} for {}", label(main.part)),
    }
}

/// Returns the filters of a decision that found no place, each with its first candidates.
#[must_use]
pub fn refusals(decision: &DecisionView) -> String {
    const NAMED_MAX: usize = 3;
    const FILTERS_MAX: usize = 6;
    let describe = |filter: &FilterCount| {
        let names = filter.candidates.iter().take(NAMED_MAX).map(|name| short_name(name));
        let more = filter.candidates.len().saturating_sub(NAMED_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{}{more}: {}", names.collect::<Vec<_>>().join(", "), with_counted_nodes(&filter.reason))
    };
    let mut clauses: Vec<String> = decision.filters.iter().take(FILTERS_MAX).map(describe).collect();
    let more = decision.filters.len() - clauses.len();
    clauses.extend((more > 0).then(|| format!("and {more} more reasons")));
    if clauses.is_empty() { grounds(decision) } else { clauses.join("; ") }
}

/// Rewrites the tally with which a cluster refuses a bid, `2× label gpu=yes is missing`, as
/// `label gpu=yes is missing (2 nodes)`. Leads of every version send that form.
#[must_use]
pub fn with_counted_nodes(refusal: &str) -> String {
    let rewrite = |clause: &str| {
        let (before, reason) = clause.split_once("× ")?;
        let prefix = before.trim_end_matches(|c: char| c.is_ascii_digit());
        let count: u32 = before[prefix.len()..].parse().ok()?;
        Some(format!("{prefix}{reason} ({count} {})", if count == 1 { "node" } else { "nodes" }))
    };
    let clauses = refusal.split("; ").map(|clause| rewrite(clause).unwrap_or_else(|| clause.to_owned()));
    clauses.collect::<Vec<_>>().join("; ")
}

/// Returns each respect in which `worse` is behind `better`, the weightiest first: `power: 0.4 W, versus 0.3 W`.
#[must_use]
pub fn drawbacks(worse: &Candidate, better: &Candidate) -> Vec<String> {
    let describe = |difference: Difference<'_>| {
        let values = match &difference.readings {
            Some((theirs, own)) => format!("{own}, versus {}", theirs.after(own)),
            None if difference.part == "bid" => "its best node suits the replica less".to_owned(),
            None => "slightly behind".to_owned(),
        };
        format!("{}: {values}", label(difference.part))
    };
    differences(better, worse).into_iter().map(describe).collect()
}

/// A part of the score in which one candidate is ahead of another.
struct Difference<'a> {
    part: &'a str,
    margin: f64,
    /// The values of the better and of the worse candidate, if they show the lead.
    readings: Option<(Reading, Reading)>,
}

/// Returns the parts in which `better` is ahead, by falling margin.
fn differences<'a>(better: &'a Candidate, worse: &Candidate) -> Vec<Difference<'a>> {
    // `room` corrects `load`, and both come from the same shares.
    let is_counted_in =
        |part: &ScorePart, name: &str| part.name == name || (name == "load" && part.name == "room");
    let cost = |candidate: &Candidate, name: &str| -> f64 {
        candidate.parts.iter().filter(|part| is_counted_in(part, name)).map(|part| part.contribution).sum()
    };
    let compare = |own: &'a ScorePart| {
        let margin = cost(worse, &own.name) - cost(better, &own.name);
        let theirs = worse.parts.iter().find(|part| part.name == own.name).filter(|_| margin > 0.0)?;
        let resource = readings::telling_resource(better.figures.as_ref(), worse.figures.as_ref());
        let own_reading = reading(own, better.figures.as_ref(), resource);
        let their_reading = reading(theirs, worse.figures.as_ref(), resource);
        // A bid sums up the score of a node, so it has no value to quote.
        let is_quotable = own.name != "bid" && own_reading.is_visibly_below(&their_reading);
        let readings = is_quotable.then_some((own_reading, their_reading));
        Some(Difference { part: &own.name, margin, readings })
    };
    let mut differences: Vec<_> =
        better.parts.iter().filter(|part| part.name != "room").filter_map(compare).collect();
    differences.sort_by(|a, b| b.margin.total_cmp(&a.margin));
    differences
}
