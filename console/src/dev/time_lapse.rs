//! `codeco dev --time-lapse`: one simulated cluster with short hours, in which a newcomer sees learning change
//! placements.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::Path;

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{RecommendationView, ReplicaView};
use codeco_protocol::usage::{DAY_HOURS, WEEK_HOURS};

use crate::client::Client;
use crate::failure::Failure;
use crate::render::Row as _;
use crate::session::Session;

/// The example's file, and its text.
pub(super) const EXAMPLE: (&str, &str) =
    ("deploy/examples/corner-shop.yaml", include_str!("../../../deploy/examples/corner-shop.yaml"));
/// The fleet's folder inside the state folder, so that the usual fleet keeps its state.
pub(super) const FOLDER: &str = "time-lapse";
/// Number of the example's replicas that fit by their requests.
pub(super) const READY_AT_FIRST: u32 = 8;
const APP: &str = "corner-shop";
/// Length of an hour, in milliseconds.
const HOUR_MS: usize = 250;
/// The options that let rebalancing keep pace. It counts real time, and would allow its first move after weeks.
const REBALANCING: [&str; 4] = ["--rebalance-ms", "1000", "--moves-per-hour", "1000"];

/// Returns the options of the hub.
pub(super) fn hub_args() -> Vec<OsString> {
    vec!["--usage-hour-ms".into(), HOUR_MS.to_string().into()]
}

/// Returns the options of each agent.
pub(super) fn agent_args() -> Vec<OsString> {
    [hub_args(), REBALANCING.map(OsString::from).into()].concat()
}

/// Removes the state of the members of an earlier time-lapse, which would leave nothing to learn.
pub(super) fn forget_earlier_run(state: &Path) -> io::Result<()> {
    for members in ["hub", "agents"] {
        match std::fs::remove_dir_all(state.join(members)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Prints what to look for and what to type. `codeco` is the command as the user would call it.
pub(super) fn print_guide(codeco: &str, session: &mut Session<'_>) -> Result<(), Failure> {
    let day_s = DAY_HOURS * HOUR_MS / 1_000;
    let week_s = WEEK_HOURS * HOUR_MS / 1_000;
    Ok(writeln!(
        session.stdout,
        "
time-lapse: a day takes {day_s} s, and a week {week_s} s. Watch the table below:
  1. web and db share a node, and both are busy in the afternoon. Within days, one of them moves.
  2. Each worker asks for 1500m and mostly sleeps, so two do not fit. Once a week has shown that, all run.

try, in another terminal:
  {codeco} get usage                  # what each replica uses now, beside its request
  {codeco} describe app/{APP}   # the week that is learned so far
  {codeco} explain app/{APP}    # after each change: why
  {codeco} recommend                  # after the week: requests that fit
Ctrl-C stops everything.
"
    )?)
}

/// Tells the progress of learning, and the changes of placement.
#[derive(Debug, Default)]
pub(super) struct Narrator {
    /// The last node of each replica that has been ready, or `None` for one that has been seen waiting.
    nodes: BTreeMap<String, Option<String>>,
}

impl Narrator {
    /// Asks how much is learned, and returns the line above the table.
    pub(super) fn heading(client: &Client) -> String {
        let services = client.list::<RecommendationView>(RecommendationView::PATH, &Filter::default());
        let weeks: Vec<_> =
            services.into_iter().flat_map(|list| list.items).filter_map(|it| it.week).collect();
        let hours = weeks.iter().map(|week| week.hours_measured).min().unwrap_or(0);
        if !weeks.is_empty() && weeks.iter().all(|week| week.hours_missing == 0) {
            return "a whole week is learned\n".to_owned();
        }
        format!("{} of 7 days are learned\n", (hours / DAY_HOURS).min(6))
    }

    /// Returns a line for each replica that has moved, or has stopped waiting, since the last call.
    pub(super) fn changes(&mut self, replicas: &[ReplicaView]) -> Vec<String> {
        let mut copies: BTreeMap<String, Vec<&ReplicaView>> = BTreeMap::new();
        for replica in replicas {
            copies.entry(format!("{}-{}", replica.service, replica.index)).or_default().push(replica);
        }
        let mut lines = Vec::new();
        for (name, copies) in copies {
            // A replica has two copies while it moves.
            let [replica] = copies[..] else { continue };
            let Some(node) = replica.node.as_ref().map(ToString::to_string) else {
                self.nodes.insert(name, None);
                continue;
            };
            if !replica.ready {
                continue;
            }
            let change = match self.nodes.insert(name.clone(), Some(node.clone())) {
                Some(None) => format!("now fits on {node}"),
                Some(Some(earlier)) if earlier != node => format!("has moved from {earlier} to {node}"),
                _ => continue,
            };
            lines.push(format!("{name} {change}; `codeco explain app/{}` says why", replica.app));
        }
        lines
    }
}
