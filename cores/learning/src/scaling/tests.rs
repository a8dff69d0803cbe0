//! Stories of a scaler, on a service whose replicas take time to start.

use std::collections::VecDeque;
use std::ops::Range;

use proptest::prelude::*;

use super::*;
use crate::testing::assert_close;

const DAY: u64 = STEPS_PER_DAY;
/// Midnight before Monday, 4 January 2027.
const MONDAY: u64 = 20_822 * DAY;
const NINE: u64 = 9 * 60;

struct Service {
    scaler: Scaler,
    now: Situation,
    step: u64,
    /// The counts of the last start and one step more. Only the lowest is ready.
    orders: VecDeque<u32>,
}

/// One step as the service's users met it.
#[derive(Debug, Clone, Copy)]
struct Seen {
    step: u64,
    ready: u32,
    verdict: Verdict,
}

impl Service {
    fn new(step: u64, start: u8) -> Self {
        let mut scaler = Scaler::new();
        scaler.note_start(start.into());
        let now =
            Situation { count: 1, ready: 1, floor: 1, ceiling: 100, target: 0.8, mode: ScalingMode::Ahead };
        Self { scaler, now, step, orders: vec![1; usize::from(start) + 1].into() }
    }

    fn give(&mut self, load: Option<f64>) -> Seen {
        let verdict = self.scaler.step(self.step, load, &self.now);
        let seen = Seen { step: self.step, ready: self.now.ready, verdict };
        self.orders.pop_front();
        self.orders.push_back(verdict.count);
        self.now.count = verdict.count;
        self.now.ready = self.orders.iter().copied().min().unwrap();
        self.step += 1;
        seen
    }

    fn play(&mut self, steps: u64, mut load: impl FnMut(u64) -> f64) -> Vec<Seen> {
        (self.step..self.step + steps).map(|step| self.give(Some(load(step)))).collect()
    }

    fn counts(&mut self, loads: &[f64]) -> Vec<u32> {
        loads.iter().map(|load| self.give(Some(*load)).verdict.count).collect()
    }
}

/// A load of `low`, which climbs to `high` in `ramp` steps from nine o'clock and stays for three hours.
fn office(step: u64, low: f64, high: f64, ramp: u64) -> f64 {
    match (step % DAY).checked_sub(NINE) {
        Some(since @ ..180) => low + (high - low) * (since + 1).min(ramp) as f64 / ramp as f64,
        _ => low,
    }
}

/// Returns a factor within `share` of 1.
fn noise(random: &mut fastrand::Rng, share: f64) -> f64 {
    1.0 + share * (2.0 * random.f64() - 1.0)
}

fn within(seen: &[Seen], minutes: Range<u64>) -> impl Iterator<Item = &Seen> {
    seen.iter().filter(move |seen| minutes.contains(&(seen.step % DAY)))
}

#[test]
fn replicas_are_ready_before_a_daily_rise_from_the_second_day_on() {
    // The first days are a Monday, a Friday and a Sunday, so that the kind of day changes early.
    for (first_day, start, ramp) in [(0, 5, 1), (4, 10, 5), (6, 8, 20)] {
        let mut random = fastrand::Rng::with_seed(first_day);
        let mut service = Service::new(MONDAY + first_day * DAY, start);
        for day in 1..=5 {
            // The rise is up to a minute early or late, a measurement is off by up to 15 %, and one in fifty is lost.
            let shift = random.u64(0..=1);
            let load = |step| office(step + shift, 1.5, 12.0, ramp);
            let mut short = 0;
            let mut paid = 0;
            for _ in 0..DAY {
                let measured = load(service.step) * noise(&mut random, 0.15);
                let seen = service.give((random.u8(0..50) > 0).then_some(measured));
                short += u32::from(load(seen.step) > seen.ready.into());
                paid += seen.verdict.count;
            }
            assert_eq!(short == 0, day > 1, "day {day} with a start of {start}: {short} short steps");
            assert!(paid < 6_500, "day {day} with a start of {start}: {paid} replica-steps");
        }
    }
}

#[test]
fn rise_on_weekdays_is_named_so_and_leaves_the_weekend_alone() {
    let mut service = Service::new(MONDAY + 3 * DAY, 4);
    let is_weekday = |step| (step - MONDAY) / DAY % 7 < 5;
    let load = |step| if is_weekday(step) { office(step, 1.5, 7.0, 1) } else { 1.5 };
    service.play(4 * DAY, load);
    let monday = service.play(DAY, load);
    let order = within(&monday, NINE - 5..NINE).next().unwrap().verdict;
    assert_eq!(order.count, 9);
    assert_eq!(order.reason.to_string(), "load rises at this time on weekdays, and a start takes 4 min");
    let outlook = service.scaler.outlook(u32::MAX);
    assert_eq!((outlook.len(), outlook[500].load, outlook[600].load), (1_440, 1.5, 7.0));
    service.play(4 * DAY, load);
    let saturday = service.play(DAY, load);
    assert!(saturday.iter().all(|seen| !matches!(seen.verdict.reason, Reason::UsualRise { .. })));
}

#[test]
fn reactive_mode_is_the_rule_of_the_hpa_and_nothing_else() {
    let mut service = Service::new(MONDAY, 5);
    service.now.mode = ScalingMode::Reactive;
    let mut hpa = Hpa::default();
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..2 * DAY {
        let load = office(service.step, 3.0, 12.0, 1) * noise(&mut random, 0.3);
        let expected = hpa.step(load, service.now.count, 0.8);
        assert_eq!(service.give(Some(load)).verdict.count, expected);
    }
}

#[test]
fn hpa_has_the_tolerance_the_stabilisation_and_the_rate_of_kubernetes() {
    let mut service = Service::new(MONDAY, 0);
    assert_eq!(service.counts(&[8.0, 8.7, 7.3, 8.9]), [10, 10, 10, 12]);
    assert_eq!(service.counts(&[4.0; 5]), [12, 12, 12, 12, 5]);
    // Four periods of 15 seconds: 1, 5, 10, 20, 40.
    assert_eq!(Hpa::default().step(800.0, 1, 0.8), 40);
}

#[test]
fn bad_signal_holds_the_count_and_teaches_nothing() {
    let mut service = Service::new(MONDAY, 2);
    service.counts(&[4.0; 10]);
    for (load, code) in [
        (None, "signal-missing"),
        (Some(f64::NAN), "signal-absurd"),
        (Some(-1.0), "signal-absurd"),
        (Some(f64::INFINITY), "signal-absurd"),
        (Some(900.0), "signal-jump"),
    ] {
        let Verdict { count, reason } = service.give(load).verdict;
        assert_eq!((count, reason.code(), reason.is_signal_fault()), (5, code, true));
    }
    assert_eq!(service.counts(&[4.0, 900.0, 4.0]), [5, 5, 5]);
    assert_eq!(service.scaler.history().steps_known(), 12);
}

#[test]
fn flash_crowd_is_served_at_once_and_a_wild_one_after_a_step() {
    let mut service = Service::new(MONDAY, 2);
    service.counts(&[4.0; 10]);
    assert_eq!(service.counts(&[32.0]), [40]);
    let mut service = Service::new(MONDAY, 2);
    service.counts(&[4.0; 10]);
    assert_eq!(service.counts(&[60.0, 60.0, 200.0]), [5, 75, 100]);
    assert_eq!(service.give(Some(200.0)).verdict.reason, Reason::Ceiling { needed: 250 });
}

#[test]
fn bursts_put_a_hold_in_charge_which_does_not_flap_and_still_serves_a_crowd() {
    let load = |step| if step % 12 == 0 { 13.0 } else { 8.0 };
    let mut service = Service::new(MONDAY, 5);
    service.play(DAY, load);
    let seen = service.play(600, load);
    assert!(seen.windows(2).filter(|pair| pair[0].verdict.count != pair[1].verdict.count).count() <= 5);
    let records = service.scaler.records();
    let chosen = records.iter().find(|record| record.is_chosen).unwrap();
    assert!(chosen.short_per_day < records[0].short_per_day / 2.0, "{records:?}");
    assert!(service.counts(&[40.0])[0] >= 40);
}

#[test]
fn steady_load_keeps_one_count_at_its_target() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut service = Service::new(MONDAY, 5);
    let seen = service.play(3 * DAY, |_| 7.6 * noise(&mut random, 0.04));
    assert!(seen.iter().all(|seen| seen.verdict.count == 10));
}

#[test]
fn idle_service_goes_to_zero_and_wakes_before_its_usual_rise() {
    let mut service = Service::new(MONDAY, 5);
    service.now.floor = 0;
    let load = |step| office(step, 0.0, 0.01, 1);
    service.play(DAY, load);
    for _ in 0..2 {
        let seen = service.play(DAY, load);
        assert!(within(&seen, 0..NINE - 10).all(|seen| seen.verdict.reason == Reason::Idle));
        assert!(within(&seen, NINE..NINE + 194).all(|seen| seen.ready == 1));
        assert!(within(&seen, NINE + 195..DAY).all(|seen| seen.verdict.count == 0));
    }
    // A connection wakes it between two steps, and is over before the next.
    service.now.count = 1;
    let counts = service.counts(&[0.0; 30]);
    assert_eq!((counts[15], counts[29]), (1, 0));
}

#[test]
fn new_lead_goes_on_from_the_bytes_of_the_history() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut load = |step| office(step, 3.0, 12.0, 1) * noise(&mut random, 0.1);
    let mut service = Service::new(MONDAY, 6);
    service.play(DAY + NINE - 30, &mut load);
    let history = History::from_bytes(&service.scaler.history().to_bytes()).unwrap();
    assert_eq!(&history, service.scaler.history());
    let before = service.scaler.records();
    service.scaler = Scaler::from_history(&history, &service.now);
    assert_eq!(service.scaler.start_steps(), Some(6.0));
    for (old, new) in before.iter().zip(service.scaler.records()) {
        assert!((old.short_per_day - new.short_per_day).abs() < 2.0, "{old:?} {new:?}");
    }
    assert!(service.play(31, load)[30].ready >= 14);
}

#[test]
fn scaler_without_a_past_does_not_scale_down_on_its_first_loads() {
    let mut service = Service::new(MONDAY, 2);
    service.now.count = 20;
    assert_eq!(service.counts(&[0.8; 5]), [20, 20, 20, 20, 1]);
}

#[test]
fn shipped_model_leaves_more_room_for_a_noisy_load_than_for_a_calm_one() {
    let [calm, noisy] = [0.01, 0.3].map(|share| {
        let mut random = fastrand::Rng::with_seed(1);
        let mut history = History::default();
        history.note_start(5.0);
        (MONDAY..MONDAY + 3 * DAY).for_each(|step| history.record(step, 10.0 * noise(&mut random, share)));
        model::Inputs::latest(&history).unwrap().forecast()
    });
    assert!(calm.is_sorted() && (9.8..10.3).contains(&calm[0]) && calm[2] < 12.0, "{calm:?}");
    assert!(noisy.is_sorted() && noisy[0] > 11.0 && (13.0..20.0).contains(&noisy[2]), "{noisy:?}");
}

#[test]
fn single_slow_start_is_not_planned_for() {
    let mut scaler = Scaler::new();
    [9.0, 3.0, f64::NAN, -1.0].into_iter().for_each(|steps| scaler.note_start(steps));
    assert_eq!(scaler.start_steps(), Some(9.0));
    [4.0, 3.5].into_iter().for_each(|steps| scaler.note_start(steps));
    assert_eq!(scaler.start_steps(), Some(4.0));
}

#[test]
fn history_keeps_two_weeks_in_forty_kilobytes_and_follows_a_clock_that_leaps() {
    let mut history = History::default();
    (MONDAY..MONDAY + 20 * DAY).for_each(|step| history.record(step, office(step, 2.0, 12.0, 30)));
    assert_eq!((history.steps_known(), history.codes.capacity()), (20_160, 20_160));
    assert!(history.to_bytes().len() < 21_000);
    history.record(MONDAY + 10 * DAY, 3.0);
    assert_eq!((history.last_step(), history.steps_known()), (Some(MONDAY + 10 * DAY), 5_761));
    history.record(MONDAY + 11 * DAY, 3.0);
    assert_eq!([1, 0].map(|back| history.load_at(MONDAY + 11 * DAY - back)), [None, Some(3.0)]);
}

#[test]
fn stored_history_has_a_fixed_form_and_damage_is_noticed() {
    let sealed = |content: &[u8]| [content, &crc32fast::hash(content).to_le_bytes()].concat();
    let mut history = History::default();
    history.note_start(2.0);
    history.record(7, 0.0);
    history.record(9, 1.0);
    let bytes = history.to_bytes();
    assert_eq!(bytes, sealed(&[1, 7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 64, 2, 1, 128, 80]));
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 4;
        assert_eq!(History::from_bytes(&flipped), Err(HistoryError::Damaged));
        assert_eq!(History::from_bytes(&bytes[..at]), Err(HistoryError::Damaged));
    }
    assert_eq!(History::from_bytes(&sealed(&[2])), Err(HistoryError::Version(2)));
    assert_eq!(
        History::from_bytes(&sealed(&[1, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1])),
        Err(HistoryError::Malformed)
    );
}

/// Returns a service with `count` ready replicas and a target of 50 %, which may scale to zero.
pub(super) fn running(count: u32) -> Situation {
    Situation { count, ready: count, floor: 0, ceiling: 100, target: 0.5, mode: ScalingMode::Ahead }
}

/// Returns a scaler that has seen `load` on `count` replicas in the steps before `end`.
fn scaler_before(end: u64, load: f64, count: u32) -> Scaler {
    let mut scaler = Scaler::new();
    for step in 0..end {
        scaler.step(step, Some(load), &running(count));
    }
    scaler
}

/// Returns a history with one pair of loads a day from Monday on: up to nine o'clock, and after it.
fn mornings(days: &[(f64, f64)]) -> History {
    let mut history = History::default();
    for (day, &(before, after)) in (0..).zip(days) {
        for minute in NINE - 10..NINE + 10 {
            history.record(MONDAY + day * DAY + minute, if minute <= NINE { before } else { after });
        }
    }
    history
}

#[test]
fn repeated_step_changes_the_verdict_only_if_the_load_exceeds_the_replicas() {
    for (repeated, count, load) in [(0.5, 4, 2.0), (4.0, 4, 2.0), (4.5, 9, 4.5)] {
        let verdict = scaler_before(1, 2.0, 4).step(0, Some(repeated), &running(4));
        assert_eq!(verdict, Verdict { count, reason: Reason::Load { load, used: 0.5 } }, "{repeated}");
    }
}

#[test]
fn clock_set_back_by_more_than_five_steps_replaces_the_later_loads() {
    for (back, last_step) in [(5, 9), (6, 3)] {
        let mut scaler = scaler_before(10, 2.0, 4);
        scaler.step(9 - back, Some(2.0), &running(4));
        assert_eq!(scaler.history().last_step(), Some(last_step));
    }
}

#[test]
fn idle_timer_restarts_on_load_on_a_starting_replica_and_on_a_wake_up() {
    for (case, count_before, load, ready, steps_left) in [
        ("idle for 12 of 15 steps", 1, 0.0, 1, 3),
        ("load", 1, 0.25, 1, 14),
        ("starting", 1, 0.0, 0, 14),
        ("woken", 0, 0.0, 1, 14),
    ] {
        let mut scaler = scaler_before(10, 0.0, count_before);
        scaler.step(10, Some(load), &Situation { ready, ..running(1) });
        let verdict = scaler.step(11, Some(0.0), &running(1));
        assert_eq!(verdict, Verdict { count: 1, reason: Reason::Lingering { steps_left } }, "{case}");
    }
}

#[test]
fn count_above_the_present_need_is_explained_by_its_cause() {
    for (steps, load, now, reason) in [
        (5, 2.0, running(8), Reason::Held { peak: 4.0, steps: 5 }),
        (5, 0.0, running(8), Reason::Held { peak: 4.0, steps: 5 }),
        (5, 2.0, Situation { floor: 9, ..running(9) }, Reason::Floor),
        (3, 2.0, running(9), Reason::Settling),
    ] {
        let verdict = scaler_before(steps, 4.0, 8).step(steps, Some(load), &now);
        assert_eq!(verdict, Verdict { count: now.count, reason });
    }
}

#[test]
fn load_above_ten_times_both_the_count_and_the_peak_needs_a_later_step_to_confirm_it() {
    for (count, peak, limit) in [(5, 2.0, 50.0), (2, 7.0, 70.0), (0, 0.0, 10.0)] {
        let mut history = History::default();
        history.record(0, peak);
        let mut guard = guard::Guard::default();
        assert_eq!(guard.check(1, Some(limit), count, &history), Ok(limit));
        let load = limit + 0.5;
        let results = [2, 2, 3].map(|step| guard.check(step, Some(load), count, &history));
        assert_eq!(results, [Err(Reason::Jump { load }), Err(Reason::Jump { load }), Ok(load)]);
    }
}

#[test]
fn rise_is_expected_if_the_load_grew_by_over_15_percent_on_most_days() {
    for (days, level, expected) in [
        (&[(20.0, 22.5)][..], 20.0, None),
        (&[(20.0, 23.5)], 20.0, Some(23.5)),
        (&[(20.0, 23.5)], 10.0, Some(13.5)),
        (&[(2.0, 2.0), (2.0, 2.0), (2.0, 8.0)], 2.0, None),
        (&[(2.0, 6.0), (2.0, 8.0), (2.0, 2.0)], 2.0, Some(6.0)),
        // The oldest of an even number of days is left out.
        (&[(2.0, 8.0), (2.0, 2.0)], 2.0, None),
    ] {
        let season = season::Season::at(&mornings(days), MONDAY + 3 * DAY + NINE);
        assert_eq!(season.usual_rise(level), expected, "{days:?}");
        assert_eq!(season.days_of_rise(), Days::All, "no weekend is known");
    }
}

#[test]
fn seasonal_sources_repeat_yesterdays_growth_or_peak_but_never_fall_below_the_load() {
    // With half a replica added to both loads, yesterday's growth was 8 / 2.
    let history = mornings(&[(1.5, 7.5)]);
    for (load, expected) in [(2.5, [11.5, 7.5]), (9.5, [39.5, 9.5])] {
        let signals = candidate::Signals::at(&history, MONDAY + DAY + NINE, load, Offer::WithoutModel);
        assert_eq!([Source::Day, Source::Week].map(|source| signals.of(source)), expected);
    }
}

#[test]
fn outlook_on_an_unusual_day_halves_the_difference_every_two_hours() {
    let mut history = History::default();
    (0..300).for_each(|step| history.record(step, 4.0));
    history.record(DAY, 10.0);
    let outlook = season::outlook(&history, 240);
    assert_eq!(outlook[119], Expected { step: DAY + 120, load: 7.0 });
    assert_eq!(outlook[239], Expected { step: DAY + 240, load: 5.5 });
}

#[test]
fn horizon_after_measured_starts_is_the_rounded_up_start_plus_one_step() {
    for (starts, horizon) in [(&[][..], 3), (&[0.0], 1), (&[4.5], 6), (&[90.0], 61), (&[9.0, 1.0, 1.0], 10)] {
        let mut history = History::default();
        starts.iter().for_each(|start| history.note_start(*start));
        assert_eq!(history.horizon(), horizon, "{starts:?}");
    }
}

#[test]
fn model_inputs_after_one_spike_are_scaled_logarithms_of_ratios_to_the_level() {
    let mut history = History::default();
    (0..=100).for_each(|step| history.record(step, if step == 72 { 3.5 } else { 1.5 }));
    let inputs = model::Inputs::latest(&history).unwrap();
    // With half a replica added to both loads, the spike is twice the level.
    let doubled = 4.0 * 2_f64.ln();
    assert_close(inputs.target(3.5), doubled);
    // The peaks of the last 15 and 60 steps, and of the horizons 30 and 60 steps ago.
    for (index, expected) in [(6, 0.0), (8, doubled), (12, doubled), (13, 0.0)] {
        assert_close(inputs.values[index], expected);
    }
    // Roughness: two changes of 2, against levels of 0.5 + 59 × 2 + 4.
    assert_close(inputs.values[11], 8.0 * (4.0_f64 / 122.5).ln_1p());
}

#[test]
fn reason_shows_usage_in_percent_and_a_start_below_a_minute_in_seconds() {
    let forecast = |start| Reason::Forecast { peak: 1.0, start: Some(start) };
    let load = Reason::Load { load: 3.0, used: 0.75 };
    for (reason, ending) in [(load, " 75 %"), (forecast(0.5), " 30 s"), (forecast(1.0), " 1 min")] {
        assert!(reason.to_string().ends_with(ending), "{reason}");
    }
}

#[test]
fn target_below_one_percent_or_not_a_number_counts_as_one_percent() {
    for (target, count) in [(0.02, 10), (0.01, 20), (0.005, 20), (0.0, 20), (-1.0, 20), (f64::NAN, 20)] {
        let verdict = Scaler::new().step(0, Some(0.2), &Situation { target, ..running(4) });
        assert_eq!(verdict.count, count, "target {target}");
    }
}

#[test]
fn history_stores_a_tiny_load_as_neither_missing_nor_zero() {
    let stored = |load| {
        let mut history = History::default();
        history.record(0, load);
        history.load_at(0)
    };
    assert_eq!(stored(0.0), Some(0.0));
    assert!(stored(1e-9).is_some_and(|load| load > 0.0 && load < 1e-6), "{:?}", stored(1e-9));
}

#[test]
fn usual_rise_is_the_reason_only_until_the_load_has_nearly_reached_it() {
    let mut scaler = Scaler::from_history(&mornings(&[(2.0, 8.0)]), &running(4));
    let situation = |count| Situation { ceiling: 100, ..running(count) };
    // The replay ends on a load of 8, which the HPA's rule holds for five steps.
    for minute in NINE - 10..NINE {
        scaler.step(MONDAY + DAY + minute, Some(2.0), &situation(4));
    }
    let before = scaler.step(MONDAY + DAY + NINE, Some(2.0), &situation(16));
    assert_eq!((before.count, before.reason.code()), (16, "usual-rise"));
    let during = scaler.step(MONDAY + DAY + NINE + 1, Some(7.75), &situation(16));
    assert_eq!((during.count, during.reason.code()), (16, "load"));
}

#[test]
fn count_that_the_present_load_needs_is_not_explained_by_an_earlier_peak() {
    let verdict = scaler_before(5, 4.0, 8).step(5, Some(3.75), &running(8));
    assert_eq!((verdict.count, verdict.reason.code()), (8, "load"));
}

#[test]
fn new_scaler_keeps_the_running_count_while_the_load_is_within_the_tolerance() {
    assert_eq!(Scaler::new().step(0, Some(4.25), &running(8)).count, 8);
}

#[test]
fn service_that_is_always_overloaded_is_short_in_nearly_every_step_of_a_day() {
    let mut scaler = Scaler::offering(Offer::Holds);
    for step in 0..200 {
        scaler.step(step, Some(2.0), &Situation { ceiling: 1, ..running(1) });
    }
    // The first step has no earlier order to check.
    let short_per_day = scaler.records()[0].short_per_day;
    assert!((short_per_day - 1_440.0 * 199.0 / 200.0).abs() < 1.0, "{short_per_day}");
}

#[test]
fn rise_of_weekdays_is_expected_two_steps_before_a_start_needs_it_and_not_at_weekends() {
    let history = mornings(&[&[(2.0, 8.0); 5][..], &[(2.0, 2.0); 2]].concat());
    let season = |day, minute| season::Season::at(&history, MONDAY + day * DAY + minute);
    // The load rises one step after nine, and the horizon is three steps.
    assert_eq!([NINE - 5, NINE - 4].map(|minute| season(7, minute).usual_rise(2.0)), [None, Some(8.0)]);
    assert_eq!(season(7, NINE).days_of_rise(), Days::Weekdays);
    assert_eq!(season(12, NINE).usual_rise(2.0), None);
}

#[test]
fn outlook_follows_yesterdays_ramp_without_a_lag() {
    let mut history = History::default();
    for (day, minutes) in [(0, 100_u32), (DAY, 50)] {
        (0..=minutes).for_each(|minute| history.record(day + u64::from(minute), minute.into()));
    }
    assert_eq!(season::outlook(&history, 1), [Expected { step: DAY + 51, load: 51.0 }]);
}

#[test]
fn impossible_load_is_a_signal_fault_whose_sentence_stays_short() {
    for (load, shown) in [(-2.5, " -2.50 "), (1e9, " 1.0e9 "), (-1e300, " -1.0e300 ")] {
        let reason = Scaler::new().step(0, Some(load), &running(4)).reason;
        assert!(reason.is_signal_fault() && reason.to_string().contains(shown), "{reason}");
    }
    assert!(!Scaler::new().step(0, Some(2.0), &running(4)).reason.is_signal_fault());
}

#[test]
fn candidates_have_distinct_names() {
    let names: std::collections::BTreeSet<String> =
        Offer::All.candidates().map(|it| it.to_string()).collect();
    assert_eq!(names.len(), Offer::All.candidates().count());
}

#[test]
fn stored_history_with_an_impossible_start_time_is_refused() {
    for start in [-1.0, 61.0, f32::NAN] {
        let bytes = History { starts: [start].into(), ..History::default() }.to_bytes();
        assert_eq!(History::from_bytes(&bytes), Err(HistoryError::Malformed), "{start}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_input_gives_a_count_within_the_limits(
        inputs in prop::collection::vec((
            prop_oneof![0..20_u64, 1_430..1_460_u64, any::<u64>(), u64::MAX - 3..],
            prop::option::of(prop_oneof![0.0..50.0, any::<f64>()]),
            prop_oneof![0..30_u32, any::<u32>()],
            prop_oneof![0.1..1.0, any::<f64>()],
        ), 1..40),
        floor in 0..5_u32,
        ceiling in 5..50_u32,
    ) {
        let mut scaler = Scaler::new();
        for (step, load, count, target) in inputs {
            let now = Situation { count, ready: count, floor, ceiling, target, mode: ScalingMode::Ahead };
            prop_assert!((floor..=ceiling).contains(&scaler.step(step, load, &now).count));
            prop_assert!(scaler.outlook(3).iter().all(|expected| expected.load >= 0.0));
        }
        prop_assert_eq!(&History::from_bytes(&scaler.history().to_bytes()).unwrap(), scaler.history());
    }
}
