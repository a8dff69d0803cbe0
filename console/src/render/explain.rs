//! Renders a placement decision: the winner, the reason, and the score breakdown. A candidate is a node or
//! cluster that was considered. Filters rule candidates out, and the rest get a score, which is a sum of
//! weighted parts. Scores are costs, so the lowest wins.

use std::fmt::Write as _;

use codeco_api::reasons::WhyNotView;
use codeco_fabric::evidence::words;
use codeco_protocol::api::{Bid, BidAnswer, Candidate, DecisionLevel, DecisionView, FilterCount, ScorePart};
use codeco_protocol::units::WallTime;

use super::footprints::{footprint, saving};
use super::numbers::{age, measure, number, score, since};
use super::{Cell, Column, Fields, Table, TableOptions, Tone, clean};

/// Renders all details of one decision.
pub(crate) fn render(decision: &DecisionView, now: WallTime, painted: bool) -> String {
    let level = match decision.level {
        DecisionLevel::Cluster => "which cluster",
        DecisionLevel::Node => "which node",
    };
    let replica = format!("{}/{}-{}", decision.app, decision.service, decision.index);
    let mut text = format!("{replica}: {level}, decided {} ago\n", since(decision.at, now));
    let name_with_score = |name: &Option<String>| {
        let name = name.clone()?;
        let total = words::candidate(decision, &name).and_then(|candidate| candidate.total);
        Some(total.map_or(name.clone(), |total| format!("{name} (score {})", score(total))))
    };
    let sum_check = match decision.check_sums() {
        Ok(()) => "yes".to_owned(),
        Err(error) => format!("no: {error}"),
    };
    let model = decision.model.as_ref().map_or_default(|model| format!("; {}", clean(model)));
    let fields = Fields::default()
        .with("action", &decision.action)
        .maybe("chosen", name_with_score(&decision.chosen).as_ref())
        .maybe("runner-up", name_with_score(&words::runner_up(decision).map(|it| it.name.clone())).as_ref())
        .with("why", why(decision))
        .with("reason", &decision.reason)
        .if_known("expected", decision.footprint.as_ref().map(footprint))
        .if_known("beside Latency", saving(decision))
        .maybe("token", decision.token.as_ref())
        .with("policy", format!("{}, profile {}{model}", decision.policy, decision.profile))
        .with("decision", decision.id)
        .if_known("trace", decision.trace.clone())
        .with("parts add up", sum_check);
    text.push_str(&indented(&fields.render()));
    // An intent is a QoS, security, spread or energy setting of the application.
    for intent in &decision.intents {
        let _ = writeln!(text, "  intent: {}", clean(intent));
    }
    for sentence in &decision.usage {
        let _ = writeln!(text, "  use at that time: {}", clean(sentence));
    }
    for table in [scores(decision), filters(decision), bids(decision), inputs(decision)] {
        if !table.rows.is_empty() {
            text.push('\n');
            text.push_str(&indented(
                &table.render(TableOptions { paint: painted, ..TableOptions::default() }),
            ));
        }
    }
    text
}

/// Renders a note about a later decision that did not move the replica.
pub(crate) fn later_decision_note(later: &DecisionView, now: WallTime) -> String {
    let outcome = later.chosen.as_ref().map_or("no other place was found".to_owned(), |chosen| {
        format!("{} was chosen, but the replica is not there", clean(chosen))
    });
    let ago = since(later.at, now);
    format!("\n  later, {ago} ago: {outcome}: {}; `--all` shows that decision, too\n", clean(&later.reason))
}

/// Explains in one line why the chosen candidate won. The cause of a move goes first.
pub(crate) fn why(decision: &DecisionView) -> String {
    clean(&words::cause_and_grounds(decision))
}

/// Renders the answer about one place for one replica, with a line for each reason.
pub(crate) fn why_not(replica: &str, answer: &WhyNotView) -> String {
    let mut text = format!("{replica}: {}\n", clean(&answer.sentence));
    for reason in &answer.reasons {
        let _ = writeln!(text, "  - {}", clean(reason));
    }
    text
}

/// Formats the raw input of a score part. An unknown value is shown as `unknown`, not as zero.
fn raw_of(part: &ScorePart) -> String {
    if part.raw == 0.0 && part.note.starts_with("unknown") {
        return "unknown".to_owned();
    }
    measure(part.raw, &part.unit)
}

fn bid_label(bid: &Bid) -> &'static str {
    match bid.answer {
        BidAnswer::Yes => "yes",
        BidAnswer::No => "no",
        BidAnswer::Silent => "silent",
    }
}

const SCORES: &[Column] = &[
    Column::new("CANDIDATE"),
    Column::new("PART"),
    Column::new("RAW"),
    Column::new("NORMALIZED"),
    Column::new("WEIGHT"),
    Column::new("CONTRIBUTION"),
    Column::new("NOTE"),
];

/// Builds the score table: one row per score part and one for the total, best candidate first.
fn scores(decision: &DecisionView) -> Table {
    let mut feasible: Vec<(&Candidate, f64)> =
        decision.candidates.iter().filter_map(|candidate| Some((candidate, candidate.total?))).collect();
    feasible.sort_by(|a, b| a.1.total_cmp(&b.1));
    let mut rows = Vec::new();
    for (candidate, total) in feasible {
        let mut name = candidate.name.as_str();
        for part in &candidate.parts {
            rows.push(vec![
                Cell::new(name),
                Cell::new(&part.name),
                Cell::new(raw_of(part)),
                Cell::new(score(part.normalized)),
                Cell::new(number(part.weight)),
                Cell::new(score(part.contribution)),
                Cell::new(if part.note.is_empty() { " " } else { &part.note }),
            ]);
            // Show the name only in a candidate's first row. A space keeps a cell blank, whereas an empty one
            // shows `-`.
            name = " ";
        }
        let (note, tone) = match &decision.chosen {
            Some(chosen) if *chosen == candidate.name => ("chosen", Tone::Good),
            _ => (" ", Tone::Plain),
        };
        rows.push(vec![
            Cell::new(name),
            Cell::new("total"),
            Cell::new(" "),
            Cell::new(" "),
            Cell::new(" "),
            Cell::toned(score(total), tone),
            Cell::toned(note, tone),
        ]);
    }
    Table { columns: SCORES, rows }
}

const FILTERS: &[Column] = &[Column::new("FILTER"), Column::new("TOOK-OUT"), Column::new("CANDIDATES")];

/// Builds the table of filters. A candidate is listed under each that it fails.
fn filters(decision: &DecisionView) -> Table {
    let mut filters = decision.filters.clone();
    for candidate in &decision.candidates {
        // The first one is in the decision's own list.
        for reason in candidate.failed_filters.iter().skip(1) {
            let position = filters.iter().position(|known| known.reason == *reason).unwrap_or_else(|| {
                filters.push(FilterCount { reason: reason.clone(), count: 0, candidates: Vec::new() });
                filters.len() - 1
            });
            filters[position].count += 1;
            filters[position].candidates.push(candidate.name.clone());
        }
    }
    let row = |filter: &FilterCount| {
        vec![Cell::new(&filter.reason), Cell::new(filter.count), Cell::new(filter.candidates.join(", "))]
    };
    Table { columns: FILTERS, rows: filters.iter().map(row).collect() }
}

const BIDS: &[Column] =
    &[Column::new("BIDDER"), Column::new("ANSWER"), Column::new("SCORE"), Column::new("VIEW-AGE")];

fn bids(decision: &DecisionView) -> Table {
    let row = |candidate: &Candidate| {
        let bid = candidate.bid.as_ref()?;
        Some(vec![
            Cell::new(&candidate.name),
            Cell::new(bid_label(bid)),
            Cell::maybe(bid.total.map(score).as_ref()),
            Cell::maybe(bid.age_ms.map(age).as_ref()),
        ])
    };
    Table { columns: BIDS, rows: decision.candidates.iter().filter_map(row).collect() }
}

const INPUTS: &[Column] = &[Column::new("INPUT"), Column::new("AGE")];

/// Builds the table of the data that the decision used, with the age of each.
fn inputs(decision: &DecisionView) -> Table {
    let row =
        |input: &codeco_protocol::api::InputAge| vec![Cell::new(&input.name), Cell::new(age(input.age_ms))];
    Table { columns: INPUTS, rows: decision.inputs.iter().map(row).collect() }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| if line.is_empty() { "\n".to_owned() } else { format!("  {line}\n") }).collect()
}
