//! Private sites that learn the pattern together. Their hub gathers the rounds.

use std::ffi::OsString;

use codeco_console::local::RuntimeKind;
use codeco_federation::{JobId, Site, SiteConfig};
use codeco_learning::WINDOW;
use codeco_learning::dataset::Example;
use codeco_learning::forecaster::{Forecaster, WEIGHTS};
use codeco_learning::input::ForecastInput;

use super::reader::received;
use super::search::{PATTERN, within_messages};
use super::{tap_hub, write_loads};
use crate::federation::{await_rounds, write_checkpoint};
use crate::stage::Stage;

const STEP_MS: u32 = 900;

/// Returns a site that has seen the pattern for long enough to take part.
fn seasoned_site() -> Site {
    let load = |step: usize| f32::from(PATTERN[step % PATTERN.len()]) / 100.0;
    let mut site = Site::new(SiteConfig { group: "fleet".to_owned(), step_ms: STEP_MS }, [0; 32]);
    for first in 0..400 {
        let window = std::array::from_fn(|step| load(first + step));
        let actual = std::array::from_fn(|step| load(first + WINDOW + step));
        let past = ForecastInput { window, season: None, mean: 0.5, median: 0.5 };
        site.dataset().add(first as u64, Example { past, actual });
    }
    site.handle_trained(JobId::Alone, Forecaster::new(vec![0.0; WEIGHTS]).ok());
    site
}

pub(super) fn private_sites_contribute_to_rounds_and_tell_no_series() {
    let folder = codeco_tests::folder("privacy-").unwrap();
    let (loads, tap) = (write_loads(folder.path()), folder.path().join("tap"));
    let step = STEP_MS.to_string();
    let arguments = |more: &[&str]| -> Vec<OsString> {
        ["--federate", "--load-step-ms", &step].iter().chain(more).map(Into::into).collect()
    };
    let agents = arguments(&["--privacy", "private", "--load-replay", loads.to_str().unwrap()]);
    let hub = arguments(&["--learning", "off"]);
    let stage = Stage::with_hub(3, 1, RuntimeKind::Simulated, agents, hub, |fleet| {
        tap_hub(fleet, &tap);
        (0..3).for_each(|agent| write_checkpoint(fleet, agent, &seasoned_site()));
    });
    await_rounds(&stage, 1);
    stage.event("hub", "RoundSummed", "has the updates of 3 sites", 1);
    let frames = received(&tap, 0);
    let updates = frames.iter().filter(|it| it.label == "hub: answer" && it.bytes.len() >= WEIGHTS);
    assert!(updates.count() >= 3, "the reader has seen an update of each site");
    assert_eq!(within_messages(&frames), Default::default());
    assert!(!frames.iter().any(|frame| frame.text.contains("LoadFact")));
}
