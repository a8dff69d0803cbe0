//! Tables for the output of `codeco rebalance`.

use codeco_hub::api::RebalanceView;

use super::numbers::score;
use super::{Cell, Column, Table};

const MOVES: &[Column] = &[
    Column::new("NAMESPACE"),
    Column::new("REPLICA"),
    Column::new("FROM"),
    Column::new("TO"),
    Column::new("GAIN"),
];

/// Builds the table of moves, in execution order. The gain of a move is the decrease of the total cost.
pub(crate) fn moves(plan: &RebalanceView) -> Table {
    let row = |step: &codeco_hub::api::MoveView| {
        vec![
            Cell::new(&step.namespace),
            Cell::new(format!("{}/{}-{}", step.app, step.service, step.index)),
            Cell::new(&step.from),
            Cell::new(&step.to),
            Cell::new(score(step.gain)),
        ]
    };
    Table { columns: MOVES, rows: plan.moves.iter().map(row).collect() }
}

const STAYING: &[Column] =
    &[Column::new("NAMESPACE"), Column::new("REPLICA"), Column::new("STAYS-ON"), Column::new("WITH")];

/// Builds the table of the replicas that stay with their data.
pub(crate) fn staying(plan: &RebalanceView) -> Table {
    let row = |stay: &codeco_hub::api::StayView| {
        vec![
            Cell::new(&stay.namespace),
            Cell::new(format!("{}/{}-{}", stay.app, stay.service, stay.index)),
            Cell::new(&stay.node),
            Cell::new(&stay.volumes),
        ]
    };
    Table { columns: STAYING, rows: plan.staying.iter().map(row).collect() }
}

const TERMS: &[Column] = &[Column::new("TERM"), Column::new("NOW"), Column::new("AFTER")];

/// Builds the table of the terms whose sum is the total cost, before and after the moves.
pub(crate) fn terms(plan: &RebalanceView) -> Table {
    let row =
        |name: &str, before, after| vec![Cell::new(name), Cell::new(score(before)), Cell::new(score(after))];
    let mut rows: Vec<_> = plan.terms.iter().map(|term| row(&term.name, term.before, term.after)).collect();
    rows.push(row("total", plan.before, plan.after));
    Table { columns: TERMS, rows }
}
