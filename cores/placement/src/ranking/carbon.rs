//! Carbon in decisions: the part `carbon` of a cluster's score, the rules for waiting and moving, and the
//! footprint of a choice.

use codeco_protocol::api::Footprint;
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::messages::Profile;
use codeco_protocol::units::{Micros, MilliCpu, WallTime};

use super::score::{APART_WEIGHT, Candidate, PARTS, Part, Ranking, Site, weights};

pub(super) const NAME: &str = "carbon";
const GRAMS_PER_HOUR: &str = "g/h";
/// Weight of the part under `Greenness`. It is twice that of `energy`, so clean electricity beats efficient
/// machines. Other profiles only show the part.
pub(super) const WEIGHT: f64 = 6.0;
/// Share of the intensity that waiting must save, beyond the forecast's error.
const WAIT_SAVING_MIN: f64 = 0.1;
/// Share of a cluster's free CPU that waiting jobs may claim. They start together, and with more they would spill
/// over to dirtier clusters and sleeping nodes (`codeco-bench carbon`).
const CLAIMED_SHARE_MAX: f64 = 0.25;
/// Share of the intensity that a move must save, beyond the forecasts' errors.
const MOVE_SAVING_MIN: f64 = 0.3;
/// Hours for which a move must pay, and after which a copy may move again.
const STAY_HOURS: u64 = 4;
/// A forecast with shorter steps is a time-lapse, in which each step stands for an hour.
const REAL_STEP_MIN_MS: u64 = 60_000;

/// Adds the part to each feasible candidate, if any knows its intensity. `candidates` must still be in the
/// order of `sites`.
pub(super) fn add(candidates: &mut [Candidate], sites: &[Site], profile: Profile) {
    if sites.iter().all(|site| site.carbon.is_none()) {
        return;
    }
    let mut feasible: Vec<_> =
        candidates.iter_mut().zip(sites).filter(|(candidate, _)| candidate.filter_reason.is_none()).collect();
    let Some(worst) = feasible.iter().filter_map(|(_, site)| site.carbon).max() else { return };
    let kilowatts = |candidate: &Candidate| part(candidate, "energy").map_or(0.0, |part| part.raw / 1e3);
    // Without any known power, the intensities alone are compared.
    let has_power = feasible.iter().any(|(candidate, _)| kilowatts(candidate) > 0.0);
    let raw_of = |candidate: &Candidate, site: &Site| {
        f64::from(site.carbon.unwrap_or(worst)) * if has_power { kilowatts(candidate) } else { 1.0 }
    };
    #[allow(clippy::cast_precision_loss)]
    let mean =
        feasible.iter().map(|(candidate, site)| raw_of(candidate, site)).sum::<f64>() / feasible.len() as f64;
    let weight = if profile == Profile::Greenness { WEIGHT } else { 0.0 };
    for (candidate, site) in &mut feasible {
        let raw = raw_of(candidate, site);
        let normalized = if mean > 0.0 { raw / mean } else { 0.0 };
        let note = site.carbon.is_none().then_some("unknown: the worst known intensity is assumed");
        let unit = if has_power { GRAMS_PER_HOUR } else { "g/kWh" };
        let contribution = normalized * weight;
        candidate.total += contribution;
        candidate.parts.push(Part { name: NAME, raw, unit, normalized, weight, contribution, note });
    }
}

fn part<'a>(candidate: &'a Candidate, name: &str) -> Option<&'a Part> {
    candidate.parts.iter().find(|part| part.name == name)
}

/// Returns a candidate's footprint, if its power is known.
#[must_use]
pub fn footprint(candidate: &Candidate) -> Option<Footprint> {
    let known = |name| part(candidate, name).filter(|part| part.note.is_none());
    let carbon = known(NAME).filter(|part| part.unit == GRAMS_PER_HOUR);
    Some(Footprint {
        candidate: candidate.name.clone(),
        watts: known("energy")?.raw,
        grams_per_hour: carbon.map(|part| part.raw),
    })
}

/// Returns the candidate that wins if the same parts get the weights of `Latency`. A cluster's bid keeps its
/// value, although its lead would have named another node.
#[must_use]
pub fn choice_of_latency(ranking: &Ranking) -> Option<&Candidate> {
    let weight_of = |part: &Part| {
        let name = if part.name == "room" { "load" } else { part.name };
        match PARTS.iter().position(|(known, _)| *known == name) {
            _ if [NAME, super::packing::NAME].contains(&name) => 0.0,
            Some(index) if part.weight < APART_WEIGHT => weights(Profile::Latency)[index],
            _ => part.weight,
        }
    };
    let total = |candidate: &Candidate| {
        candidate.parts.iter().map(|part| part.normalized * weight_of(part)).sum::<f64>()
    };
    let feasible = ranking.candidates.iter().filter(|candidate| candidate.filter_reason.is_none());
    feasible.min_by(|a, b| total(a).total_cmp(&total(b)).then_with(|| a.name.cmp(&b.name)))
}

/// A time at which electricity will be cleaner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanerStart {
    /// The cleanest time.
    pub at: WallTime,
    /// The lowest intensity now, in g/kWh.
    pub now: u16,
    /// The intensity then.
    pub then: u16,
    /// Index of that time's forecast.
    pub index: usize,
}

/// Returns `true` if one more job may wait for a cluster, of whose `free` CPU others have `claimed` some.
#[must_use]
pub fn has_room_to_wait(claimed: MilliCpu, free: MilliCpu) -> bool {
    claimed.as_f64() <= CLAIMED_SHARE_MAX * free.as_f64()
}

/// Returns the cleanest time up to `within` after `due`, if a job should wait for it. `forecasts` are those of
/// the clusters that could run the job; `may_await` tells by their index which have room for one more that waits.
/// Without a known intensity nothing waits.
#[must_use]
pub fn cleaner_start(
    forecasts: &[&CarbonForecast],
    may_await: impl Fn(usize) -> bool,
    now: WallTime,
    (due, within): (WallTime, Micros),
) -> Option<CleanerStart> {
    let deadline = WallTime(due.0.saturating_add(within.0 / 1_000));
    let present = forecasts.iter().filter_map(|forecast| forecast.at(now)).min()?;
    let open = forecasts.iter().enumerate().filter(|(index, _)| may_await(*index));
    let ahead = open.flat_map(|(index, forecast)| {
        let steps = forecast.steps().filter(|(at, _)| now < *at && *at <= deadline);
        steps.map(move |(at, value)| (value.saturating_add(forecast.error.unwrap_or(0)), at, value, index))
    });
    let (cautious, at, then, index) = ahead.min()?;
    let start = CleanerStart { at, now: present, then, index };
    (f64::from(cautious) < f64::from(present) * (1.0 - WAIT_SAVING_MIN)).then_some(start)
}

/// Returns the time in milliseconds for which a copy stays in a cluster with this forecast.
#[must_use]
pub fn stay_ms(forecast: &CarbonForecast) -> u64 {
    STAY_HOURS * if forecast.step_ms < REAL_STEP_MIN_MS { forecast.step_ms } else { 3_600_000 }
}

/// Returns `true` if `there` is so much cleaner than `here`, now and over a stay, that a copy should move.
#[must_use]
pub fn is_worth_moving(here: &CarbonForecast, there: &CarbonForecast, now: WallTime) -> bool {
    const SAMPLES: u64 = 8;
    let errors = f64::from(here.error.unwrap_or(0)) + f64::from(there.error.unwrap_or(0));
    let saving_at = |time: WallTime| {
        Some(f64::from(here.at(time)?) * (1.0 - MOVE_SAVING_MIN) - f64::from(there.at(time)?) - errors)
    };
    let times = (0..SAMPLES).map(|sample| WallTime(now.0.saturating_add(sample * stay_ms(here) / SAMPLES)));
    saving_at(now).is_some_and(|saving| saving > 0.0) && times.filter_map(saving_at).sum::<f64>() > 0.0
}

#[cfg(test)]
mod tests {
    use codeco_protocol::resources::Resources;
    use codeco_protocol::units::{Bytes, MilliWatts};

    use super::super::score::rank;
    use super::super::score::tests::site;
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn hourly(values: &[u16]) -> CarbonForecast {
        CarbonForecast { start: WallTime(0), step_ms: HOUR_MS, values: values.to_vec(), error: None }
    }

    /// Ranks an emptier cluster `a` and a fuller one `b` with these intensities.
    fn ranked(intensities: [Option<u16>; 2], profile: Profile) -> Ranking {
        let cluster = |name, free, carbon| Site {
            power: None,
            expected_power: Some(MilliWatts(10_000)),
            carbon,
            ..site(name, free)
        };
        let sites = [cluster("a", 900, intensities[0]), cluster("b", 600, intensities[1])];
        rank(&sites, &Resources::new(MilliCpu(100), Bytes(1)), &[], profile)
    }

    #[test]
    fn only_greenness_prefers_clean_electricity_and_unknown_is_never_clean() {
        let winner = |intensities, profile| ranked(intensities, profile).best().unwrap().name.clone();
        assert_eq!(winner([Some(600), Some(50)], Profile::Greenness), "b");
        assert_eq!(winner([Some(600), Some(50)], Profile::Balanced), "a");
        assert_eq!(winner([Some(600), None], Profile::Greenness), "a");
        let unknown = ranked([None, None], Profile::Greenness);
        assert!(unknown.candidates.iter().all(|candidate| part(candidate, NAME).is_none()));
    }

    #[test]
    fn fuller_cluster_wins_by_a_little_cleaner_electricity() {
        assert_eq!(ranked([Some(420), Some(400)], Profile::Greenness).best().unwrap().name, "b");
    }

    #[test]
    fn footprints_compare_the_choice_with_that_of_latency() {
        let ranking = ranked([Some(600), Some(50)], Profile::Greenness);
        let other = choice_of_latency(&ranking).unwrap();
        assert_eq!(other.name, ranked([Some(600), Some(50)], Profile::Latency).best().unwrap().name);
        let grams = |candidate| footprint(candidate).unwrap().grams_per_hour;
        assert_eq!((grams(ranking.best().unwrap()), grams(other)), (Some(0.5), Some(6.0)));
        let unknown = ranked([Some(600), None], Profile::Greenness);
        assert_eq!(footprint(&unknown.candidates[1]).unwrap().grams_per_hour, None);
    }

    #[test]
    fn job_waits_for_the_cleanest_time_before_its_deadline() {
        let start = |forecast: &CarbonForecast, now: u64, hours: u64| {
            let limit = (WallTime(0), Micros::from_secs(hours * 3_600));
            cleaner_start(&[forecast], |_| true, WallTime(now * HOUR_MS), limit)
                .map(|start| start.at.0 / HOUR_MS)
        };
        let day = hourly(&[400, 390, 200, 100, 300]);
        assert_eq!([1, 2, 9].map(|hours| start(&day, 0, hours)), [None, Some(2), Some(3)]);
        assert_eq!([2, 3, 7].map(|now| start(&day, now, 9)), [Some(3), None, None]);
        assert_eq!(start(&CarbonForecast { error: Some(280), ..day }, 0, 9), None, "within the error");
    }

    #[test]
    fn copy_moves_only_for_a_large_and_lasting_saving() {
        let moves = |there: &[u16]| is_worth_moving(&hourly(&[400; 4]), &hourly(there), WallTime(0));
        assert!(moves(&[100; 4]));
        assert!(!moves(&[350; 4]) && !moves(&[100, 600, 600, 600]) && !moves(&[400, 0, 0, 0]) && !moves(&[]));
    }

    #[test]
    fn saving_of_a_move_must_exceed_the_errors_of_both_forecasts() {
        let forecast = |intensity, error| CarbonForecast { error: Some(error), ..hourly(&[intensity; 4]) };
        // Beyond the required 30 %, the move saves 80 g/kWh.
        let moves = |here, there| is_worth_moving(&forecast(400, here), &forecast(200, there), WallTime(0));
        assert!(moves(40, 30));
        assert!(!moves(50, 40));
    }

    #[test]
    fn replica_stays_for_four_hours_or_four_steps_of_a_time_lapse() {
        let stays =
            [1_000, 60_000, HOUR_MS / 2].map(|step_ms| stay_ms(&CarbonForecast { step_ms, ..hourly(&[]) }));
        assert_eq!(stays, [4_000, 4 * HOUR_MS, 4 * HOUR_MS]);
    }
}
