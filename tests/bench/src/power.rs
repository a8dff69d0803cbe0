//! `power`: compares the linear model between idle and full power with measurements of real servers.
//!
//! Published SPECpower results are read from the folder in `CODECO_DATA` (not in this repository). They give
//! idle power, full-load power, full-load throughput, and throughput per watt over eleven load levels. The
//! last two yield the mean power over these levels, which is compared with the mean of the linear model.

use std::path::PathBuf;

use codeco_actors::mdm::energy::power_at;
use codeco_protocol::units::MilliWatts;
use codeco_workloads::energy::cells;

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};

/// The load levels of a SPECpower result: 100 %, 90 %, … and idle.
const LOADS: [f64; 11] = [1.0, 0.9, 0.8, 0.7, 0.6, 0.5, 0.4, 0.3, 0.2, 0.1, 0.0];

/// Options of `power`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with `power/SPECpower-full-results.csv`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
}

/// Runs the benchmark.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let path = data_folder(options.data.as_deref())?.join("power/SPECpower-full-results.csv");
    let bytes = std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines().map(cells);
    let header = lines.next().ok_or("the file is empty")?;
    let column =
        |name: &str| header.iter().position(|cell| cell == name).ok_or(format!("there is no column {name}"));
    let columns = [
        column("ssj_ops @ 100%")?,
        column("avg. watts @ 100%")?,
        column("avg. watts @ active idle")?,
        column("Result (Overall ssj_ops/watt)")?,
    ];
    let (mut errors_percent, mut idle_shares) = (Vec::new(), Vec::new());
    for row in lines {
        let read =
            |index: usize| row.get(index)?.replace(',', "").parse::<f64>().ok().filter(|value| *value > 0.0);
        let [Some(full_throughput), Some(full_watts), Some(idle_watts), Some(per_watt)] = columns.map(read)
        else {
            continue;
        };
        let count = LOADS.len() as f64;
        // The overall result is the sum of throughputs divided by the sum of powers, which gives the mean
        // power.
        let measured_mean = LOADS.iter().sum::<f64>() * full_throughput / per_watt / count;
        let modelled_watts = LOADS
            .iter()
            .map(|load| power_at(milliwatts(idle_watts), milliwatts(full_watts), *load).as_f64() / 1e3);
        errors_percent
            .push(100.0 * (modelled_watts.sum::<f64>() / count - measured_mean).abs() / measured_mean);
        idle_shares.push(idle_watts / full_watts);
    }
    errors_percent.sort_by(f64::total_cmp);
    let quantile = |share: f64| {
        errors_percent
            .get((errors_percent.len() as f64 * share) as usize)
            .copied()
            .ok_or("no result could be read")
    };
    let samples = |metric, unit, values| Samples { case: "published servers".into(), metric, unit, values };
    let mut report = Report::new("power", seed, errors_percent.len() as u64, "SPECpower_ssj2008", bars);
    report.add(&samples("mean power off the line, median", "%", vec![quantile(0.5)?]));
    report.add(&samples("mean power off the line, 95 of 100", "%", vec![quantile(0.95)?]));
    report.add(&samples("idle of full power", "share", idle_shares));
    Ok(report)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn milliwatts(watts: f64) -> MilliWatts {
    MilliWatts((watts * 1e3).round() as u64)
}
