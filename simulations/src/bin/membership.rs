//! Runs the membership scenarios and prints detection times, false deaths and traffic.

use std::process::ExitCode;

use clap::Parser;
use codeco_membership::RingConfig;
use codeco_protocol::units::Micros;
use codeco_simulations::membership::{self, Effort, MeasurementPlan, MembershipStats};
use codeco_simulations::peak_megabytes;

#[derive(Debug, Parser)]
#[command(about = "Membership of whole clusters in virtual time, seed by seed")]
struct Options {
    /// Cluster sizes to simulate.
    #[arg(long, value_delimiter = ',', default_values_t = [10, 100])]
    nodes: Vec<usize>,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of members to kill, one after the other.
    #[arg(long, default_value_t = 20)]
    kills: usize,
    /// Length in minutes of each period in which no member may be declared dead.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Instead of the scenarios, measure the real cost of simulating an idle cluster for this many virtual
    /// seconds.
    #[arg(long, value_name = "SECONDS")]
    bench: Option<u64>,
    /// Instead of the scenarios, print measurements for each cluster size, with one minute of each kind of
    /// stress. Use `--pauses` to limit the most expensive part in large clusters.
    #[arg(long)]
    figures: bool,
    /// With `--figures`: seconds during which every twentieth process is paused.
    #[arg(long, default_value_t = 60)]
    pauses: u64,
    /// Run only scenarios whose name begins with this prefix.
    #[arg(long)]
    only: Option<String>,
    /// Gossip profile: `lan` or `metered`.
    #[arg(long, default_value = "lan")]
    profile: String,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let config = match options.profile.as_str() {
        "lan" => RingConfig::lan(),
        "metered" => RingConfig::metered(),
        other => {
            eprintln!("membership: --profile {other}: expected lan or metered");
            return ExitCode::FAILURE;
        }
    };
    if let Some(seconds) = options.bench {
        bench(&options, config, Micros::from_secs(seconds));
        return ExitCode::SUCCESS;
    }
    if options.figures {
        print_figures(&options, config);
        return ExitCode::SUCCESS;
    }
    let effort = Effort { kills: options.kills, minutes: options.minutes };
    // The quantiles are detection times in seconds. `FALSE` counts live members that were declared dead, and
    // `B/S` is the traffic in bytes per second.
    println!(
        "{:<30} {:>6} {:>7} {:>7} {:>7} {:>7} {:>8}",
        "SCENARIO", "NODES", "MEDIAN", "P99", "WORST", "FALSE", "B/S"
    );
    for nodes in options.nodes {
        membership::run_each(nodes, config, options.seed, effort, options.only.as_deref(), &mut |row| {
            let cell = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |v| format!("{v:.2}"));
            println!(
                "{:<30} {nodes:>6} {:>7} {:>7} {:>7} {:>7} {:>8}",
                row.scenario,
                cell(row.quantile(0.5)),
                cell(row.quantile(0.99)),
                cell(row.quantile(1.0)),
                row.false_deaths,
                row.bytes.map_or_else(|| "-".to_owned(), |bytes| format!("{bytes:.0}")),
            );
        });
    }
    ExitCode::SUCCESS
}

/// Runs `--figures`: prints the measurements for each cluster size.
fn print_figures(options: &Options, config: RingConfig) {
    let (kills, pauses) = (options.kills, options.pauses);
    for &nodes in &options.nodes {
        // `rest`, `loss` and `pauses` are the lengths of the phases, in seconds.
        let plan = MeasurementPlan {
            kills,
            rest: 60,
            loss: 60,
            pauses,
            paused_per_second: nodes.div_ceil(20),
            updates: 5,
        };
        let figures = membership::measure(nodes, config, options.seed, plan);
        let print_times = |name: &str, times: &[f64]| {
            let cell = |share| {
                let quantile = MembershipStats::quantile(times, share);
                quantile.map_or_else(|| "-".to_owned(), |seconds| format!("{seconds:.2}"))
            };
            println!("{nodes:>6} {name:<32} {:>7} {:>7} {:>7}", cell(0.5), cell(0.99), cell(1.0));
        };
        print_times("kill, the last knows", &figures.kills);
        print_times("kill, each knows", &figures.kills_each);
        print_times("restart, the last knows", &figures.restarts);
        print_times("change, the last has it", &figures.updates);
        print_times("change, each has it", &figures.updates_each);
        let missed = figures.missed + figures.updates_missed;
        println!("{nodes:>6} {:<32} {:>7}", "not known to all in a minute", missed);
        println!("{nodes:>6} {:<32} {:>7.0}", "bytes in a second, at rest", figures.bytes);
        println!("{nodes:>6} {:<32} {:>7}", "false deaths", figures.false_deaths);
        println!("{nodes:>6} {:<32} {:>7}", "false deaths, 10 % loss", figures.false_deaths_loss);
        println!("{nodes:>6} {:<32} {:>7}", "false deaths, pauses", figures.false_deaths_pauses);
    }
}

/// Prints the cost of simulating idle clusters; `US/NODE-S` is real microseconds per node and virtual second.
///
/// Peak memory is per process, so the largest cluster must come last.
fn bench(options: &Options, config: RingConfig, time: Micros) {
    println!(
        "{:>6} {:>10} {:>10} {:>8} {:>14} {:>10}",
        "NODES", "VIRTUAL S", "REAL S", "RATIO", "US/NODE-S", "PEAK MB"
    );
    for &nodes in &options.nodes {
        let cost = membership::measure_idle_cost(nodes, config, options.seed, time);
        let (virtual_seconds, real_seconds) =
            (cost.simulated.to_duration().as_secs_f64(), cost.took.as_secs_f64());
        println!(
            "{nodes:>6} {virtual_seconds:>10.1} {real_seconds:>10.2} {:>8.2} {:>14.2} {:>10}",
            virtual_seconds / real_seconds,
            cost.micros,
            peak_megabytes().map_or_else(|| "-".to_owned(), |megabytes| megabytes.to_string()),
        );
    }
}
