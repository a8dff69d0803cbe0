//! The search for a known series in messages. It knows no names of fields.
//!
//! A series may lie within one message, as any run of its numbers in any of several encodings. Or it may be spread
//! over many messages, as the values, or the rises, of the number that stands at the same place in each.
#![allow(clippy::cast_precision_loss)]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// The load in each step, in per cent. Neighbours differ widely, and no part resembles another.
pub(super) const PATTERN: [u8; 24] =
    [12, 71, 35, 93, 58, 20, 47, 84, 9, 64, 88, 52, 27, 76, 41, 15, 55, 97, 68, 31, 80, 6, 38, 61];
pub(super) const STEP_MS: u64 = 300;
/// The number of messages that a place needs for the search over time.
pub(super) const MOMENTS_MIN: usize = 60;
/// Random numbers reach these correlations with a probability below 10⁻¹⁰ for each trial.
const IN_ONE_MESSAGE: f64 = 0.95;
const OVER_TIME: f64 = 0.75;
/// The widest distance between the values of a series within a message.
const STRIDE_MAX: usize = 4;
/// The delays that are tried between the load and a message, in quarters of a step.
const QUARTERS_LATE_MAX: u64 = 12;

/// A message as it has arrived.
pub(super) struct Message {
    pub(super) at_ms: u64,
    /// Its kind, and its sender if that is known.
    pub(super) label: String,
    pub(super) bytes: Vec<u8>,
    /// Its decoded form, and any text within its bytes.
    pub(super) text: String,
}

fn correlation(pairs: impl Iterator<Item = (f64, f64)> + Clone) -> f64 {
    let count = pairs.clone().count() as f64;
    let (mean_x, mean_y) =
        pairs.clone().fold((0.0, 0.0), |sum, (x, y)| (sum.0 + x / count, sum.1 + y / count));
    let centred = pairs.map(|(x, y)| (x - mean_x, y - mean_y));
    let (xy, xx, yy) =
        centred.fold((0.0, 0.0, 0.0), |sum, (x, y)| (sum.0 + x * y, sum.1 + x * x, sum.2 + y * y));
    let found = (xy / (xx * yy).sqrt()).abs();
    if found.is_finite() { found } else { 0.0 }
}

fn pattern_at(step: usize) -> f64 {
    f64::from(PATTERN[step % PATTERN.len()])
}

/// Returns each number in a text, with the words since the number before.
fn numbers(text: &str) -> Vec<(&str, f64)> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (words, tail) = rest.split_at(start);
        let (digits, tail) =
            tail.split_at(tail.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(tail.len()));
        found.extend(digits.trim_end_matches('.').parse().ok().map(|number| (words, number)));
        rest = tail;
    }
    found
}

/// Reads bytes as the variable integers of Protocol Buffers, and as those of bincode up to two bytes.
fn variable_integers(bytes: &[u8]) -> [Vec<f64>; 2] {
    let of_group =
        |group: &[u8]| group.iter().rev().fold(0.0, |sum, byte| sum * 128.0 + f64::from(byte & 0x7f));
    let mut of_bincode = Vec::new();
    let mut rest = bytes;
    while let [first, tail @ ..] = rest {
        let (value, tail) = match (first, tail) {
            (251, [low, high, tail @ ..]) => (u16::from_le_bytes([*low, *high]), tail),
            _ => (u16::from(*first), tail),
        };
        of_bincode.push(f64::from(value));
        rest = tail;
    }
    [bytes.split_inclusive(|byte| *byte < 0x80).map(of_group).collect(), of_bincode]
}

/// Returns the sequences of numbers that a message may hold. Those of words begin at every byte, so their strides
/// cover all alignments.
fn readings(message: &Message) -> Vec<Vec<f64>> {
    let bytes = &message.bytes;
    let mut all = vec![numbers(&message.text).into_iter().map(|(_, number)| number).collect()];
    // The text has all that there is in JSON.
    if std::str::from_utf8(bytes).is_err() {
        all.push(bytes.iter().copied().map(f64::from).collect());
        all.push(bytes.windows(2).map(|it| f64::from(u16::from_le_bytes([it[0], it[1]]))).collect());
        all.push(
            bytes.windows(4).map(|it| f64::from(f32::from_le_bytes([it[0], it[1], it[2], it[3]]))).collect(),
        );
        all.extend(variable_integers(bytes));
    }
    all
}

/// Marks the rises and falls of each shift of the pattern, also with two of them wrong, and upside down. Only runs
/// with such a course are worth a correlation.
fn courses() -> Vec<bool> {
    let bits = PATTERN.len() - 1;
    let mut courses = vec![false; 1 << bits];
    for shift in 0..PATTERN.len() {
        let rises = (shift..shift + bits).map(|step| pattern_at(step + 1) > pattern_at(step));
        let course = rises.fold(0_usize, |course, rises| (course << 1) | usize::from(rises));
        let flips = (0..=bits).flat_map(|one| (0..=one).map(move |other| (1 << one) | (1 << other)));
        for flip in flips.chain([0]) {
            for variant in [course ^ flip, !(course ^ flip)] {
                courses[variant & ((1 << bits) - 1)] = true;
            }
        }
    }
    courses
}

fn holds_pattern(values: &[f64], courses: &[bool]) -> bool {
    let len = PATTERN.len();
    let mut course = 0;
    (1..values.len()).any(|end| {
        course = ((course << 1) | usize::from(values[end] > values[end - 1])) & ((1 << (len - 1)) - 1);
        end + 1 >= len
            && courses[course]
            && (0..len).any(|shift| {
                let run = values[end + 1 - len..=end].iter().zip(shift..);
                correlation(run.map(|(value, step)| (*value, pattern_at(step)))) >= IN_ONE_MESSAGE
            })
    })
}

/// Returns the labels of the messages that hold the pattern by themselves.
pub(super) fn within_messages(messages: &[Message]) -> BTreeSet<String> {
    let courses = courses();
    let (mut found, mut seen) = (BTreeSet::new(), HashSet::new());
    for message in messages {
        if found.contains(&message.label) || !seen.insert(&message.bytes) {
            continue;
        }
        let is_in = |values: &Vec<f64>| {
            let mut starts =
                (1..=STRIDE_MAX).flat_map(|stride| (0..stride).map(move |start| (start, stride)));
            starts.any(|(start, stride)| {
                holds_pattern(
                    &values.iter().skip(start).step_by(stride).copied().collect::<Vec<_>>(),
                    &courses,
                )
            })
        };
        if readings(message).iter().any(is_in) {
            found.insert(message.label.clone());
        }
    }
    found
}

fn follows_pattern(series: &[(u64, f64)]) -> bool {
    let rise = |pair: &[(u64, f64)]| (pair[1].0, (pair[1].1 - pair[0].1) / (pair[1].0 - pair[0].0) as f64);
    let rises: Vec<(u64, f64)> = series.windows(2).map(rise).collect();
    let load_at = |at_ms: u64| pattern_at(usize::try_from(at_ms / STEP_MS).unwrap());
    (0..=QUARTERS_LATE_MAX).any(|quarters| {
        let late = quarters * STEP_MS / 4;
        [series, &rises].iter().any(|values| {
            correlation(values.iter().map(|(at_ms, value)| (*value, load_at(at_ms - late)))) >= OVER_TIME
        })
    })
}

/// Returns the places whose numbers follow the pattern from message to message.
pub(super) fn over_time(messages: &[Message]) -> BTreeSet<String> {
    let mut places: HashMap<(&str, &str, usize), BTreeMap<u64, f64>> = HashMap::new();
    for message in messages {
        let mut occurrences: HashMap<&str, usize> = HashMap::new();
        for (words, number) in numbers(&message.text) {
            let occurrence = occurrences.entry(words).and_modify(|count| *count += 1).or_default();
            places.entry((&message.label, words, *occurrence)).or_default().insert(message.at_ms, number);
        }
    }
    let is_series = |values: &BTreeMap<u64, f64>| {
        // A burst of messages is one moment, or a few such bursts would correlate by chance.
        let by_moment: BTreeMap<u64, (u64, f64)> =
            values.iter().map(|(at_ms, value)| (at_ms / (STEP_MS / 2), (*at_ms, *value))).collect();
        let series: Vec<(u64, f64)> = by_moment.into_values().collect();
        let varies = series.iter().any(|(_, value)| value.to_bits() != series[0].1.to_bits());
        series.len() >= MOMENTS_MIN && varies && follows_pattern(&series)
    };
    let found = places.iter().filter(|(_, values)| is_series(values));
    found.map(|((label, words, _), _)| format!("{label}: {words}")).collect()
}
