//! The invariants and key performance indicators (KPIs) that a run was checked against, and how it stood to each.

use serde::Serialize;

use super::catalog::{ENTRIES, Scope};
use crate::engine::invariant::Invariant;
use crate::fleet::run::Failure;
use crate::fleet::world::World;
use crate::places::Scene;

/// Maximum length of a violation's details, which may print whole cores, and of a line of the log.
const DETAIL_CHARS_MAX: usize = 4_000;
const LINE_CHARS_MAX: usize = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Standing {
    Held,
    Broken,
    /// It is checked at the end, and the run has stopped before.
    Unchecked,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct InvariantCheck {
    /// Its number among I1 to I8.
    number: Option<u8>,
    title: &'static str,
    meaning: String,
    standing: Standing,
}

/// The violation that has ended a run.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Breach {
    detail: String,
    /// The last lines of the event log.
    events: Vec<String>,
}

/// The value of a KPI. JSON has no number for infinity.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase", tag = "kind", content = "value")]
enum Reading {
    Missing,
    Infinite,
    Finite(f64),
}

#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KpiCheck {
    about: String,
    unit: &'static str,
    reading: Reading,
    at_most: Option<f64>,
    at_least: Option<f64>,
    standing: Standing,
}

impl Breach {
    pub(super) fn of(failure: &Failure) -> Self {
        Self {
            detail: shortened(&failure.violation.detail, DETAIL_CHARS_MAX),
            events: failure.tail.iter().map(|line| shortened(line, LINE_CHARS_MAX)).collect(),
        }
    }
}

fn shortened(text: &str, chars_max: usize) -> String {
    text.char_indices()
        .nth(chars_max)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{} …", &text[..end]))
}

pub(super) fn is_panic(failure: &Failure) -> bool {
    failure.violation.invariant == Invariant::Panic
}

/// Returns the position of an invariant among the checks at the end of a run; `None` if it is checked all along.
fn turn_at_the_end(invariant: Invariant) -> Option<u8> {
    use Invariant as I;
    match invariant {
        I::Converges | I::Agreement | I::Rest | I::Owed | I::KnownPromises => Some(0),
        I::Never => Some(1),
        I::Kpi => Some(2),
        _ => None,
    }
}

fn standing(invariant: Invariant, violated: Option<Invariant>) -> Standing {
    let Some(violated) = violated else { return Standing::Held };
    let turn = turn_at_the_end(invariant);
    if invariant == violated {
        Standing::Broken
    } else if turn.is_none() || turn < turn_at_the_end(violated) {
        Standing::Held
    } else {
        Standing::Unchecked
    }
}

pub(super) fn invariants(world: &World, violated: Option<Invariant>) -> Vec<InvariantCheck> {
    let applies = |scope| match scope {
        Scope::Always => true,
        Scope::Manifests => world.draws_manifests(),
        Scope::Learning => world.shared.learning.is_some(),
        Scope::Scaling => world.shared.setup.ranges.is_some(),
        Scope::Forbidding => !world.scenario.ends.never.is_empty(),
        Scope::Judged => !world.scenario.kpis.is_empty(),
    };
    let entries = ENTRIES.iter().filter(|entry| applies(entry.scope) || Some(entry.invariant) == violated);
    let mut checks: Vec<_> = entries
        .map(|entry| InvariantCheck {
            number: entry.number,
            title: entry.title,
            meaning: entry.meaning.to_owned(),
            standing: standing(entry.invariant, violated),
        })
        .collect();
    // A violation must show even if the catalog lacks its invariant.
    let unlisted = violated.filter(|violated| ENTRIES.iter().all(|entry| entry.invariant != *violated));
    checks.extend(unlisted.map(|invariant| InvariantCheck {
        number: None,
        title: "Another invariant",
        meaning: invariant.to_string(),
        standing: Standing::Broken,
    }));
    checks
}

pub(super) fn kpis(world: &World, violated: Option<Invariant>) -> Vec<KpiCheck> {
    let is_judged = standing(Invariant::Kpi, violated) != Standing::Unchecked;
    let kpis = world.scenario.kpis.iter().enumerate();
    kpis.map(|(index, kpi)| {
        let value = world.measure_kpi(index);
        KpiCheck {
            about: kpi.about.clone(),
            unit: kpi.measure.unit(),
            reading: match value {
                None => Reading::Missing,
                Some(value) if value.is_finite() => Reading::Finite(value),
                Some(_) => Reading::Infinite,
            },
            at_most: kpi.at_most,
            at_least: kpi.at_least,
            standing: match value {
                _ if !is_judged => Standing::Unchecked,
                Some(value) if kpi.holds(value) => Standing::Held,
                _ => Standing::Broken,
            },
        }
    })
    .collect()
}
