//! Learned weeks, as sentences and as lines of bars.

use codeco_protocol::api::{RecommendationView, WeekView};
use codeco_protocol::usage::{DAY_HOURS, HourOfWeek, WEEK_HOURS};

pub(super) const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Hours that one bar stands for.
const BAR_HOURS: usize = 3;
const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
/// A peak up to this many per cent of the mean has no time worth naming.
const FLAT_PERCENT: u64 = 125;

/// Returns the hour of the highest use of CPU, unless the week is flat.
fn peak_hour(week: &WeekView) -> Option<HourOfWeek> {
    (week.peak.cpu > week.mean.percent(FLAT_PERCENT).cpu).then_some(HourOfWeek(week.peak_hour))
}

/// Formats that hour for a table: `Tue 14:00`.
pub(super) fn short_peak_hour(week: &WeekView) -> Option<String> {
    let HourOfWeek(hour) = peak_hour(week)?;
    Some(format!("{} {:02}:00", DAYS[hour / DAY_HOURS % DAYS.len()], hour % DAY_HOURS))
}

/// Says how much is learned, and what one copy uses at most.
pub(crate) fn summary(week: &WeekView) -> String {
    let time = peak_hour(week).map_or_default(|hour| format!(" on {hour}"));
    let missing = match week.hours_missing {
        0 => String::new(),
        hours => format!(", {hours} more for a whole week"),
    };
    let doubt = if week.in_doubt { "; in doubt, because its image or command has changed" } else { "" };
    format!(
        "up to {} of CPU{time} and {} of memory ({} of {WEEK_HOURS} hours measured{missing}){doubt}",
        week.peak.cpu, week.peak.memory, week.hours_measured
    )
}

/// Renders the line for a waiting service that is admitted by use; nothing once its week is whole.
pub(crate) fn awaited(view: &RecommendationView) -> Option<String> {
    let service = &view.service;
    let hours = view.week.as_ref().map_or(WEEK_HOURS, |week| week.hours_missing);
    (hours > 0).then(|| {
        format!("\n{service} has admitBy use, but its request counts until its week is whole (hours missing: {hours})\n")
    })
}

/// Draws the peaks of CPU from Monday to Sunday, from zero to the highest. Less than a day draws nothing.
pub(crate) fn bars(week: &WeekView) -> Option<String> {
    let highest = u64::from(week.hourly_cpu.iter().copied().max()?).max(1);
    let bar = |hours: &[u32]| {
        let peak = u64::from(hours.iter().copied().max().unwrap_or(0));
        let level = (peak * (BARS.len() as u64 - 1) + highest / 2) / highest;
        BARS[usize::try_from(level).unwrap_or_default()]
    };
    let day = |(name, hours): (&&str, &[u32])| {
        format!("{name} {}", String::from_iter(hours.chunks(BAR_HOURS).map(bar)))
    };
    let days: Vec<String> = DAYS.iter().zip(week.hourly_cpu.chunks(DAY_HOURS)).map(day).collect();
    (week.hours_measured >= DAY_HOURS).then(|| days.join(" "))
}
