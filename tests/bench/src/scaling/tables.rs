//! The tables of `scaling`, and their rows for JSON.

use super::curve::Figures;
use super::model::is_trained_on;
use super::replay::Rule;
use super::{Measured, RULES, SCALER, WITHOUT_MODEL};
use crate::report::{Report, Samples};

/// A series counts as lost from this many more short minutes a day than the HPA…
const LOST_MINUTES: f64 = 0.5;
/// …or from this share of its replica-hours.
const LOST_COST: f64 = 1.005;

/// The means of a rule's figures over all series.
#[derive(Debug, Clone, Copy)]
pub(super) struct Summary {
    pub(super) short: f64,
    pub(super) changes: f64,
    pub(super) cost: f64,
    pub(super) cost_worst: f64,
}

impl Summary {
    pub(super) fn of(all: impl Iterator<Item = Figures> + Clone) -> Self {
        Self {
            short: mean(all.clone().map(|it| it.short)),
            changes: mean(all.clone().map(|it| it.changes)),
            cost: mean(all.clone().map(|it| it.cost)),
            cost_worst: all.map(|it| it.cost).fold(0.0, f64::max),
        }
    }
}

fn mean(values: impl Iterator<Item = f64> + Clone) -> f64 {
    values.clone().sum::<f64>() / values.count() as f64
}

/// Nothing is no share of anything, also of nothing.
pub(super) fn ratio(ours: f64, theirs: f64) -> f64 {
    if ours == 0.0 { 0.0 } else { ours / theirs }
}

/// Adds the tables and rows of one start time.
pub(super) fn add(report: &mut Report, start: u8, all: &[Measured]) {
    let mut rules = vec![("fixed count".to_owned(), all.iter().map(|it| it.fixed).collect::<Vec<_>>())];
    rules.extend(RULES.map(|rule| (rule.to_string(), all.iter().map(|it| it.figures(rule)).collect())));
    for (rule, figures) in &rules {
        for (measured, figures) in all.iter().zip(figures) {
            for (metric, unit, value) in [
                ("short at equal cost", "min/day", figures.short),
                ("replica-hours at 1 % short", "of the HPA's", figures.cost),
                ("changes at equal cost", "1/h", figures.changes),
            ] {
                let case = format!("start {start} min, {}, {rule}", measured.series);
                report.add(&Samples { case, metric, unit, values: vec![value] });
            }
        }
    }
    report.add_table(&(by_rule(start, &rules, all) + &at_same_target(all)));
    report.add_table(&by_series(all));
}

fn by_rule(start: u8, rules: &[(String, Vec<Figures>)], all: &[Measured]) -> String {
    let hpa = Summary::of(all.iter().map(|it| it.figures(Rule::Hpa)));
    let mut table = format!(
        "Start of {start} min. Short minutes and changes are at the replica-hours of the HPA with a target of 80 %;\n\
         replica-hours are at 1 % short, against the HPA's.\n\
         RULE                       SHORT MIN/DAY  OF HPA  REPLICA-HOURS  WORST SERIES  CHANGES/H\n"
    );
    for (rule, figures) in rules {
        let Summary { short, changes, cost, cost_worst } = Summary::of(figures.iter().copied());
        let share = ratio(short, hpa.short);
        table += &format!("{rule:26}{short:14.1}{share:8.2}{cost:15.3}{cost_worst:14.3}{changes:11.1}\n");
    }
    table
}

fn at_same_target(all: &[Measured]) -> String {
    let pairs = || all.iter().map(|it| it.at_80_percent);
    let costs = || pairs().map(|pair| pair.ours.replicas / pair.theirs.replicas);
    let short = ratio(mean(pairs().map(|pair| pair.ours.short)), mean(pairs().map(|pair| pair.theirs.short)));
    format!(
        "With both at a target of 80 %, CODECO has {short:.2} of the short minutes for {:.3} of the replica-hours \
         (worst series: {:.3}).\n",
        mean(costs()),
        costs().fold(0.0, f64::max),
    )
}

fn by_series(all: &[Measured]) -> String {
    let width = all.iter().map(|it| it.series.chars().count()).fold("SERIES".len(), usize::max);
    let mut table = format!(
        "{:width$}      SHORT MINUTES A DAY       REPLICA-HOURS       CHANGES/H\n\
         {:width$}     HPA  NO MODEL  CODECO  NO MODEL  CODECO     HPA  CODECO\n",
        "", "SERIES"
    );
    for measured in all {
        let [hpa, plain, ours] = [Rule::Hpa, WITHOUT_MODEL, SCALER].map(|rule| measured.figures(rule));
        let notes = [
            (ours.short >= hpa.short + LOST_MINUTES, "loses in short minutes"),
            (ours.cost >= LOST_COST, "loses in replica-hours"),
            (!is_trained_on(&measured.series), "unseen by the model"),
        ];
        let notes: Vec<_> = notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)).collect();
        let line = format!(
            "{:width$}{:8.1}{:10.1}{:8.1}{:10.3}{:8.3}{:8.1}{:8.1}  {}",
            measured.series,
            hpa.short,
            plain.short,
            ours.short,
            plain.cost,
            ours.cost,
            hpa.changes,
            ours.changes,
            notes.join("; "),
        );
        table += line.trim_end();
        table.push('\n');
    }
    table
}
