//! The rules among which a scaler chooses, and the loads that they expect.

use std::fmt;

use super::History;
use super::model::{Inputs, OUTPUTS, QUANTILES};
use super::season::{Day, Days, LEVEL_STEPS, SLIGHT_LOAD, Season};

/// The load for which a candidate provides. No source gives less than the present load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The present load.
    Load,
    /// The present level, grown as it did at this time on the last seven days.
    Day,
    /// The load that followed this time on days like today: weekdays, or weekends.
    Week,
    /// The model's quantile with this index in [`QUANTILES`].
    Model(usize),
}

/// A rule that gives a count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Candidate {
    /// The rule of Kubernetes' autoscaler.
    Hpa,
    /// Replicas for the highest value that a source has had lately.
    Hold {
        /// The source.
        source: Source,
        /// The steps for which a value counts.
        steps: u32,
    },
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Hold { source, steps } = *self else { return f.write_str("HPA") };
        match source {
            Source::Load => f.write_str("load")?,
            Source::Day => f.write_str("day")?,
            Source::Week => f.write_str("week")?,
            Source::Model(index) => {
                write!(f, "model P{:.0}", QUANTILES.get(index).map_or(0.0, |quantile| quantile * 100.0))?;
            }
        }
        write!(f, ", held {steps} min")
    }
}

/// The candidates that a scaler has. Benchmarks leave some out, to show what they add.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Offer {
    /// The HPA's rule and holds of the load.
    Holds,
    /// Those, the day and the week.
    WithoutModel,
    /// Those and the model.
    #[default]
    All,
}

impl Offer {
    /// Lists the candidates, the HPA's rule first.
    pub(super) fn candidates(self) -> impl Iterator<Item = Candidate> {
        const HOLDS: [(Offer, Source, &[u32]); 6] = [
            (Offer::Holds, Source::Load, &[5, 15, 60, 240]),
            (Offer::WithoutModel, Source::Day, &[5, 15, 60]),
            (Offer::WithoutModel, Source::Week, &[5, 15, 60]),
            (Offer::All, Source::Model(0), &[5, 15]),
            (Offer::All, Source::Model(1), &[5, 15, 60]),
            (Offer::All, Source::Model(2), &[5, 15, 60]),
        ];
        let offered = HOLDS.into_iter().filter(move |(from, ..)| *from <= self);
        let holds = offered
            .flat_map(|(_, source, holds)| holds.iter().map(move |&steps| Candidate::Hold { source, steps }));
        std::iter::once(Candidate::Hpa).chain(holds)
    }
}

/// The values of all sources at one step.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Signals {
    pub(super) load: f64,
    /// The load that a usual rise is about to bring.
    pub(super) rise: Option<f64>,
    day: Option<f64>,
    week: Option<f64>,
    model: [f64; OUTPUTS],
}

impl Signals {
    /// `load` is that of `step`, the latest of the history.
    pub(super) fn at(history: &History, step: u64, load: f64, offer: Offer) -> Self {
        let mut signals = Self { load, ..Self::default() };
        if offer == Offer::Holds {
            return signals;
        }
        let level = history.mean(step, LEVEL_STEPS).unwrap_or(load);
        let season = Season::at(history, step);
        signals.rise = season.usual_rise(level);
        let growth = season.usual(Days::All, Day::growth);
        signals.day = growth.map(|growth| (level + SLIGHT_LOAD) * growth - SLIGHT_LOAD);
        signals.week = season.usual(season.like_today(), |day| day.peak);
        if offer == Offer::All {
            signals.model = Inputs::at(history, step, level, &season).forecast();
        }
        signals
    }

    pub(super) fn of(&self, source: Source) -> f64 {
        let expected = match source {
            Source::Load => None,
            Source::Day => self.day,
            Source::Week => self.week,
            Source::Model(index) => self.model.get(index).copied(),
        };
        expected.map_or(self.load, |expected| expected.max(self.load))
    }
}
