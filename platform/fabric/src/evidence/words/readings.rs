//! The value behind each part of a score, in a unit that people know.

use std::fmt;

use codeco_placement::ranking::score::SAFETY_SHARE;
use codeco_protocol::api::{PlaceFigures, ScorePart};

/// A value in words, such as `62 %` `of CPU reserved`.
pub(super) struct Reading {
    /// The number behind `amount`, of which less is better. Absent if the amount is no number.
    value: Option<f64>,
    amount: String,
    meaning: String,
}

/// A resource whose share a load quotes.
#[derive(Clone, Copy)]
pub(super) enum Resource {
    Cpu,
    Memory,
}

impl Reading {
    fn new(value: f64, unit: &str, meaning: &str) -> Self {
        let amount = format!("{} {unit}", number(value)).trim_end().to_owned();
        Self { value: Some(value), amount, meaning: meaning.to_owned() }
    }

    fn percent(share: f64, meaning: &str) -> Self {
        let percent = share * 100.0;
        Self::new(
            if percent < 10.0 { (percent * 10.0).round() / 10.0 } else { percent.round() },
            "%",
            meaning,
        )
    }

    fn words(amount: &str) -> Self {
        Self { value: None, amount: amount.to_owned(), meaning: String::new() }
    }

    /// Returns `true` if a reader sees from the two that this one is better.
    pub(super) fn is_visibly_below(&self, other: &Self) -> bool {
        self.amount != other.amount && self.value.zip(other.value).is_none_or(|(own, theirs)| own < theirs)
    }

    /// Formats this reading to follow `first`, whose meaning it does not repeat.
    pub(super) fn after(&self, first: &Self) -> String {
        if self.meaning == first.meaning { self.amount.clone() } else { self.to_string() }
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let space = if self.meaning.is_empty() { "" } else { " " };
        write!(f, "{}{space}{}", self.amount, self.meaning)
    }
}

/// Returns the plain name of a part.
pub(super) fn label(part: &str) -> &str {
    match part {
        "room" => "headroom",
        "spread" => "copies",
        "channel delay" => "delay",
        "energy" => "power",
        "bid" => "best node",
        "cost" => "price",
        "idle" => "idle power",
        "advice" => "forecast",
        "use" => "learned peak",
        other => other,
    }
}

/// Returns the words for a better score in a part.
pub(super) fn advantage_in(part: &str) -> String {
    match part {
        "room" => "more headroom".to_owned(),
        "energy" => "lower estimated power".to_owned(),
        "spread" | "balance" => format!("better {part}"),
        "load" | "channel delay" | "source delay" | "cost" | "carbon" | "idle" | "use" => {
            format!("lower {}", label(part))
        }
        _ => format!("a better {}", label(part)),
    }
}

/// Returns the resource in which the worse candidate is further behind.
pub(super) fn telling_resource(
    better: Option<&PlaceFigures>,
    worse: Option<&PlaceFigures>,
) -> Option<Resource> {
    let (better, worse) = better.zip(worse)?;
    let is_memory = worse.memory_share - better.memory_share > worse.cpu_share - better.cpu_share;
    Some(if is_memory { Resource::Memory } else { Resource::Cpu })
}

/// Returns the value of a part. A load quotes `resource`, or else the fuller one. Records of older members have no
/// `figures`, and fall back on the raw value.
pub(super) fn reading(
    part: &ScorePart,
    figures: Option<&PlaceFigures>,
    resource: Option<Resource>,
) -> Reading {
    let raw = part.raw;
    // The raw value of an unknown input is only an assumption.
    if part.note.starts_with("unknown") {
        return Reading::words(&format!("unknown {}", label(&part.name)));
    }
    match (part.name.as_str(), figures) {
        ("load", Some(figures)) if figures.has_failed => Reading::words("a failure within the last day"),
        ("load", Some(figures)) => {
            let (share, name) = share_of(figures, resource);
            let basis = if figures.by_learned_use { "at the expected peak" } else { "reserved" };
            Reading::percent(share, &format!("of {name} {basis}"))
        }
        ("room", Some(figures)) => {
            let (share, name) = share_of(figures, resource);
            Reading::percent((1.0 - share).max(0.0), &format!("of {name} left"))
        }
        // A cluster's load above the safe share counts five times.
        ("load", None) if part.unit == "share" => {
            Reading::percent(raw.min(SAFETY_SHARE) + (raw - SAFETY_SHARE).max(0.0) / 5.0, "reserved")
        }
        ("load" | "room", None) => Reading::new(raw, &part.unit, "of weighted load"),
        ("balance", _) => Reading::percent(raw, "gap between CPU and memory"),
        ("spread", _) if (raw - 1.0).abs() < f64::EPSILON => Reading::new(raw, "", "other copy"),
        ("spread", _) => Reading::new(raw, "", "other copies"),
        ("channel delay", Some(PlaceFigures { delay_us: Some(delay_us), .. })) => {
            Reading::new(codeco_protocol::units::Micros(*delay_us).as_f64() / 1e3, "ms", "to its partners")
        }
        ("channel delay", Some(_)) => Reading::words("no partner placed"),
        ("channel delay", None) => Reading::percent(raw, "of the delay limit"),
        ("source delay", _) if part.note.is_empty() => Reading::new(raw, &part.unit, "to its source"),
        ("source delay", _) => Reading::new(raw, &part.unit, "to its source, through another node"),
        ("bid", _) if part.note.is_empty() => Reading::words("as its leader rates it"),
        ("bid", _) => Reading::words(&part.note),
        ("cost", _) => Reading::new(raw / 1e3, "", "per hour"),
        ("carbon", _) => Reading::new(raw, &part.unit, "of carbon"),
        ("idle", _) => Reading::new(raw, &part.unit, "of idle power"),
        ("advice", _) => Reading::percent(raw, "of overload in the forecast"),
        ("use", _) => Reading::percent(raw, "of overload at the learned peak"),
        _ => Reading::new(raw, &part.unit, ""),
    }
}

fn share_of(figures: &PlaceFigures, resource: Option<Resource>) -> (f64, &'static str) {
    let fuller = if figures.memory_share > figures.cpu_share { Resource::Memory } else { Resource::Cpu };
    match resource.unwrap_or(fuller) {
        Resource::Cpu => (figures.cpu_share.into(), "CPU"),
        Resource::Memory => (figures.memory_share.into(), "memory"),
    }
}

/// Formats a number with about three digits.
fn number(value: f64) -> String {
    let decimals = match value.abs() {
        size if size >= 100.0 => 0,
        size if size >= 10.0 => 1,
        size if size >= 0.1 => 2,
        size if size >= 0.01 => 3,
        _ => 4,
    };
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}
