//! Tells the operator how the source of the carbon intensity is read: events for a change, and a check of `doctor`.

use codeco_actors::mdm::energy::Intensity;
use codeco_protocol::api::{CheckView, EventType, Verdict, rfc3339};
use codeco_protocol::carbon::{CarbonReading, CarbonTable};
use codeco_protocol::units::WallTime;

/// Some providers write 0 for a missing value, and some grids really have it.
const ZERO: &str =
    "the present value is 0 g/kWh, which makes this cluster the cleanest: check that it is no gap";

/// An event about the node.
pub(super) struct News {
    pub(super) kind: EventType,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// Adds to a reading the troubles that depend on the time.
pub(super) fn at(now: WallTime, read: &CarbonReading, intensity: Option<&Intensity>) -> CarbonReading {
    let mut reading = read.clone();
    match intensity.map(|intensity| (intensity.at(now), intensity)) {
        Some((Some(0), _)) => reading.doubts.push(ZERO.to_owned()),
        Some((None, Intensity::Timed { points, .. })) if reading.problem.is_none() => {
            reading.problem = points.first().zip(points.last()).map(|((first, _), (last, _))| {
                let span = format!("from {} to {}", rfc3339(*first), rfc3339(*last));
                format!("the source has no value for the present time; its values are {span}")
            });
        }
        _ => {}
    }
    reading
}

/// Returns the events for the change from one reading to the next.
pub(super) fn news(before: &CarbonReading, now: &CarbonReading) -> Vec<News> {
    // The number of skipped rows changes with each download, so only their presence is news.
    let essence =
        |table: &CarbonTable| CarbonTable { rows_skipped: table.rows_skipped.min(1), ..table.clone() };
    let is_other_table = before.table.as_ref().map(essence) != now.table.as_ref().map(essence);
    let has_recovered = before.problem.is_some() && now.problem.is_none();
    let mut news = Vec::new();
    if is_other_table || has_recovered {
        let message =
            now.table.as_ref().map_or("the source gives values again".to_owned(), ToString::to_string);
        news.push(News { kind: EventType::Normal, reason: "CarbonIntensityRead", message });
    }
    for doubt in now.doubts.iter().filter(|doubt| !before.doubts.contains(doubt)) {
        news.push(News {
            kind: EventType::Warning,
            reason: "CarbonIntensityInDoubt",
            message: doubt.clone(),
        });
    }
    if let Some(message) = now.problem.clone().filter(|_| now.problem != before.problem) {
        news.push(News { kind: EventType::Warning, reason: "CarbonIntensityUnread", message });
    }
    news
}

/// Returns the check of a source that gives `present` g/kWh now. The node works without it, so it never fails.
pub(super) fn check(reading: &CarbonReading, present: Option<u16>) -> CheckView {
    let troubles: Vec<String> = reading.problem.iter().chain(&reading.doubts).cloned().collect();
    let verdict = if troubles.is_empty() { Verdict::Ok } else { Verdict::Warning };
    let mut found = troubles;
    found.push(present.map_or("the intensity is unknown".to_owned(), |grams| format!("{grams} g/kWh now")));
    found.extend(reading.table.as_ref().map(ToString::to_string));
    CheckView::new("carbon intensity", verdict, "looked at the last reading of its source", found.join("; "))
        .with_fix(
            "correct the source, or the agent's options --carbon-…; a file is read again when it changes",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows_skipped: u64) -> CarbonReading {
        let table = CarbonTable { column: "MOER".into(), rows_skipped, ..CarbonTable::default() };
        CarbonReading { table: Some(table), ..CarbonReading::default() }
    }

    fn reasons(before: &CarbonReading, now: &CarbonReading) -> Vec<&'static str> {
        news(before, now).iter().map(|news| news.reason).collect()
    }

    #[test]
    fn each_change_of_the_reading_is_told_once() {
        let broken = CarbonReading { problem: Some("line 2".into()), ..table(3) };
        assert_eq!(reasons(&CarbonReading::default(), &table(0)), ["CarbonIntensityRead"]);
        assert_eq!(reasons(&table(0), &table(3)), ["CarbonIntensityRead"]);
        assert_eq!(reasons(&table(3), &broken), ["CarbonIntensityUnread"]);
        assert_eq!(reasons(&broken, &table(3)), ["CarbonIntensityRead"]);
        assert!(reasons(&table(3), &table(4)).is_empty() && reasons(&broken, &broken).is_empty());
    }

    #[test]
    fn zero_and_the_end_of_the_values_are_events_and_warnings() {
        let intensity = Intensity::timed(vec![(WallTime(0), 300), (WallTime(1_000), 0)]);
        let [fine, zero, ended] =
            [0, 1_000, 9_000].map(|now| at(WallTime(now), &table(0), intensity.as_ref()));
        assert_eq!(check(&fine, Some(300)).verdict, Verdict::Ok);
        assert_eq!(reasons(&fine, &zero), ["CarbonIntensityInDoubt"]);
        assert_eq!(check(&zero, Some(0)).verdict, Verdict::Warning);
        assert_eq!(reasons(&zero, &ended), ["CarbonIntensityUnread"]);
        let check = check(&ended, None);
        assert!(
            check.verdict == Verdict::Warning && check.found.contains("to 1970-01-01T00:00:01"),
            "{check:?}"
        );
    }
}
