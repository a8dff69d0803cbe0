//! Power when idle and at full load, learnt from measurements of power and load. Load is the CPU's
//! utilisation, from 0 to 1.

use codeco_protocol::units::MilliWatts;

/// Number of load bins; each covers a tenth.
const BINS: usize = 10;
/// Cap on the sample count of a running mean, so that the mean keeps adapting.
const SAMPLES_MAX: f64 = 200.0;
/// Minimum spread of the observed loads for fitting a line.
const LOAD_SPREAD_MIN: f64 = 0.3;
/// Idle power as a share of full-load power, assumed until a line can be fitted. It is the median of
/// published results (`codeco-bench power`).
const IDLE_SHARE: f64 = 0.25;
/// Minimum relative change for publishing a new range.
const CHANGE_MIN: f64 = 0.1;

/// Returns the power at `load`, interpolated linearly between idle and full load. `codeco-bench power` checks
/// this model against published results of about 700 machines: the error in mean power over all loads is 5 %
/// at the median and 13 % at the 95th percentile.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
#[must_use]
pub fn power_at(idle: MilliWatts, full: MilliWatts, load: f64) -> MilliWatts {
    MilliWatts(idle.0 + (full.saturating_sub(idle).as_f64() * load.clamp(0.0, 1.0)).round() as u64)
}

/// Running means of the measurements at similar loads.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Bin {
    load: f64,
    watts: f64,
    count: f64,
}

/// Estimates a node's idle and full-load power.
#[derive(Debug, Clone, Default)]
pub struct PowerRange {
    bins: [Bin; BINS],
    // Idle and full-load power in watts, as `estimate` last adopted them.
    published: Option<(f64, f64)>,
}

impl PowerRange {
    /// Records the power measured at `load`, a share from 0 to 1.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
    pub fn learn(&mut self, load: f64, power: MilliWatts) {
        if !(0.0..=1.0).contains(&load) {
            return;
        }
        let bin = &mut self.bins[((load * BINS as f64) as usize).min(BINS - 1)];
        bin.count = (bin.count + 1.0).min(SAMPLES_MAX);
        bin.load += (load - bin.load) / bin.count;
        bin.watts += (power.as_f64() / 1e3 - bin.watts) / bin.count;
    }

    /// Returns idle and full-load power in watts, from a line fitted to the measurements. If the observed loads
    /// are too similar for that and `may_guess`, assumes a typical machine's idle share.
    fn fit(&self, may_guess: bool) -> Option<(f64, f64)> {
        let filled_bins = || self.bins.iter().filter(|bin| bin.count > 0.0);
        let count = filled_bins().map(|_| 1.0).sum::<f64>();
        if count == 0.0 {
            return None;
        }
        let (mean_load, mean_watts) = (
            filled_bins().map(|b| b.load).sum::<f64>() / count,
            filled_bins().map(|b| b.watts).sum::<f64>() / count,
        );
        let (load_min, load_max) =
            filled_bins().fold((1.0_f64, 0.0_f64), |(a, b), bin| (a.min(bin.load), b.max(bin.load)));
        if load_max - load_min >= LOAD_SPREAD_MIN {
            // Least squares over the bins. A falling line or a negative idle power is implausible: use the
            // fallback.
            let sum_of_squares: f64 = filled_bins().map(|bin| (bin.load - mean_load).powi(2)).sum();
            let slope =
                filled_bins().map(|bin| (bin.load - mean_load) * (bin.watts - mean_watts)).sum::<f64>()
                    / sum_of_squares;
            let idle = mean_watts - slope * mean_load;
            if slope > 0.0 && idle >= 0.0 {
                return Some((idle, idle + slope));
            }
        }
        // The fallback: the line through the mean whose idle power is `IDLE_SHARE` of its full-load power.
        let full = mean_watts / (IDLE_SHARE + (1.0 - IDLE_SHARE) * mean_load);
        may_guess.then_some((IDLE_SHARE * full, full))
    }

    /// Returns idle and full-load power for placement. The result stays the same until the estimate moves by
    /// a tenth.
    ///
    /// Counters cover the CPU and memory, but not fans, disks and losses. So if an operator has `declared`
    /// the whole machine's idle power, the counters supply only the increase under load, and only once it is
    /// measured: a guess is no better than the declaration.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn estimate(
        &mut self,
        declared: Option<(MilliWatts, MilliWatts)>,
    ) -> Option<(MilliWatts, MilliWatts)> {
        let (idle, full) = self.fit(declared.is_none()).or(self.published)?;
        let has_moved = |old: f64, now: f64| (old - now).abs() > CHANGE_MIN * old;
        let still_valid =
            self.published.filter(|old_range| !has_moved(old_range.0, idle) && !has_moved(old_range.1, full));
        let (idle, full) = *self.published.insert(still_valid.unwrap_or((idle, full)));
        let milliwatts = |watts: f64| MilliWatts((watts * 1e3).round() as u64);
        let idle_known = declared.map_or(milliwatts(idle), |(idle, _)| idle);
        Some((idle_known, idle_known + milliwatts(full - idle)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watts(watts: u64) -> MilliWatts {
        MilliWatts(watts * 1_000)
    }

    #[test]
    fn range_follows_from_power_at_different_loads() {
        let mut range = PowerRange::default();
        assert_eq!(range.estimate(None), None, "nothing measured");
        // The points lie on the line from 20 W when idle to 120 W at full load.
        for (load, power) in [(0.1, 30), (0.5, 70), (0.9, 110), (0.5, 70)] {
            range.learn(load, watts(power));
        }
        let (idle, full) = range.estimate(None).unwrap();
        assert!(idle.0.abs_diff(20_000) < 10 && full.0.abs_diff(120_000) < 10, "{idle:?} {full:?}");
        // With a declared idle power of 60 W, the measured increase of 100 W is added to it; the declared
        // full-load power is ignored.
        let (idle, full) = range.estimate(Some((watts(60), watts(100)))).unwrap();
        assert!(idle == watts(60) && full.0.abs_diff(160_000) < 10, "{idle:?} {full:?}");
    }

    #[test]
    fn range_at_constant_load_assumes_the_typical_idle_share() {
        let mut range = PowerRange::default();
        range.learn(0.2, watts(40));
        // 40 W at load 0.2 lies on the line from 25 W to 100 W.
        assert_eq!(range.estimate(None), Some((watts(25), watts(100))));
    }

    #[test]
    fn guess_does_not_replace_a_declared_range() {
        let (mut range, declared) = (PowerRange::default(), Some((watts(60), watts(100))));
        range.learn(0.2, watts(40));
        assert_eq!(range.estimate(declared), None);
        range.learn(0.7, watts(90));
        assert_eq!(range.estimate(declared), Some((watts(60), watts(160))));
    }

    #[test]
    fn range_changes_only_when_it_is_off_by_a_tenth() {
        let mut range = PowerRange::default();
        range.learn(1.0, watts(100));
        let published = range.estimate(None);
        range.learn(1.0, watts(110));
        assert_eq!(range.estimate(None), published, "a mean of 105 W is too close");
        (0..9).for_each(|_| range.learn(1.0, watts(200)));
        assert_ne!(range.estimate(None), published);
    }
}
