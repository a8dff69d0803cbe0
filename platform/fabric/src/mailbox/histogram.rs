//! A histogram of durations, small enough for every actor to have several.

use codeco_protocol::units::Micros;

/// One bucket per power of two of microseconds: bucket `i` counts durations in `[2^(i-1), 2^i)` µs, bucket 0
/// less than 1 µs, and the last one (from about 9 minutes) everything longer.
const BUCKETS: usize = 31;

/// Counts of durations by order of magnitude.
#[derive(Debug, Clone, Default)]
pub(super) struct Histogram {
    buckets: [u32; BUCKETS],
    longest: Micros,
}

impl Histogram {
    pub(super) fn record(&mut self, duration: Micros) {
        // The number of significant bits is the index of the bucket.
        let magnitude = (u64::BITS - duration.0.leading_zeros()) as usize;
        let bucket = &mut self.buckets[magnitude.min(BUCKETS - 1)];
        *bucket = bucket.saturating_add(1);
        self.longest = self.longest.max(duration);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (bucket, count) in self.buckets.iter_mut().zip(other.buckets) {
            *bucket = bucket.saturating_add(count);
        }
        self.longest = self.longest.max(other.longest);
    }

    /// Returns the quantile `permille` / 1,000, rounded up to a power of two but not beyond the longest sample;
    /// `None` without samples.
    pub(super) fn quantile(&self, permille: u64) -> Option<Micros> {
        let total: u64 = self.buckets.iter().copied().map(u64::from).sum();
        let rank = (total * permille.min(1_000)).div_ceil(1_000).max(1);
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|count| {
            seen += u64::from(*count);
            seen >= rank
        })?;
        Some(if bucket == BUCKETS - 1 { self.longest } else { Micros(1 << bucket).min(self.longest) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_without_samples_has_no_quantile() {
        assert_eq!(Histogram::default().quantile(500), None);
    }

    #[test]
    fn quantile_of_mixed_durations_is_the_bound_of_its_bucket() {
        let mut histogram = Histogram::default();
        for _ in 0..98 {
            histogram.record(Micros(5));
        }
        histogram.record(Micros(900));
        histogram.record(Micros::from_secs(100_000));
        // Quantiles are in thousandths: 5 µs rounds up to 8, and 900 µs to 1,024.
        assert_eq!(histogram.quantile(500), Some(Micros(8)));
        assert_eq!(histogram.quantile(990), Some(Micros(1_024)));
        assert_eq!(histogram.quantile(1_000), Some(Micros::from_secs(100_000)));
    }

    #[test]
    fn quantile_never_exceeds_the_longest_sample() {
        let mut histogram = Histogram::default();
        histogram.record(Micros(600));
        assert_eq!(histogram.quantile(990), Some(Micros(600)));
    }
}
