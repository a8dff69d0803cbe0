//! A small neural model of the highest load within the horizon, as quantiles.
//!
//! It is a linear map beside one hidden layer. Inputs and outputs are logarithms of ratios to the present level, so one
//! set of weights serves services of all sizes. `codeco-bench scaling-model` trains the weights with burn; using them
//! is plain arithmetic.

use super::History;
use super::season::{Day, Days, LEVEL_STEPS, SLIGHT_LOAD, Season};
use super::weights::{BIAS, HIDDEN, HIDDEN_BIAS, LINEAR, OUTPUT};

/// Number of inputs.
pub const INPUTS: usize = 24;
/// Number of hidden units.
pub const UNITS: usize = 16;
/// The quantiles that are forecast.
pub const QUANTILES: [f32; 3] = [0.5, 0.9, 0.98];
/// Number of outputs.
pub const OUTPUTS: usize = QUANTILES.len();

/// Logarithms are multiplied by this, which brings usual changes near 1.
const GAIN: f64 = 4.0;
/// Bound on the size of inputs and outputs.
const BOUND: f64 = 8.0;

/// The model's view of the latest step of a history.
#[derive(Debug, Clone, Copy)]
pub struct Inputs {
    /// The values of the input layer.
    pub values: [f32; INPUTS],
    level: f64,
}

impl Inputs {
    /// Returns the inputs at the latest step; `None` without a recent load.
    #[must_use]
    pub fn latest(history: &History) -> Option<Self> {
        let step = history.last_step()?;
        Some(Self::at(history, step, history.mean(step, LEVEL_STEPS)?, &Season::at(history, step)))
    }

    /// An unknown load counts as the present level.
    #[allow(clippy::cast_possible_truncation)]
    pub(super) fn at(history: &History, step: u64, level: f64, season: &Season) -> Self {
        let horizon = history.horizon();
        let relative = |load: Option<f64>| load.map_or(0.0, |load| change(level, load));
        let growth = |factor: Option<f64>| factor.map_or(0.0, scaled);
        let before = |steps: u64| relative(history.load_at(step.saturating_sub(steps)));
        // Jobs that run every half hour or hour show in the horizon of one period ago.
        let period_ago = |period: u64| {
            let last = step.saturating_add(horizon.into()).checked_sub(period);
            relative(last.and_then(|last| history.peak(last.min(step), horizon)))
        };
        let like_today = season.like_today();
        let values = [
            before(0),
            before(1),
            before(2),
            before(3),
            relative(history.peak(step, LEVEL_STEPS)),
            relative(history.mean(step, 15)),
            relative(history.peak(step, 15)),
            relative(history.mean(step, 60)),
            relative(history.peak(step, 60)),
            relative(history.peak(step, 240)),
            roughness(history, step, 10),
            roughness(history, step, 60),
            period_ago(30),
            period_ago(60),
            growth(season.days(Days::All).next().map(Day::growth)),
            growth(season.usual(Days::All, Day::growth)),
            growth(season.usual(like_today, Day::growth)),
            growth(season.days(Days::All).map(Day::growth).reduce(f64::max)),
            relative(season.days(Days::All).next().map(|day| day.peak)),
            relative(season.usual(like_today, |day| day.peak)),
            relative(season.usual(like_today, |day| day.level)),
            relative(season.days(Days::All).map(|day| day.peak).reduce(f64::max)),
            season.days(Days::All).count().min(3) as f32 / 3.0,
            (f64::from(horizon) / 6.0).ln() as f32,
        ];
        Self { values, level }
    }

    /// Returns the output that would have been right if the highest load within the horizon is `peak`.
    #[must_use]
    pub fn target(&self, peak: f64) -> f32 {
        change(self.level, peak)
    }

    /// Returns the [`QUANTILES`] of the highest load within the horizon, by the weights that ship.
    #[must_use]
    pub fn forecast(&self) -> [f64; OUTPUTS] {
        let mut units = HIDDEN_BIAS;
        add_product(&mut units, &self.values, &HIDDEN);
        let mut outputs = BIAS;
        add_product(&mut outputs, &self.values, &LINEAR);
        add_product(&mut outputs, &units.map(|unit| unit.max(0.0)), &OUTPUT);
        outputs.map(|output| {
            let factor = (f64::from(output).clamp(-BOUND, BOUND) / GAIN).exp();
            ((self.level + SLIGHT_LOAD) * factor - SLIGHT_LOAD).max(0.0)
        })
    }
}

fn add_product<const COLUMNS: usize>(sums: &mut [f32; COLUMNS], values: &[f32], rows: &[[f32; COLUMNS]]) {
    for (value, row) in values.iter().zip(rows) {
        for column in 0..COLUMNS {
            sums[column] += value * row[column];
        }
    }
}

#[allow(clippy::cast_possible_truncation)]
fn scaled(factor: f64) -> f32 {
    (factor.ln() * GAIN).clamp(-BOUND, BOUND) as f32
}

fn change(from: f64, to: f64) -> f32 {
    scaled((to + SLIGHT_LOAD) / (from + SLIGHT_LOAD))
}

/// Returns the mean change from step to step of the latest `length` steps, against their level.
fn roughness(history: &History, step: u64, length: u32) -> f32 {
    let (mut changes, mut levels) = (0.0, SLIGHT_LOAD);
    let mut before = None;
    history.loads(step, length).for_each(|load| {
        changes += (load - before.replace(load).unwrap_or(load)).abs();
        levels += load + SLIGHT_LOAD;
    });
    2.0 * scaled(1.0 + changes / levels)
}
