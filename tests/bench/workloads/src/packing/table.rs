//! The questions that replays answer, and their results.

use std::fmt;

use super::{Factors, Interval};

/// The requests of the owners of services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owners {
    /// Those of the trace.
    AsTraced,
    /// Exactly their peak of the week before.
    WeeklyPeak,
}

/// The resources that a rule may size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sizing {
    /// Both.
    CpuAndMemory,
    /// Only CPU; the requests of memory must fit.
    MemoryAsRequested,
    /// Only CPU, as if memory had no limit.
    CpuAlone,
}

/// The subject of one table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// The overload on this many nodes, if every replica keeps its request and a rule only ranks the nodes.
    SameNodes(usize),
    /// The nodes that are needed if the owners let a rule size their replicas.
    NodesNeeded(Owners, Sizing),
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (owners, sizing) = match self {
            Self::SameNodes(count) => return write!(f, "same {count} nodes"),
            Self::NodesNeeded(owners, sizing) => (owners, sizing),
        };
        f.write_str(match sizing {
            Sizing::CpuAndMemory => "CPU and memory",
            Sizing::MemoryAsRequested => "memory as requested",
            Sizing::CpuAlone => "CPU alone",
        })?;
        f.write_str(match owners {
            Owners::AsTraced => "",
            Owners::WeeklyPeak => ", owners ask for their peak",
        })
    }
}

/// A way to size or rank replicas. A *swept* rule has its amounts multiplied by the factors that need the fewest
/// nodes within the allowed overload. They are chosen in hindsight, on the very days that judge it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// CODECO with learning off.
    Requests,
    /// The requests, swept.
    FixedOvercommit,
    /// The Vertical Pod Autoscaler's target.
    Vpa,
    /// The same, swept.
    VpaSwept,
    /// KRR's recommendation.
    Krr,
    /// The same, swept.
    KrrSwept,
    /// CODECO with a week of history.
    Codeco,
    /// CODECO with a day of history.
    CodecoAfterADay,
    /// The real use of the judged day.
    Future,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Requests => "requests",
            Self::FixedOvercommit => "fixed overcommit, in hindsight",
            Self::Vpa => "VPA",
            Self::VpaSwept => "VPA, margin in hindsight",
            Self::Krr => "KRR",
            Self::KrrSwept => "KRR, margin in hindsight",
            Self::Codeco => "codeco",
            Self::CodecoAfterADay => "codeco, one day of history",
            Self::Future => "knowing the future",
        })
    }
}

/// The result of one rule.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// The rule.
    pub rule: Rule,
    /// The factors on its amounts, if it is swept.
    pub factors: Option<Factors>,
    /// The number of nodes.
    pub nodes: Interval,
    /// The share of replica time on overloaded nodes, in per cent.
    pub overload_percent: Interval,
}

/// The answer to one question on one trace. `Display` gives its lines, the heading first.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// The question.
    pub question: Question,
    /// The factor on all requests, if they had to be scaled to fit the nodes.
    pub request_factor: Option<f64>,
    /// One row for each rule.
    pub rows: Vec<Row>,
}

impl Table {
    /// Returns the row of a rule, if it takes part.
    #[must_use]
    pub fn row(&self, rule: Rule) -> Option<&Row> {
        self.rows.iter().find(|row| row.rule == rule)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scaled = self.request_factor.map(|factor| format!(", all requests × {factor:.3}"));
        writeln!(f, "{}{}", self.question, scaled.unwrap_or_default())?;
        let mut line = |[rule, nodes, density, overload, factor]: [&str; 5]| {
            let line = format!("  {rule:<32}{nodes:<24}{density:<19}{overload:<26}{factor}");
            writeln!(f, "{}", line.trim_end())
        };
        line(["RULE", "NODES (95 %)", "REPLICAS PER NODE", "OVERLOAD, % (95 %)", "FACTOR ON CPU, MEMORY"])?;
        let with_interval = |Interval { low, mean, high }, digits: usize| {
            format!("{mean:.digits$} ({low:.digits$} to {high:.digits$})")
        };
        let by_requests = self.row(Rule::Requests).map(|row| row.nodes.mean);
        for row in &self.rows {
            let density = by_requests.map(|nodes| format!("× {:.2}", nodes / row.nodes.mean));
            line([
                &row.rule.to_string(),
                &with_interval(row.nodes, 1),
                &density.unwrap_or_default(),
                &with_interval(row.overload_percent, 3),
                &row.factors.map_or_default(|factors| factors.to_string()),
            ])?;
        }
        Ok(())
    }
}
