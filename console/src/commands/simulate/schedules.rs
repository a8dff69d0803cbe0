//! `codeco simulate schedules`: simulates only the placement protocol. A schedule is a random order of
//! protocol steps and faults, determined by a seed.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use codeco_protocol::api::codes;
use codeco_simulations::schedules::{self, Draw};
use serde::Serialize;

use super::{SimulateArgs, TAIL};
use crate::failure::{ExitClass, Failure};
use crate::render::numbers::counted;
use crate::session::Session;

pub(super) const NAME: &str = "schedules";
pub(super) const ABOUT: &str =
    "Placement alone: crashes between any two steps; lost, repeated and late messages; restored disks";

/// Minimum number of seeds for which every kind of fault is required to occur. With fewer, one may be absent
/// by chance.
const SEEDS_FOR_ALL_FAULTS: u64 = 1_000;

/// The result as `-o json` and `-o yaml` print it.
#[derive(Serialize)]
struct Summary {
    scenario: &'static str,
    // The first seed and the exclusive end.
    seeds: (u64, u64),
    // Hash that identifies the course of the runs.
    digest: String,
    counts: BTreeMap<String, u64>,
}

pub(super) fn run(arguments: &SimulateArgs, session: &mut Session<'_>) -> Result<(), Failure> {
    if arguments.nodes.is_some() || arguments.report.is_some() {
        let message = if arguments.report.is_some() {
            "schedules run only the cores, so they have no time line: --report does not apply"
        } else {
            "schedules have a fixed size: --nodes does not apply"
        };
        return Err(Failure::new(ExitClass::Usage, codes::SCENARIO_INVALID, message)
            .next("leave the option out, or run the scenario `chaos`"));
    }
    let seed = arguments.seed.unwrap_or(1);
    let seeds = arguments.seeds.clone().unwrap_or(seed..seed.saturating_add(1));
    let (total, is_terminal) = (seeds.end - seeds.start, std::io::stderr().is_terminal());
    let progress = |done: u64| {
        if is_terminal {
            let end = if done == total { "\n" } else { "" };
            let _ = write!(std::io::stderr(), "\r{done}/{total} seeds{end}");
        }
    };
    let draw = arguments.draw.unwrap_or_default();
    // The kinds of event that never occurred.
    let mut missing = Vec::new();
    let result = if arguments.seeds.is_some() {
        draw.run_seeds(seeds.clone(), arguments.jobs(), &progress).map(|all| {
            missing = all.missing();
            (all.counts, all.drawn, all.digest)
        })
    } else {
        draw.run(seed, arguments.trace).map(|one| (one.counts, one.drawn, one.digest))
    };
    let (counts, drawn, digest) = result.map_err(|failure| violation_failure(session, &failure))?;
    let digest = format!("{digest:016x}");
    let mut lines: Vec<_> = counts.labelled().collect();
    if draw == Draw::Manifests {
        lines.extend(drawn.lines());
    }
    lines.extend(drawn.checks.lines());
    if let Some(as_yaml) = arguments.output.yaml() {
        let counts = lines.into_iter().collect();
        session.write_value(
            &Summary { scenario: NAME, seeds: (seeds.start, seeds.end), digest, counts },
            as_yaml,
        )?;
    } else {
        for (label, count) in lines {
            writeln!(session.stdout, "{count:>12}  {label}")?;
        }
        writeln!(session.stdout, "{}, no invariant violated; digest {digest}", counted(total, "seed"))?;
    }
    if missing.is_empty() || total < SEEDS_FOR_ALL_FAULTS {
        return Ok(());
    }
    let message = format!("never happened, so nothing is shown about it: {}", missing.join(", "));
    Err(Failure::new(ExitClass::Error, codes::SIMULATION_SHOWS_NOTHING, message).next("run more seeds"))
}

/// Prints the last events of a failed run, and builds its error with a replay command.
fn violation_failure(session: &mut Session<'_>, failure: &schedules::Failure) -> Failure {
    for line in &failure.tail[failure.tail.len().saturating_sub(TAIL)..] {
        // The failure is reported even if standard error is closed.
        let _ = writeln!(session.stderr, "{line}");
    }
    let seed = failure.seed;
    Failure::new(ExitClass::Error, codes::PROMISE_BROKEN, format!("seed {seed}: {}", failure.violation))
        .about(format!("scenario/{NAME}"))
        .next(format!("replay it: {}", failure.draw.replay_command(seed)))
}
