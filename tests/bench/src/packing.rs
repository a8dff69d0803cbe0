//! `packing`: the real use of services, replayed on a lead and its ledgers, and under the rules of other tools.
//!
//! The replays are in `tests/bench/workloads/src/packing`. This file chooses the questions, and holds the answers to the bars.
//!
//! A placement is held for a day without moves, resizes or evictions, and usage does not react to overload.
//! Google's series are smooth sums over tasks, and its three test days make the confidence intervals too
//! narrow.

use std::path::PathBuf;

use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::Use;
use codeco_workloads::packing::{
    Interval, OVERLOAD_PERCENT_MAX, Owners, Question, ReplayError, Rule, Settings, Sizing, Study, Table,
    Trace, measure_cost,
};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};

/// The questions about the nodes that are needed.
const WITH_CONSENT: [Question; 5] = [
    Question::NodesNeeded(Owners::AsTraced, Sizing::CpuAndMemory),
    Question::NodesNeeded(Owners::AsTraced, Sizing::MemoryAsRequested),
    Question::NodesNeeded(Owners::AsTraced, Sizing::CpuAlone),
    Question::NodesNeeded(Owners::WeeklyPeak, Sizing::CpuAndMemory),
    Question::NodesNeeded(Owners::WeeklyPeak, Sizing::CpuAlone),
];
/// The cluster on which a lead is timed, and the numbers of offers that reach it together.
const TIMED_REPLICAS: usize = 1_000;
const TIMED_NODES: [usize; 2] = [100, 1_000];
const TIMED_BATCHES: [usize; 2] = [1, 100];

/// Options of `packing`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with `usage/NAME-cpu.csv`, `usage/NAME-memory.csv` and `usage/NAME-requests.csv`.
    /// They may also be in `learning` below it.
    ///
    /// The first two have the column `minute`, and one column for each service in millicores or MiB. They cover at
    /// least eight days, and an empty cell is a gap. The third has the columns `name`, `cpu_milli` and `memory_mib`.
    /// Without it, use counts in thousandths of 4 cores and 16 GiB, which each service requests.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Names of the traces.
    #[arg(long, value_delimiter = ',', default_values_t = ["bitbrains".to_owned(), "google".to_owned()])]
    traces: Vec<String>,
    /// Replays behind each figure, at least. Each judged day gets the same number of random orders.
    #[arg(long, default_value_t = 42, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Cores of a node.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    cores: u16,
    /// Memory of a node, in GiB.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..))]
    memory_gib: u16,
    /// Sizes of the clusters on which requests stay as they are [default: 12 and 16 for bitbrains, 10 for google, and
    /// else those whose CPU is half used].
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=4_096))]
    nodes: Vec<u16>,
    /// Share of those clusters that the requests fill, in per cent. Larger requests are scaled down to it.
    #[arg(long, default_value_t = 75, value_parser = clap::value_parser!(u8).range(1..=100))]
    requested: u8,
    /// Leave out the timing of a lead with and without profiles.
    #[arg(long)]
    no_timing: bool,
}

impl Options {
    fn node_counts(&self, trace: &str, study: &Study) -> Vec<usize> {
        match trace {
            _ if !self.nodes.is_empty() => self.nodes.iter().copied().map(usize::from).collect(),
            "bitbrains" => vec![12, 16],
            "google" => vec![10],
            _ => vec![study.nodes_at_half_load()],
        }
    }
}

/// Answers every question on every trace, and times a lead.
///
/// # Errors
/// If a trace cannot be read, or does not fit the nodes.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let named = data_folder(options.data.as_deref())?;
    let below = named.join("learning");
    let data = if !named.join("usage").is_dir() && below.join("usage").is_dir() { &below } else { named };
    let settings = Settings {
        node_size: Use {
            cpu: MilliCpu(u64::from(options.cores) * 1_000),
            memory: Bytes(u64::from(options.memory_gib) << 30),
        },
        rounds: options.rounds.into(),
        requested_share: f64::from(options.requested) / 100.0,
        seed,
    };
    let traces = options.traces.iter().map(|name| Trace::read(data, name)).collect::<Result<Vec<_>, _>>()?;
    let setting = format!("nodes of {} cores and {} GiB", options.cores, options.memory_gib);
    let mut report = Report::new("packing", seed, options.rounds.into(), &setting, bars);
    for (name, trace) in options.traces.iter().zip(traces) {
        let study = Study::new(trace, settings).map_err(|error| format!("{name}: {error}"))?;
        report.add_table(&format!("{name}: {}\n", study.extent()));
        let same_nodes = options.node_counts(name, &study).into_iter().map(Question::SameNodes);
        for question in same_nodes.chain(WITH_CONSENT) {
            eprintln!("replaying {name}, {question}");
            let table = study.answer(question).map_err(|error| format!("{name}, {question}: {error}"))?;
            report.add_table(&format!("{name}, {table}"));
            add_rows(&mut report, &format!("{name}, {question}"), &table);
        }
    }
    if !options.no_timing {
        time_lead(&mut report)?;
    }
    Ok(report)
}

/// Adds the intervals of all rules, and compares CODECO's means with those of the others.
fn add_rows(report: &mut Report, case: &str, table: &Table) {
    let one = |case: &str, metric, unit, value| Samples {
        case: case.to_owned(),
        metric,
        unit,
        values: vec![value],
    };
    for row in &table.rows {
        let case = format!("{case}, {}", row.rule);
        for (metric, unit, Interval { low, mean, high }) in [
            ("nodes: mean within its 95 % interval", "nodes", row.nodes),
            ("overload: mean within its 95 % interval", "%", row.overload_percent),
        ] {
            report.add(&Samples { case: case.clone(), metric, unit, values: vec![low, mean, high] });
        }
    }
    let Some(ours) = table.row(Rule::Codeco) else { return };
    let overload = one(case, "overload", "%", ours.overload_percent.mean);
    for theirs in table.rows.iter().filter(|row| row.rule != Rule::Codeco) {
        let rule = theirs.rule.to_string();
        match table.question {
            Question::SameNodes(_) => {
                report.compare(&overload, &one(&rule, "overload", "%", theirs.overload_percent.mean));
            }
            Question::NodesNeeded(..) => report.compare(
                &one(case, "nodes", "nodes", ours.nodes.mean),
                &one(&rule, "nodes", "nodes", theirs.nodes.mean),
            ),
        }
    }
    if matches!(table.question, Question::NodesNeeded(..)) {
        report.against(&overload, &format!("allowed: {OVERLOAD_PERCENT_MAX} %"), OVERLOAD_PERCENT_MAX);
    }
}

fn time_lead(report: &mut Report) -> Result<(), ReplayError> {
    for nodes in TIMED_NODES {
        for batch in TIMED_BATCHES {
            let case = format!("lead of {nodes} nodes, offers in batches of {batch}");
            eprintln!("timing a {case}");
            let cost = measure_cost(TIMED_REPLICAS, nodes, batch)?;
            let samples = |case: &str, time: std::time::Duration| Samples {
                case: case.to_owned(),
                metric: "time per replica",
                unit: "µs",
                values: vec![time.as_secs_f64() * 1e6],
            };
            report.compare(&samples(&case, cost.by_use), &samples("learning off", cost.by_requests));
        }
    }
    Ok(())
}
