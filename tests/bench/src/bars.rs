//! Parses the bars (pass thresholds of benchmarks) in `tests/bench/bars.toml`.

use std::fmt;
use std::str::FromStr;

use serde::Deserialize;

/// The pass threshold of one report row.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bar {
    /// Name of the benchmark's subcommand.
    pub(crate) bench: String,
    /// The measured case.
    pub(crate) case: String,
    /// The metric of that case.
    pub(crate) metric: String,
    /// Name of the reference that the metric is compared with.
    pub(crate) reference: String,
    /// Largest ratio to the reference that passes.
    pub(crate) ratio_max: f64,
    /// Target ratio; shown in reports, but not required to pass.
    pub(crate) stretch: Option<f64>,
}

impl fmt::Display for Bar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}, against \"{}\"", self.bench, self.case, self.metric, self.reference)
    }
}

/// All bars.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bars {
    bar: Vec<Bar>,
}

impl FromStr for Bars {
    type Err = toml::de::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        toml::from_str(text)
    }
}

impl Bars {
    /// The bars this binary was built with.
    ///
    /// # Errors
    /// If the file does not parse, which a unit test rules out.
    pub(crate) fn built_in() -> Result<Self, toml::de::Error> {
        include_str!("../bars.toml").parse()
    }

    /// Returns the bar of a report row, if it has one.
    #[must_use]
    pub(crate) fn find(&self, bench: &str, case: &str, metric: &str, reference: &str) -> Option<&Bar> {
        let matches = |bar: &&Bar| {
            bar.bench == bench && bar.case == case && bar.metric == metric && bar.reference == reference
        };
        self.bar.iter().find(matches)
    }

    /// Returns the bars of a benchmark.
    pub(crate) fn of<'a>(&'a self, bench: &'a str) -> impl Iterator<Item = &'a Bar> {
        self.bar.iter().filter(move |bar| bar.bench == bench)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_bars_parse_and_are_unique() {
        let bars = Bars::built_in().unwrap();
        for bar in &bars.bar {
            assert_eq!(bars.find(&bar.bench, &bar.case, &bar.metric, &bar.reference), Some(bar));
        }
    }

    #[test]
    fn misspelt_field_is_refused() {
        assert!("[[bar]]\nbenhc = \"x\"".parse::<Bars>().is_err());
    }
}
