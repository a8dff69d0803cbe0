//! The day and the week: the course of the load at this time on earlier days.
//!
//! Days are those of UTC. A median is always taken over an odd number of days, for which the oldest may be left out, so
//! that most of them stand behind it.

use std::fmt;

use super::{History, STEPS_PER_DAY};

/// The history reaches this many whole days back, with room for the steps before that time.
const DAYS_BACK_MAX: u64 = 13;
/// Most days in a median.
const DAYS_MAX: usize = 7;
/// Steps whose mean is the level of the load.
pub(super) const LEVEL_STEPS: u32 = 5;
/// Load added to both sides of a ratio, since a small part of a replica makes no difference.
pub(super) const SLIGHT_LOAD: f64 = 0.5;
/// A usual rise is ordered this many steps earlier than a start needs, since it is not punctual.
const EARLY_STEPS: u32 = 2;
/// A usual rise exceeds the highest load of this many steps before it…
const CALM_STEPS: u32 = 30;
/// …by this factor.
const RISE_FACTOR: f64 = 1.15;
/// Today's difference from the usual level halves in this many steps of an outlook.
const OUTLOOK_HALF_LIFE_STEPS: f64 = 120.0;

/// A kind of days.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Days {
    /// Any day.
    All,
    /// Monday to Friday.
    Weekdays,
    /// Saturday and Sunday.
    Weekends,
}

impl Days {
    fn of(step: u64) -> Self {
        // The epoch began on a Thursday.
        if matches!(step / STEPS_PER_DAY % 7, 2 | 3) { Self::Weekends } else { Self::Weekdays }
    }
}

impl fmt::Display for Days {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "of day",
            Self::Weekdays => "on weekdays",
            Self::Weekends => "at weekends",
        })
    }
}

/// A point of the forecast.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Expected {
    /// The step.
    pub step: u64,
    /// Its likely load, in replicas.
    pub load: f64,
}

/// The load around this time on one earlier day.
#[derive(Debug, Clone, Copy)]
pub(super) struct Day {
    kind: Days,
    /// The mean of the steps up to this time.
    pub(super) level: f64,
    /// The highest load within the horizon after this time.
    pub(super) peak: f64,
    /// The highest load before this time, against which a rise counts.
    calm: f64,
    /// The highest load within the horizon and a little more.
    early_peak: f64,
    /// The median of the steps around the end of that time, which a brief spike does not move.
    lasting: f64,
}

impl Day {
    /// Returns the factor by which the load rose.
    pub(super) fn growth(&self) -> f64 {
        (self.peak + SLIGHT_LOAD) / (self.level + SLIGHT_LOAD)
    }

    fn has_risen(&self) -> bool {
        self.lasting > RISE_FACTOR * self.calm
    }
}

/// The earlier days at one step.
#[derive(Debug, Clone)]
pub(super) struct Season {
    today: Days,
    /// The days that are known at this time, latest first.
    days: Vec<Day>,
}

impl Season {
    pub(super) fn at(history: &History, step: u64) -> Self {
        let horizon = history.horizon();
        let day = |back: u64| {
            let then = step.checked_sub(back * STEPS_PER_DAY)?;
            let end = then + u64::from(horizon);
            let early_end = end + u64::from(EARLY_STEPS);
            Some(Day {
                kind: Days::of(end),
                level: history.mean(then, LEVEL_STEPS)?,
                peak: history.peak(end, horizon)?,
                calm: history.peak(then, CALM_STEPS)?,
                early_peak: history.peak(early_end, horizon + EARLY_STEPS)?,
                lasting: median(history.loads(early_end + u64::from(LEVEL_STEPS / 2), LEVEL_STEPS))?,
            })
        };
        let mut days = Vec::with_capacity(2 * DAYS_MAX);
        days.extend((1..=DAYS_BACK_MAX).filter_map(day));
        Self { today: Days::of(step.saturating_add(horizon.into())), days }
    }

    /// Returns the days of one kind, latest first.
    pub(super) fn days(&self, kind: Days) -> impl Iterator<Item = &Day> {
        self.days.iter().filter(move |day| kind == Days::All || day.kind == kind).take(DAYS_MAX)
    }

    /// Returns the kind of today, or all days until two of that kind are known.
    pub(super) fn like_today(&self) -> Days {
        if self.days(self.today).count() >= 2 { self.today } else { Days::All }
    }

    /// Returns the median of a figure over the days of one kind.
    pub(super) fn usual(&self, kind: Days, figure: impl Fn(&Day) -> f64) -> Option<f64> {
        median(self.days(kind).map(figure))
    }

    /// Returns the load to expect if it rose at this time on most days like today. `level` is the present one.
    pub(super) fn usual_rise(&self, level: f64) -> Option<f64> {
        let kind = self.like_today();
        if !self.rises_on(kind)? {
            return None;
        }
        let peak = self.usual(kind, |day| day.early_peak)?;
        let usual_level = self.usual(kind, |day| day.level)?;
        Some(peak + level - usual_level).filter(|expected| *expected > 0.0)
    }

    /// Names the days of a rise: today's kind only if the load is known not to rise on the others.
    pub(super) fn days_of_rise(&self) -> Days {
        let others = if self.today == Days::Weekdays { Days::Weekends } else { Days::Weekdays };
        let is_apart = self.rises_on(self.today) == Some(true) && self.rises_on(others) == Some(false);
        if is_apart { self.today } else { Days::All }
    }

    fn rises_on(&self, kind: Days) -> Option<bool> {
        self.usual(kind, |day| f64::from(day.has_risen())).map(|vote| vote > 0.0)
    }
}

/// Returns the median of the first values, of which it takes an odd number up to [`DAYS_MAX`].
fn median(figures: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values = [0.0; DAYS_MAX];
    let count = values.iter_mut().zip(figures).map(|(slot, value)| *slot = value).count();
    let middle = count.checked_sub(1)? / 2;
    let odd = &mut values[..=2 * middle];
    odd.sort_unstable_by(f64::total_cmp);
    Some(odd[middle])
}

/// Returns the likely loads of the steps after the history: the usual course, beginning at the present level.
pub(super) fn outlook(history: &History, steps: u32) -> Vec<Expected> {
    let Some((now, level)) = history.last_step().and_then(|now| Some((now, history.mean(now, LEVEL_STEPS)?)))
    else {
        return Vec::new();
    };
    let usual_at = |step: u64| {
        let season = Season::at(history, step);
        season.usual(season.like_today(), |day| day.level)
    };
    let difference = usual_at(now).map_or(0.0, |usual| level - usual);
    let expected = |ahead: u64| {
        let step = now.saturating_add(ahead);
        let remaining = difference * 0.5_f64.powf(ahead as f64 / OUTLOOK_HALF_LIFE_STEPS);
        // The mean that ends a little later has this step in its middle.
        let usual = usual_at(step.saturating_add(u64::from(LEVEL_STEPS / 2)));
        Expected { step, load: usual.map_or(level, |usual| (usual + remaining).max(0.0)) }
    };
    (1..=u64::from(steps).min(STEPS_PER_DAY)).map(expected).collect()
}
