//! A node's load history, in two ring buffers. One holds fine buckets, each the mean of the measurements in a
//! short time. The other holds steps, each the mean of sixty fine buckets; a step is the time unit of
//! forecasts.
//!
//! Only [`History::summary`] leaves the node; its window is the last `WINDOW` steps. Each slot of a ring has
//! a fixed position on disk and a checksum, so a torn write loses one bucket.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{FULL_LOAD, HORIZON, LoadFact, LoadSeries, WINDOW};
use codeco_protocol::units::WallTime;

use super::loss::quantile;

/// Fine buckets in one step.
pub const FINE_PER_STEP: u64 = 60;
/// Fine buckets kept: twelve steps.
pub const FINE_SLOTS: usize = 720;
/// Steps kept: one week of five-minute steps.
pub const STEP_SLOTS: usize = 2_016;
/// Steps in one season: one day of five-minute steps.
pub const SEASON: u64 = 288;
/// Bytes of one slot on disk: the number of its bucket or step (8), the four shares of a `LoadSample` (2
/// each), and a checksum (4).
pub const SLOT_LEN: usize = 20;
/// Bytes of both rings on disk.
pub const RINGS_LEN: usize = (FINE_SLOTS + STEP_SLOTS) * SLOT_LEN;
/// Maximum number of missing steps in a window; each is filled with the previous value.
const HOLES_MAX: usize = WINDOW / 4;

/// A load measurement, in thousandths of the node's capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LoadSample {
    /// CPU used.
    pub cpu: u16,
    /// Memory used.
    pub memory: u16,
    /// CPU reserved for replicas.
    pub promised_cpu: u16,
    /// Memory reserved for replicas.
    pub promised_memory: u16,
}

impl LoadSample {
    fn shares(self) -> [u16; 4] {
        [self.cpu, self.memory, self.promised_cpu, self.promised_memory]
    }

    fn of(shares: [u16; 4]) -> Self {
        let [cpu, memory, promised_cpu, promised_memory] = shares.map(|share| share.min(FULL_LOAD));
        Self { cpu, memory, promised_cpu, promised_memory }
    }
}

/// Converts a share to thousandths, clamped to 0…1. Returns `None` if it is not finite.
#[must_use]
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
pub fn thousandths(share: f64) -> Option<u16> {
    share.is_finite().then(|| (share.clamp(0.0, 1.0) * f64::from(FULL_LOAD)).round() as u16)
}

/// A pending write of one slot to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotWrite {
    /// Byte offset from the start of the rings.
    pub offset: u64,
    /// The encoded slot.
    pub bytes: [u8; SLOT_LEN],
}

/// The number of a bucket or step, and its mean; `None` if the slot is empty.
type Slot = Option<(u64, LoadSample)>;

/// The load history of one node.
#[derive(Debug, Clone, PartialEq)]
pub struct History {
    step_ms: u64,
    fine: Vec<Slot>,
    steps: Vec<Slot>,
    /// The fine bucket that is being filled: its number, sums, count.
    open_bucket: Option<(u64, [u64; 4], u64)>,
}

impl History {
    /// Creates an empty history. The step length is at least [`FINE_PER_STEP`] milliseconds.
    #[must_use]
    pub fn new(step_ms: u32) -> Self {
        let step_ms = u64::from(step_ms).max(FINE_PER_STEP);
        Self { step_ms, fine: vec![None; FINE_SLOTS], steps: vec![None; STEP_SLOTS], open_bucket: None }
    }

    /// Restores a history from the rings on disk. Torn or misplaced slots are treated as missing.
    #[must_use]
    pub fn restore(step_ms: u32, rings: &[u8]) -> Self {
        let mut history = Self::new(step_ms);
        for (index, bytes) in rings.as_chunks::<SLOT_LEN>().0.iter().take(FINE_SLOTS + STEP_SLOTS).enumerate()
        {
            // On disk, the fine ring comes first, then the ring of steps.
            let (ring, index) = match index.checked_sub(FINE_SLOTS) {
                None => (&mut history.fine, index),
                Some(index) => (&mut history.steps, index),
            };
            let Some((number, measured)) = decode_slot(bytes) else { continue };
            if slot_index(number, ring.len()) == index {
                ring[index] = Some((number, measured));
            }
        }
        history
    }

    fn fine_ms(&self) -> u64 {
        self.step_ms / FINE_PER_STEP
    }

    /// Returns the number of the step that contains `now`.
    #[must_use]
    pub fn step_of(&self, now: WallTime) -> u64 {
        // Count in whole fine buckets, so that each bucket lies in exactly one step.
        now.0 / self.fine_ms() / FINE_PER_STEP
    }

    /// Adds a measurement and returns the slots to write. If the clock went back, slots are simply
    /// overwritten.
    pub fn add(&mut self, now: WallTime, measured: LoadSample) -> Vec<SlotWrite> {
        let number = now.0 / self.fine_ms();
        let mut writes = Vec::new();
        if let Some((open, sums, count)) = self.open_bucket.filter(|(open, ..)| *open != number) {
            writes = self.close_bucket(open, sums, count);
            self.open_bucket = None;
        }
        let (_, sums, count) = self.open_bucket.get_or_insert((number, [0; 4], 0));
        for (sum, share) in sums.iter_mut().zip(measured.shares()) {
            *sum += u64::from(share.min(FULL_LOAD));
        }
        *count += 1;
        writes
    }

    /// Stores a finished bucket, recomputes the mean of its step, and returns the writes for both slots.
    fn close_bucket(&mut self, number: u64, sums: [u64; 4], count: u64) -> Vec<SlotWrite> {
        let mean = mean(sums, count);
        self.fine[slot_index(number, FINE_SLOTS)] = Some((number, mean));
        let step = number / FINE_PER_STEP;
        let first = step * FINE_PER_STEP;
        let (mut sums, mut count) = ([0; 4], 0);
        for bucket in first..first + FINE_PER_STEP {
            // The slot may hold a bucket from another turn of the ring.
            if let Some((stored_number, measured)) = self.fine[slot_index(bucket, FINE_SLOTS)]
                && stored_number == bucket
            {
                for (sum, share) in sums.iter_mut().zip(measured.shares()) {
                    *sum += u64::from(share);
                }
                count += 1;
            }
        }
        let step_mean = self::mean(sums, count);
        self.steps[slot_index(step, STEP_SLOTS)] = Some((step, step_mean));
        vec![
            SlotWrite { offset: offset(0, number, FINE_SLOTS), bytes: encode_slot(number, mean) },
            SlotWrite { offset: offset(FINE_SLOTS, step, STEP_SLOTS), bytes: encode_slot(step, step_mean) },
        ]
    }

    /// The mean of one step.
    #[must_use]
    pub fn step(&self, number: u64) -> Option<LoadSample> {
        self.steps[slot_index(number, STEP_SLOTS)]
            .filter(|(found, _)| *found == number)
            .map(|(_, measured)| measured)
    }

    /// Returns the summary to publish: the last complete steps, in thousandths and clamped. A missing step
    /// repeats the previous value rather than zero. Returns `None` if too many are missing.
    #[must_use]
    pub fn summary(&self, now: WallTime) -> Option<LoadFact> {
        let newest = self.step_of(now).checked_sub(1)?;
        // The newest step itself must not be missing.
        self.step(newest)?;
        let series = |read: fn(LoadSample) -> u16| self.series(newest, read);
        Some(LoadFact {
            step_ms: u32::try_from(self.step_ms).ok()?,
            newest,
            cpu: series(|measured| measured.cpu)?,
            memory: series(|measured| measured.memory)?,
        })
    }

    fn series(&self, newest: u64, read: fn(LoadSample) -> u16) -> Option<LoadSeries> {
        let first = newest.checked_sub(WINDOW as u64 - 1)?;
        let mut window = Vec::with_capacity(WINDOW);
        let mut holes = 0;
        for number in first..=newest {
            match (self.step(number), window.last()) {
                (Some(measured), _) => window.push(read(measured)),
                (None, Some(before)) if holes < HOLES_MAX => {
                    holes += 1;
                    window.push(*before);
                }
                (None, _) => return None,
            }
        }
        // The loads that followed this time one season ago; empty unless all are known.
        let season_from = (newest + 1).checked_sub(SEASON);
        let season = season_from.and_then(|from| {
            (from..from + HORIZON as u64)
                .map(|number| self.step(number).map(read))
                .collect::<Option<Vec<_>>>()
        });
        // The known steps of the last season, for the long-term mean and median.
        let known: Vec<f32> = (newest.saturating_sub(SEASON - 1)..=newest)
            .filter_map(|number| self.step(number).map(|measured| f32::from(read(measured))))
            .collect();
        #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let (mean, median) = (
            (known.iter().sum::<f32>() / known.len().max(1) as f32).round() as u16,
            quantile(&known, 0.5).round() as u16,
        );
        Some(LoadSeries { window, season: season.unwrap_or_default(), mean, median })
    }
}

fn mean(sums: [u64; 4], count: u64) -> LoadSample {
    LoadSample::of(sums.map(|sum| u16::try_from(sum / count.max(1)).unwrap_or(FULL_LOAD)))
}

fn slot_index(number: u64, slots: usize) -> usize {
    usize::try_from(number % slots as u64).unwrap_or(0)
}

/// Returns the byte offset of `number` in a ring of `slots` slots that begins at slot `first`.
fn offset(first: usize, number: u64, slots: usize) -> u64 {
    ((first + slot_index(number, slots)) * SLOT_LEN) as u64
}

fn encode_slot(number: u64, measured: LoadSample) -> [u8; SLOT_LEN] {
    let mut bytes = [0; SLOT_LEN];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    for (place, share) in bytes[8..16].as_chunks_mut::<2>().0.iter_mut().zip(measured.shares()) {
        place.copy_from_slice(&share.to_le_bytes());
    }
    let checksum = crc32fast::hash(&bytes[..16]);
    bytes[16..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

fn decode_slot(bytes: &[u8]) -> Option<(u64, LoadSample)> {
    let bytes: &[u8; SLOT_LEN] = bytes.try_into().ok()?;
    let checksum = crc32fast::hash(&bytes[..16]);
    if bytes[16..] != checksum.to_le_bytes() {
        return None;
    }
    let number = u64::from_le_bytes(bytes[..8].try_into().ok()?);
    let share = |at: usize| u16::from_le_bytes([bytes[8 + 2 * at], bytes[9 + 2 * at]]);
    Some((number, LoadSample::of(std::array::from_fn(share))))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Length of a step in milliseconds, which makes a fine bucket 10 ms.
    const STEP: u32 = 600;

    fn measured(cpu: u16) -> LoadSample {
        LoadSample { cpu, memory: 500, promised_cpu: 100, promised_memory: 100 }
    }

    /// Adds one measurement to each fine bucket of `steps`.
    fn fill(history: &mut History, rings: &mut [u8], steps: std::ops::Range<u64>, cpu: impl Fn(u64) -> u16) {
        for bucket in steps.start * FINE_PER_STEP..steps.end * FINE_PER_STEP {
            let writes = history.add(WallTime(bucket * 10), measured(cpu(bucket / FINE_PER_STEP)));
            for write in writes {
                let at = usize::try_from(write.offset).unwrap();
                rings[at..at + SLOT_LEN].copy_from_slice(&write.bytes);
            }
        }
    }

    #[test]
    fn history_read_back_from_its_file_gives_the_same_summary() {
        let (mut history, mut rings) = (History::new(STEP), vec![0; RINGS_LEN]);
        fill(&mut history, &mut rings, 1_000..1_400, |step| u16::try_from(step % 100).unwrap() * 10);
        let now = WallTime(1_399 * u64::from(STEP) + 5);
        let summary = history.summary(now).unwrap();
        assert_eq!(summary.check(), Ok(()));
        assert_eq!(summary.newest, 1_398);
        assert_eq!(summary.cpu.window.last(), Some(&980));
        assert_eq!(summary.cpu.season[0], u16::try_from((1_399 - 288) % 100).unwrap() * 10);
        assert_eq!(History::restore(STEP, &rings).summary(now), Some(summary));
    }

    #[test]
    fn history_skips_torn_slots_and_garbage() {
        let (mut history, mut rings) = (History::new(STEP), vec![0; RINGS_LEN]);
        fill(&mut history, &mut rings, 0..40, |_| 300);
        // A byte of the CPU share in the slot of step 30.
        let torn = FINE_SLOTS * SLOT_LEN + 30 * SLOT_LEN + 9;
        rings[torn] ^= 0xff;
        let restored = History::restore(STEP, &rings);
        assert_eq!(restored.step(30), None);
        assert_eq!(restored.step(29).map(|m| m.cpu), Some(300));
        assert_eq!(
            restored.summary(WallTime(39 * 600)).unwrap().cpu.window,
            vec![300; WINDOW],
            "held, not zero"
        );
        let garbage: Vec<u8> = (0..RINGS_LEN).map(|i| u8::try_from(i % 251).unwrap()).collect();
        assert_eq!(History::restore(STEP, &garbage), History::new(STEP));
    }

    #[test]
    fn summary_is_none_if_the_history_is_short_or_has_many_holes() {
        let (mut history, mut rings) = (History::new(STEP), vec![0; RINGS_LEN]);
        fill(&mut history, &mut rings, 0..10, |_| 300);
        assert_eq!(history.summary(WallTime(9 * 600)), None);
        fill(&mut history, &mut rings, 20..40, |_| 300);
        assert_eq!(history.summary(WallTime(39 * 600)), None, "ten of the last 24 steps are missing");
        assert_eq!(history.summary(WallTime(80 * 600)), None, "the newest is missing");
    }

    #[test]
    fn share_is_clamped_and_nan_is_unknown() {
        assert_eq!(thousandths(f64::NAN), None);
        assert_eq!(
            (thousandths(-3.0), thousandths(0.25), thousandths(7.0)),
            (Some(0), Some(250), Some(FULL_LOAD))
        );
    }

    /// Returns the CPU summary at step `now`, after one measurement in each step that has a load.
    fn series_at(now: u16, cpu: impl Fn(u16) -> Option<u16>) -> Option<LoadSeries> {
        let time = |step| WallTime(u64::from(step) * u64::from(STEP));
        let mut history = History::new(STEP);
        for step in 0..=now {
            let Some(cpu) = cpu(step) else { continue };
            history.add(time(step), measured(cpu));
        }
        history.summary(time(now)).map(|summary| summary.cpu)
    }

    #[test]
    fn step_with_unevenly_filled_buckets_is_the_mean_of_their_means() {
        let mut history = History::new(STEP);
        for (at_ms, cpu) in [(600, 100), (609, 300), (1_190, 600), (1_200, 0)] {
            history.add(WallTime(at_ms), measured(cpu));
        }
        assert_eq!(history.step(1), Some(measured(400)));
    }

    #[test]
    fn summary_tolerates_six_missing_steps_but_not_seven() {
        for (missing, expected) in [(10..16, Some(9)), (10..17, None)] {
            let series = series_at(24, |step| if missing.contains(&step) { None } else { Some(step) });
            assert_eq!(series.map(|series| series.window[15]), expected);
        }
    }

    #[test]
    fn summary_of_a_longer_history_takes_season_mean_and_median_from_the_last_day() {
        // The last day is steps 12 to 299, and the lower of its two middle steps is 155.
        let series = series_at(300, |step| Some(2 * step)).unwrap();
        assert_eq!((series.mean, series.median), (311, 310));
        assert_eq!(series.season, (24..48).step_by(2).collect::<Vec<u16>>());
    }

    proptest! {
        #[test]
        fn summary_of_any_measurements_is_valid(
            times in proptest::collection::vec((0_u64..60_000, 0_u16..=u16::MAX), 0..400),
        ) {
            let mut history = History::new(STEP);
            for (at, cpu) in times {
                history.add(WallTime(at), measured(cpu));
                if let Some(summary) = history.summary(WallTime(at)) {
                    prop_assert_eq!(summary.check(), Ok(()));
                }
            }
        }
    }
}
