//! Tests of the formulas behind scores. Expected values are worked out by hand.

mod energy;
mod intents;
mod reference;
mod replay;
mod terms;
mod usage;

use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, Micros, MilliCpu, MilliWatts};

use super::score::tests::site;
use super::score::{Part, Ranking, Site, rank};

fn size(millicores: u64, bytes: u64) -> Resources {
    Resources::new(MilliCpu(millicores), Bytes(bytes))
}

/// Returns a site with 70 % of its CPU and 40 % of its memory reserved.
fn busy_site() -> Site {
    Site { free: size(300, 600), ..site("busy", 0) }
}

fn power(idle_watts: u64, full_watts: u64) -> Option<(MilliWatts, MilliWatts)> {
    Some((MilliWatts(idle_watts * 1_000), MilliWatts(full_watts * 1_000)))
}

fn part<'a>(ranking: &'a Ranking, candidate: &str, name: &str) -> Option<&'a Part> {
    ranking.candidates.iter().find(|it| it.name == candidate)?.parts.iter().find(|it| it.name == name)
}

#[track_caller]
fn assert_close(found: &[f64], expected: &[f64]) {
    let are_close = found.iter().zip(expected).all(|(found, expected)| (found - expected).abs() < 1e-6);
    assert!(are_close && found.len() == expected.len(), "found {found:?}, expected {expected:?}");
}
