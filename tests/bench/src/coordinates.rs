//! `coordinates`: the error of estimated round trips on real networks, against the probes that they cost.
//!
//! The networks are those of the Internet Topology Zoo (Knight et al., 2011), read from `topologies/*.graphml`
//! in the folder `CODECO_DATA` (not in this repository). One member runs NetMA's core at each place. A round
//! trip is the shortest path in fibre, plus up to 2 ms of access at each end; each probe is up to a tenth late.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use codeco_membership::Liveness;
use codeco_membership::network::{Netma, PeerSample};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::MemberId;
use codeco_protocol::path::PathSample;
use codeco_protocol::units::{BootTime, Micros};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};
use crate::testbed::Error;

/// Seconds at which the estimates are judged.
const CHECKS: [u64; 3] = [60, 600, 3_600];
/// Seconds of a round trip for each kilometre of fibre.
const SECONDS_PER_KM: f64 = 1e-5;
const EARTH_RADIUS_KM: f64 = 6_371.0;

/// Options of `coordinates`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder with `topologies/*.graphml`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Number of members that each one connects to, at random.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    peers: u8,
    /// Rounds, each with a seed of its own.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
}

fn between<'a>(text: &'a str, before: &str, after: char) -> Option<&'a str> {
    text.split_once(before)?.1.split(after).next()
}

/// Returns the round trips between all places of a network. A node without a place only joins links.
fn round_trips(graphml: &str) -> Option<Vec<Vec<f64>>> {
    let key = |name: &str| between(graphml.split_once(&format!("attr.name=\"{name}\""))?.1, " id=\"", '"');
    let keys = [key("Latitude")?, key("Longitude")?];
    let place = |node: &str| {
        let read = |key| between(node, &format!("key=\"{key}\">"), '<')?.parse().ok().map(f64::to_radians);
        read(keys[0]).zip(read(keys[1]))
    };
    let nodes: Vec<_> =
        graphml.split("<node ").skip(1).map(|node| (between(node, "id=\"", '"'), place(node))).collect();
    let mut spans = vec![vec![f64::INFINITY; nodes.len()]; nodes.len()];
    for edge in graphml.split("<edge ").skip(1) {
        let end = |name| nodes.iter().position(|(id, _)| *id == between(edge, name, '"'));
        let (from, to) = (end("source=\"")?, end("target=\"")?);
        let angle = nodes[from].1.zip(nodes[to].1).map_or(0.0, |(a, b)| {
            (a.0.sin() * b.0.sin() + a.0.cos() * b.0.cos() * (a.1 - b.1).cos()).min(1.0).acos()
        });
        (spans[from][to], spans[to][from]) =
            (angle * EARTH_RADIUS_KM * SECONDS_PER_KM, angle * EARTH_RADIUS_KM * SECONDS_PER_KM);
    }
    for via in 0..nodes.len() {
        let onward = spans[via].clone();
        for row in &mut spans {
            let there = row[via];
            row.iter_mut().zip(&onward).for_each(|(span, rest)| *span = span.min(there + rest));
        }
    }
    let placed: Vec<usize> =
        (0..nodes.len()).filter(|node| nodes[*node].1.is_some() && spans[0][*node].is_finite()).collect();
    Some(placed.iter().map(|from| placed.iter().map(|to| spans[*from][*to]).collect()).collect())
}

/// Returns for each check the probes per member, and the median and P90 error in per cent among the pairs
/// without a connection. A pair without an estimate counts as 100 %.
#[allow(clippy::cast_precision_loss)]
fn simulate(core: &[Vec<f64>], peers: u8, seed: u64) -> Vec<[f64; 3]> {
    let (count, mut random) = (core.len(), fastrand::Rng::with_seed(seed));
    let access: Vec<f64> = (0..count).map(|_| 2e-4 + random.f64() * 1.8e-3).collect();
    let truth = |from: usize, to: usize| core[from][to] + access[from] + access[to];
    let mut links = vec![BTreeSet::new(); count];
    for from in 0..count {
        for to in random.choose_multiple((0..count).filter(|to| *to != from), peers.into()) {
            links[from].insert(to);
            links[to].insert(from);
        }
    }
    let mut members: Vec<_> =
        (0..count).map(|_| (Netma::new(random.u64(..), BootTime(0)), Vec::new())).collect();
    let (mut points, mut probes, mut results) = (vec![None::<Coordinate>; count], 0, Vec::new());
    for second in 1..=CHECKS[CHECKS.len() - 1] {
        for (from, (netma, probed)) in members.iter_mut().enumerate() {
            let sample = |to: &usize| {
                let (id, span) = (
                    MemberId(*to as u128),
                    Duration::from_secs_f64(truth(from, *to) * (1.0 + random.f64() / 10.0)),
                );
                // No other traffic measures the link, except its handshake.
                let path =
                    PathSample { connection: 1, smoothed: span, acks: 1, sent: 1, lost: 0, mtu: 1_452 };
                let echo = probed.contains(&id).then(|| Micros::from(span));
                (
                    id,
                    PeerSample {
                        path: Some(path),
                        liveness: Some(Liveness::Alive),
                        point: points[*to],
                        echo,
                    },
                )
            };
            let output = netma.update(
                BootTime(second * 1_000_000),
                &links[from].iter().map(sample).collect::<BTreeMap<_, _>>(),
            );
            (probes, points[from]) = (probes + output.probe.len(), output.coordinate.or(points[from]));
            *probed = output.probe;
        }
        if CHECKS.contains(&second) {
            let pairs = (0..count).flat_map(|from| (0..from).map(move |to| (from, to)));
            let error = |(from, to): (usize, usize)| {
                let estimate = points[from].zip(points[to]).and_then(|(a, b)| a.estimate(&b));
                estimate
                    .map_or(100.0, |it| (it.round_trip.as_f64() / 1e6 / truth(from, to) - 1.0).abs() * 100.0)
            };
            let mut errors: Vec<f64> =
                pairs.filter(|(from, to)| !links[*from].contains(to)).map(error).collect();
            errors.sort_by(f64::total_cmp);
            let at = |percent: usize| errors.get(errors.len() * percent / 100).copied().unwrap_or(0.0);
            results.push([probes as f64 / count as f64, at(50), at(90)]);
        }
    }
    results
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let folder = data_folder(options.data.as_deref())?.join("topologies");
    let entries = std::fs::read_dir(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    let files = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|it| it == "graphml"));
    let mut report =
        Report::new("coordinates", seed, options.rounds, &format!("{} peers", options.peers), bars);
    for file in files.collect::<BTreeSet<_>>() {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        let core = round_trips(&std::fs::read_to_string(&file)?).filter(|core| core.len() > 1);
        let core = core.ok_or_else(|| {
            format!("{}: expected linked nodes with Latitude and Longitude", file.display())
        })?;
        eprintln!("{name}: {} places", core.len());
        let rounds: Vec<_> = (0..options.rounds)
            .map(|round| simulate(&core, options.peers, seed.wrapping_add(round)))
            .collect();
        for (check, seconds) in CHECKS.into_iter().enumerate() {
            for (column, (metric, unit)) in
                [("probes", "per member"), ("median error", "%"), ("P90 error", "%")].into_iter().enumerate()
            {
                let values = rounds.iter().map(|round| round[check][column]).collect();
                report.add(&Samples { case: format!("{name} after {seconds} s"), metric, unit, values });
            }
        }
    }
    Ok(report)
}
