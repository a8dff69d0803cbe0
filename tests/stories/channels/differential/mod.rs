//! Seeded sequences run directly and through a channel, and must give the same bytes and errors.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the three paths |
//! | `copies` | the programs at both ends, which are this one |
//! | `streams`, `datagrams` | the sequences, and the outcomes that Linux leaves open |
//!
//! `CODECO_SEQUENCES=FIRST..END` sets the seeds of the long story.

pub(crate) mod copies;
mod datagrams;
mod streams;

use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use codeco_protocol::api::TrafficView;
use codeco_tests::netlab::{Fault, Place};
use codeco_tests::{Fleet, NOTED_CALLS, Story, story};
use serde_json::{Value, json};

use super::{Pair, await_channel, lab_with_groups};

pub(crate) const STORIES: &[Story] = &[
    story!(sequences_end_alike_directly_and_through_a_channel, members: 4).needs(&NOTED_CALLS),
    story!(long_ten_thousand_sequences_end_alike_on_each_path, members: 4).needs(&NOTED_CALLS),
];

/// Number of sequences that run at a time. Each has a port of its own, so no byte need name its connection.
const LANES: u16 = 32;
/// Number of seeds in one job of the client.
const JOB_LEN: u64 = 1_000;
/// Time after which a call counts as one that never returns.
const PATIENCE: Duration = Duration::from_secs(40);

/// Random bytes, from which each sequence takes other parts.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut noise = vec![0; 16 << 20];
    fastrand::Rng::with_seed(0).fill(&mut noise);
    noise
});

/// The things that the programs of a sequence have seen, in order.
type Transcript = Vec<String>;

fn sequences_end_alike_directly_and_through_a_channel() {
    compare_on_each_path(&(0..200));
}

fn long_ten_thousand_sequences_end_alike_on_each_path() {
    let seeds = std::env::var("CODECO_SEQUENCES").unwrap_or_else(|_| "0..10000".to_owned());
    let (first, end) = seeds.split_once("..").expect("CODECO_SEQUENCES is FIRST..END");
    compare_on_each_path(&(first.parse().unwrap()..end.parse().unwrap()));
}

fn compare_on_each_path(seeds: &Range<u64>) {
    let mut lab = lab_with_groups();
    let via = |view: TrafficView| view.receivers[0].via.clone();

    let near = pair(&lab.fleet, "near", "edge-1", 9_000);
    compare(&near, "within a node", seeds);
    let far = pair(&lab.fleet, "far", "edge-2", 9_100);
    compare(&far, "between nodes", seeds);

    let cut = Fault::Cut { of: vec![Place::Agent(0)], with: vec![Place::Agent(1)] };
    let _cut = cut.apply(&mut lab).unwrap();
    // An idle line may have closed, and one sequence dials it again.
    compare(&far, "after the cut", &(0..1));
    await_channel(&lab.fleet, "far", |view| via(view.clone()).is_some());
    compare(&far, "through a relay", seeds);

    for view in lab.fleet.get::<TrafficView>("channels").unwrap() {
        assert_eq!((view.failed, view.dropped), (0, 0), "{view:?}");
    }
}

/// Starts a client in `edge-1`, with a channel to each port of its server.
fn pair(fleet: &Fleet, name: &str, server_cluster: &str, first_port: u16) -> Pair {
    let mut pair = Pair::new(fleet, name, ["edge-1", server_cluster]);
    let program = std::env::current_exe().unwrap();
    let services = &mut pair.manifest["spec"]["codecoapp-msspec"];
    for (index, role) in [copies::CLIENT, copies::SERVER].into_iter().enumerate() {
        services[index]["podspec"]["containers"][0]["command"] =
            json!([program, role, pair.jobs, first_port.to_string()]);
    }
    let channel = |port: u16| json!({ "channelName": format!("lane-{port}"), "otherService": { "serviceName": "server", "port": port } });
    services[0]["serviceChannels"] = (first_port..first_port + LANES).map(channel).collect::<Value>();
    pair.apply(fleet)
}

fn compare(pair: &Pair, path: &str, seeds: &Range<u64>) {
    let began = Instant::now();
    let mut first = seeds.start;
    while first < seeds.end {
        let end = seeds.end.min(first + JOB_LEN);
        let found = pair.begin(&json!([first, end])).result();
        let differences = found["differences"].as_str().unwrap();
        assert!(differences.is_empty(), "{path}:\n{differences}");
        assert_eq!(found["alike"], end - first);
        first = end;
    }
    println!("{path}: the seeds {seeds:?} differ in nothing, in {:.1?}", began.elapsed());
}
