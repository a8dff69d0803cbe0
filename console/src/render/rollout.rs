//! The state of a rollout and of the clusters that it has not finished with.

use codeco_protocol::api::{AppView, RolledBack, RolloutPhase, SiteView};

use super::{Cell, Column, Table, TableOptions, clean};
use crate::render::numbers::counted;

/// Maximum number of clusters named in a row, unless the table is wide.
const NAMES_MAX: usize = 3;
const COLUMNS: &[Column] =
    &[Column::new("STATE"), Column::new("COUNT"), Column::new("CLUSTERS"), Column::new("MESSAGE")];

/// Renders a row for each run of clusters with the same state and message.
pub(crate) fn sites(sites: &[SiteView], wide: bool) -> String {
    let row = |alike: &[SiteView]| {
        let named = alike.iter().take(if wide { usize::MAX } else { NAMES_MAX });
        let mut names: Vec<&str> = named.map(|site| site.cluster.as_str()).collect();
        names.extend((names.len() < alike.len()).then_some("…"));
        let first = alike.first()?;
        let state = Cell::new(format!("{:?}", first.state));
        Some(vec![state, Cell::new(alike.len()), Cell::new(names.join(",")), Cell::new(&first.message)])
    };
    let rows = sites.chunk_by(|a, b| (a.state, &a.message) == (b.state, &b.message)).filter_map(row);
    Table { columns: COLUMNS, rows: rows.collect() }.render(TableOptions::default())
}

/// Renders the automatic rollback that has made the present version; empty if none has.
pub(crate) fn rollback_line(app: &AppView) -> String {
    let line = |rollback: &RolledBack| format!("app/{}: {}\n", app.name, clean(&rollback.to_string()));
    app.rolled_back.as_ref().map_or_default(line)
}

/// Renders the rollouts of an application.
pub(crate) fn status(app: &AppView, wide: bool) -> String {
    let progressing = app.conditions.iter().find(|condition| condition.kind == "Progressing");
    let mut text = rollback_line(app);
    if app.rollouts.is_empty() {
        let (ready, wanted) = app.ready_of_wanted();
        let state =
            progressing.map_or_else(|| "no rollout is in progress".to_owned(), |it| clean(&it.message));
        return format!("{text}app/{} has {ready} of {wanted} replicas ready; {state}\n", app.name);
    }
    for rollout in &app.rollouts {
        let has_wave = rollout.waves > 0 && rollout.phase != RolloutPhase::Complete;
        let wave =
            if has_wave { format!(" in wave {} of {}", rollout.wave, rollout.waves) } else { String::new() };
        text += &format!(
            "{}: generation {} is in {} of {}\n{:?}{wave}: {}\n",
            rollout.service,
            rollout.generation,
            rollout.clusters_updated,
            counted(rollout.clusters, "cluster"),
            rollout.phase,
            clean(&rollout.message)
        );
        if let Some(reason) = &rollout.emergency {
            text += &format!("Windows are ignored: {}\n", clean(reason));
        }
        if let Some(generation) = rollout.falls_back_to {
            text += &format!("If it fails, the application goes back to generation {generation}\n");
        }
        text += &sites(&rollout.sites, wide);
    }
    if let Some(condition) = progressing {
        text += &format!("Replicas of {}\n", clean(&condition.message));
    }
    text
}
