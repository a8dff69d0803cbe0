//! The memory of a learner over a long time.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use codeco_federation::rehearsal::{Stage, rehearse};
use codeco_federation::{SharedModel, Site, SiteConfig, Terms};
use codeco_learning::WINDOW;
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::Job;
use codeco_protocol::gossip::{LoadFact, LoadSeries};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_training::run_job;

const STEP_MS: u32 = 600;
/// Load steps between two rounds. Three sites train twenty steps in each, so there are as many of both kinds.
const ROUND_EVERY: u64 = 60;

/// Trains in this process, so that a leak of the trainer counts too.
struct InProcess;

impl Stage for InProcess {
    fn train(&mut self, _: &ClusterName, job: Job) -> Option<Forecaster> {
        run_job(job)
    }
}

fn summary(newest: u64) -> LoadFact {
    let window = (newest..).take(WINDOW).map(|step| u16::try_from(step % 16 * 50).unwrap()).collect();
    let series = LoadSeries { window, season: Vec::new(), mean: 400, median: 400 };
    LoadFact { step_ms: STEP_MS, newest, cpu: series.clone(), memory: series }
}

fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
#[ignore = "long tier: .ci/run full"]
fn long_memory_is_flat_over_100_000_steps_of_load_and_of_training() {
    let names = ["a", "b", "c"].map(|name| ClusterName::new(name).unwrap());
    let config = SiteConfig { group: "fleet".into(), step_ms: STEP_MS };
    let site = |(seed, name): (u8, &ClusterName)| (name.clone(), Site::new(config.clone(), [seed; 32]));
    let mut sites: BTreeMap<_, _> = (0..).zip(&names).map(site).collect();
    let mut model = SharedModel::first();
    let mut resident = Vec::new();
    for step in 1..=100_000 {
        sites.values_mut().for_each(|site| site.dataset().add_summary(MemberId(1), &summary(step)));
        if step % ROUND_EVERY == 0 {
            let terms =
                Terms { id: step.into(), group: "fleet".into(), step_ms: STEP_MS, model: model.clone() };
            model =
                rehearse(step, terms, &names, &mut sites, &mut InProcess).unwrap().0.result.unwrap_or(model);
            sites.values_mut().for_each(|site| drop((site.poll_choice(step), site.checkpoint())));
        }
        if step % 10_000 == 0 {
            resident.push(resident_kib());
        }
    }
    println!("KiB after each 10,000 steps: {resident:?}; {} rounds with a result", model.rounds);
    assert!(model.rounds > 0);
    // The datasets are full after 10,000 steps, and have gone round their buffers after 20,000.
    assert!(resident[9] <= resident[2] + 1_024, "{resident:?}");
}
