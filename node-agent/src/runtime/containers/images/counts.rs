//! The metrics of images.

use std::collections::BTreeMap;

use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::image_pulls::ImageFailure;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Counts(Mutex<Figures>);

#[derive(Debug, Default)]
struct Figures {
    /// `None` on a node with another runtime.
    held: Option<u32>,
    pulls: u32,
    removals: u32,
    failures: BTreeMap<ImageFailure, u32>,
}

impl Counts {
    /// Returns the metrics of `member`, if it pulls images.
    pub(crate) fn metrics(member: &Member) -> Vec<Metric> {
        let counts = member.components.get::<Self>();
        let figures = counts.0.lock();
        let Some(held) = figures.held else { return Vec::new() };
        let sample = |reason: ImageFailure| {
            let count = figures.failures.get(&reason).copied().unwrap_or(0);
            (vec![("reason", reason.name().to_owned())], f64::from(count))
        };
        vec![
            catalog::IMAGES.value(f64::from(held)),
            catalog::IMAGE_PULLS.value(f64::from(figures.pulls)),
            catalog::IMAGE_PULL_FAILURES.with(ImageFailure::ALL.map(sample).into()),
            catalog::IMAGE_REMOVALS.value(f64::from(figures.removals)),
        ]
    }

    pub(super) fn set_held(&self, count: usize) {
        self.0.lock().held = Some(u32::try_from(count).unwrap_or(u32::MAX));
    }

    pub(super) fn note_pull(&self) {
        self.0.lock().pulls += 1;
    }

    pub(super) fn note_removal(&self) {
        self.0.lock().removals += 1;
    }

    pub(super) fn note_failure(&self, reason: ImageFailure) {
        *self.0.lock().failures.entry(reason).or_default() += 1;
    }
}
